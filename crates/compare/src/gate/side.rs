//! Lists the deployments of one version, tracks the files that each is made from, and renders them.
//!
//! A survey searches a version for candidates, which are folders or files that look like a
//! deployment. Only the candidates that the change may touch are rendered.
//!
//! The change is not trusted: it may use only those scripts, URLs and outside paths that the base
//! uses too. Rendering the base records them in a [`Trust`], so the base is rendered first.

use super::{
    diff::Diff,
    digest::digest,
    programs::ImagePrograms,
    request::GateRequest,
    runbook::{procedures, steps_of},
    version::VersionCheckout,
};
use redis_conformance_base::{products::mentions_redis, root::Under as _, text, trust::Trust};
use redis_conformance_manifest::{
    LoadOptions, ManifestError, ManifestSet, Object, ReleaseSummary, Releases,
    inputs::{InputGraph, RenderInputs},
    inventory::{CandidateKind, DeploymentCandidate, Survey},
    normalize_path, paths_of_command,
};
use redis_conformance_plan::{
    config_file::Config,
    spec::{Property, System},
};
use redis_conformance_scenario::{
    case::{Subject, Variant},
    named_files::named_files,
    problem::CommandError,
    selection::Selection,
};
use redis_conformance_verdicts::Exit;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The kinds of objects that one deployment may create for the Redis of another.
const SHARED_KINDS: [&str; 3] = ["ConfigMap", "Secret", "PersistentVolumeClaim"];

/// One side of the comparison: a version, and the deployments that were found in it.
pub(super) struct ComparedSide<'a> {
    pub(super) version: &'a mut VersionCheckout,
    pub(super) request: &'a GateRequest<'a>,
    pub(super) config: Config,
    pub(super) programs: ImagePrograms,
    /// The options for finding candidates and their files. They allow every path that the user
    /// allows. Rendering uses the narrower [`VersionCheckout::trust`] instead.
    pub(super) listing_options: LoadOptions,
    pub(super) survey: Survey,
    /// Finds the files that a deployment or release is made from.
    pub(super) input_graph: InputGraph,
    /// The names that are rendered whether or not the change touches them: the systems, and those
    /// paths and charts of the command line in which the survey finds no candidate.
    always_rendered: BTreeSet<String>,
    /// The input files of each candidate and of each name that is always rendered, relative to the
    /// top of the repository.
    pub(super) inputs: BTreeMap<String, RenderInputs>,
    /// The result of the latest [`Self::render`], by name.
    pub(super) rendered: BTreeMap<String, Result<RenderedDeployment, CommandError>>,
}

/// A deployment or system, and all its objects.
#[derive(Clone, Debug)]
pub(super) struct RenderedDeployment {
    /// The deployment or system as `verify` runs it, with its settings and scenarios.
    pub(super) subject: Arc<Subject>,
    pub(super) manifests: Arc<ManifestSet>,
}

impl<'a> ComparedSide<'a> {
    /// Surveys the paths that the user named, or else the whole repository.
    pub(super) fn new(
        version: &'a mut VersionCheckout,
        request: &'a GateRequest<'a>,
    ) -> Result<Self, CommandError> {
        let config = request.config(version.working_folder_as_root())?;
        let selection = version.selection(request);
        let given_names = request.selection.names_given();
        let listing_options = LoadOptions {
            trust: request.selection.trust.rooted_at(&version.working_folder),
            ..selection.load_options(&config)
        };

        let paths: Vec<PathBuf> = given_names
            .iter()
            .filter(|name| !is_system(name, &config))
            .map(PathBuf::from)
            .collect();
        // If the user names only systems, `paths` is empty too, but nothing is surveyed.
        let is_whole_repository = given_names.is_empty();
        let survey = take_survey(version, &paths, is_whole_repository, &listing_options)
            .map_err(anyhow::Error::from)?;
        let names_outside =
            names_outside_survey(given_names, &selection, &config, &survey, &listing_options);
        let start_paths_by_name: Vec<_> = survey
            .candidates
            .iter()
            .map(|(name, candidate)| (name.clone(), candidate.start_paths(&listing_options)))
            .collect();

        let graph = InputGraph::within(&version.repository_top, listing_options.clone());
        let programs = ImagePrograms::read(&config, version, request.config_file());
        let mut side = Self {
            version,
            request,
            config,
            programs,
            listing_options,
            survey,
            input_graph: graph,
            always_rendered: BTreeSet::new(),
            inputs: BTreeMap::new(),
            rendered: BTreeMap::new(),
        };
        for (name, start_paths) in start_paths_by_name {
            side.add_inputs(&name, &start_paths);
        }
        for name in names_outside {
            side.add_always_rendered(&name);
        }
        Ok(side)
    }

