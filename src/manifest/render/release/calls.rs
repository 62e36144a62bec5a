//! Rewrites the calls of `now`, `randInt` and `lookup` in a Go template. No flag of `helm template`
//! sets what they return.

/// What takes the place of each call.
pub(super) struct Calls<'c> {
    /// An operand.
    pub(super) now: &'c str,
    /// The rest of a pipeline, which gets the arguments as a list. `None` leaves the call as it is.
    pub(super) rand_int: Option<&'c str>,
    /// The same.
    pub(super) lookup: Option<&'c str>,
}

impl Calls<'_> {
    /// Every line keeps its number. Text, comments and strings stay as they are.
    pub(super) fn rewrite(&self, mut template: &str) -> String {
        let mut out = String::with_capacity(template.len());
        while let Some(start) = template.find("{{") {
            out.push_str(&template[..start + 2]);
            template = self.rewrite_action(&template[start + 2..], &mut out);
        }
        out + template
    }

    /// Returns the text after the action.
    fn rewrite_action<'t>(&self, mut rest: &'t str, out: &mut String) -> &'t str {
        // For each level of parentheses, what is appended to the current command.
        let mut pending = vec![None];
        while !rest.is_empty() {
            let token;
            (token, rest) = rest.split_at(token_length(rest));
            if matches!(token, ")" | "|" | "}}" | "-}}") {
                out.extend(pending.pop().flatten());
            }
            let pipeline = match token {
                "randInt" => self.rand_int,
                "lookup" => self.lookup,
                _ => None,
            };
            match token {
                "now" => out.push_str(self.now),
                _ if pipeline.is_some() => {
                    out.push_str("list");
                    pending.pop();
                    pending.push(pipeline);
                }
                _ => out.push_str(token),
            }
            match token {
                "(" | "|" => pending.push(None),
                "}}" | "-}}" => break,
                _ => {}
            }
        }
        rest
    }
}

pub(super) fn token_length(text: &str) -> usize {
    let is_of_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let after = |letters: usize| text.char_indices().nth(letters).map_or(text.len(), |(at, _)| at);
    let through = |from: usize, end: &str| {
        text[from..].find(end).map_or(text.len(), |at| from + at + end.len())
    };
    match text.as_bytes() {
        [b'-', b'}', b'}', ..] => 3,
        // A template in a quoted YAML value has escaped quotes and line breaks.
        [b'}', b'}', ..] | [b'\\', ..] => after(2),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'`', ..] => through(1, "`"),
        [b'"', rest @ ..] => {
            let mut is_escaped = false;
            let ends = |byte: &u8| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            };
            rest.iter().position(ends).map_or(text.len(), |at| at + 2)
        }
        _ if text.starts_with(['.', '$']) || text.starts_with(is_of_name) => text[after(1)..]
            .find(|letter| !is_of_name(letter))
            .map_or(text.len(), |at| after(1) + at),
        _ => after(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CALLS: Calls<'_> = Calls { now: "(T)", rand_int: Some("|R "), lookup: Some("|F ") };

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
        #![proptest_config(crate::seeded(512))]

        #[test]
        fn everything_else_is_kept(template in r#"(\{\{|-?\}\}|now|lookup|/\*|\*/|[ \n"`\\()|.$é]){0,40}"#) {
            let restored = CALLS.rewrite(&template).replace("(T)", "now").replace("|F ", "").replace("list", "lookup");
            prop_assert_eq!(restored, template);
        }
    }
}
