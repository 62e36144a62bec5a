//! Renders the two sides of `gate`, the base and the change, and builds the sets to compare.
//!
//! Everything that the files alone show is reported here; the runs come later. An edit that no run
//! can test leaves the change undecided.

use super::{
    charts,
    diff::Diff,
    flattened, forms,
    gaps::{self, CoverageGap},
    left_out,
    moved::{merge_moved_sets, pair_overlays},
    predictions, provides, releases, repaired,
    request::GateRequest,
    set::ComparedSet,
    sharing,
    side::ComparedSide,
    state::DeploymentState,
    summary,
    systems::{self, SystemNames},
    unread,
    version::{Side, VersionCheckout},
};
use redis_conformance_base::root::Under as _;
use redis_conformance_manifest::{
    Object, Releases, compose,
    inventory::{CandidateKind, DeploymentCandidate, is_example},
    normalize_path,
};
use redis_conformance_scenario::{problem::CommandError, selection::ConfigNames};
use redis_conformance_verdicts::{Exit, change::Changes, redaction::redact_texts};
use std::{collections::BTreeSet, path::Path};

/// Returns the sets with a Redis that the change may touch. Edits that no run can test are reported
/// in `changes`.
///
/// # Errors
/// The change made manifests unreadable.
pub(super) async fn build_sets(
    request: &GateRequest<'_>,
    versions: &mut [VersionCheckout; 2],
    diff: &Diff,
    changes: &mut Changes,
) -> Result<Vec<ComparedSet>, CommandError> {
    let [before, after] = versions;
    let mut sides = [ComparedSide::new(before, request)?, ComparedSide::new(after, request)?];
    check_given_names(request, &sides)?;
    systems::check_documents(&sides, changes)?;

    // Render both sides, and build one set for each system and deployment.
    let system_names = systems::select_systems(&mut sides);
    releases::render(&mut sides, diff).await;
    systems::check_guarantees(&sides, &system_names)?;
    let system_sets = sets_of_systems(&mut sides, &system_names, diff, changes).await?;
    let mut sets = sets_of_deployments(&mut sides, &system_names).await?;

    // Add the sets for other values of the charts. Track which files all the sets have read, so
    // that edits of other files can be reported below.
    let mut files_read = unread::files_in_use(&mut sides, &sets);
    files_read.extend(forms::sole_values_files(&sides[Side::Change], &system_names));
    charts::add_variants(&mut sides, diff, &mut sets, &system_sets, &mut files_read).await?;
    files_read.extend(system_sets.iter().flat_map(|set| &set.sources).cloned());
    report_names_without_redis(sets.iter().chain(&system_sets), &sides[Side::Change], changes);

    // Pair up what was moved or repaired, and find what the change takes away.
    let mut sets =
        merge_moved_sets(sets, &sides[Side::Base].version.working_folder, &mut changes.undecided);
    flattened::merge(&mut sets, &sides);
    pair_overlays(&mut sets, &sides);
    sets.retain(|set| !is_only_regrouped(set, diff));
    add_systems(&mut sets, system_sets);
    Box::pin(repaired::refuse_new_build_errors(&sets, &sides)).await?;
    repaired::treat_as_new(&mut sets, &sides, diff, changes);
    provides::compare(&mut sets, &mut sides, diff);

    // Report the edits that no run can test, before the sets that cannot run are dropped.
    report_untested_edits(&sets, &sides, diff, changes);
    left_out::report(&sides, diff, changes);
    unread::report(&sides, diff, &files_read, changes);
    add_rendering_remarks(&sides[Side::Change], changes);
    changes.undecided.sort();
    changes.undecided.dedup();

    sets.retain(ComparedSet::has_runnable_redis);
    Box::pin(check_config_names(&sides, &sets, changes)).await?;
    let mut sets = sharing::without_copies(sets, changes);
    predictions::compare(&mut sets, &sides);
    changes.manifest_differences.extend(summary::summarise(&sides, &sets));
    for set in &mut sets {
        redact_findings(set, &sides);
    }
    Ok(sets)
}

