//! Reads where a pod has tried to connect: from its sockets, and from its log. This module does no
//! I/O.

use regex::Regex;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::LazyLock,
};

/// The state `SYN_SENT` in `/proc/net/tcp`. A socket stays in it while its packets are dropped.
const CONNECTING: &str = "02";
/// How many lines at the end of a log can say why its container has ended.
const LAST_LINES: usize = 40;

/// Some programs name the server as they begin to connect, and not in the error that follows.
static ABOUT_CONNECTION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("(?i)connecting to|timed? ?out|refused|unreachable|no route to host")
        .expect("a valid pattern")
});

/// A host with a dot, in a URL or before a port.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let host = r"[a-z0-9-]+(?:\.[a-z0-9-]+)+";
    let before_port = r#"(?::|['"]?,? port[ =]|\) port )"#;
    Regex::new(&format!(r"://(?<url>{host})|(?<host>{host}){before_port}(?<port>\d+)"))
        .expect("a valid pattern")
});

/// `main.go:42` is a line of a program.
const SOURCE_FILES: &[&str] = &["c", "cs", "go", "java", "js", "kt", "php", "py", "rb", "rs", "ts"];

/// A server that a pod has tried to reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Destination {
    pub(super) host: String,
    pub(super) port: Option<u16>,
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.port {
            Some(port) if self.host.contains(':') => write!(f, "[{}]:{port}", self.host),
            Some(port) => write!(f, "{}:{port}", self.host),
            None => f.write_str(&self.host),
        }
    }
}

/// Returns the servers that have not answered yet, from the text of `/proc/net/tcp` and `tcp6`.
pub(super) fn in_sockets(table: &str) -> Vec<Destination> {
    let connecting = table.lines().filter_map(connecting_to);
    connecting.map(|to| Destination { host: to.ip().to_string(), port: Some(to.port()) }).collect()
}

fn connecting_to(line: &str) -> Option<SocketAddr> {
    let [_number, _local, remote, CONNECTING, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let (address, port) = remote.split_once(':')?;

    // The kernel prints each four bytes as a number of its machine, which is little-endian.
    let mut bytes = hex::decode(address).ok()?;
    bytes.chunks_mut(4).for_each(<[u8]>::reverse);
    let address = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => IpAddr::from(Ipv4Addr::from(bytes)),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

/// Returns the servers that the end of a log names in an attempt to connect, or in its error.
pub(super) fn in_log(log: &str) -> Vec<Destination> {
    let last_lines = log.lines().rev().take(LAST_LINES);
    let errors = last_lines.filter(|line| ABOUT_CONNECTION.is_match(line));

    let mut destinations = Vec::new();
    for found in errors.flat_map(|line| ADDRESS.captures_iter(line)) {
        let host = found.name("url").or(found.name("host")).map_or("", |host| host.as_str());
        if host.rsplit('.').next().is_some_and(|suffix| !SOURCE_FILES.contains(&suffix)) {
            let port = found.name("port").and_then(|port| port.as_str().parse().ok());
            destinations.push(Destination { host: host.to_owned(), port });
        }
    }
    destinations
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, test_runner::RngSeed};
    use rstest::rstest;

    fn texts(destinations: &[Destination]) -> Vec<String> {
        destinations.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn only_sockets_that_still_connect_count() {
        let table = "\
  sl  local_address rem_address   st tx_queue rx_queue
   0: 00000000:18EB 00000000:0000 0A 00000000:00000000
   1: 0501F40A:C350 4D00600A:18EB 02 00000001:00000000
   2: 0501F40A:C351 0601F40A:18EB 01 00000000:00000000
   0: 0000000000000000FFFF00000501F40A:C352 0000000000000000FFFF0000010200C0:01BB 02 0:0
   1: B80D0120000000000000000005000000:C353 B80D0120000000000000000001000000:1538 02 0:0";
        assert_eq!(
            texts(&in_sockets(table)),
            ["10.96.0.77:6379", "192.0.2.1:443", "[2001:db8::1]:5432"]
        );
    }

    #[rstest]
    #[case("Could not connect to Redis at redis.staging:6379: Connection timed out", &["redis.staging:6379"])]
    #[case("main.go:42: dial tcp 192.0.2.1:5432: i/o timeout", &["192.0.2.1:5432"])]
    #[case("curl: (28) Failed to connect to get.example port 443: Timeout was reached", &["get.example:443"])]
    #[case("HTTPSConnectionPool(host='a.example', port=443): timed out", &["a.example:443"])]
    #[case("fetch https://packages.example/main: operation timed out", &["packages.example"])]
    #[case("Connecting to get.example (192.0.2.1:443)\nwget: download timed out", &["192.0.2.1:443"])]
    #[case("See https://redis.io for more", &[])]
    #[case("Could not connect to Redis at redis:6379: Connection refused", &[])]
    fn a_log_names_the_server_in_an_error(#[case] log: &str, #[case] expected: &[&str]) {
        assert_eq!(texts(&in_log(log)), expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn an_address_is_read_as_the_kernel_prints_it(bytes: [u8; 4], port: u16) {
            let line = format!("0: 0:0 {:08X}:{port:04X} 02", u32::from_le_bytes(bytes));
            prop_assert_eq!(connecting_to(&line), Some(SocketAddr::from((bytes, port))));
        }
    }
}
