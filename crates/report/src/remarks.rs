//! Chooses the remarks that a short report (one without `-v`) shows, by their kinds.

use super::style::plural;
use redis_conformance_manifest::{Remark, RemarkKind};
use std::collections::BTreeSet;

/// The maximum number of deviations in a short report.
const MAX_SHOWN: usize = 8;
/// The number of containers that are not started and keep a remark of their own.
const MAX_NOT_STARTED_REMARKS: usize = 2;

/// Returns the remark that names the application workers that only `--run-applications` would
/// start, or `None` if there are none.
pub fn workers_not_run(names: &BTreeSet<String>) -> Option<Remark> {
    let first = names.first()?;
    let others =
        if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
    Some(RemarkKind::Deviation.remark(format!(
        "{first}{others} did not run; add --run-applications to test whether workers take jobs \
         again after an outage"
    )))
}

/// Replaces most of the remarks on containers that are not started with a count.
pub(super) fn condensed(remarks: &[Remark]) -> Vec<String> {
    let (containers, others): (Vec<_>, Vec<_>) =
        remarks.iter().partition(|remark| remark.kind == RemarkKind::NotStarted);
    if containers.len() <= MAX_NOT_STARTED_REMARKS + 1 {
        return short(remarks, /* verbose */ true);
    }

    let (named, counted) = containers.split_at(MAX_NOT_STARTED_REMARKS);
    let mut shown: Vec<String> = others.iter().chain(named).map(|it| it.text.clone()).collect();
    shown.push(format!("{} more containers are not started; -v names them", counted.len()));
    shown
}

/// Returns the remarks to show, followed by a line that counts the omitted ones.
pub(super) fn short(remarks: &[Remark], verbose: bool) -> Vec<String> {
    use RemarkKind::*;

    let mut shown: Vec<String> = Vec::new();
    for remark in remarks {
        let is_shown = match remark.kind {
            // No table shows these members.
            NotRestarted => true,
            Deviation | Invented(_) | IgnoredSecrets | StandIn | FailedPull { .. } => {
                shown.len() < MAX_SHOWN
            }
            Note | RepeatedKey | Redefined | NotStarted | Refusal => false,
        };
        if verbose || is_shown {
            shown.push(remark.text.clone());
        }
    }

    let omitted = remarks.len() - shown.len();
    if omitted > 0 {
        let noun = if shown.is_empty() { "remark" } else { "more remark" };
        let them = if omitted == 1 { "it" } else { "them" };
        shown.push(format!("{}; -v shows {them}", plural(omitted, noun)));
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_containers_that_are_not_started_are_counted() {
        let remarks = condensed(&vec![RemarkKind::NotStarted.remark("a"); 32]);
        assert_eq!(remarks[2..], ["30 more containers are not started; -v names them"]);
    }

    #[test]
    fn members_without_a_run_are_named_after_many_other_remarks() {
        let mut remarks = vec![RemarkKind::Deviation.remark("a"); MAX_SHOWN + 1];
        remarks.push(RemarkKind::NotRestarted.remark("members"));
        assert_eq!(short(&remarks, false)[MAX_SHOWN..], ["members", "1 more remark; -v shows it"]);
    }

    #[test]
    fn the_words_of_a_note_do_not_show_it() {
        let note = Remark::from("the stand-in is in no file");
        assert_eq!(short(&[note], false), ["1 remark; -v shows it"]);
    }
}
