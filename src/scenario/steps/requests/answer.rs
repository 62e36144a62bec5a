//! What came back for one request, whatever its kind.

use super::{
    shell::{self, is_error_of_redis},
    typed::{NIL, Shape, Typed},
};
use crate::{
    base::redact::Redactor,
    manifest::{Object, Place},
    scenario::{
        runbook::LEFT_OUT,
        steps::words::{Command, Meaning, Nothing, Scope, Units},
    },
    survival::traffic::{self, Tree},
};
use serde_json::Value;
use std::{collections::HashSet, sync::Arc, time::Duration};

/// Characters of an answer that a message shows.
const SHOWN: usize = 400;
/// The codes with which Redis refuses a command, whatever its keys hold.
const REFUSALS: [&str; 14] = [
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
/// The same for errors with the code `ERR`.
const WORDS_OF_REFUSAL: [&str; 10] = [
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Status {
    Http(u16),
    Exit(i32),
    /// Of Redis or a tool.
    Result,
    Error(ErrorOrigin),
    /// `redis-cli` printed an error, and its exit code is 0.
    PrintedError(ErrorOrigin),
    /// The request may have been carried out.
    NoAnswer,
    /// The request was not delivered, so it is safe to send it again.
    NotSent,
}

/// What an error refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum ErrorOrigin {
    /// What the step asks about.
    Request,
    Connection,
    Login,
    /// The arguments of the command.
    Syntax,
    /// A command that no Redis has.
    Name,
    /// Nothing: Redis ran the command, and it failed, for example on a missing key.
    Execution,
}

impl ErrorOrigin {
    /// Of an error that Redis sent.
    pub(super) fn of(error: &str, command: Option<&Command>) -> Self {
        let error = error.to_lowercase();
        let begins_with = |starts: &[&str]| starts.iter().any(|start| error.starts_with(start));
        let is_made_up = command
            .is_some_and(|command| !command.is_of_module() && !Command::is_name(&command.name()));
        if begins_with(&["wrongpass", "noauth", "err invalid password"]) {
            Self::Login
        } else if begins_with(&["denied", "err max number of clients"]) {
            Self::Connection
        } else if begins_with(&[
            "err wrong number of arguments",
            "err syntax error",
            "err unknown subcommand",
            "err unknown option",
        ]) {
            Self::Syntax
        } else if begins_with(&["err unknown command"]) && is_made_up {
            Self::Name
        } else if begins_with(&REFUSALS)
            || WORDS_OF_REFUSAL.iter().any(|words| error.contains(words))
        {
            Self::Request
        } else {
            Self::Execution
        }
    }
}

impl Status {
    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::Http(200..300) | Self::Exit(0) | Self::Result)
    }

    pub(in crate::scenario::steps) fn is_error(self) -> bool {
        matches!(self, Self::Http(400..) | Self::Exit(1..) | Self::Error(_) | Self::PrintedError(_))
    }

    pub(in crate::scenario::steps) fn is_silence(self) -> bool {
        matches!(self, Self::NoAnswer | Self::NotSent)
    }

    /// The HTTP status or the exit code.
    pub(super) fn code(self) -> Option<i32> {
        match self {
            Self::Http(status) => Some(status.into()),
            Self::Exit(code) => Some(code),
            Self::PrintedError(_) => Some(0),
            Self::Result | Self::Error(_) | Self::NoAnswer | Self::NotSent => None,
        }
    }

    /// Why this error does not show that Redis refuses the command.
    pub(in crate::scenario::steps) fn doubt(self) -> Option<&'static str> {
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

/// What was asked, as far as that changes how the answer is read or what to fix.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    Other,
    Command(Command),
    /// A command for a shell.
    Script(String),
    Setting(String),
    Log,
    /// How many answers there are.
    Number,
    /// An object of the manifests.
    Object(Arc<Object>),
    /// The fields of one document of YAML or JSON have lines.
    File(Option<Arc<Object>>),
    /// An object or a file that does not exist, perhaps with a reason to doubt its name.
    Missing(Option<String>),
}

impl Kind {
    pub(super) fn document(&self) -> Option<&Object> {
        if let Self::Object(object) | Self::File(Some(object)) = self { Some(object) } else { None }
    }

    /// The Redis command, also if `redis-cli` sent it.
    pub(super) fn command(&self) -> Option<Command> {
        match self {
            Self::Command(command) => Some(command.clone()),
            Self::Script(script) => Command::of_script(script),
            _ => None,
        }
    }

    pub(super) fn setting(&self) -> Option<String> {
        if let Self::Setting(name) = self { Some(name.clone()) } else { self.command()?.setting() }
    }

    pub(super) fn has_cli(&self) -> bool {
        matches!(self, Self::Script(script) if Command::has_cli(script))
    }

    /// Whether it is one of these Redis commands.
    pub(super) fn is(&self, names: &str) -> bool {
        self.command().is_some_and(|command| command.is(names))
    }

    /// Of the whole answer.
    pub(super) fn meaning(&self) -> Meaning {
        match self {
            Self::Setting(name) => Meaning::of_setting(name),
            _ => {
                self.command().map_or_else(|| self.meaning_of_output(), |command| command.meaning())
            }
        }
    }

