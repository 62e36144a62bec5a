//! Remembers which runbook procedure ran last, so that a later failure can name it. Also turns the
//! common errors of runbook commands into short reasons.

use crate::steps::World;
use cucumber::gherkin::StepType;
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::Property;

/// A runbook procedure that has succeeded.
pub(super) struct CompletedProcedure {
    /// The procedure as a message names it: `the runbook's restore`.
    pub(super) name: String,
    /// The location of its first line.
    pub(super) place: Place,
    /// The index of the step that ran it.
    step: usize,
}

/// Records that the current step has run this procedure.
pub(super) fn record_procedure(world: &mut World, name: String, place: Place) {
    let procedure = CompletedProcedure {
        name,
        place: world.stage.original_place(place),
        step: world.step_index,
    };
    *world.state.get_mut::<Option<CompletedProcedure>>() = Some(procedure);
}

/// Returns the last procedure, unless a fault or another `When` step has followed it.
pub(super) fn last_procedure(world: &World) -> Option<&CompletedProcedure> {
    let procedure = world.state.get::<Option<CompletedProcedure>>().as_ref()?;

    // A step's role is its purpose in the scenario, which may differ from its keyword.
    let earlier_steps = world.stage.case.scenario.steps.with_roles().take(world.step_index);
    let mut steps_since_procedure = earlier_steps.skip(procedure.step + 1);
    let has_later_action = steps_since_procedure
        .any(|(step, role)| role == StepType::When || Property::InjectsFault.applies_to(step));
    if has_later_action { None } else { Some(procedure) }
}

/// Explains the last line of a command's error output, briefly enough for a title. Returns `None`
/// if the error is not a known one.
pub(super) fn known_reason(error: &str) -> Option<String> {
    let line = error.lines().rfind(|line| !line.starts_with("command terminated with"))?;
    if line.ends_with("No such file or directory") {
        return Some("a file that it uses does not exist".to_owned());
    }

    // kubectl writes: Error from server (NotFound): pods "redis-0" not found
    let (status, message) = line.strip_prefix("Error from server (")?.split_once("): ")?;
    let (kind, rest) = message.split_once(" \"")?;
    let (name, _) = rest.split_once('"')?;
    let problem = match status {
        "NotFound" => "does not exist",
        "Invalid" => "is invalid",
        "AlreadyExists" => "already exists",
        _ => return None,
    };

    // The kind of an object is one word. After several words, the quoted name may be that of a
    // file.
    if kind.contains(' ') { None } else { Some(format!("{kind} {name:?} {problem}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("Error from server (NotFound): pods \"a\" not found", Some("pods \"a\" does not exist"))]
    #[case(
        "Error from server (Invalid): ConfigMap \"<a>\" is invalid: metadata.name",
        Some("ConfigMap \"<a>\" is invalid")
    )]
    #[case(
        "ln: a: No such file or directory\ncommand terminated with exit code 1",
        Some("a file that it uses does not exist")
    )]
    #[case(
        "Error from server (NotFound): error when creating \"a\": namespaces \"b\" not found",
        None
    )]
    #[case("rm: a: No such file or directory\nNOAUTH", None)]
    fn only_a_known_last_error_gives_a_reason(#[case] error: &str, #[case] expected: Option<&str>) {
        assert_eq!(known_reason(error).as_deref(), expected);
    }
}
