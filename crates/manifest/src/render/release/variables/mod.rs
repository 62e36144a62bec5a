//! Substitutes the variables of a Flux Kustomization's `postBuild` in its objects.
//!
//! The values come from the Kustomization itself, and from ConfigMaps and Secrets, which may be
//! encrypted or missing. A reference whose value is unknown stays in the objects as it is written,
//! and is recorded in [`UnresolvedVariables`].

mod expression;
mod unresolved;

use crate::{
    Object,
    object::{
        guard::{Guard, GuardError},
        json,
        json::{map, text},
        pointer, yaml,
    },
    redis::redis_content::is_password,
};
use redis_conformance_base::products::mentions_redis;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
pub(crate) use unresolved::UnresolvedVariables;

/// Replaces a password whose value is unknown. It is valid base64 too, for the `data` of a Secret.
const STAND_IN_PASSWORD: &str = "c3lzd2l6b3lzc3lz";
/// The label or annotation by which an object can turn substitution off.
const SUBSTITUTE_SWITCH: &str = "kustomize.toolkit.fluxcd.io/substitute";

/// The variables of one Flux Kustomization.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Variables {
    /// The value of each variable, or why it is unknown.
    values: BTreeMap<String, Result<String, Unknown>>,
    /// Why all variables that are not in `values` are unknown. It is set if a ConfigMap or Secret
    /// cannot be read, because that source may have any variable.
    others: Option<Unknown>,
    /// Whether Flux fills in defaults even if there is no variable (`substituteStrategy: Always`).
    pub(super) is_always_used: bool,
    /// The hashes of the ConfigMaps and Secrets that are built from other folders. Nested
    /// Kustomizations may use those as sources. The hashes only serve to make the fingerprint of
    /// the release change with them.
    pub(crate) supplied: Vec<String>,
    /// The Secrets that values come from.
    pub(crate) secrets: Vec<Value>,
}

/// Stands for a value that cannot be worked out from the files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Unknown {
    /// Why the value is unknown, and what the user can do about it.
    reason: String,
    /// A fingerprint that changes when the value does, as far as the files show it. An example is
    /// the encrypted text.
    version: String,
}

impl Unknown {
    fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), version: String::new() }
    }
}

impl Variables {
    /// Whether Flux substitutes nothing, not even defaults.
    pub(super) fn substitutes_nothing(&self) -> bool {
        self.values.is_empty() && self.others.is_none() && !self.is_always_used
    }

    /// Returns the names of the variables whose value mentions Redis.
    pub(super) fn names_with_redis_value(&self) -> impl Iterator<Item = &str> {
        self.values
            .iter()
            .filter(|(_, value)| value.as_deref().is_ok_and(mentions_redis))
            .map(|(name, _)| name.as_str())
    }

    /// Sets a variable. Line breaks are removed from its value.
    pub(super) fn set(&mut self, name: &str, value: &Value) {
        self.values.insert(name.into(), Ok(as_text(value).replace('\n', "")));
    }

    /// Adds the keys of a ConfigMap or Secret as variables.
    pub(super) fn add_source(&mut self, source: &Object) {
        let is_secret = source.kind() == "Secret";
        for (field, is_encoded) in [("/data", is_secret), ("/stringData", false)] {
            for (name, value) in map(&source.json, field) {
                if let Some(text) = readable_text(value, is_encoded) {
                    self.set(name, &text.into());
                } else {
                    self.set_encrypted(name, value, source);
                }
            }
        }

        if is_secret {
            self.secrets.push(source.json.clone());
        }
    }

    fn set_encrypted(&mut self, name: &str, value: &Value, source: &Object) {
        let reason = format!(
            "it is encrypted in {} {}; supply a decrypted copy by --with FILE",
            source.kind(),
            source.name()
        );
        self.values.insert(name.to_owned(), Err(Unknown { reason, version: as_text(value) }));
    }

    /// Records that a ConfigMap or Secret cannot be read. Every variable that no other source sets
    /// is then unknown for this reason.
    pub(super) fn add_unreadable_source(&mut self, reason: String) {
        self.others = Some(Unknown::because(reason));
    }

    /// Whether it is certain that no source has this variable.
    fn is_unset(&self, name: &str) -> bool {
        self.others.is_none() && !self.values.contains_key(name)
    }

    /// Returns the value of a variable, which is empty if the variable is unset. An unknown
    /// password gets a made-up value.
    fn get(&self, name: &str) -> Result<&str, Unknown> {
        let unknown = match (self.values.get(name), &self.others) {
            (Some(Ok(value)), _) => return Ok(value.as_str()),
            (None, None) => return Ok(""),
            (Some(Err(unknown)), _) | (None, Some(unknown)) => unknown,
        };

        // Any password does for a test. Many repositories give all variables of a Secret the prefix
        // `SECRET_`, so the prefix is ignored: `SECRET_DOMAIN` is no password.
        if is_password(name.trim_start_matches("SECRET_")) {
            Ok(STAND_IN_PASSWORD)
        } else {
            Err(unknown.clone())
        }
    }

