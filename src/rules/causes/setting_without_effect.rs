//! Redis runs with another value than the manifests declare.

use crate::{
    manifest::roles,
    rules::{Facts, Rule, explanation::Explanation},
    survival::observation::Observation,
};

pub(super) const RULE: Rule = Rule {
    id: "setting-without-effect",
    title: "Redis runs with another value than the manifests declare",
    explanation: "A later line, an argument or a `CONFIG SET` overrides a setting for \
                  persistence, memory or replication.",
    fix: "Keep one value for the setting.",
    inspect,
    ..Rule::UNKNOWN
};

/// Settings with one value, which is a keyword or a number and no secret.
const COMPARED: &[&str] = &[
    "appendonly",
    "appendfsync",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "cluster-enabled",
    "stop-writes-on-bgsave-error",
];

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let normal = |value: &str| {
        roles::bytes(value).map_or_else(|| value.to_lowercase(), |bytes| bytes.to_string())
    };
    let mut found = Vec::new();
    for (shard, server) in facts.masters(observation) {
        // A script may hold lines for other pods.
        if facts
            .roles
            .redis
            .iter()
            .any(|redis| redis.server.id == server.id && redis.hidden_start.is_some())
        {
            continue;
        }
        found.extend(COMPARED.iter().filter_map(|&name| {
            let actual = shard.config.get(name)?;
            // The defaults of an image have the container's line.
            let mut declared = server.config.settings(name).iter().filter(|setting| {
                !setting.open
                    && setting.place != server.id.place
                    && Some(&setting.place) != facts.field(server, "image").as_ref()
            });
            let setting = declared.rfind(|setting| {
                let value = normal(&setting.values.join(" "));
                // Overriding the defaults of a stock redis.conf is deliberate.
                let is_stock = matches!(value.as_str(), "no" | "0" | "everysec" | "noeviction")
                    || name == "stop-writes-on-bgsave-error";
                value != normal(actual)
                    && (!is_stock || server.config.setting(name) == Some(*setting))
            })?;
            let why = format!(
                "`{name} {}` has no effect: Redis runs with `{name} {actual}`",
                setting.values.join(" ")
            );
            let explanation =
                Explanation::new(server, why).at(setting.place.clone()).endangers_data();
            Some(if name == "appendonly" && actual == "no" {
                explanation.fix(
                    "Run `CONFIG SET appendonly yes` first. Then remove what overrides the \
                     setting.",
                )
            } else {
                explanation
            })
        }));
    }
    found
}
