//! The folder of a user: a config file, features and manifests.

use redis_conformance_testing::{Finish as _, Finished};
use std::{
    env, fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};
use tempfile::TempDir;

/// Where its files are checked in.
pub(crate) fn files() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stable/shop")
}

/// A folder with the same files that may be written to.
pub(crate) fn folder() -> TempDir {
    let folder = TempDir::new().expect("a temporary folder");
    for entry in fs::read_dir(files()).expect("the files are there") {
        let entry = entry.expect("an entry");
        symlink(entry.path(), folder.path().join(entry.file_name())).expect("a link");
    }
    folder
}

/// Runs a command line as a shell does, with the program on its PATH.
pub(crate) fn run(folder: &Path, line: &str) -> Finished {
    let program = Path::new(env!("CARGO_BIN_EXE_redis-conformance")).parent().expect("a folder");
    let others = env::var_os("PATH").expect("a PATH");
    let path = env::join_paths([program.to_owned()].into_iter().chain(env::split_paths(&others)))
        .expect("a PATH");
    Command::new("sh")
        .args(["-c", line])
        .current_dir(folder)
        .env("PATH", path)
        .stdin(Stdio::null())
        .finish()
}
