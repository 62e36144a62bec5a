//! Whether a text that was found is the thing itself. `ann` is no item of a list with `joanna`, and
//! `10` is not in `100`.

use super::{answer::Kind, part::Seen, truth::Truth, typed::Shape};
use crate::base::products::mentions_redis_with;

/// They turn a word into its opposite.
const NEGATIONS: [&str; 9] = ["de", "dis", "in", "no", "non", "non-", "not-", "not_", "un"];

/// One place at which a text has what is wanted.
struct Hit<'t> {
    before: &'t str,
    wanted: &'t str,
    after: &'t str,
}

/// For a text that has what is wanted.
pub(super) fn stands_alone(text: &str, wanted: &str, seen: &Seen, kind: &Kind) -> Truth {
    let is_collection =
        seen.value.items().is_some() || seen.value.has_parts() && kind.command().is_some();
    let is_version = seen.name == "image"
        || [seen.name.as_str(), wanted]
            .iter()
            .any(|text| text.contains("version") || mentions_redis_with(text, ":"));
    // In a body or a log, a denial may mean lone digits as a part of a number, such as that of a
    // card.
    let has_numbers = is_collection || kind.setting().is_some() || wanted.contains([':', '=', ' ']);
    // `loading:0` is not about `async_loading` if there is a `loading`.
    let has_own_field =
        wanted.find([':', '=']).is_some_and(|end| end > 0 && begins_a_word(text, &wanted[..=end]));
    let is_name = matches!(seen.value.shape, Shape::Set(_))
        || kind.document().is_some() && wanted.contains(": ");
    let mut truth = if has_numbers {
        Truth::vacuous(
            "it has this text only as a part of another number or id; write the whole of it",
        )
    } else {
        Truth::Neither
    };
    for (start, _) in text.match_indices(wanted) {
        let hit = Hit { before: &text[..start], wanted, after: &text[start + wanted.len()..] };
        let is_other_number = hit.is_in_longer_number() || hit.has_fraction() && !is_version;
        if is_other_number || has_own_field && hit.before.ends_with(is_of_word) {
            continue;
        }
        let is_other_item = is_collection && hit.is_in_longer_item();
        truth = if hit.is_negated() {
            Truth::unknown(
                "it has this word only as a part of its opposite; compare the whole value, or \
                 write the whole word",
            )
        } else if is_other_item || is_name && hit.is_in_longer_name() {
            Truth::unknown(
                "it has this text only as a part of a longer item; write the whole item, or a \
                 prefix such as \"user:\"",
            )
        } else {
            return Truth::Yes;
        };
    }
    truth
}

pub(super) fn begins_a_word(text: &str, wanted: &str) -> bool {
    text.match_indices(wanted).any(|(start, _)| !text[..start].ends_with(is_of_word))
}

fn is_of_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

impl Hit<'_> {
    /// Whether characters of this class go on at either end, after the joint.
    fn continues(&self, class: fn(char) -> bool, joint: &str) -> bool {
        let left = self.wanted.starts_with(class)
            && self.before.strip_suffix(joint).is_some_and(|rest| rest.ends_with(class));
        let right = self.wanted.ends_with(class)
            && self.after.strip_prefix(joint).is_some_and(|rest| rest.starts_with(class));
        left || right
    }

    /// `10` in `100`, `0.10` or `-10`.
    fn is_in_longer_number(&self) -> bool {
        let is_fraction =
            self.before.strip_suffix('.').is_some_and(|rest| rest.ends_with(char::is_numeric));
        let is_negative = self
            .before
            .strip_suffix('-')
            .is_some_and(|rest| !rest.ends_with(char::is_alphanumeric));
        self.continues(char::is_numeric, "")
            || self.wanted.starts_with(char::is_numeric) && (is_fraction || is_negative)
    }

    /// `10` in `10.5`, but not in `10.00` or `10.2.4`.
    fn has_fraction(&self) -> bool {
        let Some(rest) = self.after.strip_prefix('.') else { return false };
        let digits = rest
            .split(|letter: char| !letter.is_numeric() && letter != '.')
            .next()
            .unwrap_or_default()
            .trim_end_matches('.');
        let is_integer = self.wanted.ends_with(char::is_numeric)
            && !self.wanted.trim_end_matches(char::is_numeric).ends_with('.');
        is_integer && !digits.contains('.') && digits.contains(|digit| digit != '0')
    }

    /// `healthy` in `unhealthy`.
    fn is_negated(&self) -> bool {
        let start = self
            .before
            .rsplit(|letter: char| !letter.is_alphabetic() && !"-_".contains(letter))
            .next()
            .unwrap_or_default();
        self.wanted.starts_with(char::is_alphabetic)
            && NEGATIONS.iter().any(|negation| negation.eq_ignore_ascii_case(start))
    }

    /// `ann` in `joanna`, and `user:1` in `user:1:old`.
    fn is_in_longer_item(&self) -> bool {
        let has_suffix =
            self.after.starts_with(|next: char| next.is_alphabetic() || ":_-".contains(next));
        self.continues(char::is_alphabetic, "")
            || self.wanted.ends_with(char::is_numeric) && has_suffix
    }

    /// `admin` in `admin-readonly`.
    fn is_in_longer_name(&self) -> bool {
        ["", "-", "_"].iter().any(|joint| self.continues(char::is_alphabetic, joint))
    }
}
