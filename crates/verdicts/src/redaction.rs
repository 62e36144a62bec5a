//! Takes secrets out of results before any report sees them, and adds the source lines that reports
//! quote.

use super::{ScenarioResult, excerpt::Excerpts, finding::Finding};
use redis_conformance_base::redact::Redactor;

/// Redacts every text of a scenario's result that a report can show, and adds the source lines of
/// its findings.
pub fn redact(redactor: &Redactor, result: &mut ScenarioResult) {
    let mut excerpts = Excerpts::default();
    for finding in &mut result.findings {
        add_excerpt(redactor, &mut excerpts, finding);
    }

    let findings = result.findings();
    if let Some(survival) = &mut result.survival {
        survival.details.excerpts = findings
            .iter()
            .filter_map(|finding| finding.place.as_ref())
            .filter_map(|place| Some((place.to_string(), excerpts.read(place, redactor)?)))
            .collect();
    }

    redact_each(redactor, result.texts_mut());
}

/// Adds the source line to a finding, and redacts both.
pub fn redact_finding(redactor: &Redactor, excerpts: &mut Excerpts, finding: &mut Finding) {
    add_excerpt(redactor, excerpts, finding);
    redact_texts(redactor, finding);
}

pub fn redact_texts(redactor: &Redactor, finding: &mut Finding) {
    redact_each(redactor, finding.texts_mut());
}

fn add_excerpt(redactor: &Redactor, excerpts: &mut Excerpts, finding: &mut Finding) {
    finding.excerpt = finding.place.as_ref().and_then(|place| excerpts.read(place, redactor));
}

fn redact_each(redactor: &Redactor, texts: Vec<&mut String>) {
    for text in texts {
        *text = redactor.message(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_retries_qualifiers_and_rollbacks_are_redacted() {
        use crate::{
            Verdict,
            finding::{Fix, Severity},
            survival::{Event, Fate, Rollback, Survival},
        };
        use redis_conformance_base::assumption::{Assumption, AssumptionKind};
        let secret = "hunter22";
        let mut survival =
            Survival::sample(Event::Failover, Fate::Loses, None).with("a", Severity::Error, secret);
        survival.details.rollback = Some(Rollback { lost: 0, failure: Some(secret.into()) });
        survival.details.stalled = Some(secret.into());
        survival.details.findings[0].evidence.push(secret.into());
        survival.details.findings[0].fix =
            Some(Fix { steps: vec![secret.into()], ..Fix::advice(secret.into(), true) });
        let mut result = ScenarioResult {
            retried: Some(secret.into()),
            qualifiers: vec![Assumption::harmless(AssumptionKind::Added, secret, secret)],
            ..Verdict::of_events([survival]).scenarios.remove(0)
        };
        let redactor = Redactor::default();
        redactor.secret(secret.as_bytes());
        redact(&redactor, &mut result);
        assert!(!format!("{result:?}").contains(secret), "{result:?}");
    }

    #[test]
    fn a_value_to_correct_reaches_no_message_and_no_cache() {
        use crate::finding::{Correction, Fix};
        let setting = Correction::Setting { name: "requirepass".into(), value: "hunter22".into() };
        let fix = Fix { corrections: vec![setting], ..Fix::advice("Set it.".into(), true) };
        assert!(!serde_json::json!(fix).to_string().contains("hunter22"));
    }
}
