//! A system of the config file takes all that a path takes, has variants, and is described by a
//! JSON Schema.

use super::Repository;
use rstest::rstest;

const REDIS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: '{{ .Release.Name }}'}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec: {containers: [{name: redis, image: 'redis:7.0', args: [--maxclients, '{{ required \"clients\" .Values.clients }}']}]}
";
const CHART: &str = "manifests: chart, release-name: redis, values: ours.yaml";
const COMPOSE: &str = "manifests: [compose.yaml, compose.ours.yaml]";

fn clients(start: &str, number: u32) -> String {
    format!("Given {start}\nThen the setting \"maxclients\" of each master is \"{number}\"")
}

/// The system `shop` with these keys and one scenario. Its chart renders only with a number of
/// clients.
fn shop(keys: &str, steps: &str) -> Repository {
    let command = |number: u32| {
        format!("services:\n  redis:\n    command: redis-server --maxclients {number}\n")
    };
    Repository::of(&[
        (
            "redis-conformance.yaml",
            &format!("systems:\n  shop: {{features: shop.feature, {keys}}}\n"),
        ),
        (
            "shop.feature",
            &format!("Feature: Shop\n@SHOP-1\nRule: It holds\nScenario: It is tried\n{steps}\n"),
        ),
        ("chart/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n"),
        ("chart/values.yaml", "cache: true\n"),
        (
            "chart/templates/redis.yaml",
            &format!("{{{{- if .Values.cache }}}}\n{REDIS}{{{{- end }}}}\n"),
        ),
        ("ours.yaml", "clients: 200\n"),
        ("small.yaml", "cache: false\nclients: 100\n"),
        ("compose.yaml", "services:\n  redis: {image: 'redis:7.0', restart: always}\n"),
        ("compose.ours.yaml", &command(200)),
        ("compose.more.yaml", &command(300)),
    ])
}

#[rstest]
#[case::values(CHART, "", 200)]
#[case::set("manifests: chart, values: [ours.yaml], set: [clients=300]", "", 300)]
#[case::a_flag_wins("manifests: chart, set: clients=200", "--set clients=300", 300)]
#[case::compose_files(COMPOSE, "", 200)]
#[case::compose_files_as_flags(
    COMPOSE,
    "--manifests compose.yaml --manifests compose.more.yaml",
    300
)]
fn keys_and_flags_choose_the_deployment(
    #[case] keys: &str,
    #[case] flags: &str,
    #[case] number: u32,
) {
    shop(keys, &clients("Redis runs", number)).run(&format!("verify shop {flags}")).passes();
}

#[rstest]
#[case::other_values(CHART, "set: clients=300")]
#[case::other_files(COMPOSE, "manifests: [compose.yaml, compose.more.yaml]")]
fn redis_runs_from_a_variant(#[case] keys: &str, #[case] variant: &str) {
    let steps = clients("Redis runs from the variant \"more\"", 300);
    shop(&format!("{keys}, variants: {{more: {{{variant}}}}}"), &steps).run("verify shop").passes();
}

const ABSENT: &str =
    "Given the manifests of the variant \"small\"\nThen the object \"StatefulSet/redis\" is absent";

#[rstest]
#[case::it_renders_to_nothing("small: {values: small.yaml}", "true", 0, "")]
#[case::the_condition_is_gone(
    "small: {values: small.yaml}",
    "sed -i '/{{-/d' chart/templates/redis.yaml",
    1,
    "StatefulSet"
)]
#[case::it_does_not_render("small: {values: []}", "true", 3, "clients")]
#[case::an_empty_folder("small: {manifests: empty}", "mkdir empty", 3, "empty")]
#[case::another_name("smal: {values: small.yaml}", "true", 3, "the variants are: smal")]
#[case::a_misspelt_value("small: {set: cach=false}", "true", 1, "gives the same objects")]
fn an_object_is_absent_only_from_a_variant_that_was_read(
    #[case] variant: &str,
    #[case] change: &str,
    #[case] code: i32,
    #[case] text: &str,
) {
    let repository = shop(&format!("{CHART}, variants: {{{variant}}}"), ABSENT);
    repository.shell(&format!("{change} && redis-conformance verify shop")).is(code, &[text]);
}

#[rstest]
#[case("manifests: chart, values: none.yaml", "systems.shop.values names none.yaml")]
#[case(
    "manifests: chart, variants: {a: {with: none.yaml}}",
    "systems.shop.variants.a.with names none.yaml"
)]
#[case("manifests: [compose.yaml, chart]", "chart is none")]
#[case("manifests: chart, set: [made-up]", "entry 1 of systems.shop.set")]
#[case("manifests: []", "manifests")]
fn a_wrong_key_is_named(#[case] keys: &str, #[case] text: &str) {
    shop(keys, ABSENT).run("verify shop").is(2, &["redis-conformance.yaml", text]);
}

