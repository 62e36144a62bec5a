//! A command of a feature on the wire, and its reply with the types of RESP 3.

use super::{Bytes, Limits, Value};
use serde::{Deserialize, Serialize};

/// One command, and how to send it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Question {
    pub(crate) command: Vec<Bytes>,
    /// All are open before the command is sent on the first, and until the last reply has come.
    pub(crate) connections: usize,
    /// Whether to ask for RESP 3. A server that refuses it answers in RESP 2.
    pub(crate) wants_types: bool,
    /// The argument that is a cursor. The reply then has the items of all pages, or else a cursor
    /// that is not 0.
    pub(crate) cursor: Option<usize>,
    pub(crate) session: Session,
    pub(crate) limits: Limits,
}

/// Whether a connection outlives its command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Session {
    None,
    /// The connection stays open under this name. One that is open to the same address is used
    /// again.
    Keep(String),
    /// Only the connection of this name will do.
    Resume(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Reply(Tree),
    /// The reply to the command is an error.
    Error(String),
    /// The connection or its handshake failed.
    NotSent(String),
    /// The command may have been carried out.
    Unknown(String),
    /// The connection to resume is closed.
    SessionEnded,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Tree {
    Leaf(Value),
    List(Vec<Tree>),
    Set(Vec<Tree>),
    /// Names and values in turn.
    Map(Vec<Tree>),
}

impl Tree {
    /// The reply as RESP 2 gives it.
    pub(crate) fn flat(&self) -> Value {
        match self {
            Self::Leaf(value) => value.clone(),
            Self::List(items) | Self::Set(items) | Self::Map(items) => {
                Value::Array(items.iter().map(Self::flat).collect())
            }
        }
    }
}
