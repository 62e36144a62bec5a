//! A violation is an answer that points into the user's document, and a known build error hides
//! nothing.

use super::Repository;
use rstest::rstest;
use serde_json::json;

/// The system of `fixtures/documents`, after a command that changes it.
fn till(change: &str) -> Repository {
    let repository = Repository::of(&[]);
    repository
        .shell(&format!("cp '{}'/fixtures/documents/* . && {change}", env!("CARGO_MANIFEST_DIR")))
        .passes();
    repository
}

#[test]
fn a_violation_has_its_section_its_line_and_its_change_in_every_format() {
    let (repository, formats) =
        (till("true"), ["text", "html", "junit", "github", "gitlab", "sarif"]);
    let reports = formats.map(|format| format!(" --report {format}={format}")).concat();
    let rows = [
        "document  \"Running the till\", section \"Size\" (till.md:7)",
        r#"expected  the field "/resources/requests/memory""#,
        "seen   ",
        "manifest  redis.yaml:15",
    ];
    repository.run(&format!("verify till{reports}")).is(1, &rows);
    for format in formats {
        let fix = if format == "html" {
            "memory</code> of Deployment till/redis to <code>128Mi</code>"
        } else {
            "resources.requests.memory` of Deployment till/redis to `128Mi`"
        };
        repository
            .shell(&format!("cat {format} && ! grep made-up {format}"))
            .is(0, &["till.md:7", fix]);
    }
}

#[test]
fn a_missing_object_has_the_line_of_redis_in_the_json_report_too() {
    let tree = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/trees/mcp-wrong-claim-template");
    let answer = Repository::of(&[])
        .run(&format!("verify mcp --manifests {tree} --guarantee MCP-P1 --format json"));
    answer.is(1, &["there is no object mcp/PersistentVolumeClaim/redis-data-pvc"]);
    // Redis mounts the claim template of that name, so it would not use a new claim.
    assert!(!answer.output.contains("Add the object"), "{}", answer.output);
    let report = answer.json();
    assert_eq!(report["guarantees"][0]["scenarios"][0]["manifests"][0]["line"], 32, "{report:#}");
}

#[rstest]
#[case::committed("true", Some(false))]
#[case::other_files_changed("echo more >> till.md; touch notes.yaml", Some(false))]
#[case::edited("echo '# more' >> k8s/redis.yaml", Some(true))]
#[case::staged("echo '# more' >> k8s/redis.yaml; git add -A", Some(true))]
#[case::added("sed s/first/second/ k8s/first.yaml > k8s/second.yaml", Some(true))]
#[case::deleted("rm k8s/first.yaml", Some(true))]
#[case::with_a_filter(
    "echo '* filter=a' > .git/info/attributes; git config filter.a.clean 'echo other'; touch -d 2001-01-01 k8s/*",
    Some(false)
)]
#[case::untracked("git rm -qr --cached k8s; git commit -qm untrack", None)]
#[case::outside_git("rm -rf .git", None)]
fn the_page_names_the_commit_of_the_manifests(
    #[case] change: &str,
    #[case] has_changes: Option<bool>,
) {
    let repository =
        till("mkdir k8s && mv redis.yaml k8s && sed -i s/redis.yaml/k8s/ redis-conformance.yaml");
    repository.write(&[(
        "k8s/first.yaml",
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: first}}\n",
    )]);
    repository.commit();
    let commit = repository.shell("git rev-parse HEAD").stdout;
    repository.shell(change).passes();
    let page = repository.run("verify till --guarantee TILL-1 --format html");
    page.is(0, &[">Running the till</a>"]);
    let shown = page
        .stdout
        .contains("<dt>Revision")
        .then(|| page.stdout.contains("with uncommitted changes"));
    assert_eq!((shown, page.stdout.contains(commit.trim())), (has_changes, has_changes.is_some()));
}

#[rstest]
#[case::unselected("true", 0, "till.md: 5 sections, 1 without a guarantee")]
#[case::renumbered_and_retitled(
    "sed -i 's/1. Access/7) access/; s/Running/Using/' till.md",
    0,
    "✓ TILL-1"
)]
#[case::gone(
    "sed -i s/Access/Network/ till.md",
    0,
    "warning[section-not-found]: Section not found\n    TILL-1"
)]
#[case::repeated("echo '## 4. Access' >> till.md", 0, "repeated 2 times: till.md:3, till.md:26")]
#[case::missing("rm till.md", 2, "till.md does not exist")]
#[case::large("truncate -s 10M till.md", 2, "till.md is too large")]
#[case::empty(": > till.md", 2, "till.md has no heading")]
#[case::binary(r"printf '\xff' >> till.md", 2, "is not UTF-8 text: save the file as UTF-8")]
#[case::unknown_system(
    "echo '  tilt: {documents: [till.md]}' >> redis-conformance.yaml",
    2,
    "systems.tilt"
)]
fn a_changed_document_gets_a_clear_message(
    #[case] change: &str,
    #[case] exit: i32,
    #[case] message: &str,
) {
    till(change).run("verify till --guarantee TILL-1").is(exit, &[message]);
}

