//! Finds the MCP (Model Context Protocol) servers in the manifests, starts them, and waits until
//! they speak MCP.
//!
//! The design documents of the system under test describe three such servers, which store their
//! tenants in Redis. Steps name a server as these documents do: `postgres`, `minio` or
//! `pdf-generator`. [`ensure_servers_run`] turns such a name into servers that are ready for calls.

use super::{
    TenantKey, TenantsState,
    backend::{PASSWORD, PlaceholderValues},
    service_link::injected_port,
    tools::{DiscoveryError, ToolInvocation, ToolPurpose, discover_invocation},
};
use crate::mcp::workloads::{
    ConfiguredServer, DOCUMENTED_SERVERS, DocumentedServer, configured_servers,
};
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_manifest::{
    Container, ManifestSet, Object, ObjectKey, Place, Platform, Workload, json::holds,
};
use redis_conformance_plan::config_file::{
    FILE,
    mcp::{ServerConfig, ServerKind},
};
use redis_conformance_scenario::steps::{
    Failure, StepResult, World,
    stage::{
        ScenarioStage,
        live::{container_in, is_terminating},
        services::services,
    },
};
use redis_conformance_target::{Applied, ContainerRef};
use redis_conformance_traffic::{Client, McpEndpoint, Tool, ToolListResult};
use serde_json::{Value, json};
use std::{fmt, slice, time::Duration};

/// In a step, this name stands for each of the three documented servers that can run.
pub(super) const EACH_SERVER: &str = "MCP";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An MCP server that keeps its tenants in Redis.
#[derive(Clone, Debug)]
pub(super) struct TenantServer {
    /// Its name in the documents and in steps, such as `postgres`.
    pub(super) name: String,
    pub(super) kind: ServerKind,
    pub(super) workload: ObjectKey,
    /// The name of the container that runs the server.
    pub(super) container: String,
    /// The number of the Redis database that holds its tenants.
    pub(super) database: u64,
    /// The line that sets its image.
    pub(super) place_of_image: Place,
    /// The line that sets its database, or else the start of its workload.
    pub(super) place_of_database: Place,
    /// Whether our example server runs instead of its image.
    pub(super) is_example: bool,
    /// Its section of the config file.
    pub(super) config: ServerConfig,
    pub(super) endpoint: McpEndpoint,
    /// Its answer to `tools/list`. Empty until it runs.
    pub(super) tools: Vec<Tool>,
    /// The form of registration that it has accepted in this scenario, if any.
    pub(super) accepted_registration: Option<ToolInvocation>,
}

impl fmt::Display for TenantServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} server", self.name)
    }
}

impl TenantServer {
    /// Returns a violation that blames the server's program. It points at the server's image.
    pub(super) fn violation(&self, message: String) -> Failure {
        Failure::violated(message).standing_at([self.place_of_image.clone()])
    }

    /// Returns the tenant's key in Redis.
    pub(super) fn redis_key(&self, tenant: &str) -> String {
        format!("mcp:{}:tenant:{tenant}", self.name)
    }

    /// Returns the key under which the scenario's state records the tenant.
    pub(super) fn tenant_key(&self, tenant: &str) -> TenantKey {
        TenantKey { server: self.name.clone(), tenant: tenant.to_owned() }
    }

    /// Returns the tool and arguments to use for this purpose. Skips the scenario if they cannot be
    /// discovered.
    pub(super) fn invocation(&self, purpose: ToolPurpose) -> StepResult<ToolInvocation> {
        let config = match (purpose, &self.accepted_registration) {
            (ToolPurpose::Register, Some(accepted)) => return Ok(accepted.clone()),
            (ToolPurpose::Register, None) => &self.config.register,
            (ToolPurpose::Call, _) => &self.config.call,
        };
        discover_invocation(&self.tools, self.kind, purpose, config).map_err(
            |DiscoveryError { problem, lines }| self.skip_until_configured(&problem, lines),
        )
    }

    /// Calls [`skip_until_configured`] for this server alone. `problem` is a sentence without its
    /// subject, the server: `has no tool register_tenant`.
    pub(super) fn skip_until_configured(&self, problem: &str, lines: Vec<String>) -> Failure {
        skip_until_configured(&format!("{self} {problem}"), &[(self, lines)])
    }
}

