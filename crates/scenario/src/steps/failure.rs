//! The error of a step that did not pass: violated, unsupported, skipped or inconclusive.
//!
//! Only a violation is a verdict on the manifests. A step creates a [`Failure`] with a message, and
//! then adds what the report needs: a title, locations in the manifests and a fix.

use redis_conformance_base::{assumption::Assumption, capability::Capability, wait::TimedOut};
use redis_conformance_manifest::{ManifestError, Place};
use redis_conformance_target::{TargetError, Unsupported};
use redis_conformance_traffic::TrafficError;
use redis_conformance_verdicts::{
    Cause, Outcome,
    finding::{Correction, Finding, Fix},
    title::is_title,
};
use std::fmt;

/// The result of a step, and of the helpers that steps call.
pub type StepResult<T = ()> = Result<T, Failure>;

/// The reason that a step did not pass, with its locations in the manifests if they are known.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The kind of the failure, with its message.
    why: FailureReason,
    /// A short summary for reports, without paths or logs.
    title: Option<Box<str>>,
    /// The locations of the manifest fields that the failure is about.
    places: Vec<Place>,
    /// The cause as data, by which a report groups the scenarios that fail for the same reason.
    cause: Option<Box<Cause>>,
    /// The causes that the rules found.
    findings: Box<[Finding]>,
    fix: Option<Box<Fix>>,
    /// The scenario failed before it could check its guarantee.
    is_blocked: bool,
    /// Acknowledged writes are missing. A retry that passes does not excuse that.
    has_loss: bool,
    circumstance: Option<Circumstance>,
    /// The difference between the run and production that explains the failure.
    assumption: Option<Box<Assumption>>,
}

/// A reason why a failure may say nothing about the deployment under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Circumstance {
    /// The machine stalled, so the scenario runs once more.
    Stall,
    /// The expected thing happened later than the scenario allows, perhaps because of the load of
    /// other scenarios. It counts only if the scenario ran alone.
    Late,
    /// A wait gave up before the expected thing happened. If the run overloaded the machine, the
    /// scenario runs once more.
    Timeout,
    /// The manifests from before an upgrade do not run, so the upgrade has no data to keep.
    OldManifestsDoNotRun,
    /// The manifests cannot be built, so nothing was deployed.
    BuildError,
    /// A difference between the run and production may have decided the verdict.
    Assumption,
}

/// The kind of a failure, with its message.
#[derive(Clone, Debug)]
enum FailureReason {
    /// The manifests violate the guarantee.
    Violated(String),
    /// The target lacks a capability that the step needs.
    Unsupported(Box<Unsupported>),
    /// The check was left out on purpose.
    Skipped(String),
    /// The step is inconclusive.
    Broken(String),
}

// Constructors.
impl Failure {
    fn new(reason: FailureReason) -> Self {
        Self {
            why: reason,
            title: None,
            places: Vec::new(),
            cause: None,
            fix: None,
            findings: Box::default(),
            is_blocked: false,
            has_loss: false,
            circumstance: None,
            assumption: None,
        }
    }

    /// The manifests violate the guarantee. `observation` says what the step saw.
    pub fn violated(observation: impl Into<String>) -> Self {
        let message = observation.into();
        let first_line = message.lines().next().unwrap_or_default();
        Self::new(FailureReason::Violated(message.clone())).titled(first_line)
    }

    /// A violation that the field at `place` causes. The message ends with that location.
    pub fn violated_at(place: Place, observation: impl fmt::Display) -> Self {
        Self::violated(observation.to_string())
            .with_location_in_message(&place)
            .standing_at([place])
    }

    /// A violation in which the expected thing happened, but too late.
    pub fn late(message: String) -> Self {
        Self::violated(message).due_to(Some(Circumstance::Late))
    }

    /// The check was left out on purpose.
    pub fn skipped(reason: impl Into<String>) -> Self {
        Self::new(FailureReason::Skipped(reason.into()))
    }

    /// Skips the check because the manifests lack the whole workload that the guarantee is about:
    /// `no container runs Sentinel`. A missing field is a violation instead.
    pub fn absent(description: impl Into<String>) -> Self {
        let cause = Cause { text: description.into(), absent: true, ..Cause::default() };
        Self::skipped(cause.text.clone()).caused_by(cause)
    }

