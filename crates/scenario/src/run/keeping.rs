//! Decides which deployments stay up after their scenario, so that the user can inspect them.
//!
//! This implements `--keep`, but prints nothing. It also holds the deployments of interrupted
//! scenarios until the report is written.
//!
//! A scenario's `World` owns its deployment.

use crate::{
    case::Case,
    steps::{StepResult, World},
};
use redis_conformance_target::{ContainerRef, Target};
use redis_conformance_verdicts::{Outcome, ScenarioResult};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    sync::Arc,
};

/// Keeps the deployments of a limited number of failed or broken scenarios, and at most one
/// repetition of each.
#[derive(Default)]
pub struct ScenarioKeeper {
    /// The maximum number of scenarios to keep.
    capacity: usize,
    /// The scenarios that were chosen to stay up. A second repetition would show nothing new.
    chosen: RefCell<BTreeSet<ScenarioKey>>,
    kept: RefCell<Vec<KeptScenario>>,
    /// The number of failed or broken scenarios that could not be kept.
    rejected: Cell<usize>,
    /// The interrupted scenarios that are still up; `None` if they are torn down before the report.
    interrupted: Option<RefCell<Vec<World>>>,
}

/// Identifies a scenario across its repetitions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ScenarioKey {
    system: String,
    guarantee: String,
    scenario: String,
}

/// A scenario whose deployment stays up.
pub struct KeptScenario {
    /// The result of the scenario.
    pub result: ScenarioResult,
    world: World,
}

impl ScenarioKeeper {
    /// Keeps at most `capacity` scenarios. The default is 0, which keeps none.
    #[must_use]
    pub fn at_most(capacity: usize) -> Self {
        Self { capacity, ..Self::default() }
    }

    /// Leaves interrupted scenarios up until [`Self::clean_up`], so that the report does not wait
    /// for their teardown.
    pub fn with_late_cleanup(self) -> Self {
        Self { interrupted: Some(RefCell::default()), ..self }
    }

    pub(super) fn interrupted(&self) -> Option<&RefCell<Vec<World>>> {
        self.interrupted.as_ref()
    }

    /// Tears down the interrupted scenarios that are still up.
    pub async fn clean_up(&self) -> anyhow::Result<()> {
        let mut worlds = self.interrupted().map_or_default(RefCell::take);
        let teardowns = futures::future::join_all(worlds.iter_mut().map(World::down)).await;

        teardowns.into_iter().collect::<StepResult>().map_err(|failure| {
            anyhow::anyhow!("an interrupted scenario was not cleaned up: {failure}")
        })
    }

    /// Decides whether a scenario with this outcome stays up, and reserves a slot for it if so.
    ///
    /// It stays up if it has failed or is broken, has deployed something, keeps no other scenario
    /// waiting, and there is a free slot.
    pub(super) fn try_reserve(
        &self,
        case: &Case,
        outcome: &Outcome,
        is_deployed: bool,
        blocks_others: bool,
    ) -> bool {
        let went_wrong = matches!(outcome, Outcome::Failed { .. } | Outcome::Broken { .. });
        if self.capacity == 0 || !is_deployed || !went_wrong {
            return false;
        }

        let key = ScenarioKey {
            system: case.subject.system.name.clone(),
            guarantee: case.guarantee.clone(),
            scenario: case.scenario.name.clone(),
        };
        let mut chosen = self.chosen.borrow_mut();
        let is_full = chosen.len() >= self.capacity;
        if blocks_others || is_full || chosen.contains(&key) {
            self.rejected.set(self.rejected.get() + 1);
            return false;
        }

        chosen.insert(key);
        true
    }

    /// Stores a chosen scenario, once its evidence is written.
    pub(super) fn keep(&self, result: ScenarioResult, world: World) {
        self.kept.borrow_mut().push(KeptScenario { result, world });
    }

    /// Removes and returns the scenarios that stay up, in the order in which they ended. The caller
    /// must tear them down.
    #[must_use]
    pub fn take(&self) -> Vec<KeptScenario> {
        self.kept.take()
    }

    /// Returns the number of failed or broken scenarios that were torn down anyway: there was no
    /// free slot, another repetition is kept, or all other scenarios were waiting for them.
    #[must_use]
    pub fn let_go(&self) -> usize {
        self.rejected.get()
    }
}

impl KeptScenario {
    /// Returns the target, and the current Redis container if there is one. `None` if nothing runs.
    pub async fn look(&mut self) -> Option<(Arc<dyn Target>, Option<ContainerRef>)> {
        self.world.look().await
    }

    /// Tears the deployment down.
    ///
    /// # Errors
    /// Fails if a part of it cannot be removed.
    pub async fn down(mut self) -> StepResult {
        self.world.down().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn case(guarantee: &str, repetition: usize) -> Case {
        Case { guarantee: guarantee.into(), repetition, ..Case::sample("a scenario", &[]) }
    }

    fn failed() -> Outcome {
        Outcome::Failed { step: "Then x".into(), message: "seen y".into() }
    }

    #[test]
    fn what_did_not_hold_stays_and_nothing_else() {
        let keeping = ScenarioKeeper::at_most(9);
        let broken = Outcome::Broken { step: "Then x".into(), message: "no eyes".into() };
        assert!(
            keeping.try_reserve(&case("A-1", 1), &failed(), true, false)
                && keeping.try_reserve(&case("A-2", 1), &broken, true, false)
        );
        for outcome in [Outcome::Passed, Outcome::Skipped { reason: "interrupted".into() }] {
            assert!(!keeping.try_reserve(&case("A-3", 1), &outcome, true, false), "{outcome:?}");
        }
        assert!(
            !keeping.try_reserve(&case("A-4", 1), &failed(), false, false),
            "manifests alone leave nothing to look at"
        );
        assert_eq!(keeping.let_go(), 0);
        assert!(
            !keeping.try_reserve(&case("A-5", 1), &failed(), true, true),
            "all others would wait for it"
        );
        assert_eq!(keeping.let_go(), 1);
    }

    #[test]
    fn there_is_room_for_a_number_of_scenarios_with_one_repetition_each() {
        let keeping = ScenarioKeeper::at_most(2);
        let kept: Vec<bool> = [("A-1", 1), ("A-1", 2), ("A-2", 1), ("A-3", 1)]
            .into_iter()
            .map(|(guarantee, repetition)| {
                keeping.try_reserve(&case(guarantee, repetition), &failed(), true, false)
            })
            .collect();
        assert_eq!((kept, keeping.let_go()), (vec![true, false, true, false], 2));
    }

    #[test]
    fn a_usual_run_keeps_nothing() {
        let keeping = ScenarioKeeper::default();
        assert!(!keeping.try_reserve(&case("A-1", 1), &failed(), true, false));
        assert_eq!(keeping.let_go(), 0);
    }
}
