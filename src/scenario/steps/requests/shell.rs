//! Finds the errors that a shell command hides: `redis-cli KEYS * | wc -l` counts the lines of
//! `NOAUTH`, and exits with 0.

use crate::{base::products::FORKS, scenario::steps::words::Command};

/// How the errors of Redis begin. `redis-cli` prints them, and exits with 0.
const ERROR_CODES: &str = "BUSY BUSYGROUP CLUSTERDOWN CROSSSLOT DENIED ERR EXECABORT LOADING \
                           MASTERDOWN MISCONF MOVED NOAUTH NOGROUP NOPERM NOQUORUM NOREPLICAS \
                           NOSCRIPT OOM READONLY TRYAGAIN WRONGPASS WRONGTYPE";
/// Begins each line that the watcher adds to standard error. An error, an exit code, or nothing for
/// an empty reply follows.
const MARK: &str = "redis-conformance-saw:";
/// Follows the mark if the container lacks the tools of the watcher.
const UNWATCHED: &str = "unwatched";
/// Runs its arguments, and passes on their output and their exit code. It reports to descriptor 9.
/// 141 is a closed pipe.
const WATCHER: &str = r#"exec 6>&1; code=$({ { { "$@"; echo $? >&7; } | tee /dev/fd/8 | LC_ALL=C sed -n -E -e "1s/^\$/MARK/p" -e "s/^(.error. |error:.|ERROR,.)?((CODES) )/MARK\2/p" >&9; } 8>&1 | cat >&6; } 7>&1); case $code in 0|141) ;; *) echo "MARK$code" >&9 ;; esac; exit $code"#;
/// With one of these, `redis-cli` runs until `timeout` stops it.
const ENDLESS: [&str; 8] = [
    "MONITOR",
    "SUBSCRIBE",
    "PSUBSCRIBE",
    "SSUBSCRIBE",
    "--stat",
    "--latency",
    "--latency-history",
    "-r",
];
/// Programs that start `redis-cli`.
const LAUNCHERS: [&str; 4] = ["env", "kubectl", "timeout", "xargs"];
/// What a program says on standard error if it could not do its work.
const COMPLAINTS: [&str; 6] = [
    "No such file or directory",
    ": not found",
    "command not found",
    "Permission denied",
    "Could not connect",
    "curl: (",
];
/// A search for one of these is a search for an error.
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

pub(super) fn is_error_of_redis(line: &str) -> bool {
    line.split_once(' ').is_some_and(|(first, _)| ERROR_CODES.split(' ').any(|code| code == first))
}

/// Whether the output of one program goes to another.
fn has_pipe(script: &str) -> bool {
    script.replace("||", "").contains(['|', '`']) || script.contains("$(")
}

fn needs_watcher(script: &str) -> bool {
    let discards_output = script.replace("2>", "").contains('>') && !script.contains("||");
    // A job in the background would keep descriptor 9 open, and `command -v` would print the alias.
    let would_change = script.replace("&&", "").replace(">&", "").replace("&>", "").contains('&')
        || script.contains("command -v");
    let expects_failure = ["until ", "while !", "PONG"].iter().any(|word| script.contains(word));
    let may_hide = has_pipe(script) || discards_output;
    Command::has_cli(script) && may_hide && !(would_change || expects_failure)
}

fn escapes_watcher(script: &str) -> bool {
    let is_called_by_path = FORKS.iter().any(|fork| script.contains(&format!("/{fork}-cli ")));
    Command::has_cli(script) && (is_called_by_path || !needs_watcher(script))
}

/// Whether a pipe or `$(…)` would have given this output for an error too.
fn may_be_of_an_error(script: &str, output: &str) -> bool {
    let is_count_of_error = script.contains("wc ") && ["1", "2"].contains(&output.trim());
    let last_search = script.rsplit('|').next().unwrap_or(script);
    let awaits_success = words(last_search).any(|word| ["PONG", "OK", "done"].contains(&word));
    has_pipe(script) && !awaits_success && (is_count_of_error || ["", "0"].contains(&output.trim()))
}

