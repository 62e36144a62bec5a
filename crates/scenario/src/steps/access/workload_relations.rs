//! Finds which workloads use a Redis, and which other workloads its NetworkPolicies admit.
//!
//! Both answers come from the manifests alone. The steps in `peers.rs` use them to choose the
//! connections that they try. `Roles` lists which containers of the manifests are a Redis, a
//! Sentinel, an exporter or a client.

use super::{
    ingress::{IngressAttempt, IngressEntryId},
    visitors::{ExpectedConnection, PolicyPeer},
};
use crate::steps::{Failure, StepResult, World, caveat, stage::variants::access::DERIVED_POLICY};
use redis_conformance_base::products::mentions_redis;
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, ObjectKey, Place, Roles, Workload, json,
    network_policy::{Direction, PolicyPod},
    roles::{HostCall, Redis, RedisListener, Server},
};
use redis_conformance_survival::run::peers;
use serde_json::json;
use std::collections::BTreeSet;

/// How a workload relates to one Redis.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// It belongs to that Redis: a server, an exporter or a proxy.
    PartOfRedis,
    /// It is configured to reach that Redis, or one of its commands connects to it.
    Client,
    /// It is given Redis addresses, but only those of another Redis.
    ClientOfAnother,
    /// It mentions Redis, or reads a Secret or ConfigMap that is not in the manifests.
    Unknown,
    /// Nothing suggests that it uses Redis.
    Unrelated,
}

/// Returns the workloads of a set, each with its relation to the Redis of the scenario.
pub(super) fn relations<'s>(
    world: &World,
    set: &'s ManifestSet,
) -> StepResult<Vec<(Workload<'s>, Relation)>> {
    let index = ObjectIndex::new(set);
    let roles = Roles::from_index(&index);
    let tested_redis = world.stage.redis()?.role;
    // The tested Redis, and each Redis and Sentinel that may belong to it.
    let tested_servers: Vec<&Server> =
        peers(&roles, &tested_redis).into_iter().map(|(server, _is_sentinel)| server).collect();

    // The workloads that are part of it: those servers, any proxy before them, and the exporters.
    let mut redis_workloads: BTreeSet<ObjectKey> =
        RedisListener::without_gateways(&index, &tested_servers)
            .into_iter()
            .map(|listener| listener.id.workload)
            .collect();
    redis_workloads.extend(roles.exporters.iter().map(|exporter| exporter.id.workload.clone()));

    // One Redis may have several roles, such as a master and its replicas in separate workloads.
    let (tested_redis_roles, other_redis_roles): (Vec<&Redis>, Vec<&Redis>) =
        roles.redis.iter().partition(|redis| redis_workloads.contains(&redis.server.id.workload));
    let configured_clients = configured_clients(world, &tested_redis_roles)?;
    let services_of_other_redis: Vec<&ObjectKey> = other_redis_roles
        .iter()
        .flat_map(|redis| &redis.server.services)
        .map(|service| &service.key)
        .collect();

    let mut relations = Vec::new();
    for workload in set.workloads() {
        let key = workload.object.key();
        let addressed_service_keys = addressed_services(&roles, &key);
        // Each of these Services leads to some Redis or Sentinel. It counts for the tested Redis
        // unless it belongs to another one.
        let addresses_this_redis =
            addressed_service_keys.iter().any(|service| !services_of_other_redis.contains(service));

        let relation = if redis_workloads.contains(&key) {
            Relation::PartOfRedis
        } else if addresses_this_redis
            || configured_clients.contains(&workload.object.report_name())
            || connects_to_any(&index, &workload, &tested_servers)
        {
            Relation::Client
        } else if !addressed_service_keys.is_empty() {
            Relation::ClientOfAnother
        } else if may_use_redis(&index, &workload) {
            Relation::Unknown
        } else {
            Relation::Unrelated
        };
        relations.push((workload, relation));
    }
    Ok(relations)
}

