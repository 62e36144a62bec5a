//! `init` finds the documents of the built-in systems, and prints a pinned CI job.

use super::Repository;
use rstest::rstest;
use serde_json::{Value, json};

const CHECKOUT: &str = env!("CARGO_MANIFEST_DIR");
const REDIS: &str = include_str!("../../../ci/bench/redis.yaml");
const CACHE: &str = "# Redis Distributed Cache\n";

fn systems(repository: &Repository) -> Value {
    let text = std::fs::read_to_string(repository.root().join("redis-conformance.yaml"))
        .expect("a config file");
    redis_conformance_manifest::embedded(&text).expect("YAML")["systems"].clone()
}

#[test]
fn each_document_gets_its_system_and_the_whole_tree_of_it() {
    let repository = Repository::of(&[
        ("docs/a.md", "# Redis Persistence Setup for MCP Servers\n"),
        ("docs/b.md", "# Redis Persistence for Tenant Configurations\n"),
        ("docs/c.md", "# Tenant Configuration Persistence\n"),
        ("docs/d.md", "# Part 4: Redis Deployment + Service\n"),
        ("docs/e.md", CACHE),
        ("docs/old/e.md", CACHE),
    ]);
    repository.shell(&format!("cp -R '{CHECKOUT}/k8s' . && mv k8s/agentsmith k8s/bus")).passes();

    repository.run("init").is(0, &["verify mcp", "verify agentsmith", "verify aikernel"]);
    let expected = json!({
        "mcp": {"manifests": "k8s/mcp", "documents": ["docs/a.md", "docs/b.md", "docs/c.md"]},
        "agentsmith": {"manifests": "k8s/bus", "documents": ["docs/d.md"]},
        "aikernel": {"manifests": "k8s/aikernel", "documents": ["docs/e.md"]},
    });
    assert_eq!(systems(&repository), expected);
    assert!(!repository.root().join("redis.feature").exists());

    repository.shell("sed -i s/10Gi/1Gi/ k8s/mcp/base/redis-pvc.yaml").passes();
    repository.run("verify mcp --guarantee MCP-P1").is(1, &["k8s/mcp/base/redis-pvc.yaml"]);
}

#[rstest]
#[case::nearest("b/README.md", CACHE, "init", Some("b"))]
#[case::linked(
    "a/README.md",
    "# Redis Distributed Cache\nApply b/redis.yaml.\n",
    "init",
    Some("b")
)]
#[case::named("cache.md", CACHE, "init b --document cache.md", Some("b"))]
#[case::outside_the_path("a/README.md", CACHE, "init b", None)]
#[case::similar_title("a/README.md", "# Why we want no Redis distributed cache\n", "init", None)]
#[case::foreign("node_modules/x/README.md", CACHE, "init", None)]
#[case::of_another_system("cache.md", CACHE, "init mcp --document cache.md", None)]
fn a_document_is_about_the_redis_that_it_points_to(
    #[case] file: &str,
    #[case] text: &str,
    #[case] command: &str,
    #[case] folder: Option<&str>,
) {
    let repository = Repository::of(&[(file, text)]);
    for (index, name) in ["a", "b", "mcp"].into_iter().enumerate() {
        let kustomization = format!("namespace: team-{index}\nresources: [redis.yaml]\n");
        repository.write(&[
            (&format!("{name}/redis.yaml"), REDIS),
            (&format!("{name}/kustomization.yaml"), &kustomization),
        ]);
    }

    repository.run(command).passes();
    assert_eq!(systems(&repository)["aikernel"]["manifests"].as_str(), folder);
}

#[test]
fn only_the_other_documents_are_drafted() {
    let repository = Repository::of(&[
        ("redis.yaml", REDIS),
        ("cache.md", CACHE),
        ("own.md", "# Redis\n\nKeys expire after a day.\n"),
    ]);
    repository.run("init --document cache.md --document own.md").is(0, &["Wrote redis.feature"]);

    let systems = systems(&repository);
    assert_eq!(systems["aikernel"]["documents"], json!(["cache.md"]));
    assert_eq!(systems["my-redis"]["documents"], json!(["own.md"]));
}

