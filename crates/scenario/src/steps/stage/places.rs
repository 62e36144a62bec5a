//! Finds the line in the manifests to which a failure should point.
//!
//! The lookups return `None` if the manifests are not loaded or hold nothing to point to. "Redis"
//! is the one that the scenario tests.

use crate::steps::{
    Failure, StepResult,
    stage::{ScenarioStage, workload::RedisUnderTest},
};
use redis_conformance_manifest::{Object, ObjectIndex, ObjectKey, Place};
use redis_conformance_rules as rules;

impl ScenarioStage {
    /// Returns the line that sets the first of these settings that Redis has, or else its config
    /// file or its container.
    pub fn place_of_setting(&self, names: &[&str]) -> Option<Place> {
        let redis = self.redis().ok()?.role;
        let first_present = names.iter().find(|name| redis.server.config.setting(name).is_some());
        let name = first_present.or(names.first())?;
        Some(redis.server.place_of_setting(name))
    }

    /// Returns the line that decides which volume holds the data directory of Redis.
    pub fn place_of_data(&self) -> Option<Place> {
        self.redis().ok().map(|redis| redis.role.data.place)
    }

    /// Completes a failure about data that is gone after a restart. If a rule of the `check`
    /// command predicts such a loss from the manifests, the failure gets that rule's line and fix.
    /// Otherwise it gets the line of the data volume.
    pub fn blame_persistence(&self, failure: Failure) -> StepResult<Failure> {
        let set = self.set()?;
        let applications = self.applications()?;
        let workload = self.redis()?.workload.to_string();

        let predictions = rules::check(&ObjectIndex::new(&set), self.roles()?.as_ref(), |redis| {
            self.usage(&applications, redis)
        });
        let predicted_loss = predictions
            .into_iter()
            .find(|finding| finding.subject == workload && rules::category(&finding.id).is_loss());
        Ok(match predicted_loss {
            Some(prediction) => failure.pointing_to(prediction.place).or_fixed_by(prediction.fix),
            None => failure.pointing_to(self.place_of_data()),
        })
    }

    /// Returns the first line with this text in a file of a ConfigMap.
    pub fn place_in_config_maps(&self, text: &str) -> Option<Place> {
        let set = self.set().ok()?;
        set.of_kind("ConfigMap").find_map(|config_map| find_in_config_map(config_map, text))
    }

    /// Returns the line of a field of the Redis container, or where the field would be.
    pub(in crate::steps) fn place_of_field(&self, field: &str) -> Option<Place> {
        let object = self.redis_object().ok()?;
        let redis = self.redis().ok()?;
        Some(object.place_of(&format!("{}{field}", redis.container_pointer())))
    }

    /// Returns the line that makes the Sentinels monitor the master, or else their container.
    pub(in crate::steps) fn place_of_monitor(&self) -> Option<Place> {
        let roles = self.roles().ok()?;
        let sentinel = roles.sentinels.first()?;
        let place = match sentinel.monitors.first() {
            Some(monitor) => &monitor.place,
            None => &sentinel.server.id.place,
        };
        Some(place.clone())
    }

    /// Returns the line that sets this option of the Sentinels, or else the line that makes them
    /// monitor the master.
    pub(in crate::steps) fn place_of_sentinel_option(&self, name: &str) -> Option<Place> {
        let roles = self.roles().ok()?;
        let sentinel = roles.sentinels.first()?;
        if let Some(option) = sentinel.server.config.sentinel_option(name) {
            return Some(option.place.clone());
        }
        self.place_in_config_maps(&format!("sentinel {name} ")).or_else(|| self.place_of_monitor())
    }

    /// Returns the line of a field in the first object that `related_objects` lists and the set
    /// holds, such as a NetworkPolicy of Redis. Falls back to the container of Redis.
    pub(in crate::steps) fn place_in_related_object(
        &self,
        related_objects: impl Fn(&RedisUnderTest) -> Vec<ObjectKey>,
        field: &str,
    ) -> Option<Place> {
        let set = self.set().ok()?;
        let redis = self.redis().ok()?;
        let keys = related_objects(&redis);
        match keys.iter().find_map(|key| set.get(key)) {
            Some(object) => Some(object.place_of(field)),
            None => Some(redis.role.server.id.place),
        }
    }
}

/// Returns the location of the first line with this text in the files of one ConfigMap.
fn find_in_config_map(config_map: &Object, text: &str) -> Option<Place> {
    for (name, content) in config_map.json["data"].as_object()? {
        let Some(content) = content.as_str() else { continue };
        let Some(line_index) = content.lines().position(|line| line.contains(text)) else {
            continue;
        };

        let key_place = config_map.place_of(&format!("/data/{name}"));
        if !content.contains('\n') {
            return Some(key_place);
        }
        // A file of several lines begins on the line below its key.
        return Some(Place {
            line: key_place.line + line_index as u64 + 1,
            column: 0,
            ..key_place
        });
    }
    None
}
