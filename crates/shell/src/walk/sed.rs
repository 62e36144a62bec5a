//! Models the plain substitutions of `sed`. Any other edit makes the lines that it may change
//! unresolved, or else the whole text.

use super::{Entry, Walker, files::unknown_last_line};
use crate::{
    text::{Text, Word},
    unresolved::{UNRESOLVED_END, UNRESOLVED_START, mark_unresolved},
};

/// The length that a word in a `sed` pattern needs, so that it can show which lines may match.
const MIN_KEYWORD_LENGTH: usize = 4;

/// Stands in for `\&` while each other `&` of a replacement is expanded.
const ESCAPED_AMPERSAND: &str = "\u{3}";

impl Walker<'_> {
    pub(super) fn run_sed(&mut self, words: &[Word]) {
        let location = &words[0].location;
        let call = SedCall::parse(&words[1..]);
        if !call.is_in_place {
            let input = self.operands_or_input(&call.paths, location);
            return self.print(&self.edited(&input, &call, &words[0]));
        }

        for path in
            call.paths.iter().flat_map(|path| self.paths_of(&path.text).0).collect::<Vec<_>>()
        {
            self.doubt_matching_files(&path, location);
            let edited = match self.entry(&path) {
                Entry::File(text) => Entry::File(self.edited(&text, &call, &words[0])),
                Entry::OptionalFile(text) => {
                    Entry::OptionalFile(self.edited(&text, &call, &words[0]))
                }
                Entry::Unknown => Entry::Unknown,
                _ => continue,
            };
            self.set_entry(&path, edited);
        }
    }

    fn edited(&self, text: &Text, call: &SedCall<'_>, sed: &Word) -> Text {
        let mut is_understood = !call.has_other_options;
        let edited = text.map(&mut |lines| {
            let mut edited = lines.to_owned();
            for expression in &call.expressions {
                let result = substitute(&edited, expression, &|bytes| self.spend(bytes));
                match result.or_else(|| with_unknown_lines(&edited, expression)) {
                    Some(result) if self.spend(result.len()) => edited = result,
                    _ => {
                        edited = without_deleted_lines(&edited, expression);
                        is_understood = false;
                    }
                }
            }
            edited
        });
        if is_understood {
            edited
        } else {
            edited.followed_by(&unknown_last_line("sed …", &sed.location))
        }
    }
}

#[derive(Default)]
struct SedCall<'w> {
    expressions: Vec<&'w str>,
    paths: Vec<Word>,
    is_in_place: bool,
    /// Whether an option such as `-n` or `-f` changes the result.
    has_other_options: bool,
}

impl<'w> SedCall<'w> {
    fn parse(arguments: &'w [Word]) -> Self {
        let mut call = Self::default();
        let mut operands = Vec::new();
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            match word.text.as_str() {
                "-e" | "--expression" => {
                    call.expressions.extend(words.next().map(AsRef::<str>::as_ref));
                }
                "-E" | "-r" => {}
                "--in-place" | "-Ei" | "-ri" => call.is_in_place = true,
                option if option.starts_with("-i") => call.is_in_place = true,
                option if option.starts_with('-') => {
                    call.has_other_options = true;
                    call.is_in_place |= option.contains('i');
                }
                _ => operands.push(word),
            }
        }

        // Without `-e`, the first operand is the expression.
        if call.expressions.is_empty() && !operands.is_empty() {
            call.expressions.push(&operands.remove(0).text);
        }
        call.paths = operands.into_iter().cloned().collect();
        call
    }
}

/// Leaves out the lines that an expression such as `/^replicaof/d` names, so that no rule takes
/// them for settings.
fn without_deleted_lines(text: &str, expression: &str) -> String {
    let pattern = expression.strip_suffix("/d").map(|it| it.trim_start_matches(['/', '^']));
    text.split_inclusive('\n').filter(|line| !pattern.is_some_and(|it| line.contains(it))).collect()
}

/// The `sed` expression `s/pattern/replacement/flags`.
struct SedSubstitution {
    pattern: String,
    replacement: String,
    /// Whether each match in a line is replaced, and not only the first.
    is_global: bool,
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

        let [pattern, replacement, flags]: [String; 3] = fields.try_into().ok()?;
        matches!(flags.as_str(), "" | "g").then(|| Self {
            pattern,
            replacement,
            is_global: flags == "g",
        })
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
            '*' | '[' | '^' | '+' | '?' | '(' | '|' | UNRESOLVED_START => return None,
            '$' if letters.as_str().is_empty() => return None,
            letter => letter,
        });
    }
    if text.is_empty() { None } else { Some(text) }
}

/// Applies `s/literal/replacement/`, or `s/[letters]/\\&/g`, which puts a backslash before each of
/// the letters. Returns `None` for any other expression, and if the budget is exceeded.
fn substitute(text: &str, expression: &str, spend: &dyn Fn(usize) -> bool) -> Option<String> {
    let SedSubstitution { pattern, replacement, is_global } = SedSubstitution::parse(expression)?;

    let letter_class = pattern.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    if let Some(letters) = letter_class
        && replacement == "\\\\&"
    {
        return Some(escape_letters(text, letters));
    }

    // In the replacement, `&` stands for the matched text.
    let matched = literal_match(&pattern)?;
    let ampersands = replacement.matches('&').count();
    if !spend(ampersands.saturating_mul(matched.len())) {
        return None;
    }
    let replacement = replacement
        .replace("\\&", ESCAPED_AMPERSAND)
        .replace('&', &matched)
        .replace(ESCAPED_AMPERSAND, "&")
        .replace("\\n", "\n")
        .replace("\\\\", "\\");

    let occurrences = text.matches(&matched).count();
    let per_line = if is_global { usize::MAX } else { 1 };
    let lines =
        text.split_inclusive('\n').map(|line| line.replacen(&matched, &replacement, per_line));
    spend(occurrences.saturating_mul(replacement.len())).then(|| lines.collect())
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
    let SedSubstitution { pattern, replacement, .. } = SedSubstitution::parse(expression)?;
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
        assert_eq!(substitute("requirepass @PASSWORD@", edit, &|_| true).as_deref(), expected);
    }

    #[rstest]
    #[case("s/${PW}/x/", "requirepass x\nmaxmemory 1gb\n")]
    #[case("s/\\${PW}/\u{1}a/b\u{2}/", "requirepass \u{1}a/b\u{2}\nmaxmemory 1gb\n")]
    #[case("s/^requirepass .*/requirepass x/", "requirepass \u{1}(sed …)\u{2}\nmaxmemory 1gb\n")]
    fn an_edit_of_one_setting_leaves_the_others_known(#[case] edit: &str, #[case] expected: &str) {
        let text = "requirepass ${PW}\nmaxmemory 1gb\n";
        assert_eq!(
            substitute(text, edit, &|_| true).or_else(|| with_unknown_lines(text, edit)).as_deref(),
            Some(expected)
        );
    }
}
