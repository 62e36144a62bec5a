//! `mutate`: breaks each guarantee on purpose and checks that its scenarios notice.
//!
//! A mutant is a deliberately broken variant of the manifests. The built-in systems come with their
//! own mutants. A system from the config file gets general mistakes, and targeted mutants that are
//! derived from its scenarios.

use super::{
    CliArguments, CommandError, headings,
    output::{print, print_error},
    panics,
    progress::show_progress,
    selection_args::SelectionArgs,
    session::RunSession,
};
use crate::{
    config_file::Config,
    plan::{
        built_in::{BuiltIn, GenericMutants},
        mutants,
        mutants::mistakes::{GeneralMistake, MISTAKES},
    },
    report::{Style, mutation_run_json, mutation_run_text, nearby},
    scenario::{
        case::{Case, Subject},
        run::{
            Experiment, Experiments, MistakeExperiment, ScenarioKeeper, TargetedMutant, Trial,
            add_other_findings,
        },
        selection::similar_names,
    },
    survival::events::EventNeeds,
    systems::BUILT_INS,
    verdicts::{
        Exit,
        mistakes::{MutationRun, MutationScope},
    },
};
use clap::{Args, ValueEnum};
use std::{io, sync::Arc, time::Duration};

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
    pub(super) what: SelectionArgs,

    /// Try only the mutant with this name. Can be repeated.
    #[arg(long = "mutant", value_name = "NAME", help_heading = headings::SELECTION)]
    mutants: Vec<String>,

    /// Run the scenarios on the unchanged manifests first. Skip this if `verify` has just passed.
    /// Your own system always runs them.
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
    /// Checks the names of the systems and mutants before anything starts.
    pub(super) fn check(&self, arguments: &CliArguments) -> Result<(), CommandError> {
        let config = arguments.config()?;
        let selection = self.effective_selection(&config).selection();
        selection.check_applications()?;

        let (own, others): (Vec<_>, Vec<_>) = selection
            .names(&config)?
            .into_iter()
            .partition(|name| config.systems.own.contains_key(name));
        let is_mixed = !own.is_empty() && !others.is_empty();
        if is_mixed && !selection.names_given().is_empty() {
            return Err(CommandError::usage(format!(
                "{} is your own system and {} is not; mutate them in separate runs",
                own[0], others[0]
            )));
        }

        let mut available: Vec<&str> = Vec::new();
        if !own.is_empty() {
            available.extend(MISTAKES.iter().map(|mistake| mistake.mutant.name));
        }
        if !others.is_empty() {
            available.extend(BUILT_INS.mutants().map(|mutant| mutant.name));
        }
        if !own.is_empty() {
            // `check_targeted_names` checks these once the manifests are read.
            let wanted = self.mutants.iter().map(String::as_str);
            available.extend(wanted.filter(|name| TargetedMutant::may_be_called(name)));
        }

        for wanted in self.mutants.iter().map(String::as_str) {
            let is_built_in = BUILT_INS.mutants().any(|mutant| mutant.name == wanted);
            if !is_built_in && !available.contains(&wanted) {
                return Err(unknown_mutant(wanted, &available));
            }
        }
        Ok(())
    }

    /// Returns the selection flags with their defaults filled in. A team's systems run the
    /// applications of the config file, as in `verify`.
    fn effective_selection(&self, config: &Config) -> SelectionArgs {
        let mut what = self.what.or_everything(config);
        let has_only_own_systems =
            what.selection().names_given().iter().all(|name| config.systems.own.contains_key(name));
        what.applications = if has_only_own_systems {
            config.run_applications.clone()
        } else {
            Some(BUILT_INS.systems().filter_map(BuiltIn::worker).map(str::to_owned).collect())
        };
        what
    }

    /// Whether `--mutant` selects this mutant. Without the flag, all are selected.
    fn selects(&self, mutant: &mutants::Mutant) -> bool {
        self.mutants.is_empty() || self.mutants.iter().any(|name| name == mutant.name)
    }

    /// Tries the mutants. On the local target, this is called inside the node.
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let config = arguments.config()?;
        let what = self.effective_selection(&config);
        let mut session = RunSession::open(
            &what,
            &config,
            |runtime, events| show_progress(runtime, events, arguments.color),
            false,
            ScenarioKeeper::default(),
        )?;
        let notes = session.remarks();
        let evidence = nearby(session.folder());

        let trials = self.select_mutants(&session, &config);
        let challenges = self.select_mistakes(&session, &config);
        if let Err(problem) = self.check_targeted_names(&challenges) {
            session.finish();
            session.close()?;
            return Err(problem);
        }

        let mut run = self.run_experiments(&session, &trials, &challenges);
        run.mutation.baseline.exemptions =
            self.what.selection().exemptions(&session.subjects, &config);

        let took = session.finish();
        for note in &notes {
            print_error(&format!("note: {note}"));
        }
        let closed = session.close();
        print(&self.report(&run, took, arguments))?;
        print_error(&format!("evidence: {evidence}"));
        closed?;
        Ok(if panics::any() { Exit::Bug } else { run.exit().exit })
    }

    /// The mutants of the built-in systems and of the generic features.
    fn select_mutants(&self, session: &RunSession, config: &Config) -> Vec<Trial> {
        let selection = self.what.selection();
        let mut trials = Trial::among(BUILT_INS, &session.subjects.all, |mutant| {
            selection.includes_guarantee(mutant.guarantee) && self.selects(mutant)
        });
        trials.retain(|trial| !is_exempt(config, &trial.system, trial.mutant.guarantee));
        // A team's id may equal that of a built-in guarantee.
        trials.retain(|trial| {
            !config.systems.own.contains_key(&trial.system) || !self.mutants.is_empty()
        });
        trials.retain(|trial| {
            fits_its_manifests(trial, session, !selection.names_given().is_empty())
        });
        trials
    }

    /// The general mistakes and the targeted ones, for each system of the config file.
    fn select_mistakes(&self, session: &RunSession, config: &Config) -> Vec<MistakeExperiment> {
        let selection = self.what.selection();
        let mistakes: Vec<&GeneralMistake> =
            MISTAKES.iter().filter(|mistake| self.selects(&mistake.mutant)).collect();
        let names_targeted_mutant =
            self.mutants.iter().any(|name| TargetedMutant::may_be_called(name));
        let has_mutants = !mistakes.is_empty() || names_targeted_mutant;

        let mut challenges = Vec::new();
        for subject in &session.subjects.all {
            if !config.systems.own.contains_key(&subject.system.name) {
                continue;
            }

            let mut cases = Case::of(std::slice::from_ref(subject), 1, |guarantee, _| {
                selection.includes_guarantee(guarantee)
            });
            cases.retain(|case| !is_exempt(config, &subject.system.name, &case.guarantee));
            if has_mutants && !cases.is_empty() {
                challenges.push(self.challenge_for(session, subject, cases, &mistakes));
            }
        }
        challenges
    }

    /// Combines the selected cases of one system with the mistakes and its targeted mutants.
    fn challenge_for(
        &self,
        session: &RunSession,
        subject: &Arc<Subject>,
        cases: Vec<Case>,
        mistakes: &[&'static GeneralMistake],
    ) -> MistakeExperiment {
        let is_target_in_use = self.what.place.target == "cluster";
        let cases = session.wait_for(Case::for_each_redis(cases));
        let Ok(set) = session.wait_for(subject.manifests()) else {
            // The baseline reports why the manifests cannot be built.
            return MistakeExperiment::new(
                Arc::default(),
                cases,
                &[],
                Vec::new(),
                is_target_in_use,
            );
        };

        // Targeted mutants are numbered among all cases, so that a selection changes no name.
        let all_cases = Case::of(std::slice::from_ref(subject), 1, |_, _| true);
        let all_cases = session.wait_for(Case::for_each_redis(all_cases));
        let mut targeted = TargetedMutant::for_cases(&all_cases, &set);
        targeted.retain(|targeted| {
            cases.iter().any(|case| case.guarantee == targeted.original.guarantee)
                && self.selects(targeted.mutant)
        });
        MistakeExperiment::new(set, cases, mistakes, targeted, is_target_in_use)
    }

    /// The names of targeted mutants are known only once the manifests are read.
    fn check_targeted_names(&self, challenges: &[MistakeExperiment]) -> Result<(), CommandError> {
        let known: Vec<&str> = challenges
            .iter()
            .flat_map(MistakeExperiment::mutant_names)
            .chain(BUILT_INS.mutants().map(|mutant| mutant.name))
            .collect();
        let unknown = self
            .mutants
            .iter()
            .find(|name| TargetedMutant::may_be_called(name) && !known.contains(&name.as_str()));
        match unknown {
            Some(name) => Err(CommandError::usage(format!(
                "the selected guarantees have no mutant {name}; a run without --mutant lists \
                 theirs"
            ))),
            None => Ok(()),
        }
    }

    fn run_experiments(
        &self,
        session: &RunSession,
        trials: &[Trial],
        challenges: &[MistakeExperiment],
    ) -> MutationRun {
        let mutant_experiments = trials.iter().map(|trial| trial as &dyn Experiment);
        let mistake_experiments = challenges.iter().map(|challenge| challenge as &dyn Experiment);
        let mut experiments =
            Experiments::new(mutant_experiments.chain(mistake_experiments), session);
        let mut run = MutationRun::default();
        run.mistakes.scope = self.scope();
        run.mutation.baseline.scenarios = experiments.run_baseline(self.baseline == Baseline::Skip);

        let has_all_guarantees = self.what.selection().guarantees.is_empty();
        for challenge in challenges {
            session.wait_for(add_other_findings(
                &mut run.mutation.baseline,
                challenge.subject(),
                session.redactor(),
                has_all_guarantees,
            ));
        }

        experiments.run_changes(&mut run);
        run.mutation.baseline.remarks = session.provider().remarks();
        run
    }

    fn scope(&self) -> MutationScope {
        let has_all_guarantees = self.what.selection().guarantees.is_empty();
        let has_all_mutants = self.mutants.is_empty();
        match (has_all_guarantees, has_all_mutants) {
            (false, true) => MutationScope::Guarantees,
            (true, false) => MutationScope::Mistakes,
            (false, false) => MutationScope::Selected,
            (true, true) => MutationScope::Both,
        }
    }

    fn report(&self, run: &MutationRun, took: Duration, arguments: &CliArguments) -> String {
        match self.format {
            TableFormat::Text => {
                mutation_run_text(run, took, &Style::of(&io::stdout(), arguments.color))
            }
            TableFormat::Json => {
                mutation_run_json(run, &self.what.place.target, took, crate::base::build::VERSION)
            }
        }
    }
}

