//! Finds the places where text can hold a password: Redis directives, ACL rules, options,
//! assignments, URLs and private keys. The redactor learns its secrets from these candidates.
//!
//! The language of the text is unknown: it may be a script that writes a configuration file. So a
//! value can have several "readings", which are the strings that different programs would take it
//! for. A "cue" is a short substring that shows cheaply whether a pattern can match at all.

use super::{
    constant_bytes_regex, constant_regex,
    names::{Confidence, STEMS, confidence},
    value::{
        SUBSTITUTION, ValueReach, has_digits_and_letters, is_literal, line_from, readings,
        without_quotes,
    },
};
use regex::{Regex, bytes};
use std::sync::{LazyLock, OnceLock};

/// The separator between two arguments: on a command line, or in a list of JSON or YAML. The
/// patterns below abbreviate it as `~`.
const GAP: &str = r#"(?:["']?[ \t]*\r?\n\s*- +|[ \t]+(?:\\\r?\n\s*)?|\\?["']?,\s*)"#;
/// Redis and Sentinel directives, up to their password. `~` stands for a [`GAP`].
const DIRECTIVE: &str = r"(?:requirepass|masterauth|primaryauth|tls-[-a-z]+-pass|(?:sentinel~)?(?:sentinel-pass|auth-pass~(?:\{\{.*?\}\}|[^\s,])+))~";
const DIRECTIVE_CUES: [&str; 3] = ["requirepass", "auth", "-pass"];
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

/// How far the value after a pattern's match reaches, and how likely it is a password.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueForm {
    /// The next word is the value: `redis-cli -a sesame ping`.
    NextWord,
    /// The words up to the next option are the value: `--requirepass open sesame --port 1`.
    Words,
    /// The words up to the next option are the value, as in `requirepass open sesame`. But they may
    /// also be prose, as in `# requirepass is not set`.
    WordsOrProse,
    /// The next word may be a password or anything else: `-a` also occurs in `tee -a log`.
    DoubtfulWord,
}

/// Substrings that show cheaply whether a pattern can match: every match contains one of them. They
/// are compared with the text in lower case and with 0 for every digit. A cue that begins with `\b`
/// must be at the start of a word.
type Cues = &'static [&'static str];

/// A regular expression for the text that precedes a password.
///
/// Compiling all patterns takes longer than checking a small set of manifests, so each one is
/// compiled only when a text has one of its cues.
struct PasswordPattern {
    form: ValueForm,
    cues: Cues,
    /// The regular expression, with `~` for each [`GAP`].
    source: String,
    /// The compiled form for ASCII text, which is faster to build.
    ascii_regex: OnceLock<bytes::Regex>,
    unicode_regex: OnceLock<bytes::Regex>,
}

impl PasswordPattern {
    /// Whether the pattern has a case-sensitive part, and so must search the original text. The
    /// other patterns search the text in lower case, because a pattern that ignores case takes
    /// several times as long to compile.
    fn needs_case(&self) -> bool {
        self.source.contains("(?-i:")
    }

    fn regex(&self, is_unicode: bool) -> &bytes::Regex {
        let regex = if is_unicode { &self.unicode_regex } else { &self.ascii_regex };
        regex.get_or_init(|| self.compile(is_unicode))
    }

    fn compile(&self, is_unicode: bool) -> bytes::Regex {
        let flags = if self.needs_case() { "im" } else { "m" };
        let pattern = format!("(?{flags}){}", self.source.replace('~', GAP));

        // ASCII classes compile and run much faster.
        let pattern = pattern
            .replace(r"\w", "[0-9a-z_]")
            .replace(r"\b", r"(?-u:\b)")
            .replace(r"\B", r"(?-u:\B)");
        if is_unicode {
            return constant_bytes_regex(&pattern, is_unicode);
        }

        // This only saves compile time. The regex compiler expands a small class such as `[ \t]`
        // into all its strings, to build a quick first search. The cues do that job already. Adding
        // bytes that ASCII text never has makes the classes too large to expand, and changes no
        // match.
        let widened = pattern.replace(r"\s", r"[\s\x80-\xff]").replace(r"[ \t]", r"[ \t\x80-\xff]");
        constant_bytes_regex(&widened, is_unicode)
    }
}

