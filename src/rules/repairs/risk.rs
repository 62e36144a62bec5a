//! How a repair can harm data that a run does not have. Each function returns what to do before the
//! rollout.

use crate::manifest::{
    Difference, Index, Object, Quantity,
    json::every_text,
    roles::{Redis, Volume},
};
use serde_json::Value;

/// The settings besides `appendonly` that decide which files Redis loads and whether it accepts
/// them, with their defaults.
const LOADING: [(&str, &str); 7] = [
    ("dir", "./"),
    ("dbfilename", "dump.rdb"),
    ("appendfilename", "appendonly.aof"),
    ("appenddirname", "appendonlydir"),
    ("databases", "16"),
    ("cluster-enabled", "no"),
    ("cluster-config-file", "nodes.conf"),
];

/// All words of a setting. Redis refuses a line with too many, so removing those puts the setting
/// in force.
fn setting<'r>(redis: &'r Redis, name: &str, default: &'r str) -> Vec<&'r str> {
    redis.server.config.setting(name).map_or_else(
        || vec![default],
        |setting| setting.values.iter().map(String::as_str).collect(),
    )
}

fn changes(old: &Redis, new: &Redis, name: &str, default: &str) -> bool {
    setting(old, name, default) != setting(new, name, default)
}

/// Whether no volume kept the files of Redis, and it gets none that exists already. Docker Compose
/// keeps an anonymous volume.
pub(super) fn has_no_old_files(set: &Index<'_>, old: &Redis, new: &Redis) -> bool {
    let Some(workload) =
        set.get(&old.server.id.workload).filter(|workload| !workload.is_of_compose())
    else {
        return false;
    };
    let is_new = match &new.data.volume {
        Volume::Claim { object: Some(claim), .. } => set.get(claim).is_none(),
        Volume::Template { .. } => workload.at("/spec/volumeClaimTemplates").is_none(),
        other => !other.outlives_the_pod(),
    };
    is_new && !old.data.volume.outlives_the_pod()
}

pub(super) fn append_only(old: &Redis, new: &Redis) -> Option<String> {
    let step = if setting(new, "appendonly", "no") == ["no"] {
        "With appendonly off, Redis ignores an append-only file of an earlier version. Back the \
         data up, and run `SAVE` before the rollout."
    } else {
        "With appendonly on, Redis ignores a snapshot of an earlier version and later overwrites \
         it. Back the data up. Before the rollout, run `CONFIG SET appendonly yes` on a Redis that \
         has loaded the snapshot, and wait for the rewrite."
    };
    changes(old, new, "appendonly", "no").then(|| step.into())
}