#[rstest]
#[case::of_the_system(CHART, clients("Redis runs", 200), "echo 'clients: 300' > ours.yaml")]
#[case::of_a_compose_file(
    COMPOSE,
    clients("Redis runs", 200),
    "cp compose.more.yaml compose.ours.yaml"
)]
#[case::of_a_variant(&format!("{CHART}, variants: {{small: {{values: small.yaml}}}}"), ABSENT.to_owned(), "echo 'clients: 100' > small.yaml")]
fn gate_sees_a_change_to_the_values(
    #[case] keys: &str,
    #[case] steps: String,
    #[case] change: &str,
) {
    let repository = shop(keys, &steps);
    repository.commit();
    repository.shell(change).passes();
    repository.commit();
    repository.run("gate shop --base HEAD~1 --guarantee SHOP-1").is(1, &["SHOP-1"]);
}

#[test]
fn gate_reads_no_values_from_outside_the_repository() {
    let repository = shop(CHART, &clients("Redis runs", 200));
    repository.commit();
    repository
        .shell(
            "cp ours.yaml .. && sed -i \"s|ours.yaml|$PWD/../ours.yaml|\" redis-conformance.yaml",
        )
        .passes();
    repository.commit();
    repository.run("gate shop --base HEAD~1").is(3, &["may be outside the repository"]);
}

#[test]
fn shell_commands_know_the_root_from_any_folder() {
    let block = "When the document's commands are run\n\"\"\"\ntest -f \"$REPOSITORY_ROOT/chart/Chart.yaml\"\n\"\"\"";
    let repository = shop(
        COMPOSE,
        &format!("Given Redis runs\n{block}\nThen Redis answers \"PING\" with \"PONG\""),
    );
    repository
        .shell("mkdir tests && mv redis-conformance.yaml shop.feature compose* tests")
        .passes();
    repository
        .shell("cd chart && redis-conformance verify shop --config ../tests/redis-conformance.yaml")
        .passes();
}

#[test]
fn the_schema_is_current() {
    redis_conformance_testing::same_as_file(
        "docs/config.schema.json",
        &Repository::of(&[]).run("schema").stdout,
    );
}

#[rstest]
#[case::a_file("the file \"notes.txt\" contains \"kept\"", "echo gone > notes.txt")]
#[case::in_single_quotes("the file 'notes.txt' contains 'kept'", "echo gone > notes.txt")]
#[case::an_object_that_redis_does_not_need(
    "the object \"ConfigMap/notes\" is present",
    "rm chart/templates/notes.yaml"
)]
fn gate_sees_a_change_to_what_a_step_reads(#[case] check: &str, #[case] change: &str) {
    let repository = shop(CHART, &format!("Given the manifests\nThen {check}"));
    repository.write(&[
        ("notes.txt", "kept"),
        (
            "chart/templates/notes.yaml",
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: notes}}",
        ),
    ]);
    repository.commit();
    repository.shell(change).passes();
    repository.commit();
    repository.run("gate shop --base HEAD~1 --guarantee SHOP-1").is(1, &["SHOP-1"]);
}

#[rstest]
#[case::chart(CHART)]
#[case::compose(COMPOSE)]
fn gate_reads_nothing_of_the_working_tree(#[case] keys: &str) {
    let repository = shop(keys, &clients("Redis runs", 200));
    repository.commit();
    repository
        .shell(
            "sed -i s/200/300/ ours.yaml compose.ours.yaml && git commit -qam more && git rm -qr .",
        )
        .passes();
    repository.run("gate shop --base HEAD~1 --guarantee SHOP-1").is(1, &["SHOP-1", "300"]);
}

#[test]
fn gate_tests_a_redis_that_only_a_variant_has() {
    let keys = "manifests: chart, values: small.yaml, variants: {large: {values: ours.yaml}}";
    let repository = shop(keys, &clients("Redis runs from the variant \"large\"", 200));
    repository.commit();
    repository.write(&[("ours.yaml", "clients: 300\n")]);
    repository.commit();
    repository.run("gate shop --base HEAD~1 --guarantee SHOP-1").is(1, &["SHOP-1"]);
}

#[test]
fn a_dry_run_names_a_missing_file() {
    let repository = shop(
        COMPOSE,
        "Given the manifests\nThen the file \"compose.yaml\" contains \"a\"\nAnd the file \"none.txt\" contains \"a\"",
    );
    let answer = repository.run("verify shop --dry-run");
    assert!(
        answer.output.contains("there is no file none.txt") && answer.output.contains("1 mistake"),
        "{}",
        answer.output
    );
}

