//! The experiment with the general mistakes in a system: first whether Redis starts with each and
//! takes it, then every scenario under it.

use super::{
    NOTHING_TO_CHANGE,
    blocking::{ended_in_precondition, is_base, last_step},
    experiment::{Experiment, Seen, is_same},
    side_checks::Depth,
    targeted::{self, Targeted},
};
use crate::{
    manifest::{ManifestSet, Roles},
    plan::{
        mutants::{change::Settings, mistakes::Mistake},
        spec::Scenario,
    },
    scenario::case::{Case, Subject},
    survival::run::peers,
    verdicts::{
        Outcome, ScenarioResult,
        mistakes::{Attempt, Challenged, MistakeFate, MistakeResult, MutationRun, Reaction, Scope},
        step_and_message,
    },
};
use cucumber::gherkin::{Step, StepType};
use std::{collections::BTreeMap, sync::Arc};

const EXPOSES: &str = "it would expose Redis on an existing cluster; use another target";
const MAY_EXPOSE: &str =
    "a changed setting may expose Redis on an existing cluster; use another target";

/// The scenarios of one system, and the mistakes that they should notice.
pub(crate) struct Challenge {
    set: Arc<ManifestSet>,
    roles: Roles,
    /// The selected cases; at least one.
    cases: Vec<Case>,
    candidates: Vec<Candidate>,
    targeted: Vec<Targeted>,
    is_target_in_use: bool,
    /// They start each Redis with and without each mistake. A fatal start is thus awaited once, and
    /// not by every scenario.
    starts: Vec<Case>,
}

/// A mistake on its way to a fate.
struct Candidate {
    mistake: &'static Mistake,
    /// The manifests with the mistake, or why it is not made.
    changed: Result<ManifestSet, MistakeFate>,
    comparisons: Vec<Comparison>,
}

/// A scenario under a mistake.
struct Pair<'c> {
    mistake: &'static str,
    original: &'c Case,
    changed: Case,
}

/// What a start of Redis showed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Start {
    Fails(String),
    WithTheSettings,
    WithOtherSettings,
    Unknown,
}

/// One Redis before and after a mistake, each by its index in the list of starts.
struct Comparison {
    before: usize,
    after: usize,
    has_settings: bool,
}

impl Experiment for Challenge {
    fn baseline(&self) -> &[Case] {
        &self.cases
    }

    /// A general mistake names no step that must fail, so a guarantee that is red already would
    /// seem to notice each.
    fn needs_baseline(&self) -> bool {
        true
    }

    fn first_round(&self, seen: &Seen) -> Vec<Case> {
        if seen.has_green_baseline { self.starts.clone() } else { Vec::new() }
    }

    fn second_round(&self, seen: &Seen) -> Vec<Case> {
        if seen.has_green_baseline {
            self.pairs(seen).into_iter().map(|pair| pair.changed).collect()
        } else {
            Vec::new()
        }
    }

    fn conclude(&self, seen: &Seen, run: &mut MutationRun) {
        let system = &self.subject().system.name;
        run.mistakes.systems.push(system.clone());
        // After an interruption, what else might have noticed was not tried.
        if !seen.has_green_baseline
            || run.mutation.interrupted
            || self.mutant_names().next().is_none()
        {
            return;
        }
        let mut guarantees = self.guarantees(seen);
        let is_whole = self.passing(seen).count() == self.cases.len();
        for candidate in &self.candidates {
            let mutant = &candidate.mistake.mutant;
            let harmless: Option<Vec<&str>> =
                self.roles.redis.iter().map(candidate.mistake.harmless).collect();
            let why_harmless = harmless.and_then(|reasons| reasons.first().copied());
            let fate = match fate(
                mutant.name,
                self.early_fate(candidate, seen),
                &guarantees,
                why_harmless,
            ) {
                MistakeFate::Survived if !is_whole => MistakeFate::Undecided {
                    reason: "no scenario that this target can run notices it".into(),
                },
                fate => fate,
            };
            for guarantee in &mut guarantees {
                let is_touched = self.touches(candidate.mistake, &fate, guarantee);
                let misses_lost_data = is_touched && self.has_unproven_data_check(guarantee);
                guarantee.is_touched |= is_touched || run.mistakes.scope == Scope::Selected;
                guarantee.misses_lost_data |= misses_lost_data;
            }
            run.mistakes.results.push(MistakeResult {
                system: system.clone(),
                mutant: mutant.name,
                change: mutant.what,
                fate,
            });
        }
        for targeted in &self.targeted {
            let mutant = targeted.mutant;
            let refusal = self
                .refuses(targeted)
                .then(|| MistakeFate::Undecided { reason: MAY_EXPOSE.into() });
            // The check refuses the new value, so a scenario that passes has not seen it.
            let fate = fate(
                mutant.name,
                refusal,
                &guarantees,
                Some("the new value is overridden, or the step does not depend on it"),
            );
            run.mistakes.results.push(MistakeResult {
                system: system.clone(),
                mutant: mutant.name,
                change: mutant.what,
                fate,
            });
        }
        run.mistakes.guarantees.extend(guarantees);
    }
}

