//! The value that a rule returns when it applies: the cause, the line to edit, the fix, and how
//! each fact is known. A rule builds it with the methods here, and it then becomes a finding.

use crate::{logs, severity::FindingImpact};
use redis_conformance_manifest::{FactSource, Object, Place, roles::Server};
use redis_conformance_observation::{events::Event, view::HealthView};
use redis_conformance_verdicts::{finding::FixKind, survival::Cause};

/// A rule's account of one cause in one deployment.
#[derive(Debug, Default)]
pub(super) struct Explanation {
    /// The object that is blamed: `StatefulSet shop/redis`.
    pub(super) subject: String,
    /// The cause, without a full stop.
    pub(super) why: String,
    /// The part of `why` that says why something was not tested.
    pub(super) reason: Option<String>,
    /// The decisive log line or reply.
    pub(super) quote: Option<String>,
    /// The line of the manifests to edit.
    pub(super) place: Option<Place>,
    pub(super) evidence: Vec<String>,
    /// Replaces the rule's usual fix.
    pub(super) fix: Option<String>,
    pub(super) fix_kind: Option<FixKind>,
    /// Whether applying the fix puts existing data at risk.
    pub(super) fix_endangers_data: bool,
    /// Whether the cause is predicted rather than observed in a run.
    pub(super) predicted: bool,
    /// How serious the cause is if all its facts are true.
    pub(super) impact: FindingImpact,
    /// How each fact is known. The weakest source limits the severity.
    pub(super) sources: Vec<FactSource>,
    /// The event that the cause depends on.
    pub(super) event: Option<Event>,
    /// The entry for the report's `causes`. `None` means that `why` and `place` are used.
    pub(super) reported_cause: Option<Cause>,
}

impl Explanation {
    /// Blames the server's workload and points at its container.
    pub(super) fn new(server: &Server, why: impl Into<String>) -> Self {
        Self {
            subject: server.id.workload.to_string(),
            why: why.into(),
            place: Some(server.id.place.clone()),
            ..Self::default()
        }
    }

    /// Points at a more exact line, if there is one.
    pub(super) fn at(self, place: impl Into<Option<Place>>) -> Self {
        Self { place: place.into().or(self.place), ..self }
    }

    /// Blames another object, at one of its fields.
    pub(super) fn blame_object(self, object: &Object, pointer: &str) -> Self {
        Self { subject: object.key().to_string(), ..self.at(object.place_of(pointer)) }
    }

    /// Quotes the message of a log line or reply, and adds the whole line to the evidence.
    pub(super) fn quote<'l>(mut self, line: impl Into<Option<&'l str>>) -> Self {
        if let Some(line) = line.into() {
            self.quote = Some(logs::message(line).to_owned());
            self.evidence.push(line.to_owned());
        }
        self
    }

    /// Adds the state of each Redis and Sentinel to the evidence.
    pub(super) fn with_member_states(mut self, view: &HealthView) -> Self {
        self.evidence.extend(view.members.iter().map(ToString::to_string));
        self
    }

    /// Replaces the rule's usual fix.
    pub(super) fn fix(self, text: impl Into<String>) -> Self {
        Self { fix: Some(text.into()), ..self }
    }

    pub(super) fn fixed_by(self, kind: FixKind) -> Self {
        Self { fix_kind: Some(kind), ..self }
    }

    /// Marks the fix as unsafe for existing data.
    pub(super) fn fix_endangers_data(self) -> Self {
        Self { fix_endangers_data: true, ..self }
    }

    /// Marks the fix as one that moves the data directory, and that says to copy the data first.
    pub(super) fn fix_moves_data(self) -> Self {
        self.fixed_by(FixKind::MoveAfterCopy).fix_endangers_data()
    }

    /// Marks the cause as predicted from the manifests, and not observed in a run.
    pub(super) fn predicted(self) -> Self {
        Self { predicted: true, ..self }
    }

    pub(super) fn predicted_if(self, predicted: bool) -> Self {
        Self { predicted, ..self }
    }

    /// Marks the cause as a failure: the manifests do not do what they set out to do. `source`
    /// says how that is known.
    pub(super) fn mark_as_failure(self, source: FactSource) -> Self {
        Self { impact: FindingImpact::Failure, ..self.with_fact_source(source) }
    }

    /// Adds the source of a further fact.
    pub(super) fn with_fact_source(mut self, source: FactSource) -> Self {
        self.sources.push(source);
        self
    }

    /// Lowers the impact to a hint if `is_hint`, that is, if nothing shows that the cause matters
    /// for this Redis.
    pub(super) fn only_hint_if(self, is_hint: bool) -> Self {
        if is_hint { Self { impact: FindingImpact::Hint, ..self } } else { self }
    }

    /// Names the event that would show the cause.
    pub(super) fn for_event(self, event: Event) -> Self {
        Self { event: Some(event), ..self }
    }

    /// Returns the entry for the report's `causes`.
    pub(super) fn cause(&self) -> Cause {
        self.reported_cause.clone().unwrap_or_else(|| Cause {
            text: self.why.clone(),
            place: self.place.clone().filter(|place| place.line > 0),
        })
    }
}
