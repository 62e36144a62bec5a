//! Decides what a scenario has earned whose steps have all passed. A step asks a narrow question; these are about the whole run.

use crate::{
    scenario::{
        case::{Case, Crash, DEPLOYS},
        steps::{Failure, Step, World, recommendations, survival::whole_run},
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
    if let Some(Crash { cause, places, .. }) = crash.clone().filter(|_| case.is_tagged(DEPLOYS)) {
        return Err(Failure::violated(&cause.text).standing_at(places).caused_by(cause));
    }
    let mut qualifiers = world.stage.changes();

    // Is the observation clean?
    match Box::pin(whole_run::warnings_of_run(world)).await {
        Ok(warnings) => recommendations::add_warnings(world, warnings),
        Err(failure) => {
            let member = "Redis after the last step".to_owned();
            qualifiers.push(Qualifier::NotAsked { reason: format!("{member} could not be observed: {failure}"), member });
        }
    }

    // Did the premise occur?
    world.premise_of_own_code();
    if let Some(premise) = world.grounds.unmet.first() {
        return Err(Failure::skipped(premise.reason()));
    }

    // Was every member asked?
    qualifiers.append(&mut world.grounds.not_asked);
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
