//! The exporter has no password for its Redis.

use crate::{
    manifest::roles::{Command, Script, Variable},
    rules::{Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "exporter-cannot-log-in",
    title: "The exporter cannot log in to Redis",
    explanation: "An exporter that cannot log in still serves metrics, but none of Redis. Alerts \
                  on memory and replication never fire.",
    fix: "Give the exporter `REDIS_PASSWORD` from the Secret that Redis uses.",
    check,
    example: Some([
        "sidecar: {name: exporter, image: oliver006/redis_exporter:v1.81.0}\nredis.conf: \
         requirepass example",
        "sidecar: {name: exporter, image: oliver006/redis_exporter:v1.81.0, env: [{name: \
         REDIS_PASSWORD, value: example}]}\nredis.conf: requirepass example",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    facts.redis.password.as_ref()?;
    let exporter = facts
        .roles
        .exporters
        .iter()
        .find(|exporter| exporter.id.workload == facts.redis.server.id.workload)?;
    let container = facts
        .workload(&facts.redis.server)?
        .containers()
        .find(|container| container.pointer == exporter.id.pointer)?;
    let has_login = container.items("envFrom").next().is_some()
        || facts.set.environment(&container).iter().any(may_hold_login)
        || Script::up_to(facts.set, &container).last()?.at_start().any(may_pass_login);
    (!has_login).then(|| {
        facts
            .warn(
                "the exporter would report redis_up 0: Redis has a password, and the exporter \
                 gets none",
            )
            .at(exporter.id.place.clone())
    })
}

fn may_hold_login(variable: &Variable) -> bool {
    let may_be_in_address = variable.name == "REDIS_ADDR"
        && variable.value.as_ref().is_none_or(|address| address.contains('@'));
    may_be_in_address || is_password_option(&variable.name)
}

fn may_pass_login(command: &Command) -> bool {
    let is_unread = !command.is_followed && command.program().ends_with("sh");
    is_unread
        || command.words.iter().any(|word| {
            word.contains(['@', '$']) || word.split('=').next().is_some_and(is_password_option)
        })
}

/// `REDIS_PASSWORD`, `--redis.password-file` and the like.
fn is_password_option(name: &str) -> bool {
    name.split(['_', '.', '-']).any(|word| word.eq_ignore_ascii_case("password"))
}
