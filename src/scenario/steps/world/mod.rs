//! The state that the steps of one scenario share.

pub(super) mod caveat;
pub(super) mod grounds;
pub(super) mod history;
pub(super) mod runtime;
mod settings;
mod state;

use crate::{
    plan::spec::Property,
    report::evidence::Evidence,
    scenario::{
        case::{Case, Places},
        steps::{
            application::Applications,
            data::Data,
            failure::{Failure, Step},
            faults::Timeline,
            own,
            recommendations::Recommendations,
            stage::{Stage, assumed},
            survival::Engine,
        },
    },
    survival::traffic::Progress,
    targets::{ContainerRef, Target},
    verdicts::Outcome,
};
use std::{fmt, sync::Arc};
use tokio::sync::watch;

/// The state of one scenario.
pub struct World {
    pub(crate) stage: Stage,
    pub(super) data: Data,
    pub(crate) fault: Timeline,
    /// What any manifests' Redis keeps.
    pub(super) engine: Engine,
    pub(super) applications: Applications,
    pub(super) recommendations: Recommendations,
    /// The index of the step that runs.
    pub(crate) step: usize,
    /// How many steps up to that one the team's code has added to the scenario.
    pub(super) inserted: usize,
    pub(crate) grounds: grounds::Grounds,
    pub(crate) state: state::State,
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("guarantee", &self.stage.case.guarantee)
            .finish_non_exhaustive()
    }
}

impl World {
    /// The world of a case, before its first step.
    #[must_use]
    pub fn of(case: Case, places: Arc<Places>, evidence: Evidence) -> Self {
        Self {
            stage: Stage::new(case, places, evidence),
            data: Data::default(),
            fault: Timeline::default(),
            engine: Engine::default(),
            applications: Applications::default(),
            recommendations: Recommendations::default(),
            step: 0,
            inserted: 0,
            grounds: grounds::Grounds::default(),
            state: state::State::default(),
        }
    }

    /// Goes on to the step that has this index in the feature's scenario.
    pub(crate) fn go_to(&mut self, index: usize) {
        self.step = index + self.inserted;
        self.stage.assumed.begin_step();
    }

    /// The index of the present step in the feature's scenario.
    pub(crate) fn written_step(&self) -> usize {
        self.step - self.inserted
    }

    /// Where this scenario's evidence goes.
    #[must_use]
    pub fn evidence(&self) -> &Evidence {
        self.stage.evidence()
    }

    /// Whether the case is no mutant's, or its mutant has changed something.
    #[must_use]
    pub fn mutated(&self) -> bool {
        self.stage.mutated
    }

    /// The failure of a step, in the light of what the run assumed.
    pub(crate) fn explained(&self, failure: Failure) -> Failure {
        let is_of_start = self.has_only_files()
            || self
                .stage
                .case
                .scenario
                .steps
                .get(self.step)
                .is_some_and(|step| Property::StartsRedis.is_of(step));
        self.stage.blame_exporter(assumed::hold_failure(&self.stage, failure, is_of_start))
    }

    /// Whether an exporter crashes here that another attempt would leave out.
    pub(crate) async fn has_crashing_exporter(&mut self) -> bool {
        self.stage.find_crashing_exporters().await.unwrap_or_else(|failure| {
            self.evidence()
                .timeline("exporters", serde_json::json!({ "error": failure.to_string() }));
            false
        })
    }

    /// What was noted.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        self.stage.notes.clone()
    }

    /// Which fixtures helped.
    #[must_use]
    pub fn fixtures(&self) -> Vec<String> {
        self.stage.fixtures.clone()
    }

    /// The progress of the clients that keep writing, if there are any.
    #[must_use]
    pub fn clients(&self) -> Option<watch::Receiver<Progress>> {
        self.engine.run.as_ref().filter(|run| run.has_own_clients())?.write_progress()
    }

    /// Ends what the scenario itself does, and gathers what the target knows.
    pub async fn gather(&mut self) {
        own::end_own_code(self).await;
        if let Some(run) = self.engine.stop(self.stage.evidence()).await {
            history::record_outages(self, &run);
        }
        self.stage.gather().await;
    }

    /// Whether the scenario has begun to run anything.
    #[must_use]
    pub fn stands(&self) -> bool {
        self.stage.standing().is_some()
    }

    /// Where it runs, and the container of Redis there as it is now, as far as there are any.
    pub async fn look(&mut self) -> Option<(Arc<dyn Target>, Option<ContainerRef>)> {
        let target = Arc::clone(self.stage.standing()?);
        Some((target, self.stage.redis_container().await.ok()))
    }

    /// Takes the target down.
    ///
    /// # Errors
    /// A failure when something of it stays.
    pub async fn down(&mut self) -> Step {
        self.stage.down().await
    }

    /// Takes the target down, and keeps the outcome unless that fails; what went wrong before
    /// counts more.
    pub async fn leave(&mut self, outcome: Outcome) -> Outcome {
        match (self.down().await, &outcome) {
            (
                Err(failure),
                Outcome::Passed | Outcome::Unsupported { .. } | Outcome::Skipped { .. },
            ) => failure.at("taking the scenario down".into()),
            (Err(failure), Outcome::Failed { .. } | Outcome::Broken { .. }) => {
                self.evidence()
                    .timeline("down", serde_json::json!({ "error": failure.to_string() }));
                outcome
            }
            (Ok(()), _) => outcome,
        }
    }
}
