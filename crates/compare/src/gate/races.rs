//! Repeats the regressions that a race may have caused, and withdraws those that do not recur.
//!
//! `gate` does this only if no other regression blocks the change. Each repeat runs both versions:
//! the base and the change.

use super::{
    jobs::{GateJob, JobKind},
    judge::ChangeJudge,
    results::SetResults,
    rules::{RuleVersions, is_result_of},
    runs::{GateRuns, JobRun},
    set::ComparedSet,
    state::DeploymentState,
    version::Side,
};
use futures::future::join_all;
use redis_conformance_observation::events::Event;
use redis_conformance_plan::spec::Property;
use redis_conformance_scenario::{case::Case, problem::CommandError, selection::EventChoice};
use redis_conformance_verdicts::{
    Outcome, ScenarioResult, Standing,
    change::{Change, Changes, Turn},
    finding::{Basis, Finding, Severity},
    rule_ids::COMPOSE_NO_RESTART_POLICY,
    survival::Survival,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// How often a job is repeated. A scenario that passes half the time in both versions looks worse
/// in one run of four. With two repeats, it looks worse in all three runs only once in 64 times.
const REPEATS: usize = 2;

/// A regression that a race may have caused.
struct Suspect<'s> {
    set: &'s ComparedSet,
    /// Its index in [`Changes::changes`].
    change_index: usize,
    /// The jobs that can each reproduce the regression. The quickest of those that passed in the
    /// base comes first.
    jobs: Vec<TimedJob>,
}

struct TimedJob {
    job: GateJob,
    /// How long the job took on the changed manifests.
    took: Duration,
}

/// Repeats the suspects, quickest first, and withdraws from the `report` those that do not recur.
/// The first one that recurs decides the exit code, so the search ends there.
///
/// The report has one [`Change`] for each event or guarantee. Its `turn` says how the result after
/// the change compares with that of the base.
pub(super) async fn repeat(
    runs: &GateRuns<'_>,
    judge: &ChangeJudge<'_>,
    results: &[(&ComparedSet, SetResults)],
    cancel: &CancellationToken,
    report: &mut Changes,
) -> Result<(), CommandError> {
    let suspects = find_suspects(judge, results, report);
    let regression_count = report.turned(&[Turn::Worse]).count();
    let has_certain_regression = suspects.len() < regression_count;
    if has_certain_regression {
        return Ok(());
    }

    let mut suspects = suspects.into_iter();
    while let Some(Suspect { set, change_index, jobs }) = suspects.next() {
        let regression = &report.changes[change_index];
        let name = report.name_of(regression);
        (runs.request.progress)(&format!(
            "repeating {name} in {}, because a race may have made it worse",
            set.name
        ));

        let mut repeats_not_worse = Changes::default();
        for TimedJob { job, .. } in &jobs {
            let mut repeats = run_again(runs, judge, set, job, cancel).await?;
            repeats.retain(|repeat| repeat.turn_of(regression) != Some(Turn::Worse));
            let was_worse_each_time = repeats.is_empty();
            if was_worse_each_time {
                let remaining_suspects = suspects.map(|suspect| suspect.change_index);
                report.note_unrepeated_races(remaining_suspects);
                return Ok(());
            }
            repeats_not_worse.changes.extend(repeats.into_iter().flat_map(|repeat| repeat.changes));
        }

        // No job was worse each time, so the regression is withdrawn. The repeats decide whether
        // it is reported as a race, or as a result that could not be repeated.
        report.withdraw_unless_repeated(change_index, &repeats_not_worse);
    }
    Ok(())
}

