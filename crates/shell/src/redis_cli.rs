//! Reads a call of `redis-cli`, and says whether requests to Redis delete keys.

use crate::file_name;
use redis_conformance_base::products;

const OPTIONS_WITH_VALUE: &str = "-D -X -a -d -h -i -n -p -r -s -t -u --cacert --cacertdir --cert \
                                  --count --eval --functions-rdb --key --pass --pattern \
                                  --pipe-timeout --rdb --sni --tls-ciphers --user";

/// A call of `redis-cli`, or of the client of a fork.
pub struct RedisCliCall<'w> {
    /// Each option, with its value if it takes one.
    options: Vec<(&'w str, Option<&'w str>)>,
    /// The Redis command with its arguments, or the operands of `--cluster`.
    pub request: &'w [String],
}

impl<'w> RedisCliCall<'w> {
    /// Finds the call in the words of a command. Another program may come before it, as in
    /// `xargs redis-cli del`. A variable such as `$CLI` counts as `redis-cli` too.
    pub fn find(words: &'w [String]) -> Option<Self> {
        let is_in_variable =
            |word: &String| word.starts_with('$') && word.to_lowercase().contains("cli");
        let is_client = |word: &String| products::is_redis_with_suffix(file_name(word), "-cli");
        let program =
            if is_in_variable(words.first()?) { 0 } else { words.iter().position(is_client)? };
        Some(Self::from_arguments(&words[program + 1..]))
    }

    fn from_arguments(mut rest: &'w [String]) -> Self {
        let mut options = Vec::new();
        // An unresolved word before the request, such as `$TLS_FLAGS`, is taken for options.
        while let [option, tail @ ..] = rest
            && (option.starts_with('-') || (option.starts_with('$') && !tail.is_empty()))
        {
            let takes_value = OPTIONS_WITH_VALUE.split(' ').any(|name| name == option);
            let value = tail.first().filter(|_| takes_value);
            options.push((option.as_str(), value.map(String::as_str)));
            rest = &tail[usize::from(value.is_some())..];
        }
        Self { options, request: rest }
    }

    pub fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|(option, _)| *option == name)
    }

    /// Returns the value of the last option with one of these names.
    pub fn option(&self, names: &[&str]) -> Option<&'w str> {
        let (_, value) = self.options.iter().rfind(|(option, _)| names.contains(option))?;
        Some(value.unwrap_or_default())
    }

    /// Returns the host name or the URL that the call connects to.
    pub fn host(&self) -> Option<&'w str> {
        self.option(&["-h", "-u"])
    }

    pub fn password(&self) -> Option<&'w str> {
        self.option(&["-a", "--pass"])
    }
}

/// The keys that requests to Redis delete. The greater value includes the smaller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyDeletion {
    /// The keys that a request names, once they expire.
    Later,
    /// The keys that a request names.
    Named,
    /// All keys of a database.
    All,
}

impl KeyDeletion {
    /// Returns what the lines of a text delete. They may be calls of `redis-cli`, its input, or a
    /// script for `EVAL`.
    pub fn in_requests(text: &str) -> Option<Self> {
        // The rules of an ACL name commands too, and run none.
        let lines = text.lines().filter(|line| !has_words(line, "acl setuser"));
        lines.filter_map(Self::in_line).max()
    }

    fn in_line(line: &str) -> Option<Self> {
        let has_any = |commands: &[&str]| commands.iter().any(|command| has_words(line, command));
        if has_any(&["flushall", "flushdb"]) {
            Some(Self::All)
        } else if has_any(&["del", "unlink"]) {
            Some(Self::Named)
        } else if has_any(&["expire", "pexpire"]) {
            Some(Self::Later)
        } else {
            None
        }
    }
}

/// Whether a line has the whole words of `wanted` in a row. Case, punctuation and the dashes of an
/// option are ignored.
pub fn has_words(line: &str, wanted: &str) -> bool {
    let wanted: Vec<&str> = wanted.split(' ').collect();
    let words: Vec<&str> = line
        .split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter))
        .map(|word| word.trim_start_matches('-'))
        .filter(|word| !word.is_empty())
        .collect();
    words.windows(wanted.len()).any(|window| {
        window.iter().zip(&wanted).all(|(word, wanted_word)| word.eq_ignore_ascii_case(wanted_word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis-cli -h a -a get --raw set -h b", Some("a"), "set -h b")]
    #[case("xargs /bin/valkey-cli -u redis://a $TLS del", Some("redis://a"), "del")]
    #[case("$CLI -n 1 $COMMAND", None, "$COMMAND")]
    #[case("redis-cli -h", Some(""), "")]
    fn options_end_at_the_request(
        #[case] line: &str,
        #[case] host: Option<&str>,
        #[case] request: &str,
    ) {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let call = RedisCliCall::find(&words).expect("a call");
        assert_eq!((call.host(), call.request.join(" ").as_str()), (host, request));
    }

    #[rstest]
    #[case("del a\nFLUSHDB", Some(KeyDeletion::All))]
    #[case("eval \"redis.call('unlink', KEYS[1])\" 1 a", Some(KeyDeletion::Named))]
    #[case("acl setuser app +@all -flushall", None)]
    #[case("get model", None)]
    fn requests_delete_keys(#[case] text: &str, #[case] expected: Option<KeyDeletion>) {
        assert_eq!(KeyDeletion::in_requests(text), expected);
    }
}
