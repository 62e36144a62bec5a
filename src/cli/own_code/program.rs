//! Finds the executable that runs a deployment for a plain Rust test.
//!
//! The test program cannot do that job itself: pods start the executable again, and libtest owns
//! the `main` of a test program. So the user's crate has the executable as a Cargo example. Cargo
//! links it against the library that it has built for the tests.

use crate::cli::this_build;
use anyhow::{Context as _, ensure};
use redis_conformance_base::build;
use redis_conformance_scenario::protocol::{EXAMPLE_FILE, PROGRAM_NAME, ScenarioRequestError};
use std::{
    env,
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::OnceLock,
};

/// Returns the program that `REDIS_CONFORMANCE` names, or else the example of the crate under
/// test, or else the program in `PATH`.
pub(super) fn find() -> Result<OsString, ScenarioRequestError> {
    static CRATE_EXAMPLE: OnceLock<Result<Option<PathBuf>, ScenarioRequestError>> = OnceLock::new();
    if let Some(named) = env::var_os("REDIS_CONFORMANCE") {
        return Ok(named);
    }
    let example = CRATE_EXAMPLE
        .get_or_init(|| {
            example().map_err(|error| ScenarioRequestError::no_verdict(format!("{error:#}")))
        })
        .clone()?;
    Ok(example.map_or_else(|| PROGRAM_NAME.into(), PathBuf::into_os_string))
}

/// Returns the crate's example program, building it if needed; `None` if the crate has none or the
/// test does not run from Cargo's output folder.
fn example() -> anyhow::Result<Option<PathBuf>> {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| ".".into()));
    if !package.join(EXAMPLE_FILE).is_file() {
        return Ok(None);
    }

    let test_program = env::current_exe().context("the path of the test program is unknown")?;
    let Some(output) = OutputFolder::containing(&test_program) else { return Ok(None) };
    let program = output.path.join("examples").join(PROGRAM_NAME);
    if is_this_build(&program) {
        return Ok(Some(program));
    }

    // With a filter or `--test`, Cargo has left out the examples.
    let failure_message = format!(
        "{EXAMPLE_FILE} cannot be built for this test; run `cargo test --no-run` with the same \
         features first"
    );
    let status =
        output.build_command().current_dir(package).status().context(failure_message.clone())?;
    ensure!(status.success(), failure_message);
    Ok(Some(program))
}

/// Whether `program` reports the same build as this library.
fn is_this_build(program: &Path) -> bool {
    Command::new(program)
        .arg(this_build::IDENTIFY_ARGUMENT)
        .output()
        .is_ok_and(|output| output.stdout.trim_ascii() == this_build::identity().as_bytes())
}

/// The folder of a profile, such as `target/debug`, and the options that make Cargo write there.
struct OutputFolder<'a> {
    path: &'a Path,
    target_dir: &'a Path,
    profile: &'a OsStr,
    /// Whether the path has a folder for the target triple, as after `cargo test --target`.
    has_triple: bool,
}

impl<'a> OutputFolder<'a> {
    /// Derives the folder from the path of a test program. `None` if that is not in Cargo's output.
    fn containing(test_program: &'a Path) -> Option<Self> {
        let path = test_program
            .ancestors()
            .find(|folder| folder.ends_with("deps") || folder.ends_with("build"))?
            .parent()?;
        let profile = if path.ends_with("debug") { OsStr::new("test") } else { path.file_name()? };
        let parent = path.parent()?;
        let has_triple = parent.ends_with(this_build::TRIPLE);
        Some(Self {
            path,
            target_dir: if has_triple { parent.parent()? } else { parent },
            profile,
            has_triple,
        })
    }

    fn build_command(&self) -> Command {
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo
            .args(["build", "--offline", "--example", PROGRAM_NAME, "--profile"])
            .arg(self.profile)
            .arg("--target-dir")
            .arg(self.target_dir);
        if self.has_triple {
            cargo.args(["--target", this_build::TRIPLE]);
        }
        for feature in build::target_features() {
            cargo.arg(format!("--features={PROGRAM_NAME}/{feature}"));
        }
        // Build scripts such as that of the crate `ring` watch these variables. If they stayed set,
        // Cargo would build everything again.
        for (name, _) in env::vars_os().filter(|(name, _)| is_set_for_tests(name)) {
            cargo.env_remove(name);
        }
        cargo.stdin(Stdio::null());
        cargo
    }
}

/// Whether Cargo sets this environment variable when it runs a test.
fn is_set_for_tests(variable: &OsStr) -> bool {
    let name = variable.to_string_lossy();
    name == "OUT_DIR" || name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("/build/target/debug/deps/shop-1", "--profile test --target-dir /build/target")]
    #[case(
        "/build/target/debug/build/shop/1/out/shop-1",
        "--profile test --target-dir /build/target"
    )]
    #[case("/cache/release/deps/shop-1", "--profile release --target-dir /cache")]
    #[case("/cache/TRIPLE/ci/deps/shop-1", "--profile ci --target-dir /cache --target TRIPLE")]
    fn the_example_is_built_beside_the_test(#[case] test: &str, #[case] expected: &str) {
        let test = PathBuf::from(test.replace("TRIPLE", this_build::TRIPLE));
        let command = OutputFolder::containing(&test).unwrap().build_command();
        let words: Vec<_> = command
            .get_args()
            .map(OsStr::to_string_lossy)
            .filter(|word| !word.starts_with("--features"))
            .collect();
        assert_eq!(words[4..].join(" "), expected.replace("TRIPLE", this_build::TRIPLE));
    }
}
