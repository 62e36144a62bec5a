//! Finds the objects and keys that Redis or its clients refer to, and that the change takes away.
//!
//! This is one of the checks of `gate` that read only the files. Each result is a
//! [`PredictedLoss`].
//!
//! A test run can miss these losses, because it generates a substitute for any object that no file
//! defines.

use super::view::{DeploymentPair, DeploymentView};
use crate::gate::loss::PredictedLoss;
use redis_conformance_base::products::mentions_redis;
use redis_conformance_manifest::{
    Object, ObjectKey, SecretGenerator, TlsFile, Workload, WorkloadReference, is_built_in, json,
};
use redis_conformance_verdicts::{finding::Severity, rule_ids::REFERENCE_MISSING};
use std::collections::{BTreeMap, BTreeSet};

/// The fields of a pod spec that name another object that the pod needs, each with its kind.
const POD_REFERENCES: [(&str, &str); 3] = [
    ("imagePullSecrets/0/name", "Secret"),
    ("serviceAccountName", "ServiceAccount"),
    ("priorityClassName", "PriorityClass"),
];

/// Resolves references within one version of a deployment.
struct ReferenceResolver<'v> {
    view: &'v DeploymentView<'v>,
    /// The Secrets that an operator makes, each with the custom resource that asks for it, such as
    /// an ExternalSecret.
    generated_secrets: BTreeMap<ObjectKey, SecretGenerator>,
    /// The workloads that run Redis or Sentinel.
    servers: BTreeSet<&'v ObjectKey>,
}

impl<'v> ReferenceResolver<'v> {
    fn new(view: &'v DeploymentView<'v>) -> Self {
        Self {
            view,
            generated_secrets: SecretGenerator::find_all(view.index.manifests),
            servers: view.roles.servers().map(|server| &server.id.workload).collect(),
        }
    }

    /// Returns the references of a workload. Only those of a server include [`POD_REFERENCES`].
    fn references(&self, key: &ObjectKey) -> Vec<WorkloadReference> {
        let Some(workload) = self.view.workload(key) else { return Vec::new() };
        let mut references = WorkloadReference::for_workload(&self.view.index, &workload);
        if self.servers.contains(key) {
            for (field, kind) in POD_REFERENCES {
                references.extend(reference_in_field(workload, field, kind));
            }
        }
        references
    }

    /// Returns the manifest whose removal deletes this object. That is the object itself, or the
    /// custom resource from which an operator makes it. Returns `None` if no file has either, or if
    /// the operator keeps the Secret when its resource is deleted.
    fn owning_manifest(&self, key: &ObjectKey) -> Option<&'v Object> {
        if let Some(object) = self.view.index.get(key) {
            return Some(object);
        }

        let generator =
            self.generated_secrets.get(key).filter(|generator| !generator.keeps_secret)?;
        self.view.index.manifests.objects.get(generator.index)
    }

    /// Whether a file has the object, or an operator makes it.
    fn provides(&self, key: &ObjectKey) -> bool {
        self.view.index.get(key).is_some() || self.generated_secrets.contains_key(key)
    }

    /// Whether the manifests show if this TLS file exists: they define the Secret or ConfigMap that
    /// should hold it, or an operator's resource lists the file.
    fn can_check_tls_file(&self, file: &TlsFile) -> bool {
        self.view.index.get(&file.holder).is_some()
            || self
                .generated_secrets
                .get(&file.holder)
                .is_some_and(|generator| generator.lists_entry(&file.entry))
    }

    /// Whether the referenced object has the key that the reference needs. Returns `None` if the
    /// manifests say nothing about the object.
    fn is_satisfied(&self, reference: &WorkloadReference) -> Option<bool> {
        reference.is_satisfied_by(&self.view.index, &self.generated_secrets)
    }
}

/// Returns the reference in a field of the pod spec, unless the field is absent or `default`.
fn reference_in_field(
    workload: Workload<'_>,
    field: &str,
    kind: &str,
) -> Option<WorkloadReference> {
    let object = workload.object;
    let pointer = format!("{}/{field}", workload.pod_spec());
    let name = object.str_at(&pointer).filter(|name| *name != "default")?;

    // A PriorityClass is cluster-scoped.
    let namespace = if kind == "PriorityClass" { "" } else { object.namespace() };
    let to = ObjectKey { kind: kind.into(), namespace: namespace.into(), name: name.into() };
    Some(WorkloadReference {
        to,
        entry: None,
        variable: String::new(),
        place: object.place_of(&pointer),
    })
}

