//! Rule: the data directory is on a volume that is deleted or left behind, such as an emptyDir or a
//! hostPath.

use super::data_on_no_volume::with_rollout_advice;
use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{Edit, FactSource, Vocabulary, compose, roles::Volume};
use redis_conformance_observation::{
    events::Destroys,
    observation::ShardRecord,
    persistence::StorageKind,
    view::{HealthView, Member},
};
use redis_conformance_verdicts::{finding::Finding, rule_ids};

pub(crate) const RULE: CauseRule = CauseRule {
    id: rule_ids::DATA_ON_TEMPORARY_VOLUME,
    title: "The data is on a volume that can be lost or left behind",
    category: Category::NoVolume,
    explanation: "An emptyDir goes with its pod, and one in memory also with a reboot. A hostPath \
                  stays on its node, and many hosts empty their `/tmp` at boot. An anonymous \
                  volume is left behind by `docker compose down`.",
    fix: "Keep the data on a {new_claim}. Copy the data first: the new directory starts \
          empty.",
    predict: |facts| Vec::from_iter(predict_loss_at_boot(facts)),
    confirm: |context| Some(with_rollout_advice(context.facts, confirm(context)?, &RULE)),
    check: |facts| Some(with_rollout_advice(facts, check(facts)?, &RULE).fix_moves_data()),
    bad_and_good_example: Some([
        "volume: {emptyDir: {}, persistentVolumeClaim: null}",
        "volume: {emptyDir: {}, persistentVolumeClaim: null}\nredis.conf: |\n  appendonly no\n  \
         save \"\"",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that a restart lost in a test run, if the event destroyed the volume or left it
/// behind.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_loss_at_restart()?;
    let old_master = context.affected_member()?;
    let workload = context.facts.workload(context.server())?;
    let event_destroys = context.observation.event?.spec().destroys;
    let persistence = &shard.persistence;
    let directory = &persistence.directory;

    let view = context.view();
    let has_moved = has_moved_to_another_node(view, shard, old_master);
    if has_moved && let Some(volume_name) = &persistence.host_volume {
        return Some(explain_left_on_node(context, directory, volume_name));
    }

    // Name the storage, or give up if this storage should have survived the event.
    let is_pod_replaced = is_pod_replaced(view, old_master, event_destroys);
    let volume = persistence.volume.as_ref().and_then(|name| workload.volume(name));
    let is_ephemeral = volume.as_ref().is_some_and(|(_, volume)| volume["ephemeral"].is_object());
    let storage_description = match persistence.storage {
        StorageKind::HostPath if has_moved => "a directory of its node (hostPath)",
        // A reboot of the node keeps the pod, but clears its memory.
        StorageKind::Memory if is_pod_replaced || event_destroys == Destroys::Memory => {
            &format!("{} in memory", context.facts.words().temporary_volume)
        }
        // The remaining kinds of storage are lost only with the pod.
        _ if !is_pod_replaced => return None,
        // The test runs a Compose service as a pod, in which an emptyDir stands for the container's
        // own files or for an anonymous volume. Name what the user has in the Compose file.
        StorageKind::EmptyDir if compose::has_data_in_container(workload.object) => "on no volume",
        StorageKind::EmptyDir => workload.object.platform().words.temporary_volume,
        _ if is_ephemeral => "a volume that is deleted with its pod",
        _ => return None,
    };

    let unused_claim_note = context.facts.unused_claim_note(context.server());
    let why = format!("the data directory {directory} is {storage_description}{unused_claim_note}");
    // For example, a Compose service mounts `redis-data:/var/lib/redis`, but Redis writes to
    // `/data`.
    if let Some((path, place)) = compose::misplaced_volume(workload.object) {
        let why = format!("{why}; the volume for the data is mounted at {path}");
        return Some(context.explain(why).at(place).fix(mount_advice(directory)).fix_moves_data());
    }
    let place = volume.map(|(pointer, _)| workload.object.place_of(&pointer));
    Some(context.explain(why).at(place).fix_moves_data())
}

/// Whether the old master's pod, and with it the pod's volumes, no longer serves the data.
///
/// The kind of event alone does not decide that. For example, a test of failover only stops and
/// starts a Compose container, which keeps its volumes.
fn is_pod_replaced(view: &HealthView, old_master: &Member, event_destroys: Destroys) -> bool {
    // A member's `uid` identifies its pod, and its `run_id` its process.
    let mut in_old_pod = view.members.iter().filter(|member| member.uid == old_master.uid);
    let Some(member) = in_old_pod.find(|member| member.container == old_master.container) else {
        return true;
    };

    // The old pod is still listed, but may be out of use: it can be on a lost node, or belong to a
    // workload that was renamed. It is in use if Redis has started again in it.
    let has_restarted_in_place = !member.terminating && member.run_id != old_master.run_id;
    event_destroys == Destroys::Pod && !has_restarted_in_place
}

/// Whether the Redis that was read after the event runs on another node than the old master did.
fn has_moved_to_another_node(view: &HealthView, shard: &ShardRecord, old_master: &Member) -> bool {
    let Some(read_back) = &shard.read_back else { return false };
    view.redis().any(|(member, _)| member.pod == read_back.pod && member.node != old_master.node)
}

/// Explains data that stayed on the old node, in the hostPath of this `PersistentVolume`.
fn explain_left_on_node(
    context: &SymptomContext<'_>,
    directory: &str,
    volume_name: &str,
) -> Explanation {
    let mut volumes = context.facts.objects.manifests.of_kind("PersistentVolume");
    let volume = volumes.find(|volume| volume.name() == volume_name);
    let place = volume.map(|volume| volume.place_of("/spec/hostPath"));

    let why = format!(
        "the data directory {directory} is a directory of its node (hostPath of PersistentVolume \
         {volume_name})"
    );
    let fix = "Give the PersistentVolume a `nodeAffinity` for the node that has the data, or copy \
               the data to a claim of a storage class.";
    context.explain(why).at(place).fix(fix).fix_endangers_data()
}

fn mount_advice(directory: &str) -> String {
    format!("Mount this volume at {directory}. Copy the data first: the volume is empty.")
}

/// Predicts the loss of data in the host's `/tmp`. No run shows it, because the volume that stands
/// in for that folder outlasts a reboot.
fn predict_loss_at_boot(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let data = &facts.redis.data;
    let place = data.place_in_host_tmp(facts.objects, &facts.workload(&facts.redis.server)?)?;
    let (append_only, saves_snapshots) = facts.persistence()?;
    let keeps_data = append_only || (saves_snapshots && !facts.usage.is_explicit_cache());
    if !keeps_data || facts.redis.unknown_dir.is_some() {
        return None;
    }

    let why = format!("{} is in /tmp of the host, which many hosts empty at boot", data.dir);
    let fix = "Use a folder outside /tmp, such as one in /var/lib. Copy the data first: the new \
               folder starts empty.";
    Some(facts.blame_redis(why).at(place).fix(fix).fix_moves_data())
}

/// Predicts the loss from the manifests alone, for a Redis that does not replicate.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let data = &facts.redis.data;
    let (append_only, saves_snapshots) = facts.persistence()?;
    if facts.redis.replicates {
        return None;
    }

    let writes_files = append_only || saves_snapshots;
    // A misplaced volume is one that a Compose service mounts for its data at the wrong path.
    if let Some((path, place)) = compose::misplaced_volume(facts.redis_workload()?)
        && writes_files
    {
        let why =
            format!("the volume at {path} keeps nothing: Redis writes its data to {}", data.dir);
        let explanation = facts.blame_redis(why).at(place).fix(mount_advice(&data.dir));
        return Some(explanation.mark_as_failure(facts.settings_source()));
    }

    let is_temporary =
        matches!(data.volume, Volume::EmptyDir { .. }) && facts.redis.unknown_dir.is_none();
    // `usage` says how the clients use this Redis: as a cache, a queue or a store.
    let is_use_unknown = facts.usage.kind().is_none();
    let snapshots_may_matter = saves_snapshots && is_use_unknown;
    let data_may_matter = append_only || snapshots_may_matter || facts.usage.needs_data();
    if !is_temporary || !data_may_matter {
        return None;
    }

    let workload = facts.workload(server)?;
    let volume_name = workload.object.str_at(&format!("{}/name", data.mount));
    let place = match volume_name.and_then(|name| workload.volume(name)) {
        Some((pointer, _)) => workload.object.place_of(&pointer),
        None => data.place.clone(),
    };
    let lost_data = if append_only { "the append-only file" } else { "the data" };
    let Vocabulary { pod, temporary_storage, .. } = facts.words();
    let why = format!(
        "{lost_data} goes with the {pod}: {} is on {temporary_storage}{}",
        data.dir,
        facts.unused_claim_note(server)
    );

    let explanation = facts.blame_redis(why).at(place);
    // A claim that the pod declares but does not mount suggests that the data was meant to last.
    if facts.unmounted_claim(server).is_some() {
        return Some(
            explanation.mark_as_failure(FactSource::inferred("that volume is meant for the data")),
        );
    }
    Some(explanation)
}

/// Replaces the volume of a single pod with a claim, or with a named volume in Compose.
pub(super) fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let object = facts.redis_workload()?;
    let data = &facts.redis.data;
    let workload = facts.workload(&facts.redis.server)?;
    if facts.pod_count() != 1 || data.place_in_host_tmp(facts.objects, &workload).is_some() {
        return None;
    }
    if !object.platform().has_claims {
        return compose::edits_for_named_volume(object, &data.dir, facts.objects.root);
    }
    // This rule also reports a claim that is bound to a hostPath. That is left as it is, because
    // only the cluster knows which node has its data.
    if matches!(data.volume, Volume::Claim { .. } | Volume::Template { .. }) {
        return None;
    }

    let volume_name = object.str_at(&format!("{}/name", data.mount))?;
    let (pointer, _) = workload.volume(volume_name)?;
    let (new_volume, claim_edits) = facts.volume_with_claim(volume_name)?;
    let mut edits = vec![Edit::set(object, &pointer, new_volume)];
    edits.extend(claim_edits);
    Some(edits)
}
