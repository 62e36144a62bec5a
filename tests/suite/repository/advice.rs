//! What advice says after it was tried in memory, and which cautions it has.

use super::Repository;
use rstest::rstest;
use serde_json::Value;

const EVICTS: &str = "services:\n  base: {image: 'redis:7', restart: always, command: --appendonly yes --maxmemory 16mb --maxmemory-policy allkeys-lru}\n";

fn finding(repository: &Repository, command: &str, id: &str) -> Value {
    let report = repository.run(&format!("{command} --format json")).json();
    let finding =
        report["findings"].as_array().into_iter().flatten().find(|finding| finding["id"] == id);
    finding.unwrap_or_else(|| panic!("no {id}: {report:#}")).clone()
}

/// The fix of the finding with this id.
fn fix(repository: &Repository, command: &str, id: &str) -> Value {
    finding(repository, command, id)["fix"].clone()
}

fn advice(repository: &Repository, id: &str) -> String {
    fix(repository, "check", id)["text"].as_str().expect("a text").to_owned()
}

/// A Redis that extends [`EVICTS`], with a client that has its address in this variable.
fn project(variable: &str) -> String {
    format!(
        "services:\n  kv: {{extends: {{file: ../shared/redis.yaml, service: base}}, volumes: ['data:/data']}}\n  \
         app: {{image: example.org/app, environment: {{{variable}: 'redis://kv'}}}}\nvolumes: {{data: {{}}}}\n"
    )
}

fn projects(other: &str) -> Repository {
    Repository::of(&[
        ("shared/redis.yaml", EVICTS),
        ("mail/compose.yaml", &project("QUEUE_URL")),
        ("blog/compose.yaml", other),
    ])
}

/// A Redis with its Service. `container` and `pod` are further fields.
fn redis(kind: &str, name: &str, container: &str, pod: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec:\n  selector: {{matchLabels: {{app: {name}}}}}\n  template:\n    \
         metadata: {{labels: {{app: {name}}}}}\n    spec:\n      containers:\n      - name: redis\n        image: redis:7\n        {container}\n      \
         {pod}\n---\n{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: {{app: {name}}}, ports: [{{port: 6379}}]}}}}\n---\n"
    )
}

fn client(variable: &str, host: &str) -> String {
    let container =
        format!("{{name: a, image: app, env: [{{name: {variable}, value: 'redis://{host}'}}]}}");
    format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: of-{host}}}, spec: {{containers: [{container}]}}}}\n---\n"
    )
}

#[rstest]
#[case::a_cache(project("CACHE_URL"), true)]
#[case::another_queue(project("BROKER_URL"), false)]
#[case::a_cache_with_its_own_line(project("CACHE_URL").replace("volumes: [", "command: --maxmemory 16mb --maxmemory-policy allkeys-lru, volumes: ["), false)]
fn advice_names_another_project_that_it_would_harm(#[case] other: String, #[case] is_named: bool) {
    let text = advice(&projects(&other), "eviction-drops-data");
    let harm =
        "shared with service kv in blog/compose.yaml, which would get cache-without-eviction";
    assert_eq!((text.contains("shared"), text.contains(harm)), (is_named, is_named), "{text}");
}

#[rstest]
#[case(
    "maxmemory 1gb\\nmaxmemory-policy allkeys-lru",
    "eviction-drops-data",
    "default/two, which would get cache-without-eviction"
)]
#[case(
    "maxmemory 1gb",
    "cache-without-eviction",
    "default/one, which would get eviction-drops-data"
)]
#[case("hz 10", "memory-unbounded", "default/one, which would get eviction-drops-data")]
fn advice_names_another_redis_that_reads_its_config_file(
    #[case] lines: &str,
    #[case] id: &str,
    #[case] harm: &str,
) {
    let container = "args: [/c/redis.conf]\n        volumeMounts: [{name: c, mountPath: /c}]";
    let both = ["one", "two"]
        .map(|name| {
            redis("Deployment", name, container, "volumes: [{name: c, configMap: {name: c}}]")
        })
        .concat();
    let file = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c}}\ndata:\n  redis.conf: |\n    {}\n",
        lines.replace("\\n", "\n    ")
    );
    let all = both + &client("QUEUE_URL", "one") + &client("CACHE_URL", "two") + &file;
    let text = advice(&Repository::of(&[("all.yaml", &all)]), id);
    assert!(text.contains(harm), "{text}");
}

