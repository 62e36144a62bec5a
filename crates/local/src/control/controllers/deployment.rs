//! The Deployment controller: keeps one ReplicaSet for each version of the pod template.
//!
//! The "new" ReplicaSet has the current template, and all others are "old". Each round moves the
//! pods one step from the old ones to the new one, by the strategy `RollingUpdate` or `Recreate`.

use super::{
    super::{
        clock,
        events::{self, EventType},
        json::{self, number, set_condition, text},
        pods, random,
        store::ApiRefusal,
    },
    ControllerContext,
    rollout::{self, ReplicaCounts, RolloutLimits},
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

const EVENT_SOURCE: &str = "deployment-controller";
const HASH_LABEL: &str = "pod-template-hash";
const REVISION_ANNOTATION: &str = "/metadata/annotations/deployment.kubernetes.io~1revision";
const DEFAULT_REVISION_HISTORY_LIMIT: i64 = 10;
const DEFAULT_PROGRESS_DEADLINE_SECONDS: u64 = 600;
/// How long a new pod must be ready before a rollout goes on; see [`kubelet_lag`].
///
/// A real kubelet takes about a second to report a new container. The time at which a pod became
/// ready is stored in whole seconds, so this value gives a wait of one to two seconds.
const KUBELET_LAG_SECONDS: i64 = 2;

/// A Deployment's desired size and its ReplicaSets, as they are at the start of a round.
struct DeploymentRollout {
    replicas: i64,
    /// The strategy's `maxSurge` and `maxUnavailable`, as numbers of pods.
    limits: RolloutLimits,
    /// The ReplicaSet with the current template, if it exists yet.
    new: Option<Arc<Value>>,
    /// The ReplicaSets with other templates, oldest first.
    old: Vec<Arc<Value>>,
}

impl DeploymentRollout {
    fn read(context: &ControllerContext<'_>, deployment: &Value) -> Self {
        let namespace = text(deployment, "/metadata/namespace");
        let mut sets = context.store.list("ReplicaSet", Some(namespace));
        sets.retain(|set| json::is_controlled_by(set, deployment));
        sets.sort_by_key(|set| revision(set));

        let template = &deployment["spec"]["template"];
        let (mut matching, old): (Vec<_>, Vec<_>) =
            sets.into_iter().partition(|set| without_hash(&set["spec"]["template"]) == *template);

        let replicas = number(deployment, "/spec/replicas").unwrap_or(1);
        let limits = RolloutLimits::from_strategy(replicas, &deployment["spec"]["strategy"]);
        Self { replicas, limits, new: matching.pop(), old }
    }

    fn old_replicas(&self) -> i64 {
        self.old.iter().map(|set| desired_replicas(set)).sum()
    }
}

pub(super) fn reconcile(context: &ControllerContext<'_>, deployment: &Value) {
    let state = DeploymentRollout::read(context, deployment);

    let is_paused = deployment["spec"]["paused"] == true;
    if !is_paused {
        if deployment["spec"]["strategy"]["type"] == "Recreate" {
            recreate(context, deployment, &state);
        } else {
            rolling_update(context, deployment, &state);
        }
        prune_history(context, deployment, &state.old);
    } else if let Some(new) = &state.new {
        // A paused Deployment does not roll out, but it still scales.
        scale(context, deployment, new, state.replicas - state.old_replicas());
    }

    update_status(context, deployment, &state);
}

fn recreate(context: &ControllerContext<'_>, deployment: &Value, state: &DeploymentRollout) {
    for set in &state.old {
        scale(context, deployment, set, 0);
    }

    // The old pods must be gone, not only terminating. This keeps two Redis servers off one claim.
    let mut old_pods = state.old.iter().flat_map(|set| pods::controlled_by(context.store, set));
    if old_pods.any(|pod| !pods::is_finished(&pod)) {
        return;
    }

    match &state.new {
        Some(new) => scale(context, deployment, new, state.replicas),
        None => create_replica_set(context, deployment, state.replicas, &state.old),
    }
}

/// Takes one step: creates the new ReplicaSet, or scales it, or scales the old ones down.
fn rolling_update(context: &ControllerContext<'_>, deployment: &Value, state: &DeploymentRollout) {
    let old_replicas = state.old_replicas();
    let Some(new) = &state.new else {
        let current_size = 0;
        let size = rollout::new_size(state.replicas, state.limits, current_size, old_replicas);
        create_replica_set(context, deployment, size, &state.old);
        return;
    };

    let size = rollout::new_size(state.replicas, state.limits, desired_replicas(new), old_replicas);
    if size != desired_replicas(new) {
        scale(context, deployment, new, size);
        return;
    }

    // Keep the old pods as long as a real cluster would, and come back after that time.
    if old_replicas > 0
        && let Some(lag) = kubelet_lag(context, new)
    {
        context.requeue_after(lag);
        return;
    }

    let old_counts: Vec<ReplicaCounts> = state.old.iter().map(|set| pod_counts(set)).collect();
    let sizes = rollout::old_sizes(state.replicas, state.limits, pod_counts(new), &old_counts);
    for (set, size) in state.old.iter().zip(sizes) {
        scale(context, deployment, set, size);
    }
}

/// Returns how much longer a real cluster would leave the old pods running.
///
/// A real kubelet is slower than ours to report that a new pod is ready. Meanwhile the new Redis
/// loads a volume to which the old one still writes. Without this wait, a test could miss the
/// writes that are lost in that overlap.
///
/// Returns `None` if the pods have no persistent volume, or if no new pod became ready just now.
fn kubelet_lag(context: &ControllerContext<'_>, new_set: &Value) -> Option<Duration> {
    let volumes = new_set["spec"]["template"]["spec"]["volumes"].as_array()?;
    let has_persistent_volume = volumes.iter().any(|volume| {
        volume["persistentVolumeClaim"].is_object() || volume["hostPath"].is_object()
    });
    if !has_persistent_volume {
        return None;
    }

    // The error of `is_available` is the time until a ready pod has been ready for long enough.
    pods::controlled_by(context.store, new_set)
        .iter()
        .filter_map(|pod| pods::availability(pod, KUBELET_LAG_SECONDS).err())
        .max()
}

fn create_replica_set(
    context: &ControllerContext<'_>,
    deployment: &Value,
    replicas: i64,
    old_sets: &[Arc<Value>],
) {
    let mut template = deployment["spec"]["template"].clone();
    let hash = random::hash(&template.to_string());
    json::set(&mut template, &format!("/metadata/labels/{HASH_LABEL}"), hash.clone().into());
    let mut selector = deployment["spec"]["selector"].clone();
    json::set(&mut selector, &format!("/matchLabels/{HASH_LABEL}"), hash.clone().into());

    let name = format!("{}-{hash}", text(deployment, "/metadata/name"));
    let next_revision = old_sets.last().map_or(0, |set| revision(set)) + 1;
    let min_ready_seconds = deployment["spec"].get("minReadySeconds").cloned().unwrap_or(json!(0));
    let set = json!({
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": name,
            "namespace": deployment["metadata"]["namespace"],
            "labels": template["metadata"]["labels"],
            "annotations": { "deployment.kubernetes.io/revision": next_revision.to_string() },
            "ownerReferences": json::owner_reference(deployment)
        },
        "spec": {
            "replicas": replicas,
            "selector": selector,
            "template": template,
            "minReadySeconds": min_ready_seconds
        },
        "status": { "replicas": 0 }
    });

    match context.store.create(set) {
        Ok(_) => record_scaling(context, deployment, &name, 0, replicas),
        // This round has already created it.
        Err(ApiRefusal::AlreadyExists(_)) => {}
        Err(refusal) => events::record_event_once(
            context.store,
            deployment,
            EventType::Warning,
            "ReplicaSetCreateError",
            &refusal.to_string(),
            EVENT_SOURCE,
        ),
    }
}

