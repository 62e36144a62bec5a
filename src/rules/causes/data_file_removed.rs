//! A data file is gone at the next start.

use crate::{
    manifest::{
        Edit,
        roles::{Command, Script},
    },
    rules::{
        Facts, Rule,
        context::Context,
        data_files::{self, DataFiles, Effect},
        explanation::Explanation,
        logs,
    },
    survival::{Event, wordings::Logged},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "data-file-removed",
    title: "A data file is gone at the next start",
    explanation: "Redis wrote its data, and the next process found no file to load. Usually an \
                  init container or a start script removes it.",
    fix: "Keep the data files between runs: do not remove or move them at the start.",
    confirm,
    check,
    doubts: Event::ALL,
    example: Some([
        "pod: {initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -f \
         /data/dump.rdb'], volumeMounts: [{name: data, mountPath: /data}]}]}",
        "pod: {initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -f \
         /data/temp-1.tmp'], volumeMounts: [{name: data, mountPath: /data}]}]}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let shard = context.restarted_shard()?;
    let log = context.new_log().filter(|log| !log.has(Logged::DataLoaded))?;
    log.find(Logged::Initialized).and(log.find(Logged::Ready))?;
    let name = |setting, default| shard.config.get(setting).map_or(default, String::as_str);
    let (kind, file, proof) = if shard.persistence.append_only {
        (
            "append-only file",
            name("appendfilename", "appendonly.aof"),
            log.find(Logged::AppendOnlyCreated),
        )
    } else {
        ("snapshot", name("dbfilename", "dump.rdb"), Some(logs::final_save(context.old_log()?)?))
    };
    let listed =
        |files: &Option<Vec<String>>| files.iter().flatten().any(|path| path.contains(file));
    let directory = shard.persistence.directory.as_str();
    let server = context.server();
    let mut names =
        if shard.persistence.append_only { data_files::append_only(server) } else { Vec::new() };
    names.push(file.to_owned());
    let files =
        |script: &Script| DataFiles::named(context.facts, server, directory, &names, script);
    let removal = context
        .facts
        .scripts(server)
        .iter()
        .find_map(|script| first_with(Effect::Moves, script, &files(script)?));
    let is_gone = if shard.persistence.append_only {
        proof.is_some() || listed(&shard.files_before) && removal.is_some()
    } else {
        removal.is_some() || !listed(&shard.files_after)
    };
    let why =
        format!("Redis wrote the {kind} {file} in {directory}, and it was gone at the next start");
    is_gone.then(|| context.explain(why).at(removal.map(|command| command.place)).quote(proof))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let command = facts.is_persistent().then(|| removal(facts))??;
    Some(facts.warn("a script removes a data file at each start").at(command.place))
}

/// Only where the line has one `rm`, so that no other is taken for it.
fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let command = removal(facts).filter(|command| command.program() == "rm")?;
    let lines = facts.lines(&facts.redis.server);
    for (line, place) in lines
        .iter()
        .filter(|(_, place)| place.file == command.place.file && place.line == command.place.line)
    {
        let written: Vec<&str> = line
            .split([';', '&'])
            .map(str::trim)
            .filter(|part| part.split(' ').any(|word| word == "rm"))
            .collect();
        if let [only] = written[..]
            && only.starts_with("rm ")
        {
            return Some(vec![Edit::replace(place, "", only, "true")]);
        }
    }
    None
}

/// A command that removes a snapshot or an append-only file.
fn removal(facts: &Facts<'_>) -> Option<Command> {
    facts
        .scripts(&facts.redis.server)
        .iter()
        .find_map(|script| first_with(Effect::Removes, script, &DataFiles::all(facts, script)?))
}

/// The first command that has at least this effect on the files.
fn first_with(effect: Effect, script: &Script, files: &DataFiles) -> Option<Command> {
    script
        .at_start()
        .chain(&script.pre_stop)
        .find(|command| files.effect_of(command) >= effect)
        .cloned()
}
