//! `mutate`: breaks each guarantee on purpose and checks that its scenarios notice.
//!
//! A mutant is a deliberately broken variant of the manifests. The built-in systems come with their
//! own mutants, and a `Trial` is one of these with the scenarios that must notice it. A system from
//! the config file (an "own" system) gets a `MistakeExperiment` instead. That tries the general
//! mistakes, which are common errors in any manifests, and targeted mutants, which are derived from
//! the system's scenarios. The baseline is the run on the unchanged manifests.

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

/// How often each scenario runs.
const REPEAT: usize = 1;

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

        let (own_systems, other_systems): (Vec<_>, Vec<_>) = selection
            .names(&config)?
            .into_iter()
            .partition(|name| config.systems.own.contains_key(name));
        let is_mixed = !own_systems.is_empty() && !other_systems.is_empty();
        if is_mixed && !selection.names_given().is_empty() {
            return Err(CommandError::usage(format!(
                "{} is your own system and {} is not; mutate them in separate runs",
                own_systems[0], other_systems[0]
            )));
        }

        let mut available: Vec<&str> = Vec::new();
        if !own_systems.is_empty() {
            available.extend(MISTAKES.iter().map(|mistake| mistake.mutant.name));
        }
        if !other_systems.is_empty() {
            available.extend(BUILT_INS.mutants().map(|mutant| mutant.name));
        }
        if !own_systems.is_empty() {
            // `check_targeted_names` checks these once the manifests are read.
            let wanted = self.mutants.iter().map(String::as_str);
            available.extend(wanted.filter(|name| TargetedMutant::is_possible_name(name)));
        }

        for wanted in self.mutants.iter().map(String::as_str) {
            let is_built_in = BUILT_INS.mutants().any(|mutant| mutant.name == wanted);
            if !is_built_in && !available.contains(&wanted) {
                return Err(unknown_mutant(wanted, &available));
            }
        }
        Ok(())
    }

    /// Returns the selection flags with their defaults filled in. The user's own systems run the
    /// applications that the config file names, as in `verify`.
    fn effective_selection(&self, config: &Config) -> SelectionArgs {
        let mut selection_args = self.what.or_everything(config);
        let has_only_own_systems = selection_args
            .selection()
            .names_given()
            .iter()
            .all(|name| config.systems.own.contains_key(name));
        selection_args.applications = if has_only_own_systems {
            config.run_applications.clone()
        } else {
            Some(BUILT_INS.systems().filter_map(BuiltIn::worker).map(str::to_owned).collect())
        };
        selection_args
    }

    /// Whether `--mutant` selects this mutant. Without the flag, all are selected.
    fn selects(&self, mutant: &mutants::Mutant) -> bool {
        self.mutants.is_empty() || self.mutants.iter().any(|name| name == mutant.name)
    }

    /// Tries the mutants. On the local target, this is called inside the node.
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let config = arguments.config()?;
        let selection_args = self.effective_selection(&config);
        let keep = false;
        let mut session = RunSession::open(
            &selection_args,
            &config,
            |runtime, events| show_progress(runtime, events, arguments.color),
            keep,
            ScenarioKeeper::default(),
        )?;
        let notes = session.remarks();
        let evidence = nearby(session.folder());

        let trials = self.select_mutants(&session, &config);
        let mistake_experiments = self.select_mistakes(&session, &config);
        if let Err(problem) = self.check_targeted_names(&mistake_experiments) {
            session.finish();
            session.close()?;
            return Err(problem);
        }

        let mut run = self.run_experiments(&session, &trials, &mistake_experiments);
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
        Ok(if panics::has_panicked() { Exit::Bug } else { run.exit().exit })
    }

    /// Returns the selected mutants of the built-in systems and of the generic features, which
    /// apply to any manifests.
    fn select_mutants(&self, session: &RunSession, config: &Config) -> Vec<Trial> {
        let selection = self.what.selection();
        let mut trials = Trial::for_selected_mutants(BUILT_INS, &session.subjects.all, |mutant| {
            selection.includes_guarantee(mutant.guarantee) && self.selects(mutant)
        });
        trials.retain(|trial| !is_exempt(config, &trial.system, trial.mutant.guarantee));
        // A guarantee of the user's own system may have the same id as a built-in one.
        trials.retain(|trial| {
            !config.systems.own.contains_key(&trial.system) || !self.mutants.is_empty()
        });
        let is_named = !selection.names_given().is_empty();
        trials.retain(|trial| fits_its_manifests(trial, session, is_named));
        trials
    }

    /// The general mistakes and the targeted ones, for each system of the config file.
    fn select_mistakes(&self, session: &RunSession, config: &Config) -> Vec<MistakeExperiment> {
        let selection = self.what.selection();
        let mistakes: Vec<&GeneralMistake> =
            MISTAKES.iter().filter(|mistake| self.selects(&mistake.mutant)).collect();
        let names_targeted_mutant =
            self.mutants.iter().any(|name| TargetedMutant::is_possible_name(name));
        let has_mutants = !mistakes.is_empty() || names_targeted_mutant;

        let mut mistake_experiments = Vec::new();
        for subject in &session.subjects.all {
            if !config.systems.own.contains_key(&subject.system.name) {
                continue;
            }

            let mut cases = Case::of(std::slice::from_ref(subject), REPEAT, |guarantee, _| {
                selection.includes_guarantee(guarantee)
            });
            cases.retain(|case| !is_exempt(config, &subject.system.name, &case.guarantee));
            if has_mutants && !cases.is_empty() {
                mistake_experiments
                    .push(self.mistake_experiment_for(session, subject, cases, &mistakes));
            }
        }
        mistake_experiments
    }

    /// Combines the selected cases of one system with the mistakes and its targeted mutants.
    fn mistake_experiment_for(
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
        let all_cases = Case::of(std::slice::from_ref(subject), REPEAT, |_, _| true);
        let all_cases = session.wait_for(Case::for_each_redis(all_cases));
        let mut targeted = TargetedMutant::for_cases(&all_cases, &set);
        targeted.retain(|targeted| {
            cases.iter().any(|case| case.guarantee == targeted.original.guarantee)
                && self.selects(targeted.mutant)
        });
        MistakeExperiment::new(set, cases, mistakes, targeted, is_target_in_use)
    }

    /// Rejects a `--mutant` that looks like the name of a targeted mutant but matches none. These
    /// names are known only once the manifests are read.
    fn check_targeted_names(
        &self,
        mistake_experiments: &[MistakeExperiment],
    ) -> Result<(), CommandError> {
        let known: Vec<&str> = mistake_experiments
            .iter()
            .flat_map(MistakeExperiment::mutant_names)
            .chain(BUILT_INS.mutants().map(|mutant| mutant.name))
            .collect();
        let unknown = self
            .mutants
            .iter()
            .find(|name| TargetedMutant::is_possible_name(name) && !known.contains(&name.as_str()));
        match unknown {
            Some(name) => Err(CommandError::usage(format!(
                "the selected guarantees have no mutant {name}; a run without --mutant lists \
                 theirs"
            ))),
            None => Ok(()),
        }
    }

    /// Runs the baseline, then the mutants and the mistakes.
    fn run_experiments(
        &self,
        session: &RunSession,
        trials: &[Trial],
        mistake_experiments: &[MistakeExperiment],
    ) -> MutationRun {
        let of_mutants = trials.iter().map(|trial| trial as &dyn Experiment);
        let of_mistakes =
            mistake_experiments.iter().map(|experiment| experiment as &dyn Experiment);
        let mut experiments = Experiments::new(of_mutants.chain(of_mistakes), session);

        let mut run = MutationRun::default();
        run.mistakes.scope = self.scope();
        run.mutation.baseline.scenarios = experiments.run_baseline(self.baseline == Baseline::Skip);

        let has_all_guarantees = self.what.selection().guarantees.is_empty();
        for experiment in mistake_experiments {
            session.wait_for(add_other_findings(
                &mut run.mutation.baseline,
                experiment.subject(),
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
            // These events apply to any Redis, and some built-in systems leave their mutants out.
            let mut without_general_events = BUILT_INS
                .systems()
                .filter(|system| system.generic_mutants == GenericMutants::OfFailoverAndUses);
            is_named
                || without_general_events.all(|system| system.manifests_folder() != trial.system)
        }
        // The mutants for failover and for the uses of Redis fit only some manifests, so `change`
        // is tried on a copy.
        (_, mutants::Change::Objects(change)) if case.is_generic() => session
            .wait_for(case.subject.manifests())
            .is_ok_and(|set| change(&mut set.as_ref().clone())),
        _ => true,
    }
}

/// Whether these are the manifests of a built-in system that comes with an example worker.
fn has_example_worker(manifests: &str) -> bool {
    BUILT_INS
        .systems()
        .any(|system| system.worker().is_some() && system.generic_manifests() == manifests)
}
