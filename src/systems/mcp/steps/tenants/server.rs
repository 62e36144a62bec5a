//! Finds the documents' servers in the manifests, starts them, and waits until they speak MCP.

use super::{
    Register, TenantKey,
    backend::{PASSWORD, Values},
    tools::{Invocation, Purpose, Undiscovered, discover},
};
use crate::{
    base::wait::{Look, Until},
    config_file::{
        FILE,
        mcp::{ServerConfig, ServerKind},
    },
    manifest::{ManifestSet, Object, ObjectKey, Place, Workload, json::holds},
    scenario::steps::{
        Failure, Step, World,
        stage::{
            Stage,
            live::{container_in, is_terminating},
            services::services,
        },
    },
    survival::traffic::{Listed, McpEndpoint, Tool},
    systems::mcp::workloads::{SERVERS, Server as Configured},
    targets::{Capability, ContainerRef},
};
use serde_json::{Value, json};
use std::{fmt, time::Duration};

/// In a step, this name stands for each of the documents' servers that can run.
const EACH: &str = "MCP";

/// A server that keeps its tenants in Redis.
#[derive(Clone, Debug)]
pub(super) struct Server {
    /// As the documents call it.
    pub(super) name: String,
    pub(super) kind: ServerKind,
    pub(super) workload: ObjectKey,
    pub(super) container: String,
    pub(super) database: u64,
    /// The line of its image.
    pub(super) place: Place,
    pub(super) place_of_database: Place,
    /// Whether our example server runs in the place of its image.
    pub(super) is_example: bool,
    pub(super) config: ServerConfig,
    pub(super) endpoint: McpEndpoint,
    pub(super) tools: Vec<Tool>,
    /// The registration that it has accepted in this scenario.
    pub(super) accepted: Option<Invocation>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} server", self.name)
    }
}

impl Server {
    /// A violation by the server's program.
    pub(super) fn violation(&self, seen: String) -> Failure {
        Failure::violated(seen).standing_at([self.place.clone()])
    }

    /// The tenant's key in Redis.
    pub(super) fn key(&self, tenant: &str) -> String {
        format!("mcp:{}:tenant:{tenant}", self.name)
    }

    pub(super) fn tenant_key(&self, tenant: &str) -> TenantKey {
        (self.name.clone(), tenant.to_owned())
    }

    pub(super) fn invocation(&self, purpose: Purpose) -> Step<Invocation> {
        let config = match (purpose, &self.accepted) {
            (Purpose::Register, Some(accepted)) => return Ok(accepted.clone()),
            (Purpose::Register, None) => &self.config.register,
            (Purpose::Call, _) => &self.config.call,
        };
        discover(&self.tools, self.kind, purpose, config)
            .map_err(|Undiscovered { problem, lines }| self.needs_config(&problem, lines))
    }

    pub(super) fn needs_config(&self, problem: &str, lines: Vec<String>) -> Failure {
        needs_config(&format!("{self} {problem}"), &[(self, lines)])
    }
}

/// The guarantee is not proven until the config file has these lines.
pub(super) fn needs_config(problem: &str, sections: &[(&Server, Vec<String>)]) -> Failure {
    let section = |(server, lines): &(&Server, Vec<String>)| {
        let name =
            if server.kind == ServerKind::PdfGenerator { "pdf-generator" } else { &server.name };
        format!("\n  {name}:\n    {}", lines.join("\n    "))
    };
    Failure::skipped(format!(
        "{problem}. Adapt these lines and add them to {FILE}:\nmcp:{}",
        sections.iter().map(section).collect::<String>()
    ))
}

/// No Service has the port that the documents give a server. That is a violation only if the server
/// is in the manifests.
pub(in crate::systems::mcp) fn missing_server(set: &ManifestSet, port: u64) -> Failure {
    let name = SERVERS
        .iter()
        .find(|(_, known, _)| *known == port)
        .map_or("calculator", |(name, ..)| *name);
    match set.workloads().find(|workload| workload.object.name() == format!("mcp-{name}-server")) {
        Some(server) => {
            let place = server.object.place.clone();
            Failure::violated_at(
                place,
                format!("no Service leads to {} on port {port}", server.object.key()),
            )
        }
        None => Failure::absent(format!("no MCP server for {name} (port {port})")),
    }
}

