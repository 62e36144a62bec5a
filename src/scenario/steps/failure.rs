//! Why a step did not pass: violated, unsupported, skipped or inconclusive.

use crate::{
    base::{assumption::Assumption, wait::TimedOut},
    manifest::{ManifestError, Place},
    targets::{Capability, TargetError, Unsupported},
    verdicts::{
        Cause, Outcome,
        finding::{Correction, Finding, Fix},
        title::is_title,
    },
};
use std::fmt;

/// What every step returns.
pub type Step<T = ()> = Result<T, Failure>;

/// Why a step did not hold, and where in the manifests the reason stands, as far as that is known.
#[derive(Clone, Debug)]
pub struct Failure {
    why: Why,
    title: Option<Box<str>>,
    places: Vec<Place>,
    cause: Option<Box<Cause>>,
    findings: Box<[Finding]>,
    fix: Option<Box<Fix>>,
    /// The fault is not one that the guarantee is about.
    is_blocked: bool,
    /// Acknowledged writes are missing, which no repetition excuses.
    has_loss: bool,
    circumstance: Option<Circumstance>,
    /// The difference from production that explains it.
    record: Option<Box<Assumption>>,
}

/// Why a failure says nothing about the deployment under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Circumstance {
    /// The machine stalled, so the scenario runs once more.
    Stall,
    /// A time limit was exceeded, perhaps by the load of other scenarios. It counts only if the
    /// scenario ran alone.
    Late,
    /// A wait ended without the expected thing. If the run overloaded the machine, the scenario
    /// runs once more.
    Timeout,
    /// An upgrade has no data to keep.
    OldManifestsDoNotRun,
    /// The manifests cannot be built, so nothing was deployed.
    BuildError,
    /// A difference between the run and production can have decided the verdict.
    Assumption,
}

#[derive(Clone, Debug)]
enum Why {
    Violated(String),
    Unsupported(Box<Unsupported>),
    Skipped(String),
    Broken(String),
}

impl Failure {
    /// The manifests violate the guarantee. The text says what was seen.
    pub fn violated(seen: impl Into<String>) -> Self {
        let seen = seen.into();
        Self::of(Why::Violated(seen.clone())).titled(seen.lines().next().unwrap_or_default())
    }

    /// Names the thing and what is wrong with it, for a message that is too long for that or holds
    /// a path or a log.
    ///
    /// A text that cannot stand as a title changes nothing. So a title with values may follow one
    /// without.
    #[must_use]
    pub(crate) fn titled(self, title: &str) -> Self {
        if is_title(title) { Self { title: Some(title.into()), ..self } } else { self }
    }

    /// For a failure that may be inconclusive, which then keeps its title.
    #[must_use]
    pub(crate) fn titled_if_violated(self, title: &str) -> Self {
        if self.is_violation() { self.titled(title) } else { self }
    }

    pub(crate) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// The same failure of a start, whose title names the variant.
    pub(super) fn in_variant(self, variant: &str) -> Self {
        let Some(title) = self.title().map(|title| format!("the variant {variant} fails: {title}"))
        else {
            return self;
        };
        self.titled(&title)
    }

    /// The same, where the manifests' field is known that makes it so; the text ends with the
    /// place.
    pub fn violated_at(place: Place, seen: impl fmt::Display) -> Self {
        Self::violated(seen.to_string()).with_location(&place).standing_at([place])
    }

    fn with_location(mut self, place: &Place) -> Self {
        if let Why::Violated(text) = &mut self.why {
            text.push_str(&format!(", at {place}"));
        }
        self
    }

