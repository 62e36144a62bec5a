//! Finds the data that a change leaves behind, or that a deployment tool deletes even if the
//! objects stay equal.
//!
//! Each case becomes a [`PredictedLoss`]. A claim is a PersistentVolumeClaim or a Compose volume,
//! written as text such as `claim shop/redis-data`.

use super::view::DeploymentPair;
use crate::gate::{
    applied_objects::AppliedObjects, loss::PredictedLoss, set::ComparedSet, state::claims,
    version::Side,
};
use redis_conformance_manifest::{ObjectKey, ObjectRemoval, Place, roles::Redis};
use redis_conformance_verdicts::{finding::Severity, rule_ids::VOLUME_REPLACED};
use std::collections::{BTreeMap, BTreeSet};

const MIGRATION_ADVICE: &str = "Migrate the data first, and then accept this finding.";

/// Returns the losses of data of each Redis of the base.
pub(super) fn losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let mut losses = Vec::new();
    for old in &pair.old.roles.redis {
        let key = &old.server.id.workload;
        // This is `None` if the change removes the Redis.
        let new = pair
            .redis_in_both()
            .find(|(in_base, _)| in_base.server.id == old.server.id)
            .map(|(_, new)| new);
        let (kept_claims, dropped_claims): (Vec<String>, Vec<String>) =
            claims(pair.old.index.manifests, key)
                .into_iter()
                .partition(|claim| pair.new.state.claims.contains(claim));

        let may_lose_data = pair.caches.contains(key);
        if !may_lose_data {
            for claim in &dropped_claims {
                let text = describe_dropped_claim(pair, old, claim);
                losses.push(loss_needing_migration(new.unwrap_or(old), text));
            }
        }
        if let Some(new) = new {
            losses.extend(losses_by_tools(pair, old, new, &kept_claims));
        }
    }
    losses
}

fn describe_dropped_claim(pair: &DeploymentPair<'_>, redis: &Redis, claim: &str) -> String {
    let text = match why_claim_data_is_deleted(pair, redis, claim) {
        Some(deletion) => format!("Redis no longer mounts the {claim}, and {deletion}."),
        None => format!("Redis no longer mounts the {claim}: what is on it stays behind."),
    };
    pair.old.state.applications.wording.with_written_names(&text)
}

/// Returns a loss at this Redis that asks the user to migrate the data.
fn loss_needing_migration(redis: &Redis, text: String) -> PredictedLoss {
    let id = &redis.server.id;
    PredictedLoss::new(
        VOLUME_REPLACED,
        Severity::Untested,
        &id.workload,
        id.place.clone(),
        text,
        MIGRATION_ADVICE,
    )
}

/// Predicts for the Redis workloads of the base whether the change deletes their data.
///
/// The value is the reason for the deletion. It is `None` if Redis stops mounting a claim that the
/// deployment tool leaves in the cluster. A workload whose claims stay in use has no entry.
pub(super) fn predict_deletions(pair: &DeploymentPair<'_>) -> BTreeMap<ObjectKey, Option<String>> {
    let mut deletions = BTreeMap::new();
    for redis in pair.old.roles.redis.iter().filter(|redis| pair.old.platform(redis).has_claims) {
        let key = &redis.server.id.workload;
        let deletion =
            redis.claim_deletion(pair.old.index.manifests, |holder| removal_by_tool(pair, holder));
        if deletion.is_some() {
            deletions.insert(key.clone(), deletion);
            continue;
        }

        let old_claims = claims(pair.old.index.manifests, key);
        if old_claims.iter().any(|claim| !pair.new.state.claims.contains(claim)) {
            // Insert `None`, unless another Redis of this workload has recorded a reason.
            deletions.entry(key.clone()).or_default();
        }
    }
    deletions
}

/// Stores the predictions as annotations on the workloads of the base. The upgrade test reads them
/// there, because rendered manifests no longer show which tool applies them.
pub(super) fn record_deletions(
    set: &mut ComparedSet,
    mut deletions: BTreeMap<ObjectKey, Option<String>>,
) {
    let Some(state) = &mut set.states[Side::Base] else { return };
    for object in &mut state.objects_before_upgrade.objects {
        if let Some(deletion) = deletions.remove(&object.key()) {
            object.record_claim_deletion(deletion);
        }
    }
}

/// Returns why the change deletes this claim of the base, or else another object that takes the
/// data with it, such as the namespace. Returns `None` if the data stays.
fn why_claim_data_is_deleted(
    pair: &DeploymentPair<'_>,
    redis: &Redis,
    claim: &str,
) -> Option<String> {
    if !pair.old.platform(redis).has_claims {
        return None;
    }

    let (_kind_and_namespace, name) = claim.rsplit_once('/')?;
    let key = claim_key(&redis.server.id.workload.namespace, name);
    match removal_by_tool(pair, &key) {
        Some(removal) => Some(removal.describe(&key)),
        None => {
            redis.claim_deletion(pair.old.index.manifests, |holder| removal_by_tool(pair, holder))
        }
    }
}

fn claim_key(namespace: &str, name: &str) -> ObjectKey {
    ObjectKey {
        kind: "PersistentVolumeClaim".into(),
        namespace: namespace.into(),
        name: name.into(),
    }
}

/// Returns why the change deletes an object of the base, or `None` if it stays.
fn removal_by_tool(pair: &DeploymentPair<'_>, key: &ObjectKey) -> Option<ObjectRemoval> {
    let old = pair.old.applied.find(key)?;
    pair.old.applied.removal(&pair.new.applied, old, pair.new.applied.find(key))
}

