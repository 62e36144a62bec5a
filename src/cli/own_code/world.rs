//! Adds this crate's built-in Gherkin steps to a user's own cucumber-rs suite.

use super::deployment::{Deployment, show_notes};
use cucumber::{
    World,
    codegen::{Regex, WorldInventory},
    gherkin::{Scenario, Step, StepType},
    step::{Collection, Context},
};
use futures::future::LocalBoxFuture;
use redis_conformance_scenario::protocol::{ParsedStep, ScenarioRequest};
use std::fmt::Debug;

/// A `World` of cucumber-rs 0.23 that holds a [`Deployment`]. Its features can mix its own steps
/// with the built-in ones.
///
/// ```no_run
/// use cucumber::{World, gherkin::Scenario, given};
/// use redis_conformance::{Deployment, DeploymentWorld};
///
/// #[derive(Debug, Default, World)]
/// struct Shop {
///     deployment: Option<Deployment>,
///     scenario: Option<Scenario>,
/// }
///
/// impl DeploymentWorld for Shop {
///     fn deployment(&self) -> Option<&Deployment> {
///         self.deployment.as_ref()
///     }
///
///     fn scenario(&self) -> Option<&Scenario> {
///         self.scenario.as_ref()
///     }
/// }
///
/// #[given("the shop is open")]
/// async fn opens(shop: &mut Shop) -> Result<(), redis_conformance::Error> {
///     shop.deployment = Some(Deployment::start("k8s").await?);
///     Ok(())
/// }
///
/// #[tokio::main]
/// async fn main() {
///     Shop::cucumber()
///         .steps(Shop::all_steps())
///         .before(|_, _, scenario, shop| Box::pin(async { shop.scenario = Some(scenario.clone()) }))
///         .run_and_exit("tests/features")
///         .await;
/// }
/// ```
pub trait DeploymentWorld: World + WorldInventory + Debug {
    /// The deployment on which the built-in steps run. Without one, they fail.
    fn deployment(&self) -> Option<&Deployment>;

    /// The running scenario, from a `before` hook. It lets a step prepare for later ones, as a
    /// request that is meant to fail must. Without it, each step is like a separate call of
    /// [`Deployment::step`], and also fails if it holds only in part.
    fn scenario(&self) -> Option<&Scenario> {
        None
    }

    /// The steps for `Cucumber::steps`. Your `#[given]`, `#[when]` and `#[then]` functions go
    /// first, and the deployment gets every other step. So an undefined step fails, and is not
    /// skipped.
    #[must_use]
    fn all_steps() -> Collection<Self> {
        let any_step = Regex::new("^.*$").expect("the pattern is valid");
        Collection::new()
            .given(None, any_step.clone(), dispatch)
            .when(None, any_step.clone(), dispatch)
            .then(None, any_step, dispatch)
    }
}

/// Runs the World's own step if one matches, or else a built-in step. It panics on failure, as
/// cucumber-rs expects.
fn dispatch<W: DeploymentWorld>(
    world: &mut W,
    Context { step, .. }: Context,
) -> LocalBoxFuture<'_, ()> {
    Box::pin(async move {
        let user_steps = W::collection();
        match user_steps.find(&step) {
            Ok(Some((function, _, _, context))) => function(world, context).await,
            Ok(None) => run_built_in(world, &user_steps, &step).await,
            Err(ambiguous) => panic!("this step is ambiguous. {ambiguous}"),
        }
    })
}

/// Sends `step` to the World's deployment, together with the later steps that it may have to
/// prepare for. Panics if the step fails.
async fn run_built_in<W: DeploymentWorld>(world: &W, user_steps: &Collection<W>, step: &Step) {
    let Some(deployment) = world.deployment() else {
        panic!(
            "none of your steps matches, and the World has no Deployment for a built-in step; \
             start one in an earlier step"
        );
    };

    let later = world.scenario().map_or_default(|scenario| later_steps(scenario, step, user_steps));
    let request = ScenarioRequest::StepBefore { step: to_parsed_step(step), later };
    if let Err(error) = deployment.send_user_request(request).await.and_then(show_notes) {
        panic!("{error}");
    }
}

/// Returns the steps after `step`. `None` stands for a step that is not built in, or is unknown.
fn later_steps<W>(
    scenario: &Scenario,
    step: &Step,
    user_steps: &Collection<W>,
) -> Vec<Option<ParsedStep>> {
    let mut later = Vec::new();
    let remaining = if let Some(index) = scenario.steps.iter().position(|other| other == step) {
        &scenario.steps[index + 1..]
    } else {
        // The step is in a Background, whose rest is unknown.
        later.push(None);
        &scenario.steps[..]
    };
    for step in remaining {
        let is_built_in = matches!(user_steps.find(step), Ok(None));
        later.push(is_built_in.then(|| to_parsed_step(step)));
    }
    later
}

fn to_parsed_step(step: &Step) -> ParsedStep {
    let keyword = match step.ty {
        StepType::Given => "Given",
        StepType::When => "When",
        StepType::Then => "Then",
    };
    let table = step.table.as_ref().map(|table| table.rows.clone());
    ParsedStep {
        line: format!("{keyword} {}", step.value),
        doc_string: step.docstring.clone(),
        table,
    }
}