impl Challenge {
    /// If others use the target, no mistake may open Redis to them.
    pub(crate) fn new(
        set: Arc<ManifestSet>,
        cases: Vec<Case>,
        mistakes: &[&'static Mistake],
        targeted: Vec<Targeted>,
        is_target_in_use: bool,
    ) -> Self {
        let mut challenge = Self {
            roles: Roles::of(&set),
            set,
            cases,
            candidates: Vec::new(),
            targeted,
            is_target_in_use,
            starts: Vec::new(),
        };
        let mut unchanged = BTreeMap::new();
        for &mistake in mistakes {
            let changed = make(mistake, &challenge.set, is_target_in_use);
            let comparisons = changed
                .as_ref()
                .map(|changed| challenge.add_starts(mistake, changed, &mut unchanged))
                .unwrap_or_default();
            challenge.candidates.push(Candidate { mistake, changed, comparisons });
        }
        challenge
    }

    pub(crate) fn subject(&self) -> &Subject {
        &self.cases[0].subject
    }

    pub(crate) fn mutant_names(&self) -> impl Iterator<Item = &'static str> {
        let general = self.candidates.iter().map(|candidate| candidate.mistake.mutant.name);
        general.chain(self.targeted.iter().map(|targeted| targeted.mutant.name))
    }

    fn refuses(&self, targeted: &Targeted) -> bool {
        self.is_target_in_use && targeted.is_deployed
    }

    fn cases_of(&self, feature: &str, id: &str) -> Vec<&Case> {
        self.cases.iter().filter(|case| case.feature == feature && case.guarantee == id).collect()
    }

    /// Whether the guarantee held under a mistake that it should notice. A check of recovery may
    /// leave the data to another guarantee.
    fn touches(&self, mistake: &Mistake, fate: &MistakeFate, guarantee: &Challenged) -> bool {
        let has_held = guarantee.mistakes.iter().any(|attempt| {
            attempt.mutant == mistake.mutant.name && attempt.reaction == Reaction::Holds
        });
        let mut cases = self.cases_of(&guarantee.feature, &guarantee.id).into_iter();
        match fate {
            _ if !mistake.loses_data || !has_held => false,
            MistakeFate::Survived => {
                cases.any(|case| targeted::checks_data(case) || targeted::checks_recovery(case))
            }
            MistakeFate::Killed { .. } => cases.any(targeted::checks_data),
            _ => false,
        }
    }

    fn has_unproven_data_check(&self, guarantee: &Challenged) -> bool {
        let mut violated = guarantee
            .mistakes
            .iter()
            .filter(|attempt| matches!(attempt.reaction, Reaction::Violated { .. }));
        violated.all(|attempt| Targeted::may_be_called(attempt.mutant))
            && self
                .cases_of(&guarantee.feature, &guarantee.id)
                .into_iter()
                .any(targeted::checks_data)
    }

    /// `unchanged` has the starts without a mistake, by their Redis and settings. Mistakes share
    /// them.
    fn add_starts(
        &mut self,
        mistake: &'static Mistake,
        changed: &ManifestSet,
        unchanged: &mut BTreeMap<(usize, Settings), usize>,
    ) -> Vec<Comparison> {
        let name = mistake.mutant.name;
        let mut comparisons = Vec::new();
        for index in one_of_each_group(&self.roles) {
            let Some(new_index) = changed.counterpart(&self.set, index) else { continue };
            let settings = (mistake.settings)(&self.roles, &self.roles.redis[index]);
            let question = if settings.is_empty() {
                "unchanged: Redis starts".into()
            } else {
                format!("unchanged: has Redis {name} already?")
            };
            let before = *unchanged
                .entry((index, settings))
                .or_insert_with(|| self.add_start(self.start(&question, index, settings)));
            let start = self.start(&format!("{name}: Redis starts with it"), new_index, settings);
            let after = self.add_start(Case { mutant: Some(&mistake.mutant), ..start });
            comparisons.push(Comparison { before, after, has_settings: !settings.is_empty() });
        }
        comparisons
    }

