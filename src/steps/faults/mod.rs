//! Phrases that break something, each with proof that it broke; a file a kind of fault.

pub(super) mod placement;

mod ending;
mod eviction;
mod failover;
mod freezing;
mod links;
mod node;
mod partition;
mod quorum;
mod rollout;
mod tilt;

use self::{failover::Failover, freezing::Useless, links::CutOff, rollout::Rollout};
use crate::{
    fault::FaultError,
    manifest::Place,
    steps::{Failure, Step, World, manifests::claims::Growth, stage::live::restarts},
    survival,
    target::{ContainerRef, Link, Loss},
    traffic::Endpoint,
    verdict::history::{Event, EventKind, Limit, Span},
};
pub(super) use partition::ask;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// What was broken in this scenario.
#[derive(Debug, Default)]
pub(super) struct FaultLog {
    /// When the last fault began.
    pub(super) began: Option<Instant>,
    /// How Redis was ended.
    pub(super) end: Option<survival::Event>,
    /// SIGTERM did not end it in its grace period, so that it was killed.
    pub(super) outlived_its_grace: bool,
    /// Which instance was ended: it counts as ready no more, whatever its status still says.
    pub(super) ended: Option<Instance>,
    /// The node that is gone, or takes no pods.
    node: Option<String>,
    /// Nodes that take no pods, for a time.
    pub(super) cordoned: Vec<String>,
    /// The claims that Redis had.
    pub(super) claims: BTreeSet<String>,
    /// Who serves nobody any more, and should leave its Service.
    useless: Option<Useless>,
    /// Every link that is cut or loses packets.
    links: Vec<Link>,
    /// Redis as it was when it was cut off.
    cut_off: Option<CutOff>,
    /// A master that was lost, and what was seen since.
    failover: Option<Failover>,
    /// The Redis that came after it: what clients wrote is read there, whatever a Sentinel says that learns of it last.
    pub(super) successor: Option<Endpoint>,
    /// What is lost on them, and who could reach whom before.
    witness: Option<(Loss, ContainerRef, Endpoint)>,
    /// A rollout that was watched from its beginning to its end.
    rollout: Option<Rollout>,
    /// An attempt to make a claim larger.
    pub(super) growth: Option<Growth>,
    /// Each fault, each end of one and each recovery that we waited for, in order.
    events: Vec<Event>,
    /// How long recovery from the last fault may take.
    limit: Option<Limit>,
}

impl FaultLog {
    /// The instance that a fault has ended.
    pub(super) fn ended(&self) -> Option<Instance> {
        self.ended.clone()
    }

    /// What was broken and mended, and how long recovery may take.
    pub(super) fn told(&self) -> (&[Event], Option<&Limit>) {
        (&self.events, self.limit.as_ref())
    }
}

/// One run of a container: a pod, and how often its container had been restarted.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    uid: String,
    restarts: u64,
}

impl Instance {
    /// The run that the pod's status shows now.
    pub(super) fn of(pod: &Value, container: &str) -> Self {
        Self { uid: pod["metadata"]["uid"].as_str().unwrap_or_default().to_owned(), restarts: restarts(pod, container) }
    }

    /// Whether the status still shows this run, or an earlier one.
    pub(super) fn is_shown_by(&self, pod: &Value, container: &str) -> bool {
        pod["metadata"]["uid"] == self.uid.as_str() && restarts(pod, container) <= self.restarts
    }
}

impl From<FaultError> for Failure {
    fn from(error: FaultError) -> Self {
        match error {
            FaultError::Target(error) => error.into(),
            FaultError::Traffic(error) => error.into(),
            // Whoever keeps a pod from being evicted has promised nothing of what becomes of it then.
            FaultError::Kept(reason) => Self::skipped(format!("the manifests keep the pod where it is: {reason}")),
            // Not proved is not done: nothing that follows would mean anything.
            unproved @ FaultError::Unproved(_) => Self::broken(unproved.to_string()),
        }
    }
}

impl World {
    /// Remembers which run of Redis is about to end, once all know each other.
    async fn redis_is_about_to_end(&mut self) -> Step {
        self.have_met().await?;
        let (pod, redis) = (self.stage.redis_pod().await?, self.stage.redis()?);
        self.fault.ended = Some(Instance::of(&pod, &redis.container));
        Ok(())
    }

    /// Records a fault that the survival engine injected `ago`.
    pub(super) fn a_fault_began(&mut self, what: &str, ago: Duration) {
        self.a_fault_begins(what);
        self.fault.began = Instant::now().checked_sub(ago);
        if let Some(event) = self.fault.events.last_mut() {
            event.at = event.at.saturating_sub(ago);
        }
    }

    pub(super) fn a_fault_begins(&mut self, what: &str) {
        self.fault.began = Some(Instant::now());
        self.happens(EventKind::Fault, what);
    }

    /// What was broken is mended.
    pub(super) fn a_fault_is_healed(&mut self, what: &str) {
        self.happens(EventKind::Healed, what);
    }

    fn happens(&mut self, kind: EventKind, what: &str) {
        self.fault.events.push(Event { at: self.stage.evidence().clock().elapsed(), kind, what: what.to_owned() });
        let kind = match kind {
            EventKind::Fault => "fault",
            EventKind::Healed => "healed",
            _ => "recovery",
        };
        self.stage.evidence().timeline(kind, json!({ kind: what }));
    }

    /// Redis is there again after the last fault.
    pub(super) fn redis_is_back(&mut self) {
        if self.fault.began.is_some() {
            self.happens(EventKind::Ready, "Redis is ready again");
        }
    }

    /// Recovery may take so long from then on; the report shows it beside what it took.
    pub(super) fn recovery_is_due(&mut self, since: Instant, time: Duration, by: &str, place: Option<Place>) {
        let from = self.stage.evidence().clock().elapsed().saturating_sub(since.elapsed());
        self.fault.limit = Some(Limit { span: Span { from, until: from + time }, by: by.to_owned(), place });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_pod_shows_of_the_time_before_the_fault_is_known_by_uid_and_restarts() {
        let pod = |uid: &str, restarts: u64| json!({ "metadata": { "uid": uid }, "status": { "containerStatuses": [{ "name": "redis", "restartCount": restarts }] } });
        let ended = Instance::of(&pod("a", 1), "redis");
        assert!(ended.is_shown_by(&pod("a", 1), "redis"));
        assert!(!ended.is_shown_by(&pod("a", 2), "redis"), "restarted in place");
        assert!(!ended.is_shown_by(&pod("b", 0), "redis"), "another pod");
    }
}
