//! Caches verdicts on disk, keyed by the manifests, programs and images that produced them. A
//! verdict is the results of one run of `verify`.
//!
//! The version after one change is the base of the next, so the next `gate` need not run it again.

use super::{
    digest::{digest, size_and_mtime},
    state::DeploymentState,
};
use redis_conformance_images::{NODE_PROGRAMS, cache, is_without_registries};
use redis_conformance_manifest::{ManifestSet, RemarkKind, compose::BuiltImage};
use redis_conformance_registry::{Docker, Store};
use redis_conformance_scenario::protocol::RunResults;
use redis_conformance_verdicts::{Outcome, ScenarioResult, survival::Fate};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    env, fs,
    hash::Hash,
    io,
    path::PathBuf,
    time::SystemTime,
};

/// The number of verdicts that the cache keeps.
const MAX_VERDICTS: usize = 500;

/// The verdicts that this comparison will add to the cache, each with its key.
#[derive(Default)]
pub(super) struct VerdictCache(RefCell<Vec<(String, RunResults)>>);

impl VerdictCache {
    /// Returns the verdict of an earlier comparison, or `None` if the cache has no readable one.
    pub(super) fn read(key: &str) -> Option<RunResults> {
        let file = cache_file(&machine_key(), key).ok()?;
        let json = fs::read(file).ok()?;
        serde_json::from_slice(&json).ok()
    }

    /// Queues a verdict for [`Self::save`], unless another run may give a more complete one.
    pub(super) fn add(&self, key: String, verdict: &RunResults) {
        let has_failed_pull = verdict
            .remarks
            .iter()
            .any(|remark| matches!(remark.kind, RemarkKind::FailedPull { .. }));
        // With registries turned off, the next run would lack the image too.
        let may_pull_next_time = has_failed_pull && !is_without_registries();
        let is_complete = !verdict.scenarios.is_empty() && verdict.scenarios.iter().all(is_final);
        if is_complete && !may_pull_next_time {
            self.0.borrow_mut().push((key, verdict.clone()));
        }
    }

    /// Writes the queued verdicts to disk.
    ///
    /// Call it after the last run: each pull changes the images of the machine, and with them the
    /// names of the cache files.
    pub(super) fn save(&self) {
        let verdicts = self.0.take();
        // A failure only makes the next comparison slower.
        if !verdicts.is_empty()
            && let Err(error) = write_verdicts(&verdicts).and_then(|()| evict_oldest())
        {
            tracing::debug!(%error, "verdicts are not kept");
        }
    }
}

/// Looks up the ids of Docker's images, for use in cache keys.
///
/// This program has an image cache of its own, whose content is part of every key. That is not
/// enough: after `docker compose build`, a run takes the new image from Docker, and our cache
/// learns of it only during that run. Without the ids, the verdict of the old image would be used.
pub(super) struct DockerImages {
    docker: Option<Docker>,
    /// The id of each image name, so that Docker is asked only once. `None` if it has no such
    /// image.
    ids: RefCell<BTreeMap<String, Option<String>>>,
}

impl DockerImages {
    pub(super) fn find() -> Self {
        let docker = match which::which("docker") {
            Ok(program) if !is_without_registries() => Some(Docker::by(program)),
            _ => None,
        };
        Self { docker, ids: RefCell::default() }
    }

    /// Returns the name and id of each Docker image that a run of this deployment may start.
    pub(super) fn ids_for(&self, state: &DeploymentState) -> BTreeSet<(String, String)> {
        let mut ids = self.ids_for_manifests(&state.needed_objects);
        if state.has_guarantees || state.rendered.subject.runs_applications() {
            ids.extend(self.ids_for_manifests(&state.rendered.manifests));
        }
        for variant in state.variants.values() {
            ids.extend(self.ids_for_manifests(variant));
        }
        ids
    }

    fn ids_for_manifests(&self, set: &ManifestSet) -> BTreeSet<(String, String)> {
        let mut ids = BTreeSet::new();
        let Some(docker) = &self.docker else { return ids };

        let mut known_ids = self.ids.borrow_mut();
        for container in set.workloads().flat_map(|workload| workload.containers()) {
            let image = container.json["image"].as_str().unwrap_or_default();
            // For a Compose service with `build`, ask for the name that Compose gives its image.
            let name = BuiltImage::from_reference(image)
                .map_or_else(|| image.to_owned(), |built| built.docker_name());
            if let Some(id) = known_ids.entry(name.clone()).or_insert_with(|| docker.id_of(&name)) {
                ids.insert((name, id.clone()));
            }
        }
        ids
    }
}

/// Whether the `other` version has each bad result of this verdict too.
///
/// A bad result that only one run shows may come from a race. If it were cached, the next change
/// would find its base failing already, and a real regression would pass.
pub(super) fn is_confirmed_by(verdict: &RunResults, other: &RunResults) -> bool {
    bad_results(verdict).is_subset(&bad_results(other))
}

/// A failed scenario, or an event (a built-in disruption) in which Redis did not keep its data.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BadResult<'r> {
    guarantee: &'r str,
    scenario: &'r str,
    /// The Redis workload that the event disrupted. `None` if the scenario is not an event.
    redis: Option<&'r str>,
    /// The effect of the event on Redis and its data.
    fate: Option<Fate>,
    errors: BTreeSet<&'r str>,
}

