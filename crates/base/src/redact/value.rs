//! Finds where a password in a text ends, and judges whether a value looks like a real password.
//! The redactor uses this once it has found the start of a value.
//!
//! A value reaches as far as its author may have meant it to, even where a shell, YAML or Redis
//! would cut it. In doubt, the longer value is taken. The "readings" of a value are the strings
//! that different programs would take it for.

use super::{REDACTED, constant_bytes_regex, constant_regex, names::is_listed};
use regex::{Regex, bytes};
use std::sync::LazyLock;

/// Longer lines are cut, so that the time to scan a text stays linear.
const LONGEST_LINE: usize = 4096;
/// A substitution of a template, Compose, Kubernetes or a shell. It may hold spaces and quotes.
pub(super) const SUBSTITUTION: &str =
    r"\{\{.*?\}\}|\$\{(?:[^{}\n]|\{[^{}\n]*\})*\}|\$\{[^}\n]*\}|\$\((?:[^()\n]|\([^()\n]*\))*\)";
const QUOTES: [&str; 3] = ["\\\"", "\"", "'"];
/// Syntax that can follow a value without a space.
const CLOSERS: [char; 8] = ['"', '\'', ';', ',', ')', ']', '}', '\\'];

/// A quoted or substituted part of a word. A space inside it does not end the word.
static QUOTED_PART: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(&format!(
        r#"^(?:{SUBSTITUTION}|`[^`]*`|\\"(?:\\\\\\.|.)*?\\"|"(?:{SUBSTITUTION}|\\.|[^"\\])*"|''[^ ',].*?''|'[^']*')"#
    ))
});
/// The text that can follow the closing quote of a string.
static AFTER_STRING: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r#"^(?:[,;)\]}]*(?:\s|$)|[,;)\]}]+["'\\{\[]|>>|>/)"#));
/// The start of a line or string that holds one value and nothing else: `password: `, `- `,
/// `PASSWORD=`, `requirepass `.
static ONLY_KEY: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(
        r#"(?:^| # )[\s#]*(?:- +|(?:- +|export )?(?:[-.0-9A-Z_a-z]+(?: *= *|:\s+)|(?:sentinel \S+ )?[a-z][-a-z]{5,}\s+))$"#,
    )
});
/// The key of a field in a connection string or a query, or the address in
/// `host:port:database:password`.
static FIELD_KEY: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r"(?:[,;&?][%0-9A-Z\[\]_a-z]+=|:[0-9]+:)$"));
/// The start of the next field in a connection string or a query.
static NEXT_FIELD: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(r"[,;&][A-Za-z][A-Z\[\]_a-z]+=|,[-0-9A-Z_a-z]+:[-.0-9_a-z]+:[0-9]")
});
/// A comment, a shell operator or a known program, any of which ends a value.
static NEXT_COMMAND: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(r"^(?:# |&& |\|\| |\\$|(?:redis|valkey)[-_][a-z]|psql |pg_|mysql)")
});
/// The start of another option, assignment or piece of syntax, which does not continue a value.
static NEXT_ARGUMENT: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(
        r#"^(?:["'\\]*(?:--[a-z]|-[a-z](?:[ ",]|$)|[-.0-9A-Z_a-z]+["']?(?:=|: )|[<>~+&{]|[12]>|\$[({@A-Z])|[|;\]}])"#,
    )
});
/// Any substitution, also in backticks or as `$NAME`. A match begins and ends with ASCII.
static ANY_SUBSTITUTION: LazyLock<bytes::Regex> = LazyLock::new(|| {
    let is_unicode = false;
    constant_bytes_regex(
        &format!(r"\\?\$*(?:{SUBSTITUTION}|`[^`]*`|\$(?:[A-Z_][0-9A-Z_]*|[0-9])\b)"),
        is_unicode,
    )
});
/// Text in the position of a password that is not one: half a substitution, a map, a placeholder, a
/// pattern, a URL, or the next option.
static NO_PASSWORD: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(concat!(
        r"^(?:\\?\$+[({](?:[A-Z_]{2}|[a-z]+ )|\{\{[- .]|\{ ?[A-Za-z]+:(?: |$)|\.\*[$/|#\\ ]|[a-z]+://|-a |--[-a-z.]+[ =]|[12]>(?:[&/>]|$))",
        r"|^(?:%s|%%.+%%|<[-A-Z_a-z ]+>|<[-a-z]+|--[-a-z.]+|-[a-z]|[[:punct:]]{0,4}|\*+)$",
    ))
});
static FILE_OR_ADDRESS: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r"[\s:]|\.[a-z]{2,5}(?:$|/)|^(?:\.?/[-.0-9_a-z]+){2,}/?$"));

