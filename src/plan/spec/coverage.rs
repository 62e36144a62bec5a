//! Matches the guarantees of a system with the sections of its Markdown documents.

use super::{Citation, Markdown, System};
use crate::manifest::Place;
use std::collections::{BTreeMap, BTreeSet};

/// The places of a repeated heading that a message lists.
const LISTED: usize = 3;

#[derive(Debug)]
pub(crate) struct Coverage {
    pub(crate) system: String,
    pub(crate) documents: Vec<Markdown>,
    /// By the guarantee's id, with the line of each section that was found.
    pub(crate) citations: BTreeMap<String, Citation>,
    /// By the guarantee's id.
    pub(crate) mismatches: BTreeMap<String, Vec<Mismatch>>,
}

/// A cited heading that the documents do not have exactly once.
#[derive(Debug)]
pub(crate) struct Mismatch {
    /// The id of its warning.
    pub(crate) id: &'static str,
    pub(crate) text: String,
    pub(crate) place: Place,
    pub(crate) fix: String,
}

impl Coverage {
    pub(crate) fn of(system: &System, documents: Vec<Markdown>) -> Self {
        let guarantees = system.documents.iter().flat_map(|feature| &feature.guarantees);
        let cited: Vec<(&String, Citation)> = guarantees
            .filter_map(|guarantee| Some((&guarantee.id, guarantee.citation()?)))
            .collect();
        let titles: BTreeSet<String> =
            cited.iter().filter_map(|(_, citation)| citation.document.clone()).collect();
        let mut coverage = Self {
            system: system.name.clone(),
            documents,
            citations: BTreeMap::new(),
            mismatches: BTreeMap::new(),
        };
        for (id, mut citation) in cited {
            let candidates = coverage.candidates(citation.document.as_deref(), &titles);
            for section in citation.sections.iter_mut().filter(|_| !candidates.is_empty()) {
                match coverage.link(id, &section.heading, &candidates) {
                    Ok(place) => section.place = Some(place),
                    Err(mismatch) => {
                        coverage.mismatches.entry(id.clone()).or_default().push(mismatch);
                    }
                }
            }
            coverage.citations.insert(id.clone(), citation);
        }
        coverage
    }

    /// The documents that a title can mean. If none has it, those with a title that no guarantee
    /// cites: it may have changed.
    fn candidates(&self, title: Option<&str>, cited_titles: &BTreeSet<String>) -> Vec<usize> {
        let all = 0..self.documents.len();
        let titled: Vec<usize> = all
            .clone()
            .filter(|index| title.is_none_or(|title| self.documents[*index].has_title(title)))
            .collect();
        let is_uncited = |index: &usize| {
            !cited_titles.iter().any(|title| self.documents[*index].has_title(title))
        };
        if titled.is_empty() { all.filter(is_uncited).collect() } else { titled }
    }

    /// Enters the guarantee at the one section with this heading.
    fn link(&mut self, id: &str, heading: &str, candidates: &[usize]) -> Result<Place, Mismatch> {
        let sections = |&document: &usize| {
            self.documents[document]
                .find(heading)
                .into_iter()
                .map(move |section| (document, section))
        };
        let found: Vec<(usize, usize)> = candidates.iter().flat_map(sections).collect();
        let places: Vec<Place> = found
            .iter()
            .map(|&(document, section)| self.documents[document].sections[section].place.clone())
            .collect();
        match found[..] {
            [(document, section)] => {
                self.documents[document].sections[section].guarantees.push(id.to_owned());
                Ok(places[0].clone())
            }
            [] => {
                let files: Vec<String> = candidates
                    .iter()
                    .map(|index| self.documents[*index].path.display().to_string())
                    .collect();
                Err(Mismatch {
                    id: "section-not-found",
                    text: format!(
                        "{id} cites the section \"{heading}\", which is not in {}.",
                        files.join(" or ")
                    ),
                    place: Place::of_file(&files[0]),
                    fix: "Restore the heading, or cite the new one in the Rule. If the promise is \
                          gone, remove the Rule."
                        .into(),
                })
            }
            _ => {
                let listed = places
                    .iter()
                    .take(LISTED)
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(", ");
                Err(Mismatch {
                    id: "section-ambiguous",
                    text: format!(
                        "{id} cites the section \"{heading}\", but that heading is repeated {} \
                         times: {listed}.",
                        found.len()
                    ),
                    place: places[1].clone(),
                    fix: format!(
                        "Give each section its own heading, or cite it with the heading above it: \
                         \"PARENT > {heading}\"."
                    ),
                })
            }
        }
    }
}
