//! Data that the change leaves behind, or that a deployment tool deletes even if the objects stay
//! equal.

use super::view::Pair;
use crate::{
    compare::gate::{loss::Loss, set::Set, state::claims},
    manifest::{Object, ObjectKey, Owner, Place, Removal, compose::in_compose_words, roles::Redis},
    verdicts::{finding::Severity, rule_ids::VOLUME_REPLACED},
};
use std::collections::{BTreeMap, BTreeSet};

const MIGRATE: &str = "Migrate the data first, and then accept this finding.";

pub(super) fn losses(pair: &Pair<'_>) -> Vec<Loss> {
    let mut all = Vec::new();
    for old in &pair.old.roles.redis {
        let new =
            pair.redis().find(|(known, _)| known.server.id == old.server.id).map(|(_, new)| new);
        let (key, id) = (&old.server.id.workload, &new.unwrap_or(old).server.id);
        let (kept, left): (Vec<String>, Vec<String>) = claims(pair.old.index.all, key)
            .into_iter()
            .partition(|claim| pair.new.state.claims.contains(claim));
        for claim in left.iter().filter(|_| !pair.caches.contains(key)) {
            let text = match deletion_of(pair, old, claim) {
                Some(deletion) => format!("Redis no longer mounts the {claim}, and {deletion}."),
                None => format!("Redis no longer mounts the {claim}: what is on it stays behind."),
            };
            let text = if pair.old.is_of_compose(old) { in_compose_words(&text) } else { text };
            all.push(Loss::new(
                VOLUME_REPLACED,
                Severity::Untested,
                &id.workload,
                id.place.clone(),
                text,
                MIGRATE,
            ));
        }
        all.extend(new.into_iter().flat_map(|new| by_tools(pair, old, new, &kept)));
    }
    all
}

/// For each Redis workload that loses a claim, why the change deletes its data; `None` if the tool
/// keeps it.
pub(super) fn deletions(pair: &Pair<'_>) -> BTreeMap<ObjectKey, Option<String>> {
    let mut all = BTreeMap::new();
    for redis in pair.old.roles.redis.iter().filter(|redis| !pair.old.is_of_compose(redis)) {
        let key = &redis.server.id.workload;
        let deletion = redis.claim_deletion(pair.old.index.all, |holder| removal(pair, holder));
        if deletion.is_some() {
            all.insert(key.clone(), deletion);
        } else if claims(pair.old.index.all, key)
            .iter()
            .any(|claim| !pair.new.state.claims.contains(claim))
        {
            all.entry(key.clone()).or_default();
        }
    }
    all
}

/// Hands them to the run of the upgrade, with the manifests that it starts from.
pub(super) fn record_deletions(set: &mut Set, mut deletions: BTreeMap<ObjectKey, Option<String>>) {
    for object in set.states[0].iter_mut().flat_map(|state| &mut state.running.objects) {
        if let Some(deletion) = deletions.remove(&object.key()) {
            object.record_claim_deletion(deletion);
        }
    }
}

/// Why the change deletes a claim that this Redis mounts in the base, or its data.
fn deletion_of(pair: &Pair<'_>, redis: &Redis, claim: &str) -> Option<String> {
    if pair.old.is_of_compose(redis) {
        return None;
    }

    let (_, name) = claim.rsplit_once('/')?;
    let key = ObjectKey {
        kind: "PersistentVolumeClaim".into(),
        name: name.into(),
        ..redis.server.id.workload.clone()
    };
    match removal(pair, &key) {
        Some(removal) => Some(removal.of(&key)),
        None => redis.claim_deletion(pair.old.index.all, |holder| removal(pair, holder)),
    }
}

fn removal(pair: &Pair<'_>, key: &ObjectKey) -> Option<Removal> {
    pair.old.stock.removal(&pair.new.stock, pair.old.stock.find(key)?, pair.new.stock.find(key))
}

