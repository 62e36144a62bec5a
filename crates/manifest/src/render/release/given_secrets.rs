//! Keeps the secrets among the values of Helm's `--set` out of every output.
//!
//! A key may have any name, so only the rendered chart shows whether its value is a secret. A
//! switch is a value that only turns something on or off; it is never a secret.

use super::values::SetValue;
use crate::Object;
use redis_conformance_base::redact::{REDACTED, Redactor, is_switch, looks_random, names};
use std::sync::{Arc, OnceLock};

/// The secrets of all charts that were rendered with values from the command line. Clones share the
/// same secrets.
#[derive(Clone, Debug, Default)]
pub struct GivenSecrets(Arc<OnceLock<Redactor>>);

impl GivenSecrets {
    /// Records which values from the command line a chart uses as secrets.
    pub(super) fn record_secrets(&self, set_values: &[SetValue], rendered: &[Object]) {
        if !set_values.iter().any(SetValue::is_from_command_line) {
            return;
        }

        let redactor = self.0.get_or_init(Redactor::default);
        redactor.objects(rendered.iter().map(|object| &object.json));
        for set_value in set_values {
            set_value.register_secrets(redactor);
        }
    }

    /// Returns an argument of `--set` without its secrets. Until a chart is rendered, every value
    /// except a switch counts as a secret.
    pub fn redacted(&self, argument: &str) -> String {
        let pairs: Vec<String> = SetValue::parse_argument(argument)
            .iter()
            .map(|set_value| set_value.redacted(self.0.get()))
            .collect();
        pairs.join(",")
    }
}

impl SetValue {
    /// Splits an argument of `--set`, such as `a=1,b={2,3}`, into its `key=value` pairs.
    pub(super) fn parse_argument(argument: &str) -> Vec<Self> {
        let mut pairs: Vec<Self> = Vec::new();
        for part in split_at_unescaped_commas(argument) {
            match pairs.last_mut() {
                Some(last) if last.is_continued_by(part) => last.text.extend([",", part]),
                _ => pairs.push(Self { text: part.into(), is_string: false, place: None }),
            }
        }
        pairs
    }

    /// Whether the text after the next comma still belongs to this value.
    fn is_continued_by(&self, part: &str) -> bool {
        let (_, value) = self.key_and_value();
        let is_open_list = value.starts_with('{') && !value.contains('}');
        // Helm refuses a part without `=`. It may be the rest of a password.
        let lacks_key = !part.is_empty() && !part.contains('=');
        is_open_list || lacks_key
    }

    fn is_from_command_line(&self) -> bool {
        self.place.is_none()
    }

    /// Returns the value, or the items of a list, as Helm reads them. Switches are left out.
    fn items(&self) -> impl Iterator<Item = String> {
        let (_, value) = self.key_and_value();
        let list = value.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
        split_at_unescaped_commas(list.unwrap_or(value))
            .map(unescape)
            .filter(|item| !item.is_empty() && !is_switch(item))
    }

    /// Registers the value with a redactor if its key names a credential or if it looks random.
    pub(super) fn register_secrets(&self, redactor: &Redactor) {
        let (key, _) = self.key_and_value();
        let field = key.rsplit('.').next().unwrap_or_default();
        let is_credential = names::names_secret_of_kind(field, names::CREDENTIALS);
        // Tags and digests look random too.
        let is_about_image = key.to_lowercase().contains("image");
        let may_be_secret =
            self.is_from_command_line() && !names::has_descriptive_suffix(field) && !is_about_image;

        for item in self.items() {
            if is_credential || (may_be_secret && looks_random(&item)) {
                redactor.secret(item.as_bytes());
            }
        }
    }

    /// Returns `key=value`, with the value hidden if it may be a secret. `chart_secrets` is `None`
    /// until a chart is rendered.
    fn redacted(&self, chart_secrets: Option<&Redactor>) -> String {
        let (key, _) = self.key_and_value();
        let has_secret_key = key_suggests_secret(key);
        let has_secret =
            self.items().any(|item| has_secret_key || self.may_be_among(chart_secrets, &item));
        if has_secret { format!("{key}={REDACTED}") } else { self.text.clone() }
    }

