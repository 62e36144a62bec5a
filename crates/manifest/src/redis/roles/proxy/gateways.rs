//! Recognizes the web consoles and tunnels through which Redis can be reached from outside, and
//! reads which addresses they connect to.

use super::{config::Upstream, look_up_program, runs_any_of, texts_with_variables};
use crate::{Container, ObjectIndex};

/// The web consoles, each with the ports that it opens by default.
const CONSOLES: [(&str, &[u16]); 6] = [
    ("redis-commander", &[8081]),
    ("redisinsight", &[5540, 8001]),
    ("redis-insight", &[5540, 8001]),
    ("phpredisadmin", &[80]),
    ("p3x-redis-ui", &[7843]),
    ("webdis", &[7379]),
];

/// Tunnel clients. They connect outwards, and so need no open port.
const TUNNELS: [&str; 7] =
    ["cloudflared", "ngrok", "frpc", "inlets", "chisel", "rathole", "autossh"];

/// Tunnels that can also forward from the inside to the outside.
const TWO_WAY_TUNNELS: [&str; 2] = ["chisel", "autossh"];

/// The prefixes of the variables that a tunnel reads. Its other variables are ignored, because they
/// may come from an env file that it shares with an application.
const TUNNEL_VARIABLES: [&str; 3] = ["TUNNEL_", "NGROK_", "FRP_"];

/// Returns the default and the declared ports of a web console, or `None` for any other container.
pub(super) fn console_ports(container: &Container<'_>) -> Option<Vec<u16>> {
    let mut ports = look_up_program(container, &CONSOLES)?.to_vec();
    ports.extend(container.ports());
    Some(ports)
}

/// Whether the container is a console for administrators. Webdis is not one: applications write
/// through it.
pub(crate) fn is_admin_console(container: &Container<'_>) -> bool {
    look_up_program(container, &CONSOLES).is_some() && !runs_any_of(container, &["webdis"])
}

pub fn is_tunnel(container: &Container<'_>) -> bool {
    runs_any_of(container, &TUNNELS)
}

/// Returns each word of a console's configuration that may be a host. Returns `None` if no address
/// is configured, so that the console's users enter one.
pub(super) fn console_hosts(config: &str) -> Option<Vec<Upstream>> {
    let config = config.to_lowercase();
    let lines: Vec<&str> = config.lines().filter(|line| has_redis_address(line)).collect();
    if lines.is_empty() {
        return None;
    }

    let hosts = lines
        .into_iter()
        .flat_map(without_labels)
        .flat_map(|part| part.split("redis://"))
        .flat_map(words);
    Some(hosts.map(|host| Upstream { host: host.into(), port: None, tls: false }).collect())
}

fn has_redis_address(line: &str) -> bool {
    let has_address = line.contains("host") || line.contains("://");
    has_address && line.contains("redis") && !line.contains("0.0.0.0")
}

/// Returns the parts of a line that may hold a host. Redis Commander takes a list of
/// `LABEL:HOST:PORT`, where the label must not be taken for a host.
fn without_labels(line: &str) -> Vec<&str> {
    let Some(list) = line.strip_prefix("redis_hosts=") else { return vec![line] };
    list.split(',')
        .map(|entry| match entry.split(':').nth(1) {
            Some(host) if host.parse::<u16>().is_err() => host,
            _ => entry,
        })
        .collect()
}

/// Returns the addresses to which a tunnel forwards connections from the outside.
pub(super) fn routes_of_tunnel(set: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<Upstream> {
    let is_setting = |name: &str| TUNNEL_VARIABLES.iter().any(|prefix| name.starts_with(prefix));
    let config = texts_with_variables(set, container, is_setting).join("\n");
    if !runs_any_of(container, &TWO_WAY_TUNNELS) {
        return tunnel_addresses(&config);
    }

    // Only a reverse forward lets connections in: `-R` for ssh, and `R:` for chisel.
    let config = config.replace("-R ", "-R");
    let reverse_forwards =
        config.split_whitespace().filter(|word| word.starts_with("-R") || word.starts_with("R:"));
    reverse_forwards.flat_map(tunnel_addresses).collect()
}

/// Returns an address for each port number in the configuration. The word before it is the host.
fn tunnel_addresses(config: &str) -> Vec<Upstream> {
    let config = config.to_lowercase();
    let lines = config.lines().filter_map(|line| line.split('#').next());
    // A key such as `localPort` or `--ports` may stand between a host and its port.
    let words: Vec<&str> = lines
        .flat_map(words)
        .filter(|word| !word.ends_with("port") && !word.ends_with("ports"))
        .collect();

    let mut addresses = Vec::new();
    for pair in words.windows(2) {
        let &[word_before, word] = pair else { continue };
        let Ok(port) = word.parse::<u16>() else { continue };
        // `ngrok tcp 6379` means this host.
        let host = if word_before == "tcp" { "localhost" } else { word_before };
        addresses.push(Upstream { host: host.into(), port: Some(port), tls: false });
    }
    addresses
}

/// Splits a line at each character that cannot be part of a host name.
fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| !letter.is_alphanumeric() && !"-._".contains(letter))
        .filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn each_tunnel_gives_its_upstream(port: u16, host in "r[a-k]{0,5}(\\.[a-k]{1,5}){0,2}", comment in "[ -~]*") {
            let configs = [
                format!("ingress:\n- hostname: a.example\n  service: tcp://{host}:{port}"),
                format!("tcp {host}:{port}"),
                format!("[[proxies]]\nlocalIP = \"{host}\"\nlocalPort = {port}"),
                format!("client --upstream {host} --ports {port}"),
            ];
            for config in configs {
                let found = tunnel_addresses(&format!("{config} #{comment}"));
                let addresses: Vec<_> = found.iter().map(|upstream| (&upstream.host, upstream.port)).collect();
                prop_assert_eq!(addresses, [(&host, Some(port))]);
            }
        }
    }
}
