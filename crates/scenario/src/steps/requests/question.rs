//! Finds out whether a request and its check ask a server for its version or for a limit of the
//! kernel. It looks at what is sent and compared, not at the wording of the Gherkin step.
//!
//! A stand-in may answer such questions differently from production. `stand_in.rs` uses the result
//! to say in the report that the verdict may not hold there.
//!
//! The *numbers* of a version are its parts between the dots: `7.4` has two, and `7.4.1` has three.

use super::answer::AnswerKind;
use crate::steps::words::{AnswerPart, CheckComparison, StepCheck};
use redis_conformance_base::products::mentions_redis;
use redis_conformance_manifest::roles::{ScriptCommand, commands_of, has_words};

/// The limits that the kernel decides, as they are named in settings, in `INFO` and in the log.
const KERNEL_LIMITS: [&str; 4] = ["maxclients", "overcommit_memory", "somaxconn", "tcp backlog"];
/// The programs that print limits of the kernel.
const KERNEL_TOOLS: [&str; 3] = ["prlimit", "sysctl", "ulimit"];
/// The fields of `INFO` that identify the server. The same names, in capitals, are variables in
/// images and in Lua scripts, such as `REDIS_VERSION`.
const VERSION_FIELDS: [&str; 4] =
    ["redis_version", "redis_version_num", "server_name", "valkey_version"];
/// A full version has three numbers: major, minor and patch.
const NUMBERS_IN_FULL_VERSION: usize = 3;

/// A request together with the check of its answer.
pub(super) struct ServerQuestion<'q> {
    /// The kind of the answer, which also holds the command, script or setting that was asked for.
    request: &'q AnswerKind,
    check: Option<&'q StepCheck>,
    /// The commands that the request runs, if it is a shell script.
    commands: Vec<ScriptCommand>,
}

/// How exactly a scenario asks for the version of the server.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionPrecision {
    /// How many numbers of the version are compared: 2 for `7.4`.
    pub(super) numbers: usize,
    /// Whether any later version fits too.
    pub(super) is_minimum: bool,
}

impl VersionPrecision {
    /// Returns how many numbers the longest version in a text or a regular expression has. Four
    /// numbers are an IP address, and do not count.
    pub(super) fn numbers_in(text: &str) -> usize {
        // The signs of a regular expression stay within a version, so `7\.[2-4]` has two numbers.
        let ends_version = |letter: char| !letter.is_ascii_digit() && !r".\[-](|)".contains(letter);
        let mut longest = 0;
        for candidate in text.split(ends_version) {
            let count = candidate.split('.').filter(|part| part.contains(char::is_numeric)).count();
            if count <= NUMBERS_IN_FULL_VERSION {
                longest = longest.max(count);
            }
        }
        longest
    }
}

impl<'q> ServerQuestion<'q> {
    pub(super) fn new(request: &'q AnswerKind, check: Option<&'q StepCheck>) -> Self {
        let commands = match request {
            AnswerKind::Script(script) => {
                commands_of(&["sh", "-c", script.as_str()].map(serde_json::Value::from))
            }
            _ => Vec::new(),
        };
        Self { request, check, commands }
    }

    pub(super) fn is_about_kernel(&self) -> bool {
        let reads_kernel_file = match self.request {
            AnswerKind::Script(script) => script.contains("/proc/") || script.contains("/sys/"),
            _ => false,
        };
        let runs_kernel_tool =
            self.commands.iter().any(|command| KERNEL_TOOLS.contains(&command.program()));
        reads_kernel_file || runs_kernel_tool || self.asks_for_any_of(&KERNEL_LIMITS)
    }

    /// Returns how exactly the version is compared, or `None` if the result does not depend on the
    /// version in this answer.
    pub(super) fn version_precision(&self, answer: &str) -> Option<VersionPrecision> {
        let numbers_in_check = self
            .compared_texts()
            .into_iter()
            .map(VersionPrecision::numbers_in)
            .max()
            .unwrap_or_default();
        if !self.reads_version(answer, numbers_in_check) {
            return None;
        }
        // A script such as `redis-server -v | cut -d. -f2` may depend on any part of the version.
        if self.commands.iter().any(may_process_version) {
            return Some(VersionPrecision { numbers: NUMBERS_IN_FULL_VERSION, is_minimum: false });
        }

        // The request itself may name a version, as `grep 7.4` does. A single number is not taken
        // for one, because it is an option or a file descriptor, as in `2>&1`.
        let numbers_in_request = VersionPrecision::numbers_in(&self.request_text());
        if numbers_in_request > 1 {
            let numbers = numbers_in_check.max(numbers_in_request);
            return Some(VersionPrecision { numbers, is_minimum: false });
        }

        // `is at least 7` is a range without an upper end.
        let is_minimum = self
            .check
            .is_some_and(|check| matches!(check.comparison, CheckComparison::Range(_, None)));
        Some(VersionPrecision { numbers: numbers_in_check, is_minimum })
    }

