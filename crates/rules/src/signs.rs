//! Lists the *signs* of a run: warning events, failed hooks, kills after the grace period and
//! restarts. They are evidence besides the symptoms, and need not mean that anything failed.
//!
//! The injected fault or a symptom accounts for most signs. Any other gets a finding of its own.
//!
//! The `event` of an observation is the disruption that was injected, as opposed to a Kubernetes
//! event.

use crate::{ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{Container, Place};
use redis_conformance_observation::{
    events::Destroys,
    observation::{ContainerLog, EventObservation, Warning},
    result::{Symptom, SymptomKind},
    view::{HealthView, Member, Restarted},
    wordings::Logged,
};
use std::collections::{BTreeMap, BTreeSet};

/// The reasons of Kubernetes events about a pod that starts, stops or loses its node. If their
/// cause lasts, the pod is not ready, which is a symptom.
const TRANSIENT_REASONS: &[&str] = &[
    "Failed",
    "FailedAttachVolume",
    "FailedBinding",
    "FailedCreate",
    "FailedCreatePodSandBox",
    "FailedKillPod",
    "FailedMount",
    "FailedScheduling",
    "FailedToUpdateEndpoint",
    "FailedToUpdateEndpointSlices",
    "NetworkNotReady",
    "NodeNotReady",
    "ProvisioningFailed",
    "RecreatingFailedPod",
    "Unhealthy",
];

/// The reasons of Kubernetes events that come with a deletion or a restart. The restart is a sign
/// itself.
const TERMINATION_REASONS: &[&str] = &["BackOff", "Killing"];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum SignKind<'o> {
    /// The name of the hook, `preStop` or `postStart`, and the Kubernetes event.
    FailedHook(&'static str, &'o Warning),
    /// Any other Kubernetes event.
    Event(&'o Warning),
    /// A container ran until the end of its grace period.
    Killed,
    Restarts(Restarted),
}

/// The explanation for a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignOrigin {
    /// Deploying or the injected fault causes the sign in any deployment.
    Fault,
    /// The sign belongs to the manifests that an upgrade replaced, or to a pod without Redis.
    OtherManifests,
    /// The finding of a symptom covers the sign.
    Symptom,
    /// Nothing explains the sign, so it needs a finding of its own.
    Unexplained,
}

/// A warning event, a failed hook, a kill or the restarts of one container.
pub(super) struct Sign<'o> {
    pub(super) kind: SignKind<'o>,
    pub(super) observation: &'o EventObservation,
    /// A Redis or Sentinel in the sign's pod, preferably the one in the sign's container. `None` if
    /// the sign is about any other object.
    pub(super) member: Option<&'o Member>,
    /// The name of the container, if the sign names one.
    pub(super) container: Option<String>,
}

/// Returns the members of every view, oldest view first. A member occurs once for each view.
fn members_of_all_views(observation: &EventObservation) -> impl Iterator<Item = &Member> {
    let last_view = observation.after.iter().map(|after| &after.view);
    [&observation.before.view]
        .into_iter()
        .chain(&observation.views)
        .chain(last_view)
        .flat_map(|view: &HealthView| &view.members)
}

/// Returns all signs of an observation: first events and hooks, then kills, then restarts.
pub(super) fn all(observation: &EventObservation) -> Vec<Sign<'_>> {
    let mut signs = Vec::new();
    for warning in &observation.warnings {
        let kind = match warning.reason.as_str() {
            "FailedPreStopHook" => SignKind::FailedHook("preStop", warning),
            "FailedPostStartHook" => SignKind::FailedHook("postStart", warning),
            _ => SignKind::Event(warning),
        };
        signs.push(Sign::new(kind, observation, &warning.object, warning.container.clone()));
    }

    // A container is overdue if it ran until the end of its grace period.
    for (pod, container) in observation.faults.iter().flat_map(|fault| &fault.overdue) {
        let kill = Sign::new(SignKind::Killed, observation, pod, Some(container.clone()));
        // A server may have exited by itself at the last moment.
        let has_exited = kill.log_before_event().is_some_and(|log| log.has(Logged::Exits));
        if !has_exited {
            signs.push(kill);
        }
    }

    signs.extend(restart_signs(observation));
    signs
}

