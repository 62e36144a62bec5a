//! A promoted Redis restarts as a replica of the master that it had replaced.

use crate::{
    rules::{Category, Rule, context::Context, explanation::Explanation, start_script},
    survival::view::{Member, View},
};

pub(super) const RULE: Rule = Rule {
    id: "stale-master-wipes-successor",
    title: "The promoted Redis follows the old master again and loses its writes",
    category: Category::DataRisk,
    explanation: "A master that returns during a failover stays master until the Sentinels reach \
                  it. If its successor restarts in that time and follows it, a full resync drops \
                  its newer data. With that replica, the stale master also passes \
                  `min-replicas-to-write`. One of the two data sets is lost.",
    fix: "At each start, ask all Sentinels and follow the master with the highest `config-epoch`. \
          If that is this pod, wait until they have promoted a replica.",
    confirm,
    repair: Some(start_script::follow_sentinels),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.shard()?;
    let views: Vec<&View> = context.later_views().collect();
    for (index, view) in views.iter().enumerate() {
        let Some((successor, stale)) = successor_and_stale_master(view) else { continue };
        // Once it is demoted, it gets the newer data.
        let mut while_stale = views[index..].iter().take_while(|later| !is_replica(later, stale));
        let Some(later) = while_stale.find(|later| restarted_as_replica(later, successor, stale))
        else {
            continue;
        };
        let server = context.facts.server_of(successor);
        let why = format!(
            "the promoted {} restarted as a replica of the stale master {}, so the data was split",
            successor.pod, stale.pod
        );
        return Some(
            Explanation::new(server, why)
                .at(context.facts.mention(server, &["replicaof", "slaveof"]))
                .roles(later),
        );
    }
    None
}

/// The master of the latest failover, and another Redis that calls itself master.
fn successor_and_stale_master(view: &View) -> Option<(&Member, &Member)> {
    let (_, latest) = view
        .monitors()
        .filter(|(_, monitor)| monitor.epoch > 0)
        .max_by_key(|(_, monitor)| monitor.epoch)?;
    let (successor, _) = view.masters().find(|(master, _)| latest.names(master))?;
    let (stale, _) = view.masters().find(|(master, _)| master.pod != successor.pod)?;
    Some((successor, stale))
}

fn is_replica(view: &View, member: &Member) -> bool {
    view.replicas().any(|(replica, _)| replica.pod == member.pod)
}

fn restarted_as_replica(view: &View, successor: &Member, stale: &Member) -> bool {
    // A master changes its replication id when it gets its first replica.
    let Some((_, master)) = view.masters().find(|(member, _)| member.run_id == stale.run_id) else {
        return false;
    };
    let mut restarted = view
        .replicas()
        .filter(|(member, _)| member.pod == successor.pod && member.run_id != successor.run_id);
    restarted.any(|(_, redis)| redis.link_up && redis.replication_id == master.replication_id)
}
