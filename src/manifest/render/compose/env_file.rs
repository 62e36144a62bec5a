//! Parses env files as Docker Compose does.

use super::variables::{Variables, interpolate, lookup};
use crate::manifest::{
    ManifestError, Place,
    object::{
        files,
        guard::{Cost, Guard},
    },
};
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Dotenv,
    /// `format: raw`: a value is the rest of its line, with quotes and dollar signs.
    Raw,
}

#[derive(Debug, PartialEq, Eq)]
enum Statement<'t> {
    Comment,
    /// A name alone takes its value from outside.
    Inherited(&'t str),
    Literal(&'t str, String),
    Interpolated(&'t str, String),
    Invalid,
}

/// Adds the variables of a file to `own`. Values see `outer` first, then `own`. Returns the first
/// line that was skipped as invalid.
pub(super) fn parse(
    (file, text): (&Path, &str),
    format: Format,
    outer: &[&Variables],
    own: &mut Variables,
    guard: &Guard,
) -> Result<Option<Place>, ManifestError> {
    let (mut rest, mut invalid) = (text.trim_start_matches('\u{feff}').trim_start(), None);
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        let place = || Place {
            line: before.split('\n').count() as u64,
            ..Place::of_file(files::normal(file))
        };
        let (statement, after) = statement(rest, format);
        let spent = guard
            .spend(Cost::Values, 1)
            .and_then(|()| guard.spend(Cost::Content, rest.len() - after.len()));
        spent.map_err(|refused| refused.at(place()))?;
        rest = after.trim_start();
        let (name, template) = match statement {
            Statement::Interpolated(name, template) => (name, template),
            Statement::Literal(name, value) => (name, value.replace('$', "$$")),
            Statement::Inherited(name) if lookup(outer, name).is_some() => {
                (name, format!("${{{name}}}"))
            }
            Statement::Invalid if invalid.is_none() => {
                invalid = Some(place());
                continue;
            }
            _ => continue,
        };
        let value =
            interpolate(&template, &[outer, &[own]].concat(), &mut |_, _| String::new(), guard);
        own.insert(name.to_owned(), value.map_err(|refused| refused.at(place()))?);
    }
    Ok(invalid)
}

fn split_line(text: &str) -> (&str, &str) {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    (line.strip_suffix('\r').unwrap_or(line), rest)
}

/// The statement at the start of a text, and the rest.
fn statement(text: &str, format: Format) -> (Statement<'_>, &str) {
    if text.starts_with('#') {
        return (Statement::Comment, split_line(text).1);
    }
    if format == Format::Raw {
        let (line, rest) = split_line(text);
        return (
            line.split_once('=').map_or(Statement::Inherited(line), |(name, value)| {
                Statement::Literal(name, value.into())
            }),
            rest,
        );
    }
    assignment(text).unwrap_or_else(|| (Statement::Invalid, split_line(text).1))
}

fn assignment(text: &str) -> Option<(Statement<'_>, &str)> {
    let text =
        text.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(text);
    let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let is_of_name = |letter: char| letter.is_alphanumeric() || "_.-[]".contains(letter);
    let name = Some(name.trim()).filter(|name| !name.is_empty() && name.chars().all(is_of_name))?;
    let Some(value) = rest.strip_prefix(['=', ':']) else {
        return Some((Statement::Inherited(name), rest));
    };
    let value = value.trim_start_matches(|letter: char| letter.is_whitespace() && letter != '\n');
    match value.split_at_checked(1) {
        Some(("'", inner)) => {
            quoted(inner, '\'').map(|(value, rest)| (Statement::Literal(name, value), rest))
        }
        Some(("\"", inner)) => {
            quoted(inner, '"').map(|(value, rest)| (Statement::Interpolated(name, value), rest))
        }
        _ => {
            let (line, rest) = split_line(value);
            Some((
                Statement::Interpolated(name, line.split(" #").next()?.trim_end().to_owned()),
                rest,
            ))
        }
    }
}

/// The unescaped text up to the closing quote, and the rest.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut letters) = (String::new(), text.chars());
    loop {
        match letters.next()? {
            letter if letter == quote => return Some((value, letters.as_str())),
            '\\' => match letters.next()? {
                letter if letter == quote => value.push(quote),
                letter if quote == '\'' => value.extend(['\\', letter]),
                '$' => value.push_str("$$"),
                letter => match "abfnrtv\\".find(letter) {
                    Some(at) => value.push(b"\x07\x08\x0c\n\r\t\x0b\\"[at].into()),
                    None => value.extend(['\\', letter]),
                },
            },
            letter => value.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parsed(text: &str) -> (Vec<String>, Option<u64>) {
        let mut own = Variables::new();
        let invalid =
            parse((Path::new(".env"), text), Format::Dotenv, &[], &mut own, &Guard::default())
                .expect("a short file");
        (
            own.into_iter().map(|(name, value)| name + "=" + &value).collect(),
            invalid.map(|place| place.line),
        )
    }

    #[test]
    fn an_env_file_has_quotes_comments_and_earlier_variables() {
        let text = "\u{feff}# note\r\nexport A = 1 # one\r\nB='$A # b'\r\nC=\"${A}\\\"\" # \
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
        #![proptest_config(crate::seeded(512))]

        #[test]
        fn any_text_survives_double_quotes(text in "[${}\"'\\\\#=:nAé \n]{0,16}") {
            parsed(&text);
            let escaped = text.replace('\\', r"\\").replace('"', "\\\"").replace('$', r"\$");
            prop_assert_eq!(parsed(&format!("A=\"{escaped}\"")), (vec![format!("A={text}")], None));
        }
    }
}
