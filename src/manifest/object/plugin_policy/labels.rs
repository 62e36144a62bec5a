//! What the files say about the labels by which a network plugin selects a pod or its namespace.

use crate::manifest::object::json::{list, map, text};
use serde_json::{Map, Value};
use std::ops::Not;

pub(crate) const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// Parts of the labels that controllers add to pods.
const ADDED_LABELS: [&str; 2] = ["kubernetes.io/pod-", "job-name"];

pub(in crate::manifest::object) fn is_added_later(label: &str) -> bool {
    ADDED_LABELS.iter().any(|part| label.contains(part))
}

/// Whether something applies. `min` is "and", and `max` is "or".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::manifest::object) enum Match {
    #[default]
    No,
    Maybe,
    Yes,
}

impl Match {
    pub(super) fn all(matches: impl Iterator<Item = Self>) -> Self {
        matches.min().unwrap_or(Self::Yes)
    }

    pub(super) fn any(matches: impl Iterator<Item = Self>) -> Self {
        matches.max().unwrap_or(Self::No)
    }
}

impl From<bool> for Match {
    fn from(applies: bool) -> Self {
        if applies { Self::Yes } else { Self::No }
    }
}

impl Not for Match {
    type Output = Self;

    fn not(self) -> Self {
        if self == Self::Maybe { self } else { Self::from(self == Self::No) }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Label<'a> {
    Is(&'a str),
    /// The namespace `default`. Manifests without a namespace may be applied to any other.
    Presumably(&'a str),
    Absent,
    Unknown,
}

impl Label<'_> {
    /// Whether the label exists and its value passes the test.
    pub(super) fn satisfies(self, test: impl Fn(&str) -> bool) -> Match {
        match self {
            Self::Is(value) => Match::from(test(value)),
            Self::Presumably(value) if test(value) => Match::Yes,
            Self::Absent => Match::No,
            Self::Presumably(_) | Self::Unknown => Match::Maybe,
        }
    }
}

/// A pod as policies see it.
pub(crate) struct Pod<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) labels: &'a Map<String, Value>,
    /// `None` if no file has the namespace.
    pub(crate) namespace_labels: Option<&'a Map<String, Value>>,
    /// Its containers give ports their names.
    pub(crate) spec: &'a Value,
}

impl<'a> Pod<'a> {
    pub(super) fn label(&self, key: &str) -> Label<'a> {
        match self.labels.get(key).and_then(Value::as_str) {
            Some(value) => Label::Is(value),
            None if is_added_later(key) => Label::Unknown,
            None => Label::Absent,
        }
    }

    pub(super) fn namespace_label(&self, key: &str) -> Label<'a> {
        match (key, self.namespace_labels) {
            (NAMESPACE_NAME, None) if self.namespace == "default" => {
                Label::Presumably(self.namespace)
            }
            (NAMESPACE_NAME, _) => Label::Is(self.namespace),
            (_, Some(labels)) => {
                labels.get(key).and_then(Value::as_str).map_or(Label::Absent, Label::Is)
            }
            (_, None) => Label::Unknown,
        }
    }
}

/// Evaluates `matchLabels` and `matchExpressions`. A selector that is left out selects all.
pub(super) fn selected<'a>(selector: &Value, label: impl Fn(&str) -> Label<'a>) -> Match {
    let pairs = map(selector, "/matchLabels")
        .iter()
        .map(|(key, wanted)| label(key).satisfies(|value| wanted.as_str() == Some(value)));
    let expressions = list(selector, "/matchExpressions")
        .iter()
        .map(|expression| meets(expression, label(text(expression, "/key"))));
    Match::all(pairs.chain(expressions))
}

fn meets(expression: &Value, label: Label<'_>) -> Match {
    let is_listed =
        label.satisfies(|value| list(expression, "/values").contains(&Value::from(value)));
    match text(expression, "/operator") {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => label.satisfies(|_| true),
        "DoesNotExist" => !label.satisfies(|_| true),
        _ => Match::Maybe,
    }
}
