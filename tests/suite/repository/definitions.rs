//! Steps that a team defines in Gherkin, and Rules that are still drafts.

use super::Repository;
use rstest::rstest;
use serde_json::json;

const REDIS: &str = "apiVersion: v1
kind: Pod
metadata: {name: redis}
spec: {containers: [{name: redis, image: redis:7, args: [--protected-mode, 'no']}]}
";
const STEPS: &str = r#"Feature: The words of the shop
  @step
  Scenario: the basket "<id>" is stored with <count> items
    When "SET basket:<id> <count>" is sent to the master
    Then the basket "<id>" holds <count> items

  @step
  Scenario: the basket "<id>" holds <count> items
    When "GET basket:<id>" is sent to the master
    Then the answer is "<count>"

  @step
  Scenario: the pod is called <name>
    Then the object "Pod/redis" has "<name>" at "/metadata/name"
"#;

/// A system with the steps above. Its one scenario has these steps, from line 5 on.
pub(super) fn shop(steps: &str) -> Repository {
    Repository::of(&[
        ("redis-conformance.yaml", "systems: {shop: {features: features, manifests: k8s}}\n"),
        ("k8s/redis.yaml", REDIS),
        ("features/words/steps.feature", STEPS),
        (
            "features/shop.feature",
            &format!(
                "Feature: Shop\n@SHOP-1\nRule: Baskets are kept\nScenario: a basket\n{steps}\n"
            ),
        ),
    ])
}

#[rstest]
#[case::holds(3, 0, "the one guarantee holds")]
#[case::is_violated(4, 1, "SHOP-1 is violated")]
fn a_definition_runs_with_its_values(#[case] count: u32, #[case] exit: i32, #[case] ending: &str) {
    let steps = format!(
        "Given Redis runs\nAnd the basket \"a\" is stored with 3 items\nThen the basket \"a\" holds {count} items"
    );
    shop(&steps).run("verify shop").is(exit, &[ending]);
}

#[rstest]
#[case::a_check("Then", "SHOP-1 is violated")]
#[case::a_precondition("Given", "1 guarantee is blocked")]
fn a_failure_shows_the_use_and_the_inner_step_in_every_format(
    #[case] keyword: &str,
    #[case] ending: &str,
) {
    let repository = shop(&format!(
        "Given the manifests\n{keyword} the pod is called cache\nThen the pod is called redis"
    ));
    let written = format!("{keyword} the pod is called cache");
    let lines = [
        &format!("features/shop.feature:6: {written}"),
        "features/words/steps.feature:14: Then the object",
    ];
    let answer =
        repository.run("verify shop --report html=html --report junit=junit --report json=json");
    answer.is(1, &[&lines[..], &[ending]].concat());
    for format in ["html", "junit"] {
        repository.shell(&format!("cat {format}")).is(0, &lines);
    }
    let scenario = &repository.shell("cat json").json()["guarantees"][0]["scenarios"][0];
    let seen = [
        &scenario["step"],
        &scenario["step_lines"][0]["place"]["line"],
        &scenario["step_lines"][1]["place"]["line"],
    ];
    assert_eq!(json!(seen), json!([written, 6, 14]));
}

#[rstest]
#[case::unused("Redis runs", "Then the pod is called redis", "`Redis runs`; rename")]
#[case::with_parameters("Redis is killed", "Given the manifests", "`Redis is killed`; rename")]
#[case::for_one_use(
    "the <x>",
    "Then the pod is called <x>",
    "`the manifests` at features/shop.feature:5"
)]
fn a_definition_that_hides_a_built_in_step_is_refused(
    #[case] name: &str,
    #[case] step: &str,
    #[case] hidden: &str,
) {
    let repository = shop("Given the manifests\nThen the pod is called redis");
    repository.write(&[(
        "features/more.feature",
        &format!("Feature: More\n@step\nScenario: {name}\n{step}\n"),
    )]);
    let message =
        format!("features/more.feature:3:1: the step `{name}` hides the built-in step {hidden}");
    repository.run("verify shop").is(3, &[&message]);
    repository.run("verify shop --dry-run").is(2, &[&message]);
}

#[test]
fn a_run_names_every_unknown_step_with_its_line() {
    let parts = [
        "shop.feature:6: When a crowd arrives",
        "shop.feature:7: Then the pod is caled redis",
        "`Then the pod is called",
    ];
    shop("Given Redis runs\nWhen a crowd arrives\nThen the pod is caled redis")
        .run("verify shop")
        .is(3, &parts);
}

#[test]
fn a_step_that_leaves_no_verdict_is_named_with_its_line() {
    let repository =
        shop("Given the manifests\nThen the object \"Pod/other\" has \"a\" at \"/kind\"");
    repository.run("verify shop").is(3, &["features/shop.feature:6: Then the object"]);
}

#[rstest]
#[case::is_not_tested("redis", 4, "not tested (exit 4): SHOP-2, SHOP-3")]
#[case::hides_no_violation("cache", 1, "1 of 3 guarantees is violated")]
fn a_draft(#[case] name: &str, #[case] exit: i32, #[case] ending: &str) {
    let drafts = "@SHOP-2 @draft\nRule: Backups\nSection \"Backups\".\n# A hint.\n@SHOP-3 @draft\nRule: Alerts";
    let repository = shop(&format!("Given the manifests\nThen the pod is called {name}\n{drafts}"));
    let remedies =
        ["shop.feature:8 is a draft; add a scenario", "shop.feature:12 is a draft; add a scenario"];
    repository
        .run("verify shop --report html=html --report junit=junit")
        .is(exit, &[&remedies[..], &[ending]].concat());
    repository.shell("cat html").is(0, &remedies);
    repository.shell("cat junit").is(0, &[&remedies[..], &["errors=\"2\""]].concat());
}

#[test]
fn a_definition_gives_its_own_advice() {
    let repository = shop("Given the manifests\nThen the pod is called cache");
    repository.shell("sed -i '/Scenario: the pod is called/a Fix: Call the <kind> <name>,\\nas clients expect.' features/words/*").passes();
    repository.run("verify shop").is(1, &["Call the <kind> cache, as clients expect."]);
}

#[rstest]
#[case::other_units(
    r#"the field "/resources/requests/cpu" of the Redis container is "100m"
    And the field "/resources/requests/memory" of the Redis container is "1024Mi""#,
    0,
    "holds"
)]
#[case::other_digits(
    r#"the field "/resources/limits/cpu" of the Redis container is "1"
    And the field "/resources/limits/memory" of the Redis container is "1Gi""#,
    0,
    "holds"
)]
#[case::other_amount(
    r#"the field "/resources/limits/cpu" of the Redis container is "500m""#,
    1,
    "`500m`"
)]
#[case::missing(
    r#"the Redis container has "5" at "/livenessProbe/periodSeconds""#,
    1,
    "containers/1/livenessProbe"
)]
#[case::mistyped(r#"the field "/resource" of the Redis container is absent"#, 3, "such a field")]
#[case::no_field(r#"the Redis container contains "busybox""#, 3, "JSON pointer")]
fn a_check_reads_the_redis_container(#[case] step: &str, #[case] exit: i32, #[case] text: &str) {
    let repository = shop(&format!("Given the manifests\nThen {step}"));
    let resources = r#"resources: {requests: {cpu: 0.1, memory: 1Gi}, limits: {cpu: "1.0", memory: 1073741824}}"#;
    repository.shell(&format!("sed -i 's/containers: .{{/&name: first, image: busybox}}, {{{resources}, /' k8s/redis.yaml")).passes();
    repository.run("verify shop").is(exit, &[text]);
}
