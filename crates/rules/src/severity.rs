//! Derives the severity of a finding from its impact and its least certain fact.
//!
//! The rule that makes a finding only says how serious the cause is and how each fact is known. It
//! never chooses a severity itself.

use redis_conformance_manifest::FactSource;
use redis_conformance_observation::result::Severity;

/// How serious a cause is for the deployment if all its facts are true. The mildest comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FindingImpact {
    /// The cause applies to most Redis with default settings, or does not matter for this one.
    Hint,
    /// Something in the manifests shows that the cause matters.
    #[default]
    Risk,
    /// The run was inconclusive.
    Unknown,
    /// The manifests do not do what they set out to do.
    Failure,
}

impl From<Severity> for FindingImpact {
    /// The impact of a symptom.
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Warning => Self::Risk,
            Severity::Untested => Self::Unknown,
            Severity::Error => Self::Failure,
        }
    }
}

/// Returns the highest severity that the weakest of the facts supports. `sources` says how each
/// fact is known.
pub(super) fn severity(impact: FindingImpact, sources: &[FactSource]) -> Severity {
    // A difference between the run and production may have caused the failure.
    let may_be_caused_by_run = sources.iter().any(
        |source| matches!(source, FactSource::Assumed { record, .. } if record.explains_failure()),
    );
    let is_guessed = sources.is_empty()
        || sources.iter().any(|source| matches!(source, FactSource::Inferred(_)));

    match impact {
        FindingImpact::Hint | FindingImpact::Risk => Severity::Warning,
        FindingImpact::Unknown => Severity::Untested,
        FindingImpact::Failure if may_be_caused_by_run => Severity::Untested,
        FindingImpact::Failure if is_guessed => Severity::Warning,
        FindingImpact::Failure => Severity::Error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_base::assumption::{Assumption, AssumptionKind};

    fn stand_in() -> FactSource {
        FactSource::assumed(
            Assumption::hindering(AssumptionKind::StandIn, "redis:7", "it lacks nc"),
            "Install nc.",
        )
    }

    #[rstest::rstest]
    #[case(FindingImpact::Failure, &[FactSource::Observed, FactSource::Written], Severity::Error)]
    #[case::a_run_with_a_guess(FindingImpact::Failure, &[FactSource::inferred("it has no password"), FactSource::Observed], Severity::Warning)]
    #[case::no_fact(FindingImpact::Failure, &[], Severity::Warning)]
    #[case(FindingImpact::Failure, &[FactSource::Observed, stand_in()], Severity::Untested)]
    #[case::a_guess_hides_no_stand_in(FindingImpact::Failure, &[stand_in(), FactSource::inferred("")], Severity::Untested)]
    #[case::a_guess_makes_nothing_tested(FindingImpact::Unknown, &[FactSource::inferred("")], Severity::Untested)]
    #[case(FindingImpact::Risk, &[FactSource::Observed], Severity::Warning)]
    fn the_weakest_fact_limits_the_severity(
        #[case] impact: FindingImpact,
        #[case] sources: &[FactSource],
        #[case] expected: Severity,
    ) {
        assert_eq!(severity(impact, sources), expected);
    }
}
