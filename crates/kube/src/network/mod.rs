//! Closes the network of a run, so that its pods reach only each other and DNS.
//!
//! `fence` explains how, and builds the objects. This module applies them, and `witness` proves that
//! they work. `addresses` and `blocked` find out what the closed network has stopped.

mod addresses;
mod blocked;
mod traces;
mod witness;

use crate::{
    cluster::Cluster,
    error::{cluster_failure, ignore_if_gone},
    fence::{
        self, MIN_GRACE_SECONDS, Network, REMEDY, Witness,
        egress::{self, Egress},
        hold,
    },
    helper_pod::{NOBODY_UID, PROGRAM},
    kinds::ServedKind,
    names::{METADATA_NAME, RUN_LABEL},
    scenario::ClusterScenario,
};
use anyhow::anyhow;
use kube::api::DeleteParams;
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use redis_conformance_manifest::{
    Object, Workload, is_operator_resource, json, network_policy::Direction,
};
use redis_conformance_target::{Applied, ContainerRef, TargetError};
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn cannot_close(reason: &str) -> TargetError {
    cluster_failure("the network of the run cannot be closed", anyhow!("{reason}; {REMEDY}"))
}

impl Cluster {
    /// Returns the witness once the cluster has shown that it can close the network. Returns `None`
    /// if the user has allowed the network.
    pub(super) async fn closed_network(&self) -> Result<Option<&Witness>, TargetError> {
        if self.network == Network::Open {
            return Ok(None);
        }
        if let Err(observation) =
            self.check_network_policies().await.map_err(|reason| cannot_close(&reason))?
        {
            return Err(cannot_close(&format!(
                "{observation}, so nothing was started; use a cluster that enforces \
                 NetworkPolicies, such as --target kind"
            )));
        }
        self.witness().map(Some)
    }

    /// Returns a selector for the namespaces of the run.
    fn run_namespaces(&self) -> Value {
        let (key, value) = match &self.info.lent {
            Some(namespace) => (METADATA_NAME, namespace),
            None => (RUN_LABEL, &self.run_id),
        };
        json!({ "key": key, "operator": "In", "values": [value] })
    }

    fn policy_kind(&self) -> Result<&ServedKind, TargetError> {
        self.kind("NetworkPolicy")
    }

    fn hold_back(&self, pod_spec: &mut Value, witness: &Witness) {
        let container = hold::container(&self.info.client_image, NOBODY_UID, witness, pod_spec);
        hold::insert(pod_spec, container);
    }

    /// Closes the network for an operator's workload in the run's namespace.
    pub(super) async fn close_for_operator(
        &self,
        workload: Workload<'_>,
        manifest: &mut Value,
        namespace: &str,
    ) -> anyhow::Result<()> {
        let Some(witness) = self.closed_network().await? else { return Ok(()) };
        let egress = Egress::new(self.run_namespaces(), witness);
        for mut policy in egress.own_policies(&[]).map_err(|reason| cannot_close(&reason))? {
            policy["metadata"]["labels"][RUN_LABEL] = self.run_id.as_str().into();
            self.policy_kind()?.create_if_absent(namespace, policy).await?;
        }

        hold::require_pod_network(workload).map_err(|reason| cannot_close(&reason))?;
        if let Some(spec) = manifest.pointer_mut(&workload.pod_spec()) {
            self.hold_back(spec, witness);
        }
        Ok(())
    }
}

impl ClusterScenario {
    /// Checks that the network can be closed for these objects, and returns those that may be
    /// applied in it.
    pub(super) fn admit_to_network(
        &self,
        mut objects: Vec<Object>,
        applied: &mut Applied,
    ) -> Result<Vec<Object>, TargetError> {
        self.note_roles(&objects);
        if self.cluster.network == Network::Open {
            return Ok(objects);
        }

        for workload in objects.iter().filter_map(Workload::of) {
            hold::require_pod_network(workload).map_err(|reason| cannot_close(&reason))?;
            self.record_raised_grace_period(workload, applied);
        }
        self.leave_out_plugin_policies(&mut objects, applied);

        self.state().network.uses_api_server |= objects.iter().any(implies_api_calls);
        Ok(objects)
    }

