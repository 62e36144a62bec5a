//! Which pod stands for another one after an event, and whom its clients ask then.

use super::{Judged, cause_of, masters, serving::Found};
use crate::{
    steps::{Failure, Step, World},
    traffic::Endpoint,
    verdict::survival::Event,
    wait::{Look, Until},
};
use serde_json::Value;
use std::time::Duration;

impl World {
    /// Waits for the pods of Redis after the event. Where a rollout gets stuck, the old pods serve on.
    pub(super) async fn find_after(&mut self, event: Event, limit: Duration) -> Step<Found> {
        let found = self.find_serving(limit, &self.trial.over.clone()).await;
        let why = match &found {
            Ok(found) => found.stuck.first().map(|stuck| stuck.failure.clone()),
            Err(failure) => Some(failure.clone()),
        };
        let Some(why) = why.filter(|why| event == Event::Rollout && why.is_violation()) else { return found };
        let old = self.still_serving().await?;
        if old.len() < self.trial.judged.len() {
            return found;
        }
        let workload = self.stage.redis()?.workload;
        self.stage.case.subject.remark(format!("the rollout of {workload} does not finish, and the old pod serves on: {}", cause_of(why)));
        Ok(Found { serving: old, stuck: Vec::new() })
    }

    /// Whom clients of a replicated set or of a cluster ask; `None` where each pod is asked by itself, or nobody has the writes yet.
    pub(super) async fn asked(&mut self, serving: &[(Value, Endpoint)]) -> Step<Option<Endpoint>> {
        let client = self.client().await?;
        let pods: Vec<Endpoint> = serving.iter().map(|(_, endpoint)| endpoint.clone()).collect();
        Ok(match &self.trial.slot {
            Some(key) => masters::owner_of(&client, &pods, key).await,
            None if self.trial.replicas > 0 => masters::agreed_master(&client, &pods).await,
            None if self.trial.replicas_elsewhere > 0 => self.named_master(self.trial.replicas_elsewhere).await?,
            None => None,
        })
    }

    /// Whom clients ask who find the master by Sentinels; `None` where these do not agree in time.
    async fn named_master(&mut self, replicas: u64) -> Step<Option<Endpoint>> {
        let Some(group) = masters::in_time(self.group().await) else { return Ok(None) };
        let credentials = self.stage.credentials().await?;
        let what = "a master whom all Sentinels name";
        let named = Until::within(masters::AGREEMENT).every(Duration::from_millis(200)).met::<_, Failure, _>(what, || async {
            let seen = group.look().await?;
            Ok(match seen.settled_master(replicas) {
                Some((host, port)) => Look::Ready(Endpoint { host, port, ..credentials.clone() }),
                None => Look::NotYet(seen.to_string()),
            })
        });
        Ok(masters::in_time(self.stage.while_they_start(named).await))
    }

    /// How many pods of other workloads follow the only master of this one, under Sentinels that know them.
    pub(super) async fn replicas_elsewhere(&mut self) -> Step<u64> {
        let (roles, redis) = (self.stage.roles()?, self.stage.redis()?.workload);
        let others =
            roles.redis.iter().filter(|other| other.server.id.workload != redis && other.server.id.workload.namespace == redis.namespace);
        let replicas = others.filter(|other| other.replicates).filter_map(|other| other.server.replicas).sum();
        let is_watched = replicas > 0 && !roles.sentinels.is_empty() && self.named_master(replicas).await?.is_some();
        Ok(if is_watched { replicas } else { 0 })
    }

    /// Whether a replica has taken the place of a master whose node is gone.
    pub(super) async fn is_taken_over(&mut self, serving: &[(Value, Endpoint)]) -> Step<bool> {
        let somebody_promotes = self.trial.slot.is_some() || !self.stage.roles()?.sentinels.is_empty();
        let has_replicas = self.trial.replicas > 0 || self.trial.replicas_elsewhere > 0;
        Ok(has_replicas && somebody_promotes && self.asked(serving).await?.is_some())
    }

    /// The Redis that stands for a pod after the event: the same pod or the one of its name, else a new one that stands for no other.
    pub(super) fn successor(&self, judged: &Judged, found: &mut Found) -> Step<Endpoint> {
        let name = |pod: &Value| pod["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        if let Some(stuck) = found.stuck.iter().find(|stuck| stuck.pod == judged.name()) {
            return Err(stuck.failure.clone());
        }
        let same = found.serving.iter().position(|(pod, _)| name(pod) == judged.name());
        let new = || found.serving.iter().position(|(pod, _)| !self.trial.before.contains(&name(pod)));
        match same.or_else(new) {
            Some(at) => Ok(found.serving.remove(at).1),
            None => Err(found.stuck.first().map_or_else(
                || Failure::violated(format!("no pod of Redis stands for {} any more", judged.name())),
                |stuck| stuck.failure.clone(),
            )),
        }
    }
}
