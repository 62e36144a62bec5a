//! The state that the steps of one scenario share.

pub(super) mod caveat;
pub(super) mod grounds;
pub(super) mod history;
pub(super) mod runtime;
mod settings;
mod state;

use crate::{
    case::{Case, Environments},
    steps::{
        application::ApplicationState,
        data::ScenarioData,
        earlier_logs,
        failure::{Failure, StepResult},
        faults::FaultState,
        own,
        recommendations::Recommendations,
        stage::{ScenarioStage, assumed},
        survival::SurvivalState,
    },
};
use redis_conformance_base::open_files;
use redis_conformance_evidence::Evidence;
use redis_conformance_observation::log::FaultLog;
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{ContainerRef, Target};
use redis_conformance_traffic::Progress;
use redis_conformance_verdicts::Outcome;
use std::{fmt, sync::Arc};
use tokio::sync::watch;

/// The state of one scenario. Every step function gets it as its first argument.
pub struct World {
    /// The manifests, the target that runs them, and the result of applying them.
    pub stage: ScenarioStage,
    /// The client pod, and the values that steps leave for later steps.
    pub(super) data: ScenarioData,
    /// The faults and other actions of the steps so far.
    pub fault_timeline: FaultLog,
    pub(super) faults: FaultState,
    /// The survival engine, which writes data, injects faults and finds lost writes.
    pub(super) engine: SurvivalState,
    /// The periods in which clients could not write. Filled in when the scenario ends.
    outages: history::Outages,
    /// The clients of applications, with their outages. Filled in when the scenario ends.
    application_outages: Vec<history::ApplicationSource>,
    pub(super) applications: ApplicationState,
    /// Whether the remaining steps are only recommended, and the warnings so far.
    pub(super) recommendations: Recommendations,
    /// The index of the current step among all steps that run, including those that the user's own
    /// code has inserted.
    pub(crate) step_index: usize,
    /// The number of steps that the user's own code has inserted up to the current step. A step
    /// written in Rust may run built-in steps, which the feature file does not list.
    pub(super) inserted_step_count: usize,
    /// The conditions without which a passed check would prove nothing.
    pub(crate) premises: grounds::PremiseState,
    /// Further values that steps leave for later steps, one of each type.
    pub state: state::TypeMap,
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("guarantee", &self.stage.case.guarantee)
            .finish_non_exhaustive()
    }
}

impl World {
    /// Creates the state of a case before its first step.
    #[must_use]
    pub fn of(case: Case, environments: Arc<Environments>, evidence: Evidence) -> Self {
        let mut stage = ScenarioStage::new(case, environments, evidence);
        stage.signalled = crate::steps::signals::signalled_pods(&stage.case);
        Self {
            stage,
            data: ScenarioData::default(),
            fault_timeline: FaultLog::default(),
            faults: FaultState::default(),
            engine: SurvivalState::default(),
            outages: history::Outages::default(),
            application_outages: Vec::new(),
            applications: ApplicationState::default(),
            recommendations: Recommendations::default(),
            step_index: 0,
            inserted_step_count: 0,
            premises: grounds::PremiseState::default(),
            state: state::TypeMap::default(),
        }
    }

    /// Advances to the step that has this index in the feature file's scenario.
    pub(crate) fn advance_to_step(&mut self, index: usize) {
        self.step_index = index + self.inserted_step_count;
        self.fault_timeline.enter_step(self.step_index);
        self.stage.assumptions.begin_step();
    }

    /// Returns the index of the current step in the feature file's scenario.
    pub(crate) fn step_index_in_feature(&self) -> usize {
        self.step_index - self.inserted_step_count
    }

    /// Returns the store for this scenario's evidence.
    #[must_use]
    pub fn evidence(&self) -> &Evidence {
        self.stage.evidence()
    }

