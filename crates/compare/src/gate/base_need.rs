//! Decides from the results of the change which tests must also run on the base.
//!
//! A *clean* result is as good as it can be, so it is no regression whatever the base does. The
//! base is then assumed to be as good, which is the strictest comparison.
//!
//! A *risk* is a predicted warning. It decides no exit code, and most results repeat it. One run of
//! the base shows whether it is new.

use super::{
    jobs::GateJob, results::SetResults, rules::ScenarioKey, set::ComparedSet,
    state::DeploymentState,
};
use redis_conformance_manifest::{Object, ObjectKey, Roles};
use redis_conformance_scenario::protocol::{RunResults, ScenarioLine};
use redis_conformance_verdicts::{
    Outcome, ScenarioResult, Verdict,
    change::{SkippedTests, WhySkipped},
    finding::{Basis, Finding, Severity},
    survival::{Fate, Survival},
};
use std::collections::BTreeSet;

/// The scenarios that need not run on the base, because all their results in the change are clean.
pub(super) struct CleanScenarios {
    pub(super) lines: BTreeSet<ScenarioLine>,
    /// Their results, and the remarks of the change.
    results: RunResults,
    /// Whether the change has no other results.
    pub(super) are_all: bool,
}

impl CleanScenarios {
    /// Returns `None` if the whole base must run. An error may be old at any event of the base, so
    /// that is the case after any failure.
    pub(super) fn find(set: &ComparedSet, change: &RunResults) -> Option<Self> {
        let verdict = held_to_limits(set, change);
        if verdict.scenarios.iter().any(has_failed) {
            return None;
        }

        let other_lines = lines_to_run(&verdict.scenarios);
        let mut results = change.clone();
        results.scenarios.retain(|result| !other_lines.contains(&line_of(result)));
        results.scenarios = results.scenarios.iter().map(without_risks).collect();
        if results.scenarios.is_empty() {
            return None;
        }
        let lines = results.scenarios.iter().map(line_of).collect();
        Some(Self { lines, results, are_all: other_lines.is_empty() })
    }

    /// Completes the results of a base that has run without these scenarios. Returns `None` if the
    /// whole base must run after all: it has a fault that only its other results can explain.
    pub(super) fn complete(&self, mut base: RunResults, change: &RunResults) -> Option<RunResults> {
        if has_own_fault(&base, change) {
            return None;
        }

        // Without a run, nothing shows that a remark is new.
        if self.are_all {
            base.remarks.clone_from(&self.results.remarks);
        }
        base.scenarios.extend_from_slice(&self.results.scenarios);
        Some(base)
    }

    pub(super) fn as_skipped(&self) -> SkippedTests {
        let mut skipped = SkippedTests::new(WhySkipped::ChangeIsClean);
        for result in &self.results.scenarios {
            match &result.survival {
                Some(survival) => skipped.events.insert(survival.event),
                None => skipped.guarantees.insert(result.guarantee.clone()),
            };
        }
        skipped
    }
}

fn held_to_limits(set: &ComparedSet, change: &RunResults) -> Verdict {
    let mut verdict = change.clone().into_verdict();
    verdict.enforce_newly_missed_limits(&Verdict::default(), |redis| set.limits_for(redis));
    verdict
}

/// Whether a scenario has not passed in the `base`, and ends otherwise in the `change`.
fn has_own_fault(base: &RunResults, change: &RunResults) -> bool {
    let ends_like_the_change = |old: &ScenarioResult| {
        change.scenarios.iter().any(|new| {
            line_of(new) == line_of(old) && new.outcome.standing() == old.outcome.standing()
        })
    };
    let mut not_passed = base.scenarios.iter().filter(|old| old.outcome != Outcome::Passed);
    !not_passed.all(ends_like_the_change)
}

/// Whether the results of the `capacity` events can be judged only with all ordinary events of the
/// base. The reasons are those that [`CleanScenarios`] has within one job.
pub(super) fn needs_ordinary_base(set: &ComparedSet, capacity: &SetResults) -> bool {
    held_to_limits(set, &capacity.change).scenarios.iter().any(has_failed)
        || has_own_fault(&capacity.base, &capacity.change)
}