/// Normalises a text for the search for cues: lower case, with 0 for every digit.
fn normalise_for_cues(text: &str) -> String {
    text.to_ascii_lowercase().replace(|letter: char| letter.is_ascii_digit(), "0")
}

fn has_cue(cue_text: &str, cues: Cues) -> bool {
    cues.iter().any(|cue| match cue.strip_prefix(r"\b") {
        Some(prefix) => has_word_starting_with(cue_text, prefix),
        None => cue_text.contains(cue),
    })
}

fn has_word_starting_with(text: &str, prefix: &str) -> bool {
    text.match_indices(prefix)
        .any(|(at, _)| !text[..at].ends_with(|letter: char| letter.is_ascii_alphanumeric()))
}

/// The patterns for the text before a value; `~` stands for a [`GAP`].
///
/// If a pattern has a group `name`, that name decides whether the value is a password. If it has a
/// group `value`, that group is the value.
static PATTERNS: LazyLock<Vec<PasswordPattern>> = LazyLock::new(|| {
    // This matches only names that suggest a secret. Otherwise, in `script = "password = 'x'"`, the
    // match for `script` would consume the whole string and hide the password in it.
    let name = format!(r"(?P<name>[-\w.]*(?:{})[-\w.]*)", STEMS.join("|"));
    let patterns: [(ValueForm, Cues, &str); _] = [
        // Directives of Redis and Sentinel.
        (ValueForm::Words, &DIRECTIVE_CUES, &format!(r"(?:--|\bconfig~set~){DIRECTIVE}")),
        (ValueForm::Words, &["auth-pass"], r"\bsentinel~set~\S+~auth-pass~"),
        (
            ValueForm::WordsOrProse,
            &DIRECTIVE_CUES,
            &format!(r#"(?:^|["'#/|=]|\\n|\becho )[ \t]*{DIRECTIVE}"#),
        ),
        (ValueForm::DoubtfulWord, &DIRECTIVE_CUES, DIRECTIVE),
        // Options and commands of clients: `redis-cli -a`, `mysql -p`, `curl -u`, `AUTH`.
        (
            ValueForm::NextWord,
            &["-a"],
            &format!(r#"(?:(?:{CLIENT}|(?:^|\s)-[hp] \S+)[\s"']|=["'] ?|^)(?-i:-a)["']?~"#),
        ),
        (
            ValueForm::NextWord,
            &["mysql", "mariadb"],
            r"\b(?:mysql|mariadb)\w* (?:[^\n;|&]* )?(?-i:-p)",
        ),
        (ValueForm::NextWord, &["curl "], r#"\bcurl (?:[^\n;|&]* )?(?:-u|--user)~["']?[^\s:]*:"#),
        (ValueForm::NextWord, &["pass:"], r#"\s-pass\w* ["']?pass:"#),
        (
            ValueForm::WordsOrProse,
            &["auth"],
            &format!(
                r#"(?:{CLIENT} auth|(?:^|["']|\\n|\b(?:send|echo) )(?-i:AUTH))\\? (?:[-\w]+\\? +\b)?"#
            ),
        ),
        (
            ValueForm::DoubtfulWord,
            &["-a", "bearer ", "basic ", "password ", "identified by ", "auth "],
            r#"\s-a~|\b(?:bearer|basic|password|identified by) +|\bauth (?:\w+ )?"#,
        ),
        // Any option or assignment: `--name value`, `NAME=value`, `ENV NAME value`.
        (ValueForm::NextWord, &[r"\b-"], r#"(?:^|\B)--?(?P<name>[a-z][-\w.]*)~"#),
        (
            ValueForm::NextWord,
            &["="],
            r#"(?P<name>[a-z_][-\w.]*)(?:(?:\]|%5d|\[[01]?\])?=|["']?\]?[ \t]+=>?[ \t]*|["']=>[ \t]*)"#,
        ),
        (ValueForm::NextWord, &["env "], r"^[ \t]*(?-i:ENV) (?P<name>\w+) +"),
        // Strings in source code.
        (ValueForm::NextWord, &STEMS, &format!("{name}{ASSIGNS}(?P<value>{STRING})")),
        (
            ValueForm::NextWord,
            &["`"],
            &format!(r"{name}(?:(?:: string)? =|:) `(?P<value>[^`\n]+)`"),
        ),
        // `define('NAME', …)`, `getenv("NAME", …)`, `set :name, …`.
        (
            ValueForm::NextWord,
            &["(", "set :"],
            &format!(
                r#"(?:\(\s*["']|\(:|set :)(?P<name>[-\w.]+)(?:["'] ?)?,\s*(?:default ?= ?|\[ ?{STRING}, *)?(?P<value>{STRING})"#
            ),
        ),
        (
            ValueForm::NextWord,
            &["(\"", "('"],
            &format!(
                r"\b(?P<name>(?:set|with)\w+|password|auth)\((?:{STRING}, *)?(?P<value>{STRING})"
            ),
        ),
        (
            ValueForm::NextWord,
            &["#define ", "set $"],
            &format!(r"(?:#define +|\bset \$){name}[ \t]+(?P<value>{STRING})"),
        ),
        // Java properties.
        (ValueForm::NextWord, &[".pass"], r"^[ \t]*(?P<name>[-\w.]+\.pass\w*)[ \t]*[:=][ \t]*"),
        // Defaults in substitutions and templates.
        (ValueForm::NextWord, &["${"], r"(?P<value>\$\{(?P<name>\w+)[-=:][^}\n]*\})"),
        (ValueForm::NextWord, &["{{"], r"(?P<value>\{\{[^}\n]*?[.$](?P<name>\w*pass\w*)\b.*?\}\})"),
        // An entry of a container's `env`.
        (
            ValueForm::NextWord,
            &["value"],
            r#"\bname["']?: *["']?(?P<name>[-\w.]+)["']?,?\s+["']?value["']?: *"#,
        ),
        // A replacement of `sed`.
        (
            ValueForm::NextWord,
            &[r"\bs/", r"\bs|"],
            r"\bs[/|](?P<name>[^\s/|]+)[/|](?P<value>[^\n/|]+)[/|]",
        ),
        // XML elements and attributes.
        (
            ValueForm::NextWord,
            &["</"],
            &format!(r"<(?P<name>[-\w.:]+)(?: [^<>\n]*)?>\s*{XML_TEXT}"),
        ),
        (
            ValueForm::NextWord,
            &["</"],
            &format!(r#"(?:\b(?:name|key)=["']|name>)(?P<name>[-\w.:]+){XML_VALUE}{XML_TEXT}"#),
        ),
        (
            ValueForm::NextWord,
            &["value="],
            &format!(
                r#"\b(?:name|key)=["'](?P<name>[-\w.:]+)["'][^<>]*?\svalue=(?P<value>{STRING})"#
            ),
        ),
        (
            ValueForm::NextWord,
            &["value="],
            &format!(r#"\bvalue=(?P<value>{STRING})[^<>]*?\s(?:name|key)=["'](?P<name>[-\w.:]+)"#),
        ),
        // Keys of YAML and JSON.
        (
            ValueForm::WordsOrProse,
            &[": ", ":\t", "\":", "':"],
            r#"(?:^[ \t]*(?:- *)?|[#{,] *|["'])(?P<name>[a-z_][-\w.]*)(?:\\?["']: *|:[ \t]+(?:[|>]-?\r?\n\s*)?)"#,
        ),
        (ValueForm::DoubtfulWord, &[": "], r"(?P<name>[a-z_][-\w.]*): +"),
        // `label:host:port:database:password`, as in `live:redis:6379:0:sesame`. The part before
        // the port needs a character that is no hex digit, so that times and IPv6 addresses do not
        // match.
        (
            ValueForm::NextWord,
            &["0:0", "}:0"],
            r#"(?:[g-z.}][-\w.]*|[g-z]\w*:[a-f]\w*):(?:[0-9]{3,5}|\$\{[^}\n]*\}):[0-9]{1,2}:"#,
        ),
        // A URL with nothing but a password before the `@`.
        (ValueForm::NextWord, &["@"], r#"\b(?:redis|valkey)s?://(?P<value>[^\s:?]+)@"#),
        (ValueForm::DoubtfulWord, &["@"], r#"://(?P<value>[^\s:/@"']+)@"#),
    ];
    patterns
        .into_iter()
        .map(|(form, cues, source)| PasswordPattern {
            form,
            cues,
            source: source.to_owned(),
            ascii_regex: OnceLock::new(),
            unicode_regex: OnceLock::new(),
        })
        .collect()
});
/// A word that is about as long as one of [`OFTEN_MISSPELT`], up to its value.
static LONG_WORD: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(&format!(r"(?-u:\b)([A-Za-z][-A-Z_a-z]{{7,16}}){GAP}")));
/// A directive of Sentinel and the name of its master, up to its value.
static SENTINEL_DIRECTIVE: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(&format!(r"sentinel ([-A-Z_a-z]{{7,11}} \S+){GAP}")));
/// A line that may hold Redis ACL rules: one with `user`, or one with a rule such as `+@all`.
static ACL: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(&format!(
        r"(?im)(?:^.*?user{GAP}(?:\\\r?\n|\n\s*- |.)*|^.*(?:\+@[a-z]|~\*|(?-u:\b)on >).*)"
    ))
});
/// Distinguishes ACL rules from a sentence about a user.
static ACL_RULE: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(
        r#"(?i)(?:set|--|^[-\s]*|["'=]|[#:] ?)user[\s"',]|[\s"'=](?:on|off|allkeys|[+~]\S+)(?:[\s"',]|$)"#,
    )
});
/// An ACL rule that adds or removes a password (`>password`, `<password`) or its hash (`#hash`,
/// `!hash`).
static ACL_PASSWORD: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(r#"[\s,](?P<value>(?:\\?["'])*(?:\\?[<>]\S|[#!][0-9a-f]{64}))"#)
});
/// A redirection of the shell or a placeholder, with the two characters before it.
static REDIRECTION: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(
        r#"^(?:["'] [<>]+[./]|.\s(?:<<|<[-a-z]+>|</|>> |>&[12]|[<>]+(?:/dev/|/proc/|\S*\.(?:acl|conf|log|txt))))"#,
    )
});
/// The start of `scheme://user:password@host`. Scheme or user may be missing.
static LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    let user = format!("(?:{SUBSTITUTION}|[-$%+.0-9@A-Z_a-z])");
    constant_regex(&format!(
        r#"(?m)(?:^|[^0-9A-Za-z])(?P<scheme>[+0-9A-Za-z]*)://{user}*:|(?:^|[\s"'=,\[]){user}+:|(?:^|[\s=])["']?:"#
    ))
});
/// The password after [`LOGIN`]: up to the last `@` of the word that has the host.
static BEFORE_HOST: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(r"^((?:\S+ +){0,12}?\S*)@(?:[$\[{/A-Z_a-z]|[0-9]+\.[0-9]+\.[0-9]+\.)")
});
/// Text that only looks like a login: a port with the text after it, an image digest or an email
/// address.
static NO_LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(concat!(
        r#"^[^@]*?[0-9A-Za-z})]:(?:[0-9]{2,5}|\$[({]?[A-Z_]*PORT[)}]?)(?:/[0-9]*|/[-/_a-z]+)?(?:[\s"']|:[0-9]+:|[,;?][-.0-9A-Z\[\]_a-z]+[=:])"#,
        r"|^.?https?://[^:]+:[0-9]+/|^.?[^\s@]*@sha256:|^.?(?:mailto|serviceAccount|group|npm):",
    ))
});
static PRIVATE_KEY: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----(.*?)-----END"));

