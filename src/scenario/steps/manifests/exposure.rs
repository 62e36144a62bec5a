//! Steps about who can reach Redis from outside the cluster, by the manifests.

use crate::{
    manifest::{ManifestSet, Object, Roles, Workload},
    rules::Exposure,
    scenario::steps::{Failure, Step, World, stage::services::services},
};
use cucumber::then;

/// Searches the manifests for every way in from outside: Service types, external IPs, ingresses, routes, host network and published ports.
#[then("no object exposes Redis outside the cluster")]
async fn no_object_exposes_redis(world: &mut World) -> Step {
    let (set, roles) = (world.stage.set()?, world.stage.roles()?);
    let workloads = [vec![world.stage.redis()?.workload], world.other_redis()?].concat();
    Failure::all(workloads.iter().filter_map(|key| set.get(key)).filter_map(|object| is_not_exposed(&set, &roles, object).err()))
}

fn is_not_exposed(set: &ManifestSet, roles: &Roles, object: &Object) -> Step {
    if let Some(place) = object.open_port() {
        return Err(Failure::violated_at(place, format!("{} publishes its port to other machines", object.subject()))
            .fixed_by("Publish the port on `127.0.0.1` only, or remove it."));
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
