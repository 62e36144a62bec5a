//! The methods of a run that scenario steps use between faults.
//!
//! They wait for the deployment, optionally with the scenario's own time limit, and record the
//! roles of the servers over time.
//!
//! In the observation, `before` and `after` are the settled states around the faults.

use super::{SurvivalPlan, SurvivalRun, group};
use crate::{Result, deadline::WaitProgress};
use redis_conformance_base::wait::{Poll, pause};
use redis_conformance_manifest::roles::ContainerId;
use redis_conformance_observation::{
    log::FaultDetail,
    observation::{Election, SettledState},
    result::{Severity::Error, Symptom, SymptomKind},
    view::{HealthProblem, HealthView, Member, ProblemKind, RedisTopology},
};
use redis_conformance_target::{RESTARTS, permanent_obstacle};
use redis_conformance_traffic as traffic;
use redis_conformance_traffic::{Client, Observable};
use std::{sync::Arc, time::Duration};

/// The state of the deployment that ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitGoal {
    /// All Redis pods are ready and answer.
    Ready,
    /// All servers answer, follow one master per shard, and know each other.
    Agreed,
    /// No problem is left that the deployment did not have at its start.
    Recovered,
}

/// If the clients have a master, their next write reaches it within this time.
const NEXT_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

impl SurvivalRun {
    /// Updates the run after a scenario has scaled the deployment, applied other manifests, or lost
    /// its client pod.
    ///
    /// `plan` is given only if the manifests have changed, and `client` only if the client pod must
    /// be replaced. The number of pods to expect is read again in any case.
    pub async fn reload(
        &mut self,
        plan: Option<SurvivalPlan>,
        client: Option<Arc<Client>>,
    ) -> Result {
        let has_new_servers = plan.is_some();
        if let Some(plan) = plan {
            self.switch_to_plan(plan);
        }
        if let Some(client) = client {
            self.deployment.client = client;
        }
        self.deployment.update_expected_pods(&self.plan.roles).await?;

        // The first poll of a server finds out which credentials it accepts. That is the only
        // purpose of this poll.
        if has_new_servers {
            self.poll().await?;
        }
        Ok(())
    }

    /// Replaces the plan, and takes the servers from the new one. A server that the old plan did
    /// not have is left out. The others keep their earlier login as a fallback, for pods that have
    /// not been replaced yet.
    fn switch_to_plan(&mut self, plan: SurvivalPlan) {
        let old_servers = std::mem::take(&mut self.deployment.servers);
        for server in group::servers(&plan) {
            let old_server =
                old_servers.iter().find(|old| is_same_container(&old.role.id, &server.role.id));
            if let Some(old_server) = old_server {
                server.access.inherit_login(&old_server.access);
                self.deployment.servers.push(server);
            }
        }
        self.plan = plan;
    }

    /// Whether the problem keeps the deployment from reaching the goal.
    pub(super) fn blocks_goal(&self, goal: WaitGoal, problem: &HealthProblem) -> bool {
        match goal {
            WaitGoal::Ready => {
                let mut servers = self.deployment.servers.iter();
                let is_in_redis =
                    servers.any(|server| !server.is_sentinel && server.has_problem(problem));
                let is_redis_pod_problem = is_in_redis && problem.kind.is_pod_problem();
                // A crash or protected mode counts in a Sentinel too.
                let counts_in_any_server =
                    matches!(problem.kind, ProblemKind::Crash | ProblemKind::Protected);
                is_redis_pod_problem || counts_in_any_server
            }
            WaitGoal::Agreed => problem.kind != ProblemKind::RefusesWrites,
            WaitGoal::Recovered => self.is_new_problem(problem),
        }
    }

    /// Waits for the goal. With a limit, the wait lasts up to that long, unless a container cannot
    /// start. Without a limit, it lasts as long as the timeouts of the manifests allow.
    pub async fn await_goal(
        &self,
        goal: WaitGoal,
        limit: Option<Duration>,
    ) -> Result<SettledState> {
        let mut progress = self.new_wait_progress().with_time_limit(limit);
        // Return as soon as the problems are gone, without waiting for the roles to stay the same.
        let steady_ms = 0;
        self.settle(&mut progress, steady_ms, |problem| self.blocks_goal(goal, problem)).await
    }

    /// Waits before the first fault until all servers agree. If they do, this state is recorded as
    /// the one before the faults, so that startup problems which are gone by then do not count.
    pub async fn await_steady_state(&self) -> Result<SettledState> {
        let settled = self.await_goal(WaitGoal::Agreed, None).await?;
        if settled.problems.is_empty() {
            self.recorder.edit().before = settled.clone();
        }
        Ok(settled)
    }

