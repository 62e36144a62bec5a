//! Ties a failure to the procedure of the runbook that led to it.

use crate::{manifest::Place, plan::spec::Property, scenario::steps::World};
use cucumber::gherkin::StepType;

/// A procedure of the runbook that has succeeded.
pub(super) struct Procedure {
    /// `the runbook's restore`.
    pub(super) name: String,
    /// Its first line.
    pub(super) place: Place,
    step: usize,
}

pub(super) fn record_procedure(world: &mut World, name: String, place: Place) {
    let procedure = Procedure { name, place: world.stage.original_place(place), step: world.step };
    *world.state.get_mut::<Option<Procedure>>() = Some(procedure);
}

/// The last procedure, unless a fault or another `When` step has followed it.
pub(super) fn last_procedure(world: &World) -> Option<&Procedure> {
    let procedure = world.state.get::<Option<Procedure>>().as_ref()?;
    let mut since =
        world.stage.case.scenario.steps.with_roles().take(world.step).skip(procedure.step + 1);
    let has_later_action =
        since.any(|(step, role)| role == StepType::When || Property::InjectsFault.is_of(step));
    if has_later_action { None } else { Some(procedure) }
}

/// What the last line of a command's error output means, in words for a title.
pub(super) fn known_reason(error: &str) -> Option<String> {
    let line = error.lines().rfind(|line| !line.starts_with("command terminated with"))?;
    if line.ends_with("No such file or directory") {
        return Some("a file that it uses does not exist".to_owned());
    }

    let (status, message) = line.strip_prefix("Error from server (")?.split_once("): ")?;
    let (kind, rest) = message.split_once(" \"")?;
    let (name, _) = rest.split_once('"')?;
    let problem = match status {
        "NotFound" => "does not exist",
        "Invalid" => "is invalid",
        "AlreadyExists" => "already exists",
        _ => return None,
    };
    // Other words than a kind may introduce the name of a file.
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
