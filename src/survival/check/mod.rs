//! Judges an observation. It is a pure function, so recorded observations test it.

mod capacity;
pub(crate) mod listening;
mod writes;

#[cfg(test)]
mod tests;

use super::{
    Event,
    events::Needs,
    observation::{Fault, Observation, Settling, Shard, Upgrade},
    persistence::Storage,
    result::{Checked, Failover, Fate, Severity, Symptom, SymptomKind},
    view::{Member, Problem, ProblemKind, Topology, View},
};
use std::{collections::BTreeMap, ops::Range};

/// Begins the message of a result that a stalled machine made worthless.
pub(crate) const STALLED: &str = "the machine stalled";

pub(crate) fn check(observation: &Observation) -> Checked {
    let mut checked = Checked {
        fate: Fate::NotTried,
        pods: BTreeMap::new(),
        acknowledged: observation.shards.iter().map(|shard| shard.acknowledged).sum(),
        lost: 0,
        down_ms: None,
        in_flight: None,
        failovers: Vec::new(),
        recovered: None,
        symptoms: Vec::new(),
        undecided: None,
        stalled: false,
    };
    // The faults of the old manifests are not those of the upgrade.
    if !observation.is_upgrade() {
        checked.start(observation);
    }
    checked.surroundings(observation);
    if let (Some(event), Some(after), None) =
        (observation.event, &observation.after, &observation.skipped)
    {
        checked.elections(observation, event);
        checked.recovery(
            observation,
            &[after.problems.clone(), observation.problems_of_upgrade(after)].concat(),
        );
        checked.data(observation, event);
        checked.in_flight(observation, event);
        if let Some(capacity) = &observation.capacity {
            checked.capacity(observation, capacity);
        }
        let outages: Option<Vec<u64>> =
            (0..observation.faults.len()).map(|fault| observation.down_ms(fault)).collect();
        checked.down_ms = outages.and_then(|outages| outages.into_iter().max());
        checked.failovers =
            (0..observation.faults.len()).filter_map(|fault| observation.failover(fault)).collect();
    }
    // A procedure is no event, so nothing says which writes must survive it.
    if let (None, Some(after)) = (observation.event, &observation.after) {
        checked.recovery(observation, &after.problems);
    }
    if let Some(reason) = &observation.stuck_rollout {
        // An upgrade is judged by its data, and the user's cluster may have a node for the new pod.
        let is_error = !observation.is_upgrade() && observation.skipped.is_none();
        checked.report(
            SymptomKind::StuckRollout,
            is_error,
            format!("the rollout does not finish: {reason}"),
        );
    }
    if let Some(upgrade) = &observation.upgrade {
        checked.upgrade(upgrade);
    }
    checked.fate = checked.pods.values().copied().max().unwrap_or(Fate::NotTried);
    let errors = || checked.symptoms.iter().filter(|symptom| symptom.severity == Severity::Error);
    // No stall makes a master refuse a password.
    let is_refused = |symptom: &Symptom| {
        matches!(&symptom.kind, SymptomKind::Unhealthy(problem) | SymptomKind::NotRecovered(problem) if problem.kind == ProblemKind::ReplicaNotSynced
            && observation.logs.iter().any(|log| log.pod == problem.pod && log.ends_with_refused_login()))
    };
    if let (Some(stall), Some(first)) = (
        &observation.stall,
        errors().find(|symptom| symptom.kind.depends_on_time() && !is_refused(symptom)),
    ) {
        checked.undecided =
            Some(format!("{STALLED} ({stall}), so this is no verdict: {}", first.text));
        checked.stalled = true;
    } else if checked.fate <= Fate::Waits
        && (checked.acknowledged == 0 || observation.faults.is_empty())
    {
        checked.undecided =
            Some("nothing was written or nothing was broken, so nothing was tested".into());
    }
    checked
}

