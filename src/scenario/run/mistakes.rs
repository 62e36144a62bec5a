//! Tries the general mistakes on a system: first whether Redis starts with each and takes it, then every scenario under it.

use super::{
    NOTHING_TO_CHANGE,
    blocking::{ended_in_precondition, is_base, last_step},
    side_checks::Depth,
};
use crate::{
    manifest::{ManifestSet, Roles},
    plan::{
        mutants::{change::Settings, mistakes::Mistake},
        spec::Scenario,
    },
    scenario::case::Case,
    survival::run::peers,
    verdicts::{
        Outcome, ScenarioResult,
        mistakes::{Attempt, Challenged, MistakeFate, MistakeResult, Reaction},
        step_and_message,
    },
};
use cucumber::gherkin::{Step, StepType};
use std::{collections::BTreeMap, sync::Arc};

/// The scenarios of one system, and the mistakes that they should notice.
pub(crate) struct Challenge<'a> {
    pub(crate) set: &'a ManifestSet,
    /// The selected cases; at least one.
    pub(crate) cases: &'a [Case],
    /// Those that pass on the unchanged manifests.
    pub(crate) passing: Vec<&'a Case>,
    pub(crate) mistakes: &'a [&'static Mistake],
    /// Others use the target, so nothing may open Redis to them.
    pub(crate) is_target_in_use: bool,
}

/// Runs cases, and gives their results in the same order.
type RunCases<'a> = &'a dyn Fn(&[Case]) -> Vec<ScenarioResult>;

/// A mistake on its way to a fate.
struct Candidate {
    mistake: &'static Mistake,
    changed: Option<ManifestSet>,
    /// Its fate unless a guarantee turns red, if that is known before they run.
    fate: Option<MistakeFate>,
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

impl Challenge<'_> {
    /// Each guarantee with its reactions, and each mistake with its fate.
    pub(crate) fn run(&self, run: RunCases<'_>) -> (Vec<Challenged>, Vec<MistakeResult>) {
        let roles = Roles::of(self.set);
        let mut candidates: Vec<Candidate> = self.mistakes.iter().map(|mistake| self.candidate(mistake)).collect();
        self.try_starts(&roles, &mut candidates, run);
        let guarantees = self.try_scenarios(&candidates, run);
        let result = |candidate: Candidate| MistakeResult {
            system: self.cases[0].subject.system.name.clone(),
            mutant: candidate.mistake.mutant.name,
            change: candidate.mistake.mutant.what,
            fate: match fate(candidate, &guarantees, &roles) {
                MistakeFate::Survived if self.passing.len() < self.cases.len() => {
                    MistakeFate::Undecided { reason: "no scenario that this target can run notices it".into() }
                }
                fate => fate,
            },
        };
        let results = candidates.into_iter().map(result).collect();
        (guarantees, results)
    }

    fn candidate(&self, mistake: &'static Mistake) -> Candidate {
        let fate = match mistake.made_in(self.set) {
            None => MistakeFate::NotApplicable { reason: mistake.absent.into() },
            Some(_) if mistake.exposes_redis && self.is_target_in_use => {
                MistakeFate::Undecided { reason: "it would expose Redis on an existing cluster; use another target".into() }
            }
            changed => return Candidate { mistake, changed, fate: None },
        };
        Candidate { mistake, changed: None, fate: Some(fate) }
    }

