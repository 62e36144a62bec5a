//! Rule: Redis requires a password, and the metrics exporter in its pod has none.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::roles::{Script, ScriptCommand, Variable};

pub(super) const RULE: CauseRule = CauseRule {
    id: "exporter-cannot-log-in",
    title: "The exporter cannot log in to Redis",
    explanation: "An exporter that cannot log in still serves metrics, but none of Redis. Alerts \
                  on memory and replication never fire.",
    fix: "Give the exporter `REDIS_PASSWORD` from the Secret that Redis uses.",
    check,
    bad_and_good_example: Some([
        "sidecar: {name: exporter, image: oliver006/redis_exporter:v1.81.0}\nredis.conf: \
         requirepass example",
        "sidecar: {name: exporter, image: oliver006/redis_exporter:v1.81.0, env: [{name: \
         REDIS_PASSWORD, value: example}]}\nredis.conf: requirepass example",
    ]),
    ..CauseRule::FALLBACK
};

/// Predicts the failed login from the manifests alone. Reports nothing if a variable or an argument
/// may give the exporter a password.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    facts.redis.password.as_ref()?;
    let server = &facts.redis.server;
    let exporters = &facts.roles.exporters;
    let exporter = exporters.iter().find(|exporter| exporter.id.workload == server.id.workload)?;
    let workload = facts.workload(server)?;
    let container =
        workload.containers().find(|container| container.pointer == exporter.id.pointer)?;

    let has_env_from = container.items("envFrom").next().is_some();
    if has_env_from || facts.objects.environment(&container).iter().any(may_hold_password) {
        return None;
    }
    let scripts = Script::read_up_to(facts.objects, &container);
    // The scripts of the init containers come first.
    let exporter_script = scripts.last()?;
    if exporter_script.at_start().any(may_pass_password) {
        return None;
    }

    let why = "the exporter would report redis_up 0: Redis has a password, and the exporter gets \
               none";
    Some(facts.blame_redis(why).at(exporter.id.place.clone()))
}

fn may_hold_password(variable: &Variable) -> bool {
    // An address may have the form `redis://user:password@host`.
    let may_be_in_address = variable.name == "REDIS_ADDR"
        && variable.value.as_ref().is_none_or(|address| address.contains('@'));
    may_be_in_address || is_password_option(&variable.name)
}

/// Whether the command has an argument that may be a password, or runs a script that we cannot
/// read.
fn may_pass_password(command: &ScriptCommand) -> bool {
    let is_unread_script = !command.calls_recorded_script && command.program().ends_with("sh");
    is_unread_script || command.words.iter().any(|word| may_be_password_argument(word))
}

/// Whether the word is an address with a login, has an unknown variable, or is a password option.
fn may_be_password_argument(word: &str) -> bool {
    word.contains(['@', '$']) || word.split('=').next().is_some_and(is_password_option)
}

/// Whether this is a name such as `REDIS_PASSWORD` or `--redis.password-file`.
fn is_password_option(name: &str) -> bool {
    name.split(['_', '.', '-']).any(|word| word.eq_ignore_ascii_case("password"))
}
