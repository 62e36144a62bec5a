//! What a verdict says beside a violation: the section that makes the promise, the lines to edit,
//! and build errors that a copy got past.

use super::{
    Reported, ScenarioResult, Verdict,
    finding::{Finding, Fix, Severity},
};
use crate::{
    manifest::Place,
    plan::spec::{Citation, Coverage, Mismatch},
};

impl Fix {
    /// A change that no run has tried.
    pub(crate) fn advice(text: String, safe_for_existing_data: bool) -> Self {
        Self {
            text,
            verified: false,
            safe_for_existing_data,
            kind: None,
            values: None,
            steps: Vec::new(),
            corrections: Vec::new(),
            corrected_redis: None,
        }
    }

    /// Several such changes as one, each sentence once.
    pub(crate) fn joined<'f>(fixes: impl IntoIterator<Item = &'f Self>) -> Option<Self> {
        let mut texts = Vec::new();
        let mut all = Self::advice(String::new(), true);
        for fix in fixes {
            all.safe_for_existing_data &= fix.safe_for_existing_data;
            if !fix.text.is_empty() && !texts.contains(&fix.text.as_str()) {
                texts.push(fix.text.as_str());
            }
            all.corrections.extend_from_slice(&fix.corrections);
            for step in &fix.steps {
                if !all.steps.contains(step) {
                    all.steps.push(step.clone());
                }
            }
        }
        all.corrections.dedup();
        all.text = texts.join(" ");
        (!texts.is_empty() || !all.corrections.is_empty()).then_some(all)
    }
}

impl ScenarioResult {
    /// The errors that rules found. Without any, a violation has one error with the id of its
    /// guarantee.
    pub(crate) fn causes(&self) -> impl Iterator<Item = &Finding> {
        self.errors().filter(|error| error.id != self.guarantee)
    }

    /// Where the document makes the promise that it violates.
    pub(crate) fn citation(&self) -> Option<&Citation> {
        self.errors().find_map(|error| error.citation.as_deref())
    }

    /// The lines to edit.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &Place> {
        self.manifests.iter().chain(
            self.errors()
                .filter_map(|error| error.place.as_ref())
                .filter(|_| self.manifests.is_empty()),
        )
    }
}

impl Verdict {
    /// The errors after which the run went on with a repaired copy. Each fails the run.
    pub(crate) fn build_errors(&self) -> Vec<Reported> {
        self.findings().into_iter().filter(|reported| reported.finding.repaired_in_copy).collect()
    }

    /// The errors that no scenario reports. Each fails the run.
    pub(crate) fn other_errors(&self) -> impl Iterator<Item = &Reported> {
        self.other_findings.iter().filter(|reported| reported.finding.severity == Severity::Error)
    }

    /// The errors that reports cannot show with a guarantee.
    pub(crate) fn errors_without_guarantee(&self) -> Vec<Reported> {
        self.build_errors().into_iter().chain(self.other_errors().cloned()).collect()
    }

    /// Gives each citation its lines in the documents, and warns of the sections that are not
    /// found.
    pub(crate) fn cite(&mut self, coverage: &Coverage) {
        for scenario in
            self.scenarios.iter_mut().filter(|scenario| scenario.system == coverage.system)
        {
            for finding in scenario.findings.iter_mut().filter(|finding| finding.citation.is_some())
            {
                let added_by_us =
                    finding.citation.as_ref().is_some_and(|citation| citation.added_by_us);
                let located = coverage.citations.get(&scenario.guarantee).cloned();
                finding.citation =
                    located.map(|citation| Box::new(Citation { added_by_us, ..citation }));
            }
            for Mismatch { id, text, place, fix } in
                coverage.mismatches.get(&scenario.guarantee).into_iter().flatten()
            {
                let warning = Finding::warning(
                    id,
                    scenario.guarantee.clone(),
                    text.clone(),
                    Some(place.clone()),
                );
                scenario
                    .findings
                    .push(Finding { fix: Some(Fix::advice(fix.clone(), true)), ..warning });
            }
        }
    }
}