impl SymptomKind {
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Self::Lost { .. } | Self::LostInFlight { .. })
    }

    pub(crate) fn depends_on_time(&self) -> bool {
        match self {
            Self::Unhealthy(problem) | Self::NotRecovered(problem) => {
                problem.kind >= ProblemKind::NotReady
            }
            Self::LostInFlight { .. } | Self::NotPromoted { .. } => true,
            _ => false,
        }
    }
}

impl Checked {
    fn report(&mut self, kind: SymptomKind, is_error: bool, text: String) {
        self.symptoms.push(Symptom {
            kind,
            severity: if is_error { Severity::Error } else { Severity::Warning },
            text,
        });
    }

    fn set_fate(&mut self, pod: &str, fate: Fate) {
        let known = self.pods.entry(pod.to_owned()).or_insert(fate);
        *known = fate.max(*known);
    }

    /// Marks the pod if the problem is that a Redis under test is not up.
    fn mark_down(&mut self, observation: &Observation, view: &View, problem: &Problem) {
        let own = || {
            view.members
                .iter()
                .filter(|member| !member.is_sentinel && member.workload == observation.workload)
        };
        if problem.kind.is_of_a_pod()
            && own().any(|member| {
                member.pod == problem.pod
                    && member.container == problem.container
                    && !(member.answers() && member.ready)
            })
        {
            self.set_fate(&problem.pod, Fate::NeverStarts);
        } else if problem.kind == ProblemKind::MissingPod
            && own().next().is_none()
            && observation.faults.is_empty()
        {
            self.set_fate(&observation.workload, Fate::NeverStarts);
        }
    }

    /// What was wrong without any fault.
    fn start(&mut self, observation: &Observation) {
        let before = &observation.before;
        for problem in &before.problems {
            self.mark_down(observation, &before.view, problem);
            // The user's cluster may have more nodes than this one, and the image of every sidecar.
            let lacks_nodes =
                before.problems.iter().any(|other| other.kind == ProblemKind::Unschedulable);
            let lacks_image =
                before.view.members.iter().any(|member| member.blocked_sidecar.is_some())
                    && observation.crashes.is_empty();
            let is_ours = match problem.kind {
                ProblemKind::Unschedulable => true,
                ProblemKind::MissingPod | ProblemKind::RefusesWrites => lacks_nodes || lacks_image,
                _ => false,
            };
            let severity = if is_ours && before.view.masters().next().is_some() {
                Severity::Untested
            } else {
                Severity::Error
            };
            self.symptoms.push(Symptom {
                kind: SymptomKind::Unhealthy(problem.clone()),
                severity,
                text: problem.text.clone(),
            });
        }
        for (_, problem) in observation.crashed_sidecars(before) {
            self.report(SymptomKind::Unhealthy(problem.clone()), true, problem.text);
        }
        for (start, early) in observation.early_starts.iter().enumerate() {
            self.report(
                SymptomKind::StartedEarly { start },
                early.is_applied_with_redis,
                format!("{} failed at its first start", early.workload),
            );
        }
        if observation.formed_cluster {
            let severity = match &observation.failed_job {
                None => Severity::Warning,
                // The stand-in for the Job's image may lack a tool.
                Some((_, log)) if log.lines.is_empty() || log.lacks_program() => Severity::Untested,
                // It may only need more time.
                Some((_, log))
                    if observation.failed_job_exit.is_none() && log.last_error().is_none() =>
                {
                    Severity::Untested
                }
                Some(_) => Severity::Error,
            };
            self.symptoms.push(Symptom {
                kind: SymptomKind::ClusterNotFormed,
                severity,
                text: "no cluster node had slots".into(),
            });
        }
        // A Cluster that is not healthy has a finding that says why.
        if before.problems.is_empty() {
            for (node, workload) in observation.outside_cluster.iter().enumerate() {
                let text = format!("{workload} is not in the Cluster");
                self.symptoms.push(Symptom {
                    kind: SymptomKind::OutsideCluster { node },
                    severity: Severity::Untested,
                    text,
                });
            }
        }
    }

