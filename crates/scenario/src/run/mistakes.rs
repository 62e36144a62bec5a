//! The experiment that tests whether a system's scenarios notice general mistakes.
//!
//! The first round checks whether Redis starts with each mistake, and whether the mistake takes
//! effect. The second round runs every scenario under each mistake that is still undecided, and the
//! targeted mutants, which each change the value that one check looks at.
//!
//! The baseline is green if it passes. A reaction is how one guarantee behaved under one mistake.
//! The fate of a mistake sums up all reactions: it is killed if a guarantee is violated, it
//! survives if all hold, and it is stillborn if it only keeps Redis from starting or guarantees
//! from being tested.

use super::{
    blocking::{ended_in_precondition, ended_on_unchanged_manifests},
    experiment::{Experiment, ExperimentResults, is_same_scenario},
    interrupted::keep_only_proven,
    side_checks::ScenarioDepth,
    targeted::{self, TargetedMutant},
};
use crate::case::{Case, Subject};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_manifest::{ManifestSet, Roles};
use redis_conformance_plan::{
    mutants::{Mutant, change::RedisSettings, mistakes::GeneralMistake},
    spec::Scenario,
};
use redis_conformance_survival::run::peers;
use redis_conformance_verdicts::{
    Outcome, ScenarioResult,
    mistakes::{
        ChallengedGuarantee, MistakeAttempt, MistakeFate, MistakeResult, MutationRun,
        MutationScope, Reaction,
    },
    progress::START_CHECK,
    step_and_message,
};
use std::{collections::BTreeMap, sync::Arc};

/// The reason why a general mistake is not made on a cluster that others use.
const EXPOSES_REDIS: &str = "it would expose Redis on an existing cluster; use another target";
/// The reason why a targeted mutant is not deployed on a cluster that others use.
const MAY_EXPOSE_REDIS: &str =
    "a changed setting may expose Redis on an existing cluster; use another target";

/// The scenarios of one system, and the mistakes that they should notice.
pub struct MistakeExperiment {
    manifests: Arc<ManifestSet>,
    roles: Roles,
    /// The selected cases; at least one.
    cases: Vec<Case>,
    mistakes: Vec<PreparedMistake>,
    targeted: Vec<TargetedMutant>,
    /// Whether the target is a cluster that others use.
    is_target_in_use: bool,
    /// The cases of the first round, which start each Redis with and without each mistake. The run
    /// thus waits only once for a Redis that cannot start, and not in every scenario.
    start_cases: Vec<Case>,
}

/// A general mistake, applied to the system's manifests.
struct PreparedMistake {
    mistake: &'static GeneralMistake,
    /// The manifests with the mistake, or its fate if it is not made.
    manifests_or_fate: Result<ManifestSet, MistakeFate>,
    comparisons: Vec<StartComparison>,
}

/// A case of the second round: a scenario under a mistake.
struct MutatedCase<'c> {
    mutant_name: &'static str,
    original: &'c Case,
    under_mistake: Case,
}

/// The result of a case of the first round. Each such case looks for the settings of a mistake,
/// even on the unchanged manifests, because those may have the settings already.
#[derive(Clone, Debug, PartialEq, Eq)]
enum StartOutcome {
    /// Redis does not start, for this reason.
    Fails(String),
    /// Redis runs, and its settings have the values that the mistake sets.
    RunsWithMistakeSettings,
    /// Redis runs, but some setting differs from the value that the mistake sets.
    RunsWithOtherSettings,
    /// The test itself failed, or did not run.
    Unknown,
}

/// Two starts of one Redis: without the mistake and with it. Each is given by its index among the
/// cases of the first round.
struct StartComparison {
    without_mistake: usize,
    with_mistake: usize,
    /// Whether the mistake sets any Redis settings.
    has_settings: bool,
}

impl Experiment for MistakeExperiment {
    fn baseline(&self) -> &[Case] {
        &self.cases
    }

