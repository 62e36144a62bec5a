//! A Service leads writers to replicas.

use crate::{
    manifest::{
        Edit, Source,
        roles::{Command, ServicePort},
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "service-selects-replicas",
    title: "A Service leads writers to replicas",
    explanation: "A Service spreads connections over all pods that it selects. Those that reach a \
                  replica get `READONLY`.",
    fix: "Let the Service select only the current master, or let clients find the master through \
          Sentinel.",
    confirm,
    predict,
    check,
    example: Some([
        "spec: {replicas: 3}\ncontainer: {args: [sh, -c, '[ $HOSTNAME = redis-0 ] || set -- \
         --replicaof redis-0.peers 6379; exec redis-server $@']}",
        "spec: {replicas: 3}\nredis.conf: replicaof redis-0.redis 6379",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (name, application) = if let SymptomKind::ReadOnlyService { sample } = context.symptom.kind
    {
        let sample = context.observation.services.get(sample)?;
        (sample.service.as_str(), sample.application.as_deref())
    } else {
        context.refusal("READONLY")?;
        (context.observation.route.service()?, None)
    };
    let why = format!(
        "Service {name} leads to replicas, which answer the writes of {} with READONLY",
        application.unwrap_or("its clients")
    );
    Some(
        context
            .explain(why)
            .about(context.facts.service(name)?, "/spec/selector")
            .roles(context.view()),
    )
}

/// The Services for writers that lead to both the master and its replicas.
fn mixed<'a>(facts: &Facts<'a>) -> impl Iterator<Item = &'a ServicePort> + use<'a> {
    let is_mixed = facts.pods() > 1
        && facts.redis.replicates
        && facts.may_run(&facts.redis.server, reads_pod_name);
    facts
        .redis
        .server
        .services
        .iter()
        .filter(move |service| is_mixed && !service.headless && !is_for_readers(&service.key.name))
}

/// Whether a command can tell the first pod from the others.
pub(super) fn reads_pod_name(command: &Command) -> bool {
    let is_of_pod = |name: &String| {
        ["HOSTNAME", "ORDINAL", "POD_NAME", "POD_INDEX"]
            .iter()
            .any(|end| name.to_uppercase().ends_with(end))
    };
    command.program() == "hostname"
        || command.has_argument("/etc/hostname")
        || command.variables.iter().any(is_of_pod)
}

fn is_for_readers(service: &str) -> bool {
    let mut words = service.split('-').map(|word| word.trim_end_matches('s'));
    words.any(|word| {
        ["read", "reader", "ro"].contains(&word)
            || ["readonly", "replica", "slave"].iter().any(|end| word.ends_with(end))
    })
}

fn explain(facts: &Facts<'_>, service: &ServicePort) -> Option<Explanation> {
    let why = format!(
        "Service {} selects the master and its replicas, which would answer writes with READONLY",
        service.key.name
    );
    Some(facts.warn(why).about(facts.set.get(&service.key)?, "/spec/selector"))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_used = |name: &String| {
        facts
            .roles
            .clients
            .iter()
            .flat_map(|client| &client.addresses)
            .any(|address| address.service.name == *name)
    };
    explain(facts, mixed(facts).find(|service| !facts.is_watched() || is_used(&service.key.name))?)
}

/// Without a client in the files, a run asks the Sentinels. Clients may not, if only Redis has a
/// Service with an address.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let is_only_way = |_: &&ServicePort| {
        let sentinels = facts.sentinels();
        let mut services = sentinels.iter().flat_map(|sentinel| &sentinel.server.services);
        !sentinels.is_empty()
            && services.all(|service| service.headless)
            && facts.usage.connections.is_empty()
            && facts.roles.proxies(facts.set).is_empty()
    };
    let explanation =
        mixed(facts).next().filter(is_only_way).and_then(|service| explain(facts, service));
    Vec::from_iter(explanation.map(|found| {
        found.rests_on(Source::inferred("clients write through it and do not ask the Sentinels"))
    }))
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    // With Sentinels the master moves, and no selector follows it.
    let workload = facts
        .object()
        .filter(|workload| workload.kind() == "StatefulSet" && facts.roles.sentinels.is_empty())?;
    let service = facts
        .set
        .all
        .of_kind("Service")
        .find(|service| service.key().to_string() == finding.subject)?;
    Some(vec![Edit::set(
        service,
        "/spec/selector/statefulset.kubernetes.io~1pod-name",
        format!("{}-0", workload.name()),
    )])
}
