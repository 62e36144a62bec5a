//! The messages that `verify` sends to the process that started it. Each message is one line of
//! JSON on standard output.
//!
//! That process may be a test program, or a fixture, through which a user's test drives a running
//! deployment. It may also be a command that runs a comparison: it tests the manifests before and
//! after a change.

use super::{DecodeError, conversation::ReplyResult, decode, encode};
use redis_conformance_base::output::{Stream, Syntax};
use redis_conformance_manifest::Remark;
use redis_conformance_verdicts::{ScenarioResult, Verdict};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, io, str::FromStr};

/// One line of the reply.
#[derive(Debug, Serialize, Deserialize)]
pub enum RunMessage {
    /// A progress line that says what a long run is waiting for.
    Waiting(String),
    /// All scenarios of a test have ended.
    Test { name: String, outcome: TestOutcome },
    /// A scenario of a comparison has ended. The final results may still mark it as blocked by
    /// another fault.
    Scenario(Box<ScenarioResult>),
    /// The report, in the format of `--format`.
    Report(String),
    /// The final results of a comparison, and the reason for the exit code.
    Finished { results: RunResults, reason: String },
    /// Confirms to a fixture that its request was understood.
    Accepted,
    /// All remarks of the run so far. Sent to a fixture before each reply.
    Remarks(BTreeSet<String>),
    /// The reply to one request of a fixture.
    Reply(ReplyResult),
    /// The command failed. Holds the error with all its causes. This message may follow the
    /// results, if cleaning up failed.
    Failed(String),
}

impl RunMessage {
    /// Encodes the message as one line, without the newline.
    pub fn line(&self) -> serde_json::Result<String> {
        encode(self)
    }

    /// Writes the message to standard output.
    pub fn send(&self) -> io::Result<()> {
        Stream::Stdout.print(&(self.line()? + "\n"), Syntax::Json)
    }
}

impl FromStr for RunMessage {
    type Err = DecodeError;

    fn from_str(line: &str) -> Result<Self, DecodeError> {
        decode(line)
    }
}

/// The result of one test, which may consist of several scenarios.
#[derive(Debug, Serialize, Deserialize)]
pub enum TestOutcome {
    /// `notes` lists what a plain "ok" would hide: changes to the manifests, warnings, tolerated
    /// losses and retries.
    Passed {
        notes: Vec<String>,
    },
    /// Nothing failed, but the target (the place where the pods run) could not run every scenario,
    /// or a check left out one of the things that it covers, such as a server or an alert.
    Incomplete {
        reason: String,
    },
    Failed {
        report: String,
    },
}

/// The part of a [`Verdict`] that a comparison needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunResults {
    pub scenarios: Vec<ScenarioResult>,
    pub remarks: Vec<Remark>,
    pub interrupted: bool,
}

impl RunResults {
    pub fn into_verdict(self) -> Verdict {
        Verdict {
            scenarios: self.scenarios,
            remarks: self.remarks,
            interrupted: self.interrupted,
            ..Verdict::default()
        }
    }
}
