//! Rule: a promoted Redis restarts as a replica of the master that it replaced, and loses its
//! writes.
//!
//! The *successor* is the Redis that the Sentinels promoted. The *stale master* is the old master,
//! which has returned and has not been demoted yet.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation, start_script};
use redis_conformance_observation::view::{HealthView, Member};

pub(super) const RULE: CauseRule = CauseRule {
    id: "stale-master-wipes-successor",
    title: "The promoted Redis follows the old master again and loses its writes",
    category: Category::DataRisk,
    explanation: "A master that returns during a failover stays master until the Sentinels reach \
                  it. If its successor restarts in that time and follows it, a full resync drops \
                  its newer data. With that replica, the stale master also passes \
                  `min-replicas-to-write`. One of the two data sets is lost.",
    fix: "At each start, ask all Sentinels and follow the master with the highest `config-epoch`. \
          If that is this {pod}, wait until they have promoted a replica.",
    confirm,
    repair: Some(start_script::follow_sentinels),
    ..CauseRule::FALLBACK
};

/// Explains lost writes, if the polls of the run show the successor following the stale master.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // The symptom must be that a shard lost writes.
    context.shard_with_lost_writes()?;

    let views: Vec<&HealthView> = context.views_since_event().collect();
    for (index, view) in views.iter().enumerate() {
        let Some((successor, stale)) = successor_and_stale_master(view) else { continue };

        // Once the stale master is demoted, it gets the newer data.
        let mut until_demotion =
            views[index..].iter().take_while(|later| !is_replica(later, stale));
        let Some(after_restart) =
            until_demotion.find(|later| restarted_as_replica(later, successor, stale))
        else {
            continue;
        };

        let server = context.facts.server_of(successor);
        let why = format!(
            "the promoted {} restarted as a replica of the stale master {}, so the data was split",
            successor.pod, stale.pod
        );
        let place = context.facts.line_mentioning(server, &["replicaof", "slaveof"]);
        return Some(Explanation::new(server, why).at(place).with_member_states(after_restart));
    }
    None
}

/// Returns the master of the latest failover, and another Redis that reports itself as master.
fn successor_and_stale_master(view: &HealthView) -> Option<(&Member, &Member)> {
    let (_, latest_monitor) = view
        .monitors()
        .filter(|(_, monitor)| monitor.epoch > 0)
        .max_by_key(|(_, monitor)| monitor.epoch)?;
    let (successor, _) = view.masters().find(|(master, _)| latest_monitor.points_to(master))?;
    let (stale, _) = view.masters().find(|(master, _)| master.pod != successor.pod)?;
    Some((successor, stale))
}

fn is_replica(view: &HealthView, member: &Member) -> bool {
    view.replicas().any(|(replica, _)| replica.pod == member.pod)
}

/// Whether the successor's pod runs a new process that is in sync with the stale master.
fn restarted_as_replica(view: &HealthView, successor: &Member, stale: &Member) -> bool {
    // Look the stale master up again: it changes its replication id when it gets its first replica.
    let Some((_, stale_status)) = view.masters().find(|(member, _)| member.run_id == stale.run_id)
    else {
        return false;
    };

    view.replicas()
        .filter(|(member, _)| member.pod == successor.pod && member.run_id != successor.run_id)
        .any(|(_, replica_status)| {
            replica_status.link_up && replica_status.replication_id == stale_status.replication_id
        })
}
