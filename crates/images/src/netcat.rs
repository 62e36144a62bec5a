//! Provides `nc -z`, with which scripts wait until a port is open. The images of Alpine and BusyBox
//! have that option, and Debian's build of BusyBox does not.
//!
//! When programs of this machine run in place of such an image, this binary is installed there
//! under the name `nc`. The module `multicall` then calls [`netcat`], which leaves every other use
//! to a real `nc`.

use super::shell;
use std::{
    ffi::OsString,
    io,
    net::{SocketAddr, TcpStream, ToSocketAddrs},
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
    time::Duration,
};

/// The name under which this program acts as the wrapper.
pub const NAME: &str = "nc";
const BUSYBOX: &str = "/bin/busybox";
const MACHINE_NC: &str = "/bin/nc";
/// A shell's exit code for a command that does not exist.
const COMMAND_NOT_FOUND: u8 = 127;

/// A call such as `nc -zv -w 2 redis 6379`.
#[derive(Debug, Default, PartialEq, Eq)]
struct PortTest<'a> {
    host: &'a str,
    /// `None` if the port is a part of `host`, as in `redis:6379`.
    port: Option<&'a str>,
    /// The value of `-w`.
    timeout_seconds: Option<&'a str>,
    /// How often `-v` is given.
    verbosity: usize,
}

impl<'a> PortTest<'a> {
    /// Returns `None` unless the arguments ask for a test of one TCP port.
    fn parse(arguments: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut test = Self::default();
        let mut has_z = false;
        let mut operands = Vec::new();
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let Some(mut flags) = argument.strip_prefix('-') else {
                operands.push(argument);
                continue;
            };
            if let Some((before, value)) = flags.split_once('w') {
                flags = before;
                test.timeout_seconds =
                    Some(if value.is_empty() { arguments.next()? } else { value });
            }
            for flag in flags.chars() {
                match flag {
                    'z' => has_z = true,
                    'v' => test.verbosity += 1,
                    // BusyBox resolves the host even with `-n`.
                    'n' => {}
                    _ => return None,
                }
            }
        }

        (test.host, test.port) = match operands[..] {
            [host] => (host, None),
            [host, port] => (host, Some(port)),
            _ => return None,
        };
        has_z.then_some(test)
    }

    /// Connects once. Returns `None` if the port or the timeout is not a number.
    fn run(&self) -> Option<PortTestResult> {
        let (name, port) = match self.port {
            Some(port) => (self.host, port),
            None => self.host.rsplit_once(':')?,
        };
        let port: u16 = port.parse().ok()?;
        let timeout_seconds: u64 = self.timeout_seconds.unwrap_or("0").parse().ok()?;

        let Some(address) = resolve(name, port) else {
            let output = format!("{NAME}: bad address '{}'\n", self.host);
            return Some(PortTestResult { is_open: false, output });
        };
        let connection = match timeout_seconds {
            0 => TcpStream::connect(address),
            seconds => TcpStream::connect_timeout(&address, Duration::from_secs(seconds)),
        };
        let output = self.describe(address, connection.as_ref().err());
        Some(PortTestResult { is_open: connection.is_ok(), output })
    }

    /// Returns what BusyBox prints about the attempt. A script may search that for `open`.
    fn describe(&self, address: SocketAddr, error: Option<&io::Error>) -> String {
        let is_refused =
            error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
        let required_verbosity = if is_refused { 2 } else { 1 };
        match error {
            _ if self.verbosity < required_verbosity => String::new(),
            None => format!("{} ({address}) open\n", self.host),
            Some(error) => format!("{NAME}: {} ({address}): {error}\n", self.host),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct PortTestResult {
    is_open: bool,
    /// The text for standard error.
    output: String,
}

/// Returns the one address that BusyBox tries: the first of IPv4, or else the first.
fn resolve(name: &str, port: u16) -> Option<SocketAddr> {
    let name = name.trim_start_matches('[').trim_end_matches(']');
    (name, port).to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6)
}

/// Whether `nc` with these arguments only tests a port, which the wrapper does as the image does.
pub fn is_port_test(arguments: &[String]) -> bool {
    PortTest::parse(arguments.iter().map(String::as_str)).is_some()
}

/// Tests the port, or replaces this process with a real `nc` that has the options.
pub(super) fn netcat(arguments: &[OsString]) -> ExitCode {
    let words: Vec<_> = arguments.iter().map(|argument| argument.to_string_lossy()).collect();
    let port_test = PortTest::parse(words.iter().map(AsRef::as_ref));
    if let Some(result) = port_test.and_then(|test| test.run()) {
        eprint!("{}", result.output);
        return if result.is_open { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }

    let needs_full_version = shell::busybox_lacks_option(NAME, &words);
    let programs = if needs_full_version { &[MACHINE_NC][..] } else { &[BUSYBOX, MACHINE_NC] };
    for program in programs {
        let error = Command::new(program).arg0(NAME).args(arguments).exec();
        if error.kind() != io::ErrorKind::NotFound {
            eprintln!("{NAME}: {error}");
            return ExitCode::FAILURE;
        }
    }

    // As with any tool that the stand-in lacks, the scenario is then not tested.
    eprintln!("{NAME}: not found");
    ExitCode::from(COMMAND_NOT_FOUND)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use std::net::TcpListener;

    fn run(arguments: &str, port: u16) -> Option<PortTestResult> {
        PortTest::parse(arguments.replace("PORT", &port.to_string()).split(' '))?.run()
    }

    // The expected output is that of BusyBox 1.37, built with `NC_110_COMPAT` as in the images.
    #[rstest]
    #[case("-z 127.0.0.1 PORT", "")]
    #[case("-z -w 2 localhost PORT", "")]
    #[case("-nzw2 127.0.0.1 PORT", "")]
    #[case("127.0.0.1 PORT -z -w 0", "")]
    #[case("-zv localhost PORT", "localhost (127.0.0.1:PORT) open\n")]
    #[case("-vzw 1 127.0.0.1 PORT", "127.0.0.1 (127.0.0.1:PORT) open\n")]
    #[case("-vz localhost:PORT", "localhost:PORT (127.0.0.1:PORT) open\n")]
    fn an_open_port_is_reported_as_by_busybox(#[case] arguments: &str, #[case] output: &str) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let output = output.replace("PORT", &port.to_string());
        assert_eq!(run(arguments, port), Some(PortTestResult { is_open: true, output }));
    }

    #[rstest]
    fn a_closed_port_fails_silently(#[values("-z", "-zv", "-w 2 -vz")] options: &str) {
        // The client's end of a connection holds a port on which nothing listens.
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let client = listener.local_addr().and_then(TcpStream::connect).expect("a connection");
        let address = client.local_addr().expect("an address");

        let result = run(&format!("{options} 127.0.0.1 PORT"), address.port());
        assert_eq!(result, Some(PortTestResult { is_open: false, output: String::new() }));
    }

    #[rstest]
    #[case::sends_data("-w 1 127.0.0.1 PORT")]
    #[case::udp("-zu 127.0.0.1 PORT")]
    #[case::listens("-l -p PORT")]
    #[case::no_port("-z 127.0.0.1")]
    #[case::named_port("-z 127.0.0.1 redis")]
    #[case::no_timeout("-z 127.0.0.1 PORT -w")]
    fn any_other_use_is_left_to_a_real_nc(#[case] arguments: &str) {
        assert_eq!(run(arguments, 0), None);
    }
}
