//! Where in the manifests something about Redis is written.

use crate::{
    manifest::{Index, ObjectKey, Place},
    rules,
    scenario::steps::{
        Failure, Step,
        stage::{Stage, workload::Redis},
    },
};

impl Stage {
    /// Where the manifests decide on one of these settings: the line that sets it, else the config
    /// file or the container of Redis.
    pub(crate) fn place_of_setting(&self, names: &[&str]) -> Option<Place> {
        let role = self.redis().ok()?.role;
        let written = names.iter().find(|name| role.server.config.setting(name).is_some());
        Some(role.server.place_of_setting(written.or(names.first())?))
    }

    /// Where the manifests say under which data directory lies what.
    pub(crate) fn place_of_data(&self) -> Option<Place> {
        self.redis().ok().map(|redis| redis.role.data.place)
    }

    /// The failure for data that is gone after a restart, with the line and the fix of the rule
    /// that predicts such a loss.
    pub(crate) fn blame_persistence(&self, failure: Failure) -> Step<Failure> {
        let set = self.set()?;
        let applications = self.applications()?;
        let subject = self.redis()?.workload.to_string();
        let mut predicted = rules::check(&Index::of(&set), self.roles()?.as_ref(), |redis| {
            self.usage(&applications, redis)
        });
        predicted
            .retain(|finding| finding.subject == subject && rules::category(&finding.id).is_loss());
        Ok(match predicted.into_iter().next() {
            Some(cause) => failure.pointing_to(cause.place).or_fixed_by(cause.fix),
            None => failure.pointing_to(self.place_of_data()),
        })
    }

    /// The first line with this text in a file of a ConfigMap.
    pub(crate) fn place_in_config_maps(&self, text: &str) -> Option<Place> {
        self.set().ok()?.of_kind("ConfigMap").find_map(|map| {
            map.json["data"].as_object()?.iter().find_map(|(name, content)| {
                let (content, key) = (content.as_str()?, map.place_of(&format!("/data/{name}")));
                let below = content.lines().position(|line| line.contains(text))? as u64 + 1;
                Some(if content.contains('\n') {
                    Place { line: key.line + below, column: 0, ..key }
                } else {
                    key
                })
            })
        })
    }

    /// Where a field of the Redis container stands, or would.
    pub(in crate::scenario::steps) fn place_of_field(&self, field: &str) -> Option<Place> {
        let (object, redis) = (self.redis_object().ok()?, self.redis().ok()?);
        Some(object.place_of(&format!("{}{field}", redis.container_pointer())))
    }

    /// The line that makes the Sentinels monitor the master, or else their container.
    pub(in crate::scenario::steps) fn place_of_monitor(&self) -> Option<Place> {
        let roles = self.roles().ok()?;
        let sentinel = roles.sentinels.first()?;
        Some(
            sentinel
                .monitors
                .first()
                .map_or(&sentinel.server.id.place, |monitor| &monitor.place)
                .clone(),
        )
    }

    /// The line that sets this option of the Sentinels, or else the one that makes them monitor the
    /// master.
    pub(in crate::scenario::steps) fn place_of_sentinel_option(&self, name: &str) -> Option<Place> {
        let read = self
            .roles()
            .ok()?
            .sentinels
            .first()?
            .server
            .config
            .sentinel_option(name)
            .map(|option| option.place.clone());
        read.or_else(|| self.place_in_config_maps(&format!("sentinel {name} ")))
            .or_else(|| self.place_of_monitor())
    }

    /// Where a field stands of the first object that belongs to Redis in this way; its workload
    /// where there is none.
    pub(in crate::scenario::steps) fn place_around(
        &self,
        belongs: impl Fn(&Redis) -> Vec<ObjectKey>,
        field: &str,
    ) -> Option<Place> {
        let (set, redis) = (self.set().ok()?, self.redis().ok()?);
        let object = belongs(&redis)
            .iter()
            .find_map(|key| set.get(key))
            .map(|object| object.place_of(field));
        Some(object.unwrap_or(redis.role.server.id.place))
    }
}
