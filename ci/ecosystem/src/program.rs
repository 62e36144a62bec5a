//! Runs the program in a checkout.

use anyhow::{Context as _, Result, ensure};
use std::{
    env, fs,
    os::unix::{fs::MetadataExt as _, process::ExitStatusExt as _},
    path::Path,
    process::Command,
};

/// The exit codes that come with a verdict. Any other counts as a crash.
pub(crate) const WITH_REPORT: [i32; 3] = [0, 1, 4];
/// `gate` rolls a set with Sentinels forth and back, pod by pod, which can take over ten minutes.
const TIMEOUT: &str = "1800s";

/// The exit code and the JSON report. The program has no network, cache or variables of the user,
/// so only the commit decides.
pub(crate) fn run(program: &Path, arguments: &[&str], checkout: &Path) -> Result<(i32, Vec<u8>)> {
    let home = tempfile::tempdir()?;
    let config = home.path().join("offline.yaml");
    fs::write(&config, "registries: {offline: true}\n")?;
    let mut command = Command::new("unshare");
    // A user namespace has one user, so pods with `runAsUser` cannot run in it. Root needs none.
    command.args((home.path().metadata()?.uid() != 0).then_some("--map-current-user"));
    command.args(["--net", "timeout", TIMEOUT]).arg(program);
    command.args(arguments).args(["--format=json", "--config"]).arg(config).current_dir(checkout);
    command
        .env_clear()
        .env("PATH", env::var_os("PATH").unwrap_or_default())
        .env("HOME", home.path());
    let output = command
        .env("REDIS_CONFORMANCE_WITHOUT_REGISTRY", "1")
        .output()
        .context("unshare does not start; install util-linux")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        !errors.starts_with("unshare:"),
        "{}; `redis-conformance doctor` says how to allow namespaces",
        errors.trim()
    );
    eprint!("{errors}");
    Ok((
        output.status.code().unwrap_or_else(|| 128 + output.status.signal().unwrap_or_default()),
        output.stdout,
    ))
}
