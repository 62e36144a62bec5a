//! A team's features beside the built-in systems and beside other Cucumber suites.

use super::Repository;
use rstest::rstest;

const REDIS: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: tenants}\nspec: {containers: [{name: redis, image: redis:7}]}\n";
const FEATURE: &str = "Feature: Names
  @TEAM-1
  Rule: The pod keeps its name
    Scenario: the name is read
      Given the manifests
      Then the object \"Pod/tenants\" has \"tenants\" at \"/metadata/name\"
";
const REPLACED: &str = "the built-in guarantees of mcp were not tested";
const SKIPPED: &str = "features/mcp/web was skipped";

/// Folders that are named like a built-in system, in a crate whose test is named like this program.
fn team() -> Repository {
    let cargo_toml = "[package]\nname = \"tools\"\n\n[[test]]\nname = \"redis-conformance\"\n";
    Repository::of(&[
        ("k8s/mcp/redis.yaml", REDIS),
        ("features/mcp/names.feature", FEATURE),
        ("Cargo.toml", cargo_toml),
    ])
}

#[rstest]
#[case::their_manifests("verify mcp --manifests k8s/mcp --guarantee MCP-P1", 1, &["MCP-P1", "features/mcp was not read"])]
#[case::the_examples("verify mcp --guarantee MCP-P1", 0, &["MCP-P1", "k8s/mcp was not tested", "--manifests k8s/mcp"])]
#[case::a_path("verify k8s/mcp --event container-killed", 0, &["container killed"])]
#[case::mutants("mutate --guarantee MCP-P1", 0, &["MCP-P1", "k8s/mcp was not tested"])]
fn folders_do_not_replace_a_built_in_system(
    #[case] command: &str,
    #[case] exit: i32,
    #[case] parts: &[&str],
) {
    team().run(command).is(exit, parts);
}

#[rstest]
#[case::verify("verify mcp", &["TEAM-1", REPLACED, SKIPPED])]
#[case::demo("demo mcp", &["TEAM-1", REPLACED, SKIPPED])]
#[case::gate("gate --base HEAD~", &[REPLACED, SKIPPED])]
fn what_does_not_run_with_a_configured_system_is_named(
    #[case] command: &str,
    #[case] parts: &[&str],
) {
    let repository = team();
    repository.write(&[
        (
            "redis-conformance.yaml",
            "systems: {mcp: {features: features/mcp, manifests: k8s/mcp}}\n",
        ),
        (
            "features/mcp/web/login.feature",
            "Feature: Login\n  Scenario: a user logs in\n    Then the page greets them\n",
        ),
    ]);
    repository.commit();
    repository.write(&[("features/mcp/names.feature", &FEATURE.replace("is read", "stays"))]);
    repository.commit();
    repository.run(command).is(0, parts);
}

#[test]
#[ignore = "slow: runs the tour"]
fn the_tour_shows_the_built_in_systems_whatever_the_team_has() {
    let repository = team();
    repository.write(&[(
        "redis-conformance.yaml",
        "systems: {mcp: {features: features/mcp, manifests: k8s/mcp}}\n",
    )]);
    repository.run("demo --tour").is(0, &["reloads its tenants", "All 5 guarantees hold"]);
}
