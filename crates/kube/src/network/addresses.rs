//! Collects the addresses that belong to a scenario.

use crate::{fence::Network, scenario::ClusterScenario};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles, json, selector,
};
use redis_conformance_target::{OwnAddresses, TargetError, pod_belongs_to};
use serde_json::Value;
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

impl ClusterScenario {
    /// Notes which of the objects run a Redis, a Sentinel or a proxy for them.
    pub(super) fn note_roles(&self, objects: &[Object]) {
        let set = ManifestSet::of(objects.to_vec());
        let roles = Roles::of(&set);
        let proxies = roles.proxies(&ObjectIndex::new(&set));

        let network = &mut self.state().network;
        network.servers.extend(roles.servers().map(|server| server.id.workload.clone()));
        network.proxies.extend(proxies.into_iter().map(|proxy| proxy.id.workload));
    }

    /// Returns the scenario's objects of a kind, as they are on the cluster.
    pub(super) async fn live_objects(&self, kind: &str) -> Result<Vec<Arc<Value>>, TargetError> {
        let namespaces = self.state().namespaces.clone();
        let mut objects = Vec::new();
        for namespace in &namespaces {
            let on_cluster = self.names.namespace(namespace);
            objects.extend(self.watches.list(self.cluster.kind(kind)?, &on_cluster).await?);
        }
        Ok(objects)
    }

    /// Whether one of these workloads has created the live pod.
    pub(super) fn is_pod_of(&self, workloads: &BTreeSet<ObjectKey>, pod: &Value) -> bool {
        workloads.iter().any(|workload| {
            let namespace = self.names.namespace(&workload.namespace);
            pod_belongs_to(pod, &ObjectKey { namespace, ..workload.clone() })
        })
    }

    pub(crate) async fn find_own_addresses(&self) -> Result<OwnAddresses, TargetError> {
        let pods = self.live_objects("Pod").await?;
        let mut services = self.live_objects("Service").await?;
        // The endpoints of a Service without a selector may be anywhere.
        services.retain(|service| !json::map(service, "/spec/selector").is_empty());

        let all = {
            let known = &mut self.state().network.addresses;
            known.extend(pods.iter().chain(&services).flat_map(|object| addresses_of(object)));
            known.clone()
        };
        if self.cluster.network == Network::Closed {
            return Ok(OwnAddresses { identified: all.clone(), all, proxies: BTreeSet::new() });
        }

        let network = &self.state().network;
        let mut identified = BTreeSet::new();
        let mut proxies = BTreeSet::new();
        for object in pods.iter().chain(&services) {
            let mut behind =
                pods.iter().filter(|pod| Arc::ptr_eq(object, pod) || selects(object, pod));
            if behind.clone().all(|pod| self.is_pod_of(&network.servers, pod)) {
                identified.extend(addresses_of(object));
            } else if behind.any(|pod| self.is_pod_of(&network.proxies, pod)) {
                proxies.extend(addresses_of(object));
            }
        }
        Ok(OwnAddresses { all, identified, proxies })
    }
}

fn selects(service: &Value, pod: &Value) -> bool {
    service["metadata"]["namespace"] == pod["metadata"]["namespace"]
        && selector::selects(&service["spec"]["selector"], json::labels(pod))
}

/// Returns the addresses of a pod or a Service.
fn addresses_of(object: &Value) -> impl Iterator<Item = IpAddr> {
    let of_pod = json::list(object, "/status/podIPs").iter().map(|entry| &entry["ip"]);
    let addresses = of_pod.chain(json::list(object, "/spec/clusterIPs"));
    addresses.filter_map(|address| address.as_str()?.parse().ok())
}
