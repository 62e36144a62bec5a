//! The official image ignores the variables of other images.

use crate::rules::{Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "variable-without-effect",
    explanation: "Variables such as `REDIS_PASSWORD` configure Bitnami's image. The official image ignores them unless a command or \
        script passes them on.",
    fix: "Pass the value as an argument of `redis-server`, or remove the variable.",
    predict,
    example: Some([
        "container: {env: [{name: REDIS_PASSWORD, value: example}]}",
        "container: {env: [{name: REDIS_PASSWORD, value: example}], args: [--requirepass, $(REDIS_PASSWORD)]}",
    ]),
    ..Rule::UNKNOWN
};

/// Variables without their prefix, each with the setting that it is meant to make.
const VARIABLES: &[(&str, &str)] = &[
    ("PASSWORD", "requirepass"),
    ("MASTER_PASSWORD", "masterauth"),
    ("REPLICATION_MODE", "replicaof"),
    ("AOF_ENABLED", "appendonly"),
    ("APPENDONLY", "appendonly"),
    ("MAXMEMORY", "maxmemory"),
    ("MAXMEMORY_POLICY", "maxmemory-policy"),
    ("PORT_NUMBER", "port"),
];

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let is_official = server.id.image.is_official();
    let Some(container) = facts.container(server).filter(|_| is_official && facts.redis.hidden_start.is_none()) else { return Vec::new() };
    let has_users = server.config.setting("aclfile").or_else(|| server.config.setting("user")).is_some();
    facts
        .set
        .environment(&container)
        .into_iter()
        .filter_map(|variable| {
            let name = &variable.name;
            let suffix = name.strip_prefix("REDIS_").or_else(|| name.strip_prefix("VALKEY_"))?;
            let &(_, setting) = VARIABLES.iter().find(|(known, _)| *known == suffix)?;
            let is_default = matches!(variable.value.as_deref(), Some("" | "no" | "master" | "6379"));
            let is_set = server.config.setting(setting).is_some()
                || server.config.unknown(setting).is_some()
                || setting == "requirepass" && has_users;
            if is_default || is_set || facts.mention(server, &[&name.to_lowercase()]).is_some() {
                return None;
            }
            // The line of the value may hold a password, and a report shows the line.
            let entry = container.items("env").find(|(_, entry)| entry["name"] == name.as_str());
            let place = entry
                .map(|(pointer, _)| container.workload.object.place_of(&format!("{pointer}/name")))
                .or_else(|| facts.field(server, "envFrom"));
            let why = format!("Redis may run without {setting}: the official image ignores {name}, and no command or script refers to it");
            let first = if setting == "appendonly" { " Run `CONFIG SET appendonly yes` first." } else { "" };
            let explanation = Explanation::new(server, why).at(place).fix(format!("Pass `--{setting}` to `redis-server`.{first}"));
            Some(Explanation { endangers_data: !matches!(setting, "requirepass" | "masterauth" | "port"), ..explanation })
        })
        .collect()
}
