//! Decides what a scenario has earned whose steps have all passed. A step asks a narrow question;
//! these are about the whole run.

use crate::{
    base::assumption::Assumption,
    scenario::{
        case::{Case, Crash, DEPLOYS},
        steps::{
            Failure, Step, World, faults::milder, recommendations, stage::assumed,
            survival::whole_run,
        },
    },
    verdicts::{Qualifier, ScenarioResult},
};

/// What a scenario passes with.
#[derive(Debug, Default)]
pub(super) struct Tick {
    qualifiers: Vec<Qualifier>,
    /// The crash of a container that was taken out. It fails the run all the same.
    crash: Option<Crash>,
}

/// Asks the four questions. A failure means that there is no tick.
pub(super) async fn earn(case: &Case, world: &mut World) -> Step<Tick> {
    world.check_own_tasks()?;

    // Did the user's own manifests run?
    let crash = world.stage.left_out_exporters().into_iter().next();
    if let Some(crash) = crash.clone().filter(|_| case.is_tagged(DEPLOYS)) {
        return Err(crash.into());
    }

    // Is the observation clean?
    match Box::pin(whole_run::warnings_of_run(world)).await {
        Ok(warnings) => recommendations::add_warnings(world, warnings),
        Err(failure) => {
            world.stage.assumed.add(Assumption::not_asked(
                "Redis after the last step".into(),
                &format!("could not be observed: {failure}"),
            ));
        }
    }

    // Did the premise occur?
    world.premise_of_own_code();
    if let Some(premise) = world.grounds.unmet.first() {
        return Err(Failure::skipped(premise.reason()));
    }

    // Was every member asked, and what else did the run assume?
    Box::pin(milder::qualify_pass(world)).await?;
    let qualifiers = assumed::hold_pass(&world.stage)?;
    Ok(Tick { qualifiers, crash })
}

impl Tick {
    pub(super) fn add_to(self, result: &mut ScenarioResult) {
        result.qualify(self.qualifiers);
        if let Some(crash) = self.crash {
            (result.manifests, result.cause) = (crash.places, Some(crash.cause));
        }
    }
}