/// Which words after its first one belong to a value without quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueReach {
    /// The value is one word: `-a password ping`. Further words belong to it only if they look
    /// generated.
    OneWord,
    /// All words up to the next option or field belong to it: `--requirepass two words --port 1`.
    UpToNextOption,
    /// All words up to the end of the line or string belong to it: `password: two words`.
    RestOfLine,
}

impl ValueReach {
    /// Whether the first word of `rest` continues the value.
    pub(super) fn continues_into(self, rest: &str) -> bool {
        let Some(word) = rest.split_whitespace().next() else { return false };
        if NEXT_COMMAND.is_match(rest) {
            return false;
        }

        match self {
            Self::RestOfLine => true,
            Self::UpToNextOption => !NEXT_ARGUMENT.is_match(rest),
            Self::OneWord => {
                !NEXT_ARGUMENT.is_match(rest) && generated_words(word).next().is_some()
            }
        }
    }
}

/// Returns the rest of the line from `start`, cut at [`LONGEST_LINE`] bytes.
pub(super) fn line_from(text: &str, start: usize) -> &str {
    let rest = &text[start..];
    rest[..rest.floor_char_boundary(LONGEST_LINE)].lines().next().unwrap_or_default()
}

/// Returns the readings of the value at `start`: first the whole value as it is written, then the
/// forms in which programs may read it.
///
/// `default_reach` applies unless the text before the value shows how far it reaches. For example,
/// a value after `password: ` at the start of a line fills that line.
pub(super) fn readings(text: &str, start: usize, default_reach: ValueReach) -> Vec<String> {
    let (enclosing_quotes, text_before) = open_quotes(line_before(text, start));
    let is_field = FIELD_KEY.is_match(text_before);
    let mut line = line_from(text, start);
    if is_field {
        line = up_to_next_field(line);
    }

    let first_word = ValueWord::at(line, 0, &enclosing_quotes);
    let first_as_written = &line[..first_word.end_before_closers];
    let reach = if stands_alone(first_as_written, text_before) {
        ValueReach::OneWord
    } else if ONLY_KEY.is_match(text_before) {
        ValueReach::RestOfLine
    } else if is_field || text_before.ends_with(": ") {
        ValueReach::UpToNextOption
    } else {
        default_reach
    };

    let final_word = last_word(line, first_word, &enclosing_quotes, text_before, reach);
    // A value that fills its line keeps a final `)` or `;`, as in `DB_PASSWORD=sesame)`. Elsewhere
    // such a character is syntax.
    let end = if reach == ValueReach::RestOfLine {
        final_word.end
    } else {
        final_word.end_before_closers
    };

    let mut readings = vec![without_quotes(&line[..end]).to_owned()];
    readings.extend(first_word_readings(line, first_as_written));
    readings.dedup();
    readings
}

/// Returns the part of the line before `end`, cut at [`LONGEST_LINE`] bytes.
fn line_before(text: &str, end: usize) -> &str {
    let start = text.ceil_char_boundary(end.saturating_sub(LONGEST_LINE));
    text[start..end].rsplit('\n').next().unwrap_or_default()
}

/// Cuts a line where the next field of a connection string begins.
fn up_to_next_field(line: &str) -> &str {
    // A quoted value may contain what looks like a field, as in `"a,ssl=b"`, so search after it.
    let after_group = QUOTED_PART.find(line).map_or(0, |group| group.end());
    match NEXT_FIELD.find_at(line, after_group) {
        Some(field) => &line[..field.start()],
        None => line,
    }
}

/// Whether the first word of a value is all of it, so that plain words after it are something else.
fn stands_alone(as_written: &str, text_before: &str) -> bool {
    let word = without_quotes(as_written);
    let is_quoted = word.len() < as_written.len();
    if is_quoted || word.starts_with('$') {
        return true;
    }

    if is_literal(word) {
        return false;
    }

    // The word is a switch or a placeholder. In `AUTH=no redis-cli` a command follows it, but in
    // `password: no way in` it begins a passphrase.
    let may_begin_passphrase =
        word.starts_with(char::is_alphanumeric) && !text_before.ends_with('=');
    !may_begin_passphrase
}

