//! What the usual commands of start scripts print, and the files that they write.

use super::{CLOSE, OPEN, Parts, Reader, Word, unknown};
use crate::manifest::{
    Place,
    object::guard::{Cost, Guard},
};

/// Whether a command of this name prints what follows from its words, its input and its files.
pub(super) fn prints(name: &str) -> bool {
    matches!(
        name,
        "echo" | "printf" | "cat" | "tr" | "sed" | "envsubst" | "tee" | "cp" | "mv" | "install"
    )
}

impl Reader<'_> {
    pub(super) fn prints(
        &mut self,
        name: &str,
        words: &[Word],
        input: Parts,
        above: &Place,
    ) -> Parts {
        let words: Vec<&str> = words.iter().skip(1).map(|(word, _)| word.as_str()).collect();
        let plain: Vec<&str> =
            words.iter().copied().filter(|word| !word.starts_with('-')).collect();
        match name {
            // Scripts call such a function for chosen pods only.
            "echo"
                if self.function.is_some()
                    && ["replica-priority ", "slave-priority "]
                        .iter()
                        .any(|name| echoed(&words).starts_with(name)) =>
            {
                vec![(format!("replica-priority {}\n", unknown("(…)")), above.clone())]
            }
            "echo" => vec![(echoed(&words), above.clone())],
            "printf" => vec![(formatted(&words, &self.guard), above.clone())],
            "cat" if !plain.is_empty() => self.contents(&plain, above),
            "envsubst" => {
                input.into_iter().map(|(text, place)| (self.filled(&text), place)).collect()
            }
            "sed" => self.edited(&words, input, above),
            "tee" => {
                for path in plain {
                    if self.affords(&input) {
                        self.disk.write(path, input.clone(), words.contains(&"-a"));
                    }
                }
                input
            }
            "cp" | "mv" | "install" => {
                if let Some((target, sources)) = plain.split_last() {
                    sources.iter().for_each(|source| self.disk.copy(source, target, &self.guard));
                }
                Parts::new()
            }
            _ => input,
        }
    }

    fn contents(&self, paths: &[&str], above: &Place) -> Parts {
        let content = |path: &&str| {
            self.open(path)
                .unwrap_or_else(|| vec![(unknown(&format!("(cat {path})")) + "\n", above.clone())])
        };
        paths.iter().flat_map(content).collect()
    }

    fn edited(&mut self, words: &[&str], input: Parts, above: &Place) -> Parts {
        let in_place = words.iter().any(|word| word.starts_with("-i") || *word == "--in-place");
        let is_edit = |index: &usize| {
            index
                .checked_sub(1)
                .is_some_and(|before| matches!(words[before], "-e" | "--expression"))
        };
        let mut edits: Vec<usize> = (0..words.len()).filter(is_edit).collect();
        if edits.is_empty() {
            edits.extend(words.iter().position(|word| !word.starts_with('-')));
        }
        let paths = words
            .iter()
            .enumerate()
            .filter(|(index, word)| !word.starts_with('-') && !edits.contains(index));
        let paths: Vec<&str> = paths.map(|(_, path)| *path).collect();
        let guard = self.guard.clone();
        let edit = |parts: Parts| -> Parts {
            let one = |(text, place): (String, Place)| match edits.iter().try_fold(
                text.clone(),
                |text, edit| {
                    replaced(&text, words[*edit], &guard)
                        .or_else(|| with_unknown_lines(&text, words[*edit]))
                },
            ) {
                Some(edited) => vec![(edited, place)],
                // Of any other edit only the running container knows what comes of it; the last
                // word of a configuration counts.
                None => vec![(text, place.clone()), (unknown("(sed …)") + "\n", place)],
            };
            parts.into_iter().flat_map(one).collect()
        };
        if in_place {
            for path in paths {
                if let Some(parts) = self.open(path) {
                    self.disk.write(path, edit(parts), false);
                }
            }
            return Parts::new();
        }
        edit(if paths.is_empty() { input } else { self.contents(&paths, above) })
    }
}

/// The pattern and the replacement of `s/pattern/replacement/flags`.
fn substitution(edit: &str) -> Option<[String; 2]> {
    let mut letters = edit.strip_prefix('s')?.chars();
    let mark = letters.next()?;
    let (mut parts, mut is_unknown) = (vec![String::new()], false);
    while let Some(letter) = letters.next() {
        is_unknown = letter == OPEN || is_unknown && letter != CLOSE;
        match letter {
            _ if is_unknown => parts.last_mut()?.push(letter),
            _ if letter == mark => parts.push(String::new()),
            '\\' => {
                let next = letters.next()?;
                parts.last_mut()?.extend((next != mark).then_some('\\').into_iter().chain([next]));
            }
            _ => parts.last_mut()?.push(letter),
        }
    }
    let [from, to, _]: [String; 3] = parts.try_into().ok()?;
    Some([from, to])
}

