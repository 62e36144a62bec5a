//! Finds the files that a manifest set is made from, without rendering it.

use super::{
    compose, helm,
    kustomization::Kustomization,
    plan::{Plan, plan},
    release::{
        Declared, LeadsToRedis, Release, chart_of_values, declarations, helmfiles_in, may_declare,
        of_kustomization,
    },
};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        LoadOptions, Object,
        object::{files, yaml},
        redis::concern::has_redis_below,
    },
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The files and folders that loading this path reads. What cannot be read is left out: loading
/// reports it.
pub(crate) fn sources(path: &Path, options: &LoadOptions) -> BTreeSet<PathBuf> {
    of_path(path, leads_to_redis, options)
}

pub(in crate::manifest) fn sources_of_plan(
    path: &Path,
    plan: Plan,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    of_plan(path, plan, leads_to_redis, options)
}

fn of_path(path: &Path, leads_to_redis: LeadsToRedis, options: &LoadOptions) -> BTreeSet<PathBuf> {
    let root = options.root();
    if let Some(chart) = chart_of_values(path, root) {
        return chart_with_dependencies(chart, root).chain([files::normal(path)]).collect();
    }
    let mut all = of_plan(path, plan(path, root).unwrap_or_default(), leads_to_redis, options);
    let project: Vec<PathBuf> =
        compose::files_of(path, root).into_iter().chain(compose::override_of(path, root)).collect();
    if project.first().is_some_and(|file| compose::is_compose_file(file, root)) {
        all.extend(
            compose::sources(&project, &options.trust).iter().map(|path| files::normal(path)),
        );
    }
    all
}

fn of_plan(
    path: &Path,
    plan: Plan,
    leads_to_redis: LeadsToRedis,
    options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let root = options.root();
    let helmfiles = helmfiles_in(path, &plan.files, root);
    let mut all: BTreeSet<PathBuf> =
        plan.files.into_iter().chain(helmfiles.iter().cloned()).collect();
    let mut releases = Vec::new();
    for kustomization in plan
        .kustomizations
        .iter()
        .flat_map(|folder| Kustomization::read_all(folder, root).unwrap_or_default())
    {
        all.insert(kustomization.object.place.file.to_path_buf());
        all.extend(
            kustomization.references().into_iter().filter(|path| path.under(root).is_file()),
        );
        releases.extend(of_kustomization(&kustomization, &options.trust));
    }
    let texts = all.iter().filter_map(|file| {
        Some((file, files::read_text(file, root).ok().filter(|text| may_declare(text))?))
    });
    let objects: Vec<_> = texts
        .flat_map(|(file, text)| yaml::documents(&text, &files::normal(file).into()))
        .collect();
    releases.extend(declarations(&[], &objects, &helmfiles, leads_to_redis, options));
    all.extend(releases.iter().flat_map(Declared::sources));
    all.extend(plan.charts.iter().flat_map(|chart| chart_with_dependencies(chart, root)));
    all.iter().map(|path| files::normal(path)).collect()
}

fn chart_with_dependencies(chart: &Path, root: &Root) -> impl Iterator<Item = PathBuf> {
    Release::folders_of(chart, root).into_iter().flat_map(|chart| helm::chart_files(&chart, root))
}

/// Whether the files that a path is made from say something about a Redis server.
fn leads_to_redis(path: &Path, options: &LoadOptions) -> bool {
    // The files of all its declarations count, so none is followed: one may name this path again.
    has_redis_below(path, options.root())
        || of_path(&Path::new(".").join(path), |_, _| true, options)
            .iter()
            .any(|source| has_redis_below(source, options.root()))
}

/// The releases among these objects and in these helmfiles.
pub(in crate::manifest) fn declared(
    objects: &[Object],
    helmfiles: &[PathBuf],
    options: &LoadOptions,
) -> Vec<Declared> {
    declared_below(&[], objects, helmfiles, options)
}

/// The same in a set that other sets lead to. `above` has their ConfigMaps and Secrets.
pub(in crate::manifest) fn declared_below(
    above: &[Object],
    objects: &[Object],
    helmfiles: &[PathBuf],
    options: &LoadOptions,
) -> Vec<Declared> {
    declarations(above, objects, helmfiles, leads_to_redis, options)
}