/// A value that may be a password.
#[derive(Clone, Debug)]
pub(super) struct PossiblePassword {
    /// The variable, field or option that has the value; empty if there is none.
    pub(super) name: String,
    pub(super) value: String,
    pub(super) confidence: Confidence,
}

/// Returns the possible passwords in a command line. Any other text is passed as one argument.
pub(super) fn find_candidates(arguments: &[&str]) -> Vec<PossiblePassword> {
    let command = JoinedArguments::new(arguments);
    let text = command.text.as_str();
    let cue_text = normalise_for_cues(text);

    let mut candidates = command.pattern_candidates(&cue_text);
    candidates.extend(command.misspelt_directive_candidates());
    if has_cue(&cue_text, &["user", "+@", "~*", "on >"]) {
        candidates.extend(
            command.acl_passwords().iter().map(|password| PossiblePassword::strong(password)),
        );
    }
    for argument in arguments {
        candidates.extend(login_passwords(argument).into_iter().map(PossiblePassword::strong));
    }
    if has_cue(&cue_text, &["private key"]) {
        for key in PRIVATE_KEY.captures_iter(text) {
            let body = key[1].replace("\\n", " ");
            candidates.extend(body.split_whitespace().map(PossiblePassword::strong));
        }
    }
    candidates
}

