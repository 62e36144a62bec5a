//! The step that checks, from the manifests alone, that Redis cannot be reached from outside the
//! cluster.
//!
//! This file decides which workloads count: the Redis under test and its Sentinels. Manifests may
//! hold several independent Redis deployments, so it follows the host names in `replicaof` and
//! `sentinel monitor` to see which servers belong together. The module `openings` then finds their
//! open ports.
//!
//! `Roles` lists which containers of the manifests are a Redis or a Sentinel. A `Server` is either
//! of the two.

use super::openings::Openings;
use crate::steps::{Failure, StepResult, World, caveat};
use cucumber::then;
use redis_conformance_manifest::{
    ClusterHost, Roles,
    roles::{Redis, Server},
};
use redis_conformance_rules::push_new;
use redis_conformance_survival::run::peers;

/// Finds the ways from outside to Redis, a Sentinel, a proxy or a console: Services, routes,
/// tunnels, host network and published ports.
#[then("no object exposes Redis outside the cluster")]
async fn no_object_exposes_redis(world: &mut World) -> StepResult {
    let set = world.stage.whole_set().await?;
    let roles = world.stage.roles()?;
    let redis = world.stage.redis()?;

    // These workloads certainly belong to the Redis under test.
    let mut own_workloads = vec![redis.workload.clone()];
    own_workloads.extend(world.other_redis()?);
    // These run a Sentinel that may belong either to it or to another Redis.
    let mut doubtful_workloads = Vec::new();
    let scenario_chooses_redis = world.stage.case.redis.is_some();
    let tests_one_of_several = scenario_chooses_redis && roles.redis.len() > 1;
    for (sentinel, belongs_to_redis) in sentinels_of(&redis.role, &roles, tests_one_of_several) {
        match belongs_to_redis {
            Some(true) => push_new(&mut own_workloads, sentinel.id.workload.clone()),
            Some(false) => {}
            None => push_new(&mut doubtful_workloads, sentinel.id.workload.clone()),
        }
    }

    let openings = Openings::find(&set, &roles, &own_workloads);
    // An open container that is not known to lead to Redis does not fail the step. The report
    // mentions it as a caveat.
    for sidecar in openings.unexplained_containers {
        let reason = format!(
            "{sidecar} is open to the outside, and the manifests do not show what it does with \
             connections"
        );
        caveat::add(world, format!("assuming that {sidecar} is no proxy for Redis"), reason);
    }

    // An exposed Sentinel that may belong to another Redis skips the check, and is no violation.
    let mut failures = openings.failures;
    for failure in Openings::find(&set, &roles, &doubtful_workloads).failures {
        let doubt = "the manifests do not show whether this Sentinel belongs to this Redis";
        failures.push(failure.unless(Some(doubt.to_owned())));
    }
    Failure::all(failures)
}

/// Returns the Sentinels that may belong to this Redis. Each comes with `Some(true)` if it does,
/// `Some(false)` if it monitors another Redis, and `None` if the manifests do not show it.
///
/// `tests_one_of_several` is true if the scenario picks one Redis of several, as in
/// `Given Redis "cache" runs`. If it is false, every Sentinel that is found counts as belonging to
/// this Redis.
fn sentinels_of<'r>(
    redis: &'r Redis,
    roles: &'r Roles,
    tests_one_of_several: bool,
) -> Vec<(&'r Server, Option<bool>)> {
    let redis_with_masters = with_masters(vec![redis], roles);
    let mut sentinels: Vec<(&Server, Option<bool>)> = Vec::new();
    for member in replication_group(redis, roles) {
        for (server, is_sentinel) in peers(roles, member) {
            let is_listed = sentinels.iter().any(|(listed, _)| listed.id == server.id);
            if !is_sentinel || is_listed {
                continue;
            }
            let belongs_to_redis = if tests_one_of_several {
                monitors_group(server, &redis_with_masters, roles)
            } else {
                Some(true)
            };
            sentinels.push((server, belongs_to_redis));
        }
    }
    sentinels
}

/// Returns this Redis, and each one that shares its data through replication, in any namespace. Two
/// servers share their data if their chains of masters meet, as those of two replicas of one master
/// do.
fn replication_group<'r>(redis: &'r Redis, roles: &'r Roles) -> impl Iterator<Item = &'r Redis> {
    let redis_with_masters = with_masters(vec![redis], roles);
    roles.redis.iter().filter(move |other| {
        have_common_redis(&redis_with_masters, &with_masters(vec![other], roles))
    })
}

