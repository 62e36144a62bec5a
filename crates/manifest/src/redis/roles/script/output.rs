//! Models the output of the usual text commands in start scripts, such as `echo`, `cat` and `sed`,
//! and the files that they write. Scripts often build the Redis configuration with them.
//!
//! Scripts are read and not run. A part of a text whose value only the running container knows is
//! called unresolved, and is enclosed in marker characters.

use super::{
    ScriptReader, ScriptWord, TextParts, UNRESOLVED_END, UNRESOLVED_START, mark_unresolved,
};
use crate::{
    Place,
    object::guard::{Cost, Guard},
};

/// The length that a word in a `sed` pattern needs, so that it can show which lines may match.
const MIN_KEYWORD_LENGTH: usize = 4;

/// Stands in for `\&` while each other `&` of a replacement is expanded.
const ESCAPED_AMPERSAND: &str = "\u{3}";

/// Whether the result of this program follows from its arguments, its input and its files.
pub(super) fn is_text_command(name: &str) -> bool {
    matches!(
        name,
        "echo" | "printf" | "cat" | "tr" | "sed" | "envsubst" | "tee" | "cp" | "mv" | "install"
    )
}

impl ScriptReader<'_> {
    /// Applies the effects of a text command, and returns its output. `line_above` is the location
    /// of the line above the command.
    pub(super) fn run_text_command(
        &mut self,
        name: &str,
        words: &[ScriptWord],
        input: TextParts,
        line_above: &Place,
    ) -> TextParts {
        let arguments: Vec<&str> = words.iter().skip(1).map(|(word, _)| word.as_str()).collect();
        let paths: Vec<&str> =
            arguments.iter().copied().filter(|word| !word.starts_with('-')).collect();

        match name {
            "echo" => {
                let mut text = echo_output(&arguments);
                // A function's body is read where it is defined, whether or not it is called. One
                // with `echo "replica-priority 0"` is usually called for some pods only, so the
                // value counts as unknown.
                if self.function_depth.is_some() && sets_replica_priority(&text) {
                    text = format!("replica-priority {}\n", mark_unresolved("(…)"));
                }
                vec![(text, line_above.clone())]
            }
            "printf" => vec![(printf_output(&arguments, &self.guard), line_above.clone())],
            "cat" if !paths.is_empty() => self.concatenate(&paths, line_above),
            "envsubst" => {
                input.into_iter().map(|(text, place)| (self.expand_text(&text), place)).collect()
            }
            "sed" => self.run_sed(&arguments, input, line_above),
            "tee" => {
                for path in paths {
                    if self.try_spend(&input) {
                        let appends = arguments.contains(&"-a");
                        self.disk.write(path, input.clone(), appends);
                    }
                }
                input
            }
            "cp" | "mv" | "install" => {
                if let Some((target, sources)) = paths.split_last() {
                    for source in sources {
                        self.disk.copy(source, target, &self.guard);
                    }
                }
                TextParts::new()
            }
            // `cat` without a file and `tr` pass their input on. The changes of `tr` are ignored.
            _ => input,
        }
    }

    /// Returns the contents of these files. A file that cannot be read gives one unresolved line.
    fn concatenate(&self, paths: &[&str], line_above: &Place) -> TextParts {
        let mut contents = TextParts::new();
        for path in paths {
            match self.read_file_within_budget(path) {
                Some(parts) => contents.extend(parts),
                None => {
                    let line = mark_unresolved(&format!("(cat {path})")) + "\n";
                    contents.push((line, line_above.clone()));
                }
            }
        }
        contents
    }

    fn run_sed(&mut self, arguments: &[&str], input: TextParts, line_above: &Place) -> TextParts {
        let SedArguments { expressions, paths, is_in_place } = SedArguments::parse(arguments);

        if is_in_place {
            for path in paths {
                self.edit_in_place(path, &expressions, line_above);
            }
            return TextParts::new();
        }

        let parts = if paths.is_empty() { input } else { self.concatenate(&paths, line_above) };
        apply_sed_to_parts(parts, &expressions, &self.guard)
    }

    fn edit_in_place(&mut self, path: &str, expressions: &[&str], line_above: &Place) {
        let Some(parts) = self.read_file_within_budget(path) else { return };
        let part_count = parts.len();
        let mut edited = apply_sed_to_parts(parts, expressions, &self.guard);

        // An expression that is not understood adds a part. It may have deleted any line, such as
        // the `replicaof` of a config file that a master shares with its replicas.
        let is_understood = edited.len() == part_count;
        if !is_understood && !path.starts_with('/') && !self.disk.has_written(path) {
            edited = vec![(mark_unresolved(&format!("(sed {path})")) + "\n", line_above.clone())];
        }
        self.disk.edit(path, edited);
    }
}

