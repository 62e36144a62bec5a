//! Estimates how long a [`Case`], one scenario on one system, takes on a cluster.
//!
//! The estimate uses the tags, the steps and the manifests, and does not depend on the machine.

use super::Case;
use cucumber::gherkin::{Step, StepType};
use redis_conformance_base::time::duration;
use redis_conformance_observation::events::{Event, PodReplacement};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::Manner;
use std::time::Duration;

/// The base time that every step takes.
const STEP_TIME: Duration = Duration::from_secs(2);
/// The time to deploy the manifests, not counting their pods.
const DEPLOY_TIME: Duration = Duration::from_secs(10);
/// The time to start one Redis or Sentinel pod.
const POD_START_TIME: Duration = Duration::from_secs(4);
/// The time for a `When` step or an event, including the recovery from it.
const ACTION_TIME: Duration = Duration::from_secs(5);
/// The time that the tag `@long` adds, unless the steps state a longer wait.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// The time for nodes to stop and come back.
const NODE_RESTART_TIME: Duration = Duration::from_secs(15);
/// The longest wait that a step accepts.
const MAX_WAIT: Duration = Duration::from_hours(24);

/// Estimates the time from the first step to the last.
pub async fn expected_time(case: &Case) -> Duration {
    let steps = &case.scenario.steps;
    let action_count = steps.with_roles().filter(|(_, role)| *role == StepType::When).count();
    let server_pods = case.subject.weight().await;
    let pods_time = times(POD_START_TIME, server_pods);

    // `Disturbs` means that the scenario may disrupt the whole cluster, and `Changes` that it has a
    // deployment of its own. The start of a deployment that scenarios share is not counted.
    let deploys = action_count > 0 || steps.any_has(Property::StartsRedis);
    let start_time = match case.manner() {
        Manner::Disturbs => DEPLOY_TIME + pods_time + NODE_RESTART_TIME,
        Manner::Changes if deploys => DEPLOY_TIME + pods_time,
        _ => Duration::ZERO,
    };

    let steps_time = times(STEP_TIME, steps.len()) + times(ACTION_TIME, action_count);
    // A rollout starts each pod again.
    let rollouts_time = times(pods_time, case.rollout_count());
    let minimum_wait = if case.is_tagged("long") { LONG_WAIT } else { Duration::ZERO };
    let wait_time = case.total_stated_wait().max(minimum_wait);

    start_time + steps_time + rollouts_time + wait_time
}

fn times(time: Duration, count: usize) -> Duration {
    time * u32::try_from(count).unwrap_or(u32::MAX)
}

impl Case {
    /// Whether the scenario has the tag `@long`, waits as long as that tag implies, or injects an
    /// event that runs only on request, such as one that fills Redis.
    pub fn is_long(&self) -> bool {
        let wait = self.total_stated_wait();
        self.is_tagged("long") || wait >= LONG_WAIT || self.injected_events().any(Event::is_opt_in)
    }

    /// Counts the injected events that replace the pods by the workload's update strategy.
    pub(super) fn rollout_count(&self) -> usize {
        self.injected_events()
            .filter(|event| event.traits().replacement == Some(PodReplacement::ByStrategy))
            .count()
    }

    fn total_stated_wait(&self) -> Duration {
        self.scenario.steps.iter().filter_map(stated_wait).sum()
    }
}

/// Returns the duration that a step states for itself. A limit such as `within 60 seconds` does not
/// count.
fn stated_wait(step: &Step) -> Option<Duration> {
    // In a `Then` step, the `{wait}` parameter includes the word "for".
    let text = Property::Lasts.last_argument(step)?.trim_start_matches(" for ");
    let wait = duration(text).ok()?;
    Some(wait.min(MAX_WAIT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_plan::spec::Scenario;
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