    /// The target lacks a capability that the step needs.
    pub fn unsupported(capability: Capability, reason: impl Into<String>) -> Self {
        Unsupported { capability, reason: reason.into() }.into()
    }

    /// The step needs `input`, which the team can supply: `reason` says how. Unlike a limit of the
    /// target, no other scenario makes up for it.
    pub(crate) fn lacks_input(input: &str, reason: impl Into<String>) -> Self {
        let cause = Cause { text: reason.into(), absent: true, ..Cause::default() };
        Self::unsupported(Capability::Field(input.to_owned()), cause.text.clone()).caused_by(cause)
    }

    /// The step is inconclusive: it could not decide whether the guarantee holds.
    pub fn broken(reason: impl Into<String>) -> Self {
        Self::new(FailureReason::Broken(reason.into()))
    }

    /// An inconclusive failure for a step that needs preparation by an earlier step. `earlier`
    /// names that one, such as `the When`.
    ///
    /// For example, a fault waits until the writes are old enough only if it sees a later step that
    /// limits their loss. If the user's Rust code adds that step after the fault has run, it is too
    /// late.
    pub(super) fn unprepared_by(earlier: &str) -> Self {
        Self::broken(format!(
            "{earlier} must prepare for this step, but had already run; put both in one call of \
             `step`"
        ))
    }

    /// Combines the failures of one step, and returns `Ok` if there are none.
    ///
    /// The violations become one failure, with a line for each. Other failures count only if there
    /// is no violation, and then the first one is returned.
    pub fn all(failures: impl IntoIterator<Item = Self>) -> StepResult {
        let (violations, others): (Vec<Self>, Vec<Self>) =
            failures.into_iter().partition(Self::is_violation);
        let Some(first) = violations.first() else {
            return others.into_iter().next().map_or(Ok(()), Err);
        };

        // The first violation supplies everything that is not combined here, such as the cause.
        let places = violations.iter().flat_map(|violation| violation.places.clone());
        let mut combined = first.clone().standing_at(places);
        combined.why = FailureReason::Violated(join_messages(&violations, &combined.places));
        combined.fix = Fix::joined(violations.iter().filter_map(Self::fix)).map(Box::new);
        combined.title = violations.iter().find_map(|violation| violation.title.clone());
        Err(combined)
    }
}

/// Puts each distinct message of the violations on a line of its own. If `places` has only one
/// location, that is named once, at the end.
fn join_messages(violations: &[Failure], places: &[Place]) -> String {
    let shared_suffix = match places {
        [place] => format!(", at {place}"),
        _ => String::new(),
    };

    let mut lines = Vec::new();
    let mut has_removed_suffix = false;
    for violation in violations {
        let FailureReason::Violated(message) = &violation.why else { continue };
        let mut line = message.as_str();
        if let Some(without_location) = line.strip_suffix(&shared_suffix) {
            line = without_location;
            has_removed_suffix = true;
        }
        if !lines.contains(&line) {
            lines.push(line);
        }
    }

    // The location is named only if a message has named it.
    let final_location = if has_removed_suffix { shared_suffix.as_str() } else { "" };
    format!("{}{final_location}", lines.join("\n"))
}

// The title and the message.
impl Failure {
    /// Sets the title, which names the object and its problem. Use it if the message is too long
    /// for a title, or contains a path or a log.
    ///
    /// A text that is not valid as a title is ignored. So a caller can set a general title first,
    /// and then one with values that may turn out too long.
    #[must_use]
    pub fn titled(self, title: &str) -> Self {
        if is_title(title) { Self { title: Some(title.into()), ..self } } else { self }
    }

    /// Sets the title of a violation. Any other failure keeps its title.
    #[must_use]
    pub fn titled_if_violated(self, title: &str) -> Self {
        if self.is_violation() { self.titled(title) } else { self }
    }

    pub(crate) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// Adds to the title which variant failed to start. A variant is a changed version of the
    /// manifests, such as an overlay.
    pub(super) fn in_variant(self, variant: &str) -> Self {
        let Some(title) = self.title() else { return self };
        let title = format!("the variant {variant} fails: {title}");
        self.titled(&title)
    }

    /// Begins the message of a violation with the time after which it was still observed.
    pub(super) fn observed_after(mut self, time: std::time::Duration) -> Self {
        if let FailureReason::Violated(message) = &mut self.why {
            message.insert_str(0, &format!("after {:.1} s: ", time.as_secs_f64()));
        }
        self
    }

