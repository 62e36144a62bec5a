//! The parts that this program plays under another name or a hidden first argument; it is their
//! front door only.

use crate::{
    base::build,
    plan::example_server,
    scenario::runbook::kubectl,
    survival::traffic::agent,
    systems::BUILT_INS,
    targets::{image, local::node},
};
use std::{env, process::ExitCode};

/// Plays the part that the program was started for, if it was started for one; to be called before
/// anything else.
pub(super) fn played() -> Option<ExitCode> {
    agent::is_called()
        .then(agent::main)
        // In a container, `valkey-cli` is that of the image and not the one that a runbook is
        // refused.
        .or_else(image::multicall)
        .or_else(|| kubectl::is_called().then(kubectl::main))
        .or_else(|| example_server::played(BUILT_INS.servers()))
        .or_else(|| node::dispatch(super::within))
        .or_else(identify)
}

fn identify() -> Option<ExitCode> {
    env::args_os().nth(1).filter(|first| first == build::IDENTIFY)?;
    println!("{}", build::identity());
    Some(ExitCode::SUCCESS)
}
