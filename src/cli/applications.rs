//! The flag that lets `verify` and `gate` start applications.

use super::headings;
use clap::{Args, builder::NonEmptyStringValueParser};

#[derive(Debug, Args)]
pub(super) struct ApplicationFlags {
    /// Test whether workers take jobs again after an outage.
    ///
    /// This starts the workloads that use Redis, or only the named ones. On a cluster, name them.
    #[arg(long = "run-applications", value_name = "WORKLOAD", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(help_heading = headings::SELECTION)]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(super) workloads: Option<Vec<String>>,
}
