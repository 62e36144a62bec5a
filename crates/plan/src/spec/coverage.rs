//! Matches the guarantees of a system with the sections of its Markdown documents.
//!
//! The text of a guarantee may cite the sections that make its promise. The result shows which
//! sections no guarantee covers, and which citations lead nowhere.

use super::{Citation, Markdown, System};
use redis_conformance_manifest::Place;
use std::collections::{BTreeMap, BTreeSet};

/// A message lists at most this many locations of a repeated heading.
const MAX_LISTED_PLACES: usize = 3;

/// The sections of a system's documents that its guarantees cite.
#[derive(Debug)]
pub struct Coverage {
    pub system: String,
    pub documents: Vec<Markdown>,
    /// The citation of each guarantee, by its id, with the line of each section that was found.
    pub citations: BTreeMap<String, Citation>,
    /// The cited headings that are missing or ambiguous, by the id of the guarantee.
    pub mismatches: BTreeMap<String, Vec<CitationMismatch>>,
}

/// A cited heading that the documents do not have exactly once.
#[derive(Debug)]
pub struct CitationMismatch {
    /// The id of the warning that reports it, such as `section-not-found`.
    pub id: &'static str,
    pub text: String,
    pub place: Place,
    pub fix: String,
}

impl Coverage {
    pub fn new(system: &System, documents: Vec<Markdown>) -> Self {
        // The `documents` of a system are its feature files, not the Markdown documents.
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
            if !candidates.is_empty() {
                coverage.link_sections(id, &mut citation, &candidates);
            }
            coverage.citations.insert(id.clone(), citation);
        }
        coverage
    }

    /// Returns the indexes of the documents that a title can mean.
    ///
    /// If no document has the title, it may have changed. Then the candidates are the documents
    /// whose title no guarantee cites.
    fn candidates(&self, title: Option<&str>, cited_titles: &BTreeSet<String>) -> Vec<usize> {
        let mut titled = Vec::new();
        let mut uncited = Vec::new();
        for (index, document) in self.documents.iter().enumerate() {
            if title.is_none_or(|title| document.is_known_as(title)) {
                titled.push(index);
            } else if !cited_titles.iter().any(|cited| document.is_known_as(cited)) {
                uncited.push(index);
            }
        }
        if titled.is_empty() { uncited } else { titled }
    }

    /// Gives each section of the citation its location, or records a mismatch.
    fn link_sections(&mut self, guarantee_id: &str, citation: &mut Citation, candidates: &[usize]) {
        for section in &mut citation.sections {
            match self.link(guarantee_id, &section.heading, candidates) {
                Ok(place) => section.place = Some(place),
                Err(mismatch) => {
                    self.mismatches.entry(guarantee_id.to_owned()).or_default().push(mismatch);
                }
            }
        }
    }

    /// Records the guarantee at the one section with this heading, and returns its location.
    /// `candidates` are the indexes of the documents to search.
    fn link(
        &mut self,
        guarantee_id: &str,
        heading: &str,
        candidates: &[usize],
    ) -> Result<Place, CitationMismatch> {
        let mut matches = Vec::new();
        let mut places = Vec::new();
        for &document in candidates {
            for section in self.documents[document].find(heading) {
                matches.push((document, section));
                places.push(self.documents[document].sections[section].place.clone());
            }
        }

        match matches[..] {
            [(document, section)] => {
                self.documents[document].sections[section].guarantees.push(guarantee_id.to_owned());
                Ok(places[0].clone())
            }
            [] => {
                let files: Vec<String> = candidates
                    .iter()
                    .map(|index| self.documents[*index].path.display().to_string())
                    .collect();
                Err(CitationMismatch::not_found(guarantee_id, heading, &files))
            }
            _ => Err(CitationMismatch::ambiguous(guarantee_id, heading, &places)),
        }
    }
}

impl CitationMismatch {
    /// Reports that none of the `files` has the heading. There must be at least one file.
    fn not_found(guarantee_id: &str, heading: &str, files: &[String]) -> Self {
        Self {
            id: "section-not-found",
            text: format!(
                "{guarantee_id} cites the section \"{heading}\", which is not in {}.",
                files.join(" or ")
            ),
            place: Place::of_file(&files[0]),
            fix: "Restore the heading, or cite the new one in the Rule. If the promise is gone, \
                  remove the Rule."
                .into(),
        }
    }

    /// Reports that the heading stands at two or more `places`, and points at the second.
    fn ambiguous(guarantee_id: &str, heading: &str, places: &[Place]) -> Self {
        let listed: Vec<String> =
            places.iter().take(MAX_LISTED_PLACES).map(ToString::to_string).collect();
        Self {
            id: "section-ambiguous",
            text: format!(
                "{guarantee_id} cites the section \"{heading}\", but that heading is repeated {} \
                 times: {}.",
                places.len(),
                listed.join(", ")
            ),
            place: places[1].clone(),
            fix: format!(
                "Give each section its own heading, or cite it with the heading above it: \
                 \"PARENT > {heading}\"."
            ),
        }
    }
}