/// Runs the repeats of a job concurrently, and judges each one separately.
async fn run_again(
    runs: &GateRuns<'_>,
    judge: &ChangeJudge<'_>,
    set: &ComparedSet,
    job: &GateJob,
    cancel: &CancellationToken,
) -> Result<Vec<Changes>, CommandError> {
    let stop = &cancel.child_token();
    let repeat = JobRun {
        runs,
        set,
        job,
        stop,
        is_repeat: true,
        capacity_needs_base: None,
        on_scenario: &|_, _| {},
    };
    let repeats = (0..REPEATS).map(|_| repeat.run());

    // Every run is awaited, so that it can clean up.
    let mut outcomes = join_all(repeats).await;
    // A run that fails interrupts the others. Sort the interrupts last, so that the error that is
    // returned is the cause.
    outcomes.sort_by_key(|outcome| outcome.as_ref().is_err_and(CommandError::is_interrupt));
    outcomes.into_iter().map(|set_results| Ok(judge.judge_alone(set, &set_results?))).collect()
}

/// Returns the regressions that may be races, the quickest to repeat first.
fn find_suspects<'s>(
    judge: &ChangeJudge<'_>,
    results: &[(&'s ComparedSet, SetResults)],
    report: &Changes,
) -> Vec<Suspect<'s>> {
    let mut suspects = Vec::new();
    for (set, set_results) in results {
        for index in possible_races(set, set_results, report) {
            let regression = &report.changes[index];
            if is_predicted(judge, regression, set_results, report)
                || judge.sets.iter().any(|other| lacks_restart_policy(other, regression))
            {
                continue;
            }

            let jobs = match &set.rules {
                Some(rules) => jobs_of_guarantee(set, rules, set_results, &regression.subject),
                None => Vec::from_iter(job_of_event(set_results, regression)),
            };
            suspects.push(Suspect { set, change_index: index, jobs });
        }
    }

    suspects.sort_by_key(|suspect| suspect.jobs.first().map(|first| first.took));
    suspects
}

/// Returns the indices in [`Changes::changes`] of the regressions of this set that may be races.
fn possible_races(set: &ComparedSet, set_results: &SetResults, report: &Changes) -> Vec<usize> {
    let after = set.states[Side::Change].as_ref();
    let is_deterministic = |regression: &Change| {
        let has_single_pod =
            after.is_none_or(|state| state.is_single_pod(Some(&regression.subject)));
        has_single_pod
            && !depends_on_the_moment(set, set_results, regression)
            && !was_retried_for_load(set_results, regression)
    };
    let mut races = report.possible_races(&set.name, is_deterministic);

    // The guarantees and the events of a system are two sets with the same name, so the name has
    // found the regressions of both. Keep those of this set.
    let is_set_of_events = set.rules.is_none();
    races.retain(|index| {
        let regression = &report.changes[*index];
        if regression.is_of_guarantee() {
            set.has_guarantees() && !fails_on_files(set, set_results, &regression.subject)
        } else {
            is_set_of_events
        }
    });
    races
}

/// Whether the moment of a fault may have decided the result, as it decides which of its last
/// writes a killed Redis loses.
fn depends_on_the_moment(set: &ComparedSet, set_results: &SetResults, regression: &Change) -> bool {
    if regression.is_of_guarantee() {
        let cases = set.cases();
        let of_guarantee = cases.iter().filter(|case| case.guarantee == regression.subject);
        let mut steps = of_guarantee.flat_map(|case| case.scenario.steps.iter());
        return steps.any(|step| Property::InjectsFault.applies_to(step));
    }

    let results = set_results.change.scenarios.iter().chain(&set_results.upgrade.scenarios);
    results
        .filter_map(|result| result.survival.as_deref())
        .filter(|result| Some(result.event) == regression.event)
        .any(|result| result.redis == regression.subject && loses_a_part(result))
}

/// Whether the load may have decided the result of a guarantee. The retry within a run waits only
/// for the scenarios of that run, and not for the other runs of the gate.
fn was_retried_for_load(set_results: &SetResults, regression: &Change) -> bool {
    let mut results = set_results.change.scenarios.iter();
    results.any(|result| result.guarantee == regression.subject && result.retried.is_some())
}

fn loses_a_part(result: &Survival) -> bool {
    let loses_any = result.lost > 0 || result.lost_in_flight().is_some();
    loses_any && result.lost < result.acknowledged
}

