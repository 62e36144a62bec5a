//! Compares the peers of network policies by what they admit, however they are written.

use crate::manifest::{json, network_policy::NAMESPACE_NAME, selector};
use serde_json::{Map, Value, json};
use std::{net::IpAddr, ops::RangeInclusive};

/// Combinations of labels to try for one peer. Beyond that, it counts as not covered.
const MOST_CASES: usize = 2_000;

/// The sources that may connect to a port.
#[derive(Default)]
pub(super) struct Admitted {
    pub(super) anyone: bool,
    /// For each peer, its requirements on the labels of a pod and of its namespace.
    pods: Vec<Vec<Value>>,
    blocks: Vec<Value>,
}

impl Admitted {
    /// Adds a peer of a policy in this namespace.
    pub(super) fn add(&mut self, peer: &Value, namespace: &str) {
        if !peer["ipBlock"].is_null() {
            self.blocks.push(peer["ipBlock"].clone());
            return;
        }

        let own = json!({ "matchLabels": { NAMESPACE_NAME: namespace } });
        let namespaces =
            if peer["namespaceSelector"].is_null() { &own } else { &peer["namespaceSelector"] };
        self.pods.push(
            [requirements("pod", &peer["podSelector"]), requirements("namespace", namespaces)]
                .concat(),
        );
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.anyone && self.pods.is_empty() && self.blocks.is_empty()
    }

    /// Whether it is certain to admit all that the other admits.
    pub(super) fn covers(&self, other: &Self) -> bool {
        if self.anyone || other.anyone {
            return self.anyone;
        }

        other.pods.iter().all(|peer| self.covers_pods(peer))
            && other.blocks.iter().all(|block| self.covers_block(block))
    }

    /// Searches, label by label, for a pod that meets `wanted` and none of its own peers.
    fn covers_pods(&self, wanted: &[Value]) -> bool {
        if self.pods.iter().any(|peer| peer == wanted) {
            return true;
        }

        let mut open: Vec<Vec<Vec<&Value>>> =
            vec![self.pods.iter().map(|peer| peer.iter().collect()).collect()];
        for _ in 0..MOST_CASES {
            let Some(peers) = open.pop() else { return true };
            let Some(shortest) = peers.iter().min_by_key(|peer| peer.len()) else { return false };
            let Some(next) = shortest.first() else { continue };
            let key = json::text(next, "/key");
            for label in distinct_labels(key, peers.iter().flatten().copied().chain(wanted)) {
                if remaining(wanted.iter(), key, &label).is_some() {
                    open.push(
                        peers
                            .iter()
                            .filter_map(|peer| remaining(peer.iter().copied(), key, &label))
                            .collect(),
                    );
                }
            }
        }
        false
    }

    /// Membership changes only at the ends of a range, so those addresses decide.
    fn covers_block(&self, wanted: &Value) -> bool {
        if addresses(&wanted["cidr"]).is_none() {
            return self.blocks.contains(wanted);
        }

        let is_v6 = |block: &Value| json::text(block, "/cidr").contains(':');
        let own: Vec<&Value> =
            self.blocks.iter().filter(|block| is_v6(block) == is_v6(wanted)).collect();
        let written = own
            .iter()
            .copied()
            .chain([wanted])
            .flat_map(|block| json::list(block, "/except").iter().chain([&block["cidr"]]));
        let ends = written
            .filter_map(addresses)
            .flat_map(|range| [*range.start(), range.end().saturating_add(1)]);
        ends.filter(|address| has_address(wanted, *address))
            .all(|address| own.iter().any(|block| has_address(block, address)))
    }
}

/// A selector as expressions, with the `scope` before each key.
fn requirements(scope: &str, selector: &Value) -> Vec<Value> {
    let requirement = |key: &str, operator: &str, values| json!({ "key": format!("{scope} {key}"), "operator": operator, "values": values });
    let mut all: Vec<Value> = json::map(selector, "/matchLabels")
        .iter()
        .map(|(key, value)| requirement(key, "In", json!([value])))
        .collect();
    for expression in json::list(selector, "/matchExpressions") {
        all.push(requirement(
            json::text(expression, "/key"),
            json::text(expression, "/operator"),
            expression["values"].clone(),
        ));
    }
    all
}

