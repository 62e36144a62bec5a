//! Keeps the secrets among the values of `--set` out of every output. A key may have any name: only
//! the chart shows what its value is.

use super::values::Set;
use crate::{
    base::redact::{REDACTED, Redactor, is_switch, looks_random, names},
    manifest::Object,
};
use std::sync::{Arc, OnceLock};

/// The secrets of all charts that were rendered with values of the command line. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct GivenSecrets(Arc<OnceLock<Redactor>>);

impl GivenSecrets {
    /// Learns which values of the command line a chart uses as secrets.
    pub(super) fn learn(&self, set: &[Set], rendered: &[Object]) {
        if set.iter().any(|set| set.place.is_none()) {
            let redactor = self.0.get_or_init(Redactor::default);
            redactor.objects(rendered.iter().map(|object| &object.json));
            set.iter().for_each(|set| set.teach_secrets(redactor));
        }
    }

    /// An argument of `--set` without its secrets. Until a chart is rendered, any value except a
    /// switch may be one.
    pub(crate) fn redacted(&self, argument: &str) -> String {
        Set::of_argument(argument)
            .iter()
            .map(|set| set.redacted(self.0.get()))
            .collect::<Vec<_>>()
            .join(",")
    }
}

/// The parts between the commas that are not escaped.
fn parts(text: &str) -> impl Iterator<Item = &str> {
    let mut is_escaped = false;
    text.split(move |letter: char| {
        let is_separator = letter == ',' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_separator
    })
}

impl Set {
    /// One for each key of an argument of `--set`.
    pub(super) fn of_argument(argument: &str) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for part in parts(argument) {
            let is_in_list = all
                .last()
                .is_some_and(|last| last.pair().1.starts_with('{') && !last.pair().1.contains('}'));
            // Helm refuses a part without `=`. It may be the rest of a password.
            match all.last_mut().filter(|_| is_in_list || !part.is_empty() && !part.contains('=')) {
                Some(last) => last.text.extend([",", part]),
                None => all.push(Self { text: part.into(), is_string: false, place: None }),
            }
        }
        all
    }

    /// Its value, or the items of its list, as Helm reads them. Switches are left out.
    fn items(&self) -> impl Iterator<Item = String> {
        let value = self.pair().1;
        let items =
            parts(value.strip_prefix('{').and_then(|list| list.strip_suffix('}')).unwrap_or(value));
        let unescaped = items.map(|item| {
            item.split(r"\\").map(|run| run.replace('\\', "")).collect::<Vec<_>>().join(r"\")
        });
        unescaped.filter(|item| !item.is_empty() && !is_switch(item))
    }

    /// Makes the value known to a redactor if its key or its look says that it is a secret.
    pub(super) fn teach_secrets(&self, redactor: &Redactor) {
        let key = self.pair().0;
        let field = key.rsplit('.').next().unwrap_or_default();
        // Tags and digests look random too.
        let may_be_secret = self.place.is_none()
            && !names::describes(field)
            && !key.to_lowercase().contains("image");
        let secrets = self.items().filter(|item| {
            names::holds(field, names::CREDENTIALS) || may_be_secret && looks_random(item)
        });
        secrets.for_each(|secret| redactor.secret(secret.as_bytes()));
    }

    fn redacted(&self, rendered: Option<&Redactor>) -> String {
        let key = self.pair().0;
        let is_named = key.split('.').fold(false, |is_within, field| names::may_hold(field, is_within))
            || key.rsplit('.').next().is_some_and(names::resembles)
            // The name of this variable is in another pair.
            || key.ends_with("].value");
        let is_secret = |item: String| {
            is_named
                || rendered
                    .is_none_or(|redactor| redactor.finds(&item) || redactor.finds(&self.text))
        };
        if self.items().any(is_secret) { format!("{key}={REDACTED}") } else { self.text.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn redacted(argument: &str, rendered: Option<&Redactor>) -> String {
        let all = Set::of_argument(argument);
        rendered
            .into_iter()
            .for_each(|redactor| all.iter().for_each(|set| set.teach_secrets(redactor)));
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
            redacted(&argument.replace('§', secret), Some(&Redactor::of([&rendered]))),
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