/// Returns the names of the workloads, such as `Deployment shop/web`, whose settings lead to one of
/// these Redis. Connections to an address outside the manifests do not count.
fn configured_clients(world: &World, redis_roles: &[&Redis]) -> StepResult<BTreeSet<String>> {
    let applications = world.stage.applications()?;
    // `usage` also works out what the Redis is used for, and which findings to show. Only its
    // connections are needed here, so these two arguments do not matter.
    let stated_use = None;
    let hides_findings = false;
    let clients = redis_roles
        .iter()
        .flat_map(|redis| applications.usage(redis, stated_use, hides_findings).connections)
        .filter(|connection| !connection.is_external)
        .flat_map(|connection| connection.clients)
        .collect();
    Ok(clients)
}

/// Returns the Redis and Sentinel Services whose addresses the workload's containers are given.
fn addressed_services<'r>(roles: &'r Roles, workload: &ObjectKey) -> Vec<&'r ObjectKey> {
    roles
        .clients
        .iter()
        .filter(|client| client.id.workload == *workload)
        .flat_map(|client| &client.addresses)
        .map(|address| &address.service)
        .collect()
}

/// Whether a command of the workload connects to one of the servers, as `redis-cli -h redis` does.
fn connects_to_any(index: &ObjectIndex<'_>, workload: &Workload<'_>, servers: &[&Server]) -> bool {
    let services: Vec<_> = servers.iter().flat_map(|server| &server.services).collect();
    let mut calls =
        workload.containers().flat_map(|container| HostCall::for_container(index, &container));
    calls.any(|call| services.iter().any(|service| call.names_service(service)))
}

/// Whether the workload mentions Redis, or reads a Secret or ConfigMap that is not in the set.
fn may_use_redis(index: &ObjectIndex<'_>, workload: &Workload<'_>) -> bool {
    /// The kinds of object that a volume or a variable may refer to, with the pointer to the name.
    const REFERENCES: [(&str, &str); 6] = [
        ("Secret", "/secretRef/name"),
        ("Secret", "/valueFrom/secretKeyRef/name"),
        ("Secret", "/secret/secretName"),
        ("ConfigMap", "/configMapRef/name"),
        ("ConfigMap", "/valueFrom/configMapKeyRef/name"),
        ("ConfigMap", "/configMap/name"),
    ];

    let volumes = json::list(&workload.object.json, &format!("{}/volumes", workload.pod_spec()));
    let mut sources = Vec::from_iter(volumes);
    for container in workload.containers() {
        for field in ["/env", "/envFrom", "/command", "/args"] {
            sources.extend(json::list(container.json, field));
        }
    }

    for (kind, pointer) in REFERENCES {
        let mut names = sources.iter().filter_map(|source| source.pointer(pointer)?.as_str());
        if names.any(|name| index.named(kind, workload.object.namespace(), name).is_none()) {
            return true;
        }
    }
    sources.iter().any(|source| mentions_redis(&source.to_string()))
}

/// The ingress to the port of Redis, as the NetworkPolicies describe it. It is used only to choose
/// which connections are tried.
pub(super) struct RedisIngress<'s> {
    index: &'s ObjectIndex<'s>,
    redis: Workload<'s>,
    /// The port of the Redis pod to which clients connect.
    port: u16,
    /// The specs of all policies as JSON text, to search for the names of labels.
    policy_specs: String,
}

impl<'s> RedisIngress<'s> {
    pub(super) fn new(index: &'s ObjectIndex<'s>, server: &Server) -> StepResult<Self> {
        let key = &server.id.workload;
        let redis = index
            .get(key)
            .and_then(Workload::of)
            .ok_or_else(|| Failure::broken(format!("{key} has no pod template")))?;
        let policy_specs = index
            .manifests
            .of_kind("NetworkPolicy")
            .map(|policy| policy.json["spec"].to_string())
            .collect();
        let (port, _tls) = server.entrance();
        Ok(Self { index, redis, port, policy_specs })
    }

    /// Returns one peer for each pod of the workload that a policy can distinguish from the others.
    pub(super) fn pods_of(&self, workload: &Workload<'_>) -> BTreeSet<PolicyPeer> {
        let mut pods = BTreeSet::new();
        for mut labels in workload.pod_labels() {
            // A controller adds labels, such as `statefulset.kubernetes.io/pod-name`, that differ
            // from pod to pod. Drop them unless a policy mentions them, so that pods which the
            // policies treat alike become one peer.
            labels.retain(|name, _| {
                workload.labels().contains_key(name) || self.policy_specs.contains(name)
            });
            pods.insert(PolicyPeer {
                namespace: workload.object.namespace().into(),
                labels: json::texts(&json!(labels), ""),
                workload: None,
            });
        }
        pods
    }

