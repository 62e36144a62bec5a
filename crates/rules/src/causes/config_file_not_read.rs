//! Rule: a config file of the manifests never reaches Redis.
//!
//! There are four cases: the file is mounted but no argument names it, an argument names it by the
//! wrong path, no container mounts its volume, or no pod uses its ConfigMap.
//!
//! In a server's parsed `config`, `files` are the files that it reads. `missing` are the files that
//! it is asked to read, but that the manifests do not contain.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{
    Container, Edit, FactSource, LooseEnd, Workload, json, pointer,
    roles::{ScriptCommand, Server, Setting},
};
use redis_conformance_observation::observation::EventObservation;
use redis_conformance_verdicts::{finding::Finding, survival::Cause};
use std::path::Path;

pub(super) const RULE: CauseRule = CauseRule {
    id: "config-file-not-read",
    title: "Redis does not read a config file that is meant for it",
    explanation: "Redis reads a config file only if its container mounts it, and its path is the \
                  first argument of `redis-server`.",
    fix: "Pass the file as the first argument of `redis-server`. If it turns on `appendonly`, run \
          `CONFIG SET appendonly yes` first; if it changes `dir`, copy the data.",
    confirm,
    inspect,
    check,
    explain_loose_end,
    bad_and_good_example: Some([
        "container: {args: [redis-server]}",
        "container: {args: [redis-server, /conf/redis.conf]}",
    ]),
    trial_repair: Some(trial_repair),
    ..CauseRule::FALLBACK
};

fn mount_advice(holder: &str) -> String {
    format!(
        "Mount the {holder} in the container of Redis, and start Redis with that file. If it turns \
         on `appendonly`, run `CONFIG SET appendonly yes` first; if it changes `dir`, copy the data."
    )
}

/// The settings by which a Redis config file is recognised.
const COMMON_SETTINGS: &[&str] = &[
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

/// The settings that can lose existing data when they first take effect.
const DATA_SETTINGS: &[&str] =
    &["appendonly", "dir", "dbfilename", "maxmemory", "replicaof", "slaveof"];

/// Predicts from the manifests alone that the path is wrong, that no argument names the file, or
/// that its volume is not mounted. An unused ConfigMap is left to [`explain_loose_end`].
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    explain_missing_file(facts, "would not start")
        .or_else(|| explain_file_not_passed(facts))
        .or_else(|| explain_unmounted_volume(facts))
}

/// Explains a crash in a test run, if Redis could not open its config file.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash = context.crash()?;
    let server = &context.facts.redis.server;
    // The prediction below is about this Redis, but another server may have crashed.
    if context.server().id != server.id {
        return None;
    }
    let prediction = explain_missing_file(context.facts, "does not start")?;
    let (missing_path, _) = server.config.missing.first()?;
    if !crash.text.contains(missing_path.as_str()) {
        return None;
    }

    Some(Explanation {
        reported_cause: Some(Cause { text: crash.text.clone(), place: crash.place.clone() }),
        evidence: vec![crash.text.clone()],
        place: prediction.place,
        fix: prediction.fix,
        ..context.explain(prediction.why)
    })
}

/// Reports the masters of a test run whose `INFO` shows that they read no config file, although one
/// exists.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let mut explanations = Vec::new();
    for (shard, server) in facts.masters(observation) {
        let reports_no_file = shard.config_file.as_deref() == Some("");
        if !reports_no_file {
            continue;
        }

        let unread = explain_unread_file(facts, server, "INFO reports no config_file");
        if let Some(explanation) = unread {
            explanations.push(explanation);
        } else if server.id == facts.redis.server.id {
            explanations.extend(explain_unmounted_volume(facts));
        }
    }
    explanations
}

