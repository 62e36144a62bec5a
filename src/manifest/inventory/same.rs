//! Decides whether two overlays give the same Redis, so that it runs once.

use super::{Deployment, Kind};
use crate::manifest::{
    Index, Roles, applications::Applications, redis::roles::Redis, render::compose::Development,
};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

/// Keeps the first of the deployments that give the same Redis, and names the others in it. Copies
/// that share no file with it stay: each has its own lines to correct.
pub(super) fn without_copies(found: Vec<Deployment>) -> Vec<Deployment> {
    let (mut kept, mut known) = (Vec::<Deployment>::new(), BTreeMap::<_, Vec<usize>>::new());
    for deployment in found {
        if let Some(fingerprint) = deployment.fingerprint.clone() {
            let alike = known.entry((fingerprint, origin(&deployment))).or_default();
            if let Some(&first) = alike.iter().find(|&&index| stands_for(&kept[index], &deployment))
            {
                kept[first].same.push(deployment.candidate);
                continue;
            }
            alike.push(kept.len());
        }
        kept.push(deployment);
    }
    kept
}

/// Whether a variant with the same Redis has no finding that the first lacks.
fn stands_for(first: &Deployment, variant: &Deployment) -> bool {
    let own = circumstances(variant);
    own.is_empty() || own == circumstances(first)
}

/// What decides the findings of each Redis beside its objects. One for development has only hints,
/// and is left out.
fn circumstances(deployment: &Deployment) -> Vec<impl PartialEq + use<>> {
    let Ok((set, _)) = &deployment.loaded else { return Vec::new() };
    let index = Index::of(set);
    let roles = Roles::of_index(&index);
    let applications = Applications::of(&index, &roles);
    let of_redis = |redis: &Redis| {
        let (object, usage) =
            (index.get(&redis.server.id.workload)?, applications.usage(redis, None, true));
        let stays_down = object.runs_unattended() && object.missing_restart_policy().is_some();
        let needs = (usage.development, usage.kind(), usage.needs_data(), usage.is_written_cache());
        (usage.development != Some(Development::Named))
            .then(|| (needs, stays_down, object.open_port().is_some()))
    };
    roles.redis.iter().filter_map(of_redis).collect()
}

/// The file that defines its first Redis.
fn origin(deployment: &Deployment) -> Option<Arc<PathBuf>> {
    if deployment.candidate.kind == Kind::Compose {
        return deployment.candidate.paths.first().cloned().map(Arc::new);
    }
    let (set, _) = deployment.loaded.as_ref().ok()?;
    let redis = set.objects.iter().find(|object| deployment.redis.contains(&object.subject()))?;
    Some(redis.place.file.clone())
}
