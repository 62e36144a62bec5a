//! `--shard K/N`: splits the guarantees and events between several runs. The split does not depend
//! on the machine, so all runs agree on it.
//!
//! A case tests a guarantee or an event. Cases are grouped into units, and the units are spread
//! over the shards by their expected load.

use super::CommandError;
use redis_conformance_manifest::Roles;
use redis_conformance_scenario::case::{Case, VARIANT_TAG, WAITS_TAG, expected_time};
use redis_conformance_target::Manner;
use redis_conformance_verdicts::ShardScope;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    env, fmt,
    str::FromStr,
};

/// The environment variable that sets `--shard` for test programs. `verify` must not read it,
/// because `gate`, `fix` and other tests pass their environment on to `verify`.
const VARIABLE: &str = "REDIS_CONFORMANCE_SHARD";
/// The number of pods that kind runs at once on two cores. It is fixed, because the jobs of a CI
/// matrix may have different machines.
const PODS_AT_ONCE: usize = 4;

/// One of several runs. Numbers begin at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShardNumber {
    number: usize,
    count: usize,
}

impl ShardNumber {
    pub(super) fn is_first(self) -> bool {
        self.number == 1
    }
}

impl FromStr for ShardNumber {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected K/N with K from 1 to N, such as 2/3";

        let (number, count) = text.split_once('/').ok_or(EXPECTED)?;
        let number: usize = number.parse().map_err(|_| EXPECTED)?;
        let count: usize = count.parse().map_err(|_| EXPECTED)?;
        if !(1..=count).contains(&number) {
            return Err(EXPECTED);
        }
        Ok(Self { number, count })
    }
}

impl fmt::Display for ShardNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

/// Returns the `--shard` flag that [`VARIABLE`] stands for. An empty variable counts as unset.
pub(super) fn flag_from_environment() -> Result<Option<String>, CommandError> {
    let Some(value) = env::var_os(VARIABLE).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let shard = value
        .to_string_lossy()
        .parse::<ShardNumber>()
        .map_err(|error| CommandError::usage(format!("{VARIABLE} is {value:?}: {error}")))?;
    Ok(Some(format!("--shard={shard}")))
}

/// A group of cases that stays in one shard: a system with one of its guarantees, or a deployment
/// with one event. It holds the name of the system and the id of the test.
type ShardUnit = (String, String);

fn unit(case: &Case) -> ShardUnit {
    (case.subject.system.name.clone(), case.test_id().to_owned())
}

/// The load of the ordinary scenarios, then that of the scenarios tagged `@variant`. Each is
/// balanced on its own, because `cargo test` runs only one of the two kinds.
type ShardLoad = [u128; 2];

/// The assignment of units to shards, from the view of one shard.
pub(super) struct ShardSplit {
    shard: ShardNumber,
    /// The number of each unit's shard.
    shard_of_unit: BTreeMap<ShardUnit, usize>,
    /// A warning if this run could not read some manifests. A run that can read them splits
    /// differently.
    pub(super) unread_warning: Option<String>,
}

impl ShardSplit {
    /// Splits the cases among the shards. Pass all cases of the feature files and manifests, before
    /// a target or a test filter removes any, so that every shard splits the same list. Returns
    /// `None` if there are no cases.
    pub(super) async fn new(shard: ShardNumber, cases: &[Case]) -> Option<Self> {
        if cases.is_empty() {
            return None;
        }

        let mut loads = BTreeMap::<ShardUnit, ShardLoad>::new();
        let mut first_warning = None;
        for case in cases {
            let load = load_of(case).await;
            let [ordinary, variants] = loads.entry(unit(case)).or_default();
            if case.is_tagged(VARIANT_TAG) {
                *variants += load;
            } else {
                *ordinary += load;
            }

            let warning = unread_warning(case).await;
            first_warning = first_warning.or(warning);
        }
        Some(Self {
            shard,
            shard_of_unit: assign(loads, shard.count),
            unread_warning: first_warning,
        })
    }

