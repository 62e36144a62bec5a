//! The deployments outside the given paths that read the same files. A change is judged on their
//! objects; they never run.

use super::tree::Tree;
use crate::{
    config_file::Config,
    manifest::{
        ChartOptions, Edit, LoadOptions, ManifestSet,
        applications::Applications,
        inventory::{Candidate, Deployment, in_repository},
        normal, relative,
        roles::Redis,
    },
    rules::{self, guard, guard::Passed},
    scenario::problem::Problem,
    verdicts::finding::Finding,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

pub(super) struct Outside {
    here: PathBuf,
    /// The folder for their copies.
    scratch: PathBuf,
    /// Without the values and names that the command line gives its own charts.
    loading: LoadOptions,
    /// Each with the absolute paths that it is made from.
    readers: Vec<(Candidate, BTreeSet<PathBuf>)>,
    /// Why they could not be found.
    not_searched: Option<String>,
}

/// A change that passed the guard on the deployment of its finding.
pub(super) struct Change<'c> {
    pub(super) fixed: &'c Finding,
    pub(super) edits: &'c [Edit],
    /// Before and after it.
    pub(super) trees: [&'c Tree; 2],
    pub(super) sets: [&'c ManifestSet; 2],
    pub(super) passed: &'c Passed,
}

fn has(sources: &BTreeSet<PathBuf>, path: &Path) -> bool {
    path.ancestors().any(|above| sources.contains(above))
}

impl Outside {
    /// Searches the Git repository of these deployments, or without one the folder that holds their
    /// files, if that is in `here`.
    pub(super) fn of(
        own: &[Deployment],
        here: &Path,
        scratch: &Path,
        options: &LoadOptions,
    ) -> Self {
        let absolute = |path: &Path| normal(&here.join(path));
        let sources: BTreeSet<PathBuf> =
            own.iter().flat_map(|one| one.sources(options)).map(|path| absolute(&path)).collect();
        let above = || {
            own.iter().take(1).flat_map(|one| {
                absolute(one.candidate.path()).ancestors().map(Path::to_owned).collect::<Vec<_>>()
            })
        };
        let holds_all = |folder: &PathBuf| {
            folder.is_dir()
                && folder.starts_with(here)
                && sources.iter().all(|path| path.starts_with(folder))
        };
        let top =
            above().find(|folder| folder.join(".git").exists()).or_else(|| above().find(holds_all));
        let charts = ChartOptions {
            offline: options.charts.offline,
            cache: options.charts.cache.clone(),
            ..ChartOptions::default()
        };
        let loading = LoadOptions::new(charts, options.trust.clone());
        let (all, not_searched) =
            match top.map(|top| in_repository(&relative(here, &top), &loading)).transpose() {
                Ok(all) => (all.unwrap_or_default(), None),
                Err(error) => (
                    Vec::new(),
                    Some(format!(
                        "Check the other deployments that read this file. They were not searched: \
                         {error}"
                    )),
                ),
            };
        let given: BTreeSet<PathBuf> = own
            .iter()
            .flat_map(|one| one.same.iter().chain([&one.candidate]))
            .map(|one| absolute(one.path()))
            .collect();
        let reader = |candidate: Candidate| {
            let its: BTreeSet<PathBuf> =
                candidate.sources(&loading).iter().map(|path| absolute(path)).collect();
            (its.iter().any(|path| has(&sources, path))
                || sources.iter().any(|path| has(&its, path)))
            .then_some((candidate, its))
        };
        let readers = all
            .into_iter()
            .filter(|candidate| !given.contains(&absolute(candidate.path())))
            .filter_map(reader)
            .collect();
        Self {
            here: here.to_owned(),
            scratch: scratch.join("outside"),
            loading,
            readers,
            not_searched,
        }
    }

    /// The migration steps that only they need. The inner error is why the change is dropped.
    pub(super) async fn judge(
        &self,
        change: &Change<'_>,
        config: &Config,
    ) -> Result<Result<Vec<String>, String>, Problem> {
        let files: Vec<PathBuf> = change
            .edits
            .iter()
            .filter_map(Edit::file)
            .map(|file| normal(&self.here.join(file)))
            .collect();
        let usage = |applications: &Applications, redis: &Redis| config.usage(applications, redis);
        let mut steps = Vec::from_iter(self.not_searched.clone());
        for (candidate, sources) in
            self.readers.iter().filter(|(_, sources)| files.iter().any(|file| has(sources, file)))
        {
            let dropped = |reason: String| {
                Ok(Err(format!("in {}, which reads the same file, {reason}", candidate.name())))
            };
            // Without these, a file of secrets that git ignores would keep the copy from building.
            let ignores = sources
                .iter()
                .flat_map(|path| path.ancestors().map(|folder| folder.join(".gitignore")));
            let its = match Tree::read(&self.here, sources.iter().cloned().chain(ignores)) {
                Ok(tree) => tree,
                Err(error) => return dropped(format!("{error:#}")),
            };
            let old = self.load(candidate, &its, change.trees[0]).await?;
            // What cannot be rendered today gets no worse.
            let (Ok((before, _)), false) = (&old.loaded, old.redis.is_empty()) else { continue };
            let after = match self.load(candidate, &its, change.trees[1]).await?.loaded {
                Ok((after, _)) => after,
                Err(error) => return dropped(error.to_string()),
            };
            let passed = match guard::judge(before, &after, &change.fixed.subject) {
                Ok(passed) => passed,
                Err(reason) => return dropped(reason),
            };
            // The run judges what the change also brings to the deployment of its finding.
            let own = rules::new_findings(change.sets, change.fixed, usage);
            let brought = rules::new_findings([before, &after], change.fixed, usage);
            if let Some(new) = brought.iter().find(|new| own.iter().all(|known| known.id != new.id))
            {
                return dropped(format!("it would bring {}", new.id));
            }
            let is_further = |step: &String| {
                !change.passed.risks.contains(step) && !change.passed.other_data.contains(step)
            };
            let further = passed.risks.into_iter().chain(passed.other_data).filter(is_further);
            steps.extend(further.map(|step| format!("In {}: {step}", candidate.name())));
        }
        Ok(Ok(steps))
    }

    /// Loads it from a copy of its files, over which those of `tree` are written.
    async fn load(
        &self,
        candidate: &Candidate,
        its: &Tree,
        tree: &Tree,
    ) -> Result<Deployment, Problem> {
        its.copy_to(&self.scratch, &self.here)?;
        let folder = tree.copy_to(&self.scratch, &self.here)?;
        Ok(candidate.load(&self.loading.rooted_at(&folder)).await)
    }
}
