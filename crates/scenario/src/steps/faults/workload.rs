//! The fault step that stops an application by scaling its workload to 0, and the function that
//! starts the workload again when the fault is healed.

use crate::steps::{
    Failure, StepResult, World,
    faults::record_fault_start,
    stage::{live::pods_of, names},
};
use cucumber::when;
use redis_conformance_base::wait::Look;
use redis_conformance_manifest::ObjectKey;
use redis_conformance_plan::spec::declare;
use redis_conformance_target::Target;
use serde_json::json;

/// Scales each stopped workload up again, and waits until it is ready.
pub(super) async fn start_stopped_workloads(world: &mut World) -> StepResult {
    let stopped = std::mem::take(&mut world.faults.stopped_applications);
    for (key, replicas) in &stopped {
        scale(world, key, *replicas).await?;
    }
    for key in stopped.keys() {
        world.stage.await_ready_pods(key, |_any_pod| Ok(true)).await?;
    }
    Ok(())
}

async fn scale(world: &mut World, workload: &ObjectKey, replicas: u64) -> StepResult {
    let target = world.stage.target().await?;
    target.patch(workload, &json!({ "spec": { "replicas": replicas } })).await?;
    Ok(())
}

declare!(the_workload_is_stopped: InjectsFault, NeedsApplications, Names(1, "workload"));
/// Scales a Deployment, StatefulSet or Compose service to 0 and waits until its pods are gone. It
/// stays so until the fault is healed.
#[when(expr = "the workload {string} is stopped")]
async fn the_workload_is_stopped(world: &mut World, name: String) -> StepResult {
    let key = {
        let manifests = world.stage.set()?;
        let (workload, _container) = names::workload(manifests.as_ref(), &name)?;
        workload.object.key()
    };
    let runs_redis = world.stage.roles()?.servers().any(|server| server.id.workload == key);
    if runs_redis {
        return Err(Failure::broken(format!(
            "{key} runs Redis; name it by its role, such as: When the master is stopped"
        )));
    }
    let is_scalable = matches!(key.kind.as_str(), "Deployment" | "StatefulSet");
    if !is_scalable || world.faults.stopped_applications.contains_key(&key) {
        return Err(Failure::broken(format!(
            "{key} cannot be stopped: only a running Deployment, StatefulSet or Compose service \
             can"
        )));
    }
    // This fails if no program runs for one of the workload's images.
    world.stage.require_program(&key, &key.name)?;

    let replicas = world.stage.await_ready_pods(&key, |_any_pod| Ok(true)).await?.len() as u64;
    record_fault_start(world, &format!("{name} is stopped"));
    scale(world, &key, 0).await?;

    let timeout = 2 * world.stage.default_timeout();
    let poll = async |target: &dyn Target| poll_pods_gone(target, &key).await;
    let gone = world.stage.watch(timeout, format!("the pods of {key} to be gone"), poll).await;
    // Pods that stay make the step inconclusive. They do not show a defect of the manifests.
    gone.map_err(|failure| failure.undecided_if(Some("the fault did not take effect".into())))?;

    world.faults.stopped_applications.insert(key, replicas);
    Ok(())
}

async fn poll_pods_gone(target: &dyn Target, workload: &ObjectKey) -> StepResult<Look<()>> {
    let pod_count = pods_of(target, workload).await?.len();
    Ok(if pod_count == 0 { Look::Ready(()) } else { Look::NotYet(format!("{pod_count} are left")) })
}
