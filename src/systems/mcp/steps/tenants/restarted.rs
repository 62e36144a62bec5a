//! A server is restarted, or runs while Redis does not.

use super::{
    Register, Server,
    answer::{as_text, scalars},
    environment::containers,
    server::needs_config,
    tools::Purpose,
};
use crate::{
    base::wait::Look,
    manifest::{Object, words},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World, faults,
        stage::{live::pods_of, variants::edit::put},
        survival::workers,
    },
    survival::{fault, fault::Deletion},
    systems::mcp::steps::tenants::{backend, server},
    targets::{Kill, Target},
};
use cucumber::when;
use serde_json::{Map, Value, json};

/// Restarts each server with these additional variables, and waits until only its new pod runs.
async fn roll_out_servers(world: &mut World, changes: Vec<(Server, Map<String, Value>)>) -> Step {
    let (target, mut old) = (world.stage.target().await?, Vec::new());
    for (server, variables) in changes {
        let uid = world.stage.ready_pod(&server, None).await?["metadata"]["uid"].take();
        faults::a_fault_begins(world, &format!("{} is rolled out", server.workload.name));
        if variables.is_empty() {
            let template =
                json!({ "metadata": { "annotations": { "redis-conformance/restarted": uid } } });
            target.patch(&server.workload, &json!({ "spec": { "template": template } })).await?;
        } else {
            // Not a patch: only `apply` gives host names the namespaces that they have on a
            // cluster.
            let mut workload = world.stage.with_one_replica(&server)?;
            let template = &mut workload.json["spec"]["template"];
            template["metadata"]["annotations"]["redis-conformance/reconfigured"] = uid.clone();
            for container in containers(&mut template["spec"])
                .filter(|container| container["name"] == server.container)
            {
                variables.iter().for_each(|(name, value)| {
                    put(&mut container["env"], json!({ "name": name, "value": as_text(value) }));
                });
            }
            target.apply(&[workload]).await?;
        }
        old.push((server, uid));
    }
    for (server, uid) in &old {
        world.stage.ready_pod(server, Some(uid)).await?;
    }
    Ok(())
}

declare!(the_server_is_rolled_out: InjectsFault);
/// Restarts an MCP server as `kubectl rollout restart` does and waits until only new pods run.
#[when(expr = "the {string} server is rolled out")]
async fn the_server_is_rolled_out(world: &mut World, server: String) -> Step {
    let servers = server::running_servers(world, &server).await?;
    roll_out_servers(world, servers.into_iter().map(|server| (server, Map::new())).collect()).await
}

declare!(the_server_is_deleted: InjectsFault);
/// Deletes the pod of an MCP server as `kubectl delete pod` does. A new pod replaces it.
#[when(expr = "the {string} server is deleted")]
async fn the_server_is_deleted(world: &mut World, server: String) -> Step {
    for server in server::running_servers(world, &server).await? {
        let pod = world.stage.ready_pod(&server, None).await?;
        faults::a_fault_begins(world, &format!("the {} MCP server is deleted", server.name));
        fault::delete_pod(world.stage.target().await?.as_ref(), &pod, Deletion::InOrder).await?;
    }
    Ok(())
}

declare!(the_server_is_killed: InjectsFault);
/// Sends SIGKILL to an MCP server. The container restarts in the same pod.
#[when(expr = "the {string} server is killed")]
async fn the_server_is_killed(world: &mut World, server: String) -> Step {
    for server in server::running_servers(world, &server).await? {
        let container = world.stage.server_container(&server).await?;
        faults::a_fault_begins(world, &format!("{container} is killed"));
        fault::kill_container(world.stage.target().await?.as_ref(), &container, Kill::Kill).await?;
    }
    Ok(())
}

declare!(the_server_is_restarted: InjectsFault);
/// Ends an MCP server by SIGTERM, as `docker compose restart` does. The container restarts in the
/// same pod.
#[when(expr = "the {string} server is restarted")]
async fn the_server_is_restarted(world: &mut World, server: String) -> Step {
    for server in server::running_servers(world, &server).await? {
        let container = world.stage.server_container(&server).await?;
        faults::a_fault_begins(world, &format!("{container} is restarted"));
        let target = world.stage.target().await?;
        if world.stage.set()?.get(&server.workload).is_some_and(Object::is_of_compose) {
            fault::order_restart(target.as_ref(), &container).await?;
        }
        fault::terminate_container(target.as_ref(), &container, world.stage.grace()?).await?;
    }
    Ok(())
}

