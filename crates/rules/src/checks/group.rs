//! Finds the replicas and Sentinels that belong to the Redis under test, which the docs call "this
//! Redis".
//!
//! The manifests may hold several independent deployments of Redis. An unrelated server must not
//! change any answer. A [`Redis`] or a [`Sentinel`] is one container of a workload, so it stands
//! for all pods of that workload.

use crate::ManifestFacts;
use redis_conformance_manifest::roles::{Redis, Sentinel, Server};
use std::cell::LazyCell;

/// A Sentinel, with each Redis that the manifests show it to watch.
///
/// The Sentinel is *unmatched* if `watched` is empty, for example because it monitors a misspelt
/// host.
struct SentinelWatch<'a> {
    sentinel: &'a Sentinel,
    watched: Vec<&'a Redis>,
}

impl<'a> ManifestFacts<'a> {
    fn redis_in(&self, namespace: &'a str) -> impl Iterator<Item = &'a Redis> + use<'a> {
        self.roles.redis.iter().filter(move |redis| redis.server.id.workload.namespace == namespace)
    }

    /// Returns every Redis in the namespace of this one, including itself.
    fn redis_in_own_namespace(&self) -> impl Iterator<Item = &'a Redis> + use<'a> {
        self.redis_in(&self.redis.server.id.workload.namespace)
    }

    /// Whether `replica` may replicate `master`. If the config of a replica names no Redis of the
    /// namespace as its master, it may replicate any of them.
    fn may_replicate(&self, replica: &Redis, master: &Redis) -> bool {
        let is_named_as_master = |other: &Redis| replica.server.names_as_master(&other.server);
        if !replica.replicates {
            return false;
        }
        if is_named_as_master(master) {
            return true;
        }

        let has_known_master = self.redis_in_own_namespace().any(is_named_as_master);
        !has_known_master
    }

    /// Whether this Redis and `other` may hold copies of the same data.
    fn may_share_data_with(&self, other: &Redis) -> bool {
        let is_same = other.server.id == self.redis.server.id;
        if is_same || self.may_replicate(self.redis, other) || self.may_replicate(other, self.redis)
        {
            return true;
        }

        // Two replicas of one master hold the same data too.
        let is_master_of_both = |master: &Redis| {
            self.redis.server.names_as_master(&master.server)
                && other.server.names_as_master(&master.server)
        };
        self.redis.replicates
            && other.replicates
            && self.redis_in_own_namespace().any(is_master_of_both)
    }

    /// Returns the number of pods that may hold the data of this Redis, minus one for the master.
    /// `None` if one of their workloads has no fixed number of pods.
    pub(crate) fn replica_count(&self) -> Option<u64> {
        let mut pods = 0_u64;
        for redis in self.redis_in_own_namespace() {
            // A Redis whose config is partly unknown may be a replica, so it counts.
            let has_unknown_config =
                redis.hidden_start.is_some() || redis.server.config.has_unknown_lines();
            if has_unknown_config || self.may_share_data_with(redis) {
                pods += redis.server.replicas?;
            }
        }
        Some(pods.saturating_sub(1))
    }

    /// Returns each Redis that runs in the pods of the Sentinel, or that the Sentinel names.
    fn watched_by(&self, sentinel: &'a Sentinel) -> impl Iterator<Item = &'a Redis> + use<'a> {
        let server = &sentinel.server;
        self.redis_in(&server.id.workload.namespace).filter(move |redis| {
            redis.server.id.workload == server.id.workload || server.names_as_master(&redis.server)
        })
    }

    /// Returns the Sentinels in the workload of this Redis, and those with a workload of their own
    /// that watch this Redis or its master.
    pub(crate) fn sentinels(&self) -> Vec<&'a Sentinel> {
        let watches = self.watches_in_namespace();
        let adopts_unmatched = LazyCell::new(|| self.adopts_unmatched_sentinels(&watches));

