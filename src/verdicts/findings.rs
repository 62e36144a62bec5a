//! The findings of a whole run: each cause once, errors first.

use super::{
    Outcome, ScenarioResult, Standing, Verdict,
    finding::{Basis, Finding, Fix, Severity},
    rule_ids::CAUSE_UNKNOWN,
    step_and_message,
    survival::{Fate, Survival},
};
use crate::manifest::{
    Place,
    compose::{Names, in_compose_words},
};
use serde::Serialize;
use std::{cmp::Reverse, fmt};

/// The id of a loss or failure that no rule explains, such as one in an older report.
pub(crate) const SURVIVAL: &str = "survival";

/// A finding with the manifests that it is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Reported {
    /// The finding, merged over all events.
    #[serde(flatten, serialize_with = "with_title")]
    pub finding: Finding,
    /// The manifests as the user named them.
    pub system: String,
    /// The line to edit, without secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excerpt: Option<String>,
    #[serde(skip)]
    pub(crate) of_compose: bool,
    #[serde(skip)]
    pub(crate) names: Names,
    #[serde(skip)]
    pub(crate) scaled_services: Vec<String>,
}

fn with_title<S: serde::Serializer>(finding: &Finding, serializer: S) -> Result<S::Ok, S::Error> {
    Finding { title: Some(finding.title()), ..finding.clone() }.serialize(serializer)
}

impl Reported {
    pub(crate) fn new(finding: Finding, system: &str, excerpt: Option<String>) -> Self {
        Self {
            finding,
            system: system.into(),
            excerpt,
            of_compose: false,
            names: Names::default(),
            scaled_services: Vec::new(),
        }
    }

    /// Its subject in the words of its input.
    pub(crate) fn subject(&self) -> String {
        if self.of_compose {
            in_compose_words(&self.names.restore(&self.finding.subject))
        } else {
            self.finding.subject.clone()
        }
    }

    /// One of its texts for people. For Compose it names services in place of pods.
    pub(crate) fn for_people(&self, text: &str) -> String {
        if self.of_compose {
            self.names.without_pods(text, &self.scaled_services)
        } else {
            text.to_owned()
        }
    }

    pub(super) fn is(&self, system: &str, other: &Finding) -> bool {
        let own = &self.finding;
        self.system == system
            && (&own.id, &own.subject, &own.place) == (&other.id, &other.subject, &other.place)
    }
}

impl Finding {
    /// An observed warning without an event, evidence or fix.
    pub(crate) fn warning(id: &str, subject: String, text: String, place: Option<Place>) -> Self {
        Self {
            id: id.into(),
            severity: Severity::Warning,
            basis: Basis::Observed,
            title: None,
            text,
            place,
            subject,
            events: Vec::new(),
            evidence: Vec::new(),
            fix: None,
            values_key: None,
            citation: None,
            repaired_in_copy: false,
            related: Vec::new(),
            excerpt: None,
            accepted: None,
            gap: None,
            is_hint: false,
            is_failure: false,
            assumed: Vec::new(),
        }
    }

    /// The finding for what may be a Redis and has no result.
    pub(crate) fn not_tested(subject: String, text: String, place: Option<Place>) -> Self {
        Self { severity: Severity::Untested, ..Self::warning("not-tested", subject, text, place) }
    }

    /// Whether the same rule found both in the same object. A run and `check` may name different
    /// lines for one cause.
    pub(crate) fn has_cause_of(&self, other: &Self) -> bool {
        (&self.id, &self.subject) == (&other.id, &other.subject)
    }

    /// Whether it is the cause, seen at another event, of the symptom that ends the evidence of
    /// `unknown`. Times and pods may differ.
    fn explains(&self, unknown: &Self) -> bool {
        let shape = |line: &String| line.replace(char::is_numeric, "");
        let symptom = unknown.evidence.last().map(shape);
        self.id != CAUSE_UNKNOWN
            && self.basis == Basis::Observed
            && self.evidence.iter().any(|line| Some(shape(line)) == symptom)
    }

    pub(super) fn merge(&mut self, mut other: Self) {
        // Severity, basis and text stay together: an observed warning does not prove a predicted
        // error.
        if (other.severity, !other.is_hint, other.basis)
            > (self.severity, !self.is_hint, self.basis)
        {
            std::mem::swap(self, &mut other);
        }
        self.events.extend(other.events);
        self.events.sort_unstable();
        self.events.dedup();
    }

