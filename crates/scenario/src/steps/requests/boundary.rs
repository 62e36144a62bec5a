//! Refines a step such as `the answer contains "ann"`: decides whether the text that was found
//! stands alone, or is a part of something longer.
//!
//! A plain substring search would find `ann` in a list with `joanna`, and `10` in `100`. Neither
//! should make a check pass.

use super::{answer::AnswerKind, part::SelectedValue, truth::Truth, typed::Shape};
use redis_conformance_base::products::mentions_redis_with_suffix;

/// Prefixes that turn a word into its opposite.
const NEGATIONS: [&str; 9] = ["de", "dis", "in", "no", "non", "non-", "not-", "not_", "un"];

/// One occurrence of the wanted text, with the text on either side of it.
struct TextMatch<'t> {
    before: &'t str,
    wanted: &'t str,
    after: &'t str,
}

/// Returns [`Truth::Yes`] if at least one occurrence of `wanted` in `text` stands alone. The caller
/// has already found that `text` contains `wanted`. `selected` is the part of the answer that
/// `text` comes from.
///
/// If no occurrence stands alone, neither `contains` nor `does not contain` may pass. So the result
/// is never [`Truth::No`], which would let `does not contain` pass.
pub(super) fn stands_alone(
    text: &str,
    wanted: &str,
    selected: &SelectedValue,
    kind: &AnswerKind,
) -> Truth {
    // The kind of value decides which neighbours make an occurrence a part of something else.
    let is_structured_reply = selected.value.has_parts() && kind.command().is_some();
    let is_collection = selected.value.items().is_some() || is_structured_reply;
    let is_version =
        selected.name == "image" || suggests_version(&selected.name) || suggests_version(wanted);
    let is_field_of_document = kind.document().is_some() && wanted.contains(": ");
    // The items of a set are taken for names, and so is the value in `name: admin` of a manifest.
    let is_name = matches!(selected.value.shape, Shape::Set(_)) || is_field_of_document;
    let has_exact_field = has_field_named_in(text, wanted);
    let means_whole_number =
        is_collection || kind.setting().is_some() || wanted.contains([':', '=', ' ']);

    // Why the last rejected word or item did not count, as advice for the author of the step.
    let mut advice = None;
    for (start, _) in text.match_indices(wanted) {
        let occurrence =
            TextMatch { before: &text[..start], wanted, after: &text[start + wanted.len()..] };
        let is_other_number =
            occurrence.is_in_longer_number() || (occurrence.has_fraction() && !is_version);
        let is_other_field = has_exact_field && occurrence.before.ends_with(is_word_char);
        if is_other_number || is_other_field {
            continue;
        }

        let is_other_item = is_collection && occurrence.is_in_longer_item();
        let is_other_name = is_name && occurrence.is_in_longer_name();
        if occurrence.is_negated() {
            advice = Some(
                "it has this word only as a part of its opposite; compare the whole value, or \
                 write the whole word",
            );
        } else if is_other_item || is_other_name {
            advice = Some(
                "it has this text only as a part of a longer item; write the whole item, or a \
                 prefix such as \"user:\"",
            );
        } else {
            return Truth::Yes;
        }
    }

    match advice {
        Some(advice) => Truth::unknown(advice),
        None => truth_for_partial_number(means_whole_number),
    }
}

/// Returns the result for a text that occurs only inside other numbers or fields, such as `10` in
/// `100`. `contains` fails in any case, so the result matters only for `does not contain`.
///
/// If the step means a whole number, as for a setting or a list, `does not contain` proves nothing.
/// Otherwise it fails: in an HTTP body or a log, a step may well forbid digits that are a part of a
/// longer number, such as a card number.
fn truth_for_partial_number(means_whole_number: bool) -> Truth {
    if means_whole_number {
        Truth::vacuous(
            "it has this text only as a part of another number or id; write the whole of it",
        )
    } else {
        Truth::Neither
    }
}