    /// Returns its index.
    fn add_start(&mut self, start: Case) -> usize {
        self.starts.push(start);
        self.starts.len() - 1
    }

    /// A scenario that starts this Redis and asks it for these settings.
    fn start(&self, name: &str, redis: usize, settings: Settings) -> Case {
        let step = |keyword: &str, ty, text| {
            Step::builder().keyword(keyword.into()).ty(ty).value(text).build()
        };
        let mut steps = vec![step("Given", StepType::Given, "Redis runs".to_owned())];
        for (name, value) in settings {
            steps.push(step(
                "Then",
                StepType::Then,
                format!("the setting \"{name}\" of each master is \"{value}\""),
            ));
        }
        let like = &self.cases[0];
        let scenario = Arc::new(Scenario {
            name: name.into(),
            place: like.scenario.place.clone(),
            steps: steps.into(),
            tags: Vec::new(),
        });
        Case {
            guarantee: "start".into(),
            promise: name.into(),
            scenario,
            redis: Some(redis),
            ..like.clone()
        }
    }

    /// The fate of a mistake unless a guarantee turns red, if the first round decides it.
    fn early_fate(&self, candidate: &Candidate, seen: &Seen) -> Option<MistakeFate> {
        let starts: Vec<Start> = self
            .starts
            .iter()
            .zip(&seen.first_round)
            .map(|(case, result)| Start::of(case, result))
            .collect();
        candidate
            .changed
            .as_ref()
            .err()
            .cloned()
            .or_else(|| fate_of_start(&candidate.comparisons, &starts))
    }

    /// The cases that pass on the unchanged manifests.
    fn passing(&self, seen: &Seen) -> impl Iterator<Item = &Case> {
        self.cases
            .iter()
            .zip(&seen.baseline)
            .filter(|(_, result)| result.outcome == Outcome::Passed)
            .map(|(case, _)| case)
    }

    /// The second round.
    fn pairs(&self, seen: &Seen) -> Vec<Pair<'_>> {
        let mut pairs = Vec::new();
        for candidate in &self.candidates {
            let fate = self.early_fate(candidate, seen);
            for original in self.passing(seen).filter(|case| can_notice(case, fate.as_ref())) {
                pairs.extend(self.under(candidate, original).map(|changed| Pair {
                    mistake: candidate.mistake.mutant.name,
                    original,
                    changed,
                }));
            }
        }
        for targeted in self.targeted.iter().filter(|targeted| !self.refuses(targeted)) {
            if self.passing(seen).any(|case| is_same(case, &targeted.original)) {
                pairs.push(Pair {
                    mistake: targeted.mutant.name,
                    original: &targeted.original,
                    changed: targeted.changed.clone(),
                });
            }
        }
        pairs
    }

    /// Each guarantee with its reactions.
    fn guarantees(&self, seen: &Seen) -> Vec<Challenged> {
        let pairs = self.pairs(seen);
        let mut guarantees: Vec<Challenged> = Vec::new();
        for case in &self.cases {
            if !guarantees
                .iter()
                .any(|known| known.feature == case.feature && known.id == case.guarantee)
            {
                guarantees.push(Challenged {
                    system: case.subject.system.name.clone(),
                    feature: case.feature.clone(),
                    id: case.guarantee.clone(),
                    promise: case.promise.clone(),
                    mistakes: self.attempts(case, &pairs, seen),
                    is_touched: self
                        .cases_of(&case.feature, &case.guarantee)
                        .into_iter()
                        .all(targeted::checks_nothing),
                    misses_lost_data: false,
                });
            }
        }
        guarantees
    }

    /// How the guarantee of this case ends under each mistake that was tried on it.
    fn attempts(&self, case: &Case, pairs: &[Pair<'_>], seen: &Seen) -> Vec<Attempt> {
        let is_its_own =
            |other: &&Case| other.feature == case.feature && other.guarantee == case.guarantee;
        let is_whole = self.passing(seen).filter(is_its_own).count()
            == self.cases.iter().filter(is_its_own).count();
        let mut attempts = Vec::new();
        for mutant in self.mutant_names() {
            let own = pairs
                .iter()
                .zip(&seen.second_round)
                .filter(|(pair, _)| pair.mistake == mutant && is_its_own(&pair.original));
            let reaction = match own
                .map(|(pair, result)| reaction(&pair.changed, &pair.original.scenario.name, result))
                .min()
            {
                None => continue,
                Some(Reaction::Holds) if !is_whole => Reaction::NotTested {
                    reason: "this target cannot run all of its scenarios".into(),
                },
                Some(reaction) => reaction,
            };
            attempts.push(Attempt { mutant, reaction });
        }
        attempts
    }

    /// The case under the mistake; `None` if the mistake takes its Redis away.
    fn under(&self, candidate: &Candidate, case: &Case) -> Option<Case> {
        let changed = candidate.changed.as_ref().ok()?;
        let mutant = &candidate.mistake.mutant;
        let redis = match case.redis {
            Some(index) => Some(changed.counterpart(&self.set, index)?),
            None => None,
        };
        let scenario = Scenario {
            name: format!("{}: {}", mutant.name, case.scenario.name),
            ..case.scenario.as_ref().clone()
        };
        Some(Case { mutant: Some(mutant), redis, scenario: Arc::new(scenario), ..case.clone() })
    }
}

