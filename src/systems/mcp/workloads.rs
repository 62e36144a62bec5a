//! The servers that share a Redis, as their manifests configure them.

use crate::{
    manifest::{ManifestSet, Object, ObjectKey, Place, Roles, Workload},
    scenario::steps::{
        Failure, Step,
        stage::{Stage, invented::supply, services::services},
    },
    survival::traffic::Endpoint,
};

/// Where the document says that each server answers, and which database it uses unless it is told
/// another.
pub(super) const SERVERS: [(&str, u64, u64); 3] =
    [("postgres", 8001, 0), ("minio", 8002, 1), ("pdf-generator", 8003, 2)];
pub(super) const PORTS: [u64; 3] = [SERVERS[0].1, SERVERS[1].1, SERVERS[2].1];
/// Where the server answers that has no tenants.
pub(super) const CALCULATOR: u64 = 8000;

/// A server as its manifests configure it.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) workload: Object,
    pub(super) ports: Vec<u64>,
    pub(super) database: Option<u64>,
    /// Where its number is set; else where it begins.
    pub(super) place: Place,
    /// Redis as its environment has it. The host is empty if it names none.
    pub(super) redis: Endpoint,
}

impl Stage {
    /// Every workload that is reached through a Service and is not Redis itself, with its database
    /// number.
    pub(super) fn databases(&self) -> Step<Vec<Server>> {
        Ok(servers(self.set()?.as_ref(), self.roles()?.as_ref()))
    }

    /// Skips the scenario if the database number of an MCP server may be in a Secret or ConfigMap
    /// that no file holds.
    pub(super) fn needs_real_databases(&self) -> Step {
        let written = self.written()?;
        for server in self
            .databases()?
            .iter()
            .filter(|server| SERVERS.iter().any(|(_, port, _)| server.ports.contains(port)))
        {
            let key = server.workload.key();
            let is_written = |workload| {
                ["REDIS_DB", "REDIS_URL"]
                    .iter()
                    .any(|name| variable(&written, &workload, name).is_some())
            };
            if !Workload::of(&server.workload).is_some_and(is_written)
                && let Some(source) = written
                    .missing_for([key.clone()])
                    .iter()
                    .find(|key| key.kind != "PersistentVolumeClaim")
            {
                return Err(Failure::absent(format!(
                    "no file has the database number of {key}; {}",
                    supply(source)
                )));
            }
        }
        Ok(())
    }
}

fn servers(set: &ManifestSet, roles: &Roles) -> Vec<Server> {
    let servers = set.workloads().filter(|workload| {
        roles.redis.iter().all(|redis| redis.server.id.workload != workload.object.key())
    });
    let servers = servers.map(|workload| {
        let (database, place) = database(set, &workload).unzip();
        let place = place.unwrap_or_else(|| workload.object.place.clone());
        let ports = ports(set, &workload);
        // The documents give these two a default.
        let by_default = SERVERS[..2]
            .iter()
            .find(|(name, port, _)| ports.contains(port) && workload.object.name().contains(name));
        let database = database.or(by_default.map(|(.., database)| *database));
        Server {
            ports,
            database,
            place,
            redis: redis_of(set, &workload),
            workload: workload.object.clone(),
        }
    });
    servers.filter(|server| !server.ports.is_empty()).collect()
}

/// The ports of the Services that select the workload's pods.
fn ports(set: &ManifestSet, workload: &Workload<'_>) -> Vec<u64> {
    services(set, workload)
        .flat_map(|service| {
            service.items_at("/spec/ports").filter_map(|(_, port)| port["port"].as_u64())
        })
        .collect()
}

/// What the environment of the workload's containers gives a name, and where.
pub(super) fn variable(
    set: &ManifestSet,
    workload: &Workload<'_>,
    name: &str,
) -> Option<(String, Place)> {
    workload.containers().filter(|container| !container.init).find_map(|container| {
        let variable =
            set.environment(&container).into_iter().find(|variable| variable.name == name)?;
        Some((variable.value?, variable.place))
    })
}

/// The database number that the server's environment gives it, alone or at the end of an address,
/// and where.
pub(super) fn database(set: &ManifestSet, workload: &Workload<'_>) -> Option<(u64, Place)> {
    let alone = variable(set, workload, "REDIS_DB")
        .and_then(|(number, place)| Some((number.trim().parse().ok()?, place)));
    alone.or_else(|| {
        let (address, place) = variable(set, workload, "REDIS_URL")?;
        Some((address.parse::<Endpoint>().ok()?.db.into(), place))
    })
}

/// Where the server's environment says that Redis is.
fn redis_of(set: &ManifestSet, workload: &Workload<'_>) -> Endpoint {
    let value = |name| {
        variable(set, workload, name).map(|(value, _)| value).filter(|value| !value.is_empty())
    };
    value("REDIS_URL").and_then(|url| url.parse().ok()).unwrap_or_else(|| {
        let port = value("REDIS_PORT").and_then(|port| port.trim().parse().ok()).unwrap_or(6379);
        Endpoint {
            password: value("REDIS_PASSWORD").map(Into::into),
            ..Endpoint::new(value("REDIS_HOST").unwrap_or_default(), port)
        }
    })
}

/// A server has defaults for the address of Redis, so its manifests need not mention it.
pub(super) fn related(set: &ManifestSet, roles: &Roles) -> Vec<ObjectKey> {
    servers(set, roles).iter().map(|server| server.workload.key()).collect()
}

/// Most scenarios are about Redis alone, and start no server.
pub(super) fn started_on_demand(set: &ManifestSet, roles: &Roles) -> Vec<ObjectKey> {
    let all = servers(set, roles);
    let is_known = |port: &u64| *port == CALCULATOR || PORTS.contains(port);
    let has_known =
        all.iter().any(|server| server.database.is_some() && server.ports.iter().any(is_known));
    let is_sibling = |server: &Server| {
        has_known
            && server.workload.name().starts_with("mcp-")
            && server.workload.name().ends_with("-server")
    };
    all.iter()
        .filter(|server| {
            server.workload.kind() == "Deployment"
                && (server.ports.iter().any(is_known) || is_sibling(server))
        })
        .map(|server| server.workload.key())
        .collect()
}
