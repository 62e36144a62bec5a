//! What a default report leaves out: hints, and the repetitions of a shared fault.

use super::Repository;
use rstest::rstest;
use serde_json::json;

const PLAIN: &str = "services:\n  redis: {image: 'redis:7', volumes: ['./data:/data']}\n";
const BARE: &str = "services:\n  redis: {image: 'redis:7'}\n";
const WORKER: &str = "  worker: {image: shop, environment: {CELERY_BROKER_URL: 'redis://redis'}}\n";

fn queue() -> String {
    format!("{PLAIN}{WORKER}")
}

#[test]
fn default_settings_give_hints_that_are_warnings_on_request() {
    let repository = Repository::of(&[("compose.yaml", PLAIN)]);
    repository.run("check --strict").is(
        0,
        &["\n3 hints (compose-no-restart-policy, memory-unbounded, snapshot-only); --all-findings"],
    );
    assert_eq!(repository.run("check --format github").stdout, "");
    repository
        .run("check --strict --all-findings")
        .is(1, &["3 warnings", "warning[memory-unbounded]"]);
    assert_eq!(repository.run("check --all-findings --format json").json()["hints"], json!([]));
}

#[rstest]
#[case::others_restart(format!("{PLAIN}  web: {{image: shop, restart: always}}\n"), "compose-no-restart-policy")]
#[case::a_useless_volume(PLAIN.replace("volumes", "command: [--save, ''], volumes"), "persistence-off")]
#[case::a_useless_setting(PLAIN.replace("volumes: ['./data:/data']", "command: --appendonly yes"), "data-on-temporary-volume")]
#[case::a_queue_with_a_limit(queue().replace("volumes", "mem_limit: 64m, volumes"), "out-of-memory")]
fn a_default_is_a_warning_if_the_files_show_that_it_matters(
    #[case] compose: String,
    #[case] id: &str,
) {
    Repository::of(&[("compose.yaml", &compose)]).run("check").is(0, &[&format!("warning[{id}]")]);
}

#[rstest]
#[case("compose.dev.yaml", 0)]
#[case("tests/compose.yaml", 0)]
#[case("devcontainer-example/compose.yaml", 0)]
#[case("compose.yaml", 1)]
#[case("ci/compose.prod.yaml", 1)]
fn a_file_for_development_has_only_hints(
    #[case] file: &str,
    #[case] exit: i32,
    #[values("{}", "{redis: queue}")] uses: &str,
) {
    let repository =
        Repository::of(&[(file, &queue()), ("redis-conformance.yaml", &format!("uses: {uses}\n"))]);
    repository.run("check --strict").is(exit, &["snapshot-only"]);
}

#[rstest]
#[case::no_limit_on_purpose("memory-unbounded", PLAIN.replace("volumes", "command: --maxmemory-policy volatile-lru X, volumes"), ["--maxmemory 0", ""])]
#[case::a_tag_on_one_host("floating-image-tag", PLAIN.replace("'redis:7'", "redis, restart: X"), ["'no'", "always"])]
#[case::a_default_of_the_image("data-on-temporary-volume", "services:\n  redis:\n    image: bitnamilegacy/redis:7.4\n    environment: [REDIS_PASSWORD=example, X]\n".into(), ["TZ=UTC", "REDIS_AOF_ENABLED=yes"])]
#[case::reloaded_code("data-on-temporary-volume", format!("{BARE}{WORKER}  web: {{image: shop, command: serve --reload, X}}\n"), ["tty: true", "restart: always"])]
#[case::a_test_bed("data-on-temporary-volume", BARE.replace('}', ", command: [--enable-debug-command, 'X']}") + WORKER, ["yes", "local"])]
#[case::one_client_that_caches("memory-unbounded", BARE.replace("redis: ", "cache: ") + "  a: {image: a, environment: ['REDIS_URL=redis://cache']}\n  b: {image: b, environment: ['X=redis://cache']}\n", ["REDIS_URL", "CACHE_URL"])]
fn one_setting_decides_between_hint_and_warning(
    #[case] id: &str,
    #[case] compose: String,
    #[case] values: [&str; 2],
) {
    for (value, list) in values.into_iter().zip(["hints", "findings"]) {
        let report = Repository::of(&[("compose.yaml", &compose.replace('X', value))])
            .run("check --format json")
            .json();
        assert!(
            report[list].as_array().is_some_and(|all| all.iter().any(|one| one["id"] == id)),
            "{id} is not in {list}: {report:#}"
        );
    }
}

