//! Groups Compose files into projects.
//!
//! A project is the list of files that one `docker compose -f A -f B` would merge. A file with a
//! default name, such as `compose.yaml`, starts a project. Any other file may be a *fragment* that
//! only changes the services of a *base* file, so its bases are guessed from the service names.

use super::DeploymentCandidate;
use crate::{
    object::files,
    render::{compose, compose::ServiceNames},
};
use redis_conformance_base::{products::mentions_any_server, root::BaseFolder, trust::Trust};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Returns a candidate for each project among these Compose files that may have a Redis.
pub(super) fn candidates(compose_files: &[PathBuf], trust: &Trust) -> Vec<DeploymentCandidate> {
    let root = trust.root();
    let mut projects = find_projects(compose_files, trust);
    // Two projects may end in the same file, and only the first of them is kept below. Sort the
    // largest first: if `COMPOSE_FILE` names `compose.yaml:prod.yaml`, then `prod.yaml` must not
    // also run alone.
    projects.sort_by_key(|project| Reverse(project.paths.len()));
    let included = included_files(&projects);

    let mut seen = BTreeSet::new();
    let mut candidates = Vec::new();
    for project in projects {
        if !project.may_have_redis(trust) {
            continue;
        }
        let candidate = DeploymentCandidate::from_compose_files(project.paths, root);
        let is_new = seen.insert(candidate.normalized_path());
        // A file that another project includes is only a part of that project, unless it has a
        // default name such as `compose.yaml`.
        let runs_by_itself = compose::has_default_name(candidate.path())
            || !included.contains(&candidate.normalized_path());
        if is_new && runs_by_itself {
            candidates.push(candidate);
        }
    }
    candidates
}

/// Returns one project for each file that is not the default override of another file.
fn find_projects(compose_files: &[PathBuf], trust: &Trust) -> Vec<ComposeProject> {
    let root = trust.root();
    let overrides: BTreeSet<PathBuf> =
        compose_files.iter().filter_map(|file| compose::override_of(file, root)).collect();
    let main_files: Vec<PathBuf> =
        compose_files.iter().filter(|file| !overrides.contains(*file)).cloned().collect();

    let tree = ComposeTree::new(compose_files, root);
    files::parallel_map(&main_files, |file| tree.project_for(file, trust))
}

/// Returns the normalized paths that a project reads in addition to its own Compose files.
fn included_files(projects: &[ComposeProject]) -> BTreeSet<PathBuf> {
    let mut included = BTreeSet::new();
    for project in projects {
        let own_files: Vec<PathBuf> =
            project.paths.iter().map(|path| files::normalize_path(path)).collect();
        let sources = project.sources.iter().map(|source| files::normalize_path(source));
        included.extend(sources.filter(|source| !own_files.contains(source)));
    }
    included
}

struct ComposeProject {
    /// The Compose files, in the order of `-f`.
    paths: Vec<PathBuf>,
    /// All files that the project is made from.
    sources: BTreeSet<PathBuf>,
}

impl ComposeProject {
    fn may_have_redis(&self, trust: &Trust) -> bool {
        self.sources.iter().any(|file| file_mentions_redis(file, trust.root()))
            || compose::has_redis_image(&self.paths, trust)
    }
}

fn file_mentions_redis(file: &Path, root: &BaseFolder) -> bool {
    files::is_manifest_name(file)
        && files::read_excerpt(file, root)
            .is_ok_and(|text| mentions_any_server(&text) || text.contains("6379"))
}

/// All Compose files of a directory tree.
struct ComposeTree<'f> {
    /// The services of each file. A file is read when its services are first needed.
    services: BTreeMap<&'f Path, OnceLock<ServiceNames>>,
    /// The files with a default name.
    default_files: BTreeSet<&'f Path>,
    root: &'f BaseFolder,
}

impl<'f> ComposeTree<'f> {
    fn new(compose_files: &'f [PathBuf], root: &'f BaseFolder) -> Self {
        let paths = compose_files.iter().map(PathBuf::as_path);
        Self {
            services: paths.clone().map(|file| (file, OnceLock::new())).collect(),
            default_files: paths.filter(|file| compose::has_default_name(file)).collect(),
            root,
        }
    }

    /// Returns the project that `file` most likely runs in.
    fn project_for(&self, file: &Path, trust: &Trust) -> ComposeProject {
        let mut own_files = vec![file.to_owned()];
        own_files.extend(compose::override_of(file, self.root));

        // For a default file, `COMPOSE_FILE` in the `.env` beside it may list the files instead.
        let paths: Vec<PathBuf> = if self.default_files.contains(file) {
            compose::files_named_in_env(file, trust).unwrap_or(own_files)
        } else {
            self.guess_bases(file).into_iter().map(Path::to_owned).chain(own_files).collect()
        };
        let sources = compose::sources(&paths, trust);
        ComposeProject { paths, sources }
    }

