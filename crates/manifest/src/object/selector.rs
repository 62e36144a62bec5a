//! Matches labels against selectors, as controllers, Services, PodDisruptionBudgets,
//! NetworkPolicies and the scheduler do.

use super::json::{labels, list, map, text};
use serde_json::{Map, Value};
use std::cmp::Ordering;

/// Whether a label selector (`matchLabels`, `matchExpressions`) matches the labels. An empty
/// selector matches everything, and a null selector matches nothing.
#[must_use]
pub fn matches(selector: &Value, labels: &Map<String, Value>) -> bool {
    !selector.is_null()
        && holds(map(selector, "/matchLabels"), labels)
        && list(selector, "/matchExpressions").iter().all(|expression| meets(expression, labels))
}

/// Whether a selector that is a plain map, like a Service's, matches the labels. An empty map
/// matches nothing.
#[must_use]
pub fn selects(selector: &Value, labels: &Map<String, Value>) -> bool {
    selector.as_object().is_some_and(|selector| !selector.is_empty() && holds(selector, labels))
}

/// Whether every entry of `wanted` is among the labels. True if `wanted` is empty.
#[must_use]
pub fn holds(wanted: &Map<String, Value>, labels: &Map<String, Value>) -> bool {
    wanted.iter().all(|(key, value)| labels.get(key) == Some(value))
}

/// Whether the labels meet one entry of `matchExpressions`: `{key, operator, values}`.
///
/// `Gt` and `Lt` compare integers. Only node selectors may use them.
#[must_use]
pub fn meets(requirement: &Value, labels: &Map<String, Value>) -> bool {
    let label = labels.get(text(requirement, "/key"));
    let values = list(requirement, "/values");

    match text(requirement, "/operator") {
        "In" => label.is_some_and(|label| values.contains(label)),
        "NotIn" => label.is_none_or(|label| !values.contains(label)),
        "Exists" => label.is_some(),
        "DoesNotExist" => label.is_none(),
        "Gt" => compare_integers(label, values.first()) == Some(Ordering::Greater),
        "Lt" => compare_integers(label, values.first()) == Some(Ordering::Less),
        _ => false,
    }
}

/// Compares two strings as integers. Returns `None` if either is missing or not an integer.
fn compare_integers(label: Option<&Value>, bound: Option<&Value>) -> Option<Ordering> {
    let label: i64 = label?.as_str()?.parse().ok()?;
    let bound: i64 = bound?.as_str()?.parse().ok()?;
    Some(label.cmp(&bound))
}

/// Whether a pod or its template has an anti-affinity or a spread constraint that selects its own
/// labels.
pub fn spreads_its_pods(pod: &Value) -> bool {
    spreading_terms(pod).any(|term| matches(&term["labelSelector"], labels(pod)))
}

/// Returns a pod's anti-affinity terms, both required and preferred, and its topology spread
/// constraints.
pub fn spreading_terms(pod: &Value) -> impl Iterator<Item = &Value> {
    let rule_lists = map(pod, "/spec/affinity/podAntiAffinity").values();
    // The empty pointer means the value itself.
    let rules = rule_lists.flat_map(|rules| list(rules, ""));
    // A preferred rule wraps its term in `podAffinityTerm`; a required rule is the term itself.
    let terms = rules.map(|rule| rule.get("podAffinityTerm").unwrap_or(rule));
    terms.chain(list(pod, "/spec/topologySpreadConstraints"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(json!({}), true)]
    #[case(json!({"matchLabels": {"app": "redis"}}), true)]
    #[case(json!({"matchLabels": {"app": "redis", "role": "master"}}), false)]
    #[case(json!({"matchExpressions": [{"key": "app", "operator": "In", "values": ["redis", "x"]}]}), true)]
    #[case(json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["redis"]}]}), false)]
    #[case(json!({"matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["redis"]}]}), true)]
    #[case(json!({"matchExpressions": [{"key": "app", "operator": "Exists"}]}), true)]
    #[case(json!({"matchExpressions": [{"key": "app", "operator": "DoesNotExist"}]}), false)]
    #[case(json!({"matchExpressions": [{"key": "app", "operator": "Sometimes"}]}), false)]
    #[case(Value::Null, false)]
    fn a_selector_is_weighed_against_labels(#[case] selector: Value, #[case] matched: bool) {
        let labels = json!({"app": "redis"});
        assert_eq!(matches(&selector, labels.as_object().unwrap()), matched);
    }

    #[rstest]
    #[case("Gt", "3", true)]
    #[case("Gt", "4", false)]
    #[case("Lt", "5", true)]
    #[case("Lt", "many", false)]
    fn a_nodes_label_may_be_compared_as_a_number(
        #[case] operator: &str,
        #[case] bound: &str,
        #[case] met: bool,
    ) {
        let labels = json!({"cores": "4"});
        assert_eq!(
            meets(
                &json!({"key": "cores", "operator": operator, "values": [bound]}),
                labels.as_object().unwrap()
            ),
            met
        );
    }

    #[test]
    fn a_service_without_a_selector_selects_nothing() {
        assert!(!selects(&json!({}), json!({"app": "redis"}).as_object().unwrap()));
        assert!(!selects(&Value::Null, json!({"app": "redis"}).as_object().unwrap()));
    }
}
