//! A repository whose config file gives its manifests to a built-in system.

use super::Repository;
use redis_conformance_testing::Finished;
use rstest::rstest;

const NODE_PORT: &str = "sed -i s/ClusterIP/NodePort/ base/redis/service.yaml";
const EMPTY_DIR: &str = "sed -i '/persistentVolumeClaim:/{N;s/persistentVolumeClaim:.*/emptyDir: {}/}' base/redis-service.yaml";
const LATE_ALERT: &str = "sed -i '0,/for: 5m/s//for: 50m/' base/monitoring/rules.yaml";
const WRONG_PORT: &str = "sed -i s/8001/8009/ REDIS_DATABASE_PATTERN.md";
const FAILING: &str = "echo false >ops/prepare.sh";
const NO_OVERLAYS: &str = "rm -r overlays";

/// Commits a copy of the examples after the edit `base`, and then the `change`. Both run in the
/// folder of the manifests.
fn repository(system: &str, base: &str, change: &str) -> Repository {
    let repository = Repository::of(&[(
        "redis-conformance.yaml",
        &format!("systems:\n  {system}: {{manifests: k8s/{system}}}\n"),
    )]);
    repository
        .shell(&format!("mkdir k8s && cp -R '{}/k8s/{system}' k8s", env!("CARGO_MANIFEST_DIR")))
        .passes();
    for edit in [base, change] {
        repository.shell(&format!("set -e; cd k8s/{system}\n{edit}")).passes();
        repository.commit();
    }
    repository
}

fn gate(system: &str, base: &str, change: &str, arguments: &str) -> Finished {
    repository(system, base, change).run(&format!("gate --base HEAD~ {arguments}"))
}

#[rstest]
#[case("verify")]
#[case("verify agentsmith")]
#[case("demo")]
#[case("mutate")]
#[case("gate --base HEAD~")]
fn each_command_takes_the_manifests_of_the_config_file(#[case] command: &str) {
    repository("agentsmith", "", NODE_PORT)
        .run(&format!("{command} --guarantee BUS-9"))
        .is(1, &["BUS-9", "NodePort"]);
}

#[rstest]
#[case::a_kustomization("kustomize-right", false)]
#[case::plain_files("plain-create-right", true)]
fn apply_k_gets_a_tick_only_with_a_kustomization(#[case] tree: &str, #[case] is_in_part: bool) {
    let tree = format!("{}/fixtures/trees/{tree}", env!("CARGO_MANIFEST_DIR"));
    let answer = Repository::of(&[])
        .run(&format!("verify agentsmith --guarantee BUS-13 --manifests '{tree}'"));
    answer.is(if is_in_part { 4 } else { 0 }, &[]);
    assert_eq!(answer.output.contains("apply -k was not tried"), is_in_part, "{}", answer.output);
}

#[test]
fn any_other_system_needs_features() {
    let repository =
        Repository::of(&[("redis-conformance.yaml", "systems:\n  shop: {manifests: .}\n")]);
    repository
        .run("verify")
        .is(2, &["redis-conformance.yaml:2", "missing field `features` in systems.shop", "mcp"]);
}

#[rstest]
#[case::by_name("agentsmith", 2, "`systems: {agentsmith: {manifests: k8s/agentsmith}}`")]
#[case::by_id("--guarantee BUS-9", 2, "examples of agentsmith with themselves")]
#[case::with_the_flag(
    "agentsmith --manifests k8s/agentsmith --guarantee BUS-9",
    1,
    "worse than before: BUS-9"
)]
fn the_examples_are_never_compared_with_themselves(
    #[case] arguments: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate("agentsmith", "rm ../../redis-conformance.yaml", NODE_PORT, arguments).is(exit, &[words]);
}

