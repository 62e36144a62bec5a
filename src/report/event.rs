//! The progress of a run: plain data from the executor to whatever shows it.

use crate::{base::wait::Waiting, manifest::Place, targets::image_store, verdicts::ScenarioResult};

/// A scenario that was selected for a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    /// The system as the user named it.
    pub system: String,
    /// The feature's name.
    pub feature: String,
    /// `MCP-P5`.
    pub guarantee: String,
    /// The guarantee in one sentence.
    pub promise: String,
    /// The scenario's name.
    pub scenario: String,
    /// Feature file and line.
    pub place: Place,
}

/// Why scenarios are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To see what holds.
    Verify,
    /// To see that mutants are tried against something green.
    Baseline,
    /// To see which mutants are noticed: a scenario that fails is good news.
    Mutants,
}

/// Something that happened in a run, in the order in which it happened.
#[derive(Clone, Debug)]
pub enum Event {
    /// The first event, and again when another round begins.
    RunStarted {
        /// Names the run in namespaces, folders and reports.
        run_id: String,
        /// Why.
        purpose: Purpose,
        /// The event, or else the guarantee, of each scenario that will be tried; later events name
        /// a scenario by its index here.
        selected: Vec<String>,
        /// How many scenarios run at once.
        jobs: usize,
    },
    /// A demo comes to the next scenario, which is tried alone.
    SceneOpened {
        /// Where it stands: `2 of 3`.
        number: String,
        /// The document's name.
        document: String,
        /// The guarantee: `HA-4`.
        guarantee: String,
        /// What it promises.
        promise: String,
    },
    /// A scenario begins.
    ScenarioStarted {
        /// Which.
        index: usize,
    },
    /// The previous step has ended, and the next one injects a fault.
    FaultAnnounced {
        /// Which scenario.
        index: usize,
    },
    /// A step of it begins.
    StepStarted {
        /// Which scenario.
        index: usize,
        /// The step with its keyword.
        text: String,
    },
    /// The running step of a scenario begins to wait for something, or waits for nothing any more.
    StepWaits {
        /// Which scenario.
        index: usize,
        /// For what, and until when at most.
        waiting: Option<Waiting>,
    },
    /// Clients of a scenario went on writing: what became of their writes so far.
    ClientsWrote {
        /// Which scenario.
        index: usize,
        /// Writes that Redis acknowledged.
        acknowledged: u64,
        /// Those that it did not.
        failed: u64,
        /// They write no more.
        ended: bool,
    },
    /// A scenario ended.
    ScenarioFinished {
        /// Which.
        index: usize,
        /// What became of it.
        result: Box<ScenarioResult>,
    },
    /// An image comes from a registry.
    ImageComes {
        /// Its name in the manifests.
        image: String,
        /// How far it is; nothing once it is there, or does not come.
        progress: Option<image_store::Progress>,
    },
    /// Something that the reader must know of the run as a whole; one sentence.
    Remark(String),
    /// The user interrupted the run.
    Interrupted {
        /// What was going on beside the running steps, one sentence each.
        doing: Vec<String>,
    },
    /// The last event.
    RunFinished,
}
