//! Recognises a change that edits only fields which the target does not carry out.
//!
//! Every event and scenario then has the same result in both versions. What is left to test is the
//! upgrade, and the scenarios that may read an edited field.

use super::{
    inputs::RunInput, request::GateRequest, set::ComparedSet,
    sharing::depends_on_more_than_objects, state::DeploymentState,
};
use redis_conformance_manifest::{ManifestSet, is_manifest_name};
use redis_conformance_plan::spec::Property;
use redis_conformance_scenario::{
    case::Case,
    steps::{own::rust_steps, phrase::named_by},
};
use redis_conformance_target::{IgnoredField, without_ignored_fields};
use std::collections::BTreeMap;

/// A step with one of these properties runs `kubectl` or a program that may read any field.
const RUNS_COMMANDS: [Property; 3] =
    [Property::RunsDocString, Property::RunsRunbook, Property::RunsLocalCommand];

/// Returns the ignored fields in which the versions differ, or `None` if they differ in more.
pub(super) fn edited_fields(
    set: &ComparedSet,
    request: &GateRequest<'_>,
) -> Option<Vec<IgnoredField>> {
    let [Some(old), Some(new)] = &set.states else { return None };
    // A narrowed gate runs what the user has selected, and under `--strict` equal results count too.
    let is_narrowed = !request.events.is_empty() || !request.selection.guarantees.is_empty();
    if is_narrowed || request.strict {
        return None;
    }
    let has_other_inputs = depends_on_more_than_objects(old) || depends_on_more_than_objects(new);
    if has_other_inputs || !set.predictions.is_empty() || !edits_only_objects(set) {
        return None;
    }

    let ignored = request.ignored_fields();
    let are_equal_without =
        |fields: &[IgnoredField]| hashes_without(old, fields) == hashes_without(new, fields);
    if !are_equal_without(ignored) {
        return None;
    }

    let mut edited = Vec::new();
    for field in ignored {
        let others = Vec::from_iter(ignored.iter().copied().filter(|other| other != field));
        if !are_equal_without(&others) {
            edited.push(*field);
        }
    }
    if edited.is_empty() { None } else { Some(edited) }
}

/// Whether the scenario may see one of the `fields`.
pub(super) fn may_read(case: &Case, fields: &[IgnoredField]) -> bool {
    let steps = &case.scenario.steps;
    let runs_own_code =
        RUNS_COMMANDS.iter().any(|property| steps.any_has(*property)) || !rust_steps().is_empty();
    // An annotation, such as a checksum, may be all that makes applied manifests restart a pod.
    let may_need_restart =
        fields.contains(&IgnoredField::PodAnnotations) && steps.any_has(Property::AppliesManifests);
    if case.reads_only_files() || runs_own_code || may_need_restart {
        return true;
    }

    for step in steps {
        let names_an_object = named_by(step).iter().any(|(kind, _name)| *kind == "object");
        let cells = step.table.iter().flat_map(|table| &table.rows).flatten();
        let mut texts = [&step.value].into_iter().chain(&step.docstring).chain(cells);
        if names_an_object || texts.any(|text| fields.iter().any(|field| field.is_named_in(text))) {
            return true;
        }
    }
    false
}

/// A manifest that the steps can read as a file counts by its objects.
fn edits_only_objects(set: &ComparedSet) -> bool {
    set.edited_inputs().into_iter().all(|input| match input {
        RunInput::Object(_) | RunInput::Variant(_) => true,
        RunInput::File(file) => is_manifest_name(file) && set.sources.contains(file),
        RunInput::Clients | RunInput::Settings => false,
    })
}

/// Returns each form in which the runs of a version may apply its objects.
fn applied_sets(state: &DeploymentState) -> Vec<&ManifestSet> {
    let installed = if state.has_guarantees {
        state.rendered.manifests.as_ref()
    } else {
        &state.objects_before_upgrade
    };
    let mut sets = vec![installed];
    sets.extend(&state.objects_after_upgrade);
    sets.extend(state.variants.values().map(|variant| &**variant));
    sets
}

fn hashes_without(
    state: &DeploymentState,
    fields: &[IgnoredField],
) -> Vec<BTreeMap<String, String>> {
    let sets = applied_sets(state).into_iter();
    sets.map(|set| without_ignored_fields(set, fields).hashes()).collect()
}