    /// A general mistake names no step that must fail. Without a baseline, a guarantee that fails
    /// anyway would seem to notice every mistake.
    fn needs_baseline(&self) -> bool {
        true
    }

    fn first_round(&self, results: &ExperimentResults) -> Vec<Case> {
        if results.has_green_baseline { self.start_cases.clone() } else { Vec::new() }
    }

    fn second_round(&self, results: &ExperimentResults) -> Vec<Case> {
        if !results.has_green_baseline {
            return Vec::new();
        }
        self.mutated_cases(results).into_iter().map(|mutated| mutated.under_mistake).collect()
    }

    fn conclude(&self, results: &ExperimentResults, run: &mut MutationRun) {
        run.mistakes.systems.push(self.subject().system.name.clone());

        // Record no fates if the results prove nothing.
        let has_mutants = self.mutant_names().next().is_some();
        let ended_early = run.mutation.interrupted && results.second_round.is_empty();
        if !results.has_green_baseline || ended_early || !has_mutants {
            return;
        }

        // The user has named both the guarantees and the mistakes to try on them.
        let user_chose_both = run.mistakes.scope == MutationScope::SomeOfBoth;
        let mut guarantees = self.guarantees_with_reactions(results);
        let mut fates = Vec::new();
        for prepared in &self.mistakes {
            let fate = self.fate_of_general(prepared, results, &guarantees);
            for guarantee in &mut guarantees {
                let has_missed_mistake =
                    self.should_have_noticed(guarantee, prepared.mistake, &fate);
                // A guarantee that never fails is blamed only if it is "touched", which means that
                // some mistake concerns it. A guarantee about TLS need not notice lost data.
                if has_missed_mistake || user_chose_both {
                    guarantee.is_touched = true;
                }
                if has_missed_mistake && self.has_unproven_data_check(guarantee) {
                    guarantee.misses_lost_data = true;
                }
            }
            fates.push(self.mistake_result(&prepared.mistake.mutant, fate));
        }

        for targeted in &self.targeted {
            let fate = self.fate_of_targeted(targeted, &guarantees);
            fates.push(self.mistake_result(targeted.mutant, fate));
        }

        if run.mutation.interrupted {
            keep_only_proven(&self.unfinished_mutants(results), &mut fates, &mut guarantees);
        }
        run.mistakes.results.extend(fates);
        run.mistakes.guarantees.extend(guarantees);
    }
}

impl MistakeExperiment {
    /// Applies each mistake to the manifests, and plans the first round. If others use the target,
    /// mistakes that would open Redis to them are not made.
    pub fn new(
        set: Arc<ManifestSet>,
        cases: Vec<Case>,
        mistakes: &[&'static GeneralMistake],
        targeted: Vec<TargetedMutant>,
        is_target_in_use: bool,
    ) -> Self {
        let mut experiment = Self {
            roles: Roles::of(&set),
            manifests: set,
            cases,
            mistakes: Vec::new(),
            targeted,
            is_target_in_use,
            start_cases: Vec::new(),
        };

        let mut unchanged_starts = BTreeMap::new();
        for &mistake in mistakes {
            let changed = apply_mistake(mistake, &experiment.manifests, is_target_in_use);
            let comparisons = match &changed {
                Ok(changed) => {
                    experiment.plan_start_comparisons(mistake, changed, &mut unchanged_starts)
                }
                Err(_) => Vec::new(),
            };
            experiment.mistakes.push(PreparedMistake {
                mistake,
                manifests_or_fate: changed,
                comparisons,
            });
        }
        experiment
    }

    pub fn subject(&self) -> &Subject {
        &self.cases[0].subject
    }

    /// Returns the names of the general mistakes, then those of the targeted mutants.
    pub fn mutant_names(&self) -> impl Iterator<Item = &'static str> {
        let general = self.mistakes.iter().map(|prepared| prepared.mistake.mutant.name);
        general.chain(self.targeted.iter().map(|targeted| targeted.mutant.name))
    }