    /// One failure for all offenders of a step, each on a line of its own. A violation counts more
    /// than any other failure.
    pub(crate) fn all(failures: impl IntoIterator<Item = Self>) -> Step {
        let (violations, others): (Vec<Self>, Vec<Self>) =
            failures.into_iter().partition(Self::is_violation);
        let Some(first) = violations.first() else {
            return others.into_iter().next().map_or(Ok(()), Err);
        };
        let all = first
            .clone()
            .standing_at(violations.iter().flat_map(|violation| violation.places.clone()));
        // A location that all share is named once, at the end.
        let shared =
            if let [place] = &all.places[..] { format!(", at {place}") } else { String::new() };
        let (mut lines, mut end) = (Vec::new(), "");
        for violation in &violations {
            let Why::Violated(text) = &violation.why else { continue };
            let bare = text.strip_suffix(&shared);
            if bare.is_some() {
                end = &shared;
            }
            let line = bare.unwrap_or(text);
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        let fix = Fix::joined(violations.iter().filter_map(Self::fix)).map(Box::new);
        let title = violations.iter().find_map(|violation| violation.title.clone());
        Err(Self { why: Why::Violated(format!("{}{end}", lines.join("\n"))), fix, title, ..all })
    }

    /// The same failure, which speaks of fields at these places; a place without a file is none.
    #[must_use]
    pub fn standing_at(mut self, places: impl IntoIterator<Item = Place>) -> Self {
        for place in places {
            if !place.file.as_os_str().is_empty() && !self.places.contains(&place) {
                self.places.push(place);
            }
        }
        self
    }

    /// The same failure with the place of the field that makes it so, in its text as well; as it
    /// was where none is known, or where its cause is known and has a place of its own.
    #[must_use]
    pub fn pointing_to(self, place: Option<Place>) -> Self {
        if self.cause.is_some() || !self.findings.is_empty() {
            return self;
        }
        let Some(place) = place.filter(|place| !place.file.as_os_str().is_empty()) else {
            return self;
        };
        self.with_location(&place).standing_at([place])
    }

    /// The same violation, which was still seen after this time.
    pub(super) fn after(mut self, time: std::time::Duration) -> Self {
        if let Why::Violated(text) = &mut self.why {
            text.insert_str(0, &format!("after {:.1} s: ", time.as_secs_f64()));
        }
        self
    }

    /// The same failure, whose text begins with the step or the line in which it happened.
    pub(super) fn within(mut self, step: &str) -> Self {
        self.text_mut().insert_str(0, &format!("{step}: "));
        self
    }

    /// The same failure, whose text ends with another one that may follow from it.
    pub(super) fn followed_by(mut self, consequence: &Self) -> Self {
        self.text_mut().push_str(&format!("\nafter that: {consequence}"));
        self
    }

    fn text_mut(&mut self) -> &mut String {
        match &mut self.why {
            Why::Violated(text) | Why::Skipped(text) | Why::Broken(text) => text,
            Why::Unsupported(unsupported) => &mut unsupported.reason,
        }
    }

    /// Where in the manifests the fields stand that it speaks of.
    #[must_use]
    pub fn places(&self) -> &[Place] {
        &self.places
    }

    fn of(why: Why) -> Self {
        Self {
            why,
            title: None,
            places: Vec::new(),
            cause: None,
            fix: None,
            findings: Box::default(),
            is_blocked: false,
            has_loss: false,
            circumstance: None,
            record: None,
        }
    }

    /// The same violation with the causes that the rules found. Their lines replace any other.
    pub(super) fn with_findings(mut self, findings: Vec<Finding>) -> Self {
        if !self.is_violation() {
            return self;
        }
        let places: Vec<Place> =
            findings.iter().filter_map(|finding| finding.place.clone()).collect();
        if !places.is_empty() {
            self.places.clear();
        }
        Self { findings: findings.into(), ..self }.standing_at(places)
    }

    /// Names a more exact change than the doc comment of the step does.
    pub(crate) fn fixed_by(self, change: impl Into<String>) -> Self {
        self.or_fixed_by(Some(Fix::advice(change.into(), true)))
    }

    /// The same for a change whose rollout can lose data.
    pub(crate) fn unsafely_fixed_by(self, change: impl Into<String>) -> Self {
        self.or_fixed_by(Some(Fix::advice(change.into(), false)))
    }

    /// Asks for an edit. It becomes advice only if it passes the guard.
    pub(super) fn corrected_by(self, correction: Option<Correction>) -> Self {
        self.or_fixed_by(correction.map(|correction| Fix {
            corrections: vec![correction],
            ..Fix::advice(String::new(), true)
        }))
    }

    /// The same for a setting of the server that the failure points to.
    pub(crate) fn needing_setting(self, name: &str, value: &str) -> Self {
        self.corrected_by(Some(Correction::Setting { name: name.into(), value: value.into() }))
    }

    /// Replaces its corrections by their advice, and its first line by the one to edit.
    pub(super) fn with_advice(mut self, fix: Option<Fix>, place: Option<Place>) -> Self {
        if let (Why::Violated(text), Some(old), Some(new)) =
            (&mut self.why, self.places.first_mut(), place)
        {
            if let Some(seen) = text.strip_suffix(&format!(", at {old}")) {
                *text = format!("{seen}, at {new}");
            }
            *old = new;
        }
        Self { fix: fix.map(Box::new), ..self }
    }

    /// An earlier change stays. A container that does not start gets none: the step never came to
    /// its own check.
    pub(crate) fn or_fixed_by(self, fix: Option<Fix>) -> Self {
        Self { fix: self.fix.or(fix.filter(|_| self.cause.is_none()).map(Box::new)), ..self }
    }

    /// Replaces the change of a violated check.
    pub(super) fn rather_fixed_by(mut self, fix: Option<Fix>) -> Self {
        if fix.is_some() && self.is_violation() && self.cause.is_none() {
            self.fix = fix.map(Box::new);
        }
        self
    }

    pub(super) fn fix(&self) -> Option<&Fix> {
        self.fix.as_deref()
    }

    pub(crate) fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The same failure of a scenario that never got to its guarantee.
    pub(super) fn blocked(self) -> Self {
        Self { is_blocked: true, ..self }
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    #[must_use]
    pub(crate) fn due_to(self, circumstance: Option<Circumstance>) -> Self {
        Self { circumstance: circumstance.or(self.circumstance), ..self }
    }

    pub(crate) fn is_due_to(&self, circumstance: Circumstance) -> bool {
        self.circumstance == Some(circumstance)
    }

    /// A violation in which the expected thing happened, but too late.
    pub(crate) fn late(message: String) -> Self {
        Self::violated(message).due_to(Some(Circumstance::Late))
    }

    /// For a violation that depends on time. It is no verdict if the machine stalled.
    #[must_use]
    pub(crate) fn stalled_if(self, stall: Option<String>) -> Self {
        let circumstance = (self.is_violation() && stall.is_some()).then_some(Circumstance::Stall);
        self.undecided_if(stall).due_to(circumstance)
    }

    #[must_use]
    pub(crate) fn with_loss(self) -> Self {
        Self { has_loss: true, ..self }
    }

    pub(crate) fn has_loss(&self) -> bool {
        self.has_loss
    }

    /// The manifests lack the whole workload that the guarantee is about:
    /// `no container runs Sentinel`. A missing field is a violation.
    pub fn absent(what: impl Into<String>) -> Self {
        let cause = Cause { text: what.into(), absent: true, ..Cause::default() };
        Self::skipped(cause.text.clone()).caused_by(cause)
    }

    /// The same failure with its cause as data, by which a report knows those that fail for the
    /// same reason.
    #[must_use]
    pub fn caused_by(self, cause: Cause) -> Self {
        let titled = self.titled(&cause.text);
        Self { cause: Some(Box::new(cause)), ..titled }
    }

    /// Its cause, where that is known as data.
    #[must_use]
    pub fn cause(&self) -> Option<&Cause> {
        self.cause.as_deref()
    }

    /// Whether the manifests violate the guarantee.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        matches!(self.why, Why::Violated(_))
    }

    /// Whether the step needed a container of this image that was not started.
    pub(super) fn lacks_program(&self, image: &str) -> bool {
        matches!(&self.why, Why::Unsupported(unsupported) if unsupported.capability == Capability::Program(image.into()))
    }

    /// The step is inconclusive.
    pub fn broken(why: impl Into<String>) -> Self {
        Self::of(Why::Broken(why.into()))
    }

    /// An earlier step had to prepare for this one, which the team's code gave only later.
    /// `earlier` is such as `the When`.
    pub(super) fn unforeseen(earlier: &str) -> Self {
        Self::broken(format!(
            "{earlier} must prepare for this step, but had already run; put both in one call of \
             `step`"
        ))
    }

    /// Holds it against a record that is about this failure alone. The result of the scenario lists
    /// that record.
    #[must_use]
    pub(crate) fn held_against(self, record: Option<Assumption>) -> Self {
        let Some(record) = record.filter(Assumption::explains_failure) else { return self };
        let skipped = self.in_doubt(Some(record.text.clone()), Why::Skipped);
        Self { record: skipped.record.or_else(|| Some(Box::new(record))), ..skipped }
    }

    pub(crate) fn record(&self) -> Option<&Assumption> {
        self.record.as_deref()
    }

    /// Skips a violation that only keeps the scenario from being set up. A difference from
    /// production needs a record instead.
    #[must_use]
    pub fn unless(self, doubt: Option<String>) -> Self {
        self.in_doubt(doubt, Why::Skipped)
    }

    /// Makes a violation inconclusive if something else may have caused it.
    #[must_use]
    pub fn undecided_if(self, other: Option<String>) -> Self {
        self.in_doubt(other, Why::Broken)
    }

    fn in_doubt(self, doubt: Option<String>, instead: fn(String) -> Why) -> Self {
        match (&self.why, doubt) {
            (Why::Violated(seen), Some(doubt)) => Self {
                why: instead(format!("{doubt}; {seen}")),
                title: None,
                cause: None,
                findings: Box::default(),
                ..self
            }
            .titled(&doubt),
            _ => self,
        }
    }

    /// Left out on purpose.
    pub fn skipped(reason: impl Into<String>) -> Self {
        Self::of(Why::Skipped(reason.into()))
    }

    /// The target cannot do it.
    pub fn unsupported(capability: Capability, reason: impl Into<String>) -> Self {
        Unsupported { capability, reason: reason.into() }.into()
    }

    /// The outcome of a scenario that ended with this at the step.
    #[must_use]
    pub fn at(self, step: String) -> Outcome {
        match self.why {
            Why::Violated(message) => Outcome::Failed { step, message },
            Why::Unsupported(unsupported) => Outcome::Unsupported {
                capability: unsupported.capability,
                reason: unsupported.reason,
            },
            Why::Skipped(reason) => Outcome::Skipped { reason },
            Why::Broken(message) => Outcome::Broken { step, message },
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.why {
            Why::Violated(text) | Why::Skipped(text) | Why::Broken(text) => f.write_str(text),
            Why::Unsupported(unsupported) => unsupported.fmt(f),
        }
    }
}

/// The whole chain of causes on one line.
fn chain(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}

impl From<TargetError> for Failure {
    fn from(error: TargetError) -> Self {
        match error {
            TargetError::Unsupported(unsupported) => unsupported.into(),
            // What an API server refuses, a team cannot deploy.
            refused @ TargetError::Refused { .. } => {
                let text = chain(refused);
                Self::violated(&text)
                    .titled("the API server refuses an object of the manifests")
                    .titled(&text)
            }
            other => Self::broken(chain(other)),
        }
    }
}

impl From<Unsupported> for Failure {
    fn from(unsupported: Unsupported) -> Self {
        Self::of(Why::Unsupported(Box::new(unsupported)))
    }
}

/// A timeout is a violation, unless no poll finished.
impl From<TimedOut> for Failure {
    fn from(timed_out: TimedOut) -> Self {
        let failure = if timed_out.blind {
            Self::broken(timed_out.to_string())
        } else {
            Self::violated(timed_out.to_string())
        };
        let title = format!("timed out waiting for {}", timed_out.what);
        failure
            .titled(&title)
            .titled(&format!("{title}: {}", timed_out.last))
            .due_to(Some(Circumstance::Timeout))
    }
}

impl From<&ManifestError> for Failure {
    fn from(error: &ManifestError) -> Self {
        let causes =
            std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
        let text = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
        // A mistake in the manifests is a violation. A path that cannot be read is not.
        let failure = if error.is_a_finding() { Self::violated(text) } else { Self::broken(text) };
        failure
            .titled("the manifests cannot be built")
            .standing_at([error.place()])
            .due_to(Some(Circumstance::BuildError))
    }
}

impl From<crate::survival::traffic::TrafficError> for Failure {
    fn from(error: crate::survival::traffic::TrafficError) -> Self {
        Self::broken(chain(error))
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::broken(chain(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn formatting_a_failure_stores_nothing() {
        crate::steps::within_scenario(async {
            let text = Failure::unsupported(Capability::PowerLoss, "no such disk").to_string();
            assert!(text.contains("power-loss"), "{text}");
            assert!(!Failure::is_pending());
        })
        .await;
    }

    #[test]
    fn every_offender_is_named_with_its_line_and_its_change() {
        let at = |line, seen: &str| {
            Failure::violated_at(Place { line, ..Place::of_file("a.yaml") }, seen)
                .fixed_by(format!("Fix {seen}."))
        };
        let apart = Failure::all([Failure::skipped("c"), at(1, "a"), at(2, "b"), at(2, "b")])
            .expect_err("violated");
        assert_eq!(
            (apart.to_string().as_str(), apart.places().len()),
            ("a, at a.yaml:1\nb, at a.yaml:2", 2)
        );
        assert_eq!(apart.fix().expect("a fix").text, "Fix a. Fix b.");
        assert_eq!(
            Failure::all([at(1, "a"), at(1, "b")]).expect_err("violated").to_string(),
            "a\nb, at a.yaml:1"
        );
        assert!(!Failure::all([Failure::skipped("c")]).expect_err("skipped").is_violation());
        assert!(Failure::all([]).is_ok());
    }

    #[test]
    fn a_title_has_values_if_they_fit_and_never_a_location() {
        let seen = || {
            Failure::violated_at(Place::of_file("a.yaml"), "the claim is too small")
                .after(std::time::Duration::ZERO)
        };
        assert_eq!(seen().title(), Some("the claim is too small"));
        assert_eq!(
            seen().titled("the claim has 1Gi").titled("the claim at /data has 1Gi").title(),
            Some("the claim has 1Gi")
        );
        assert_eq!(
            seen().in_variant("five").title(),
            Some("the variant five fails: the claim is too small")
        );
        assert_eq!(seen().unless(Some("see a.yaml".into())).title(), None);
    }

    #[test]
    fn a_condition_that_never_came_true_breaks_the_promise() {
        let seen = TimedOut {
            what: "Redis".into(),
            waited: std::time::Duration::from_secs(60),
            last: "0 of 1 ready".into(),
            blind: false,
        };
        let unseen = TimedOut { blind: true, ..seen.clone() };
        assert!(
            matches!(Failure::from(unseen).at(String::new()), Outcome::Broken { .. }),
            "nothing is known of what nobody saw"
        );
        assert!(
            matches!(Failure::from(seen).at(String::new()), Outcome::Failed { message, .. } if message.contains("0 of 1 ready"))
        );
    }
}