/// Returns a sign for each container that restarted, with its latest restart count.
fn restart_signs(observation: &EventObservation) -> Vec<Sign<'_>> {
    let mut latest_by_container = BTreeMap::new();
    for member in members_of_all_views(observation) {
        for restarted in member.restarted.iter().cloned() {
            // Views come oldest first, so a later count replaces an earlier one.
            latest_by_container.insert((&member.uid, restarted.container.clone()), restarted);
        }
    }

    let mut signs = Vec::new();
    for ((pod_uid, container), restarted) in latest_by_container {
        // `false` sorts first, so the member in this very container is preferred.
        let member = members_of_all_views(observation)
            .filter(|member| member.uid == *pod_uid)
            .min_by_key(|member| member.container != container);
        let kind = SignKind::Restarts(restarted);
        signs.push(Sign { kind, observation, member, container: Some(container) });
    }
    signs
}

impl<'o> Sign<'o> {
    fn new(
        kind: SignKind<'o>,
        observation: &'o EventObservation,
        pod: &str,
        container: Option<String>,
    ) -> Self {
        // `false` sorts first, so the member in this very container is preferred.
        let member = members_of_all_views(observation)
            .filter(|member| member.pod == pod)
            .min_by_key(|member| Some(&member.container) != container.as_ref());
        Self { kind, observation, member, container }
    }

    /// Decides what explains the sign.
    pub(super) fn origin(&self, symptoms: &[Symptom]) -> SignOrigin {
        if self.is_caused_by_fault() {
            SignOrigin::Fault
        } else if self.belongs_to_other_manifests() {
            SignOrigin::OtherManifests
        } else if symptoms.iter().any(|symptom| self.is_part_of(symptom)) {
            SignOrigin::Symptom
        } else {
            SignOrigin::Unexplained
        }
    }

    fn is_caused_by_fault(&self) -> bool {
        match &self.kind {
            SignKind::Event(warning) => {
                let reason = warning.reason.as_str();
                TRANSIENT_REASONS.contains(&reason) || TERMINATION_REASONS.contains(&reason)
            }
            SignKind::FailedHook(hook, _) => {
                // Only a graceful disruption gives Redis its grace period. Any other, such as a
                // kill, leaves a `preStop` hook no time, or no Redis to talk to.
                let is_graceful = self.observation.event.is_some_and(|event| event.spec().graceful);
                *hook == "preStop" && !is_graceful
            }
            SignKind::Killed => false,
            SignKind::Restarts(restarted) => self.faults_explain_restarts(restarted),
        }
    }

    fn faults_explain_restarts(&self, restarted: &Restarted) -> bool {
        let old_members = &self.observation.before.view.members;
        let restarted_before_event =
            old_members.iter().filter_map(|old| self.restart_count_in(old)).any(|count| count > 0);
        if restarted_before_event {
            return false;
        }

        let fault_count = self.fault_count();
        if restarted.count <= fault_count + self.planned_stop_count() {
            return true;
        }

        // A full memory or disk may crash Redis many times. The result of a disruption that fills
        // them already says how Redis ended.
        let fills_memory_or_disk =
            self.observation.event.is_some_and(|event| event.traits().fills.is_some());
        fault_count > 0 && fills_memory_or_disk
    }

    fn belongs_to_other_manifests(&self) -> bool {
        let Some(member) = self.member else {
            // A hook, kill or restart without a member is in a pod without Redis. But a Kubernetes
            // event may be about any object, such as a claim of Redis.
            let is_about_a_pod = !matches!(self.kind, SignKind::Event(_));
            return is_about_a_pod;
        };

        // A pod that existed before an upgrade was made from the old manifests.
        self.observation.is_upgrade()
            && self.observation.before.view.members.iter().any(|old| old.uid == member.uid)
    }

