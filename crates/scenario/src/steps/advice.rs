//! Chooses the fix and the manifest location to report for a failed Gherkin step.
//!
//! The fix comes from the first of these sources that has one:
//!
//! 1. The findings of the rules, which detect known causes of failure in the manifests.
//! 2. The fix that the step attached to its failure. That is either a sentence or a correction: a
//!    setting or field with the value that it should have. A correction must pass the same safety
//!    checks as the edits that the rules propose.
//! 3. The doc comment of the step function.
//!
//! A doc comment may end with a fix that is right for every way in which the step can fail, after
//! `Fix:` or `Unsafe fix:`. `{1}` stands for the first parameter of the step. A fix that suits only
//! some deployments has conditions, whose terms are in [`super::traits`]:
//! `Fix with Sentinels, without a budget:`. `Fix otherwise:` applies if no earlier fix does.

use crate::{
    case::Case,
    steps::{
        BoundStep, Circumstance, Failure, StepResult, World,
        phrase::{ConditionalFix, doc_comment, split_doc_comment},
        traits::{DeploymentTraits, RunTraits},
    },
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, Place, Roles, normalize_path, roles::Redis,
};
use redis_conformance_rules as rules;
use redis_conformance_rules::ManifestFacts;
use redis_conformance_survival::run::peers;
use redis_conformance_verdicts::finding::{Correction, Finding, Fix};
use std::collections::BTreeSet;

/// The condition of a fix that applies only if no earlier one does.
pub const OTHERWISE: &str = "otherwise";

/// The fix for a failure, and the manifest location to report it at.
#[derive(Clone, Debug, Default)]
pub(crate) struct Advice {
    pub(crate) fix: Option<Fix>,
    pub(crate) place: Option<Place>,
}

impl Advice {
    /// Builds a warning from this advice. Its id is that of the guarantee which the scenario of
    /// `case` checks.
    pub(crate) fn into_warning(self, case: &Case, title: String, message: &str) -> Finding {
        // A finding has a field for its location, so the text need not repeat it.
        let location_suffix = match &self.place {
            Some(place) => format!(", at {place}"),
            None => String::new(),
        };
        let text = message.strip_suffix(&location_suffix).unwrap_or(message).to_owned();

        Finding {
            is_of_guarantee: true,
            title: Some(title),
            fix: self.fix,
            ..Finding::warning(&case.guarantee, case.scenario.name.clone(), text, self.place)
        }
    }
}

impl World {
    /// Returns the advice for a failure. A failure without a location of its own points at the
    /// Redis container.
    pub(crate) fn advice(&self, failure: &Failure) -> Advice {
        // The empty field path stands for the Redis container itself.
        let place = failure.places().first().cloned().or_else(|| self.stage.place_of_field(""));

        // `last_words` holds the last log lines of a program that exited.
        let is_safe_for_data = true;
        let crash_fix = failure
            .cause()
            .and_then(|cause| rules::crash_advice(&cause.last_words.join("\n")))
            .map(|text| Fix::advice(text, is_safe_for_data));
        Advice { fix: failure.fix().cloned().or(crash_fix), place }
    }

    /// Joins the candidate fixes whose conditions hold for this deployment into one fix.
    pub(crate) fn applicable_fix(&self, candidates: &[ConditionalFix]) -> Option<Fix> {
        let (Ok(set), Ok(roles), Ok(redis)) =
            (self.stage.set(), self.stage.roles(), self.stage.redis())
        else {
            // Without a deployment to look at, no condition holds.
            return join_applicable(candidates, |_| false);
        };

        let run_traits = self.engine.run.as_deref().map_or_default(RunTraits::from_run);
        let traits = DeploymentTraits {
            manifests: &set,
            roles: &roles,
            redis: &redis,
            observed: run_traits,
        };
        join_applicable(candidates, |condition| traits.meets(condition) == Some(true))
    }
}

/// Joins the candidate fixes whose conditions all hold into one fix.
fn join_applicable(candidates: &[ConditionalFix], holds: impl Fn(&str) -> bool) -> Option<Fix> {
    let mut fixes = Vec::new();
    for ConditionalFix { conditions, fix } in candidates {
        let applies = conditions.iter().all(|condition| match condition.as_str() {
            OTHERWISE => fixes.is_empty(),
            condition => holds(condition),
        });
        if applies {
            fixes.push(fix);
        }
    }
    Fix::joined(fixes)
}