    /// `error[sentinel-quorum-unreachable]`.
    pub(crate) fn label(&self) -> String {
        let severity = match self.severity {
            _ if self.is_hint => "hint",
            Severity::Warning => "warning",
            Severity::Untested if self.id == "not-tested" => return "not tested".into(),
            Severity::Untested => "not tested",
            Severity::Error => "error",
        };
        format!("{severity}[{}]", self.id)
    }

    /// Points at the line of a chart's values, if one is known.
    pub(crate) fn move_to(&mut self, place: Option<Place>) {
        if let Some(place) = place {
            self.related.extend(self.place.replace(place));
        }
    }

    /// The files by which `accept` can name it. `path` counts if it has no line.
    pub(crate) fn files<'f>(
        &'f self,
        path: &'f std::path::Path,
    ) -> impl Iterator<Item = &'f std::path::Path> {
        let own = self.place.as_ref().map_or(path, |place| place.file.as_path());
        [own].into_iter().chain(self.related.iter().map(|place| place.file.as_path()))
    }

    /// The evidence and the fix, each with its name.
    pub(crate) fn notes(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let fix = self.fix.iter().map(|fix| ("fix", fix.text.as_str()));
        let caution = self.fix.iter().filter_map(|fix| Some(("caution", fix.general_caution()?)));
        self.evidence
            .iter()
            .map(|line| ("evidence", line.as_str()))
            .chain(fix)
            .chain(caution)
            .chain(
                self.fix.iter().flat_map(|fix| &fix.steps).map(|step| ("caution", step.as_str())),
            )
            .chain(
                self.fix
                    .iter()
                    .filter_map(|fix| Some(("values", fix.values.as_deref()?.trim_end()))),
            )
            .chain(self.accepted.iter().map(|reason| ("accepted", reason.as_str())))
    }
}

impl Fix {
    /// For a change that is unsafe, unless its text or its steps say what to do about that.
    pub(crate) fn general_caution(&self) -> Option<&'static str> {
        let is_said = !self.steps.is_empty() || self.text.contains("Copy the data first");
        (!self.safe_for_existing_data && !is_said)
            .then_some("Rolling this out can lose existing data. Back it up first.")
    }
}

/// The whole finding as plain lines.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.label(), self.text)?;
        self.place.iter().try_for_each(|place| write!(f, " ({place})"))?;
        self.citation.iter().try_for_each(|citation| write!(f, "\ndocument: {citation}"))?;
        self.notes().try_for_each(|(name, text)| write!(f, "\n{name}: {text}"))
    }
}

impl Survival {
    /// An observed finding about this Redis and event.
    pub(crate) fn finding(&self, id: &str, severity: Severity, text: String) -> Finding {
        Finding {
            severity,
            events: vec![self.event],
            ..Finding::warning(id, self.redis.clone(), text, None)
        }
    }
}

impl ScenarioResult {
    /// Why it failed.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| finding.severity == Severity::Error && !finding.repaired_in_copy)
    }

    /// Its findings. Without any, its causes stand in. A failed event always has an error.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(survival) = &self.survival else { return self.findings.clone() };
        let failed = self.outcome.standing() == Standing::Violated;
        let severity = if failed { Severity::Error } else { Severity::Warning };
        let derived = |text: &str, place| Finding {
            place,
            ..survival.finding(SURVIVAL, severity, text.into())
        };
        let mut all = survival.details.findings.clone();
        if self.outcome.standing() == Standing::Broken {
            all.retain(|finding| finding.severity == Severity::Warning);
        } else if all.is_empty() && (failed || survival.loses() && !survival.details.may_lose_data)
        {
            all.extend(
                survival.causes.iter().map(|cause| derived(&cause.text, cause.place.clone())),
            );
        }
        if failed && all.iter().all(|finding| finding.severity != Severity::Error) {
            all.push(derived(step_and_message(&self.outcome).1, self.manifests.first().cloned()));
        }
        all
    }
}

impl Verdict {
    /// What is wrong with each Redis: one finding per cause, errors first.
    #[must_use]
    pub fn findings(&self) -> Vec<Reported> {
        self.findings_and_hints().into_iter().filter(|reported| !reported.finding.is_hint).collect()
    }

