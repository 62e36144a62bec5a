//! What scenario steps ask of a run between faults and after the last one.
//!
//! In the observation, `before` and `after` are the settled states around the faults.

use super::{SurvivalPlan, SurvivalRun, WaitGoal, event, faults, group, route};
use crate::{Result, deployment::LiveDeployment};
use redis_conformance_manifest::roles::ContainerId;
use redis_conformance_observation::{
    log::FaultDetail,
    observation::{Election, EventObservation, SettledState},
    result::{Severity::Error, Symptom, SymptomKind},
    view::{HealthProblem, HealthView, Member, ProblemKind, RedisTopology},
};
use redis_conformance_target::{RESTARTS, permanent_obstacle};
use redis_conformance_traffic::Client;
use std::{sync::Arc, time::Duration};

/// If the clients have a master, their next write reaches it within this time.
const NEXT_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Updates the run after a scenario has scaled the deployment, applied other manifests, or lost
/// its client pod.
///
/// `plan` is given only if the manifests have changed, and `client` only if the client pod must
/// be replaced. The number of pods to expect is read again in any case.
pub async fn reload(
    run: &mut SurvivalRun,
    plan: Option<SurvivalPlan>,
    client: Option<Arc<Client>>,
) -> Result {
    let has_new_servers = plan.is_some();
    if let Some(plan) = plan {
        switch_to_plan(run, plan);
    }
    if let Some(client) = client {
        run.deployment.client = client;
    }
    run.deployment.update_expected_pods(&run.plan.roles).await?;

    // The first poll of a server finds out which credentials it accepts. That is the only
    // purpose of this poll.
    if has_new_servers {
        run.poll().await?;
    }
    Ok(())
}

/// Replaces the plan, and takes the servers from the new one. A server that the old plan did
/// not have is left out. The others keep their earlier login as a fallback, for pods that have
/// not been replaced yet.
fn switch_to_plan(run: &mut SurvivalRun, plan: SurvivalPlan) {
    let old_servers = std::mem::take(&mut run.deployment.servers);
    for server in group::servers(&plan) {
        let old_server =
            old_servers.iter().find(|old| is_same_container(&old.role.id, &server.role.id));
        if let Some(old_server) = old_server {
            server.access.inherit_login(&old_server.access);
            run.deployment.servers.push(server);
        }
    }
    run.plan = plan;
}

/// Waits before the first fault until all servers agree. If they do, this state is recorded as
/// the one before the faults, so that startup problems which are gone by then do not count.
pub async fn await_steady_state(run: &SurvivalRun) -> Result<SettledState> {
    let settled = run.await_goal(WaitGoal::Agreed, None).await?;
    if settled.problems.is_empty() {
        run.recorder.edit().before = settled.clone();
    }
    Ok(settled)
}

/// Completes the observation after the last step of a scenario. With `reads_back`, it also
/// reads the written data back.
///
/// A lasting fault is not healed here, so the run does not wait for a recovery from it.
pub async fn conclude(run: &SurvivalRun, reads_back: bool) -> Result {
    // Under a lasting fault, the data can only be read if a master serves right now.
    if reads_back && run.lasting.any() && run.observation().after.is_none() {
        let after = run.await_masters(Some(NEXT_WRITE_TIMEOUT)).await?;
        if after.problems.is_empty() {
            run.recorder.edit().after = Some(after);
            run.read_back().await?;
        }
    }

    // An upgrade has already waited for its own recovery.
    if run.lasting.any() || run.observation().is_upgrade() {
        return event::collect_evidence(run).await;
    }

    // If a step has already waited for the recovery in vain, its result stands.
    if run.has_faults() && run.observation().has_recovered() != Some(false) {
        let after = run.await_goal(WaitGoal::Recovered, None).await?;
        run.recorder.edit().after = Some(after);
    }

    let view = run.poll().await?;
    if view.problems(&run.deployment.expected).is_empty() {
        route::sample_services(run, &view).await?;
    }
    if reads_back && run.has_faults() {
        run.read_back().await?;
    }
    event::collect_evidence(run).await
}

/// Records how a wait ended, and returns the symptoms for the rules. A server that is down
/// because of a lasting fault is not a symptom.
pub fn record_problems(run: &SurvivalRun, mut settled: SettledState) -> Vec<Symptom> {
    // `settled.problems` has only the problems that the wait was about, so take all from its
    // last poll. A poll does not show failing clients, so those are carried over.
    let mut problems = settled.view.problems(&run.deployment.expected);
    let client_problems =
        settled.problems.iter().filter(|problem| problem.kind == ProblemKind::ClientsFail);
    problems.extend(client_problems.cloned());

    let mut symptoms = Vec::new();
    if run.lasting.any() {
        problems.retain(counts_during_lasting_fault);
        if settled.problems.iter().any(|problem| problem.kind == ProblemKind::NoMaster) {
            symptoms.extend(record_failed_election(run));
        }
    }
    for problem in &problems {
        let kind = if run.has_faults() {
            SymptomKind::NotRecovered(problem.clone())
        } else {
            SymptomKind::Unhealthy(problem.clone())
        };
        symptoms.push(Symptom { kind, severity: Error, text: problem.text.clone() });
    }

    settled.problems = problems;
    if run.has_faults() {
        run.recorder.edit().after = Some(settled);
    } else {
        run.recorder.edit().before = settled;
    }
    symptoms
}

