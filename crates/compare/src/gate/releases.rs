//! Renders the two sides of `gate`, the base and the change, with only the releases that the change
//! can affect.
//!
//! A release whose declaration and files are equal in both versions is not pulled, unless it is a
//! neighbour: an unchanged release that is needed to see the effect of a changed object.

use super::{
    applied_objects::AppliedObjects,
    diff::{Diff, differing},
    moved::first_overlays,
    side::ComparedSide,
    version::Side,
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
    text,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, ReleaseSummary, Roles, has_redis_below, inputs::RenderInputs,
    is_built_in, is_policy,
};
use std::collections::BTreeSet;

/// The names of deployments or of releases.
type NameSet = BTreeSet<String>;

/// A release, with the deployment that declares it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ListedRelease {
    /// `None` if the release was only read from a file, and not found by rendering.
    deployment: Option<String>,
    release: ReleaseSummary,
}

/// A release whose declaration is in a folder that another release, its parent, applies.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NestedRelease {
    name: String,
    parent: ObjectKey,
    parent_cluster: String,
}

/// An object that the change adds, edits or deletes.
struct ChangedObject {
    object: Object,
    /// The object as JSON, to search in. Empty for a claim or namespace that is listed because its
    /// deployment tool deletes it.
    json_text: String,
    /// Whether the object is needed by a Redis that has been rendered already.
    is_needed_by_redis: bool,
}

