//! Rule: Redis is not permitted to write to its data directory.
//!
//! The manifests can show three reasons: Redis runs as a user that does not own the volume, the
//! root file system is read-only, or the image of Redis 8 leaves a new disk owned by the user root.
//! [`explain_lost_and_found`] describes the last one.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{
    Edit, provisions_disks,
    roles::{Data, ScriptCommand, Volume},
};
use redis_conformance_observation::{
    events::Event, observation::ContainerLog, view::ProblemKind, wordings::Logged,
};
use redis_conformance_verdicts::{finding::Finding, survival::Cause};
use std::path::Path;

pub(super) const RULE: CauseRule = CauseRule {
    id: "data-directory-not-writable",
    title: "Redis cannot write to its data directory",
    explanation: "A new disk belongs to root. A Redis that runs as another user cannot save \
                  there: it crashes, answers `MISCONF`, or fails to save at shutdown. A read-only \
                  mount or root has the same effect. The image of Redis 8 takes over its \
                  directory only if that holds nothing else, and an ext4 disk has `lost+found`.",
    fix: "Set `fsGroup` in the pod's `securityContext` to the group that Redis runs as.",
    confirm,
    predict,
    check,
    doubtful_events: Event::ALL,
    bad_and_good_example: Some([
        "pod: {securityContext: {runAsUser: 1000}}",
        "pod: {securityContext: {runAsUser: 1000, fsGroup: 1000}}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

const COMPOSE_FIX: &str = "Remove `user`: the image gives up root by itself. A new named volume \
                           belongs to the user of the image, 999.";
const MOUNT_FIX: &str = "Mount a writable volume at the data directory.";

/// The user that the official images run Redis as.
const IMAGE_USER: u64 = 999;

/// Explains a failure in a test run, if the log shows that Redis was denied access to a data file.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let log = log_of_failed_server(context)?;
    let line = log
        .lines
        .iter()
        .rfind(|line| Logged::NotPermitted.is_in(line) && Logged::DataFile.is_in(line))?;

    // If Redis crashed, the report's list of causes shows the crash and not this explanation.
    let crash_cause =
        context.crash().map(|crash| Cause { text: crash.text.clone(), place: crash.place.clone() });
    let why = "Redis cannot write to its data directory";
    let explanation =
        Explanation { reported_cause: crash_cause, ..context.explain(why).quote(line.as_str()) };
    // At an upgrade, the Redis that could not save is the old one, which is already deployed. A
    // change to the new manifests would not rescue its data.
    if context.shard_with_loss_at_upgrade().is_some() {
        return Some(explanation.fix(
            "The old Redis cannot save. Before the rollout, copy its data with `redis-cli --rdb \
             dump.rdb`, and put that file on the volume.",
        ));
    }

    let data = &context.redis()?.data;
    Some(add_fix(context, explanation, data, line))
}

/// Returns the log that would show a failed save, or `None` if the symptom does not suggest one.
fn log_of_failed_server<'a>(context: &SymptomContext<'a>) -> Option<&'a ContainerLog> {
    // If a restart lost writes, the process that was stopped may have failed to save them.
    if context.shard_with_loss_at_restart().is_some() {
        return context.log_before_event();
    }

    let has_crashed = context.has_problem(&[ProblemKind::Crash]) && context.is_down();
    // After a failed save, Redis refuses writes with the error `MISCONF`.
    if has_crashed || context.write_error_with_code("MISCONF").is_some() {
        context.logs().rfind(|log| !log.lines.is_empty())
    } else {
        None
    }
}