        let mut sentinels = Vec::new();
        for watch in &watches {
            let workload = &watch.sentinel.server.id.workload;
            let belongs_here = if *workload == self.redis.server.id.workload {
                true
            } else if watch.watched.is_empty() {
                // The Sentinel is unmatched: it names no Redis of the manifests.
                *adopts_unmatched
            } else {
                // A Sentinel in the pods of another Redis belongs to that Redis alone.
                let has_own_workload =
                    watch.watched.iter().all(|redis| redis.server.id.workload != *workload);
                has_own_workload && self.watch_covers(watch, self.redis)
            };
            if belongs_here {
                sentinels.push(watch.sentinel);
            }
        }
        sentinels
    }

    /// Returns the Sentinels in the namespace of this Redis that are not scaled to zero.
    fn watches_in_namespace(&self) -> Vec<SentinelWatch<'a>> {
        let namespace = &self.redis.server.id.workload.namespace;
        self.roles
            .sentinels
            .iter()
            .filter(|sentinel| sentinel.server.id.workload.namespace == *namespace)
            .filter(|sentinel| sentinel.server.replicas != Some(0))
            .map(|sentinel| SentinelWatch {
                sentinel,
                watched: self.watched_by(sentinel).collect(),
            })
            .collect()
    }

    /// Whether the Sentinel watches `redis`, or a master that `redis` may follow.
    fn watch_covers(&self, watch: &SentinelWatch<'_>, redis: &Redis) -> bool {
        watch.watched.iter().any(|watched| {
            watched.server.id == redis.server.id || self.may_replicate(redis, watched)
        })
    }

    /// Whether the unmatched Sentinels, which name no Redis of the manifests, count as those of
    /// this Redis.
    ///
    /// The rules check a Sentinel only together with the Redis that it belongs to. A Sentinel that
    /// belonged to none would never be checked, and its misspelt host would not be reported. So it
    /// goes to a Redis that has no other Sentinels, if possible, and among equals to a replica.
    fn adopts_unmatched_sentinels(&self, watches: &[SentinelWatch<'_>]) -> bool {
        let priority = |redis: &Redis| {
            let has_sentinels = watches.iter().any(|watch| self.watch_covers(watch, redis));
            (!has_sentinels, redis.replicates)
        };
        let highest_priority = self.redis_in_own_namespace().map(priority).max();
        highest_priority == Some(priority(self.redis))
    }

    /// Returns the server of this Redis, followed by those of its Sentinels.
    pub(crate) fn own_servers(&self) -> impl Iterator<Item = &'a Server> + use<'a> {
        let sentinels = self.sentinels().into_iter().map(|sentinel| &sentinel.server);
        std::iter::once(&self.redis.server).chain(sentinels)
    }

    /// Whether Sentinels watch this Redis, or are evidently meant to, and may have a replica to
    /// promote.
    pub(crate) fn is_watched_by_sentinels(&self) -> bool {
        if !self.sentinels().into_iter().any(|sentinel| self.is_meant_to_watch(sentinel)) {
            return false;
        }
        let may_have_replicas = self.replica_count() != Some(0);
        // The pods of any Redis workload with several of them may be replicas, even if the
        // manifests do not show that.
        let has_several_pods = |redis: &Redis| redis.server.replicas.is_some_and(|pods| pods > 1);
        may_have_replicas || self.redis_in_own_namespace().any(has_several_pods)
    }

    /// Whether one of [`Self::sentinels`] is evidently meant for this Redis.
    fn is_meant_to_watch(&self, sentinel: &'a Sentinel) -> bool {
        if self.redis.replicates || self.watched_by(sentinel).next().is_some() {
            return true;
        }

        // The Sentinel is unmatched, and this Redis shows no replication. Several pods still
        // suggest that it is meant, unless the Sentinel names a Service that no file has.
        self.pod_count() > 1 && sentinel.stray_monitor(self.objects).is_none()
    }

    /// Whether no Sentinel in any namespace can be meant for this Redis: either there is none, or
    /// each of them evidently watches an unrelated Redis.
    pub(crate) fn has_no_sentinel_anywhere(&self) -> bool {
        self.roles.sentinels.iter().all(|sentinel| {
            let mut watched = self.watched_by(sentinel).peekable();
            watched.peek().is_some() && watched.all(|redis| !self.may_share_data_with(redis))
        })
    }
}
