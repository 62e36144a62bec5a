//! The StatefulSet controller: runs one pod for each ordinal, with a stable name and its own
//! claims. The ordinal is the number in the pod's name, such as 2 in `redis-2`.
//!
//! Pods are *ordered*, that is, created and deleted one at a time, unless `podManagementPolicy` is
//! `Parallel`. Each version of the pod template is kept in a ControllerRevision.

use super::{
    super::{
        deletion,
        events::{self, EventType},
        json::{self, entry, key_of, list, number, text},
        pods, random,
        store::ApiRefusal,
    },
    ControllerContext, DEFAULT_GRACE_PERIOD, claims, is_available_or_requeue,
    rollout::{Rounding, resolve_int_or_percent},
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, ops::Range, sync::Arc};

const EVENT_SOURCE: &str = "statefulset-controller";
const REVISION_LABEL: &str = "/metadata/labels/controller-revision-hash";

type PodsByOrdinal = BTreeMap<i64, Arc<Value>>;

/// The names of the two ControllerRevisions between which a StatefulSet rolls.
#[derive(Clone, Copy)]
struct RevisionNames<'a> {
    /// The revision that the pods had before the rollout.
    current: &'a str,
    /// The revision with the template that is in the spec now.
    update: &'a str,
}

pub(super) fn reconcile(context: &ControllerContext<'_>, set: &Value) {
    let update_revision = ensure_revision(context, set);
    let current = match text(set, "/status/currentRevision") {
        // A new StatefulSet has no status yet.
        "" => update_revision.as_str(),
        current => current,
    };
    let revisions = RevisionNames { current, update: &update_revision };

    sync_pods(context, set, revisions);
    update_status(context, set, revisions);
    delete_scaled_down_claims(context, set);
}

/// Moves the pods one step towards the spec. Ordered pods are created and scaled down one by one.
fn sync_pods(context: &ControllerContext<'_>, set: &Value, revisions: RevisionNames<'_>) {
    let existing: PodsByOrdinal = pods::controlled_by(context.store, set)
        .into_iter()
        .filter_map(|pod| Some((pod_ordinal(set, &pod)?, pod)))
        .collect();

    let may_go_on = create_missing_pods(context, set, &existing, revisions);
    if !may_go_on {
        return;
    }

    // Scale down, from the highest ordinal.
    let ordinals = desired_ordinals(set);
    for (ordinal, pod) in existing.iter().rev() {
        if ordinals.contains(ordinal) {
            continue;
        }
        if !pods::is_terminating(pod) {
            delete_pod(context, set, pod);
        }
        if is_ordered(set) {
            return;
        }
    }

    if is_rolling_update(set) {
        delete_next_outdated_pods(context, set, &existing, revisions.update);
    }
}

/// Creates the pods that are missing or have ended, from the lowest ordinal up. Returns whether
/// this round may go on to scale down and to update pods.
///
/// With ordered pods, it stops at the first pod that is new or has not settled. In any case it
/// stops if a missing pod cannot be created.
fn create_missing_pods(
    context: &ControllerContext<'_>,
    set: &Value,
    existing: &PodsByOrdinal,
    revisions: RevisionNames<'_>,
) -> bool {
    let ordered = is_ordered(set);
    let partition = partition(set);

    for ordinal in desired_ordinals(set) {
        let revision = if ordinal < partition { revisions.current } else { revisions.update };
        let may_go_on = match existing.get(&ordinal) {
            Some(pod) if pods::is_finished(pod) => {
                // Replace the pod. Unlike a deletion in a rollout, this one records no event.
                pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
                create_pod(context, set, ordinal, revision);
                !ordered
            }
            Some(pod) => {
                ensure_claims(context, set, ordinal);
                !ordered || is_settled(context, set, pod)
            }
            None => {
                let is_created = create_pod(context, set, ordinal, revision);
                is_created && !ordered
            }
        };
        if !may_go_on {
            return false;
        }
    }
    true
}