fn sets_replica_priority(line: &str) -> bool {
    line.starts_with("replica-priority ") || line.starts_with("slave-priority ")
}

struct SedArguments<'a> {
    expressions: Vec<&'a str>,
    paths: Vec<&'a str>,
    is_in_place: bool,
}

impl<'a> SedArguments<'a> {
    fn parse(arguments: &[&'a str]) -> Self {
        let mut expressions = Vec::new();
        let mut paths = Vec::new();
        let mut expects_expression = false;
        for &word in arguments {
            if expects_expression {
                expressions.push(word);
            } else if !word.starts_with('-') {
                paths.push(word);
            }
            expects_expression = matches!(word, "-e" | "--expression");
        }

        // Without `-e`, the first operand is the expression.
        if expressions.is_empty() && !paths.is_empty() {
            expressions.push(paths.remove(0));
        }

        let is_in_place =
            arguments.iter().any(|word| word.starts_with("-i") || *word == "--in-place");
        Self { expressions, paths, is_in_place }
    }
}

/// Applies `sed` expressions to each part.
fn apply_sed_to_parts(parts: TextParts, expressions: &[&str], guard: &Guard) -> TextParts {
    let mut edited_parts = TextParts::new();
    for (text, place) in parts {
        if let Some(edited) = apply_sed_to_text(&text, expressions, guard) {
            edited_parts.push((edited, place));
        } else {
            // Only the running container knows the result. An unresolved line at the end says so,
            // because in a Redis configuration the last line for a setting counts.
            edited_parts.push((text, place.clone()));
            edited_parts.push((mark_unresolved("(sed …)") + "\n", place));
        }
    }
    edited_parts
}

/// Applies `sed` expressions to a text. Returns `None` if the effect of an expression cannot be
/// narrowed down to particular lines.
fn apply_sed_to_text(text: &str, expressions: &[&str], guard: &Guard) -> Option<String> {
    let mut edited = text.to_owned();
    for expression in expressions {
        // Apply the expression exactly if possible. Otherwise mark the lines that it may change.
        edited = substitute(&edited, expression, guard)
            .or_else(|| with_unknown_lines(&edited, expression))?;
    }
    Some(edited)
}

/// The `sed` expression `s/pattern/replacement/flags`.
struct SedSubstitution {
    pattern: String,
    replacement: String,
}

impl SedSubstitution {
    /// Parses a substitution. Returns `None` for any other expression.
    fn parse(expression: &str) -> Option<Self> {
        let mut letters = expression.strip_prefix('s')?.chars();
        let delimiter = letters.next()?;

        let mut fields = vec![String::new()];
        // An unresolved part is copied as it is. The `/` in `$(cat /etc/x)` ends no field.
        let mut is_in_unresolved_part = false;
        while let Some(letter) = letters.next() {
            if letter == UNRESOLVED_START || letter == UNRESOLVED_END {
                is_in_unresolved_part = letter == UNRESOLVED_START;
            }

            let field = fields.last_mut()?;
            if is_in_unresolved_part {
                field.push(letter);
            } else if letter == delimiter {
                fields.push(String::new());
            } else if letter == '\\' {
                let escaped = letters.next()?;
                if escaped != delimiter {
                    field.push('\\');
                }
                field.push(escaped);
            } else {
                field.push(letter);
            }
        }

        let [pattern, replacement, _flags]: [String; 3] = fields.try_into().ok()?;
        Some(Self { pattern, replacement })
    }
}

/// Returns the only text that a pattern matches, or `None` if the pattern is empty or has a
/// wildcard or an anchor. A dollar sign is an anchor only at the end.
fn literal_match(pattern: &str) -> Option<String> {
    let mut text = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        text.push(match letter {
            '\\' => letters.next().filter(|next| "$.*[]/{}".contains(*next))?,
            '*' | '[' | '^' | UNRESOLVED_START => return None,
            '$' if letters.as_str().is_empty() => return None,
            letter => letter,
        });
    }
    if text.is_empty() { None } else { Some(text) }
}

