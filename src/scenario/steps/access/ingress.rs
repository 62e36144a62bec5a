//! Finds the term of a NetworkPolicy that keeps a pod from Redis, or the rule that lets it in.

use crate::{
    manifest::{
        Index, Object, Place, Workload, json,
        network_policy::{
            Direction, FIX_FOR_ADDED_LABEL, NAMESPACE_NAME, Pod, Term, Unmet,
            added_by_kustomization,
        },
        selector,
    },
    scenario::steps::Failure,
};
use serde_json::{Map, Value, json};

/// A connection from a pod to Redis.
pub(super) struct Attempt<'a> {
    pub(super) set: &'a Index<'a>,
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
struct Mismatch {
    text: String,
    change: String,
    place: Place,
}

impl<'a> Attempt<'a> {
    /// The failure for a connection that was kept out, with the unmet terms of the entries that
    /// come nearest to it.
    pub(super) fn kept_out(&self, seen: &str) -> Failure {
        let title = format!(
            "a NetworkPolicy keeps a pod of {} from port {} of Redis",
            self.namespace, self.port
        );
        self.unmet_terms(seen).titled(&title).titled(seen)
    }

    /// The failure for a connection that came through, with the entries that admit it.
    pub(super) fn let_in(&self, seen: &str) -> Failure {
        let title = format!(
            "no NetworkPolicy keeps a pod of {} from port {} of Redis",
            self.namespace, self.port
        );
        self.admitting_entries(seen).titled(&title).titled(seen)
    }

    fn unmet_terms(&self, seen: &str) -> Failure {
        let mut entries = self.entries();
        if entries.iter().any(|entry| self.unmet(entry).is_empty()) {
            return Failure::violated(format!("{seen}, although an ingress rule admits it"))
                .fixed_by("Let the egress rules of the client's policies allow this connection.");
        }
        // The entry for replication was not meant for this pod.
        entries.retain(|entry| {
            !entry
                .peer
                .is_some_and(|peer| selects_by_label(&peer["podSelector"], self.redis.labels()))
        });
        let mut candidates: Vec<Vec<Mismatch>> =
            entries.iter().map(|entry| self.unmet(entry)).collect();
        let fewest = candidates.iter().map(Vec::len).min();
        candidates.retain(|unmet| Some(unmet.len()) == fewest);
        let change = match &candidates[..] {
            [] => {
                return Failure::violated(format!("{seen}: no ingress rule is for it"))
                    .fixed_by(self.new_rule());
            }
            [only] => each_change_once(only),
            _ => self.new_rule(),
        };
        let terms: String = candidates
            .iter()
            .flatten()
            .map(|unmet| format!("\n{}, at {}", unmet.text, unmet.place))
            .collect();
        let places = candidates.iter().flatten().map(|unmet| unmet.place.clone());
        Failure::violated(format!("{seen}{terms}")).standing_at(places).fixed_by(change)
    }

