//! Methods that released versions of the library offered, and that the program itself does not use.
//! They stand here because only the crate of a type can give it methods.

pub mod collection;

use super::{
    case::{Case, Subject, SubjectParts},
    run::{Runner, Trial},
    steps::World,
};
use redis_conformance_manifest::LoadOptions;
use redis_conformance_plan::{
    built_in::BuiltIns, config_file::Config, mutants::Mutant, spec::System,
};
use redis_conformance_verdicts::{
    MutantResult, SurvivalLimits,
    released::{ScenarioResult, survival::Event},
    survival::Survival,
};
use std::{path::PathBuf, sync::Arc};

impl Subject {
    /// Creates a subject for a system. Its manifests are not rendered yet.
    #[must_use]
    pub fn new(system: System) -> Arc<Self> {
        Self::supplied(system, Vec::new())
    }

    /// Like [`Self::new`], with further manifests for objects that the system's own lack.
    #[must_use]
    pub fn supplied(system: System, extra_manifests: Vec<PathBuf>) -> Arc<Self> {
        Self::configured(
            system,
            extra_manifests,
            None,
            Config { built_ins: BuiltIns::of_program(), ..Config::default() },
            None,
            LoadOptions::for_library(),
            SubjectParts::default(),
        )
    }
}

impl Trial {
    /// Returns a trial for every mutant that `selected` accepts and whose guarantee one of the
    /// subjects has.
    #[must_use]
    pub fn of(subjects: &[Arc<Subject>], selected: impl Fn(&Mutant) -> bool) -> Vec<Self> {
        Self::for_selected_mutants(BuiltIns::of_program(), subjects, selected)
    }

    /// Judges whether the scenarios noticed the mutant, a deliberate mistake in the manifests.
    /// `baseline` has their results without the mistake, and `mutated` with it.
    #[must_use]
    pub fn result(&self, baseline: &[ScenarioResult], mutated: &[ScenarioResult]) -> MutantResult {
        let [baseline, mutated] = [baseline, mutated]
            .map(|results| results.iter().map(ScenarioResult::engine).collect::<Vec<_>>());
        self.judge(&baseline, &mutated)
    }
}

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
