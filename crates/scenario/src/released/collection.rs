//! Offers the steps as a cucumber-rs `Collection`, as released versions of the library did. The
//! scenario runner of this crate uses none of this.
//!
//! The functions of a collection return nothing and fail by a panic. So the typed [`Failure`] is
//! also stored in a task-local variable, from which the caller can take it.

use crate::steps::{BoundStep, Failure, StepFunction, World};
use cucumber::{
    gherkin::StepType,
    step::{Collection, Context},
};
use futures::future::LocalBoxFuture;
use std::{cell::RefCell, panic::resume_unwind};

tokio::task_local! {
    static LAST_FAILURE: RefCell<Option<Failure>>;
}

/// Runs the future `scenario`. Inside it, [`Failure::take`] returns the failure of a function of
/// [`World::collection`].
pub async fn within_scenario<F: Future>(scenario: F) -> F::Output {
    LAST_FAILURE.scope(RefCell::new(None), scenario).await
}

impl Failure {
    /// Takes the failure of the step that has just ended.
    #[must_use]
    pub fn take() -> Option<Self> {
        LAST_FAILURE.try_with(RefCell::take).ok().flatten()
    }

    /// Whether [`Self::take`] would return a failure.
    #[must_use]
    pub fn is_pending() -> bool {
        LAST_FAILURE.try_with(|last| last.borrow().is_some()).unwrap_or(false)
    }
}

impl World {
    /// Returns a function for each built-in step, including those that are written in Gherkin, and
    /// for each of this program's own steps in Rust.
    #[must_use]
    pub fn collection() -> Collection<Self> {
        let mut steps = Collection::new();
        for StepFunction { keyword, pattern, location, .. } in StepFunction::all() {
            steps = match keyword {
                StepType::Given => steps.given(Some(location), pattern.clone(), call_or_panic),
                StepType::When => steps.when(Some(location), pattern.clone(), call_or_panic),
                StepType::Then => steps.then(Some(location), pattern.clone(), call_or_panic),
            };
        }
        steps
    }
}

impl cucumber::World for World {
    type Error = anyhow::Error;

    async fn new() -> anyhow::Result<Self> {
        anyhow::bail!("a world belongs to a case: run features with `redis-conformance verify`")
    }
}

/// Runs a step. If it fails, stores the failure and panics with its text.
fn call_or_panic(world: &mut World, Context { step, .. }: Context) -> LocalBoxFuture<'_, ()> {
    Box::pin(async move {
        let bound = BoundStep::for_step(&step)
            .ok()
            .flatten()
            .expect("the collection has found one function");
        if let Err(failure) = bound.call(world).await {
            let text = failure.to_string();
            // Outside `within_scenario`, the caller wants only the text.
            let _outside = LAST_FAILURE.try_with(|last| last.replace(Some(failure)));
            resume_unwind(Box::new(text));
        }
    })
}
