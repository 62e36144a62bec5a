//! A user's feature in the steps of the vocabulary passes and fails rightly, whatever the login and
//! the topology are.

mod five;
mod promises;
mod topologies;

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::{Value, json};
use std::{fs, path::Path};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const AOF: &str = "appendonly yes\nappendfsync always";

/// A StatefulSet with a claim and a Service. The Secret is mounted at `/secret`.
fn redis(name: &str, config: &str, secret: &Value) -> String {
    let config = config.replace('\n', "\n    ");
    format!(
        "{{apiVersion: v1, kind: Secret, metadata: {{name: {name}}}, stringData: {secret}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {{name: {name}}}
data:
  redis.conf: |
    protected-mode no
    {config}
---
{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: {{app: {name}}}, ports: [{{port: 6379}}]}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: {name}}}
spec:
  serviceName: {name}
  replicas: 1
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args: [/conf/redis.conf]
        volumeMounts: [{{name: conf, mountPath: /conf}}, {{name: secret, mountPath: /secret}}, {{name: data, mountPath: /data}}]
      volumes: [{{name: conf, configMap: {{name: {name}}}}}, {{name: secret, secret: {{secretName: {name}}}}}]
  volumeClaimTemplates: [{{metadata: {{name: data}}, spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}}}]
"
    )
}

fn with_acl_user(persistence: &str) -> (&'static str, String) {
    let users = "user default off ~* +@all\nuser app on >made-up-for-the-app ~app:* +@all";
    ("redis.yaml", redis("redis", &format!("{persistence}\n{users}"), &json!({})))
}

fn with_tls(persistence: &str) -> (&'static str, String) {
    let made = rcgen::generate_simple_self_signed(["redis".to_owned()]).expect("a certificate");
    let secret = json!({"tls.crt": made.cert.pem(), "tls.key": made.signing_key.serialize_pem()});
    let tls = "port 0\ntls-port 6379\ntls-cert-file /secret/tls.crt\ntls-key-file /secret/tls.key\ntls-ca-cert-file /secret/tls.crt";
    ("redis.yaml", redis("redis", &format!("{persistence}\n{tls}"), &secret))
}

fn in_compose(persistence: &str) -> (&'static str, String) {
    let options = persistence.lines().map(|line| format!(" --{line}")).collect::<String>();
    let service = format!(
        "image: redis:7\n    restart: always\n    command: redis-server{options}\n    volumes: [data:/data]"
    );
    ("compose.yaml", format!("services:\n  redis:\n    {service}\nvolumes:\n  data:\n"))
}

struct Report(Value);

impl Report {
    fn of(feature: &str, (file, manifests): (&str, String), arguments: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let feature = if feature.contains('\n') {
            feature.to_owned()
        } else {
            read(&format!("tests/suite/vocabulary/{feature}.feature"))
        };
        let config = format!("systems: {{own: {{features: own.feature, manifests: {file}}}}}");
        for (name, text) in
            [(file, manifests), ("own.feature", feature), ("redis-conformance.yaml", config)]
        {
            fs::write(folder.path().join(name), text).expect("written");
        }
        Self::in_folder(folder.path(), &[&["own"], arguments].concat())
    }

    fn in_folder(folder: &Path, arguments: &[&str]) -> Self {
        let mut program = executable::command();
        let output = program
            .args(["verify", "--format", "json"])
            .args(arguments)
            .current_dir(folder)
            .finish();
        Self(output.json())
    }

    #[track_caller]
    fn stands(&self, expected: &[&str]) {
        let guarantees = self.0["guarantees"].as_array().expect("guarantees");
        let standing = |guarantee: &Value| {
            if guarantee["blocked_by"].is_string() {
                json!("blocked")
            } else {
                guarantee["standing"].clone()
            }
        };
        let messages: Vec<_> = self
            .scenarios()
            .map(|scenario| [&scenario["step"], &scenario["message"], &scenario["reason"]])
            .collect();
        assert_eq!(guarantees.iter().map(standing).collect::<Vec<_>>(), expected, "{messages:#?}");
    }

