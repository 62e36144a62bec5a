//! Cucumber steps that restart an MCP (Model Context Protocol) server in various ways, or stop
//! Redis while the server keeps running.
//!
//! Such a server stores its tenants in Redis, and later steps check that they survive.

use super::{
    TenantServer, TenantsState,
    answer::{as_text, scalars},
    backend::prepare_tenant,
    environment::containers_mut,
    server::{
        await_ready_pod, await_server_container, ensure_servers_run, skip_until_configured,
        with_one_replica,
    },
    tools::ToolPurpose,
};
use cucumber::when;
use redis_conformance_base::wait::Look;
use redis_conformance_manifest::{ObjectKey, words};
use redis_conformance_plan::spec::declare;
use redis_conformance_scenario::steps::{
    Failure, StepResult, World, faults,
    stage::{live::pods_of, variants::edit::upsert_by_name},
    survival::workers,
};
use redis_conformance_survival::{fault, fault::Deletion};
use redis_conformance_target::{Kill, Target};
use serde_json::{Map, Value, json};

/// A server to restart, and the environment variables to add to it.
struct ServerRollout {
    server: TenantServer,
    variables: Map<String, Value>,
}

/// Starts all rollouts, and then waits until each server has only its new pod.
async fn roll_out_servers(world: &mut World, rollouts: &[ServerRollout]) -> StepResult {
    let target = world.stage.target().await?;

    let mut replaced_pods = Vec::new();
    for ServerRollout { server, variables } in rollouts {
        let pod = await_ready_pod(&mut world.stage, server, /* replaced_uid */ None).await?;
        let old_uid = pod["metadata"]["uid"].clone();
        faults::record_fault_start(world, &format!("{} is rolled out", server.workload.name));

        // Both branches write the old pod's uid into an annotation. That changes the pod template
        // each time, which starts a rollout.
        if variables.is_empty() {
            let annotations = json!({ "redis-conformance/restarted": old_uid });
            let template = json!({ "metadata": { "annotations": annotations } });
            target.patch(&server.workload, &json!({ "spec": { "template": template } })).await?;
        } else {
            // A patch would not do here. A variable may hold a host name such as `database.mcp`. On
            // a real cluster the run uses a namespace of its own in place of `mcp`, and only
            // `apply` translates such names.
            let mut workload = with_one_replica(&world.stage, server)?;
            let template = &mut workload.json["spec"]["template"];
            template["metadata"]["annotations"]["redis-conformance/reconfigured"] = old_uid.clone();
            set_variables(&mut template["spec"], &server.container, variables);
            target.apply(&[workload]).await?;
        }
        replaced_pods.push((server, old_uid));
    }

    for (server, old_uid) in replaced_pods {
        await_ready_pod(&mut world.stage, server, Some(&old_uid)).await?;
    }
    Ok(())
}

/// Adds or replaces environment variables in one container of a pod spec.
fn set_variables(pod_spec: &mut Value, container_name: &str, variables: &Map<String, Value>) {
    for container in
        containers_mut(pod_spec).filter(|container| container["name"] == container_name)
    {
        for (name, value) in variables {
            upsert_by_name(&mut container["env"], json!({ "name": name, "value": as_text(value) }));
        }
    }
}

declare!(the_server_is_rolled_out: InjectsFault);
/// Restarts an MCP server as `kubectl rollout restart` does and waits until only new pods run.
#[when(expr = "the {string} server is rolled out")]
async fn the_server_is_rolled_out(world: &mut World, server_name: String) -> StepResult {
    let servers = ensure_servers_run(world, &server_name).await?;
    let rollouts: Vec<ServerRollout> =
        servers.into_iter().map(|server| ServerRollout { server, variables: Map::new() }).collect();
    roll_out_servers(world, &rollouts).await
}

declare!(the_server_is_deleted: InjectsFault);
/// Deletes the pod of an MCP server as `kubectl delete pod` does. A new pod replaces it.
#[when(expr = "the {string} server is deleted")]
async fn the_server_is_deleted(world: &mut World, server_name: String) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let pod = await_ready_pod(&mut world.stage, &server, /* replaced_uid */ None).await?;
        faults::record_fault_start(world, &format!("the {} MCP server is deleted", server.name));
        let target = world.stage.target().await?;
        fault::delete_pod(target.as_ref(), &pod, Deletion::InOrder).await?;
    }
    Ok(())
}

declare!(the_server_is_killed: InjectsFault, KillsApplication);
/// Sends SIGKILL to an MCP server. The container restarts in the same pod.
#[when(expr = "the {string} server is killed")]
async fn the_server_is_killed(world: &mut World, server_name: String) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let container = await_server_container(&mut world.stage, &server).await?;
        faults::record_fault_start(world, &format!("{container} is killed"));
        let target = world.stage.target().await?;
        fault::kill_container(target.as_ref(), &container, Kill::Kill).await?;
    }
    Ok(())
}

declare!(the_server_is_restarted: InjectsFault);
/// Ends an MCP server by SIGTERM, as `docker compose restart` does. The container restarts in the
/// same pod.
#[when(expr = "the {string} server is restarted")]
async fn the_server_is_restarted(world: &mut World, server_name: String) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let container = await_server_container(&mut world.stage, &server).await?;
        faults::record_fault_start(world, &format!("{container} is restarted"));

        let target = world.stage.target().await?;
        if world.stage.set()?.platform().restarts_in_place {
            // With `restart: no`, the container would stay stopped after SIGTERM, while
            // `docker compose restart` always starts it again.
            fault::restart_after_next_exit(target.as_ref(), &container).await?;
        }
        fault::terminate_container(target.as_ref(), &container, world.stage.redis_grace_period()?)
            .await?;
    }
    Ok(())
}

