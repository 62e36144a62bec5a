//! Takes secrets out of results before any report sees them, and adds the source lines that reports
//! quote.

use super::{Outcome, Qualifier, ScenarioResult, excerpt::Excerpts, finding::Finding};
use redis_conformance_base::{capability::Capability, redact::Redactor};

/// Redacts every text of a scenario's result that a report can show.
pub fn redact(redactor: &Redactor, result: &mut ScenarioResult) {
    let redacted = |text: &str| redactor.text(text);
    match &mut result.outcome {
        Outcome::Passed => {}
        Outcome::Failed { step, message } | Outcome::Broken { step, message } => {
            *step = redacted(step);
            *message = redacted(message);
        }
        // The exit code compares the image with the subjects of assumptions, which are redacted.
        Outcome::Unsupported { capability: Capability::Program(image), reason } => {
            *image = redacted(image);
            *reason = redacted(reason);
        }
        Outcome::Unsupported { reason, .. } | Outcome::Skipped { reason } => {
            *reason = redacted(reason);
        }
    }

    let mut excerpts = Excerpts::default();
    for finding in &mut result.findings {
        redact_finding(redactor, &mut excerpts, finding);
    }
    if let Some(cause) = &mut result.cause {
        cause.text = redacted(&cause.text);
        redact_each(redactor, &mut cause.last_words);
    }
    redact_each(redactor, result.notes.iter_mut().map(|note| &mut note.text));
    redact_each(redactor, &mut result.retried);
    redact_each(redactor, &mut result.stated_title);

    // An assumption is a way in which the run differed from production.
    for assumption in &mut result.assumed {
        assumption.subject = redacted(&assumption.subject);
        assumption.text = redacted(&assumption.text);
    }
    for qualifier in &mut result.qualifiers {
        if let Qualifier::NotAsked { member: subject, reason }
        | Qualifier::Assumed { phrase: subject, reason } = qualifier
        {
            *subject = redacted(subject);
            *reason = redacted(reason);
        }
    }

    redact_survival(redactor, &mut excerpts, result);

    redact_each(redactor, result.steps.iter_mut().map(|step| &mut step.text));
    redact_each(redactor, result.step_lines.iter_mut().map(|line| &mut line.text));
    for check in &mut result.checks {
        check.saw = redacted(&check.saw);
    }
    for event in result.history.iter_mut().flat_map(|history| &mut history.events) {
        event.what = redacted(&event.what);
    }
}

/// Adds the source line to a finding, and redacts both.
pub fn redact_finding(redactor: &Redactor, excerpts: &mut Excerpts, finding: &mut Finding) {
    finding.excerpt = finding.place.as_ref().and_then(|place| excerpts.read(place, redactor));
    redact_texts(redactor, finding);
}

/// Adds the source lines of the findings to a scenario's survival result, and redacts that result.
/// A survival result says what a built-in disruption did to Redis and its data.
fn redact_survival(redactor: &Redactor, excerpts: &mut Excerpts, result: &mut ScenarioResult) {
    let places: Vec<_> =
        result.findings().into_iter().filter_map(|finding| finding.place).collect();
    let Some(survival) = &mut result.survival else { return };
    let details = &mut survival.details;
    details.excerpts = places
        .iter()
        .filter_map(|place| Some((place.to_string(), excerpts.read(place, redactor)?)))
        .collect();

    redact_each(redactor, survival.causes.iter_mut().map(|cause| &mut cause.text));
    for finding in &mut details.findings {
        redact_texts(redactor, finding);
    }
    redact_each(redactor, &mut survival.reason);
    redact_each(redactor, &mut details.stalled);
    redact_each(redactor, &mut details.clients);
    redact_each(redactor, details.purpose.iter_mut().map(|purpose| &mut purpose.evidence));
    let worker_reasons =
        details.workers.iter_mut().filter_map(|worker| worker.listens.reason_mut());
    redact_each(redactor, worker_reasons);
}

/// Redacts the texts of a finding. If one of this program's own checks made the finding, its title
/// is left as it is. If a failed step made it, the title is redacted too.
pub fn redact_texts(redactor: &Redactor, finding: &mut Finding) {
    let is_from_built_in_check = finding.is_from_rule();
    redact_each(redactor, finding.evidence.iter_mut());
    finding.edit_text(|text| redactor.text(text));
    if !is_from_built_in_check {
        redact_each(redactor, finding.title.as_mut());
    }
    if let Some(fix) = &mut finding.fix {
        fix.text = redactor.text(&fix.text);
    }
}

fn redact_each<'t>(redactor: &Redactor, texts: impl IntoIterator<Item = &'t mut String>) {
    for text in texts {
        *text = redactor.text(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_and_retries_are_redacted() {
        use crate::{
            Verdict,
            finding::{Fix, Severity},
            survival::{Event, Fate, Survival},
        };
        let secret = "hunter22";
        let mut survival =
            Survival::sample(Event::Failover, Fate::Loses, None).with("a", Severity::Error, secret);
        survival.details.stalled = Some(secret.into());
        survival.details.findings[0].evidence.push(secret.into());
        survival.details.findings[0].fix = Some(Fix::advice(secret.into(), true));
        let mut result = ScenarioResult {
            retried: Some(secret.into()),
            ..Verdict::of_events([survival]).scenarios.remove(0)
        };
        let redactor = Redactor::default();
        redactor.secret(secret.as_bytes());
        redact(&redactor, &mut result);
        assert!(!format!("{result:?}").contains(secret), "{result:?}");
    }
}
