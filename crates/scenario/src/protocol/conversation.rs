//! Defines the requests that a user's own Rust code sends to a running scenario, and their replies.
//!
//! A step written in Rust sends them over a channel. A fixture, which gives a user's test a running
//! deployment, sends them over a pipe to a child process.

use super::{DecodeError, decode, encode};
use redis_conformance_verdicts::finding::Finding;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{fmt, net::SocketAddr, str::FromStr};
use tokio::sync::oneshot;

/// A request to a running scenario. It does not implement `Debug`, because a step may contain a
/// password.
#[derive(Serialize, Deserialize)]
pub enum ScenarioRequest {
    /// Run these lines of Gherkin.
    Steps(String),
    /// Run `step`, which may prepare for the `later` steps. `None` stands for a step that the user
    /// implements.
    StepBefore { step: ParsedStep, later: Vec<Option<ParsedStep>> },
    /// Reply with the outcome of the steps that ran before the user's code, as if that code had run
    /// them.
    Earlier,
    /// Return the answers to the last request that a step has sent to the deployment.
    Answers,
    /// Return a loopback address for the Service of this name.
    Service(String),
    /// Return a loopback URL for the master, including the credentials.
    Master,
}

/// A step that the user's own Cucumber runner has parsed.
#[derive(Serialize, Deserialize)]
pub struct ParsedStep {
    /// The text of the step, including its keyword.
    pub line: String,
    pub doc_string: Option<String>,
    pub table: Option<Vec<Vec<String>>>,
}

/// The reply to a [`ScenarioRequest`] that succeeded.
#[derive(Debug, Serialize, Deserialize)]
pub enum ScenarioReply {
    /// The steps passed. Holds their warnings, and any notes that limit what the pass proves.
    Done(Vec<String>),
    Answers(Vec<RecordedAnswer>),
    Address(SocketAddr),
    Url(Hidden<String>),
}

/// The reason why a [`ScenarioRequest`] failed. It contains no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScenarioRequestError {
    pub text: String,
    /// Whether the manifests are at fault. If not, the failure says nothing about them.
    pub is_violation: bool,
}

pub type ReplyResult = Result<ScenarioReply, ScenarioRequestError>;

/// A [`ScenarioRequest`], and the channel for its reply.
pub type PendingRequest = (ScenarioRequest, oneshot::Sender<ReplyResult>);

/// One answer to a request that a step has sent to the deployment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordedAnswer {
    pub text: Hidden<String>,
    pub json: Hidden<Option<Value>>,
    /// The HTTP status or the exit code.
    pub status: Option<i32>,
    pub is_success: bool,
    /// The request and its answer for display, without secrets.
    pub shown: String,
}

/// A value that `Debug` prints as `***`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Hidden<T>(pub T);

impl<T> fmt::Debug for Hidden<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl ScenarioRequestError {
    /// Creates an error that says nothing about the manifests.
    pub fn no_verdict(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_violation: false }
    }

    /// Creates an error from the message, followed by each finding with its location and its fix.
    pub fn explained(message: &str, findings: &[Finding], is_violation: bool) -> Self {
        let mut lines = vec![message.to_owned()];
        for finding in findings {
            if !message.contains(&finding.text) {
                lines.push(format!("{}: {}", finding.label(), finding.text));
            }
            if let Some(place) = &finding.place {
                lines.push(format!("  --> {place}"));
            }
            if let Some(fix) = &finding.fix {
                lines.push(format!("  fix: {}", fix.text));
            }
        }
        Self { text: lines.join("\n"), is_violation }
    }
}

impl ScenarioRequest {
    /// Encodes the request as one line, without the newline.
    pub(super) fn line(&self) -> serde_json::Result<String> {
        encode(self)
    }
}

impl FromStr for ScenarioRequest {
    type Err = DecodeError;

    fn from_str(line: &str) -> Result<Self, DecodeError> {
        decode(line)
    }
}

/// Sends a reply. It is not an error if the receiver has stopped waiting.
pub(crate) fn send_scenario_reply(reply_to: oneshot::Sender<ReplyResult>, reply: ReplyResult) {
    if reply_to.send(reply).is_err() {
        tracing::debug!("the reply is no longer awaited");
    }
}