/// Returns the failure that skips the scenario until the config file says which environment
/// variables define a tenant.
pub(super) fn needs_tenant_variables_failure(servers: &[TenantServer]) -> StepResult<Failure> {
    let mut sections = Vec::new();
    for server in servers.iter().filter(|server| server.config.environment.is_empty()) {
        sections.push((server, suggested_environment(server)?));
    }
    Ok(skip_until_configured(
        "the documents do not say which environment variables define a tenant",
        &sections,
    ))
}

/// Returns lines for the config file that suggest an environment variable for each argument of the
/// tool that registers a tenant.
fn suggested_environment(server: &TenantServer) -> StepResult<Vec<String>> {
    let arguments = Value::Object(server.invocation(ToolPurpose::Register)?.arguments);
    let prefix = upper_snake_case(&server.name);

    let mut lines = vec!["environment:".to_owned()];
    for (name, value) in scalars(&arguments) {
        // The tenant's id needs no variable of its own, because it is part of each variable's name.
        if *value != "{tenant}" {
            lines.push(format!("  {prefix}_TENANT_{{TENANT}}_{}: {value}", upper_snake_case(name)));
        }
    }
    Ok(lines)
}

fn upper_snake_case(name: &str) -> String {
    words(name).join("_").to_uppercase()
}

declare!(the_server_has_a_tenant_in_its_environment: InjectsFault, StartsBackend);
/// Adds a tenant to the server's environment, as `mcp.SERVER.environment` in the config file says,
/// and waits for the new pod.
#[when(expr = "the {string} server is rolled out with the tenant {string} in its environment, \
               with the text {string}")]
async fn the_server_has_a_tenant_in_its_environment(
    world: &mut World,
    server_name: String,
    tenant: String,
    text: String,
) -> StepResult {
    let servers = ensure_servers_run(world, &server_name).await?;

    let mut rollouts = Vec::new();
    for server in &servers {
        let mut templates = server.config.environment.clone();
        if templates.is_empty() {
            // The config file names no variables. Servers that are modelled on this crate's example
            // server have the tool `list_tenants`, and read the variable `TENANTS`.
            if !server.tools.iter().any(|tool| tool.name == "list_tenants") {
                return Err(needs_tenant_variables_failure(&servers)?);
            }
            let arguments = server.invocation(ToolPurpose::Register)?.arguments;
            templates.insert("TENANTS".to_owned(), json!([arguments]));
            // Only for the example server itself is that variable certain.
            if !server.is_example {
                let key = server.tenant_key(&tenant);
                world.state.get_mut::<TenantsState>().in_guessed_variable.push(key);
            }
        }

        let values = prepare_tenant(world, server, &tenant, Some(&text)).await?;
        rollouts.push(ServerRollout { server: server.clone(), variables: values.fill(&templates) });
    }

    let result = roll_out_servers(world, &rollouts).await;

    // A server is not to blame if it fails to start with a variable that was only a guess.
    let has_guessed = !world.state.get::<TenantsState>().in_guessed_variable.is_empty();
    if has_guessed && result.as_ref().is_err_and(Failure::is_violation) {
        return Err(needs_tenant_variables_failure(&servers)?);
    }
    result
}

declare!(redis_is_scaled_to_zero: InjectsFault);
/// Scales Redis to zero replicas and waits until its pod is gone.
#[when("Redis is scaled to zero")]
async fn redis_is_scaled_to_zero(world: &mut World) -> StepResult {
    // A later step may check that an application still listens to Redis as it did before the fault,
    // so record that state now.
    Box::pin(workers::watch_listeners(world)).await?;
    let target = world.stage.target().await?;
    let redis = world.stage.redis()?;
    record_log_lengths(world, target.as_ref()).await?;

    faults::record_fault_start(world, "Redis is scaled to nothing");
    target.patch(&redis.workload, &json!({ "spec": { "replicas": 0 } })).await?;

    let timeout = world.stage.redis_grace_period()? + world.stage.default_timeout();
    let poll = async |target: &dyn Target| poll_for_no_pods(target, &redis.workload).await;
    world.stage.watch(timeout, "no pod of Redis".into(), poll).await
}

/// Records how long each running server's log is, so that a later step reads only the new lines.
async fn record_log_lengths(world: &mut World, target: &dyn Target) -> StepResult {
    let servers = world.state.get::<TenantsState>().servers.clone();
    for server in servers.values() {
        let container = await_server_container(&mut world.stage, server).await?;
        let from_previous_instance = false;
        let length = target.logs(&container, from_previous_instance).await?.len();
        world.state.get_mut::<TenantsState>().log_lengths.insert(container, length);
    }
    Ok(())
}

async fn poll_for_no_pods(target: &dyn Target, workload: &ObjectKey) -> StepResult<Look<()>> {
    let pods = pods_of(target, workload).await?;
    if pods.is_empty() {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet(format!("{} pods", pods.len())))
    }
}

declare!(redis_is_scaled_up_again: MayAddPods);
/// Scales Redis back to one replica and waits until it is ready.
#[when("Redis is scaled up again")]
async fn redis_is_scaled_up_again(world: &mut World) -> StepResult {
    let target = world.stage.target().await?;
    let redis = world.stage.redis()?;
    target.patch(&redis.workload, &json!({ "spec": { "replicas": 1 } })).await?;

    // The recovery of Redis is timed from now. The event for the report follows once it is ready.
    faults::restart_recovery_clock(world, std::time::Instant::now());
    world.await_redis_ready(/* timeout */ None).await?;
    faults::record_healing_step(world, "Redis is scaled up again");
    Ok(())
}