/// The manifests with the mistake, or why it is not made.
fn make(
    mistake: &Mistake,
    set: &ManifestSet,
    is_target_in_use: bool,
) -> Result<ManifestSet, MistakeFate> {
    let changed = mistake
        .made_in(set)
        .ok_or_else(|| MistakeFate::NotApplicable { reason: mistake.absent.into() })?;
    if mistake.exposes_redis && is_target_in_use {
        return Err(MistakeFate::Undecided { reason: EXPOSES.into() });
    }
    Ok(changed)
}

fn can_notice(case: &Case, early_fate: Option<&MistakeFate>) -> bool {
    match early_fate {
        None => true,
        // A check of the files needs no running Redis.
        Some(MistakeFate::Stillborn { .. }) => Depth::of(case) == Depth::Reads,
        Some(_) => false,
    }
}

/// The index of one Redis of each deployment, the master if the manifests name it.
fn one_of_each_group(roles: &Roles) -> Vec<usize> {
    let mut all: Vec<usize> = (0..roles.redis.len())
        .filter(|index| roles.redis[*index].server.replicas != Some(0))
        .collect();
    all.sort_by_key(|index| roles.redis[*index].replicates);
    let (mut chosen, mut covered) = (Vec::new(), Vec::new());
    for index in all {
        if !covered.contains(&&roles.redis[index].server.id) {
            covered.extend(
                peers(roles, &roles.redis[index]).into_iter().map(|(server, _)| &server.id),
            );
            chosen.push(index);
        }
    }
    chosen
}

impl Start {
    fn of(case: &Case, result: &ScenarioResult) -> Self {
        match reaction(case, &case.scenario.name, result) {
            Reaction::Holds => Self::WithTheSettings,
            Reaction::Violated { .. } => Self::WithOtherSettings,
            Reaction::Blocked { reason } => Self::Fails(reason),
            Reaction::Broken { .. } | Reaction::NotTested { .. } => Self::Unknown,
        }
    }
}

/// The fate that the starts decide. If they show nothing, the scenarios run.
fn fate_of_start(comparisons: &[Comparison], seen: &[Start]) -> Option<MistakeFate> {
    let new_failure =
        |comparison: &Comparison| match (&seen[comparison.before], &seen[comparison.after]) {
            (Start::WithTheSettings | Start::WithOtherSettings, Start::Fails(reason)) => {
                Some(reason)
            }
            _ => None,
        };
    let failures: Option<Vec<&String>> = comparisons.iter().map(new_failure).collect();
    if let Some([reason, ..]) = failures.as_deref() {
        return Some(MistakeFate::Stillborn {
            reason: format!("it keeps Redis from starting ({reason})"),
        });
    }
    let why_unchanged =
        |comparison: &Comparison| match (&seen[comparison.before], &seen[comparison.after]) {
            (Start::WithTheSettings, _) => Some("the running Redis has these settings already"),
            (_, Start::WithOtherSettings) => {
                Some("the start of Redis ignores or overrides the options")
            }
            _ => None,
        };
    let reasons: Option<Vec<&str>> = comparisons
        .iter()
        .filter(|comparison| comparison.has_settings)
        .map(why_unchanged)
        .collect();
    Some(MistakeFate::NoEffect { reason: (*reasons?.first()?).to_owned() })
}

