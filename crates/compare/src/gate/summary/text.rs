//! Describes the edit of a value or of a file in a few words, such as `appendonly yes → no`. The
//! summary at the top of the report of `gate` shows these descriptions.

/// The number of characters after which a value is cut off.
const MAX_CHARS: usize = 60;
/// Files with more lines are not compared, because that takes quadratic time.
const MAX_LINES: usize = 3_000;
/// The number of unchanged words that may be shown before an edit.
const CONTEXT_WORDS: usize = 3;

/// Returns one description for each edited line. Empty if only comments, indentation or the order
/// of lines differ.
pub(super) fn edits(old: &str, new: &str) -> Vec<String> {
    let mut added = lines(new);
    let mut removed = lines(old);
    if added.len().max(removed.len()) > MAX_LINES {
        return Vec::new();
    }

    // Drop the lines that both texts have.
    removed.retain(|line| !remove_once(&mut added, line));
    if let ([old], [new]) = (removed.as_slice(), added.as_slice()) {
        return vec![describe_edit(old, new)];
    }

    let mut replacements = Vec::new();
    let mut removals = Vec::new();
    for old in &removed {
        match most_similar(old, &added) {
            Some(index) => replacements.push(describe_edit(old, &added.remove(index))),
            None => removals.push(describe_edit(old, &[])),
        }
    }
    let additions = added.iter().map(|new| describe_edit(&[], new));
    replacements.into_iter().chain(removals).chain(additions).collect()
}

/// Returns the words of each line, without blank lines and comments.
fn lines(text: &str) -> Vec<Vec<&str>> {
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_whitespace().collect()).collect()
}

/// Removes the first occurrence of a line. Returns whether there was one.
fn remove_once(lines: &mut Vec<Vec<&str>>, line: &[&str]) -> bool {
    let Some(position) = lines.iter().position(|other| other == line) else { return false };
    lines.remove(position);
    true
}

/// Returns the index of the first line that shares the most leading words with `line`, or `None` if
/// none begins with the same word.
fn most_similar(line: &[&str], others: &[Vec<&str>]) -> Option<usize> {
    let shared_words = |index: &usize| common_start(line, &others[*index]);
    // Of several maxima, `max_by_key` returns the last.
    let best = (0..others.len()).rev().max_by_key(shared_words)?;
    if shared_words(&best) > 0 { Some(best) } else { None }
}

/// Counts the leading words that are equal.
fn common_start(old: &[&str], new: &[&str]) -> usize {
    old.iter().zip(new).take_while(|(old, new)| old == new).count()
}

/// Counts the trailing words that are equal.
fn common_end(old: &[&str], new: &[&str]) -> usize {
    old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new).count()
}

/// Shows the words that differ, after the setting that they belong to: `--appendonly yes → no`.
fn describe_edit(old: &[&str], new: &[&str]) -> String {
    let start = common_start(old, new);
    let shared_at_end = common_end(&old[start..], &new[start..]);
    let old_end = old.len() - shared_at_end;
    let new_end = new.len() - shared_at_end;
    let old_words = &old[start..old_end];
    let new_words = &new[start..new_end];
    if start == 0 || (is_whole_option(old_words) && is_whole_option(new_words)) {
        return format!("{} → {}", join_for_display(old_words), join_for_display(new_words));
    }

    // The context goes back to the last option, but by a few words at most.
    let last_option = old[..start].iter().rposition(|word| word.starts_with("--")).unwrap_or(0);
    let context_start = last_option.max(start.saturating_sub(CONTEXT_WORDS));
    if old_words.is_empty() || new_words.is_empty() {
        return format!(
            "{} → {}",
            join_for_display(&old[context_start..old_end]),
            join_for_display(&new[context_start..new_end])
        );
    }
    format!(
        "{} {} → {}",
        join_for_display(&old[context_start..start]),
        join_for_display(old_words),
        join_for_display(new_words)
    )
}

/// Whether the words need no context, because they are none or begin with an option.
fn is_whole_option(words: &[&str]) -> bool {
    words.first().is_none_or(|word| word.starts_with("--"))
}

/// Joins the words, and cuts a long text off.
fn join_for_display(words: &[&str]) -> String {
    let text = words.join(" ");
    if text.is_empty() {
        "nothing".to_owned()
    } else if text.chars().count() > MAX_CHARS {
        text.chars().take(MAX_CHARS).chain(['…']).collect()
    } else {
        text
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
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn texts_have_edits_if_their_lines_differ(old in "[aé# \n-]{0,12}", new in "[aé# \n-]{0,12}") {
            let mut old_lines = lines(&old);
            let mut new_lines = lines(&new);
            old_lines.sort();
            new_lines.sort();
            prop_assert_eq!(edits(&old, &new).is_empty(), old_lines == new_lines);
        }
    }
}
