//! Rule: no Service leads to Redis, so other pods cannot reach it.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    FactSource, LooseEnd, Object, applications::ConnectionFaultKind, service_selects,
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "redis-unreachable",
    title: "No Service leads to Redis",
    category: Category::Client,
    explanation: "A pod gets a new address each time it is replaced. Without a Service that \
                  selects it at the port of Redis, only the containers of its own pod can find it.",
    fix: "Add a Service that selects the pod, with the port of Redis.",
    explain_loose_end,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "service: {selector: {app: other}}",
        "service: {clusterIP: None, ports: []}",
    ]),
    ..CauseRule::FALLBACK
};

/// Reports a Redis to which no Service leads, and blames the Service that seems meant for it, if
/// there is one.
fn explain_loose_end(facts: &ManifestFacts<'_>, loose_end: &LooseEnd<'_>) -> Option<Explanation> {
    let LooseEnd::NoService { meant: intended_service, is_needed } = loose_end else { return None };

    // The finding about a client's wrong address says more. Sentinels give their clients the pod's
    // own address, which needs no Service.
    if has_client_with_wrong_address(facts) || facts.is_watched_by_sentinels() {
        return None;
    }

    let explanation = match intended_service {
        Some(service) => explain_wrong_service(facts, service)?,
        None => {
            // A Service is not needed if the manifests have other programs, and none of them seems
            // to use Redis. A bare Pod is usually an experiment.
            let is_hint = !is_needed || facts.redis_workload()?.kind() == "Pod";
            facts
                .blame_redis("nothing can reach Redis: no Service selects its pod")
                .only_hint_if(is_hint)
        }
    };
    Some(
        explanation
            .with_fact_source(FactSource::inferred("no other manifests have a Service for it")),
    )
}

fn has_client_with_wrong_address(facts: &ManifestFacts<'_>) -> bool {
    let connections = facts.usage.connections.iter();
    connections
        .filter_map(|connection| connection.fault.as_ref())
        .any(|fault| matches!(fault.kind, ConnectionFaultKind::Host | ConnectionFaultKind::Port))
}

/// Blames a Service that is meant for Redis, but has the wrong selector or port.
fn explain_wrong_service(facts: &ManifestFacts<'_>, service: &Object) -> Option<Explanation> {
    // An invalid Service is reported as an error of its own.
    let server = &facts.redis.server;
    if !service.refusals().is_empty() && service_selects(service, &facts.workload(server)?) {
        return None;
    }

    let (client_port, _tls) = server.entrance();
    let why = format!(
        "nothing can reach Redis: Service {} does not lead to port {client_port} of its pod",
        service.name()
    );
    let fix =
        "Give the Service the pod's labels as `selector`, and the port of Redis as `targetPort`.";
    Some(facts.blame_redis(why).at(service.place_of("/spec/selector")).fix(fix))
}
