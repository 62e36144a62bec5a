//! `cargo_test` as a team uses it. Under any other name, this program is the team's test program.
//!
//! The names of its tests, the tag `@variant` and the variable `REDIS_CONFORMANCE_SHARD` are in
//! the manual, so they keep working.

#[expect(dead_code, reason = "these tests start the program only through the library")]
#[path = "support/executable.rs"]
mod executable;
#[path = "team/manual.rs"]
mod manual;
#[path = "team/own_code.rs"]
mod own_code;

use libtest_mimic::{Arguments, Trial};
use redis_conformance_testing::{Finish as _, Finished};
use std::{
    env, fs,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, ExitCode},
};
use tempfile::TempDir;

const REDIS: &str = include_str!("../ci/bench/redis.yaml");
const CLAIM: &str = "persistentVolumeClaim: { claimName: data }";
/// The arguments that the team's program passes to `cargo_test`, separated by spaces.
const ARGUMENTS: &str = "TEAM_ARGUMENTS";
const SHARD: &str = "REDIS_CONFORMANCE_SHARD";
const SYSTEM: &str = "systems: {shop: {features: shop.feature, manifests: k8s}}\n";
const FEATURE: &str = r#"Feature: Shop
  @SHOP-1
  Rule: Baskets survive a restart
    Scenario: Redis is deleted
      Given Redis runs
      And clients have written keys
      When Redis is deleted
      Then no acknowledged writes are lost
    @variant
    Scenario: on a large cluster
      Given a cluster with 99 nodes
      Then the setting "appendonly" of each master is "yes"

  @SHOP-2
  Rule: Part of this needs a larger cluster
    Scenario: on any cluster
      Given Redis runs
      Then the setting "appendonly" of each master is "yes"
    Scenario: on a large one
      Given a cluster with 99 nodes
      And Redis runs
      Then the setting "appendonly" of each master is "yes"

  @SHOP-3
  Rule: Only a side check runs without a larger cluster
    Scenario: the image
      Given the manifests
      Then the field "/image" of the Redis container matches "redis*"
    Scenario: on a large one
      Given a cluster with 99 nodes
      And Redis runs
      Then the setting "appendonly" of each master is "yes"
"#;

macro_rules! trials {
    ($($(#[$condition:meta])* $($test:ident)::+),* $(,)?) => {
        vec![$($(#[$condition])* Trial::test(stringify!($($test)::+).replace(' ', ""), || {
            $($test)::+();
            Ok(())
        })),*]
    };
}

fn main() -> ExitCode {
    let name = env::args_os().next().unwrap_or_default();
    if name == own_code::PLAIN_TEST {
        return own_code::plain_test();
    }
    if env::var_os(manual::VARIABLE).is_some() {
        return manual::MAIN();
    }
    if !Path::new(&name)
        .file_name()
        .is_some_and(|name| name.as_encoded_bytes().starts_with(b"team-"))
    {
        let arguments = env::var(ARGUMENTS).unwrap_or_default();
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        return own_code::steps().cargo_test(&arguments);
    }
    let trials = trials![
        guarantees_and_events_are_listed_without_a_run,
        a_named_system_is_held_to_its_limits,
        a_named_system_is_held_to_its_use,
        a_filter_runs_only_its_test,
        the_flags_and_variables_of_libtest_are_taken,
        each_test_is_listed_in_exactly_one_shard,
        a_shard_runs_only_its_tests,
        the_events_of_a_system_get_its_values,
        a_built_in_system_gets_the_manifests_of_the_config_file,
        an_empty_dir_fails_with_its_line,
        no_name_becomes_a_command_of_the_runner,
        a_tolerated_loss_is_named,
        a_limit_of_the_target_is_never_a_pass,
        a_required_event_without_a_test_fails_the_run,
        a_run_that_cannot_start_fails_every_test,
        a_crate_without_redis_does_not_pass,
        manual::the_steps_pass_with_a_claim_and_fail_without,
        own_code::a_step_in_rust_holds_with_a_claim_and_fails_with_its_line_without,
        own_code::a_step_that_panics_ends_only_its_scenario_and_no_tick_is_unearned,
        own_code::a_step_that_hangs_ends_only_its_scenario,
        own_code::a_dry_run_and_the_list_of_steps_know_the_steps_in_rust,
        own_code::pytest_gets_the_addresses_and_the_login,
        own_code::a_repeated_command_finds_the_new_master,
        own_code::neither_a_dropped_fixture_nor_a_killed_test_leaves_anything,
        #[cfg(feature = "docker")]
        own_code::in_docker_steps_in_rust_run_and_commands_say_why_not,
        #[cfg(feature = "kind")]
        a_feature_adds_the_tests_of_its_target,
        #[cfg(feature = "kind")]
        a_missing_cluster_tool_is_named_before_any_test_runs,
    ];
    // An image is built for it.
    let slow = |trial: Trial| {
        if trial.name().contains("in_docker_") { trial.with_ignored_flag(true) } else { trial }
    };
    libtest_mimic::run(&Arguments::from_args(), trials.into_iter().map(slow).collect()).exit_code()
}

struct Team(TempDir);

impl Team {
    fn new(config: &str, redis: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        fs::create_dir(folder.path().join("k8s")).expect("a folder");
        for (file, text) in [
            ("redis-conformance.yaml", config),
            ("shop.feature", FEATURE),
            ("k8s/redis.yaml", redis),
        ] {
            fs::write(folder.path().join(file), text).expect("written");
        }
        Self(folder)
    }

    fn test(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env::current_exe().expect("this program"));
        command
            .arg0("redis-test")
            .args(arguments)
            .current_dir(self.0.path())
            .env_remove(SHARD)
            .env_remove("NEXTEST");
        command
    }
}

