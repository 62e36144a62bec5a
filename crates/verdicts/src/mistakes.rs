//! The results of the command `mutate` for the guarantees that a team has written itself.
//!
//! `mutate` makes general mistakes, such as turning persistence off, one at a time. The results
//! show which mistakes make each guarantee fail ("turn red"), and which mistakes no guarantee
//! notices.
//!
//! The built-in systems have mutants instead, each made for one guarantee.

use super::{Ending, Exit, MutantResult, Mutation, finding::Finding};
use serde::Serialize;
use std::collections::BTreeMap;

/// The result of a guarantee under one mistake. If its scenarios have different results, the one
/// that comes first in this enum counts: one violation is enough.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reaction {
    Violated {
        scenario: String,
        step: String,
        message: String,
    },
    Broken {
        reason: String,
    },
    /// A precondition failed, so the guarantee itself was not tried.
    Blocked {
        reason: String,
    },
    Holds,
    NotTested {
        reason: String,
    },
}

/// One mistake, with the reaction of one guarantee to it.
#[derive(Clone, Debug)]
pub struct MistakeAttempt {
    /// The name of the mistake.
    pub mutant: &'static str,
    pub reaction: Reaction,
}

/// Whether the mistakes have proven that a guarantee can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proof {
    /// Some mistake makes the guarantee fail.
    TurnsRed,
    /// The guarantee holds although a mistake changed what it checks.
    NeverRed,
    /// The guarantee holds, but no mistake is known to change what it checks.
    NotTried,
    /// The guarantee could not be tested under any mistake.
    NotTested,
    /// The test itself failed.
    Broken,
}

/// One guarantee, with its reaction to every mistake that was tried on it.
#[derive(Clone, Debug)]
pub struct ChallengedGuarantee {
    pub system: String,
    pub feature: String,
    pub id: String,
    /// The guarantee in one sentence.
    pub promise: String,
    pub mistakes: Vec<MistakeAttempt>,
    /// Whether the guarantee is to blame if it holds under every mistake. It is if a mistake
    /// changed something that it checks, or if it checks nothing. It is not if, for example, it
    /// checks a setting that no mistake changes.
    pub is_touched: bool,
    /// Whether the guarantee reads back the writes, and still held under a mistake that loses data,
    /// while no other general mistake violated it. It then does not count as turning red, even if
    /// its checks of settings and fields fail.
    pub misses_lost_data: bool,
}

impl ChallengedGuarantee {
    pub fn proof(&self) -> Proof {
        let is_violated =
            self.has_reaction(|reaction| matches!(reaction, Reaction::Violated { .. }));
        if is_violated && !self.misses_lost_data {
            Proof::TurnsRed
        } else if self.has_reaction(|reaction| matches!(reaction, Reaction::Broken { .. })) {
            Proof::Broken
        } else if self.has_reaction(|reaction| *reaction == Reaction::Holds) {
            if self.is_touched { Proof::NeverRed } else { Proof::NotTried }
        } else {
            Proof::NotTested
        }
    }

    fn has_reaction(&self, is_wanted: fn(&Reaction) -> bool) -> bool {
        self.mistakes.iter().any(|attempt| is_wanted(&attempt.reaction))
    }
}

/// The result of one general mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MistakeFate {
    /// The mistake was noticed: these guarantees turn red.
    Killed { guarantees: Vec<String> },
    /// No guarantee notices the mistake.
    Survived,
    /// The mistake proves nothing: it keeps Redis from starting, or guarantees from being tried.
    Stillborn { reason: String },
    /// The mistake cannot be made in these manifests.
    NotApplicable { reason: String },
    /// The mistake changes nothing about the running Redis.
    NoEffect { reason: String },
    /// The mistake could not be tested here.
    Undecided { reason: String },
    /// The test itself failed.
    Broken { reason: String },
}

