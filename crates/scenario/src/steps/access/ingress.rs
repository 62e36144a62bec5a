//! Explains why the NetworkPolicies keep a pod from Redis, or which rule lets it in.
//!
//! This module makes no connection. It compares the pod with the ingress rules in the manifests, so
//! that a failure can name the line to change.
//!
//! A peer is an item in the `from` list of such a rule. An entry is one way in: a peer together
//! with the ports of its rule, or a rule without peers. A term is one requirement of an entry, such
//! as a port or a label.

use crate::steps::Failure;
use redis_conformance_manifest::{
    Object, ObjectIndex, Place, Workload, json,
    network_policy::{
        Direction, FIX_FOR_ADDED_LABEL, NAMESPACE_NAME, PeerMismatch, PolicyPod, SelectorTerm,
        added_by_kustomization,
    },
    selector,
};
use serde_json::{Map, Value, json};

/// A connection from a client pod to Redis.
pub(super) struct IngressAttempt<'a> {
    pub(super) index: &'a ObjectIndex<'a>,
    pub(super) redis: Workload<'a>,
    /// The namespace of the client pod.
    pub(super) namespace: &'a str,
    /// The labels of the client pod.
    pub(super) labels: Map<String, Value>,
    pub(super) port: u16,
}

/// One peer in the `from` list of an ingress rule, or a rule without peers.
struct IngressEntry<'a> {
    policy: &'a Object,
    /// The JSON pointer to the rule.
    rule_pointer: String,
    /// The JSON pointer to the peer, or to the rule if that has no peers.
    pointer: String,
    /// `None` for a rule without peers, which admits every pod.
    peer: Option<&'a Value>,
}

/// Identifies an entry by the name of its NetworkPolicy and its JSON pointer.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IngressEntryId {
    pub(super) policy: String,
    pub(super) pointer: String,
}

/// A requirement of an entry that the connection does not meet.
struct UnmetTerm {
    text: String,
    fix: String,
    place: Place,
}

impl<'a> IngressAttempt<'a> {
    /// Returns the failure for a connection that was blocked. It lists the unmet terms of the
    /// entries that come closest to admitting the connection.
    pub(super) fn blocked_failure(&self, message: &str) -> Failure {
        let fallback_title = format!(
            "a NetworkPolicy keeps a pod of {} from port {} of Redis",
            self.namespace, self.port
        );
        with_title(self.explain_blocked(message), message, &fallback_title)
    }

    /// Returns the failure for a connection that should have been blocked. It lists the entries
    /// that admit the connection.
    pub(super) fn admitted_failure(&self, message: &str) -> Failure {
        let fallback_title = format!(
            "no NetworkPolicy keeps a pod of {} from port {} of Redis",
            self.namespace, self.port
        );
        with_title(self.explain_admitted(message), message, &fallback_title)
    }

    fn explain_blocked(&self, message: &str) -> Failure {
        if !self.admitting_entries().is_empty() {
            return Failure::violated(format!("{message}, although an ingress rule admits it"))
                .fixed_by("Let the egress rules of the client's policies allow this connection.");
        }

        let closest = self.unmet_terms_of_closest_entries();
        let fix = match closest.as_slice() {
            [] => {
                return Failure::violated(format!("{message}: no ingress rule is for it"))
                    .fixed_by(self.advise_new_rule());
            }
            [terms] => join_distinct_fixes(terms),
            // Several entries are equally close, so it is not clear which one to correct.
            _ => self.advise_new_rule(),
        };

        let mut details = String::new();
        let mut places = Vec::new();
        for term in closest.into_iter().flatten() {
            details.push_str(&format!("\n{}, at {}", term.text, term.place));
            places.push(term.place);
        }
        // `standing_at` attaches the locations, and leaves the message as it is.
        Failure::violated(format!("{message}{details}")).standing_at(places).fixed_by(fix)
    }

