//! From a path to a set: a file, a folder of files, or a kustomization.

mod declared;

use super::{
    compose, helm, ignore,
    kustomization::Kustomization,
    kustomize,
    kustomize::{Build, secrets},
    listing,
    plan::{Plan, plan},
    release::{
        Declared, Folder, Release, Tool, chart_of_values, helmfiles_in, is_helmfile,
        of_kustomization,
    },
    sources::declared,
};
use crate::{
    base::{
        products::mentions_redis,
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        Index, LoadOptions, ManifestError, ManifestSet, Object, Place, Releases, Roles, Untested,
        object::{files, guard::Guard},
        redis::{concern::has_redis_below, untested},
    },
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

impl ManifestSet {
    /// The set with its places in another folder than the one it was loaded from: of a copy, as the
    /// user knows its files.
    #[doc(hidden)]
    #[must_use]
    pub fn told_below(mut self, copy: &Path, original: &Path) -> Self {
        for place in self
            .objects
            .iter_mut()
            .flat_map(|object| object.places.values_mut().chain([&mut object.place]))
        {
            if let Ok(rest) = place.file.strip_prefix(copy) {
                place.file = Arc::new(original.join(rest));
            }
        }
        self
    }

    /// Loads what `kubectl apply` would send for this path: a file, a folder with its sub-folders,
    /// or a kustomization or a chart, which kustomize and helm themselves render.
    ///
    /// A folder that is no kustomization but holds one is that kustomization together with the
    /// files outside it. A Docker Compose file, or a folder with one and no object of Kubernetes,
    /// gives an object for each service, as its containers need it. It needs a Tokio runtime.
    ///
    /// # Errors
    /// [`ManifestError`], naming what, where and the remedy; [`ManifestError::is_a_finding`]
    /// distinguishes the set's mistakes from the caller's.
    pub async fn load(path: &Path) -> Result<Self, ManifestError> {
        Self::load_with(path, &LoadOptions::of_library()).await
    }

    /// The same with the options of a run.
    pub(crate) async fn load_with(
        path: &Path,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        Self::load_without_roles(path, options).await.map(|(set, _)| set)
    }

    /// The same, with what became of its Helm releases.
    pub(crate) async fn load_with_releases(
        path: &Path,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let (set, mut releases) = Self::load_without_roles(path, options).await?;
        let index = Index::of(&set);
        releases.untested.extend(untested::unknown_servers(&index, &Roles::of_index(&index)));
        Ok((set, releases))
    }

    /// The same without [`untested::unknown_servers`], for a caller that reads the roles anyway.
    pub(crate) async fn load_without_roles(
        path: &Path,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let given = path.to_owned();
        if compose::is_compose_file(path, options.root()) {
            let trust = options.trust.clone();
            return blocking(path, move || {
                Self::of_compose(&compose::files_of(&given, trust.root()), String::new(), &trust)
            })
            .await;
        }
        let mut loader = Loader::new(options);
        let set = match Release::named(path, &options.charts, options.root()) {
            Some(release) => {
                let mut set =
                    loader.releases.install(&release, options).await.map_err(|words| {
                        ManifestError::Release { place: release.place(options.root()), words }
                    })?;
                loader.follow_charts(0, &mut set).await?;
                set
            }
            None => {
                let root = options.root().clone();
                loader.read(path, blocking(path, move || plan(&given, &root)).await?, None).await?
            }
        };
        loader.finish(path, set).await
    }

    /// Loads a part of a path.
    pub(in crate::manifest) async fn load_plan(
        path: &Path,
        plan: Plan,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let mut loader = Loader::new(options);
        let set = loader.read(path, plan, None).await?;
        loader.finish(path, set).await
    }

    /// Loads Compose files as `-f A -f B` does. `why` says what was skipped, if they have no
    /// services.
    pub(in crate::manifest) fn of_compose(
        files: &[PathBuf],
        why: String,
        trust: &Trust,
    ) -> Result<(Self, Releases), ManifestError> {
        let empty =
            || ManifestError::Empty { path: files.last().cloned().unwrap_or_default(), why };
        let (set, untested) = compose::load(
            &files.iter().map(|file| files::normal(file)).collect::<Vec<_>>(),
            &BTreeMap::new(),
            trust,
        )?
        .ok_or_else(empty)?;
        let mut releases = Releases::default();
        releases.untested = untested;
        Ok((set, releases))
    }
}

struct Loader {
    options: LoadOptions,
    releases: Releases,
    /// Why the first chart that was left out cannot be rendered.
    refused: Option<ManifestError>,
    guard: Guard,
    /// `--release` has selected the release whose folder this is, and so all releases in it.
    is_selected: bool,
    /// The ConfigMaps and Secrets of the sets that lead here.
    above: Arc<[Object]>,
}

impl Loader {
    fn new(options: &LoadOptions) -> Self {
        Self {
            options: options.clone(),
            releases: Releases::default(),
            refused: None,
            guard: Guard::default(),
            is_selected: false,
            above: Arc::default(),
        }
    }

    async fn finish(
        mut self,
        path: &Path,
        mut set: ManifestSet,
    ) -> Result<(ManifestSet, Releases), ManifestError> {
        self.follow_skipped(&mut set).await;
        self.releases.untested.extend(untested::of_operators(&set));
        if self.releases.declared.is_empty()
            && (self.releases.is_empty() || self.options.charts.namespace.is_some())
        {
            set.settle_in(self.options.charts.namespace.as_deref(), self.releases.is_kustomized);
        } else {
            set.settle();
        }
        self.releases.unresolved.mark(&mut set);
        if !set.objects.is_empty() || !self.releases.declared.is_empty() {
            return Ok((set, self.releases));
        } else if let Some(error) = self.refused {
            return Err(error);
        }
        let why: Vec<String> =
            set.remarks.iter().take(3).map(|(place, words)| format!("{place}: {words}")).collect();
        let why = if why.is_empty() { String::new() } else { format!(": {}", why.join("; ")) };
        match compose::files_of(path, self.options.root()) {
            files if files.is_empty() => Err(ManifestError::Empty { path: path.to_owned(), why }),
            files => ManifestSet::of_compose(&files, why, &self.options.trust),
        }
    }

    /// The objects of a plan, before they get their default namespace. `folder` is the declaration
    /// that leads here.
    async fn read(
        &mut self,
        path: &Path,
        plan: Plan,
        folder: Option<&Folder>,
    ) -> Result<ManifestSet, ManifestError> {
        let all = plan.kustomizations.iter().chain(&plan.files).filter(|_| folder.is_some());
        self.releases.followed.extend(
            all.map(|path| files::normal(path))
                .chain(folder.into_iter().flat_map(Folder::components)),
        );
        if folder.is_none() {
            self.guard = self
                .guard
                .follow(self.options.root().real(path))
                .map_err(|refused| refused.at(Place::of_file(path)))?;
        }
        let (helmfiles, charts) =
            (helmfiles_in(path, &plan.files, self.options.root()), plan.charts.clone());
        let (mut set, plain) = self.build(path, plan, folder).await?;
        let count = set.objects.len();
        set.append(plain);
        if let Some(folder) = folder {
            folder.adopt(&mut set.objects);
            self.releases.substitute(folder, &mut set.objects)?;
        }
        let declared = self.declarations(&set.objects, &helmfiles).await;
        let mut installed = self.install(&declared, &mut set).await?;
        for chart in &charts {
            if !self.releases.used.contains(&files::normal(chart)) {
                let known = self.releases.count();
                installed.append(self.chart(chart).await?);
                self.follow_charts(known, &mut installed).await?;
            }
        }
        let count = count.min(set.objects.len());
        set.objects.splice(count..count, installed.objects);
        set.remarks.append(&mut installed.remarks);
        Ok(set)
    }

    /// The objects of a plan's kustomizations, and those of its plain files.
    async fn build(
        &mut self,
        path: &Path,
        plan: Plan,
        folder: Option<&Folder>,
    ) -> Result<(ManifestSet, ManifestSet), ManifestError> {
        let trust = self.options.trust.clone();
        let build = |path: &Path| Build {
            is_unrestricted: folder.is_some_and(|folder| folder.tool == Tool::Flux),
            ..Build::of(path, &trust)
        };
        if let Some(edited) = folder.map(|folder| folder.edited(&plan)).transpose()?.flatten() {
            return Ok((
                self.kustomize(path, Build { edited: Some(edited), ..build(path) }).await?,
                ManifestSet::default(),
            ));
        }
        let (Plan { mut kustomizations, files: plain, parsed, .. }, given) =
            (plan, path.to_owned());
        let root = trust.root().clone();
        let (plain, mut built) = (
            blocking(path, move || read_files(&given, &plain, parsed, &root)).await?,
            ManifestSet::default(),
        );
        if folder.is_none() && !kustomizations.is_empty() {
            // A kustomization that a file beside it declares is built as that says.
            for applied in
                declared(&plain.objects, &[], &self.options).iter().filter_map(Declared::folder)
            {
                let of_it = applied.plan()?.kustomizations;
                kustomizations.retain(|own| {
                    !of_it.iter().any(|other| {
                        self.options.root().real(other) == self.options.root().real(own)
                    }) || !applied.differs_from_files()
                });
            }
        }
        self.releases.is_kustomized |= !kustomizations.is_empty();
        for kustomization in kustomizations {
            built.append(self.kustomize(path, build(&kustomization)).await?);
        }
        Ok((built, plain))
    }

    /// The objects of a chart that no file declares. One that cannot be rendered does not stand in
    /// the way of other manifests.
    async fn chart(&mut self, chart: &Path) -> Result<ManifestSet, ManifestError> {
        let release = Release::of_folder(chart, &self.options.charts);
        let words = match self.releases.install(&release, &self.options).await {
            Ok(mut set) => {
                let unused: Vec<_> = files::walk(chart, self.options.root())?
                    .files
                    .into_iter()
                    .filter(|file| chart_of_values(file, self.options.root()) == Some(chart))
                    .collect();
                if let Some(file) = unused.first().filter(|_| self.options.charts.values.is_empty())
                {
                    set.remark(
                        Place::of_file(files::normal(file)),
                        "the chart ran with its default values; name this file to test it",
                    );
                }
                return Ok(set);
            }
            Err(words) => words,
        };
        let (place, subject) = (
            release.place(self.options.root()),
            format!("chart {}", files::normal(chart).display()),
        );
        let error = match helm::first_template(chart, self.options.root())?
            .filter(|_| which::which("helm").is_err())
        {
            Some(place) => ManifestError::Chart { place, chart: files::normal(chart) },
            None => ManifestError::Release { place: place.clone(), words: words.clone() },
        };
        let mut set = ManifestSet::default();
        set.remark(
            Place::of_file(files::normal(chart)),
            format!("this chart is left out: {error}"),
        );
        let untested = || Untested {
            needs_operator: false,
            subject,
            place,
            fingerprint: words.clone(),
            reason: words,
        };
        self.releases.untested.extend(has_redis_below(chart, self.options.root()).then(untested));
        self.refused.get_or_insert(error);
        Ok(set)
    }

    async fn kustomize(
        &mut self,
        given: &Path,
        mut build: Build,
    ) -> Result<ManifestSet, ManifestError> {
        let (mut charts, mut remarks, mut failed) = (BTreeMap::new(), Vec::new(), None);
        let folder = &build.folder;
        Kustomization::check_references(folder, build.edited.as_ref(), &build.trust)?;
        if let Some(set) = listing::read(&build) {
            return Ok(set);
        }
        let all = build.kustomizations()?;
        let lacking: Vec<_> = all.iter().flat_map(secrets::lacking).collect();
        build.lacks_secrets = !lacking.is_empty();
        for kustomization in
            all.iter().filter(|kustomization| kustomization.object.at("/helmCharts").is_some())
        {
            let declared = of_kustomization(kustomization, &build.trust);
            let (untested, left_out) = (self.releases.untested.len(), self.releases.left_out.len());
            let mut set = ManifestSet::default();
            self.releases
                .install_declared(
                    &declared.iter().collect::<Vec<_>>(),
                    &[],
                    &mut set,
                    &self.options,
                )
                .await;
            let first =
                self.releases.untested.get(untested).or(self.releases.left_out.get(left_out));
            failed = failed.or(first.map(|first| (first.place.clone(), first.reason.clone())));
            remarks.append(&mut set.remarks);
            let whole = Path::new(".")
                .join(&kustomization.folder)
                .under(self.options.root())
                .canonicalize();
            charts.insert(
                whole.map_err(|cause| ManifestError::Unreadable { path: folder.clone(), cause })?,
                set,
            );
        }
        let failed = failed.map(|(place, words)| ManifestError::Release { place, words });
        // A patch for a chart that is missing fails too.
        let rendered = kustomize::render(&build, &charts).await;
        let (output, rendered_in) = match rendered.or_else(|error| {
            super::prerendered::find(folder, self.options.root())
                .filter(|_| build.edited.is_none())
                .ok_or(error)
        }) {
            Ok(rendered) => rendered,
            Err(ManifestError::Kustomize { words, .. })
                if failed.is_none() && build.lacks_secrets =>
            {
                let (place, name) = (lacking[0].place.clone(), &lacking[0].name);
                let words = format!(
                    "it needs {name}, which git ignores, and does not build without it: {words}; \
                     create that file first"
                );
                return Err(ManifestError::Release { place, words });
            }
            Err(error) => return Err(failed.unwrap_or(error)),
        };
        let of_redis = lacking
            .iter()
            .find(|one| mentions_redis(&one.name))
            .map(|one| (one.place.clone(), one.name.clone()));
        for one in lacking {
            remarks.push((one.place.clone(), format!("{} {}", one.name, ignore::LEFT_OUT)));
            self.releases.referred.extend(ignore::gitignores(&one.file, self.options.root()));
            self.releases.stand_ins.insert(format!("the file {}", one.name), one.place);
        }
        self.refused = self.refused.take().or(failed);
        let path = given.to_owned();
        let mut set =
            blocking(given, move || build.objects(&path, &output, &rendered_in, charts)).await?;
        if let Some((place, name)) = of_redis.filter(|_| Roles::of(&set).servers().next().is_none())
        {
            let words = format!(
                "it needs {name}, which git ignores and which may hold its Redis; create that \
                 file first"
            );
            return Err(ManifestError::Release { place, words });
        }
        set.remarks.append(&mut remarks);
        Ok(set)
    }
}

fn read_files(
    given: &Path,
    plain: &[PathBuf],
    mut parsed: BTreeMap<PathBuf, ManifestSet>,
    root: &Root,
) -> Result<ManifestSet, ManifestError> {
    let (mut set, mut skipped) = (ManifestSet::default(), Vec::new());
    let plain: Vec<&PathBuf> = plain.iter().filter(|file| !is_helmfile(file)).collect();
    let read = |file: &&PathBuf| {
        let mut set = ManifestSet::default();
        if !parsed.contains_key(*file) {
            set.read_in(&files::read_text(file, root)?, &files::normal(file))?;
        }
        Ok(set)
    };
    for (&file, read) in plain.iter().zip(files::on_all_cores(&plain, read)) {
        let read = parsed.remove(file).map_or(read, Ok::<_, ManifestError>)?;
        let is_below =
            given.under(root).is_dir() && files::normal(file).starts_with(files::normal(given));
        if !read.objects.is_empty()
            && is_below
            && file.parent().map(files::normal) != Some(files::normal(given))
        {
            skipped.push(file);
        }
        set.append(read);
    }
    if let [first, more @ ..] = skipped.as_slice() {
        let first = first.strip_prefix(given).unwrap_or(first).display();
        let more =
            if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        set.remark(
            Place::of_file(
                Some(files::normal(given))
                    .filter(|path| path != Path::new(""))
                    .unwrap_or_else(|| given.to_owned()),
            ),
            format!("`kubectl apply -f` skips {first}{more} unless it is given `-R`"),
        );
    }
    Ok(set)
}

/// Runs what blocks on a thread for that.
pub(in crate::manifest) async fn blocking<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> Result<T, ManifestError> + Send + 'static,
) -> Result<T, ManifestError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(error) => Err(ManifestError::Unreadable {
                path: path.to_owned(),
                cause: std::io::Error::other(error),
            }),
        },
    }
}
