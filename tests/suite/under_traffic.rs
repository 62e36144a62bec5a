//! Guarantees through an application to which clients keep sending requests.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished, checkout, read, write_script};
use rstest::rstest;
use serde_json::{Value, json};
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;

const LIBRARIES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/worker-libraries");

/// Returns a fixture in which the first text is replaced by the second.
fn changed(path: &str, (from, to): (&str, &str)) -> String {
    let text = read(checkout().join("fixtures").join(path));
    assert!(text.contains(from), "{path} lacks {from:?}");
    text.replacen(from, to, 1)
}

const UNCHANGED: (&str, &str) = ("", "");

/// Makes a system of the program, the feature and the manifests, by the name of each file.
fn system(program: &Path, feature: &str, manifests: &[(&str, String)]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let config = json!({
        "images": {"registry.example/orders:1": program, "registry.example/workers:1": program},
        "systems": {"orders": {"features": "orders.feature", "manifests": "k8s"}},
    });
    fs::write(folder.path().join("redis-conformance.yaml"), config.to_string()).expect("written");
    fs::write(folder.path().join("orders.feature"), feature).expect("written");
    fs::create_dir(folder.path().join("k8s")).expect("a folder");
    for (name, text) in manifests {
        fs::write(folder.path().join("k8s").join(name), text).expect("written");
    }
    folder
}

fn verify(folder: &TempDir, arguments: &[&str]) -> Finished {
    let mut command = executable::command();
    command.args(["verify", "orders", "--report=json=report.json"]).args(arguments);
    let finished = command.current_dir(folder.path()).finish();
    println!("{}", finished.output);
    finished.on_one_line()
}

/// Verifies the service that needs no library, after one change to it and one to its feature.
fn verify_plain(of_service: (&str, &str), of_feature: (&str, &str)) -> Finished {
    let feature = changed("traffic/plain/orders.feature", of_feature);
    let manifests = [("orders.yaml", changed("traffic/plain/k8s/orders.yaml", UNCHANGED))];
    let folder = system(Path::new("./orders.py"), &feature, &manifests);
    write_script(&folder.path().join("orders.py"), &changed("traffic/plain/orders.py", of_service));
    verify(&folder, &[])
}

const SWALLOWS: (&str, &str) = ("return self.answer(503)", "pass");
const REQUIRES_LOGIN: &str = r#"    def parse_request(self):
        if super().parse_request() and self.headers["Cookie"] == "id=1":
            return True
        self.send_response(200 if self.path == "/login" else 401)
        self.send_header("Set-Cookie", "id=1" if self.path == "/login" else "id=0")
        self.send_header("Content-Length", "0")
        self.send_header("Connection", "close")
        self.end_headers()

    def do_PUT(self):"#;
const READ_BACK: &str =
    r#"And each is read back by GET "/orders/${n}", whose answer contains "tea-${n}""#;

#[test]
fn a_tick_names_only_the_application_that_got_requests() {
    let orders = changed("traffic/plain/k8s/orders.yaml", UNCHANGED);
    let (deployment, _) = orders.split_once("---").expect("several objects");
    let idle = deployment.replace("orders", "workers");
    let feature = r#"Feature: Orders
      @ORD-1
      Rule: An unknown order is not found
        Scenario: it is asked for
          Given Redis runs
          And the workload "workers" is ready
          When GET "/orders/1" is sent to the Service "orders"
          Then the answer has status 404"#;
    let manifests = [("orders.yaml", orders), ("workers.yaml", idle)];
    let folder = system(Path::new("./orders.py"), feature, &manifests);
    write_script(&folder.path().join("orders.py"), &changed("traffic/plain/orders.py", UNCHANGED));

    let answer = verify(&folder, &[]);
    answer.is(0, &["with a program in place of registry.example/orders:1"]);
    let idle_caveat = "with a program in place of registry.example/workers:1";
    assert!(!answer.output.contains(idle_caveat), "{}", answer.output);
}

#[test]
fn orders_that_were_acknowledged_without_redis_are_lost() {
    verify_plain(SWALLOWS, UNCHANGED)
        .is(1, &["while Redis was away", "got status 201", "got status 404", "is not stored"]);
}