    /// A script that only prints a variable has the unit of its name.
    fn meaning_of_output(&self) -> Meaning {
        let Self::Script(script) = self else { return Meaning::UNKNOWN };
        let ["printenv" | "echo", word] = script.split_whitespace().collect::<Vec<_>>()[..] else {
            return Meaning::UNKNOWN;
        };
        Meaning {
            unit: Meaning::of_field(word.trim_matches(['"', '$', '{', '}'])).unit,
            ..Meaning::UNKNOWN
        }
    }

    pub(super) fn units(&self) -> Units {
        match self.document() {
            Some(object) if object.json["services"].is_object() => Units::Compose,
            Some(_) => Units::Kubernetes,
            None => Units::Redis,
        }
    }
}

/// A request to one receiver.
#[derive(Clone, Debug)]
pub(in crate::scenario::steps) struct Origin {
    /// `GET http://shop/`, `redis-0`, `maxmemory on redis-1`.
    pub(in crate::scenario::steps) title: String,
    /// Where the receiver or the setting is in the manifests.
    pub(in crate::scenario::steps) place: Option<Place>,
    pub(super) kind: Kind,
}

impl Origin {
    /// An answer of which only the text is known.
    pub(super) fn answer(&self, status: Status, text: &str) -> Answer {
        Answer { status, ..self.typed(Typed::of_text(text.trim())) }
    }

    pub(super) fn typed(&self, value: Typed) -> Answer {
        Answer {
            origin: self.clone(),
            status: Status::Result,
            text: value.text.clone(),
            value,
            reply: None,
            gap: None,
            hidden_error: None,
            is_of_unknown_key: false,
            is_of_removed_key: false,
            standard_error: String::new(),
            headers: Vec::new(),
            took: Duration::ZERO,
            is_expected_error: false,
        }
    }

    /// `None` is a setting that Redis does not know.
    pub(super) fn setting(&self, value: Option<&str>) -> Answer {
        self.typed(match value {
            None => Typed::new(Shape::Nothing, NIL),
            Some(text) if self.kind.meaning().nothing == Nothing::Unset("") => Typed::text(text),
            Some(text) => Typed::reported(text),
        })
    }

    /// The answer to a Redis command. That to `CONFIG GET` is the value, and that to `SCAN` the
    /// items.
    pub(super) fn reply(&self, command: &Command, tree: &Tree) -> Answer {
        let page = if let (Tree::List(parts), Some(_)) = (tree, command.cursor()) {
            &parts[..]
        } else {
            &[]
        };
        let whole = Typed::of_reply(tree, command.layout().filter(|_| page.is_empty()));
        let mut answer = match (page, &whole.shape) {
            ([cursor, items], _) => self.page(command, cursor, items),
            (_, Shape::Map(fields)) if command.setting().is_some() => {
                self.setting(fields.first().map(|(_, value)| value.text.as_str()))
            }
            _ => self.typed(whole.clone()),
        };
        // It sends a denial as a text, which a step may also compare.
        if command.is("ACL|DRYRUN") && whole.text != "OK" {
            answer.status = Status::Error(ErrorOrigin::Request);
            answer.is_expected_error = true;
        }
        let has_default_count = command.is("ACL|LOG SLOWLOG|GET") && command.bytes().len() == 2;
        if has_default_count && whole.items().is_some_and(|entries| entries.len() == 10) {
            answer.gap =
                Some(format!("these are only the last 10 entries; send \"{command} 1000\""));
        }
        answer.value.alias = Some(whole.text.clone()).filter(|text| *text != answer.text);
        Answer { text: whole.text.clone(), reply: Some((whole, tree.flat().to_json())), ..answer }
    }

    fn page(&self, command: &Command, cursor: &Tree, items: &Tree) -> Answer {
        let mut value = Typed::of_reply(items, command.layout());
        // A scan may return an item twice.
        let mut seen = HashSet::new();
        match &mut value.shape {
            Shape::Set(items) => items.retain(|item| seen.insert(item.text.clone())),
            Shape::Map(fields) => fields.retain(|(name, _)| seen.insert(name.clone())),
            _ => {}
        }
        let is_whole =
            command.begins_at_first_page() && cursor.flat().text().as_deref() == Some("0");
        let gap = "this is only a part of the scan; begin at the cursor 0, and narrow it with \
                   MATCH or raise its COUNT";
        Answer { gap: (!is_whole).then(|| gap.into()), ..self.typed(value) }
    }

    /// The answer of a command for a shell.
    pub(super) fn output(&self, code: i32, output: &str, standard_error: &str) -> Answer {
        let script = if let Kind::Script(script) = &self.kind { script.as_str() } else { "" };
        // With `2>&1`, the warning about `-a` stands before the reply.
        let first_line = output.split_once('\n').filter(|_| self.kind.command().is_some());
        let (warning, output) = first_line
            .filter(|(line, _)| line.starts_with("Warning: Using a password"))
            .unwrap_or(("", output));
        let answer =
            self.printed(code, output, &(shell::without_reports(standard_error) + warning));
        let gap =
            gap_in_output(script, output).filter(|_| answer.status.is_success()).map(Into::into);
        Answer {
            hidden_error: shell::hidden_error(script, code, output, standard_error),
            gap,
            ..answer
        }
    }

