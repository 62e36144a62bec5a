//! Steps about who can reach Redis from outside the cluster, by the manifests.

use super::openings::Openings;
use crate::{
    manifest::{
        Roles,
        roles::{Redis, Server},
    },
    rules::push_new,
    scenario::steps::{Failure, Step, World, caveat},
    survival::run::peers,
};
use cucumber::then;

/// Finds the ways from outside to Redis, a Sentinel, a proxy or a console: Services, routes,
/// tunnels, host network and published ports.
#[then("no object exposes Redis outside the cluster")]
async fn no_object_exposes_redis(world: &mut World) -> Step {
    let set = world.stage.whole_set().await?;
    let roles = world.stage.roles()?;
    let redis = world.stage.redis()?;
    let mut workloads = [vec![redis.workload.clone()], world.other_redis()?].concat();
    let mut uncertain = Vec::new();
    let is_named = world.stage.case.redis.is_some() && roles.redis.len() > 1;
    for (sentinel, belongs) in sentinels_of(&redis.role, &roles, is_named) {
        match belongs {
            Some(true) => push_new(&mut workloads, sentinel.id.workload.clone()),
            Some(false) => {}
            None => push_new(&mut uncertain, sentinel.id.workload.clone()),
        }
    }

    let openings = Openings::of(&set, &roles, &workloads);
    for sidecar in openings.sidecars {
        let reason = format!(
            "{sidecar} is open to the outside, and the manifests do not show what it does with \
             connections"
        );
        caveat::add(world, format!("assuming that {sidecar} is no proxy for Redis"), reason);
    }
    let doubt =
        || Some("the manifests do not show whether this Sentinel belongs to this Redis".to_owned());
    let undecided = Openings::of(&set, &roles, &uncertain)
        .failures
        .into_iter()
        .map(|failure| failure.unless(doubt()));
    Failure::all(openings.failures.into_iter().chain(undecided))
}

/// The Sentinels that may belong to this Redis, and whether each does. If the scenario names one
/// Redis of several, only its own do.
fn sentinels_of<'r>(
    redis: &'r Redis,
    roles: &'r Roles,
    is_named: bool,
) -> Vec<(&'r Server, Option<bool>)> {
    let own = with_masters(vec![redis], roles);
    let mut near: Vec<&Server> = Vec::new();
    for (server, is_sentinel) in replication(redis, roles).flat_map(|member| peers(roles, member)) {
        if is_sentinel && near.iter().all(|known| known.id != server.id) {
            near.push(server);
        }
    }
    near.into_iter()
        .map(|sentinel| {
            (sentinel, if is_named { monitors(sentinel, &own, roles) } else { Some(true) })
        })
        .collect()
}

/// This Redis, and each one that shares its data, in any namespace.
fn replication<'r>(redis: &'r Redis, roles: &'r Roles) -> impl Iterator<Item = &'r Redis> {
    let own = with_masters(vec![redis], roles);
    roles.redis.iter().filter(move |other| overlap(&own, &with_masters(vec![other], roles)))
}

fn overlap(these: &[&Redis], those: &[&Redis]) -> bool {
    these.iter().any(|one| those.iter().any(|other| one.server.id == other.server.id))
}

/// Whether the Sentinel monitors a Redis that shares its data with these. `None` if the manifests
/// do not show it.
fn monitors(sentinel: &Server, own: &[&Redis], roles: &Roles) -> Option<bool> {
    let is_monitored = |other: &&Redis| {
        other.server.id.workload == sentinel.id.workload || names(sentinel, other, roles)
    };
    let monitored = with_masters(roles.redis.iter().filter(is_monitored).collect(), roles);
    if overlap(own, &monitored) {
        return Some(true);
    }
    let may_follow = |one: &Redis| {
        one.replicates || one.hidden_start.is_some() || one.server.config.has_unknown_lines()
    };
    let replicas =
        own.iter().chain(&monitored).filter(|one| may_follow(one)).map(|one| &one.server);
    replicas.chain([sentinel]).all(|server| has_known_masters(server, roles)).then_some(false)
}

/// Adds the masters that these name, and theirs in turn.
fn with_masters<'r>(mut found: Vec<&'r Redis>, roles: &'r Roles) -> Vec<&'r Redis> {
    let mut next = 0;
    while let Some(&replica) = found.get(next) {
        for master in roles.redis.iter().filter(|other| names(&replica.server, other, roles)) {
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
    let is_known = |host: &String| {
        roles.redis.iter().any(|redis| {
            resolves_to(host, server, redis, roles) && has_only_own_labels(host, &redis.server)
        })
    };
    !server.config.has_unknown_lines() && hosts.peek().is_some() && hosts.all(is_known)
}

/// `redis.example.com` begins like the Service `redis`, but may lead anywhere.
fn has_only_own_labels(host: &str, server: &Server) -> bool {
    let mut labels = host.split('.').skip(1).take_while(|label| *label != "svc");
    labels.all(|label| {
        label == server.id.workload.namespace
            || server.services.iter().any(|service| service.key.name == label)
    })
}

fn is_full_name(host: &str, server: &Server) -> bool {
    let (host, namespace) = (format!(".{host}."), &server.id.workload.namespace);
    server
        .services
        .iter()
        .any(|service| host.contains(&format!(".{}.{namespace}.", service.key.name)))
}

fn names(server: &Server, master: &Redis, roles: &Roles) -> bool {
    server.configured_masters().any(|host| resolves_to(host, server, master, roles))
}

/// A host in another namespace must name it. An unknown namespace counts as that of `from`.
fn resolves_to(host: &str, from: &Server, redis: &Redis, roles: &Roles) -> bool {
    if !redis.server.is_behind(host) {
        return false;
    }
    let is_named_in_full =
        |one: &Redis| one.server.is_behind(host) && is_full_name(host, &one.server);
    if roles.redis.iter().any(is_named_in_full) {
        return is_named_in_full(redis);
    }
    let namespace = &redis.server.id.workload.namespace;
    from.id.workload.namespace == *namespace
        || host.split('.').skip(1).any(|label| label == namespace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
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
        let names: Vec<_> = replication(&roles.redis[0], &roles)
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
