//! Decides how to load a path: which folders kustomize renders, which charts Helm renders, and
//! which files are read as they are.

use super::{helm, intended::intended_files, kustomization::Kustomization};
use crate::{
    ManifestError, ManifestSet, STANDARD_INPUT,
    object::{files, files::FolderListing},
    redis::redis_content::{is_compose, may_declare_release},
};
use redis_conformance_base::{
    products::mentions_any_server,
    root::{BaseFolder, Under as _},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The kustomizations, charts and plain files that make up one manifest set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RenderPlan {
    /// The folders that kustomize renders, as the user would name them.
    pub(crate) kustomizations: Vec<PathBuf>,
    /// The charts that Helm renders.
    pub(crate) charts: Vec<PathBuf>,
    /// Files to be read as they are.
    pub(crate) files: Vec<PathBuf>,
    /// The objects of those `files` that an earlier scan has parsed already.
    #[serde(skip)]
    pub(crate) parsed: BTreeMap<PathBuf, ManifestSet>,
}

/// Returns the plan for a path. It is an error if the path has several independent kustomizations,
/// because those are not one set.
pub(crate) fn plan(path: &Path, base_folder: &BaseFolder) -> Result<RenderPlan, ManifestError> {
    let plan = plan_for_path(path, base_folder)?;
    if plan.kustomizations.len() > 1 {
        return Err(ManifestError::Several {
            path: path.to_owned(),
            candidates: plan.kustomizations,
        });
    }
    Ok(plan)
}

/// Returns the plan for a path, however many independent kustomizations it has.
fn plan_for_path(path: &Path, base_folder: &BaseFolder) -> Result<RenderPlan, ManifestError> {
    let is_folder = match std::fs::metadata(path.under(base_folder)) {
        Ok(metadata) => metadata.is_dir(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return Err(ManifestError::Missing { path: path.to_owned() });
        }
        Err(cause) => return Err(ManifestError::Unreadable { path: path.to_owned(), cause }),
    };
    let folder = if is_folder {
        path
    } else {
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
    };

    // The path of a `kustomization.yaml` or a `Chart.yaml` stands for its whole folder.
    let is_kustomization = files::is_kustomization_file(path)
        || (is_folder && files::kustomization_in(path, base_folder).is_some());
    if is_kustomization {
        return Ok(RenderPlan { kustomizations: vec![folder.to_owned()], ..RenderPlan::default() });
    }
    if (is_folder || path.ends_with("Chart.yaml")) && is_chart(folder, base_folder) {
        return plan_for_chart(folder, base_folder);
    }
    if !is_folder {
        return Ok(RenderPlan { files: vec![path.to_owned()], ..RenderPlan::default() });
    }
    plan_for_tree(&files::walk(path, base_folder)?, base_folder)
}

/// Returns the plan for a folder that is neither a kustomization nor a chart itself.
fn plan_for_tree(
    tree: &FolderListing,
    base_folder: &BaseFolder,
) -> Result<RenderPlan, ManifestError> {
    let charts = standalone_charts(tree, base_folder)?;
    let TreeKustomizations { top_level, referenced } = read_kustomizations(tree, base_folder)?;

    let mut plain_files = Vec::new();
    for file in &tree.files {
        let is_rendered = is_inside_any(file, &tree.kustomizations)
            || is_inside_any(file, &charts)
            || referenced.contains(&files::normalize_path(file));
        if !is_rendered {
            plain_files.push(file.clone());
        }
    }
    Ok(RenderPlan {
        kustomizations: top_level,
        charts,
        files: plain_files,
        ..RenderPlan::default()
    })
}

fn is_inside_any(path: &Path, folders: &[PathBuf]) -> bool {
    folders.iter().any(|folder| path.starts_with(folder))
}

/// Returns the files of a path that holds only plain manifests. `None` for any other path, and for
/// one that cannot be read.
pub fn plain_files(path: &Path, base_folder: &BaseFolder) -> Option<Vec<PathBuf>> {
    if path == Path::new(STANDARD_INPUT) || is_chart(path, base_folder) {
        return None;
    }

    let plan = plan(path, base_folder).ok()?;
    let is_rendered = !plan.kustomizations.is_empty() || !plan.charts.is_empty();
    if is_rendered || plan.files.iter().any(|file| has_compose_content(file, base_folder)) {
        return None;
    }
    Some(plan.files)
}

fn has_compose_content(file: &Path, base_folder: &BaseFolder) -> bool {
    files::read_searchable(file, base_folder).is_ok_and(|text| is_compose(&text))
}

/// Whether a folder is a chart that can produce objects: it has a `Chart.yaml`, and templates or
/// dependencies.
pub(crate) fn is_chart(folder: &Path, base_folder: &BaseFolder) -> bool {
    let Ok(chart_yaml) = files::read_searchable(&folder.join("Chart.yaml"), base_folder) else {
        return false;
    };
    chart_yaml.contains("dependencies:")
        || ["templates", "charts", "requirements.yaml"]
            .iter()
            .any(|part| folder.join(part).under(base_folder).exists())
}

/// Returns the plan for a chart. Templates that are all plain YAML are read without Helm.
pub(crate) fn plan_for_chart(
    chart: &Path,
    base_folder: &BaseFolder,
) -> Result<RenderPlan, ManifestError> {
    let templates = chart.join("templates");
    let has_template_or_dependency = helm::first_use_of_helm(chart, base_folder)?.is_some();
    let needs_helm = has_template_or_dependency
        || chart.join("charts").under(base_folder).is_dir()
        || !templates.under(base_folder).is_dir();
    if needs_helm {
        return Ok(RenderPlan { charts: vec![chart.to_owned()], ..RenderPlan::default() });
    }
    Ok(RenderPlan { files: files::walk(&templates, base_folder)?.files, ..RenderPlan::default() })
}

/// Returns the charts that Helm renders on their own: not for a kustomization, and not as part of
/// another chart.
fn standalone_charts(
    tree: &FolderListing,
    base_folder: &BaseFolder,
) -> Result<Vec<PathBuf>, ManifestError> {
    let mut charts: Vec<PathBuf> = Vec::new();
    for chart in &tree.charts {
        // The charts are sorted, so a subchart follows its parent.
        let is_subchart = charts.last().is_some_and(|parent| chart.starts_with(parent));
        if is_subchart || is_inside_any(chart, &tree.kustomizations) {
            continue;
        }
        // A chart with no `{{` in its templates and no dependencies is read as plain files instead.
        if helm::first_use_of_helm(chart, base_folder)?.is_some() {
            charts.push(chart.clone());
        }
    }
    Ok(charts)
}

/// How the kustomizations below a folder relate to each other.
struct TreeKustomizations {
    /// The folders of the kustomizations that are built on their own: no other one refers to them,
    /// and their kind is not `Component`.
    top_level: Vec<PathBuf>,
    /// Every file and folder that any of the kustomizations refers to.
    referenced: BTreeSet<PathBuf>,
}

fn read_kustomizations(
    tree: &FolderListing,
    base_folder: &BaseFolder,
) -> Result<TreeKustomizations, ManifestError> {
    let mut referenced = BTreeSet::new();
    let mut components = BTreeSet::new();
    for folder in &tree.kustomizations {
        let Some(kustomization) = Kustomization::read(folder, base_folder)? else { continue };
        if kustomization.object.kind() == "Component" {
            components.insert(folder.clone());
        }
        referenced.extend(kustomization.references());
    }

    let mut top_level = tree.kustomizations.clone();
    top_level.retain(|folder| {
        !referenced.contains(&files::normalize_path(folder)) && !components.contains(folder)
    });
    Ok(TreeKustomizations { top_level, referenced })
}

/// Whether a text mentions Redis, or declares something that may deploy it, such as a Flux or Argo
/// CD release. This check is quicker than parsing.
pub(crate) fn hints_at_redis(text: &str) -> bool {
    mentions_any_server(text)
        || may_declare_release(text)
        || ["6379", "helmCharts"].iter().any(|word| text.contains(word))
}

fn file_hints_at_redis(file: &Path, base_folder: &BaseFolder) -> bool {
    files::read_excerpt(file, base_folder).is_ok_and(|text| hints_at_redis(&text))
}

/// Whether rendering a folder may produce a Redis. In doubt the answer is yes.
pub(crate) fn may_lead_to_redis(folder: &Path, base_folder: &BaseFolder) -> bool {
    if files::kustomization_in(folder, base_folder).is_some() {
        return kustomization_may_lead_to_redis(folder, base_folder);
    }

    let Ok(tree) = files::walk(&Path::new(".").join(folder), base_folder) else { return true };
    tree.files.iter().any(|file| file_hints_at_redis(file, base_folder))
        || tree
            .kustomizations
            .iter()
            .any(|folder| kustomization_may_lead_to_redis(folder, base_folder))
}

fn kustomization_may_lead_to_redis(folder: &Path, base_folder: &BaseFolder) -> bool {
    let Ok(kustomizations) = Kustomization::read_all(folder, base_folder) else { return true };
    if kustomizations.is_empty() {
        return true;
    }

    let mut inputs = BTreeSet::new();
    for kustomization in &kustomizations {
        if kustomization.remote_base().is_some() {
            return true;
        }
        inputs.insert(kustomization.object.place.file.to_path_buf());
        inputs.extend(kustomization.references());
    }

    let has_hint = |file: &PathBuf| file_hints_at_redis(file, base_folder);
    if inputs.iter().any(has_hint) {
        return true;
    }
    let intended = intended_files(folder, base_folder);
    intended.difference(&inputs).any(has_hint)
}
