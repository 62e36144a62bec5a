//! The answer to one request, in a form that is the same for all kinds of request.
//!
//! A request may be a Redis command, an HTTP request or a shell command. Settings, logs and objects
//! of the manifests are read as answers too, so that one step can check any of them.

use super::{
    shell::{self, is_error_of_redis},
    typed::{NIL, Shape, TypedValue},
};
use crate::steps::words::{
    AbsenceMarker, CommandScope, StepCommand, SuffixConvention, ValueMeaning,
};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{Object, Place};
use redis_conformance_runbook::TRUNCATION_MARKER;
use redis_conformance_traffic as traffic;
use redis_conformance_traffic::ReplyTree;
use serde_json::Value;
use std::{collections::HashSet, sync::Arc, time::Duration};

/// The maximum number of characters of an answer that a message shows.
const MAX_SHOWN_CHARS: usize = 400;
/// How many entries `ACL LOG` and `SLOWLOG GET` return if the command names no count.
const DEFAULT_LOG_ENTRIES: usize = 10;

// The following lists classify the errors of Redis. An error is converted to lower case before it
// is compared with them.
const LOGIN_ERRORS: [&str; 3] = ["wrongpass", "noauth", "err invalid password"];
const CONNECTION_ERRORS: [&str; 2] = ["denied", "err max number of clients"];
const SYNTAX_ERRORS: [&str; 4] = [
    "err wrong number of arguments",
    "err syntax error",
    "err unknown subcommand",
    "err unknown option",
];
/// The error codes with which Redis refuses a command, regardless of what its keys hold.
const REFUSAL_CODES: [&str; 14] = [
    "ask ",
    "busy ",
    "clusterdown",
    "crossslot",
    "loading",
    "masterdown",
    "misconf",
    "moved",
    "noperm",
    "noquorum",
    "noreplicas",
    "oom ",
    "readonly",
    "tryagain",
];
/// The words that mark a refusal among the errors with the general code `ERR`.
const REFUSAL_WORDS: [&str; 10] = [
    "unknown command",
    "unsupported command",
    "not allowed",
    "disabled",
    "protected config",
    "immutable config",
    "db index",
    "no permissions",
    "can't run this",
    "exceeds maximum",
];

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum AnswerStatus {
    Http(u16),
    Exit(i32),
    /// Redis or a tool returned a result.
    Result,
    Error(ErrorOrigin),
    /// `redis-cli` printed an error, and its exit code is 0.
    PrintedError(ErrorOrigin),
    /// No answer came, but the request may have been executed.
    NoAnswer,
    /// The request was not delivered, so it is safe to send it again.
    NotSent,
}

/// The cause of an error of Redis. A step that expects Redis to refuse a command must not pass
/// because of a wrong password or a typo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum ErrorOrigin {
    /// Redis refuses the command, as with `NOPERM` or `READONLY`. This is the error that a step
    /// usually asks about.
    Request,
    /// Redis refuses the connection, for example because it has too many clients.
    Connection,
    /// The password is wrong or missing.
    Login,
    /// The arguments of the command are wrong.
    Syntax,
    /// No version of Redis has a command of this name.
    Name,
    /// Redis accepted the command, which then failed, for example on a missing key.
    Execution,
}

impl ErrorOrigin {
    /// Classifies an error that Redis sent. `command` is `None` if the command is not known.
    pub(super) fn classify(error: &str, command: Option<&StepCommand>) -> Self {
        let error = error.to_lowercase();
        // "unknown command" has two causes. For a real command, such as a `FLUSHALL` that was
        // renamed away, it is a refusal. For a name such as `FLUSHAL`, it is a typo in the step.
        let is_nonexistent_command = command.is_some_and(|command| {
            !command.is_module_command() && !StepCommand::is_known_name(&command.name())
        });
        let is_refusal = starts_with_any(&error, &REFUSAL_CODES)
            || REFUSAL_WORDS.iter().any(|words| error.contains(words));

        if starts_with_any(&error, &LOGIN_ERRORS) {
            Self::Login
        } else if starts_with_any(&error, &CONNECTION_ERRORS) {
            Self::Connection
        } else if starts_with_any(&error, &SYNTAX_ERRORS) {
            Self::Syntax
        } else if error.starts_with("err unknown command") && is_nonexistent_command {
            Self::Name
        } else if is_refusal {
            Self::Request
        } else {
            Self::Execution
        }
    }
}

