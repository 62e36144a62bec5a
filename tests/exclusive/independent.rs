//! The documents against a second implementation, which shares nothing with our reference systems.

use crate::{alone, examples::try_page, executable, report};
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::Value;
use std::{fs, path::Path, process::Command, sync::Once};
use tempfile::TempDir;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// Holds the image cache, and the evidence of a test that fails.
const SCRATCH: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/independent");

/// Mounts a changed source file over the one in the image.
const MOUNT_SOURCE: &str = "resources: [k8s]
configMapGenerator: [{name: source, namespace: mcp, files: [src/mcp_servers/tenants.py]}]
patches:
  - target: {kind: Deployment, name: mcp-.*}
    patch: |
      - {op: add, path: /spec/template/spec/volumes, value: [{name: source, configMap: {name: source}}]}
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts
        value: [{name: source, mountPath: /app/src/mcp_servers/tenants.py, subPath: tenants.py}]
";

/// The servers may reach only Redis and DNS, and nothing may come in. A tenant's backend must be
/// reached all the same.
const DEFAULT_DENY: &str = "---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: default-deny, namespace: mcp}
spec: {podSelector: {}, policyTypes: [Ingress, Egress], egress: [{ports: [{port: 6379}, {port: 53, protocol: UDP}]}]}
";

fn program() -> Command {
    executable::command()
}

/// The program with a cache that has the Python server's image, and without the images of this
/// machine's Docker.
fn program_with_image() -> Command {
    static LOADED: Once = Once::new();
    let with_cache = || {
        let mut program = program();
        program
            .env_remove("REDIS_CONFORMANCE_WITHOUT_REGISTRY")
            .env("XDG_CACHE_HOME", SCRATCH)
            .env("DOCKER_HOST", "unix:///dev/null");
        program
    };
    LOADED.call_once(|| {
        let archive = tempfile::NamedTempFile::new().expect("a file");
        Command::new(Path::new(ROOT).join("ci/tenant-image")).arg(archive.path()).succeeds();
        with_cache().args(["images", "rm", "--all"]).succeeds();
        with_cache().args(["images", "load"]).arg(archive.path()).succeeds();
    });
    with_cache()
}

fn copy_of(system: &str) -> TempDir {
    let copy = tempfile::tempdir().expect("a folder");
    Command::new("cp")
        .arg("-r")
        .arg(format!("{ROOT}/fixtures/independent/{system}/."))
        .arg(copy.path())
        .succeeds();
    copy
}

fn verify(system: &str, repository: &TempDir, arguments: &[&str]) -> Value {
    let mut program = if system == "mcp" { program_with_image() } else { program() };
    program
        .args(["verify", system, "--format", "json", "--evidence", &format!("{SCRATCH}/evidence")])
        .args(arguments);
    program.current_dir(repository).finish().json()
}

/// Asserts that nothing failed but the cache document's own restore, and returns the guarantees
/// that do not hold.
fn undecided(report: &Value) -> Vec<&str> {
    for (id, scenarios) in report::outcomes(report) {
        let mut failed =
            scenarios.iter().filter(|(outcome, _)| outcome == "failed" || outcome == "broken");
        assert!(
            failed.all(|(_, words)| id == "HA-21" && words.contains("restores nothing")),
            "{id}: {scenarios:#?}"
        );
    }
    let guarantees = report["guarantees"].as_array().expect("guarantees").iter();
    let open = guarantees.filter(|guarantee| {
        !matches!(guarantee["standing"].as_str(), Some("holds" | "holds-in-part"))
    });
    open.filter_map(|guarantee| guarantee["id"].as_str()).collect()
}

#[rstest]
#[case::mcp("mcp", "k8s", 29, &["MCP-P11", "MCP-P14"])]
#[case::agentsmith("agentsmith", "k8s", 15, &["BUS-5", "BUS-12"])]
#[case::aikernel("aikernel", "infrastructure/kubernetes/redis", 27, &["HA-23", "HA-24", "HA-21"])]
#[ignore = "slow: runs a whole system"]
fn a_whole_system_violates_only_what_its_document_gets_wrong(
    #[case] system: &str,
    #[case] manifests: &str,
    #[case] total: usize,
    #[case] open: &[&str],
) {
    let _alone = alone();
    let report = verify(system, &copy_of(system), &["--manifests", manifests, "--jobs", "9"]);
    assert_eq!((undecided(&report), report::outcomes(&report).len()), (open.to_vec(), total));
}