#[test]
fn an_existing_config_file_is_told_its_entry() {
    let repository = Repository::of(&[
        ("redis.yaml", REDIS),
        ("cache.md", CACHE),
        ("redis-conformance.yaml", "uses: {}\n"),
    ]);
    repository
        .run("init")
        .is(0, &["left as it is", "It needs this system", "  aikernel:\n    manifests:"]);
}

#[rstest]
#[case("README.md", "runs-on:")]
#[case(".gitlab-ci.yml", "before_script:")]
fn the_job_is_pinned_and_names_the_config_file(#[case] file: &str, #[case] key: &str) {
    let repository = Repository::of(&[
        ("shop/redis.yaml", REDIS),
        ("shop/my config.yaml", "uses: {}\n"),
        (file, ""),
    ]);
    let pin = match option_env!("REDIS_CONFORMANCE_BUILD_COMMIT") {
        Some(commit) => format!("REDIS_CONFORMANCE_REV: \"{commit}\""),
        None => "replace <COMMIT>".to_owned(),
    };

    let answer = repository.shell("cd shop && redis-conformance init --config 'my config.yaml'");
    answer
        .is(0, &[key, &pin, "bootstrap --gate", "gate --config 'shop/my config.yaml' --fail-fast"]);
}

const SENTINELS: &str = include_str!("../../../fixtures/survival/control-sentinel/redis.yaml");
const CLUSTER: &str = include_str!("../../../fixtures/survival/cluster-six/redis.yaml");
const COMPOSE: &str = "services:\n  redis: {image: 'redis:7'}\n";
/// The addresses are fixed, because the name of a stopped container does not resolve.
const COMPOSE_SENTINELS: &str = "x-redis: &redis {image: 'redis:7', restart: always}
x-sentinel: &sentinel
  <<: *redis
  networks: [net]
  command:
    - sh
    - -c
    - |
      [ -e /data/sentinel.conf ] || cat >/data/sentinel.conf <<END
      sentinel monitor shop 172.28.0.10 6379 2
      sentinel down-after-milliseconds shop 5000
      sentinel failover-timeout shop 10000
      END
      exec redis-sentinel /data/sentinel.conf
services:
  first:
    <<: *redis
    command: --appendonly yes
    volumes: [first:/data]
    networks: {net: {ipv4_address: 172.28.0.10}}
  second:
    <<: *redis
    command: --appendonly yes --replicaof 172.28.0.10 6379
    volumes: [second:/data]
    networks: {net: {ipv4_address: 172.28.0.11}}
  sentinel-1: *sentinel
  sentinel-2: *sentinel
  sentinel-3: *sentinel
volumes: {first: {}, second: {}}
networks: {net: {ipam: {config: [{subnet: 172.28.0.0/24}]}}}
";
const KUSTOMIZATION: &str = "resources: [redis.yaml]\n";
const RESTART: &str = "# Our Redis\n\nThe data survives a restart.\n";

fn client(name: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}, namespace: shop}}, spec: \
         {{containers: [{{name: a, image: a, env: [{{name: REDIS_HOST, value: redis}}]}}]}}}}"
    )
}

