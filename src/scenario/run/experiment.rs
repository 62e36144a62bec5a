//! The one way in which mutants and general mistakes are tried: the baseline, a cheap first round,
//! and a second for what is still open.

use crate::{
    report::Purpose,
    scenario::case::Case,
    verdicts::{ScenarioResult, mistakes::MutationRun},
};

/// Changes to the manifests of one system, with the scenarios that should notice them. It runs
/// nothing itself.
pub(crate) trait Experiment {
    /// Its scenarios on the unchanged manifests.
    fn baseline(&self) -> &[Case];

    /// Whether it proves nothing unless the baseline runs.
    fn needs_baseline(&self) -> bool;

    /// The cases that may make the others needless.
    fn first_round(&self, seen: &Seen) -> Vec<Case>;

    /// The cases that the first round has left open.
    fn second_round(&self, seen: &Seen) -> Vec<Case>;

    /// Adds the fate of each change. After an interruption, results may be missing.
    fn conclude(&self, seen: &Seen, run: &mut MutationRun);
}

/// The results of one experiment so far, each list in the order of its cases.
#[derive(Default)]
pub(crate) struct Seen {
    /// Of the whole run.
    pub(super) has_green_baseline: bool,
    pub(super) baseline: Vec<ScenarioResult>,
    pub(super) first_round: Vec<ScenarioResult>,
    pub(super) second_round: Vec<ScenarioResult>,
}

/// Where cases run.
pub(crate) trait Executor {
    /// Gives the results in the order of the cases.
    fn execute(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult>;

    fn is_interrupted(&self) -> bool;
}

/// The experiments of a run. The cases of a round run together, so that they fill the machine.
pub(crate) struct Experiments<'a> {
    all: Vec<(&'a dyn Experiment, Seen)>,
    executor: &'a dyn Executor,
}

impl<'a> Experiments<'a> {
    pub(crate) fn new(
        all: impl IntoIterator<Item = &'a dyn Experiment>,
        executor: &'a dyn Executor,
    ) -> Self {
        Self {
            all: all.into_iter().map(|experiment| (experiment, Seen::default())).collect(),
            executor,
        }
    }

    /// Runs each scenario once on the unchanged manifests, however many experiments have it.
    pub(crate) fn run_baseline(&mut self, only_where_needed: bool) -> Vec<ScenarioResult> {
        let mut cases: Vec<Case> = Vec::new();
        let wanted = self
            .all
            .iter()
            .filter(|(experiment, _)| !only_where_needed || experiment.needs_baseline());
        for case in wanted.flat_map(|(experiment, _)| experiment.baseline()) {
            if position(&cases, case).is_none() {
                cases.push(case.clone());
            }
        }
        let results = if cases.is_empty() {
            Vec::new()
        } else {
            self.executor.execute(Purpose::Baseline, &cases)
        };
        for (experiment, seen) in &mut self.all {
            seen.baseline = experiment
                .baseline()
                .iter()
                .filter_map(|case| Some(results[position(&cases, case)?].clone()))
                .collect();
        }
        results
    }

    /// Runs both rounds, and adds the fates to a run that has its baseline.
    pub(crate) fn run_changes(mut self, run: &mut MutationRun) {
        let has_green_baseline = run.mutation.has_green_baseline();
        self.all.iter_mut().for_each(|(_, seen)| seen.has_green_baseline = has_green_baseline);
        self.round(|experiment, seen| experiment.first_round(seen), |seen| &mut seen.first_round);
        self.round(|experiment, seen| experiment.second_round(seen), |seen| &mut seen.second_round);
        run.mutation.interrupted = self.executor.is_interrupted();
        run.mutation.baseline.interrupted = run.mutation.interrupted;
        for (experiment, seen) in &self.all {
            experiment.conclude(seen, run);
        }
    }

    fn round(
        &mut self,
        cases_of: fn(&dyn Experiment, &Seen) -> Vec<Case>,
        results_in: fn(&mut Seen) -> &mut Vec<ScenarioResult>,
    ) {
        if self.executor.is_interrupted() {
            return;
        }
        let cases: Vec<Vec<Case>> =
            self.all.iter().map(|(experiment, seen)| cases_of(*experiment, seen)).collect();
        if cases.iter().all(Vec::is_empty) {
            return;
        }
        let mut results = self.executor.execute(Purpose::Mutants, &cases.concat()).into_iter();
        for ((_, seen), own) in self.all.iter_mut().zip(cases) {
            results_in(seen).extend(results.by_ref().take(own.len()));
        }
    }
}

/// Where the cases have the same scenario of the same system.
fn position(cases: &[Case], case: &Case) -> Option<usize> {
    cases.iter().position(|other| is_same(other, case))
}

pub(super) fn is_same(one: &Case, other: &Case) -> bool {
    one.subject.system.name == other.subject.system.name
        && one.scenario.place == other.scenario.place
        && one.scenario.name == other.scenario.name
}