/// Decides which references matter for Redis. The other references of a client are ignored.
struct RedisRelevance<'r> {
    base: &'r DeploymentView<'r>,
    /// The objects that a server refers to in either version.
    used_by_servers: BTreeSet<ObjectKey>,
    /// The names of the settings through which a client connects in either version.
    connection_settings: BTreeSet<&'r str>,
}

impl<'r> RedisRelevance<'r> {
    fn new(old: &ReferenceResolver<'r>, new: &ReferenceResolver<'r>) -> Self {
        let mut used_by_servers = BTreeSet::new();
        let mut connection_settings = BTreeSet::new();
        for version in [old, new] {
            for server in &version.servers {
                used_by_servers.extend(version.references(server).into_iter().map(|used| used.to));
            }
            let connections = &version.view.state.applications.connections;
            connection_settings.extend(connections.iter().map(|connection| &*connection.setting));
        }
        Self { base: old.view, used_by_servers, connection_settings }
    }

    /// Whether a server uses the referenced object too, or a name shows that the reference is about
    /// Redis: the name of the object, of a key in it, or of the variable that gets the value.
    fn matters(&self, reference: &WorkloadReference) -> bool {
        let WorkloadReference { to, entry, variable, .. } = reference;
        if self.used_by_servers.contains(to) || mentions_redis(&to.name) {
            return true;
        }
        if let Some(entry) = entry {
            return self.is_for_redis(entry) || self.is_for_redis(variable);
        }

        // The workload takes the whole object, as with `envFrom`, so any of its keys may matter.
        let Some(object) = self.base.index.get(to) else { return false };
        object.entries().keys().any(|entry| self.is_for_redis(entry))
    }

    fn is_for_redis(&self, name: &str) -> bool {
        mentions_redis(name) || self.connection_settings.contains(name)
    }
}

/// A reference that the change breaks.
struct MissingReference {
    severity: Severity,
    /// The end of the sentence "WORKLOAD needs …": the object or key, and why it is missing.
    description: String,
    fix: &'static str,
}

/// Returns the losses of referenced objects, keys, certificates and namespaces.
pub(super) fn losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let old = ReferenceResolver::new(&pair.old);
    let new = ReferenceResolver::new(&pair.new);

    let mut losses = broken_references(pair, &old, &new);
    let redis_may_start = !losses.iter().any(|loss| loss.stops_redis);
    if redis_may_start {
        losses.extend(unproven_certificates(pair, &old, &new));
    }
    losses.extend(unstated_namespaces(pair));
    losses
}

/// Returns a loss for each reference that matters for Redis and that the change breaks.
fn broken_references<'v>(
    pair: &DeploymentPair<'_>,
    old: &ReferenceResolver<'v>,
    new: &ReferenceResolver<'v>,
) -> Vec<PredictedLoss> {
    let relevance = RedisRelevance::new(old, new);
    // Check the servers and their clients, which a state lists as `running`.
    let running = pair
        .old
        .state
        .objects_before_upgrade
        .workloads()
        .chain(pair.new.state.objects_before_upgrade.workloads());
    let mut workloads: BTreeSet<ObjectKey> =
        running.map(|workload| workload.object.key()).collect();
    workloads.extend(new.servers.iter().copied().cloned());

    let mut losses = Vec::new();
    for workload in &workloads {
        for reference in new.references(workload) {
            if !relevance.matters(&reference) {
                continue;
            }
            let missing = match new.is_satisfied(&reference) {
                Some(true) => None,
                Some(false) => missing_key(old, new, workload, &reference),
                None => missing_object(pair, old, new, workload, &reference),
            };
            let Some(MissingReference { severity, description, fix }) = missing else { continue };

            let text = format!("{workload} needs {description}.");
            let loss = PredictedLoss::new(
                REFERENCE_MISSING,
                severity,
                workload,
                reference.place,
                text,
                fix,
            );
            let is_more_than_warning = severity > Severity::Warning;
            let stops_redis = is_more_than_warning && new.servers.contains(workload);
            losses.push(PredictedLoss { stops_redis, ..loss });
        }
    }
    losses
}

/// Checks a reference to an object that no manifest has after the change.
fn missing_object(
    pair: &DeploymentPair<'_>,
    old: &ReferenceResolver<'_>,
    new: &ReferenceResolver<'_>,
    workload: &ObjectKey,
    reference: &WorkloadReference,
) -> Option<MissingReference> {
    if is_made_elsewhere(pair, &reference.to) {
        return None;
    }

    let base_had_object = old.is_satisfied(reference).is_some();
    if base_had_object {
        removed_object(pair, old, &reference.to)
    } else {
        redirected_reference(old, new, workload, &reference.to)
    }
}

