//! Reduces a rendered deployment to the parts that matter for Redis.
//!
//! The result has the digests by which `gate` compares two versions, and the arguments with which
//! `verify` runs one of them.
//!
//! A plain deployment is tested only with events. A system also has guarantees.

use super::{
    digest::digest,
    inputs::{self, FileDigests, RunInput},
    runbook,
    side::{ComparedSide, RenderedDeployment, render_variants},
    version::VersionCheckout,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Place, Releases, RemarkKind, Roles, Workload,
    applications::ApplicationAnalysis, compose, inventory::DeploymentCandidate, is_manifest_name,
    operator, pointer,
};
use redis_conformance_observation::events::Event;
use redis_conformance_plan::{
    config_file::{Config, PathLimits},
    spec::{Document, Guarantee, Scenario},
};
use redis_conformance_scenario::{
    case::{Case, Subject},
    selection::Selection,
};
use redis_conformance_survival::run::{peers, why_event_cannot_happen};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The labels that change with each release of an application.
const VERSION_LABELS: [&str; 2] = ["app.kubernetes.io/version", "helm.sh/chart"];

/// The objects of each variant of a system, by its name. `None` if it cannot be rendered.
type RenderedVariants = BTreeMap<String, Option<Arc<ManifestSet>>>;

/// One version of a deployment or system.
#[derive(Clone, Debug)]
pub(super) struct DeploymentState {
    /// The digest of each thing that a run depends on. An edit has an effect if it changes one.
    pub(super) run_inputs: BTreeMap<RunInput, String>,
    /// A digest of all `run_inputs`.
    pub(super) content_digest: String,
    /// The key for cached results. It adds the features and all line numbers to the content,
    /// because cached findings point to lines.
    pub(super) cache_digest: String,
    /// A digest of what affects a run besides the needed objects: the settings of the config file,
    /// the clients, the variants, the programs and the files that steps read.
    pub(super) surroundings_digest: String,
    /// The objects that Redis needs.
    pub(super) needed_objects: ManifestSet,
    /// The objects that an upgrade starts from: the needed ones, the clients with their variables,
    /// and the Secrets that a chart may look up.
    pub(super) objects_before_upgrade: ManifestSet,
    /// The name of the system, or the last of the paths.
    pub(super) name: String,
    /// The paths that were read, as arguments of `verify`.
    pub(super) paths: Vec<String>,
    /// Additional files from outside these paths, for `--with`.
    pub(super) extra_files: Vec<PathBuf>,
    /// For a variant of a chart, the additional `--set` arguments.
    pub(super) set_arguments: Vec<String>,
    /// For a variant of a chart, the additional `--values` file.
    pub(super) values_file: Option<PathBuf>,
    /// The flags with which `verify` reads the paths. They are `Some` only if the paths are the
    /// manifests of a system or of its variant, on which the events run.
    pub(super) system_flags: Option<Selection>,
    /// Whether `verify` runs the guarantees of a system. Otherwise it runs the events on the paths.
    pub(super) has_guarantees: bool,
    /// The files that its scenarios can read.
    pub(super) readable_files: FileDigests,
    /// The code of the programs that its runs start in place of images.
    pub(super) program_files: FileDigests,
    /// The files that its variants are made from, and those that its shell steps use.
    pub(super) required_files: BTreeSet<PathBuf>,
    /// The objects of the variants that its scenarios use.
    pub(super) variants: BTreeMap<String, Arc<ManifestSet>>,
    /// The files that the objects were rendered from. `None` for the guarantees of a system.
    pub(super) candidate: Option<DeploymentCandidate>,
    /// A digest of the needed objects, both as an installation and as an upgrade applies them.
    pub(super) objects_digest: String,
    /// The workloads that run Redis.
    pub(super) redis_workloads: BTreeSet<String>,
    /// The PersistentVolumeClaims, or Compose volumes, that these workloads mount.
    pub(super) claims: BTreeSet<String>,
    /// The Redis workloads whose own settings and whose clients all show that they are caches. The
    /// value is whether the workload saves snapshots.
    pub(super) evident_caches: BTreeMap<ObjectKey, bool>,
    /// The objects that Redis needs and the deployment does not have.
    pub(super) missing_objects: BTreeSet<ObjectKey>,
    /// The needed objects as an upgrade applies them, if that differs from an installation.
    pub(super) objects_after_upgrade: Option<ManifestSet>,
    /// All objects and releases of the deployment.
    pub(super) rendered: RenderedDeployment,
    /// The clients of Redis in the deployment, and their connections.
    pub(super) applications: Arc<ApplicationAnalysis>,
}