#[rstest]
#[case::plainly("k8s/mcp", "", WRONG_PORT, 1)]
#[case::with_a_new_file("k8s/mcp, with: extra.yaml", "", WRONG_PORT, 1)]
#[case::and_moves_it("k8s/moved", "", &format!("{WRONG_PORT}; mv ../mcp ../moved"), 1)]
#[case::but_not_to_an_old_violation("k8s/mcp, with: extra.yaml", WRONG_PORT, "", 0)]
fn the_change_that_declares_the_system_is_held_to_it(
    #[case] entry: &str,
    #[case] base: &str,
    #[case] edit: &str,
    #[case] exit: i32,
) {
    let change = format!(
        "echo 'systems: {{mcp: {{manifests: {entry}}}}}' >../../redis-conformance.yaml
         echo '{{apiVersion: v1, kind: ConfigMap, metadata: {{name: extra}}}}' >../../extra.yaml
         {edit}"
    );
    let base = format!("rm -r overlays ../../redis-conformance.yaml; {base}");
    gate("mcp", &base, &change, "--guarantee MCP-P9").is(exit, &["MCP-P9", "8009"]);
}

#[rstest]
#[case::of_one("agentsmith mcp --guarantee MCP-P2", 0, "as good as before")]
#[case::of_both("--guarantee BUS-9 --guarantee MCP-P2", 1, "worse than before: BUS-9")]
#[case::of_none("agentsmith mcp --guarantee BUS-99", 2, "has no guarantee BUS-99")]
fn a_selected_guarantee_need_not_be_in_every_system(
    #[case] arguments: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let examples = env!("CARGO_MANIFEST_DIR");
    let base = format!(
        "cp -R '{examples}/k8s/mcp' ..; rm -r ../*/overlays; echo '  mcp: {{manifests: k8s/mcp}}' >>../../redis-conformance.yaml"
    );
    gate(
        "agentsmith",
        &base,
        &format!("{NODE_PORT}; sed -i s/100m/150m/ ../mcp/base/redis-service.yaml"),
        arguments,
    )
    .is(exit, &[words]);
}

#[test]
fn a_change_cannot_take_the_system_out_of_the_config_file() {
    gate("agentsmith", "", "echo {} >../../redis-conformance.yaml", "--guarantee BUS-9")
        .is(4, &["BUS-9 is removed"]);
}

#[test]
fn fail_fast_ends_at_the_first_guarantee_and_names_the_rest() {
    let repository = repository("mcp", NO_OVERLAYS, EMPTY_DIR);
    let answer = repository.run("gate --base HEAD~ --fail-fast --report markdown=comment.md");
    answer.is(
        1,
        &[
            "worse than before: MCP-P2 (Redis mounts the claim, not an emptyDir, at its data directory)\n",
            "Not run, because of --fail-fast",
            "MCP-P5",
            "the events (default",
        ],
    );
    assert!(answer.stdout.lines().count() <= 40, "{}", answer.stdout);
    repository.shell("grep '^###' comment.md").is(0, &["MCP-P2 Redis mounts the claim"]);
}

#[test]
fn a_file_above_the_manifests_counts_if_a_scenario_reads_it() {
    let base = "rm -r overlays; mv REDIS_DATABASE_PATTERN.md ..";
    let answer =
        gate("mcp", base, "sed -i s/8001/8009/ ../REDIS_DATABASE_PATTERN.md", "--guarantee MCP-P9");
    answer.is(
        1,
        &["read by its scenarios: k8s/REDIS_DATABASE_PATTERN.md", "worse than before: MCP-P9"],
    );
}

#[rstest]
#[case::an_alert("aikernel", LATE_ALERT, "--fail-fast", 1, "worse than before: HA-17")]
#[case::an_edited_runbook(
    "mcp",
    "sed -i '/# runbook: restore/a exit 0' README.md",
    "--guarantee MCP-P14",
    4,
    "--trust-change"
)]
#[case::a_trusted_runbook(
    "mcp",
    "sed -i '/# runbook: restore/a exit 0' README.md",
    "--guarantee MCP-P14 --trust-change",
    1,
    "MCP-P14"
)]
#[case::a_runbook_without_its_mark(
    "mcp",
    "sed -i '/# runbook: restore/d' README.md",
    "--guarantee MCP-P14",
    4,
    "MCP-P14 is edited"
)]
#[case::a_runbook_that_edits_a_copy(
    "mcp",
    "sed -i s/100m/150m/ base/redis-service.yaml",
    "--guarantee MCP-P11",
    0,
    "as good as before"
)]
#[ignore = "slow: runs scenarios on both sides of each change"]
fn all_that_a_scenario_reads_counts(
    #[case] system: &str,
    #[case] change: &str,
    #[case] flags: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate(system, "", change, flags).is(exit, &[words]);
}