    /// Adds a system, or a path that is not a candidate, to the names that are always rendered, and
    /// records the input files of it and of its variants.
    pub(super) fn add_always_rendered(&mut self, name: &str) {
        if !self.always_rendered.insert(name.to_owned()) {
            return;
        }

        let mut start_paths = Vec::new();
        for variant in self.version.selection(self.request).with_variants(name, &self.config) {
            // A built-in system may apply only one kustomization of its manifests.
            let selection = variant.narrowed_to_applied_part(name, &self.config);
            // A system lists its manifests. Any other name is itself the path.
            let paths = if selection.manifests.is_empty() {
                vec![PathBuf::from(name)]
            } else {
                selection.manifests.clone()
            };
            start_paths.extend(
                DeploymentCandidate::from_paths(&paths, &self.listing_options)
                    .start_paths(&self.listing_options),
            );
            start_paths.extend(selection.shared_files().cloned());
        }
        self.add_inputs(name, &start_paths);
    }

    /// Records the input files of `name`: those that rendering reads when it begins at
    /// `start_paths`, and those that the config file lists for that name.
    fn add_inputs(&mut self, name: &str, start_paths: &[PathBuf]) {
        let mut inputs = self.input_graph.inputs(start_paths);
        let from_config = named_files(&self.config, name).into_iter().filter(|file| file.is_file());
        inputs.files.extend(from_config);

        let inputs = self.with_shared_files(inputs);
        self.inputs.insert(name.to_owned(), inputs);
    }

    /// Returns the files of a release, relative to the top of the repository.
    pub(super) fn inputs_of_release(&mut self, release: &ReleaseSummary) -> RenderInputs {
        let inputs = self.input_graph.release_inputs(release);
        self.with_shared_files(inputs)
    }

    /// Adds the files of `--with` and `--values`, which all deployments share, and makes all paths
    /// relative to the top of the repository.
    fn with_shared_files(&mut self, mut inputs: RenderInputs) -> RenderInputs {
        let shared: Vec<PathBuf> = self.request.selection.shared_files().cloned().collect();
        inputs.files.extend(self.input_graph.inputs(&shared).files);

        let files =
            inputs.files.iter().filter_map(|file| self.version.path_in_repository(file)).collect();
        RenderInputs { files, ..inputs }
    }

    /// Returns the names of the candidates to render: those that the user named, and those that may
    /// differ in the `other` version.
    pub(super) fn touched_candidates(&self, other: &Self, diff: &Diff) -> BTreeSet<String> {
        let has_same_settings = self.settings_digest() == other.settings_digest()
            && self.config.limits == other.config.limits
            && self.programs.has_same_code(&other.programs);
        let touch_check = TouchCheck::new(self, other, diff);

        let mut names = BTreeSet::new();
        for (name, candidate) in &self.survey.candidates {
            let is_given = self.request.selection.names_given().contains(name);
            if is_given {
                names.insert(name.clone());
                continue;
            }
            // The file of `--with extra.yaml` is added to the other deployments, and is not
            // tested by itself.
            if self.is_shared_file(candidate) {
                continue;
            }

            let is_untouched = has_same_settings && touch_check.is_untouched(name, candidate);
            if !is_untouched {
                names.insert(name.clone());
            }
        }
        names
    }

    /// Whether the candidate is itself a file of `--with` or `--values`.
    fn is_shared_file(&self, candidate: &DeploymentCandidate) -> bool {
        self.request
            .selection
            .shared_files()
            .any(|file| normalize_path(file) == normalize_path(candidate.path()))
    }

