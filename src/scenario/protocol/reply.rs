//! What a run tells its caller.

use super::{DecodeError, conversation::Replied, decode, encode};
use crate::verdicts::{ScenarioResult, Verdict};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    io::{self, Write as _},
    str::FromStr,
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// A line that says what a long run waits for.
    Waiting(String),
    /// All scenarios of a test have ended.
    Test { name: String, outcome: TestOutcome },
    /// A scenario of a comparison has ended. The results at the end may add that another fault
    /// blocked it.
    Scenario(Box<ScenarioResult>),
    /// The report, in the format of `--format`.
    Report(String),
    /// What a comparison came to, and why the run has its exit code.
    Finished { results: Results, reason: String },
    /// The request of a fixture is understood.
    Accepted,
    /// To a fixture, before each reply: all remarks of the run so far.
    Remarks(BTreeSet<String>),
    /// To a fixture: one for each of its asks.
    Reply(Replied),
    /// The command failed, with all causes. It may follow the results, if cleaning up failed.
    Failed(String),
}

impl Message {
    pub(crate) fn line(&self) -> serde_json::Result<String> {
        encode(self)
    }

    pub(crate) fn send(&self) -> io::Result<()> {
        writeln!(io::stdout(), "{}", self.line()?)
    }
}

impl FromStr for Message {
    type Err = DecodeError;

    fn from_str(line: &str) -> Result<Self, DecodeError> {
        decode(line)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TestOutcome {
    /// `notes` are what "ok" would hide: changes of the manifests, warnings, tolerated losses and
    /// second attempts.
    Passed {
        notes: Vec<String>,
    },
    /// Nothing failed, but the target could not run every scenario, or a member was not asked.
    Incomplete {
        reason: String,
    },
    Failed {
        report: String,
    },
}

/// A verdict whose remarks say what they are about.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) scenarios: Vec<ScenarioResult>,
    pub(crate) remarks: Vec<Remark>,
    pub(crate) interrupted: bool,
}

impl Results {
    pub(crate) fn into_verdict(self) -> Verdict {
        let remarks = self.remarks.into_iter().map(|remark| remark.text).collect();
        Verdict {
            scenarios: self.scenarios,
            remarks,
            interrupted: self.interrupted,
            ..Verdict::default()
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remark {
    pub(crate) text: String,
    pub(crate) kind: RemarkKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RemarkKind {
    Note,
    /// Something else ran for an image or a container runtime.
    StandIn,
    /// A program of this machine ran, because the registry did not give the image.
    FailedPull {
        image: String,
    },
    /// Something was left out, because the change is not trusted.
    Refusal,
}
