//! Describes advice that asks a chart to add something that it can write in many ways, such as a
//! PodDisruptionBudget, and guesses the values for it.
//!
//! The rules of these findings have no repair, so `fix` writes none of these values. As in
//! `candidates.rs`, `pointer` is the JSON pointer of a value, and `old` is its content.

use super::value_keys::{ValuesByPointer, contains_any, last_key, last_keys};
use crate::causes::{no_automatic_failover, no_disruption_budget, replicas_on_one_node};
use redis_conformance_manifest::{
    ManifestSet, ObjectKey, Roles, ValueChange, Workload, pointer, roles::Redis, selector,
};
use serde_json::{Value, json};

const BUDGET_WORDS: [&str; 2] = ["pdb", "disruptionbudget"];
/// The labels in which charts write the name of the release.
const RELEASE_LABELS: [&str; 2] = ["app.kubernetes.io/instance", "release"];
const NODE_LABEL: &str = "kubernetes.io/hostname";
/// The advice only prefers separate nodes, so that a small cluster can still schedule every pod.
const PREFERRED_RULES: &str = "/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AdditionKind {
    /// A rule that keeps the pods on different nodes.
    Spreading,
    /// A PodDisruptionBudget that lets one pod go at a time.
    Budget,
    Sentinels,
}

impl AdditionKind {
    pub(super) fn for_rule(id: &str) -> Option<Self> {
        let kinds = [
            (replicas_on_one_node::RULE.id, Self::Spreading),
            (no_disruption_budget::RULE.id, Self::Budget),
            (no_automatic_failover::RULE.id, Self::Sentinels),
        ];
        kinds.into_iter().find(|(rule, _)| *rule == id).map(|(_, kind)| kind)
    }
}

/// What a chart must add to one workload of Redis.
pub(super) struct Addition {
    pub(super) kind: AdditionKind,
    workload: ObjectKey,
    /// The label selector of the workload's pods.
    selector: Value,
    replicas: u64,
}

impl Addition {
    /// `None` if the advice for this rule is no addition.
    pub(super) fn for_rule(
        id: &str,
        set: &ManifestSet,
        roles: &Roles,
        workload: &ObjectKey,
    ) -> Option<Self> {
        let kind = AdditionKind::for_rule(id)?;
        let redis = redis_of(roles, workload)?;
        // A Cluster needs replicas, and no Sentinels.
        if kind == AdditionKind::Sentinels && redis.is_cluster() {
            return None;
        }

        let addition = Self {
            kind,
            workload: workload.clone(),
            selector: without_release_name(set.get(workload)?.at("/spec/selector")?),
            replicas: redis.server.replicas.unwrap_or(1),
        };
        (!addition.is_in(set, roles)).then_some(addition)
    }

    pub(super) fn is_in(&self, set: &ManifestSet, roles: &Roles) -> bool {
        match self.kind {
            AdditionKind::Spreading => {
                let workload = set.get(&self.workload).and_then(Workload::of);
                let pod = workload.and_then(|workload| workload.object.at(workload.template));
                pod.is_some_and(selector::spreads_its_pods)
            }
            AdditionKind::Budget => {
                let Some(redis) = redis_of(roles, &self.workload) else { return false };
                // Kubernetes evicts no pod that has two budgets.
                let [budget] = &redis.budgets[..] else { return false };
                set.get(budget).is_some_and(|budget| self.lets_one_go(&budget.json))
            }
            AdditionKind::Sentinels => !roles.sentinels.is_empty(),
        }
    }

    fn lets_one_go(&self, budget: &Value) -> bool {
        match (&budget["spec"]["maxUnavailable"], &budget["spec"]["minAvailable"]) {
            (unavailable, Value::Null) => *unavailable == 1,
            (Value::Null, available) => self.all_but_one().is_some_and(|pods| *available == pods),
            _ => false,
        }
    }

    fn all_but_one(&self) -> Option<u64> {
        (self.replicas > 1).then(|| self.replicas - 1)
    }

    /// Returns the ways in which this value may make the addition, the best first.
    pub(super) fn guesses(
        &self,
        pointer: &str,
        old: &Value,
        values: &ValuesByPointer<'_>,
    ) -> Vec<Vec<ValueChange>> {
        let (switch_words, mut guesses): (&[&str], _) = match self.kind {
            AdditionKind::Spreading => (
                &["antiaffinity", "spread"],
                self.spreading_guesses(pointer, old, values)
                    .into_iter()
                    .map(|change| vec![change])
                    .collect(),
            ),
            AdditionKind::Budget => (&BUDGET_WORDS, self.budget_guesses(pointer, old, values)),
            AdditionKind::Sentinels => (&["sentinel", "hamode", "/ha/"], Vec::new()),
        };
        if *old == false && is_switch_for(pointer, switch_words) {
            guesses.push(vec![(pointer.to_owned(), true.into())]);
        }
        guesses
    }

