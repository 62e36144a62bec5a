//! Matches the tolerations of a pod against the taints of a node, for the cluster that this tool
//! imitates on this machine.

use super::json::{list, text};
use serde_json::Value;

/// Returns the pod's first toleration that matches the taint. `None` if the pod does not tolerate
/// the taint.
pub(super) fn find_toleration<'a>(pod: &'a Value, taint: &Value) -> Option<&'a Value> {
    list(pod, "/spec/tolerations").iter().find(|toleration| matches_taint(toleration, taint))
}

fn matches_taint(toleration: &Value, taint: &Value) -> bool {
    // An empty effect matches every effect.
    let effect = text(toleration, "/effect");
    if !effect.is_empty() && effect != text(taint, "/effect") {
        return false;
    }

    // An empty key matches every key, but only with the operator `Exists`.
    let key = text(toleration, "/key");
    let accepts_any_value = text(toleration, "/operator") == "Exists";
    if key.is_empty() {
        return accepts_any_value;
    }

    let value_matches = accepts_any_value || text(toleration, "/value") == text(taint, "/value");
    key == text(taint, "/key") && value_matches
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(json!({ "operator": "Exists" }), true)]
    #[case(json!({ "key": "a", "operator": "Exists", "effect": "NoSchedule" }), true)]
    #[case(json!({ "key": "a", "operator": "Exists", "effect": "NoExecute" }), false)]
    #[case(json!({ "key": "a", "value": "1" }), true)]
    #[case(json!({ "key": "a", "value": "2" }), false)]
    fn a_toleration_bears_what_it_names(#[case] toleration: Value, #[case] borne: bool) {
        let taint = json!({ "key": "a", "value": "1", "effect": "NoSchedule" });
        assert_eq!(
            find_toleration(&json!({ "spec": { "tolerations": [toleration] } }), &taint).is_some(),
            borne
        );
    }
}