    /// Returns the folders whose deployments a release may take over with this change.
    ///
    /// Suppose that `prod/sync.yaml` declares a Flux Kustomization that applies `prod`, its own
    /// folder. As long as that release only applies the files, the deployments in `prod` are
    /// rendered by themselves. Once it gets a patch, they are rendered as a part of the release,
    /// although their own files are unchanged. So `prod` is returned if an input file in the folder
    /// of `sync.yaml` changes.
    fn folders_with_changed_declaration(&self, diff: &Diff) -> BTreeSet<&Path> {
        let files = self.inputs.values().flat_map(|inputs| &inputs.files);
        let changed_folders: BTreeSet<Option<&Path>> =
            files.filter(|file| diff.changes(file)).map(|file| file.parent()).collect();

        let mut folders = BTreeSet::new();
        for release in self.input_graph.releases.iter().filter(|release| release.is_folder) {
            let Some(declaration) = self.version.path_in_repository(&release.file) else {
                continue;
            };
            if changed_folders.contains(&declaration.parent()) {
                let applied = release.folders.iter().map(PathBuf::as_path);
                folders.extend(applied.filter(|folder| release.file.starts_with(folder)));
            }
        }
        folders
    }

    /// Whether a deployment or system is made from this file.
    pub(super) fn has_input(&self, file: &Path) -> bool {
        self.inputs.values().any(|inputs| inputs.files.contains(file))
    }

    /// Returns a digest of the settings that the config file adds to every run.
    pub(super) fn settings_digest(&self) -> String {
        let mut programs = Vec::new();
        for (image, program) in &self.config.images {
            // The config files of both versions may point into the base's temporary folder. Its
            // name differs from run to run, so it stays out of the digest.
            let program =
                program.strip_prefix(&self.version.repository_top_of_base).unwrap_or(program);
            programs.push((image, program));
        }
        digest((programs, &self.config.uses))
    }

    /// Renders the names that are always rendered and these `candidates`, and stores the results in
    /// [`Self::rendered`]. Of the releases that they declare, only those in `releases` are
    /// rendered. The version keeps that choice, so that its later runs install the same releases.
    pub(super) async fn render(
        &mut self,
        candidates: &BTreeSet<String>,
        releases: &BTreeSet<String>,
    ) {
        self.version.selected_releases = releases.iter().cloned().collect();
        let selection = self.version.selection(self.request);

        let mut rendered = BTreeMap::new();
        for deployment in self.survey.load(candidates, &selection.load_options(&self.config)).await
        {
            let result =
                self.render_one(&selection, &deployment.name, Some(deployment.loaded)).await;
            rendered.insert(deployment.name.clone(), result);
        }
        for name in &self.always_rendered {
            rendered.insert(name.clone(), self.render_one(&selection, name, None).await);
        }
        self.rendered = rendered;
    }

    /// Renders one system or path. `loaded` has its objects if they were rendered already.
    ///
    /// For the base, this also records the scripts and paths in use, so that the change may use
    /// them too.
    pub(super) async fn render_one(
        &self,
        selection: &Selection,
        name: &str,
        loaded: Option<Result<(ManifestSet, Releases), ManifestError>>,
    ) -> Result<RenderedDeployment, CommandError> {
        for path in self.config.systems.files(name) {
            let is_named_by_user = self.request.selection.manifests.contains(path);
            let may_be_read = is_named_by_user || selection.trust.admits_path(path);
            if !may_be_read {
                return Err(anyhow::anyhow!(selection.trust.refuse_path(path)).into());
            }
        }

        // `subject_of` would fail if the system lacks an id of `--guarantee`. But the id may belong
        // to another system, or to a guarantee that only the other version has. So the ids are
        // checked later, against all systems of both versions.
        let mut selection = selection.clone();
        if self.config.systems.sources.contains_key(name) {
            selection.guarantees.clear();
        }
        let subject = selection.subject_of(name, &self.config, &self.version.built_in_folder)?;
        let subject =
            subject.ok_or_else(|| CommandError::usage(format!("{name} names nothing to test")))?;
        record_scripts(&subject.system, &selection.trust);
        match loaded {
            Some(loaded) => subject.cache_loaded(&subject.system.manifests, loaded).await,
            None if subject.render(&subject.system.manifests).await.is_ok() => {}
            None => subject.load_with_repairs().await,
        }

        // The result is not needed. Rendering the variants records which paths and URLs the base
        // uses, and that must happen before the change is rendered.
        render_variants(&subject).await;
        match subject.manifests().await {
            Ok(set) => Ok(RenderedDeployment { subject, manifests: set }),
            // The deployment's last object was removed, which leaves an empty set.
            Err(error) if matches!(*error, ManifestError::Empty { .. }) => {
                Ok(RenderedDeployment { subject, manifests: Arc::default() })
            }
            Err(error) => Err(render_problem(error)),
        }
    }

