//! What the steps of a scenario need of a run between faults: waits with the scenario's own limit,
//! and the roles over time.

use super::{Plan, Run, group};
use crate::{
    base::wait::Poll,
    survival::{
        Result,
        Severity::Error,
        deadline::Progress,
        observation::{Election, Settling},
        result::{Symptom, SymptomKind},
        traffic,
        traffic::{Client, Observable},
        view::{Member, Problem, ProblemKind, Topology, View},
    },
    targets::{RESTARTS, permanent_obstacle},
};
use std::{sync::Arc, time::Duration};

/// What a wait is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// All Redis pods are ready and answer.
    Ready,
    /// All servers answer, follow one master per shard, and know each other.
    Agreed,
    /// No problem is left that the deployment did not have at its start.
    Recovered,
}

/// Clients that have a master write to it again within this time.
const NEXT_WRITE: Duration = Duration::from_secs(1);

impl Run {
    /// Follows a scenario that has scaled the deployment, applied other manifests, or lost its
    /// client pod.
    pub(crate) async fn reload(
        &mut self,
        plan: Option<Plan>,
        client: Option<Arc<Client>>,
    ) -> Result {
        let has_new_servers = plan.is_some();
        if let Some(plan) = plan {
            let known = std::mem::replace(&mut self.deployment.servers, group::servers(&plan));
            let name =
                |id: &crate::manifest::roles::ContainerId| (id.workload.clone(), id.name.clone());
            self.deployment.servers.retain(|server| {
                let earlier = known.iter().find(|old| name(&old.role.id) == name(&server.role.id));
                earlier.inspect(|old| server.access.succeed(&old.access)).is_some()
            });
            self.plan = plan;
        }
        if let Some(client) = client {
            self.deployment.client = client;
        }
        self.expect_pods().await?;
        // The first poll of a server finds its login.
        if has_new_servers { self.poll().await.map(drop) } else { Ok(()) }
    }

    pub(super) fn counts_for(&self, goal: Goal, problem: &Problem) -> bool {
        match goal {
            Goal::Ready => {
                let is_of_redis = self
                    .deployment
                    .servers
                    .iter()
                    .any(|server| !server.is_sentinel && problem.is_in(server));
                problem.kind <= ProblemKind::Protected || problem.kind.is_of_a_pod() && is_of_redis
            }
            Goal::Agreed => problem.kind != ProblemKind::RefusesWrites,
            Goal::Recovered => self.is_new(problem),
        }
    }

    /// Waits for the goal. With a limit the wait lasts that long, unless a container cannot start;
    /// without one, as long as the manifests allow.
    pub(crate) async fn await_goal(&self, goal: Goal, limit: Option<Duration>) -> Result<Settling> {
        self.settle(&mut self.progress().within(limit), 0, |problem| self.counts_for(goal, problem))
            .await
    }

    /// Waits before the first fault until all servers agree. Problems of the start that have gone
    /// by then do not count.
    pub(crate) async fn await_steady_state(&self) -> Result<Settling> {
        let settling = self.await_goal(Goal::Agreed, None).await?;
        if settling.problems.is_empty() {
            self.observation.borrow_mut().before = settling.clone();
        }
        Ok(settling)
    }

    /// Completes the observation after the last step of a scenario. A fault that lasts stays, so no
    /// recovery from it is awaited.
    pub(crate) async fn conclude(&self, reads_back: bool) -> Result {
        if reads_back && self.has_lasting_fault() && self.observation.borrow().after.is_none() {
            let after = self.await_masters(Some(NEXT_WRITE)).await?;
            if after.problems.is_empty() {
                self.observation.borrow_mut().after = Some(after);
                self.read_back().await?;
            }
        }
        // An upgrade has waited for its own recovery.
        if self.has_lasting_fault() || self.observation.borrow().is_upgrade() {
            return self.collect_evidence().await;
        }
        let has_given_up = self
            .observation
            .borrow()
            .after
            .as_ref()
            .is_some_and(|after| !after.problems.is_empty());
        if self.has_faults() && !has_given_up {
            let after = self.await_goal(Goal::Recovered, None).await?;
            self.observation.borrow_mut().after = Some(after);
        }
        let view = self.poll().await?;
        if view.problems(&self.expected).is_empty() {
            self.sample_services(&view).await?;
        }
        if reads_back && self.has_faults() {
            self.read_back().await?;
        }
        self.collect_evidence().await
    }

