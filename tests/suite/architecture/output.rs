//! Commands print only through `crates/base/src/output.rs`, which keeps CI commands out of the log.

use super::{product_sources, read, systems::code};
use regex::Regex;

/// The writer, and the code whose output is not the log of the user's job.
const EXEMPT: [&str; 13] = [
    "crates/base/src/output.rs",
    // It passes on what the same program has printed in a container.
    "crates/docker/src/container.rs",
    // These run in a pod or in a block of a runbook.
    "crates/images/src/canary.rs",
    "crates/images/src/entrypoint",
    "crates/images/src/grep.rs",
    "crates/images/src/multicall.rs",
    "crates/images/src/netcat.rs",
    "crates/plan/src/example_server.rs",
    "crates/runbook/src/kubectl.rs",
    "crates/systems/src",
    "crates/traffic/src/agent",
    // These answer their parent process through a pipe.
    "crates/local/src/node/trial.rs",
    "crates/local/src/runtime",
];

/// These uses of a stream write nothing of ours: they ask for the terminal, or hand the stream to
/// `docker build`.
const HARMLESS: [&str; 2] = ["Style::of(&io::std", ".stdout(io::stderr())"];

#[test]
fn only_one_module_prints() {
    let prints = Regex::new(r"\be?print(ln)?!|(^|[^.\w])std(out|err)\(\)|io::std(out|err)\b")
        .expect("an expression");
    let mut found = Vec::new();
    for path in product_sources() {
        let is_test = path.with_extension("").iter().any(|part| part == "tests");
        if is_test || EXEMPT.iter().any(|exempt| path.starts_with(exempt)) {
            continue;
        }
        for (number, line) in code(&read(&path)) {
            if prints.is_match(line) && !HARMLESS.iter().any(|call| line.contains(call)) {
                found.push(format!("{}:{number}", path.display()));
            }
        }
    }
    assert!(found.is_empty(), "{found:?}: print through crates/base/src/output.rs");
}
