//! The registry of the Gherkin steps that a team, the user of this tool, has written in Rust and
//! built into this program. As in Cucumber, there is one registry for the whole process.
//!
//! This file also matches the steps of a feature against the registered ones, and reports the
//! registered steps that cannot run.

use crate::{protocol::PendingRequest, steps::StepResult};
use cucumber::{
    codegen::Regex,
    gherkin::{self, StepType},
};
use futures::future::LocalBoxFuture;
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::SpecError;
use std::{any::Any, panic::Location, sync::OnceLock, time::Duration};
use tokio::sync::mpsc::UnboundedSender;

/// The longest timeout of a step, one year. Adding a longer time to a clock may overflow.
const MAX_TIMEOUT: Duration = Duration::from_hours(365 * 24);

static REGISTRY: OnceLock<RustStepRegistry> = OnceLock::new();

struct RustStepRegistry {
    steps: Vec<RustStep>,
    /// How long each step may take.
    timeout: Duration,
}

/// The input of one call of a Rust step.
pub struct StepInvocation {
    /// Sends the requests of the function to its scenario.
    pub requests: UnboundedSender<PendingRequest>,
    /// The value of each parameter of the step's expression.
    pub arguments: Vec<String>,
    pub doc_string: Option<String>,
    pub table: Vec<Vec<String>>,
}

/// The function of a Rust step, with the types of its state and parameters erased.
pub trait RustStepFunction: Send + Sync {
    /// Returns how many parameters the function takes after the scenario.
    fn parameters(&self) -> usize;

    /// Calls the function. `state` holds the value that earlier steps of the scenario have left.
    fn invoke<'a>(
        &'a self,
        state: &'a mut Option<Box<dyn Any>>,
        invocation: StepInvocation,
    ) -> LocalBoxFuture<'a, StepResult>;
}

/// A step that a team has written in Rust.
pub struct RustStep {
    pub(crate) keyword: StepType,
    pub expression: String,
    /// The line of the team's source that registers the step.
    pub location: &'static Location<'static>,
    pub(super) function: Box<dyn RustStepFunction>,
    /// The regular expression for `expression`. It is compiled at its first use, because this
    /// program also runs inside pods, and each of those processes registers the steps too.
    pattern: OnceLock<Result<Regex, String>>,
}

/// Registers the steps, and how long each may take. Returns false, and changes nothing, on a second
/// call.
pub fn register(steps: Vec<RustStep>, timeout: Duration) -> bool {
    REGISTRY.set(RustStepRegistry { steps, timeout: timeout.min(MAX_TIMEOUT) }).is_ok()
}

pub fn rust_steps() -> &'static [RustStep] {
    REGISTRY.get().map_or_default(|registry| registry.steps.as_slice())
}

/// Returns how long each Rust step may take.
pub(super) fn timeout() -> Duration {
    REGISTRY.get().map_or(MAX_TIMEOUT, |registry| registry.timeout)
}

impl RustStep {
    #[track_caller]
    pub fn new(keyword: StepType, expression: &str, function: Box<dyn RustStepFunction>) -> Self {
        Self {
            keyword,
            expression: expression.to_owned(),
            location: Location::caller(),
            function,
            pattern: OnceLock::new(),
        }
    }

    /// Returns the Rust step that matches this step of a feature.
    pub(in crate::steps) fn find(step: &gherkin::Step) -> Option<&'static Self> {
        rust_steps()
            .iter()
            .find(|candidate| candidate.keyword == step.ty && candidate.matches(&step.value))
    }

    pub fn keyword_name(&self) -> &'static str {
        match self.keyword {
            StepType::Given => "Given",
            StepType::When => "When",
            StepType::Then => "Then",
        }
    }

    pub(in crate::steps) fn pattern(&self) -> Result<&Regex, &String> {
        self.pattern.get_or_init(|| compile(&self.expression)).as_ref()
    }

    fn matches(&self, text: &str) -> bool {
        self.pattern().is_ok_and(|pattern| pattern.is_match(text))
    }

    /// Returns the values that the text of a step gives to the parameters of the expression.
    pub(super) fn arguments(&self, text: &str) -> Vec<String> {
        self.pattern().map_or_default(|pattern| arguments(pattern, text))
    }

    /// Returns why the step cannot run, or `None` if it can.
    fn problem(&self) -> Option<String> {
        let pattern = match self.pattern() {
            Ok(pattern) => pattern,
            Err(error) => {
                return Some(format!(
                    "is no Cucumber expression: {error}; use {{string}}, {{word}}, {{int}}, \
                     {{float}} or {{}}"
                ));
            }
        };

        let in_expression = parameter_count(pattern);
        let in_function = self.function.parameters();
        if in_expression != in_function {
            return Some(format!(
                "has {in_expression} parameters, and its function takes {in_function} after the \
                 scenario; make them the same"
            ));
        }
        None
    }
}

fn parameter_count(pattern: &Regex) -> usize {
    // Each parameter is one capture group, except `{string}`, which is two: `…_0` for text in
    // double quotes and `…_1` for text in single quotes. Group 0, the whole match, is skipped.
    let is_single_quote_group = |name: Option<&str>| name.is_some_and(|name| name.ends_with("_1"));
    pattern.capture_names().skip(1).filter(|name| !is_single_quote_group(*name)).count()
}

fn compile(expression: &str) -> Result<Regex, String> {
    cucumber_rs::codegen::Expression::regex(expression)
        .map_err(|error| error.to_string().replace('\n', " "))
}

/// Returns the value of each parameter. A string loses its enclosing quotes, and the escaped quotes
/// inside it are unescaped.
fn arguments(pattern: &Regex, text: &str) -> Vec<String> {
    let Some(groups) = pattern.captures(text) else { return Vec::new() };

    let mut values = Vec::new();
    for (name, group) in pattern.capture_names().zip(groups.iter()).skip(1) {
        // Only one of the two groups of a `{string}` matches.
        let Some(group) = group else { continue };
        let value = group.as_str();
        // Only the groups of a `{string}` have names: `…_0` for double quotes, `…_1` for single
        // quotes.
        values.push(match name {
            Some(name) if name.ends_with("_0") => value.replace("\\\"", "\""),
            Some(_) => value.replace("\\'", "'"),
            None => value.to_owned(),
        });
    }
    values
}

/// Returns an error for each Rust step that cannot run. Each error points to the line that
/// registers the step.
pub(crate) fn registration_errors() -> Vec<SpecError> {
    let mut errors = Vec::new();
    for step in rust_steps() {
        let Some(problem) = step.problem() else { continue };
        let place = Place {
            line: step.location.line().into(),
            column: step.location.column().into(),
            ..Place::of_file(step.location.file())
        };
        let problem = format!("the step `{}` {problem}", step.expression);
        errors.push(SpecError::Form { place, problem });
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(32))]

        #[test]
        fn each_parameter_gives_one_value(
            texts in proptest::array::uniform2("[a-zé\"' ]{0,6}"),
            quotes in proptest::array::uniform2(proptest::sample::select(&['"', '\''][..])),
            number in -99..99_i32,
        ) {
            let [one, other] = [0, 1].map(|at| format!("{0}{1}{0}", quotes[at], texts[at].replace(quotes[at], &format!("\\{}", quotes[at]))));
            let pattern = compile("{string} has {int} item(s) of {string}").unwrap();
            let found = arguments(&pattern, &format!("{one} has {number} items of {other}"));
            assert_eq!(found, [texts[0].clone(), number.to_string(), texts[1].clone()]);
        }
    }
}
