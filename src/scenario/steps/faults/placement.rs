//! Steps about where the Redis of a set run, and on which volumes.

use super::apart::Separation;
use crate::{
    base::{
        assumption::{Assumption, Effect, Kind},
        wait::{Look, Until},
    },
    manifest::{
        ObjectKey, Quantity, json,
        selector::{is_spread, spreading_terms},
    },
    plan::spec::declare,
    scenario::steps::{
        Failure, Premise, Step, World, caveat,
        stage::{
            Stage,
            live::{is_terminating, last_event_of, pods_of, volume_at},
            workload::Redis,
        },
    },
    survival::{fault, fault::key_of},
    targets::{Capability, Target},
};
use cucumber::{given, then, when};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Reads from the cluster on which node each Redis pod runs. The tick says so if the manifests do
/// not require different nodes. Fix without `/affinity/podAntiAffinity`: Add a required
/// `podAntiAffinity` for the Redis pods, with `topologyKey: kubernetes.io/hostname`. Fix with
/// `/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution`: Make the preferred
/// anti-affinity required. Fix otherwise: Correct the `labelSelector` or the `topologyKey` of the
/// anti-affinity, so that it keeps Redis pods on different nodes.
#[then("no two Redis run on the same node")]
async fn no_two_on_the_same_node(world: &mut World) -> Step {
    if world.stage.redis()?.of_compose {
        return Err(Failure::skipped("Compose has no nodes: it runs all services on one machine"));
    }

    let mut nodes: BTreeMap<String, String> = BTreeMap::new();
    let mut failures = Vec::new();
    let (mut pods, target) = (world.stage.redis_pods().await?, world.stage.target().await?);
    for workload in world.other_redis()? {
        pods.extend(
            pods_of(target.as_ref(), &workload)
                .await?
                .into_iter()
                .filter(|pod| !is_terminating(pod)),
        );
    }
    for pod in pods.iter().filter(|pod| json::has(pod, "/spec/nodeName")) {
        let (node, name) = (
            json::text(pod, "/spec/nodeName").to_owned(),
            json::text(pod, "/metadata/name").to_owned(),
        );
        if let Some(other) = nodes.insert(node.clone(), name.clone()) {
            failures.push(
                Failure::violated(format!("{other} and {name} both run on {node}"))
                    .pointing_to(world.stage.place_of_affinity()),
            );
        }
    }
    Failure::all(failures)?;
    world.premise(Premise::AtLeastOne("second Redis pod"), nodes.len() > 1);
    world.stage.note(format!("{} Redis on as many nodes", nodes.len()));
    let separation = Separation::of_all(world.stage.set()?.as_ref(), &pods);
    state_separation(world, separation);
    Ok(())
}

fn state_separation(world: &mut World, separation: Separation) {
    match separation {
        Separation::Required => {}
        Separation::Preference => {
            caveat::add(
                world,
                "apart while enough nodes are free",
                "no required anti-affinity keeps the Redis pods apart",
            );
        }
        Separation::NodeLabel(key) => {
            let reason = format!(
                "the `topologyKey` that spreads the Redis pods is {key}, and not \
                 kubernetes.io/hostname"
            );
            caveat::add(world, format!("if the nodes differ in the label {key}"), reason);
        }
        Separation::Chance => {
            caveat::add(
                world,
                "apart by chance",
                "no anti-affinity selects the other Redis pods, so two may share a node",
            );
        }
    }
}

