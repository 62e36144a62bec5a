//! Redis replies as the agent reports them: byte for byte, or as a digest if a value is long.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest, Sha256};
use std::fmt;

/// The maximum length in bytes of a value that is kept literally. Longer ones are compared by
/// digest.
const MAX_LITERAL_BYTES: usize = 128;

/// The result of one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// A well-formed reply.
    Value(Value),
    /// Nothing was sent, or a well-formed error came back.
    Refused(String),
    /// The command was sent, at least in part, but no well-formed reply came back.
    Unknown(String),
}

/// A Redis reply in RESP 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Value {
    /// A null reply, which differs from an empty string.
    Nil,
    /// An integer.
    Int(i64),
    /// A simple string such as `OK`.
    Status(String),
    /// A bulk string.
    Bytes(Bytes),
    /// An array of replies.
    Array(Vec<Value>),
    /// An error within an array.
    Error(String),
}

impl Value {
    /// Returns the text of a simple or bulk string, or `None` for any other type.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        match self {
            Self::Status(text) => Some(text.clone()),
            Self::Bytes(bytes) => Some(bytes.text()),
            Self::Nil | Self::Int(_) | Self::Array(_) | Self::Error(_) => None,
        }
    }

    /// Returns the integer, or `None` for any other type.
    #[must_use]
    pub fn int(&self) -> Option<i64> {
        if let Self::Int(number) = self { Some(*number) } else { None }
    }

    /// Returns the elements of an array, or `None` for any other type.
    #[must_use]
    pub fn array(&self) -> Option<&[Value]> {
        if let Self::Array(values) = self { Some(values) } else { None }
    }

    /// Whether the reply is anything but nil, 0 or an error. For a command such as `GET` or
    /// `EXISTS`, that means that the key was found.
    pub(crate) fn is_hit(&self) -> bool {
        !matches!(self, Self::Nil | Self::Int(0) | Self::Error(_))
    }
}

/// Binary data. It is serialized as a string if it is valid UTF-8, and otherwise as
/// `{"base64": …}`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bytes(pub Vec<u8>);

impl Bytes {
    /// Returns the bytes as text, with invalid UTF-8 replaced.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.0).into_owned()
    }
}

impl From<&str> for Bytes {
    fn from(text: &str) -> Self {
        Self(text.as_bytes().to_vec())
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text())
    }
}

/// The two JSON forms of [`Bytes`].
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum BytesOnWire {
    Text(String),
    Base64 { base64: String },
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(&self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => {
                BytesOnWire::Base64 { base64: STANDARD.encode(&self.0) }.serialize(serializer)
            }
        }
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match BytesOnWire::deserialize(deserializer)? {
            BytesOnWire::Text(text) => Ok(Self(text.into_bytes())),
            BytesOnWire::Base64 { base64 } => {
                STANDARD.decode(base64).map(Self).map_err(de::Error::custom)
            }
        }
    }
}

/// A value, or its digest if the value is long. Either is enough to compare two values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Content {
    /// The value itself. An empty string is a value, not a missing one.
    Literal(Bytes),
    /// The digest of a long value.
    Digest {
        /// The SHA-256 of the value, in hexadecimal.
        sha256: String,
        /// The length of the value in bytes.
        bytes: usize,
    },
}

impl Content {
    /// Returns the value itself if it is short, and its digest otherwise.
    #[must_use]
    pub fn of(value: &[u8]) -> Self {
        if value.len() <= MAX_LITERAL_BYTES {
            return Self::Literal(Bytes(value.to_vec()));
        }

        Self::Digest { sha256: hex::encode(Sha256::digest(value)), bytes: value.len() }
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(bytes) => write!(f, "{bytes:?}"),
            Self::Digest { sha256, bytes } => write!(f, "{bytes} bytes with SHA-256 {sha256}"),
        }
    }
}
