//! Finds the deployments with a Redis below a path. `list`, `check`, `verify`, `fix` and `gate` all
//! start here.

mod candidate;
mod fingerprint;
pub(crate) mod installers;
mod named;
pub(crate) mod operators;
mod plain;
mod projects;
mod rendered;
mod repaired;
mod same;
mod scan;
mod survey;
mod unused_values;
mod walk;

use self::{candidate::Role, scan::Scan};
use super::{
    LoadOptions, ManifestError, ManifestSet, Releases, Roles, Untested, object::files,
    render::release::Folder,
};
use crate::base::root::{Root, Under as _};
pub(crate) use candidate::{Candidate, Kind};
use futures::{FutureExt as _, StreamExt as _, stream};
pub(crate) use plain::is_example;
pub(crate) use repaired::OnBuildError;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};
pub(crate) use survey::Survey;
pub(crate) use walk::{is_foreign, markdown_files};

/// Candidates that are rendered at the same time.
const AT_ONCE: usize = 4;

/// Manifests that are applied together and have a Redis, or may have one.
#[derive(Debug)]
pub(crate) struct Deployment {
    /// The path that the user gave, if this is all that it holds; otherwise the candidate's name.
    pub(crate) name: String,
    pub(crate) candidate: Candidate,
    /// `Releases::untested` has everything in it that cannot run.
    pub(crate) loaded: Result<(ManifestSet, Releases), ManifestError>,
    /// Those of the loaded set.
    pub(crate) roles: Roles,
    /// `Deployment shop/redis`, or `service redis` for Compose.
    pub(crate) redis: Vec<String>,
    /// Other overlays that give the same Redis.
    pub(crate) same: Vec<Candidate>,
    /// Equal for those.
    fingerprint: Option<String>,
}

/// What some paths hold.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) deployments: Vec<Deployment>,
    /// What was passed over, and why.
    pub(crate) remarks: Vec<String>,
    /// For each path without a Redis, what was looked at.
    pub(crate) without_redis: Vec<String>,
    /// The sets that were read and have no Redis. Plain files are among them only if the path has
    /// no deployment for Kubernetes.
    pub(crate) others: Vec<ManifestSet>,
    /// Those that the user gave.
    pub(crate) paths: Vec<PathBuf>,
}

impl Inventory {
    /// # Errors
    /// A path does not exist, or one of its folders cannot be read.
    pub(crate) async fn of(
        paths: &[PathBuf],
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        Self::load(paths, OnBuildError::Stop, options).await
    }

    pub(crate) async fn load(
        paths: &[PathBuf],
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        Self::of_groups(&named::groups(paths, options), on_error, options).await
    }

    /// The paths of each group are applied together.
    pub(crate) async fn of_groups(
        groups: &[Vec<PathBuf>],
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        let mut inventory = Self {
            paths: groups.iter().flatten().map(|path| path.under(options.root())).collect(),
            ..Self::default()
        };
        for group in groups.iter().filter(|group| !group.is_empty()) {
            inventory.add(group, Scan::of_given(group, options)?, on_error, options).await?;
        }
        Ok(inventory)
    }

