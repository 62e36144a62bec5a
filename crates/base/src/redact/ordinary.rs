//! Handles secrets that are ordinary words, such as `redis` or `6379`.
//!
//! A report without the word `redis` is of no use, and that word alone does not reveal a password.
//! So an ordinary word is redacted only where the text before it marks it as a password: the key
//! under which a Secret holds it, another key for passwords, or an option that takes a password.
//! Every other secret is redacted wherever it appears.

use super::{
    names::{CREDENTIALS, is_listed, usual_words},
    syntax::{ASSIGNS, XML_VALUE, is_misspelt},
    value::has_digits_and_letters,
};
use serde_json::Value;
use std::{
    collections::{BTreeSet, HashSet},
    ops::Range,
};

/// No name of an object or a file is longer.
const LONGEST_NAME: usize = 255;

/// Common weak passwords, and words that reports and manifests use anyway.
pub(super) const COMMON_WORDS: &str = "acknowledged admin always app appendonly auth backup basic broken cache changeme claim \
     client cluster config container data database default deleted demo dev development disabled \
     docker enabled error event example failed failover false file guest holds kept key killed \
     kubernetes local localhost lost master memory minio mymaster mysql node none null pass \
     passed password persistence ping pod port postgres primary prod production queue ready redis \
     replica restart root running save secret sentinel server service slave staging storage test \
     token true user username valkey volume write writes yes";

/// The first folders of usual paths.
const USUAL_ROOT_FOLDERS: &str = "api app bitnami certs conf config data dev etc home mnt opt proc root run \
                     secret secrets srv tls tmp usr var vault";

/// The words that the manifests also use for something other than a secret.
#[derive(Debug, Default)]
pub(super) struct OrdinaryWords {
    /// Every key of the manifests, and the value of every field such as `name`, `secretName` or
    /// `namespace`.
    manifest_words: HashSet<String>,
    /// The names of objects, files and folders that reports print. No part of such a name is
    /// redacted.
    printed_names: HashSet<Vec<u8>>,
    /// The images of the manifests. Redacting a part of a well-known image name would reveal the
    /// secret.
    images: BTreeSet<String>,
    /// The keys of Secrets, and other names that hold a password.
    password_keys: BTreeSet<String>,
}

impl OrdinaryWords {
    /// Learns the words that an object uses as keys and names.
    pub(super) fn learn(&mut self, object: &Value) {
        let mut words = Vec::new();
        collect_words_and_images(object, &mut words, &mut self.images);
        words.retain(|word| !self.manifest_words.contains(*word));
        self.manifest_words.extend(words.iter().map(|word| (*word).to_owned()));

        if object["kind"] == "Secret" {
            for field in ["data", "stringData"] {
                if let Some(entries) = object[field].as_object() {
                    self.password_keys.extend(entries.keys().cloned());
                }
            }
        }
    }

    /// Learns the name of an object, a file or a folder. Returns whether it is new.
    pub(super) fn learn_name(&mut self, name: &str) -> bool {
        !self.printed_names.contains(name.as_bytes()) && self.printed_names.insert(name.into())
    }

    /// Whether a span is a part of a longer known name, as `shop` is of `shop-web` and `shop.yaml`.
    /// The text may go on after the known name, as in the pod name `shop-web-0`.
    pub(super) fn is_within_name(&self, text: &[u8], span: &Range<usize>) -> bool {
        // Widen the span in both directions, over the characters that a name can have.
        let word_start = span.start - name_length(text[..span.start].iter().rev());
        let word_end = span.end + name_length(text[span.end..].iter());

        (span.end..=word_end).any(|name_end| {
            let name = &text[word_start..name_end];
            name.len() > span.len() && self.printed_names.contains(name)
        })
    }

    /// Learns a name that holds a password.
    pub(super) fn learn_password_key(&mut self, name: String) {
        if !name.is_empty() {
            self.password_keys.insert(name);
        }
    }