/// Takes one step of a rolling update: deletes outdated pods, from the highest ordinal down to the
/// partition, until `maxUnavailable` pods are unavailable.
fn delete_next_outdated_pods(
    context: &ControllerContext<'_>,
    set: &Value,
    existing: &PodsByOrdinal,
    update_revision: &str,
) {
    let partition = partition(set);
    let is_available =
        |ordinal: &i64| existing.get(ordinal).is_some_and(|pod| is_settled(context, set, pod));
    let limit = max_unavailable(set);
    // One at a time, a pod waits only for those above it.
    let mut unavailable = if limit == 1 {
        0
    } else {
        desired_ordinals(set).filter(|ordinal| !is_available(ordinal)).count()
    };

    for ordinal in desired_ordinals(set).rev().take_while(|ordinal| *ordinal >= partition) {
        let is_counted = limit > 1 && !is_available(&ordinal);
        if unavailable >= limit && !is_counted {
            return;
        }

        let outdated = existing.get(&ordinal).filter(|pod| {
            text(pod, REVISION_LABEL) != update_revision && !pods::is_terminating(pod)
        });
        if let Some(pod) = outdated {
            delete_pod(context, set, pod);
        }
        if !is_counted && (outdated.is_some() || !is_available(&ordinal)) {
            unavailable += 1;
        }
    }
}

fn max_unavailable(set: &Value) -> usize {
    let written = &set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"];
    let pods = resolve_int_or_percent(written, desired_replicas(set), Rounding::Down);
    pods.and_then(|pods| usize::try_from(pods).ok()).unwrap_or(1).max(1)
}

/// Whether the pod is running, has been ready for `minReadySeconds`, and is not being deleted. If
/// it is ready but not yet for that long, this also asks for another round at that time.
fn is_settled(context: &ControllerContext<'_>, set: &Value, pod: &Value) -> bool {
    is_available_or_requeue(context, pod, min_ready_seconds(set))
        && !pods::is_terminating(pod)
        && text(pod, "/status/phase") == "Running"
}

/// Creates the pod of an ordinal and its claims. Returns whether the pod was created.
fn create_pod(context: &ControllerContext<'_>, set: &Value, ordinal: i64, revision: &str) -> bool {
    if !ensure_claims(context, set, ordinal) {
        return false;
    }

    let pod = build_pod(context, set, ordinal, revision);
    let action = format!("create Pod {} in StatefulSet {}", pod_name(set, ordinal), name(set));
    match pods::create(context.store, pod, context.options.toleration) {
        Ok(_) => {
            record_event(context, set, "SuccessfulCreate", &format!("{action} successful"));
            true
        }
        // The previous pod of this name is still terminating.
        Err(ApiRefusal::AlreadyExists(_)) => false,
        Err(refusal) => {
            record_failed_create(context, set, &format!("{action} failed error: {refusal}"));
            false
        }
    }
}

/// Builds the pod of an ordinal from the template of a revision.
fn build_pod(context: &ControllerContext<'_>, set: &Value, ordinal: i64, revision: &str) -> Value {
    let revision_key = key_of("ControllerRevision", text(set, "/metadata/namespace"), revision);
    let template = match context.store.get(&revision_key) {
        Some(stored) => stored["data"]["spec"]["template"].clone(),
        None => set["spec"]["template"].clone(),
    };
    let pod_name = pod_name(set, ordinal);
    let mut pod = pods::from_template(set, &template, &pod_name);

    let labels = entry(&mut pod["metadata"], "labels");
    labels["statefulset.kubernetes.io/pod-name"] = pod_name.as_str().into();
    labels["apps.kubernetes.io/pod-index"] = ordinal.to_string().into();
    labels["controller-revision-hash"] = revision.into();
    pod["spec"]["hostname"] = pod_name.into();
    pod["spec"]["subdomain"] = set["spec"]["serviceName"].as_str().unwrap_or_default().into();

    // A claim template replaces a volume of the same name.
    let volumes = json::list_mut(entry(&mut pod["spec"], "volumes"));
    for claim_template in list(set, "/spec/volumeClaimTemplates") {
        let volume_name = name(claim_template);
        volumes.retain(|volume| text(volume, "/name") != volume_name);
        volumes.push(json!({
            "name": volume_name,
            "persistentVolumeClaim": { "claimName": claim_name(set, claim_template, ordinal) }
        }));
    }
    pod
}

