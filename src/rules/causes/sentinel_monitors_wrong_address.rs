//! A Sentinel monitors an address that is not the master.

use crate::{
    manifest::{Index, Source, compose::is_loopback, roles::Sentinel},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        observation::ClientRoute,
        view::{Member, ProblemKind, View},
    },
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "sentinel-monitors-wrong-address",
    title: "A Sentinel monitors an address that is not the master",
    category: Category::Sentinel,
    explanation: "The address in `sentinel monitor` must lead to the current master only. \
                  Loopback, an old pod address and a Service in front of several pods do not.",
    fix: "At each start, ask the other Sentinels for the master and monitor that pod's stable DNS \
          name.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m primary 6379 2",
        "sentinel.conf: sentinel monitor m redis 6379 2",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if !context.is(&[
        ProblemKind::SentinelWithoutMaster,
        ProblemKind::SentinelWithoutPeers,
        ProblemKind::ClientsFail,
    ]) && !context.is_not_promoted()
    {
        return None;
    }
    let (view, lacks_master) = (context.view(), context.is(&[ProblemKind::SentinelWithoutMaster]));
    if context.is(&[ProblemKind::ClientsFail])
        && context.observation.route != ClientRoute::Sentinels
    {
        return None;
    }
    context.monitors().find_map(|(member, monitor)| {
        let host = monitor.host.as_str();
        let behind = |member: &Member| {
            context
                .facts
                .server_of(member)
                .services
                .iter()
                .any(|service| host.split('.').next() == Some(&service.key.name))
        };
        let has_ip = |view: &View| view.members.iter().any(|member| member.ip == host);
        let what = if monitor.is_on_loopback() {
            "which is another server in every pod"
        } else if view.replicas().any(|(replica, _)| behind(replica)) {
            "a Service that leads to replicas"
        } else if !lacks_master {
            return None;
        } else if view.names_a_replica(monitor) {
            "which is a replica"
        } else if !has_ip(view)
            && (has_ip(&context.observation.before.view) || context.later_views().any(has_ip))
        {
            "the stale address of a pod that is gone"
        } else if monitor.run_id.is_empty()
            && !view.members.iter().any(|member| member.is_at(host) || behind(member))
        {
            "which is no Redis pod's address and has never answered it"
        } else {
            return None;
        };
        let server = context.facts.server_of(member);
        let why = if host.is_empty() {
            "a Sentinel monitors a name that does not resolve".into()
        } else {
            format!("a Sentinel monitors {host}, {what}")
        };
        Some(Explanation::new(server, why).at(context.facts.monitor_line(server)).roles(view))
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    // A pod whose Service is missing has a finding of its own.
    let mut sentinels = facts
        .sentinels()
        .into_iter()
        .filter(|sentinel| !sentinel.server.names_as_master(&facts.redis.server));
    sentinels
        .find_map(|sentinel| stray(facts.set, sentinel).or_else(|| on_loopback(facts, sentinel)))
}

/// Sentinels that monitor their own pod, in which nothing else runs.
fn on_loopback(facts: &Facts<'_>, sentinel: &Sentinel) -> Option<Explanation> {
    let server = &sentinel.server;
    let monitor = sentinel
        .monitors
        .first()
        .filter(|_| server.configured_masters().all(|host| is_loopback(host)))?;
    let workload = facts.workload(server)?;
    let is_alone = workload.containers().filter(|container| !container.init).count() == 1
        && server.starts.len() == 1;
    let shares_network =
        workload.object.shares_loopback() || facts.field(server, "hostNetwork").is_some();
    let is_as_written = server.id.image.is_official() && !server.config.has_unknown_lines();
    let why = format!(
        "the Sentinels watch no Redis: they monitor {}, and no Redis runs in their pod",
        monitor.host
    );
    let explanation = Explanation::new(server, why)
        .at(monitor.place.clone())
        .fix("Monitor the stable DNS name of the master.");
    (is_alone && !shares_network && is_as_written)
        .then(|| explanation.rests_on(Source::inferred("nothing gives them another master later")))
}

/// Sentinels that watch no Redis of the set.
pub(in crate::rules) fn stray(set: &Index<'_>, sentinel: &Sentinel) -> Option<Explanation> {
    let monitor = sentinel.stray_monitor(set)?;
    let elsewhere = set
        .all
        .of_kind("Service")
        .find(|service| monitor.host.split('.').take(2).any(|name| name == service.name()));
    let reason = match elsewhere {
        Some(service) => {
            format!("Service {} is in namespace {}", service.name(), service.namespace())
        }
        None => "nothing has that name".to_owned(),
    };
    let why = format!("the Sentinels watch no Redis: they monitor {}, and {reason}", monitor.host);
    let explanation = Explanation::new(&sentinel.server, why)
        .at(monitor.place.clone())
        .fix("Monitor the stable DNS name of the master.");
    Some(explanation.rests_on(Source::inferred("no other files deploy it")))
}