/// Applies `s/literal/replacement/`, or `s/[letters]/\\&/g`, which puts a backslash before each of
/// the letters. Returns `None` for any other expression, and if the budget is exceeded.
fn substitute(text: &str, expression: &str, guard: &Guard) -> Option<String> {
    let SedSubstitution { pattern, replacement } = SedSubstitution::parse(expression)?;
    guard.check().ok()?;

    let letter_class = pattern.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    if let Some(letters) = letter_class
        && replacement == "\\\\&"
    {
        guard.spend(Cost::Text, text.len()).ok()?;
        return Some(escape_letters(text, letters));
    }

    // In the replacement, `&` stands for the matched text.
    let matched = literal_match(&pattern)?;
    let ampersands = replacement.matches('&').count();
    guard.spend(Cost::Text, ampersands.saturating_mul(matched.len())).ok()?;
    let replacement = replacement
        .replace("\\&", ESCAPED_AMPERSAND)
        .replace('&', &matched)
        .replace(ESCAPED_AMPERSAND, "&")
        .replace("\\\\", "\\");

    let occurrences = text.matches(&matched).count();
    guard.spend(Cost::Text, occurrences.saturating_mul(replacement.len())).ok()?;
    Some(text.replace(&matched, &replacement))
}

fn escape_letters(text: &str, letters: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if letters.contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

/// Returns the text with an unresolved value in each line that a substitution may match. For
/// `s/^port .*/port 7000/`, each line with `port` keeps the name of its setting and loses its
/// value.
///
/// Returns `None` if the expression may affect any line, or add lines.
fn with_unknown_lines(text: &str, expression: &str) -> Option<String> {
    let SedSubstitution { pattern, replacement } = SedSubstitution::parse(expression)?;
    if pattern.contains(['|', UNRESOLVED_START]) || replacement.contains("\\n") {
        return None;
    }
    let keyword = required_keyword(&pattern)?;

    let mut edited = String::new();
    for line in text.lines() {
        if line.contains(keyword) {
            let uncommented = line.trim_start_matches(['#', ' ']);
            // A line that is only a placeholder, such as `%PORT%`, gets its name from the
            // replacement.
            let name = setting_name(uncommented).or_else(|| setting_name(&replacement));
            edited.push_str(&format!(
                "{} {}\n",
                name.unwrap_or_default(),
                mark_unresolved("(sed …)")
            ));
        } else {
            edited.push_str(line);
            edited.push('\n');
        }
    }
    Some(edited)
}

/// Returns the longest word of a pattern outside of `[…]`, which a matching line is assumed to
/// contain. Returns `None` if that word is too short.
fn required_keyword(pattern: &str) -> Option<&str> {
    let mut parts = pattern.split('[');
    let mut outside_classes = vec![parts.next()?];
    for part in parts {
        if let Some((_, after_class)) = part.rsplit_once(']') {
            outside_classes.push(after_class);
        }
    }

    outside_classes
        .into_iter()
        .flat_map(|part| part.split(|letter| !is_name_letter(letter)))
        .max_by_key(|word| word.len())
        .filter(|word| word.len() >= MIN_KEYWORD_LENGTH)
}

/// Returns the first word of a line, if it can be the name of a setting.
fn setting_name(line: &str) -> Option<&str> {
    line.split(' ').next().filter(|word| word.chars().all(is_name_letter))
}

fn is_name_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_".contains(letter)
}

