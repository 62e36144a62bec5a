//! Network policies as packet filter: a table of its own, so that Services and cuts change nothing
//! of it, nor it of them.

pub use crate::manifest::network_policy::Direction;
use crate::targets::links::no_rules;
use std::{
    collections::BTreeSet,
    fmt::{self, Write as _},
    net::Ipv4Addr,
};

/// A pod that policies isolate in one direction, and what they still allow there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Isolation {
    /// The pod's address.
    pub pod: Ipv4Addr,
    /// Of the connections that come in or of those that go out.
    pub direction: Direction,
    /// Each allows some; without any, all are dropped.
    pub allowed: BTreeSet<Allowed>,
}

/// Connections that are allowed: with these peers, at these ports of the destination.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Allowed {
    /// Who is at the other end.
    pub peers: Peers,
    /// Where; at any port and by any protocol without.
    pub ports: Option<Ports>,
}

/// Who may be at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peers {
    /// Any peer.
    All,
    /// Pods, by their addresses.
    Pods(BTreeSet<Ipv4Addr>),
    /// A range of addresses without some of them.
    Block(Block, Vec<Block>),
}

impl Peers {
    /// Whether an address is one of theirs.
    #[must_use]
    pub fn have(&self, address: Ipv4Addr) -> bool {
        match self {
            Self::All => true,
            Self::Pods(addresses) => addresses.contains(&address),
            Self::Block(block, except) => {
                block.has(address) && !except.iter().any(|block| block.has(address))
            }
        }
    }
}

/// Addresses that begin alike: the first one, and how many bits they share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Block(Ipv4Addr, u8);

impl Block {
    /// From `10.0.0.0/8`; `None` for what is none of IPv4.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/')?;
        let bits = bits.parse().ok().filter(|bits| *bits <= 32)?;
        Some(Self::around(address.parse().ok()?, bits))
    }

    fn around(address: Ipv4Addr, bits: u8) -> Self {
        let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0);
        Self((u32::from(address) & mask).into(), bits)
    }

    fn has(self, address: Ipv4Addr) -> bool {
        Self::around(address, self.1) == self
    }
}

impl fmt::Display for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.0, self.1)
    }
}

/// Ports of one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ports {
    /// `tcp`, `udp` or `sctp`.
    pub protocol: &'static str,
    /// The first and the last one.
    pub range: (u16, u16),
}

/// The whole rule set; no table where nobody is isolated. Forwarded packets meet it behind
/// Services, with the addresses of pods, and both ends must allow them. Only new connections are
/// judged: those that are established go on. What the node sends, probes among it, is not
/// forwarded, and a pod always reaches itself and its node.
pub(super) fn rules(table: &str, isolations: &[Isolation], node: Ipv4Addr) -> String {
    let mut rules = no_rules(table);
    if isolations.is_empty() {
        return rules;
    }
    let _ = writeln!(rules, "table inet {table} {{");
    let (mut ingress, mut egress) = (Vec::new(), Vec::new());
    for (number, Isolation { pod, direction, allowed }) in isolations.iter().enumerate() {
        let (isolated, peer) = match direction {
            Direction::Ingress => (&mut ingress, "saddr"),
            Direction::Egress => (&mut egress, "daddr"),
        };
        isolated.push(format!("{pod} : jump p{number}"));
        let _ = writeln!(rules, " chain p{number} {{\n  ip {peer} {pod} return");
        for allowed in allowed {
            let _ = writeln!(rules, "  {}{}return", of(&allowed.peers, peer), at(allowed.ports));
        }
        let _ = writeln!(rules, "  drop\n }}");
    }
    let judged = [("saddr", egress), ("daddr", ingress)].map(|(end, isolated)| {
        if isolated.is_empty() {
            String::new()
        } else {
            format!("  ip {end} vmap {{ {} }}\n", isolated.join(", "))
        }
    });
    let _ = writeln!(
        rules,
        " chain judge {{\n  ct state established,related accept\n  ip daddr {node} accept\n{} \
         }}\n chain forward {{\n  type filter hook forward priority 0\n  jump judge\n }}\n chain \
         input {{\n  type filter hook input priority 0\n  jump judge\n }}\n}}",
        judged.concat()
    );
    rules
}

fn of(peers: &Peers, end: &str) -> String {
    match peers {
        Peers::All => String::new(),
        Peers::Pods(addresses) => {
            let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            format!("ip {end} {{ {} }} ", addresses.join(", "))
        }
        Peers::Block(block, except) => {
            let except: String =
                except.iter().map(|block| format!("ip {end} != {block} ")).collect();
            format!("ip {end} {block} {except}")
        }
    }
}

fn at(ports: Option<Ports>) -> String {
    ports.map_or_else(String::new, |Ports { protocol, range: (first, last) }| {
        format!("{protocol} dport {first}-{last} ")
    })
}

/// Every kind of rule that there may be.
pub(super) fn example() -> Vec<Isolation> {
    let (pod, other) = (Ipv4Addr::new(10, 244, 0, 2), Ipv4Addr::new(10, 244, 0, 3));
    let block = Peers::Block(Block(Ipv4Addr::new(10, 0, 0, 0), 8), vec![Block(other, 32)]);
    let ports = |protocol, first, last| Some(Ports { protocol, range: (first, last) });
    let allowed = [
        (Peers::All, ports("udp", 53, 53)),
        (Peers::Pods([other].into()), ports("tcp", 6379, 6380)),
        (block, None),
    ];
    let allowed: BTreeSet<Allowed> = allowed.map(|(peers, ports)| Allowed { peers, ports }).into();
    [Direction::Ingress, Direction::Egress]
        .map(|direction| Isolation { pod, direction, allowed: allowed.clone() })
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    const NODE: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);

    #[test]
    fn without_an_isolated_pod_there_is_no_table() {
        assert_eq!(rules("policies", &[], NODE), no_rules("policies"));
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

    #[rstest]
    #[case("10.1.2.3/8", Some("10.0.0.0/8"))]
    #[case("0.0.0.0/0", Some("0.0.0.0/0"))]
    #[case("10.1.2.3/32", Some("10.1.2.3/32"))]
    #[case("10.1.2.3/33", None)]
    #[case("10.1.2.3", None)]
    #[case("fd00::/8", None)]
    fn a_block_is_its_first_address_and_how_many_bits_count(
        #[case] text: &str,
        #[case] block: Option<&str>,
    ) {
        assert_eq!(Block::parse(text).map(|block| block.to_string()).as_deref(), block);
    }
}
