//! `check` shows no part of a made-up password, in whatever form it is written.

use super::shell;
use proptest::{
    strategy::{Strategy as _, ValueTree as _},
    test_runner::TestRunner,
};
use redis_conformance_testing::{
    Finished,
    made_up::{ARGUMENTS, LINES, VARIABLES, leaks, password},
};
use serde_json::json;
use std::fs;

const ROUNDS: usize = 3;

/// Files in which a finding quotes each line with a password. No password is used twice, so that no
/// form is hidden thanks to another.
fn files(mut written: impl FnMut(&str) -> String) -> [(&'static str, String); 2] {
    let (mut compose, mut pods) =
        ("services:\n  jobs: {image: 'redis:7'}\n".to_owned(), Vec::new());
    for (index, form) in ARGUMENTS.iter().enumerate() {
        let mut command = || format!("redis-server {} --maxmemroy {index}mb", written(form));
        compose +=
            &format!("  redis{index}:\n    image: redis:7\n    command: {}\n", json!(command()));
        pods.push(format!("command: [sh, -c, {}]", json!(command())));
        pods.push(format!("args: {}", json!(command().split(' ').collect::<Vec<_>>())));
    }
    for (index, form) in VARIABLES.iter().enumerate() {
        let environment = json!([written(form), "CACHE_URL=redis://jobs:6381"]);
        compose += &format!("  web{index}:\n    image: shop:1\n    environment: {environment}\n");
    }
    pods.extend(
        LINES
            .iter()
            .filter(|form| !form.contains('\n'))
            .map(|form| format!("args: [--maxmemroy, 1mb] # {}", written(form))),
    );
    let pod = |(index, line)| {
        format!(
            "---\napiVersion: v1\nkind: Pod\nmetadata: {{name: redis{index}}}\nspec:\n  containers:\n  - name: redis\n    image: redis:7\n    {line}\n"
        )
    };
    [("compose.yaml", compose), ("pods.yaml", pods.iter().enumerate().map(pod).collect())]
}

#[test]
fn no_report_of_check_has_a_part_of_a_password() {
    let (mut runner, passwords) = (TestRunner::deterministic(), password());
    let formats = ["text", "json", "junit", "html", "github", "gitlab", "sarif"];
    let reports = formats.map(|format| format!("--report {format}={format}.out")).join(" ");
    for _ in 0..ROUNDS {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in files(|form| {
            passwords.new_tree(&mut runner).expect("a password").current().written(form)
        }) {
            fs::write(folder.path().join(name), text).expect("written");
        }
        let Finished { code, output, .. } = shell(
            folder.path(),
            &format!(r#""$PROGRAM" check . --verbose {reports} || [ $? = 1 ]; cat *.out"#),
        );
        assert_eq!(leaks(&output), [""; 0]);
        assert_eq!(code, Some(0), "{output}");
        for quoted in ["command: \"redis-server", "command: [sh", "environment: [", "1mb] # "] {
            assert!(output.contains(quoted), "no finding quotes {quoted}: {output}");
        }
    }
}
