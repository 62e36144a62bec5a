//! Defines [`Subject`]: the system under test, with its rendered manifests and their variants.
//!
//! All scenarios of a system share one subject. It renders each path at most once per run, caches
//! the analysis of the manifests, and collects what scenarios learn about them.
//!
//! The *supplied* objects are those that the user adds with `--with`, such as Secrets.

use super::{sets::SetRepresentatives, shown_use::ShownUse, starts::StartHistory};
use redis_conformance_base::{redact::Redactor, root::Under as _};
use redis_conformance_manifest::{
    BuildRepair, LoadOptions, ManifestError, ManifestSet, Object, ObjectIndex, Place, Releases,
    Remark, Roles, Untested,
    applications::{ApplicationAnalysis, RunApplications, Workers},
    compose, folders_near,
    inventory::{CandidateKind, DeploymentCandidate, OnBuildError},
    roles::ContainerId,
};
use redis_conformance_plan::{config_file::Config, spec::System};
use redis_conformance_rules as rules;
use redis_conformance_target::{InactiveObject, InactiveObjects, WithoutProgram};
use redis_conformance_verdicts::{Cause, finding::Finding, survival::Survival};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, MutexGuard, OnceLock, PoisonError},
};
use tokio::sync::{Mutex, OnceCell};

/// Rendered manifests, or the error that rendering them gave.
pub type Rendered = Result<Arc<ManifestSet>, Arc<ManifestError>>;

/// The objects that Redis needs, and a sentence for the report on the objects that were left out as
/// unrelated, if there are any.
pub(super) type NeededManifests = Result<(Arc<ManifestSet>, Option<String>), Arc<ManifestError>>;

type LoadResult = Result<(ManifestSet, Releases), ManifestError>;

/// A variant that a feature names, such as `emptydir`.
#[derive(Clone, Debug)]
pub enum Variant {
    /// The config file has a variant of that name, or the tree has an overlay.
    Overlay(PathBuf, Rendered),
    /// Neither exists, so the step derives the variant by editing the manifests.
    Derived,
}

/// An exporter that was seen to crash.
#[derive(Clone, Debug)]
pub(crate) struct ExporterCrash {
    /// The hashes of the manifests with which it crashed. It may run in another variant.
    pub(crate) manifest_hashes: BTreeMap<String, String>,
    pub(crate) exporter: WithoutProgram,
    pub(crate) cause: Cause,
    pub(crate) places: Vec<Place>,
}

/// How the first deployment of a Redis went. If it never accepts writes, the scenarios of the other
/// events report that failure as their own. It is kept behind a lock, which the scenario
/// that makes the deployment holds.
#[derive(Clone, Debug, Default)]
pub(crate) enum FirstStart {
    /// No deployment has finished yet.
    #[default]
    Pending,
    /// There is no failure to pass on to other scenarios, so each makes its own deployment.
    Done,
    /// No master accepted writes.
    Failed(Box<FailedFirstStart>),
}

/// The failure of a first deployment. It applies to every event.
#[derive(Clone, Debug)]
pub(crate) struct FailedFirstStart {
    /// The row for the report's table of events.
    pub(crate) row: Survival,
    pub(crate) message: String,
    pub(crate) places: Vec<Place>,
}

/// The first deployments, keyed by the index of the Redis and the number of the repetition.
type FirstStarts = BTreeMap<(Option<usize>, usize), Arc<Mutex<FirstStart>>>;

/// The manifests that run before an upgrade.
#[derive(Clone, Debug)]
pub struct OldManifests {
    pub path: PathBuf,
    /// Whether they already include their own version of the objects of `--with`.
    pub has_supplied_objects: bool,
}

