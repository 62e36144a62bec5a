//! Rule: Redis writes nothing to disk.
//!
//! This file also has the advice and the repair that turn on the append-only file. Other rules
//! share them.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{
    Edit, Object,
    roles::{Config, ScriptCommand},
};
use redis_conformance_verdicts::finding::Finding;
use serde_json::json;

pub(super) const RULE: CauseRule = CauseRule {
    id: "persistence-off",
    title: "Redis writes nothing to disk",
    category: Category::NoAppendOnlyFile,
    explanation: "With `appendonly no` and `save \"\"`, every restart begins with no data.",
    fix: "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts \
          empty. Then set `appendonly yes`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: |\n  appendonly no\n  save \"\"",
        "redis.conf: save \"\"",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The settings that name the data files, with their default values.
const DEFAULT_FILE_NAMES: [(&str, &str); 3] = [
    ("dbfilename", "dump.rdb"),
    ("appendfilename", "appendonly.aof"),
    ("appenddirname", "appendonlydir"),
];

/// Explains writes that were lost in a restart of a Redis without persistence.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_loss_at_restart()?;
    let saves_at_shutdown = shard.persistence.snapshots;
    if shard.persistence.append_only || saves_at_shutdown {
        return None;
    }

    let config = &context.server().config;
    let has_save_points = shard.config.get("save").is_some_and(|save| !save.is_empty());
    let explanation = if has_save_points {
        // With save points, Redis would save at shutdown, so `shutdown-on-sigterm nosave` must have
        // kept it from that. This explains the loss only if the test stopped Redis gracefully.
        let was_stopped_gracefully = context.observation.event?.spec().graceful;
        if !was_stopped_gracefully {
            return None;
        }
        let why =
            "Redis does not save at shutdown: appendonly is off and shutdown-on-sigterm is nosave";
        context.explain(why).at(config.place_of("shutdown-on-sigterm"))
    } else {
        let why = format!(
            "Redis writes nothing to disk: appendonly is off and {}",
            why_no_snapshots(config)
        );
        context.explain(why).at(config.place_of("save"))
    };
    Some(advise_append_only(context, explanation))
}

/// Adds the advice to turn on the append-only file. The manifests may already have an
/// `appendonly yes` that has no effect, for example in a config file that Redis does not read. Then
/// the advice points at that line.
pub(super) fn advise_append_only(
    context: &SymptomContext<'_>,
    explanation: Explanation,
) -> Explanation {
    let server = context.server();
    let fix = if context.facts.may_set(server, &["appendonly yes"])
        && let Some(place) = context.facts.line_mentioning(server, &["appendonly yes"])
    {
        format!(
            "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts \
             empty. Then make Redis use the `appendonly yes` at {place}, which has no effect."
        )
    } else {
        RULE.fix.to_owned()
    };
    explanation.fix(fix).fix_endangers_data()
}

/// Warns if Redis has a persistent volume but never writes to it.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (append_only, snapshots) = facts.persistence()?;
    if append_only || snapshots {
        return None;
    }
    if !facts.redis.data.volume.outlives_the_pod() || may_save_at_shutdown(facts) {
        return None;
    }

    let why = format!(
        "the volume keeps nothing: appendonly is off and {}",
        why_no_snapshots(&facts.redis.server.config)
    );
    Some(facts.blame_setting("save", why).fix_endangers_data())
}

/// Says why a Redis without save points has none.
fn why_no_snapshots(config: &Config) -> &'static str {
    if config.setting("save").is_none() && config.saves().is_empty() {
        "save is empty, as in any Redis before 6.2 that gets arguments"
    } else {
        "save is empty"
    }
}

/// Whether Redis or a `preStop` hook may write a snapshot when the pod stops.
fn may_save_at_shutdown(facts: &ManifestFacts<'_>) -> bool {
    let scripts = facts.scripts(&facts.redis.server);
    let mut hook_commands = scripts.iter().flat_map(|script| &script.pre_stop);
    facts.has_shutdown_flag("save") || hook_commands.any(may_save)
}

/// Whether the command runs `SAVE` or `BGSAVE`, or a shell script whose commands we cannot see.
fn may_save(command: &ScriptCommand) -> bool {
    let is_unknown_script = !command.calls_recorded_script && command.program().ends_with("sh");
    command.contains_words("save") || command.contains_words("bgsave") || is_unknown_script
}

/// Turns the append-only file on.
///
/// Redis then no longer loads its snapshot, `dump.rdb`, so the edits also convert an existing one.
/// Returns `None` if the manifests restore a backup as a snapshot without converting it, because
/// Redis would ignore that backup.
pub(super) fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let mut edits = facts.set_redis_setting("appendonly", "yes")?;
    if facts.usage.restore.as_ref().is_some_and(|restore| !restore.converts_snapshot) {
        return None;
    }

    // Where the setting is appended to a config file, put a comment above it.
    for edit in &mut edits {
        if let Edit::Append { line, .. } = edit {
            *line = format!("\n# Keep the writes since the last snapshot.\n{line}");
        }
    }
    edits.extend(convert_snapshot(facts).unwrap_or_default());
    Some(edits)
}

