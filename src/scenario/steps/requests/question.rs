//! Finds whether a request and its check ask a server for its version or for a limit of the kernel.
//! The wording of the step does not count.

use super::answer::Kind;
use crate::{
    base::products::mentions_redis,
    manifest::roles::{Command, commands_of, has_words},
    scenario::steps::words::{Check, Comparison, Part},
};

/// The names of what the kernel decides, in settings, in `INFO` and in the log.
const OF_KERNEL: [&str; 4] = ["maxclients", "overcommit_memory", "somaxconn", "tcp backlog"];
/// The fields of `INFO` that say which server it is. Images and Lua have variables of these names.
const OF_VERSION: [&str; 4] =
    ["redis_version", "redis_version_num", "server_name", "valkey_version"];

pub(super) struct Question<'q> {
    request: &'q Kind,
    check: Option<&'q Check>,
    /// Those of a script.
    commands: Vec<Command>,
}

/// What is asked of a version.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    /// How many of its numbers are compared: 2 for `7.4`.
    pub(super) numbers: usize,
    /// Any later version fits too.
    pub(super) is_minimum: bool,
}

impl Version {
    /// The most numbers of a version in a text or a regular expression. Four are an address.
    pub(super) fn numbers_in(text: &str) -> usize {
        let runs =
            text.split(|letter: char| !letter.is_ascii_digit() && !r".\[-](|)".contains(letter));
        let counts =
            runs.map(|run| run.split('.').filter(|part| part.contains(char::is_numeric)).count());
        counts.filter(|count| *count < 4).max().unwrap_or_default()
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
        let reads_file = matches!(self.request, Kind::Script(script) if script.contains("/proc/") || script.contains("/sys/"));
        let runs_tool = self
            .commands
            .iter()
            .any(|command| ["prlimit", "sysctl", "ulimit"].contains(&command.program()));
        reads_file || runs_tool || self.selects(&OF_KERNEL)
    }

    /// `None` if the result does not depend on the version in this answer.
    pub(super) fn version(&self, answer: &str) -> Option<Version> {
        let compared =
            self.compared().into_iter().map(Version::numbers_in).max().unwrap_or_default();
        let is_greeting =
            self.request.is("HELLO") || matches!(self.request, Kind::Log) && compared > 0;
        let is_named = self.selects(&OF_VERSION) || is_greeting && self.selects(&["version"]);
        let is_searched = compared > 1
            && self.field().is_none()
            && self.is_about_server()
            && has_words(answer, "redis_version");
        if !is_named && !is_searched && !self.commands.iter().any(prints_version) {
            return None;
        }
        if self.commands.iter().any(may_compute) {
            return Some(Version { numbers: 3, is_minimum: false });
        }
        // A single number in a script is an option or a file descriptor.
        let in_request =
            Some(Version::numbers_in(&self.arguments())).filter(|numbers| *numbers > 1);
        let is_minimum = in_request.is_none()
            && self
                .check
                .is_some_and(|check| matches!(check.comparison, Comparison::Range(_, None)));
        Some(Version { numbers: compared.max(in_request.unwrap_or_default()), is_minimum })
    }

    /// Any other command is about keys, which may have any name and any value.
    fn is_about_server(&self) -> bool {
        self.request.command().is_none_or(|command| command.is("CONFIG EVAL EVAL_RO HELLO INFO"))
    }

    /// Whether the request or the check picks one of these from what the server says of itself.
    pub(super) fn selects(&self, names: &[&str]) -> bool {
        let picked = self.field().unwrap_or_else(|| self.compared().join(" "));
        self.is_about_server()
            && names
                .iter()
                .any(|name| has_words(&picked, name) || has_words(&self.arguments(), name))
    }

    fn arguments(&self) -> String {
        match self.request {
            Kind::Command(command) => command.to_string(),
            Kind::Script(text) | Kind::Setting(text) => text.clone(),
            _ => String::new(),
        }
    }

    fn field(&self) -> Option<String> {
        if let Part::Field(name) = self.check?.looks_at() { Some(name) } else { None }
    }

    fn compared(&self) -> Vec<&'q str> {
        match self.check.map(|check| &check.comparison) {
            Some(
                Comparison::Is(value) | Comparison::IsNot(value) | Comparison::HasAt(value, _),
            ) => vec![value.text.as_str()],
            Some(
                Comparison::Contains(text) | Comparison::Lacks(text) | Comparison::Matches(text),
            ) => vec![text.as_str()],
            Some(Comparison::Range(least, most)) => {
                least.iter().chain(most).map(|value| value.text.as_str()).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Whether it may take any number of a version, or compare it.
fn may_compute(command: &Command) -> bool {
    ["[", "[[", "expr", "test"].contains(&command.program())
        || ["-d.", "-F.", "."].iter().any(|word| command.has_argument(word))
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