    /// Parts that did not run, and Services that lead to replicas.
    fn surroundings(&mut self, observation: &Observation) {
        for (part, (workload, container, image)) in observation.left_out.iter().enumerate() {
            let text = format!(
                "container {container} of {workload} was not tested: the image {image} is not \
                 available"
            );
            self.symptoms.push(Symptom {
                kind: SymptomKind::LeftOut { part },
                severity: Severity::Untested,
                text,
            });
        }
        for (sample, service) in
            observation.services.iter().enumerate().filter(|(_, service)| service.read_only > 0)
        {
            let text = format!(
                "{} of {} connections to Service {} get READONLY",
                service.read_only, service.connections, service.service
            );
            self.report(
                SymptomKind::ReadOnlyService { sample },
                service.application.is_some(),
                text,
            );
        }
    }

    fn upgrade(&mut self, upgrade: &Upgrade) {
        for (update, refused) in upgrade.refused.iter().enumerate() {
            let text = format!("{} is refused: {}", refused.object, refused.reason);
            self.report(SymptomKind::Refused { update }, !refused.depends_on_cluster, text);
        }
        if let Some(version) = &upgrade.one_program {
            let text = format!(
                "{version} stood in for both {} and {}",
                upgrade.images[0], upgrade.images[1]
            );
            self.symptoms.push(Symptom {
                kind: SymptomKind::SameStandIn,
                severity: Severity::Untested,
                text,
            });
        }
        if let Some(rollback) =
            upgrade.rollback.as_ref().filter(|_| self.lost == 0 && self.recovered == Some(true))
        {
            let lost = (rollback.lost > 0).then(|| format!("{} writes are lost", rollback.lost));
            if let Some(text) = rollback.failure.clone().or(lost) {
                self.report(SymptomKind::RollbackFails, false, text);
            }
        }
    }

    fn elections(&mut self, observation: &Observation, event: Event) {
        for (index, fault) in observation.faults.iter().enumerate() {
            let Some(election) = &fault.election else { continue };
            // Several pods share a node by the scheduler's choice, which another cluster may make
            // differently.
            let is_due = observation.promises_failover()
                && (fault.pods.len() == 1 || event.spec().needs == Needs::Replicas);
            if election.promoted.is_none() {
                let seconds = election.view.at_ms.saturating_sub(fault.at_ms) / 1000;
                let text =
                    format!("no replica was promoted within {seconds} s after {}", fault.what);
                self.report(SymptomKind::NotPromoted { fault: index }, is_due, text);
            } else if let Some(pod) = observation.sentinel_without_majority(fault) {
                let text = format!("the Sentinel of {pod} had no majority after {}", fault.what);
                self.report(SymptomKind::NoMajority { fault: index, pod }, is_due, text);
            }
            if let Some(problem) = &fault.stranded {
                self.report(
                    SymptomKind::NotRecovered(problem.clone()),
                    is_due,
                    format!("while the old master is away, {}", problem.text),
                );
            }
        }
    }

    fn recovery(&mut self, observation: &Observation, problems: &[Problem]) {
        let Some(after) = &observation.after else { return };
        self.recovered = Some(problems.is_empty());
        // A bare Pod does not set out to come back.
        let is_bare = problems.iter().any(|problem| {
            problem.kind == ProblemKind::MissingPod && problem.workload.starts_with("Pod ")
        });
        for problem in problems {
            self.mark_down(observation, &after.view, problem);
            self.report(
                SymptomKind::NotRecovered(problem.clone()),
                !is_bare,
                format!("after {} s: {}", after.waited_ms / 1000, problem.text),
            );
        }
    }

