//! `verify SYSTEM` on trees that depend on their owner's cluster, or that have one fault.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use serde_json::Value;
use std::fs;
use tempfile::TempDir;

/// The bus of agentsmith, pinned to a node pool, with a Secret outside the files and with unrelated
/// objects.
const BUS: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis, namespace: agentsmith }
spec:
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      nodeSelector: { pool: storage }
      containers:
      - { name: redis, image: 'redis:7-alpine', args: [--maxmemory, 256mb, --maxmemory-policy, allkeys-lru, --save, ''] }
---
{ apiVersion: v1, kind: Service, metadata: { name: redis, namespace: agentsmith }, spec: { selector: { app: redis }, ports: [{ port: 6379 }] } }
---
apiVersion: v1
kind: Pod
metadata: { name: dispatcher, namespace: agentsmith, labels: { app: dispatcher } }
spec:
  nodeSelector: { kubernetes.io/hostname: rack-7 }
  containers:
  - name: dispatcher
    image: agentsmith-dispatcher:1.0
    env: [{ name: REDIS_URL, valueFrom: { secretKeyRef: { name: agentsmith-secrets, key: redis-url } } }]
---
{ apiVersion: v1, kind: Service, metadata: { name: dispatcher, namespace: agentsmith }, spec: { selector: { app: dispatcher }, ports: [{ port: 8080 }] } }
---
{ apiVersion: traefik.io/v1alpha1, kind: IngressRouteTCP, metadata: { name: open, namespace: agentsmith }, spec: { routes: [{ services: [{ name: redis }] }] } }
---
apiVersion: v1
kind: Pod
metadata: { name: blog, namespace: agentsmith }
spec: { containers: [{ name: blog, image: example.org/blog }], volumes: [{ name: posts, persistentVolumeClaim: { claimName: posts } }] }
";

const SECRET: &str = "{ apiVersion: v1, kind: Secret, metadata: { name: agentsmith-secrets, namespace: agentsmith }, stringData: { redis-url: 'redis://redis:6379' } }";
const OWN_SYSTEM: (&str, &str) =
    ("redis-conformance.yaml", "systems: { own: { features: own.feature, manifests: k8s } }");

struct Report {
    json: Value,
    text: String,
}

impl Report {
    fn of(files: &[(&str, &str)], arguments: &str) -> Self {
        let folder = TempDir::new().expect("a folder");
        for (name, text) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            fs::write(path, text).expect("written");
        }
        let output = executable::command()
            .args(["verify", "--manifests", "k8s", "--report", "json=report.json"])
            .args(arguments.split(' '))
            .env("REDIS_CONFORMANCE_WITHOUT_REGISTRY", "1")
            .current_dir(folder.path())
            .finish();
        let json =
            serde_json::from_slice(&fs::read(folder.path().join("report.json")).expect("a report"));
        let json = json.unwrap_or_else(|error| panic!("{error}: {}", output.stderr));
        Self { json, text: output.stdout }
    }

    #[track_caller]
    fn stands(&self, expected: &[&str]) {
        let guarantees = self.json["guarantees"].as_array().expect("guarantees").iter();
        let standings: Vec<&str> = guarantees
            .map(|guarantee| guarantee["standing"].as_str().expect("a standing"))
            .collect();
        assert_eq!(standings, expected, "{}", self.text);
    }

    #[track_caller]
    fn says_once(&self, words: &str) {
        assert_eq!(self.text.matches(words).count(), 1, "{words}\n{}", self.text);
    }
}

#[test]
fn stand_ins_start_the_pods_and_checks_read_what_was_written() {
    let report = Report::of(
        &[("k8s/bus.yaml", BUS)],
        "agentsmith --guarantee BUS-2 --guarantee BUS-9 --guarantee BUS-10 --guarantee BUS-12",
    );
    report.stands(&["holds", "violated", "holds-in-part", "holds"]);
    report.says_once(
        "2 objects have nothing to do with Redis and were left alone: 1 IngressRouteTCP, 1 Pod",
    );
    report.says_once("No node of this cluster has the label pool=storage");
    report.says_once("supply it by --with FILE");
    report
        .says_once("Tested with our example servers, not with your images\n  BUS-12: dispatcher\n");
    assert!(
        !report.text.contains("blog") && !report.text.contains("the stream of"),
        "{}",
        report.text
    );
}

#[test]
fn measurements_come_with_verbose() {
    Report::of(&[("k8s/bus.yaml", BUS)], "agentsmith --guarantee BUS-4 -v").says_once("0 are kept");
}

