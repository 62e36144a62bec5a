//! Compares the peers of network policies by the sources that they admit, however they are written.
//!
//! A peer is an entry under `from` in a NetworkPolicy: a selector for pods, or an IP block.

use ipnet::IpNet;
use redis_conformance_manifest::{json, network_policy::NAMESPACE_NAME, selector};
use serde_json::{Map, Value, json};
use std::ops::RangeInclusive;

/// How many combinations of labels [`AdmittedSources::covers_pods`] tries. Then it gives up, and
/// assumes that some pod is not admitted.
const MAX_CASES: usize = 2_000;

/// The sources that may connect to a port.
#[derive(Default)]
pub(super) struct AdmittedSources {
    /// Whether every source is admitted.
    pub(super) admits_all: bool,
    /// For each peer that selects pods, its requirements on the labels of a pod and of its
    /// namespace. A requirement is a match expression, such as
    /// `{"key": "pod app", "operator": "In", "values": ["web"]}`.
    pods: Vec<Vec<Value>>,
    /// The `ipBlock` of each peer that has one.
    blocks: Vec<Value>,
}

impl AdmittedSources {
    /// Adds a peer of a policy in this namespace.
    pub(super) fn add(&mut self, peer: &Value, namespace: &str) {
        if !peer["ipBlock"].is_null() {
            self.blocks.push(peer["ipBlock"].clone());
            return;
        }

        // Without a namespace selector, a peer means the namespace of its policy.
        let own_namespace = json!({ "matchLabels": { NAMESPACE_NAME: namespace } });
        let stated_selector = &peer["namespaceSelector"];
        let namespace_selector =
            if stated_selector.is_null() { &own_namespace } else { stated_selector };

        let mut requirements = requirements_of("pod", &peer["podSelector"]);
        requirements.extend(requirements_of("namespace", namespace_selector));
        self.pods.push(requirements);
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.admits_all && self.pods.is_empty() && self.blocks.is_empty()
    }

    /// Whether these peers are certain to admit every source that the `other` ones admit.
    pub(super) fn covers(&self, other: &Self) -> bool {
        if self.admits_all || other.admits_all {
            return self.admits_all;
        }

        other.pods.iter().all(|peer| self.covers_pods(peer))
            && other.blocks.iter().all(|block| self.covers_block(block))
    }

    /// Whether every pod that meets the `wanted` requirements is admitted. Several peers may be
    /// needed for that: `tier In (web, api)` is covered by the peers `tier: web` and `tier: api`
    /// together.
    ///
    /// This searches for a counterexample: a pod that is wanted and that no peer admits. It chooses
    /// the labels of an imaginary pod one at a time, and tries each value that can make a
    /// difference. A case stands for one such pod with some of its labels chosen. It lists the
    /// peers that may still admit the pod, each with the requirements that are not checked yet.
    fn covers_pods(&self, wanted: &[Value]) -> bool {
        if self.pods.iter().any(|peer| peer == wanted) {
            return true;
        }

        let all_peers: Vec<Vec<&Value>> =
            self.pods.iter().map(|peer| peer.iter().collect()).collect();
        let mut cases = vec![all_peers];
        for _ in 0..MAX_CASES {
            let Some(peers) = cases.pop() else {
                // Every case has ended with a peer that admits the pod.
                return true;
            };
            let Some(shortest_peer) = peers.iter().min_by_key(|peer| peer.len()) else {
                // The chosen labels rule out every peer, so this pod is a counterexample.
                return false;
            };
            let Some(next_requirement) = shortest_peer.first() else {
                // The pod meets all requirements of this peer, whatever its other labels are.
                continue;
            };

            // Split the case into one for each state of the next label.
            let key = json::text(next_requirement, "/key");
            let all_requirements = peers.iter().flatten().copied().chain(wanted);
            for label in distinct_labels(key, all_requirements) {
                let is_wanted_pod = remaining_requirements(wanted.iter(), key, &label).is_some();
                if !is_wanted_pod {
                    continue;
                }
                let still_possible = peers
                    .iter()
                    .filter_map(|peer| remaining_requirements(peer.iter().copied(), key, &label));
                cases.push(still_possible.collect());
            }
        }
        false
    }

