//! The results of mutation testing, which checks that the tests can fail.
//!
//! A mutant breaks one guarantee, which must then fail and so "kills" the mutant.

use super::Verdict;
use std::time::Duration;

/// The result of one mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The guarantee's scenario failed at the step and with the message that were expected.
    Killed {
        /// The scenario that noticed.
        scenario: String,
        /// The step that noticed.
        step: String,
        /// The step's error message.
        message: String,
    },
    /// No scenario noticed, or one failed for another reason than the expected one.
    Survived {
        /// A description of what happened instead.
        reason: String,
    },
    /// The mutated manifests fail before the guarantee can be tried. This counts as survived.
    Stillborn {
        /// Where the run stopped.
        reason: String,
    },
    /// The target (the environment of the run) cannot do what the guarantee's scenarios need.
    Undecided {
        /// The capability that the target lacks.
        reason: String,
    },
    /// The test itself failed, so there is no result.
    Broken {
        /// The whole chain of causes.
        message: String,
    },
}

/// One mutant and its fate.
#[derive(Clone, Debug)]
pub struct MutantResult {
    /// The system whose manifests it changes.
    pub system: String,
    /// Its name: `claim-to-empty-dir`.
    pub mutant: String,
    /// The guarantee that must notice.
    pub guarantee: String,
    /// The change in one sentence.
    pub change: String,
    /// Whether the guarantee noticed it.
    pub fate: Fate,
    /// Wall time.
    pub took: Duration,
}

/// The results of a run of mutants, which begins with a run of the unchanged manifests.
#[derive(Clone, Debug, Default)]
pub struct Mutation {
    /// The result of the unchanged manifests in the scenarios that the mutants must make fail.
    pub baseline: Verdict,
    /// Each mutant tried.
    pub mutants: Vec<MutantResult>,
    /// The run was interrupted before every mutant had been tried.
    pub interrupted: bool,
}

#[cfg(test)]
impl MutantResult {
    /// A result for tests.
    pub(crate) fn sample(fate: Fate) -> Self {
        Self {
            system: "mcp".into(),
            mutant: "claim-to-empty-dir".into(),
            guarantee: "MCP-P5".into(),
            change: "the claim becomes an emptyDir".into(),
            fate,
            took: Duration::from_millis(900),
        }
    }
}
