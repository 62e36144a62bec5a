//! From a path to a set: a file, a folder of files, or a kustomization.

use super::{
    ManifestError, ManifestSet, Place, compose,
    files::{self, Tree},
    helm,
    kustomization::Kustomization,
    kustomize,
    origin::{Naming, Origins},
    program::Output,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

impl ManifestSet {
    /// The set with its places in another folder than the one it was loaded from: of a copy, as the user knows its files.
    #[doc(hidden)]
    #[must_use]
    pub fn told_below(mut self, copy: &Path, original: &Path) -> Self {
        for place in self.objects.iter_mut().flat_map(|object| object.places.values_mut().chain([&mut object.place])) {
            if let Ok(rest) = place.file.strip_prefix(copy) {
                place.file = Arc::new(original.join(rest));
            }
        }
        self
    }

    /// Loads what `kubectl apply` would send for this path: a file, a folder with its sub-folders, or a kustomization or a chart, which kustomize
    /// and helm themselves render.
    ///
    /// A folder that is no kustomization but holds one is that kustomization together with the files outside it. A Docker Compose file, or a folder
    /// with one and no object of Kubernetes, gives an object for each service, as its containers need it.
    /// It needs a Tokio runtime.
    ///
    /// # Errors
    /// [`ManifestError`], naming what, where and the remedy; [`ManifestError::is_a_finding`] tells the set's mistakes from the caller's.
    pub async fn load(path: &Path) -> Result<Self, ManifestError> {
        match Self::of_kubernetes(path).await {
            Err(empty @ ManifestError::Empty { .. }) => compose::load(path).await?.ok_or(empty),
            loaded => loaded,
        }
    }

    async fn of_kubernetes(path: &Path) -> Result<Self, ManifestError> {
        let given = path.to_owned();
        let plan = blocking(path, move || plan(&given)).await?;
        let mut set = match plan.kustomization {
            None => Self::default(),
            Some(folder) => {
                let (output, rendered_in) = kustomize::render(&folder).await?;
                let given = path.to_owned();
                blocking(path, move || from_rendered(&given, &folder, &output, &rendered_in)).await?
            }
        };
        let mut refused = None;
        for chart in &plan.charts {
            match helm::render(chart).await {
                Ok(mut rendered) => {
                    set.objects.append(&mut rendered.objects);
                    set.remarks.append(&mut rendered.remarks);
                }
                // A chart of something else must not stand in the way of the other manifests.
                Err(error) => {
                    set.remark(Place::of_file(files::normal(chart)), format!("this chart is left out: {error}"));
                    refused.get_or_insert(error);
                }
            }
        }
        let given = path.to_owned();
        blocking(path, move || {
            let mut skipped: Vec<&PathBuf> = Vec::new();
            for file in &plan.files {
                let before = set.objects.len();
                set.read_in(&files::read_text(file)?, &files::normal(file))?;
                if set.objects.len() > before && *file != given && file.parent() != Some(&given) {
                    skipped.push(file);
                }
            }
            if let [first, more @ ..] = skipped.as_slice() {
                let first = first.strip_prefix(&given).unwrap_or(first).display();
                let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
                let words = format!("`kubectl apply -f` skips {first}{more} unless it is given `-R`");
                set.remark(Place::of_file(files::normal(&given)), words);
            }
            set.settle();
            if set.objects.is_empty() {
                if let Some(error) = refused {
                    return Err(error);
                }
                let why: Vec<String> = set.remarks.iter().take(3).map(|(place, words)| format!("{place}: {words}")).collect();
                let why = if why.is_empty() { String::new() } else { format!(": {}", why.join("; ")) };
                return Err(ManifestError::Empty { path: given, why });
            }
            Ok(set)
        })
        .await
    }
}

/// Runs what blocks on a thread for that.
pub(super) async fn blocking<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> Result<T, ManifestError> + Send + 'static,
) -> Result<T, ManifestError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(error) => Err(ManifestError::Unreadable { path: path.to_owned(), cause: std::io::Error::other(error) }),
        },
    }
}