#[test]
#[ignore = "slow: builds an image with pip"]
fn tenants_reload_without_any_config_and_the_report_asks_for_the_rest() {
    let _alone = alone();
    let copy = copy_of("mcp");
    fs::write(copy.path().join("redis-conformance.yaml"), "registries: {offline: true}")
        .expect("written");
    let policy = copy.path().join("k8s/redis-networkpolicy.yaml");
    fs::write(&policy, fs::read_to_string(&policy).expect("the policy") + DEFAULT_DENY)
        .expect("written");
    let tags = "@MCP-P9 or @MCP-P11 or @MCP-R1 or @MCP-R2 or @MCP-S2 or @MCP-S4 or @MCP-S6";
    let report = verify("mcp", &copy, &["--manifests", ".", "--tags", tags]);
    let outcomes = report::outcomes(&report);
    assert_eq!((undecided(&report), outcomes.len()), (vec!["MCP-P11", "MCP-S4", "MCP-S6"], 7));
    assert!(!report.to_string().contains("\"mcp-server\""), "our example server ran: {report:#}");
    let (_, lines) = outcomes["MCP-S4"][0]
        .1
        .split_once("redis-conformance.yaml:\n")
        .expect("lines for the config file");
    fs::write(copy.path().join("pasted.yaml"), lines).expect("written");
    let pasted =
        redis_conformance_plan::config_file::Config::read(&copy.path().join("pasted.yaml"))
            .expect("a valid config file");
    assert_eq!(
        pasted.mcp.values().map(|server| server.environment.is_empty()).collect::<Vec<_>>(),
        [false, false]
    );
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_cache_without_overlays_or_runbooks_is_held_to_the_document() {
    let _alone = alone();
    let tags = "@HA-3 or @HA-18 or @HA-21 or @HA-25";
    let report = verify(
        "aikernel",
        &copy_of("aikernel"),
        &["--manifests", "infrastructure/kubernetes/redis", "--tags", tags, "--jobs", "9"],
    );
    assert_eq!((undecided(&report), report::outcomes(&report).len()), (vec!["HA-21"], 4));
    assert_eq!(warnings(&report), ["HA-21 redis-configmap.yaml:13"]);
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_cache_without_overlays_is_warned_of_its_quorum_and_budget_after_scaling() {
    let _alone = alone();
    let report = verify(
        "aikernel",
        &copy_of("aikernel"),
        &["--manifests", "infrastructure/kubernetes/redis", "--guarantee", "HA-20"],
    );
    assert_eq!(
        warnings(&report),
        ["HA-20 start-sentinel.sh:10", "HA-20 redis-pdb.yaml:7", "HA-20 start-sentinel.sh:14"]
    );
}

#[rstest]
#[case::never_reconnects("never-reconnects", "MCP-S7", "a new tenant is not in Redis")]
#[case::does_not_load("does-not-load-at-start", "MCP-R2", "did not load")]
#[case::ignores_a_failed_write(
    "ignores-failed-write",
    "MCP-S5",
    "reports success although Redis has not stored"
)]
#[ignore = "slow: runs a whole system"]
fn a_planted_fault_violates_its_guarantee(
    #[case] fault: &str,
    #[case] id: &str,
    #[case] reason: &str,
) {
    let _alone = alone();
    let copy = copy_of("mcp");
    Command::new("patch")
        .args(["-p1", "-i", &format!("faults/{fault}.diff")])
        .current_dir(&copy)
        .succeeds();
    fs::write(copy.path().join("kustomization.yaml"), MOUNT_SOURCE).expect("written");
    let report = verify("mcp", &copy, &["--manifests", ".", "--guarantee", id]);
    let scenarios = &report::outcomes(&report)[id];
    assert!(
        scenarios.iter().all(|(outcome, words)| outcome == "passed" || words.contains(reason)),
        "{scenarios:#?}"
    );
    assert_eq!(report["exit"]["code"], 1, "{scenarios:#?}");
}

