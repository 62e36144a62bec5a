//! Rewrites the calls of `now`, `randInt` and `lookup` in the Go templates of a Helm chart, so that
//! the caller controls what they return. No flag of `helm template` does that.
//!
//! An action is the part of a template between `{{` and `}}`.

/// The replacements for the calls.
///
/// A call with arguments, such as `lookup a b`, becomes `list a b` followed by its replacement. So
/// the replacement is the rest of a pipeline, which gets the arguments as a list.
pub(super) struct CallReplacements<'c> {
    /// The operand that replaces `now`.
    pub(super) now: &'c str,
    /// The pipeline for `randInt`. `None` leaves the call as it is.
    pub(super) rand_int: Option<&'c str>,
    /// The pipeline for `lookup`. `None` leaves the call as it is.
    pub(super) lookup: Option<&'c str>,
}

impl CallReplacements<'_> {
    /// Returns the template with its calls replaced. Every line keeps its number. Text, comments
    /// and strings stay as they are.
    pub(super) fn rewrite(&self, mut template: &str) -> String {
        let mut output = String::with_capacity(template.len());
        while let Some((text, action)) = template.split_once("{{") {
            output.push_str(text);
            output.push_str("{{");
            template = self.rewrite_action(action, &mut output);
        }
        output + template
    }

    /// Rewrites one action, from after its `{{` through its `}}`. Returns the text after it.
    fn rewrite_action<'t>(&self, mut rest: &'t str, output: &mut String) -> &'t str {
        // For each level of parentheses, the pipeline to append when its current command ends.
        let mut pending: Vec<Option<&str>> = vec![None];
        while !rest.is_empty() {
            let (token, after_token) = rest.split_at(token_length(rest));
            rest = after_token;

            let ends_command = matches!(token, ")" | "|" | "}}" | "-}}");
            if ends_command && let Some(pipeline) = pending.pop().flatten() {
                output.push_str(pipeline);
            }

            if token == "now" {
                output.push_str(self.now);
            } else if let Some(pipeline) = self.pipeline_for(token) {
                output.push_str("list");
                pending.pop();
                pending.push(Some(pipeline));
            } else {
                output.push_str(token);
            }

            match token {
                "(" | "|" => pending.push(None),
                "}}" | "-}}" => break,
                _ => {}
            }
        }
        rest
    }

    fn pipeline_for(&self, function: &str) -> Option<&str> {
        match function {
            "randInt" => self.rand_int,
            "lookup" => self.lookup,
            _ => None,
        }
    }
}

/// Returns the length in bytes of the first token of a text within a template action. A comment or
/// a string that is not closed reaches to the end of the text.
pub(super) fn token_length(text: &str) -> usize {
    match text.as_bytes() {
        [b'-', b'}', b'}', ..] => "-}}".len(),
        [b'}', b'}', ..] => "}}".len(),
        // A template in a quoted YAML value has escaped quotes and line breaks.
        [b'\\', ..] => length_of_chars(text, 2),
        [b'/', b'*', ..] => enclosed_length(text, "/*", "*/"),
        [b'`', ..] => enclosed_length(text, "`", "`"),
        [b'"', ..] => string_length(text),
        _ if text.starts_with(['.', '$']) || text.starts_with(is_name_char) => name_length(text),
        _ => length_of_chars(text, 1),
    }
}

/// Returns the length in bytes of the first `count` characters.
fn length_of_chars(text: &str, count: usize) -> usize {
    text.char_indices().nth(count).map_or(text.len(), |(index, _)| index)
}

/// Returns the length of the token that starts with `open` and ends with the next `close`.
fn enclosed_length(text: &str, open: &str, close: &str) -> usize {
    match text[open.len()..].find(close) {
        Some(inner_length) => open.len() + inner_length + close.len(),
        None => text.len(),
    }
}

/// Returns the length of the string in double quotes at the start of a text.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    for (index, byte) in text.bytes().enumerate().skip(1) {
        if byte == b'"' && !is_escaped {
            return index + 1;
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    text.len()
}

/// Returns the length of the name, `.field` or `$variable` at the start of a text.
fn name_length(text: &str) -> usize {
    let mut after_first = text.char_indices().skip(1);
    after_first.find(|(_, letter)| !is_name_char(*letter)).map_or(text.len(), |(index, _)| index)
}

fn is_name_char(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CALLS: CallReplacements<'_> =
        CallReplacements { now: "(T)", rand_int: Some("|R "), lookup: Some("|F ") };

    #[rstest::rstest]
    #[case("now {{ now | date `now` }} {{now.Unix}}", "now {{ (T) | date `now` }} {{(T).Unix}}")]
    #[case(
        r#"{{- $now := lookup "}}\"" (a | b) .lookup -}}"#,
        r#"{{- $now := list "}}\"" (a | b) .lookup |F -}}"#
    )]
    #[case("{{ (lookup (lookup a).b).data }}", "{{ (list (list a|F ).b|F ).data }}")]
    #[case("{{ $name | lookup a | default dict }}", "{{ $name | list a |F | default dict }}")]
    #[case(r#"a: "{{ lookup \"v1\" }} now""#, r#"a: "{{ list \"v1\" |F }} now""#)]
    #[case("{{/* \" now }} */}}{{ known now }}", "{{/* \" now }} */}}{{ known (T) }}")]
    #[case("hz {{ randInt 10 20 | quote }}", "hz {{ list 10 20 |R | quote }}")]
    fn only_calls_are_rewritten(#[case] template: &str, #[case] expected: &str) {
        assert_eq!(CALLS.rewrite(template), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(512))]

        #[test]
        fn everything_else_is_kept(template in r#"(\{\{|-?\}\}|now|lookup|/\*|\*/|[ \n"`\\()|.$é]){0,40}"#) {
            let restored = CALLS.rewrite(&template).replace("(T)", "now").replace("|F ", "").replace("list", "lookup");
            prop_assert_eq!(restored, template);
        }
    }
}
