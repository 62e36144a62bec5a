//! Reads the citation of a guarantee: the document and sections in which its promise is made.
//!
//! The free text below the guarantee's Rule, its `reasoning`, cites the source as `Section
//! "Backup"` or `Sections "Backup", "Restore"`. For the systems that ship with this tool, the text
//! may also say where our steps or our example manifests differ from the document.

use super::Guarantee;
use redis_conformance_manifest::Place;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Begins a line that quotes the steps which demand more than the document does.
const ADDED_BY_US_PREFIX: &str = "Added by us:";
/// Begins a line that says how the example of a built-in system departs from the document.
const OUR_EXAMPLE_PREFIX: &str = "Our example:";

/// Where a guarantee comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Citation {
    /// The document's title.
    pub document: Option<String>,
    pub sections: Vec<CitedSection>,
    /// Whether the step that failed is a demand that the feature adds to those of the document.
    pub added_by_us: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CitedSection {
    pub heading: String,
    /// The location of the heading. It is known only if the user names the document's file.
    pub place: Option<Place>,
}

impl Guarantee {
    /// Returns the citation in the Rule's text; `None` if it names no document and no section.
    pub fn citation(&self) -> Option<Citation> {
        let headings = quoted_after(&self.reasoning, &["section", "sections"]);
        let sections =
            headings.into_iter().map(|heading| CitedSection { heading, place: None }).collect();
        let citation =
            Citation { document: document_title(&self.reasoning), sections, added_by_us: false };
        if citation == Citation::default() { None } else { Some(citation) }
    }

    /// Returns the citation for a failure of this step, which may go beyond the document.
    pub fn citation_for_step(&self, step: &str) -> Option<Citation> {
        Some(Citation { added_by_us: is_added(&self.reasoning, step), ..self.citation()? })
    }

    /// Returns the notes on how our example manifests differ from the document, as far as this
    /// guarantee depends on it.
    pub fn departures(&self) -> impl Iterator<Item = &str> {
        self.reasoning
            .lines()
            .filter_map(|line| line.trim().strip_prefix(OUR_EXAMPLE_PREFIX))
            .map(str::trim)
    }

    /// Removes the lines about the example, for a run on other manifests.
    pub(super) fn drop_departures(&mut self) {
        let others: Vec<&str> = self
            .reasoning
            .lines()
            .filter(|line| !line.trim().starts_with(OUR_EXAMPLE_PREFIX))
            .collect();
        self.reasoning = others.join("\n");
    }
}

/// Whether a line `Added by us:` quotes a part of this step.
fn is_added(reasoning: &str, step: &str) -> bool {
    let lines = reasoning.lines().filter_map(|line| line.trim().strip_prefix(ADDED_BY_US_PREFIX));
    // Every second part of a line is inside quotes.
    let mut quotes = lines.flat_map(|line| line.split('"').skip(1).step_by(2));
    quotes.any(|words| !words.is_empty() && step.contains(words))
}

/// Returns the text of a Rule. A Rule that names no document inherits that of its feature.
pub(super) fn reasoning(rule_text: &str, feature_text: &str) -> String {
    let inherited = match document_title(feature_text) {
        Some(title) if document_title(rule_text).is_none() => format!("\nDocument \"{title}\"."),
        _ => String::new(),
    };
    format!("{}{inherited}", rule_text.trim())
}

fn document_title(text: &str) -> Option<String> {
    quoted_after(text, &["document"]).into_iter().next()
}

/// Returns the quoted texts that follow one of these keywords, alone or in a list.
fn quoted_after(text: &str, keywords: &[&str]) -> Vec<String> {
    // The parts are outside and inside quotes by turns.
    let parts: Vec<&str> = text.split(['"', '“', '”']).collect();

    let mut quotes = Vec::new();
    let mut is_in_list = false;
    for &[before, quoted] in parts.as_chunks().0 {
        let continues_list = is_in_list && matches!(before.replace(',', "").trim(), "" | "and");
        let begins_list = keywords.iter().any(|word| word.eq_ignore_ascii_case(last_word(before)));

        is_in_list = continues_list || begins_list;
        if is_in_list {
            quotes.push(quoted.split_whitespace().collect::<Vec<_>>().join(" "));
        }
    }
    quotes
}

/// Returns the word at the end of the text, ignoring a colon after it.
fn last_word(text: &str) -> &str {
    let text = text.trim_end().trim_end_matches(':');
    text.rsplit(|letter: char| !letter.is_alphabetic()).next().unwrap_or_default()
}

/// `"The cache", section "Backup" (docs/cache.md:12)`.
impl fmt::Display for Citation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if let Some(title) = &self.document {
            parts.push(format!("\"{title}\""));
        }
        for CitedSection { heading, place } in &self.sections {
            let location = place.as_ref().map_or_default(|place| format!(" ({place})"));
            parts.push(format!("section \"{heading}\"{location}"));
        }

        if self.added_by_us {
            f.write_str("this demand is ours; it goes beyond ")?;
        }
        f.write_str(&parts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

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