    /// The writes made before the event.
    fn data(&mut self, observation: &Observation, event: Event) {
        let was_hit =
            |pod: &String| observation.faults.iter().any(|fault| fault.pods.contains(pod));
        let own = || {
            observation
                .before
                .view
                .redis()
                .map(|(member, _)| member)
                .filter(|member| member.workload == observation.workload)
        };
        for (index, shard) in observation.shards.iter().enumerate() {
            if observation.topology == Topology::Independent
                && !was_hit(&shard.pod)
                && shard.read_back.as_ref().is_some_and(|read| read.lost == 0)
            {
                // It ran on another node, so the event says nothing about it.
                self.acknowledged -= shard.acknowledged;
                continue;
            }
            let fate = match &shard.read_back {
                None => Fate::NeverStarts,
                Some(read) if read.lost > 0 => {
                    let before = &observation.before.view;
                    let masters = before.masters().filter(|(master, _)| master.pod == shard.pod);
                    let had_copy = event.spec().needs == Needs::Replicas
                        || masters
                            .flat_map(|(master, _)| before.replicas_of(master))
                            .any(|(replica, _)| !was_hit(&replica.pod));
                    let replicated = (observation.promises_failover() && had_copy)
                        .then(|| "a replica had the data and could take over".to_owned());
                    let promise = shard
                        .persistence
                        .promise(event)
                        .or(replicated)
                        .or_else(|| observation.kept_on_node(shard));
                    let promise =
                        promise.filter(|_| observation.setting_that_drops_data().is_none());
                    let text = promise.as_ref().map_or_else(
                        || read.summary.clone(),
                        |promise| format!("{promise}, and yet: {}", read.summary),
                    );
                    self.report(SymptomKind::Lost { shard: index }, promise.is_some(), text);
                    self.lost += read.lost;
                    Fate::Loses
                }
                Some(_) if observation.faults.iter().any(|fault| fault.waits) => Fate::Waits,
                Some(_) => Fate::Keeps,
            };
            if fate == Fate::NeverStarts && self.recovered == Some(true) {
                self.undecided = Some(format!("the data of {} could not be read back", shard.pod));
            }
            // A workload of replicas is listed by its own pod.
            let listed = own()
                .find(|member| member.pod == shard.pod)
                .or_else(|| own().find(|member| was_hit(&member.pod)));
            self.set_fate(listed.map_or(&shard.pod, |member| &member.pod), fate);
        }
    }
}