/// Explains a ConfigMap that holds a config file, and that no pod mounts. A *loose end* is such a
/// part of the manifests that lacks its counterpart.
fn explain_loose_end(facts: &ManifestFacts<'_>, loose_end: &LooseEnd<'_>) -> Option<Explanation> {
    let LooseEnd::UnusedConfig { holder: config_map, key } = loose_end else { return None };
    let key_pointer = pointer::join("/data", key);
    if !is_redis_config(config_map.str_at(&key_pointer)?) {
        return None;
    }

    let why = format!("no Redis reads {key}: no pod mounts ConfigMap {}", config_map.name());
    let fix = mount_advice("ConfigMap");
    let explanation =
        facts.blame_redis(why).blame_object(config_map, &key_pointer).fix(fix).fix_endangers_data();
    Some(explanation.with_fact_source(FactSource::inferred("no other manifests mount it")))
}

/// Explains a mounted config file that no argument of Redis names.
fn explain_file_not_passed(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let reads_a_file = !server.config.files.is_empty();
    // If the value of `include` is only known at run time, it may name the mounted file.
    let includes_are_unknown = facts.known_setting_or("include", /* default */ "").is_none();
    if reads_a_file || includes_are_unknown {
        return None;
    }
    let explanation = explain_unread_file(facts, server, "no argument names it")?;

    // A start script may hand Redis the file in a way that we cannot follow, for example by copying
    // it to another path first.
    let is_given_another_path = !server.config.missing.is_empty();
    if facts.may_run(server, has_conf_argument) || is_given_another_path {
        return None;
    }
    // The finding is less certain for an unofficial image, which may start Redis in its own way.
    Some(explanation.with_fact_source(ManifestFacts::image_source(server)))
}

fn has_conf_argument(command: &ScriptCommand) -> bool {
    command.arguments().iter().any(|word| word.ends_with(".conf"))
}

/// Explains the first mounted config file, if the server reads none of them. If it reads one, the
/// other files may be meant for another role. `proof` ends the message, and says how we know.
fn explain_unread_file(
    facts: &ManifestFacts<'_>,
    server: &Server,
    proof: &str,
) -> Option<Explanation> {
    let mut files = facts.objects.mounted_files(&facts.container(server)?);
    files.retain(|file| is_config_file(&file.path, &file.content));
    let first_file = files.first()?;

    // Redis may read a file although `INFO` reports no `config_file`. One way is `--include FILE`.
    if facts.may_run(server, |command| command.contains_words("include")) {
        return None;
    }
    // Another is standard input. Then the server's settings come from the lines of that file.
    for file in &files {
        let is_read = server.config.files.contains(&file.path)
            || all_settings(server).any(|setting| file.has_line(&setting.place));
        if is_read {
            return None;
        }
    }

    // A setting such as `dir` can lose data when it first takes effect, so the fix needs a caution.
    // If we can build the edit that adds the argument, the report derives exact cautions from that
    // edit. Otherwise we use the rule's usual fix, which has general ones.
    let endangers_data = sets_any(&first_file.content, DATA_SETTINGS);
    let can_build_edit = || facts.insert_first_argument(server, &first_file.path).is_some();
    let advice = if endangers_data && !can_build_edit() {
        RULE.fix
    } else {
        "Pass the file as the first argument of `redis-server`."
    };
    let fix = advice.to_owned() + &advice_on_fatal_lines(facts, server, &first_file.content);

    let why = format!("Redis never reads the mounted file {}: {proof}", first_file.path);
    let place =
        facts.place_of_field(server, "args").or_else(|| facts.place_of_field(server, "command"));
    Some(Explanation {
        fix_endangers_data: endangers_data,
        ..Explanation::new(server, why).at(place).fix(fix)
    })
}

/// Returns a sentence of advice for each line of a config file that works on a host, but stops
/// Redis in a container. Each sentence begins with a space.
fn advice_on_fatal_lines(facts: &ManifestFacts<'_>, server: &Server, content: &str) -> String {
    let mut advice = String::new();
    if last_value(content, "daemonize ") == Some("yes") {
        advice.push_str(" Remove its `daemonize yes`, or the container exits at once.");
    }

    if let Some(path) = last_value(content, "logfile ")
        && is_outside_writable_folders(facts, server, path)
        && server.id.image.is_official()
    {
        let sentence = format!(" Remove its `logfile`: Redis exits if it cannot write {path}.");
        advice.push_str(&sentence);
    }
    advice
}

