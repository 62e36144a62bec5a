//! Shortens a run: skips the waits that cannot change its result, and ends a wait early once the
//! evidence has decided it.
//!
//! A target that implements the kubelet itself can shorten some of the kubelet's waits.
//! `--real-time` turns the skipping off.

use super::{SurvivalPlan, SurvivalRun, logs, route, route::LiveRoute};
use crate::{Result, SurvivalError, deadline::WaitProgress, deployment::LiveDeployment};
use redis_conformance_base::wait;
use redis_conformance_observation::{
    events::{Event, EventNeeds, PodReplacement},
    view::{HealthView, Member, ProblemKind, RedisTopology},
};
use redis_conformance_target::Skip;
use redis_conformance_traffic::Answer;
use std::time::{Duration, Instant};

/// How long a sidecar or Job may take to give a running replica its password.
const REPLICA_PASSWORD_DELAY_MS: u64 = 4000;
/// A Sentinel pings each server every second, and announces itself every two.
const MAX_SILENCE_MS: u64 = 2000;
/// A deployment with Sentinels counts as recovered only once its roles have stayed the same for
/// this long.
const SENTINEL_STEADY_MS: u64 = 6000;
/// Three ticks of a Sentinel's timer, which runs ten times a second.
const SENTINEL_TICKS: Duration = Duration::from_millis(300);

/// Returns the waits that the target may skip after the fault. It skips none for an event that
/// runs only when the user names it.
pub(super) fn skippable_waits(run: &SurvivalRun, event: Event) -> Skip {
    if run.plan.config.real_time || event.is_opt_in() {
        return Skip::default();
    }

    // Skipping the delays of probes makes a pod ready earlier. That is harmless only for a lone
    // Redis. With a second one, an earlier readiness could change the outcome of a race between
    // the two. A rolling update counts too, because the old and the new pod run side by side.
    let workload = run.plan.set.get(&run.plan.redis.server.id.workload);
    let stops_old_pod_first = workload.is_some_and(|object| {
        object.kind() == "StatefulSet" || object.json["spec"]["strategy"]["type"] == "Recreate"
    });
    let pods_may_overlap =
        !stops_old_pod_first && event.traits().replacement == Some(PodReplacement::ByStrategy);
    let is_only_redis = run.view().members.len() == 1
        && route::proxies(&run.plan, &run.deployment).is_empty()
        && !pods_may_overlap;

    // A readiness probe that keeps passing may run less often if no client depends on it.
    // Clients of Sentinels or of a Redis Cluster connect to pods directly. The exception is a
    // probe that passes only on the master, because its result changes with each failover.
    let clients_bypass_services =
        matches!(run.clients.redis.route(), Some(LiveRoute::Sentinels | LiveRoute::Cluster));
    Skip {
        probe_delays: is_only_redis && event.spec().needs == EventNeeds::Any,
        back_offs: false,
        repeated_probes: clients_bypass_services
            && !run.deployment.expected.has_unready_replicas_by_design,
    }
}

/// Returns when clients could have connected again on a real cluster, in milliseconds since the
/// run began. With skipped probe delays, the master's pod joins its Service too early, so the
/// measured outage is too short.
///
/// Returns `None` if no such correction is needed: no delay was skipped, or the clients do not
/// wait for the pod to be ready.
pub(super) fn real_time_reconnect_ms(run: &SurvivalRun) -> Option<u64> {
    let Some(LiveRoute::Service(service)) = run.clients.redis.route() else { return None };
    let service_object = run.plan.set.get(&service.key)?;
    if service_object.json["spec"]["publishNotReadyAddresses"] == true {
        return None;
    }

    let elapsed = Duration::from_millis(run.deployment.now_ms());
    let run_began = Instant::now().checked_sub(elapsed)?;
    let master_pod = run.deployment.key(&run.master());
    let ready_at = run.target().skipped_until(&master_pod)?;
    ready_at.duration_since(run_began).as_millis().try_into().ok()
}

/// Returns how long the roles must stay the same before the deployment counts as recovered.
/// That is at most `steady_ms`.
///
/// The time is shorter if each Sentinel has just heard from every server, because it then needs
/// no timeout to learn that no server is missing.
pub(super) fn steady_window(plan: &SurvivalPlan, view: &HealthView, steady_ms: u64) -> u64 {
    let has_heard_from_all = view.topology() == RedisTopology::Sentinel
        && view.monitors().all(|(_, monitor)| monitor.longest_silence_ms < MAX_SILENCE_MS);
    if has_heard_from_all && !plan.config.real_time {
        steady_ms.min(SENTINEL_STEADY_MS)
    } else {
        steady_ms
    }
}

/// Makes the Sentinels ask the master for its replicas at once, instead of within 10 s. This
/// needs Redis 7 or later.
pub(super) async fn hasten_discovery(plan: &SurvivalPlan, deployment: &LiveDeployment) -> Result {
    let view = deployment.view();
    let is_discovering = view
        .problems(&deployment.expected)
        .iter()
        .any(|problem| problem.kind == ProblemKind::SentinelWithoutPeers);
    if !is_discovering || plan.config.real_time {
        return Ok(());
    }

    let replica_count = view.replicas().count() as u64;
    for (sentinel, monitor) in view.monitors() {
        if monitor.replicas < replica_count {
            trigger_sentinel_info(deployment, sentinel).await?;
        }
    }
    Ok(())
}

/// Makes a Sentinel send `INFO` now, by lowering the period of that command for a moment. Does
/// nothing if the Sentinel refuses to change the period.
async fn trigger_sentinel_info(deployment: &LiveDeployment, sentinel: &Member) -> Result {
    let set_period_ms = async |period| {
        deployment.command(sentinel, &["SENTINEL", "DEBUG", "INFO-PERIOD", period]).await
    };

    let lowering_reply = set_period_ms("1").await?;
    if matches!(lowering_reply.answer, Answer::Refused(_)) {
        return Ok(());
    }
    wait::pause(SENTINEL_TICKS).await;

    // This is the default period.
    let restored = set_period_ms("10000").await?;
    if !matches!(restored.answer, Answer::Value(_)) {
        return Err(SurvivalError::Undecided(format!(
            "the Sentinel of {} stopped answering ({restored}); try --real-time",
            sentinel.pod
        )));
    }
    Ok(())
}

/// Notes in `progress` each replica that is not in sync and whose log ends with a refused
/// login.
///
/// A sidecar or Job may still give the replica its password. So the logs are read only after
/// [`REPLICA_PASSWORD_DELAY_MS`] in which no pod has made progress and no role has changed, and
/// at most once in that time.
pub(super) async fn record_refused_logins(
    deployment: &LiveDeployment,
    progress: &mut WaitProgress,
    view: &HealthView,
) {
    let quiet_since_ms =
        progress.last_milestone_ms.max(progress.last_role_change_ms).max(progress.logs_read_ms);
    if view.at_ms < quiet_since_ms + REPLICA_PASSWORD_DELAY_MS {
        return;
    }
    progress.logs_read_ms = view.at_ms;

    let problems = view.problems(&deployment.expected);
    for (replica, _) in view.replicas() {
        let is_unsynced = problems.iter().any(|problem| {
            problem.kind == ProblemKind::ReplicaNotSynced && problem.pod == replica.pod
        });
        if !is_unsynced {
            continue;
        }

        let container = deployment.container(replica);
        let log = logs::read_current(deployment.target.as_ref(), &container).await;
        if log.ends_with_refused_login() {
            progress.refused_replicas.insert(replica.pod.clone());
        }
    }
}