impl DeploymentState {
    /// Computes the state of a rendered deployment. Returns `None` if the deployment has no Redis
    /// that can run on the target, which is the environment of the run.
    ///
    /// A `candidate` is a group of files that is tested as a plain deployment. With one, only the
    /// events run, even if the files are the manifests of a system.
    pub(super) async fn from_rendered(
        side: &ComparedSide<'_>,
        rendered: &RenderedDeployment,
        candidate: Option<&DeploymentCandidate>,
    ) -> Option<Self> {
        let RenderedDeployment { subject, manifests: all_objects } = rendered;
        let has_guarantees = is_system(subject) && candidate.is_none();
        let roles = Roles::of(all_objects);
        let custom_resources = operator_resources(side, rendered);
        let variants =
            if has_guarantees { render_variants(subject).await } else { BTreeMap::new() };
        let has_redis =
            !roles.redis.is_empty() || !custom_resources.is_empty() || may_have_redis(&variants);
        if !has_redis {
            return None;
        }

        let mut needed = all_objects.relevant(&roles);
        let applications = subject.applications().await;
        add_resources(&mut needed.set, &custom_resources, all_objects);
        let upgraded = subject.upgraded().await;

        // A new image tag or version label of a client normally does not count as a difference.
        // It does for guarantees, which may judge any field. It also does if an upgrade changes a
        // Secret: the client then restarts, and may get another password than Redis has.
        let must_compare_all_fields = candidate.is_none()
            || upgraded.as_ref().is_some_and(|set| has_other_secrets(set, &needed.set));
        let comparable = |set: &ManifestSet| {
            if must_compare_all_fields { set.clone() } else { without_versions(set, &applications) }
        };
        let as_installed = significant_hashes(comparable(&needed.set.with_lifecycle_annotations()));
        let as_upgraded = upgraded.as_ref().map(|set| significant_hashes(comparable(set)));
        let mut run_inputs = object_inputs(&as_installed, as_upgraded.as_ref());
        let objects_digest = digest(&run_inputs);

        // The workers are those clients that a run starts.
        let workers = subject.workers().await;
        let client_fingerprint = ApplicationAnalysis::from_set(&comparable(all_objects))
            .fingerprint()
            + &workers.fingerprint();
        let started = if has_guarantees { all_objects.as_ref() } else { &needed.set };
        let program_files = code_of_programs(side, [started, &workers.set], &variants);
        let step_files = if has_guarantees {
            FilesOfSteps::find(side, rendered, &variants).await
        } else {
            FilesOfSteps::default()
        };
        // The fingerprint leaves version labels out. But a network policy may select a client by
        // such a label, and a new version then shows as one more failing connection.
        let clients = digest((client_fingerprint, failing_connection_count(&applications)));
        let mut surroundings = step_files.inputs;
        surroundings.push((RunInput::Settings, side.settings_digest()));
        let paths = verify_paths(subject, candidate);
        let redis_workloads = redis_names(&roles, &custom_resources);
        if !has_guarantees {
            for redis in &redis_workloads {
                let limits = limits_of_redis(&subject.config, &paths, &needed.set, redis);
                surroundings.extend(
                    limits.iter().map(|entry| (RunInput::Settings, digest((redis, entry)))),
                );
            }
        }
        surroundings.push((RunInput::Clients, clients));
        surroundings.extend(variant_inputs(&variants));
        for (file, hash) in &program_files {
            surroundings.push((RunInput::File(file.clone()), hash.clone()));
        }
        let surroundings_digest = digest(&surroundings);

        for (input, part) in surroundings {
            run_inputs.entry(input).or_default().push_str(&part);
        }
        let content_digest = digest(&run_inputs);
        let cache_digest = Self::digest_with_lines(
            &digest((&content_digest, side.programs.digest())),
            rendered,
            &needed.set,
            &applications,
            has_guarantees,
            side.version,
        );

        Some(Self {
            run_inputs,
            content_digest,
            cache_digest,
            surroundings_digest,
            objects_digest,
            name: verify_name(subject, candidate, &paths),
            candidate: candidate_of_events(subject, candidate),
            paths,
            extra_files: candidate.map_or_default(|candidate| candidate.supporting_files.clone()),
            set_arguments: Vec::new(),
            values_file: None,
            system_flags: None,
            has_guarantees,
            readable_files: step_files.readable,
            program_files,
            required_files: step_files.required,
            variants: variants.into_iter().filter_map(|(name, set)| Some((name, set?))).collect(),
            redis_workloads,
            claims: claims_of_redis(&roles, all_objects),
            evident_caches: evident_caches(&roles, &applications),
            objects_before_upgrade: objects_before_upgrade(all_objects, &needed.set, &applications),
            missing_objects: needed.missing,
            needed_objects: needed.set,
            objects_after_upgrade: upgraded,
            rendered: rendered.clone(),
            applications,
        })
    }

