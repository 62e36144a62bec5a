//! Finds the Services that lead to one pod of a server and to no other.
//!
//! Many charts give each pod such a Service, and its peers then know the pod only by that name or
//! address. The manifests say which Services these are, so the answer stays the same while other
//! pods are down.

use super::Result;
use redis_conformance_manifest::{ManifestSet, ObjectIndex, ObjectKey, Roles, json, roles::Server};
use redis_conformance_observation::view::OwnService;
use redis_conformance_target::Target;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

/// The Services of a server that each lead to a single pod.
pub(crate) struct OwnServices {
    /// Each Service with the name of its pod. There is no name if the workload has only one pod.
    services: BTreeSet<(Option<String>, ObjectKey)>,
    /// The Services that the target was asked for. Their addresses do not change.
    live: RefCell<BTreeMap<ObjectKey, OwnService>>,
}

impl OwnServices {
    pub(crate) fn of(server: &Server, set: &ManifestSet, roles: &Roles) -> Self {
        let mut services = BTreeSet::new();
        for (pod, service) in server.pod_services(&ObjectIndex::new(set)) {
            services.insert((Some(pod), service.key));
        }
        if server.replicas == Some(1) {
            for service in &server.services {
                if !leads_to_other_workload(&service.key, server, roles) {
                    services.insert((None, service.key.clone()));
                }
            }
        }
        Self { services, live: RefCell::default() }
    }

    fn keys_of(&self, pod: &str) -> impl Iterator<Item = &ObjectKey> {
        self.services
            .iter()
            .filter(move |(owner, _)| owner.as_deref().is_none_or(|owner| owner == pod))
            .map(|(_, key)| key)
    }

    /// Returns the Services of this pod, with the addresses that the target has given them.
    pub(crate) async fn of_pod(&self, pod: &str, target: &dyn Target) -> Result<Vec<OwnService>> {
        let mut own = Vec::new();
        for key in self.keys_of(pod) {
            if !self.live.borrow().contains_key(key) {
                // The API server may have refused the Service.
                let Some(object) = target.get(key).await? else { continue };
                self.live.borrow_mut().insert(key.clone(), read_service(key, &object));
            }
            own.push(self.live.borrow()[key].clone());
        }
        Ok(own)
    }
}

fn leads_to_other_workload(service: &ObjectKey, server: &Server, roles: &Roles) -> bool {
    roles
        .servers()
        .filter(|other| other.id.workload != server.id.workload)
        .flat_map(|other| &other.services)
        .any(|port| port.key == *service)
}

fn read_service(key: &ObjectKey, object: &serde_json::Value) -> OwnService {
    let first_ip = json::text(object, "/spec/clusterIP");
    let all_ips = json::list(object, "/spec/clusterIPs").iter().filter_map(|ip| ip.as_str());
    let cluster_ips: BTreeSet<&str> =
        all_ips.chain([first_ip]).filter(|ip| !["", "None"].contains(ip)).collect();
    OwnService {
        name: key.name.clone(),
        namespace: key.namespace.clone(),
        cluster_ips: cluster_ips.into_iter().map(str::to_owned).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(name: &str, replicas: u8) -> String {
        let labels = format!("{{app: redis, set: {name}}}");
        let template = format!(
            "{{metadata: {{labels: {labels}}}, spec: {{containers: [{{name: r, image: redis}}]}}}}"
        );
        format!(
            "{{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: {name}}}, spec: \
             {{replicas: {replicas}, selector: {{matchLabels: {labels}}}, template: {template}}}}}"
        )
    }

    fn service(name: &str, selector: &str) -> String {
        format!(
            "{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: \
             {{{selector}}}, ports: [{{port: 6379}}]}}}}"
        )
    }

    #[rstest::rstest]
    #[case::the_only_pod("single", "single-0", &["of-single"])]
    #[case::selected_by_name("pair", "pair-0", &["of-first"])]
    #[case::only_shared_services("pair", "pair-1", &[])]
    fn a_service_is_a_pods_own_if_it_can_lead_to_no_other(
        #[case] name: &str,
        #[case] pod: &str,
        #[case] expected: &[&str],
    ) {
        let objects = [
            workload("single", 1),
            workload("pair", 2),
            service("of-all", "app: redis"),
            service("of-single", "set: single"),
            service("of-pair", "set: pair"),
            service("of-first", "statefulset.kubernetes.io/pod-name: pair-0"),
        ];
        let set = ManifestSet::parse(&objects.join("\n---\n"), "a.yaml").expect("manifests");
        let roles = Roles::of(&set);
        let server = roles.servers().find(|server| server.id.workload.name == name);

        let own = OwnServices::of(server.expect("a server"), &set, &roles);
        let names: Vec<&str> = own.keys_of(pod).map(|key| key.name.as_str()).collect();
        assert_eq!(names, expected);
    }
}
