//! Puts the findings that the edit has caused before the others.
//!
//! A finding comes from a rule, which knows a cause and its line, or from the failed step of a
//! guarantee, which only shows an effect.

use redis_conformance_rules::{Category, category};
use redis_conformance_verdicts::{
    Reported,
    change::{Changes, Turn},
    finding::{Basis, Severity},
    rule_ids::CAUSE_UNKNOWN,
};

/// The part that a finding has in the verdict. Reports show the first one first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FindingRole {
    /// A rule explains what got worse, by a cause that the base does not have.
    NewCause,
    /// Something fails that no rule explains, such as a guarantee.
    NewFailure,
    NewWarning,
    /// The base has the same cause, though perhaps with less harm.
    OldCause,
}

pub(super) fn sort_findings(changes: &mut Changes) {
    let roles: Vec<FindingRole> =
        (0..changes.findings.len()).map(|index| role_of(index, changes)).collect();
    changes.sort_findings_by_key(|index| roles[index]);
}

/// Takes the advice from each old risk that does more harm beside a new loss of the same Redis. That
/// advice would rebuild what the change has not touched.
pub(super) fn defer_to_new_losses(changes: &mut Changes) {
    let risks: Vec<Reported> = (0..changes.findings.len())
        .filter(|index| is_risk_beside_new_loss(*index, changes))
        .map(|index| changes.findings[index].clone())
        .collect();

    // The guarantees of a system repeat the findings of its events.
    for Reported { finding, .. } in &mut changes.findings {
        let is_such_a_risk = risks
            .iter()
            .any(|risk| risk.finding.has_cause_of(finding) && risk.finding.place == finding.place);
        if is_such_a_risk {
            finding.text.push_str(" The base has this cause too. Fix the new cause first.");
            finding.fix = None;
        }
    }
}

fn is_risk_beside_new_loss(index: usize, changes: &Changes) -> bool {
    let risk = &changes.findings[index];
    let does_more_harm = changes.has_old_cause(index) && !changes.is_old_finding(index);
    if !does_more_harm || category(&risk.finding.id) != Category::DataRisk {
        return false;
    }

    for (other_index, Reported { finding, system, .. }) in changes.findings.iter().enumerate() {
        let is_of_same_redis = *system == risk.system && finding.subject == risk.finding.subject;
        let is_new_loss = category(&finding.id).is_loss() && !changes.has_old_cause(other_index);
        if is_of_same_redis && is_new_loss {
            return true;
        }
    }
    false
}

fn role_of(index: usize, changes: &Changes) -> FindingRole {
    if changes.has_old_cause(index) {
        return FindingRole::OldCause;
    }

    let finding = &changes.findings[index].finding;
    let is_failure = finding.severity > Severity::Warning;
    if !finding.is_from_rule() || finding.id == CAUSE_UNKNOWN {
        return if is_failure { FindingRole::NewFailure } else { FindingRole::NewWarning };
    }

    let explains_regression = finding.basis == Basis::Observed
        && changes.turned(&[Turn::Worse]).any(|change| change.findings.contains(&index));
    if is_failure || explains_regression || category(&finding.id).is_loss() {
        FindingRole::NewCause
    } else {
        FindingRole::NewWarning
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{
        Verdict,
        finding::Fix,
        survival::{Event, Fate, Survival},
    };

    fn losing(event: Event, id: &str, severity: Severity) -> Survival {
        let mut result =
            Survival::sample(event, Fate::Loses, None).with(id, severity, "It is lost.");
        let finding = &mut result.details.findings[0];
        finding.title = Some("Writes are lost".to_owned());
        finding.fix = Some(Fix::advice("Change it.".to_owned(), true));
        result
    }

    #[rstest::rstest]
    #[case::a_new_loss("snapshot-only", false)]
    #[case::another_new_error("client-blocked", true)]
    fn an_old_risk_has_no_advice_beside_a_new_loss(#[case] new_id: &str, #[case] has_fix: bool) {
        let overlap = |severity| losing(Event::PodDeleted, "pods-overlap", severity);
        let before = Verdict::of_events([overlap(Severity::Warning)]);
        let killed = losing(Event::ContainerKilled, new_id, Severity::Error);
        let after = Verdict::of_events([killed, overlap(Severity::Error)]);

        let mut changes = Changes::default();
        changes.add_events("k8s", &before, &after);
        defer_to_new_losses(&mut changes);
        sort_findings(&mut changes);
        assert!(changes.findings[0].finding.fix.is_some(), "{changes:?}");
        assert_eq!(changes.findings[1].finding.fix.is_some(), has_fix, "{changes:?}");
    }
}
