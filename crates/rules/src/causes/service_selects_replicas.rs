//! Rule: a Service selects both the master and its replicas, so some writes get `READONLY`.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{
    Edit, FactSource,
    roles::{ScriptCommand, ServicePort},
};
use redis_conformance_observation::result::SymptomKind;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "service-selects-replicas",
    title: "A Service leads writers to replicas",
    explanation: "A Service spreads connections over all pods that it selects. Those that reach a \
                  replica get `READONLY`.",
    fix: "Let the Service select only the current master, or let clients find the master through \
          Sentinel.",
    confirm,
    predict,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "spec: {replicas: 3}\ncontainer: {args: [sh, -c, '[ $HOSTNAME = redis-0 ] || set -- \
         --replicaof redis-0.peers 6379; exec redis-server $@']}",
        "spec: {replicas: 3}\nredis.conf: replicaof redis-0.redis 6379",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Endings of the names of variables that identify a pod.
const POD_NAME_VARIABLES: [&str; 4] = ["HOSTNAME", "ORDINAL", "POD_NAME", "POD_INDEX"];

/// Explains writes that got `READONLY` through a Service.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // A sample is the run's record of its test of one Service.
    if let SymptomKind::ReadOnlyService { sample: sample_index } = context.symptom.kind {
        let sample = context.observation.services.get(sample_index)?;
        return explain_refused_writes(context, &sample.service, sample.application.as_deref());
    }

    // Otherwise the symptom must be that the run's own writes got this error.
    context.write_error_with_code("READONLY")?;
    let application = None;
    explain_refused_writes(context, context.observation.route.service()?, application)
}

/// Blames the Service's selector. `application` is the workload that writes through it, if known.
fn explain_refused_writes(
    context: &SymptomContext<'_>,
    service_name: &str,
    application: Option<&str>,
) -> Option<Explanation> {
    let service = context.facts.service(service_name)?;
    let why = format!(
        "{} leads to replicas, which answer the writes of {} with READONLY",
        context.facts.service_label(service_name),
        application.unwrap_or("its clients")
    );
    Some(
        context
            .explain(why)
            .blame_object(service, "/spec/selector")
            .with_member_states(context.view()),
    )
}

/// Warns about a Service that selects replicas. If Sentinels watch this Redis, it warns only if a
/// client uses that Service.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let service = mixed_services(facts)
        .into_iter()
        .find(|service| !facts.is_watched_by_sentinels() || has_client(facts, service))?;
    explain_mixed_service(facts, service)
}

fn has_client(facts: &ManifestFacts<'_>, service: &ServicePort) -> bool {
    let mut addresses = facts.roles.clients.iter().flat_map(|client| &client.addresses);
    addresses.any(|address| address.service.name == service.key.name)
}

/// Warns if clients outside the manifests probably use the Service instead of the Sentinels.
///
/// A run misses this: where the manifests have no client, the run's own clients ask the Sentinels.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    if let Some(service) = mixed_services(facts).first()
        && clients_may_bypass_sentinels(facts)
        && let Some(explanation) = explain_mixed_service(facts, service)
    {
        let source = FactSource::inferred("clients write through it and do not ask the Sentinels");
        return vec![explanation.with_fact_source(source)];
    }
    Vec::new()
}

/// Whether there are Sentinels, but nothing suggests that clients ask them: all their Services are
/// headless, and the manifests have neither a client nor a proxy.
fn clients_may_bypass_sentinels(facts: &ManifestFacts<'_>) -> bool {
    let sentinels = facts.sentinels();
    let mut services = sentinels.iter().flat_map(|sentinel| &sentinel.server.services);
    if sentinels.is_empty() || services.any(|service| !service.headless) {
        return false;
    }

    facts.usage.connections.is_empty() && facts.roles.proxies(facts.objects).is_empty()
}

fn explain_mixed_service(facts: &ManifestFacts<'_>, service: &ServicePort) -> Option<Explanation> {
    let why = format!(
        "{} selects the master and its replicas, which would answer writes with READONLY",
        facts.service_label(&service.key.name)
    );
    Some(facts.blame_redis(why).blame_object(facts.objects.get(&service.key)?, "/spec/selector"))
}

/// Returns the Services for writers that lead to both the master and its replicas.
fn mixed_services<'a>(facts: &ManifestFacts<'a>) -> Vec<&'a ServicePort> {
    let server = &facts.redis.server;
    // One workload has both the master and replicas if its script picks the role by the pod's name.
    let has_both_roles =
        facts.pod_count() > 1 && facts.redis.replicates && facts.may_run(server, reads_pod_name);
    if !has_both_roles {
        return Vec::new();
    }

    let services = server.services.iter();
    services.filter(|service| !service.headless && !is_for_readers(&service.key.name)).collect()
}

/// Whether a command reads the pod's name or ordinal, with which a script can choose the pod's
/// role.
pub(super) fn reads_pod_name(command: &ScriptCommand) -> bool {
    command.program() == "hostname"
        || command.has_argument("/etc/hostname")
        || command.variables.iter().any(|name| is_pod_name_variable(name))
}

fn is_pod_name_variable(name: &str) -> bool {
    let name = name.to_uppercase();
    POD_NAME_VARIABLES.iter().any(|ending| name.ends_with(ending))
}

/// Whether the name of a Service suggests that it is only for reads, as in `redis-replicas`.
fn is_for_readers(service_name: &str) -> bool {
    service_name.split('-').any(suggests_reads)
}

fn suggests_reads(word: &str) -> bool {
    let singular = word.trim_end_matches('s');
    ["read", "reader", "ro"].contains(&singular)
        || ["readonly", "replica", "slave"].iter().any(|ending| singular.ends_with(ending))
}

/// Narrows the Service's selector to the first pod of the StatefulSet.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    // With Sentinels the master moves, and no selector follows it.
    let workload = facts.redis_workload()?;
    if workload.kind() != "StatefulSet" || !facts.roles.sentinels.is_empty() {
        return None;
    }

    let mut services = facts.objects.manifests.of_kind("Service");
    let service = services.find(|service| service.key().to_string() == finding.subject)?;
    // Kubernetes puts the label `statefulset.kubernetes.io/pod-name` on each pod. A JSON pointer
    // writes its slash as `~1`.
    let first_pod = format!("{}-0", workload.name());
    Some(vec![Edit::set(service, "/spec/selector/statefulset.kubernetes.io~1pod-name", first_pod)])
}
