//! The unit that the gate compares, called a set: one deployment or system in both versions.
//!
//! The versions are the base and the change; a [`Side`] names one of them. A system has one set for
//! its guarantees, and further sets for its events.

use super::{
    diff::overlaps_path,
    gaps::CoverageGap,
    loss::PredictedLoss,
    rules::RuleVersions,
    state::{DeploymentState, claims},
    version::Side,
};
use redis_conformance_manifest::ObjectKey;
use redis_conformance_observation::events::Event;
use redis_conformance_scenario::case::Case;
use redis_conformance_verdicts::finding::Finding;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The manifests under one name, before and after the change. Each array has one entry per version.
#[derive(Debug, Default)]
pub(super) struct ComparedSet {
    /// The name in the report. If the set moves, this is its name after the change.
    pub(super) name: String,
    /// The rendered deployment. `None` if that version has no Redis that can run.
    pub(super) states: [Option<DeploymentState>; 2],
    /// The files that it is made from in either version, relative to the top of the repository.
    pub(super) sources: BTreeSet<PathBuf>,
    /// The parts that cannot be rendered or run.
    pub(super) gaps: [Vec<CoverageGap>; 2],
    /// Whether only one version has a deployment of this name.
    pub(super) is_named_in_one_version: bool,
    /// Whether the set is a kustomization, or has releases of a tool such as Flux. A change can
    /// then drop a folder from it without moving that folder, for example by removing a line under
    /// `resources`.
    pub(super) applies_other_files: bool,
    /// Whether the change declares a built-in system (one whose features come with this program)
    /// for the first time, and also edits its manifests. The base cannot run such a system, so a
    /// failure may be the fault of those edits.
    pub(super) edits_undeclared_built_in: bool,
    /// The things that the change takes away, such as a volume or a route, as the files alone show
    /// them. There may be losses even if the rendered objects are equal.
    pub(super) losses: Vec<PredictedLoss>,
    /// The findings that `check` has only after the change: errors, and warnings about lost data.
    pub(super) predictions: Vec<Finding>,
    /// `Some` only for the set of a system's guarantees. The system's events are other sets.
    pub(super) rules: Option<RuleVersions>,
    /// The built-in guarantees whose promise the change edits, each with that document.
    pub(super) edited_promises: BTreeMap<String, PathBuf>,
    /// The overlays that add nothing for Redis, and are tested as this set.
    pub(super) copies: Vec<Self>,
}

impl ComparedSet {
    /// Whether the set has a Redis in that version, or may have one.
    pub(super) fn may_have_redis(&self, side: Side) -> bool {
        self.states[side].is_some() || !self.gaps[side].is_empty()
    }

    /// Whether either version has a Redis that can run.
    pub(super) fn has_runnable_redis(&self) -> bool {
        self.states.iter().any(Option::is_some)
    }

    /// Returns the Redis workloads whose events can be skipped, because the change affects only
    /// other Redis workloads of the set. If it affects none of them, the list is empty, so that a
    /// set that runs for another reason still has events.
    pub(super) fn unchanged_redis(&self) -> Vec<String> {
        let [Some(old), Some(new)] = &self.states else { return Vec::new() };
        let old = old.digests_by_redis();
        let new = new.digests_by_redis();
        if old == new {
            return Vec::new();
        }

        new.iter()
            .filter(|(redis, content)| old.get(*redis) == Some(content))
            .map(|(redis, _)| redis.clone())
            .collect()
    }

    /// Returns the digest of the content of each version.
    pub(super) fn content_digests(&self) -> [Option<&String>; 2] {
        self.states.each_ref().map(|state| state.as_ref().map(|state| &state.content_digest))
    }

    /// Whether the versions differ in something that a run may show.
    pub(super) fn content_differs(&self) -> bool {
        let [before, after] = self.content_digests();
        before != after
    }

    /// Whether both versions have a Redis, and the objects that it needs differ.
    pub(super) fn alters_redis(&self) -> bool {
        matches!(&self.states, [Some(old), Some(new)] if old.objects_digest != new.objects_digest)
    }

    pub(super) fn has_guarantees(&self) -> bool {
        self.states.iter().flatten().any(|state| state.has_guarantees)
    }

    /// Whether the set is made from this file, or the shell steps of its scenarios need it. A run
    /// with another version of such a file would not test the change.
    pub(super) fn requires(&self, file: &Path) -> bool {
        overlaps_path(&self.sources, file)
            || self.states.iter().flatten().any(|state| overlaps_path(&state.required_files, file))
    }

    /// Whether an edit of this file cannot affect the set: no manifest is made from it, and the
    /// part that the shell steps use is equal in both versions. An example is a `Makefile` in which
    /// only an unused target changes.
    pub(super) fn is_same_for_steps(&self, file: &Path) -> bool {
        let [before, after] =
            self.states.each_ref().map(|state| state.as_ref()?.readable_files.get(file));
        before == after && !overlaps_path(&self.sources, file)
    }

    /// Whether its scenarios can read this file, or one in this folder, in either version.
    pub(super) fn may_read(&self, path: &Path) -> bool {
        let mut files = self.states.iter().flatten().flat_map(|state| state.readable_files.keys());
        files.any(|file| file.starts_with(path))
    }

    /// Whether the file belongs to a program that it runs in place of an image, in either version.
    pub(super) fn runs_file(&self, file: &Path) -> bool {
        self.states.iter().flatten().any(|state| state.program_files.contains_key(file))
    }

    /// Returns the scenarios of its guarantees in both versions.
    pub(super) fn cases(&self) -> Vec<Case> {
        self.states.iter().flatten().flat_map(DeploymentState::cases).collect()
    }

    /// Whether there is anything to run or to report.
    pub(super) fn needs_run_or_has_losses(&self) -> bool {
        self.needs_run() || !self.losses.is_empty()
    }

    /// Returns the workloads that are caches in both versions, as their settings and their clients
    /// show, and whose volume claims, snapshots or memory bound the change alters.
    pub(super) fn caches_with_changed_storage(&self) -> Vec<ObjectKey> {
        let [Some(old), Some(new)] = &self.states else { return Vec::new() };

        let has_other_bound = self.affected_optional_events().contains(&Event::MemoryFull);
        let mut caches = Vec::new();
        for (key, had_snapshots) in &old.evident_caches {
            let Some(has_snapshots) = new.evident_caches.get(key) else { continue };
            let has_other_claims =
                claims(&old.needed_objects, key) != claims(&new.needed_objects, key);
            if had_snapshots != has_snapshots || has_other_claims || has_other_bound {
                caches.push(key.clone());
            }
        }
        caches
    }

    /// Returns the images that only the change has. Returns none if the base has no images, because
    /// the whole set is then new.
    pub(super) fn new_images(&self) -> impl Iterator<Item = &str> {
        let old = self.images(Side::Base);
        self.images(Side::Change)
            .into_iter()
            .filter(move |image| !old.is_empty() && !old.contains(image))
    }

    fn images(&self, side: Side) -> BTreeSet<&str> {
        self.states[side]
            .iter()
            .flat_map(|state| state.needed_objects.workloads())
            .flat_map(|workload| workload.containers())
            .filter_map(|container| container.json["image"].as_str())
            .collect()
    }
}
