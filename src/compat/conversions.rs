//! Keeps released methods of the library working that take or return a released result type.
//!
//! The types in `compat::verdict` keep the shape that they were released with, while the current
//! types of the same names, "the engine's", may grow. Each method here converts between the two and
//! calls the current method.

use super::verdict::{
    MutantResult, ScenarioResult,
    survival::{Event, Survival},
};
use crate::{
    base::redact::Redactor,
    report::evidence::{self, Evidence, EvidenceError, Store},
    scenario::{
        case::Case,
        run::{Runner, Trial},
        steps::World,
    },
    verdicts::SurvivalLimits,
};
use std::path::PathBuf;

impl Runner {
    /// Runs all cases, and gives their results in the order of the cases. It must be polled on one
    /// thread.
    pub async fn run(&self, cases: &[Case]) -> Vec<ScenarioResult> {
        // The closures set no limits on outages or losses, and ignore each finished case.
        self.run_reporting(cases, &|_, _| SurvivalLimits::default(), &mut |_, _| {})
            .await
            .into_iter()
            .map(Into::into)
            .collect()
    }
}

impl Trial {
    /// Judges whether the scenarios noticed the mutant, a deliberate mistake in the manifests.
    /// `baseline` has their results without the mistake, and `mutated` with it.
    #[must_use]
    pub fn result(&self, baseline: &[ScenarioResult], mutated: &[ScenarioResult]) -> MutantResult {
        let [baseline, mutated] = [baseline, mutated]
            .map(|results| results.iter().map(ScenarioResult::engine).collect::<Vec<_>>());
        self.judge(&baseline, &mutated)
    }
}

impl Case {
    /// Returns the event in the scenario's tags; `None` if there is no released one.
    #[must_use]
    pub fn event(&self) -> Option<Event> {
        self.tagged_event().and_then(Event::from_engine)
    }
}

impl World {
    /// Returns how Redis survived the scenario's event, such as a deleted pod. Returns `None` if
    /// the scenario tests no such event.
    #[must_use]
    pub fn survival(&mut self, result: &ScenarioResult) -> Option<Survival> {
        self.take_event_row(&result.engine())
    }
}

impl Evidence {
    /// Writes the result, and waits until everything is on disk.
    ///
    /// # Errors
    /// [`EvidenceError::Lost`] when anything could not be written.
    pub async fn finish(&self, result: &ScenarioResult) -> Result<PathBuf, EvidenceError> {
        self.close(&result.engine()).await
    }
}

impl Store {
    /// Takes secrets out of what a report will show of a scenario.
    pub fn redact(&self, result: &mut ScenarioResult) {
        self.redactor().result(result);
    }
}

impl Redactor {
    /// Takes secrets out of what a report will show of a scenario.
    pub fn result(&self, result: &mut ScenarioResult) {
        let mut redacted = result.engine();
        crate::verdicts::redaction::redact(self, &mut redacted);
        *result = redacted.into();
    }
}
