//! No password reaches any output. The files beside this one have a different password in each
//! source; all begin with `planted`.

mod forms;
mod given;
mod origin;

use crate::executable;
use redis_conformance_base::redact::REDACTED;
use redis_conformance_report::{CHANGE_FORMATS, FORMATS, Format};
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;

/// Gives `masterauth` a second argument: Redis does not start, and prints the line.
const BREAK: &str =
    "sed -i 's/masterauth \"plantedmaster.*/masterauth \"plantednew\" surplus/' k8s/redis.yaml";

fn shell(folder: &Path, script: &str) -> Finished {
    let mut shell = Command::new("sh");
    shell
        .env("PROGRAM", executable::PATH)
        .env("FILES", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/passwords"));
    shell.env("GIT_CONFIG_GLOBAL", "/dev/null").env("REDIS_CONFORMANCE_LOG", "trace");
    shell.args(["-ec", script]).current_dir(folder).finish()
}

#[track_caller]
fn assert_finds_nothing(grep: &Finished) {
    assert_eq!((grep.code, grep.output.as_str()), (Some(1), ""));
}

/// Runs a command in a copy of the files, searches all that it wrote, and returns its standard
/// output.
fn run_without_leaks<T>(prepare: &str, command: &str, formats: &[Format<T>], exit: i32) -> String {
    let folder = TempDir::new().expect("a folder");
    let reports: String =
        formats.iter().map(|format| format!(" --report {0}=../out/{0}", format.name)).collect();
    let script = format!(
        r#"mkdir out; cp -R "$FILES" in; export XDG_CACHE_HOME="$PWD/cache"; cd in
        {prepare}
        "$PROGRAM" {command} {reports} --evidence ../out/evidence >../out/stdout 2>../out/stderr"#
    );
    let Finished { code, output: errors, .. } = shell(folder.path(), &script);
    let report = fs::read_to_string(folder.path().join("out/stdout")).expect(&errors);
    assert_eq!(code, Some(exit), "{report}{}", shell(folder.path(), "tail out/stderr").output);
    // The word as it is, and in base64 at each of the three offsets.
    let search = "grep -rEo --exclude-dir=sources '.{0,40}(planted|cGxhbnRlZ|BsYW50ZW|wbGFudGVk).{0,20}' out $(find . -name verdicts)";
    assert_finds_nothing(&shell(folder.path(), search));
    for file in ["manifests.yaml", "objects.json", "pod.json"] {
        let text = shell(folder.path(), &format!("cat out/evidence/latest/*/{file}")).output;
        assert!(text.contains(REDACTED) && text.contains("redis:7-alpine"), "{file}: {text}");
    }
    report
}

#[rstest]
// The client in `k8s` has another password than Redis.
#[case::path("verify k8s --event container-killed", 1)]
#[case::compose("verify compose --event container-killed", 0)]
#[case::helm("verify chart --values production.yaml --event container-killed", 0)]
#[case::system("verify shop", 1)]
fn verify_writes_no_password(#[case] command: &str, #[case] exit: i32) {
    let report = run_without_leaks("", command, FORMATS, exit);
    // A source excerpt may have a password.
    assert!(
        report.lines().all(|line| line.contains(" | ") || !line.contains(REDACTED)),
        "an ordinary word was hidden: {report}"
    );
}

#[test]
fn verify_writes_no_webhook_and_no_value_of_an_ignored_env_file() {
    let prepare = r#"mkdir own; echo '*.env' >own/.gitignore
        echo 'LICENCE=planted-in-the-service' >own/redis.env
        echo 'ACCOUNT=planted-in-the-project' >own/.env
        echo 'services: {redis: {image: "redis:7-alpine", restart: always, env_file: redis.env,
          environment: {OWNER: $ACCOUNT, ALERTS: "https://hooks.example/planted"}}}' >own/compose.yaml"#;
    run_without_leaks(prepare, "verify own --event container-killed", FORMATS, 0);
}

#[test]
fn a_line_that_redis_refuses_is_shown_without_its_password() {
    let report = run_without_leaks(BREAK, "verify k8s --event container-killed", FORMATS, 1);
    assert!(report.contains(REDACTED) && report.contains("surplus"), "{report}");
}

#[test]
fn gate_writes_no_password_of_either_version() {
    let commit =
        "git add .; git -c user.name=Shop -c user.email=shop@example.com commit -qm Change";
    let history = format!("git init -q; {commit}; {BREAK}; {commit}");
    let report = run_without_leaks(
        &history,
        "gate --base HEAD~ k8s --event container-killed",
        CHANGE_FORMATS,
        1,
    );
    assert!(report.contains(REDACTED) && report.contains("surplus"), "{report}");
}
