//! Finds the files that a manifest set is made from, and the releases that it declares, without
//! rendering it.

use super::{
    compose, helm,
    kustomization::Kustomization,
    plan::{RenderPlan, plan},
    release::{
        LeadsToRedis, Release, ReleaseDeclaration, chart_of_values, declarations, helmfiles_in,
        may_declare_release, of_kustomization,
    },
};
use crate::{
    LoadOptions, Object,
    object::{files, yaml},
    redis::redis_content::has_redis_below,
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Returns the files and folders that loading this path reads. Unreadable ones are left out,
/// because loading reports them.
pub fn sources(path: &Path, options: &LoadOptions) -> BTreeSet<PathBuf> {
    collect_for_path(path, leads_to_redis, options)
}

/// Returns the files and folders that loading reads for a plan that has been made already.
pub(crate) fn sources_of_plan(
    path: &Path,
    plan: RenderPlan,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    collect_for_plan(path, plan, leads_to_redis, options)
}

fn collect_for_path(
    path: &Path,
    leads_to_redis: LeadsToRedis,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let root = options.root();
    if let Some(chart) = chart_of_values(path, root) {
        return chart_with_dependencies(chart, root).chain([files::normalize_path(path)]).collect();
    }

    let plan = plan(path, root).unwrap_or_default();
    let mut sources = collect_for_plan(path, plan, leads_to_redis, options);

    let compose_files: Vec<PathBuf> =
        compose::files_of(path, root).into_iter().chain(compose::override_of(path, root)).collect();
    if compose_files.first().is_some_and(|file| compose::is_compose_file(file, root)) {
        let compose_sources = compose::sources(&compose_files, &options.trust);
        sources.extend(compose_sources.iter().map(|path| files::normalize_path(path)));
    }
    sources
}

fn collect_for_plan(
    path: &Path,
    plan: RenderPlan,
    leads_to_redis: LeadsToRedis,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let root = options.root();
    let helmfiles = helmfiles_in(path, &plan.files, root);
    let mut sources: BTreeSet<PathBuf> =
        plan.files.into_iter().chain(helmfiles.iter().cloned()).collect();

    let mut releases = Vec::new();
    for folder in &plan.kustomizations {
        for kustomization in Kustomization::read_all(folder, root).unwrap_or_default() {
            sources.insert(kustomization.object.place.file.to_path_buf());
            let references = kustomization.references().into_iter();
            sources.extend(references.filter(|path| path.under(root).is_file()));
            releases.extend(of_kustomization(&kustomization, &options.trust));
        }
    }

    let objects = possible_declarations(&sources, root);
    releases.extend(declarations(&[], &objects, &helmfiles, leads_to_redis, options));
    sources.extend(releases.iter().flat_map(ReleaseDeclaration::sources));
    sources.extend(plan.charts.iter().flat_map(|chart| chart_with_dependencies(chart, root)));
    sources.iter().map(|path| files::normalize_path(path)).collect()
}

/// Returns the objects in those of the files that may declare a release.
fn possible_declarations(sources: &BTreeSet<PathBuf>, root: &BaseFolder) -> Vec<Object> {
    let mut objects = Vec::new();
    for file in sources {
        if let Ok(text) = files::read_searchable(file, root)
            && may_declare_release(&text)
        {
            objects.extend(yaml::documents(&text, &files::normalize_path(file).into()));
        }
    }
    objects
}

fn chart_with_dependencies(chart: &Path, root: &BaseFolder) -> impl Iterator<Item = PathBuf> {
    Release::chart_folders(chart, root)
        .into_iter()
        .flat_map(|chart| helm::chart_files(&chart, root))
}

/// Whether the files that a path is made from mention a Redis server.
fn leads_to_redis(path: &Path, options: &LoadOptions) -> bool {
    if has_redis_below(path, options.root()) {
        return true;
    }

    // Count the files of all declarations without following them: one may name this path again.
    let always_leads_to_redis: LeadsToRedis = |_, _| true;
    let sources = collect_for_path(&Path::new(".").join(path), always_leads_to_redis, options);
    sources.iter().any(|source| has_redis_below(source, options.root()))
}

/// Returns the releases that these objects and helmfiles declare.
pub(crate) fn find_releases(
    objects: &[Object],
    helmfiles: &[PathBuf],
    options: &LoadOptions,
) -> Vec<ReleaseDeclaration> {
    find_releases_below(&[], objects, helmfiles, options)
}

/// Like [`find_releases`], for a set that is itself deployed by other sets. `parent_objects` has
/// the ConfigMaps and Secrets of those sets.
pub(crate) fn find_releases_below(
    parent_objects: &[Object],
    objects: &[Object],
    helmfiles: &[PathBuf],
    options: &LoadOptions,
) -> Vec<ReleaseDeclaration> {
    declarations(parent_objects, objects, helmfiles, leads_to_redis, options)
}
