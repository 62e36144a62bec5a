//! Finds the passwords in objects and in text, and follows variables and files to the place that
//! has the value.

use super::{
    expression,
    names::{CREDENTIALS, Confidence, confidence, usual_words},
    syntax::{Candidate, candidates},
    value::{defaults, is_literal, looks_generated},
    webhooks,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use regex::Regex;
use serde_json::Value;
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::LazyLock,
};

/// The file of `$(cat /etc/auth/file)`, or the variable of `$(NAME)`, `${NAME}` and `$NAME`. The
/// `$x` in `pa$x` is part of a password.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    expression(
        r"(?:\$\(|`)(?:cat |< ?)\S*/([-.0-9A-Z_a-z]+)|(?:^\\?\$+|\$[({])([A-Z_a-z][0-9A-Z_a-z]*)|\$([A-Z_][0-9A-Z_]{2,})",
    )
});
/// Logs are long and read often: only lines with one of these are searched.
static HINT: LazyLock<Regex> = LazyLock::new(|| {
    expression(&format!(
        r"(?i-u){}|(?:api|access)[-_]?key|user |@| -a |[0-9]{{3}}:[0-9]+:",
        usual_words(CREDENTIALS).join("|")
    ))
});

/// The values seen so far that may be passwords.
#[derive(Default)]
pub(super) struct Search {
    candidates: Vec<Candidate>,
    /// Most fields of a set repeat: each name with each text is searched once.
    searched: HashMap<String, HashSet<String>>,
    /// Values of Secrets and addresses of webhooks, which are secret whatever they look like.
    pub(super) of_secrets: Vec<Vec<u8>>,
}

