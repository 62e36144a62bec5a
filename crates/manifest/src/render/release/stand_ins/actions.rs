//! Finds out which Helm values each action of a Go template uses. An action is the code between
//! `{{` and `}}`.
//!
//! Nothing is evaluated. Values are only followed through `with` blocks and template variables.

use crate::{
    object::pointer,
    render::release::{calls::token_length, values::key_to_pointer},
};
use std::{collections::HashMap, ops::RangeInclusive};

/// How many enclosing blocks count as the condition of a `fail`.
const MAX_CONDITION_BLOCKS: usize = 3;
/// How many values count from the condition of each of those blocks.
const MAX_VALUES_PER_CONDITION: usize = 8;

/// The code between `{{` and `}}`.
pub(super) struct TemplateAction<'t> {
    /// The numbers of its lines in the template, counted from 1.
    pub(super) lines: RangeInclusive<usize>,
    /// Its tokens. A chain of fields such as `.Values.a.b` is one word.
    words: Vec<&'t str>,
    /// The name of the helper that it is in. A helper is a named template, made with `define`.
    pub(super) helper: Option<&'t str>,
    /// JSON pointers to the values of its chart that it uses. A `fail` also has those of the
    /// conditions around it.
    pub(super) values: Vec<String>,
}

impl<'t> TemplateAction<'t> {
    /// Whether it calls one of these functions.
    pub(super) fn calls(&self, functions: &[&str]) -> bool {
        self.words.iter().any(|word| functions.contains(word))
    }

    /// Returns its string literals without their quotes. Escapes stay as they are written.
    pub(super) fn strings(&self) -> impl Iterator<Item = &'t str> {
        self.words
            .iter()
            .copied()
            .filter_map(|word| word.strip_prefix(['"', '`'])?.strip_suffix(['"', '`']))
    }
}

/// Returns the actions of a template in their order.
pub(super) fn parse(template: &str) -> Vec<TemplateAction<'_>> {
    let mut reader = ActionReader::default();
    let mut actions = Vec::new();
    let mut rest = template;
    let mut line = 1;

    while let Some((before, inside)) = rest.split_once("{{") {
        let (words, after) = split_action(inside);
        let action_text = &inside[..inside.len() - after.len()];
        let first_line = line + before.matches('\n').count();
        line = first_line + action_text.matches('\n').count();

        actions.push(reader.read(words, first_line..=line));
        rest = after;
    }
    actions
}

/// An `if`, `with`, `range`, `block` or `define` that has not ended yet.
#[derive(Default)]
struct TemplateBlock<'t> {
    /// The JSON pointer to the value that `.` stands for. `None` if `.` is not a known value.
    dot: Option<String>,
    /// The name of the `define` that it is, or that it is in.
    helper: Option<&'t str>,
    /// The values that its condition uses, including those of each `else if` so far.
    condition: Vec<String>,
}

/// Keeps track of the open blocks and of the variables while a template is read.
#[derive(Default)]
struct ActionReader<'t> {
    /// The innermost block is last.
    blocks: Vec<TemplateBlock<'t>>,
    /// The JSON pointer to the value that each variable holds.
    variables: HashMap<&'t str, String>,
}

