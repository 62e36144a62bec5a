//! A Sentinel knows one Redis by its name and by its address.

use crate::{
    manifest::{
        Edit,
        roles::{Monitor, Server},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        Event,
        view::{ProblemKind, View},
    },
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-knows-redis-twice",
    title: "A Sentinel knows one Redis by its name and by its address",
    category: Category::Sentinel,
    explanation: "Sentinels that monitor a pod by its name keep that name after a failover. If \
                  the pod returns as a replica and announces its new address, they may list it \
                  twice. When they promote one entry, they make the other its replica: the new \
                  master follows itself. Only some failovers end this way.",
    fix: "Use names everywhere: set `sentinel announce-hostnames yes`, and `replica-announce-ip` \
          to each pod's name, spelled as in `sentinel monitor`.",
    confirm,
    predict,
    example: Some([
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel monitor m redis-0.redis \
         6379 2",
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel announce-hostnames yes\n  \
         sentinel monitor m redis-0.redis 6379 2\ncontainer: {args: [sh, -c, 'exec redis-server \
         --replica-announce-ip $HOSTNAME.redis']}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NoMaster])?;
    let view = context.view();
    let (member, _) = view
        .replicas()
        .find(|(member, redis)| redis.follows.as_ref().is_some_and(|host| member.is_at(host)))?;
    let is_listed_twice =
        |ids: &[String]| ids.iter().filter(|id| member.run_id.as_ref() == Some(id)).count() > 1;
    let (sentinel, _) = context
        .later_views()
        .flat_map(View::monitors)
        .find(|(_, monitor)| is_listed_twice(&monitor.reachable_replicas))?;
    let why = format!(
        "no Redis is master: the Sentinels listed {} twice, promoted it, and then made it follow \
         itself",
        member.pod
    );
    let place = context.facts.monitor_line(context.facts.server_of(sentinel));
    Some(Explanation::new(context.facts.server_of(member), why).at(place).roles(view))
}

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let warn = |(_, monitor): (&Server, &Monitor)| {
        let why = format!(
            "a second failover may leave no master: the Sentinels would know {} by that name and \
             by its address",
            monitor.host
        );
        facts.warn(why).at(monitor.place.clone()).of_event(Event::Failover)
    };
    Vec::from_iter(monitor_by_name(facts).map(warn))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (sentinel, monitor) = monitor_by_name(facts)?;
    let (_, domain) = monitor.host.split_once('.')?;
    let mut edits = facts.add_shell_arguments(
        &facts.redis.server,
        &format!("--replica-announce-ip $HOSTNAME.{domain}"),
    )?;
    edits.extend(facts.enable_in_sentinel(sentinel, Some(monitor), "announce-hostnames")?);
    Some(edits)
}

/// A Sentinel that monitors the first of several pods by its name, while the pods announce their
/// addresses.
fn monitor_by_name<'a>(facts: &Facts<'a>) -> Option<(&'a Server, &'a Monitor)> {
    let server = &facts.redis.server;
    let first_pod = format!("{}-0.", server.id.workload.name);
    let mut monitors = facts
        .sentinels()
        .into_iter()
        .flat_map(|sentinel| sentinel.monitors.iter().map(|monitor| (&sentinel.server, monitor)));
    let found =
        monitors.find(|(_, monitor)| facts.pods() > 1 && monitor.host.starts_with(&first_pod))?;
    let announces_address = facts.known("replica-announce-ip", "") == Some("")
        && !facts.may_set(server, &["replica-announce-ip", "slave-announce-ip"]);
    announces_address.then_some(found)
}
