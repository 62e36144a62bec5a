//! Rule: the data directory is on no volume, so its files are lost with the container.

use super::rollout_waits_for_volume::starts_new_pod_first;
use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{Edit, FactSource, Workload, roles::Volume};
use redis_conformance_observation::persistence::StorageKind;
use redis_conformance_verdicts::{finding::Finding, rule_ids};
use serde_json::json;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::DATA_ON_NO_VOLUME,
    title: "No volume holds the data directory",
    category: Category::NoVolume,
    explanation: "No volume holds the data directory, so its files go with the container. A claim \
                  that is mounted at another path keeps nothing.",
    fix: "Mount a {persistent_volume} at the data directory. Copy the data first: the new \
          directory starts empty.",
    confirm: |context| Some(with_rollout_advice(context.facts, confirm(context)?, &RULE)),
    check: |facts| Some(with_rollout_advice(facts, check(facts)?, &RULE).fix_moves_data()),
    bad_and_good_example: Some(["redis.conf: dir /var/lib/redis", "redis.conf: dir /data/redis"]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Adds to the advice for a claim what a rollout then needs. Without that, the new pod would start
/// on the claim before the old one has saved.
pub(super) fn with_rollout_advice(
    facts: &ManifestFacts<'_>,
    explanation: Explanation,
    rule: &CauseRule,
) -> Explanation {
    if facts.pod_count() != 1 || !starts_new_pod_first(facts) {
        return explanation;
    }
    let advice = explanation.fix.clone().unwrap_or_else(|| facts.words().fill(rule.fix));
    let advice = format!("{advice} Set `strategy.type` to `Recreate`, or a rollout loses writes.");
    explanation.fix(advice)
}

/// Explains writes that a restart lost in a test run, if no volume held the data directory.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let persistence = &context.shard_with_loss_at_restart()?.persistence;
    if !matches!(persistence.storage, StorageKind::Container | StorageKind::BesideClaim) {
        return None;
    }
    let container = context.facts.container(context.server())?;
    let why = format!("the data directory {} is on no volume", persistence.directory);

    // A claim that is mounted at another path was probably meant for the data.
    for (pointer, mount) in container.items("volumeMounts") {
        if let Some(volume_name) = mount["name"].as_str()
            && let Some(path) = mount["mountPath"].as_str()
            && let Some(claim) = claim_name(&container.workload, volume_name)
        {
            let noun = context.facts.words().claim;
            let claim = context.facts.written_name(claim);
            let why = format!("{why}; {noun} {claim} is mounted at {path}");
            let place = container.workload.object.place_of(&format!("{pointer}/mountPath"));
            return Some(context.explain(why).at(place).fix_moves_data());
        }
    }

    let unused_claim_note = context.facts.unused_claim_note(context.server());
    Some(context.explain(why + &unused_claim_note).fix_moves_data())
}

/// Returns the name of the claim or claim template behind a volume, or `None` for any other volume.
fn claim_name<'a>(workload: &Workload<'a>, volume_name: &'a str) -> Option<&'a str> {
    match workload.volume(volume_name) {
        Some((_, volume)) => volume["persistentVolumeClaim"]["claimName"].as_str(),
        None if workload.claim_template(volume_name).is_some() => Some(volume_name),
        None => None,
    }
}