#[test]
fn a_file_for_development_must_still_work() {
    let broken = PLAIN.replace("volumes", "command: --apendonly yes, volumes");
    Repository::of(&[("compose.dev.yaml", &broken)])
        .run("check")
        .is(1, &["error[misspelt-setting]"]);
}

#[test]
fn a_folder_above_the_repository_is_no_sign_of_development() {
    let repository = Repository::of(&[("dev/shop/compose.yaml", &queue())]);
    repository.shell("git init -q dev/shop").passes();
    repository.run("check dev/shop").is(0, &["warning[snapshot-only]"]);
}

#[test]
fn an_overlay_that_makes_a_queue_is_not_hidden_by_its_base_or_by_one_for_development() {
    let overlay = format!("services:\n  redis: {{}}\n{WORKER}");
    let repository = Repository::of(&[
        ("compose.yaml", PLAIN),
        ("compose.dev.yaml", &overlay),
        ("compose.jobs.yaml", &overlay),
    ]);
    repository.run("check").is(0, &["warning[snapshot-only]"]);
}

#[test]
fn a_fault_of_many_variants_is_one_finding_on_one_screen() {
    let repository = Repository::of(&[]);
    (10..30).for_each(|number| repository.write(&[(&format!("v{number}/compose.yaml"), &queue())]));
    let answer = repository.run("check");
    answer.is(0, &["v29/compose.yaml:2", "14 more deployments", "20 Redis: 0 errors, 1 warning;"]);
    assert!(
        answer.stdout.starts_with("[1] warning[snapshot-only]")
            && answer.stdout.lines().count() <= 25,
        "{}",
        answer.stdout
    );
    assert_eq!(
        repository.run("check --format json").json()["findings"][0]["also"]
            .as_array()
            .map(Vec::len),
        Some(19)
    );
    assert_eq!(repository.run("check --format github").stdout.lines().count(), 20);
}

#[test]
fn a_waiver_for_one_variant_does_not_cover_the_others() {
    let waiver = "accept: [{finding: snapshot-only, path: a, reason: jobs are retried}]\n";
    let repository = Repository::of(&[
        ("a/compose.yaml", &queue()),
        ("b/compose.yaml", &queue()),
        ("redis-conformance.yaml", waiver),
    ]);
    repository.run("check --strict").is(
        1,
        &[
            "[1] warning[snapshot-only]: A killed Redis loses the writes since its last snapshot\n    service redis in b/",
            "[2] warning[snapshot-only]",
        ],
    );
}

#[test]
fn open_siblings_are_one_finding_which_comes_before_a_loss() {
    let open =
        ["x", "y"].map(|name| format!("  {name}: {{image: 'redis:7', ports: [6379]}}\n")).concat();
    let lines = [
        "[1] warning[exposed-without-password]",
        "other machines\n    service x",
        "service y at compose.yaml:5",
        "[2] warning[snapshot-only]",
    ];
    Repository::of(&[("compose.yaml", &(queue() + &open))]).run("check").is(0, &lines);
}

const STORE: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: jobs}
spec:
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers: [{name: redis, image: 'redis:7', args: [--appendonly, 'yes'], volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, emptyDir: {}}]
---
{apiVersion: v1, kind: Service, metadata: {name: jobs}, spec: {type: NodePort, selector: {app: jobs}, ports: [{port: 6379}]}}
";