    fn spreading_guesses(
        &self,
        pointer: &str,
        old: &Value,
        values: &ValuesByPointer<'_>,
    ) -> Option<ValueChange> {
        let term = json!({"topologyKey": NODE_LABEL, "labelSelector": self.selector});
        let key = last_key(pointer);

        if contains_any(key, &["spreadconstraint"]) && !old.is_boolean() {
            let mut constraint = term;
            constraint["maxSkew"] = 1.into();
            constraint["whenUnsatisfiable"] = "ScheduleAnyway".into();
            return Some((pointer.to_owned(), with_item(old, constraint)));
        }
        // A preset, such as `podAntiAffinityPreset`.
        if contains_any(key, &["antiaffinity"]) && old.is_string() {
            return Some((pointer.to_owned(), "soft".into()));
        }
        if key != "/affinity" {
            return None;
        }

        let rule = json!({"weight": 100, "podAffinityTerm": term});
        if *old == "" {
            let mut affinity = Value::Null;
            pointer::set(&mut affinity, PREFERRED_RULES, json!([rule]));
            // The chart takes YAML as a text, and JSON is valid YAML.
            return Some((pointer.to_owned(), format!("{affinity:#}\n").into()));
        }
        let list_pointer = format!("{pointer}{PREFERRED_RULES}");
        let rules = values.get(list_pointer.as_str()).copied().unwrap_or(&Value::Null);
        (old.is_object() || old.is_null()).then(|| (list_pointer, with_item(rules, rule)))
    }

    /// Guesses for a map such as `pdb`: sets one of the two limits, and turns the budget on.
    fn budget_guesses(
        &self,
        pointer: &str,
        old: &Value,
        values: &ValuesByPointer<'_>,
    ) -> Vec<Vec<ValueChange>> {
        let is_map = old.is_object() || old.is_null();
        if !is_map || !contains_any(last_key(pointer), &BUDGET_WORDS) {
            return Vec::new();
        }

        let mut guesses =
            vec![budget_changes(pointer, values, ("maxUnavailable", 1), "minAvailable")];
        if let Some(pods) = self.all_but_one() {
            guesses.push(budget_changes(pointer, values, ("minAvailable", pods), "maxUnavailable"));
        }
        guesses
    }
}

fn redis_of<'r>(roles: &'r Roles, workload: &ObjectKey) -> Option<&'r Redis> {
    roles.redis.iter().find(|redis| redis.server.id.workload == *workload)
}

/// Returns a selector that also fits a release of another name, because the run may have made the
/// name up. A selector without other labels stays as it is.
fn without_release_name(selector: &Value) -> Value {
    let mut labels = selector["matchLabels"].as_object().cloned().unwrap_or_default();
    labels.retain(|name, _| !RELEASE_LABELS.contains(&name.as_str()));
    if labels.is_empty() { selector.clone() } else { json!({"matchLabels": labels}) }
}

/// Returns the changes of the map at `map_pointer` that give a budget this limit and not the other.
fn budget_changes(
    map_pointer: &str,
    values: &ValuesByPointer<'_>,
    (limit, pods): (&str, u64),
    other_limit: &str,
) -> Vec<ValueChange> {
    let field = |name: &str| pointer::join(map_pointer, name);
    let old = |name: &str| values.get(field(name).as_str()).copied().unwrap_or(&Value::Null);

    let mut changes = Vec::new();
    for switch in ["enabled", "create"] {
        if *old(switch) == false {
            changes.push((field(switch), true.into()));
        }
    }
    if *old(limit) != pods {
        changes.push((field(limit), pods.into()));
    }
    if !old(other_limit).is_null() && *old(other_limit) != "" {
        // The default of the wanted limit shows how the chart's schema spells "not set".
        let unset = if *old(limit) == "" { "".into() } else { Value::Null };
        changes.push((field(other_limit), unset));
    }
    changes
}

/// Whether a boolean value is named with one of the words, or is the `enabled` of such a map. The
/// switch of a budget's map is left to [`budget_changes`].
fn is_switch_for(pointer: &str, words: &[&str]) -> bool {
    let key = last_key(pointer);
    if key == "/enabled" {
        return contains_any(last_keys(pointer, 2), words) && words != BUDGET_WORDS;
    }
    contains_any(key, words)
}

/// Returns the list with one more item. Any other value counts as an empty list.
fn with_item(list: &Value, item: Value) -> Value {
    let mut items = list.as_array().cloned().unwrap_or_default();
    items.push(item);
    Value::Array(items)
}
