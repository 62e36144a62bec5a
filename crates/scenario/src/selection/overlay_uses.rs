//! Keeps an overlay from being tested as another one, if the config file states another use for it.
//!
//! Overlays that differ only in their namespace give the same Redis, but `uses` tells them apart.

use redis_conformance_manifest::{
    LoadOptions,
    inventory::{DiscoveredDeployment, Inventory, OnBuildError},
};
use redis_conformance_plan::config_file::{Config, Use};

/// Makes a deployment of each overlay whose stated uses differ from those of the one that would
/// stand for it.
pub async fn separate_overlays_by_use(
    inventory: &mut Inventory,
    config: &Config,
    on_error: OnBuildError,
    options: &LoadOptions,
) {
    let may_name_namespace = config.uses.keys().any(|name| name.contains('/'));
    if !may_name_namespace {
        return;
    }

    for mut deployment in std::mem::take(&mut inventory.deployments) {
        let mut separate = Vec::new();
        for overlay in std::mem::take(&mut deployment.equivalent_overlays) {
            let loaded = Box::pin(overlay.load(options)).await;
            let loaded = Box::pin(loaded.reload_from_repaired_copy(on_error, options)).await;
            if stated_uses(&loaded, config) == stated_uses(&deployment, config) {
                deployment.equivalent_overlays.push(overlay);
            } else {
                separate.push(loaded);
            }
        }
        inventory.deployments.push(deployment);
        inventory.deployments.append(&mut separate);
    }
}

fn stated_uses(deployment: &DiscoveredDeployment, config: &Config) -> Vec<Option<Use>> {
    let workloads = deployment.roles.redis.iter().map(|redis| &redis.server.id.workload);
    workloads.map(|workload| config.stated_use(workload)).collect()
}
