//! Starts the witness, and uses it to find out whether the cluster enforces NetworkPolicies.
//!
//! The witness listens on two ports for the whole run. A pod that reaches the first and not the
//! second has shown that its policies are in force: nothing else tells the two apart.

use crate::{
    cluster::{Cluster, EnforcementCheck},
    error::cluster_failure,
    fence::{Network, OWN_LABEL, Witness, egress::trial_spec, hold},
    helper_pod::{HelperPod, POD_START_TIMEOUT, image_pull_error},
    probe::{ProbeVerdict, failure_message},
    workers::{place_beside_control_plane, place_beyond_faults},
};
use anyhow::anyhow;
use futures::future::try_join;
use redis_conformance_base::wait::Look;
use redis_conformance_images::{FORBIDDEN_PORT, GREETER, GREETER_PORT, POLICY_DELAY, STAYS_OPEN};
use redis_conformance_manifest::json;
use redis_conformance_target::{
    TargetError,
    status::{ContainerState, ContainerStatus},
};
use serde_json::{Value, json};
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

const NAME: &str = "redis-conformance-witness";
/// A name that the DNS server of every cluster knows.
const API_SERVER_NAME: &str = "kubernetes.default.svc";
/// Long enough for two pods to start, and for a Service on a busy machine to lead to its pod.
const TRIAL_TIMEOUT: Duration = Duration::from_mins(3);

impl Cluster {
    /// Returns whether the cluster enforces NetworkPolicies. It is tried once per run.
    pub(crate) async fn check_network_policies(&self) -> EnforcementCheck {
        let trial = || async { self.try_policy().await.map_err(failure_message) };
        self.network_policy_check.get_or_init(trial).await.clone()
    }

    /// Returns the witness that the trial has started.
    pub(super) fn witness(&self) -> Result<&Witness, TargetError> {
        self.witness.get().ok_or_else(|| TargetError::Missing(format!("pod {NAME}")))
    }

    /// Starts the witness, and a pod that a policy must keep from one of its ports.
    async fn try_policy(&self) -> Result<ProbeVerdict, TargetError> {
        let namespace = self.ensure_run_namespace().await?;
        let address = self.create_witness_service(&namespace).await?;
        let starting = try_join(self.start_witness_pod(&namespace), self.api_server_addresses());
        let ((pod_address, api_server), verdict) =
            try_join(starting, self.visit_witness(address)).await?;

        self.witness.get_or_init(|| Witness { address, pod_address, api_server });
        Ok(verdict)
    }

