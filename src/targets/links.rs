//! Links between pods, and the packet filter that cuts them; the same on every target.

use super::{Capability, Target, TargetError, Unsupported};
use crate::manifest::{ObjectKey, json};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write as _},
    net::IpAddr,
    num::NonZeroU16,
};

/// The way of packets from one pod to another; both ways are two links.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// Who sends them.
    pub from: ObjectKey,
    /// Who gets them.
    pub to: ObjectKey,
}

impl Link {
    /// Both ways between two pods.
    #[must_use]
    pub fn both(one: &ObjectKey, other: &ObjectKey) -> [Self; 2] {
        [(one, other), (other, one)].map(|(from, to)| Self { from: from.clone(), to: to.clone() })
    }

    /// Both ways between any two pods.
    #[must_use]
    pub fn among(pods: &BTreeSet<ObjectKey>) -> Vec<Self> {
        let others = |one| pods.iter().filter(move |other| *other != one);
        pods.iter()
            .flat_map(|from| others(from).map(|to| Self { from: from.clone(), to: to.clone() }))
            .collect()
    }

    /// Whether the pod sends or gets its packets.
    #[must_use]
    pub fn is_of(&self, pod: &ObjectKey) -> bool {
        self.from == *pod || self.to == *pod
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
    /// The link is cut.
    Every,
    /// One in so many, at random.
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

/// What is lost between addresses, by sender and receiver.
pub(super) type Ways = BTreeMap<(IpAddr, IpAddr), Loss>;

/// The links that lose packets, as their pods were at that moment: one whose pod has gone can still
/// be healed.
#[derive(Clone, Debug, Default)]
pub(super) struct Cuts(BTreeMap<Link, Cut>);

#[derive(Clone, Debug)]
struct Cut {
    ways: Ways,
    /// The node of the pod that gets the packets.
    node: String,
}

impl Cuts {
    /// These and others, whose pods must run.
    pub(super) async fn with(
        &self,
        links: &[Link],
        lost: Loss,
        target: &dyn Target,
    ) -> Result<Self, TargetError> {
        let mut all = self.clone();
        for link in links {
            let live = async |key: &ObjectKey| {
                target.get(key).await?.ok_or_else(|| TargetError::Missing(key.to_string()))
            };
            let (from, to) = (live(&link.from).await?, live(&link.to).await?);
            let (senders, receivers) = (addresses(&link.from, &from)?, addresses(&link.to, &to)?);
            let ways = senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to)));
            let ways = ways
                .filter(|(from, to)| from.is_ipv4() == to.is_ipv4())
                .map(|way| (way, lost))
                .collect();
            all.0.insert(
                link.clone(),
                Cut { ways, node: json::text(&to, "/spec/nodeName").to_owned() },
            );
        }
        Ok(all)
    }

    /// These without some.
    pub(super) fn without(&self, links: &[Link]) -> Self {
        let mut left = self.clone();
        left.0.retain(|link, _| !links.contains(link));
        left
    }

    /// What is lost.
    pub(super) fn ways(&self) -> Ways {
        self.by_node().into_values().flatten().collect()
    }

    /// What is lost, by the nodes of the pods that do not get the packets.
    pub(super) fn by_node(&self) -> BTreeMap<String, Ways> {
        let mut nodes: BTreeMap<String, Ways> = BTreeMap::new();
        for cut in self.0.values() {
            nodes.entry(cut.node.clone()).or_default().extend(cut.ways.clone());
        }
        nodes
    }
}

/// The addresses that a pod has for itself. One that has ended still lists those that another may
/// have by now.
fn addresses(key: &ObjectKey, pod: &Value) -> Result<Vec<IpAddr>, TargetError> {
    if pod["spec"]["hostNetwork"] == true {
        let reason = format!("{key} has the address of its node, from which probes come");
        return Err(Unsupported { capability: Capability::Partition, reason }.into());
    }
    let listed = json::list(pod, "/status/podIPs")
        .iter()
        .filter_map(|address| address["ip"].as_str()?.parse().ok());
    let addresses: Vec<IpAddr> = if has_ended(pod) { Vec::new() } else { listed.collect() };
    if addresses.is_empty() {
        Err(TargetError::Missing(format!("address of {key}")))
    } else {
        Ok(addresses)
    }
}

fn has_ended(pod: &Value) -> bool {
    matches!(json::text(pod, "/status/phase"), "Succeeded" | "Failed")
}

/// A table of nftables that drops what is lost on these ways and nothing else; it takes the place
/// of the one before. Forwarded packets bear the pods' own addresses, whatever Service they were
/// sent to, and what the node itself sends is not forwarded.
pub(super) fn rules(table: &str, ways: &Ways) -> String {
    let mut rules = no_rules(table);
    let _ = writeln!(
        rules,
        "table inet {table} {{\n chain forward {{\n  type filter hook forward priority 0"
    );
    for ((from, to), lost) in ways {
        let family = if from.is_ipv4() { "ip" } else { "ip6" };
        let which = match lost {
            Loss::Every => String::new(),
            Loss::OneIn(packets) => format!("numgen random mod {packets} 0 "),
        };
        let _ = writeln!(rules, "  {family} saddr {from} {family} daddr {to} {which}drop");
    }
    rules.push_str(" }\n}\n");
    rules
}

/// The table is gone, or was already.
pub(super) fn no_rules(table: &str) -> String {
    format!("table inet {table}\ndelete table inet {table}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::fake::Fake;
    use serde_json::json;

    fn pod(name: &str) -> ObjectKey {
        ObjectKey { kind: "Pod".into(), namespace: "a".into(), name: name.into() }
    }

    fn way(from: &str, to: &str, lost: Loss) -> Ways {
        Ways::from([((from.parse().expect("an address"), to.parse().expect("an address")), lost)])
    }

    #[test]
    fn only_what_is_lost_on_its_way_is_dropped() {
        let some = Loss::OneIn(NonZeroU16::new(10).expect("not 0"));
        let ways = way("10.0.0.1", "10.0.0.2", Loss::Every)
            .into_iter()
            .chain(way("fd00::1", "fd00::2", some))
            .collect();
        let rules = rules("cuts", &ways);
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
            rules.starts_with(&no_rules("cuts"))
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
        let cut = |node: &str, ways: &Ways| Cut { ways: ways.clone(), node: node.into() };
        let cuts =
            Cuts(links.iter().cloned().zip([cut("of-y", &there), cut("of-x", &back)]).collect());
        assert_eq!(
            cuts.by_node(),
            BTreeMap::from([("of-x".into(), back.clone()), ("of-y".into(), there)])
        );
        assert_eq!(cuts.without(&links[..1]).ways(), back);
        assert!(
            cuts.with(&links, Loss::Every, &Fake::default()).await.is_err(),
            "its pods have no addresses"
        );
    }
}
