//! Resolves the names of workloads and Services in steps: `shop`, `store/shop`, `deployment/shop`,
//! `shop:http`.

use crate::{
    manifest::{
        ManifestSet, Object, Roles, Workload,
        json::{list, text},
    },
    scenario::steps::{Failure, Step},
};

const DEFAULT_CONTAINER: &str = "/metadata/annotations/kubectl.kubernetes.io~1default-container";

/// The workload and the container that `NAME` or `NAME:CONTAINER` means. The default container is
/// that of `kubectl exec`.
pub(in crate::scenario::steps) fn workload<'s>(
    set: &'s ManifestSet,
    name: &str,
) -> Step<(Workload<'s>, &'s str)> {
    let (name, container) = name.split_once(':').unwrap_or((name, ""));
    let object = only(
        "workload",
        name,
        &set.workloads().map(|workload| workload.object).collect::<Vec<_>>(),
    )?;
    let workload = Workload::of(object).filter(Workload::lasts);
    let workload = workload.ok_or_else(|| {
        Failure::broken(format!("{} has no pods that keep running", object.key()))
    })?;
    let wanted = if container.is_empty() {
        text(&object.json, &format!("{}{DEFAULT_CONTAINER}", workload.template))
    } else {
        container
    };
    let all: Vec<&str> = workload
        .containers()
        .filter(|container| !container.init)
        .map(|container| container.name())
        .collect();
    match all.iter().find(|name| wanted.is_empty() || **name == wanted) {
        Some(container) => Ok((workload, container)),
        None => Err(Failure::broken(format!(
            "{} has no container {wanted}; it has: {}",
            object.key(),
            all.join(", ")
        ))),
    }
}

/// The Service and the port that `NAME` or `NAME:PORT` means.
pub(in crate::scenario::steps) fn service<'s>(
    set: &'s ManifestSet,
    name: &str,
) -> Step<(&'s Object, u64)> {
    let (name, wanted) = name.split_once(':').unwrap_or((name, ""));
    let service = only("Service", name, &set.of_kind("Service").collect::<Vec<_>>())?;
    let ports = list(&service.json, "/spec/ports")
        .iter()
        .filter_map(|port| Some((text(port, "/name"), port["port"].as_u64()?)));
    let matching = ports.clone().filter(|(name, number)| {
        wanted.is_empty() || *name == wanted || number.to_string() == wanted
    });
    if let [(_, port)] = matching.collect::<Vec<_>>()[..] {
        return Ok((service, port));
    }
    // The name of a headless Service, and so of a Compose service, leads to every port.
    if let Some(port) = wanted.parse().ok().filter(|_| service.json["spec"]["clusterIP"] == "None")
    {
        return Ok((service, port));
    }
    let mut all: Vec<String> = ports.map(|(_, number)| format!("\"{name}:{number}\"")).collect();
    if all.is_empty() {
        all.push(format!("\"{name}:PORT\""));
    }
    Err(Failure::broken(format!("name one port of {}: {}", service.key(), all.join(" or "))))
}

/// The workload of this name that runs Redis.
pub(in crate::scenario::steps) fn redis<'s>(
    set: &'s ManifestSet,
    roles: &Roles,
    name: &str,
) -> Step<&'s Object> {
    let mut workloads: Vec<_> =
        roles.redis.iter().filter_map(|redis| set.get(&redis.server.id.workload)).collect();
    workloads.dedup_by_key(|workload| workload.key());
    only("Redis", name, &workloads)
}

/// The claim template of a StatefulSet that a name means: its own, `data`, or that of a pod's
/// claim, `data-redis-0`.
pub(in crate::scenario::steps) fn claim_template<'s>(
    stateful_set: &'s Object,
    name: &str,
) -> Option<&'s str> {
    let stem = name
        .rsplit_once('-')
        .filter(|(_, ordinal)| ordinal.parse::<u32>().is_ok())
        .map(|(stem, _)| stem);
    let mut templates = list(&stateful_set.json, "/spec/volumeClaimTemplates")
        .iter()
        .map(|claim| text(claim, "/metadata/name"));
    templates.find(|template| {
        *template == name || stem == Some(&format!("{template}-{}", stateful_set.name()))
    })
}

pub(in crate::scenario::steps) fn only<'s>(
    what: &str,
    name: &str,
    all: &[&'s Object],
) -> Step<&'s Object> {
    let listed = |objects: &[&Object]| {
        objects
            .iter()
            .take(10)
            .map(|object| object.key().to_string())
            .collect::<Vec<_>>()
            .join(", ")
    };
    match &all.iter().copied().filter(|object| object.is_called(name)).collect::<Vec<_>>()[..] {
        [object] => Ok(object),
        [] if all.is_empty() => {
            Err(Failure::broken(format!("the manifests have no {what} {name}, and no other")))
        }
        [] => Err(Failure::broken(format!(
            "the manifests have no {what} {name}; they have: {}",
            listed(all)
        ))),
        several => Err(Failure::broken(format!(
            "{name} is ambiguous: {}; write NAMESPACE/NAME or KIND/NAME",
            listed(several)
        ))),
    }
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
