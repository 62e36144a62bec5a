//! What stands in an entry that no file holds: the address of the set's own Redis where its name
//! asks for one, else a random word.

use crate::{
    base::{
        products,
        redact::names::{Kind, usual_words},
    },
    manifest::{ManifestSet, ObjectKey, Roles, redis::roles::ServicePort},
};
use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
};

/// Differs from run to run; within one, the same entry has the same value in each scenario.
static RUN: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// A random word for an entry.
pub(super) fn word(of: &ObjectKey, entry: &str) -> String {
    format!("r{:016x}{:016x}", RUN.hash_one((of, entry, 0)), RUN.hash_one((of, entry, 1)))
}

/// What an entry is to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// `redis://:password@redis:6379`.
    Url,
    /// `redis:6379`.
    Endpoint,
    /// `redis`.
    Host,
    /// `6379`.
    Port,
    /// A file of settings, which may be empty; a word in it would be an error.
    File,
    /// A password, or anything else.
    Word,
}

/// Other systems whose addresses are those of a Redis.
const OURS: &[&str] =
    &["CACHE", "QUEUE", "BROKER", "CELERY", "SIDEKIQ", "SESSION", "SENTINEL", "MASTER", "PRIMARY"];

/// What an entry means, by its own name and that of the variable that it goes into.
pub(super) fn meaning(entry: &str, variable: &str) -> Meaning {
    let files =
        [".conf", ".acl", ".cfg", ".ini", ".yaml", ".yml", ".json", ".toml", ".properties", ".sh"];
    if variable.is_empty() && files.iter().any(|end| entry.ends_with(end)) {
        return Meaning::File;
    }
    let (mut found, mut others) = (Meaning::Word, Vec::new());
    for word in words(entry).into_iter().chain(words(variable)).map(|word| word.to_uppercase()) {
        let meaning = match word.as_str() {
            "URL" | "URI" | "DSN" | "CONNECTION" | "CONNECTIONSTRING" => Meaning::Url,
            "ENDPOINT" | "ADDR" | "ADDRESS" => Meaning::Endpoint,
            "HOST" | "HOSTNAME" | "SERVER" => Meaning::Host,
            "PORT" => Meaning::Port,
            "STRING" | "NAME" => continue,
            _ => {
                others.push(word);
                continue;
            }
        };
        if found == Meaning::Word {
            found = meaning;
        }
    }
    let is_ours = others.is_empty()
        || others
            .iter()
            .any(|word| products::is_redis(&word.to_lowercase()) || OURS.contains(&word.as_str()));
    let of_logins = [
        usual_words(&[Kind::Password, Kind::Secret, Kind::Token, Kind::Key]),
        vec!["user", "username"],
    ]
    .concat();
    let is_secret = others.iter().any(|word| of_logins.contains(&word.to_lowercase().as_str()));
    if is_ours && !is_secret { found } else { Meaning::Word }
}

/// The words of a name, in lower case: `redis-url`, `REDIS_URL` and `redisUrl` have the same.
pub(crate) fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_alphanumeric() { letter } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}

/// Where clients find the Redis of a set.
pub(super) struct Address {
    service: ServicePort,
    password: Option<String>,
}

impl Address {
    /// That of a Redis in this namespace, else of any; one that follows no other comes first.
    pub(super) fn of(set: &ManifestSet, namespace: &str) -> Option<Self> {
        let mut found: Vec<_> = Roles::of(set)
            .redis
            .into_iter()
            .filter(|redis| !redis.server.services.is_empty())
            .collect();
        found.sort_by_key(|redis| {
            (redis.server.id.workload.namespace != namespace, redis.replicates)
        });
        let redis = found.into_iter().next()?;
        let service = ServicePort::of_clients(&redis.server.services)?.clone();
        let password = redis.password.and_then(|password| {
            password.value.or_else(|| password.source.map(|(of, entry)| word(&of, &entry)))
        });
        Some(Self { service, password })
    }

    /// The value of an entry that is read in this namespace.
    pub(super) fn value(&self, meaning: Meaning, namespace: &str) -> String {
        let of = &self.service.key;
        let host = if of.namespace == namespace {
            of.name.clone()
        } else {
            format!("{}.{}.svc", of.name, of.namespace)
        };
        let port = self.service.port;
        match meaning {
            Meaning::Host => host,
            Meaning::Port => port.to_string(),
            Meaning::Url => {
                let scheme = if self.service.tls { "rediss" } else { "redis" };
                let password = self
                    .password
                    .as_ref()
                    .map(|password| format!(":{password}@"))
                    .unwrap_or_default();
                format!("{scheme}://{password}{host}:{port}")
            }
            Meaning::Endpoint | Meaning::File | Meaning::Word => format!("{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis-url", "", Meaning::Url)]
    #[case("url", "REDIS_URL", Meaning::Url)]
    #[case("connection-string", "", Meaning::Url)]
    #[case("redisHost", "", Meaning::Host)]
    #[case("REDIS_PORT", "REDIS_PORT", Meaning::Port)]
    #[case("endpoint", "CACHE_ENDPOINT", Meaning::Endpoint)]
    #[case("url", "DATABASE_URL", Meaning::Word)]
    #[case("POSTGRES_HOST", "POSTGRES_HOST", Meaning::Word)]
    #[case("REDIS_HOST_PASSWORD", "", Meaning::Word)]
    #[case("password", "REDIS_PASSWORD", Meaning::Word)]
    #[case("redis.conf", "", Meaning::File)]
    fn a_name_shows_what_is_meant(
        #[case] entry: &str,
        #[case] variable: &str,
        #[case] expected: Meaning,
    ) {
        assert_eq!(meaning(entry, variable), expected);
    }

    #[test]
    fn a_word_is_the_same_for_one_entry_only() {
        let of = ObjectKey {
            kind: "Secret".to_owned(),
            namespace: "a".to_owned(),
            name: "b".to_owned(),
        };
        assert_eq!(word(&of, "password"), word(&of, "password"));
        assert_ne!(word(&of, "password"), word(&of, "other"));
        assert!(word(&of, "password").chars().all(char::is_alphanumeric));
    }
}
