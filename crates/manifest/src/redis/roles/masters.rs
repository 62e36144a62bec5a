//! Matches the master hosts in the configuration of a replica or Sentinel to the servers of the
//! manifests.

use super::Server;

impl Server {
    /// Returns the hosts in the server's `replicaof` and `sentinel monitor` lines.
    pub fn configured_masters(&self) -> impl Iterator<Item = &String> {
        let replicated_hosts =
            self.config.settings("replicaof").iter().filter_map(|line| line.values.first());

        // sentinel monitor NAME HOST PORT QUORUM
        let monitored_hosts = self
            .config
            .settings("sentinel")
            .iter()
            .filter(|line| line.values.first().is_some_and(|word| word == "monitor"))
            .filter_map(|line| line.values.get(2));

        replicated_hosts.chain(monitored_hosts)
    }

    /// Whether the host leads to this server: it is the server's fixed address, or names one of its
    /// Services or a pod of its StatefulSet.
    pub fn is_reached_by(&self, host: &str) -> bool {
        if self.address.is_some_and(|address| address.to_string() == host) {
            return true;
        }

        let (first_label, domain) = host.split_once('.').unwrap_or((host, ""));
        let is_pod = self.has_pod_named(first_label);
        (is_pod || self.has_service(first_label)) && self.may_be_in_domain(domain, is_pod)
    }

    /// Whether the server is in a StatefulSet, and the name is that of a pod such as `redis-0`.
    fn has_pod_named(&self, name: &str) -> bool {
        let workload = &self.id.workload;
        let Some((prefix, ordinal)) = name.rsplit_once('-') else { return false };
        workload.kind == "StatefulSet" && prefix == workload.name && ordinal.parse::<u32>().is_ok()
    }

    fn has_service(&self, name: &str) -> bool {
        self.services.iter().any(|service| service.key.name == name)
    }

    /// Whether `domain`, the part of a host after its first label, is meant for the DNS of
    /// Kubernetes or of Docker. `example.com` is not. `is_pod` says whether the first label names a
    /// pod.
    fn may_be_in_domain(&self, domain: &str, is_pod: bool) -> bool {
        // One argument may hold the host and the port.
        let domain = domain.split(' ').next().unwrap_or_default().trim_end_matches('.');
        if domain.is_empty() || domain.contains('$') {
            return true;
        }

        // A Kubernetes DNS name counts even with a wrong namespace or Service. That is an error in
        // the manifests, which other rules report.
        let labels: Vec<&str> = domain.split('.').collect();
        let is_cluster_name = labels.contains(&"svc") || domain.ends_with("cluster.local");
        if is_cluster_name || self.is_on_network(domain) {
            return true;
        }

        let is_own_namespace_or_service =
            |label: &str| label == self.id.workload.namespace || self.has_service(label);
        match labels[..] {
            [label] => is_pod || is_own_namespace_or_service(label),
            [service, namespace] => {
                self.has_service(service) || (is_pod && is_own_namespace_or_service(namespace))
            }
            _ => false,
        }
    }

    /// Whether the server is on this Compose network. Docker also resolves `NAME.NETWORK`.
    fn is_on_network(&self, network: &str) -> bool {
        self.networks.iter().any(|(key, name)| match name {
            Some(name) => name.eq_ignore_ascii_case(network),
            // A network without its own name is `PROJECT_KEY`, and the user may choose any project.
            None => network.ends_with(&format!("_{key}")),
        })
    }

    /// Whether this server replicates or monitors `other`, according to its configuration.
    pub fn names_as_master(&self, other: &Self) -> bool {
        self.configured_masters().any(|host| other.is_reached_by(host))
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        ManifestSet, Roles,
        render::compose::{ContainerLifecycle, LIFECYCLE_ANNOTATION, read_lifecycle_annotation},
    };

    const SET: &str = "
{apiVersion: v1, kind: Service, metadata: {name: redis, namespace: shop}, spec: {selector: {app: \
                       a}, ports: [{port: 6379}]}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: redis, namespace: shop},
 spec: {template: {metadata: {labels: {app: a}}, spec: {containers: [{name: a, image: \
                       'redis:7'}]}}}}";

    #[rstest::rstest]
    #[case("redis", true)]
    #[case("redis.shop", true)]
    #[case("redis.shop.svc", true)]
    #[case("redis.shop.svc.cluster.local.", true)]
    #[case("redis.$NAMESPACE", true)]
    #[case("redis-0.redis", true)]
    #[case("redis-0.redis.shop", true)]
    #[case("redis-0.redis.shop.svc.other.domain", true)]
    #[case("redis.internal", false)]
    #[case("redis.example.com", false)]
    #[case("redis.shop.example.com", false)]
    #[case("redis-0.example.com", false)]
    #[case("redis-0.redis.example.com", false)]
    fn an_outside_host_names_no_server_of_the_manifests(
        #[case] host: &str,
        #[case] is_behind: bool,
    ) {
        let roles = Roles::of(&ManifestSet::parse(SET, "a.yaml").expect("manifests"));
        assert_eq!(roles.redis[0].server.is_reached_by(host), is_behind);
    }

    #[rstest::rstest]
    #[case("redis.shop_default", true)]
    #[case("redis.backend", true)]
    #[case("redis.shop_back", false)]
    #[case("other.backend", false)]
    #[case("redis.example.com", false)]
    fn a_compose_host_may_end_with_a_network_of_its_service(
        #[case] host: &str,
        #[case] is_behind: bool,
    ) {
        let mut life = ContainerLifecycle::default();
        life.wiring.networks =
            [("default".to_owned(), None), ("back".to_owned(), Some("backend".to_owned()))].into();
        let mut set = ManifestSet::parse(&SET.replace("StatefulSet", "Deployment"), "a.yaml")
            .expect("manifests");
        for object in &mut set.objects {
            object.json["metadata"]["annotations"][LIFECYCLE_ANNOTATION] =
                serde_json::json!(life).to_string().into();
            read_lifecycle_annotation(object);
        }
        assert_eq!(Roles::of(&set).redis[0].server.is_reached_by(host), is_behind);
    }
}
