//! A config file of the manifests never reaches Redis.

use crate::{
    manifest::{
        Edit, LooseEnd, Source, json, pointer,
        roles::{Server, Setting},
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::observation::Observation,
    verdicts::{finding::Finding, survival::Cause},
};
use std::path::Path;

pub(super) const RULE: Rule = Rule {
    id: "config-file-not-read",
    title: "Redis does not read a config file that is meant for it",
    explanation: "Redis reads a config file only if its container mounts it, and its path is the \
                  first argument of `redis-server`.",
    fix: "Pass the file as the first argument of `redis-server`. If it turns on `appendonly`, run \
          `CONFIG SET appendonly yes` first; if it changes `dir`, copy the data.",
    confirm,
    inspect,
    check: |facts| {
        cannot_open(facts)
            .map(|(_, found)| found)
            .or_else(|| check(facts))
            .or_else(|| unmounted(facts))
    },
    explain_end,
    example: Some([
        "container: {args: [redis-server]}",
        "container: {args: [redis-server, /conf/redis.conf]}",
    ]),
    sketch: Some(sketch),
    ..Rule::UNKNOWN
};

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let without_file = facts
        .masters(observation)
        .into_iter()
        .filter(|(shard, _)| shard.config_file.as_deref() == Some(""));
    let on_no_mount =
        |server: &Server| unmounted(facts).filter(|_| server.id == facts.redis.server.id);
    without_file
        .filter_map(|(_, server)| {
            unread(facts, server, "INFO reports no config_file").or_else(|| on_no_mount(server))
        })
        .collect()
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let is_plain = server.config.files.is_empty() && facts.known("include", "").is_some();
    let found = is_plain.then(|| unread(facts, server, "no argument names it"))??;
    let may_be_passed = facts
        .may_run(server, |command| command.arguments().iter().any(|word| word.ends_with(".conf")));
    (!may_be_passed && server.config.missing.is_empty())
        .then(|| found.rests_on(Facts::image_source(server)))
}

/// A mounted config file of a server that reads none of them. Beside one that is read, a spare file
/// may be for another role.
fn unread(facts: &Facts<'_>, server: &Server, proof: &str) -> Option<Explanation> {
    let mut files = facts.set.mounted_files(&facts.container(server)?);
    files.retain(|file| !file.path.ends_with(".sh") && is_config(&file.content));
    files.first()?;
    // `--include` and standard input leave `config_file` empty.
    let reads_one = facts.may_run(server, |command| command.is_given("include"))
        || files.iter().any(|file| {
            server.config.files.contains(&file.path)
                || settings(server).any(|setting| file.has_line(&setting.place))
        });
    let file = files.first().filter(|_| !reads_one)?;
    let why = format!("Redis never reads the mounted file {}: {proof}", file.path);
    let explanation = Explanation::new(server, why)
        .at(facts.field(server, "args").or_else(|| facts.field(server, "command")));
    let endangers_data = sets(
        &file.content,
        &["appendonly", "dir", "dbfilename", "maxmemory", "replicaof", "slaveof"],
    );
    // The sketch gives the cautions that apply.
    let needs_conditions = endangers_data && facts.first_argument(server, &file.path).is_none();
    let advice = if needs_conditions {
        RULE.fix
    } else {
        "Pass the file as the first argument of `redis-server`."
    };
    let fix = Some([advice.to_owned(), fatal_lines(facts, server, &file.content)].concat());
    Some(Explanation { endangers_data, fix, ..explanation })
}

/// A sentence for each line that suits a Redis on a host and stops one in a container.
fn fatal_lines(facts: &Facts<'_>, server: &Server, content: &str) -> String {
    let value = |name| {
        content
            .lines()
            .rev()
            .find_map(|line| line.trim().strip_prefix(name))
            .map(|value| value.trim().trim_matches(['"', '\'']))
    };
    let mounts =
        facts.container(server).into_iter().flat_map(|container| container.items("volumeMounts"));
    let writable: Vec<&str> = mounts
        .map(|(_, mount)| json::text(mount, "/mountPath"))
        .chain(["/data", "/tmp", "/dev", "/proc"])
        .collect();
    let is_nowhere = |path: &&str| {
        path.starts_with('/') && !writable.iter().any(|folder| Path::new(path).starts_with(folder))
    };
    let daemon = value("daemonize ")
        .filter(|value| *value == "yes")
        .map(|_| " Remove its `daemonize yes`, or the container exits at once.".to_owned());
    let log = value("logfile ").filter(|path| is_nowhere(path) && server.id.image.is_official());
    daemon
        .into_iter()
        .chain(
            log.map(|path| {
                format!(" Remove its `logfile`: Redis exits if it cannot write {path}.")
            }),
        )
        .collect()
}

/// Starts Redis with its mounted config file, or mounts the volume that has one.
fn sketch(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let (server, container) = (&facts.redis.server, facts.container(&facts.redis.server)?);
    let missing = server.config.missing.first().and_then(|(path, _)| path.rsplit_once('/'));
    if finding.subject != server.id.workload.to_string() {
        return None;
    }
    if let Some(file) = facts
        .set
        .mounted_files(&container)
        .iter()
        .find(|file| !file.path.ends_with(".sh") && is_config(&file.content))
    {
        return facts
            .first_argument(server, &file.path)
            .filter(|_| missing.is_none())
            .map(|edit| vec![edit]);
    }
    let (volume, file) =
        container.workload.unmounted().into_iter().find_map(|(name, _, volume)| {
            Some((
                name,
                facts
                    .set
                    .files_of_volume(&container.workload, volume)
                    .into_iter()
                    .find(|file| is_config(&file.content))?,
            ))
        })?;
    let folder = missing.map_or("/config", |(folder, _)| folder);
    let mut edits = vec![facts.push(
        &format!("{}/volumeMounts", container.pointer),
        serde_json::json!({"name": volume, "mountPath": folder}),
    )?];
    if missing.is_none() {
        edits.push(
            facts
                .first_argument(server, &format!("{folder}/{}", file.path))
                .filter(|_| server.config.files.is_empty())?,
        );
    }
    Some(edits)
}

