//! Masters that do not know each other share a Service or a claim.

use crate::{
    manifest::roles::Volume,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        observation::Observation,
        persistence::Storage,
        view::{ProblemKind, Topology},
    },
};

pub(super) const RULE: Rule = Rule {
    id: "independent-masters",
    title: "Masters that do not know each other share a Service or a claim",
    explanation: "More `replicas` do not make Redis replicate. Behind one Service each connection \
                  sees other data; on one claim the pods overwrite each other's files.",
    fix: "Set `replicas: 1`, or set up replication with a claim for each pod. Only the data of \
          one master remains.",
    confirm,
    inspect,
    check,
    example: Some(["spec: {replicas: 3}", "spec: {replicas: 3}\nservice: {clusterIP: None}"]),
    ..Rule::UNKNOWN
};

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let masters = observation
        .before
        .view
        .masters()
        .filter(|(member, _)| member.workload == server.id.workload.to_string())
        .count();
    if observation.topology != Topology::Independent || masters < 2 {
        return Vec::new();
    }
    let own_folder = facts.workload(server).is_some_and(|workload| {
        workload.object.at(&format!("{}/subPathExpr", facts.redis.data.mount)).is_some()
    });
    let same_files = !own_folder
        && observation
            .shards
            .windows(2)
            .all(|pair| pair[0].persistence.directory == pair[1].persistence.directory);
    let risk = match (
        &facts.redis.data.volume,
        server.services.iter().find(|service| !service.headless),
    ) {
        (Volume::Claim { name, .. }, _) if same_files => {
            format!("on claim {name}: they may overwrite each other's files")
        }
        (_, Some(service)) => {
            format!("behind Service {}: a client may not find what it wrote", service.key.name)
        }
        _ => return Vec::new(),
    };
    let explanation = Explanation::new(
        server,
        format!("the {masters} replicas of the workload are independent masters {risk}"),
    );
    vec![
        explanation
            .at(facts.workload_field(server, "/spec/replicas"))
            .roles(&observation.before.view)
            .predicted()
            .endangers_data(),
    ]
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_split = facts.pods() > 1
        && !facts.redis.replicates
        && facts.known("cluster-enabled", "no")? == "no"
        && !facts.is_watched();
    let service =
        facts.redis.server.services.iter().find(|service| is_split && !service.headless)?;
    let why = format!(
        "the {} pods behind Service {} do not replicate: a client may not find what it wrote",
        facts.pods(),
        service.key.name
    );
    Some(facts.warn(why).at(facts.object()?.place_of("/spec/replicas")).endangers_data())
}

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    split_by_upgrade(context).or_else(|| overwritten_files(context))
}

/// An upgrade made several masters of one. Clients that reach a new one miss their data.
fn split_by_upgrade(context: &Context<'_>) -> Option<Explanation> {
    let masters = context.observation.masters_split_by_upgrade().len();
    let reached_another = context
        .shard()
        .is_some_and(|shard| shard.read_back.as_ref().is_some_and(|read| read.pod != shard.pod));
    if masters == 0 || !(reached_another || context.is(&[ProblemKind::SeveralMasters])) {
        return None;
    }
    let why = format!(
        "one master becomes {masters} independent masters, which do not replicate: a client may \
         not find what it wrote"
    );
    Some(
        context
            .explain(why)
            .at(context.facts.workload_field(context.server(), "/spec/replicas"))
            .endangers_data(),
    )
}

/// Several masters wrote to the same files, and one of them lost its writes.
fn overwritten_files(context: &Context<'_>) -> Option<Explanation> {
    let source = context
        .shard()
        .filter(|shard| shard.persistence.storage == Storage::Claim)?
        .persistence
        .source
        .as_ref()?;
    let (facts, shards) = (context.facts, &context.observation.shards);
    let first = &shards
        .first()
        .filter(|_| context.observation.topology == Topology::Independent)?
        .persistence;
    let is_shared = shards.iter().all(|shard| {
        (&shard.persistence.source, &shard.persistence.within) == (&first.source, &first.within)
    });
    let has_own_folder =
        facts.object()?.at(&format!("{}/subPathExpr", facts.redis.data.mount)).is_some();
    let why = format!(
        "the {} pods are independent masters and overwrite each other's files on {source}",
        shards.len()
    );
    (is_shared && !has_own_folder && first.append_only && shards.len() > 1).then(|| {
        context
            .explain(why)
            .at(facts.workload_field(context.server(), "/spec/replicas"))
            .endangers_data()
    })
}
