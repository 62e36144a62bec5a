//! Resolves the names of workloads and Services in steps: `shop`, `store/shop`, `deployment/shop`,
//! `shop:http`.
//!
//! A name that cannot be resolved says nothing about the manifests. So it gives
//! [`Failure::broken`], which makes the step inconclusive.

use crate::steps::{Failure, StepResult};
use redis_conformance_manifest::{
    ManifestSet, Object, Roles, Workload,
    json::{list, text},
};

/// The JSON pointer, within a pod template, to the annotation that names the default container.
const DEFAULT_CONTAINER_POINTER: &str =
    "/metadata/annotations/kubectl.kubernetes.io~1default-container";
/// How many objects an error message lists at most.
const MAX_LISTED: usize = 10;

/// Resolves `NAME` or `NAME:CONTAINER` to a workload and the name of one of its containers. The
/// default container is the one that `kubectl exec` would choose.
pub(in crate::steps) fn workload<'s>(
    set: &'s ManifestSet,
    name: &str,
) -> StepResult<(Workload<'s>, &'s str)> {
    let (workload_name, named_container) = name.split_once(':').unwrap_or((name, ""));
    let candidates: Vec<&Object> = set.workloads().map(|workload| workload.object).collect();
    let object = find_unique("workload", workload_name, &candidates)?;
    let long_running = Workload::of(object).filter(Workload::lasts);
    let Some(workload) = long_running else {
        return Err(Failure::broken(format!("{} has no pods that keep running", object.key())));
    };

    // If the step names no container, an annotation may. If neither does, the name stays empty.
    let wanted_container = if named_container.is_empty() {
        text(&object.json, &format!("{}{DEFAULT_CONTAINER_POINTER}", workload.template))
    } else {
        named_container
    };
    let containers: Vec<&str> = workload
        .containers()
        .filter(|container| !container.init)
        .map(|container| container.name())
        .collect();

    let chosen = if wanted_container.is_empty() {
        containers.first().copied()
    } else {
        containers.iter().copied().find(|container| *container == wanted_container)
    };
    match chosen {
        Some(container) => Ok((workload, container)),
        None => Err(Failure::broken(format!(
            "{} has no container {wanted_container}; it has: {}",
            object.key(),
            containers.join(", ")
        ))),
    }
}

/// Resolves `NAME` or `NAME:PORT` to a Service and a port number. `PORT` is a number or a name, and
/// may be left out if the Service has only one port.
pub(in crate::steps) fn service<'s>(
    set: &'s ManifestSet,
    name: &str,
) -> StepResult<(&'s Object, u64)> {
    let (name, wanted_port) = name.split_once(':').unwrap_or((name, ""));
    let candidates: Vec<&Object> = set.of_kind("Service").collect();
    let service = find_unique("Service", name, &candidates)?;

    let mut all_ports = Vec::new();
    let mut matching_ports = Vec::new();
    for entry in list(&service.json, "/spec/ports") {
        let Some(port) = entry["port"].as_u64() else { continue };
        all_ports.push(port);
        if wanted_port.is_empty()
            || text(entry, "/name") == wanted_port
            || port.to_string() == wanted_port
        {
            matching_ports.push(port);
        }
    }
    if let [port] = matching_ports[..] {
        return Ok((service, port));
    }

    // The name of a headless Service resolves to its pods, so `shop:9090` works even if the Service
    // does not list that port. A Compose service is converted to such a Service.
    let is_headless = service.json["spec"]["clusterIP"] == "None";
    if is_headless && let Ok(port) = wanted_port.parse::<u64>() {
        return Ok((service, port));
    }

    let mut choices: Vec<String> =
        all_ports.iter().map(|number| format!("\"{name}:{number}\"")).collect();
    if choices.is_empty() {
        choices.push(format!("\"{name}:PORT\""));
    }
    Err(Failure::broken(format!("name one port of {}: {}", service.key(), choices.join(" or "))))
}