/// Attaches a fix to the failure of the current step.
///
/// The first choice is the fix from the step's definition, if the step was expanded from one: a
/// definition is a step that is written in Gherkin as a list of other steps. Next come the
/// failure's own fix, and then the fix from the step's doc comment.
pub(crate) async fn with_fix(world: &World, step: &BoundStep, failure: Failure) -> Failure {
    let failure = failure.override_fix(world.applicable_fix(&fixes_from_definition(world)));

    // A step may request corrections, such as `appendonly yes`, which must still be turned into an
    // edit of the manifests. A failure comes here twice if one step runs another. `corrected_redis`
    // is set the first time, so that the work is not repeated.
    if let Some(requested) = failure.fix()
        && !requested.corrections.is_empty()
        && requested.corrected_redis.is_none()
    {
        let advice = Box::pin(advise_corrections(world, requested, failure.places().first())).await;
        return match advice {
            Some((fix, place)) => failure.with_corrections_resolved(Some(fix), place),
            // No edit is known to be right, so the request is dropped and there is no fix.
            None => failure.with_corrections_resolved(None, None),
        };
    }

    // The fix in the doc comment is for the step's own check. It would mislead if a rule has found
    // the cause, or if the scenario did not get as far as that check.
    let has_other_cause = !failure.findings().is_empty()
        || failure.is_blocked()
        || failure.is_due_to(Circumstance::BuildError);
    if has_other_cause {
        return failure;
    }
    failure.or_fixed_by(world.applicable_fix(&fixes_from_doc_comment(step)))
}

/// Returns the `Fix` lines of the Gherkin definitions that the current step was expanded from.
fn fixes_from_definition(world: &World) -> Vec<ConditionalFix> {
    let mut fixes = Vec::new();
    for line in world.stage.case.scenario.steps.fixes(world.step_index) {
        let fix = Fix::advice(line.text.clone(), line.is_safe);
        fixes.push(ConditionalFix { conditions: Vec::new(), fix });
    }
    fixes
}

/// Turns the corrections that a step requested into a fix and the location to edit. Returns `None`
/// if no edit is known to be right.
///
/// Two sets of manifests matter here. The base manifests are those that the user asked to test. The
/// scenario's manifests are the same, or a variant of them, such as an overlay with more replicas.
async fn advise_corrections(
    world: &World,
    requested: &Fix,
    place: Option<&Place>,
) -> Option<(Fix, Option<Place>)> {
    // Gather the facts about the scenario's manifests, without the objects that the run made up.
    let stage = &world.stage;
    let scenario_set = stage.written_manifests().ok()?;
    let roles = Roles::of(&scenario_set);
    let redis = redis_to_correct(world, &roles, requested.corrections.first()?, place)?;
    let usage = stage.usage(stage.applications().ok()?.as_ref(), redis);
    let index = ObjectIndex::new(&scenario_set);
    let facts = ManifestFacts::new(&index, &roles, redis, &usage);

    // If the scenario has scaled a workload, a value that depends on the number of pods is right
    // only together with the new `replicas`. For example, a quorum of 3 suits the 5 Sentinels that
    // were tested, but in base manifests with 3 Sentinels it would need every one of them.
    let base_set = stage.case.subject.manifests().await.ok()?;
    let edits_base_file = place.is_none_or(|place| has_file_of(&base_set, place));
    if edits_base_file
        && let Some(value) = requested.corrections.iter().find_map(value_for_pod_count)
        && let Some(counts) = changed_pod_count(world, &base_set, &facts).await.ok()?
    {
        let fix = advise_changing_with_replicas(&value, counts)?;
        return Some((fix, None));
    }

    let releases = stage.releases();
    let redactor = stage.evidence().redactor();
    let (mut fix, place) =
        rules::advise_corrections(&facts, requested, place.cloned(), releases.as_deref(), redactor)
            .await?;
    let edits_own_values = fix.values.is_some() && stage.variant_has_own_values();
    if edits_base_file
        && !edits_own_values
        && let Some(variant) = &stage.overlay
    {
        fix.text = format!(
            "{} The variant {variant} shares this file: if only the variant needs the change, make \
             it there.",
            fix.text
        );
    }
    fix.corrected_redis = Some(redis.server.id.workload.to_string());
    Some((fix, place))
}

