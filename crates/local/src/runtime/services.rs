//! Translates Services into nftables rules, as kube-proxy does, and loads rules with `nft`.
//!
//! All Services share one table. It is replaced as a whole in one transaction, so that no packet
//! meets half a change.

use super::{Network, ServiceRule};
use redis_conformance_manifest::compose::HOST_GATEWAY;
use std::{
    collections::BTreeSet,
    fmt::Write as _,
    io::{self, Write as _},
    net::Ipv4Addr,
    process::{Command, Stdio},
};

/// The range of ClusterIPs, and its prefix length. Packets to it that match no Service are refused.
pub(super) const CLUSTER_IPS: (Ipv4Addr, u8) = (Ipv4Addr::new(10, 96, 0, 0), 12);

/// The protocol, address and port at which clients reach a Service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Frontend {
    protocol: &'static str,
    address: Ipv4Addr,
    port: u16,
}

/// The parts of the table that depend on the Services with endpoints.
#[derive(Default)]
struct ServiceChains {
    frontends: BTreeSet<Frontend>,
    /// One chain per Service, which forwards to its endpoints.
    chains: String,
    /// The entries of the map from a frontend to its chain.
    dispatch_entries: Vec<String>,
    /// The pair `IP . IP` for each endpoint. It matches the source and the destination of a pod's
    /// connection to itself, a so-called hairpin connection.
    hairpin_pairs: BTreeSet<String>,
}

/// Returns the nftables script that replaces all Services. It applies to new connections.
/// Established ones keep their endpoint, as with kube-proxy.
///
/// * A ClusterIP that has no endpoints or does not exist refuses connections at once.
/// * That holds for a UDP client too, even if the Service has answered it before.
/// * As long as a Service has endpoints, a UDP client stays with its first one, even after that one
///   has left. This differs from kube-proxy.
/// * Endpoints are chosen at random, or by the client's address with session affinity.
/// * The DNS resolver is reached through its ClusterIP, like the pods of a cluster's DNS server.
/// * A pod that reaches itself through its Service sees `node` as the source. Otherwise it would
///   drop the packet from its own address as forged.
/// * A connection to a published port of a Compose container comes from the gateway, as in Docker.
///   `hosts` are the addresses of the Compose host.
pub(super) fn services_script(
    services: &[ServiceRule],
    hosts: &[Ipv4Addr],
    node: Ipv4Addr,
) -> String {
    let mut service_chains = ServiceChains::default();
    for (number, service) in services.iter().enumerate() {
        service_chains.add(number, service);
    }

    let chains = &service_chains.chains;
    let dispatch = service_chains.dispatch_rule();
    let filter_udp = service_chains.udp_filter_rules();
    let from_host = service_chains.host_source_rules(hosts);
    let hairpin = service_chains.hairpin_rule(node);
    // `RESOLVER` is the resolver's ClusterIP, and `NAME_SERVER` its own address.
    let to_resolver =
        format!("  ip daddr {} dnat to {}\n", Network::RESOLVER, Network::NAME_SERVER);
    let refuse = refusal_rules();

    // The table is declared before it is deleted, because deleting a missing table is an error.
    //
    // Chains with a lower priority run first. A pod's packet meets `refuse_datagrams`, is
    // translated to an endpoint in `prerouting`, and is refused in `refuse_forwarded` if it still
    // has a ClusterIP. `output` and `refuse_own` do the last two steps for the node's own packets.
    format!(
        "table ip services\n\
         delete table ip services\n\
         table ip services {{\n\
         {chains} \
         chain dispatch {{\n\
           {dispatch} \
         }}\n \
         chain refuse_datagrams {{\n  \
           type filter hook prerouting priority -150\n\
           {filter_udp} \
         }}\n \
         chain prerouting {{\n  \
           type nat hook prerouting priority -100\n  \
           jump dispatch\n\
           {to_resolver} \
         }}\n \
         chain output {{\n  \
           type nat hook output priority -100\n  \
           jump dispatch\n\
           {to_resolver} \
         }}\n \
         chain postrouting {{\n  \
           type nat hook postrouting priority 100\n\
           {from_host}{hairpin} \
         }}\n \
         chain refuse_forwarded {{\n  \
           type filter hook prerouting priority 0\n\
           {refuse} \
         }}\n \
         chain refuse_own {{\n  \
           type filter hook output priority 0\n\
           {refuse} \
         }}\n\
         }}\n"
    )
}

