//! Rule: the scheduler may put all pods of a replicated Redis on one node.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::selector;

pub(crate) const RULE: CauseRule = CauseRule {
    id: "replicas-on-one-node",
    title: "Nothing keeps the pods of a replicated Redis apart",
    explanation: "The scheduler may put the master, its replicas and their Sentinels on one node.",
    fix: "Add a `podAntiAffinity` or `topologySpreadConstraints` on `kubernetes.io/hostname` that \
          selects the Redis pods.",
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npod: {topologySpreadConstraints: \
         [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, \
         labelSelector: {matchLabels: {app: redis}}}]}",
    ]),
    ..CauseRule::FALLBACK
};

/// Warns if Redis has replicas, and its pod template has no rule that spreads the pods over nodes.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let workload = facts.workload(&facts.redis.server)?;
    let is_spread = workload.object.at(workload.template).is_some_and(selector::spreads_its_pods);
    if !facts.is_replicated() || is_spread || facts.is_cluster_without_replicas() {
        return None;
    }

    let why = "the loss of one node may take the master and its replicas: nothing spreads the pods";
    Some(facts.blame_field("affinity", why))
}