    /// Starts each Redis with and without each mistake. A fatal start is thus awaited once, and not by every scenario.
    fn try_starts(&self, roles: &Roles, candidates: &mut [Candidate], run: RunCases<'_>) {
        let (mut starts, mut unchanged, mut comparisons) = (Vec::new(), BTreeMap::new(), Vec::new());
        for Candidate { mistake, changed, .. } in candidates.iter() {
            let mut own = Vec::new();
            for index in one_of_each_group(roles) {
                let Some(new_index) = changed.as_ref().and_then(|changed| changed.counterpart(self.set, index)) else { continue };
                let settings = (mistake.settings)(roles, &roles.redis[index]);
                let before = *unchanged.entry((index, settings)).or_insert_with(|| {
                    let name =
                        if settings.is_empty() { "Redis starts".into() } else { format!("has Redis {} already?", mistake.mutant.name) };
                    starts.push(self.start(&format!("unchanged: {name}"), index, settings));
                    starts.len() - 1
                });
                let start = self.start(&format!("{}: Redis starts with it", mistake.mutant.name), new_index, settings);
                starts.push(Case { mutant: Some(&mistake.mutant), ..start });
                own.push(Comparison { before, after: starts.len() - 1, has_settings: !settings.is_empty() });
            }
            comparisons.push(own);
        }
        if starts.is_empty() {
            return;
        }
        let seen: Vec<Start> = starts.iter().zip(run(&starts)).map(|(case, result)| Start::of(case, &result)).collect();
        for (candidate, comparisons) in candidates.iter_mut().zip(comparisons).filter(|(candidate, _)| candidate.fate.is_none()) {
            candidate.fate = fate_of_start(&comparisons, &seen);
        }
    }

    /// A scenario that starts this Redis and asks it for these settings.
    fn start(&self, name: &str, redis: usize, settings: Settings) -> Case {
        let step = |keyword: &str, ty, text| Step::builder().keyword(keyword.into()).ty(ty).value(text).build();
        let mut steps = vec![step("Given", StepType::Given, "Redis runs".to_owned())];
        for (name, value) in settings {
            steps.push(step("Then", StepType::Then, format!("the setting \"{name}\" of each master is \"{value}\"")));
        }
        let like = &self.cases[0];
        let scenario = Arc::new(Scenario { name: name.into(), place: like.scenario.place.clone(), steps: steps.into(), tags: Vec::new() });
        Case { guarantee: "start".into(), promise: name.into(), scenario, redis: Some(redis), ..like.clone() }
    }

    fn try_scenarios(&self, candidates: &[Candidate], run: RunCases<'_>) -> Vec<Challenged> {
        let (mut pairs, mut cases) = (Vec::new(), Vec::new());
        for candidate in candidates {
            for original in &self.passing {
                if let Some(case) = self.under(candidate, original) {
                    pairs.push((candidate.mistake.mutant.name, *original));
                    cases.push(case);
                }
            }
        }
        let results = if cases.is_empty() { Vec::new() } else { run(&cases) };
        let mut guarantees: Vec<Challenged> = Vec::new();
        for case in self.cases {
            if guarantees.iter().any(|known| (&known.feature, &known.id) == (&case.feature, &case.guarantee)) {
                continue;
            }
            let is_its_own = |other: &Case| (&other.feature, &other.guarantee) == (&case.feature, &case.guarantee);
            let is_whole = self.passing.iter().filter(|other| is_its_own(other)).count()
                == self.cases.iter().filter(|other| is_its_own(other)).count();
            let attempt = |candidate: &Candidate| {
                let mutant = candidate.mistake.mutant.name;
                let own = pairs.iter().zip(&results).filter(|((name, original), _)| *name == mutant && is_its_own(original));
                let reaction = match own.map(|((_, original), result)| reaction(original, result)).min()? {
                    Reaction::Holds if !is_whole => Reaction::NotTested { reason: "this target cannot run all of its scenarios".into() },
                    reaction => reaction,
                };
                Some(Attempt { mutant, reaction })
            };
            guarantees.push(Challenged {
                system: case.subject.system.name.clone(),
                feature: case.feature.clone(),
                id: case.guarantee.clone(),
                promise: case.promise.clone(),
                mistakes: candidates.iter().filter_map(attempt).collect(),
            });
        }
        guarantees
    }

