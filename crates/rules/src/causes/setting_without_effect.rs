//! Rule: Redis runs with a different value for a setting than the manifests declare.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    roles,
    roles::{Server, Setting},
};
use redis_conformance_observation::observation::EventObservation;
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::SETTING_WITHOUT_EFFECT,
    title: "Redis runs with another value than the {manifests} declare",
    explanation: "A later line, an argument or a `CONFIG SET` overrides a setting for \
                  persistence, memory or replication. Or a start script keeps the config file \
                  of an earlier version.",
    fix: "Keep one value for the setting.",
    inspect,
    ..CauseRule::FALLBACK
};

/// The settings to compare. Each has one value, which is a keyword or a number and never a secret.
const COMPARED_SETTINGS: &[&str] = &[
    "appendonly",
    "appendfsync",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "cluster-enabled",
    "stop-writes-on-bgsave-error",
];

/// Compares the running configuration of each master with the manifests.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let mut explanations = Vec::new();
    for (shard, server) in facts.masters(observation) {
        // A start script may hold lines that are meant for other pods.
        if has_unknown_start(facts, server) {
            continue;
        }

        for &name in COMPARED_SETTINGS {
            if let Some(actual) = shard.config.get(name)
                && let Some(setting) = find_ineffective_line(facts, server, name, actual)
            {
                explanations.push(explain(server, name, setting, actual));
            }
        }
    }
    explanations
}

/// Whether the image or a script decides part of the server's configuration.
fn has_unknown_start(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let all_redis = &facts.roles.redis;
    all_redis.iter().any(|redis| redis.server.id == server.id && redis.hidden_start.is_some())
}

/// Returns the last line that declares a different value for the setting than Redis runs with.
fn find_ineffective_line<'s>(
    facts: &ManifestFacts<'_>,
    server: &'s Server,
    name: &str,
    actual: &str,
) -> Option<&'s Setting> {
    for setting in server.config.settings(name).iter().rev() {
        // A setting is `open` if only the running container knows a part of its value.
        let is_known = !setting.open;
        if !is_known || is_image_default(facts, server, setting) {
            continue;
        }

        // Overriding the defaults of a stock redis.conf is deliberate.
        let declared = normalize(&setting.values.join(" "));
        let is_stock_value = matches!(declared.as_str(), "no" | "0" | "everysec" | "noeviction")
            || name == "stop-writes-on-bgsave-error";
        let is_overridden_on_purpose =
            is_stock_value && server.config.setting(name) != Some(setting);
        if declared != normalize(actual) && !is_overridden_on_purpose {
            return Some(setting);
        }
    }
    None
}

/// Whether the setting comes from the image. It then has the location of the container or of its
/// `image` field.
fn is_image_default(facts: &ManifestFacts<'_>, server: &Server, setting: &Setting) -> bool {
    setting.place == server.id.place
        || Some(&setting.place) == facts.place_of_field(server, "image").as_ref()
}

/// Makes values comparable: a size such as `1gb` becomes bytes, and a keyword lower case.
fn normalize(value: &str) -> String {
    match roles::bytes(value) {
        Some(bytes) => bytes.to_string(),
        None => value.to_lowercase(),
    }
}

fn explain(server: &Server, name: &str, setting: &Setting, actual: &str) -> Explanation {
    let declared = setting.values.join(" ");
    let why = format!("`{name} {declared}` has no effect: Redis runs with `{name} {actual}`");
    let explanation = Explanation::new(server, why).at(setting.place.clone()).fix_endangers_data();

    if name == "appendonly" && actual == "no" {
        let fix = "Run `CONFIG SET appendonly yes` first. Then remove what overrides the setting.";
        return explanation.fix(fix);
    }
    explanation
}