    /// Returns the digest of the [`CacheKey`].
    fn digest_with_lines(
        content_digest: &str,
        rendered: &RenderedDeployment,
        needed_objects: &ManifestSet,
        applications: &ApplicationAnalysis,
        has_guarantees: bool,
        version: &VersionCheckout,
    ) -> String {
        let RenderedDeployment { subject, manifests: all_objects } = rendered;
        let connections = &applications.connections;

        // The features of a system do not run if it is tested as a plain deployment.
        let is_system_as_plain_deployment = is_system(subject) && !has_guarantees;
        let mut features = Vec::new();
        if !is_system_as_plain_deployment {
            for document in &subject.system.documents {
                features.push(digest_of_feature(document, version));
            }
        }

        let objects_read = if has_guarantees { all_objects.as_ref() } else { needed_objects };
        let remark_kinds = objects_read.remark_kinds();
        let places = objects_read
            .objects
            .iter()
            .flat_map(Object::all_places)
            .chain(remark_kinds.iter().map(|(place, _)| place))
            .chain(connections.iter().map(|connection| &connection.place))
            .chain(subject.releases().into_iter().flat_map(Releases::places_of_values));
        let needed = &needed_objects.objects;
        digest(CacheKey {
            content: content_digest,
            features: &features,
            config_maps: objects_read.of_kind("ConfigMap").map(Object::hash).collect(),
            fields: needed.iter().map(|object| object.places.keys().collect()).collect(),
            facts: needed.iter().map(Object::facts_fingerprint).collect(),
            remark_kinds: remark_kinds.iter().map(|(_, kind)| kind).collect(),
            connections: connections
                .iter()
                .map(|connection| (&connection.clients[..], &*connection.setting))
                .collect(),
            values: subject.releases().map(Releases::value_texts),
            lines: places.map(|place| portable_place(place, version)).collect(),
        })
    }

    /// Returns the scenarios of its guarantees, except those that have no steps yet.
    pub(super) fn cases(&self) -> Vec<Case> {
        let repetitions = 1;
        Case::of(std::slice::from_ref(&self.rendered.subject), repetitions, |_, scenario| {
            self.has_guarantees && !scenario.steps.is_empty()
        })
    }

    /// Whether the Redis workload of this name has one pod, and no replica or Sentinel beside it.
    ///
    /// If `name` is `None` or names no Redis, as the id of a guarantee does, the answer is whether
    /// that is true of every Redis.
    pub(super) fn is_single_pod(&self, name: Option<&str>) -> bool {
        let roles = Roles::of(&self.needed_objects);
        let cannot_fail_over =
            |redis| why_event_cannot_happen(&roles, redis, Event::Failover).is_some();
        let named = roles
            .redis
            .iter()
            .find(|redis| Some(redis.server.id.workload.to_string().as_str()) == name);
        match named {
            Some(redis) => cannot_fail_over(redis),
            None => !roles.redis.is_empty() && roles.redis.iter().all(cannot_fail_over),
        }
    }