/// Records that no replica took over after the last fault, and returns the symptom. Returns
/// `None` if there was no replica, or if the old master is back.
pub fn record_failed_election(run: &SurvivalRun) -> Option<Symptom> {
    let view = run.view();
    let last_fault_index = run.observation().faults.len().checked_sub(1)?;
    let had_replica = run.observation().before.view.replicas().next().is_some();
    if !had_replica {
        return None;
    }

    // A running master means that the old one is back. In a Cluster it proves nothing, because
    // the other shards still have their masters.
    let has_master = view.masters().any(|(master, _)| !run.lasting.affects(master));
    if has_master && view.topology() != RedisTopology::Cluster {
        return None;
    }

    faults::add_detail(run, FaultDetail::Election(Some(Election { promoted: None, view })));
    Some(Symptom {
        kind: SymptomKind::NotPromoted { fault: last_fault_index },
        severity: Error,
        text: "no replica was promoted".into(),
    })
}

/// Returns the time since a poll first saw the first shard's current master as a master.
pub fn time_since_promotion(run: &SurvivalRun) -> Duration {
    let observation = run.observation();
    let master = run.master();
    let shows_as_master =
        |view: &&HealthView| view.masters().any(|(member, _)| member.uid == master.uid);
    // Go back from the latest poll for as long as the polls show it as a master.
    let first_view_as_master = observation.views.iter().rev().take_while(shows_as_master).last();
    Duration::from_millis(
        first_view_as_master.map_or(0, |view| run.deployment.now_ms() - view.at_ms),
    )
}

/// Returns how long the last fault that hit this pod has kept its Redis from the peers. A Redis
/// that ends gracefully answers for a while after its fault, and that time does not count.
pub fn downtime_of(run: &SurvivalRun, pod: &str) -> Option<Duration> {
    let observation = run.observation();
    let fault = observation.faults.iter().rfind(|fault| fault.pods.iter().any(|hit| hit == pod))?;
    let is_silent = |view: &&HealthView| view.redis().all(|(member, _)| member.pod != pod);
    let first_silent_view = observation.views.iter().rev().take_while(is_silent).last();

    let down_at_ms = first_silent_view.map_or(fault.at_ms, |view| view.at_ms.max(fault.at_ms));
    Some(Duration::from_millis(run.deployment.now_ms().saturating_sub(down_at_ms)))
}

/// Whether a Sentinel has been in TILT mode since the first fault. In that mode it takes no
/// part in a failover.
pub fn saw_tilt(observation: &EventObservation) -> bool {
    observation.views.iter().flat_map(HealthView::sentinels).any(|(_, sentinel)| sentinel.tilt)
}

/// Waits for sidecars that crashed at their start, as many do until Redis is up. Returns when
/// each of them runs or crash-loops.
pub async fn await_sidecars(run: &SurvivalRun) -> Result {
    run.await_within(run.timeouts.pod_replacement_ms(), "a sidecar to start", async |view| {
        Ok(!view.members.iter().any(|member| has_starting_sidecar(&run.deployment, member)))
    })
    .await?;
    Ok(())
}

/// Whether the member's pod has a sidecar that is down and may still start.
fn has_starting_sidecar(deployment: &LiveDeployment, member: &Member) -> bool {
    // A sidecar whose image is not available was left out of the run, and will never start.
    let is_left_out = |name: &String| {
        deployment.server(member).is_ok_and(|server| server.containers_without_image.contains(name))
    };
    let is_blocked = member.blocked_sidecar.as_ref().is_some_and(|name| !is_left_out(name));
    // A crash-looping sidecar runs for a moment after each restart, and is not blocked then.
    let is_sidecar_down = is_blocked || member.is_unready_after_restart();
    if !is_sidecar_down {
        return false;
    }

    // It may still start unless something permanent, such as a crash loop, is in the way. With
    // no main container named, the missing image of a sidecar is no such obstacle.
    let no_main_container = "";
    let restart_limit = RESTARTS;
    let pod = deployment.pod(member);
    permanent_obstacle(&pod.json, no_main_container, restart_limit).is_none()
}

fn is_same_container(left: &ContainerId, right: &ContainerId) -> bool {
    left.workload == right.workload && left.name == right.name
}

/// Whether the problem is a symptom even while a fault lasts.
fn counts_during_lasting_fault(problem: &HealthProblem) -> bool {
    matches!(
        problem.kind,
        ProblemKind::Crash | ProblemKind::Unschedulable | ProblemKind::ClientsFail
    )
}
