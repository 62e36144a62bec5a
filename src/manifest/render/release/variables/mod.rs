//! The variables of a Flux Kustomization's `postBuild`. A reference whose value is unknown stays in
//! the objects as it is written.

mod expression;
mod unresolved;

use crate::{
    base::products::mentions_redis,
    manifest::{
        Object,
        object::{
            guard::{Guard, Refused},
            json,
            json::{map, text},
            pointer, yaml,
        },
        redis::concern::is_password,
    },
};
use serde_json::Value;
use std::collections::BTreeMap;
pub(in crate::manifest) use unresolved::Unresolved;

/// It is valid base64 too, for the `data` of a Secret.
const STAND_IN_PASSWORD: &str = "c3lzd2l6b3lzc3lz";
const SWITCH: &str = "kustomize.toolkit.fluxcd.io/substitute";

#[derive(Clone, Debug, Default)]
pub(in crate::manifest) struct Variables {
    values: BTreeMap<String, Result<String, Unknown>>,
    /// A source cannot be read, and may have any other variable.
    others: Option<Unknown>,
    /// Flux fills in defaults even if there is no variable.
    pub(super) is_always_used: bool,
    /// The hashes of the sources that other folders build. Nested Kustomizations may use them.
    pub(in crate::manifest) supplied: Vec<String>,
    /// The Secrets that values are from.
    pub(in crate::manifest) secrets: Vec<Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Unknown {
    /// Why, and what to do.
    reason: String,
    /// Changes with the value, as far as the files show it.
    version: String,
}

impl Unknown {
    fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), version: String::new() }
    }
}

impl Variables {
    /// Flux then substitutes nothing, not even defaults.
    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.others.is_none() && !self.is_always_used
    }

    pub(super) fn that_name_redis(&self) -> impl Iterator<Item = &str> {
        self.values
            .iter()
            .filter(|(_, value)| value.as_deref().is_ok_and(mentions_redis))
            .map(|(name, _)| name.as_str())
    }

    pub(super) fn set(&mut self, name: &str, value: &Value) {
        self.values.insert(name.into(), Ok(plain(value).replace('\n', "")));
    }

    /// Adds the keys of a ConfigMap or Secret.
    pub(super) fn add_source(&mut self, source: &Object) {
        let is_secret = source.kind() == "Secret";
        for (field, is_encoded) in [("/data", is_secret), ("/stringData", false)] {
            for (name, value) in map(&source.json, field) {
                let decoded = if is_encoded {
                    json::bytes(value).and_then(|bytes| String::from_utf8(bytes).ok())
                } else {
                    Some(plain(value))
                };
                if let Some(text) = decoded.filter(|text| !text.starts_with("ENC[")) {
                    self.set(name, &text.into());
                } else {
                    let reason = format!(
                        "it is encrypted in {} {}; supply a decrypted copy by --with FILE",
                        source.kind(),
                        source.name()
                    );
                    self.values
                        .insert(name.clone(), Err(Unknown { reason, version: plain(value) }));
                }
            }
        }
        self.secrets.extend(is_secret.then(|| source.json.clone()));
    }

    pub(super) fn add_unreadable_source(&mut self, reason: String) {
        self.others = Some(Unknown::because(reason));
    }

    fn lacks(&self, name: &str) -> bool {
        self.others.is_none() && !self.values.contains_key(name)
    }

    fn get(&self, name: &str) -> Result<&str, Unknown> {
        match self
            .values
            .get(name)
            .map_or(self.others.as_ref().map_or(Ok(""), Err), |value| value.as_deref())
        {
            // Any password does for a test. Many repositories give all variables of a Secret that
            // prefix.
            Err(_) if is_password(name.trim_start_matches("SECRET_")) => Ok(STAND_IN_PASSWORD),
            value => value.map_err(Unknown::clone),
        }
    }

    /// # Errors
    /// The object's references exceed a limit.
    pub(in crate::manifest) fn substitute(
        &self,
        object: &mut Object,
        unresolved: &mut Unresolved,
    ) -> Result<(), Refused> {
        if self.is_empty()
            || ["labels", "annotations"]
                .iter()
                .any(|field| object.json["metadata"][field][SWITCH] == "disabled")
        {
            return Ok(());
        }
        let mut substitution = Substitution {
            variables: self,
            guard: Guard::default(),
            unresolved,
            retyped: BTreeMap::new(),
            unset: Vec::new(),
        };
        substitution.value(&mut object.json, "")?;
        let Substitution { mut retyped, unset, .. } = substitution;
        unset.into_iter().for_each(|(name, at)| {
            _ = unresolved.unset.entry(name).or_insert_with(|| object.place_of(&at));
        });
        for refusal in if retyped.is_empty() { Vec::new() } else { object.refusals() } {
            let Some(written) = retyped.remove(&refusal.pointer) else { continue };
            let reason = "Flux drops the quotes around it, and the API server refuses the result; \
                          put quotes into the variable's value";
            let version = object.at(&refusal.pointer).map(plain).unwrap_or_default();
            pointer::set(&mut object.json, &refusal.pointer, written.as_str().into());
            unresolved.insert(&written, Unknown { reason: reason.into(), version });
        }
        Ok(())
    }
}