/// Returns the rest of the last line that begins with `prefix`, without quotes.
fn last_value<'c>(content: &'c str, prefix: &str) -> Option<&'c str> {
    let value = content.lines().rev().find_map(|line| line.trim().strip_prefix(prefix))?;
    Some(value.trim().trim_matches(['"', '\'']))
}

/// Whether the path is absolute, and neither on a volume nor in a folder that Redis may write to.
fn is_outside_writable_folders(facts: &ManifestFacts<'_>, server: &Server, path: &str) -> bool {
    const WRITABLE_FOLDERS: [&str; 4] = ["/data", "/tmp", "/dev", "/proc"];
    let is_writable = WRITABLE_FOLDERS.iter().any(|folder| Path::new(path).starts_with(folder))
        || facts.container(server).is_some_and(|container| is_on_volume(&container, path));
    path.starts_with('/') && !is_writable
}

fn is_on_volume(container: &Container<'_>, path: &str) -> bool {
    let mut mounts = container.items("volumeMounts");
    mounts.any(|(_, mount)| Path::new(path).starts_with(json::text(mount, "/mountPath")))
}

/// A config file in a volume that no container mounts.
struct UnmountedConfig<'a> {
    volume_name: &'a str,
    /// The JSON pointer of the volume in its workload.
    volume_pointer: String,
    /// The path of the file within the volume.
    path: String,
}

fn find_unmounted_config<'a>(
    facts: &ManifestFacts<'a>,
    workload: &Workload<'a>,
) -> Option<UnmountedConfig<'a>> {
    for (volume_name, volume_pointer, volume) in workload.unmounted_volumes() {
        let files = facts.objects.files_of_volume(workload, volume);
        if let Some(file) = files.into_iter().find(|file| is_redis_config(&file.content)) {
            return Some(UnmountedConfig { volume_name, volume_pointer, path: file.path });
        }
    }
    None
}

/// Explains a config file in a volume that no container mounts. Returns `None` if the pod mounts
/// another config file, from which Redis may have its settings.
fn explain_unmounted_volume(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let workload = facts.workload(server)?;
    let config = find_unmounted_config(facts, &workload)?;

    let mut mounted_files =
        workload.containers().flat_map(|container| facts.objects.mounted_files(&container));
    if mounted_files.any(|file| is_redis_config(&file.content)) {
        return None;
    }

    let why = format!(
        "Redis never reads {}: no container mounts the volume {}",
        config.path, config.volume_name
    );
    let place = workload.object.place_of(&config.volume_pointer);
    Some(Explanation::new(server, why).at(place).fix(mount_advice("volume")).fix_endangers_data())
}

/// Explains the first config file that Redis is given and cannot open, if the pod has that file
/// elsewhere: in a volume that is not mounted, or at another path.
fn explain_missing_file(facts: &ManifestFacts<'_>, fails: &str) -> Option<Explanation> {
    let server = &facts.redis.server;
    let (path, argument_place) = server.config.missing.first()?;
    let is_exact_path = path.starts_with('/') && !path.contains('$');
    if !is_exact_path || facts.platform(server).mounts_host_files {
        return None;
    }
    let (folder, file_name) = path.rsplit_once('/')?;
    let container = facts.container(server)?;
    let workload = container.workload;
    let has_start_script = facts.has_start_script();

    let failure = format!("Redis {fails}: it cannot open {path}");
    let unmounted_volume = workload.unmounted_volumes().into_iter().find(|(_, _, volume)| {
        let files = facts.objects.files_of_volume(&workload, volume);
        files.iter().any(|file| file.path == file_name)
    });
    let explanation = if let Some((volume_name, volume_pointer, _)) = unmounted_volume {
        let why = format!(
            "{failure}, because no container mounts the volume {volume_name}, which has that file"
        );
        let fix = format!("Mount the volume {volume_name} at {folder}.");
        facts.blame_redis(why).at(workload.object.place_of(&volume_pointer)).fix(fix)
    } else if has_start_script {
        // The script may create the file.
        return None;
    } else {
        let meant_path = find_meant_file(facts, &container, path)?;
        let why = format!("{failure}; its config file is mounted as {meant_path}");
        facts.blame_redis(why).at(argument_place.clone()).fix(format!("Pass {meant_path}."))
    };

    // The failure is less certain if a script may create the file, or if the image is unofficial.
    let script_source = FactSource::written_if(!has_start_script, "no script makes that file");
    let least_certain_source = script_source.max(ManifestFacts::image_source(server));
    Some(explanation.mark_as_failure(least_certain_source))
}

