//! Finds the MCP (Model Context Protocol) servers in the manifests, and reads their Redis settings
//! from their environment.
//!
//! The servers share one Redis, in which each has its own database number and stores its tenants.
//! This tool has built-in scenarios for such a system, which follow that system's design documents.
//! A server or value is "documented" if those list it.

use redis_conformance_manifest::{ManifestSet, Object, ObjectKey, Place, Roles, Workload};
use redis_conformance_scenario::steps::{
    Failure, StepResult,
    stage::{ScenarioStage, invented::supply_advice, services::services},
};
use redis_conformance_traffic::Endpoint;

/// An MCP server as the design documents list it.
#[derive(Clone, Copy)]
pub(super) struct DocumentedServer {
    pub(super) name: &'static str,
    pub(super) port: u64,
    /// The number of the Redis database that the documents assign to it.
    pub(super) database: u64,
}

/// The documented servers that have tenants.
pub(super) const DOCUMENTED_SERVERS: [DocumentedServer; 3] = [
    DocumentedServer { name: "postgres", port: 8001, database: 0 },
    DocumentedServer { name: "minio", port: 8002, database: 1 },
    DocumentedServer { name: "pdf-generator", port: 8003, database: 2 },
];
/// The ports of [`DOCUMENTED_SERVERS`].
pub(super) const DOCUMENTED_PORTS: [u64; 3] = {
    let [postgres, minio, pdf_generator] = DOCUMENTED_SERVERS;
    [postgres.port, minio.port, pdf_generator.port]
};
/// The port of the calculator, the server that has no tenants.
pub(super) const CALCULATOR_PORT: u64 = 8000;

const DEFAULT_REDIS_PORT: u16 = 6379;

/// A workload behind a Service, with the Redis settings that its manifests give it. It need not be
/// an MCP server.
#[derive(Clone, Debug)]
pub(super) struct ConfiguredServer {
    pub(super) workload: Object,
    /// The ports of the Services that select the workload's pods.
    pub(super) ports: Vec<u64>,
    /// The Redis database number. `None` if it is not set and has no documented default.
    pub(super) database: Option<u64>,
    /// Where the database number is set, or else where the workload is defined.
    pub(super) place: Place,
    /// The Redis that the environment names. The host is empty if it names none.
    pub(super) redis: Endpoint,
}

impl ConfiguredServer {
    fn from_workload(set: &ManifestSet, workload: &Workload<'_>) -> Self {
        let ports = service_ports(set, workload);
        let (database, place) = match database_number(set, workload) {
            Some((database, place)) => (Some(database), place),
            None => (default_database(workload, &ports), workload.object.place.clone()),
        };

        Self {
            workload: workload.object.clone(),
            ports,
            database,
            place,
            redis: redis_endpoint(set, workload),
        }
    }

    /// Whether the server has the port of one of [`DOCUMENTED_SERVERS`].
    fn has_tenant_server_port(&self) -> bool {
        self.ports.iter().any(|port| DOCUMENTED_PORTS.contains(port))
    }

    fn has_documented_port(&self) -> bool {
        self.ports.contains(&CALCULATOR_PORT) || self.has_tenant_server_port()
    }

    fn is_named_like_mcp_server(&self) -> bool {
        let name = self.workload.name();
        name.starts_with("mcp-") && name.ends_with("-server")
    }
}

/// Returns every workload that is behind a Service and is not Redis itself.
pub(super) fn configured_servers(stage: &ScenarioStage) -> StepResult<Vec<ConfiguredServer>> {
    Ok(find_servers(stage.set()?.as_ref(), stage.roles()?.as_ref()))
}

/// Skips the scenario if the database number of an MCP server may be in a Secret or ConfigMap
/// that is missing from the manifests.
pub(super) fn require_known_database_numbers(stage: &ScenarioStage) -> StepResult {
    // The run makes up missing Secrets and ConfigMaps. Look only at what the user wrote.
    let user_manifests = stage.written_manifests()?;
    for server in configured_servers(stage)? {
        if !server.has_tenant_server_port() || sets_database(&user_manifests, &server.workload) {
            continue;
        }

        let key = server.workload.key();
        // These are the objects that the workload refers to and no file defines. Any of them
        // but a volume claim may hold `REDIS_DB`.
        let missing_objects = user_manifests.missing_for([key.clone()]);
        let possible_source =
            missing_objects.iter().find(|object| object.kind != "PersistentVolumeClaim");
        if let Some(possible_source) = possible_source {
            return Err(Failure::absent(format!(
                "no file has the database number of {key}; {}",
                supply_advice(possible_source)
            )));
        }
    }
    Ok(())
}

/// Returns every workload that is behind a Service and is not Redis itself.
fn find_servers(set: &ManifestSet, roles: &Roles) -> Vec<ConfiguredServer> {
    set.workloads()
        .filter(|workload| !runs_redis(roles, workload))
        .map(|workload| ConfiguredServer::from_workload(set, &workload))
        .filter(|server| !server.ports.is_empty())
        .collect()
}

