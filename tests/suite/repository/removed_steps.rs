//! `gate` needs an `accept` for a removed check or fault, and none for tidying.

use super::Repository;
use rstest::rstest;

const CONFIG: &str = "systems: {shop: {features: shop.feature, manifests: compose.yaml}}\n";
const COMPOSE: &str = "services:\n  redis: {image: 'redis:7'}\n";

/// Makes a Rule with one step for each letter. A space begins the next scenario.
fn feature(scenarios: &str) -> String {
    let mut lines = vec!["Feature: Shop\n@SHOP-1\nRule: Data survives".to_owned()];
    for (number, steps) in scenarios.split(' ').enumerate() {
        lines.push(format!("Scenario: number {number}\nGiven Redis runs"));
        lines.push("And clients have written keys".to_owned());
        lines.extend(steps.chars().map(|letter| step(letter).to_owned()));
    }
    lines.join("\n") + "\n"
}

fn step(letter: char) -> &'static str {
    match letter {
        'K' => "When Redis is killed",
        'D' => "When Redis is deleted",
        'S' => r#"When "SHUTDOWN" is sent to Redis"#,
        'A' => r#"When "EXISTS a" is sent to Redis"#,
        'B' => r#"When "EXISTS b" is sent to Redis"#,
        '0' => "Then the answer is 0",
        'r' => "Then Redis is ready within 60 seconds",
        'q' => "Then Redis is ready within 30 seconds",
        'w' => "Then no acknowledged writes are lost",
        '?' => "Then the rest is only recommended",
        other => panic!("no step has the letter {other}"),
    }
}

/// `--event` leaves the scenarios out, so only their text decides.
fn assert_gate(before: &str, after: &str, accept: &str, exit: i32, words: &str) {
    let repository = Repository::of(&[
        ("compose.yaml", COMPOSE),
        ("redis-conformance.yaml", CONFIG),
        ("shop.feature", &feature(before)),
    ]);
    repository.commit();
    repository.write(&[
        ("redis-conformance.yaml", &format!("{CONFIG}{accept}")),
        ("shop.feature", &feature(after)),
    ]);
    repository.commit();
    repository.run("gate --base HEAD~ --event pod-deleted").on_one_line().is(exit, &[words]);
}

#[rstest]
#[case::a_check("Krw", "Kr", "no acknowledged writes are lost")]
#[case::a_check_of_one_scenario("Krw Drw", "Krw Dr", "no acknowledged writes are lost")]
#[case::a_check_of_the_writes_for_another("Kw", "Kr", "no acknowledged writes are lost")]
#[case::a_check_that_now_only_warns("Krw", "Kr?w", "no acknowledged writes are lost")]
#[case::a_check_that_moves_before_the_fault("Krw", "wKr", "no acknowledged writes are lost")]
#[case::a_request_with_its_check("A0B0", "A0", "the answer is 0")]
#[case::a_fault("KDw", "Dw", "Redis is killed")]
#[case::a_command_as_a_fault("Sr", "r", r#""SHUTDOWN" is sent to Redis"#)]
#[case::a_scenario("Kw Dw", "Kw", "Redis is deleted")]
fn a_removal_is_not_passed(#[case] before: &str, #[case] after: &str, #[case] step: &str) {
    assert_gate(before, after, "", 4, &format!("SHOP-1 without the step `{step}`"));
}

#[test]
fn a_removal_can_be_accepted() {
    let accept = "accept: [{finding: SHOP-1, reason: it is a cache now}]\n";
    assert_gate("Krw", "Kr", accept, 0, "it is a cache now");
}

#[rstest]
#[case::reordered("Krw", "Kwr")]
#[case::merged("Kw Dw", "KwDw")]
#[case::merged_under_one_check("Kw Dw", "KDw")]
#[case::split("KrDw", "Kr Dw")]
#[case::without_a_duplicate("Krwr Kw", "Krw")]
#[case::with_another_bound("Krw", "Kqw")]
#[case::with_another_fault("Krw", "Drw")]
fn tidying_passes(#[case] before: &str, #[case] after: &str) {
    assert_gate(before, after, "", 0, "SHOP-1 is edited");
}

#[test]
fn a_rule_that_the_base_exempts_may_lose_a_check() {
    let config = CONFIG.replace("compose.yaml", "compose.yaml, exempt: {SHOP-1: only a cache}");
    let repository =
        Repository::of(&[("compose.yaml", COMPOSE), ("redis-conformance.yaml", &config)]);
    for steps in ["Krw", "Kr"] {
        repository.write(&[("shop.feature", &feature(steps))]);
        repository.commit();
    }
    repository.run("gate --base HEAD~ --event pod-deleted").is(0, &["SHOP-1 is edited"]);
}

#[rstest]
#[case::a_loosened_bound_that_is_not_needed("is at most 3", 1, 0, "review")]
#[case::a_loosened_bound_that_is_needed("is at most 3", 3, 1, "with the scenario of the base")]
#[case::another_check_beside_one_that_holds("is at least 1", 1, 0, "review")]
#[case::another_check_for_one_that_fails("is at least 1", 3, 1, "with the scenario of the base")]
fn the_scenario_of_the_base_judges_its_replacement(
    #[case] new_check: &str,
    #[case] new_replicas: u8,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let config = CONFIG.replace("compose.yaml", "r.yaml");
    let repository = Repository::of(&[("redis-conformance.yaml", &config)]);
    for (check, replicas) in [("is at most 2", 1), (new_check, new_replicas)] {
        let feature = format!(
            "Feature: Shop\n@SHOP-1\nRule: It is small\nScenario: its pods\nGiven the manifests\n\
             Then the field \"/spec/replicas\" of the object \"default/StatefulSet/jobs\" {check}\n"
        );
        let manifest = format!(
            "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {{name: jobs}}\nspec:
  replicas: {replicas}
  selector: {{matchLabels: {{app: jobs}}}}
  template:
    metadata: {{labels: {{app: jobs}}}}
    spec: {{containers: [{{name: redis, image: 'redis:7'}}]}}\n"
        );
        repository.write(&[("shop.feature", &feature), ("r.yaml", &manifest)]);
        repository.commit();
    }
    repository.run("gate shop --base HEAD~ --guarantee SHOP-1").on_one_line().is(exit, &[words]);
}