#[test]
fn an_invented_setting_of_redis_decides_nothing() {
    let variable = "env: [{ name: SIZE, valueFrom: { configMapKeyRef: { name: tuning, key: size } } }], args: [--maxmemory, $(SIZE)";
    let report = Report::of(
        &[("k8s/bus.yaml", &BUS.replace("args: [--maxmemory, 256mb", variable))],
        "agentsmith --guarantee BUS-1",
    );
    report.stands(&["undecided"]);
    report.says_once(
        "reads SIZE, and ConfigMap agentsmith/tuning is in no file: supply it by --with FILE",
    );
}

#[test]
fn an_invented_address_gives_no_server_a_database_number() {
    let report = Report::of(
        &[("k8s/bus.yaml", &BUS.replace("port: 8080", "port: 8002"))],
        "mcp --guarantee MCP-P10",
    );
    report.stands(&["undecided"]);
    report.says_once("no file has the database number of Pod agentsmith/dispatcher");
}

#[test]
fn a_variant_gets_the_supplied_secret_and_own_features_keep_every_object() {
    let feature = r#"Feature: Own
  @OWN-1
  Rule: It runs
    Scenario: from an overlay
      Given Redis runs from the variant "other"
      Then the key "redis-url" of the secret "agentsmith-secrets" is "redis://redis:6379"
      When the document's commands are run
        """
        kubectl get pod blog -n agentsmith
        """
  @OWN-2
  Rule: A stand-in is no claim of the manifests
    Scenario: its size
      Given Redis runs from the variant "other"
      Then the object "agentsmith/PersistentVolumeClaim/posts" is present
"#;
    let files = [
        ("k8s/overlays/other/bus.yaml", BUS),
        ("secret.yaml", SECRET),
        ("own.feature", feature),
        OWN_SYSTEM,
    ];
    let report = Report::of(&files, "own --with secret.yaml");
    report.stands(&["holds", "violated"]);
    report.says_once("1 object has nothing to do with Redis and was left alone: 1 IngressRouteTCP");
}

#[test]
fn a_crashing_exporter_is_left_out_and_hides_no_other_fault() {
    let feature = r#"Feature: Own
  Background:
    Given Redis runs
  @OWN-1 @shared
  Rule: It evicts
    Scenario: the policy
      Then the setting "maxmemory-policy" of each master is "allkeys-lru"
  @OWN-2
  Rule: It persists
    Scenario: the file
      Then the setting "appendonly" of each master is "yes"
  @OWN-3 @metrics @shared
  Rule: It has metrics
    Scenario: they are scraped
      Then each exporter says that its Redis is up
  @OWN-4
  Rule: It has alerts
    Scenario: they need metrics
      Then each exporter says that its Redis is up
"#;
    let exporter = "      containers:
      - { name: metrics, image: 'redis:7-alpine', command: [sh, -c, 'echo unknown flag; exit 2'], ports: [{ containerPort: 9121 }], readinessProbe: { tcpSocket: { port: 9121 } } }\n";
    let manifests = BUS.replacen("      containers:\n", exporter, 1);
    let report =
        Report::of(&[("k8s/bus.yaml", &manifests), ("own.feature", feature), OWN_SYSTEM], "own");
    report
        .says_once("violated (exit 1): 2 of 4 guarantees are violated: OWN-2, OWN-3; 1 is blocked");
    report.says_once("seen      appendonly is \"no\"");
    report.says_once("a sidecar of Deployment agentsmith/redis does not start: container metrics");
    report.says_once("unknown flag");
    report.says_once("container metrics, does not start and was left out");
    assert!(
        report.json["guarantees"][3]["blocked_by"]
            .as_str()
            .is_some_and(|cause| cause.contains("container metrics"))
    );
}

#[test]
fn a_build_error_blocks_a_recommendation() {
    let report = Report::of(
        &[("k8s/kustomization.yaml", "resources: [bus.yaml, gone.yaml]"), ("k8s/bus.yaml", BUS)],
        "aikernel --guarantee HA-10 --guarantee HA-14",
    );
    report.says_once("2 guarantees are blocked by another fault: HA-10, HA-14");
    assert!(!report.text.contains("warning"), "{}", report.text);
}