/// The one text that a pattern matches; `None` if it has a wildcard or an anchor. A dollar sign is
/// an anchor only at the end.
fn literal(pattern: &str) -> Option<String> {
    let (mut text, mut letters) = (String::new(), pattern.chars());
    while let Some(letter) = letters.next() {
        text.push(match letter {
            '\\' => letters.next().filter(|next| "$.*[]/{}".contains(*next))?,
            '*' | '[' | '^' | OPEN => return None,
            '$' if letters.as_str().is_empty() => return None,
            letter => letter,
        });
    }
    Some(text).filter(|text| !text.is_empty())
}

/// What `s/text/another/` makes of a text, or `s/[letters]/\\&/g`, which puts backslashes before
/// letters. `None` for all other edits.
fn replaced(text: &str, edit: &str, guard: &Guard) -> Option<String> {
    let [from, to] = substitution(edit).filter(|_| guard.check().is_ok())?;
    if let Some(letters) =
        from.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).filter(|_| to == "\\\\&")
    {
        guard.spend(Cost::Text, text.len()).ok()?;
        return Some(
            text.chars()
                .flat_map(|letter| {
                    letters.contains(letter).then_some('\\').into_iter().chain([letter])
                })
                .collect(),
        );
    }
    let from = literal(&from)?;
    guard.spend(Cost::Text, to.matches('&').count().saturating_mul(from.len())).ok()?;
    let to =
        to.replace("\\&", "\u{3}").replace('&', &from).replace('\u{3}', "&").replace("\\\\", "\\");
    guard.spend(Cost::Text, text.matches(&from).count().saturating_mul(to.len())).ok()?;
    Some(text.replace(&from, &to))
}

/// The text in which only the lines that a substitution may match have unknown values. `None` if it
/// may match any line.
fn with_unknown_lines(text: &str, edit: &str) -> Option<String> {
    let [from, to] = substitution(edit)
        .filter(|[from, to]| !from.contains(['|', OPEN]) && !to.contains("\\n"))?;
    let is_of_word = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    let outside_classes = from.split('[').enumerate().filter_map(|(index, part)| {
        if index == 0 { Some(part) } else { Some(part.rsplit_once(']')?.1) }
    });
    let needed = outside_classes
        .flat_map(|part| part.split(|letter| !is_of_word(letter)))
        .max_by_key(|word| word.len())
        .filter(|word| word.len() > 3)?;
    let edited = |line: &str| {
        if !line.contains(needed) {
            return format!("{line}\n");
        }
        let name = [line.trim_start_matches(['#', ' ']), &to]
            .into_iter()
            .filter_map(|text| text.split(' ').next())
            .find(|name| name.chars().all(is_of_word));
        format!("{} {}\n", name.unwrap_or_default(), unknown("(sed …)"))
    };
    Some(text.lines().map(edited).collect())
}

/// What `echo` prints.
fn echoed(words: &[&str]) -> String {
    let options =
        words.iter().take_while(|word| matches!(**word, "-n" | "-e" | "-ne" | "-en")).count();
    let text = words[options..].join(" ");
    let text = if words[..options].iter().any(|option| option.contains('e')) {
        escaped(&text)
    } else {
        text
    };
    if words[..options].iter().any(|option| option.contains('n')) { text } else { text + "\n" }
}

/// What `printf` prints: its format repeatedly until no word is left.
fn formatted(words: &[&str], guard: &Guard) -> String {
    let Some((format, values)) = words.split_first() else { return String::new() };
    let mut values = values.iter();
    let mut printed = String::new();
    loop {
        let before = values.len();
        let mut letters = format.chars();
        while let Some(letter) = letters.next() {
            match (letter, if letter == '%' { letters.next() } else { None }) {
                ('%', Some('%')) => printed.push('%'),
                ('%', Some(_)) => printed.push_str(values.next().copied().unwrap_or_default()),
                _ => printed.push(letter),
            }
        }
        if values.len() == 0
            || values.len() == before
            || guard.spend(Cost::Text, format.len()).is_err()
        {
            return escaped(&printed);
        }
    }
}

fn escaped(text: &str) -> String {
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
            replaced("requirepass @PASSWORD@", edit, &Guard::default()).as_deref(),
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
            replaced(text, edit, &Guard::default())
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
        assert_eq!(formatted(words, &Guard::default()), expected);
    }
}
