//! Deletes objects and waits for them while the run keeps polling.

use super::SurvivalRun;
use crate::{Result, SurvivalError};
use redis_conformance_manifest::{Object, ObjectKey, json};
use redis_conformance_target::{Target, pod_belongs_to};

/// How long to wait for Jobs. A Job that still runs by then has had its time to change the data.
const JOB_TIMEOUT_MS: u64 = 60_000;

pub(super) async fn delete_if_exists(target: &dyn Target, key: &ObjectKey) -> Result {
    if target.get(key).await?.is_some() {
        target.delete(key, None).await?;
    }
    Ok(())
}

/// Deletes an object if it exists, and waits until it is gone.
pub(super) async fn delete(run: &SurvivalRun, key: &ObjectKey) -> Result {
    delete_if_exists(run.target(), key).await?;
    await_removal(run, &key.to_string(), async || Ok(run.target().get(key).await?.is_none())).await
}

/// Waits until all pods of the workload are gone.
pub(super) async fn await_no_pods(run: &SurvivalRun, workload: &ObjectKey) -> Result {
    let are_gone = async || {
        let pods = run.target().list("Pod", Some(&workload.namespace)).await?;
        Ok(!pods.iter().any(|pod| pod_belongs_to(pod, workload)))
    };
    await_removal(run, &format!("the pods of {workload}"), are_gone).await
}

/// Polls until `is_gone` holds. `name` stands for the removed objects in messages.
async fn await_removal(
    run: &SurvivalRun,
    name: &str,
    is_gone: impl AsyncFn() -> Result<bool>,
) -> Result {
    // A StatefulSet stops its pods one by one.
    let timeout_ms = run.timeouts.pod_replacement_ms() * run.view().members.len().max(1) as u64;
    let awaited = format!("{name} to be deleted");
    if run.await_within(timeout_ms, &awaited, async |_| is_gone().await).await? {
        return Ok(());
    }
    Err(SurvivalError::Undecided(format!("the cluster did not delete {name} for a start in order")))
}

/// Waits until every name server has forgotten any cached answer that a running pod's name does
/// not exist. A lookup cannot prove this, because it asks only one of the name servers.
pub(super) async fn await_dns(run: &SurvivalRun) -> Result {
    let delay_ms = run.timeouts.dns_delay_ms();
    run.await_within(delay_ms, "the DNS cache to expire", async |_| Ok(false)).await?;
    Ok(())
}

/// Waits until the selected Jobs have ended, but at most [`JOB_TIMEOUT_MS`].
pub(super) async fn await_jobs(run: &SurvivalRun, is_selected: impl Fn(&Object) -> bool) -> Result {
    let jobs = run.plan.set.of_kind("Job").filter(|job| is_selected(job) && run.plan.can_run(job));
    let keys: Vec<ObjectKey> = jobs.map(Object::key).collect();

    run.await_within(JOB_TIMEOUT_MS, "Jobs to end", async |_| {
        let mut is_running = false;
        for key in &keys {
            // A Job that has ended has a condition, such as `Complete` or `Failed`.
            let live = run.target().get(key).await?;
            is_running |= live.is_some_and(|job| json::list(&job, "/status/conditions").is_empty());
        }
        Ok(!is_running)
    })
    .await?;
    Ok(())
}