    /// Whether the version is selected by name, searched for in the whole answer, or printed by a
    /// program. `numbers_in_check` is how many numbers the version in the check has.
    fn reads_version(&self, answer: &str, numbers_in_check: usize) -> bool {
        // The reply to `HELLO` and the log call it just `version`. A check of the log counts only
        // if it names a number too, as `contains "Redis version=7.0"` does.
        let searches_log_for_number =
            matches!(self.request, AnswerKind::Log) && numbers_in_check > 0;
        let uses_short_name = self.request.is_command("HELLO") || searches_log_for_number;
        let is_named = self.asks_for_any_of(&VERSION_FIELDS)
            || (uses_short_name && self.asks_for_any_of(&["version"]));

        // After `INFO`, `the answer contains "7.4"` asks for the version without naming its field.
        let searches_whole_answer = numbers_in_check > 1 && self.checked_field().is_none();
        let is_searched =
            searches_whole_answer && self.is_about_server() && has_words(answer, "redis_version");

        is_named || is_searched || self.commands.iter().any(prints_version)
    }

    /// Whether the request may ask about the server itself. Every script, setting and log may, but
    /// only a few Redis commands do. The others are about keys, which may have any name:
    /// `GET maxclients` does not read that limit.
    fn is_about_server(&self) -> bool {
        self.request
            .command()
            .is_none_or(|command| command.is_one_of("CONFIG EVAL EVAL_RO HELLO INFO"))
    }

    /// Whether the request or the check asks the server for one of these names, as
    /// `CONFIG GET maxclients` and `the field "maxclients" of the answer` do.
    pub(super) fn asks_for_any_of(&self, names: &[&str]) -> bool {
        if !self.is_about_server() {
            return false;
        }
        let check_text = self.checked_field().unwrap_or_else(|| self.compared_texts().join(" "));
        let request_text = self.request_text();
        names.iter().any(|name| has_words(&check_text, name) || has_words(&request_text, name))
    }

    /// Returns the Redis command, the script or the name of the setting.
    fn request_text(&self) -> String {
        match self.request {
            AnswerKind::Command(command) => command.to_string(),
            AnswerKind::Script(text) | AnswerKind::Setting(text) => text.clone(),
            _ => String::new(),
        }
    }

    fn checked_field(&self) -> Option<String> {
        match self.check?.compared_part() {
            AnswerPart::Field(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the values with which the check compares the answer.
    fn compared_texts(&self) -> Vec<&'q str> {
        let Some(check) = self.check else {
            return Vec::new();
        };
        match &check.comparison {
            CheckComparison::Is(value)
            | CheckComparison::IsNot(value)
            | CheckComparison::HasAt(value, _) => {
                vec![value.text.as_str()]
            }
            CheckComparison::Contains(text)
            | CheckComparison::Lacks(text)
            | CheckComparison::Matches(text) => {
                vec![text.as_str()]
            }
            CheckComparison::Range(low, high) => {
                low.iter().chain(high).map(|value| value.text.as_str()).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Whether a shell command may compare a version, or cut any of its numbers out of it.
fn may_process_version(command: &ScriptCommand) -> bool {
    let compares = ["[", "[[", "expr", "test"].contains(&command.program());
    let splits_at_dots = ["-d.", "-F.", "."].iter().any(|word| command.has_argument(word));
    compares || splits_at_dots
}

fn prints_version(command: &ScriptCommand) -> bool {
    mentions_redis(command.program())
        && (command.has_argument("--version") || command.has_argument("-v"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> AnswerKind {
        AnswerKind::Command(line.parse().expect("a command"))
    }

    #[rstest::rstest]
    #[case(
        command("INFO"),
        r#"the field "redis_version" of the answer is "7.0.15""#,
        Some(3),
        false
    )]
    #[case(command("INFO"), r#"the answer does not contain "7.4""#, Some(2), false)]
    #[case(
        command("INFO"),
        r#"the field "mem_fragmentation_ratio" of the answer is at most 1.5"#,
        None,
        false
    )]
    #[case(AnswerKind::Script("redis-server  -v 2>&1".into()), r#"the answer contains "v=7.""#, Some(1), false)]
    #[case(AnswerKind::Script("redis-server -v | cut -d. -f2".into()), "the answer is at most 3", Some(3), false)]
    #[case(AnswerKind::Log, r#"the log of Redis contains "Redis version=7.0""#, Some(2), false)]
    #[case(command("HGET redis_version maxclients"), r#"the answer is "/proc/1""#, None, false)]
    #[case(command("CONFIG GET maxclients"), "the answer is at least 1", None, true)]
    #[case(AnswerKind::Script("ulimit -n".into()), "the answer is at least 1", None, true)]
    fn the_request_and_the_check_decide(
        #[case] request: AnswerKind,
        #[case] check: &str,
        #[case] numbers: Option<usize>,
        #[case] is_of_kernel: bool,
    ) {
        let check = StepCheck::from_step_text(check).expect("a check");
        let question = ServerQuestion::new(&request, Some(&check));
        assert_eq!(
            question.version_precision("redis_version:7.0.15").map(|version| version.numbers),
            numbers
        );
        assert_eq!(question.is_about_kernel(), is_of_kernel);
    }
}
