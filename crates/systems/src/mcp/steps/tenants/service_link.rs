//! Finds the servers that get a wrong `REDIS_PORT` from the variables of a Service named `redis`.

use crate::mcp::workloads::environment_variable;
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place, Workload};
use redis_conformance_scenario::steps::{StepResult, stage::ScenarioStage};
use serde_json::json;

/// The finding that a server gets its `REDIS_PORT` from a service link.
pub(super) struct InjectedPort {
    pub(super) message: String,
    /// The server's `REDIS_HOST`, or else its pod spec.
    pub(super) place: Place,
}

/// Returns a finding if the server leaves `REDIS_PORT` to its default, and Kubernetes sets that
/// variable for a Service named `redis`.
pub(super) fn injected_port(
    stage: &ScenarioStage,
    server: &ObjectKey,
) -> StepResult<Option<InjectedPort>> {
    let set = stage.set()?;
    let Some(workload) = set.get(server).and_then(Workload::of) else { return Ok(None) };
    if !gets_redis_link(&set, &workload, &server.namespace) || sets_own_port(&set, &workload) {
        return Ok(None);
    }

    let message = format!(
        "Kubernetes gives {server} REDIS_PORT=tcp://…, not 6379; set REDIS_PORT or \
         enableServiceLinks: false"
    );
    let place = match environment_variable(&set, &workload, "REDIS_HOST") {
        Some((_, place)) => place,
        None => workload.object.place_of(&workload.pod_spec()),
    };
    Ok(Some(InjectedPort { message, place }))
}

/// Whether Kubernetes gives the workload's pods the variables of a Service named `redis` in this
/// namespace.
fn gets_redis_link(set: &ManifestSet, workload: &Workload<'_>, namespace: &str) -> bool {
    let key =
        ObjectKey { kind: "Service".into(), namespace: namespace.to_owned(), name: "redis".into() };
    let Some(service) = set.get(&key) else { return false };

    // A headless Service has no address, so Kubernetes sets no variables for it.
    let is_headless = service.str_at("/spec/clusterIP") == Some("None");
    let pointer = format!("{}/enableServiceLinks", workload.pod_spec());
    let links_are_off = workload.object.at(&pointer) == Some(&json!(false));
    !is_headless && !links_are_off
}

/// Whether any container of the workload has `REDIS_PORT` or `REDIS_URL`.
fn sets_own_port(set: &ManifestSet, workload: &Workload<'_>) -> bool {
    workload
        .containers()
        .flat_map(|container| set.environment(&container))
        .any(|variable| matches!(variable.name.as_str(), "REDIS_PORT" | "REDIS_URL"))
}
