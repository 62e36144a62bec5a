//! Finds where text can hold a password: Redis directives, ACL rules, options, assignments, URLs
//! and private keys.
//!
//! The language of the text is unknown: it may be a script that writes a configuration file. So a
//! value can have several readings.

use super::{
    byte_expression, expression,
    names::{Confidence, STEMS, confidence},
    value::{Reach, SUBSTITUTION, is_literal, is_mixed, line_from, readings, without_quotes},
};
use regex::{Regex, bytes};
use std::sync::{LazyLock, OnceLock};

/// Between two arguments: on a command line, or in a list of JSON or YAML.
const GAP: &str = r#"(?:["']?[ \t]*\r?\n\s*- +|[ \t]+(?:\\\r?\n\s*)?|\\?["']?,\s*)"#;
/// Redis and Sentinel directives, up to their password.
const DIRECTIVE: &str = r"(?:requirepass|masterauth|primaryauth|tls-[-a-z]+-pass|(?:sentinel~)?(?:sentinel-pass|auth-pass~(?:\{\{.*?\}\}|[^\s,])+))~";
const OF_DIRECTIVES: [&str; 3] = ["requirepass", "auth", "-pass"];
/// The directives that are recognised in spite of a typing error. Redis prints the line that it
/// refuses.
const OFTEN_MISSPELT: [&str; 5] =
    ["requirepass", "requirepassword", "masterauth", "primaryauth", "sentinel-pass"];
/// A client of Redis with some of its arguments.
const CLIENT: &str = r"(?:cli|benchmark)\b(?:\\\r?\n|\n\s*- |\$\([^)\n]*\)|[^\n;|&)])*?";

/// A string in source code. One that starts with a space or a comma is the code between two
/// strings.
const STRING: &str =
    r#"(?:"(?:\\.|[^\s"\\,)])(?:\\.|[^"\\\n])*"|'(?:\\.|[^\s'\\,)])(?:\\.|[^'\\\n])*')"#;
/// Between a name and the string that source code assigns to it or falls back on: `: str = `,
/// `'] => `, ` := `, `") or `.
pub(super) const ASSIGNS: &str = concat!(
    r#"["'\[\])]*(?:(?:(?:: *[&\w\[\]?]+| string) +=|[ \t]*[:?|]*=>?)\s*(?:\(\s*)?|[ \t]*(?::|\|\||\?[?:]| or )[ \t]*|\) *\{ *)"#,
    r#"(?:[$\w.\[\]"'()]+ (?:\|\||\?[?:]|or) )?[bru@]?"#,
);
/// Between a name and its text in XML: `key="password">`, `password</name><value>`.
pub(super) const XML_VALUE: &str = r#"(?:["'][^<>\n]*|</[-\w]*name)>\s*(?:<[-\w]*value>\s*)?"#;
/// The text of an XML element.
const XML_TEXT: &str = r"(?P<value><!\[cdata\[.*?\]\]>|[^<\s][^<\n]*?)\s*</";

/// How a pattern is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The next word is the value.
    Argument,
    /// The words up to the next option are the value.
    Directive,
    /// The same, unless a sentence follows: `# requirepass is not set`.
    Setting,
    /// The next word may be anything: `tee -a log`.
    Ambiguous,
}

/// Every match of a pattern has one of these, once it is [`folded`]. `\b` is the start of a word.
type Cues = &'static [&'static str];

/// Compiling all patterns takes longer than checking a small set, so each waits for a text with one
/// of its cues.
struct Pattern {
    form: Form,
    cues: Cues,
    source: String,
    /// For texts of ASCII, and for others.
    compiled: [OnceLock<bytes::Regex>; 2],
}

impl Pattern {
    /// Most patterns search the text in lower case: one that ignores case takes several times as
    /// long to compile.
    fn needs_case(&self) -> bool {
        self.source.contains("(?-i:")
    }