    fn admitting_entries(&self, seen: &str) -> Failure {
        if self.policies().is_empty() {
            return Failure::violated(format!(
                "{seen}: no NetworkPolicy limits the ingress of the Redis pods"
            ))
            .fixed_by(
                "Select the Redis pods in a NetworkPolicy with `Ingress`, and admit only their \
                 clients and each other.",
            );
        }
        let admits = |entry: &Entry<'_>| {
            let why = match entry.peer {
                None => "a rule without `from` admits every pod",
                Some(peer) if has_terms(&peer["podSelector"]) => {
                    "its `podSelector` matches this pod"
                }
                Some(_) => "a peer without labels of pods admits a whole namespace",
            };
            let place = entry.policy.place_of(&entry.pointer);
            Failure::violated_at(
                place.clone(),
                format!("{seen}: in NetworkPolicy {}, {why}", entry.policy.name()),
            )
            .fixed_by(format!(
                "At {place}, admit only the pods that need Redis, and only on their ports."
            ))
        };
        let entries = self.entries();
        let all =
            Failure::all(entries.iter().filter(|entry| self.unmet(entry).is_empty()).map(admits));
        all.err().unwrap_or_else(|| Failure::violated(seen))
    }

    /// The name of the policy and the pointer, for each entry that admits the connection.
    pub(super) fn admitted_by(&self) -> Vec<(String, String)> {
        self.entries()
            .iter()
            .filter(|entry| self.unmet(entry).is_empty())
            .map(|entry| (entry.policy.name().to_owned(), entry.pointer.clone()))
            .collect()
    }

    /// Whether each entry that admits the connection needs the label that the run gave its
    /// namespace.
    pub(super) fn needs_added_label(&self) -> bool {
        let no_labels = Map::new();
        let unlabelled = Pod {
            namespace: self.namespace,
            labels: &self.labels,
            namespace_labels: Some(&no_labels),
            spec: &Value::Null,
        };
        let needs_it = |entry: &Entry<'_>| {
            entry
                .peer
                .is_some_and(|peer| !unlabelled.unmet(peer, entry.policy.namespace()).is_empty())
        };
        let mut admitting = self.entries();
        admitting.retain(|entry| self.unmet(entry).is_empty());
        self.set.named("Namespace", "", self.namespace).is_none()
            && !admitting.is_empty()
            && admitting.iter().all(needs_it)
    }

    fn new_rule(&self) -> String {
        format!(
            "Add an ingress rule that admits this pod of {} on port {}.",
            self.namespace, self.port
        )
    }

    fn policies(&self) -> Vec<&'a Object> {
        Pod::of(self.set, &self.redis).policies(self.set, Direction::Ingress)
    }

    /// Address ranges are left out: what they admit depends on the cluster.
    fn entries(&self) -> Vec<Entry<'a>> {
        let mut entries = Vec::new();
        for policy in self.policies() {
            for (rule, written) in policy.items_at("/spec/ingress") {
                if json::list(written, "/from").is_empty() {
                    entries.push(Entry {
                        policy,
                        rule: rule.clone(),
                        pointer: rule.clone(),
                        peer: None,
                    });
                }
                for (pointer, peer) in policy
                    .items_at(&format!("{rule}/from"))
                    .filter(|(_, peer)| peer["ipBlock"].is_null())
                {
                    entries.push(Entry { policy, rule: rule.clone(), pointer, peer: Some(peer) });
                }
            }
        }
        entries
    }

    fn unmet(&self, entry: &Entry<'_>) -> Vec<Mismatch> {
        let port = self.port;
        let mut all = Vec::new();
        if !entry
            .policy
            .at(&entry.rule)
            .is_some_and(|rule| Pod::of(self.set, &self.redis).has_port_in(rule, port))
        {
            let text = format!("does not list port {port} in this rule");
            all.push(entry.mismatch(
                &format!("{}/ports", entry.rule),
                &text,
                format!("Add port {port} to the rule."),
            ));
        }
        let Some(peer) = entry.peer else { return all };
        let namespace_labels = self.namespace_labels();
        let client = Pod {
            namespace: self.namespace,
            labels: &self.labels,
            namespace_labels: Some(&namespace_labels),
            spec: &Value::Null,
        };
        all.extend(
            client
                .unmet(peer, entry.policy.namespace())
                .iter()
                .map(|unmet| entry.explain(unmet, self.namespace)),
        );
        all
    }

    /// As the manifests have them, or as the run made them.
    fn namespace_labels(&self) -> Map<String, Value> {
        match self.set.named("Namespace", "", self.namespace) {
            Some(written) => json::labels(&written.json).clone(),
            None if self.namespace == self.redis.object.namespace() => Map::new(),
            None => Map::from_iter([("name".to_owned(), json!(self.namespace))]),
        }
    }
}