/// What is to be read for a path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// The folder that kustomize renders, as the user would name it.
    pub(super) kustomization: Option<PathBuf>,
    /// The charts that helm renders.
    pub(super) charts: Vec<PathBuf>,
    /// Files to be read as they are.
    pub(super) files: Vec<PathBuf>,
}

pub(super) fn plan(path: &Path) -> Result<Plan, ManifestError> {
    let only = |file: &Path| Plan { files: vec![file.to_owned()], ..Plan::default() };
    let kustomization = |folder: &Path| Plan { kustomization: Some(folder.to_owned()), ..Plan::default() };
    let about = match std::fs::metadata(path) {
        Ok(about) => about,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Err(ManifestError::Missing { path: path.to_owned() }),
        Err(cause) => return Err(ManifestError::Unreadable { path: path.to_owned(), cause }),
    };
    if !about.is_dir() {
        if files::is_kustomization_file(path) {
            let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
            return Ok(kustomization(folder));
        }
        return Ok(only(path));
    }
    if files::kustomization_in(path).is_some() {
        return Ok(kustomization(path));
    }
    let tree = files::walk(path)?;
    let owned = |file: &Path| tree.kustomizations.iter().any(|folder| file.starts_with(folder));
    let charts = rendered_charts(&tree)?;
    let (roots, referred) = kustomizations(&tree)?;
    if roots.len() > 1 {
        return Err(ManifestError::Several { path: path.to_owned(), candidates: roots });
    }
    let is_plain =
        |file: &Path| !owned(file) && !charts.iter().any(|chart| file.starts_with(chart)) && !referred.contains(&files::normal(file));
    let files = tree.files.iter().filter(|file| is_plain(file)).cloned().collect();
    Ok(Plan { kustomization: roots.into_iter().next(), charts, files })
}

/// The charts that are rendered by themselves: not by a kustomization, and not as a part of another chart.
pub(super) fn rendered_charts(tree: &Tree) -> Result<Vec<PathBuf>, ManifestError> {
    let mut charts: Vec<PathBuf> = Vec::new();
    for chart in tree.charts.iter().filter(|chart| !tree.kustomizations.iter().any(|folder| chart.starts_with(folder))) {
        // A chart within another one is a part of it, and sorted behind it.
        if !charts.last().is_some_and(|above| chart.starts_with(above)) && helm::first_template(chart)?.is_some() {
            charts.push(chart.clone());
        }
    }
    Ok(charts)
}

/// The kustomizations that no other one in the tree refers to, and everything that any of them refers to.
pub(super) fn kustomizations(tree: &Tree) -> Result<(Vec<PathBuf>, BTreeSet<PathBuf>), ManifestError> {
    let mut referred = BTreeSet::new();
    let mut components = BTreeSet::new();
    for folder in &tree.kustomizations {
        let Some(kustomization) = Kustomization::read(folder)? else { continue };
        if kustomization.object.kind() == "Component" {
            components.insert(folder.clone());
        }
        referred.extend(kustomization.references());
    }
    let is_root = |folder: &&PathBuf| !referred.contains(&files::normal(folder)) && !components.contains(*folder);
    Ok((tree.kustomizations.iter().filter(is_root).cloned().collect(), referred))
}

fn from_rendered(given: &Path, folder: &Path, output: &Output, rendered_in: &Path) -> Result<ManifestSet, ManifestError> {
    let file = files::kustomization_in(folder).unwrap_or_else(|| folder.to_owned());
    let mut set = ManifestSet::default();
    for words in &output.warnings {
        set.remark(Place::of_file(files::normal(&file)), words.clone());
    }
    // The places in kustomize's output say nothing to the user: the kustomization stands for them until the origin is found.
    set.read_in(&output.text, &file).map_err(|error| match error {
        ManifestError::NotYaml { words, .. } | ManifestError::NotAnObject { words, .. } => {
            ManifestError::Kustomize { path: file.clone(), words }
        }
        other => other,
    })?;
    let mut origins = Origins::new(Naming::new(given)?, folder, rendered_in)?;
    for (place, _) in &mut set.remarks {
        *place = Place::of_file(&*place.file);
    }
    for object in &mut set.objects {
        origins.place(object);
    }
    Ok(set)
}
