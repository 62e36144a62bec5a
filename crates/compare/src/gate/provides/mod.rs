//! Compares what both versions provide: the data of each Redis, the objects that pods refer to, the
//! ways to Redis, its password and TLS, and a change's effect.
//!
//! These checks of `gate` read only the files. Each thing that the base provides and the change
//! takes away becomes a [`PredictedLoss`].

mod clients;
mod data;
mod effect;
mod kept_config;
mod passwords;
mod peers;
mod policies;
mod protection;
mod references;
mod routes;
mod untried;
mod view;

use super::{
    diff::{Diff, objects_in},
    loss::PredictedLoss,
    set::ComparedSet,
    side::ComparedSide,
    uses::JudgedUses,
    version::Side,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, inventory::is_example, roles::ServicePort,
};
use routes::{ComparedRedis, routes_to};
use std::{collections::BTreeSet, path::Path};
use view::{DeploymentPair, DeploymentView};

/// Fills in the losses of each deployment that has a Redis in both versions.
pub(super) fn compare(sets: &mut [ComparedSet], sides: &mut [ComparedSide<'_>; 2], diff: &Diff) {
    let configs = sides.each_ref().map(|side| side.config.clone());
    let added = added_objects(sides, diff);
    // A set with `rules` compares the guarantees of a system. Its manifests are in other sets.
    for set in sets.iter_mut().filter(|set| set.rules.is_none()) {
        let [Some(old), Some(new)] = &set.states else { continue };
        let old = DeploymentView::new(&mut sides[Side::Base], old);
        let new = DeploymentView::new(&mut sides[Side::Change], new);
        let pair = DeploymentPair::new(old, new, JudgedUses::for_set(set, &configs).caches, &added);

        let losses = distinct_losses(&pair);
        let deletions = data::predict_deletions(&pair);
        set.losses = losses;
        data::record_deletions(set, deletions);
    }
}

/// Returns the objects that the change adds to any file of the repository, except examples.
fn added_objects([base, change]: &[ComparedSide<'_>; 2], diff: &Diff) -> ManifestSet {
    let mut added = ManifestSet::default();
    for file in diff.edited.iter().filter(|file| !is_example(Path::new(""), file)) {
        let old_keys: BTreeSet<ObjectKey> =
            objects_in(base.version, file).iter().map(Object::key).collect();
        let mut objects = objects_in(change.version, file);
        objects.retain(|object| !old_keys.contains(&object.key()));
        added.objects.extend(objects);
    }
    added
}

/// Runs all checks. Of several losses with the same text, only the first is kept.
fn distinct_losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let mut losses = data::losses(pair);
    losses.extend(references::losses(pair));
    losses.extend(access_losses(pair));
    losses.extend(protection::losses(pair));
    losses.extend(untried::losses(pair));
    losses.extend(effect::losses(pair));
    for (old, new) in pair.redis_in_both() {
        losses.extend(kept_config::loss(pair, old, new));
    }

    let mut seen_texts = BTreeSet::new();
    losses.retain(|loss| seen_texts.insert(loss.finding.text.clone()));
    losses
}

/// Returns the losses of routes, clients and network access of each Redis that both versions have.
fn access_losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let routes_to_any_redis: Vec<ServicePort> =
        pair.new.roles.redis.iter().flat_map(|redis| routes_to(&pair.new, redis)).collect();

    let mut losses = Vec::new();
    for (old, new) in pair.redis_in_both() {
        let redis = ComparedRedis { pair, old, new, usage: pair.old.usage(old) };
        losses.extend(clients::losses(&redis));
        losses.extend(passwords::losses(&redis));
        losses.extend(redis.unpublished_ports());

        if pair.old.platform(old).has_shared_network {
            losses.extend(redis.lost_routes(&routes_to_any_redis));
            losses.extend(policies::losses(&redis));
        } else {
            // Only the services of its project know its names, and a run tests their connections.
            losses.extend(redis.changed_port());
        }
    }
    losses
}
