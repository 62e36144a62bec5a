//! Helpers for the tests of several crates. It is not published.
//!
//! It also depends on every library that any crate uses. Cargo chooses a library's features by the
//! packages of one command, so `cargo test -p` would otherwise build libraries again with fewer.

mod finished;
pub mod made_up;
pub mod registry;
pub mod shell_scripts;

pub use finished::{Finish, Finished};
use proptest::test_runner::{Config, RngSeed};
use serde::de::DeserializeOwned;
use similar::TextDiff;
use std::{env, fs, path::Path, process::Command};

/// Returns the root of the checkout. Cargo starts unit tests in the folder of their crate.
pub fn checkout() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is in `tests/`")
}

/// Reads a file of the checkout.
pub fn read(path: impl AsRef<Path>) -> String {
    let path = checkout().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Reads a machine that `fixtures/hosts/` describes.
pub fn recorded_host<H: DeserializeOwned>(name: &str) -> H {
    serde_json::from_str(&read(format!("fixtures/hosts/{name}.json")))
        .expect("the fields of a host")
}

/// Compares with a file that is checked in; with `UPDATE=1` the file is written instead.
pub fn same_as_file(path: &str, actual: &str) {
    let path = checkout().join(path);
    if env::var_os("UPDATE").is_some_and(|value| value == "1") {
        fs::write(&path, actual).expect("the file is written");
        return;
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        expected == actual,
        "{} is not current; if this difference is right, run UPDATE=1 cargo test\n{}",
        path.display(),
        TextDiff::from_lines(expected.as_str(), actual)
            .unified_diff()
            .header("checked in", "current")
    );
}

/// The settings of a property test: the same inputs in every run.
pub fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(36), failure_persistence: None, ..Config::default() }
}

/// Writes an executable script from a child process. A file opened here would be inherited by the
/// forks of other tests, and Linux refuses to run a file that is open for writing.
pub fn write_script(path: &Path, text: &str) {
    let status = Command::new("sh")
        .args(["-c", r#"printf %s "$1" >"$0" && chmod 755 "$0""#])
        .arg(path)
        .arg(text)
        .status();
    assert!(status.expect("sh runs").success(), "{} cannot be written", path.display());
}
