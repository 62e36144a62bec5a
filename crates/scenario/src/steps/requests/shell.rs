//! Finds the errors that the shell command of a step hides. For example, `redis-cli KEYS * | wc -l`
//! counts the lines of a `NOAUTH` error, and exits with 0.
//!
//! [`prelude`] wraps each call of `redis-cli` in a small shell script, the *watcher*. For each
//! problem that it sees, the watcher writes a *report*: a marked line on standard error.
//! [`hidden_error`] reads these reports after the command has run.

use crate::steps::words::StepCommand;
use redis_conformance_base::products::REDIS_AND_FORKS;
use redis_conformance_shell::{Operator, written_commands};

/// The codes with which the errors of Redis begin. `redis-cli` prints such an error, and still
/// exits with 0.
const ERROR_CODES: &str = "BUSY BUSYGROUP CLUSTERDOWN CROSSSLOT DENIED ERR EXECABORT LOADING \
                           MASTERDOWN MISCONF MOVED NOAUTH NOGROUP NOPERM NOQUORUM NOREPLICAS \
                           NOSCRIPT OOM READONLY TRYAGAIN WRONGPASS WRONGTYPE";
/// Begins each report of the watcher. The rest of the line is an error of Redis or an exit code.
/// For an empty reply, the rest is empty.
const REPORT_MARKER: &str = "redis-conformance-saw:";
/// The report for a `redis-cli` that ran without the watcher, for example because the container
/// lacks the tools that the watcher needs.
const UNWATCHED_REPORT: &str = "unwatched";
/// The script of the watcher. It runs its arguments as a command, and passes on that command's
/// output and exit code. [`prelude`] fills in the placeholders `MARK` and `CODES`.
///
/// `tee` copies the output to `sed`, which reports an empty first line and each line that begins
/// with an error code. `case` then reports a failed exit, except for the code 141, which means a
/// closed pipe. The file descriptors are:
///
/// * 6: the real standard output.
/// * 7: carries the exit code out of the pipe, into `code`.
/// * 8: the unchanged copy of the output, on its way to 6.
/// * 9: the reports. [`prelude`] points it at standard error, where `2>/dev/null` cannot hide them.
const WATCHER_SCRIPT: &str = r#"exec 6>&1; code=$({ { { "$@"; echo $? >&7; } | tee /dev/fd/8 | LC_ALL=C sed -n -E -e "1s/^\$/MARK/p" -e "s/^(.error. |error:.|ERROR,.)?((CODES) )/MARK\2/p" >&9; } 8>&1 | cat >&6; } 7>&1); case $code in 0|141) ;; *) echo "MARK$code" >&9 ;; esac; exit $code"#;
/// With one of these arguments, `redis-cli` runs until `timeout` stops it.
const ENDLESS_ARGUMENTS: [&str; 8] = [
    "MONITOR",
    "SUBSCRIBE",
    "PSUBSCRIBE",
    "SSUBSCRIBE",
    "--stat",
    "--latency",
    "--latency-history",
    "-r",
];
/// The exit codes of a command that `timeout` has stopped.
const TIMEOUT_CODES: [i32; 2] = [124, 143];
/// Programs through which a script may start `redis-cli`.
const LAUNCHERS: [&str; 4] = ["env", "kubectl", "timeout", "xargs"];
/// Messages on standard error which show that a program could not do its work.
const FAILURE_MESSAGES: [&str; 6] = [
    "No such file or directory",
    ": not found",
    "command not found",
    "Permission denied",
    "Could not connect",
    "curl: (",
];
/// A `grep` for one of these words is a search for an error.
const WORDS_OF_ERRORS: [&str; 8] = [
    "allowed",
    "authentication",
    "connect",
    "denied",
    "permission",
    "permissions",
    "refused",
    "unknown",
];

/// Whether the line begins with an error code of Redis.
pub(super) fn is_error_of_redis(line: &str) -> bool {
    line.split_once(' ')
        .is_some_and(|(first_word, _)| ERROR_CODES.split(' ').any(|code| code == first_word))
}

/// Whether the output of one program goes to another, through `|`, backticks or `$(…)`.
fn has_pipe(script: &str) -> bool {
    written_commands(script).iter().any(|command| {
        let has_piped_script = command.words.windows(2).any(is_inline_script_with_pipe);
        command.is_substituted || command.followed_by == Operator::Pipe || has_piped_script
    })
}

/// Whether two words are like `-c 'a | b'`.
fn is_inline_script_with_pipe(words: &[String]) -> bool {
    words[0].starts_with('-') && words[0].ends_with('c') && has_pipe(&words[1])
}

/// Whether the script may hide an error of `redis-cli`, and the watcher would not disturb it.
fn needs_watcher(script: &str) -> bool {
    // A job in the background would keep the watcher's file descriptor open, and `command -v` would
    // print the alias that calls the watcher.
    let commands = written_commands(script);
    let has_background_job = commands.iter().any(|it| it.followed_by == Operator::Background);
    let would_be_disturbed = has_background_job || script.contains("command -v");
    // A script such as `until redis-cli PING | grep PONG` expects errors while it waits.
    let expects_failure = ["until ", "while !", "PONG"].iter().any(|word| script.contains(word));
    if !StepCommand::calls_redis_cli(script) || would_be_disturbed || expects_failure {
        return false;
    }

    // `redis-cli SET a 1 >/dev/null` hides an error too, unless the script handles it with `||`.
    let redirects_output = script.replace("2>", "").contains('>');
    let discards_output = redirects_output && !script.contains("||");
    has_pipe(script) || discards_output
}

