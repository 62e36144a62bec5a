//! Finds the passwords in objects and in text, and follows variables and files to the place that
//! has the value.
//!
//! The search first collects candidates, each with a confidence that its name or position gives it.
//! Then it keeps those that are passwords, for the redactor to hide.

use super::{
    constant_regex,
    names::{CREDENTIALS, Confidence, confidence, usual_words},
    syntax::{PossiblePassword, find_candidates},
    value::{defaults, is_literal, looks_generated},
    webhooks,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use regex::Regex;
use serde_json::{Map, Value};
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::LazyLock,
};

/// Matches a reference to a value elsewhere. It captures the file name of `$(cat /etc/auth/file)`,
/// or the variable of `$(NAME)`, `${NAME}` and `$NAME`. It does not match the `$x` in `pa$x`, which
/// is part of a password.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(
        r"(?:\$\(|`)(?:cat |< ?)\S*/([-.0-9A-Z_a-z]+)|(?:^\\?\$+|\$[({])([A-Z_a-z][0-9A-Z_a-z]*)|\$([A-Z_][0-9A-Z_]{2,})",
    )
});
/// Matches the lines of a log that are worth searching. Logs are long and read often, so the other
/// lines are skipped.
static HINT: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(&format!(
        r"(?i-u){}|(?:api|access)[-_]?key|user |@| -a |[0-9]{{3}}:[0-9]+:",
        usual_words(CREDENTIALS).join("|")
    ))
});

/// A field of a Secret or a ConfigMap that maps keys to contents.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DataField {
    SecretBase64,
    SecretText,
    ConfigMapBase64,
}

/// A search for passwords in objects. It collects the values that may be passwords.
#[derive(Default)]
pub(super) struct PasswordSearch {
    candidates: Vec<PossiblePassword>,
    /// The texts that were searched, by the name of their field. Most fields repeat among the
    /// objects, and are searched only once.
    searched: HashMap<String, HashSet<String>>,
    /// Values of Secrets and addresses of webhooks, which are secret whatever they look like.
    pub(super) secret_values: Vec<Vec<u8>>,
}