/// Whether any object of the set comes from the file that `place` is in.
fn has_file_of(set: &ManifestSet, place: &Place) -> bool {
    let wanted = normalize_path(&place.file);
    let places = set.objects.iter().flat_map(Object::all_places);
    let files: BTreeSet<_> = places.map(|place| &place.file).collect();
    files.into_iter().any(|file| normalize_path(file) == wanted)
}

/// A corrected value that is right for only one number of pods, such as a quorum.
struct PodCountValue {
    /// The value as a message names it: `a quorum of 2`.
    description: String,
    /// `None` if the value is not a whole number.
    number: Option<u64>,
}

/// Returns `None` if the value of the correction does not depend on the number of pods.
fn value_for_pod_count(correction: &Correction) -> Option<PodCountValue> {
    match correction {
        Correction::Setting { name, value } if name == "quorum" => Some(PodCountValue {
            description: format!("a quorum of {value}"),
            number: value.parse().ok(),
        }),
        Correction::Setting { name, value } if name == "min-replicas-to-write" => {
            let description = format!("`{name} {value}`");
            Some(PodCountValue { description, number: value.parse().ok() })
        }
        Correction::Field { pointer, value: Some(value), .. }
            if ["/spec/minAvailable", "/spec/maxUnavailable"].contains(&pointer.as_str()) =>
        {
            let field = pointer.trim_start_matches("/spec/");
            let description = format!("`{field}: {value}`");
            Some(PodCountValue { description, number: value.as_u64() })
        }
        _ => None,
    }
}

/// The `replicas` of a Redis or Sentinel workload that the scenario has scaled.
#[derive(Clone, Copy)]
struct PodCounts {
    /// The number in the base manifests, before the scenario scaled the workload.
    in_base_manifests: u64,
    /// The number that ran in this scenario.
    tested: u64,
}

/// Advises to change the value and `replicas` together. Returns `None` unless the value is at least
/// 1 and less than the tested number of pods.
fn advise_changing_with_replicas(value: &PodCountValue, counts: PodCounts) -> Option<Fix> {
    let PodCounts { in_base_manifests: written, tested } = counts;

    // A value that needs every pod, such as `minAvailable: 3` for 3 pods, is harmful even together
    // with the new `replicas`.
    if !(1..tested).contains(&value.number?) {
        return None;
    }

    let text = format!(
        "Use {} only with `replicas: {tested}`, and change both together. These files have \
         `replicas: {written}`.",
        value.description
    );
    let is_safe_for_data = true;
    Some(Fix::advice(text, is_safe_for_data))
}

/// Returns the pod counts of the first Redis or Sentinel under test that a variant or a runbook
/// procedure has scaled, or `None` if none was scaled.
async fn changed_pod_count(
    world: &World,
    base_set: &ManifestSet,
    facts: &ManifestFacts<'_>,
) -> StepResult<Option<PodCounts>> {
    let base_roles = Roles::of(base_set);
    let tested_servers = peers(facts.roles, facts.redis);

    for server in base_roles.servers() {
        let key = &server.id.workload;
        if !tested_servers.iter().any(|(peer, _)| peer.id.workload == *key) {
            continue;
        }

        // Prefer the live object, because a command such as `kubectl scale` changes no file.
        let workload = match &world.engine.run {
            Some(run) => run.deployment.target.get(key).await?,
            None => facts.objects.get(key).map(|object| object.json.clone()),
        };
        let replicas = workload.and_then(|workload| workload["spec"]["replicas"].as_u64());
        let (Some(written), Some(tested)) = (server.replicas, replicas) else { continue };

        // A fault may have stopped the workload by scaling it to 0. That is no size to advise.
        if tested > 0 && tested != written {
            return Ok(Some(PodCounts { in_base_manifests: written, tested }));
        }
    }
    Ok(None)
}

/// Returns the Redis that has the wrong value, since the manifests may hold several. If more than
/// one fits, the one under test is preferred. `place` is the location that the failure points to.
fn redis_to_correct<'r>(
    world: &World,
    roles: &'r Roles,
    correction: &Correction,
    place: Option<&Place>,
) -> Option<&'r Redis> {
    let tested = world.stage.redis().ok().map(|redis| redis.workload);
    let mut candidates: Vec<&Redis> = roles.redis.iter().collect();
    // `false` sorts first, so the Redis under test moves to the front.
    candidates.sort_by_key(|redis| Some(&redis.server.id.workload) != tested.as_ref());

    let preferred = candidates.first().copied();
    match correction {
        // A setting such as `quorum` is in the configuration of no Redis, so `place` cannot match.
        Correction::Setting { name, .. } if rules::is_sentinel_option(name) => preferred,
        Correction::Setting { name, .. } => {
            candidates.into_iter().find(|redis| Some(&redis.server.place_of_setting(name)) == place)
        }
        // The object may also be one that is no Redis, such as a PodDisruptionBudget.
        Correction::Field { object, .. } => {
            candidates.into_iter().find(|redis| redis.server.id.workload == *object).or(preferred)
        }
    }
}