    fn regex(&self, is_unicode: bool) -> &bytes::Regex {
        self.compiled[usize::from(is_unicode)].get_or_init(|| {
            let pattern = format!(
                "(?{}){}",
                if self.needs_case() { "im" } else { "m" },
                self.source.replace('~', GAP)
            );
            // Classes of ASCII compile and run much faster.
            let pattern = pattern
                .replace(r"\w", "[0-9a-z_]")
                .replace(r"\b", r"(?-u:\b)")
                .replace(r"\B", r"(?-u:\B)");
            // The compiler multiplies small classes out to find literals, which the cues have found
            // already. These bytes never occur.
            let widened =
                || pattern.replace(r"\s", r"[\s\x80-\xff]").replace(r"[ \t]", r"[ \t\x80-\xff]");
            if is_unicode {
                byte_expression(&pattern, true)
            } else {
                byte_expression(&widened(), false)
            }
        })
    }
}

/// A text in lower case, with 0 for every digit.
fn folded(text: &str) -> String {
    text.to_ascii_lowercase().replace(|letter: char| letter.is_ascii_digit(), "0")
}

fn has_cue(folded: &str, cues: Cues) -> bool {
    cues.iter().any(|cue| match cue.strip_prefix(r"\b") {
        Some(cue) => folded
            .match_indices(cue)
            .any(|(at, _)| !folded[..at].ends_with(|letter: char| letter.is_ascii_alphanumeric())),
        None => folded.contains(cue),
    })
}

