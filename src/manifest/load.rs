//! From a path to a set: a file, a folder of files, or a kustomization.

use super::{
    ChartOptions, Index, ManifestError, ManifestSet, Place, Releases, Roles, Untested, compose,
    concern::has_redis_below,
    files::{self, Tree},
    helm,
    kustomization::Kustomization,
    kustomize,
    origin::{Naming, Origins},
    program::Output,
    release::{Declared, Installs, Release, chart_of_values, declared, helmfiles_in, is_helmfile, of_kustomization},
    untested,
};
use futures::future::BoxFuture;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    thread,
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
        Self::load_without_roles(path).await.map(|(set, _)| set)
    }

    /// The same, with what became of its Helm releases.
    pub(crate) async fn load_with_releases(path: &Path) -> Result<(Self, Releases), ManifestError> {
        let (set, mut releases) = Self::load_without_roles(path).await?;
        let index = Index::of(&set);
        releases.untested.extend(untested::unknown_servers(&index, &Roles::of_index(&index)));
        Ok((set, releases))
    }

    /// The same without [`untested::unknown_servers`], for a caller that reads the roles anyway.
    pub(crate) async fn load_without_roles(path: &Path) -> Result<(Self, Releases), ManifestError> {
        let mut loader = Loader::default();
        let mut set = loader.read(path).await?;
        loader.releases.untested.extend(untested::of_operators(&set));
        set.settle();
        if !set.objects.is_empty() || !loader.releases.declared.is_empty() {
            return Ok((set, loader.releases));
        } else if let Some(error) = loader.refused {
            return Err(error);
        }
        let why: Vec<String> = set.remarks.iter().take(3).map(|(place, words)| format!("{place}: {words}")).collect();
        let why = if why.is_empty() { String::new() } else { format!(": {}", why.join("; ")) };
        let set = compose::load(path).await?.ok_or(ManifestError::Empty { path: path.to_owned(), why })?;
        Ok((set, Releases::default()))
    }
}

#[derive(Default)]
struct Loader {
    releases: Releases,
    /// Why the first chart that was left out cannot be rendered.
    refused: Option<ManifestError>,
    /// The paths that were read; an Application may name its own folder.
    seen: BTreeSet<PathBuf>,
}

impl Loader {
    /// The objects of a path, before they get their default namespace.
    async fn read(&mut self, path: &Path) -> Result<ManifestSet, ManifestError> {
        self.seen.insert(files::normal(path));
        if let Some(release) = Release::named(path) {
            return self.releases.install(&release).await.map_err(|words| ManifestError::Release { place: release.place(), words });
        }
        let given = path.to_owned();
        let Plan { kustomization, charts, files: plain } = blocking(path, move || plan(&given)).await?;
        let (given, helmfiles) = (path.to_owned(), helmfiles_in(path, &plain));
        let mut set = match kustomization {
            Some(folder) => self.kustomize(path, folder).await?,
            None => ManifestSet::default(),
        };
        let (plain, count) = (blocking(path, move || read_files(&given, &plain)).await?, set.objects.len());
        set.append(plain);
        let declared = declared(&set.objects, &helmfiles);
        let mut installed = self.install(&declared, &mut set).await;
        for chart in charts.iter().filter(|chart| !declared.iter().any(|declared| declared.paths().contains(&files::normal(chart)))) {
            installed.append(self.chart(chart).await?);
        }
        let count = count.min(set.objects.len());
        set.objects.splice(count..count, installed.objects);
        set.remarks.append(&mut installed.remarks);
        Ok(set)
    }

    fn read_nested<'l>(&'l mut self, path: &'l Path) -> BoxFuture<'l, Result<ManifestSet, ManifestError>> {
        Box::pin(self.read(path))
    }

    /// The objects of the declared releases. What they read in the tree leaves `set`.
    async fn install(&mut self, declared: &[Declared], set: &mut ManifestSet) -> ManifestSet {
        let entries = declared.iter().map(|declared| (declared.name.clone(), declared.subject(), declared.fingerprint(&set.objects)));
        self.releases.declared.extend(entries);
        let selected: Vec<&Declared> = declared.iter().filter(|declared| declared.is_selected()).collect();
        let mut installed = self.releases.install_declared(&selected, &set.objects).await;
        let of_charts = declared.iter().filter(|declared| matches!(declared.installs, Ok(Installs::Chart(_))));
        let own_files: BTreeSet<&Path> = declared.iter().map(|declared| declared.place.file.as_path()).collect();
        let mut used: BTreeSet<PathBuf> = of_charts.flat_map(Declared::paths).collect();
        self.releases.used.extend(used.iter().cloned());
        used.retain(|path| path.is_dir());
        for declared in selected {
            let Ok(installs @ Installs::Manifests(path, _)) = &declared.installs else { continue };
            if self.seen.contains(path) || declared.place.file.starts_with(path) {
                continue;
            }
            match self.read_nested(path).await {
                Ok(mut manifests) => {
                    installs.adopt(&mut manifests.objects);
                    installed.append(manifests);
                    used.insert(path.clone());
                }
                Err(error) => self.releases.leave_out(declared, &set.objects, &error.to_string(), &mut installed),
            }
        }
        let is_used = |file: &Path| !own_files.contains(file) && file.ancestors().any(|above| used.contains(above));
        set.objects.retain(|object| !is_used(&object.place.file));
        set.remarks.retain(|(place, _)| {
            !is_used(&place.file) && (own_files.contains(place.file.as_path()) || !self.releases.used.contains(&*place.file))
        });
        installed
    }