/// Returns the workload of this name that runs Redis.
pub(in crate::steps) fn redis<'s>(
    set: &'s ManifestSet,
    roles: &Roles,
    name: &str,
) -> StepResult<&'s Object> {
    let mut workloads: Vec<_> =
        roles.redis.iter().filter_map(|redis| set.get(&redis.server.id.workload)).collect();
    workloads.dedup_by_key(|workload| workload.key());
    find_unique("Redis", name, &workloads)
}

/// Returns the name of a claim template of the StatefulSet. `name` is either that of the template
/// (`data`) or that of a pod's claim (`data-redis-0`).
pub(in crate::steps) fn claim_template<'s>(
    stateful_set: &'s Object,
    name: &str,
) -> Option<&'s str> {
    let without_ordinal = match name.rsplit_once('-') {
        Some((stem, ordinal)) if ordinal.parse::<u32>().is_ok() => Some(stem),
        _ => None,
    };

    for claim in list(&stateful_set.json, "/spec/volumeClaimTemplates") {
        let template = text(claim, "/metadata/name");
        let claim_prefix = format!("{template}-{}", stateful_set.name());
        if name == template || without_ordinal == Some(claim_prefix.as_str()) {
            return Some(template);
        }
    }
    None
}

/// Returns the only candidate with this name, and fails if there is none or there are several.
/// `kind` names the kind of object in the error message.
pub(in crate::steps) fn find_unique<'s>(
    kind: &str,
    name: &str,
    candidates: &[&'s Object],
) -> StepResult<&'s Object> {
    let matching: Vec<&Object> =
        candidates.iter().copied().filter(|object| object.is_called(name)).collect();
    let message = match matching[..] {
        [object] => return Ok(object),
        [] if candidates.is_empty() => format!("the manifests have no {kind} {name}, and no other"),
        [] => format!("the manifests have no {kind} {name}; they have: {}", list_keys(candidates)),
        _ => format!(
            "{name} is ambiguous: {}; write NAMESPACE/NAME or KIND/NAME",
            list_keys(&matching)
        ),
    };
    Err(Failure::broken(message))
}

fn list_keys(objects: &[&Object]) -> String {
    let keys: Vec<String> =
        objects.iter().take(MAX_LISTED).map(|object| object.key().to_string()).collect();
    keys.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    const SET: &str = "
{apiVersion: v1, kind: Service, metadata: {name: shop, namespace: a}, spec: {ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: shop, namespace: b}, spec: {ports: [{port: 81, \
                       name: http}, {port: 82, name: admin}]}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: shop}, spec: {template: {spec: {containers: \
                       [{name: once}]}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: shop, annotations: {kubectl.kubernetes.io/default-container: web}}
spec: {containers: [{name: proxy}, {name: web}]}";

    #[rstest]
    #[case("a/shop", "Ok(80)")]
    #[case("b/shop:admin", "Ok(82)")]
    #[case("b/shop:81", "Ok(81)")]
    #[case("b/shop", "name one port")]
    #[case("a/shop:81", "name one port")]
    #[case("shop", "ambiguous")]
    #[case("", "they have: Service a/shop, Service b/shop")]
    fn a_name_means_one_port_of_one_service(#[case] name: &str, #[case] expected: &str) {
        let found = format!(
            "{:?}",
            service(&ManifestSet::parse(SET, "a.yaml").expect("manifests"), name)
                .map(|(_, port)| port)
        );
        assert!(found.contains(expected), "{found}");
    }

    #[rstest]
    #[case("pod/shop", "Ok(\"web\")")]
    #[case("default/Pod/shop:proxy", "Ok(\"proxy\")")]
    #[case("pod/shop:db", "it has: proxy, web")]
    #[case("job/shop", "no pods that keep running")]
    #[case("shop", "ambiguous")]
    fn a_name_means_one_container_of_one_workload(#[case] name: &str, #[case] expected: &str) {
        let found = format!(
            "{:?}",
            workload(&ManifestSet::parse(SET, "a.yaml").expect("manifests"), name)
                .map(|(_, container)| container)
        );
        assert!(found.contains(expected), "{found}");
    }
}
