//! Judges a repair by the rendered objects before and after it: nothing is weakened, and nothing
//! else changes.
//!
//! The *subject* of a finding is the object that it is about, such as a StatefulSet.
//!
//! This module is called the *guard*. It either rejects a repair and gives the reason, or accepts
//! it and lists the risks to existing data and the steps to take before the rollout. Each function
//! of [`risk`] looks for one such risk, and returns a warning for the user if it applies.

#[cfg(test)]
mod tests;

use super::risk;
use redis_conformance_base::products;
use redis_conformance_manifest::{
    Container, Difference, ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload,
    applications::is_for_readers,
    roles::{Redis, Server, Volume},
};
use redis_conformance_verdicts::finding::Correction;
use serde_json::Value;
use std::collections::BTreeSet;

/// Settings that decide who may log in.
const LOGIN_SETTINGS: [&str; 7] =
    ["requirepass", "user", "aclfile", "tls-port", "tls-auth-clients", "protected-mode", "bind"];

/// The kinds of objects that a repair may add.
const ADDABLE_KINDS: [&str; 3] = ["PersistentVolumeClaim", "ConfigMap", "PodDisruptionBudget"];

/// The fields of a workload that a [`Correction`] may change. Either the guard judges their
/// effects, or they cannot affect data or access.
const UNDERSTOOD_FIELDS: [&str; 9] = [
    "resources",
    "startupProbe",
    "readinessProbe",
    "livenessProbe",
    "image",
    "replicas",
    "strategy",
    "terminationGracePeriodSeconds",
    "volumeClaimTemplates",
];

/// The length of the hash that Kustomize appends to the name of a generated ConfigMap.
const KUSTOMIZE_HASH_LENGTH: usize = 10;

/// The guard's notes about a repair that it accepts.
#[derive(Debug, Default)]
pub struct AcceptedRepair {
    /// The workloads that the repair may change.
    pub workloads: BTreeSet<String>,
    /// Warnings on how the repair can harm existing data, such as a lower `maxmemory`. A test run
    /// has no such data.
    pub risks: Vec<String>,
    /// Warnings on how the repair changes the data that Redis starts with, such as a new `dir`. A
    /// test rollout may miss that, because the old manifests may not even start.
    pub initial_data_changes: Vec<String>,
    /// Steps to take once before the rollout.
    pub preparations: Vec<String>,
    /// The warnings from the first two lists that [`Self::cautions`] leaves out. They are about
    /// files from before the repair, and this Redis starts on a volume that cannot have any.
    needless_warnings: Vec<String>,
}

impl AcceptedRepair {
    /// Returns the warnings that a report prints with its advice.
    pub(super) fn cautions(&self) -> Vec<String> {
        self.risks
            .iter()
            .chain(&self.initial_data_changes)
            .filter(|warning| !self.needless_warnings.contains(warning))
            .cloned()
            .collect()
    }
}

/// Judges a change that was made for a finding about `subject`.
///
/// # Errors
/// The reason why the change must be dropped.
pub fn judge(
    before: &ManifestSet,
    after: &ManifestSet,
    subject: &str,
) -> Result<AcceptedRepair, String> {
    let after = with_old_names(before, after);
    let old_index = ObjectIndex::new(before);
    let new_index = ObjectIndex::new(&after);
    let old = AnalyzedSet::new(&old_index);
    let new = AnalyzedSet::new(&new_index);
    reject_sentinels_of_cluster(&old, subject)?;

    let repaired_servers = old.servers_related_to(subject);
    let mut accepted = AcceptedRepair {
        workloads: repaired_servers.iter().map(|server| server.id.workload.to_string()).collect(),
        ..AcceptedRepair::default()
    };
    for difference in before.differences(&after) {
        if !is_allowed(&difference, &old, &repaired_servers, subject) {
            let key = &difference.key;
            return Err(format!("it would change {key}"));
        }
        accepted.initial_data_changes.extend(risk::file_no_longer_removed(&difference));
    }

    reject_changes_to_other_containers(&old, &new, &repaired_servers, subject)?;
    judge_effects(&old, &new, accepted)
}