/// Returns the failure that skips the scenario until the config file has these lines for each
/// server.
pub(super) fn skip_until_configured(
    problem: &str,
    sections: &[(&TenantServer, Vec<String>)],
) -> Failure {
    let yaml: String =
        sections.iter().map(|(server, lines)| config_section(server, lines)).collect();
    Failure::skipped(format!("{problem}. Adapt these lines and add them to {FILE}:\nmcp:{yaml}"))
}

/// Indents the lines below the server's key in the `mcp` section of the config file.
fn config_section(server: &TenantServer, lines: &[String]) -> String {
    // The config file has one key for each kind, so an added server uses that of the PDF generator.
    let name = if server.kind == ServerKind::PdfGenerator { "pdf-generator" } else { &server.name };
    format!("\n  {name}:\n    {}", lines.join("\n    "))
}

/// Returns the failure for a documented port that no Service has. It is a violation only if the
/// server's workload is in the manifests.
pub(in crate::mcp) fn missing_server_failure(set: &ManifestSet, port: u64) -> Failure {
    // The documents have a fourth server, the calculator. It has no tenants, so it is not listed.
    let name = DOCUMENTED_SERVERS
        .iter()
        .find(|documented| documented.port == port)
        .map_or("calculator", |documented| documented.name);

    let workload_name = format!("mcp-{name}-server");
    match set.workloads().find(|workload| workload.object.name() == workload_name) {
        Some(workload) => {
            let message = format!("no Service leads to {} on port {port}", workload.object.key());
            Failure::violated_at(workload.object.place.clone(), message)
        }
        None => Failure::absent(format!("no MCP server for {name} (port {port})")),
    }
}

/// The servers that a name in a step stands for.
struct ServerSelection {
    tested: Vec<TenantServer>,
    /// The servers that are left out in favour of the tested ones.
    untested: Vec<TenantServer>,
}

/// Finds a server in the manifests by its name, or else by its documented port.
fn find_server(stage: &ScenarioStage, name: &str) -> StepResult<TenantServer> {
    let set = stage.set()?;
    let candidates = configured_servers(stage)?;
    let documented = DOCUMENTED_SERVERS.iter().find(|documented| documented.name == name);
    let documented_port = documented.map(|documented| documented.port);
    let documented_database = documented.map(|documented| documented.database);
    let not_found_failure = || not_found(&set, name, documented_port);

    let configured =
        best_match(&candidates, name, documented_port).ok_or_else(not_found_failure)?;
    let key = configured.workload.key();
    let workload = Workload::of(&configured.workload).ok_or_else(not_found_failure)?;
    let port = match documented_port {
        Some(port) if configured.ports.contains(&port) => port,
        _ => configured.ports[0],
    };
    let service = services(&set, &workload)
        .find(|service| service_has_port(service, port))
        .ok_or_else(not_found_failure)?;
    let container = main_container(&set, &workload).ok_or_else(not_found_failure)?;

    let Some(database) = configured.database.or(documented_database) else {
        let place = configured.place.clone();
        return Err(Failure::violated_at(place, format!("{key} has no REDIS_DB")));
    };
    let kind = match name {
        "postgres" => ServerKind::Postgres,
        "minio" => ServerKind::Minio,
        // Any other server, such as one that a step has added, is treated like the PDF
        // generator: its tenants need no database or object store.
        _ => ServerKind::PdfGenerator,
    };
    let config = stage.case.subject.config.mcp.get(&kind).cloned().unwrap_or_default();

    Ok(TenantServer {
        name: name.to_owned(),
        kind,
        container: container.name().to_owned(),
        place_of_image: configured.workload.place_of(&format!("{}/image", container.pointer)),
        place_of_database: configured.place.clone(),
        database,
        // A fixture is a program of this crate that replaces an image.
        is_example: stage.applied()?.fixtures.iter().any(|fixture| fixture.owner == key),
        endpoint: McpEndpoint {
            url: format!("http://{}.{}:{port}", service.name(), service.namespace()),
            headers: config.headers.clone(),
        },
        config,
        tools: Vec::new(),
        accepted_registration: None,
        workload: key,
    })
}