    /// Returns a split that gives everything to the first shard. It is for a run that has no case
    /// until an operator has created its objects.
    pub(super) fn all_in_the_first(shard: ShardNumber) -> Self {
        Self { shard, shard_of_unit: BTreeMap::new(), unread_warning: None }
    }

    /// Removes the cases of the other shards, and returns them.
    ///
    /// A case that was unknown at the time of the split goes to the first shard. An example is an
    /// event for a Redis that a Kubernetes operator creates during the run.
    pub(super) fn take_others(&self, cases: &mut Vec<Case>) -> Vec<Case> {
        cases
            .extract_if(.., |case| {
                self.shard_of_unit.get(&unit(case)).copied().unwrap_or(1) != self.shard.number
            })
            .collect()
    }

    /// Describes this shard for the verdict. `others` are the cases of the other shards.
    pub(super) async fn scope(&self, others: &[Case]) -> ShardScope {
        let mut elsewhere = BTreeSet::new();
        for case in others {
            let Some(event) = case.tagged_event() else { continue };
            let redis = redis_workload(case).await.unwrap_or_default();
            elsewhere.insert((case.subject.system.name.clone(), redis, event));
        }

        // The first shard never counts as empty, because it gets the cases that are found later.
        let has_unit = self.shard_of_unit.values().any(|number| *number == self.shard.number);
        let is_empty = !self.shard.is_first() && !has_unit;
        ShardScope { name: self.shard.to_string(), is_empty, events_of_other_shards: elsewhere }
    }
}

/// Returns a warning if the manifests of the case, or a part of them, could not be read.
async fn unread_warning(case: &Case) -> Option<String> {
    // An error that is a finding lies in the manifests themselves, so all shards see the same.
    let is_unreadable = case.subject.manifests().await.is_err_and(|error| !error.is_a_finding());
    // A part that cannot run lacks its cases of the generic features, which apply to any Redis. A
    // part that waits for an operator is no concern, because its cases go to the first shard.
    let untested = case
        .subject
        .untested()
        .iter()
        .find(|untested| case.is_generic() && !untested.needs_operator);

    let name = match untested {
        Some(untested) => &untested.subject,
        None if is_unreadable => &case.subject.system.name,
        None => return None,
    };
    Some(format!("{name} cannot be tested, so other shards may split differently"))
}

/// Returns the workload of the Redis that the case tests, if the manifests show it.
async fn redis_workload(case: &Case) -> Option<String> {
    let (set, _) = case.subject.needed().await.ok()?;
    let roles = Roles::of(&set);
    // `case.redis` is an index, which is only set if the manifests have several Redis.
    let redis = roles.redis.get(case.redis.unwrap_or(0))?;
    Some(redis.server.id.workload.to_string())
}

/// Returns the expected milliseconds, multiplied by the pods that the case occupies in a small
/// cluster. It is never 0, so that every shard gets a unit if there are enough.
async fn load_of(case: &Case) -> u128 {
    let pods = match case.manner() {
        // A disruptive scenario has the cluster to itself.
        Manner::Disturbs => PODS_AT_ONCE,
        // `weight` counts the Redis and Sentinel pods. Scenarios that mostly wait add little load.
        Manner::Changes if !case.is_tagged(WAITS_TAG) => {
            case.subject.weight().await.min(PODS_AT_ONCE)
        }
        _ => 1,
    };
    (expected_time(case).await.as_millis() * pods as u128).max(1)
}