fn have_common_redis(left: &[&Redis], right: &[&Redis]) -> bool {
    left.iter().any(|redis| contains(right, redis))
}

fn contains(group: &[&Redis], redis: &Redis) -> bool {
    group.iter().any(|member| member.server.id == redis.server.id)
}

/// Whether the Sentinel monitors a Redis that shares its data with `group`, which is the Redis
/// under test with its masters. Returns `None` if the manifests do not show it.
fn monitors_group(sentinel: &Server, group: &[&Redis], roles: &Roles) -> Option<bool> {
    // A Sentinel counts as monitoring the Redis in its own pod, and each one that it names.
    let is_monitored = |redis: &&Redis| {
        redis.server.id.workload == sentinel.id.workload || has_as_master(sentinel, redis, roles)
    };
    let monitored = with_masters(roles.redis.iter().filter(is_monitored).collect(), roles);
    if have_common_redis(group, &monitored) {
        return Some(true);
    }

    // No link is visible, but there may be a hidden one. For example, a Redis with
    // `replicaof 192.0.2.1` may be a replica of any other Redis.
    for redis in group.iter().chain(&monitored) {
        if may_be_replica(redis) && !has_known_masters(&redis.server, roles) {
            return None;
        }
    }
    // The same goes for a Sentinel that monitors such an address.
    if has_known_masters(sentinel, roles) { Some(false) } else { None }
}

/// Whether the Redis is a replica, or may be one because a part of its start command or of its
/// configuration is unknown.
fn may_be_replica(redis: &Redis) -> bool {
    redis.replicates || redis.hidden_start.is_some() || redis.server.config.has_unknown_lines()
}

/// Returns the group, extended by the masters of each Redis in it, and by their masters in turn.
fn with_masters<'r>(mut group: Vec<&'r Redis>, roles: &'r Roles) -> Vec<&'r Redis> {
    // The group grows during the loop, so each added master is visited too.
    let mut next_index = 0;
    while let Some(&replica) = group.get(next_index) {
        for candidate in &roles.redis {
            if has_as_master(&replica.server, candidate, roles) && !contains(&group, candidate) {
                group.push(candidate);
            }
        }
        next_index += 1;
    }
    group
}

/// Whether the configuration of the server names at least one master, and each of these is a Redis
/// of the manifests.
fn has_known_masters(server: &Server, roles: &Roles) -> bool {
    if server.config.has_unknown_lines() {
        return false;
    }
    let mut hosts = server.configured_masters().peekable();
    hosts.peek().is_some() && hosts.all(|host| is_known_host(host, server, roles))
}

/// Whether a host name in the configuration of `client`, a replica or Sentinel, certainly leads to
/// a Redis of the manifests.
fn is_known_host(host: &str, client: &Server, roles: &Roles) -> bool {
    roles.redis.iter().any(|redis| {
        resolves_to(host, client, redis, roles) && has_only_cluster_labels(host, &redis.server)
    })
}

/// Whether each DNS label between the first and `svc` is the namespace or a Service of the server.
/// `redis.example.com` begins like the Service `redis`, but may lead anywhere.
fn has_only_cluster_labels(host: &str, server: &Server) -> bool {
    let mut labels = ClusterHost::new(host).labels.into_iter().skip(1);
    labels.all(|label| label == server.id.workload.namespace || has_service(server, label))
}

fn has_service(server: &Server, name: &str) -> bool {
    server.services.iter().any(|service| service.key.name == name)
}

/// Whether the host leads to the server and contains `SERVICE.NAMESPACE` for one of its Services,
/// as `redis.shop.svc` does. The short name `redis` does not.
fn is_full_name_of(host: &str, server: &Server) -> bool {
    if !server.is_reached_by(host) {
        return false;
    }
    let dotted_host = format!(".{host}.");
    let namespace = &server.id.workload.namespace;
    server
        .services
        .iter()
        .any(|service| dotted_host.contains(&format!(".{}.{namespace}.", service.key.name)))
}

/// Whether the configuration of a replica or Sentinel names this Redis as a master.
fn has_as_master(server: &Server, master: &Redis, roles: &Roles) -> bool {
    server.configured_masters().any(|host| resolves_to(host, server, master, roles))
}

