//! Turns the sentences of a report, which are written for a terminal, into text for a page.

use crate::{capitalize, nearby};
use maud::{Html, html};
use redis_conformance_manifest::Place;
use redis_conformance_verdicts::title::capitalized;

/// The words that the table of events has in capitals, because a terminal may lack colour.
const STRESSED: [&str; 9] = [
    "DID NOT REJOIN",
    "DOES NOT RECOVER",
    "FAILS",
    "LOSES",
    "LOST",
    "NEVER STARTS",
    "STUCK",
    "TOO SMALL",
    "TWO MASTERS",
];

/// Renders text, with the parts between backticks as code.
pub(super) fn prose(text: &str) -> Html {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('`')
        && let Some((code, after)) = after.split_once('`')
    {
        parts.push((before, code));
        rest = after;
    }
    html! { @for (before, code) in parts { (before) code { (code) } } (rest) }
}

/// Renders text like [`prose`], with a capital letter and a full stop.
pub(super) fn sentence(text: &str) -> Html {
    let text = text.trim_end();
    html! { (prose(&capitalized(text))) @if !text.ends_with(['.', ':', '!', '?', '…']) { "." } }
}

/// Removes the backticks, for places that allow no markup.
pub(super) fn plain(text: &str) -> String {
    text.replace('`', "")
}

/// Converts the stressed words in a line of the events table to lower case.
pub(super) fn unstressed(text: &str) -> String {
    STRESSED.iter().fold(text.to_owned(), |text, words| text.replace(words, &words.to_lowercase()))
}

/// Renders a file and its line, such as `redis.yaml:12`.
pub(super) fn place(place: &Place) -> Html {
    html! { code.place { (nearby(&place.file)) @if place.line > 0 { ":" (place.line) } } }
}

/// Renders named values as a definition list. Neighbours with the same name share it. Logs, YAML
/// and commands keep every character.
pub(super) fn facts(rows: &[(&str, String)]) -> Html {
    html! {
        @if !rows.is_empty() {
            dl.facts { @for same_name in rows.chunk_by(|one, next| one.0 == next.0) {
                dt { (capitalize(same_name[0].0)) }
                @for (name, text) in same_name {
                    dd { @match *name {
                        "log" | "values" | "source" | "run again" => pre { (text) },
                        "feature" | "evidence folder" | "rule" => code.place { (text) },
                        _ => (prose(text)),
                    } }
                }
            } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("the claim is gone", "The claim is gone.")]
    #[case("maxmemory is `0`", "maxmemory is <code>0</code>.")]
    #[case("Set `a` to `<b>`.", "Set <code>a</code> to <code>&lt;b&gt;</code>.")]
    #[case("unknown command `x", "unknown command `x.")]
    fn a_sentence_has_code_in_place_of_backticks_and_keeps_the_case_of_names(
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(sentence(text).into_string(), expected);
    }
}