    fn scenarios(&self) -> impl Iterator<Item = &Value> {
        self.0["guarantees"]
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(|guarantee| guarantee["scenarios"].as_array().into_iter().flatten())
    }

    /// The report has this finding, with a fix and with a line of `manifests` that holds this text.
    #[track_caller]
    fn finds(&self, id: &str, manifests: &str, text: &str) {
        let mut findings = self.0["findings"].as_array().into_iter().flatten();
        let finding = findings
            .find(|finding| finding["id"] == id)
            .unwrap_or_else(|| panic!("no {id}: {:#}", self.0["findings"]));
        let line = finding["line"]
            .as_u64()
            .and_then(|line| manifests.lines().nth(usize::try_from(line).ok()? - 1));
        assert!(
            line.is_some_and(|line| line.contains(text)) && finding["fix"]["text"].is_string(),
            "{line:?}: {finding:#}"
        );
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(format!("{ROOT}/{path}")).expect("a file of the repository")
}

#[rstest]
#[case::acl_user(with_acl_user)]
#[case::tls(with_tls)]
#[case::compose(in_compose)]
#[ignore = "slow: runs many scenarios in real time"]
fn a_single_redis_holds_with_an_append_only_file_and_not_without(
    #[case] manifests: fn(&str) -> (&'static str, String),
) {
    Report::of("single", manifests(AOF), &[]).stands(&["holds", "holds", "violated"]);
    let forgetful = manifests("appendonly no");
    let report = Report::of("single", forgetful.clone(), &["--guarantee", "ONE-1"]);
    report.stands(&["violated"]);
    report.finds("snapshot-only", &forgetful.1, "appendonly no");
}

#[rstest]
#[case::sentinel("control-sentinel", ("", ""), None)]
#[case::cluster("cluster-six", ("", ""), None)]
#[case::sentinel_without_quorum("sentinel-no-quorum", ("", ""), Some(("sentinel-quorum-unreachable", "monitor")))]
#[case::cluster_without_failover("cluster-six", ("- --cluster-enabled", "- --cluster-replica-no-failover\n            - 'yes'\n            - --cluster-enabled"), Some(("", "")))]
#[ignore = "slow: runs Sentinels or a Redis Cluster"]
fn a_replica_takes_over_unless_the_settings_prevent_it(
    #[case] set: &str,
    #[case] change: (&str, &str),
    #[case] cause: Option<(&str, &str)>,
) {
    let manifests =
        read(&format!("fixtures/survival/{set}/redis.yaml")).replacen(change.0, change.1, 1);
    let only: &[&str] = if cause.is_some() { &["--guarantee", "SET-1"] } else { &[] };
    let report = Report::of("replicated", ("redis.yaml", manifests.clone()), only);
    let Some((id, text)) = cause else { return report.stands(&["holds", "holds"]) };
    report.stands(&["violated"]);
    assert!(
        report
            .scenarios()
            .all(|scenario| scenario["step"] == "Then another Redis is master within 25 seconds"),
        "{:#}",
        report.0
    );
    if !id.is_empty() {
        report.finds(id, &manifests, text);
    }
}

#[rstest]
#[case::for_a_moment(8, "holds")]
#[case::for_good(600, "broken")]
#[ignore = "slow: runs Sentinels"]
fn silent_sentinels_get_time_to_confirm_that_the_master_stayed(
    #[case] seconds: u32,
    #[case] standing: &str,
) {
    let start = "exec redis-server /tmp/sentinel.conf";
    let pause = format!(
        "until redis-cli get pause | grep -qx yes; do sleep 0.2; done; redis-cli -p 26379 client pause {seconds}000"
    );
    let manifests = read("fixtures/survival/control-sentinel/redis.yaml")
        .replace(start, &format!("({pause}) & {start}"));
    let steps = "Given Redis runs\nAnd Redis answers \"SET pause yes\" with \"OK\"\nThen the master stays the same for 3 seconds";
    let report = Report::of(
        &format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}\n"),
        ("redis.yaml", manifests),
        &[],
    );
    report.stands(&[standing]);
    assert_eq!(
        report.0.to_string().contains("most Sentinels do not name it"),
        standing == "broken",
        "{:#}",
        report.0
    );
}

