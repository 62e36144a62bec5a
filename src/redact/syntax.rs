//! Finds where text can hold a password: Redis directives, ACL rules, options, assignments, URLs and private keys.
//!
//! The language of the text is unknown: it may be a script that writes a configuration file. So a value can have several readings.

use super::{
    expression,
    names::{Confidence, confidence},
};
use regex::Regex;
use std::sync::LazyLock;

/// Between two arguments: on a command line, or in a list of JSON or YAML.
const GAP: &str = r#"(?:["']?[ \t]*\r?\n\s*- +|[ \t]+(?:\\\r?\n\s*)?|\\?["']?,\s*)"#;
/// Redis and Sentinel directives, up to their password.
const DIRECTIVE: &str = r"(?:requirepass|masterauth|primaryauth|tls-[-a-z]+-pass|(?:sentinel~)?(?:sentinel-pass|auth-pass~[^\s,]+))~";
/// The directives that are recognised in spite of a typing error. Redis prints the line that it refuses.
const OFTEN_MISSPELT: [&str; 5] = ["requirepass", "requirepassword", "masterauth", "primaryauth", "sentinel-pass"];
/// A client of Redis with some of its arguments.
const CLIENT: &str = r"(?:cli|benchmark)\b(?:\\\r?\n|\n\s*- |\$\([^)\n]*\)|[^\n;|&)])*?";
/// Longer values are cut, so that the time to scan a text stays linear.
const LONGEST: usize = 4096;

/// How a pattern is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The next word is the value.
    Argument,
    /// The same, unless a sentence follows: `# requirepass is not set`.
    Setting,
    /// The next word may be anything: `tee -a log`.
    Ambiguous,
}

