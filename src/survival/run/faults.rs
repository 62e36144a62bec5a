//! What events have in common: choosing victims, recording a fault, and waiting for the deployment
//! to react.

use super::Run;
use crate::{
    base::wait::Poll,
    manifest::Object,
    survival::{
        Result, fault,
        fault::Deletion,
        observation::{Election, Fault},
        view::{Member, State, Topology},
    },
    targets::{Kill, Target},
};
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};

/// How long a Sentinel in TILT mode may postpone an election. The mode lasts 30 s after each stall.
const TILT_MS: u64 = 90_000;
/// How long Sentinels that lack the votes get to log their attempt.
const LAST_VOTE_MS: u64 = 3000;

impl Run {
    pub(crate) fn target(&self) -> &dyn Target {
        self.deployment.target.as_ref()
    }

    /// Whether Sentinels or cluster nodes watch the master, and were healthy before the event.
    pub(in crate::survival) fn can_fail_over(&self) -> bool {
        self.timeouts.detection > 0 && self.observation.borrow().before.problems.is_empty()
    }

    /// The master of the first shard.
    pub(crate) fn master(&self) -> Member {
        self.shards.borrow()[0].master.clone()
    }

    /// The masters of the workload under test, of a cluster only one. If the workload has only
    /// replicas, one of those.
    pub(crate) fn victims(&self) -> Vec<Member> {
        let (view, is_own) =
            (self.view(), |member: &Member| self.deployment.servers[0].runs(member));
        let mut victims: Vec<Member> =
            self.shards.borrow().iter().map(|shard| shard.master.clone()).filter(is_own).collect();
        if victims.is_empty() {
            victims.extend(view.redis().map(|(member, _)| member.clone()).find(is_own));
        } else if view.topology() == Topology::Cluster {
            victims.truncate(1);
        }
        victims
    }

    /// Records that a fault hits these members from now on. `verb` continues the name of a pod.
    pub(crate) fn begin_fault(&self, members: &[Member], verb: &str) {
        let pods: Vec<String> = members
            .iter()
            .map(|member| member.pod.clone())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let what = if let [pod] = &pods[..] {
            format!("{pod} {verb}")
        } else {
            format!("each of {} pods {verb}", pods.len())
        };
        let fault = Fault {
            at_ms: self.deployment.now_ms(),
            what,
            pods,
            master: self.master().pod,
            ..Fault::default()
        };
        self.tracker.borrow_mut().begin_injected_fault();
        let mut observation = self.observation.borrow_mut();
        observation.views.push(self.view());
        observation.faults.push(fault);
    }

    /// Reads or changes the record of the latest fault.
    pub(crate) fn update_fault<T: Default>(&self, update: impl FnOnce(&mut Fault) -> T) -> T {
        self.observation.borrow_mut().faults.last_mut().map(update).unwrap_or_default()
    }

    pub(in crate::survival) async fn kill(&self, members: &[Member]) -> Result {
        let containers: BTreeSet<_> =
            members.iter().map(|member| self.deployment.container(member)).collect();
        self.order_restarts(members).await?;
        let kills = containers
            .iter()
            .map(|container| fault::kill_container(self.target(), container, Kill::Kill));
        self.during(try_join_all(kills)).await?;
        self.deployment.ended.borrow_mut().extend_from_slice(members);
        Ok(())
    }

    pub(in crate::survival) async fn delete(&self, members: &[Member], how: Deletion) -> Result {
        let pods: BTreeMap<_, _> =
            members.iter().map(|member| (&member.uid, self.deployment.pod(member))).collect();
        let workloads: BTreeSet<_> = members
            .iter()
            .map(|member| Ok(&self.deployment.server(member)?.role.id.workload))
            .collect::<Result<_>>()?;
        if how == Deletion::InOrder
            && workloads
                .iter()
                .all(|workload| self.plan.set.get(workload).is_some_and(Object::is_of_compose))
        {
            // Compose creates a container only after the old one has gone, as the strategy
            // `Recreate` of its Deployment does.
            try_join_all(
                workloads
                    .into_iter()
                    .map(|workload| fault::restart_workload(self.target(), workload)),
            )
            .await?;
            self.during(try_join_all(
                pods.values().map(|pod| fault::is_gone(self.target(), &pod.json)),
            ))
            .await?;
        } else {
            self.during(try_join_all(
                pods.values().map(|pod| fault::delete_pod(self.target(), &pod.json, how)),
            ))
            .await?;
        }
        if how == Deletion::InOrder {
            // Records whether they took their whole grace period.
            self.poll().await?;
        }
        Ok(())
    }