/// Adds an init container, or an entrypoint in Compose, that copies the snapshot to the first
/// append-only file.
fn convert_snapshot(facts: &ManifestFacts<'_>) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let object = facts.redis_workload()?;
    if !has_convertible_snapshot(facts) {
        return None;
    }

    // The script must not overwrite an append-only file that is in use. Before Redis 7, that is
    // `appendonly.aof`. Redis 7 moves the file into `appendonlydir`, so there an `appendonly.aof`
    // is an unused leftover, which may be older than the snapshot and may be overwritten.
    let extra_condition =
        if server.id.image.major() >= Some(7) { "" } else { " && [ ! -e appendonly.aof ]" };
    let script = format!(
        "# With appendonly on, dump.rdb is not loaded. Its copy becomes the first append-only \
         file.\nif [ -f dump.rdb ] && [ ! -e appendonlydir ]{extra_condition}; then\n  cp -p \
         dump.rdb temp.rdb && mv temp.rdb appendonly.aof || {{ rm -f temp.rdb; exit 1; }}\nfi\n"
    );

    if !facts.platform(server).has_init_containers {
        add_entrypoint(facts, object, script)
    } else {
        add_init_container(facts, object, &script)
    }
}

/// Whether Redis persists only snapshots, uses the default file names, and can load a snapshot as
/// an append-only file.
fn has_convertible_snapshot(facts: &ManifestFacts<'_>) -> bool {
    let image = &facts.redis.server.id.image;
    let loads_snapshots = image.is_official() && image.major().is_none_or(|major| major >= 4);
    let has_default_names = DEFAULT_FILE_NAMES
        .into_iter()
        .all(|(name, file)| facts.known_setting_or(name, file) == Some(file));
    let has_only_snapshots =
        facts.persistence().is_some_and(|(append_only, snapshots)| !append_only && snapshots);

    facts.is_persistent() && has_only_snapshots && has_default_names && loads_snapshots
}

/// Runs the script before the image's entrypoint in a Compose service.
fn add_entrypoint(
    facts: &ManifestFacts<'_>,
    service: &Object,
    script: String,
) -> Option<Vec<Edit>> {
    let has_default_start = facts.redis.data.dir == "/data"
        && ["command", "workingDir"].iter().all(|field| facts.field_value(field).is_none());
    if !has_default_start {
        return None;
    }

    Some(vec![Edit::Set {
        place: service.place.clone(),
        // The service is a key of `services`, and not an entry of a list.
        is_entry: false,
        keys: vec!["entrypoint".into()],
        // Compose turns `$$` into `$`. The last `sh` fills `$0`, so that `$@` is the whole command.
        value: json!(["sh", "-c", script + "exec docker-entrypoint.sh \"$$@\"\n", "sh"]),
    }])
}

/// Runs the script in an init container that has the image and the data volume of Redis.
fn add_init_container(
    facts: &ManifestFacts<'_>,
    workload_object: &Object,
    script: &str,
) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let data = &facts.redis.data;

    // The container must be written in one plain file. Otherwise the edit would put rendered values
    // into a chart's template, or the values of one overlay into a kustomize base.
    let is_in_one_file = workload_object
        .places
        .iter()
        .filter(|(pointer, _)| pointer.starts_with(&server.id.pointer))
        .all(|(_, place)| place.file == workload_object.place.file);
    let is_chart_template = workload_object.place.file.iter().any(|part| part == "templates");
    if !is_in_one_file || is_chart_template {
        return None;
    }

    let mount = workload_object.at(&data.mount)?;
    // The init container gets a copy of this one mount, so all data files must be at its top. A
    // `subPathExpr` would need the environment variables of the Redis container.
    let has_nested_mounts = !data.below.is_empty();
    let data_is_at_mount_root = data.dir == data.mount_path && !has_nested_mounts;
    let has_sub_path_expression = !mount["subPathExpr"].is_null();
    if !data_is_at_mount_root || has_sub_path_expression {
        return None;
    }

    let redis_container = workload_object.at(&server.id.pointer)?;
    let mut init_container = json!({
        "name": "convert-snapshot",
        "image": redis_container["image"],
        "workingDir": data.dir,
        "command": ["sh", "-c", script]
    });
    // Quotas and Pod Security apply to init containers too.
    for field in ["imagePullPolicy", "resources", "securityContext"] {
        if !redis_container[field].is_null() {
            init_container[field] = redis_container[field].clone();
        }
    }
    init_container["volumeMounts"] = json!([mount]);

    let pointer = format!("{}/initContainers", facts.workload(server)?.pod_spec());
    let mut edits = vec![facts.push_to_list(&pointer, init_container)?];
    // In a rolling update, the new pod would copy the snapshot before the old pod's last save.
    edits.extend(facts.set_recreate_strategy());
    Some(edits)
}