/// What stands before a value; `~` is a [`GAP`]. A group `name` says whether it is a password, and a group `value` where it ends.
static PATTERNS: LazyLock<Vec<(Form, Regex)>> = LazyLock::new(|| {
    let patterns: [(Form, &str); _] = [
        (Form::Argument, &format!(r"(?:--|\bconfig~set~){DIRECTIVE}")),
        (Form::Argument, r"\bsentinel~set~\S+~auth-pass~"),
        (Form::Setting, &format!(r#"(?:^|["'#/|=]|\\n|\becho )[ \t]*{DIRECTIVE}"#)),
        (Form::Ambiguous, DIRECTIVE),
        (Form::Argument, &format!(r#"(?:(?:{CLIENT}|(?:^|\s)-[hp] \S+)[\s"']|=["'] ?|^)(?-i:-a)["']?~"#)),
        (Form::Argument, r"\b(?:mysql|mariadb)\w* (?:[^\n;|&]* )?(?-i:-p)"),
        (Form::Argument, r#"\bcurl (?:[^\n;|&]* )?(?:-u|--user)~["']?[^\s:]*:"#),
        (Form::Argument, r#"\s-pass\w* ["']?pass:"#),
        (Form::Setting, &format!(r#"(?:{CLIENT} auth|(?:^|["']|\\n|\b(?:send|echo) )(?-i:AUTH))\\? (?:[-\w]+\\? +\b)?"#)),
        (Form::Ambiguous, r#"\s-a~|\b(?:bearer|basic|password|identified by) +|\bauth (?:\w+ )?"#),
        (Form::Argument, r#"(?:^|\B)--?(?P<name>[a-z][-\w.]*)~"#),
        (Form::Argument, r#"(?P<name>[a-z_][-\w.]*)(?:=|["']?[ \t]+=>?[ \t]+)"#),
        (Form::Argument, r"\$\{(?P<name>\w+):?[-=](?P<value>[^}\n]*)\}"),
        (Form::Argument, r#"\bname["']?: *["']?(?P<name>[-\w.]+)["']?,?\s+["']?value["']?: *"#),
        (Form::Argument, r"\bs[/|](?P<name>[^\s/|]+)[/|](?P<value>[^\n/|]+)[/|]"),
        (Form::Argument, r"<(?P<name>[-\w]+)>(?P<value>[^<\n]+)</"),
        (Form::Setting, r#"(?:^[ \t]*(?:[-#] *)?|[{,] *|["'])(?P<name>[a-z_][-\w.]*)(?:\\?["']: *|:[ \t]+(?:[|>]-?\r?\n\s*)?)"#),
        (Form::Ambiguous, r"(?P<name>[a-z_][-\w.]*): +"),
        (Form::Argument, r#"://[^\s:/@"']*:(?P<value>[^\s/]+|\d*[^\s\d/,;"'@][^\s@]*)@"#),
        (Form::Argument, r#"\b(?:redis|valkey)s?://(?P<value>[^\s:/@"']+)@"#),
        (Form::Argument, r"\w:(?P<value>[^\s:]+)@(?:tcp|unix)\("),
        (Form::Ambiguous, r#"://(?P<value>[^\s:/@"']+)@"#),
    ];
    // Classes of ASCII compile and run much faster.
    let ascii = |pattern: String| pattern.replace(r"\w", "[0-9a-z_]").replace(r"\b", r"(?-u:\b)").replace(r"\B", r"(?-u:\B)");
    patterns.iter().map(|(form, pattern)| (*form, expression(&ascii(format!("(?im){}", pattern.replace('~', GAP)))))).collect()
});
/// A word that is about as long as one of [`OFTEN_MISSPELT`], up to its value.
static LONG_WORD: LazyLock<Regex> = LazyLock::new(|| expression(&format!(r"(?-u:\b)([A-Za-z][-A-Z_a-z]{{7,16}}){GAP}")));
/// A directive of Sentinel and the name of its master, up to its value.
static OF_SENTINEL: LazyLock<Regex> = LazyLock::new(|| expression(&format!(r"sentinel ([-A-Z_a-z]{{7,11}} \S+){GAP}")));
static ACL_USER: LazyLock<Regex> = LazyLock::new(|| expression(r"(?i)(?:set)?user[ \t]+\S+(?:\\\r?\n|[^\n])*"));
static ACL_RULE: LazyLock<Regex> = LazyLock::new(|| expression(r#"(?i)setuser|[\s"'](?:on|off|allkeys|[+~]\S+)(?:[\s"']|$)"#));
static ACL_PASSWORD: LazyLock<Regex> = LazyLock::new(|| expression(r#"\s(?P<value>["'][<>]|\\?[<>][^\s<>&]|[#!][0-9a-f]{64})"#));
static PRIVATE_KEY: LazyLock<Regex> = LazyLock::new(|| expression(r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----(.*?)-----END"));
/// A word in quotes of three kinds, a substitution of the shell, or a bare word.
static WORD: LazyLock<Regex> = LazyLock::new(|| {
    expression(r#"^(?:\\"(.*?)\\"|"((?:\\.|[^"\\\n])*)"|'((?:''|'\\''|[^'\n])*)'|(\$\([^)\n]*\)\S*|`.*?`)|((?:\\ |\S)+))"#)
});
/// What ends a bare word: the next field of a connection string, or an escaped line break.
static NEXT_FIELD: LazyLock<Regex> = LazyLock::new(|| expression(r"[,;&][A-Za-z_]{2,}=|\\[rn]"));

/// A value that may be a password.
#[derive(Debug)]
pub(super) struct Candidate {
    /// The variable, field or option that has the value; empty if there is none.
    pub(super) name: String,
    pub(super) value: String,
    pub(super) confidence: Confidence,
}

/// The candidates of a command line, or of one text.
pub(super) fn candidates(arguments: &[&str]) -> Vec<Candidate> {
    let text = arguments.join(" ");
    let starts: Vec<usize> = arguments.iter().scan(0, |at, argument| Some(std::mem::replace(at, *at + argument.len() + 1))).collect();
    let readings_at = |at: usize| match starts.binary_search(&at) {
        Ok(index) => vec![arguments[index].to_owned(), arguments[index].trim_matches(['"', '\'']).to_owned()],
        Err(_) => readings(line_from(&text, at)),
    };
    let mut found = Vec::new();
    let mut add = |name: &str, confidence, values: Vec<String>| {
        found.extend(values.into_iter().map(|value| Candidate { name: name.to_owned(), value, confidence }));
    };
    for (form, pattern) in PATTERNS.iter() {
        for groups in pattern.captures_iter(&text) {
            let (name, end) = (groups.name("name").map_or("", |name| name.as_str()), groups.get_match().end());
            let by_name = if name.is_empty() { Confidence::Strong } else { confidence(name) };
            let is_sentence = *form == Form::Setting && is_sentence(line_from(&text, end));
            if is_sentence && !groups[0].contains(['#', '"', '\'']) {
                add(name, by_name, vec![line_from(&text, end).to_owned()]);
            }
            let values = groups.name("value").map_or_else(|| readings_at(end), |value| vec![value.as_str().to_owned()]);
            if is_sentence || *form == Form::Ambiguous {
                add("", by_name.min(Confidence::Weak), values);
            } else {
                add(name, by_name, values);
            }
        }
    }
    for (name, end) in misspelt_directives(&text) {
        add(name, if is_sentence(line_from(&text, end)) { Confidence::Weak } else { Confidence::Strong }, readings_at(end));
    }
    for user in ACL_USER.find_iter(&text).filter(|user| ACL_RULE.is_match(user.as_str())) {
        for rule in ACL_PASSWORD.captures_iter(user.as_str()).filter_map(|groups| groups.name("value")) {
            let rules = readings_at(user.start() + rule.start());
            let passwords = rules.iter().filter_map(|rule| rule.strip_prefix(['>', '<', '#', '!']));
            add("", Confidence::Strong, passwords.map(|password| password.trim_matches(['"', '\'']).to_owned()).collect());
        }
    }
    for key in PRIVATE_KEY.captures_iter(&text) {
        add("", Confidence::Strong, key[1].replace("\\n", " ").split_whitespace().map(ToOwned::to_owned).collect());
    }
    found
}

/// Each misspelt password directive, and where its value begins.
fn misspelt_directives(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let words = [&*LONG_WORD, &*OF_SENTINEL].into_iter().flat_map(|pattern| pattern.captures_iter(text));
    words.filter_map(|groups| Some((groups.get(1)?.as_str(), groups.get_match().end()))).filter(|(name, _)| is_misspelt(name))
}

/// Whether a text begins with a password directive that has a typing error.
pub(super) fn is_misspelt(text: &str) -> bool {
    let (word, names) = text.split_once(' ').map_or((text, &OFTEN_MISSPELT[..]), |(word, _master)| (word, &["auth-pass"]));
    let word = word.to_ascii_lowercase();
    names.iter().any(|name| word.len().abs_diff(name.len()) <= 2 && (1..=2).contains(&strsim::osa_distance(&word, name)))
}

fn line_from(text: &str, start: usize) -> &str {
    let rest = &text[start..];
    rest[..rest.floor_char_boundary(LONGEST)].lines().next().unwrap_or_default()
}

fn is_sentence(line: &str) -> bool {
    line.split_once(' ')
        .is_some_and(|(first, rest)| !first.contains(['"', '\'', '\\', ',', ';', '$']) && rest.starts_with(char::is_alphabetic))
}

/// The first word of a line: as it is written, and as a shell or Redis may read it.
fn readings(line: &str) -> Vec<String> {
    let Some(groups) = WORD.captures(line) else { return Vec::new() };
    let word = groups.iter().skip(1).flatten().next().map_or("", |word| word.as_str());
    let mut readings = Vec::new();
    if groups.get(5).is_some() {
        let word = NEXT_FIELD.split(word).next().unwrap_or(word).trim_end_matches(['"', '\'', ';', ',', ')', ']', '}', '\\']);
        let before_operator = word.split(['"', '\'', ';', '&', '|', ',', '>', '/']).next().filter(|start| start.len() >= 8);
        readings.extend(before_operator.into_iter().chain([word]).map(ToOwned::to_owned));
        readings.extend(word.contains('\\').then(|| word.replace('\\', "")));
    } else if !word.starts_with(' ') {
        // With a space after it, the quote closes a string: `echo "password: " "$x"`.
        readings.extend([word.to_owned(), word.replace(r"'\''", "'").replace("''", "'")]);
        readings.extend(serde_json::from_str(&format!("\"{}\"", word.replace("\\$", "$"))).ok());
    }
    readings.dedup();
    readings
}
