//! The results of scenarios, guarantees and runs, and the exit code that follows from them.
//!
//! This crate holds the data and the decisions. It runs nothing and does not render reports.
//!
//! A `ScenarioResult` has an `Outcome`. A broken outcome means that the test could not tell, and it
//! never counts as passed. A `Guarantee` is a promise about the deployment: it groups the results
//! of its scenarios, and the worst one decides its status. A `Finding` is one problem with its
//! evidence, the line to edit and the fix. A `Verdict` is the result of a whole run.
//!
//! Start with the types in this file, then read `exit.rs`, which gives an `Ending`: the `Exit` code
//! and its reason. `shortfall.rs` says what must have been tested. `limits.rs` checks outages and
//! losses against the user's limits, and `change/` compares two verdicts for the command `gate`.
//!
//! Results are serialized only for the messages of a child process and for the cache of `gate`,
//! which one build writes and reads. The public JSON has types of its own, in the crate `report`.

mod answer;
mod blocked;
mod cause;
pub mod change;
pub mod doubt;
pub mod excerpt;
pub mod exit;
pub mod finding;
mod findings;
mod guarantee;
pub mod history;
mod limits;
pub mod mistakes;
mod mutation;
mod note;
pub mod outlook;
pub mod progress;
pub mod qualifier;
pub mod redaction;
pub mod rule_ids;
mod seen_loss;
mod shard;
mod shortfall;
pub mod survival;
mod texts;
pub mod title;
mod untested;
pub mod workers;

pub use cause::{Cause, CauseKey, mask_numbered_words, step_and_message};
pub use exit::{Ending, Exit};
use finding::GuaranteeGap;
pub use findings::{Reported, SURVIVAL_RULE_ID};
pub use guarantee::{Counts, Guarantee, Standing, id_order, sorted_ids};
pub use history::History;
use history::Span;
pub use limits::SurvivalLimits;
pub use mutation::{Fate, MutantResult, Mutation};
pub use note::{Note, NoteKind};
use redis_conformance_base::{assumption::Assumption, capability::Capability};
use redis_conformance_manifest::{Place, Remark};
use redis_conformance_plan::{config_file::Exemption, spec::StepLine};
use serde::{Deserialize, Serialize};
pub use shard::ShardScope;
pub use shortfall::Shortfall;
use std::{path::PathBuf, time::Duration};

/// The result of one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Every step held.
    Passed,
    /// The system under test violated the guarantee.
    Failed {
        /// The step's text, with its keyword.
        step: String,
        /// The whole chain of causes, on one or more lines.
        message: String,
    },
    /// The target cannot do what the scenario needs.
    Unsupported {
        /// The capability that the target lacks.
        capability: Capability,
        /// Why it is missing here, and how to get it.
        reason: String,
    },
    /// Left out on purpose.
    Skipped {
        /// Why the scenario was left out.
        reason: String,
    },
    /// The test itself failed, so there is no result. It never counts as passed.
    Broken {
        /// The step at which the test failed, with its keyword; empty outside steps.
        step: String,
        /// The whole chain of causes.
        message: String,
    },
}