    /// Replaces the references to variables in an object. Those that stay, and the variables that
    /// are unset, are added to `unresolved`.
    ///
    /// # Errors
    /// The object's references exceed a limit.
    pub(crate) fn substitute(
        &self,
        object: &mut Object,
        unresolved: &mut UnresolvedVariables,
    ) -> Result<(), GuardError> {
        if self.substitutes_nothing() || disables_substitution(object) {
            return Ok(());
        }

        let mut substitution = Substitution {
            variables: self,
            guard: Guard::default(),
            unresolved,
            retyped: BTreeMap::new(),
            unset: Vec::new(),
        };
        substitution.replace_in_value(&mut object.json, "")?;
        let Substitution { retyped, unset, .. } = substitution;

        for UnsetVariableUse { name, pointer: json_pointer } in unset {
            unresolved.unset.entry(name).or_insert_with(|| object.place_of(&json_pointer));
        }
        if !retyped.is_empty() {
            restore_refused_fields(object, retyped, unresolved);
        }
        Ok(())
    }
}

fn disables_substitution(object: &Object) -> bool {
    let metadata = &object.json["metadata"];
    ["labels", "annotations"].iter().any(|field| metadata[field][SUBSTITUTE_SWITCH] == "disabled")
}

/// Puts the reference back into each field that the API server refuses because it is no longer a
/// string, and records the reference as unresolved. For example, `value: "${PORT}"` in `env`
/// becomes the number 6379, but must be a string.
///
/// `retyped` has the original text of each field whose type has changed, by its JSON pointer.
fn restore_refused_fields(
    object: &mut Object,
    mut retyped: BTreeMap<String, String>,
    unresolved: &mut UnresolvedVariables,
) {
    for refusal in object.refusals() {
        let Some(written) = retyped.remove(&refusal.pointer) else { continue };
        let reason = "Flux drops the quotes around it, and the API server refuses the result; put \
                      quotes into the variable's value";
        let version = object.at(&refusal.pointer).map_or_default(as_text);

        pointer::set(&mut object.json, &refusal.pointer, written.as_str().into());
        unresolved.insert(&written, Unknown { reason: reason.into(), version });
    }
}

/// Returns the text of an entry of a ConfigMap or Secret. `None` if it is encrypted or cannot be
/// decoded.
fn readable_text(value: &Value, is_encoded: bool) -> Option<String> {
    let text =
        if is_encoded { String::from_utf8(json::bytes(value)?).ok()? } else { as_text(value) };
    if text.starts_with("ENC[") { None } else { Some(text) }
}

/// Whether a key or a string anywhere in a value has a `$`.
fn has_dollar(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_dollar),
        Value::Object(fields) => {
            fields.iter().any(|(key, field)| key.contains('$') || has_dollar(field))
        }
        other => other.as_str().is_some_and(|text| text.contains('$')),
    }
}

/// Returns a string without quotes, null as an empty text, and any other value as JSON.
fn as_text(value: &Value) -> String {
    if value.is_string() || value.is_null() {
        text(value, "").to_owned()
    } else {
        value.to_string()
    }
}

/// Returns the value that YAML reads from a text without quotes. `None` if that is not valid YAML.
fn parse_unquoted(text: &str) -> Option<Value> {
    let document = yaml::embedded(&format!("key: {text}"))?;
    document.get("key").cloned()
}

/// Whether a string can be written in YAML only with quotes or as a block.
fn needs_quotes(text: &str) -> bool {
    text.contains('\n') || parse_unquoted(text).is_none_or(|parsed| parsed != text)
}

/// The state of the substitution in one object.
struct Substitution<'s> {
    variables: &'s Variables,
    /// Limits the depth and the size of the expansions.
    guard: Guard,
    unresolved: &'s mut UnresolvedVariables,
    /// The original text of each string that became another type, by its JSON pointer.
    retyped: BTreeMap<String, String>,
    unset: Vec<UnsetVariableUse>,
}

/// A reference to a variable that has neither a value nor a default.
struct UnsetVariableUse {
    name: String,
    /// The JSON pointer to the field with the reference.
    pointer: String,
}