/// Selects the servers that [`EACH_SERVER`] stands for: those with the best [`test_rank`]. If
/// none can run, they are selected anyway, so that the attempt to start the first one reports
/// why.
fn testable_servers(stage: &ScenarioStage) -> StepResult<ServerSelection> {
    let mut servers = Vec::new();
    for DocumentedServer { name, .. } in DOCUMENTED_SERVERS {
        match find_server(stage, name) {
            Ok(server) => servers.push(server),
            // A violation means that the server exists but cannot be reached, as when its
            // Service has the wrong port. That must be reported, except for `pdf-generator`,
            // which the documents do not describe in detail.
            Err(failure) if failure.is_violation() && name != "pdf-generator" => {
                return Err(failure);
            }
            // Usually the manifests do not have this server.
            Err(_) => {}
        }
    }

    let applied = stage.applied()?;
    let Some(best_rank) = servers.iter().map(|server| test_rank(applied, server)).min() else {
        // No server was found. Looking for the first one again reports why.
        let server = find_server(stage, DOCUMENTED_SERVERS[0].name)?;
        return Ok(ServerSelection { tested: vec![server], untested: Vec::new() });
    };
    let (tested, untested) =
        servers.into_iter().partition(|server| test_rank(applied, server) == best_rank);
    Ok(ServerSelection { tested, untested })
}

/// Returns the server's workload, scaled to one pod. With two pods, one could still answer from
/// its memory, and so hide that the other has lost its tenants.
pub(super) fn with_one_replica(stage: &ScenarioStage, server: &TenantServer) -> StepResult<Object> {
    let Some(mut workload) = stage.set()?.get(&server.workload).cloned() else {
        return Err(Failure::broken(format!("{} is not in its set", server.workload)));
    };
    if matches!(workload.kind(), "Deployment" | "StatefulSet") {
        workload.json["spec"]["replicas"] = json!(1);
    }
    Ok(workload)
}

/// Applies the server's workload, without waiting for its pod.
async fn start_server(stage: &mut ScenarioStage, server: &TenantServer) -> StepResult {
    stage.require_program(&server.workload, "mcp-server")?;
    hide_server_secrets(stage, server);

    let target = stage.target().await?;
    let workload = with_one_replica(stage, server)?;
    target.apply(&[workload]).await?;
    Ok(())
}

/// Marks the secrets that are sent to the server, so that the evidence does not show them.
fn hide_server_secrets(stage: &ScenarioStage, server: &TenantServer) {
    let ServerConfig { headers, register, call, environment, .. } = &server.config;
    let evidence = stage.evidence();

    evidence.secret(PASSWORD);
    for (name, value) in headers {
        evidence.secrets_of_header(name, value);
    }

    // The configured arguments may hold secrets too. Any values will do for their placeholders.
    let values = PlaceholderValues::unreachable(server.kind, "tenant");
    let filled: Value = [&register.arguments, &call.arguments, environment]
        .into_iter()
        .map(|templates| values.fill(templates))
        .collect();
    evidence.secrets_of(&filled);
}

/// Starts the server with this name if its own image is available, and returns whether it
/// crashes.
pub(super) async fn start_and_detect_crash(
    stage: &mut ScenarioStage,
    name: &str,
) -> StepResult<bool> {
    let server = find_server(stage, name)?;
    if server.is_example || lacks_image(stage.applied()?, &server) {
        return Ok(false);
    }

    start_server(stage, &server).await?;
    match await_ready_pod(stage, &server, /* replaced_uid */ None).await {
        Ok(_) => Ok(false),
        Err(failure) if failure.is_violation() => Ok(true),
        Err(failure) => Err(failure),
    }
}

/// Waits until the server has exactly one pod, which is ready. If `replaced_uid` is given, the
/// pod must have another uid. Returns that pod.
pub(super) async fn await_ready_pod(
    stage: &mut ScenarioStage,
    server: &TenantServer,
    replaced_uid: Option<&Value>,
) -> StepResult<Value> {
    let platform = stage.set()?.platform();
    let is_done =
        |pods: &[Value], _desired_count| Ok(is_one_ready_pod(pods, replaced_uid, platform));
    let mut pods = stage.await_pods(&server.workload, is_done).await?;
    Ok(pods.remove(0))
}

/// Waits until the server is ready, and returns its container.
pub(super) async fn await_server_container(
    stage: &mut ScenarioStage,
    server: &TenantServer,
) -> StepResult<ContainerRef> {
    let pod = await_ready_pod(stage, server, /* replaced_uid */ None).await?;
    Ok(container_in(&pod, &server.container))
}

/// Returns the failure for a server whose workload, Service or container cannot be found.
fn not_found(set: &ManifestSet, name: &str, documented_port: Option<u64>) -> Failure {
    match documented_port {
        Some(port) => missing_server_failure(set, port),
        None => Failure::violated(format!("the manifests have no server {name}")),
    }
}