    /// Adds the first round's cases for one mistake.
    ///
    /// Mistakes share their starts on the unchanged manifests. `unchanged_starts` holds the index
    /// of each such start, by its Redis and the settings that it checks.
    fn plan_start_comparisons(
        &mut self,
        mistake: &'static GeneralMistake,
        changed: &ManifestSet,
        unchanged_starts: &mut BTreeMap<(usize, RedisSettings), usize>,
    ) -> Vec<StartComparison> {
        let name = mistake.mutant.name;
        let mut comparisons = Vec::new();
        for redis_index in one_redis_per_deployment(&self.roles) {
            // The same Redis may have another index in the changed manifests, or be gone.
            let Some(changed_redis_index) = changed.counterpart(&self.manifests, redis_index)
            else {
                continue;
            };
            let settings = (mistake.settings)(&self.roles, &self.roles.redis[redis_index]);
            let has_settings = !settings.is_empty();

            let title = if has_settings {
                format!("unchanged: has Redis {name} already?")
            } else {
                "unchanged: Redis starts".into()
            };
            let without_mistake =
                *unchanged_starts.entry((redis_index, settings)).or_insert_with(|| {
                    self.add_start(self.build_start_case(&title, redis_index, settings))
                });

            let title = format!("{name}: Redis starts with it");
            let start = self.build_start_case(&title, changed_redis_index, settings);
            let with_mistake = self.add_start(Case { mutant: Some(&mistake.mutant), ..start });

            comparisons.push(StartComparison { without_mistake, with_mistake, has_settings });
        }
        comparisons
    }

    /// Adds a case to the first round, and returns its index.
    fn add_start(&mut self, start: Case) -> usize {
        self.start_cases.push(start);
        self.start_cases.len() - 1
    }

    /// Returns a case that starts this Redis and checks that it has these settings.
    fn build_start_case(&self, title: &str, redis_index: usize, settings: RedisSettings) -> Case {
        let mut steps = vec![build_step("Given", StepType::Given, "Redis runs".to_owned())];
        for (name, value) in settings {
            let text = format!("the setting \"{name}\" of each master is \"{value}\"");
            steps.push(build_step("Then", StepType::Then, text));
        }

        // Any case will do as a template, because all belong to the same system.
        let template = &self.cases[0];
        let scenario = Arc::new(Scenario {
            name: title.into(),
            place: template.scenario.place.clone(),
            steps: steps.into(),
            tags: Vec::new(),
        });
        Case {
            guarantee: START_CHECK.into(),
            promise: title.into(),
            scenario,
            redis: Some(redis_index),
            ..template.clone()
        }
    }

    /// Returns the fate of a mistake if it is known after the first round. A guarantee that is
    /// violated in the second round overrides it.
    fn early_fate(
        &self,
        prepared: &PreparedMistake,
        results: &ExperimentResults,
    ) -> Option<MistakeFate> {
        if let Err(fate) = &prepared.manifests_or_fate {
            return Some(fate.clone());
        }

        let starts: Vec<StartOutcome> = self
            .start_cases
            .iter()
            .zip(&results.first_round)
            .map(|(case, result)| StartOutcome::from_result(case, result))
            .collect();
        fate_from_starts(&prepared.comparisons, &starts)
    }

    /// Returns the cases that pass on the unchanged manifests.
    fn passing_cases(&self, results: &ExperimentResults) -> impl Iterator<Item = &Case> {
        self.cases
            .iter()
            .zip(&results.baseline)
            .filter(|(_, result)| result.outcome == Outcome::Passed)
            .map(|(case, _)| case)
    }

    /// Returns the cases of the second round.
    fn mutated_cases(&self, results: &ExperimentResults) -> Vec<MutatedCase<'_>> {
        let mut mutated = Vec::new();
        for prepared in &self.mistakes {
            let mutant_name = prepared.mistake.mutant.name;
            let early_fate = self.early_fate(prepared, results);
            for original in self.passing_cases(results) {
                if can_notice(original, early_fate.as_ref())
                    && let Some(changed) = self.case_under_mistake(prepared, original)
                {
                    mutated.push(MutatedCase { mutant_name, original, under_mistake: changed });
                }
            }
        }