    async fn create_witness_service(&self, namespace: &str) -> Result<IpAddr, TargetError> {
        let ports = json!([
            { "name": "allowed", "port": GREETER_PORT },
            { "name": "forbidden", "port": FORBIDDEN_PORT },
        ]);
        let service = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": { "name": NAME, "labels": { OWN_LABEL: NAME } },
            // Without a wait for readiness, it leads to the pod a second earlier.
            "spec": { "selector": { OWN_LABEL: NAME }, "ports": ports, "publishNotReadyAddresses": true },
        });
        let kind = self.kind("Service")?;
        self.create_helper_object(kind, namespace, service).await?;

        let action = || format!("reading the Service {NAME}");
        let live = kind.api(namespace).get(NAME).await;
        let live = live.map_err(|error| cluster_failure(action(), error))?;
        let address = json::text(&live.data, "/spec/clusterIP").parse::<IpAddr>();
        address.map_err(|error| cluster_failure(action(), error))
    }

    async fn start_witness_pod(&self, namespace: &str) -> Result<IpAddr, TargetError> {
        let mut manifest = self.canary_manifest(NAME, &[GREETER]);
        manifest["metadata"]["labels"][OWN_LABEL] = NAME.into();
        manifest["spec"]["restartPolicy"] = "Always".into();
        if self.is_existing() || self.has_observer_node {
            place_beyond_faults(&mut manifest["spec"], self.has_observer_node);
        } else {
            place_beside_control_plane(&mut manifest["spec"]);
        }
        self.fit_helper_pod(namespace, &mut manifest["spec"]).await?;
        let pod = HelperPod::create(self, namespace, manifest.clone()).await?;

        // The namespace may have policies that deny all ingress.
        let selector = json!({ "matchLabels": { OWN_LABEL: NAME } });
        let mut admission = policy(&json!({ "podSelector": selector, "ingress": [{}] }));
        admission["metadata"]["name"] = NAME.into();
        self.create_helper_object(self.policy_kind()?, namespace, admission).await?;
        let goal = "a pod of ours to have an address";
        let address = pod.wait_until(POD_START_TIMEOUT, goal, poll_address).await?;

        // This adopts the pod, and replaces it if it is evicted. A pod that we create ourselves
        // comes with the cluster's reason if it is refused.
        let template =
            json!({ "metadata": { "labels": { OWN_LABEL: NAME } }, "spec": manifest["spec"] });
        let replica_set = json!({
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": { "name": NAME, "labels": { OWN_LABEL: NAME } },
            "spec": { "selector": selector, "template": template },
        });
        self.create_helper_object(self.kind("ReplicaSet")?, namespace, replica_set).await?;
        Ok(address)
    }

    async fn visit_witness(&self, witness: IpAddr) -> Result<ProbeVerdict, TargetError> {
        // The cluster may allow all connections within a namespace, so this pod gets another one.
        let namespace =
            self.ensure_namespace(format!("redis-conformance-trial-{}", self.run_id)).await?;
        let [command, address] = hold::arguments(witness);
        let limit = POLICY_DELAY.as_secs().to_string();
        let mut arguments = vec![command.as_str(), &address, &limit];
        if self.network == Network::Closed {
            arguments.push(API_SERVER_NAME);
        }
        let manifest = self.canary_manifest("redis-conformance-visitor", &arguments);
        let pod = HelperPod::create(self, &namespace, manifest).await?;

        let trial = async {
            let policy = policy(&trial_spec(&pod.selector(), &self.run_namespaces()));
            pod.create_owned_object(policy, "a policy to exist", |_| Look::Ready(())).await?;
            let goal = "a pod of ours to reach another, and DNS on port 53, under a policy";
            pod.wait_until(TRIAL_TIMEOUT, goal, poll_verdict).await?
        };
        let verdict = trial.await;
        pod.delete().await;
        if self.info.lent.is_none() {
            self.delete_namespace(&namespace).await?;
        }
        verdict
    }

    async fn api_server_addresses(&self) -> Result<Vec<SocketAddr>, TargetError> {
        let slice = match self.kind("EndpointSlice")?.api("default").get("kubernetes").await {
            Ok(slice) => slice.data,
            // A pod that calls the API server is then reported as blocked.
            Err(kube::Error::Api(status)) if status.is_forbidden() || status.is_not_found() => {
                return Ok(Vec::new());
            }
            Err(error) => return Err(cluster_failure("finding the API server", error)),
        };

        let port = json::number(&slice, "/ports/0/port").and_then(|port| port.try_into().ok());
        let endpoints = json::list(&slice, "/endpoints").iter();
        let addresses = endpoints.flat_map(|endpoint| json::list(endpoint, "/addresses"));
        Ok(addresses
            .filter_map(|ip| Some(SocketAddr::new(ip.as_str()?.parse().ok()?, port?)))
            .collect())
    }
}

fn policy(spec: &Value) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": { "labels": { OWN_LABEL: NAME } },
        "spec": spec,
    })
}

fn poll_address(pod: &Value) -> Look<IpAddr> {
    match json::text(pod, "/status/podIP").parse() {
        Ok(address) => Look::Ready(address),
        Err(_) => Look::NotYet(ContainerStatus::first_main(pod).state.to_string()),
    }
}

fn poll_verdict(pod: &Value) -> Look<Result<ProbeVerdict, TargetError>> {
    let broken =
        |reason: String| Look::Ready(Err(cluster_failure("trying a policy", anyhow!(reason))));
    if let Some(reason) = image_pull_error(pod) {
        return broken(format!("the cluster cannot pull the client image: {reason}"));
    }

    match ContainerStatus::first_main(pod).state {
        ContainerState::Terminated(exit) if exit.code == 0 => Look::Ready(Ok(Ok(()))),
        ContainerState::Terminated(exit) if exit.code == i32::from(STAYS_OPEN) => {
            Look::Ready(Ok(Err(format!(
                "connections get through {} s after a policy was made that forbids them",
                POLICY_DELAY.as_secs()
            ))))
        }
        ended @ ContainerState::Terminated(_) => {
            broken(format!("our pod has {ended}; the client image must be of this version"))
        }
        state => Look::NotYet(state.to_string()),
    }
}
