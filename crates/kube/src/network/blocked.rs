//! Finds the connections that the run has kept from other servers, and records what each may do to
//! a verdict.

use super::traces::{self, Destination};
use crate::{
    fence::{Network, REMEDY, hold},
    scenario::ClusterScenario,
};
use futures::future::try_join_all;
use kube::{ResourceExt as _, api::ListParams};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, ProposedVerdict, VerdictEffect, VerdictTopic},
    wait::{at_most, pause},
};
use redis_conformance_manifest::{json, network_policy::DNS_PORT};
use redis_conformance_target::{
    ContainerRef, ForeignServer, TargetError,
    status::{ContainerStatus, container_spec},
};
use serde_json::Value;
use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

/// The usual ports of Redis, with and without TLS, and of Sentinel.
const REDIS_PORTS: &[u16] = &[6379, 6380, 26379];
/// A container on a lost node never answers.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the pause of a usual loop that waits for a server.
const WATCH_TIME: Duration = Duration::from_secs(6);
/// Shorter than the timeout of such a loop.
const WATCH_INTERVAL: Duration = Duration::from_millis(700);

/// The containers that Linkerd and Istio add to a pod. They carry all its traffic.
const MESH_PROXIES: [&str; 2] = ["istio-proxy", "linkerd-proxy"];

/// Returns a record if the pod has the proxy of a service mesh, whose control plane is outside the
/// run.
fn cut_off_proxy(pod: &Value, name: &str) -> Option<Assumption> {
    let proxy = MESH_PROXIES.into_iter().find(|proxy| container_spec(pod, proxy).is_some())?;
    let text = format!(
        "the {proxy} of {name} cannot reach its control plane, because the network of a run is \
         closed; pass --allow-network"
    );
    Some(Assumption::hindering(AssumptionKind::Removed, proxy, text))
}

impl ClusterScenario {
    /// Returns the records so far, after looking at the pods that can affect this verdict.
    pub(crate) async fn find_network_assumptions(
        &self,
        verdict: ProposedVerdict,
    ) -> Result<Vec<Assumption>, TargetError> {
        self.find_own_addresses().await?;
        let mut records = self.records_of_clients();

        if self.cluster.network == Network::Closed {
            let mut pods = self.live_objects("Pod").await?;
            pods.retain(|pod| verdict == ProposedVerdict::Failure || is_unfinished_job(pod));
            let of_pods = try_join_all(pods.iter().map(|pod| self.records_of_pod(pod))).await?;
            let known = &mut self.state().network.records;
            known.extend(of_pods.into_iter().flatten());
            records.extend(known.iter().cloned());
        }
        Ok(records)
    }

    fn records_of_clients(&self) -> Vec<Assumption> {
        let network = &self.state().network;
        // A client may have met a new pod before the run knew of it.
        let is_foreign = |server: &&ForeignServer| {
            server.was_asked || !network.addresses.contains(&server.address.ip())
        };
        let record = |server: &ForeignServer| {
            let host = self.names.to_manifest_message(&server.host);
            let text = format!(
                "our clients write only to pods of the run, and cannot identify the server at \
                 {host} ({}) as one; add that server to the manifests, or point them at the run's \
                 own",
                server.address
            );
            Assumption::hindering(AssumptionKind::Removed, host, text)
        };
        network.foreign_servers.iter().filter(is_foreign).map(record).collect()
    }

    async fn records_of_pod(&self, live: &Value) -> Result<Vec<Assumption>, TargetError> {
        let name = workload_name(live);
        if let Some(obstacle) = hold::obstacle(live) {
            let text = format!(
                "a pod of {name} was held back, because its network is not known to be closed: \
                 {obstacle}; {REMEDY}"
            );
            return Ok(vec![Assumption::hindering(AssumptionKind::Added, name, text)]);
        }

        let mut records = Vec::from_iter(cut_off_proxy(live, name));
        for destination in self.outside_destinations(&self.to_manifest_view(live)).await? {
            let address = self.describe(&destination).await;
            let text = format!(
                "{name} tried to reach {address}, and the network of a run is closed; point it at \
                 a server of the manifests, or pass --allow-network if a test may change that one"
            );
            let (effect, topic) = self.effect_of(live, &destination);
            records
                .push(Assumption::new(AssumptionKind::Removed, effect, address, text).about(topic));
        }
        Ok(records)
    }

    fn effect_of(&self, pod: &Value, destination: &Destination) -> (VerdictEffect, VerdictTopic) {
        let is_redis = destination.port.is_some_and(|port| REDIS_PORTS.contains(&port));
        // Such a Job may have been meant to set up the Redis under test.
        if is_unfinished_job(pod) && is_redis {
            return (VerdictEffect::Decides, VerdictTopic::Any);
        }

        let network = &self.state().network;
        if self.is_pod_of(&network.servers, pod) {
            // A Redis that is ready does not miss the server of a log shipper beside it.
            let matters = is_redis || !json::holds(pod, "Ready");
            return (
                if matters { VerdictEffect::Hinders } else { VerdictEffect::None },
                VerdictTopic::Any,
            );
        }
        let serves_redis = self.is_pod_of(&network.proxies, pod) || is_unfinished_job(pod);
        let topic = if serves_redis { VerdictTopic::Any } else { VerdictTopic::Applications };
        (VerdictEffect::Hinders, topic)
    }

