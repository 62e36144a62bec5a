//! What a rule says about one deployment, and how that becomes a finding.

use crate::{
    manifest::{Object, Place, roles::Server},
    rules::{Rule, logs},
    survival::{Event, Severity, view::View},
    verdict::{
        finding::{Basis, Finding, Fix, FixKind},
        survival::Cause,
    },
};

#[derive(Debug, Default)]
pub(super) struct Explanation {
    pub(super) subject: String,
    /// The cause, without a full stop.
    pub(super) why: String,
    /// The decisive log line or reply.
    pub(super) quote: Option<String>,
    pub(super) place: Option<Place>,
    pub(super) evidence: Vec<String>,
    /// Replaces the rule's usual fix.
    pub(super) fix: Option<String>,
    pub(super) fix_kind: Option<FixKind>,
    pub(super) endangers_data: bool,
    pub(super) predicted: bool,
    /// No run could pass with it, so `check` reports an error.
    pub(super) certain: bool,
    /// The event that it depends on.
    pub(super) event: Option<Event>,
    /// The entry of the report's `causes`, if it is not `why` and `place`.
    pub(super) released: Option<Cause>,
}

impl Explanation {
    /// Blames the server's workload and points at its container.
    pub(super) fn new(server: &Server, why: impl Into<String>) -> Self {
        Self { subject: server.id.workload.to_string(), why: why.into(), place: Some(server.id.place.clone()), ..Self::default() }
    }

    /// Points at a more exact line, if there is one.
    pub(super) fn at(self, place: impl Into<Option<Place>>) -> Self {
        Self { place: place.into().or(self.place), ..self }
    }

    /// Blames another object, at one of its fields.
    pub(super) fn about(self, object: &Object, pointer: &str) -> Self {
        Self { subject: object.key().to_string(), ..self.at(object.place_of(pointer)) }
    }

    pub(super) fn quote<'l>(mut self, line: impl Into<Option<&'l str>>) -> Self {
        if let Some(line) = line.into() {
            self.quote = Some(logs::message(line).to_owned());
            self.evidence.push(line.to_owned());
        }
        self
    }

    pub(super) fn roles(mut self, view: &View) -> Self {
        self.evidence.extend(view.members.iter().map(ToString::to_string));
        self
    }

    pub(super) fn fix(self, text: impl Into<String>) -> Self {
        Self { fix: Some(text.into()), ..self }
    }

    pub(super) fn fixed_by(self, kind: FixKind) -> Self {
        Self { fix_kind: Some(kind), ..self }
    }

    pub(super) fn endangers_data(self) -> Self {
        Self { endangers_data: true, ..self }
    }

    pub(super) fn predicted(self) -> Self {
        Self { predicted: true, ..self }
    }

    pub(super) fn predicted_if(self, predicted: bool) -> Self {
        Self { predicted, ..self }
    }

    pub(super) fn certain_if(self, certain: bool) -> Self {
        Self { certain, ..self }
    }

    /// Names the event that would show it.
    pub(super) fn of_event(self, event: Event) -> Self {
        Self { event: Some(event), ..self }
    }

    pub(super) fn cause(&self) -> Cause {
        self.released.clone().unwrap_or_else(|| Cause { text: self.why.clone(), place: self.place.clone().filter(|place| place.line > 0) })
    }

    /// A warning; symptoms raise its severity.
    pub(super) fn into_finding(self, rule: &Rule, headline: &str) -> Finding {
        let quote = self.quote.map(|quote| format!(" (\"{quote}\")")).unwrap_or_default();
        let mut text = format!("{headline}{}{quote}.", self.why.trim_end_matches('.'));
        // Names of pods and settings keep their case.
        if ["the ", "a ", "no ", "two ", "clients "].iter().any(|word| text.starts_with(word)) {
            text[..1].make_ascii_uppercase();
        }
        let fix = self.fix.unwrap_or_else(|| rule.fix.to_owned());
        Finding {
            id: rule.id.to_owned(),
            severity: Severity::Warning,
            basis: if self.predicted { Basis::Predicted } else { Basis::Observed },
            text,
            place: self.place,
            subject: self.subject,
            events: self.event.into_iter().collect(),
            evidence: self.evidence,
            values_key: None,
            excerpt: None,
            accepted: None,
            fix: (!fix.is_empty()).then_some(Fix {
                text: fix,
                verified: false,
                safe_for_existing_data: !self.endangers_data,
                kind: self.fix_kind,
            }),
        }
    }
}
