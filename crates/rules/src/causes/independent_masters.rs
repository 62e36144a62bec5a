//! Rule: masters that do not know each other share a Service or a claim.
//!
//! The observation has one shard for each master, with that master's settings and storage.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Object, roles::Volume};
use redis_conformance_observation::{
    observation::EventObservation,
    persistence::StorageKind,
    view::{ProblemKind, RedisTopology},
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "independent-masters",
    title: "Masters that do not know each other share a {service} or a {claim}",
    explanation: "More `replicas` do not make Redis replicate. Behind one Service each connection \
                  sees other data; on one claim the pods overwrite each other's files.",
    fix: "Set `replicas: 1`, or set up replication with a {claim} for each {pod}. Only the data of \
          one master remains.",
    confirm,
    inspect,
    check,
    bad_and_good_example: Some([
        "spec: {replicas: 3}",
        "spec: {replicas: 3}\nservice: {clusterIP: None}",
    ]),
    ..CauseRule::FALLBACK
};

/// Warns about the independent masters that a test run saw, even if the run lost nothing.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let view = &observation.before.view;
    let workload_key = server.id.workload.to_string();
    let master_count = view.masters().filter(|(member, _)| member.workload == workload_key).count();
    if observation.topology != RedisTopology::Independent || master_count < 2 {
        return Vec::new();
    }
    let Some(risk) = describe_risk(facts, observation) else { return Vec::new() };

    let why = format!("the {master_count} replicas of the workload are independent masters {risk}");
    let place = facts.place_of_workload_field(server, "/spec/replicas");
    vec![
        Explanation::new(server, why)
            .at(place)
            .with_member_states(view)
            .predicted()
            .fix_endangers_data(),
    ]
}

/// Names the claim or the Service that the masters share, with the consequence. Returns `None` if
/// they share neither.
fn describe_risk(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Option<String> {
    let server = &facts.redis.server;
    let has_own_folder =
        facts.workload(server).is_some_and(|workload| has_folder_per_pod(facts, workload.object));
    let has_same_directory = observation
        .shards
        .windows(2)
        .all(|pair| pair[0].persistence.directory == pair[1].persistence.directory);
    if let Volume::Claim { name, .. } = &facts.redis.data.volume
        && has_same_directory
        && !has_own_folder
    {
        let (claim, name) = (facts.words().claim, facts.written_name(name));
        return Some(format!("on {claim} {name}: they may overwrite each other's files"));
    }

    let service = server.services.iter().find(|service| !service.headless)?;
    Some(format!(
        "behind {}: a client may not find what it wrote",
        facts.service_label(&service.key.name)
    ))
}

/// Whether the data volume is mounted with `subPathExpr`, which can give each pod its own folder.
fn has_folder_per_pod(facts: &ManifestFacts<'_>, workload: &Object) -> bool {
    workload.at(&format!("{}/subPathExpr", facts.redis.data.mount)).is_some()
}

/// Predicts independent masters from the manifests alone: several pods behind one Service, without
/// replication, cluster mode or Sentinels.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if facts.pod_count() <= 1 || facts.redis.replicates {
        return None;
    }
    if facts.known_setting_or("cluster-enabled", "no")? != "no" || facts.is_watched_by_sentinels() {
        return None;
    }
    let service = facts.redis.server.services.iter().find(|service| !service.headless)?;

    let why = format!(
        "the {} {}s behind {} do not replicate: a client may not find what it wrote",
        facts.pod_count(),
        facts.words().pod,
        facts.service_label(&service.key.name)
    );
    Some(
        facts
            .blame_redis(why)
            .at(facts.redis_workload()?.place_of("/spec/replicas"))
            .fix_endangers_data(),
    )
}

/// Explains a failure of a test run that independent masters caused.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    explain_split_by_upgrade(context).or_else(|| explain_overwritten_files(context))
}

/// Explains an upgrade that turned one master into several. Clients that reach a new master do not
/// find their data.
fn explain_split_by_upgrade(context: &SymptomContext<'_>) -> Option<Explanation> {
    let master_count = context.observation.masters_split_by_upgrade().len();
    let reached_another_pod = context.shard_with_lost_writes().is_some_and(|shard| {
        shard.read_back.as_ref().is_some_and(|read_back| read_back.pod != shard.pod)
    });
    let explains_symptom =
        reached_another_pod || context.has_problem(&[ProblemKind::SeveralMasters]);
    if master_count == 0 || !explains_symptom {
        return None;
    }

    let why = format!(
        "one master becomes {master_count} independent masters, which do not replicate: a client \
         may not find what it wrote"
    );
    let place = context.facts.place_of_workload_field(context.server(), "/spec/replicas");
    Some(context.explain(why).at(place).fix_endangers_data())
}

/// Explains writes that were lost because several masters wrote to the same files.
fn explain_overwritten_files(context: &SymptomContext<'_>) -> Option<Explanation> {
    let facts = context.facts;
    let shards = &context.observation.shards;
    let has_several_masters =
        context.observation.topology == RedisTopology::Independent && shards.len() > 1;
    let persistence = &context.shard_with_lost_writes()?.persistence;
    if !has_several_masters || persistence.storage != StorageKind::Claim {
        return None;
    }
    let claim = persistence.describe_source(facts.objects.manifests)?;

    let first_persistence = &shards.first()?.persistence;
    // `source` names the claim, and `within` is the path of the data directory in it.
    let share_directory = shards.iter().all(|shard| {
        shard.persistence.source == first_persistence.source
            && shard.persistence.within == first_persistence.within
    });
    if !share_directory
        || !first_persistence.append_only
        || has_folder_per_pod(facts, facts.redis_workload()?)
    {
        return None;
    }

    let why = format!(
        "the {} {}s are independent masters and overwrite each other's files on {claim}",
        shards.len(),
        facts.words().pod
    );
    let place = facts.place_of_workload_field(context.server(), "/spec/replicas");
    Some(context.explain(why).at(place).fix_endangers_data())
}
