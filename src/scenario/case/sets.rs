//! Chooses the members of a set of Redis at which an event runs. Their results stand for the
//! others.

use crate::{
    manifest::{
        Index, Object, Roles,
        applications::{Connection, Usage},
        roles::{ContainerId, Redis, Volume},
    },
    report::NOT_RESTARTED,
    survival::{Event, events::Needs},
};

/// The Redis of a subject, in the order of its roles.
#[derive(Debug, Default)]
pub(crate) struct Sets {
    members: Vec<SetMember>,
    /// A sentence for each set of several Redis.
    pub(super) remarks: Vec<String>,
}

#[derive(Debug)]
struct SetMember {
    id: ContainerId,
    /// The index of the Redis that stands for it at events which hit one workload.
    at_own_events: usize,
    /// The same at events which hit the master or all pods.
    at_set_events: usize,
}

impl SetMember {
    /// `None` if each Redis has a run of its own.
    fn representative(&self, event: Event) -> Option<usize> {
        match event.spec().needs {
            Needs::Any | Needs::Request => Some(self.at_own_events),
            Needs::SeveralPods | Needs::Replicas => Some(self.at_set_events),
            Needs::OldManifests | Needs::Restore => None,
        }
    }
}

impl Sets {
    pub(super) fn of(index: &Index<'_>, usage: impl Fn(&Redis) -> Usage) -> Self {
        let roles = Roles::of_index(index);
        let usages: Vec<Usage> = roles.redis.iter().map(usage).collect();
        let mut sets = Self::default();
        for (own, redis) in roles.redis.iter().enumerate() {
            sets.members.push(SetMember {
                id: redis.server.id.clone(),
                at_own_events: own,
                at_set_events: own,
            });
        }

        for set in roles.sets(index) {
            let mut tested: Vec<usize> = Vec::new();
            for &own in &set {
                let redis = &roles.redis[own];
                let mut alike = tested.clone();
                alike.retain(|other| {
                    !shares_claim(redis, &roles)
                        && redis.is_configured_like(&roles.redis[*other], index)
                });

                let member = &mut sets.members[own];
                member.at_own_events = alike
                    .iter()
                    .copied()
                    .find(|other| includes(&usages[*other], &usages[own], redis.is_cluster()))
                    .unwrap_or(own);
                // A failover in a Cluster tests one shard.
                member.at_set_events =
                    if redis.is_cluster() { alike.first().copied().unwrap_or(own) } else { set[0] };
                if member.at_own_events == own {
                    tested.push(own);
                }
            }
            for own in tested {
                let remark = sets.remark(own, index);
                sets.remarks.extend(remark);
            }
        }
        sets
    }

    fn remark(&self, tested: usize, index: &Index<'_>) -> Option<String> {
        let own = &self.members[tested].id;
        let others = self
            .members
            .iter()
            .filter(|member| member.at_own_events == tested && member.id != *own);
        let others: Vec<&str> = others
            .filter_map(|member| index.get(&member.id.workload))
            .map(Object::written_name)
            .collect();
        if others.is_empty() {
            return None;
        }
        let subject = index.get(&own.workload)?.subject();
        let others = others.join(", ");
        Some(format!(
            "{subject} is tested in the place of {others}: they are one set, and configured \
             alike; {NOT_RESTARTED}"
        ))
    }

    /// Whether the event runs at the Redis with this index.
    pub(super) fn runs(&self, redis: usize, event: Event) -> bool {
        self.members
            .get(redis)
            .and_then(|member| member.representative(event))
            .is_none_or(|tested| tested == redis)
    }

    /// The other Redis for which that run stands.
    pub(crate) fn represented_by(&self, redis: usize, event: Event) -> Vec<ContainerId> {
        let others = self
            .members
            .iter()
            .enumerate()
            .filter(|(index, _)| *index != redis)
            .map(|(_, member)| member);
        others
            .filter(|member| member.representative(event) == Some(redis))
            .map(|member| member.id.clone())
            .collect()
    }

    /// The workloads for which any result of this workload stands.
    pub(crate) fn workloads_behind(&self, workload: &str) -> Vec<String> {
        let is_it = |index: usize| self.members[index].id.workload.to_string() == workload;
        let represented = self
            .members
            .iter()
            .filter(|member| is_it(member.at_own_events) || is_it(member.at_set_events));
        represented.map(|member| member.id.workload.to_string()).collect()
    }

    /// The other workload under which the failover of this Redis is listed.
    pub(crate) fn failover_under(&self, redis: usize) -> Option<String> {
        let tested = self.members.get(redis)?.at_set_events;
        (tested != redis).then(|| self.members[tested].id.workload.to_string())
    }
}

/// Whether another Redis keeps its data on the same claim.
fn shares_claim(redis: &Redis, roles: &Roles) -> bool {
    let mut others = roles.redis.iter().filter(|other| other.server.id != redis.server.id);
    matches!(redis.data.volume, Volume::Claim { .. })
        && others.any(|other| other.data == redis.data)
}

/// Whether a run with the first usage tries every connection of the other, and judges by its use.
fn includes(tested: &Usage, other: &Usage, is_cluster: bool) -> bool {
    let use_of =
        |usage: &Usage| usage.purpose.as_ref().map(|purpose| (purpose.kind, purpose.origin));
    if other.purpose.is_some() && use_of(other) != use_of(tested) {
        return false;
    }
    other
        .connections
        .iter()
        .all(|wanted| tested.connections.iter().any(|tried| stands_for(tried, wanted, is_cluster)))
}

/// Whether they are one connection, or two of one client that differ only in the member which they
/// name.
fn stands_for(tried: &Connection, wanted: &Connection, is_cluster: bool) -> bool {
    if (&tried.place, &tried.address, &tried.dial) == (&wanted.place, &wanted.address, &wanted.dial)
    {
        return true;
    }
    if tried.workload != wanted.workload || wanted.fault.is_some() || wanted.plugin_policy.is_some()
    {
        return false;
    }

    let (Some(tried), Some(wanted)) = (&tried.dial, &wanted.dial) else {
        return wanted.dial.is_none();
    };
    let writes_to_replica = wanted.writes && !is_cluster;
    !writes_to_replica
        && (&tried.login, tried.tls, tried.database) == (&wanted.login, wanted.tls, wanted.database)
}
