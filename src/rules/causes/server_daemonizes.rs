//! A server goes to the background, which ends its container.

use crate::{
    base::products,
    manifest::roles::Server,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "server-daemonizes",
    title: "A server goes to the background, and its container exits",
    category: Category::Start,
    explanation: "With `daemonize yes`, the first process of Redis or Sentinel exits at once. A \
                  container ends with its first process.",
    fix: "Set `daemonize no`.",
    confirm,
    check,
    example: Some([
        "redis.conf: daemonize yes",
        "redis.conf: daemonize yes\ncontainer: {args: [/conf/redis.conf, --daemonize, 'no']}",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let crash = context.crash()?;
    let has_no_error = matches!(context.member()?.last_exit, Some((_, 0)));
    if !has_no_error || !context.server().config.is_on("daemonize", false) {
        return None;
    }

    let explanation = context
        .explain("the container exits at once: `daemonize yes` puts its server in the background");
    Some(Explanation {
        evidence: vec![crash.text.clone()],
        ..explanation.at(context.setting("daemonize"))
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server =
        facts.own_servers().find(|server| daemonizes(server) && is_last_command(facts, server))?;
    let why = "the container would exit at once: `daemonize yes` puts its server in the background";
    Some(
        Explanation::new(server, why)
            .at(Facts::setting(server, "daemonize"))
            .fails(Facts::image_source(server)),
    )
}

/// The images of vendors override the setting.
fn daemonizes(server: &Server) -> bool {
    server.id.image.is_official()
        && server.config.is_on("daemonize", false)
        && server.config.unknown("daemonize").is_none()
}

/// A script may go on, and keep the container alive.
fn is_last_command(facts: &Facts<'_>, server: &Server) -> bool {
    let scripts = facts.scripts(server);
    let Some(last) = scripts.last().and_then(|script| script.start.last()) else { return false };
    server.starts.len() == 1
        && ["-server", "-sentinel"]
            .iter()
            .any(|suffix| products::is_redis_with(last.program(), suffix))
}
