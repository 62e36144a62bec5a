//! Dispatches the internal commands, which this program runs when it is started under another name
//! or with a hidden first argument.

use crate::cli::{output::print, print_problem, this_build};
use redis_conformance_images as image;
use redis_conformance_local::node;
use redis_conformance_plan::example_server;
use redis_conformance_runbook::kubectl;
use redis_conformance_systems::BUILT_INS;
use redis_conformance_traffic::agent;
use std::{env, process::ExitCode};

/// Runs the internal command that this process was started for. Returns `None` if there is none.
/// Call it before anything else.
pub(super) fn run_internal_command() -> Option<ExitCode> {
    if agent::is_called() {
        return Some(agent::main());
    }
    // `multicall` plays the program of an image. It comes before `kubectl`, because both answer to
    // `valkey-cli`: in a container that name must be the image's program, not the stub that
    // refuses the command in a runbook (a shell step).
    if let Some(code) = image::multicall() {
        return Some(code);
    }
    if kubectl::is_called() {
        return Some(kubectl::main());
    }

    example_server::run_if_invoked_as_server(BUILT_INS.servers())
        .or_else(|| node::dispatch(super::main_in_node))
        .or_else(identify)
}

/// Prints the identity of this build, if the first argument asks for it.
fn identify() -> Option<ExitCode> {
    if env::args_os().nth(1)? != this_build::IDENTIFY_ARGUMENT {
        return None;
    }

    Some(match print(&format!("{}\n", this_build::identity())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => print_problem(&problem).into(),
    })
}
