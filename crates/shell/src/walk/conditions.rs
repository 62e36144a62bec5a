//! Decides `test`, `[`, `[[` and the patterns of `case`. `None` means that only the running script
//! can decide.

use super::{
    Entry, Walker,
    files::{COST_OF_PATTERN, file_name},
};
use crate::{
    syntax::{PartKind, WordNode},
    text::{Text, Word},
    unresolved::{UNRESOLVED_START, has_unresolved_part},
};
use redis_conformance_base::glob::Glob;

impl Walker<'_> {
    fn may_decide(&self) -> bool {
        !self.state.process.has_hidden_changes && !self.machine.has_stand_ins()
    }

    pub(super) fn decide_test(&mut self, words: &[Word]) -> Option<bool> {
        let texts: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
        let (operands, [or, and]) = match (file_name(texts[0]), &texts[1..]) {
            ("[[", [operands @ .., "]]"]) => (operands, ["||", "&&"]),
            ("[", [operands @ .., "]"]) | ("test", operands) => (operands, ["-o", "-a"]),
            _ => return None,
        };
        if operands.contains(&"(") {
            return None;
        }

        let mut alternatives = Vec::new();
        for alternative in operands.split(|word| *word == or) {
            let fails = alternative
                .split(|word| *word == and)
                .map(|test| self.decide(test, texts[0]).map(|holds| !holds));
            alternatives.push(any(fails.collect()).map(|fails| !fails));
        }

        let holds = any(alternatives).filter(|_| self.may_decide())?;
        let needs_bash = texts[0] == "[[" || operands.contains(&"==");
        let may_be_refused = needs_bash && !self.scope.has_bash_forms;
        if holds && may_be_refused { None } else { Some(holds) }
    }

    fn decide(&mut self, operands: &[&str], builtin: &str) -> Option<bool> {
        if operands.iter().any(|word| has_unresolved_part(word)) {
            return None;
        }

        // Quotes are gone, so the right side of `[[ … ]]` may be a pattern or a plain text.
        let is_pattern = |word: &str| builtin == "[[" && word.contains(['*', '?', '[']);
        match *operands {
            [value] | ["-n", value] => Some(!value.is_empty()),
            ["-z", value] => Some(value.is_empty()),
            [left, "=" | "==", right] if !is_pattern(right) => Some(left == right),
            [left, "!=", right] if !is_pattern(right) => Some(left != right),
            ["!", ..] if operands.len() <= 4 => self.decide(&operands[1..], builtin).map(|it| !it),
            [operator, path] if !path.contains(['*', '?', '[']) => self.decide_file(operator, path),
            [left, operator, right] => compare(left.parse().ok()?, operator, right.parse().ok()?),
            _ => None,
        }
    }

    fn decide_file(&mut self, operator: &str, path: &str) -> Option<bool> {
        let absolute = self.absolute_path(path);
        self.tested_files.insert(self.machine.shared_path(&absolute));
        // A loop may wait for a file that another process writes.
        if self.scope.is_in_loop {
            return None;
        }

        match (operator, if path.is_empty() { Entry::Missing } else { self.entry(&absolute) }) {
            // BusyBox tells root that it may write anywhere.
            ("-w", _) if self.machine.has_busybox_shell() == Some(true) => None,
            ("-w", _) if self.machine.is_read_only(&absolute) => Some(false),
            // A command that is not understood may also have removed the file.
            (_, Entry::File(text)) if ends_unknown(&text) => None,
            ("-e" | "-f" | "-d" | "-r" | "-s" | "-w" | "-x", Entry::Missing)
            | ("-d", Entry::File(_))
            | ("-f", Entry::Folder) => Some(false),
            ("-e" | "-f" | "-r", Entry::File(_)) | ("-e" | "-d", Entry::Folder) => Some(true),
            ("-s", Entry::File(text)) => {
                text.certain().filter(|it| !it.is_empty() && !has_unresolved_part(it)).map(|_| true)
            }
            _ => None,
        }
    }

    pub(super) fn matches_any(&mut self, subject: &str, patterns: &[WordNode]) -> Option<bool> {
        any(patterns.iter().map(|pattern| self.matches(subject, pattern)).collect())
    }

    fn matches(&mut self, subject: &str, pattern: &WordNode) -> Option<bool> {
        let text = self.expand_whole(pattern).text;
        let is_plain = matches!(&pattern.parts[..], [part] if !part.is_quoted && matches!(part.kind, PartKind::Literal(_)));
        if is_plain && text == "*" {
            return Some(true);
        }

        let is_known = !has_unresolved_part(subject) && !has_unresolved_part(&text);
        if !is_known || !self.may_decide() || text.contains(['?', '[']) {
            None
        } else if text.contains('*') {
            is_plain.then(|| self.spend(COST_OF_PATTERN) && Glob::stars(&text).matches(subject))
        } else {
            Some(text == subject)
        }
    }
}

fn ends_unknown(text: &Text) -> bool {
    text.all_lines().last().is_some_and(|(lines, _)| lines.starts_with(UNRESOLVED_START))
}

fn any(results: Vec<Option<bool>>) -> Option<bool> {
    if results.contains(&Some(true)) {
        return Some(true);
    }
    results.into_iter().try_fold(false, |_, result| result)
}

fn compare(left: i64, operator: &str, right: i64) -> Option<bool> {
    Some(match operator {
        "-eq" => left == right,
        "-ne" => left != right,
        "-lt" => left < right,
        "-le" => left <= right,
        "-gt" => left > right,
        "-ge" => left >= right,
        _ => return None,
    })
}
