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
    redis_conformance::manifest::embedded(&text).expect("YAML")["systems"].clone()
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