fn starts_with_any(text: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix))
}

impl AnswerStatus {
    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::Http(200..300) | Self::Exit(0) | Self::Result)
    }

    pub(in crate::steps) fn is_error(self) -> bool {
        matches!(self, Self::Http(400..) | Self::Exit(1..) | Self::Error(_) | Self::PrintedError(_))
    }

    pub(in crate::steps) fn is_unanswered(self) -> bool {
        matches!(self, Self::NoAnswer | Self::NotSent)
    }

    /// Returns the HTTP status or the exit code, if the request has either.
    pub(super) fn code(self) -> Option<i32> {
        match self {
            Self::Http(status) => Some(status.into()),
            Self::Exit(code) => Some(code),
            Self::PrintedError(_) => Some(0),
            Self::Result | Self::Error(_) | Self::NoAnswer | Self::NotSent => None,
        }
    }

    /// Explains why this error does not prove that Redis refuses the command. Returns `None` for a
    /// true refusal, and for any status that is not an error of Redis.
    pub(in crate::steps) fn doubt_about_refusal(self) -> Option<&'static str> {
        let (Self::Error(origin) | Self::PrintedError(origin)) = self else { return None };
        match origin {
            ErrorOrigin::Request => None,
            ErrorOrigin::Connection => Some(
                "the connection was refused, so the command was not tried; if that is meant, \
                 write: is the error \"…\"",
            ),
            ErrorOrigin::Login => Some(
                "the login failed, so the command was not tried; correct it, or write: is the \
                 error \"WRONGPASS\"",
            ),
            ErrorOrigin::Syntax => {
                Some("Redis refuses these arguments, not the command; correct them")
            }
            ErrorOrigin::Execution => Some(
                "Redis accepted the command, and then it failed; if that is meant, write: is the \
                 error \"…\"",
            ),
            ErrorOrigin::Name => Some("no Redis has a command of this name; correct it"),
        }
    }
}

/// The kind of a request. It decides how the answer is read, and which fix a failure suggests.
#[derive(Clone, Debug)]
pub(super) enum AnswerKind {
    /// Any other request, such as an HTTP request.
    Other,
    /// A Redis command.
    Command(StepCommand),
    /// A shell command.
    Script(String),
    /// The setting with this name.
    Setting(String),
    /// The log of a container.
    Log,
    /// A count of the answers to another request, for a step about "the number of answers".
    Number,
    /// An object of the manifests.
    Object(Arc<Object>),
    /// A file. If it is a single YAML or JSON document, the object gives the lines of its fields.
    File(Option<Arc<Object>>),
    /// An object or a file that does not exist. The text, if any, is a reason to suspect that the
    /// step has the wrong name.
    Missing(Option<String>),
}

impl AnswerKind {
    /// Returns the object of the manifests, or the parsed file.
    pub(super) fn document(&self) -> Option<&Object> {
        match self {
            Self::Object(object) | Self::File(Some(object)) => Some(object),
            _ => None,
        }
    }

    /// Returns the Redis command, also if a script sent it with `redis-cli`.
    pub(super) fn command(&self) -> Option<StepCommand> {
        match self {
            Self::Command(command) => Some(command.clone()),
            Self::Script(script) => StepCommand::from_script(script),
            _ => None,
        }
    }

    /// Returns the name of the setting that is read, directly or with `CONFIG GET`.
    pub(super) fn setting(&self) -> Option<String> {
        match self {
            Self::Setting(name) => Some(name.clone()),
            _ => self.command()?.setting(),
        }
    }

