//! Knows the web consoles and tunnels through which the outside can use Redis, and reads which
//! addresses they are given.

use super::{config::Upstream, program, texts_with_variables};
use crate::manifest::{Container, Index};

/// Each with the ports that it opens by default.
const CONSOLES: [(&str, &[u16]); 6] = [
    ("redis-commander", &[8081]),
    ("redisinsight", &[5540, 8001]),
    ("redis-insight", &[5540, 8001]),
    ("phpredisadmin", &[80]),
    ("p3x-redis-ui", &[7843]),
    ("webdis", &[7379]),
];
/// They connect outwards, and so need no open port.
const TUNNELS: [&str; 7] =
    ["cloudflared", "ngrok", "frpc", "inlets", "chisel", "rathole", "autossh"];
/// These also forward in the other direction.
const TWO_WAY_TUNNELS: [(&str, ()); 2] = [("chisel", ()), ("autossh", ())];
/// How the variables begin that a tunnel reads. Others may come from an env file that it shares
/// with an application.
const TUNNEL_VARIABLES: [&str; 3] = ["TUNNEL_", "NGROK_", "FRP_"];

/// The ports of a container that is a web console.
pub(super) fn console_ports(container: &Container<'_>) -> Option<Vec<u16>> {
    Some([program(container, &CONSOLES)?, container.ports().as_slice()].concat())
}

pub(crate) fn is_tunnel(container: &Container<'_>) -> bool {
    program(container, &TUNNELS.map(|name| (name, ()))).is_some()
}

/// Each word that may be a host; `None` if the console is given no address, and its users enter
/// one.
pub(super) fn console_hosts(config: &str) -> Option<Vec<Upstream>> {
    let config = config.to_lowercase();
    let is_address = |line: &&str| {
        line.contains("redis")
            && (line.contains("host") || line.contains("://"))
            && !line.contains("0.0.0.0")
    };
    let lines: Vec<&str> = config.lines().filter(is_address).collect();
    let hosts = lines
        .iter()
        .copied()
        .flat_map(without_labels)
        .flat_map(|part| part.split("redis://"))
        .flat_map(words);
    (!lines.is_empty())
        .then(|| hosts.map(|host| Upstream { host: host.into(), port: None, tls: false }).collect())
}

/// The parts of a line that may hold a host. Redis Commander takes a list of `LABEL:HOST:PORT`.
fn without_labels(line: &str) -> Vec<&str> {
    let Some(list) = line.strip_prefix("redis_hosts=") else { return vec![line] };
    list.split(',')
        .map(|entry| {
            entry.split(':').nth(1).filter(|host| host.parse::<u16>().is_err()).unwrap_or(entry)
        })
        .collect()
}

/// The addresses to which a tunnel leads connections from the outside.
pub(super) fn routes_of_tunnel(set: &Index<'_>, container: &Container<'_>) -> Vec<Upstream> {
    let is_setting = |name: &str| TUNNEL_VARIABLES.iter().any(|prefix| name.starts_with(prefix));
    let config = texts_with_variables(set, container, is_setting).join("\n");
    if program(container, &TWO_WAY_TUNNELS).is_none() {
        return tunnel_addresses(&config);
    }

    let config = config.replace("-R ", "-R");
    let reverse =
        config.split_whitespace().filter(|word| word.starts_with("-R") || word.starts_with("R:"));
    reverse.flat_map(tunnel_addresses).collect()
}

/// Each port with the word before it.
fn tunnel_addresses(config: &str) -> Vec<Upstream> {
    let config = config.to_lowercase();
    let lines = config.lines().filter_map(|line| line.split('#').next());
    let words: Vec<&str> = lines
        .flat_map(words)
        .filter(|word| !word.ends_with("port") && !word.ends_with("ports"))
        .collect();

    let mut all = Vec::new();
    for pair in words.windows(2) {
        // `ngrok tcp 6379` means this host.
        let host = if pair[0] == "tcp" { "localhost" } else { pair[0] };
        all.extend(pair[1].parse().ok().map(|port| Upstream {
            host: host.into(),
            port: Some(port),
            tls: false,
        }));
    }
    all
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| !letter.is_alphanumeric() && !"-._".contains(letter))
        .filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(64))]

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