/// Gives each unit the number of a shard. The unit with the greatest load goes first, and each goes
/// to the shard that has the least of the unit's kind of load.
fn assign<U: Ord>(loads: BTreeMap<U, ShardLoad>, count: usize) -> BTreeMap<U, usize> {
    let mut shards: Vec<ShardLoad> = vec![[0; 2]; count.min(loads.len())];
    let mut units = Vec::from_iter(loads);
    units.sort_by_key(|(_, [ordinary, variants])| Reverse(ordinary + variants));

    let mut numbers = BTreeMap::new();
    for (unit, [ordinary, variants]) in units {
        let least_loaded = shards.iter_mut().zip(1..).min_by_key(|(load, _)| {
            let [shard_ordinary, shard_variants] = **load;
            // Each kind of the shard's load is weighted by how much of it the unit has. For a unit
            // without variants, only the shard's ordinary load counts. The total breaks a tie.
            let load_of_same_kind = shard_ordinary * ordinary + shard_variants * variants;
            let total_load = shard_ordinary + shard_variants;
            (load_of_same_kind, total_load)
        });
        if let Some(([shard_ordinary, shard_variants], number)) = least_loaded {
            *shard_ordinary += ordinary;
            *shard_variants += variants;
            numbers.insert(unit, number);
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};
    use redis_conformance_plan::spec::System;
    use redis_conformance_scenario::case::Subject;

    /// The names of the scenarios of each shard.
    fn shards(planned: &[Case], found: &[Case], count: usize) -> Vec<Vec<String>> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let of_shard = |number| {
            let mut cases = found.to_vec();
            runtime
                .block_on(ShardSplit::new(ShardNumber { number, count }, planned))
                .expect("cases")
                .take_others(&mut cases);
            cases.iter().map(|case| case.scenario.name.clone()).collect()
        };
        (1..=count).map(of_shard).collect()
    }

    fn case(guarantee: usize, number: usize, tag: &str) -> Case {
        let case = Case::sample(&format!("{guarantee}.{number}"), &[tag]);
        let subject = Subject::sample(System {
            manifests: "nothing-to-render.yaml".into(),
            ..case.subject.system.clone()
        });
        Case { guarantee: format!("A-{guarantee}"), subject, ..case }
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn each_guarantee_is_whole_in_exactly_one_shard(
            scenarios in vec((0..12_usize, prop::sample::select(&["", "long", "shared", "waits", "disruptive", VARIANT_TAG][..])), 1..30),
            count in 1..8_usize,
        ) {
            let cases: Vec<Case> = scenarios.iter().enumerate().map(|(number, (guarantee, tag))| case(*guarantee, number, tag)).collect();
            let split = shards(&cases, &cases, count);
            let guarantees: BTreeSet<usize> = scenarios.iter().map(|(guarantee, _)| *guarantee).collect();
            for guarantee in &guarantees {
                let is_its = |name: &String| name.starts_with(&format!("{guarantee}."));
                prop_assert_eq!(split.iter().filter(|names| names.iter().any(is_its)).count(), 1);
            }
            prop_assert_eq!(split.concat().len(), cases.len());
            prop_assert_eq!(split.iter().filter(|names| !names.is_empty()).count(), count.min(guarantees.len()));
            let reversed: Vec<Case> = cases.iter().rev().cloned().collect();
            prop_assert_eq!(shards(&reversed, &cases, count), split);
        }

        #[test]
        fn two_shards_differ_by_at_most_the_longest_unit(times in vec(1..1000_u64, 1..40), count in 1..6_usize) {
            let mut sums = vec![0; count];
            for (unit, number) in assign(times.iter().map(|time| [u128::from(*time), 0]).enumerate().collect(), count) {
                sums[number - 1] += times[unit];
            }
            sums.sort_unstable();
            prop_assert!(Some(&(sums[count - 1] - sums[0])) <= times.iter().max());
        }

        #[test]
        fn a_shard_is_read_only_if_it_is_one_of_its_count(number in 0..6_usize, count in 0..6_usize, rest in "[ x/.]?") {
            let text = format!("{number}/{count}{rest}");
            let is_valid = number > 0 && number <= count && rest.is_empty();
            prop_assert_eq!(text.parse::<ShardNumber>().ok().map(|shard| shard.to_string()), is_valid.then_some(text));
        }
    }

    #[test]
    fn the_first_shard_gets_what_only_the_run_finds() {
        let cases = [case(1, 1, ""), case(2, 1, ""), case(3, 1, "")];
        assert_eq!(shards(&cases[..2], &cases, 2), [vec!["1.1", "3.1"], vec!["2.1"]]);
    }

    #[test]
    fn variants_do_not_unbalance_the_ordinary_scenarios() {
        let numbers = assign(BTreeMap::from([('a', [0, 100]), ('b', [10, 0]), ('c', [10, 0])]), 2);
        assert_ne!(numbers[&'b'], numbers[&'c']);
    }
}
