//! The typed request and reply between a run (`verify` in a child process) and its callers: `gate`,
//! `fix`, test programs and fixtures.
//!
//! A test program is a user's test binary that runs scenarios.
//!
//! The request is one command-line argument, so it is passed on when the command is run again
//! inside the node or a container. The reply is one line of JSON on standard output for each
//! [`RunMessage`]. Both carry the version of the program that wrote them. A fixture then writes one
//! line to standard input for each [`ScenarioRequest`].

mod caller;
mod child;
mod conversation;
mod fixture_server;
mod reply;
mod request;

pub use caller::end_with_caller;
pub use child::{PROGRAM_NAME, VerifyCommand, VerifyOutput};
pub(crate) use conversation::send_scenario_reply;
pub use conversation::{
    Hidden, ParsedStep, PendingRequest, RecordedAnswer, ReplyResult, ScenarioReply,
    ScenarioRequest, ScenarioRequestError,
};
pub use fixture_server::{EXAMPLE_FILE, FixtureServer};
use redis_conformance_base::build;
pub use reply::{RunMessage, RunResults, TestOutcome};
pub use request::{CompareOptions, RunRequest, ScenarioLine, TestFilter};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

/// Wraps each request and message with the version of the program that wrote it.
///
/// Its shape must never change, so that any two versions of the program recognise each other.
#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    #[serde(rename = "redis-conformance")]
    version: String,
    body: T,
}

/// The reason why a line cannot be read as a request or message.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The line has no [`Envelope`], so it is some other output.
    #[error("it is not from redis-conformance")]
    Foreign,
    #[error("it is from redis-conformance {0}, and this is {ours}; use one build for both", ours = build::version())]
    OtherVersion(String),
    #[error(
        "it is from another build of redis-conformance {ours} ({0}); use one build for both",
 ours = build::version()
    )]
    OtherBuild(serde_json::Error),
}

/// Returns the body in an [`Envelope`], as one line of JSON.
fn encode(body: &impl Serialize) -> serde_json::Result<String> {
    serde_json::to_string(&Envelope { version: build::version().to_owned(), body })
}

fn decode<T: DeserializeOwned>(line: &str) -> Result<T, DecodeError> {
    // A step written in Rust may have printed text without a newline before the envelope.
    let envelope_start = line.find(r#"{"redis-conformance":"#).unwrap_or(0);
    let line = &line[envelope_start..];

    let Ok(Envelope { version, body }) = serde_json::from_str::<Envelope<Value>>(line) else {
        return Err(DecodeError::Foreign);
    };
    if version != build::version() {
        return Err(DecodeError::OtherVersion(version));
    }

    serde_json::from_value(body).map_err(DecodeError::OtherBuild)
}
