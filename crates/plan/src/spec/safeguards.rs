//! Finds the checks and faults that an edit takes out of the scenarios of a guarantee.
//!
//! Scenarios may be split, merged and reordered, and a step may be replaced by another of its kind.

use super::{Property, Scenario};
use cucumber::gherkin::{Step, StepType};
use std::collections::BTreeSet;

/// The words of the Redis commands that end a server or change its role.
const DISRUPTIVE_COMMANDS: [&str; 2] = ["SHUTDOWN", "FAILOVER"];
/// A `When` with one of these properties may break anything.
const MAY_DISRUPT: [Property; 4] = [
    Property::AppliesManifests,
    Property::RunsDocString,
    Property::RunsLocalCommand,
    Property::RunsRunbook,
];

/// All that a step says.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StepContent<'s> {
    text: &'s str,
    doc_string: Option<&'s str>,
    rows: Option<&'s [Vec<String>]>,
}

impl<'s> StepContent<'s> {
    fn of(step: &'s Step) -> Self {
        Self {
            text: &step.value,
            doc_string: step.docstring.as_deref(),
            rows: step.table.as_ref().map(|table| table.rows.as_slice()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SafeguardKind {
    Fault,
    /// It reads the acknowledged writes back.
    CheckOfWrites,
    OtherCheck,
}

/// The kinds that can take each other's place. No other check replaces one of the writes.
const INTERCHANGEABLE: [&[SafeguardKind]; 3] = [
    &[SafeguardKind::Fault],
    &[SafeguardKind::CheckOfWrites],
    &[SafeguardKind::CheckOfWrites, SafeguardKind::OtherCheck],
];

/// A fault, or a check. The same check after another fault or request is another safeguard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Safeguard<'s> {
    kind: SafeguardKind,
    step: StepContent<'s>,
    after_fault: Option<StepContent<'s>>,
    after_request: Option<StepContent<'s>>,
}

/// The safeguards of some scenarios.
#[derive(Default)]
struct Safeguards<'s> {
    /// Each fault, and each check with the last fault before it.
    stated: BTreeSet<Safeguard<'s>>,
    /// The same, and also each check with any earlier fault, and with none.
    implied: BTreeSet<Safeguard<'s>>,
}

impl<'s> Safeguards<'s> {
    fn of(scenarios: &[&'s Scenario]) -> Self {
        let mut safeguards = Self::default();
        for &scenario in scenarios {
            safeguards.add_scenario(scenario);
        }
        safeguards
    }

    fn add_scenario(&mut self, scenario: &'s Scenario) {
        let mut faults = Vec::new();
        let mut last_request = None;
        for (step, role) in scenario.steps.with_roles() {
            // The steps after this one can only warn.
            if Property::BeginsRecommendations.applies_to(step) {
                return;
            }

            if is_fault(step, role) {
                self.add_fault(step);
                faults.push(StepContent::of(step));
            } else if role == StepType::Then {
                self.add_check(step, &faults, last_request);
            }
            if Property::SendsRequest.applies_to(step) {
                last_request = Some(StepContent::of(step));
            }
        }
    }

    fn add_fault(&mut self, step: &'s Step) {
        let fault = Safeguard {
            kind: SafeguardKind::Fault,
            step: StepContent::of(step),
            after_fault: None,
            after_request: None,
        };
        self.stated.insert(fault);
        self.implied.insert(fault);
    }

    fn add_check(
        &mut self,
        step: &'s Step,
        faults: &[StepContent<'s>],
        last_request: Option<StepContent<'s>>,
    ) {
        let (kind, after_request) = if Property::ChecksWrites.applies_to(step) {
            (SafeguardKind::CheckOfWrites, None)
        } else {
            (SafeguardKind::OtherCheck, last_request)
        };
        let check =
            Safeguard { kind, step: StepContent::of(step), after_fault: None, after_request };

        self.stated.insert(Safeguard { after_fault: faults.last().copied(), ..check });
        self.implied.insert(check);
        for &fault in faults {
            self.implied.insert(Safeguard { after_fault: Some(fault), ..check });
        }
    }

    /// Returns the steps of its safeguards of these kinds that `other` does not have.
    fn missing_from(&self, other: &Self, kinds: &[SafeguardKind]) -> Vec<&'s str> {
        let missing = self.stated.difference(&other.implied);
        missing.filter(|one| kinds.contains(&one.kind)).map(|one| one.step.text).collect()
    }
}

fn is_fault(step: &Step, role: StepType) -> bool {
    if Property::InjectsFault.applies_to(step) {
        return true;
    }

    let command = Property::SendsRedisCommand.first_argument(step).unwrap_or_default();
    let is_disruptive_command =
        command.to_uppercase().split_whitespace().any(|word| DISRUPTIVE_COMMANDS.contains(&word));
    let may_disrupt = MAY_DISRUPT.iter().any(|property| property.applies_to(step));
    role == StepType::When && (is_disruptive_command || may_disrupt)
}

/// Returns the text of a check or fault of the `old` scenarios that the `new` ones lack, if they
/// put nothing in its place.
pub fn removed_safeguard<'s>(old: &[&'s Scenario], new: &[&'s Scenario]) -> Option<&'s str> {
    let old = Safeguards::of(old);
    let new = Safeguards::of(new);
    for kinds in INTERCHANGEABLE {
        let removed = old.missing_from(&new, kinds);
        let added = new.missing_from(&old, kinds);
        if removed.len() > added.len() {
            let is_gone = |text: &&str| !added.contains(text);
            return removed.iter().copied().find(is_gone).or(removed.first().copied());
        }
    }
    None
}
