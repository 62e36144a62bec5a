//! Verdicts that are known already: of the same manifests, programs and images. The state after one
//! change is that before the next.

use super::{digest::digest, state::State, version::Version};
use crate::{
    base::root::Under as _,
    config_file::Config,
    manifest::{ManifestSet, compose::BuiltImage, inputs::files_below, normal},
    scenario::protocol::{RemarkKind, Results},
    targets::{
        image::{PROGRAMS, cache, is_without_registries},
        image_store::{Docker, Store},
    },
    verdicts::{Outcome, ScenarioResult, survival::Fate},
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    env, fs,
    hash::Hash,
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// Raised when results change their meaning, so that those of two engines are never compared.
const ENGINE: u32 = 3;
/// So many are kept.
const MOST: usize = 500;

/// The new verdicts of a comparison, by their keys.
#[derive(Default)]
pub(super) struct VerdictCache(RefCell<Vec<(String, Results)>>);

impl VerdictCache {
    /// The verdict of an earlier comparison.
    pub(super) fn read(key: &str) -> Option<Results> {
        serde_json::from_slice(&fs::read(file(&machine(), key).ok()?).ok()?).ok()
    }

    /// Takes a verdict, unless the next run may say more.
    pub(super) fn add(&self, key: String, verdict: &Results) {
        let has_failed_pull = verdict
            .remarks
            .iter()
            .any(|remark| matches!(remark.kind, RemarkKind::FailedPull { .. }));
        let may_get_image = has_failed_pull && !is_without_registries();
        if !verdict.scenarios.is_empty() && verdict.scenarios.iter().all(is_final) && !may_get_image
        {
            self.0.borrow_mut().push((key, verdict.clone()));
        }
    }

    /// Call it after the last run: each pull changes the images of the machine, and with them the
    /// names of the files.
    pub(super) fn save(&self) {
        let verdicts = self.0.take();
        // Without them the next comparison takes longer, and that is all.
        if !verdicts.is_empty()
            && let Err(error) = write(&verdicts).and_then(|()| shrink())
        {
            tracing::debug!(%error, "verdicts are not kept");
        }
    }
}

/// Docker's images. A run prefers them to those of our cache, which learns of a new build only in
/// that run.
pub(super) struct DockerImages {
    docker: Option<Docker>,
    /// Docker is asked once for each name.
    ids: RefCell<BTreeMap<String, Option<String>>>,
}

impl DockerImages {
    pub(super) fn find() -> Self {
        let docker =
            which::which("docker").ok().filter(|_| !is_without_registries()).map(Docker::by);
        Self { docker, ids: RefCell::default() }
    }

    /// The ids of those that a run of this state may start.
    pub(super) fn of(&self, state: &State) -> BTreeSet<(String, String)> {
        let mut ids = self.of_set(&state.needed);
        if state.has_guarantees || state.rendered.subject.runs_applications() {
            ids.extend(self.of_set(&state.rendered.set));
        }
        for variant in state.variants.values() {
            ids.extend(self.of_set(variant));
        }
        ids
    }

    fn of_set(&self, set: &ManifestSet) -> BTreeSet<(String, String)> {
        let mut found = BTreeSet::new();
        let Some(docker) = &self.docker else { return found };
        let mut known = self.ids.borrow_mut();
        for container in set.workloads().flat_map(|workload| workload.containers()) {
            let image = container.json["image"].as_str().unwrap_or_default();
            let name = BuiltImage::of(image).map_or_else(|| image.to_owned(), |built| built.name());
            if let Some(id) = known.entry(name.clone()).or_insert_with(|| docker.id_of(&name)) {
                found.insert((name, id.clone()));
            }
        }
        found
    }
}

/// Changes with the programs under `images:`. One of the repository counts with its folder, which
/// it sees in its pod.
pub(super) fn digest_of_programs(config: &Config, version: &Version, config_file: &Path) -> String {
    let mut installed = Vec::new();
    let mut contents = Vec::new();
    for program in config.images.values() {
        let is_in_path = program.components().count() == 1;
        let path = if is_in_path {
            which::which(program).unwrap_or_default()
        } else {
            normal(&program.under(version.root()))
        };
        let is_in_repository =
            path.starts_with(&version.top) || path.starts_with(&version.top_of_base);
        let Some(folder) = path.parent().filter(|_| is_in_repository) else {
            installed.push(identity(&path));
            continue;
        };

        // The copy of the config file names the folders of this run.
        let mut files = files_below(folder, version.root());
        files.retain(|file| {
            !file.is_symlink() && file.is_file() && file.file_name() != config_file.file_name()
        });
        files.sort();
        contents.extend(
            files.iter().map(|file| digest((file.strip_prefix(folder).ok(), fs::read(file).ok()))),
        );
    }
    digest((installed, contents))
}

/// Whether the `other` version has each bad result of this verdict too.
///
/// A race may have decided one that a single run shows. In the cache, it would excuse a real one in
/// the next change.
pub(super) fn is_confirmed_by(verdict: &Results, other: &Results) -> bool {
    bad_results(verdict).is_subset(&bad_results(other))
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BadResult<'r> {
    guarantee: &'r str,
    scenario: &'r str,
    /// The workload of an event.
    redis: Option<&'r str>,
    fate: Option<Fate>,
    errors: BTreeSet<&'r str>,
}

fn bad_results(verdict: &Results) -> BTreeSet<BadResult<'_>> {
    let mut all = BTreeSet::new();
    for result in &verdict.scenarios {
        let fate = result.survival.as_ref().map(|survival| survival.fate);
        if matches!(result.outcome, Outcome::Failed { .. })
            || fate.is_some_and(|fate| fate != Fate::Keeps)
        {
            let redis = result.survival.as_ref().map(|survival| survival.redis.as_str());
            let errors = result.errors().map(|error| error.id.as_str()).collect();
            all.insert(BadResult {
                guarantee: &result.guarantee,
                scenario: &result.scenario,
                redis,
                fate,
                errors,
            });
        }
    }
    all
}

