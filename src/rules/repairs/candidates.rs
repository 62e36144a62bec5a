//! Guesses which values may give a chart a wanted change, the likeliest first. Only rendering
//! decides.

use super::wanted::Want;
use crate::{
    base::redact::names::{CREDENTIALS, mentions},
    manifest::{Change, Difference, Edit, InForce, ManifestSet, pointer},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Words in the keys of values that protect a Redis, beside those of credentials. No repair changes
/// them.
const PROTECTING: [&str; 4] = ["acl", "tls", "ssl", "networkpolic"];
/// Words in the keys of values for extra settings, and in those of values for something else.
const SETTINGS: [&str; 6] = ["conf", "flag", "arg", "setting", "opt", "param"];
const NO_SETTINGS: [&str; 24] = [
    "existing",
    "name",
    "annotation",
    "label",
    "image",
    "volume",
    "container",
    "affinity",
    "toleration",
    "selector",
    "context",
    "probe",
    "resource",
    "class",
    "path",
    "dns",
    "topology",
    "port",
    "env",
    "host",
    "lifecycle",
    "configmap",
    "strategy",
    "command",
];
/// Words in the keys of switches for persistence.
const PERSISTS: [&str; 8] =
    ["persist", "durab", "storage", "volume", "pvc", "claim", "aof", "append"];
const FORGETS: [&str; 3] = ["ephemeral", "emptydir", "disable"];
/// Parts of a chart that have values of the same names as its Redis.
const PARTS: [&str; 9] = [
    "metrics",
    "exporter",
    "sentinel",
    "proxy",
    "service",
    "replica",
    "master",
    "primary",
    "permission",
];

pub(super) struct Candidates<'a> {
    values: &'a InForce<'a>,
    /// The values that the templates of Redis read.
    read: BTreeSet<String>,
    /// The pointers below which the values of its chart are.
    scopes: BTreeSet<&'a str>,
    edits: &'a [Edit],
    /// The objects after those edits.
    repaired: &'a ManifestSet,
}

/// Values to try together, and how unlikely their kind is.
type Guess = (u8, Vec<Change>);

fn has(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| text.contains(word))
}

/// The last keys of a pointer. Its first may be the name of a subchart, such as `authentik`.
fn tail(at: &str, keys: usize) -> &str {
    at.rmatch_indices('/').nth(keys - 1).map_or(at, |(start, _)| &at[start..])
}

fn letters(text: &str) -> String {
    text.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "")
}

