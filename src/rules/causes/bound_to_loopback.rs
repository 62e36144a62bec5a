//! Redis listens only inside its own pod.

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{
        Source,
        compose::is_loopback,
        roles::{Server, Setting},
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::view::State,
};

pub(super) const RULE: Rule = Rule {
    id: "bound-to-loopback",
    title: "Redis listens only inside its own pod",
    explanation: "With `bind 127.0.0.1`, as in the example redis.conf, Redis accepts no \
                  connection from another pod or through a published port.",
    fix: "Set `bind 0.0.0.0`, and `requirepass` if Redis has no password.",
    confirm,
    check,
    example: Some(["redis.conf: bind 127.0.0.1 -::1", "redis.conf: bind 0.0.0.0"]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context
        .member()
        .filter(|member| context.is_down() && matches!(member.state, State::Silent(_)))?;
    let explanation = explain(context.server())?;
    Some(if has_local_clients(context.facts, context.server()) {
        let text = "its own clients may reach it there, but the test client has another address";
        explanation.rests_on(Source::assumed(
            Assumption::hindering(Kind::Invented, "the test client", text),
            "Test a copy with `bind 0.0.0.0`.",
        ))
    } else {
        explanation
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let explanation = explain(server).filter(|_| !has_local_clients(facts, server))?;
    Some(explanation.fails(facts.start_source()))
}

fn explain(server: &Server) -> Option<Explanation> {
    let bind = loopback_bind(server)?;
    let why = format!(
        "no other pod reaches Redis: with `bind {}` it listens on loopback only",
        bind.values.join(" ")
    );
    Some(Explanation::new(server, why).at(bind.place.clone()))
}

/// Its `bind`, if that is known to name only loopback addresses.
pub(crate) fn loopback_bind(server: &Server) -> Option<&Setting> {
    let bind = server.config.setting("bind").filter(|_| server.config.unknown("bind").is_none())?;
    let addresses: Vec<&str> =
        bind.values.iter().flat_map(|value| value.split_whitespace()).collect();
    let is_local = !addresses.is_empty()
        && addresses.iter().all(|address| is_loopback(address.trim_start_matches('-')));
    is_local.then_some(bind)
}

/// Whether a sidecar, the host or a socket may be the way to it.
fn has_local_clients(facts: &Facts<'_>, server: &Server) -> bool {
    let Some(workload) = facts.workload(server) else { return false };
    let mut others = workload.containers().filter(|other| {
        other.pointer != server.id.pointer && !other.image().base().contains("exporter")
    });
    others.any(|other| !other.init || other.json["restartPolicy"] == "Always")
        || workload.object.shares_loopback()
        || facts.field(server, "hostNetwork").is_some()
        || server.config.setting("unixsocket").is_some()
            && facts.usage.connections.iter().all(|connection| connection.dial.is_none())
}