/// Returns the path of a mounted config file that was probably meant instead of the missing one.
///
/// For a missing `/conf/redis.conf`, that is a file in the same folder, such as
/// `/conf/master.conf`, or one with the same name, such as `/etc/redis/redis.conf`.
fn find_meant_file(
    facts: &ManifestFacts<'_>,
    container: &Container<'_>,
    missing_path: &str,
) -> Option<String> {
    let (missing_folder, missing_name) = missing_path.rsplit_once('/')?;
    // If the missing path is on a volume whose content we do not know, the file may be there after
    // all. Then a file of that name in another folder shows no mistake.
    let may_exist = is_on_volume(container, missing_path);

    for file in facts.objects.mounted_files(container) {
        let Some((folder, name)) = file.path.rsplit_once('/') else { continue };
        let is_similar = folder == missing_folder || (name == missing_name && !may_exist);
        if is_similar && is_redis_config(&file.content) {
            return Some(file.path);
        }
    }
    None
}

/// Returns edits that start Redis with its mounted config file, or mount the volume that has one.
/// They are only tried in memory, and never written.
fn trial_repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let container = facts.container(server)?;
    if finding.subject != server.id.workload.to_string() {
        return None;
    }
    let missing_file = server.config.missing.first();
    // If an argument names a file that does not exist, this is the folder where Redis looks for it.
    let missing_folder =
        missing_file.and_then(|(path, _)| path.rsplit_once('/')).map(|(folder, _)| folder);

    // If a config file is mounted, pass it, unless an argument already names another path.
    let mounted_files = facts.objects.mounted_files(&container);
    if let Some(file) = mounted_files.iter().find(|file| is_config_file(&file.path, &file.content))
    {
        if missing_folder.is_some() {
            return None;
        }
        return Some(vec![facts.insert_first_argument(server, &file.path)?]);
    }

    // Otherwise mount the volume that has one.
    let config = find_unmounted_config(facts, &container.workload)?;
    let folder = missing_folder.unwrap_or("/config");
    let mount = serde_json::json!({"name": config.volume_name, "mountPath": folder});
    let add_mount = facts.push_to_list(&format!("{}/volumeMounts", container.pointer), mount)?;
    if missing_folder.is_some() {
        // An argument names a file in that folder already.
        return Some(vec![add_mount]);
    }

    let reads_another_file = !server.config.files.is_empty();
    if reads_another_file {
        return None;
    }
    let add_argument = facts.insert_first_argument(server, &format!("{folder}/{}", config.path))?;
    Some(vec![add_mount, add_argument])
}

fn all_settings(server: &Server) -> impl Iterator<Item = &Setting> {
    server.config.names().flat_map(|name| server.config.settings(name))
}

/// Like [`is_redis_config`], but also rules out a shell script by its name.
fn is_config_file(path: &str, content: &str) -> bool {
    !path.ends_with(".sh") && is_redis_config(content)
}

/// Whether the text looks like a config file of Redis, and not like a script or one of Sentinel.
fn is_redis_config(content: &str) -> bool {
    !content.starts_with("#!")
        && !sets_any(content, &["sentinel"])
        && sets_any(content, COMMON_SETTINGS)
}

/// Whether a line of the text begins with one of these settings.
fn sets_any(content: &str, settings: &[&str]) -> bool {
    content
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .any(|name| settings.contains(&name))
}