    /// The master of each shard, as it was last seen.
    pub(crate) fn shard_masters(&self) -> Vec<Member> {
        self.shards.borrow().iter().map(|shard| shard.master.clone()).collect()
    }

    /// How many Redis, or how many Sentinels, the workloads ask for.
    pub(crate) fn expected_pods(&self, are_sentinels: bool) -> usize {
        let servers = self.deployment.servers.iter().zip(&self.expected.pods);
        servers
            .filter(|(server, _)| server.is_sentinel == are_sentinels)
            .map(|(_, (_, _, pods))| pods)
            .sum()
    }

    /// `1 of 3 ready`.
    pub(crate) fn readiness(&self) -> String {
        let ready =
            self.view().redis().filter(|(member, _)| member.ready && !member.terminating).count();
        format!("{ready} of {} ready", self.expected_pods(false))
    }

    /// Records how a wait ended, and returns the symptoms for the rules. What a lasting fault holds
    /// down is none.
    pub(crate) fn record_problems(&self, mut settling: Settling) -> Vec<Symptom> {
        let view = &settling.view;
        let mut problems = view.problems(&self.expected);
        problems.extend(
            settling
                .problems
                .iter()
                .filter(|problem| problem.kind == ProblemKind::ClientsFail)
                .cloned(),
        );
        let mut symptoms = Vec::new();
        if self.has_lasting_fault() {
            problems.retain(|problem| {
                matches!(
                    problem.kind,
                    ProblemKind::Crash | ProblemKind::Unschedulable | ProblemKind::ClientsFail
                )
            });
            if settling.problems.iter().any(|problem| problem.kind == ProblemKind::NoMaster) {
                symptoms.extend(self.record_failed_election());
            }
        }
        let kind =
            if self.has_faults() { SymptomKind::NotRecovered } else { SymptomKind::Unhealthy };
        symptoms.extend(problems.iter().map(|problem| Symptom {
            kind: kind(problem.clone()),
            severity: Error,
            text: problem.text.clone(),
        }));
        settling.problems = problems;
        if self.has_faults() {
            self.observation.borrow_mut().after = Some(settling);
        } else {
            self.observation.borrow_mut().before = settling;
        }
        symptoms
    }

    /// Records that no replica took over after the last fault. `None` if there was no replica, or
    /// the old master is back.
    pub(crate) fn record_failed_election(&self) -> Option<Symptom> {
        let (view, fault) = (self.view(), self.observation.borrow().faults.len().checked_sub(1)?);
        self.observation.borrow().before.view.replicas().next()?;
        view.masters()
            .all(|(master, _)| self.is_held(master) || view.topology() == Topology::Cluster)
            .then_some(())?;
        self.update_fault(|fault| fault.election = Some(Election { promoted: None, view }));
        Some(Symptom {
            kind: SymptomKind::NotPromoted { fault },
            severity: Error,
            text: "no replica was promoted".into(),
        })
    }

    /// Whether this master accepts writes, and no fault holds it.
    pub(super) fn serves(&self, master: &Member) -> bool {
        !self.is_held(master) && master.redis().is_some_and(|redis| redis.refuses.is_none())
    }

    /// How long ago a poll first saw the master of the first shard as master.
    pub(crate) fn promoted_ago(&self) -> Duration {
        let (observation, master) = (self.observation.borrow(), self.master());
        let is_master = |view: &&View| view.masters().any(|(member, _)| member.uid == master.uid);
        let first = observation.views.iter().rev().take_while(is_master).last();
        Duration::from_millis(first.map_or(0, |view| self.deployment.now_ms() - view.at_ms))
    }

