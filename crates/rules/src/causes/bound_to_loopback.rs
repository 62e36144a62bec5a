//! Rule: Redis listens only inside its own pod.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{
    Container, FactSource,
    compose::{ComposeService, is_loopback},
    roles::{Server, Setting},
};
use redis_conformance_observation::view::MemberState;

pub(super) const RULE: CauseRule = CauseRule {
    id: "bound-to-loopback",
    title: "Redis listens only inside its own {pod}",
    explanation: "With `bind 127.0.0.1`, as in the example redis.conf, Redis accepts no \
                  connection from another pod or through a published port.",
    fix: "Set `bind 0.0.0.0`, and `requirepass` if Redis has no password.",
    confirm,
    check,
    bad_and_good_example: Some(["redis.conf: bind 127.0.0.1 -::1", "redis.conf: bind 0.0.0.0"]),
    ..CauseRule::FALLBACK
};

/// Explains a server that does not answer in a test run, if it is bound to loopback.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let member = context.affected_member()?;
    let is_unreachable = context.is_down() && matches!(member.state, MemberState::Silent(_));
    if !is_unreachable {
        return None;
    }

    let explanation = explain(context.facts, context.server())?;
    if !has_local_clients(context.facts, context.server()) {
        return Some(explanation);
    }

    // The server may work for its real clients, so the finding says that it may be due to the test.
    let text = "its own clients may reach it there, but the test client has another address";
    let assumption = Assumption::hindering(AssumptionKind::Invented, "the test client", text);
    Some(
        explanation
            .with_fact_source(FactSource::assumed(assumption, "Test a copy with `bind 0.0.0.0`.")),
    )
}

/// Predicts from the manifests alone that no client reaches Redis.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let explanation = explain(facts, server)?;
    if has_local_clients(facts, server) {
        return None;
    }
    Some(explanation.mark_as_failure(facts.settings_source()))
}

/// Explains the server's `bind` setting. Returns `None` unless it lists only loopback addresses.
fn explain(facts: &ManifestFacts<'_>, server: &Server) -> Option<Explanation> {
    let bind = loopback_bind(server)?;
    let why = format!(
        "no other {} reaches Redis: with `bind {}` it listens on loopback only",
        facts.words().pod,
        bind.values.join(" ")
    );
    Some(Explanation::new(server, why).at(bind.place.clone()))
}

/// Returns the server's `bind` setting, if it is known to list only loopback addresses.
pub fn loopback_bind(server: &Server) -> Option<&Setting> {
    let bind = server.config.setting("bind")?;
    if server.config.unknown("bind").is_some() {
        return None;
    }

    let addresses: Vec<&str> =
        bind.values.iter().flat_map(|value| value.split_whitespace()).collect();
    // A leading `-` marks an address that Redis skips if it is not available.
    let is_local = !addresses.is_empty()
        && addresses.iter().all(|address| is_loopback(address.trim_start_matches('-')));
    is_local.then_some(bind)
}

/// Whether clients may reach the server from a sidecar, from the host or through a Unix socket.
fn has_local_clients(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let Some(workload) = facts.workload(server) else { return false };
    if workload.containers().any(|container| may_be_client_sidecar(&container, server)) {
        return true;
    }
    if workload.object.compose().is_some_and(ComposeService::shares_loopback)
        || facts.place_of_field(server, "hostNetwork").is_some()
    {
        return true;
    }

    let has_socket = server.config.setting("unixsocket").is_some();
    // A connection has a `dial` if a test can try it.
    has_socket && facts.usage.connections.iter().all(|connection| connection.dial.is_none())
}

/// Whether the container keeps running beside the server, and is not an exporter.
fn may_be_client_sidecar(container: &Container<'_>, server: &Server) -> bool {
    let is_server_itself = container.pointer == server.id.pointer;
    if is_server_itself || container.image().base().contains("exporter") {
        return false;
    }
    // An init container with this policy is a native sidecar.
    !container.init || container.json["restartPolicy"] == "Always"
}
