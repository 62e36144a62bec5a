//! Finds and starts the program that cargo has built for the tests.

use std::process::Command;

/// The absolute path of `redis-conformance`.
pub(crate) const PATH: &str = env!("CARGO_BIN_EXE_redis-conformance");

/// A command that starts the program, without arguments.
pub(crate) fn command() -> Command {
    Command::new(PATH)
}