    /// Ends the message of a violation with a line that helps to read it.
    pub(super) fn explained(mut self, line: &str) -> Self {
        if let FailureReason::Violated(message) = &mut self.why {
            message.push('\n');
            message.push_str(line);
        }
        self
    }

    /// Begins the message with `step` and a colon. That text says where the failure happened, such
    /// as in which step or line.
    pub(super) fn prefixed_by(mut self, step: &str) -> Self {
        self.message_mut().insert_str(0, &format!("{step}: "));
        self
    }

    /// Ends the message with another failure that may be a consequence of this one.
    pub(super) fn followed_by(mut self, consequence: &Self) -> Self {
        self.message_mut().push_str(&format!("\nafter that: {consequence}"));
        self
    }

    fn message_mut(&mut self) -> &mut String {
        match &mut self.why {
            FailureReason::Violated(message)
            | FailureReason::Skipped(message)
            | FailureReason::Broken(message) => message,
            FailureReason::Unsupported(unsupported) => &mut unsupported.reason,
        }
    }
}

// Locations and causes.
impl Failure {
    /// Adds the locations of fields that the failure is about. Unlike [`Self::pointing_to`], it
    /// leaves the message as it is. A location without a file is ignored.
    #[must_use]
    pub fn standing_at(mut self, places: impl IntoIterator<Item = Place>) -> Self {
        for place in places {
            if has_file(&place) && !self.places.contains(&place) {
                self.places.push(place);
            }
        }
        self
    }

    /// Adds the location of the field that causes the failure, and ends the message of a violation
    /// with it.
    ///
    /// Does nothing if the location is unknown, or if the failure has a known cause, which brings
    /// its own location.
    #[must_use]
    pub fn pointing_to(self, place: Option<Place>) -> Self {
        if self.cause.is_some() || !self.findings.is_empty() {
            return self;
        }
        let Some(place) = place.filter(has_file) else { return self };
        self.with_location_in_message(&place).standing_at([place])
    }

    fn with_location_in_message(mut self, place: &Place) -> Self {
        if let FailureReason::Violated(message) = &mut self.why {
            message.push_str(&format!(", at {place}"));
        }
        self
    }

    /// Returns the locations of the manifest fields that the failure is about.
    #[must_use]
    pub fn places(&self) -> &[Place] {
        &self.places
    }

    /// Attaches the causes that the rules found to a violation. If they have locations, these
    /// replace the earlier ones.
    pub(super) fn with_findings(mut self, findings: Vec<Finding>) -> Self {
        if !self.is_violation() {
            return self;
        }

        let places: Vec<Place> =
            findings.iter().filter_map(|finding| finding.place.clone()).collect();
        if !places.is_empty() {
            self.places.clear();
        }
        self.findings = findings.into();
        self.standing_at(places)
    }

    pub(crate) fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Attaches the cause as data, by which a report groups the scenarios that fail for the same
    /// reason.
    #[must_use]
    pub fn caused_by(self, cause: Cause) -> Self {
        let titled = self.titled(&cause.text);
        Self { cause: Some(Box::new(cause)), ..titled }
    }

    /// Returns the cause that [`Self::caused_by`] attached.
    #[must_use]
    pub fn cause(&self) -> Option<&Cause> {
        self.cause.as_deref()
    }
}

fn has_file(place: &Place) -> bool {
    !place.file.as_os_str().is_empty()
}

// The fix.
impl Failure {
    /// Attaches a fix, which takes precedence over the one in the step's doc comment.
    pub fn fixed_by(self, change: impl Into<String>) -> Self {
        let is_safe_for_data = true;
        self.or_fixed_by(Some(Fix::advice(change.into(), is_safe_for_data)))
    }

    /// Like [`Self::fixed_by`], for a change whose rollout can lose data.
    pub fn unsafely_fixed_by(self, change: impl Into<String>) -> Self {
        let is_safe_for_data = false;
        self.or_fixed_by(Some(Fix::advice(change.into(), is_safe_for_data)))
    }

    /// Requests an edit of the manifests. It becomes advice only if it passes the same safety
    /// checks as the edits that the rules propose.
    pub(super) fn corrected_by(self, correction: Option<Correction>) -> Self {
        let Some(correction) = correction else { return self };
        // This fix only carries the request. Once the step has ended, the module `advice` replaces
        // it by one with a text.
        let is_safe_for_data = true;
        let fix =
            Fix { corrections: vec![correction], ..Fix::advice(String::new(), is_safe_for_data) };
        self.or_fixed_by(Some(fix))
    }

