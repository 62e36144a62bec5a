//! Steps about who can reach Redis from outside the cluster, by the manifests.

use crate::{
    manifest::{ManifestSet, Object, Roles, Workload, roles::Server},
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
    for (sentinel, _) in peers(&roles, &redis.role).into_iter().filter(|(_, is_sentinel)| *is_sentinel) {
        // If the scenario names one Redis of several, only its own Sentinels count.
        let all_count = world.stage.case.redis.is_none() || roles.redis.len() == 1;
        match if all_count { Some(true) } else { monitors(sentinel, &redis.role.server, &roles) } {
            Some(true) => push_new(&mut workloads, sentinel.id.workload.clone()),
            Some(false) => {}
            None => push_new(&mut uncertain, sentinel.id.workload.clone()),
        }
    }
    let exposure = |key| is_not_exposed(&set, &roles, set.get(key)?).err();
    let doubt = || Some("the manifests do not show which Redis this Sentinel monitors".to_owned());
    let undecided = uncertain.iter().filter_map(exposure).map(|failure| failure.unless(doubt()));
    Failure::all(workloads.iter().filter_map(exposure).chain(undecided))
}

/// Whether the Sentinel monitors this Redis, its master or its replica. `None` if the manifests do not show it.
fn monitors(sentinel: &Server, redis: &Server, roles: &Roles) -> Option<bool> {
    let servers = roles.redis.iter().map(|other| &other.server);
    let monitored: Vec<_> = servers.filter(|other| other.id.workload == sentinel.id.workload || sentinel.names_as_master(other)).collect();
    if monitored.iter().any(|other| other.id == redis.id || redis.names_as_master(other) || other.names_as_master(redis)) {
        return Some(true);
    }
    let hosts: Vec<_> = sentinel.configured_masters().collect();
    (!hosts.is_empty() && hosts.iter().all(|host| monitored.iter().any(|other| other.is_behind(host)))).then_some(false)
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
