//! Derives the severity of a finding from its impact and its weakest fact. No rule chooses a
//! severity.

use crate::{manifest::Source, survival::Severity};

/// How serious a cause is for the deployment if all its facts are true. The mildest comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Impact {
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

impl From<Severity> for Impact {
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
pub(super) fn severity(impact: Impact, sources: &[Source]) -> Severity {
    // A difference between the run and production may have caused the failure.
    let may_be_caused_by_run = sources.iter().any(
        |source| matches!(source, Source::Assumed { record, .. } if record.explains_failure()),
    );
    let is_guessed =
        sources.is_empty() || sources.iter().any(|source| matches!(source, Source::Inferred(_)));

    match impact {
        Impact::Hint | Impact::Risk => Severity::Warning,
        Impact::Unknown => Severity::Untested,
        Impact::Failure if may_be_caused_by_run => Severity::Untested,
        Impact::Failure if is_guessed => Severity::Warning,
        Impact::Failure => Severity::Error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::assumption::{Assumption, Kind};

    fn stand_in() -> Source {
        Source::assumed(
            Assumption::hindering(Kind::StandIn, "redis:7", "it lacks nc"),
            "Install nc.",
        )
    }

    #[rstest::rstest]
    #[case(Impact::Failure, &[Source::Observed, Source::Written], Severity::Error)]
    #[case::a_run_with_a_guess(Impact::Failure, &[Source::inferred("it has no password"), Source::Observed], Severity::Warning)]
    #[case::no_fact(Impact::Failure, &[], Severity::Warning)]
    #[case(Impact::Failure, &[Source::Observed, stand_in()], Severity::Untested)]
    #[case::a_guess_hides_no_stand_in(Impact::Failure, &[stand_in(), Source::inferred("")], Severity::Untested)]
    #[case::a_guess_makes_nothing_tested(Impact::Unknown, &[Source::inferred("")], Severity::Untested)]
    #[case(Impact::Risk, &[Source::Observed], Severity::Warning)]
    fn the_weakest_fact_limits_the_severity(
        #[case] impact: Impact,
        #[case] sources: &[Source],
        #[case] expected: Severity,
    ) {
        assert_eq!(severity(impact, sources), expected);
    }
}
