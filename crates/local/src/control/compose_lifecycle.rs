//! Makes the pods of a Compose service behave like Docker containers.
//!
//! In the cluster that this tool imitates on this machine, a Compose service runs as a Deployment.
//! Its lifecycle (restart policy, dependencies and addresses) goes into an annotation of the pod,
//! where the kubelet and the network read it.
//!
//! An [`Assumption`] records each difference between this run and real Docker. With
//! `VerdictEffect::Helps`, a pass may depend on that difference, and the report says so.

use super::{
    json::{self, key_of, list, text},
    store::ClusterStore,
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    products::mentions_redis,
};
use redis_conformance_manifest::{
    Object, ObjectKey,
    compose::{
        BOUND_PATH_ANNOTATION, ContainerLifecycle, HOST_NAME, LIFECYCLE_ANNOTATION, SERVICE_LABEL,
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The node that stands for the single Docker host of a project.
const HOST_NODE: &str = "node-1";

/// The pods that are removed as by `docker compose down`. Each passes its address on to the next
/// pod of its service.
#[derive(Default)]
pub(super) struct RemovedPods(Mutex<BTreeMap<ObjectKey, RemovedPod>>);

struct RemovedPod {
    /// The name of the pod's Compose service.
    service: Value,
    /// The pod's IP address. `None` if it had none, or once a new pod has taken it.
    address: Option<Ipv4Addr>,
}

impl RemovedPods {
    pub(super) fn add(&self, pod: &Value) {
        let removed = RemovedPod {
            service: pod["metadata"]["labels"][SERVICE_LABEL].clone(),
            address: text(pod, "/status/podIP").parse().ok(),
        };
        self.lock().insert(json::key(pod), removed);
    }

    pub(super) fn pods(&self) -> Vec<ObjectKey> {
        self.lock().keys().cloned().collect()
    }

    /// Takes the address of a removed pod of the same service as `pod`, if one is left.
    pub(super) fn take_address(&self, pod: &Value) -> Option<Ipv4Addr> {
        let service = &pod["metadata"]["labels"][SERVICE_LABEL];
        self.lock()
            .values_mut()
            .filter(|removed| removed.service == *service)
            .find_map(|removed| removed.address.take())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ObjectKey, RemovedPod>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the lifecycle from a pod's annotation. `None` if the pod belongs to no Compose service.
pub(super) fn read_from_pod(pod: &Value) -> Option<ContainerLifecycle> {
    let annotation = pod["metadata"]["annotations"][LIFECYCLE_ANNOTATION].as_str()?;
    serde_json::from_str(annotation).ok()
}

/// Writes the lifecycle of a Compose service into the pod template of `outgoing`, the JSON that is
/// applied for the service. Returns an assumption if the service relies on Docker Desktop.
pub(super) fn write_to_template(service: &Object, outgoing: &mut Value) -> Option<Assumption> {
    let lifecycle = service.compose_lifecycle()?;
    let template = &mut outgoing["spec"]["template"];

    template["metadata"]["annotations"][LIFECYCLE_ANNOTATION] = json!(lifecycle).to_string().into();
    let extra_hosts = &lifecycle.wiring.hosts;
    for (name, address) in extra_hosts {
        json::list_mut(&mut template["spec"]["hostAliases"])
            .push(json!({ "ip": address, "hostnames": [name] }));
    }
    // Docker runs all services on one machine. Only Swarm may spread them over several.
    if !lifecycle.is_for_swarm {
        prefer_host_node(&mut template["spec"]);
    }

    assumed_docker_desktop(service, lifecycle, &template["spec"])
}

fn prefer_host_node(pod_spec: &mut Value) {
    let is_host_node =
        json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [HOST_NODE] });
    let node_affinity = &mut pod_spec["affinity"]["nodeAffinity"];
    node_affinity["preferredDuringSchedulingIgnoredDuringExecution"] =
        json!([{ "weight": 100, "preference": { "matchExpressions": [is_host_node] } }]);
}

/// Returns an assumption if the service uses the name `host.docker.internal` without defining it in
/// `extra_hosts`. That works in this run and in Docker Desktop, but not in Docker on Linux.
fn assumed_docker_desktop(
    service: &Object,
    lifecycle: &ContainerLifecycle,
    pod_spec: &Value,
) -> Option<Assumption> {
    let names_used_for_host = &lifecycle.wiring.host_names;
    let uses_host_name = names_used_for_host.iter().any(|name| name == HOST_NAME);
    let is_in_extra_hosts = lifecycle.wiring.hosts.contains_key(HOST_NAME);
    if !uses_host_name || is_in_extra_hosts {
        return None;
    }

    let message = format!(
        "{} uses {HOST_NAME}, which only Docker Desktop resolves; on Linux add `extra_hosts: \
         [{HOST_NAME}:host-gateway]`",
        service.report_name()
    );
    let assumption = Assumption::new(
        AssumptionKind::Interpreted,
        VerdictEffect::Helps,
        "Docker Desktop",
        message,
    );
    Some(weaken_unless_redis(assumption, pod_spec))
}

/// Returns an assumption if the Compose project names an IP address that this tool takes to be the
/// Docker host's.
pub(super) fn assumed_host(service: &Object) -> Option<Assumption> {
    let host = service.compose_lifecycle()?.wiring.assumed_host.as_ref()?;
    Some(host.assumption())
}

/// Returns an assumption if the service has a `user` other than root and a writable bind mount.
///
/// In this run the service may write there. With real Docker, that depends on who owns the path on
/// the host, which we do not know.
pub(super) fn assumed_owner(store: &ClusterStore, service: &Object) -> Option<Assumption> {
    if !service.is_of_compose() {
        return None;
    }

    let pod_spec = &service.json["spec"]["template"]["spec"];
    let user = pod_spec["securityContext"]["runAsUser"].as_u64().filter(|user| *user != 0)?;
    let path = list(pod_spec, "/containers/0/volumeMounts")
        .iter()
        .filter(|mount| mount["readOnly"] != true)
        .find_map(|mount| bind_mount_source(store, service, mount))?;

    let subject = format!("that user {user} may write to {path}");
    let message = format!(
        "{} runs as user {user} and may write to {path} here; on your host that depends on its \
         owner",
        service.report_name()
    );
    let assumption =
        Assumption::new(AssumptionKind::Interpreted, VerdictEffect::Helps, subject, message);
    Some(weaken_unless_redis(assumption, pod_spec))
}

/// Returns the path in the project that a bind mount names. The service gets a copy of that path
/// through a ConfigMap. `None` for other mounts.
fn bind_mount_source(store: &ClusterStore, service: &Object, mount: &Value) -> Option<String> {
    let volume = list(&service.json, "/spec/template/spec/volumes")
        .iter()
        .find(|volume| volume["name"] == mount["name"])?;
    let config_map =
        store.get(&key_of("ConfigMap", service.namespace(), text(volume, "/configMap/name")))?;

    match config_map["metadata"]["annotations"][BOUND_PATH_ANNOTATION].as_str()? {
        // An empty path is the project's own folder.
        "" => Some(".".to_owned()),
        path => Some(path.to_owned()),
    }
}

/// A service that does not run Redis is an application. An assumption about it is weakened, so that
/// it affects only the verdicts that involve the applications.
fn weaken_unless_redis(assumption: Assumption, pod_spec: &Value) -> Assumption {
    let runs_redis = mentions_redis(text(pod_spec, "/containers/0/image"));
    if runs_redis { assumption } else { assumption.in_application() }
}