fn is_unset(value: &Value) -> bool {
    value.is_null() || *value == ""
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// A word in the type of the value that it replaces.
fn typed(old: &Value, word: &str) -> Value {
    match (old, word.parse::<u64>()) {
        (Value::Bool(_), _) if ["yes", "no"].contains(&word) => (word == "yes").into(),
        (Value::Number(_), Ok(number)) => number.into(),
        _ => word.into(),
    }
}

impl<'a> Candidates<'a> {
    pub(super) fn new(
        values: &'a InForce<'a>,
        templates: &'a [(String, String)],
        edits: &'a [Edit],
        repaired: &'a ManifestSet,
    ) -> Self {
        let read = templates.iter().flat_map(|(scope, text)| {
            let keys = text.split(".Values.").skip(1).filter_map(|rest| {
                rest.split(|c: char| !c.is_alphanumeric() && !"._".contains(c)).next()
            });
            keys.map(move |key| format!("{scope}/{}", key.replace('.', "/")))
        });
        Self {
            values,
            read: read.collect(),
            scopes: templates.iter().map(|(scope, _)| scope.as_str()).collect(),
            edits,
            repaired,
        }
    }

    /// The values to try for one want, on top of those that were chosen for others.
    pub(super) fn of(&self, want: &Want, chosen: &[Change]) -> Vec<Vec<Change>> {
        // A template may read a value that has no default.
        let mut all: BTreeMap<&str, &Value> =
            self.read.iter().map(|at| (at.as_str(), &Value::Null)).collect();
        all.extend(self.values.entries.iter().map(|(at, entry)| (at.as_str(), &entry.value)));
        all.extend(chosen.iter().map(|(at, value)| (at.as_str(), value)));
        let is_in_scope = |at: &str| {
            self.scopes.is_empty()
                || self.scopes.iter().any(|scope| at.starts_with(&format!("{scope}/")))
        };
        all.retain(|at, _| {
            is_in_scope(at) && !has(tail(at, 2), &PROTECTING) && !mentions(tail(at, 2), CREDENTIALS)
        });
        let of_value = |(&at, &old): (&&str, &&Value)| {
            let guesses = match want {
                Want::Claim(_, size) => for_claim(at, old, size, &all),
                Want::Setting(key, value) => [
                    self.rewritten(at, old),
                    self.for_setting(at, old, &key.name, value.as_deref()),
                ]
                .concat(),
                Want::Field(field) => {
                    [self.rewritten(at, old), self.for_field(at, old, field)].concat()
                }
            };
            guesses
                .into_iter()
                .map(|(rank, changes)| (self.rank(at, rank, want), changes))
                .collect::<Vec<_>>()
        };
        let mut guesses: Vec<_> = all.iter().flat_map(of_value).collect();
        guesses.retain(|(_, changes)| {
            changes.iter().any(|(at, new)| all.get(at.as_str()) != Some(&new))
        });
        guesses.sort_by_key(|(rank, _)| *rank);
        guesses.into_iter().map(|(_, changes)| changes).collect()
    }

    fn rank(&self, at: &str, kind: u8, want: &Want) -> impl Ord + Copy + use<> {
        let is_own = self.values.entries.get(at).is_some_and(|entry| entry.is_own);
        let is_read = std::iter::successors(Some(at), |at| pointer::parent(at))
            .any(|at| self.read.contains(at));
        let is_meant = |part: &str| {
            self.values.key.name.contains(part)
                || matches!(want, Want::Setting(key, _) if key.name.contains(part))
        };
        let is_foreign = PARTS.iter().any(|part| has(at, &[part]) && !is_meant(part));
        (
            kind + u8::from(!is_own) * (u8::from(!is_read) + 2 * u8::from(is_foreign)),
            !is_own,
            !has(at, &["extra"]),
            at.matches('/').count(),
        )
    }

    /// The value with the repair's own replacements, if it holds their text.
    fn rewritten(&self, at: &str, old: &Value) -> Vec<Guess> {
        let new = self.edits.iter().fold(old.clone(), |value, edit| match edit {
            Edit::Replace { after, from, to, .. } => replaced(&value, after, from, to),
            _ => value,
        });
        let words = self.edits.iter().filter_map(|edit| match edit {
            Edit::Replace { from, to, .. } => from
                .split(' ')
                .zip(to.split(' '))
                .find(|(from, to)| from != to && *from == plain(old)),
            _ => None,
        });
        let all = [(0, new)].into_iter().chain(words.take(1).map(|(_, to)| (1, typed(old, to))));
        all.filter(|(_, new)| new != old)
            .map(|(rank, new)| (rank, vec![(at.to_owned(), new)]))
            .collect()
    }

    fn for_setting(&self, at: &str, old: &Value, name: &str, value: Option<&str>) -> Vec<Guess> {
        let (key, one) = (tail(at, 1), |rank: u8, new: Value| (rank, vec![(at.to_owned(), new)]));
        // A password must not move from its Secret into values.
        let Some(value) =
            value.filter(|value| !mentions(name, CREDENTIALS) && !value.contains(['$', '\n']))
        else {
            return Vec::new();
        };
        if letters(tail(at, 2)).ends_with(&letters(name.trim_start_matches("sentinel ")))
            && !old.is_object()
            && !old.is_array()
        {
            return vec![one(0, typed(old, value))];
        } else if let Some(position) = switch(at, old).filter(|_| name == "appendonly") {
            return vec![one(if has(at, &["aof", "append"]) { 0 } else { 5 }, position)];
        }
        let has_flags = old
            .as_array()
            .into_iter()
            .flatten()
            .chain([old])
            .any(|word| word.as_str().is_some_and(|word| word.starts_with("--")));
        let rank = match has(key, &SETTINGS) {
            _ if has_flags => 2,
            _ if has(key, &NO_SETTINGS) => return Vec::new(),
            // Such a value often replaces what the chart would write.
            true if has(key, &["custom", "/args"]) => 4,
            true => 2,
            false
                if self.read.contains(at)
                    && (!old.is_string() || is_unset(old) || plain(old).contains(['\n', ' '])) =>
            {
                6
            }
            false => return Vec::new(),
        };
        let (line, flag) = (format!("{name} {value}"), format!("--{name} {value}"));
        let text = |added: String| {
            one(
                rank,
                format!("{}{added}", old.as_str().unwrap_or_default().trim_end())
                    .trim_start()
                    .into(),
            )
        };
        let list = |added: Vec<&str>| {
            one(
                rank,
                old.as_array()
                    .into_iter()
                    .flatten()
                    .cloned()
                    .chain(added.into_iter().map(Value::from))
                    .collect(),
            )
        };
        let texts = vec![text(format!("\n{line}\n")), text(format!(" {flag}"))];
        let lists = vec![list(flag.split(' ').collect()), list(vec![&flag]), list(vec![&line])];
        let map = vec![(
            rank,
            vec![(pointer::join(at, name.trim_start_matches("sentinel ")), value.into())],
        )];
        match old {
            Value::String(_) if has_flags || has(key, &["flag", "arg"]) => {
                texts.into_iter().rev().collect()
            }
            Value::String(_) => texts,
            Value::Array(_) => lists,
            Value::Object(_) => map,
            Value::Null => [&texts[..1], &lists[..1], &map].concat(),
            Value::Bool(_) | Value::Number(_) => Vec::new(),
        }
    }

    /// A value that has the field's old value, or is named like the field or one above it.
    fn for_field(&self, at: &str, old: &Value, field: &Difference) -> Vec<Guess> {
        let (mut leaf, mut new) = (field.pointer.clone(), field.after.clone().unwrap_or_default());
        while let Some((key, only)) =
            new.as_object().filter(|map| map.len() == 1).and_then(|map| map.iter().next())
        {
            (leaf, new) = (pointer::join(&leaf, key), only.clone());
        }
        let is_equal = field
            .before
            .as_ref()
            .is_some_and(|before| plain(before) == plain(old) && !old.is_object());
        let mut guesses = Vec::from_iter(is_equal.then(|| (2, vec![(at.to_owned(), new.clone())])));
        let is_name = |above: &&str| {
            !["/spec", "/data", ""].contains(&tail(above, 1)) && !above.ends_with(char::is_numeric)
        };
        for above in
            std::iter::successors(Some(leaf.as_str()), |at| pointer::parent(at)).take_while(is_name)
        {
            let (key, name) = (letters(tail(at, 1)), letters(tail(above, 1)));
            if !key.contains(name.trim_end_matches('s'))
                || !is_equal && ["type", "command", "exec", "memory", "storage"].contains(&&*name)
            {
                continue;
            }
            let rank = u8::from(!is_equal) + u8::from(key != name);
            if old.is_object() || old.is_null() {
                // A map may replace a preset, so the second guess repeats all of that.
                let whole = self
                    .repaired
                    .get(&field.key)
                    .and_then(|object| object.at(above))
                    .filter(|_| above != leaf);
                guesses.push((rank, vec![(format!("{at}{}", &leaf[above.len()..]), new.clone())]));
                guesses.extend(whole.map(|whole| (rank, vec![(at.to_owned(), whole.clone())])));
            } else if old.is_array() == new.is_array() && !new.is_object() {
                guesses.push((rank, vec![(at.to_owned(), new.clone())]));
            }
        }
        guesses
    }
}

/// The position in which a switch asks for persistence.
fn switch(at: &str, old: &Value) -> Option<Value> {
    let key = tail(at, 2);
    (old.is_boolean() && (has(key, &PERSISTS) || has(key, &FORGETS)))
        .then(|| json!(!has(key, &FORGETS)))
}

/// A switch with the empty size beside it, or such a size alone.
fn for_claim(at: &str, old: &Value, size: &str, all: &BTreeMap<&str, &Value>) -> Vec<Guess> {
    let is_size = |at: &str, old: &Value| {
        has(tail(at, 1), &["size"]) && !has(at, &["limit"]) && is_unset(old)
    };
    let Some(position) = switch(at, old) else {
        return Vec::from_iter(
            (is_size(at, old) && has(tail(at, 2), &PERSISTS))
                .then(|| (1, vec![(at.to_owned(), size.into())])),
        );
    };
    let group = pointer::parent(at).unwrap_or_default();
    let mut beside = all.range(group..).take_while(|(other, _)| other.starts_with(group));
    let sized =
        beside.find(|(other, old)| pointer::parent(other) == Some(group) && is_size(other, old));
    let changes = [(at.to_owned(), position)]
        .into_iter()
        .chain(sized.map(|(at, _)| ((*at).to_owned(), size.into())));
    vec![(if has(tail(at, 1), &["enable", "create"]) { 0 } else { 2 }, changes.collect())]
}

/// Replaces `from` behind `after` in each line of a text, or in a list of arguments.
fn replaced(value: &Value, after: &str, from: &str, to: &str) -> Value {
    let in_line =
        |line: &str| match line.split_once(after).filter(|_| !line.trim_start().starts_with('#')) {
            Some((start, rest)) if after.is_empty() || !rest.starts_with('-') => {
                format!("{start}{after}{}", rest.replacen(from, to, 1))
            }
            _ => line.to_owned(),
        };
    match value {
        Value::String(text) => text.split_inclusive('\n').map(in_line).collect::<String>().into(),
        Value::Array(items) => {
            let pairs = items.iter().zip([&Value::Null].into_iter().chain(items));
            let item = |(item, option): (&Value, &Value)| {
                if plain(item) == from && plain(option).ends_with(after) {
                    typed(item, to)
                } else {
                    replaced(item, after, from, to)
                }
            };
            pairs.map(item).collect()
        }
        _ => value.clone(),
    }
}