/// Rejects any repair of Sentinels that have a workload of their own and watch a Redis Cluster.
fn reject_sentinels_of_cluster(old: &AnalyzedSet<'_>, subject: &str) -> Result<(), String> {
    for sentinel in &old.roles.sentinels {
        let server = &sentinel.server;
        if server.id.workload.to_string() != subject || old.runs_redis(&server.id.workload) {
            continue;
        }

        let mut clusters = old.roles.redis.iter().filter(|redis| redis.is_cluster());
        if let Some(cluster) = clusters.find(|redis| server.names_as_master(&redis.server)) {
            return Err(format!(
                "these Sentinels watch {}, a Cluster, which fails over by itself; remove them",
                cluster.server.id.workload
            ));
        }
    }
    Ok(())
}

/// Whether a repair of `subject` and its servers may make this difference to the objects. A
/// difference with an empty JSON pointer adds or removes a whole object.
fn is_allowed(
    difference: &Difference,
    old: &AnalyzedSet<'_>,
    repaired_servers: &[&Server],
    subject: &str,
) -> bool {
    let Difference { key, pointer, .. } = difference;
    let is_whole_object = pointer.is_empty();
    let existed = difference.before.is_some();

    match key.kind.as_str() {
        "NetworkPolicy" => false,
        // Only a config file or a script in a Secret may change.
        "Secret" => existed && (pointer.ends_with(".conf") || pointer.ends_with(".sh")),
        kind if is_whole_object => !existed && ADDABLE_KINDS.contains(&kind),
        // `reject_changes_to_other_containers` compares the containers that read a ConfigMap.
        "ConfigMap" => true,
        // The Helm values in Flux's and Argo CD's objects may change. They are judged by the
        // objects that the chart renders from them.
        // For Flux, that is `/spec/values`.
        "HelmRelease" => pointer.split('/').nth(2) == Some("values"),
        "Application" => pointer.split('/').any(|token| token == "helm"),
        _ => {
            // A chart annotates its pods with a checksum of their config, to make them restart.
            let is_checksum = pointer.contains("/annotations/checksum");
            is_checksum || key.to_string() == subject || old.belongs_to(repaired_servers, key)
        }
    }
}

/// Rejects a repair that changes a container other than the servers under repair, their init
/// containers, or a Job that is the subject.
fn reject_changes_to_other_containers(
    old: &AnalyzedSet<'_>,
    new: &AnalyzedSet<'_>,
    repaired_servers: &[&Server],
    subject: &str,
) -> Result<(), String> {
    for container in old.set.manifests.workloads().flat_map(|workload| workload.containers()) {
        let key = container.workload.object.key();
        let is_under_repair = repaired_servers.iter().any(|server| {
            server.id.workload == key && (container.init || server.id.pointer == container.pointer)
        });
        let is_subject_job = key.kind == "Job" && key.to_string() == subject;
        if is_under_repair || is_subject_job {
            continue;
        }

        let is_unchanged = new
            .container_named(&key, container.name())
            .is_some_and(|changed| old.fingerprint(&container) == new.fingerprint(&changed));
        if !is_unchanged {
            return Err(format!("it would change container {} of {key}", container.name()));
        }
    }
    Ok(())
}

/// Whether [`judge_correction`] knows what effects this correction can have.
pub(super) fn understands(correction: &Correction) -> bool {
    match correction {
        Correction::Setting { name, .. } => {
            let is_about_access = LOGIN_SETTINGS.contains(&name.as_str())
                || ["port", "tls-", "acl-", "enable-"].iter().any(|start| name.starts_with(start));
            !is_about_access
        }
        Correction::Field { object, pointer, value } => match object.kind.as_str() {
            "PersistentVolumeClaim" | "PodDisruptionBudget" => pointer.starts_with("/spec/"),
            "Service" => {
                pointer == "/spec/type" && value.as_ref().is_none_or(|kind| *kind == "ClusterIP")
            }
            "Deployment" | "StatefulSet" | "DaemonSet" | "Pod" => {
                pointer.split('/').any(|name| UNDERSTOOD_FIELDS.contains(&name))
            }
            _ => false,
        },
    }
}

