//! Guesses which Helm values may make a chart render a wanted change, the likeliest first.
//!
//! A rule repairs rendered objects, but the user of a chart can only change its values. A [`Want`]
//! is one result of that repair, such as a Redis setting, which the chart must render. The guesses
//! go by the names and types of the values. `values/mod.rs` then renders the chart with each guess,
//! because only that shows whether the guess is right.
//!
//! In this file, `pointer` is the JSON pointer of a value, such as `/master/extraFlags`, and `old`
//! is the content of that value before the change.

use super::{
    value_keys::{ValuesByPointer, contains_any, is_named_after, last_key, last_keys, normalize},
    wanted::Want,
};
use redis_conformance_base::{
    products,
    redact::names::{CREDENTIALS, mentions},
};
use redis_conformance_manifest::{
    Difference, Edit, EffectiveValues, ManifestSet, ValueChange, pointer,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// Words in the keys of values that protect a Redis, beside those of credentials. No repair changes
/// such a value.
const SECURITY_WORDS: [&str; 4] = ["acl", "tls", "ssl", "networkpolic"];
/// Words in the keys of values that take extra settings.
const SETTINGS_WORDS: [&str; 6] = ["conf", "flag", "arg", "setting", "opt", "param"];
/// Words in the keys of values that are for something other than settings.
const UNRELATED_WORDS: [&str; 24] = [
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
/// Words in the keys of switches that turn persistence on.
const PERSISTENCE_ON_WORDS: [&str; 8] =
    ["persist", "durab", "storage", "volume", "pvc", "claim", "aof", "append"];
/// Words in the keys of switches that turn persistence off.
const PERSISTENCE_OFF_WORDS: [&str; 3] = ["ephemeral", "emptydir", "disable"];
/// Components of a chart that have values of the same names as its Redis.
const COMPONENTS: [&str; 9] = [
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

// The penalties of the kinds of guesses. A lower penalty is tried first.
const BEST: u8 = 0;
const LIKELY: u8 = 1;
const PLAUSIBLE: u8 = 2;
const DOUBTFUL: u8 = 4;
const UNLIKELY: u8 = 5;
const LAST_RESORT: u8 = 6;

/// Added to the penalty of a value that the user has not set and no template of Redis reads.
const UNREAD_PENALTY: u8 = 1;
/// Added to the penalty of a value that the user has not set and that is for another one of the
/// [`COMPONENTS`], such as `metrics.resources` in a repair of the master.
const OTHER_COMPONENT_PENALTY: u8 = 2;

/// Makes the guesses for one chart and one repair.
pub(super) struct ValueGuesser<'a> {
    values: &'a EffectiveValues<'a>,
    /// The pointers of the values that the templates of Redis read.
    read_by_templates: BTreeSet<String>,
    /// The pointer to the values of each chart that renders the Redis. Such a chart may be a
    /// subchart.
    scopes: BTreeSet<&'a str>,
    /// The edits with which the rule repairs the rendered objects.
    edits: &'a [Edit],
    /// The objects after those edits.
    repaired: &'a ManifestSet,
}

/// Changes of values to try together.
struct Guess {
    /// How unlikely the guess is, from [`BEST`] to [`LAST_RESORT`].
    penalty: u8,
    changes: Vec<ValueChange>,
}

impl Guess {
    fn single(penalty: u8, pointer: &str, new: Value) -> Self {
        Self { penalty, changes: vec![(pointer.to_owned(), new)] }
    }
}

/// Orders guesses: the lowest rank is tried first, and the fields are compared from the top.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GuessRank {
    penalty: u8,
    /// `false` sorts first, so values that the user has set come before the chart's defaults.
    is_chart_default: bool,
    /// In the same way, values such as `extraFlags` come before others.
    lacks_extra_in_name: bool,
    /// The number of keys in the pointer of the value.
    depth: usize,
    /// `redis.resources` comes before `init.resources`.
    is_outside_redis_map: bool,
}

impl<'a> ValueGuesser<'a> {
    /// Each pair in `templates` describes one template of the Redis: the pointer to the values of
    /// its chart or subchart, and its text.
    pub(super) fn new(
        values: &'a EffectiveValues<'a>,
        templates: &'a [(String, String)],
        edits: &'a [Edit],
        repaired: &'a ManifestSet,
    ) -> Self {
        // `.Values.master.extraFlags` in a template reads the value `/master/extraFlags`.
        let ends_key = |letter: char| !letter.is_alphanumeric() && !"._".contains(letter);
        let mut read_by_templates = BTreeSet::new();
        for (scope, text) in templates {
            for rest in text.split(".Values.").skip(1) {
                let key = rest.split(ends_key).next().unwrap_or_default();
                read_by_templates.insert(format!("{scope}/{}", key.replace('.', "/")));
            }
        }

        let scopes = templates.iter().map(|(scope, _)| scope.as_str()).collect();
        Self { values, read_by_templates, scopes, edits, repaired }
    }

    /// Returns the changes to try for one want, the likeliest first. They apply on top of the
    /// values that were `chosen` for other wants.
    pub(super) fn changes_for(&self, want: &Want, chosen: &[ValueChange]) -> Vec<Vec<ValueChange>> {
        let current_values = self.changeable_values(chosen);

        let mut ranked = Vec::new();
        for (&pointer, &old) in &current_values {
            for Guess { penalty, changes } in
                self.guesses_for_value(pointer, old, want, &current_values)
            {
                let has_effect = changes
                    .iter()
                    .any(|(pointer, new)| current_values.get(pointer.as_str()) != Some(&new));
                if has_effect {
                    ranked.push((self.rank(pointer, penalty, want), changes));
                }
            }
        }

        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, changes)| changes).collect()
    }

    /// Returns the values that a repair may change, as they are with the `chosen` changes.
    fn changeable_values<'v>(&'v self, chosen: &'v [ValueChange]) -> ValuesByPointer<'v> {
        // A template may read a value that has no default.
        let mut values: ValuesByPointer<'v> =
            self.read_by_templates.iter().map(|pointer| (pointer.as_str(), &Value::Null)).collect();
        values.extend(
            self.values.entries.iter().map(|(pointer, entry)| (pointer.as_str(), &entry.value)),
        );
        values.extend(chosen.iter().map(|(pointer, value)| (pointer.as_str(), value)));
        values.retain(|pointer, _| self.is_in_scope(pointer) && !is_protected(pointer));
        values
    }

    fn is_in_scope(&self, pointer: &str) -> bool {
        self.scopes.is_empty()
            || self.scopes.iter().any(|scope| pointer.starts_with(&format!("{scope}/")))
    }

    fn guesses_for_value(
        &self,
        pointer: &str,
        old: &Value,
        want: &Want,
        current_values: &ValuesByPointer<'_>,
    ) -> Vec<Guess> {
        let mut guesses = Vec::new();
        match want {
            Want::Claim { size, .. } => {
                guesses.extend(guess_for_claim(pointer, old, size, current_values));
                guesses.extend(guesses_for_volume_type(pointer, old, size, current_values));
            }
            Want::Addition(addition) => {
                for changes in addition.guesses(pointer, old, current_values) {
                    guesses.push(Guess { penalty: BEST, changes });
                }
            }
            Want::Setting { key, value } => {
                guesses.extend(self.guesses_from_edits(pointer, old));
                if let Some(value) = value {
                    guesses.extend(self.guesses_for_setting(pointer, old, &key.name, value));
                }
            }
            Want::Field(field) => {
                guesses.extend(self.guesses_from_edits(pointer, old));
                guesses.extend(self.guesses_for_field(pointer, old, field));
            }
        }
        guesses
    }

    fn rank(&self, pointer: &str, mut penalty: u8, want: &Want) -> GuessRank {
        let is_set_by_user =
            self.values.entries.get(pointer).is_some_and(|entry| entry.is_set_by_user);
        if !is_set_by_user {
            let is_read =
                ancestors(pointer).any(|pointer| self.read_by_templates.contains(pointer));
            if !is_read {
                penalty += UNREAD_PENALTY;
            }
            if self.belongs_to_other_component(pointer, want) {
                penalty += OTHER_COMPONENT_PENALTY;
            }
        }

        GuessRank {
            penalty,
            is_chart_default: !is_set_by_user,
            lacks_extra_in_name: !contains_any(pointer, &["extra"]),
            depth: pointer.matches('/').count(),
            is_outside_redis_map: !pointer.rsplit('/').nth(1).is_some_and(products::is_redis),
        }
    }

    /// Whether the pointer names a component that neither the workload nor the setting names.
    fn belongs_to_other_component(&self, pointer: &str, want: &Want) -> bool {
        let workload_name = &self.values.key.name;
        let is_wanted_component = |component: &str| {
            workload_name.contains(component)
                || matches!(want, Want::Setting { key, .. } if key.name.contains(component))
        };
        COMPONENTS
            .iter()
            .any(|component| contains_any(pointer, &[component]) && !is_wanted_component(component))
    }

    /// Makes the text replacements of the rule's repair in a value. That works if the value
    /// contains the replaced text, or if the whole value is the one word that an edit replaces.
    fn guesses_from_edits(&self, pointer: &str, old: &Value) -> Vec<Guess> {
        let mut guesses = Vec::new();

        let mut rewritten = old.clone();
        for edit in self.edits {
            if let Edit::Replace { after, from, to, .. } = edit {
                rewritten = replace_in_value(&rewritten, after, from, to);
            }
        }
        if rewritten != *old {
            guesses.push(Guess::single(BEST, pointer, rewritten));
        }

        if let Some(word) = self.edits.iter().find_map(|edit| replacement_word(edit, old)) {
            let new = with_type_of(old, word);
            if new != *old {
                guesses.push(Guess::single(LIKELY, pointer, new));
            }
        }
        guesses
    }

    /// Guesses how this value may give the Redis setting `name` its wanted `value`.
    fn guesses_for_setting(
        &self,
        pointer: &str,
        old: &Value,
        name: &str,
        value: &str,
    ) -> Vec<Guess> {
        // A password must not move from its Secret into values.
        if mentions(name, CREDENTIALS) || value.contains(['$', '\n']) {
            return Vec::new();
        }

        // The chart may have a value for just this setting, such as `maxmemoryPolicy`.
        if is_named_after(last_keys(pointer, 2), name) && !old.is_object() && !old.is_array() {
            return vec![Guess::single(BEST, pointer, with_type_of(old, value))];
        }

        // A switch such as `aof.enabled` or `persistence.enabled` may turn `appendonly` on.
        if name == "appendonly"
            && let Some(switch_value) = value_to_enable_persistence(pointer, old)
        {
            let penalty = if contains_any(pointer, &["aof", "append"]) { BEST } else { UNLIKELY };
            return vec![Guess::single(penalty, pointer, switch_value)];
        }

        // Otherwise the value may take any settings, as `extraFlags` does.
        let Some(penalty) = self.penalty_for_extra_settings(pointer, old) else {
            return Vec::new();
        };
        ways_to_add_setting(pointer, old, name, value)
            .into_iter()
            .map(|change| Guess { penalty, changes: vec![change] })
            .collect()
    }

    /// Returns how unlikely it is that this value takes extra settings. `None` if it is not worth
    /// trying.
    fn penalty_for_extra_settings(&self, pointer: &str, old: &Value) -> Option<u8> {
        if holds_flags(old) {
            return Some(PLAUSIBLE);
        }

        let key = last_key(pointer);
        if contains_any(key, &UNRELATED_WORDS) {
            return None;
        }
        if contains_any(key, &SETTINGS_WORDS) {
            // A value such as `customConfig` or `args` often replaces what the chart would write.
            let may_replace_defaults = contains_any(key, &["custom", "/args"]);
            return Some(if may_replace_defaults { DOUBTFUL } else { PLAUSIBLE });
        }

        // Any other value that a template reads is tried last. One that holds a single word is
        // unlikely to be a place for settings.
        let is_single_word =
            old.as_str().is_some_and(|text| !text.is_empty() && !text.contains(['\n', ' ']));
        (self.read_by_templates.contains(pointer) && !is_single_word).then_some(LAST_RESORT)
    }

    /// Guesses how this value may set a field of a rendered object. There are two signs that it
    /// does: the value holds the field's old content, or it is named like the field or like a
    /// parent of the field.
    fn guesses_for_field(&self, pointer: &str, old: &Value, field: &Difference) -> Vec<Guess> {
        let (leaf_pointer, new) = innermost_change(field);
        let has_same_content = !old.is_object()
            && field.before.as_ref().is_some_and(|before| as_text(before) == as_text(old));

        let mut guesses = Vec::new();
        if has_same_content {
            guesses.push(Guess::single(PLAUSIBLE, pointer, new.clone()));
        }

        // For the field `…/resources/limits/memory`, the value's name is compared with `memory`,
        // `limits` and `resources`.
        let value_name = normalize(last_key(pointer));
        for ancestor in
            ancestors(&leaf_pointer).take_while(|ancestor| is_distinctive_field(ancestor))
        {
            let field_name = normalize(last_key(ancestor));
            let is_named_alike = value_name.contains(field_name.trim_end_matches('s'));
            // Many values have these names, so the name alone is no sign.
            let is_common_name =
                ["type", "command", "exec", "memory", "storage"].contains(&field_name.as_str());
            if !is_named_alike || (is_common_name && !has_same_content) {
                continue;
            }

            // The penalty is one point for other content, and one for a name that is only similar.
            let penalty = u8::from(!has_same_content) + u8::from(value_name != field_name);
            if old.is_object() || old.is_null() {
                // The value may be a map like the field. For `resources`, set `limits.memory` in
                // it.
                let path_below = &leaf_pointer[ancestor.len()..];
                guesses.push(Guess::single(
                    penalty,
                    &format!("{pointer}{path_below}"),
                    new.clone(),
                ));

                // Setting a map may turn a preset of the chart off. So a second guess gives the
                // whole field, and not only its changed part.
                if ancestor != leaf_pointer
                    && let Some(object) = self.repaired.get(&field.key)
                    && let Some(whole_field) = object.at(ancestor)
                {
                    guesses.push(Guess::single(penalty, pointer, whole_field.clone()));
                }
            } else if old.is_array() == new.is_array() && !new.is_object() {
                guesses.push(Guess::single(penalty, pointer, new.clone()));
            }
        }
        guesses
    }
}