    /// Like [`Self::corrected_by`], for a setting of the server that the failure points to.
    pub fn needing_setting(self, name: &str, value: &str) -> Self {
        self.corrected_by(Some(Correction::Setting { name: name.into(), value: value.into() }))
    }

    /// Replaces the requested corrections by the fix that was worked out from them. The line to
    /// edit, `place`, replaces the first location of a violation, also in its message.
    pub(super) fn with_corrections_resolved(
        mut self,
        fix: Option<Fix>,
        place: Option<Place>,
    ) -> Self {
        if let FailureReason::Violated(message) = &mut self.why
            && let Some(old_place) = self.places.first_mut()
            && let Some(new_place) = place
        {
            if let Some(without_location) = message.strip_suffix(&format!(", at {old_place}")) {
                *message = format!("{without_location}, at {new_place}");
            }
            *old_place = new_place;
        }
        Self { fix: fix.map(Box::new), ..self }
    }

    /// Attaches a fix unless the failure has one already.
    ///
    /// A failure with a cause, such as a container that does not start, gets none: the step never
    /// reached its own check.
    pub(crate) fn or_fixed_by(mut self, fix: Option<Fix>) -> Self {
        if self.fix.is_none() && self.cause.is_none() {
            self.fix = fix.map(Box::new);
        }
        self
    }

    /// Replaces the fix of a violation that has no cause. `None` keeps the earlier fix.
    pub(super) fn override_fix(mut self, fix: Option<Fix>) -> Self {
        if fix.is_some() && self.is_violation() && self.cause.is_none() {
            self.fix = fix.map(Box::new);
        }
        self
    }

    pub(super) fn fix(&self) -> Option<&Fix> {
        self.fix.as_deref()
    }
}

