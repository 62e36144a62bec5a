//! The names of Redis and of the products that can take its place. No other module lists them.

/// Redis and its forks. They share its settings, and name their programs alike: `valkey-server`,
/// `keydb-cli`.
pub const REDIS_AND_FORKS: [&str; 4] = ["redis", "valkey", "keydb", "redict"];
/// Servers that speak the protocol of Redis and are configured differently.
const OTHER_SERVERS: [&str; 4] = ["dragonfly", "garnet", "kvrocks", "pikiwidb"];
/// The URL schemes of client libraries. With an `s` at the end they mean TLS.
pub const SCHEMES: [&str; 2] = ["redis", "valkey"];
/// Words that contain a name by chance. Every schema of a pod has the field `azureDisk`.
const LOOKALIKES: [&str; 3] = ["azuredisk", "predict", "redistribut"];
/// Words that may stand beside `redis` in the name of a server. The empty word is included because
/// a name is split at every character that is not a letter, so `redis-1` gives `redis` and two
/// empty words.
const SERVER_ROLES: [&str; 13] = [
    "", "master", "primary", "replica", "slave", "sentinel", "server", "node", "cache", "db",
    "store", "queue", "cluster",
];

/// Whether a lower-case word is the name of Redis or of a fork.
pub fn is_redis(word: &str) -> bool {
    REDIS_AND_FORKS.contains(&word)
}

/// Whether a lower-case word is the name of a compatible server that is not a fork of Redis.
pub fn is_other_server(word: &str) -> bool {
    OTHER_SERVERS.contains(&word)
}

/// Whether a lower-case word is the name of any server that a client of Redis can use.
pub fn is_any_server(word: &str) -> bool {
    is_redis(word) || is_other_server(word)
}

/// Whether a name suggests a Redis server, as `redis` and `valkey-primary-1` do, but not
/// `redis-backup`.
pub fn is_server_name(name: &str) -> bool {
    let name = name.to_lowercase();
    let words = name.split(|character: char| !character.is_ascii_alphabetic());
    let (product_words, other_words): (Vec<&str>, Vec<&str>) =
        words.partition(|word| is_redis(word));
    !product_words.is_empty() && other_words.iter().all(|word| SERVER_ROLES.contains(word))
}

pub fn starts_with_any_server(word: &str) -> bool {
    REDIS_AND_FORKS.iter().chain(&OTHER_SERVERS).any(|name| word.starts_with(name))
}

/// Whether a text contains the name of Redis or of a fork, in any case.
pub fn mentions_redis(text: &str) -> bool {
    mentions(text, REDIS_AND_FORKS.iter())
}

pub fn mentions_any_server(text: &str) -> bool {
    mentions(text, REDIS_AND_FORKS.iter().chain(&OTHER_SERVERS))
}

fn mentions<'a>(text: &str, mut names: impl Iterator<Item = &'a &'a str>) -> bool {
    let text = text.to_ascii_lowercase();
    names.any(|name| contains_name(&text, name))
}

fn contains_name(text: &str, name: &str) -> bool {
    text.contains(name) && text.match_indices(name).any(|(at, _)| !is_in_lookalike(text, name, at))
}

/// Whether the name at `offset` of the text is a part of one of [`LOOKALIKES`].
fn is_in_lookalike(text: &str, name: &str, offset: usize) -> bool {
    for lookalike in LOOKALIKES {
        let Some(start) = lookalike.find(name) else { continue };
        let (before, rest) = lookalike.split_at(start);
        if text[..offset].ends_with(before) && text[offset..].starts_with(rest) {
            return true;
        }
    }
    false
}

/// Whether a name is that of Redis or of a fork with this suffix, as `valkey-server` is with
/// `-server`.
pub fn is_redis_with_suffix(name: &str, suffix: &str) -> bool {
    name.strip_suffix(suffix).is_some_and(is_redis)
}

/// Whether a text contains the name of Redis or of a fork, followed by this suffix.
pub fn mentions_redis_with_suffix(text: &str, suffix: &str) -> bool {
    text.match_indices(suffix)
        .any(|(at, _)| REDIS_AND_FORKS.iter().any(|name| text[..at].ends_with(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("azureDisk", false)]
    #[case("Redistribution", false)]
    #[case("model-prediction", false)]
    #[case("dragonfly", false)]
    #[case("redisKey", true)]
    #[case("azureDisk: myredis", true)]
    #[case("VALKEY_URL", true)]
    #[case("predictor uses redict", true)]
    fn a_word_that_only_contains_the_name_is_no_mention(
        #[case] text: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(mentions_redis(text), expected);
    }

    #[rstest]
    fn every_fork_has_the_programs_of_redis(
        #[values("redis", "valkey", "keydb", "redict")] fork: &str,
    ) {
        assert!(
            is_redis_with_suffix(&format!("{fork}-server"), "-server")
                && !is_redis_with_suffix(&format!("{fork}-cli"), "-server")
        );
        assert!(mentions_redis_with_suffix(&format!("api-cli && /bin/{fork}-cli ping"), "-cli"));
        assert!(!mentions_redis_with_suffix(&format!("api-cli {fork}"), "-cli"));
    }

    #[rstest]
    fn another_server_is_no_fork(
        #[values("dragonfly", "garnet", "kvrocks", "pikiwidb")] name: &str,
    ) {
        assert!(
            is_any_server(name) && mentions_any_server(&name.to_uppercase()) && !is_redis(name)
        );
    }
}