impl PossiblePassword {
    fn new(name: &str, value: &str, confidence: Confidence) -> Self {
        Self { name: name.to_owned(), value: value.to_owned(), confidence }
    }

    /// A value without a name that is a password because of where it stands.
    fn strong(value: &str) -> Self {
        Self::new("", value, Confidence::Strong)
    }
}

/// A command line as one text, so that a pattern can match across its arguments.
struct JoinedArguments<'a> {
    arguments: &'a [&'a str],
    /// The arguments, joined by spaces.
    text: String,
    /// The offset of each argument in `text`.
    starts: Vec<usize>,
}

impl<'a> JoinedArguments<'a> {
    fn new(arguments: &'a [&'a str]) -> Self {
        let mut starts = Vec::new();
        let mut offset = 0;
        for argument in arguments {
            starts.push(offset);
            offset += argument.len() + 1;
        }
        Self { arguments, text: arguments.join(" "), starts }
    }

    /// Returns the readings of the value that begins at `offset` of the text. These are the strings
    /// that different programs would take it for, with the whole value first.
    fn readings_at(&self, offset: usize, reach: ValueReach) -> Vec<String> {
        match self.starts.binary_search(&offset) {
            Ok(index) => self.readings_of_argument(index, reach),
            // The value begins inside the argument before `next`.
            Err(next) => readings(self.arguments[next - 1], offset - self.starts[next - 1], reach),
        }
    }

    /// Returns three readings of an argument: joined with the arguments that continue it, alone,
    /// and without its quotes.
    fn readings_of_argument(&self, index: usize, reach: ValueReach) -> Vec<String> {
        let first = self.arguments[index];
        let rest = &self.arguments[index + 1..];
        // In `[--requirepass, open, sesame]`, `sesame` continues the password. A substitution such
        // as `$(PASSWORD)` is complete by itself.
        let continuation_count =
            rest.iter().take_while(|next| is_literal(first) && reach.continues_into(next)).count();
        vec![
            self.arguments[index..=index + continuation_count].join(" "),
            first.to_owned(),
            first.trim_matches(['"', '\'']).to_owned(),
        ]
    }

    /// Returns the values that [`PATTERNS`] find. `cue_text` is the text as it is normalised for
    /// the search for cues.
    fn pattern_candidates(&self, cue_text: &str) -> Vec<PossiblePassword> {
        let lowercase = self.text.to_ascii_lowercase();
        let mut candidates = Vec::new();
        for pattern in PATTERNS.iter().filter(|pattern| has_cue(cue_text, pattern.cues)) {
            let needs_unicode = !self.text.is_ascii();
            let regex = pattern.regex(needs_unicode);
            let haystack = if pattern.needs_case() { &self.text } else { &lowercase };
            for groups in regex.captures_iter(haystack.as_bytes()) {
                candidates.extend(self.match_candidates(pattern.form, &groups));
            }
        }
        candidates
    }

    /// Returns the readings of the value of one match.
    fn match_candidates(
        &self,
        form: ValueForm,
        groups: &bytes::Captures<'_>,
    ) -> Vec<PossiblePassword> {
        let text = self.text.as_str();
        let matched = groups.get_match();
        let name = groups.name("name").map_or_default(|group| &text[group.range()]);
        // A pattern without a name, such as the one for `--requirepass`, matches only before a
        // password.
        let name_confidence = if name.is_empty() { Confidence::Strong } else { confidence(name) };
        let sentence_follows =
            form == ValueForm::WordsOrProse && is_sentence(line_from(text, matched.end()));

        let reach = match form {
            ValueForm::Words | ValueForm::WordsOrProse => ValueReach::UpToNextOption,
            ValueForm::NextWord | ValueForm::DoubtfulWord => ValueReach::OneWord,
        };
        let values = match groups.name("value") {
            Some(value) => vec![without_quotes(&text[value.range()]).to_owned()],
            None => self.readings_at(matched.end(), reach),
        };

        let mut candidates = Vec::new();
        // Plain words are prose in `# requirepass is not set`. They are a passphrase in
        // `requirepass open sesame`, and in `echo "requirepass open sesame" >> redis.conf`.
        if sentence_follows {
            let is_comment_or_message = text[matched.range()].contains(['#', '"', '\'']);
            let is_appended_to_file = line_from(text, matched.end()).contains(" >>");
            let is_passphrase = !is_comment_or_message || is_appended_to_file;
            // Only the whole passphrase counts. Its first word alone is no secret.
            if is_passphrase && let Some(whole) = values.first() {
                candidates.push(PossiblePassword::new(name, whole, name_confidence));
            }
        }
        // A doubtful value is at most weak, so it is redacted only if it looks generated.
        let is_doubtful = sentence_follows || form == ValueForm::DoubtfulWord;
        for value in &values {
            if is_doubtful {
                candidates.push(PossiblePassword::new(
                    "",
                    value,
                    name_confidence.min(Confidence::Weak),
                ));
            } else {
                candidates.push(PossiblePassword::new(name, value, name_confidence));
            }
        }
        candidates
    }

    /// Returns the values of password directives that have a typing error.
    fn misspelt_directive_candidates(&self) -> Vec<PossiblePassword> {
        let text = self.text.as_str();
        let mut candidates = Vec::new();
        for (name, value_start) in misspelt_directives(text) {
            let line_before_value = text[..value_start].rsplit('\n').next().unwrap_or_default();
            // `requirepas x` at the start of a line and `--requirepas x` are settings. Elsewhere, a
            // similar word with prose after it may be part of a sentence.
            let is_setting = line_before_value.trim_start().starts_with(name)
                || line_before_value.contains(&format!("--{name}"))
                || !is_sentence(line_from(text, value_start));
            let confidence = if is_setting { Confidence::Strong } else { Confidence::Weak };

            for value in self.readings_at(value_start, ValueReach::UpToNextOption) {
                candidates.push(PossiblePassword::new(name, &value, confidence));
            }
        }
        candidates
    }

    /// Returns the passwords and hashes in ACL rules: `>password`, `<password`, `#hash`, `!hash`.
    fn acl_passwords(&self) -> Vec<String> {
        let mut passwords = Vec::new();
        for acl_line in
            ACL.find_iter(&self.text).filter(|acl_line| ACL_RULE.is_match(acl_line.as_str()))
        {
            for groups in ACL_PASSWORD.captures_iter(acl_line.as_str()) {
                let Some(rule) = groups.name("value") else { continue };
                let start = acl_line.start() + rule.start();
                if is_redirection(&self.text, start) {
                    continue;
                }

                let rules = self.readings_at(start, ValueReach::OneWord);
                passwords.extend(rules.iter().filter_map(|rule| acl_rule_password(rule)));
            }
        }
        passwords
    }
}