#[rstest]
#[case::flag("true", " --document till.md")]
#[case::config("echo '  agentsmith: {documents: [till.md]}' >> redis-conformance.yaml", "")]
fn a_built_in_system_takes_a_document(#[case] change: &str, #[case] flag: &str) {
    let repository = till(&format!("{change} && sed -i 's/Access/Redis Service/' till.md"));
    let report = repository
        .run(&format!(
            "verify agentsmith --manifests redis.yaml --guarantee BUS-9 --format json{flag}"
        ))
        .json();
    assert_eq!(
        report["documents"][0]["sections"][1]["guarantees"],
        json!(["BUS-9", "BUS-10"]),
        "{report:#}"
    );
}

/// A misspelt setting, and a Secret that is both a file and generated.
fn with_secret_twice(change: &str) -> Repository {
    let repository = till(
        "mkdir base && sed 's/--requirepass/--requirepas/' redis.yaml > base/redis.yaml && mv redis.yaml healthy.txt",
    );
    repository.write(&[
        ("base/kustomization.yaml", "resources: [redis.yaml, login.yaml]\nsecretGenerator:\n- name: login\n  literals: [a=b]\n"),
        ("base/login.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: login}}\n"),
        ("redis-conformance.yaml", "systems: {till: {features: till.feature, manifests: base}}\n"),
    ]);
    repository.shell(change).passes();
    repository.commit();
    repository
}

#[rstest]
#[case::same_namespace("true", "base/kustomization.yaml:3")]
#[case::moved(
    "echo 'namespace: till' >> base/kustomization.yaml; sed -i 's/login/&, namespace: till/' base/login.yaml",
    "`namespace: till`"
)]
#[case::below_an_overlay(
    "mkdir prod; echo 'resources: [../base]' > prod/kustomization.yaml",
    "base/kustomization.yaml:3"
)]
#[case::beside_another_deployment(
    "mkdir other; cp healthy.txt other/redis.yaml",
    "base/kustomization.yaml:3"
)]
#[case::with_a_tab(r"sed -i 's/^ *image/\timage/' base/redis.yaml", "Indent the line by 10 spaces")]
#[case::only_a_tab(
    r"sed -i 's/^ *image/\timage/' base/redis.yaml; rm base/kustomization.yaml",
    "base/redis.yaml:12"
)]
fn check_goes_on_with_a_repaired_copy(#[case] change: &str, #[case] message: &str) {
    let repository = with_secret_twice(change);
    let parts = [
        "error[manifests-do-not-start]",
        "repaired copy",
        message,
        "misspelt-setting",
        "--> base/redis.yaml:13",
    ];
    repository.run("check .").is(1, &parts);
    repository.shell("git diff --quiet").passes();
}

#[rstest]
#[case::system("verify till --guarantee TILL-1", "⚠ TILL-1")]
#[case::path("verify base --event container-terminated", "container terminated")]
#[case::junit("verify till --guarantee TILL-1 --format junit", "<failure")]
#[case::github(
    "verify till --guarantee TILL-1 --format github",
    "::error file=base/kustomization.yaml,line=3"
)]
fn verify_fails_although_the_repaired_copy_passes(#[case] command: &str, #[case] message: &str) {
    with_secret_twice("cp healthy.txt base/redis.yaml")
        .run(command)
        .is(1, &["repaired copy", message]);
}

#[test]
fn the_guarantee_that_it_deploys_is_violated_by_a_repaired_build_error() {
    with_secret_twice("sed -i 's/@TILL-1/& @deploys/' till.feature")
        .run("verify till --guarantee TILL-1")
        .is(1, &["✗ TILL-1"]);
}

#[test]
fn the_gate_fails_a_change_that_only_builds_after_a_repair() {
    let repository = with_secret_twice("sed -i 's/login/other/' base/login.yaml");
    repository.shell("sed -i 's/other/login/' base/login.yaml").passes();
    repository.commit();
    repository.run("gate till --base HEAD~1 --guarantee TILL-1").is(1, &["does not build"]);
}

#[test]
fn without_an_append_only_file_its_rewrite_is_not_tested() {
    let steps = "s/the manifests/Redis runs/; s/no object .*/the append-only file is rewritten and shrinks/";
    let answer =
        till(&format!("sed -i '{steps}' till.feature")).run("verify till --guarantee TILL-1");
    answer.is(4, &["the append-only file is off"]);
    assert!(!answer.output.contains("redis_version"), "{}", answer.output);
}

#[rstest]
#[case::not_an_overlap("mcp", "pod-keeps-its-data-in-an-emptydir", "data-on-temporary-volume")]
#[case::nor_with_streams("agentsmith", "claim-without-append-only-file", "persistence-off")]
#[case::a_probe_of_the_quorum(
    "aikernel",
    "alone-with-a-quorum-of-two",
    "sentinel-quorum-unreachable"
)]
#[ignore = "slow: waits for a rollout or a probe"]
fn a_mutant_is_reported_with_its_own_cause(
    #[case] system: &str,
    #[case] mutant: &str,
    #[case] rule: &str,
) {
    let report = Repository::of(&[])
        .run(&format!("mutate {system} --mutant {mutant} --baseline skip --format json"))
        .json();
    assert_eq!(report["mutants"][0]["finding"]["id"], rule, "{report:#}");
}
