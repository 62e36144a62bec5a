//! Gives each member of a replication set that had no run of its own the results of the member that
//! ran in its place. Only the JSON report lists these. Everything that counts or judges results
//! uses [`crate::Verdict::survivals`], which has each run once.

use super::survival::{Cause, Event, Outcome, RepresentedMember, Survivals};
use serde::Serialize;
use std::collections::BTreeMap;

/// The results that count for a member without a run of its own, in the form of [`Survivals`].
#[derive(Debug, Serialize)]
pub struct RepresentedSurvivals<'v> {
    system: &'v str,
    #[serde(flatten)]
    member: &'v RepresentedMember,
    /// The workload of the member that ran.
    represented_by: &'v str,
    results: BTreeMap<Event, &'v Outcome<'v>>,
    causes: &'v [&'v Cause],
}

/// Returns one entry for each member that the `tested` ones represent, unless it is among them.
#[must_use]
pub fn represented_survivals<'v>(tested: &'v [Survivals<'v>]) -> Vec<RepresentedSurvivals<'v>> {
    let mut candidates = Vec::new();
    for group in tested {
        for (event, outcome) in &group.results {
            for member in &outcome.worst.details.represents {
                candidates.push((*event, group, member));
            }
        }
    }
    // A member may share the failover of its set with the master, and all other events with a
    // replica that is configured like it. It then gets the entry of that replica.
    candidates.sort_by_key(|(event, ..)| event.spec().needs.requires_several_pods());

    let mut entries: Vec<RepresentedSurvivals<'v>> = Vec::new();
    for (_, group, member) in candidates {
        let has_own_run = tested.iter().any(|other| {
            other.system == group.system
                && other.redis == member.redis
                && other.container == member.container
        });
        let is_listed =
            entries.iter().any(|entry| entry.system == group.system && entry.member == member);
        if !has_own_run && !is_listed {
            entries.push(RepresentedSurvivals::new(member, group));
        }
    }
    entries
}

impl<'v> RepresentedSurvivals<'v> {
    fn new(member: &'v RepresentedMember, tested: &'v Survivals<'v>) -> Self {
        let results = tested
            .results
            .iter()
            .filter(|(_, outcome)| outcome.worst.details.represents.contains(member))
            .map(|(event, outcome)| (*event, outcome))
            .collect();
        Self {
            system: tested.system,
            member,
            represented_by: tested.redis,
            results,
            causes: &tested.causes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ScenarioResult, Verdict,
        survival::{Fate, Survival},
    };

    fn ran(redis: &str, event: Event, represents: &[&str]) -> ScenarioResult {
        let mut survival = Survival::sample(event, Fate::Keeps, None);
        survival.redis = redis.into();
        for name in represents {
            let container = survival.container.clone();
            survival
                .details
                .represents
                .push(RepresentedMember { redis: (*name).into(), container });
        }
        ScenarioResult {
            survival: Some(Box::new(survival)),
            ..ScenarioResult::sample("A-1", crate::Outcome::Passed)
        }
    }

    #[test]
    fn a_member_without_a_run_gets_the_results_of_the_one_that_is_like_it() {
        let scenarios = vec![
            ran("master", Event::Failover, &["twin", "odd", "odd-twin"]),
            ran("master", Event::PodDeleted, &["twin"]),
            ran("odd", Event::PodDeleted, &["odd-twin"]),
        ];
        let verdict = Verdict { scenarios, ..Verdict::default() };
        let tested = verdict.survivals();

        let entries: Vec<_> = represented_survivals(&tested)
            .iter()
            .map(|entry| (entry.member.redis.as_str(), entry.represented_by, entry.results.len()))
            .collect();
        assert_eq!(entries, [("twin", "master", 2), ("odd-twin", "odd", 1)]);
        assert_eq!(tested.len(), 2);
    }
}
