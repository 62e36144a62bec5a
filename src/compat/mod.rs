//! Keeps the paths of released versions of the library working. Only `src/lib.rs` imports it.
//!
//! Each public module here has the name under which it was released, and re-exports its items by
//! name. A glob would also publish what the crates export only for each other.
//!
//! `config.rs` keeps a copy of the released `Config`, and the module `released` of the verdicts
//! those of `ScenarioResult`, `Changes`, `Event`, `Verdict` and `Guarantee`. They are converted to
//! and from the engine's types of the same names, which may therefore gain fields and variants.
//! Released methods are in a file `released.rs` of the crate that has their type.

#![expect(missing_docs, reason = "these modules are hidden, and their items have docs")]

mod built_in;
pub mod config;
pub mod manifest;
pub mod report;
pub mod target;

pub use target as targets;

pub mod case {
    pub use redis_conformance_scenario::case::{
        Case, DISRUPTIVE, Environments, Places, Provider, Rendered, SHARED, Subject, Variant, order,
    };
}

pub mod evidence {
    pub use redis_conformance_report::evidence::{
        Clock, Evidence, EvidenceError, REDACTED, Recorded, Redactor, Store, diagnose,
        free_mebibytes, run_id, slug,
    };
}

pub mod fault {
    pub use redis_conformance_survival::fault::{
        Canary, Deletion, FaultError, cordon_node, cut_off, delete_pod, drain_node, freeze, key_of,
        kill_container, lose_node, reconnect, return_node, uncordon_node,
    };
}

pub mod image {
    pub use redis_conformance_registry::{
        Account, AccountError, Cached, Config, Docker, Image, ImageError, Progress, Pull,
        Registries, Removal, STANDS_FOR, Stage, Store, account,
    };
}

pub mod monitoring {
    pub use redis_conformance_monitoring::{
        AlertExpectation, AlertMismatch, AlertSimulation, Course, Dashboard, Expected, Labels,
        Measure, Otherwise, Panel, Promtool, PromtoolError, Rule, Sample, Selector,
        SimulatedFailure, Trouble, monitored, target,
    };

    /// The metrics of the example cache client.
    pub const OF_THE_CLIENT: [&str; 3] = redis_conformance_systems::aikernel::METRICS.names();
}

pub mod mutants {
    pub use crate::compat::built_in::mutants as all;
    pub use redis_conformance_plan::mutants::{Change, Killer, Mutant};
    pub use redis_conformance_scenario::run::{NOTHING_TO_CHANGE, Trial};
}

pub mod redact {
    pub use redis_conformance_base::redact::{REDACTED, Redactor};
}

pub mod run {
    pub use redis_conformance_scenario::run::{
        Case, DISRUPTIVE, Environments, Keeping, Kept, KeptScenario, NOTHING_TO_CHANGE, Places,
        Provider, Rendered, Runner, SHARED, ScenarioKeeper, Subject, Trial, Variant,
    };
}

pub mod runbook {
    pub use redis_conformance_runbook::{
        Block, Document, Ended, Front, KubectlCall, MarkdownError, Row, Runbook, RunbookError,
        RunbookOutput, Table, Trouble,
    };

    pub mod kubectl {
        pub use redis_conformance_runbook::kubectl::{is_called, main};
    }
}

pub mod servers {
    use redis_conformance_plan::example_server;
    use redis_conformance_systems::{BUILT_INS, agentsmith, aikernel, mcp};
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

pub mod spec {
    pub use crate::compat::built_in::phrases;
    pub use redis_conformance_plan::spec::{
        Document, Guarantee, Scenario, SpecError, StepList, System, SystemError, Tags,
    };
    pub use redis_conformance_scenario::steps::{DocumentedStep, Phrase};
    use redis_conformance_systems::BUILT_INS;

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

pub mod steps {
    pub use crate::compat::built_in::phrases;
    pub use redis_conformance_scenario::{
        released::collection::within_scenario,
        steps::{DocumentedStep, Failure, Phrase, Step, StepResult, World},
    };
}

pub mod time {
    pub use redis_conformance_base::time::{in_seconds, read, rfc3339, written};
}

pub mod traffic {
    pub use redis_conformance_traffic::{
        Answer, Bytes, Called, Client, ClientCertificate, ClusterRoute, Comparison, Content,
        Difference, Endpoint, EntryId, Fate, Holding, HttpAnswer, HttpRequest, Kind, Ledger,
        Limits, Listed, Load, Loss, McpEndpoint, NOBODYS, NotAnEndpoint, NotEntryId, Observable,
        Observation, Observing, Outage, Place, Planned, Progress, Published, Reply, Secret,
        Sentinels, ServerState, Span, Standing, Tally, Tls, TlsVerification, Tool, ToolCallResult,
        ToolListResult, TrafficError, TwoWritable, Value, Verify, Workload, WorkloadKind, Write,
        WriteKind, Writing, json_lines, slot_of,
    };

    pub mod agent {
        pub use redis_conformance_traffic::agent::{NOBODYS, is_called, main};
    }
}

pub mod verdict {
    pub use redis_conformance_verdicts::{
        Cause, Counts, Ending, Exit, Fate, History, MutantResult, Mutation, Outcome, Reported,
        Standing, StepResult,
        released::{Guarantee, ScenarioResult, Verdict},
    };

    pub mod change {
        pub use redis_conformance_verdicts::{
            change::{Change, Found, Turn},
            released::change::Changes,
        };
    }

    pub mod finding {
        pub use redis_conformance_verdicts::finding::{Basis, Finding, Fix, Severity};
    }

    pub mod history {
        pub use redis_conformance_verdicts::history::{
            Contents, Event, EventKind, History, Limit, Loss, Outage, Server, Span, State, Stood,
            TwoMasters, Writes,
        };
    }

    pub mod survival {
        pub use redis_conformance_verdicts::{
            released::survival::Event,
            survival::{
                Capacity, Cause, Details, Failover, Fate, InFlight, Outcome, Probe, Rollback,
                Survival, Survivals, WhenFull,
            },
        };
    }
}

pub mod versions {
    pub use redis_conformance_compare::versions::{LeftOut, Repository, VersionError};
}

pub mod wait {
    pub use redis_conformance_base::wait::{
        Look, TimedOut, Until, Waiting, at_most, pause, watched,
    };
}
