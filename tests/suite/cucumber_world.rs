//! A team's cucumber-rs `World` with the built-in steps. `ci/example` runs one under Cucumber's
//! runner.

use crate::executable;
use cucumber::{
    World,
    gherkin::{Feature, GherkinEnv, Scenario},
    given, then,
};
use futures::FutureExt as _;
use redis_conformance::{Deployment, DeploymentWorld};
use std::panic::AssertUnwindSafe;

#[derive(Debug, Default, World)]
struct Shop {
    deployment: Option<Deployment>,
    scenario: Option<Scenario>,
}

impl DeploymentWorld for Shop {
    fn deployment(&self) -> Option<&Deployment> {
        self.deployment.as_ref()
    }

    fn scenario(&self) -> Option<&Scenario> {
        self.scenario.as_ref()
    }
}

/// It has the text of a built-in step.
#[given("Redis runs")]
async fn starts(shop: &mut Shop) {
    let builder = Deployment::builder(concat!(env!("CARGO_MANIFEST_DIR"), "/ci/bench/redis.yaml"));
    shop.deployment = Some(builder.program(executable::PATH).start().await.expect("Redis runs"));
}

#[then(expr = "our code reads {string}")]
async fn reads(shop: &mut Shop, expected: String) {
    assert_eq!(
        shop.deployment().expect("it runs").answer().await.expect("an answer").text(),
        expected
    );
}

/// The first step that fails, with its message.
async fn failure(steps: &str) -> Option<String> {
    let feature =
        Feature::parse(format!("Feature: a\nScenario: b\n{steps}\n"), GherkinEnv::default())
            .expect("a feature");
    let mut shop = Shop { deployment: None, scenario: Some(feature.scenarios[0].clone()) };
    let all = Shop::all_steps();
    for step in &feature.scenarios[0].steps {
        let (function, _, _, context) =
            all.find(step).expect("at most one match").expect("a match");
        if let Err(panic) = AssertUnwindSafe(function(&mut shop, context)).catch_unwind().await {
            let message = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or(panic.downcast_ref::<&str>().copied());
            return Some(format!("{}: {}", step.value, message.expect("a message")));
        }
    }
    None
}

#[tokio::test]
async fn a_built_in_step_prepares_for_later_ones_and_runs_once() {
    let steps = r#"Given Redis runs
        And clients keep writing keys
        When "INCR visits" is sent to the master
        And "LPOP visits" is sent to the master
        Then the answer is the error "WRONGTYPE"
        When Redis is deleted
        Then Redis recovers within 120 seconds
        And "INCR visits" is sent to the master
        And our code reads "2"
        And at most 2 seconds of acknowledged writes are lost"#;
    assert_eq!(failure(steps).await, None);
}

#[rstest::rstest]
#[case("When Redis is killed", "Redis is killed: ", "has no Deployment")]
#[case(
    "Given Redis runs\nWhen Redis is killed\nThen Redis recovers in 3 seconds",
    "Redis recovers in",
    "did you mean"
)]
#[case(
    "Given Redis runs\nWhen \"ECHO tea\" is sent to the master\nThen the answer is \"cake\"",
    "the answer is",
    "tea"
)]
#[case(
    "Given Redis runs\nThen Redis is ready within the time that its probes and grace period allow",
    "Redis is ready",
    "nothing happened"
)]
#[tokio::test]
async fn a_failure_is_at_its_own_step(
    #[case] steps: &str,
    #[case] step: &str,
    #[case] words: &str,
) {
    let failure = failure(steps).await.expect("it fails");
    assert!(failure.starts_with(step) && failure.contains(words), "{failure}");
}

#[tokio::test]
async fn a_partial_request_fails_although_only_our_code_checks_it() {
    let steps = r#"Given Redis runs
        When "EVAL 'return redis.call([[MSET]], [[k1]], 1, [[k]] .. string.char(255), 2)' 0" is sent to the master
        And "GET $KEY" is sent to Redis for each key that matches "k*"
        Then our code reads "1""#;
    let failure = failure(steps).await.expect("it fails");
    assert!(failure.contains("holds in part: some keys"), "{failure}");
}