/// Returns the last word of the value that begins with `first`.
fn last_word(
    line: &str,
    first: ValueWord,
    enclosing_quotes: &[&str],
    text_before: &str,
    reach: ValueReach,
) -> ValueWord {
    // In a shell command, `;` or a closing bracket ends the value: `--requirepass x; true`. In a
    // line such as `password: open; sesame` it does not.
    let may_be_command = reach != ValueReach::RestOfLine || text_before.ends_with('=');
    let mut last = first;
    while !last.ends_string {
        let closers = &line[last.end_before_closers..last.end];
        let ends_command = may_be_command && closers.contains([';', ')', ']', '}']);
        let next_reach = if ends_command { ValueReach::OneWord } else { reach };

        let rest = line[last.end..].trim_start();
        if !next_reach.continues_into(rest) {
            break;
        }
        last = ValueWord::at(line, line.len() - rest.len(), enclosing_quotes);
    }
    last
}

/// Returns the readings of a value's first word, which is `as_written` at the start of `line`.
fn first_word_readings(line: &str, as_written: &str) -> Vec<String> {
    const SHORTEST_PREFIX: usize = 8;
    let word = without_quotes(as_written);
    let mut readings = vec![word.to_owned()];

    // A shell and a JSON parser each remove quotes and backslashes: `a\"b` becomes `a"b`.
    if word.contains(['"', '\'', '\\']) && !ANY_SUBSTITUTION.is_match(word.as_bytes()) {
        if let Some(shell_words) = shlex::split(as_written) {
            readings.push(shell_words.join(" "));
        }
        let json = format!("\"{}\"", word.replace("\\$", "$"));
        if let Ok(unescaped) = serde_json::from_str::<String>(&json) {
            readings.push(unescaped);
        }
    }

    // A program may cut a word without quotes at a separator: `opensesame;true` becomes
    // `opensesame`.
    if !QUOTED_PART.is_match(line) {
        if let Some(field) = NEXT_FIELD.split(word).next() {
            readings.push(field.to_owned());
        }
        if let Some(prefix) = word.split(['"', '\'', ';', '&', '|', ',', '>', '/']).next()
            && prefix.len() >= SHORTEST_PREFIX
        {
            readings.push(prefix.to_owned());
        }
    }
    readings
}

/// Returns the quotes that are still open at the end of a text, and the text after the last of
/// them. For `sh -c "echo 'requirepass `, these are `"` and `'`, and the text `requirepass `.
fn open_quotes(text: &str) -> (Vec<&'static str>, &str) {
    // Each open quote, with the offset at which its string begins.
    let mut open: Vec<(&str, usize)> = Vec::new();
    for (at, _) in text.match_indices(['"', '\'']) {
        let Some(quote) = QUOTES.into_iter().find(|quote| text[..=at].ends_with(quote)) else {
            continue;
        };
        match open.iter().position(|(other, _)| *other == quote) {
            // The quote closes its string, and any string that is open inside it.
            Some(depth) => open.truncate(depth),
            // A quote right after a letter or digit is an apostrophe, and opens no string.
            None if text[..at].ends_with(char::is_alphanumeric) => {}
            None => open.push((quote, at + 1)),
        }
    }

    let quotes = open.iter().map(|(quote, _)| *quote).collect();
    let after_last_quote = open.last().map_or(0, |(_, end)| *end);
    (quotes, &text[after_last_quote..])
}

/// Removes every layer of quotes or CDATA markers around a word.
pub(super) fn without_quotes(word: &str) -> &str {
    let between = |open: &str, close: &str| word.strip_prefix(open)?.strip_suffix(close);
    for quote in QUOTES {
        if let Some(inner) = between(quote, quote) {
            return without_quotes(inner);
        }
    }
    between("<![CDATA[", "]]>").map_or(word, without_quotes)
}

/// A word of bare, quoted and substituted parts.
#[derive(Clone, Copy)]
struct ValueWord {
    /// The offset in the line at which the word ends.
    end: usize,
    /// The offset at which it ends without trailing syntax ([`CLOSERS`]). In `sesame);` that is
    /// after `sesame`.
    end_before_closers: usize,
    /// Whether a string ends with this word, so that no further word can belong to the value.
    ends_string: bool,
}

