//! Rule: `daemonize yes` puts Redis or Sentinel in the background, which ends its container.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_base::products;
use redis_conformance_manifest::roles::Server;

pub(super) const RULE: CauseRule = CauseRule {
    id: "server-daemonizes",
    title: "A server goes to the background, and its container exits",
    category: Category::Start,
    explanation: "With `daemonize yes`, the first process of Redis or Sentinel exits at once. A \
                  container ends with its first process.",
    fix: "Set `daemonize no`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: daemonize yes",
        "redis.conf: daemonize yes\ncontainer: {args: [/conf/redis.conf, --daemonize, 'no']}",
    ]),
    ..CauseRule::FALLBACK
};

const DAEMONIZES_BY_DEFAULT: bool = false;

/// Explains a container that crash-loops with exit code 0.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash = context.crash()?;
    let exited_with_zero = matches!(context.affected_member()?.last_exit, Some((_, 0)));
    if !exited_with_zero || !context.server().config.is_on("daemonize", DAEMONIZES_BY_DEFAULT) {
        return None;
    }

    let why = "the container exits at once: `daemonize yes` puts its server in the background";
    let explanation = context.explain(why).at(context.place_of_setting("daemonize"));
    Some(Explanation { evidence: vec![crash.text.clone()], ..explanation })
}

/// Warns if a server daemonizes, and nothing else keeps its container alive.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server =
        facts.own_servers().find(|server| daemonizes(server) && is_last_command(facts, server))?;

    let why = "the container would exit at once: `daemonize yes` puts its server in the background";
    let place = ManifestFacts::place_of_setting(server, "daemonize");
    Some(
        Explanation::new(server, why)
            .at(place)
            .mark_as_failure(ManifestFacts::image_source(server)),
    )
}

/// Whether the server certainly runs with `daemonize yes`. Vendors' images override the setting, so
/// only the official image counts.
fn daemonizes(server: &Server) -> bool {
    server.id.image.is_official()
        && server.config.is_on("daemonize", DAEMONIZES_BY_DEFAULT)
        && server.config.unknown("daemonize").is_none()
}

/// Whether the container's last command starts its only server. A script that continues afterwards
/// may keep the container alive.
fn is_last_command(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let scripts = facts.scripts(server);
    let Some(last_command) = scripts.last().and_then(|script| script.start.last()) else {
        return false;
    };

    let starts_server = ["-server", "-sentinel"]
        .iter()
        .any(|suffix| products::is_redis_with_suffix(last_command.program(), suffix));
    server.starts.len() == 1 && starts_server
}