/// A required or preferred anti-affinity rule, or a topology spread constraint, must select the
/// Redis pods themselves. Fix without `/affinity/podAntiAffinity`: Add a `podAntiAffinity` for the
/// Redis pods, with `topologyKey: kubernetes.io/hostname`. Fix otherwise: Let the `labelSelector`
/// of the anti-affinity select the Redis pods.
#[then("the manifests ask to spread the Redis pods")]
async fn the_manifests_ask_to_spread(world: &mut World) -> Step {
    world.asks_one_workload()?;
    let (object, redis) = (world.stage.redis_object()?, world.stage.redis()?);
    let place = world.stage.place_of_affinity();
    let Some(mut pod) = object.at(&redis.template).filter(|pod| is_spread(pod)).cloned() else {
        return Err(
            Failure::violated("no anti-affinity rule selects the Redis pods").pointing_to(place)
        );
    };

    let namespace = object.namespace();
    pod["metadata"]["namespace"] = namespace.into();
    let set = world.stage.written()?;
    match Separation::asked_by(&set, &pod, &pod) {
        Separation::Required | Separation::Preference => {}
        label @ Separation::NodeLabel(_) => state_separation(world, label),
        Separation::Chance => {
            let lacks_labels = set.of_kind("Namespace").all(|written| written.name() != namespace)
                && spreading_terms(&pod).any(|term| !term["namespaceSelector"].is_null());
            // Manifests without a namespace may be applied to any.
            let is_unknown = namespace == "default" || lacks_labels;
            return Err(Failure::violated(format!(
                "the anti-affinity is for other namespaces than {namespace}, where Redis runs"
            ))
            .pointing_to(place)
            .fixed_by("Remove `namespaces` and `namespaceSelector` from the anti-affinity.")
            .unless(
                is_unknown.then(|| "the manifests do not describe the namespace of Redis".into()),
            ));
        }
    }
    Ok(())
}

declare!(a_cluster_with_nodes: NeedsNodes);
/// Requires a target with at least this many nodes. On a smaller one the scenario counts as not
/// tested.
#[given(expr = "a cluster with {int} nodes")]
async fn a_cluster_with_nodes(world: &mut World, count: u32) -> Step {
    let target = world.stage.target().await?;
    target.capability(Capability::Nodes(count)).await?;
    let takes_pods = |node: &&Value| {
        json::list(node, "/spec/taints").iter().all(|taint| taint["effect"] != "NoSchedule")
    };
    let nodes = target.list("Node", None).await?.iter().filter(takes_pods).count();
    if nodes > count as usize {
        let text = format!(
            "the cluster has {nodes} nodes, not {count}; to use fewer, begin with: When only \
             {count} nodes are schedulable"
        );
        world.stage.assumed.add(Assumption::new(
            Kind::MoreNodes,
            Effect::Helps,
            format!("{nodes} nodes"),
            text,
        ));
    }
    Ok(())
}

declare!(only_so_many_take_pods: NeedsNodes, DisturbsCluster);
/// Closes all other nodes for new pods, as `kubectl cordon` does. Running pods stay where they are.
#[when(expr = "only {int} nodes are schedulable")]
async fn only_so_many_take_pods(world: &mut World, count: usize) -> Step {
    let target = world.stage.target().await?;
    target.capability(Capability::Nodes(u32::try_from(count).unwrap_or(u32::MAX) + 1)).await?;
    let nodes = target.list("Node", None).await?;
    for node in nodes.iter().filter(|node| node["spec"]["unschedulable"] != true).skip(count) {
        let name = json::text(node, "/metadata/name").to_owned();
        fault::cordon_node(target.as_ref(), &name).await?;
        world.data.cordoned.push(name);
    }
    if world.stage.applied().is_err() {
        world.stage.assumed.withdraw(Kind::MoreNodes);
    }
    Ok(())
}

