//! `mutate`: breaks each guarantee on purpose and checks that its scenarios notice.
//!
//! There are three kinds of mutants:
//!
//! - Built-in mutants come with the built-in systems. A `Trial` is one of them with the scenarios
//!   that must notice it.
//! - General mistakes are common errors that can be made in any manifests.
//! - Targeted mutants are derived from a system's scenarios. Their names begin with `setting-` or
//!   `field-`.
//!
//! A system from the config file (an "own" system) gets a `MistakeExperiment`, which tries the last
//! two kinds.

use super::{
    CliArguments, CommandError, headings,
    output::{print, print_as, print_error},
    panics,
    progress::show_progress,
    selection_args::SelectionArgs,
    session::RunSession,
};
use clap::{Args, ValueEnum};
use redis_conformance_base::output::Syntax;
use redis_conformance_observation::events::EventNeeds;
use redis_conformance_plan::{
    built_in::{BuiltIn, GenericMutants},
    config_file::Config,
    mutants,
    mutants::mistakes::{GeneralMistake, MISTAKES},
};
use redis_conformance_report::{Style, mutation_run_json, mutation_run_text, nearby};
use redis_conformance_scenario::{
    case::{Case, Subject},
    run::{
        Experiment, Experiments, MistakeExperiment, RunScope, ScenarioKeeper, TargetedMutant,
        Trial, add_other_findings,
    },
    selection::similar_names,
};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_verdicts::{
    Exit,
    mistakes::{MutationRun, MutationScope},
};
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
        let has_own_systems = !own_systems.is_empty();
        let has_other_systems = !other_systems.is_empty();
        let has_named_systems = !selection.names_given().is_empty();
        if has_own_systems && has_other_systems && has_named_systems {
            return Err(CommandError::usage(format!(
                "{} is your own system and {} is not; mutate them in separate runs",
                own_systems[0], other_systems[0]
            )));
        }

        let mut available: Vec<&str> = Vec::new();
        if has_own_systems {
            available.extend(MISTAKES.iter().map(|mistake| mistake.mutant.name));
        }
        if has_other_systems {
            available.extend(BUILT_INS.mutants().map(|mutant| mutant.name));
        }
        if has_own_systems {
            // The targeted mutants are known only once the manifests are read. Until then, any name
            // with their prefix passes, and `check_targeted_names` checks it later.
            let wanted = self.mutants.iter().map(String::as_str);
            available.extend(wanted.filter(|name| TargetedMutant::has_targeted_prefix(name)));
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
    /// applications that the config file names, as in `verify`. Otherwise only the example workers
    /// run, which are applications that come with the built-in systems.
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

    /// Tries the mutants. On the local target, this is called inside the node, the sandbox in which
    /// local pods run.
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let config = arguments.config()?;
        let selection_args = self.effective_selection(&config);
        let keep_running = false;
        let mut session = RunSession::open(
            &selection_args,
            &config,
            |runtime, events| show_progress(runtime, events, arguments.color),
            keep_running,
            ScenarioKeeper::default(),
        )?;
        let notes = session.remarks();
        let evidence = nearby(session.folder());

        let trials = self.select_built_in_mutants(&session, &config);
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
        // The results are printed even if the cleanup fails.
        let cleanup_result = session.close();
        self.print_report(&run, took, arguments)?;
        print_error(&format!("evidence: {evidence}"));
        cleanup_result?;
        Ok(if panics::has_panicked() { Exit::Bug } else { run.exit().exit })
    }

    /// Returns the selected mutants of the built-in systems and of the generic features, which
    /// apply to any manifests.
    fn select_built_in_mutants(&self, session: &RunSession, config: &Config) -> Vec<Trial> {
        let selection = self.what.selection();
        let mut trials = Trial::for_selected_mutants(BUILT_INS, &session.subjects.all, |mutant| {
            selection.includes_guarantee(mutant.guarantee) && self.selects(mutant)
        });
        trials.retain(|trial| !is_exempt(config, &trial.system, trial.mutant.guarantee));
        // Mutants are matched to systems by the id of their guarantee. If the user's own system has
        // a guarantee `MCP-P5` too, it must not get the built-in mutants of that id, unless
        // `--mutant` asks for them.
        if self.mutants.is_empty() {
            trials.retain(|trial| !config.systems.own.contains_key(&trial.system));
        }

        let user_named_manifests = !selection.names_given().is_empty();
        trials.retain(|trial| fits_its_manifests(trial, session, user_named_manifests));
        trials
    }

    /// The general mistakes and the targeted ones, for each system of the config file.
    fn select_mistakes(&self, session: &RunSession, config: &Config) -> Vec<MistakeExperiment> {
        let selection = self.what.selection();
        let mistakes: Vec<&GeneralMistake> =
            MISTAKES.iter().filter(|mistake| self.selects(&mistake.mutant)).collect();
        let names_targeted_mutant =
            self.mutants.iter().any(|name| TargetedMutant::has_targeted_prefix(name));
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
        // An existing cluster has other users, so mistakes that open Redis to them are not made.
        let is_target_in_use = self.what.place.target == "cluster";
        let cases = session.wait_for(Case::for_each_redis(cases));
        let Ok(set) = session.wait_for(subject.manifests()) else {
            // The manifests cannot be built, so there is nothing to change. An experiment without
            // mutants still runs the baseline, which reports the reason.
            return MistakeExperiment::new(
                Arc::default(),
                cases,
                &[],
                Vec::new(),
                is_target_in_use,
            );
        };

        // The names of targeted mutants are numbered. They are derived from all cases and filtered
        // afterwards, so that a mutant has the same name with and without `--guarantee`.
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
        let unknown = self.mutants.iter().find(|name| {
            TargetedMutant::has_targeted_prefix(name) && !known.contains(&name.as_str())
        });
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
        let only_where_needed = self.baseline == Baseline::Skip;
        run.mutation.baseline.scenarios = experiments.run_baseline(only_where_needed);

        // The baseline also gets the findings of `check` that no scenario has reported.
        let has_all_guarantees = self.what.selection().guarantees.is_empty();
        let scope =
            if has_all_guarantees { RunScope::AllScenarios } else { RunScope::SomeScenarios };
        for experiment in mistake_experiments {
            session.wait_for(add_other_findings(
                &mut run.mutation.baseline,
                experiment.subject(),
                session.redactor(),
                scope,
            ));
        }

        experiments.run_changes(&mut run);
        run.mutation.baseline.remarks =
            session.provider().remarks().into_iter().map(Into::into).collect();
        run
    }

    /// Returns what the run can judge. A guarantee is judged only against all mistakes, and a
    /// mistake only against all guarantees. If both are narrowed, they are judged against each
    /// other.
    fn scope(&self) -> MutationScope {
        let has_all_guarantees = self.what.selection().guarantees.is_empty();
        let has_all_mutants = self.mutants.is_empty();
        match (has_all_guarantees, has_all_mutants) {
            (false, true) => MutationScope::SomeGuarantees,
            (true, false) => MutationScope::SomeMistakes,
            (false, false) => MutationScope::SomeOfBoth,
            (true, true) => MutationScope::Everything,
        }
    }

    fn print_report(
        &self,
        run: &MutationRun,
        took: Duration,
        arguments: &CliArguments,
    ) -> Result<(), CommandError> {
        match self.format {
            TableFormat::Text => {
                print(&mutation_run_text(run, took, &Style::of(&io::stdout(), arguments.color)))
            }
            TableFormat::Json => {
                let version = redis_conformance_base::build::version();
                let json = mutation_run_json(run, &self.what.place.target, took, version);
                print_as(Syntax::Json, &json)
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

/// Whether the config file exempts the system from this guarantee.
fn is_exempt(config: &Config, system: &str, guarantee: &str) -> bool {
    config.systems.exemptions.iter().any(|exemption| exemption.covers(system, guarantee))
}

/// Whether a mutant is worth trying on the manifests of its trial. Manifests that the user has
/// named get every mutant that can apply. Without names, each built-in system chooses its generic
/// mutants.
fn fits_its_manifests(trial: &Trial, session: &RunSession, user_named_manifests: bool) -> bool {
    let case = &trial.baseline[0];

    // A scenario about applications needs an example worker, because no application of the user's
    // starts without --run-applications. By default, manifests with such a worker get only the
    // mutants of those scenarios.
    if case.runs_applications() {
        return has_example_worker(&trial.system);
    }
    if has_example_worker(&trial.system) && !user_named_manifests {
        return false;
    }

    let event_applies_to_any_redis = matches!(
        case.tagged_event().map(|event| event.spec().needs),
        Some(
            EventNeeds::Any | EventNeeds::OldManifests | EventNeeds::Request | EventNeeds::Restore
        )
    );
    if event_applies_to_any_redis {
        return user_named_manifests || !wants_only_failover_and_uses(&trial.system);
    }

    match &trial.mutant.change {
        // The mutants for failover and for the uses of Redis fit only some manifests. So `change`
        // is tried on a copy, and returns whether it found something to change.
        mutants::Change::Objects(change) if case.is_generic() => session
            .wait_for(case.subject.manifests())
            .is_ok_and(|set| change(&mut set.as_ref().clone())),
        _ => true,
    }
}

/// Whether these are the manifests of a built-in system that chooses only the generic mutants about
/// failover and about uses of Redis, such as a cache.
fn wants_only_failover_and_uses(manifests: &str) -> bool {
    BUILT_INS.systems().any(|system| {
        system.generic_mutants == GenericMutants::OfFailoverAndUses
            && system.manifests_folder() == manifests
    })
}

/// Whether these are the manifests of a built-in system that comes with an example worker.
fn has_example_worker(manifests: &str) -> bool {
    BUILT_INS
        .systems()
        .any(|system| system.worker().is_some() && system.generic_manifests() == manifests)
}
