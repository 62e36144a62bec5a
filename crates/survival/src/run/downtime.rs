//! Injects two faults that are hard on clients: Redis is down for a while, or restarts without its
//! data.
//!
//! `SurvivalError::Untested` means that this deployment cannot be tested with the fault.

use super::{NO_STEADY_TIME, RedisFaultKind, SurvivalRun, faults, inject};
use crate::{
    Result, SurvivalError, fault,
    fault::{Deletion, FaultError},
};
use futures::future::try_join_all;
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::ObjectKey;
use redis_conformance_observation::view::Member;
use redis_conformance_target::{Target, TargetError, Unsupported};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const RETENTION_POLICY: &str = "persistentVolumeClaimRetentionPolicy";
/// A shell script that deletes the data files. `$0` is the data directory. `$1` to `$3` are the
/// names of the snapshot, of the folder of append-only files, and of the append-only file before
/// Redis 7.
const REMOVE_SCRIPT: &str = r#"cd "$0" && rm -rf "./$1" "./$2" "./$3""#;

/// Removes all Redis and Sentinel pods, and brings them back after `duration`. Meanwhile their
/// Service has no pods, and refuses connections.
pub async fn stop_for(run: &SurvivalRun, duration: Duration) -> Result {
    let workloads: BTreeSet<&ObjectKey> =
        run.deployment.servers.iter().map(|server| &server.role.id.workload).collect();
    // The pods are removed by scaling their workloads to zero. A DaemonSet has no replica
    // count, and an operator that manages Redis would scale its workloads up again.
    let has_operator = run.plan.operator_resource().is_some();
    let unscalable = workloads.iter().find(|key| has_operator || key.kind == "DaemonSet");
    if let Some(key) = unscalable {
        return Err(SurvivalError::Untested(format!("{key} cannot be scaled to zero")));
    }
    let (bare_pods, controllers): (Vec<&ObjectKey>, Vec<&ObjectKey>) =
        workloads.into_iter().partition(|key| key.kind == "Pod");

    let target = run.target();
    let members = run.view().members;
    faults::begin_fault(run, &members, &format!("is stopped for {} s", duration.as_secs_f64()));
    let mut original_specs = Vec::new();
    for key in controllers {
        let original_spec = scale_to_zero(target, key).await?;
        original_specs.push((key, original_spec));
    }

    // Delete all pods at once, because a StatefulSet would stop one after the other. The map
    // has each pod once, even if it runs both a Redis and a Sentinel.
    let pods_by_uid: BTreeMap<_, _> =
        members.iter().map(|member| (&member.uid, run.deployment.pod(member))).collect();
    let deletions = pods_by_uid.values().map(|pod| delete_if_present(target, &pod.json));
    run.poll_during(try_join_all(deletions)).await?;

    // This is the outage itself.
    run.poll_for(duration).await?;

    // Bring the pods back.
    for (key, original_spec) in original_specs {
        target.patch(key, &json!({ "spec": original_spec })).await?;
    }
    for key in bare_pods {
        if let Some(pod) = run.plan.set.get(key) {
            target.apply(std::slice::from_ref(pod)).await?;
        }
    }
    run.faults.record_healing();
    Ok(())
}

/// Deletes the data files of every Redis and kills them all. A key that is written first and
/// missing afterwards proves that the data is gone.
pub async fn restart_empty(run: &SurvivalRun) -> Result {
    // No data file may be deleted on a user's existing cluster. Such a cluster is recognised by
    // its lack of this capability. The fault itself needs no storage class.
    run.target().capability(Capability::StorageClasses).await.map_err(explain_refusal)?;

    let marker_key = format!("{}before-restart", run.shards.get(0).prefix);

    run.deployment.command(&run.master(), &["SET", &marker_key, "1"]).await?;

    let members: Vec<Member> = run.view().redis().map(|(member, _)| member.clone()).collect();
    let shard = run.observation().shards[0].clone();
    let mut command = vec!["sh", "-c", REMOVE_SCRIPT, &shard.persistence.directory];
    command.extend(shard.data_files());
    for member in &members {
        run.deployment.change_files(member, &command, "deleted").await?;
    }

    // If the run watches whether applications reconnect, that check must know of the data loss.
    if let Some(listening) = &mut run.recorder.edit().listening {
        listening.was_emptied = true;
    }

    inject::fault(run, RedisFaultKind::Kill, &members).await?;
    let recovered = run.await_healthy_again(NO_STEADY_TIME).await?;
    if !recovered {
        // The wait has recorded this for the verdict, and the marker key cannot be read.
        return Ok(());
    }

    let reply = run.deployment.command(&run.master(), &["GET", &marker_key]).await?;
    if reply.text().is_some() {
        return Err(SurvivalError::Untested(
            "Redis kept its data, although its files were deleted".into(),
        ));
    }
    Ok(())
}

/// Scales a workload to zero replicas. Returns the fields of its `spec` that undo the change.
async fn scale_to_zero(target: &dyn Target, workload: &ObjectKey) -> Result<Value> {
    let live = target.get(workload).await?.unwrap_or_default();
    let mut stopped = json!({ "replicas": 0 });
    let mut original = json!({ "replicas": live["spec"]["replicas"] });

    // A real outage deletes no claim, so scaling down must not do that either.
    if live["spec"][RETENTION_POLICY]["whenScaled"] == "Delete" {
        stopped[RETENTION_POLICY] = json!({ "whenScaled": "Retain" });
        original[RETENTION_POLICY] = json!({ "whenScaled": "Delete" });
    }

    target.patch(workload, &json!({ "spec": stopped })).await?;
    Ok(original)
}

/// Deletes a pod gracefully. It is no error if the pod is already gone.
async fn delete_if_present(
    target: &dyn Target,
    pod: &Value,
) -> std::result::Result<(), FaultError> {
    match fault::delete_pod(target, pod, Deletion::InOrder).await {
        Err(FaultError::Target(TargetError::Missing(_))) => Ok(()),
        result => result,
    }
}

/// Replaces the reason of an `Unsupported` error with the reason why no data file is deleted.
fn explain_refusal(error: TargetError) -> TargetError {
    match error {
        TargetError::Unsupported(unsupported) => {
            let reason = "no data file is deleted on an existing cluster".into();
            Unsupported { reason, ..unsupported }.into()
        }
        other => other,
    }
}