/// Returns the changes that may add a setting to this value, in each form that suits its type: a
/// line of a config file, a command-line flag, or an entry of a map.
fn ways_to_add_setting(pointer: &str, old: &Value, name: &str, value: &str) -> Vec<ValueChange> {
    let line = format!("{name} {value}");
    let flag = format!("--{name} {value}");
    let flag_words: Vec<&str> = flag.split(' ').collect();

    let line_in_text = append_to_text(pointer, old, &format!("\n{line}\n"));
    let flag_in_text = append_to_text(pointer, old, &format!(" {flag}"));
    let words_in_list = append_to_list(pointer, old, &flag_words);
    let entry_in_map =
        (pointer::join(pointer, name.trim_start_matches("sentinel ")), Value::from(value));

    match old {
        Value::String(_) => {
            let takes_flags = holds_flags(old) || contains_any(last_key(pointer), &["flag", "arg"]);
            if takes_flags {
                vec![flag_in_text, line_in_text]
            } else {
                vec![line_in_text, flag_in_text]
            }
        }
        Value::Array(_) => vec![
            words_in_list,
            append_to_list(pointer, old, &[flag.as_str()]),
            append_to_list(pointer, old, &[line.as_str()]),
        ],
        Value::Object(_) => vec![entry_in_map],
        Value::Null => vec![line_in_text, words_in_list, entry_in_map],
        Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

fn append_to_text(pointer: &str, old: &Value, added: &str) -> ValueChange {
    let text = format!("{}{added}", old.as_str().unwrap_or_default().trim_end());
    (pointer.to_owned(), text.trim_start().into())
}

fn append_to_list(pointer: &str, old: &Value, added: &[&str]) -> ValueChange {
    let mut items = old.as_array().cloned().unwrap_or_default();
    items.extend(added.iter().copied().map(Value::from));
    (pointer.to_owned(), Value::Array(items))
}

/// Whether the value, or an item of it, starts with `--`.
fn holds_flags(value: &Value) -> bool {
    let is_flag = |item: &Value| item.as_str().is_some_and(|text| text.starts_with("--"));
    match value.as_array() {
        Some(items) => items.iter().any(is_flag),
        None => is_flag(value),
    }
}

/// Returns the pointer and the new content of a changed field. While that content is a map with a
/// single key, it descends into the map: `{limits: {memory: 1Gi}}` gives `…/limits/memory` and
/// `1Gi`.
fn innermost_change(field: &Difference) -> (String, Value) {
    let mut leaf_pointer = field.pointer.clone();
    let mut new = field.after.as_ref().unwrap_or(&Value::Null);
    while let Value::Object(map) = new
        && map.len() == 1
        && let Some((key, only_value)) = map.iter().next()
    {
        leaf_pointer = pointer::join(&leaf_pointer, key);
        new = only_value;
    }
    (leaf_pointer, new.clone())
}

/// Whether a chart value could be named after the field at this pointer. That excludes `spec`,
/// `data` and list indices.
fn is_distinctive_field(field_pointer: &str) -> bool {
    !["/spec", "/data", ""].contains(&last_key(field_pointer))
        && !field_pointer.ends_with(char::is_numeric)
}

/// Returns the boolean with which this value turns persistence on. `None` if the value is no switch
/// for persistence.
fn value_to_enable_persistence(pointer: &str, old: &Value) -> Option<Value> {
    if !old.is_boolean() {
        return None;
    }

    let key = last_keys(pointer, 2);
    if contains_any(key, &PERSISTENCE_OFF_WORDS) {
        Some(Value::Bool(false))
    } else if contains_any(key, &PERSISTENCE_ON_WORDS) {
        Some(Value::Bool(true))
    } else {
        None
    }
}

/// Guesses how this value may make the chart render a PersistentVolumeClaim. If it is a persistence
/// switch, the guess turns it on, and also fills in an unset size beside it. If it is an unset
/// size, the guess fills in only that.
fn guess_for_claim(
    pointer: &str,
    old: &Value,
    size: &str,
    current_values: &ValuesByPointer<'_>,
) -> Option<Guess> {
    let Some(switch_value) = value_to_enable_persistence(pointer, old) else {
        let is_claim_size = is_unset_size(pointer, old)
            && contains_any(last_keys(pointer, 2), &PERSISTENCE_ON_WORDS);
        return is_claim_size.then(|| Guess::single(LIKELY, pointer, size.into()));
    };

    let is_main_switch = contains_any(last_key(pointer), &["enable", "create"]);
    let penalty = if is_main_switch { BEST } else { PLAUSIBLE };
    let mut guess = Guess::single(penalty, pointer, switch_value);

    // For `persistence.enabled`, look for a value such as `persistence.size`.
    let parent = pointer::parent(pointer).unwrap_or_default();
    let sibling_size = current_values
        .range(parent..)
        .take_while(|(other, _)| other.starts_with(parent))
        .find(|(other, old)| pointer::parent(other) == Some(parent) && is_unset_size(other, old));
    if let Some((size_pointer, _)) = sibling_size {
        guess.changes.push(((*size_pointer).to_owned(), size.into()));
    }
    Some(guess)
}

/// Guesses for a value that names the type of a volume, such as `type: emptyDir`. A claim may also
/// need a size and an access mode beside it, for which such a chart has no defaults.
fn guesses_for_volume_type(
    pointer: &str,
    old: &Value,
    size: &str,
    current_values: &ValuesByPointer<'_>,
) -> Vec<Guess> {
    if !old.as_str().is_some_and(|word| word.eq_ignore_ascii_case("emptyDir")) {
        return Vec::new();
    }

    let parent = pointer::parent(pointer).unwrap_or_default();
    let siblings = [("size", size), ("accessMode", "ReadWriteOnce")];
    let mut missing: Vec<ValueChange> =
        siblings.map(|(key, value)| (pointer::join(parent, key), Value::from(value))).into();
    missing.retain(|(key, _)| current_values.get(key.as_str()).is_none_or(|old| old.is_null()));

    let mut guesses = Vec::new();
    for claim_type in ["persistentVolumeClaim", "pvc"] {
        for count in 0..=missing.len() {
            let mut guess = Guess::single(BEST, pointer, claim_type.into());
            guess.changes.extend_from_slice(&missing[..count]);
            guesses.push(guess);
        }
    }
    guesses
}

fn is_unset_size(pointer: &str, value: &Value) -> bool {
    let is_size = contains_any(last_key(pointer), &["size"]) && !contains_any(pointer, &["limit"]);
    is_size && (value.is_null() || *value == "")
}

/// Returns the word that the edit writes in the place of the word `old`, if it replaces that word.
/// An edit from `appendonly no` to `appendonly yes` gives `yes` for `no`.
fn replacement_word<'e>(edit: &'e Edit, old: &Value) -> Option<&'e str> {
    let Edit::Replace { from, to, .. } = edit else { return None };
    let mut word_pairs = from.split(' ').zip(to.split(' '));
    let (_, new_word) = word_pairs.find(|(from, to)| from != to && *from == as_text(old))?;
    Some(new_word)
}

