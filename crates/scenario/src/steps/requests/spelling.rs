//! Recognizes a mistyped name in a step.
//!
//! A check that something is absent would pass for any mistyped name. So if a name is not found,
//! callers ask here whether an existing name looks almost the same.

/// The shortest name in which a typo is recognized. A shorter name is too easily one edit away from
/// another word.
const MIN_LENGTH: usize = 4;
/// The shortest name in which a replaced letter counts as a typo. Replacing a letter often makes
/// another word, as with `card` and `cart`.
const MIN_LENGTH_FOR_REPLACED_LETTER: usize = 6;

/// Whether the names differ at most in capitals, dashes, underscores and one typo.
pub(super) fn is_alike(left: &str, right: &str) -> bool {
    let has_other_abbreviation = differs_in_abbreviation(left, right);
    let left = normalize(left);
    let right = normalize(right);
    if left == right {
        return true;
    }

    let has_same_digits = left.matches(char::is_numeric).eq(right.matches(char::is_numeric));
    if has_other_abbreviation || !has_same_digits {
        return false;
    }

    let has_replaced_letter = strsim::hamming(&left, &right) == Ok(1);
    let min_length = if has_replaced_letter { MIN_LENGTH_FOR_REPLACED_LETTER } else { MIN_LENGTH };
    let is_long_enough = left.len().max(right.len()) >= min_length;
    // One edit inserts, deletes or replaces a letter, or swaps two adjacent letters.
    is_long_enough && strsim::osa_distance(&left, &right) == 1
}

/// Whether the names differ in a word of at most two letters: `redis-ro` is not `redis-rw`.
fn differs_in_abbreviation(left: &str, right: &str) -> bool {
    let mut word_pairs = left.split(['-', '_']).zip(right.split(['-', '_']));
    word_pairs.any(|(left_word, right_word)| {
        let is_abbreviation = left_word.len().max(right_word.len()) <= 2;
        is_abbreviation && !left_word.eq_ignore_ascii_case(right_word)
    })
}

fn normalize(name: &str) -> String {
    name.to_lowercase().replace(['-', '_'], "")
}

/// For a name that is not among `names`, returns a message if it looks like a typo of one of them.
pub(super) fn suspected_typo<'n>(
    name: &str,
    names: impl IntoIterator<Item = &'n str>,
) -> Option<String> {
    let similar = names.into_iter().find(|existing| is_alike(existing, name))?;
    Some(format!("there is {similar}, so {name} may be mistyped; correct the name"))
}
