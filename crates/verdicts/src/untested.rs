//! Adds "not tried" results to the report for each Redis that cannot run.
//!
//! The report has one *row*, a [`ScenarioResult`], for each Redis and each event.

use super::{
    Outcome, ScenarioResult, Verdict,
    survival::{Details, Fate, Survival},
};
use redis_conformance_manifest::Untested;
use redis_conformance_observation::events::EventNeeds;
use std::collections::BTreeMap;

impl Verdict {
    /// Adds a "not tried" row for each untested Redis and each event of the system. Removes the
    /// rows which only say that the system has no Redis.
    pub fn add_untested(&mut self, system: &str, untested: &[Untested]) {
        // One existing row of each event serves as the template for the new rows.
        let mut templates = BTreeMap::new();
        for (scenario, survival) in
            self.event_results().filter(|(scenario, _)| scenario.system == system)
        {
            templates.insert(survival.event, (scenario.clone(), survival.clone()));
        }
        // Prefer the events that apply to any deployment.
        if templates.keys().any(|event| event.spec().needs == EventNeeds::Any) {
            templates.retain(|event, _| event.spec().needs == EventNeeds::Any);
        }

        for redis in untested {
            if templates.is_empty() {
                let Untested { subject, place, reason, .. } = redis;
                self.remarks.push(format!("{place}: {subject} was not tested: {reason}").into());
            }

            self.scenarios.retain(|row| row.system != system || !is_skipped_without_redis(row));
            for (scenario, survival) in templates.values() {
                self.scenarios.push(not_tried_row(redis, scenario, survival));
            }
        }
    }
}

fn is_skipped_without_redis(scenario: &ScenarioResult) -> bool {
    matches!(scenario.outcome, Outcome::Skipped { .. })
        && scenario.survival.as_ref().is_some_and(|survival| survival.redis.is_empty())
}

/// Copies the row of an event for an untested Redis, without its measurements.
fn not_tried_row(
    redis: &Untested,
    scenario: &ScenarioResult,
    survival: &Survival,
) -> ScenarioResult {
    let Untested { subject, place, reason, .. } = redis;
    let not_tried = Survival {
        redis: subject.clone(),
        container: String::new(),
        fate: Fate::NotTried,
        reason: Some(reason.clone()),
        acknowledged: 0,
        lost: 0,
        down_ms: None,
        causes: Vec::new(),
        pods: BTreeMap::new(),
        details: Details::default(),
        ..survival.clone()
    };

    ScenarioResult {
        scenario: format!("{} — {subject}", survival.event.words()),
        outcome: Outcome::Skipped { reason: reason.clone() },
        manifests: vec![place.clone()],
        survival: Some(Box::new(not_tried)),
        cause: None,
        steps: Vec::new(),
        notes: Vec::new(),
        fixtures: Vec::new(),
        took: std::time::Duration::ZERO,
        evidence: None,
        history: None,
        retried: None,
        stated_title: None,
        ..scenario.clone()
    }
}
