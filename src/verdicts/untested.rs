//! Gives each Redis that cannot run its rows in the report.

use super::{
    Outcome, ScenarioResult, Verdict,
    survival::{Details, Fate, Survival},
};
use crate::{manifest::Untested, survival::events::Needs};
use std::collections::BTreeMap;

impl Verdict {
    /// Adds a row that was not tried for each event of the system. Rows that only say that it has
    /// no Redis go.
    pub(crate) fn add_untested(&mut self, system: &str, untested: &[Untested]) {
        let events = self.events().filter(|(scenario, _)| scenario.system == system);
        let mut samples: BTreeMap<_, _> = events
            .map(|(scenario, survival)| (survival.event, (scenario.clone(), survival.clone())))
            .collect();
        if samples.keys().any(|event| event.spec().needs == Needs::Any) {
            samples.retain(|event, _| event.spec().needs == Needs::Any);
        }
        for Untested { subject, place, reason, .. } in untested {
            if samples.is_empty() {
                self.remarks.push(format!("{place}: {subject} was not tested: {reason}"));
            }
            let is_without_redis = |scenario: &ScenarioResult| {
                scenario.survival.as_ref().is_some_and(|survival| survival.redis.is_empty())
            };
            self.scenarios.retain(|scenario| {
                scenario.system != system
                    || !is_without_redis(scenario)
                    || !matches!(scenario.outcome, Outcome::Skipped { .. })
            });
            self.scenarios.extend(samples.values().map(|(scenario, survival)| ScenarioResult {
                scenario: format!("{} — {subject}", survival.event.words()),
                outcome: Outcome::Skipped { reason: reason.clone() },
                manifests: vec![place.clone()],
                survival: Some(Box::new(Survival {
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
                })),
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
            }));
        }
    }
}
