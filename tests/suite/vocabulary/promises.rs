//! Each usual promise holds on its manifests, and is violated for the right reason after one change
//! to them.

use super::{ROOT, Report};
use rstest::rstest;
use std::{fs, process::Command};

const KIOSK: &str = "kiosk/kiosk.py";
const SHARDS: &str = "shards/compose.yaml";

#[rstest]
#[case(1, KIOSK, ("EX 120", "EX 1200"), "expected 100 seconds to 2 minutes")]
#[case(2, KIOSK, (" EX 120", ""), "the key never expires")]
#[case(7, KIOSK, ("self.send_header(\"Retry-After\", \"3600\")", "pass"), "the header Retry-After is absent")]
#[case(8, "single.yaml", ("\"300\"", "\"100\""), "answers do not fit")]
#[case(9, "trio.yaml", ("statefulset.kubernetes.io/pod-name: redis-0", "app: redis"), "READONLY")]
#[case(10, KIOSK, ("print(\"warning: not counted\", file=sys.stderr, flush=True)", "pass"), "expected a text with \"warning\"")]
#[case(11, "chart/templates/redis.yaml", (".Values.cache", "true"), "redis exists")]
#[case(12, "single.yaml", ("DEL, \"tally:old\"", "FLUSHDB"), "(nil) (nil)")]
#[case(13, "single.yaml", ("> 500", "> 5000"), "MailPilesUp")]
#[case(14, "single.yaml", ("\"600 1\"", "\"\""), "save")]
fn a_promise_holds_until_it_is_broken(
    #[case] number: u8,
    #[case] file: &str,
    #[case] change: (&str, &str),
    #[case] seen: &str,
) {
    try_promise(number, file, change, seen);
}

#[rstest]
#[case(3, (" --cluster-replicas 1", ""), "cluster_size is 6")]
#[case(4, ("  e: *node", "  e: {<<: *node, command: redis-server --cluster-enabled yes --cluster-node-timeout 2000}"), "appendonly on e")]
#[case(5, ("--appendonly yes", "--appendonly yes --cluster-replica-no-failover yes"), "master")]
#[case(6, ("timeout 2000", "timeout 15000"), "has not recovered after 8.0 s")]
#[ignore = "slow: runs a Redis Cluster"]
fn a_promise_of_a_cluster_holds_until_it_is_broken(
    #[case] number: u8,
    #[case] change: (&str, &str),
    #[case] seen: &str,
) {
    try_promise(number, SHARDS, change, seen);
}

/// The file's name begins with that of its system.
fn try_promise(number: u8, file: &str, (from, to): (&str, &str), seen: &str) {
    let (folder, guarantee) = (tempfile::tempdir().expect("a folder"), format!("P-{number}"));
    let copy = Command::new("cp")
        .arg("-a")
        .arg(format!("{ROOT}/tests/suite/vocabulary/promises/."))
        .arg(folder.path())
        .status();
    assert!(copy.expect("cp").success());
    let verify = || {
        Report::in_folder(
            folder.path(),
            &[file.split(['/', '.']).next().expect("a system"), "--guarantee", &guarantee],
        )
    };
    verify().stands(&["holds"]);

    let text = fs::read_to_string(folder.path().join(file)).expect("the file");
    assert!(text.contains(from), "{file} has no {from}");
    fs::write(folder.path().join(file), text.replacen(from, to, 1)).expect("written");
    let report = verify();
    report.stands(&["violated"]);
    let scenario = report.scenarios().next().expect("a scenario");
    assert!(
        scenario["message"].as_str().is_some_and(|message| message.contains(seen)),
        "{scenario:#}"
    );
}
