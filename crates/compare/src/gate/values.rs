//! Points a new finding of `gate` at the Helm value that the change edits, instead of at the
//! unchanged template that uses the value. Likewise, points it at the patch that changes the
//! arguments of Redis, instead of at the unchanged container.
//!
//! A finding is new if the base does not have it.

use super::{
    judge::{RedisPair, is_of_set, redis_pairs},
    set::ComparedSet,
    version::{Side, VersionCheckout},
};
use redis_conformance_base::text;
use redis_conformance_manifest::{
    Object, Place, is_manifest_name, normalize_path, only_document, pointer, relative,
};
use redis_conformance_verdicts::{
    Reported,
    change::{Change, Changes, Turn},
    finding::Severity,
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// A scalar in a values file that the change adds or edits.
struct EditedValue {
    /// The dotted path of the value, such as `persistence.path`.
    key: String,
    place: Place,
}

impl EditedValue {
    /// Whether a line of a template refers to this value as `.Values.KEY`.
    fn is_used_in(&self, line: &str) -> bool {
        let mut words = line.split([' ', '$', '(', ')', '{', '}', '|']);
        words.any(|word| word.strip_prefix(".Values.") == Some(self.key.as_str()))
    }
}

/// Moves each new finding of the set that is in an unchanged template to the edited value that its
/// line uses. If the line uses none and the change edits only one value, the finding moves to that
/// value.
///
/// `set` is one deployment in both versions, and `changes` is the result of the whole comparison.
pub(super) fn point_at_edits(
    set: &ComparedSet,
    versions: &[VersionCheckout; 2],
    changed_files: &[PathBuf],
    changes: &mut Changes,
) {
    let Some(state) = &set.states[Side::Change] else { return };
    if !state.needed_objects.objects.iter().any(Object::is_of_chart) {
        return;
    }

    let edited_files: Vec<&PathBuf> =
        changed_files.iter().filter(|file| set.sources.contains(*file)).collect();
    let values: Vec<EditedValue> =
        edited_files.iter().filter_map(|file| edited_values(versions, file)).flatten().collect();
    let only_edit =
        if edited_files.len() == 1 && values.len() == 1 { values.first() } else { None };

    for index in 0..changes.findings.len() {
        let reported = &changes.findings[index];
        // A finding names its deployment either as `verify` got it or as the report shows it.
        let is_of_set = reported.system == state.name || reported.system == set.name;
        if changes.is_old_finding(index) || !is_of_set {
            continue;
        }
        let Some(template) = reported.finding.place.clone() else { continue };
        let Some(line) = unchanged_template_line(&versions[Side::Change], &template, changed_files)
        else {
            continue;
        };

        let used_value = values.iter().find(|value| value.is_used_in(&line));
        if let Some(value) = used_value.or(only_edit) {
            move_finding(changes, index, &template, value);
        }
    }
}

/// Returns the values that the change edits in a file, or `None` if it is not a values file in both
/// versions.
fn edited_values([base, change]: &[VersionCheckout; 2], file: &Path) -> Option<Vec<EditedValue>> {
    if !is_manifest_name(file) || is_template(file) {
        return None;
    }

    let reported_path = Arc::new(normalize_path(&relative(
        &change.working_folder,
        &change.repository_top.join(file),
    )));
    let old =
        only_document(&text::read_searchable(&base.repository_top.join(file)), &reported_path)?;
    let new =
        only_document(&text::read_searchable(&change.repository_top.join(file)), &reported_path)?;
    let is_kubernetes_object = new.at("/apiVersion").is_some();
    if is_kubernetes_object {
        return None;
    }

    let mut edited = Vec::new();
    for (field, place) in &new.places {
        let Some(value) = new.at(field) else { continue };
        let is_scalar = !value.is_object() && !value.is_array();
        if is_scalar && old.at(field) != Some(value) {
            edited
                .push(EditedValue { key: pointer::dotted(&new.json, field), place: place.clone() });
        }
    }
    Some(edited)
}

fn is_template(file: &Path) -> bool {
    file.iter().any(|part| part == "templates")
}

/// Returns the text of the line at this place, if it is in a template that the change leaves alone.
fn unchanged_template_line(
    version: &VersionCheckout,
    place: &Place,
    changed_files: &[PathBuf],
) -> Option<String> {
    let file = version.path_in_repository(&place.file)?;
    if !is_template(&file) || changed_files.contains(&file) {
        return None;
    }

    let text = text::read_searchable(&version.repository_top.join(file));
    let line_index = usize::try_from(place.line.checked_sub(1)?).ok()?;
    text.lines().nth(line_index).map(str::to_owned)
}

/// Moves the finding with this index, and the regressions that cite it, from the template to the
/// value.
fn move_finding(changes: &mut Changes, index: usize, template: &Place, value: &EditedValue) {
    let EditedValue { key, place } = value;
    let reported = &mut changes.findings[index];
    let evidence = format!("the change edits the value `{key}`; the template is {template}");
    point_finding_at(reported, place, evidence);
    if let Some(fix) = &mut reported.finding.fix
        && let Some(denial) = fix.why_no_values.take()
    {
        fix.text = fix.text.replace(&denial, &format!(" Undo the edit of `{key}`."));
    }

    // Each entry compares the results of one test in both versions, and lists the findings that
    // explain them.
    for compared_test in &mut changes.changes {
        let cites_template = compared_test.findings.contains(&index)
            && compared_test.place.as_ref() == Some(template);
        if cites_template {
            move_result(compared_test, template, place);
        }
    }
}

fn point_finding_at(reported: &mut Reported, edit: &Place, evidence: String) {
    reported.finding.evidence.insert(0, evidence);
    reported.finding.place = Some(edit.clone());
    // The excerpts quote the old location. They are not replaced with the line of the edit, because
    // it may hold a secret, and only a run knows which values are secret.
    reported.finding.excerpt = None;
    reported.excerpt = None;
}

fn move_result(result: &mut Change, old_place: &Place, edit: &Place) {
    result.place = Some(edit.clone());
    for reason in &mut result.why {
        *reason = reason.replace(&old_place.to_string(), &edit.to_string());
    }
}

/// Moves the new findings and the regressions that point at the container of a Redis to the patch
/// that changes its arguments. A setting that a patch drops has no line of its own.
pub(super) fn point_at_patches(
    set: &ComparedSet,
    version: &VersionCheckout,
    changed_files: &[PathBuf],
    changes: &mut Changes,
) {
    let is_edited = |place: &Place| {
        version.path_in_repository(&place.file).is_some_and(|file| changed_files.contains(&file))
    };
    for pair in redis_pairs(set) {
        if !is_edited(&pair.after.server.id.place)
            && let Some(patch) = patched_arguments(set, &pair)
        {
            move_to_patch(set, &pair.after.server.id.place, &patch, changes);
        }
    }
}

/// Returns where another file than that of the container writes the arguments of Redis. `None`
/// unless they are all that the change edits in the workload.
fn patched_arguments(set: &ComparedSet, pair: &RedisPair) -> Option<Place> {
    let [Some(base), Some(change)] = &set.states else { return None };
    let container = &pair.after.server.id;
    let old = base.needed_objects.get(&pair.before.server.id.workload)?;
    let new = change.needed_objects.get(&container.workload)?;
    if new.is_of_chart() {
        return None;
    }

    let fields = ["command", "args"].map(|field| format!("{}/{field}", container.pointer));
    let mut old_rest = old.json.clone();
    let mut new_rest = new.json.clone();
    for field in &fields {
        pointer::remove(&mut old_rest, field);
        pointer::remove(&mut new_rest, field);
    }
    if old_rest != new_rest {
        return None;
    }

    // A list that a patch replaces keeps the location of the original. Its items do not.
    let edited_fields = fields.iter().filter(|field| old.at(field) != new.at(field));
    let words = edited_fields.flat_map(|field| new.items_at(field));
    words.map(|(at, _)| new.place_of(&at)).find(|place| place.file != container.place.file)
}

fn move_to_patch(set: &ComparedSet, container: &Place, patch: &Place, changes: &mut Changes) {
    for index in 0..changes.findings.len() {
        let is_new = !changes.has_old_cause(index);
        let reported = &mut changes.findings[index];
        let is_at_container =
            is_of_set(reported, set) && reported.finding.place.as_ref() == Some(container);
        if !is_new || !is_at_container || reported.finding.severity == Severity::Untested {
            continue;
        }

        let text = &mut reported.finding.text;
        *text = text.replace(&container.to_string(), &patch.to_string());
        let evidence = format!("the change edits the arguments of the container at {container}");
        point_finding_at(reported, patch, evidence);
    }

    for result in &mut changes.changes {
        let is_regression = result.system == set.name && result.turn == Turn::Worse;
        if is_regression && result.place.as_ref() == Some(container) {
            move_result(result, container, patch);
        }
    }
}
