//! Redis writes nothing to disk.

use crate::{
    manifest::{Edit, Object, roles::Command},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};
use serde_json::json;

pub(super) const RULE: Rule = Rule {
    id: "persistence-off",
    title: "Redis writes nothing to disk",
    category: Category::NoAppendOnlyFile,
    explanation: "With `appendonly no` and `save \"\"`, every restart begins with no data.",
    fix: "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts \
          empty. Then set `appendonly yes`.",
    confirm,
    check,
    example: Some(["redis.conf: |\n  appendonly no\n  save \"\"", "redis.conf: save \"\""]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let persistence = &context.restarted_shard()?.persistence;
    if persistence.append_only || persistence.snapshots {
        return None;
    }
    let (why, setting) = if context.shard()?.config.get("save").is_some_and(|save| !save.is_empty())
    {
        context.observation.event.filter(|event| event.spec().graceful)?;
        (
            "Redis does not save at shutdown: appendonly is off and shutdown-on-sigterm is nosave",
            "shutdown-on-sigterm",
        )
    } else {
        ("Redis writes nothing to disk: appendonly is off and save is empty", "save")
    };
    Some(advise_append_only(
        context,
        context.explain(why).at(context.server().config.place_of(setting)),
    ))
}

/// Adds the fix that turns on the append-only file, which the manifests may already try to do.
pub(super) fn advise_append_only(context: &Context<'_>, explanation: Explanation) -> Explanation {
    let is_written = context.facts.may_set(context.server(), &["appendonly yes"]);
    let fix =
        match context.facts.mention(context.server(), &["appendonly yes"]).filter(|_| is_written) {
            Some(place) => RULE.fix.replace(
                "set `appendonly yes`",
                &format!("make Redis use the `appendonly yes` at {place}, which has no effect"),
            ),
            None => RULE.fix.to_owned(),
        };
    explanation.fix(fix).endangers_data()
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_unused = facts.persistence()? == (false, false)
        && facts.redis.data.volume.outlives_the_pod()
        && !may_save(facts);
    is_unused.then(|| {
        facts
            .warn_of("save", "the volume keeps nothing: appendonly is off and save is empty")
            .endangers_data()
    })
}

/// Whether Redis or its hook may write a snapshot when the pod stops.
fn may_save(facts: &Facts<'_>) -> bool {
    let is_unread = |command: &Command| !command.is_followed && command.program().ends_with("sh");
    let scripts = facts.scripts(&facts.redis.server);
    let mut hook = scripts.iter().flat_map(|script| &script.pre_stop);
    facts.has_shutdown_flag("save")
        || hook.any(|command| {
            command.is_given("save") || command.is_given("bgsave") || is_unread(command)
        })
}

/// Turns the append-only file on, unless Redis would then ignore a backup that the manifests
/// restore.
pub(super) fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let edits = facts
        .configure("appendonly", "yes")
        .filter(|_| facts.usage.restore.as_ref().is_none_or(|restore| restore.converts))?;
    let commented = edits.into_iter().map(|edit| match edit {
        Edit::Append { place, line } => Edit::Append {
            place,
            line: format!("\n# Keep the writes since the last snapshot.\n{line}"),
        },
        other => other,
    });
    Some(commented.chain(convert_snapshot(facts).unwrap_or_default()).collect())
}

/// Adds an init container, or an entrypoint in Compose, that copies the snapshot to the first
/// append-only file.
fn convert_snapshot(facts: &Facts<'_>) -> Option<Vec<Edit>> {
    let (server, object) = (&facts.redis.server, facts.object()?);
    let names = [
        ("dbfilename", "dump.rdb"),
        ("appendfilename", "appendonly.aof"),
        ("appenddirname", "appendonlydir"),
    ];
    let has_default_names = names.iter().all(|(name, file)| facts.known(name, file) == Some(file));
    let loads_snapshots =
        server.id.image.is_official() && server.id.image.major().is_none_or(|major| major >= 4);
    if !(facts.is_persistent()
        && facts.persistence()? == (false, true)
        && has_default_names
        && loads_snapshots)
    {
        return None;
    }
    // Redis 7 moves the copy into appendonlydir. One that it has left is unused, and may be older
    // than the snapshot.
    let unused =
        if server.id.image.major() >= Some(7) { "" } else { " && [ ! -e appendonly.aof ]" };
    let script = format!(
        "# With appendonly on, dump.rdb is not loaded. Its copy becomes the first append-only \
         file.\nif [ -f dump.rdb ] && [ ! -e appendonlydir ]{unused}; then\n  cp -p dump.rdb \
         temp.rdb && mv temp.rdb appendonly.aof || {{ rm -f temp.rdb; exit 1; }}\nfi\n"
    );
    if !facts.is_compose(server) {
        return add_init_container(facts, object, &script);
    }
    let has_default_start = facts.redis.data.dir == "/data"
        && ["command", "workingDir"].iter().all(|field| facts.value(field).is_none());
    let value = json!(["sh", "-c", script + "exec docker-entrypoint.sh \"$$@\"\n", "sh"]);
    has_default_start.then(|| {
        vec![Edit::Set {
            place: object.place.clone(),
            is_entry: false,
            keys: vec!["entrypoint".into()],
            value,
        }]
    })
}

fn add_init_container(facts: &Facts<'_>, object: &Object, script: &str) -> Option<Vec<Edit>> {
    let (server, data) = (&facts.redis.server, &facts.redis.data);
    // A chart would get rendered values in its template, and a base those of one overlay.
    let mut places =
        object.places.iter().filter(|(pointer, _)| pointer.starts_with(&server.id.pointer));
    let is_plain = places.all(|(_, place)| place.file == object.place.file)
        && !object.place.file.iter().any(|part| part == "templates");
    let mount = object.at(&data.mount).filter(|mount| {
        is_plain
            && data.dir == data.mount_path
            && data.below.is_empty()
            && mount["subPathExpr"].is_null()
    })?;
    let redis = object.at(&server.id.pointer)?;
    let mut init = json!({"name": "convert-snapshot", "image": redis["image"], "workingDir": data.dir, "command": ["sh", "-c", script]});
    // Quotas and Pod Security apply to init containers too.
    for field in ["imagePullPolicy", "resources", "securityContext"]
        .into_iter()
        .filter(|field| !redis[field].is_null())
    {
        init[field] = redis[field].clone();
    }
    init["volumeMounts"] = json!([mount]);
    let added =
        facts.push(&format!("{}/initContainers", facts.workload(server)?.pod_spec()), init)?;
    // In a rolling update the copy would come before the old pod's last save.
    Some([added].into_iter().chain(facts.recreate()).collect())
}