    /// Waits while the old master is away, until a replica takes over or none can any more. Returns
    /// whether one did.
    pub(in crate::survival) async fn await_election(&self, old: &Member) -> Result<bool> {
        let began = self.deployment.now_ms();
        let fault_ms = self.update_fault(|fault| fault.at_ms);
        let before = self
            .observation
            .borrow()
            .views
            .iter()
            .rfind(|view| view.at_ms <= fault_ms)
            .cloned()
            .unwrap_or_default();
        let candidates: Vec<&String> =
            before.replicas_of(old).map(|(replica, _)| &replica.uid).collect();
        let (mut since, mut until) = (began, 0);
        let election = self.watch(async |view| {
            let masters = || view.masters().map(|(member, _)| member);
            let promoted = view
                .successors(&old.pod)
                .find(|member| candidates.contains(&&member.uid))
                .map(|member| member.pod.clone());
            if promoted.is_none()
                && masters().any(|member| member.pod == old.pod && member.run_id != old.run_id)
            {
                return Ok(Poll::Ready(None));
            }
            if view.sentinels().any(|(_, sentinel)| sentinel.tilt) {
                since = view.at_ms.min(began + TILT_MS);
            }
            until = until.max(match (self.timeouts.detection, candidates.is_empty()) {
                (0, _) => since + 1000,
                (detection, true) => since + detection + 1000,
                _ => since + self.timeouts.election(view),
            });
            let is_away = |member: &Member| {
                member.uid == old.uid && view.sentinels().all(|(other, _)| other.uid != old.uid)
            };
            let voters = before.sentinels().filter(|(member, _)| !is_away(member)).count() as u64;
            let is_lost = view.monitors().next().is_some()
                && view.monitors().all(|(_, monitor)| {
                    monitor.flags.contains("s_down") && monitor.votes_needed() > voters
                });
            let until = if is_lost {
                until.min(since + self.timeouts.detection + LAST_VOTE_MS)
            } else {
                until
            };
            if promoted.is_none() && view.at_ms < until {
                return Ok(self.awaiting(format!("a replica to take over from {}", old.pod), until));
            }
            Ok(Poll::Ready(Some(Election { promoted, view: view.clone() })))
        });
        let election = election.await?;
        let promoted = election.as_ref().is_some_and(|election| election.promoted.is_some());
        let waits = election.as_ref().is_some_and(|election| {
            !promoted && self.client_problem(&election.view, began).is_some()
        });
        self.update_fault(|fault| (fault.election, fault.waits) = (election, waits));
        Ok(promoted)
    }

    /// Waits after an election until clients write to the new master. If they do not, they depend
    /// on the old master's return.
    pub(in crate::survival) async fn await_clients(&self) -> Result {
        let began = self.deployment.now_ms();
        let until = began
            + self.timeouts.or_operator(2 * self.timeouts.slack + self.timeouts.detection)
            + self.timeouts.probes;
        let problem = self.watch(async |view| {
            Ok(match self.client_problem(view, began) {
                Some(_) if view.at_ms < until => {
                    self.awaiting("clients to write to the new master", until)
                }
                problem => Poll::Ready(problem),
            })
        });
        let problem = problem.await?;
        if problem.is_some() {
            // The rules need the labels at the end of the wait.
            self.update_fault(|fault| {
                fault.election.iter_mut().for_each(|election| election.view = self.view());
            });
        }
        self.update_fault(|fault| (fault.waits, fault.stranded) = (problem.is_some(), problem));
        Ok(())
    }

    /// Waits while a node is away, until its pods run elsewhere or cannot. If the master cannot,
    /// waits for an election.
    pub(in crate::survival) async fn await_rescheduling(&self) -> Result {
        let fault = self.update_fault(|fault| fault.clone());
        let before = self.observation.borrow().view_before(&fault).cloned().unwrap_or_default();
        let own = &self.deployment.servers[0];
        let (old, mut progress) =
            (before.members.iter().filter(|member| own.runs(member)), self.progress());
        let running = old.clone().filter(|member| !member.node.is_empty()).count();
        let is_gone = |member: &Member| {
            old.clone().any(|old| old.uid == member.uid && fault.pods.contains(&old.pod))
        };
        let moved = self.watch(async |view| {
            progress.record(view);
            let pods = || view.members.iter().filter(|member| own.runs(member) && !is_gone(member));
            if pods().filter(|member| !member.node.is_empty()).count() >= running {
                return Ok(Poll::Ready(true));
            }
            let is_bound = pods().any(|member| matches!(&member.state, State::Unschedulable(why) if why.contains("node affinity")));
            let until = pods().filter(|member| !member.ready).map(|member| progress.member_deadline(member, &self.timeouts)).max();
            let until = until.unwrap_or(progress.advanced_ms + self.timeouts.slack / 2);
            Ok(if is_bound || view.at_ms > until { Poll::Ready(false) } else { self.awaiting("another node for the pod", until) })
        });
        if moved.await? {
            return Ok(());
        }
        match before
            .masters()
            .find(|(member, _)| member.pod == fault.master && fault.pods.contains(&member.pod))
        {
            Some((master, _)) if self.can_fail_over() => {
                if self.await_election(master).await? {
                    self.await_clients().await?;
                }
            }
            _ => self.update_fault(|fault| fault.waits = true),
        }
        Ok(())
    }
}
