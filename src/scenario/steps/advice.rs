//! The line and the change for a step that failed.
//!
//! The rules come first. Then comes what the step attached where it saw the fault: a correction,
//! which must pass the guard, or a sentence.
//!
//! A sentence that is right for every way in which the step can fail ends its doc comment, behind
//! `Fix:` or `Unsafe fix:`. `{1}` stands for the first parameter of the step. A change that fits
//! only some deployments has conditions, whose terms are in [`super::traits`]:
//! `Fix with Sentinels, without a budget:`. `Fix otherwise:` applies if no earlier change does.

use crate::{
    manifest::{Index, ManifestSet, Place, Roles, compose::in_compose_words, normal, roles::Redis},
    rules::{self, Facts},
    scenario::{
        case::Case,
        steps::{
            BoundStep, Circumstance, Failure, Step, World,
            phrase::{Change, doc_comment, split},
            traits::{Seen, Traits},
        },
    },
    survival::run::peers,
    verdicts::finding::{Correction, Finding, Fix},
};
use std::collections::BTreeSet;

const OTHERWISE: &str = "otherwise";

#[derive(Clone, Debug, Default)]
pub(crate) struct Advice {
    pub(crate) fix: Option<Fix>,
    pub(crate) place: Option<Place>,
}

impl Advice {
    /// A finding with the id of the guarantee.
    pub(crate) fn into_warning(self, case: &Case, title: String, seen: &str) -> Finding {
        let suffix = self.place.as_ref().map(|place| format!(", at {place}")).unwrap_or_default();
        let text = seen.strip_suffix(&suffix).unwrap_or(seen).to_owned();
        Finding {
            title: Some(title),
            fix: self.fix,
            ..Finding::warning(&case.guarantee, case.scenario.name.clone(), text, self.place)
        }
    }
}

impl World {
    /// Without a line of its own, a failure points at the container of Redis.
    pub(crate) fn advice(&self, failure: &Failure) -> Advice {
        let place = failure.places().first().cloned().or_else(|| self.stage.place_of_field(""));
        let of_crash =
            failure.cause().and_then(|cause| rules::crash_advice(&cause.last_words.join("\n")));
        Advice {
            fix: failure.fix().cloned().or(of_crash.map(|text| Fix::advice(text, true))),
            place,
        }
    }

    /// The changes that fit this deployment, as one fix.
    pub(crate) fn fitting(&self, changes: &[Change]) -> Option<Fix> {
        let (Ok(set), Ok(roles), Ok(redis)) =
            (self.stage.set(), self.stage.roles(), self.stage.redis())
        else {
            return fitting(changes, |_| false);
        };
        let seen = self.engine.run.as_deref().map(Seen::of).unwrap_or_default();
        let traits = Traits { set: &set, roles: &roles, redis: &redis, seen };
        let fix = fitting(changes, |condition| traits.meets(condition) == Some(true))?;
        Some(if redis.of_compose { Fix { text: in_compose_words(&fix.text), ..fix } } else { fix })
    }
}

fn fitting(changes: &[Change], holds: impl Fn(&str) -> bool) -> Option<Fix> {
    let mut fixes = Vec::new();
    for Change { conditions, fix } in changes {
        if conditions.iter().all(|condition| {
            if condition == OTHERWISE { fixes.is_empty() } else { holds(condition) }
        }) {
            fixes.push(fix);
        }
    }
    Fix::joined(fixes)
}

/// The failure of the present step with its fix: that of its definition, else its own, else that of
/// its doc comment.
pub(crate) async fn with_fix(world: &World, step: &BoundStep, failure: Failure) -> Failure {
    let lines = world.stage.case.scenario.steps.fixes(world.step).iter();
    let defined: Vec<_> = lines
        .map(|line| Change {
            conditions: Vec::new(),
            fix: Fix::advice(line.text.clone(), line.is_safe),
        })
        .collect();
    let failure = failure.rather_fixed_by(world.fitting(&defined));
    // The failure of an inner step has its advice already.
    if let Some(asked) =
        failure.fix().filter(|fix| !fix.corrections.is_empty() && fix.corrected_redis.is_none())
    {
        let (fix, place) =
            Box::pin(advise_corrections(world, asked, failure.places().first())).await.unzip();
        return failure.with_advice(fix, place.flatten());
    }
    let has_other_cause = !failure.findings().is_empty()
        || failure.is_blocked()
        || failure.is_due_to(Circumstance::BuildError);
    if has_other_cause { failure } else { failure.or_fixed_by(world.fitting(&fix_of_step(step))) }
}

