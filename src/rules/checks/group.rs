//! Which other servers belong with a Redis. One that has nothing to do with it changes no answer.

use crate::{
    manifest::roles::{Redis, Sentinel, Server},
    rules::Facts,
};
use std::cell::LazyCell;

impl<'a> Facts<'a> {
    fn redis_in(&self, namespace: &'a str) -> impl Iterator<Item = &'a Redis> + use<'a> {
        self.roles.redis.iter().filter(move |redis| redis.server.id.workload.namespace == namespace)
    }

    /// The Redis of its namespace, itself too.
    fn neighbours(&self) -> impl Iterator<Item = &'a Redis> + use<'a> {
        self.redis_in(&self.redis.server.id.workload.namespace)
    }

    /// A replica that names none of its neighbours may follow any.
    fn may_follow(&self, replica: &Redis, master: &Redis) -> bool {
        let names = |other: &Redis| replica.server.names_as_master(&other.server);
        replica.replicates && (names(master) || !self.neighbours().any(names))
    }

    /// Whether the two may hold copies of the same data.
    fn is_related(&self, other: &Redis) -> bool {
        let is_common = |master: &Redis| {
            [self.redis, other].iter().all(|redis| redis.server.names_as_master(&master.server))
        };
        other.server.id == self.redis.server.id
            || self.may_follow(self.redis, other)
            || self.may_follow(other, self.redis)
            || self.redis.replicates && other.replicates && self.neighbours().any(is_common)
    }

    /// The pods that may hold its data, less one master.
    pub(in crate::rules) fn replicas(&self) -> Option<u64> {
        let may_be_copy = |other: &&Redis| {
            other.hidden_start.is_some()
                || other.server.config.has_unknown_lines()
                || self.is_related(other)
        };
        Some(
            self.neighbours()
                .filter(may_be_copy)
                .map(|redis| redis.server.replicas)
                .sum::<Option<u64>>()?
                .saturating_sub(1),
        )
    }

    /// The Redis in the pods of a Sentinel, and those that it names.
    fn watched_by(&self, sentinel: &'a Sentinel) -> impl Iterator<Item = &'a Redis> + use<'a> {
        let server = &sentinel.server;
        self.redis_in(&server.id.workload.namespace).filter(move |redis| {
            redis.server.id.workload == server.id.workload || server.names_as_master(&redis.server)
        })
    }

    /// The Sentinels of its workload, and those with a workload of their own that watch it or its
    /// master.
    pub(in crate::rules) fn sentinels(&self) -> Vec<&'a Sentinel> {
        let own = &self.redis.server.id.workload;
        let near = self.roles.sentinels.iter().filter(|one| {
            one.server.id.workload.namespace == own.namespace && one.server.replicas != Some(0)
        });
        let near: Vec<(&'a Sentinel, Vec<&Redis>)> =
            near.map(|sentinel| (sentinel, self.watched_by(sentinel).collect())).collect();
        let covers = |watched: &[&Redis], redis: &Redis| {
            watched
                .iter()
                .any(|one| one.server.id == redis.server.id || self.may_follow(redis, one))
        };
        // Sentinels that name no Redis belong to those that have no others, replicas first. So
        // their own faults are always found.
        let takes_strays = LazyCell::new(|| {
            let rank = |redis: &Redis| {
                (near.iter().any(|(_, watched)| covers(watched, redis)), !redis.replicates)
            };
            self.neighbours().map(rank).min() == Some(rank(self.redis))
        });
        let is_its = |sentinel: &Sentinel, watched: &[&Redis]| {
            let theirs = &sentinel.server.id.workload;
            let is_alone = watched.iter().all(|redis| redis.server.id.workload != *theirs);
            theirs == own
                || if watched.is_empty() {
                    *takes_strays
                } else {
                    is_alone && covers(watched, self.redis)
                }
        };
        near.iter()
            .filter(|(sentinel, watched)| is_its(sentinel, watched))
            .map(|(sentinel, _)| *sentinel)
            .collect()
    }

    /// Its own server, and those of its Sentinels.
    pub(in crate::rules) fn own_servers(&self) -> impl Iterator<Item = &'a Server> + use<'a> {
        [&self.redis.server]
            .into_iter()
            .chain(self.sentinels().into_iter().map(|sentinel| &sentinel.server))
    }

    /// Whether Sentinels watch it, or are evidently meant to, and may have a replica to promote.
    pub(in crate::rules) fn is_watched(&self) -> bool {
        let is_meant = |sentinel: &'a Sentinel| {
            self.redis.replicates
                || self.watched_by(sentinel).next().is_some()
                || self.pods() > 1 && sentinel.stray_monitor(self.set).is_none()
        };
        let has_copies = || {
            self.replicas() != Some(0)
                || self.neighbours().any(|redis| redis.server.replicas > Some(1))
        };
        self.sentinels().into_iter().any(is_meant) && has_copies()
    }

    /// Whether every Sentinel of the set, in any namespace, evidently watches another Redis.
    pub(in crate::rules) fn has_no_sentinel_anywhere(&self) -> bool {
        self.roles.sentinels.iter().all(|sentinel| {
            let mut watched = self.watched_by(sentinel).peekable();
            watched.peek().is_some() && watched.all(|redis| !self.is_related(redis))
        })
    }
}