/// Whether the `<` or `>` at `start` is a shell redirection or a placeholder, and not an ACL rule.
fn is_redirection(text: &str, start: usize) -> bool {
    let context_start = text.floor_char_boundary(start.saturating_sub(2));
    REDIRECTION.is_match(line_from(text, context_start))
}

fn acl_rule_password(rule: &str) -> Option<String> {
    let password = rule.trim_start_matches(['"', '\'', '\\']).strip_prefix(['>', '<', '#', '!'])?;
    Some(password.trim_matches(['"', '\'']).to_owned())
}

/// The password of each `user:password@host`, whether or not its special characters are encoded.
fn login_passwords(text: &str) -> Vec<&str> {
    let mut passwords = Vec::new();
    for line in text.lines().filter(|line| line.contains('@')) {
        passwords
            .extend(LOGIN.captures_iter(line).filter_map(|login| login_password(line, &login)));
    }
    passwords
}

/// Returns the password after a match of [`LOGIN`], or `None` if the match is not a login.
fn login_password<'t>(line: &'t str, login: &regex::Captures<'_>) -> Option<&'t str> {
    let matched = login.get_match();
    let up_to_next_url = line_from(line, matched.end()).split("://").next()?;
    let password = BEFORE_HOST.captures(up_to_next_url)?.get(1)?.as_str();

    // Without a scheme, any `word:` matches. That is no login if `//` follows, as in `http://a@b`,
    // or if several words follow, as in `contact: write to a@b`.
    let has_scheme = login.name("scheme").is_some();
    let is_word_or_template = !password.contains(' ') || password.starts_with("{{");
    let looks_like_login = has_scheme || (!password.starts_with("//") && is_word_or_template);
    if !looks_like_login || NO_LOGIN.is_match(line_from(line, matched.start())) {
        return None;
    }
    Some(password)
}

