//! Small programs that run in pods to test whether connections between pods get through.
//!
//! The *greeter* is a TCP server that sends a fixed greeting to every client. The *visitor*
//! connects to it in a loop and logs the result of each attempt. A third program runs as an init
//! container and waits until network policies admit its pod. All three are hidden commands of
//! this binary, which the module `multicall` starts.

use redis_conformance_base::wait::{at_most, pause};
use std::{io, net::Ipv6Addr, process::ExitCode, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

/// The greeter's port. It is unprivileged, so any user can bind it.
pub const GREETER_PORT: u16 = 8379;
/// The line that the visitor logs after a successful attempt. After a failed one it logs the error.
pub const GREETED: &str = "greeted";
/// The longest time that a network plugin may take to learn of a new pod.
pub const POLICY_DELAY: Duration = Duration::from_secs(20);

/// The text that the greeter sends. A proxy may accept a connection for a pod that it then blocks,
/// so only this text proves that the pod itself was reached.
const GREETING: &[u8] = b"redis-conformance\n";
/// The timeout of one attempt. A connection within a cluster takes less.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the greeter until the process is killed.
pub(super) fn run_greeter() -> ExitCode {
    block_on(async {
        // Fall back to IPv4 on a network without IPv6.
        let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, GREETER_PORT)).await {
            Ok(listener) => listener,
            Err(_) => TcpListener::bind(("0.0.0.0", GREETER_PORT)).await?,
        };
        serve_greetings(&listener).await
    })
}

/// Runs the visitor: connects to `address` in an endless loop and logs each result.
pub(super) fn run_visitor(address: &str) -> ExitCode {
    block_on(async {
        loop {
            match expect_greeting(address).await {
                Ok(()) => println!("{GREETED}"),
                Err(error) => println!("not greeted: {error}"),
            }
            pause(RETRY_INTERVAL).await;
        }
    })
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
        Ok(())
    })
}

/// Runs `work` on a new single-threaded runtime, and turns its result into an exit code.
fn block_on(work: impl Future<Output = io::Result<()>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(work)) {
        Ok(()) => ExitCode::SUCCESS,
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
async fn expect_greeting(address: &str) -> io::Result<()> {
    let Some(reply) = at_most(ATTEMPT_TIMEOUT, "a greeting", read_reply(address)).await else {
        return Err(io::ErrorKind::TimedOut.into());
    };
    if reply? != GREETING {
        return Err(io::Error::other("another program answers"));
    }
    Ok(())
}

async fn read_reply(address: &str) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).await?;
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_who_is_greeted_got_through() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        tokio::select! {
            ended = serve_greetings(&listener) => panic!("{ended:?}"),
            greeted = expect_greeting(&address) => greeted.expect("greeted"),
        }
        // A connection that is taken and not served, as by a proxy.
        assert_eq!(
            expect_greeting(&address).await.expect_err("silent").kind(),
            io::ErrorKind::TimedOut
        );
        drop(listener);
        assert_eq!(
            expect_greeting(&address).await.expect_err("closed").kind(),
            io::ErrorKind::ConnectionRefused
        );
    }
}
