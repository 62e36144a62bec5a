//! `gate` tests a change to the application, and never passes one that could not run.

use super::Repository;
use redis_conformance_testing::Finished;
use rstest::rstest;

const COMPOSE: &str = "services:
  redis: {image: 'redis:7'}
  web: {image: 'registry.example/web:1', environment: [REDIS_HOST=redis], stop_grace_period: 1s}
";
const FEATURE: &str = r#"Feature: Shop
@SHOP-1
Rule: It greets
Scenario: it starts
Given Redis runs
Then the log of the workload "web" contains "says" within 60 seconds
And the log of the workload "web" contains "hello"
"#;
const CONFIG: &str = "systems: {shop: {features: shop.feature, manifests: compose.yaml}}
images: {registry.example/web: app/start}
";
/// It leaves a file in the place of `TRACE` if it runs outside a pod.
const PROGRAM: &str = r#"#!/bin/sh
touch TRACE
echo "says $(cat "$(dirname "$(readlink -f "$0")")/word")"
exec sleep 99
"#;
const SHELL_STEP: &str = r#"printf '%s\n' @SHOP-2 'Rule: It answers' 'Scenario: it is asked' 'Given Redis runs' \
'When the command "echo 1" is run on this machine' 'Then the answer is 1' >>shop.feature"#;
const GATE: &str = "gate --base HEAD~ --guarantee SHOP-1";

/// Commits what `base` makes of the shop, and then the `change`.
fn history(base: &str, change: &str) -> Repository {
    let repository = Repository::of(&[
        ("compose.yaml", COMPOSE),
        ("shop.feature", FEATURE),
        ("redis-conformance.yaml", CONFIG),
        ("app/word", "hello\n"),
    ]);
    let trace = repository.root().join("trace");
    repository.write(&[("app/start", &PROGRAM.replace("TRACE", &trace.display().to_string()))]);
    for script in [base, change] {
        repository.shell(&format!("set -e; chmod +x app/start\n{script}")).passes();
        repository.commit();
    }
    repository
}

fn gate(base: &str, change: &str) -> Finished {
    let repository = history(base, change);
    let answer = repository.run(GATE);
    assert!(!repository.root().join("trace").exists(), "{}", answer.output);
    answer.on_one_line()
}

#[rstest]
#[case::the_program("", "sed -i 's/cat/wc -l/' app/start", 1, "worse than before: SHOP-1")]
#[case::a_file_beside_it("", "echo bye >app/word", 1, "read by its scenarios: app/word")]
#[case::beside_shell_steps(SHELL_STEP, "echo bye >app/word", 1, "worse than before: SHOP-1")]
#[case::without_harm("", "echo hello again >app/word", 0, "nothing got worse")]
#[case::its_readme("", "echo Shop >app/README.md", 0, "nothing that Redis needs has changed")]
#[case::another_folder("", "echo 1 >count", 0, "nothing that Redis needs has changed")]
#[case::a_new_entry("sed -i 's/^images/#&/' redis-*", "sed -i 's/^#//' redis-*", 0, "→ holds")]
fn the_program_of_the_change_runs_in_its_pod(
    #[case] base: &str,
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate(base, change).is(exit, &[words]);
}

#[test]
fn a_cached_verdict_is_not_used_for_another_version_of_the_program() {
    let repository = history("", "echo hello again >app/word");
    repository.run(GATE).passes();
    repository.write(&[("app/word", "bye\n")]);
    repository.commit();
    repository.run(GATE).is(1, &["worse than before: SHOP-1"]);
}

#[rstest]
#[case::a_server(
    "printf '#!/bin/sh\\n' >app/redis-server; chmod +x app/*; sed -i s/start/redis-server/ redis-*",
    "cp app/start app/redis-server"
)]
#[case::a_virtual_environment(
    "mkdir ../env; touch ../env/pyvenv.cfg",
    r##"sed -i "1c #!$(realpath ../env)/bin/python" app/start"##
)]
#[case::a_program_of_this_machine("", "sed -i s,app/start,/bin/sleep, redis-*")]
fn a_program_that_reaches_beyond_its_pod_needs_trust(#[case] base: &str, #[case] change: &str) {
    gate(base, change).is(4, &["was not used", "--trust-change"]);
}

const WITHOUT_PROGRAM: &str = "sed -i /^images/d redis-*";
const WITH_MANUAL: &str = "sed -i /^images/d redis-*
echo '  manual: {image: registry.example/manual:1}' >>compose.yaml";
const WITH_WORKER: &str = "sed -i /^images/d redis-*
echo '  worker: {image: registry.example/worker:1, environment: [REDIS_HOST=redis]}' >>compose.yaml";

#[rstest]
#[case::its_tag(WITHOUT_PROGRAM, "s/web:1/web:2/", 4, "the change edits what it checks")]
#[case::its_name(WITHOUT_PROGRAM, "s/web:1/site:1/", 4, "the change edits what it checks")]
#[case::of_a_worker(WITH_WORKER, "s/worker:1/worker:2/", 4, "the change edits what it checks")]
#[case::of_a_workload_under_start(
    &format!("{WITH_MANUAL}; sed -i 's/compose.yaml/&, start: [web, manual]/' redis-*"),
    "s/manual:1/manual:2/",
    4,
    "the change edits what it checks"
)]
#[case::but_not_of_an_unrelated_service(
    WITH_MANUAL,
    "s/manual:1/manual:2/",
    0,
    "as before: SHOP-1"
)]
#[case::but_no_other_edit(WITHOUT_PROGRAM, "s/1s/2s/", 0, "not tested, as before: SHOP-1")]
fn a_new_image_that_cannot_run_does_not_pass(
    #[case] base: &str,
    #[case] edit: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate(base, &format!("sed -i {edit} compose.yaml")).is(exit, &[words]);
}