declare!(every_node_takes_pods: NeedsNodes);
/// Reopens the nodes that an earlier step closed, as `kubectl uncordon` does.
#[when("every node is schedulable again")]
async fn every_node_takes_pods(world: &mut World) -> Step {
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
async fn a_redis_waits_for_a_node(world: &mut World) -> Step {
    let waits = await_pending(world, &["anti-affinity", "topology spread"]).await;
    waits.map_err(|failure| failure.pointing_to(world.stage.place_of_affinity()))
}

/// The pod must be Pending, and an event must name the missing PersistentVolumeClaim.
#[then("the Redis pod waits for its claim")]
async fn the_redis_pod_waits_for_its_claim(world: &mut World) -> Step {
    let redis = world.stage.redis()?;
    let missing = || {
        Failure::violated_at(
            redis.role.data.place.clone(),
            format!("Redis mounts no claim at {}", redis.role.data.dir),
        )
        .titled("no claim holds the data directory of Redis")
    };
    let claim = redis.claim().ok_or_else(missing)?;
    // Without the quotes, the name could be part of another claim's name or of the scheduler's own
    // words.
    await_pending(world, &[format!("\"{claim}\"").as_str()]).await
}

/// Waits for a Redis pod that the scheduler refuses with one of these texts.
async fn await_pending(world: &mut World, reasons: &[&str]) -> Step {
    let redis = world.stage.redis()?;
    let wanted = redis.role.server.replicas.unwrap_or(1);
    let poll = async |target: &dyn Target| {
        let (placed, pending): (Vec<_>, Vec<_>) = pods_of(target, &redis.workload)
            .await?
            .into_iter()
            .partition(|pod| json::has(pod, "/spec/nodeName"));
        if placed.len() as u64 >= wanted {
            let nodes: Vec<&str> =
                placed.iter().map(|pod| json::text(pod, "/spec/nodeName")).collect();
            return Err(Failure::violated(format!(
                "every Redis pod got a node: {}",
                nodes.join(", ")
            ))
            .titled("every Redis pod got a node, expected one to stay Pending"));
        }
        let events = target.list("Event", Some(&redis.workload.namespace)).await?;
        let last: Vec<String> = pending.iter().map(|pod| last_event_of(&events, pod)).collect();
        let refusal =
            last.iter().find(|event| reasons.iter().any(|reason| event.contains(reason))).cloned();
        Ok(refusal.map_or_else(
            || {
                Look::NotYet(format!(
                    "{} of {wanted} are on a node; {}",
                    placed.len(),
                    last.join("; ")
                ))
            },
            Look::Ready,
        ))
    };
    let what =
        format!("a pod of {} that is Pending because of {}", redis.workload, reasons.join(" or "));
    let target = world.stage.standing().cloned().ok_or_else(|| {
        Failure::broken("nothing was applied by an earlier step; begin with: Given Redis runs")
    })?;
    let wait = Until::within(Duration::from_secs(60))
        .on(target.changes())
        .met(what, || poll(target.as_ref()));
    // A StatefulSet creates no further pod while one crashes.
    let waited = world
        .stage
        .while_these_start(std::slice::from_ref(&redis.workload), async { Ok(wait.await) })
        .await;
    let refusal = waited.map_err(Failure::blocked)??;
    world.stage.note(format!("the pod is Pending: {refusal}"));
    Ok(())
}

/// Checks the PersistentVolumeClaim of each Redis pod: its size, such as `10Gi`, and its storage
/// class.
#[then(expr = "each Redis has a claim of its own for {string} in the class {string}")]
async fn each_has_a_claim(world: &mut World, size: String, class: String) -> Step {
    check_claims(world, &size, Some(&class)).await
}

/// Checks the size of each Redis pod's PersistentVolumeClaim, such as `10Gi`. Any storage class
/// will do.
#[then(expr = "each Redis has a claim of its own for {string}")]
async fn each_has_a_claim_of_any_class(world: &mut World, size: String) -> Step {
    check_claims(world, &size, None).await
}

async fn check_claims(world: &mut World, size: &str, class: Option<&str>) -> Step {
    let (redis, place) = (world.stage.redis()?, world.stage.place_of_data());
    let own_claim = format!(
        "Keep the data on an entry of `volumeClaimTemplates` with `storage: {size}`. A running \
         StatefulSet must be recreated."
    );
    let mut seen = BTreeSet::new();
    let mut failures = Vec::new();
    for pod in &world.stage.redis_pods().await? {
        let name = key_of(pod).name;
        let Some(key) = claim_of(pod, &redis) else {
            failures.push(
                Failure::violated(format!("{name} keeps its data on no claim"))
                    .pointing_to(place.clone())
                    .unsafely_fixed_by(&own_claim),
            );
            continue;
        };
        let live = world
            .stage
            .target()
            .await?
            .get(&key)
            .await?
            .ok_or_else(|| Failure::broken(format!("{key} is gone")))?;
        let asked = Quantity::of(&live["spec"]["resources"]["requests"]["storage"]).ok();
        if asked != size.parse().ok()
            || class.is_some_and(|class| live["spec"]["storageClassName"] != class)
        {
            let spec = format!(
                "{} in class {}",
                json::text(&live, "/spec/resources/requests/storage"),
                json::text(&live, "/spec/storageClassName")
            );
            let workload = world.stage.redis_object()?;
            let is_its = |template: &serde_json::Value| {
                key.name == format!("{}-{name}", json::text(template, "/metadata/name"))
            };
            let template = workload
                .items_at("/spec/volumeClaimTemplates")
                .find(|(_, template)| is_its(template));
            let field = if asked == size.parse().ok() {
                "storageClassName"
            } else {
                "resources/requests/storage"
            };
            let place = template
                .map(|(at, _)| workload.place_of(&format!("{at}/spec/{field}")))
                .or(place.clone());
            let wrong_size = (asked != size.parse().ok()).then(|| format!("`storage: {size}`"));
            let wrong_class = class
                .filter(|class| live["spec"]["storageClassName"] != *class)
                .map(|class| format!("`storageClassName: {class}`"));
            let fields: Vec<String> = wrong_size.into_iter().chain(wrong_class).collect();
            let change = format!(
                "Give the claim {}. A running StatefulSet must be recreated.",
                fields.join(" and ")
            );
            failures.push(
                Failure::violated(format!("{} asks for {spec}", key.name))
                    .titled(&format!(
                        "the claim {} has another size or access mode than expected",
                        key.name
                    ))
                    .pointing_to(place)
                    .unsafely_fixed_by(change),
            );
            continue;
        }
        world
            .stage
            .note(format!("the storage class is {}", json::text(&live, "/spec/storageClassName")));
        if !seen.insert(identity(&live)) {
            failures.push(
                Failure::violated(format!("{} is not of {name} alone", key.name))
                    .pointing_to(place.clone())
                    .unsafely_fixed_by(&own_claim),
            );
        }
    }
    Failure::all(failures)?;
    world.premise(Premise::AtLeastOne("Redis pod"), !seen.is_empty());
    world.data.claims = seen;
    world.asks_one_workload()
}

/// Compares the claims with those of an earlier check. A new claim with the same name does not
/// count.
#[then("each Redis has the same claim as before")]
async fn each_has_the_claim_that_it_had(world: &mut World) -> Step {
    world.premise_of_change();
    let (redis, target) = (world.stage.redis()?, world.stage.target().await?);
    let pods = world.stage.redis_pods().await?;
    let mut now = BTreeSet::new();
    for key in pods.iter().filter_map(|pod| claim_of(pod, &redis)) {
        let live =
            target.get(&key).await?.ok_or_else(|| Failure::violated(format!("{key} is gone")))?;
        now.insert(identity(&live));
    }
    if now.is_empty() || now != world.data.claims {
        return Err(Failure::violated("a Redis has another claim than before"));
    }
    Ok(())
}

/// A claim is another one when it was made anew under the same name.
fn identity(claim: &Value) -> String {
    format!("{} {}", json::text(claim, "/metadata/name"), json::text(claim, "/metadata/uid"))
}

/// The claim on which the Redis of a live pod keeps its data.
fn claim_of(pod: &Value, redis: &Redis) -> Option<ObjectKey> {
    let volume = volume_at(pod, &redis.container, &redis.role.data.mount_path)?;
    let name = volume.pointer("/persistentVolumeClaim/claimName")?.as_str()?.to_owned();
    Some(ObjectKey {
        kind: "PersistentVolumeClaim".into(),
        namespace: redis.workload.namespace.clone(),
        name,
    })
}

impl Stage {
    /// Where the manifests say which pods avoid each other, or could.
    fn place_of_affinity(&self) -> Option<crate::manifest::Place> {
        let (object, redis) = (self.redis_object().ok()?, self.redis().ok()?);
        Some(object.place_of(&format!("{}/spec/affinity/podAntiAffinity", redis.template)))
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
        assert!(is_spread(&pod("redis")) && !is_spread(&pod("cache")));
    }
}