    /// Whether the files do not build, so that the objects come from a repaired copy.
    pub(super) fn is_repaired_copy(&self) -> bool {
        !self.rendered.subject.build_repairs().is_empty()
    }

    /// Returns the `limits` of this version's config file that cover a Redis workload.
    pub(super) fn limits_for(&self, redis: &str) -> Vec<&PathLimits> {
        limits_of_redis(&self.rendered.subject.config, &self.paths, &self.needed_objects, redis)
    }

    /// Marks this as the manifests of a system or its variant, which `verify` reads with `flags`.
    pub(super) fn into_system_manifests(self, name: &str, flags: Selection) -> Self {
        Self { name: name.to_owned(), system_flags: Some(flags), ..self }
    }

    /// Returns the arguments of `verify` that add its files and values.
    pub(super) fn arguments(&self) -> Vec<String> {
        let with = self.extra_files.iter().map(|file| format!("--with={}", file.display()));
        let switches = self.set_arguments.iter().map(|switch| format!("--set={switch}"));
        let values = self.values_file.iter().map(|file| format!("--values={}", file.display()));
        with.chain(switches).chain(values).collect()
    }

    /// Returns for each Redis workload a digest of everything that decides its results. It leaves
    /// out the objects that only unrelated servers need.
    pub(super) fn digests_by_redis(&self) -> BTreeMap<String, String> {
        let mut digests = BTreeMap::<String, String>::new();
        for set in [&self.needed_objects].into_iter().chain(&self.objects_after_upgrade) {
            let roles = Roles::of(set);
            for redis in &roles.redis {
                // Narrow the roles to this Redis and those that it may replicate with.
                let group = peers(&roles, redis);
                let mut group_roles = roles.clone();
                group_roles
                    .redis
                    .retain(|other| group.iter().any(|(peer, _)| peer.id == other.server.id));

                let hashes = set.relevant(&group_roles).set.with_lifecycle_annotations().hashes();
                let workload = redis.server.id.workload.to_string();
                // The digest of an upgrade is appended to that of the installation.
                digests
                    .entry(workload)
                    .or_default()
                    .push_str(&digest((hashes, &self.surroundings_digest)));
            }
        }
        digests
    }
}

/// Returns the code of the programs under `images:` that run for these objects and variants.
fn code_of_programs(
    side: &ComparedSide<'_>,
    started: [&ManifestSet; 2],
    variants: &RenderedVariants,
) -> FileDigests {
    let mut code = FileDigests::new();
    for objects in started {
        code.extend(side.programs.code_for(objects));
    }
    for objects in variants.values().flatten() {
        code.extend(side.programs.code_for(objects));
    }

    // Manifests may lie beside a program. They are compared by their objects.
    code.retain(|file, _| !is_manifest_name(file) || !side.has_input(file));
    code
}

/// The files that the scenarios of a system use.
#[derive(Default)]
struct FilesOfSteps {
    /// The files that the steps can read.
    readable: FileDigests,
    /// The files of the variants and of the shell steps, relative to the top of the repository.
    required: BTreeSet<PathBuf>,
    /// The digests of all objects, files and settings that the steps can read.
    inputs: Vec<(RunInput, String)>,
}

impl FilesOfSteps {
    async fn find(
        side: &ComparedSide<'_>,
        rendered: &RenderedDeployment,
        variants: &RenderedVariants,
    ) -> Self {
        let subject = &rendered.subject;
        let shell_files = runbook::shell_files(subject, side.version, &side.listing_options);
        let variant_names = Vec::from_iter(variants.keys());
        let variant_files =
            inputs::variant_sources(subject, &variant_names, side.version, &side.listing_options)
                .await;

        let readable = inputs::file_digests(subject, side.version, &shell_files);
        let required = shell_files
            .required
            .union(&variant_files)
            .filter_map(|file| side.version.path_in_repository(file))
            .collect();

        // Steps may read any object. The features are left out here, because they are compared
        // scenario by scenario.
        let objects = significant_hashes(rendered.manifests.with_lifecycle_annotations());
        let settings = subject.config.step_settings_text(&subject.system.name);
        let mut inputs = Vec::from_iter(object_inputs(&objects, None));
        inputs
            .extend(readable.clone().into_iter().map(|(file, hash)| (RunInput::File(file), hash)));
        inputs.push((RunInput::Settings, digest(settings)));
        Self { readable, required, inputs }
    }
}

