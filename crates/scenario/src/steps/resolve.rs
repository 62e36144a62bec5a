//! Looks up an object that a Gherkin step names, without running the step. A dry run finds wrong
//! names in this way.
//!
//! The helpers from `stage::names` return the object of a name, and fail if there is none or there
//! are several. Only the failure matters here.

use crate::steps::{
    StepResult,
    stage::{
        jobs,
        names::{claim_template, find_unique, redis, service, workload},
    },
};
use redis_conformance_manifest::{ManifestSet, Roles};

/// Fails unless the manifests have something of this `kind` with this `name`, such as the `Service`
/// or the `claim` that a step names.
pub(crate) fn resolve(set: &ManifestSet, kind: &str, name: &str) -> StepResult {
    match kind {
        "Service" if name.contains(':') => service(set, name).map(drop),
        "Service" => {
            let services: Vec<_> = set.of_kind("Service").collect();
            find_unique(kind, name, &services).map(drop)
        }
        // A file is not an object of the manifests.
        "file" => Ok(()),
        "workload" => workload(set, name).map(drop),
        "Job" => jobs::find(set, name).map(drop),
        "claim" => resolve_claim(set, name),
        "Redis" => resolve_redis(set, name),
        _ => {
            let objects: Vec<_> = set.objects.iter().collect();
            find_unique(kind, name, &objects).map(drop)
        }
    }
}

/// Accepts a claim template of a StatefulSet, or a PersistentVolumeClaim.
fn resolve_claim(set: &ManifestSet, name: &str) -> StepResult {
    if set.of_kind("StatefulSet").any(|owner| claim_template(owner, name).is_some()) {
        return Ok(());
    }

    let claims: Vec<_> = set.of_kind("PersistentVolumeClaim").collect();
    find_unique("claim", name, &claims).map(drop)
}

/// Accepts the name of a workload that runs Redis.
///
/// Steps that send a request may also use two other kinds of name, which are accepted too: that of
/// a Redis or Sentinel pod, and, if there is at most one Redis, that of any Redis or Sentinel
/// workload.
fn resolve_redis(set: &ManifestSet, name: &str) -> StepResult {
    let roles = Roles::of(set);

    // A pod of a StatefulSet is named after it, with an ordinal: `redis-0`.
    if let Some((owner, ordinal)) = name.rsplit_once('-')
        && ordinal.parse::<u32>().is_ok()
        && names_a_server(set, &roles, owner)
    {
        return Ok(());
    }
    let has_at_most_one_redis = roles.redis.len() < 2;
    if has_at_most_one_redis && names_a_server(set, &roles, name) {
        return Ok(());
    }
    redis(set, &roles, name).map(drop)
}

/// Whether the workload of a Redis or a Sentinel has this name.
fn names_a_server(set: &ManifestSet, roles: &Roles, name: &str) -> bool {
    roles
        .servers()
        .filter_map(|server| set.get(&server.id.workload))
        .any(|workload| workload.is_called(name))
}