    /// Whether every address of the `wanted` IP block is admitted.
    fn covers_block(&self, wanted: &Value) -> bool {
        // A CIDR that cannot be parsed is covered only by an identical block.
        if address_range(&wanted["cidr"]).is_none() {
            return self.blocks.contains(wanted);
        }

        let same_family: Vec<&Value> =
            self.blocks.iter().filter(|block| is_ipv6(block) == is_ipv6(wanted)).collect();

        // Membership changes only at the ends of a range, so it is enough to check those addresses.
        let blocks = same_family.iter().copied().chain([wanted]);
        for address in blocks.flat_map(boundaries) {
            let is_admitted = same_family.iter().any(|block| has_address(block, address));
            if has_address(wanted, address) && !is_admitted {
                return false;
            }
        }
        true
    }
}

/// Converts a label selector into match expressions. Each key gets `scope` as a prefix, which keeps
/// the labels of pods and of namespaces apart.
fn requirements_of(scope: &str, selector: &Value) -> Vec<Value> {
    let mut requirements = Vec::new();
    for (key, value) in json::map(selector, "/matchLabels") {
        requirements.push(requirement(scope, key, "In", &json!([value])));
    }
    for expression in json::list(selector, "/matchExpressions") {
        let key = json::text(expression, "/key");
        let operator = json::text(expression, "/operator");
        requirements.push(requirement(scope, key, operator, &expression["values"]));
    }
    requirements
}

fn requirement(scope: &str, key: &str, operator: &str, values: &Value) -> Value {
    json!({ "key": format!("{scope} {key}"), "operator": operator, "values": values })
}

/// Returns every state of one label that the requirements can tell apart: absent, each value that
/// they name, and any other value. Each state is a map of labels, which is empty or has only this
/// `key`.
fn distinct_labels<'v>(
    key: &str,
    requirements: impl Iterator<Item = &'v Value>,
) -> Vec<Map<String, Value>> {
    let named_values = requirements
        .filter(|requirement| requirement["key"] == key)
        .flat_map(|requirement| json::list(requirement, "/values"))
        .cloned();

    let mut labels = vec![Map::new()];
    for value in named_values.chain([json!("any other value")]) {
        let label = Map::from_iter([(key.to_owned(), value)]);
        if !labels.contains(&label) {
            labels.push(label);
        }
    }
    labels
}

/// Checks a `label` against the requirements on its `key`. Returns the requirements on other keys,
/// or `None` if the label fails the check.
fn remaining_requirements<'v>(
    requirements: impl Iterator<Item = &'v Value>,
    key: &str,
    label: &Map<String, Value>,
) -> Option<Vec<&'v Value>> {
    let (on_key, others): (Vec<_>, Vec<_>) =
        requirements.partition(|requirement| requirement["key"] == key);
    on_key.iter().all(|requirement| selector::meets(requirement, label)).then_some(others)
}

fn is_ipv6(block: &Value) -> bool {
    json::text(block, "/cidr").contains(':')
}

/// Returns for each range of an IP block its first address and the one after its last.
fn boundaries(block: &Value) -> Vec<u128> {
    let cidrs = json::list(block, "/except").iter().chain([&block["cidr"]]);
    let ranges = cidrs.filter_map(address_range);
    ranges.flat_map(|range| [*range.start(), range.end().saturating_add(1)]).collect()
}

fn has_address(block: &Value, address: u128) -> bool {
    let contains = |cidr: &Value| address_range(cidr).is_some_and(|range| range.contains(&address));
    contains(&block["cidr"]) && !json::list(block, "/except").iter().any(contains)
}

/// Parses a CIDR such as `10.0.0.0/8`. Returns `None` if it is invalid.
fn address_range(cidr: &Value) -> Option<RangeInclusive<u128>> {
    Some(match cidr.as_str()?.parse().ok()? {
        IpNet::V4(net) => net.network().to_bits().into()..=net.broadcast().to_bits().into(),
        IpNet::V6(net) => net.network().to_bits()..=net.broadcast().to_bits(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use redis_conformance_manifest::embedded;
    use std::net::IpAddr;

    const WEB: &str = "{podSelector: {matchLabels: {app: web}}}";
    const BOTH: &str =
        "{podSelector: {matchExpressions: [{key: app, operator: In, values: [web, job]}]}}";

    fn admitted(peers: &str) -> AdmittedSources {
        let mut all = AdmittedSources::default();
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
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_shorter_prefix_covers_a_longer_one(address: IpAddr, one in 0..=32, other in 0..=32) {
            let block = |length: i32| admitted(&format!("{{ipBlock: {{cidr: '{address}/{length}'}}}}"));
            prop_assert_eq!(block(one).covers(&block(other)), one <= other);
        }
    }
}