    /// Completes the observation after the last step of a scenario. With `reads_back`, it also
    /// reads the written data back.
    ///
    /// A lasting fault is not healed here, so the run does not wait for a recovery from it.
    pub async fn conclude(&self, reads_back: bool) -> Result {
        // Under a lasting fault, the data can only be read if a master serves right now.
        if reads_back && self.lasting.any() && self.observation().after.is_none() {
            let after = self.await_masters(Some(NEXT_WRITE_TIMEOUT)).await?;
            if after.problems.is_empty() {
                self.recorder.edit().after = Some(after);
                self.read_back().await?;
            }
        }

        // An upgrade has already waited for its own recovery.
        if self.lasting.any() || self.observation().is_upgrade() {
            return self.collect_evidence().await;
        }

        // If a step has already waited for the recovery in vain, its result stands.
        if self.has_faults() && !self.has_failed_to_recover() {
            let after = self.await_goal(WaitGoal::Recovered, None).await?;
            self.recorder.edit().after = Some(after);
        }

        let view = self.poll().await?;
        if view.problems(&self.deployment.expected).is_empty() {
            self.sample_services(&view).await?;
        }
        if reads_back && self.has_faults() {
            self.read_back().await?;
        }
        self.collect_evidence().await
    }

    /// Whether an earlier wait for recovery ended with problems.
    fn has_failed_to_recover(&self) -> bool {
        let observation = self.observation();
        observation.after.as_ref().is_some_and(|after| !after.problems.is_empty())
    }

    /// Records how a wait ended, and returns the symptoms for the rules. A server that is down
    /// because of a lasting fault is not a symptom.
    pub fn record_problems(&self, mut settled: SettledState) -> Vec<Symptom> {
        // `settled.problems` has only the problems that the wait was about, so take all from its
        // last poll. A poll does not show failing clients, so those are carried over.
        let mut problems = settled.view.problems(&self.deployment.expected);
        let client_problems =
            settled.problems.iter().filter(|problem| problem.kind == ProblemKind::ClientsFail);
        problems.extend(client_problems.cloned());

        let mut symptoms = Vec::new();
        if self.lasting.any() {
            problems.retain(counts_during_lasting_fault);
            if settled.problems.iter().any(|problem| problem.kind == ProblemKind::NoMaster) {
                symptoms.extend(self.record_failed_election());
            }
        }
        for problem in &problems {
            let kind = if self.has_faults() {
                SymptomKind::NotRecovered(problem.clone())
            } else {
                SymptomKind::Unhealthy(problem.clone())
            };
            symptoms.push(Symptom { kind, severity: Error, text: problem.text.clone() });
        }

        settled.problems = problems;
        if self.has_faults() {
            self.recorder.edit().after = Some(settled);
        } else {
            self.recorder.edit().before = settled;
        }
        symptoms
    }

    /// Records that no replica took over after the last fault, and returns the symptom. Returns
    /// `None` if there was no replica, or if the old master is back.
    pub fn record_failed_election(&self) -> Option<Symptom> {
        let view = self.view();
        let last_fault_index = self.observation().faults.len().checked_sub(1)?;
        let had_replica = self.observation().before.view.replicas().next().is_some();
        if !had_replica {
            return None;
        }

        // A running master means that the old one is back. In a Cluster it proves nothing, because
        // the other shards still have their masters.
        let has_master = view.masters().any(|(master, _)| !self.lasting.affects(master));
        if has_master && view.topology() != RedisTopology::Cluster {
            return None;
        }

        self.add_fault_detail(FaultDetail::Election(Some(Election { promoted: None, view })));
        Some(Symptom {
            kind: SymptomKind::NotPromoted { fault: last_fault_index },
            severity: Error,
            text: "no replica was promoted".into(),
        })
    }

    /// Whether this master accepts writes and is not under a lasting fault.
    pub(super) fn is_serving_master(&self, master: &Member) -> bool {
        !self.lasting.affects(master) && master.redis().is_some_and(|redis| redis.refuses.is_none())
    }

    /// Returns the time since a poll first saw the first shard's current master as a master.
    pub fn time_since_promotion(&self) -> Duration {
        let observation = self.observation();
        let master = self.master();
        let shows_as_master =
            |view: &&HealthView| view.masters().any(|(member, _)| member.uid == master.uid);
        // Go back from the latest poll for as long as the polls show it as a master.
        let first_view_as_master =
            observation.views.iter().rev().take_while(shows_as_master).last();
        Duration::from_millis(
            first_view_as_master.map_or(0, |view| self.deployment.now_ms() - view.at_ms),
        )
    }

    /// Returns how long a master must be silent to count as down: `down-after-milliseconds`, or
    /// `cluster-node-timeout`. It is zero if nothing watches the master.
    pub fn failure_detection_time(&self) -> Duration {
        Duration::from_millis(self.timeouts.failure_detection_ms)
    }

    /// Returns how long the last fault that hit this pod has kept its Redis from the peers. A Redis
    /// that ends gracefully answers for a while after its fault, and that time does not count.
    pub fn downtime_of(&self, pod: &str) -> Option<Duration> {
        let observation = self.observation();
        let fault =
            observation.faults.iter().rfind(|fault| fault.pods.iter().any(|hit| hit == pod))?;
        let is_silent = |view: &&HealthView| view.redis().all(|(member, _)| member.pod != pod);
        let first_silent_view = observation.views.iter().rev().take_while(is_silent).last();

        let down_at_ms = first_silent_view.map_or(fault.at_ms, |view| view.at_ms.max(fault.at_ms));
        Some(Duration::from_millis(self.deployment.now_ms().saturating_sub(down_at_ms)))
    }