/// One general mistake in the manifests of one system.
#[derive(Clone, Debug)]
pub struct MistakeResult {
    pub system: String,
    /// The name of the mistake.
    pub mutant: &'static str,
    /// The change to the manifests, in one sentence.
    pub change: &'static str,
    pub fate: MistakeFate,
}

/// The user's selection, which decides whether a run can judge the guarantees, the mistakes or
/// both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MutationScope {
    /// All guarantees run against all mistakes, and both are judged.
    #[default]
    Everything,
    /// Some guarantees run against all mistakes. Only the guarantees are judged, because a few of
    /// them need not notice every mistake.
    SomeGuarantees,
    /// All guarantees run against some mistakes. Only the mistakes are judged, because a few of
    /// them need not turn every guarantee red.
    SomeMistakes,
    /// Some guarantees run against some mistakes. Both are judged, against each other.
    SomeOfBoth,
}

/// The general mistakes in the systems of the config file.
#[derive(Clone, Debug, Default)]
pub struct Mistakes {
    /// The systems that were selected for mistakes, including those in which none was made because
    /// their baseline failed.
    pub systems: Vec<String>,
    pub guarantees: Vec<ChallengedGuarantee>,
    pub results: Vec<MistakeResult>,
    pub scope: MutationScope,
}

/// All results of `mutate`: the baseline, the mutants of built-in systems, and the general mistakes
/// in a team's own systems.
#[derive(Clone, Debug, Default)]
pub struct MutationRun {
    /// The baseline, and the mutants of the built-in systems.
    pub mutation: Mutation,
    /// The finding that the command `verify` reports for a noticed mutant, by the mutant's index.
    pub findings: BTreeMap<usize, Finding>,
    pub mistakes: Mistakes,
}

impl MutationRun {
    pub fn add_mutant(&mut self, result: MutantResult, finding: Option<Finding>) {
        if let Some(finding) = finding {
            let index_of_new_mutant = self.mutation.mutants.len();
            self.findings.insert(index_of_new_mutant, finding);
        }
        self.mutation.mutants.push(result);
    }

    /// Returns the number of mutants with a result, and of mistakes with a clear one.
    pub fn decided_count(&self) -> usize {
        self.mutation.mutants.len() + self.mistakes.decided_count()
    }

    /// Combines the exit codes and reasons of the mutants and of the general mistakes.
    pub fn exit(&self) -> Ending {
        let Self { mutation, mistakes, .. } = self;
        let mutants_ending = mutation.exit();
        if mutation.interrupted {
            return Ending::interrupted_after_mutants(self.decided_count());
        }
        if mistakes.results.is_empty() || !mutation.has_green_baseline() {
            return mutants_ending;
        }

        let mistakes_ending = mistakes.exit();
        if mutation.mutants.is_empty() {
            return mistakes_ending;
        }

        let worst_first = [Exit::Unusable, Exit::Survived, Exit::Undecided];
        let worst = worst_first
            .into_iter()
            .find(|exit| [mistakes_ending.exit, mutants_ending.exit].contains(exit));
        Ending {
            exit: worst.unwrap_or(Exit::Conformant),
            reason: format!("{}; {}", mutants_ending.reason, mistakes_ending.reason),
        }
    }
}

impl Mistakes {
    /// Returns the number of mistakes with a clear result: they were noticed, or they survived.
    fn decided_count(&self) -> usize {
        self.results
            .iter()
            .filter(|result| {
                matches!(result.fate, MistakeFate::Killed { .. } | MistakeFate::Survived)
            })
            .count()
    }