fn runs_redis(roles: &Roles, workload: &Workload<'_>) -> bool {
    roles.redis.iter().any(|redis| redis.server.id.workload == workload.object.key())
}

/// Returns the ports of the Services that select the workload's pods.
fn service_ports(set: &ManifestSet, workload: &Workload<'_>) -> Vec<u64> {
    services(set, workload)
        .flat_map(|service| service.items_at("/spec/ports"))
        .filter_map(|(_, port)| port["port"].as_u64())
        .collect()
}

/// Returns the value and location of an environment variable of the workload. Init containers are
/// ignored. Returns `None` if the variable is not set or the manifests do not hold its value.
pub(super) fn environment_variable(
    set: &ManifestSet,
    workload: &Workload<'_>,
    name: &str,
) -> Option<(String, Place)> {
    for container in workload.containers().filter(|container| !container.init) {
        let environment = set.environment(&container);
        if let Some(entry) = environment.into_iter().find(|entry| entry.name == name)
            && let Some(value) = entry.value
        {
            return Some((value, entry.place));
        }
    }
    None
}

/// Whether the manifests give the workload a variable that can hold a database number.
fn sets_database(set: &ManifestSet, object: &Object) -> bool {
    let Some(workload) = Workload::of(object) else { return false };
    ["REDIS_DB", "REDIS_URL"]
        .iter()
        .any(|name| environment_variable(set, &workload, name).is_some())
}

/// Returns the database number in `REDIS_DB`, or else at the end of `REDIS_URL`, and its location.
pub(super) fn database_number(set: &ManifestSet, workload: &Workload<'_>) -> Option<(u64, Place)> {
    if let Some((value, place)) = environment_variable(set, workload, "REDIS_DB")
        && let Ok(number) = value.trim().parse::<u64>()
    {
        return Some((number, place));
    }

    let (url, place) = environment_variable(set, workload, "REDIS_URL")?;
    let endpoint: Endpoint = url.parse().ok()?;
    Some((u64::from(endpoint.db), place))
}

/// Returns the database number that the server uses if its environment sets none.
fn default_database(workload: &Workload<'_>, ports: &[u64]) -> Option<u64> {
    // The documents give only the first two servers, `postgres` and `minio`, a default.
    for documented in &DOCUMENTED_SERVERS[..2] {
        if ports.contains(&documented.port) && workload.object.name().contains(documented.name) {
            return Some(documented.database);
        }
    }
    None
}

/// Returns the Redis that `REDIS_URL` names, or else `REDIS_HOST`, `REDIS_PORT` and
/// `REDIS_PASSWORD`.
fn redis_endpoint(set: &ManifestSet, workload: &Workload<'_>) -> Endpoint {
    if let Some(url) = non_empty_value(set, workload, "REDIS_URL")
        && let Ok(endpoint) = url.parse::<Endpoint>()
    {
        return endpoint;
    }

    let port = non_empty_value(set, workload, "REDIS_PORT")
        .and_then(|port| port.trim().parse().ok())
        .unwrap_or(DEFAULT_REDIS_PORT);
    let password = non_empty_value(set, workload, "REDIS_PASSWORD");
    let host = non_empty_value(set, workload, "REDIS_HOST").unwrap_or_default();
    Endpoint { password: password.map(Into::into), ..Endpoint::new(host, port) }
}

fn non_empty_value(set: &ManifestSet, workload: &Workload<'_>, name: &str) -> Option<String> {
    let (value, _) = environment_variable(set, workload, name)?;
    if value.is_empty() { None } else { Some(value) }
}

/// Returns the workloads that belong to this system even if their manifests do not mention Redis.
/// An MCP server may not mention it, because it has defaults for the address of Redis.
pub(super) fn related_workloads(set: &ManifestSet, roles: &Roles) -> Vec<ObjectKey> {
    find_servers(set, roles).iter().map(|server| server.workload.key()).collect()
}

/// Returns the MCP servers. They are applied without pods and start only when a step needs them,
/// because most scenarios are about Redis alone.
pub(super) fn started_on_demand(set: &ManifestSet, roles: &Roles) -> Vec<ObjectKey> {
    let servers = find_servers(set, roles);
    let has_documented_server =
        servers.iter().any(|server| server.database.is_some() && server.has_documented_port());

    let mut keys = Vec::new();
    for server in &servers {
        // Next to a documented server, the name is enough to recognise another MCP server.
        let is_sibling = has_documented_server && server.is_named_like_mcp_server();
        let is_mcp_server = server.has_documented_port() || is_sibling;
        if is_mcp_server && server.workload.kind() == "Deployment" {
            keys.push(server.workload.key());
        }
    }
    keys
}
