//! Invents the values of stand-in Secrets and ConfigMaps. An entry gets the address of the set's
//! own Redis if its name asks for one, and otherwise a random word.
//!
//! An entry is one key of such a Secret or ConfigMap.

use crate::{ManifestSet, ObjectKey, Roles, redis::roles::ServicePort};
use redis_conformance_base::{
    products,
    redact::names::{SecretKind, usual_words},
};
use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
};

/// The source of the random words. Its seed differs from run to run. Within a run, an entry has the
/// same value in every scenario.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// The endings of entries that are mounted as config files or scripts.
const FILE_ENDINGS: &[&str] =
    &[".conf", ".acl", ".cfg", ".ini", ".yaml", ".yml", ".json", ".toml", ".properties", ".sh"];

/// Words that name a use or a role of Redis, so that an address with such a name is that of Redis.
const REDIS_USES: &[&str] =
    &["CACHE", "QUEUE", "BROKER", "CELERY", "SIDEKIQ", "SESSION", "SENTINEL", "MASTER", "PRIMARY"];

/// Returns the random word for an entry of this Secret or ConfigMap.
pub(super) fn random_word(holder: &ObjectKey, entry: &str) -> String {
    let first_half = HASHER.hash_one((holder, entry, 0));
    let second_half = HASHER.hash_one((holder, entry, 1));
    format!("r{first_half:016x}{second_half:016x}")
}

/// The kind of value that an entry must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryMeaning {
    /// `redis://:password@redis:6379`.
    Url,
    /// `redis:6379`.
    Endpoint,
    /// `redis`.
    Host,
    /// `6379`.
    Port,
    /// A config file. It may be empty, but a random word in it would be an error.
    File,
    /// A password, or anything else.
    Word,
}

/// Guesses the kind of an entry's value from its name, and from the name of the variable that gets
/// the value. `variable` is empty for a mounted file.
pub(super) fn guess_meaning(entry: &str, variable: &str) -> EntryMeaning {
    if variable.is_empty() && FILE_ENDINGS.iter().any(|ending| entry.ends_with(ending)) {
        return EntryMeaning::File;
    }

    // In `REDIS_URL`, `URL` gives the form of the address, and `REDIS` says whose address it is.
    let mut form = None;
    let mut other_words = Vec::new();
    for name_word in words(entry).into_iter().chain(words(variable)) {
        let name_word = name_word.to_uppercase();
        match address_form(&name_word) {
            Some(word_form) => form = form.or(Some(word_form)),
            // These only complete the form, as in `CONNECTION_STRING` and `HOST_NAME`.
            None if matches!(name_word.as_str(), "STRING" | "NAME") => {}
            None => other_words.push(name_word),
        }
    }

    // A plain `HOST` is taken for that of Redis, and `DATABASE_HOST` is not.
    // `REDIS_SERVER_PASSWORD` is no address at all.
    let is_for_redis = other_words.is_empty() || other_words.iter().any(|word| means_redis(word));
    match form {
        Some(form) if is_for_redis && !has_credential_word(&other_words) => form,
        _ => EntryMeaning::Word,
    }
}

/// Returns the form of address that an upper-case word of a name stands for, if any.
fn address_form(name_word: &str) -> Option<EntryMeaning> {
    match name_word {
        "URL" | "URI" | "DSN" | "CONNECTION" | "CONNECTIONSTRING" => Some(EntryMeaning::Url),
        "ENDPOINT" | "ADDR" | "ADDRESS" => Some(EntryMeaning::Endpoint),
        "HOST" | "HOSTNAME" | "SERVER" => Some(EntryMeaning::Host),
        "PORT" => Some(EntryMeaning::Port),
        _ => None,
    }
}

fn means_redis(name_word: &str) -> bool {
    products::is_redis(&name_word.to_lowercase()) || REDIS_USES.contains(&name_word)
}

