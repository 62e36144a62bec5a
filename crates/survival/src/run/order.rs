//! Restarts replicas and Sentinels after their master is up, if they fail when everything starts at
//! once.
//!
//! An administrator who applies the manifests in order never sees such a failure. The run records
//! it as an [`EarlyStart`] and goes on to test the deployment.
//!
//! `observation.before` is the state of the deployment before any fault.

use super::{NO_STEADY_TIME, SurvivalPlan, SurvivalRun, group, logs, objects};
use crate::{
    Result,
    deadline::WaitProgress,
    deployment::{DeployedServer, LiveDeployment},
};
use redis_conformance_manifest::{ObjectIndex, ObjectKey, Workload, json, roles::Script};
use redis_conformance_observation::{
    observation::{ContainerLog, EarlyStart, EventObservation},
    view::{HealthProblem, MemberState, ProblemKind},
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// Programs, besides `redis-cli`, whose answer depends on another pod being up.
const LOOKUP_PROGRAMS: [&str; 6] = ["dig", "getent", "host", "nc", "nslookup", "ping"];
/// Annotations by which a tool applies an object after the others.
const ORDERING_ANNOTATIONS: [&str; 3] =
    ["argocd.argoproj.io/hook", "argocd.argoproj.io/sync-wave", "helm.sh/hook"];

/// The order in which workloads start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StartPhase {
    Masters,
    Replicas,
    Sentinels,
}

/// Restarts the workloads that failed because they started too early, and returns a new run for
/// the deployment. Returns this run if the order cannot be the cause. If there is a `limit`,
/// the pods must be ready within it.
pub async fn start_in_order(run: SurvivalRun, limit: Option<Duration>) -> Result<SurvivalRun> {
    // All scenarios that share the deployment record their restarts in `interventions`.
    let shared_interventions = Arc::clone(&run.plan.interventions);
    let mut interventions = shared_interventions.lock().await;
    for (phase, workload) in failed_replicas_and_sentinels(&run) {
        let workload_name = workload.to_string();
        if interventions.restarted.iter().any(|earlier| earlier.workload == workload_name) {
            continue;
        }

        // Without a ready master, a restart would fail again, and so would all later ones.
        let are_earlier_phases_up = await_phases_before(&run, phase, limit).await?;
        if !are_earlier_phases_up {
            break;
        }

        // The log disappears with the pods, so it is read first.
        let log = log_of_failure(&run.deployment, &workload).await;
        recreate_pods_and_claims(&run, &workload).await?;
        interventions.restarted.push(early_start(&run.plan, &workload, log));
    }

    // Another scenario that shares the deployment may have restarted workloads too. Of all
    // restarts, keep those of this run's servers.
    let mut restarted = interventions.restarted.clone();
    drop(interventions);
    let servers = &run.deployment.servers;
    restarted.retain(|early_start| {
        servers.iter().any(|server| server.role.id.workload.to_string() == early_start.workload)
    });
    if restarted.is_empty() {
        return Ok(run);
    }

    let target = Arc::clone(&run.deployment.target);
    let client = Arc::clone(&run.deployment.client);
    let new_run = Box::pin(SurvivalRun::start(run.plan.clone(), target, client, limit)).await?;

    // The start order was the cause only for the workloads that work after their restart.
    let mut observation = new_run.recorder.edit();
    for early_start in restarted {
        if !fails_to_start(&early_start.workload, &observation.before.problems) {
            observation.early_starts.push(early_start);
        }
    }
    drop(observation);
    Ok(new_run)
}

/// Returns the record of a workload that failed because it started before Redis was up.
pub(super) fn early_start(
    plan: &SurvivalPlan,
    workload: &ObjectKey,
    log: ContainerLog,
) -> EarlyStart {
    let is_applied_with_redis = is_applied_with_redis(plan, workload);
    EarlyStart { workload: workload.to_string(), log, is_applied_with_redis }
}

/// Whether the workload and Redis are applied together, with nothing that could order them.
/// That is so if both are in one chart, kustomization or file, and neither Compose nor an
/// annotation such as a sync wave may delay the workload.
fn is_applied_with_redis(plan: &SurvivalPlan, workload: &ObjectKey) -> bool {
    let set = &plan.set;
    let Some(object) = set.get(workload) else { return false };
    let Some(redis) = set.get(&plan.redis.server.id.workload) else { return false };

    let annotations = json::map(&object.json, "/metadata/annotations");
    let may_be_ordered = object.platform().orders_starts
        || ORDERING_ANNOTATIONS.iter().any(|name| annotations.contains_key(*name));
    !may_be_ordered && (plan.is_applied_at_once || object.place.file == redis.place.file)
}

/// Returns the workloads of replicas and Sentinels that look for another pod at their start and
/// have failed, in the order in which they should start.
fn failed_replicas_and_sentinels(run: &SurvivalRun) -> Vec<(StartPhase, ObjectKey)> {
    let mut failed = Vec::new();
    // An operator decides the order itself.
    if run.plan.operator_resource().is_some() {
        return failed;
    }

    for server in &run.deployment.servers {
        let workload = &server.role.id.workload;
        let phase = start_phase(&run.plan, &run.deployment, &workload.to_string());
        let can_start_later = phase > StartPhase::Masters
            && ["Deployment", "StatefulSet"].contains(&workload.kind.as_str());
        if can_start_later
            && has_failed(&run.observation(), server)
            && looks_for_peers(&run.plan, server)
        {
            failed.push((phase, workload.clone()));
        }
    }
    failed.sort();
    failed
}