#[test]
fn advice_for_a_base_names_the_overlay_that_it_would_harm() {
    let base =
        redis("Deployment", "kv", "args: [--maxmemory, 1gb, --maxmemory-policy, allkeys-lru]", "");
    let overlay = "resources: [../base, client.yaml]\n";
    let repository = Repository::of(&[
        ("base/kustomization.yaml", "resources: [redis.yaml]\n"),
        ("base/redis.yaml", &base),
        ("mail/kustomization.yaml", overlay),
        ("mail/client.yaml", &client("QUEUE_URL", "kv")),
        ("blog/kustomization.yaml", overlay),
        ("blog/client.yaml", &client("CACHE_URL", "kv")),
    ]);
    let text = advice(&repository, "eviction-drops-data");
    assert!(text.contains("blog, which would get cache-without-eviction"), "{text}");
}

#[rstest]
#[case::the_default("", true)]
#[case::its_own_value("policy: allkeys-lru\n", false)]
fn advice_for_a_chart_names_the_environment_that_reads_the_same_value(
    #[case] values: &str,
    #[case] is_named: bool,
) {
    let redis = redis(
        "Deployment",
        "kv",
        "args: [--maxmemory, 1gb, --maxmemory-policy, {{ .Values.policy }}]",
        "",
    );
    let repository = Repository::of(&[
        ("chart/Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}"),
        ("chart/templates/all.yaml", &(redis + &client("{{ .Values.variable }}", "kv"))),
        ("chart/values.yaml", "policy: allkeys-lru\nvariable: QUEUE_URL\n"),
        ("chart/values-prod.yaml", &format!("variable: CACHE_URL\n{values}")),
    ]);
    let text = advice(&repository, "eviction-drops-data");
    assert_eq!(
        text.contains("values-prod.yaml, which would get cache-without-eviction"),
        is_named,
        "{text}"
    );
}

#[rstest]
#[case::loopback(
    "bind 127.0.0.1",
    "redis-server --appendonly yes",
    "brings bound-to-loopback (kv.conf:2)"
)]
#[case::password("requirepass not-to-be-shown", "--appendonly yes", "brings client-cannot-log-in")]
#[case::port("port 6380", "sh -c 'exec redis-server --appendonly yes'", "brings client-wrong-port")]
#[case::harmless("hz 20", "redis-server --appendonly yes", "")]
fn advice_to_read_a_config_file_names_what_is_wrong_in_it(
    #[case] line: &str,
    #[case] command: &str,
    #[case] expected: &str,
) {
    let compose = format!(
        "services:\n  app: {{image: example.org/app, environment: [REDIS_URL=redis://kv]}}\n  kv:\n    image: redis:7\n    restart: always\n    \
         command: {command}\n    volumes: ['./kv.conf:/etc/kv.conf', 'data:/data']\nvolumes: {{data: {{}}}}\n"
    );
    let repository =
        Repository::of(&[("compose.yaml", &compose), ("kv.conf", &format!("dir /data\n{line}\n"))]);
    let fix = fix(&repository, "check", "config-file-not-read");
    let text = fix.to_string();
    assert!(
        text.contains(expected)
            && text.contains("brings") != expected.is_empty()
            && !text.contains("not-to-be-shown"),
        "{text}"
    );
    assert_eq!(fix["safe_for_existing_data"], true, "{text}");
}

#[rstest]
#[case("daemonize yes", "Remove its `daemonize yes`")]
#[case("logfile /var/log/redis/redis.log", "Remove its `logfile`")]
#[case("daemonize no\nlogfile /data/redis.log", "")]
fn advice_to_read_a_config_file_names_the_lines_that_stop_a_container(
    #[case] lines: &str,
    #[case] expected: &str,
) {
    let compose = "services:\n  kv: {image: 'redis:7', restart: always, volumes: ['./kv.conf:/etc/kv.conf']}\n";
    let repository =
        Repository::of(&[("compose.yaml", compose), ("kv.conf", &format!("save 60 1\n{lines}\n"))]);
    let text = advice(&repository, "config-file-not-read");
    assert!(text.contains(expected) && text.contains("Remove") != expected.is_empty(), "{text}");
}

#[rstest]
#[case("args: [--port, '6380']", "kv", "`targetPort` of Service kv to 6380")]
#[case("", "kv:6380", "Give the application a port")]
fn advice_for_a_wrong_port_names_the_side_that_is_wrong(
    #[case] container: &str,
    #[case] address: &str,
    #[case] expected: &str,
) {
    let all = redis("Deployment", "kv", container, "")
        + &client("REDIS_URL", "kv").replace("//kv", &format!("//{address}"));
    let text = advice(&Repository::of(&[("all.yaml", &all)]), "client-wrong-port");
    assert!(text.contains(expected), "{text}");
}