/// Returns the losses that a deployment tool causes for a Redis that both versions have.
/// `kept_claims` are the claims that it mounts in both.
fn losses_by_tools(
    pair: &DeploymentPair<'_>,
    old: &Redis,
    new: &Redis,
    kept_claims: &[String],
) -> Vec<PredictedLoss> {
    let applied_before = &pair.old.applied;
    let applied_after = &pair.new.applied;
    let old_key = &old.server.id.workload;
    let new_key = &new.server.id.workload;
    let holders = data_holders(old_key, new_key, kept_claims);
    let needs_data = !kept_claims.is_empty() && !pair.caches.contains(old_key);

    let mut losses = Vec::new();
    for holder in &holders {
        let Some(old_object) = applied_before.find(holder) else { continue };
        let new_object = applied_after.find(holder);
        let is_the_workload = holder == old_key;
        let deletion_matters = if is_the_workload {
            // A deleted StatefulSet takes its claims with it only under this policy.
            let policy =
                old_object.str_at("/spec/persistentVolumeClaimRetentionPolicy/whenDeleted");
            needs_data && policy == Some("Delete")
        } else {
            // The holder is a claim or the namespace. If the change no longer applies it, that
            // matters even to a Redis that needs no data, which cannot start without it.
            needs_data || new_object.is_none()
        };

        if deletion_matters
            && let Some(removal) = applied_before.removal(applied_after, old_object, new_object)
        {
            let place = new_object.map_or(&new.server.id.place, |object| &object.place);
            losses.push(loss_of_removal(removal, holder, new_key, place.clone()));
        }
    }

    if needs_data {
        let keys: Vec<&ObjectKey> = holders.iter().chain([new_key]).collect();
        let old_releases = releases_with_clusters(applied_before, &keys);
        let new_releases = releases_with_clusters(applied_after, &keys);
        if let Some(release) = moved_to_another_cluster(&old_releases, &new_releases) {
            let text = format!(
                "{release} moves to another cluster, and the data of {old_key} stays behind."
            );
            losses.push(loss_needing_migration(new, text));
        }
    }
    losses
}

/// Returns the objects whose deletion may take the data of a Redis with it: its claims, its
/// namespace if it stays there, and its old workload.
fn data_holders(
    old_key: &ObjectKey,
    new_key: &ObjectKey,
    kept_claims: &[String],
) -> Vec<ObjectKey> {
    let namespace = &old_key.namespace;
    let prefix = format!("claim {namespace}/");
    let names = kept_claims.iter().filter_map(|claim| claim.strip_prefix(&prefix));
    let mut holders: Vec<ObjectKey> = names.map(|name| claim_key(namespace, name)).collect();

    if *namespace == new_key.namespace {
        holders.push(ObjectKey {
            kind: "Namespace".into(),
            namespace: String::new(),
            name: namespace.clone(),
        });
    }
    holders.push(old_key.clone());
    holders
}

fn loss_of_removal(
    removal: ObjectRemoval,
    holder: &ObjectKey,
    redis: &ObjectKey,
    place: Place,
) -> PredictedLoss {
    let ObjectRemoval { why, kept_by_versions, keep_annotation, .. } = removal;
    // Some versions of the deployment tool keep the object, and others delete it.
    if let Some(versions) = kept_by_versions {
        let text =
            format!("{holder} has the data of {redis}, and stays only with {versions}: {why}.");
        let fix = "Check the version in your cluster.";
        return PredictedLoss::new(VOLUME_REPLACED, Severity::Warning, redis, place, text, fix);
    }

    let text = format!("The change would delete {holder}, which has the data of {redis}: {why}.");
    let fix = match keep_annotation {
        Some(annotation) => format!(
            "Annotate it with `{annotation}` in an earlier change. Or migrate the data, and \
             accept this finding."
        ),
        None => MIGRATION_ADVICE.to_owned(),
    };
    PredictedLoss::new(VOLUME_REPLACED, Severity::Untested, redis, place, text, &fix)
}

/// A release, and the cluster that it deploys to. A release declares what a tool such as Flux or
/// Argo CD installs; a HelmRelease is one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReleaseOnCluster {
    cluster: String,
    release: String,
}

/// Returns the releases that apply these objects, directly or through other releases.
fn releases_with_clusters(
    applied: &AppliedObjects,
    keys: &[&ObjectKey],
) -> BTreeSet<ReleaseOnCluster> {
    keys.iter()
        .filter_map(|key| applied.find(key))
        .flat_map(|object| applied.releases_of(object))
        .map(|owner| ReleaseOnCluster {
            cluster: owner.cluster.clone(),
            release: owner.to_string(),
        })
        .collect()
}

/// Returns a release that leaves its cluster, if that release or a replacement arrives on another
/// cluster. A release that is only renamed leaves and arrives on the same cluster, and so does not
/// count.
fn moved_to_another_cluster<'r>(
    old: &'r BTreeSet<ReleaseOnCluster>,
    new: &'r BTreeSet<ReleaseOnCluster>,
) -> Option<&'r String> {
    let departures_by_cluster: BTreeMap<&String, &String> =
        old.difference(new).map(|departed| (&departed.cluster, &departed.release)).collect();
    let clusters_with_arrivals: BTreeSet<&String> =
        new.difference(old).map(|arrived| &arrived.cluster).collect();
    let arrivals_only_replace =
        clusters_with_arrivals.iter().all(|cluster| departures_by_cluster.contains_key(cluster));
    if arrivals_only_replace {
        return None;
    }

    let (_, release) = departures_by_cluster
        .into_iter()
        .find(|(cluster, _)| !clusters_with_arrivals.contains(cluster))?;
    Some(release)
}