/// Checks a reference to a key that its object lacks after the change. Returns `None` if that is
/// not the fault of the change, or is not certain.
fn missing_key(
    old: &ReferenceResolver<'_>,
    new: &ReferenceResolver<'_>,
    workload: &ObjectKey,
    reference: &WorkloadReference,
) -> Option<MissingReference> {
    let WorkloadReference { to, entry, .. } = reference;
    let is_same = |other: &WorkloadReference| other.to == *to && other.entry == *entry;
    let is_lost = match old.is_satisfied(reference) {
        // The base had the key.
        Some(true) => true,
        // The reference was broken in the base already.
        Some(false) if old.references(workload).iter().any(is_same) => false,
        // The reference or its object is new. A server needs no prediction, because a run starts
        // it and shows whether the key is missing.
        _ if new.servers.contains(workload) => false,
        _ => !may_gain_keys(new.view, to),
    };
    if !is_lost {
        return None;
    }

    let description = format!(
        "the key {} of {to}, which has no such key after the change. Its next pod cannot start",
        entry.as_ref()?
    );
    let fix = "Keep the key, or change this reference too.";
    Some(MissingReference { severity: Severity::Error, description, fix })
}

/// Whether a controller may add keys to the object in the cluster. Such controllers are set up by
/// annotations, so any annotation counts. An object that only an operator makes may gain keys too.
fn may_gain_keys(view: &DeploymentView<'_>, key: &ObjectKey) -> bool {
    let Some(object) = view.index.get(key) else { return true };
    !json::map(&object.json, "/metadata/annotations").is_empty()
}

/// Whether the change moves the object to another deployment, or adds or edits a custom resource
/// that may make it.
fn is_made_elsewhere(pair: &DeploymentPair<'_>, key: &ObjectKey) -> bool {
    if pair.is_moved(key) {
        return true;
    }

    let is_new_or_edited = |object: &Object| {
        pair.old.index.get(&object.key()).is_none_or(|old| old.json != object.json)
    };
    let mut objects = pair.new.index.manifests.objects.iter().chain(&pair.added.objects);
    key.kind == "Secret"
        && objects.any(|object| may_make_secret(object, &key.name) && is_new_or_edited(object))
}

/// Whether the object may make a Secret of this name. That is a guess for a custom resource that
/// this program does not know: its kind has `Secret` in it, and one of its strings is the name.
fn may_make_secret(object: &Object, name: &str) -> bool {
    let is_custom = !is_built_in(object.api_version());
    let is_unknown_secret_kind = is_custom
        && object.kind().contains("Secret")
        && !SecretGenerator::supports_kind(object.kind());
    if !is_unknown_secret_kind {
        return false;
    }

    let mut texts = Vec::new();
    json::every_text(&object.json, &mut texts);
    texts.contains(&name)
}

/// Checks a new reference to an object that no file has. It counts if it replaces a reference to an
/// object of the same kind that was in the files, as when a typo turns `redis-auth` into
/// `redis-auht`.
fn redirected_reference(
    old: &ReferenceResolver<'_>,
    new: &ReferenceResolver<'_>,
    workload: &ObjectKey,
    key: &ObjectKey,
) -> Option<MissingReference> {
    let old_references = old.references(workload);
    let new_references = new.references(workload);
    if old_references.iter().any(|reference| reference.to == *key) {
        return None;
    }

    let replaced = old_references
        .iter()
        .filter(|reference| reference.to.kind == key.kind && old.is_satisfied(reference).is_some())
        .find(|reference| new_references.iter().all(|kept| kept.to != reference.to))?;

    // If the old Secret leaves the files too, that may be on purpose. A chart stops making its own
    // Secret when it is given an `existingSecret`.
    let replaced_object_is_gone = new.is_satisfied(replaced).is_none();
    let severity = if key.kind == "Secret" && replaced_object_is_gone {
        Severity::Warning
    } else {
        Severity::Untested
    };
    let description = format!("{key}, which is in no file, in the place of {}", replaced.to);
    let fix = "Correct the name. If something else creates the object, make sure that it exists \
               before the rollout.";
    Some(MissingReference { severity, description, fix })
}