#[rstest]
#[case("ports: [{name: tcp-redis, containerPort: 6379}]", "is named \"tcp-redis\".")]
#[case("", "has no name.")]
fn a_target_port_with_a_wrong_name_is_blamed(#[case] container: &str, #[case] naming: &str) {
    let server = redis("Deployment", "kv", container, "");
    let all = server.replace("[{port: 6379}]", "[{port: 6379, targetPort: redis}]")
        + &client("REDIS_URL", "kv");
    let found = finding(&Repository::of(&[("all.yaml", &all)]), "check", "client-wrong-port");

    let mismatch = format!("is \"redis\", but port 6379 of the container {naming}");
    assert!(found["text"].as_str().is_some_and(|text| text.contains(&mismatch)), "{found:#}");
    assert_eq!(found["line"], 15, "{found:#}");
}

#[rstest]
#[case::what_the_advice_brings("out-of-memory", "QUEUE_URL", "mail")]
#[case::an_assumption("data-on-no-volume", "REDIS_URL", "sidekiq")]
fn one_fault_of_two_variants_stays_one_finding(
    #[case] id: &str,
    #[case] variable: &str,
    #[case] name: &str,
) {
    let redis = redis(
        "StatefulSet",
        "kv",
        "resources: {limits: {memory: 1Gi}, requests: {memory: 64Mi}}",
        "",
    );
    let [one, two] = [client("QUEUE_URL", "kv"), client(variable, "kv").replace("of-kv", name)]
        .map(|client| client + &redis);
    let report = Repository::of(&[("one/all.yaml", &one), ("two/all.yaml", &two)])
        .run("check --format json")
        .json();
    let found: Vec<_> = report["findings"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|finding| finding["id"] == id)
        .collect();
    assert!(matches!(found[..], [only] if only["also"].is_array()), "{report:#}");
}

#[test]
fn advice_to_use_a_password_names_the_client_that_has_none() {
    let all =
        redis("Deployment", "kv", "env: [{name: REDIS_PASSWORD, value: not-to-be-shown}]", "")
            + &client("REDIS_URL", "kv");
    let text = advice(&Repository::of(&[("all.yaml", &all)]), "variable-without-effect");
    assert!(
        text.contains("brings client-cannot-log-in") && !text.contains("not-to-be-shown"),
        "{text}"
    );
}

#[rstest]
#[case::a_new_claim("Deployment", "", "", "needs the strategy `Recreate`")]
#[case::a_new_claim_template("StatefulSet", "", "", "--cascade=orphan")]
#[case::an_old_claim(
    "StatefulSet",
    "volumeMounts: [{name: data, mountPath: /var/lib/redis}]",
    "volumes: [{name: data, persistentVolumeClaim: {claimName: jobs}}]",
    "which data Redis loads"
)]
fn only_the_caution_that_applies_is_printed(
    #[case] kind: &str,
    #[case] container: &str,
    #[case] pod: &str,
    #[case] expected: &str,
) {
    let output =
        Repository::of(&[("all.yaml", &redis(kind, "jobs", container, pod))]).run("check").stdout;
    let finding = output
        .split("\n\n")
        .find(|finding| finding.contains("[data-on-no-volume]"))
        .expect("the finding");
    let cautions: Vec<&str> =
        finding.lines().filter(|line| line.trim_start().starts_with("caution")).collect();
    assert!(matches!(cautions[..], [only] if only.contains(expected)), "{finding}");
}

#[rstest]
#[case("redis", "`redis:VERSION`")]
#[case("redis:alpine", "`redis:VERSION-alpine`")]
#[case("valkey/valkey", "`valkey/valkey:VERSION`")]
#[case("bitnami/redis:latest", "`bitnami/redis@sha256:")]
fn advice_for_a_floating_tag_keeps_the_image(#[case] image: &str, #[case] expected: &str) {
    let path = if image.starts_with("bitnami") { "/bitnami/redis/data" } else { "/data" };
    let compose = format!(
        "services:\n  kv: {{image: '{image}', restart: always, volumes: ['data:{path}']}}\nvolumes: {{data: {{}}}}\n"
    );
    let text = advice(&Repository::of(&[("compose.yaml", &compose)]), "floating-image-tag");
    assert!(text.contains(expected), "{text}");
}

#[rstest]
#[case::compose("services:\n  app: {image: app, environment: [REDIS_HOST=localhost]}\n  shop_kv: {image: 'redis:7'}\n".into(), "`shop_kv`")]
#[case::kubernetes(redis("Deployment", "kv", "", "") + &client("REDIS_URL", "localhost"), "`kv`")]
#[case::perhaps_elsewhere(redis("Deployment", "kv", "", "") + &client("QUEUE_URL", "kv") + &client("REDIS_URL", "sessions"), "a Service")]
#[case::several(redis("Deployment", "kv", "", "") + &redis("Deployment", "two", "", "") + &client("REDIS_URL", "localhost"), "a Service")]
fn advice_for_a_wrong_host_names_the_only_redis(#[case] yaml: String, #[case] expected: &str) {
    let text = advice(&Repository::of(&[("all.yaml", &yaml)]), "client-host-not-found");
    assert!(text.contains(expected), "{text}");
}