/// Returns each misspelt password directive, such as `requirepas` or `authpass mymaster`, and the
/// offset of its value.
fn misspelt_directives(text: &str) -> Vec<(&str, usize)> {
    let mut patterns: Vec<&Regex> = Vec::new();
    if has_misspelt_word(text) {
        patterns.push(&LONG_WORD);
    }
    if text.contains("sentinel ") {
        patterns.push(&SENTINEL_DIRECTIVE);
    }

    let mut directives = Vec::new();
    for groups in patterns.into_iter().flat_map(|pattern| pattern.captures_iter(text)) {
        if let Some(name) = groups.get(1)
            && is_misspelt(name.as_str())
        {
            directives.push((name.as_str(), groups.get_match().end()));
        }
    }
    directives
}

/// Whether the text has a word that is close to one of [`OFTEN_MISSPELT`]. The rest of a word after
/// a hyphen counts too, as in `--mastrauth`.
fn has_misspelt_word(text: &str) -> bool {
    let is_separator = |letter: char| !letter.is_ascii_alphabetic() && !matches!(letter, '-' | '_');
    let is_typo = |word: &str| !word.starts_with('-') && is_typo_of_any(word, &OFTEN_MISSPELT);
    for word in text.split(is_separator) {
        let mut tails = word.match_indices('-').map(|(at, _)| &word[at + 1..]);
        if is_typo(word) || tails.any(is_typo) {
            return true;
        }
    }
    false
}