    async fn add(
        &mut self,
        given: &[PathBuf],
        mut scan: Scan,
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Result<(), ManifestError> {
        let root = options.root();
        let name = given.last().map(|path| path.display().to_string()).unwrap_or_default();
        let (mut found, is_named) = (
            settled(
                load_all(&mut scan, on_error, !options.charts.selects_releases(), options).await,
                root,
            ),
            scan.is_named,
        );
        let is_unrelated = |deployment: &mut Deployment| match &deployment.loaded {
            // What was not followed may have a Redis.
            Err(ManifestError::Reference { .. }) => false,
            Err(error) if !is_named => {
                matches!(error, ManifestError::Empty { .. })
                    || !deployment.candidate.may_have_redis(options)
            }
            _ => false,
        };
        let unrelated =
            found.extract_if(.., is_unrelated).filter_map(|deployment| deployment.loaded.err());
        scan.skipped.extend(
            unrelated
                .filter(|error| !matches!(error, ManifestError::Empty { .. }))
                .map(|error| error.to_string()),
        );
        if let Some(missing) = found
            .extract_if(.., |one| matches!(one.loaded, Err(ManifestError::Missing { .. })))
            .next()
        {
            return missing.loaded.map(drop);
        }
        let left_out = found
            .iter()
            .filter_map(|one| one.loaded.as_ref().ok())
            .flat_map(|(_, releases)| &releases.left_out);
        let left_out: Vec<String> =
            left_out.map(|one| format!("{}: {}: {}", one.place, one.subject, one.reason)).collect();
        let with_redis = found.iter().filter(|one| one.concerns_redis());
        let tested: BTreeSet<PathBuf> =
            with_redis.filter_map(|one| one.candidate.chart_of_values(root)).collect();
        let charts =
            found.iter().filter(|one| !one.concerns_redis() && one.candidate.kind == Kind::Chart);
        let turned_off = charts.filter(|one| {
            !tested.contains(&one.candidate.folder()) && one.candidate.may_have_redis(options)
        });
        let turned_off: Vec<String> = turned_off
            .map(|one| {
                format!(
                    "{} mentions a Redis and renders none; if values turn it on, add --values FILE",
                    one.name
                )
            })
            .collect();
        // The files of `--with` may have the Redis.
        let others = found.extract_if(.., |one| {
            !one.concerns_redis() && (!is_named || options.charts.with.is_empty())
        });
        self.others.extend(others.filter_map(|one| Some(one.loaded.ok()?.0)));
        if found.iter().all(|one| one.candidate.kind == Kind::Compose) {
            let objects = std::mem::take(&mut scan.parsed)
                .into_values()
                .flat_map(|set| set.objects)
                .collect();
            let mut set = ManifestSet { objects, remarks: Vec::new() };
            set.settle();
            self.others.push(set);
        }
        let charts = found
            .iter()
            .filter(|one| one.candidate.kind == Kind::Chart && options.charts.values.is_empty());
        let charts: Vec<PathBuf> =
            charts.filter_map(|one| one.candidate.bare_chart(options)).collect();
        scan.remarks.extend(unused_values::remark(&charts, &scan.values, root));
        let is_sole = found.len() == 1;
        for deployment in found.iter_mut().filter(|_| !is_named) {
            deployment.call_untested_if(|error| !is_sole || is_of_this_machine(error));
        }
        let mut found = same::without_copies(found);
        match found.as_mut_slice() {
            [] => {
                scan.skipped.extend(left_out);
                self.without_redis.push(
                    [scan.without_redis(&name)]
                        .iter()
                        .chain(turned_off.first())
                        .cloned()
                        .collect::<Vec<_>>()
                        .join("; "),
                );
            }
            [sole] if sole.same.is_empty() => sole.name = name,
            _ => {}
        }
        self.deployments.append(&mut found);
        self.remarks.append(&mut scan.remarks);
        self.remarks.extend(
            scan.skipped
                .iter()
                .map(|reason| format!("skipped, because it has nothing to do with Redis: {reason}"))
                .chain(turned_off),
        );
        Ok(())
    }
}

/// Whether the manifests may be right, and only cannot be rendered here.
fn is_of_this_machine(error: &ManifestError) -> bool {
    error.is_template()
        || matches!(
            error,
            ManifestError::Release { .. }
                | ManifestError::Chart { .. }
                | ManifestError::NoKustomize { .. }
        )
}

/// Loads the candidates, and of those that another one applies only what that one could not read.
async fn load_all(
    scan: &mut Scan,
    on_error: OnBuildError,
    takes_declared: bool,
    options: &LoadOptions,
) -> Vec<Deployment> {
    let (mut open, mut found) = (std::mem::take(&mut scan.candidates), Vec::<Deployment>::new());
    let is_alone = open.len() == 1;
    let mut wave: Vec<Candidate> =
        open.extract_if(.., |candidate| candidate.role == Role::Own).collect();
    loop {
        let loading: Vec<_> = wave
            .into_iter()
            .map(|candidate| (candidate.take_parsed(&mut scan.parsed), candidate))
            .collect();
        let loading = stream::iter(loading).map(|(parsed, candidate)| {
            candidate
                .load_parsed(parsed, is_alone, options)
                .then(move |one| one.repaired(on_error, options))
        });
        let loaded: Vec<Deployment> = loading.buffered(AT_ONCE).collect().await;
        // One broken part must not hide the others.
        let parts: BTreeSet<PathBuf> = loaded
            .iter()
            .filter(|one| one.loaded.is_err())
            .flat_map(|one| one.candidate.parts(options.root()))
            .collect();
        found.extend(loaded);
        let applied = applied(&found);
        open.retain(|candidate| !candidate.is_among(&applied));
        // A folder comes before those that it may lead to.
        wave = open
            .extract_if(.., |candidate| {
                candidate.role != Role::Declared && parts.contains(&candidate.folder())
            })
            .collect();
        if wave.is_empty() && takes_declared {
            let rank = |candidate: &Candidate| {
                (!scan.declaring.contains(&candidate.folder()), candidate.depth())
            };
            let first =
                open.iter().filter(|candidate| candidate.role == Role::Declared).map(rank).min();
            wave = open
                .extract_if(.., |candidate| {
                    candidate.role == Role::Declared && Some(rank(candidate)) == first
                })
                .collect();
        }
        if wave.is_empty() {
            return without_applied(found);
        }
    }
}

/// The kustomizations, charts and files that were read for a declared release.
fn applied(found: &[Deployment]) -> BTreeSet<PathBuf> {
    let releases = found
        .iter()
        .filter_map(|deployment| deployment.loaded.as_ref().ok())
        .map(|(_, releases)| releases);
    releases.flat_map(|releases| releases.followed.iter().chain(&releases.used)).cloned().collect()
}

/// Drops what another deployment applies. Of two that apply each other, the first stays.
fn without_applied(mut found: Vec<Deployment>) -> Vec<Deployment> {
    let by_any = applied(&found);
    for index in (0..found.len()).rev() {
        if found[index].candidate.is_among(&by_any) {
            let one = found.remove(index);
            if !one.candidate.is_among(&applied(&found)) {
                found.insert(index, one);
            }
        }
    }
    found
}

fn without_bare_charts(mut found: Vec<Deployment>, root: &Root) -> Vec<Deployment> {
    let with_values = found.iter().filter_map(|one| one.candidate.chart_of_values(root));
    let with_values: BTreeSet<PathBuf> = with_values.collect();
    // A chart may need the values of its environments.
    let is_whole = |one: &Deployment| {
        one.loaded.as_ref().is_ok_and(|(_, releases)| releases.stand_ins.is_empty())
    };
    found.retain(|one| is_whole(one) || !with_values.contains(&one.candidate.folder()));
    found
}

/// Drops a failure that another deployment answers or reports.
fn settled(found: Vec<Deployment>, root: &Root) -> Vec<Deployment> {
    let fails: BTreeMap<PathBuf, bool> =
        found.iter().map(|one| (one.candidate.folder(), one.loaded.is_err())).collect();
    // The folder alone says nothing about the patches and variables of its declaration.
    let is_answered = |folder: &Folder| {
        fails.get(&folder.path).is_some_and(|fails| *fails || !folder.changes_objects())
    };
    let mut found = without_bare_charts(found, root);
    for (_, releases) in found.iter_mut().filter_map(|one| one.loaded.as_mut().ok()) {
        let is_read_alone = |untested: &Untested| {
            releases
                .unread
                .iter()
                .any(|(folder, of)| *of == untested.subject && is_answered(folder))
        };
        releases.untested =
            releases.untested.iter().filter(|untested| !is_read_alone(untested)).cloned().collect();
    }
    found.sort_by(|one, other| one.candidate.paths.cmp(&other.candidate.paths));
    found
}

impl Deployment {
    fn concerns_redis(&self) -> bool {
        match &self.loaded {
            Ok((_, releases)) => self.fingerprint.is_some() || !releases.untested.is_empty(),
            Err(_) => true,
        }
    }

