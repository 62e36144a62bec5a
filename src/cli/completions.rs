//! Shell completions and the man page, made from the arguments themselves.

use super::{CliArguments, CommandError, output::print};
use anyhow::Context as _;
use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

/// Print a completion script for your shell.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # bash: complete commands and options in this shell
  source <(redis-conformance completions bash)

  # fish: complete them in every new shell
  redis-conformance completions fish > ~/.config/fish/completions/redis-conformance.fish")]
pub(super) struct Completions {
    /// Shell to print the script for.
    #[arg(value_enum)]
    shell: Shell,
}

impl Completions {
    pub(super) fn run(&self) -> Result<(), CommandError> {
        let mut text = Vec::new();
        clap_complete::generate(
            self.shell,
            &mut CliArguments::command(),
            env!("CARGO_PKG_NAME"),
            &mut text,
        );
        print(&String::from_utf8_lossy(&text))
    }
}

/// Prints the man page.
pub(super) fn print_man_page() -> Result<(), CommandError> {
    let mut text = Vec::new();
    clap_mangen::Man::new(CliArguments::command())
        .render(&mut text)
        .context("the man page cannot be made")?;
    print(&String::from_utf8_lossy(&text))
}
