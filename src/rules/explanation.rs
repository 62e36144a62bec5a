//! What a rule says about one deployment, and the sources of its facts.

use crate::{
    manifest::{Object, Place, Source, roles::Server},
    rules::{logs, severity::Impact},
    survival::{Event, view::View},
    verdicts::{finding::FixKind, survival::Cause},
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
    pub(super) impact: Impact,
    pub(super) sources: Vec<Source>,
    /// The event that it depends on.
    pub(super) event: Option<Event>,
    /// The entry of the report's `causes`, if it is not `why` and `place`.
    pub(super) released: Option<Cause>,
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

    /// The manifests do not do what they set out to do, according to a fact from this source.
    pub(super) fn fails(self, source: Source) -> Self {
        Self { impact: Impact::Failure, ..self.rests_on(source) }
    }

    /// Adds the source of a further fact.
    pub(super) fn rests_on(mut self, source: Source) -> Self {
        self.sources.push(source);
        self
    }

    /// Makes it a hint if nothing shows that it matters for this Redis.
    pub(super) fn hint_if(self, is_hint: bool) -> Self {
        if is_hint { Self { impact: Impact::Hint, ..self } } else { self }
    }

    /// Names the event that would show it.
    pub(super) fn of_event(self, event: Event) -> Self {
        Self { event: Some(event), ..self }
    }

    pub(super) fn cause(&self) -> Cause {
        self.released.clone().unwrap_or_else(|| Cause {
            text: self.why.clone(),
            place: self.place.clone().filter(|place| place.line > 0),
        })
    }
}