    /// The objects of a chart that no file declares. One that cannot be rendered does not stand in the way of other manifests.
    async fn chart(&mut self, chart: &Path) -> Result<ManifestSet, ManifestError> {
        let release = Release::of_folder(chart);
        let words = match self.releases.install(&release).await {
            Ok(mut set) => {
                let unused: Vec<_> = files::walk(chart)?.files.into_iter().filter(|file| chart_of_values(file) == Some(chart)).collect();
                if let Some(file) = unused.first().filter(|_| !ChartOptions::has_values()) {
                    set.remark(Place::of_file(files::normal(file)), "the chart ran with its default values; name this file to test it");
                }
                return Ok(set);
            }
            Err(words) => words,
        };
        let (place, subject) = (release.place(), format!("chart {}", files::normal(chart).display()));
        let error = match helm::first_template(chart)?.filter(|_| which::which("helm").is_err()) {
            Some(place) => ManifestError::Chart { place, chart: files::normal(chart) },
            None => ManifestError::Release { place: place.clone(), words: words.clone() },
        };
        let mut set = ManifestSet::default();
        set.remark(Place::of_file(files::normal(chart)), format!("this chart is left out: {error}"));
        let untested = || Untested { subject, place, fingerprint: words.clone(), reason: words };
        self.releases.untested.extend(has_redis_below(chart).then(untested));
        self.refused.get_or_insert(error);
        Ok(set)
    }

    async fn kustomize(&mut self, given: &Path, folder: PathBuf) -> Result<ManifestSet, ManifestError> {
        let (mut charts, mut remarks, mut failed) = (BTreeMap::new(), Vec::new(), None);
        Kustomization::check_references(&folder)?;
        for kustomization in
            Kustomization::read_all(&folder)?.iter().filter(|kustomization| kustomization.object.at("/helmCharts").is_some())
        {
            let (declared, known) = (of_kustomization(kustomization), self.releases.untested.len());
            let mut set = self.releases.install_declared(&declared.iter().collect::<Vec<_>>(), &[]).await;
            let untested = self.releases.untested.get(known).map(|untested| (untested.place.clone(), untested.reason.clone()));
            let left_out = set.remarks.iter().find(|(place, _)| place.file == kustomization.object.place.file).cloned();
            failed = failed.or(untested).or(left_out);
            remarks.append(&mut set.remarks);
            let whole = Path::new(".").join(&kustomization.folder).canonicalize();
            charts.insert(whole.map_err(|cause| ManifestError::Unreadable { path: folder.clone(), cause })?, set);
        }
        let failed = failed.map(|(place, words)| ManifestError::Release { place, words });
        // A patch for a chart that is missing fails too.
        let (output, rendered_in) = match kustomize::render(&folder, &charts).await {
            Ok(rendered) => rendered,
            Err(error) => return Err(failed.unwrap_or(error)),
        };
        self.refused = self.refused.take().or(failed);
        let path = given.to_owned();
        let mut set = blocking(given, move || from_rendered(&path, &folder, &output, &rendered_in, charts)).await?;
        set.remarks.append(&mut remarks);
        Ok(set)
    }
}

fn read_files(given: &Path, plain: &[PathBuf]) -> Result<ManifestSet, ManifestError> {
    let (mut set, mut skipped) = (ManifestSet::default(), Vec::new());
    let plain: Vec<&PathBuf> = plain.iter().filter(|file| !is_helmfile(file)).collect();
    let read = |file: &&PathBuf| {
        let mut set = ManifestSet::default();
        set.read_in(&files::read_text(file)?, &files::normal(file)).map(|()| set)
    };
    for (&file, read) in plain.iter().zip(on_all_cores(&plain, read)?) {
        if !read.objects.is_empty() && file != given && file.parent() != Some(given) {
            skipped.push(file);
        }
        set.append(read);
    }
    if let [first, more @ ..] = skipped.as_slice() {
        let first = first.strip_prefix(given).unwrap_or(first).display();
        let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        set.remark(Place::of_file(files::normal(given)), format!("`kubectl apply -f` skips {first}{more} unless it is given `-R`"));
    }
    Ok(set)
}

/// The result for each item in their order, or the first error.
fn on_all_cores<T: Sync, R: Send, E: Send>(items: &[T], work: impl Fn(&T) -> Result<R, E> + Sync) -> Result<Vec<R>, E> {
    let share = items.len().div_ceil(thread::available_parallelism().map_or(1, usize::from)).max(1);
    thread::scope(|scope| {
        let parts: Vec<_> = items.chunks(share).map(|part| scope.spawn(|| part.iter().map(&work).collect::<Result<Vec<R>, E>>())).collect();
        let mut all = Vec::new();
        for part in parts {
            all.extend(part.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(all)
    })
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

fn from_rendered(
    given: &Path,
    folder: &Path,
    output: &Output,
    rendered_in: &Path,
    charts: BTreeMap<PathBuf, ManifestSet>,
) -> Result<ManifestSet, ManifestError> {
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
    charts.into_iter().for_each(|(folder, set)| origins.add_source(folder.join(kustomize::RENDERED_CHARTS), set.objects));
    for (place, _) in &mut set.remarks {
        *place = Place::of_file(&*place.file);
    }
    for object in &mut set.objects {
        origins.place(object);
    }
    Ok(set)
}
