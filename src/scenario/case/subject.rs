//! What is tried: a system, its rendered manifests and their variants, each rendered once a run.

use super::{sets::Sets, starts::Starts};
use crate::{
    base::{redact::Redactor, root::Under as _},
    config_file::Config,
    manifest::{
        BuildRepair, Index, LoadOptions, ManifestError, ManifestSet, Object, Place, Releases,
        Roles, Untested,
        applications::{Applications, RunApplications, Workers},
        compose,
        inventory::{Candidate, Kind, OnBuildError},
        neighbourhood,
        roles::ContainerId,
    },
    plan::spec::System,
    rules,
    targets::WithoutProgram,
    verdicts::{Cause, finding::Finding, survival::Survival},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, PoisonError},
};
use tokio::sync::{Mutex, OnceCell};

/// A rendered set, or why there is none.
pub type Rendered = Result<Arc<ManifestSet>, Arc<ManifestError>>;

/// What Redis needs of a rendered set, and what is left alone in one sentence.
pub(super) type Needed = Result<(Arc<ManifestSet>, Option<String>), Arc<ManifestError>>;

/// A variant that a feature names, such as `emptydir`.
#[derive(Clone, Debug)]
pub enum Variant {
    /// The config file has a variant of that name, or the tree an overlay.
    Overlay(PathBuf, Rendered),
    /// The tree has none: the step makes it by a change of the set.
    Derived,
}

/// An exporter that was seen to crash.
#[derive(Clone, Debug)]
pub(crate) struct Crash {
    /// The hashes of the set in which it crashed; in another variant it may run.
    pub(crate) manifests: BTreeMap<String, String>,
    pub(crate) exporter: WithoutProgram,
    pub(crate) cause: Cause,
    pub(crate) places: Vec<Place>,
}

/// How the first deployment of a Redis went. The scenario that deploys it holds the lock.
#[derive(Clone, Debug, Default)]
pub(crate) enum FirstStart {
    #[default]
    Open,
    /// Each event needs its own deployment.
    Done,
    /// No master took writes. The row, the message and its lines hold for every event.
    Failed(Box<Survival>, String, Vec<Place>),
}

/// By the index of the Redis and the repetition.
type FirstStarts = BTreeMap<(Option<usize>, usize), Arc<Mutex<FirstStart>>>;

/// The manifests that run before an upgrade.
#[derive(Clone, Debug)]
pub(crate) struct OldManifests {
    pub(crate) path: PathBuf,
    /// They hold their own version of the objects of `--with`.
    pub(crate) is_supplied: bool,
}

/// What a system has besides one path.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts {
    /// Its files in the order of `-f`, if it has several.
    pub(crate) paths: Vec<PathBuf>,
    /// Those of the config file, each as a system without features.
    pub(crate) variants: BTreeMap<String, Arc<Subject>>,
    /// It is such a variant.
    pub(crate) is_variant: bool,
    /// Several paths form it, and it is named after one of them.
    pub(crate) is_joined: bool,
}

/// A system whose manifests are rendered at most once.
#[derive(Debug)]
pub struct Subject {
    /// The system.
    pub system: System,
    /// What the config file says about its servers and images.
    pub(crate) config: Config,
    /// How its manifests are read, and what they and its features may reach.
    pub(crate) options: LoadOptions,
    /// Manifests that supply what the system's own do not contain, such as Secrets.
    with: Vec<PathBuf>,
    pub(crate) parts: Parts,
    old: Option<OldManifests>,
    supplied: OnceCell<Rendered>,
    rendered: Mutex<BTreeMap<PathBuf, Rendered>>,
    releases: OnceLock<Arc<Releases>>,
    /// Replaces the list of `releases`, once operators have run.
    untested: Option<Vec<Untested>>,
    remarks: std::sync::Mutex<BTreeSet<String>>,
    crashes: std::sync::Mutex<Vec<Crash>>,
    first_starts: std::sync::Mutex<FirstStarts>,
    pub(crate) starts: Starts,
    predictions: OnceCell<Vec<Finding>>,
    weight: OnceCell<usize>,
    needed: OnceCell<Needed>,
    applications: OnceCell<Arc<Applications>>,
    run_applications: Option<RunApplications>,
    workers: OnceCell<Arc<Workers>>,
    /// Unset if each Redis has its own run of every event.
    pub(crate) sets: OnceLock<Sets>,
}

impl Subject {
    /// Nothing is rendered yet. `with` supplies what the system's own manifests do not contain.
    pub(crate) fn configured(
        system: System,
        with: Vec<PathBuf>,
        old: Option<OldManifests>,
        config: Config,
        run_applications: Option<RunApplications>,
        options: LoadOptions,
        parts: Parts,
    ) -> Arc<Self> {
        Arc::new(Self {
            run_applications,
            parts,
            ..Self::unrendered(system, with, old, config, options)
        })
    }

