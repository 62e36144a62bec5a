//! Waits until the pods of Redis serve, and tells at once which of them never will.

use crate::{
    fault::key_of,
    manifest::{
        json::{condition, holds},
        roles::Unknown,
    },
    steps::{
        Failure, Step, World,
        redis::IS_PROTECTED,
        stage::{
            Stage,
            live::{describe, is_ending, restarts},
            stall::Stall,
            workload::Redis,
        },
    },
    target::hopeless,
    traffic::{Answer, Client, Endpoint, Limits},
    verdict::survival::Event,
    wait::{Look, Until},
};
use serde_json::Value;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How long a pod may have no node before no waiting helps: volumes are made and old pods go in less.
const SETTLED: Duration = Duration::from_secs(8);
/// One look at a Redis: a packet to a pod that has gone is never answered.
const LOOK: Limits = Limits { connect_ms: 500, answer_ms: 2000 };

/// What a wait for the pods of Redis came to.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) serving: Vec<(Value, Endpoint)>,
    pub(super) stuck: Vec<Stuck>,
}

/// A pod that no waiting brings up.
#[derive(Debug)]
pub(super) struct Stuck {
    pub(super) pod: String,
    pub(super) failure: Failure,
    /// It has no node to run on.
    pub(super) homeless: bool,
}

/// What one look at one pod gave.
enum Standing {
    Serves(Box<Endpoint>),
    Hopeless,
    Homeless(String),
    Waits(String),
}

impl Stage {
    /// Where clients find the Redis of a pod, without the pod's address.
    pub(super) async fn credentials(&mut self) -> Step<Endpoint> {
        let role = self.redis()?.role;
        let (password, tls) = (self.password()?, self.trusted(role.server.entrance().1).await?);
        Ok(Endpoint { password, tls, ..Endpoint::default() })
    }
}

impl World {
    /// Waits until every pod of Redis serves or never will; runs of its container that are `over` do not count.
    pub(super) async fn find_serving(&mut self, limit: Duration, over: &BTreeMap<String, u64>) -> Step<Found> {
        let (redis, object, client) = (self.stage.redis()?, self.stage.redis_object()?, self.client().await?);
        let (credentials, target) = (self.stage.credentials().await?, self.stage.target().await?);
        let wanted = redis.role.server.replicas.and_then(|all| usize::try_from(all).ok()).unwrap_or(1);
        let namespace = redis.workload.namespace.clone();
        let unplaced: RefCell<BTreeMap<String, Instant>> = RefCell::default();
        // A volume that is bound to a node does not move; once the node is back, its pod has a place.
        let node_is_away = self.trial.node.is_some();
        let is_rolling = self.trial.event == Some(Event::Rollout);
        let is_over = |pod: &Value| {
            over.get(pod["metadata"]["uid"].as_str().unwrap_or_default()).is_some_and(|old| restarts(pod, &redis.container) <= *old)
        };
        let stands = async |pod: &Value| -> Step<Standing> {
            if is_ready(pod, &redis.container) {
                let Some(endpoint) = redis.in_pod(&credentials, pod) else { return Ok(Standing::Waits("it has no address".into())) };
                return answers(&client, endpoint, &redis).await;
            }
            // An event is an end of its own. A new pod may find the files of the old one locked, which is still about to end.
            let new = if over.is_empty() { 1 } else { 2 };
            let earlier = over.get(pod["metadata"]["uid"].as_str().unwrap_or_default()).map_or(new, |old| old.saturating_add(2));
            if hopeless(pod, &redis.container, earlier).is_some() {
                return Ok(Standing::Hopeless);
            }
            let name = pod["metadata"]["name"].as_str().unwrap_or_default().to_owned();
            match condition(pod, "PodScheduled").filter(|scheduled| scheduled["status"] == "False") {
                None => {
                    unplaced.borrow_mut().remove(&name);
                    Ok(Standing::Waits("it is not ready".into()))
                }
                Some(scheduled) => {
                    let why = scheduled["message"].as_str().unwrap_or_default().to_owned();
                    let since = *unplaced.borrow_mut().entry(name).or_insert_with(Instant::now);
                    let is_bound = node_is_away && why.contains("node affinity");
                    Ok(if is_bound || since.elapsed() > SETTLED { Standing::Homeless(why) } else { Standing::Waits(why) })
                }
            }
        };
        let stall = Stall::default();
        let nobody = RefCell::new(None::<Instant>);
        let what = format!("{} to serve", redis.workload);
        let met = Until::within(limit).on(target.changes()).every(Duration::from_millis(30)).met::<_, Failure, _>(what, || async {
            let (ending, pods): (Vec<Value>, Vec<Value>) = redis.pods(target.as_ref()).await?.into_iter().partition(is_ending);
            let mut found = (Vec::new(), Vec::new(), Vec::new());
            let mut waiting = Vec::new();
            for pod in pods.iter().filter(|pod| !is_over(pod)) {
                match stands(pod).await? {
                    Standing::Serves(endpoint) => found.0.push((pod.clone(), *endpoint)),
                    Standing::Hopeless => found.1.push(pod.clone()),
                    Standing::Homeless(why) => found.2.push((pod.clone(), why)),
                    Standing::Waits(why) => waiting.push(why),
                }
            }
            let (settled, stuck) = (found.0.len() + found.1.len() + found.2.len(), found.1.len() + found.2.len());
            if waiting.is_empty() && ending.is_empty() && (settled >= wanted || stuck > 0) {
                return Ok(Look::Ready(found));
            }
            let events = target.list("Event", Some(&namespace)).await?;
            // A pod that can never start is a finding, whatever the others wait for.
            stall.see(if stuck == 0 { &pods } else { &[] }, &events);
            let seen = describe(&pods, &events, &redis.workload);
            if is_rolling && seen.contains("Multi-Attach") && pods.iter().filter(|pod| is_over(pod)).count() >= wanted {
                let why = "the new pod cannot have the volume before the old one has ended: set strategy.type to Recreate";
                return Err(Failure::violated(why).standing_at([object.place_of("/spec/strategy")]));
            }
            let since = *nobody.borrow_mut().get_or_insert_with(Instant::now);
            if !pods.is_empty() || !ending.is_empty() {
                *nobody.borrow_mut() = None;
            } else if redis.workload.kind == "Pod" && !over.is_empty() {
                let why = format!("{} is a Pod by itself: no controller creates it again", redis.workload);
                return Err(Failure::violated(why).standing_at([object.place.clone()]));
            } else if since.elapsed() > SETTLED {
                return Err(Failure::violated(format!("{} has no pod: {seen}", redis.workload)).standing_at([object.place.clone()]));
            }
            let why = waiting.pop().map_or_else(String::new, |why| format!("{why}; "));
            Ok(Look::NotYet(format!("{why}{seen}")))
        });
        let (serving, dead, homeless) = met.await.map_err(|failure| failure.undecided_if(stall.reason(Instant::now())))?;
        let mut found = Found { serving, stuck: Vec::new() };
        for pod in dead {
            let name = pod["metadata"]["name"].as_str().unwrap_or_default().to_owned();
            let Some(obstacle) = hopeless(&pod, &redis.container, 0) else { continue };
            let seen = describe(std::slice::from_ref(&pod), &[], &redis.workload);
            let failure = self.stage.does_not_start(&object, &name, &obstacle, &seen).await;
            found.stuck.push(Stuck { pod: name, failure, homeless: false });
        }
        for (pod, why) in homeless {
            let pod = pod["metadata"]["name"].as_str().unwrap_or_default().to_owned();
            let failure = Failure::violated(format!("{pod} has no node to run on: {why}")).standing_at([object.place.clone()]);
            found.stuck.push(Stuck { pod, failure, homeless: true });
        }
        Ok(found)
    }

