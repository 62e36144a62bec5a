//! Steps about the environment variables by which MCP (Model Context Protocol) servers find Redis.
//!
//! For a Service named `redis`, Kubernetes sets `REDIS_PORT=tcp://…` in each pod of the namespace
//! (a "service link"). A server that expects a number there may crash.

use super::{
    server::start_and_detect_crash,
    service_link::{InjectedPort, injected_port},
};
use crate::mcp::workloads::{DOCUMENTED_SERVERS, configured_servers};
use cucumber::{given, then};
use redis_conformance_manifest::{Container, ManifestSet, Workload, json::list};
use redis_conformance_plan::spec::declare;
use redis_conformance_scenario::steps::{
    Failure, StepResult, World, stage::variants::edit::upsert_by_name,
};
use serde_json::{Value, json};
use std::sync::Arc;

/// The name by which the system's own manifests are loaded, and not a variant such as an overlay.
const OWN_MANIFESTS: &str = ".";

/// Returns the containers of a pod spec, without its init containers.
pub(super) fn containers_mut(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    spec["containers"].as_array_mut().into_iter().flatten()
}

/// Kubernetes sets it to `tcp://…` for a Service named `redis`. A server that gets it and crashes
/// is a violation, any other a warning. Fix: Set `REDIS_PORT` for the server, or
/// `enableServiceLinks: false` for its pod.
#[then("no server depends on the default of REDIS_PORT")]
async fn no_server_gets_the_injected_port(world: &mut World) -> StepResult {
    let servers = configured_servers(&world.stage)?;
    let mut failures = Vec::new();
    for server in servers.iter().filter(|server| server.database.is_some()) {
        let key = server.workload.key();
        let Some(InjectedPort { message, place }) = injected_port(&world.stage, &key)? else {
            continue;
        };
        // Prefer the name that the design documents give the server on this port, such as `minio`.
        let documented =
            DOCUMENTED_SERVERS.iter().find(|documented| server.ports.contains(&documented.port));
        let name = match documented {
            Some(documented) => documented.name,
            None => server.workload.name(),
        };

        if start_and_detect_crash(&mut world.stage, name).await? {
            let title = format!("the {name} server crashes on the REDIS_PORT that Kubernetes sets");
            let failure = Failure::violated_at(place, format!("the server crashes: {message}"));
            failures.push(failure.titled(&title));
        } else {
            let title =
                format!("Kubernetes gives the {name} server a REDIS_PORT that is no number");
            world.warn(Failure::violated_at(place, message).titled(&title))?;
        }
    }
    Failure::all(failures)
}

/// Applies the manifests after removing variables from each server and changing its pod spec. Then
/// waits until Redis is ready.
async fn apply_with_changes(
    world: &mut World,
    removed_variables: &[&str],
    change_pod_spec: impl Fn(&mut Value),
) -> StepResult {
    let original_set = world.stage.set()?;
    let mut changed_set = original_set.as_ref().clone();
    for server in configured_servers(&world.stage)? {
        let Some(workload) = Workload::of(&server.workload) else { continue };
        let key = server.workload.key();
        let Some(object) = changed_set.objects.iter_mut().find(|object| object.key() == key) else {
            continue;
        };

        if !removed_variables.is_empty() {
            for container in workload.containers().filter(|container| !container.init) {
                if let Some(container_json) = object.json.pointer_mut(&container.pointer) {
                    container_json["env"] =
                        env_without(&original_set, &container, removed_variables);
                    container_json["envFrom"] = json!([]);
                }
            }
        }
        if let Some(pod_spec) = object.json.pointer_mut("/spec/template/spec") {
            change_pod_spec(pod_spec);
        }
    }

    world.stage.replace_set(Arc::new(changed_set.clone()));
    world.stage.apply(&changed_set.objects).await?;
    // Without a timeout, the wait lasts as long as the manifests allow.
    world.await_redis_ready(/* timeout */ None).await
}