/// Predicts from the manifests alone that a restart loses the data. That is a risk, or a failure if
/// the pod has a claim that seems meant for the data: one that is mounted at another path, or not
/// at all.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let data = &facts.redis.data;
    let container = facts.container(server)?;
    let (append_only, saves_snapshots) = facts.persistence()?;
    let is_on_no_volume = data.volume == Volume::Container && facts.redis.unknown_dir.is_none();
    if !is_on_no_volume {
        return None;
    }

    if let Some(mount_path_pointer) = claim_mount_pointer(facts) {
        let why = format!(
            "the {} keeps nothing: the data directory {} is on no volume",
            facts.words().claim,
            data.dir
        );
        let explanation =
            facts.blame_redis(why).at(container.workload.object.place_of(&mount_path_pointer));
        // The misplaced claim is a failure if Redis writes files and no replica has a copy.
        let writes_files = append_only || saves_snapshots;
        if writes_files && !facts.redis.replicates {
            return Some(explanation.mark_as_failure(facts.settings_source()));
        }
        return Some(explanation);
    }

    // `usage` says how the clients use this Redis. A queue or a store needs its data. If the use is
    // unknown, snapshots suggest that the data matters.
    let is_use_unknown = facts.usage.kind().is_none();
    let data_may_matter = facts.usage.needs_data() || (saves_snapshots && is_use_unknown);
    let is_only_copy = !facts.redis.replicates;
    let is_worth_reporting = append_only || (data_may_matter && is_only_copy);
    if !is_worth_reporting {
        return None;
    }

    let lost_data = if append_only { "the append-only file" } else { "the data" };
    let explanation = facts.blame_redis(format!(
        "{lost_data} goes with the container: {} is on no volume{}",
        data.dir,
        facts.unused_claim_note(server)
    ));
    let Some((volume_name, place)) = facts.unmounted_claim(server) else {
        return Some(explanation);
    };

    let fix = format!(
        "Mount the volume {volume_name} at {}. Copy the data first: the new directory starts \
         empty.",
        data.dir
    );
    let source = FactSource::inferred("that volume is meant for the data");
    Some(explanation.at(place).fix(fix).mark_as_failure(source))
}

/// Puts the data directory on a claim: one that is mounted at another path, one that is not
/// mounted, or else a new one.
pub(super) fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let workload = facts.workload(server)?;
    if let Some(mount_path_pointer) = claim_mount_pointer(facts) {
        let data_directory = facts.redis.data.dir.as_str();
        return Some(vec![Edit::set(workload.object, &mount_path_pointer, data_directory)]);
    }

    match facts.unmounted_claim(server) {
        Some((volume_name, _)) => mount_existing_claim(facts, &workload, volume_name),
        None => mount_new_claim(facts, &workload),
    }
}

fn mount_existing_claim(
    facts: &ManifestFacts<'_>,
    workload: &Workload<'_>,
    volume_name: &str,
) -> Option<Vec<Edit>> {
    // Several pods must not share a claim.
    let has_claim_per_pod =
        facts.pod_count() == 1 || workload.claim_template(volume_name).is_some();
    if !has_claim_per_pod {
        return None;
    }

    let mut edits = vec![mount_at_data_directory(facts, volume_name)?];
    // A rolling update would start a second Redis on the claim.
    edits.extend(facts.set_recreate_strategy());
    edits.extend(facts.set_fs_group());
    Some(edits)
}

fn mount_new_claim(facts: &ManifestFacts<'_>, workload: &Workload<'_>) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    if !facts.platform(server).has_claims {
        return None;
    }
    // Take the first name that the pod does not use yet.
    let volume_name = ["data", "redis-data"]
        .into_iter()
        .find(|name| workload.volume(name).is_none() && workload.claim_template(name).is_none())?;

    let mut edits = vec![mount_at_data_directory(facts, volume_name)?];
    if workload.object.kind() == "StatefulSet" {
        edits.push(
            facts.push_to_list(
                "/spec/volumeClaimTemplates",
                ManifestFacts::new_claim(volume_name),
            )?,
        );
        edits.extend(facts.set_fs_group());
        return Some(edits);
    }

    // Several pods must not share a claim.
    if server.replicas != Some(1) {
        return None;
    }
    let (volume, claim_edits) = facts.volume_with_claim(volume_name)?;
    edits.push(facts.push_to_list(&format!("{}/volumes", workload.pod_spec()), volume)?);
    edits.extend(claim_edits);
    Some(edits)
}

fn mount_at_data_directory(facts: &ManifestFacts<'_>, volume_name: &str) -> Option<Edit> {
    let mount = json!({"name": volume_name, "mountPath": facts.redis.data.dir.as_str()});
    facts.push_to_list(&format!("{}/volumeMounts", facts.redis.server.id.pointer), mount)
}

/// Returns the JSON pointer to the `mountPath` of a claim that is meant for the data.
fn claim_mount_pointer(facts: &ManifestFacts<'_>) -> Option<String> {
    let container = facts.container(&facts.redis.server)?;
    let (pointer, _) =
        container.items("volumeMounts").find(|(_, mount)| facts.is_mount_for_data(mount))?;
    Some(format!("{pointer}/mountPath"))
}
