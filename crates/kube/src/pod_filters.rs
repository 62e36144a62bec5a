//! Cuts network links on an existing cluster, inside the pods that would receive the packets.
//!
//! Such a pod gets an ephemeral container of the client image with the capability `NET_ADMIN`. That
//! acts only on the pod's own network, so nothing is left to repair once the pod is gone.

use super::{
    error::cluster_failure,
    helper_pod::{POD_START_TIMEOUT, PROGRAM, pull_error_in},
    scenario::ClusterScenario,
    source::may_add_ephemeral_containers,
};
use futures::future::try_join_all;
use kube::api::{Patch, PatchParams};
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_images::{DROP_COMMAND, PAUSE};
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{
    ContainerRef, Loss, Target as _, TargetError, Unsupported,
    links::{CutLinks, LossByAddressPair},
    status::ContainerState,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The name of the ephemeral container.
const FILTER: &str = "redis-conformance-filter";
/// The end of each reason why links cannot be cut.
const REMEDY: &str = "use --target kind, or write `a Sentinel is stopped`";

impl ClusterScenario {
    /// Checks whether the user may add the filters. The inner error says why not.
    pub(super) async fn check_pod_filters(&self) -> Result<Result<(), String>, TargetError> {
        let may_add =
            may_add_ephemeral_containers(&self.cluster.client, self.cluster.info.lent.as_deref());
        if may_add.await.map_err(|error| cluster_failure("asking for a right", error))? {
            return Ok(Ok(()));
        }
        Ok(Err(format!(
            "this user may not patch pods/ephemeralcontainers; apply the current role, {REMEDY}"
        )))
    }

    /// Changes the filters of the pods from the `current` cuts to the `wanted` ones.
    pub(super) async fn replace_pod_filters(
        &self,
        current: &CutLinks,
        wanted: &CutLinks,
    ) -> Result<(), TargetError> {
        let before = current.by_receiver();
        let after = wanted.by_receiver();
        if after.values().flatten().any(|(_, loss)| *loss != Loss::Every) {
            return Err(unsupported("on an existing cluster a link loses all packets or none"));
        }

        let mut changes = Vec::new();
        for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let Some(pod) = self.get(key).await? else { continue };
            let senders = blocked_senders(&pod, after.get(key));
            let is_terminating = json::has(&pod, "/metadata/deletionTimestamp");
            if !is_terminating && senders != blocked_senders(&pod, before.get(key)) {
                changes.push((key, senders));
            }
        }

        // All filters run before the first one drops a packet, so the links go down together.
        try_join_all(changes.iter().map(|(pod, _)| self.start_filter(pod))).await?;
        try_join_all(changes.iter().map(|(pod, senders)| self.drop_packets(pod, senders))).await?;
        Ok(())
    }

    /// Adds the ephemeral container unless the pod has it, and waits until it runs.
    async fn start_filter(&self, pod: &ObjectKey) -> Result<(), TargetError> {
        let container = json!({
            "name": FILTER,
            "image": self.cluster.info.client_image,
            "imagePullPolicy": "IfNotPresent",
            "args": [PAUSE],
            "securityContext": {
                "runAsUser": 0,
                "runAsNonRoot": false,
                "allowPrivilegeEscalation": false,
                "capabilities": { "add": ["NET_ADMIN"], "drop": ["ALL"] },
            },
        });
        let patch = Patch::Strategic(json!({ "spec": { "ephemeralContainers": [container] } }));
        let pods = self.cluster.kind("Pod")?.api(&self.names.namespace(&pod.namespace));
        let parameters = PatchParams::default();
        match pods.patch_subresource("ephemeralcontainers", &pod.name, &parameters, &patch).await {
            Ok(_) => {}
            Err(kube::Error::Api(status)) if status.code < 500 && !status.is_not_found() => {
                let reason = format!("the cluster refuses a container with NET_ADMIN: {status}");
                return Err(unsupported(&reason));
            }
            Err(error) => return Err(cluster_failure(format!("adding a filter to {pod}"), error)),
        }

        Until::within(POD_START_TIMEOUT)
            .on(self.changes())
            .met(format!("the packet filter of {pod} to run"), || self.poll_filter(pod))
            .await
    }

    async fn poll_filter(&self, key: &ObjectKey) -> Result<Look<()>, TargetError> {
        let pod = self.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))?;
        let statuses = json::list(&pod, "/status/ephemeralContainerStatuses");
        let Some(status) = statuses.iter().find(|status| status["name"] == FILTER) else {
            return Ok(Look::NotYet("the kubelet has not seen it".into()));
        };

        let state = ContainerState::parse(&status["state"]);
        if let Some(reason) = pull_error_in(state) {
            return Err(unsupported(&format!(
                "{key} cannot pull the client image ({reason}); add its Secret to the \
                 imagePullSecrets of that pod"
            )));
        }
        Ok(match state {
            ContainerState::Running { .. } => Look::Ready(()),
            _ => Look::NotYet(state.to_string()),
        })
    }

    /// Makes a pod drop the packets of these senders, and of no others.
    async fn drop_packets(&self, pod: &ObjectKey, senders: &[String]) -> Result<(), TargetError> {
        let container = ContainerRef {
            namespace: pod.namespace.clone(),
            pod: pod.name.clone(),
            container: FILTER.to_owned(),
        };
        let senders = json!(senders).to_string();
        let output = self.run_command(&container, &[PROGRAM, DROP_COMMAND, &senders], b"").await?;
        if output.code == 0 {
            return Ok(());
        }

        let log = String::from_utf8_lossy(&output.stderr);
        Err(unsupported(&format!(
            "{pod} cannot drop packets ({}); push the client image of this version",
            log.lines().next().unwrap_or_default()
        )))
    }
}

/// Returns the addresses whose packets the pod must drop. A cut does not pass to a pod of the same
/// name with another address.
fn blocked_senders(pod: &Value, losses: Option<&LossByAddressPair>) -> Vec<String> {
    let own_addresses = json::list(pod, "/status/podIPs");
    let pairs = losses.into_iter().flat_map(LossByAddressPair::keys);
    pairs
        .filter(|(_, receiver)| own_addresses.iter().any(|own| own["ip"] == receiver.to_string()))
        .map(|(sender, _)| sender.to_string())
        .collect()
}

fn unsupported(reason: &str) -> TargetError {
    Unsupported { capability: Capability::Partition, reason: format!("{reason}; {REMEDY}") }.into()
}
