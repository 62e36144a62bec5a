//! Waits until Redis is ready and answers.

use crate::{
    manifest::json::holds,
    steps::{
        Failure, Step, World,
        data::Data,
        stage::{
            live::{describe, is_ending},
            obstacles::{keeps_unready, no_program, nothing_stands_for},
            stall::Stall,
        },
    },
    wait::{Look, Until},
};
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

impl World {
    /// Waits until every replica is ready and Redis answers through its Service; by default for as long as the manifests let it take.
    pub(in crate::steps) async fn redis_becomes_ready(&mut self, limit: Option<Duration>) -> Step {
        let limit = match limit {
            Some(limit) => limit,
            None => self.stage.start_limit()?,
        };
        let redis = self.stage.redis()?;
        if let Some((without, place)) = self.stage.without_program(&redis)? {
            return Err(no_program(&without, &place));
        }
        let applied = self.stage.applied()?.clone();
        let object = self.stage.redis_object()?;
        let wanted = usize::try_from(object.json.pointer("/spec/replicas").and_then(Value::as_u64).unwrap_or(1)).unwrap_or(usize::MAX);
        let ended = self.fault.ended();
        let target = self.stage.target().await?;
        let namespace = redis.workload.namespace.clone();
        let (began, stall) = (Instant::now(), Stall::default());
        let what = if wanted == 1 { "a ready pod".into() } else { format!("{wanted} ready pods") };
        let ready = Until::within(limit).on(target.changes()).met::<_, Failure, _>(format!("{what} of {}", redis.workload), || async {
            let pods = redis.pods(target.as_ref()).await?;
            let ending = pods.iter().filter(|pod| is_ending(pod)).count();
            let ready = pods
                .iter()
                .filter(|pod| !is_ending(pod) && holds(pod, "Ready"))
                .filter(|pod| !ended.as_ref().is_some_and(|ended| ended.is_shown_by(pod, &redis.container)))
                .count();
            if ready >= wanted && ending == 0 {
                return Ok(Look::Ready(()));
            }
            if let Some(without) = pods.iter().find_map(|pod| keeps_unready(&applied, &redis.workload, pod)) {
                return Err(nothing_stands_for(without, &without.container));
            }
            let events = target.list("Event", Some(&namespace)).await?;
            stall.see(&pods, &events);
            Ok(Look::NotYet(format!("{ready} of {wanted} ready; {}", describe(&pods, &events, &redis.workload))))
        });
        let ready = async { ready.await.map_err(|failure| failure.undecided_if(stall.reason(Instant::now()))) };
        // The client comes up beside Redis; what keeps it from that matters only where Redis itself does.
        let client = Data::client_or_new(self.data.known_client(), Arc::clone(&target), &namespace);
        let (ready, client) = tokio::join!(self.stage.while_they_start(ready), client);
        ready?;
        self.data.keep_client(client?);
        self.ask_what_is_open(limit.saturating_sub(began.elapsed())).await?;
        // Within the same limit: a Redis that is ready and cannot be reached is not there for clients. A moment is for the last look.
        self.redis_answers(limit.saturating_sub(began.elapsed()).max(Duration::from_secs(5))).await
    }
}