/// Returns the phase in which a workload should start. A workload without a Redis holds
/// Sentinels.
///
/// If every Redis is configured as a replica, none could wait for a master, so all start in the
/// first phase.
fn start_phase(plan: &SurvivalPlan, deployment: &LiveDeployment, workload: &str) -> StartPhase {
    let redis_servers = deployment.servers.iter().filter(|server| !server.is_sentinel);
    let in_workload: Vec<_> = redis_servers
        .clone()
        .filter(|server| server.role.id.workload.to_string() == workload)
        .collect();
    if in_workload.is_empty() {
        return StartPhase::Sentinels;
    }

    let has_only_replicas =
        in_workload.iter().all(|server| group::is_configured_as_replica(plan, &server.role));
    let master_exists =
        redis_servers.clone().any(|server| !group::is_configured_as_replica(plan, &server.role));
    if has_only_replicas && master_exists { StartPhase::Replicas } else { StartPhase::Masters }
}

/// Whether the server crash-loops, or is a Sentinel without a master.
fn has_failed(observation: &EventObservation, server: &DeployedServer) -> bool {
    let before = &observation.before;
    let crashes = before
        .view
        .members
        .iter()
        .any(|member| server.runs(member) && matches!(member.state, MemberState::Crashing(_)));
    let lacks_master = before.problems.iter().any(|problem| {
        server.has_problem(problem) && problem.kind == ProblemKind::SentinelWithoutMaster
    });
    crashes || lacks_master
}

/// Whether a script that runs before the server starts depends on another pod being up. An init
/// container that finds the master with `getent hosts redis-0.redis` is an example.
fn looks_for_peers(plan: &SurvivalPlan, server: &DeployedServer) -> bool {
    let id = &server.role.id;
    let Some(workload) = plan.set.get(&id.workload).and_then(Workload::of) else {
        return false;
    };
    let mut containers = workload.containers();
    let Some(container) = containers.find(|container| container.pointer == id.pointer) else {
        return false;
    };

    let scripts = Script::read_up_to(&ObjectIndex::new(&plan.set), &container);
    scripts
        .iter()
        .flat_map(Script::at_start)
        .any(|command| command.is_redis_cli() || LOOKUP_PROGRAMS.contains(&command.program()))
}

/// Waits for the pods of the earlier phases, and returns whether a master is ready. If there is
/// a `limit`, all those pods must also be ready within it.
async fn await_phases_before(
    run: &SurvivalRun,
    phase: StartPhase,
    limit: Option<Duration>,
) -> Result<bool> {
    let is_in_earlier_phase = |problem: &HealthProblem| {
        problem.kind.is_pod_problem()
            && start_phase(&run.plan, &run.deployment, &problem.workload) < phase
    };
    let mut progress = WaitProgress::at_start(&run.timeouts).with_time_limit(limit);
    let settled = run.settle(&mut progress, NO_STEADY_TIME, is_in_earlier_phase).await?;

    let has_master = settled.view.masters().any(|(master, _)| master.ready);
    let is_late = limit.is_some() && !settled.problems.is_empty();
    if !has_master || is_late {
        return Ok(false);
    }

    objects::await_dns(run).await?;
    Ok(true)
}

/// Returns the log of a container of the workload that crash-loops; empty if none does.
async fn log_of_failure(deployment: &LiveDeployment, workload: &ObjectKey) -> ContainerLog {
    let members = deployment.view().members;
    let crashing = members.iter().find(|member| {
        member.workload == workload.to_string() && member.restarts > 0 && !member.answers()
    });
    match crashing {
        Some(member) => {
            logs::read_previous(deployment.target.as_ref(), &deployment.container(member)).await
        }
        None => ContainerLog::default(),
    }
}

/// Replaces all pods of a workload, and the claims in which they may have left a wrong config
/// file.
async fn recreate_pods_and_claims(run: &SurvivalRun, workload: &ObjectKey) -> Result {
    let live_workload = run.target().get(workload).await?.unwrap_or_default();
    let replicas = live_workload["spec"]["replicas"].as_u64().unwrap_or(1);
    run.target().patch(workload, &json!({ "spec": { "replicas": 0 } })).await?;
    objects::await_no_pods(run, workload).await?;

    // Keep the claims if the manifests define their own PersistentVolumes. Once its claim is
    // deleted, such a volume is not bound again, so the new pods would never start.
    let has_static_volumes = run.plan.set.of_kind("PersistentVolume").next().is_some();
    if !has_static_volumes {
        for claim in claims_from_templates(workload, &live_workload, replicas) {
            objects::delete(run, &claim).await?;
        }
    }

    run.target().patch(workload, &json!({ "spec": { "replicas": replicas } })).await?;
    Ok(())
}

/// Whether the workload has a pod that is not up, or a Sentinel without a master.
fn fails_to_start(workload: &str, problems: &[HealthProblem]) -> bool {
    problems.iter().filter(|problem| problem.workload == workload).any(|problem| {
        problem.kind.is_pod_problem() || problem.kind == ProblemKind::SentinelWithoutMaster
    })
}

/// Returns the claims that a StatefulSet creates for its pods from its `volumeClaimTemplates`.
fn claims_from_templates(
    workload: &ObjectKey,
    live_workload: &Value,
    replicas: u64,
) -> Vec<ObjectKey> {
    let mut claims = Vec::new();
    for template in json::list(live_workload, "/spec/volumeClaimTemplates") {
        let template_name = json::text(template, "/metadata/name");
        for ordinal in 0..replicas {
            claims.push(ObjectKey {
                kind: "PersistentVolumeClaim".into(),
                name: format!("{template_name}-{}-{ordinal}", workload.name),
                ..workload.clone()
            });
        }
    }
    claims
}