/// Adds the location and the fix that match the reason why the directory is not writable.
fn add_fix(
    context: &SymptomContext<'_>,
    explanation: Explanation,
    data: &Data,
    log_line: &str,
) -> Explanation {
    let is_on_no_volume = data.volume == Volume::Container;
    if log_line.contains("Read-only") || is_on_no_volume {
        return explanation.at(data.place.clone()).fix(MOUNT_FIX);
    }
    if let Some(advice) = missing_folder_advice(context, &data.dir) {
        return explanation.at(data.place.clone()).fix(advice);
    }
    if let Some(prediction) = explain_lost_and_found(context.facts, "is not") {
        return Explanation {
            why: prediction.why,
            place: prediction.place,
            fix: prediction.fix,
            ..explanation
        };
    }

    let place = context
        .place_of_field("securityContext/runAsUser")
        .or_else(|| context.place_of_field("securityContext"));
    let explanation = explanation.at(place);
    if !context.facts.platform(context.server()).has_fs_group {
        return explanation.fix(COMPOSE_FIX);
    }

    let has_fs_group = context.place_of_field("securityContext/fsGroup").is_some();
    if has_fs_group || matches!(data.volume, Volume::HostPath { .. }) {
        return explanation.fix(
            "Give the directory to Redis' user with `chown`, for example in an init container: \
             `fsGroup` does not help here.",
        );
    }

    // The rule's usual fix applies: set `fsGroup`.
    explanation
}

/// Returns the fix for a path that the server may not write to, if the path is on a bind mount
/// whose folder is missing from the Compose project.
pub(super) fn missing_folder_advice(context: &SymptomContext<'_>, path: &str) -> Option<String> {
    let service = context.facts.objects.get(&context.server().id.workload)?;
    let lifecycle = service.compose_lifecycle()?;
    let mounts_of_missing_folders = &lifecycle.root_folders;
    let folder =
        mounts_of_missing_folders.iter().find(|folder| Path::new(path).starts_with(folder))?;
    Some(format!(
        "Create the folder that is bound to {folder}, and give it to the user of Redis. On Linux, \
         Docker creates a missing one for root."
    ))
}

/// Predicts from the manifests alone that the user of Redis may not write to a new volume.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let Some(run_as_user) = facts.field_value("securityContext/runAsUser") else {
        return explain_lost_and_found(facts, "would not be");
    };
    let user = run_as_user.as_u64()?;
    if user == 0 || facts.field_value("securityContext/fsGroup").is_some() {
        return None;
    }

    let server = &facts.redis.server;
    if !facts.platform(server).has_fs_group {
        // A Compose service is read as a pod, in which its `user` has become `runAsUser`.
        let image = &server.id.image;
        let is_locked_out =
            user != IMAGE_USER && image.is_official() && !image.has_open_data_directory();
        if !is_locked_out || !facts.is_persistent() {
            return None;
        }
        let why = format!("user {user} would not be allowed to write to a new named volume");
        return Some(facts.blame_field("securityContext/runAsUser", why).fix(COMPOSE_FIX));
    }

    let is_claim =
        matches!(facts.redis.data.volume, Volume::Claim { .. } | Volume::Template { .. });
    if !is_claim || facts.may_run(server, changes_permissions) {
        return None;
    }
    let why = format!("user {user} may not be allowed to write to a new disk: there is no fsGroup");
    Some(facts.blame_field("securityContext/runAsUser", why))
}

/// Predicts failed writes to a read-only root. Unlike `check`, this is also reported after a test
/// run, because a run ends before the first snapshot is due.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    Vec::from_iter(explain_read_only_root(facts))
}

/// Explains a data directory that is on the container's read-only root file system.
fn explain_read_only_root(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    const FIELD: &str = "securityContext/readOnlyRootFilesystem";
    let data = &facts.redis.data;
    let has_read_only_root = facts.field_value(FIELD)?.as_bool() == Some(true);
    let has_no_volume = data.volume == Volume::Container && facts.redis.unknown_dir.is_none();
    if !has_read_only_root || !has_no_volume {
        return None;
    }

    // Even without a mount in the manifests, the directory may be off the root file system.
    let image = &facts.redis.server.id.image;
    let top_folder = data.dir.split('/').nth(1);
    let is_on_root = match top_folder {
        // An image that declares `VOLUME /data` gets a writable volume there.
        Some("data") => image.declares_data_volume() == Some(false),
        // For example, `/dev/shm` is a file system of its own.
        Some("dev") => false,
        // We do not know which volumes an unofficial image declares.
        _ => image.is_official(),
    };
    if !is_on_root {
        return None;
    }

    let (append_only, saves_snapshots) = facts.persistence()?;
    // Such a volume, for example at `/data/appendonlydir`, may hold the append-only files.
    let has_volume_in_subfolder = !data.below.is_empty();
    let effect = if append_only && !has_volume_in_subfolder {
        "it would not start"
    } else if saves_snapshots
        && facts.known_setting_or("stop-writes-on-bgsave-error", "yes")? == "yes"
    {
        "after the first snapshot fails, it refuses every write"
    } else {
        return None;
    };
    let why =
        format!("Redis cannot write to {}, which is on the read-only root: {effect}", data.dir);
    Some(facts.blame_field(FIELD, why).fix(MOUNT_FIX))
}

