//! Rule: a Sentinel monitors a host name without `resolve-hostnames`, and exits.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_base::products;
use redis_conformance_manifest::{
    Edit, FactSource,
    roles::{Monitor, ScriptCommand, Server},
};
use redis_conformance_observation::wordings::Logged;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-cannot-resolve",
    title: "Sentinel cannot resolve its master's name",
    category: Category::Sentinel,
    explanation: "Since Redis 6.2, a Sentinel exits if it is to monitor a host name and \
                  `resolve-hostnames` is off.",
    fix: "Add `sentinel resolve-hostnames yes`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m redis-0.redis 6379 2",
        "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel monitor m redis-0.redis \
         6379 2",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Programs that contact no other host and change no line of a file.
const HARMLESS_PROGRAMS: &str = "[ cat chmod chown cp cut echo exit export fi grep head mkdir mv \
                                 printf seq set sha1sum sleep test touch tr umask";

/// Explains a Sentinel that crashed because it could not resolve its master.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let server = context.server();
    let is_before_6_2 = server.id.image.is_official() && !is_since_6_2(server);
    if is_before_6_2 || context.facts.may_set(server, &["resolve-hostnames yes"]) {
        return None;
    }

    let crash =
        super::container_does_not_start::explain_logged_crash(context, Logged::UnresolvedMaster)?;
    match context.facts.line_mentioning(server, &["resolve-hostnames no"]) {
        Some(place) => Some(crash.at(place).fix("Set `sentinel resolve-hostnames yes`.")),
        None => Some(crash),
    }
}

/// Warns if a Sentinel of version 6.2 or later monitors a name that it will not resolve.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (server, monitor) = find_unresolved_monitor(facts)?;
    if !is_since_6_2(server) {
        return None;
    }

    let why = format!(
        "Sentinel would not start: it monitors the name {} without `sentinel resolve-hostnames \
         yes`",
        monitor.host
    );
    let config_source = FactSource::written_if(
        !server.config.has_unknown_lines(),
        "its start script does not add that setting",
    );
    // The less certain of two sources is the greater one.
    let source = config_source.max(ManifestFacts::image_source(server));
    Some(Explanation::new(server, why).at(monitor.place.clone()).mark_as_failure(source))
}

/// Whether the newest version that the image may have is 6.2 or later.
fn is_since_6_2(server: &Server) -> bool {
    let [_oldest, newest] = server.id.image.versions();
    newest >= (6, 2)
}

/// Returns the first Sentinel that monitors a host name without resolving names, and that monitor.
fn find_unresolved_monitor<'a>(facts: &ManifestFacts<'a>) -> Option<(&'a Server, &'a Monitor)> {
    for sentinel in facts.sentinels() {
        if may_resolve_names(facts, &sentinel.server) {
            continue;
        }
        if let Some(monitor) = sentinel.monitors.iter().find(|monitor| is_dns_name(&monitor.host)) {
            return Some((&sentinel.server, monitor));
        }
    }
    None
}

fn is_dns_name(host: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-".contains(c);
    host.starts_with(char::is_alphabetic) && host.chars().all(is_allowed)
}

fn may_resolve_names(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    ManifestFacts::sentinel_setting(server, "resolve-hostnames").is_some()
        || unknown_lines_may_resolve(facts, server)
        || facts.may_set(server, &["resolve-hostnames"])
}

/// Whether lines of the config that the manifests do not show may solve the problem. Such lines may
/// come from outside the manifests, or from a script that replaces the name with an address.
fn unknown_lines_may_resolve(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    if !server.config.has_unknown_lines() {
        return false;
    }

    let environment =
        facts.container(server).map_or_default(|container| facts.objects.environment(&container));
    let has_external_variable =
        environment.iter().any(|variable| variable.value.is_none() && variable.source.is_some());
    let may_come_from_outside = !server.id.image.is_official()
        || !server.config.missing.is_empty()
        || has_external_variable;

    may_come_from_outside || facts.may_run(server, |command| !is_harmless(command))
}

/// Whether the command can neither look up an address nor edit the config file.
fn is_harmless(command: &ScriptCommand) -> bool {
    let program = command.program();
    if program == "sed" {
        let may_edit_in_place =
            command.arguments().iter().any(|word| word.starts_with('-') && word.contains('i'));
        return !may_edit_in_place;
    }

    let is_server = ["-server", "-sentinel"]
        .iter()
        .any(|suffix| products::is_redis_with_suffix(program, suffix));
    is_server
        || command.calls_recorded_script
        || HARMLESS_PROGRAMS.split(' ').any(|name| name == program)
}

/// Turns on `resolve-hostnames` in the Sentinel that the finding is about.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let sentinel = facts
        .sentinels()
        .into_iter()
        .find(|sentinel| sentinel.server.id.workload.to_string() == finding.subject)?;
    facts.enable_in_sentinel(&sentinel.server, sentinel.monitors.first(), "resolve-hostnames")
}