impl ValueWord {
    /// Reads the word at `start`. `enclosing_quotes` lists the quotes of the strings that enclose
    /// it.
    fn at(line: &str, start: usize, enclosing_quotes: &[&str]) -> Self {
        let mut word = Self { end: start, end_before_closers: start, ends_string: false };
        while let Some(letter) = line[word.end..].chars().next() {
            if letter.is_whitespace() {
                break;
            }

            let rest = &line[word.end..];
            let after_quote = after_enclosing_quote(rest, enclosing_quotes);
            // An escaped line break ends the value too: `printf 'requirepass x\nport 1'`.
            let is_line_break = rest.starts_with(r"\r\n")
                || (!enclosing_quotes.is_empty() && rest.starts_with(r"\n"));
            if is_line_break
                || after_quote.is_some_and(|following_text| AFTER_STRING.is_match(following_text))
            {
                return Self { ends_string: true, ..word };
            }

            let may_begin_group = letter.is_ascii_punctuation() && after_quote.is_none();
            if may_begin_group && let Some(quoted_part) = QUOTED_PART.find(rest) {
                let begins_value = word.end == 0;
                let following_text = &rest[quoted_part.end()..];
                word.end += quoted_part.end();
                word.end_before_closers = word.end;
                // The whole value is one quoted string, as in `"open sesame","--port"`. More words
                // can follow it only after a space.
                if begins_value && AFTER_STRING.is_match(following_text) {
                    return Self { ends_string: !following_text.starts_with(' '), ..word };
                }
            } else {
                // A backslash takes the next character with it.
                let char_count = if letter == '\\' { 2 } else { 1 };
                word.end += rest.chars().take(char_count).map(char::len_utf8).sum::<usize>();
                if !CLOSERS.contains(&letter) {
                    word.end_before_closers = word.end;
                }
            }
        }
        word
    }
}

/// If the text begins with one of the `open` quotes, returns the rest after it. `''` does not
/// count, because that is how YAML writes a quote inside a string.
fn after_enclosing_quote<'t>(text: &'t str, open: &[&str]) -> Option<&'t str> {
    if text.starts_with("''") {
        return None;
    }
    open.iter().find_map(|quote| text.strip_prefix(quote))
}

/// Returns the default values of the substitutions in a value: `${NAME:-text}`,
/// `{{ .Values.name | default "text" }}`.
pub(super) fn defaults(value: &str) -> Vec<String> {
    static VARIABLE_WITH_DEFAULT: LazyLock<Regex> =
        LazyLock::new(|| constant_regex(r"^\\?\$+\{[.0-9A-Z_a-z]+(?::?[-=+](.+)|:([^?].{3,}))\}$"));

    let mut defaults = Vec::new();
    for matched in ANY_SUBSTITUTION.find_iter(value.as_bytes()) {
        let substitution = &value[matched.range()];
        if substitution.contains("${")
            && let Some(groups) = VARIABLE_WITH_DEFAULT.captures(substitution)
        {
            let (_, [default]) = groups.extract();
            defaults.push(without_quotes(default).to_owned());
        }
        if let Some(template) = substitution.strip_prefix("{{") {
            defaults.extend(template_defaults(template));
        }
    }
    defaults
}

/// Returns the literals that an expression of a Go template can evaluate to.
fn template_defaults(template: &str) -> Vec<String> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        constant_regex(r#"\\".*?\\"|"(?:\\.|[^"\\])*"|`[^`]*`|'[^']*'|[$.0-9A-Z_a-z]+|[()|]"#)
    });
    // These functions return an argument, as in `default "sesame"`. The arguments of other
    // functions are names or messages, as in `include "shop.password"`.
    const RETURN_ARGUMENT: &str =
        "default coalesce ternary or print printf cat quote squote b64enc";

    let mut defaults = Vec::new();
    // Whether the current function returns its arguments. A constant outside any function is
    // returned too.
    let mut is_returned = true;
    // The same for the function before each open parenthesis.
    let mut enclosing = Vec::new();
    for token in TOKEN.find_iter(template).map(|token| token.as_str()) {
        match token {
            "(" => enclosing.push(is_returned),
            ")" => is_returned = enclosing.pop().unwrap_or(true),
            function if function.starts_with(char::is_alphabetic) => {
                is_returned = is_listed(RETURN_ARGUMENT, function);
            }
            argument => {
                let is_constant =
                    !argument.starts_with(['.', '$', '|']) && !argument.contains("%s");
                if is_returned && is_constant {
                    defaults.push(without_quotes(argument).trim_matches('`').to_owned());
                }
            }
        }
    }
    defaults
}