/// Returns an `env` list that replaces the container's `env` and `envFrom`, without the removed
/// variables.
///
/// Redis may use the same ConfigMap or Secret as the server, so the variables cannot be removed
/// there. Instead, each variable from `envFrom` becomes an `env` entry that refers to a single key.
fn env_without(set: &ManifestSet, container: &Container<'_>, removed_variables: &[&str]) -> Value {
    let own_entries = list(container.json, "/env");

    let mut entries = Vec::new();
    for variable in set.environment(container) {
        let is_own = own_entries.iter().any(|entry| entry["name"] == variable.name);
        if !is_own && let Some((source, key)) = &variable.source {
            let reference =
                if source.kind == "Secret" { "secretKeyRef" } else { "configMapKeyRef" };
            entries.push(json!({
                "name": variable.name,
                "valueFrom": { reference: { "name": source.name, "key": key } },
            }));
        }
    }
    entries.extend_from_slice(own_entries);

    for name in removed_variables {
        entries.retain(|entry| entry["name"] != *name);
    }
    Value::Array(entries)
}

/// Whether Kubernetes gives a pod variables for each Service: its `enableServiceLinks`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ServiceLinkMode {
    Enabled,
    Disabled,
}

/// Applies the manifests, after removing from the servers each Redis variable whose default fits
/// this Redis. By default, a server connects to `redis:6379` without a password.
async fn apply_with_defaults(world: &mut World, service_links: ServiceLinkMode) -> StepResult {
    world.stage.load_set(OWN_MANIFESTS).await?;
    let redis = world.stage.redis()?.role;
    let service = redis.server.services.iter().find(|service| service.key.name == "redis");

    let mut removed = Vec::new();
    if let Some(service) = service {
        removed.push("REDIS_HOST");
        if service.port == 6379 {
            removed.push("REDIS_PORT");
        }
    }
    removed.push("REDIS_DB");
    if redis.password.is_none() {
        removed.push("REDIS_PASSWORD");
    }
    world.stage.note(format!("the servers run without {}", removed.join(", ")));

    let has_links = service_links == ServiceLinkMode::Enabled;
    apply_with_changes(world, &removed, |spec| spec["enableServiceLinks"] = json!(has_links)).await
}

declare!(servers_have_no_settings: StartsRedis);
/// Starts the servers without `REDIS_HOST`, `REDIS_PORT`, `REDIS_DB` and `REDIS_PASSWORD`, as far
/// as the defaults fit this Redis.
#[given("Redis runs and the servers have no Redis settings")]
async fn servers_have_no_settings(world: &mut World) -> StepResult {
    apply_with_defaults(world, ServiceLinkMode::Disabled).await
}

declare!(servers_have_the_variables_of_kubernetes: StartsRedis);
/// Removes the servers' own settings for Redis. Only the variables that Kubernetes adds for each
/// Service are left.
#[given("Redis runs and the servers have only the variables that Kubernetes sets")]
async fn servers_have_the_variables_of_kubernetes(world: &mut World) -> StepResult {
    apply_with_defaults(world, ServiceLinkMode::Enabled).await
}

declare!(servers_use_the_database: StartsRedis);
/// Sets `REDIS_DB` to this number in the manifests before it applies them.
#[given(expr = "Redis runs and the servers are set to use database {int}")]
async fn servers_use_the_database(world: &mut World, number: u64) -> StepResult {
    world.stage.load_set(OWN_MANIFESTS).await?;
    let variable = json!({ "name": "REDIS_DB", "value": number.to_string() });
    apply_with_changes(world, &[], |spec| set_in_all_containers(spec, &variable)).await
}

/// Adds or replaces an `env` entry in each container of a pod spec.
fn set_in_all_containers(spec: &mut Value, variable: &Value) {
    for container in containers_mut(spec) {
        upsert_by_name(&mut container["env"], variable.clone());
    }
}