/// Returns the error for a `--mutant` that is not among the `available` names.
fn unknown_mutant(wanted: &str, available: &[&str]) -> CommandError {
    if MISTAKES.iter().any(|mistake| mistake.mutant.name == wanted) {
        return CommandError::usage(format!(
            "{wanted} is a mistake for a system of the config file; name one: mutate SYSTEM"
        ));
    }

    let similar = similar_names(wanted, available.iter().copied());
    let hint = if similar.is_empty() {
        available.join(", ")
    } else {
        format!("did you mean {}?", similar.join(" or "))
    };
    CommandError::usage(format!("there is no mutant {wanted}; {hint}"))
}

fn is_exempt(config: &Config, system: &str, guarantee: &str) -> bool {
    config.systems.exemptions.iter().any(|exemption| exemption.covers(system, guarantee))
}

/// Whether a mutant is worth trying on the manifests of its trial. Manifests that the user has
/// named (`is_named`) get every mutant that can apply.
fn fits_its_manifests(trial: &Trial, session: &RunSession, is_named: bool) -> bool {
    let case = &trial.baseline[0];
    // No application of the user's starts without --run-applications.
    if case.runs_applications() {
        return has_example_worker(&trial.system);
    }
    if has_example_worker(&trial.system) && !is_named {
        return false;
    }

    let needs = case.tagged_event().map(|event| event.spec().needs);
    match (needs, &trial.mutant.change) {
        (
            Some(
                EventNeeds::Any
                | EventNeeds::OldManifests
                | EventNeeds::Request
                | EventNeeds::Restore,
            ),
            _,
        ) => {
            let mut limited = BUILT_INS
                .systems()
                .filter(|system| system.generic_mutants == GenericMutants::OfFailoverAndUses);
            is_named || limited.all(|system| system.manifests_folder() != trial.system)
        }
        // The mutants of failover and of uses fit only some manifests.
        (_, mutants::Change::Objects(change)) if case.is_generic() => session
            .wait_for(case.subject.manifests())
            .is_ok_and(|set| change(&mut set.as_ref().clone())),
        _ => true,
    }
}

fn has_example_worker(manifests: &str) -> bool {
    BUILT_INS
        .systems()
        .any(|system| system.worker().is_some() && system.generic_manifests() == manifests)
}