/// The label with each value that the requirements name, with another one, and without the label.
fn distinct_labels<'v>(
    key: &str,
    requirements: impl Iterator<Item = &'v Value>,
) -> Vec<Map<String, Value>> {
    let named = requirements
        .filter(|one| one["key"] == key)
        .flat_map(|one| json::list(one, "/values"))
        .cloned();
    let mut all = vec![Map::new()];
    for value in named.chain([json!("any other value")]) {
        let label = Map::from_iter([(key.to_owned(), value)]);
        if !all.contains(&label) {
            all.push(label);
        }
    }
    all
}

/// The requirements on other keys; `None` if the label fails one.
fn remaining<'v>(
    requirements: impl Iterator<Item = &'v Value>,
    key: &str,
    label: &Map<String, Value>,
) -> Option<Vec<&'v Value>> {
    let (decided, others): (Vec<_>, Vec<_>) = requirements.partition(|one| one["key"] == key);
    decided.iter().all(|one| selector::meets(one, label)).then_some(others)
}

fn has_address(block: &Value, address: u128) -> bool {
    let has_it = |cidr: &Value| addresses(cidr).is_some_and(|range| range.contains(&address));
    has_it(&block["cidr"]) && !json::list(block, "/except").iter().any(has_it)
}

fn addresses(cidr: &Value) -> Option<RangeInclusive<u128>> {
    let (address, length) = cidr.as_str()?.split_once('/')?;
    let bits = match address.parse().ok()? {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    };
    let hosts = u128::MAX.checked_shr(length.parse().ok()?).unwrap_or(0);
    Some((bits & !hosts)..=(bits | hosts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::embedded;
    use proptest::prelude::*;

    const WEB: &str = "{podSelector: {matchLabels: {app: web}}}";
    const BOTH: &str =
        "{podSelector: {matchExpressions: [{key: app, operator: In, values: [web, job]}]}}";

    fn admitted(peers: &str) -> Admitted {
        let mut all = Admitted::default();
        for peer in json::list(&embedded(&format!("from: [{peers}]")).expect("YAML"), "/from") {
            all.add(peer, "shop");
        }
        all
    }

    #[rstest::rstest]
    #[case::another_value(WEB, BOTH, [true, false])]
    #[case::fewer_labels(&WEB.replace("web", "web, tier: a"), WEB, [true, false])]
    #[case::all_namespaces(WEB, "{namespaceSelector: {}}", [true, false])]
    #[case::its_namespace("{podSelector: {}}", "{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}", [true, true])]
    #[case::split(BOTH, &format!("{WEB}, {}", WEB.replace("web", "job")), [true, true])]
    #[case::negated(WEB, &BOTH.replace("In", "NotIn"), [false, false])]
    #[case::label_of_a_namespace(WEB, &WEB.replace("pod", "namespace"), [false, false])]
    #[case::no_exception("{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}", "{ipBlock: {cidr: 10.0.0.0/8}}", [true, false])]
    #[case::another_family("{ipBlock: {cidr: 10.0.0.0/8}}", "{ipBlock: {cidr: '::/0'}}", [false, false])]
    fn peers_are_compared_by_what_they_admit(
        #[case] old: &str,
        #[case] new: &str,
        #[case] expected: [bool; 2],
    ) {
        assert_eq!(
            [admitted(new).covers(&admitted(old)), admitted(old).covers(&admitted(new))],
            expected
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_shorter_prefix_covers_a_longer_one(address: IpAddr, one in 0..=32, other in 0..=32) {
            let block = |length: i32| admitted(&format!("{{ipBlock: {{cidr: '{address}/{length}'}}}}"));
            prop_assert_eq!(block(one).covers(&block(other)), one <= other);
        }
    }
}
