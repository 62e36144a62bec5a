//! Judges an observation: finds the symptoms, and decides the fate of the data.
//!
//! The checker is a pure function, so it can be tested with recorded observations. It reports only
//! what went wrong and how much that matters. The module `rules` finds the causes later.

mod capacity;
pub mod listening;
mod writes;

#[cfg(test)]
mod tests;

use super::{
    events::EventNeeds,
    observation::{
        CrashRecord, EventObservation, InjectedFault, ReadBack, SettledState, ShardRecord, Upgrade,
    },
    persistence::StorageKind,
    result::{EventVerdict, Failover, Fate, Severity, Symptom, SymptomKind},
    view::{HealthProblem, HealthView, Member, ProblemKind, RedisTopology},
};
use crate::{events::Event, outage::fault_windows};
use std::{collections::BTreeMap, ops::Range};

/// The start of the message for a result that is worthless because the machine stalled.
pub const MACHINE_STALLED: &str = "the machine stalled";

/// Returns the verdict on an observation.
pub fn check(observation: &EventObservation) -> EventVerdict {
    // Each `check_*` method adds its symptoms and counts to this verdict.
    let mut verdict = EventVerdict {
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

    // An upgrade starts with the old manifests, and is not blamed for their problems.
    if !observation.is_upgrade() {
        verdict.check_startup(observation);
        verdict.check_cluster_formation(observation);
    }
    verdict.check_left_out_containers(observation);
    verdict.check_services(observation);

    if let Some(after) = &observation.after {
        match observation.event {
            // The event could not happen to this deployment, so there is no effect to judge.
            Some(_) if observation.skipped.is_some() => {}
            Some(event) => verdict.check_event(observation, event, after),
            // The fault was not one of our events: for example, a user's script stopped Redis. Only
            // an event says which writes must survive, so only the recovery is checked.
            None => verdict.check_recovery(observation, after, &after.problems),
        }
    }
    verdict.check_rollout(observation);
    // This reads `lost` and `recovered`, which `check_event` has set.
    if let Some(upgrade) = &observation.upgrade {
        verdict.check_upgrade(upgrade);
    }

    verdict.fate = verdict.pods.values().copied().max().unwrap_or(Fate::NotTried);
    verdict.withhold_unreliable_verdict(observation);
    verdict
}

fn error_or_warning(is_error: bool) -> Severity {
    if is_error { Severity::Error } else { Severity::Warning }
}

impl SymptomKind {
    pub fn is_loss(&self) -> bool {
        matches!(self, Self::Lost { .. } | Self::LostInFlight { .. })
    }

    /// Whether a slow machine could cause this symptom.
    pub fn depends_on_time(&self) -> bool {
        match self {
            Self::Unhealthy(problem) | Self::NotRecovered(problem) => {
                // The kinds are ordered. Those before `NotReady`, such as a crash or a missing pod,
                // would occur on a fast machine too.
                problem.kind >= ProblemKind::NotReady
            }
            Self::LostInFlight { .. } | Self::NotPromoted { .. } => true,
            _ => false,
        }
    }
}

impl EventVerdict {
    fn report(&mut self, kind: SymptomKind, severity: Severity, text: String) {
        self.symptoms.push(Symptom { kind, severity, text });
    }

    /// Sets the fate of a pod, unless it already has a worse one.
    fn worsen_fate(&mut self, pod: &str, fate: Fate) {
        let current = self.pods.entry(pod.to_owned()).or_insert(fate);
        *current = fate.max(*current);
    }

    /// Records the fate `NeverStarts` if the problem is that a Redis under test is not up.
    fn record_fate_if_down(
        &mut self,
        observation: &EventObservation,
        view: &HealthView,
        problem: &HealthProblem,
    ) {
        let never_had_pods =
            observation.tested_members(view).next().is_none() && observation.faults.is_empty();

        if observation.is_tested_redis_down(view, problem) {
            self.worsen_fate(&problem.pod, Fate::NeverStarts);
        } else if problem.kind == ProblemKind::MissingPod && never_had_pods {
            // There is no pod to list the fate under, so the workload's name takes its place.
            self.worsen_fate(&observation.workload, Fate::NeverStarts);
        }
    }

    /// Reports the problems that the deployment had before any fault.
    fn check_startup(&mut self, observation: &EventObservation) {
        let before = &observation.before;
        for problem in &before.problems {
            self.record_fate_if_down(observation, &before.view, problem);
            let severity = startup_severity(observation, problem);
            self.report(SymptomKind::Unhealthy(problem.clone()), severity, problem.text.clone());
        }

        for (_, problem) in observation.crashed_sidecars(before) {
            self.report(SymptomKind::Unhealthy(problem.clone()), Severity::Error, problem.text);
        }

        // These workloads failed when they started together with Redis, and worked when they
        // started after it. That is an error if one file or chart has both, because the user cannot
        // then apply the workload later.
        for (index, early_start) in observation.early_starts.iter().enumerate() {
            let severity = error_or_warning(early_start.is_applied_with_redis);
            let text = format!("{} failed at its first start", early_start.workload);
            self.report(SymptomKind::StartedEarly { start: index }, severity, text);
        }
    }

    /// Reports a Redis Cluster that the run had to form, and workloads that are not part of it.
    fn check_cluster_formation(&mut self, observation: &EventObservation) {
        if observation.formed_cluster {
            let severity = unformed_cluster_severity(observation);
            self.report(
                SymptomKind::ClusterNotFormed,
                severity,
                "no cluster node had slots".into(),
            );
        }

        // If the Redis Cluster is unhealthy, `check_startup` has already reported why. Listing the
        // workloads that did not join it would only repeat that.
        if !observation.before.problems.is_empty() {
            return;
        }
        for (index, workload) in observation.outside_cluster.iter().enumerate() {
            let text = format!("{workload} is not in the Cluster");
            self.report(SymptomKind::OutsideCluster { node: index }, Severity::Untested, text);
        }
    }

    fn check_left_out_containers(&mut self, observation: &EventObservation) {
        for (index, (workload, container, image)) in observation.left_out.iter().enumerate() {
            let text = format!(
                "container {container} of {workload} was not tested: the image {image} is not \
                 available"
            );
            self.report(SymptomKind::LeftOut { part: index }, Severity::Untested, text);
        }
    }

    /// Reports Services that send writers to replicas.
    fn check_services(&mut self, observation: &EventObservation) {
        for (index, service) in observation.services.iter().enumerate() {
            if service.read_only == 0 {
                continue;
            }

            let text = format!(
                "{} of {} connections to Service {} get READONLY",
                service.read_only, service.connections, service.service
            );
            // `application` is a workload that has no other address to write to.
            let severity = error_or_warning(service.application.is_some());
            self.report(SymptomKind::ReadOnlyService { sample: index }, severity, text);
        }
    }

    /// Judges everything that happened during and after the event.
    fn check_event(&mut self, observation: &EventObservation, event: Event, after: &SettledState) {
        self.check_elections(observation, event);

        let mut problems = after.problems.clone();
        problems.extend(observation.problems_from_upgrade(after));
        self.check_recovery(observation, after, &problems);

        // The order matters: this reads `recovered`, which `check_recovery` has set, and
        // `check_capacity` builds on the results of both checks of the writes.
        self.check_earlier_writes(observation, event);
        self.check_in_flight_writes(observation, event);
        if let Some(capacity) = &observation.capacity {
            self.check_capacity(observation, capacity);
        }

        let fault_count = observation.faults.len();
        // If the length of one outage is unknown, so is the longest, and this is `None`.
        let outages: Option<Vec<u64>> =
            (0..fault_count).map(|index| observation.down_ms(index)).collect();
        self.down_ms = outages.and_then(|outages| outages.into_iter().max());
        self.failovers = (0..fault_count).filter_map(|index| observation.failover(index)).collect();
    }

    /// Reports each fault after which no replica took over, a Sentinel lacked a majority, or
    /// clients did not switch to the new master.
    fn check_elections(&mut self, observation: &EventObservation, event: Event) {
        for (index, fault) in observation.faults.iter().enumerate() {
            let Some(election) = &fault.election else { continue };

            // A lost node may take the master and its only replica with it, just because the
            // scheduler put them together. The user's cluster may place them differently, so that
            // is only a warning. Events that need replicas, such as `failover`, choose their pods
            // themselves.
            let is_independent_of_scheduler =
                fault.pods.len() == 1 || event.spec().needs == EventNeeds::Replicas;
            let severity =
                error_or_warning(observation.guarantees_failover() && is_independent_of_scheduler);

            if election.promoted.is_none() {
                let seconds = election.view.at_ms.saturating_sub(fault.at_ms) / 1000;
                let text =
                    format!("no replica was promoted within {seconds} s after {}", fault.what);
                self.report(SymptomKind::NotPromoted { fault: index }, severity, text);
            } else if let Some(pod) = observation.sentinel_without_majority(fault) {
                let text = format!("the Sentinel of {pod} had no majority after {}", fault.what);
                self.report(SymptomKind::NoMajority { fault: index, pod }, severity, text);
            }

            // Clients are stranded if a replica took over, but they did not switch to it.
            if let Some(problem) = &fault.stranded {
                let text = format!("while the old master is away, {}", problem.text);
                self.report(SymptomKind::NotRecovered(problem.clone()), severity, text);
            }
        }
    }

    /// Reports the problems that remained at the end of the run.
    fn check_recovery(
        &mut self,
        observation: &EventObservation,
        after: &SettledState,
        problems: &[HealthProblem],
    ) {
        self.recovered = Some(problems.is_empty());

        for problem in problems {
            self.record_fate_if_down(observation, &after.view, problem);
            let text = format!("after {} s: {}", after.waited_ms / 1000, problem.text);
            self.report(SymptomKind::NotRecovered(problem.clone()), Severity::Error, text);
        }
    }

    /// Judges the writes that were made before the event, and sets the fate of each shard.
    fn check_earlier_writes(&mut self, observation: &EventObservation, event: Event) {
        self.lost = observation.lost_before_faults();
        let was_down_until_fault_was_undone = observation.faults.iter().any(|fault| fault.waits);

        for (index, shard) in observation.shards.iter().enumerate() {
            if observation.is_bystander(shard) {
                // The total began as the sum of all shards, but this one was not tested.
                self.acknowledged -= shard.acknowledged;
                continue;
            }

            let fate = match &shard.read_back {
                // No master could be read after the event.
                None => Fate::NeverStarts,
                Some(read_back) if read_back.lost > 0 => {
                    let guarantee = observation.data_guarantee(shard, event);
                    self.report_earlier_loss(index, read_back, guarantee);
                    Fate::Loses
                }
                Some(_) if was_down_until_fault_was_undone => Fate::Waits,
                Some(_) => Fate::Keeps,
            };
            // A deployment that recovered did start, so here it is the reading that failed.
            if fate == Fate::NeverStarts && self.recovered == Some(true) {
                self.undecided = Some(format!("the data of {} could not be read back", shard.pod));
            }
            self.worsen_fate(observation.pod_for_fate(shard), fate);
        }
    }

    /// Reports lost writes. The loss is an error if it breaks a guarantee.
    fn report_earlier_loss(
        &mut self,
        shard_index: usize,
        read_back: &ReadBack,
        guarantee: Option<String>,
    ) {
        let severity = error_or_warning(guarantee.is_some());
        let text = match guarantee {
            Some(guarantee) => format!("{guarantee}, and yet: {}", read_back.summary),
            None => read_back.summary.clone(),
        };
        self.report(SymptomKind::Lost { shard: shard_index }, severity, text);
    }

    fn check_rollout(&mut self, observation: &EventObservation) {
        let Some(reason) = &observation.stuck_rollout else { return };

        // An upgrade is judged by its data, not by its rollout. And if the event was skipped, the
        // user's cluster may have a node for the new pod that this one lacks.
        let is_excused = observation.is_upgrade() || observation.skipped.is_some();
        let severity = error_or_warning(!is_excused);
        let text = format!("the rollout does not finish: {reason}");
        self.report(SymptomKind::StuckRollout, severity, text);
    }

    /// Reports refused updates, an upgrade that ran the same version twice, and a rollback that
    /// fails.
    fn check_upgrade(&mut self, upgrade: &Upgrade) {
        for (index, refused) in upgrade.refused.iter().enumerate() {
            let severity = error_or_warning(!refused.depends_on_cluster);
            let text = format!("{} is refused: {}", refused.object, refused.reason);
            self.report(SymptomKind::Refused { update: index }, severity, text);
        }

        // A local Redis runs in place of an image that cannot be pulled. If the same one ran for
        // the old and the new image, the change of version was not tested.
        if let Some(version) = &upgrade.one_program {
            let [old_image, new_image] = &upgrade.images;
            let text = format!("{version} stood in for both {old_image} and {new_image}");
            self.report(SymptomKind::SameStandIn, Severity::Untested, text);
        }

        let upgrade_succeeded = self.lost == 0 && self.recovered == Some(true);
        if upgrade_succeeded && let Some(rollback) = &upgrade.rollback {
            if let Some(failure) = &rollback.failure {
                self.report(SymptomKind::RollbackFails, Severity::Warning, failure.clone());
            } else if rollback.lost > 0 {
                let text = format!("{} writes are lost", rollback.lost);
                self.report(SymptomKind::RollbackFails, Severity::Warning, text);
            }
        }
    }

    /// Marks the result as undecided if a stall may have caused an error, or if the run passed
    /// without testing anything.
    fn withhold_unreliable_verdict(&mut self, observation: &EventObservation) {
        if let Some(stall) = &observation.stall
            && let Some(error) =
                self.symptoms.iter().find(|symptom| stall_may_explain(observation, symptom))
        {
            self.undecided =
                Some(format!("{MACHINE_STALLED} ({stall}), so this is no verdict: {}", error.text));
            self.stalled = true;
            return;
        }

        let tested_nothing = self.acknowledged == 0 || observation.faults.is_empty();
        let has_passed = matches!(self.fate, Fate::Keeps | Fate::Waits);
        if has_passed && tested_nothing {
            self.undecided =
                Some("nothing was written or nothing was broken, so nothing was tested".into());
        }
    }
}

/// Returns the severity of a problem that the deployment had before any fault.
fn startup_severity(observation: &EventObservation, problem: &HealthProblem) -> Severity {
    let before = &observation.before;

    // Some problems may exist only in the test cluster. For example, a third replica stays pending
    // for lack of a node, or the image of a sidecar cannot be pulled. As long as a master runs,
    // such a problem counts as untested and not as an error.
    let lacks_nodes = before.problems.iter().any(|other| other.kind == ProblemKind::Unschedulable);
    // A sidecar that cannot start either crashes or has no image.
    let lacks_image = before.view.members.iter().any(|member| member.blocked_sidecar.is_some())
        && observation.crashes.is_empty();
    let is_due_to_test_cluster = match problem.kind {
        ProblemKind::Unschedulable => true,
        ProblemKind::MissingPod | ProblemKind::RefusesWrites => lacks_nodes || lacks_image,
        _ => false,
    };

    let has_master = before.view.masters().next().is_some();
    if is_due_to_test_cluster && has_master { Severity::Untested } else { Severity::Error }
}

/// Returns the severity of a Redis Cluster that the manifests did not form. It is a warning if they
/// have no Job that can run here, and an error if their Job clearly failed.
fn unformed_cluster_severity(observation: &EventObservation) -> Severity {
    let Some((_, log)) = &observation.failed_job else { return Severity::Warning };
    // A run may have neither the image's package manager nor a way to its servers.
    if observation.failed_job_cannot_install {
        return Severity::Warning;
    }

    // If the Job's image is not available, local programs run in its place, and may lack a tool.
    let may_lack_tool = log.lines.is_empty() || log.lacks_program();
    let may_need_more_time = observation.failed_job_exit.is_none() && log.last_error().is_none();
    if may_lack_tool || may_need_more_time { Severity::Untested } else { Severity::Error }
}

/// Whether the symptom is an error that a stalled machine may have caused.
fn stall_may_explain(observation: &EventObservation, symptom: &Symptom) -> bool {
    if symptom.severity != Severity::Error || !symptom.kind.depends_on_time() {
        return false;
    }

    // A replica that does not sync may just be slow. But if its log shows that the master refuses
    // its password, it would fail on any machine.
    match &symptom.kind {
        SymptomKind::Unhealthy(problem) | SymptomKind::NotRecovered(problem) => {
            !observation.is_refused_replica(problem)
        }
        _ => true,
    }
}

impl EventObservation {
    /// Whether a pod of the tested Redis did not start, by a fault of the manifests. No event can
    /// change that result.
    pub fn never_came_up(&self) -> bool {
        self.before.problems.iter().any(|problem| {
            self.is_tested_redis_down(&self.before.view, problem)
                && startup_severity(self, problem) == Severity::Error
        })
    }

    /// Returns the members that run the tested Redis.
    fn tested_members<'v>(&self, view: &'v HealthView) -> impl Iterator<Item = &'v Member> {
        view.members.iter().filter(|member| !member.is_sentinel && member.workload == self.workload)
    }

    fn is_tested_redis_down(&self, view: &HealthView, problem: &HealthProblem) -> bool {
        problem.kind.is_pod_problem()
            && self
                .tested_members(view)
                .filter(|member| member.pod == problem.pod && member.container == problem.container)
                .any(|member| !member.answers() || !member.ready)
    }

    /// Whether the problem is a replica that cannot sync because the master refuses its login.
    fn is_refused_replica(&self, problem: &HealthProblem) -> bool {
        problem.kind == ProblemKind::ReplicaNotSynced
            && self.logs.iter().any(|log| log.pod == problem.pod && log.ends_with_refused_login())
    }

    /// Returns each member that runs beside a crashing sidecar, with the resulting problem. Such a
    /// sidecar keeps its pod out of every Service.
    fn crashed_sidecars<'s>(&self, settled: &'s SettledState) -> Vec<(&'s Member, HealthProblem)> {
        let mut crashed = Vec::new();
        for member in &settled.view.members {
            let Some(sidecar) = &member.blocked_sidecar else { continue };
            // Beside a Sentinel, the server that crashes is Redis, which the sidecar may need.
            let is_already_reported = settled.problems.iter().any(|problem| {
                problem.kind == ProblemKind::Crash
                    && problem.pod == member.pod
                    && (problem.container == *sidecar || member.is_sentinel)
            });
            if !member.answers() || is_already_reported {
                continue;
            }

            let is_of_member = |crash: &&CrashRecord| {
                crash.pod == member.pod && crash.container == member.container
            };
            if let Some(crash) = self.crashes.iter().find(is_of_member) {
                crashed.push((
                    member,
                    HealthProblem::new(ProblemKind::Crash, member, crash.text.clone()),
                ));
            }
        }
        crashed
    }

    /// Returns the problems that an upgrade introduced: a sidecar that now crashes, or one master
    /// that became several.
    ///
    /// `after.problems` lacks them. The wait for recovery compares the deployment with the state in
    /// which the new manifests started, so it takes a problem that was there from that start as
    /// normal.
    fn problems_from_upgrade(&self, after: &SettledState) -> Vec<HealthProblem> {
        if !self.is_upgrade() {
            return Vec::new();
        }

        let mut problems = Vec::new();
        let old_members = &self.before.view.members;
        for (member, problem) in self.crashed_sidecars(after) {
            let is_new =
                old_members.iter().all(|old| old.blocked_sidecar != member.blocked_sidecar);
            if is_new {
                problems.push(problem);
            }
        }

        // One problem covers all the masters. It is filed under the last of them.
        if let Some(master) = self.masters_split_by_upgrade().pop() {
            let text = format!("there are several masters: {}", after.view);
            problems.push(HealthProblem::new(ProblemKind::SeveralMasters, master, text));
        }
        problems
    }

    /// Returns the masters if an upgrade has turned one master into several independent ones, and
    /// an empty list otherwise.
    pub fn masters_split_by_upgrade(&self) -> Vec<&Member> {
        let Some(after) = &self.after else { return Vec::new() };

        let upgraded_one_master = self.is_upgrade() && self.before.view.masters().count() == 1;
        let settled_as_independent =
            after.problems.is_empty() && after.view.topology() == RedisTopology::Independent;
        if !upgraded_one_master || !settled_as_independent {
            return Vec::new();
        }
        after.view.masters().map(|(member, _)| member).collect()
    }

    /// Whether any fault hit this pod.
    fn was_hit(&self, pod: &str) -> bool {
        self.faults.iter().flat_map(|fault| &fault.pods).any(|victim| victim == pod)
    }

    /// Whether the shard is an independent master that no fault hit and that kept its data. It ran
    /// on another node, so the event says nothing about it.
    fn is_bystander(&self, shard: &ShardRecord) -> bool {
        let kept_data = shard.read_back.as_ref().is_some_and(|read_back| read_back.lost == 0);
        self.topology == RedisTopology::Independent && !self.was_hit(&shard.pod) && kept_data
    }

    /// Returns the pod under which the shard's fate is listed. That is usually the shard's master.
    ///
    /// The master may belong to another workload, as when `redis-replicas` is under test and
    /// follows `redis-master`. The fate is then listed under a pod of the tested workload that a
    /// fault hit.
    fn pod_for_fate<'o>(&'o self, shard: &'o ShardRecord) -> &'o str {
        let tested_members: Vec<&Member> = self
            .before
            .view
            .redis()
            .map(|(member, _)| member)
            .filter(|member| member.workload == self.workload)
            .collect();
        if tested_members.iter().any(|member| member.pod == shard.pod) {
            return &shard.pod;
        }

        match tested_members.into_iter().find(|member| self.was_hit(&member.pod)) {
            Some(member) => &member.pod,
            None => &shard.pod,
        }
    }

    /// Returns why the shard's data should have survived the event; `None` if the manifests accept
    /// its loss.
    fn data_guarantee(&self, shard: &ShardRecord, event: Event) -> Option<String> {
        if self.setting_that_drops_data().is_some() {
            return None;
        }
        if let Some(guarantee) = shard.persistence.guarantee_in(event, self.words()) {
            return Some(guarantee);
        }

        // Events such as `failover` run only on a deployment that has replicas.
        let had_copy = event.spec().needs == EventNeeds::Replicas || self.has_spared_replica(shard);
        if self.guarantees_failover() && had_copy {
            let chance = if self.can_promote() { "could" } else { "was meant to" };
            return Some(format!("a replica had the data and {chance} take over"));
        }
        self.host_path_guarantee(shard)
    }

    /// Returns the symptom that a loss of the writes from before the event would be. `None` without
    /// an event or a shard that it could affect.
    pub fn symptom_if_lost(&self) -> Option<Symptom> {
        let event = self.event?;
        let shards = self.shards.iter().enumerate().filter(|(_, shard)| !self.is_bystander(shard));
        let symptoms = shards.map(|(index, shard)| Symptom {
            kind: SymptomKind::Lost { shard: index },
            severity: error_or_warning(self.data_guarantee(shard, event).is_some()),
            text: String::new(),
        });
        symptoms.max_by_key(|symptom| symptom.severity)
    }

    /// Whether the shard had a replica that was in sync and that no fault hit.
    fn has_spared_replica(&self, shard: &ShardRecord) -> bool {
        let before = &self.before.view;
        before
            .masters()
            .filter(|(master, _)| master.pod == shard.pod)
            .flat_map(|(master, _)| before.replicas_of(master))
            .any(|(replica, _)| !self.was_hit(&replica.pod))
    }

    /// Whether something ran before the event that promotes a replica.
    pub fn can_promote(&self) -> bool {
        let has_no_sentinel = self.before.view.sentinels().next().is_none();
        let lacks_sentinels = self.topology == RedisTopology::Sentinel && has_no_sentinel;
        self.guarantees_failover() && !lacks_sentinels
    }

    /// Whether the manifests are meant to replace a lost master.
    fn guarantees_failover(&self) -> bool {
        if self.topology == RedisTopology::Sentinel {
            return true;
        }
        let can_promote = self.topology == RedisTopology::Cluster || self.operator.is_some();
        can_promote && self.before.view.replicas().next().is_some()
    }

    /// Returns why an upgrade should have kept data that is in a directory of the node. Returns
    /// `None` if that does not apply, for example because the pod moved to another node.
    fn host_path_guarantee(&self, shard: &ShardRecord) -> Option<String> {
        let persistence = &shard.persistence;
        let writes_files = persistence.append_only || persistence.snapshots;
        let is_stored_on_node = persistence.storage == StorageKind::HostPath && writes_files;
        if self.upgrade.is_none() || !is_stored_on_node {
            return None;
        }

        let old_node = node_of(&self.before.view, &shard.pod);
        let new_node = node_of(&self.after.as_ref()?.view, &shard.read_back.as_ref()?.pod);
        (old_node == new_node).then(|| "the data is in a directory of the same node".to_owned())
    }

    /// Returns the period from the fault with this index until the next fault.
    fn fault_window(&self, fault_index: usize) -> Range<u64> {
        let faults_ms: Vec<u64> = self.faults.iter().map(|fault| fault.at_ms).collect();
        fault_windows(&faults_ms).nth(fault_index).unwrap_or_default()
    }

    /// Returns the first view in which a shard had two writable masters. Returns `None` if there
    /// still were two at the end, because `check_recovery` reports that as a symptom.
    pub fn temporary_split_brain(&self) -> Option<&HealthView> {
        let after = self.after.as_ref()?;
        let had_replicas = self.before.view.replicas().next().is_some();
        let is_permanent =
            after.problems.iter().any(|problem| problem.kind == ProblemKind::SeveralMasters);
        if !had_replicas || is_permanent {
            return None;
        }

        let shard_count = self.before.view.masters().count();
        self.views.iter().find(|view| view.has_two_masters(shard_count))
    }

    /// Whether a shard had two writable masters at any poll between this fault and the next.
    fn had_two_masters(&self, fault_index: usize) -> bool {
        let shard_count = self.before.view.masters().count();
        self.views.iter().any(|view| {
            self.fault_window(fault_index).contains(&view.at_ms)
                && view.has_two_masters(shard_count)
        })
    }

    /// Returns the pod of a Sentinel that cannot get a majority, because it still counts Sentinels
    /// that no longer exist.
    ///
    /// A Sentinel does not forget its peers. If three are deployed and two were replaced earlier,
    /// it knows five and needs three votes. After a fault takes one more, only two are left.
    fn sentinel_without_majority(&self, fault: &InjectedFault) -> Option<String> {
        let view_before = self.view_before(fault)?;
        let view_during = &fault.election.as_ref()?.view;

        let deployed_count = self.before.view.sentinels().count() as u64;
        let mut surviving_count: u64 = 0;
        for (sentinel, _) in view_before.sentinels() {
            let still_answers =
                view_during.sentinels().any(|(member, _)| member.pod == sentinel.pod);
            if still_answers || !fault.pods.contains(&sentinel.pod) {
                surviving_count += 1;
            }
        }

        let (sentinel, _) = view_during.monitors().find(|(_, monitor)| {
            // `other_sentinels` leaves out the Sentinel itself, so it should be one less.
            let counts_dead_peers = monitor.other_sentinels >= deployed_count;
            counts_dead_peers && monitor.votes_needed() > surviving_count
        })?;
        Some(sentinel.pod.clone())
    }

    /// Describes the failover after the fault with this index. Returns `None` if the master kept
    /// its role and the run did not wait for another one.
    fn failover(&self, fault_index: usize) -> Option<Failover> {
        let fault = &self.faults[fault_index];
        let before = self.view_before(fault)?;
        let view_at_end = self.last_view_until(self.fault_window(fault_index).end)?;
        let (old_master, _) = before.masters().find(|(member, _)| member.pod == fault.master)?;

        let old_replicas: Vec<&Member> =
            before.replicas_of(old_master).map(|(replica, _)| replica).collect();
        let replica_now_master = view_at_end
            .masters()
            .map(|(master, _)| master)
            .find(|master| old_replicas.iter().any(|replica| replica.pod == master.pod));
        // If the run kept the old master down and waited for an election, it recorded the winner.
        // Otherwise there was a failover only if a former replica is a master now.
        let new_master = match &fault.election {
            Some(election) => election.promoted.clone(),
            None => Some(replica_now_master?.pod.clone()),
        };

        let lost = self
            .shards
            .iter()
            .flat_map(|shard| self.lost_stretches(&shard.writes))
            .filter(|loss| loss.fault_index == fault_index)
            .map(|loss| loss.writes.count)
            .sum();
        Some(Failover {
            fault: fault.what.clone(),
            old_master: old_master.pod.clone(),
            new_master,
            down_ms: self.down_ms(fault_index),
            lost,
            two_masters: self.had_two_masters(fault_index),
            rejoined: replica_now_master.is_some_and(|master| {
                view_at_end.replicas_of(master).count() >= old_replicas.len()
            }),
        })
    }

    /// Returns the last view that was taken no later than `end_ms`.
    fn last_view_until(&self, end_ms: u64) -> Option<&HealthView> {
        if let Some(after) = &self.after
            && after.view.at_ms <= end_ms
        {
            return Some(&after.view);
        }
        self.views.iter().rfind(|view| view.at_ms <= end_ms)
    }
}

fn node_of<'v>(view: &'v HealthView, pod: &str) -> Option<&'v str> {
    view.members.iter().find(|member| member.pod == pod).map(|member| member.node.as_str())
}
