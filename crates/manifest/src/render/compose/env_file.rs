//! Parses env files as Docker Compose does.

use super::{
    value_origins::ValueOrigins,
    variables::{ComposeVariables, interpolate, lookup},
};
use crate::{
    ManifestError, Place,
    object::{
        files,
        guard::{Cost, Guard},
    },
};
use std::path::Path;

/// The syntax of an env file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EnvFileFormat {
    /// The default, with quotes, comments and references to other variables.
    Dotenv,
    /// `format: raw`: a value is the rest of its line, including quotes and dollar signs.
    Raw,
}

/// One entry of an env file. A quoted value may span several lines.
#[derive(Debug, PartialEq, Eq)]
enum EnvStatement<'t> {
    Comment,
    /// A name without a value. It takes its value from outside the file, such as the process.
    Inherited(&'t str),
    /// A name and a value in which `$` has no special meaning.
    Literal(&'t str, String),
    /// A name and a value that may refer to other variables.
    Interpolated(&'t str, String),
    Invalid,
}

/// Adds the variables that a file defines to `defined`.
///
/// A reference to a variable is looked up in `outer` first, then in `defined`. Invalid lines are
/// skipped, and the location of the first one is returned. `guard` limits the number and size of
/// the values.
pub(super) fn parse(
    (file, text): (&Path, &str),
    format: EnvFileFormat,
    outer: &[&ComposeVariables],
    defined: &mut ComposeVariables,
    origins: &ValueOrigins,
    guard: &Guard,
) -> Result<Option<Place>, ManifestError> {
    let mut rest = text.trim_start();
    let mut first_invalid = None;
    while !rest.is_empty() {
        let parsed_text = &text[..text.len() - rest.len()];
        let place = || place_after(file, parsed_text);

        let (statement, after) = parse_statement(rest, format);
        let length = rest.len() - after.len();
        guard.spend(Cost::Values, 1).map_err(|refused| refused.at(place()))?;
        guard.spend(Cost::Content, length).map_err(|refused| refused.at(place()))?;
        rest = after.trim_start();

        // Each kind of value becomes a template for `interpolate`, in which `$$` is a plain `$`. A
        // line with just `NAME` becomes `${NAME}`, and is skipped if `outer` lacks that variable.
        let (name, template) = match statement {
            EnvStatement::Interpolated(name, template) => (name, template),
            EnvStatement::Literal(name, value) => (name, value.replace('$', "$$")),
            EnvStatement::Inherited(name) if lookup(outer, name).is_some() => {
                (name, format!("${{{name}}}"))
            }
            EnvStatement::Invalid if first_invalid.is_none() => {
                first_invalid = Some(place());
                continue;
            }
            EnvStatement::Comment | EnvStatement::Inherited(_) | EnvStatement::Invalid => continue,
        };

        let mut layers = outer.to_vec();
        layers.push(&*defined);
        // An unset variable becomes an empty string.
        let value = interpolate(&template, &layers, &mut |_, _| String::new(), guard)
            .map_err(|refused| refused.at(place()))?;
        origins.record_file_variable(file, name, &value);
        defined.insert(name.to_owned(), value.text);
    }
    Ok(first_invalid)
}

/// Returns the location of the line on which `parsed_text`, the start of the file, ends.
fn place_after(file: &Path, parsed_text: &str) -> Place {
    let line = parsed_text.split('\n').count() as u64;
    Place { line, ..Place::of_file(files::normalize_path(file)) }
}

/// Returns the first line without its line ending, and the remaining text.
fn split_line(text: &str) -> (&str, &str) {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    (line.strip_suffix('\r').unwrap_or(line), rest)
}

/// Returns the statement at the start of `text`, and the remaining text.
fn parse_statement(text: &str, format: EnvFileFormat) -> (EnvStatement<'_>, &str) {
    let (line, rest) = split_line(text);
    if text.starts_with('#') {
        return (EnvStatement::Comment, rest);
    }

    if format == EnvFileFormat::Raw {
        let statement = match line.split_once('=') {
            Some((name, value)) => EnvStatement::Literal(name, value.into()),
            None => EnvStatement::Inherited(line),
        };
        return (statement, rest);
    }

    parse_assignment(text).unwrap_or((EnvStatement::Invalid, rest))
}

/// Parses `NAME=value`, `NAME: value` or `NAME`, each with an optional `export`. Returns `None` if
/// the name is invalid or a quote is not closed.
fn parse_assignment(text: &str) -> Option<(EnvStatement<'_>, &str)> {
    let text = match text.strip_prefix("export") {
        Some(rest) if rest.starts_with([' ', '\t']) => rest,
        _ => text,
    };

    let name_end = text.find(['=', ':', '\n']).unwrap_or(text.len());
    let (name, rest) = text.split_at(name_end);
    let name = name.trim();
    if !is_valid_name(name) {
        return None;
    }

    let Some(value) = rest.strip_prefix(['=', ':']) else {
        return Some((EnvStatement::Inherited(name), rest));
    };
    let value = value.trim_start_matches(|letter: char| letter.is_whitespace() && letter != '\n');
    match value.split_at_checked(1) {
        Some(("'", quoted)) => {
            let (value, rest) = parse_quoted(quoted, '\'')?;
            Some((EnvStatement::Literal(name, value), rest))
        }
        Some(("\"", quoted)) => {
            let (value, rest) = parse_quoted(quoted, '"')?;
            Some((EnvStatement::Interpolated(name, value), rest))
        }
        _ => {
            let (line, rest) = split_line(value);
            let before_comment = line.split(" #").next()?.trim_end();
            Some((EnvStatement::Interpolated(name, before_comment.to_owned()), rest))
        }
    }
}

fn is_valid_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "_.-[]".contains(letter);
    !name.is_empty() && name.chars().all(is_allowed)
}

/// Returns the unescaped text up to the closing quote, and the text after that quote. Returns
/// `None` if the quote is not closed.
fn parse_quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut letters = text.chars();
    loop {
        match letters.next()? {
            letter if letter == quote => return Some((value, letters.as_str())),
            '\\' => push_escaped(&mut value, letters.next()?, quote),
            letter => value.push(letter),
        }
    }
}

