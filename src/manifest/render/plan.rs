//! What is to be read for one manifest set: kustomizations, charts and plain files.

use super::{helm, kustomization::Kustomization};
use crate::{
    base::{
        products::mentions_any_server,
        root::{Root, Under as _},
    },
    manifest::{
        ManifestError, ManifestSet, STANDARD_INPUT,
        object::{files, files::Tree},
        redis::concern::{is_compose, may_declare},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

#[derive(Clone, Debug, Default)]
pub(in crate::manifest) struct Plan {
    /// The folders that kustomize renders, as the user would name them.
    pub(in crate::manifest) kustomizations: Vec<PathBuf>,
    /// The charts that helm renders.
    pub(in crate::manifest) charts: Vec<PathBuf>,
    /// Files to be read as they are.
    pub(in crate::manifest) files: Vec<PathBuf>,
    /// The objects of those files that were read already.
    pub(in crate::manifest) parsed: BTreeMap<PathBuf, ManifestSet>,
}

/// The plan for a path that is one set.
pub(in crate::manifest) fn plan(path: &Path, root: &Root) -> Result<Plan, ManifestError> {
    let plan = plan_of_all(path, root)?;
    if plan.kustomizations.len() > 1 {
        return Err(ManifestError::Several {
            path: path.to_owned(),
            candidates: plan.kustomizations,
        });
    }
    Ok(plan)
}

fn plan_of_all(path: &Path, root: &Root) -> Result<Plan, ManifestError> {
    let about = match std::fs::metadata(path.under(root)) {
        Ok(about) => about,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return Err(ManifestError::Missing { path: path.to_owned() });
        }
        Err(cause) => return Err(ManifestError::Unreadable { path: path.to_owned(), cause }),
    };
    let folder = if about.is_dir() {
        path
    } else {
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
    };
    if files::is_kustomization_file(path)
        || about.is_dir() && files::kustomization_in(path, root).is_some()
    {
        return Ok(Plan { kustomizations: vec![folder.to_owned()], ..Plan::default() });
    }
    if (about.is_dir() || path.ends_with("Chart.yaml")) && is_chart(folder, root) {
        return of_chart(folder, root);
    }
    if !about.is_dir() {
        return Ok(Plan { files: vec![path.to_owned()], ..Plan::default() });
    }
    let tree = files::walk(path, root)?;
    let owned = |file: &Path| tree.kustomizations.iter().any(|folder| file.starts_with(folder));
    let charts = rendered_charts(&tree, root)?;
    let (kustomizations, referred) = kustomizations(&tree, root)?;
    let is_plain = |file: &Path| {
        !owned(file)
            && !charts.iter().any(|chart| file.starts_with(chart))
            && !referred.contains(&files::normal(file))
    };
    let files = tree.files.iter().filter(|file| is_plain(file)).cloned().collect();
    Ok(Plan { kustomizations, charts, files, ..Plan::default() })
}

/// The files of a path that holds only plain manifests; `None` for any other, and for one that
/// cannot be read.
pub(crate) fn plain_files(path: &Path, root: &Root) -> Option<Vec<PathBuf>> {
    if path == Path::new(STANDARD_INPUT) || is_chart(path, root) {
        return None;
    }
    let plan = plan(path, root).ok()?;
    let is_rendered = !plan.kustomizations.is_empty() || !plan.charts.is_empty();
    if is_rendered
        || plan
            .files
            .iter()
            .any(|file| files::read_text(file, root).is_ok_and(|text| is_compose(&text)))
    {
        return None;
    }
    Some(plan.files)
}

/// Whether a folder is a chart that can give objects.
pub(in crate::manifest) fn is_chart(folder: &Path, root: &Root) -> bool {
    let about = files::read_text(&folder.join("Chart.yaml"), root);
    about.is_ok_and(|about| {
        about.contains("dependencies:")
            || ["templates", "charts", "requirements.yaml"]
                .iter()
                .any(|part| folder.join(part).under(root).exists())
    })
}

/// A chart whose templates are plain YAML needs no Helm.
pub(in crate::manifest) fn of_chart(chart: &Path, root: &Root) -> Result<Plan, ManifestError> {
    if helm::first_template(chart, root)?.is_some()
        || chart.join("charts").under(root).is_dir()
        || !chart.join("templates").under(root).is_dir()
    {
        return Ok(Plan { charts: vec![chart.to_owned()], ..Plan::default() });
    }
    Ok(Plan { files: files::walk(&chart.join("templates"), root)?.files, ..Plan::default() })
}

/// The charts that are rendered by themselves: not by a kustomization, and not as a part of another
/// chart.
fn rendered_charts(tree: &Tree, root: &Root) -> Result<Vec<PathBuf>, ManifestError> {
    let mut charts: Vec<PathBuf> = Vec::new();
    for chart in tree
        .charts
        .iter()
        .filter(|chart| !tree.kustomizations.iter().any(|folder| chart.starts_with(folder)))
    {
        // A chart within another one is a part of it, and sorted behind it.
        if !charts.last().is_some_and(|above| chart.starts_with(above))
            && helm::first_template(chart, root)?.is_some()
        {
            charts.push(chart.clone());
        }
    }
    Ok(charts)
}

/// The kustomizations that no other one in the tree refers to, and everything that any of them
/// refers to.
fn kustomizations(
    tree: &Tree,
    root: &Root,
) -> Result<(Vec<PathBuf>, BTreeSet<PathBuf>), ManifestError> {
    let mut referred = BTreeSet::new();
    let mut components = BTreeSet::new();
    for folder in &tree.kustomizations {
        let Some(kustomization) = Kustomization::read(folder, root)? else { continue };
        if kustomization.object.kind() == "Component" {
            components.insert(folder.clone());
        }
        referred.extend(kustomization.references());
    }
    let is_root = |folder: &&PathBuf| {
        !referred.contains(&files::normal(folder)) && !components.contains(*folder)
    };
    Ok((tree.kustomizations.iter().filter(is_root).cloned().collect(), referred))
}

/// Whether a text names a Redis or declares something that may bring one. It is quicker than
/// parsing.
pub(in crate::manifest) fn hints_at_redis(text: &str) -> bool {
    mentions_any_server(text)
        || may_declare(text)
        || ["6379", "helmCharts"].iter().any(|word| text.contains(word))
}

/// Whether rendering a folder may give a Redis. In doubt it may.
pub(in crate::manifest) fn may_lead_to_redis(folder: &Path, root: &Root) -> bool {
    let hints =
        |file: &PathBuf| files::read_text(file, root).is_ok_and(|text| hints_at_redis(&text));
    let own = |folder: &PathBuf| {
        let Ok(all) = Kustomization::read_all(folder, root) else { return true };
        all.is_empty()
            || all.iter().any(|one| {
                one.remote_base().is_some()
                    || hints(&one.object.place.file)
                    || one.references().iter().any(hints)
            })
    };
    if files::kustomization_in(folder, root).is_some() {
        return own(&folder.to_owned());
    }
    files::walk(&Path::new(".").join(folder), root)
        .map_or(true, |tree| tree.files.iter().any(hints) || tree.kustomizations.iter().any(own))
}