/// Everything that a cached verdict depends on. That includes line numbers, because its findings
/// point to lines.
#[derive(Hash)]
struct CacheKey<'a> {
    content: &'a str,
    features: &'a [String],
    /// The hash of each ConfigMap with its blank lines, which move the lines of its settings.
    config_maps: Vec<String>,
    /// The JSON pointers of the fields of each needed object.
    fields: Vec<Vec<&'a String>>,
    /// The other facts about each needed object, such as the bind mounts of a Compose service.
    facts: Vec<String>,
    remark_kinds: Vec<&'a RemarkKind>,
    /// The clients and the setting of each connection.
    connections: Vec<(&'a [String], &'a str)>,
    /// The user's values for each chart. The flag is true for a `--set-string`.
    values: Option<Vec<Vec<(String, bool)>>>,
    /// The file, line and column of everything that a finding may point to.
    lines: Vec<(&'a Path, u64, u64)>,
}

/// Returns the file, line and column of a place, without the temporary folder.
fn portable_place<'p>(place: &'p Place, version: &VersionCheckout) -> (&'p Path, u64, u64) {
    (version.portable_path(&place.file), place.line, place.column)
}

fn digest_of_feature(document: &Document, version: &VersionCheckout) -> String {
    let Document { name, path, guarantees } = document;
    let guarantees: Vec<String> =
        guarantees.iter().map(|guarantee| digest_of_guarantee(guarantee, version)).collect();
    digest((name, version.portable_path(path), guarantees))
}

fn digest_of_guarantee(guarantee: &Guarantee, version: &VersionCheckout) -> String {
    let Guarantee { id, promise, reasoning, scenarios } = guarantee;
    let scenarios: Vec<String> =
        scenarios.iter().map(|scenario| digest_of_scenario(scenario, version)).collect();
    digest((id, promise, reasoning, scenarios))
}

fn digest_of_scenario(scenario: &Scenario, version: &VersionCheckout) -> String {
    let Scenario { name, place, steps, tags } = scenario;
    let mut step_digests = Vec::new();
    for (index, (step, role)) in steps.with_roles().enumerate() {
        let source_lines = scenario.source_lines(index);
        let lines: Vec<_> = source_lines
            .iter()
            .map(|line| (line.with_keyword(), portable_place(&line.place, version)))
            .collect();
        let rows = step.table.as_ref().map(|table| &table.rows);
        step_digests.push(digest((lines, role, step.ty, &step.value, &step.docstring, rows)));
    }
    digest((name, portable_place(place, version), step_digests, tags))
}

/// Whether the config file declares the subject as a system.
fn is_system(subject: &Subject) -> bool {
    subject.config.systems.sources.contains_key(&subject.system.name)
}

/// Returns the custom resources from which an operator makes a Redis. Empty on the local target,
/// which runs no operators.
fn operator_resources<'r>(
    side: &ComparedSide<'_>,
    rendered: &'r RenderedDeployment,
) -> Vec<&'r Object> {
    if side.request.selection.is_local {
        return Vec::new();
    }
    // Rendering lists such resources as untested, because they have no pods without the operator.
    let untested = rendered.subject.untested();
    untested.iter().filter_map(|untested| untested.resource(&rendered.manifests)).collect()
}

/// Whether a variant has a Redis. One that cannot be read may have one.
fn may_have_redis(variants: &RenderedVariants) -> bool {
    variants.values().any(|set| set.as_ref().is_none_or(|set| !Roles::of(set).redis.is_empty()))
}