    /// Whether the request is a script that calls `redis-cli`.
    pub(super) fn calls_redis_cli(&self) -> bool {
        matches!(self, Self::Script(script) if StepCommand::calls_redis_cli(script))
    }

    /// Whether the request is one of these Redis commands. Spaces separate the names, and `|`
    /// precedes a subcommand: `"INFO CLUSTER|INFO"` matches `INFO` and `CLUSTER INFO`.
    pub(super) fn is_command(&self, names: &str) -> bool {
        self.command().is_some_and(|command| command.is_one_of(names))
    }

    /// Returns how to interpret the answer as a whole: its unit, and the values that have a special
    /// meaning, such as a `TTL` of -1.
    pub(super) fn meaning(&self) -> ValueMeaning {
        if let Self::Setting(name) = self {
            return ValueMeaning::for_setting(name);
        }
        match self.command() {
            Some(command) => command.meaning(),
            None => self.meaning_of_output(),
        }
    }

    /// Returns how to interpret the output of a shell command. If the command only prints a
    /// variable, the name of that variable gives the unit: `printenv TTL_MS` prints milliseconds.
    fn meaning_of_output(&self) -> ValueMeaning {
        let Self::Script(script) = self else { return ValueMeaning::UNKNOWN };
        let words: Vec<&str> = script.split_whitespace().collect();
        let ["printenv" | "echo", argument] = words[..] else { return ValueMeaning::UNKNOWN };

        let variable = argument.trim_matches(['"', '$', '{', '}']);
        ValueMeaning { unit: ValueMeaning::for_field(variable).unit, ..ValueMeaning::UNKNOWN }
    }

    /// Returns the system of units in which the answer writes its sizes.
    pub(super) fn suffix_convention(&self) -> SuffixConvention {
        match self.document() {
            Some(object) if object.json["services"].is_object() => SuffixConvention::Compose,
            Some(_) => SuffixConvention::Kubernetes,
            None => SuffixConvention::Redis,
        }
    }
}

/// The request and the receiver that an answer comes from. Its methods build the answer.
#[derive(Clone, Debug)]
pub(in crate::steps) struct AnswerSource {
    /// The name in messages: `GET http://shop/`, `redis-0`, `maxmemory on redis-1`.
    pub(in crate::steps) title: String,
    /// Where the receiver or the setting is in the manifests.
    pub(in crate::steps) place: Option<Place>,
    pub(super) kind: AnswerKind,
}

impl AnswerSource {
    /// Builds an answer from a status and plain text.
    pub(super) fn text_answer(&self, status: AnswerStatus, text: &str) -> RequestAnswer {
        RequestAnswer { status, ..self.value_answer(TypedValue::from_text(text.trim())) }
    }

    /// Builds a successful answer with this value.
    pub(super) fn value_answer(&self, value: TypedValue) -> RequestAnswer {
        RequestAnswer {
            source: self.clone(),
            status: AnswerStatus::Result,
            text: value.text.clone(),
            value,
            reply: None,
            incomplete_reason: None,
            hidden_error: None,
            is_of_unknown_key: false,
            is_of_removed_key: false,
            standard_error: String::new(),
            headers: Vec::new(),
            duration: Duration::ZERO,
            is_expected_error: false,
        }
    }

    /// Builds the answer for the value of a setting. `None` means that Redis has no such setting.
    pub(super) fn setting_answer(&self, value: Option<&str>) -> RequestAnswer {
        let value = match value {
            None => TypedValue::new(Shape::Nothing, NIL),
            // A setting for which "" means "not set", such as a password or a file name, holds
            // text. Its value `1234` must not be read as a number.
            Some(text) if self.kind.meaning().absence_marker == AbsenceMarker::Unset("") => {
                TypedValue::text(text)
            }
            Some(text) => TypedValue::from_reported(text),
        };
        self.value_answer(value)
    }

