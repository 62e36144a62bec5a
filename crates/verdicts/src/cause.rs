//! The cause of a scenario that did not pass.
//!
//! One fault often makes the scenarios of several guarantees fail. A report compares their causes,
//! so that it shows such a fault only once.

use super::{Outcome, ScenarioResult, Standing};
use redis_conformance_manifest::Place;
use serde::{Deserialize, Serialize};

/// Why a scenario did not pass. It leaves out what differs between two attempts: the pod, the time
/// and the port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// One sentence: `Sentinel does not start: container sentinel ends with exit code 1`.
    pub text: String,
    /// The last log lines of the program that exited.
    pub last_words: Vec<String>,
    /// The team's files do not contain what the guarantee is about, or what it needs.
    pub absent: bool,
}

impl ScenarioResult {
    /// Whether both scenarios belong to the same system and ended for the same reason.
    pub fn has_same_cause_as(&self, other: &Self) -> bool {
        self.system == other.system && CauseKey::for_scenario(self) == CauseKey::for_scenario(other)
    }

    /// Whether the scenario was skipped because the manifests do not contain what it is about.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        matches!(self.outcome, Outcome::Skipped { .. })
            && self.cause.as_ref().is_some_and(|cause| cause.absent)
    }
}

/// A key that is equal for two scenarios that ended for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CauseKey {
    /// The kind of outcome, such as violated or not tested.
    standing: Standing,
    text: String,
    /// The lines of the manifests that the outcome refers to.
    manifests: Vec<Place>,
}

impl CauseKey {
    /// Returns `None` for a scenario that passed.
    pub fn for_scenario(scenario: &ScenarioResult) -> Option<Self> {
        let standing = scenario.outcome.standing();
        let text = match (&scenario.cause, &scenario.outcome) {
            (_, Outcome::Passed) => return None,
            (Some(cause), _) => cause.text.clone(),
            // If rules have found the cause, their ids identify it.
            (None, Outcome::Failed { .. }) if scenario.rule_errors().next().is_some() => {
                scenario.rule_errors().map(|error| error.id.as_str()).collect()
            }
            (None, Outcome::Unsupported { capability, reason }) => {
                format!("{capability}: {reason}")
            }
            // A reason of several lines suggests lines for the config file. Two such suggestions
            // are different even if only a number differs, so numbers are not masked.
            (None, Outcome::Skipped { reason }) if reason.contains('\n') => reason.clone(),
            (None, outcome) => {
                let (_step, message) = step_and_message(outcome);
                mask_numbered_words(message)
            }
        };
        Some(Self { standing, text, manifests: scenario.manifests.clone() })
    }
}

/// Replaces each word that has a digit by `#`.
///
/// That hides the pods, times, addresses and ports, which differ from one attempt to the next. It
/// also hides locations such as `redis.yaml:12`, so those are compared separately.
pub fn mask_numbered_words(text: &str) -> String {
    let has_digit = |word: &str| word.contains(|letter: char| letter.is_ascii_digit());
    let mut words = Vec::new();
    for word in text.split_whitespace() {
        words.push(if has_digit(word) { "#" } else { word });
    }
    words.join(" ")
}

/// Returns the step that failed and its message. Each is empty if the outcome has none.
pub fn step_and_message(outcome: &Outcome) -> (&str, &str) {
    match outcome {
        Outcome::Failed { step, message } | Outcome::Broken { step, message } => (step, message),
        Outcome::Skipped { reason } | Outcome::Unsupported { reason, .. } => ("", reason),
        Outcome::Passed => ("", ""),
    }
}
