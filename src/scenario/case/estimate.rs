//! Guesses how long a case takes on a cluster, from its tags, its steps and its manifests. It reads
//! nothing of the machine.

use super::Case;
use crate::{
    base::time::duration,
    plan::spec::Property,
    survival::{Event, events::Replacement},
    targets::Manner,
};
use cucumber::gherkin::{Step, StepType};
use std::time::Duration;

/// Any step.
const STEP: Duration = Duration::from_secs(2);
/// A deployment, without its pods.
const START: Duration = Duration::from_secs(10);
/// Each Redis and Sentinel pod that starts.
const POD: Duration = Duration::from_secs(4);
/// A `When` step or an event, with the recovery from it.
const ACTION: Duration = Duration::from_secs(5);
/// What `@long` adds, unless the steps name a longer wait.
const LONG: Duration = Duration::from_secs(30);
/// Nodes that stop and come back.
const NODES: Duration = Duration::from_secs(15);
/// A step refuses a longer one.
const LONGEST_WAIT: Duration = Duration::from_hours(24);

/// The time from the first step to the last. A case that shares a deployment does not pay for its
/// start.
pub(crate) async fn expected_time(case: &Case) -> Duration {
    let steps = &case.scenario.steps;
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let actions = count(steps.with_roles().filter(|(_, role)| *role == StepType::When).count());
    let pods = POD * count(case.subject.weight().await);
    let deploys = actions > 0 || steps.have(Property::StartsRedis);
    let start = match case.manner() {
        Manner::Disturbs => START + pods + NODES,
        Manner::Changes if deploys => START + pods,
        _ => Duration::ZERO,
    };
    // A rollout starts each pod again.
    let rollouts = count(
        case.injected()
            .filter(|event| event.traits().replacement == Some(Replacement::ByStrategy))
            .count(),
    );
    let waits: Duration = steps.iter().filter_map(stated_wait).sum();
    let long = if case.is_tagged("long") { LONG } else { Duration::ZERO };
    start + STEP * count(steps.len()) + ACTION * actions + pods * rollouts + waits.max(long)
}

impl Case {
    /// Whether it has the tag `@long`, waits as long, or fills Redis.
    pub(crate) fn is_long(&self) -> bool {
        let waits: Duration = self.scenario.steps.iter().filter_map(stated_wait).sum();
        self.is_tagged("long") || waits >= LONG || self.injected().any(Event::is_on_request)
    }
}

/// The time that a step says it lasts. A limit such as `within 60 seconds` is none.
fn stated_wait(step: &Step) -> Option<Duration> {
    // The `{wait}` of a check includes its preposition.
    let time = Property::Lasts.last_argument(step)?.trim_start_matches(" for ");
    Some(duration(time).ok()?.min(LONGEST_WAIT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::spec::Scenario;
    use std::sync::Arc;

    fn step(ty: StepType, text: &str) -> Step {
        Step::builder().keyword(String::new()).ty(ty).value(text.into()).build()
    }

    #[rstest::rstest]
    #[case("65 seconds have passed", Some(65_000))]
    #[case("the fault lasts for 2 minutes", Some(120_000))]
    #[case("Redis refuses connections for 1.5 s", Some(1500))]
    #[case("Redis is ready within 60 seconds", None)]
    #[case("two masters accepted writes for at most 2 seconds", None)]
    fn a_wait_counts_and_a_limit_does_not(#[case] text: &str, #[case] milliseconds: Option<u64>) {
        assert_eq!(
            stated_wait(&step(StepType::When, text)),
            milliseconds.map(Duration::from_millis)
        );
    }

    #[tokio::test]
    async fn deploying_acting_and_waiting_each_add_time() {
        let runs = || step(StepType::Given, "Redis runs");
        let rising = [
            ("shared", vec![runs()]),
            ("", vec![runs()]),
            ("", vec![runs(), step(StepType::When, "Redis is killed")]),
            ("long", vec![runs(), step(StepType::When, "Redis is killed")]),
            ("long", vec![runs(), step(StepType::When, "the node of Redis is lost")]),
            ("", vec![runs(), step(StepType::When, "2 hours have passed")]),
        ];
        let mut times = Vec::new();
        for (tag, steps) in rising {
            let case = Case::sample("a", &[tag]);
            times.push(
                expected_time(&Case {
                    scenario: Arc::new(Scenario {
                        steps: steps.into(),
                        ..case.scenario.as_ref().clone()
                    }),
                    ..case
                })
                .await,
            );
        }
        assert!(times.is_sorted_by(|one, next| one < next), "{times:?}");
    }
}
