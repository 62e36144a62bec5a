//! Loads a set of manifests from a path: a file, a folder of files, a kustomization or a chart.
//!
//! The objects that are read may declare Helm releases or further folders, as those of Flux and
//! Argo CD do. The submodule `declared` follows these declarations. Here, to "install" a release
//! only means to render it and take its objects. Nothing is sent to a cluster.
//!
//! A plan lists the kustomizations, charts and plain files to read below a path.

mod declared;

use super::{
    compose, helm, ignore,
    kustomization::Kustomization,
    kustomize,
    kustomize::{KustomizeBuild, secrets, secrets::MissingSecretFile},
    listing,
    mapped_images::mark_redis_containers,
    plan::{RenderPlan, plan},
    prerendered,
    program::RendererOutput,
    release::{
        AppliedFolder, GitOpsTool, Release, ReleaseDeclaration, chart_of_values, helmfiles_in,
        is_helmfile, of_kustomization,
    },
    sources::find_releases,
};
use crate::{
    LoadOptions, ManifestError, ManifestSet, Object, ObjectIndex, Place, Releases, Roles, Untested,
    object::{
        files,
        guard::Guard,
        remark::{InputRemark, RemarkKind},
    },
    redis::{redis_content::has_redis_below, untested},
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The error for an empty set quotes at most this many of its remarks.
const MAX_QUOTED_REMARKS: usize = 3;

impl ManifestSet {
    /// Moves the locations of a set that was loaded from the folder `copy` to the folder
    /// `original`, so that reports name the user's own files.
    #[doc(hidden)]
    #[must_use]
    pub fn told_below(mut self, copy: &Path, original: &Path) -> Self {
        for place in self.all_places_mut() {
            if let Ok(relative) = place.file.strip_prefix(copy) {
                place.file = Arc::new(original.join(relative));
            }
        }
        self
    }

    /// Loads the objects that `kubectl apply` would send for a path. The path is a file, a folder
    /// with its subfolders, a kustomization or a chart. Kustomize and Helm render the last two.
    ///
    /// A folder that is not a kustomization but holds one gives that kustomization together with
    /// the files outside it. A Docker Compose file, or a folder with one and no Kubernetes object,
    /// gives an object for each service, as its containers need it.
    ///
    /// This function needs a Tokio runtime.
    ///
    /// # Errors
    /// A [`ManifestError`] that names the problem, its location and the remedy.
    /// [`ManifestError::is_a_finding`] distinguishes mistakes in the set from those of the caller.
    pub async fn load(path: &Path) -> Result<Self, ManifestError> {
        Self::load_with(path, &LoadOptions::for_library()).await
    }

    /// Like [`Self::load`], with the options of a run.
    #[doc(hidden)]
    pub async fn load_with(path: &Path, options: &LoadOptions) -> Result<Self, ManifestError> {
        Self::load_without_roles(path, options).await.map(|(set, _)| set)
    }

    /// Like [`Self::load_with`], and also returns the outcome of the set's Helm releases. Its list
    /// `untested` has everything that may be a Redis and cannot be run.
    #[doc(hidden)]
    pub async fn load_with_releases(
        path: &Path,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let (set, mut releases) = Self::load_without_roles(path, options).await?;
        let index = ObjectIndex::new(&set);
        releases.untested.extend(untested::unknown_servers(&index, &Roles::from_index(&index)));
        Ok((set, releases))
    }

    /// Like [`Self::load_with_releases`], but does not work out the roles, that is which containers
    /// are Redis servers, Sentinels and so on. So `untested` lacks the
    /// [`untested::unknown_servers`], which a caller that needs the roles anyway can add.
    pub(crate) async fn load_without_roles(
        path: &Path,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let given_path = path.to_owned();
        if compose::is_compose_file(path, options.root()) {
            let options = options.clone();
            return run_blocking(path, move || {
                let compose_files = compose::files_of(&given_path, options.root());
                let why_empty = String::new();
                Self::load_compose(&compose_files, why_empty, &options)
            })
            .await;
        }

        let mut loader = Loader::new(options);
        let set = match Release::from_path(path, &options.charts, options.root()) {
            Some(release) => loader.read_release(&release).await?,
            None => {
                let base_folder = options.root().clone();
                let plan = run_blocking(path, move || plan(&given_path, &base_folder)).await?;
                loader.read(path, plan, /* declared_folder */ None).await?
            }
        };
        loader.finish(path, set).await
    }

    /// Loads only the part of a path that `plan` lists.
    pub(crate) async fn load_plan(
        path: &Path,
        plan: RenderPlan,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let mut loader = Loader::new(options);
        let set = loader.read(path, plan, /* declared_folder */ None).await?;
        loader.finish(path, set).await
    }

    /// Loads Compose files as `docker compose -f A -f B` does. If they have no services, the error
    /// ends with `why_empty`, which says what was skipped.
    pub(crate) fn load_compose(
        paths: &[PathBuf],
        why_empty: String,
        options: &LoadOptions,
    ) -> Result<(Self, Releases), ManifestError> {
        let normalized: Vec<PathBuf> =
            paths.iter().map(|path| files::normalize_path(path)).collect();
        let Some((mut set, untested)) =
            compose::load(&normalized, &BTreeMap::new(), &options.trust)?
        else {
            let path = paths.last().cloned().unwrap_or_default();
            return Err(ManifestError::Empty { path, why: why_empty });
        };
        mark_redis_containers(&mut set, &options.redis_images);

        let mut releases = Releases::default();
        releases.untested = untested;
        Ok((set, releases))
    }
}

/// The state of loading one path. Each folder that Flux or Argo CD declares gets a nested loader of
/// its own.
struct Loader {
    options: LoadOptions,
    /// Which releases were rendered so far, which cannot be tested, and which files they have read.
    releases: Releases,
    /// The error of the first chart that was left out because it cannot be rendered.
    first_chart_error: Option<ManifestError>,
    /// Stops cycles between folders, and limits the size of what is read.
    guard: Guard,
    /// Whether the option `--release` has selected the release that led to this loader. All
    /// releases within that one then count as selected too.
    is_selected: bool,
    /// The ConfigMaps and Secrets of the outer sets whose declarations lead to this folder.
    outer_objects: Arc<[Object]>,
}

/// The objects of a plan, by the kind of their source.
struct PlanObjects {
    kustomized: ManifestSet,
    plain: ManifestSet,
}

/// The result of rendering the `helmCharts` of the kustomizations in a build.
#[derive(Default)]
struct RenderedCharts {
    /// The objects, by the absolute folder of their kustomization.
    by_folder: BTreeMap<PathBuf, ManifestSet>,
    remarks: Vec<InputRemark>,
    /// The error of the first chart that could not be rendered.
    first_failure: Option<ManifestError>,
}

impl Loader {
    fn new(options: &LoadOptions) -> Self {
        Self {
            options: options.clone(),
            releases: Releases::default(),
            first_chart_error: None,
            guard: Guard::default(),
            is_selected: false,
            outer_objects: Arc::default(),
        }
    }

    /// Completes a set that was read, and gives its objects their default namespace. If the set is
    /// empty, the Compose files of the path are loaded instead.
    async fn finish(
        mut self,
        path: &Path,
        mut set: ManifestSet,
    ) -> Result<(ManifestSet, Releases), ManifestError> {
        // Declared folders that mention no Redis were skipped. Now read those that may still affect
        // one, such as with a NetworkPolicy.
        self.follow_skipped(&mut set).await;
        mark_redis_containers(&mut set, &self.options.redis_images);
        // A Redis that only an operator would create cannot be tested.
        self.releases.untested.extend(untested::needing_controllers(&set));

        let declares_releases = !self.releases.declared.is_empty();
        let given_namespace = self.options.charts.namespace.as_deref();
        // Declared releases have their own namespaces. Any other set goes into the namespace that
        // the user gave. Without one, it is inferred, unless a chart was rendered.
        let may_choose_namespace =
            given_namespace.is_some() || self.releases.has_no_rendered_chart();
        if !declares_releases && may_choose_namespace {
            set.finalize_with_namespace(given_namespace, self.releases.is_kustomized);
        } else {
            set.finalize();
        }
        // Mark each server that depends on a Flux variable which could not be substituted.
        self.releases.unresolved.add_obstacles(&mut set);

        if !set.objects.is_empty() || declares_releases {
            return Ok((set, self.releases));
        }
        // The set is empty. Either a chart could not be rendered, or the path has Compose files, or
        // it has nothing to load.
        if let Some(error) = self.first_chart_error {
            return Err(error);
        }

        let why = quote_first_remarks(&set);
        let compose_files = compose::files_of(path, self.options.root());
        if compose_files.is_empty() {
            return Err(ManifestError::Empty { path: path.to_owned(), why });
        }
        ManifestSet::load_compose(&compose_files, why, &self.options)
    }

    /// Renders the release that the given path names, and the releases that its chart declares.
    async fn read_release(&mut self, release: &Release) -> Result<ManifestSet, ManifestError> {
        let result = self.releases.install_undeclared(release, &self.options).await;
        let mut set = result.map_err(|words| ManifestError::Release {
            place: release.place(self.options.root()),
            words,
        })?;
        // A chart may render further declarations, such as Argo CD Applications.
        let charts_to_skip = 0;
        self.follow_charts(charts_to_skip, &mut set).await?;
        Ok(set)
    }

    /// Returns the objects of a plan and of all that they declare, before they get their default
    /// namespace. `declared_folder` is set if Flux or Argo CD declares the path, and `None` for the
    /// user's own path.
    async fn read(
        &mut self,
        path: &Path,
        plan: RenderPlan,
        declared_folder: Option<&AppliedFolder>,
    ) -> Result<ManifestSet, ManifestError> {
        if let Some(declared_folder) = declared_folder {
            self.record_followed_paths(&plan, declared_folder);
        } else {
            // Record the user's path, so that a declaration which leads back to it is seen as a
            // cycle.
            let followed = self.guard.follow(self.options.root().canonicalize(path));
            self.guard = followed.map_err(|guard_error| guard_error.at(Place::of_file(path)))?;
        }

        let helmfiles = helmfiles_in(path, &plan.files, self.options.root());
        let charts = plan.charts.clone();
        let PlanObjects { kustomized: mut set, plain } =
            self.build(path, plan, declared_folder).await?;
        let kustomized_count = set.objects.len();
        set.append(plain);
        if let Some(declared_folder) = declared_folder {
            declared_folder.apply_namespace(&mut set.objects);
            // Replace Flux variables such as `${REDIS_IMAGE}`.
            self.releases.substitute(declared_folder, &mut set.objects)?;
        }

        // Render the declared releases. If one of them reads a file that is in `set` already, that
        // file's objects are removed from `set`, so that they are not there twice.
        let declarations = self.read_declarations(&set.objects, &helmfiles).await;
        let mut from_releases = self.install(&declarations, &mut set).await?;
        // Render the remaining charts, and whatever the output of each one declares.
        for chart in &charts {
            let is_declared = self.releases.used_paths.contains(&files::normalize_path(chart));
            if !is_declared {
                let charts_to_skip = self.releases.chart_count();
                from_releases.append(self.read_undeclared_chart(chart).await?);
                self.follow_charts(charts_to_skip, &mut from_releases).await?;
            }
        }

        // The objects of the releases go between those of the kustomizations and those of the plain
        // files. The set may have shrunk since it was counted, so the position is clamped.
        let position = kustomized_count.min(set.objects.len());
        set.append_remarks(&mut from_releases);
        set.objects.splice(position..position, from_releases.objects);
        Ok(set)
    }

    /// Records the kustomizations, files and components that are read for a declared folder.
    fn record_followed_paths(&mut self, plan: &RenderPlan, declared_folder: &AppliedFolder) {
        let paths = plan.kustomizations.iter().chain(&plan.files);
        self.releases.followed_paths.extend(paths.map(|path| files::normalize_path(path)));
        self.releases.followed_paths.extend(declared_folder.components());
    }

    /// Builds the kustomizations of a plan, and reads its plain files.
    async fn build(
        &mut self,
        path: &Path,
        plan: RenderPlan,
        declared_folder: Option<&AppliedFolder>,
    ) -> Result<PlanObjects, ManifestError> {
        // Flux lets a kustomization read files outside its folder.
        let is_unrestricted = declared_folder.is_some_and(|folder| folder.tool == GitOpsTool::Flux);

        // A declaration with patches or images of its own is built from one edited kustomization.
        // That includes the plain files too, so nothing else is left to read.
        if let Some(declared_folder) = declared_folder
            && let Some(edited) = declared_folder.edited_kustomization(&plan)?
        {
            let unedited = KustomizeBuild::new(path, &self.options.trust);
            let build = KustomizeBuild { edited: Some(edited), is_unrestricted, ..unedited };
            let kustomized = self.kustomize(path, build).await?;
            return Ok(PlanObjects { kustomized, plain: ManifestSet::default() });
        }

        let RenderPlan { mut kustomizations, files: plain_files, parsed, .. } = plan;
        let given_path = path.to_owned();
        let base_folder = self.options.root().clone();
        let plain =
            run_blocking(path, move || read_files(&given_path, &plain_files, parsed, &base_folder))
                .await?;
        if declared_folder.is_none() && !kustomizations.is_empty() {
            self.remove_declared_kustomizations(&mut kustomizations, &plain.objects)?;
        }

        self.releases.is_kustomized |= !kustomizations.is_empty();
        let mut kustomized = ManifestSet::default();
        for kustomization in kustomizations {
            let build = KustomizeBuild {
                is_unrestricted,
                ..KustomizeBuild::new(&kustomization, &self.options.trust)
            };
            kustomized.append(self.kustomize(path, build).await?);
        }
        Ok(PlanObjects { kustomized, plain })
    }

    /// Removes the kustomizations that one of `objects` declares with changes, such as a Flux
    /// Kustomization with a `targetNamespace`. They are built later, as their declaration says.
    fn remove_declared_kustomizations(
        &self,
        kustomizations: &mut Vec<PathBuf>,
        objects: &[Object],
    ) -> Result<(), ManifestError> {
        let base_folder = self.options.root();
        let declarations = find_releases(objects, &[], &self.options);
        for folder in declarations.iter().filter_map(ReleaseDeclaration::folder) {
            let applied: Vec<PathBuf> = folder
                .plan()?
                .kustomizations
                .iter()
                .map(|path| base_folder.canonicalize(path))
                .collect();
            let is_built_later = |path: &Path| {
                applied.contains(&base_folder.canonicalize(path)) && folder.differs_from_files()
            };
            kustomizations.retain(|path| !is_built_later(path));
        }
        Ok(())
    }

    /// Returns the objects of a chart that no file declares. A chart that cannot be rendered is
    /// left out, so that the other manifests still load.
    async fn read_undeclared_chart(&mut self, chart: &Path) -> Result<ManifestSet, ManifestError> {
        let release = Release::for_local_chart(chart, &self.options.charts);
        let mut set = match self.releases.install_undeclared(&release, &self.options).await {
            Ok(set) => set,
            Err(reason) => return self.leave_out_chart(chart, &release, reason),
        };

        // If the chart has a file such as `values-prod.yaml`, say that it was not used.
        let base_folder = self.options.root();
        let chart_files = files::walk(chart, base_folder)?.files;
        let values_file =
            chart_files.iter().find(|file| chart_of_values(file, base_folder) == Some(chart));
        if let Some(file) = values_file
            && self.options.charts.values.is_empty()
        {
            set.remark(
                Place::of_file(files::normalize_path(file)),
                "the chart ran with its default values; name this file to test it",
            );
        }
        Ok(set)
    }

    /// Records that a chart cannot be rendered. Returns a set that only has a remark about that.
    fn leave_out_chart(
        &mut self,
        chart: &Path,
        release: &Release,
        reason: String,
    ) -> Result<ManifestSet, ManifestError> {
        let base_folder = self.options.root();
        let place = release.place(base_folder);
        let error = match helm::first_use_of_helm(chart, base_folder)? {
            Some(template) if which::which("helm").is_err() => {
                ManifestError::Chart { place: template, chart: files::normalize_path(chart) }
            }
            _ => ManifestError::Release { place: place.clone(), words: reason.clone() },
        };

        let mut set = ManifestSet::default();
        let remark = format!("this chart is left out: {error}");
        set.remark(Place::of_file(files::normalize_path(chart)), remark);

        if has_redis_below(chart, base_folder) {
            self.releases.untested.push(Untested {
                needs_operator: false,
                subject: format!("chart {}", files::normalize_path(chart).display()),
                place,
                fingerprint: reason.clone(),
                reason,
            });
        }
        self.first_chart_error.get_or_insert(error);
        Ok(set)
    }

    /// Builds one kustomization. `given_path` is the path that is being loaded.
    async fn kustomize(
        &mut self,
        given_path: &Path,
        mut build: KustomizeBuild,
    ) -> Result<ManifestSet, ManifestError> {
        Kustomization::check_references(&build.folder, build.edited.as_ref(), &build.trust)?;
        // A simple kustomization can be read without starting kustomize.
        if let Some(set) = listing::read(&build) {
            return Ok(set);
        }

        // A kustomization may name a secret file that git ignores and that is not there. The build
        // then goes on without it.
        let kustomizations = build.kustomizations()?;
        let missing_secrets: Vec<MissingSecretFile> =
            kustomizations.iter().flat_map(secrets::missing_files).collect();
        build.lacks_secrets = !missing_secrets.is_empty();
        let RenderedCharts { by_folder: charts, mut remarks, first_failure } =
            self.render_helm_charts(&kustomizations, &build).await?;

        let result = render_or_use_prerendered(&build, &charts, self.options.root()).await;
        let (output, rendered_in) = match result {
            Ok(rendered) => rendered,
            // If a chart could not be rendered, kustomize fails on the patches for its objects. The
            // chart's error is the real cause, so it is reported instead.
            Err(error) => {
                return Err(
                    first_failure.unwrap_or_else(|| blame_missing_secret(error, &missing_secrets))
                );
            }
        };

        // Record that the secrets of each missing file get made-up values (stand-ins). The result
        // depends on the `.gitignore` files that list it, so those count as inputs.
        for secret in &missing_secrets {
            remarks.push((
                RemarkKind::IgnoredSecrets,
                secret.place.clone(),
                format!("{} {}", secret.name, ignore::IGNORED_SECRETS_REMARK),
            ));
            self.releases
                .referred_paths
                .extend(ignore::gitignores(&secret.file, self.options.root()));
            let stand_in = format!("the file {}", secret.name);
            self.releases.stand_ins.insert(stand_in, secret.place.clone());
        }
        if self.first_chart_error.is_none() {
            self.first_chart_error = first_failure;
        }

        let path = given_path.to_owned();
        let mut set =
            run_blocking(given_path, move || build.objects(&path, &output, &rendered_in, charts))
                .await?;
        check_redis_is_not_missing(&set, &missing_secrets)?;
        remarks.into_iter().for_each(|remark| set.add_remark(remark));
        Ok(set)
    }

    /// Renders the `helmCharts` of the kustomizations in a build.
    async fn render_helm_charts(
        &mut self,
        kustomizations: &[Kustomization],
        build: &KustomizeBuild,
    ) -> Result<RenderedCharts, ManifestError> {
        let mut charts = RenderedCharts::default();
        for kustomization in kustomizations {
            if kustomization.object.at("/helmCharts").is_none() {
                continue;
            }

            let declarations = of_kustomization(kustomization, &build.trust);
            let declarations: Vec<&ReleaseDeclaration> = declarations.iter().collect();
            let untested_before = self.releases.untested.len();
            let left_out_before = self.releases.left_out.len();
            let mut set = ManifestSet::default();
            self.releases.install_declared(&declarations, &[], &mut set, &self.options).await;

            // `install_declared` returns no error. It adds a chart that has failed to `untested` if
            // that may be a Redis, and otherwise to `left_out`. So look for a new entry in either.
            let new_untested = self.releases.untested.get(untested_before);
            let new_left_out = self.releases.left_out.get(left_out_before);
            if let Some(failed) = new_untested.or(new_left_out) {
                charts.first_failure.get_or_insert_with(|| ManifestError::Release {
                    place: failed.place.clone(),
                    words: failed.reason.clone(),
                });
            }
            charts.remarks.extend(set.input_remarks());

            let folder = Path::new(".").join(&kustomization.folder).under(self.options.root());
            let absolute_folder = folder
                .canonicalize()
                .map_err(|cause| ManifestError::Unreadable { path: build.folder.clone(), cause })?;
            charts.by_folder.insert(absolute_folder, set);
        }
        Ok(charts)
    }
}

/// Runs kustomize, and returns its output with the folder that it ran on.
///
/// If kustomize fails for one of this program's own examples, and the example is unedited, returns
/// the prerendered output that comes with it.
async fn render_or_use_prerendered(
    build: &KustomizeBuild,
    charts: &BTreeMap<PathBuf, ManifestSet>,
    base_folder: &BaseFolder,
) -> Result<(RendererOutput, PathBuf), ManifestError> {
    match kustomize::render(build, charts).await {
        Err(error) if build.edited.is_none() => {
            prerendered::find(&build.folder, base_folder).ok_or(error)
        }
        result => result,
    }
}

/// Attributes an error of kustomize to the first missing secret file, if there is one.
fn blame_missing_secret(
    error: ManifestError,
    missing_secrets: &[MissingSecretFile],
) -> ManifestError {
    let Some(MissingSecretFile { name, place, .. }) = missing_secrets.first() else { return error };
    let ManifestError::Kustomize { words, .. } = &error else { return error };
    let words = format!(
        "it needs {name}, which git ignores, and does not build without it: {words}; create that \
         file first"
    );
    ManifestError::Release { place: place.clone(), words }
}

/// Fails if a set has no Redis, and the name of a missing secret file suggests that it holds one.
fn check_redis_is_not_missing(
    set: &ManifestSet,
    missing_secrets: &[MissingSecretFile],
) -> Result<(), ManifestError> {
    let suspect = missing_secrets.iter().find(|secret| mentions_redis(&secret.name));
    let Some(MissingSecretFile { name, place, .. }) = suspect else { return Ok(()) };
    if Roles::of(set).servers().next().is_some() {
        return Ok(());
    }

    let words = format!(
        "it needs {name}, which git ignores and which may hold its Redis; create that file first"
    );
    Err(ManifestError::Release { place: place.clone(), words })
}

/// Returns the first remarks of a set as the end of an error message. It is empty without remarks.
fn quote_first_remarks(set: &ManifestSet) -> String {
    if set.remarks.is_empty() {
        return String::new();
    }
    let first_remarks = set.remarks.iter().take(MAX_QUOTED_REMARKS);
    let quoted: Vec<String> =
        first_remarks.map(|(place, remark)| format!("{place}: {remark}")).collect();
    format!(": {}", quoted.join("; "))
}

/// Reads plain manifest files in parallel. `parsed` has those that were read already.
fn read_files(
    given_path: &Path,
    paths: &[PathBuf],
    mut parsed: BTreeMap<PathBuf, ManifestSet>,
    base_folder: &BaseFolder,
) -> Result<ManifestSet, ManifestError> {
    let manifests: Vec<&PathBuf> = paths.iter().filter(|file| !is_helmfile(file)).collect();
    let read_results = files::parallel_map(&manifests, |file| {
        let is_parsed = parsed.contains_key(*file);
        if is_parsed { None } else { Some(read_file(file, base_folder)) }
    });

    let mut set = ManifestSet::default();
    let mut in_subfolders = Vec::new();
    for (file, read_result) in manifests.into_iter().zip(read_results) {
        let file_set = match read_result {
            Some(result) => result?,
            None => parsed.remove(file).unwrap_or_default(),
        };
        if !file_set.objects.is_empty() && is_in_subfolder(file, given_path, base_folder) {
            in_subfolders.push(file.as_path());
        }
        set.append(file_set);
    }

    remark_on_subfolders(&mut set, given_path, &in_subfolders);
    Ok(set)
}

fn read_file(file: &Path, base_folder: &BaseFolder) -> Result<ManifestSet, ManifestError> {
    let mut set = ManifestSet::default();
    set.add_file_text(&files::read_text(file, base_folder)?, &files::normalize_path(file))?;
    Ok(set)
}

/// Whether a file is below the folder `given_path`, but not directly in it.
fn is_in_subfolder(file: &Path, given_path: &Path, base_folder: &BaseFolder) -> bool {
    let folder = files::normalize_path(given_path);
    given_path.under(base_folder).is_dir()
        && files::normalize_path(file).starts_with(&folder)
        && file.parent().map(files::normalize_path) != Some(folder)
}

/// Warns that `kubectl apply` needs `-R` for the manifests in subfolders, if there are any.
fn remark_on_subfolders(set: &mut ManifestSet, given_path: &Path, in_subfolders: &[&Path]) {
    let [first, others @ ..] = in_subfolders else { return };
    let first = first.strip_prefix(given_path).unwrap_or(first).display();
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };

    // Normalizing turns `.` into an empty path, which would leave the remark without a location.
    let normalized = files::normalize_path(given_path);
    let folder = if normalized == Path::new("") { given_path } else { normalized.as_path() };
    set.remark(
        Place::of_file(folder),
        format!("`kubectl apply -f` skips {first}{more} unless it is given `-R`"),
    );
}

/// Runs blocking work on one of Tokio's threads for that. `path` is named in the error if the task
/// is cancelled.
pub(crate) async fn run_blocking<T: Send + 'static>(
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
