//! Finds where a password ends, and which text in it is secret.
//!
//! A value reaches as far as its author may have meant it, also where a shell, YAML or Redis would
//! cut it. In doubt it is longer.

use super::{REDACTED, byte_expression, expression, names::is_listed};
use regex::{Regex, bytes};
use std::sync::LazyLock;

/// Longer lines are cut, so that the time to scan a text stays linear.
const LONGEST: usize = 4096;
/// What a template, Compose, Kubernetes or a shell fills in. It may hold spaces and quotes.
pub(super) const SUBSTITUTION: &str =
    r"\{\{.*?\}\}|\$\{(?:[^{}\n]|\{[^{}\n]*\})*\}|\$\{[^}\n]*\}|\$\((?:[^()\n]|\([^()\n]*\))*\)";
const QUOTES: [&str; 3] = ["\\\"", "\"", "'"];
/// Syntax that can follow a value without a space.
const CLOSERS: [char; 8] = ['"', '\'', ';', ',', ')', ']', '}', '\\'];

/// A part of a word that no space ends.
static GROUP: LazyLock<Regex> = LazyLock::new(|| {
    expression(&format!(
        r#"^(?:{SUBSTITUTION}|`[^`]*`|\\"(?:\\\\\\.|.)*?\\"|"(?:{SUBSTITUTION}|\\.|[^"\\])*"|''[^ ',].*?''|'[^']*')"#
    ))
});
/// What follows the last quote of a string.
static AFTER_STRING: LazyLock<Regex> =
    LazyLock::new(|| expression(r#"^(?:[,;)\]}]*(?:\s|$)|[,;)\]}]+["'\\{\[]|>>|>/)"#));
/// The start of a line or string that holds one value and nothing else: `password: `, `- `,
/// `PASSWORD=`, `requirepass `.
static ONLY_KEY: LazyLock<Regex> = LazyLock::new(|| {
    expression(
        r#"(?:^| # )[\s#]*(?:- +|(?:- +|export )?(?:[-.0-9A-Z_a-z]+(?: *= *|:\s+)|(?:sentinel \S+ )?[a-z][-a-z]{5,}\s+))$"#,
    )
});
/// The key of a field in a connection string or a query, or the address in
/// `host:port:database:password`.
static FIELD_KEY: LazyLock<Regex> =
    LazyLock::new(|| expression(r"(?:[,;&?][%0-9A-Z\[\]_a-z]+=|:[0-9]+:)$"));
static NEXT_FIELD: LazyLock<Regex> = LazyLock::new(|| {
    expression(r"[,;&][A-Za-z][A-Z\[\]_a-z]+=|,[-0-9A-Z_a-z]+:[-.0-9_a-z]+:[0-9]")
});
static NEXT_COMMAND: LazyLock<Regex> = LazyLock::new(|| {
    expression(r"^(?:# |&& |\|\| |\\$|(?:redis|valkey)[-_][a-z]|psql |pg_|mysql)")
});
static NEXT_ARGUMENT: LazyLock<Regex> = LazyLock::new(|| {
    expression(
        r#"^(?:["'\\]*(?:--[a-z]|-[a-z](?:[ ",]|$)|[-.0-9A-Z_a-z]+["']?(?:=|: )|[<>~+&{]|[12]>|\$[({@A-Z])|[|;\]}])"#,
    )
});
/// A match begins and ends with ASCII.
static FILLED_IN: LazyLock<bytes::Regex> = LazyLock::new(|| {
    byte_expression(
        &format!(r"\\?\$*(?:{SUBSTITUTION}|`[^`]*`|\$(?:[A-Z_][0-9A-Z_]*|[0-9])\b)"),
        false,
    )
});
/// What stands in the place of a password and is none: half a substitution, a map, a placeholder, a
/// pattern, a URL, or the next option.
static NO_PASSWORD: LazyLock<Regex> = LazyLock::new(|| {
    expression(concat!(
        r"^(?:\\?\$+[({](?:[A-Z_]{2}|[a-z]+ )|\{\{[- .]|\{ ?[A-Za-z]+:(?: |$)|\.\*[$/|#\\ ]|[a-z]+://|-a |--[-a-z.]+[ =]|[12]>(?:[&/>]|$))",
        r"|^(?:%s|%%.+%%|<[-A-Z_a-z ]+>|<[-a-z]+|--[-a-z.]+|-[a-z]|[[:punct:]]{0,4}|\*+)$",
    ))
});
static FILE_OR_ADDRESS: LazyLock<Regex> =
    LazyLock::new(|| expression(r"[\s:]|\.[a-z]{2,5}(?:$|/)|^(?:\.?/[-.0-9_a-z]+){2,}/?$"));

/// Which words after its first one belong to a value without quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Only those that look generated: `-a password ping`.
    Word,
    /// All up to the next option or field: `--requirepass two words --port 1`.
    Argument,
    /// All up to the end of the line or string: `password: two words`.
    Line,
}

impl Reach {
    /// Whether the first word of `rest` continues the value.
    pub(super) fn includes(self, rest: &str) -> bool {
        let Some(word) = rest.split_whitespace().next().filter(|_| !NEXT_COMMAND.is_match(rest))
        else {
            return false;
        };
        self == Self::Line
            || !NEXT_ARGUMENT.is_match(rest)
                && (self == Self::Argument || generated_words(word).next().is_some())
    }
}

pub(super) fn line_from(text: &str, start: usize) -> &str {
    let rest = &text[start..];
    rest[..rest.floor_char_boundary(LONGEST)].lines().next().unwrap_or_default()
}

/// The value at `start`: first all of it as it is written, then as programs may read it. What
/// stands before it can widen `reach`.
pub(super) fn readings(text: &str, start: usize, reach: Reach) -> Vec<String> {
    let before = text[text.ceil_char_boundary(start.saturating_sub(LONGEST))..start]
        .rsplit('\n')
        .next()
        .unwrap_or_default();
    let (line, (open, key)) = (line_from(text, start), open_quotes(before));
    let is_field = FIELD_KEY.is_match(key);
    let field_end = |from| NEXT_FIELD.find_at(line, from).map_or(line.len(), |field| field.start());
    let line = if is_field {
        &line[..field_end(GROUP.find(line).map_or(0, |group| group.end()))]
    } else {
        line
    };
    let first = Word::at(line, 0, &open);
    let word = without_quotes(&line[..first.text_end]);
    let reach = match reach {
        _ if word.len() < first.text_end || word.starts_with('$') => Reach::Word,
        // After `AUTH=no` a command follows, and after `password: no` the rest of a passphrase.
        _ if !is_literal(word)
            && (!word.starts_with(char::is_alphanumeric) || key.ends_with('=')) =>
        {
            Reach::Word
        }
        _ if ONLY_KEY.is_match(key) => Reach::Line,
        _ if is_field || key.ends_with(": ") => Reach::Argument,
        reach => reach,
    };
    let mut last = first;
    loop {
        let rest = line[last.end..].trim_start();
        let ends_command = (reach != Reach::Line || key.ends_with('='))
            && line[last.text_end..last.end].contains([';', ')', ']', '}']);
        if last.ends_string || !(if ends_command { Reach::Word } else { reach }).includes(rest) {
            break;
        }
        last = Word::at(line, line.len() - rest.len(), &open);
    }
    let whole =
        without_quotes(&line[..if reach == Reach::Line { last.end } else { last.text_end }]);
    let mut readings = vec![whole.to_owned(), word.to_owned()];
    if word.contains(['"', '\'', '\\']) && !FILLED_IN.is_match(word.as_bytes()) {
        readings.extend(shlex::split(&line[..first.text_end]).map(|words| words.join(" ")));
        readings.extend(serde_json::from_str(&format!("\"{}\"", word.replace("\\$", "$"))).ok());
    }
    if !GROUP.is_match(line) {
        readings.extend(NEXT_FIELD.split(word).next().map(str::to_owned));
        readings.extend(
            word.split(['"', '\'', ';', '&', '|', ',', '>', '/'])
                .next()
                .filter(|start| start.len() >= 8)
                .map(str::to_owned),
        );
    }
    readings.dedup();
    readings
}

/// The quotes that are open at the end of a text, and the text after the last of them.
fn open_quotes(text: &str) -> (Vec<&'static str>, &str) {
    let mut open: Vec<(&str, usize)> = Vec::new();
    for (at, _) in text.match_indices(['"', '\'']) {
        let Some(quote) = QUOTES.into_iter().find(|quote| text[..=at].ends_with(quote)) else {
            continue;
        };
        match open.iter().position(|(other, _)| *other == quote) {
            Some(depth) => open.truncate(depth),
            // An apostrophe.
            None if text[..at].ends_with(char::is_alphanumeric) => {}
            None => open.push((quote, at + 1)),
        }
    }
    (
        open.iter().map(|(quote, _)| *quote).collect(),
        &text[open.last().map_or(0, |(_, end)| *end)..],
    )
}

pub(super) fn without_quotes(word: &str) -> &str {
    let mut pairs = QUOTES.into_iter().map(|quote| (quote, quote)).chain([("<![CDATA[", "]]>")]);
    pairs
        .find_map(|(open, close)| word.strip_prefix(open)?.strip_suffix(close))
        .map_or(word, without_quotes)
}

/// A word of bare, quoted and substituted parts.
#[derive(Clone, Copy)]
struct Word {
    end: usize,
    /// The end without [`CLOSERS`].
    text_end: usize,
    /// Whether the string around the word ends with it.
    ends_string: bool,
}

impl Word {
    fn at(line: &str, start: usize, open: &[&str]) -> Self {
        let mut word = Self { end: start, text_end: start, ends_string: false };
        while let Some(letter) =
            line[word.end..].chars().next().filter(|letter| !letter.is_whitespace())
        {
            let rest = &line[word.end..];
            let after_outer = open
                .iter()
                .find_map(|quote| rest.strip_prefix(quote))
                .filter(|_| !rest.starts_with("''"));
            let is_line_break =
                rest.starts_with(r"\r\n") || !open.is_empty() && rest.starts_with(r"\n");
            if is_line_break || after_outer.is_some_and(|after| AFTER_STRING.is_match(after)) {
                return Self { ends_string: true, ..word };
            }
            if let Some(group) = (letter.is_ascii_punctuation() && after_outer.is_none())
                .then(|| GROUP.find(rest))
                .flatten()
            {
                let (is_first, after) = (word.end == 0, &rest[group.end()..]);
                word.end += group.end();
                word.text_end = word.end;
                if is_first && AFTER_STRING.is_match(after) {
                    return Self { ends_string: !after.starts_with(' '), ..word };
                }
            } else {
                word.end += rest
                    .chars()
                    .take(if letter == '\\' { 2 } else { 1 })
                    .map(char::len_utf8)
                    .sum::<usize>();
                word.text_end = if CLOSERS.contains(&letter) { word.text_end } else { word.end };
            }
        }
        word
    }
}

/// The texts that the substitutions of a value can yield: `${NAME:-text}`,
/// `{{ .Values.name | default "text" }}`.
pub(super) fn defaults(value: &str) -> Vec<String> {
    static OF_VARIABLE: LazyLock<Regex> =
        LazyLock::new(|| expression(r"^\\?\$+\{[.0-9A-Z_a-z]+(?::?[-=+](.+)|:([^?].{3,}))\}$"));
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        expression(r#"\\".*?\\"|"(?:\\.|[^"\\])*"|`[^`]*`|'[^']*'|[$.0-9A-Z_a-z]+|[()|]"#)
    });
    // Other functions take names and messages.
    const RETURN_ARGUMENT: &str =
        "default coalesce ternary or print printf cat quote squote b64enc";
    let mut defaults = Vec::new();
    for substitution in FILLED_IN.find_iter(value.as_bytes()).map(|found| &value[found.range()]) {
        let variable =
            substitution.contains("${").then(|| OF_VARIABLE.captures(substitution)).flatten();
        defaults
            .extend(variable.map(|groups| without_quotes(groups.extract::<1>().1[0]).to_owned()));
        let Some(template) = substitution.strip_prefix("{{") else { continue };
        let (mut is_returned, mut outer) = (true, Vec::new());
        for token in TOKEN.find_iter(template).map(|token| token.as_str()) {
            match token {
                "(" => outer.push(is_returned),
                ")" => is_returned = outer.pop().unwrap_or(true),
                _ if token.starts_with(char::is_alphabetic) => {
                    is_returned = is_listed(RETURN_ARGUMENT, token);
                }
                _ if !is_returned || token.starts_with(['.', '$', '|']) || token.contains("%s") => {
                }
                _ => defaults.push(without_quotes(token).trim_matches('`').to_owned()),
            }
        }
    }
    defaults
}