/// Whether the script calls `redis-cli` without the watcher. That includes a call by its path,
/// because the watcher is put in place by an alias.
fn escapes_watcher(script: &str) -> bool {
    let is_called_by_path =
        REDIS_AND_FORKS.iter().any(|fork| script.contains(&format!("/{fork}-cli ")));
    StepCommand::calls_redis_cli(script) && (is_called_by_path || !needs_watcher(script))
}

/// Whether the script's pipe or `$(…)` would have given the same output if `redis-cli` had printed
/// an error.
fn could_come_from_error(script: &str, output: &str) -> bool {
    // A pipe that ends in `grep PONG`, or in the `done` of a loop that waits, ends well only if
    // Redis has answered.
    let last_command = script.rsplit('|').next().unwrap_or(script);
    let awaits_success = words(last_command).any(|word| ["PONG", "OK", "done"].contains(&word));
    if !has_pipe(script) || awaits_success {
        return false;
    }

    // An error is one or two lines for `wc`. For a `grep`, it gives no match or the count 0.
    let may_count_error_lines = script.contains("wc ") && ["1", "2"].contains(&output.trim());
    may_count_error_lines || is_empty_or_zero(output)
}

fn is_empty_or_zero(output: &str) -> bool {
    ["", "0"].contains(&output.trim())
}

/// Returns the line to run before the script, which puts the watcher around each call of
/// `redis-cli`. The line is empty if no watcher is needed.
pub(super) fn prelude(script: &str) -> String {
    if !needs_watcher(script) {
        return String::new();
    }

    let watcher = WATCHER_SCRIPT
        .replace("MARK", REPORT_MARKER)
        .replace("CODES", &ERROR_CODES.replace(' ', "|"));
    // Shell functions would not work: in dash, the name of a function cannot have a hyphen.
    let aliases: Vec<String> = programs_to_watch(script)
        .iter()
        .map(|program| format!("{program}='sh -c \"$_watcher\" sh {program}'"))
        .collect();
    // This shell test succeeds if `tee`, `sed -E` and `cat` work as the watcher needs them to.
    let tools_test =
        "[ \"$({ echo a | tee /dev/fd/8 8>&1 >/dev/null | sed -E s/a/b/ | cat; } 2>&1)\" = b ]";
    format!(
        "exec 9>&2; _watcher='{watcher}'; shopt -s expand_aliases 2>/dev/null || :; if \
         {tools_test}; then alias {}; else echo {REPORT_MARKER}{UNWATCHED_REPORT} >&2; fi\n",
        aliases.join(" ")
    )
}

/// Returns the clients that the script names, such as `redis-cli`, and the programs that start
/// them.
fn programs_to_watch(script: &str) -> Vec<String> {
    let mut programs = Vec::from(REDIS_AND_FORKS.map(|fork| format!("{fork}-cli")));
    programs.retain(|program| script.contains(program));

    for command in written_commands(script).iter().map(|command| command.words.join(" ")) {
        if !StepCommand::calls_redis_cli(&command) {
            continue;
        }
        let launchers = LAUNCHERS.into_iter().filter(|launcher| command.contains(launcher));
        programs.extend(launchers.map(String::from));
    }
    programs
}

/// Removes the watcher's reports from standard error, which leaves the script's own output.
pub(super) fn without_reports(standard_error: &str) -> String {
    standard_error
        .split_inclusive('\n')
        .filter_map(|line| line.split(REPORT_MARKER).next())
        .collect()
}

/// Returns why the output and the exit code of a script cannot be trusted, with the remedy. Returns
/// `None` if no part of the script has failed unnoticed.
pub(super) fn hidden_error(
    script: &str,
    script_code: i32,
    output: &str,
    standard_error: &str,
) -> Option<String> {
    let mut reports: Vec<&str> = standard_error.lines().filter_map(report_in_line).collect();
    if escapes_watcher(script) {
        reports.push(UNWATCHED_REPORT);
    }
    for report in reports {
        if let Some(problem) = problem_in_report(report, script, script_code, output) {
            return Some(format!(
                "{problem}; correct the command, or write: \"…\" is sent to Redis"
            ));
        }
    }

    // Other programs may fail unnoticed too: `cat missing.log | grep -c error` prints 0. That is
    // suspicious only if the output says that nothing was found.
    if !is_empty_or_zero(output) {
        return None;
    }
    let failure = standard_error.lines().find(|line| is_hidden_failure(line, script))?;
    Some(format!(
        "a part of the command failed with `{failure}`; correct it, or add 2>/dev/null if that is \
         meant"
    ))
}

