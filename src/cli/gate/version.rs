//! A version of the files in a folder of its own, and what stands in it under the name of a manifest set.

use super::{super::Problem, Asked};
use crate::{
    case::Subject,
    manifest::{ManifestError, ManifestSet, ObjectKey, Roles, Workload},
    spec::BUILT_IN,
    versions::{LeftOut, Repository, VersionError},
};
use futures::future::join_all;
use std::{
    collections::BTreeSet,
    env,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::runtime::Runtime;

/// All files of a version.
pub(super) struct Version {
    /// Where they begin.
    pub(super) top: PathBuf,
    /// From where paths are told: what the user's current folder is there, or the beginning.
    pub(super) folder: PathBuf,
    /// What comes with the program, where the folder is no checkout of it.
    program: PathBuf,
    /// What is not there.
    pub(super) left_out: Vec<LeftOut>,
    /// 0 before the change, 1 after it.
    pub(super) side: usize,
}

/// What a version has under the name of a set.
#[derive(Clone, Debug)]
pub(super) struct State {
    /// The same where nothing that Redis needs differs.
    pub(super) content: String,
    /// The same where the lines are the same as well.
    pub(super) places: String,
    /// The workloads that run Redis.
    pub(super) redis: BTreeSet<String>,
    /// The claims that they mount.
    pub(super) claims: BTreeSet<String>,
    /// Objects that they need and the set does not have.
    pub(super) missing: BTreeSet<ObjectKey>,
    /// An object that stands there twice, of which one alone is tested.
    pub(super) twice: Option<String>,
}

/// States or reasons why there is none, in the order of the names.
pub(super) type States = Vec<Result<Option<State>, Problem>>;

impl Version {
    pub(super) fn write(repository: &Repository, id: &str, side: usize, scratch: &Path, is_whole: bool) -> Result<Self, VersionError> {
        let top = scratch.join(["before", "after"][side]);
        let left_out = repository.write(id, &top)?;
        let folder = if is_whole { top.clone() } else { top.join(&repository.below) };
        // In this version it may not be there yet, or no longer.
        std::fs::create_dir_all(&folder)?;
        Ok(Self { top, folder, program: scratch.join("program"), left_out, side })
    }

    /// Enters the folder: manifests and the config file name each other by relative paths.
    pub(super) fn enter(&self) -> Result<(), Problem> {
        Ok(env::set_current_dir(&self.folder).map_err(anyhow::Error::from)?)
    }

    /// An error as a reader knows the files.
    pub(super) fn told(&self, problem: &Problem) -> String {
        let text = format!("{:#}", problem.error);
        [&self.folder, &self.top].iter().fold(text, |text, folder| text.replace(&format!("{}/", folder.display()), ""))
    }

    /// What each name stands for; nothing where it has no Redis. `systems` are names of the config file in any version.
    pub(super) fn states(
        &self,
        runtime: &Runtime,
        asked: &Asked<'_>,
        systems: &BTreeSet<String>,
        names: &[String],
    ) -> Result<States, Problem> {
        self.enter()?;
        let (config, what) = (asked.arguments.config()?, asked.what.within(&self.folder, asked.here));
        let images = format!("{:?}", config.images);
        let subject = |name: &String| {
            let is_there = if systems.contains(name) {
                config.systems.contains_key(name)
            } else {
                BUILT_IN.iter().any(|(system, _)| system == name) || Path::new(name).exists()
            };
            if !is_there {
                return Ok(None);
            }
            Ok(what.only(name).subjects(&config, &self.program)?.into_iter().next())
        };
        let subjects: Vec<Result<Option<Arc<Subject>>, Problem>> = names.iter().map(subject).collect();
        let states = subjects.into_iter().map(async |subject| match subject? {
            Some(subject) => self.state(&subject, &images).await,
            None => Ok(None),
        });
        Ok(runtime.block_on(join_all(states)))
    }

    async fn state(&self, subject: &Subject, images: &str) -> Result<Option<State>, Problem> {
        let whole = match subject.manifests().await {
            Ok(set) => set,
            // The last object was taken out.
            Err(error) if matches!(*error, ManifestError::Empty { .. }) => return Ok(None),
            Err(error) => return Err(anyhow::Error::new(error).into()),
        };
        let roles = Roles::of(&whole);
        if roles.redis.is_empty() {
            return Ok(None);
        }
        let needed = whole.relevant(&roles);
        // Promises are compared with their places in the feature: a change there runs them.
        let content = format!("{:?}{:?}{images}", needed.set.hashes(), subject.system.documents);
        let places = format!("{content}{:?}", needed.set.objects.iter().map(|object| &object.places).collect::<Vec<_>>());
        // The folders of a run have names of their own.
        let folders = [&self.program, &self.top].map(|folder| folder.display().to_string());
        let [content, places] = [content, places].map(|text| folders.iter().fold(text, |text, folder| text.replace(folder, "")));
        let twice = whole
            .remarks
            .iter()
            .find(|(_, words)| words.contains(" is defined again at "))
            .map(|(place, words)| format!("{place}: {words}"));
        let redis: Vec<&ObjectKey> = roles.redis.iter().map(|redis| &redis.server.id.workload).collect();
        let claims = redis.iter().flat_map(|key| claims(&whole, key)).collect();
        let redis = redis.into_iter().map(ToString::to_string).collect();
        Ok(Some(State { content, places, redis, claims, missing: needed.missing, twice }))
    }
}

/// The claims of a workload's pods, by the names that they have on a cluster.
fn claims(set: &ManifestSet, key: &ObjectKey) -> Vec<String> {
    let Some(workload) = set.get(key).and_then(Workload::of) else { return Vec::new() };
    let object = workload.object;
    let mounted = object.items_at(&format!("{}/volumes", workload.pod_spec()));
    let mounted = mounted.filter_map(|(_, volume)| volume.pointer("/persistentVolumeClaim/claimName")?.as_str().map(ToOwned::to_owned));
    let templates = object.items_at("/spec/volumeClaimTemplates");
    let templates = templates.filter_map(|(_, claim)| Some(format!("{}-{}", claim.pointer("/metadata/name")?.as_str()?, key.name)));
    mounted.chain(templates).map(|name| format!("{}/{name}", key.namespace)).collect()
}
