//! Compares what the walk says of carriage returns with what real shells do.

use super::walk_words;
use proptest::{collection::vec, prelude::*, sample::select};
use rstest::rstest;
use std::process::Command;

const SHELLS: [&str; 2] = ["sh", "bash"];

fn really_fails(shell: &str, script: &str) -> bool {
    let folder = tempfile::tempdir().expect("a folder");
    let program = if shell == "sh" { "dash" } else { shell };
    let output = Command::new(program).args(["-c", script]).current_dir(&folder).output();
    !output.expect("a shell").status.success()
}

/// Returns the line that breaks the script, and whether it certainly fails.
fn found(shell: &str, script: &str) -> Option<(usize, bool)> {
    walk_words(&[shell, "-c", script]).carriage_return.map(|it| (it.line, it.is_fatal))
}

#[rstest]
#[case::an_option("sh", "#!/bin/sh\nset -e\necho a\n", Some(2))]
#[case::bash_goes_on("bash", "#!/bin/sh\nset -e\n\necho a\n", None)]
#[case::bash_stops("bash", "set -euo pipefail\necho a\n", Some(1))]
#[case::a_keyword("sh", "echo a\nif true; then\n  echo b\nfi\n", Some(2))]
#[case::a_loop("bash", "for a in b; do\n  echo $a\ndone\n", Some(1))]
#[case::a_continued_line("sh", "ls \\\n  -l\n", Some(1))]
#[case::a_descriptor("sh", "echo a 2>&1\necho b\n", Some(1))]
#[case::a_program("sh", "echo a\npwd\n", Some(2))]
#[case::the_last_line_is_empty("sh", "echo a\n\n", Some(2))]
#[case::an_exit_code("bash", "exit 0\n", Some(1))]
#[case::comments_and_messages("sh", "# a\n\necho a\npwd # b\npwd", None)]
#[case::a_here_document("sh", "cat >f <<END\na\nEND\npwd", None)]
fn a_script_with_windows_line_ends_fails_where_a_real_shell_does(
    #[case] shell: &str,
    #[case] script: &str,
    #[case] line: Option<usize>,
) {
    assert!(found(shell, script).is_none() && !really_fails(shell, script));

    let script = script.replace('\n', "\r\n");
    assert_eq!(found(shell, &script), line.map(|line| (line, true)));
    assert_eq!(really_fails(shell, &script), line.is_some());
}

#[rstest]
#[case::an_option_of_redis("exec redis-server --appendonly yes\r\n", Some(true))]
#[case::a_second_value("exec redis-server --rename-command KEYS a\r\n", Some(false))]
#[case::a_password("exec redis-server --requirepass a\r\n", Some(false))]
#[case::a_variable("A=1\r\nexec redis-server --port $A", Some(false))]
#[case::a_path("echo a >>/data/f\r\nexec redis-server /data/f", Some(false))]
#[case::after_the_end("exec redis-server\nset -e\r\n", None)]
#[case::an_interpreter("cp /conf/crlf /data/s; /data/s", Some(true))]
#[case::a_failure_that_is_handled("/conf/crlf || true; exec redis-server", Some(false))]
#[case::a_shell_skips_the_interpreter("sh /conf/crlf", None)]
#[case::converted_by_tr("tr -d '\\r' </conf/crlf >/data/s; /data/s", None)]
#[case::converted_by_sed("sed 's/\\r$//' /conf/crlf >/data/s; /data/s", None)]
#[case::converted_in_place("cp /conf/crlf /data/s; dos2unix /data/s; /data/s", None)]
#[case::another_language("echo '#!/bin/python\nset -e\r' >/data/s; /data/s", None)]
fn a_failure_is_certain_only_if_nothing_else_can_happen(
    #[case] script: &str,
    #[case] is_fatal: Option<bool>,
) {
    assert_eq!(found("sh", script).map(|(_, is_fatal)| is_fatal), is_fatal);
}

const LINES: &[&str] = &[
    "",
    "# a",
    "set -e",
    "set -u",
    "echo a",
    "echo a;",
    "echo a 2>&1",
    "A=b",
    "pwd",
    "pwd # a",
    "cd /",
    "if true; then echo a; fi",
];

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(100))]

    #[test]
    fn no_failure_is_missed_or_invented(
        lines in vec((select(LINES), select(&["\n", "\r\n"][..])), 1..5),
    ) {
        let script: String = lines.into_iter().flat_map(<[&str; 2]>::from).collect();
        for shell in SHELLS {
            match found(shell, &script) {
                None => prop_assert!(!really_fails(shell, &script), "{shell}: {script:?}"),
                Some((_, true)) => prop_assert!(really_fails(shell, &script), "{shell}: {script:?}"),
                Some((_, false)) => {}
            }
        }
    }
}
