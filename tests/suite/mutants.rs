//! Each mutant is what the catalogue calls one: a single change of the reference manifests, which
//! an API server still takes.

use redis_conformance_manifest::{Difference, ManifestSet};
use redis_conformance_plan::mutants::{Change, Mutant};
use redis_conformance_systems::BUILT_INS;
use std::{collections::BTreeMap, path::Path};

/// Changes that the catalogue itself names for two guarantees.
const SHARED: &[[&str; 2]] = &[["MCP-P5", "MCP-P8"], ["BUS-1", "BUS-15"], ["MCP-P8", "MCP-R5"]];

/// The sets that the scenarios of each document apply.
const SETS: &[(&str, &[&str])] = &[
    (
        "MCP-",
        &[
            "k8s/mcp",
            "k8s/mcp/overlays/fast-ssd",
            "k8s/mcp/overlays/password",
            "k8s/mcp/overlays/tls",
            "k8s/mcp/overlays/restricted",
            "k8s/mcp/overlays/compose",
        ],
    ),
    ("BUS-", &["k8s/agentsmith/overlays/dev", "k8s/agentsmith/overlays/persistence"]),
    (
        "HA-",
        &[
            "k8s/aikernel",
            "k8s/aikernel/overlays/five",
            "k8s/aikernel/overlays/single",
            "k8s/aikernel/overlays/catalog-api",
            "k8s/aikernel/overlays/tls",
        ],
    ),
    ("GEN-", &["k8s/mcp", "k8s/aikernel", "k8s/agentsmith/overlays/dev"]),
];

async fn loaded() -> BTreeMap<&'static str, ManifestSet> {
    let mut loaded = BTreeMap::new();
    for path in SETS.iter().flat_map(|(_, paths)| *paths) {
        let set = ManifestSet::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join(path))
            .await
            .expect("a set");
        loaded.insert(*path, set);
    }
    loaded
}

/// The reference set that the mutant changes, before and after.
fn tried(
    loaded: &BTreeMap<&str, ManifestSet>,
    mutant: &Mutant,
    change: fn(&mut ManifestSet) -> bool,
) -> (ManifestSet, ManifestSet) {
    let (_, paths) = SETS
        .iter()
        .find(|(document, _)| mutant.guarantee.starts_with(document))
        .expect("a document");
    for set in paths.iter().map(|path| &loaded[path]) {
        let mut changed = set.clone();
        if change(&mut changed) {
            return (set.clone(), changed);
        }
    }
    panic!("{} finds nothing to change in the reference manifests", mutant.name);
}

fn refusals(set: &ManifestSet) -> Vec<String> {
    set.objects
        .iter()
        .flat_map(redis_conformance_manifest::Object::refusals)
        .map(|refusal| refusal.reason)
        .collect()
}

fn told(differences: &[Difference]) -> String {
    differences.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

#[tokio::test]
async fn a_mutant_is_one_change_that_is_still_accepted_and_of_one_guarantee() {
    let loaded = loaded().await;
    let mut known: BTreeMap<String, &Mutant> = BTreeMap::new();
    for mutant in BUILT_INS.mutants() {
        let Change::Objects(change) = mutant.change else { continue };
        let (before, after) = tried(&loaded, mutant, change);
        let differences = before.differences(&after);
        let change = told(&differences);
        // A volume and its mount, what goes and what comes in its place, or two guards of one thing
        // are two fields of one object; so are its old and its new name.
        let is_renamed = differences.iter().all(|difference| difference.pointer.is_empty());
        let one_object = differences.iter().all(|difference| {
            difference.key == differences[0].key
                || is_renamed && difference.key.kind == differences[0].key.kind
        });
        assert!(
            (1..=2).contains(&differences.len()) && one_object,
            "{} changes {}: {change}",
            mutant.name,
            differences.len()
        );
        assert_eq!(
            refusals(&after),
            Vec::<String>::new(),
            "{} would not be taken by an API server",
            mutant.name
        );
        // The generic features speak of the same sets, and their promises are the manifests' own.
        if mutant.guarantee.starts_with("GEN-") {
            continue;
        }
        if let Some(other) =
            known.insert(change.clone(), mutant).filter(|other| other.guarantee != mutant.guarantee)
        {
            let pair = [other.guarantee, mutant.guarantee];
            assert!(
                SHARED.contains(&pair),
                "{} and {} are one mutant of {} and {}: {change}",
                other.name,
                mutant.name,
                pair[0],
                pair[1]
            );
        }
    }
}
