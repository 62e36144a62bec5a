//! Chooses the Redis servers on which an event runs, when several form one replication set.
//!
//! A *set* is a master with its replicas, or the shards of a Cluster, spread over several
//! workloads. Members that are configured alike need only one run of an event. The member that is
//! tested is the *representative* of the others, and its result counts for them.
//!
//! A Redis is identified by its *position* in [`Roles::redis`]. An `index` is something else: it
//! looks up the objects of the manifests.

use redis_conformance_manifest::{
    Object, ObjectIndex, Roles,
    applications::{AppConnection, RedisUsage},
    roles::{ContainerId, Redis, Volume},
};
use redis_conformance_observation::events::{Event, EventNeeds};

/// The representatives of all Redis servers of one system under test.
#[derive(Debug, Default)]
pub struct SetRepresentatives {
    /// One entry for each Redis, in the order of [`Roles::redis`].
    members: Vec<SetMember>,
    /// A sentence for the report about each Redis that represents others.
    pub(super) remarks: Vec<String>,
}

/// A Redis with the positions of its representatives. A Redis that is tested represents itself.
#[derive(Debug)]
struct SetMember {
    id: ContainerId,
    /// The representative for events that hit one workload, such as the deletion of its pod.
    for_workload_events: usize,
    /// The representative for events that hit the master or all pods, such as a failover.
    for_set_events: usize,
}

impl SetMember {
    /// Returns the representative for an event, or `None` if the event runs on every Redis.
    fn representative(&self, event: Event) -> Option<usize> {
        match event.spec().needs {
            EventNeeds::Any | EventNeeds::Request => Some(self.for_workload_events),
            EventNeeds::SeveralPods | EventNeeds::Replicas => Some(self.for_set_events),
            EventNeeds::OldManifests | EventNeeds::Restore => None,
        }
    }
}

impl SetRepresentatives {
    /// Chooses the representatives. `usage` returns how applications use a Redis.
    pub(super) fn choose(index: &ObjectIndex<'_>, usage: impl Fn(&Redis) -> RedisUsage) -> Self {
        let roles = Roles::from_index(index);
        let usages: Vec<RedisUsage> = roles.redis.iter().map(usage).collect();

        // At first each Redis represents itself. One that belongs to no set stays so.
        let mut representatives = Self::default();
        for (position, redis) in roles.redis.iter().enumerate() {
            representatives.members.push(SetMember {
                id: redis.server.id.clone(),
                for_workload_events: position,
                for_set_events: position,
            });
        }

        for set in roles.replication_sets(index) {
            let tested = representatives.assign_within_set(&set, &roles, &usages, index);
            for position in tested {
                if let Some(remark) = representatives.remark(position, index) {
                    representatives.remarks.push(remark);
                }
            }
        }
        representatives
    }

    /// Assigns representatives to the members of one set. Returns the members that are tested
    /// themselves in events that hit one workload.
    fn assign_within_set(
        &mut self,
        set: &[usize],
        roles: &Roles,
        usages: &[RedisUsage],
        index: &ObjectIndex<'_>,
    ) -> Vec<usize> {
        let mut tested: Vec<usize> = Vec::new();
        for &position in set {
            let redis = &roles.redis[position];
            let is_cluster = redis.is_cluster();

            // Find the members that are tested already and could represent this one. There are none
            // if it shares its volume claim with another Redis: it is then always tested itself.
            let mut alike = Vec::new();
            if !shares_claim(redis, roles) {
                alike.clone_from(&tested);
                alike.retain(|&other| redis.is_configured_like(&roles.redis[other], index));
            }

            let member = &mut self.members[position];
            member.for_workload_events = alike
                .iter()
                .copied()
                .find(|&other| covers_usage(&usages[other], &usages[position], is_cluster))
                .unwrap_or(position);
            // A failover in a Cluster tests only one shard, so it counts only for shards that are
            // alike. Any other set has a single failover, which runs on its first member.
            member.for_set_events =
                if is_cluster { alike.first().copied().unwrap_or(position) } else { set[0] };

            if member.for_workload_events == position {
                tested.push(position);
            }
        }
        tested
    }