    /// Whether kustomize refuses one of the rendered deployments.
    pub(super) fn has_refused_deployment(&self) -> bool {
        let mut problems = self.rendered.values().filter_map(|rendered| rendered.as_ref().err());
        problems.any(|problem| problem.exit == Exit::Violated)
    }

    /// Returns the name and the releases of each rendered deployment.
    pub(super) fn releases(&self) -> impl Iterator<Item = (&String, &Releases)> {
        self.rendered.iter().filter_map(|(name, rendered)| {
            Some((name, rendered.as_ref().ok()?.subject.releases()?))
        })
    }
}

/// As in `check`, what kustomize refuses is a fault of the manifests.
pub(super) fn render_problem(error: Arc<ManifestError>) -> CommandError {
    let is_refused = matches!(*error, ManifestError::Kustomize { .. });
    let exit = if is_refused { Exit::Violated } else { Exit::Unusable };
    CommandError { exit, error: anyhow::Error::new(error) }
}

/// Decides from the files alone whether a candidate is equal in both versions.
struct TouchCheck<'c, 'a> {
    side: &'c ComparedSide<'a>,
    other: &'c ComparedSide<'a>,
    diff: &'c Diff,
    /// The files that declare releases.
    release_files: BTreeSet<PathBuf>,
    /// The names of the ConfigMaps, Secrets and claims that the change edits.
    edited_names: BTreeSet<&'c str>,
    /// The folders whose deployments a release may have taken over.
    taken_over: BTreeSet<&'c Path>,
}

impl<'c, 'a> TouchCheck<'c, 'a> {
    fn new(side: &'c ComparedSide<'a>, other: &'c ComparedSide<'a>, diff: &'c Diff) -> Self {
        let releases = side.input_graph.releases.iter();
        let declarations =
            releases.filter_map(|release| side.version.path_in_repository(&release.file)).collect();
        let shared = diff.objects.iter().filter(|object| SHARED_KINDS.contains(&object.kind()));
        let edited_names = shared.map(Object::name).collect();
        let taken_over = side.folders_with_changed_declaration(diff);
        Self { side, other, diff, release_files: declarations, edited_names, taken_over }
    }

    /// Whether it is certain that the change does not affect this candidate.
    fn is_untouched(&self, name: &str, candidate: &DeploymentCandidate) -> bool {
        let inputs = &self.side.inputs[name];
        let files = &inputs.files;

        // Plain manifests and Compose files may use a file or an object from anywhere, so their
        // list of inputs proves nothing. They cost little to read, and count as touched unless
        // they declare a release or another deployment applies them.
        let is_plain_files =
            matches!(candidate.kind, CandidateKind::Manifests | CandidateKind::Compose)
                && candidate.stands_alone()
                && files.is_disjoint(&self.release_files);
        if is_plain_files || inputs.may_be_incomplete {
            return false;
        }

        let path = normalize_path(candidate.path());
        if path.ancestors().any(|folder| self.taken_over.contains(folder)) {
            return false;
        }

        let Some(counterpart) = self.other.survey.candidates.get(name) else { return false };
        let has_same_role = counterpart.stands_alone() == candidate.stands_alone();
        let has_same_files = has_same_role && self.other.inputs[name].files == *files;
        has_same_files && !files.iter().any(|file| self.is_affected(file, candidate))
    }

    /// Whether a file of the candidate changes, or names an edited object that its Redis may use.
    /// For example, an unchanged StatefulSet may mount a ConfigMap that the change edits in another
    /// folder.
    fn is_affected(&self, file: &Path, candidate: &DeploymentCandidate) -> bool {
        if self.diff.changes(file) {
            return true;
        }
        if self.edited_names.is_empty() || !candidate.stands_alone() {
            return false;
        }

        let text = text::read_searchable(&self.side.version.repository_top.join(file));
        mentions_redis(&text) && self.edited_names.iter().any(|name| text.contains(*name))
    }
}