    /// The judged pods that are as they were before the event.
    pub(super) async fn still_serving(&mut self) -> Step<Vec<(Value, Endpoint)>> {
        let (redis, client, target) = (self.stage.redis()?, self.client().await?, self.stage.target().await?);
        let credentials = self.stage.credentials().await?;
        let mut serving = Vec::new();
        for pod in self.trial.judged.iter().map(|judged| &judged.pod) {
            let Some(now) = target.get(&key_of(pod)).await? else { continue };
            let is_same = now["metadata"]["uid"] == pod["metadata"]["uid"] && !is_ending(&now);
            if let Some(endpoint) = redis.in_pod(&credentials, &now).filter(|_| is_same)
                && client.command_within(&endpoint, &["PING"], LOOK).await?.is_pong()
            {
                serving.push((now, endpoint));
            }
        }
        Ok(serving)
    }
}

/// Whether a ready Redis answers clients; a refusal that no waiting mends is an error.
async fn answers(client: &Client, endpoint: Endpoint, redis: &Redis) -> Step<Standing> {
    let reply = client.command_within(&endpoint, &["PING"], LOOK).await?;
    if reply.is_pong() {
        return Ok(Standing::Serves(Box::new(endpoint)));
    }
    if reply.is_denied() {
        return Err(Failure::violated(format!("Redis {IS_PROTECTED}")).standing_at([redis.role.server.id.place.clone()]));
    }
    match &reply.answer {
        Answer::Refused(reason) if ["NOAUTH", "WRONGPASS", "NOPERM"].iter().any(|word| reason.contains(word)) => {
            let Redis { role, .. } = redis;
            let asks = match role.server.config.unknown("requirepass").or_else(|| role.hidden_start.clone()) {
                Some(Unknown { why, place }) => format!("that its start decides on: {why} ({place})"),
                None => format!("that these manifests do not contain ({})", role.server.id.place),
            };
            Err(Failure::skipped(format!("Redis asks for a password {asks}: {reason}")))
        }
        _ => Ok(Standing::Waits(format!("PING: {reply}"))),
    }
}

/// Redis' own container is ready; other containers of the pod may be without a program.
fn is_ready(pod: &Value, container: &str) -> bool {
    let statuses = || pod["status"]["containerStatuses"].as_array().into_iter().flatten();
    let own = statuses().any(|status| status["name"] == container && status["ready"] == true);
    let other = statuses().any(|status| status["ready"] != true);
    // Where all containers are ready and the pod is not, its node is lost.
    own && (other || holds(pod, "Ready"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::all_ready("True", true, true, true)]
    #[case::a_side_car_without_a_program("False", true, false, true)]
    #[case::redis_is_not_ready("False", false, true, false)]
    #[case::the_node_is_lost("False", true, true, false)]
    fn redis_is_ready_when_only_other_containers_are_not(#[case] pod: &str, #[case] redis: bool, #[case] other: bool, #[case] ready: bool) {
        let pod = json!({ "status": {
            "conditions": [{ "type": "Ready", "status": pod }],
            "containerStatuses": [{ "name": "redis", "ready": redis }, { "name": "exporter", "ready": other }],
        }});
        assert_eq!(is_ready(&pod, "redis"), ready);
    }
}
