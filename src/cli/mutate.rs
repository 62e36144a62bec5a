//! `mutate`: breaks each guarantee on purpose and checks that its scenarios notice.

use super::{
    Arguments, Problem,
    output::{print, print_error},
    panics,
    progress::shown,
    session::Session,
    what::What,
};
use crate::{
    config_file::Config,
    plan::{
        built_in::{BuiltIn, GenericMutants},
        mutants,
        mutants::mistakes::{MISTAKES, Mistake},
    },
    report::{Answers, Purpose, Style, answered_json, answered_text, nearby},
    scenario::{
        case::Case,
        run::{Challenge, Keeping, Trial, add_other_findings},
        selection::near,
    },
    survival::events::Needs,
    systems::BUILT_INS,
    verdicts::{
        Exit, Fate, MutantResult, Mutation, Outcome, ScenarioResult, Verdict,
        mistakes::{Mistakes, Scope},
    },
};
use clap::{Args, ValueEnum};
use std::io;

/// Test the tests: break the manifests on purpose and check that a scenario fails.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Make common mistakes in the manifests of your system, and see which guarantees notice
  redis-conformance mutate shop

  # Try every broken variant (mutant) of one system's manifests
  redis-conformance mutate mcp

  # Try the mutants of one guarantee
  redis-conformance mutate mcp --guarantee MCP-P5

  # Try all mutants of all built-in systems
  redis-conformance mutate")]
pub(super) struct Mutate {
    #[command(flatten)]
    pub(super) what: What,

    /// Try only the mutant with this name. Can be repeated.
    #[arg(long = "mutant", value_name = "NAME")]
    mutants: Vec<String>,

    /// Run the scenarios on the unchanged manifests first. Skip this if `verify` has just passed. Your own system always runs them.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t)]
    baseline: Baseline,

    /// Format of the results on standard output.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    format: TableFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Baseline {
    #[default]
    Run,
    Skip,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum TableFormat {
    #[default]
    Text,
    Json,
}

impl Mutate {
    /// Finds out, before anything starts, what would make the run useless.
    pub(super) fn check(&self, arguments: &Arguments) -> Result<(), Problem> {
        let config = arguments.config()?;
        let selection = self.what(&config).selection();
        selection.check_applications()?;
        let (own, others): (Vec<_>, Vec<_>) = selection.names(&config)?.into_iter().partition(|name| config.systems.own.contains_key(name));
        if !own.is_empty() && !others.is_empty() && !selection.names_given().is_empty() {
            return Err(Problem::usage(format!("{} is your own system and {} is not; mutate them in separate runs", own[0], others[0])));
        }
        let (specific, general) = (BUILT_INS.mutants().map(|mutant| mutant.name), MISTAKES.iter().map(|mistake| mistake.mutant.name));
        let specific: Vec<&str> = specific.collect();
        let mut known: Vec<&str> = general.clone().filter(|_| !own.is_empty()).collect();
        known.extend(specific.iter().filter(|_| !others.is_empty()));
        let is_unknown = |wanted: &&String| !known.contains(&wanted.as_str()) && !specific.contains(&wanted.as_str());
        let Some(wanted) = self.mutants.iter().find(is_unknown) else { return Ok(()) };
        if general.clone().any(|name| name == wanted) {
            return Err(Problem::usage(format!("{wanted} is a mistake for a system of the config file; name one: mutate SYSTEM")));
        }
        let near = near(wanted, known.iter().copied());
        let hint = if near.is_empty() { known.join(", ") } else { format!("did you mean {}?", near.join(" or ")) };
        Err(Problem::usage(format!("there is no mutant {wanted}; {hint}")))
    }

    /// What is tested. A team's systems run the applications of the config file, as in `verify`.
    fn what(&self, config: &Config) -> What {
        let mut what = self.what.or_everything();
        what.applications = if what.selection().names_given().iter().all(|name| config.systems.own.contains_key(name)) {
            config.run_applications.clone()
        } else {
            Some(BUILT_INS.systems().filter_map(BuiltIn::worker).map(str::to_owned).collect())
        };
        what
    }

