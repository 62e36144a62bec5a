//! Groups the results of scenarios by guarantee. The worst scenario decides the guarantee's status.
//!
//! A *side check* is a scenario that does less than the main one, such as reading the manifests
//! instead of killing Redis.

use super::{Outcome, ScenarioResult, Verdict, finding::GuaranteeGap};
use serde::Serialize;
use std::collections::BTreeMap;

/// The status of a guarantee after a run, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// Every scenario held.
    Holds,
    /// A scenario tried the guarantee itself and none failed. But the target could not run another
    /// scenario, or a scenario could not check every part.
    HoldsInPart,
    /// The target could run none of its scenarios, or only side checks.
    NotProven,
    /// A scenario was skipped on purpose.
    Undecided,
    /// The test itself failed, so there is no result.
    Broken,
    /// A scenario failed.
    Violated,
}

/// One guarantee with its scenarios, in the order of the run.
#[derive(Clone, Debug)]
pub struct Guarantee<'a> {
    /// The system as the user named it.
    pub system: &'a str,
    /// The feature's name.
    pub feature: &'a str,
    /// The guarantee's id, such as `MCP-P5`.
    pub id: String,
    /// The guarantee in one sentence.
    pub promise: &'a str,
    /// The combined status of its scenarios.
    pub standing: Standing,
    /// Each scenario.
    pub scenarios: Vec<&'a ScenarioResult>,
}

/// The number of guarantees with each status, and the number of scenarios that ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The total number of guarantees.
    pub guarantees: usize,
    /// The guarantees that at least one scenario confirms and none contradicts.
    pub holds: usize,
    /// The guarantees among `holds` that were tested only in part.
    pub in_part: usize,
    /// The guarantees of which the target could run no scenario, or only side checks.
    pub not_proven: usize,
    /// The guarantees with a scenario that was skipped on purpose.
    pub undecided: usize,
    /// The guarantees without a result, because the test itself failed.
    pub broken: usize,
    /// The guarantees with a scenario that failed.
    pub violated: usize,
    /// The number of scenarios. Each repetition counts.
    pub scenarios: usize,
}

impl Guarantee<'_> {
    pub fn is_about(&self, system: &str, feature: &str, id: &str) -> bool {
        (self.system, self.feature, self.id.as_str()) == (system, feature, id)
    }

    /// Whether the guarantee holds, wholly or in part, and has a warning.
    pub fn holds_with_warning(&self) -> bool {
        self.standing <= Standing::HoldsInPart
            && self.scenarios.iter().any(|scenario| !scenario.findings.is_empty())
    }

    /// Whether the guarantee is undecided only because its skipped scenarios are about something
    /// that the manifests do not contain.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        let mut skipped = self
            .scenarios
            .iter()
            .filter(|scenario| matches!(scenario.outcome, Outcome::Skipped { .. }))
            .peekable();
        self.standing == Standing::Undecided
            && skipped.peek().is_some()
            && skipped.all(|scenario| scenario.is_absent())
    }
}

/// Returns a sort key by which `HA-2` comes before `HA-10`.
///
/// The id is split into runs of digits and of other characters, here `HA-` and `10`. Each entry of
/// the key has the value of one run, if that is a number, and then its bytes.
pub fn id_order(id: &str) -> Vec<(Option<u64>, Vec<u8>)> {
    let parts = id.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    parts.map(|part| (String::from_utf8_lossy(part).parse().ok(), part.to_vec())).collect()
}

/// Returns the ids of these guarantees in the order that all reports use.
pub fn sorted_ids<'g>(guarantees: &[&'g Guarantee<'_>]) -> Vec<&'g str> {
    let mut ids: Vec<&str> = guarantees.iter().map(|&guarantee| guarantee.id.as_str()).collect();
    ids.sort_by_cached_key(|id| id_order(id));
    ids
}

impl Counts {
    /// Returns the number of guarantees that are wholly or partly unproven.
    #[must_use]
    pub fn gaps(&self) -> usize {
        self.in_part + self.not_proven
    }
}

impl Outcome {
    /// Returns the status of a guarantee that has only this scenario.
    #[must_use]
    pub fn standing(&self) -> Standing {
        match self {
            Self::Passed => Standing::Holds,
            Self::Unsupported { .. } => Standing::NotProven,
            Self::Skipped { .. } => Standing::Undecided,
            Self::Broken { .. } => Standing::Broken,
            Self::Failed { .. } => Standing::Violated,
        }
    }
}

