//! Features, phrases, catalogue and mutants fit together; all of it without a target.

use cucumber::{
    gherkin::{Step, StepType},
    step::Location,
};
use redis_conformance_plan::spec::{Document, Guarantee};
use redis_conformance_scenario::{
    case::{DISRUPTIVE, SHARED},
    steps::{BoundStep, DocumentedStep, documented_steps},
};
use redis_conformance_systems::BUILT_INS;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

fn documents() -> Vec<Document> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("features");
    let mut folders: Vec<_> = fs::read_dir(folder)
        .expect("features")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.is_dir())
        .collect();
    folders.sort();
    let documents: Vec<Document> = folders
        .iter()
        .flat_map(|folder| Document::read_all(folder).expect("readable features"))
        .collect();
    assert!(documents.len() >= 3, "the features are not where they should be");
    documents
}

fn guarantees() -> BTreeMap<String, Guarantee> {
    let mut all = BTreeMap::new();
    for guarantee in documents().into_iter().flat_map(|document| document.guarantees) {
        let id = guarantee.id.clone();
        assert!(all.insert(id.clone(), guarantee).is_none(), "{id} is promised twice");
    }
    all
}

/// Rows of the catalogue: id, document, promise.
fn catalogue() -> Vec<[String; 3]> {
    let text =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("features/catalogue.tsv"))
            .expect("the catalogue");
    let rows: Vec<[String; 3]> = text
        .lines()
        .skip(1)
        .map(|line| {
            let cells: Vec<String> = line.split('\t').map(ToOwned::to_owned).collect();
            cells.try_into().unwrap_or_else(|cells| {
                panic!("a row of the catalogue needs three cells: {cells:?}")
            })
        })
        .collect();
    assert_eq!(rows.len(), 71, "the catalogue has lost or gained a guarantee");
    rows
}

/// Returns where the one function behind a step is written.
fn location_of(step: &Step) -> Option<Location> {
    Some(BoundStep::for_step(step).ok()??.location())
}

/// Whether the function behind a phrase is the one that stands there.
fn is_at(phrase: &DocumentedStep, path: &str, line: u32) -> bool {
    phrase.place.file.as_path() == Path::new(path) && phrase.place.line == u64::from(line)
}

#[test]
fn every_phrase_of_every_feature_binds_to_exactly_one_function() {
    let mut seen = 0;
    for document in documents() {
        for scenario in document.guarantees.iter().flat_map(|guarantee| &guarantee.scenarios) {
            for step in &scenario.steps {
                seen += 1;
                match BoundStep::for_step(step) {
                    Ok(Some(_)) => {}
                    Ok(None) => panic!(
                        "{}: nothing stands behind {:?} {:?}",
                        scenario.place, step.ty, step.value
                    ),
                    Err(error) => {
                        panic!("{}: {:?} is ambiguous: {error}", scenario.place, step.value)
                    }
                }
            }
        }
    }
    assert!(seen > 100, "only {seen} steps were looked at");
}

#[test]
fn every_function_stands_behind_a_phrase_of_some_feature() {
    let mut used = BTreeSet::new();
    let of_users = [
        "tests/suite/survival",
        "tests/suite/application",
        "tests/suite/servers",
        "tests/exclusive/reference",
        "tests/suite/vocabulary",
        "fixtures/traffic/plain",
        "fixtures/traffic/tools",
    ]
    .into_iter()
    .flat_map(|folder| {
        Document::read_all(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder))
            .expect("readable features")
    });
    for document in documents().into_iter().chain(of_users) {
        for step in document
            .guarantees
            .iter()
            .flat_map(|guarantee| &guarantee.scenarios)
            .flat_map(|scenario| &scenario.steps)
        {
            if let Some(location) = location_of(step) {
                used.insert((location.path, location.line));
            }
        }
    }
    let unused: Vec<String> = documented_steps(BUILT_INS)
        .into_iter()
        .filter(|phrase| !used.iter().any(|(path, line)| is_at(phrase, path, *line)))
        .map(|phrase| format!("{} {} at {}", phrase.keyword, phrase.expression, phrase.place))
        .collect();
    assert!(unused.is_empty(), "no feature uses {unused:#?}");
}

#[test]
fn every_guarantee_of_the_catalogue_is_promised_by_a_feature() {
    let promised = guarantees();
    for [id, document, promise] in catalogue() {
        let guarantee =
            promised.get(&id).unwrap_or_else(|| panic!("no feature promises {id} ({document})"));
        assert_eq!(guarantee.promise, promise, "{id} reads otherwise in the catalogue");
    }
    let known: BTreeSet<String> = catalogue().into_iter().map(|[id, ..]| id).collect();
    let stray: Vec<&String> =
        promised.keys().filter(|id| !known.contains(*id) && !id.starts_with("GEN-")).collect();
    assert!(stray.is_empty(), "not in the catalogue: {stray:?}");
}

/// A definition is replaced by its steps, so only the line in the file has its words.
fn has_step(file: &Path, steps: &[Step], words: &str) -> bool {
    let text = fs::read_to_string(file).expect("a feature");
    let lines: Vec<&str> = text.lines().collect();
    steps
        .iter()
        .any(|step| step.value.contains(words) || lines[step.position.line - 1].contains(words))
}

