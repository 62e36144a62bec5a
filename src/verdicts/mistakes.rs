//! What the general mistakes show about a system's guarantees: what turns each one red, and which
//! mistakes none notices.

use super::{Ending, Exit, MutantResult, Mutation, finding::Finding};
use serde::Serialize;
use std::collections::BTreeMap;

/// How a guarantee ends under one mistake. Of its scenarios, the one that comes first here decides.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub(crate) enum Reaction {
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

/// A mistake by its name, with the reaction of one guarantee.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Attempt {
    pub(crate) mutant: &'static str,
    #[serde(flatten)]
    pub(crate) reaction: Reaction,
}

/// Whether a guarantee was seen to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Proof {
    TurnsRed,
    NeverRed,
    /// No mistake is known to change what it checks.
    NotTried,
    NotTested,
    Broken,
}

/// One guarantee under every mistake that was tried on it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Challenged {
    pub(crate) system: String,
    pub(crate) feature: String,
    pub(crate) id: String,
    pub(crate) promise: String,
    pub(crate) mistakes: Vec<Attempt>,
    /// A mistake has changed what it checks, or it checks nothing. Only then is it a fault that it
    /// holds under all.
    #[serde(skip)]
    pub(crate) is_touched: bool,
    /// It reads back the writes, and no general mistake makes that fail. Its checks of settings and
    /// fields do not make up for it.
    #[serde(skip)]
    pub(crate) misses_lost_data: bool,
}

impl Challenged {
    pub(crate) fn proof(&self) -> Proof {
        let any = |wanted: fn(&Reaction) -> bool| {
            self.mistakes.iter().any(|attempt| wanted(&attempt.reaction))
        };
        if !self.misses_lost_data && any(|reaction| matches!(reaction, Reaction::Violated { .. })) {
            Proof::TurnsRed
        } else if any(|reaction| matches!(reaction, Reaction::Broken { .. })) {
            Proof::Broken
        } else if any(|reaction| *reaction == Reaction::Holds) {
            if self.is_touched { Proof::NeverRed } else { Proof::NotTried }
        } else {
            Proof::NotTested
        }
    }
}

/// What became of a general mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "fate", rename_all = "kebab-case")]
pub(crate) enum MistakeFate {
    /// These guarantees turn red.
    Killed {
        guarantees: Vec<String>,
    },
    Survived,
    /// It keeps Redis from starting, or only blocks guarantees.
    Stillborn {
        reason: String,
    },
    NotApplicable {
        reason: String,
    },
    /// The running Redis is as before.
    NoEffect {
        reason: String,
    },
    Undecided {
        reason: String,
    },
    Broken {
        reason: String,
    },
}

/// One general mistake in the manifests of one system.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct MistakeResult {
    pub(crate) system: String,
    pub(crate) mutant: &'static str,
    pub(crate) change: &'static str,
    #[serde(flatten)]
    pub(crate) fate: MistakeFate,
}

/// What a run can judge. A few mistakes need not turn every guarantee red, and a few guarantees
/// need not notice every mistake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    #[default]
    Both,
    Guarantees,
    Mistakes,
    /// Some guarantees against some mistakes.
    Selected,
}

/// The general mistakes in the systems of the config file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mistakes {
    /// The systems that were to get them, also if their baseline stopped that.
    pub(crate) systems: Vec<String>,
    pub(crate) guarantees: Vec<Challenged>,
    pub(crate) results: Vec<MistakeResult>,
    pub(crate) scope: Scope,
}

/// All that `mutate` has found: the baseline, the mutants of built-in systems, and the general
/// mistakes in a team's.
#[derive(Clone, Debug, Default)]
pub(crate) struct MutationRun {
    pub(crate) mutation: Mutation,
    /// What `verify` reports for a killed mutant, by the mutant's index.
    pub(crate) findings: BTreeMap<usize, Finding>,
    pub(crate) mistakes: Mistakes,
}

impl From<&Mutation> for MutationRun {
    fn from(mutation: &Mutation) -> Self {
        Self { mutation: mutation.clone(), ..Self::default() }
    }
}

impl MutationRun {
    pub(crate) fn add_mutant(&mut self, result: MutantResult, finding: Option<Finding>) {
        self.findings.extend(finding.map(|finding| (self.mutation.mutants.len(), finding)));
        self.mutation.mutants.push(result);
    }

    pub(crate) fn exit(&self) -> Ending {
        let Self { mutation, mistakes, .. } = self;
        let others = mutation.exit();
        if mistakes.results.is_empty() || mutation.interrupted || !mutation.has_green_baseline() {
            return others;
        }
        let own = mistakes.exit();
        if mutation.mutants.is_empty() {
            return own;
        }
        let worst = [Exit::Unusable, Exit::Survived, Exit::Undecided]
            .into_iter()
            .find(|exit| [own.exit, others.exit].contains(exit));
        Ending {
            exit: worst.unwrap_or(Exit::Conformant),
            reason: format!("{}; {}", others.reason, own.reason),
        }
    }
}