    /// Returns a sentence on the Redis servers that `tested` represents; `None` if there are none.
    fn remark(&self, tested: usize, index: &ObjectIndex<'_>) -> Option<String> {
        let tested_id = &self.members[tested].id;
        let others: Vec<&str> = self
            .members
            .iter()
            .filter(|member| member.for_workload_events == tested && member.id != *tested_id)
            .filter_map(|member| index.get(&member.id.workload))
            .map(Object::written_name)
            .collect();
        if others.is_empty() {
            return None;
        }

        let subject = index.get(&tested_id.workload)?.report_name();
        let others = others.join(", ");
        Some(format!(
            "{subject} is tested in the place of {others}: they are one set, and configured \
             alike; the others are never restarted alone"
        ))
    }

    /// Whether the event runs on the Redis at this position.
    pub(super) fn runs_event_on(&self, position: usize, event: Event) -> bool {
        self.members
            .get(position)
            .and_then(|member| member.representative(event))
            .is_none_or(|tested| tested == position)
    }

    /// Returns the other Redis servers that `representative` represents in the event.
    pub(crate) fn represented_by(&self, representative: usize, event: Event) -> Vec<ContainerId> {
        let mut represented = Vec::new();
        for (position, member) in self.members.iter().enumerate() {
            if position != representative && member.representative(event) == Some(representative) {
                represented.push(member.id.clone());
            }
        }
        represented
    }

    /// Returns the workloads that this workload represents in any event, including itself if it is
    /// tested.
    pub fn represented_workloads(&self, workload: &str) -> Vec<String> {
        let mut represented = Vec::new();
        for member in &self.members {
            if self.workload_name(member.for_workload_events) == workload
                || self.workload_name(member.for_set_events) == workload
            {
                represented.push(member.id.workload.to_string());
            }
        }
        represented
    }

    /// Returns the workload under which the report lists the failover of this Redis. `None` if it
    /// is listed under the Redis itself.
    pub(crate) fn failover_representative(&self, position: usize) -> Option<String> {
        let tested = self.members.get(position)?.for_set_events;
        (tested != position).then(|| self.workload_name(tested))
    }

    fn workload_name(&self, position: usize) -> String {
        self.members[position].id.workload.to_string()
    }
}

/// Whether another Redis keeps its data on the same claim.
fn shares_claim(redis: &Redis, roles: &Roles) -> bool {
    let mut others = roles.redis.iter().filter(|other| other.server.id != redis.server.id);
    matches!(redis.data.volume, Volume::Claim { .. })
        && others.any(|other| other.data == redis.data)
}

/// Whether testing a Redis with the `tested` usage makes a test of one with the `other` usage
/// unnecessary. It must try every connection of `other`. If `other` has a known purpose, both must
/// have the same one, because results are judged by it.
fn covers_usage(tested: &RedisUsage, other: &RedisUsage, is_cluster: bool) -> bool {
    let purpose_of =
        |usage: &RedisUsage| usage.purpose.as_ref().map(|purpose| (purpose.kind, purpose.origin));
    if other.purpose.is_some() && purpose_of(other) != purpose_of(tested) {
        return false;
    }

    other.connections.iter().all(|wanted| {
        tested.connections.iter().any(|tried| covers_connection(tried, wanted, is_cluster))
    })
}

/// Whether trying the connection `tried` also tests `wanted`. That holds if both are the same
/// connection, or two connections of one client that differ only in the member that they address.
fn covers_connection(tried: &AppConnection, wanted: &AppConnection, is_cluster: bool) -> bool {
    let is_same_connection =
        tried.place == wanted.place && tried.address == wanted.address && tried.dial == wanted.dial;
    if is_same_connection {
        return true;
    }

    // The files show a problem with `wanted`, or a network plugin's policy may block it.
    let needs_own_test = wanted.fault.is_some() || wanted.plugin_policy.is_some();
    if tried.workload != wanted.workload || needs_own_test {
        return false;
    }

    // `dial` holds the parameters with which a test client makes the connection. It is `None` if no
    // test can try the connection. Nothing is lost by leaving out such a `wanted`, and such a
    // `tried` proves nothing.
    let Some(wanted_dial) = &wanted.dial else { return true };
    let Some(tried_dial) = &tried.dial else { return false };
    // Outside a Cluster only one member is the master. A client that writes to another member
    // writes to a replica, which would refuse, so that connection needs its own test.
    let writes_to_replica = wanted_dial.writes && !is_cluster;
    let has_same_settings = tried_dial.login == wanted_dial.login
        && tried_dial.tls == wanted_dial.tls
        && tried_dial.database == wanted_dial.database;
    !writes_to_replica && has_same_settings
}
