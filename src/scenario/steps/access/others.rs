//! Finds which workloads use a Redis, and which others its NetworkPolicies admit.

use super::{
    ingress::Attempt,
    visitors::{Connection, Peer},
};
use crate::{
    manifest::{
        Index, ManifestSet, ObjectKey, Place, Roles, Workload, json, mentions_redis,
        network_policy::{Direction, Pod},
        roles::{Call, Listener, Redis, Server},
    },
    scenario::steps::{Failure, Step, World, caveat, stage::variants::access::DERIVED_POLICY},
    survival::run::peers,
};
use serde_json::json;
use std::collections::BTreeSet;

/// What a workload has to do with one Redis.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// A server, an exporter or a proxy.
    Part,
    Client,
    ClientOfAnother,
    /// It mentions Redis, or has settings that no file holds.
    Unknown,
    Unrelated,
}

/// The workloads of a set, each with its relation to the Redis of the scenario.
pub(super) fn relations<'s>(
    world: &World,
    set: &'s ManifestSet,
) -> Step<Vec<(Workload<'s>, Relation)>> {
    let index = Index::of(set);
    let roles = Roles::of_index(&index);
    let redis = world.stage.redis()?.role;
    let servers: Vec<&Server> =
        peers(&roles, &redis).into_iter().map(|(server, _)| server).collect();
    let mut parts: BTreeSet<ObjectKey> =
        Listener::all(&index, &servers).into_iter().map(|listener| listener.id.workload).collect();
    parts.extend(roles.exporters.iter().map(|exporter| exporter.id.workload.clone()));

    let (own, foreign): (Vec<&Redis>, Vec<&Redis>) =
        roles.redis.iter().partition(|one| parts.contains(&one.server.id.workload));
    let applications = world.stage.applications()?;
    let connections = own.iter().flat_map(|one| applications.usage(one, None, false).connections);
    let configured: BTreeSet<String> = connections
        .filter(|connection| !connection.is_external)
        .flat_map(|one| one.clients)
        .collect();
    let foreign_services: Vec<&ObjectKey> =
        foreign.iter().flat_map(|one| &one.server.services).map(|service| &service.key).collect();

    let mut all = Vec::new();
    for workload in set.workloads() {
        let key = workload.object.key();
        let addresses: Vec<_> = roles
            .clients
            .iter()
            .filter(|client| client.id.workload == key)
            .flat_map(|one| &one.addresses)
            .collect();
        let has_address =
            addresses.iter().any(|address| !foreign_services.contains(&&address.service));
        let relation = if parts.contains(&key) {
            Relation::Part
        } else if has_address
            || configured.contains(&workload.object.subject())
            || calls(&index, &workload, &servers)
        {
            Relation::Client
        } else if !addresses.is_empty() {
            Relation::ClientOfAnother
        } else if may_use_redis(&index, &workload) {
            Relation::Unknown
        } else {
            Relation::Unrelated
        };
        all.push((workload, relation));
    }
    Ok(all)
}

/// Whether one of its commands connects to one of the servers, as `redis-cli -h redis` does.
fn calls(set: &Index<'_>, workload: &Workload<'_>, servers: &[&Server]) -> bool {
    let mut calls = workload.containers().flat_map(|container| Call::all_of(set, &container));
    calls.any(|call| {
        servers.iter().flat_map(|server| &server.services).any(|service| call.names(service))
    })
}

fn may_use_redis(set: &Index<'_>, workload: &Workload<'_>) -> bool {
    const REFERENCES: [(&str, &str); 6] = [
        ("Secret", "/secretRef/name"),
        ("Secret", "/valueFrom/secretKeyRef/name"),
        ("Secret", "/secret/secretName"),
        ("ConfigMap", "/configMapRef/name"),
        ("ConfigMap", "/valueFrom/configMapKeyRef/name"),
        ("ConfigMap", "/configMap/name"),
    ];
    let mut sources = Vec::from_iter(json::list(
        &workload.object.json,
        &format!("{}/volumes", workload.pod_spec()),
    ));
    for container in workload.containers() {
        for field in ["/env", "/envFrom", "/command", "/args"] {
            sources.extend(json::list(container.json, field));
        }
    }

    for (kind, pointer) in REFERENCES {
        let mut names = sources.iter().filter_map(|source| source.pointer(pointer)?.as_str());
        if names.any(|name| set.named(kind, workload.object.namespace(), name).is_none()) {
            return true;
        }
    }
    sources.iter().any(|source| mentions_redis(&source.to_string()))
}

