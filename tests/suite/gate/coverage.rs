//! Each changed file that may concern a Redis is tested or named, and an unrelated change passes.

use super::{
    CLAIM, Files, between, command, forgetful, history,
    layers::{NOTHING, REDIS, flux},
    quick,
};
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    sync::mpsc,
};

const ON: &str = "aof: 'yes'\n";
const OFF: &str = "aof: 'no'\n";
const LOSES: &str = "LOSES writes";

/// Changes files beside a chart whose value `aof` decides whether Redis keeps anything.
fn beside_a_chart(before: Files<'_>, after: Files<'_>, arguments: &[&str]) -> Finished {
    let template = CLAIM.replace("'yes'", "'{{ .Values.aof }}', --save, ''");
    let chart = [
        ("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n"),
        ("chart/values.yaml", ON),
        ("chart/templates/r.yaml", &template),
    ];
    between(&[&chart, before].concat(), after, arguments)
}

#[test]
fn a_changed_values_file_touches_the_charts() {
    beside_a_chart(
        &[("env/prod.yaml", ON)],
        &[("env/prod.yaml", OFF)],
        &["--values", "env/prod.yaml"],
    )
    .is(1, &[LOSES]);
}

#[test]
fn the_values_of_an_environment_are_tested() {
    let file = "chart/values-prod.yaml";
    beside_a_chart(&[(file, ON)], &[(file, OFF)], &[]).is(1, &["in chart/values-prod.yaml"]);
}

#[rstest]
fn values_that_nothing_names_are_tested_with_the_chart_that_has_their_keys(
    #[values("chart/prod.yaml", "env/prod.yaml")] file: &str,
) {
    beside_a_chart(&[(file, ON)], &[(file, OFF)], &[]).is(1, &[&format!("in {file}")]);
}

#[test]
fn values_that_change_no_object_pass_whatever_they_are_called() {
    let values = format!("{ON}redis: {{persistence: false}}\n");
    beside_a_chart(&[], &[("chart/values.yaml", &values)], &[]).is(0, &[NOTHING]);
}

#[test]
fn a_new_version_of_a_client_runs_nothing() {
    let client = "apiVersion: v1\nkind: Service\nmetadata: {name: jobs, labels: {app.kubernetes.io/version: r1}}
spec: {selector: {app: jobs}, ports: [{port: 6379}]}\n---\napiVersion: v1\nkind: Pod\nmetadata: {name: web}
spec: {containers: [{name: web, image: 'shop:r1', env: [{name: REDIS_URL, value: 'redis://jobs:6379'}]}]}\n";
    between(
        &[("a/r.yaml", CLAIM), ("a/web.yaml", client)],
        &[("a/web.yaml", &client.replace("r1", "r2"))],
        &[],
    )
    .is(0, &[NOTHING]);
}

#[test]
fn a_claim_that_another_kustomization_makes_is_named() {
    let ((redis, claim), list) =
        (REDIS.split_once("---\n").expect("two objects"), "resources: [r.yaml]\n");
    let before = [
        ("a/kustomization.yaml", list),
        ("a/r.yaml", redis),
        ("b/kustomization.yaml", list),
        ("b/r.yaml", claim),
    ];
    between(&before, &[("b/r.yaml", &claim.replace("jobs", "other"))], &[])
        .is(4, &["a uses PersistentVolumeClaim default/jobs"]);
}

const RESOURCE: &str = "apiVersion: dragonflydb.io/v1alpha1\nkind: Dragonfly\nmetadata: {name: a, namespace: a}\nspec: {replicas: 2, conf: b}\n";