/// Judges a [`Correction`]: a change that gives a setting or field the value that a failed step of
/// a scenario expected. It may affect any workload. The error is the reason why the change must be
/// dropped.
pub(super) fn judge_correction(
    before: &ManifestSet,
    after: &ManifestSet,
) -> Result<AcceptedRepair, String> {
    let old_index = ObjectIndex::new(before);
    let new_index = ObjectIndex::new(after);
    let old = AnalyzedSet::new(&old_index);
    let new = AnalyzedSet::new(&new_index);

    let mut accepted = AcceptedRepair::default();
    for difference in before.differences(after) {
        let key = &difference.key;
        let count_api_errors =
            |set: &ManifestSet| set.get(key).map(|object| object.refusals().len());
        if count_api_errors(after) > count_api_errors(before) {
            return Err(format!("the API server would refuse {key}"));
        }
        accepted.risks.extend(risk::changed_claim(&difference));
    }

    for old_redis in &old.roles.redis {
        let Some(new_redis) = new.redis(&old_redis.server) else { continue };
        let old_limit = old_redis.memory_limit(old.set);
        let new_limit = new_redis.memory_limit(new.set);
        accepted.risks.extend(risk::lower_memory_limit(old_limit, new_limit));
        accepted.risks.extend(risk::changed_image(old_redis, new_redis));
    }
    judge_effects(&old, &new, accepted)
}

/// Rejects a change that weakens a server. Otherwise adds its risks for the data to `accepted`.
fn judge_effects(
    old: &AnalyzedSet<'_>,
    new: &AnalyzedSet<'_>,
    mut accepted: AcceptedRepair,
) -> Result<AcceptedRepair, String> {
    for old_server in old.roles.servers() {
        let workload = &old_server.id.workload;
        let new_server = new.roles.servers().find(|server| is_same_server(server, old_server));
        let Some(new_server) = new_server else {
            return Err(format!("{workload} would run no server"));
        };
        if let Some(aspect) = weakened_aspect(old, old_server, new, new_server) {
            return Err(format!("it would weaken {aspect} of {workload}"));
        }
    }

    for old_redis in &old.roles.redis {
        let Some(new_redis) = new.redis(&old_redis.server) else { continue };
        // A replica refuses writes, so clients that write through such a Service would fail.
        let becomes_replica = new_redis.replicates && !old_redis.replicates;
        if becomes_replica && let Some(service) = new.service_for_writes(new_redis) {
            return Err(format!(
                "{service} would send writes to replicas, because it selects the {}s of {}",
                new.set.manifests.words().pod,
                new_redis.server.id.workload
            ));
        }
        add_data_risks(&mut accepted, old.set, old_redis, new.set, new_redis);
    }
    Ok(accepted)
}

/// Adds the risks and preparations for the data of one Redis.
fn add_data_risks(
    accepted: &mut AcceptedRepair,
    old_set: &ObjectIndex<'_>,
    old: &Redis,
    new_set: &ObjectIndex<'_>,
    new: &Redis,
) {
    accepted.risks.extend(risk::lower_maxmemory(old_set, old, new));
    accepted.risks.extend(risk::new_eviction_policy(old, new));

    let old_and_new_workload =
        old_set.get(&old.server.id.workload).zip(new_set.get(&new.server.id.workload));
    // Collect the warnings about files from before the repair. A repair that turns `appendonly` on
    // may add a script that converts the snapshot to an append-only file. That script has its own
    // warning, which replaces the one about `appendonly`.
    let conversion_warning = old_and_new_workload.and_then(risk::stale_append_only_file);
    let mut file_warnings = Vec::new();
    if conversion_warning.is_none() {
        file_warnings.extend(risk::changed_append_only(old, new));
    }
    file_warnings.extend(risk::changed_initial_data(old_set, old, new_set, new));

    // If there can be no such files, the warnings are still recorded, but reports omit them.
    if risk::has_no_old_files(old_set, old, new) {
        accepted.needless_warnings.extend_from_slice(&file_warnings);
        accepted.needless_warnings.extend(conversion_warning.clone());
    }

    accepted.initial_data_changes.extend(file_warnings);
    accepted
        .initial_data_changes
        .extend(old_and_new_workload.and_then(risk::changed_claim_templates));
    accepted.risks.extend(conversion_warning);
    accepted.preparations.extend(old_and_new_workload.and_then(strategy_patch));
}

