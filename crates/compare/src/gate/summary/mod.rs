//! Says in a few lines what a change edits, each edit once.
//!
//! The report of `gate` begins with these lines. An edit that several deployments share, as
//! overlays do, gets one line that lists them all.
//!
//! Each array of two holds the base first and the change second.

mod fields;
mod objects;
mod text;

use super::{set::ComparedSet, side::ComparedSide, state::DeploymentState, version::Side};
use objects::ObjectEdit;
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{ManifestSet, Object, ObjectIndex};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The maximum number of lines for the same list of deployments.
const MAX_LINES_PER_GROUP: usize = 6;
/// A longer list of names is shortened to its first name and a count.
const MAX_LISTED_NAMES: usize = 3;
/// The text for a deployment that differs although its objects are equal.
const SAME_OBJECTS_TEXT: &str = "the same objects, with other clients, upgrade steps, guarantees or \
                       settings of the config file";

/// One edit, with all objects, files and deployments that have it.
#[derive(Default)]
struct SummaryLine {
    edit: ObjectEdit,
    /// The names of the edited objects, such as `Pod default/a`.
    subjects: Vec<String>,
    files: Vec<String>,
    deployments: Vec<String>,
    /// Whether the edit was found in a system, and in no plain deployment. The first set with the
    /// edit decides this, which is why plain deployments are added first.
    is_of_system: bool,
}

