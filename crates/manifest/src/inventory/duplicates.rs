//! Merges deployments, such as two overlays, that give the same Redis, so that it is tested once.

use super::{CandidateKind, DiscoveredDeployment};
use crate::{
    ObjectIndex, Roles,
    applications::{ApplicationAnalysis, Use},
    render::compose::Development,
};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

/// Keeps the first of the deployments that give the same Redis, and lists the others in it. They
/// give the same Redis if their fingerprints (digests of its objects) are equal.
///
/// Copies whose Redis is defined in another file stay, because each has its own lines to correct.
pub(super) fn merge_duplicates(
    deployments: Vec<DiscoveredDeployment>,
) -> Vec<DiscoveredDeployment> {
    let mut kept: Vec<DiscoveredDeployment> = Vec::new();
    // The indices in `kept`, by fingerprint and defining file.
    let mut indices_by_redis: BTreeMap<_, Vec<usize>> = BTreeMap::new();

    for deployment in deployments {
        let Some(fingerprint) = deployment.fingerprint.clone() else {
            kept.push(deployment);
            continue;
        };

        let key = (fingerprint, defining_file(&deployment));
        let same_redis = indices_by_redis.entry(key).or_default();
        let covering =
            same_redis.iter().copied().find(|&index| covers_findings(&kept[index], &deployment));
        if let Some(index) = covering {
            kept[index].equivalent_overlays.push(deployment.candidate);
        } else {
            same_redis.push(kept.len());
            kept.push(deployment);
        }
    }
    kept
}

/// Whether `first` has every finding of `variant`, given that both have the same Redis.
fn covers_findings(first: &DiscoveredDeployment, variant: &DiscoveredDeployment) -> bool {
    let variant_inputs = finding_inputs(variant);
    variant_inputs.is_empty() || variant_inputs == finding_inputs(first)
}

/// Everything besides its objects that decides the findings of one Redis.
#[derive(PartialEq)]
struct FindingInputs {
    development: Option<Development>,
    used_as: Option<Use>,
    needs_data: bool,
    is_production_broker: bool,
    is_declared_cache: bool,
    stays_down_after_reboot: bool,
    has_open_port: bool,
}

/// Returns the inputs for each Redis of the deployment. A Redis whose name marks it as for
/// development is left out, because its findings are only hints.
fn finding_inputs(deployment: &DiscoveredDeployment) -> Vec<FindingInputs> {
    let Ok((set, _)) = &deployment.loaded else { return Vec::new() };
    let index = ObjectIndex::new(set);
    let roles = Roles::from_index(&index);
    let applications = ApplicationAnalysis::analyze(&index, &roles);

    let mut inputs = Vec::new();
    for redis in &roles.redis {
        let Some(workload) = index.get(&redis.server.id.workload) else { continue };
        let stated_use = None;
        let hides_findings = true;
        let usage = applications.usage(redis, stated_use, hides_findings);
        if usage.development == Some(Development::Named) {
            continue;
        }
        inputs.push(FindingInputs {
            development: usage.development,
            used_as: usage.kind(),
            needs_data: usage.needs_data(),
            is_production_broker: usage.is_production_broker,
            is_declared_cache: usage.is_explicit_cache(),
            stays_down_after_reboot: workload
                .compose()
                .is_some_and(|it| it.runs_unattended && it.missing_restart_policy.is_some()),
            has_open_port: workload
                .compose()
                .is_some_and(|it| it.network.published_redis_port.is_some()),
        });
    }
    inputs
}

/// Returns the file that defines the deployment's first Redis. For Compose, that is taken to be
/// the first file of the project.
fn defining_file(deployment: &DiscoveredDeployment) -> Option<Arc<PathBuf>> {
    if deployment.candidate.kind == CandidateKind::Compose {
        return deployment.candidate.paths.first().cloned().map(Arc::new);
    }
    let (set, _) = deployment.loaded.as_ref().ok()?;
    let redis =
        set.objects.iter().find(|object| deployment.redis.contains(&object.report_name()))?;
    Some(redis.place.file.clone())
}
