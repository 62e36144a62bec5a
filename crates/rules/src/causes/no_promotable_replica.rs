//! Rule: the Sentinels find no replica to promote.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::wordings::Logged;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "no-promotable-replica",
    title: "The Sentinels find no replica to promote",
    explanation: "Sentinel promotes only a replica that it reaches and whose `replica-priority` \
                  is not 0.",
    fix: "Keep a replica on another node than the master, and let it announce an address that the \
          Sentinels reach.",
    confirm,
    check,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: replica-priority 0",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: replica-priority 10",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a test run in which no replica took over from the failed master, if the Sentinels had
/// no suitable one.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let view = context.view();
    let has_sentinel_report = view.monitors().next().is_some();
    if !has_sentinel_report || !context.is_not_promoted() {
        return None;
    }

    let log_line = context.observation.logged(Logged::NoGoodReplica);
    let explanation = if let Some((replica, _)) = view.replicas().next()
        && view.replicas().all(|(_, redis)| redis.never_promoted)
    {
        let server = context.facts.server_of(replica);
        let place = ManifestFacts::place_of_setting(server, "replica-priority").or_else(|| {
            context.facts.line_mentioning(server, &["replica-priority", "slave-priority"])
        });
        Explanation::new(server, "every replica has replica-priority 0")
            .at(place)
            .fix("Set `replica-priority` above 0.")
    } else if view.monitors().any(|(_, monitor)| view.reports_replica_as_master(monitor)) {
        // The Sentinels did choose a Redis, but it has not stayed master. So the cause is not a
        // lack of replicas.
        return None;
    } else if view.monitors().all(|(_, monitor)| monitor.reachable_replicas.is_empty()) {
        context
            .explain("the Sentinels reach no replica")
            .at(context.place_of_setting("replica-announce-ip"))
    } else if log_line.is_some() {
        context.explain("the Sentinels found no replica fit for promotion")
    } else {
        return None;
    };
    Some(explanation.quote(log_line).with_member_states(view))
}

/// Predicts from the manifests alone that the Sentinels promote no replica.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.is_watched_by_sentinels() || facts.known_setting_or("replica-priority", "100")? != "0"
    {
        return None;
    }
    let why = "the Sentinels would never promote these replicas: replica-priority is 0";
    Some(facts.blame_setting("replica-priority", why))
}

/// Sets the priority back to the default of Redis.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.set_redis_setting("replica-priority", "100")
}