    fn exit(&self) -> Ending {
        let broken = [
            self.guarantees_with(Proof::Broken),
            self.mistakes_with(|fate| matches!(fate, MistakeFate::Broken { .. })),
        ]
        .concat();
        let never_red = self.guarantees_with(Proof::NeverRed);
        // An untested guarantee could not run under any mistake. An untried one held, but no
        // mistake changed what it checks.
        let untested_guarantees = self.guarantees_with(Proof::NotTested);
        let untried_guarantees = self.guarantees_with(Proof::NotTried);
        let survivors = self.mistakes_with(|fate| *fate == MistakeFate::Survived);
        let untested_mistakes =
            self.mistakes_with(|fate| matches!(fate, MistakeFate::Undecided { .. }));
        let noticed_count = self
            .results
            .iter()
            .filter(|result| matches!(result.fate, MistakeFate::Killed { .. }))
            .count();

        let exit = if !broken.is_empty() {
            Exit::Unusable
        } else if !never_red.is_empty() || !survivors.is_empty() {
            Exit::Survived
        } else if !untested_guarantees.is_empty()
            || !untried_guarantees.is_empty()
            || noticed_count == 0
        {
            Exit::Undecided
        } else {
            Exit::Conformant
        };

        let summary = match (exit, self.scope) {
            (Exit::Conformant, MutationScope::Everything) if !untested_mistakes.is_empty() => {
                Some("every guarantee turns red, and no tested mistake goes unnoticed")
            }
            (Exit::Conformant, MutationScope::Everything) => {
                Some("every guarantee turns red, and no mistake goes unnoticed")
            }
            (Exit::Conformant, MutationScope::SomeGuarantees | MutationScope::SomeOfBoth) => {
                Some("every selected guarantee turns red")
            }
            (Exit::Conformant, MutationScope::SomeMistakes) => {
                Some("no selected mistake goes unnoticed")
            }
            (Exit::Undecided, _) if noticed_count == 0 => Some("no mistake proves anything here"),
            _ => None,
        };

        let (never_red_prefix, survivors_prefix) = match self.scope {
            MutationScope::SomeOfBoth => {
                ("no selected mistake turns", "no selected guarantee notices")
            }
            _ => ("nothing turns", "no guarantee notices"),
        };
        let parts = [
            summary.map(str::to_owned),
            list_between("the test itself failed for", &broken, ""),
            list_between(never_red_prefix, &never_red, " red"),
            list_between(survivors_prefix, &survivors, ""),
            list_between("not tried:", &untried_guarantees, ""),
            list_between("not tested:", &[untested_guarantees, untested_mistakes].concat(), ""),
        ];
        Ending { exit, reason: parts.into_iter().flatten().collect::<Vec<_>>().join("; ") }
    }

    /// Returns the ids of the guarantees with this proof, or none if the run cannot judge them.
    fn guarantees_with(&self, proof: Proof) -> Vec<&str> {
        if self.scope == MutationScope::SomeMistakes {
            return Vec::new();
        }
        self.guarantees
            .iter()
            .filter(|guarantee| guarantee.proof() == proof)
            .map(|guarantee| guarantee.id.as_str())
            .collect()
    }

    /// Returns the names of the mistakes whose fate `is_wanted` accepts, or none if the run cannot
    /// judge the mistakes.
    fn mistakes_with(&self, is_wanted: fn(&MistakeFate) -> bool) -> Vec<&str> {
        if self.scope == MutationScope::SomeGuarantees {
            return Vec::new();
        }
        self.results
            .iter()
            .filter(|result| is_wanted(&result.fate))
            .map(|result| result.mutant)
            .collect()
    }
}

