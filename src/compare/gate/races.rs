//! Runs both versions again if only results that may be races block the change.

use super::{
    jobs::{Job, JobKind},
    judge::Judge,
    rules::{Rules, is_result_of},
    set::Set,
    state::State,
    tried::{JobRun, Runs, Tried},
};
use crate::{
    scenario::{case::Case, problem::Problem, selection::Choice},
    survival::Event,
    verdicts::{
        Outcome, ScenarioResult, Standing,
        change::{Change, Changes, Turn},
    },
};
use futures::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// A fair coin on both sides looks worse three times in a row once in 64 changes.
const REPEATS: usize = 2;

/// A regression that timing may have decided.
struct Suspect<'s> {
    set: &'s Set,
    /// Its index in [`Changes::changes`].
    index: usize,
    /// Each can show it again by itself. The quickest of those that held before comes first.
    jobs: Vec<TimedJob>,
}

struct TimedJob {
    job: Job,
    /// How long it took on the changed manifests.
    took: Duration,
}

/// Withdraws the regressions that do not repeat, quickest first. One that repeats decides the exit
/// code, so it ends the search.
pub(super) async fn repeat(
    runs: &Runs<'_>,
    judge: &Judge<'_>,
    results: &[(&Set, Tried)],
    cancel: &CancellationToken,
    changes: &mut Changes,
) -> Result<(), Problem> {
    let suspects = suspects(results, changes);
    if suspects.len() < changes.turned(&[Turn::Worse]).count() {
        return Ok(());
    }

    let mut suspects = suspects.into_iter();
    while let Some(Suspect { set, index, jobs }) = suspects.next() {
        let change = &changes.changes[index];
        let name = changes.worded(&change.system, change.short_name());
        (runs.asked.progress)(&format!(
            "repeating {name} in {}, because a race may have made it worse",
            set.name
        ));

        let mut not_worse = Changes::default();
        for TimedJob { job, .. } in &jobs {
            let mut repeats = run_again(runs, judge, set, job, cancel).await?;
            repeats.retain(|repeat| repeat.turn_of(change) != Some(Turn::Worse));
            if repeats.is_empty() {
                changes.add_unrepeated(suspects.map(|suspect| suspect.index));
                return Ok(());
            }
            not_worse.changes.extend(repeats.into_iter().flat_map(|repeat| repeat.changes));
        }
        changes.confirm(index, &not_worse);
    }
    Ok(())
}

/// What each repeat of the job shows by itself.
async fn run_again(
    runs: &Runs<'_>,
    judge: &Judge<'_>,
    set: &Set,
    job: &Job,
    cancel: &CancellationToken,
) -> Result<Vec<Changes>, Problem> {
    let stop = &cancel.child_token();
    let repeats = (0..REPEATS)
        .map(|_| JobRun { runs, set, job, stop, is_repeat: true, on_scenario: &|_, _| {} }.run());

    // Every run is awaited, so that it can clean up.
    let mut ended = join_all(repeats).await;
    ended.sort_by_key(|result| result.as_ref().is_err_and(Problem::is_interrupt));
    ended.into_iter().map(|tried| Ok(judge.alone(set, &tried?))).collect()
}

fn suspects<'s>(results: &[(&'s Set, Tried)], changes: &Changes) -> Vec<Suspect<'s>> {
    let mut all = Vec::new();
    for (set, tried) in results {
        for index in possible_races(set, tried, changes) {
            let change = &changes.changes[index];
            let jobs = match &set.rules {
                Some(rules) => jobs_of_guarantee(set, rules, tried, &change.subject),
                None => Vec::from_iter(job_of_event(tried, change)),
            };
            all.push(Suspect { set, index, jobs });
        }
    }
    all.sort_by_key(|suspect| suspect.jobs.first().map(|first| first.took));
    all
}

