//! Tests of the engine that need the built-in systems, or the register of all steps.

mod conditions;
mod fixes;
mod properties;
mod steps;

use super::BUILT_INS;
use redis_conformance_manifest::ManifestSet;
use redis_conformance_monitoring::Rule;
use redis_conformance_plan::mutants::mistakes::MISTAKES;
use serde_json::json;
use std::collections::BTreeSet;

#[test]
fn names_of_mutants_are_unique() {
    let mut seen = BTreeSet::new();
    for mutant in BUILT_INS.mutants().chain(MISTAKES.iter().map(|mistake| &mistake.mutant)) {
        assert!(seen.insert(mutant.name), "{} is used twice", mutant.name);
    }
}

#[rstest::rstest]
#[case("avg(aikernel_cache_hit_rate) < 70", true)]
#[case("aikernel_cache_hit_rate < 0.7", false)]
#[case("aikernel_cache_hit_rate * 100 < 70", false)]
#[case("redis_connected_slaves < 2", false)]
fn the_threshold_shows_the_unit_of_the_hit_rate(#[case] query: &str, #[case] percent: bool) {
    let mut set = ManifestSet::default();
    set.add(json!({ "kind": "PrometheusRule", "spec": { "groups": [{ "rules": [{ "alert": "A", "expr": query }] }] } }));
    assert_eq!(Rule::all(&set).expect("rules")[0].expects_percent(BUILT_INS), percent);
}
