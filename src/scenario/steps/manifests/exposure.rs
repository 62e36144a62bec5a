//! Steps about who can reach Redis from outside the cluster, by the manifests.

use crate::{
    manifest::{
        ManifestSet, Object, Roles, Workload,
        roles::{Redis, Server},
    },
    rules::{Exposure, loopback_bind, push_new},
    scenario::steps::{Failure, Step, World, stage::services::services},
    survival::run::peers,
};
use cucumber::then;

/// Finds every way from outside to Redis or a Sentinel: Service types, external IPs, ingresses, routes, host network and published ports.
#[then("no object exposes Redis outside the cluster")]
async fn no_object_exposes_redis(world: &mut World) -> Step {
    let (set, roles) = (world.stage.set()?, world.stage.roles()?);
    let redis = world.stage.redis()?;
    let mut workloads = [vec![redis.workload.clone()], world.other_redis()?].concat();
    let mut uncertain = Vec::new();
    let near = with_masters(vec![&redis.role], &roles).into_iter().flat_map(|member| peers(&roles, member));
    for (sentinel, _) in near.filter(|(_, is_sentinel)| *is_sentinel) {
        // If the scenario names one Redis of several, only its own Sentinels count.
        let all_count = world.stage.case.redis.is_none() || roles.redis.len() == 1;
        match if all_count { Some(true) } else { monitors(sentinel, &redis.role, &roles) } {
            Some(true) => push_new(&mut workloads, sentinel.id.workload.clone()),
            Some(false) => {}
            None => push_new(&mut uncertain, sentinel.id.workload.clone()),
        }
    }
    let exposure = |key| is_not_exposed(&set, &roles, set.get(key)?).err();
    let doubt = || Some("the manifests do not show whether this Sentinel belongs to this Redis".to_owned());
    let undecided = uncertain.iter().filter_map(exposure).map(|failure| failure.unless(doubt()));
    Failure::all(workloads.iter().filter_map(exposure).chain(undecided))
}

/// Whether the Sentinel monitors a Redis that shares its data with this one. `None` if the manifests do not show it.
fn monitors(sentinel: &Server, redis: &Redis, roles: &Roles) -> Option<bool> {
    let is_monitored = |other: &&Redis| other.server.id.workload == sentinel.id.workload || names(sentinel, other);
    let monitored = with_masters(roles.redis.iter().filter(is_monitored).collect(), roles);
    let own = with_masters(vec![redis], roles);
    if own.iter().any(|one| monitored.iter().any(|other| one.server.id == other.server.id)) {
        return Some(true);
    }
    let may_follow = |one: &Redis| one.replicates || one.hidden_start.is_some() || one.server.config.has_unknown_lines();
    let replicas = own.iter().chain(&monitored).filter(|one| may_follow(one)).map(|one| &one.server);
    replicas.chain([sentinel]).all(|server| has_known_masters(server, roles)).then_some(false)
}

/// Adds the masters that these name, and theirs in turn.
fn with_masters<'r>(mut found: Vec<&'r Redis>, roles: &'r Roles) -> Vec<&'r Redis> {
    let mut next = 0;
    while let Some(&replica) = found.get(next) {
        for master in roles.redis.iter().filter(|other| names(&replica.server, other)) {
            if found.iter().all(|known| known.server.id != master.server.id) {
                found.push(master);
            }
        }
        next += 1;
    }
    found
}

fn has_known_masters(server: &Server, roles: &Roles) -> bool {
    let mut hosts = server.configured_masters().peekable();
    let is_known = |host: &String| roles.redis.iter().any(|redis| resolves_to(host, server, redis));
    !server.config.has_unknown_lines() && hosts.peek().is_some() && hosts.all(is_known)
}

fn names(server: &Server, master: &Redis) -> bool {
    server.configured_masters().any(|host| resolves_to(host, server, master))
}

/// A host in another namespace than that of `from` must name that namespace.
fn resolves_to(host: &str, from: &Server, redis: &Redis) -> bool {
    let namespace = &redis.server.id.workload.namespace;
    redis.server.is_behind(host) && (from.id.workload.namespace == *namespace || host.split('.').skip(1).any(|label| label == namespace))
}