/// Asserts the exit code and parts of the output. Returns the output with single spaces.
#[track_caller]
fn expect(command: &mut Command, code: i32, parts: &[&str]) -> String {
    let answer = command.finish().on_one_line();
    assert!(answer.is_utf8);
    answer.is(code, parts);
    answer.output
}

fn guarantees_and_events_are_listed_without_a_run() {
    let team =
        Team::new(&format!("{SYSTEM}limits: {{k8s/redis.yaml: {{require: [power-cut]}}}}"), REDIS);
    let names = [
        "local::shop::SHOP-1: test",
        "local::k8s::pod-deleted: test",
        "local::k8s::power-cut: test",
    ];
    let list = expect(&mut team.test(&["--list", "local::"]), 0, &names);
    assert_eq!(list.matches(": test").count(), 4 + 8 + 1, "{list}");
    assert!(!team.0.path().join(".redis-conformance").exists());
}

fn a_named_system_is_held_to_its_limits() {
    let team = Team::new(&format!("{SYSTEM}limits: {{k8s: {{require: [pod-deleted]}}}}"), REDIS);
    let event = "local::k8s::pod-deleted: test";
    expect(team.test(&["--list"]).env(ARGUMENTS, "shop"), 0, &["local::shop::SHOP-1: test", event]);
    let list = expect(team.test(&["--list"]).env(ARGUMENTS, "shop --no-config-limits"), 0, &[]);
    assert!(!list.contains(event), "{list}");

    expect(
        team.test(&["local::shop::SHOP-1"]).env(ARGUMENTS, "shop --manifests k8s"),
        101,
        &["The run on local FAILED", "the limits of k8s"],
    );
}

fn a_named_system_is_held_to_its_use() {
    let team = Team::new(
        &format!("{SYSTEM}uses: {{redis: store}}"),
        &REDIS.replace(CLAIM, "emptyDir: {}"),
    );
    let feature = "Feature: Shop\n@SHOP-1\nRule: A\nScenario: the image\nGiven the manifests\n\
                   Then the field \"/image\" of the Redis container matches \"redis*\"\n";
    fs::write(team.0.path().join("shop.feature"), feature).expect("written");
    expect(
        team.test(&["local::"]).env(ARGUMENTS, "shop"),
        101,
        &["SHOP-1 ... ok", "The run on local FAILED", "data-on-temporary-volume"],
    );
}

