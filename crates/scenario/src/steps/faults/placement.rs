//! Steps about which nodes the Redis pods run on, and which PersistentVolumeClaims (*claims*) hold
//! their data.
//!
//! The docs of the steps are shown to users. A sentence with "Fix …:" in them is the advice for a
//! failed step.

use super::separation::PodSeparation;
use crate::steps::{
    Failure, Premise, StepResult, World, caveat,
    stage::{
        ScenarioStage,
        live::{is_terminating, last_event_of_pod, pods_of, volume_at},
        workload::RedisUnderTest,
    },
};
use cucumber::{given, then, when};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_manifest::{
    Object, ObjectKey, Place, Quantity, json,
    selector::{spreading_terms, spreads_its_pods},
};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::{fault, fault::key_of};
use redis_conformance_target::Target;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a step waits for a pod that the scheduler refuses.
const PENDING_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads from the cluster on which node each Redis pod runs. The tick says so if the manifests do
/// not require different nodes. Fix without `/affinity/podAntiAffinity`: Add a required
/// `podAntiAffinity` for the Redis pods, with `topologyKey: kubernetes.io/hostname`. Fix with
/// `/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution`: Make the preferred
/// anti-affinity required. Fix otherwise: Correct the `labelSelector` or the `topologyKey` of the
/// anti-affinity, so that it keeps Redis pods on different nodes.
#[then("no two Redis run on the same node")]
async fn no_two_on_the_same_node(world: &mut World) -> StepResult {
    if !world.stage.redis()?.platform.has_nodes {
        return Err(Failure::skipped("Compose has no nodes: it runs all services on one machine"));
    }

    let mut pods = world.stage.redis_pods().await?;
    let target = world.stage.target().await?;
    for workload in world.other_redis()? {
        let other_pods = pods_of(target.as_ref(), &workload).await?;
        pods.extend(other_pods.into_iter().filter(|pod| !is_terminating(pod)));
    }

    let mut pod_by_node = BTreeMap::new();
    let mut failures = Vec::new();
    for pod in pods.iter().filter(|pod| json::has(pod, "/spec/nodeName")) {
        let node = json::text(pod, "/spec/nodeName");
        let name = json::text(pod, "/metadata/name");
        if let Some(other_name) = pod_by_node.insert(node, name) {
            failures.push(
                Failure::violated(format!("{other_name} and {name} both run on {node}"))
                    .pointing_to(world.stage.place_of_affinity()),
            );
        }
    }
    Failure::all(failures)?;

    world.require_premise(Premise::AtLeastOne("second Redis pod"), pod_by_node.len() > 1);
    world.stage.note(format!("{} Redis on as many nodes", pod_by_node.len()));
    let separation = PodSeparation::weakest_among(world.stage.set()?.as_ref(), &pods);
    add_separation_caveat(world, separation);
    Ok(())
}

/// Adds a caveat unless the manifests require the pods to run on different nodes.
fn add_separation_caveat(world: &mut World, separation: PodSeparation) {
    match separation {
        PodSeparation::Required => {}
        PodSeparation::Preference => {
            let reason = "no required anti-affinity keeps the Redis pods apart";
            caveat::add(world, "apart while enough nodes are free", reason);
        }
        PodSeparation::NodeLabel(key) => {
            let reason = format!(
                "the `topologyKey` that spreads the Redis pods is {key}, and not \
                 kubernetes.io/hostname"
            );
            caveat::add(world, format!("if the nodes differ in the label {key}"), reason);
        }
        PodSeparation::Chance => {
            let reason = "no anti-affinity selects the other Redis pods, so two may share a node";
            caveat::add(world, "apart by chance", reason);
        }
    }
}

