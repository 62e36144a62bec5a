//! Rule: a line break in a script cuts the options off a command of Redis.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_base::products;
use redis_conformance_manifest::{
    Container, FactSource,
    roles::{Script, ScriptCommand},
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "line-break-ends-command",
    title: "A line break cuts the options off a command",
    explanation: "A shell ends a command at a line break. YAML keeps the breaks of a `|` block, \
                  and those around the lines of a `>` block that are indented further than its \
                  first.",
    fix: "Put the command on one line.",
    predict,
    check,
    bad_and_good_example: Some([
        r#"container: {args: [sh, -c, "exec redis-server /conf/redis.conf\n  --requirepass example"]}"#,
        r#"container: {args: [sh, -c, "exec redis-server /conf/redis.conf \\\n  --requirepass example"]}"#,
    ]),
    ..CauseRule::FALLBACK
};

/// The settings that can lose existing data when they first take effect.
const DATA_SETTINGS: [&str; 10] = [
    "appenddirname",
    "appendfilename",
    "appendonly",
    "cluster-enabled",
    "dbfilename",
    "dir",
    "maxmemory",
    "replicaof",
    "save",
    "slaveof",
];
/// Replaces the rule's usual fix if one of [`DATA_SETTINGS`] is cut off.
const FIX_WITH_DATA_CAUTIONS: &str = "Put the command on one line. If that turns on `appendonly`, run \
                           `CONFIG SET appendonly yes` first; if it changes `dir` or a file name, \
                           copy the data. `replicaof` and `maxmemory` can delete keys.";

/// Checks the start scripts of Redis and its Sentinels. Unlike `check`, this is also reported after
/// a test run: a server starts without the lost options, so the run may show no failure.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let mut explanations = Vec::new();
    for server in facts.own_servers() {
        let scripts = facts.scripts(server);
        let Some(container) = facts.container(server) else { continue };
        let Some(own_script) = scripts.last() else { continue };
        let Some(mut explanation) = explain(facts, &container, &own_script.start) else { continue };

        if own_script.start.iter().any(has_cut_off_data_setting) {
            explanation = explanation.fix(FIX_WITH_DATA_CAUTIONS).fix_endangers_data();
        }
        explanations.push(explanation);
    }
    explanations
}

/// Whether the command is really a line of cut-off options, of which one affects the data.
fn has_cut_off_data_setting(command: &ScriptCommand) -> bool {
    is_option(command.program()) && DATA_SETTINGS.iter().any(|name| command.contains_words(name))
}

/// Checks the containers that set up a Redis Cluster. This is reported only when nothing runs,
/// because a test run sees these containers fail.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let mut setups = facts
        .cluster_setup_containers()
        .into_iter()
        .filter(|setup| setup.workload.object.key() != facts.redis.server.id.workload);
    setups.find_map(|setup| explain(facts, &setup, &Script::all_commands(facts.objects, &setup)))
}

/// Explains the first line that begins with an option, if it follows a command of Redis.
fn explain(
    facts: &ManifestFacts<'_>,
    container: &Container<'_>,
    commands: &[ScriptCommand],
) -> Option<Explanation> {
    // The shell takes the cut-off options for a command of their own.
    let index = commands.iter().position(|command| {
        is_option(command.program()) && begins_a_line(facts, container, command.program())
    })?;
    let options = &commands[index];

    // Find the command on an earlier line. A `$(…)` in the line of the options is also listed
    // before them, so it must be skipped.
    let cut_command = commands[..index].iter().rfind(|command| command.place != options.place)?;
    if !is_redis_program(cut_command) {
        return None;
    }

    // Show only the name of the option, because its value may be a password.
    let option_name = options.program().split(['=', ' ']).next()?;
    let why = format!(
        "a line break ends the command {} before `{option_name}`, so it runs without the rest of \
         its arguments",
        cut_command.program()
    );
    let explanation =
        facts.blame_redis(why).at(cut_command.place.clone()).mark_as_failure(FactSource::Written);
    Some(Explanation { subject: container.workload.object.key().to_string(), ..explanation })
}

fn is_redis_program(command: &ScriptCommand) -> bool {
    ["-server", "-sentinel", "-cli"]
        .iter()
        .any(|suffix| products::is_redis_with_suffix(command.program(), suffix))
}

fn is_option(word: &str) -> bool {
    word.starts_with("--")
}

/// Whether a line of the container's scripts begins with the word. If none does, the word only
/// looks like a program because it follows a variable whose value is not in the files.
fn begins_a_line(facts: &ManifestFacts<'_>, container: &Container<'_>, word: &str) -> bool {
    facts.has_script_line(container, |line| line.trim_start().starts_with(word))
}