/// Describes a system that has several paths, has variants, or is a variant.
#[derive(Clone, Debug, Default)]
pub struct SubjectParts {
    /// The system's files in the order of `-f`, if it has several.
    pub(crate) paths: Vec<PathBuf>,
    /// The variants in the config file, each as a system without features.
    pub variants: BTreeMap<String, Arc<Subject>>,
    /// Whether the system is itself such a variant.
    pub(crate) is_variant: bool,
    /// Whether several paths were joined into this system, and it is named after one of them.
    pub(crate) is_joined: bool,
    /// Whether the system is an overlay with a name such as `dev`.
    pub(crate) is_development_overlay: bool,
    /// For a built-in system, the folder with the `features/` and `k8s/` of this program.
    pub(crate) built_ins_folder: Option<PathBuf>,
}

/// A system under test. Its manifests are rendered at most once.
#[derive(Debug)]
pub struct Subject {
    /// The system's name, features and paths.
    pub system: System,
    /// The config file, which describes the system's servers and images.
    pub config: Config,
    /// How the manifests are read, and what they and the features may access.
    pub options: LoadOptions,
    /// The paths of `--with`. They supply objects that the system lacks, such as Secrets.
    supplied_paths: Vec<PathBuf>,
    pub parts: SubjectParts,
    upgrade_from: Option<OldManifests>,
    run_applications: Option<RunApplications>,

    /// The system's manifests together with the objects of `--with`.
    applied_manifests: OnceCell<Rendered>,
    /// Every path that was rendered so far.
    rendered: Mutex<BTreeMap<PathBuf, Rendered>>,
    pub releases: OnceLock<Arc<Releases>>,
    /// The releases of each other path that was rendered, such as an overlay.
    other_releases: std::sync::Mutex<BTreeMap<PathBuf, Arc<Releases>>>,
    /// The Redis that still cannot be run after operators have created their objects. Until then it
    /// is `None`, and the list in `releases` applies.
    pub untested: Option<Vec<Untested>>,

    // Recorded while scenarios run.
    remarks: std::sync::Mutex<BTreeSet<Remark>>,
    inactive: std::sync::Mutex<InactiveObjects>,
    crashes: std::sync::Mutex<Vec<ExporterCrash>>,
    first_starts: std::sync::Mutex<FirstStarts>,
    pub(crate) start_history: StartHistory,
    pub(crate) shown_use: ShownUse,

    // Computed from the manifests on first use.
    predictions: OnceCell<Vec<Finding>>,
    /// The number of Redis and Sentinel pods.
    weight: OnceCell<usize>,
    needed: OnceCell<NeededManifests>,
    pub applications: OnceCell<Arc<ApplicationAnalysis>>,
    /// The applications that the user allows to run.
    pub workers: OnceCell<Arc<Workers>>,
    /// Which Redis is tested in the place of others that are configured alike. Unset if each Redis
    /// has its own run of every event.
    pub representatives: OnceLock<SetRepresentatives>,
}

impl Subject {
    /// A subject for tests, with the default config.
    pub fn sample(system: System) -> Arc<Self> {
        let options = LoadOptions::for_library();
        Arc::new(Self::unrendered(system, Vec::new(), None, Config::default(), options))
    }

    /// Creates a subject without rendering anything. `supplied_paths` are the paths of `--with`.
    pub(crate) fn configured(
        system: System,
        supplied_paths: Vec<PathBuf>,
        upgrade_from: Option<OldManifests>,
        config: Config,
        run_applications: Option<RunApplications>,
        options: LoadOptions,
        parts: SubjectParts,
    ) -> Arc<Self> {
        Arc::new(Self {
            run_applications,
            parts,
            ..Self::unrendered(system, supplied_paths, upgrade_from, config, options)
        })
    }

