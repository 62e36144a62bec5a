//! Finds the ways in which a repair of the manifests can harm existing data. A test run cannot show
//! that harm, because it starts without data.
//!
//! The guard (`guard/mod.rs`), which judges each repair, calls these checks. Each compares a Redis,
//! a workload or a field before the repair (`old`) and after it (`new`). It returns the step that
//! the user should take before the rollout, or `None` if there is no such risk.

use redis_conformance_manifest::{
    Difference, Object, ObjectIndex, Quantity,
    json::every_text,
    roles::{Redis, Volume},
};
use serde_json::Value;

const MIB: u64 = 1 << 20;

/// The settings besides `appendonly` that decide which files Redis loads and whether it accepts
/// them, with their defaults.
const LOADING_SETTINGS: [(&str, &str); 7] = [
    ("dir", "./"),
    ("dbfilename", "dump.rdb"),
    ("appendfilename", "appendonly.aof"),
    ("appenddirname", "appendonlydir"),
    ("databases", "16"),
    ("cluster-enabled", "no"),
    ("cluster-config-file", "nodes.conf"),
];

/// Returns all words after the name of a setting, and not only the first. Redis refuses a line with
/// too many, such as `appendonly yes # durable`. A repair that removes the extra words puts the
/// setting into force, so it must count as a change.
fn setting_words<'r>(redis: &'r Redis, name: &str, default: &'r str) -> Vec<&'r str> {
    match redis.server.config.setting(name) {
        Some(setting) => setting.values.iter().map(String::as_str).collect(),
        None => vec![default],
    }
}

fn is_changed(old: &Redis, new: &Redis, name: &str, default: &str) -> bool {
    setting_words(old, name, default) != setting_words(new, name, default)
}

/// Whether the repaired Redis cannot find any data files from before the repair: no volume kept
/// them, and it gets no volume that exists already.
pub(super) fn has_no_old_files(set: &ObjectIndex<'_>, old: &Redis, new: &Redis) -> bool {
    let Some(workload) = set.get(&old.server.id.workload) else { return false };
    // Even without a mount, Docker Compose may have kept the files on an anonymous volume.
    if workload.platform().keeps_image_volumes {
        return false;
    }

    // `set` and `workload` are from before the repair, so what they lack is new.
    let is_new_volume = match &new.data.volume {
        Volume::Claim { object: Some(claim), .. } => set.get(claim).is_none(),
        Volume::Template { .. } => workload.at("/spec/volumeClaimTemplates").is_none(),
        other => !other.outlives_the_pod(),
    };
    is_new_volume && !old.data.volume.outlives_the_pod()
}

/// Warns if `appendonly` changes, because Redis then ignores the files that it loaded before.
pub(super) fn changed_append_only(old: &Redis, new: &Redis) -> Option<String> {
    if !is_changed(old, new, "appendonly", "no") {
        return None;
    }

    let step = if setting_words(new, "appendonly", "no") == ["no"] {
        "With appendonly off, Redis ignores an append-only file of an earlier version. Back the \
         data up, and run `SAVE` before the rollout."
    } else {
        "With appendonly on, Redis ignores a snapshot of an earlier version and later overwrites \
         it. Back the data up. Before the rollout, run `CONFIG SET appendonly yes` on a Redis that \
         has loaded the snapshot, and wait for the rewrite."
    };
    Some(step.into())
}

/// Everything in a workload that decides where the files of Redis are stored.
#[derive(PartialEq)]
struct DataLocation<'a> {
    dir: &'a str,
    volume: &'a Volume,
    mount_path: &'a str,
    /// The volumes that are mounted within the data directory, with their paths.
    mounts_below: &'a [(String, Volume)],
    sub_path: Option<&'a Value>,
    sub_path_expr: Option<&'a Value>,
}

impl<'a> DataLocation<'a> {
    fn new(set: &ObjectIndex<'a>, redis: &'a Redis) -> Self {
        let data = &redis.data;
        let workload = set.get(&redis.server.id.workload);
        let mount_field = |field: &str| workload?.at(&format!("{}/{field}", data.mount));
        Self {
            dir: &data.dir,
            volume: &data.volume,
            mount_path: &data.mount_path,
            mounts_below: &data.below,
            sub_path: mount_field("subPath"),
            sub_path_expr: mount_field("subPathExpr"),
        }
    }
}

/// Warns if Redis starts from other files, or from the data of a master.
pub(super) fn changed_initial_data(
    old_set: &ObjectIndex<'_>,
    old: &Redis,
    new_set: &ObjectIndex<'_>,
    new: &Redis,
) -> Option<String> {
    let mut changed_names: Vec<&str> = LOADING_SETTINGS
        .iter()
        .filter(|(name, default)| is_changed(old, new, name, default))
        .map(|(name, _)| *name)
        .collect();
    // A new line such as `dir /data` may just name the directory that Redis used anyway.
    if old.data.dir == new.data.dir && has_known_dir(old) && has_known_dir(new) {
        changed_names.retain(|name| *name != "dir");
    }

    if DataLocation::new(old_set, old) != DataLocation::new(new_set, new) {
        changed_names.push("the data directory");
    }
    let becomes_replica = new.replicates && !old.replicates;
    if becomes_replica || is_changed(old, new, "replicaof", "") {
        changed_names.push("replicaof");
    }

    if changed_names.is_empty() {
        return None;
    }
    Some(format!(
        "The change to {} decides which data Redis loads, and an earlier version may have left \
         some. Back the data up, and move it to where Redis will load it from.",
        changed_names.join(" and ")
    ))
}

