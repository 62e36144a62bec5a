//! Rule: there are fewer than three Sentinels, so the loss of one prevents a failover.

use crate::rules::{CauseRule, ManifestFacts, explanation::Explanation};

pub(in crate::rules) const RULE: CauseRule = CauseRule {
    id: "too-few-sentinels",
    title: "There are fewer than three Sentinels",
    explanation: "A failover needs a majority of all Sentinels. With one or two, the majority is \
                  all of them.",
    fix: "Run three Sentinels on different nodes.",
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {replicas: 2}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    ..CauseRule::UNKNOWN
};

fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let sentinels = facts.sentinels();
    let total = sentinels.iter().map(|sentinel| sentinel.server.replicas).sum::<Option<u64>>()?;
    if total >= 3 {
        return None;
    }

    let server = &sentinels.first()?.server;
    let why = format!(
        "the loss of one Sentinel would prevent a failover: the number of Sentinels is {total}"
    );
    Some(Explanation::new(server, why).at(facts.workload_field(server, "/spec/replicas")))
}
