//! A Sentinel is given a host name and takes only addresses.

use crate::{
    manifest::{
        Edit,
        roles::{Monitor, Server},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::wordings::Logged,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-cannot-resolve",
    title: "Sentinel cannot resolve its master's name",
    category: Category::Sentinel,
    explanation: "Since Redis 6.2, a Sentinel exits if it is to monitor a host name and `resolve-hostnames` is off.",
    fix: "Add `sentinel resolve-hostnames yes`.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m redis-0.redis 6379 2",
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel monitor m redis-0.redis 6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let resolves = context.facts.may_set(context.server(), &["resolve-hostnames yes"]);
    let crash = super::container_does_not_start::logged(context, Logged::UnresolvedMaster).filter(|_| !resolves)?;
    Some(match context.facts.mention(context.server(), &["resolve-hostnames no"]) {
        Some(line) => crash.at(line).fix("Set `sentinel resolve-hostnames yes`."),
        None => crash,
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, monitor) = unresolved(facts)?;
    let why = format!("Sentinel would not start: it monitors the name {} without `sentinel resolve-hostnames yes`", monitor.host);
    let is_since_6_2 = server.id.image.versions()[1] >= (6, 2);
    is_since_6_2.then(|| Explanation::new(server, why).at(monitor.place.clone()).fails(Facts::image_source(server)))
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let sentinel = facts.sentinels().into_iter().find(|sentinel| sentinel.server.id.workload.to_string() == finding.subject)?;
    facts.enable_in_sentinel(&sentinel.server, sentinel.monitors.first(), "resolve-hostnames")
}

fn unresolved<'a>(facts: &Facts<'a>) -> Option<(&'a Server, &'a Monitor)> {
    let is_name = |host: &str| {
        host.starts_with(char::is_alphabetic)
            && host.chars().all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || ".-".contains(letter))
    };
    let resolves = |server: &Server| {
        Facts::sentinel_setting(server, "resolve-hostnames").is_some()
            || server.config.has_unknown_lines()
            || facts.may_set(server, &["resolve-hostnames"])
    };
    let mut sentinels = facts.sentinels().into_iter().filter(|sentinel| !resolves(&sentinel.server));
    sentinels.find_map(|sentinel| Some((&sentinel.server, sentinel.monitors.iter().find(|monitor| is_name(&monitor.host))?)))
}
