//! Rule: Redis 8.12 refuses to start as a node of a Cluster whose bus has no TLS.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_base::image::PROTECTED_BUS_SETTING;
use redis_conformance_observation::wordings::Logged;

pub(super) const RULE: CauseRule = CauseRule {
    id: "cluster-bus-unprotected",
    title: "Redis 8.12 refuses a Cluster whose bus has no TLS",
    category: Category::Start,
    explanation: "From 8.12 on, Redis does not start with `cluster-enabled yes` unless its bus \
                  has TLS or is declared safe. The tags `8` and `latest` get that version at \
                  their next pull.",
    fix: "Set `tls-cluster yes`. If only trusted hosts reach the bus port, set \
          `cluster-bus-port-protected-mode no` instead.",
    confirm,
    predict,
    bad_and_good_example: Some([
        "redis.conf: cluster-enabled yes\ncontainer: {image: redis:8.12}",
        "redis.conf: cluster-enabled yes\ncontainer: {image: redis:8.10}",
    ]),
    ..CauseRule::FALLBACK
};

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash =
        super::container_does_not_start::explain_logged_crash(context, Logged::UnprotectedBus)?;
    Some(crash.at(context.server().place_of_setting("cluster-enabled")))
}

fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    // A part of the start that the manifests do not show may set either of these.
    let are_settings_known = ["tls-cluster", PROTECTED_BUS_SETTING]
        .iter()
        .all(|name| facts.known_setting_or(name, "").is_some());
    if !are_settings_known || !server.has_refused_cluster_bus() {
        return Vec::new();
    }

    let why = format!(
        "Redis would not start after a pull of {}: it has `cluster-enabled yes` without \
         `tls-cluster yes`",
        server.id.image
    );
    vec![facts.blame_redis(why).at(server.place_of_setting("cluster-enabled"))]
}
