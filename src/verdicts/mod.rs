//! What became of a scenario, a guarantee and a run, and which exit code that makes; it renders
//! nothing.

mod answer;
mod blocked;
mod cause;
pub(crate) mod change;
pub(crate) mod doubt;
mod exit;
pub mod finding;
mod findings;
mod guarantee;
pub mod history;
mod limits;
pub(crate) mod mistakes;
mod mutation;
pub(crate) mod outlook;
mod qualifier;
pub(crate) mod rule_ids;
mod shard;
mod stored;
pub(crate) mod survival;
pub(crate) mod title;
mod untested;
pub(crate) mod workers;

use crate::{
    base::assumption::Assumption, config_file::Exemption, manifest::Place, plan::spec::Line,
    targets::Capability,
};
use cause::BLOCKED;
pub use cause::Cause;
pub(crate) use cause::{Key, step_and_message, without_names};
pub use exit::{Ending, Exit};
use finding::Gap;
pub use findings::Reported;
pub(crate) use findings::SURVIVAL;
pub use guarantee::{Counts, Standing};
pub(crate) use guarantee::{Guarantee, id_order, sorted_ids};
pub use history::History;
use history::Span;
pub(crate) use limits::Limits;
pub use mutation::{Fate, MutantResult, Mutation};
pub(crate) use qualifier::Qualifier;
use serde::{Deserialize, Serialize};
pub(crate) use shard::ShardScope;
use std::{path::PathBuf, time::Duration};

/// The prefix of a note that contradicts a claim of the document.
pub(crate) const REFUTED: &str = "refuted as written: ";
/// The prefix of a note on how the example of a built-in system departs from its document.
pub(crate) const DEPARTS: &str = "our example departs from the document: ";

/// What became of one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Outcome {
    /// Every step held.
    Passed,
    /// The system under test broke the guarantee: the step that saw it, and what it saw.
    Failed {
        /// The step's text, with its keyword.
        step: String,
        /// The whole chain of causes, on one or more lines.
        message: String,
    },
    /// The target cannot do what the scenario needs.
    Unsupported {
        /// What is missing.
        capability: Capability,
        /// Why it is missing here, and how to get it.
        reason: String,
    },
    /// Left out on purpose.
    Skipped {
        /// Who left it out, and why.
        reason: String,
    },
    /// We gave no result; never counted as passed.
    Broken {
        /// The step at which we lost sight, with its keyword; empty outside steps.
        step: String,
        /// The whole chain of causes.
        message: String,
    },
}

/// One finished scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(remote = "Self")]
#[non_exhaustive]
pub struct ScenarioResult {
    /// The system as the user named it: `mcp`, `agentsmith`, or a path.
    pub system: String,
    /// The feature's name, without `Feature:`.
    pub feature: String,
    /// The guarantee's id: `MCP-P5`.
    pub guarantee: String,
    /// The guarantee in one sentence: the Rule's name.
    pub promise: String,
    /// The scenario's name; an outline's row has its values in it.
    pub scenario: String,
    /// Feature file and line of the scenario.
    pub place: Place,
    /// Which repetition this was, from 1.
    pub repetition: usize,
    /// What became of it.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// Why, where that is known as data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// What its step expected and saw, in one sentence. [`ScenarioResult::title`] has one for every
    /// result.
    #[serde(default, rename = "title", skip_serializing_if = "Option::is_none")]
    pub(crate) stated_title: Option<String>,
    /// Why it did not try its guarantee. JSON has it among the findings.
    #[serde(skip)]
    pub(crate) gap: Option<Gap>,
    /// What limits its tick, if it passed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) qualifiers: Vec<Qualifier>,
    /// How its run differed from production.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) assumed: Vec<Assumption>,
    /// Each step that was begun, in order and as the scenario has it.
    pub steps: Vec<StepResult>,
    /// What each check that passed has seen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) checks: Vec<PassedCheck>,
    /// The index of the last one among the scenario's expanded steps.
    #[serde(skip)]
    pub(crate) last_step: Option<usize>,
    /// The line of the step that did not hold, then that of each definition down to the inner step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) step_lines: Vec<Line>,
    /// What was measured or found on the way: `RTO 412 ms`, `lost 200 of 200`; one sentence each.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The causes of a violation, as errors, and the recommendations that the manifests do not
    /// follow, as warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<finding::Finding>,
    /// Where in the manifests the fields stand that the outcome speaks of.
    #[serde(default)]
    pub manifests: Vec<Place>,
    /// Fixture programs that helped to reach the verdict.
    #[serde(default)]
    pub fixtures: Vec<String>,
    /// Time since the run began.
    #[serde(rename = "started_ms", with = "milliseconds")]
    pub started: Duration,
    /// Wall time of the scenario.
    #[serde(rename = "took_ms", with = "milliseconds")]
    pub took: Duration,
    /// Where its evidence lies.
    pub evidence: Option<PathBuf>,
    /// What was seen over time, where something was broken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<History>>,
    /// What became of acknowledged writes, where that was the question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survival: Option<Box<survival::Survival>>,
    /// Why the first attempt gave no verdict, if the scenario ran twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried: Option<String>,
}

