//! The steps that this program has in Rust beside the built-in ones. Like Cucumber's own register,
//! it is one for the process.

use crate::{
    manifest::Place,
    plan::spec::{SpecError, System},
    scenario::{protocol::Question, steps::Step},
};
use cucumber::{
    codegen::Regex,
    gherkin::{self, StepType},
};
use futures::future::LocalBoxFuture;
use std::{any::Any, panic::Location, sync::OnceLock, time::Duration};
use tokio::sync::mpsc::UnboundedSender;

/// A longer time cannot be added to every clock.
const YEAR: Duration = Duration::from_hours(365 * 24);

static REGISTER: OnceLock<(Vec<RustStep>, Duration)> = OnceLock::new();

/// One use of a step.
pub(crate) struct Invocation {
    pub(crate) asks: UnboundedSender<Question>,
    pub(crate) arguments: Vec<String>,
    pub(crate) doc_string: Option<String>,
    pub(crate) table: Vec<Vec<String>>,
}

/// The function of a step, without its types.
pub(crate) trait Function: Send + Sync {
    fn parameters(&self) -> usize;

    /// `kept` is what the earlier steps of the scenario have left there.
    fn invoke<'a>(
        &'a self,
        kept: &'a mut Option<Box<dyn Any>>,
        invocation: Invocation,
    ) -> LocalBoxFuture<'a, Step>;
}

pub(crate) struct RustStep {
    pub(crate) keyword: StepType,
    pub(crate) expression: String,
    pub(crate) location: &'static Location<'static>,
    pub(super) function: Box<dyn Function>,
    /// Compiled at the first use: each process of a pod passes the registration too.
    pattern: OnceLock<Result<Regex, String>>,
}

/// Sets the steps, and how long each may take. Returns whether there were none before.
pub(crate) fn register(steps: Vec<RustStep>, timeout: Duration) -> bool {
    REGISTER.set((steps, timeout.min(YEAR))).is_ok()
}

pub(crate) fn rust_steps() -> &'static [RustStep] {
    REGISTER.get().map(|(steps, _)| steps.as_slice()).unwrap_or_default()
}

pub(super) fn timeout() -> Duration {
    REGISTER.get().map_or(YEAR, |(_, timeout)| *timeout)
}

impl RustStep {
    #[track_caller]
    pub(crate) fn new(keyword: StepType, expression: &str, function: Box<dyn Function>) -> Self {
        Self {
            keyword,
            expression: expression.to_owned(),
            location: Location::caller(),
            function,
            pattern: OnceLock::new(),
        }
    }

    pub(in crate::scenario::steps) fn of(step: &gherkin::Step) -> Option<&'static Self> {
        rust_steps().iter().find(|own| own.keyword == step.ty && own.matches(&step.value))
    }

    pub(crate) fn keyword_name(&self) -> &'static str {
        match self.keyword {
            StepType::Given => "Given",
            StepType::When => "When",
            StepType::Then => "Then",
        }
    }

    pub(in crate::scenario::steps) fn pattern(&self) -> Result<&Regex, &String> {
        self.pattern.get_or_init(|| compile(&self.expression)).as_ref()
    }

    fn matches(&self, text: &str) -> bool {
        self.pattern().is_ok_and(|pattern| pattern.is_match(text))
    }

    pub(super) fn arguments(&self, text: &str) -> Vec<String> {
        self.pattern().map(|pattern| arguments(pattern, text)).unwrap_or_default()
    }

    /// Why it cannot run. `replaced` are the texts of steps that built-in definitions have taken
    /// for theirs.
    fn mistake(&self, replaced: &[String]) -> Option<String> {
        let pattern = match self.pattern() {
            Ok(pattern) => pattern,
            Err(error) => {
                return Some(format!(
                    "is no Cucumber expression: {error}; use {{string}}, {{word}}, {{int}}, \
                     {{float}} or {{}}"
                ));
            }
        };
        // A string has a second group for the other kind of quotes.
        let written = pattern
            .capture_names()
            .skip(1)
            .filter(|name| !name.is_some_and(|name| name.ends_with("_1")))
            .count();
        let taken = self.function.parameters();
        if written != taken {
            return Some(format!(
                "has {written} parameters, and its function takes {taken} after the scenario; \
                 make them the same"
            ));
        }
        replaced
            .iter()
            .find(|text| self.matches(text))
            .map(|text| format!("has the text of the built-in step `{text}`; rename it"))
    }
}

fn compile(expression: &str) -> Result<Regex, String> {
    cucumber_rs::codegen::Expression::regex(expression)
        .map_err(|error| error.to_string().replace('\n', " "))
}

/// The value of each parameter. A string is without its quotes, and `\"` in it is a quote.
fn arguments(pattern: &Regex, text: &str) -> Vec<String> {
    let Some(groups) = pattern.captures(text) else { return Vec::new() };
    let values = pattern.capture_names().zip(groups.iter()).skip(1).filter_map(|(name, group)| {
        let value = group?.as_str();
        Some(match name {
            Some(name) if name.ends_with("_0") => value.replace("\\\"", "\""),
            Some(_) => value.replace("\\'", "'"),
            None => value.to_owned(),
        })
    });
    values.collect()
}

/// An error for each step in Rust that cannot run in this system, at the line that registers it.
pub(crate) fn mistakes(system: &System) -> Vec<SpecError> {
    let mut replaced = Vec::new();
    let guarantees = system
        .documents
        .iter()
        .filter(|_| !rust_steps().is_empty())
        .flat_map(|document| &document.guarantees);
    for scenario in guarantees.flat_map(|guarantee| &guarantee.scenarios) {
        let texts = scenario.steps.iter().enumerate().filter_map(|(index, step)| {
            scenario.lines(index).pop().filter(|line| line.text != step.value)
        });
        replaced.extend(texts.map(|line| line.text));
    }
    let error = |step: &RustStep| {
        let problem = format!("the step `{}` {}", step.expression, step.mistake(&replaced)?);
        let (line, column) = (step.location.line().into(), step.location.column().into());
        Some(SpecError::Form {
            place: Place { line, column, ..Place::of_file(step.location.file()) },
            problem,
        })
    };
    rust_steps().iter().filter_map(error).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(32))]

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