    /// Copies a judgement from `other`: each of `secrets` that is ordinary there becomes ordinary
    /// here.
    pub(super) fn learn_from<'s>(
        &mut self,
        other: &Self,
        secrets: impl Iterator<Item = &'s Vec<u8>>,
    ) {
        for word in secrets.filter(|secret| other.is_ordinary(secret)) {
            self.manifest_words.insert(String::from_utf8_lossy(word).into_owned());
        }
    }

    /// Whether a secret counts as ordinary: a common word, a word of the manifests, a usual path, a
    /// small number, or a very short text.
    pub(super) fn is_ordinary(&self, secret: &[u8]) -> bool {
        let Ok(word) = std::str::from_utf8(secret) else { return false };
        self.is_word_of_reports(word)
            || self.manifest_words.contains(word)
            || self.images.iter().any(|image| image.contains(word))
    }

    /// Whether a word is ordinary, not counting what the fields of the manifests hold.
    pub(super) fn is_word_of_reports(&self, word: &str) -> bool {
        let is_too_short = word.len() < 3;
        let is_small_number = word.len() < 6 && word.bytes().all(|byte| byte.is_ascii_digit());
        if is_too_short || is_small_number {
            return true;
        }
        is_listed(COMMON_WORDS, &word.to_ascii_lowercase())
            || is_usual_path(word)
            || self.printed_names.contains(word.as_bytes())
    }

    /// Returns a pattern that matches `words` only where they are passwords: after a key, after an
    /// option or in a URL. `words` are alternatives (`a|b`). Each capture group holds the word.
    pub(super) fn pattern_as_passwords(&self, words: &str) -> String {
        // The name of a password: a learnt key, or any name that ends in a word such as `password`
        // or `token`.
        let learnt_keys: String =
            self.password_keys.iter().map(|key| format!("{}|", regex::escape(key))).collect();
        let name = format!(
            r"\b{{start-half}}(?:{learnt_keys}[-\w.]*(?:{}))",
            usual_words(CREDENTIALS).join("|")
        );
        // Such a name with the syntax that leads to its value: `password: `, `"password":"`,
        // `<password>`, `password = "`, `s/PASSWORD/`, `("password", "` or `ENV PASSWORD `.
        let key = format!(
            r#"{name}(?:[\\"'\[\]]*(?:,?\s+"?value"?)?[ \t]*(?::-|[:=>])[ \t]*[\\"'>]*|(?:{ASSIGNS}|\(|["'] value=)["'`]|{XML_VALUE})(?:<!\[CDATA\[)?|\bs/{name}/|\(["']{name}["'], *["']|ENV {name} +"#
        );

        // Arguments may stand in a list, each in quotes or on a line of its own.
        let gap = r#"[\\"',=\s-]+"#;
        // The misspelt directives that the manifests have, such as `requirepas`.
        let misspelt: String = self
            .password_keys
            .iter()
            .filter(|key| is_misspelt(key))
            .flat_map(|key| [regex::escape(key), "|".into()])
            .collect();
        // A directive, option or command that takes a password: `requirepass`, `AUTH`,
        // `redis-cli -a`. The last five alternatives are `>` in an ACL rule, `mysql -p`,
        // `curl -u user:`, `default "` in a template, and `:port:database:` in an address.
        let option = format!(
            r#"(?:{misspelt}requirepass|masterauth|primaryauth|auth-pass{gap}[-\w.]+|\bauth(?:{gap}default)?|-pass|--[-\w.]*password|(?:^|[^-\w])-a|PRIVATE KEY){gap}|(?:^|[\s"'])>|\s-p|\s-u \w+:|[{{|(=-] *default \\?"|:\d+:\d+:"#
        );

        // The word follows a key or an option, or stands before the `@` of a URL.
        format!(r"(?i)(?:{key}|{option})({words})\b{{end-half}}|(?::|://)({words})@")
    }
}

/// Counts the leading bytes that can be a part of a name.
fn name_length<'t>(bytes: impl Iterator<Item = &'t u8>) -> usize {
    bytes
        .take(LONGEST_NAME)
        .take_while(|&byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte))
        .count()
}

/// Whether the word is a path such as `/data` or `/etc/redis`. One with digits may be a generated
/// password.
fn is_usual_path(word: &str) -> bool {
    let Some(path) = word.strip_prefix('/') else { return false };
    path.split('/').next().is_some_and(|root| is_listed(USUAL_ROOT_FOLDERS, root))
        && !has_digits_and_letters(word)
}