impl ServiceChains {
    /// Adds the chain `s<number>` for a Service, unless it is headless or has no endpoints.
    fn add(&mut self, number: usize, service: &ServiceRule) {
        let Some(address) = service.address else { return };
        if service.endpoints.is_empty() {
            return;
        }

        let protocol = if service.udp { "udp" } else { "tcp" };
        let port = service.port;
        // With two rules for one frontend, nft would reject the whole table. The first one wins.
        if !self.frontends.insert(Frontend { protocol, address, port }) {
            return;
        }

        self.dispatch_entries.push(format!("{protocol} . {address} . {port} : goto s{number}"));
        for (ip, _) in &service.endpoints {
            self.hairpin_pairs.insert(format!("{ip} . {ip}"));
        }

        let _ = writeln!(self.chains, " chain s{number} {{");
        let _ = writeln!(self.chains, "{}", forwarding_rule(service, protocol));
        let _ = writeln!(self.chains, " }}");
    }

    /// Returns the rule that sends a packet to the chain of its Service.
    fn dispatch_rule(&self) -> String {
        if self.dispatch_entries.is_empty() {
            return String::new();
        }
        let entries = self.dispatch_entries.join(", ");
        format!("  meta l4proto . ip daddr . th dport vmap {{ {entries} }}\n")
    }

    /// Returns the rule that makes the node the source of a pod's connection to itself.
    fn hairpin_rule(&self, node: Ipv4Addr) -> String {
        if self.hairpin_pairs.is_empty() {
            return String::new();
        }
        let pairs: Vec<&str> = self.hairpin_pairs.iter().map(String::as_str).collect();
        format!("  ip saddr . ip daddr {{ {} }} snat to {node}\n", pairs.join(", "))
    }

    /// Returns the rules that make the gateway the source of connections to published ports.
    fn host_source_rules(&self, hosts: &[Ipv4Addr]) -> String {
        let mut rules = String::new();
        for host in hosts {
            if self.frontends.iter().any(|frontend| frontend.address == *host) {
                let _ = writeln!(rules, "  ct original ip daddr {host} snat to {HOST_GATEWAY}");
            }
        }
        rules
    }

    /// Returns the rules that refuse UDP packets to a ClusterIP and port without endpoints.
    ///
    /// They must run before addresses are translated. The kernel remembers the endpoint of each UDP
    /// client, and would go on sending its packets there after the last endpoint has left.
    fn udp_filter_rules(&self) -> String {
        let mut accept = String::new();
        for &Frontend { protocol, address, port } in &self.frontends {
            if protocol == "udp" {
                let _ = writeln!(accept, "  ip daddr {address} udp dport {port} accept");
            }
        }

        let (range, prefix) = CLUSTER_IPS;
        let resolver = Network::RESOLVER;
        format!(
            "{accept}  ip daddr {range}/{prefix} ip daddr != {resolver} meta l4proto udp reject\n"
        )
    }
}

/// Returns the rule that forwards a connection to one of the Service's endpoints.
fn forwarding_rule(service: &ServiceRule, protocol: &str) -> String {
    if let [(ip, port)] = service.endpoints[..] {
        return format!("  meta l4proto {protocol} dnat to {ip}:{port}");
    }

    let count = service.endpoints.len();
    // The choice is the index of an endpoint: a hash of the client's address, or a random number.
    let choice = if service.client_affinity {
        format!("jhash ip saddr mod {count} seed 0x1")
    } else {
        format!("numgen random mod {count}")
    };
    let endpoints: Vec<_> = service
        .endpoints
        .iter()
        .enumerate()
        .map(|(index, (ip, port))| format!("{index} : {ip} . {port}"))
        .collect();
    format!("  meta l4proto {protocol} dnat ip to {choice} map {{ {} }}", endpoints.join(", "))
}

