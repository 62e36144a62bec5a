//! Moves a new finding from a template that the change does not touch to the Helm value that it
//! edits.

use super::{set::Set, version::Version};
use crate::{
    manifest::{Object, Place, is_manifest_name, normal, only_document, pointer, relative},
    verdicts::change::Changes,
};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

struct EditedValue {
    /// `persistence.path`.
    key: String,
    place: Place,
}

pub(super) fn point_at_edits(
    set: &Set,
    versions: &[Version; 2],
    changed: &[PathBuf],
    changes: &mut Changes,
) {
    let Some(state) =
        set.states[1].as_ref().filter(|state| state.needed.objects.iter().any(Object::is_of_chart))
    else {
        return;
    };
    let files: Vec<&PathBuf> = changed.iter().filter(|file| set.sources.contains(*file)).collect();
    let values: Vec<EditedValue> =
        files.iter().filter_map(|file| edited_values(versions, file)).flatten().collect();
    let sole = values.first().filter(|_| files.len() == 1 && values.len() == 1);
    for index in 0..changes.findings.len() {
        if changes.is_old(index)
            || ![&state.name, &set.name].contains(&&changes.findings[index].system)
        {
            continue;
        }
        let Some(template) = changes.findings[index].finding.place.clone() else { continue };
        let Some(line) = unchanged_template_line(&versions[1], &template, changed) else {
            continue;
        };
        let named = values.iter().find(|value| {
            line.split([' ', '$', '(', ')', '{', '}', '|']).any(|word| value.is_named_by(word))
        });
        if let Some(value) = named.or(sole) {
            move_finding(changes, index, &template, value);
        }
    }
}

impl EditedValue {
    fn is_named_by(&self, word: &str) -> bool {
        word.strip_prefix(".Values.") == Some(self.key.as_str())
    }
}

/// `None` if the file holds no values.
fn edited_values(versions: &[Version; 2], file: &Path) -> Option<Vec<EditedValue>> {
    if !is_manifest_name(file) || is_template(file) {
        return None;
    }
    let name = Arc::new(normal(&relative(&versions[1].folder, &versions[1].top.join(file))));
    let read =
        |version: &Version| only_document(&fs::read_to_string(version.top.join(file)).ok()?, &name);
    let old = read(&versions[0])?;
    let new = read(&versions[1]).filter(|values| values.at("/apiVersion").is_none())?;
    let is_edited = |at: &str| {
        new.at(at).is_some_and(|value| {
            !value.is_object() && !value.is_array() && old.at(at) != Some(value)
        })
    };
    let edited = new.places.iter().filter(|(at, _)| is_edited(at));
    Some(
        edited
            .map(|(at, place)| EditedValue {
                key: pointer::dotted(&new.json, at),
                place: place.clone(),
            })
            .collect(),
    )
}

fn is_template(file: &Path) -> bool {
    file.iter().any(|part| part == "templates")
}

fn unchanged_template_line(
    version: &Version,
    place: &Place,
    changed: &[PathBuf],
) -> Option<String> {
    let file = version
        .in_repository(&place.file)
        .filter(|file| is_template(file) && !changed.contains(file))?;
    let text = fs::read_to_string(version.top.join(file)).ok()?;
    Some(text.lines().nth(usize::try_from(place.line.checked_sub(1)?).ok()?)?.to_owned())
}

fn move_finding(
    changes: &mut Changes,
    index: usize,
    template: &Place,
    EditedValue { key, place }: &EditedValue,
) {
    let reported = &mut changes.findings[index];
    reported
        .finding
        .evidence
        .insert(0, format!("the change edits the value `{key}`; the template is {template}"));
    reported.finding.place = Some(place.clone());
    // Only a run knows which values are secret, so the line is not quoted.
    reported.finding.excerpt = None;
    reported.excerpt = None;
    for change in changes.changes.iter_mut().filter(|change| {
        change.findings.contains(&index) && change.place.as_ref() == Some(template)
    }) {
        change.place = Some(place.clone());
        for why in &mut change.why {
            *why = why.replace(&template.to_string(), &place.to_string());
        }
    }
}
