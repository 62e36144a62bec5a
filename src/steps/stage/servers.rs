//! The servers that share a Redis, as their manifests configure them.

use crate::{
    manifest::{ManifestSet, Object, ObjectKey, Place, Workload, selector},
    steps::{Step, stage::Stage},
    traffic::Endpoint,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Where the document says that each server answers, and which database it uses unless it is told another.
pub(in crate::steps) const SERVERS: [(&str, u64, u64); 3] = [("postgres", 8001, 0), ("minio", 8002, 1), ("pdf-generator", 8003, 2)];
/// Where the server answers that has no tenants.
pub(in crate::steps) const CALCULATOR: u64 = 8000;

/// A server as its manifests configure it.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Server {
    pub(in crate::steps) workload: Object,
    pub(in crate::steps) ports: Vec<u64>,
    pub(in crate::steps) database: Option<u64>,
    /// Where its number is set; else where it begins.
    pub(in crate::steps) place: Place,
    /// Redis as its environment has it. The host is empty if it names none.
    pub(in crate::steps) redis: Endpoint,
}

impl Stage {
    /// Every workload that is reached through a Service and is not Redis itself, with its database number.
    pub(in crate::steps) fn databases(&self) -> Step<Vec<Server>> {
        let (set, roles) = (self.set()?, self.roles()?);
        let servers = set.workloads().filter(|workload| roles.redis.iter().all(|redis| redis.server.id.workload != workload.object.key()));
        let servers = servers.map(|workload| {
            let (database, place) = database(&set, &workload).unzip();
            let place = place.unwrap_or_else(|| workload.object.place.clone());
            let ports = ports(&set, &workload);
            // The documents give these two a default.
            let by_default = SERVERS[..2].iter().find(|(name, port, _)| ports.contains(port) && workload.object.name().contains(name));
            let database = database.or(by_default.map(|(.., database)| *database));
            Server { ports, database, place, redis: redis_of(&set, &workload), workload: workload.object.clone() }
        });
        Ok(servers.filter(|server| !server.ports.is_empty()).collect())
    }
}

/// The ports of the Services that select the workload's pods.
fn ports(set: &ManifestSet, workload: &Workload<'_>) -> Vec<u64> {
    services(set, workload).flat_map(|service| service.items_at("/spec/ports").filter_map(|(_, port)| port["port"].as_u64())).collect()
}

/// The first Service that leads to the workload, with its port.
pub(in crate::steps) fn ports_of(set: &ManifestSet, workload: &ObjectKey) -> Option<(ObjectKey, u64)> {
    let workload = set.get(workload).and_then(Workload::of)?;
    services(set, &workload).next().and_then(|service| Some((service.key(), service.items_at("/spec/ports").next()?.1["port"].as_u64()?)))
}

/// The Services that select the workload's pods.
pub(in crate::steps) fn services<'set>(set: &'set ManifestSet, workload: &Workload<'set>) -> impl Iterator<Item = &'set Object> {
    let (labels, namespace) = (workload.labels(), workload.object.namespace().to_owned());
    let selects = move |service: &Object| selector::selects(&service.json["spec"]["selector"], labels);
    set.of_kind("Service").filter(move |service| service.namespace() == namespace && selects(service))
}

/// What the environment of the workload's containers gives a name, and where.
pub(in crate::steps) fn variable(set: &ManifestSet, workload: &Workload<'_>, name: &str) -> Option<(String, Place)> {
    workload.containers().filter(|container| !container.init).find_map(|container| {
        let variable = set.environment(&container).into_iter().find(|variable| variable.name == name)?;
        Some((variable.value?, variable.place))
    })
}

/// The database number that the server's environment gives it, alone or at the end of an address, and where.
pub(in crate::steps) fn database(set: &ManifestSet, workload: &Workload<'_>) -> Option<(u64, Place)> {
    let alone = variable(set, workload, "REDIS_DB").and_then(|(number, place)| Some((number.trim().parse().ok()?, place)));
    alone.or_else(|| {
        let (address, place) = variable(set, workload, "REDIS_URL")?;
        Some((address.parse::<Endpoint>().ok()?.db.into(), place))
    })
}

/// Where the server's environment says that Redis is.
fn redis_of(set: &ManifestSet, workload: &Workload<'_>) -> Endpoint {
    let value = |name| variable(set, workload, name).map(|(value, _)| value).filter(|value| !value.is_empty());
    value("REDIS_URL").and_then(|url| url.parse().ok()).unwrap_or_else(|| {
        let port = value("REDIS_PORT").and_then(|port| port.trim().parse().ok()).unwrap_or(6379);
        Endpoint { password: value("REDIS_PASSWORD").map(Into::into), ..Endpoint::new(value("REDIS_HOST").unwrap_or_default(), port) }
    })
}

/// The ports of the pod to which a port of these Services leads.
pub(in crate::steps) fn targets(services: &[&Object], workload: &Workload<'_>, port: u64) -> Vec<u64> {
    let named = |name: &str| workload.containers().filter(|container| !container.init).find_map(|container| container.port_named(name));
    services
        .iter()
        .flat_map(|service| service.items_at("/spec/ports").map(|(_, entry)| entry).collect::<Vec<_>>())
        .filter(|entry| entry["port"].as_u64() == Some(port))
        .filter_map(|entry| match &entry["targetPort"] {
            Value::Null => Some(port),
            Value::String(name) => named(name).map(u64::from),
            number => number.as_u64(),
        })
        .collect()
}

/// The objects with servers that have no pod yet: most scenarios speak of Redis alone, and start none.
pub(in crate::steps) fn with_servers_stopped(all: &[Server], objects: &[Object]) -> Vec<Object> {
    let is_known = |port: &u64| *port == CALCULATOR || SERVERS.iter().any(|(_, known, _)| known == port);
    let has_known = all.iter().any(|server| server.database.is_some() && server.ports.iter().any(is_known));
    let is_sibling =
        |server: &Server| has_known && server.workload.name().starts_with("mcp-") && server.workload.name().ends_with("-server");
    let servers: BTreeSet<ObjectKey> = all
        .iter()
        .filter(|server| server.workload.kind() == "Deployment" && (server.ports.iter().any(is_known) || is_sibling(server)))
        .map(|server| server.workload.key())
        .collect();
    let mut objects = objects.to_vec();
    for object in objects.iter_mut().filter(|object| servers.contains(&object.key())) {
        object.json["spec"]["replicas"] = json!(0);
    }
    objects
}
