//! Handles manifests and features that cannot be read as they are written.
//!
//! Both versions are read from a repaired copy if `verify` can make one. Any other broken base cannot
//! be tested, so `gate` could never decide on the change that fixes it. The correction of a typo is
//! tested as a new deployment instead.

use super::{
    diff::Diff,
    set::ComparedSet,
    side::{ComparedSide, RenderedDeployment, render_problem},
    version::{Side, VersionCheckout},
};
use redis_conformance_base::text;
use redis_conformance_manifest::inventory::DeploymentCandidate;
use redis_conformance_plan::spec::is_feature;
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::change::Changes;
use std::{
    collections::BTreeSet,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The advice for a change that repairs the base and also does something else.
const REPAIR_ALONE: &str = "repair the base in a change of its own";

/// Fails with the build error of a set if the change brings it. As in `check`, a repaired copy does
/// not excuse that.
pub(super) async fn refuse_new_build_errors(
    sets: &[ComparedSet],
    [base, change]: &[ComparedSide<'_>; 2],
) -> Result<(), CommandError> {
    for set in sets.iter().filter(|set| set.gaps[Side::Base].is_empty()) {
        let [old, Some(new)] = &set.states else { continue };
        // A new set, such as an overlay or a system, may have its errors from an older one.
        let old_errors = match old {
            Some(old) => build_errors([&old.rendered], base.version),
            None => build_errors(base.rendered.values().flatten(), base.version),
        };
        let new_errors = build_errors([&new.rendered], change.version);
        if are_all_old(&new_errors, old_errors, &change.version.repository_top) {
            continue;
        }

        let subject = &new.rendered.subject;
        let of_system = || DeploymentCandidate::from_paths(subject.paths(), &subject.options);
        let candidate = new.candidate.clone().unwrap_or_else(of_system);
        let as_written = Box::pin(candidate.load(&subject.options)).await;
        if let Err(error) = as_written.loaded {
            return Err(change.version.portable_error(&render_problem(Arc::new(error))));
        }
    }
    Ok(())
}

/// An error that was repaired in a copy.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BuildError {
    /// Relative to the top of the repository.
    file: PathBuf,
    line: u64,
    subject: String,
}

fn build_errors<'d>(
    deployments: impl IntoIterator<Item = &'d RenderedDeployment>,
    version: &VersionCheckout,
) -> BTreeSet<BuildError> {
    let mut errors = BTreeSet::new();
    for repair in deployments.into_iter().flat_map(|rendered| rendered.subject.build_repairs()) {
        let file = version.path_in_repository(&repair.place.file).unwrap_or_default();
        let subject = repair.subject.clone();
        errors.insert(BuildError { file, line: repair.place.line, subject });
    }
    errors
}

/// Whether each `new` error has an `old` one of its own: with its subject, and in its file or in one
/// that the change has moved. Lines may shift.
fn are_all_old(new: &BTreeSet<BuildError>, old: BTreeSet<BuildError>, change_top: &Path) -> bool {
    let mut unmatched = Vec::from_iter(old);
    for error in new {
        let is_its_origin = |old: &BuildError| {
            let is_moved = !change_top.join(&old.file).exists();
            old.subject == error.subject && (old.file == error.file || is_moved)
        };
        let Some(index) = unmatched.iter().position(is_its_origin) else { return false };
        unmatched.remove(index);
    }
    true
}

/// Lets each repaired set count as a new deployment, and notes in the report that no upgrade was
/// tested for it.
pub(super) fn treat_as_new(
    sets: &mut Vec<ComparedSet>,
    sides: &[ComparedSide<'_>; 2],
    diff: &Diff,
    changes: &mut Changes,
) {
    let mut repaired_sources = BTreeSet::new();
    for set in sets.iter_mut().filter(|set| is_repaired(set, sides, diff)) {
        set.gaps[Side::Base].clear();
        repaired_sources.extend(set.sources.iter().cloned());
        changes.note_untested(format!(
            "{} could not be read before the change, so no upgrade was tested",
            set.name
        ));
    }

    sets.retain(|set| !is_part_of_repaired(set, &repaired_sources));
}

/// Whether the set was a part of a repaired kustomization. While a kustomization is broken, a
/// folder that it includes counts as a deployment of its own. The repair would seem to remove that
/// deployment.
fn is_part_of_repaired(set: &ComparedSet, repaired_sources: &BTreeSet<PathBuf>) -> bool {
    let is_only_in_base = !set.may_have_redis(Side::Change) && set.is_named_in_one_version;
    is_only_in_base && !set.sources.is_empty() && set.sources.is_subset(repaired_sources)
}

/// Makes sure that a change to a broken base drops no guarantee. The scenarios of such a base are
/// unknown, so this compares the changed feature files as text.
///
/// The change stays undecided if it loses a Rule, or if it edits both a feature file and a Redis.
pub(super) fn check_features(
    versions: &[VersionCheckout; 2],
    changed_files: &[PathBuf],
    sets: &[ComparedSet],
    changes: &mut Changes,
) {
    let changed_features: Vec<&PathBuf> =
        changed_files.iter().filter(|file| is_feature(file)).collect();
    if !changed_features.is_empty() && sets.iter().any(ComparedSet::alters_redis) {
        changes.undecided.push(format!(
            "the scenarios of the base cannot run on the changed Redis; {REPAIR_ALONE}"
        ));
    }

    // Skip the features that the base could read. The runs compare those scenario by scenario.
    let [base, change] = versions;
    let readable_in_base: BTreeSet<PathBuf> = sets
        .iter()
        .flat_map(|set| &set.states[Side::Base])
        .flat_map(|state| &state.rendered.subject.system.documents)
        .filter_map(|document| base.path_in_repository(&document.path))
        .collect();

    // Each old Rule must have a new Rule of its own, which may be in another changed file.
    let mut unmatched_new_rules: Vec<Heading> = changed_features
        .iter()
        .flat_map(|file| Heading::all_in(&change.repository_top.join(file)))
        .collect();
    for file in changed_features.into_iter().filter(|file| !readable_in_base.contains(*file)) {
        for old_rule in Heading::all_in(&base.repository_top.join(file)) {
            if let Some(index) = old_rule.position_in(&unmatched_new_rules) {
                unmatched_new_rules.remove(index);
            } else {
                changes.undecided.push(format!(
                    "{} loses the Rule {}; {REPAIR_ALONE}",
                    file.display(),
                    old_rule.tags
                ));
            }
            changes.remarks.push(format!(
                "review the edits of {}: the base is broken, so they may not be listed",
                file.display()
            ));
        }
    }
}

/// The tags and the title of a Gherkin Rule.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Heading {
    tags: String,
    title: String,
}