fn scale(context: &ControllerContext<'_>, deployment: &Value, set: &Value, size: i64) {
    let before = desired_replicas(set);
    if before != size {
        context.update(set, |set| set["spec"]["replicas"] = json!(size));
        record_scaling(context, deployment, text(set, "/metadata/name"), before, size);
    }
}

fn record_scaling(
    context: &ControllerContext<'_>,
    deployment: &Value,
    set_name: &str,
    from: i64,
    to: i64,
) {
    let direction = if to >= from { "up" } else { "down" };
    let message = format!("Scaled {direction} replica set {set_name} from {from} to {to}");
    let reason = "ScalingReplicaSet";
    events::record_event(
        context.store,
        deployment,
        EventType::Normal,
        reason,
        &message,
        EVENT_SOURCE,
    );
}

/// Removes the oldest ReplicaSets beyond `revisionHistoryLimit`, once they are empty.
fn prune_history(context: &ControllerContext<'_>, deployment: &Value, old_sets: &[Arc<Value>]) {
    let limit =
        number(deployment, "/spec/revisionHistoryLimit").unwrap_or(DEFAULT_REVISION_HISTORY_LIMIT);
    let excess = old_sets.len().saturating_sub(usize::try_from(limit).unwrap_or(0));

    for set in old_sets.iter().take(excess) {
        if desired_replicas(set) == 0
            && number(set, "/status/replicas") == Some(0)
            && pods::controlled_by(context.store, set).is_empty()
        {
            context.store.remove(&json::key(set));
        }
    }
}

