//! Sends the same creations and updates to our API server and to the real one, and compares the
//! answers and the defaults.
//!
//! Our API server is that of the local target.
//!
//! The real one's answers are recorded in `fixtures/apiserver/answers.tsv`. To record them again,
//! and to try another seed:
//!
//! ```text
//! UPDATE=1 cargo test --lib differential -- --ignored
//! SEED=7 cargo test --lib differential -- --ignored
//! ```

mod answers;
mod cases;
mod ours;
mod real;

use super::admission::pod_security::CONTROLS;
use cases::{DifferentialCases, fixture};
use ours::OurApiServer;
use real::RealApiServer;
use std::{collections::BTreeSet, env, fs, path::Path};

const ANSWERS_FILE: &str = "answers.tsv";
const RECORD_COMMAND: &str = "UPDATE=1 cargo test --lib differential -- --ignored";
/// The seed of the recorded answers.
const SEED: u64 = 1;

/// The methods that refuse an object, separated by spaces. The rules in
/// `crates/manifest/src/object/refusal` call them on a variable named `report`.
const REFUSING: &str = "refuse refuse_as required needed forbidden invalid duplicate one_of \
                        not_negative port port_name name";

/// Reads the recorded answers of the real server. Fails if they were recorded for other cases.
fn recorded_answers(cases: &DifferentialCases) -> Vec<String> {
    let file = fs::read_to_string(fixture(ANSWERS_FILE)).expect("the recorded answers");
    let is_current = file.lines().next().is_some_and(|header| header.ends_with(&cases.digest()));
    assert!(is_current, "the cases have changed; run {RECORD_COMMAND}");

    file.lines()
        .filter_map(|line| line.split_once('\t'))
        .map(|(_title, answer)| answer.to_owned())
        .collect()
}

fn record_answers(cases: &DifferentialCases, server_version: &str, real_answers: &[String]) {
    let mut file = format!(
        "# Recorded from kube-apiserver {server_version} by {RECORD_COMMAND}, for the cases {}\n",
        cases.digest()
    );
    for (request, answer) in cases.requests().zip(real_answers) {
        file.push_str(&format!("{}\t{answer}\n", request.title));
    }
    fs::write(fixture(ANSWERS_FILE), file).expect("the answers are written");
}

/// Sends the cases to a new instance of our server. Returns that server and its answers.
fn run_our_server(cases: &DifferentialCases) -> (OurApiServer, Vec<String>) {
    let mut server = OurApiServer::new();
    answers::prepare(&mut server, cases);
    let answers = answers::collect_answers(&mut server, cases);
    (server, answers)
}

fn assert_agreement(cases: &DifferentialCases, real_answers: &[String]) {
    let (_, our_answers) = run_our_server(cases);
    let differences = answers::disagreements(cases, &our_answers, real_answers);
    assert!(
        differences.is_empty(),
        "{}\n{} of {} answers differ",
        differences.join("\n"),
        differences.len(),
        real_answers.len()
    );
}

#[test]
fn our_answers_are_the_recorded_ones() {
    let cases = DifferentialCases::new(SEED);
    let real_answers = recorded_answers(&cases);
    for (answer, minimum) in [("ok", 300), ("invalid", 300), ("forbidden", 50)] {
        let count = real_answers.iter().filter(|line| line.starts_with(answer)).count();
        assert!(count >= minimum, "fewer than {minimum} answers are {answer}");
    }
    assert_agreement(&cases, &real_answers);
}

