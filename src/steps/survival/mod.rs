//! What any manifests' Redis keeps at an event: every pod that takes writes is judged by itself.

pub(super) mod promise;

mod cause;
mod event;
mod masters;
mod serving;
mod successor;

use self::cause::Held;
use crate::{
    manifest::{Place, Roles, json::text},
    steps::{
        Failure, Step, World,
        stage::{
            Stage,
            live::is_of,
            obstacles::{no_program, replicas_place, without_redis},
            workload::Redis,
        },
        survival::promise::{End, Means},
    },
    target::hopeless,
    traffic,
    traffic::{Comparison, Endpoint, Kind, Ledger, Workload},
    verdict,
    verdict::{
        Outcome, ScenarioResult,
        survival::{Cause, Event, Fate, Survival},
    },
    wait::{Look, Until},
};
use cucumber::when;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// So many writes each pod acknowledges before the event.
const WRITES: u64 = 300;

/// A container that has ended twice is started again after 10 s.
const THIRD_START: Duration = Duration::from_secs(15);

/// A pod that took writes before the event.
#[derive(Clone, Debug)]
struct Judged {
    /// As it was before.
    pod: Value,
    ledger: Ledger,
    /// By what means it keeps data.
    means: Means,
}

impl Judged {
    fn name(&self) -> &str {
        self.pod["metadata"]["name"].as_str().unwrap_or_default()
    }

    fn node(&self) -> Option<&str> {
        self.pod["spec"]["nodeName"].as_str()
    }
}

/// What this scenario has found out so far.
#[derive(Debug, Default)]
pub(super) struct Trial {
    /// Pods that take writes, with their keys, before clients have written.
    masters: Vec<(Value, Endpoint, String)>,
    /// How many pods follow the only master.
    replicas: usize,
    /// How many pods of other workloads follow it, one of which Sentinels may make master.
    replicas_elsewhere: u64,
    /// The pods follow a master of another workload, which clients ask.
    follows: bool,
    /// Where the pods are a cluster, a key in the slots that are judged.
    slot: Option<String>,
    /// The pods that served before the event.
    before: BTreeSet<String>,
    judged: Vec<Judged>,
    /// Pods that never started beside those that did.
    dead: BTreeMap<String, Cause>,
    event: Option<Event>,
    began: Option<Instant>,
    /// Runs of the container that the event has ended: a pod's UID, and the restarts up to which its status still shows the old run.
    over: BTreeMap<String, u64>,
    /// The node that is gone or takes no pods.
    node: Option<String>,
    record: Option<Survival>,
}

impl Stage {
    /// A configuration that no file holds decides what Redis keeps: an empty one in its place would tell nothing.
    async fn has_its_configuration(&mut self, redis: &Redis) -> Step {
        let (written, _) = self.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
        let known = Roles::of(&written)
            .redis
            .into_iter()
            .find(|known| known.server.id.workload == redis.workload && known.server.id.name == redis.container);
        let missing = known.into_iter().flat_map(|known| known.server.config.missing);
        match missing.into_iter().find(|file| !redis.role.server.config.missing.contains(file)) {
            Some((file, place)) => {
                Err(Failure::skipped(format!("{file} ({place}) is in a ConfigMap or Secret that no file holds: supply it by --with FILE")))
            }
            None => Ok(()),
        }
    }

    /// How many pods of Redis start one after the other.
    fn pods_in_turn(&self) -> Step<u32> {
        let (object, redis) = (self.redis_object()?, self.redis()?);
        let in_turn = object.kind() == "StatefulSet" && object.str_at("/spec/podManagementPolicy") != Some("Parallel");
        let all = redis.role.server.replicas.and_then(|all| u32::try_from(all).ok()).unwrap_or(1);
        Ok(if in_turn { all.max(1) } else { 1 })
    }

