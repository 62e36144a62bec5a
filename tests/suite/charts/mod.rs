//! Charts and declared releases, with the real Helm and a chart server on loopback.

mod gate;
mod server;
mod stand_ins;
mod values;
mod verify;

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use serde_json::Value;
use server::{STORE, Server};
use std::{fs, path::PathBuf, process::Command};
use tempfile::TempDir;

const SECRET: &str = "not-to-be-shown";
const FLUX: &str = "apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: jobs, namespace: shop}
spec:
  chart:
    spec: {chart: store, version: 1.0.0, sourceRef: {kind: HelmRepository, name: charts}}
  values:
    appendonly: 'yes'
    persistence:
      size: 2Gi
      enabled: true
";
const REPOSITORY: &str = "apiVersion: source.toolkit.fluxcd.io/v1\nkind: HelmRepository\nmetadata: {name: charts}\nspec: {url: 'http://HOST/charts'}\n";

/// A git repository with the chart `store` in `charts/`, a chart server, and a cache and Helm
/// settings of its own.
struct Scene {
    folder: TempDir,
    server: Server,
}

impl Scene {
    fn with(files: &[(&str, &str)]) -> Self {
        let scene =
            Self { folder: tempfile::tempdir().expect("a folder"), server: Server::start() };
        fs::create_dir_all(scene.path("charts")).expect("made");
        scene.shell(&format!("git init --quiet && cp -R '{STORE}' charts/"));
        scene.commit(files);
        scene
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join("repository").join(name)
    }

    /// Writes files, with the server in the place of `HOST`, and commits them.
    fn commit(&self, files: &[(&str, &str)]) {
        for (name, text) in files {
            fs::create_dir_all(self.path(name).with_file_name("")).expect("made");
            fs::write(self.path(name), text.replace("HOST", &self.server.host)).expect("written");
        }
        self.shell("git add --all && git -c user.name=Shop -c user.email=shop@example.com commit --quiet --message x");
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.path("")).env("GIT_CONFIG_GLOBAL", "/dev/null");
        command.envs(
            ["XDG_CACHE_HOME", "HELM_CONFIG_HOME"]
                .map(|name| (name, self.folder.path().join(name))),
        );
        command
    }

    fn shell(&self, script: &str) -> String {
        self.command("sh").args(["-c", &script.replace("HOST", &self.server.host)]).succeeds()
    }

    /// Runs the program, and checks that it shows no secret and leaves the files as they are.
    fn run(&self, line: &str) -> Finished {
        let (line, evidence) =
            (line.replace("HOST", &self.server.host), self.folder.path().join("evidence"));
        let mut program = self.command(executable::PATH);
        let done = program
            .args(line.split(' '))
            .args(["--format", "json", "--evidence"])
            .arg(&evidence)
            .finish();
        assert!(!done.output.contains(SECRET), "{}", done.output);
        assert_eq!(
            self.shell(&format!(
                "git status --porcelain; grep -rls {SECRET} '{}' || true",
                evidence.display()
            )),
            ""
        );
        done
    }

    /// The text of the line that a finding points at.
    fn line(&self, finding: &Value) -> String {
        let text = fs::read_to_string(self.path(finding["file"].as_str().expect("a file")))
            .unwrap_or_default();
        let line = text.lines().zip(1..).find(|(_, number)| finding["line"] == *number);
        line.map_or_default(|(line, _)| line.trim().to_owned())
    }
}

#[track_caller]
fn finding(answer: &Finished, id: &str) -> Value {
    let findings = answer.json()["findings"].take();
    let found = findings.as_array().and_then(|all| all.iter().find(|finding| finding["id"] == id));
    found.unwrap_or_else(|| panic!("no {id} in {}", answer.output)).clone()
}
