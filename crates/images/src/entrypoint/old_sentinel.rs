//! Imitates a Sentinel before 6.2, which resolves the host name of its master once and keeps only
//! the address in its config file.
//!
//! This is needed when a newer Redis of this machine runs in place of such an old image.

use redis_conformance_shell::config_words;
use std::{
    fs, io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    path::Path,
};

/// Replaces the host names of the masters in a config file with their addresses. A newer Sentinel
/// would follow a name to a new pod, and so survive more than the real image does.
pub(super) fn resolve_masters(config: &Path) -> io::Result<()> {
    let original = fs::read(config)?;
    let mut resolved = Vec::new();
    for line in original.split_inclusive(|byte| *byte == b'\n') {
        let replaced = str::from_utf8(line).ok().and_then(|line| with_address(line, resolve));
        resolved.extend_from_slice(replaced.as_ref().map_or(line, String::as_bytes));
    }
    if resolved == original { Ok(()) } else { fs::write(config, resolved) }
}

/// Returns an address of the host, preferably IPv4. `None` if the name does not resolve, which
/// Sentinel itself then reports.
fn resolve(host: &str) -> Option<IpAddr> {
    let any_port = 0;
    let addresses = (host, any_port).to_socket_addrs().ok()?;
    addresses.min_by_key(SocketAddr::is_ipv6).map(|address| address.ip())
}

/// Returns a `sentinel monitor` line with its host replaced by an address. `None` for any other
/// line, and for a host that does not resolve.
fn with_address(line: &str, resolve: impl Fn(&str) -> Option<IpAddr>) -> Option<String> {
    let words = config_words(line);
    let [sentinel, monitor, name, host, port, quorum] = &words[..] else { return None };
    if !sentinel.eq_ignore_ascii_case("sentinel") || !monitor.eq_ignore_ascii_case("monitor") {
        return None;
    }

    let address = resolve(host)?;
    Some(format!("sentinel monitor {name} {address} {port} {quorum}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(
        "SENTINEL monitor main \"main\" 6379 2\r\n",
        Some("sentinel monitor main 10.0.0.1 6379 2\n")
    )]
    #[case("sentinel monitor main gone 6379 2", None)]
    #[case("#sentinel monitor main main 6379 2", None)]
    #[case("sentinel monitor main  6379 2", None)]
    fn only_the_host_of_a_monitor_is_replaced(#[case] line: &str, #[case] expected: Option<&str>) {
        assert_eq!(
            with_address(line, |host| (host == "main").then_some([10, 0, 0, 1].into())).as_deref(),
            expected
        );
    }
}