    /// A Sentinel that does not start changes nothing about what a Redis keeps, and everything about who takes over from it.
    async fn tell_of_sentinels(&mut self) -> Step {
        let roles = self.roles()?;
        let programs: Vec<_> =
            roles.sentinels.iter().map(|sentinel| (sentinel.server.id.workload.clone(), sentinel.server.id.name.clone())).collect();
        let (target, these) = (self.target().await?, programs.clone());
        let settled = Until::within(THIRD_START).on(target.changes()).met::<_, Failure, _>("the Sentinels to start", || async {
            for (workload, container) in &these {
                let pods = target.list("Pod", Some(&workload.namespace)).await?;
                if pods.iter().any(|pod| is_of(pod, workload) && hopeless(pod, container, 1).is_some()) {
                    return Ok(Look::NotYet(format!("{workload} has ended twice")));
                }
            }
            Ok(Look::Ready(()))
        });
        if let Err(failure) = self.while_these_start(programs, settled).await
            && failure.cause().is_some()
        {
            self.case.subject.remark(format!("{}: no Redis takes over from a lost master", cause_of(failure)));
        }
        Ok(())
    }
}

impl World {
    /// Applies what the set's Redis needs and waits until its pods serve.
    pub(super) async fn run_any_set(&mut self) -> Step {
        let set = self.stage.take_set(".").await?;
        if Roles::of(&set).redis.is_empty() {
            // An operator's objects are not applied, and may be all that there is.
            let (written, _) = self.stage.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
            return Err(Failure::skipped(without_redis(&written)));
        }
        let redis = self.stage.redis()?;
        self.stage.has_its_configuration(&redis).await?;
        if redis.role.server.replicas == Some(0) {
            return Err(Failure::skipped(format!("{} asks for no pod ({})", redis.workload, replicas_place(&set, &redis))));
        }
        self.stage.apply(&set.objects).await?;
        if let Some((without, place)) = self.stage.without_program(&redis)? {
            return Err(no_program(&without, &place));
        }
        let limit = self.stage.start_limit()? * self.stage.pods_in_turn()?;
        let missing_tool = self.stage.missing_tool([redis.workload].into()).await?;
        let started = async {
            self.ask_what_is_open(limit).await?;
            self.find_serving(limit, &BTreeMap::new()).await
        };
        let found = tokio::select! {
            found = started => found?,
            missing = missing_tool => return Err(missing?),
        };
        for stuck in found.stuck {
            if found.serving.is_empty() {
                return Err(stuck.failure);
            }
            self.trial.dead.insert(stuck.pod, cause_of(stuck.failure));
        }
        self.trial.before = found.serving.iter().map(|(pod, _)| text(pod, "/metadata/name").to_owned()).collect();
        self.choose_masters(found.serving).await
    }

    /// Lets clients write to each pod that is judged, and asks it by what means it keeps that.
    pub(super) async fn write_to_each(&mut self) -> Step {
        let replicas = self.trial.replicas as u64 + self.trial.replicas_elsewhere;
        for (pod, endpoint, key) in std::mem::take(&mut self.trial.masters) {
            let means = self.means_of(&endpoint, &pod).await?;
            let ledger = self.written(&endpoint, mixed(&key)).await?;
            if replicas > 0 {
                // What no replica has got yet is nobody's promise.
                self.command(&endpoint, &["WAIT", &replicas.to_string(), "5000"]).await?;
            }
            self.trial.judged.push(Judged { pod, ledger, means });
        }
        Ok(())
    }

