//! Creates a targeted mutant for each Redis setting and manifest field that a scenario checks.
//!
//! A targeted mutant changes the checked value to one that the check (a `Then` step) must reject.
//!
//! This module also classifies what a scenario checks. That decides which of the general mutants,
//! such as those that lose data, the scenario should notice.

use crate::{
    case::{Case, DEPLOYS_TAG},
    steps::requests::counterexample::Counterexample,
};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_evidence::slug;
use redis_conformance_manifest::{ManifestSet, Roles};
use redis_conformance_plan::{
    mutants::{Change, Killer, Mutant},
    spec::{Property, Scenario},
};
use std::sync::Arc;

/// The prefix of the name of a mutant that changes a Redis setting.
const SETTING_PREFIX: &str = "setting-";
/// The prefix of the name of a mutant that changes a field of a manifest.
const FIELD_PREFIX: &str = "field-";
/// The maximum length of the part of a mutant's name that follows its prefix.
const MAX_SLUG_LENGTH: usize = 40;

/// A mutant that is aimed at one check of one scenario.
pub struct TargetedMutant {
    pub mutant: &'static Mutant,
    /// The scenario on the unchanged manifests.
    pub original: Case,
    /// The scenario under the mutant.
    pub(super) changed: Case,
    /// Whether the changed manifests are deployed. If not, the check only reads the files.
    pub(super) is_deployed: bool,
}

impl TargetedMutant {
    /// Returns the targeted mutants for all checks of these cases. Each has a unique name.
    pub fn for_cases(cases: &[Case], manifests: &ManifestSet) -> Vec<Self> {
        let mut mutants: Vec<Self> = Vec::new();
        for case in cases {
            for check in decisive_checks(case) {
                // A check may be about the answer to an earlier request, so it needs that step.
                let last_request = steps_before(case, check.index)
                    .rfind(|step| Property::SendsRequest.applies_to(step));
                // The counterexample is the change to the manifests that the check must reject.
                let Some(counterexample) = Counterexample::for_step(check.step, last_request)
                else {
                    continue;
                };

                // Keep the mutant only if it changes something, which `apply` tells us on a copy.
                // A variant, such as an overlay, is only rendered when its scenario runs. The
                // change cannot be tried on it here, so its mutant is always kept.
                let uses_variant = last_named(case, check.index, "variant").is_some();
                if uses_variant || counterexample.apply(&mut manifests.clone()) {
                    let name = unique_name(&counterexample, &mutants);
                    mutants.push(Self::new(name, counterexample, case, check.index, manifests));
                }
            }
        }
        mutants
    }

    /// Whether the name has the prefix of a targeted mutant. That does not mean that the mutant
    /// exists, which depends on the manifests.
    pub fn has_targeted_prefix(name: &str) -> bool {
        name.starts_with(SETTING_PREFIX) || name.starts_with(FIELD_PREFIX)
    }

    fn new(
        name: String,
        counterexample: Counterexample,
        case: &Case,
        check_index: usize,
        manifests: &ManifestSet,
    ) -> Self {
        // Only a running server shows a changed setting.
        let is_deployed = counterexample.changes_setting();
        let mut changed = if is_deployed {
            case.clone()
        } else {
            without_deployment(case, check_index, manifests)
        };
        Arc::make_mut(&mut changed.scenario).name = format!("{name}: {}", case.scenario.name);

        let mutant = leak_mutant(name, counterexample);
        changed.mutant = Some(mutant);
        Self { mutant, original: case.clone(), changed, is_deployed }
    }
}

/// Creates a mutant that is never freed. A case holds its mutant as `&'static`, because all other
/// mutants are constants.
fn leak_mutant(name: String, counterexample: Counterexample) -> &'static Mutant {
    let description = counterexample.describe().leak();
    let apply = move |manifests: &mut ManifestSet| counterexample.apply(manifests);
    let mutant = Mutant {
        name: name.leak(),
        what: description,
        change: Change::Computed(Box::leak(Box::new(apply))),
        // A built-in mutant names the guarantee, the step and the message that must fail. A
        // targeted mutant expects none in particular, so these are empty.
        guarantee: "",
        killer: Killer { step: "", message: "" },
    };
    Box::leak(Box::new(mutant))
}

/// Returns a name for the change that none of the `existing` mutants has.
fn unique_name(counterexample: &Counterexample, existing: &[TargetedMutant]) -> String {
    let prefix = if counterexample.changes_setting() { SETTING_PREFIX } else { FIELD_PREFIX };
    let stem = format!("{prefix}{}", slug(counterexample.short_name(), MAX_SLUG_LENGTH));

    let mut name = stem.clone();
    let mut number = 1;
    while existing.iter().any(|other| other.mutant.name == name) {
        number += 1;
        name = format!("{stem}-{number}");
    }
    name
}