    /// Returns the servers outside the run that a pod is seen to try. A pod that is not ready may
    /// wait for one in a loop, so it is watched for a while.
    async fn outside_destinations(&self, pod: &Value) -> Result<Vec<Destination>, TargetError> {
        let services = self.live_objects("Service").await?;
        let is_outside = |destination: &Destination| {
            destination.port != Some(DNS_PORT) && !self.is_inside(&destination.host, &services)
        };
        let may_be_waiting = !json::holds(pod, "Ready")
            && ContainerStatus::all(pod).any(|status| status.is_running() && !status.ready);
        let deadline = Instant::now() + WATCH_TIME;

        loop {
            let mut destinations = self.destinations_of(pod).await;
            destinations.retain(is_outside);
            if !destinations.is_empty() || !may_be_waiting || Instant::now() > deadline {
                return Ok(destinations);
            }
            pause(WATCH_INTERVAL).await;
        }
    }

    /// Returns the servers that the pod is connecting to, and those that its containers have named
    /// before they failed. A container may lack `cat` or a log, which only leaves less to read.
    async fn destinations_of(&self, pod: &Value) -> Vec<Destination> {
        let reference = |status: &ContainerStatus<'_>| ContainerRef {
            namespace: json::text(pod, "/metadata/namespace").to_owned(),
            pod: json::text(pod, "/metadata/name").to_owned(),
            container: status.name.to_owned(),
        };

        let mut destinations = Vec::new();
        for status in ContainerStatus::all(pod).filter(|status| !status.ready) {
            let is_previous = status.exit().is_none() && status.last_exit.is_some();
            let container = reference(&status);
            let reading = self.read_logs(&container, is_previous);
            if let Some(Ok(log)) = at_most(READ_TIMEOUT, "a log", reading).await {
                destinations.extend(traces::in_log(&String::from_utf8_lossy(&log)));
            }
        }

        // The containers of a pod share their sockets.
        for status in ContainerStatus::all(pod).filter(ContainerStatus::is_running) {
            let container = reference(&status);
            let command = ["cat", "/proc/net/tcp", "/proc/net/tcp6"];
            let reading = self.run_command(&container, &command, b"");
            if let Some(Ok(output)) = at_most(READ_TIMEOUT, "the sockets of a pod", reading).await
                && !output.stdout.is_empty()
            {
                destinations.extend(traces::in_sockets(&String::from_utf8_lossy(&output.stdout)));
                break;
            }
        }
        destinations
    }

    /// Whether the host is an address of the scenario, or a name in one of its namespaces.
    fn is_inside(&self, host: &str, services: &[Arc<Value>]) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            let is_local = address.is_loopback() || address.is_unspecified();
            return is_local || self.state().network.addresses.contains(&address);
        }

        // A name is `SERVICE.NAMESPACE…`, `POD.SERVICE.NAMESPACE…` or `POD.SERVICE`.
        let labels: Vec<&str> = host.split('.').collect();
        let in_namespace = |name: &String| labels[1..].contains(&&*self.names.namespace(name));
        let is_of_pod = |name: &str| labels[1..] == [name];
        self.state().namespaces.iter().any(in_namespace)
            || services.iter().any(|service| is_of_pod(json::text(service, "/metadata/name")))
    }

    /// Returns the destination, with the name of the Service that has its address. A user may lack
    /// the right to look that up.
    async fn describe(&self, destination: &Destination) -> String {
        let lookup = async {
            let address: IpAddr = destination.host.parse().ok()?;
            let by_address = ListParams::default().fields(&format!("spec.clusterIP={address}"));
            let services = self.cluster.kinds.named("Service")?.cluster_wide_api();
            let service = services.list_metadata(&by_address).await.ok()?.items.pop()?;
            Some(format!("{}.{}", service.name_any(), service.namespace()?))
        };
        match lookup.await {
            Some(service) => format!("{destination} (the cluster's Service {service})"),
            None => destination.to_string(),
        }
    }
}

/// Returns the name that a pod's workload has in the manifests. It is the same in each scenario.
fn workload_name(pod: &Value) -> &str {
    let name = match json::controller(pod) {
        Some(owner) => json::text(owner, "/name"),
        None => json::text(pod, "/metadata/name"),
    };
    let hash = json::text(pod, "/metadata/labels/pod-template-hash");
    name.strip_suffix(&format!("-{hash}")).unwrap_or(name)
}

fn is_unfinished_job(pod: &Value) -> bool {
    json::controller(pod).is_some_and(|owner| owner["kind"] == "Job")
        && pod["status"]["phase"] != "Succeeded"
}