    /// Whether the finding of this symptom covers the sign.
    pub(super) fn is_part_of(&self, symptom: &Symptom) -> bool {
        match (&self.kind, &symptom.kind) {
            (
                SignKind::Restarts(_),
                SymptomKind::Unhealthy(problem) | SymptomKind::NotRecovered(problem),
            ) => {
                problem.kind.is_pod_problem()
                    && self.member.is_some_and(|member| member.workload == problem.workload)
            }
            (SignKind::Restarts(_), SymptomKind::StuckRollout | SymptomKind::Limit(_))
            | (SignKind::Killed, SymptomKind::Limit(_)) => true,
            // Without an append-only file, Redis saves when it stops. A kill cuts that short, and
            // so is part of the loss.
            (SignKind::Killed, SymptomKind::Lost { shard }) => {
                let shard = &self.observation.shards[*shard];
                self.is_in_redis_container()
                    && self.is_in_pod(&shard.pod)
                    && !shard.persistence.append_only
            }
            _ => false,
        }
    }

    fn is_in_pod(&self, pod: &str) -> bool {
        self.member.is_some_and(|member| member.pod == pod)
    }

    /// Counts how often the script of a runbook stopped or restarted a container of the sign's pod
    /// on purpose.
    fn planned_stop_count(&self) -> u64 {
        let stopped_pods = self.observation.faults.iter().flat_map(|fault| &fault.stops);
        stopped_pods.filter(|pod| self.is_in_pod(pod)).count() as u64
    }

    /// Counts the faults that hit the sign's pod. Each may restart the pod's containers once.
    fn fault_count(&self) -> u64 {
        let Some(member) = self.member else { return 0 };

        // A fault that ends one container does not explain the restart of another in the pod. That
        // other one is a sidecar, or a Sentinel that was restarted because its own probe failed.
        let event = self.observation.event;
        let ends_one_container = self.observation.faults.len() == 1
            && event.is_some_and(|event| event.spec().destroys <= Destroys::Container);
        let is_bystander =
            self.server().is_none_or(|server| server.is_sentinel && self.killing_probe().is_some());
        if ends_one_container && is_bystander {
            return 0;
        }

        let mut count = 0;
        for fault in &self.observation.faults {
            if !fault.pods.contains(&member.pod) {
                continue;
            }
            // The fault may have hit an earlier pod of the same name.
            let is_same_pod = match self.observation.view_before(fault) {
                Some(view) => view.members.iter().any(|old| old.uid == member.uid),
                None => true,
            };
            if is_same_pod {
                count += 1;
            }
        }
        count
    }

    /// Whether the container has crashed after being healthy, more often than the faults explain.
    /// `false` means that the restarts come from faults or from starts that never succeeded.
    pub(super) fn crashed_after_being_healthy(&self, restarted: &Restarted) -> bool {
        // Each restart count stands for one run of the container. If it was seen healthy at the
        // counts 0 and 1, and the count is now 2, then two healthy runs have ended.
        let earlier_healthy_runs: BTreeSet<u64> = members_of_all_views(self.observation)
            .filter(|member| member.ready && member.answers())
            .filter_map(|member| self.restart_count_in(member))
            .filter(|count| *count < restarted.count)
            .collect();
        earlier_healthy_runs.len() as u64 > self.fault_count()
    }

    /// Returns the restart count of the sign's container in one view's record of a member. `None`
    /// if that is not the sign's member.
    fn restart_count_in(&self, recorded: &Member) -> Option<u64> {
        let member = self.member?;
        if member.uid != recorded.uid || member.container != recorded.container {
            return None;
        }

        let restarted = recorded
            .restarted
            .iter()
            .find(|restarted| self.container.as_ref() == Some(&restarted.container));
        Some(restarted.map_or(0, |restarted| restarted.count))
    }