    /// Holds what each pod acknowledged against what is there after the event, and tells why something is gone.
    pub(super) async fn tell_survival(&mut self) -> Step {
        let event = self.trial.event.ok_or_else(|| Failure::broken("no earlier step let anything happen"))?;
        if self.trial.record.is_some() {
            return Ok(());
        }
        let redis = self.stage.redis()?;
        if redis.workload.kind == "Pod" && !stays_in_its_pod(event) {
            return self.is_gone_for_good(event).await;
        }
        let limit = (self.stage.start_limit()? + self.stage.grace()? + Duration::from_secs(10)) * self.stage.pods_in_turn()?;
        let mut found = self.find_after(event, limit).await?;
        let mut fate_of_whole = Fate::Keeps;
        if let Some(node) = self.trial.node.clone() {
            // Whoever waits for a place needs the node back: its volume is there.
            let waits = found.stuck.iter().any(|stuck| stuck.homeless);
            let taken_over = waits && self.is_taken_over(&found.serving).await?;
            self.trial.node = None;
            self.return_node(event, &node).await?;
            if waits {
                found = self.find_after(event, limit).await?;
            }
            if waits && !taken_over {
                fate_of_whole = Fate::Waits;
            }
        }
        let down = self.trial.began.map(|began| began.elapsed());
        self.redis_is_back();
        let judged = std::mem::take(&mut self.trial.judged);
        let mut survival = Survival {
            down_ms: down.and_then(|down| u64::try_from(down.as_millis()).ok()),
            pods: self.trial.dead.keys().map(|pod| (pod.clone(), Fate::NeverStarts)).collect(),
            ..record(Some(&redis), event, fate_of_whole, &judged)
        };
        let dead = std::mem::take(&mut self.trial.dead);
        let mut broken = None;
        let asked = self.asked(&found.serving).await?;
        let mut causes: Vec<Cause> = dead.into_values().collect();
        for judged in &judged {
            let fate = match self.successor(judged, &mut found) {
                Err(failure) => {
                    causes.push(cause_of(failure.clone()));
                    survival.down_ms = None;
                    broken.get_or_insert(failure);
                    Fate::NeverStarts
                }
                Ok(endpoint) => {
                    let endpoint = match &asked {
                        Some(master) => master.clone(),
                        None if self.trial.follows => {
                            masters::master_of(self.client().await?.as_ref(), &endpoint, &redis).await?.unwrap_or(endpoint)
                        }
                        None => endpoint,
                    };
                    if self.trial.slot.is_none() || asked.is_none() {
                        masters::is_readable(self.client().await?.as_ref(), &endpoint).await?;
                    }
                    let comparison = self.compare_at(&judged.ledger, &endpoint).await?;
                    if comparison.is_whole() {
                        fate_of_whole
                    } else {
                        survival.lost += comparison.lost + comparison.changed;
                        let cause = self.stage.cause(&Held { redis: &redis, means: &judged.means, event, comparison: &comparison })?;
                        if let Some(promise) = judged.means.promise(end(event)) {
                            let text = format!("{promise}, and yet: {comparison}");
                            broken.get_or_insert(
                                Failure::violated(text).pointing_to(cause.place.clone().or_else(|| self.stage.place_of_data())),
                            );
                        }
                        causes.push(cause);
                        Fate::Loses
                    }
                }
            };
            survival.pods.insert(judged.name().to_owned(), fate);
        }
        survival.fate = survival.pods.values().copied().max().unwrap_or(fate_of_whole);
        if survival.fate == Fate::Waits {
            // As long as the node is away, which this run decides.
            survival.down_ms = None;
        }
        causes.into_iter().for_each(|cause| {
            if !survival.causes.contains(&cause) {
                survival.causes.push(cause);
            }
        });
        self.trial.record = Some(survival);
        self.stage.tell_of_sentinels().await?;
        broken.map_or(Ok(()), Err)
    }

    /// Nothing makes a Pod again that is a workload by itself, and it promises nothing else.
    async fn is_gone_for_good(&mut self, event: Event) -> Step {
        let (redis, object) = (self.stage.redis()?, self.stage.redis_object()?);
        if let Some(node) = self.trial.node.take() {
            self.return_node(event, &node).await?;
        }
        let judged = std::mem::take(&mut self.trial.judged);
        let text = format!("{} is a Pod by itself: no controller creates it again", redis.workload);
        let causes = vec![Cause { text, place: Some(object.place.clone()) }];
        self.trial.record = Some(Survival { causes, ..record(Some(&redis), event, Fate::NeverStarts, &judged) });
        Ok(())
    }

    async fn compare_at(&mut self, ledger: &Ledger, endpoint: &Endpoint) -> Step<Comparison> {
        let client = self.client().await?;
        let comparison = client.compare(ledger, endpoint).await?;
        self.stage.evidence().timeline("comparison", serde_json::to_value(&comparison)?);
        self.data.was_compared(&comparison);
        Ok(comparison)
    }

