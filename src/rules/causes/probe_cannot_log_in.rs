//! A probe or a healthcheck has another password than Redis.

use crate::rules::{Facts, Rule, explanation::Explanation};
use serde_json::Value;

pub(super) const RULE: Rule = Rule {
    id: "probe-cannot-log-in",
    explanation: "`redis-cli ping` prints `NOAUTH` and exits with 0. A probe or healthcheck that cannot log in passes in any state of \
        Redis, or never if it waits for `PONG`.",
    fix: "Give it the password of Redis in `REDISCLI_AUTH`, and let it pass only on `PONG`: `redis-cli ping | grep -q PONG`.",
    predict,
    example: Some([
        "redis.conf: requirepass example\ncontainer: {readinessProbe: {exec: {command: [redis-cli, -a, other, ping]}}}",
        "redis.conf: requirepass example\ncontainer: {readinessProbe: {exec: {command: [redis-cli, -a, example, ping]}}}",
    ]),
    ..Rule::UNKNOWN
};

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let has_users = ["user", "aclfile"].iter().any(|name| facts.redis.server.config.setting(name).is_some());
    let Some(password) = facts.known("requirepass", "").filter(|password| !password.is_empty() && !has_users) else { return Vec::new() };
    ["readinessProbe", "livenessProbe", "startupProbe"].into_iter().filter_map(|probe| explain(facts, probe, password)).take(1).collect()
}

fn explain(facts: &Facts<'_>, probe: &str, password: &str) -> Option<Explanation> {
    let (needs_pong, command) = (facts.needs_pong(probe)?, facts.value(probe)?["exec"]["command"].as_array()?);
    let command = command.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
    let mut words = command.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let given = words.find(|word| ["-a", "--pass"].contains(word)).and_then(|_| words.next());
    let has_variable =
        facts.set.environment(&facts.container(&facts.redis.server)?).iter().any(|variable| variable.name.ends_with("CLI_AUTH"));
    let is_compose = facts.is_compose(&facts.redis.server);
    let what = match given {
        _ if command.contains(['$', '@']) || command.contains(password) || command.contains("AUTH") => return None,
        Some(_) => "another password than Redis",
        // A probe that only shows that the process runs is common, and harmless unless something waits for it.
        None if !has_variable && is_compose && facts.object()?.is_awaited() => "no password",
        None => return None,
    };
    let name = if is_compose { "healthcheck" } else { probe };
    let effect = if needs_pong { "never passes" } else { "passes whatever state Redis is in" };
    Some(facts.warn_at(probe, format!("the {name} gets NOAUTH and {effect}: it has {what}")))
}
