//! What `init` writes runs, and of a document it ticks only what a scenario has tried.

use super::Repository;
use rstest::rstest;
use serde_json::{Value, json};

fn redis(namespace: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: redis, namespace: {namespace}}}
spec:
  serviceName: redis
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      containers:
      - name: redis
        image: redis:7.0
        args: [--appendonly, 'yes', --maxmemory, 32mb, --requirepass, made-up-pass-1]
        volumeMounts: [{{name: data, mountPath: /data}}]
  volumeClaimTemplates: [{{metadata: {{name: data}}, spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}}}]
"
    )
}

const DOCUMENT: &str = "Redis for the shop
==================

Baskets
-------

### \"Data\"

Baskets survive a restart of Redis. They expire after a day.

```sh
# Data
redis-cli TTL basket:1
```

## Limits

### Data

`maxmemory` is 64mb.

## Access

Redis requires a password. It is never exposed outside the cluster.

## Staff

Rule: staff log in with the password made-up-pass-1, see the section \"Keys\".

## Backup

```sh
redis-cli BGSAVE
```

## Troubleshooting

Data is lost on restart.

## Known limitations

- Eviction
";

fn standings(report: &Value) -> Value {
    report["guarantees"]
        .as_array()
        .expect("guarantees")
        .iter()
        .map(|one| json!([one["promise"], one["standing"]]))
        .collect()
}

#[test]
fn each_scenario_gets_a_verdict_and_no_draft_a_tick() {
    let repository =
        Repository::of(&[("k8s/redis.yaml", &redis("shop")), ("docs/redis.md", DOCUMENT)]);
    repository.run("init --document docs/redis.md").is(
        0,
        &[
            "Rules with a scenario: 5; drafts, which are not tested: 2",
            "5 of 7 guarantees will get a verdict",
        ],
    );
    let run = repository.run("verify my-redis --format json");
    let expected = json!([
        ["Acknowledged writes survive when Redis is deleted", "holds"],
        ["They expire after a day", "undecided"],
        ["Redis runs with maxmemory 64mb", "violated"],
        ["Redis refuses clients without a password", "holds"],
        ["No object exposes Redis to the outside", "holds"],
        ["Rule: staff log in with the password [redacted], see the section \"Keys\"", "undecided"],
        ["A finished snapshot by BGSAVE holds every acknowledged write", "holds"],
    ]);
    assert_eq!(standings(&run.json()), expected, "{}", run.output);
    assert!(!run.output.contains("section-"), "{}", run.output);
}

#[rstest]
#[case::a_plan(
    "# Redis\n\nOnce `maxmemory 300mb` is set, no key is lost.\n\n## Proposal\n\nA password is required."
)]
#[case::below_another_database(
    "# Redis and MySQL\n\n## MySQL\n\n### Access\n\nA password is required."
)]
#[case::after_another_database("# Redis\n\nOrders are in Postgres. They survive a restart.")]
#[case::a_description("# Redis\n\nRedis holds the sessions and caches pages.")]
fn what_promises_nothing_about_redis_gets_no_rule(#[case] document: &str) {
    let repository = Repository::of(&[("redis.yaml", &redis("shop")), ("redis.md", document)]);
    repository.run("init --document redis.md").is(0, &["no promise about Redis was found"]);
}

#[rstest]
#[case("[the manifest](../west/redis.yaml#L3)", "west")]
#[case("`west/`", "west")]
#[case("east/redis.yaml", "east")]
fn the_feature_is_about_the_manifests_that_the_document_links(
    #[case] link: &str,
    #[case] folder: &str,
) {
    let document = format!("# Redis\n\nA password is required. See {link}.\n");
    let repository = Repository::of(&[
        ("east/redis.yaml", &redis("east")),
        ("west/redis.yaml", &redis("west")),
        ("docs/redis.md", &document),
    ]);
    repository
        .run("init --document docs/redis.md")
        .is(0, &[&format!("It is about StatefulSet {folder}/redis")]);
}

#[rstest]
#[case("Tea shop")]
#[case("Orders in Postgres")]
fn a_named_document_is_about_redis_whatever_its_title(#[case] title: &str) {
    let document = format!(
        "# {title}\n\nBaskets survive a restart.\n\n## Lifetimes\n\nCoupons expire after 3 days.\n"
    );
    let repository = Repository::of(&[("redis.yaml", &redis("shop")), ("README.md", &document)]);
    repository
        .run("init --document README.md")
        .is(0, &["Rules with a scenario: 1; drafts, which are not tested: 1"]);
}