#[rstest]
#[case::single(REDIS, "2 guarantees will get a verdict", "in 3 scenarios")]
#[case::sentinels(SENTINELS, "REDIS-4  Without a quorum", "in 5 scenarios")]
#[case::cluster(CLUSTER, "REDIS-3  A replica takes over", "in 4 scenarios")]
fn the_first_feature_has_no_mistakes(
    #[case] manifests: &str,
    #[case] summary: &str,
    #[case] scenarios: &str,
) {
    let repository = Repository::of(&[("redis.yaml", manifests)]);
    repository.run("init").is(0, &[summary]);
    repository.run("verify --dry-run").is(0, &["no mistakes", scenarios]);
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_failover_does_not_pass_for_a_restart_policy() {
    let compose = COMPOSE_SENTINELS.replace(", restart: always", "");
    let repository = Repository::of(&[("compose.yaml", &compose)]);
    repository.run("init").passes();
    repository
        .run("verify --guarantee REDIS-1")
        .on_one_line()
        .is(1, &["Redis does not come back by itself", "Docker leaves it stopped"]);
}

#[rstest]
#[case::sentinels("redis.yaml", SENTINELS, "all 4 guarantees hold")]
#[case::compose("compose.yaml", COMPOSE_SENTINELS, "all 4 guarantees hold")]
#[case::cluster("redis.yaml", CLUSTER, "REDIS-3")]
#[ignore = "slow: deploys a set for each scenario"]
fn the_first_feature_of_a_set_holds(#[case] file: &str, #[case] text: &str, #[case] verdict: &str) {
    let repository = Repository::of(&[(file, text)]);
    repository.run("init").passes();
    repository.run("verify").is(0, &[verdict]);
}

#[rstest]
#[case::named("init chart --values a.yaml", "a.yaml", json!("chart"), json!(["a.yaml"]))]
#[case::environment("init", "chart/values-eu.yaml", json!("chart/values-eu.yaml"), Value::Null)]
fn the_guarantees_of_a_chart_follow_its_values(
    #[case] command: &str,
    #[case] file: &str,
    #[case] manifests: Value,
    #[case] values: Value,
) {
    let template =
        format!("{{{{ if .Values.ha }}}}\n{SENTINELS}{{{{ else }}}}\n{REDIS}{{{{ end }}}}\n");
    let repository = Repository::of(&[
        ("chart/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n"),
        ("chart/templates/a.yaml", &template),
    ]);
    repository.run("init").is(0, &["2 guarantees", "The chart has its default values"]);
    repository.shell("rm redis.feature redis-conformance.yaml").passes();

    repository.write(&[(file, "ha: true\n")]);
    repository.run(command).is(0, &["Without a quorum"]);
    let system = &systems(&repository)["my-redis"];
    assert_eq!((&system["manifests"], &system["values"]), (&manifests, &values));
    repository.run("verify --dry-run").is(0, &["no mistakes"]);
}

#[rstest]
#[case::blank("new/app.yaml", "__NAME__")]
#[case::folder("skeleton/app.yaml", "my-service")]
fn a_scaffold_is_no_part_of_the_system(
    #[case] file: &str,
    #[case] name: &str,
    #[values(false, true)] is_kustomized: bool,
) {
    let repository = Repository::of(&[
        ("deploy/redis.yaml", REDIS),
        ("web.yaml", &client("web")),
        (file, &client(name)),
    ]);
    if is_kustomized {
        repository.write(&[("deploy/kustomization.yaml", KUSTOMIZATION)]);
    }

    repository.run("init").is(0, &["The applications reach Redis"]);
    let system = &systems(&repository)["my-redis"];
    let expected = if is_kustomized {
        json!(["deploy", ["web.yaml"]])
    } else {
        json!([["deploy/redis.yaml", "web.yaml"], null])
    };
    assert_eq!(json!([system["manifests"], system["with"]]), expected);
}

#[rstest]
#[case::scaffold("a/scaffold", "z", "z")]
#[case::example("examples", "z", "z")]
#[case::production("a/dev", "z/prod", "z/prod")]
fn the_real_deployment_is_chosen(#[case] first: &str, #[case] second: &str, #[case] chosen: &str) {
    let repository = Repository::of(&[("compose.yaml", COMPOSE)]);
    for (index, folder) in [first, second].into_iter().enumerate() {
        repository.write(&[
            (&format!("{folder}/redis.yaml"), REDIS),
            (
                &format!("{folder}/kustomization.yaml"),
                &format!("namespace: n{index}\n{KUSTOMIZATION}"),
            ),
        ]);
    }

    repository.run("init").passes();
    let manifests = &systems(&repository)["my-redis"]["manifests"];
    assert_eq!(manifests.as_str().map(|path| path.trim_start_matches("./")), Some(chosen));
}

#[rstest]
fn a_document_gets_its_own_deployment_although_that_does_not_build(
    #[values((RESTART, "my-redis"), (CACHE, "aikernel"))] (text, system): (&str, &str),
) {
    let twice =
        "resources: [redis.yaml, login.yaml]\nsecretGenerator: [{name: a, literals: [b=c]}]\n";
    let repository = Repository::of(&[
        ("compose.yaml", COMPOSE),
        ("k8s/live/README.md", text),
        ("k8s/live/redis.yaml", REDIS),
        ("k8s/live/login.yaml", "apiVersion: v1\nkind: Secret\nmetadata:\n  name: a\n"),
        ("k8s/live/kustomization.yaml", twice),
    ]);
    let init = "init --document k8s/live/README.md";
    repository.run(init).is(0, &["until you fix this", "does not build"]);
    assert_eq!(systems(&repository)[system]["manifests"], "k8s/live");

    // No repair is known for this error.
    repository.shell("rm -f redis.feature redis-conformance.yaml").passes();
    repository.write(&[("k8s/live/kustomization.yaml", "resources: [redis.yaml]\npatches: 1\n")]);
    repository.run(init).is(4, &["k8s/live cannot run", "Nothing was written"]);
    assert!(!repository.root().join("redis-conformance.yaml").exists());
}

#[rstest]
#[case::other_namespace("shop", "shop/redis")]
#[case::same_namespace("default", "redis")]
fn a_namesake_for_developers_does_not_hide_the_use(#[case] namespace: &str, #[case] key: &str) {
    let repository = Repository::of(&[
        ("compose.yaml", COMPOSE),
        ("k8s/redis.yaml", &REDIS.replace("namespace: shop", &format!("namespace: {namespace}"))),
    ]);
    repository.run("init && cat redis-conformance.yaml").is(0, &[&format!("\n  {key}: store #")]);
}

#[test]
fn the_guarantees_of_a_built_in_system_are_counted_and_errors_named() {
    let broken = REDIS.replace("--appendonly", "--dir, /tmp, --appendonly");
    let repository = Repository::of(&[("redis.yaml", &broken), ("cache.md", CACHE)]);
    repository.run("init").is(
        0,
        &[
            " of 27 guarantees will get a verdict",
            "HA-23, HA-24: an application",
            "`check` finds 1 error",
        ],
    );
}

#[rstest]
#[case::no_stages("unit: {script: [make]}\n", "test", true)]
#[case::own_stages(
    "stages: [build, ship, .post]\nunit: {script: !reference [a, b]}\n",
    "ship",
    true
)]
#[case::own_workflow("stages: [test, ship]\nworkflow: {rules: [{when: always}]}\n", "test", false)]
fn the_job_for_gitlab_fits_the_pipeline(
    #[case] pipeline: &str,
    #[case] stage: &str,
    #[case] brings_workflow: bool,
) {
    let repository = Repository::of(&[("redis.yaml", REDIS), (".gitlab-ci.yml", pipeline)]);
    let answer = repository.run("init");
    let (notes, added) = answer.stdout.split_once("Add this to .gitlab-ci.yml:").expect("a job");

    let (added, _summary) = added.split_once("\nWrote ").expect("a summary below the job");
    let added = redis_conformance_manifest::embedded(added).expect("YAML");
    assert_eq!(added["redis"]["stage"], stage);
    assert_eq!(added["workflow"]["rules"].is_array(), brings_workflow);
    assert_eq!(notes.contains("Your `workflow` must admit"), !brings_workflow);
}