/// Collects the keys and names below a value in `words`, and its images in `images`.
fn collect_words_and_images<'v>(
    value: &'v Value,
    words: &mut Vec<&'v str>,
    images: &mut BTreeSet<String>,
) {
    match value {
        Value::Array(items) => {
            for item in items {
                collect_words_and_images(item, words, images);
            }
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                words.push(key);
                match value.as_str() {
                    Some(name) if is_name_field(key) => words.push(name),
                    Some(image) if key == "image" => {
                        images.insert(image.to_owned());
                    }
                    _ => collect_words_and_images(value, words, images),
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Whether the key is `namespace`, or ends in `name` as `secretName` does.
fn is_name_field(key: &str) -> bool {
    let ending = key.as_bytes().last_chunk::<4>();
    ending.is_some_and(|ending| ending.eq_ignore_ascii_case(b"name")) || key == "namespace"
}

#[cfg(test)]
mod tests {
    use crate::redact::{REDACTED, Redactor};
    use rstest::rstest;
    use serde_json::json;

    fn redactor() -> Redactor {
        let redactor = Redactor::default();
        redactor.object(&json!({"kind": "Deployment", "metadata": {"name": "shop-queue"}}));
        let values =
            json!({"password": "redis", "REDIS_PORT": "6379", "tls": "true", "pin": "shop-queue"});
        redactor
            .object(&json!({"kind": "Secret", "metadata": {"name": "x"}, "stringData": values}));
        redactor
    }

    #[rstest]
    #[case("requirepass redis")]
    #[case("redis-server --requirepass redis")]
    #[case("redis-cli -a redis ping")]
    #[case("AUTH default redis")]
    #[case("sentinel auth-pass mymaster redis")]
    #[case("user default on >redis ~* +@all")]
    #[case("QUEUE_PASSWORD=redis")]
    #[case("{\"password\":\"redis\"}")]
    #[case("{\\\"password\\\":\\\"redis\\\"}")]
    #[case("password: redis")]
    #[case("- --requirepass\n- redis")]
    #[case("[\"--requirepass\", \"redis\"]")]
    #[case("REDIS_PORT=6379")]
    #[case("tls: \"true\"")]
    #[case("pin: shop-queue")]
    #[case("data: cmVkaXM=")]
    fn an_ordinary_word_is_taken_out_where_it_is_a_password(#[case] text: &str) {
        let clean = redactor().text(text);
        assert_eq!(clean.matches(REDACTED).count(), 1, "{clean}");
        let gone = ["redis", "6379", "true", "shop-queue"]
            .map(|word| clean.matches(word).count())
            .iter()
            .sum::<usize>();
        let before = ["redis", "6379", "true", "shop-queue"]
            .map(|word| text.matches(word).count())
            .iter()
            .sum::<usize>();
        assert!(gone + 1 == before || text.contains("cmVkaXM"), "{clean}");
    }

    #[rstest]
    #[case("redis.yaml:4: redis does not start: redis:7-alpine listens on port 6379")]
    #[case("name: redis\nimage: redis:7\nports: [{containerPort: 6379}]\nreadOnly: true")]
    #[case("Deployment shop/shop-queue, container redis: \"redis\" is ready")]
    #[case("secretName: redis")]
    fn an_ordinary_word_stays_where_it_is_a_word(#[case] text: &str) {
        assert_eq!(redactor().text(text), text);
    }

    #[test]
    fn in_json_the_key_or_the_argument_before_says_what_a_word_is() {
        let object = json!({
            "name": "redis", "args": ["--requirepass", "redis", "--dir", "redis"],
            "env": [{"name": "REDIS_PASSWORD", "value": "redis"}, {"name": "HOST", "value": "redis"}],
        });
        let clean = json!({
            "name": "redis", "args": ["--requirepass", REDACTED, "--dir", "redis"],
            "env": [{"name": "REDIS_PASSWORD", "value": REDACTED}, {"name": "HOST", "value": "redis"}],
        });
        assert_eq!(redactor().json(object), clean);
    }

    #[test]
    fn a_password_that_is_part_of_an_image_leaves_no_hole_in_it() {
        let redactor = Redactor::default();
        redactor.object(&json!({"image": "ghcr.io/getorchard/web:1", "DB_PASSWORD": "orchard"}));
        assert_eq!(
            redactor.text("ghcr.io/getorchard/web:1 DB_PASSWORD=orchard"),
            "ghcr.io/getorchard/web:1 DB_PASSWORD=[redacted]"
        );
    }

    #[test]
    fn a_secret_that_begins_with_an_ordinary_word_leaves_nothing_behind() {
        let redactor = redactor();
        redactor.secret(b"redis-hunter22");
        assert_eq!(redactor.text("password: redis-hunter22"), "password: [redacted]");
    }
}
