//! No output has a password of `--set`, whatever its key is called. The real Helm renders the chart
//! in `set/`.

use super::{assert_finds_nothing, shell};
use redis_conformance_report::{CHANGE_FORMATS, FORMATS, Format};
use redis_conformance_testing::Finished;
use rstest::rstest;

/// Secrets that only their use, their key or their look gives away, and one value that is none.
const SET: &str = r"--set 'login=planted\,comma,policy=noeviction' --set 'flags={--masterauth,plantedlist},auth=plantedname' --set=pin=plantedK7q2";
const COMMIT: &str =
    "git add .; git -c user.name=Shop -c user.email=shop@example.com commit -qm Change";

fn reports<T>(formats: &[Format<T>]) -> String {
    formats
        .iter()
        .map(|format| format!(" --report {0}=../out/{0}", format.name))
        .collect::<String>()
        + " --evidence ../out/evidence"
}

/// Runs a command on a chart whose last commit turns the AOF off. Returns what it printed, and its
/// reports.
fn run_without_leaks(command: &str, exit: i32) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let script = format!(
        r#"mkdir in out; cp -R "$FILES/set" in/chart; export XDG_CACHE_HOME="$PWD/cache"; cd in
        git init -q; {COMMIT}; sed -i 's/"yes"/"no"/' chart/values.yaml; {COMMIT}
        "$PROGRAM" {command} {SET} >../out/printed 2>&1"#
    );
    let Finished { code, output: errors, .. } = shell(folder.path(), &script);
    let output = shell(folder.path(), "find out -maxdepth 1 -type f -exec cat {} +").output;
    assert_eq!(code, Some(exit), "{errors}{output}");
    let search =
        "grep -rEo --exclude-dir=sources '.{0,40}planted.{0,20}' out $(find . -name verdicts)";
    assert_finds_nothing(&shell(folder.path(), search));
    output
}

#[rstest]
#[case::list("list".into(), 0)]
#[case::list_as_json("list --format json".into(), 0)]
#[case::verify(format!("verify chart --event container-killed --require container-killed {}", reports(FORMATS)), 1)]
#[case::gate(format!("gate --base HEAD~ --event container-killed {}", reports(CHANGE_FORMATS)), 1)]
fn the_command_to_repeat_has_every_value_but_the_secrets(
    #[case] command: String,
    #[case] exit: i32,
) {
    let output = run_without_leaks(&command, exit);
    assert!(output.contains("login=[redacted],policy=noeviction"), "{output}");
}

#[test]
fn a_gate_that_renders_no_chart_shows_no_value() {
    let output = run_without_leaks(&format!("gate --base HEAD {}", reports(CHANGE_FORMATS)), 0);
    assert!(!output.contains("noeviction"), "{output}");
}

#[test]
fn an_error_of_helm_has_no_part_of_a_password() {
    let output =
        run_without_leaks("verify chart --evidence ../out/evidence --set auth=open,plantedrest", 3);
    assert!(output.contains("has no value"), "{output}");
}
