//! Tells a mistyped name from another name, so that a mistake does not pass for an absence.

/// Whether the names differ at most in capitals, dashes, underscores and one slip of the hand.
pub(super) fn is_alike(one: &str, other: &str) -> bool {
    // `redis-ro` is not `redis-rw`.
    let has_other_abbreviation = one
        .split(['-', '_'])
        .zip(other.split(['-', '_']))
        .any(|(left, right)| left.len().max(right.len()) <= 2 && !left.eq_ignore_ascii_case(right));
    let one = bare(one);
    let other = bare(other);
    let has_same_digits = one.matches(char::is_numeric).eq(other.matches(char::is_numeric));
    // Another letter makes another short word: `card` and `cart`.
    let has_other_letter = strsim::hamming(&one, &other) == Ok(1);
    let is_long_enough = one.len().max(other.len()) >= if has_other_letter { 6 } else { 4 };
    let may_be_slip = has_same_digits && is_long_enough && !has_other_abbreviation;
    one == other || may_be_slip && strsim::osa_distance(&one, &other) == 1
}

fn bare(name: &str) -> String {
    name.to_lowercase().replace(['-', '_'], "")
}

/// The reason to doubt a name that is not among these.
pub(super) fn doubt<'n>(name: &str, names: impl IntoIterator<Item = &'n str>) -> Option<String> {
    let similar = names.into_iter().find(|own| is_alike(own, name))?;
    Some(format!("there is {similar}, so {name} may be mistyped; correct the name"))
}