#[test]
fn every_promised_guarantee_has_a_mutant_and_every_mutant_a_scenario_that_can_kill_it() {
    let promised = guarantees();
    let mutated: BTreeSet<&str> = BUILT_INS.mutants().map(|mutant| mutant.guarantee).collect();
    let without: Vec<&String> =
        promised.keys().filter(|id| !mutated.contains(id.as_str())).collect();
    assert!(without.is_empty(), "no mutant proves that these can fail: {without:?}");
    for mutant in BUILT_INS.mutants() {
        let guarantee = promised.get(mutant.guarantee).unwrap_or_else(|| {
            panic!("{} breaks {}, which nobody promises", mutant.name, mutant.guarantee)
        });
        assert!(
            guarantee.scenarios.iter().any(|scenario| has_step(
                &scenario.place.file,
                &scenario.steps,
                mutant.killer.step
            )),
            "no step of {} reads {:?}, so that nothing can kill {}",
            mutant.guarantee,
            mutant.killer.step,
            mutant.name
        );
    }
}

/// Phrases that touch everything on the same cluster.
const DISTURBING: &[&str] = &[
    "the node of Redis is lost",
    "the node of Redis is drained",
    "the node of the master is lost",
    "the nodes that run Redis are drained, one after the other",
    "only 2 nodes are schedulable",
    "the whole cluster is stopped and started",
    "a cluster without a default storage class",
];

#[test]
fn what_disturbs_a_whole_cluster_is_tagged_and_nothing_else() {
    let mut seen = 0;
    for scenario in documents()
        .into_iter()
        .flat_map(|document| document.guarantees)
        .flat_map(|guarantee| guarantee.scenarios)
    {
        // An event itself says whether it needs the cluster alone.
        if scenario.steps.iter().any(|step| step.value.ends_with(" happens to it")) {
            continue;
        }
        let disturbs = scenario.steps.iter().any(|step| DISTURBING.contains(&step.value.as_str()));
        let tagged = scenario.tags.iter().any(|tag| tag == DISRUPTIVE);
        assert_eq!(
            disturbs, tagged,
            "{}: @{DISRUPTIVE} is for scenarios that disturb a whole cluster",
            scenario.place
        );
        seen += usize::from(tagged);
    }
    assert!(seen >= 4, "only {seen} scenarios disturb a cluster");
}

/// What scenarios that share a deployment may do to it: all of this leaves what others have there
/// as it was.
const HARMLESS: &[&str] = &[
    "runAsUser is enforced",
    "clients have written tenants to databases 0, 1 and 2",
    "each server's tenants are written to the database that it is configured for",
    "the tenant {string} has a PostgreSQL database with the table {string}",
    "the tenant {string} has an object store with the bucket {string}",
    "the tenant {string} is registered at the {string} server",
    "the tenant {string} is registered at the {string} server with the text {string}",
    "the tenant {string} is registered at the {string} server with 64 KiB of special characters",
    "the tenant {string} is registered at the {string}, {string} and {string} servers at once",
    "the tenant {string} of the {string} server is written to Redis by another server, with the text {string}",
    "a client tries to register the tenant {string} at the {string} server",
    "the {string} server gets this request, as JSON and with no other header",
    "the dispatcher is ready",
    "a job is in flight",
    "a job has completed",
];

#[test]
fn who_shares_a_deployment_starts_from_the_same_manifests_and_leaves_what_others_have() {
    let phrases = documented_steps(BUILT_INS);
    let is_harmless = |step: &Step| {
        let Some(location) = location_of(step) else {
            panic!("nothing stands behind {:?}", step.value)
        };
        phrases.iter().any(|phrase| {
            is_at(phrase, location.path, location.line)
                && HARMLESS.contains(&phrase.expression.as_str())
        })
    };
    let (mut seen, mut tenants) = (0, BTreeMap::new());
    for scenario in documents()
        .into_iter()
        .flat_map(|document| document.guarantees)
        .flat_map(|guarantee| guarantee.scenarios)
    {
        if !scenario.tags.iter().any(|tag| tag == SHARED) {
            continue;
        }
        let first = scenario.steps.first().map(|step| step.value.as_str());
        assert_eq!(
            first,
            Some("Redis runs"),
            "{}: others look at what this one starts",
            scenario.place
        );
        let acts = scenario.steps.iter().skip(1).filter(|step| step.ty != StepType::Then);
        for step in acts {
            assert!(
                is_harmless(step),
                "{}: {:?} changes what others look at",
                scenario.place,
                step.value
            );
            // Of two who mean the same tenant, each would find what the other left.
            if let Some((name, _)) =
                step.value.split_once("the tenant \"").and_then(|(_, rest)| rest.split_once('"'))
            {
                let other = tenants
                    .insert(name.to_owned(), scenario.place.clone())
                    .filter(|other| *other != scenario.place);
                assert!(
                    other.is_none(),
                    "{}: the tenant {name} is also that of {other:?}",
                    scenario.place
                );
            }
        }
        seen += 1;
    }
    assert!(seen >= 20, "only {seen} scenarios share a deployment");
}