/// Returns the pieces of a password that programs may cut off and print in their messages, such as
/// surplus arguments, or the supposed variable in `pa$sword`.
pub(super) fn pieces(password: &str) -> impl Iterator<Item = &str> {
    let mut pieces = accidental_variables(password);
    pieces.extend(generated_words(password));
    pieces.retain(|piece| *piece != password);
    pieces.into_iter()
}

/// Returns the parts of a password that a program would mistake for the name of a variable.
fn accidental_variables(password: &str) -> Vec<&str> {
    static VARIABLE: LazyLock<Regex> =
        LazyLock::new(|| constant_regex(r"(?:^|[^$])\$([A-Z_a-z][0-9A-Z_a-z]{2,})"));

    let mut variables = Vec::new();
    if !password.contains('$') {
        return variables;
    }
    for name in VARIABLE.captures_iter(password).filter_map(|groups| groups.get(1)) {
        // `$s3cret` and `pa$sword` look accidental. `$PASSWORD` and `x$MY_VAR` look like real
        // variables, whose names are not secret.
        let follows_text = name.start() > 1;
        if has_digits_and_letters(name.as_str()) || (follows_text && !name.as_str().contains('_')) {
            variables.push(name.as_str());
        }
    }
    variables
}

/// Returns the words of a text that have digits and letters, and look like generated passwords.
fn generated_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric())
        .filter(|word| has_digits_and_letters(word) && looks_generated(word))
}

/// Whether a value has text of its own, as opposed to being a substitution, a placeholder or a
/// switch such as `yes`.
pub(super) fn is_literal(value: &str) -> bool {
    let value = value.trim_start_matches(['"', '\'']);
    let begins_with_substitution = ANY_SUBSTITUTION
        .find(value.as_bytes())
        .is_some_and(|substitution| substitution.start() == 0);
    if begins_with_substitution {
        // `${PREFIX}sesame` has text of its own, and `${PASSWORD}` has none.
        let mut other_parts = ANY_SUBSTITUTION.split(value.as_bytes()).map(String::from_utf8_lossy);
        return other_parts.any(|part| is_part_of_password(&part));
    }

    let is_placeholder =
        NO_PASSWORD.is_match(value) || value.contains(REDACTED.trim_end_matches(']'));
    !is_placeholder && !is_switch(value)
}

/// Whether text next to a substitution belongs to the password. Other text is the rest of a
/// command, as in `s/a/$B/g`.
fn is_part_of_password(text: &str) -> bool {
    let is_joined =
        text.trim_start_matches(['"', '\'', '-', '_', '!']).starts_with(char::is_alphanumeric);
    is_joined || generated_words(text).next().is_some()
}

/// Whether a value only turns something on or off.
pub fn is_switch(value: &str) -> bool {
    const SWITCHES: &str = "yes no true false on off none null enabled disabled optional required \
                            0 1 trust md5 scram-sha-256";
    is_listed(SWITCHES, &value.to_ascii_lowercase())
}

/// Whether a value looks so random that it counts as a secret under any name. This is stricter than
/// [`looks_generated`], which accepts `cache01` and `1048576kb`.
pub fn looks_random(value: &str) -> bool {
    !value.contains(char::is_whitespace) && generated_words(value).any(is_random_word)
}

fn is_random_word(word: &str) -> bool {
    let has_both_cases = word.contains(char::is_uppercase) && word.contains(char::is_lowercase);
    let min_length = if has_both_cases { 8 } else { 16 };
    word.matches(char::is_alphabetic).count() >= 4 && word.len() >= min_length
}

/// Whether a value has both digits and letters.
pub(super) fn has_digits_and_letters(value: &str) -> bool {
    value.contains(|letter: char| letter.is_ascii_digit()) && value.contains(char::is_alphabetic)
}

/// Whether a value is long enough for a generated password, and is not a file name or an address.
pub(super) fn looks_generated(value: &str) -> bool {
    let min_length = if has_digits_and_letters(value) { 7 } else { 16 };
    value.len() >= min_length && !FILE_OR_ADDRESS.is_match(value)
}
