//! Redacts messages of other programs that quote whole Kubernetes objects: in YAML, in JSON, or as
//! Go prints a map. The maps that hold secrets, such as the `data` of a Secret, are removed as a
//! whole.

use super::{REDACTED, Redactor, constant_regex};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use regex::Regex;
use std::sync::LazyLock;

/// Matches a field whose map holds secrets: `data` or `stringData` of a Secret, or `literals` of a
/// kustomize generator.
static SECRET_MAP_FIELD: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r#"\b(?:data|stringData|literals)\\*["']?[ \t]*:[ \t]*"#));
/// Matches a key within such a map, in any of the three notations.
static KEY: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r#"(?:^|[\s,{\[])\\*["']?[-\w.]+\\*["']?:"#));
/// The end of a map that Go has printed, and the next field of the object.
static END_OF_GO_MAP: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r"\] (?:immutable|kind|metadata|stringData|type):"));

impl Redactor {
    /// Redacts another program's text. It removes the maps that hold secrets, and also their values
    /// where these appear elsewhere in the text.
    #[must_use]
    pub fn quoted(&self, text: &str) -> String {
        self.text(&self.without_secret_maps(text))
    }

    /// Learns the secrets of a text, and returns it without the maps that hold them. Unlike
    /// [`Self::quoted`], it does not compile the pattern of all secrets.
    pub fn without_secret_maps(&self, text: &str) -> String {
        self.learn_from_output(text.as_bytes());
        let mut clean = String::new();
        let mut rest = text;
        while let Some(field) = SECRET_MAP_FIELD.find(rest) {
            let (before, after_field) = rest.split_at(field.end());
            let line = before[..field.start()].rsplit('\n').next().unwrap_or_default();
            let column = line.chars().count();
            let (map, after) = after_field.split_at(map_length(after_field, column));

            clean.push_str(before);
            if !map.is_empty() {
                self.learn_map_values(map);
                clean.push_str(REDACTED);
            }
            rest = after;
        }
        clean.push_str(rest);
        clean
    }

    /// Learns the value after each key, also where the two are joined by `=`.
    fn learn_map_values(&self, map: &str) {
        for after_key in KEY.split(map) {
            for item in after_key.split(['\n', ',']) {
                self.learn_map_value(item);
            }
            self.learn_map_value(after_key);
        }
    }

    /// Learns a value as it is written, its part after `=`, and the text it encodes in base64.
    fn learn_map_value(&self, value: &str) {
        let value = value
            .trim_matches(|c: char| c.is_whitespace() || "\\\"',{}[]*".contains(c))
            .trim_start_matches("- ");
        self.secret(value.as_bytes());

        if let Some((_, assigned)) = value.split_once('=') {
            self.secret(assigned.as_bytes());
        }
        if let Ok(bytes) = STANDARD.decode(value)
            && let Ok(decoded) = String::from_utf8(bytes)
        {
            self.secret(decoded.as_bytes());
        }
    }
}

/// Returns the length of the map at the start of a text, or 0 if there is none. In doubt, it
/// returns the greater length. `column` is the indentation of the map's key.
fn map_length(text: &str, column: usize) -> usize {
    let line_end = text.find('\n').unwrap_or(text.len());
    match text.chars().next() {
        Some('{' | '[') => bracketed_length(text),
        // Go does not quote values, so the brackets of its maps cannot be matched reliably.
        Some('m') if text.starts_with("map[") => {
            END_OF_GO_MAP.find(text).map_or(line_end, |next| next.start() + 1)
        }
        // A line break that was escaped.
        Some('\\') => line_end,
        Some('\n' | '\r') => {
            let following_lines = text[line_end..].split_inclusive('\n').skip(1);
            let block_length: usize =
                following_lines.take_while(|line| is_in_block(line, column)).map(str::len).sum();
            let end = text.len().min(line_end + 1 + block_length);
            text[..end].trim_end().len()
        }
        _ => 0,
    }
}

/// Whether a line of YAML belongs to the block below a key at this column.
fn is_in_block(line: &str, column: usize) -> bool {
    let content = line.trim_start();
    let indent = line.len() - content.len();
    let is_list_item = indent == column && content.starts_with("- ");
    content.is_empty() || indent > column || is_list_item
}

/// Returns the length up to the bracket that closes the first one. A string ends at a quote with as
/// many backslashes as the one that began it.
fn bracketed_length(text: &str) -> usize {
    let mut depth = 0_usize;
    let mut backslashes = 0_usize;
    // Inside a string: the number of backslashes before its opening quote.
    let mut open_quote = None;
    for (at, letter) in text.char_indices() {
        match (letter, open_quote) {
            ('"', None) => open_quote = Some(backslashes),
            ('"', Some(opening_backslashes)) if opening_backslashes == backslashes => {
                open_quote = None;
            }
            ('{' | '[', None) => depth += 1,
            ('}' | ']', None) => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return at + 1;
        }
        backslashes = if letter == '\\' { backslashes + 1 } else { 0 };
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    const SECRET: &str = "not-to-be-shown-4711";

    #[rstest]
    #[case::json(
        r#"[{"kind":"Secret","stringData":{"password":"not-to-be-shown-4711"},"type":"Opaque"}]"#
    )]
    #[case::json_in_quotes(
        r#"patch "{\"data\":{\"password\":\"bm90LXRvLWJlLXNob3duLTQ3MTE=\"},\"type\":\"Opaque\"}""#
    )]
    #[case::go(
        "map[apiVersion:v1 data:map[a:b c password:bm90LXRvLWJlLXNob3duLTQ3MTE=] kind:Secret \
         type:Opaque]"
    )]
    #[case::yaml(
        "kind: Secret\nstringData:\n  a: b\n  password: \"not-to-be-shown-4711\"\ntype: Opaque\n"
    )]
    #[case::flow("stringData: {password: not-to-be-shown-4711}\ntype: Opaque")]
    #[case::generator("- name: x\n  literals:\n  - password=not-to-be-shown-4711\n  type: Opaque")]
    #[case::literals("literals: [password=not-to-be-shown-4711], type: Opaque")]
    #[case::escaped_lines("patch: data:\\n  password: not-to-be-shown-4711\\n\ntype: Opaque")]
    fn a_quoted_secret_is_found_in_every_form(#[case] text: &str) {
        let clean = Redactor::default().quoted(&format!("cannot merge {text}"));
        assert!(
            !clean.contains(SECRET) && !clean.contains("bm90LXRv") && clean.contains(REDACTED),
            "{clean}"
        );
        assert!(clean.starts_with("cannot merge ") && clean.contains("Opaque"), "{clean}");
    }

    #[test]
    fn a_value_that_is_taken_for_an_alias_is_found_without_its_star() {
        let redactor = Redactor::default();
        let _learned = redactor.quoted("stringData:\n  password: *not-to-be-shown-4711\n");
        assert_eq!(
            redactor.text("unknown anchor 'not-to-be-shown-4711'"),
            "unknown anchor '[redacted]'"
        );
    }

    #[test]
    fn its_value_is_found_elsewhere_too() {
        let text =
            "data: {p: bm90LXRvLWJlLXNob3duLTQ3MTE=}\nthe value not-to-be-shown-4711 is wrong";
        assert_eq!(
            Redactor::default().quoted(text),
            "data: [redacted]\nthe value [redacted] is wrong"
        );
    }

    #[test]
    fn other_words_stay() {
        let text = "metadata: {name: x}; data: Invalid value: 3";
        assert_eq!(Redactor::default().quoted(text), text);
    }
}