/// Returns the candidate that has the name or the port. The name counts more than the port.
fn best_match<'a>(
    candidates: &'a [ConfiguredServer],
    name: &str,
    port: Option<u64>,
) -> Option<&'a ConfiguredServer> {
    let mut matching = Vec::new();
    for candidate in candidates {
        let has_port = port.is_some_and(|port| candidate.ports.contains(&port));
        // A PostgreSQL or MinIO in the manifests has such a name too, but does not use Redis.
        let uses_redis = candidate.database.is_some() || !candidate.redis.host.is_empty();
        let has_name = candidate.workload.name().contains(name) && (uses_redis || has_port);
        if has_name || has_port {
            let score = (has_name, has_port);
            matching.push((score, candidate));
        }
    }
    matching.into_iter().max_by_key(|(score, _)| *score).map(|(_, candidate)| candidate)
}

fn service_has_port(service: &Object, port: u64) -> bool {
    service.items_at("/spec/ports").any(|(_, entry)| entry["port"] == port)
}

/// Returns the first container that has a `REDIS_…` variable, or else the first container.
fn main_container<'s>(set: &ManifestSet, workload: &Workload<'s>) -> Option<Container<'s>> {
    let mut containers = workload.containers().filter(|container| !container.init).peekable();
    let first = containers.peek().cloned();
    containers.find(|container| has_redis_variable(set, container)).or(first)
}

fn has_redis_variable(set: &ManifestSet, container: &Container<'_>) -> bool {
    set.environment(container).iter().any(|variable| variable.name.starts_with("REDIS_"))
}

/// Orders servers by how much they are worth testing. The lowest rank is the best. The fields are
/// compared in their order, and `false` is lower than `true`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TestRank {
    /// Servers that can run come first.
    lacks_image: bool,
    /// Among them, the user's own come before example servers.
    is_example: bool,
    /// The two that the documents describe in detail come before `pdf-generator`.
    is_pdf_generator: bool,
}

fn test_rank(applied: &Applied, server: &TenantServer) -> TestRank {
    TestRank {
        lacks_image: lacks_image(applied, server),
        is_example: server.is_example,
        is_pdf_generator: server.kind == ServerKind::PdfGenerator,
    }
}

/// Whether the server cannot run, because neither its image nor a program to run in its place is
/// available. `applied` is the cluster's report on the applied manifests.
fn lacks_image(applied: &Applied, server: &TenantServer) -> bool {
    applied.without_program.iter().any(|entry| entry.owner == server.workload)
}

fn is_one_ready_pod(pods: &[Value], replaced_uid: Option<&Value>, platform: &Platform) -> bool {
    let [pod] = pods else { return false };

    // Docker sends requests to an unhealthy container too.
    let is_ready =
        holds(pod, "Ready") || (!platform.awaits_readiness && pod["status"]["phase"] == "Running");
    let is_new = !is_terminating(pod) && replaced_uid != Some(&pod["metadata"]["uid"]);
    is_ready && is_new
}

/// Returns the servers that a name in a step stands for. They are started at their first use, and
/// are ready for calls when this returns.
pub(super) async fn ensure_servers_run(
    world: &mut World,
    name: &str,
) -> StepResult<Vec<TenantServer>> {
    let ServerSelection { mut tested, untested } = if name == EACH_SERVER {
        testable_servers(&world.stage)?
    } else {
        ServerSelection { tested: vec![find_server(&world.stage, name)?], untested: Vec::new() }
    };
    // A left-out `pdf-generator` is normal, because it ranks below the others. Any other server is
    // left out because its own image is missing.
    for server in untested.iter().filter(|server| server.kind != ServerKind::PdfGenerator) {
        world.record_not_checked(
            server.to_string(),
            "is not tested: its image is not available; add it with `redis-conformance images \
             load FILE`",
        );
    }

    // Start all servers before waiting for any, so that they start at the same time.
    for server in &tested {
        start_unless_running(world, server).await?;
    }
    for server in &mut tested {
        wait_for_pod(world, server).await?;
        connect(world, server).await?;
    }
    Ok(tested)
}

/// Starts the server at its first use in the scenario.
async fn start_unless_running(world: &mut World, server: &TenantServer) -> StepResult {
    let state = world.state.get::<TenantsState>();
    if state.servers.contains_key(&server.name) {
        return Ok(());
    }

    // An earlier step may have made this server's manifests from a template.
    let is_from_template = state.from_template.as_ref() == Some(&server.workload);
    if is_from_template && !server.is_example {
        let program = Capability::Program(server.workload.name.clone());
        let reason = "the template has a new server's manifests, but not its program";
        return Err(Failure::unsupported(program, reason));
    }
    start_server(&mut world.stage, server).await
}