    fn record_raised_grace_period(&self, workload: Workload<'_>, applied: &mut Applied) {
        let network = &mut self.state().network;
        let is_server = network.servers.contains(&workload.object.key());
        if is_server && let Some(record) = hold::raised_grace_period(workload) {
            // Only a pod without a grace period is replaced while its node is away.
            let hindering = Assumption::hindering(record.kind, &record.subject, &record.text);
            network.records_at_node_loss.push(hindering);
            applied.assumed.push(record);
        }
    }

    pub(super) fn note_node_loss(&self) {
        let network = &mut self.state().network;
        network.records.extend(network.records_at_node_loss.drain(..));
    }

    /// Takes out the policies of Cilium and Calico that could open the network of this cluster.
    fn leave_out_plugin_policies(&self, objects: &mut Vec<Object>, applied: &mut Applied) {
        let is_served = |object: &Object| self.cluster.kinds.for_object(&object.json).is_some();
        let left_out: Vec<Object> =
            objects.extract_if(.., |object| may_open_egress(object) && is_served(object)).collect();

        // Another policy may deny what one of these would have allowed.
        let mut effects = vec![VerdictEffect::Helps];
        if objects.iter().any(|object| is_policy(object) || object.is_plugin_policy()) {
            effects.push(VerdictEffect::Hinders);
        }
        for policy in left_out {
            let text = format!(
                "{} at {}: left out, because its egress rules could open the network; {REMEDY}",
                policy.key(),
                policy.place
            );
            for effect in &effects {
                let subject = policy.report_name();
                let record = Assumption::new(AssumptionKind::Ignored, *effect, subject, &text);
                applied.add_reported_assumption(record);
            }
        }
    }

    /// Returns the grace period with which a pod is deleted by force. `is_node_stopped` is about
    /// the pod's node.
    pub(super) fn forced_grace_seconds(&self, pod: &Value, is_node_stopped: bool) -> u32 {
        // Our own pods have no grace period, and send nothing by themselves.
        let is_ours = pod["spec"]["terminationGracePeriodSeconds"] == 0;
        if self.cluster.network == Network::Open || is_ours || is_node_stopped {
            return 0;
        }

        let name = json::text(pod, "/metadata/name");
        let mut state = self.state();
        let is_frozen = state.frozen.keys().any(|container| container.pod == name);
        let could_overlap = !is_frozen && pod["status"]["phase"] == "Running";
        if could_overlap
            && json::controller(pod).is_some_and(|owner| owner["kind"] == "StatefulSet")
        {
            let text = format!(
                "{name} was deleted with a grace period of {MIN_GRACE_SECONDS} s, so it never ran \
                 beside its replacement; --target local tests that"
            );
            let subject = "a grace period at the forced deletion";
            let record =
                Assumption::new(AssumptionKind::Added, VerdictEffect::Helps, subject, text);
            state.network.records.insert(record);
        }
        MIN_GRACE_SECONDS
    }

    fn egress(&self, witness: &Witness) -> Egress {
        let egress = Egress::new(self.cluster.run_namespaces(), witness);
        if self.state().network.uses_api_server { egress } else { egress.without_api_server() }
    }

    /// Returns the manifest of an object, which has its names on the cluster, as the closed network
    /// needs it.
    pub(super) async fn close_manifest(
        &self,
        object: &Object,
        mut manifest: Value,
    ) -> Result<Value, TargetError> {
        let Some(witness) = self.cluster.closed_network().await? else { return Ok(manifest) };
        if is_policy(object) {
            self.egress(witness).confine(&mut manifest);
        }

        if let Some(workload) = Workload::of(object)
            && let Some(spec) = manifest.pointer_mut(&workload.pod_spec())
        {
            self.cluster.hold_back(spec, witness);
        }
        Ok(manifest)
    }