    /// Returns the same system with these manifests in place of the contents of its files.
    /// `old_set` replaces the manifests from before an upgrade.
    pub(super) fn with_manifests(
        &self,
        set: ManifestSet,
        old_set: Option<ManifestSet>,
        untested: Vec<Untested>,
    ) -> Arc<Self> {
        // The new subject must not read the files again, so its caches are filled in advance. Both
        // sets already include the objects of `--with`.
        let old =
            self.upgrade_from.clone().map(|old| OldManifests { has_supplied_objects: true, ..old });
        let mut rendered: BTreeMap<PathBuf, Rendered> = BTreeMap::new();
        if let Some(old) = &old
            && let Some(old_set) = old_set
        {
            rendered.insert(old.path.clone(), Ok(Arc::new(old_set)));
        }

        Arc::new(Self {
            applied_manifests: OnceCell::from(Ok(Arc::new(set))),
            rendered: Mutex::new(rendered),
            releases: self.releases.clone(),
            untested: Some(untested),
            run_applications: self.run_applications.clone(),
            parts: self.parts.clone(),
            remarks: self.remarks_with_kinds().into(),
            ..Self::unrendered(
                self.system.clone(),
                self.supplied_paths.clone(),
                old,
                self.config.clone(),
                self.options.clone(),
            )
        })
    }

    /// Creates a subject whose caches and records are all empty.
    fn unrendered(
        system: System,
        supplied_paths: Vec<PathBuf>,
        upgrade_from: Option<OldManifests>,
        config: Config,
        options: LoadOptions,
    ) -> Self {
        Self {
            untested: None,
            system,
            config,
            options,
            supplied_paths,
            parts: SubjectParts::default(),
            upgrade_from,
            applied_manifests: OnceCell::new(),
            rendered: Mutex::default(),
            releases: OnceLock::new(),
            other_releases: std::sync::Mutex::default(),
            remarks: std::sync::Mutex::default(),
            inactive: std::sync::Mutex::default(),
            crashes: std::sync::Mutex::default(),
            first_starts: std::sync::Mutex::default(),
            start_history: StartHistory::default(),
            shown_use: ShownUse::default(),
            predictions: OnceCell::new(),
            weight: OnceCell::new(),
            needed: OnceCell::new(),
            applications: OnceCell::new(),
            run_applications: None,
            workers: OnceCell::new(),
            representatives: OnceLock::new(),
        }
    }

    /// Adds a remark about the whole system to the report. It appears once, however many scenarios
    /// add it.
    pub fn remark(&self, remark: impl Into<Remark>) {
        lock(&self.remarks).insert(remark.into());
    }

    /// Records an object that has no effect on the target. All with one reason share a remark.
    pub(crate) fn record_inactive(&self, object: InactiveObject) {
        lock(&self.inactive).add(object);
    }