fn has_dollar(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_dollar),
        Value::Object(fields) => {
            fields.iter().any(|(key, field)| key.contains('$') || has_dollar(field))
        }
        other => other.as_str().is_some_and(|text| text.contains('$')),
    }
}

fn plain(value: &Value) -> String {
    if value.is_string() || value.is_null() {
        text(value, "").to_owned()
    } else {
        value.to_string()
    }
}

/// The work on one object.
struct Substitution<'s> {
    variables: &'s Variables,
    guard: Guard,
    unresolved: &'s mut Unresolved,
    /// The texts that became something else, as they were written, by their pointers.
    retyped: BTreeMap<String, String>,
    /// The variables without a value or a default, each with the pointer to its use.
    unset: Vec<(String, String)>,
}

impl Substitution<'_> {
    fn value(&mut self, value: &mut Value, at: &str) -> Result<(), Refused> {
        match value {
            _ if !has_dollar(value) => {}
            Value::String(written) => *value = self.scalar(written, at)?,
            Value::Array(items) => {
                for (index, item) in
                    items.iter_mut().enumerate().filter(|(_, item)| !item.is_null())
                {
                    self.value(item, &pointer::item(at, index))?;
                    // The API server reads a null among texts as an empty one.
                    if item.is_null() {
                        *item = "".into();
                    }
                }
            }
            Value::Object(fields) => {
                for (key, mut field) in std::mem::take(fields) {
                    let key = if key.contains('$') {
                        self.text(&key, &pointer::join(at, &key))?
                    } else {
                        key
                    };
                    self.value(&mut field, &pointer::join(at, &key))?;
                    fields.insert(key, field);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Flux substitutes in YAML that it has written with only the quotes that are needed, and
    /// parses the result.
    fn scalar(&mut self, written: &str, at: &str) -> Result<Value, Refused> {
        let unquoted = |text: &str| {
            yaml::embedded(&format!("key: {text}"))
                .and_then(|document| document.get("key").cloned())
        };
        let text = self.text(written, at)?;
        if text == written
            || written.contains('\n')
            || unquoted(written).is_none_or(|same| same != written)
        {
            return Ok(text.into());
        }
        let value = unquoted(&text).unwrap_or_else(|| {
            let reason = "with its value the object is no valid YAML; put quotes into the \
                          variable's value"
                .into();
            self.unresolved.insert(written, Unknown { reason, version: text.clone() });
            written.into()
        });
        self.retyped.extend((!value.is_string()).then(|| (at.to_owned(), written.to_owned())));
        Ok(value)
    }

    fn text(&mut self, written: &str, at: &str) -> Result<String, Refused> {
        let mut unset = Vec::new();
        let text =
            expression::expand(written, self.variables, &self.guard, self.unresolved, &mut unset)?;
        self.unset.extend(unset.into_iter().map(|name| (name, at.to_owned())));
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Place;
    use proptest::prelude::*;
    use rstest::rstest;
    use serde_json::json;

    fn substituted(written: &str) -> Result<Value, Refused> {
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
            .substitute(&mut object, &mut Unresolved::default())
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
        let (mut variables, mut unresolved) = (Variables::default(), Unresolved::default());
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
        assert_eq!(substituted(&("${B:=".repeat(99) + &"}".repeat(99))), Err(Refused::TooDeep));
        assert!(matches!(
            substituted(&("${A//./".repeat(30) + &"}".repeat(30))),
            Err(Refused::TooLarge(_))
        ));
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn any_text_is_read_and_an_escaped_one_stays(text in r"(\$\{|[$}Aé:=#%/*^1-]){0,14}\n") {
            prop_assert!(substituted(&text).is_ok());
            prop_assert_eq!(substituted(&text.replace('$', "$$")), Ok(json!(text)));
        }
    }
}