/// Renders the deployments that the change may touch, in as many rounds as it takes to find the
/// releases that matter. Each side keeps the result of its last rendering.
pub(super) async fn render(sides: &mut [ComparedSide<'_>; 2], diff: &Diff) {
    let [before, after] = &*sides;
    let mut candidates = before.touched_candidates(after, diff);
    candidates.extend(after.touched_candidates(before, diff));
    // The first overlay of a kustomization may be compared with that kustomization, so render it.
    candidates.extend(first_overlays(sides).into_iter().map(|overlay| overlay.base));

    let mut selected = touched_releases(sides, diff);
    // An empty selection would mean every release, so add a name that no release has.
    selected.insert(String::new());
    loop {
        render_both(sides, &candidates, &selected).await;
        // Rendering may reveal more touched releases, such as one that an overlay patches or that
        // another release generates.
        let touched = touched_releases(sides, diff);
        let has_rendered_all_touched = unrendered(sides, &selected).is_disjoint(&touched);
        if has_rendered_all_touched {
            break;
        }
        selected.extend(touched);
    }

    let neighbours = find_neighbours(sides, diff, &selected);
    let has_rendered_all_neighbours = unrendered(sides, &selected).is_disjoint(&neighbours);
    if has_rendered_all_neighbours {
        return;
    }
    let with_neighbours = &selected | &neighbours;
    render_both(sides, &candidates, &with_neighbours).await;

    // Two releases clash if the Redis of one would replace that of the other. They are then meant
    // for different clusters and are no real neighbours, so render again without the neighbours.
    if sides.iter().flat_map(ComparedSide::releases).any(|(_, releases)| releases.has_clash) {
        render_both(sides, &candidates, &selected).await;
    }
}

async fn render_both(
    [before, after]: &mut [ComparedSide<'_>; 2],
    candidates: &NameSet,
    releases: &NameSet,
) {
    before.render(candidates, releases).await;
    // The change may use the paths and URLs outside the repository that the base has used.
    after.version.trust.allow_what_was_used_by(&before.version.trust);
    after.render(candidates, releases).await;
}

/// Returns the declared releases that are not selected.
fn unrendered(sides: &[ComparedSide<'_>; 2], selected: &NameSet) -> NameSet {
    let declared =
        sides.iter().flat_map(ComparedSide::releases).flat_map(|(_, releases)| &releases.declared);
    declared
        .map(|release| &release.name)
        .filter(|name| !selected.contains(*name))
        .cloned()
        .collect()
}

/// Returns the releases that rendering has found, and those that are written in the files. Reading
/// the files finds a nested release at once, whereas rendering needs one round for each level of
/// nesting.
fn list_releases(side: &ComparedSide<'_>) -> BTreeSet<ListedRelease> {
    let mut listed = BTreeSet::new();
    for (name, releases) in side.releases() {
        for release in &releases.declared {
            let deployment = Some(name.clone());
            listed.insert(ListedRelease { deployment, release: release.clone() });
        }
    }
    for release in &side.input_graph.releases {
        listed.insert(ListedRelease { deployment: None, release: release.clone() });
    }
    listed
}

/// Returns each release that is written in the files, once for each release that applies it. `side`
/// is mutable because its input graph reads the files of a release on first use.
fn nested_releases(side: &mut ComparedSide<'_>) -> BTreeSet<NestedRelease> {
    let declared_in_files: Vec<ReleaseSummary> =
        side.input_graph.releases.iter().cloned().collect();
    let mut nested = BTreeSet::new();
    for parent in declared_in_files.iter().filter(|release| release.is_folder) {
        let files = side.input_graph.release_inputs(parent).files;
        for release in declared_in_files.iter().filter(|release| files.contains(&*release.file)) {
            nested.insert(NestedRelease {
                name: release.name.clone(),
                parent: parent.owner.key.clone(),
                parent_cluster: parent.owner.cluster.clone(),
            });
        }
    }
    nested
}

/// Returns the releases whose declarations or files differ, or that lose one of their parents. An
/// edited program under `images:` may run in any release.
fn touched_releases(sides: &mut [ComparedSide<'_>; 2], diff: &Diff) -> NameSet {
    let [before, after] = sides;
    let old = list_releases(before);
    let new = list_releases(after);
    let mut names: NameSet =
        old.symmetric_difference(&new).map(|listed| listed.release.name.clone()).collect();

    let old_nested = nested_releases(before);
    let new_nested = nested_releases(after);
    names.extend(old_nested.difference(&new_nested).map(|nested| nested.name.clone()));

    let edits_program = !before.programs.has_same_code(&after.programs);
    let edits_limits = before.config.limits != after.config.limits;
    for (side, releases) in [(before, old), (after, new)] {
        for ListedRelease { release, .. } in releases {
            let inputs = side.inputs_of_release(&release);
            // If only rendering would show all inputs, assume that one of them has changed.
            let may_differ = edits_program || edits_limits || inputs.may_be_incomplete;
            if may_differ || inputs.files.iter().any(|file| diff.changes(file)) {
                names.insert(release.name);
            }
        }
    }
    names
}

/// Returns the unchanged releases that are needed to see the effect of the changed objects: the
/// clients of a changed Redis, or the Redis of a changed client, claim or policy.
fn find_neighbours(sides: &mut [ComparedSide<'_>; 2], diff: &Diff, selected: &NameSet) -> NameSet {
    let mut names = NameSet::new();
    if unrendered(sides, selected).is_empty() {
        return names;
    }

    let mut changed = changed_objects(sides, diff);
    changed.extend(deleted_data_holders(sides));
    if changed.is_empty() {
        return names;
    }

    for side in sides {
        for ListedRelease { release, .. } in list_releases(side) {
            let inputs = side.input_graph.release_inputs(&release);
            let texts =
                ReleaseTexts::read(&release, &inputs, side.version.working_folder_as_root());
            if changed.iter().any(|object| texts.is_neighbour_of(object)) {
                names.insert(release.name.clone());
            }
        }
    }
    names
}

/// The files of a release, searched as plain text so that the release need not be rendered.
struct ReleaseTexts<'r> {
    release: &'r ReleaseSummary,
    inputs: &'r RenderInputs,
    root: &'r BaseFolder,
    /// The contents of the files that mention Redis.
    texts_mentioning_redis: Vec<String>,
    /// Whether the release seems to have a Redis server.
    has_redis: bool,
}

impl<'r> ReleaseTexts<'r> {
    fn read(release: &'r ReleaseSummary, inputs: &'r RenderInputs, root: &'r BaseFolder) -> Self {
        let files: Vec<_> = inputs.texts_with_redis(root).collect();
        let has_redis =
            release.suggests_redis || files.iter().any(|(file, _)| has_redis_below(file, root));
        let with_redis = files.into_iter().map(|(_, text)| text).collect();
        Self { release, inputs, root, texts_mentioning_redis: with_redis, has_redis }
    }

    /// Whether this release is needed to see the effect of the changed object. If the object is
    /// part of a Redis, the release must have only clients. For any other object, it must have the
    /// Redis.
    fn is_neighbour_of(&self, changed: &ChangedObject) -> bool {
        if changed.is_needed_by_redis {
            !self.has_redis && self.may_have_client()
        } else {
            self.has_redis && self.may_be_affected_by(changed)
        }
    }

    fn may_have_client(&self) -> bool {
        !self.texts_mentioning_redis.is_empty() || mentions_redis(&self.release.spec_json)
    }

    /// Whether the object may be a client of this release's Redis, a policy for it, or something
    /// that the release refers to.
    fn may_be_affected_by(&self, changed: &ChangedObject) -> bool {
        let ChangedObject { object, json_text: text, .. } = changed;
        let uses_redis = mentions_redis(text) || text.contains("6379");
        // The object may be a client. The Services of a chart are usually named after its release,
        // so a client would mention that name. Those of a folder may have any name.
        if uses_redis && (self.release.is_folder || text.contains(&self.release.name)) {
            return true;
        }
        if is_policy(object) {
            return true;
        }

        let mut texts = self.texts_mentioning_redis.iter().chain([&self.release.spec_json]);
        if texts.any(|text| text.contains(object.name())) {
            return true;
        }

        // A kustomization that does not mention Redis may still set its namespace.
        object.kind() == "Namespace" && self.any_file_contains(object.name())
    }

    fn any_file_contains(&self, needle: &str) -> bool {
        self.inputs
            .files
            .iter()
            .any(|file| text::read_searchable(&file.under(self.root)).contains(needle))
    }
}

/// Returns the volume claims and namespaces that a tool such as Flux deletes because of the change.
/// Their manifests may be equal in both versions.
fn deleted_data_holders(sides: &mut [ComparedSide<'_>; 2]) -> Vec<ChangedObject> {
    let deployments: Vec<String> = sides[Side::Base]
        .releases()
        .filter(|(_, releases)| !releases.declared.is_empty())
        .map(|(name, _)| name.clone())
        .collect();

    let mut deleted = Vec::new();
    for name in &deployments {
        let [old, new] = sides.each_mut().map(|side| applied_by(side, name));
        let (Some(old), Some(new)) = (old, new) else { continue };
        for object in old.data_holders() {
            if old.removal(&new, object, new.find(&object.key())).is_some() {
                deleted.push(ChangedObject {
                    object: object.clone(),
                    json_text: String::new(),
                    is_needed_by_redis: false,
                });
            }
        }
    }
    deleted
}

/// Returns the objects that a deployment applies, or `None` if it was not rendered.
fn applied_by(side: &mut ComparedSide<'_>, deployment: &str) -> Option<AppliedObjects> {
    let rendered = side.rendered.get(deployment)?.as_ref().ok()?.clone();
    Some(AppliedObjects::new(side, &rendered))
}

/// Returns the changed objects of the deployments that declare releases.
fn changed_objects(sides: &[ComparedSide<'_>; 2], diff: &Diff) -> Vec<ChangedObject> {
    let [before, after] = sides;
    let mut changed = Vec::new();
    for (name, _) in after.releases().filter(|(_, releases)| !releases.declared.is_empty()) {
        let Some(Ok(old)) = before.rendered.get(name) else { continue };
        let Some(Ok(new)) = after.rendered.get(name) else { continue };

        let mut needed_keys = keys_needed_by_redis(&old.manifests);
        needed_keys.extend(keys_needed_by_redis(&new.manifests));

        let mut objects: Vec<&Object> =
            differing(&old.manifests.objects, &new.manifests.objects).collect();
        // A folder that does not mention Redis, such as one with only a NetworkPolicy, is not
        // rendered until a Redis needs it. So while no Redis is rendered, take the changed objects
        // straight from the files.
        let has_rendered_redis = !needed_keys.is_empty();
        if !has_rendered_redis {
            let rendered = old.manifests.objects.iter().chain(&new.manifests.objects);
            let rendered_files: BTreeSet<_> = rendered.map(|object| &object.place.file).collect();
            for object in &diff.objects {
                let file = &object.place.file;
                let is_input = |side: &ComparedSide<'_>| side.inputs[name].files.contains(&**file);
                if !rendered_files.contains(file) && sides.iter().any(is_input) {
                    objects.push(object);
                }
            }
        }

        // Of the custom resources, only network policies such as those of Cilium count.
        objects.retain(|object| is_built_in(object.api_version()) || object.is_plugin_policy());
        for object in objects {
            changed.push(ChangedObject {
                object: object.clone(),
                json_text: object.json.to_string(),
                is_needed_by_redis: needed_keys.contains(&object.key()),
            });
        }
    }
    changed
}

fn keys_needed_by_redis(set: &ManifestSet) -> BTreeSet<ObjectKey> {
    let roles = Roles::of(set);
    if roles.redis.is_empty() {
        return BTreeSet::new();
    }
    set.relevant(&roles).set.objects.iter().map(Object::key).collect()
}