/// Asks for the variables that define a tenant, and suggests one for each argument of the
/// registration.
pub(super) fn unknown_environment(servers: &[Server]) -> Step<Failure> {
    let variable = |name: &str| words(name).join("_").to_uppercase();
    let mut sections = Vec::new();
    for server in servers.iter().filter(|server| server.config.environment.is_empty()) {
        let arguments = server.invocation(Purpose::Register)?.arguments.into();
        let settings =
            scalars("", &arguments).into_iter().filter(|(_, value)| **value != "{tenant}");
        let lines = settings.map(|(name, value)| {
            format!("  {}_TENANT_{{TENANT}}_{}: {value}", variable(&server.name), variable(name))
        });
        sections.push((server, std::iter::once("environment:".to_owned()).chain(lines).collect()));
    }
    Ok(needs_config(
        "the documents do not say which environment variables define a tenant",
        &sections,
    ))
}

declare!(the_server_has_a_tenant_in_its_environment: InjectsFault, StartsBackend);
/// Adds a tenant to the server's environment, as `mcp.SERVER.environment` in the config file says,
/// and waits for the new pod.
#[when(expr = "the {string} server is rolled out with the tenant {string} in its environment, \
               with the text {string}")]
async fn the_server_has_a_tenant_in_its_environment(
    world: &mut World,
    server: String,
    tenant: String,
    text: String,
) -> Step {
    let (servers, mut changes) = (server::running_servers(world, &server).await?, Vec::new());
    for server in &servers {
        let mut templates = server.config.environment.clone();
        if templates.is_empty() {
            // Servers that are modelled on our example have this tool, and read `TENANTS`.
            if !server.tools.iter().any(|tool| tool.name == "list_tenants") {
                return Err(unknown_environment(&servers)?);
            }
            templates = Map::from_iter([(
                "TENANTS".to_owned(),
                json!([server.invocation(Purpose::Register)?.arguments]),
            )]);
            world
                .state
                .get_mut::<Register>()
                .in_guessed_variable
                .extend((!server.is_example).then(|| server.tenant_key(&tenant)));
        }
        let variables =
            backend::tenant_values(world, server, &tenant, Some(&text)).await?.fill(&templates);
        changes.push((server.clone(), variables));
    }
    match roll_out_servers(world, changes).await {
        Err(failure)
            if failure.is_violation()
                && !world.state.get::<Register>().in_guessed_variable.is_empty() =>
        {
            Err(unknown_environment(&servers)?)
        }
        result => result,
    }
}

declare!(redis_is_scaled_to_zero: InjectsFault);
/// Scales Redis to zero replicas and waits until its pod is gone.
#[when("Redis is scaled to zero")]
async fn redis_is_scaled_to_zero(world: &mut World) -> Step {
    Box::pin(workers::watch_listeners(world)).await?;
    let (target, redis) = (world.stage.target().await?, world.stage.redis()?);
    for server in world.state.get::<Register>().servers.clone().values() {
        let container = world.stage.server_container(server).await?;
        let length = target.logs(&container, false).await?.len();
        world.state.get_mut::<Register>().log_lengths.insert(container, length);
    }
    faults::a_fault_begins(world, "Redis is scaled to nothing");
    target.patch(&redis.workload, &json!({ "spec": { "replicas": 0 } })).await?;
    let is_gone = async |target: &dyn Target| {
        let pods = pods_of(target, &redis.workload).await?;
        Ok(if pods.is_empty() {
            Look::Ready(())
        } else {
            Look::NotYet(format!("{} pods", pods.len()))
        })
    };
    world
        .stage
        .watch(
            world.stage.grace()? + world.stage.default_timeout(),
            "no pod of Redis".into(),
            is_gone,
        )
        .await
}

declare!(redis_is_scaled_up_again: MayAddPods);
/// Scales Redis back to one replica and waits until it is ready.
#[when("Redis is scaled up again")]
async fn redis_is_scaled_up_again(world: &mut World) -> Step {
    world
        .stage
        .target()
        .await?
        .patch(&world.stage.redis()?.workload, &json!({ "spec": { "replicas": 1 } }))
        .await?;
    faults::record_healing_of_redis(world, std::time::Instant::now());
    world.redis_becomes_ready(None).await?;
    faults::a_fault_is_healed(world, "Redis is scaled up again");
    Ok(())
}