/// Appends the meaning of a backslash followed by `letter`, within this kind of quote.
fn push_escaped(value: &mut String, letter: char, quote: char) {
    match letter {
        _ if letter == quote => value.push(quote),
        // Within single quotes, only the quote itself can be escaped.
        _ if quote == '\'' => value.extend(['\\', letter]),
        // Interpolation turns `$$` into `$`.
        '$' => value.push_str("$$"),
        'a' => value.push('\x07'),
        'b' => value.push('\x08'),
        'f' => value.push('\x0c'),
        'n' => value.push('\n'),
        'r' => value.push('\r'),
        't' => value.push('\t'),
        'v' => value.push('\x0b'),
        '\\' => value.push('\\'),
        _ => value.extend(['\\', letter]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parsed(text: &str) -> (Vec<String>, Option<u64>) {
        let mut own = ComposeVariables::new();
        let invalid = parse(
            (Path::new(".env"), text),
            EnvFileFormat::Dotenv,
            &[],
            &mut own,
            &ValueOrigins::default(),
            &Guard::default(),
        )
        .expect("a short file");
        (
            own.into_iter().map(|(name, value)| name + "=" + &value).collect(),
            invalid.map(|place| place.line),
        )
    }

    #[test]
    fn an_env_file_has_quotes_comments_and_earlier_variables() {
        let text = "# note\r\nexport A = 1 # one\r\nB='$A # b'\r\nC=\"${A}\\\"\" # \
                    c\r\nD=x#y\r\nE\r\n";
        assert_eq!(parsed(text).0, ["A=1", "B=$A # b", "C=1\"", "D=x#y"]);
    }

    #[test]
    fn an_invalid_line_is_skipped_and_named() {
        assert_eq!(
            parsed("A='1\n2'\n\nset -a\nB=\"open\nC: 3"),
            (vec!["A=1\n2".into(), "C=3".into()], Some(4))
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(512))]

        #[test]
        fn any_text_survives_double_quotes(text in "[${}\"'\\\\#=:nAé \n]{0,16}") {
            parsed(&text);
            let escaped = text.replace('\\', r"\\").replace('"', "\\\"").replace('$', r"\$");
            prop_assert_eq!(parsed(&format!("A=\"{escaped}\"")), (vec![format!("A={text}")], None));
        }
    }
}
