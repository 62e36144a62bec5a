//! Translates Kubernetes network policies into nftables rules, for pods that run on this machine.
//!
//! The rules have their own table, so they change independently of the rules for Services and for
//! simulated network faults.

use ipnet::Ipv4Net;
pub use redis_conformance_manifest::network_policy::Direction;
use redis_conformance_target::links::delete_table_script;
use std::{collections::BTreeSet, fmt::Write as _, net::Ipv4Addr};

/// A pod that policies isolate in one direction, and the connections that they still allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Isolation {
    /// The pod's address.
    pub pod: Ipv4Addr,
    /// Whether incoming or outgoing connections are restricted.
    pub direction: Direction,
    /// A connection is dropped unless one of these allows it.
    pub allowed: BTreeSet<Allowed>,
}

/// A set of allowed connections, by peer and destination port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Allowed {
    /// The other end of the connection.
    pub peers: Peers,
    /// The destination ports. `None` allows every port and protocol.
    pub ports: Option<Ports>,
}

/// The addresses that may be at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peers {
    /// Any peer.
    All,
    /// Pods, by their addresses.
    Pods(BTreeSet<Ipv4Addr>),
    /// An `ipBlock`: its `cidr` and its `except` ranges.
    Block(Ipv4Net, Vec<Ipv4Net>),
}

impl Peers {
    /// Whether `address` is one of these peers.
    #[must_use]
    pub fn have(&self, address: Ipv4Addr) -> bool {
        match self {
            Self::All => true,
            Self::Pods(addresses) => addresses.contains(&address),
            Self::Block(block, except) => {
                block.contains(&address) && !except.iter().any(|block| block.contains(&address))
            }
        }
    }
}

/// A range of ports of one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ports {
    /// `tcp`, `udp` or `sctp`.
    pub protocol: &'static str,
    /// The first and the last port.
    pub range: (u16, u16),
}

/// Returns the nftables script that replaces `table`. If no pod is isolated, it only deletes the
/// table.
///
/// * Forwarded packets are checked after Services have translated them, so they carry the addresses
///   of pods. Both ends must allow them.
/// * Only new connections are checked. Established ones continue.
/// * The node's own packets, including probes, are not forwarded and so are not checked.
/// * A pod can always reach itself and its node.
pub(super) fn rules(table: &str, isolations: &[Isolation], node: Ipv4Addr) -> String {
    let mut rules = delete_table_script(table);
    if isolations.is_empty() {
        return rules;
    }
    let _ = writeln!(rules, "table inet {table} {{");

    // Each isolation gets a chain of its own.
    let mut ingress_jumps = Vec::new();
    let mut egress_jumps = Vec::new();
    for (number, isolation) in isolations.iter().enumerate() {
        write_pod_chain(&mut rules, number, isolation);
        let jump = format!("{} : jump p{number}", isolation.pod);
        match isolation.direction {
            Direction::Ingress => ingress_jumps.push(jump),
            Direction::Egress => egress_jumps.push(jump),
        }
    }

    // The chain `judge` sends a new connection to the chain of its source (`saddr`), then to that
    // of its destination (`daddr`). The hook `forward` has the packets between pods, and `input`
    // those to an address of this namespace, such as the DNS resolver's.
    let dispatch = dispatch_rule("saddr", &egress_jumps) + &dispatch_rule("daddr", &ingress_jumps);
    let _ = writeln!(
        rules,
        " chain judge {{\n  \
           ct state established,related accept\n  \
           ip daddr {node} accept\n\
           {dispatch} \
         }}\n \
         chain forward {{\n  \
           type filter hook forward priority 0\n  \
           jump judge\n \
         }}\n \
         chain input {{\n  \
           type filter hook input priority 0\n  \
           jump judge\n \
         }}\n\
         }}"
    );
    rules
}

/// Writes the chain `p<number>`, which returns for an allowed connection and drops any other.
fn write_pod_chain(rules: &mut String, number: usize, isolation: &Isolation) {
    let peer_field = match isolation.direction {
        Direction::Ingress => "saddr",
        Direction::Egress => "daddr",
    };

    // The first rule lets the pod reach itself.
    let _ = writeln!(rules, " chain p{number} {{\n  ip {peer_field} {} return", isolation.pod);
    for allowed in &isolation.allowed {
        let peers = peers_condition(&allowed.peers, peer_field);
        let ports = ports_condition(allowed.ports);
        let _ = writeln!(rules, "  {peers}{ports}return");
    }
    let _ = writeln!(rules, "  drop\n }}");
}

/// Returns the rule that jumps to a pod's chain by the address in `field`, if there are any jumps.
fn dispatch_rule(field: &str, jumps: &[String]) -> String {
    if jumps.is_empty() {
        return String::new();
    }
    format!("  ip {field} vmap {{ {} }}\n", jumps.join(", "))
}

/// Returns the condition that the address in `field` is one of `peers`.
fn peers_condition(peers: &Peers, field: &str) -> String {
    match peers {
        Peers::All => String::new(),
        Peers::Pods(addresses) => {
            let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            format!("ip {field} {{ {} }} ", addresses.join(", "))
        }
        Peers::Block(block, except) => {
            let except: String =
                except.iter().map(|block| format!("ip {field} != {block} ")).collect();
            format!("ip {field} {block} {except}")
        }
    }
}

fn ports_condition(ports: Option<Ports>) -> String {
    match ports {
        Some(Ports { protocol, range: (first, last) }) => {
            format!("{protocol} dport {first}-{last} ")
        }
        None => String::new(),
    }
}

/// Returns isolations that need every kind of rule, to test whether this machine supports them.
pub(super) fn example() -> Vec<Isolation> {
    let pod = Ipv4Addr::new(10, 244, 0, 2);
    let other_pod = Ipv4Addr::new(10, 244, 0, 3);
    let private_range = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);
    let dns = Ports { protocol: "udp", range: (53, 53) };
    let redis = Ports { protocol: "tcp", range: (6379, 6380) };

    let allowed = BTreeSet::from([
        Allowed { peers: Peers::All, ports: Some(dns) },
        Allowed { peers: Peers::Pods([other_pod].into()), ports: Some(redis) },
        Allowed { peers: Peers::Block(private_range, vec![other_pod.into()]), ports: None },
    ]);
    vec![
        Isolation { pod, direction: Direction::Ingress, allowed: allowed.clone() },
        Isolation { pod, direction: Direction::Egress, allowed },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);

    #[test]
    fn without_an_isolated_pod_there_is_no_table() {
        assert_eq!(rules("policies", &[], NODE), delete_table_script("policies"));
    }

    #[test]
    fn a_pod_is_judged_by_its_end_of_the_connection_and_all_else_is_dropped() {
        let rules = rules("policies", &example(), NODE);
        for line in [
            "ip daddr vmap { 10.244.0.2 : jump p0 }",
            "ip saddr vmap { 10.244.0.2 : jump p1 }",
            "ip saddr { 10.244.0.3 } tcp dport 6379-6380 return",
            "ip daddr 10.0.0.0/8 ip daddr != 10.244.0.3/32 return",
            "udp dport 53-53 return",
        ] {
            assert!(rules.lines().any(|written| written.trim() == line), "{line}: {rules}");
        }
        assert_eq!(rules.matches("  drop\n }").count(), 2, "{rules}");
    }
}