    /// What became of the set's Redis; `None` where the scenario is about something else.
    #[must_use]
    pub fn survival(&mut self, result: &ScenarioResult) -> Option<Survival> {
        let event = self.stage.case.event()?;
        if let Some(record) = self.trial.record.take() {
            return Some(record);
        }
        let (fate, reason, causes) = match &result.outcome {
            // It ran, and something else kept clients from writing.
            Outcome::Failed { message, .. } if !self.trial.before.is_empty() && self.trial.event.is_none() => {
                (Fate::NotTried, Some(message.clone()), Vec::new())
            }
            failed @ Outcome::Failed { .. } => {
                let cause = told(failed.clone(), result.cause.clone(), result.manifests.first().cloned());
                (Fate::NeverStarts, None, vec![cause])
            }
            Outcome::Unsupported { capability, reason } => (Fate::NotTried, Some(format!("{capability}: {reason}")), Vec::new()),
            Outcome::Skipped { reason } | Outcome::Broken { message: reason, .. } => (Fate::NotTried, Some(reason.clone()), Vec::new()),
            Outcome::Passed => (Fate::NotTried, Some("nothing happened".to_owned()), Vec::new()),
        };
        // Where nothing runs Redis, the reason says what there is instead.
        Some(Survival { reason, causes, ..record(self.stage.redis().ok().as_ref(), event, fate, &self.trial.judged) })
    }
}

/// What is known where all pods met one fate.
fn record(redis: Option<&Redis>, event: Event, fate: Fate, judged: &[Judged]) -> Survival {
    let compose = redis.filter(|redis| redis.of_compose).and_then(|redis| match event {
        Event::ContainerTerminated if redis.data_in_container => Some("restart"),
        Event::PodDeleted if redis.data_in_container => Some("down, up or up --force-recreate"),
        _ => event.in_compose(),
    });
    Survival {
        redis: redis.map_or_else(String::new, |redis| redis.workload.to_string()),
        container: redis.map_or_else(String::new, |redis| redis.container.clone()),
        event,
        compose: compose.map(ToOwned::to_owned),
        fate,
        reason: None,
        acknowledged: judged.iter().map(|judged| judged.ledger.acknowledged()).sum(),
        lost: 0,
        down_ms: None,
        causes: Vec::new(),
        details: verdict::survival::Details::default(),
        pods: judged.iter().map(|judged| (judged.name().to_owned(), fate)).collect(),
    }
}

/// Whether the pod is the same afterwards.
fn stays_in_its_pod(event: Event) -> bool {
    matches!(event, Event::ContainerKilled | Event::ContainerTerminated | Event::NodeRebooted)
}

/// Strings and streams under these keys.
fn mixed(key: &str) -> Workload {
    Workload { places: vec![traffic::Place::new(0, key)], kind: Kind::Mixed, ..Workload::default() }.count(WRITES)
}

/// How an event ends a Redis, for what the manifests promise.
fn end(event: Event) -> End {
    match event {
        Event::ContainerKilled => End::ContainerKilled,
        Event::ContainerTerminated => End::ContainerTerminated,
        Event::PodDeleted | Event::Rollout | Event::NodeDrained => End::PodDeleted,
        Event::PodForceDeleted => End::PodDeletedByForce,
        Event::NodeRebooted | Event::NodeLost | Event::Failover | Event::MasterIsolated | Event::AllPodsDeleted => End::NodeLost,
    }
}

/// A failure as the reason for a fate.
fn cause_of(failure: Failure) -> Cause {
    let (known, place) = (failure.cause().cloned(), failure.places().first().cloned());
    told(failure.at(String::new()), known, place)
}

/// What did not hold in one sentence, with the last words of the program that ended.
fn told(outcome: Outcome, known: Option<verdict::Cause>, place: Option<Place>) -> Cause {
    let text = match (known, outcome) {
        (Some(known), _) if known.last_words.is_empty() => known.text,
        (Some(known), _) => format!("{}; its last words: {}", known.text, known.last_words.join(" / ")),
        (None, Outcome::Failed { message, .. } | Outcome::Broken { message, .. }) => message,
        (None, Outcome::Skipped { reason } | Outcome::Unsupported { reason, .. }) => reason,
        (None, Outcome::Passed) => String::new(),
    };
    Cause { text, place }
}

/// Lets an event happen to the Redis under test, such as `pod-deleted` or `node-lost`. `verify --help` lists all events.
#[when(expr = "{string} happens to it")]
async fn it_happens(world: &mut World, event: String) -> Step {
    let event: Event = event.parse().map_err(Failure::broken)?;
    if world.stage.case.is_generic() { world.let_happen(event).await } else { world.let_happen_to_the_redis_pod(event).await }
}