/// Whether `wanted` begins with a field name, as `loading:0` does, and `text` has a field of
/// exactly that name. The step then means that field, so `async_loading:0` is no match.
fn has_field_named_in(text: &str, wanted: &str) -> bool {
    wanted.find([':', '=']).is_some_and(|end| end > 0 && begins_a_word(text, &wanted[..=end]))
}

/// Whether the text is about a version, such as `redis_version` or `redis:7`. There, `7` matches
/// `7.2`.
fn suggests_version(text: &str) -> bool {
    text.contains("version") || mentions_redis_with_suffix(text, ":")
}

/// Whether `wanted` occurs in `text` at the start of a word.
pub(super) fn begins_a_word(text: &str, wanted: &str) -> bool {
    text.match_indices(wanted).any(|(start, _)| !text[..start].ends_with(is_word_char))
}

fn is_word_char(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

impl TextMatch<'_> {
    /// Whether the match runs on into the text on its left or right, with `separator` in between.
    /// The characters on both sides of the separator must be of the given class, such as letters or
    /// digits.
    ///
    /// With letters and `-`, this is true for `admin` in `admin-readonly`. With digits and an empty
    /// separator, it is true for `10` in `100`.
    fn continues(&self, is_in_class: fn(char) -> bool, separator: &str) -> bool {
        let continues_left = self.wanted.starts_with(is_in_class)
            && self.before.strip_suffix(separator).is_some_and(|rest| rest.ends_with(is_in_class));
        let continues_right = self.wanted.ends_with(is_in_class)
            && self.after.strip_prefix(separator).is_some_and(|rest| rest.starts_with(is_in_class));
        continues_left || continues_right
    }

    /// True for `10` in `100`, `0.10` or `-10`.
    fn is_in_longer_number(&self) -> bool {
        if self.continues(char::is_numeric, "") {
            return true;
        }

        let is_fraction =
            self.before.strip_suffix('.').is_some_and(|rest| rest.ends_with(char::is_numeric));
        // After a letter or a digit, as in `redis-10`, a `-` is a hyphen and not a minus sign.
        let is_negative = self
            .before
            .strip_suffix('-')
            .is_some_and(|rest| !rest.ends_with(char::is_alphanumeric));
        self.wanted.starts_with(char::is_numeric) && (is_fraction || is_negative)
    }

    /// True for `10` in `10.5`, but not in `10.00` or `10.2.4`.
    fn has_fraction(&self) -> bool {
        let Some(rest) = self.after.strip_prefix('.') else { return false };
        let digits = rest
            .split(|letter: char| !letter.is_numeric() && letter != '.')
            .next()
            .unwrap_or_default()
            .trim_end_matches('.');

        let ends_with_integer = self.wanted.ends_with(char::is_numeric)
            && !self.wanted.trim_end_matches(char::is_numeric).ends_with('.');
        let is_nonzero_fraction = !digits.contains('.') && digits.contains(|digit| digit != '0');
        ends_with_integer && is_nonzero_fraction
    }

    /// True for `healthy` in `unhealthy`.
    fn is_negated(&self) -> bool {
        let prefix = self
            .before
            .rsplit(|letter: char| !letter.is_alphabetic() && !"-_".contains(letter))
            .next()
            .unwrap_or_default();
        self.wanted.starts_with(char::is_alphabetic)
            && NEGATIONS.iter().any(|negation| negation.eq_ignore_ascii_case(prefix))
    }

    /// True for `ann` in `joanna`, and for `user:1` in `user:1:old`.
    fn is_in_longer_item(&self) -> bool {
        let has_suffix =
            self.after.starts_with(|next: char| next.is_alphabetic() || ":_-".contains(next));
        let is_id_with_suffix = self.wanted.ends_with(char::is_numeric) && has_suffix;
        self.continues(char::is_alphabetic, "") || is_id_with_suffix
    }

    /// True for `admin` in `admin-readonly`.
    fn is_in_longer_name(&self) -> bool {
        ["", "-", "_"].iter().any(|separator| self.continues(char::is_alphabetic, separator))
    }
}