/// Takes the secrets out of all findings that come from the files, before a progress line or a
/// report quotes one. The runs redact their own.
fn redact_findings(set: &mut ComparedSet, sides: &[ComparedSide<'_>; 2]) {
    if set.predictions.is_empty() && set.losses.is_empty() {
        return;
    }

    let redactor = summary::redactor_for(sides, &[&*set]);
    if let Some(state) = &set.states[Side::Change] {
        state.applications.register_secrets(&redactor);
    }
    let losses = set.losses.iter_mut().map(|loss| &mut loss.finding);
    for finding in set.predictions.iter_mut().chain(losses) {
        redact_texts(&redactor, finding);
    }
}

/// Fails with the error of `verify` if a name on the command line is neither a path nor a system in
/// either version.
fn check_given_names(
    request: &GateRequest<'_>,
    [base, change]: &[ComparedSide<'_>; 2],
) -> Result<(), CommandError> {
    for name in request.selection.names_given() {
        let is_in_base = base.version.working_folder.join(name).exists()
            || base.config.systems.sources.contains_key(name);
        if !is_in_base {
            // Resolve the name in the change as `verify` would. Only the error is of interest.
            change.version.selection(request).only(name).names(&change.config)?;
        }
    }
    Ok(())
}

/// Fails with the error of `verify` if a name of the changed config file fits no Redis. A change
/// that edits neither these names nor a Redis is not held back.
///
/// If the change leaves a name behind by removing or renaming a Redis, it is undecided instead, so
/// that the report can also say what becomes of the data.
async fn check_config_names(
    [base, change]: &[ComparedSide<'_>; 2],
    sets: &[ComparedSet],
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let has_same_names =
        base.config.uses == change.config.uses && base.config.limits == change.config.limits;
    if has_same_names && !sets.iter().any(ComparedSet::needs_run) {
        return Ok(());
    }

    let mut names = ConfigNames::new(&change.config, &change.version.trust);
    for rendered in change.rendered.values().flatten() {
        names.add_subject(&rendered.subject).await;
    }
    match names.check(&change.version.repository_top).await {
        Err(problem) if has_same_names && sets.iter().any(drops_a_redis_name) => {
            changes.undecided.push(change.version.portable_message(&problem));
            Ok(())
        }
        outcome => outcome,
    }
}

fn drops_a_redis_name(set: &ComparedSet) -> bool {
    let [Some(old), new] = &set.states else { return false };
    new.as_ref().is_none_or(|new| !old.redis_workloads.is_subset(&new.redis_workloads))
}

/// Returns for each system one set for its guarantees, followed by the sets for its events.
async fn sets_of_systems(
    sides: &mut [ComparedSide<'_>; 2],
    system_names: &[SystemNames],
    diff: &Diff,
    changes: &mut Changes,
) -> Result<Vec<ComparedSet>, CommandError> {
    let mut sets = Vec::new();
    for names in system_names {
        let guarantee_set = systems::set_of_guarantees(sides, names, diff, changes).await?;
        let event_sets =
            Box::pin(forms::sets_for_system(sides, names, &guarantee_set.sources)).await?;
        sets.push(guarantee_set);
        sets.extend(event_sets.into_iter().filter(ComparedSet::has_runnable_redis));
    }
    Ok(sets)
}

/// Returns one set for each rendered deployment that is not a system.
async fn sets_of_deployments(
    sides: &mut [ComparedSide<'_>; 2],
    system_names: &[SystemNames],
) -> Result<Vec<ComparedSet>, CommandError> {
    let mut names: BTreeSet<String> =
        sides.iter().flat_map(|side| side.rendered.keys().cloned()).collect();
    for system in system_names.iter().flatten().flatten() {
        names.remove(system);
    }

    let mut sets = Vec::new();
    for name in &names {
        sets.push(set_of_deployment(sides, name).await?);
    }
    Ok(sets)
}

/// Builds the set of a deployment from both versions.
async fn set_of_deployment(
    sides: &mut [ComparedSide<'_>; 2],
    name: &str,
) -> Result<ComparedSet, CommandError> {
    let mut set =
        ComparedSet { name: name.trim_start_matches("./").to_owned(), ..ComparedSet::default() };
    for side in sides.iter_mut() {
        add_rendered_version(&mut set, side, name).await;
    }
    set.is_named_in_one_version = sides.iter().any(|side| !side.rendered.contains_key(name));

    for side in sides.iter_mut() {
        // One version has a Redis here, but the search for deployments has found none in this one.
        // A syntax error may hide it, which would look like a removed Redis. Load the path directly
        // to get that error.
        if set.has_runnable_redis() && is_missed_by_inventory(side, name) {
            let loaded = side.render_one(&side.version.selection(side.request), name, None).await;
            if let Err(problem) = loaded {
                side.rendered.insert(name.to_owned(), Err(problem));
            }
        }
        add_unreadable_version(&mut set, side, name)?;
    }
    check_newly_refused(&set, sides, name)?;
    Ok(set)
}

/// Fails if the change brings a kustomization of a Redis that kustomize refuses. If it refuses one
/// of the base too, the fault may only have moved, and stays a gap.
fn check_newly_refused(
    set: &ComparedSet,
    [base, change]: &[ComparedSide<'_>; 2],
    name: &str,
) -> Result<(), CommandError> {
    let Some(Err(problem)) = change.rendered.get(name) else { return Ok(()) };
    let shows_redis = set.gaps[Side::Change].iter().any(|gap| gap.shows_redis);
    let is_new = set.gaps[Side::Base].is_empty() && !base.has_refused_deployment();
    if problem.exit == Exit::Violated && shows_redis && is_new {
        return Err(change.version.portable_error(problem));
    }
    Ok(())
}

/// Adds the files of one version to the set and, if they could be rendered, the deployment and its
/// gaps. The gaps are also noted in `side`, so that the runs drop their results for those parts.
async fn add_rendered_version(set: &mut ComparedSet, side: &mut ComparedSide<'_>, name: &str) {
    if let Some(inputs) = side.inputs.get(name) {
        set.sources.extend(inputs.files.iter().cloned());
    }
    let Some(Ok(rendered)) = side.rendered.get(name) else { return };
    let rendered = rendered.clone();

    let candidate = side.survey.candidates.get(name);
    let is_kustomization =
        candidate.is_some_and(|candidate| candidate.kind == CandidateKind::Kustomization);
    let which_side = side.version.side;
    set.states[which_side] = DeploymentState::from_rendered(side, &rendered, candidate).await;
    set.gaps[which_side] = CoverageGap::find_all(side, &rendered);
    side.version.untested_parts.extend(set.gaps[which_side].iter().map(|gap| gap.subject.clone()));

    let has_releases =
        rendered.subject.releases().is_some_and(|releases| !releases.declared.is_empty());
    set.applies_other_files |= is_kustomization || has_releases;
}

/// Adds a gap to the set if this version cannot be rendered and may have a Redis.
///
/// # Errors
/// The base has a Redis that can run, so it is the change that broke the manifests.
fn add_unreadable_version(
    set: &mut ComparedSet,
    side: &ComparedSide<'_>,
    name: &str,
) -> Result<(), CommandError> {
    let Some(Err(problem)) = side.rendered.get(name) else { return Ok(()) };
    let base_can_run = set.states[Side::Base].is_some();
    if base_can_run {
        return Err(side.version.portable_error(problem));
    }

    // There are signs of a Redis if the other version has one, if the user has named the set, or if
    // its files suggest one. Without signs, a Redis may still be in a part that was not downloaded.
    let candidate = side.survey.candidates.get(name);
    let shows_redis = set.has_runnable_redis()
        || side.request.names_set(&set.name)
        || candidate.is_none_or(|candidate| candidate.may_have_redis(&side.listing_options));
    let may_have_redis = shows_redis
        || set.may_have_redis(Side::Base)
        || candidate.is_some_and(|candidate| candidate.has_remote_part(&side.listing_options));
    if may_have_redis {
        set.gaps[side.version.side].push(CoverageGap::for_unreadable(
            side,
            name,
            problem,
            shows_redis,
        ));
    }
    Ok(())
}

/// Whether the path exists, but the search for deployments has found no candidate (a folder or file
/// that may be a deployment) there. Its files may be too broken to show a Redis.
fn is_missed_by_inventory(side: &ComparedSide<'_>, name: &str) -> bool {
    let path = normalize_path(Path::new(name));
    Path::new(name).under(side.version.working_folder_as_root()).exists()
        && !side.rendered.contains_key(name)
        && !side.survey.candidates.values().any(|candidate| overlaps(candidate, &path))
}

/// Whether the candidate is within the path, or is a folder of plain manifests that contains it.
fn overlaps(candidate: &DeploymentCandidate, path: &Path) -> bool {
    let candidate_path = normalize_path(candidate.path());
    candidate_path.starts_with(path)
        || (path.starts_with(&candidate_path) && candidate.kind == CandidateKind::Manifests)
}

/// Reports the sets that the command line names and that have no Redis in either version.
fn report_names_without_redis<'s>(
    sets: impl Iterator<Item = &'s ComparedSet>,
    change: &ComparedSide<'_>,
    changes: &mut Changes,
) {
    // The Redis may be in a release that was not rendered.
    if change.releases().any(|(_, releases)| !releases.declared.is_empty()) {
        return;
    }

    for set in sets {
        if change.request.names_set(&set.name)
            && !set.may_have_redis(Side::Base)
            && !set.may_have_redis(Side::Change)
        {
            changes.undecided.push(format!("{} has no Redis that could be tested", set.name));
        }
    }
}

/// Whether the set appears or disappears although none of its files changes. For example, a folder
/// stops being a deployment of its own when a new kustomization includes it. Its Redis is neither
/// added nor removed by that.
fn is_only_regrouped(set: &ComparedSet, diff: &Diff) -> bool {
    let appears_or_disappears = set.may_have_redis(Side::Base) != set.may_have_redis(Side::Change)
        && set.is_named_in_one_version;
    appears_or_disappears && !set.sources.iter().any(|file| diff.changes(file))
}

/// Adds the sets of the systems. If a deployment has the same content as a system, the events run
/// only once, under the name of the deployment.
fn add_systems(sets: &mut Vec<ComparedSet>, system_sets: Vec<ComparedSet>) {
    for set in system_sets {
        let is_set_of_guarantees = set.rules.is_some();
        if is_set_of_guarantees
            || sets.iter().all(|known| known.content_digests() != set.content_digests())
        {
            sets.push(set);
        }
    }
}

/// Reports the edits that matter to a set and that a run of the set would not use.
fn report_untested_edits(
    sets: &[ComparedSet],
    sides: &[ComparedSide<'_>; 2],
    diff: &Diff,
    changes: &mut Changes,
) {
    for set in sets {
        gaps::compare(&set.name, &set.gaps, sides, changes);
        unread::report_builds(set, sides, diff, changes);
        // The checks below are made on the sets for a system's events.
        let is_set_of_guarantees = set.rules.is_some();
        if is_set_of_guarantees {
            continue;
        }

        for (side, state) in sides.iter().zip(&set.states) {
            let Some(state) = state else { continue };
            for object in &diff.objects {
                changes.undecided.extend(object_outside_set(object, set, state, sets));
                changes.undecided.extend(replaced_definitions(object, state, side.version));
            }
        }
        changes.undecided.extend(new_stand_ins(set));
        changes.undecided.extend(edited_redis_build(set));
    }
}

/// Returns a message if the Redis of the set needs this edited object, which is in none of the
/// set's files.
fn object_outside_set(
    object: &Object,
    set: &ComparedSet,
    state: &DeploymentState,
    sets: &[ComparedSet],
) -> Option<String> {
    let key = object.key();
    if !state.missing_objects.contains(&key) {
        return None;
    }

    let file = &*object.place.file;
    let belongs_to_another_redis =
        sets.iter().any(|other| other.sources.contains(file) && other.has_runnable_redis());
    // The path of the file is relative to the top of the repository already.
    let repository_top = Path::new("");
    if belongs_to_another_redis || is_example(repository_top, file) {
        return None;
    }
    Some(format!(
        "{} uses {key}, which is in {}: name a folder that has both",
        set.name,
        file.display()
    ))
}

/// Returns a message for each edited definition of a needed object that another definition
/// replaces. If `dev/` and `prod/` both define the same ConfigMap and are read as one set, a run
/// uses only one of them, and would miss an edit of the other.
fn replaced_definitions(
    object: &Object,
    state: &DeploymentState,
    version: &VersionCheckout,
) -> Vec<String> {
    let key = object.key();
    let mut messages = Vec::new();
    for (place, remark) in state.needed_objects.replaced_definitions(&key) {
        let is_edited =
            version.path_in_repository(&place.file).as_ref() == Some(&*object.place.file);
        if is_edited && state.needed_objects.get(&key).is_some() {
            messages
                .push(format!("{place}: {remark}; name the folder of each, and both are tested"));
        }
    }
    messages
}

/// Returns a message for each value or file that a release needs and that only the change lacks. A
/// run would replace it with a stand-in, a made-up placeholder.
fn new_stand_ins(set: &ComparedSet) -> Vec<String> {
    let releases = set.states.each_ref().map(|state| state.as_ref()?.rendered.subject.releases());
    let [Some(old), Some(new)] = releases else { return Vec::new() };

    let mut messages = Vec::new();
    for (name, place) in &new.stand_ins {
        if !old.stand_ins.contains_key(name) {
            messages.push(format!(
                "{place}: the change lacks {name}, and the base does not; supply it again"
            ));
        }
    }
    messages
}

/// Returns a message if the change edits how Compose builds the image of a Redis.
fn edited_redis_build(set: &ComparedSet) -> Option<String> {
    let [Some(old), Some(new)] = &set.states else { return None };
    if redis_builds(old) == redis_builds(new) {
        return None;
    }
    Some(format!(
        "the Dockerfile or `build` of a Redis in {} changed, and no image is built here; test \
         both images with `verify --from`",
        set.name
    ))
}

fn redis_builds(state: &DeploymentState) -> BTreeSet<&str> {
    let objects = state.needed_objects.objects.iter();
    objects
        .filter_map(|object| {
            object.json["metadata"]["annotations"][compose::BUILD_ANNOTATION].as_str()
        })
        .collect()
}

/// Adds the remarks about what a run would leave out or read differently. They matter even if
/// nothing runs.
fn add_rendering_remarks(change: &ComparedSide<'_>, changes: &mut Changes) {
    for rendered in change.rendered.values().flatten() {
        for repair in rendered.subject.build_repairs() {
            let place = &repair.place;
            changes.remarks.push(format!(
                "{place}: this does not build, so a repaired copy was compared; `check` shows why"
            ));
        }

        let second_documents: Vec<_> =
            rendered.subject.releases().into_iter().flat_map(Releases::second_documents).collect();
        for (place, remark) in &rendered.manifests.remarks {
            // Keep only the remarks about a second YAML document in a values file.
            if second_documents.contains(&place) {
                changes.remarks.push(format!("{place}: {remark}"));
            }
        }
        changes.remarks.extend(rendered.subject.remarks());
    }
}
