//! A Sentinel is given a host name and takes only addresses.

use crate::{
    base::products,
    manifest::{
        Edit, Source,
        roles::{Command, Monitor, Server},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::wordings::Logged,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-cannot-resolve",
    title: "Sentinel cannot resolve its master's name",
    category: Category::Sentinel,
    explanation: "Since Redis 6.2, a Sentinel exits if it is to monitor a host name and \
                  `resolve-hostnames` is off.",
    fix: "Add `sentinel resolve-hostnames yes`.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m redis-0.redis 6379 2",
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel monitor m redis-0.redis \
         6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let is_before_6_2 = context.server().id.image.is_official() && !is_since_6_2(context.server());
    let resolves =
        is_before_6_2 || context.facts.may_set(context.server(), &["resolve-hostnames yes"]);
    let crash = super::container_does_not_start::logged(context, Logged::UnresolvedMaster)
        .filter(|_| !resolves)?;
    Some(match context.facts.mention(context.server(), &["resolve-hostnames no"]) {
        Some(line) => crash.at(line).fix("Set `sentinel resolve-hostnames yes`."),
        None => crash,
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, monitor) = unresolved(facts)?;
    let why = format!(
        "Sentinel would not start: it monitors the name {} without `sentinel resolve-hostnames \
         yes`",
        monitor.host
    );
    let source = Source::written_if(
        !server.config.has_unknown_lines(),
        "its start script does not add that setting",
    );
    is_since_6_2(server).then(|| {
        Explanation::new(server, why)
            .at(monitor.place.clone())
            .fails(source.max(Facts::image_source(server)))
    })
}

fn is_since_6_2(server: &Server) -> bool {
    server.id.image.versions()[1] >= (6, 2)
}

/// Whether the unknown lines of its config may come from outside the files, or put an address in
/// place of the name.
fn may_hide_setting(facts: &Facts<'_>, server: &Server) -> bool {
    if !server.config.has_unknown_lines() {
        return false;
    }
    let environment = facts
        .container(server)
        .map(|container| facts.set.environment(&container))
        .unwrap_or_default();
    let lacks_value =
        environment.iter().any(|variable| variable.value.is_none() && variable.source.is_some());
    let is_from_outside =
        !server.id.image.is_official() || !server.config.missing.is_empty() || lacks_value;
    is_from_outside || facts.may_run(server, |command| !is_plain(command))
}

/// Commands that ask no other host and change no line of a file.
const PLAIN: &str = "[ cat chmod chown cp cut echo exit export fi grep head mkdir mv printf seq \
                     set sha1sum sleep test touch tr umask";

fn is_plain(command: &Command) -> bool {
    match command.program() {
        "sed" => {
            command.arguments().iter().all(|word| !word.starts_with('-') || !word.contains('i'))
        }
        program
            if ["-server", "-sentinel"]
                .iter()
                .any(|suffix| products::is_redis_with(program, suffix)) =>
        {
            true
        }
        program => command.is_followed || PLAIN.split(' ').any(|plain| plain == program),
    }
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let sentinel = facts
        .sentinels()
        .into_iter()
        .find(|sentinel| sentinel.server.id.workload.to_string() == finding.subject)?;
    facts.enable_in_sentinel(&sentinel.server, sentinel.monitors.first(), "resolve-hostnames")
}

fn unresolved<'a>(facts: &Facts<'a>) -> Option<(&'a Server, &'a Monitor)> {
    let is_name = |host: &str| {
        host.starts_with(char::is_alphabetic)
            && host.chars().all(|letter| {
                letter.is_ascii_lowercase() || letter.is_ascii_digit() || ".-".contains(letter)
            })
    };
    let resolves = |server: &Server| {
        Facts::sentinel_setting(server, "resolve-hostnames").is_some()
            || may_hide_setting(facts, server)
            || facts.may_set(server, &["resolve-hostnames"])
    };
    let mut sentinels =
        facts.sentinels().into_iter().filter(|sentinel| !resolves(&sentinel.server));
    sentinels.find_map(|sentinel| {
        Some((&sentinel.server, sentinel.monitors.iter().find(|monitor| is_name(&monitor.host))?))
    })
}
