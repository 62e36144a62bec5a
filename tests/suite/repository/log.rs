//! What commands print is safe in the log of a CI job, and can be pasted into a shell.

use super::Repository;
use redis_conformance_testing::Finished;
use rstest::rstest;

const REDIS: &str = include_str!("../../../ci/bench/redis.yaml");
const NAME: &str = "redis\n::error::a ##[error]b ##vso[c]";
const COMPOSE: &str = "services: {redis: {image: 'redis:7'}}\n";

fn service(name: &str) -> String {
    format!(
        "{REDIS}---\napiVersion: v1\nkind: Service\nmetadata: {{namespace: shop, name: {name:?}}}\n\
         spec: {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}\n"
    )
}

/// A folder and an object in it have commands in their names.
fn with_commands_in_names() -> Repository {
    Repository::of(&[(&format!("{NAME}/redis.yaml"), &service(NAME))])
}

#[track_caller]
fn assert_no_command(answer: &Finished) {
    let output = &answer.output;
    assert!(output.contains("error::a"), "the name is not shown: {output}");
    let has_command = output.lines().any(|line| line.trim_start().starts_with("::error::"));
    assert!(!has_command && !output.contains("##[") && !output.contains("##vso["), "{output}");
}

#[rstest]
#[case::list("list redis*")]
#[case::init("init redis*")]
#[case::verify("verify --event pod-deleted")]
#[case::fix("fix --event pod-deleted")]
#[case::a_refused_argument("verify --target redis*")]
#[case::a_refused_path("check absent/\"$(echo redis*)\"")]
#[case::a_report_on_standard_error("check --format json --report text=/dev/stderr")]
fn no_name_becomes_a_command(#[case] command: &str) {
    assert_no_command(&with_commands_in_names().run(command));
}

#[rstest]
fn no_format_prints_a_name_as_a_command(
    #[values("text", "json", "junit", "html", "github", "gitlab", "sarif")] format: &str,
) {
    let check = format!("check --format {format} --report {format}=/dev/stdout");
    assert_no_command(&with_commands_in_names().run(&check));
}

#[test]
fn json_keeps_such_a_name_and_annotations_stay_commands() {
    let repository = with_commands_in_names();
    let listed = repository.run("list redis* --format json").json();
    let path = listed["deployments"][0]["path"].as_str().expect("a path");
    assert!(path.contains(NAME), "{path}");
    repository.run("check --report github=/dev/stdout").is(1, &["\n::error file="]);
}

#[rstest]
#[case::check("check -- -prod", "verify ./-prod")]
#[case::list("list -- -prod", "verify ./-prod")]
#[case::init("init -- -prod", "verify ./-prod")]
#[case::values("check --values=-a.yaml", "--values ./-a.yaml")]
#[case::gate("gate --base HEAD --format markdown -- -prod", "--base HEAD ./-prod")]
#[case::verify("verify --event container-killed --format html -- -prod", "verify ./-prod")]
fn a_suggested_path_is_no_flag(#[case] command: &str, #[case] expected: &str) {
    let repository = Repository::of(&[("-prod/compose.yaml", COMPOSE), ("-a.yaml", "a: 1\n")]);
    repository.commit();
    let output = repository.run(command).output;
    assert!(output.contains(expected) && !output.contains("verify -prod"), "{output}");
}

#[test]
fn the_annotation_of_a_blocked_guarantee_names_a_file() {
    let feature = "Feature: Shop\n@SHOP-1\nRule: It holds\nScenario: it is tried\n\
                   Given Redis runs\nThen Redis answers \"PING\" with \"PONG\"\n";
    let repository = Repository::of(&[
        ("k8s/redis.yaml", REDIS),
        ("shop.feature", feature),
        ("redis-conformance.yaml", "systems: {shop: {features: shop.feature, manifests: k8s}}\n"),
    ]);
    repository.commit();
    repository.write(&[("k8s/redis.yaml", &service("Redis_2"))]);
    repository.commit();

    let answer = repository.run("gate shop --base HEAD~1 --guarantee SHOP-1 --format github");
    answer.is(1, &["::error file=k8s/redis.yaml,"]);
    assert!(!answer.output.contains("file=shop,"), "{}", answer.output);
}
