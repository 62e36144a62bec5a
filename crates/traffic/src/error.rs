//! The errors of sending traffic and of comparing its results. They are problems of the test
//! harness; an error reply from Redis is never one of them.

use redis_conformance_target::TargetError;
use std::time::Duration;

/// A client could not do its work, or its writes prove nothing.
#[derive(Debug, thiserror::Error)]
pub enum TrafficError {
    /// The target could not provide a client pod.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// The agent is gone, or its stream was cut.
    #[error(
        "{doing}: the agent in the client pod has ended ({how}); see the client pod's state and \
         log"
    )]
    Ended {
        /// The operation that was in progress.
        doing: String,
        /// How the agent or its stream ended.
        how: String,
    },
    /// The agent does not answer.
    #[error(
        "{doing}: the agent in the client pod said nothing more for {waited:?}; is its node \
         frozen?"
    )]
    Silent {
        /// The operation that was in progress.
        doing: String,
        /// How long the client waited.
        waited: Duration,
    },
    /// The agent could not run the request.
    #[error("{doing}: {reason}")]
    Agent {
        /// The operation that was in progress.
        doing: String,
        /// The agent's error message.
        reason: String,
    },
    /// The agent uses another version of the protocol.
    #[error(
        "the agent speaks version {theirs} of the messages, this program version {ours}: build \
         both from the same source"
    )]
    Version {
        /// The protocol version of this program.
        ours: u32,
        /// The protocol version of the agent.
        theirs: u32,
    },
    /// No write of a planned kind was acknowledged, so a comparison would prove nothing.
    #[error(
        "no {what} was acknowledged in database {db} ({sent} sent), so that a comparison proves \
         nothing; {example}"
    )]
    ProvesNothing {
        /// The kind of write: `write`, `string` or `stream entry`.
        what: &'static str,
        /// The number of the database.
        db: u32,
        /// The number of writes that were sent to the database.
        sent: usize,
        /// Why the first failed write was not acknowledged.
        example: String,
    },
    /// A key of the ledger was not read back.
    #[error("database {db} was read back without the key {key:?}: no comparison is possible")]
    NotRead {
        /// The number of the database.
        db: u32,
        /// The key that was not read.
        key: String,
    },
    /// The workload does not limit its number of writes, so it would never finish.
    #[error("the workload has no count, so that it never finishes: stop it")]
    Endless,
    /// The workload names no keys to write to.
    #[error("the workload names no place to write to")]
    Nowhere,
    /// Too few writes were acknowledged in time.
    #[error("waited {waited:?} for {wanted} acknowledged writes; last result: {seen}")]
    TooFew {
        /// The number of acknowledged writes that were expected.
        wanted: u64,
        /// How long the client waited.
        waited: Duration,
        /// The counts of writes when the wait ended.
        seen: String,
    },
}