/// What stands before a value; `~` is a [`GAP`]. A group `name` says whether it is a password, and
/// a group `value` where it ends.
static PATTERNS: LazyLock<Vec<Pattern>> = LazyLock::new(|| {
    // The string after any other name stays unread: it may be source code itself.
    let name = format!(r"(?P<name>[-\w.]*(?:{})[-\w.]*)", STEMS.join("|"));
    let patterns: [(Form, Cues, &str); _] = [
        (Form::Directive, &OF_DIRECTIVES, &format!(r"(?:--|\bconfig~set~){DIRECTIVE}")),
        (Form::Directive, &["auth-pass"], r"\bsentinel~set~\S+~auth-pass~"),
        (Form::Setting, &OF_DIRECTIVES, &format!(r#"(?:^|["'#/|=]|\\n|\becho )[ \t]*{DIRECTIVE}"#)),
        (Form::Ambiguous, &OF_DIRECTIVES, DIRECTIVE),
        (
            Form::Argument,
            &["-a"],
            &format!(r#"(?:(?:{CLIENT}|(?:^|\s)-[hp] \S+)[\s"']|=["'] ?|^)(?-i:-a)["']?~"#),
        ),
        (Form::Argument, &["mysql", "mariadb"], r"\b(?:mysql|mariadb)\w* (?:[^\n;|&]* )?(?-i:-p)"),
        (Form::Argument, &["curl "], r#"\bcurl (?:[^\n;|&]* )?(?:-u|--user)~["']?[^\s:]*:"#),
        (Form::Argument, &["pass:"], r#"\s-pass\w* ["']?pass:"#),
        (
            Form::Setting,
            &["auth"],
            &format!(
                r#"(?:{CLIENT} auth|(?:^|["']|\\n|\b(?:send|echo) )(?-i:AUTH))\\? (?:[-\w]+\\? +\b)?"#
            ),
        ),
        (
            Form::Ambiguous,
            &["-a", "bearer ", "basic ", "password ", "identified by ", "auth "],
            r#"\s-a~|\b(?:bearer|basic|password|identified by) +|\bauth (?:\w+ )?"#,
        ),
        (Form::Argument, &[r"\b-"], r#"(?:^|\B)--?(?P<name>[a-z][-\w.]*)~"#),
        (
            Form::Argument,
            &["="],
            r#"(?P<name>[a-z_][-\w.]*)(?:(?:\]|%5d|\[[01]?\])?=|["']?\]?[ \t]+=>?[ \t]*|["']=>[ \t]*)"#,
        ),
        (Form::Argument, &["env "], r"^[ \t]*(?-i:ENV) (?P<name>\w+) +"),
        (Form::Argument, &STEMS, &format!("{name}{ASSIGNS}(?P<value>{STRING})")),
        (Form::Argument, &["`"], &format!(r"{name}(?:(?:: string)? =|:) `(?P<value>[^`\n]+)`")),
        // `define('NAME', …)`, `getenv("NAME", …)`, `set :name, …`.
        (
            Form::Argument,
            &["(", "set :"],
            &format!(
                r#"(?:\(\s*["']|\(:|set :)(?P<name>[-\w.]+)(?:["'] ?)?,\s*(?:default ?= ?|\[ ?{STRING}, *)?(?P<value>{STRING})"#
            ),
        ),
        (
            Form::Argument,
            &["(\"", "('"],
            &format!(
                r"\b(?P<name>(?:set|with)\w+|password|auth)\((?:{STRING}, *)?(?P<value>{STRING})"
            ),
        ),
        (
            Form::Argument,
            &["#define ", "set $"],
            &format!(r"(?:#define +|\bset \$){name}[ \t]+(?P<value>{STRING})"),
        ),
        // Java properties.
        (Form::Argument, &[".pass"], r"^[ \t]*(?P<name>[-\w.]+\.pass\w*)[ \t]*[:=][ \t]*"),
        (Form::Argument, &["${"], r"(?P<value>\$\{(?P<name>\w+)[-=:][^}\n]*\})"),
        (Form::Argument, &["{{"], r"(?P<value>\{\{[^}\n]*?[.$](?P<name>\w*pass\w*)\b.*?\}\})"),
        (
            Form::Argument,
            &["value"],
            r#"\bname["']?: *["']?(?P<name>[-\w.]+)["']?,?\s+["']?value["']?: *"#,
        ),
        (
            Form::Argument,
            &[r"\bs/", r"\bs|"],
            r"\bs[/|](?P<name>[^\s/|]+)[/|](?P<value>[^\n/|]+)[/|]",
        ),
        (Form::Argument, &["</"], &format!(r"<(?P<name>[-\w.:]+)(?: [^<>\n]*)?>\s*{XML_TEXT}")),
        (
            Form::Argument,
            &["</"],
            &format!(r#"(?:\b(?:name|key)=["']|name>)(?P<name>[-\w.:]+){XML_VALUE}{XML_TEXT}"#),
        ),
        (
            Form::Argument,
            &["value="],
            &format!(
                r#"\b(?:name|key)=["'](?P<name>[-\w.:]+)["'][^<>]*?\svalue=(?P<value>{STRING})"#
            ),
        ),
        (
            Form::Argument,
            &["value="],
            &format!(r#"\bvalue=(?P<value>{STRING})[^<>]*?\s(?:name|key)=["'](?P<name>[-\w.:]+)"#),
        ),
        (
            Form::Setting,
            &[": ", ":\t", "\":", "':"],
            r#"(?:^[ \t]*(?:- *)?|[#{,] *|["'])(?P<name>[a-z_][-\w.]*)(?:\\?["']: *|:[ \t]+(?:[|>]-?\r?\n\s*)?)"#,
        ),
        (Form::Ambiguous, &[": "], r"(?P<name>[a-z_][-\w.]*): +"),
        // `label:host:port:database:password`. The host is no part of a time or of an IPv6 address.
        (
            Form::Argument,
            &["0:0", "}:0"],
            r#"(?:[g-z.}][-\w.]*|[g-z]\w*:[a-f]\w*):(?:[0-9]{3,5}|\$\{[^}\n]*\}):[0-9]{1,2}:"#,
        ),
        (Form::Argument, &["@"], r#"\b(?:redis|valkey)s?://(?P<value>[^\s:?]+)@"#),
        (Form::Ambiguous, &["@"], r#"://(?P<value>[^\s:/@"']+)@"#),
    ];
    patterns
        .into_iter()
        .map(|(form, cues, source)| Pattern {
            form,
            cues,
            source: source.to_owned(),
            compiled: Default::default(),
        })
        .collect()
});
/// A word that is about as long as one of [`OFTEN_MISSPELT`], up to its value.
static LONG_WORD: LazyLock<Regex> =
    LazyLock::new(|| expression(&format!(r"(?-u:\b)([A-Za-z][-A-Z_a-z]{{7,16}}){GAP}")));
/// A directive of Sentinel and the name of its master, up to its value.
static OF_SENTINEL: LazyLock<Regex> =
    LazyLock::new(|| expression(&format!(r"sentinel ([-A-Z_a-z]{{7,11}} \S+){GAP}")));
/// A user and its rules, or a line with rules alone.
static ACL: LazyLock<Regex> = LazyLock::new(|| {
    expression(&format!(
        r"(?im)(?:^.*?user{GAP}(?:\\\r?\n|\n\s*- |.)*|^.*(?:\+@[a-z]|~\*|(?-u:\b)on >).*)"
    ))
});
/// What tells ACL rules from a sentence about a user.
static ACL_RULE: LazyLock<Regex> = LazyLock::new(|| {
    expression(
        r#"(?i)(?:set|--|^[-\s]*|["'=]|[#:] ?)user[\s"',]|[\s"'=](?:on|off|allkeys|[+~]\S+)(?:[\s"',]|$)"#,
    )
});
static ACL_PASSWORD: LazyLock<Regex> =
    LazyLock::new(|| expression(r#"[\s,](?P<value>(?:\\?["'])*(?:\\?[<>]\S|[#!][0-9a-f]{64}))"#));
/// A redirection of the shell or a placeholder, with the two characters before it.
static REDIRECTION: LazyLock<Regex> = LazyLock::new(|| {
    expression(
        r#"^(?:["'] [<>]+[./]|.\s(?:<<|<[-a-z]+>|</|>> |>&[12]|[<>]+(?:/dev/|/proc/|\S*\.(?:acl|conf|log|txt))))"#,
    )
});
/// The start of `scheme://user:password@host`. Scheme or user may be missing.
static LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    let user = format!("(?:{SUBSTITUTION}|[-$%+.0-9@A-Z_a-z])");
    expression(&format!(
        r#"(?m)(?:^|[^0-9A-Za-z])(?P<scheme>[+0-9A-Za-z]*)://{user}*:|(?:^|[\s"'=,\[]){user}+:|(?:^|[\s=])["']?:"#
    ))
});
/// The password after [`LOGIN`]: up to the last `@` of the word that has the host.
static BEFORE_HOST: LazyLock<Regex> = LazyLock::new(|| {
    expression(r"^((?:\S+ +){0,12}?\S*)@(?:[$\[{/A-Z_a-z]|[0-9]+\.[0-9]+\.[0-9]+\.)")
});
/// What only looks like a login: a port and what follows it, the digest of an image, an address for
/// mail.
static NO_LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    expression(concat!(
        r#"^[^@]*?[0-9A-Za-z})]:(?:[0-9]{2,5}|\$[({]?[A-Z_]*PORT[)}]?)(?:/[0-9]*|/[-/_a-z]+)?(?:[\s"']|:[0-9]+:|[,;?][-.0-9A-Z\[\]_a-z]+[=:])"#,
        r"|^.?https?://[^:]+:[0-9]+/|^.?[^\s@]*@sha256:|^.?(?:mailto|serviceAccount|group|npm):",
    ))
});
static PRIVATE_KEY: LazyLock<Regex> =
    LazyLock::new(|| expression(r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----(.*?)-----END"));

/// A value that may be a password.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// The variable, field or option that has the value; empty if there is none.
    pub(super) name: String,
    pub(super) value: String,
    pub(super) confidence: Confidence,
}

/// The candidates of a command line, or of one text.
pub(super) fn candidates(arguments: &[&str]) -> Vec<Candidate> {
    let text = arguments.join(" ");
    let starts: Vec<usize> = arguments
        .iter()
        .scan(0, |at, argument| Some(std::mem::replace(at, *at + argument.len() + 1)))
        .collect();
    let readings_at = |at: usize, reach: Reach| match starts.binary_search(&at) {
        Ok(index) => {
            let (first, rest) = (arguments[index], &arguments[index + 1..]);
            let surplus =
                rest.iter().take_while(|next| is_literal(first) && reach.includes(next)).count();
            vec![
                arguments[index..=index + surplus].join(" "),
                first.to_owned(),
                first.trim_matches(['"', '\'']).to_owned(),
            ]
        }
        Err(next) => readings(arguments[next - 1], at - starts[next - 1], reach),
    };
    let mut found = Vec::new();
    let mut add = |name: &str, confidence, values: Vec<String>| {
        found.extend(values.into_iter().map(|value| Candidate {
            name: name.to_owned(),
            value,
            confidence,
        }));
    };
    let (lower, folded) = (text.to_ascii_lowercase(), folded(&text));
    let has = |cues: Cues| has_cue(&folded, cues);
    for pattern @ Pattern { form, .. } in PATTERNS.iter().filter(|pattern| has(pattern.cues)) {
        for groups in pattern
            .regex(!text.is_ascii())
            .captures_iter(if pattern.needs_case() { &text } else { &lower }.as_bytes())
        {
            let group = |name| groups.name(name).map(|group| &text[group.range()]);
            let (name, end) = (group("name").unwrap_or_default(), groups.get_match().end());
            let by_name = if name.is_empty() { Confidence::Strong } else { confidence(name) };
            let is_sentence = *form == Form::Setting && is_sentence(line_from(&text, end));
            let reach = if matches!(form, Form::Directive | Form::Setting) {
                Reach::Argument
            } else {
                Reach::Word
            };
            let values = group("value").map_or_else(
                || readings_at(end, reach),
                |value| vec![without_quotes(value).to_owned()],
            );
            if is_sentence
                && (!text[groups.get_match().range()].contains(['#', '"', '\''])
                    || line_from(&text, end).contains(" >>"))
            {
                // A passphrase, not a comment or a message. Its first word alone is no secret.
                add(name, by_name, values.iter().take(1).cloned().collect());
            }
            if is_sentence || *form == Form::Ambiguous {
                add("", by_name.min(Confidence::Weak), values);
            } else {
                add(name, by_name, values);
            }
        }
    }
    for (name, end) in misspelt_directives(&text) {
        let before = text[..end].rsplit('\n').next().unwrap_or_default();
        let is_setting = before.trim_start().starts_with(name)
            || before.contains(&format!("--{name}"))
            || !is_sentence(line_from(&text, end));
        add(
            name,
            if is_setting { Confidence::Strong } else { Confidence::Weak },
            readings_at(end, Reach::Argument),
        );
    }
    for user in has(&["user", "+@", "~*", "on >"])
        .then(|| ACL.find_iter(&text))
        .into_iter()
        .flatten()
        .filter(|user| ACL_RULE.is_match(user.as_str()))
    {
        for rule in
            ACL_PASSWORD.captures_iter(user.as_str()).filter_map(|groups| groups.name("value"))
        {
            let start = user.start() + rule.start();
            if REDIRECTION
                .is_match(line_from(&text, text.floor_char_boundary(start.saturating_sub(2))))
            {
                continue;
            }
            let rules = readings_at(start, Reach::Word);
            let passwords = rules.iter().filter_map(|rule| {
                rule.trim_start_matches(['"', '\'', '\\']).strip_prefix(['>', '<', '#', '!'])
            });
            add(
                "",
                Confidence::Strong,
                passwords.map(|password| password.trim_matches(['"', '\'']).to_owned()).collect(),
            );
        }
    }
    add(
        "",
        Confidence::Strong,
        arguments
            .iter()
            .flat_map(|argument| login_passwords(argument))
            .map(str::to_owned)
            .collect(),
    );
    for key in has(&["private key"]).then(|| PRIVATE_KEY.captures_iter(&text)).into_iter().flatten()
    {
        add(
            "",
            Confidence::Strong,
            key[1].replace("\\n", " ").split_whitespace().map(ToOwned::to_owned).collect(),
        );
    }
    found
}

/// The password of each `user:password@host`, whether or not its special characters are encoded.
fn login_passwords(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().filter(|line| line.contains('@'));
    lines.flat_map(|line| LOGIN.captures_iter(line).map(move |login| (line, login))).filter_map(
        |(line, login)| {
            let (start, rest) =
                (login.get_match().start(), line_from(line, login.get_match().end()));
            let password = BEFORE_HOST.captures(rest.split("://").next()?)?.get(1)?.as_str();
            let is_marked = login.name("scheme").is_some()
                || !password.starts_with("//")
                    && (!password.contains(' ') || password.starts_with("{{"));
            (is_marked && !NO_LOGIN.is_match(line_from(line, start))).then_some(password)
        },
    )
}

/// Each misspelt password directive, and where its value begins.
fn misspelt_directives(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut runs =
        text.split(|letter: char| !letter.is_ascii_alphabetic() && !matches!(letter, '-' | '_'));
    let is_word = |word: &str| !word.starts_with('-') && is_near(word, &OFTEN_MISSPELT);
    let has_one = runs
        .any(|run| is_word(run) || run.match_indices('-').any(|(at, _)| is_word(&run[at + 1..])));
    let words = has_one
        .then(|| &*LONG_WORD)
        .into_iter()
        .chain(text.contains("sentinel ").then(|| &*OF_SENTINEL))
        .flat_map(|pattern| pattern.captures_iter(text));
    words
        .filter_map(|groups| Some((groups.get(1)?.as_str(), groups.get_match().end())))
        .filter(|(name, _)| is_misspelt(name))
}

/// Whether a text begins with a password directive that has a typing error.
pub(super) fn is_misspelt(text: &str) -> bool {
    text.split_once(' ').map_or_else(
        || is_near(text, &OFTEN_MISSPELT),
        |(word, _master)| is_near(word, &["auth-pass"]),
    )
}

/// Whether one or two edits make one of the names. Each letter that a name lacks takes an edit.
fn is_near(word: &str, names: &[&str]) -> bool {
    names.iter().any(|name| {
        word.len().abs_diff(name.len()) <= 2
            && word
                .chars()
                .filter(|letter| !name.contains(letter.to_ascii_lowercase()))
                .nth(2)
                .is_none()
            && (1..=2).contains(&strsim::osa_distance(&word.to_ascii_lowercase(), name))
    })
}

fn is_sentence(line: &str) -> bool {
    line.split_once(' ').is_some_and(|(first, rest)| {
        !first.contains(['"', '\'', '\\', ',', ';', '$']) && rest.starts_with(char::is_alphabetic)
    }) && line.split(' ').take(3).all(|word| !is_mixed(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{string::string_regex, test_runner::TestRunner};

    #[test]
    fn every_match_of_a_pattern_has_a_cue_and_needs_no_unicode_in_ascii() {
        for pattern @ Pattern { cues, source, .. } in PATTERNS.iter() {
            let unanchored = source
                .replace("[^", "\0")
                .replace('^', "")
                .replace('\0', "[^")
                .replace(r"\b", "")
                .replace(r"\B", "");
            let matches = string_regex(&unanchored.replace('~', GAP)).expect("a generator");
            let is_found = |text: String| {
                proptest::prop_assert!(has_cue(&folded(&text), cues), "{source}");
                let ascii = text.replace(|letter: char| !letter.is_ascii(), " ");
                proptest::prop_assert_eq!(
                    pattern.regex(false).find(ascii.as_bytes()),
                    pattern.regex(true).find(ascii.as_bytes())
                );
                Ok(())
            };
            TestRunner::new(crate::seeded(32)).run(&matches, is_found).expect("a cue");
        }
    }
}
