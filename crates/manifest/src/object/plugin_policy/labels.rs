//! Looks up the labels of a pod and of its namespace, and evaluates label selectors against them.
//!
//! The manifests do not show every label that a pod has in a cluster, so an answer can be "maybe".

use crate::object::json::{list, map, text};
use serde_json::{Map, Value};
use std::ops::Not;

/// The label in which Kubernetes stores the name of each namespace.
pub const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// Substrings of the names of the labels that controllers add to pods.
const CONTROLLER_LABEL_PARTS: [&str; 2] = ["kubernetes.io/pod-", "job-name"];

/// Whether a controller adds this label, so that it is missing from the pod template.
pub(in crate::object) fn is_added_by_controller(label: &str) -> bool {
    CONTROLLER_LABEL_PARTS.iter().any(|part| label.contains(part))
}

/// A three-valued answer to whether a selector or rule applies. `min` is "and", and `max` is "or".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::object) enum Match {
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
        match self {
            Self::No => Self::Yes,
            Self::Maybe => Self::Maybe,
            Self::Yes => Self::No,
        }
    }
}

/// The value of a label, as far as the manifests show it.
#[derive(Clone, Copy)]
pub(super) enum LabelValue<'a> {
    Is(&'a str),
    /// The value is likely but not certain. This is used for the namespace `default`, because
    /// manifests without a namespace may be applied to any other.
    Presumably(&'a str),
    Absent,
    /// Only a cluster shows whether the label exists.
    Unknown,
}

impl LabelValue<'_> {
    /// Whether the label exists and its value passes the test.
    pub(super) fn satisfies(self, test: impl Fn(&str) -> bool) -> Match {
        match self {
            Self::Is(value) => Match::from(test(value)),
            Self::Presumably(value) if test(value) => Match::Yes,
            Self::Absent => Match::No,
            Self::Presumably(_) | Self::Unknown => Match::Maybe,
        }
    }

    pub(super) fn exists(self) -> Match {
        self.satisfies(|_| true)
    }
}

/// The properties of a pod that network policies select by.
pub struct PolicyPod<'a> {
    pub namespace: &'a str,
    pub labels: &'a Map<String, Value>,
    /// `None` if no manifest declares the Namespace.
    pub namespace_labels: Option<&'a Map<String, Value>>,
    /// The pod's spec, whose containers define the named ports.
    pub spec: &'a Value,
}

impl<'a> PolicyPod<'a> {
    pub(super) fn label(&self, key: &str) -> LabelValue<'a> {
        match self.labels.get(key).and_then(Value::as_str) {
            Some(value) => LabelValue::Is(value),
            None if is_added_by_controller(key) => LabelValue::Unknown,
            None => LabelValue::Absent,
        }
    }

    pub(super) fn namespace_label(&self, key: &str) -> LabelValue<'a> {
        if key == NAMESPACE_NAME {
            if self.namespace == "default" && self.namespace_labels.is_none() {
                return LabelValue::Presumably(self.namespace);
            }
            return LabelValue::Is(self.namespace);
        }

        let Some(labels) = self.namespace_labels else { return LabelValue::Unknown };
        labels.get(key).and_then(Value::as_str).map_or(LabelValue::Absent, LabelValue::Is)
    }
}

/// Evaluates `matchLabels` and `matchExpressions` against the labels that `look_up` returns. A
/// selector that is left out selects everything.
pub(super) fn selector_matches<'a>(
    selector: &Value,
    look_up: impl Fn(&str) -> LabelValue<'a>,
) -> Match {
    let mut result = Match::Yes;
    for (key, wanted) in map(selector, "/matchLabels") {
        let has_value = look_up(key).satisfies(|value| wanted.as_str() == Some(value));
        result = result.min(has_value);
    }
    for expression in list(selector, "/matchExpressions") {
        let label = look_up(text(expression, "/key"));
        result = result.min(expression_matches(expression, label));
    }
    result
}

fn expression_matches(expression: &Value, label: LabelValue<'_>) -> Match {
    let values = list(expression, "/values");
    let is_listed = label.satisfies(|value| values.contains(&Value::from(value)));
    match text(expression, "/operator") {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => label.exists(),
        "DoesNotExist" => !label.exists(),
        _ => Match::Maybe,
    }
}