    /// What is true of most Redis, or does not matter for the use of these.
    pub(crate) fn hints(&self) -> Vec<Reported> {
        self.findings_and_hints().into_iter().filter(|reported| reported.finding.is_hint).collect()
    }

    /// Each finding as it was made, with the name of its system.
    pub(crate) fn findings_mut(&mut self) -> Vec<(&str, &mut Finding)> {
        let mut all: Vec<_> = self
            .other_findings
            .iter_mut()
            .map(|reported| (reported.system.as_str(), &mut reported.finding))
            .collect();
        for ScenarioResult { system, findings, survival, .. } in &mut self.scenarios {
            let (system, of_event) = (
                system.as_str(),
                survival.iter_mut().flat_map(|survival| &mut survival.details.findings),
            );
            all.extend(findings.iter_mut().chain(of_event).map(|finding| (system, finding)));
        }
        all
    }

    fn findings_and_hints(&self) -> Vec<Reported> {
        let mut all: Vec<Reported> = Vec::new();
        for (scenario, survival) in self.rows() {
            for finding in self.findings_of(scenario) {
                if let Some(known) =
                    all.iter_mut().find(|known| known.is(&scenario.system, &finding))
                {
                    known.finding.merge(finding);
                    continue;
                }
                let excerpt = finding
                    .place
                    .as_ref()
                    .and_then(|place| survival.details.excerpts.get(&place.to_string()))
                    .cloned();
                all.push(Reported {
                    finding,
                    system: scenario.system.clone(),
                    excerpt,
                    of_compose: survival.details.of_compose,
                    names: survival.details.compose_names.clone(),
                    scaled_services: survival.details.scaled_services.clone(),
                });
            }
        }
        for scenario in &self.scenarios {
            for finding in &scenario.findings {
                // The warnings about a guarantee have the same id and subject. A rule finds one
                // cause in many scenarios.
                let is_about_guarantee =
                    finding.id == scenario.guarantee || finding.subject == scenario.guarantee;
                let is_same = |known: &Reported| match finding.severity {
                    Severity::Warning if is_about_guarantee => {
                        let own = &known.finding;
                        known.system == scenario.system
                            && (&own.id, &own.text, &own.place)
                                == (&finding.id, &finding.text, &finding.place)
                    }
                    _ => known.is(&scenario.system, finding),
                };
                match all.iter_mut().find(|known| is_same(known)) {
                    Some(known) => known.finding.merge(finding.clone()),
                    None => all.push(Reported::new(
                        finding.clone(),
                        &scenario.system,
                        finding.excerpt.clone(),
                    )),
                }
            }
        }
        for other in &self.other_findings {
            all.retain(|known| {
                !(known.is(&other.system, &other.finding)
                    && known.finding.severity < other.finding.severity)
            });
            all.push(other.clone());
        }
        all.sort_by_key(|reported| Reverse(reported.finding.severity));
        all
    }

    /// Makes warnings of the findings that `reason` accepts by their id. An event with no other
    /// fault passes.
    pub(crate) fn accept(&mut self, reason: impl Fn(&str) -> Option<String>) {
        for scenario in self
            .scenarios
            .iter_mut()
            .filter(|scenario| scenario.outcome.standing() != Standing::Broken)
        {
            let Some(findings) =
                scenario.survival.as_mut().map(|survival| &mut survival.details.findings)
            else {
                continue;
            };
            for finding in findings.iter_mut() {
                finding.accepted = reason(&finding.id);
                finding.severity =
                    if finding.accepted.is_some() { Severity::Warning } else { finding.severity };
            }
            if findings.iter().any(|finding| finding.accepted.is_some())
                && findings.iter().all(|finding| finding.severity == Severity::Warning)
            {
                scenario.outcome = Outcome::Passed;
            }
        }
    }