    /// Returns one list of unmet terms for each of the entries that have the fewest.
    fn unmet_terms_of_closest_entries(&self) -> Vec<Vec<UnmetTerm>> {
        let mut candidates: Vec<Vec<UnmetTerm>> = Vec::new();
        for entry in self.entries() {
            // An entry that selects the Redis pods is for replication, and not for this client.
            let is_for_replication = entry
                .peer
                .is_some_and(|peer| selects_by_label(&peer["podSelector"], self.redis.labels()));
            if !is_for_replication {
                candidates.push(self.unmet_terms(&entry));
            }
        }

        let fewest = candidates.iter().map(Vec::len).min();
        candidates.retain(|terms| Some(terms.len()) == fewest);
        candidates
    }

    fn explain_admitted(&self, message: &str) -> Failure {
        if self.policies().is_empty() {
            return Failure::violated(format!(
                "{message}: no NetworkPolicy limits the ingress of the Redis pods"
            ))
            .fixed_by(
                "Select the Redis pods in a NetworkPolicy with `Ingress`, and admit only their \
                 clients and each other.",
            );
        }

        let entries = self.admitting_entries();
        let failures = entries.iter().map(|entry| entry.failure_for_admitting(message));
        match Failure::all(failures) {
            Err(combined) => combined,
            // No entry admits the connection, so there is no line to point at.
            Ok(()) => Failure::violated(message),
        }
    }

    /// Identifies the entries that admit the connection.
    pub(super) fn admitting_entry_ids(&self) -> Vec<IngressEntryId> {
        let mut ids = Vec::new();
        for IngressEntry { policy, pointer, .. } in self.admitting_entries() {
            ids.push(IngressEntryId { policy: policy.name().to_owned(), pointer });
        }
        ids
    }

    /// Whether the connection is admitted only because of a label that the test run added.
    ///
    /// If no manifest declares the client's namespace, such as `shop`, the run creates it with the
    /// label `name: shop`, by which old policies select namespaces. Kubernetes does not add that
    /// label, so the same connection may be blocked in production.
    pub(super) fn needs_added_label(&self) -> bool {
        let has_namespace_manifest = self.index.named("Namespace", "", self.namespace).is_some();
        let admitting = self.admitting_entries();
        if has_namespace_manifest || admitting.is_empty() {
            return false;
        }

        let no_labels = Map::new();
        let client_without_label = PolicyPod {
            namespace: self.namespace,
            labels: &self.labels,
            namespace_labels: Some(&no_labels),
            spec: &Value::Null,
        };
        let is_admitted_without_label = admitting.iter().any(|entry| match entry.peer {
            Some(peer) => {
                client_without_label.peer_mismatches(peer, entry.policy.namespace()).is_empty()
            }
            None => true,
        });
        !is_admitted_without_label
    }

    fn advise_new_rule(&self) -> String {
        format!(
            "Add an ingress rule that admits this pod of {} on port {}.",
            self.namespace, self.port
        )
    }