/// A required or preferred anti-affinity rule, or a topology spread constraint, must select the
/// Redis pods themselves. Fix without `/affinity/podAntiAffinity`: Add a `podAntiAffinity` for the
/// Redis pods, with `topologyKey: kubernetes.io/hostname`. Fix otherwise: Let the `labelSelector`
/// of the anti-affinity select the Redis pods.
#[then("the manifests ask to spread the Redis pods")]
async fn the_manifests_ask_to_spread(world: &mut World) -> StepResult {
    world.record_other_workloads_unchecked()?;
    let object = world.stage.redis_object()?;
    let redis = world.stage.redis()?;
    let place = world.stage.place_of_affinity();
    let Some(mut pod_template) =
        object.at(&redis.template_pointer).filter(|pod| spreads_its_pods(pod)).cloned()
    else {
        return Err(
            Failure::violated("no anti-affinity rule selects the Redis pods").pointing_to(place)
        );
    };

    // Ask whether the rule keeps one pod away from another. The template stands for both, because
    // all pods are copies of it. It gets their namespace, to which a rule may be limited.
    let namespace = object.namespace();
    pod_template["metadata"]["namespace"] = namespace.into();
    let manifests = world.stage.written_manifests()?;
    match PodSeparation::requested_by(&manifests, &pod_template, &pod_template) {
        PodSeparation::Required | PodSeparation::Preference => {}
        by_node_label @ PodSeparation::NodeLabel(_) => add_separation_caveat(world, by_node_label),
        // The labels match, as checked above. So only its namespaces can make the rule miss the
        // pods.
        PodSeparation::Chance => {
            let message = format!(
                "the anti-affinity is for other namespaces than {namespace}, where Redis runs"
            );
            let failure = Failure::violated(message)
                .pointing_to(place)
                .fixed_by("Remove `namespaces` and `namespaceSelector` from the anti-affinity.");

            let has_namespace_object = manifests
                .of_kind("Namespace")
                .any(|namespace_object| namespace_object.name() == namespace);
            let needs_namespace_labels =
                spreading_terms(&pod_template).any(|term| !term["namespaceSelector"].is_null());
            // The rule may still be right in production. Manifests that name no namespace are read
            // as `default`, but may be applied to any. And a `namespaceSelector` matches the labels
            // of a Namespace object, which the manifests may not contain.
            let may_run_in_any_namespace = namespace == "default";
            let are_labels_unknown = needs_namespace_labels && !has_namespace_object;
            if may_run_in_any_namespace || are_labels_unknown {
                let reason_to_skip = "the manifests do not describe the namespace of Redis";
                // `unless` turns the violation into a skipped check.
                return Err(failure.unless(Some(reason_to_skip.into())));
            }
            return Err(failure);
        }
    }
    Ok(())
}

declare!(a_cluster_with_nodes: NeedsNodes);
/// Requires a target with at least this many nodes. On a smaller one the scenario counts as not
/// tested.
#[given(expr = "a cluster with {int} nodes")]
async fn a_cluster_with_nodes(world: &mut World, count: u32) -> StepResult {
    let target = world.stage.target().await?;
    target.capability(Capability::Nodes(count)).await?;

    let node_count =
        target.list("Node", None).await?.iter().filter(|node| accepts_pods(node)).count();
    if node_count > count as usize {
        let text = format!(
            "the cluster has {node_count} nodes, not {count}; to use fewer, begin with: When only \
             {count} nodes are schedulable"
        );
        // `Helps` means that a pass may depend on the extra nodes, and that the report says so.
        world.stage.assumptions.add(Assumption::new(
            AssumptionKind::MoreNodes,
            VerdictEffect::Helps,
            format!("{node_count} nodes"),
            text,
        ));
    }
    Ok(())
}

fn accepts_pods(node: &Value) -> bool {
    json::list(node, "/spec/taints").iter().all(|taint| taint["effect"] != "NoSchedule")
}

declare!(only_so_many_take_pods: NeedsNodes, DisturbsCluster);
/// Closes all other nodes for new pods, as `kubectl cordon` does. Running pods stay where they are.
#[when(expr = "only {int} nodes are schedulable")]
async fn only_so_many_take_pods(world: &mut World, count: usize) -> StepResult {
    let target = world.stage.target().await?;
    // The cluster needs one node more than `count`, or there would be none to close.
    let nodes_needed = u32::try_from(count).unwrap_or(u32::MAX) + 1;
    target.capability(Capability::Nodes(nodes_needed)).await?;

    let nodes = target.list("Node", None).await?;
    for node in nodes.iter().filter(|node| node["spec"]["unschedulable"] != true).skip(count) {
        let name = json::text(node, "/metadata/name").to_owned();
        fault::cordon_node(target.as_ref(), &name).await?;
        world.data.cordoned.push(name);
    }

    // `Given a cluster with 3 nodes` makes the report say so if the cluster has more. That remark
    // is not needed if the extra nodes are closed before any pod could use them.
    let is_nothing_applied = world.stage.applied().is_err();
    if is_nothing_applied {
        world.stage.assumptions.withdraw(AssumptionKind::MoreNodes);
    }
    Ok(())
}