        for targeted in self.targeted.iter().filter(|targeted| !self.may_expose_redis(targeted)) {
            if self.passing_cases(results).any(|case| is_same_scenario(case, &targeted.original)) {
                mutated.push(MutatedCase {
                    mutant_name: targeted.mutant.name,
                    original: &targeted.original,
                    under_mistake: targeted.changed.clone(),
                });
            }
        }
        mutated
    }

    /// Returns the mutants of which an interruption may have skipped a scenario.
    fn unfinished_mutants(&self, results: &ExperimentResults) -> Vec<&'static str> {
        let ran = self.mutated_cases(results).into_iter().zip(&results.second_round);
        ran.filter(|(_, result)| matches!(result.outcome, Outcome::Skipped { .. }))
            .map(|(case, _)| case.mutant_name)
            .collect()
    }

    /// Returns the case under the mistake, or `None` if the mistake is not made or removes the
    /// case's Redis.
    fn case_under_mistake(&self, prepared: &PreparedMistake, case: &Case) -> Option<Case> {
        let changed = prepared.manifests_or_fate.as_ref().ok()?;
        let redis = match case.redis {
            Some(index) => Some(changed.counterpart(&self.manifests, index)?),
            None => None,
        };

        let mutant = &prepared.mistake.mutant;
        let scenario = Scenario {
            name: format!("{}: {}", mutant.name, case.scenario.name),
            ..case.scenario.as_ref().clone()
        };
        Some(Case { mutant: Some(mutant), redis, scenario: Arc::new(scenario), ..case.clone() })
    }

    /// Whether the mutant must not run, because it would be deployed on a cluster that others use.
    fn may_expose_redis(&self, targeted: &TargetedMutant) -> bool {
        self.is_target_in_use && targeted.is_deployed
    }

    fn cases_of_guarantee(&self, feature: &str, id: &str) -> Vec<&Case> {
        self.cases.iter().filter(|case| belongs_to(case, feature, id)).collect()
    }

    /// Returns each guarantee once, with its reactions to the mistakes.
    fn guarantees_with_reactions(&self, results: &ExperimentResults) -> Vec<ChallengedGuarantee> {
        let mutated = self.mutated_cases(results);
        let mut guarantees: Vec<ChallengedGuarantee> = Vec::new();
        for case in &self.cases {
            if guarantees.iter().any(|listed| belongs_to(case, &listed.feature, &listed.id)) {
                continue;
            }

            let cases = self.cases_of_guarantee(&case.feature, &case.guarantee);
            guarantees.push(ChallengedGuarantee {
                system: case.subject.system.name.clone(),
                feature: case.feature.clone(),
                id: case.guarantee.clone(),
                promise: case.promise.clone(),
                mistakes: self.reactions(&case.feature, &case.guarantee, &mutated, results),
                // A guarantee that checks nothing is to blame whatever the mistakes are. For the
                // others, `conclude` sets these two flags.
                is_touched: cases.into_iter().all(targeted::checks_nothing),
                misses_lost_data: false,
            });
        }
        guarantees
    }

    /// Returns the reaction of one guarantee to each mistake that was tried on it.
    fn reactions(
        &self,
        feature: &str,
        id: &str,
        mutated: &[MutatedCase<'_>],
        results: &ExperimentResults,
    ) -> Vec<MistakeAttempt> {
        let passing_count =
            self.passing_cases(results).filter(|case| belongs_to(case, feature, id)).count();
        let all_pass_unchanged = passing_count == self.cases_of_guarantee(feature, id).len();

        let mut attempts = Vec::new();
        for mutant in self.mutant_names() {
            let mut reactions = Vec::new();
            for (case, result) in mutated.iter().zip(&results.second_round) {
                if case.mutant_name == mutant && belongs_to(case.original, feature, id) {
                    reactions.push(classify_reaction(
                        &case.under_mistake,
                        &case.original.scenario.name,
                        result,
                    ));
                }
            }

            // `Reaction` sorts from `Violated` to `NotTested`, so the minimum matters most.
            let reaction = match reactions.into_iter().min() {
                None => continue,
                // A scenario that this target could not run might have noticed the mistake.
                Some(Reaction::Holds) if !all_pass_unchanged => Reaction::NotTested {
                    reason: "this target cannot run all of its scenarios".into(),
                },
                Some(reaction) => reaction,
            };
            attempts.push(MistakeAttempt { mutant, reaction });
        }
        attempts
    }

    fn fate_of_general(
        &self,
        prepared: &PreparedMistake,
        results: &ExperimentResults,
        guarantees: &[ChallengedGuarantee],
    ) -> MistakeFate {
        // A mistake may be harmless: losing the data folder does not hurt a Redis that writes no
        // files. The list is `None` unless there is such a reason for every Redis.
        let harmless_reasons: Option<Vec<&str>> =
            self.roles.redis.iter().map(prepared.mistake.harmless_reason).collect();
        let why_harmless = harmless_reasons.and_then(|reasons| reasons.first().copied());

        let early_fate = self.early_fate(prepared, results);
        let all_pass_unchanged = self.passing_cases(results).count() == self.cases.len();
        match final_fate(prepared.mistake.mutant.name, early_fate, guarantees, why_harmless) {
            MistakeFate::Survived if !all_pass_unchanged => MistakeFate::Undecided {
                reason: "no scenario that this target can run notices it".into(),
            },
            fate => fate,
        }
    }

    fn fate_of_targeted(
        &self,
        targeted: &TargetedMutant,
        guarantees: &[ChallengedGuarantee],
    ) -> MistakeFate {
        let early_fate = if self.may_expose_redis(targeted) {
            Some(MistakeFate::Undecided { reason: MAY_EXPOSE_REDIS.into() })
        } else {
            None
        };

        // A targeted mutant never counts as survived. It sets a value that its check is certain to
        // reject, so a scenario that still passes has not seen that value.
        let why_harmless = "the new value is overridden, or the step does not depend on it";
        final_fate(targeted.mutant.name, early_fate, guarantees, Some(why_harmless))
    }

    fn mistake_result(&self, mutant: &Mutant, fate: MistakeFate) -> MistakeResult {
        let system = self.subject().system.name.clone();
        MistakeResult { system, mutant: mutant.name, change: mutant.what, fate }
    }

    /// Whether the guarantee held under a mistake that loses data, although it should have noticed.
    fn should_have_noticed(
        &self,
        guarantee: &ChallengedGuarantee,
        mistake: &GeneralMistake,
        fate: &MistakeFate,
    ) -> bool {
        let has_held = guarantee.mistakes.iter().any(|attempt| {
            attempt.mutant == mistake.mutant.name && attempt.reaction == Reaction::Holds
        });
        if !mistake.loses_data || !has_held {
            return false;
        }

        let mut cases = self.cases_of_guarantee(&guarantee.feature, &guarantee.id).into_iter();
        match fate {
            MistakeFate::Survived => {
                cases.any(|case| targeted::checks_data(case) || targeted::checks_recovery(case))
            }
            // Another guarantee noticed the mistake. That excuses a guarantee which only checks
            // that Redis recovers, but not one which checks the data itself.
            MistakeFate::Killed { .. } => cases.any(targeted::checks_data),
            _ => false,
        }
    }

    /// Whether the guarantee checks that writes are kept, but no general mistake has violated it.
    fn has_unproven_data_check(&self, guarantee: &ChallengedGuarantee) -> bool {
        let is_violated_by_general_mistake = guarantee
            .mistakes
            .iter()
            .filter(|attempt| matches!(attempt.reaction, Reaction::Violated { .. }))
            .any(is_general_mistake);
        if is_violated_by_general_mistake {
            return false;
        }

        let cases = self.cases_of_guarantee(&guarantee.feature, &guarantee.id);
        cases.into_iter().any(targeted::checks_data)
    }
}

