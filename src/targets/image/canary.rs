//! Two pods that try whether connections get through between them: one greets each visitor, the
//! other comes repeatedly and says how it went.

use crate::base::wait::{at_most, pause};
use std::{io, net::Ipv6Addr, process::ExitCode, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

/// The port of the one that greets; no user needs a right for it.
pub const GREETER_PORT: u16 = 8379;
/// What the one that comes writes each time that it was greeted; of any other time it writes why it
/// was not.
pub const GREETED: &str = "greeted";
/// Something that stands between may take a connection for a pod that it does not let anybody
/// reach: only a greeting comes from there.
const GREETING: &[u8] = b"redis-conformance\n";
/// Longer than a connection takes within a cluster.
const TIMEOUT: Duration = Duration::from_secs(1);
/// As long as a network plugin may take to know a new pod.
pub(crate) const POLICY_DELAY: Duration = Duration::from_secs(20);
const AGAIN: Duration = Duration::from_millis(200);

/// Greets for good.
pub(super) fn greet() -> ExitCode {
    run(async {
        // Where there is no IPv6, the other address is all that there is.
        let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, GREETER_PORT)).await {
            Ok(listener) => listener,
            Err(_) => TcpListener::bind(("0.0.0.0", GREETER_PORT)).await?,
        };
        greet_at(&listener).await
    })
}

/// Comes to an address for good.
pub(super) fn visit(address: &str) -> ExitCode {
    run(async {
        loop {
            match is_greeted(address).await {
                Ok(()) => println!("{GREETED}"),
                Err(error) => println!("not greeted: {error}"),
            }
            pause(AGAIN).await;
        }
    })
}

/// Ends once the address takes a connection, or after [`POLICY_DELAY`]: a policy may keep this pod
/// out for good.
pub(super) fn await_admission(host: &str, port: u16) -> ExitCode {
    let connect = async {
        while !matches!(
            at_most(TIMEOUT, "a connection", TcpStream::connect((host, port))).await,
            Some(Ok(_))
        ) {
            pause(AGAIN).await;
        }
    };
    run(async {
        if at_most(POLICY_DELAY, "network policies to admit this pod", connect).await.is_none() {
            println!("port {port} of {host} takes no connection from this pod");
        }
        Ok(())
    })
}

fn run(work: impl Future<Output = io::Result<()>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(work)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("redis-conformance: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn greet_at(listener: &TcpListener) -> io::Result<()> {
    loop {
        let (mut visitor, _) = listener.accept().await?;
        // A visitor that has left needs no greeting.
        let _gone = visitor.write_all(GREETING).await;
    }
}

async fn is_greeted(address: &str) -> io::Result<()> {
    let visit = async {
        let mut heard = Vec::new();
        TcpStream::connect(address).await?.read_to_end(&mut heard).await?;
        if heard == GREETING { Ok(()) } else { Err(io::Error::other("another program answers")) }
    };
    at_most(TIMEOUT, "a greeting", visit)
        .await
        .unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_who_is_greeted_got_through() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        tokio::select! {
            ended = greet_at(&listener) => panic!("{ended:?}"),
            greeted = is_greeted(&address) => greeted.expect("greeted"),
        }
        // A connection that is taken and not served, as by a proxy.
        assert_eq!(is_greeted(&address).await.expect_err("silent").kind(), io::ErrorKind::TimedOut);
        drop(listener);
        assert_eq!(
            is_greeted(&address).await.expect_err("closed").kind(),
            io::ErrorKind::ConnectionRefused
        );
    }
}