fn echo_output(arguments: &[&str]) -> String {
    let option_count =
        arguments.iter().take_while(|word| matches!(**word, "-n" | "-e" | "-ne" | "-en")).count();
    let (options, words) = arguments.split_at(option_count);

    let mut text = words.join(" ");
    if options.iter().any(|option| option.contains('e')) {
        text = unescape(&text);
    }
    if !options.iter().any(|option| option.contains('n')) {
        text.push('\n');
    }
    text
}

/// Returns the output of `printf`, which repeats its format until no value is left.
fn printf_output(arguments: &[&str], guard: &Guard) -> String {
    let Some((format, values)) = arguments.split_first() else { return String::new() };
    let mut values = values.iter();

    let mut printed = String::new();
    loop {
        let values_before = values.len();
        let mut letters = format.chars();
        while let Some(letter) = letters.next() {
            if letter != '%' {
                printed.push(letter);
                continue;
            }
            match letters.next() {
                Some('%') | None => printed.push('%'),
                Some(_) => printed.push_str(values.next().copied().unwrap_or_default()),
            }
        }

        // A format that takes no value is printed only once.
        let is_done = values.len() == 0 || values.len() == values_before;
        if is_done || guard.spend(Cost::Text, format.len()).is_err() {
            return unescape(&printed);
        }
    }
}

/// Turns `\n` and `\t` into a line break and a tab.
fn unescape(text: &str) -> String {
    text.replace("\\n", "\n").replace("\\t", "\t")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("s/@PASSWORD@/a\\/b/g", Some("requirepass a/b"))]
    #[case("s|@PASSWORD@|x&y|", Some("requirepass x@PASSWORD@y"))]
    #[case("s/[@\\\\\"]/\\\\&/g", Some("requirepass \\@PASSWORD\\@"))]
    #[case("s/@.*@/x/", None)]
    #[case("2d", None)]
    #[case("s/a", None)]
    fn a_plain_replacement_is_read(#[case] edit: &str, #[case] expected: Option<&str>) {
        assert_eq!(
            substitute("requirepass @PASSWORD@", edit, &Guard::default()).as_deref(),
            expected
        );
    }

    #[rstest]
    #[case("s/${PW}/x/", "requirepass x\nmaxmemory 1gb\n")]
    #[case("s/\\${PW}/\u{1}a/b\u{2}/", "requirepass \u{1}a/b\u{2}\nmaxmemory 1gb\n")]
    #[case("s/^requirepass .*/requirepass x/", "requirepass \u{1}(sed …)\u{2}\nmaxmemory 1gb\n")]
    fn an_edit_of_one_setting_leaves_the_others_known(#[case] edit: &str, #[case] expected: &str) {
        let text = "requirepass ${PW}\nmaxmemory 1gb\n";
        assert_eq!(
            substitute(text, edit, &Guard::default())
                .or_else(|| with_unknown_lines(text, edit))
                .as_deref(),
            Some(expected)
        );
    }

    #[rstest]
    #[case(&["%s \"%s\"\\n", "a", "b c", "d", "e"], "a \"b c\"\nd \"e\"\n")]
    #[case(&["100%%"], "100%")]
    #[case(&["x", "y"], "x")]
    #[case(&[], "")]
    fn a_format_is_repeated_until_no_word_is_left(#[case] words: &[&str], #[case] expected: &str) {
        assert_eq!(printf_output(words, &Guard::default()), expected);
    }
}