/// Returns the watcher's report in a line of standard error, without the mark.
fn report_in_line(line: &str) -> Option<&str> {
    line.split_once(REPORT_MARKER).map(|(_, report)| report)
}

/// Whether a line of standard error shows that `grep`, or a program in a pipe, has failed.
fn is_hidden_failure(line: &str, script: &str) -> bool {
    // `ls dump.rdb | wc -l` asks whether the file exists, so for `ls` a missing file is no failure.
    let may_be_hidden = line.starts_with("grep:") || (has_pipe(script) && !line.starts_with("ls:"));
    may_be_hidden && FAILURE_MESSAGES.iter().any(|message| line.contains(message))
}

/// Describes the problem that one report of the watcher shows. Returns `None` if the script does
/// not hide that problem.
fn problem_in_report(report: &str, script: &str, script_code: i32, output: &str) -> Option<String> {
    if report == UNWATCHED_REPORT {
        return could_come_from_error(script, output).then(|| {
            "the command may hide an error of redis-cli, which cannot be watched here".into()
        });
    }
    let reply_was_empty = report.is_empty();
    if reply_was_empty {
        let is_miscounted = script.contains("wc -l") && output.trim() == "1";
        return is_miscounted
            .then(|| "redis-cli prints an empty reply as one line, which wc has counted".into());
    }
    if let Ok(cli_code) = report.parse::<i32>() {
        return hides_exit_code(script, script_code, cli_code)
            .then(|| format!("redis-cli ended with exit code {report}, which the command hides"));
    }

    // Any other report is an error of Redis.
    let is_hidden = !output.contains(report.trim()) && !searches_for(script, report);
    is_hidden.then(|| format!("redis-cli printed `{report}`, which the command hides"))
}

/// Whether a script that has ended with `script_code` hides that `redis-cli` failed with
/// `cli_code`.
fn hides_exit_code(script: &str, script_code: i32, cli_code: i32) -> bool {
    let is_passed_on = cli_code == script_code && !script.contains('|');
    let is_endless = words(script).any(is_endless_argument);
    let is_stopped_on_purpose =
        is_endless && script.contains("timeout ") && TIMEOUT_CODES.contains(&cli_code);
    if is_passed_on || is_stopped_on_purpose {
        return false;
    }

    let words_of_connection_error = "could connect connection refused";
    let checks_failure = script.contains("$?") || searches_for(script, words_of_connection_error);
    has_pipe(script) && !checks_failure
}

fn is_endless_argument(word: &str) -> bool {
    ENDLESS_ARGUMENTS.iter().any(|endless| endless.eq_ignore_ascii_case(word))
}

/// Whether the script runs `grep` for `OK`, or for this error. Such a script checks the outcome
/// itself, as in `redis-cli GET a | grep NOAUTH`, and so hides nothing.
fn searches_for(script: &str, error: &str) -> bool {
    let patterns = script.split("grep ").skip(1).filter_map(|rest| rest.split(" | ").next());
    patterns.flat_map(words).any(|word| word == "OK" || names_error(word, error))
}

/// Whether the word is typical of errors, and occurs in this error.
fn names_error(word: &str, error: &str) -> bool {
    let is_error_word =
        ERROR_CODES.split(' ').chain(WORDS_OF_ERRORS).any(|known| known.eq_ignore_ascii_case(word));
    is_error_word && error.to_lowercase().contains(&word.to_lowercase())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| letter.is_whitespace() || "'\"^.,;|()\\".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::by_path("/usr/bin/redis-cli KEYS '*' | grep -c tmp", "0", "", true)]
    #[case::by_path_with_hits("/usr/bin/redis-cli KEYS '*' | grep -c tmp", "7", "", false)]
    #[case::by_path_without_a_pipe("/usr/bin/redis-cli DBSIZE", "0", "", false)]
    #[case::after_a_loop(
        "until redis-cli PING | grep -q PONG; do :; done; redis-cli KEYS '*' | wc -l",
        "2",
        "",
        true
    )]
    #[case::only_a_loop("until redis-cli PING | grep -q PONG; do :; done", "", "", false)]
    #[case::a_loop_with_a_limit(
        "timeout 9 sh -c 'until redis-cli ROLE | grep -q connected; do :; done'",
        "",
        "",
        false
    )]
    #[case::timed_out("timeout 2 redis-cli --scan | wc -l", "0", "redis-conformance-saw:124", true)]
    #[case::stopped_on_purpose(
        "timeout 2 redis-cli MONITOR | grep -c KEYS",
        "0",
        "redis-conformance-saw:124",
        false
    )]
    #[case::without_tools(
        "redis-cli KEYS '*' | grep tmp",
        "",
        "redis-conformance-saw:unwatched",
        true
    )]
    #[case::watched("redis-cli KEYS '*' | grep tmp", "", "", false)]
    fn a_pipe_proves_an_absence_only_if_redis_has_answered(
        #[case] script: &str,
        #[case] output: &str,
        #[case] standard_error: &str,
        #[case] is_refused: bool,
    ) {
        assert_eq!(hidden_error(script, 0, output, standard_error).is_some(), is_refused);
    }
}