/// Explains a new disk that stays owned by root, so that Redis cannot write to it.
///
/// The entry point of Redis 8 gives the data directory to the user of Redis only if the directory
/// holds nothing else. But a new ext4 disk has the folder `lost+found` at its top.
fn explain_lost_and_found(facts: &ManifestFacts<'_>, is_not: &str) -> Option<Explanation> {
    let server = &facts.redis.server;
    let data = &facts.redis.data;
    let workload = facts.workload(server)?;
    let class_name = match &data.volume {
        Volume::Claim { object, .. } => {
            let claim = facts.objects.get(object.as_ref()?)?;
            claim.str_at("/spec/storageClassName")?
        }
        Volume::Template { name } => {
            let (_, template) = workload.claim_template(name)?;
            template["spec"]["storageClassName"].as_str()?
        }
        _ => return None,
    };

    // With `runAsUser`, the entry point plays no part. A `subPath` does not contain `lost+found`.
    let sets_user = facts.field_value("securityContext/runAsUser").is_some();
    let mounts_sub_path = workload.object.at(&format!("{}/subPath", data.mount)).is_some();
    if sets_user || mounts_sub_path {
        return None;
    }
    if facts.may_run(server, prepares_disk) || starts_by_script(facts) {
        return None;
    }

    // This is `None` if the pod has an `fsGroup`, or does not use the entry point of Redis 8.
    let group = facts.needed_fs_group()?;
    let writes_to_top_of_disk = data.dir == data.mount_path && facts.is_persistent();
    let storage_class = facts.objects.named("StorageClass", /* namespace */ "", class_name);
    let provisioner = storage_class.and_then(|class| class.str_at("/provisioner"));
    if !writes_to_top_of_disk || !provisions_disks(class_name, provisioner) {
        return None;
    }

    let why = format!(
        "Redis {is_not} allowed to write to a disk of class {class_name}: its image leaves a \
         directory with lost+found to root"
    );
    let fix = format!("Set `fsGroup: {group}` in the pod's `securityContext`.");
    Some(facts.blame_field("image", why).fix(fix))
}

/// Whether the command changes permissions or deals with `lost+found`.
fn prepares_disk(command: &ScriptCommand) -> bool {
    // `contains_words` splits at `+`, so "lost found" matches `rm -r /data/lost+found`.
    changes_permissions(command) || command.contains_words("lost found")
}

/// Whether the command runs `chown` or `chmod`, itself or as an argument of `find` or `xargs`.
fn changes_permissions(command: &ScriptCommand) -> bool {
    ["chown", "chmod"]
        .iter()
        .any(|program| command.program() == *program || command.has_argument(program))
}

/// Whether a script starts Redis. Then Redis stays root and can write to the disk, because the
/// entry point switches to another user only if it starts Redis itself.
fn starts_by_script(facts: &ManifestFacts<'_>) -> bool {
    // The scripts of the init containers come first.
    let scripts = facts.scripts(&facts.redis.server);
    let Some(own_script) = scripts.last() else { return false };
    own_script.start.iter().any(|command| command.calls_recorded_script)
}

/// Sets `fsGroup`. Returns `None` without that field, and on a read-only root.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let set_fs_group = facts.set_fs_group()?;
    if !facts.platform(&facts.redis.server).has_fs_group || explain_read_only_root(facts).is_some()
    {
        return None;
    }
    Some(vec![set_fs_group])
}