fn is_not_exposed(set: &ManifestSet, roles: &Roles, object: &Object) -> Step {
    if let Some(place) = object.open_port().or_else(|| object.open_sentinel_port()) {
        return Err(Failure::violated_at(place, format!("{} publishes its port to other machines", object.subject()))
            .fixed_by("Publish the port on `127.0.0.1` only, or remove it."));
    }
    if let Some(place) = object.host_network()
        && roles.servers().any(|server| server.id.workload == object.key() && loopback_bind(server).is_none())
    {
        return Err(Failure::violated_at(place, format!("{} uses the network of its host", object.subject())));
    }
    let workload = Workload::of(object).ok_or_else(|| Failure::broken(format!("{} has no pod template", object.key())))?;
    // A container beside Redis may be a proxy for it, so any Service of the pod counts unless it leads only to an exporter.
    let metrics = || roles.exporters.iter().flat_map(|exporter| &exporter.services);
    let serves_more = |service: &&Object| {
        let mut ports = service.items_at("/spec/ports");
        ports.any(|(pointer, _)| !metrics().any(|port| port.key == service.key() && port.pointer == pointer))
            || service.at("/spec/ports/0").is_none()
    };
    let by_services = services(set, &workload).filter(serves_more).filter_map(|service| Exposure::of_service(set, service));
    let exposes = |Exposure { object, pointer, how }: Exposure<'_>| {
        let change = match pointer.rsplit('/').next().unwrap_or_default() {
            "type" => format!("Give {} `type: ClusterIP`.", object.key()),
            "" => format!("Remove the route to Redis from {}.", object.key()),
            field => format!("Remove `{field}` from {}.", object.key()),
        };
        Failure::violated_at(object.place_of(&pointer), format!("{} {how}", object.key())).fixed_by(change)
    };
    Failure::all(by_services.chain(Exposure::of_pod(&workload)).map(exposes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn server(name: &str, script: &str) -> String {
        format!(
            "---
{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: {{app: {name}}}, ports: [{{port: 6379}}]}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: {name}, labels: {{app: {name}}}}}
spec: {{containers: [{{name: {name}, image: 'redis:7.0', command: [sh, -c, '{script}']}}]}}
"
        )
    }

    /// The masters of Redis a, b and c. The Sentinel monitors c.
    #[rstest]
    #[case::unrelated(["", "", ""], Some(false))]
    #[case::another_pair(["b", "", ""], Some(false))]
    #[case::a_circle(["b", "a", ""], Some(false))]
    #[case::a_chain(["b", "c", ""], Some(true))]
    #[case::a_common_master(["b", "", "b"], Some(true))]
    #[case::an_unknown_include(["b 6379 --include /unknown.conf --port", "", ""], None)]
    #[case::an_address(["192.0.2.1", "", ""], None)]
    #[case::a_computed_name(["", "", "$(cat /master)"], None)]
    fn a_sentinel_counts_for_each_redis_of_its_replication(#[case] masters: [&str; 3], #[case] counts_for_a: Option<bool>) {
        let mut yaml = server("s", "echo sentinel monitor main c 6379 1 >/tmp/s.conf; exec redis-sentinel /tmp/s.conf");
        for (name, master) in ["a", "b", "c"].into_iter().zip(masters) {
            let options = if master.is_empty() { String::new() } else { format!("--replicaof {master} 6379") };
            yaml += &server(name, &format!("exec redis-server {options}"));
        }
        let roles = Roles::of(&ManifestSet::parse(&yaml, "all.yaml").expect("manifests"));
        assert_eq!(monitors(&roles.sentinels[0].server, &roles.redis[0], &roles), counts_for_a);
    }

    #[rstest]
    #[case("b", 1)]
    #[case("b.far.svc", 2)]
    fn a_master_in_another_namespace_needs_its_full_name(#[case] host: &str, #[case] members: usize) {
        let far = server("b", "exec redis-server").replace("metadata: {", "metadata: {namespace: far, ");
        let yaml = server("a", &format!("exec redis-server --replicaof {host} 6379")) + &far;
        let roles = Roles::of(&ManifestSet::parse(&yaml, "all.yaml").expect("manifests"));
        assert_eq!(with_masters(vec![&roles.redis[0]], &roles).len(), members);
    }
}