#[rstest]
#[case::development(&["dev"], "{}", false)]
#[case::production(&["prod"], "{}", true)]
#[case::the_same_in_production(&["dev", "prod"], "{}", true)]
#[case::a_stated_use(&["dev"], "{jobs: queue}", true)]
fn an_overlay_for_development_may_lose_its_data(
    #[case] overlays: &[&str],
    #[case] uses: &str,
    #[case] is_found: bool,
) {
    let config = format!("uses: {uses}\n");
    let repository = Repository::of(&[
        ("base/a.yaml", STORE),
        ("base/kustomization.yaml", "resources: [a.yaml]\n"),
        ("redis-conformance.yaml", &config),
    ]);
    overlays.iter().for_each(|name| {
        repository.write(&[(&format!("{name}/kustomization.yaml"), "resources: [../base]\n")]);
    });
    let output = repository.run("check").output;
    assert!(
        output.contains("[data-on-temporary-volume]") == is_found
            && output.contains("warning[exposed-without-password]"),
        "{output}"
    );
}

#[test]
fn a_store_with_a_memory_limit_needs_maxmemory() {
    let store = PLAIN.replace("volumes", "command: --appendonly yes, mem_limit: 64m, volumes");
    Repository::of(&[("compose.yaml", &store)]).run("check").is(0, &["warning[out-of-memory]"]);
}

#[test]
fn a_clean_result_says_what_redis_keeps_and_offers_a_run() {
    let repository = Repository::of(&[(
        "my app/compose.yaml",
        &format!("{BARE}  web: {{image: shop, environment: [REDIS_HOST=redis]}}\n"),
    )]);
    let line = "service redis: keeps all at a restart, its last snapshot at a kill, nothing at `down` (snapshots on an anonymous volume); \
        reached by service web; no password";
    let answer = repository.run("check 'my app'");
    answer.is(0, &["0 errors, 0 warnings", &format!("\n  {line}\n"), "data-on-temporary-volume"]);
    assert!(
        answer.stdout.ends_with("to test it, run: redis-conformance verify 'my app'\n"),
        "{}",
        answer.stdout
    );
    let expected = json!([{
        "redis": "service redis", "restart": "all", "kill": "last-snapshot", "rollout": "nothing", "clients": ["service web"], "text": line,
    }]);
    assert_eq!(repository.run("check --format json").json()["deployments"][0]["outlook"], expected);
}

#[rstest]
#[case("stop_signal: SIGKILL", "unknown at a restart and `down` (`stop_signal` may change that)")]
#[case("network_mode: host", "open to other machines; no password")]
fn a_field_of_compose_changes_the_line(#[case] field: &str, #[case] words: &str) {
    Repository::of(&[("compose.yaml", &PLAIN.replace("volumes", &format!("{field}, volumes")))])
        .run("check")
        .is(0, &[words]);
}

#[rstest]
#[case("REDIS_PORT", "findings")]
#[case("TZ", "hints")]
fn a_redis_without_a_service_matters_to_a_program_that_mentions_it(
    #[case] variable: &str,
    #[case] list: &str,
) {
    let container =
        json!({"name": "web", "image": "shop", "env": [{"name": variable, "value": "1"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": [container]}});
    let manifests = format!("{}---\n{pod}\n", STORE.split("---").next().expect("the workload"));
    let report = Repository::of(&[("all.yaml", &manifests)]).run("check --format json").json();
    assert!(
        report[list]
            .as_array()
            .is_some_and(|all| all.iter().any(|one| one["id"] == "redis-unreachable")),
        "{report:#}"
    );
}

#[rstest]
#[case::without_arguments("", "its last snapshot at a kill")]
#[case::with_an_option("command: --maxmemory 100mb", "(persistence is off)")]
#[case::with_save_points("command: --save 60 1", "its last snapshot at a kill")]
fn an_argument_turns_the_snapshots_of_redis_6_0_off(#[case] command: &str, #[case] words: &str) {
    let compose = format!(
        "volumes: {{data: {{}}}}\nservices:\n  redis: {{image: 'redis:6.0', volumes: ['data:/data'], {command}}}\n"
    );
    Repository::of(&[("compose.yaml", &compose)]).run("check").on_one_line().is(0, &[words]);
}