/// The line to run before the script, which puts the watcher around each call of `redis-cli`. It is
/// empty if none is needed.
pub(super) fn prelude(script: &str) -> String {
    if !needs_watcher(script) {
        return String::new();
    }
    let watcher = WATCHER.replace("MARK", MARK).replace("CODES", &ERROR_CODES.replace(' ', "|"));
    let mut programs = Vec::from(FORKS.map(|fork| format!("{fork}-cli")));
    for command in script.split(['|', ';', '&']).filter(|command| Command::has_cli(command)) {
        programs.extend(
            LAUNCHERS.into_iter().filter(|launcher| command.contains(launcher)).map(String::from),
        );
    }
    programs.retain(|program| script.contains(program));
    // In dash, the name of a function cannot have a hyphen.
    let aliases: Vec<String> = programs
        .iter()
        .map(|program| format!("{program}='sh -c \"$_watcher\" sh {program}'"))
        .collect();
    let has_tools =
        "[ \"$({ echo a | tee /dev/fd/8 8>&1 >/dev/null | sed -E s/a/b/ | cat; } 2>&1)\" = b ]";
    format!(
        "exec 9>&2; _watcher='{watcher}'; shopt -s expand_aliases 2>/dev/null || :; if \
         {has_tools}; then alias {}; else echo {MARK}{UNWATCHED} >&2; fi\n",
        aliases.join(" ")
    )
}

/// What the script itself wrote to standard error.
pub(super) fn without_reports(standard_error: &str) -> String {
    standard_error.split_inclusive('\n').filter_map(|line| line.split(MARK).next()).collect()
}

/// Why the output and the exit code do not answer the question, with the remedy.
pub(super) fn hidden_error(
    script: &str,
    code: i32,
    output: &str,
    standard_error: &str,
) -> Option<String> {
    let unwatched = escapes_watcher(script).then_some(UNWATCHED);
    let mut reports =
        standard_error.lines().filter_map(|line| Some(line.split_once(MARK)?.1)).chain(unwatched);
    if let Some(problem) = reports.find_map(|report| problem_of(report, script, code, output)) {
        return Some(format!("{problem}; correct the command, or write: \"…\" is sent to Redis"));
    }
    // For `ls`, a missing file is an answer.
    let mut lines = standard_error
        .lines()
        .filter(|line| line.starts_with("grep:") || has_pipe(script) && !line.starts_with("ls:"));
    let complaint =
        lines.find(|line| COMPLAINTS.iter().any(|complaint| line.contains(complaint)))?;
    let is_empty = ["", "0"].contains(&output.trim());
    is_empty.then(|| {
        format!(
            "a part of the command failed with `{complaint}`; correct it, or add 2>/dev/null if \
             that is meant"
        )
    })
}

fn problem_of(report: &str, script: &str, code: i32, output: &str) -> Option<String> {
    if report == UNWATCHED {
        return may_be_of_an_error(script, output).then(|| {
            "the command may hide an error of redis-cli, which cannot be watched here".into()
        });
    }
    if report.is_empty() {
        let is_miscounted = script.contains("wc -l") && output.trim() == "1";
        return is_miscounted
            .then(|| "redis-cli prints an empty reply as one line, which wc has counted".into());
    }
    if let Ok(own_code) = report.parse::<i32>() {
        let is_passed_on = own_code == code && !script.contains('|');
        let is_endless = words(script)
            .any(|word| ENDLESS.iter().any(|endless| endless.eq_ignore_ascii_case(word)));
        let is_stopped =
            is_endless && script.contains("timeout ") && [124, 143].contains(&own_code);
        if is_passed_on || is_stopped {
            return None;
        }
        let is_hidden = has_pipe(script)
            && !script.contains("$?")
            && !looks_for(script, "could connect connection refused");
        return is_hidden
            .then(|| format!("redis-cli ended with exit code {report}, which the command hides"));
    }
    let is_hidden = !output.contains(report.trim()) && !looks_for(script, report);
    is_hidden.then(|| format!("redis-cli printed `{report}`, which the command hides"))
}

/// Whether the script searches for `OK`, or for this error.
fn looks_for(script: &str, error: &str) -> bool {
    let patterns = script.split("grep ").skip(1).filter_map(|rest| rest.split(" | ").next());
    patterns.flat_map(words).any(|word| word == "OK" || names_error(word, error))
}

fn names_error(word: &str, error: &str) -> bool {
    let is_of_errors =
        ERROR_CODES.split(' ').chain(WORDS_OF_ERRORS).any(|known| known.eq_ignore_ascii_case(word));
    is_of_errors && error.to_lowercase().contains(&word.to_lowercase())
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