#[test]
fn the_env_file_of_an_overlay_is_tested_as_the_change_has_it() {
    gate("mcp", "", "echo password= >overlays/password/password.env", "mcp --guarantee MCP-S3")
        .is(1, &["worse than before: MCP-S3"]);
}

#[rstest]
#[case::beside_it("k8s/mcp/prepare.sh", "", 4, "alters k8s/mcp/prepare.sh")]
#[case::elsewhere("ops/prepare.sh", "", 4, "alters ops/prepare.sh")]
#[case::trusted("ops/prepare.sh", "--trust-change", 1, "worse than before: MCP-P14")]
fn a_script_of_the_runbook_counts(
    #[case] script: &str,
    #[case] flags: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let base = format!(
        "sed -i '/# runbook: restore/a sh {script}' README.md; cd ../..; mkdir ops; echo true >{script}"
    );
    gate(
        "mcp",
        &base,
        &format!("echo false >../../{script}"),
        &format!("--guarantee MCP-P14 {flags}"),
    )
    .is(exit, &[words]);
}

#[rstest]
#[case::by_make("make prepare", FAILING, 4, "alters ops/prepare.sh")]
#[case::by_a_pattern("for step in ops/p*; do sh $step; done", FAILING, 4, "alters ops/prepare.sh")]
#[case::by_another_script("sh ops/outer.sh", FAILING, 4, "alters ops/prepare.sh")]
#[case::its_mode("ops/prepare.sh", "chmod -x ops/prepare.sh", 4, "alters ops/prepare.sh")]
#[case::its_recipe("make prepare", "sed -i s/ops.prepare.sh/x/ Makefile", 4, "alters Makefile")]
#[case::its_recipe_in_json(
    "npm run prepare",
    "sed -i s/true/false/ package.json",
    4,
    "alters package.json"
)]
#[case::but_not_another_recipe(
    "make prepare",
    "sed -i s/ops.lint.sh/x/ Makefile",
    0,
    "nothing that Redis needs has changed"
)]
#[case::and_one_that_no_name_leads_to_is_not_green(
    "sh ops/outer.sh",
    "echo false >ops/lint.sh",
    0,
    "the base's version of ops/lint.sh"
)]
#[case::unless_it_calls_none(
    "true",
    "echo false >ops/lint.sh",
    0,
    "nothing that Redis needs has changed"
)]
fn a_script_that_the_runbook_reaches_counts(
    #[case] command: &str,
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let base = format!(
        r#"sed -i '/# runbook: restore/a {command}' README.md; cd ../..; mkdir ops; echo true | tee ops/lint.sh >ops/prepare.sh
          echo 'sh ops/prepare.sh' >ops/outer.sh; printf 'lint:\n\tsh ops/lint.sh\nprepare:\n\tsh ops/prepare.sh\n' >Makefile
          chmod +x ops/prepare.sh; printf '%s\n' {{ '"prepare": "true"' }} >package.json"#
    );
    gate("mcp", &base, &format!("cd ../..; {change}"), "--guarantee MCP-P14").is(exit, &[words]);
}

#[rstest]
#[case::its_subject(LATE_ALERT, 4, "no promtool in PATH")]
#[case::something_else(
    "sed -i s/250m/300m/ base/statefulset.yaml",
    0,
    "not tested, as before: HA-17"
)]
#[ignore = "slow: starts a Sentinel set on both sides of each change"]
fn without_promtool_only_an_edit_of_the_monitoring_is_stopped(
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let repository = repository("aikernel", NO_OVERLAYS, change);
    let tools = "mkdir ../bin; cp -ns /usr/local/bin/* ../bin; cp -ns /usr/bin/* ../bin; rm ../bin/promtool";
    repository
        .shell(&format!("{tools}; PATH=$PWD/../bin $PROGRAM gate --base HEAD~ --guarantee HA-17"))
        .is(exit, &[words]);
}
