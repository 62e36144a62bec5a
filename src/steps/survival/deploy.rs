//! Applies what a Redis needs and hands the deployment to the engine.

use crate::{
    manifest::{Object, Roles},
    steps::{Failure, Step, World, stage::obstacles::without_redis},
    survival::{
        Event,
        events::Needs,
        run::{Plan, peers, unmet_need},
    },
};
use std::sync::Arc;

/// Each event deploys the pods again, so a larger workload would fill the machine.
const MAX_PODS: u64 = 30;

impl World {
    pub(super) async fn deploy_needed(&mut self) -> Step {
        self.stage.take_needed().await?;
        let Some(objects) = self.objects_to_apply().await? else { return Ok(()) };
        if self.stage.case.injected().any(Event::changes_manifests) {
            return self.deploy_old().await;
        }
        self.deploy(objects).await
    }

    /// The objects of the stage's set that are applied; `None` if the scenario's event cannot happen.
    pub(super) async fn objects_to_apply(&mut self) -> Step<Option<Vec<Object>>> {
        let set = self.stage.set()?;
        let (written, _) = self.stage.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
        let roles = self.stage.roles()?;
        if roles.redis.is_empty() {
            return Err(Failure::skipped(without_redis(&written)));
        }
        let redis = self.stage.redis()?;
        let server = &redis.role.server;
        // An empty stand-in for a config file would decide what Redis keeps.
        let as_written = Roles::of(&written);
        for (peer, _) in peers(&roles, &redis.role).into_iter().filter(|(peer, is_sentinel)| *is_sentinel || peer.id == server.id) {
            let same = as_written.servers().filter(|known| (&known.id.workload, &known.id.name) == (&peer.id.workload, &peer.id.name));
            if let Some((file, place)) = same.flat_map(|known| &known.config.missing).find(|file| !peer.config.missing.contains(file)) {
                return Err(Failure::skipped(format!(
                    "{file} ({place}) is in a ConfigMap or Secret that no file holds: supply it by --with FILE"
                )));
            }
        }
        let workloads = peers(&roles, &redis.role).into_iter().filter_map(|(peer, _)| set.get(&peer.id.workload));
        if let Some((place, reason)) = workloads.into_iter().find_map(Object::obstacle) {
            return Err(Failure::skipped(reason).standing_at([place]));
        }
        if server.replicas == Some(0) {
            let place = self.stage.redis_object()?.place_of("/spec/replicas");
            return Err(Failure::skipped(format!("{} asks for no pod ({place})", redis.workload)));
        }
        self.engine.impossible = self.stage.case.event().and_then(|event| unmet_need(&roles, &redis.role, event));
        let applications = self.stage.applications()?;
        if self.stage.case.event().is_some_and(|event| event.spec().needs == Needs::Restore) && !applications.restores(&redis.role) {
            self.engine.impossible = Some("no init container or Job restores a backup".into());
        }
        if self.engine.impossible.is_some() {
            return Ok(None);
        }
        let is_spread = roles.servers().any(|server| server.id.workload.namespace != redis.workload.namespace);
        let mut objects = if is_spread { set.relevant_to(&redis.workload.namespace).objects } else { set.objects.clone() };
        if self.stage.case.event().is_some() {
            applications.remove_from(&mut objects);
        }
        applications.add_surroundings(&redis.role, &mut objects);
        for object in &mut objects {
            let Some(pods) = object.json["spec"]["replicas"].as_u64().filter(|pods| *pods > MAX_PODS) else { continue };
            let (key, place) = (object.key(), object.place_of("/spec/replicas"));
            if peers(&roles, &redis.role).iter().any(|(peer, _)| peer.id.workload == key) {
                let reason =
                    format!("{key} asks for {pods} pods ({place}) and the limit is {MAX_PODS}: supply a smaller copy by --with FILE");
                return Err(Failure::skipped(reason).standing_at([place]));
            }
            self.stage.case.subject.remark(format!("{key} ran with 1 of its {pods} pods ({place})"));
            object.json["spec"]["replicas"] = 1.into();
        }
        Ok(Some(objects))
    }

    pub(super) async fn deploy(&mut self, objects: Vec<Object>) -> Step {
        let redis = self.stage.redis()?;
        self.stage.apply_what_is_accepted(&objects, &redis.workload).await?;
        self.engine.objects = objects;
        self.run().await.map(drop)
    }

    pub(in crate::steps) fn plan(&self) -> Step<Plan> {
        let redis = self.stage.redis()?.role;
        Ok(Plan {
            usage: Arc::new(self.stage.usage(self.stage.applications()?.as_ref(), &redis)),
            set: self.stage.set()?,
            objects: self.engine.objects.clone(),
            roles: self.stage.roles()?,
            redis,
            // A runbook applies its objects itself.
            applied: self.stage.applied().cloned().unwrap_or_default(),
            config: self.stage.case.subject.config.clone(),
            redactor: self.stage.evidence().redactor().clone(),
            start_timeout: self.stage.default_timeout(),
        })
    }
}
