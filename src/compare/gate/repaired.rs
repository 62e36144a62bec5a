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

/// A longer edit of a kustomization may do more than the repair, and nothing shows what that does to the data.
const MOST_LINES: usize = 3;

const REPAIR_ALONE: &str = "repair the base in a change of its own";

/// Lets each repaired set count as a new one.
pub(super) fn treat_as_new(sets: &mut Vec<Set>, sides: &[Side<'_>; 2], diff: &Diff, changes: &mut Changes) {
    let mut sources = BTreeSet::new();
    for set in sets.iter_mut().filter(|set| is_repaired(set, sides, diff)) {
        set.gaps[0].clear();
        sources.extend(set.sources.iter().cloned());
        changes.leave_out(format!("{} could not be read before the change, so no upgrade was tested", set.name));
    }
    // The parts of a kustomization are deployments of their own only while it fails.
    sets.retain(|set| set.exists(1) || !set.is_unpaired || set.sources.is_empty() || !set.sources.is_subset(&sources));
}

/// The scenarios of a broken base are not known, so its features are compared as text.
pub(super) fn check_features(versions: &[Version; 2], changed: &[PathBuf], sets: &[Set], changes: &mut Changes) {
    let files: Vec<&PathBuf> = changed.iter().filter(|file| is_feature(file)).collect();
    if !files.is_empty() && sets.iter().any(Set::alters_redis) {
        changes.undecided.push(format!("the scenarios of the base cannot run on the changed Redis; {REPAIR_ALONE}"));
    }
    let [old, new] = versions.each_ref().map(|version| files.iter().map(|file| lines_of(&version.top.join(file))).collect::<Vec<_>>());
    if !rule_titles(&old).is_subset(&rule_titles(&new)) {
        changes.undecided.push(format!("the change repairs the base, and also removes or renames a Rule; {REPAIR_ALONE}"));
    }
    for (file, _) in files.iter().zip(&old).filter(|(_, lines)| !lines.is_empty() && !new.contains(lines)) {
        changes.remarks.push(format!("review the edits of {}: the base is broken, so they may not be listed", file.display()));
    }
}

/// None if this version lacks the file.
fn lines_of(feature: &Path) -> Vec<String> {
    let bytes = fs::read(feature).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().map(|line| line.trim().to_owned()).collect()
}

/// Of the Rules that have a scenario.
fn rule_titles(features: &[Vec<String>]) -> BTreeSet<&str> {
    let parts = features.iter().flat_map(|lines| lines.chunk_by(|_, next| !next.starts_with("Rule:")));
    let has_scenario = |part: &[String]| part.iter().any(|line| line.starts_with("Scenario") || line.starts_with("Example"));
    parts.filter(|part| has_scenario(part)).filter_map(|part| part[0].strip_prefix("Rule:")).collect()
}

/// Whether the change adds one missing file, or edits one place of one file.
fn is_repaired(set: &Set, sides: &[Side<'_>; 2], diff: &Diff) -> bool {
    let ([None, Some(state)], [gap]) = (&set.states, set.gaps[0].as_slice()) else { return false };
    let paths: Vec<PathBuf> = state.paths.iter().map(PathBuf::from).collect();
    // What cannot be pulled here may well be deployed.
    if !gap.subject.is_empty() || Candidate::of_paths(&paths, &sides[0].listing).has_remote_part(&sides[0].listing) {
        return false;
    }
    let edited: Vec<&PathBuf> = set.sources.iter().filter(|file| diff.edits(file)).collect();
    let [file] = edited[..] else { return false };
    match sides.each_ref().map(|side| fs::read_to_string(side.version.top.join(file))) {
        [Ok(old), Ok(new)] => corrects_a_typo(&old, &new) || is_kustomization_file(file) && edited_lines(&old, &new) <= MOST_LINES,
        [Err(error), Ok(_)] => error.kind() == std::io::ErrorKind::NotFound,
        [_, Err(_)] => false,
    }
}

/// Whether the texts differ either in punctuation and indentation, or in one word. The repair then needs the whole edit.
fn corrects_a_typo(old: &str, new: &str) -> bool {
    let words = [old, new].map(|text| text.split(|letter: char| !letter.is_alphanumeric() && letter != '#'));
    let [old_words, new_words] = words.map(|all| all.filter(|word| !word.is_empty()).collect::<Vec<_>>());
    let other_words = old_words.iter().zip(&new_words).filter(|(old, new)| old != new).count();
    let has_same_signs = old.replace(char::is_alphanumeric, "") == new.replace(char::is_alphanumeric, "");
    old_words.len() == new_words.len() && other_words <= usize::from(has_same_signs)
}

/// From the first line that differs to the last.
fn edited_lines(old: &str, new: &str) -> usize {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let start = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(old, new)| old == new).count();
    old.len().max(new.len()) - start - end
}