fn the_events_of_a_system_get_its_values() {
    let team =
        Team::new("systems: {shop: {features: shop.feature, manifests: k8s, set: cache=true}}", "");
    let (chart, template) = (
        team.0.path().join("k8s"),
        format!("{{{{- if .Values.cache }}}}\n{REDIS}\n{{{{- end }}}}"),
    );
    fs::create_dir(chart.join("templates")).expect("a folder");
    fs::write(chart.join("Chart.yaml"), "apiVersion: v2\nname: shop\nversion: 1.0.0\n")
        .expect("written");
    fs::write(chart.join("templates/redis.yaml"), template).expect("written");
    for name in ["local::shop::SHOP-1", "local::k8s::pod-deleted"] {
        expect(&mut team.test(&[name]), 0, &["1 passed; 0 failed"]);
    }
}

fn a_built_in_system_gets_the_manifests_of_the_config_file() {
    let team = Team::new("systems: {mcp: {manifests: k8s}}", &REDIS.replace(CLAIM, "emptyDir: {}"));
    expect(
        &mut team.test(&["--exact", "local::mcp::MCP-P2"]),
        101,
        &["k8s/redis.yaml", "0 passed; 1 failed"],
    );
}

fn no_name_becomes_a_command_of_the_runner() {
    let name = r#"{ name: "a\n::error::b ##[error]c", namespace: shop }"#;
    let team = Team::new(SYSTEM, &REDIS.replacen("{ name: redis, namespace: shop }", name, 1));
    let Finished { output: printed, is_utf8, .. } =
        team.test(&["--exact", "local::shop::SHOP-1", "--nocapture"]).finish();
    assert!(is_utf8);
    let has_command = printed.lines().any(|line| line.trim_start().starts_with("::"));
    assert!(printed.contains("error::b") && !has_command && !printed.contains("##["), "{printed}");
}

fn a_filter_runs_only_its_test() {
    let team =
        Team::new(&format!("{SYSTEM}limits: {{k8s: {{require: [pod-deleted, rollout]}}}}"), REDIS);
    for name in ["local::shop::SHOP-1", "local::k8s::pod-deleted"] {
        expect(&mut team.test(&[name, "--nocapture"]), 0, &[": 1 scenario,", "1 passed; 0 failed"]);
    }
}

fn the_flags_and_variables_of_libtest_are_taken() {
    let team = Team::new(SYSTEM, REDIS);
    let arguments = ["--no-capture", "local::shop::SHOP-1", "local::k8s::pod-deleted"];
    expect(
        team.test(&arguments).env("RUST_TEST_THREADS", "1"),
        0,
        &["lowers --jobs on local", ": 2 scenarios,", "2 passed; 0 failed"],
    );
    expect(team.test(&arguments).env("RUST_TEST_THREADS", "many"), 2, &["invalid value 'many'"]);
}

fn each_test_is_listed_in_exactly_one_shard() {
    let team = Team::new(SYSTEM, REDIS);
    let listed = |shard: &str, filter: &str| -> Vec<String> {
        let list = expect(team.test(&["--list", filter]).env(SHARD, shard), 0, &[]);
        list.split_terminator(": test").map(|name| name.trim().to_owned()).collect()
    };
    let shards = ["1/3", "2/3", "3/3"].map(|shard| listed(shard, "::"));
    let (mut all, mut together) = (listed("", "::"), shards.concat());
    all.sort();
    together.sort();
    assert_eq!(together, all);
    assert!(shards.iter().all(|names| !names.is_empty()), "{shards:?}");
    let of_events: Vec<String> =
        shards[1].iter().filter(|name| name.contains("::k8s::")).cloned().collect();
    assert_eq!(listed("2/3", "::k8s::"), of_events, "a filter moves no test");
    expect(
        team.test(&["--list"]).env(SHARD, "4/3"),
        2,
        &["REDIS_CONFORMANCE_SHARD is \"4/3\": expected K/N"],
    );
}

fn a_shard_runs_only_its_tests() {
    let team = Team::new("limits: {k8s: {require: [pod-deleted, rollout]}}", REDIS);
    let name = "local::k8s::pod-deleted";
    let outputs = ["1/2", "2/2"].map(|shard| {
        expect(team.test(&[name]).env(SHARD, shard), 0, &[&format!("this is shard {shard}")])
    });
    assert_eq!(outputs.iter().filter(|text| text.contains("1 passed")).count(), 1, "{outputs:?}");
    expect(team.test(&[]).env(SHARD, "99/99"), 0, &["running 0 tests"]);
}

