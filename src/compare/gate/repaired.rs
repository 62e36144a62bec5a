//! Recognises a change that only makes unreadable manifests or features readable again.

use super::{diff::Diff, set::Set, side::Side, systems::is_feature, version::Version};
use crate::{
    manifest::{inventory::Candidate, is_kustomization_file},
    verdicts::change::Changes,
};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// A longer edit of a kustomization may do more than the repair, and nothing shows what that does
/// to the data.
const MOST_LINES: usize = 3;

const REPAIR_ALONE: &str = "repair the base in a change of its own";

/// Lets each repaired set count as a new one.
pub(super) fn treat_as_new(
    sets: &mut Vec<Set>,
    sides: &[Side<'_>; 2],
    diff: &Diff,
    changes: &mut Changes,
) {
    let mut sources = BTreeSet::new();
    for set in sets.iter_mut().filter(|set| is_repaired(set, sides, diff)) {
        set.gaps[0].clear();
        sources.extend(set.sources.iter().cloned());
        changes.leave_out(format!(
            "{} could not be read before the change, so no upgrade was tested",
            set.name
        ));
    }
    // The parts of a kustomization are deployments of their own only while it fails.
    sets.retain(|set| {
        set.exists(1)
            || !set.is_unpaired
            || set.sources.is_empty()
            || !set.sources.is_subset(&sources)
    });
}

/// The scenarios of a broken base are not known, so its features are compared as text.
pub(super) fn check_features(
    versions: &[Version; 2],
    changed: &[PathBuf],
    sets: &[Set],
    changes: &mut Changes,
) {
    let files: Vec<&PathBuf> = changed.iter().filter(|file| is_feature(file)).collect();
    if !files.is_empty() && sets.iter().any(Set::alters_redis) {
        changes.undecided.push(format!(
            "the scenarios of the base cannot run on the changed Redis; {REPAIR_ALONE}"
        ));
    }
    let [base, change] = versions;
    let documents = sets
        .iter()
        .flat_map(|set| &set.states[0])
        .flat_map(|state| &state.rendered.subject.system.documents);
    let compared: BTreeSet<PathBuf> =
        documents.filter_map(|document| base.in_repository(&document.path)).collect();
    let mut remaining: Vec<Heading> =
        files.iter().flat_map(|file| Heading::all_in(&change.top.join(file))).collect();
    for file in files.into_iter().filter(|file| !compared.contains(*file)) {
        for old in Heading::all_in(&base.top.join(file)) {
            let by_tags = remaining.iter().position(|new| new.tags == old.tags);
            match by_tags.or_else(|| remaining.iter().position(|new| new.title == old.title)) {
                Some(index) => drop(remaining.remove(index)),
                None => changes.undecided.push(format!(
                    "{} loses the Rule {}; {REPAIR_ALONE}",
                    file.display(),
                    old.tags
                )),
            }
            changes.remarks.push(format!(
                "review the edits of {}: the base is broken, so they may not be listed",
                file.display()
            ));
        }
    }
}

/// The first two lines of a Rule.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Heading {
    tags: String,
    title: String,
}

impl Heading {
    /// Those of the tagged Rules that are no drafts. A version may lack the file.
    fn all_in(feature: &Path) -> BTreeSet<Self> {
        let bytes = fs::read(feature).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect();
        let mut all = BTreeSet::new();
        for tagged in lines.split_inclusive(|line| !line.starts_with('@')) {
            let [tags @ .., last] = tagged else { continue };
            let tags = tags.join(" ");
            let title =
                last.strip_prefix("Rule:").filter(|_| !tags.is_empty() && !tags.contains("@draft"));
            all.extend(title.map(|title| Self { tags, title: title.trim().to_owned() }));
        }
        all
    }
}

/// Whether the change adds one missing file, or edits one place of one file.
fn is_repaired(set: &Set, sides: &[Side<'_>; 2], diff: &Diff) -> bool {
    let ([None, Some(state)], [gap]) = (&set.states, set.gaps[0].as_slice()) else { return false };
    let paths: Vec<PathBuf> = state.paths.iter().map(PathBuf::from).collect();
    // What cannot be pulled here may well be deployed.
    if !gap.subject.is_empty()
        || Candidate::of_paths(&paths, &sides[0].listing).has_remote_part(&sides[0].listing)
    {
        return false;
    }
    let edited: Vec<&PathBuf> = set.sources.iter().filter(|file| diff.edits(file)).collect();
    let [file] = edited[..] else { return false };
    match sides.each_ref().map(|side| fs::read_to_string(side.version.top.join(file))) {
        [Ok(old), Ok(new)] => {
            corrects_a_typo(&old, &new)
                || is_kustomization_file(file) && edited_lines(&old, &new) <= MOST_LINES
        }
        [Err(error), Ok(_)] => error.kind() == std::io::ErrorKind::NotFound,
        [_, Err(_)] => false,
    }
}

/// Whether the texts differ either in punctuation and indentation, or in one word. The repair then
/// needs the whole edit.
fn corrects_a_typo(old: &str, new: &str) -> bool {
    let words = [old, new]
        .map(|text| text.split(|letter: char| !letter.is_alphanumeric() && letter != '#'));
    let [old_words, new_words] =
        words.map(|all| all.filter(|word| !word.is_empty()).collect::<Vec<_>>());
    let other_words = old_words.iter().zip(&new_words).filter(|(old, new)| old != new).count();
    let has_same_signs =
        old.replace(char::is_alphanumeric, "") == new.replace(char::is_alphanumeric, "");
    old_words.len() == new_words.len() && other_words <= usize::from(has_same_signs)
}

/// From the first line that differs to the last.
fn edited_lines(old: &str, new: &str) -> usize {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let start = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let end = old[start..]
        .iter()
        .rev()
        .zip(new[start..].iter().rev())
        .take_while(|(old, new)| old == new)
        .count();
    old.len().max(new.len()) - start - end
}