fn settings(server: &Server) -> impl Iterator<Item = &Setting> {
    server.config.names().flat_map(|name| server.config.settings(name))
}

const MOUNT_IT: &str = "Mount the volume in the container of Redis, and start Redis with that \
                        file. If it turns on `appendonly`, run `CONFIG SET appendonly yes` first; \
                        if it changes `dir`, copy the data.";

/// A config file in a volume that no container mounts, unless Redis has its settings from another
/// one.
fn unmounted(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, workload) = (&facts.redis.server, facts.workload(&facts.redis.server)?);
    let (name, pointer, file) =
        workload.unmounted().into_iter().find_map(|(name, pointer, volume)| {
            Some((
                name,
                pointer,
                facts
                    .set
                    .files_of_volume(&workload, volume)
                    .into_iter()
                    .find(|file| is_config(&file.content))?,
            ))
        })?;
    let mut mounted =
        workload.containers().flat_map(|container| facts.set.mounted_files(&container));
    let why = format!("Redis never reads {}: no container mounts the volume {name}", file.path);
    (!mounted.any(|file| is_config(&file.content))).then(|| {
        Explanation::new(server, why)
            .at(workload.object.place_of(&pointer))
            .fix(MOUNT_IT)
            .endangers_data()
    })
}

fn explain_end(facts: &Facts<'_>, end: &LooseEnd<'_>) -> Option<Explanation> {
    let LooseEnd::SpareConfig { holder, key } = end else { return None };
    let at = pointer::join("/data", key);
    holder.str_at(&at).filter(|content| is_config(content))?;
    let explanation = facts
        .warn(format!("no Redis reads {key}: no pod mounts ConfigMap {}", holder.name()))
        .about(holder, &at);
    let explanation =
        explanation.fix(MOUNT_IT.replace("the volume", "the ConfigMap")).endangers_data();
    Some(explanation.rests_on(Source::inferred("no other manifests mount it")))
}

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let crash = context.crash().filter(|_| context.server().id == context.facts.redis.server.id)?;
    let (_, found) = cannot_open(context.facts).filter(|(path, _)| crash.text.contains(*path))?;
    let released = Some(Cause { text: crash.text.clone(), place: crash.place.clone() });
    let why = found.why.replacen("would not start", "does not start", 1);
    Some(Explanation {
        released,
        evidence: vec![crash.text.clone()],
        place: found.place,
        fix: found.fix,
        ..context.explain(why)
    })
}

/// A path that Redis is told to read, while the pod has that file elsewhere.
fn cannot_open<'a>(facts: &Facts<'a>) -> Option<(&'a str, Explanation)> {
    let server = &facts.redis.server;
    let (path, named) = server
        .config
        .missing
        .first()
        .filter(|(path, _)| path.starts_with('/') && !path.contains('$'))?;
    let ((folder, name), container) =
        (path.rsplit_once('/')?, facts.container(server).filter(|_| !facts.is_compose(server))?);
    let (workload, is_plain) = (container.workload, !facts.has_start_script());
    let holds_it =
        |volume| facts.set.files_of_volume(&workload, volume).iter().any(|file| file.path == name);
    let start = format!("Redis would not start: it cannot open {path}");
    let explanation = if let Some((volume, pointer, _)) =
        workload.unmounted().into_iter().find(|(.., volume)| holds_it(*volume))
    {
        let why = format!(
            "{start}, because no container mounts the volume {volume}, which has that file"
        );
        facts
            .warn(why)
            .at(workload.object.place_of(&pointer))
            .fix(format!("Mount the volume {volume} at {folder}."))
    } else {
        // Any other volume may have the file.
        let is_on_volume = container
            .items("volumeMounts")
            .any(|(_, mount)| Path::new(path).starts_with(json::text(mount, "/mountPath")));
        let is_meant = |other: &str| {
            other
                .rsplit_once('/')
                .is_some_and(|(its, own)| its == folder || own == name && !is_on_volume)
        };
        let mut files = facts.set.mounted_files(&container).into_iter();
        let file =
            files.find(|file| is_plain && is_meant(&file.path) && is_config(&file.content))?;
        facts
            .warn(format!("{start}; its config file is mounted as {}", file.path))
            .at(named.clone())
            .fix(format!("Pass {}.", file.path))
    };
    let source =
        Source::written_if(is_plain, "no script makes that file").max(Facts::image_source(server));
    Some((path.as_str(), explanation.fails(source)))
}

fn is_config(content: &str) -> bool {
    !content.starts_with("#!") && !sets(content, &["sentinel"]) && sets(content, USUAL)
}

/// Settings by which a Redis config file is recognised.
const USUAL: &[&str] = &[
    "appendonly",
    "save",
    "dir",
    "maxmemory",
    "maxmemory-policy",
    "requirepass",
    "protected-mode",
    "bind",
    "port",
];

fn sets(content: &str, names: &[&str]) -> bool {
    content
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .any(|name| names.contains(&name))
}
