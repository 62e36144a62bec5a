//! The Service of a StatefulSet does not exist.

use crate::{
    manifest::Source,
    rules::{Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "no-headless-service",
    title: "No headless Service gives the pods their names",
    explanation: "Replicas and Sentinels find each other by names such as `redis-0.peers`. These \
                  exist only if the Service in `serviceName` does.",
    fix: "Add a Service of that name with `clusterIP: None` and `publishNotReadyAddresses: true`.",
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {serviceName: peers}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {serviceName: redis}",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let object =
        facts.object().filter(|object| object.kind() == "StatefulSet" && facts.is_replicated())?;
    let name = object.str_at("/spec/serviceName")?;
    facts.set.named("Service", object.namespace(), name).is_none().then(|| {
        facts
            .warn(format!("the pods would have no DNS names: there is no Service {name}"))
            .at(object.place_of("/spec/serviceName"))
            .rests_on(Source::inferred("no other manifests have it"))
    })
}