    /// Whether an item of this value may be one of the secrets of the rendered charts.
    fn may_be_among(&self, chart_secrets: Option<&Redactor>, item: &str) -> bool {
        chart_secrets.is_none_or(|redactor| {
            redactor.contains_secret(item) || redactor.contains_secret(&self.text)
        })
    }
}

fn key_suggests_secret(key: &str) -> bool {
    let mut path_may_hold_secret = false;
    for field in key.split('.') {
        path_may_hold_secret = names::may_hold_secret(field, path_may_hold_secret);
    }
    // A key such as `env[0].value` may hold anything: the variable's name is in another pair.
    let is_variable_value = key.ends_with("].value");

    path_may_hold_secret
        || key.rsplit('.').next().is_some_and(names::resembles_secret_name)
        || is_variable_value
}

fn split_at_unescaped_commas(text: &str) -> impl Iterator<Item = &str> {
    let mut is_escaped = false;
    text.split(move |letter: char| {
        let is_separator = letter == ',' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_separator
    })
}

/// Removes the backslashes that escape a character. Two backslashes become one.
fn unescape(item: &str) -> String {
    let parts: Vec<String> = item.split(r"\\").map(|part| part.replace('\\', "")).collect();
    parts.join(r"\")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn redacted(argument: &str, rendered: Option<&Redactor>) -> String {
        let all = SetValue::parse_argument(argument);
        rendered
            .into_iter()
            .for_each(|redactor| all.iter().for_each(|set| set.register_secrets(redactor)));
        all.iter().map(|set| set.redacted(rendered)).collect::<Vec<_>>().join(",")
    }

    #[rstest]
    #[case::by_name("auth=§", "letmein")]
    #[case::below_a_name("secrets.redis=§", "letmein")]
    #[case::a_number("redis.pw=§", "4711")]
    #[case::like_a_variable("auth=§", "$LETMEIN")]
    #[case::by_use("login=§", "opensesame")]
    #[case::an_ordinary_word_by_use("login=§", "changeme")]
    #[case::by_look("pin=§", "k3Jd9xQw")]
    #[case::in_a_url("broker=§", "redis://:letmein@jobs")]
    #[case::among_pairs("replicas=3,auth=§,mode=standalone", "letmein")]
    #[case::after_a_list("flags={a,b=c},auth=§,mode=standalone", "letmein")]
    #[case::in_a_list("flags=§,mode=standalone", "{--requirepass,letmein}")]
    #[case::with_an_index("users[0].password=§,users[0].name=shop", "letmein")]
    #[case::escaped("login=§,mode=standalone", r"open\,sesame=1")]
    #[case::not_escaped("auth=§,mode=standalone", "let,mein")]
    #[case::by_a_part_of_its_name(
        "passhash=§,keystore=§,tokenvalue=§,existingPassword=§",
        "letmein"
    )]
    #[case::of_a_variable("env[0].name=DB_PASSWORD,env[0].value=§", "letmein")]
    #[case::switches("auth.enabled=true,auth.usePassword=false,auth.password=", "")]
    #[case::names(
        "existingSecret=shop-auth,auth.user=shop,nameOverride=cache01,valkey.mode=standalone",
        ""
    )]
    #[case::tags_and_sizes("image.tag=0123456789abcdef0123,maxmemory=1048576Kb", "")]
    fn only_the_secrets_of_an_argument_are_hidden(#[case] argument: &str, #[case] secret: &str) {
        let rendered = json!({"args": ["--requirepass", "opensesame", "--masterauth", "changeme"], "password": "open,sesame=1"});
        assert_eq!(
            redacted(&argument.replace('§', secret), Some(&Redactor::from_objects([&rendered]))),
            argument.replace('§', REDACTED)
        );
    }

    #[test]
    fn without_a_rendered_chart_only_switches_are_shown() {
        assert_eq!(
            redacted("login=opensesame,redis.enabled=true", None),
            "login=[redacted],redis.enabled=true"
        );
    }
}
