//! Which scenarios of the built-in systems a tree of manifests gets.

use crate::BUILT_INS;
use redis_conformance_base::root::BaseFolder;
use redis_conformance_plan::spec::{Guarantee, System};
use redis_conformance_testing::checkout;
use std::path::Path;

fn guarantees(system: &str, tree: Option<&Path>) -> Vec<Guarantee> {
    let system = System::resolve(BUILT_INS, system, checkout(), tree, BaseFolder::CURRENT)
        .expect("a system");
    system.documents.into_iter().flat_map(|document| document.guarantees).collect()
}

fn has_step(tree: Option<&Path>, words: &str) -> bool {
    let all = guarantees("aikernel", tree);
    all.iter()
        .flat_map(|guarantee| &guarantee.scenarios)
        .flat_map(|scenario| &scenario.steps)
        .any(|step| step.value.contains(words))
}

#[test]
fn every_guarantee_keeps_a_scenario_on_any_tree() {
    let bare = tempfile::tempdir().expect("a folder");
    for system in BUILT_INS.names() {
        let with_runbook = checkout().join("k8s").join(system).join("overlays/tls");
        for guarantee in [None, Some(bare.path()), Some(&with_runbook)]
            .into_iter()
            .flat_map(|tree| guarantees(system, tree))
        {
            assert!(!guarantee.scenarios.is_empty(), "{} has none", guarantee.id);
        }
    }
}

#[test]
fn a_tree_is_held_to_the_runbooks_that_it_marks_and_not_to_our_readme() {
    let tree = tempfile::tempdir().expect("a folder");
    std::fs::write(tree.path().join("README.md"), "```bash\n# runbook: failover\ntrue\n```\n")
        .expect("written");
    let steps = [
        "the runbook's \"failover\"",
        "the runbook's \"restore\"",
        "TLS is turned on",
        "a new Redis that loads",
    ];
    assert_eq!(steps.map(|words| has_step(Some(tree.path()), words)), [true, false, false, true]);
    assert_eq!(steps.map(|words| has_step(None, words)), [true, true, true, true]);
}

#[test]
fn only_a_run_on_the_example_says_how_that_departs_from_its_document() {
    let tree = tempfile::tempdir().expect("a folder");
    let count = |tree| guarantees("mcp", tree).iter().flat_map(Guarantee::departures).count();
    assert!(count(None) > 0);
    assert_eq!(count(Some(tree.path())), 0);
}