/// As in `verify`, an entry covers a tested path, or the file that defines the workload.
fn limits_of_redis<'c>(
    config: &'c Config,
    tested_paths: &[String],
    objects: &ManifestSet,
    redis: &str,
) -> Vec<&'c PathLimits> {
    let mut paths: Vec<&Path> = tested_paths.iter().map(Path::new).collect();
    for object in &objects.objects {
        if object.key().to_string() == redis {
            paths.push(object.place.file.as_path());
        }
    }
    config.limits_at(&paths)
}

/// Adds the custom resources, and the objects that they name, to the `needed` objects.
fn add_resources(needed: &mut ManifestSet, resources: &[&Object], all_objects: &ManifestSet) {
    for &resource in resources {
        for object in operator::referenced_objects(resource, &all_objects.objects).chain([resource])
        {
            if needed.get(&object.key()).is_none() {
                needed.objects.push(object.clone());
            }
        }
    }
}

fn has_other_secrets(upgraded: &ManifestSet, installed: &ManifestSet) -> bool {
    secret_hashes(upgraded) != secret_hashes(installed)
}

fn secret_hashes(set: &ManifestSet) -> BTreeSet<String> {
    set.of_kind("Secret").map(Object::hash).collect()
}

/// Counts the connections of clients that are known to fail.
fn failing_connection_count(applications: &ApplicationAnalysis) -> usize {
    applications.connections.iter().filter(|connection| connection.fault.is_some()).count()
}

/// Returns the hash of each object, without the blank lines of the config files in ConfigMaps.
fn significant_hashes(mut set: ManifestSet) -> BTreeMap<String, String> {
    for object in set.objects.iter_mut().filter(|object| object.kind() == "ConfigMap") {
        let entries = object.json.get_mut("data").and_then(Value::as_object_mut);
        for (name, content) in entries.into_iter().flatten() {
            if Path::new(name).extension().is_some_and(|extension| extension == "conf")
                && let Value::String(text) = content
            {
                *text = inputs::without_blank_lines(text);
            }
        }
    }
    set.hashes()
}

/// Returns a digest of each object, as an installation and as an upgrade apply it. Both maps hold
/// hashes by the key of the object. `upgraded` is `None` if an upgrade applies the same objects.
fn object_inputs(
    installed: &BTreeMap<String, String>,
    upgraded: Option<&BTreeMap<String, String>>,
) -> BTreeMap<RunInput, String> {
    let upgraded = upgraded.unwrap_or(installed);
    installed
        .keys()
        .chain(upgraded.keys())
        .map(|key| (RunInput::Object(key.clone()), digest((installed.get(key), upgraded.get(key)))))
        .collect()
}

fn variant_inputs(variants: &RenderedVariants) -> impl Iterator<Item = (RunInput, String)> {
    variants.iter().map(|(name, set)| {
        let hashes = set.as_ref().map(|set| significant_hashes(set.with_lifecycle_annotations()));
        (RunInput::Variant(name.clone()), digest(hashes))
    })
}

fn verify_paths(subject: &Subject, candidate: Option<&DeploymentCandidate>) -> Vec<String> {
    let paths = candidate.map_or(subject.paths(), |candidate| candidate.paths.as_slice());
    paths.iter().map(|path| path.display().to_string()).collect()
}

/// Returns the last path of a candidate, or else the name of the subject.
fn verify_name(
    subject: &Subject,
    candidate: Option<&DeploymentCandidate>,
    paths: &[String],
) -> String {
    match paths.last() {
        Some(path) if candidate.is_some() => path.clone(),
        _ => subject.system.name.clone(),
    }
}

/// Returns the files of a deployment that is tested with events, or `None` for a system.
fn candidate_of_events(
    subject: &Subject,
    surveyed: Option<&DeploymentCandidate>,
) -> Option<DeploymentCandidate> {
    if surveyed.is_some() || is_system(subject) {
        return surveyed.cloned();
    }
    Some(DeploymentCandidate::from_paths(subject.paths(), &subject.options))
}

fn redis_names(roles: &Roles, resources: &[&Object]) -> BTreeSet<String> {
    let workloads = roles.redis.iter().map(|redis| redis.server.id.workload.to_string());
    workloads.chain(resources.iter().map(|resource| resource.key().to_string())).collect()
}