    /// Builds the answer to a Redis command. Its value is the whole reply, except that `CONFIG GET`
    /// gives only the setting's value, and a scan gives only the items.
    pub(super) fn reply_answer(&self, command: &StepCommand, tree: &ReplyTree) -> RequestAnswer {
        // The reply to a scan has two parts: the cursor and the items. Other replies have none.
        let scan_parts: &[ReplyTree] = match tree {
            ReplyTree::List(parts) if command.cursor_position().is_some() => &parts[..],
            _ => &[],
        };
        // The layout says how to group a list, such as into pairs. For a scan it applies only to
        // the items, not to the whole reply.
        let layout = if scan_parts.is_empty() { command.layout() } else { None };
        let whole_reply = TypedValue::from_reply(tree, layout);

        let mut answer = match (scan_parts, &whole_reply.shape) {
            ([cursor, items], _) => self.scan_page(command, cursor, items),
            (_, Shape::Map(fields)) if command.setting().is_some() => {
                self.setting_answer(fields.first().map(|(_, value)| value.text.as_str()))
            }
            _ => self.value_answer(whole_reply.clone()),
        };

        // `ACL DRYRUN` reports a denial as ordinary text. It is marked as an error, so that a step
        // can check for one, and as expected, so that a step can still compare the text.
        if command.is_one_of("ACL|DRYRUN") && whole_reply.text != "OK" {
            answer.status = AnswerStatus::Error(ErrorOrigin::Request);
            answer.is_expected_error = true;
        }

        // Without a count as its third word, `SLOWLOG GET` or `ACL LOG` returns at most 10 entries.
        // So a reply with exactly 10 may lack the entry that a step looks for.
        let word_count = command.bytes().len();
        let has_default_count = command.is_one_of("ACL|LOG SLOWLOG|GET") && word_count == 2;
        let may_be_cut =
            whole_reply.items().is_some_and(|entries| entries.len() == DEFAULT_LOG_ENTRIES);
        if has_default_count && may_be_cut {
            answer.incomplete_reason =
                Some(format!("these are only the last 10 entries; send \"{command} 1000\""));
        }

        // For `CONFIG GET appendonly`, the value is `yes` and the whole reply is `appendonly yes`.
        // A step may expect either, so the whole reply becomes an alias of the value.
        let value_is_partial = whole_reply.text != answer.value.text;
        answer.value.alias = value_is_partial.then(|| whole_reply.text.clone());
        answer.text.clone_from(&whole_reply.text);
        answer.reply = Some((whole_reply, tree.to_resp2().to_json()));
        answer
    }

    /// Builds the answer for one reply to `SCAN` or a similar command. The answer is marked as
    /// incomplete unless this one page is the whole scan.
    fn scan_page(
        &self,
        command: &StepCommand,
        cursor: &ReplyTree,
        items: &ReplyTree,
    ) -> RequestAnswer {
        let mut value = TypedValue::from_reply(items, command.layout());

        // A scan may return an item twice.
        let mut seen = HashSet::new();
        match &mut value.shape {
            Shape::Set(items) => items.retain(|item| seen.insert(item.text.clone())),
            Shape::Map(fields) => fields.retain(|(name, _)| seen.insert(name.clone())),
            _ => {}
        }

        let mut answer = self.value_answer(value);
        let is_whole_scan =
            command.begins_at_first_page() && cursor.to_resp2().text().as_deref() == Some("0");
        if !is_whole_scan {
            let reason = "this is only a part of the scan; begin at the cursor 0, and narrow it \
                          with MATCH or raise its COUNT";
            answer.incomplete_reason = Some(reason.into());
        }
        answer
    }

