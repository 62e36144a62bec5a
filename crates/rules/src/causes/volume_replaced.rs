//! Rule: after an upgrade, Redis mounts a different volume and no longer sees its data.
//!
//! `confirm` explains a symptom that a test run has seen while it upgraded a deployment from the
//! old manifests to the new ones.
//!
//! A [`ShardRecord`] describes one master before or after the upgrade. Its `persistence.source`
//! names the storage that outlives the pod, such as `claim data-redis-0`.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Workload, roles::Server};
use redis_conformance_observation::{observation::ShardRecord, persistence::StorageKind};
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::VOLUME_REPLACED,
    title: "The change can leave Redis without its old volume",
    category: Category::DataLeftBehind,
    explanation: "The new pod mounts another claim, or none. The claims of a StatefulSet are \
                  named after it and its template, so a new name means a new, empty claim.",
    fix: "Keep the old names, or mount the old claim with `claimName`. Otherwise stop the writers \
          and copy the data to the new volume first.",
    confirm,
    ..CauseRule::FALLBACK
};

/// How an upgrade changed the identity of the Redis workload.
#[derive(Clone, Copy)]
struct WorkloadChange {
    /// The data was on a claim, and the workload is now in another namespace.
    has_left_namespace_of_claim: bool,
    /// The workload has another kind, namespace or name.
    is_renamed: bool,
}

/// Explains writes that were lost in an upgrade, if the new master has another volume.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let (old_shard, new_shard) = context.shard_with_loss_at_upgrade()?;
    let old_volume = old_shard.persistence.describe_source(context.facts.objects.manifests)?;
    let server = context.server_after_event();
    let workload = context.facts.workload(server)?;

    let old_member = context.affected_member()?;
    let namespace = &server.id.workload.namespace;
    let change = WorkloadChange {
        has_left_namespace_of_claim: old_shard.persistence.storage == StorageKind::Claim
            && old_member.namespace != *namespace,
        is_renamed: old_member.workload != server.id.workload.to_string(),
    };
    if keeps_volume(old_shard, new_shard, change) {
        return None;
    }

    let new_storage = match new_shard.persistence.describe_source(context.facts.objects.manifests) {
        Some(volume) if change.has_left_namespace_of_claim => {
            format!("starts on a new, empty {volume} in namespace {namespace}")
        }
        Some(volume) => format!("starts on the new, empty {volume}"),
        None => {
            format!(
                "has no {} under its data directory {}",
                context.facts.words().claim,
                new_shard.persistence.directory
            )
        }
    };
    let old_claim_is_deleted = context.observation.upgrade.as_ref()?.claim_deletion.is_some();
    let verb = if old_claim_is_deleted { "was" } else { "stays" };
    let message = format!("Redis {new_storage}; its data {verb} on {old_volume}");

    let pointer = field_to_blame(workload, server, new_shard, change);
    let explanation = context.explain(message).blame_object(workload.object, &pointer);
    if !workload.object.platform().has_claims {
        let fix = "Keep the volume's name and target, or copy the data to the new volume first.";
        return Some(explanation.fix(fix));
    }
    Some(explanation)
}

/// Whether the new master runs on a volume that the deployment already had.
fn keeps_volume(old_shard: &ShardRecord, new_shard: &ShardRecord, change: WorkloadChange) -> bool {
    let Some(old_volume) = &old_shard.persistence.source else { return false };
    let Some(new_volume) = &new_shard.persistence.source else { return false };
    if change.has_left_namespace_of_claim {
        return false;
    }

    // Another pod of the same StatefulSet has a claim of its own, which is not new.
    let is_claim_of_sibling =
        !change.is_renamed && new_volume.replace(&new_shard.pod, &old_shard.pod) == *old_volume;
    new_volume == old_volume || is_claim_of_sibling
}

/// Returns the JSON pointer to the field of the new workload that decides which volume Redis gets.
fn field_to_blame(
    workload: Workload<'_>,
    server: &Server,
    new_shard: &ShardRecord,
    change: WorkloadChange,
) -> String {
    if change.has_left_namespace_of_claim {
        return "/metadata/namespace".to_owned();
    }

    let volume_name = new_shard.persistence.volume.as_deref().unwrap_or_default();
    match (workload.claim_template(volume_name), workload.volume(volume_name)) {
        (Some(_), _) if change.is_renamed => "/metadata/name".to_owned(),
        (Some((template_pointer, _)), _) => format!("{template_pointer}/metadata/name"),
        (None, Some((volume_pointer, _))) => {
            format!("{volume_pointer}/persistentVolumeClaim/claimName")
        }
        (None, None) => format!("{}/volumeMounts", server.id.pointer),
    }
}