/// Returns the `Fix` lines of the step's doc comment, with `{1}`, `{2}` and so on replaced by the
/// step's arguments.
pub fn fixes_from_doc_comment(step: &BoundStep) -> Vec<ConditionalFix> {
    let (_, mut fixes) = split_doc_comment(doc_comment(step.function.location));
    for (argument, number) in argument_texts(step).iter().zip(1..) {
        let placeholder = format!("{{{number}}}");
        for conditional in &mut fixes {
            for condition in &mut conditional.conditions {
                *condition = condition.replace(&placeholder, argument);
            }
            conditional.fix.text = conditional.fix.text.replace(&placeholder, argument);
        }
    }
    fixes
}

/// Returns the text that the step has for each of its parameters.
fn argument_texts(step: &BoundStep) -> Vec<String> {
    // The first capture group is the whole step.
    let groups = step.context.matches.iter().skip(1);

    let mut arguments: Vec<String> = Vec::new();
    for (name, text) in groups {
        // A string parameter has a group for each kind of quotes, named `__0_0` and `__0_1`. Only
        // one of them has text, so appending the second to the first gives the argument.
        let continues_parameter = name.as_ref().is_some_and(|name| !name.ends_with("_0"));
        match arguments.last_mut() {
            Some(argument) if continues_parameter => argument.push_str(text),
            _ => arguments.push(text.clone()),
        }
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::stage::workload::RedisUnderTest;

    const SINGLE: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec: { template: { spec: { containers: [{ name: redis, image: redis, args: [--appendonly, 'yes', \
                          --maxmemory, '0'] }] } } }
";

    fn with_traits<T>(manifests: &str, ask: impl FnOnce(&DeploymentTraits<'_>) -> T) -> T {
        let set = ManifestSet::parse(manifests, "a.yaml").expect("manifests");
        let redis =
            RedisUnderTest::in_set(&set, None).unwrap_or_else(|failure| panic!("{failure}"));
        ask(&DeploymentTraits {
            manifests: &set,
            roles: &Roles::of(&set),
            redis: &redis,
            observed: RunTraits::default(),
        })
    }

    #[rstest::rstest]
    #[case::lacks_it("Fix with Sentinels: A. Fix with a budget: B. Fix without failover: C.", Some(("C.", true)))]
    #[case::has_it("Fix without `appendonly yes`: A. Unsafe fix without `maxmemory`: B. Fix: C.", Some(("B. C.", false)))]
    #[case::all_conditions("Fix with `appendonly`, with `/livenessProbe`: A. Fix otherwise: B: b.", Some(("B: b.", true)))]
    #[case::no_fallback("Fix with `/image`: A. Fix otherwise: B.", Some(("A.", true)))]
    #[case::none("Fix with replicas: A.", None)]
    fn only_changes_that_fit_the_deployment_are_advised(
        #[case] lines: &str,
        #[case] expected: Option<(&str, bool)>,
    ) {
        let comment = format!("It checks. {lines}");
        let (explanation, changes) = split_doc_comment(&comment);
        let fix = with_traits(SINGLE, |traits| {
            join_applicable(&changes, |condition| traits.meets(condition).expect("a known term"))
        });
        assert_eq!(
            (explanation, fix.as_ref().map(|fix| (fix.text.as_str(), fix.safe_for_existing_data))),
            ("It checks.", expected)
        );
    }

    #[rstest::rstest]
    #[case("minAvailable", true)]
    #[case("maxUnavailable", false)]
    fn advice_knows_which_limit_a_budget_has(#[case] limit: &str, #[case] expected: bool) {
        let budget = format!(
            "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {{ name: a }}\nspec: {{ \
             {limit}: 1, selector: {{}} }}"
        );
        assert_eq!(
            with_traits(&format!("{SINGLE}---\n{budget}"), |traits| traits
                .meets("with a budget of minAvailable")),
            Some(expected)
        );
    }
}
