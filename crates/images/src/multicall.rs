//! Lets this binary act as other programs inside a container, the way BusyBox does.
//!
//! Stand-ins contain this binary under names such as `redis-server` or `grep`. Our helper pods
//! start it with a hidden first argument such as `__pause`.

use super::{canary, entrypoint, grep, netcat};
use nix::{
    sys::signal::{SigSet, Signal},
    unistd::getuid,
};
use std::{env, ffi::OsString, hint::black_box, path::Path, process::ExitCode, time::Duration};

/// The hidden command of a client pod's main process. It waits for SIGTERM or SIGINT.
pub const PAUSE: &str = "__pause";
/// The hidden command of a pod that tests which limits its cluster enforces. It prints its uid and
/// then allocates more memory than its limit allows.
pub const GLUTTON: &str = "__glutton";
/// The hidden command of a TCP server that sends a greeting to every client.
pub const GREETER: &str = "__greeter";
/// The hidden command that waits until its pod's network is closed. The next arguments are the
/// address of a greeter and, optionally, the seconds after which it gives up and a name to resolve.
pub const HOLD_COMMAND: &str = "__hold";
/// The hidden command of an init container that waits until it can connect to the host and port in
/// the next two arguments.
pub const ADMISSION_COMMAND: &str = "__admission";
/// The hidden command that makes a pod drop the packets of the addresses in the next argument, a
/// JSON list.
pub const DROP_COMMAND: &str = "__drop";

/// The memory that [`exceed_memory_limit`] allocates. It is little enough not to harm a machine
/// that enforces no limits.
const ALLOCATED_MIB: usize = 256;
const MIB: usize = 1 << 20;

/// Runs the program that this binary's name or first argument selects, and returns its exit code.
/// Returns `None` if they select none.
///
/// Call this before anything else.
#[must_use]
pub fn multicall() -> Option<ExitCode> {
    let mut command_line = env::args_os();
    let invoked_as = command_line.next()?;
    let name = Path::new(&invoked_as).file_name()?.to_str()?;
    let arguments: Vec<OsString> = command_line.collect();

    match name {
        entrypoint::NAME => Some(entrypoint::entrypoint(arguments)),
        "redis-server" | "valkey-server" => {
            Some(entrypoint::exec_server("redis-server", &arguments))
        }
        "redis-sentinel" | "valkey-sentinel" => {
            Some(entrypoint::exec_server("redis-sentinel", &arguments))
        }
        "redis-cli" | "valkey-cli" if Path::new(entrypoint::REAL_CLI).exists() => {
            Some(entrypoint::exec_valkey_cli(&arguments))
        }
        grep::NAME => Some(grep::grep(&arguments)),
        netcat::NAME => Some(netcat::netcat(&arguments)),
        _ => run_hidden_command(&arguments),
    }
}

/// Returns `None` if the first argument is not a hidden command, or if its operands are invalid.
fn run_hidden_command(arguments: &[OsString]) -> Option<ExitCode> {
    match arguments.first()?.to_str()? {
        PAUSE => Some(wait_for_termination()),
        GLUTTON => Some(exceed_memory_limit()),
        GREETER => Some(canary::run_greeter()),
        HOLD_COMMAND => {
            let greeter = arguments.get(1)?.to_str()?.parse().ok()?;
            let limit = match arguments.get(2) {
                Some(seconds) => Some(Duration::from_secs(seconds.to_str()?.parse().ok()?)),
                None => None,
            };
            Some(canary::run_hold(greeter, limit, arguments.get(3).and_then(|name| name.to_str())))
        }
        ADMISSION_COMMAND => {
            let host = arguments.get(1)?.to_str()?;
            let port = arguments.get(2)?.to_str()?.parse().ok()?;
            Some(canary::await_admission(host, port))
        }
        _ => None,
    }
}

fn exceed_memory_limit() -> ExitCode {
    println!("uid {}", getuid());
    let blocks: Vec<Vec<u8>> = (0..ALLOCATED_MIB).map(|_| black_box(vec![1; MIB])).collect();
    println!("took {} MiB", blocks.len());
    ExitCode::SUCCESS
}

fn wait_for_termination() -> ExitCode {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGTERM);
    signals.add(Signal::SIGINT);

    // No other thread exists yet, so a blocked signal stays pending until `wait` takes it.
    match signals.thread_block().and_then(|()| signals.wait()) {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("redis-conformance: waiting for a signal: {error}");
            ExitCode::FAILURE
        }
    }
}
