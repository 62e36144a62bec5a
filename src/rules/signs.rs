//! Lists what a run saw besides its symptoms: warning events, failed hooks, kills after the grace
//! period and restarts.
//!
//! Each sign belongs to the fault, to a symptom, or gets a finding of its own.

use crate::{
    manifest::{Container, Place},
    rules::{Facts, explanation::Explanation},
    survival::{
        events::Destroys,
        observation::{Log, Observation, Warning},
        result::{Symptom, SymptomKind},
        view::{Member, Restarted, View},
        wordings::Logged,
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// Events of a pod that starts, stops or loses its node. If their cause lasts, the pod is not
/// ready, which is a symptom.
const PASSING: &[&str] = &[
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
/// Events that come with a deletion or a restart. The restart is a sign itself.
const OF_AN_END: &[&str] = &["BackOff", "Killing"];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum SignKind<'o> {
    /// `preStop` or `postStart`, and the event.
    FailedHook(&'static str, &'o Warning),
    Event(&'o Warning),
    Killed,
    Restarts(Restarted),
}

/// What explains a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Account {
    /// Deploying and the fault bring it about in any deployment.
    Fault,
    /// It is of the manifests that an upgrade replaced, or of a pod without Redis.
    OtherManifests,
    /// The finding of a symptom.
    Symptom,
    /// Only a finding of its own.
    Open,
}

pub(super) struct Sign<'o> {
    pub(super) kind: SignKind<'o>,
    pub(super) observation: &'o Observation,
    /// A server in its pod, preferably that of its container; `None` for any other object.
    pub(super) member: Option<&'o Member>,
    pub(super) container: Option<String>,
}

/// Every sight of every member, oldest first.
fn members(observation: &Observation) -> impl Iterator<Item = &Member> {
    let last = observation.after.iter().map(|after| &after.view);
    [&observation.before.view]
        .into_iter()
        .chain(&observation.views)
        .chain(last)
        .flat_map(|view: &View| &view.members)
}

pub(super) fn all(observation: &Observation) -> Vec<Sign<'_>> {
    let sign = |kind, pod: &str, container: Option<&String>| {
        let member = members(observation)
            .filter(|member| member.pod == pod)
            .min_by_key(|member| Some(&member.container) != container);
        Sign { kind, observation, member, container: container.cloned() }
    };
    let events = observation.warnings.iter().map(|warning| {
        let kind = match warning.reason.as_str() {
            "FailedPreStopHook" => SignKind::FailedHook("preStop", warning),
            "FailedPostStartHook" => SignKind::FailedHook("postStart", warning),
            _ => SignKind::Event(warning),
        };
        sign(kind, &warning.object, warning.container.as_ref())
    });
    let overdue = observation
        .faults
        .iter()
        .flat_map(|fault| &fault.overdue)
        .map(|(pod, container)| sign(SignKind::Killed, pod, Some(container)));
    // A server may have exited by itself at the last moment.
    let kills = overdue.filter(|kill| !kill.log().is_some_and(|log| log.has(Logged::Exits)));
    events.chain(kills).chain(restarts(observation)).collect()
}

fn restarts(observation: &Observation) -> impl Iterator<Item = Sign<'_>> {
    let mut latest = BTreeMap::new();
    for member in members(observation) {
        // An observation of an earlier version has only the restarts of the server.
        let own =
            member.last_exit.clone().filter(|_| member.restarted.is_empty() && member.restarts > 0);
        let own = own.map(|last_exit| Restarted {
            container: member.container.clone(),
            count: member.restarts,
            last_exit,
        });
        latest.extend(
            member
                .restarted
                .iter()
                .cloned()
                .chain(own)
                .map(|restarted| ((&member.uid, restarted.container.clone()), restarted)),
        );
    }
    latest.into_iter().map(move |((uid, container), restarted)| {
        let member = members(observation)
            .filter(|member| member.uid == *uid)
            .min_by_key(|member| member.container != container);
        Sign {
            kind: SignKind::Restarts(restarted),
            observation,
            member,
            container: Some(container),
        }
    })
}

impl<'o> Sign<'o> {
    pub(super) fn account(&self, symptoms: &[Symptom]) -> Account {
        if self.is_of_fault() {
            Account::Fault
        } else if self.is_of_other_manifests() {
            Account::OtherManifests
        } else if symptoms.iter().any(|symptom| self.is_part_of(symptom)) {
            Account::Symptom
        } else {
            Account::Open
        }
    }

    fn is_of_fault(&self) -> bool {
        let event = self.observation.event;
        match &self.kind {
            SignKind::Event(warning) => [PASSING, OF_AN_END]
                .iter()
                .any(|reasons| reasons.contains(&warning.reason.as_str())),
            // Such an event leaves a hook no time, or no Redis to talk to.
            SignKind::FailedHook(hook, _) => {
                *hook == "preStop" && !event.is_some_and(|event| event.spec().graceful)
            }
            SignKind::Killed => false,
            SignKind::Restarts(_)
                if self
                    .observation
                    .before
                    .view
                    .members
                    .iter()
                    .any(|old| self.restarts_in(old) > Some(0)) =>
            {
                false
            }
            // The result of an event at a limit says how Redis ended.
            SignKind::Restarts(restarted) => {
                restarted.count <= self.hits() + self.stops()
                    || self.hits() > 0 && event.is_some_and(|event| event.traits().fills.is_some())
            }
        }
    }

    fn is_of_other_manifests(&self) -> bool {
        let Some(member) = self.member else { return !matches!(self.kind, SignKind::Event(_)) };
        self.observation.is_upgrade()
            && self.observation.before.view.members.iter().any(|old| old.uid == member.uid)
    }

