//! Shows the edit of a value or of a file in a few words.

/// Characters of a value.
const LONGEST: usize = 60;
/// Files with more lines are not compared, because that takes quadratic time.
const MOST_LINES: usize = 3_000;

/// One entry for each edited line. None if only comments, indentation or the order of lines differ.
pub(super) fn edits(old: &str, new: &str) -> Vec<String> {
    let mut added = lines(new);
    let mut removed = lines(old);
    if added.len().max(removed.len()) > MOST_LINES {
        return Vec::new();
    }

    removed.retain(|line| !take(&mut added, line));
    if let ([old], [new]) = (removed.as_slice(), added.as_slice()) {
        return vec![differing_words(old, new)];
    }

    let mut replaced = Vec::new();
    let mut others = Vec::new();
    for old in &removed {
        let alike = (0..added.len()).rev().max_by_key(|index| common_start(old, &added[*index]));
        match alike.filter(|index| common_start(old, &added[*index]) > 0) {
            Some(index) => replaced.push(differing_words(old, &added.remove(index))),
            None => others.push(differing_words(old, &[])),
        }
    }
    replaced
        .into_iter()
        .chain(others)
        .chain(added.iter().map(|new| differing_words(&[], new)))
        .collect()
}

fn lines(text: &str) -> Vec<Vec<&str>> {
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_whitespace().collect()).collect()
}

/// Removes the line once, and says whether it was there.
fn take(lines: &mut Vec<Vec<&str>>, line: &[&str]) -> bool {
    let Some(position) = lines.iter().position(|other| other == line) else { return false };
    lines.remove(position);
    true
}

fn common_start(old: &[&str], new: &[&str]) -> usize {
    old.iter().zip(new).take_while(|(old, new)| old == new).count()
}

/// `--appendonly yes → no`: the words that differ, after the setting that they belong to.
fn differing_words(old: &[&str], new: &[&str]) -> String {
    let start = common_start(old, new);
    let end = old[start..]
        .iter()
        .rev()
        .zip(new[start..].iter().rev())
        .take_while(|(old, new)| old == new)
        .count();
    let [before, after] = [old, new].map(|words| &words[start..words.len() - end]);
    let is_whole_option =
        [before, after].iter().all(|words| words.first().is_none_or(|word| word.starts_with("--")));
    if start == 0 || is_whole_option {
        return format!("{} → {}", shown(before), shown(after));
    }

    let option = old[..start].iter().rposition(|word| word.starts_with("--")).unwrap_or(0);
    let from = option.max(start.saturating_sub(3));
    if before.is_empty() || after.is_empty() {
        return format!(
            "{} → {}",
            shown(&old[from..old.len() - end]),
            shown(&new[from..new.len() - end])
        );
    }
    format!("{} {} → {}", shown(&old[from..start]), shown(before), shown(after))
}

fn shown(words: &[&str]) -> String {
    match words.join(" ") {
        text if text.is_empty() => "nothing".to_owned(),
        text if text.chars().count() > LONGEST => text.chars().take(LONGEST).chain(['…']).collect(),
        text => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn each_edited_line_of_a_file_is_shown() {
        let edits = edits(
            "# Safe.\nappendonly yes\nhz 10\nsave 60 1\nport 1\n",
            "save 60 1 5 9\nport 1\nappendonly no\ndir /a\n",
        );
        assert_eq!(
            edits,
            [
                "appendonly yes → no",
                "save 60 1 → save 60 1 5 9",
                "hz 10 → nothing",
                "nothing → dir /a"
            ]
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn texts_have_edits_if_their_lines_differ(old in "[aé# \n-]{0,12}", new in "[aé# \n-]{0,12}") {
            let mut both = [lines(&old), lines(&new)];
            both.iter_mut().for_each(|lines| lines.sort());
            prop_assert_eq!(edits(&old, &new).is_empty(), both[0] == both[1]);
        }
    }
}