impl Substitution<'_> {
    fn replace_in_value(
        &mut self,
        value: &mut Value,
        json_pointer: &str,
    ) -> Result<(), GuardError> {
        if !has_dollar(value) {
            return Ok(());
        }

        match value {
            Value::String(written) => *value = self.replace_in_scalar(written, json_pointer)?,
            Value::Array(items) => self.replace_in_list(items, json_pointer)?,
            Value::Object(fields) => self.replace_in_map(fields, json_pointer)?,
            _ => {}
        }
        Ok(())
    }

    fn replace_in_list(
        &mut self,
        items: &mut [Value],
        json_pointer: &str,
    ) -> Result<(), GuardError> {
        for (index, item) in items.iter_mut().enumerate() {
            let was_null = item.is_null();
            self.replace_in_value(item, &pointer::item(json_pointer, index))?;

            // An item `${EMPTY}` becomes null, which the API server reads as an empty string in a
            // list of strings.
            if item.is_null() && !was_null {
                *item = "".into();
            }
        }
        Ok(())
    }

    fn replace_in_map(
        &mut self,
        fields: &mut Map<String, Value>,
        json_pointer: &str,
    ) -> Result<(), GuardError> {
        for (mut key, mut field) in std::mem::take(fields) {
            if key.contains('$') {
                key = self.expand(&key, &pointer::join(json_pointer, &key))?;
            }
            self.replace_in_value(&mut field, &pointer::join(json_pointer, &key))?;
            fields.insert(key, field);
        }
        Ok(())
    }

    /// Returns the value that a string becomes, which may have another type.
    ///
    /// Flux writes the object as YAML with only the quotes that are needed, substitutes in that
    /// text, and parses the result.
    fn replace_in_scalar(
        &mut self,
        written: &str,
        json_pointer: &str,
    ) -> Result<Value, GuardError> {
        let expanded = self.expand(written, json_pointer)?;
        // A text that keeps its quotes stays a string. Without quotes, `${PORT}` becomes a number.
        if expanded == written || needs_quotes(written) {
            return Ok(expanded.into());
        }

        let Some(value) = parse_unquoted(&expanded) else {
            let reason = "with its value the object is no valid YAML; put quotes into the \
                          variable's value";
            self.unresolved.insert(written, Unknown { reason: reason.into(), version: expanded });
            return Ok(written.into());
        };
        if !value.is_string() {
            self.retyped.insert(json_pointer.to_owned(), written.to_owned());
        }
        Ok(value)
    }

    fn expand(&mut self, written: &str, json_pointer: &str) -> Result<String, GuardError> {
        let mut unset = Vec::new();
        let expanded =
            expression::expand(written, self.variables, &self.guard, self.unresolved, &mut unset)?;
        for name in unset {
            self.unset.push(UnsetVariableUse { name, pointer: json_pointer.to_owned() });
        }
        Ok(expanded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Place;
    use proptest::prelude::*;
    use rstest::rstest;
    use serde_json::json;

    fn substituted(written: &str) -> Result<Value, GuardError> {
        let mut variables = Variables::default();
        let data = json!({"A": "a.b.c", "OFF": "false", "Q": "\"", "LOCKED": "ENC[a]", "PASSWORD": "ENC[b]"});
        variables.add_source(&Object::made(
            json!({"kind": "ConfigMap", "data": data}),
            Place::default(),
        ));
        let mut object = Object::made(
            json!({"apiVersion": "a.example/v1", "kind": "A", "spec": written}),
            Place::default(),
        );
        variables
            .substitute(&mut object, &mut UnresolvedVariables::default())
            .map(|()| object.json["spec"].take())
    }

    #[rstest]
    #[case("x${A}$A$${A}${UNSET}", json!("xa.b.c$A${A}"))]
    #[case("${UNSET:=${A}}-${A:-x}-${UNSET=y}", json!("a.b.c-a.b.c-y"))]
    #[case("${A^} ${A^^} ${#A} ${A:2} ${A:2:1}", json!("A.b.c A.B.C 5 b.c b"))]
    #[case("${A#*.} ${A##*.} ${A%.*} ${A%%.*}", json!("b.c c a.b a"))]
    #[case("${A/./-} ${A//./-} ${A/#a/x} ${A/%c/x}", json!("a-b.c a-b-c x.b.c a.b.x"))]
    #[case("${OFF}", json!(false))]
    #[case("${Q}${OFF}${Q}", json!("false"))]
    #[case("${OFF}\n", json!("false\n"))]
    #[case("${LOCKED:=x} ${A[0]} ${A", json!("${LOCKED:=x} ${A[0]} ${A"))]
    #[case("${PASSWORD}", json!(STAND_IN_PASSWORD))]
    fn references_get_their_values(#[case] written: &str, #[case] expected: Value) {
        assert_eq!(substituted(written), Ok(expected));
    }

    #[test]
    fn a_variable_is_unset_without_a_value_and_a_default() {
        let (mut variables, mut unresolved) =
            (Variables::default(), UnresolvedVariables::default());
        variables.set("EMPTY", &json!(""));
        let mut object = Object::made(
            json!({"kind": "A", "spec": "a ${A} ${B:=b} $${C} ${EMPTY} ${D^^} ${E=e}"}),
            Place::default(),
        );
        variables.substitute(&mut object, &mut unresolved).unwrap();
        assert_eq!(unresolved.unset.keys().collect::<Vec<_>>(), ["A", "D"]);
    }

    #[test]
    fn nested_references_have_a_limit() {
        assert_eq!(substituted(&("${B:=".repeat(99) + &"}".repeat(99))), Err(GuardError::TooDeep));
        assert!(matches!(
            substituted(&("${A//./".repeat(30) + &"}".repeat(30))),
            Err(GuardError::TooLarge(_))
        ));
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn any_text_is_read_and_an_escaped_one_stays(text in r"(\$\{|[$}Aé:=#%/*^1-]){0,14}\n") {
            prop_assert!(substituted(&text).is_ok());
            prop_assert_eq!(substituted(&text.replace('$', "$$")), Ok(json!(text)));
        }
    }
}
