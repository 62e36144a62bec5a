//! Renders both versions with the releases that the change can touch. A release whose declaration
//! and files are equal is not pulled.

use super::{
    diff::{Diff, differing},
    moved::first_overlays,
    side::Side,
    stock::Stock,
};
use crate::{
    base::root::Under as _,
    manifest::{
        Listed, Object, ObjectKey, Roles, has_redis_below, is_built_in, is_policy, mentions_redis,
    },
};
use std::collections::{BTreeMap, BTreeSet};

type Names = BTreeSet<String>;

pub(super) async fn render(sides: &mut [Side<'_>; 2], diff: &Diff) {
    let mut candidates = &sides[0].touched(&sides[1], diff) | &sides[1].touched(&sides[0], diff);
    candidates.extend(first_overlays(sides).into_iter().map(|(_, base)| base));
    // No release has the empty name, and no name at all would select every release.
    let mut selected = &touched(sides, diff) | &Names::from([String::new()]);
    loop {
        render_both(sides, &candidates, &selected).await;
        // Rendering shows patched and generated declarations.
        let wanted = touched(sides, diff);
        if unrendered(sides, &selected).is_disjoint(&wanted) {
            break;
        }
        selected.extend(wanted);
    }
    let neighbours = neighbours(sides, diff, &selected);
    if !unrendered(sides, &selected).is_disjoint(&neighbours) {
        render_both(sides, &candidates, &(&selected | &neighbours)).await;
        // They are for different clusters.
        if sides.iter().flat_map(Side::releases).any(|(_, releases)| releases.has_clash()) {
            render_both(sides, &candidates, &selected).await;
        }
    }
}

async fn render_both([before, after]: &mut [Side<'_>; 2], candidates: &Names, releases: &Names) {
    before.render(candidates, releases).await;
    after.version.trust.admit_as(&before.version.trust);
    after.render(candidates, releases).await;
}

fn unrendered(sides: &[Side<'_>; 2], selected: &Names) -> Names {
    let declared =
        sides.iter().flat_map(Side::releases).flat_map(|(_, releases)| &releases.declared);
    declared
        .map(|release| &release.name)
        .filter(|name| !selected.contains(*name))
        .cloned()
        .collect()
}

/// The releases of each rendered deployment. Those that are only written so far have none; they
/// save a round of rendering for each level.
fn listed(side: &Side<'_>) -> BTreeSet<(Option<String>, Listed)> {
    let rendered = side.releases().flat_map(|(name, releases)| {
        releases.declared.iter().map(|one| (Some(name.clone()), one.clone()))
    });
    rendered.chain(side.graph.releases.iter().map(|one| (None, one.clone()))).collect()
}

/// The name of each written release, with the declaration and the cluster of each release that
/// applies it.
fn nested(side: &mut Side<'_>) -> BTreeSet<(String, ObjectKey, String)> {
    let (written, mut all): (Vec<Listed>, _) =
        (side.graph.releases.iter().cloned().collect(), BTreeSet::new());
    for above in written.iter().filter(|release| release.is_folder) {
        let files = side.graph.of_release(above).files;
        let within = written.iter().filter(|release| files.contains(&*release.file));
        all.extend(within.map(|release| {
            (release.name.clone(), above.owner.key.clone(), above.owner.cluster.clone())
        }));
    }
    all
}

/// The releases whose declarations or files differ, or that another release applies.
fn touched(sides: &mut [Side<'_>; 2], diff: &Diff) -> Names {
    let all = sides.each_ref().map(listed);
    let mut names: Names =
        all[0].symmetric_difference(&all[1]).map(|(_, release)| release.name.clone()).collect();
    let (old, new) = (nested(&mut sides[0]), nested(&mut sides[1]));
    names.extend(old.difference(&new).map(|(name, ..)| name.clone()));
    for (side, releases) in sides.iter_mut().zip(all) {
        for (_, release) in releases {
            let inputs = side.inputs_of(&release);
            names.extend(
                (inputs.may_be_more || inputs.files.iter().any(|file| diff.changes(file)))
                    .then_some(release.name),
            );
        }
    }
    names
}

/// The unchanged releases that show what the changed objects do: the clients of a changed Redis, or
/// the Redis of a changed client, claim or policy.
fn neighbours(sides: &mut [Side<'_>; 2], diff: &Diff, selected: &Names) -> Names {
    let mut names = Names::new();
    if unrendered(sides, selected).is_empty() {
        return names;
    }
    let mut changed = changed_objects(sides, diff);
    changed.extend(deleted_holders(sides));
    for side in sides.iter_mut().filter(|_| !changed.is_empty()) {
        for (_, release) in listed(side) {
            let inputs = side.graph.of_release(&release);
            let texts: BTreeMap<_, _> = inputs.texts_with_redis(side.version.root()).collect();
            let has_redis = release.suggests_redis
                || texts.keys().any(|file| has_redis_below(file, side.version.root()));
            let names_it = |object: &Object| {
                texts.values().chain([&release.written]).any(|text| text.contains(object.name()))
            };
            // A kustomization that names no Redis may set its namespace.
            let may_be_in = |object: &Object| {
                object.kind() == "Namespace"
                    && inputs.files.iter().any(|file| {
                        std::fs::read_to_string(file.under(side.version.root()))
                            .is_ok_and(|text| text.contains(object.name()))
                    })
            };
            let is_neighbour = |Changed { object, text, is_beside_redis }: &Changed| match (
                is_beside_redis,
                has_redis,
            ) {
                (true, false) => !texts.is_empty() || mentions_redis(&release.written),
                (false, true) => {
                    let is_client = (mentions_redis(text) || text.contains("6379"))
                        && (release.is_folder || text.contains(&release.name));
                    is_client || is_policy(object) || names_it(object) || may_be_in(object)
                }
                _ => false,
            };
            names.extend(changed.iter().any(is_neighbour).then(|| release.name.clone()));
        }
    }
    names
}

struct Changed {
    object: Object,
    text: String,
    /// A Redis that is rendered already needs it.
    is_beside_redis: bool,
}

/// The claims and namespaces that their tool deletes, although they may be equal.
fn deleted_holders(sides: &mut [Side<'_>; 2]) -> Vec<Changed> {
    let names: Vec<String> = sides[0]
        .releases()
        .filter(|(_, all)| !all.declared.is_empty())
        .map(|(name, _)| name.clone())
        .collect();
    let mut all = Vec::new();
    for name in &names {
        let mut stocks = Vec::new();
        for side in sides.iter_mut() {
            let rendered =
                side.rendered.get(name).and_then(|rendered| rendered.as_ref().ok().cloned());
            stocks.extend(rendered.map(|rendered| Stock::of(side, &rendered)));
        }
        let [old, new] = &stocks[..] else { continue };
        let deleted = old
            .holders()
            .filter(|object| old.removal(new, object, new.find(&object.key())).is_some());
        all.extend(deleted.map(|object| Changed {
            object: object.clone(),
            text: String::new(),
            is_beside_redis: false,
        }));
    }
    all
}

/// Those of the deployments with releases. A folder that names no Redis is not rendered until a
/// Redis needs it, so its files count too.
fn changed_objects([before, after]: &[Side<'_>; 2], diff: &Diff) -> Vec<Changed> {
    let mut all = Vec::new();
    for (name, _) in after.releases().filter(|(_, releases)| !releases.declared.is_empty()) {
        let [Some(Ok(old)), Some(Ok(new))] = [before, after].map(|side| side.rendered.get(name))
        else {
            continue;
        };
        let mut needed = BTreeSet::new();
        for set in [&old.set, &new.set] {
            let roles = Some(Roles::of(set)).filter(|roles| !roles.redis.is_empty());
            needed.extend(
                roles
                    .iter()
                    .flat_map(|roles| set.relevant(roles).set.objects)
                    .map(|object| object.key()),
            );
        }
        let rendered: BTreeSet<_> = old
            .set
            .objects
            .iter()
            .chain(&new.set.objects)
            .map(|object| &object.place.file)
            .collect();
        let is_skipped = |object: &&Object| {
            !rendered.contains(&object.place.file)
                && [before, after]
                    .iter()
                    .any(|side| side.inputs[name].files.contains(&*object.place.file))
        };
        let written = diff.objects.iter().filter(is_skipped).filter(|_| needed.is_empty());
        let objects = differing(&old.set.objects, &new.set.objects)
            .chain(written)
            .filter(|object| is_built_in(object.api_version()) || object.is_plugin_policy());
        all.extend(objects.map(|object| Changed {
            object: object.clone(),
            text: object.json.to_string(),
            is_beside_redis: needed.contains(&object.key()),
        }));
    }
    all
}
