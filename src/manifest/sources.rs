//! Finds the files that a manifest set is made from, without rendering it.

use super::{
    compose, files,
    kustomization::Kustomization,
    plan::{Plan, plan},
    release::{Declared, Release, chart_of_values, declared, helmfiles_in, may_declare, of_kustomization},
    yaml,
};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The files and folders that loading this path reads. What cannot be read is left out: loading reports it.
pub(crate) fn sources(path: &Path) -> BTreeSet<PathBuf> {
    if let Some(chart) = chart_of_values(path) {
        return chart_with_dependencies(chart).chain([files::normal(path)]).collect();
    }
    let mut all = sources_of_plan(path, plan(path).unwrap_or_default());
    let project: Vec<PathBuf> = compose::files_of(path).into_iter().chain(compose::override_of(path)).collect();
    if project.first().is_some_and(|file| compose::is_compose_file(file)) {
        all.extend(compose::sources(&project).iter().map(|path| files::normal(path)));
    }
    all
}

pub(super) fn sources_of_plan(path: &Path, plan: Plan) -> BTreeSet<PathBuf> {
    let helmfiles = helmfiles_in(path, &plan.files);
    let mut all: BTreeSet<PathBuf> = plan.files.into_iter().chain(helmfiles.iter().cloned()).collect();
    let mut releases = Vec::new();
    for kustomization in plan.kustomizations.iter().flat_map(|folder| Kustomization::read_all(folder).unwrap_or_default()) {
        all.insert(kustomization.object.place.file.to_path_buf());
        all.extend(kustomization.references().into_iter().filter(|path| path.is_file()));
        releases.extend(of_kustomization(&kustomization));
    }
    let texts = all.iter().filter_map(|file| Some((file, files::read_text(file).ok().filter(|text| may_declare(text))?)));
    let objects: Vec<_> = texts.flat_map(|(file, text)| yaml::documents(&text, &files::normal(file).into())).collect();
    releases.extend(declared(&objects, &helmfiles));
    all.extend(releases.iter().flat_map(Declared::sources));
    all.extend(plan.charts.iter().flat_map(|chart| chart_with_dependencies(chart)));
    all.iter().map(|path| files::normal(path)).collect()
}

fn chart_with_dependencies(chart: &Path) -> impl Iterator<Item = PathBuf> {
    Release::of_folder(chart).paths().flat_map(|chart| of_chart(&chart)).collect::<Vec<_>>().into_iter()
}

/// What Helm reads of a chart's folder. It reads no other file of values unless it is told to.
pub(super) fn of_chart(chart: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(".").join(chart)).into_iter().flatten().flatten().map(|entry| files::normal(&entry.path()));
    let is_read = |path: &PathBuf| match path.file_name().and_then(|name| name.to_str()) {
        Some("Chart.yaml" | "values.yaml" | "values.schema.json") => true,
        name => !files::is_manifest_name(path) && !name.is_some_and(|name| path.is_dir() && has_only_values(path, name)),
    };
    entries.filter(is_read).collect()
}

/// Whether a folder of a chart holds values for environments or tests, and nothing that its templates read.
fn has_only_values(folder: &Path, name: &str) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    !["templates", "charts", "crds", "files"].contains(&name) && entries.all(|path| path.is_dir() || files::is_manifest_name(&path))
}
