//! Gherkin as people write it runs as they mean it, or is refused with its line.

use super::definitions::shop;
use rstest::rstest;
use serde_json::json;

#[test]
fn stars_pasted_quotes_and_requests_between_checks_run_and_each_tick_shows_its_value() {
    let repository = shop(
        "Given Redis runs
        * “SET a tea”  is sent\u{a0}to Redis
        \u{a0}When\u{a0}\"GET a\" is sent to Redis 2 times
        Then each answer is “tea”
        * 0.1 second has passed
        And \"KEYS tmp:*\" is sent to Redis
        And the answer does not contain \"tmp:\"
        * \"CONFIG SET masterauth made-up-4711\" is sent to Redis
        * the setting \"masterauth\" of Redis is present",
    );
    repository
        .run("verify shop -v --report json=a.json --report html=a.html")
        .is(0, &["saw 0 items"]);
    let report = repository.shell("cat a.json").json();
    let expected = json!([{"step": 3, "saw": "\"tea\" (2 times)"}, {"step": 6, "saw": "0 items"}, {"step": 8, "saw": "12 characters"}]);
    assert_eq!(report["guarantees"][0]["scenarios"][0]["checks"], expected);
    repository.shell("grep -q 'saw <code>0 items' a.html").passes();
}

#[test]
fn a_rule_may_have_a_ticket_and_an_outline_a_plain_name() {
    let steps = "Given the manifests\nThen the pod is called";
    let outline = format!(
        "Scenario Outline: names\n{steps} <name>\nExamples:\n| name |\n| redis |\n| redis |"
    );
    let repository = shop(&format!("{steps} redis\n@OPS-812 @SHOP-2\nRule: R\n{outline}"));
    repository
        .run("verify shop --guarantee SHOP-2 --format json")
        .is(0, &["names (row 1)", "names (row 2)"]);
}

#[rstest]
#[case::small_letter("when Redis is killed", 2, ":5: `when Redis is killed` looks like a step")]
#[case::typo(
    "It is kept.\nWehn Redis is killed",
    2,
    ":6: `Wehn Redis is killed` looks like a step"
)]
#[case::no_keyword("Redis is killed", 2, "looks like a step")]
#[case::in_a_list("- When Redis is killed", 2, "looks like a step")]
#[case::prose(
    "A basket is kept\nwhen its owner leaves,\nand also\nwhen Redis is killed.",
    0,
    "no mistakes"
)]
#[case::no_heading(
    "Then the pod is called a\n@SHOP-2\nRule: R\nbackground:\nGiven Redis runs\nScenario: s",
    2,
    ":9: `Given Redis runs` is a step outside"
)]
#[case::later(
    "Given Redis runs\nwhen Redis is killed",
    2,
    ":6: `when Redis is killed` is no step; write `When`"
)]
#[case::a_fault_as_a_check(
    "Then the pod is called a\nAnd Redis is killed",
    2,
    "did you mean `When Redis is killed`"
)]
fn no_step_is_lost(#[case] lines: &str, #[case] exit: i32, #[case] expected: &str) {
    shop(&format!("{lines}\nGiven Redis runs\nThen the pod is called redis"))
        .run("verify shop --dry-run")
        .is(exit, &[expected]);
}

#[rstest]
#[case("When \"PING\" is sent to Redis", "begin with: Given Redis runs")]
#[case("Given Redis runs", "there is no answer to check")]
#[case(
    "Given Redis runs\nWhen the document's commands are run\n```\nkubectl exec redis -- redis-cli ping\n```",
    "after a block"
)]
#[case("Given Redis runs\nWhen \"TTL $KEY\" is sent to Redis", "need each other")]
#[case("Given Redis runs\nWhen \"WAIT 1 1\" is sent to Redis", "its own connection")]
#[case("Given Redis runs\nWhen \"SELECT 1\" is sent to Redis", "would not last")]
#[case(
    "Given Redis runs\nWhen the command \"kubectl drain a\" is run on this machine",
    "kubectl drain is not supported"
)]
#[case(
    "Given Redis runs\nWhen the document's commands are run\n```\nkubectl patch pod redis --type json -p []\n```",
    "--type=json of kubectl patch"
)]
fn the_dry_run_refuses_what_the_run_refuses(#[case] steps: &str, #[case] expected: &str) {
    let repository = shop(&format!("{steps}\nThen the answer is 1"));
    repository.run("verify shop --dry-run").is(2, &[expected]);
    repository.run("verify shop --format json").is(3, &[expected]);
}

#[test]
fn a_lost_step_ends_a_run_as_it_ends_a_dry_run() {
    shop("when Redis is killed\nThen the pod is called redis")
        .run("verify shop")
        .is(2, &["looks like a step"]);
}
