//! Masters that do not know each other share a Service or a claim.

use crate::{
    manifest::roles::Volume,
    rules::{Facts, Rule, explanation::Explanation},
    survival::{observation::Observation, view::Topology},
};

pub(super) const RULE: Rule = Rule {
    id: "independent-masters",
    explanation: "More `replicas` do not make Redis replicate. Behind one Service each connection sees other data; on one claim the \
        pods overwrite each other's files.",
    fix: "Set `replicas: 1`, or set up replication with a claim for each pod. Only the data of one master remains.",
    inspect,
    ..Rule::UNKNOWN
};

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let masters = observation.before.view.masters().filter(|(member, _)| member.workload == server.id.workload.to_string()).count();
    if observation.topology != Topology::Independent || masters < 2 {
        return Vec::new();
    }
    let own_folder =
        facts.workload(server).is_some_and(|workload| workload.object.at(&format!("{}/subPathExpr", facts.redis.data.mount)).is_some());
    let same_files =
        !own_folder && observation.shards.windows(2).all(|pair| pair[0].persistence.directory == pair[1].persistence.directory);
    let risk = match (&facts.redis.data.volume, server.services.iter().find(|service| !service.headless)) {
        (Volume::Claim { name, .. }, _) if same_files => format!("on claim {name}: they may overwrite each other's files"),
        (_, Some(service)) => format!("behind Service {}: a client may not find what it wrote", service.key.name),
        _ => return Vec::new(),
    };
    let explanation = Explanation::new(server, format!("the {masters} replicas of the workload are independent masters {risk}"));
    vec![explanation.at(facts.workload_field(server, "/spec/replicas")).roles(&observation.before.view).predicted().endangers_data()]
}
