//! Changes the environment variables by which servers find Redis.

use crate::{
    manifest::{ObjectKey, Place, Workload, json::list},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World,
        stage::{Stage, variants::edit::put},
    },
    systems::mcp::workloads::{SERVERS, variable},
};
use cucumber::{given, then};
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) fn containers(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    spec["containers"].as_array_mut().into_iter().flatten()
}

impl Stage {
    /// The problem of a server that leaves `REDIS_PORT` to its default, if Kubernetes sets that
    /// variable for a Service named `redis`.
    pub(super) fn injected_port(&self, server: &ObjectKey) -> Step<Option<(String, Place)>> {
        let set = self.set()?;
        let Some(workload) = set.get(server).and_then(Workload::of) else { return Ok(None) };
        let service = set.get(&ObjectKey {
            kind: "Service".into(),
            namespace: server.namespace.clone(),
            name: "redis".into(),
        });
        let has_address =
            service.is_some_and(|service| service.str_at("/spec/clusterIP") != Some("None"));
        let has_links = workload.object.at(&format!("{}/enableServiceLinks", workload.pod_spec()))
            != Some(&json!(false));
        let mut variables = workload.containers().flat_map(|container| set.environment(&container));
        if !has_address
            || !has_links
            || variables
                .any(|variable| ["REDIS_PORT", "REDIS_URL"].contains(&variable.name.as_str()))
        {
            return Ok(None);
        }
        let text = format!(
            "Kubernetes gives {server} REDIS_PORT=tcp://…, not 6379; set REDIS_PORT or \
             enableServiceLinks: false"
        );
        let host = variable(&set, &workload, "REDIS_HOST").map(|(_, place)| place);
        Ok(Some((text, host.unwrap_or_else(|| workload.object.place_of(&workload.pod_spec())))))
    }
}

/// Kubernetes sets it to `tcp://…` for a Service named `redis`. A server that gets it and crashes
/// is a violation, any other a warning. Fix: Set `REDIS_PORT` for the server, or
/// `enableServiceLinks: false` for its pod.
#[then("no server depends on the default of REDIS_PORT")]
async fn no_server_gets_the_injected_port(world: &mut World) -> Step {
    let mut failures = Vec::new();
    for server in world.stage.databases()?.iter().filter(|server| server.database.is_some()) {
        let Some((text, place)) = world.stage.injected_port(&server.workload.key())? else {
            continue;
        };
        let name = SERVERS
            .iter()
            .find(|(_, port, _)| server.ports.contains(port))
            .map_or(server.workload.name(), |(name, ..)| name);
        if world.stage.crashes(name).await? {
            failures.push(
                Failure::violated_at(place, format!("the server crashes: {text}")).titled(
                    &format!("the {name} server crashes on the REDIS_PORT that Kubernetes sets"),
                ),
            );
            continue;
        }
        world.warn(Failure::violated_at(place, text).titled(&format!(
            "Kubernetes gives the {name} server a REDIS_PORT that is no number"
        )))?;
    }
    Failure::all(failures)
}

/// Applies the manifests after removing variables from each server and changing its pod spec.
async fn run_with(world: &mut World, removed: &[&str], change: impl Fn(&mut Value)) -> Step {
    let original = world.stage.set()?;
    let mut set = original.as_ref().clone();
    for server in world.stage.databases()? {
        let Some(workload) = Workload::of(&server.workload) else { continue };
        let Some(object) =
            set.objects.iter_mut().find(|object| object.key() == server.workload.key())
        else {
            continue;
        };
        for container in
            workload.containers().filter(|container| !container.init && !removed.is_empty())
        {
            // Redis may use the same ConfigMap or Secret, so `envFrom` becomes references to single
            // keys.
            let own = list(container.json, "/env");
            let imported = original
                .environment(&container)
                .into_iter()
                .filter(|variable| own.iter().all(|own| own["name"] != variable.name));
            let imported = imported.filter_map(|variable| {
                let (source, key) = variable.source?;
                let reference = if source.kind == "Secret" { "secretKeyRef" } else { "configMapKeyRef" };
                Some(json!({ "name": variable.name, "valueFrom": { reference: { "name": source.name, "key": key } } }))
            });
            let kept = imported
                .chain(own.iter().cloned())
                .filter(|variable| !removed.iter().any(|name| variable["name"] == *name));
            if let Some(changed) = object.json.pointer_mut(&container.pointer) {
                (changed["env"], changed["envFrom"]) = (kept.collect(), json!([]));
            }
        }
        object.json.pointer_mut("/spec/template/spec").into_iter().for_each(&change);
    }
    world.stage.keep_set(Arc::new(set.clone()));
    world.stage.apply(&set.objects).await?;
    world.redis_becomes_ready(None).await
}

/// Removes each variable whose default fits this Redis.
async fn run_with_defaults(world: &mut World, service_links: bool) -> Step {
    world.stage.take_set(".").await?;
    let redis = world.stage.redis()?.role;
    let service = redis.server.services.iter().find(|service| service.key.name == "redis");
    let fits = [
        ("REDIS_HOST", service.is_some()),
        ("REDIS_PORT", service.is_some_and(|service| service.port == 6379)),
        ("REDIS_DB", true),
        ("REDIS_PASSWORD", redis.password.is_none()),
    ];
    let removed: Vec<&str> =
        fits.into_iter().filter(|(_, fits)| *fits).map(|(name, _)| name).collect();
    world.stage.note(format!("the servers run without {}", removed.join(", ")));
    run_with(world, &removed, |spec| spec["enableServiceLinks"] = json!(service_links)).await
}

declare!(servers_have_no_settings: StartsRedis);
/// Starts the servers without `REDIS_HOST`, `REDIS_PORT`, `REDIS_DB` and `REDIS_PASSWORD`, as far
/// as the defaults fit this Redis.
#[given("Redis runs and the servers have no Redis settings")]
async fn servers_have_no_settings(world: &mut World) -> Step {
    run_with_defaults(world, false).await
}

declare!(servers_have_the_variables_of_kubernetes: StartsRedis);
/// Removes the servers' own settings for Redis. Only the variables that Kubernetes adds for each
/// Service are left.
#[given("Redis runs and the servers have only the variables that Kubernetes sets")]
async fn servers_have_the_variables_of_kubernetes(world: &mut World) -> Step {
    run_with_defaults(world, true).await
}

declare!(servers_use_the_database: StartsRedis);
/// Sets `REDIS_DB` to this number in the manifests before it applies them.
#[given(expr = "Redis runs and the servers are set to use database {int}")]
async fn servers_use_the_database(world: &mut World, number: u64) -> Step {
    world.stage.take_set(".").await?;
    let variable = json!({ "name": "REDIS_DB", "value": number.to_string() });
    run_with(world, &[], |spec| {
        containers(spec).for_each(|container| put(&mut container["env"], variable.clone()));
    })
    .await
}
