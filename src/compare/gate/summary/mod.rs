//! Says in a few lines what a change edits, each edit once.

mod fields;
mod objects;
mod text;

use super::{set::Set, side::Side, state::State};
use crate::{
    base::redact::Redactor,
    manifest::{Index, ManifestSet, Object},
};
use objects::ObjectEdit;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Lines for the same deployments.
const MOST: usize = 6;
const NO_EDIT: &str = "the same objects, with other clients, upgrade steps, guarantees or \
                       settings of the config file";

/// One edit, and all that have it.
#[derive(Default)]
struct Line {
    edit: ObjectEdit,
    subjects: Vec<String>,
    files: Vec<String>,
    deployments: Vec<String>,
    is_of_system: bool,
}

/// The lines that reports begin with.
pub(super) fn of(sides: &[Side<'_>; 2], sets: &[Set]) -> Vec<String> {
    let mut sets: Vec<&Set> = sets.iter().filter(|set| set.has_other_content()).collect();
    if sets.is_empty() {
        return Vec::new();
    }

    sets.sort_by_key(|set| set.has_guarantees());
    let redactor = redactor(sides, &sets);
    let mut lines = Vec::new();
    for set in &sets {
        let changed: Vec<&PathBuf> =
            set.sources.iter().filter(|file| is_changed(sides, file)).collect();
        for edit in edits(set, &redactor) {
            let file = edited_file(sides, &edit, &changed);
            add(&mut lines, set, edit, file);
        }
    }

    // The edit of a client, which only a system shows, explains why its deployments differ.
    if lines.iter().any(|line| line.is_of_system) {
        lines.retain(|line| line.edit.text != NO_EDIT);
    }
    shortened(&lines)
}

fn redactor(sides: &[Side<'_>; 2], sets: &[&Set]) -> Redactor {
    let redactor = Redactor::default();
    for side in sides {
        side.releases().for_each(|(_, releases)| releases.teach_secrets(&redactor));
        let mut given = side.listing.charts.as_ref().clone();
        for state in sets.iter().flat_map(|set| &set.states[side.version.side]) {
            let objects =
                if state.has_guarantees { state.rendered.set.as_ref() } else { &state.running };
            objects.teach_secrets_under(&redactor, side.version.root());
            state.rendered.subject.teach_secrets(&redactor);
            given.values.extend(state.values.clone());
        }
        given.teach_secrets(&redactor, side.version.root());
    }
    redactor
}

fn edits(set: &Set, redactor: &Redactor) -> Vec<ObjectEdit> {
    let edits = match &set.states {
        [Some(old), Some(new)] => {
            objects::edits(compared(old, new), compared(new, old), &new.redis, redactor)
        }
        // A system may be declared for manifests that stay as they are.
        _ if set.rules.is_some() => Vec::new(),
        [Some(old), None] => servers(
            old,
            if set.gaps[1].is_empty() {
                "removed"
            } else {
                "no longer rendered; see what was not tested"
            },
        ),
        [None, new] => new.iter().flat_map(|new| servers(new, "added")).collect(),
    };
    if edits.is_empty() && !set.has_guarantees() {
        return vec![ObjectEdit { text: NO_EDIT.into(), ..ObjectEdit::default() }];
    }
    edits
}

fn servers(state: &State, what: &str) -> Vec<ObjectEdit> {
    let objects = state
        .needed
        .objects
        .iter()
        .filter(|object| state.redis.contains(&object.key().to_string()));
    objects
        .map(|object| ObjectEdit {
            subject: object.subject(),
            text: format!(" is {what}"),
            ..ObjectEdit::default()
        })
        .collect()
}

/// What Redis needs in this version, and what else this version has of that which it needs in the
/// other. Guarantees may read any object.
fn compared(own: &State, other: &State) -> ManifestSet {
    if own.has_guarantees {
        return own.rendered.set.as_ref().clone();
    }

    let mut set = own.needed.clone();
    let all = Index::of(&own.rendered.set);
    let only_other =
        other.needed.objects.iter().map(Object::key).filter(|key| own.needed.get(key).is_none());
    set.objects.extend(only_other.filter_map(|key| all.get(&key).cloned()));
    set
}

fn is_changed(sides: &[Side<'_>; 2], file: &Path) -> bool {
    let [old, new] = sides.each_ref().map(|side| fs::read(side.version.top.join(file)).ok());
    old != new
}

/// The changed file that has the field, or else the only changed one, such as the values of a
/// chart.
fn edited_file(sides: &[Side<'_>; 2], edit: &ObjectEdit, changed: &[&PathBuf]) -> Option<PathBuf> {
    let mut files = sides
        .iter()
        .zip(&edit.places)
        .filter_map(|(side, place)| side.version.in_repository(&place.as_ref()?.file));
    match changed {
        [only] if edit.origin.is_some() => Some((*only).clone()),
        _ => files.rfind(|file| changed.contains(&file)),
    }
}

fn add(lines: &mut Vec<Line>, set: &Set, edit: ObjectEdit, file: Option<PathBuf>) {
    let subject = edit.subject.clone();
    let position = lines.iter().position(|line| line.edit.is_same(&edit)).unwrap_or(lines.len());
    if position == lines.len() {
        lines.push(Line { edit, is_of_system: set.has_guarantees(), ..Line::default() });
    }

    let line = &mut lines[position];
    push_new(&mut line.subjects, subject);
    if let Some(file) = file {
        push_new(&mut line.files, file.display().to_string());
    }
    // The manifests of a system are among the deployments too.
    if line.is_of_system == set.has_guarantees() {
        let switches = set.states[1].iter().flat_map(|state| &state.switches);
        push_new(
            &mut line.deployments,
            switches.fold(set.name.clone(), |name, switch| format!("{name} --set={switch}")),
        );
    }
}

fn push_new(names: &mut Vec<String>, name: String) {
    if !names.contains(&name) {
        names.push(name);
    }
}

fn shortened(lines: &[Line]) -> Vec<String> {
    let mut shown = Vec::new();
    let mut open: Vec<&Line> = lines.iter().collect();
    while let Some(&first) = open.first() {
        let group: Vec<&Line> =
            open.iter().copied().filter(|line| line.deployments == first.deployments).collect();
        open.retain(|line| line.deployments != first.deployments);

        let deployments = listed(&first.deployments);
        let count = if group.len() > MOST { MOST - 1 } else { group.len() };
        for Line { edit, subjects, files, .. } in &group[..count] {
            let files =
                if files.is_empty() { String::new() } else { format!("{}; ", listed(files)) };
            shown.push(
                format!("{}{} ({files}in {deployments})", listed(subjects), edit.text)
                    .replace('\n', " "),
            );
        }
        if count < group.len() {
            shown.push(
                format!("and {} more differences (in {deployments})", group.len() - count)
                    .replace('\n', " "),
            );
        }
    }
    shown
}

fn listed(names: &[String]) -> String {
    match names {
        [first, others @ ..] if others.len() > 2 => format!("{first} and {} more", others.len()),
        _ => names.join(", "),
    }
}
