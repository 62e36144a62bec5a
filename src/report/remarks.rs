//! Chooses the remarks that a short report shows.

use super::style::plural;
use crate::{base::host::pods::POLLED_LIMITS, manifest::SECOND_DOCUMENT};

pub(super) const SAME: &str = "stands for the same Redis in";

/// A remark with one of these says that what ran is not all that the manifests name.
const SUBSTITUTES: [&str; 10] = [
    " and renders none",
    " in its place",
    " in the place of ",
    " in no file",
    "stand-in",
    " ran with 1 of its ",
    "Docker was skipped",
    POLLED_LIMITS,
    SAME,
    SECOND_DOCUMENT,
];
const MOST: usize = 8;

/// The remarks that are shown, and a line that counts the others.
pub(super) fn short(remarks: &[String], verbose: bool) -> Vec<String> {
    let is_shown = |remark: &&String| verbose || SUBSTITUTES.iter().any(|words| remark.contains(words));
    let mut shown: Vec<String> = remarks.iter().filter(is_shown).take(if verbose { usize::MAX } else { MOST }).cloned().collect();
    let (others, what) = (remarks.len() - shown.len(), if shown.is_empty() { "remark" } else { "more remark" });
    shown.extend((others > 0).then(|| format!("{}; -v shows {}", plural(others, what), if others == 1 { "it" } else { "them" })));
    shown
}
