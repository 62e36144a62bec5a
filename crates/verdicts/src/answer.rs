//! The details that the result of a run (its *verdict*) gives with a violation: the fix, the
//! citation, the lines to edit, and build errors that were repaired in a copy.
//!
//! The *citation* of a guarantee is the section of a design document that states it.

use super::{
    Reported, ScenarioResult, Verdict,
    finding::{Finding, Fix, Severity},
};
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::{Citation, CitationMismatch, Coverage};

impl Fix {
    /// Creates a fix that no run has verified.
    pub fn advice(text: String, safe_for_existing_data: bool) -> Self {
        Self {
            text,
            verified: false,
            safe_for_existing_data,
            kind: None,
            values: None,
            why_no_values: None,
            steps: Vec::new(),
            corrections: Vec::new(),
            corrected_redis: None,
        }
    }

    /// Merges fixes into one unverified fix, without repetitions. It is safe for existing data only
    /// if all of them are. Returns `None` if they have neither a text nor a correction.
    pub fn joined<'f>(fixes: impl IntoIterator<Item = &'f Self>) -> Option<Self> {
        let mut texts = Vec::new();
        let is_safe_for_existing_data = true;
        let mut merged = Self::advice(String::new(), is_safe_for_existing_data);

        for fix in fixes {
            merged.safe_for_existing_data &= fix.safe_for_existing_data;
            if !fix.text.is_empty() && !texts.contains(&fix.text.as_str()) {
                texts.push(fix.text.as_str());
            }
            merged.corrections.extend_from_slice(&fix.corrections);
            for step in &fix.steps {
                if !merged.steps.contains(step) {
                    merged.steps.push(step.clone());
                }
            }
        }

        merged.corrections.dedup();
        merged.text = texts.join(" ");
        (!texts.is_empty() || !merged.corrections.is_empty()).then_some(merged)
    }
}

impl ScenarioResult {
    /// Returns the errors that rules found. If no rule explains a violation, the scenario has only
    /// one error, whose id is that of its guarantee. That error is left out here.
    pub fn rule_errors(&self) -> impl Iterator<Item = &Finding> {
        self.errors().filter(|error| error.id != self.guarantee)
    }

    /// Returns the section of the document that states the violated guarantee.
    pub fn citation(&self) -> Option<&Citation> {
        self.errors().find_map(|error| error.citation.as_deref())
    }

    /// Returns the lines of the manifests that the scenario's outcome refers to. If it has none,
    /// returns the lines of its errors.
    pub fn lines_to_edit(&self) -> impl Iterator<Item = &Place> {
        let places: Vec<&Place> = if self.manifests.is_empty() {
            self.errors().filter_map(|error| error.place.as_ref()).collect()
        } else {
            self.manifests.iter().collect()
        };
        places.into_iter()
    }
}

impl Verdict {
    /// Returns the errors that kept the manifests from building. The run repaired them in a copy
    /// and went on, but each still fails the run.
    pub fn build_errors(&self) -> Vec<Reported> {
        self.findings().into_iter().filter(|reported| reported.finding.repaired_in_copy).collect()
    }

    /// Returns the errors that no scenario reports. Each fails the run.
    pub(crate) fn other_errors(&self) -> impl Iterator<Item = &Reported> {
        self.other_findings.iter().filter(|reported| reported.finding.severity == Severity::Error)
    }

    /// Returns the errors that belong to no guarantee, so that reports must show them separately.
    pub fn errors_without_guarantee(&self) -> Vec<Reported> {
        self.build_errors().into_iter().chain(self.other_errors().cloned()).collect()
    }

    /// Gives each citation its lines in the documents, and warns of the sections that are not
    /// found. `coverage` has looked up the citations of one system.
    pub fn locate_citations(&mut self, coverage: &Coverage) {
        for scenario in &mut self.scenarios {
            if scenario.system == coverage.system {
                fill_in_citations(scenario, coverage);
                warn_of_mismatches(scenario, coverage);
            }
        }
    }
}

/// Replaces the citation of each finding by the one that `coverage` has located in the documents.
/// If it has located none for this guarantee, the citation is removed.
fn fill_in_citations(scenario: &mut ScenarioResult, coverage: &Coverage) {
    let located = coverage.citations.get(&scenario.guarantee);
    for finding in &mut scenario.findings {
        let Some(citation) = &finding.citation else { continue };
        // `added_by_us` says that the failed step demands more than the document does. Only the
        // finding knows which step failed, so its value is kept.
        let added_by_us = citation.added_by_us;
        finding.citation =
            located.map(|located| Box::new(Citation { added_by_us, ..located.clone() }));
    }
}

/// Adds a warning for each citation of the scenario's guarantee that does not match the documents.
fn warn_of_mismatches(scenario: &mut ScenarioResult, coverage: &Coverage) {
    let Some(mismatches) = coverage.mismatches.get(&scenario.guarantee) else { return };
    for CitationMismatch { id, text, place, fix } in mismatches {
        let warning =
            Finding::warning(id, scenario.guarantee.clone(), text.clone(), Some(place.clone()));
        let is_safe_for_existing_data = true;
        let fix = Fix::advice(fix.clone(), is_safe_for_existing_data);
        scenario.findings.push(Finding { fix: Some(fix), ..warning });
    }
}