/// Renders the variants of a system, which are alternative forms of its manifests: those of the
/// config file, and the overlays that its steps name.
///
/// A variant that cannot be rendered is `None`. The scenarios that use it report why.
pub(super) async fn render_variants(
    subject: &Subject,
) -> BTreeMap<String, Option<Arc<ManifestSet>>> {
    let mut variants = BTreeMap::new();
    if !subject.config.systems.sources.contains_key(&subject.system.name) {
        return variants;
    }

    // A step names a variant in quotes, so the name is one of the pieces between them.
    let step_arguments: BTreeSet<&str> =
        steps_of(&subject.system).flat_map(|step| step.value.split(['"', '\''])).collect();
    // The name `compose` needs no declaration. It stands for a Compose file near the manifests.
    for name in subject.variant_names().into_iter().chain(["compose".to_owned()]) {
        let is_used =
            subject.parts.variants.contains_key(&name) || step_arguments.contains(name.as_str());
        if is_used && let Variant::Overlay(_, set) = subject.variant(&name).await {
            variants.insert(name, set.ok());
        }
    }
    variants
}

/// Whether the name is that of a system: one with its own features in the config file, or a
/// built-in one.
fn is_system(name: &str, config: &Config) -> bool {
    config.systems.own.contains_key(name) || config.built_ins.find(name).is_some()
}

/// Returns the names to render that the survey does not cover: systems, charts, and paths in which
/// it found nothing. Without `given_names`, these are all systems of the config file.
fn names_outside_survey(
    given_names: &[String],
    selection: &Selection,
    config: &Config,
    survey: &Survey,
    listing_options: &LoadOptions,
) -> Vec<String> {
    if given_names.is_empty() {
        return config.systems.sources.keys().cloned().collect();
    }

    let mut names = Vec::new();
    for name in given_names {
        let path = Path::new(name);
        let is_wanted = if is_system(name, config) {
            // A built-in system counts only if this version's config file gives it manifests.
            config.systems.sources.contains_key(name)
        } else if has_candidate_within(survey, path) {
            false
        } else {
            path.under(listing_options.root()).exists() || selection.is_chart(name)
        };
        if is_wanted {
            names.push(name.clone());
        }
    }
    names
}

fn has_candidate_within(survey: &Survey, folder: &Path) -> bool {
    let mut paths = survey.candidates.values().flat_map(|candidate| &candidate.paths);
    paths.any(|path| normalize_path(path).starts_with(normalize_path(folder)))
}

/// Finds the candidates in these paths, or in the whole repository.
fn take_survey(
    version: &VersionCheckout,
    paths: &[PathBuf],
    is_whole_repository: bool,
    options: &LoadOptions,
) -> Result<Survey, ManifestError> {
    let (present, absent): (Vec<PathBuf>, Vec<PathBuf>) =
        paths.iter().cloned().partition(|path| path.under(options.root()).exists());
    let is_in_other_version = |path: &Path| version.other_working_folder.join(path).exists();
    let is_given = |path: &Path| {
        present.iter().any(|given| normalize_path(path).starts_with(normalize_path(given)))
    };

    let mut survey = Survey::default();
    if is_whole_repository {
        survey.add_repository(options, |_| true)?;
    } else if absent.iter().any(|path| is_in_other_version(path)) {
        // The path may have been renamed. If the user names `cache` and the change renames `redis`
        // to `cache`, the base has the deployment at `redis`. So add the candidates whose paths
        // only this version has.
        survey.add_repository(options, |candidate| {
            !is_in_other_version(candidate.path()) && !is_given(candidate.path())
        })?;
    }
    survey.add_paths(&present, options)?;
    Ok(survey)
}

/// Records the shell scripts of a system, and the paths that its commands name, in `trust`. Only
/// recorded scripts may run. For the change, `trust` records nothing.
fn record_scripts(system: &System, trust: &Trust) {
    let mut scripts = Vec::new();
    let mut paths = BTreeSet::new();
    for step in steps_of(system) {
        if Property::RunsDocString.applies_to(step) {
            scripts.extend(step.docstring.clone());
        }
        if let Some(command) = Property::RunsLocalCommand.first_argument(step) {
            // The whole text of the step is recorded, and not only the command. So a change that
            // repeats the command more often is not allowed either.
            scripts.push(step.value.clone());
            paths.extend(paths_of_command(command));
        }
    }
    trust.record_named_paths(paths);

    scripts.extend(procedures(system, trust.root()).into_iter().map(|procedure| procedure.script));
    for script in &scripts {
        trust.record_script(script);
    }
}
