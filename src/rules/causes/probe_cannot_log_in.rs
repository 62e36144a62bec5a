//! A probe or a healthcheck has another password than Redis.

use crate::{
    manifest::roles::Command,
    rules::{Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "probe-cannot-log-in",
    title: "A health check cannot log in to Redis",
    explanation: "`redis-cli ping` prints `NOAUTH` and exits with 0. A probe or healthcheck that \
                  cannot log in passes in any state of Redis, or never if it waits for `PONG`.",
    fix: "Give it the password of Redis in `REDISCLI_AUTH`, and let it pass only on `PONG`: \
          `redis-cli ping | grep -q PONG`.",
    predict,
    example: Some([
        "redis.conf: requirepass example\ncontainer: {readinessProbe: {exec: {command: \
         [redis-cli, -a, other, ping]}}}",
        "redis.conf: requirepass example\ncontainer: {readinessProbe: {exec: {command: \
         [redis-cli, -a, example, ping]}}}",
    ]),
    ..Rule::UNKNOWN
};

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let has_users =
        ["user", "aclfile"].iter().any(|name| facts.redis.server.config.setting(name).is_some());
    if has_users || facts.redis.password.is_none() {
        return Vec::new();
    }
    let password = facts.known("requirepass", "");
    ["readinessProbe", "livenessProbe", "startupProbe"]
        .into_iter()
        .filter_map(|probe| explain(facts, probe, password))
        .take(1)
        .collect()
}

fn explain(facts: &Facts<'_>, probe: &str, password: Option<&str>) -> Option<Explanation> {
    let needs_pong = facts.needs_pong(probe)?;
    let commands = facts.probe_commands(probe);
    let has_shell = commands.first()?.is_followed;
    let arguments = commands.iter().find(|command| command.is_redis_cli())?.arguments();
    let given = arguments
        .iter()
        .map(String::as_str)
        .skip_while(|word| !["-a", "--pass"].contains(word))
        .nth(1);
    let has_variable = facts
        .set
        .environment(&facts.container(&facts.redis.server)?)
        .iter()
        .any(|variable| variable.name.ends_with("CLI_AUTH"));
    let is_compose = facts.is_compose(&facts.redis.server);
    let unfilled = given
        .filter(|given| Some(*given) != password)
        .and_then(|given| unfilled(facts, given, has_shell));
    let what = match given {
        _ if let Some(what) = &unfilled => what.as_str(),
        _ if password.is_none_or(|password| {
            commands.iter().any(|command| may_log_in(command, password))
        }) =>
        {
            return None;
        }
        Some(_) => "another password than Redis",
        // A probe that only shows that the process runs is common, and harmless unless something
        // waits for it.
        None if !has_variable && is_compose && facts.object()?.is_awaited() => "no password",
        None => return None,
    };
    let name = if is_compose { "healthcheck" } else { probe };
    let effect = if needs_pong { "never passes" } else { "passes whatever state Redis is in" };
    Some(facts.warn_at(probe, format!("the {name} gets NOAUTH and {effect}: it has {what}")))
}

/// Whether a command has the password, an unknown value, a URL with a login, or another way to log
/// in.
fn may_log_in(command: &Command, password: &str) -> bool {
    let has_login =
        |word: &String| word == password || word.contains(['$', '@']) || word.contains("CLI_AUTH=");
    command.is_given("AUTH") || command.arguments().iter().any(has_login)
}

/// What a probe has in place of the password, if that is a variable of the container which nothing
/// fills in.
fn unfilled(facts: &Facts<'_>, word: &str, has_shell: bool) -> Option<String> {
    let (container, name) = (
        facts.container(&facts.redis.server)?,
        word.strip_prefix('$')?.trim_matches(['$', '{', '}', '(', ')']),
    );
    facts.set.environment(&container).iter().find(|variable| variable.name == name)?;
    if !word.starts_with("$(") {
        return (!has_shell).then(|| format!("the variable {name} and no shell that fills it in"));
    }
    let is_literal = container
        .items("env")
        .any(|(_, variable)| variable["name"] == name && variable["value"].is_string());
    (!is_literal).then(|| {
        format!(
            "the variable {name}, and in a probe Kubernetes fills in only variables with a \
             literal value"
        )
    })
}
