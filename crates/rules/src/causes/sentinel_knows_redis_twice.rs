//! Rule: a Sentinel lists one Redis twice, once by its host name and once by its IP address.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{
    Edit,
    roles::{Monitor, Server},
};
use redis_conformance_observation::{
    events::Event,
    view::{HealthView, Member, ProblemKind},
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-knows-redis-twice",
    title: "A Sentinel knows one Redis by its name and by its address",
    category: Category::Sentinel,
    explanation: "Sentinels that monitor a pod by its name keep that name after a failover. If \
                  the pod returns as a replica and announces its new address, they may list it \
                  twice. When they promote one entry, they make the other its replica: the new \
                  master follows itself. Only some failovers end this way.",
    fix: "Use names everywhere: set `sentinel announce-hostnames yes`, and `replica-announce-ip` \
          to each {pod}'s name, spelled as in `sentinel monitor`.",
    confirm,
    predict,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel monitor m redis-0.redis \
         6379 2",
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel announce-hostnames yes\n  \
         sentinel monitor m redis-0.redis 6379 2\ncontainer: {args: [sh, -c, 'exec redis-server \
         --replica-announce-ip $HOSTNAME.redis']}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a missing master or a failed election, if a Redis that a Sentinel listed twice now
/// follows itself.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::NoMaster]) && !context.is_not_promoted() {
        return None;
    }

    let view = context.view();
    let replica = find_replica_of_itself(view)?;
    let (sentinel, _) = context
        .views_since_event()
        .flat_map(HealthView::monitors)
        .find(|(_, monitor)| is_listed_twice(replica, &monitor.reachable_replicas))?;

    let pod = &replica.pod;
    let why = if context.is_not_promoted() {
        format!("the Sentinels listed {pod} twice, and their failover made it follow itself")
    } else {
        format!(
            "no Redis is master: the Sentinels listed {pod} twice, promoted it, and then made it \
             follow itself"
        )
    };
    let place = context.facts.place_of_monitor_line(context.facts.server_of(sentinel));
    Some(Explanation::new(context.facts.server_of(replica), why).at(place).with_member_states(view))
}

fn find_replica_of_itself(view: &HealthView) -> Option<&Member> {
    for (replica, redis) in view.replicas() {
        if redis.follows.as_ref().is_some_and(|host| replica.has_own_address(host)) {
            return Some(replica);
        }
    }
    None
}

/// Whether the replica occurs more than once in `run_ids`, the replicas that a Sentinel reaches.
fn is_listed_twice(replica: &Member, run_ids: &[String]) -> bool {
    run_ids.iter().filter(|id| replica.run_id.as_ref() == Some(*id)).count() > 1
}

/// Warns if the Sentinels use a host name for a pod that announces its IP address.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let Some((_, monitor, host)) = find_monitor_by_name(facts) else { return Vec::new() };

    let why = format!(
        "a second failover may leave no master: the Sentinels would know {host} by that name and \
         by its address"
    );
    vec![facts.blame_redis(why).at(monitor.place.clone()).for_event(Event::Failover)]
}

/// Makes both Redis and Sentinel announce host names.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (sentinel, monitor, host) = find_monitor_by_name(facts)?;
    let (_, domain) = host.split_once('.')?;

    let arguments = format!("--replica-announce-ip $HOSTNAME.{domain}");
    let mut edits = facts.add_shell_arguments(&facts.redis.server, &arguments)?;
    edits.extend(facts.enable_in_sentinel(sentinel, Some(monitor), "announce-hostnames")?);
    Some(edits)
}

/// Returns a Sentinel that may monitor the first of several Redis pods by its host name, with its
/// monitor and that name. Returns `None` unless the Redis pods announce their IP addresses.
fn find_monitor_by_name<'a>(
    facts: &ManifestFacts<'a>,
) -> Option<(&'a Server, &'a Monitor, &'a str)> {
    if facts.pod_count() <= 1 {
        return None;
    }

    let first_pod = format!("{}-0.", facts.redis.server.id.workload.name);
    for sentinel in facts.sentinels() {
        let mut hosts = sentinel.server.configured_masters();
        if let Some(host) = hosts.find(|host| host.starts_with(&first_pod)) {
            let monitors = &sentinel.monitors;
            let monitor = monitors.iter().find(|it| it.host == *host).or(monitors.first())?;
            return announces_ip_address(facts).then_some((&sentinel.server, monitor, host));
        }
    }
    None
}

fn announces_ip_address(facts: &ManifestFacts<'_>) -> bool {
    facts.known_setting_or("replica-announce-ip", "") == Some("")
        && !facts.may_set(&facts.redis.server, &["replica-announce-ip", "slave-announce-ip"])
}
