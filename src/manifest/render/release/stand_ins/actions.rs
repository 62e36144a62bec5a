//! Reads which values each action of a Go template uses. It evaluates nothing.

use crate::manifest::render::release::{calls::token_length, values::pointer_of};
use std::{collections::HashMap, ops::RangeInclusive};

/// How many enclosing blocks count as the condition of a `fail`.
const CONDITIONS: usize = 3;

/// What stands between `{{` and `}}`.
pub(super) struct Action<'t> {
    pub(super) lines: RangeInclusive<usize>,
    /// A chain of fields is one word.
    words: Vec<&'t str>,
    /// The name of the `define` that it is in.
    pub(super) helper: Option<&'t str>,
    /// Pointers into the values of its chart. For a `fail`, those of the conditions around it too.
    pub(super) values: Vec<String>,
}

impl<'t> Action<'t> {
    pub(super) fn calls(&self, functions: &[&str]) -> bool {
        self.words.iter().any(|word| functions.contains(word))
    }

    /// Its strings, as they are written.
    pub(super) fn strings(&self) -> impl Iterator<Item = &'t str> {
        self.words
            .iter()
            .copied()
            .filter_map(|word| word.strip_prefix(['"', '`'])?.strip_suffix(['"', '`']))
    }
}

#[derive(Default)]
struct Block<'t> {
    /// The value that `.` stands for.
    dot: Option<String>,
    helper: Option<&'t str>,
    condition: Vec<String>,
}

pub(super) fn of(template: &str) -> Vec<Action<'_>> {
    let (mut all, mut blocks, mut variables) =
        (Vec::new(), Vec::<Block<'_>>::new(), HashMap::<&str, String>::new());
    let (mut rest, mut line) = (template, 1);
    while let Some((before, inside)) = rest.split_once("{{") {
        let words;
        (words, rest) = words_of(inside);
        let first = line + before.matches('\n').count();
        line = first + inside[..inside.len() - rest.len()].matches('\n').count();
        let (dot, helper) =
            blocks.last().map(|block| (block.dot.clone(), block.helper)).unwrap_or_default();
        let value = |word: &&str| {
            let (head, fields) = word.split_once('.').unwrap_or((*word, ""));
            let below = if fields.is_empty() { String::new() } else { pointer_of(fields) };
            match word.split_once(".Values.") {
                _ if !word.starts_with(['.', '$']) => None,
                Some((_, key)) => Some(pointer_of(key)),
                None if head.is_empty() => Some(dot.clone()? + &below),
                None => Some(variables.get(head)?.clone() + &below),
            }
        };
        let assigned = words.iter().position(|word| *word == "=");
        let with_keys =
            |at: usize| Some(value(&words[at])? + &keys_looked_up(&words[..at], &words[at + 1..]));
        let values: Vec<String> =
            (assigned.unwrap_or(0)..words.len()).filter_map(with_keys).collect();
        if let Some(name) =
            words[..assigned.unwrap_or(0)].iter().copied().rfind(|word| word.starts_with('$'))
        {
            variables.remove(name);
            variables.extend(values.first().map(|value| (name, value.clone())));
        }
        let mut action = Action { lines: first..=line, words, helper, values };
        let condition = action.values.clone();
        match action.words.first().copied().unwrap_or_default() {
            "if" => blocks.push(Block { dot, helper, condition }),
            "with" => blocks.push(Block { dot: condition.first().cloned(), helper, condition }),
            "range" | "block" => blocks.push(Block { helper, ..Block::default() }),
            "define" => blocks.push(Block { helper: action.strings().next(), ..Block::default() }),
            "else" => blocks
                .last_mut()
                .into_iter()
                .for_each(|block| block.condition.extend_from_slice(&condition)),
            "end" => _ = blocks.pop(),
            _ if action.calls(&["fail"]) => {
                action.values.extend(
                    blocks
                        .iter()
                        .rev()
                        .take(CONDITIONS)
                        .flat_map(|block| block.condition.iter().take(8).cloned()),
                );
            }
            _ => {}
        }
        all.push(action);
    }
    all
}

/// The pointer that `dig`, `index` or `get` follows into the value between these words.
fn keys_looked_up(before: &[&str], after: &[&str]) -> String {
    let is_string = |word: &&&str| word.starts_with('"');
    let first_string = before.len() - before.iter().rev().take_while(is_string).count();
    let keys = match (before[..first_string].last().copied(), &before[first_string..]) {
        (Some("dig"), [keys @ .., _default]) => keys,
        (Some("index" | "get"), []) => &after[..after.iter().take_while(is_string).count()],
        _ => return String::new(),
    };
    keys.iter()
        .fold(String::new(), |at, key| crate::manifest::pointer::join(&at, key.trim_matches('"')))
}

/// The words of the action with which a text begins, and the text after it.
fn words_of(text: &str) -> (Vec<&str>, &str) {
    let (mut words, mut at) = (Vec::new(), 0);
    while at < text.len() {
        let start = at;
        at += token_length(&text[at..]);
        while text[start..].starts_with(['.', '$']) && text[at..].starts_with('.') {
            at += token_length(&text[at..]);
        }
        match &text[start..at] {
            "}}" | "-}}" => break,
            word if word == "-" || word.trim().is_empty() || word.starts_with("/*") => {}
            word => words.push(word),
        }
    }
    (words, &text[at..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case("{{ required `a.b` $.Values.a.b | quote }}", "/a/b")]
    #[case("{{- with .Values.a }}{{ .b.c | required `x` }}{{ end }}", "/a/b/c")]
    #[case("{{ with .Values.a }}{{ end }}{{ required `x` .b }}", "")]
    #[case("{{ $a := .Values.a }}{{ if .Values.c }}{{ required `x` $a.b }}", "/a/b")]
    #[case("{{ range .Values.a }}{{ required `x` .b }}", "")]
    #[case("{{ if .Values.a }}{{ else if not .Values.b }}{{ fail `x` }}", "/a /b")]
    #[case("{{/* .Values.a }} */}}{{ required `.Values.b` .context.Values.c }}", "/c")]
    fn the_values_of_an_action_are_found_through_blocks_and_variables(
        #[case] template: &str,
        #[case] expected: &str,
    ) {
        let action =
            of(template).into_iter().find(|action| action.calls(&["required", "fail"])).unwrap();
        assert_eq!(action.values.join(" "), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(512))]

        #[test]
        fn any_text_is_read_and_keeps_its_lines(template in r#"(\{\{|-?\}\}|with |end|fail|\.Values|:=|/\*|\*/|[ \n"`\\.$aé]){0,40}"#) {
            let lines: Vec<usize> = of(&template).iter().flat_map(|action| [*action.lines.start(), *action.lines.end()]).collect();
            prop_assert!(lines.is_sorted() && lines.iter().all(|line| *line <= template.split('\n').count()));
        }
    }
}
