//! Decides whether a scenario really passes after all its steps have passed.
//!
//! Each step checks one narrow thing. The checks here are about the whole run. They may add
//! warnings, qualify the pass or withdraw it.

use crate::{
    base::assumption::Assumption,
    scenario::{
        case::{Case, DEPLOYS, ExporterCrash},
        steps::{
            Failure, StepResult, World, faults::fault_caveats, recommendations, stage::assumed,
            survival::whole_run,
        },
    },
    verdicts::{Qualifier, ScenarioResult},
};

/// The reservations with which a scenario passes.
#[derive(Debug, Default)]
pub(super) struct QualifiedPass {
    /// The limits of what the pass proves.
    qualifiers: Vec<Qualifier>,
    /// The crash of an exporter that was left out of the deployment. It still fails the run.
    crash: Option<ExporterCrash>,
}

/// Runs the checks on the whole run. An error means that the scenario does not pass.
pub(super) async fn check_whole_run(case: &Case, world: &mut World) -> StepResult<QualifiedPass> {
    world.check_own_tasks()?;

    // If an exporter had to be left out, the user's own manifests do not deploy.
    let crash = world.stage.left_out_exporters().into_iter().next();
    if case.is_tagged(DEPLOYS)
        && let Some(crash) = &crash
    {
        return Err(crash.clone().into());
    }

    // Warn about problems that were observed during the run.
    match Box::pin(whole_run::warnings_of_run(world)).await {
        Ok(warnings) => recommendations::add_warnings(world, warnings),
        Err(failure) => {
            world.stage.assumed.add(Assumption::not_asked(
                "Redis after the last step".into(),
                &format!("could not be observed: {failure}"),
            ));
        }
    }

    // A scenario proves nothing if its premise never occurred.
    world.require_own_code_connected();
    if let Some(premise) = world.grounds.unmet.first() {
        return Err(Failure::skipped(premise.reason()));
    }

    // Qualify the pass if a member was not asked, or if the run relied on other assumptions.
    Box::pin(fault_caveats::qualify_pass(world)).await?;
    let qualifiers = assumed::check_pass_against_assumptions(&world.stage)?;
    Ok(QualifiedPass { qualifiers, crash })
}

impl QualifiedPass {
    pub(super) fn add_to(self, result: &mut ScenarioResult) {
        result.qualify(self.qualifiers);
        if let Some(crash) = self.crash {
            result.manifests = crash.places;
            result.cause = Some(crash.cause);
        }
    }
}