#[test]
fn a_new_rule_whose_image_is_missing_does_not_pass() {
    let rule = r#"printf '%s\n' @SHOP-2 'Rule: It runs' 'Scenario: it is ready' 'Given Redis runs' \
'Then the workload "web" is ready' >>shop.feature"#;
    history(WITHOUT_PROGRAM, rule).run("gate --base HEAD~").is(4, &["SHOP-2"]);
}

#[rstest]
#[case::of_redis("s/redis:7/redis:7.0/", 4, "the change edits what it checks")]
#[case::of_another_service("s/1s/2s/", 0, "not tested, as before: SHOP-2")]
fn without_a_uid_range_only_an_edit_of_what_is_checked_is_stopped(
    #[case] edit: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let rule = r"printf '%s\n' @SHOP-2 'Rule: It returns' 'Scenario: it is killed' \
'Given runAsUser is enforced' 'And Redis runs' 'When Redis is killed' \
'Then Redis is ready within 60 seconds' >>shop.feature";
    let as_user = "unshare --map-user 54321 --map-group 54321";
    history(rule, &format!("sed -i {edit} compose.yaml"))
        .shell(&format!("{as_user} redis-conformance gate --base HEAD~ --guarantee SHOP-2"))
        .on_one_line()
        .is(exit, &[words]);
}

const FLUX_KUSTOMIZATION: &str = "apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps}
spec: {sourceRef: {kind: GitRepository, name: shop}, path: ./k8s, targetNamespace: shop}
";

#[rstest]
#[case::a_kustomization(&[])]
#[case::a_release(&[("flux/apps.yaml", FLUX_KUSTOMIZATION)])]
fn a_program_is_tested_without_a_system(#[case] declarations: &[(&str, &str)]) {
    let pod =
        "{apiVersion: v1, kind: Pod, metadata: {name: jobs}, spec: {containers: [{name: redis,
  image: 'bitnamilegacy/redis:7.2', args: [--appendonly, 'yes', --appendfsync, always],
  volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: data, emptyDir: {}}]}}\n";
    let program = "#!/bin/sh\ncd /data\nexec redis-server --protected-mode no \"$@\"\n";
    let repository = Repository::of(&[
        ("k8s/kustomization.yaml", "resources: [pod.yaml]\n"),
        ("k8s/pod.yaml", pod),
        ("redis-conformance.yaml", "images: {'bitnamilegacy/redis:*': tools/start}\n"),
        ("tools/start", program),
    ]);
    repository.write(declarations);
    for script in ["chmod +x tools/start", "sed -i '$s/$/ --appendonly no/' tools/start"] {
        repository.shell(script).passes();
        repository.commit();
    }
    repository.run("gate --base HEAD~ --event container-killed").is(1, &["LOSES writes"]);
}

#[test]
fn an_installed_program_does_not_test_the_code_of_a_built_service() {
    let base = r#"sed -i "s,image: 'registry.example/web:1',build: app," compose.yaml
echo 'FROM scratch' >app/Dockerfile; sed -i 's,registry.example/web: app/start,web: sleep,' redis-*"#;
    gate(base, "echo bye >app/word").is(4, &["the change to app/word was not tested"]);
}

#[rstest]
#[case::copied("COPY ./app /app", "app/word", 4)]
#[case::not_copied("COPY ./app /app", "LICENSE", 0)]
#[case::copied_with_all("COPY . .", "LICENSE", 4)]
#[case::ignored("COPY . .", "Jenkinsfile", 0)]
fn only_the_files_of_a_built_image_count(
    #[case] copy: &str,
    #[case] file: &str,
    #[case] exit: i32,
) {
    let base = format!(
        r#"{WITHOUT_PROGRAM}; sed -i "s,image: 'registry.example/web:1',build: .," compose.yaml
printf 'FROM scratch\n{copy}\n' >Dockerfile; echo Jenkinsfile >.dockerignore"#
    );
    gate(&base, &format!("echo edited >{file}")).is(exit, &[]);
}

#[test]
fn code_that_is_mounted_into_a_built_service_counts_although_it_is_not_copied() {
    let base = r#"sed -i /^images/d redis-*
sed -i "s|image: 'registry.example/web:1'|build: ., volumes: ['.:/srv']|" compose.yaml
touch requirements.txt; printf 'FROM scratch\nCOPY requirements.txt .\n' >Dockerfile"#;
    gate(base, "echo bye >app/word").is(4, &["the change to app/word was not tested"]);
}

#[test]
fn a_scenario_that_needs_old_manifests_stops_no_edit_of_redis() {
    let rule = r#"printf '%s\n' @SHOP-2 'Rule: It is upgraded' 'Scenario: its data stays' \
'Given Redis runs with only what it needs' 'When "upgrade" happens to it' \
'Then no acknowledged writes are lost' >>shop.feature"#;
    history(rule, "sed -i s/redis:7/redis:7.0/ compose.yaml")
        .run("gate --base HEAD~ --guarantee SHOP-2")
        .is(0, &["not tested, as before: SHOP-2"]);
}