impl Mistakes {
    /// How many mistakes were noticed or survived.
    pub(crate) fn counted(&self) -> usize {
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
        let (never_red, untested) =
            (self.guarantees_with(Proof::NeverRed), self.guarantees_with(Proof::NotTested));
        let untried = self.guarantees_with(Proof::NotTried);
        let survivors = self.mistakes_with(|fate| *fate == MistakeFate::Survived);
        let undecided = self.mistakes_with(|fate| matches!(fate, MistakeFate::Undecided { .. }));
        let killed = self
            .results
            .iter()
            .filter(|result| matches!(result.fate, MistakeFate::Killed { .. }))
            .count();
        let exit = if !broken.is_empty() {
            Exit::Unusable
        } else if !never_red.is_empty() || !survivors.is_empty() {
            Exit::Survived
        } else if !untested.is_empty() || !untried.is_empty() || killed == 0 {
            Exit::Undecided
        } else {
            Exit::Conformant
        };
        let success = match (exit, self.scope) {
            (Exit::Conformant, Scope::Both) if !undecided.is_empty() => {
                Some("every guarantee turns red, and no tested mistake goes unnoticed")
            }
            (Exit::Conformant, Scope::Both) => {
                Some("every guarantee turns red, and no mistake goes unnoticed")
            }
            (Exit::Conformant, Scope::Guarantees | Scope::Selected) => {
                Some("every selected guarantee turns red")
            }
            (Exit::Conformant, Scope::Mistakes) => Some("no selected mistake goes unnoticed"),
            (Exit::Undecided, _) if killed == 0 => Some("no mistake proves anything here"),
            _ => None,
        };
        let named = |before: &str, names: &[&str], after: &str| {
            (!names.is_empty()).then(|| format!("{before} {}{after}", names.join(", ")))
        };
        let parts = [
            success.map(str::to_owned),
            named("the test itself failed for", &broken, ""),
            named(
                if self.scope == Scope::Selected {
                    "no selected mistake turns"
                } else {
                    "nothing turns"
                },
                &never_red,
                " red",
            ),
            named(
                if self.scope == Scope::Selected {
                    "no selected guarantee notices"
                } else {
                    "no guarantee notices"
                },
                &survivors,
                "",
            ),
            named("not tried:", &untried, ""),
            named("not tested:", &[untested, undecided].concat(), ""),
        ];
        Ending { exit, reason: parts.into_iter().flatten().collect::<Vec<_>>().join("; ") }
    }

    fn guarantees_with(&self, proof: Proof) -> Vec<&str> {
        let judged = self.guarantees.iter().filter(|_| self.scope != Scope::Mistakes);
        judged
            .filter(|guarantee| guarantee.proof() == proof)
            .map(|guarantee| guarantee.id.as_str())
            .collect()
    }

    fn mistakes_with(&self, wanted: fn(&MistakeFate) -> bool) -> Vec<&str> {
        let judged = self.results.iter().filter(|_| self.scope != Scope::Guarantees);
        judged.filter(|result| wanted(&result.fate)).map(|result| result.mutant).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::{Fate, Outcome, ScenarioResult};
    use rstest::rstest;

    fn red() -> Reaction {
        Reaction::Violated { scenario: String::new(), step: String::new(), message: String::new() }
    }

    fn killed() -> MistakeFate {
        MistakeFate::Killed { guarantees: Vec::new() }
    }

    /// Each reaction is that of another guarantee.
    fn mistakes(reactions: Vec<Reaction>, fates: Vec<MistakeFate>, scope: Scope) -> Mistakes {
        let guarantees = reactions.into_iter().zip(1..).map(|(reaction, number)| Challenged {
            system: "shop".into(),
            feature: String::new(),
            id: format!("A-{number}"),
            promise: String::new(),
            mistakes: vec![Attempt { mutant: "a", reaction }],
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
    #[case(vec![red()], vec![killed()], Scope::Both, 0, "every guarantee turns red")]
    #[case(vec![red(), Reaction::Holds], vec![killed()], Scope::Both, 5, "nothing turns A-2 red")]
    #[case(vec![red(), Reaction::Holds], vec![killed()], Scope::Guarantees, 5, "nothing turns A-2 red")]
    #[case(vec![red(), Reaction::Holds], vec![killed()], Scope::Mistakes, 0, "no selected mistake goes unnoticed")]
    #[case(vec![red()], vec![killed(), MistakeFate::Survived], Scope::Both, 5, "no guarantee notices b")]
    #[case(vec![red()], vec![killed(), MistakeFate::Survived], Scope::Guarantees, 0, "every selected guarantee turns red")]
    #[case(vec![red()], vec![killed(), MistakeFate::Stillborn { reason: String::new() }], Scope::Both, 0, "every guarantee")]
    #[case(vec![red()], vec![killed(), MistakeFate::Undecided { reason: String::new() }], Scope::Both, 0, "not tested: b")]
    #[case(vec![red(), Reaction::Blocked { reason: String::new() }], vec![killed()], Scope::Both, 4, "not tested: A-2")]
    #[case(vec![], vec![MistakeFate::NotApplicable { reason: String::new() }], Scope::Mistakes, 4, "no mistake proves anything")]
    #[case(vec![Reaction::Holds, Reaction::Broken { reason: String::new() }], vec![killed()], Scope::Both, 3, "failed for A-2; nothing")]
    fn guarantees_and_mistakes_make_an_exit_code(
        #[case] reactions: Vec<Reaction>,
        #[case] fates: Vec<MistakeFate>,
        #[case] scope: Scope,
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
        let ending = MutationRun::from(&mutation).exit();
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
            mistakes: mistakes(vec![red()], vec![killed()], Scope::Both),
            ..MutationRun::from(&mutation)
        };
        assert_eq!(run.exit().exit, Exit::Survived);
    }
}