/// Lists the names between two pieces of text. `None` if there are no names.
fn list_between(before: &str, names: &[&str], after: &str) -> Option<String> {
    if names.is_empty() {
        return None;
    }
    Some(format!("{before} {}{after}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fate, Outcome, ScenarioResult};
    use rstest::rstest;

    fn red() -> Reaction {
        Reaction::Violated { scenario: String::new(), step: String::new(), message: String::new() }
    }

    fn killed() -> MistakeFate {
        MistakeFate::Killed { guarantees: Vec::new() }
    }

    /// Each reaction is that of another guarantee.
    fn mistakes(
        reactions: Vec<Reaction>,
        fates: Vec<MistakeFate>,
        scope: MutationScope,
    ) -> Mistakes {
        let guarantees =
            reactions.into_iter().zip(1..).map(|(reaction, number)| ChallengedGuarantee {
                system: "shop".into(),
                feature: String::new(),
                id: format!("A-{number}"),
                promise: String::new(),
                mistakes: vec![MistakeAttempt { mutant: "a", reaction }],
                is_touched: true,
                misses_lost_data: false,
            });
        let results = fates.into_iter().zip(["a", "b"]).map(|(fate, mutant)| MistakeResult {
            system: "shop".into(),
            mutant,
            change: "",
            fate,
        });
        Mistakes {
            systems: vec!["shop".into()],
            guarantees: guarantees.collect(),
            results: results.collect(),
            scope,
        }
    }

    #[rstest]
    #[case(vec![red()], vec![killed()], MutationScope::Everything, 0, "every guarantee turns red")]
    #[case(vec![red(), Reaction::Holds], vec![killed()], MutationScope::Everything, 5, "nothing turns A-2 red")]
    #[case(vec![red(), Reaction::Holds], vec![killed()], MutationScope::SomeGuarantees, 5, "nothing turns A-2 red")]
    #[case(vec![red(), Reaction::Holds], vec![killed()], MutationScope::SomeMistakes, 0, "no selected mistake goes unnoticed")]
    #[case(vec![red()], vec![killed(), MistakeFate::Survived], MutationScope::Everything, 5, "no guarantee notices b")]
    #[case(vec![red()], vec![killed(), MistakeFate::Survived], MutationScope::SomeGuarantees, 0, "every selected guarantee turns red")]
    #[case(vec![red()], vec![killed(), MistakeFate::Stillborn { reason: String::new() }], MutationScope::Everything, 0, "every guarantee")]
    #[case(vec![red()], vec![killed(), MistakeFate::Undecided { reason: String::new() }], MutationScope::Everything, 0, "not tested: b")]
    #[case(vec![red(), Reaction::Blocked { reason: String::new() }], vec![killed()], MutationScope::Everything, 4, "not tested: A-2")]
    #[case(vec![], vec![MistakeFate::NotApplicable { reason: String::new() }], MutationScope::SomeMistakes, 4, "no mistake proves anything")]
    #[case(vec![Reaction::Holds, Reaction::Broken { reason: String::new() }], vec![killed()], MutationScope::Everything, 3, "failed for A-2; nothing")]
    fn guarantees_and_mistakes_make_an_exit_code(
        #[case] reactions: Vec<Reaction>,
        #[case] fates: Vec<MistakeFate>,
        #[case] scope: MutationScope,
        #[case] code: u8,
        #[case] reason: &str,
    ) {
        let ending =
            MutationRun { mistakes: mistakes(reactions, fates, scope), ..MutationRun::default() }
                .exit();
        assert!(ending.exit.code() == code && ending.reason.contains(reason), "{ending:?}");
    }

    #[test]
    fn an_interrupted_run_does_not_blame_its_baseline() {
        let mut mutation = Mutation { interrupted: true, ..Mutation::default() };
        mutation.baseline.interrupted = true;
        mutation.baseline.scenarios.push(ScenarioResult::sample("A-1", Outcome::Passed));
        let ending = MutationRun { mutation: mutation.clone(), ..MutationRun::default() }.exit();
        assert!(
            ending.exit == Exit::Interrupted && !ending.reason.contains("baseline"),
            "{ending:?}"
        );
    }

    #[test]
    fn a_survivor_of_a_built_in_system_counts_in_the_same_run() {
        let mutation = Mutation {
            mutants: vec![MutantResult::sample(Fate::Survived { reason: String::new() })],
            ..Mutation::default()
        };
        let run = MutationRun {
            mistakes: mistakes(vec![red()], vec![killed()], MutationScope::Everything),
            mutation,
            ..MutationRun::default()
        };
        assert_eq!(run.exit().exit, Exit::Survived);
    }
}
