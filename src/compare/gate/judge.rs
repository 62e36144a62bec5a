//! Runs the sets that differ, repeats what may be a race, and applies what the change accepts.

use super::{
    request::Request,
    set::Set,
    tried::{self, Runs},
    uses::Uses,
    version::Version,
};
use crate::{
    base::trust::REMEDY,
    config_file::Config,
    manifest::{Roles, normal},
    scenario::{problem::Problem, selection::Choice},
    survival::{Event, Fate, run::unmet_need},
    verdicts::{
        Verdict,
        change::{Change, Changes, Found, Turn, VOLUME_REPLACED},
    },
};
use std::path::Path;

/// A fair coin on both sides looks worse three times in a row once in 64 changes.
const REPEATS: usize = 2;

/// Adds to `changes` what the change does to these sets.
pub(super) async fn judge(
    versions: &[Version; 2],
    configs: &[Config; 2],
    sets: &[Set],
    asked: &Request<'_>,
    changes: &mut Changes,
) -> Result<(), Problem> {
    let runs = Runs { versions, configs, asked, guarantees: &asked.what.guarantees, events: asked.events, is_repeat: false };
    for (set, verdicts) in sets.iter().zip(runs.all(sets).await?) {
        add_remarks(set, &verdicts, changes);
        compare(set, configs, verdicts, changes);
        add_uses(set, configs, changes);
        if asked.events == [Choice::One(Event::Upgrade)] && changes.changes.iter().all(|change| change.system != set.name) {
            changes.undecided.push(format!("{} changed, and no upgrade could be tested on it; run gate without --event", set.name));
        }
    }
    changes.accept(|id, path| reason(configs, id, path));
    repeat_races(&runs, sets, changes).await?;
    let to_accept: Vec<&str> = changes.to_accept(false).into_iter().map(|(id, _)| id).collect();
    let stale = configs[1].accept.iter().filter(|entry| configs[0].accept.contains(entry) && to_accept.contains(&entry.finding.as_str()));
    let stale: Vec<String> =
        stale.map(|entry| format!("{} was accepted for an earlier change; edit its reason to accept it again", entry.finding)).collect();
    changes.remarks.extend(stale);
    Ok(())
}

/// Why the change accepts an id for these manifests. An entry that the base already has was written for an earlier change.
fn reason([old, new]: &[Config; 2], id: &str, manifests: Option<&str>) -> Option<String> {
    let covers = |path: &Path| manifests.is_some_and(|name| normal(name.as_ref()).starts_with(normal(path)));
    let mut entries = new.accept.iter().filter(|entry| entry.finding == id && !old.accept.contains(entry));
    entries.find(|entry| entry.path.as_deref().is_none_or(covers)).map(|entry| entry.reason.clone())
}

fn compare(set: &Set, configs: &[Config; 2], [before, mut after, mut upgrade]: [Verdict; 3], changes: &mut Changes) {
    for verdict in [&mut after, &mut upgrade] {
        verdict.accept(|id| reason(configs, id, Some(&set.name)));
    }
    changes.add(&set.name, &before, &after);
    changes.add_upgrade(&set.name, &before, &upgrade);
}

fn add_remarks(set: &Set, [before, after, upgrade]: &[Verdict; 3], changes: &mut Changes) {
    let remarks = if after.scenarios.is_empty() { &upgrade.remarks } else { &after.remarks };
    let (refusals, remarks): (Vec<_>, Vec<_>) = remarks.iter().cloned().partition(|remark| remark.contains(REMEDY));
    changes.undecided.extend(refusals);
    changes.undecided.extend(set.new_images().filter_map(|image| tried::failed_pull(image, &remarks)));
    changes.remarks.extend(remarks.into_iter().filter(|remark| !before.remarks.contains(remark) || tried::names_a_stand_in(remark)));
}

/// Says where a use was restated or excuses a loss, and which claims matter for it.
fn add_uses(set: &Set, configs: &[Config; 2], changes: &mut Changes) {
    let uses = Uses::of(set, configs);
    if reason(configs, VOLUME_REPLACED, Some(&set.name)).is_none() {
        changes.undecided.extend(set.claims_at_risk(&uses.caches));
    }
    let excused =
        changes.turned(&[Turn::Same]).filter(|change| change.system == set.name && change.after == Some(Found::Fate(Fate::Loses)));
    let excused = excused.map(|change| {
        format!("{} loses writes, which passes because it is a stated cache, or all its clients use it as one", change.subject)
    });
    let remarks: Vec<String> = excused.map(|text| changes.worded(&set.name, &text)).collect();
    changes.remarks.extend(remarks);
    for text in &uses.restated {
        let line = changes.worded(&set.name, text);
        if !changes.changed.contains(&line) {
            changes.changed.push(line);
        }
    }
}

/// Runs both versions again while only results that may be races block the change.
async fn repeat_races(runs: &Runs<'_>, sets: &[Set], changes: &mut Changes) -> Result<(), Problem> {
    for _ in 0..REPEATS {
        let races: Vec<Vec<usize>> = sets.iter().map(|set| changes.possible_races(&set.name, |subject| is_single(set, subject))).collect();
        if races.concat().len() < changes.turned(&[Turn::Worse]).count() {
            break;
        }
        for (set, races) in sets.iter().zip(races).filter(|(_, races)| !races.is_empty()) {
            (runs.asked.progress)(&format!("repeating what got worse in {}, because a race may have caused it", set.name));
            let (events, guarantees) = selection(races.iter().map(|index| &changes.changes[*index]));
            let repeat = Runs { events: &events, guarantees: &guarantees, is_repeat: true, ..*runs };
            let mut again = Changes::default();
            for verdicts in repeat.all(std::slice::from_ref(set)).await? {
                compare(set, runs.configs, verdicts, &mut again);
            }
            changes.confirm(&races, &again);
        }
    }
    Ok(())
}

/// The events or the guarantees that give these results again. Neither, and so everything, if both are needed.
fn selection<'c>(results: impl Iterator<Item = &'c Change>) -> (Vec<Choice>, Vec<String>) {
    let (mut events, mut guarantees) = (Vec::new(), Vec::new());
    for result in results {
        match Event::from_words(&result.what) {
            // An upgrade is compared with a rollout of the base.
            Some(Event::Upgrade) => events.extend([Event::Upgrade, Event::Rollout].map(Choice::One)),
            Some(event) => events.push(Choice::One(event)),
            None => guarantees.push(result.subject.clone()),
        }
    }
    if events.is_empty() || guarantees.is_empty() { (events, guarantees) } else { Default::default() }
}

/// Whether this Redis has one pod and no peers after the change. For a guarantee: whether each has.
fn is_single(set: &Set, subject: &str) -> bool {
    let Some(roles) = set.states[1].as_ref().map(|state| Roles::of(&state.needed)) else { return true };
    let is_single = |redis| unmet_need(&roles, redis, Event::Failover).is_some();
    let named = roles.redis.iter().find(|redis| redis.server.id.workload.to_string() == subject);
    named.map_or_else(|| !roles.redis.is_empty() && roles.redis.iter().all(is_single), is_single)
}
