//! A Service leads writers to replicas.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "service-selects-replicas",
    explanation: "A Service spreads connections over all pods that it selects. Those that reach a replica get `READONLY`.",
    fix: "Let the Service select only the current master, or let clients find the master through Sentinel.",
    confirm,
    check,
    example: Some([
        "spec: {replicas: 3}\ncontainer: {args: [sh, -c, '[ $HOSTNAME = redis-0 ] || set -- --replicaof redis-0.peers 6379; exec redis-server $@']}",
        "spec: {replicas: 3}\nredis.conf: replicaof redis-0.redis 6379",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (name, application) = if let SymptomKind::ReadOnlyService { sample } = context.symptom.kind {
        let sample = context.observation.services.get(sample)?;
        (sample.service.as_str(), sample.application.as_deref())
    } else {
        context.refusal("READONLY")?;
        (context.observation.route.service()?, None)
    };
    let why =
        format!("Service {name} leads to replicas, which answer the writes of {} with READONLY", application.unwrap_or("its clients"));
    Some(context.explain(why).about(context.facts.service(name)?, "/spec/selector").roles(context.view()))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_mixed = facts.pods() > 1 && facts.redis.replicates && facts.mention(&facts.redis.server, &["hostname", "ordinal"]).is_some();
    let is_used =
        |name: &String| facts.roles.clients.iter().flat_map(|client| &client.addresses).any(|address| address.service.name == *name);
    let is_for_writers = |name: &String| !["read", "replica", "slave"].iter().any(|word| name.contains(word));
    let mut services =
        facts.redis.server.services.iter().filter(|service| is_mixed && !service.headless && is_for_writers(&service.key.name));
    let service = services.find(|service| facts.sentinels().is_empty() || is_used(&service.key.name))?;
    let why = format!("Service {} selects the master and its replicas, which would answer writes with READONLY", service.key.name);
    Some(facts.warn(why).about(facts.set.get(&service.key)?, "/spec/selector"))
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    // With Sentinels the master moves, and no selector follows it.
    let workload = facts.object().filter(|workload| workload.kind() == "StatefulSet" && facts.roles.sentinels.is_empty())?;
    let service = facts.set.all.of_kind("Service").find(|service| service.key().to_string() == finding.subject)?;
    Some(vec![Edit::set(service, "/spec/selector/statefulset.kubernetes.io~1pod-name", format!("{}-0", workload.name()))])
}