/// The pieces that programs cut a password into and name in their messages: surplus arguments, and
/// the variable in `pa$sword`.
pub(super) fn pieces(password: &str) -> impl Iterator<Item = &str> {
    static VARIABLE: LazyLock<Regex> =
        LazyLock::new(|| expression(r"(?:^|[^$])\$([A-Z_a-z][0-9A-Z_a-z]{2,})"));
    let names = password
        .contains('$')
        .then(|| VARIABLE.captures_iter(password))
        .into_iter()
        .flatten()
        .filter_map(|groups| groups.get(1));
    let variables = names
        .filter(|name| is_mixed(name.as_str()) || name.start() > 1 && !name.as_str().contains('_'))
        .map(|name| name.as_str());
    variables.chain(generated_words(password)).filter(move |piece| *piece != password)
}

fn generated_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric())
        .filter(|word| is_mixed(word) && looks_generated(word))
}

/// Whether a value has text of its own, and is no placeholder or switch.
pub(super) fn is_literal(value: &str) -> bool {
    let value = value.trim_start_matches(['"', '\'']);
    if FILLED_IN.find(value.as_bytes()).is_some_and(|substitution| substitution.start() == 0) {
        // Other text is the rest of a command, as in `s/a/$B/g`.
        let is_joined = |text: &str| {
            text.trim_start_matches(['"', '\'', '-', '_', '!']).starts_with(char::is_alphanumeric)
        };
        return FILLED_IN
            .split(value.as_bytes())
            .map(String::from_utf8_lossy)
            .any(|text| is_joined(&text) || generated_words(&text).next().is_some());
    }
    !NO_PASSWORD.is_match(value)
        && !value.contains(REDACTED.trim_end_matches(']'))
        && !is_switch(value)
}

/// Whether a value only turns something on or off.
pub(crate) fn is_switch(value: &str) -> bool {
    const SWITCHES: &str = "yes no true false on off none null enabled disabled optional required \
                            0 1 trust md5 scram-sha-256";
    is_listed(SWITCHES, &value.to_ascii_lowercase())
}

/// Whether a value is taken for a secret under any name. It is stricter than [`looks_generated`],
/// which `cache01` and `1048576kb` pass.
pub(crate) fn looks_random(value: &str) -> bool {
    let has_both_cases =
        |word: &str| word.contains(char::is_uppercase) && word.contains(char::is_lowercase);
    let is_random = |word: &str| {
        word.matches(char::is_alphabetic).count() >= 4
            && word.len() >= if has_both_cases(word) { 8 } else { 16 }
    };
    !value.contains(char::is_whitespace) && generated_words(value).any(is_random)
}

pub(super) fn is_mixed(value: &str) -> bool {
    value.contains(|letter: char| letter.is_ascii_digit()) && value.contains(char::is_alphabetic)
}

pub(super) fn looks_generated(value: &str) -> bool {
    value.len() >= if is_mixed(value) { 7 } else { 16 } && !FILE_OR_ADDRESS.is_match(value)
}
