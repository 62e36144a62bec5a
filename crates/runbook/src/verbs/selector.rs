//! Parses and evaluates label and field selectors, such as `-l app=redis,tier in (a,b)` and
//! `--field-selector status.phase=Running`.

use super::{
    CallError,
    fields::{text, texts},
};
use serde_json::Value;

/// A list of requirements that must all hold. An empty selector matches every object.
#[derive(Debug)]
pub(super) struct ObjectSelector(Vec<SelectorRequirement>);

impl ObjectSelector {
    /// Parses the value of `-l` or `--field-selector`.
    pub(super) fn parse(selector: &str) -> Result<Self, CallError> {
        let requirements = split_requirements(selector)
            .into_iter()
            .map(str::trim)
            .filter(|part| !part.is_empty())
            .map(SelectorRequirement::parse)
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| CallError::error(format!("unable to parse requirement: {selector}")))?;
        Ok(Self(requirements))
    }

    /// Whether the object's labels satisfy the selector.
    pub(super) fn matches_labels(&self, object: &Value) -> bool {
        let labels = texts(object, "/metadata/labels");
        self.is_met_by(|key| labels.get(key).cloned())
    }

    /// Whether the object's fields satisfy the selector, whose keys are read as dotted paths.
    pub(super) fn matches_fields(&self, object: &Value) -> bool {
        self.is_met_by(|key| {
            let pointer = format!("/{}", key.replace('.', "/"));
            Some(text(object, &pointer).to_owned())
        })
    }

    fn is_met_by(&self, value_of: impl Fn(&str) -> Option<String>) -> bool {
        self.0.iter().all(|requirement| requirement.accepts(value_of(&requirement.key)))
    }
}

/// One requirement on a label or a field, such as `app=redis` or `!tier`.
#[derive(Debug)]
struct SelectorRequirement {
    key: String,
    /// The key must have one of these values. `None` if it only has to exist.
    values: Option<Vec<String>>,
    /// Whether the result is inverted, as by `!=`, `notin` and `!key`.
    is_negated: bool,
}

impl SelectorRequirement {
    /// Returns `None` if the syntax is invalid.
    fn parse(part: &str) -> Option<Self> {
        if let Some((key, set)) = part.split_once(" notin ") {
            Self::new(key, Some(parse_set(set)?)).map(Self::negated)
        } else if let Some((key, set)) = part.split_once(" in ") {
            Self::new(key, Some(parse_set(set)?))
        } else if let Some((key, value)) = part.split_once("!=") {
            Self::new(key, Some(vec![value.trim().to_owned()])).map(Self::negated)
        } else if let Some((key, value)) = part.split_once("==").or_else(|| part.split_once('=')) {
            Self::new(key, Some(vec![value.trim().to_owned()]))
        } else if let Some(key) = part.strip_prefix('!') {
            Self::new(key, None).map(Self::negated)
        } else {
            Self::new(part, None)
        }
    }

    /// Returns `None` if the key is invalid.
    fn new(key: &str, values: Option<Vec<String>>) -> Option<Self> {
        let key = key.trim();
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_./".contains(letter);
        if key.is_empty() || !key.chars().all(is_allowed) {
            return None;
        }
        Some(Self { key: key.to_owned(), values, is_negated: false })
    }

    fn negated(self) -> Self {
        Self { is_negated: true, ..self }
    }

    /// Whether the requirement holds for this value. `None` means that the object lacks the key.
    fn accepts(&self, value: Option<String>) -> bool {
        let is_match = match (value, &self.values) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(value), Some(values)) => values.contains(&value),
        };
        is_match != self.is_negated
    }
}

/// Splits a selector at the commas that are outside parentheses.
fn split_requirements(selector: &str) -> Vec<&str> {
    let mut depth = 0_i32;
    let is_separator = |letter: char| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        letter == ',' && depth == 0
    };
    selector.split(is_separator).collect()
}

/// Parses `(a, b)`. Returns `None` if a parenthesis is missing.
fn parse_set(set: &str) -> Option<Vec<String>> {
    let values = set.trim().strip_prefix('(')?.strip_suffix(')')?;
    Some(values.split(',').map(|value| value.trim().to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("app=redis", true)]
    #[case("app==redis,tier!=web", true)]
    #[case("app in (redis, valkey)", true)]
    #[case("app notin (redis)", false)]
    #[case("app", true)]
    #[case("!app", false)]
    #[case("tier", false)]
    #[case("!tier", true)]
    #[case("app in (a,b),app", false)]
    #[case("", true)]
    fn labels_are_selected_as_kubectl_does(#[case] words: &str, #[case] taken: bool) {
        let object = json!({ "metadata": { "labels": { "app": "redis" } } });
        assert_eq!(
            ObjectSelector::parse(words).expect("it can be read").matches_labels(&object),
            taken
        );
    }

    #[test]
    fn nonsense_is_refused_and_fields_are_paths() {
        assert!(ObjectSelector::parse("a b").is_err());
        assert!(ObjectSelector::parse("=x").is_err());
        let running = ObjectSelector::parse("status.phase=Running").expect("it can be read");
        assert!(running.matches_fields(&json!({ "status": { "phase": "Running" } })));
        assert!(!running.matches_fields(&json!({ "status": { "phase": "Pending" } })));
    }
}