impl Stage {
    /// The server with that name, or else with its port, as the manifests have it.
    fn find_server(&self, name: &str) -> Step<Server> {
        let (set, all) = (self.set()?, self.databases()?);
        let (port, default_database) = SERVERS
            .iter()
            .find(|(known, ..)| *known == name)
            .map(|(_, port, database)| (*port, *database))
            .unzip();
        let has_port = |server: &Configured| port.is_some_and(|port| server.ports.contains(&port));
        // A PostgreSQL or MinIO of the tree has such a name too, but no use for Redis.
        let has_name = |server: &Configured| {
            server.workload.name().contains(name)
                && (server.database.is_some() || !server.redis.host.is_empty() || has_port(server))
        };
        let found = all
            .iter()
            .filter(|server| has_name(server) || has_port(server))
            .max_by_key(|server| (has_name(server), has_port(server)));
        let missing = || {
            port.map_or_else(
                || Failure::violated(format!("the manifests have no server {name}")),
                |port| missing_server(&set, port),
            )
        };
        let found = found.ok_or_else(missing)?;
        let (key, workload) =
            (found.workload.key(), Workload::of(&found.workload).ok_or_else(missing)?);
        let port = port.filter(|_| has_port(found)).unwrap_or(found.ports[0]);
        let service = services(&set, &workload).find(|service| {
            service.items_at("/spec/ports").any(|(_, entry)| entry["port"] == port)
        });
        let service = service.ok_or_else(missing)?;
        let containers = workload.containers().filter(|container| !container.init);
        let container = containers.min_by_key(|container| {
            !set.environment(container).iter().any(|variable| variable.name.starts_with("REDIS_"))
        });
        let container = container.ok_or_else(missing)?;
        let kind = match name {
            "postgres" => ServerKind::Postgres,
            "minio" => ServerKind::Minio,
            _ => ServerKind::PdfGenerator,
        };
        let config = self.case.subject.config.mcp.get(&kind).cloned().unwrap_or_default();
        let no_database =
            || Failure::violated_at(found.place.clone(), format!("{key} has no REDIS_DB"));
        Ok(Server {
            name: name.to_owned(),
            kind,
            container: container.name().to_owned(),
            place: found.workload.place_of(&format!("{}/image", container.pointer)),
            place_of_database: found.place.clone(),
            database: found.database.or(default_database).ok_or_else(no_database)?,
            is_example: self.applied()?.fixtures.iter().any(|fixture| fixture.owner == key),
            endpoint: McpEndpoint {
                url: format!("http://{}.{}:{port}", service.name(), service.namespace()),
                headers: config.headers.clone(),
            },
            config,
            tools: Vec::new(),
            accepted: None,
            workload: key,
        })
    }

    /// The servers that [`EACH`] stands for, and the others. The user's own come before our
    /// examples, and the two that the documents describe in detail before the third. If none can
    /// run, the first is returned, and starting it says why.
    fn testable_servers(&self) -> Step<(Vec<Server>, Vec<Server>)> {
        let mut all = Vec::new();
        for (name, ..) in SERVERS {
            match self.find_server(name) {
                Ok(server) => all.push(server),
                // A server that is there and cannot be reached is not passed over.
                Err(failure) if failure.is_violation() && name != "pdf-generator" => {
                    return Err(failure);
                }
                Err(_) => {}
            }
        }
        let applied = self.applied()?;
        let lacks_image = |server: &Server| {
            applied.without_program.iter().any(|without| without.owner == server.workload)
        };
        let rank = |server: &Server| {
            (lacks_image(server), server.is_example, server.kind == ServerKind::PdfGenerator)
        };
        let Some(best) = all.iter().map(rank).min() else {
            return self.find_server(SERVERS[0].0).map(|server| (vec![server], Vec::new()));
        };
        Ok(all.into_iter().partition(|server| rank(server) == best))
    }

    /// One pod only: another one could answer from its memory for a pod that has lost its tenants.
    pub(super) fn with_one_replica(&self, server: &Server) -> Step<Object> {
        let workload = self.set()?.get(&server.workload).cloned();
        let mut workload = workload
            .ok_or_else(|| Failure::broken(format!("{} is not in its set", server.workload)))?;
        if matches!(workload.kind(), "Deployment" | "StatefulSet") {
            workload.json["spec"]["replicas"] = json!(1);
        }
        Ok(workload)
    }

    async fn start_server(&mut self, server: &Server) -> Step {
        self.has_a_program(&server.workload, "mcp-server")?;
        self.evidence().secret(PASSWORD);
        let ServerConfig { headers, register, call, environment, .. } = &server.config;
        headers.iter().for_each(|(name, value)| self.evidence().secrets_of_header(name, value));
        let values = Values::unreachable(server.kind, "tenant");
        self.evidence().secrets_of(
            &[&register.arguments, &call.arguments, environment]
                .into_iter()
                .map(|map| values.fill(map))
                .collect(),
        );
        self.target().await?.apply(&[self.with_one_replica(server)?]).await?;
        Ok(())
    }

    /// Starts the server with this name if its own image is available, and returns whether it
    /// crashes.
    pub(super) async fn crashes(&mut self, name: &str) -> Step<bool> {
        let server = self.find_server(name)?;
        if server.is_example
            || self
                .applied()?
                .without_program
                .iter()
                .any(|without| without.owner == server.workload)
        {
            return Ok(false);
        }
        self.start_server(&server).await?;
        match self.ready_pod(&server, None).await {
            Err(failure) if failure.is_violation() => Ok(true),
            started => started.map(|_| false),
        }
    }

