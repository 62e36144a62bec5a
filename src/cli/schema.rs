//! `schema`: prints the JSON Schema of the config file.

use super::{CommandError, output::print};
use clap::Args;

/// Print the JSON Schema of the config file, with which an editor completes and checks it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Then begin the config file with: # yaml-language-server: $schema=redis-conformance.schema.json
  redis-conformance schema > redis-conformance.schema.json")]
pub(super) struct SchemaArgs {}

impl SchemaArgs {
    pub(super) fn run(&self) -> Result<(), CommandError> {
        print(&redis_conformance_plan::config_file::schema())
    }
}