#[rstest]
#[case::an_operators_resource("o/r.yaml", RESOURCE)]
#[case::in_a_component_that_nothing_uses("component/r.yaml", RESOURCE)]
#[case::its_config_map(
    "o/c.yaml",
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: b, namespace: a}\ndata: {hz: '2'}\n"
)]
#[case::terraform("main.tf", "chart = \"redis\"\nversion = 2\n")]
#[case::another_env_file("c/.env.live", "DIR=/2\n")]
fn a_change_that_cannot_run_is_untested_and_a_comment_passes(
    #[case] file: &str,
    #[case] text: &str,
) {
    let before = [
        ("o/r.yaml", RESOURCE),
        ("component/kustomization.yaml", "kind: Component\nresources: [r.yaml]\n"),
        ("c/compose.yaml", "services:\n  kv: {image: 'redis:7', command: '--dir ${DIR:-/data}'}\n"),
        (file, text),
    ];
    between(&before, &[(file, &text.replace('2', "1"))], &["--format", "json"])
        .is(4, &[r#""severity": "untested""#]);
    between(&before, &[(file, &format!("# note\n{text}"))], &[]).is(0, &[NOTHING]);
}

#[test]
fn a_claim_in_another_release_is_compared_with_its_redis() {
    let (redis, claim) = REDIS.split_once("---\n").expect("two objects");
    let releases = [flux("a", "a", ""), flux("b", "b", "")].join("---\n");
    let before = [("flux/all.yaml", &*releases), ("a/r.yaml", redis), ("b/c.yaml", claim)];
    between(&before, &[("b/c.yaml", &claim.replace("jobs", "other"))], &[])
        .is(4, &["would delete PersistentVolumeClaim default/jobs"]);
}

#[test]
fn values_that_the_change_adds_are_not_used_for_the_base() {
    beside_a_chart(&[], &[("env/prod.yaml", OFF)], &["--values", "env/prod.yaml", "chart"])
        .is(1, &[LOSES]);
}

#[test]
fn an_overlay_that_another_builds_on_is_tested() {
    let dev = "resources: [../prod]\npatches:\n- target: {kind: StatefulSet}\n  patch: '- {op: replace, path: /spec/template/spec/containers/0/args, value: [--appendonly, \"yes\"]}'\n";
    let before = [
        ("ov/base/r.yaml", CLAIM),
        ("ov/base/kustomization.yaml", "resources: [r.yaml]\n"),
        ("ov/prod/kustomization.yaml", "resources: [../base]\n"),
        ("ov/dev/kustomization.yaml", dev),
    ];
    let answer = between(&before, &[("ov/base/r.yaml", &forgetful())], &[]);
    answer.is(1, &["in ov/prod"]);
    assert!(!answer.output.contains("ov/dev"), "{}", answer.output);
}

#[rstest]
#[case::below_a_kustomization_that_does_not_list_it("app/redis/r.yaml")]
#[case::in_a_hidden_folder(".k8s/r.yaml")]
fn a_redis_is_tested(#[case] file: &str) {
    let before = [
        ("app/kustomization.yaml", "resources: [c.yaml]\n"),
        ("app/c.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n"),
        (file, CLAIM),
    ];
    between(&before, &[(file, &forgetful())], &[]).is(1, &[LOSES]);
}

#[test]
fn a_release_that_cannot_run_here_is_named() {
    let release = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: jobs}\nspec:\n  chart: {spec: {chart: redis}}\n  values: {master: {persistence: {enabled: true}}}\n";
    between(
        &[("flux/r.yaml", release)],
        &[("flux/r.yaml", &release.replace("true", "false"))],
        &[],
    )
    .is(4, &["flux/r.yaml"]);
}

#[rstest]
#[case::as_they_are(CLAIM.to_owned(), forgetful(), 0, "nothing that Redis needs has changed")]
#[case::with_their_contents_exchanged(forgetful(), CLAIM.to_owned(), 1, "in f/prod")]
#[ignore = "slow: runs both sides for each case"]
fn moved_sets_are_paired(
    #[case] prod: String,
    #[case] staging: String,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let before = [("e/dev/r.yaml", &*forgetful()), ("e/prod/r.yaml", CLAIM)];
    let after = [
        ("e/dev/r.yaml", ""),
        ("e/prod/r.yaml", ""),
        ("f/staging/r.yaml", &staging),
        ("f/prod/r.yaml", &prod),
    ];
    between(&before, &after, &[]).is(exit, &[words]);
}

#[rstest]
#[case::compose_without_its_env_file(
    "c/compose.yaml",
    "services:\n  redis: {image: 'redis:7', env_file: .env}\n",
    "README.md"
)]
#[case::services_of_a_framework(
    "config/services.yaml",
    "services:\n  Redis:\n    class: Redis\n    calls: [[connect, [redis]]]\n",
    "README.md"
)]
#[case::a_chart_without_redis(
    "web/templates/c.yaml",
    "host: {{ required \"a host\" .Values.host }}\n",
    "web/values.yaml"
)]
fn what_cannot_be_read_does_not_fail_an_unrelated_change(
    #[case] file: &str,
    #[case] text: &str,
    #[case] changed: &str,
) {
    let before = [("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n"), (file, text)];
    between(&before, &[(changed, "title: Shop\n")], &[])
        .is(0, &["nothing that Redis needs has changed"]);
}