    /// Waits until the server has one pod, which is ready and is not the one with the uid
    /// `replaced`.
    pub(super) async fn ready_pod(
        &mut self,
        server: &Server,
        replaced: Option<&Value>,
    ) -> Step<Value> {
        // Docker sends requests to an unhealthy container too.
        let is_compose = self.set()?.get(&server.workload).is_some_and(Object::is_of_compose);
        let is_ready =
            |pod: &Value| holds(pod, "Ready") || is_compose && pod["status"]["phase"] == "Running";
        let is_new =
            |pod: &Value| !is_terminating(pod) && replaced != Some(&pod["metadata"]["uid"]);
        let is_done = |pods: &[Value], _| Ok(matches!(pods, [pod] if is_ready(pod) && is_new(pod)));
        Ok(self.await_pods(&server.workload, is_done).await?.remove(0))
    }

    pub(super) async fn server_container(&mut self, server: &Server) -> Step<ContainerRef> {
        Ok(container_in(&self.ready_pod(server, None).await?, &server.container))
    }
}

/// The servers that a step's name stands for. They are started at their first use, and answer when
/// this returns.
pub(super) async fn running_servers(world: &mut World, name: &str) -> Step<Vec<Server>> {
    let (mut servers, others) = if name == EACH {
        world.stage.testable_servers()?
    } else {
        (vec![world.stage.find_server(name)?], Vec::new())
    };
    for other in others.iter().filter(|server| server.kind != ServerKind::PdfGenerator) {
        world.not_asked(
            other.to_string(),
            "is not tested: its image is not available; add it with `redis-conformance images \
             load FILE`",
        );
    }
    for server in servers
        .iter()
        .filter(|server| !world.state.get::<Register>().servers.contains_key(&server.name))
    {
        if !server.is_example
            && world.state.get::<Register>().from_template.as_ref() == Some(&server.workload)
        {
            let reason = "the template has a new server's manifests, but not its program";
            return Err(Failure::unsupported(
                Capability::Program(server.workload.name.clone()),
                reason,
            ));
        }
        world.stage.start_server(server).await?;
    }
    for server in &mut servers {
        // Its crash is one fault, which the step about `REDIS_PORT` reports.
        let doubt = world
            .stage
            .injected_port(&server.workload)?
            .filter(|_| !server.is_example)
            .map(|(text, _)| text);
        world.stage.ready_pod(server, None).await.map_err(|failure| failure.unless(doubt))?;
        if let Some(known) = world.state.get::<Register>().servers.get(&server.name) {
            *server = known.clone();
            list_tools(world, server).await?.map_err(|(_, reason)| {
                server
                    .violation(format!("{server} rejects its clients: {reason}"))
                    .titled(&format!("{server} rejects its clients"))
            })?;
        } else {
            find_endpoint(world, server).await?;
            world.state.get_mut::<Register>().servers.insert(server.name.clone(), server.clone());
        }
    }
    Ok(servers)
}

/// Completes the server's URL with the path at which it lists its tools.
async fn find_endpoint(world: &mut World, server: &mut Server) -> Step {
    let paths = server.config.path.clone().map_or_else(
        || vec!["/mcp".into(), format!("/{}/mcp", server.name), "/".into()],
        |path| vec![path],
    );
    let origin = server.endpoint.url.clone();
    for path in &paths {
        server.endpoint.url = format!("{origin}/{}", path.trim_start_matches('/'));
        let (header, reason) = match list_tools(world, server).await? {
            Ok(tools) => {
                server.tools = tools;
                return Ok(());
            }
            Err((401 | 403, reason)) => ("  Authorization: Bearer TOKEN", reason),
            Err((421, reason)) => ("  Host: mcp.example.com", reason),
            Err(_) => continue,
        };
        return Err(server.needs_config(
            &format!("rejects the test client ({reason})"),
            vec!["headers:".into(), header.into()],
        ));
    }
    Err(server.needs_config(
        &format!("does not speak MCP's Streamable HTTP at {}", paths.join(" or ")),
        vec!["path: /PATH".into()],
    ))
}

/// Waits for an answer through the Service, which learns of a ready pod a moment later. The inner
/// error is a rejection.
async fn list_tools(world: &mut World, server: &Server) -> Step<Result<Vec<Tool>, (u16, String)>> {
    let client = world.client().await?;
    let wait = Until::within(world.stage.default_timeout()).every(Duration::from_millis(100));
    let answer = wait.met::<_, Failure, _>(format!("{server} to answer"), || async {
        Ok(match client.list_tools(&server.endpoint).await? {
            Listed::Tools(tools) => Look::Ready(Ok(tools)),
            Listed::Rejected { status, reason } => Look::Ready(Err((status, reason))),
            Listed::Unreached(reason) => Look::NotYet(reason),
        })
    });
    world.stage.while_these_start(std::slice::from_ref(&server.workload), answer).await
}
