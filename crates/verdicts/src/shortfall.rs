//! Decides what a run must have tested to pass: the rule behind exit code 0.
//!
//! A *shortfall* is the reason why a scenario has no verdict, or one for only a part. `verify`,
//! `gate`, JUnit and `cargo test` all ask this module which shortfalls count.

use super::{
    Guarantee, Outcome, ScenarioResult, Verdict, finding::GuaranteeGap, survival::Survival,
};
use redis_conformance_base::capability::Capability;

/// Why a scenario has no verdict, or one for only a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortfall {
    /// The chosen target cannot do it, as kind cannot cut the power.
    TargetLimit,
    /// The team can supply what is missing: an image, a tool, a Secret or a uid range.
    Suppliable,
    /// The scenario was skipped, or it passed without checking all that it covers.
    Unchecked,
}

impl Shortfall {
    fn from_missing(capability: &Capability) -> Self {
        match capability {
            Capability::Program(_) | Capability::RunAsUser => Self::Suppliable,
            Capability::MemoryLimit
            | Capability::PowerLoss
            | Capability::NodeFaults
            | Capability::Nodes(_)
            | Capability::NetworkPolicies
            | Capability::DisruptionBudgets
            | Capability::Partition
            | Capability::VolumeExpansion
            | Capability::StorageClasses
            | Capability::SharedStorage
            | Capability::RootOwnedVolumes
            | Capability::Shell
            | Capability::Field(_) => Self::TargetLimit,
        }
    }
}

impl ScenarioResult {
    /// Returns `None` if the scenario passed in full, failed or is broken.
    #[must_use]
    pub fn shortfall(&self) -> Option<Shortfall> {
        let lacks_input = self.cause.as_ref().is_some_and(|cause| cause.absent);
        match &self.outcome {
            Outcome::Unsupported { .. } if lacks_input => Some(Shortfall::Suppliable),
            Outcome::Unsupported { capability, .. } => Some(Shortfall::from_missing(capability)),
            Outcome::Skipped { .. } => Some(Shortfall::Unchecked),
            Outcome::Passed if self.gap == Some(GuaranteeGap::InPart) => Some(Shortfall::Unchecked),
            Outcome::Passed | Outcome::Failed { .. } | Outcome::Broken { .. } => None,
        }
    }
}

impl<'v> Guarantee<'v> {
    /// Returns the scenarios that keep this guarantee from passing, because they were not tested.
    ///
    /// Only a limit of the target is excused, and only if another scenario holds that is more than
    /// a side check. An event is no promise of the team, so its scenarios are never listed.
    #[must_use]
    pub fn untested_scenarios(&self) -> Vec<&'v ScenarioResult> {
        let has_pass = self.scenarios.iter().any(|scenario| scenario.outcome == Outcome::Passed);
        let has_only_side_checks = self
            .scenarios
            .iter()
            .any(|scenario| scenario.gap == Some(GuaranteeGap::OnlySideChecks));
        let another_holds = has_pass && !has_only_side_checks;

        let mut untested = Vec::new();
        for &scenario in &self.scenarios {
            let counts = match scenario.shortfall() {
                Some(Shortfall::TargetLimit) => !another_holds && !scenario.has_main_test,
                Some(Shortfall::Suppliable | Shortfall::Unchecked) => true,
                None => false,
            };
            if counts && scenario.survival.is_none() {
                untested.push(scenario);
            }
        }
        untested
    }
}

impl Verdict {
    /// Returns [`Guarantee::untested_scenarios`] of all guarantees.
    #[must_use]
    pub fn untested_scenarios(&self) -> Vec<&ScenarioResult> {
        self.guarantees().iter().flat_map(Guarantee::untested_scenarios).collect()
    }

    /// Returns the events that did not run for lack of something that the team can supply.
    pub(super) fn events_without_input(&self) -> impl Iterator<Item = &Survival> {
        self.event_and_worker_results()
            .filter(|(scenario, _)| scenario.shortfall() == Some(Shortfall::Suppliable))
            .map(|(_, survival)| survival)
    }
}
