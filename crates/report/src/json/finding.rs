//! Findings in JSON.

use super::{PlaceJson, each};
use redis_conformance_plan::spec::{Citation, CitedSection};
use redis_conformance_verdicts::{
    Reported, ScenarioResult,
    finding::{Basis, Finding, Fix, FixKind, GuaranteeGap, Severity},
    survival::Event,
};
use serde::Serialize;
use std::ops::Not;

/// An entry of a report's top-level list. It always has a title.
#[derive(Serialize)]
pub(super) struct ReportedJson<'a> {
    #[serde(flatten)]
    finding: FindingJson<'a>,
    system: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    excerpt: Option<&'a str>,
}

impl<'a> From<&'a Reported> for ReportedJson<'a> {
    fn from(Reported { finding, system, excerpt, .. }: &'a Reported) -> Self {
        Self {
            finding: FindingJson { title: Some(finding.title()), ..finding.into() },
            system,
            excerpt: excerpt.as_deref(),
        }
    }
}

#[derive(Serialize)]
pub(super) struct FindingJson<'a> {
    id: &'a str,
    severity: Severity,
    basis: Basis,
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<String>,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    assumes: Option<&'a str>,
    #[serde(flatten)]
    place: Option<PlaceJson<'a>>,
    subject: &'a str,
    events: &'a [Event],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    evidence: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<FixJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    values_key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted: Option<&'a str>,
    #[serde(skip_serializing_if = "Not::not")]
    hint: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<GuaranteeGap>,
    #[serde(skip_serializing_if = "Option::is_none")]
    citation: Option<CitationJson<'a>>,
    #[serde(skip_serializing_if = "Not::not")]
    repaired_in_copy: bool,
}

impl<'a> From<&'a Finding> for FindingJson<'a> {
    fn from(finding: &'a Finding) -> Self {
        Self {
            id: &finding.id,
            severity: finding.severity,
            basis: finding.basis,
            title: finding.title.clone(),
            text: finding.text.clone(),
            reason: finding.reason.as_deref(),
            assumes: finding.assumes.as_deref(),
            place: finding.place.as_ref().map(Into::into),
            subject: &finding.subject,
            events: &finding.events,
            evidence: &finding.evidence,
            fix: finding.fix.as_ref().map(Into::into),
            values_key: finding.values_key.as_deref(),
            accepted: finding.accepted.as_deref(),
            hint: finding.is_hint,
            gap: finding.blocks_guarantees.then_some(GuaranteeGap::Blocked),
            citation: finding.citation.as_deref().map(Into::into),
            repaired_in_copy: finding.repaired_in_copy,
        }
    }
}

impl<'a> FindingJson<'a> {
    /// Returns the finding that stands for the gap of a scenario: the reason why it did not try its
    /// whole guarantee. The schema has no field for that.
    pub(super) fn for_gap(scenario: &'a ScenarioResult, gap: GuaranteeGap) -> Self {
        let text = if gap == GuaranteeGap::InPart {
            Vec::from_iter(scenario.not_asked_reasons()).join("; ")
        } else {
            scenario.first_line_of_reason().to_owned()
        };
        Self {
            id: "not-tested",
            severity: Severity::Untested,
            basis: Basis::Observed,
            title: None,
            text,
            reason: None,
            assumes: None,
            place: scenario.manifests.first().map(Into::into),
            subject: &scenario.guarantee,
            events: &[],
            evidence: &[],
            fix: None,
            values_key: None,
            accepted: None,
            hint: false,
            gap: Some(gap),
            citation: None,
            repaired_in_copy: false,
        }
    }
}

#[derive(Serialize)]
struct FixJson<'a> {
    text: &'a str,
    verified: bool,
    safe_for_existing_data: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<FixKind>,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<&'a str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    steps: &'a [String],
}

impl<'a> From<&'a Fix> for FixJson<'a> {
    fn from(fix: &'a Fix) -> Self {
        Self {
            text: &fix.text,
            verified: fix.verified,
            safe_for_existing_data: fix.safe_for_existing_data,
            kind: fix.kind,
            values: fix.values.as_deref(),
            steps: &fix.steps,
        }
    }
}

#[derive(Serialize)]
struct CitationJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<&'a str>,
    sections: Vec<SectionJson<'a>>,
    #[serde(skip_serializing_if = "Not::not")]
    added_by_us: bool,
}

impl<'a> From<&'a Citation> for CitationJson<'a> {
    fn from(citation: &'a Citation) -> Self {
        Self {
            document: citation.document.as_deref(),
            sections: each(&citation.sections),
            added_by_us: citation.added_by_us,
        }
    }
}

#[derive(Serialize)]
struct SectionJson<'a> {
    heading: &'a str,
    #[serde(flatten)]
    place: Option<PlaceJson<'a>>,
}

impl<'a> From<&'a CitedSection> for SectionJson<'a> {
    fn from(section: &'a CitedSection) -> Self {
        Self { heading: &section.heading, place: section.place.as_ref().map(Into::into) }
    }
}