    fn call_untested_if(&mut self, is_untested: impl Fn(&ManifestError) -> bool) {
        let Some(error) = self.loaded.as_ref().err().filter(|error| is_untested(error)) else {
            return;
        };
        let (place, reason) = (error.place(), error.to_string());
        let reason = reason.strip_prefix(&format!("{place}: ")).unwrap_or(&reason).to_owned();
        let mut releases = Releases::default();
        releases.untested.push(Untested {
            needs_operator: false,
            subject: format!("{} {}", self.candidate.kind, self.name),
            place,
            fingerprint: reason.clone(),
            reason,
        });
        self.loaded = Ok((ManifestSet::default(), releases));
    }

    pub(crate) fn has_same_redis(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }

    /// The files and folders that it is made from.
    pub(crate) fn sources(&self, options: &LoadOptions) -> BTreeSet<PathBuf> {
        let followed = self
            .loaded
            .iter()
            .flat_map(|(_, releases)| &releases.followed)
            .flat_map(|path| super::sources(path, options));
        let referred = self.loaded.iter().flat_map(|(_, releases)| &releases.referred).cloned();
        self.same
            .iter()
            .chain([&self.candidate])
            .flat_map(|one| one.sources(options))
            .chain(followed)
            .chain(referred)
            .collect()
    }
}

/// What may be a deployment in a repository, before anything is rendered, with every kustomization
/// but bases.
pub(crate) fn in_repository(
    top: &Path,
    options: &LoadOptions,
) -> Result<Vec<Candidate>, ManifestError> {
    Ok(Scan::of(top, false, options)?
        .candidates
        .into_iter()
        .filter(|candidate| candidate.role != Role::Base)
        .collect())
}

/// A set that `ManifestSet::load` can read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Found {
    /// A file, a folder, a kustomization or a chart.
    pub path: PathBuf,
    /// The folder or file that holds everything that it is made from.
    pub home: PathBuf,
}

