//! The client side of the built-in tools. This program acts as the client when it is started under
//! the name `kubectl`, `docker` or similar: by a shell block of a runbook, or by a user after
//! `verify --keep`.
//!
//! The client sends its arguments over a Unix socket to the harness, and prints the answer. It does
//! not interpret the arguments, so that parsing, formatting and refusing are all done in the
//! harness.

use super::{
    scratch::launcher,
    tools::BuiltInTool,
    wire::{self, CallHeader, FrameTag, HEAD_LENGTH, SOCKET_FILE, SOCKET_VARIABLE},
};
use nix::sys::stat::{Mode, umask};
use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    fs::File,
    io::{self, Read, Write},
    os::{fd::AsRawFd, unix::net::UnixStream},
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
};

/// The exit code after writing to a closed pipe: 128 + SIGPIPE, which is what a shell reports for
/// the real `kubectl`.
const CLOSED_PIPE: u8 = 141;
/// A socket's path may have at most 107 bytes. Paths of this length or more are shortened.
const LONG_SOCKET_PATH: usize = 100;
const INPUT_BUFFER_SIZE: usize = 64 * 1024;
const INVALID_FRAME: &str = "the harness sent what is no frame";

/// Whether this program was started under the name of a runbook's tool, such as `kubectl`, or
/// in order to start a block.
#[must_use]
pub fn is_called() -> bool {
    let name = program_name();
    name == launcher::NAME || BuiltInTool::named(&name).is_some()
}

/// Returns the file name by which this program was called.
fn program_name() -> String {
    let path = PathBuf::from(env::args_os().next().unwrap_or_default());
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Forwards this process's command line to the harness, and returns the call's exit code. As the
/// launcher, starts a block instead.
pub fn main() -> ExitCode {
    let result = if program_name() == launcher::NAME {
        launcher::run().map(|()| 0).map_err(|error| format!("{error:#}"))
    } else {
        forward_call()
    };
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            let _ = writeln!(io::stderr(), "error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the call's exit code, or an error message for the user.
fn forward_call() -> Result<u8, String> {
    let program = program_name();
    let Some(socket) = find_socket() else {
        return Err(format!(
            "this {program} is redis-conformance and works in its runbooks only ({SOCKET_VARIABLE} is not \
             set), or by the whole path that `verify --keep` prints"
        ));
    };

    let header = describe_call(program)?;
    let mut line = serde_json::to_vec(&header).map_err(connection_lost)?;
    line.push(b'\n');

    let mut stream = connect(&socket)
        .map_err(|error| format!("the harness does not answer at {}: {error}", socket.display()))?;
    stream.write_all(&line).map_err(connection_lost)?;
    handle_frames(&mut stream)
}

/// Collects this process's arguments, umask, working directory and environment.
fn describe_call(program: String) -> Result<CallHeader, String> {
    let argv = env::args_os().skip(1).map(utf8_argument).collect::<Result<_, _>>()?;

    // The umask can be read only by setting it, so set it back at once.
    let mask = umask(Mode::empty());
    umask(mask);

    let cwd =
        env::current_dir().map_err(|error| format!("the working directory is gone: {error}"))?;
    Ok(CallHeader { program, argv, cwd, umask: mask.bits() as u32, variables: utf8_variables() })
}

fn utf8_argument(argument: OsString) -> Result<String, String> {
    argument.into_string().map_err(|argument| format!("an argument is no UTF-8: {argument:?}"))
}

/// Returns the environment variables whose name and value are valid UTF-8.
fn utf8_variables() -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for (name, value) in env::vars_os() {
        if let (Ok(name), Ok(value)) = (name.into_string(), value.into_string()) {
            variables.insert(name, value);
        }
    }
    variables
}

/// Acts on each frame from the harness until the exit code arrives, and returns that code. A frame
/// is one message: a head with its tag and length, and then its content.
fn handle_frames(stream: &mut UnixStream) -> Result<u8, String> {
    loop {
        let mut head = [0; HEAD_LENGTH];
        stream.read_exact(&mut head).map_err(connection_lost)?;
        let (tag, length) = wire::decode_head(head).ok_or(INVALID_FRAME)?;
        let mut content = vec![0; length];
        stream.read_exact(&mut content).map_err(connection_lost)?;

        let handled = match tag {
            FrameTag::Out => io::stdout().write_all(&content).and_then(|()| io::stdout().flush()),
            FrameTag::Err => io::stderr().write_all(&content),
            // The call reads standard input, as `kubectl apply -f -` does.
            FrameTag::WantInput => stream.try_clone().map(send_input_in_background),
            FrameTag::Exit => {
                return content.first().copied().ok_or_else(|| INVALID_FRAME.to_owned());
            }
            // Input only travels from us to the harness.
            FrameTag::Input => return Err(INVALID_FRAME.to_owned()),
        };
        match handled {
            Ok(()) => {}
            // The reader of our output has gone, as in `kubectl logs redis-0 | head -1`.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(CLOSED_PIPE),
            Err(error) => return Err(connection_lost(error)),
        }
    }
}

fn connection_lost(error: impl Into<io::Error>) -> String {
    let error: io::Error = error.into();
    format!("the harness broke off before this call was done: {error}")
}

/// Returns the path of the harness's socket.
///
/// The socket near the program takes precedence over the environment variable. After
/// `verify --keep`, a user can thus call `DIR/bin/kubectl` without setting the variable. And if the
/// variable still names the socket of another scenario, the call does not go there by mistake.
fn find_socket() -> Option<PathBuf> {
    socket_near_program().or_else(|| env::var_os(SOCKET_VARIABLE).map(PathBuf::from))
}

/// If this program was called as `DIR/bin/NAME`, returns the socket in `DIR`, if there is one.
fn socket_near_program() -> Option<PathBuf> {
    let called_as = PathBuf::from(env::args_os().next()?);
    let bin = called_as.parent().filter(|bin| !bin.as_os_str().is_empty())?;
    let socket = bin.join("..").join(SOCKET_FILE);
    socket.exists().then_some(socket)
}

/// Returns a path to the socket that is short enough to bind or connect to.
///
/// A long path is replaced by one that goes through a file descriptor of the socket's directory.
/// That open directory is returned too, and must be kept for as long as the path is used.
pub(super) fn short_path(socket: &Path) -> io::Result<(PathBuf, Option<File>)> {
    if socket.as_os_str().len() < LONG_SOCKET_PATH {
        return Ok((socket.to_owned(), None));
    }

    let (Some(directory), Some(name)) = (socket.parent(), socket.file_name()) else {
        return Err(io::ErrorKind::InvalidFilename.into());
    };
    let directory = File::open(directory)?;
    let path = Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name);
    Ok((path, Some(directory)))
}

fn connect(socket: &Path) -> io::Result<UnixStream> {
    let (path, _open_directory) = short_path(socket)?;
    UnixStream::connect(path)
}

/// Sends standard input from another thread, because the call may finish before the input ends.
fn send_input_in_background(mut stream: UnixStream) {
    thread::spawn(move || send_input(&mut stream));
}

/// Sends standard input in frames. The last frame is empty.
fn send_input(stream: &mut UnixStream) -> io::Result<()> {
    let mut buffer = vec![0; INPUT_BUFFER_SIZE];
    loop {
        let length = io::stdin().read(&mut buffer)?;
        stream.write_all(&wire::encode_head(FrameTag::Input, length))?;
        stream.write_all(&buffer[..length])?;
        if length == 0 {
            return Ok(());
        }
    }
}