/// Names the first aspect of a server that the change weakens, such as `the login`.
fn weakened_aspect(
    old: &AnalyzedSet<'_>,
    old_server: &Server,
    new: &AnalyzedSet<'_>,
    new_server: &Server,
) -> Option<&'static str> {
    // `None` for a Sentinel.
    let redis_pair = old.redis(old_server).zip(new.redis(new_server));

    let loses_password =
        redis_pair.is_some_and(|(old, new)| old.password.is_some() && new.password.is_none());
    if loses_password || changes_login_setting(old_server, new_server) {
        return Some("the login");
    }
    if old_server.tls.is_some() && old_server.port != new_server.port {
        return Some("TLS");
    }
    if redis_pair.is_some_and(|(old, new)| persists_less(old, new)) {
        return Some("the persistence");
    }
    if new_server.replicas < old_server.replicas {
        return Some("the replication");
    }

    let skips_entry_point = old.uses_entry_point(old_server) && !new.uses_entry_point(new_server);
    if skips_entry_point || old.security_context(old_server) != new.security_context(new_server) {
        return Some("the privileges");
    }
    None
}

/// Whether a login setting that the old server has is changed or removed.
fn changes_login_setting(old: &Server, new: &Server) -> bool {
    LOGIN_SETTINGS.iter().any(|name| {
        let old_lines = setting_lines(old, name);
        !old_lines.is_empty() && old_lines != setting_lines(new, name)
    })
}

fn persists_less(old: &Redis, new: &Redis) -> bool {
    let old_config = &old.server.config;
    let new_config = &new.server.config;
    let had_append_only = old_config.is_on("appendonly", false);
    let loses_append_only = had_append_only && !new_config.is_on("appendonly", false);
    let loses_snapshots = !old_config.saves().is_empty() && new_config.saves().is_empty();
    let loses_volume = old.data.volume.outlives_the_pod() && !new.data.volume.outlives_the_pod();
    let syncs_less = fsync_level(new) < fsync_level(old);
    loses_append_only || loses_snapshots || loses_volume || syncs_less
}

/// Ranks `appendfsync`: a higher level syncs more often. An unknown value counts as `no`.
fn fsync_level(redis: &Redis) -> usize {
    let value = redis.server.config.value("appendfsync").unwrap_or("everysec");
    ["no", "everysec", "always"].iter().position(|level| *level == value).unwrap_or(0)
}

fn is_same_server(left: &Server, right: &Server) -> bool {
    left.id.workload == right.id.workload && left.id.name == right.id.name
}

/// Returns `after` with each generated ConfigMap under its old name. Kustomize names such a
/// ConfigMap by a hash of its content, so a repair renames it.
fn with_old_names(before: &ManifestSet, after: &ManifestSet) -> ManifestSet {
    let mut renamed = after.clone();
    for new in after.of_kind("ConfigMap") {
        let Some(stem) = name_without_hash(new) else { continue };
        if before.get(&new.key()).is_some() {
            continue;
        }

        let predecessor = before
            .of_kind("ConfigMap")
            .find(|old| name_without_hash(old) == Some(stem) && after.get(&old.key()).is_none());
        if let Some(old) = predecessor {
            replace_strings(&mut renamed, new.name(), old.name());
        }
    }
    renamed
}

/// Returns the object's name without the hash that Kustomize appends. `None` if the name does not
/// end in such a hash.
fn name_without_hash(object: &Object) -> Option<&str> {
    let (stem, hash) = object.name().rsplit_once('-')?;
    (hash.len() == KUSTOMIZE_HASH_LENGTH).then_some(stem)
}