/// The ingress of Redis at its port, as the policies describe it. It only chooses which connections
/// are tried.
pub(super) struct Admission<'s> {
    set: &'s Index<'s>,
    redis: Workload<'s>,
    port: u16,
    /// The specs of all policies, as JSON.
    policies: String,
}

impl<'s> Admission<'s> {
    pub(super) fn of(set: &'s Index<'s>, server: &Server) -> Step<Self> {
        let key = &server.id.workload;
        let redis = set
            .get(key)
            .and_then(Workload::of)
            .ok_or_else(|| Failure::broken(format!("{key} has no pod template")))?;
        let policies = set
            .all
            .of_kind("NetworkPolicy")
            .map(|policy| policy.json["spec"].to_string())
            .collect();
        Ok(Self { set, redis, port: server.entrance().0, policies })
    }

    /// One for each pod of the workload that a policy can tell from the others.
    pub(super) fn pods_of(&self, workload: &Workload<'_>) -> BTreeSet<Peer> {
        let mut all = BTreeSet::new();
        for mut labels in workload.pod_labels() {
            labels.retain(|name, _| {
                workload.labels().contains_key(name) || self.policies.contains(name)
            });
            all.insert(Peer {
                namespace: workload.object.namespace().into(),
                labels: json::texts(&json!(labels), ""),
                workload: None,
            });
        }
        all
    }

    fn entries_for(&self, pod: &Peer) -> Vec<(String, String)> {
        let labels = pod.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        Attempt {
            set: self.set,
            redis: self.redis,
            namespace: &pod.namespace,
            labels,
            port: self.port,
        }
        .admitted_by()
    }

    /// The user is not to blame for what a policy of the run admits.
    fn is_admitted(&self, pod: &Peer) -> bool {
        self.entries_for(pod).iter().any(|(policy, _)| policy != DERIVED_POLICY)
    }

    /// A connection that must fail, for each of these workloads that a policy admits.
    pub(super) fn forbidden(
        &self,
        world: &mut World,
        others: &[(Workload<'_>, Relation)],
    ) -> Vec<Connection> {
        const MOST_PODS: usize = 10;
        let mut all = Vec::new();
        for (workload, relation) in others {
            let Some(pod) = self.pods_of(workload).into_iter().find(|pod| self.is_admitted(pod))
            else {
                continue;
            };
            let name = workload.object.subject();
            if *relation == Relation::Unknown {
                world.not_asked(
                    name,
                    "is admitted by a NetworkPolicy, and the manifests do not show whether it \
                     uses Redis",
                );
            } else if all.len() == MOST_PODS {
                world.not_asked(
                    name,
                    &format!(
                        "is admitted by a NetworkPolicy, and only {MOST_PODS} such workloads are \
                         tried"
                    ),
                );
            } else {
                all.push(Connection {
                    from: Peer { workload: Some(name), ..pod },
                    port: self.port,
                    allowed: false,
                });
            }
        }
        all
    }

    /// Says so if a policy admits an address range, a whole namespace, or labels that no workload
    /// has.
    pub(super) fn state_unknown_peers(&self, world: &mut World) {
        for place in self.unknown_peers() {
            let reason = format!(
                "the NetworkPolicy also admits clients that are not in the manifests, at {place}"
            );
            caveat::add(world, "among the workloads of the manifests", reason);
        }
    }

    fn unknown_peers(&self) -> Vec<Place> {
        let pods = self.set.all.workloads().flat_map(|workload| self.pods_of(&workload));
        let used: BTreeSet<(String, String)> =
            pods.flat_map(|pod| self.entries_for(&pod)).collect();
        let redis = Pod::of(self.set, &self.redis);

        let mut places = Vec::new();
        for policy in redis.policies(self.set, Direction::Ingress) {
            for (rule, _) in policy
                .items_at("/spec/ingress")
                .filter(|(_, rule)| redis.has_port_in(rule, self.port))
            {
                for (pointer, peer) in policy.items_at(&format!("{rule}/from")) {
                    if json::map(peer, "/podSelector").is_empty()
                        || !used.contains(&(policy.name().to_owned(), pointer.clone()))
                    {
                        places.push(policy.place_of(&pointer));
                    }
                }
            }
        }
        places
    }
}
