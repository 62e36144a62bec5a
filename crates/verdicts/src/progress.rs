//! The events that the executor sends to a progress display while a run goes on.
//!
//! A run has one or more rounds of scenarios. A scenario tests either a guarantee or a "survival
//! event", such as a deleted pod.

use super::ScenarioResult;
use redis_conformance_base::{image::pull, wait::Waiting};

/// Stands for the guarantee of a scenario in which `mutate` only sees how Redis starts.
pub const START_CHECK: &str = "start";

/// The reason for a round of scenarios.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To find out which guarantees hold.
    Verify,
    /// To check that the unchanged manifests pass before mutants are run.
    Baseline,
    /// To find out which mutants are noticed. A scenario that fails is good news.
    Mutants,
}

/// A progress event. Events arrive in the order in which they happened.
#[derive(Clone, Debug)]
pub enum Event {
    /// The first event. It is sent again when another round begins.
    RunStarted {
        /// Names the run in namespaces, folders and reports.
        run_id: String,
        /// The reason for this round.
        purpose: Purpose,
        /// For each scenario that will run, the name of its survival event, or else the id of its
        /// guarantee. Later events refer to a scenario by its index in this list.
        selected: Vec<String>,
        /// How many scenarios run at once.
        jobs: usize,
    },
    /// A demo moves on to its next scenario, which runs alone.
    SceneOpened {
        /// The scene's position, such as `2 of 3`.
        number: String,
        /// The document's name.
        document: String,
        /// The guarantee's id, such as `HA-4`.
        guarantee: String,
        /// The guarantee in one sentence.
        promise: String,
    },
    /// A scenario begins.
    ScenarioStarted {
        /// The scenario's index.
        index: usize,
    },
    /// The previous step has ended, and the next one injects a fault.
    FaultAnnounced {
        /// The scenario's index.
        index: usize,
    },
    /// A step begins.
    StepStarted {
        /// The scenario's index.
        index: usize,
        /// The step with its keyword.
        text: String,
    },
    /// The running step of a scenario starts or stops waiting for something.
    StepWaits {
        /// The scenario's index.
        index: usize,
        /// The awaited condition and its deadline, or `None` if the wait has ended.
        waiting: Option<Waiting>,
    },
    /// The running totals of the writes by a scenario's clients.
    ClientsWrote {
        /// The scenario's index.
        index: usize,
        /// Writes that Redis acknowledged.
        acknowledged: u64,
        /// Writes that Redis did not acknowledge.
        failed: u64,
        /// Whether the clients have stopped writing.
        ended: bool,
    },
    /// A scenario ended.
    ScenarioFinished {
        /// The scenario's index.
        index: usize,
        /// The scenario's result.
        result: Box<ScenarioResult>,
    },
    /// An image is being pulled from a registry.
    ImageComes {
        /// The image's name in the manifests.
        image: String,
        /// The progress of the pull, or `None` once it has finished or failed.
        progress: Option<pull::Progress>,
    },
    /// One sentence for the user about the run as a whole.
    Remark(String),
    /// The user interrupted the run.
    Interrupted {
        /// The work in progress other than the running steps, one sentence each.
        doing: Vec<String>,
    },
    /// The last event.
    RunFinished,
}
