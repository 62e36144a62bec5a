//! `mutate` on a team's own system: the shop of the manual.

use super::Repository;
use rstest::rstest;
use serde_json::Value;

const PAGE: &str = include_str!("../../../docs/guarantees/mutate.md");
const MANIFEST: &str = include_str!("../../../fixtures/baskets/k8s/redis.yaml");
const CANNOT_FAIL: &str = "features/pods.feature";

/// These files as the page has them.
fn files(names: &[&'static str]) -> Vec<(&'static str, &'static str)> {
    let text = |name| {
        PAGE.split_once(&format!(" file={name}\n"))
            .and_then(|(_, rest)| rest.split("```").next())
            .expect("a block")
    };
    names.iter().map(|name| (*name, text(name))).collect()
}

fn shop() -> Repository {
    Repository::of(&[
        ("k8s/redis.yaml", MANIFEST),
        (
            "redis-conformance.yaml",
            include_str!("../../../fixtures/baskets/redis-conformance.yaml"),
        ),
        (
            "features/baskets.feature",
            include_str!("../../../fixtures/baskets/features/baskets.feature"),
        ),
    ])
}

/// A manifest that keeps neither guarantee.
fn unfixed_manifest() -> String {
    MANIFEST.replace(r#"noeviction, --appendonly, "yes", --appendfsync, always"#, "allkeys-lru")
}

fn red_shop() -> Repository {
    let shop = shop();
    shop.write(&[("k8s/redis.yaml", &unfixed_manifest())]);
    shop
}

/// Two fields of each entry of a list.
fn pairs(list: &Value, key: &str, value: &str) -> Vec<String> {
    list.as_array()
        .expect("a list")
        .iter()
        .map(|entry| format!("{} {}", entry[key], entry[value]).replace('"', ""))
        .collect()
}

#[test]
fn a_guarantee_that_cannot_fail_and_the_unnoticed_mistakes_are_named() {
    let shop = shop();
    shop.write(&files(&[CANNOT_FAIL]));
    let answer = shop.run("mutate shop --format json");
    answer.is(
        5,
        &[
            "nothing turns SHOP-3 red; no guarantee notices claim-gone, open-port",
            "persistence-off: Redis is killed",
        ],
    );
    let report = answer.json();
    assert_eq!(
        pairs(&report["guarantees"], "id", "proof"),
        ["SHOP-1 turns-red", "SHOP-2 turns-red", "SHOP-3 never-red"]
    );
    let mut fates = pairs(&report["mistakes"], "mutant", "fate");
    fates.retain(|fate| !fate.ends_with("not-applicable"));
    assert_eq!(
        fates,
        [
            "claim-gone survived",
            "persistence-off killed",
            "other-eviction-policy killed",
            "open-port survived",
            "setting-maxmemory-policy killed"
        ]
    );
}

#[rstest]
#[case("--guarantee SHOP-2", 0, "every selected guarantee turns red")]
#[case("--mutant persistence-off", 0, "turns SHOP-1 red")]
#[case("--mutant persistence-off --guarantee SHOP-2", 5, "no selected mistake turns SHOP-2 red")]
#[case("--mutant wrong-quorum --baseline skip", 4, "does not apply")]
#[case("--mutant open-prt", 2, "did you mean open-port?")]
#[case("--mutant setting-maxmemory-policy", 0, "turns SHOP-2 red")]
#[case("--mutant setting-hz", 2, "no mutant setting-hz")]
fn a_narrowed_run_judges_what_it_names(
    #[case] flags: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    shop().run(&format!("mutate shop {flags}")).is(exit, &[words]);
}

#[rstest]
fn a_red_system_gets_no_mistake(#[values("run", "skip")] baseline: &str) {
    let answer = red_shop().run(&format!("mutate shop --baseline {baseline}"));
    answer.is(
        1,
        &[
            "No mistake was tried",
            "redis-conformance verify shop",
            "the baseline must be green first",
        ],
    );
    assert!(!answer.output.contains("under mutants"), "{}", answer.output);
}

#[test]
fn a_built_in_system_takes_no_general_mistake() {
    shop().run("mutate mcp --mutant open-port").is(2, &["a system of the config file"]);
}

/// A failed recommendation is a warning with and without the mistake. A deleted object is noticed
/// by a check of its fields.
#[test]
fn a_warning_is_not_red_and_a_deleted_object_is() {
    let feature = r#"Feature: Claims
  @SHOP-4
  Rule: The claim is large
    Scenario: its size
      Given the manifests
      And the rest is only recommended
      Then the object "PersistentVolumeClaim/baskets" has "9Gi" at "/spec/resources/requests/storage"
  @SHOP-5
  Rule: There is a claim
    Scenario: its size
      Given the manifests
      Then the object "PersistentVolumeClaim/baskets" has "1Gi" at "/spec/resources/requests/storage"
"#;
    let shop = shop();
    shop.write(&[("features/baskets.feature", feature)]);
    shop.run("mutate shop").is(5, &["nothing turns SHOP-4 red", "turns SHOP-5 red"]);
}

#[test]
fn a_checked_setting_or_field_is_changed_and_an_untouched_guarantee_is_not_tried() {
    let feature = r#"Feature: Sound rules
  Background:
    Given Redis runs
  @OWN-1
  Rule: Dead clients are noticed
    Scenario: the setting
      Then the setting "tcp-keepalive" of each Redis is at most 5 minutes
  @OWN-2
  Rule: Redis has no privileges
    Scenario: the field
      Then the field "/securityContext/privileged" of the Redis container is absent
  @OWN-3
  Rule: Redis logs its start
    Scenario: the log
      Then the log of Redis contains "Ready to accept"
"#;
    let shop = shop();
    shop.write(&[("features/baskets.feature", feature)]);
    let answer =
        shop.run("mutate shop --guarantee OWN-1 --guarantee OWN-2 --guarantee OWN-3 --format json");
    answer.is(4, &["not tried: OWN-3", "setting-tcp-keepalive", "field-privileged"]);
    assert_eq!(
        pairs(&answer.json()["guarantees"], "id", "proof"),
        ["OWN-1 turns-red", "OWN-2 turns-red", "OWN-3 not-tried"]
    );
}

#[test]
fn a_checked_field_does_not_hide_a_check_of_the_writes_that_cannot_fail() {
    let feature = r#"Feature: Baskets
  @OWN-1
  Rule: Baskets survive
    Scenario: nothing restarts
      Given Redis runs
      And clients have written keys
      When "PING" is sent to the master
      Then no acknowledged writes are lost
      And the field "/securityContext/privileged" of the Redis container is absent
"#;
    let shop = shop();
    shop.write(&[("features/baskets.feature", feature)]);
    shop.run("mutate shop --guarantee OWN-1").is(5, &["nothing turns its check of the writes red"]);
}

#[test]
fn a_published_port_of_compose_is_noticed_and_ignored_options_are_not_counted() {
    let compose = "services:\n  redis:\n    image: redis:7-alpine\n    entrypoint: [sh, -c, '[ -e /never ] && exec redis-server; exec $$(echo redis_server | tr _ -) --maxmemory 50mb']\n";
    let feature = "Feature: Ports\n@SHOP-6\nRule: It is closed\nScenario: ports\nGiven the manifests\nThen no object exposes Redis outside the cluster\n";
    let config = "systems: {shop: {features: a.feature, manifests: compose.yaml}}\n";
    let shop = Repository::of(&[
        ("compose.yaml", compose),
        ("a.feature", feature),
        ("redis-conformance.yaml", config),
    ]);
    shop.run("mutate shop --mutant open-port --mutant other-eviction-policy")
        .is(0, &["turns SHOP-6 red", "ignores or overrides the options"]);
}

#[test]
#[ignore = "slow: waits for failovers that do not come"]
fn a_failover_notices_the_mistakes_of_a_sentinel_set() {
    let feature = "Feature: Failover
@SHOP-7
Rule: A replica takes over
Scenario: the master stays away
Given Redis runs
Then every Redis refuses clients without the password
When the master is stopped
Then another Redis is master within 15 seconds
";
    let shop = Repository::of(&[
        ("a.feature", feature),
        ("redis-conformance.yaml", "systems: {shop: {features: a.feature, manifests: k8s}}\n"),
    ]);
    shop.shell(&format!(
        "cp -R '{}/fixtures/repositories/tick-while-master-returns-empty-ok' k8s",
        env!("CARGO_MANIFEST_DIR")
    ))
    .passes();
    let report = shop.run("mutate shop --mutant wrong-quorum --mutant no-failover --mutant no-password --format json").json();
    assert_eq!(
        pairs(&report["mistakes"], "mutant", "fate"),
        ["wrong-quorum killed", "no-failover killed", "no-password killed"],
        "{report:#}"
    );
}

#[rstest]
#[case::own("shop: {features: f.feature, manifests: k8s, exempt: {SHOP-1: only a cache}}", "shop")]
#[case::built_in("mcp: {exempt: {MCP-P5: only a cache}}", "mcp --guarantee MCP-P5 --format json")]
fn an_exempt_guarantee_is_named_and_not_mutated(#[case] system: &str, #[case] arguments: &str) {
    let shop = Repository::of(&[("k8s/redis.yaml", &unfixed_manifest())]);
    let feature = "Feature: F\n@SHOP-1\nRule: R\nScenario: s\nGiven Redis runs\nThen Redis is ready within 60 seconds\n";
    shop.write(&[
        ("redis-conformance.yaml", &format!("systems: {{{system}}}")),
        ("f.feature", feature),
    ]);
    shop.run(&format!("mutate {arguments}")).is(4, &["only a cache", "nothing ran"]);
}
