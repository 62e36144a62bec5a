//! Whether one name looks like a typing error of another.

/// Whether two different names differ by one slip of the hand: a letter too many, too few or
/// another, two letters swapped, or only by case and separators. Digits and short words distinguish
/// things on purpose: `app-1` and `app-2`, `cache-eu` and `cache-us`.
pub(in crate::manifest) fn is_nearly(one: &str, other: &str) -> bool {
    if one == other {
        return false;
    }
    let (one, other) = (one.to_lowercase(), other.to_lowercase());
    let words = |name: &str| {
        name.split(|c: char| !c.is_alphanumeric()).map(ToOwned::to_owned).collect::<Vec<String>>()
    };
    let (ours, theirs) = (words(&one), words(&other));
    if ours.concat() == theirs.concat() {
        return true;
    }
    let mut differing = ours.iter().zip(&theirs).filter(|(one, other)| one != other);
    let only = differing.next().filter(|_| ours.len() == theirs.len());
    only.is_some_and(|(one, other)| is_slip(one, other)) && differing.next().is_none()
}

fn is_slip(one: &str, other: &str) -> bool {
    let (one, other): (Vec<char>, Vec<char>) = (one.chars().collect(), other.chars().collect());
    let shorter = one.len().min(other.len());
    let start = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
    let end = one
        .iter()
        .rev()
        .zip(other.iter().rev())
        .take_while(|(one, other)| one == other)
        .count()
        .min(shorter - start);
    let (one, other) = (&one[start..one.len() - end], &other[start..other.len() - end]);
    let right = match (one, other) {
        ([] | [_], [_]) | ([_], []) => true,
        ([a, b], [c, d]) => a == d && b == c,
        _ => false,
    };
    shorter >= 4 && right && one.iter().chain(other).all(|letter| letter.is_alphabetic())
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
        assert_eq!((is_nearly(one, other), is_nearly(other, one)), (nearly, nearly));
    }
}