    /// Returns the entries in the policies' ingress rules that let this pod connect to Redis.
    fn entries_admitting(&self, pod: &PolicyPeer) -> Vec<IngressEntryId> {
        let labels = pod.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        let attempt = IngressAttempt {
            index: self.index,
            redis: self.redis,
            namespace: &pod.namespace,
            labels,
            port: self.port,
        };
        attempt.admitting_entry_ids()
    }

    /// Whether one of the user's policies admits the pod. `DERIVED_POLICY` does not count: the run
    /// adds it itself, to test a restricted variant of the manifests.
    fn is_admitted(&self, pod: &PolicyPeer) -> bool {
        self.entries_admitting(pod).iter().any(|entry| entry.policy != DERIVED_POLICY)
    }

    /// Takes workloads that should not reach Redis. For each one that a policy admits nevertheless,
    /// returns a connection that must fail. Trying it then shows whether the workload really gets
    /// in.
    ///
    /// A workload is recorded in `world` as not checked instead if its relation is unknown, or if
    /// `MAX_CONNECTIONS` are chosen already.
    pub(super) fn connections_to_refuse(
        &self,
        world: &mut World,
        workloads: &[(Workload<'_>, Relation)],
    ) -> Vec<ExpectedConnection> {
        const MAX_CONNECTIONS: usize = 10;

        let mut connections = Vec::new();
        for (workload, relation) in workloads {
            let admitted = self.pods_of(workload).into_iter().find(|pod| self.is_admitted(pod));
            let Some(pod) = admitted else { continue };

            let name = workload.object.report_name();
            if *relation == Relation::Unknown {
                let reason = "is admitted by a NetworkPolicy, and the manifests do not show \
                              whether it uses Redis";
                world.record_not_checked(name, reason);
            } else if connections.len() == MAX_CONNECTIONS {
                let reason = format!(
                    "is admitted by a NetworkPolicy, and only {MAX_CONNECTIONS} such workloads are \
                     tried"
                );
                world.record_not_checked(name, &reason);
            } else {
                let from = PolicyPeer { workload: Some(name), ..pod };
                connections.push(ExpectedConnection { from, port: self.port, allowed: false });
            }
        }
        connections
    }

    /// Adds a caveat, which the report shows beside a pass, for each entry of a policy that admits
    /// an address range, a whole namespace, or labels that no workload has.
    pub(super) fn add_caveats_for_unknown_peers(&self, world: &mut World) {
        for place in self.places_of_unknown_peers() {
            let reason = format!(
                "the NetworkPolicy also admits clients that are not in the manifests, at {place}"
            );
            caveat::add(world, "among the workloads of the manifests", reason);
        }
    }

    fn places_of_unknown_peers(&self) -> Vec<Place> {
        let pods = self.index.manifests.workloads().flat_map(|workload| self.pods_of(&workload));
        let used_entries: BTreeSet<IngressEntryId> =
            pods.flat_map(|pod| self.entries_admitting(&pod)).collect();
        let redis = PolicyPod::for_workload(self.index, &self.redis);

        let mut places = Vec::new();
        for policy in redis.isolating_policies(self.index, Direction::Ingress) {
            for (rule_pointer, rule) in policy.items_at("/spec/ingress") {
                if !redis.has_port_in(rule, self.port) {
                    continue;
                }
                for (pointer, peer) in policy.items_at(&format!("{rule_pointer}/from")) {
                    let entry = IngressEntryId { policy: policy.name().to_owned(), pointer };
                    // An address range or a whole namespace has no pod selector.
                    let lacks_pod_selector = json::map(peer, "/podSelector").is_empty();
                    let admits_no_known_pod = !used_entries.contains(&entry);
                    if lacks_pod_selector || admits_no_known_pod {
                        places.push(policy.place_of(&entry.pointer));
                    }
                }
            }
        }
        places
    }
}