#[test]
fn a_new_image_that_the_registry_withholds_is_untested_and_asked_for_again() {
    let registry = TcpListener::bind("127.0.0.1:0").expect("a port");
    let config = format!(
        "registries:\n  mirrors: {{docker.io: 'http://{}'}}\n",
        registry.local_addr().expect("an address")
    );
    let (asked, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for mut connection in registry.incoming().flatten() {
            let mut request = [0; 4096];
            let length = connection.read(&mut request).expect("a request");
            asked
                .send(String::from_utf8_lossy(&request[..length]).into_owned())
                .expect("the test runs");
            connection.write_all(b"HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").expect("sent");
        }
    });
    let [old, new] =
        ["redis:7.0-old", "redis:7.0-alpnie"].map(|image| CLAIM.replace("redis:7", image));
    let shop =
        history(&[("redis-conformance.yaml", &config), ("a/r.yaml", &old)], &[("a/r.yaml", &new)]);
    for _ in 0..2 {
        command(shop.path(), &quick(&[]))
            .env_remove("REDIS_CONFORMANCE_WITHOUT_REGISTRY")
            .finish()
            .is(4, &["the new image was not tested: redis:7.0-alpnie"]);
        assert_ne!(requests.try_iter().filter(|request| request.contains("7.0-alpnie")).count(), 0);
    }
    let same_image = old.replace("'yes'", "'yes', --maxmemory, 9mb");
    let shop = history(
        &[("redis-conformance.yaml", &config), ("a/r.yaml", &old)],
        &[("a/r.yaml", &same_image)],
    );
    command(shop.path(), &quick(&[]))
        .env_remove("REDIS_CONFORMANCE_WITHOUT_REGISTRY")
        .finish()
        .is(0, &[" runs in its place: "]);
}

const STORED: &str = "services:\n  redis:\n    image: redis:7\n    command: redis-server --appendonly yes\n    volumes: ['a_b:/data']\nvolumes: {a_b: {}}\n";

#[rstest]
#[case::another_spelling("c/compose.yaml", STORED.replace("a_b", "a-b"))]
#[case::an_external_volume("c/compose.yaml", STORED.replace("{}", "{external: true}"))]
#[case::another_project("c/.env", "COMPOSE_PROJECT_NAME=shop\n".to_owned())]
#[ignore = "slow: runs both sides for each case"]
fn a_compose_volume_that_becomes_another_is_named(#[case] file: &str, #[case] text: String) {
    between(&[("c/compose.yaml", STORED)], &[(file, &text)], &[]).is(4, &["volume c_a_b"]);
}

#[test]
fn a_compose_file_is_tested_with_its_override() {
    let without = STORED.replace("yes", "no");
    let before = [
        ("compose.yaml", &*without),
        (
            "compose.override.yaml",
            "services:\n  redis:\n    command: redis-server --appendonly yes\n",
        ),
    ];
    between(&before, &[("compose.override.yaml", "")], &[]).is(1, &[LOSES]);
}

const WITH_FIXED_ADDRESSES: &str = "services:
  north:
    image: redis:7
    restart: always
    command: redis-server --appendonly yes --repl-diskless-sync-delay 0
    volumes: ['north:/data']
    networks: {default: {ipv4_address: 172.30.7.21}}
  south:
    image: redis:7
    restart: always
    command: redis-server --replicaof 172.30.7.21 6379
    networks: {default: {ipv4_address: 172.30.7.22}}
volumes: {north: {}}
networks: {default: {ipam: {config: [{subnet: 172.30.7.0/24}]}}}
";

#[rstest]
#[case::another_setting("--replicaof", "--hz 20 --replicaof", "--hz 20")]
#[case::another_address("172.30.7.22", "172.30.7.23", "service south: ipv4_address is edited")]
fn a_project_with_fixed_addresses_is_upgraded(
    #[case] from: &str,
    #[case] to: &str,
    #[case] edit: &str,
) {
    let shop = history(
        &[("c/compose.yaml", WITH_FIXED_ADDRESSES)],
        &[("c/compose.yaml", &WITH_FIXED_ADDRESSES.replace(from, to))],
    );
    let output = command(shop.path(), &["--base", "main", "--event", "upgrade"]).finish();
    output.is(0, &["as good as before: upgrade"]);
    output.is(0, &[edit]);
}

const WITH_BIND: &str = "services:
  redis:
    image: redis:7
    restart: always
    command: redis-server --appendonly yes
    volumes: ['data:/data', './logs:/logs']
volumes: {data: {}}
";

#[rstest]
#[case::a_bind_mount("", ("./logs:", "./journal:"), "volumes changed")]
#[case::a_restart_policy("", ("always", "on-failure"), "restart is edited")]
#[case::a_build_argument("build: {context: ., args: {SIZE: small}}", ("small", "large"), "build changed")]
fn a_compose_redis_runs_again_after_a_change_of_only(
    #[case] more: &str,
    #[case] (from, to): (&str, &str),
    #[case] edit: &str,
) {
    let before = WITH_BIND.replace("    restart:", &format!("    {more}\n    restart:"));
    let output = between(
        &[("c/compose.yaml", &before), ("c/Dockerfile", "FROM redis:7\n")],
        &[("c/compose.yaml", &before.replace(from, to))],
        &[],
    )
    .output;
    assert!(output.contains(&format!("service redis: {edit}")), "{output}");
    assert!(output.contains("container killed"), "{output}");
}