/// `scenario` is the name that the feature has for the case.
fn reaction(case: &Case, scenario: &str, result: &ScenarioResult) -> Reaction {
    let (step, message) = step_and_message(&result.outcome);
    let reason = result
        .cause
        .as_ref()
        .map_or(message, |cause| &cause.text)
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned();
    let is_precondition =
        ended_in_precondition(case, result) || last_step(case, result).is_some_and(is_base);
    match &result.outcome {
        Outcome::Passed => Reaction::Holds,
        Outcome::Failed { .. } if is_precondition || result.is_blocked() => {
            Reaction::Blocked { reason }
        }
        Outcome::Failed { .. } => Reaction::Violated {
            scenario: scenario.into(),
            step: step.into(),
            message: message.into(),
        },
        Outcome::Broken { .. } if message != NOTHING_TO_CHANGE => Reaction::Broken { reason },
        Outcome::Broken { .. } | Outcome::Skipped { .. } | Outcome::Unsupported { .. } => {
            Reaction::NotTested { reason }
        }
    }
}

fn fate(
    mutant: &str,
    early_fate: Option<MistakeFate>,
    guarantees: &[Challenged],
    why_harmless: Option<&str>,
) -> MistakeFate {
    let mut reactions: Vec<(&Reaction, &str)> = Vec::new();
    for guarantee in guarantees {
        let own = guarantee.mistakes.iter().filter(|attempt| attempt.mutant == mutant);
        reactions.extend(own.map(|attempt| (&attempt.reaction, guarantee.id.as_str())));
    }
    let ids = |wanted: fn(&Reaction) -> bool| -> Vec<String> {
        reactions
            .iter()
            .filter(|(reaction, _)| wanted(reaction))
            .map(|(_, id)| (*id).to_owned())
            .collect()
    };
    match (reactions.iter().min(), early_fate) {
        (Some((Reaction::Violated { .. }, _)), _) => MistakeFate::Killed {
            guarantees: ids(|reaction| matches!(reaction, Reaction::Violated { .. })),
        },
        (_, Some(fate)) => fate,
        (Some((Reaction::Broken { reason }, id)), _) => {
            MistakeFate::Broken { reason: format!("{id}: {reason}") }
        }
        (Some((Reaction::Blocked { reason }, _)), _) => {
            let blocked = ids(|reaction| matches!(reaction, Reaction::Blocked { .. })).join(", ");
            MistakeFate::Stillborn { reason: format!("it only blocks {blocked} ({reason})") }
        }
        (Some((Reaction::Holds, _)), _) => match why_harmless {
            Some(reason) => MistakeFate::NoEffect { reason: reason.to_owned() },
            None => MistakeFate::Survived,
        },
        (Some((Reaction::NotTested { reason }, id)), _) => {
            MistakeFate::Undecided { reason: format!("{id}: {reason}") }
        }
        (None, _) => MistakeFate::Undecided { reason: "no scenario can run".into() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::mutants::mistakes::MISTAKES,
        report::Purpose,
        scenario::run::{Executor, Experiments},
        verdicts::mistakes::Proof,
    };
    use rstest::rstest;
    use std::cell::RefCell;

    const REDIS: &str = "{apiVersion: v1, kind: Pod, metadata: {name: kv, labels: {app: kv}}, \
                         spec: {containers: [{name: kv, image: 'redis:7'}]}}";

    fn case(id: &str, first: &str) -> Case {
        let step = |ty, text: &str| {
            Step::builder().keyword(String::new()).ty(ty).value(text.into()).build()
        };
        let sample = Case::sample("a", &[]);
        let steps = vec![step(StepType::Given, first), step(StepType::Then, "it holds")];
        Case {
            guarantee: id.into(),
            scenario: Arc::new(Scenario {
                steps: steps.into(),
                ..sample.scenario.as_ref().clone()
            }),
            ..sample
        }
    }

    /// The baseline passes, and the function gives each other result.
    struct Scripted<F>(F);

    impl<F: Fn(&Case) -> ScenarioResult> Executor for Scripted<F> {
        fn execute(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult> {
            match purpose {
                Purpose::Baseline => cases
                    .iter()
                    .map(|case| ScenarioResult::sample(&case.guarantee, Outcome::Passed))
                    .collect(),
                _ => cases.iter().map(&self.0).collect(),
            }
        }

        fn is_interrupted(&self) -> bool {
            false
        }
    }

    /// `failures` has the number of the step at which these fail: `before` and `after` for the
    /// starts, `RUN-1` and `READ-1`.
    fn challenge(
        name: &str,
        failures: &[(&str, usize)],
        is_target_in_use: bool,
    ) -> (Vec<Proof>, MistakeFate, Vec<String>) {
        let set = ManifestSet::parse(REDIS, "a.yaml").expect("manifests");
        let cases = [case("RUN-1", "Redis runs"), case("READ-1", "the manifests")];
        let mistakes: Vec<&Mistake> =
            MISTAKES.iter().filter(|mistake| mistake.mutant.name == name).collect();
        let ran = RefCell::new(Vec::new());
        let result = |case: &Case| {
            let who = match (case.guarantee.as_str(), case.mutant) {
                ("start", None) => "before",
                ("start", Some(_)) => "after",
                (id, _) => id,
            };
            ran.borrow_mut().push(who.to_owned());
            let Some((_, step)) = failures.iter().find(|(name, _)| *name == who) else {
                return ScenarioResult::sample(who, Outcome::Passed);
            };
            let mut result = ScenarioResult::sample(
                who,
                Outcome::Failed { step: String::new(), message: "no".into() },
            );
            result.last_step = Some(step - 1);
            result
        };
        let challenge =
            Challenge::new(Arc::new(set), cases.to_vec(), &mistakes, Vec::new(), is_target_in_use);
        let executor = Scripted(result);
        let mut experiments = Experiments::new([&challenge as &dyn Experiment], &executor);
        let mut run = MutationRun::default();
        run.mistakes.scope = Scope::Selected;
        run.mutation.baseline.scenarios = experiments.run_baseline(true);
        experiments.run_changes(&mut run);
        (
            run.mistakes.guarantees.iter().map(Challenged::proof).collect(),
            run.mistakes.results.remove(0).fate,
            ran.take(),
        )
    }

    #[rstest]
    #[case::noticed("persistence-off", &[("before", 2), ("RUN-1", 2)], [Proof::TurnsRed, Proof::NeverRed], "killed", "RUN-1")]
    #[case::unnoticed("persistence-off", &[("before", 2)], [Proof::NeverRed; 2], "survived", "")]
    #[case::blocks("open-port", &[("RUN-1", 1)], [Proof::NotTested, Proof::NeverRed], "stillborn", "only blocks RUN-1")]
    #[case::fatal("open-port", &[("after", 1), ("RUN-1", 2)], [Proof::NotTested, Proof::NeverRed], "stillborn", "from starting")]
    #[case::fatal_and_read("open-port", &[("after", 1), ("READ-1", 2)], [Proof::NotTested, Proof::TurnsRed], "killed", "READ-1")]
    #[case::never_starts_plainly("open-port", &[("before", 1), ("after", 1), ("RUN-1", 2)], [Proof::TurnsRed, Proof::NeverRed], "killed", "")]
    #[case::overridden("persistence-off", &[("before", 2), ("after", 2)], [Proof::NotTested; 2], "no-effect", "overrides")]
    #[case::made_already("persistence-off", &[], [Proof::NotTested; 2], "no-effect", "already")]
    #[case::harmless("other-eviction-policy", &[("before", 2)], [Proof::NeverRed; 2], "no-effect", "without maxmemory")]
    #[case::harmless_and_noticed("other-eviction-policy", &[("before", 2), ("RUN-1", 2)], [Proof::TurnsRed, Proof::NeverRed], "killed", "")]
    #[case::absent("wrong-quorum", &[], [Proof::NotTested; 2], "not-applicable", "Sentinel")]
    fn only_a_violation_of_the_guarantee_itself_counts(
        #[case] mistake: &str,
        #[case] failures: &[(&str, usize)],
        #[case] expected: [Proof; 2],
        #[case] kind: &str,
        #[case] words: &str,
    ) {
        let (proofs, fate, _) = challenge(mistake, failures, false);
        let fate = serde_json::json!(fate);
        assert!(
            proofs == expected && fate["fate"] == kind && fate.to_string().contains(words),
            "{proofs:?} {fate}"
        );
    }

    #[test]
    fn no_port_is_opened_on_a_cluster_that_others_use() {
        let (_, fate, ran) = challenge("open-port", &[], true);
        assert!(
            matches!(fate, MistakeFate::Undecided { .. }) && ran.is_empty(),
            "{fate:?} {ran:?}"
        );
    }
}