impl Search {
    /// Searches a value and everything below it. `name` is the field that has it.
    pub(super) fn value(&mut self, name: &str, value: &Value) {
        match value {
            Value::String(text) => self.field(name, text),
            // A variable never refers to a number in JSON.
            Value::Number(number) if confidence(name) > Confidence::None => {
                self.add(name, &number.to_string());
            }
            Value::Array(items) => {
                self.arguments(items.iter());
                items.iter().for_each(|item| self.value(name, item));
            }
            Value::Object(fields) => {
                // Comparing a few keys is faster than hashing one.
                let field = |name: &str| {
                    fields
                        .iter()
                        .find(|(key, _)| *key == name)
                        .map_or(&Value::Null, |(_, field)| field)
                };
                // A variable or an HTTP header has its name beside its value.
                let variable = field("name").as_str().unwrap_or(name);
                if let Some(key) = field("valueFrom")["configMapKeyRef"]["key"].as_str() {
                    self.add(variable, &format!("$(cat /{key})"));
                }
                if let (Some(command), Some(args)) =
                    (field("command").as_array(), field("args").as_array())
                {
                    self.arguments(command.iter().chain(args));
                }
                let kind = field("kind").as_str();
                for (key, field) in fields {
                    match (kind, key.as_str()) {
                        (Some("Secret"), "data" | "stringData") => {
                            self.entries(field, key == "data", true);
                        }
                        (_, "binaryData") => self.entries(field, true, false),
                        (_, "value") => self.value(variable, field),
                        _ => self.value(key, field),
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn entries(&mut self, entries: &Value, is_base64: bool, is_secret: bool) {
        for (key, entry) in entries.as_object().into_iter().flatten() {
            let Some(text) = scalar(entry) else { continue };
            let decoded =
                is_base64.then(|| STANDARD.decode(text.replace(['\r', '\n'], "")).ok()).flatten();
            // A password that was not encoded by mistake is still one.
            let bytes = decoded.unwrap_or_else(|| text.into_bytes());
            if let Ok(text) = std::str::from_utf8(&bytes) {
                self.field(key, text);
            }
            self.of_secrets.extend(is_secret.then_some(bytes));
        }
    }

    fn arguments<'v>(&mut self, items: impl Iterator<Item = &'v Value>) {
        let words: Vec<String> = items.filter_map(scalar).collect();
        if words.len() > 1 {
            self.candidates
                .extend(candidates(&words.iter().map(String::as_str).collect::<Vec<_>>()));
        }
    }

    fn field(&mut self, name: &str, text: &str) {
        if self.searched.get(name).is_some_and(|texts| texts.contains(text)) {
            return;
        }
        self.searched.entry(name.to_owned()).or_default().insert(text.to_owned());
        if text.trim_start().starts_with(['{', '['])
            && let Ok(json) = serde_json::from_str(text)
        {
            return self.value(name, &json);
        }
        if text.contains("://") {
            self.of_secrets.extend(webhooks::secrets(name, text).into_iter().map(Vec::from));
        }
        if !text.trim().contains('\n') {
            self.add(name, text.trim());
        }
        if let Some(variable) = name.strip_suffix("_FILE") {
            self.add(variable, &format!("$(cat {text})"));
        }
        if text.contains([' ', '\t', '=', ':', '>', '$', '/', '(']) {
            self.candidates.extend(candidates(&[text]));
        }
    }

    fn add(&mut self, name: &str, value: &str) {
        self.candidates.push(Candidate {
            name: name.to_owned(),
            value: value.to_owned(),
            confidence: confidence(name),
        });
    }

    /// The candidates that are passwords.
    pub(super) fn passwords(self) -> Vec<Candidate> {
        let names: HashSet<String> =
            self.candidates.iter().map(|candidate| candidate.name.clone()).collect();
        let (mut found, mut others): (Vec<_>, Vec<_>) = self
            .candidates
            .into_iter()
            .partition(|candidate| candidate.confidence == Confidence::Strong);
        let (mut next, mut followed) = (0, BTreeSet::new());
        while let Some(Candidate { name, value, confidence }) = found.get(next).cloned() {
            found.extend(defaults(&value).into_iter().map(|value| Candidate {
                name: name.clone(),
                value,
                confidence,
            }));
            // Of a command, only a file that it prints is the password; its arguments are not.
            let most = if value.contains(' ') { 1 } else { usize::MAX };
            for (_, [name]) in
                REFERENCE.captures_iter(&value).take(most).map(|groups| groups.extract())
            {
                if followed.insert(name.to_owned()) {
                    found.extend(others.extract_if(.., |other| other.name == name));
                }
            }
            next += 1;
        }
        for weak in others.into_iter().filter(|other| other.confidence == Confidence::Weak) {
            let values = defaults(&weak.value)
                .into_iter()
                .chain([weak.value.clone()])
                .filter(|value| looks_generated(value));
            found.extend(values.map(|value| Candidate { value, ..weak.clone() }));
        }
        let is_variable =
            |value: &str| value.strip_prefix('$').is_some_and(|name| names.contains(name));
        found.retain(|candidate| is_literal(&candidate.value) && !is_variable(&candidate.value));
        found
    }
}

/// The passwords in a log or a message. Such text is full of sentences about passwords, so plain
/// words do not count.
pub(super) fn in_output(text: &str) -> impl Iterator<Item = String> {
    // A server in a loop repeats its lines with other time stamps.
    static STAMP: LazyLock<Regex> =
        LazyLock::new(|| expression("^[0-9]+:[A-Z] [0-9]+ [A-Za-z]{3} [0-9 :.]+"));
    let mut seen = std::collections::HashSet::new();
    let lines = text.lines().filter(move |line| {
        HINT.is_match(line) && seen.insert(&line[STAMP.find(line).map_or(0, |stamp| stamp.end())..])
    });
    let named = lines
        .flat_map(|line| candidates(&[line]))
        .filter(|candidate| candidate.confidence > Confidence::None);
    named
        .map(|candidate| candidate.value)
        .filter(|value| looks_generated(value) && is_literal(value))
}

fn scalar(value: &Value) -> Option<String> {
    value.as_str().map(ToOwned::to_owned).or_else(|| value.as_number().map(ToString::to_string))
}

#[cfg(test)]
mod tests;