    /// The same system with these sets in place of what its files hold.
    pub(super) fn with_sets(
        &self,
        set: ManifestSet,
        old_set: Option<ManifestSet>,
        untested: Vec<Untested>,
    ) -> Arc<Self> {
        let old = self.old.clone().map(|old| OldManifests { is_supplied: true, ..old });
        let rendered = old
            .iter()
            .zip(old_set)
            .map(|(old, set)| (old.path.clone(), Ok(Arc::new(set))))
            .collect();
        Arc::new(Self {
            supplied: OnceCell::from(Ok(Arc::new(set))),
            rendered: Mutex::new(rendered),
            releases: self.releases.clone(),
            untested: Some(untested),
            run_applications: self.run_applications.clone(),
            parts: self.parts.clone(),
            remarks: BTreeSet::from_iter(self.remarks()).into(),
            ..Self::unrendered(
                self.system.clone(),
                self.with.clone(),
                old,
                self.config.clone(),
                self.options.clone(),
            )
        })
    }

    fn unrendered(
        system: System,
        with: Vec<PathBuf>,
        old: Option<OldManifests>,
        config: Config,
        options: LoadOptions,
    ) -> Self {
        Self {
            untested: None,
            system,
            config,
            options,
            with,
            parts: Parts::default(),
            old,
            supplied: OnceCell::new(),
            rendered: Mutex::default(),
            releases: OnceLock::new(),
            remarks: std::sync::Mutex::default(),
            crashes: std::sync::Mutex::default(),
            first_starts: std::sync::Mutex::default(),
            starts: Starts::default(),
            predictions: OnceCell::new(),
            weight: OnceCell::new(),
            needed: OnceCell::new(),
            applications: OnceCell::new(),
            run_applications: None,
            workers: OnceCell::new(),
            sets: OnceLock::new(),
        }
    }

    /// Something that the reader must know of the system as a whole; said once, however many
    /// scenarios see it.
    pub fn remark(&self, remark: impl Into<String>) {
        self.remarks.lock().unwrap_or_else(PoisonError::into_inner).insert(remark.into());
    }

    /// All of these.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        self.remarks.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// Remembers a crash, so that later scenarios can leave the exporter out.
    pub(crate) fn record_crash(&self, crash: Crash) {
        let mut crashes = self.crashes.lock().unwrap_or_else(PoisonError::into_inner);
        if !crashes
            .iter()
            .any(|known| (&known.manifests, &known.exporter) == (&crash.manifests, &crash.exporter))
        {
            crashes.push(crash);
        }
    }

    pub(crate) fn first_start(
        &self,
        redis: Option<usize>,
        repetition: usize,
    ) -> Arc<Mutex<FirstStart>> {
        Arc::clone(
            self.first_starts
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .entry((redis, repetition))
                .or_default(),
        )
    }