/// One finished scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScenarioResult {
    /// The system as the user named it: `mcp`, `agentsmith`, or a path.
    pub system: String,
    /// The feature's name, without `Feature:`.
    pub feature: String,
    /// The guarantee's id: `MCP-P5`.
    pub guarantee: String,
    /// The guarantee in one sentence: the name of its Gherkin Rule.
    pub promise: String,
    /// The scenario's name. For a row of a Scenario Outline, it includes the row's values.
    pub scenario: String,
    /// Feature file and line of the scenario.
    pub place: Place,
    /// Whether the scenario is one of those for any manifests. No system can exempt it.
    #[serde(default)]
    pub is_generic: bool,
    /// Whether the scenario is a variant in `cargo test`, where another test has the main
    /// scenarios of its guarantee.
    #[serde(default)]
    pub has_main_test: bool,
    /// Which repetition this was, from 1.
    pub repetition: usize,
    /// How the scenario ended.
    pub outcome: Outcome,
    /// The cause of the outcome, if it is known in structured form.
    pub cause: Option<Cause>,
    /// One sentence on what the failed step expected and saw. [`ScenarioResult::title`] returns a
    /// title even if this field is `None`.
    pub stated_title: Option<String>,
    /// Why the scenario did not try its whole guarantee, for example because another fault blocked
    /// it.
    pub gap: Option<GuaranteeGap>,
    /// The assumptions that limit a pass. A report names them beside the guarantee.
    pub qualifiers: Vec<Assumption>,
    /// The ways in which the run of this scenario differed from production.
    pub assumed: Vec<Assumption>,
    /// Each step that was begun, in order and as the scenario has it.
    pub steps: Vec<StepResult>,
    /// The value that each passing check saw.
    pub checks: Vec<PassedCheck>,
    /// The index of the last step that began. Unlike in `steps`, a step that a feature defines in
    /// terms of other steps is counted as those steps.
    pub last_step: Option<usize>,
    /// The line of the step that failed. If a feature defines that step in terms of other steps,
    /// the line of each definition follows, down to the innermost step.
    pub step_lines: Vec<StepLine>,
    /// Whether the scenario has no verdict because its mutant found nothing to change.
    #[serde(default)]
    pub mutant_changed_nothing: bool,
    /// Measurements and observations: `RTO 412 ms`, `lost 200 of 200`; one sentence each.
    pub notes: Vec<Note>,
    /// The causes of a violation, as errors, and the recommendations that the manifests do not
    /// follow, as warnings.
    pub findings: Vec<finding::Finding>,
    /// The locations of the manifest fields that the outcome refers to.
    pub manifests: Vec<Place>,
    /// The example programs of this crate that ran in place of an image.
    pub fixtures: Vec<String>,
    /// The time from the start of the run to the start of the scenario.
    pub started: Duration,
    /// Wall time of the scenario.
    pub took: Duration,
    /// The path of the evidence, such as logs, that was saved for the scenario.
    pub evidence: Option<PathBuf>,
    /// The timeline of the scenario, if it injected a fault.
    pub history: Option<Box<History>>,
    /// Whether acknowledged writes survived, if the scenario tested that.
    pub survival: Option<Box<survival::Survival>>,
    /// Why the first attempt gave no verdict, if the scenario ran twice.
    pub retried: Option<String>,
}

/// The value that a check has accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PassedCheck {
    /// The index of the check in [`ScenarioResult::steps`].
    pub step: usize,
    /// The value that the check saw.
    pub saw: String,
}

/// One step of a finished scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StepResult {
    /// Keyword and text.
    pub text: String,
    /// Wall time.
    pub took: Duration,
}

/// The result of a whole run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// Every selected scenario, in the order of the features.
    pub scenarios: Vec<ScenarioResult>,
    /// Notes on the run as a whole, one sentence each. They name, for example, the Redis version
    /// that ran and the containers that could not run.
    pub remarks: Vec<Remark>,
    /// The run was interrupted before everything selected had been tried.
    pub interrupted: bool,
    /// The findings that belong to no scenario: those that the manifests alone show, and crashes
    /// that another fault hides.
    #[serde(skip)]
    pub other_findings: Vec<Reported>,
    /// The guarantees that the config file left out.
    pub exemptions: Vec<Exemption>,
    /// This run's part of the tests, if they are split into shards. Otherwise `None`.
    #[serde(skip)]
    pub shard: Option<ShardScope>,
}

impl Verdict {
    /// Whether every selected scenario ran, and injected every fault of its event. Only then does a
    /// report show its heading in green.
    pub fn is_fully_tested(&self) -> bool {
        let all_scenarios_ran = self.scenarios.iter().all(|scenario| {
            matches!(scenario.outcome, Outcome::Passed | Outcome::Failed { .. })
                && scenario.gap.is_none()
        });
        let all_faults_ran = self.event_results().all(|(_, result)| {
            result.fate != survival::Fate::NotTried && result.details.faults_left_out.is_none()
        });
        all_scenarios_ran && all_faults_ran
    }

    /// Returns the largest number of other scenarios that ran while an outage was measured. Their
    /// load is part of the measured time.
    #[must_use]
    pub fn beside_outages(&self) -> usize {
        let mut max_count = 0;
        for scenario in &self.scenarios {
            if let Some(history) = &scenario.history
                && let Some(outage) = &history.outage
            {
                max_count = max_count.max(self.count_others_during(outage.span, scenario));
            }
        }
        max_count
    }

    /// Counts the scenarios other than `measured` that ran at some time in `span`.
    fn count_others_during(&self, span: Span, measured: &ScenarioResult) -> usize {
        self.scenarios
            .iter()
            .filter(|other| !std::ptr::eq(*other, measured))
            .map(|other| Span { from: other.started, until: other.started + other.took })
            .filter(|running| running.within(span).is_some())
            .count()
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