/// `kept` are the claims that it mounts in both versions.
fn by_tools(pair: &Pair<'_>, old: &Redis, new: &Redis, kept: &[String]) -> Vec<Loss> {
    let (before, after, key, id) =
        (&pair.old.stock, &pair.new.stock, &old.server.id.workload, &new.server.id);
    let named = |kind: &str, namespace: &str, name: &str| ObjectKey {
        kind: kind.into(),
        namespace: namespace.into(),
        name: name.into(),
    };
    let prefix = format!("claim {}/", key.namespace);
    let claims = kept.iter().filter_map(|claim| {
        Some(named("PersistentVolumeClaim", &key.namespace, claim.strip_prefix(&prefix)?))
    });
    let namespace =
        (key.namespace == id.workload.namespace).then(|| named("Namespace", "", &key.namespace));
    let keys: Vec<ObjectKey> = claims.chain(namespace).chain([key.clone()]).collect();
    let needs_data = !kept.is_empty() && !pair.caches.contains(key);
    let mut all = Vec::new();
    for (holder, was) in keys.iter().filter_map(|holder| Some((holder, before.find(holder)?))) {
        let now = after.find(holder);
        let deletes_claims =
            was.str_at("/spec/persistentVolumeClaimRetentionPolicy/whenDeleted") == Some("Delete");
        // Even a cache does not start without its claim or its namespace.
        let matters =
            if holder == key { needs_data && deletes_claims } else { needs_data || now.is_none() };
        let place = now.map_or(&id.place, |now| &now.place);
        let removal = before.removal(after, was, now).filter(|_| matters);
        all.extend(removal.map(|removal| of_removal(removal, holder, &id.workload, place.clone())));
    }
    let [was, now] = [before, after].map(|stock| {
        let objects: Vec<&Object> =
            keys.iter().chain([&id.workload]).filter_map(|key| stock.find(key)).collect();
        objects.into_iter().flat_map(|object| stock.releases_of(object)).collect::<Vec<&Owner>>()
    });
    all.extend(on_another_cluster(&was, &now).filter(|_| needs_data).map(|release| {
        let text =
            format!("{release} moves to another cluster, and the data of {key} stays behind.");
        Loss::new(
            VOLUME_REPLACED,
            Severity::Untested,
            &id.workload,
            id.place.clone(),
            text,
            MIGRATE,
        )
    }));
    all
}

fn of_removal(
    Removal { why, unless, mark, .. }: Removal,
    holder: &ObjectKey,
    redis: &ObjectKey,
    place: Place,
) -> Loss {
    if let Some(versions) = unless {
        let text =
            format!("{holder} has the data of {redis}, and stays only with {versions}: {why}.");
        return Loss::new(
            VOLUME_REPLACED,
            Severity::Warning,
            redis,
            place,
            text,
            "Check the version in your cluster.",
        );
    }
    let text = format!("The change would delete {holder}, which has the data of {redis}: {why}.");
    let fix = mark.map_or_else(
        || MIGRATE.to_owned(),
        |mark| {
            format!(
                "Annotate it with `{mark}` in an earlier change. Or migrate the data, and accept \
                 this finding."
            )
        },
    );
    Loss::new(VOLUME_REPLACED, Severity::Untested, redis, place, text, &fix)
}

/// The release that leaves its cluster while it, or one in its place, arrives on another.
fn on_another_cluster(old: &[&Owner], new: &[&Owner]) -> Option<String> {
    let [old, new] = [old, new]
        .map(|all| all.iter().map(|one| (&one.cluster, one.to_string())).collect::<BTreeSet<_>>());
    let [left, reached] =
        [&old - &new, &new - &old].map(|all| all.into_iter().collect::<BTreeMap<_, _>>());
    let arrives = reached.keys().any(|cluster| !left.contains_key(cluster));
    left.into_iter()
        .find(|(cluster, _)| arrives && !reached.contains_key(cluster))
        .map(|(_, release)| release)
}