    /// Returns the files that most likely come before a fragment on the command line: its main
    /// base, and for each service that is still undefined the only sibling that defines it.
    fn guess_bases(&self, fragment: &Path) -> Vec<&'f Path> {
        let changed_services = &self.services_in(fragment).changed;

        // A file that changes no service is complete, and usually needs no base.
        let mut bases = Vec::new();
        if let Some(base) = self.main_base(fragment)
            && (!changed_services.is_empty() || self.is_variant_of(fragment, base))
        {
            bases.push(base);
        }

        for service in changed_services {
            if !bases.iter().any(|base| self.may_define(base, service)) {
                bases.extend(self.only_sibling_defining(fragment, service));
            }
        }
        bases
    }

    /// Returns the file that a fragment most likely changes. In order of preference, that is:
    ///
    /// 1. the sibling with the same name but without `.override`,
    /// 2. the default file in the same folder,
    /// 3. a complete sibling that has one of the fragment's services,
    /// 4. the nearest default file in a folder above.
    fn main_base(&self, fragment: &Path) -> Option<&'f Path> {
        let siblings = self.siblings(fragment);
        // The first two ancestors are the file itself and its own folder.
        let mut folders_above = fragment.ancestors().skip(2);

        overridden_sibling(fragment, &siblings)
            .or_else(|| self.default_file_in(fragment.parent()?))
            .or_else(|| siblings.iter().copied().find(|file| self.is_complete_base(file, fragment)))
            .or_else(|| folders_above.find_map(|folder| self.default_file_in(folder)))
    }

    /// Whether `base` needs no base itself, and may define a service that `fragment` changes.
    fn is_complete_base(&self, base: &Path, fragment: &Path) -> bool {
        let services = self.services_in(base);
        if !services.changed.is_empty() {
            return false;
        }
        services.includes || !services.defined.is_disjoint(&self.services_in(fragment).changed)
    }

    /// Whether `base` is the default file beside `fragment`, and `fragment` only redefines its
    /// services and publishes no port. For example, a `compose.prod.yaml` that only sets other
    /// images looks complete, but is of no use alone.
    fn is_variant_of(&self, fragment: &Path, base: &Path) -> bool {
        base.parent() == fragment.parent()
            && self.default_files.contains(base)
            && compose::only_changes(fragment, base, self.root)
    }

    /// Whether a file defines the service, or includes other files, which may define it.
    fn may_define(&self, file: &Path, service: &str) -> bool {
        let services = self.services_in(file);
        services.defined.contains(service) || services.includes
    }

    fn only_sibling_defining(&self, fragment: &Path, service: &str) -> Option<&'f Path> {
        let siblings = self.siblings(fragment).into_iter();
        let mut defining = siblings.filter(|file| self.services_in(file).defined.contains(service));
        let first = defining.next()?;
        defining.next().is_none().then_some(first)
    }

    /// Returns the other Compose files in the folder of `fragment`.
    fn siblings(&self, fragment: &Path) -> Vec<&'f Path> {
        let paths = self.services.keys().copied();
        paths.filter(|file| *file != fragment && file.parent() == fragment.parent()).collect()
    }

    fn default_file_in(&self, folder: &Path) -> Option<&'f Path> {
        self.default_files.iter().copied().find(|file| file.parent() == Some(folder))
    }

    fn services_in(&self, file: &Path) -> &ServiceNames {
        self.services[file].get_or_init(|| ServiceNames::read(file, self.root))
    }
}

/// Returns `app.yaml` for `app.override.yaml`, if it is among the siblings.
fn overridden_sibling<'f>(fragment: &Path, siblings: &[&'f Path]) -> Option<&'f Path> {
    let name = fragment.file_name()?.to_string_lossy().replace(".override", "");
    let overridden = fragment.with_file_name(name);
    siblings.iter().copied().find(|file| *file == overridden.as_path())
}

/// Splits the paths of a command line into groups that are deployed together.
///
/// Compose files are merged as by `-f A -f B`, except that a file with a default name in another
/// folder starts a new project. Any other path is a group of its own.
pub(super) fn group_arguments(paths: &[PathBuf], root: &BaseFolder) -> Vec<Vec<PathBuf>> {
    let mut groups: Vec<Vec<PathBuf>> = Vec::new();
    // The index in `groups` of the latest Compose project.
    let mut current_project: Option<usize> = None;

    for path in paths {
        // A single path is always one group, whatever it holds.
        if paths.len() == 1 || !compose::is_compose_file(path, root) {
            groups.push(vec![path.clone()]);
        } else if let Some(index) = current_project
            && joins_project(path, &groups[index][0])
        {
            groups[index].push(path.clone());
        } else {
            current_project = Some(groups.len());
            groups.push(vec![path.clone()]);
        }
    }
    groups
}

/// Whether a Compose file on the command line belongs to the project that `first_file` starts.
fn joins_project(file: &Path, first_file: &Path) -> bool {
    !compose::has_default_name(file)
        || files::normalize_path(first_file).parent() == files::normalize_path(file).parent()
}