impl Heading {
    /// Returns the headings of the tagged Rules in a feature file, without drafts. A missing file
    /// has none.
    fn all_in(feature: &Path) -> BTreeSet<Self> {
        let text = text::read_searchable(feature);
        let lines: Vec<&str> = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect();

        let mut headings = BTreeSet::new();
        // Each group is one line, with the lines of tags above it.
        for group in lines.split_inclusive(|line| !line.starts_with('@')) {
            let [tags @ .., line] = group else { continue };
            let Some(title) = line.strip_prefix("Rule:") else { continue };
            let tags = tags.join(" ");
            if !tags.is_empty() && !tags.contains("@draft") {
                headings.insert(Self { tags, title: title.trim().to_owned() });
            }
        }
        headings
    }

    /// Finds the same Rule among `others`, by its tags or else by its title.
    fn position_in(&self, others: &[Self]) -> Option<usize> {
        let by_tags = others.iter().position(|other| other.tags == self.tags);
        by_tags.or_else(|| others.iter().position(|other| other.title == self.title))
    }
}

/// Whether the set is unreadable in the base, and the change fixes that in a single file. It may
/// add the file, or correct a typo in it.
fn is_repaired(set: &ComparedSet, sides: &[ComparedSide<'_>; 2], diff: &Diff) -> bool {
    // Only the change has a deployment that can run, and the base has exactly one gap.
    let [None, Some(state)] = &set.states else { return false };
    let [gap] = set.gaps[Side::Base].as_slice() else { return false };

    // A chart or a remote folder may fail to download here and still be deployed, so the base may
    // not be broken at all. A gap names its release, or nothing if the whole set is unreadable.
    let paths: Vec<PathBuf> = state.paths.iter().map(PathBuf::from).collect();
    let listing = &sides[Side::Base].listing_options;
    let is_gap_of_release = !gap.subject.is_empty();
    if is_gap_of_release
        || DeploymentCandidate::from_paths(&paths, listing).has_remote_part(listing)
    {
        return false;
    }

    let edited: Vec<&PathBuf> = set.sources.iter().filter(|file| diff.edits(file)).collect();
    let [file] = edited[..] else { return false };
    let old_and_new_text =
        sides.each_ref().map(|side| text::read(&side.version.repository_top.join(file)));
    match old_and_new_text {
        [Ok(old), Ok(new)] => corrects_a_typo(&old, &new),
        // The change adds the file that the base was missing.
        [Err(error), Ok(_)] => error.kind() == ErrorKind::NotFound,
        [_, Err(_)] => false,
    }
}

/// Whether the texts differ either in punctuation and indentation, or in one word. Such an edit
/// has no room for anything but the repair.
fn corrects_a_typo(old: &str, new: &str) -> bool {
    let old_words = words(old);
    let new_words = words(new);
    if old_words.len() != new_words.len() {
        return false;
    }

    match old_words.iter().zip(&new_words).filter(|(old, new)| old != new).count() {
        0 => true,
        1 => punctuation(old) == punctuation(new),
        _ => false,
    }
}

/// Splits a text at punctuation and white space. A `#` counts as a letter, so that commenting out a
/// line does not pass for a change of punctuation.
fn words(text: &str) -> Vec<&str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '#')
        .filter(|word| !word.is_empty())
        .collect()
}

fn punctuation(text: &str) -> String {
    text.replace(char::is_alphanumeric, "")
}
