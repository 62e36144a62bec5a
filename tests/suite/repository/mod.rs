//! The program in the root of a git repository: what it finds there, and what it says of it.

mod advice;
mod applications;
mod assumed;
mod built_in;
mod cases;
mod changed_programs;
mod compose;
mod config_file;
mod container_life;
mod definitions;
mod documents;
mod drafts;
mod dry_run;
mod gherkin;
mod green;
mod guarded;
mod hints;
mod init;
mod invariance;
mod inventory;
mod known_settings;
mod layers;
mod leftovers;
mod log;
mod mistakes;
mod open_logins;
mod own_features;
mod own_systems;
mod problems;
mod procedures;
mod races;
mod removed_steps;
mod saved;
mod scratch;
mod secrets;
mod services;
mod sets;
mod start;
mod supplied;
mod ticks;
mod unknown;
mod unreached;
mod unread;
mod uses;

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

const PROGRAM: &str = executable::PATH;

/// A git repository with a cache of its own. No registry is asked.
struct Repository(TempDir);

impl Repository {
    fn of(files: &[(&str, &str)]) -> Self {
        let repository = Self(tempfile::tempdir().expect("a folder"));
        fs::create_dir(repository.root()).expect("the root");
        repository.shell("git init -q && git config user.name test && git config user.email test@example.org").passes();
        repository.write(files);
        repository
    }

    fn root(&self) -> PathBuf {
        self.0.path().join("repository")
    }

    fn write(&self, files: &[(&str, &str)]) {
        for (name, text) in files {
            let path = self.root().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, text).expect("written");
        }
    }

    fn commit(&self) {
        self.shell("git add -A && git commit -qm change").passes();
    }

    /// Runs a command line, with the program on the PATH and in `$PROGRAM`.
    fn shell(&self, line: &str) -> Finished {
        let path = format!(
            "{}:{}",
            Path::new(PROGRAM).with_file_name("").display(),
            std::env::var("PATH").expect("a PATH")
        );
        let mut command = Command::new("bash");
        command
            .args(["-c", line])
            .current_dir(self.root())
            .env("PROGRAM", PROGRAM)
            .env("PATH", path);
        command
            .env("REDIS_CONFORMANCE_WITHOUT_REGISTRY", "1")
            .env("XDG_CACHE_HOME", self.0.path().join("cache"))
            .finish()
    }

    fn run(&self, arguments: &str) -> Finished {
        self.shell(&format!("redis-conformance {arguments}"))
    }
}
