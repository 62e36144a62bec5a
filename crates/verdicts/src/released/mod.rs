//! Keeps the released shapes of a scenario's result and of the types that hold one.
//!
//! A new field in a public struct would break the code of users who build or destructure it. So the
//! structs here never change. The program itself uses the types of the same names in the
//! crate's root, which this file imports as `engine`. Each method here converts to the engine's type and lets
//! that do the work.

pub mod change;
pub mod survival;

use super::{
    Cause, Counts, Ending, History, Outcome, Reported, Standing, StepResult, finding, redaction,
    survival::{Survival, Survivals},
};
use crate as engine;
use redis_conformance_base::redact::{Redactable, Redactor};
use redis_conformance_manifest::Place;
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, time::Duration};

/// Defines the released `ScenarioResult` with these fields, and its conversions from and to the
/// engine's type.
macro_rules! scenario_result {
    ($($field:ident: $type:ty,)+) => {
        /// One finished scenario.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        #[serde(from = "engine::ScenarioResult", into = "engine::ScenarioResult")]
        #[expect(missing_docs, reason = "the engine's type describes the fields")]
        pub struct ScenarioResult {
            $(pub $field: $type,)+
            pub notes: Vec<String>,
        }

        impl From<engine::ScenarioResult> for ScenarioResult {
            fn from(result: engine::ScenarioResult) -> Self {
                // The released type has no field `gap` (why the guarantee was not fully tested).
                // `into_stored` turns the gap into a finding, and `from_stored` turns it back.
                let stored = result.into_stored();
                let notes = stored.notes.into_iter().map(String::from).collect();
                Self { $($field: stored.$field,)+ notes }
            }
        }

        impl From<ScenarioResult> for engine::ScenarioResult {
            fn from(result: ScenarioResult) -> Self {
                Self::from_stored(Self {
                    $($field: result.$field,)+
                    notes: result.notes.into_iter().map(Into::into).collect(),
                    // The released type lacks these fields.
                    gap: None,
                    qualifiers: Vec::new(),
                    assumed: Vec::new(),
                    last_step: None,
                    step_lines: Vec::new(),
                    checks: Vec::new(),
                    stated_title: None,
                })
            }
        }
    };
}

scenario_result! {
    system: String,
    feature: String,
    guarantee: String,
    promise: String,
    scenario: String,
    place: Place,
    repetition: usize,
    outcome: Outcome,
    cause: Option<Cause>,
    steps: Vec<StepResult>,
    findings: Vec<finding::Finding>,
    manifests: Vec<Place>,
    fixtures: Vec<String>,
    started: Duration,
    took: Duration,
    evidence: Option<PathBuf>,
    history: Option<Box<History>>,
    survival: Option<Box<Survival>>,
    retried: Option<String>,
}

impl ScenarioResult {
    /// Converts it to the type that the program uses.
    pub fn engine(&self) -> engine::ScenarioResult {
        self.clone().into()
    }

    /// Whether the scenario was skipped because the manifests lack the thing that it tests.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        self.engine().is_absent()
    }
}

impl Redactable for ScenarioResult {
    fn redact_with(&mut self, redactor: &Redactor) {
        let mut redacted = self.engine();
        redaction::redact(redactor, &mut redacted);
        *self = redacted.into();
    }
}

/// One guarantee with all its scenarios.
#[derive(Clone, Debug, Serialize)]
#[expect(missing_docs, reason = "the engine's type describes the fields")]
pub struct Guarantee<'a> {
    pub system: &'a str,
    pub feature: &'a str,
    pub id: String,
    pub promise: &'a str,
    pub standing: Standing,
    pub scenarios: Vec<&'a ScenarioResult>,
}

impl Guarantee<'_> {
    /// Whether every untested part of the guarantee is about something that the manifests lack.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        let scenarios: Vec<_> = self.scenarios.iter().map(|scenario| scenario.engine()).collect();
        let Self { system, feature, promise, standing, .. } = *self;
        engine::Guarantee {
            system,
            feature,
            id: self.id.clone(),
            promise,
            standing,
            scenarios: scenarios.iter().collect(),
        }
        .is_absent()
    }
}

/// The results of a whole run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "engine::Verdict")]
#[expect(missing_docs, reason = "the engine's type describes the fields")]
pub struct Verdict {
    pub scenarios: Vec<ScenarioResult>,
    pub remarks: Vec<String>,
    pub interrupted: bool,
}

impl From<engine::Verdict> for Verdict {
    fn from(engine::Verdict { scenarios, remarks, interrupted, .. }: engine::Verdict) -> Self {
        let remarks = remarks.into_iter().map(|remark| remark.text).collect();
        Self { scenarios: scenarios.into_iter().map(Into::into).collect(), remarks, interrupted }
    }
}

impl From<Verdict> for engine::Verdict {
    fn from(Verdict { scenarios, remarks, interrupted }: Verdict) -> Self {
        Self {
            scenarios: scenarios.into_iter().map(Into::into).collect(),
            remarks: remarks.into_iter().map(Into::into).collect(),
            interrupted,
            ..Self::default()
        }
    }
}

impl Verdict {
    fn engine(&self) -> engine::Verdict {
        self.clone().into()
    }

    /// The guarantees in the order in which they first appear, each with all its scenarios.
    #[must_use]
    pub fn guarantees(&self) -> Vec<Guarantee<'_>> {
        self.engine()
            .guarantees()
            .into_iter()
            .filter_map(|guarantee| self.released_guarantee(guarantee))
            .collect()
    }

    /// Rebuilds a guarantee of the engine so that it borrows from this verdict's scenarios.
    fn released_guarantee(&self, guarantee: engine::Guarantee<'_>) -> Option<Guarantee<'_>> {
        let scenarios: Vec<_> = self
            .scenarios
            .iter()
            .filter(|result| guarantee.is_about(&result.system, &result.feature, &result.guarantee))
            .collect();
        let ScenarioResult { system, feature, promise, .. } = *scenarios.first()?;
        Some(Guarantee {
            system,
            feature,
            id: guarantee.id,
            promise,
            standing: guarantee.standing,
            scenarios,
        })
    }

    /// Counts the guarantees by their standing.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.engine().counts()
    }

    /// Returns the findings for each Redis: one finding per cause, errors first.
    #[must_use]
    pub fn findings(&self) -> Vec<Reported> {
        self.engine().findings()
    }

    /// Each Redis whose survival was tried, in the order of the run.
    #[must_use]
    pub fn survivals(&self) -> Vec<Survivals<'_>> {
        self.engine().survivals_in(
            self.scenarios.iter().map(|scenario| (&scenario.system, scenario.survival.as_deref())),
        )
    }

    /// Returns the largest number of other scenarios that ran while one scenario measured an
    /// outage.
    #[must_use]
    pub fn beside_outages(&self) -> usize {
        self.engine().beside_outages()
    }

    /// The exit code; with `strict`, what is not proven here counts as undecided.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        self.engine().exit(strict)
    }

    /// Like [`Self::exit`], but each Redis must also survive the `required` events. The run fails
    /// if one of them loses writes or was not tried.
    #[must_use]
    pub fn exit_with(&self, strict: bool, required: &[survival::Event]) -> Ending {
        self.engine().exit_with_required(
            strict,
            &required.iter().map(|&event| event.into()).collect::<Vec<_>>(),
        )
    }
}