/// Whether a general mistake was tried, and not a targeted mutant. Only the name tells them apart.
fn is_general_mistake(attempt: &MistakeAttempt) -> bool {
    !TargetedMutant::has_targeted_prefix(attempt.mutant)
}

/// Whether the case tests the guarantee with this id in this feature.
fn belongs_to(case: &Case, feature: &str, id: &str) -> bool {
    case.feature == feature && case.guarantee == id
}

fn build_step(keyword: &str, step_type: StepType, text: String) -> Step {
    Step::builder().keyword(keyword.into()).ty(step_type).value(text).build()
}

/// Returns the manifests with the mistake, or its fate if it cannot or must not be made.
fn apply_mistake(
    mistake: &GeneralMistake,
    set: &ManifestSet,
    is_target_in_use: bool,
) -> Result<ManifestSet, MistakeFate> {
    let changed = mistake.applied_to(set).ok_or_else(|| MistakeFate::NotApplicable {
        reason: mistake.not_applicable_reason.into(),
    })?;
    if mistake.exposes_redis && is_target_in_use {
        return Err(MistakeFate::Undecided { reason: EXPOSES_REDIS.into() });
    }
    Ok(changed)
}

/// Whether the case can still notice a mistake that has this fate after the first round.
fn can_notice(case: &Case, early_fate: Option<&MistakeFate>) -> bool {
    match early_fate {
        None => true,
        // Redis does not start, but a scenario that only reads the files can still run.
        Some(MistakeFate::Stillborn { .. }) => {
            ScenarioDepth::from_case(case) == ScenarioDepth::Reads
        }
        Some(_) => false,
    }
}