/// The pod counts of a Deployment, summed over its ReplicaSets.
struct DeploymentCounts {
    total: i64,
    /// Pods of the new ReplicaSet.
    updated: i64,
    ready: i64,
    available: i64,
}

impl DeploymentCounts {
    fn sum(all_sets: &[Arc<Value>], new_set: Option<&Value>) -> Self {
        let sum =
            |pointer: &str| all_sets.iter().filter_map(|set| number(set, pointer)).sum::<i64>();
        Self {
            total: sum("/status/replicas"),
            updated: new_set.and_then(|set| number(set, "/status/replicas")).unwrap_or(0),
            ready: sum("/status/readyReplicas"),
            available: sum("/status/availableReplicas"),
        }
    }

    /// Pairs each count with the name of its field in the status.
    fn status_fields(&self) -> [(&'static str, i64); 4] {
        [
            ("replicas", self.total),
            ("updatedReplicas", self.updated),
            ("readyReplicas", self.ready),
            ("availableReplicas", self.available),
        ]
    }
}

/// The state of a rollout, as the `Progressing` condition reports it.
#[derive(Clone, Copy)]
enum RolloutProgress {
    Complete,
    Underway,
    TimedOut,
}

fn update_status(context: &ControllerContext<'_>, deployment: &Value, state: &DeploymentRollout) {
    // This round may have changed or removed ReplicaSets.
    let new_set = state.new.as_ref().map(|set| reload(context, set));
    let mut all_sets: Vec<Arc<Value>> = state.old.iter().map(|set| reload(context, set)).collect();
    all_sets.extend(new_set.clone());
    let new_set = new_set.as_deref();

    let replicas = state.replicas;
    let counts = DeploymentCounts::sum(&all_sets, new_set);
    let unavailable = (counts.total.max(replicas) - counts.available).max(0);
    let has_minimum_availability = counts.available >= replicas - state.limits.unavailable;
    let failure = all_sets.iter().find_map(|set| json::condition(set, "ReplicaFailure"));
    let new_name = new_set.map_or("", |set| text(set, "/metadata/name"));
    // Revisions count from 1, so 0 means that there is none.
    let new_revision = new_set.map_or(0, revision);

    let is_complete =
        counts.updated == replicas && counts.total == replicas && counts.available == replicas;
    let has_changed = differs_from_status(deployment, &counts);
    // Only a stalled rollout can miss its deadline, and only that needs another round at that time.
    let is_stalled = !is_complete && !has_changed;
    let is_past_deadline = is_stalled && is_overdue_or_requeue(context, deployment);

    context.update(deployment, |deployment| {
        if new_revision > 0 {
            json::set(deployment, REVISION_ANNOTATION, new_revision.to_string().into());
        }
        deployment["status"]["observedGeneration"] = deployment["metadata"]["generation"].clone();
        for (field, count) in counts.status_fields() {
            deployment["status"][field] = json!(count);
        }
        deployment["status"]["unavailableReplicas"] = json!(unavailable);

        set_available_condition(deployment, has_minimum_availability);
        copy_replica_failure(deployment, failure);

        let progress = if is_complete {
            RolloutProgress::Complete
        } else if is_past_deadline && json::condition(deployment, "Progressing").is_some() {
            RolloutProgress::TimedOut
        } else {
            RolloutProgress::Underway
        };
        set_progressing_condition(deployment, progress, new_name, has_changed);
    });
}

/// Reads an object from the store again. Returns null if it is gone.
fn reload(context: &ControllerContext<'_>, object: &Value) -> Arc<Value> {
    context.store.get(&json::key(object)).unwrap_or_else(|| Arc::new(Value::Null))
}

/// Whether a count or the Deployment's spec has changed since the status was written.
fn differs_from_status(deployment: &Value, counts: &DeploymentCounts) -> bool {
    for (field, count) in counts.status_fields() {
        if number(deployment, &format!("/status/{field}")).unwrap_or(0) != count {
            return true;
        }
    }
    number(deployment, "/status/observedGeneration") != number(deployment, "/metadata/generation")
}

/// Whether `progressDeadlineSeconds` have passed since the last progress. If not, asks for another
/// round at the deadline.
fn is_overdue_or_requeue(context: &ControllerContext<'_>, deployment: &Value) -> bool {
    let seconds = number(deployment, "/spec/progressDeadlineSeconds")
        .and_then(|seconds| u64::try_from(seconds).ok())
        .unwrap_or(DEFAULT_PROGRESS_DEADLINE_SECONDS);
    let deadline = Duration::from_secs(seconds);
    let stalled_for = json::condition(deployment, "Progressing")
        .map_or_default(|condition| clock::since(&condition["lastUpdateTime"]));

    if stalled_for >= deadline {
        return true;
    }
    context.requeue_after(deadline.saturating_sub(stalled_for));
    false
}

fn set_available_condition(deployment: &mut Value, has_minimum_availability: bool) {
    if has_minimum_availability {
        let message = "Deployment has minimum availability.";
        set_condition(deployment, "Available", "True", "MinimumReplicasAvailable", message);
    } else {
        let message = "Deployment does not have minimum availability.";
        set_condition(deployment, "Available", "False", "MinimumReplicasUnavailable", message);
    }
}

/// Copies the `ReplicaFailure` condition of a ReplicaSet, or clears it if there is none.
fn copy_replica_failure(deployment: &mut Value, failure: Option<&Value>) {
    match failure {
        Some(failure) => {
            let reason = text(failure, "/reason");
            set_condition(deployment, "ReplicaFailure", "True", reason, text(failure, "/message"));
        }
        None => json::clear_condition(deployment, "ReplicaFailure"),
    }
}

/// Sets the `Progressing` condition. The progress deadline counts from its `lastUpdateTime`, which
/// therefore moves only if the rollout `has_changed`.
fn set_progressing_condition(
    deployment: &mut Value,
    progress: RolloutProgress,
    set_name: &str,
    has_changed: bool,
) {
    let previous_update = json::condition(deployment, "Progressing")
        .map(|condition| condition["lastUpdateTime"].clone());

    match progress {
        RolloutProgress::Complete => {
            let message = format!("ReplicaSet {set_name:?} has successfully progressed.");
            set_condition(deployment, "Progressing", "True", "NewReplicaSetAvailable", &message);
        }
        RolloutProgress::Underway => {
            let message = format!("ReplicaSet {set_name:?} is progressing.");
            set_condition(deployment, "Progressing", "True", "ReplicaSetUpdated", &message);
        }
        RolloutProgress::TimedOut => {
            let message = format!("ReplicaSet {set_name:?} has timed out progressing.");
            set_condition(deployment, "Progressing", "False", "ProgressDeadlineExceeded", &message);
        }
    }

    let last_update = match previous_update {
        Some(time) if !has_changed && !time.is_null() => time,
        _ => clock::now(),
    };
    let conditions = json::list_mut(&mut deployment["status"]["conditions"]);
    let progressing = conditions.iter_mut().find(|condition| condition["type"] == "Progressing");
    if let Some(condition) = progressing {
        condition["lastUpdateTime"] = last_update;
    }
}

fn desired_replicas(set: &Value) -> i64 {
    number(set, "/spec/replicas").unwrap_or(0)
}

fn pod_counts(set: &Value) -> ReplicaCounts {
    let available = number(set, "/status/availableReplicas").unwrap_or(0);
    ReplicaCounts { desired: desired_replicas(set), available }
}

/// Returns the ReplicaSet's revision, or 0 if it has none.
fn revision(set: &Value) -> u64 {
    text(set, REVISION_ANNOTATION).parse().unwrap_or(0)
}

/// Returns a ReplicaSet's pod template without the label that this controller has added.
fn without_hash(template: &Value) -> Value {
    let mut template = template.clone();
    if let Some(labels) = template.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        labels.remove(HASH_LABEL);
    }
    template
}
