//! Decides whether one name looks like a typing error of another.
//!
//! A test run creates the objects that manifests refer to and do not define. It must not create one
//! whose name is only misspelt, because that would hide the error.

/// Shorter words differ on purpose, as in `cache-eu` and `cache-us`.
const MIN_WORD_LENGTH: usize = 4;

/// Whether two different names differ only by case and separators, or by one typing error: a letter
/// is added, missing or wrong, or two letters are swapped.
///
/// A difference in a digit or in a short word is taken as intended, as in `app-1` and `app-2`.
pub(crate) fn is_typo_of(left: &str, right: &str) -> bool {
    if left == right {
        return false;
    }

    let left_words = lowercase_words(left);
    let right_words = lowercase_words(right);
    if left_words.concat() == right_words.concat() {
        return true;
    }
    if left_words.len() != right_words.len() {
        return false;
    }

    let differing: Vec<(&String, &String)> =
        left_words.iter().zip(&right_words).filter(|(left, right)| left != right).collect();
    match differing.as_slice() {
        [(left, right)] => differs_by_one_edit(left, right),
        _ => false,
    }
}

fn lowercase_words(name: &str) -> Vec<String> {
    let name = name.to_lowercase();
    name.split(|letter: char| !letter.is_alphanumeric()).map(ToOwned::to_owned).collect()
}

fn differs_by_one_edit(left: &str, right: &str) -> bool {
    let left: Vec<char> = left.chars().collect();
    let right: Vec<char> = right.chars().collect();
    if left.len().min(right.len()) < MIN_WORD_LENGTH {
        return false;
    }

    // Strip the common beginning, and then the common end.
    let prefix = left.iter().zip(&right).take_while(|(a, b)| a == b).count();
    let left = &left[prefix..];
    let right = &right[prefix..];
    let suffix = left.iter().rev().zip(right.iter().rev()).take_while(|(a, b)| a == b).count();
    let left = &left[..left.len() - suffix];
    let right = &right[..right.len() - suffix];

    let is_one_edit = match (left, right) {
        // A letter is added, wrong or missing.
        ([] | [_], [_]) | ([_], []) => true,
        // Two letters are swapped.
        ([a, b], [c, d]) => a == d && b == c,
        _ => false,
    };
    is_one_edit && left.iter().chain(right).all(|letter| letter.is_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis-auht", "redis-auth", true)]
    #[case("redis-aut", "redis-auth", false)]
    #[case("redis-secrets", "redis-secret", true)]
    #[case("pasword", "password", true)]
    #[case("passsword", "password", true)]
    #[case("redis_auth", "redis-auth", true)]
    #[case("redisauth", "redis-auth", true)]
    #[case("Password", "password", true)]
    #[case("redis-auth", "redis-auth", false)]
    #[case("redis-auth", "redis-tls", false)]
    #[case("app-1", "app-2", false)]
    #[case("redis1", "redis", false)]
    #[case("cache-eu", "cache-us", false)]
    #[case("redis-auth", "redis-auth-old", false)]
    #[case("", "redis", false)]
    fn a_slip_is_distinguished_from_another_name(
        #[case] one: &str,
        #[case] other: &str,
        #[case] nearly: bool,
    ) {
        assert_eq!((is_typo_of(one, other), is_typo_of(other, one)), (nearly, nearly));
    }
}
