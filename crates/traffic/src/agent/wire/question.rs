//! The messages for a Redis command that a step of a feature file sends: the request, and its reply
//! with RESP 3 types.
//!
//! The driver sends the request to the agent. The agent runs the command and reports a
//! [`CommandOutcome`] for each connection.

use super::{Bytes, Limits, Value};
use serde::{Deserialize, Serialize};

/// One command, and how to send it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommandRequest {
    /// The name of the command, followed by its arguments.
    pub command: Vec<Bytes>,
    /// The number of connections to send the command on. All are opened before the first command is
    /// sent, and stay open until the last reply has arrived.
    pub connections: usize,
    /// Whether to ask for RESP 3. A server that refuses it answers in RESP 2.
    pub wants_types: bool,
    /// The index of the cursor argument of a command such as `SCAN`. If set, the reply has the
    /// items of all pages. If the agent stopped early, the reply's cursor is not 0.
    pub cursor: Option<usize>,
    pub session: SessionMode,
    /// The timeouts for connecting and for the reply.
    pub limits: Limits,
}

/// Whether a connection outlives its command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SessionMode {
    /// The connection is closed after the command.
    None,
    /// The connection stays open under this name. If it is already open to the same address, it is
    /// reused.
    Keep(String),
    /// The command must use the open connection with this name.
    Resume(String),
}

/// The result of a command on one connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CommandOutcome {
    Reply(ReplyTree),
    /// The reply to the command is an error.
    Error(String),
    /// The connection or its handshake failed.
    NotSent(String),
    /// The command was sent but got no reply, so it may or may not have run.
    Unknown(String),
    /// The connection that [`SessionMode::Resume`] names is not open.
    SessionEnded,
}

/// A reply that keeps the RESP 3 distinction between lists, sets and maps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplyTree {
    /// A single value, such as a string, an integer or nil.
    Leaf(Value),
    List(Vec<ReplyTree>),
    Set(Vec<ReplyTree>),
    /// Alternating keys and values.
    Map(Vec<ReplyTree>),
}

impl ReplyTree {
    /// Returns the reply in its RESP 2 form, in which sets and maps are arrays.
    pub fn to_resp2(&self) -> Value {
        match self {
            Self::Leaf(value) => value.clone(),
            Self::List(items) | Self::Set(items) | Self::Map(items) => {
                Value::Array(items.iter().map(Self::to_resp2).collect())
            }
        }
    }
}