/// Returns the index of one Redis of each deployment: the master, if the manifests name it.
fn one_redis_per_deployment(roles: &Roles) -> Vec<usize> {
    // A workload that is scaled to 0 pods starts no Redis.
    let mut masters_first: Vec<usize> = (0..roles.redis.len())
        .filter(|index| roles.redis[*index].server.replicas != Some(0))
        .collect();
    // `false` sorts first, so servers that never become replicas come first.
    masters_first.sort_by_key(|index| roles.redis[*index].replicates);

    let mut chosen = Vec::new();
    let mut covered_servers = Vec::new();
    for index in masters_first {
        let redis = &roles.redis[index];
        if !covered_servers.contains(&&redis.server.id) {
            covered_servers.extend(peers(roles, redis).into_iter().map(|(server, _)| &server.id));
            chosen.push(index);
        }
    }
    chosen
}

impl StartOutcome {
    fn from_result(case: &Case, result: &ScenarioResult) -> Self {
        match classify_reaction(case, &case.scenario.name, result) {
            Reaction::Holds => Self::RunsWithMistakeSettings,
            Reaction::Violated { .. } => Self::RunsWithOtherSettings,
            Reaction::Blocked { reason } => Self::Fails(reason),
            Reaction::Broken { .. } | Reaction::NotTested { .. } => Self::Unknown,
        }
    }
}

impl StartComparison {
    /// Returns the reason of the failure, if Redis starts without the mistake but not with it.
    fn new_failure<'s>(&self, starts: &'s [StartOutcome]) -> Option<&'s str> {
        match (&starts[self.without_mistake], &starts[self.with_mistake]) {
            (
                StartOutcome::RunsWithMistakeSettings | StartOutcome::RunsWithOtherSettings,
                StartOutcome::Fails(reason),
            ) => Some(reason.as_str()),
            _ => None,
        }
    }

    /// Returns the reason why the mistake does not change the running Redis, if it does not.
    fn why_no_effect(&self, starts: &[StartOutcome]) -> Option<&'static str> {
        match (&starts[self.without_mistake], &starts[self.with_mistake]) {
            (StartOutcome::RunsWithMistakeSettings, _) => {
                Some("the running Redis has these settings already")
            }
            (_, StartOutcome::RunsWithOtherSettings) => {
                Some("the start of Redis ignores or overrides the options")
            }
            _ => None,
        }
    }
}

