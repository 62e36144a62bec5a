//! Finds the term of a NetworkPolicy that keeps a pod from Redis, or the rule that lets it in.

use crate::{
    manifest::{
        Index, ManifestSet, Object, Place, Workload,
        applications::policies::{NAMESPACE_NAME, has_port, isolating},
        json, selector,
    },
    scenario::steps::Failure,
};
use serde_json::{Map, Value, json};

/// A connection from a pod to Redis.
pub(super) struct Attempt<'a> {
    pub(super) set: &'a ManifestSet,
    pub(super) redis: Workload<'a>,
    pub(super) namespace: &'a str,
    pub(super) labels: Map<String, Value>,
    pub(super) port: u16,
}

/// One entry of `from`, or a rule without any.
struct Entry<'a> {
    policy: &'a Object,
    /// The pointer to its rule.
    rule: String,
    /// The pointer to itself, or to the rule without entries.
    pointer: String,
    peer: Option<&'a Value>,
}

/// A term of an entry that the connection does not meet.
struct Unmet {
    text: String,
    change: String,
    place: Place,
}

impl<'a> Attempt<'a> {
    /// The failure for a connection that was kept out, with the unmet terms of the entries that come nearest to it.
    pub(super) fn kept_out(&self, seen: &str) -> Failure {
        let mut entries = self.entries();
        if entries.iter().any(|entry| self.unmet(entry).is_empty()) {
            return Failure::violated(format!("{seen}, although an ingress rule admits it"))
                .fixed_by("Let the egress rules of the client's policies allow this connection.");
        }
        // The entry for replication was not meant for this pod.
        entries.retain(|entry| !entry.peer.is_some_and(|peer| selects_by_label(&peer["podSelector"], self.redis.labels())));
        let mut candidates: Vec<Vec<Unmet>> = entries.iter().map(|entry| self.unmet(entry)).collect();
        let fewest = candidates.iter().map(Vec::len).min();
        candidates.retain(|unmet| Some(unmet.len()) == fewest);
        let change = match &candidates[..] {
            [] => return Failure::violated(format!("{seen}: no ingress rule is for it")).fixed_by(self.new_rule()),
            [only] => only.iter().map(|unmet| unmet.change.as_str()).collect::<Vec<_>>().join(" "),
            _ => self.new_rule(),
        };
        let terms: String = candidates.iter().flatten().map(|unmet| format!("\n{}, at {}", unmet.text, unmet.place)).collect();
        let places = candidates.iter().flatten().map(|unmet| unmet.place.clone());
        Failure::violated(format!("{seen}{terms}")).standing_at(places).fixed_by(change)
    }

    /// The failure for a connection that came through, with the entries that admit it.
    pub(super) fn let_in(&self, seen: &str) -> Failure {
        if self.policies().is_empty() {
            return Failure::violated(format!("{seen}: no NetworkPolicy limits the ingress of the Redis pods"))
                .fixed_by("Select the Redis pods in a NetworkPolicy with `Ingress`, and admit only their clients and each other.");
        }
        let admits = |entry: &Entry<'_>| {
            let why = match entry.peer {
                None => "a rule without `from` admits every pod",
                Some(peer) if has_terms(&peer["podSelector"]) => "its `podSelector` matches this pod",
                Some(_) => "a peer without labels of pods admits a whole namespace",
            };
            let place = entry.policy.place_of(&entry.pointer);
            Failure::violated_at(place.clone(), format!("{seen}: in NetworkPolicy {}, {why}", entry.policy.name()))
                .fixed_by(format!("At {place}, admit only the pods that need Redis, and only on their ports."))
        };
        let entries = self.entries();
        let all = Failure::all(entries.iter().filter(|entry| self.unmet(entry).is_empty()).map(admits));
        all.err().unwrap_or_else(|| Failure::violated(seen))
    }

    fn new_rule(&self) -> String {
        format!("Add an ingress rule that admits this pod of {} on port {}.", self.namespace, self.port)
    }

    fn policies(&self) -> Vec<&'a Object> {
        let index = Index::of(self.set);
        let keys: Vec<_> = isolating(&index, &self.redis, "ingress").into_iter().map(Object::key).collect();
        keys.iter().filter_map(|key| self.set.get(key)).collect()
    }

    /// Address ranges are left out: what they admit depends on the cluster.
    fn entries(&self) -> Vec<Entry<'a>> {
        let mut entries = Vec::new();
        for policy in self.policies() {
            for (rule, written) in policy.items_at("/spec/ingress") {
                if json::list(written, "/from").is_empty() {
                    entries.push(Entry { policy, rule: rule.clone(), pointer: rule.clone(), peer: None });
                }
                for (pointer, peer) in policy.items_at(&format!("{rule}/from")).filter(|(_, peer)| peer["ipBlock"].is_null()) {
                    entries.push(Entry { policy, rule: rule.clone(), pointer, peer: Some(peer) });
                }
            }
        }
        entries
    }

    fn unmet(&self, entry: &Entry<'_>) -> Vec<Unmet> {
        let Entry { policy, rule, pointer, peer } = entry;
        let (namespace, port, mut all) = (self.namespace, self.port, Vec::new());
        let mut add = |field: String, text: String, change: String| {
            all.push(Unmet { text: format!("NetworkPolicy {} {text}", policy.name()), change, place: policy.place_of(&field) });
        };
        if !policy.at(rule).is_some_and(|written| has_port(written, port, &self.redis)) {
            add(format!("{rule}/ports"), format!("does not list port {port} in this rule"), format!("Add port {port} to the rule."));
        }
        let Some(peer) = peer else { return all };
        if peer["namespaceSelector"].is_null() && namespace != policy.namespace() {
            let text = format!("has no `namespaceSelector` here, so it admits only pods of {}", policy.namespace());
            add(pointer.clone(), text, format!("Give the peer a `namespaceSelector` for {namespace}."));
        }
        let selectors = [
            ("podSelector", self.labels.clone(), "the pod".to_owned()),
            ("namespaceSelector", self.namespace_labels(), format!("namespace {namespace}")),
        ];
        for (field, labels, owner) in selectors {
            for (key, term) in unmet_terms(&peer[field], &labels) {
                let has =
                    labels.get(&key).and_then(Value::as_str).map_or_else(|| format!("no label {key}"), |value| format!("`{key}: {value}`"));
                let change = match key.as_str() {
                    NAMESPACE_NAME => format!("Let the `{field}` select {owner}."),
                    _ => format!("Correct the label `{key}` of {owner}, or that term of the `{field}`."),
                };
                add(format!("{pointer}/{field}"), format!("asks for `{term}`, and {owner} has {has}"), change);
            }
        }
        all
    }

    /// As the manifests have them, or as the run made them.
    fn namespace_labels(&self) -> Map<String, Value> {
        let mut labels = match self.set.of_kind("Namespace").find(|object| object.name() == self.namespace) {
            Some(written) => json::labels(&written.json).clone(),
            None if self.namespace == self.redis.object.namespace() => Map::new(),
            None => Map::from_iter([("name".to_owned(), json!(self.namespace))]),
        };
        labels.insert(NAMESPACE_NAME.into(), json!(self.namespace));
        labels
    }
}

