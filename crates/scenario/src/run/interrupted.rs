//! Cuts the results of an interrupted `mutate` down to what its finished scenarios prove.
//!
//! One violation proves that a mistake is noticed, and that its guarantee can fail. The opposite
//! needs every scenario, because one that did not run might have failed.

use redis_conformance_verdicts::mistakes::{
    ChallengedGuarantee, MistakeFate, MistakeResult, Proof, Reaction,
};

const REASON: &str = "the run was interrupted";

/// Takes back each conclusion that a scenario under one of the `unfinished` mutants could change.
pub(super) fn keep_only_proven(
    unfinished: &[&str],
    mistakes: &mut [MistakeResult],
    guarantees: &mut [ChallengedGuarantee],
) {
    for mistake in mistakes {
        let is_noticed = matches!(mistake.fate, MistakeFate::Killed { .. });
        if !is_noticed && unfinished.contains(&mistake.mutant) {
            mistake.fate = MistakeFate::Undecided { reason: REASON.into() };
        }
    }

    for guarantee in guarantees {
        let mut is_unfinished = false;
        for attempt in &mut guarantee.mistakes {
            let is_violated = matches!(attempt.reaction, Reaction::Violated { .. });
            if !is_violated && unfinished.contains(&attempt.mutant) {
                attempt.reaction = Reaction::NotTested { reason: REASON.into() };
                is_unfinished = true;
            }
        }
        // Without its reactions, the guarantee counts as not tested, and not as never red.
        if is_unfinished && guarantee.proof() != Proof::TurnsRed {
            guarantee.mistakes.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        case::Case,
        run::{Executor, Experiment, Experiments, MistakeExperiment},
    };
    use redis_conformance_manifest::ManifestSet;
    use redis_conformance_plan::mutants::mistakes::MISTAKES;
    use redis_conformance_verdicts::{
        Outcome, ScenarioResult,
        mistakes::{ChallengedGuarantee, MistakeFate, MutationRun, Proof},
        progress::{Purpose, START_CHECK},
    };
    use std::{cell::Cell, sync::Arc};

    const REDIS: &str = "{apiVersion: v1, kind: Pod, metadata: {name: kv, labels: {app: kv}}, \
                         spec: {containers: [{name: kv, image: 'redis:7'}]}}";

    /// Is interrupted in one of its rounds, which count from the baseline as 1.
    struct Interrupted {
        in_round: usize,
        round: Cell<usize>,
        /// The results of the two guarantees under the mistake.
        outcomes: [Outcome; 2],
    }

    impl Executor for Interrupted {
        fn execute(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult> {
            self.round.set(self.round.get() + 1);
            let outcome = |case: &Case| match (purpose, case.guarantee.as_str()) {
                (Purpose::Baseline, _) | (_, START_CHECK) => Outcome::Passed,
                (_, "A-1") => self.outcomes[0].clone(),
                _ => self.outcomes[1].clone(),
            };
            cases
                .iter()
                .map(|case| ScenarioResult::sample(&case.guarantee, outcome(case)))
                .collect()
        }

        fn is_interrupted(&self) -> bool {
            self.round.get() >= self.in_round
        }
    }

    fn mutate(in_round: usize, outcomes: [Outcome; 2]) -> MutationRun {
        let set = Arc::new(ManifestSet::parse(REDIS, "a.yaml").expect("manifests"));
        let cases =
            ["A-1", "A-2"].map(|id| Case { guarantee: id.into(), ..Case::sample("a", &[]) });
        let mistakes: Vec<_> =
            MISTAKES.iter().filter(|mistake| mistake.mutant.name == "open-port").collect();
        let experiment = MistakeExperiment::new(set, cases.into(), &mistakes, Vec::new(), false);

        let executor = Interrupted { in_round, round: Cell::new(0), outcomes };
        let mut experiments = Experiments::new([&experiment as &dyn Experiment], &executor);
        let mut run = MutationRun::default();
        run.mutation.baseline.scenarios = experiments.run_baseline(true);
        experiments.run_changes(&mut run);
        run
    }

    fn failed() -> Outcome {
        Outcome::Failed { step: "Then it holds".into(), message: "no".into() }
    }

    fn skipped() -> Outcome {
        Outcome::Skipped { reason: "cut short".into() }
    }

    fn proofs(run: &MutationRun) -> Vec<Proof> {
        run.mistakes.guarantees.iter().map(ChallengedGuarantee::proof).collect()
    }

    #[test]
    fn a_noticed_mistake_is_reported() {
        let run = mutate(3, [failed(), skipped()]);
        let noticed = MistakeFate::Killed { guarantees: vec!["A-1".into()] };
        assert_eq!(run.mistakes.results[0].fate, noticed);
        assert_eq!(proofs(&run), [Proof::TurnsRed, Proof::NotTested]);
        assert_eq!(run.exit().reason, "interrupted after 1 mutant");
    }

    #[test]
    fn a_mistake_survives_only_if_all_its_scenarios_ran() {
        let run = mutate(3, [Outcome::Passed, skipped()]);
        assert!(matches!(run.mistakes.results[0].fate, MistakeFate::Undecided { .. }), "{run:?}");
        assert_eq!(proofs(&run), [Proof::NotTested; 2]);

        let run = mutate(3, [Outcome::Passed, Outcome::Passed]);
        assert_eq!(run.mistakes.results[0].fate, MistakeFate::Survived);
    }

    #[rstest::rstest]
    fn nothing_is_concluded_before_a_scenario_ran_under_a_mistake(#[values(1, 2)] round: usize) {
        let run = mutate(round, [failed(), failed()]);
        assert!(run.mistakes.results.is_empty() && run.mistakes.guarantees.is_empty(), "{run:?}");
    }
}