impl<'t> ActionReader<'t> {
    /// Reads the next action of the template.
    fn read(&mut self, words: Vec<&'t str>, lines: RangeInclusive<usize>) -> TemplateAction<'t> {
        // In `$auth := .Values.auth`, only the words after the `=` are uses of values. Without an
        // assignment, all words are.
        let expression_start = words.iter().position(|word| *word == "=").unwrap_or(0);
        let mut values = Vec::new();
        for (index, word) in words.iter().enumerate().skip(expression_start) {
            if let Some(json_pointer) = self.value_pointer(word) {
                // `index .Values.auth "user"` uses `/auth/user`, and not all of `/auth`.
                let further_keys = keys_looked_up(&words[..index], &words[index + 1..]);
                values.push(json_pointer + &further_keys);
            }
        }

        // The assigned variable now stands for the first value of the expression, or for none.
        let assigned =
            words[..expression_start].iter().copied().rfind(|word| word.starts_with('$'));
        if let Some(variable) = assigned {
            self.variables.remove(variable);
            if let Some(json_pointer) = values.first() {
                self.variables.insert(variable, json_pointer.clone());
            }
        }

        let helper = self.blocks.last().and_then(|block| block.helper);
        let mut action = TemplateAction { lines, words, helper, values };
        self.follow_control_flow(&mut action);
        action
    }

    /// Opens or closes a block. A `fail` gets the values of the conditions that lead to it.
    fn follow_control_flow(&mut self, action: &mut TemplateAction<'t>) {
        let helper = action.helper;
        let condition = action.values.clone();

        match action.words.first().copied().unwrap_or_default() {
            "if" => {
                let dot = self.dot();
                self.blocks.push(TemplateBlock { dot, helper, condition });
            }
            // In `with .Values.auth`, `.` becomes that value.
            "with" => {
                let dot = condition.first().cloned();
                self.blocks.push(TemplateBlock { dot, helper, condition });
            }
            "range" | "block" => {
                self.blocks.push(TemplateBlock { helper, ..TemplateBlock::default() });
            }
            "define" => {
                let name = action.strings().next();
                self.blocks.push(TemplateBlock { helper: name, ..TemplateBlock::default() });
            }
            "else" => {
                if let Some(block) = self.blocks.last_mut() {
                    block.condition.extend(condition);
                }
            }
            "end" => {
                self.blocks.pop();
            }
            _ if action.calls(&["fail"]) => {
                for block in self.blocks.iter().rev().take(MAX_CONDITION_BLOCKS) {
                    let used = block.condition.iter().take(MAX_VALUES_PER_CONDITION);
                    action.values.extend(used.cloned());
                }
            }
            _ => {}
        }
    }

    fn dot(&self) -> Option<String> {
        self.blocks.last()?.dot.clone()
    }

    /// Returns the JSON pointer to the value that a word such as `.Values.a`, `.b` or `$c.d` stands
    /// for. `None` if the word is not a known value.
    fn value_pointer(&self, word: &str) -> Option<String> {
        if !word.starts_with(['.', '$']) {
            return None;
        }
        if let Some((_, key)) = word.split_once(".Values.") {
            return Some(key_to_pointer(key));
        }

        let (variable, fields) = word.split_once('.').unwrap_or((word, ""));
        let base =
            if variable.is_empty() { self.dot()? } else { self.variables.get(variable)?.clone() };
        if fields.is_empty() { Some(base) } else { Some(base + &key_to_pointer(fields)) }
    }
}

/// Returns the JSON pointer that `dig`, `index` or `get` follows into a value, given the words
/// before and after that value. Empty if the value is not an argument of one of these functions.
fn keys_looked_up(before: &[&str], after: &[&str]) -> String {
    let strings_before = before.iter().rev().take_while(|word| word.starts_with('"')).count();
    let (up_to_function, arguments_before) = before.split_at(before.len() - strings_before);

    let keys = match (up_to_function.last().copied(), arguments_before) {
        // dig "a" "b" "default" .Values.map
        (Some("dig"), [keys @ .., _default]) => keys,
        // index .Values.map "a" "b"
        (Some("index" | "get"), []) => {
            let strings_after = after.iter().take_while(|word| word.starts_with('"')).count();
            &after[..strings_after]
        }
        _ => return String::new(),
    };
    keys.iter().fold(String::new(), |json_pointer, key| {
        pointer::join(&json_pointer, key.trim_matches('"'))
    })
}

/// Splits the text after a `{{` into the words of the action and the text after its `}}`. Comments
/// are left out.
fn split_action(text: &str) -> (Vec<&str>, &str) {
    let mut words = Vec::new();
    let mut end = 0;
    while end < text.len() {
        let start = end;
        end += token_length(&text[end..]);
        // The fields after a variable or after another field belong to the same word.
        while text[start..].starts_with(['.', '$']) && text[end..].starts_with('.') {
            end += token_length(&text[end..]);
        }

        match &text[start..end] {
            "}}" | "-}}" => break,
            word if word == "-" || word.trim().is_empty() || word.starts_with("/*") => {}
            word => words.push(word),
        }
    }
    (words, &text[end..])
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
            parse(template).into_iter().find(|action| action.calls(&["required", "fail"])).unwrap();
        assert_eq!(action.values.join(" "), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(512))]

        #[test]
        fn any_text_is_read_and_keeps_its_lines(template in r#"(\{\{|-?\}\}|with |end|fail|\.Values|:=|/\*|\*/|[ \n"`\\.$aé]){0,40}"#) {
            let lines: Vec<usize> = parse(&template).iter().flat_map(|action| [*action.lines.start(), *action.lines.end()]).collect();
            prop_assert!(lines.is_sorted() && lines.iter().all(|line| *line <= template.split('\n').count()));
        }
    }
}
