//! Nothing keeps the pods of a replicated Redis apart.

use crate::rules::{Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "replicas-on-one-node",
    explanation: "The scheduler may put the master, its replicas and their Sentinels on one node.",
    fix: "Add a `podAntiAffinity` or `topologySpreadConstraints` on `kubernetes.io/hostname`.",
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npod: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule}]}",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_spread = ["affinity/podAntiAffinity", "topologySpreadConstraints"].iter().any(|field| facts.value(field).is_some());
    let why = "the loss of one node may take the master and its replicas: nothing spreads the pods";
    (facts.is_replicated() && !is_spread).then(|| facts.warn_at("affinity", why))
}
