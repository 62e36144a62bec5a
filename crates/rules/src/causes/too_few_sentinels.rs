//! Rule: there are fewer than three Sentinels, so the loss of one prevents a failover.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "too-few-sentinels",
    title: "There are fewer than three Sentinels",
    explanation: "A failover needs a majority of all Sentinels. With one or two, the majority is \
                  all of them.",
    fix: "Run three Sentinels on different nodes.",
    check,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {replicas: 2}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    ..CauseRule::FALLBACK
};

/// Warns if the manifests ask for fewer than three Sentinel pods in total. Says nothing if the
/// number of pods of a Sentinel workload is unknown.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let sentinels = facts.sentinels();
    let sentinel_count =
        sentinels.iter().map(|sentinel| sentinel.server.replicas).sum::<Option<u64>>()?;
    if sentinel_count >= 3 {
        return None;
    }

    let server = &sentinels.first()?.server;
    let message = format!(
        "the loss of one Sentinel would prevent a failover: the number of Sentinels is \
         {sentinel_count}"
    );
    Some(
        Explanation::new(server, message)
            .at(facts.place_of_workload_field(server, "/spec/replicas")),
    )
}