/// Returns the fate of a mistake that stops every Redis, or that changes none. Otherwise returns
/// `None`, and the scenarios must decide.
fn fate_from_starts(
    comparisons: &[StartComparison],
    starts: &[StartOutcome],
) -> Option<MistakeFate> {
    // This is `Some` only if every Redis fails to start.
    let failures: Option<Vec<&str>> =
        comparisons.iter().map(|comparison| comparison.new_failure(starts)).collect();
    if let Some([reason, ..]) = failures.as_deref() {
        let reason = format!("it keeps Redis from starting ({reason})");
        return Some(MistakeFate::Stillborn { reason });
    }

    // Return `None` if the settings take effect in any Redis, or if the mistake has no settings.
    let reasons: Vec<&str> = comparisons
        .iter()
        .filter(|comparison| comparison.has_settings)
        .map(|comparison| comparison.why_no_effect(starts))
        .collect::<Option<_>>()?;
    let reason = *reasons.first()?;
    Some(MistakeFate::NoEffect { reason: reason.to_owned() })
}

/// Classifies the result of a case under a mistake. `scenario_name` is the name in the feature
/// file, without the name of the mistake.
fn classify_reaction(case: &Case, scenario_name: &str, result: &ScenarioResult) -> Reaction {
    let (step, message) = step_and_message(&result.outcome);
    let full_reason = result.cause.as_ref().map_or(message, |cause| &cause.text);
    let reason = full_reason.lines().next().unwrap_or_default().to_owned();
    let is_precondition =
        ended_in_precondition(case, result) || ended_on_unchanged_manifests(case, result);

    match &result.outcome {
        Outcome::Passed => Reaction::Holds,
        Outcome::Failed { .. } if is_precondition || result.is_blocked() => {
            Reaction::Blocked { reason }
        }
        Outcome::Failed { .. } => Reaction::Violated {
            scenario: scenario_name.into(),
            step: step.into(),
            message: message.into(),
        },
        // A mistake that found nothing to change also ends as `Broken`, but is merely untested.
        Outcome::Broken { .. } if !result.mutant_changed_nothing => Reaction::Broken { reason },
        Outcome::Broken { .. } | Outcome::Skipped { .. } | Outcome::Unsupported { .. } => {
            Reaction::NotTested { reason }
        }
    }
}

/// The reaction of one guarantee to a mistake. These sort by their reaction, violations first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GuaranteeReaction<'g> {
    reaction: &'g Reaction,
    id: &'g str,
}