/// The kustomizations except for bases, the charts and their environments, the Docker Compose
/// files, and the folders with a Redis or a release in a file of their own. Kustomizations, charts
/// and releases may turn out to have none.
///
/// # Errors
/// A folder cannot be read.
pub fn find(top: &Path) -> Result<Vec<Found>, ManifestError> {
    let found = |candidate: Candidate| {
        let path = PathBuf::from(candidate.name());
        let home =
            if candidate.kind == Kind::Manifests { top.to_owned() } else { super::home(&path) };
        Found {
            path: if files::is_kustomization_file(&path) { top.to_owned() } else { path },
            home,
        }
    };
    let mut all: Vec<Found> =
        in_repository(top, &LoadOptions::of_library())?.into_iter().map(found).collect();
    all.sort();
    Ok(all)
}

/// Whether a path is one deployment as it stands, so that nothing below it is searched.
fn is_one_deployment(path: &Path, root: &Root) -> bool {
    let is_top = path.join(".git").under(root).exists()
        || path.under(root).canonicalize().ok() == root.folder().ok();
    !path.under(root).is_dir()
        || !is_top
            && (files::kustomization_in(path, root).is_some()
                || super::render::plan::is_chart(path, root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::btree_map, prelude::*, sample::select};
    use std::fs;

    const PATHS: [&str; 8] = [
        "a.yaml",
        "b.yaml",
        "k/a.yaml",
        "k/b.yaml",
        "k/x/a.yaml",
        "k/examples/a.yaml",
        "l/y/a.yaml",
        "l/z/a.yaml",
    ];
    /// A name and what follows the name of the container.
    const PODS: [(&str, &str); 5] = [
        ("one", "image: 'redis:7'"),
        ("two", "image: 'redis:7'"),
        ("copy", "image: 'redis:7', args: [--replicaof, one, '6379']"),
        ("web", "image: nginx"),
        ("broken", "image: 'redis:7', args: ["),
    ];

    proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn every_file_with_a_redis_is_in_a_candidate(tree in btree_map(select(&PATHS[..]), select(&PODS[..]), 0..7), is_whole: bool) {
            let top = tempfile::tempdir()?;
            for (path, (name, rest)) in &tree {
                let path = top.path().join(path);
                fs::create_dir_all(path.with_file_name(""))?;
                fs::write(path, format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {{containers: [{{name: a, {rest}}}]}}\n"))?;
            }
            let options = LoadOptions::of_library();
            let read: BTreeSet<PathBuf> = Scan::of(top.path(), is_whole, &options)?.candidates.iter().flat_map(|one| one.sources(&options)).collect();
            for (path, _) in tree.iter().filter(|(_, (name, _))| *name != "web") {
                prop_assert!(read.contains(&top.path().join(path)), "{path} is not in {read:?}");
            }
        }
    }
}