/// Returns the scenarios with a result that is not clean, and the quickest ones that show each risk.
fn lines_to_run(results: &[ScenarioResult]) -> BTreeSet<ScenarioLine> {
    let (mut clean, others): (Vec<&ScenarioResult>, Vec<&ScenarioResult>) =
        results.iter().partition(|result| has_only_risks(result));
    let mut lines: BTreeSet<ScenarioLine> = others.iter().copied().map(line_of).collect();
    let mut shown: Vec<Finding> =
        others.iter().copied().flat_map(ScenarioResult::findings).collect();

    clean.sort_by_key(|result| result.took);
    for result in clean {
        let event_risks = result.survival.iter().flat_map(|event| &event.details.findings);
        let risks = Vec::from_iter(result.findings.iter().chain(event_risks).cloned());
        if !risks.iter().all(|risk| shown.iter().any(|other| other.has_cause_of(risk))) {
            lines.insert(line_of(result));
            shown.extend(risks);
        }
    }
    lines
}

/// Whether the upgrade shows more than risks that the results of the `change` have too.
pub(super) fn needs_whole_base_for(upgrade: &RunResults, change: &RunResults) -> bool {
    let shown = Vec::from_iter(change.scenarios.iter().flat_map(ScenarioResult::findings));
    let is_shown = |risk: &Finding| shown.iter().any(|other| other.has_cause_of(risk));
    let needs_base = |result: &ScenarioResult| {
        !has_only_risks(result) || !result.findings().iter().all(is_shown)
    };
    upgrade.scenarios.iter().any(needs_base)
}

/// Whether the result is clean apart from risks.
pub(super) fn has_only_risks(result: &ScenarioResult) -> bool {
    is_clean(&without_risks(result))
}

fn without_risks(result: &ScenarioResult) -> ScenarioResult {
    let is_more_than_a_risk = |finding: &Finding| {
        finding.basis != Basis::Predicted || finding.severity != Severity::Warning
    };
    let mut result = result.clone();
    result.findings.retain(is_more_than_a_risk);
    if let Some(event) = &mut result.survival {
        event.details.findings.retain(is_more_than_a_risk);
    }
    result
}

fn line_of(result: &ScenarioResult) -> ScenarioLine {
    ScenarioLine { guarantee: result.guarantee.clone(), line: result.place.line }
}

pub(super) fn has_failed(result: &ScenarioResult) -> bool {
    matches!(result.outcome, Outcome::Failed { .. })
}

pub(super) fn is_clean(result: &ScenarioResult) -> bool {
    let passed_in_full =
        result.outcome == Outcome::Passed && result.gap.is_none() && result.qualifiers.is_empty();
    let has_nothing_to_report = result.cause.is_none() && result.findings.is_empty();
    passed_in_full && has_nothing_to_report && result.survival.as_deref().is_none_or(is_clean_event)
}

fn is_clean_event(event: &Survival) -> bool {
    let details = &event.details;
    let keeps_writes =
        event.fate == Fate::Keeps && !event.fails_requirement() && details.doubt.is_none();
    let serves_clients =
        !event.stays_down() && !details.connections.iter().any(|attempt| attempt.result.fails());
    keeps_writes && serves_clients && details.findings.is_empty()
}

/// Whether the job runs the same tests on both versions. Otherwise the base may have a result that
/// the change lacks, such as a failover.
pub(super) fn has_same_tests(set: &ComparedSet, job: &GateJob) -> bool {
    let [Some(old), Some(new)] = &set.states else { return false };
    // A run makes up the missing objects, and the report names those that are new.
    if old.missing_objects != new.missing_objects {
        return false;
    }
    if job.scenarios.is_some() {
        return scenarios_of(job, old) == scenarios_of(job, new);
    }

    // The base may have workers that the change no longer runs.
    let has_workers = [old, new].iter().any(|state| state.rendered.subject.runs_applications());
    !has_workers && redis_shapes(old) == redis_shapes(new)
}

fn scenarios_of(job: &GateJob, state: &DeploymentState) -> BTreeSet<(ScenarioKey, String)> {
    let cases = state.cases().into_iter().filter(|case| job.runs_case(case));
    cases.map(|case| (ScenarioKey::of_case(&case), case.scenario.fingerprint())).collect()
}

/// What decides which events a Redis gets.
#[derive(PartialEq)]
struct RedisShape {
    workload: ObjectKey,
    container: String,
    is_single_pod: bool,
    is_restored: bool,
    is_of_compose: bool,
}