    /// Returns the remarks that were added, sorted.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let mut texts = Vec::from_iter(self.remarks_with_kinds().into_iter().map(|it| it.text));
        texts.dedup();
        texts
    }

    #[doc(hidden)]
    pub fn remarks_with_kinds(&self) -> BTreeSet<Remark> {
        let mut remarks = lock(&self.remarks).clone();
        remarks.extend(lock(&self.inactive).remarks().into_iter().map(Remark::from));
        remarks
    }

    /// Remembers a crash, so that later scenarios can leave the exporter out.
    pub(crate) fn record_crash(&self, crash: ExporterCrash) {
        let mut crashes = lock(&self.crashes);
        let is_known = crashes.iter().any(|known| {
            known.manifest_hashes == crash.manifest_hashes && known.exporter == crash.exporter
        });
        if !is_known {
            crashes.push(crash);
        }
    }

    /// Returns the crashes of exporters that scenarios have seen so far.
    pub(crate) fn crashes(&self) -> Vec<ExporterCrash> {
        lock(&self.crashes).clone()
    }

    /// Returns the state of the first deployment of this Redis in this repetition.
    pub(crate) fn first_start(
        &self,
        redis: Option<usize>,
        repetition: usize,
    ) -> Arc<Mutex<FirstStart>> {
        let mut first_starts = lock(&self.first_starts);
        Arc::clone(first_starts.entry((redis, repetition)).or_default())
    }

    /// Returns the manifests that are applied: the system's own, with the objects of `--with`.
    pub async fn manifests(&self) -> Rendered {
        let rendered = self.applied_manifests.get_or_init(|| async {
            let own = self.render(&self.system.manifests).await?;
            self.add_supplied_objects(own).await
        });
        rendered.await.clone()
    }

    /// Adds the objects of `--with` to a set. They replace objects of the same name, unless the set
    /// is a variant that changes those objects.
    pub(crate) async fn add_supplied_objects(&self, set: Arc<ManifestSet>) -> Rendered {
        if self.supplied_paths.is_empty() {
            return Ok(set);
        }

        let base = self.render(&self.system.manifests).await?;
        let mut combined = set.as_ref().clone();
        for path in &self.supplied_paths {
            let additions = self.render_supplied_path(path, &set).await?;
            for object in &additions.objects {
                let key = object.key();
                // If an overlay patches the Secret `redis`, for example, that patch is what it
                // tests. The supplied Secret must not undo it.
                if let Some(in_variant) = set.get(&key)
                    && let Some(in_base) = base.get(&key)
                    && in_variant.json != in_base.json
                {
                    continue;
                }
                match combined.objects.iter_mut().find(|existing| existing.key() == key) {
                    Some(existing) => *existing = object.clone(),
                    None => combined.objects.push(object.clone()),
                }
            }
        }

        self.infer_namespace(&mut combined);
        Ok(Arc::new(combined))
    }

    /// Renders a path of `--with`. Objects without a namespace get the one that was inferred for
    /// `set`.
    async fn render_supplied_path(&self, path: &Path, set: &ManifestSet) -> Rendered {
        let mut additions = self.render(path).await?;
        if let Some((namespace, evidence)) = set.inferred_namespace() {
            for object in &mut Arc::make_mut(&mut additions).objects {
                object.assume_namespace(namespace, evidence);
            }
        }
        Ok(additions)
    }

    /// Infers the namespace again for a set that includes the objects of `--with`, because the host
    /// names that reveal it may be in a supplied ConfigMap.
    fn infer_namespace(&self, set: &mut ManifestSet) {
        let releases = self.releases();
        let has_releases = releases.is_some_and(|releases| {
            !releases.has_no_rendered_chart() || !releases.declared.is_empty()
        });
        // A Helm release has a namespace already, and so do the objects if the user has given one.
        let is_namespace_known = has_releases || self.options.charts.namespace.is_some();
        if self.supplied_paths.is_empty() || is_namespace_known {
            return;
        }
        set.infer_namespace(releases.is_some_and(|releases| releases.is_kustomized));
    }

    /// Returns the applied objects that Redis needs, and a sentence on the unrelated objects if
    /// there are any.
    pub async fn needed(&self) -> NeededManifests {
        let needed = self.needed.get_or_init(|| async {
            let set = self.manifests().await?;
            let roles = Roles::of(&set);
            let applications = self.applications().await;
            let needed_by_redis = Arc::new(set.relevant(&roles).set);
            Ok((needed_by_redis, applications.describe_unrelated(&set, &roles)))
        });
        needed.await.clone()
    }

    /// Whether the system has a Redis that an operator must create, or has already created.
    pub fn needs_operator(&self) -> bool {
        let have_operators_run = self.untested.is_some();
        have_operators_run || self.untested().iter().any(|untested| untested.needs_operator)
    }

    /// Whether the user asked to run applications.
    pub fn runs_applications(&self) -> bool {
        self.run_applications.is_some()
    }

    /// Whether the user asked to run specific applications, by name.
    pub fn names_applications(&self) -> bool {
        self.run_applications.as_ref().is_some_and(|request| !request.names.is_empty())
    }

    /// Returns the applications that the user allows to run; none if the manifests cannot be read.
    pub async fn workers(&self) -> Arc<Workers> {
        Arc::clone(self.workers.get_or_init(|| self.find_workers()).await)
    }

    async fn find_workers(&self) -> Arc<Workers> {
        let Ok(set) = self.manifests().await else { return Arc::default() };
        let Some(request) = &self.run_applications else { return Arc::default() };
        Arc::new(Workers::find(&set, request))
    }

    /// Returns all applications in the manifests; none if the manifests cannot be read.
    pub async fn applications(&self) -> Arc<ApplicationAnalysis> {
        Arc::clone(self.applications.get_or_init(|| self.find_applications()).await)
    }

    async fn find_applications(&self) -> Arc<ApplicationAnalysis> {
        let Ok(set) = self.manifests().await else { return Arc::default() };
        Arc::new(ApplicationAnalysis::from_set(&set))
    }

    /// Returns the problems that the `check` command finds in the applied manifests without running
    /// them. Empty if they cannot be read.
    pub(crate) async fn predictions(&self) -> &[Finding] {
        self.predictions.get_or_init(|| self.check_manifests()).await
    }

    async fn check_manifests(&self) -> Vec<Finding> {
        let Ok(set) = self.manifests().await else { return Vec::new() };
        let applications = self.applications().await;
        rules::check(&ObjectIndex::new(&set), &Roles::of(&set), |redis| {
            self.config.usage(&applications, redis)
        })
    }

    /// Returns the applied manifests in the form in which suggested fixes are tried on them. `None`
    /// if they cannot be read.
    pub async fn trial_deployment(&self, redactor: &Redactor) -> Option<rules::TrialDeployment> {
        let set = self.manifests().await.ok()?;
        let applications = self.applications().await;
        Some(rules::TrialDeployment {
            name: self.system.name.clone(),
            roles: Roles::of(&set),
            set,
            applications,
            releases: self.releases.get().cloned().unwrap_or_default(),
            redactor: redactor.clone(),
        })
    }

    /// Returns the objects that Redis needs after an upgrade to the same manifests. They can differ
    /// from the installed ones, for example if a chart generates a new password each time. `None`
    /// if they are those of [`Self::needed`].
    pub async fn upgraded(&self) -> Option<ManifestSet> {
        let current = self.manifests().await.ok()?;
        let upgraded = match self.upgraded_over(&current).await {
            Ok(upgraded) => upgraded?,
            // A chart refuses the upgrade, so it gives no objects. The scenario that tests the
            // upgrade reports the error.
            Err(_) => ManifestSet::default(),
        };
        Some(upgraded.relevant(&Roles::of(&upgraded)).set)
    }

    /// Returns all objects as an upgrade over `old` applies them. `None` if they are those of
    /// [`Self::manifests`].
    pub(crate) async fn upgraded_over(
        &self,
        old: &ManifestSet,
    ) -> Result<Option<ManifestSet>, String> {
        let Ok(set) = self.manifests().await else { return Ok(None) };
        let Ok((needed, _)) = self.needed().await else { return Ok(None) };
        let Some(releases) = self.releases() else { return Ok(None) };

        let applications = self.applications().await;
        // A release is rendered again only if it has an object of Redis or of its clients.
        let mut related_keys = applications.client_objects(&set);
        related_keys.extend(needed.objects.iter().map(Object::key));

        Box::pin(releases.upgraded(&set, old, |object| related_keys.contains(&object.key()))).await
    }

    /// Returns the objects that Redis needs in the manifests from before an upgrade. `None` if the
    /// user named no such manifests.
    pub async fn old_manifests(&self) -> Option<Rendered> {
        let rendered = self.all_old_manifests().await?;
        Some(rendered.map(|set| Arc::new(set.relevant(&Roles::of(&set)).set)))
    }

    /// Like [`Self::old_manifests`], but returns all objects.
    pub(crate) async fn all_old_manifests(
        &self,
    ) -> Option<Result<ManifestSet, Arc<ManifestError>>> {
        let old = self.upgrade_from.as_ref()?;
        Some(self.render_old(old).await)
    }

    async fn render_old(&self, old: &OldManifests) -> Result<ManifestSet, Arc<ManifestError>> {
        let mut set = self.render(&old.path).await?.as_ref().clone();
        if !old.has_supplied_objects {
            for path in &self.supplied_paths {
                let additions = self.render_supplied_path(path, &set).await?;
                set.objects.retain(|object| additions.get(&object.key()).is_none());
                set.objects.extend(additions.objects.iter().cloned());
            }
        }
        self.infer_namespace(&mut set);
        Ok(set)
    }

    /// Whether the applied manifests were made from a Docker Compose file.
    pub async fn is_of_compose(&self) -> bool {
        self.manifests().await.is_ok_and(|set| set.objects.iter().any(Object::is_of_compose))
    }

    /// Returns a unique name for each Redis, in the order of the manifests. Empty if they cannot be
    /// read.
    pub async fn redis(&self) -> Vec<String> {
        let Ok((set, _)) = self.needed().await else { return Vec::new() };
        let containers: Vec<ContainerId> =
            Roles::of(&set).redis.into_iter().map(|redis| redis.server.id).collect();
        containers.iter().map(|id| unique_name(id, &containers)).collect()
    }

    /// Returns the number of pods with Redis or a Sentinel, at least 1. It measures the load that a
    /// deployment of the system puts on the machine.
    pub async fn weight(&self) -> usize {
        *self.weight.get_or_init(|| self.count_server_pods()).await
    }

    async fn count_server_pods(&self) -> usize {
        let Ok((set, _)) = self.needed().await else { return 1 };
        let roles = Roles::of(&set);

        // Several servers may be in the same pod, so each workload counts once.
        let replicas_by_workload: BTreeMap<_, _> =
            roles.servers().map(|server| (&server.id.workload, server.replicas)).collect();
        let pods: u64 =
            replicas_by_workload.into_values().map(|replicas| replicas.unwrap_or(1)).sum();
        usize::try_from(pods).unwrap_or(usize::MAX).max(1)
    }

    /// Whether the system is a single release, chart or kustomization.
    pub(crate) fn is_applied_at_once(&self) -> bool {
        let declared_releases = self.releases().map_or(0, |releases| releases.declared.len());
        if declared_releases > 0 {
            return declared_releases == 1;
        }
        let kind = DeploymentCandidate::from_path(&self.system.manifests, &self.options).kind;
        matches!(kind, CandidateKind::Chart | CandidateKind::Kustomization)
    }

    /// Returns the paths of the manifests, as `verify` takes them.
    pub fn paths(&self) -> &[PathBuf] {
        if self.parts.paths.is_empty() {
            std::slice::from_ref(&self.system.manifests)
        } else {
            &self.parts.paths
        }
    }

    /// Registers the secrets in the system's Helm values, custom features and variants with the
    /// redactor, and the private values of its manifests. It includes only what is rendered.
    pub fn register_secrets(&self, redactor: &Redactor) {
        redactor.learn_names([self.system.name.as_str()]);
        self.options.charts.register_secrets(redactor, self.options.root());
        if self.config.systems.own.contains_key(&self.system.name) {
            for document in &self.system.documents {
                document.register_secrets(redactor);
            }
        }
        if let Some(releases) = self.releases() {
            releases.register_secrets(redactor);
        }
        for releases in lock(&self.other_releases).values() {
            releases.register_secrets(redactor);
        }
        // A scenario may apply only the objects of Redis, while its report is also about clients.
        if let Some(Ok(set)) = self.applied_manifests.get() {
            set.register_private_values(redactor, self.options.root());
        }
        for variant in self.parts.variants.values() {
            variant.register_secrets(redactor);
        }
    }

    /// Returns the sorted names of the variants in the config file and the overlays in the tree.
    pub fn variant_names(&self) -> Vec<String> {
        let mut names: BTreeSet<String> = self.parts.variants.keys().cloned().collect();

        let overlays = self.system.tree.join("overlays");
        if let Ok(entries) = overlays.under(self.options.root()).read_dir() {
            let folders = entries.flatten().filter(|entry| entry.path().is_dir());
            names.extend(folders.map(|entry| entry.file_name().to_string_lossy().into_owned()));
        }
        names.into_iter().collect()
    }

    /// Looks up a variant: first in the config file, then among the overlays of the tree. The name
    /// `compose` also finds a Compose file near the manifests.
    pub async fn variant(&self, name: &str) -> Variant {
        if let Some(variant) = self.parts.variants.get(name) {
            return Variant::Overlay(variant.system.manifests.clone(), variant.manifests().await);
        }

        let overlay = self.overlay_path(name);
        if overlay.under(self.options.root()).is_dir() {
            let rendered = match self.render_overlay(&overlay).await {
                Ok(set) => self.add_supplied_objects(set).await,
                Err(error) => Err(error),
            };
            return Variant::Overlay(overlay, rendered);
        }

        if name == "compose"
            && let Some(project) = self.compose_project().await
        {
            return project;
        }
        Variant::Derived
    }

    /// Renders an overlay.
    ///
    /// If the base manifests do not build, the run may have repaired them in a copy. An overlay on
    /// top of them fails for the same error, so it gets the same repairs. If it needs any other
    /// repair, its error is returned.
    async fn render_overlay(&self, path: &Path) -> Rendered {
        let rendered = self.render(path).await;
        if rendered.is_ok() || self.build_repairs().is_empty() {
            return rendered;
        }

        let loaded = Box::pin(self.load_repaired_copy(&[path.to_owned()])).await;
        if let Ok((_, releases)) = &loaded
            && releases.repaired.iter().all(|repair| self.has_build_repair(repair))
        {
            self.cache_loaded(path, loaded).await;
        }

        // This reads the cache, which holds either the repaired overlay or the error from above.
        self.render(path).await
    }

    async fn load_repaired_copy(&self, paths: &[PathBuf]) -> LoadResult {
        let options = &self.options;
        let deployment = DeploymentCandidate::from_paths(paths, options).load(options).await;
        deployment.reload_from_repaired_copy(OnBuildError::RepairCopy, options).await.loaded
    }

    fn has_build_repair(&self, repair: &BuildRepair) -> bool {
        self.build_repairs().iter().any(|known| known.place == repair.place)
    }

    /// Returns the errors that were repaired in the copy of the manifests on which scenarios run.
    /// Empty if they run on the user's own files.
    pub(crate) fn repaired_errors(&self) -> Vec<Finding> {
        let start_errors =
            self.start_history.repaired_faults().into_iter().map(rules::mark_repaired_in_copy);
        let build_errors = self.build_repairs().iter().map(rules::repaired_build_finding);
        build_errors.chain(start_errors).collect()
    }

    /// Returns the changes that were made in a copy of the manifests so that they build.
    pub fn build_repairs(&self) -> &[BuildRepair] {
        self.releases().map_or(&[], |releases| &releases.repaired)
    }

    /// Loads the Compose file near the manifests, if there is one.
    ///
    /// A Compose service with `build` has no image to run. It gets the image of the container that
    /// has the same port in the Kubernetes manifests.
    async fn compose_project(&self) -> Option<Variant> {
        let root = self.options.root();
        let folder = folders_near(&self.system.tree, root).into_iter().find(|folder| {
            folder.under(root).is_dir() && !compose::files_of(folder, root).is_empty()
        })?;

        let set = self.manifests().await.unwrap_or_default();
        let images = images_by_port(&set);
        let files = compose::files_of(&folder, root);
        let project = compose::load(&files, &images, &self.options.trust).transpose()?;

        let rendered = project.map(|(set, _)| Arc::new(set)).map_err(Arc::new);
        Some(Variant::Overlay(folder, rendered))
    }

    /// Returns the Helm releases of the system. `None` until its manifests are rendered.
    pub fn releases(&self) -> Option<&Releases> {
        self.releases.get().map(Arc::as_ref)
    }

    /// Returns the Helm releases of a variant that the user wrote. `None` until it is rendered.
    pub(crate) fn releases_of_variant(&self, name: &str) -> Option<Arc<Releases>> {
        match self.parts.variants.get(name) {
            Some(variant) => variant.releases.get().cloned(),
            None => lock(&self.other_releases).get(&self.overlay_path(name)).cloned(),
        }
    }

    fn overlay_path(&self, name: &str) -> PathBuf {
        self.system.tree.join("overlays").join(name)
    }

    /// Returns the objects that may be a Redis but cannot be run.
    pub fn untested(&self) -> &[Untested] {
        if let Some(untested) = &self.untested {
            return untested;
        }
        self.releases().map_or(&[], |releases| &releases.untested)
    }

    /// Renders the manifests at a path, or returns the result of an earlier call.
    pub async fn render(&self, path: &Path) -> Rendered {
        // Held while rendering: scenarios that want the same set wait for the one that renders it.
        let mut cache = self.rendered.lock().await;
        if let Some(cached) = cache.get(path) {
            return cached.clone();
        }

        let loaded = Box::pin(self.load(path)).await;
        let rendered = self.store_releases_and_take_set(path, loaded);
        cache.insert(path.to_path_buf(), rendered.clone());
        rendered
    }

    async fn load(&self, path: &Path) -> LoadResult {
        let options = &self.options;
        if path == self.system.manifests && self.paths().len() > 1 {
            return DeploymentCandidate::from_paths(self.paths(), options)
                .load(options)
                .await
                .loaded;
        }
        ManifestSet::load_with_releases(path, options).await
    }

    /// Loads the manifests into the cache. If they fail to build with an error that has a known
    /// repair, loads a repaired copy instead.
    pub async fn load_with_repairs(&self) {
        let loaded = Box::pin(self.load_repaired_copy(self.paths())).await;
        self.cache_loaded(&self.system.manifests, loaded).await;
    }

    /// Caches manifests that were loaded elsewhere, so that the path is not rendered again.
    pub async fn cache_loaded(&self, path: &Path, loaded: LoadResult) {
        let mut cache = self.rendered.lock().await;
        cache.insert(path.to_owned(), self.store_releases_and_take_set(path, loaded));
    }

    /// Returns the loaded manifests, and stores their Helm releases.
    fn store_releases_and_take_set(&self, path: &Path, loaded: LoadResult) -> Rendered {
        let has_variants = self.parts.is_variant || !self.parts.variants.is_empty();
        let is_chart =
            || DeploymentCandidate::from_path(path, &self.options).kind == CandidateKind::Chart;
        let (set, releases) = match loaded {
            // Values such as `enabled: false` may turn off every object of a chart. That is no
            // error if there are variants, because another one may turn them on.
            Err(ManifestError::Empty { .. }) if has_variants && is_chart() => {
                (ManifestSet::default(), Releases::default())
            }
            loaded => loaded.map_err(Arc::new)?,
        };

        if path == self.system.manifests {
            self.releases.get_or_init(|| Arc::new(releases));
        } else {
            lock(&self.other_releases).insert(path.to_owned(), Arc::new(releases));
        }
        Ok(Arc::new(set))
    }
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Names a Redis by its workload, and also by its container if the workload has several.
fn unique_name(id: &ContainerId, all_redis: &[ContainerId]) -> String {
    let in_same_workload = all_redis.iter().filter(|other| other.workload == id.workload).count();
    if in_same_workload > 1 {
        format!("{}, container {}", id.workload, id.name)
    } else {
        id.workload.to_string()
    }
}

/// Maps each container port in the set to the image of its container.
fn images_by_port(set: &ManifestSet) -> BTreeMap<u16, String> {
    let mut images = BTreeMap::new();
    for container in set.workloads().flat_map(|workload| workload.containers()) {
        let Some(image) = container.json["image"].as_str() else { continue };
        for port in container.ports() {
            images.insert(port, image.to_owned());
        }
    }
    images
}
