//! Network links between pods, and the nftables rules that drop their packets.
//!
//! All targets use this code to simulate partitions and packet loss. To *cut* a link is to make it
//! lose packets, and to *heal* it is to stop that.

use super::{Target, TargetError, Unsupported};
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{ObjectKey, json};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write as _},
    net::IpAddr,
    num::NonZeroU16,
};

/// The traffic from one pod to another. The opposite direction is a separate link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The sending pod.
    pub from: ObjectKey,
    /// The receiving pod.
    pub to: ObjectKey,
}

impl Link {
    /// Returns the links in both directions between two pods.
    #[must_use]
    pub fn both(one: &ObjectKey, other: &ObjectKey) -> [Self; 2] {
        let forward = Self { from: one.clone(), to: other.clone() };
        let backward = Self { from: other.clone(), to: one.clone() };
        [forward, backward]
    }

    /// Returns the links in both directions between every pair of these pods.
    #[must_use]
    pub fn among(pods: &BTreeSet<ObjectKey>) -> Vec<Self> {
        let mut links = Vec::new();
        for from in pods {
            for to in pods {
                if from != to {
                    links.push(Self { from: from.clone(), to: to.clone() });
                }
            }
        }
        links
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.from, self.to)
    }
}

/// Which packets of a link are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// All packets: the link is cut.
    Every,
    /// One in this many packets, chosen at random.
    OneIn(NonZeroU16),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Every => f.write_str("every packet"),
            Self::OneIn(packets) => write!(f, "one packet in {packets}"),
        }
    }
}

/// The packet loss for each pair of source and destination address.
pub type LossByAddressPair = BTreeMap<(IpAddr, IpAddr), Loss>;

/// The links that currently lose packets.
///
/// Each link remembers the addresses that its pods had when it was cut, so it can still be healed
/// after a pod is gone.
#[derive(Clone, Debug, Default)]
pub struct CutLinks(BTreeMap<Link, Cut>);

/// The packets that one link loses.
#[derive(Clone, Debug)]
struct Cut {
    losses: LossByAddressPair,
    /// The node of the receiving pod.
    node: String,
}

impl CutLinks {
    /// Returns a copy in which `links` are cut too. Their pods must be running.
    pub async fn with_cut(
        &self,
        links: &[Link],
        loss: Loss,
        target: &dyn Target,
    ) -> Result<Self, TargetError> {
        let mut cuts = self.clone();
        for link in links {
            let cut = resolve_link(link, loss, target).await?;
            cuts.0.insert(link.clone(), cut);
        }
        Ok(cuts)
    }

    /// Returns a copy in which `links` are healed.
    pub fn with_healed(&self, links: &[Link]) -> Self {
        let mut remaining = self.clone();
        remaining.0.retain(|link, _| !links.contains(link));
        remaining
    }

    /// Returns the packet loss of all links.
    pub fn losses(&self) -> LossByAddressPair {
        self.by_node().into_values().flatten().collect()
    }

    /// Returns the packet loss of all links, grouped by the receiving pod.
    pub fn by_receiver(&self) -> BTreeMap<ObjectKey, LossByAddressPair> {
        let mut pods: BTreeMap<ObjectKey, LossByAddressPair> = BTreeMap::new();
        for (link, cut) in &self.0 {
            pods.entry(link.to.clone()).or_default().extend(cut.losses.clone());
        }
        pods
    }

    /// Returns the packet loss of all links, grouped by the node of the receiving pod.
    pub fn by_node(&self) -> BTreeMap<String, LossByAddressPair> {
        let mut nodes: BTreeMap<String, LossByAddressPair> = BTreeMap::new();
        for cut in self.0.values() {
            nodes.entry(cut.node.clone()).or_default().extend(cut.losses.clone());
        }
        nodes
    }
}

/// Looks up the current addresses of a link's pods, and pairs those of the same IP family.
async fn resolve_link(link: &Link, loss: Loss, target: &dyn Target) -> Result<Cut, TargetError> {
    let sender = live_pod(&link.from, target).await?;
    let receiver = live_pod(&link.to, target).await?;
    let sources = addresses(&link.from, &sender)?;
    let destinations = addresses(&link.to, &receiver)?;

    let mut losses = BTreeMap::new();
    for source in &sources {
        for destination in &destinations {
            if source.is_ipv4() == destination.is_ipv4() {
                losses.insert((*source, *destination), loss);
            }
        }
    }

    Ok(Cut { losses, node: json::text(&receiver, "/spec/nodeName").to_owned() })
}

async fn live_pod(key: &ObjectKey, target: &dyn Target) -> Result<Value, TargetError> {
    target.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))
}

/// Returns the IP addresses that belong to this pod alone. Fails if it has none.
fn addresses(key: &ObjectKey, pod: &Value) -> Result<Vec<IpAddr>, TargetError> {
    // Such a pod shares its address with its node. Dropping that address would also hit the node's
    // own traffic, such as the kubelet's probes.
    if pod["spec"]["hostNetwork"] == true {
        let reason = format!("{key} has the address of its node, from which probes come");
        return Err(Unsupported { capability: Capability::Partition, reason }.into());
    }

    let addresses: Vec<IpAddr> = json::list(pod, "/status/podIPs")
        .iter()
        .filter_map(|address| address["ip"].as_str()?.parse().ok())
        .collect();

    // A terminated pod still lists its addresses, but another pod may have them by now.
    if has_terminated(pod) || addresses.is_empty() {
        return Err(TargetError::Missing(format!("address of {key}")));
    }
    Ok(addresses)
}