/// Returns the status of a guarantee with these scenarios.
fn combined_standing(scenarios: &[&ScenarioResult]) -> Standing {
    // The gap of a scenario says why it did not try its whole guarantee.
    let has_gap = |gap: GuaranteeGap| scenarios.iter().any(|scenario| scenario.gap == Some(gap));
    let any_passed = scenarios.iter().any(|scenario| scenario.outcome == Outcome::Passed);
    let worst = scenarios.iter().map(|scenario| scenario.outcome.standing()).max();

    match worst.unwrap_or(Standing::Undecided) {
        Standing::Holds if has_gap(GuaranteeGap::InPart) => Standing::HoldsInPart,
        // The target could not run one scenario, but another one passed. That counts only if the
        // passed one is more than a side check.
        Standing::NotProven if any_passed && !has_gap(GuaranteeGap::OnlySideChecks) => {
            Standing::HoldsInPart
        }
        standing => standing,
    }
}

impl Verdict {
    /// Returns the guarantees in the order in which they first appear, each with all its scenarios.
    #[must_use]
    pub fn guarantees(&self) -> Vec<Guarantee<'_>> {
        let mut groups: Vec<Vec<&ScenarioResult>> = Vec::new();
        let mut positions = BTreeMap::new();
        for result in &self.scenarios {
            let key = (&result.system, &result.feature, &result.guarantee);
            let position = *positions.entry(key).or_insert(groups.len());
            match groups.get_mut(position) {
                Some(group) => group.push(result),
                None => groups.push(vec![result]),
            }
        }

        let mut guarantees = Vec::new();
        for scenarios in groups {
            let first = scenarios[0];
            guarantees.push(Guarantee {
                system: &first.system,
                feature: &first.feature,
                id: first.guarantee.clone(),
                promise: &first.promise,
                standing: combined_standing(&scenarios),
                scenarios,
            });
        }
        guarantees
    }

    /// Counts the guarantees by status.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts { scenarios: self.scenarios.len(), ..Counts::default() };
        for guarantee in self.guarantees() {
            counts.guarantees += 1;
            match guarantee.standing {
                Standing::Holds => counts.holds += 1,
                Standing::HoldsInPart => {
                    counts.holds += 1;
                    counts.in_part += 1;
                }
                Standing::NotProven => counts.not_proven += 1,
                Standing::Undecided => counts.undecided += 1,
                Standing::Broken => counts.broken += 1,
                Standing::Violated => counts.violated += 1,
            }
        }
        counts
    }
}

// The tests of higher crates use this too.
impl ScenarioResult {
    /// A result for tests.
    pub fn sample(guarantee: &str, outcome: Outcome) -> Self {
        use std::time::Duration;
        Self {
            system: "shop".into(),
            feature: "Persistence".into(),
            guarantee: guarantee.into(),
            promise: "A promise".into(),
            scenario: "a scenario".into(),
            place: redis_conformance_manifest::Place::default(),
            is_generic: false,
            has_main_test: false,
            repetition: 1,
            outcome,
            cause: None,
            gap: None,
            qualifiers: Vec::new(),
            assumed: Vec::new(),
            steps: Vec::new(),
            last_step: None,
            step_lines: Vec::new(),
            mutant_changed_nothing: false,
            checks: Vec::new(),
            notes: Vec::new(),
            findings: Vec::new(),
            manifests: Vec::new(),
            fixtures: Vec::new(),
            started: Duration::ZERO,
            took: Duration::from_millis(120),
            evidence: None,
            history: None,
            survival: None,
            retried: None,
            stated_title: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_base::capability::Capability;

    #[test]
    fn the_worst_scenario_speaks_for_its_guarantee() {
        let unsupported =
            || Outcome::Unsupported { capability: Capability::PowerLoss, reason: String::new() };
        let failed = || Outcome::Failed { step: String::new(), message: String::new() };
        let verdict = Verdict {
            scenarios: vec![
                ScenarioResult::sample("A-1", Outcome::Passed),
                ScenarioResult::sample("A-2", unsupported()),
                ScenarioResult::sample("A-1", unsupported()),
                ScenarioResult::sample("A-3", Outcome::Passed),
                ScenarioResult::sample("A-3", failed()),
            ],
            ..Verdict::default()
        };
        let standings: Vec<(String, Standing)> =
            verdict.guarantees().into_iter().map(|known| (known.id, known.standing)).collect();
        let expected = [
            ("A-1", Standing::HoldsInPart),
            ("A-2", Standing::NotProven),
            ("A-3", Standing::Violated),
        ];
        assert_eq!(standings, expected.map(|(id, standing)| (id.to_owned(), standing)));
        assert_eq!(
            verdict.counts(),
            Counts {
                guarantees: 3,
                holds: 1,
                in_part: 1,
                not_proven: 1,
                violated: 1,
                scenarios: 5,
                ..Counts::default()
            }
        );
    }
}
