//! Small programs that run in pods to test whether connections between pods get through.
//!
//! The *greeter* is a TCP server that sends a fixed greeting to every client. The *hold* waits
//! until network policies keep its pod from one of the greeter's ports. A third program waits until
//! they admit its pod. All three are hidden commands of this binary, which the module `multicall`
//! starts.

use redis_conformance_base::wait::{at_most, pause};
use std::{
    future::pending,
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    process::ExitCode,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, lookup_host},
};

/// The greeter's port. It is unprivileged, so any user can bind it.
pub const GREETER_PORT: u16 = 8379;
/// The greeter's second port, which the policies of a closed network forbid.
pub const FORBIDDEN_PORT: u16 = 8380;
/// The exit code of a hold that has given up.
pub const STAYS_OPEN: u8 = 3;
/// The longest time that a network plugin may take to learn of a new pod.
pub const POLICY_DELAY: Duration = Duration::from_secs(20);

/// The text that the greeter sends. A proxy may accept a connection for a pod that it then blocks,
/// so only this text proves that the pod itself was reached.
const GREETING: &[u8] = b"redis-conformance\n";
/// The timeout of one attempt. A connection within a cluster takes less.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How much later than the allowed port the forbidden one may answer.
const ANSWER_MARGIN: Duration = Duration::from_millis(50);
/// How many attempts in a row must find the network closed, because a packet may get lost.
const AGREEING_ATTEMPTS: u32 = 3;

/// What one attempt has shown of a pod's network.
#[derive(Debug, PartialEq, Eq)]
enum Egress {
    Closed,
    Open,
    /// The greeter did not answer at all.
    Unknown,
}

/// Runs the greeter until the process is killed.
pub(super) fn run_greeter() -> ExitCode {
    block_on(async {
        let allowed = listen(GREETER_PORT).await?;
        let forbidden = listen(FORBIDDEN_PORT).await?;
        tokio::try_join!(serve_greetings(&allowed), serve_greetings(&forbidden))?;
        Ok(ExitCode::SUCCESS)
    })
}

async fn listen(port: u16) -> io::Result<TcpListener> {
    // Fall back to IPv4 on a network without IPv6.
    match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind(("0.0.0.0", port)).await,
    }
}

/// Runs the hold: waits until the greeter answers on its allowed port alone. With a `limit`, it
/// gives up once both ports have answered for that long. With a `name`, it then waits until that
/// resolves.
pub(super) fn run_hold(greeter: IpAddr, limit: Option<Duration>, name: Option<&str>) -> ExitCode {
    let allowed = SocketAddr::new(greeter, GREETER_PORT);
    let forbidden = SocketAddr::new(greeter, FORBIDDEN_PORT);

    block_on(async {
        let mut closed_in_a_row = 0;
        let mut open_since = None;
        while closed_in_a_row < AGREEING_ATTEMPTS {
            match try_egress(allowed, forbidden).await {
                Egress::Closed => {
                    closed_in_a_row += 1;
                    continue;
                }
                Egress::Open => {
                    let open_for = open_since.get_or_insert_with(Instant::now).elapsed();
                    if limit.is_some_and(|limit| open_for > limit) {
                        return Ok(ExitCode::from(STAYS_OPEN));
                    }
                }
                Egress::Unknown => {}
            }
            closed_in_a_row = 0;
            pause(ANSWER_MARGIN).await;
        }

        while let Some(name) = name
            && lookup_host((name, 0)).await.is_err()
        {
            pause(RETRY_INTERVAL).await;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Connects to both ports. The forbidden one goes first, and the kernel accepts a connection
/// without the greeter's help. So if it were open, it would answer before the greeting is in.
async fn try_egress(allowed: SocketAddr, forbidden: SocketAddr) -> Egress {
    let gets_through = async {
        if TcpStream::connect(forbidden).await.is_err() {
            pending::<()>().await;
        }
    };
    let is_greeted = async {
        let greeting = expect_greeting(allowed).await;
        pause(ANSWER_MARGIN).await;
        greeting.is_ok()
    };

    tokio::select! {
        biased;
        () = gets_through => Egress::Open,
        is_greeted = is_greeted => if is_greeted { Egress::Closed } else { Egress::Unknown },
    }
}

/// Waits until the host accepts a connection on this port.
///
/// Gives up after [`POLICY_DELAY`] and still succeeds, because a policy may block this pod forever.
pub(super) fn await_admission(host: &str, port: u16) -> ExitCode {
    let retry_until_connected = async {
        while !can_connect(host, port).await {
            pause(RETRY_INTERVAL).await;
        }
    };

    block_on(async {
        let admitted =
            at_most(POLICY_DELAY, "network policies to admit this pod", retry_until_connected)
                .await;
        if admitted.is_none() {
            println!("port {port} of {host} takes no connection from this pod");
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Runs `work` on a new single-threaded runtime, and turns its result into an exit code.
fn block_on(work: impl Future<Output = io::Result<ExitCode>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(work)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("redis-conformance: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve_greetings(listener: &TcpListener) -> io::Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        // The write fails if the client has already disconnected, which does not matter.
        let _ = client.write_all(GREETING).await;
    }
}

async fn can_connect(host: &str, port: u16) -> bool {
    let attempt = at_most(ATTEMPT_TIMEOUT, "a connection", TcpStream::connect((host, port))).await;
    matches!(attempt, Some(Ok(_)))
}

/// Connects to `address` once. Fails unless the greeting arrives in time.
async fn expect_greeting(address: SocketAddr) -> io::Result<()> {
    let Some(reply) = at_most(ATTEMPT_TIMEOUT, "a greeting", read_reply(address)).await else {
        return Err(io::ErrorKind::TimedOut.into());
    };
    if reply? != GREETING {
        return Err(io::Error::other("another program answers"));
    }
    Ok(())
}

async fn read_reply(address: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).await?;
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_network_is_closed_only_if_one_port_answers_and_the_other_does_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let open = listener.local_addr().expect("an address");
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::new(open.ip(), 0)).expect("a port");
        let blocked = socket.local_addr().expect("an address");

        let attempts = async {
            assert_eq!(try_egress(open, blocked).await, Egress::Closed);
            assert_eq!(try_egress(open, open).await, Egress::Open);
            assert_eq!(try_egress(blocked, blocked).await, Egress::Unknown);
        };
        tokio::select! {
            ended = serve_greetings(&listener) => panic!("{ended:?}"),
            () = attempts => {}
        }
    }

    #[tokio::test]
    async fn only_who_is_greeted_got_through() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        tokio::select! {
            ended = serve_greetings(&listener) => panic!("{ended:?}"),
            greeted = expect_greeting(address) => greeted.expect("greeted"),
        }
        // A connection that is taken and not served, as by a proxy.
        assert_eq!(
            expect_greeting(address).await.expect_err("silent").kind(),
            io::ErrorKind::TimedOut
        );
        drop(listener);
        assert_eq!(
            expect_greeting(address).await.expect_err("closed").kind(),
            io::ErrorKind::ConnectionRefused
        );
    }
}
