//! Generates passwords, and writes them into manifests in the ways that people do. Property tests
//! use them to check that no output of the program leaks a password.

use proptest::{prelude::*, sample::select};
use serde_json::json;

/// Every word of a generated password begins and ends with this, so that a leak is easy to find.
const MARK: &str = "zq";
/// The length of `sha256-` and a digest in Base64.
const DIGEST_LENGTH: usize = 51;

/// Templates for the arguments of Redis. In all templates, `§` stands for the password without
/// quotes, `¶` in quotes, `±` partly in quotes, and `¤` percent-encoded.
pub const ARGUMENTS: &[&str] = &[
    "--requirepass §",
    "--requirepass ¶",
    "--requirepass ±",
    "--requirepas §",
    "--masterauth ${UNSET:-§}",
    "--user shop >§",
    "--user shop on '>'± ~* +@all",
];

/// Templates for the environment variables of a client.
pub const VARIABLES: &[&str] = &[
    "REDIS_PASSWORD=§",
    "REDIS_URL=redis://:§@jobs:6380/0",
    "REDIS_URL=rediss://shop:¤@jobs:6380",
    "REDIS_URL=redis+sentinel://shop:§@jobs:26379,other:26379/main",
    "REDIS_URL=tcp://jobs:6380?auth[user]=shop&auth[pass]=§",
    "REDIS_URL=redis://jobs:6380?password=¤&db=1",
    "REDIS_URL=jobs:6380,password=§,ssl=false",
    "REDIS_URL=shop:¤@jobs:6380",
    "REDIS_HOSTS=live:jobs:6380:0:§",
    "DATABASE=Server=db;Password=§;Database=shop",
];

/// Templates for lines of configuration files, scripts and Helm templates.
pub const LINES: &[&str] = &[
    "requirepass §",
    "# masterauth §",
    "masterauth ¶",
    "sentinel auth-pass main §",
    "sentinel auth-pass {{ .Values.name }} ¶",
    "sentinel sentinel-pass §",
    "user shop >§",
    "password: §",
    "password: ¶",
    "spring.data.redis.password = §",
    "export REDISCLI_AUTH=±",
    "redis-cli -a ± ping",
    "args: [--requirepass, §, --port, 1]",
    "args: [--requirepass, {{ .Values.x | default ¶ }}]",
    "value: \"redis://:{{ default ¶ .Values.x }}@jobs\"",
    "- --requirepass\n- §",
    "- name: REDIS_PASSWORD\n  value: §",
];

/// A password in two parts. The form `±` puts only the first one in quotes.
#[derive(Clone, Debug)]
pub struct Password(String, String);

/// Generates passwords of two marked words, with special characters before and between them.
pub fn password() -> impl Strategy<Value = Password> {
    let start = select(
        &["", "", "/", "./", "/run/", "12/", "$", "!", "*", "%", "-", "ab$", "ab,", "ab ", "A"][..],
    );
    let word = || "[a-z]{2}[0-9][a-z]".prop_map(|inner| format!("{MARK}{inner}{MARK}"));
    (start, word(), r##"[ ,$/]|, |[-!"#$%&'()*+,./:;<=>?@\[\\\]^_`{|~é]{1,2}"##, word()).prop_map(
        |(start, first, separator, second)| Password(format!("{start}{first}{separator}"), second),
    )
}

impl Password {
    /// Fills the password into one of [`ARGUMENTS`], [`VARIABLES`] or [`LINES`].
    pub fn written(&self, form: &str) -> String {
        let Self(head, tail) = self;
        let whole = format!("{head}{tail}");
        form.replace('§', &whole)
            .replace('¶', &json!(whole).to_string())
            .replace('±', &format!("'{}'{tail}", head.replace('\'', r"'\''")))
            .replace('¤', &whole.bytes().map(percent_encode).collect::<String>())
    }
}

fn percent_encode(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("%{byte:02X}") }
}

/// The lines of an output that show a part of a password.
pub fn leaks(output: &str) -> Vec<&str> {
    // The HTML page has the digests of its own style and script, which may hold the mark by chance.
    let is_digest = |part: &str| part.starts_with("sha256-") && part.len() == DIGEST_LENGTH;
    let shows_mark =
        |line: &&str| line.split('\'').any(|part| part.contains(MARK) && !is_digest(part));
    output.lines().filter(shows_mark).collect()
}
