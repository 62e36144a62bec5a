//! What a team's own code asks of a running scenario, and the replies. A step in Rust asks over a
//! channel, and a fixture over a pipe.

use super::{DecodeError, decode, encode};
use crate::verdicts::finding::Finding;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{fmt, net::SocketAddr, str::FromStr};
use tokio::sync::oneshot;

/// It has no `Debug`, because a step may hold a password.
#[derive(Serialize, Deserialize)]
pub(crate) enum Ask {
    /// Run these lines of Gherkin.
    Steps(String),
    /// Run this step, which may prepare for the later ones. `None` is a step of the team.
    StepBefore { step: ParsedStep, later: Vec<Option<ParsedStep>> },
    /// Reply for the steps before the team's code, as if it had run them.
    Earlier,
    /// Give the answers to the last request.
    Answers,
    /// Give a loopback address for the Service of this name.
    Service(String),
    /// Give a URL on loopback for the master, with the login.
    Master,
}

/// A step that the team's own Cucumber has read.
#[derive(Serialize, Deserialize)]
pub(crate) struct ParsedStep {
    /// With its keyword.
    pub(crate) line: String,
    pub(crate) doc_string: Option<String>,
    pub(crate) table: Option<Vec<Vec<String>>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// With the warnings of the steps, and what limits their tick.
    Done(Vec<String>),
    Answers(Vec<Answered>),
    Address(SocketAddr),
    Url(Hidden<String>),
}

/// Why there is no reply. It holds no secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Refusal {
    pub(crate) text: String,
    pub(crate) is_violation: bool,
}

pub(crate) type Replied = Result<Reply, Refusal>;
/// An ask, and where its reply goes.
pub(crate) type Question = (Ask, oneshot::Sender<Replied>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Answered {
    pub(crate) text: Hidden<String>,
    pub(crate) json: Hidden<Option<Value>>,
    /// Of HTTP, or an exit code.
    pub(crate) status: Option<i32>,
    pub(crate) is_success: bool,
    /// The request and its answer, without secrets.
    pub(crate) shown: String,
}

/// A value that `Debug` leaves out.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Hidden<T>(pub(crate) T);

impl<T> fmt::Debug for Hidden<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Refusal {
    /// One that says nothing about the manifests.
    pub(crate) fn no_verdict(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_violation: false }
    }

    /// The message, and below it each cause with its line and its fix.
    pub(crate) fn explained(message: &str, findings: &[Finding], is_violation: bool) -> Self {
        let mut lines = vec![message.to_owned()];
        for finding in findings {
            lines.extend(
                (!message.contains(&finding.text))
                    .then(|| format!("{}: {}", finding.label(), finding.text)),
            );
            lines.extend(finding.place.iter().map(|place| format!("  --> {place}")));
            lines.extend(finding.fix.iter().map(|fix| format!("  fix: {}", fix.text)));
        }
        Self { text: lines.join("\n"), is_violation }
    }
}

impl Ask {
    pub(super) fn line(&self) -> serde_json::Result<String> {
        encode(self)
    }
}

impl FromStr for Ask {
    type Err = DecodeError;

    fn from_str(line: &str) -> Result<Self, DecodeError> {
        decode(line)
    }
}

/// Gives the reply to code that may have stopped waiting for it.
pub(crate) fn answer(asker: oneshot::Sender<Replied>, replied: Replied) {
    if asker.send(replied).is_err() {
        tracing::debug!("the reply is no longer awaited");
    }
}