    /// Whether the case's mutant, a deliberate mistake in the manifests, has changed something.
    /// Also true for a case without a mutant.
    #[must_use]
    pub fn mutated(&self) -> bool {
        self.stage.is_mutated
    }

    /// Reassesses the failure of a step. A difference between the test and production, or a
    /// crashing metrics exporter, may have caused it instead of the manifests.
    pub(crate) fn reassess_failure(&self, failure: Failure) -> Failure {
        let current_step = self.stage.case.scenario.steps.get(self.step_index);
        let is_start_failure = self.start_failed_without_redis()
            || current_step.is_some_and(|step| Property::StartsRedis.applies_to(step));

        let failure =
            assumed::check_failure_against_assumptions(&self.stage, failure, is_start_failure);
        self.stage.blame_exporter(failure)
    }

    /// Looks for metrics exporters that crash, and records them. Returns whether another attempt of
    /// the scenario would leave out an exporter that ran in this one.
    ///
    /// An error of that search only goes to the timeline, and counts as no crash.
    pub(crate) async fn check_for_crashing_exporter(&mut self) -> bool {
        match self.stage.record_crashing_exporters().await {
            Ok(is_crashing) => is_crashing,
            Err(failure) => {
                let details = serde_json::json!({ "error": failure.to_string() });
                self.evidence().timeline("exporters", details);
                false
            }
        }
    }

    /// Returns the notes that the report shows beside the outcome.
    pub(crate) fn notes(&self) -> Vec<redis_conformance_verdicts::Note> {
        self.stage.notes.clone()
    }

    /// Returns the example programs that ran in place of images.
    #[must_use]
    pub fn fixtures(&self) -> Vec<String> {
        self.stage.example_programs.clone()
    }

    /// Returns the progress of the clients that keep writing; `None` if there are none.
    #[must_use]
    pub fn clients(&self) -> Option<watch::Receiver<Progress>> {
        let clients = &self.engine.run.as_ref()?.clients;
        let of_redis = clients.redis.progress().filter(|_| clients.redis.is_of_scenario());
        clients.applications().iter().find_map(|client| client.progress()).or(of_redis)
    }

    /// Stops the scenario's own code and clients, and collects evidence from the target.
    pub async fn gather(&mut self) {
        own::end_own_code(self).await;
        if let Some(run) = self.engine.stop(self.stage.evidence()).await {
            history::record_outages(self, &run);
        }
        earlier_logs::save_ended(self);
        self.stage.gather_diagnostics().await;
    }

    /// Whether the scenario has begun to run anything.
    #[must_use]
    pub fn stands(&self) -> bool {
        self.stage.existing_target().is_some()
    }

    /// Returns the target, and the current Redis container if there is one. `None` if nothing runs
    /// yet.
    pub async fn look(&mut self) -> Option<(Arc<dyn Target>, Option<ContainerRef>)> {
        let target = Arc::clone(self.stage.existing_target()?);
        Some((target, self.stage.redis_container().await.ok()))
    }

    /// Takes the target down.
    ///
    /// # Errors
    /// Fails if something of the target cannot be removed.
    pub async fn down(&mut self) -> StepResult {
        self.stage.release_target().await
    }

    /// Takes the target down, and returns the final outcome of the scenario. A failure to take it
    /// down replaces `outcome`, unless the scenario had already failed.
    pub async fn leave(&mut self, outcome: Outcome) -> Outcome {
        let Err(failure) = self.down().await else { return outcome };

        match outcome {
            Outcome::Passed | Outcome::Unsupported { .. } | Outcome::Skipped { .. } => {
                let failure = match open_files::explain_failure(&failure.to_string()) {
                    Some(message) => Failure::broken(message),
                    None => failure,
                };
                failure.at("taking the scenario down".into())
            }
            Outcome::Failed { .. } | Outcome::Broken { .. } => {
                let details = serde_json::json!({ "error": failure.to_string() });
                self.evidence().timeline("down", details);
                outcome
            }
        }
    }
}
