//! Suggests similar image tags when a registry does not have the requested one.

use std::cmp::Reverse;

const MAX_SUGGESTIONS: usize = 3;

/// Returns those of `tags` that share the longest prefix with `wanted`, the best match first.
/// `latest` is a candidate even without a common prefix.
pub(super) fn similar_tags(wanted: &str, mut tags: Vec<String>) -> Vec<String> {
    tags.retain(|tag| common_prefix_length(wanted, tag) > 0 || tag == "latest");
    // Among tags with an equally long common prefix, the shorter ones come first.
    tags.sort_by_cached_key(|tag| {
        (Reverse(common_prefix_length(wanted, tag)), tag.len(), tag.clone())
    });
    tags.truncate(MAX_SUGGESTIONS);
    tags
}

/// Counts the leading bytes that are equal, ignoring case.
fn common_prefix_length(left: &str, right: &str) -> usize {
    let pairs = left.bytes().zip(right.bytes());
    pairs.take_while(|(left, right)| left.eq_ignore_ascii_case(right)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_that_begin_alike_are_near() {
        let tags = || {
            ["7", "7.2", "7.2-alpine", "8-alpine", "8", "latest"].map(ToOwned::to_owned).to_vec()
        };
        assert_eq!(similar_tags("8-alpin", tags()), ["8-alpine", "8", "latest"]);
        assert_eq!(similar_tags("7.3", tags()), ["7.2", "7.2-alpine", "7"]);
        assert_eq!(similar_tags("latset", tags()), ["latest"]);
        assert_eq!(similar_tags("x", tags()), ["latest"]);
    }
}
