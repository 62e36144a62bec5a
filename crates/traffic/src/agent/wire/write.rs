//! The messages that describe one write to Redis: its command and its result.
//!
//! The agent reports each of its writes in this form. After a fault, these reports are compared
//! with the data in Redis to find lost writes.

use super::Content;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{fmt, str::FromStr};

/// The command of a write, with the data that is needed to check it later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum WriteKind {
    /// `SET`.
    Set {
        /// The value.
        content: Content,
    },
    /// `XADD` with one field named `value`.
    Add {
        /// The field's value.
        content: Content,
        /// The entry id that the server assigned. `None` unless the write was acknowledged.
        entry: Option<EntryId>,
    },
    /// `XGROUP CREATE … 0 MKSTREAM`.
    Group {
        /// The group's name.
        group: String,
    },
    /// `XREADGROUP … >`: it moves the group's last-delivered-id and makes entries pending.
    Deliver {
        /// The group's name.
        group: String,
        /// The ids of the delivered entries.
        entries: Vec<EntryId>,
    },
    /// `XACK`.
    Acknowledge {
        /// The group's name.
        group: String,
        /// The ids of the entries that are no longer pending.
        entries: Vec<EntryId>,
    },
    /// A request to an application. The key of the write names the request.
    Request {
        /// The name of the application's Service.
        service: String,
        /// The status and the start of the answer.
        answer: String,
    },
}

/// The result of a write, as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fate", rename_all = "kebab-case")]
pub enum Fate {
    /// The server sent a well-formed reply that is not an error.
    Acknowledged,
    /// Nothing was sent, or a well-formed error came back. The write was not applied.
    Refused {
        /// The error message, or the reason why there was no connection.
        reason: String,
    },
    /// The write was sent, but no well-formed reply came back. It may or may not have been applied.
    Unknown {
        /// A description of what happened instead of a reply.
        reason: String,
    },
}

/// The id of a stream entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    /// Milliseconds since the epoch, by the server's clock.
    pub milliseconds: u64,
    /// The number within the millisecond.
    pub sequence: u64,
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.milliseconds, self.sequence)
    }
}

/// The error for text that is not a stream entry id.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0:?} is not the id of a stream's entry")]
pub struct NotEntryId(pub String);

impl FromStr for EntryId {
    type Err = NotEntryId;

    fn from_str(text: &str) -> Result<Self, NotEntryId> {
        let invalid = || NotEntryId(text.to_owned());
        let (milliseconds, sequence) = text.split_once('-').ok_or_else(invalid)?;
        Ok(Self {
            milliseconds: milliseconds.parse().map_err(|_| invalid())?,
            sequence: sequence.parse().map_err(|_| invalid())?,
        })
    }
}

impl Serialize for EntryId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for EntryId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