    /// Builds the answer of a shell command.
    pub(super) fn shell_answer(
        &self,
        exit_code: i32,
        output: &str,
        standard_error: &str,
    ) -> RequestAnswer {
        let script = if let AnswerKind::Script(script) = &self.kind { script.as_str() } else { "" };

        // `redis-cli -a` warns about the password. With `2>&1`, that warning is the first line of
        // the output, and would be compared as a part of the reply.
        let (warning, output) = match output.split_once('\n') {
            Some((first_line, rest))
                if first_line.starts_with("Warning: Using a password")
                    && self.kind.command().is_some() =>
            {
                (first_line, rest)
            }
            _ => ("", output),
        };
        // This tool wraps `redis-cli` to notice errors inside a script. The wrapper writes its
        // reports to standard error, and they are not the script's own output.
        let diagnostics = shell::without_reports(standard_error) + warning;

        let mut answer = self.parse_output(exit_code, output, &diagnostics);
        if answer.status.is_success() {
            answer.incomplete_reason = why_output_is_incomplete(script, output).map(Into::into);
        }
        answer.hidden_error = shell::hidden_error(script, exit_code, output, standard_error);
        answer
    }

    /// Reads the status and the value from the output of a shell command. The output of `redis-cli`
    /// is read like the reply that it prints.
    fn parse_output(&self, exit_code: i32, output: &str, standard_error: &str) -> RequestAnswer {
        if exit_code != 0 {
            return self
                .text_answer(AnswerStatus::Exit(exit_code), &[output, standard_error].concat());
        }

        let status =
            if self.kind.calls_redis_cli() { status_of_cli(output) } else { AnswerStatus::Exit(0) };
        let mut answer = RequestAnswer {
            standard_error: standard_error.into(),
            ..self.text_answer(status, output)
        };

        // `redis-cli CONFIG GET appendonly` prints the name and then `yes`. Only `yes` is the
        // value, and the whole output is its alias. For an unknown setting, nothing is printed.
        if let Some(name) = self.kind.setting() {
            if answer.text.is_empty() {
                answer.value = self.setting_answer(None).value;
            }
            if let Some(value) = answer.text.strip_prefix(&name) {
                answer.value = self.setting_answer(Some(value.trim())).value;
                answer.value.alias = Some(answer.text.clone());
            }
        }

        // A list such as that of `LRANGE` is printed as lines. Turn them back into items.
        if let Some(command) = self.kind.command()
            && status.is_success()
            && command.has_flat_list()
        {
            answer.value.shape =
                TypedValue::from_reply(&parse_printed_list(output), command.layout()).shape;
        }
        answer
    }
}

/// Returns the status of a `redis-cli` that has exited with 0. It exits with 0 after an error of
/// Redis too, so its output decides.
fn status_of_cli(output: &str) -> AnswerStatus {
    let error = output
        .lines()
        .map(|line| line.trim_start_matches("(error) "))
        .find(|line| is_error_of_redis(line));
    match error {
        Some(error) => AnswerStatus::PrintedError(ErrorOrigin::classify(error, None)),
        None => AnswerStatus::Exit(0),
    }
}

/// Explains why the output of a script is not the whole answer, and what to do about it. Returns
/// `None` if the output is complete.
fn why_output_is_incomplete(script: &str, output: &str) -> Option<&'static str> {
    if output.contains(TRUNCATION_MARKER) {
        return Some(
            "the middle of this long output was not kept; narrow it, for example with grep",
        );
    }

    let command = StepCommand::from_last_in_script(script)?;
    // A command such as `WAIT` is about the last write on its own connection.
    if command.scope() == Some(CommandScope::LastWrite) {
        return Some(
            "each redis-cli has a new connection, so it waits for no write; send both commands \
             with: is sent to Redis",
        );
    }
    // A scan prints its next cursor first, and is finished only if that is 0.
    if command.cursor_position().is_some() && !output.starts_with("0\n") {
        return Some("this is only a part of the scan; send the command with: is sent to Redis");
    }
    None
}

/// Parses a list as `redis-cli` prints it, with one item on each line. An empty line is nil, but an
/// output of just one empty line is an empty list.
fn parse_printed_list(output: &str) -> ReplyTree {
    if output == "\n" {
        return ReplyTree::List(Vec::new());
    }

    let mut items = Vec::new();
    for line in output.lines() {
        let value =
            if line.is_empty() { traffic::Value::Nil } else { traffic::Value::Status(line.into()) };
        items.push(ReplyTree::Leaf(value));
    }
    ReplyTree::List(items)
}