/// Replaces each string value in the set that equals `from`.
fn replace_strings(set: &mut ManifestSet, from: &str, to: &str) {
    let mut pending: Vec<_> = set.objects.iter_mut().map(|object| &mut object.json).collect();
    while let Some(value) = pending.pop() {
        match value {
            Value::String(text) if text == from => to.clone_into(text),
            Value::Array(items) => pending.extend(items),
            Value::Object(fields) => pending.extend(fields.values_mut()),
            _ => {}
        }
    }
}

/// The objects before or after a change, with the servers that they run.
struct AnalyzedSet<'s> {
    set: &'s ObjectIndex<'s>,
    roles: Roles,
}

impl<'s> AnalyzedSet<'s> {
    fn new(set: &'s ObjectIndex<'s>) -> Self {
        Self { set, roles: Roles::from_index(set) }
    }

    /// Returns the Redis that has the workload and the container name of `server`.
    fn redis(&self, server: &Server) -> Option<&Redis> {
        self.roles.redis.iter().find(|redis| is_same_server(&redis.server, server))
    }

    fn runs_redis(&self, workload: &ObjectKey) -> bool {
        self.roles.redis.iter().any(|redis| redis.server.id.workload == *workload)
    }

    /// Returns a Service that spreads writing clients over the pods of this Redis, and through
    /// which they cannot reach a Sentinel.
    fn service_for_writes<'r>(&self, redis: &'r Redis) -> Option<&'r ObjectKey> {
        redis
            .server
            .services
            .iter()
            .filter(|service| !service.headless)
            .map(|service| &service.key)
            .find(|key| !is_for_readers(&key.name) && !self.leads_to_sentinel(key))
    }

    fn leads_to_sentinel(&self, service: &ObjectKey) -> bool {
        self.roles.sentinels.iter().any(|sentinel| is_behind_service(&sentinel.server, service))
    }

    /// Returns the servers that the subject runs or leads to, with those that replicate or watch
    /// them. If the subject is neither a workload nor a Service of a server, returns all servers.
    fn servers_related_to(&self, subject: &str) -> Vec<&Server> {
        let is_subject = |server: &&Server| {
            server.id.workload.to_string() == subject
                || server.services.iter().any(|service| service.key.to_string() == subject)
        };
        let Some(first) = self.roles.servers().find(is_subject) else {
            return self.roles.servers().collect();
        };

        let namespace = &first.id.workload.namespace;
        let (mut members, mut others): (Vec<&Server>, Vec<&Server>) = self
            .roles
            .servers()
            .filter(|server| server.id.workload.namespace == *namespace)
            .partition(is_subject);
        // Add linked servers until none is left, so that a replica of a replica is found too.
        while let Some(next) = others.iter().position(|other| self.is_linked(other, &members)) {
            members.push(others.remove(next));
        }
        members
    }

    /// Whether the server shares a workload with one of `members`, or one of the two may replicate
    /// or watch the other.
    fn is_linked(&self, server: &Server, members: &[&Server]) -> bool {
        members.iter().any(|member| {
            server.id.workload == member.id.workload
                || self.may_follow(server, member)
                || self.may_follow(member, server)
        })
    }

    /// Whether `follower` is a replica or a Sentinel that may have this master.
    fn may_follow(&self, follower: &Server, master: &Server) -> bool {
        let is_master = self.redis(follower).is_some_and(|redis| !redis.replicates);
        if is_master {
            return false;
        }

        // A script may choose the master. So a follower that names no Redis of the manifests may
        // follow any of them.
        let names_any_redis =
            || self.roles.redis.iter().any(|redis| follower.names_as_master(&redis.server));
        follower.names_as_master(master) || !names_any_redis()
    }

    /// Whether the object is a workload, a Service or a claim of these servers.
    fn belongs_to(&self, servers: &[&Server], key: &ObjectKey) -> bool {
        servers.iter().any(|server| {
            server.id.workload == *key
                || is_behind_service(server, key)
                || self.stores_data_on(server, key)
        })
    }

    fn stores_data_on(&self, server: &Server, claim: &ObjectKey) -> bool {
        let Some(redis) = self.redis(server) else { return false };
        claim.kind == "PersistentVolumeClaim"
            && matches!(&redis.data.volume, Volume::Claim { name, .. } if *name == claim.name)
    }

    /// Returns a text that covers all that decides what a container does: its spec, and either its
    /// settings if it is a server, or else the mounted files that it reads.
    fn fingerprint(&self, container: &Container<'_>) -> String {
        let workload = container.workload.object.key();
        let server = self.roles.servers().find(|server| {
            server.id.workload == workload && server.id.pointer == container.pointer
        });

        let settings = server.map(all_setting_lines);
        let files = if server.is_some() { Vec::new() } else { self.files_read_by(container) };
        format!("{}{settings:?}{files:?}", container.json)
    }

    /// Returns the content of the mounted files that a container, which is no server, may read.
    fn files_read_by(&self, container: &Container<'_>) -> Vec<String> {
        let workload = container.workload.object.key();
        let is_sidecar = self.roles.servers().any(|server| server.id.workload == workload);
        let command_and_env =
            ["command", "args", "env"].map(|field| container.json[field].to_string()).concat();

        let mut contents = Vec::new();
        for file in self.set.mounted_files(container) {
            // A container usually mounts a file to read it. But a sidecar often mounts the whole
            // ConfigMap of its Redis, and any container may get a `redis.conf` that way. Such a
            // file counts only if the command or a variable names it.
            let is_mounted_for_reading = !is_sidecar && !is_server_config(&file.path);
            if is_mounted_for_reading || command_and_env.contains(&file.path) {
                contents.push(file.content);
            }
        }
        contents
    }

    fn container_of(&self, server: &Server) -> Option<Container<'s>> {
        let workload = Workload::of(self.set.get(&server.id.workload)?)?;
        workload.containers().find(|container| container.pointer == server.id.pointer)
    }

    fn container_named(&self, workload: &ObjectKey, name: &str) -> Option<Container<'s>> {
        let workload = Workload::of(self.set.get(workload)?)?;
        workload.containers().find(|container| container.name() == name)
    }

    fn security_context(&self, server: &Server) -> Option<Value> {
        self.container_of(server).map(|container| container.json["securityContext"].clone())
    }

    /// Whether the server starts through its image's entry point, which gives up root and loads
    /// modules.
    fn uses_entry_point(&self, server: &Server) -> bool {
        let Some(container) = self.container_of(server) else { return false };
        let command = &container.json["command"];
        command.is_null() || command.to_string().contains("docker-entrypoint.sh")
    }
}