    /// Returns the NetworkPolicies that limit the ingress of the Redis pods.
    fn policies(&self) -> Vec<&'a Object> {
        PolicyPod::for_workload(self.index, &self.redis)
            .isolating_policies(self.index, Direction::Ingress)
    }

    /// Returns the entries of the policies that limit the ingress of Redis. Those with an `ipBlock`
    /// are left out, because the pods that an address range admits depend on the cluster.
    fn entries(&self) -> Vec<IngressEntry<'a>> {
        let mut entries = Vec::new();
        for policy in self.policies() {
            for (rule_pointer, rule) in policy.items_at("/spec/ingress") {
                if json::list(rule, "/from").is_empty() {
                    entries.push(IngressEntry {
                        policy,
                        rule_pointer: rule_pointer.clone(),
                        pointer: rule_pointer.clone(),
                        peer: None,
                    });
                }

                for (pointer, peer) in policy.items_at(&format!("{rule_pointer}/from")) {
                    if peer["ipBlock"].is_null() {
                        let rule_pointer = rule_pointer.clone();
                        entries.push(IngressEntry {
                            policy,
                            rule_pointer,
                            pointer,
                            peer: Some(peer),
                        });
                    }
                }
            }
        }
        entries
    }

    fn admitting_entries(&self) -> Vec<IngressEntry<'a>> {
        self.entries().into_iter().filter(|entry| self.unmet_terms(entry).is_empty()).collect()
    }

    /// Returns the requirements of the entry that the connection does not meet. There are none if
    /// the entry admits it.
    fn unmet_terms(&self, entry: &IngressEntry<'_>) -> Vec<UnmetTerm> {
        let mut terms = Vec::new();

        let port = self.port;
        let rule = entry.policy.at(&entry.rule_pointer);
        let allows_port = rule.is_some_and(|rule| {
            PolicyPod::for_workload(self.index, &self.redis).has_port_in(rule, port)
        });
        if !allows_port {
            terms.push(entry.unmet_term(
                &format!("{}/ports", entry.rule_pointer),
                &format!("does not list port {port} in this rule"),
                format!("Add port {port} to the rule."),
            ));
        }

        let Some(peer) = entry.peer else { return terms };
        let namespace_labels = self.namespace_labels();
        let client = PolicyPod {
            namespace: self.namespace,
            labels: &self.labels,
            namespace_labels: Some(&namespace_labels),
            spec: &Value::Null,
        };
        for mismatch in client.peer_mismatches(peer, entry.policy.namespace()) {
            terms.push(entry.explain_unmet(&mismatch, self.namespace));
        }
        terms
    }

    /// Returns the labels of the client's namespace: those in the manifests, or else those that the
    /// run created it with. The run adds the label `name` only to a namespace that it creates for a
    /// client, and not to that of Redis.
    fn namespace_labels(&self) -> Map<String, Value> {
        match self.index.named("Namespace", "", self.namespace) {
            Some(namespace) => json::labels(&namespace.json).clone(),
            None if self.namespace == self.redis.object.namespace() => Map::new(),
            None => Map::from_iter([("name".to_owned(), json!(self.namespace))]),
        }
    }
}

impl IngressEntry<'_> {
    /// Returns the violation for a connection that this entry should not have admitted.
    fn failure_for_admitting(&self, message: &str) -> Failure {
        let reason = match self.peer {
            None => "a rule without `from` admits every pod",
            Some(peer) if has_terms(&peer["podSelector"]) => "its `podSelector` matches this pod",
            Some(_) => "a peer without labels of pods admits a whole namespace",
        };

        let place = self.policy.place_of(&self.pointer);
        let text = format!("{message}: in NetworkPolicy {}, {reason}", self.policy.name());
        let fix =
            format!("At {place}, admit only the pods that need Redis, and only on their ports.");
        Failure::violated_at(place, text).fixed_by(fix)
    }

    /// Describes a requirement that a client pod in `namespace` does not meet.
    fn explain_unmet(&self, mismatch: &PeerMismatch, namespace: &str) -> UnmetTerm {
        match mismatch {
            PeerMismatch::OwnNamespace => {
                let text = format!(
                    "has no `namespaceSelector` here, so it admits only pods of {}",
                    self.policy.namespace()
                );
                let fix = format!("Give the peer a `namespaceSelector` for {namespace}.");
                self.unmet_term(&self.pointer, &text, fix)
            }
            PeerMismatch::PodLabel(term) => self.explain_label(term, "podSelector", "the pod"),
            PeerMismatch::NamespaceLabel(term) => {
                self.explain_label(term, "namespaceSelector", &format!("namespace {namespace}"))
            }
        }
    }

    /// Describes a term of the selector in `field` that the labels of `owner`, the pod or its
    /// namespace, do not meet.
    fn explain_label(&self, term: &SelectorTerm, field: &str, owner: &str) -> UnmetTerm {
        let key = &term.key;
        let wanted = &term.text;
        let actual = match &term.actual_value {
            Some(value) => format!("`{key}: {value}`"),
            None => format!("no label {key}"),
        };
        let selector_pointer = format!("{}/{field}", self.pointer);

        if let Some(place) = added_by_kustomization(self.policy, &selector_pointer, key) {
            let text = format!(
                "the kustomization adds `{wanted}` to NetworkPolicy {}, and {owner} has {actual}",
                self.policy.name()
            );
            return UnmetTerm { text, fix: FIX_FOR_ADDED_LABEL.to_owned(), place };
        }

        let text = format!("asks for `{wanted}`, and {owner} has {actual}");
        let fix = match key.as_str() {
            NAMESPACE_NAME => format!("Let the `{field}` select {owner}."),
            _ => format!("Correct the label `{key}` of {owner}, or that term of the `{field}`."),
        };
        self.unmet_term(&selector_pointer, &text, fix)
    }

    /// Creates a term that points at `pointer` in the policy. `text` completes a sentence that
    /// begins with the name of the policy.
    fn unmet_term(&self, pointer: &str, text: &str, fix: String) -> UnmetTerm {
        UnmetTerm {
            text: format!("NetworkPolicy {} {text}", self.policy.name()),
            fix,
            place: self.policy.place_of(pointer),
        }
    }
}