/// Whether a text begins with a password directive that has a typing error.
pub(super) fn is_misspelt(text: &str) -> bool {
    match text.split_once(' ') {
        Some((directive, _master)) => is_typo_of_any(directive, &["auth-pass"]),
        None => is_typo_of_any(text, &OFTEN_MISSPELT),
    }
}

/// Whether the word differs from one of the names by one or two edits.
fn is_typo_of_any(word: &str, names: &[&str]) -> bool {
    names.iter().any(|name| is_typo_of(word, name))
}

fn is_typo_of(word: &str, name: &str) -> bool {
    const MAX_EDITS: usize = 2;
    if word.len().abs_diff(name.len()) > MAX_EDITS {
        return false;
    }

    // This is a quick test before the costly one. Each letter that the name lacks takes an edit, so
    // more such letters than edits rule out a typo.
    let mut foreign_letters =
        word.chars().filter(|letter| !name.contains(letter.to_ascii_lowercase()));
    if foreign_letters.nth(MAX_EDITS).is_some() {
        return false;
    }

    let edits = strsim::osa_distance(&word.to_ascii_lowercase(), name);
    (1..=MAX_EDITS).contains(&edits)
}

/// Whether a line begins with plain words, as prose does.
fn is_sentence(line: &str) -> bool {
    let Some((first, rest)) = line.split_once(' ') else { return false };
    let has_syntax = first.contains(['"', '\'', '\\', ',', ';', '$']);
    !has_syntax
        && rest.starts_with(char::is_alphabetic)
        && !line.split(' ').take(3).any(has_digits_and_letters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{string::string_regex, test_runner::TestRunner};

    #[test]
    fn every_match_of_a_pattern_has_a_cue_and_needs_no_unicode_in_ascii() {
        for pattern @ PasswordPattern { cues, source, .. } in PATTERNS.iter() {
            let unanchored = source
                .replace("[^", "\0")
                .replace('^', "")
                .replace('\0', "[^")
                .replace(r"\b", "")
                .replace(r"\B", "");
            let matches = string_regex(&unanchored.replace('~', GAP)).expect("a generator");
            let is_found = |text: String| {
                proptest::prop_assert!(has_cue(&normalise_for_cues(&text), cues), "{source}");
                let ascii = text.replace(|letter: char| !letter.is_ascii(), " ");
                proptest::prop_assert_eq!(
                    pattern.regex(false).find(ascii.as_bytes()),
                    pattern.regex(true).find(ascii.as_bytes())
                );
                Ok(())
            };
            TestRunner::new(redis_conformance_testing::seeded(32))
                .run(&matches, is_found)
                .expect("a cue");
        }
    }
}
