//! Finds label selectors for exactly the pods that other selectors do not match.

use redis_conformance_manifest::{json, selector};
use serde_json::{Map, Value, json};

/// No set of manifests that people write needs more selectors.
const MAX_SELECTORS: usize = 64;

/// The entries of `matchExpressions`, all of which must hold.
type Terms = Vec<Value>;

/// Returns selectors that together match the pods which none of the given ones matches. Returns
/// `None` if that takes too many.
pub(super) fn complement(selectors: &[&Value]) -> Option<Vec<Value>> {
    let mut remaining = vec![Terms::new()];
    for selector in selectors {
        let terms = terms_of(selector);
        remaining = remaining.into_iter().flat_map(|part| subtract(part, &terms)).collect();
        if remaining.len() > MAX_SELECTORS {
            return None;
        }
    }
    Some(remaining.into_iter().map(|terms| json!({ "matchExpressions": terms })).collect())
}

fn terms_of(selector: &Value) -> Terms {
    let labels = json::map(selector, "/matchLabels").iter();
    let of_labels =
        labels.map(|(key, value)| json!({ "key": key, "operator": "In", "values": [value] }));
    of_labels.chain(json::list(selector, "/matchExpressions").iter().cloned()).collect()
}

/// Splits `part` by the first of the terms that a pod fails.
fn subtract(mut part: Terms, terms: &[Value]) -> Vec<Terms> {
    if !can_match(&[&part, terms].concat()) {
        return vec![part];
    }

    let mut pieces = Vec::new();
    for term in terms {
        let mut piece = part.clone();
        piece.push(negate(term));
        if can_match(&piece) {
            pieces.push(piece);
            part.push(term.clone());
        }
    }
    pieces
}

fn negate(term: &Value) -> Value {
    let mut negated = term.clone();
    negated["operator"] = match json::text(term, "/operator") {
        "In" => "NotIn",
        "NotIn" => "In",
        "Exists" => "DoesNotExist",
        _ => "Exists",
    }
    .into();
    negated
}

/// Whether any labels meet all the terms.
fn can_match(terms: &[Value]) -> bool {
    terms.iter().all(|term| has_fitting_value(json::text(term, "/key"), terms))
}

/// Whether the terms about this key allow any value, or none. All values that no term names are
/// alike, so one of them stands for the others.
fn has_fitting_value(key: &str, terms: &[Value]) -> bool {
    let own_terms: Vec<&Value> = terms.iter().filter(|term| term["key"] == key).collect();
    let fits =
        |labels: Map<String, Value>| own_terms.iter().all(|term| selector::meets(term, &labels));

    let no_valid_value = json!("?");
    let named = own_terms.iter().flat_map(|term| json::list(term, "/values"));
    let mut candidates = named.chain([&no_valid_value]);
    fits(Map::new()) || candidates.any(|value| fits(Map::from_iter([(key.into(), value.clone())])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::btree_map, prelude::*, test_runner::RngSeed};

    fn labels() -> impl Strategy<Value = Value> {
        btree_map("[abc]", "[xyz]", 0..3).prop_map(|labels| json!(labels))
    }

    fn selector() -> impl Strategy<Value = Value> {
        let operator = prop::sample::select(vec!["In", "NotIn", "Exists", "DoesNotExist"]);
        let term = ("[abc]", operator, prop::collection::vec("[xyz]", 1..3)).prop_map(
            |(key, operator, values)| json!({ "key": key, "operator": operator, "values": values }),
        );
        (labels(), prop::collection::vec(term, 0..2))
            .prop_map(|(labels, terms)| json!({ "matchLabels": labels, "matchExpressions": terms }))
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn each_pod_is_matched_by_a_selector_or_by_the_complement(
            selectors in prop::collection::vec(selector(), 0..4),
            labels in labels(),
        ) {
            let complement = complement(&selectors.iter().collect::<Vec<_>>()).unwrap();
            let is_matched =
                |list: &[Value]| list.iter().any(|one| selector::matches(one, json::map(&labels, "")));
            prop_assert_ne!(is_matched(&selectors), is_matched(&complement));
        }
    }

    #[test]
    fn the_components_of_a_chart_take_one_selector_for_each_label() {
        let selectors: Vec<Value> = (0..40)
            .map(|part| json!({ "matchLabels": { "name": "shop", "instance": "prod", "component": part.to_string() } }))
            .collect();
        assert_eq!(complement(&selectors.iter().collect::<Vec<_>>()).unwrap().len(), 3);
    }
}
