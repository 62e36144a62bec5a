//! Clients that run in a pod: what they send, what becomes of each write, and what of it is still
//! there afterwards.
//!
//! The *agent* runs inside a client pod and talks to Redis through the pod's own DNS resolver and
//! network. The *client* drives the agent from this program. The *ledger* holds every write with
//! its outcome, and is later compared with the data in Redis. The crate `survival` injects the
//! faults.

pub mod agent;
pub mod application;
mod client;
mod compare;
mod comparison;
mod confinement;
mod endpoint;
mod error;
mod judge;
mod ledger;
mod link;
mod mcp;
mod observation;
mod outage;
mod relay;
mod slot;
mod streams;
mod strings;
mod workload;
mod writing;

pub use agent::{
    NOBODYS, is_unresolved, was_not_sent,
    wire::{
        Answer, Bytes, CommandOutcome, CommandRequest, Content, EntryId, Fate, Limits, Load,
        NotEntryId, Place, Reply, ReplyTree, ServerState, SessionMode, Tally, Tls, TlsVerification,
        Value, WriteKind,
    },
};
pub use client::{Client, Holding, HttpAnswer, HttpRequest};
pub use comparison::{Comparison, Difference, Loss};
pub use endpoint::{ClientCertificate, ClusterRoute, Endpoint, NotAnEndpoint, Secret, Sentinels};
pub use error::TrafficError;
pub use ledger::{Ledger, Planned, Write, json_lines};
pub use mcp::{McpEndpoint, Tool, ToolCallResult, ToolListResult};
pub use observation::{Observable, Observation, Observing, Published, Span, TwoWritable};
pub use outage::Outage;
pub use slot::slot_of;
pub use workload::{Workload, WorkloadKind};
pub use writing::{Progress, Writing};