fn has_credential_word(name_words: &[String]) -> bool {
    let mut credentials = usual_words(&[
        SecretKind::Password,
        SecretKind::Secret,
        SecretKind::Token,
        SecretKind::Key,
    ]);
    credentials.extend(["user", "username"]);
    name_words.iter().any(|word| credentials.contains(&word.to_lowercase().as_str()))
}

/// Splits a name into lower-case words. `redis-url`, `REDIS_URL` and `redisUrl` give the same ones.
pub fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_alphanumeric() { letter } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}

/// The Service and the password with which clients reach the Redis of a set.
pub(super) struct StandInAddress {
    service: ServicePort,
    password: Option<String>,
}

impl StandInAddress {
    /// Finds a Redis with a Service. It prefers one in this namespace, and then one that is not a
    /// replica.
    pub(super) fn find(set: &ManifestSet, namespace: &str) -> Option<Self> {
        let redis = Roles::of(set)
            .redis
            .into_iter()
            .filter(|redis| !redis.server.services.is_empty())
            .min_by_key(|redis| {
                let is_in_other_namespace = redis.server.id.workload.namespace != namespace;
                // `false` sorts first.
                (is_in_other_namespace, redis.replicates)
            })?;
        let service = ServicePort::of_clients(&redis.server.services)?.clone();

        let Some(password) = redis.password else { return Some(Self { service, password: None }) };
        // A password that is in no file will be the random word of its stand-in.
        let stand_in = password.source.map(|(holder, entry)| random_word(&holder, &entry));
        Some(Self { service, password: password.value.or(stand_in) })
    }

    /// Formats the address for an entry that is read in this namespace.
    pub(super) fn value(&self, form: EntryMeaning, namespace: &str) -> String {
        let service = &self.service.key;
        let host = if service.namespace == namespace {
            service.name.clone()
        } else {
            format!("{}.{}.svc", service.name, service.namespace)
        };
        let port = self.service.port;

        match form {
            EntryMeaning::Host => host,
            EntryMeaning::Port => port.to_string(),
            EntryMeaning::Url => {
                let scheme = if self.service.tls { "rediss" } else { "redis" };
                let password = match &self.password {
                    Some(password) => format!(":{password}@"),
                    None => String::new(),
                };
                format!("{scheme}://{password}{host}:{port}")
            }
            // Only `Endpoint` occurs here. The other two are no addresses, and the caller handles
            // them.
            EntryMeaning::Endpoint | EntryMeaning::File | EntryMeaning::Word => {
                format!("{host}:{port}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis-url", "", EntryMeaning::Url)]
    #[case("url", "REDIS_URL", EntryMeaning::Url)]
    #[case("connection-string", "", EntryMeaning::Url)]
    #[case("redisHost", "", EntryMeaning::Host)]
    #[case("REDIS_PORT", "REDIS_PORT", EntryMeaning::Port)]
    #[case("endpoint", "CACHE_ENDPOINT", EntryMeaning::Endpoint)]
    #[case("url", "DATABASE_URL", EntryMeaning::Word)]
    #[case("POSTGRES_HOST", "POSTGRES_HOST", EntryMeaning::Word)]
    #[case("REDIS_HOST_PASSWORD", "", EntryMeaning::Word)]
    #[case("password", "REDIS_PASSWORD", EntryMeaning::Word)]
    #[case("redis.conf", "", EntryMeaning::File)]
    fn a_name_shows_what_is_meant(
        #[case] entry: &str,
        #[case] variable: &str,
        #[case] expected: EntryMeaning,
    ) {
        assert_eq!(guess_meaning(entry, variable), expected);
    }

    #[test]
    fn a_word_is_the_same_for_one_entry_only() {
        let of = ObjectKey {
            kind: "Secret".to_owned(),
            namespace: "a".to_owned(),
            name: "b".to_owned(),
        };
        assert_eq!(random_word(&of, "password"), random_word(&of, "password"));
        assert_ne!(random_word(&of, "password"), random_word(&of, "other"));
        assert!(random_word(&of, "password").chars().all(char::is_alphanumeric));
    }
}