/// Waits until the server's pod is ready.
async fn wait_for_pod(world: &mut World, server: &TenantServer) -> StepResult {
    // Kubernetes sets `REDIS_PORT=tcp://…` for a Service named `redis`, which may crash the server.
    // The step about that variable reports this once. Here the crash only skips the scenario:
    // `unless` turns a violation into a skip if there is a reason.
    let skip_reason = match injected_port(&world.stage, &server.workload)? {
        Some(injected) if !server.is_example => Some(injected.message),
        _ => None,
    };
    await_ready_pod(&mut world.stage, server, /* replaced_uid */ None)
        .await
        .map_err(|failure| failure.unless(skip_reason))?;
    Ok(())
}

/// Waits until the server speaks MCP, and fills in its endpoint and tools. They are discovered at
/// the first use, and remembered for later steps.
async fn connect(world: &mut World, server: &mut TenantServer) -> StepResult {
    let Some(remembered_server) =
        world.state.get::<TenantsState>().servers.get(&server.name).cloned()
    else {
        discover_endpoint(world, server).await?;
        world.state.get_mut::<TenantsState>().servers.insert(server.name.clone(), server.clone());
        return Ok(());
    };

    // The endpoint and tools are known. Only check that the server answers, as after a restart.
    *server = remembered_server;
    match list_tools(world, server).await? {
        Ok(_) => Ok(()),
        Err(ClientRejection { reason, .. }) => Err(server
            .violation(format!("{server} rejects its clients: {reason}"))
            .titled(&format!("{server} rejects its clients"))),
    }
}

/// Completes the server's URL with the path at which it lists its tools.
async fn discover_endpoint(world: &mut World, server: &mut TenantServer) -> StepResult {
    let paths: Vec<String> = match &server.config.path {
        Some(path) => vec![path.clone()],
        None => vec!["/mcp".into(), format!("/{}/mcp", server.name), "/".into()],
    };

    let origin = server.endpoint.url.clone();
    for path in &paths {
        server.endpoint.url = format!("{origin}/{}", path.trim_start_matches('/'));
        let rejection = match list_tools(world, server).await? {
            Ok(tools) => {
                server.tools = tools;
                return Ok(());
            }
            Err(rejection) => rejection,
        };

        if let Some(header) = rejection.suggested_header() {
            let problem = format!("rejects the test client ({})", rejection.reason);
            return Err(
                server.skip_until_configured(&problem, vec!["headers:".into(), header.into()])
            );
        }
    }

    let problem = format!("does not speak MCP's Streamable HTTP at {}", paths.join(" or "));
    Err(server.skip_until_configured(&problem, vec!["path: /PATH".into()]))
}

/// An HTTP answer to `tools/list` that is not MCP.
struct ClientRejection {
    status: u16,
    reason: String,
}

impl ClientRejection {
    /// Returns a line for the config file with the header that the server seems to require. Returns
    /// `None` if the status does not point at a header.
    fn suggested_header(&self) -> Option<&'static str> {
        match self.status {
            // Unauthorized, Forbidden
            401 | 403 => Some("  Authorization: Bearer TOKEN"),
            // Misdirected Request
            421 => Some("  Host: mcp.example.com"),
            _ => None,
        }
    }
}

/// The answer to `tools/list`.
type ToolListing = Result<Vec<Tool>, ClientRejection>;

/// Sends `tools/list` until the server answers. A Service forwards to a pod only a moment after the
/// pod is ready.
async fn list_tools(world: &mut World, server: &TenantServer) -> StepResult<ToolListing> {
    let client = world.get_or_start_client().await?;
    let wait = Until::within(world.stage.default_timeout())
        .every(POLL_INTERVAL)
        .met(format!("{server} to answer"), || poll_tools(&client, server));
    world.stage.await_unless_start_fails(slice::from_ref(&server.workload), wait).await
}

async fn poll_tools(client: &Client, server: &TenantServer) -> StepResult<Look<ToolListing>> {
    Ok(match client.list_tools(&server.endpoint).await? {
        ToolListResult::Tools(tools) => Look::Ready(Ok(tools)),
        ToolListResult::Rejected { status, reason } => {
            Look::Ready(Err(ClientRejection { status, reason }))
        }
        ToolListResult::Unreached(reason) => Look::NotYet(reason),
    })
}