#[test]
fn a_restore_that_brings_nothing_back_never_holds() {
    let feature = r#"Feature: Own
  Background:
    Given Redis runs
    And clients have written keys
    When Redis is deleted
  @OWN-1
  Rule: The document gives the restore
    Scenario: it is tried
      Then the restore brings back every acknowledged write
  @OWN-2
  Rule: The document gives none
    Scenario: a copy is tried
      Then the restore brings back every acknowledged write, or Redis ignores the file
    @side-check
    Scenario: Redis starts
      Then Redis is ready within 60 seconds
"#;
    Report::of(&[("k8s/bus.yaml", BUS), ("own.feature", feature), OWN_SYSTEM], "own")
        .stands(&["violated", "not-proven"]);
}

fn exempting(entry: &str) -> String {
    format!("systems:\n  agentsmith:\n    exempt:\n      {entry}\n")
}

/// Runs `verify agentsmith` with one exemption.
fn verify_with_exemption(entry: &str, arguments: &str) -> Finished {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("bus.yaml"), BUS).expect("written");
    fs::write(folder.path().join("redis-conformance.yaml"), exempting(entry)).expect("written");
    executable::command()
        .args(["verify", "agentsmith", "--manifests", "bus.yaml"])
        .args(arguments.split(' '))
        .env("REDIS_CONFORMANCE_WITHOUT_REGISTRY", "1")
        .current_dir(folder.path())
        .finish()
}

#[rstest::rstest]
fn an_exempt_guarantee_fails_no_run_and_is_in_every_report(
    #[values("text", "json", "junit", "html", "messages", "github", "gitlab", "sarif")]
    format: &str,
) {
    let Finished { code, output, .. } = verify_with_exemption(
        "BUS-9: behind the VPN",
        &format!("--guarantee BUS-2 --guarantee BUS-9 --format {format}"),
    );
    assert!(
        code == Some(0)
            && ["BUS-9", "exempt", "behind the VPN"].iter().all(|words| output.contains(words)),
        "{output}"
    );
}

#[rstest::rstest]
#[case::nothing_is_left("BUS-9: behind the VPN", 4, "exempt and not tested: BUS-9")]
#[case::no_reason("BUS-9: ' '", 2, "redis-conformance.yaml:4: the exemption has no reason")]
#[case::no_value("BUS-9:", 2, "the exemption has no reason")]
#[case::no_such_id(
    "BUS-99: gone",
    2,
    "redis-conformance.yaml:4: agentsmith has no guarantee BUS-99"
)]
fn an_exemption_alone_passes_nothing(
    #[case] entry: &str,
    #[case] expected: i32,
    #[case] words: &str,
) {
    verify_with_exemption(entry, "--guarantee BUS-9").is(expected, &[words]);
}

const DISPATCHER: &str = "image: agentsmith-dispatcher:1.0";

#[rstest::rstest]
#[case(
    DISPATCHER,
    "image: agentsmith-dispatcher:1.0\n    command: [dotnet, Bus.dll]",
    "has its own `command`"
)]
#[case(
    DISPATCHER,
    "image: agentsmith-dispatcher:1.0\n    readinessProbe: { httpGet: { path: /up, port: 8080 } }",
    "has a probe of /up"
)]
#[case("port: 8080", "port: 8081", "listens on port 8081")]
fn a_guarantee_that_needs_our_example_says_what_to_supply(
    #[case] old: &str,
    #[case] new: &str,
    #[case] why: &str,
) {
    let report =
        Report::of(&[("k8s/bus.yaml", &BUS.replace(old, new))], "agentsmith --guarantee BUS-12");
    report.stands(&["undecided"]);
    for words in [
        "Not tested: more information is needed",
        "needs the HTTP API of our example dispatcher",
        why,
        "exempt:",
    ] {
        report.says_once(words);
    }
}

#[test]
fn a_program_of_images_serves_a_container_with_a_command_and_the_report_names_it() {
    let folder = TempDir::new().expect("a folder");
    let program = folder.path().join("dispatcher");
    std::os::unix::fs::symlink(executable::PATH, &program).expect("linked");
    let config = format!("images: {{ example.org/bus: {} }}", program.display());
    let manifests =
        BUS.replace(DISPATCHER, "image: example.org/bus\n    command: [python, -m, bus]");
    let report = Report::of(
        &[("k8s/bus.yaml", &manifests), ("redis-conformance.yaml", &config)],
        "agentsmith --guarantee BUS-12",
    );
    report.stands(&["holds"]);
    assert!(
        report.text.contains("example.org/bus")
            && report.json.to_string().contains("example.org/bus"),
        "{}",
        report.text
    );
}