/// Returns the lines of the summary for these sets.
pub(super) fn summarise(sides: &[ComparedSide<'_>; 2], sets: &[ComparedSet]) -> Vec<String> {
    let mut sets: Vec<&ComparedSet> = sets.iter().filter(|set| set.content_differs()).collect();
    if sets.is_empty() {
        return Vec::new();
    }

    // Plain deployments come first, so that an edit which a system has too is listed under them.
    sets.sort_by_key(|set| set.has_guarantees());
    let redactor = redactor_for(sides, &sets);
    let mut lines = Vec::new();
    for set in &sets {
        let changed_files: Vec<&PathBuf> =
            set.sources.iter().filter(|file| is_changed(sides, file)).collect();
        for edit in edits_of_set(set, &redactor) {
            let file = edited_file(sides, &edit, &changed_files);
            add_edit(&mut lines, set, edit, file);
        }
    }

    // A plain deployment compares only the objects that Redis needs. If only a client is edited,
    // it gets the vague `SAME_OBJECTS_TEXT`. A system compares all objects and names that edit,
    // so the vague line is then not needed.
    if lines.iter().any(|line| line.is_of_system) {
        lines.retain(|line| line.edit.text != SAME_OBJECTS_TEXT);
    }
    format_lines(&lines)
}

/// Returns a redactor that knows the secrets of these sets in both versions.
pub(super) fn redactor_for(sides: &[ComparedSide<'_>; 2], sets: &[&ComparedSet]) -> Redactor {
    let redactor = Redactor::default();
    for side in sides {
        for (_, releases) in side.releases() {
            releases.register_secrets(&redactor);
        }

        let mut chart_options = side.listing_options.charts.as_ref().clone();
        for state in sets.iter().flat_map(|set| &set.states[side.version.side]) {
            let objects = if state.has_guarantees {
                state.rendered.manifests.as_ref()
            } else {
                &state.objects_before_upgrade
            };
            objects.register_secrets_under(&redactor, side.version.working_folder_as_root());
            state.rendered.subject.register_secrets(&redactor);
            chart_options.values.extend(state.values_file.clone());
        }
        chart_options.register_secrets(&redactor, side.version.working_folder_as_root());
    }
    redactor
}

/// Returns the edits of one set. A plain deployment always gets at least one, because its versions
/// are known to differ.
fn edits_of_set(set: &ComparedSet, redactor: &Redactor) -> Vec<ObjectEdit> {
    // Only the set of a system has `rules`, the Gherkin Rules of its guarantees.
    let is_system = set.rules.is_some();
    let edits = match &set.states {
        [Some(old), Some(new)] => {
            let old_objects = objects_to_compare(old, new);
            let new_objects = objects_to_compare(new, old);
            objects::edits(old_objects, new_objects, &new.redis_workloads, redactor)
        }
        // A system that only one version declares is no added or removed Redis: the change may
        // declare it for manifests that were there before.
        _ if is_system => Vec::new(),
        // A gap is a part that cannot be rendered or run. Without one, the Redis is really gone.
        [Some(old), None] if set.gaps[Side::Change].is_empty() => {
            edit_for_each_redis(old, "removed")
        }
        [Some(old), None] => {
            edit_for_each_redis(old, "no longer rendered; see what was not tested")
        }
        [None, Some(new)] => edit_for_each_redis(new, "added"),
        [None, None] => Vec::new(),
    };

    if edits.is_empty() && !set.has_guarantees() {
        return vec![ObjectEdit { text: SAME_OBJECTS_TEXT.into(), ..ObjectEdit::default() }];
    }
    edits
}

/// Returns the edit "WORKLOAD is `outcome`" for each Redis of a deployment.
fn edit_for_each_redis(state: &DeploymentState, outcome: &str) -> Vec<ObjectEdit> {
    let mut edits = Vec::new();
    for object in &state.needed_objects.objects {
        if state.redis_workloads.contains(&object.key().to_string()) {
            let text = format!(" is {outcome}");
            edits.push(ObjectEdit { subject: object.report_name(), text, ..ObjectEdit::default() });
        }
    }
    edits
}

/// Returns the objects of one version, `state`, that Redis needs in this version or in the `other`
/// one. So a ConfigMap that Redis only stops mounting is not shown as removed.
fn objects_to_compare(state: &DeploymentState, other: &DeploymentState) -> ManifestSet {
    // Guarantees may read any object.
    if state.has_guarantees {
        return state.rendered.manifests.as_ref().clone();
    }

    let mut set = state.needed_objects.clone();
    let index = ObjectIndex::new(&state.rendered.manifests);
    let needed_only_by_other = other
        .needed_objects
        .objects
        .iter()
        .map(Object::key)
        .filter(|key| state.needed_objects.get(key).is_none());
    set.objects.extend(needed_only_by_other.filter_map(|key| index.get(&key).cloned()));
    set
}

/// Whether the content of a file differs between the versions. `file` is relative to the root of
/// the repository.
fn is_changed(sides: &[ComparedSide<'_>; 2], file: &Path) -> bool {
    let [old, new] =
        sides.each_ref().map(|side| fs::read(side.version.repository_top.join(file)).ok());
    old != new
}

/// Returns the file to name for an edit. If only one file has changed, such as the values of a
/// chart, it is that one. Otherwise it is the changed file that has the edited field, preferably
/// after the change.
fn edited_file(
    sides: &[ComparedSide<'_>; 2],
    edit: &ObjectEdit,
    changed_files: &[&PathBuf],
) -> Option<PathBuf> {
    // An edit without an origin, such as "Deployment default/redis is added", names no file.
    if let [only] = changed_files
        && edit.origin.is_some()
    {
        return Some((*only).clone());
    }

    sides
        .iter()
        .zip(&edit.places)
        .filter_map(|(side, place)| side.version.path_in_repository(&place.as_ref()?.file))
        .rfind(|file| changed_files.contains(&file))
}

/// Adds an edit of a set to the line that has the same edit, or else to a new line.
fn add_edit(
    lines: &mut Vec<SummaryLine>,
    set: &ComparedSet,
    edit: ObjectEdit,
    file: Option<PathBuf>,
) {
    let subject = edit.subject.clone();
    let known_position = lines.iter().position(|line| line.edit.is_same(&edit));
    let position = known_position.unwrap_or_else(|| {
        let is_of_system = set.has_guarantees();
        lines.push(SummaryLine { edit, is_of_system, ..SummaryLine::default() });
        lines.len() - 1
    });

    let line = &mut lines[position];
    push_if_absent(&mut line.subjects, subject);
    if let Some(file) = file {
        push_if_absent(&mut line.files, file.display().to_string());
    }
    // The manifests of a system are also compared as plain deployments. A line lists only sets of
    // one kind, so that it does not name the same manifests twice.
    if line.is_of_system == set.has_guarantees() {
        push_if_absent(&mut line.deployments, name_with_set_arguments(set));
    }
}

/// Returns the name of a set, followed by the `--set` arguments if it is a variant of a chart.
fn name_with_set_arguments(set: &ComparedSet) -> String {
    let mut name = set.name.clone();
    for argument in set.states[Side::Change].iter().flat_map(|state| &state.set_arguments) {
        name = format!("{name} --set={argument}");
    }
    name
}

fn push_if_absent(names: &mut Vec<String>, name: String) {
    if !names.contains(&name) {
        names.push(name);
    }
}

/// Formats the lines in groups with the same deployments, and cuts long groups off.
fn format_lines(lines: &[SummaryLine]) -> Vec<String> {
    let mut texts = Vec::new();
    let mut remaining: Vec<&SummaryLine> = lines.iter().collect();
    while let Some(&first) = remaining.first() {
        let (group, others): (Vec<&SummaryLine>, Vec<&SummaryLine>) =
            remaining.into_iter().partition(|line| line.deployments == first.deployments);
        remaining = others;

        let deployments = list_names(&first.deployments);
        // In a group that is cut off, the last line counts the rest.
        let shown_count =
            if group.len() > MAX_LINES_PER_GROUP { MAX_LINES_PER_GROUP - 1 } else { group.len() };
        for line in &group[..shown_count] {
            texts.push(format_line(line, &deployments));
        }
        if shown_count < group.len() {
            texts.push(format!(
                "and {} more differences (in {deployments})",
                group.len() - shown_count
            ));
        }
    }
    texts.iter().map(|text| text.replace('\n', " ")).collect()
}

fn format_line(line: &SummaryLine, deployments: &str) -> String {
    let files = if line.files.is_empty() {
        String::new()
    } else {
        format!("{}; ", list_names(&line.files))
    };
    format!("{}{} ({files}in {deployments})", list_names(&line.subjects), line.edit.text)
}

fn list_names(names: &[String]) -> String {
    if names.len() > MAX_LISTED_NAMES {
        format!("{} and {} more", names[0], names.len() - 1)
    } else {
        names.join(", ")
    }
}