#[rstest]
#[case::applied("Run `kubectl apply -f k8s/large.yaml`.", r#"["k8s/large.yaml","k8s/login.yaml"]"#)]
#[case::with_the_application(
    "kubectl apply -f k8s/large.yaml\n\nIt serves web.yaml.",
    r#"["k8s/large.yaml","web.yaml","k8s/login.yaml"]"#
)]
#[case::the_first_of_two(
    "`kubectl apply -f k8s/small.yaml` or `kubectl apply -f k8s/large.yaml`",
    r#"["k8s/small.yaml","k8s/login.yaml"]"#
)]
fn the_system_has_what_the_document_applies_and_no_alternative(
    #[case] text: &str,
    #[case] manifests: &str,
) {
    let variant = |name: &str| {
        let settings = format!(
            "---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: settings}}, data: {{size: {name}}}}}\n"
        );
        redis("shop").replace("{name: redis,", &format!("{{name: {name},")) + &settings
    };
    let repository = Repository::of(&[
        ("k8s/large.yaml", &variant("large")),
        ("k8s/small.yaml", &variant("small")),
        ("k8s/login.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: login}}"),
        (
            "web.yaml",
            "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: web, image: 'web:1'}]}}",
        ),
        ("redis.md", &format!("# Redis\n\nA password is required.\n\n## Install\n\n{text}\n")),
    ]);
    repository
        .shell("redis-conformance init k8s --document redis.md && cat redis-conformance.yaml")
        .is(0, &[&format!("manifests: {manifests}")]);
}

#[test]
fn a_note_that_is_no_yaml_does_not_stop_init() {
    let repository = Repository::of(&[
        ("redis.yaml", &redis("shop")),
        ("notes/ideas.yml", "Ideas\n==\n  a: b: c\n"),
        ("redis.md", DOCUMENT),
    ]);
    repository
        .run("init --document redis.md")
        .is(0, &["Wrote redis.feature", "(manifests: redis.yaml)"]);
}

#[test]
fn line_ends_and_a_byte_order_mark_change_nothing() {
    let [plain, of_windows] =
        [DOCUMENT.to_owned(), format!("\u{feff}{}", DOCUMENT.replace('\n', "\r\n"))].map(|text| {
            let repository = Repository::of(&[("redis.yaml", &redis("shop")), ("redis.md", &text)]);
            repository
                .shell("redis-conformance init --document redis.md >&2 && cat redis.feature")
                .stdout
        });
    assert!(
        plain.contains("Section \"Baskets > 'Data'\" of the document \"redis.md\"."),
        "{plain}"
    );
    assert!(plain.contains("    # From: Baskets survive a restart of Redis\n"), "{plain}");
    assert_eq!(plain, of_windows);
}

#[test]
fn files_of_an_earlier_init_stay() {
    let repository = Repository::of(&[("redis.yaml", &redis("shop")), ("redis.md", DOCUMENT)]);
    repository.run("init").passes();
    repository.commit();
    repository
        .run("init --document redis.md")
        .is(0, &["Wrote redis-2.feature", "It needs this system", "documents: [\"redis.md\"]"]);
    repository.run("init --document redis.md").is(0, &["Wrote redis-3.feature"]);
    repository.shell("git diff --exit-code").passes();
    repository
        .shell("rm redis.feature && redis-conformance init --document redis.md")
        .is(0, &["Wrote redis.feature"]);
}

#[rstest]
#[case::missing("none.md", 2, "does not exist")]
#[case::without_headings("redis.yaml", 2, "has no heading")]
#[case::without_promises("other.md", 0, "no promise about Redis was found")]
fn a_document_that_gives_no_rule_is_named(
    #[case] file: &str,
    #[case] code: i32,
    #[case] text: &str,
) {
    let repository = Repository::of(&[
        ("redis.yaml", &redis("shop")),
        ("other.md", "# Shop\n\nIt sells tea.\n"),
    ]);
    repository.run(&format!("init --document {file}")).is(code, &[file, text]);
    assert_eq!(repository.root().join("redis.feature").exists(), code == 0);
}

#[test]
fn a_name_in_two_namespaces_is_told_apart() {
    let repository =
        Repository::of(&[("redis.yaml", &format!("{}---\n{}", redis("live"), redis("trial")))]);
    repository
        .shell("redis-conformance init && cat redis.feature")
        .is(0, &["Given Redis \"live/redis\" runs"]);
    repository.run("verify my-redis --guarantee REDIS-1").passes();
}

#[test]
fn the_system_has_the_values_that_turned_redis_on() {
    let template = format!("{{{{- if .Values.cache }}}}\n{}{{{{- end }}}}\n", redis("shop"));
    let repository = Repository::of(&[
        ("chart/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n"),
        ("chart/templates/a.yaml", &template),
    ]);
    repository
        .run("init --set cache=true,auth.password=made-up-2")
        .is(0, &["A secret of --set is not written"]);
    repository
        .shell("cat redis-conformance.yaml && ! grep made-up redis-conformance.yaml")
        .is(0, &["# A secret is left out"]);
    repository.run("verify my-redis --guarantee REDIS-1").passes();
}

#[test]
fn the_system_has_the_override_file_of_compose() {
    let more = "services:\n  redis:\n    command: redis-server --appendonly yes\n";
    let repository = Repository::of(&[
        ("compose.yaml", "services:\n  redis: {image: 'redis:7.0'}\n"),
        ("compose.override.yaml", more),
    ]);
    repository
        .shell("redis-conformance init && cat redis-conformance.yaml")
        .is(0, &[r#"manifests: ["compose.yaml","compose.override.yaml"]"#]);
}