#[rstest]
#[case::an_install_hook("pre-install", 200)]
#[case::an_upgrade_hook("pre-install,pre-upgrade", 100)]
fn a_variant_is_applied_as_an_upgrade(#[case] hook: &str, #[case] expected: u32) {
    let start = "Redis runs\nWhen the variant \"few\" is applied\nAnd Redis is rolled out";
    let repository = shop(
        &format!("{CHART}, variants: {{few: {{set: clients=100}}}}"),
        &clients(start, expected),
    );
    let limit = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: limit\n  annotations:\n    helm.sh/hook: {hook}\ndata:\n  CLIENTS: '{{{{ .Values.clients }}}}'\n"
    );
    let redis = REDIS.replace(
        "'{{ required \"clients\" .Values.clients }}']",
        "$(CLIENTS)], envFrom: [{configMapRef: {name: limit}}]",
    );
    repository
        .write(&[("chart/templates/limit.yaml", &limit), ("chart/templates/redis.yaml", &redis)]);
    repository.run("verify shop --guarantee SHOP-1").is(0, &["SHOP-1"]);
}

const SERVICE: &str = "apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
";
const HOOK_JOB: &str = "---
apiVersion: batch/v1
kind: Job
metadata:
  name: warm
  annotations: {helm.sh/hook: 'post-install,post-upgrade'}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers: [{name: warm, image: 'redis:7.0', command: [redis-cli, -h, redis, set, a, b]}]
";
const MIGRATION: &str = "---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: pre-upgrade}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers:
      - {name: migrate, image: 'registry.example/shop:1', env: [{name: REDIS_URL, value: 'redis://redis'}]}
";

#[rstest]
#[case::in_a_check_of_redis("Redis is ready within 60 seconds", 0, "SHOP-1")]
#[case::in_a_check_of_the_application(
    "the workload \"web\" is ready",
    4,
    "Helm would delete ConfigMap"
)]
fn a_dropped_object_of_an_application_counts_where_it_can_decide(
    #[case] check: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let repository = shop(
        &format!("{CHART}, variants: {{few: {{set: clients=100}}}}"),
        &format!("Given Redis runs\nWhen the variant \"few\" is applied\nThen {check}"),
    );
    let web = "apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: web, image: 'redis:7.0', command: [sleep, '600']}]}
{{- if eq (int .Values.clients) 200 }}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}
{{- end }}
";
    repository.write(&[("chart/templates/web.yaml", web)]);
    repository.run("verify shop --guarantee SHOP-1 --format json").is(exit, &[words]);
}

#[rstest]
#[case::a_dropped_object(
    &["{{- if eq (int .Values.clients) 200 }}\n", SERVICE, "{{- end }}\n"],
    "Helm would delete Service"
)]
#[case::a_job_of_each_upgrade(&[SERVICE, HOOK_JOB], "a hook that Helm runs at each upgrade")]
fn a_variant_does_not_pass_if_helm_would_do_more(#[case] template: &[&str], #[case] words: &str) {
    let repository = shop(
        &format!("{CHART}, variants: {{few: {{set: clients=100}}}}"),
        &clients("Redis runs\nWhen the variant \"few\" is applied", 100),
    );
    repository.write(&[("chart/templates/more.yaml", &template.concat())]);
    repository.run("verify shop --guarantee SHOP-1 --format json").is(4, &[words]);
}

#[test]
fn the_upgrade_hook_of_an_application_leaves_a_check_of_data_open() {
    let repository = shop(
        &format!("{CHART}, variants: {{few: {{set: clients=100}}}}"),
        "Given Redis runs\nWhen the variant \"few\" is applied\nAnd \"DBSIZE\" is sent to Redis\nThen the answer is 0",
    );
    repository.write(&[("chart/templates/more.yaml", &format!("{SERVICE}{MIGRATION}"))]);
    repository
        .run("verify shop --guarantee SHOP-1 --format json")
        .is(4, &["a hook that Helm runs at each upgrade"]);
}

#[test]
fn the_upgrade_hook_of_an_application_takes_no_verdict_away() {
    let repository = shop(
        &format!("{CHART}, variants: {{few: {{set: clients=100}}}}"),
        &clients("Redis runs\nWhen the variant \"few\" is applied", 100),
    );
    let migration = HOOK_JOB.replace(
        "'redis:7.0', command: [redis-cli, -h, redis, set, a, b]",
        "'registry.example/shop:1', env: [{name: REDIS_URL, value: 'redis://redis'}]",
    );
    repository.write(&[("chart/templates/more.yaml", &format!("{SERVICE}{migration}"))]);

    let answer = repository.run("verify shop --guarantee SHOP-1 --format json");
    assert_eq!(answer.json()["guarantees"][0]["standing"], "holds", "{}", answer.output);
}