/// Returns the rules that refuse a new connection to a ClusterIP that no Service has translated.
fn refusal_rules() -> String {
    let (range, prefix) = CLUSTER_IPS;
    // Matching on `ct state` also keeps connection tracking on when no Service has endpoints.
    // Without tracking, established connections would lose their endpoint.
    format!(
        "  ip daddr != {range}/{prefix} accept\n  \
           ct state != new accept\n  \
           meta l4proto tcp reject with tcp reset\n  \
           reject with icmp type port-unreachable\n"
    )
}

/// Loads rules into the network namespace of this thread. Blocks for a few milliseconds.
pub(super) fn load_with_nft(rules: &str) -> io::Result<()> {
    let program = super::facts::nft()
        .ok_or_else(|| io::Error::other("nft is not installed (package nftables)"))?;
    let mut nft = Command::new(program)
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut stdin) = nft.stdin.take() {
        stdin.write_all(rules.as_bytes())?;
    }

    let output = nft.wait_with_output()?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("nft refuses the rules: {}", stderr.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);

    fn service(endpoints: &[(Ipv4Addr, u16)]) -> ServiceRule {
        ServiceRule {
            address: Some(Ipv4Addr::new(10, 96, 1, 1)),
            port: 80,
            endpoints: endpoints.to_vec(),
            ..ServiceRule::default()
        }
    }

    #[test]
    fn a_service_without_endpoints_has_no_rule_but_the_refusal() {
        let rules = services_script(&[service(&[])], &[], NODE);
        assert!(!rules.contains("10.96.1.1"), "{rules}");
        assert!(rules.contains("reject with tcp reset"));
    }

    #[test]
    fn several_endpoints_are_chosen_at_random_and_one_directly() {
        let one = (Ipv4Addr::new(10, 244, 0, 2), 6379);
        let two = (Ipv4Addr::new(10, 244, 0, 3), 6379);
        assert!(services_script(&[service(&[one])], &[], NODE).contains("dnat to 10.244.0.2:6379"));
        let several = services_script(&[service(&[one, two])], &[], NODE);
        assert!(
            several.contains(
                "numgen random mod 2 map { 0 : 10.244.0.2 . 6379, 1 : 10.244.0.3 . 6379 }"
            ),
            "{several}"
        );
        assert!(
            several.contains("{ 10.244.0.2 . 10.244.0.2, 10.244.0.3 . 10.244.0.3 }"),
            "{several}"
        );
    }

    #[test]
    fn of_two_rules_for_one_place_the_first_stands() {
        let first = service(&[(Ipv4Addr::new(10, 244, 0, 2), 1)]);
        let second = service(&[(Ipv4Addr::new(10, 244, 0, 3), 1)]);
        let rules = services_script(&[first, second], &[], NODE);
        assert!(rules.contains("10.244.0.2") && !rules.contains("10.244.0.3"), "{rules}");
    }

    #[test]
    fn a_connection_to_any_address_of_the_host_comes_from_the_gateway() {
        let host = Ipv4Addr::new(192, 0, 2, 7);
        let published =
            ServiceRule { address: Some(host), ..service(&[(Ipv4Addr::new(10, 244, 0, 2), 1)]) };
        assert!(
            services_script(&[published], &[HOST_GATEWAY, host], NODE)
                .contains("ct original ip daddr 192.0.2.7 snat to 172.17.0.1\n")
        );
    }

    #[test]
    fn a_headless_service_has_no_rule() {
        let headless =
            ServiceRule { address: None, ..service(&[(Ipv4Addr::new(10, 244, 0, 2), 1)]) };
        assert_eq!(services_script(&[headless], &[], NODE), services_script(&[], &[], NODE));
    }
}