/// Returns a case that runs only this one check, on the files. It deploys nothing, because a
/// changed field may keep a pod from starting, or give it privileges.
fn without_deployment(case: &Case, check_index: usize, manifests: &ManifestSet) -> Case {
    let given_text = match last_named(case, check_index, "variant") {
        Some(variant) => format!("the manifests of the variant \"{variant}\""),
        None => "the manifests".to_owned(),
    };
    let given =
        Step::builder().keyword("Given".into()).ty(StepType::Given).value(given_text).build();
    let mut steps = vec![given];
    steps.extend(case.scenario.steps.get(check_index).cloned());
    let scenario =
        Scenario { steps: steps.into(), tags: Vec::new(), ..case.scenario.as_ref().clone() };

    // The dropped steps may have chosen one Redis by name. The check must still be about that one.
    let named_redis =
        last_named(case, check_index, "Redis").and_then(|name| index_of_redis(manifests, name));
    Case { scenario: Arc::new(scenario), redis: named_redis.or(case.redis), ..case.clone() }
}

/// Returns the index of the Redis whose workload has this name.
fn index_of_redis(manifests: &ManifestSet, name: &str) -> Option<usize> {
    Roles::of(manifests).redis.iter().position(|redis| {
        manifests.get(&redis.server.id.workload).is_some_and(|workload| workload.is_called(name))
    })
}

fn steps_before(case: &Case, index: usize) -> impl DoubleEndedIterator<Item = &Step> {
    case.scenario.steps.with_roles().take(index).map(|(step, _)| step)
}

/// Returns the name of the last thing of this kind, such as "Redis" or "variant", that a step
/// before this index mentions.
fn last_named<'c>(case: &'c Case, index: usize, kind: &str) -> Option<&'c str> {
    steps_before(case, index)
        .flat_map(Property::named_by)
        .rfind(|(named_kind, _)| *named_kind == kind)
        .map(|(_, name)| name)
}

/// A step with its index in the scenario, and its role as `Given`, `When` or `Then`.
struct IndexedStep<'c> {
    index: usize,
    step: &'c Step,
    role: StepType,
}

/// Returns the steps that can violate the guarantee. `Given` steps cannot, and neither can the
/// recommendations at the end of a scenario, whose failure is only a warning.
fn decisive_steps(case: &Case) -> impl Iterator<Item = IndexedStep<'_>> {
    case.scenario
        .steps
        .with_roles()
        .enumerate()
        .map(|(index, (step, role))| IndexedStep { index, step, role })
        .take_while(|indexed| !Property::BeginsRecommendations.applies_to(indexed.step))
        .filter(|indexed| indexed.role != StepType::Given)
}

/// Returns the `Then` steps that can violate the guarantee.
fn decisive_checks(case: &Case) -> impl Iterator<Item = IndexedStep<'_>> {
    decisive_steps(case).filter(|indexed| indexed.role == StepType::Then)
}

/// Whether the scenario holds whatever the manifests say. A scenario with the tag `DEPLOYS_TAG`
/// always checks something: that the manifests start.
pub(super) fn checks_nothing(case: &Case) -> bool {
    !case.is_tagged(DEPLOYS_TAG) && decisive_steps(case).all(|indexed| is_always_true(indexed.step))
}

/// Whether the step only compares the name by which it has found its object. For example, a step
/// that looks up the Service `redis` and checks that its `metadata.name` is `redis` cannot fail in
/// that check.
fn is_always_true(step: &Step) -> bool {
    Counterexample::for_step(step, None)
        .is_some_and(|counterexample| counterexample.is_impossible())
}

/// Whether the scenario requires that writes are kept.
pub(super) fn checks_data(case: &Case) -> bool {
    decisive_checks(case).any(|check| requires_kept_writes(check.step))
}

fn requires_kept_writes(step: &Step) -> bool {
    // One step has both meanings: `no acknowledged writes are lost` requires that they are kept,
    // but `all acknowledged writes are lost` requires the opposite.
    Property::ChecksWrites.applies_to(step)
        && Property::ChecksWrites.first_argument(step) != Some("all")
}

/// Whether the scenario requires that Redis recovers.
pub(super) fn checks_recovery(case: &Case) -> bool {
    decisive_checks(case).any(|check| Property::ChecksRecovery.applies_to(check.step))
}