declare!(every_node_takes_pods: NeedsNodes);
/// Reopens the nodes that an earlier step closed, as `kubectl uncordon` does.
#[when("every node is schedulable again")]
async fn every_node_takes_pods(world: &mut World) -> StepResult {
    let target = world.stage.target().await?;
    for node in std::mem::take(&mut world.data.cordoned) {
        fault::uncordon_node(target.as_ref(), &node).await?;
    }
    Ok(())
}

/// One Redis pod must stay Pending because its anti-affinity rule forbids the nodes that are left.
/// Fix without `/affinity/podAntiAffinity`: Add a required `podAntiAffinity` for the Redis pods,
/// with `topologyKey: kubernetes.io/hostname`. Fix with
/// `/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution`: Make the preferred
/// anti-affinity required.
#[then("a Redis pod is Pending because of its anti-affinity")]
async fn a_redis_waits_for_a_node(world: &mut World) -> StepResult {
    let result = await_pending(world, &["anti-affinity", "topology spread"]).await;
    result.map_err(|failure| failure.pointing_to(world.stage.place_of_affinity()))
}

/// The pod must be Pending, and an event must name the missing PersistentVolumeClaim.
#[then("the Redis pod waits for its claim")]
async fn the_redis_pod_waits_for_its_claim(world: &mut World) -> StepResult {
    let redis = world.stage.redis()?;
    let Some(claim) = redis.claim() else {
        let message = format!("Redis mounts no claim at {}", redis.role.data.dir);
        return Err(Failure::violated_at(redis.role.data.place.clone(), message)
            .titled("no claim holds the data directory of Redis"));
    };

    // The scheduler's message has the name of the claim in quotes. Without them, `data` would also
    // match the claim `data-2`, or a word of the message.
    await_pending(world, &[format!("\"{claim}\"").as_str()]).await
}

/// Waits for a Redis pod that the scheduler refuses with one of these texts.
async fn await_pending(world: &mut World, reasons: &[&str]) -> StepResult {
    let redis = world.stage.redis()?;
    let goal =
        format!("a pod of {} that is Pending because of {}", redis.workload, reasons.join(" or "));
    let target = world.stage.existing_target().cloned().ok_or_else(|| {
        Failure::broken("nothing was applied by an earlier step; begin with: Given Redis runs")
    })?;
    let pending_wait = Until::within(PENDING_TIMEOUT)
        .on(target.changes())
        .met(goal, || poll_pending(target.as_ref(), &redis, reasons));

    // A StatefulSet creates no further pod while one crashes, so the Pending pod would never come.
    // Such a crash ends the wait, and counts as a failure before the check (`blocked`). The wait's
    // own result is wrapped in `Ok`, so that its failure is not marked in that way.
    let wrapped_wait = async { Ok(pending_wait.await) };
    let wait_result = world
        .stage
        .await_unless_start_fails(std::slice::from_ref(&redis.workload), wrapped_wait)
        .await
        .map_err(Failure::marked_as_blocked)?;
    let refusal = wait_result?;
    world.stage.note(format!("the pod is Pending: {refusal}"));
    Ok(())
}

