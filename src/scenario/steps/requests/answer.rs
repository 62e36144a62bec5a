//! What came back for one request, whatever its kind.

use crate::{
    base::redact::Redactor,
    manifest::{Object, Place},
    scenario::steps::words::{Scale, Units},
};
use serde_json::Value;
use std::{sync::Arc, time::Duration};

/// Characters of an answer that a message shows.
const SHOWN: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Status {
    Http(u16),
    Exit(i32),
    /// Of Redis or a tool.
    Result,
    Error,
    /// The request may have been carried out.
    NoAnswer,
    /// The request was not delivered, so it is safe to send it again.
    NotSent,
}

impl Status {
    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::Http(200..300) | Self::Exit(0) | Self::Result)
    }

    pub(in crate::scenario::steps) fn is_error(self) -> bool {
        matches!(self, Self::Http(400..) | Self::Exit(1..) | Self::Error)
    }

    pub(in crate::scenario::steps) fn is_silence(self) -> bool {
        matches!(self, Self::NoAnswer | Self::NotSent)
    }
}

/// What was asked, as far as that changes how the answer is read or what to fix.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    Other,
    /// The words of a Redis command.
    Command(Vec<String>),
    Setting(String),
    /// How many answers there are.
    Number,
    /// An object or a file of YAML, whose fields have lines.
    Document(Arc<Object>),
    /// An object or a file that does not exist.
    Missing,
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
    pub(super) fn answer(&self, status: Status, text: &str) -> Answer {
        let (origin, text) = (self.clone(), text.trim().to_owned());
        Answer { origin, status, text, json: None, headers: Vec::new(), took: Duration::ZERO, is_expected_error: false }
    }

    /// An answer with a structure. `Null` is what does not exist.
    pub(super) fn value(&self, json: Value) -> Answer {
        Answer { text: self.text_of(&json), json: Some(json), ..self.answer(Status::Result, "") }
    }

    /// Redis's lists have spaces between their items, as `redis-cli` prints them.
    pub(super) fn text_of(&self, value: &Value) -> String {
        match (value, &self.kind) {
            (Value::String(text), _) => text.clone(),
            (Value::Null, Kind::Command(_)) => "(nil)".into(),
            (Value::Array(items), Kind::Command(_)) => items.iter().map(|item| self.text_of(item)).collect::<Vec<_>>().join(" "),
            _ => value.to_string(),
        }
    }

    /// How to read the numbers of the whole answer, or of this field.
    pub(super) fn scale(&self, field: Option<&str>) -> Scale {
        match &self.kind {
            Kind::Command(words) => Scale::of(field.filter(|name| !name.starts_with('/')).unwrap_or(subject_of(words)), Units::Redis),
            Kind::Setting(name) => Scale::of(name, Units::Redis),
            Kind::Document(object) if object.json["services"].is_object() => Scale::of(field.unwrap_or_default(), Units::Compose),
            Kind::Document(_) => Scale::of(field.unwrap_or_default(), Units::Kubernetes),
            Kind::Other | Kind::Number | Kind::Missing => Scale::of(field.unwrap_or_default(), Units::Redis),
        }
    }
}

/// The setting that `CONFIG GET` asks for, or else the command.
pub(super) fn subject_of(words: &[String]) -> &str {
    match words {
        [config, _, setting, ..] if config.eq_ignore_ascii_case("config") => setting,
        _ => words.first().map_or("", String::as_str),
    }
}

#[derive(Clone, Debug)]
pub(in crate::scenario::steps) struct Answer {
    pub(in crate::scenario::steps) origin: Origin,
    pub(in crate::scenario::steps) status: Status,
    pub(in crate::scenario::steps) text: String,
    /// `None` if only the text is known, which may still be JSON.
    pub(super) json: Option<Value>,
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
            Status::Error => "an error".into(),
            Status::NoAnswer | Status::NotSent => "no answer".into(),
        };
        match &self.origin.kind {
            Kind::Command(words) => format!("`{}` at {} returned {status}", words.join(" "), self.origin.title),
            _ => format!("{} returned {status}", self.origin.title),
        }
    }

    pub(super) fn describe(&self, redactor: &Redactor) -> String {
        format!("{}: {}", self.head(), shown(&self.text, redactor))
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