#[rstest]
#[case::correct(UNCHANGED, UNCHANGED, 0, "ORD-1")]
#[case::kept_values(
    UNCHANGED,
    (
        "And clients keep sending PUT \"/orders/",
        r#"And "ECHO orders" is sent to the master
      And the answer is kept as "folder"
      And clients keep sending PUT "/${folder}/"#
    ),
    0,
    "ORD-1"
)]
#[case::cookies(
    ("    def do_PUT(self):", REQUIRES_LOGIN),
    (
        "And clients keep sending",
        r#"And the client keeps cookies
      And GET "/login" is sent to the Service "orders"
      And clients keep sending"#
    ),
    0,
    "ORD-1"
)]
#[case::the_whole_cluster_restarts(
    UNCHANGED,
    (
        "Redis refuses connections for 3 seconds\n      Then the outage lasts at most 15 seconds",
        "the whole cluster is stopped and started\n      Then Redis is ready within 60 seconds"
    ),
    0,
    "ORD-1"
)]
#[case::slow_answers_are_no_outage(
    ("        self.answer(201)", "        threading.Event().wait(0.9)\n        self.answer(201)"),
    (r#"to the Service "orders""#, r#"to the Service "orders", 1 times a second"#),
    0,
    "ORD-1"
)]
#[case::no_restart(
    UNCHANGED,
    (r#"When the workload "orders" is restarted"#, ""),
    0,
    "without a restart of orders"
)]
#[case::a_bound_covers_the_application(
    SWALLOWS,
    ("no acknowledged writes", "at most 1 second of acknowledged writes"),
    1,
    "while Redis was away"
)]
#[case::too_slow(UNCHANGED, ("lasts at most 15 seconds", "lasts at most 1 second"), 1, "orders after")]
#[case::never_reconnects(
    ("            connection = None\n", ""),
    UNCHANGED,
    1,
    "requests to orders kept failing"
)]
#[case::never_answers(
    ("self.answer(201)", "self.answer(500)"),
    UNCHANGED,
    3,
    "orders does not work before the fault"
)]
#[case::read_finds_anything(
    ("self.answer(404)", "self.answer(200, b'tea-' + self.path.encode()[8:])"),
    UNCHANGED,
    3,
    "could not show a loss"
)]
#[case::read_finds_nothing(UNCHANGED, ("GET \"/orders", "GET \"/order"), 3, "finds no write")]
#[case::no_read(UNCHANGED, (READ_BACK, ""), 3, "no step says how")]
#[ignore = "slow: sends requests through an outage"]
fn the_verdict_follows_the_requests(
    #[case] of_service: (&str, &str),
    #[case] of_feature: (&str, &str),
    #[case] code: i32,
    #[case] message: &str,
) {
    verify_plain(of_service, of_feature).is(code, &[message]);
}

#[test]
#[ignore = "slow: calls a tool through a restart"]
fn a_tool_is_called_and_read_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let features = checkout().join("fixtures/traffic/tools");
    let manifests = checkout().join("k8s/mcp/base");
    let config = json!({"systems": {"orders": {"features": features, "manifests": manifests}}});
    fs::write(folder.path().join("redis-conformance.yaml"), config.to_string()).expect("written");
    verify(&folder, &[]).is(0, &["mcp-pdf-generator-server down"]);
}

/// Returns the system of a service with a real library. `bug` may be `correct`.
fn with_library(program: &str, bug: &str) -> TempDir {
    let installer = checkout().join("ci/worker-libraries");
    assert!(Command::new(installer).arg(LIBRARIES).status().expect("it starts").success());

    let arguments = ("redis-py, orders.py, correct", &*format!("{program}, {bug}"));
    // After a split vote the Sentinels wait for twice this time, which must fit into ORD-1's bound.
    let timeout = ("failover-timeout mymaster 10000", "failover-timeout mymaster 4000");
    let manifests = [
        ("orders.yaml", changed("traffic/sentinel/orders.yaml", arguments)),
        ("redis.yaml", changed("workers/sentinel/redis.yaml", timeout)),
    ];
    let feature = changed("traffic/sentinel/orders.feature", UNCHANGED);
    system(&Path::new(LIBRARIES).join("run"), &feature, &manifests)
}

/// Returns the longest time between two orders that the service has logged as stored, in seconds.
fn longest_gap_in_log(evidence: &Path) -> f64 {
    let mut times: Vec<f64> = Vec::new();
    for entry in fs::read_dir(evidence.join("logs")).expect("logs") {
        let log = read(entry.expect("an entry").path());
        let stored = log.lines().filter_map(|line| line.strip_prefix("stored "));
        times.extend(stored.map(|time| time.parse::<f64>().expect("a time")));
    }
    times.sort_by(f64::total_cmp);
    times.array_windows().map(|[earlier, later]| later - earlier).reduce(f64::max).expect("orders")
}

#[rstest]
#[ignore = "slow: installs and runs real libraries"]
fn a_correct_service_holds_and_its_log_confirms_the_outage(
    #[values("redis-py, orders.py", "ioredis, orders.js")] program: &str,
) {
    let folder = with_library(program, "correct");
    verify(&folder, &[]).passes();

    let report: Value =
        serde_json::from_str(&read(folder.path().join("report.json"))).expect("JSON");
    let scenario = &report["guarantees"][0]["scenarios"][0];
    let outage = &scenario["history"]["applications"][0]["outage"];
    let seconds = |field: &str| outage[field].as_f64().expect("a time") / 1000.0;
    let measured = seconds("until_ms") - seconds("from_ms");
    let evidence = folder.path().join(scenario["evidence"].as_str().expect("a folder"));
    let logged = longest_gap_in_log(&evidence);
    println!("{program}: measured {measured:.2} s, logged {logged:.2} s");
    assert!((measured - logged).abs() <= 0.5, "measured {measured} s, logged {logged} s");
}

#[rstest]
#[case("keeps-first-master", "ORD-1", "requests to orders kept failing")]
#[case("swallows-errors", "ORD-1", "while Redis was away")]
#[case("never-reloads", "ORD-1", "but Redis kept its writes")]
#[case("trusts-one-master", "ORD-2", "as Redis lost its writes")]
#[ignore = "slow: installs and runs real libraries"]
fn each_bug_is_red_for_its_reason(
    #[values("redis-py, orders.py", "ioredis, orders.js")] program: &str,
    #[case] bug: &str,
    #[case] guarantee: &str,
    #[case] reason: &str,
) {
    verify(&with_library(program, bug), &["--guarantee", guarantee]).is(1, &[reason]);
}