async fn advise_corrections(
    world: &World,
    asked: &Fix,
    place: Option<&Place>,
) -> Option<(Fix, Option<Place>)> {
    let stage = &world.stage;
    let set = stage.written().ok()?;
    let roles = Roles::of(&set);
    let redis = corrected_redis(world, &roles, asked.corrections.first()?, place)?;
    let usage = stage.usage(stage.applications().ok()?.as_ref(), redis);
    let index = Index::of(&set);
    let facts = Facts::new(&index, &roles, redis, &usage);

    let own = stage.case.subject.manifests().await.ok()?;
    let edits_own_file = place.is_none_or(|place| has_file_of(&own, place));
    if edits_own_file
        && let Some((value, number)) = asked.corrections.iter().find_map(value_for_pod_count)
        && let Some((written, tested)) = changed_pod_count(world, &own, &facts).await.ok()?
    {
        // A value that needs every pod is harmful at that size too.
        if number.is_none_or(|number| !(1..tested).contains(&number)) {
            return None;
        }
        let text = format!(
            "Use {value} only with `replicas: {tested}`, and change both together. These files \
             have `replicas: {written}`."
        );
        return Some((Fix::advice(text, true), None));
    }

    let releases = stage.case.subject.releases();
    let (mut fix, place) = rules::advise_corrections(
        &facts,
        asked,
        place.cloned(),
        releases,
        stage.evidence().redactor(),
    )
    .await?;
    if edits_own_file && let Some(name) = &stage.overlay {
        fix.text = format!(
            "{} The variant {name} shares this file: if only the variant needs the change, make \
             it there.",
            fix.text
        );
    }
    Some((Fix { corrected_redis: Some(redis.server.id.workload.to_string()), ..fix }, place))
}

fn has_file_of(set: &ManifestSet, place: &Place) -> bool {
    let wanted = normal(&place.file);
    let files: BTreeSet<_> =
        set.objects.iter().flat_map(|object| object.places.values()).map(|own| &own.file).collect();
    files.into_iter().any(|file| normal(file) == wanted)
}

/// The value of a correction in words and as a number, if it is right only for one number of pods.
fn value_for_pod_count(correction: &Correction) -> Option<(String, Option<u64>)> {
    match correction {
        Correction::Setting { name, value } if name == "quorum" => {
            Some((format!("a quorum of {value}"), value.parse().ok()))
        }
        Correction::Setting { name, value } if name == "min-replicas-to-write" => {
            Some((format!("`{name} {value}`"), value.parse().ok()))
        }
        Correction::Field { pointer, value: Some(value), .. }
            if ["/spec/minAvailable", "/spec/maxUnavailable"].contains(&pointer.as_str()) =>
        {
            Some((format!("`{}: {value}`", pointer.trim_start_matches("/spec/")), value.as_u64()))
        }
        _ => None,
    }
}

/// The `replicas` of a server in the system's own manifests and in this scenario, if a variant or a
/// procedure has scaled it.
async fn changed_pod_count(
    world: &World,
    own: &ManifestSet,
    tested: &Facts<'_>,
) -> Step<Option<(u64, u64)>> {
    let roles = Roles::of(own);
    let peers = peers(tested.roles, tested.redis);
    for server in roles
        .servers()
        .filter(|server| peers.iter().any(|(peer, _)| peer.id.workload == server.id.workload))
    {
        let key = &server.id.workload;
        let workload = match &world.engine.run {
            Some(run) => run.deployment.target.get(key).await?,
            None => tested.set.get(key).map(|object| object.json.clone()),
        };
        // A fault may have scaled it to 0.
        let replicas = workload
            .and_then(|workload| workload["spec"]["replicas"].as_u64())
            .filter(|replicas| *replicas > 0);
        if let Some(counts) =
            server.replicas.zip(replicas).filter(|(written, tested)| written != tested)
        {
            return Ok(Some(counts));
        }
    }
    Ok(None)
}