/// The value that a check has accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PassedCheck {
    /// The index of its step among those of the result.
    pub(crate) step: usize,
    pub(crate) saw: String,
}

/// One step of a finished scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StepResult {
    /// Keyword and text.
    pub text: String,
    /// Wall time.
    #[serde(rename = "took_ms", with = "milliseconds")]
    pub took: Duration,
}

/// What a run came to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// Every selected scenario, in the order of the features.
    #[serde(deserialize_with = "stored::scenarios")]
    pub scenarios: Vec<ScenarioResult>,
    /// What the reader must know of the run as a whole: the Redis version used, containers without
    /// a program; one sentence each.
    #[serde(default)]
    pub remarks: Vec<String>,
    /// The run was interrupted before everything selected had been tried.
    #[serde(default)]
    pub interrupted: bool,
    /// What no scenario reports: the findings of `check`, and crashes behind another fault.
    #[serde(skip)]
    pub(crate) other_findings: Vec<Reported>,
    /// The guarantees that the config file left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) exemptions: Vec<Exemption>,
    /// `None` unless the run is one of several shards.
    #[serde(skip)]
    pub(crate) shard: Option<ShardScope>,
}

/// Whether this is the id of a guarantee that `verify PATH` tests on any manifests.
pub(crate) fn is_generic(guarantee: &str) -> bool {
    guarantee.starts_with("GEN-")
}

impl Verdict {
    /// Whether every selected scenario and every fault of its event ran. Only then is a heading
    /// green.
    pub(crate) fn is_fully_tested(&self) -> bool {
        self.scenarios.iter().all(|scenario| {
            matches!(scenario.outcome, Outcome::Passed | Outcome::Failed { .. })
                && scenario.gap.is_none()
        }) && self.events().all(|(_, event)| {
            event.fate != survival::Fate::NotTried && event.details.faults_left_out.is_none()
        })
    }

    /// The most scenarios that went on beside one while its outage was measured, whose load is part
    /// of that time.
    #[must_use]
    pub fn beside_outages(&self) -> usize {
        let outages = self.scenarios.iter().filter_map(|scenario| {
            Some((scenario, scenario.history.as_ref()?.outage.as_ref()?.span))
        });
        let beside = |(measured, outage): (&ScenarioResult, Span)| {
            let others = self.scenarios.iter().filter(|other| !std::ptr::eq(*other, measured));
            others
                .filter(|other| {
                    Span { from: other.started, until: other.started + other.took }
                        .within(outage)
                        .is_some()
                })
                .count()
        };
        outages.map(beside).max().unwrap_or(0)
    }
}

/// Times as milliseconds with one decimal, as reports show them.
pub(crate) mod milliseconds {
    use serde::{Deserialize as _, Deserializer, Serializer};
    use std::time::Duration;

    pub(crate) fn serialize<S: Serializer>(
        time: &Duration,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64((time.as_secs_f64() * 10_000.0).round() / 10.0)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Duration, D::Error> {
        let milliseconds = f64::deserialize(deserializer)?;
        Duration::try_from_secs_f64(milliseconds / 1000.0).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::{history::Outage, *};

    #[test]
    fn what_goes_on_during_an_outage_is_counted_and_no_other() {
        let seconds = Duration::from_secs;
        let scenario = |from: u64, until: u64, outage: Option<(u64, u64)>| ScenarioResult {
            started: seconds(from),
            took: seconds(until - from),
            history: outage.map(|(from, until)| {
                let span = Span { from: seconds(from), until: seconds(until) };
                Box::new(History {
                    outage: Some(Outage { span, recovered: true }),
                    ..History::default()
                })
            }),
            ..ScenarioResult::sample("A-1", Outcome::Passed)
        };
        let of = |scenarios: Vec<ScenarioResult>| {
            Verdict { scenarios, ..Verdict::default() }.beside_outages()
        };
        assert_eq!(of(vec![scenario(0, 9, None), scenario(0, 9, None)]), 0, "nothing was measured");
        let before_and_after = [scenario(0, 3, None), scenario(7, 9, None)];
        assert_eq!(of([before_and_after.to_vec(), vec![scenario(0, 9, Some((4, 6)))]].concat()), 0);
        let during = [scenario(0, 5, None), scenario(5, 9, None), scenario(0, 9, Some((1, 2)))];
        assert_eq!(
            of([before_and_after.to_vec(), during.to_vec(), vec![scenario(0, 9, Some((4, 6)))]]
                .concat()),
            3
        );
    }
}
