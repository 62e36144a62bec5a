//! Finds a value of the user that already says what a repair wants, and that the chart does not
//! pass to Redis.

use crate::repairs::{
    value_keys::{is_named_after, last_key},
    wanted::{Want, split_words},
};
use redis_conformance_manifest::{EffectiveValues, Place, json::every_text};
use serde_json::Value;

/// A value without effect.
pub(super) struct UnusedValue {
    pub(super) pointer: String,
    /// The name of the setting that it holds. Its value may be a password.
    pub(super) setting: String,
    pub(super) place: Option<Place>,
}

/// Returns the first value of the user that holds one of the wanted settings.
pub(super) fn find(values: &EffectiveValues<'_>, wants: &[Want]) -> Option<UnusedValue> {
    for want in wants {
        let Want::Setting { key, value: Some(wanted) } = want else { continue };
        let mut of_user = values.entries.iter().filter(|(_, entry)| entry.is_set_by_user);
        if let Some((pointer, _)) =
            of_user.find(|(pointer, entry)| holds(pointer, &entry.value, &key.name, wanted))
        {
            return Some(UnusedValue {
                pointer: pointer.clone(),
                setting: key.name.clone(),
                place: values.editable_place(pointer),
            });
        }
    }
    None
}

/// Whether a value holds the setting: under its name, as a line of a config file, or as flags.
fn holds(pointer: &str, value: &Value, name: &str, wanted: &str) -> bool {
    if is_named_after(last_key(pointer), name) {
        return match value {
            Value::Bool(is_on) => wanted == if *is_on { "yes" } else { "no" },
            _ => value == wanted || value.as_u64().is_some_and(|it| wanted.parse() == Ok(it)),
        };
    }

    let mut texts = Vec::new();
    every_text(value, &mut texts);
    let lines = texts.into_iter().flat_map(str::lines);
    let words: Vec<String> =
        lines.filter(|line| !line.trim_start().starts_with('#')).flat_map(split_words).collect();
    let setting: Vec<String> = split_words(name).chain(split_words(wanted)).collect();
    words.windows(setting.len()).any(|window| window == setting)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case("/moreConfig", json!("save 60 1\nappendonly yes\n"), true)]
    #[case("/flags", json!(["--appendonly", "yes"]), true)]
    #[case("/config/appendOnly", json!(true), true)]
    #[case("/config/appendonly", json!("no"), false)]
    #[case("/moreConfig", json!("# appendonly yes\nappendonly no"), false)]
    fn a_setting_is_found_in_each_form(
        #[case] pointer: &str,
        #[case] value: Value,
        #[case] expected: bool,
    ) {
        assert_eq!(holds(pointer, &value, "appendonly", "yes"), expected);
    }
}