/// Polls once for a Pending pod whose last event has one of the `reasons`. The result is then ready
/// with that event. Fails if every pod has a node.
async fn poll_pending(
    target: &dyn Target,
    redis: &RedisUnderTest,
    reasons: &[&str],
) -> StepResult<Look<String>> {
    let replicas = redis.role.server.replicas.unwrap_or(1);
    let pods = pods_of(target, &redis.workload).await?;
    let (scheduled, pending): (Vec<_>, Vec<_>) =
        pods.into_iter().partition(|pod| json::has(pod, "/spec/nodeName"));
    if scheduled.len() as u64 >= replicas {
        let nodes: Vec<&str> =
            scheduled.iter().map(|pod| json::text(pod, "/spec/nodeName")).collect();
        return Err(Failure::violated(format!("every Redis pod got a node: {}", nodes.join(", ")))
            .titled("every Redis pod got a node, expected one to stay Pending"));
    }

    let events = target.list("Event", Some(&redis.workload.namespace)).await?;
    let last_events: Vec<String> =
        pending.iter().map(|pod| last_event_of_pod(&events, pod)).collect();
    for event in &last_events {
        if reasons.iter().any(|reason| event.contains(reason)) {
            return Ok(Look::Ready(event.clone()));
        }
    }
    Ok(Look::NotYet(format!(
        "{} of {replicas} are on a node; {}",
        scheduled.len(),
        last_events.join("; ")
    )))
}

/// Checks the PersistentVolumeClaim of each Redis pod: its size, such as `10Gi`, and its storage
/// class.
#[then(expr = "each Redis has a claim of its own for {string} in the class {string}")]
async fn each_has_a_claim(world: &mut World, size: String, class: String) -> StepResult {
    check_claims(world, &size, Some(&class)).await
}

/// Checks the size of each Redis pod's PersistentVolumeClaim, such as `10Gi`. Any storage class
/// will do.
#[then(expr = "each Redis has a claim of its own for {string}")]
async fn each_has_a_claim_of_any_class(world: &mut World, size: String) -> StepResult {
    check_claims(world, &size, None).await
}

/// Checks that each Redis pod has a claim of its own, with this size and class. Remembers the
/// claims for a later comparison.
async fn check_claims(world: &mut World, size: &str, class: Option<&str>) -> StepResult {
    let redis = world.stage.redis()?;
    let place = world.stage.place_of_data();
    let own_claim_fix = format!(
        "Keep the data on an entry of `volumeClaimTemplates` with `storage: {size}`. A running \
         StatefulSet must be recreated."
    );
    // The fix is "unsafe" because its rollout can lose data.
    let no_own_claim_failure = |message: String| {
        Failure::violated(message).pointing_to(place.clone()).unsafely_fixed_by(&own_claim_fix)
    };

    let mut claim_ids = BTreeSet::new();
    let mut failures = Vec::new();
    for pod in &world.stage.redis_pods().await? {
        let pod_name = key_of(pod).name;
        let Some(key) = claim_of(pod, &redis) else {
            failures.push(no_own_claim_failure(format!("{pod_name} keeps its data on no claim")));
            continue;
        };
        let target = world.stage.target().await?;
        let claim =
            target.get(&key).await?.ok_or_else(|| Failure::broken(format!("{key} is gone")))?;

        if let Some(mismatch) = ClaimMismatch::find(&claim, size, class) {
            let workload = world.stage.redis_object()?;
            let template_place =
                place_in_claim_template(&workload, &key.name, &pod_name, mismatch.field);
            failures.push(mismatch.to_failure(&key.name, template_place.or(place.clone())));
            continue;
        }

        let actual_class = json::text(&claim, "/spec/storageClassName");
        world.stage.note(format!("the storage class is {actual_class}"));
        let is_shared = !claim_ids.insert(claim_id(&claim));
        if is_shared {
            failures.push(no_own_claim_failure(format!("{} is not of {pod_name} alone", key.name)));
        }
    }
    Failure::all(failures)?;

    world.require_premise(Premise::AtLeastOne("Redis pod"), !claim_ids.is_empty());
    world.data.claims = claim_ids;
    world.record_other_workloads_unchecked()
}

/// How a claim differs from the expected size and storage class.
struct ClaimMismatch {
    /// The size and class that the claim has, such as `1Gi in class standard`.
    actual: String,
    /// The path of the first wrong field, below the claim's `spec`.
    field: &'static str,
    /// Each wrong field with the value that it needs.
    corrections: Vec<String>,
}

