//! Gives a rule one symptom, with the parts of the observation and of the manifests that it
//! concerns.

use crate::{ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    Place,
    roles::{Redis, Server},
};
use redis_conformance_observation::{
    capacity::Capacity,
    events::MasterFault,
    observation::{
        ContainerLog, CrashRecord, EventObservation, InjectedFault, ShardRecord, WriteOutcome,
    },
    result::{CapacityLimit, Symptom, SymptomKind},
    view::{HealthProblem, HealthView, Member, MonitoredMaster, ProblemKind, RedisTopology},
};

/// A symptom that the rules try to explain.
pub(super) struct SymptomContext<'a> {
    pub(super) facts: &'a ManifestFacts<'a>,
    pub(super) observation: &'a EventObservation,
    pub(super) symptom: &'a Symptom,
}

impl<'a> SymptomContext<'a> {
    /// Starts an explanation that blames the server with the symptom.
    pub(super) fn explain(&self, why: impl Into<String>) -> Explanation {
        Explanation::new(self.server(), why)
    }

    /// Returns the words that go before the cause and say what happened. Empty where the cause
    /// says that itself.
    pub(super) fn headline(&self) -> &'static str {
        match self.symptom.kind {
            SymptomKind::Lost { .. } => "Acknowledged writes were lost: ",
            SymptomKind::LostInFlight { .. } => "Writes acknowledged during the event were lost: ",
            SymptomKind::NotPromoted { .. } => "No replica was promoted: ",
            SymptomKind::StuckRollout => "The rollout does not finish: ",
            _ => "",
        }
    }

    /// Returns the health problem, if the symptom is one from before or after the event.
    pub(super) fn problem(&self) -> Option<&'a HealthProblem> {
        match &self.symptom.kind {
            SymptomKind::Unhealthy(problem) | SymptomKind::NotRecovered(problem) => Some(problem),
            _ => None,
        }
    }

    /// Returns the health problem, if it is of one of these kinds.
    pub(super) fn problem_of(&self, kinds: &[ProblemKind]) -> Option<&'a HealthProblem> {
        self.problem().filter(|problem| kinds.contains(&problem.kind))
    }

    /// Whether the symptom is a health problem of one of these kinds.
    pub(super) fn has_problem(&self, kinds: &[ProblemKind]) -> bool {
        self.problem_of(kinds).is_some()
    }

    /// Returns the event's measurements, if the symptom is that it ran into this limit.
    pub(super) fn capacity_at_limit(&self, limit: CapacityLimit) -> Option<&'a Capacity> {
        if self.symptom.kind != SymptomKind::Limit(limit) {
            return None;
        }
        self.observation.capacity.as_ref()
    }

    /// Whether the symptom is a problem that the deployment had before any fault.
    pub(super) fn is_before_event(&self) -> bool {
        matches!(self.symptom.kind, SymptomKind::Unhealthy(_))
    }

    /// Whether the symptom is a problem that the deployment still has after the event.
    fn is_not_recovered(&self) -> bool {
        matches!(self.symptom.kind, SymptomKind::NotRecovered(_))
    }

    /// Whether the symptom is that writes from before the event are missing.
    pub(super) fn lost_earlier_writes(&self) -> bool {
        matches!(self.symptom.kind, SymptomKind::Lost { .. })
    }

    /// Whether the symptom is that no replica took over from the failed master.
    pub(super) fn is_not_promoted(&self) -> bool {
        matches!(self.symptom.kind, SymptomKind::NotPromoted { .. })
    }

    /// Whether the symptom is a Redis or Sentinel that does not serve. A container that answers and
    /// is ready does serve, even if another container of its pod has a problem.
    pub(super) fn is_down(&self) -> bool {
        // The kinds up to `NotReady` are those of a pod that is missing or does not serve.
        let has_pod_problem =
            self.problem().is_some_and(|problem| problem.kind <= ProblemKind::NotReady);
        if !has_pod_problem {
            return false;
        }

        let serves = self.affected_member().is_some_and(|member| member.answers() && member.ready);
        !serves
    }

    /// Returns the injected fault, if the symptom is about the failover that it should cause.
    pub(super) fn fault(&self) -> Option<&'a InjectedFault> {
        match self.symptom.kind {
            SymptomKind::NotPromoted { fault } | SymptomKind::NoMajority { fault, .. } => {
                self.observation.faults.get(fault)
            }
            _ => None,
        }
    }

    /// Returns the shard that lost writes, or `None` for any other symptom.
    pub(super) fn shard_with_lost_writes(&self) -> Option<&'a ShardRecord> {
        match self.symptom.kind {
            SymptomKind::Lost { shard } | SymptomKind::LostInFlight { shard, .. } => {
                self.observation.shards.get(shard)
            }
            _ => None,
        }
    }

    /// Returns the shard that lost writes, if a restart can explain the loss.
    pub(super) fn shard_with_loss_at_restart(&self) -> Option<&'a ShardRecord> {
        // If every master since the event was already running before it, none has loaded its data
        // from disk.
        let has_restarted_master = self
            .views_since_event()
            .flat_map(HealthView::masters)
            .any(|(master, _)| !self.ran_before_event(master));
        if !has_restarted_master {
            return None;
        }

        // Writes "in flight" were acknowledged during the event. With a second master or a replica,
        // a failover can lose them, so the restart is not to blame.
        let is_replicated = self.observation.before.view.replicas().next().is_some();
        match self.symptom.kind {
            SymptomKind::LostInFlight { two_masters, .. } if two_masters || is_replicated => None,
            _ => self.shard_with_lost_writes(),
        }
    }

    /// Whether this member's process was already running before the event.
    fn ran_before_event(&self, member: &Member) -> bool {
        // Redis picks a new run id at each start.
        let old_members = &self.observation.before.view.members;
        member.run_id.is_some() && old_members.iter().any(|old| old.run_id == member.run_id)
    }

    /// If an upgrade lost writes from before the event, returns two records of the shard: the one
    /// from before the upgrade, and the one of its master afterwards.
    pub(super) fn shard_with_loss_at_upgrade(&self) -> Option<(&'a ShardRecord, &'a ShardRecord)> {
        let old = self.shard_with_loss_at_restart()?;
        if !self.lost_earlier_writes() {
            return None;
        }

        let new_master = &old.read_back.as_ref()?.pod;
        let upgrade = self.observation.upgrade.as_ref()?;
        let new = upgrade.shards.iter().find(|shard| shard.pod == *new_master)?;
        Some((old, new))
    }

    /// Returns the server that holds the shard's data after the event. That is the one from which
    /// the run read its writes back, or else the one with the symptom.
    pub(super) fn server_after_event(&self) -> &'a Server {
        let pod = self.read_back_pod();
        match self.view().redis().find(|(member, _)| Some(&member.pod) == pod) {
            Some((member, _)) => self.facts.server_of(member),
            None => self.server(),
        }
    }

    /// Returns the pod from which the shard's data was read back after the event.
    fn read_back_pod(&self) -> Option<&'a String> {
        let read_back = self.shard_with_lost_writes()?.read_back.as_ref()?;
        Some(&read_back.pod)
    }

    /// Returns the views since the event began.
    pub(super) fn views_since_event(&self) -> impl Iterator<Item = &'a HealthView> {
        self.observation.views.iter().chain(self.observation.after.iter().map(|after| &after.view))
    }

    /// Returns the state of the deployment when the symptom was seen.
    pub(super) fn view(&self) -> &'a HealthView {
        // A symptom of a failover is seen during the election, while the old master is kept down.
        if let Some(election) = self.fault().and_then(|fault| fault.election.as_ref()) {
            return &election.view;
        }
        match &self.observation.after {
            Some(after) if !self.is_before_event() => &after.view,
            _ => &self.observation.before.view,
        }
    }

    /// Returns the member with the problem. For other symptoms, returns the master that the event
    /// hit, as it was before the event.
    pub(super) fn affected_member(&self) -> Option<&'a Member> {
        if let Some(problem) = self.problem() {
            // Prefer the problem's own container (`false` sorts first). If that is no member, such
            // as an exporter, take another container of its pod.
            let in_pod = self.view().members.iter().filter(|member| member.pod == problem.pod);
            return in_pod.min_by_key(|member| member.container != problem.container);
        }

        let pod = self.pod_hit_by_event()?;
        let old_members = &self.observation.before.view.members;
        old_members.iter().find(|member| member.pod == *pod && !member.is_sentinel)
    }

    /// Returns the pod of the master that lost writes or was not replaced. If the symptom is a
    /// limit, returns the first pod that the last fault hit.
    fn pod_hit_by_event(&self) -> Option<&'a String> {
        if let Some(shard) = self.shard_with_lost_writes() {
            return Some(&shard.pod);
        }
        if let Some(fault) = self.fault() {
            return Some(&fault.master);
        }
        match self.symptom.kind {
            SymptomKind::Limit(_) => self.observation.faults.last()?.pods.first(),
            _ => None,
        }
    }

    /// Returns [`Self::server`] as a Redis, or `None` if it is a Sentinel.
    pub(super) fn redis(&self) -> Option<&'a Redis> {
        self.facts.roles.redis.iter().find(|redis| redis.server.id == self.server().id)
    }

    /// Returns the server with the symptom, or else the Redis under test.
    pub(super) fn server(&self) -> &'a Server {
        match (self.affected_member(), self.problem()) {
            (Some(member), _) => self.facts.server_of(member),
            (None, Some(problem)) => self.facts.server(&problem.workload, &problem.container),
            (None, None) => &self.facts.redis.server,
        }
    }

    /// Returns the line of one of the server's settings.
    pub(super) fn place_of_setting(&self, name: &str) -> Option<Place> {
        ManifestFacts::place_of_setting(self.server(), name)
    }

    /// Returns the line of a field of the server's container or pod.
    pub(super) fn place_of_field(&self, field: &str) -> Option<Place> {
        self.facts.place_of_field(self.server(), field)
    }

    /// Returns the line that makes the server a replica.
    pub(super) fn place_of_replicaof(&self) -> Option<Place> {
        self.place_of_setting("replicaof")
            .or_else(|| self.facts.line_mentioning(self.server(), &["replicaof", "slaveof"]))
    }

    /// Returns the member's logs, oldest first.
    pub(super) fn logs(&self) -> impl DoubleEndedIterator<Item = &'a ContainerLog> {
        let member = self.affected_member();
        self.observation.logs.iter().filter(move |log| {
            member.is_some_and(|member| log.pod == member.pod && log.container == member.container)
        })
    }

    /// Returns the log of the process that the event hit.
    pub(super) fn log_before_event(&self) -> Option<&'a ContainerLog> {
        self.logs().rfind(|log| log.before_event)
    }

    /// Returns the log of the process that replaced the shard's master.
    pub(super) fn log_after_event(&self) -> Option<&'a ContainerLog> {
        let pod = self.read_back_pod()?;
        let container = &self.server().id.name;
        // The new process runs either in the same pod or in the one that took over.
        let successor_logs = self
            .observation
            .logs
            .iter()
            .filter(|log| log.pod == *pod && log.container == *container);
        self.logs().chain(successor_logs).find(|log| !log.before_event)
    }

    /// Returns the details of the crash, if the symptom is one. If several containers of the pod
    /// crashed, prefers the one that the problem names.
    pub(super) fn crash(&self) -> Option<&'a CrashRecord> {
        let problem = self.problem_of(&[ProblemKind::Crash])?;
        self.observation
            .crashes
            .iter()
            .filter(|crash| crash.pod == problem.pod)
            .min_by_key(|crash| crash.container != problem.container)
    }

    /// Returns the error that writes get, if the symptom is that they fail with this error code.
    pub(super) fn write_error_with_code(&self, code: &str) -> Option<&'a str> {
        let problem = self.problem_of(&[ProblemKind::RefusesWrites, ProblemKind::ClientsFail])?;
        if let Some(error) = error_with_code(&problem.text, code) {
            return Some(error);
        }

        // Next, try the master's own answer to a test write.
        let refusal = self.affected_member().and_then(|member| member.redis()?.refuses.as_deref());
        if let Some(refusal) = refusal {
            return error_with_code(refusal, code);
        }

        // The clients' last error is from the end of the run, so it fits only a problem from then.
        if !self.is_not_recovered() {
            return None;
        }
        error_with_code(self.write_errors().next_back()?, code)
    }

    /// Returns the errors that the writing clients got.
    fn write_errors(&self) -> impl DoubleEndedIterator<Item = &'a str> {
        let all_writes = self.observation.shards.iter().flat_map(|shard| &shard.writes);
        all_writes.filter_map(|writes| match &writes.outcome {
            WriteOutcome::Failed(error) => Some(error.as_str()),
            _ => None,
        })
    }

    /// Returns a `CLUSTERDOWN` reply of any node.
    pub(super) fn cluster_down_error(&self) -> Option<&'a str> {
        self.view()
            .redis()
            .filter_map(|(_, redis)| redis.refuses.as_deref())
            .chain(self.write_errors())
            .find(|error| error.contains("CLUSTERDOWN"))
    }

    /// Whether a Redis Cluster that was whole before the event did not form again.
    pub(super) fn is_cluster_broken(&self) -> bool {
        if self.observation.topology != RedisTopology::Cluster || !self.is_not_recovered() {
            return false;
        }
        self.has_problem(&[
            ProblemKind::ClusterSplit,
            ProblemKind::NoMaster,
            ProblemKind::ReplicaNotSynced,
        ]) || self.write_error_with_code("CLUSTERDOWN").is_some()
    }

    /// Counts the Sentinels that could vote. If the event cuts the master off from the network, the
    /// Sentinels that are cut off with it could not.
    pub(super) fn voter_count(&self) -> u64 {
        let event = self.observation.event;
        let isolates_master =
            event.is_some_and(|event| event.traits().master_fault == Some(MasterFault::Isolated));
        let isolated_pods: &[String] = match self.fault() {
            Some(fault) if isolates_master => &fault.pods,
            _ => &[],
        };

        let sentinels = self.view().sentinels();
        sentinels.filter(|(member, _)| !isolated_pods.contains(&member.pod)).count() as u64
    }

    /// Returns the monitored masters as the Sentinel with the problem reports them. If the problem
    /// names no Sentinel, returns the reports of all Sentinels.
    pub(super) fn monitors(&self) -> impl Iterator<Item = (&'a Member, &'a MonitoredMaster)> {
        let sentinel = self.affected_member().filter(|member| member.is_sentinel);
        self.view()
            .monitors()
            .filter(move |(member, _)| sentinel.is_none_or(|sentinel| sentinel.pod == member.pod))
    }
}

/// Returns the text from the error code on, or `None` if it does not have the code.
fn error_with_code<'t>(text: &'t str, code: &str) -> Option<&'t str> {
    let start = text.find(code)?;
    text.get(start..)
}
