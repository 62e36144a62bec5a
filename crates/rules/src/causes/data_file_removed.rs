//! Rule: Redis wrote a snapshot or an append-only file, and the file is gone at the next start.

use crate::{
    CauseRule, ManifestFacts,
    context::SymptomContext,
    data_files,
    data_files::{DataFileEffect, DataFiles},
    explanation::Explanation,
    logs,
};
use redis_conformance_manifest::{
    Edit,
    roles::{Script, ScriptCommand},
};
use redis_conformance_observation::{events::Event, observation::ShardRecord, wordings::Logged};
use redis_conformance_shell::written_commands;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "data-file-removed",
    title: "A data file is gone at the next start",
    explanation: "Redis wrote its data, and the next process found no file to load. Usually an \
                  init container or a start script removes it.",
    fix: "Keep the data files between runs: do not remove or move them at the start.",
    confirm,
    check,
    doubtful_events: Event::ALL,
    bad_and_good_example: Some([
        "pod: {initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -f \
         /data/dump.rdb'], volumeMounts: [{name: data, mountPath: /data}]}]}",
        "pod: {initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -f \
         /data/temp-1.tmp'], volumeMounts: [{name: data, mountPath: /data}]}]}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that a restart lost in a test run, if the new process loaded no file although
/// the old one wrote one.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_loss_at_restart()?;
    let log = context.log_after_event()?;
    let has_started = log.has(Logged::Initialized) && log.has(Logged::Ready);
    if !has_started || log.has(Logged::DataLoaded) {
        return None;
    }

    let append_only = shard.persistence.append_only;
    let (file_kind, file, log_line) = if append_only {
        let file = shard.config.get("appendfilename").map_or("appendonly.aof", String::as_str);
        ("append-only file", file, log.find(Logged::AppendOnlyCreated))
    } else {
        let file = shard.config.get("dbfilename").map_or("dump.rdb", String::as_str);
        let final_save = logs::final_save(context.log_before_event()?)?;
        ("snapshot", file, Some(final_save))
    };

    let removal = command_that_moves(context, shard, file);
    // With `append_only`, the log line says that the new process had to create the file. Otherwise
    // it only says that the old process saved, so the loss of the file needs other evidence.
    let is_gone = if append_only {
        log_line.is_some() || (is_listed(shard.files_before.as_deref(), file) && removal.is_some())
    } else {
        removal.is_some() || !is_listed(shard.files_after.as_deref(), file)
    };
    if !is_gone {
        return None;
    }

    let directory = &shard.persistence.directory;
    let why = format!(
        "Redis wrote the {file_kind} {file} in {directory}, and it was gone at the next start"
    );
    Some(context.explain(why).at(removal.map(|command| command.place)).quote(log_line))
}

/// Whether a listing of the data directory shows the file. `false` if there is no listing.
fn is_listed(listing: Option<&[String]>, file: &str) -> bool {
    listing.unwrap_or_default().iter().any(|path| path.contains(file))
}

/// Returns the first command of the pod's scripts that moves or removes this data file.
fn command_that_moves(
    context: &SymptomContext<'_>,
    shard: &ShardRecord,
    file: &str,
) -> Option<ScriptCommand> {
    let facts = context.facts;
    let server = context.server();
    let mut names = if shard.persistence.append_only {
        data_files::append_only_files(server)
    } else {
        Vec::new()
    };
    names.push(file.to_owned());

    facts.scripts(server).iter().find_map(|script| {
        let files =
            DataFiles::locate_named(facts, server, &shard.persistence.directory, &names, script)?;
        first_command_with(DataFileEffect::Moves, script, &files)
    })
}

/// Predicts from the manifests alone that a script removes the files of a persistent Redis.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.is_persistent() {
        return None;
    }
    let command = command_that_removes(facts)?;
    Some(facts.blame_redis("a script removes a data file at each start").at(command.place))
}

/// Replaces the `rm` with `true`. The line must have only one `rm`, so that no other is replaced.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let command = command_that_removes(facts).filter(|command| command.program() == "rm")?;
    for (line, place) in facts.command_and_file_lines(&facts.redis.server) {
        if place.file != command.place.file || place.line != command.place.line {
            continue;
        }

        let mut rm_commands = written_commands(&line);
        rm_commands.retain(|command| command.words.iter().any(|word| word == "rm"));
        if let [only] = &rm_commands[..]
            && let Some(rm_command) = line.get(only.span.clone()).filter(|it| it.starts_with("rm "))
        {
            return Some(vec![Edit::replace(&place, /* after */ "", rm_command, "true")]);
        }
    }
    None
}

/// Returns the first command of the pod's scripts that removes a snapshot or an append-only file.
fn command_that_removes(facts: &ManifestFacts<'_>) -> Option<ScriptCommand> {
    facts.scripts(&facts.redis.server).iter().find_map(|script| {
        let files = DataFiles::locate_all(facts, script)?;
        first_command_with(DataFileEffect::Removes, script, &files)
    })
}

/// Returns the first command of the start or the `preStop` hook that has at least this effect on
/// the files. Removing a file counts as more than moving it.
fn first_command_with(
    effect: DataFileEffect,
    script: &Script,
    files: &DataFiles,
) -> Option<ScriptCommand> {
    script
        .at_start()
        .chain(&script.pre_stop)
        .find(|command| files.effect_of(command) >= effect)
        .cloned()
}
