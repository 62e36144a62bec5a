//! Chooses the remarks that a short report (one without `-v`) shows.
//!
//! A remark is a line of text about the run itself, not about a fault: for example, that a
//! placeholder ("stand-in") replaced an unset variable. Remarks are plain strings from many
//! modules, so this file recognizes them by their wording.

use super::style::plural;
use redis_conformance_base::host::pods::POLLED_LIMITS_NOTE;
use redis_conformance_manifest::SECOND_DOCUMENT;
use std::collections::BTreeSet;

const RUN_APPLICATIONS: &str =
    "add --run-applications to test whether workers take jobs again after an outage";
/// In a remark, these words join a deployment and the Kustomize overlays that did not run because
/// they have the same Redis.
pub(super) const SAME_REDIS_IN: &str = "stands for the same Redis in";

/// A remark that contains one of these says that the run differed from the manifests, so a short
/// report shows it.
const DEVIATION_MARKERS: [&str; 12] = [
    RUN_APPLICATIONS,
    " and renders none",
    " in its place",
    " in the place of ",
    " in no file",
    " no namespace and the servers need ",
    "stand-in",
    " ran with 1 of its ",
    "Docker was skipped",
    POLLED_LIMITS_NOTE,
    SAME_REDIS_IN,
    SECOND_DOCUMENT,
];
/// The maximum number of such remarks in a short report.
const MAX_SHOWN: usize = 8;

/// The end of the remark that says that some members of a set of Redis servers were not tested by
/// themselves. No table shows those members, so this remark is never left out.
pub const NOT_RESTARTED: &str = "the others are never restarted alone";

/// In a remark, these words join a container and the reason why it is not started.
pub const NOT_STARTED: &str = ", is not started: ";
/// The number of such containers that keep a remark of their own.
const MAX_NOT_STARTED_REMARKS: usize = 2;

/// Returns the remark that names the application workers that only `--run-applications` would
/// start, or `None` if there are none.
pub fn workers_not_run(names: &BTreeSet<String>) -> Option<String> {
    let first = names.first()?;
    let others =
        if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
    Some(format!("{first}{others} did not run; {RUN_APPLICATIONS}"))
}

/// Replaces most of the remarks on containers that are not started with a count.
pub(super) fn condensed(remarks: Vec<String>) -> Vec<String> {
    let not_started = remarks.iter().filter(|remark| remark.contains(NOT_STARTED)).count();
    if not_started <= MAX_NOT_STARTED_REMARKS + 1 {
        return remarks;
    }

    let (mut containers, mut others): (Vec<_>, Vec<_>) =
        remarks.into_iter().partition(|remark| remark.contains(NOT_STARTED));
    others.extend(containers.drain(..MAX_NOT_STARTED_REMARKS));
    others.push(format!("{} more containers are not started; -v names them", containers.len()));
    others
}

/// Returns the remarks to show, followed by a line that counts the omitted ones.
pub(super) fn short(remarks: &[String], verbose: bool) -> Vec<String> {
    let mut shown: Vec<String> = Vec::new();
    for remark in remarks {
        let is_important =
            shown.len() < MAX_SHOWN && DEVIATION_MARKERS.iter().any(|words| remark.contains(words));
        if verbose || is_important || remark.contains(NOT_RESTARTED) {
            shown.push(remark.clone());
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
        let remarks = condensed(
            (0..32)
                .map(|number| format!("Pod a/b, container c{number}{NOT_STARTED}no image"))
                .collect(),
        );
        assert_eq!(remarks[2..], ["30 more containers are not started; -v names them"]);
    }

    #[test]
    fn members_without_a_run_are_named_after_many_other_remarks() {
        let mut remarks: Vec<String> = (0..=MAX_SHOWN)
            .map(|number| format!("Secret default/s{number} is in no file"))
            .collect();
        let members = format!("StatefulSet default/a is tested in the place of b; {NOT_RESTARTED}");
        remarks.push(members.clone());

        let shown = short(&remarks, false);
        assert_eq!(shown[MAX_SHOWN..], [members.as_str(), "1 more remark; -v shows it"]);
    }
}
