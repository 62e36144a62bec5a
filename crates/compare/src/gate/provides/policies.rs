//! Finds the changes of network policies that may shut clients out of a Redis.
//!
//! Each becomes a [`PredictedLoss`]. A plugin policy is a custom resource of a network plugin, such
//! as a CiliumNetworkPolicy. No run enforces those, so a change that depends on one stays untested.

use super::{peers::AdmittedSources, routes::ComparedRedis, view::DeploymentView};
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Object, json,
    network_policy::{Direction, PolicyPod, plugin_policy_message},
    roles::Redis,
};
use redis_conformance_verdicts::finding::Severity;
use std::collections::BTreeSet;

/// Returns at most one loss for the NetworkPolicies of a Redis, and one for plugin policies.
pub(super) fn losses(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let mut losses = Vec::new();
    losses.extend(narrowed_policies(redis));
    losses.extend(changed_plugin_policy(redis).or_else(|| client_left_to_plugin(redis)));
    losses
}

/// Returns a loss if the NetworkPolicies shut out a source that they admitted before. A run tests
/// only the clients in the repository.
fn narrowed_policies(redis: &ComparedRedis<'_>) -> Option<PredictedLoss> {
    let view = &redis.pair.new;
    let before = admitted_sources(&redis.pair.old, redis.old)?;
    let after = admitted_sources(view, redis.new)?;
    if after.covers(&before) {
        return None;
    }

    let workload = view.workload(&redis.new.server.id.workload)?;
    let pod = PolicyPod::for_workload(&view.index, &workload);
    let policy = *pod.isolating_policies(&view.index, Direction::Ingress).first()?;
    let place = Some(policy.place_of("/spec/ingress"));
    let key = policy.key();
    let fewer_or_other = if before.covers(&after) { "fewer" } else { "other" };

    if let Some(plugin_policy) = pod.first_plugin_policy(&view.index, Direction::Ingress) {
        // The plugin policy may admit the clients that the NetworkPolicies shut out. No run can
        // show that, not even for the clients in the repository.
        let text = format!(
            "{key} admits {fewer_or_other} clients than before, and {}.",
            plugin_policy_message(plugin_policy)
        );
        let fix = "Check that one of these policies admits each client.";
        return Some(redis.loss(Severity::Untested, place, text, fix));
    }

    let fix = "Admit each client of this Redis at its port.";
    if after.is_empty() {
        let text = format!("{key} isolates Redis, and no policy in these files admits a client.");
        return Some(redis.loss(Severity::Untested, place, text, fix));
    }

    let text = format!(
        "{key} admits {fewer_or_other} clients than before. Those outside these files may lose \
         Redis."
    );
    Some(redis.loss(Severity::Warning, place, text, fix))
}

/// Returns a loss if the plugin policies that select the Redis change. No run shows which clients
/// that shuts out.
fn changed_plugin_policy(redis: &ComparedRedis<'_>) -> Option<PredictedLoss> {
    let before = plugin_policies(&redis.pair.old, redis.old);
    let after = plugin_policies(&redis.pair.new, redis.new);
    // If no policy of either kind restricts Redis after the change, no client is shut out.
    if after.is_empty() && admitted_sources(&redis.pair.new, redis.new)?.admits_all {
        return None;
    }

    let is_in_both =
        |policy: &Object| has_rules_of(&before, policy) && has_rules_of(&after, policy);
    let policy = *after.iter().chain(&before).find(|policy| !is_in_both(policy))?;
    let text =
        format!("The policies that select Redis change, and {}.", plugin_policy_message(policy));
    // A policy that the change removes has no line to point at.
    let place = has_rules_of(&after, policy).then(|| policy.place_of("/spec"));
    let fix = "Check that the policies admit each client, replica and Sentinel.";
    Some(redis.loss(Severity::Untested, place, text, fix))
}

/// Returns a loss if the labels or policies of a client change so that a plugin policy decides
/// whether it is admitted.
fn client_left_to_plugin(redis: &ComparedRedis<'_>) -> Option<PredictedLoss> {
    let old_connections = &redis.pair.old.state.applications.connections;
    let already_left_to_plugin: BTreeSet<&String> = old_connections
        .iter()
        .filter(|old| old.plugin_policy.is_some())
        .flat_map(|old| &old.clients)
        .collect();

    for connection in &redis.pair.new.state.applications.connections {
        let Some(policy) = &connection.plugin_policy else { continue };
        let mut clients = connection.clients.iter();
        let Some(client) = clients.find(|client| !already_left_to_plugin.contains(*client)) else {
            continue;
        };

        let text = format!(
            "After the change, the files do not show that {} admits {client}.",
            policy.title
        );
        let fix = "Check that the policy admits it.";
        return Some(redis.loss(Severity::Untested, Some(policy.place.clone()), text, fix));
    }
    None
}

/// Returns the plugin policies that may select the pods of a Redis, in either direction.
fn plugin_policies<'s>(view: &DeploymentView<'s>, redis: &Redis) -> Vec<&'s Object> {
    let Some(workload) = view.workload(&redis.server.id.workload) else { return Vec::new() };
    let pod = PolicyPod::for_workload(&view.index, &workload);
    Direction::BOTH
        .into_iter()
        .flat_map(|direction| pod.plugin_policies(&view.index, direction))
        .collect()
}

/// Whether one of the `policies` has the same rules as this one. Cilium takes rules under `spec`
/// or, as a list, under `specs`.
fn has_rules_of(policies: &[&Object], policy: &Object) -> bool {
    policies.iter().any(|other| {
        other.json["spec"] == policy.json["spec"] && other.json["specs"] == policy.json["specs"]
    })
}

/// Returns the sources that the NetworkPolicies let connect to a port of this Redis. Returns `None`
/// if the version lacks its workload.
fn admitted_sources(view: &DeploymentView<'_>, redis: &Redis) -> Option<AdmittedSources> {
    let server = &redis.server;
    let workload = view.workload(&server.id.workload)?;
    let pod = PolicyPod::for_workload(&view.index, &workload);
    let policies = pod.isolating_policies(&view.index, Direction::Ingress);
    let mut ports = vec![server.port];
    ports.extend(server.tls.as_ref().map(|tls| tls.port));

    let mut admitted = AdmittedSources::default();
    // Kubernetes admits every source to a pod that no policy selects.
    admitted.admits_all = policies.is_empty();
    for rule in policies.iter().flat_map(|policy| json::list(&policy.json, "/spec/ingress")) {
        if !ports.iter().any(|port| pod.has_port_in(rule, *port)) {
            continue;
        }

        let peers = json::list(rule, "/from");
        // A rule without `from` admits every source.
        admitted.admits_all |= peers.is_empty();
        for peer in peers {
            admitted.add(peer, workload.object.namespace());
        }
    }
    Some(admitted)
}
