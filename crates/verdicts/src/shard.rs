//! Records the events that other shards of a run test, so that this shard does not report them as
//! missing.

use super::survival::Event;
use std::collections::BTreeSet;

/// Which part of the tests this shard runs.
#[derive(Clone, Debug, Default)]
pub struct ShardScope {
    /// The number of this shard and the total, such as `2/3`.
    pub name: String,
    /// Whether this shard got no test, because there are more shards than tests.
    pub is_empty: bool,
    /// The events that other shards try, each with its system and the name of its Redis.
    pub events_of_other_shards: BTreeSet<(String, String, Event)>,
}

impl ShardScope {
    /// Whether another shard tries the event on this Redis.
    pub(super) fn leaves_out(&self, system: &str, redis: &str, event: Event) -> bool {
        self.events_of_other_shards.contains(&(system.to_owned(), redis.to_owned(), event))
    }

    /// Whether another shard tries the event on any Redis.
    pub(super) fn leaves_out_any(&self, event: Event) -> bool {
        self.events_of_other_shards
            .iter()
            .any(|(_system, _redis, other_event)| *other_event == event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Exit, SurvivalLimits, Verdict,
        survival::{Fate, Survival},
    };
    use rstest::rstest;

    /// `rollout` is required. Another shard tries it on this Redis, on another one, or on none.
    #[rstest]
    #[case::tried_elsewhere(Event::PodDeleted, Fate::Keeps, Some(true), Exit::Conformant)]
    #[case::tried_nowhere(Event::PodDeleted, Fate::Keeps, None, Exit::Undecided)]
    #[case::tried_only_on_another_redis(
        Event::PodDeleted,
        Fate::Keeps,
        Some(false),
        Exit::Undecided
    )]
    #[case::kept_here(Event::Rollout, Fate::Keeps, Some(false), Exit::Conformant)]
    #[case::lost_here(Event::Rollout, Fate::Loses, Some(false), Exit::Violated)]
    #[case::impossible_here(Event::Rollout, Fate::NotTried, Some(false), Exit::Undecided)]
    fn a_shard_answers_for_the_required_events_that_no_other_tries(
        #[case] event: Event,
        #[case] fate: Fate,
        #[case] is_same_redis: Option<bool>,
        #[case] exit: Exit,
    ) {
        let survival = Survival::sample(event, fate, None);
        let mut verdict = Verdict::of_events([survival.clone()]);
        let redis =
            is_same_redis.map(|is_same| if is_same { survival.redis } else { "another".into() });
        let elsewhere = redis
            .map(|redis| (verdict.scenarios[0].system.clone(), redis, Event::Rollout))
            .into_iter()
            .collect();
        verdict.shard =
            Some(ShardScope { events_of_other_shards: elsewhere, ..ShardScope::default() });
        assert_eq!(verdict.exit_with_required(false, &[Event::Rollout]).exit, exit, "by the flag");
        verdict.enforce_limits(|_, _| SurvivalLimits {
            require: vec![Event::Rollout],
            ..SurvivalLimits::default()
        });
        assert_eq!(verdict.exit(false).exit, exit, "by the config file");
    }

    #[rstest]
    #[case::by_the_split(true, Event::Rollout, Exit::Conformant)]
    #[case::with_an_event_that_no_shard_tries(true, Event::Failover, Exit::Undecided)]
    #[case::for_another_reason(false, Event::Rollout, Exit::Undecided)]
    fn a_shard_without_scenarios_passes_only_if_others_have_them_all(
        #[case] is_empty: bool,
        #[case] required: Event,
        #[case] exit: Exit,
    ) {
        let elsewhere = [("shop".to_owned(), "redis".to_owned(), Event::Rollout)].into();
        let verdict = Verdict {
            shard: Some(ShardScope {
                is_empty,
                events_of_other_shards: elsewhere,
                ..ShardScope::default()
            }),
            ..Verdict::default()
        };
        assert_eq!(verdict.exit_with_required(false, &[required]).exit, exit);
    }
}