impl ClaimMismatch {
    /// Returns `None` if the claim is as expected. Without a `class`, any class will do.
    fn find(claim: &Value, size: &str, class: Option<&str>) -> Option<Self> {
        let actual_size = Quantity::of(&claim["spec"]["resources"]["requests"]["storage"]).ok();
        let has_wrong_size = actual_size != size.parse().ok();

        let mut corrections = Vec::new();
        if has_wrong_size {
            corrections.push(format!("`storage: {size}`"));
        }
        if let Some(class) = class
            && claim["spec"]["storageClassName"] != class
        {
            corrections.push(format!("`storageClassName: {class}`"));
        }
        if corrections.is_empty() {
            return None;
        }

        let actual = format!(
            "{} in class {}",
            json::text(claim, "/spec/resources/requests/storage"),
            json::text(claim, "/spec/storageClassName")
        );
        let field = if has_wrong_size { "resources/requests/storage" } else { "storageClassName" };
        Some(Self { actual, field, corrections })
    }

    fn to_failure(&self, claim_name: &str, place: Option<Place>) -> Failure {
        let title = format!("the claim {claim_name} has another size or access mode than expected");
        let fix = format!(
            "Give the claim {}. A running StatefulSet must be recreated.",
            self.corrections.join(" and ")
        );
        Failure::violated(format!("{claim_name} asks for {}", self.actual))
            .titled(&title)
            .pointing_to(place)
            .unsafely_fixed_by(fix)
    }
}

/// Returns the location of a field in the entry of `volumeClaimTemplates` that the claim was made
/// from, or `None` if it was made from none.
fn place_in_claim_template(
    workload: &Object,
    claim_name: &str,
    pod_name: &str,
    field: &str,
) -> Option<Place> {
    for (pointer, template) in workload.items_at("/spec/volumeClaimTemplates") {
        let template_name = json::text(template, "/metadata/name");
        if claim_name == format!("{template_name}-{pod_name}") {
            return Some(workload.place_of(&format!("{pointer}/spec/{field}")));
        }
    }
    None
}

/// Compares the claims with those of an earlier check. A new claim with the same name does not
/// count.
#[then("each Redis has the same claim as before")]
async fn each_has_the_claim_that_it_had(world: &mut World) -> StepResult {
    world.require_earlier_change();
    let redis = world.stage.redis()?;
    let target = world.stage.target().await?;
    let pods = world.stage.redis_pods().await?;

    let mut claim_ids = BTreeSet::new();
    for key in pods.iter().filter_map(|pod| claim_of(pod, &redis)) {
        let claim =
            target.get(&key).await?.ok_or_else(|| Failure::violated(format!("{key} is gone")))?;
        claim_ids.insert(claim_id(&claim));
    }
    if claim_ids.is_empty() || claim_ids != world.data.claims {
        return Err(Failure::violated("a Redis has another claim than before"));
    }
    Ok(())
}

/// Identifies a claim by its name and uid, so that a claim that was recreated under the same name
/// counts as another one.
fn claim_id(claim: &Value) -> String {
    format!("{} {}", json::text(claim, "/metadata/name"), json::text(claim, "/metadata/uid"))
}

/// Returns the claim on which the Redis of a live pod keeps its data, if it uses one.
fn claim_of(pod: &Value, redis: &RedisUnderTest) -> Option<ObjectKey> {
    let volume = volume_at(pod, &redis.container, &redis.role.data.mount_path)?;
    let name = volume.pointer("/persistentVolumeClaim/claimName")?.as_str()?.to_owned();
    Some(ObjectKey {
        kind: "PersistentVolumeClaim".into(),
        namespace: redis.workload.namespace.clone(),
        name,
    })
}

impl ScenarioStage {
    /// Returns the location of Redis' `podAntiAffinity`, or where it would be added.
    fn place_of_affinity(&self) -> Option<Place> {
        let object = self.redis_object().ok()?;
        let redis = self.redis().ok()?;
        Some(object.place_of(&format!("{}/spec/affinity/podAntiAffinity", redis.template_pointer)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preferred_rule_spreads_only_the_pods_that_it_selects() {
        let rule = serde_json::json!({ "podAffinityTerm": { "labelSelector": { "matchLabels": { "app": "redis" } } } });
        let affinity = serde_json::json!({ "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [rule] } });
        let pod = |app| serde_json::json!({ "metadata": { "labels": { "app": app } }, "spec": { "affinity": affinity } });
        assert!(spreads_its_pods(&pod("redis")) && !spreads_its_pods(&pod("cache")));
    }
}