fn is_final(scenario: &ScenarioResult) -> bool {
    let is_tried =
        scenario.survival.as_ref().is_none_or(|survival| survival.fate != Fate::NotTried);
    match scenario.outcome {
        Outcome::Broken { .. } => false,
        Outcome::Skipped { .. } => {
            is_tried && scenario.cause.as_ref().is_some_and(|cause| cause.absent)
        }
        _ => is_tried,
    }
}

/// The programs and images that decide a verdict.
fn machine() -> impl Hash {
    let programs =
        [env::current_exe().ok(), which::which("redis-server").ok()].map(|path| identity(&path?));
    let tools = PROGRAMS.map(|name| which::which(name).is_ok());
    (ENGINE, crate::base::build::VERSION, programs, tools, images())
}

/// What changes when another version of the program is installed. The archive of a CI cache keeps
/// only whole seconds.
fn identity(path: &Path) -> Option<(u64, i64)> {
    let about = fs::metadata(path).ok()?;
    Some((about.len(), about.mtime()))
}

/// What each image of the cache is now; those of this machine run if no registry may be asked.
fn images() -> Option<Vec<(String, String)>> {
    if is_without_registries() {
        return None;
    }
    let cached = Store::open(&cache().ok()?).ok()?.list().ok()?;
    let mut images: Vec<_> =
        cached.into_iter().map(|image| (image.reference, image.digest)).collect();
    images.sort();
    Some(images)
}

fn folder() -> io::Result<PathBuf> {
    Ok(cache()?.with_file_name("verdicts"))
}

fn file(machine: &impl Hash, key: &str) -> io::Result<PathBuf> {
    Ok(folder()?.join(format!("{}.json", digest((machine, key)))))
}

fn write(verdicts: &[(String, Results)]) -> io::Result<()> {
    let folder = folder()?;
    fs::create_dir_all(&folder)?;

    let machine = machine();
    for (key, verdict) in verdicts {
        let unfinished = tempfile::NamedTempFile::new_in(&folder)?;
        fs::write(&unfinished, serde_json::to_vec(verdict)?)?;
        unfinished.persist(file(&machine, key)?)?;
    }
    Ok(())
}

/// Removes those that were written first.
fn shrink() -> io::Result<()> {
    let mut all: Vec<(SystemTime, PathBuf)> = Vec::new();
    for entry in fs::read_dir(folder()?)? {
        let entry = entry?;
        all.push((entry.metadata()?.modified()?, entry.path()));
    }
    all.sort();
    let surplus = all.len().saturating_sub(MOST);
    all.into_iter().take(surplus).try_for_each(|(_, path)| fs::remove_file(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// JOB-1 and JOB-2 hold, unless they are named.
    fn verdict(violated: &[&str]) -> Results {
        let result = |id| {
            let failure =
                Outcome::Failed { step: "Then it holds".into(), message: "it does not".into() };
            ScenarioResult::sample(
                id,
                if violated.contains(&id) { failure } else { Outcome::Passed },
            )
        };
        Results { scenarios: vec![result("JOB-1"), result("JOB-2")], ..Results::default() }
    }

    #[test]
    fn a_new_build_in_docker_gives_another_key() {
        let folder = tempfile::tempdir().expect("a folder");
        let pod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, \
                   image: 'compose-build:shop.web'}]}}";
        let set = ManifestSet::parse(pod, Path::new("pod.yaml")).expect("a pod");
        for id in ["old", "new"] {
            let program = folder.path().join(id);
            crate::write_script(&program, &format!("#!/bin/sh\necho '[{{\"Id\": \"{id}\"}}]'\n"));
            let images =
                DockerImages { docker: Some(Docker::by(program)), ids: RefCell::default() };
            assert_eq!(
                images.of_set(&set),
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