/// Without a Service for the Sentinels, a new client follows the pod's address while the old one
/// still waits for its timeout.
#[test]
#[ignore = "slow: runs Sentinels"]
fn an_outage_ends_although_a_connection_to_the_old_pod_fails_later() {
    let changes = [
        ("replicas: 3", "replicas: 1"),
        ("6379 2", "6379 1"),
        ("to-write 1", "to-write 0"),
        ("port: 26379", "port: 26380"),
    ];
    let manifests = changes
        .iter()
        .fold(read("fixtures/survival/control-sentinel/redis.yaml"), |text, (from, to)| {
            text.replace(from, to)
        });
    let steps = "Given Redis runs\nAnd clients keep writing keys\nWhen Redis is deleted\nThen the outage lasts at most 30 seconds";
    Report::of(
        &format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}\n"),
        ("redis.yaml", manifests),
        &[],
    )
    .stands(&["holds"]);
}

#[test]
#[ignore = "slow: runs many scenarios in real time"]
fn a_scenario_chooses_one_of_several_redis() {
    let cache = "apiVersion: apps/v1
kind: Deployment
metadata: {name: cache}
spec:
  selector: {matchLabels: {app: cache}}
  template: {metadata: {labels: {app: cache}}, spec: {containers: [{name: redis, image: 'redis:7'}]}}";
    let report = Report::of(
        "several",
        ("redis.yaml", format!("{}---\n{cache}", redis("store", AOF, &json!({})))),
        &[],
    );
    report.stands(&["holds", "holds", "holds", "violated", "holds", "violated", "undecided"]);
}

#[test]
#[ignore = "slow: runs many scenarios in real time"]
fn a_scenario_does_not_pass_by_the_order_of_its_steps() {
    let probe = "        readinessProbe: {tcpSocket: {port: 6379}, initialDelaySeconds: 3, periodSeconds: 1}\n        args:";
    let manifests = redis("redis", "save \"\"", &json!({})).replace("        args:", probe);
    let feature = read("tests/suite/vocabulary/forgetful.feature");
    let expected: Vec<&str> =
        feature.lines().filter_map(|line| line.trim().strip_prefix("Rule: ")).collect();
    Report::of(&feature, ("redis.yaml", manifests), &[]).stands(&expected);
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_fault_of_the_start_blocks_a_guarantee_about_a_later_one_and_names_its_line() {
    let manifests = read("fixtures/survival/replica-without-password/redis.yaml");
    let report =
        Report::of("replicated", ("redis.yaml", manifests.clone()), &["--guarantee", "SET-1"]);
    report.stands(&["blocked"]);
    report.finds("replica-cannot-log-in", &manifests, "requirepass");
}

#[test]
fn a_check_that_saw_nothing_gets_no_tick() {
    let feature = read("tests/suite/vocabulary/traps.feature");
    let expected: Vec<&str> =
        feature.lines().filter_map(|line| line.trim().strip_prefix("Rule: ")).collect();
    let report = Report::of(&feature, ("redis.yaml", redis("redis", "save \"\"", &json!({}))), &[]);
    report.stands(&expected);
    assert!(!report.0.to_string().contains("unplanned-restart"), "{:#}", report.0["findings"]);
}

#[test]
fn a_rollout_changes_the_password_and_keeps_the_data() {
    let (folder, with) = (tempfile::tempdir().expect("a folder"), |password| {
        redis("redis", &format!("{AOF}\nrequirepass {password}"), &json!({}))
    });
    let steps = "Given Redis runs\nAnd clients have written keys\nWhen the variant \"new\" is applied\nAnd Redis is rolled out
        And \"PING\" is sent to Redis with the password \"made-up-first\"\nThen the answer is the error \"WRONGPASS\"
        When the whole cluster is stopped and started\nThen no acknowledged writes are lost";
    let config = "systems: {own: {features: own.feature, manifests: old.yaml, variants: {new: {manifests: new.yaml}}}}".to_owned();
    let feature = format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}\n");
    let files = [with("made-up-first"), with("made-up-second"), feature, config];
    for (name, text) in
        ["old.yaml", "new.yaml", "own.feature", "redis-conformance.yaml"].into_iter().zip(files)
    {
        fs::write(folder.path().join(name), text).expect("written");
    }
    Report::in_folder(folder.path(), &["own"]).stands(&["holds"]);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn each_node_of_a_compose_cluster_may_have_its_own_port() {
    let options = "--cluster-enabled yes --protected-mode no";
    let node = |n| {
        format!("  n{n}: {{image: 'redis:7', command: redis-server --port 700{n} {options}}}\n")
    };
    let create =
        "until redis-cli --cluster create n1:7001 n2:7002 n3:7003 --cluster-yes; do sleep 1; done";
    let create = format!("  create: {{image: 'redis:7', command: [sh, -c, '{create}']}}\n");
    let compose = format!("services:\n{}{create}", [1, 2, 3].map(node).concat());
    let steps =
        "Given Redis runs\nWhen \"PING\" is sent to each master\nThen the number of answers is 3";
    Report::of(
        &format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}\n"),
        ("compose.yaml", compose),
        &[],
    )
    .stands(&["holds"]);
}

