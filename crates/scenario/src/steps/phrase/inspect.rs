//! Examines a built-in step without running it: finds the errors in its parameters, and the objects
//! that it names.
//!
//! A step names an object in one of two ways. Its function declares that an argument is a name
//! (`Property::Names`), or a parameter is written in a form that contains a name, such as
//! `the Service "writes"`. A name is returned as a pair of its kind and the name itself, such as
//! `("Service", "writes")`.

use super::expression_of_pattern;
use crate::steps::{
    StepFunction,
    words::{GRAMMAR, StepCheck, StepCommand, unescaped},
};
use cucumber::gherkin::Step;
use redis_conformance_monitoring::Promtool;
use redis_conformance_plan::spec::Property;
use redis_conformance_rules as rules;

/// Returns the kind and the name of each object that a form of a parameter names, such as the
/// recipient of a request.
fn named_in_forms(step: &Step) -> Result<Vec<(&'static str, String)>, String> {
    let function = StepFunction::with_attributes().find(|function| function.matches(step));
    let expression =
        function.map_or_default(|function| expression_of_pattern(function.pattern.as_str()));
    // A quoted string without a kind is no name.
    let strings = GRAMMAR.strings_in_forms(&expression, &step.value)?;
    Ok(strings.into_iter().filter_map(|(kind, name)| Some((kind?, name))).collect())
}

/// Returns the files that a built-in step reads, or expects to be absent.
pub fn files_read_by(step: &Step) -> Vec<String> {
    // A step with a wrong parameter never runs, so it reads no file.
    named_in_forms(step)
        .unwrap_or_default()
        .into_iter()
        .filter(|(kind, _)| *kind == "file")
        .map(|(_, name)| name)
        .collect()
}

/// Returns the kind and the name of each thing that the step names. Unlike [`inspect`], it does not
/// validate the comparison that the step makes.
pub fn named_by(step: &Step) -> Vec<(&'static str, String)> {
    let declared = Property::named_by(step).into_iter().map(|(kind, name)| (kind, unescaped(name)));
    declared.chain(named_in_forms(step).unwrap_or_default()).collect()
}

/// Validates the parameters of the step. Returns the kind and the name of each object that it
/// needs.
///
/// # Errors
/// Fails with a message that names the wrong parameter and says how to write it.
pub(crate) fn inspect(step: &Step) -> Result<Vec<(&'static str, String)>, String> {
    let names_in_forms = named_in_forms(step)?;
    if let Some(command_line) = Property::SendsRedisCommand.first_argument(step) {
        unescaped(command_line).parse::<StepCommand>()?;
    }
    let check = StepCheck::from_step_text(&step.value);
    if let Some(check) = &check {
        check.validate()?;
    }

    // A rule is a check of this tool, and no object of the manifests.
    let mut needed = Vec::new();
    for (kind, name) in Property::named_by(step) {
        if kind != "rule" {
            needed.push((kind, unescaped(name)));
        } else if !rules::ids().contains(&name) {
            return Err(format!(
                "there is no rule {name}; `redis-conformance explain` lists all rules"
            ));
        }
    }

    // A step that checks whether an object or a file exists does not need it to exist.
    let checks_existence = check.is_some_and(|check| check.is_about_existence());
    for (kind, name) in names_in_forms {
        let may_be_absent = checks_existence && matches!(kind, "object" | "file");
        if !may_be_absent {
            needed.push((kind, name));
        }
    }
    Ok(needed)
}

/// Whether the step needs the applications, the workloads that use Redis, to run. Its function may
/// declare that, or the step may name a workload or send a Redis command to a Service.
pub fn needs_applications(step: &Step) -> bool {
    // A step with a wrong parameter never runs, so the error can be ignored.
    let kinds: Vec<&str> =
        inspect(step).unwrap_or_default().into_iter().map(|(kind, _)| kind).collect();
    let sends_to_a_service =
        Property::SendsRedisCommand.applies_to(step) && kinds.contains(&"Service");
    Property::NeedsApplications.applies_to(step)
        || kinds.contains(&"workload")
        || sends_to_a_service
}

/// Whether the step needs `promtool`, and this machine does not have it.
pub fn lacks_promtool(step: &Step) -> bool {
    Property::RunsPromtool.applies_to(step) && Promtool::find().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cucumber::gherkin::StepType::{self, Given, Then, When};

    #[rstest::rstest]
    #[case(
        When,
        r#""PING" is sent to the Service "writes" 3 times"#,
        r#"Ok([("Service", "writes")])"#
    )]
    #[case(Given, r#"Redis "cache" runs"#, r#"Ok([("Redis", "cache")])"#)]
    #[case(
        Then,
        r#"the log of the workload "shop" contains "the Service \"a\"""#,
        r#"Ok([("workload", "shop")])"#
    )]
    #[case(Then, r#"the field "/a" of the object "b" is absent"#, r#"Ok([("object", "b")])"#)]
    #[case(Then, r#"the object "b" is absent"#, "Ok([])")]
    #[case(When, r#"the CronJob "a" is run 1000000 times"#, "out of range")]
    #[case(Then, "the duration of the answer is at most 100", "with a unit")]
    #[case(Then, "the answer is at most 5m", "write minutes or mb")]
    #[case(Then, r#"the object "a" is a success"#, "only an answer has a status")]
    #[case(Then, "Redis recovers within 99999999 seconds", "at most a day")]
    #[case(Then, r#"there is no finding "nothing""#, "there is no rule nothing")]
    fn a_step_names_its_objects_or_its_mistake(
        #[case] ty: StepType,
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        let found = format!(
            "{:?}",
            inspect(&Step::builder().keyword(String::new()).ty(ty).value(text.into()).build())
        );
        assert!(found.contains(expected), "{found}");
    }

    #[test]
    fn the_check_is_worded_as_it_is_read() {
        assert!(
            StepFunction::with_attributes()
                .any(|function| expression_of_pattern(function.pattern.as_str())
                    == StepCheck::EXPRESSION)
        );
    }
}
