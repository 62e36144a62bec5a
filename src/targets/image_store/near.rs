//! Tags that were perhaps meant. It compares words and knows no registry.

use std::cmp::Reverse;

/// At most three of `tags` that begin most like `tag`, the nearest first.
pub(super) fn near(tag: &str, mut tags: Vec<String>) -> Vec<String> {
    let shared = |other: &str| {
        tag.bytes()
            .zip(other.bytes())
            .take_while(|(ours, theirs)| ours.eq_ignore_ascii_case(theirs))
            .count()
    };
    tags.retain(|other| shared(other) > 0 || other == "latest");
    tags.sort_by_cached_key(|other| (Reverse(shared(other)), other.len(), other.clone()));
    tags.truncate(3);
    tags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_that_begin_alike_are_near() {
        let tags = || {
            ["7", "7.2", "7.2-alpine", "8-alpine", "8", "latest"].map(ToOwned::to_owned).to_vec()
        };
        assert_eq!(near("8-alpin", tags()), ["8-alpine", "8", "latest"]);
        assert_eq!(near("7.3", tags()), ["7.2", "7.2-alpine", "7"]);
        assert_eq!(near("latset", tags()), ["latest"]);
        assert_eq!(near("x", tags()), ["latest"]);
    }
}