/// Returns the fate of a mutant, given how the guarantees reacted to it. If they hold, a reason in
/// `why_harmless` means that the mutant had no effect, and not that it survived.
fn final_fate(
    mutant: &str,
    early_fate: Option<MistakeFate>,
    guarantees: &[ChallengedGuarantee],
    why_harmless: Option<&str>,
) -> MistakeFate {
    let mut reactions = Vec::new();
    let mut violated = Vec::new();
    let mut blocked = Vec::new();
    for guarantee in guarantees {
        for attempt in guarantee.mistakes.iter().filter(|attempt| attempt.mutant == mutant) {
            match attempt.reaction {
                Reaction::Violated { .. } => violated.push(guarantee.id.clone()),
                Reaction::Blocked { .. } => blocked.push(guarantee.id.as_str()),
                _ => {}
            }
            reactions.push(GuaranteeReaction { reaction: &attempt.reaction, id: &guarantee.id });
        }
    }

    // Only a violation overrides the early fate.
    if violated.is_empty()
        && let Some(fate) = early_fate
    {
        return fate;
    }

    let Some(GuaranteeReaction { reaction, id }) = reactions.into_iter().min() else {
        return MistakeFate::Undecided { reason: "no scenario can run".into() };
    };
    match reaction {
        Reaction::Violated { .. } => MistakeFate::Killed { guarantees: violated },
        Reaction::Broken { reason } => MistakeFate::Broken { reason: format!("{id}: {reason}") },
        Reaction::Blocked { reason } => {
            let blocked = blocked.join(", ");
            MistakeFate::Stillborn { reason: format!("it only blocks {blocked} ({reason})") }
        }
        Reaction::Holds => match why_harmless {
            Some(reason) => MistakeFate::NoEffect { reason: reason.to_owned() },
            None => MistakeFate::Survived,
        },
        Reaction::NotTested { reason } => {
            MistakeFate::Undecided { reason: format!("{id}: {reason}") }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Executor, Experiments};
    use redis_conformance_plan::mutants::mistakes::MISTAKES;
    use redis_conformance_verdicts::{mistakes::Proof, progress::Purpose};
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
        let mistakes: Vec<&GeneralMistake> =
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
        let challenge = MistakeExperiment::new(
            Arc::new(set),
            cases.to_vec(),
            &mistakes,
            Vec::new(),
            is_target_in_use,
        );
        let executor = Scripted(result);
        let mut experiments = Experiments::new([&challenge as &dyn Experiment], &executor);
        let mut run = MutationRun::default();
        run.mistakes.scope = MutationScope::SomeOfBoth;
        run.mutation.baseline.scenarios = experiments.run_baseline(true);
        experiments.run_changes(&mut run);
        (
            run.mistakes.guarantees.iter().map(ChallengedGuarantee::proof).collect(),
            run.mistakes.results.remove(0).fate,
            ran.take(),
        )
    }

    #[rstest]
    #[case::noticed("persistence-off", &[("before", 2), ("RUN-1", 2)], [Proof::TurnsRed, Proof::NeverRed], "Killed", "RUN-1")]
    #[case::unnoticed("persistence-off", &[("before", 2)], [Proof::NeverRed; 2], "Survived", "")]
    #[case::blocks("open-port", &[("RUN-1", 1)], [Proof::NotTested, Proof::NeverRed], "Stillborn", "only blocks RUN-1")]
    #[case::fatal("open-port", &[("after", 1), ("RUN-1", 2)], [Proof::NotTested, Proof::NeverRed], "Stillborn", "from starting")]
    #[case::fatal_and_read("open-port", &[("after", 1), ("READ-1", 2)], [Proof::NotTested, Proof::TurnsRed], "Killed", "READ-1")]
    #[case::never_starts_plainly("open-port", &[("before", 1), ("after", 1), ("RUN-1", 2)], [Proof::TurnsRed, Proof::NeverRed], "Killed", "")]
    #[case::overridden("persistence-off", &[("before", 2), ("after", 2)], [Proof::NotTested; 2], "NoEffect", "overrides")]
    #[case::made_already("persistence-off", &[], [Proof::NotTested; 2], "NoEffect", "already")]
    #[case::harmless("other-eviction-policy", &[("before", 2)], [Proof::NeverRed; 2], "NoEffect", "without maxmemory")]
    #[case::harmless_and_noticed("other-eviction-policy", &[("before", 2), ("RUN-1", 2)], [Proof::TurnsRed, Proof::NeverRed], "Killed", "")]
    #[case::absent("wrong-quorum", &[], [Proof::NotTested; 2], "NotApplicable", "Sentinel")]
    fn only_a_violation_of_the_guarantee_itself_counts(
        #[case] mistake: &str,
        #[case] failures: &[(&str, usize)],
        #[case] expected: [Proof; 2],
        #[case] kind: &str,
        #[case] words: &str,
    ) {
        let (proofs, fate, _) = challenge(mistake, failures, false);
        let fate = format!("{fate:?}");
        assert!(
            proofs == expected && fate.starts_with(kind) && fate.contains(words),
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
