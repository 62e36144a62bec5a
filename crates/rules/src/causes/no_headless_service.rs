//! Rule: the Service that a StatefulSet names in `serviceName` does not exist.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::FactSource;

pub(super) const RULE: CauseRule = CauseRule {
    id: "no-headless-service",
    title: "No headless Service gives the pods their names",
    explanation: "Replicas and Sentinels find each other by names such as `redis-0.peers`. These \
                  exist only if the Service in `serviceName` does.",
    fix: "Add a Service of that name with `clusterIP: None` and `publishNotReadyAddresses: true`.",
    check,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {serviceName: peers}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {serviceName: redis}",
    ]),
    ..CauseRule::FALLBACK
};

/// Reports the missing Service for a replicated Redis. The finding says that it assumes that no
/// other manifests define the Service.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let workload = facts.redis_workload()?;
    if workload.kind() != "StatefulSet" || !facts.is_replicated() {
        return None;
    }
    let service_name = workload.str_at("/spec/serviceName")?;
    if facts.objects.named("Service", workload.namespace(), service_name).is_some() {
        return None;
    }

    let why = format!("the pods would have no DNS names: there is no Service {service_name}");
    let place = workload.place_of("/spec/serviceName");
    Some(
        facts
            .blame_redis(why)
            .at(place)
            .with_fact_source(FactSource::inferred("no other manifests have it")),
    )
}
