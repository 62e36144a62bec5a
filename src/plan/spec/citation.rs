//! Reads from the text of a Rule where its document makes the promise: `Section "Backup"`, or
//! `Sections "Backup", "Restore"`.

use super::Guarantee;
use crate::manifest::Place;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Begins a line in the text of a Rule that quotes the steps which ask for more than the document
/// does.
const ADDED: &str = "Added by us:";
/// Begins a line that says how the example of a built-in system departs from the document.
const EXAMPLE: &str = "Our example:";

/// Where a guarantee comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Citation {
    /// The document's title.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) document: Option<String>,
    pub(crate) sections: Vec<CitedSection>,
    /// The step that failed is a demand of the feature, and not of the document.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) added_by_us: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CitedSection {
    pub(crate) heading: String,
    /// Known if the user names the document's file.
    #[serde(flatten)]
    pub(crate) place: Option<Place>,
}

impl Guarantee {
    /// `None` if its text names neither a document nor a section.
    pub(crate) fn citation(&self) -> Option<Citation> {
        let headings = quoted_after(&self.reasoning, &["section", "sections"]);
        let sections =
            headings.into_iter().map(|heading| CitedSection { heading, place: None }).collect();
        let citation =
            Citation { document: document_title(&self.reasoning), sections, added_by_us: false };
        Some(citation).filter(|citation| *citation != Citation::default())
    }

    /// The same for the failure of this step.
    pub(crate) fn citation_of(&self, step: &str) -> Option<Citation> {
        Some(Citation { added_by_us: is_added(&self.reasoning, step), ..self.citation()? })
    }

    /// How the example departs from the document, where this guarantee depends on it.
    pub(crate) fn departures(&self) -> impl Iterator<Item = &str> {
        self.reasoning.lines().filter_map(|line| line.trim().strip_prefix(EXAMPLE)).map(str::trim)
    }

    /// For a run on other manifests than the example's.
    pub(super) fn drop_departures(&mut self) {
        let others: Vec<&str> =
            self.reasoning.lines().filter(|line| !line.trim().starts_with(EXAMPLE)).collect();
        self.reasoning = others.join("\n");
    }
}

fn is_added(reasoning: &str, step: &str) -> bool {
    let lines = reasoning.lines().filter_map(|line| line.trim().strip_prefix(ADDED));
    let mut quotes = lines.flat_map(|line| line.split('"').skip(1).step_by(2));
    quotes.any(|words| !words.is_empty() && step.contains(words))
}

/// The text of a Rule. One that names no document takes that of its feature.
pub(super) fn reasoning(of_rule: &str, of_feature: &str) -> String {
    let inherited = document_title(of_feature).filter(|_| document_title(of_rule).is_none());
    format!(
        "{}{}",
        of_rule.trim(),
        inherited.map(|title| format!("\nDocument \"{title}\".")).unwrap_or_default()
    )
}

fn document_title(text: &str) -> Option<String> {
    quoted_after(text, &["document"]).into_iter().next()
}

/// The quoted texts that follow one of these words, alone or in a list.
fn quoted_after(text: &str, words: &[&str]) -> Vec<String> {
    let (parts, mut found, mut is_in_list) =
        (text.split(['"', '“', '”']).collect::<Vec<_>>(), Vec::new(), false);
    for pair in parts.chunks_exact(2) {
        let last_word = pair[0]
            .trim_end()
            .trim_end_matches(':')
            .rsplit(|letter: char| !letter.is_alphabetic())
            .next()
            .unwrap_or_default();
        let continues = is_in_list && matches!(pair[0].replace(',', "").trim(), "" | "and");
        is_in_list = continues || words.iter().any(|word| word.eq_ignore_ascii_case(last_word));
        found.extend(is_in_list.then(|| pair[1].split_whitespace().collect::<Vec<_>>().join(" ")));
    }
    found
}

/// `"The cache", section "Backup" (docs/cache.md:12)`.
impl fmt::Display for Citation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sections = self.sections.iter().map(|CitedSection { heading, place }| {
            format!(
                "section \"{heading}\"{}",
                place.as_ref().map(|place| format!(" ({place})")).unwrap_or_default()
            )
        });
        if self.added_by_us {
            f.write_str("this demand is ours; it goes beyond ")?;
        }
        f.write_str(
            &self
                .document
                .iter()
                .map(|title| format!("\"{title}\""))
                .chain(sections)
                .collect::<Vec<_>>()
                .join(", "),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn a_list_of_headings_ends_at_the_first_other_word(
            headings in proptest::collection::vec("[A-Zé(/][a-z:.,)]{0,8}", 1..4),
            separator in "(, | and |,\n  and )",
        ) {
            let text = format!("A \"quote\". Sections \"{}\": \"no heading\", \"nor this", headings.join(&format!("\"{separator}\"")));
            assert_eq!(quoted_after(&text, &["sections"]), headings);
        }
    }

    #[test]
    fn only_the_quoted_steps_are_demands_of_ours() {
        let reasoning = "Section \"warning\".\n  Added by us: \"stores again\", \"learns\".";
        let steps =
            ["Then it logs a warning", "Then it stores again", "And the caller learns it", ""];
        assert_eq!(steps.map(|step| is_added(reasoning, step)), [false, true, true, false]);
    }

    #[test]
    fn a_rule_takes_the_document_of_its_feature_unless_it_names_one() {
        let titles = ["", "Document \"Own\"."]
            .map(|rule| document_title(&reasoning(rule, "What the document \"Shared\" promises.")));
        assert_eq!(titles, [Some("Shared".into()), Some("Own".into())]);
    }
}
