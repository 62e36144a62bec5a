//! The flag that lets `verify` and `gate` start applications.

use super::session::Session;
use crate::scenario::case::Case;
use clap::{Args, builder::NonEmptyStringValueParser};

#[derive(Debug, Args)]
pub(super) struct ApplicationFlags {
    /// Also start the workloads that use Redis, or only these, and test whether they listen again after an outage. On a cluster, name them.
    #[arg(long = "run-applications", value_name = "WORKLOAD", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(super) workloads: Option<Vec<String>>,
}

/// Why a run that was to start these applications, or all, did not.
pub(super) fn not_started(names: &[String], session: &Session, cases: &[Case]) -> Option<String> {
    let starts = |name: &str| session.subjects.all.iter().any(|subject| session.wait_for(subject.workers()).starts(name));
    match names.iter().find(|name| !starts(name)) {
        Some(name) => Some(format!("--run-applications: the manifests have no application {name}")),
        None if cases.iter().any(Case::runs_applications) => None,
        None if session.subjects.all.iter().all(|subject| session.wait_for(subject.workers()).is_empty()) => {
            Some("--run-applications: no workload has the address of a Redis; name one, such as --run-applications=worker".into())
        }
        None => Some("--run-applications: it applies to pod-deleted, container-killed, failover and node-lost of a path".into()),
    }
}