fn an_empty_dir_fails_with_its_line() {
    let team = Team::new(
        &format!("{SYSTEM}limits: {{k8s: {{require: [pod-deleted]}}}}"),
        &REDIS.replace(CLAIM, "emptyDir: {}"),
    );
    let line = format!(
        "k8s/redis.yaml:{}:",
        REDIS.lines().position(|line| line.contains(CLAIM)).expect("a claim") + 1
    );
    for name in ["local::shop::SHOP-1", "local::k8s::pod-deleted"] {
        expect(
            &mut team.test(&[name]),
            101,
            &[&format!("{name} ... FAILED"), "data-on-temporary-volume", &line],
        );
    }
}

fn a_tolerated_loss_is_named() {
    let team = Team::new(
        "uses: {redis: cache}",
        &REDIS
            .replace(CLAIM, "emptyDir: {}")
            .replace("--appendonly, \"yes\"", "--maxmemory, 9mb, --maxmemory-policy, allkeys-lru"),
    );
    expect(
        &mut team.test(&["local::.::pod-deleted"]),
        0,
        &["1 passed", "local::.::pod-deleted: writes are lost"],
    );
}

fn a_limit_of_the_target_is_never_a_pass() {
    let parts = [
        "SHOP-1 ... ok",
        "SHOP-1::variants ... ignored (1 of 1",
        "SHOP-2 ... ignored (1 of 2 scenarios not tested: 99",
        "SHOP-3 ... FAILED",
    ];
    let text = expect(
        &mut Team::new(SYSTEM, REDIS).test(&["local::shop", "--include-ignored"]),
        101,
        &parts,
    );
    assert!(!text.contains("violated"), "{text}");
    expect(
        &mut Team::new(SYSTEM, REDIS).test(&["local::shop::SHOP-2"]),
        0,
        &[parts[2], "0 passed; 0 failed; 1 ignored"],
    );
    let in_nextest = ["incomplete: 1 of 2 scenarios not tested", "Nothing was violated"];
    expect(
        Team::new(SYSTEM, REDIS).test(&["--exact", "local::shop::SHOP-2"]).env("NEXTEST", "1"),
        101,
        &in_nextest,
    );
}

fn a_required_event_without_a_test_fails_the_run() {
    let team = Team::new("limits: {k8s: {require: [failover]}}", REDIS);
    expect(
        &mut team.test(&["local::k8s::pod-deleted"]),
        101,
        &["The run on local FAILED", "not tested: failover"],
    );
}

fn a_run_that_cannot_start_fails_every_test() {
    let team = Team::new(SYSTEM, REDIS);
    fs::write(team.0.path().join(".redis-conformance"), "").expect("written");
    expect(
        &mut team.test(&["local::shop"]),
        101,
        &["0 passed; 3 failed", "not tested", "error: ", ".redis-conformance"],
    );
}

fn a_crate_without_redis_does_not_pass() {
    expect(
        &mut Team::new("", "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}").test(&[]),
        4,
        &["no Redis"],
    );
}

#[cfg(feature = "kind")]
fn a_feature_adds_the_tests_of_its_target() {
    let team = Team::new(SYSTEM, REDIS);
    expect(
        &mut team.test(&["--list"]),
        0,
        &["kind::shop::SHOP-2: test", "kind::k8s::node-lost: test"],
    );
    assert_eq!(
        expect(&mut team.test(&["--list", "--ignored", "kind::"]), 0, &[]),
        "kind::shop::SHOP-1::variants: test"
    );
}

#[cfg(feature = "kind")]
fn a_missing_cluster_tool_is_named_before_any_test_runs() {
    let team = Team::new(SYSTEM, REDIS);
    let text = expect(
        team.test(&["--skip", "docker::"]).env("PATH", team.0.path()),
        3,
        &["kind is not installed", "--skip kind::"],
    );
    assert!(!text.contains("running"), "{text}");
}