    /// Whether a Sentinel has been in TILT mode since the first fault. In that mode it takes no
    /// part in a failover.
    pub fn saw_tilt(&self) -> bool {
        let observation = self.observation();
        observation.views.iter().flat_map(HealthView::sentinels).any(|(_, sentinel)| sentinel.tilt)
    }

    /// Waits until each shard has a master that is not under a fault, and the clients write to it.
    /// If the time runs out, the result holds the remaining problem.
    pub async fn await_masters(&self, limit: Option<Duration>) -> Result<SettledState> {
        let began_ms = self.deployment.now_ms();
        // This is `None` unless the scenario has given a limit.
        let scenario_deadline_ms = WaitProgress::after_fault(&self.view(), began_ms)
            .with_time_limit(limit)
            .fixed_deadline_ms;

        self.watch(async |view| {
            let default_deadline_ms =
                began_ms + self.timeouts.takeover_ms(view) + self.timeouts.pod_replacement_ms();
            let until_ms = scenario_deadline_ms.unwrap_or(default_deadline_ms);
            let problem = self.master_or_client_problem(view, began_ms);
            if problem.is_some() && view.at_ms < until_ms {
                return Ok(self.keep_waiting("a master that clients write to", until_ms));
            }

            Ok(Poll::Ready(SettledState {
                view: view.clone(),
                problems: Vec::from_iter(problem),
                waited_ms: view.at_ms - began_ms,
            }))
        })
        .await
    }

    /// Returns a problem if a shard has no writable master, or if a client's latest write since
    /// `since_ms` was not acknowledged.
    fn master_or_client_problem(&self, view: &HealthView, since_ms: u64) -> Option<HealthProblem> {
        if self.all_masters_serve(&self.refresh_masters(view)) {
            return self.clients.redis.problem(self, view, since_ms);
        }
        let text = format!("no master has taken over: {view}");
        let no_particular_member = Member::default();
        Some(HealthProblem::new(ProblemKind::NoMaster, &no_particular_member, text))
    }

    /// Whether each shard has a master that accepts writes and is not under a lasting fault.
    pub(super) fn all_masters_serve(&self, masters: &[Option<Member>]) -> bool {
        masters
            .iter()
            .all(|master| master.as_ref().is_some_and(|master| self.is_serving_master(master)))
    }

    /// Waits for sidecars that crashed at their start, as many do until Redis is up. Returns when
    /// each of them runs or crash-loops.
    pub async fn await_sidecars(&self) -> Result {
        let until_ms = self.deployment.now_ms() + self.timeouts.pod_replacement_ms();
        self.watch(async |view| {
            let mut members = view.members.iter();
            if view.at_ms < until_ms && members.any(|member| self.has_starting_sidecar(member)) {
                return Ok(self.keep_waiting("a sidecar to start", until_ms));
            }
            Ok(Poll::Ready(()))
        })
        .await
    }

    /// Whether the member's pod has a sidecar that is down and may still start.
    fn has_starting_sidecar(&self, member: &Member) -> bool {
        // A sidecar whose image is not available was left out of the run, and will never start.
        let is_left_out = |name: &String| {
            self.deployment
                .server(member)
                .is_ok_and(|server| server.containers_without_image.contains(name))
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
        let pod = self.deployment.pod(member);
        permanent_obstacle(&pod.json, no_main_container, restart_limit).is_none()
    }

    /// Keeps polling for this long.
    pub async fn poll_for(&self, duration: Duration) -> Result {
        self.poll_during(async {
            pause(duration).await;
            Result::Ok(())
        })
        .await
    }

    /// Starts to record roles: the client pod asks each server for its role twenty times a second.
    /// This happens at most once per run, and only for a deployment with Sentinels.
    pub(super) async fn start_recording_roles(&self, view: &HealthView) -> Result {
        // The recording may be running, or may have been stopped already.
        let was_started =
            self.role_recording.borrow().is_some() || self.recorded_roles.borrow().is_some();
        if view.topology() != RedisTopology::Sentinel || was_started {
            return Ok(());
        }

        let mut servers = Vec::new();
        for member in view.members.iter().filter(|member| member.answers()) {
            let mut server = Observable {
                name: member.pod.clone(),
                endpoint: self.deployment.endpoint(member)?,
                host: self.deployment.host(member),
                sentinel_of: None,
            };
            if member.is_sentinel {
                server.name = format!("Sentinel of {}", member.pod);
                server.sentinel_of = self.shards.get(0).sentinel_master_name;
            }
            servers.push(server);
        }

        let observing = self.deployment.client.observe(servers).await?;
        self.role_recording.replace(Some(observing));
        Ok(())
    }

    /// Stops recording roles, and returns the roles since the first fault. Returns `None` if they
    /// were not recorded.
    pub async fn stop_recording_roles(&self) -> Result<Option<traffic::Observation>> {
        if let Some(observing) = self.role_recording.take() {
            self.recorded_roles.replace(Some(observing.stop().await?));
        }
        Ok(self.recorded_roles.borrow().clone())
    }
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