/// Replaces `from` with `to` where it follows the text `after`. It does so in each line of a text,
/// or in a list of arguments.
fn replace_in_value(value: &Value, after: &str, from: &str, to: &str) -> Value {
    match value {
        Value::String(text) => {
            let lines = text.split_inclusive('\n');
            Value::String(lines.map(|line| replace_in_line(line, after, from, to)).collect())
        }
        Value::Array(items) => {
            let mut new_items = Vec::new();
            let mut previous = &Value::Null;
            for item in items {
                // An option and its value may be two items.
                if as_text(item) == from && as_text(previous).ends_with(after) {
                    new_items.push(with_type_of(item, to));
                } else {
                    new_items.push(replace_in_value(item, after, from, to));
                }
                previous = item;
            }
            Value::Array(new_items)
        }
        _ => value.clone(),
    }
}

fn replace_in_line(line: &str, after: &str, from: &str, to: &str) -> String {
    let Some((start, rest)) = line.split_once(after) else { return line.to_owned() };
    let is_comment = line.trim_start().starts_with('#');
    // `maxmemory` must not match `maxmemory-policy`.
    let is_longer_name = !after.is_empty() && rest.starts_with('-');
    if is_comment || is_longer_name {
        return line.to_owned();
    }
    format!("{start}{after}{}", rest.replacen(from, to, 1))
}

/// Whether the value is a credential or protects Redis in another way.
fn is_protected(pointer: &str) -> bool {
    let key = last_keys(pointer, 2);
    contains_any(key, &SECURITY_WORDS) || mentions(key, CREDENTIALS)
}

/// Returns the pointer itself, then each pointer above it.
fn ancestors(pointer: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(pointer), |pointer| pointer::parent(pointer))
}

/// Returns a string without its quotes, and any other value as JSON.
fn as_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Converts a word to the type of the value that it replaces, if possible.
fn with_type_of(old: &Value, word: &str) -> Value {
    match (old, word.parse::<u64>()) {
        (Value::Bool(_), _) if ["yes", "no"].contains(&word) => (word == "yes").into(),
        (Value::Number(_), Ok(number)) => number.into(),
        _ => word.into(),
    }
}