fn is_behind_service(server: &Server, service: &ObjectKey) -> bool {
    server.services.iter().any(|port| port.key == *service)
}

/// Whether the file is named like the config file of a Redis or a Sentinel.
fn is_server_config(path: &str) -> bool {
    let Some((_, name)) = path.rsplit_once('/') else { return false };
    name == "sentinel.conf" || products::is_redis_with_suffix(name, ".conf")
}

/// The words of each line that sets one setting.
type SettingLines<'s> = Vec<&'s Vec<String>>;

fn setting_lines<'s>(server: &'s Server, name: &str) -> SettingLines<'s> {
    server.config.settings(name).iter().map(|setting| &setting.values).collect()
}

fn all_setting_lines(server: &Server) -> Vec<(&str, SettingLines<'_>)> {
    server.config.names().map(|name| (name, setting_lines(server, name))).collect()
}

/// Returns the instruction to patch the live Deployment, if the repair changes its strategy to
/// `Recreate`.
fn strategy_patch((old, new): (&Object, &Object)) -> Option<String> {
    let recreates = |object: &Object| object.str_at("/spec/strategy/type") == Some("Recreate");
    if recreates(old) || !recreates(new) {
        return None;
    }

    let patch = r#"'[{"op":"replace","path":"/spec/strategy","value":{"type":"Recreate"}}]'"#;
    let namespace = if old.namespace() == "default" {
        String::new()
    } else {
        format!(" --namespace {}", old.namespace())
    };
    Some(format!(
        "The Deployment needs the strategy `Recreate`. Server-side apply, as in Flux, refuses \
         that while the live one has its default `rollingUpdate`. Run once: kubectl patch \
         deployment {}{namespace} --type json -p {patch}",
        old.name()
    ))
}
