//! Collects the findings (reported problems) of a whole run. Findings with the same cause are
//! merged, and errors come first.
//!
//! A scenario tests either a guarantee or an event.

use super::{
    Outcome, ScenarioResult, Standing, Verdict,
    finding::{Basis, Finding, Fix, FixKind, Severity},
    rule_ids::{CAUSE_UNKNOWN, CONNECTION_NOT_TESTED},
    step_and_message,
    survival::{Fate, Survival},
};
use redis_conformance_manifest::{Place, applications::AppConnection, compose::Wording};
use std::{cmp::Reverse, fmt};

/// The id of a loss or failure that no rule explains.
pub const SURVIVAL_RULE_ID: &str = "survival";

/// A finding with the manifests that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    /// The finding, merged over all events.
    pub finding: Finding,
    /// The manifests as the user named them.
    pub system: String,
    /// The line to edit, without secrets.
    pub excerpt: Option<String>,
    /// The names and terms of the manifests.
    pub wording: Wording,
}

impl Reported {
    pub fn new(finding: Finding, system: &str, excerpt: Option<String>) -> Self {
        Self { finding, system: system.into(), excerpt, wording: Wording::default() }
    }

    /// Returns the subject, by the name that the user has written.
    pub fn subject(&self) -> String {
        self.wording.with_written_names(&self.finding.subject)
    }

    /// Whether `other` has the same system, id, subject and location.
    pub(super) fn is_same_finding(&self, system: &str, other: &Finding) -> bool {
        let own = &self.finding;
        self.system == system
            && (&own.id, &own.subject, &own.place) == (&other.id, &other.subject, &other.place)
    }
}

impl Finding {
    /// Returns an observed warning without an event, evidence or fix.
    pub fn warning(id: &str, subject: String, text: String, place: Option<Place>) -> Self {
        Self {
            id: id.into(),
            is_of_guarantee: false,
            severity: Severity::Warning,
            basis: Basis::Observed,
            title: None,
            text,
            reason: None,
            assumes: None,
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
            blocks_guarantees: false,
            is_hint: false,
            is_failure: false,
            assumed: Vec::new(),
        }
    }

    /// Returns the finding for a Redis, or a possible Redis, that has no result.
    pub fn not_tested(subject: String, text: String, place: Option<Place>) -> Self {
        Self { severity: Severity::Untested, ..Self::warning("not-tested", subject, text, place) }
    }

    /// Returns the finding for a connection of an application that had to be tried, and was not.
    pub fn connection_not_tested(connection: &AppConnection, reason: &str) -> Self {
        let subject = connection.workload.to_string();
        let place = Some(connection.place.clone());
        let text = connection.describe_untested(reason);
        Self { id: CONNECTION_NOT_TESTED.into(), ..Self::not_tested(subject, text, place) }
    }

    /// Edits the text, and in the same way the fields that repeat a part of it.
    pub fn edit_text(&mut self, edit: impl Fn(&str) -> String) {
        let parts = self.reason.iter_mut().chain(&mut self.assumes);
        for text in parts.chain([&mut self.text]) {
            *text = edit(text);
        }
    }

    /// Whether the same rule found both findings in the same object. Their lines are not compared,
    /// because a run and the command `check` may name different lines for one cause.
    pub fn has_cause_of(&self, other: &Self) -> bool {
        (&self.id, &self.subject) == (&other.id, &other.subject)
    }

    /// Whether this finding, from another event, explains `unexplained`, whose cause is unknown.
    ///
    /// The last line of the evidence of `unexplained`, such as an error in the log, is its symptom.
    /// This finding explains it if it was observed with the same line. Digits are ignored, because
    /// times and pods may differ.
    fn explains(&self, unexplained: &Self) -> bool {
        let without_digits = |line: &String| line.replace(char::is_numeric, "");
        let symptom = unexplained.evidence.last().map(without_digits);
        self.id != CAUSE_UNKNOWN
            && self.basis == Basis::Observed
            && self.evidence.iter().any(|line| Some(without_digits(line)) == symptom)
    }

    /// Keeps the more serious of two findings, with the events of both.
    pub(super) fn merge(&mut self, mut other: Self) {
        // One finding is kept as a whole, and no fields are mixed: an observed warning does not
        // prove a predicted error.
        let seriousness = |finding: &Self| (finding.severity, !finding.is_hint, finding.basis);
        if seriousness(&other) > seriousness(self) {
            std::mem::swap(self, &mut other);
        }
        self.events.extend(other.events);
        self.events.sort_unstable();
        self.events.dedup();
    }