/// The guarantees and the events of a system are two sets of one name.
fn possible_races(set: &Set, tried: &Tried, changes: &Changes) -> Vec<usize> {
    let is_single =
        |subject: &str| set.states[1].as_ref().is_none_or(|state| state.is_single(Some(subject)));
    let mut races = changes.possible_races(&set.name, is_single);
    races.retain(|index| {
        let change = &changes.changes[*index];
        if change.is_of_guarantee() {
            set.has_guarantees() && !fails_on_files(set, tried, &change.subject)
        } else {
            set.rules.is_none()
        }
    });
    races
}

/// Whether a scenario of the guarantee that starts nothing held before and is violated.
fn fails_on_files(set: &Set, tried: &Tried, guarantee: &str) -> bool {
    let held = scenarios_where(set, tried, 0, |_, result| result.outcome == Outcome::Passed);
    let violated = scenarios_where(set, tried, 1, |case, result| {
        case.guarantee == guarantee
            && result.outcome.standing() == Standing::Violated
            && case.reads_only_files()
    });
    violated.keys().any(|scenario| held.contains_key(scenario))
}

fn job_of_event(tried: &Tried, change: &Change) -> Option<TimedJob> {
    let event = Event::from_words(&change.what)?;
    let mut events = vec![Choice::One(event)];
    // An upgrade is compared with a rollout of the base.
    if event == Event::Upgrade {
        events.push(Choice::One(Event::Rollout));
    }

    let results = tried.results[1..].iter().flat_map(|results| &results.scenarios);
    let of_event = results
        .filter(|result| result.survival.as_ref().is_some_and(|survival| survival.event == event));
    let took = of_event.map(|result| result.took).max().unwrap_or_default();
    Some(TimedJob { job: Job { kind: JobKind::Events, events, scenarios: None }, took })
}

/// One job for each scenario that may have made the guarantee worse.
fn jobs_of_guarantee(set: &Set, rules: &Rules, tried: &Tried, guarantee: &str) -> Vec<TimedJob> {
    let own = rules.scenarios_of(&[guarantee.to_owned()]);
    // What the target cannot do shows nothing. A scenario with a cause passed only without a
    // crashing container.
    let mut suspects = scenarios_where(set, tried, 1, |_, result| match result.outcome {
        Outcome::Passed => result.cause.is_some(),
        Outcome::Unsupported { .. } => false,
        _ => true,
    });
    suspects.retain(|scenario, _| own.contains(scenario));

    // An edited Rule can be judged only with both versions of all its scenarios.
    if rules.changed_ids().iter().any(|id| id == guarantee) {
        return vec![job_of_scenarios(own, suspects.into_values().max().unwrap_or_default())];
    }

    let held = scenarios_where(set, tried, 0, |_, result| result.outcome == Outcome::Passed);
    let mut suspects = Vec::from_iter(suspects);
    suspects.sort_by_key(|(scenario, took)| (!held.contains_key(scenario), *took));
    suspects
        .into_iter()
        .map(|(scenario, took)| job_of_scenarios(BTreeSet::from([scenario]), took))
        .collect()
}

fn job_of_scenarios(scenarios: BTreeSet<String>, took: Duration) -> TimedJob {
    TimedJob {
        job: Job { kind: JobKind::Scenarios, events: Vec::new(), scenarios: Some(scenarios) },
        took,
    }
}

/// By their fingerprints, the times of the scenarios that have such a result in one version.
fn scenarios_where(
    set: &Set,
    tried: &Tried,
    side: usize,
    condition: impl Fn(&Case, &ScenarioResult) -> bool,
) -> BTreeMap<String, Duration> {
    let mut scenarios = BTreeMap::new();
    for case in set.states[side].iter().flat_map(State::cases) {
        let mut results = tried.results[side]
            .scenarios
            .iter()
            .filter(|result| is_result_of(result, &case.guarantee, &case.scenario));
        if let Some(result) = results.find(|result| condition(&case, result)) {
            scenarios.insert(case.scenario.fingerprint(), result.took);
        }
    }
    scenarios
}