    /// Like [`Self::close_manifest`], for a merge patch with the kind and the names of its object.
    pub(super) async fn close_patch(
        &self,
        kind: &ServedKind,
        patch: Object,
    ) -> Result<Value, TargetError> {
        let Some(witness) = self.cluster.closed_network().await? else { return Ok(patch.json) };
        if may_open_egress(&patch) {
            return Err(cannot_close(&format!("a patch gives {} egress rules", patch.key())));
        }

        let mut closed = patch.json.clone();
        if is_policy(&patch) {
            self.egress(witness).confine(&mut closed);
        }
        if let Some(workload) = Workload::of(&patch)
            && let Some(spec) = closed.pointer_mut(&workload.pod_spec())
        {
            hold::require_pod_network(workload).map_err(|reason| cannot_close(&reason))?;
            let namespace = self.names.namespace(patch.namespace());
            let live = self.watches.get(kind, &namespace, patch.name()).await?.unwrap_or_default();
            hold::keep(spec, live.pointer(&workload.pod_spec()).unwrap_or(&Value::Null));
        }
        Ok(closed)
    }

    /// Brings our policies in a namespace of the manifests in line with the others there.
    pub(super) async fn update_own_policies(&self, namespace: &str) -> Result<(), TargetError> {
        let Some(witness) = self.cluster.closed_network().await? else { return Ok(()) };
        let Some(namespace) = self.namespace_on_cluster(namespace) else { return Ok(()) };
        let kind = self.cluster.policy_kind()?;
        let action = || format!("closing the network of namespace {namespace}");

        let live = self.watches.list(kind, &namespace).await?;
        let (own, others): (Vec<&Value>, Vec<&Value>) =
            live.iter().map(AsRef::as_ref).partition(|policy| fence::is_own_object(policy));
        let wanted =
            self.egress(witness).own_policies(&others).map_err(|reason| cannot_close(&reason))?;

        // A policy is named after its content. The new ones come first, so that no connection
        // between pods is refused in between.
        let name = |policy: &Value| json::text(policy, "/metadata/name").to_owned();
        let derived = own.into_iter().filter(|policy| egress::is_derived(policy));
        let mut unwanted: BTreeMap<String, &Value> =
            derived.map(|policy| (name(policy), &policy["metadata"]["uid"])).collect();
        for mut policy in wanted {
            if unwanted.remove(&name(&policy)).is_some() {
                continue;
            }
            for (label, value) in self.names.labels() {
                policy["metadata"]["labels"][label] = value.into();
            }
            let created = kind.create_if_absent(&namespace, policy.clone()).await;
            created.map_err(|error| cluster_failure(action(), error))?;
            self.watches.wait_until_present(kind, &namespace, &name(&policy)).await?;
        }
        for (name, uid) in unwanted {
            let deleted = kind.api(&namespace).delete(&name, &DeleteParams::default()).await;
            ignore_if_gone(deleted).map_err(|error| cluster_failure(action(), error))?;
            self.watches.wait_until_gone(kind, &namespace, &name, uid).await?;
        }
        Ok(())
    }

    /// Waits until the network is closed for a client pod. It sends nothing by itself, so it needs
    /// no hold, which would delay it by seconds.
    pub(super) async fn await_closed_network(
        &self,
        client: &ContainerRef,
    ) -> Result<(), TargetError> {
        let Some(witness) = self.cluster.closed_network().await? else { return Ok(()) };
        let [command, address] = hold::arguments(witness.address);
        let output = self.run_command(client, &[PROGRAM, &command, &address], b"").await?;
        if output.code == 0 {
            return Ok(());
        }
        let log = String::from_utf8_lossy(&output.stderr);
        Err(cluster_failure(format!("closing the network of {client}"), anyhow!("{}", log.trim())))
    }
}

/// Whether the object is a standard NetworkPolicy.
pub(super) fn is_policy(object: &Object) -> bool {
    (object.group(), object.kind()) == ("networking.k8s.io", "NetworkPolicy")
}

/// Whether the object is a policy of Cilium or Calico with egress rules. We cannot cut those down.
fn may_open_egress(object: &Object) -> bool {
    let has_rules = |spec: &Value| !json::list(spec, "/egress").is_empty();
    object.is_plugin_policy()
        && (!json::list(&object.json, Direction::Egress.rules_pointer()).is_empty()
            || json::list(&object.json, "/specs").iter().any(has_rules))
}

/// Whether the object gives pods rights on the API server, or has an operator that may do so.
fn implies_api_calls(object: &Object) -> bool {
    matches!(object.kind(), "RoleBinding" | "ClusterRoleBinding") || is_operator_resource(object)
}
