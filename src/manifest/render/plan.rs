//! Decides how to load a path: which folders kustomize renders, which charts Helm renders, and
//! which files are read as they are.

use super::{helm, kustomization::Kustomization};
use crate::{
    base::{
        products::mentions_any_server,
        root::{BaseFolder, Under as _},
    },
    manifest::{
        ManifestError, ManifestSet, STANDARD_INPUT,
        object::{files, files::FolderListing},
        redis::redis_content::{is_compose, may_declare_release},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The kustomizations, charts and plain files that make up one manifest set.
#[derive(Clone, Debug, Default)]
pub(in crate::manifest) struct RenderPlan {
    /// The folders that kustomize renders, as the user would name them.
    pub(in crate::manifest) kustomizations: Vec<PathBuf>,
    /// The charts that Helm renders.
    pub(in crate::manifest) charts: Vec<PathBuf>,
    /// Files to be read as they are.
    pub(in crate::manifest) files: Vec<PathBuf>,
    /// The objects of those files that have been parsed already.
    pub(in crate::manifest) parsed: BTreeMap<PathBuf, ManifestSet>,
}

/// Returns the plan for a path. It is an error if the path has several independent kustomizations,
/// because those are not one set.
pub(in crate::manifest) fn plan(
    path: &Path,
    root: &BaseFolder,
) -> Result<RenderPlan, ManifestError> {
    let plan = plan_for_path(path, root)?;
    if plan.kustomizations.len() > 1 {
        return Err(ManifestError::Several {
            path: path.to_owned(),
            candidates: plan.kustomizations,
        });
    }
    Ok(plan)
}

fn plan_for_path(path: &Path, root: &BaseFolder) -> Result<RenderPlan, ManifestError> {
    let is_folder = match std::fs::metadata(path.under(root)) {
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

    let is_kustomization = files::is_kustomization_file(path)
        || (is_folder && files::kustomization_in(path, root).is_some());
    if is_kustomization {
        return Ok(RenderPlan { kustomizations: vec![folder.to_owned()], ..RenderPlan::default() });
    }
    if (is_folder || path.ends_with("Chart.yaml")) && is_chart(folder, root) {
        return plan_for_chart(folder, root);
    }
    if !is_folder {
        return Ok(RenderPlan { files: vec![path.to_owned()], ..RenderPlan::default() });
    }
    plan_for_tree(&files::walk(path, root)?, root)
}

/// Returns the plan for a folder that is neither a kustomization nor a chart itself.
fn plan_for_tree(tree: &FolderListing, root: &BaseFolder) -> Result<RenderPlan, ManifestError> {
    let charts = standalone_charts(tree, root)?;
    let TreeKustomizations { top_level, referenced } = read_kustomizations(tree, root)?;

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
pub(crate) fn plain_files(path: &Path, root: &BaseFolder) -> Option<Vec<PathBuf>> {
    if path == Path::new(STANDARD_INPUT) || is_chart(path, root) {
        return None;
    }

    let plan = plan(path, root).ok()?;
    let is_rendered = !plan.kustomizations.is_empty() || !plan.charts.is_empty();
    if is_rendered || plan.files.iter().any(|file| has_compose_content(file, root)) {
        return None;
    }
    Some(plan.files)
}

fn has_compose_content(file: &Path, root: &BaseFolder) -> bool {
    files::read_text(file, root).is_ok_and(|text| is_compose(&text))
}

/// Whether a folder is a chart that can produce objects.
pub(in crate::manifest) fn is_chart(folder: &Path, root: &BaseFolder) -> bool {
    let Ok(chart_yaml) = files::read_text(&folder.join("Chart.yaml"), root) else { return false };
    chart_yaml.contains("dependencies:")
        || ["templates", "charts", "requirements.yaml"]
            .iter()
            .any(|part| folder.join(part).under(root).exists())
}

/// Returns the plan for a chart. Templates that are all plain YAML are read without Helm.
pub(in crate::manifest) fn plan_for_chart(
    chart: &Path,
    root: &BaseFolder,
) -> Result<RenderPlan, ManifestError> {
    let templates = chart.join("templates");
    let needs_helm = helm::first_template(chart, root)?.is_some()
        || chart.join("charts").under(root).is_dir()
        || !templates.under(root).is_dir();
    if needs_helm {
        return Ok(RenderPlan { charts: vec![chart.to_owned()], ..RenderPlan::default() });
    }
    Ok(RenderPlan { files: files::walk(&templates, root)?.files, ..RenderPlan::default() })
}

/// Returns the charts that Helm renders on their own: not for a kustomization, and not as part of
/// another chart.
fn standalone_charts(
    tree: &FolderListing,
    root: &BaseFolder,
) -> Result<Vec<PathBuf>, ManifestError> {
    let mut charts: Vec<PathBuf> = Vec::new();
    for chart in &tree.charts {
        // The charts are sorted, so a subchart follows its parent.
        let is_subchart = charts.last().is_some_and(|parent| chart.starts_with(parent));
        if is_subchart || is_inside_any(chart, &tree.kustomizations) {
            continue;
        }
        if helm::first_template(chart, root)?.is_some() {
            charts.push(chart.clone());
        }
    }
    Ok(charts)
}

/// How the kustomizations below a folder relate to each other.
struct TreeKustomizations {
    /// The folders of those that are not components, and that no other one refers to.
    top_level: Vec<PathBuf>,
    /// Every path that any of them refers to.
    referenced: BTreeSet<PathBuf>,
}

fn read_kustomizations(
    tree: &FolderListing,
    root: &BaseFolder,
) -> Result<TreeKustomizations, ManifestError> {
    let mut referenced = BTreeSet::new();
    let mut components = BTreeSet::new();
    for folder in &tree.kustomizations {
        let Some(kustomization) = Kustomization::read(folder, root)? else { continue };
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
pub(in crate::manifest) fn hints_at_redis(text: &str) -> bool {
    mentions_any_server(text)
        || may_declare_release(text)
        || ["6379", "helmCharts"].iter().any(|word| text.contains(word))
}

fn file_hints_at_redis(file: &Path, root: &BaseFolder) -> bool {
    files::read_text(file, root).is_ok_and(|text| hints_at_redis(&text))
}

/// Whether rendering a folder may produce a Redis. In doubt the answer is yes.
pub(in crate::manifest) fn may_lead_to_redis(folder: &Path, root: &BaseFolder) -> bool {
    if files::kustomization_in(folder, root).is_some() {
        return kustomization_may_lead_to_redis(folder, root);
    }

    let Ok(tree) = files::walk(&Path::new(".").join(folder), root) else { return true };
    tree.files.iter().any(|file| file_hints_at_redis(file, root))
        || tree.kustomizations.iter().any(|folder| kustomization_may_lead_to_redis(folder, root))
}

fn kustomization_may_lead_to_redis(folder: &Path, root: &BaseFolder) -> bool {
    let Ok(kustomizations) = Kustomization::read_all(folder, root) else { return true };
    if kustomizations.is_empty() {
        return true;
    }

    for kustomization in &kustomizations {
        let may_have_redis = kustomization.remote_base().is_some()
            || file_hints_at_redis(&kustomization.object.place.file, root)
            || kustomization.references().iter().any(|file| file_hints_at_redis(file, root));
        if may_have_redis {
            return true;
        }
    }
    false
}