    /// The case under the mistake; `None` if it could show nothing.
    fn under(&self, candidate: &Candidate, case: &Case) -> Option<Case> {
        let can_notice = match candidate.fate {
            None => true,
            // A check of the files needs no running Redis.
            Some(MistakeFate::Stillborn { .. }) => Depth::of(case) == Depth::Reads,
            Some(_) => false,
        };
        let (changed, mutant) = (candidate.changed.as_ref().filter(|_| can_notice)?, &candidate.mistake.mutant);
        let redis = match case.redis {
            Some(index) => Some(changed.counterpart(self.set, index)?),
            None => None,
        };
        let scenario = Scenario { name: format!("{}: {}", mutant.name, case.scenario.name), ..case.scenario.as_ref().clone() };
        Some(Case { mutant: Some(mutant), redis, scenario: Arc::new(scenario), ..case.clone() })
    }
}

/// The index of one Redis of each deployment, the master if the manifests name it.
fn one_of_each_group(roles: &Roles) -> Vec<usize> {
    let mut all: Vec<usize> = (0..roles.redis.len()).filter(|index| roles.redis[*index].server.replicas != Some(0)).collect();
    all.sort_by_key(|index| roles.redis[*index].replicates);
    let (mut chosen, mut covered) = (Vec::new(), Vec::new());
    for index in all {
        if !covered.contains(&&roles.redis[index].server.id) {
            covered.extend(peers(roles, &roles.redis[index]).into_iter().map(|(server, _)| &server.id));
            chosen.push(index);
        }
    }
    chosen
}

impl Start {
    fn of(case: &Case, result: &ScenarioResult) -> Self {
        match reaction(case, result) {
            Reaction::Holds => Self::WithTheSettings,
            Reaction::Violated { .. } => Self::WithOtherSettings,
            Reaction::Blocked { reason } => Self::Fails(reason),
            Reaction::Broken { .. } | Reaction::NotTested { .. } => Self::Unknown,
        }
    }
}

/// The fate that the starts decide. If they show nothing, the scenarios run.
fn fate_of_start(comparisons: &[Comparison], seen: &[Start]) -> Option<MistakeFate> {
    let new_failure = |comparison: &Comparison| match (&seen[comparison.before], &seen[comparison.after]) {
        (Start::WithTheSettings | Start::WithOtherSettings, Start::Fails(reason)) => Some(reason),
        _ => None,
    };
    let failures: Option<Vec<&String>> = comparisons.iter().map(new_failure).collect();
    if let Some([reason, ..]) = failures.as_deref() {
        return Some(MistakeFate::Stillborn { reason: format!("it keeps Redis from starting ({reason})") });
    }
    let why_unchanged = |comparison: &Comparison| match (&seen[comparison.before], &seen[comparison.after]) {
        (Start::WithTheSettings, _) => Some("the running Redis has these settings already"),
        (_, Start::WithOtherSettings) => Some("the start of Redis ignores or overrides the options"),
        _ => None,
    };
    let reasons: Option<Vec<&str>> = comparisons.iter().filter(|comparison| comparison.has_settings).map(why_unchanged).collect();
    Some(MistakeFate::NoEffect { reason: (*reasons?.first()?).to_owned() })
}

fn reaction(case: &Case, result: &ScenarioResult) -> Reaction {
    let (step, message) = step_and_message(&result.outcome);
    let reason = result.cause.as_ref().map_or(message, |cause| &cause.text).lines().next().unwrap_or_default().to_owned();
    let is_precondition = ended_in_precondition(case, result) || last_step(case, result).is_some_and(is_base);
    match &result.outcome {
        Outcome::Passed => Reaction::Holds,
        Outcome::Failed { .. } if is_precondition || result.is_blocked() => Reaction::Blocked { reason },
        Outcome::Failed { .. } => Reaction::Violated { scenario: case.scenario.name.clone(), step: step.into(), message: message.into() },
        Outcome::Broken { .. } if message != NOTHING_TO_CHANGE => Reaction::Broken { reason },
        Outcome::Broken { .. } | Outcome::Skipped { .. } | Outcome::Unsupported { .. } => Reaction::NotTested { reason },
    }
}