#[test]
fn production_stands_for_the_overlays_with_the_same_redis() {
    let overlay = "resources: [../base]\n";
    let repository = Repository::of(&[
        ("k/base/redis.yaml", REDIS),
        ("k/base/kustomization.yaml", "resources: [redis.yaml]\n"),
        ("k/dev/kustomization.yaml", overlay),
        ("k/prod/kustomization.yaml", overlay),
    ]);
    let answer = repository.run("init");
    answer.is(0, &["(manifests: k/prod)"]);
    assert!(answer.stdout.ends_with("  redis-conformance verify my-redis\n"), "{}", answer.stdout);
}

#[test]
fn no_verdict_is_promised_for_an_image_that_cannot_run() {
    let redis = REDIS.replace("redis:7-alpine", "goharbor/valkey-photon:v2.16.0");
    Repository::of(&[("redis.yaml", &redis)]).run("init").is(
        0,
        &["0 of 2 guarantees will get a verdict", "REDIS-1, REDIS-2: the image of your Redis"],
    );
}

#[test]
fn no_verdict_is_promised_for_an_archive_in_place_of_a_program() {
    let redis = REDIS.replace("redis:7-alpine", "goharbor/valkey-photon:v2.16.0");
    let config = "images: {goharbor/valkey-photon: ./valkey.tar}\n";
    let files =
        [("redis.yaml", redis.as_str()), ("redis-conformance.yaml", config), ("valkey.tar", "")];
    Repository::of(&files).run("init").is(0, &["0 of 2 guarantees will get a verdict"]);
}
