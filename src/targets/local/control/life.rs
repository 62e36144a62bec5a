//! Gives the pods of a Compose service the life of a Docker container. The kubelet and the network
//! read it from an annotation.

use super::{
    json::{self, key_of, list, text},
    store::Store,
};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::{
        Object, ObjectKey,
        compose::{BOUND_PATH, HOST_NAME, LIFE_ANNOTATION, Life, SERVICE},
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The node that stands for the one host of a project.
const HOST_NODE: &str = "node-1";

/// The pods that got the order `Remove`.
#[derive(Default)]
pub(super) struct Removals(Mutex<BTreeMap<ObjectKey, Removal>>);

struct Removal {
    service: Value,
    /// `None` once a new pod has it.
    address: Option<Ipv4Addr>,
}

impl Removals {
    pub(super) fn add(&self, pod: &Value) {
        let removal = Removal {
            service: pod["metadata"]["labels"][SERVICE].clone(),
            address: text(pod, "/status/podIP").parse().ok(),
        };
        self.all().insert(json::key(pod), removal);
    }

    pub(super) fn pods(&self) -> Vec<ObjectKey> {
        self.all().keys().cloned().collect()
    }

    /// Hands this pod the address of a removed one of its service.
    pub(super) fn take_address(&self, pod: &Value) -> Option<Ipv4Addr> {
        let service = &pod["metadata"]["labels"][SERVICE];
        self.all()
            .values_mut()
            .filter(|removal| removal.service == *service)
            .find_map(|removal| removal.address.take())
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<ObjectKey, Removal>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `None` unless the pod is the container of a Compose service.
pub(super) fn of(pod: &Value) -> Option<Life> {
    serde_json::from_str(pod["metadata"]["annotations"][LIFE_ANNOTATION].as_str()?).ok()
}

/// The record for an address that is taken as the host's.
pub(super) fn assumed_host(service: &Object) -> Option<Assumption> {
    Some(service.life()?.wiring.assumed_host?.assumption())
}

/// The record for a service with a `user` other than root and a writable bound path. The owner of
/// that path on the host is unknown.
pub(super) fn assumed_owner(store: &Store, service: &Object) -> Option<Assumption> {
    if !service.is_of_compose() {
        return None;
    }
    let pod = &service.json["spec"]["template"]["spec"];
    let user = pod["securityContext"]["runAsUser"].as_u64().filter(|user| *user != 0)?;
    let mut writable =
        list(pod, "/containers/0/volumeMounts").iter().filter(|mount| mount["readOnly"] != true);
    let path = writable.find_map(|mount| bound_path(store, service, mount))?;

    let reason = format!(
        "{} runs as user {user} and may write to {path} here; on your host that depends on its \
         owner",
        service.subject()
    );
    let record = Assumption::new(
        Kind::Interpreted,
        Effect::Helps,
        format!("that user {user} may write to {path}"),
        reason,
    );
    let is_redis = crate::manifest::mentions_redis(text(pod, "/containers/0/image"));
    Some(if is_redis { record } else { record.in_application() })
}

/// The path of the project whose copy a service gets at this mount.
fn bound_path(store: &Store, service: &Object, mount: &Value) -> Option<String> {
    let volume = list(&service.json, "/spec/template/spec/volumes")
        .iter()
        .find(|volume| volume["name"] == mount["name"])?;
    let files =
        store.get(&key_of("ConfigMap", service.namespace(), text(volume, "/configMap/name")))?;
    let path = files["metadata"]["annotations"][BOUND_PATH].as_str()?;
    Some(if path.is_empty() { "." } else { path }.to_owned())
}

/// Writes the life of a service into the pod template that goes out. Returns what that assumes of
/// the host.
pub(super) fn give(service: &Object, outgoing: &mut Value) -> Option<Assumption> {
    let life = service.life()?;
    let template = &mut outgoing["spec"]["template"];
    template["metadata"]["annotations"][LIFE_ANNOTATION] = json!(life).to_string().into();
    for (name, address) in &life.wiring.hosts {
        json::list_mut(&mut template["spec"]["hostAliases"])
            .push(json!({ "ip": address, "hostnames": [name] }));
    }
    if !life.is_for_swarm {
        let host = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": [HOST_NODE] }] });
        let preferred = json!([{ "weight": 100, "preference": host }]);
        template["spec"]["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
            preferred;
    }

    let needs_desktop = life.wiring.host_names.iter().any(|name| name == HOST_NAME)
        && !life.wiring.hosts.contains_key(HOST_NAME);
    if !needs_desktop {
        return None;
    }
    let text_of_record = format!(
        "{} uses {HOST_NAME}, which only Docker Desktop resolves; on Linux add `extra_hosts: \
         [{HOST_NAME}:host-gateway]`",
        service.subject()
    );
    let record =
        Assumption::new(Kind::Interpreted, Effect::Helps, "Docker Desktop", text_of_record);
    let is_redis = crate::manifest::mentions_redis(text(template, "/spec/containers/0/image"));
    Some(if is_redis { record } else { record.in_application() })
}