/// A wrong refusal would block valid manifests. So for each line of our source that refuses an
/// object, some case must reach that line, and the real server must refuse that request for the
/// same field.
#[test]
fn the_real_server_confirms_every_refusal() {
    let cases = DifferentialCases::new(SEED);
    let (our_server, _) = run_our_server(&cases);
    let real_answers = recorded_answers(&cases);
    let confirmed = confirmed_lines(&cases, &our_server, &real_answers);

    // Find the lines that refuse by searching the text of the source files.
    let mut refusing = BTreeSet::new();
    for folder in ["crates/manifest/src/object/refusal", "crates/local/src/control"] {
        collect_refusing_lines(Path::new(folder), &mut refusing);
    }

    let unconfirmed: Vec<_> = refusing.difference(&confirmed).collect();
    assert!(
        unconfirmed.is_empty(),
        "add a case to fixtures/apiserver/cases.yaml, or remove the rule: {unconfirmed:#?}"
    );
    // A line that refused in the run but was not found shows that the search is incomplete.
    let unseen: Vec<_> = confirmed.difference(&refusing).collect();
    assert!(unseen.is_empty(), "REFUSING lacks the call at {unseen:#?}");

    // The real server must also have named each control of the Pod Security Standards.
    for control in CONTROLS {
        let is_confirmed = real_answers
            .iter()
            .any(|answer| answer.contains("PodSecurity") && answer.contains(control.name));
        assert!(is_confirmed, "{}", control.name);
    }
}

/// Returns `file:line` for each refusal of our server that the real server's answer confirms.
fn confirmed_lines(
    cases: &DifferentialCases,
    our_server: &OurApiServer,
    real_answers: &[String],
) -> BTreeSet<String> {
    let mut confirmed = BTreeSet::new();
    // There is one result for each request. Take them case by case, to know their namespace.
    let mut results = our_server.refusal_sites.iter().zip(real_answers);
    for case in &cases.all {
        for (refusals, real_answer) in results.by_ref().take(case.requests.len()) {
            for (location, reason) in refusals {
                if confirms(real_answer, &reason.replace(&case.namespace, "NS")) {
                    confirmed.insert(format!("{}:{}", location.file(), location.line()));
                }
            }
        }
    }
    confirmed
}

/// Whether the real server refuses the same request for the same field as our server.
fn confirms(real_answer: &str, our_refusal: &str) -> bool {
    match answers::shared_field(our_refusal, real_answer) {
        // The real server may refuse an update because the whole `spec` is immutable. That does not
        // confirm our refusal of one field, such as `spec.replicas`, but only one of the whole.
        Some("spec") => our_refusal.contains(" is invalid: spec: "),
        Some(_) => true,
        None => false,
    }
}

/// Adds `file:line` for each refusing call below a path. The files that define these calls are left
/// out.
fn collect_refusing_lines(path: &Path, lines: &mut BTreeSet<String>) {
    let skipped = ["differential", "words.rs", "refusal/mod.rs", "admission/mod.rs"];
    if skipped.into_iter().any(|end| path.ends_with(end)) {
        return;
    }

    let absolute = redis_conformance_testing::checkout().join(path);
    if absolute.is_dir() {
        for entry in fs::read_dir(absolute).expect("a folder") {
            collect_refusing_lines(&path.join(entry.expect("an entry").file_name()), lines);
        }
        return;
    }

    // Besides the methods of `report`, our API server has two functions that refuse.
    let mut calls: Vec<String> =
        REFUSING.split(' ').map(|name| format!("report.{name}(")).collect();
    calls.extend([" invalid(", "(invalid(", "forbidden(", "::invalid("].map(str::to_owned));
    let source = fs::read_to_string(absolute).expect("a source");
    for (index, line) in source.lines().take_while(|line| *line != "mod tests {").enumerate() {
        if calls.iter().any(|call| line.contains(call.as_str())) {
            lines.insert(format!("{}:{}", path.display(), index + 1));
        }
    }
}

#[tokio::test]
#[ignore = "slow: starts kube-apiserver and etcd"]
async fn our_answers_are_those_of_the_live_server() {
    let seed: u64 = env::var("SEED").map_or(SEED, |seed| seed.parse().expect("SEED is a number"));
    let cases = DifferentialCases::new(seed);
    let mut server = RealApiServer::start(&cases).await;
    let real_answers = answers::collect_answers(&mut server, &cases);

    if seed == SEED && env::var_os("UPDATE").is_some_and(|value| value == "1") {
        record_answers(&cases, &server.version(), &real_answers);
    }

    assert_agreement(&cases, &real_answers);
    if seed == SEED {
        let is_recording_current = real_answers == recorded_answers(&cases);
        assert!(
            is_recording_current,
            "the recorded answers are not the live server's; run {RECORD_COMMAND}"
        );
    }
}
