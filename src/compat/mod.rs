//! Keeps the paths, types and methods of released versions of the library working. Only
//! `src/lib.rs` imports it.
//!
//! Each public module here has the name under which it was released. It re-exports the module
//! that now has that code, and any items that have since moved elsewhere. Start with the list in
//! this file.
//!
//! The engine is the rest of the crate. `config.rs` and `verdict/` keep copies of the released
//! `Config`, `ScenarioResult`, `Changes` and `Event`, and of `Verdict` and `Guarantee`, which hold
//! results. The copies are converted to and from the engine's types of the same names. So the
//! engine's types may gain fields and variants, while the released shapes must not change.
//!
//! `conversions.rs` has the methods that take or return these shapes, and `methods.rs` those that
//! the program no longer uses. `built_in.rs` wraps engine functions that now take the built-in
//! example systems as an argument.

mod built_in;
mod collection;
pub mod config;
mod conversions;
mod methods;
pub mod verdict;

pub use crate::targets as target;

/// Alerts, dashboards and exporters.
pub mod monitoring {
    pub use crate::scenario::monitoring::*;

    /// The metrics of the example cache client.
    pub const OF_THE_CLIENT: [&str; 3] = crate::systems::aikernel::METRICS.names();
}

/// Mutants (deliberate mistakes in manifests), and the trials that run scenarios under them.
pub mod mutants {
    pub use crate::{
        compat::built_in::mutants as all,
        plan::mutants::*,
        scenario::run::{NOTHING_TO_CHANGE, Trial},
    };
}

/// The names under which this program acts as a server of a built-in example, when it is started
/// under such a name.
pub mod servers {
    use crate::{
        plan::example_server,
        systems::{BUILT_INS, agentsmith, aikernel, mcp},
    };
    use std::process::ExitCode;

    /// The MCP servers.
    pub const MCP_SERVER: &str = mcp::MCP_SERVER.program;
    /// The object store that runs in place of MinIO.
    pub const OBJECT_STORE: &str = mcp::OBJECT_STORE.program;
    /// The dispatcher of jobs.
    pub const DISPATCHER: &str = agentsmith::DISPATCHER.program;
    /// The client of the cache.
    pub const CACHE_CLIENT: &str = aikernel::CACHE_CLIENT.program;

    /// Runs the server that the program was started as, if it was started as one.
    #[must_use]
    pub fn played() -> Option<ExitCode> {
        example_server::run_if_invoked_as_server(BUILT_INS.servers())
    }
}

/// Features and their steps.
pub mod spec {
    use crate::systems::BUILT_INS;
    pub use crate::{
        compat::built_in::phrases,
        plan::spec::*,
        scenario::steps::{DocumentedStep, Phrase},
    };

    /// The name of each built-in system, and the kustomization that its document applies.
    pub const BUILT_IN: &[(&str, &str)] = &{
        let mut all = [("", ""); BUILT_INS.0.len()];
        // A constant cannot use iterators. `BUILT_INS.0` is the slice of systems.
        let mut index = 0;
        while index < all.len() {
            all[index] = (BUILT_INS.0[index].name, BUILT_INS.0[index].entry_kustomization);
            index += 1;
        }
        all
    };
}

/// Moved to `scenario::case`.
pub mod case {
    pub use crate::scenario::case::*;
}

/// Moved to `report::evidence`.
pub mod evidence {
    pub use crate::report::evidence::*;
}

/// Moved to `survival::fault`.
pub mod fault {
    pub use crate::survival::fault::*;
}

/// Moved to `targets::image_store`.
pub mod image {
    pub use crate::targets::image_store::*;
}

/// Moved to `base::redact`.
pub mod redact {
    pub use crate::base::redact::*;
}

/// Moved to `scenario::run`.
pub mod run {
    pub use crate::scenario::run::*;
}

/// Moved to `scenario::runbook`.
pub mod runbook {
    pub use crate::scenario::runbook::*;
}

/// Moved to `scenario::steps`.
pub mod steps {
    pub use crate::{
        compat::{built_in::phrases, collection::within_scenario},
        scenario::steps::*,
    };
}

/// Moved to `base::time`.
pub mod time {
    pub use crate::base::time::*;
}

/// Moved to `survival::traffic`.
pub mod traffic {
    pub use crate::survival::traffic::*;
}

/// Moved to `compare::versions`.
pub mod versions {
    pub use crate::compare::versions::*;
}

/// Moved to `base::wait`.
pub mod wait {
    pub use crate::base::wait::*;
}