fn delete_pod(context: &ControllerContext<'_>, set: &Value, pod: &Value) {
    pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
    let message = format!("delete Pod {} in StatefulSet {} successful", name(pod), name(set));
    record_event(context, set, "SuccessfulDelete", &message);
}

/// Creates the missing claims of an ordinal. Returns `false` at the first that is refused.
fn ensure_claims(context: &ControllerContext<'_>, set: &Value, ordinal: i64) -> bool {
    for template in list(set, "/spec/volumeClaimTemplates") {
        let claim = build_claim(set, template, ordinal);
        if context.store.get(&json::key(&claim)).is_some() {
            continue;
        }

        let message = format!(
            "create Claim {} Pod {}-{ordinal} in StatefulSet {} success",
            name(&claim),
            name(set),
            name(set)
        );
        if let Err(refusal) = claims::admit(context.store, claim) {
            record_failed_create(context, set, &refusal.to_string());
            return false;
        }
        record_event(context, set, "SuccessfulCreate", &message);
    }
    true
}

fn build_claim(set: &Value, template: &Value, ordinal: i64) -> Value {
    let mut labels = json::labels(template).clone();
    labels.extend(json::map(set, "/spec/selector/matchLabels").clone());
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": claim_name(set, template, ordinal),
            "namespace": set["metadata"]["namespace"],
            "labels": labels
        },
        "spec": template["spec"]
    });

    if json::has(template, "/metadata/annotations") {
        claim["metadata"]["annotations"] = template["metadata"]["annotations"].clone();
    }
    if set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete" {
        claim["metadata"]["ownerReferences"] = json::owner_reference(set);
    }
    claim
}

/// Under the policy `whenScaled: Delete`, deletes the claims of ordinals that were scaled away,
/// once their pods are gone.
fn delete_scaled_down_claims(context: &ControllerContext<'_>, set: &Value) {
    if set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] != "Delete" {
        return;
    }

    let namespace = text(set, "/metadata/namespace");
    let ordinals = desired_ordinals(set);
    for claim in context.store.list("PersistentVolumeClaim", Some(namespace)) {
        for template in list(set, "/spec/volumeClaimTemplates") {
            let Some(ordinal) = claim_ordinal(set, template, &claim) else { continue };
            let pod_key = key_of("Pod", namespace, &pod_name(set, ordinal));
            if !ordinals.contains(&ordinal) && context.store.get(&pod_key).is_none() {
                deletion::delete(context.store, &claim, DEFAULT_GRACE_PERIOD);
            }
        }
    }
}

/// Returns the name of the ControllerRevision that holds the set's template, and creates it if the
/// template is new.
fn ensure_revision(context: &ControllerContext<'_>, set: &Value) -> String {
    let namespace = text(set, "/metadata/namespace");
    let mut revisions = context.store.list("ControllerRevision", Some(namespace));
    revisions.retain(|revision| json::is_controlled_by(revision, set));

    let template = &set["spec"]["template"];
    let matching =
        revisions.iter().find(|revision| revision["data"]["spec"]["template"] == *template);
    if let Some(revision) = matching {
        return name(revision).to_owned();
    }

    let revision_name = format!("{}-{}", name(set), random::hash(&template.to_string()));
    let latest = revisions.iter().filter_map(|revision| number(revision, "/revision")).max();
    let revision = json!({
        "apiVersion": "apps/v1",
        "kind": "ControllerRevision",
        "revision": latest.unwrap_or(0) + 1,
        "metadata": {
            "name": revision_name,
            "namespace": set["metadata"]["namespace"],
            "ownerReferences": json::owner_reference(set)
        },
        "data": { "spec": { "template": template } }
    });
    // This fails only if the revision exists, with the same hash and so the same template.
    drop(context.store.create(revision));
    revision_name
}