/// Checks an object that only the files of the base have. Returns `None` if the deployment tool
/// leaves it in the cluster.
fn removed_object(
    pair: &DeploymentPair<'_>,
    old: &ReferenceResolver<'_>,
    key: &ObjectKey,
) -> Option<MissingReference> {
    let provider = old.owning_manifest(key)?;
    let removal = pair.old.applied.removal(&pair.new.applied, provider, None)?;
    let fix = if key.kind == "Secret" {
        "Keep it, or add an ExternalSecret or SealedSecret for it. If something else creates it, \
         accept this finding."
    } else {
        "Keep it. If something else creates it, accept this finding."
    };

    // Some versions of the deployment tool keep the object, and others delete it.
    if let Some(versions) = removal.kept_by_versions {
        let description = format!("{key}, which stays only with {versions}: {}", removal.why);
        return Some(MissingReference { severity: Severity::Warning, description, fix });
    }

    let severity = if removal.is_certain { Severity::Error } else { Severity::Untested };
    let description = format!(
        "{key}, which the change would delete: {}. Without it, the next pod cannot start",
        removal.why
    );
    Some(MissingReference { severity, description, fix })
}

/// Returns a loss for each server that needs a TLS file that no manifest has.
///
/// A test run generates any missing certificate, whatever its name is. So a passing run proves
/// nothing for a new name, or for a certificate that the change removes.
fn unproven_certificates(
    pair: &DeploymentPair<'_>,
    old: &ReferenceResolver<'_>,
    new: &ReferenceResolver<'_>,
) -> Vec<PredictedLoss> {
    let old_servers = pair.old.roles.servers();
    let old_files: BTreeSet<TlsFile> =
        old_servers.flat_map(|server| TlsFile::for_server(&pair.old.index, server)).collect();
    let is_removed_by_change = |holder: &ObjectKey| {
        old.provides(holder) && !new.provides(holder) && !is_made_elsewhere(pair, holder)
    };

    let mut losses = Vec::new();
    for server in pair.new.roles.servers() {
        let unproven = TlsFile::for_server(&pair.new.index, server)
            .into_iter()
            .filter(|file| !new.can_check_tls_file(file))
            .find(|file| !old_files.contains(file) || is_removed_by_change(&file.holder));
        let Some(TlsFile { holder, entry, .. }) = unproven else { continue };

        let workload = &server.id.workload;
        let text = format!(
            "{workload} needs the key {entry} of {holder} for TLS, and no file has it after the \
             change."
        );
        let fix = "Make sure that something else creates and renews it, and accept this finding.";
        let place = server.id.place.clone();
        let loss =
            PredictedLoss::new(REFERENCE_MISSING, Severity::Untested, workload, place, text, fix);
        losses.push(PredictedLoss { stops_redis: is_removed_by_change(&holder), ..loss });
    }
    losses
}

/// Returns a loss for each object whose namespace is only assumed after the change.
///
/// If servers need an object that states no namespace, a test run puts it into their namespace. So
/// a passing run proves nothing, unless the base relied on the same assumption.
fn unstated_namespaces(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let objects = &pair.new.index.manifests.objects;
    if !objects.iter().any(Object::is_needed_in_server_namespace) {
        return Vec::new();
    }

    let assumed_before =
        pair.old.index.manifests.inferred_namespace().map(|(namespace, _)| namespace);
    let mut losses = Vec::new();
    for object in objects.iter().filter(|object| object.has_inferred_namespace()) {
        let key = object.key();
        let namespace = object.namespace();
        let is_newly_assumed =
            object.is_needed_in_server_namespace() && assumed_before != Some(namespace);
        let was_stated = pair.old.index.get(&key).is_some_and(|old| !old.has_inferred_namespace());
        let matters_for_redis = object.is_needed_in_server_namespace()
            || pair.new.state.objects_before_upgrade.get(&key).is_some();
        let loses_stated_namespace = was_stated && matters_for_redis;
        if is_newly_assumed || loses_stated_namespace {
            losses.push(loss_of_unstated_namespace(object));
        }
    }
    losses
}

fn loss_of_unstated_namespace(object: &Object) -> PredictedLoss {
    let namespace = object.namespace();
    let text = format!(
        "{} {} states no namespace after the change. It is in {namespace} only if it is applied \
         there.",
        object.kind(),
        object.name()
    );
    let fix = format!(
        "Add `namespace: {namespace}` to it, or pass `--release-namespace {namespace}` if you \
         apply it there."
    );
    let place = object.place.clone();
    PredictedLoss::new(REFERENCE_MISSING, Severity::Untested, &object.key(), place, text, &fix)
}