fn has_terms(selector: &Value) -> bool {
    !json::map(selector, "/matchLabels").is_empty() || !json::list(selector, "/matchExpressions").is_empty()
}

fn selects_by_label(wanted: &Value, labels: &Map<String, Value>) -> bool {
    has_terms(wanted) && selector::matches(wanted, labels)
}

/// The key and the text of each term that the labels do not meet.
fn unmet_terms(wanted: &Value, labels: &Map<String, Value>) -> Vec<(String, String)> {
    let mut terms = Vec::new();
    for (key, value) in json::map(wanted, "/matchLabels").iter().filter(|(key, value)| labels.get(*key) != Some(*value)) {
        terms.push((key.clone(), format!("{key}: {}", value.as_str().unwrap_or_default())));
    }
    for expression in json::list(wanted, "/matchExpressions").iter().filter(|expression| !selector::meets(expression, labels)) {
        let (key, operator) = (json::text(expression, "/key"), json::text(expression, "/operator"));
        let values: Vec<&str> = json::list(expression, "/values").iter().filter_map(Value::as_str).collect();
        terms.push((key.to_owned(), format!("{key} {operator} {}", values.join(", ")).trim_end().to_owned()));
    }
    terms
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    const SET: &str = "apiVersion: v1
kind: Pod
metadata: { name: redis, namespace: a, labels: { app: redis } }
spec: { containers: [{ name: redis, image: redis }] }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: p, namespace: a }
spec:
  podSelector: {}
  ingress:
    - from: [{ podSelector: { matchLabels: { app: redis } } }]
    - RULE
";

    fn explained(rule: &str, namespace: &str, explain: impl FnOnce(&Attempt<'_>) -> Failure) -> String {
        let set = ManifestSet::parse(&SET.replace("RULE", rule), "a.yaml").expect("manifests");
        let (redis, labels) = (set.workloads().next().expect("a pod"), Map::from_iter([("app".to_owned(), json!("shop"))]));
        explain(&Attempt { set: &set, redis, namespace, labels, port: 6379 }).to_string()
    }

    #[rstest]
    #[case::pod("from: [{ podSelector: { matchLabels: { app: store } } }]", "a", "asks for `app: store`, and the pod has `app: shop`")]
    #[case::namespace("from: [{ namespaceSelector: { matchLabels: { team: x } } }]", "a", "`team: x`, and namespace a has no label team")]
    #[case::expression("from: [{ podSelector: { matchExpressions: [{ key: tier, operator: Exists }] } }]", "a", "asks for `tier Exists`")]
    #[case::other_namespace("from: [{ podSelector: { matchLabels: { app: shop } } }]", "b", "admits only pods of a")]
    #[case::port("ports: [{ port: 6380 }]", "a", "does not list port 6379")]
    fn the_term_that_keeps_a_pod_out_is_named(#[case] rule: &str, #[case] namespace: &str, #[case] expected: &str) {
        let text = explained(rule, namespace, |attempt| attempt.kept_out("it is kept out"));
        assert!(text.contains(expected) && text.contains("at a.yaml:13:") && text.lines().count() == 2, "{text}");
    }

    #[rstest]
    #[case::everybody("ports: [{ port: 6379 }]", "without `from`")]
    #[case::namespace("from: [{ namespaceSelector: {} }]", "a whole namespace")]
    fn the_rule_that_lets_a_pod_in_is_named(#[case] rule: &str, #[case] expected: &str) {
        let text = explained(rule, "b", |attempt| attempt.let_in("it comes in"));
        assert!(text.contains(expected) && text.contains("at a.yaml:13:"), "{text}");
    }
}
