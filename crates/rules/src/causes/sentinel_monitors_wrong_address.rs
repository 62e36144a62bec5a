//! Rule: the address in `sentinel monitor` does not lead to the master, or not only to the master.

use super::replica_cannot_connect::is_address_of_removed_pod;
use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{
    FactSource, Object, ObjectIndex,
    compose::{ComposeService, is_loopback},
    roles::Sentinel,
};
use redis_conformance_observation::{
    observation::ClientRoute,
    view::{Member, MonitoredMaster, ProblemKind},
};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "sentinel-monitors-wrong-address",
    title: "A Sentinel monitors an address that is not the master",
    category: Category::Sentinel,
    explanation: "The address in `sentinel monitor` must lead to the current master only. \
                  Loopback, an old pod address and a Service in front of several pods do not.",
    fix: "At each start, ask the other Sentinels for the master and monitor that {pod}'s stable \
          DNS name.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m primary 6379 2",
        "sentinel.conf: sentinel monitor m redis 6379 2",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains a problem of the Sentinels with the first wrong address that one of them reports.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !may_be_caused_by_sentinels(context) {
        return None;
    }

    for (sentinel, monitor) in context.monitors() {
        let Some(description) = describe_wrong_address(context, monitor) else { continue };
        let why = if monitor.host.is_empty() {
            "a Sentinel monitors a name that does not resolve".to_owned()
        } else {
            format!(
                "a Sentinel monitors {}, {}",
                monitor.host,
                context.facts.words().fill(description)
            )
        };

        let server = context.facts.server_of(sentinel);
        let place = context.facts.place_of_monitor_line(server);
        return Some(Explanation::new(server, why).at(place).with_member_states(context.view()));
    }
    None
}

/// Whether a wrong address in a Sentinel can lead to this symptom. Failing clients count only if
/// they ask the Sentinels for the master.
fn may_be_caused_by_sentinels(context: &SymptomContext<'_>) -> bool {
    if context.has_problem(&[ProblemKind::ClientsFail]) {
        return context.observation.route == ClientRoute::Sentinels;
    }
    context.has_problem(&[ProblemKind::SentinelWithoutMaster, ProblemKind::SentinelWithoutPeers])
        || context.is_not_promoted()
}

/// Describes what is wrong with the monitored address, or returns `None` if nothing seems to be.
/// The text continues the sentence "a Sentinel monitors HOST, …".
fn describe_wrong_address(
    context: &SymptomContext<'_>,
    monitor: &MonitoredMaster,
) -> Option<&'static str> {
    let view = context.view();
    let host = monitor.host.as_str();
    if monitor.is_on_loopback() {
        return Some("which is another server in every {pod}");
    }
    if view.replicas().any(|(replica, _)| is_behind_service(context.facts, replica, host)) {
        return Some("a Service that leads to replicas");
    }

    // The remaining kinds of wrong address only explain a Sentinel that has no master.
    if !context.has_problem(&[ProblemKind::SentinelWithoutMaster]) {
        return None;
    }
    if view.reports_replica_as_master(monitor) {
        return Some("which is a replica");
    }
    if is_address_of_removed_pod(context, host) {
        return Some("the stale address of a {pod} that is gone");
    }

    // A Sentinel knows the run id of its master once that master has answered.
    let has_answered = !monitor.run_id.is_empty();
    let leads_to_a_pod = view.members.iter().any(|member| {
        member.has_own_address(host) || is_behind_service(context.facts, member, host)
    });
    if has_answered || leads_to_a_pod {
        return None;
    }
    Some("which is no Redis {pod}'s address and has never answered it")
}

/// Whether the host is the DNS name of a Service that selects this member.
fn is_behind_service(facts: &ManifestFacts<'_>, member: &Member, host: &str) -> bool {
    let first_label = host.split('.').next();
    let services = &facts.server_of(member).services;
    services.iter().any(|service| first_label == Some(service.key.name.as_str()))
}

/// Warns about Sentinels that monitor no Redis of the manifests.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    for sentinel in facts.sentinels() {
        // Skip a Sentinel that names this Redis, for example as `redis-0.redis`. The address is
        // right even if the Service `redis` is missing, which another rule reports.
        if sentinel.server.names_as_master(&facts.redis.server) {
            continue;
        }

        let explanation = explain_unknown_master_host(facts.objects, sentinel)
            .or_else(|| explain_loopback(facts, sentinel));
        if explanation.is_some() {
            return explanation;
        }
    }
    None
}

/// Reports a Sentinel that monitors its own pod, although nothing else runs there.
fn explain_loopback(facts: &ManifestFacts<'_>, sentinel: &Sentinel) -> Option<Explanation> {
    let server = &sentinel.server;
    let monitor = sentinel.monitors.first()?;
    if !server.configured_masters().all(|host| is_loopback(host)) {
        return None;
    }

    let workload = facts.workload(server)?;
    let container_count = workload.containers().filter(|container| !container.init).count();
    // `starts` lists the commands that launch a server. A second one could launch a Redis.
    let is_alone = container_count == 1 && server.starts.len() == 1;
    // On a shared network, loopback may lead to a Redis outside the pod.
    let shares_network = workload.object.compose().is_some_and(ComposeService::shares_loopback)
        || facts.place_of_field(server, "hostNetwork").is_some();
    let config_is_known = server.id.image.is_official() && !server.config.has_unknown_lines();
    if !is_alone || shares_network || !config_is_known {
        return None;
    }

    let pod = facts.words().pod;
    let why = format!(
        "the Sentinels watch no Redis: they monitor {}, and no Redis runs in their {pod}",
        monitor.host
    );
    let explanation = Explanation::new(server, why)
        .at(monitor.place.clone())
        .fix("Monitor the stable DNS name of the master.");
    Some(
        explanation
            .with_fact_source(FactSource::inferred("nothing gives them another master later")),
    )
}

/// Reports a Sentinel that monitors a host name which the manifests do not provide.
pub(crate) fn explain_unknown_master_host(
    index: &ObjectIndex<'_>,
    sentinel: &Sentinel,
) -> Option<Explanation> {
    // A `sentinel monitor` line is stray if its host is in the Sentinel's own namespace, but no
    // Service there has that name.
    let monitor = sentinel.stray_monitor(index)?;
    let service_elsewhere =
        index.manifests.of_kind("Service").find(|service| names_service(&monitor.host, service));
    let reason = match service_elsewhere {
        Some(service) => {
            format!("Service {} is in namespace {}", service.name(), service.namespace())
        }
        None => "nothing has that name".to_owned(),
    };

    let why = format!("the Sentinels watch no Redis: they monitor {}, and {reason}", monitor.host);
    let explanation = Explanation::new(&sentinel.server, why)
        .at(monitor.place.clone())
        .fix("Monitor the stable DNS name of the master.");
    Some(explanation.with_fact_source(FactSource::inferred("no other files deploy it")))
}

/// Whether the host begins with `SERVICE` or `POD.SERVICE`.
fn names_service(host: &str, service: &Object) -> bool {
    host.split('.').take(2).any(|label| label == service.name())
}