fn update_status(context: &ControllerContext<'_>, set: &Value, revisions: RevisionNames<'_>) {
    let mut live_pods = pods::controlled_by(context.store, set);
    live_pods.retain(|pod| pod_ordinal(set, pod).is_some() && !pods::is_finished(pod));

    let total = live_pods.len();
    let ready = live_pods.iter().filter(|pod| pods::is_ready(pod)).count();
    let updated = count_at_revision(&live_pods, revisions.update);
    // The error of `is_available` means that the pod has not been ready for long enough.
    let available = live_pods
        .iter()
        .filter(|pod| pods::availability(pod, min_ready_seconds(set)).unwrap_or(false))
        .count();

    let desired = usize::try_from(desired_replicas(set)).unwrap_or(0);
    let all_are_updated_and_ready = updated == desired && ready == desired && total == desired;
    let is_rolled_out = is_rolling_update(set) && all_are_updated_and_ready;
    let current_revision = if is_rolled_out { revisions.update } else { revisions.current };
    let current = count_at_revision(&live_pods, current_revision);

    context.update(set, |set| {
        set["status"]["observedGeneration"] = set["metadata"]["generation"].clone();
        set["status"]["replicas"] = json!(total);
        set["status"]["readyReplicas"] = json!(ready);
        set["status"]["availableReplicas"] = json!(available);
        set["status"]["updatedReplicas"] = json!(updated);
        set["status"]["currentReplicas"] = json!(current);
        set["status"]["currentRevision"] = current_revision.into();
        set["status"]["updateRevision"] = revisions.update.into();
        set["status"]["collisionCount"] = json!(0);
    });
}

/// Counts the pods of a revision that are not being deleted.
fn count_at_revision(live_pods: &[Arc<Value>], revision: &str) -> usize {
    live_pods
        .iter()
        .filter(|pod| text(pod, REVISION_LABEL) == revision && !pods::is_terminating(pod))
        .count()
}

fn desired_replicas(set: &Value) -> i64 {
    number(set, "/spec/replicas").unwrap_or(1)
}

fn desired_ordinals(set: &Value) -> Range<i64> {
    let start = number(set, "/spec/ordinals/start").unwrap_or(0);
    start..start + desired_replicas(set)
}

/// Returns the lowest ordinal that gets the update revision. For example, with `partition: 2`,
/// `redis-0` and `redis-1` keep the old template.
fn partition(set: &Value) -> i64 {
    if !is_rolling_update(set) {
        // The strategy `OnDelete` has no partition, so every new pod gets the update revision.
        return i64::MIN;
    }
    let offset = number(set, "/spec/updateStrategy/rollingUpdate/partition").unwrap_or(0);
    desired_ordinals(set).start + offset
}

fn min_ready_seconds(set: &Value) -> i64 {
    number(set, "/spec/minReadySeconds").unwrap_or(0)
}

fn is_ordered(set: &Value) -> bool {
    set["spec"]["podManagementPolicy"] != "Parallel"
}

fn is_rolling_update(set: &Value) -> bool {
    set["spec"]["updateStrategy"]["type"] == "RollingUpdate"
}

fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

fn pod_name(set: &Value, ordinal: i64) -> String {
    format!("{}-{ordinal}", name(set))
}

fn claim_name(set: &Value, template: &Value, ordinal: i64) -> String {
    format!("{}-{}-{ordinal}", name(template), name(set))
}

/// Reads the ordinal from a pod's name. Returns `None` if the name does not follow the pattern.
fn pod_ordinal(set: &Value, pod: &Value) -> Option<i64> {
    name(pod).strip_prefix(name(set))?.strip_prefix('-')?.parse().ok()
}

/// Reads the ordinal from a claim's name. Returns `None` if the claim is not from this template.
fn claim_ordinal(set: &Value, template: &Value, claim: &Value) -> Option<i64> {
    let prefix = format!("{}-{}-", name(template), name(set));
    name(claim).strip_prefix(&prefix)?.parse().ok()
}

fn record_event(context: &ControllerContext<'_>, set: &Value, reason: &str, message: &str) {
    events::record_event(context.store, set, EventType::Normal, reason, message, EVENT_SOURCE);
}

fn record_failed_create(context: &ControllerContext<'_>, set: &Value, message: &str) {
    events::record_event_once(
        context.store,
        set,
        EventType::Warning,
        "FailedCreate",
        message,
        EVENT_SOURCE,
    );
}