fn redis_shapes(state: &DeploymentState) -> Vec<RedisShape> {
    let is_of_compose = state.needed_objects.objects.iter().any(Object::is_of_compose);
    let mut shapes = Vec::new();
    for redis in Roles::of(&state.needed_objects).redis {
        shapes.push(RedisShape {
            is_single_pod: state.is_single_pod(Some(&redis.server.id.workload.to_string())),
            is_restored: state.applications.restores(&redis),
            is_of_compose,
            workload: redis.server.id.workload.clone(),
            container: redis.server.id.name.clone(),
        });
    }
    shapes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::{judge::ChangeJudge, request::GateRequest};
    use proptest::{prelude::*, sample::select};
    use redis_conformance_base::capability::Capability;
    use redis_conformance_manifest::Place;
    use redis_conformance_plan::config_file::Config;
    use redis_conformance_verdicts::{Exit, doubt::Doubt, survival::Event};
    use std::path::Path;

    /// `None` stands for a scenario of a guarantee.
    const TESTS: [Option<Event>; 6] = [
        Some(Event::PodDeleted),
        Some(Event::Rollout),
        Some(Event::Failover),
        Some(Event::MemoryFull),
        None,
        None,
    ];
    const CAPACITY_INDEX: usize = 3;

    #[derive(Clone, Copy, Debug)]
    enum Ending {
        Clean,
        Risk,
        Waits,
        Lucky,
        Warning(&'static str, Fate),
        Error(&'static str, Fate),
        Unsupported,
        Broken,
    }

    fn ending() -> impl Strategy<Value = Ending> {
        let id = || select(&["pods-overlap", "data-on-no-volume", "out-of-memory"][..]);
        let fate = || select(&[Fate::Keeps, Fate::Loses, Fate::NeverStarts][..]);
        prop_oneof![
            8 => Just(Ending::Clean),
            4 => Just(Ending::Risk),
            4 => select(&[Ending::Waits, Ending::Lucky, Ending::Unsupported, Ending::Broken][..]),
            3 => (id(), fate()).prop_map(|(id, fate)| Ending::Warning(id, fate)),
            1 => (id(), fate()).prop_map(|(id, fate)| Ending::Error(id, fate)),
        ]
    }

    fn result(line: u64, event: Option<Event>, ending: Ending) -> ScenarioResult {
        let (step, message) = (String::new(), String::new());
        let (outcome, fate) = match ending {
            Ending::Clean | Ending::Risk | Ending::Lucky => (Outcome::Passed, Fate::Keeps),
            Ending::Waits => (Outcome::Passed, Fate::Waits),
            Ending::Warning(_, fate) => (Outcome::Passed, fate),
            Ending::Error(_, fate) => (Outcome::Failed { step, message }, fate),
            Ending::Broken => (Outcome::Broken { step, message }, Fate::NotTried),
            Ending::Unsupported => {
                let capability = Capability::PowerLoss;
                (Outcome::Unsupported { capability, reason: message }, Fate::NotTried)
            }
        };
        let mut result = ScenarioResult {
            scenario: format!("at line {line}"),
            place: Place { line, ..Place::default() },
            ..ScenarioResult::sample(if event.is_some() { "GEN-1" } else { "JOB-1" }, outcome)
        };

        let Some(event) = event else {
            if let Ending::Warning(id, _) = ending {
                result.findings.push(Finding::warning(id, String::new(), String::new(), None));
            }
            return result;
        };
        let mut survival = Survival::sample(event, fate, None);
        match ending {
            Ending::Risk => {
                survival = survival.with("memory-unbounded", Severity::Warning, "It may grow.");
                survival.details.findings[0].basis = Basis::Predicted;
            }
            Ending::Lucky => survival.details.doubt = Some(Doubt::Race),
            Ending::Warning(id, _) => survival = survival.with(id, Severity::Warning, "A risk."),
            Ending::Error(id, _) => survival = survival.with(id, Severity::Error, "A fault."),
            _ => {}
        }
        ScenarioResult { survival: Some(Box::new(survival)), ..result }
    }

    fn run(endings: [Ending; 6]) -> RunResults {
        let tests = (1..).zip(TESTS).zip(endings);
        let scenarios = tests.map(|((line, event), ending)| result(line, event, ending)).collect();
        RunResults { scenarios, ..RunResults::default() }
    }

    /// Returns the base as the gate sees it, if it leaves a part of it out.
    fn partial_base(base: &RunResults, change: &RunResults) -> Option<RunResults> {
        let clean = CleanScenarios::find(&ComparedSet::default(), change)?;
        let mut base = base.clone();
        base.scenarios.retain(|result| !clean.lines.contains(&line_of(result)));
        clean.complete(base, change)
    }

    /// Returns the results of the ordinary events, and those of the capacity events.
    fn split_into_jobs(mut results: RunResults) -> [RunResults; 2] {
        let scenarios = vec![results.scenarios.remove(CAPACITY_INDEX)];
        [results, RunResults { scenarios, ..RunResults::default() }]
    }

    fn upgrade_with(ending: Ending) -> RunResults {
        let scenarios = vec![result(9, Some(Event::Upgrade), ending)];
        RunResults { scenarios, ..RunResults::default() }
    }

    fn exits(base: RunResults, change: RunResults, upgrade: Ending) -> [Exit; 2] {
        let request = GateRequest::sample(Path::new("."));
        let configs = [Config::default(), Config::default()];
        let judge = ChangeJudge { configs: &configs, request: &request, sets: &[] };
        let upgrade = upgrade_with(upgrade);
        let results = SetResults { base, change, upgrade, ..SetResults::default() };
        let changes = judge.judge_alone(&ComparedSet::default(), &results);
        [false, true].map(|strict| changes.exit(strict).exit)
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(2000))]

        #[test]
        fn skipping_the_base_gives_the_same_exit_code_as_running_it(
            base in proptest::array::uniform6(ending()),
            change in proptest::array::uniform6(ending()),
            upgrade in ending(),
        ) {
            let (base, change) = (run(base), run(change));
            if !needs_whole_base_for(&upgrade_with(upgrade), &change)
                && let Some(partial) = partial_base(&base, &change)
            {
                prop_assert_eq!(exits(partial, change.clone(), upgrade), exits(base, change, upgrade));
            }
        }

        #[test]
        fn skipping_it_beside_capacity_events_gives_the_same_exit_code(
            base in proptest::array::uniform6(ending()),
            change in proptest::array::uniform6(ending()),
        ) {
            let (base, change) = (run(base), run(change));
            let [ordinary_base, old] = split_into_jobs(base.clone());
            let [ordinary_change, new] = split_into_jobs(change.clone());
            let capacity = SetResults { base: old, change: new, ..SetResults::default() };
            if !needs_ordinary_base(&ComparedSet::default(), &capacity)
                && let Some(mut partial) = partial_base(&ordinary_base, &ordinary_change)
            {
                partial.scenarios.extend(capacity.base.scenarios);
                let upgrade = Ending::Clean;
                prop_assert_eq!(exits(partial, change.clone(), upgrade), exits(base, change, upgrade));
            }
        }
    }

    #[rstest::rstest]
    #[case::clean(Ending::Clean, Ending::Clean, false)]
    #[case::a_new_loss(Ending::Clean, Ending::Warning("out-of-memory", Fate::Loses), false)]
    #[case::an_error(Ending::Clean, Ending::Error("out-of-memory", Fate::Loses), true)]
    #[case::an_untried_base(Ending::Unsupported, Ending::Clean, true)]
    fn only_a_fault_at_a_capacity_event_needs_the_ordinary_base(
        #[case] old: Ending,
        #[case] new: Ending,
        #[case] expected: bool,
    ) {
        let [_, base] = split_into_jobs(run([old; 6]));
        let [_, change] = split_into_jobs(run([new; 6]));
        let capacity = SetResults { base, change, ..SetResults::default() };
        assert_eq!(needs_ordinary_base(&ComparedSet::default(), &capacity), expected);
    }

    #[test]
    fn one_run_of_the_base_shows_whether_a_risk_is_new() {
        let change = run([Ending::Risk; 6]);
        let base = partial_base(&run([Ending::Clean; 6]), &change).unwrap();
        assert!(base.into_verdict().findings().is_empty());
        let clean = CleanScenarios::find(&ComparedSet::default(), &change).unwrap();
        assert_eq!(clean.lines.len(), 5);
    }

    #[test]
    fn a_risk_of_the_upgrade_needs_no_base_if_an_event_has_it_too() {
        let needs_base =
            |ending, of_change| needs_whole_base_for(&upgrade_with(ending), &run([of_change; 6]));
        assert!(!needs_base(Ending::Risk, Ending::Risk));
        assert!(needs_base(Ending::Risk, Ending::Clean));
        assert!(needs_base(Ending::Lucky, Ending::Lucky));
    }

    #[test]
    fn the_base_runs_only_for_the_results_that_are_not_clean() {
        let mut endings = [Ending::Clean; 6];
        let find = |endings| CleanScenarios::find(&ComparedSet::default(), &run(endings));
        assert!(find(endings).is_some_and(|clean| clean.are_all));

        endings[1] = Ending::Waits;
        let clean = find(endings).unwrap();
        assert_eq!(Vec::from_iter(clean.lines.iter().map(|it| it.line)), [1, 3, 4, 5, 6]);
        assert!(!clean.are_all && !clean.as_skipped().events.contains(&Event::Rollout));

        endings[2] = Ending::Error("pods-overlap", Fate::Loses);
        assert!(find(endings).is_none());
    }
}