// How the failure counts in the result of its scenario.
impl Failure {
    /// Whether the manifests violate the guarantee.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        matches!(self.why, FailureReason::Violated(_))
    }

    /// Whether the step needed a container of this image that was not started.
    pub(super) fn lacks_program(&self, image: &str) -> bool {
        let FailureReason::Unsupported(unsupported) = &self.why else { return false };
        unsupported.capability == Capability::Program(image.into())
    }

    /// Marks that the scenario failed before it could check its guarantee, for example because
    /// clients could not write even before any fault.
    pub(super) fn marked_as_blocked(self) -> Self {
        Self { is_blocked: true, ..self }
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Marks that acknowledged writes are missing.
    #[must_use]
    pub(crate) fn with_loss(self) -> Self {
        Self { has_loss: true, ..self }
    }

    pub(crate) fn has_loss(&self) -> bool {
        self.has_loss
    }

    /// Sets the circumstance. `None` keeps the earlier one.
    #[must_use]
    pub(crate) fn due_to(self, circumstance: Option<Circumstance>) -> Self {
        Self { circumstance: circumstance.or(self.circumstance), ..self }
    }

    pub fn is_due_to(&self, circumstance: Circumstance) -> bool {
        self.circumstance == Some(circumstance)
    }

    /// Makes a violation inconclusive if `stall` has evidence that the machine stalled. Use it for
    /// violations that depend on time.
    #[must_use]
    pub(crate) fn inconclusive_if_stalled(self, stall: Option<String>) -> Self {
        if self.is_violation() && stall.is_some() {
            self.undecided_if(stall).due_to(Some(Circumstance::Stall))
        } else {
            self
        }
    }

    /// Turns a violation into a skipped check if the assumption explains it.
    ///
    /// The assumption is a difference from production that concerns only this failure. The result
    /// of the scenario lists it.
    #[must_use]
    pub fn skipped_if_explained_by(self, assumption: Option<Assumption>) -> Self {
        let Some(assumption) = assumption.filter(Assumption::explains_failure) else { return self };

        let mut failure =
            self.downgrade_violation(Some(assumption.text.clone()), FailureReason::Skipped);
        if failure.assumption.is_none() {
            failure.assumption = Some(Box::new(assumption));
        }
        failure
    }

    /// Returns the difference from production that explains the failure.
    pub(crate) fn assumption(&self) -> Option<&Assumption> {
        self.assumption.as_deref()
    }

    /// Turns a violation into a skipped check if `doubt` gives a reason. Read it as "this is a
    /// violation, unless there is a doubt".
    ///
    /// Use it for a violation that only keeps the scenario from being set up, such as a wrong
    /// answer to a `Given` step. A difference from production must be recorded as an assumption
    /// instead.
    #[must_use]
    pub fn unless(self, doubt: Option<String>) -> Self {
        self.downgrade_violation(doubt, FailureReason::Skipped)
    }

    /// Makes a violation inconclusive if `other_cause` names something else that may have caused
    /// it.
    #[must_use]
    pub fn undecided_if(self, other_cause: Option<String>) -> Self {
        self.downgrade_violation(other_cause, FailureReason::Broken)
    }

    /// Turns a violation into the kind of failure that `new_kind` makes. Its message then begins
    /// with `doubt`. Does nothing to other failures, or without a doubt.
    fn downgrade_violation(
        self,
        doubt: Option<String>,
        new_kind: fn(String) -> FailureReason,
    ) -> Self {
        let (FailureReason::Violated(message), Some(doubt)) = (&self.why, doubt) else {
            return self;
        };

        let reason = new_kind(format!("{doubt}; {message}"));
        let downgraded =
            Self { why: reason, title: None, cause: None, findings: Box::default(), ..self };
        downgraded.titled(&doubt)
    }

    /// Returns the outcome of a scenario that ended with this failure at `step`.
    #[must_use]
    pub fn at(self, step: String) -> Outcome {
        match self.why {
            FailureReason::Violated(message) => Outcome::Failed { step, message },
            FailureReason::Unsupported(unsupported) => Outcome::Unsupported {
                capability: unsupported.capability,
                reason: unsupported.reason,
            },
            FailureReason::Skipped(reason) => Outcome::Skipped { reason },
            FailureReason::Broken(message) => Outcome::Broken { step, message },
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.why {
            FailureReason::Violated(text)
            | FailureReason::Skipped(text)
            | FailureReason::Broken(text) => f.write_str(text),
            FailureReason::Unsupported(unsupported) => unsupported.fmt(f),
        }
    }
}

/// Formats an error and all its sources on one line.
fn with_sources(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}

impl From<TargetError> for Failure {
    fn from(error: TargetError) -> Self {
        match error {
            TargetError::Unsupported(unsupported) => unsupported.into(),
            // Manifests that the API server refuses cannot be deployed, so this is a violation.
            TargetError::Refused { ref place, .. } => {
                let place = place.clone();
                let text = with_sources(error);
                Self::violated(&text)
                    .titled("the API server refuses an object of the manifests")
                    .titled(&text)
                    .standing_at([place])
            }
            other => Self::broken(with_sources(other)),
        }
    }
}

impl From<Unsupported> for Failure {
    fn from(unsupported: Unsupported) -> Self {
        Self::new(FailureReason::Unsupported(Box::new(unsupported)))
    }
}

/// A timeout is a violation. But if not even one poll finished, the step has seen nothing of the
/// deployment, and is inconclusive.
impl From<TimedOut> for Failure {
    fn from(timed_out: TimedOut) -> Self {
        let no_poll_finished = timed_out.blind;
        let failure = if no_poll_finished {
            Self::broken(timed_out.to_string())
        } else {
            Self::violated(timed_out.to_string())
        };
        // `what` describes the awaited condition, and `last` the result of the last poll.
        let title = format!("timed out waiting for {}", timed_out.what);
        failure
            .titled(&title)
            .titled(&format!("{title}: {}", timed_out.last))
            .due_to(Some(Circumstance::Timeout))
    }
}

impl From<&ManifestError> for Failure {
    fn from(error: &ManifestError) -> Self {
        let errors =
            std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
        let text = errors.map(ToString::to_string).collect::<Vec<_>>().join(": ");

        // A mistake in the manifests is a violation. A path that cannot be read is not.
        let failure = if error.is_a_finding() { Self::violated(text) } else { Self::broken(text) };
        failure
            .titled("the manifests cannot be built")
            .standing_at([error.place()])
            .due_to(Some(Circumstance::BuildError))
    }
}

impl From<TrafficError> for Failure {
    fn from(error: TrafficError) -> Self {
        Self::broken(with_sources(error))
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::broken(with_sources(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
                .observed_after(std::time::Duration::ZERO)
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
