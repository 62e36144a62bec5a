//! Tests the check on made-up samples, and on recordings of real libraries.

use super::*;
use redis_conformance_manifest::compose::Restart;
use rstest::rstest;
use std::{collections::BTreeMap, fs};

/// One sample a second: `b`locked, `2` blocked, `s`ubscribed, `B`oth, `p`opping, `P`opping and
/// subscribed, blocked after a `r`estart, `d`own.
fn samples(letters: &str) -> Vec<ListeningSample> {
    let sample = |(letter, second): (char, u64)| ListeningSample {
        at_ms: second * 1000,
        level: ListeningLevel {
            blocked: u64::from("bBr2".contains(letter)) + u64::from(letter == '2'),
            subscriptions: "sBP".contains(letter).into(),
        },
        connections: 1,
        popped_s: "pP".contains(letter).then_some(0),
        restarts: (letter == 'r').into(),
        pods: if letter == 'd' { SlowestPodState::BackingOff } else { SlowestPodState::Connected },
    };
    letters.chars().zip(0..).map(sample).collect()
}

fn listener(before: &str, after: &str) -> ListeningWorkload {
    ListeningWorkload {
        before: samples(before),
        after: samples(after),
        last_exit: Some(1),
        ..ListeningWorkload::default()
    }
}

#[rstest]
#[case("bbbbbb", "...bbpbbb", "listens again after 3.0 s")]
#[case("bbbbbb", "drrrrrr", "listens again after 1.0 s: it exited with code 1 and was restarted")]
#[case::blocked_once("bbbbbb", "......b..", "NEVER")]
#[case::subscriptions_alone("BBBBBB", "ssssssss", "NEVER")]
#[case::a_lost_subscription("BBBBBB", "bbbbbbbb", "NEVER")]
#[case::one_of_two_queues("222222", "bbbbbbbb", "NEVER")]
#[case::a_crash_loop("bbbbbb", "dddddddd", "NEVER")]
#[case::busy_afterwards("bbbbbb", "ppbppppp", "not tested: it is busy")]
#[case::busy_and_subscribed("PPPBPP", "ssssssss", "not tested: it polls or is busy")]
#[case("pppppp", "", "not tested: it polls")]
#[case("......", "", "not tested: it neither blocked nor subscribed")]
#[case("dddddd", "", "not tested: it does not start")]
#[case("bbbbbb", "..", "not tested: Redis did not answer")]
fn it_must_listen_steadily_as_before(
    #[case] before: &str,
    #[case] after: &str,
    #[case] expected: &str,
) {
    let result = ListeningRecord::default().check(&listener(before, after)).to_string();
    assert!(result.starts_with(expected), "{result}");
}

#[test]
fn a_worker_whose_reads_are_refused_is_not_busy() {
    let listening =
        ListeningRecord { errors: [("NOGROUP".into(), 30)].into(), ..ListeningRecord::default() };
    assert_eq!(listening.check(&listener("bbbbbb", "pppppppp")), ListeningResult::Never);
    assert_eq!(
        listening.check(&listener("bbbbbb", "bpbpbpbp")).is_listening_again(),
        None,
        "the errors are those of another client"
    );
}

#[test]
fn a_subscriber_that_may_be_in_a_long_job_does_not_pass() {
    let listening = ListeningRecord { served_pops: true, ..ListeningRecord::default() };
    assert_eq!(listening.check(&listener("ssssss", "ssssss")).is_listening_again(), None);
}

#[rstest]
#[case(Restart::Never, 1, false)]
#[case(Restart::OnFailure, 0, false)]
#[case(Restart::OnFailure, 1, true)]
fn a_restart_counts_only_if_the_manifests_ask_for_it(
    #[case] restart: Restart,
    #[case] code: i32,
    #[case] listens: bool,
) {
    let listener =
        ListeningWorkload { restart, last_exit: Some(code), ..listener("bbbbbb", "rrrrrr") };
    assert_eq!(ListeningRecord::default().check(&listener).is_listening_again(), Some(listens));
}

#[rstest]
#[case::polls("pppppp", Restart::Never, 1, Some(false))]
#[case::only_connected("......", Restart::Never, 1, Some(false))]
#[case::is_restarted("......", Restart::OnFailure, 1, None)]
#[case::has_finished("......", Restart::Never, 0, None)]
#[case::never_started("dddddd", Restart::Never, 1, None)]
fn a_workload_that_fails_for_good_need_not_have_blocked(
    #[case] before: &str,
    #[case] restart: Restart,
    #[case] code: i32,
    #[case] verdict: Option<bool>,
) {
    let listener =
        ListeningWorkload { restart, last_exit: Some(code), ..listener(before, "dddddd") };
    assert_eq!(ListeningRecord::default().check(&listener).is_listening_again(), verdict);
}

#[test]
fn each_recorded_verdict_agrees_with_a_real_job() {
    let mut seen = 0;
    for file in
        fs::read_dir(redis_conformance_testing::checkout().join("fixtures/workers/observations"))
            .expect("the recordings")
    {
        let path = file.expect("an entry").path();
        let (did_job, listening): (BTreeMap<String, bool>, ListeningRecord) =
            serde_json::from_slice(&fs::read(&path).expect("a recording")).expect("JSON");
        for listener in &listening.workloads {
            assert_eq!(
                listening.check(listener).is_listening_again(),
                Some(did_job[&listener.key().name]),
                "{}: {}",
                path.display(),
                listener.key()
            );
            seen += 1;
        }
    }
    assert!(seen >= 30, "only {seen} workers are recorded");
}