    fn takes(&self, mutant: &mutants::Mutant) -> bool {
        self.mutants.is_empty() || self.mutants.iter().any(|name| name == mutant.name)
    }

    fn mistakes(&self) -> Vec<&'static Mistake> {
        MISTAKES.iter().filter(|mistake| self.takes(&mistake.mutant)).collect()
    }

    /// The selected cases of each system that gets the general mistakes.
    fn own_cases(&self, session: &Session, config: &Config) -> Vec<Vec<Case>> {
        let selection = self.what.selection();
        let mut systems = Vec::new();
        for subject in session.subjects.all.iter().filter(|subject| config.systems.own.contains_key(&subject.system.name)) {
            let cases = Case::of(std::slice::from_ref(subject), 1, |guarantee, _| selection.takes(guarantee));
            if !cases.is_empty() && !self.mistakes().is_empty() {
                systems.push(session.wait_for(Case::for_each_redis(cases)));
            }
        }
        systems
    }

    /// Tries the general mistakes on each system, with the cases that `passes` takes. It tries none after a red baseline.
    fn try_mistakes(&self, session: &Session, systems: &[Vec<Case>], mutation: &Mutation, passes: impl Fn(&Case) -> bool) -> Mistakes {
        let scope = match (self.what.selection().guarantees.is_empty(), self.mutants.is_empty()) {
            (false, true) => Scope::Guarantees,
            (true, false) => Scope::Mistakes,
            (false, false) => Scope::Selected,
            (true, true) => Scope::Both,
        };
        let mut all = Mistakes { scope, ..Mistakes::default() };
        for cases in systems {
            all.systems.push(cases[0].subject.system.name.clone());
            let Ok(set) = session.wait_for(cases[0].subject.manifests()) else { continue };
            if !mutation.has_green_baseline() || session.interrupted() {
                continue;
            }
            let challenge = Challenge {
                set: &set,
                cases,
                passing: cases.iter().filter(|case| passes(case)).collect(),
                mistakes: &self.mistakes(),
                is_target_in_use: self.what.place.target == "cluster",
            };
            let (guarantees, results) = challenge.run(&|cases| session.try_cases(Purpose::Mutants, cases));
            // What else might have noticed was not tried.
            if !session.interrupted() {
                all.guarantees.extend(guarantees);
                all.results.extend(results);
            }
        }
        all
    }

