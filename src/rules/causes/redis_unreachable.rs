//! No Service leads to Redis.

use crate::{
    manifest::{LooseEnd, Source, applications::FaultKind, leads_to},
    rules::{Category, Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "redis-unreachable",
    title: "No Service leads to Redis",
    category: Category::Client,
    explanation: "A pod gets a new address each time it is replaced. Without a Service that \
                  selects it at the port of Redis, only the containers of its own pod can find it.",
    fix: "Add a Service that selects the pod, with the port of Redis.",
    explain_end,
    example: Some(["service: {selector: {app: other}}", "service: {clusterIP: None, ports: []}"]),
    ..Rule::UNKNOWN
};

fn explain_end(facts: &Facts<'_>, end: &LooseEnd<'_>) -> Option<Explanation> {
    let LooseEnd::NoService { meant, is_needed } = end else { return None };
    let mut faults =
        facts.usage.connections.iter().filter_map(|connection| connection.fault.as_ref());
    // The finding of a client says more. Sentinels tell their clients the pod's own address.
    if faults.any(|fault| matches!(fault.kind, FaultKind::Host | FaultKind::Port))
        || facts.is_watched()
    {
        return None;
    }
    let port = facts.redis.server.entrance().0;
    let explanation = match meant {
        // That is an error of its own.
        Some(service)
            if !service.refusals().is_empty()
                && leads_to(service, &facts.workload(&facts.redis.server)?) =>
        {
            return None;
        }
        Some(service) => facts
            .warn(format!(
                "nothing can reach Redis: Service {} does not lead to port {port} of its pod",
                service.name()
            ))
            .at(service.place_of("/spec/selector"))
            .fix(
                "Give the Service the pod's labels as `selector`, and the port of Redis as \
                 `targetPort`.",
            ),
        // A Pod by itself is usually an experiment.
        None => facts
            .warn("nothing can reach Redis: no Service selects its pod")
            .hint_if(!is_needed || facts.object()?.kind() == "Pod"),
    };
    Some(explanation.rests_on(Source::inferred("no other manifests have a Service for it")))
}
