//! Two ways to the same answer: an error that `verify PATH` observes under a mutant of `aikernel`
//! is named by `verify aikernel` too.
//!
//! Both use the same rules, but inject different faults. So this fails if no scenario of `aikernel`
//! provokes an error that an event does, or if the step that fails gives the rules no symptom.

use crate::{alone, documents::run};
use redis_conformance_manifest::{ManifestSet, Roles};
use redis_conformance_plan::mutants::{Change, Mutant};
use redis_conformance_systems::BUILT_INS;
use serde_json::Value;
use std::{collections::BTreeSet, env, fs, num::NonZeroUsize, path::Path};

/// The example manifests, then the overlays that some mutants change.
const SETS: [&str; 5] =
    [".", "overlays/five", "overlays/single", "overlays/catalog-api", "overlays/tls"];

/// One mutant for each kind of error. The test prints the errors of each mutant that it runs.
const SAMPLE: &str = "names-of-ready-pods-alone,quorum-of-all,names-that-are-not-resolved,nobody-to-take-over,master-returns-empty,\
    always-the-first-pod,data-on-no-claim,memory-alone,sentinels-behind-the-policy,sentinels-that-forget-themselves";

/// The mutants that `MUTANTS` chooses: `a,b` by name, or `2/4` for the second quarter of all.
fn selected() -> Vec<&'static Mutant> {
    let all: Vec<&Mutant> =
        BUILT_INS.mutants().filter(|mutant| mutant.guarantee.starts_with("HA-")).collect();
    let names = env::var("MUTANTS").unwrap_or_else(|_| SAMPLE.into());
    if let Some((part, parts)) = names.split_once('/') {
        let number =
            |text: &str| text.parse::<NonZeroUsize>().expect("MUTANTS is a part such as 2/4").get();
        return all.into_iter().skip(number(part) - 1).step_by(number(parts)).collect();
    }
    let find = |name: &str| {
        *all.iter()
            .find(|mutant| mutant.name == name)
            .unwrap_or_else(|| panic!("aikernel has no mutant {name}"))
    };
    names.split(',').map(find).collect()
}

/// The manifests under the mutant; `None` if it changes nothing that `verify PATH` runs, such as a
/// runbook or an alert.
fn mutated(mutant: &Mutant, sets: &[ManifestSet]) -> Option<ManifestSet> {
    let Change::Objects(change) = mutant.change else { return None };
    let needed = |set: &ManifestSet| set.relevant(&Roles::of(set)).set;
    for set in sets {
        let mut changed = set.clone();
        if change(&mut changed) {
            return (!needed(set).differences(&needed(&changed)).is_empty()).then_some(changed);
        }
    }
    panic!("{} finds nothing to change", mutant.name);
}

/// The ids of the findings of a run that `wanted` takes.
fn findings(arguments: &[&str], wanted: fn(&Value) -> bool) -> BTreeSet<String> {
    let (code, report) = run(arguments);
    let all = report["findings"].as_array().expect("findings").iter();
    let ids: BTreeSet<String> = all
        .filter(|finding| wanted(finding))
        .map(|finding| finding["id"].as_str().expect("an id").into())
        .collect();
    assert!(
        matches!(code, Some(0 | 1 | 4)) || !ids.is_empty(),
        "{arguments:?} has no verdict: {}",
        report["exit"]
    );
    ids
}

#[tokio::test]
#[ignore = "slow: runs every event under some mutants of aikernel; MUTANTS=1/1 chooses all"]
async fn verify_of_the_system_names_each_error_that_verify_of_the_path_observes() {
    let mut sets = Vec::new();
    for path in SETS {
        sets.push(
            ManifestSet::load(
                &Path::new(env!("CARGO_MANIFEST_DIR")).join("k8s/aikernel").join(path),
            )
            .await
            .expect("manifests"),
        );
    }
    let _alone = alone();
    let (mut compared, mut missing) = (0, Vec::new());
    for mutant in selected() {
        let Some(set) = mutated(mutant, &sets) else { continue };
        let folder = tempfile::tempdir().expect("a folder");
        let documents: Vec<String> =
            set.objects.iter().map(|object| format!("---\n{:#}\n", object.json)).collect();
        fs::write(folder.path().join("all.yaml"), documents.concat()).expect("written");
        let path = folder.path().to_str().expect("a path in UTF-8");
        let mut errors = findings(&["verify", path], |finding| {
            finding["severity"] == "error" && finding["basis"] == "observed"
        });
        println!("{}: verify PATH observes {errors:?}", mutant.name);
        compared += errors.len();
        // What one guarantee names, the whole system names too. So the mutant's guarantee runs
        // first, then HA-4, and then all.
        let own = ["--guarantee", mutant.guarantee];
        let mut choices = vec![&own[..], &["--guarantee", "HA-4"], &[]];
        choices.dedup();
        for narrowed in choices {
            if !errors.is_empty() {
                errors = &errors
                    - &findings(
                        &[&["verify", "aikernel", "--manifests", path], narrowed].concat(),
                        |_| true,
                    );
            }
        }
        missing.extend(errors.iter().map(|id| format!("{}: {id}", mutant.name)));
    }
    assert!(missing.is_empty(), "verify aikernel does not name {missing:#?}");
    assert!(compared > 0, "verify PATH observed no error, so nothing was compared");
}