    fn printed(&self, code: i32, output: &str, standard_error: &str) -> Answer {
        if code != 0 {
            return self.answer(Status::Exit(code), &[output, standard_error].concat());
        }
        let has_cli = self.kind.has_cli();
        let error = output
            .lines()
            .map(|line| line.trim_start_matches("(error) "))
            .find(|line| has_cli && is_error_of_redis(line));
        let status = error
            .map_or(Status::Exit(0), |error| Status::PrintedError(ErrorOrigin::of(error, None)));
        let mut answer =
            Answer { standard_error: standard_error.into(), ..self.answer(status, output) };
        if self.kind.setting().is_some() && answer.text.is_empty() {
            answer.value = self.setting(None).value;
        }
        if let Some(value) = self.kind.setting().and_then(|name| answer.text.strip_prefix(&name)) {
            answer.value = Typed {
                alias: Some(answer.text.clone()),
                ..self.setting(Some(value.trim())).value
            };
        }
        if let Some(command) =
            self.kind.command().filter(|command| status.is_success() && command.has_flat_list())
        {
            answer.value.shape = Typed::of_reply(&printed_list(output), command.layout()).shape;
        }
        answer
    }
}

/// Why the output of a script is not the whole answer, and the remedy.
fn gap_in_output(script: &str, output: &str) -> Option<&'static str> {
    match Command::last_of_script(script) {
        _ if output.contains(LEFT_OUT) => {
            Some("the middle of this long output was not kept; narrow it, for example with grep")
        }
        Some(command) if command.scope() == Some(Scope::LastWrite) => Some(
            "each redis-cli has a new connection, so it waits for no write; send both commands \
             with: is sent to Redis",
        ),
        Some(command) if command.cursor().is_some() && !output.starts_with("0\n") => {
            Some("this is only a part of the scan; send the command with: is sent to Redis")
        }
        _ => None,
    }
}

/// `redis-cli` prints each item on a line. An empty line is nil, and a single one is an empty list.
fn printed_list(output: &str) -> Tree {
    let item = |line: &str| {
        Tree::Leaf(if line.is_empty() {
            traffic::Value::Nil
        } else {
            traffic::Value::Status(line.into())
        })
    };
    Tree::List(output.lines().filter(|_| output != "\n").map(item).collect())
}

#[derive(Clone, Debug)]
pub(in crate::scenario::steps) struct Answer {
    pub(in crate::scenario::steps) origin: Origin,
    pub(in crate::scenario::steps) status: Status,
    /// All that came back.
    pub(in crate::scenario::steps) text: String,
    /// What a check compares.
    pub(super) value: Typed,
    /// The whole reply of Redis, into which JSON pointers lead, and the same as RESP 2 gives it.
    pub(super) reply: Option<(Typed, Value)>,
    /// Why this is not the whole answer, and the remedy.
    pub(super) gap: Option<String>,
    /// What failed within a shell command, and the remedy.
    pub(super) hidden_error: Option<String>,
    /// It lists a key that does not exist, and that no earlier answer has shown.
    pub(super) is_of_unknown_key: bool,
    /// It is nil or empty, for a key that the scenario has written or found before.
    pub(super) is_of_removed_key: bool,
    /// Of a command that succeeded. It is no part of the answer.
    pub(super) standard_error: String,
    pub(super) headers: Vec<(String, String)>,
    /// With the time to connect.
    pub(super) took: Duration,
    /// Whether a step has said that this answer is no success.
    pub(super) is_expected_error: bool,
}

impl Answer {
    /// The request and its status, without the text.
    pub(super) fn head(&self) -> String {
        let status = match self.status {
            Status::Http(status) => format!("status {status}"),
            Status::Exit(code) => format!("exit code {code}"),
            Status::Result => "a result".into(),
            Status::Error(_) | Status::PrintedError(_) => "an error".into(),
            Status::NoAnswer | Status::NotSent => "no answer".into(),
        };
        match &self.origin.kind {
            Kind::Command(command) => {
                format!("`{command}` at {} returned {status}", self.origin.title)
            }
            _ => format!("{} returned {status}", self.origin.title),
        }
    }

    pub(super) fn describe(&self, redactor: &Redactor) -> String {
        format!("{}: {}", self.head(), shown(&self.text, redactor))
    }

    /// The value of each line with this header.
    pub(super) fn header(&self, name: &str) -> Vec<&str> {
        self.headers
            .iter()
            .filter(|(own, _)| own.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
            .collect()
    }
}

/// A text for a message. Passwords are taken out first, because the cut could split one.
pub(super) fn shown(text: &str, redactor: &Redactor) -> String {
    redactor.learn_from_output(text.as_bytes());
    let mut text = redactor.text(text).replace('\r', "");
    if let Some((cut, _)) = text.char_indices().nth(SHOWN) {
        text.replace_range(cut.., "…");
    }
    if text.is_empty() { "(empty)".into() } else { text }
}