impl PasswordSearch {
    /// Searches a value and everything below it. `name` is the field that has it.
    pub(super) fn search_value(&mut self, name: &str, value: &Value) {
        match value {
            Value::String(text) => self.search_field(name, text),
            // `password: 12345` counts. A number under any other name is skipped, because a
            // variable such as `$(NAME)` never refers to a number in JSON.
            Value::Number(number) if confidence(name) > Confidence::None => {
                self.add_candidate(name, &number.to_string());
            }
            Value::Array(items) => {
                self.search_arguments(items.iter());
                for item in items {
                    self.search_value(name, item);
                }
            }
            Value::Object(fields) => self.search_object(name, fields),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn search_object(&mut self, name: &str, fields: &Map<String, Value>) {
        // In `{name: DB_PASSWORD, value: x}`, as in `env` or an HTTP header, the field `name` says
        // what the value is.
        let variable = field_or_null(fields, "name").as_str().unwrap_or(name);
        if let Some(key) = field_or_null(fields, "valueFrom")["configMapKeyRef"]["key"].as_str() {
            // The value is the entry `key` of a ConfigMap. Record it as if it were a file of that
            // name, which is a form that `follow_references` resolves.
            self.add_candidate(variable, &format!("$(cat /{key})"));
        }

        if let Some(command) = field_or_null(fields, "command").as_array()
            && let Some(args) = field_or_null(fields, "args").as_array()
        {
            self.search_arguments(command.iter().chain(args));
        }

        let kind = field_or_null(fields, "kind").as_str();
        for (key, field) in fields {
            match (kind, key.as_str()) {
                (Some("Secret"), "data") => self.search_entries(field, DataField::SecretBase64),
                (Some("Secret"), "stringData") => self.search_entries(field, DataField::SecretText),
                (_, "binaryData") => self.search_entries(field, DataField::ConfigMapBase64),
                (_, "value") => self.search_value(variable, field),
                _ => self.search_value(key, field),
            }
        }
    }

    /// Searches the entries of a Secret, or the binary entries of a ConfigMap.
    fn search_entries(&mut self, entries: &Value, data_field: DataField) {
        let Some(entries) = entries.as_object() else { return };
        for (key, entry) in entries {
            let Some(text) = scalar_text(entry) else { continue };
            let bytes = if data_field == DataField::SecretText {
                text.clone().into_bytes()
            } else {
                // If the author forgot to encode the value, it is still a password.
                STANDARD
                    .decode(text.replace(['\r', '\n'], ""))
                    .unwrap_or_else(|_| text.clone().into_bytes())
            };

            let content = crate::text::searchable(&bytes);
            self.search_field(key, &content);
            if data_field != DataField::ConfigMapBase64 {
                self.secret_values.push(bytes);
            } else if Self::has_password(key, &content) {
                // A short password cannot be found inside the base64 of a whole file.
                self.secret_values.push(text.into_bytes());
            }
        }
    }

    fn has_password(name: &str, text: &str) -> bool {
        let mut search = Self::default();
        search.search_field(name, text);
        !search.passwords().is_empty()
    }

    /// Searches a list as if it were a command line.
    fn search_arguments<'v>(&mut self, items: impl Iterator<Item = &'v Value>) {
        let words: Vec<String> = items.filter_map(scalar_text).collect();
        if words.len() > 1 {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            self.candidates.extend(find_candidates(&words));
        }
    }

    /// Searches the text of one field.
    fn search_field(&mut self, name: &str, text: &str) {
        if self.searched.get(name).is_some_and(|texts| texts.contains(text)) {
            return;
        }
        self.searched.entry(name.to_owned()).or_default().insert(text.to_owned());

        // The field may hold a whole JSON document, such as a config file.
        if text.trim_start().starts_with(['{', '['])
            && let Ok(json) = serde_json::from_str(text)
        {
            return self.search_value(name, &json);
        }

        if text.contains("://") {
            self.secret_values.extend(webhooks::secrets(name, text).into_iter().map(Vec::from));
        }
        if !text.trim().contains('\n') {
            self.add_candidate(name, text.trim());
        }
        // `REDIS_PASSWORD_FILE=/etc/x` means the same as `REDIS_PASSWORD=$(cat /etc/x)`.
        if let Some(variable) = name.strip_suffix("_FILE") {
            self.add_candidate(variable, &format!("$(cat {text})"));
        }
        // The text may itself be a script or a config file. Without any of these characters it has
        // no syntax that could mark a password.
        if text.contains([' ', '\t', '=', ':', '>', '$', '/', '(']) {
            self.candidates.extend(find_candidates(&[text]));
        }
    }

    /// Adds a candidate, with the confidence that its name suggests.
    fn add_candidate(&mut self, name: &str, value: &str) {
        self.candidates.push(PossiblePassword {
            name: name.to_owned(),
            value: value.to_owned(),
            confidence: confidence(name),
        });
    }

    /// Returns the candidates that are passwords.
    pub(super) fn passwords(self) -> Vec<PossiblePassword> {
        let candidate_names: HashSet<String> =
            self.candidates.iter().map(|candidate| candidate.name.clone()).collect();
        let (mut passwords, mut others): (Vec<_>, Vec<_>) = self
            .candidates
            .into_iter()
            .partition(|candidate| candidate.confidence == Confidence::Strong);

        follow_references(&mut passwords, &mut others);

        // A weak candidate, such as the value of `CACHE_KEY`, counts only if it looks generated.
        for weak in others.into_iter().filter(|other| other.confidence == Confidence::Weak) {
            let mut values = defaults(&weak.value);
            values.push(weak.value.clone());
            for value in values.into_iter().filter(|value| looks_generated(value)) {
                passwords.push(PossiblePassword { value, ..weak.clone() });
            }
        }

        // Drop the values that only stand for a password, such as `${PASSWORD}`. `$pw` could be a
        // real password, and is dropped only if a variable `pw` was seen.
        let is_variable = |value: &str| {
            value.strip_prefix('$').is_some_and(|name| candidate_names.contains(name))
        };
        passwords
            .retain(|candidate| is_literal(&candidate.value) && !is_variable(&candidate.value));
        passwords
    }
}

/// Adds the values that the passwords refer to, and then those that the added ones refer to.
///
/// For the password `${X:-sesame}`, it adds the default `sesame`. It also moves each candidate
/// named `X` from `others` to `passwords`. A file in `$(cat /etc/x)` is followed like a variable
/// `x`.
fn follow_references(passwords: &mut Vec<PossiblePassword>, others: &mut Vec<PossiblePassword>) {
    let mut followed_names = BTreeSet::new();
    let mut index = 0;
    while let Some(password) = passwords.get(index).cloned() {
        for value in defaults(&password.value) {
            passwords.push(PossiblePassword { value, ..password.clone() });
        }

        // A value with a space is a command, such as `$(cat /etc/x) $OPTIONS`. Only its first
        // reference is the password.
        let max_references = if password.value.contains(' ') { 1 } else { usize::MAX };
        for groups in REFERENCE.captures_iter(&password.value).take(max_references) {
            let (_, [name]) = groups.extract();
            if followed_names.insert(name.to_owned()) {
                passwords.extend(others.extract_if(.., |other| other.name == name));
            }
        }
        index += 1;
    }
}

/// The passwords in a log or a message. Such text is full of sentences about passwords, so plain
/// words do not count.
pub(super) fn in_output(text: &str) -> impl Iterator<Item = String> {
    // A crash-looping server repeats its lines with other time stamps.
    let mut seen = HashSet::new();
    text.lines()
        .filter(move |&line| HINT.is_match(line) && seen.insert(without_time_stamp(line)))
        .flat_map(|line| find_candidates(&[line]))
        .filter(|candidate| candidate.confidence > Confidence::None)
        .map(|candidate| candidate.value)
        .filter(|value| looks_generated(value) && is_literal(value))
}

/// Removes the process id, role and time from the start of a line of the Redis log.
fn without_time_stamp(line: &str) -> &str {
    static STAMP: LazyLock<Regex> =
        LazyLock::new(|| constant_regex("^[0-9]+:[A-Z] [0-9]+ [A-Za-z]{3} [0-9 :.]+"));
    let start = STAMP.find(line).map_or(0, |stamp| stamp.end());
    &line[start..]
}

/// Looks a field up by a linear search: comparing a few keys is faster than hashing one.
fn field_or_null<'v>(fields: &'v Map<String, Value>, name: &str) -> &'v Value {
    fields.iter().find(|(key, _)| *key == name).map_or(&Value::Null, |(_, field)| field)
}

/// Returns a string or a number as text.
fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
