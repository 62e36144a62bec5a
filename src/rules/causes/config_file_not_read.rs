//! A mounted config file is never read.

use crate::{
    rules::{Facts, Rule, explanation::Explanation},
    survival::observation::Observation,
};

pub(super) const RULE: Rule = Rule {
    id: "config-file-not-read",
    explanation: "Redis reads a config file only if it is the first argument of `redis-server`.",
    fix: "Pass the file as the first argument of `redis-server`. If it turns on `appendonly`, run `CONFIG SET appendonly yes` \
        first; if it changes `dir`, copy the data.",
    inspect,
    check,
    example: Some(["container: {args: [redis-server]}", "container: {args: [redis-server, /conf/redis.conf]}"]),
    ..Rule::UNKNOWN
};

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let without_file = facts.masters(observation).into_iter().filter(|(shard, _)| shard.config_file.as_deref() == Some(""));
    without_file
        .filter_map(|(_, server)| {
            let file = facts.set.mounted_files(&facts.container(server)?).into_iter().find(|file| {
                // `--include` and standard input leave `config_file` empty.
                let is_used = server.config.files.contains(&file.path)
                    || server.config.names().any(|name| {
                        let lines = file.place.line + 1..=file.place.line + file.content.lines().count() as u64;
                        server
                            .config
                            .settings(name)
                            .iter()
                            .any(|setting| setting.place.file == file.place.file && lines.contains(&setting.place.line))
                    });
                !is_used
                    && !file.path.ends_with(".sh")
                    && !file.content.starts_with("#!")
                    && !sets(&file.content, &["sentinel"])
                    && sets(&file.content, USUAL)
            })?;
            let why = format!("Redis never reads the mounted file {}: INFO reports no config_file", file.path);
            let explanation = Explanation::new(server, why).at(facts.field(server, "args").or_else(|| facts.field(server, "command")));
            Some(if sets(&file.content, &["appendonly", "dir", "dbfilename", "maxmemory", "replicaof", "slaveof"]) {
                explanation.endangers_data()
            } else {
                explanation.fix("Pass the file as the first argument of `redis-server`.")
            })
        })
        .collect()
}

/// Settings by which a Redis config file is recognised.
const USUAL: &[&str] = &["appendonly", "save", "dir", "maxmemory", "maxmemory-policy", "requirepass", "protected-mode", "bind", "port"];

fn sets(content: &str, names: &[&str]) -> bool {
    content.lines().filter_map(|line| line.split_whitespace().next()).any(|name| names.contains(&name))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let is_plain = server.config.files.is_empty() && facts.known("include", "").is_some() && facts.mention(server, &[".conf"]).is_none();
    let file = facts.set.mounted_files(&facts.container(server)?).into_iter().find(|file| is_plain && file.path.ends_with("redis.conf"))?;
    Some(facts.warn_at("args", format!("Redis would never read the mounted file {}: no argument names it", file.path)).endangers_data())
}
