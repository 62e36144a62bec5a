//! Decides whether a scenario really passes after all its steps have passed.
//!
//! Each step checks one narrow thing. The checks here are about the whole run. They may add
//! warnings, qualify the pass (limit what it proves) or withdraw it.

use crate::{
    case::{Case, DEPLOYS_TAG, ExporterCrash},
    steps::{
        Failure, StepResult, World, faults::fault_caveats, recommendations, stage::assumed,
        survival::whole_run,
    },
};
use redis_conformance_base::assumption::{Assumption, ProposedVerdict};
use redis_conformance_verdicts::ScenarioResult;

/// The reservations with which a scenario passes.
#[derive(Debug, Default)]
pub(super) struct QualifiedPass {
    /// The limits of what the pass proves.
    qualifiers: Vec<Assumption>,
    /// The crash of an exporter that was left out of the deployment. It still fails the run.
    crash: Option<ExporterCrash>,
}

/// Runs the checks on the whole run. An error means that the scenario does not pass.
pub(super) async fn check_whole_run(case: &Case, world: &mut World) -> StepResult<QualifiedPass> {
    // Fail if a task that the user's Rust steps started has panicked.
    world.check_own_tasks()?;

    // If a crashing exporter had to be left out, the user's own manifests do not deploy. That fails
    // the scenarios with the tag `DEPLOYS_TAG`, which guarantee that they do.
    let crash = world.stage.left_out_exporters().into_iter().next();
    if case.is_tagged(DEPLOYS_TAG)
        && let Some(crash) = &crash
    {
        return Err(crash.clone().into());
    }

    // Warn about problems that were observed during the run.
    match Box::pin(whole_run::conclude_and_collect_warnings(world)).await {
        Ok(warnings) => recommendations::add_warnings(world, warnings),
        Err(failure) => {
            world.stage.assumptions.add(Assumption::left_out(
                "Redis after the last step".into(),
                &format!("could not be observed: {failure}"),
            ));
        }
    }

    // A scenario proves nothing if one of its premises was not met. One premise is that the user's
    // own code has connected to the deployment.
    world.require_own_code_connected();
    if let Some(premise) = world.premises.unmet.first() {
        return Err(Failure::skipped(premise.reason()));
    }

    // Qualify the pass if a server was not queried, or if the run relied on other assumptions.
    Box::pin(fault_caveats::qualify_pass(world)).await?;
    let of_network = assumed::network_assumptions(&world.stage, ProposedVerdict::Pass).await?;
    world.stage.assumptions.extend(of_network);
    let mut qualifiers = assumed::check_pass_against_assumptions(&world.stage)?;
    let requested_workloads = world.fault_timeline.requested_workloads();
    assumed::remove_idle_programs(&world.stage, &requested_workloads, &mut qualifiers);
    Ok(QualifiedPass { qualifiers, crash })
}

impl QualifiedPass {
    pub(super) fn add_to(self, result: &mut ScenarioResult) {
        result.add_qualifiers(self.qualifiers);
        if let Some(crash) = self.crash {
            result.manifests = crash.places;
            result.cause = Some(crash.cause);
        }
    }
}