/// The answer of one receiver to one request.
#[derive(Clone, Debug)]
pub(in crate::steps) struct RequestAnswer {
    pub(in crate::steps) source: AnswerSource,
    pub(in crate::steps) status: AnswerStatus,
    /// The whole answer as text.
    pub(in crate::steps) text: String,
    /// The value that a check compares.
    pub(super) value: TypedValue,
    /// The whole reply of Redis in two forms: with its types, for JSON pointers, and as the JSON of
    /// its RESP 2 form. `None` if the request was not sent as a Redis command.
    pub(super) reply: Option<(TypedValue, Value)>,
    /// Why this is not the whole answer, and what to do about it. `None` if the answer is complete.
    pub(super) incomplete_reason: Option<String>,
    /// Describes an error in one part of a shell command, such as inside a pipeline, and what to do
    /// about it.
    pub(super) hidden_error: Option<String>,
    /// Whether the answer is an empty list for a key that the scenario has never written or found,
    /// as `LRANGE` returns for a mistyped key.
    pub(super) is_of_unknown_key: bool,
    /// Whether the answer is nil or empty for a key that the scenario has written or found before,
    /// as `GET` returns after `DEL`. It is false if only a fault can explain that the key is gone.
    pub(super) is_of_removed_key: bool,
    /// The standard error of a shell command that succeeded. Checks do not compare it.
    pub(super) standard_error: String,
    /// The name and the value of each header of an HTTP response.
    pub(super) headers: Vec<(String, String)>,
    /// How long the request took, including the time to connect.
    pub(super) duration: Duration,
    /// Whether the answer is an error that the scenario expects, as after the step
    /// `the answer is the error "NOPERM"`. Later checks may then compare its text. Any other error
    /// fails them.
    pub(super) is_expected_error: bool,
}

impl RequestAnswer {
    /// Describes the request and its status, without the text of the answer.
    pub(super) fn headline(&self) -> String {
        let status = match self.status {
            AnswerStatus::Http(status) => format!("status {status}"),
            AnswerStatus::Exit(code) => format!("exit code {code}"),
            AnswerStatus::Result => "a result".into(),
            AnswerStatus::Error(_) | AnswerStatus::PrintedError(_) => "an error".into(),
            AnswerStatus::NoAnswer | AnswerStatus::NotSent => "no answer".into(),
        };
        match &self.source.kind {
            AnswerKind::Command(command) => {
                format!("`{command}` at {} returned {status}", self.source.title)
            }
            _ => format!("{} returned {status}", self.source.title),
        }
    }

    /// Describes the request, its status and the beginning of the answer's text.
    pub(super) fn describe(&self, redactor: &Redactor) -> String {
        format!("{}: {}", self.headline(), excerpt_for_message(&self.text, redactor))
    }

    /// Returns all values of the HTTP header with this name.
    pub(super) fn header(&self, name: &str) -> Vec<&str> {
        self.headers
            .iter()
            .filter(|(header, _)| header.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
            .collect()
    }
}

/// Redacts and shortens a text for a message. Passwords are removed first, because the cut could
/// split one.
pub(super) fn excerpt_for_message(text: &str, redactor: &Redactor) -> String {
    redactor.learn_from_output(text.as_bytes());
    let mut text = redactor.text(text).replace("\r\n", "\n");
    if let Some((cut, _)) = text.char_indices().nth(MAX_SHOWN_CHARS) {
        text.replace_range(cut.., "…");
    }
    if text.is_empty() { "(empty)".into() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_info_are_shown_without_carriage_returns() {
        let excerpt = excerpt_for_message("# Replication\r\nrole:master\r\n", &Redactor::default());
        assert_eq!(excerpt, "# Replication\nrole:master\n");
    }
}
