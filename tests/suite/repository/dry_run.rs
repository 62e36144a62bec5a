//! `verify --dry-run` names the mistakes in features, and starts nothing.

use super::definitions::shop;
use rstest::rstest;

const SERVICE: &str =
    "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}\n";

#[rstest]
#[case::own("shop", "dry run: no mistakes in 1 scenario and 1 draft; nothing was tested\n")]
#[case::built_in("mcp agentsmith aikernel", "dry run: no mistakes in ")]
#[case::a_path("k8s", "dry run: no mistakes in ")]
fn without_mistakes_there_is_one_line_and_no_evidence(#[case] names: &str, #[case] summary: &str) {
    let repository = shop(
        "Given Redis runs\nThen the basket \"a\" holds 1 items\n@SHOP-2 @draft\nRule: Backups",
    );
    repository.commit();
    let answer = repository.run(&format!("verify {names} --dry-run"));
    answer.is(0, &[summary]);
    assert_eq!(answer.stdout.lines().count(), 1, "{}", answer.stdout);
    assert_eq!(repository.shell("git status --short --ignored").stdout, "");
}

#[test]
fn every_mistake_is_named_with_its_line() {
    let repository = shop(
        r#"Given Redis "cache" runs
        When GET "/" is sent to the Service "web"
        And "PING" is sent to the master 1000000 times
        And the basket "a" is stord with 1 items
        And it is restocked 2 times
        Then the pod is called redis
        @SHOP-2
        Rule: Backups
          Section "Backups".
          Scenario: a variant
            Given Redis runs from the variant "smal"
            Then the pod is called redis"#,
    );
    let more = "Feature: F\n@step\nScenario: it is restocked <n> times\nWhen <n> lorries come\n@step\nScenario: unused\nThen all is well\n";
    repository
        .write(&[("features/more.feature", more), ("handbook.md", "# Handbook\n## Outages\n")]);
    let parts = [
        "features/more.feature:4: When 2 lorries come: this step is undefined",
        "  used at features/shop.feature:9: And it is restocked 2 times",
        "features/more.feature:7: Then all is well: this step is undefined",
        "features/shop.feature:5: Given Redis \"cache\" runs: the manifests have no Redis cache",
        "features/shop.feature:6: When GET \"/\" is sent to the Service \"web\": the manifests have no Service web",
        "features/shop.feature:7: And \"PING\"",
        "features/shop.feature:8: And the basket \"a\" is stord with 1 items: this step is undefined; did you mean `When the basket ",
        "features/shop.feature:12: SHOP-2 cites the section \"Backups\", which is not in handbook.md",
        "features/shop.feature:15: Given Redis runs from the variant \"smal\": there is no variant smal",
        "dry run: 8 mistakes in 2 scenarios",
    ];
    repository.run("verify shop --dry-run --document handbook.md").is(2, &parts);
}

#[rstest]
#[case::its_absence("Given the manifests\nThen the object \"Service/web\" is absent", 0)]
#[case::in_the_variant(
    "Given Redis runs from the variant \"web\"\nThen the object \"Service/web\" has \"a\" at \"/kind\"",
    0
)]
#[case::not_in_the_variant(
    "Given Redis runs from the variant \"web\"\nThen the object \"Service/api\" has \"a\" at \"/kind\"",
    2
)]
#[case::only_in_the_variant(
    "Given Redis runs\nThen the object \"Service/web\" has \"a\" at \"/kind\"",
    2
)]
#[case::from_a_runbook(
    "Given Redis runs\nWhen the runbook's \"deploy\" procedure is run\nAnd GET \"/\" is sent to the Service \"web\"\nThen the answer is a success",
    0
)]
#[case::a_wrong_form("Given Redis runs", 2)]
fn an_object_is_looked_for_in_the_manifests_of_its_scenario(
    #[case] steps: &str,
    #[case] exit: i32,
) {
    let repository = shop(steps);
    repository.write(&[
        ("k8s/kustomization.yaml", "resources: [redis.yaml]\n"),
        ("k8s/overlays/web/web.yaml", SERVICE),
    ]);
    repository
        .run("verify shop --dry-run")
        .is(exit, &[if exit == 0 { "no mistakes" } else { "features/shop.feature:" }]);
}

#[rstest]
#[case::substitution(r#"echo \"$(kubectl top pod)\""#, 2, "kubectl top is not supported")]
#[case::script("bash outer.sh", 2, "in outer.sh: in ./inner.sh: kubectl drain is not supported")]
#[case::subcommand("$REPOSITORY_ROOT/tool.sh status", 0, "a dry run cannot tell whether")]
#[case::unread("make drain", 0, "a dry run cannot tell how `make` calls kubectl")]
#[case::variable("kubectl $VERB", 0, "a dry run cannot tell which verb")]
fn a_hidden_call_of_kubectl_is_named_or_left_to_the_run(
    #[case] command: &str,
    #[case] exit: i32,
    #[case] expected: &str,
) {
    let repository = shop(&format!(
        "Given Redis runs\nWhen the command \"{command}\" is run on this machine\nThen the answer is a success"
    ));
    repository.write(&[
        ("outer.sh", "./inner.sh"),
        ("inner.sh", "kubectl drain a\n./outer.sh"),
        ("tool.sh", "case $1 in\ndrain) kubectl drain a ;;\nesac"),
    ]);
    repository.run("verify shop --dry-run").is(exit, &[expected]);
}

#[test]
fn a_dry_run_takes_the_reports_of_a_run_and_writes_none() {
    let repository = shop("Given the manifests\nThen the pod is called redis");
    repository.run("verify shop --dry-run --report json=a.json").is(0, &["a.json is not written"]);
    repository.shell("test ! -e a.json").passes();
}

#[rstest]
#[case::a_fault("image: 'redis:7', command: --apendonly yes", "predicted: compose.yaml:2")]
#[case::no_stand_in("image: bitnami/redis", "cannot be tested: compose.yaml:2")]
fn what_keeps_a_run_from_its_verdict_is_named(#[case] fields: &str, #[case] words: &str) {
    let repository =
        super::Repository::of(&[("compose.yaml", &format!("services:\n  redis: {{{fields}}}\n"))]);
    repository.run("verify compose.yaml --dry-run").is(0, &[words]);
}