    /// Returns the severity and the id, such as `error[sentinel-quorum-unreachable]`.
    pub fn label(&self) -> String {
        let severity = match self.severity {
            _ if self.is_hint => "hint",
            Severity::Warning => "warning",
            // `not tested[not-tested]` would say the same twice.
            Severity::Untested if self.id == "not-tested" => return "not tested".into(),
            Severity::Untested => "not tested",
            Severity::Error => "error",
        };
        format!("{severity}[{}]", self.id)
    }

    /// Moves the finding to the line of a chart's values, if one is given. Its old location is kept
    /// in `related`.
    pub fn move_to_values_line(&mut self, place: Option<Place>) {
        if let Some(place) = place {
            self.related.extend(self.place.replace(place));
        }
    }

    /// Returns the files by which an `accept` entry of the config file can name this finding.
    /// `path` takes the place of its own file if the finding has no line.
    pub fn files_for_accept<'f>(
        &'f self,
        path: &'f std::path::Path,
    ) -> impl Iterator<Item = &'f std::path::Path> {
        let own = self.place.as_ref().map_or(path, |place| place.file.as_path());
        [own].into_iter().chain(self.related.iter().map(|place| place.file.as_path()))
    }

    /// Returns the lines that a report shows below the finding, each with its label, such as
    /// `evidence` or `fix`.
    pub fn notes(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let mut notes: Vec<(&'static str, &str)> = Vec::new();
        for line in &self.evidence {
            notes.push(("evidence", line.as_str()));
        }

        if let Some(fix) = &self.fix {
            notes.push(("fix", fix.text.as_str()));
            if let Some(caution) = fix.general_caution() {
                notes.push(("caution", caution));
            }
            for step in &fix.steps {
                notes.push(("caution", step.as_str()));
            }
            if let Some(values) = &fix.values {
                notes.push(("values", values.trim_end()));
            }
        }

        if let Some(reason) = &self.accepted {
            notes.push(("accepted", reason.as_str()));
        }
        notes.into_iter()
    }
}

impl Fix {
    /// Returns a warning if the fix can lose data, unless its text or its steps already deal with
    /// that.
    pub fn general_caution(&self) -> Option<&'static str> {
        let has_own_caution = !self.steps.is_empty() || self.kind == Some(FixKind::MoveAfterCopy);
        if self.safe_for_existing_data || has_own_caution {
            return None;
        }
        Some("Rolling this out can lose existing data. Back it up first.")
    }
}

/// Writes the whole finding as plain lines.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.label(), self.text)?;
        if let Some(place) = &self.place {
            write!(f, " ({place})")?;
        }
        if let Some(citation) = &self.citation {
            write!(f, "\ndocument: {citation}")?;
        }
        for (name, text) in self.notes() {
            write!(f, "\n{name}: {text}")?;
        }
        Ok(())
    }
}

impl Survival {
    /// Returns an observed finding about this Redis and event.
    pub(crate) fn finding(&self, id: &str, severity: Severity, text: String) -> Finding {
        Finding {
            severity,
            events: vec![self.event],
            ..Finding::warning(id, self.redis.clone(), text, None)
        }
    }
}

impl ScenarioResult {
    /// Returns the findings that explain why the scenario failed.
    pub fn errors(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| finding.severity == Severity::Error && !finding.repaired_in_copy)
    }

    /// Returns the findings of the scenario. If the result of an event has no findings, they are
    /// derived from its causes. The findings of a failed event always include an error.
    pub fn findings(&self) -> Vec<Finding> {
        let Some(survival) = &self.survival else { return self.findings.clone() };
        let failed = self.outcome.standing() == Standing::Violated;
        let loses_needed_data = survival.fails_requirement() && !survival.details.may_lose_data;
        let severity = if failed { Severity::Error } else { Severity::Warning };

        let mut findings = survival.details.findings.clone();
        if self.outcome.standing() == Standing::Broken {
            // The test itself failed, so it proves no error.
            findings.retain(|finding| finding.severity == Severity::Warning);
        } else if findings.is_empty() && (failed || loses_needed_data) {
            for cause in &survival.causes {
                let finding = survival.finding(SURVIVAL_RULE_ID, severity, cause.text.clone());
                findings.push(Finding { place: cause.place.clone(), ..finding });
            }
        }

        if failed && findings.iter().all(|finding| finding.severity != Severity::Error) {
            let (_, message) = step_and_message(&self.outcome);
            let finding = survival.finding(SURVIVAL_RULE_ID, severity, message.into());
            findings.push(Finding { place: self.manifests.first().cloned(), ..finding });
        }
        findings
    }
}

