//! Sends the same creations and updates to our API server and to the real one, and compares the
//! answers and the defaults.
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
use cases::{Cases, fixture};
use ours::Ours;
use real::Real;
use std::{collections::BTreeSet, env, fs, path::Path};

const RECORDED: &str = "answers.tsv";
const RECORD: &str = "UPDATE=1 cargo test --lib differential -- --ignored";
/// The seed of the recorded answers.
const SEED: u64 = 1;

/// The calls that refuse an object.
const REFUSING: &str = "refuse refuse_as required needed forbidden invalid duplicate one_of \
                        not_negative port port_name name";

fn recorded(cases: &Cases) -> Vec<String> {
    let file = fs::read_to_string(fixture(RECORDED)).expect("the recorded answers");
    assert!(
        file.lines().next().is_some_and(|line| line.ends_with(&cases.digest())),
        "the cases have changed; run {RECORD}"
    );
    file.lines().filter_map(|line| Some(line.split_once('\t')?.1.to_owned())).collect()
}

fn our_answers(cases: &Cases) -> (Ours, Vec<String>) {
    let mut ours = Ours::new();
    answers::prepare(&mut ours, cases);
    let answers = answers::answers(&mut ours, cases);
    (ours, answers)
}

fn assert_agreement(cases: &Cases, real: &[String]) {
    let different = answers::disagreements(cases, &our_answers(cases).1, real);
    assert!(
        different.is_empty(),
        "{}\n{} of {} answers differ",
        different.join("\n"),
        different.len(),
        real.len()
    );
}

#[test]
fn our_answers_are_the_recorded_ones() {
    let cases = Cases::new(SEED);
    let real = recorded(&cases);
    for (answer, least) in [("ok", 300), ("invalid", 300), ("forbidden", 50)] {
        assert!(
            real.iter().filter(|line| line.starts_with(answer)).count() >= least,
            "fewer than {least} answers are {answer}"
        );
    }
    assert_agreement(&cases, &real);
}

/// A refusal blocks a change. So each line of the source that refuses must have met a request that
/// the real server refuses for the same field.
#[test]
fn the_real_server_confirms_every_refusal() {
    let cases = Cases::new(SEED);
    let ((ours, _), real) = (our_answers(&cases), recorded(&cases));
    let mut confirmed = BTreeSet::new();
    let namespaces = cases
        .all
        .iter()
        .flat_map(|case| case.requests.iter().map(move |_| case.namespace.as_str()));
    for ((sites, real), namespace) in ours.sites.iter().zip(&real).zip(namespaces) {
        // That the whole `spec` is immutable says nothing about a field in it.
        let confirms = |reason: &str| {
            answers::shared_field(reason, real)
                .is_some_and(|field| field != "spec" || reason.contains(" is invalid: spec: "))
        };
        confirmed.extend(
            sites
                .iter()
                .filter(|site| confirms(&site.1.replace(namespace, "NS")))
                .map(|site| format!("{}:{}", site.0.file(), site.0.line())),
        );
    }
    let mut refusing = BTreeSet::new();
    for folder in ["src/manifest/object/refusal", "src/targets/local/control"] {
        refusing_lines(Path::new(folder), &mut refusing);
    }
    let (unconfirmed, unseen): (Vec<_>, Vec<_>) =
        (refusing.difference(&confirmed).collect(), confirmed.difference(&refusing).collect());
    assert!(
        unconfirmed.is_empty(),
        "add a case to fixtures/apiserver/cases.yaml, or remove the rule: {unconfirmed:#?}"
    );
    assert!(unseen.is_empty(), "REFUSING lacks the call at {unseen:#?}");
    for control in CONTROLS {
        assert!(
            real.iter()
                .any(|answer| answer.contains("PodSecurity") && answer.contains(control.name)),
            "{}",
            control.name
        );
    }
}

/// Adds `file:line` for each refusing call below a path. The files that define these calls are left
/// out.
fn refusing_lines(path: &Path, found: &mut BTreeSet<String>) {
    if ["differential", "words.rs", "refusal/mod.rs", "admission/mod.rs"]
        .into_iter()
        .any(|end| path.ends_with(end))
    {
        return;
    }
    let whole = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    if whole.is_dir() {
        for entry in fs::read_dir(whole).expect("a folder") {
            refusing_lines(&path.join(entry.expect("an entry").file_name()), found);
        }
        return;
    }
    let calls = REFUSING.split(' ').map(|name| format!("report.{name}("));
    let calls: Vec<String> = calls
        .chain([" invalid(", "(invalid(", "forbidden(", "::invalid("].map(str::to_owned))
        .collect();
    let source = fs::read_to_string(whole).expect("a source");
    for (index, line) in source.lines().take_while(|line| *line != "mod tests {").enumerate() {
        if calls.iter().any(|call| line.contains(call.as_str())) {
            found.insert(format!("{}:{}", path.display(), index + 1));
        }
    }
}

#[tokio::test]
#[ignore = "slow: starts kube-apiserver and etcd"]
async fn our_answers_are_those_of_the_live_server() {
    let seed: u64 = env::var("SEED").map_or(SEED, |seed| seed.parse().expect("SEED is a number"));
    let cases = Cases::new(seed);
    let mut server = Real::start(&cases).await;
    let real = answers::answers(&mut server, &cases);
    if seed == SEED && env::var_os("UPDATE").is_some_and(|value| value == "1") {
        let mut file = format!(
            "# Recorded from kube-apiserver {} by {RECORD}, for the cases {}\n",
            server.version(),
            cases.digest()
        );
        for (request, answer) in cases.all.iter().flat_map(|case| &case.requests).zip(&real) {
            file.push_str(&format!("{}\t{answer}\n", request.title));
        }
        fs::write(fixture(RECORDED), file).expect("the answers are written");
    }
    assert_agreement(&cases, &real);
    assert!(
        seed != SEED || real == recorded(&cases),
        "the recorded answers are not the live server's; run {RECORD}"
    );
}
