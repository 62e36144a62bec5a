//! A line break in a script cuts the options off a command of Redis.

use crate::{
    base::products,
    manifest::{
        Container, Source,
        roles::{Command, Script},
    },
    rules::{Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "line-break-ends-command",
    title: "A line break cuts the options off a command",
    explanation: "A shell ends a command at a line break. YAML keeps the breaks of a `|` block, \
                  and those around the lines of a `>` block that are indented further than its \
                  first.",
    fix: "Put the command on one line.",
    predict,
    check,
    example: Some([
        r#"container: {args: [sh, -c, "exec redis-server /conf/redis.conf\n  --requirepass example"]}"#,
        r#"container: {args: [sh, -c, "exec redis-server /conf/redis.conf \\\n  --requirepass example"]}"#,
    ]),
    ..Rule::UNKNOWN
};

/// A server runs without the options, so a run may show no symptom.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let mut found = Vec::new();
    for server in facts.own_servers() {
        let scripts = facts.scripts(server);
        let Some((container, script)) = facts.container(server).zip(scripts.last()) else {
            continue;
        };
        let Some(explanation) = explain(facts, &container, &script.start) else { continue };

        let changes_data = |command: &Command| {
            is_option(command.program()) && DATA_SETTINGS.iter().any(|name| command.is_given(name))
        };
        found.push(if script.start.iter().any(changes_data) {
            explanation.fix(CAREFUL_FIX).endangers_data()
        } else {
            explanation
        });
    }
    found
}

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
const CAREFUL_FIX: &str = "Put the command on one line. If that turns on `appendonly`, run \
                           `CONFIG SET appendonly yes` first; if it changes `dir` or a file name, \
                           copy the data. `replicaof` and `maxmemory` can delete keys.";

/// A run sees such a set-up fail.
fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let mut setups = facts
        .cluster_setups()
        .into_iter()
        .filter(|setup| setup.workload.object.key() != facts.redis.server.id.workload);
    setups.find_map(|setup| explain(facts, &setup, &Script::all_commands(facts.set, &setup)))
}

fn explain(
    facts: &Facts<'_>,
    container: &Container<'_>,
    commands: &[Command],
) -> Option<Explanation> {
    let index = commands.iter().position(|rest| {
        is_option(rest.program()) && begins_a_line(facts, container, rest.program())
    })?;
    let rest = &commands[index];
    // A `$(…)` in that line is listed before it.
    let cut = commands[..index]
        .iter()
        .rfind(|command| command.place != rest.place)
        .filter(|command| is_of_redis(command))?;

    // The value of an option may be a password.
    let word = rest.program().split(['=', ' ']).next()?;
    let why = format!(
        "a line break ends the command {} before `{word}`, so it runs without the rest of its \
         arguments",
        cut.program()
    );
    let subject = container.workload.object.key().to_string();
    Some(Explanation { subject, ..facts.warn(why).at(cut.place.clone()).fails(Source::Written) })
}

fn is_of_redis(command: &Command) -> bool {
    ["-server", "-sentinel", "-cli"]
        .iter()
        .any(|suffix| products::is_redis_with(command.program(), suffix))
}

fn is_option(word: &str) -> bool {
    word.starts_with("--")
}

/// Otherwise the word follows a variable whose value the files lack.
fn begins_a_line(facts: &Facts<'_>, container: &Container<'_>, word: &str) -> bool {
    facts.has_script_line(container, |line| line.trim_start().starts_with(word))
}