    /// Whether a Sentinel was in TILT mode since the first fault. It then takes part in no
    /// failover.
    pub(crate) fn saw_tilt(&self) -> bool {
        self.observation
            .borrow()
            .views
            .iter()
            .flat_map(View::sentinels)
            .any(|(_, sentinel)| sentinel.tilt)
    }

    /// Waits until each shard has a master that no fault holds, and the clients write to it.
    /// Returns what is missing after the limit.
    pub(crate) async fn await_masters(&self, limit: Option<Duration>) -> Result<Settling> {
        let began = self.deployment.now_ms();
        let until = Progress::since(&self.view(), began).within(limit).limit_ms;
        self.watch(async |view| {
            let until =
                until.unwrap_or(began + self.timeouts.election(view) + self.timeouts.start());
            let serves = |master: &Member| self.serves(master);
            let problem =
                if self.masters(view).iter().all(|master| master.as_ref().is_some_and(serves)) {
                    self.client_problem(view, began)
                } else {
                    Some(Problem::of(
                        ProblemKind::NoMaster,
                        &Member::default(),
                        format!("no master has taken over: {view}"),
                    ))
                };
            Ok(match problem {
                Some(_) if view.at_ms < until => {
                    self.awaiting("a master that clients write to", until)
                }
                problem => Poll::Ready(Settling {
                    view: view.clone(),
                    problems: Vec::from_iter(problem),
                    waited_ms: view.at_ms - began,
                }),
            })
        })
        .await
    }

    /// Waits for sidecars that crashed at their start: many wait for Redis that way. Returns when
    /// each runs or crash-loops.
    pub(crate) async fn await_sidecars(&self) -> Result {
        let until = self.deployment.now_ms() + self.timeouts.start();
        self.watch(async |view| {
            let may_start = |member: &Member| {
                let is_left_out = |name| {
                    self.deployment
                        .server(member)
                        .is_ok_and(|server| server.left_out.contains(name))
                };
                (member.is_unready_after_restart()
                    || member.blocked_sidecar.as_ref().is_some_and(|name| !is_left_out(name)))
                    && permanent_obstacle(&self.deployment.pod(member).json, "", RESTARTS).is_none()
            };
            let is_waiting = view.at_ms < until && view.members.iter().any(may_start);
            Ok(if is_waiting {
                self.awaiting("a sidecar to start", until)
            } else {
                Poll::Ready(())
            })
        })
        .await
    }

    /// Keeps polling for this long.
    pub(crate) async fn pass(&self, time: Duration) -> Result {
        self.during(async {
            crate::base::wait::pause(time).await;
            Result::Ok(())
        })
        .await
    }

    /// From now on, the client pod asks each server of a Sentinel set for its role twenty times a
    /// second.
    pub(super) async fn observe(&self, view: &View) -> Result {
        if view.topology() != Topology::Sentinel
            || self.observing.borrow().is_some()
            || self.observed.borrow().is_some()
        {
            return Ok(());
        }
        let mut servers = Vec::new();
        for member in view.members.iter().filter(|member| member.answers()) {
            let name = if member.is_sentinel {
                format!("Sentinel of {}", member.pod)
            } else {
                member.pod.clone()
            };
            let sentinel_of =
                self.shards.borrow()[0].monitor.clone().filter(|_| member.is_sentinel);
            servers.push(Observable {
                name,
                endpoint: self.deployment.endpoint(member)?,
                host: self.deployment.host(member),
                sentinel_of,
            });
        }
        self.observing.replace(Some(self.deployment.client.observe(servers).await?));
        Ok(())
    }

    /// Ends that, and returns the roles since the first fault. `None` if they were not recorded.
    pub(crate) async fn stop_observing(&self) -> Result<Option<traffic::Observation>> {
        if let Some(observing) = self.observing.take() {
            self.observed.replace(Some(observing.stop().await?));
        }
        Ok(self.observed.borrow().clone())
    }
}