/// Makes `message` the title of the failure, or `fallback` if the message is not valid as a title,
/// for example because it is too long.
fn with_title(failure: Failure, message: &str, fallback: &str) -> Failure {
    // `titled` ignores a text that is not valid, and then keeps the earlier title.
    failure.titled(fallback).titled(message)
}

/// Joins the fixes of the terms. Several labels may need the same fix, which is then given once.
fn join_distinct_fixes(terms: &[UnmetTerm]) -> String {
    let mut fixes = Vec::new();
    for term in terms {
        if !fixes.contains(&term.fix.as_str()) {
            fixes.push(term.fix.as_str());
        }
    }
    fixes.join(" ")
}

/// Whether a label selector requires anything. An empty one selects everything.
fn has_terms(selector: &Value) -> bool {
    !json::map(selector, "/matchLabels").is_empty()
        || !json::list(selector, "/matchExpressions").is_empty()
}

/// Whether a selector matches these labels, and not just because it is empty.
fn selects_by_label(label_selector: &Value, labels: &Map<String, Value>) -> bool {
    has_terms(label_selector) && selector::matches(label_selector, labels)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;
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
        explain: impl FnOnce(&IngressAttempt<'_>) -> Failure,
    ) -> String {
        let set = ManifestSet::parse(&SET.replace("RULE", rule), "a.yaml").expect("manifests");
        let (redis, labels) = (
            set.workloads().next().expect("a pod"),
            Map::from_iter([("app".to_owned(), json!("shop"))]),
        );
        explain(&IngressAttempt {
            index: &ObjectIndex::new(&set),
            redis,
            namespace,
            labels,
            port: 6379,
        })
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
        let text = explained(rule, namespace, |attempt| attempt.blocked_failure("it is kept out"));
        assert!(
            text.contains(expected) && text.contains("at a.yaml:13:") && text.lines().count() == 2,
            "{text}"
        );
    }

    #[rstest]
    #[case::everybody("ports: [{ port: 6379 }]", "without `from`")]
    #[case::namespace("from: [{ namespaceSelector: {} }]", "a whole namespace")]
    fn the_rule_that_lets_a_pod_in_is_named(#[case] rule: &str, #[case] expected: &str) {
        let text = explained(rule, "b", |attempt| attempt.admitted_failure("it comes in"));
        assert!(text.contains(expected) && text.contains("at a.yaml:13:"), "{text}");
    }
}
