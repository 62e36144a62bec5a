//! Puts the findings that the edit has caused before the others.
//!
//! A finding comes from a rule, which knows a cause and its line, or from the failed step of a
//! guarantee, which only shows an effect.

use redis_conformance_rules::category;
use redis_conformance_verdicts::{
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