/// The Redis that has the wrong value, preferably the one under test.
fn corrected_redis<'r>(
    world: &World,
    roles: &'r Roles,
    correction: &Correction,
    place: Option<&Place>,
) -> Option<&'r Redis> {
    let tested = world.stage.redis().ok().map(|redis| redis.workload);
    let mut all: Vec<&Redis> = roles.redis.iter().collect();
    all.sort_by_key(|redis| Some(&redis.server.id.workload) != tested.as_ref());
    match correction {
        Correction::Setting { name, .. } if rules::is_of_sentinel(name) => all.first().copied(),
        Correction::Setting { name, .. } => {
            all.into_iter().find(|redis| Some(&redis.server.place_of_setting(name)) == place)
        }
        Correction::Field { object, .. } => {
            all.into_iter().min_by_key(|redis| redis.server.id.workload != *object)
        }
    }
}

/// The changes that the step names, with its parameters filled in.
fn fix_of_step(step: &BoundStep) -> Vec<Change> {
    let mut changes = split(doc_comment(step.function.location)).1;
    // A string has a group for each kind of quotes: `__0_0` and `__0_1`.
    let groups = step.context.matches.get(1..).unwrap_or_default();
    for (groups, number) in groups
        .chunk_by(|_, (name, _)| name.as_ref().is_some_and(|name| !name.ends_with("_0")))
        .zip(1..)
    {
        let value: String = groups.iter().map(|(_, text)| text.as_str()).collect();
        for text in changes
            .iter_mut()
            .flat_map(|change| change.conditions.iter_mut().chain([&mut change.fix.text]))
        {
            *text = text.replace(&format!("{{{number}}}"), &value);
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::spec::Document,
        scenario::steps::{phrase::phrases, stage::workload::Redis},
    };
    use cucumber::step::Location;
    use std::path::Path;

    const SINGLE: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec: { template: { spec: { containers: [{ name: redis, image: redis, args: [--appendonly, 'yes', \
                          --maxmemory, '0'] }] } } }
";

    fn with_traits<T>(manifests: &str, ask: impl FnOnce(&Traits<'_>) -> T) -> T {
        let set = ManifestSet::parse(manifests, "a.yaml").expect("manifests");
        let redis = Redis::in_set(&set, None).unwrap_or_else(|failure| panic!("{failure}"));
        ask(&Traits { set: &set, roles: &Roles::of(&set), redis: &redis, seen: Seen::default() })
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
        let (explanation, changes) = split(&comment);
        let fix = with_traits(SINGLE, |traits| {
            fitting(&changes, |condition| traits.meets(condition).expect("a known term"))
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

    /// A change must not speak of these unless its step needs them, or a condition asks for them.
    const OPTIONAL: [&str; 3] = ["the probes", "down-after-milliseconds", "cluster-node-timeout"];

    #[test]
    fn every_condition_is_known_and_no_general_change_speaks_of_what_a_redis_may_lack() {
        for phrase in phrases(crate::systems::BUILT_INS) {
            let path = phrase.place.file.to_str().expect("a path").to_owned().leak();
            let location = Location {
                path,
                line: u32::try_from(phrase.place.line).expect("a line"),
                column: 0,
            };
            for Change { conditions, fix } in split(doc_comment(location)).1 {
                let is_known = |condition: &String| {
                    condition == OTHERWISE
                        || with_traits(SINGLE, |traits| traits.meets(condition).is_some())
                };
                assert!(conditions.iter().all(is_known), "{}: {conditions:?}", phrase.place);
                assert!(
                    !conditions.is_empty()
                        || !OPTIONAL.iter().any(|words| fix.text.contains(words)),
                    "{}: {}",
                    phrase.place,
                    fix.text
                );
            }
        }
    }

    #[test]
    fn every_parameter_of_a_change_is_filled_in() {
        let features = Document::read_all(&Path::new(env!("CARGO_MANIFEST_DIR")).join("features"))
            .expect("features");
        let scenarios = features
            .iter()
            .flat_map(|feature| &feature.guarantees)
            .flat_map(|guarantee| &guarantee.scenarios);
        let mut steps: Vec<_> = scenarios.flat_map(|scenario| &scenario.steps).collect();
        steps.retain(|step| {
            let changes =
                fix_of_step(&BoundStep::of(step).expect("one function").expect("a function"));
            changes.iter().any(|change| change.fix.text.contains('{'))
        });
        assert_eq!(steps.iter().map(|step| step.value.as_str()).collect::<Vec<_>>(), [""; 0]);
    }
}
