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
    for (sentinel, _) in peers(&roles, &redis.role).into_iter().filter(|(_, is_sentinel)| *is_sentinel) {
        // If the scenario names its Redis, the Sentinels of another one do not count.
        if world.stage.case.redis.is_none() || !monitors_only_others(sentinel, &redis.role.server, &roles) {
            push_new(&mut workloads, sentinel.id.workload.clone());
        }
    }
    Failure::all(workloads.iter().filter_map(|key| set.get(key)).filter_map(|object| is_not_exposed(&set, &roles, object).err()))
}

/// Whether the manifests show what the Sentinel monitors, and that is neither this Redis nor its master.
fn monitors_only_others(sentinel: &Server, redis: &Server, roles: &Roles) -> bool {
    let servers = roles.redis.iter().map(|other| &other.server);
    let monitored: Vec<_> = servers.filter(|other| other.id.workload == sentinel.id.workload || sentinel.names_as_master(other)).collect();
    let unknown_hosts = sentinel.configured_masters().filter(|host| !monitored.iter().any(|other| other.is_behind(host))).count();
    // A sidecar may name its own Redis by an address or a variable.
    let is_sidecar = monitored.iter().any(|other| other.id.workload == sentinel.id.workload);
    let is_known = !monitored.is_empty() && unknown_hosts <= usize::from(is_sidecar);
    is_known && monitored.iter().all(|other| other.id != redis.id && !redis.names_as_master(other))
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