#[test]
fn a_volume_of_compose_is_called_as_in_its_file() {
    let (file, compose) = in_compose(AOF);
    let steps = "Given Redis runs\nThen the data directory of the running Redis is on the claim \"shop_data\"";
    let compose =
        compose.replace("data:/data", "shop_data:/data").replace("  data:", "  shop_data:");
    Report::of(&format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}\n"), (file, compose), &[])
        .stands(&["holds"]);
}

#[test]
fn a_claim_is_called_by_its_template_or_by_its_own_name() {
    let mut feature = "Feature: F\n".to_owned();
    for (number, claim) in ["data", "data-redis-0", "other"].iter().enumerate() {
        let checks = format!(
            "Then the data directory of the running Redis is on the claim \"{claim}\"\nAnd Redis mounts the claim \"{claim}\" at its data directory"
        );
        feature +=
            &format!("@A-{number}\nRule: R\n@shared\nScenario: s\nGiven Redis runs\n{checks}\n");
    }
    Report::of(&feature, with_acl_user(AOF), &[]).stands(&["holds", "holds", "violated"]);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn the_old_master_of_a_shard_rejoins_it() {
    let steps = "Given Redis runs\nAnd clients have written keys\nWhen the master is frozen\nThen another Redis is master within 40 seconds
        When the fault is healed\nThen the old master rejoins as a replica and has every acknowledged write";
    let manifests = ("redis.yaml", read("fixtures/survival/cluster-six/redis.yaml"));
    Report::of(&format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}\n"), manifests, &[])
        .stands(&["holds"]);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn wait_asks_each_shard_that_took_a_write() {
    let mut steps = "Given Redis runs\n".to_owned();
    for keys in [&["a", "b", "c"][..], &["a"]] {
        for key in keys {
            steps += &format!("When \"SET {key} 1\" is sent to Redis\n");
        }
        steps += &format!(
            "And \"WAIT 1 20000\" is sent to Redis\nThen each answer is 1\nAnd the number of answers is {}\n",
            keys.len()
        );
    }
    let manifests = ("redis.yaml", read("fixtures/survival/cluster-six/redis.yaml"));
    Report::of(&format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{steps}"), manifests, &[])
        .stands(&["holds"]);
}

#[test]
fn a_replica_follows_a_fixed_address_of_compose() {
    let master = "master: {image: 'redis:7', command: --repl-diskless-sync-delay 0, networks: {own: {ipv4_address: 10.9.8.7}}}";
    let replica = "replica: {image: 'redis:7', command: redis-server --replicaof 10.9.8.7 6379, networks: [own]}";
    let compose = format!(
        "services:\n  {master}\n  {replica}\nnetworks: {{own: {{ipam: {{config: [{{subnet: 10.9.8.0/24}}]}}}}}}\n"
    );
    let feature = "Feature: F\n@A-1\nRule: R\nScenario: s\nGiven Redis runs\nThen the setting \"maxclients\" of each replica is at least 1\n";
    let report = Report::of(feature, ("compose.yaml", compose), &[]);
    report.stands(&["holds"]);
}

#[test]
fn writes_that_wait_count_as_an_outage() {
    let steps = "Given Redis runs\nAnd clients keep writing keys\nWhen Redis is frozen\nAnd the fault lasts for 600 ms\nAnd the fault is healed";
    let rule = |id: u8, limit: &str| {
        format!("@A-{id}\nRule: R\nScenario: s\n{steps}\nThen the outage lasts at most {limit}\n")
    };
    let feature = format!("Feature: F\n{}{}", rule(1, "200 ms"), rule(2, "60 seconds"));
    let report = Report::of(&feature, with_acl_user("save \"\""), &[]);
    report.stands(&["violated", "holds"]);
    assert!(
        report.scenarios().all(|scenario| scenario["history"]["outage"]["recovered"] == true),
        "{:#}",
        report.0
    );
}

#[test]
fn a_mistyped_step_gets_a_hint_before_anything_starts() {
    let feature = "Feature: F\n@A-1\nRule: R\nScenario: s\nGiven Redis runs\nWhen the mastr is killed\nThen Redis recovers within 5 s\n";
    let report = Report::of(feature, with_acl_user(AOF), &[]);
    let scenario = report.scenarios().next().expect("a scenario");
    assert!(
        scenario["message"]
            .as_str()
            .is_some_and(|message| message.contains("did you mean `When the master is killed`?")),
        "{scenario}"
    );
    assert_eq!(scenario["steps"], json!([]));
}

#[test]
fn an_application_is_tried_with_its_own_address() {
    let compose = |host: &str| {
        let (file, text) = in_compose(AOF);
        let web = format!(
            "  web:\n    image: registry.example.org/web:1\n    environment: [REDIS_URL=redis://{host}:6379]\nvolumes:\n"
        );
        (file, text.replace("\nvolumes:\n", &format!("\n{web}")))
    };
    Report::of("applications", compose("redis"), &[]).stands(&["holds", "holds"]);
    let report = Report::of("applications", compose("redis-master"), &["--guarantee", "APP-2"]);
    report.stands(&["violated"]);
    report.finds("client-host-not-found", &compose("redis-master").1, "REDIS_URL");
}

#[rstest]
#[case("RollingUpdate", "violated")]
#[case("Recreate", "holds")]
fn an_overlap_is_found_although_the_old_redis_answers_no_poll(
    #[case] strategy: &str,
    #[case] standing: &str,
) {
    let manifests = format!(
        "{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: redis}}
spec:
  strategy: {{type: {strategy}}}
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      initContainers:
      - {{name: stall, image: 'redis:7', command: [sh, -c, 'timeout 5 redis-cli -h redis client pause 60000 || true']}}
      containers:
      - {{name: redis, image: 'redis:7', readinessProbe: {{tcpSocket: {{port: 6379}}, periodSeconds: 1}}}}
"
    );
    let steps =
        "Given Redis runs\nWhen Redis is rolled out\nThen no two Redis served at the same time";
    let feature =
        format!("Feature: rollout\n@ONE-1\nRule: one Redis\nScenario: a rollout\n{steps}\n");
    let report = Report::of(&feature, ("redis.yaml", manifests), &[]);
    report.stands(&[standing]);
    assert_eq!(
        report.0.to_string().contains("served at once: their logs show"),
        standing == "violated",
        "{:#}",
        report.0
    );
}