    /// The findings of a scenario, and `not-tested` if it was skipped or nothing could be tried on
    /// its Redis.
    pub(crate) fn findings_of(&self, scenario: &ScenarioResult) -> Vec<Finding> {
        let mut all = scenario.findings();
        let Some(survival) = scenario.survival.as_ref().filter(|_| !self.interrupted) else {
            return all;
        };
        let mut events = self
            .events()
            .filter(|(other, its)| other.system == scenario.system && its.redis == survival.redis);
        for unknown in
            all.iter_mut().filter(|finding| finding.id == CAUSE_UNKNOWN && survival.lost == 0)
        {
            let mut others = events.clone().flat_map(|(_, its)| &its.details.findings);
            if let Some(known) = others.find(|known| known.explains(unknown)) {
                *unknown = Finding {
                    severity: unknown.severity,
                    is_hint: unknown.is_hint,
                    events: unknown.events.clone(),
                    ..known.clone()
                };
            }
        }
        // An event that has run replaces what was predicted for it.
        let has_run = |event| {
            event != survival.event
                && events.clone().any(|(_, its)| its.event == event && its.fate != Fate::NotTried)
        };
        all.retain(|finding| !matches!(finding.events[..], [event] if event.is_on_request() && finding.basis == Basis::Predicted && has_run(event)));
        let untested = matches!(scenario.outcome, Outcome::Skipped { .. })
            || !survival.details.only_workers
                && events.all(|(other, its)| {
                    its.fate == Fate::NotTried && other.outcome.standing() < Standing::Broken
                });
        if untested
            && all
                .iter()
                .all(|finding| finding.severity == Severity::Warning && finding.accepted.is_none())
        {
            let reason =
                survival.reason.as_deref().unwrap_or(step_and_message(&scenario.outcome).1);
            let with = if survival.details.only_workers { " with its applications" } else { "" };
            let text = format!("{} was not tested{with}: {reason}", survival.name());
            let text = if survival.details.of_compose {
                in_compose_words(&survival.details.compose_names.restore(&text))
            } else {
                text
            };
            all.push(Finding {
                place: scenario.manifests.first().cloned(),
                ..survival.finding("not-tested", Severity::Untested, text)
            });
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::survival::Event;

    #[rstest::rstest]
    #[case("after 31 s: redis-2 is not in sync", &["replica-cannot-log-in"])]
    #[case("after 31 s: redis-2 is not ready", &["replica-cannot-log-in", CAUSE_UNKNOWN])]
    fn a_cause_that_one_event_shows_explains_the_same_symptom_at_another(
        #[case] symptom: &str,
        #[case] ids: &[&str],
    ) {
        let seen = |event, id, line: &str| {
            let mut survival =
                Survival::sample(event, Fate::Keeps, None).with(id, Severity::Error, "why");
            survival.details.findings[0].evidence.push(line.into());
            survival
        };
        let known = seen(Event::PodDeleted, ids[0], "after 9 s: redis-1 is not in sync");
        let findings =
            Verdict::of_events([known, seen(Event::NodeLost, CAUSE_UNKNOWN, symptom)]).findings();
        assert_eq!(
            findings.iter().map(|reported| reported.finding.id.as_str()).collect::<Vec<_>>(),
            ids
        );
    }

    #[test]
    fn a_cause_that_several_guarantees_saw_is_reported_once() {
        let saw = |id, severity, text: &str| ScenarioResult {
            findings: vec![Finding {
                severity,
                ..Finding::warning("replica-cannot-log-in", "redis".into(), text.into(), None)
            }],
            ..ScenarioResult::sample(id, Outcome::Passed)
        };
        let scenarios = vec![
            saw("A-1", Severity::Warning, "redis-1"),
            saw("A-2", Severity::Error, "redis-0"),
            saw("A-3", Severity::Warning, "redis-2"),
        ];
        let findings = Verdict { scenarios, ..Verdict::default() }.findings();
        assert_eq!(
            findings.iter().map(|reported| reported.finding.text.as_str()).collect::<Vec<_>>(),
            ["redis-0"]
        );
    }

    #[test]
    fn a_cause_is_reported_once_with_its_worst_severity() {
        let lost = |event| Survival::sample(event, Fate::Loses, None);
        let verdict = Verdict::of_events([
            lost(Event::NodeLost).with("a", Severity::Warning, "other").with(
                "b",
                Severity::Warning,
                "mild",
            ),
            lost(Event::PodDeleted).with("b", Severity::Error, "bad"),
        ]);
        let findings = verdict.findings();
        assert_eq!(
            findings.iter().map(|reported| reported.finding.text.as_str()).collect::<Vec<_>>(),
            ["bad", "other"]
        );
        assert_eq!(findings[0].finding.events, [Event::PodDeleted, Event::NodeLost]);
        assert_eq!(verdict.survivals()[0].results[&Event::NodeLost].findings, [0, 1]);
    }
}
