//! Runs the experiments of the command `mutate`, which test whether scenarios notice a deliberate
//! mistake in the manifests.
//!
//! There are two kinds of experiment. One tries a *mutant*, a change that is written for one
//! built-in example. The other tries *general mistakes*, which can be made in any manifests.
//!
//! Both have the same three stages: a *baseline* on the unchanged manifests, a cheap first round,
//! and a second round for whatever is still undecided. The *fate* of a change says whether a
//! scenario noticed it.

use crate::case::Case;
use redis_conformance_verdicts::{ScenarioResult, mistakes::MutationRun, progress::Purpose};

/// A set of changes to the manifests of one system, with the scenarios that should notice them.
///
/// An experiment only chooses cases and judges their results. It runs nothing itself.
pub trait Experiment {
    /// Returns the experiment's scenarios on the unchanged manifests.
    fn baseline(&self) -> &[Case];

    /// Whether the experiment proves nothing unless the baseline runs.
    fn needs_baseline(&self) -> bool;

    /// Returns the few cases to try first, because their results may decide the experiment. For
    /// example, once one scenario has noticed a mutant, the others need not run.
    fn first_round(&self, results: &ExperimentResults) -> Vec<Case>;

    /// Returns the cases that are still needed after the first round.
    fn second_round(&self, results: &ExperimentResults) -> Vec<Case>;

    /// Adds the fate of each change to `run`. After an interruption, results may be missing.
    fn conclude(&self, results: &ExperimentResults, run: &mut MutationRun);
}

/// The results of one experiment so far. Each list is in the order of its cases.
#[derive(Default)]
pub struct ExperimentResults {
    /// Whether the baseline passed. This is about the baselines of all experiments together, and
    /// not only about the field `baseline`.
    pub(super) has_green_baseline: bool,
    pub(super) baseline: Vec<ScenarioResult>,
    pub(super) first_round: Vec<ScenarioResult>,
    pub(super) second_round: Vec<ScenarioResult>,
}

/// Runs cases on behalf of the experiments.
pub trait Executor {
    /// Runs the cases, and returns their results in the same order.
    fn execute(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult>;

    fn is_interrupted(&self) -> bool;
}

/// The experiments of a run. The cases of a round run together, so that they fill the machine.
pub struct Experiments<'a> {
    experiments: Vec<TrackedExperiment<'a>>,
    executor: &'a dyn Executor,
}

/// An experiment with its results so far.
struct TrackedExperiment<'a> {
    experiment: &'a dyn Experiment,
    results: ExperimentResults,
}

#[derive(Clone, Copy)]
enum ExperimentRound {
    First,
    Second,
}

impl TrackedExperiment<'_> {
    fn cases(&self, round: ExperimentRound) -> Vec<Case> {
        match round {
            ExperimentRound::First => self.experiment.first_round(&self.results),
            ExperimentRound::Second => self.experiment.second_round(&self.results),
        }
    }

    fn results_mut(&mut self, round: ExperimentRound) -> &mut Vec<ScenarioResult> {
        match round {
            ExperimentRound::First => &mut self.results.first_round,
            ExperimentRound::Second => &mut self.results.second_round,
        }
    }
}

impl<'a> Experiments<'a> {
    pub fn new(
        experiments: impl IntoIterator<Item = &'a dyn Experiment>,
        executor: &'a dyn Executor,
    ) -> Self {
        let experiments = experiments
            .into_iter()
            .map(|experiment| TrackedExperiment {
                experiment,
                results: ExperimentResults::default(),
            })
            .collect();
        Self { experiments, executor }
    }

    /// Runs each scenario once on the unchanged manifests, however many experiments have it. With
    /// `only_where_needed`, skips the experiments that can do without a baseline.
    pub fn run_baseline(&mut self, only_where_needed: bool) -> Vec<ScenarioResult> {
        let cases = self.baseline_cases(only_where_needed);
        let results = if cases.is_empty() {
            Vec::new()
        } else {
            self.executor.execute(Purpose::Baseline, &cases)
        };

        // Give each experiment the results of its own scenarios.
        for tracked in &mut self.experiments {
            tracked.results.baseline = tracked
                .experiment
                .baseline()
                .iter()
                .filter_map(|case| index_of_same_scenario(&cases, case))
                .map(|index| results[index].clone())
                .collect();
        }
        results
    }

    /// Returns the cases of the baselines, without duplicates.
    fn baseline_cases(&self, only_where_needed: bool) -> Vec<Case> {
        let mut cases: Vec<Case> = Vec::new();
        for tracked in &self.experiments {
            if only_where_needed && !tracked.experiment.needs_baseline() {
                continue;
            }
            for case in tracked.experiment.baseline() {
                if index_of_same_scenario(&cases, case).is_none() {
                    cases.push(case.clone());
                }
            }
        }
        cases
    }

    /// Runs both rounds, and adds the fates of the changes to `run`, which must already hold the
    /// baseline.
    pub fn run_changes(mut self, run: &mut MutationRun) {
        let has_green_baseline = run.mutation.has_green_baseline();
        for tracked in &mut self.experiments {
            tracked.results.has_green_baseline = has_green_baseline;
        }

        self.run_round(ExperimentRound::First);
        self.run_round(ExperimentRound::Second);

        // Record an interruption first, because `conclude` reads it from `run`.
        let is_interrupted = self.executor.is_interrupted();
        run.mutation.interrupted = is_interrupted;
        run.mutation.baseline.interrupted = is_interrupted;
        for tracked in &self.experiments {
            tracked.experiment.conclude(&tracked.results, run);
        }
    }

    fn run_round(&mut self, round: ExperimentRound) {
        if self.executor.is_interrupted() {
            return;
        }

        let cases_by_experiment: Vec<Vec<Case>> =
            self.experiments.iter().map(|tracked| tracked.cases(round)).collect();
        let all_cases = cases_by_experiment.concat();
        if all_cases.is_empty() {
            return;
        }

        // The results are in the order of the cases, so each experiment takes the next few.
        let mut results = self.executor.execute(Purpose::Mutants, &all_cases).into_iter();
        for (tracked, cases) in self.experiments.iter_mut().zip(cases_by_experiment) {
            tracked.results_mut(round).extend(results.by_ref().take(cases.len()));
        }
    }
}

/// Returns the index of the case that has the same scenario as `case`.
fn index_of_same_scenario(cases: &[Case], case: &Case) -> Option<usize> {
    cases.iter().position(|other| is_same_scenario(other, case))
}

/// Whether both cases have the same scenario of the same system.
pub(super) fn is_same_scenario(case: &Case, other: &Case) -> bool {
    case.subject.system.name == other.subject.system.name
        && case.scenario.place == other.scenario.place
        && case.scenario.name == other.scenario.name
}