fn has_terminated(pod: &Value) -> bool {
    matches!(json::text(pod, "/status/phase"), "Succeeded" | "Failed")
}

/// Returns an nftables script that replaces `table` with one that drops exactly these packets.
///
/// The table filters forwarded packets. These carry the pods' own addresses, even if they were sent
/// to a Service. Packets that the node itself sends are not forwarded, so they still arrive.
pub fn drop_packets_script(table: &str, losses: &LossByAddressPair) -> String {
    let mut script = delete_table_script(table);
    let _ = writeln!(
        script,
        "table inet {table} {{\n chain forward {{\n  type filter hook forward priority 0"
    );

    for ((from, to), loss) in losses {
        let family = if from.is_ipv4() { "ip" } else { "ip6" };
        let sampling = match loss {
            Loss::Every => String::new(),
            Loss::OneIn(packets) => format!("numgen random mod {packets} 0 "),
        };
        let _ = writeln!(script, "  {family} saddr {from} {family} daddr {to} {sampling}drop");
    }

    script.push_str(" }\n}\n");
    script
}

/// Returns an nftables script that deletes `table`. The script declares the table first, so it also
/// succeeds if the table does not exist.
pub fn delete_table_script(table: &str) -> String {
    format!("table inet {table}\ndelete table inet {table}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeTarget;
    use serde_json::json;

    fn pod(name: &str) -> ObjectKey {
        ObjectKey { kind: "Pod".into(), namespace: "a".into(), name: name.into() }
    }

    fn way(from: &str, to: &str, lost: Loss) -> LossByAddressPair {
        LossByAddressPair::from([(
            (from.parse().expect("an address"), to.parse().expect("an address")),
            lost,
        )])
    }

    #[test]
    fn only_what_is_lost_on_its_way_is_dropped() {
        let some = Loss::OneIn(NonZeroU16::new(10).expect("not 0"));
        let ways = way("10.0.0.1", "10.0.0.2", Loss::Every)
            .into_iter()
            .chain(way("fd00::1", "fd00::2", some))
            .collect();
        let rules = drop_packets_script("cuts", &ways);
        let dropped: Vec<&str> =
            rules.lines().filter(|line| line.ends_with("drop")).map(str::trim).collect();
        assert_eq!(
            dropped,
            [
                "ip saddr 10.0.0.1 ip daddr 10.0.0.2 drop",
                "ip6 saddr fd00::1 ip6 daddr fd00::2 numgen random mod 10 0 drop"
            ]
        );
        assert!(
            rules.starts_with(&delete_table_script("cuts"))
                && rules.matches('{').count() == rules.matches('}').count(),
            "{rules}"
        );
    }

    #[test]
    fn a_pod_that_has_no_address_for_itself_cannot_be_cut_off() {
        let live = |more: Value| {
            let mut pod = json!({ "spec": {}, "status": { "phase": "Running", "podIPs": [{ "ip": "10.0.0.1" }, { "ip": "fd00::1" }] } });
            for (field, value) in more.as_object().expect("fields") {
                pod[field] = value.clone();
            }
            pod
        };
        assert_eq!(addresses(&pod("x"), &live(json!({}))).expect("two").len(), 2);
        let of_node = addresses(&pod("x"), &live(json!({ "spec": { "hostNetwork": true } })))
            .expect_err("its node's");
        assert!(matches!(of_node, TargetError::Unsupported(_)), "{of_node}");
        let ended = json!({ "status": { "phase": "Succeeded", "podIPs": [{ "ip": "10.0.0.1" }] } });
        assert!(
            matches!(addresses(&pod("x"), &live(ended)), Err(TargetError::Missing(_))),
            "another may have it"
        );
        assert!(matches!(
            addresses(&pod("x"), &live(json!({ "status": {} }))),
            Err(TargetError::Missing(_))
        ));
    }

    #[tokio::test]
    async fn a_link_is_healed_by_the_addresses_that_it_was_cut_by() {
        let links = Link::both(&pod("x"), &pod("y"));
        let (there, back) =
            (way("10.0.0.1", "10.0.0.2", Loss::Every), way("10.0.0.2", "10.0.0.1", Loss::Every));
        let cut =
            |node: &str, ways: &LossByAddressPair| Cut { losses: ways.clone(), node: node.into() };
        let cuts = CutLinks(
            links.iter().cloned().zip([cut("of-y", &there), cut("of-x", &back)]).collect(),
        );
        assert_eq!(
            cuts.by_node(),
            BTreeMap::from([("of-x".into(), back.clone()), ("of-y".into(), there)])
        );
        assert_eq!(cuts.with_healed(&links[..1]).losses(), back);
        assert!(
            cuts.with_cut(&links, Loss::Every, &FakeTarget::default()).await.is_err(),
            "its pods have no addresses"
        );
    }
}
