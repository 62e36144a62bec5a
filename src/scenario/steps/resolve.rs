//! Looks up an object that a step names, without running the step.

use crate::{
    manifest::{ManifestSet, Roles},
    scenario::steps::{
        Step,
        stage::{
            jobs,
            names::{claim_template, only, redis, service, workload},
        },
    },
};

/// Fails unless the manifests have what a step names as this kind of thing.
pub(crate) fn resolve(set: &ManifestSet, kind: &str, name: &str) -> Step {
    let of_kind = |kind| set.of_kind(kind).collect::<Vec<_>>();
    match kind {
        "Service" if name.contains(':') => service(set, name).map(drop),
        "Service" => only(kind, name, &of_kind("Service")).map(drop),
        // A file is no object.
        "file" => Ok(()),
        "workload" => workload(set, name).map(drop),
        "Job" => jobs::find(set, name).map(drop),
        "claim"
            if set.of_kind("StatefulSet").any(|owner| claim_template(owner, name).is_some()) =>
        {
            Ok(())
        }
        "claim" => only(kind, name, &of_kind("PersistentVolumeClaim")).map(drop),
        "Redis" => {
            // A pod of a StatefulSet has its name and a number.
            let (roles, of_pod) = (
                Roles::of(set),
                name.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok()),
            );
            let is_called = |name| {
                roles
                    .servers()
                    .filter_map(|server| set.get(&server.id.workload))
                    .any(|workload| workload.is_called(name))
            };
            let is_only_a_request = of_pod.is_some_and(|(owner, _)| is_called(owner))
                || roles.redis.len() < 2 && is_called(name);
            if is_only_a_request { Ok(()) } else { redis(set, &roles, name).map(drop) }
        }
        _ => only(kind, name, &set.objects.iter().collect::<Vec<_>>()).map(drop),
    }
}