    pub(super) fn is_part_of(&self, symptom: &Symptom) -> bool {
        let is_in = |pod: &String| self.member.is_some_and(|member| member.pod == *pod);
        match (&self.kind, &symptom.kind) {
            (
                SignKind::Restarts(_),
                SymptomKind::Unhealthy(problem) | SymptomKind::NotRecovered(problem),
            ) => {
                problem.kind.is_of_a_pod()
                    && self.member.is_some_and(|member| member.workload == problem.workload)
            }
            (SignKind::Restarts(_), SymptomKind::StuckRollout | SymptomKind::Limit(_))
            | (SignKind::Killed, SymptomKind::Limit(_)) => true,
            (SignKind::Killed, SymptomKind::Lost { shard }) => {
                let shard = &self.observation.shards[*shard];
                self.is_of_redis() && is_in(&shard.pod) && !shard.persistence.append_only
            }
            _ => false,
        }
    }

    /// How often a procedure stopped its container.
    fn stops(&self) -> u64 {
        let pods = self.observation.faults.iter().flat_map(|fault| &fault.stops);
        pods.filter(|pod| self.member.is_some_and(|member| member.pod == **pod)).count() as u64
    }

    /// How many faults hit its pod, and not an earlier one of that name. Each may restart its
    /// containers once.
    fn hits(&self) -> u64 {
        let ends_one_container = self.observation.faults.len() == 1
            && self
                .observation
                .event
                .is_some_and(|event| event.spec().destroys <= Destroys::Container);
        let is_bystander =
            self.server().is_none_or(|server| server.is_sentinel && self.killing_probe().is_some());
        let Some(member) = self.member.filter(|_| !(ends_one_container && is_bystander)) else {
            return 0;
        };
        let named = self.observation.faults.iter().filter(|fault| fault.pods.contains(&member.pod));
        named
            .filter(|fault| {
                self.observation
                    .view_before(fault)
                    .is_none_or(|view| view.members.iter().any(|old| old.uid == member.uid))
            })
            .count() as u64
    }

    /// Whether its container restarted after it had been up, more often than faults explain.
    /// Otherwise only its starts failed.
    pub(super) fn had_been_up(&self, restarted: &Restarted) -> bool {
        let up = members(self.observation)
            .filter(|seen| seen.ready && seen.answers())
            .filter_map(|seen| self.restarts_in(seen));
        up.filter(|count| *count < restarted.count).collect::<BTreeSet<_>>().len() as u64
            > self.hits()
    }

    /// The restarts of its container at one sight of its member; `None` for another member.
    fn restarts_in(&self, seen: &Member) -> Option<u64> {
        self.member.filter(|own| (&own.uid, &own.container) == (&seen.uid, &seen.container))?;
        Some(
            seen.restarted
                .iter()
                .find(|other| self.container.as_ref() == Some(&other.container))
                .map_or(0, |own| own.count),
        )
    }

    /// The probe for which the kubelet restarted its container.
    pub(super) fn killing_probe(&self) -> Option<&'static str> {
        let (pod, container) = (&self.member?.pod, self.container.as_ref()?);
        self.observation
            .warnings
            .iter()
            .filter(|warning| warning.object == *pod)
            .find_map(|warning| warning.killing_probe(container))
    }

    /// The Redis or Sentinel in its container.
    pub(super) fn server(&self) -> Option<&'o Member> {
        self.member.filter(|member| self.container.as_ref() == Some(&member.container))
    }

    pub(super) fn is_of_redis(&self) -> bool {
        self.server().is_some_and(|server| !server.is_sentinel)
    }

    /// `Redis`, `Sentinel`, `the container metrics`.
    pub(super) fn who(&self) -> String {
        match (self.server(), &self.container) {
            (Some(server), _) => if server.is_sentinel { "Sentinel" } else { "Redis" }.to_owned(),
            (None, Some(name)) => format!("the container {name}"),
            (None, None) => "a container".to_owned(),
        }
    }

    /// The logs of its container, oldest first.
    pub(super) fn logs(&self) -> impl DoubleEndedIterator<Item = &'o Log> {
        let pod = self.member.map(|member| &member.pod);
        self.observation.logs.iter().filter(move |log| {
            Some(&log.pod) == pod && Some(&log.container) == self.container.as_ref()
        })
    }

    /// The log of the process that the event hit.
    pub(super) fn log(&self) -> Option<&'o Log> {
        self.logs().rfind(|log| log.before_event)
    }

    /// Its container in the manifests.
    pub(super) fn spec<'a>(&self, facts: &Facts<'a>) -> Option<Container<'a>> {
        facts.workload(facts.server_of(self.member?))?.containers().find(|container| {
            match (&self.container, &self.kind) {
                (None, SignKind::FailedHook(hook, _)) => {
                    container.json["lifecycle"][hook].is_object()
                }
                (name, _) => name.as_deref() == Some(container.name()),
            }
        })
    }

    /// The line of a field of its container, such as `/lifecycle`, or of the nearest field above
    /// it.
    pub(super) fn field(&self, facts: &Facts<'_>, pointer: &str) -> Option<Place> {
        self.spec(facts).map(|container| {
            container.workload.object.place_of(&format!("{}{pointer}", container.pointer))
        })
    }

    /// Blames its container.
    pub(super) fn explain(&self, facts: &Facts<'_>, why: String) -> Explanation {
        let server = self.member.map_or(&facts.redis.server, |member| facts.server_of(member));
        Explanation {
            event: self.observation.event,
            evidence: vec![self.seen()],
            ..Explanation::new(server, why).at(self.field(facts, ""))
        }
    }

    /// What was seen, without a cause.
    pub(super) fn seen(&self) -> String {
        let (pod, container) = (
            self.member.map_or("", |member| &member.pod),
            self.container.as_deref().unwrap_or_default(),
        );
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
