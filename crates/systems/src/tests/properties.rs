//! The properties that steps declare.

use cucumber::gherkin::{Step, StepType};
use redis_conformance_plan::spec::Property;

fn when(text: &str) -> Step {
    Step::builder().keyword(String::new()).ty(StepType::When).value(text.into()).build()
}

#[rstest::rstest]
#[case("the node of the master is lost", true)]
#[case::words_in_an_argument("\"ECHO the node of Redis is lost\" is sent to Redis", false)]
#[case::undefined("the node of the shop burns", false)]
fn a_property_belongs_to_the_function_and_not_to_words(#[case] text: &str, #[case] expected: bool) {
    assert_eq!(Property::DisturbsCluster.applies_to(&when(text)), expected);
}

#[rstest::rstest]
#[case("the Job \"backup\" is run", Some("backup"))]
#[case("the CronJob 'backup' is run 2 times", Some("backup"))]
#[case("the workload \"backup\" is killed", None)]
fn each_wording_of_a_function_gives_its_argument(
    #[case] text: &str,
    #[case] expected: Option<&str>,
) {
    assert_eq!(Property::RunsJob.first_argument(&when(text)), expected);
}
