//! Makes a mutant for each setting and field that a scenario checks, and says which scenarios the
//! other mistakes touch.

use crate::{
    manifest::{ManifestSet, Roles},
    plan::{
        mutants::{Change, Killer, Mutant},
        spec::{Property, Scenario},
    },
    report::evidence::slug,
    scenario::{
        case::{Case, DEPLOYS},
        steps::requests::counterexample::Counterexample,
    },
};
use cucumber::gherkin::{Step, StepType};
use std::sync::Arc;

const SETTING: &str = "setting-";
const FIELD: &str = "field-";

/// A mutant for one check of one scenario.
pub(crate) struct Targeted {
    pub(crate) mutant: &'static Mutant,
    pub(crate) original: Case,
    /// The scenario under the mutant.
    pub(super) changed: Case,
    pub(super) is_deployed: bool,
}

impl Targeted {
    /// Those of all these cases, each with a name of its own.
    pub(crate) fn of(cases: &[Case], set: &ManifestSet) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for case in cases {
            for (index, step) in checks(case) {
                let Some(change) = Counterexample::of(
                    step,
                    earlier(case, index).rfind(|step| Property::SendsRequest.is_of(step)),
                ) else {
                    continue;
                };
                // A variant is only rendered when its scenario runs.
                if last_named(case, index, "variant").is_some() || change.apply(&mut set.clone()) {
                    let name = free_name(&change, &all);
                    all.push(Self::new(name, change, case, index, set));
                }
            }
        }
        all
    }

    /// Whether such a mutant may have this name. Which ones exist depends on the manifests.
    pub(crate) fn may_be_called(name: &str) -> bool {
        name.starts_with(SETTING) || name.starts_with(FIELD)
    }

    fn new(
        name: String,
        change: Counterexample,
        case: &Case,
        index: usize,
        set: &ManifestSet,
    ) -> Self {
        let is_deployed = change.is_of_setting();
        let mut changed =
            if is_deployed { case.clone() } else { without_deployment(case, index, set) };
        Arc::make_mut(&mut changed.scenario).name = format!("{name}: {}", case.scenario.name);
        // A case holds its mutant until the program ends.
        let what = change.describe().leak();
        let change =
            Change::Computed(Box::leak(Box::new(move |set: &mut ManifestSet| change.apply(set))));
        let mutant = Mutant {
            name: name.leak(),
            guarantee: "",
            what,
            change,
            killer: Killer { step: "", message: "" },
        };
        let mutant: &'static Mutant = Box::leak(Box::new(mutant));
        changed.mutant = Some(mutant);
        Self { mutant, original: case.clone(), changed, is_deployed }
    }
}

fn free_name(change: &Counterexample, taken: &[Targeted]) -> String {
    let stem = format!(
        "{}{}",
        if change.is_of_setting() { SETTING } else { FIELD },
        slug(change.short_name(), 40)
    );
    let mut name = stem.clone();
    let mut number = 1;
    while taken.iter().any(|other| other.mutant.name == name) {
        number += 1;
        name = format!("{stem}-{number}");
    }
    name
}

/// Only the check with this index, on the files. A changed field may keep a pod from starting, or
/// give it privileges.
fn without_deployment(case: &Case, index: usize, set: &ManifestSet) -> Case {
    let given = match last_named(case, index, "variant") {
        Some(variant) => format!("the manifests of the variant \"{variant}\""),
        None => "the manifests".to_owned(),
    };
    let mut steps =
        vec![Step::builder().keyword("Given".into()).ty(StepType::Given).value(given).build()];
    steps.extend(case.scenario.steps.get(index).cloned());
    let scenario =
        Scenario { steps: steps.into(), tags: Vec::new(), ..case.scenario.as_ref().clone() };
    let named = last_named(case, index, "Redis").and_then(|name| index_of_redis(set, name));
    Case { scenario: Arc::new(scenario), redis: named.or(case.redis), ..case.clone() }
}

fn index_of_redis(set: &ManifestSet, name: &str) -> Option<usize> {
    Roles::of(set).redis.iter().position(|redis| {
        set.get(&redis.server.id.workload).is_some_and(|workload| workload.is_called(name))
    })
}

fn earlier(case: &Case, index: usize) -> impl DoubleEndedIterator<Item = &Step> {
    case.scenario.steps.with_roles().take(index).map(|(step, _)| step)
}

/// The last thing of this kind that a step before this index names.
fn last_named<'c>(case: &'c Case, index: usize, kind: &str) -> Option<&'c str> {
    earlier(case, index)
        .flat_map(Property::named_by)
        .rfind(|(named, _)| *named == kind)
        .map(|(_, name)| name)
}

/// The steps that can violate the guarantee, with their index. Preconditions and recommendations
/// cannot.
fn decisive_steps(case: &Case) -> impl Iterator<Item = (usize, (&Step, StepType))> {
    let required = case
        .scenario
        .steps
        .with_roles()
        .take_while(|(step, _)| !Property::BeginsRecommendations.is_of(step));
    required.enumerate().filter(|(_, (_, role))| *role != StepType::Given)
}

fn checks(case: &Case) -> impl Iterator<Item = (usize, &Step)> {
    decisive_steps(case)
        .filter(|(_, (_, role))| *role == StepType::Then)
        .map(|(index, (step, _))| (index, step))
}

/// Whether no manifests can make the scenario violate its guarantee.
pub(super) fn checks_nothing(case: &Case) -> bool {
    let is_always_true =
        |step: &Step| Counterexample::of(step, None).is_some_and(|change| change.is_impossible());
    !case.is_tagged(DEPLOYS) && decisive_steps(case).all(|(_, (step, _))| is_always_true(step))
}

/// Whether it requires that writes are kept. With `all`, the same step requires that they are lost.
pub(super) fn checks_data(case: &Case) -> bool {
    checks(case).any(|(_, step)| {
        Property::ChecksWrites.is_of(step)
            && Property::ChecksWrites.first_argument(step) != Some("all")
    })
}

pub(super) fn checks_recovery(case: &Case) -> bool {
    checks(case).any(|(_, step)| Property::ChecksRecovery.is_of(step))
}
