//! Finds out whether a request and its check ask a server for its version or for a limit of the
//! kernel. The wording of the step does not count.
//!
//! A stand-in for the image may answer such questions differently from production. `stand_in.rs`
//! uses the result to qualify the verdict.

use super::answer::Kind;
use crate::{
    base::products::mentions_redis,
    manifest::roles::{Command, commands_of, has_words},
    scenario::steps::words::{Check, Comparison, Part},
};

/// The limits that the kernel decides, as they are named in settings, in `INFO` and in the log.
const KERNEL_LIMITS: [&str; 4] = ["maxclients", "overcommit_memory", "somaxconn", "tcp backlog"];
/// The programs that print limits of the kernel.
const KERNEL_TOOLS: [&str; 3] = ["prlimit", "sysctl", "ulimit"];
/// The fields of `INFO` that identify the server. Images and Lua have variables of these names.
const VERSION_FIELDS: [&str; 4] =
    ["redis_version", "redis_version_num", "server_name", "valkey_version"];
/// Major, minor and patch.
const NUMBERS_IN_FULL_VERSION: usize = 3;

/// A request together with the check of its answer.
pub(super) struct Question<'q> {
    request: &'q Kind,
    check: Option<&'q Check>,
    /// The commands that the request runs, if it is a shell script.
    commands: Vec<Command>,
}

/// How exactly a scenario asks for the version of the server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    /// How many numbers of the version are compared: 2 for `7.4`.
    pub(super) numbers: usize,
    /// Whether any later version fits too.
    pub(super) is_minimum: bool,
}

impl Version {
    /// Returns how many numbers the longest version in a text or a regular expression has. Four
    /// numbers are an IP address, and do not count.
    pub(super) fn numbers_in(text: &str) -> usize {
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

impl<'q> Question<'q> {
    pub(super) fn of(request: &'q Kind, check: Option<&'q Check>) -> Self {
        let commands = match request {
            Kind::Script(script) => {
                commands_of(&["sh", "-c", script.as_str()].map(serde_json::Value::from))
            }
            _ => Vec::new(),
        };
        Self { request, check, commands }
    }

    pub(super) fn is_about_kernel(&self) -> bool {
        let reads_kernel_file = match self.request {
            Kind::Script(script) => script.contains("/proc/") || script.contains("/sys/"),
            _ => false,
        };
        let runs_kernel_tool =
            self.commands.iter().any(|command| KERNEL_TOOLS.contains(&command.program()));
        reads_kernel_file || runs_kernel_tool || self.selects(&KERNEL_LIMITS)
    }

    /// Returns how exactly the version is compared, or `None` if the result does not depend on the
    /// version in this answer.
    pub(super) fn version(&self, answer: &str) -> Option<Version> {
        let numbers_in_check =
            self.compared_texts().into_iter().map(Version::numbers_in).max().unwrap_or_default();
        if !self.reads_version(answer, numbers_in_check) {
            return None;
        }
        if self.commands.iter().any(may_process_version) {
            return Some(Version { numbers: NUMBERS_IN_FULL_VERSION, is_minimum: false });
        }

        // A single number in a script is an option or a file descriptor.
        let numbers_in_request = Version::numbers_in(&self.request_text());
        if numbers_in_request > 1 {
            let numbers = numbers_in_check.max(numbers_in_request);
            return Some(Version { numbers, is_minimum: false });
        }

        let is_minimum =
            self.check.is_some_and(|check| matches!(check.comparison, Comparison::Range(_, None)));
        Some(Version { numbers: numbers_in_check, is_minimum })
    }

    /// Whether the version is selected by name, searched for in the whole answer, or printed by a
    /// program.
    fn reads_version(&self, answer: &str, numbers_in_check: usize) -> bool {
        // `HELLO` and the log call it just `version`.
        let is_greeting =
            self.request.is("HELLO") || (matches!(self.request, Kind::Log) && numbers_in_check > 0);
        let is_named = self.selects(&VERSION_FIELDS) || (is_greeting && self.selects(&["version"]));

        let searches_whole_answer = numbers_in_check > 1 && self.checked_field().is_none();
        let is_searched =
            searches_whole_answer && self.is_about_server() && has_words(answer, "redis_version");
        is_named || is_searched || self.commands.iter().any(prints_version)
    }

    /// Whether the request may ask about the server itself. Any other Redis command is about keys,
    /// which may have any name and any value.
    fn is_about_server(&self) -> bool {
        self.request.command().is_none_or(|command| command.is("CONFIG EVAL EVAL_RO HELLO INFO"))
    }

    /// Whether the request or the check picks one of these names from the server's own report.
    pub(super) fn selects(&self, names: &[&str]) -> bool {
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
            Kind::Command(command) => command.to_string(),
            Kind::Script(text) | Kind::Setting(text) => text.clone(),
            _ => String::new(),
        }
    }

    fn checked_field(&self) -> Option<String> {
        match self.check?.looks_at() {
            Part::Field(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the values with which the check compares the answer.
    fn compared_texts(&self) -> Vec<&'q str> {
        let Some(check) = self.check else {
            return Vec::new();
        };
        match &check.comparison {
            Comparison::Is(value) | Comparison::IsNot(value) | Comparison::HasAt(value, _) => {
                vec![value.text.as_str()]
            }
            Comparison::Contains(text) | Comparison::Lacks(text) | Comparison::Matches(text) => {
                vec![text.as_str()]
            }
            Comparison::Range(low, high) => {
                low.iter().chain(high).map(|value| value.text.as_str()).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Whether a shell command may compare a version, or cut any of its numbers out of it.
fn may_process_version(command: &Command) -> bool {
    let compares = ["[", "[[", "expr", "test"].contains(&command.program());
    let splits_at_dots = ["-d.", "-F.", "."].iter().any(|word| command.has_argument(word));
    compares || splits_at_dots
}

fn prints_version(command: &Command) -> bool {
    mentions_redis(command.program())
        && (command.has_argument("--version") || command.has_argument("-v"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> Kind {
        Kind::Command(line.parse().expect("a command"))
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
    #[case(Kind::Script("redis-server  -v 2>&1".into()), r#"the answer contains "v=7.""#, Some(1), false)]
    #[case(Kind::Script("redis-server -v | cut -d. -f2".into()), "the answer is at most 3", Some(3), false)]
    #[case(Kind::Log, r#"the log of Redis contains "Redis version=7.0""#, Some(2), false)]
    #[case(command("HGET redis_version maxclients"), r#"the answer is "/proc/1""#, None, false)]
    #[case(command("CONFIG GET maxclients"), "the answer is at least 1", None, true)]
    #[case(Kind::Script("ulimit -n".into()), "the answer is at least 1", None, true)]
    fn the_request_and_the_check_decide(
        #[case] request: Kind,
        #[case] check: &str,
        #[case] numbers: Option<usize>,
        #[case] is_of_kernel: bool,
    ) {
        let check = Check::of_step(check).expect("a check");
        let question = Question::of(&request, Some(&check));
        assert_eq!(
            question.version("redis_version:7.0.15").map(|version| version.numbers),
            numbers
        );
        assert_eq!(question.is_about_kernel(), is_of_kernel);
    }
}