fn fate(candidate: Candidate, guarantees: &[Challenged], roles: &Roles) -> MistakeFate {
    let mut reactions: Vec<(&Reaction, &str)> = Vec::new();
    for guarantee in guarantees {
        let own = guarantee.mistakes.iter().filter(|attempt| attempt.mutant == candidate.mistake.mutant.name);
        reactions.extend(own.map(|attempt| (&attempt.reaction, guarantee.id.as_str())));
    }
    let ids = |wanted: fn(&Reaction) -> bool| -> Vec<String> {
        reactions.iter().filter(|(reaction, _)| wanted(reaction)).map(|(_, id)| (*id).to_owned()).collect()
    };
    let harmless: Option<Vec<&str>> = roles.redis.iter().map(candidate.mistake.harmless).collect();
    match (reactions.iter().min(), candidate.fate) {
        (Some((Reaction::Violated { .. }, _)), _) => {
            MistakeFate::Killed { guarantees: ids(|reaction| matches!(reaction, Reaction::Violated { .. })) }
        }
        (_, Some(fate)) => fate,
        (Some((Reaction::Broken { reason }, id)), _) => MistakeFate::Broken { reason: format!("{id}: {reason}") },
        (Some((Reaction::Blocked { reason }, _)), _) => {
            let blocked = ids(|reaction| matches!(reaction, Reaction::Blocked { .. })).join(", ");
            MistakeFate::Stillborn { reason: format!("it only blocks {blocked} ({reason})") }
        }
        (Some((Reaction::Holds, _)), _) => match harmless.as_deref() {
            Some([reason, ..]) => MistakeFate::NoEffect { reason: (*reason).to_owned() },
            _ => MistakeFate::Survived,
        },
        (Some((Reaction::NotTested { reason }, id)), _) => MistakeFate::Undecided { reason: format!("{id}: {reason}") },
        (None, _) => MistakeFate::Undecided { reason: "no scenario can run".into() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{plan::mutants::mistakes::MISTAKES, verdicts::mistakes::Proof};
    use rstest::rstest;
    use std::cell::RefCell;

    const REDIS: &str =
        "{apiVersion: v1, kind: Pod, metadata: {name: kv, labels: {app: kv}}, spec: {containers: [{name: kv, image: 'redis:7'}]}}";

    fn case(id: &str, first: &str) -> Case {
        let step = |ty, text: &str| Step::builder().keyword(String::new()).ty(ty).value(text.into()).build();
        let sample = Case::sample("a", &[]);
        let steps = vec![step(StepType::Given, first), step(StepType::Then, "it holds")];
        Case { guarantee: id.into(), scenario: Arc::new(Scenario { steps: steps.into(), ..sample.scenario.as_ref().clone() }), ..sample }
    }

    /// `failures` has the number of the step at which these fail: `before` and `after` for the starts, `RUN-1` and `READ-1`.
    fn challenge(name: &str, failures: &[(&str, usize)], is_target_in_use: bool) -> (Vec<Proof>, MistakeFate, Vec<String>) {
        let set = ManifestSet::parse(REDIS, "a.yaml").expect("manifests");
        let cases = [case("RUN-1", "Redis runs"), case("READ-1", "the manifests")];
        let mistakes: Vec<&Mistake> = MISTAKES.iter().filter(|mistake| mistake.mutant.name == name).collect();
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
            let mut result = ScenarioResult::sample(who, Outcome::Failed { step: String::new(), message: "no".into() });
            result.last_step = Some(step - 1);
            result
        };
        let challenge = Challenge { set: &set, cases: &cases, passing: cases.iter().collect(), mistakes: &mistakes, is_target_in_use };
        let (guarantees, mut results) = challenge.run(&|cases| cases.iter().map(result).collect());
        (guarantees.iter().map(Challenged::proof).collect(), results.remove(0).fate, ran.take())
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
        assert!(proofs == expected && fate["fate"] == kind && fate.to_string().contains(words), "{proofs:?} {fate}");
    }

    #[test]
    fn no_port_is_opened_on_a_cluster_that_others_use() {
        let (_, fate, ran) = challenge("open-port", &[], true);
        assert!(matches!(fate, MistakeFate::Undecided { .. }) && ran.is_empty(), "{fate:?} {ran:?}");
    }
}