/// Whether the run has confirmed a cause that `check` finds only after the change. The files then
/// explain the regression.
fn is_predicted(
    judge: &ChangeJudge<'_>,
    regression: &Change,
    set_results: &SetResults,
    report: &Changes,
) -> bool {
    let mut causes: Vec<&Finding> =
        regression.findings.iter().map(|index| &report.findings[*index].finding).collect();
    for result in &set_results.change.scenarios {
        if result.guarantee == regression.subject && result.outcome.standing() == Standing::Violated
        {
            causes.extend(&result.findings);
        }
    }
    causes.retain(|cause| cause.basis == Basis::Observed || cause.severity == Severity::Error);

    let mut predictions = judge.sets.iter().flat_map(|set| &set.predictions);
    predictions.any(|predicted| causes.iter().any(|cause| cause.has_cause_of(predicted)))
}

/// Whether a guarantee fails where the change takes a restart policy from this set. A step reports
/// that under the id of its guarantee, so only the location shows the cause.
fn lacks_restart_policy(set: &ComparedSet, regression: &Change) -> bool {
    let mut losses = set.losses.iter().map(|loss| &loss.finding);
    regression.is_of_guarantee()
        && losses.any(|loss| loss.id == COMPOSE_NO_RESTART_POLICY && loss.place == regression.place)
}

/// Whether the guarantee only reads files, or the change violates a scenario of it that does and
/// that passed in the base. No race can explain that.
fn fails_on_files(set: &ComparedSet, set_results: &SetResults, guarantee: &str) -> bool {
    if set.cases().iter().filter(|case| case.guarantee == guarantee).all(Case::reads_only_files) {
        return true;
    }

    let passed = passed_in_base(set, set_results);
    let violated = scenarios_where(set, set_results, Side::Change, |case, result| {
        case.guarantee == guarantee
            && result.outcome.standing() == Standing::Violated
            && case.reads_only_files()
    });
    violated.keys().any(|scenario| passed.contains_key(scenario))
}

/// Returns the job that repeats an event, or `None` if the regression is not that of an event.
fn job_of_event(set_results: &SetResults, regression: &Change) -> Option<TimedJob> {
    let event = regression.event?;
    let mut events = vec![EventChoice::One(event)];
    // An upgrade is compared with a rollout of the base, if that ran the first time.
    let mut of_base = set_results.base.scenarios.iter().filter_map(|old| old.survival.as_deref());
    if event == Event::Upgrade && of_base.any(|old| old.event == Event::Rollout) {
        events.push(EventChoice::One(Event::Rollout));
    }

    let results = set_results.change.scenarios.iter().chain(&set_results.upgrade.scenarios);
    let results_of_event = results
        .filter(|result| result.survival.as_ref().is_some_and(|survival| survival.event == event));
    let took = results_of_event.map(|result| result.took).max().unwrap_or_default();
    Some(TimedJob { job: GateJob { kind: JobKind::Events, events, scenarios: None }, took })
}

/// Returns one job for each scenario that may have made the guarantee worse.
fn jobs_of_guarantee(
    set: &ComparedSet,
    rules: &RuleVersions,
    set_results: &SetResults,
    guarantee: &str,
) -> Vec<TimedJob> {
    let guarantee_scenarios = rules.scenarios_of(&[guarantee.to_owned()]);
    let mut maybe_worse =
        scenarios_where(set, set_results, Side::Change, |_, result| may_be_worse(result));
    maybe_worse.retain(|scenario, _| guarantee_scenarios.contains(scenario));

    // An edited Rule can be judged only with both versions of all its scenarios, so they form a
    // single job.
    if rules.changed_ids().iter().any(|id| id == guarantee) {
        let longest = maybe_worse.into_values().max().unwrap_or_default();
        return vec![job_of_scenarios(guarantee_scenarios, longest)];
    }

    let passed = passed_in_base(set, set_results);
    // The scenarios that passed in the base come first, and among them the quickest.
    let mut maybe_worse = Vec::from_iter(maybe_worse);
    maybe_worse.sort_by_key(|(scenario, took)| (!passed.contains_key(scenario), *took));
    maybe_worse
        .into_iter()
        .map(|(scenario, took)| job_of_scenarios(BTreeSet::from([scenario]), took))
        .collect()
}