    /// The crashes that were recorded.
    pub(crate) fn crashes(&self) -> Vec<Crash> {
        self.crashes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The set that is applied.
    pub async fn manifests(&self) -> Rendered {
        self.supplied
            .get_or_init(|| async { self.supply(self.render(&self.system.manifests).await?).await })
            .await
            .clone()
    }

    /// The set with the objects of `--with`. They replace those of the same name, unless the set is
    /// a variant that changes them.
    pub(crate) async fn supply(&self, set: Arc<ManifestSet>) -> Rendered {
        if self.with.is_empty() {
            return Ok(set);
        }
        let (base, mut supplied) =
            (self.render(&self.system.manifests).await?, set.as_ref().clone());
        for path in &self.with {
            for object in &self.render_beside(path, &set).await?.objects {
                let key = object.key();
                if set
                    .get(&key)
                    .zip(base.get(&key))
                    .is_some_and(|(variant, base)| variant.json != base.json)
                {
                    continue;
                }
                match supplied.objects.iter_mut().find(|known| known.key() == key) {
                    Some(known) => *known = object.clone(),
                    None => supplied.objects.push(object.clone()),
                }
            }
        }
        self.infer_namespace(&mut supplied);
        Ok(Arc::new(supplied))
    }

    /// The objects of a path of `--with`. Those without a namespace get the one that was inferred
    /// for the set.
    async fn render_beside(&self, path: &Path, set: &ManifestSet) -> Rendered {
        let mut with = self.render(path).await?;
        if let Some((namespace, evidence)) = set.inferred_namespace() {
            for object in &mut Arc::make_mut(&mut with).objects {
                object.assume_namespace(namespace, evidence);
            }
        }
        Ok(with)
    }

    /// Infers the namespace of a set with the objects of `--with`: the host names may be in a
    /// supplied ConfigMap.
    fn infer_namespace(&self, set: &mut ManifestSet) {
        let has_releases = self
            .releases()
            .is_some_and(|releases| !releases.is_empty() || !releases.declared.is_empty());
        if !self.with.is_empty() && !has_releases && self.options.charts.namespace.is_none() {
            set.infer_namespace(self.releases().is_some_and(|releases| releases.is_kustomized));
        }
    }

    /// Of the set that is applied what its Redis needs, and what has nothing to do with it in one
    /// sentence.
    pub async fn needed(&self) -> Needed {
        let needed = self.needed.get_or_init(|| async {
            let set = self.manifests().await?;
            let (roles, applications) = (Roles::of(&set), self.applications().await);
            Ok((Arc::new(set.relevant(&roles).set), applications.unrelated(&set, &roles)))
        });
        needed.await.clone()
    }

    /// Whether it has a Redis that only a running operator makes, or that one has made.
    pub(crate) fn needs_operator(&self) -> bool {
        self.untested.is_some() || self.untested().iter().any(|untested| untested.needs_operator)
    }

    pub(crate) fn runs_applications(&self) -> bool {
        self.run_applications.is_some()
    }

    pub(crate) fn names_applications(&self) -> bool {
        self.run_applications.as_ref().is_some_and(|request| !request.names.is_empty())
    }

    /// The applications that the user lets run; none if the set cannot be read.
    pub(crate) async fn workers(&self) -> Arc<Workers> {
        let find = async || {
            Some(Workers::find(
                self.manifests().await.ok()?.as_ref(),
                self.run_applications.as_ref()?,
            ))
        };
        Arc::clone(
            self.workers.get_or_init(async || Arc::new(find().await.unwrap_or_default())).await,
        )
    }

    /// The applications of the whole set; none if it cannot be read.
    pub(crate) async fn applications(&self) -> Arc<Applications> {
        let read = async || {
            Arc::new(
                self.manifests().await.map(|set| Applications::of_set(&set)).unwrap_or_default(),
            )
        };
        Arc::clone(self.applications.get_or_init(read).await)
    }

    /// What `check` finds in the set that is applied; nothing if it cannot be read.
    pub(crate) async fn predictions(&self) -> &[Finding] {
        let predict = async || {
            let (Ok(set), applications) = (self.manifests().await, self.applications().await)
            else {
                return Vec::new();
            };
            rules::check(&Index::of(&set), &Roles::of(&set), |redis| {
                self.config.usage(&applications, redis)
            })
        };
        self.predictions.get_or_init(predict).await
    }

    /// The set that is applied, for advice to be tried on; `None` if it cannot be read.
    pub(crate) async fn reader(&self, redactor: &Redactor) -> Option<rules::Reader> {
        let (set, applications) = (self.manifests().await.ok()?, self.applications().await);
        let (name, releases) =
            (self.system.name.clone(), self.releases.get().cloned().unwrap_or_default());
        Some(rules::Reader {
            name,
            roles: Roles::of(&set),
            set,
            applications,
            releases,
            redactor: redactor.clone(),
        })
    }

    /// What Redis needs after an upgrade to the same manifests; `None` if that is [`Self::needed`].
    /// It is empty if a chart refuses: the event `upgrade` reports why.
    pub(crate) async fn upgraded(&self) -> Option<ManifestSet> {
        let set = self
            .upgraded_over(self.manifests().await.ok()?.as_ref())
            .await
            .transpose()?
            .unwrap_or_default();
        Some(set.relevant(&Roles::of(&set)).set)
    }

    /// The whole set as an upgrade over `old` applies it; `None` if that is [`Self::manifests`].
    pub(crate) async fn upgraded_over(
        &self,
        old: &ManifestSet,
    ) -> Result<Option<ManifestSet>, String> {
        let (Ok(set), Ok((needed, _)), Some(releases)) =
            (self.manifests().await, self.needed().await, self.releases())
        else {
            return Ok(None);
        };
        let applications = self.applications().await;
        let keys: BTreeSet<_> = needed
            .objects
            .iter()
            .map(Object::key)
            .chain(applications.client_objects(&set))
            .collect();
        Box::pin(releases.upgraded(&set, old, |object| keys.contains(&object.key()))).await
    }

    /// What Redis needs of the manifests that run before an upgrade; `None` if none were named.
    pub(crate) async fn old(&self) -> Option<Rendered> {
        Some(self.old_as_written().await?.map(|set| Arc::new(set.relevant(&Roles::of(&set)).set)))
    }

    pub(crate) async fn old_as_written(&self) -> Option<Result<ManifestSet, Arc<ManifestError>>> {
        let OldManifests { path, is_supplied } = self.old.as_ref()?;
        let whole = async {
            let mut set = self.render(path).await?.as_ref().clone();
            for path in self.with.iter().filter(|_| !is_supplied) {
                let with = self.render_beside(path, &set).await?;
                set.objects.retain(|object| with.get(&object.key()).is_none());
                set.objects.extend(with.objects.iter().cloned());
            }
            self.infer_namespace(&mut set);
            Ok(set)
        };
        Some(whole.await)
    }

    /// Whether the set that is applied was made from a Docker Compose file.
    pub async fn is_of_compose(&self) -> bool {
        self.manifests().await.is_ok_and(|set| set.objects.iter().any(Object::is_of_compose))
    }

    /// The Redis of the set that is applied, in its order, each by a name of its own; none where
    /// the set cannot be read.
    pub async fn redis(&self) -> Vec<String> {
        let Ok((set, _)) = self.needed().await else { return Vec::new() };
        let all: Vec<ContainerId> =
            Roles::of(&set).redis.into_iter().map(|redis| redis.server.id).collect();
        let several =
            |id: &ContainerId| all.iter().filter(|other| other.workload == id.workload).count() > 1;
        all.iter()
            .map(|id| {
                if several(id) {
                    format!("{}, container {}", id.workload, id.name)
                } else {
                    id.workload.to_string()
                }
            })
            .collect()
    }

    /// How many pods have Redis or a Sentinel, at least one: so much of a machine a scenario takes
    /// that deploys it.
    pub async fn weight(&self) -> usize {
        *self.weight.get_or_init(|| self.weigh()).await
    }

    async fn weigh(&self) -> usize {
        let Ok((set, _)) = self.needed().await else { return 1 };
        let roles = Roles::of(&set);
        // Several may be in the same pod.
        let pods: BTreeMap<_, _> =
            roles.servers().map(|server| (&server.id.workload, server.replicas)).collect();
        let all: u64 = pods.into_values().map(|replicas| replicas.unwrap_or(1)).sum();
        usize::try_from(all).unwrap_or(usize::MAX).max(1)
    }

    /// Whether it is one release, chart or kustomization.
    pub(crate) fn is_applied_at_once(&self) -> bool {
        match self.releases().map_or(0, |releases| releases.declared.len()) {
            0 => matches!(
                Candidate::named(&self.system.manifests, &self.options).kind,
                Kind::Chart | Kind::Kustomization
            ),
            releases => releases == 1,
        }
    }

    /// The paths of its manifests, as `verify` takes them.
    pub(crate) fn paths(&self) -> &[PathBuf] {
        if self.parts.paths.is_empty() {
            std::slice::from_ref(&self.system.manifests)
        } else {
            &self.parts.paths
        }
    }

    /// Makes the secrets among its Helm values known, and those of its variants, as far as they are
    /// rendered.
    pub(crate) fn teach_secrets(&self, redactor: &Redactor) {
        self.options.charts.teach_secrets(redactor, self.options.root());
        if self.config.systems.own.contains_key(&self.system.name) {
            self.system.documents.iter().for_each(|document| document.teach_secrets(redactor));
        }
        self.releases().into_iter().for_each(|releases| releases.teach_secrets(redactor));
        self.parts.variants.values().for_each(|variant| variant.teach_secrets(redactor));
    }

    /// The variants of the config file, and the overlays of the tree.
    pub(crate) fn variant_names(&self) -> Vec<String> {
        let folders = self
            .system
            .tree
            .join("overlays")
            .under(self.options.root())
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .filter(|entry| entry.path().is_dir());
        let overlays = folders.map(|entry| entry.file_name().to_string_lossy().into_owned());
        self.parts
            .variants
            .keys()
            .cloned()
            .chain(overlays)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    /// The variant of that name in the config file, or else the overlay, if the tree has one.
    pub async fn variant(&self, name: &str) -> Variant {
        if let Some(variant) = self.parts.variants.get(name) {
            return Variant::Overlay(variant.system.manifests.clone(), variant.manifests().await);
        }
        let overlay = self.system.tree.join("overlays").join(name);
        if overlay.under(self.options.root()).is_dir() {
            let rendered = async { self.supply(self.render_overlay(&overlay).await?).await }.await;
            return Variant::Overlay(overlay, rendered);
        }
        let compose = if name == "compose" { self.compose_project().await } else { None };
        compose.unwrap_or(Variant::Derived)
    }

    /// An overlay on manifests that were repaired gets the same repairs, and no other.
    async fn render_overlay(&self, path: &Path) -> Rendered {
        let rendered = self.render(path).await;
        if rendered.is_ok() || self.build_repairs().is_empty() {
            return rendered;
        }
        let is_reported = |repair: &BuildRepair| {
            self.build_repairs().iter().any(|known| known.place == repair.place)
        };
        let options = &self.options;
        let loaded = Box::pin(async {
            Candidate::named(path, options)
                .load(options)
                .await
                .repaired(OnBuildError::RepairCopy, options)
                .await
        })
        .await
        .loaded;
        if loaded.as_ref().is_ok_and(|(_, releases)| releases.repaired.iter().all(is_reported)) {
            self.take(path, loaded).await;
        }
        self.render(path).await
    }

    /// The errors that the copy of the manifests, on which scenarios run, does not have. Empty if
    /// they run on the user's own.
    pub(crate) fn repaired_errors(&self) -> Vec<Finding> {
        let of_start = self.starts.repaired_faults().into_iter().map(rules::repaired_in_copy);
        self.build_repairs().iter().map(rules::repaired_build).chain(of_start).collect()
    }

    /// What was changed in a copy of the manifests to make them build.
    pub(crate) fn build_repairs(&self) -> &[BuildRepair] {
        self.releases().map_or(&[], |releases| &releases.repaired)
    }

    /// The Compose file beside the manifests. Services that it builds run the images of the
    /// manifests.
    async fn compose_project(&self) -> Option<Variant> {
        let root = self.options.root();
        let folder = neighbourhood(&self.system.tree, root).into_iter().find(|folder| {
            folder.under(root).is_dir() && !compose::files_of(folder, root).is_empty()
        })?;
        let set = self.manifests().await.unwrap_or_default();
        let mut images = BTreeMap::new();
        for container in set.workloads().flat_map(|workload| workload.containers()) {
            images.extend(
                container
                    .ports()
                    .into_iter()
                    .filter_map(|port| Some((port, container.json["image"].as_str()?.to_owned()))),
            );
        }
        let project =
            compose::load(&compose::files_of(&folder, root), &images, &self.options.trust)
                .transpose()?;
        Some(Variant::Overlay(folder, project.map(|(set, _)| Arc::new(set)).map_err(Arc::new)))
    }

    /// What became of the releases of the system's manifests, once they are rendered.
    pub(crate) fn releases(&self) -> Option<&Releases> {
        self.releases.get().map(Arc::as_ref)
    }

    /// What may be a Redis and cannot run.
    pub(crate) fn untested(&self) -> &[Untested] {
        self.untested
            .as_ref()
            .or(self.releases().map(|releases| &releases.untested))
            .map_or(&[], Vec::as_slice)
    }

    /// A set given by its path.
    pub async fn render(&self, path: &Path) -> Rendered {
        // Held while rendering: scenarios that want the same set wait for the one that renders it.
        let mut rendered = self.rendered.lock().await;
        if let Some(known) = rendered.get(path) {
            return known.clone();
        }
        let set = self.keep_releases(path, Box::pin(self.load(path)).await);
        rendered.insert(path.to_path_buf(), set.clone());
        set
    }

    async fn load(&self, path: &Path) -> Result<(ManifestSet, Releases), ManifestError> {
        let options = &self.options;
        if path == self.system.manifests && self.paths().len() > 1 {
            return Candidate::of_paths(self.paths(), options).load(options).await.loaded;
        }
        ManifestSet::load_with_releases(path, options).await
    }

    /// Takes what the inventory has loaded for a path.
    pub(crate) async fn take(
        &self,
        path: &Path,
        loaded: Result<(ManifestSet, Releases), ManifestError>,
    ) {
        self.rendered.lock().await.insert(path.to_owned(), self.keep_releases(path, loaded));
    }

    fn keep_releases(
        &self,
        path: &Path,
        loaded: Result<(ManifestSet, Releases), ManifestError>,
    ) -> Rendered {
        let has_other_forms = self.parts.is_variant || !self.parts.variants.is_empty();
        let (set, releases) = match loaded {
            // Values may turn off all that a chart has.
            Err(ManifestError::Empty { .. })
                if has_other_forms && Candidate::named(path, &self.options).kind == Kind::Chart =>
            {
                (ManifestSet::default(), Releases::default())
            }
            loaded => loaded.map_err(Arc::new)?,
        };
        if path == self.system.manifests {
            self.releases.get_or_init(|| Arc::new(releases));
        }
        Ok(Arc::new(set))
    }
}
