//! One symptom, with the parts of the observation and of the manifests that it concerns.

use crate::{
    manifest::{
        Place,
        roles::{Redis, Server},
    },
    rules::{Facts, explanation::Explanation},
    survival::{
        Capacity,
        events::Master,
        observation::{Crash, Fault, Log, Observation, Shard, WriteOutcome},
        result::{Limit, Symptom, SymptomKind},
        view::{Member, Monitor, Problem, ProblemKind, Topology, View},
    },
};

pub(super) struct Context<'a> {
    pub(super) facts: &'a Facts<'a>,
    pub(super) observation: &'a Observation,
    pub(super) symptom: &'a Symptom,
}

impl<'a> Context<'a> {
    /// Blames the server that has the symptom.
    pub(super) fn explain(&self, why: impl Into<String>) -> Explanation {
        Explanation::new(self.server(), why)
    }

    /// What happened, where the cause does not say so.
    pub(super) fn headline(&self) -> &'static str {
        match self.symptom.kind {
            SymptomKind::Lost { .. } => "Acknowledged writes were lost: ",
            SymptomKind::LostInFlight { .. } => "Writes acknowledged during the event were lost: ",
            SymptomKind::NotPromoted { .. } => "No replica was promoted: ",
            SymptomKind::StuckRollout => "The rollout does not finish: ",
            _ => "",
        }
    }

    pub(super) fn problem(&self) -> Option<&'a Problem> {
        match &self.symptom.kind {
            SymptomKind::Unhealthy(problem) | SymptomKind::NotRecovered(problem) => Some(problem),
            _ => None,
        }
    }

    /// The problem, if it is of one of these kinds.
    pub(super) fn problem_of(&self, kinds: &[ProblemKind]) -> Option<&'a Problem> {
        self.problem().filter(|problem| kinds.contains(&problem.kind))
    }

    pub(super) fn is(&self, kinds: &[ProblemKind]) -> bool {
        self.problem_of(kinds).is_some()
    }

    /// The event's measurements, if the symptom is that it ran into this limit.
    pub(super) fn limit(&self, limit: Limit) -> Option<&'a Capacity> {
        self.observation
            .capacity
            .as_ref()
            .filter(|_| self.symptom.kind == SymptomKind::Limit(limit))
    }

    pub(super) fn is_not_promoted(&self) -> bool {
        matches!(self.symptom.kind, SymptomKind::NotPromoted { .. })
    }

    /// Whether the symptom is a Redis or Sentinel that does not serve.
    pub(super) fn is_down(&self) -> bool {
        self.problem().is_some_and(|problem| problem.kind <= ProblemKind::NotReady)
            && !self.member().is_some_and(|member| member.answers() && member.ready)
    }

    pub(super) fn fault(&self) -> Option<&'a Fault> {
        match self.symptom.kind {
            SymptomKind::NotPromoted { fault } | SymptomKind::NoMajority { fault, .. } => {
                self.observation.faults.get(fault)
            }
            _ => None,
        }
    }

    /// The shard that lost writes.
    pub(super) fn shard(&self) -> Option<&'a Shard> {
        match self.symptom.kind {
            SymptomKind::Lost { shard } | SymptomKind::LostInFlight { shard, .. } => {
                self.observation.shards.get(shard)
            }
            _ => None,
        }
    }

    /// The shard that lost writes, unless only processes from before the event were master: then
    /// the disk played no part.
    pub(super) fn restarted_shard(&self) -> Option<&'a Shard> {
        let is_old = |member: &Member| {
            member.run_id.is_some()
                && self
                    .observation
                    .before
                    .view
                    .members
                    .iter()
                    .any(|old| old.run_id == member.run_id)
        };
        let restarted =
            self.later_views().flat_map(View::masters).any(|(member, _)| !is_old(member));
        let is_replicated = self.observation.before.view.replicas().next().is_some();
        let in_flight = matches!(self.symptom.kind, SymptomKind::LostInFlight { two_masters, .. } if two_masters || is_replicated);
        self.shard().filter(|_| restarted && !in_flight)
    }

    /// The shard that lost earlier writes at an upgrade, and the master that has its place now.
    pub(super) fn upgraded_shard(&self) -> Option<(&'a Shard, &'a Shard)> {
        let old = self
            .restarted_shard()
            .filter(|_| matches!(self.symptom.kind, SymptomKind::Lost { .. }))?;
        let pod = &old.read_back.as_ref()?.pod;
        Some((old, self.observation.upgrade.as_ref()?.shards.iter().find(|new| new.pod == *pod)?))
    }

    /// The server that was read back, or else the one with the symptom.
    pub(super) fn new_server(&self) -> &'a Server {
        let pod = self.shard().and_then(|shard| Some(&shard.read_back.as_ref()?.pod));
        let member = self.view().redis().find(|(member, _)| Some(&member.pod) == pod);
        member.map_or_else(|| self.server(), |(member, _)| self.facts.server_of(member))
    }

    /// The views since the event began.
    pub(super) fn later_views(&self) -> impl Iterator<Item = &'a View> {
        self.observation.views.iter().chain(self.observation.after.iter().map(|after| &after.view))
    }

    /// The deployment when the symptom was seen.
    pub(super) fn view(&self) -> &'a View {
        if let Some(election) = self.fault().and_then(|fault| fault.election.as_ref()) {
            return &election.view;
        }
        let after = self
            .observation
            .after
            .as_ref()
            .filter(|_| !matches!(self.symptom.kind, SymptomKind::Unhealthy(_)));
        &after.unwrap_or(&self.observation.before).view
    }

    /// The member with the problem, or the master that the event hit as it was before.
    pub(super) fn member(&self) -> Option<&'a Member> {
        if let Some(problem) = self.problem() {
            let in_pod = self.view().members.iter().filter(|member| member.pod == problem.pod);
            return in_pod.min_by_key(|member| member.container != problem.container);
        }
        let at_limit = self
            .observation
            .faults
            .last()
            .filter(|_| matches!(self.symptom.kind, SymptomKind::Limit(_)));
        let pod = self
            .shard()
            .map(|shard| &shard.pod)
            .or_else(|| Some(&self.fault()?.master))
            .or_else(|| at_limit?.pods.first())?;
        self.observation
            .before
            .view
            .members
            .iter()
            .find(|member| member.pod == *pod && !member.is_sentinel)
    }

    /// The Redis that [`Self::server`] is, unless that is a Sentinel.
    pub(super) fn redis(&self) -> Option<&'a Redis> {
        self.facts.roles.redis.iter().find(|redis| redis.server.id == self.server().id)
    }

    pub(super) fn server(&self) -> &'a Server {
        match (self.member(), self.problem()) {
            (Some(member), _) => self.facts.server_of(member),
            (None, Some(problem)) => self.facts.server(&problem.workload, &problem.container),
            (None, None) => &self.facts.redis.server,
        }
    }

    pub(super) fn setting(&self, name: &str) -> Option<Place> {
        Facts::setting(self.server(), name)
    }

    pub(super) fn field(&self, field: &str) -> Option<Place> {
        self.facts.field(self.server(), field)
    }

    /// The line that makes the server a replica.
    pub(super) fn replicaof(&self) -> Option<Place> {
        self.setting("replicaof")
            .or_else(|| self.facts.mention(self.server(), &["replicaof", "slaveof"]))
    }

    /// The member's logs, oldest first.
    pub(super) fn logs(&self) -> impl DoubleEndedIterator<Item = &'a Log> {
        let member = self.member();
        self.observation.logs.iter().filter(move |log| {
            member.is_some_and(|member| log.pod == member.pod && log.container == member.container)
        })
    }

    /// The log of the process that the event hit.
    pub(super) fn old_log(&self) -> Option<&'a Log> {
        self.logs().rfind(|log| log.before_event)
    }

    /// The log of the process that replaced the shard's master.
    pub(super) fn new_log(&self) -> Option<&'a Log> {
        let (pod, container) = (&self.shard()?.read_back.as_ref()?.pod, &self.server().id.name);
        let successor = self
            .observation
            .logs
            .iter()
            .filter(|log| log.pod == *pod && log.container == *container);
        self.logs().chain(successor).find(|log| !log.before_event)
    }

    pub(super) fn crash(&self) -> Option<&'a Crash> {
        let problem = self.problem_of(&[ProblemKind::Crash])?;
        self.observation
            .crashes
            .iter()
            .filter(|crash| crash.pod == problem.pod)
            .min_by_key(|crash| crash.container != problem.container)
    }

    /// The error with this code, if the symptom is that writes get it.
    pub(super) fn refusal(&self, code: &str) -> Option<&'a str> {
        let problem = self.problem_of(&[ProblemKind::RefusesWrites, ProblemKind::ClientsFail])?;
        let reply = self.member().and_then(|member| member.redis()?.refuses.as_deref());
        let last = self
            .failed_writes()
            .next_back()
            .filter(|_| matches!(self.symptom.kind, SymptomKind::NotRecovered(_)));
        [Some(problem.text.as_str()), reply.or(last)]
            .into_iter()
            .flatten()
            .find_map(|text| text.get(text.find(code)?..))
    }

    fn failed_writes(&self) -> impl DoubleEndedIterator<Item = &'a str> {
        self.observation.shards.iter().flat_map(|shard| &shard.writes).filter_map(|writes| {
            match &writes.outcome {
                WriteOutcome::Failed(error) => Some(error.as_str()),
                _ => None,
            }
        })
    }

    /// A `CLUSTERDOWN` reply of any node.
    pub(super) fn cluster_down(&self) -> Option<&'a str> {
        self.view()
            .redis()
            .filter_map(|(_, redis)| redis.refuses.as_deref())
            .chain(self.failed_writes())
            .find(|error| error.contains("CLUSTERDOWN"))
    }

    /// Whether a Redis Cluster that was whole before the event did not form again.
    pub(super) fn is_cluster_broken(&self) -> bool {
        self.observation.topology == Topology::Cluster
            && matches!(self.symptom.kind, SymptomKind::NotRecovered(_))
            && (self.is(&[
                ProblemKind::ClusterSplit,
                ProblemKind::NoMaster,
                ProblemKind::ReplicaNotSynced,
            ]) || self.refusal("CLUSTERDOWN").is_some())
    }

    /// The Sentinels that could vote.
    pub(super) fn voters(&self) -> u64 {
        let isolation = self.fault().filter(|_| {
            self.observation
                .event
                .is_some_and(|event| event.traits().master == Some(Master::Isolated))
        });
        self.view()
            .sentinels()
            .filter(|(member, _)| isolation.is_none_or(|fault| !fault.pods.contains(&member.pod)))
            .count() as u64
    }

    /// What the Sentinel with the problem reports, or all Sentinels if the problem names none.
    pub(super) fn monitors(&self) -> impl Iterator<Item = (&'a Member, &'a Monitor)> {
        let own = self.member().filter(|member| member.is_sentinel);
        self.view()
            .monitors()
            .filter(move |(member, _)| own.is_none_or(|own| own.pod == member.pod))
    }
}