    /// Runs within the node.
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let config = arguments.config()?;
        let what = self.what(&config);
        let mut session =
            Session::open(&what, &config, |runtime, events| shown(runtime, events, arguments.color), false, Keeping::default())?;
        let of_selection = session.remarks();
        let mut trials =
            Trial::among(BUILT_INS, &session.subjects.all, |mutant| self.what.selection().takes(mutant.guarantee) && self.takes(mutant));
        // A team's id may equal that of a built-in guarantee.
        trials.retain(|trial| !config.systems.own.contains_key(&trial.system) || !self.mutants.is_empty());
        let own = self.own_cases(&session, &config);
        trials.retain(|trial| match (trial.baseline[0].tagged_event().map(|event| event.spec().needs), &trial.mutant.change) {
            // No application of the user's starts without --run-applications.
            _ if trial.baseline[0].runs_applications() => has_example_worker(&trial.system),
            _ if has_example_worker(&trial.system) && self.what.selection().names_given().is_empty() => false,
            (Some(Needs::Any | Needs::OldManifests | Needs::Request | Needs::Restore), _) => {
                let mut limited = BUILT_INS.systems().filter(|system| system.generic_mutants == GenericMutants::OfFailoverAndUses);
                limited.all(|system| system.manifests() != trial.system) || !self.what.selection().names_given().is_empty()
            }
            // The mutants of failover and of uses fit only some manifests.
            (_, mutants::Change::Objects(change)) if trial.baseline[0].is_generic() => {
                session.wait_for(trial.baseline[0].subject.manifests()).is_ok_and(|set| change(&mut set.as_ref().clone()))
            }
            _ => true,
        });
        // Several mutants share a baseline scenario: it is tried once.
        let mut baseline: Vec<Case> = Vec::new();
        let of_trials = trials.iter().flat_map(|trial| &trial.baseline).filter(|_| self.baseline == Baseline::Run);
        // A general mistake names no step that must fail, so a guarantee that is red already would seem to notice each.
        for case in of_trials.chain(own.iter().flatten()) {
            if !baseline.iter().any(|known| same(known, case)) {
                baseline.push(case.clone());
            }
        }
        let unchanged = if baseline.is_empty() { Vec::new() } else { session.try_cases(Purpose::Baseline, &baseline) };
        let of_baseline = |trial: &Trial| -> Vec<ScenarioResult> {
            let at = |case| baseline.iter().position(|known| same(known, case));
            trial.baseline.iter().filter_map(|case| at(case).map(|at| unchanged[at].clone())).collect()
        };
        // One scenario that notices is enough: the others are tried where the first did not.
        let mut results: Vec<MutantResult> = Vec::new();
        let mut tried: Vec<Vec<ScenarioResult>> = vec![Vec::new(); trials.len()];
        for first in [true, false] {
            let of_round = |trial: &Trial| if first { trial.mutated[..1].to_vec() } else { trial.mutated[1..].to_vec() };
            let open = |at: &usize| first || !matches!(results[*at].fate, Fate::Killed { .. });
            let chosen: Vec<usize> = (0..trials.len()).filter(open).collect();
            let cases: Vec<Case> = chosen.iter().flat_map(|&at| of_round(&trials[at])).collect();
            if cases.is_empty() || session.interrupted() {
                break;
            }
            let mut changed = session.try_cases(Purpose::Mutants, &cases).into_iter();
            for at in chosen {
                tried[at].extend(changed.by_ref().take(of_round(&trials[at]).len()));
            }
            results = trials.iter().zip(&tried).map(|(trial, own)| trial.judge(&of_baseline(trial), own)).collect();
        }
        let mut mutation =
            Mutation { baseline: Verdict { scenarios: unchanged, ..Verdict::default() }, mutants: results, interrupted: false };
        for cases in &own {
            let is_whole = self.what.selection().guarantees.is_empty();
            session.wait_for(add_other_findings(&mut mutation.baseline, &cases[0].subject, session.redactor(), is_whole));
        }
        let passes = |case: &Case| {
            let at = baseline.iter().position(|known| same(known, case));
            at.is_none_or(|at| mutation.baseline.scenarios[at].outcome == Outcome::Passed)
        };
        let mistakes = self.try_mistakes(&session, &own, &mutation, passes);
        if session.interrupted() {
            (mutation.interrupted, mutation.baseline.interrupted) = (true, true);
            // What else might have noticed was not tried.
            mutation.mutants.retain(|result| matches!(result.fate, Fate::Killed { .. }));
        }
        let folder = session.folder().to_path_buf();
        mutation.baseline.remarks = session.provider().remarks();
        let took = session.finish();
        of_selection.iter().for_each(|remark| super::output::print_error(&format!("note: {remark}")));
        let closed = session.close();
        let answers: Answers<'_> = trials
            .iter()
            .zip(&tried)
            .filter_map(|(trial, own)| Some(((trial.system.as_str(), trial.mutant.name), trial.answer(own)?)))
            .collect();
        print(&match self.format {
            TableFormat::Text => answered_text(&mutation, &answers, &mistakes, took, &Style::of(&io::stdout(), arguments.color)),
            TableFormat::Json => answered_json(&mutation, &answers, &mistakes, &what.place.target, took, env!("CARGO_PKG_VERSION")),
        })?;
        print_error(&format!("evidence: {}", nearby(&folder)));
        closed?;
        Ok(if panics::any() { Exit::Bug } else { mistakes.exit(&mutation).exit })
    }
}

fn has_example_worker(manifests: &str) -> bool {
    BUILT_INS.systems().any(|system| system.worker().is_some() && system.generic_manifests() == manifests)
}

/// Whether two cases try the same scenario of the same system.
fn same(left: &Case, right: &Case) -> bool {
    left.subject.system.name == right.subject.system.name
        && left.scenario.place == right.scenario.place
        && left.scenario.name == right.scenario.name
}
