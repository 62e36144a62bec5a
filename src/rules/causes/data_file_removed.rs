//! A data file is gone at the next start.

use crate::{
    manifest::{Edit, Place},
    rules::{Facts, Rule, context::Context, explanation::Explanation, logs},
    survival::{Event, wordings::Logged},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "data-file-removed",
    explanation: "Redis wrote its data, and the next process found no file to load. Usually an init container or a start script removes \
        it.",
    fix: "Keep the data files between runs: do not remove or move them at the start.",
    confirm,
    check,
    doubts: Event::ALL,
    example: Some([
        "pod: {initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -f /data/dump.rdb']}]}",
        "pod: {initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -f /data/temp-1.tmp']}]}",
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
        ("append-only file", name("appendfilename", "appendonly.aof"), log.find(Logged::AppendOnlyCreated))
    } else {
        ("snapshot", name("dbfilename", "dump.rdb"), Some(logs::final_save(context.old_log()?)?))
    };
    let listed = |files: &Option<Vec<String>>| files.iter().flatten().any(|path| path.contains(file));
    let directory = shard.persistence.directory.as_str();
    let removal = context.facts.lines(context.server()).into_iter().find(|(line, _)| {
        let words = || line.split([' ', ';', '&', '\'', '"']);
        let names: &[&str] = if shard.persistence.append_only { &[file, "appendonly", ".aof"] } else { &[file, ".rdb"] };
        words().any(|word| matches!(word, "rm" | "/bin/rm" | "mv" | "unlink" | "-delete"))
            && words().any(|word| {
                logs::has_any(word, names) || word.ends_with("/*") && !word.starts_with("/tmp") || word.trim_end_matches('/') == directory
            })
    });
    let is_gone = if shard.persistence.append_only {
        proof.is_some() || listed(&shard.files_before) && removal.is_some()
    } else {
        removal.is_some() || !listed(&shard.files_after)
    };
    let why = format!("Redis wrote the {kind} {file} in {directory}, and it was gone at the next start");
    is_gone.then(|| context.explain(why).at(removal.map(|(_, place)| place)).quote(proof))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (_, place) = removal(facts).filter(|_| facts.is_persistent())?;
    Some(facts.warn("a script removes a data file at each start").at(place))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (command, place) = removal(facts)?;
    Some(vec![Edit::replace(&place, "", &command, "true")])
}

/// A command that removes a snapshot or an append-only file.
fn removal(facts: &Facts<'_>) -> Option<(String, Place)> {
    // Redis writes to `temp-…` before it renames the file.
    let is_data = |word: &str| !word.contains("temp-") && logs::has_any(word, &["dump.rdb", "*.rdb", "appendonly", "/data/*"]);
    let removes = |command: &&str| command.starts_with("rm ") && command.split(' ').any(is_data);
    let lines = facts.lines(&facts.redis.server);
    lines.iter().find_map(|(line, place)| Some((line.split([';', '&']).map(str::trim).find(removes)?.to_owned(), place.clone())))
}