/// Whether a host name in the configuration of `client`, a replica or Sentinel, leads to this
/// Redis.
///
/// Suppose that `client` is in the namespace `shop`, and that both `shop` and `far` have a Service
/// `redis`. Then `redis.far` leads to the one in `far`, and `redis` to the one in `shop`. So does
/// `redis.unknown.svc`: a namespace that the manifests do not know counts as that of `client`.
fn resolves_to(host: &str, client: &Server, redis: &Redis, roles: &Roles) -> bool {
    // This first test also accepts a Service of the same name in another namespace.
    if !redis.server.is_reached_by(host) {
        return false;
    }

    // A host that is the full name of one Redis, such as `redis.far`, leads to no other.
    if roles.redis.iter().any(|other| is_full_name_of(host, &other.server)) {
        return is_full_name_of(host, &redis.server);
    }

    let namespace = &redis.server.id.workload.namespace;
    client.id.workload.namespace == *namespace
        || host.split('.').skip(1).any(|label| label == namespace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;
    use rstest::rstest;

    fn server(name: &str, script: &str) -> String {
        format!(
            "---
{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: {{app: {name}}}, \
             ports: [{{port: 6379}}]}}}}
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
    #[case::an_external_name(["b.example.com", "", ""], None)]
    #[case::an_address(["192.0.2.1", "", ""], None)]
    #[case::a_computed_name(["", "", "$(cat /master)"], None)]
    fn a_sentinel_counts_for_each_redis_of_its_replication(
        #[case] masters: [&str; 3],
        #[case] counts_for_a: Option<bool>,
    ) {
        let mut yaml = server(
            "s",
            "echo sentinel monitor main c 6379 1 >/tmp/s.conf; exec redis-sentinel /tmp/s.conf",
        );
        for (name, master) in ["a", "b", "c"].into_iter().zip(masters) {
            let options = if master.is_empty() {
                String::new()
            } else {
                format!("--replicaof {master} 6379")
            };
            yaml += &server(name, &format!("exec redis-server {options}"));
        }
        let roles = Roles::of(&ManifestSet::parse(&yaml, "all.yaml").expect("manifests"));
        assert_eq!(sentinels_of(&roles.redis[0], &roles, true)[0].1, counts_for_a);
    }

    #[test]
    fn the_replica_of_a_replica_in_another_namespace_counts() {
        let far = [("b", "--replicaof a.default 6379"), ("c", "--replicaof b 6379"), ("d", "")];
        let far = far
            .map(|(name, options)| server(name, &format!("exec redis-server {options}")))
            .concat();
        let yaml = server("a", "exec redis-server")
            + &far.replace("metadata: {", "metadata: {namespace: far, ");
        let roles = Roles::of(&ManifestSet::parse(&yaml, "all.yaml").expect("manifests"));
        let names: Vec<_> = replication_group(&roles.redis[0], &roles)
            .map(|member| member.server.id.workload.name.as_str())
            .collect();
        assert_eq!(names, ["a", "b", "c"]);
    }

    #[test]
    fn the_sentinel_of_a_replica_in_another_namespace_counts() {
        let far = server("b", "exec redis-server --replicaof a.default 6379")
            + &server(
                "s",
                "echo sentinel monitor main b 6379 1 >/tmp/s.conf; exec redis-sentinel /tmp/s.conf",
            );
        let yaml = server("a", "exec redis-server")
            + &far.replace("metadata: {", "metadata: {namespace: far, ");
        let roles = Roles::of(&ManifestSet::parse(&yaml, "all.yaml").expect("manifests"));
        assert!(matches!(sentinels_of(&roles.redis[0], &roles, true)[..], [(_, Some(true))]));
    }

    #[rstest]
    #[case("b", "default")]
    #[case("b.far", "far")]
    #[case("b.far.svc.cluster.local", "far")]
    #[case("b.unknown.svc", "default")]
    fn a_master_in_another_namespace_needs_its_full_name(
        #[case] host: &str,
        #[case] namespace: &str,
    ) {
        let far =
            server("b", "exec redis-server").replace("metadata: {", "metadata: {namespace: far, ");
        let yaml = server("a", &format!("exec redis-server --replicaof {host} 6379"))
            + &far
            + &server("b", "exec redis-server");
        let roles = Roles::of(&ManifestSet::parse(&yaml, "all.yaml").expect("manifests"));
        let members = with_masters(vec![&roles.redis[0]], &roles);
        let masters: Vec<_> = members[1..]
            .iter()
            .map(|master| master.server.id.workload.namespace.as_str())
            .collect();
        assert_eq!(masters, [namespace]);
    }
}