impl Verdict {
    /// Returns the problems of each Redis: one finding per cause, errors first.
    #[must_use]
    pub fn findings(&self) -> Vec<Reported> {
        self.findings_and_hints().into_iter().filter(|reported| !reported.finding.is_hint).collect()
    }

    /// Returns the hints: findings that apply to most Redis deployments, or do not matter for the
    /// way these are used.
    pub fn hints(&self) -> Vec<Reported> {
        self.findings_and_hints().into_iter().filter(|reported| reported.finding.is_hint).collect()
    }

    /// Returns every finding before merging, with the name of its system.
    pub fn findings_mut(&mut self) -> Vec<(&str, &mut Finding)> {
        let mut pairs = Vec::new();
        for reported in &mut self.other_findings {
            pairs.push((reported.system.as_str(), &mut reported.finding));
        }

        for ScenarioResult { system, findings, survival, .. } in &mut self.scenarios {
            let system = system.as_str();
            for finding in findings {
                pairs.push((system, finding));
            }
            if let Some(survival) = survival {
                for finding in &mut survival.details.findings {
                    pairs.push((system, finding));
                }
            }
        }
        pairs
    }

    fn findings_and_hints(&self) -> Vec<Reported> {
        let mut merged: Vec<Reported> = Vec::new();
        for (scenario, survival) in self.event_and_worker_results() {
            for finding in self.revised_findings_of(scenario) {
                add_event_finding(&mut merged, finding, &scenario.system, survival);
            }
        }

        for scenario in &self.scenarios {
            for finding in &scenario.findings {
                add_scenario_finding(&mut merged, finding, scenario);
            }
        }

        // `other_findings` belong to no scenario, such as those that the manifests alone show. Each
        // is added, and it replaces an equal finding that is less severe.
        for other in &self.other_findings {
            merged.retain(|known| {
                let is_same = known.is_same_finding(&other.system, &other.finding);
                !is_same || known.finding.severity >= other.finding.severity
            });
            merged.push(other.clone());
        }

        merged.sort_by_key(|reported| Reverse(reported.finding.severity));
        merged
    }

    /// Turns the findings that the user accepts into warnings. `reason_for` looks up the user's
    /// reason for the id of a finding. An event that has only warnings left passes.
    pub fn accept(&mut self, reason_for: impl Fn(&str) -> Option<String>) {
        for scenario in &mut self.scenarios {
            if scenario.outcome.standing() == Standing::Broken {
                continue;
            }
            let Some(survival) = &mut scenario.survival else { continue };

            let findings = &mut survival.details.findings;
            for finding in findings.iter_mut() {
                finding.accepted = reason_for(&finding.id);
                if finding.accepted.is_some() {
                    finding.severity = Severity::Warning;
                }
            }

            if findings.iter().any(|finding| finding.accepted.is_some())
                && findings.iter().all(|finding| finding.severity == Severity::Warning)
            {
                scenario.outcome = Outcome::Passed;
            }
        }
    }

    /// Returns the findings of a scenario, revised with what the other events of its Redis have
    /// shown. Adds the finding `not-tested` if the scenario was skipped or no event could be tried
    /// on its Redis.
    pub fn revised_findings_of(&self, scenario: &ScenarioResult) -> Vec<Finding> {
        let mut findings = scenario.findings();
        if self.interrupted {
            return findings;
        }
        let Some(survival) = scenario.survival.as_deref() else { return findings };

        let events_of_redis: Vec<(&ScenarioResult, &Survival)> = self
            .event_results()
            .filter(|(other, other_survival)| {
                other.system == scenario.system && other_survival.redis == survival.redis
            })
            .collect();

        // Only an event that lost no writes takes its cause from another event.
        if survival.lost == 0 {
            explain_unknown_causes(&mut findings, &events_of_redis);
        }
        findings.retain(|finding| !is_superseded_prediction(finding, survival, &events_of_redis));

        let is_skipped = matches!(scenario.outcome, Outcome::Skipped { .. });
        let no_event_ran = events_of_redis.iter().all(|(other, other_survival)| {
            let has_failed =
                matches!(other.outcome.standing(), Standing::Broken | Standing::Violated);
            other_survival.fate == Fate::NotTried && !has_failed
        });
        // A scenario that tests only workers (applications of Redis) has its own result, whatever
        // became of the events.
        let is_untested = is_skipped || (no_event_ran && !survival.details.only_workers);
        // A more serious finding, even one that the user accepts, is reported in its place.
        let has_only_warnings = findings
            .iter()
            .all(|finding| finding.severity == Severity::Warning && finding.accepted.is_none());
        if is_untested && has_only_warnings {
            findings.push(not_tested_finding(scenario, survival));
        }
        findings
    }
}

