//! Finds the function that implements a Gherkin step, and calls it.
//!
//! There are two sources: functions under `#[given]`, `#[when]` and `#[then]`, and steps that the
//! user's program registers in Rust.

use super::{
    Failure, RustStep, StepResult, World,
    application::dependencies,
    call_rust_step,
    codegen::{Attribute, Regex, StepCall, inventory},
    earlier_logs,
    faults::watch,
    inspect,
    requests::{old_log, placeholders},
    rust_steps,
};
use cucumber::{
    gherkin::{self, StepType},
    step::{AmbiguousMatchError, Context, Location},
};
use futures::FutureExt as _;
use redis_conformance_plan::spec::has_step_function;
use std::{any::Any, panic::AssertUnwindSafe};

/// A step function with one keyword and pattern. A Rust function with several attributes appears
/// once for each of them.
#[derive(Clone, Copy)]
pub(crate) struct StepFunction {
    pub(crate) keyword: StepType,
    pub(crate) pattern: &'static Regex,
    pub(crate) location: Location,
    call: StepCall,
}

impl StepFunction {
    /// Returns the step functions from both sources.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let registered_by_user = rust_steps().iter().filter_map(Self::from_rust_step);
        Self::with_attributes().chain(registered_by_user)
    }

    /// Returns the functions under `#[given]`, `#[when]` and `#[then]`.
    pub(super) fn with_attributes() -> impl Iterator<Item = Self> {
        inventory::iter::<Attribute>.into_iter().map(Self::from_attribute)
    }

    fn from_attribute(attribute: &'static Attribute) -> Self {
        Self {
            keyword: attribute.keyword,
            pattern: attribute.pattern,
            location: attribute.location,
            call: attribute.call,
        }
    }

    /// Returns `None` if the step's expression is not valid. That error ends the run before any
    /// scenario starts.
    fn from_rust_step(step: &'static RustStep) -> Option<Self> {
        let location = Location {
            path: step.location.file(),
            line: step.location.line(),
            column: step.location.column(),
        };
        Some(Self {
            keyword: step.keyword,
            pattern: step.pattern().ok()?,
            location,
            call: call_rust_step,
        })
    }

    pub(super) fn matches(&self, step: &gherkin::Step) -> bool {
        self.keyword == step.ty && self.pattern.is_match(&step.value)
    }

    /// Captures the arguments from the step's text. Returns `None` if the pattern does not match.
    fn bind(self, step: &gherkin::Step) -> Option<BoundStep> {
        let groups = self.pattern.captures(&step.value)?;
        let names = self.pattern.capture_names().map(|name| name.map(str::to_owned));
        let values = groups.iter().map(|group| group.map_or("", |group| group.as_str()).to_owned());
        let context = Context { step: step.clone(), matches: names.zip(values).collect() };
        Some(BoundStep { function: self, context })
    }
}

/// A step of a scenario with its function and its arguments.
pub struct BoundStep {
    pub(super) function: StepFunction,
    pub(super) context: Context,
}

impl BoundStep {
    /// Finds the function of a step. Returns `None` if the step is undefined.
    ///
    /// # Errors
    /// Fails if several functions match the step.
    pub fn for_step(step: &gherkin::Step) -> Result<Option<Self>, AmbiguousMatchError> {
        let mut matching: Vec<StepFunction> =
            StepFunction::all().filter(|function| function.matches(step)).collect();
        if matching.len() < 2 {
            return Ok(matching.pop().and_then(|function| function.bind(step)));
        }

        matching.sort_by_key(|function| (function.pattern.as_str(), function.location));
        let possible_matches = matching
            .iter()
            .map(|function| (function.pattern.clone().into(), Some(function.location)))
            .collect();
        Err(AmbiguousMatchError { possible_matches })
    }

    /// Returns where the function is written.
    #[must_use]
    pub fn location(&self) -> Location {
        self.function.location
    }

    /// Calls the function.
    ///
    /// A panic is a bug, which the panic hook reports. It is caught here, so that the scenario is
    /// still cleaned up.
    pub(crate) async fn call(&self, world: &mut World) -> StepResult {
        // A later check may need the log of a container that this step ends, so start to collect it
        // now.
        Box::pin(earlier_logs::follow(world)).await?;
        Box::pin(old_log::save(world)).await?;
        let context = self.context_with_kept_values(world)?;

        let call = async |world: &mut World| (self.function.call)(world, context).await;
        let running_step = Box::pin(watch::run_step(world, &self.context.step, call));
        let outcome = AssertUnwindSafe(running_step).catch_unwind().await;

        match outcome {
            // Look for a cause of the failure, such as a crashed database that the application
            // depends on. Only built-in step functions get this. Any other step only runs other
            // steps, whose failures are explained already.
            Ok(Err(failure)) if has_step_function(&self.context.step) => {
                Err(Box::pin(dependencies::add_cause(world, failure)).await)
            }
            Ok(result) => result,
            Err(panic) => Err(Failure::broken(panic_message(panic.as_ref()))),
        }
    }

    /// Returns the arguments of the step, with each `${name}` replaced by the value that an earlier
    /// step has kept under that name.
    fn context_with_kept_values(&self, world: &World) -> StepResult<Context> {
        let Some(filled_step) = placeholders::with_kept_values(world, &self.context.step)? else {
            return Ok(self.context.clone());
        };

        // Capture the arguments again from the filled text. It may no longer match the pattern, as
        // when a value with a quote stands between quotes of the same kind.
        let Some(Self { mut context, .. }) = self.function.bind(&filled_step) else {
            return Err(Failure::broken(
                "a kept value does not fit between the quotes of this step; use double quotes, or \
                 keep a smaller part",
            ));
        };

        // Validate the parameters again, now that they hold the values.
        inspect(&filled_step).map_err(Failure::broken)?;

        // The arguments keep their values, but the step gets back its text with `${name}`. The
        // `gate` subcommand decides by the text as written whether a step may run its command.
        context.step.value.clone_from(&self.context.step.value);
        Ok(context)
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    if let Some(formatted) = panic.downcast_ref::<String>() {
        return formatted;
    }
    panic.downcast_ref::<&str>().copied().unwrap_or("a panic without words")
}