/// Redis starts from other files, or from the data of a master.
pub(super) fn other_data(sides: [(&Index<'_>, &Redis); 2]) -> Option<String> {
    let [(_, old), (_, new)] = sides;
    let [before, after] = sides.map(|(set, Redis { server, data, .. })| {
        let below = ["subPath", "subPathExpr"].map(|field| {
            set.get(&server.id.workload)?.at(&format!("{}/{field}", data.mount)).cloned()
        });
        (&data.dir, &data.volume, &data.mount_path, &data.below, below)
    });
    // `dir /data` may only name the working directory.
    let is_plain =
        |redis: &Redis| redis.unknown_dir.is_none() && setting(redis, "dir", "").len() == 1;
    let has_same_dir = old.data.dir == new.data.dir && is_plain(old) && is_plain(new);
    let settings = LOADING
        .iter()
        .filter(|(name, default)| changes(old, new, name, default))
        .map(|(name, _)| *name);
    let settings = settings.filter(|name| *name != "dir" || !has_same_dir);
    let follows = new.replicates && !old.replicates || changes(old, new, "replicaof", "");
    let changed: Vec<&str> = settings
        .chain((before != after).then_some("the data directory"))
        .chain(follows.then_some("replicaof"))
        .collect();
    (!changed.is_empty()).then(|| {
        format!(
            "The change to {} decides which data Redis loads, and an earlier version may have \
             left some. Back the data up, and move it to where Redis will load it from.",
            changed.join(" and ")
        )
    })
}

/// A script no longer removes a file, so Redis loads it.
pub(super) fn kept_file(difference: &Difference) -> Option<String> {
    let removals = |value: Option<&Value>| {
        let mut texts = Vec::new();
        value.into_iter().for_each(|value| every_text(value, &mut texts));
        texts
            .iter()
            .flat_map(|text| text.split(|letter: char| !letter.is_alphanumeric()))
            .filter(|word| *word == "rm")
            .count()
    };
    let step = "Redis will load the files that its start removed until now. Back the data up, and \
                check that they are not outdated.";
    (removals(difference.after.as_ref()) < removals(difference.before.as_ref()))
        .then(|| step.into())
}

pub(super) fn eviction(old: &Redis, new: &Redis) -> Option<String> {
    let (name, never) = ("maxmemory-policy", "noeviction");
    let step = "With the new `maxmemory-policy`, a full Redis deletes keys. Check that it holds \
                none that must be kept.";
    (changes(old, new, name, never) && setting(new, name, never) != [never]).then(|| step.into())
}

/// Redis may hold more today than the new `maxmemory` allows.
pub(super) fn lower_maxmemory(set: &Index<'_>, old: &Redis, new: &Redis) -> Option<String> {
    // A line with further words was never in force.
    let was_valid = setting(old, "maxmemory", "0").len() == 1;
    let (maxmemory, most) = (
        new.maxmemory()??,
        old.maxmemory().flatten().filter(|_| was_valid).or_else(|| old.memory_limit(set)),
    );
    most.is_none_or(|most| maxmemory < most).then(|| {
        format!(
            "Check that `used_memory` of `INFO memory` is below {} MiB: above it, Redis refuses \
             writes or evicts keys.",
            maxmemory >> 20
        )
    })
}

/// A script that creates the first append-only file does not replace an old one, and a run has
/// none.
pub(super) fn stale_file((old, new): (&Object, &Object)) -> Option<String> {
    // A backup sidecar may name the file already.
    let mentions = |object: &Object| object.json.to_string().matches("appendonly.aof").count();
    let step = "Back the data up. If appendonly was ever on, as before a rollback, Redis loads \
                the old append-only file: run `CONFIG SET appendonly yes` before the rollout, and \
                wait for the rewrite.";
    (mentions(new) > mentions(old)).then(|| step.into())
}

/// The API server refuses a change to the claim templates of a StatefulSet.
pub(super) fn claim_templates((old, new): (&Object, &Object)) -> Option<String> {
    let step = "The claim templates of a StatefulSet cannot change. Back the data up, delete the \
                StatefulSet with `--cascade=orphan`, and then roll the change out.";
    (old.at("/spec/volumeClaimTemplates") != new.at("/spec/volumeClaimTemplates"))
        .then(|| step.into())
}

/// The API server lets a claim only grow.
pub(super) fn other_claim(difference: &Difference) -> Option<String> {
    let size =
        |value: &Option<Value>| value.as_ref().and_then(Quantity::of_limit).map(Quantity::units);
    let grows = difference.pointer.ends_with("/requests/storage")
        && size(&difference.after) > size(&difference.before);
    let is_of_claim =
        difference.key.kind == "PersistentVolumeClaim" && difference.pointer.starts_with("/spec");
    (is_of_claim && !grows).then(|| {
        "An existing claim cannot change in this way. Copy its data before you replace it.".into()
    })
}

pub(super) fn lower_memory_limit(old: Option<u64>, new: Option<u64>) -> Option<String> {
    let limit = new.filter(|new| old.is_none_or(|old| *new < old))?;
    Some(format!(
        "Check that `used_memory_rss` of `INFO memory` is well below {} MiB: at its limit, Redis \
         is killed.",
        limit >> 20
    ))
}

pub(super) fn other_image(old: &Redis, new: &Redis) -> Option<String> {
    let step = "Another version may not read the data files of this one. Back the data up.";
    (old.server.id.image != new.server.id.image).then(|| step.into())
}