/// Adds the finding of an event, or merges it into an equal one.
fn add_event_finding(
    merged: &mut Vec<Reported>,
    finding: Finding,
    system: &str,
    survival: &Survival,
) {
    if let Some(known) = merged.iter_mut().find(|known| known.is_same_finding(system, &finding)) {
        known.finding.merge(finding);
        return;
    }

    let details = &survival.details;
    let excerpt =
        finding.place.as_ref().and_then(|place| details.excerpts.get(&place.to_string())).cloned();
    merged.push(Reported {
        finding,
        system: system.to_owned(),
        excerpt,
        wording: details.wording.clone(),
    });
}

/// Adds the finding of a guarantee's scenario, or merges it into an equal one.
fn add_scenario_finding(merged: &mut Vec<Reported>, finding: &Finding, scenario: &ScenarioResult) {
    match merged.iter_mut().find(|known| is_duplicate(known, finding, scenario)) {
        Some(known) => known.finding.merge(finding.clone()),
        None => {
            merged.push(Reported::new(finding.clone(), &scenario.system, finding.excerpt.clone()));
        }
    }
}

/// Whether `known` already reports this finding of a scenario. A rule finds one cause in many
/// scenarios.
fn is_duplicate(known: &Reported, finding: &Finding, scenario: &ScenarioResult) -> bool {
    let is_about_guarantee =
        finding.id == scenario.guarantee || finding.subject == scenario.guarantee;
    if finding.severity == Severity::Warning && is_about_guarantee {
        // Two different warnings about one guarantee have the same id and subject, and would be
        // merged into one. So their texts are compared.
        let other = &known.finding;
        return known.system == scenario.system
            && (&other.id, &other.text, &other.place)
                == (&finding.id, &finding.text, &finding.place);
    }
    known.is_same_finding(&scenario.system, finding)
}

/// Replaces each finding without a known cause by the finding of one of `events` that explains it.
fn explain_unknown_causes(findings: &mut [Finding], events: &[(&ScenarioResult, &Survival)]) {
    for unexplained in findings.iter_mut().filter(|finding| finding.id == CAUSE_UNKNOWN) {
        let mut candidates = events.iter().flat_map(|(_, survival)| &survival.details.findings);
        if let Some(explanation) = candidates.find(|explanation| explanation.explains(unexplained))
        {
            *unexplained = Finding {
                severity: unexplained.severity,
                is_hint: unexplained.is_hint,
                events: unexplained.events.clone(),
                ..explanation.clone()
            };
        }
    }
}

/// Whether the finding only predicts the result of another event, and that event has really run.
///
/// Some events, such as those that drive Redis to a limit, run only if the user names them. Other
/// events may report what the manifests suggest about them. If such an event ran, its own result
/// replaces that prediction.
fn is_superseded_prediction(
    finding: &Finding,
    survival: &Survival,
    events: &[(&ScenarioResult, &Survival)],
) -> bool {
    let [event] = finding.events[..] else { return false };
    if finding.basis != Basis::Predicted || !event.is_opt_in() || event == survival.event {
        return false;
    }
    events.iter().any(|(_, other_survival)| {
        other_survival.event == event && other_survival.fate != Fate::NotTried
    })
}

fn not_tested_finding(scenario: &ScenarioResult, survival: &Survival) -> Finding {
    let (_, message) = step_and_message(&scenario.outcome);
    let reason = survival.reason.as_deref().unwrap_or(message);
    let scope = if survival.details.only_workers { " with its applications" } else { "" };
    let text = format!("{} was not tested{scope}: {reason}", survival.redis_name());
    let mut finding = survival.finding("not-tested", Severity::Untested, text);
    finding.place = scenario.manifests.first().cloned();
    finding.reason = Some(reason.to_owned());

    let wording = &survival.details.wording;
    if wording.of_compose {
        let title = format!("{} was not tested", survival.redis_name());
        finding.title = Some(wording.with_written_names(&title));
        finding.edit_text(|text| wording.with_written_names(text));
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survival::Event;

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