impl Observation {
    /// A sidecar that crashes keeps its pod out of every Service.
    fn crashed_sidecars<'s>(&self, settled: &'s Settling) -> Vec<(&'s Member, Problem)> {
        let is_down = |member: &Member| {
            settled
                .problems
                .iter()
                .any(|problem| problem.kind == ProblemKind::Crash && problem.pod == member.pod)
        };
        let mut all = Vec::new();
        for member in settled.view.members.iter().filter(|member| {
            member.answers() && member.blocked_sidecar.is_some() && !is_down(member)
        }) {
            let crash = self.crashes.iter().find(|crash| crash.pod == member.pod);
            all.extend(crash.map(|crash| {
                (member, Problem::of(ProblemKind::Crash, member, crash.text.clone()))
            }));
        }
        all
    }

    /// What the new manifests of an upgrade start with and the old ones did not. Recovery alone
    /// takes that for their healthy state.
    fn problems_of_upgrade(&self, after: &Settling) -> Vec<Problem> {
        if !self.is_upgrade() {
            return Vec::new();
        }
        let is_new = |member: &Member| {
            self.before.view.members.iter().all(|old| old.blocked_sidecar != member.blocked_sidecar)
        };
        let crashes = self.crashed_sidecars(after).into_iter().filter(|(member, _)| is_new(member));
        let mut problems: Vec<Problem> = crashes.map(|(_, problem)| problem).collect();
        if let [.., last] = self.masters_split_by_upgrade()[..] {
            problems.push(Problem::of(
                ProblemKind::SeveralMasters,
                last,
                format!("there are several masters: {}", after.view),
            ));
        }
        problems
    }

    /// The independent masters that an upgrade has made of one; empty if it has not.
    pub(crate) fn masters_split_by_upgrade(&self) -> Vec<&Member> {
        let had_one = self.is_upgrade() && self.before.view.masters().count() == 1;
        let after = self.after.iter().filter(|after| {
            had_one && after.problems.is_empty() && after.view.topology() == Topology::Independent
        });
        after.flat_map(|after| after.view.masters()).map(|(member, _)| member).collect()
    }

    /// Whether the manifests set out to replace a lost master.
    fn promises_failover(&self) -> bool {
        self.topology == Topology::Sentinel
            || (self.topology == Topology::Cluster || self.operator.is_some())
                && self.before.view.replicas().next().is_some()
    }

    /// Why an upgrade should have kept data that is in a directory of the node; `None` if the pod
    /// moved.
    fn kept_on_node(&self, shard: &Shard) -> Option<String> {
        let node = |view: &View, pod: &str| {
            view.members.iter().find(|member| member.pod == pod).map(|member| member.node.clone())
        };
        let stayed = node(&self.before.view, &shard.pod)
            == node(&self.after.as_ref()?.view, &shard.read_back.as_ref()?.pod);
        let is_stored = shard.persistence.storage == Storage::HostPath
            && (shard.persistence.append_only || shard.persistence.snapshots);
        (self.upgrade.is_some() && stayed && is_stored)
            .then(|| "the data is in a directory of the same node".to_owned())
    }

    /// From a fault until the next one.
    fn window(&self, fault: usize) -> Range<u64> {
        self.faults[fault].at_ms..self.faults.get(fault + 1).map_or(u64::MAX, |next| next.at_ms)
    }

    /// The first view in which a shard had two writable masters, unless they stayed, which is a
    /// symptom.
    pub(crate) fn passing_split_brain(&self) -> Option<&View> {
        self.before.view.replicas().next()?;
        self.after.as_ref().filter(|after| {
            after.problems.iter().all(|problem| problem.kind != ProblemKind::SeveralMasters)
        })?;
        self.views.iter().find(|view| view.has_two_masters(self.before.view.masters().count()))
    }

    fn had_two_masters(&self, fault: usize) -> bool {
        let shards = self.before.view.masters().count();
        self.views
            .iter()
            .any(|view| self.window(fault).contains(&view.at_ms) && view.has_two_masters(shards))
    }

    /// A surviving Sentinel that counts dead ones, and so needs more votes than there are Sentinels
    /// left.
    fn sentinel_without_majority(&self, fault: &Fault) -> Option<String> {
        let (view, deployed) =
            (&fault.election.as_ref()?.view, self.before.view.sentinels().count() as u64);
        let is_lost = |pod: &String| {
            fault.pods.contains(pod) && !view.sentinels().any(|(member, _)| member.pod == *pod)
        };
        let before = self.view_before(fault)?;
        let left = before.sentinels().filter(|(member, _)| !is_lost(&member.pod)).count() as u64;
        let (member, _) = view.monitors().find(|(_, monitor)| {
            monitor.other_sentinels >= deployed && monitor.votes_needed() > left
        })?;
        Some(member.pod.clone())
    }

    /// What became of the master at this fault; `None` if it stayed master and no other was
    /// awaited.
    fn failover(&self, index: usize) -> Option<Failover> {
        let (fault, window) = (&self.faults[index], self.window(index));
        let before = self.view_before(fault)?;
        let end = self
            .views
            .iter()
            .chain(self.after.as_ref().map(|after| &after.view))
            .rfind(|view| view.at_ms <= window.end)?;
        let (old, _) = before.masters().find(|(member, _)| member.pod == fault.master)?;
        let successor = end
            .masters()
            .map(|(member, _)| member)
            .find(|member| before.replicas_of(old).any(|(replica, _)| replica.pod == member.pod));
        let new_master = match &fault.election {
            Some(election) => election.promoted.clone(),
            None => Some(successor?.pod.clone()),
        };
        Some(Failover {
            fault: fault.what.clone(),
            old_master: old.pod.clone(),
            new_master,
            down_ms: self.down_ms(index),
            lost: self
                .shards
                .iter()
                .flat_map(|shard| self.losses(shard))
                .filter(|(fault, _)| *fault == index)
                .map(|(_, lost)| lost.count)
                .sum(),
            two_masters: self.had_two_masters(index),
            rejoined: successor
                .is_some_and(|new| end.replicas_of(new).count() >= before.replicas_of(old).count()),
        })
    }
}