    /// Returns the probe whose failure made the kubelet restart the container.
    pub(super) fn killing_probe(&self) -> Option<&'static str> {
        let pod = &self.member?.pod;
        let container = self.container.as_ref()?;
        self.observation
            .warnings
            .iter()
            .filter(|warning| warning.object == *pod)
            .find_map(|warning| warning.killing_probe(container))
    }

    /// Returns the Redis or Sentinel in the sign's container, or `None` for any other container.
    pub(super) fn server(&self) -> Option<&'o Member> {
        self.member.filter(|member| self.container.as_ref() == Some(&member.container))
    }

    pub(super) fn is_in_redis_container(&self) -> bool {
        self.server().is_some_and(|server| !server.is_sentinel)
    }

    /// Names the container for a message: `Redis`, `Sentinel` or `the container metrics`.
    pub(super) fn container_label(&self) -> String {
        match (self.server(), &self.container) {
            (Some(server), _) if server.is_sentinel => "Sentinel".to_owned(),
            (Some(_), _) => "Redis".to_owned(),
            (None, Some(name)) => format!("the container {name}"),
            (None, None) => "a container".to_owned(),
        }
    }

    /// Returns the logs of the container, oldest first.
    pub(super) fn logs(&self) -> impl DoubleEndedIterator<Item = &'o ContainerLog> {
        let pod = self.member.map(|member| &member.pod);
        self.observation.logs.iter().filter(move |log| {
            Some(&log.pod) == pod && Some(&log.container) == self.container.as_ref()
        })
    }

    /// Returns the log of the container's last process that ran before the disruption.
    pub(super) fn log_before_event(&self) -> Option<&'o ContainerLog> {
        self.logs().rfind(|log| log.before_event)
    }

    /// Returns the container in the manifests. If the event of a failed hook names no container,
    /// this is the first one with such a hook.
    pub(super) fn container_in_manifests<'a>(
        &self,
        facts: &ManifestFacts<'a>,
    ) -> Option<Container<'a>> {
        let server = facts.server_of(self.member?);
        let mut containers = facts.workload(server)?.containers();
        match (&self.container, &self.kind) {
            (Some(name), _) => containers.find(|container| container.name() == name.as_str()),
            (None, SignKind::FailedHook(hook, _)) => {
                containers.find(|container| container.json["lifecycle"][hook].is_object())
            }
            (None, _) => None,
        }
    }

    /// Returns the line of a field of the container, such as `/lifecycle`, or of the nearest field
    /// above it.
    pub(super) fn place_of_field(&self, facts: &ManifestFacts<'_>, pointer: &str) -> Option<Place> {
        let container = self.container_in_manifests(facts)?;
        Some(container.workload.object.place_of(&format!("{}{pointer}", container.pointer)))
    }

    /// Starts an explanation that blames the container, with the sign as its evidence.
    pub(super) fn explain(&self, facts: &ManifestFacts<'_>, why: String) -> Explanation {
        let server = self.member.map_or(&facts.redis.server, |member| facts.server_of(member));
        Explanation {
            event: self.observation.event,
            evidence: vec![self.description()],
            ..Explanation::new(server, why).at(self.place_of_field(facts, ""))
        }
    }

    /// Describes the sign in one line, without a cause.
    pub(super) fn description(&self) -> String {
        let pod = self.member.map_or("", |member| &member.pod);
        let container = self.container.as_deref().unwrap_or_default();
        match &self.kind {
            SignKind::Event(warning) | SignKind::FailedHook(_, warning) => {
                format!("{}: event {}", warning.object, warning.reason)
            }
            SignKind::Killed => {
                format!("{pod}: container {container} ran until the end of its grace period")
            }
            SignKind::Restarts(restarted) => {
                format!("{pod}: container {container} has a restart count of {}", restarted.count)
            }
        }
    }
}