impl Entry<'_> {
    fn explain(&self, unmet: &Unmet, namespace: &str) -> Mismatch {
        match unmet {
            Unmet::OwnNamespace => {
                let text = format!(
                    "has no `namespaceSelector` here, so it admits only pods of {}",
                    self.policy.namespace()
                );
                self.mismatch(
                    &self.pointer,
                    &text,
                    format!("Give the peer a `namespaceSelector` for {namespace}."),
                )
            }
            Unmet::PodLabel(term) => self.explain_label(term, "podSelector", "the pod"),
            Unmet::NamespaceLabel(term) => {
                self.explain_label(term, "namespaceSelector", &format!("namespace {namespace}"))
            }
        }
    }

    fn explain_label(
        &self,
        Term { key, text, found }: &Term,
        field: &str,
        owner: &str,
    ) -> Mismatch {
        let has = found
            .as_ref()
            .map_or_else(|| format!("no label {key}"), |value| format!("`{key}: {value}`"));
        if let Some(place) =
            added_by_kustomization(self.policy, &format!("{}/{field}", self.pointer), key)
        {
            let text = format!(
                "the kustomization adds `{text}` to NetworkPolicy {}, and {owner} has {has}",
                self.policy.name()
            );
            return Mismatch { text, change: FIX_FOR_ADDED_LABEL.to_owned(), place };
        }
        let change = match key.as_str() {
            NAMESPACE_NAME => format!("Let the `{field}` select {owner}."),
            _ => format!("Correct the label `{key}` of {owner}, or that term of the `{field}`."),
        };
        self.mismatch(
            &format!("{}/{field}", self.pointer),
            &format!("asks for `{text}`, and {owner} has {has}"),
            change,
        )
    }

    fn mismatch(&self, pointer: &str, text: &str, change: String) -> Mismatch {
        Mismatch {
            text: format!("NetworkPolicy {} {text}", self.policy.name()),
            change,
            place: self.policy.place_of(pointer),
        }
    }
}

/// Several labels may need the same change.
fn each_change_once(unmet: &[Mismatch]) -> String {
    let mut changes = Vec::new();
    for Mismatch { change, .. } in unmet {
        if !changes.contains(&change.as_str()) {
            changes.push(change.as_str());
        }
    }
    changes.join(" ")
}

fn has_terms(selector: &Value) -> bool {
    !json::map(selector, "/matchLabels").is_empty()
        || !json::list(selector, "/matchExpressions").is_empty()
}

fn selects_by_label(wanted: &Value, labels: &Map<String, Value>) -> bool {
    has_terms(wanted) && selector::matches(wanted, labels)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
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

    fn explained(
        rule: &str,
        namespace: &str,
        explain: impl FnOnce(&Attempt<'_>) -> Failure,
    ) -> String {
        let set = ManifestSet::parse(&SET.replace("RULE", rule), "a.yaml").expect("manifests");
        let (redis, labels) = (
            set.workloads().next().expect("a pod"),
            Map::from_iter([("app".to_owned(), json!("shop"))]),
        );
        explain(&Attempt { set: &Index::of(&set), redis, namespace, labels, port: 6379 })
            .to_string()
    }

    #[rstest]
    #[case::pod(
        "from: [{ podSelector: { matchLabels: { app: store } } }]",
        "a",
        "asks for `app: store`, and the pod has `app: shop`"
    )]
    #[case::namespace(
        "from: [{ namespaceSelector: { matchLabels: { team: x } } }]",
        "a",
        "`team: x`, and namespace a has no label team"
    )]
    #[case::expression(
        "from: [{ podSelector: { matchExpressions: [{ key: tier, operator: Exists }] } }]",
        "a",
        "asks for `tier Exists`"
    )]
    #[case::other_namespace(
        "from: [{ podSelector: { matchLabels: { app: shop } } }]",
        "b",
        "admits only pods of a"
    )]
    #[case::port("ports: [{ port: 6380 }]", "a", "does not list port 6379")]
    fn the_term_that_keeps_a_pod_out_is_named(
        #[case] rule: &str,
        #[case] namespace: &str,
        #[case] expected: &str,
    ) {
        let text = explained(rule, namespace, |attempt| attempt.kept_out("it is kept out"));
        assert!(
            text.contains(expected) && text.contains("at a.yaml:13:") && text.lines().count() == 2,
            "{text}"
        );
    }

    #[rstest]
    #[case::everybody("ports: [{ port: 6379 }]", "without `from`")]
    #[case::namespace("from: [{ namespaceSelector: {} }]", "a whole namespace")]
    fn the_rule_that_lets_a_pod_in_is_named(#[case] rule: &str, #[case] expected: &str) {
        let text = explained(rule, "b", |attempt| attempt.let_in("it comes in"));
        assert!(text.contains(expected) && text.contains("at a.yaml:13:"), "{text}");
    }
}