#[test]
#[ignore = "slow: fills a Redis"]
fn fix_leaves_a_line_that_a_project_outside_its_path_needs() {
    let repository = projects(&project("CACHE_URL"));
    let answer = repository.shell(
        "cd mail && redis-conformance fix . --event memory-full --require memory-full --write",
    );
    answer.is(
        1,
        &["blog/compose.yaml, which reads the same file, it would bring cache-without-eviction"],
    );
    repository.shell("grep -q allkeys-lru shared/redis.yaml").passes();
}

#[test]
#[ignore = "slow: proves the fix by several runs"]
fn fix_changes_a_line_that_suits_the_project_outside_its_path() {
    let repository = projects(&project("BROKER_URL"));
    repository.run("fix mail --event memory-full --require memory-full --write").passes();
    repository.shell("grep -q noeviction shared/redis.yaml").passes();
}

#[test]
#[ignore = "slow: runs two projects"]
fn verify_tries_its_advice_too() {
    let fix = fix(
        &projects(&project("CACHE_URL")),
        "verify . --event memory-full",
        "eviction-drops-data",
    );
    assert!(fix["text"].to_string().contains("which would get cache-without-eviction"), "{fix}");
}

#[test]
fn a_missing_setting_points_at_the_config_file_and_is_accepted_by_the_file_of_its_container() {
    let container = "args: [/c/redis.conf]\n        volumeMounts: [{name: c, mountPath: /c}]";
    let workloads =
        redis("Deployment", "kv", container, "volumes: [{name: c, configMap: {name: c}}]")
            + &client("CACHE_URL", "kv");
    let repository = Repository::of(&[
        (
            "conf.yaml",
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n  redis.conf: |\n    hz 10\n",
        ),
        ("redis.yaml", &workloads),
        (
            "redis-conformance.yaml",
            "accept: [{finding: memory-unbounded, path: redis.yaml, reason: small}]",
        ),
    ]);
    let finding = finding(&repository, "check", "memory-unbounded");
    assert!(
        finding["file"] == "conf.yaml" && finding["line"] == 5 && finding["accepted"] == "small",
        "{finding:#}"
    );
}

#[test]
fn a_label_that_keeps_a_client_out_points_at_the_kustomization_that_adds_it() {
    let policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: kv}\n\
        spec: {podSelector: {matchLabels: {app: kv}}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}\n";
    let repository = Repository::of(&[
        ("kustomization.yaml", "resources: [kv, client.yaml]\n"),
        (
            "client.yaml",
            &client("REDIS_URL", "kv").replace("name: of-kv", "name: web, labels: {app: web}"),
        ),
        ("kv/kustomization.yaml", "resources: [all.yaml]\ncommonLabels:\n  tier: storage\n"),
        ("kv/all.yaml", &(redis("Deployment", "kv", "", "") + policy)),
    ]);
    let finding = finding(&repository, "check", "client-blocked");
    assert!(finding["file"] == "kv/kustomization.yaml" && finding["line"] == 3, "{finding:#}");
    assert!(
        finding["fix"]["text"].to_string().contains("without `includeSelectors`"),
        "{finding:#}"
    );
}

#[rstest]
#[case::a_setting("the setting \"maxmemory\" of Redis is 16 MB", "memory: 16mb", 1)]
#[case::a_field(
    "the field \"/resources/limits/memory\" of the Redis container is 2 GB",
    "limit: 2Gi",
    2
)]
fn a_failed_step_points_at_the_value_of_a_chart(
    #[case] step: &str,
    #[case] values: &str,
    #[case] line: u64,
) {
    let container = "args: [--maxmemory, {{ .Values.memory }}]\n        resources: {limits: {memory: {{ .Values.limit }} }}";
    let repository = Repository::of(&[
        ("chart/Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}"),
        ("chart/templates/all.yaml", &redis("Deployment", "kv", container, "")),
        ("chart/values.yaml", "memory: 8mb\nlimit: 1Gi\n"),
        (
            "own.feature",
            &format!(
                "Feature: Own\n@OWN-1\nRule: It fits\nScenario: it is tried\nGiven Redis runs\nThen {step}\n"
            ),
        ),
        ("redis-conformance.yaml", "systems: {own: {features: own.feature, manifests: chart}}"),
    ]);
    let finding = finding(&repository, "verify own", "OWN-1");
    assert!(
        finding["file"].to_string().contains("values.yaml") && finding["line"] == line,
        "{finding:#}"
    );
    assert!(finding["fix"]["values"].to_string().contains(values), "{finding:#}");
}
