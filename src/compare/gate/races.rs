//! Runs both versions again if only results that may be races block the change.

use super::{
    jobs::{Job, JobKind},
    judge::Judge,
    rules::is_result_of,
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
use std::collections::BTreeSet;
use tokio_util::sync::CancellationToken;

/// A fair coin on both sides looks worse three times in a row once in 64 changes.
const REPEATS: usize = 2;

/// Withdraws the regressions that do not repeat. It ends at the first set in which one does.
pub(super) async fn repeat(
    runs: &Runs<'_>,
    judge: &Judge<'_>,
    results: &[(&Set, Tried)],
    cancel: &CancellationToken,
    changes: &mut Changes,
) -> Result<(), Problem> {
    let doubtful: usize = results.iter().map(|(set, tried)| possible_races(set, tried, changes).len()).sum();
    if doubtful < changes.turned(&[Turn::Worse]).count() {
        return Ok(());
    }

    for (set, tried) in results {
        let mut races = possible_races(set, tried, changes);
        for _ in 0..REPEATS {
            if races.is_empty() {
                break;
            }
            (runs.asked.progress)(&format!("repeating what got worse in {}, because a race may have caused it", set.name));
            let job = job_for(set, tried, races.iter().map(|index| &changes.changes[*index]));
            let repeated = JobRun { runs, set, job: &job, stop: &cancel.child_token(), is_repeat: true }.run().await?;
            changes.confirm(&races, &judge.alone(set, &repeated));
            races.retain(|index| changes.changes[*index].turn == Turn::Worse);
        }
        if !races.is_empty() {
            break;
        }
    }
    Ok(())
}

/// The guarantees and the events of a system are two sets of one name.
fn possible_races(set: &Set, tried: &Tried, changes: &Changes) -> Vec<usize> {
    let is_single = |subject: &str| set.states[1].as_ref().is_none_or(|state| state.is_single(Some(subject)));
    let mut races = changes.possible_races(&set.name, is_single);
    races.retain(|index| {
        let change = &changes.changes[*index];
        if change.is_of_guarantee() { set.has_guarantees() && !fails_on_files(set, tried, &change.subject) } else { set.rules.is_none() }
    });
    races
}

/// Whether a scenario of the guarantee that starts nothing held before and is violated.
fn fails_on_files(set: &Set, tried: &Tried, guarantee: &str) -> bool {
    let held = scenarios_where(set, tried, 0, |_, result| result.outcome == Outcome::Passed);
    let violated = scenarios_where(set, tried, 1, |case, result| {
        case.guarantee == guarantee && result.outcome.standing() == Standing::Violated && case.reads_only_files()
    });
    !held.is_disjoint(&violated)
}

/// The events or the scenarios that give these results again.
fn job_for<'c>(set: &Set, tried: &Tried, races: impl Iterator<Item = &'c Change>) -> Job {
    let Some(rules) = &set.rules else {
        let mut events: Vec<Choice> = races.filter_map(|race| Event::from_words(&race.what)).map(Choice::One).collect();
        // An upgrade is compared with a rollout of the base.
        if events.contains(&Choice::One(Event::Upgrade)) {
            events.push(Choice::One(Event::Rollout));
        }
        return Job { kind: JobKind::Events, events, scenarios: None };
    };

    // A scenario with a cause passed only without a crashing container.
    let suspects = scenarios_where(set, tried, 1, |_, result| result.outcome != Outcome::Passed || result.cause.is_some());
    let edited = rules.scenarios_of(&rules.changed_ids());
    let guarantees: Vec<String> = races.map(|race| race.subject.clone()).collect();
    let scenarios = &rules.scenarios_of(&guarantees) & &(&suspects | &edited);
    Job { kind: JobKind::Scenarios, events: Vec::new(), scenarios: Some(scenarios) }
}

/// The fingerprints of the scenarios that have such a result in one version.
fn scenarios_where(set: &Set, tried: &Tried, side: usize, condition: impl Fn(&Case, &ScenarioResult) -> bool) -> BTreeSet<String> {
    let mut scenarios = BTreeSet::new();
    for case in set.states[side].iter().flat_map(State::cases) {
        let mut results = tried.results[side].scenarios.iter().filter(|result| is_result_of(result, &case.guarantee, &case.scenario));
        if results.any(|result| condition(&case, result)) {
            scenarios.insert(case.scenario.fingerprint());
        }
    }
    scenarios
}
