//! The flag that lets `verify` and `gate` start applications.

use clap::{Args, builder::NonEmptyStringValueParser};

#[derive(Debug, Args)]
pub(super) struct ApplicationFlags {
    /// Also start the workloads that use Redis, or only these, and test whether they listen again after an outage. On a cluster, name them.
    #[arg(long = "run-applications", value_name = "WORKLOAD", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(super) workloads: Option<Vec<String>>,
}