fn claims_of_redis(roles: &Roles, set: &ManifestSet) -> BTreeSet<String> {
    roles.redis.iter().flat_map(|redis| claims(set, &redis.server.id.workload)).collect()
}

fn evident_caches(roles: &Roles, applications: &ApplicationAnalysis) -> BTreeMap<ObjectKey, bool> {
    let mut caches = BTreeMap::new();
    for redis in &roles.redis {
        if applications.evident_cache(redis).is_some() {
            let saves_snapshots = !redis.server.config.saves().is_empty();
            caches.insert(redis.server.id.workload.clone(), saves_snapshots);
        }
    }
    caches
}

/// Returns the objects that an upgrade starts from: the needed ones, the clients and all Secrets.
fn objects_before_upgrade(
    all_objects: &ManifestSet,
    needed: &ManifestSet,
    applications: &ApplicationAnalysis,
) -> ManifestSet {
    let mut keys = applications.client_objects(all_objects);
    keys.extend(needed.objects.iter().chain(all_objects.of_kind("Secret")).map(Object::key));

    let objects = all_objects.objects.iter().filter(|object| keys.contains(&object.key()));
    ManifestSet::of(objects.cloned().collect())
}

/// Returns the objects without the fields that each release of an application changes and no event
/// uses: the image tags of clients, and the version labels outside the pods that run.
fn without_versions(set: &ManifestSet, applications: &ApplicationAnalysis) -> ManifestSet {
    let mut objects = Vec::new();
    for object in &set.objects {
        let mut json = object.json.clone();
        if !["Pod", "Namespace"].contains(&object.kind()) {
            remove_version_labels(&mut json, "/metadata/labels");
        }
        if let Some(client) = Workload::of(object)
            && applications.is_pure_client(&object.key())
        {
            remove_version_labels(&mut json, "/spec/template/metadata/labels");
            strip_image_tags(&mut json, client);
        }
        objects.push(Object::made(json, object.place.clone()));
    }
    ManifestSet::of(objects)
}

fn remove_version_labels(json: &mut Value, labels_pointer: &str) {
    for label in VERSION_LABELS {
        pointer::remove(json, &pointer::join(labels_pointer, label));
    }
}

/// Removes the tags and digests of all images in `json`, which is a copy of the workload's JSON.
pub(super) fn strip_image_tags(json: &mut Value, workload: Workload<'_>) {
    for container in workload.containers() {
        let image = without_tag(container.json["image"].as_str().unwrap_or_default());
        pointer::set(json, &format!("{}/image", container.pointer), image.into());
    }
}

/// Returns the name of an image without its tag and its digest.
pub(super) fn without_tag(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    match image.rsplit_once(':') {
        // A colon before a slash begins the port of a registry.
        Some((name, tag)) if !tag.contains('/') => name,
        _ => image,
    }
}

/// Returns the claims of a workload's pods, by the names that they have in a cluster or in Docker.
pub(super) fn claims(set: &ManifestSet, key: &ObjectKey) -> Vec<String> {
    let Some(workload) = set.get(key).and_then(Workload::of) else { return Vec::new() };
    let object = workload.object;

    let mut names = Vec::new();
    for (_, volume) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
        if let Some(Value::String(name)) = volume.pointer("/persistentVolumeClaim/claimName") {
            names.push(name.clone());
        }
    }
    for (_, template) in object.items_at("/spec/volumeClaimTemplates") {
        if let Some(Value::String(name)) = template.pointer("/metadata/name") {
            names.push(format!("{name}-{}", key.name));
        }
    }

    let in_cluster = |name: &str| format!("claim {}/{name}", key.namespace);
    names.iter().map(|name| compose_volume(set, name).unwrap_or_else(|| in_cluster(name))).collect()
}

/// Returns the Compose volume that a claim stands for, if any.
fn compose_volume(set: &ManifestSet, claim_name: &str) -> Option<String> {
    let claim = set.of_kind("PersistentVolumeClaim").find(|claim| claim.name() == claim_name)?;
    let volume = claim.json["metadata"]["annotations"].get(compose::VOLUME_ANNOTATION)?;
    Some(volume.as_str()?.to_owned())
}
