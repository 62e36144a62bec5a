//! Finds an edited setting that never reaches a Redis with existing data, because its start script
//! writes the config file to the volume only if that file is absent.
//!
//! Each event begins with an empty volume, and so runs with the new setting. The finding is a
//! [`PredictedLoss`].

use super::view::DeploymentPair;
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::roles::{Redis, Script, ScriptCommand};
use redis_conformance_verdicts::{finding::Severity, rule_ids::SETTING_WITHOUT_EFFECT};
use std::path::Path;

pub(super) fn loss(pair: &DeploymentPair<'_>, old: &Redis, new: &Redis) -> Option<PredictedLoss> {
    let id = &new.server.id;
    let file = new.server.config.files.iter().find(|file| is_kept_between_pods(file, old, new))?;
    let workload = pair.new.workload(&id.workload)?;
    let container = workload.containers().find(|container| container.pointer == id.pointer)?;
    let scripts = Script::read_up_to(&pair.new.index, &container);
    let commands: Vec<&ScriptCommand> = scripts.iter().flat_map(|script| &script.start).collect();
    let guard = guard_of_all_writes(&commands, file)?;

    // An argument of the server overrides the file.
    let is_argument =
        |name: &&str| commands.iter().any(|command| command.has_argument(&format!("--{name}")));
    let mut settings: Vec<&str> = new.server.config.changed_since(&old.server.config).collect();
    settings.retain(|name| !is_argument(name));
    if settings.is_empty() {
        return None;
    }

    let text = format!(
        "The start script writes {file} only if it is absent, and the volume keeps it. So the \
         edit of {} has no effect on a Redis that has run before.",
        settings.join(", ")
    );
    let fix = format!("Write {file} at every start, or delete it before the rollout.");
    let place = guard.place.clone();
    Some(PredictedLoss::new(
        SETTING_WITHOUT_EFFECT,
        Severity::Warning,
        &id.workload,
        place,
        text,
        &fix,
    ))
}

/// Whether both versions read this config file from the volume that holds the data.
fn is_kept_between_pods(file: &String, old: &Redis, new: &Redis) -> bool {
    let is_on_volume = |redis: &Redis| {
        let data = &redis.data;
        data.volume.outlives_the_pod() && Path::new(file).starts_with(&data.mount_path)
    };
    old.server.config.files.contains(file) && is_on_volume(old) && is_on_volume(new)
}

/// Returns the command that asks whether `file` exists, if no write to it happens without that.
fn guard_of_all_writes<'c>(
    commands: &[&'c ScriptCommand],
    file: &str,
) -> Option<&'c ScriptCommand> {
    let mut last_test = None;
    let mut guard = None;
    for command in commands {
        if tests_existence(command, file) {
            last_test = Some(*command);
        } else if copies_without_overwriting(command, file) {
            guard = Some(*command);
        } else if rewrites(command, file) {
            return None;
        } else if writes(command, file) {
            guard = Some(last_test.filter(|test| test.branch != command.branch)?);
        }
    }
    guard
}

/// An init container may mount the volume at another path, so only the names are compared.
fn is_same_file(word: &str, file: &str) -> bool {
    Path::new(word).file_name() == Path::new(file).file_name()
}

fn ends_with_file(command: &ScriptCommand, file: &str) -> bool {
    command.arguments().last().is_some_and(|word| is_same_file(word, file))
}

fn tests_existence(command: &ScriptCommand, file: &str) -> bool {
    let asks_for_file = |pair: &[String]| {
        matches!(pair[0].as_str(), "-f" | "-e" | "-s") && is_same_file(&pair[1], file)
    };
    matches!(command.program(), "[" | "[[" | "test")
        && command.arguments().windows(2).any(asks_for_file)
}

fn copies_without_overwriting(command: &ScriptCommand, file: &str) -> bool {
    let keeps_target = command.has_argument("-n") || command.has_argument("--no-clobber");
    command.program() == "cp" && keeps_target && ends_with_file(command, file)
}

/// Whether the command removes the file, or edits it outside any branch.
fn rewrites(command: &ScriptCommand, file: &str) -> bool {
    let edits_always =
        command.program() == "sed" && command.branch.is_none() && command.output.is_none();
    (command.program() == "rm" || edits_always) && ends_with_file(command, file)
}

fn writes(command: &ScriptCommand, file: &str) -> bool {
    let is_output = command.output.as_deref().is_some_and(|output| is_same_file(output, file));
    let copies = matches!(command.program(), "cp" | "mv" | "install" | "tee");
    is_output || (copies && ends_with_file(command, file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::roles::commands_of;

    #[rstest::rstest]
    #[case(
        "if [ ! -f /data/r.conf ]; then echo a > /data/r.conf; echo b >> /data/r.conf; fi",
        true
    )]
    #[case("[ -e /data/r.conf ] || cp /etc/r.conf /data/r.conf", true)]
    #[case("if test -s /mnt/r.conf; then echo kept; else cp /etc/r.conf /mnt/r.conf; fi", true)]
    #[case("cp -n /etc/r.conf /data/r.conf", true)]
    #[case("cp /etc/r.conf /data/r.conf", false)]
    #[case("if [ -f /data/r.conf ]; then echo old; fi; cp /etc/r.conf /data/r.conf", false)]
    #[case("if [ -f /data/r.conf ]; then rm /data/r.conf; fi; echo a > /data/r.conf", false)]
    #[case("[ -f /data/r.conf ] || cp /etc/r.conf /data/r.conf; echo a >> /data/r.conf", false)]
    #[case("if [ ! -f /data/dump.rdb ]; then echo a > /data/r.conf; fi", false)]
    fn a_file_is_written_once_if_each_write_is_guarded(
        #[case] script: &str,
        #[case] expected: bool,
    ) {
        let commands = commands_of(&["sh", "-c", script].map(Into::into));
        let commands = Vec::from_iter(&commands);
        assert_eq!(guard_of_all_writes(&commands, "/data/r.conf").is_some(), expected);
    }
}