fn may_be_worse(result: &ScenarioResult) -> bool {
    match result.outcome {
        // A passed scenario has a `cause` if it passed only after a crashing container was left
        // out.
        Outcome::Passed => result.cause.is_some(),
        // A scenario that the target cannot run shows nothing.
        Outcome::Unsupported { .. } => false,
        _ => true,
    }
}

fn job_of_scenarios(scenarios: BTreeSet<String>, took: Duration) -> TimedJob {
    TimedJob {
        job: GateJob { kind: JobKind::Scenarios, events: Vec::new(), scenarios: Some(scenarios) },
        took,
    }
}

fn passed_in_base(set: &ComparedSet, set_results: &SetResults) -> BTreeMap<String, Duration> {
    scenarios_where(set, set_results, Side::Base, |_, result| result.outcome == Outcome::Passed)
}

/// Returns the fingerprint and the duration of each scenario whose result in one version meets the
/// condition.
fn scenarios_where(
    set: &ComparedSet,
    set_results: &SetResults,
    side: Side,
    condition: impl Fn(&Case, &ScenarioResult) -> bool,
) -> BTreeMap<String, Duration> {
    let mut scenarios = BTreeMap::new();
    for case in set.states[side].iter().flat_map(DeploymentState::cases) {
        let mut results = set_results
            .of_side(side)
            .scenarios
            .iter()
            .filter(|result| is_result_of(result, &case.guarantee, &case.scenario));
        if let Some(result) = results.find(|result| condition(&case, result)) {
            scenarios.insert(case.scenario.fingerprint(), result.took);
        }
    }
    scenarios
}

#[cfg(test)]
mod tests {
    use super::{super::loss::PredictedLoss, *};
    use redis_conformance_manifest::Place;
    use redis_conformance_verdicts::{Verdict, survival::Fate};

    #[rstest::rstest]
    #[case::its_last_writes(4, 1)]
    #[case::all_writes(300, 0)]
    fn the_loss_of_a_single_pod_is_repeated_if_luck_decides_it(
        #[case] lost: usize,
        #[case] races: usize,
    ) {
        let kept = Survival::sample(Event::ContainerKilled, Fate::Keeps, None);
        let losing = Survival::sample(Event::ContainerKilled, Fate::Loses, None);
        let losing = Survival { lost, ..losing.losing_in_flight(None) };
        let after = Verdict::of_events([losing]);
        let mut report = Changes::default();
        report.add("", &Verdict::of_events([kept]), &after);

        let mut results = SetResults::default();
        results.change.scenarios = after.scenarios;
        assert_eq!(possible_races(&ComparedSet::default(), &results, &report).len(), races);
    }

    #[rstest::rstest]
    #[case::at_its_line(COMPOSE_NO_RESTART_POLICY, 7, true)]
    #[case::at_another_line(COMPOSE_NO_RESTART_POLICY, 8, false)]
    #[case::another_warning("workload-not-restarted", 7, false)]
    fn a_lost_restart_policy_explains_a_violation(
        #[case] id: &str,
        #[case] line: u64,
        #[case] expected: bool,
    ) {
        let at = |line| Place { line, ..Place::of_file("compose.yaml") };
        let finding = Finding::warning(id, String::new(), String::new(), Some(at(7)));
        let losses = vec![PredictedLoss { finding, stops_redis: false }];
        let set = ComparedSet { losses, ..ComparedSet::default() };

        let verdict = |outcome| Verdict {
            scenarios: vec![ScenarioResult::sample("A-1", outcome)],
            ..Verdict::default()
        };
        let failed =
            Outcome::Failed { step: "Then it is ready".into(), message: "it is not".into() };
        let mut report = Changes::default();
        report.add("shop", &verdict(Outcome::Passed), &verdict(failed));
        report.changes[0].place = Some(at(line));
        assert_eq!(lacks_restart_policy(&set, &report.changes[0]), expected);
    }
}