/// Whether the data directory is known, and a `dir` line that sets it is valid.
fn has_known_dir(redis: &Redis) -> bool {
    redis.unknown_dir.is_none() && setting_words(redis, "dir", "").len() == 1
}

/// Warns if a script no longer removes a file, so that Redis loads it.
pub(super) fn file_no_longer_removed(difference: &Difference) -> Option<String> {
    let step = "Redis will load the files that its start removed until now. Back the data up, and \
                check that they are not outdated.";
    let removes_less =
        count_removals(difference.after.as_ref()) < count_removals(difference.before.as_ref());
    removes_less.then(|| step.into())
}

/// Counts the word `rm` in all strings of a field.
fn count_removals(field: Option<&Value>) -> usize {
    let Some(field) = field else { return 0 };
    let mut texts = Vec::new();
    every_text(field, &mut texts);
    texts
        .iter()
        .flat_map(|text| text.split(|letter: char| !letter.is_alphanumeric()))
        .filter(|word| *word == "rm")
        .count()
}

/// Warns if Redis gets another `maxmemory-policy`, and the new one evicts keys.
pub(super) fn new_eviction_policy(old: &Redis, new: &Redis) -> Option<String> {
    const POLICY: &str = "maxmemory-policy";
    const NO_EVICTION: &str = "noeviction";

    let step = "With the new `maxmemory-policy`, a full Redis deletes keys. Check that it holds \
                none that must be kept.";
    let evicts = setting_words(new, POLICY, NO_EVICTION) != [NO_EVICTION];
    (evicts && is_changed(old, new, POLICY, NO_EVICTION)).then(|| step.into())
}

/// Warns if Redis may hold more today than the new `maxmemory` allows.
pub(super) fn lower_maxmemory(set: &ObjectIndex<'_>, old: &Redis, new: &Redis) -> Option<String> {
    // `flatten` treats a value that is unknown like one that is not set.
    let new_maxmemory = new.maxmemory().flatten()?;

    // Redis refuses a line with extra words, so its value was never in force.
    let was_valid = setting_words(old, "maxmemory", "0").len() == 1;
    let old_maxmemory = if was_valid { old.maxmemory().flatten() } else { None };
    let old_limit = old_maxmemory.or_else(|| old.memory_limit(set));
    if old_limit.is_some_and(|old_limit| new_maxmemory >= old_limit) {
        return None;
    }

    Some(format!(
        "Check that `used_memory` of `INFO memory` is below {} MiB: above it, Redis refuses \
         writes or evicts keys.",
        new_maxmemory / MIB
    ))
}

/// Warns if the workload gains a script that creates the first append-only file. The script does
/// not replace an existing append-only file, which may be outdated. A test run never has such a
/// file.
pub(super) fn stale_append_only_file((old, new): (&Object, &Object)) -> Option<String> {
    // The mentions are counted, because a backup sidecar may name the file already.
    let count_mentions =
        |object: &Object| object.json.to_string().matches("appendonly.aof").count();
    let step = "Back the data up. If appendonly was ever on, as before a rollback, Redis loads \
                the old append-only file: run `CONFIG SET appendonly yes` before the rollout, and \
                wait for the rewrite.";
    (count_mentions(new) > count_mentions(old)).then(|| step.into())
}

/// Warns if the claim templates of a StatefulSet change, which the API server refuses.
pub(super) fn changed_claim_templates((old, new): (&Object, &Object)) -> Option<String> {
    let step = "The claim templates of a StatefulSet cannot change. Back the data up, delete the \
                StatefulSet with `--cascade=orphan`, and then roll the change out.";
    (old.at("/spec/volumeClaimTemplates") != new.at("/spec/volumeClaimTemplates"))
        .then(|| step.into())
}

/// Warns if the spec of a claim changes. The API server only lets a claim grow.
pub(super) fn changed_claim(difference: &Difference) -> Option<String> {
    let size =
        |value: &Option<Value>| value.as_ref().and_then(Quantity::parse_limit).map(Quantity::units);
    let grows = difference.pointer.ends_with("/requests/storage")
        && size(&difference.after) > size(&difference.before);
    let is_in_claim_spec =
        difference.key.kind == "PersistentVolumeClaim" && difference.pointer.starts_with("/spec");

    let step = "An existing claim cannot change in this way. Copy its data before you replace it.";
    (is_in_claim_spec && !grows).then(|| step.into())
}

/// Warns if the container gets a lower memory limit, or its first one. The limits are in bytes.
pub(super) fn lower_memory_limit(old: Option<u64>, new: Option<u64>) -> Option<String> {
    let new_limit = new?;
    if old.is_some_and(|old_limit| new_limit >= old_limit) {
        return None;
    }

    Some(format!(
        "Check that `used_memory_rss` of `INFO memory` is well below {} MiB: at its limit, Redis \
         is killed.",
        new_limit / MIB
    ))
}

/// Warns if the image changes.
pub(super) fn changed_image(old: &Redis, new: &Redis) -> Option<String> {
    let step = "Another version may not read the data files of this one. Back the data up.";
    (old.server.id.image != new.server.id.image).then(|| step.into())
}