fn bad_results(verdict: &RunResults) -> BTreeSet<BadResult<'_>> {
    let mut bad = BTreeSet::new();
    for result in &verdict.scenarios {
        let fate = result.survival.as_ref().map(|survival| survival.fate);
        let has_failed = matches!(result.outcome, Outcome::Failed { .. });
        if has_failed || fate.is_some_and(|fate| fate != Fate::Keeps) {
            bad.insert(BadResult {
                guarantee: &result.guarantee,
                scenario: &result.scenario,
                redis: result.survival.as_ref().map(|survival| survival.redis.as_str()),
                fate,
                errors: result.errors().map(|error| error.id.as_str()).collect(),
            });
        }
    }
    bad
}

/// Whether the scenario has an outcome that is worth caching. That excludes a test that itself
/// broke, and an event that was not tried. A skipped scenario counts only if the manifests do not
/// have what it is about.
fn is_final(scenario: &ScenarioResult) -> bool {
    let is_tried =
        scenario.survival.as_ref().is_none_or(|survival| survival.fate != Fate::NotTried);
    match scenario.outcome {
        Outcome::Broken { .. } => false,
        Outcome::Skipped { .. } => {
            let manifests_lack_topic = scenario.cause.as_ref().is_some_and(|cause| cause.absent);
            is_tried && manifests_lack_topic
        }
        _ => is_tried,
    }
}

/// Returns the part of each cache key that stands for the programs and images of this machine.
fn machine_key() -> impl Hash {
    let paths = [env::current_exe().ok(), which::which("redis-server").ok()];
    let programs = paths.map(|path| size_and_mtime(&path?));
    let tools = NODE_PROGRAMS.map(|name| which::which(name).is_ok());
    (redis_conformance_base::build::version(), programs, tools, cached_images())
}

/// Returns the reference and digest of each image in the image cache.
///
/// Returns `None` if the cache cannot be read, or if no registry may be asked: then the programs of
/// this machine run instead.
fn cached_images() -> Option<Vec<(String, String)>> {
    if is_without_registries() {
        return None;
    }

    let store = Store::open(&cache().ok()?).ok()?;
    let cached = store.list().ok()?;
    let mut images: Vec<_> =
        cached.into_iter().map(|image| (image.reference, image.digest)).collect();
    images.sort();
    Some(images)
}

fn cache_folder() -> io::Result<PathBuf> {
    Ok(cache()?.with_file_name("verdicts"))
}

fn cache_file(machine: &impl Hash, key: &str) -> io::Result<PathBuf> {
    Ok(cache_folder()?.join(format!("{}.json", digest((machine, key)))))
}

fn write_verdicts(verdicts: &[(String, RunResults)]) -> io::Result<()> {
    let folder = cache_folder()?;
    fs::create_dir_all(&folder)?;

    let machine = machine_key();
    for (key, verdict) in verdicts {
        let unfinished = tempfile::NamedTempFile::new_in(&folder)?;
        fs::write(&unfinished, serde_json::to_vec(verdict)?)?;
        unfinished.persist(cache_file(&machine, key)?)?;
    }
    Ok(())
}

/// Removes the oldest cache files until at most [`MAX_VERDICTS`] remain.
fn evict_oldest() -> io::Result<()> {
    let mut files: Vec<(SystemTime, PathBuf)> = Vec::new();
    for entry in fs::read_dir(cache_folder()?)? {
        let entry = entry?;
        files.push((entry.metadata()?.modified()?, entry.path()));
    }
    files.sort();

    let surplus = files.len().saturating_sub(MAX_VERDICTS);
    for (_, path) in files.into_iter().take(surplus) {
        fs::remove_file(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// JOB-1 and JOB-2 hold, unless they are named.
    fn verdict(violated: &[&str]) -> RunResults {
        let result = |id| {
            let failure =
                Outcome::Failed { step: "Then it holds".into(), message: "it does not".into() };
            ScenarioResult::sample(
                id,
                if violated.contains(&id) { failure } else { Outcome::Passed },
            )
        };
        RunResults { scenarios: vec![result("JOB-1"), result("JOB-2")], ..RunResults::default() }
    }

    #[test]
    fn a_new_build_in_docker_gives_another_key() {
        let folder = tempfile::tempdir().expect("a folder");
        let pod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, \
                   image: 'compose-build:shop.web'}]}}";
        let set = ManifestSet::parse(pod, Path::new("pod.yaml")).expect("a pod");
        for id in ["old", "new"] {
            let program = folder.path().join(id);
            redis_conformance_testing::write_script(
                &program,
                &format!("#!/bin/sh\necho '[{{\"Id\": \"{id}\"}}]'\n"),
            );
            let images =
                DockerImages { docker: Some(Docker::by(program)), ids: RefCell::default() };
            assert_eq!(
                images.ids_for_manifests(&set),
                BTreeSet::from([("shop-web".to_owned(), id.to_owned())])
            );
        }
    }

    #[rstest::rstest]
    #[case::a_pass(&[], &["JOB-1"], true)]
    #[case::a_violation_in_both_versions(&["JOB-1"], &["JOB-1", "JOB-2"], true)]
    #[case::a_violation_in_one_run(&["JOB-1"], &[], false)]
    #[case::beside_an_old_one(&["JOB-1", "JOB-2"], &["JOB-1"], false)]
    fn a_violation_counts_if_it_was_seen_twice(
        #[case] own: &[&str],
        #[case] other: &[&str],
        #[case] is_confirmed: bool,
    ) {
        assert_eq!(is_confirmed_by(&verdict(own), &verdict(other)), is_confirmed);
    }
}