/// Runs the guarantees that the faults below could affect. Returns the violated ones and the
/// warnings, each as `ID FILE:LINE`.
fn faults_found(system: &str, copy: &TempDir) -> (Vec<String>, Vec<String>) {
    let (manifests, tags) = match system {
        "mcp" => ("k8s", "@MCP-P9 or @MCP-P10 or @MCP-P11 or @MCP-S1 or @MCP-S3 or @MCP-S8"),
        _ => (
            "infrastructure/kubernetes/redis",
            "@HA-1 or @HA-3 or @HA-14 or @HA-15 or @HA-16 or @HA-17 or @HA-18",
        ),
    };
    let report = verify(system, copy, &["--manifests", manifests, "--tags", tags]);
    let guarantees = report["guarantees"].as_array().expect("guarantees").iter();
    let scenarios =
        guarantees.flat_map(|guarantee| guarantee["scenarios"].as_array().expect("scenarios"));
    let failed = scenarios
        .filter(|scenario| scenario["outcome"] == "failed" || scenario["outcome"] == "broken");
    let mut violated: Vec<String> =
        failed.map(|scenario| located(&scenario["guarantee"], &scenario["manifests"][0])).collect();
    violated.dedup();
    (violated, warnings(&report))
}

fn warnings(report: &Value) -> Vec<String> {
    report["findings"]
        .as_array()
        .expect("findings")
        .iter()
        .map(|finding| located(&finding["id"], finding))
        .collect()
}

fn located(id: &Value, place: &Value) -> String {
    let file = place["file"].as_str().and_then(|path| path.rsplit('/').next());
    format!("{} {}:{}", id.as_str().expect("an id"), file.unwrap_or_default(), place["line"])
}

#[rstest]
#[case("aikernel", "password-in-sed", true, "HA-14 start-redis.sh:20")]
#[case("aikernel", "readable-copy-of-password", false, "HA-14 redis-statefulset.yaml:36")]
#[case("aikernel", "policy-admits-no-client", true, "HA-15 redis-networkpolicy.yaml:12")]
#[case("aikernel", "policy-blocks-prometheus", true, "HA-15 redis-networkpolicy.yaml:22")]
#[case("aikernel", "monitor-selects-nothing", true, "HA-16 redis-servicemonitor.yaml:8")]
#[case("aikernel", "alert-for-another-namespace", true, "HA-17 redis-alerts.yaml:29")]
#[case("aikernel", "alert-for-a-misspelt-metric", true, "HA-17 redis-alerts.yaml:47")]
#[case("aikernel", "alert-hidden-by-another", false, "HA-17 redis-alerts.yaml:41")]
#[case("mcp", "compose-databases-collide", true, "MCP-S8 docker-compose.yml:44")]
#[case("mcp", "template-has-a-used-database", false, "MCP-P11 deployment.yaml:13")]
#[case("mcp", "port-from-service-links", true, "MCP-S3 deployment.yaml:9")]
#[ignore = "slow: runs a whole system"]
fn a_planted_fault_violates_or_warns_at_its_line(
    #[case] system: &str,
    #[case] fault: &str,
    #[case] is_violation: bool,
    #[case] expected: &str,
) {
    let _alone = alone();
    let copy = copy_of(system);
    Command::new("patch")
        .args(["-p1", "-i", &format!("faults/{fault}.diff")])
        .current_dir(&copy)
        .succeeds();
    let (violated, warnings) = faults_found(system, &copy);
    assert_eq!(violated, Vec::from_iter(is_violation.then_some(expected)), "{warnings:?}");
    assert!(is_violation || warnings.iter().any(|warning| warning == expected), "{warnings:?}");
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn an_alert_that_cannot_fire_is_a_warning_and_no_plain_tick() {
    let _alone = alone();
    let copy = copy_of("aikernel");
    Command::new("patch")
        .args(["-p1", "-i", "faults/alert-hidden-by-another.diff"])
        .current_dir(&copy)
        .succeeds();
    let arguments = [
        "verify",
        "aikernel",
        "--manifests",
        "infrastructure/kubernetes/redis",
        "--tags",
        "@HA-17 and not @shared",
    ];
    let output = program()
        .args(arguments)
        .args(["--report", "json=report.json"])
        .current_dir(&copy)
        .finish();
    let text = &output.stdout;
    assert!(
        output.code == Some(0) && text.contains("⚠ HA-17") && text.contains("warning[HA-17]"),
        "{text}"
    );
    let report =
        serde_json::from_slice(&fs::read(copy.path().join("report.json")).expect("a report"))
            .expect("JSON");
    assert_eq!(warnings(&report), ["HA-17 redis-alerts.yaml:41"]);
}

#[test]
#[ignore = "slow: builds an image with pip"]
fn the_example_of_the_manual_runs_the_python_server() {
    let _alone = alone();
    let copy = copy_of("mcp");
    let wrong = try_page(
        Path::new("docs/guarantees/mcp-servers.md"),
        copy.path(),
        Some(&program_with_image()),
    );
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
