//! Finds the mistakes in feature files that can be seen without running anything.
//!
//! Examples are an undefined step, and a step that names an object, a file or a variant that does
//! not exist.

use super::{
    binding::{NeededObjects, format_problem, needed_objects, shadowing_definition_errors},
    refusals::refusals,
};
use crate::{
    case::{Case, Subject, Variant},
    steps::{
        resolve,
        stage::{services::services, variants::derivable},
    },
};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_base::{redact::Redactor, root::BaseFolder};
use redis_conformance_manifest::{ManifestSet, Place, Workload};
use redis_conformance_plan::{
    config_file::not_started_message,
    spec::{
        Coverage, Property, SpecError, StepLine, definitions, definitions::Definition,
        normalize_steps,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, btree_map::Entry},
    sync::Arc,
};

/// Returns the mistakes in these cases of one subject, in the order of their lines. Each message
/// begins with its file and line.
///
/// Also adds a remark to the subject that lists the workloads which a run would start.
///
/// # Errors
/// Fails if the features cannot be read again.
pub async fn dry_run(
    subject: &Subject,
    cases: &[Case],
    coverage: &Coverage,
) -> Result<Vec<String>, SpecError> {
    let definitions =
        definitions::read_definitions(&subject.system.documents, BaseFolder::CURRENT)?;
    let mut checker = DryRun {
        subject,
        definitions: &definitions,
        needs_by_step: HashMap::new(),
        redactor: Redactor::default(),
        mistakes: BTreeMap::new(),
        started_workloads: BTreeMap::new(),
    };

    let manifests = checker.load_manifests().await;
    if let Some(set) = &manifests {
        for case in cases {
            checker.record_started_workloads(case, UNCHANGED_MANIFESTS, set).await;
        }
        checker.check_start_key(set).await;
    }

    // The manifests may have a Redis that cannot be run here, such as an operator's custom
    // resource. The operator creates its pods and Services only in a cluster, so a step may name
    // objects that no manifest has. With `None`, no object is reported as missing.
    let are_all_objects_known = subject.untested().is_empty();
    let known_manifests = if are_all_objects_known { manifests } else { None };
    for case in cases {
        checker.check_scenario(case, known_manifests.as_ref()).await;
    }
    checker.remark_on_started_workloads();

    checker.check_steps_of_definitions();
    checker.check_shadowing_definitions()?;
    checker.check_citations(cases, coverage)?;

    Ok(checker.mistakes.values().map(|message| checker.redactor.text(message)).collect())
}

/// The name by which a step refers to the manifests themselves instead of a variant.
const UNCHANGED_MANIFESTS: &str = ".";

/// The state of the dry run of one subject.
struct DryRun<'a> {
    subject: &'a Subject,
    /// The team's own step definitions.
    definitions: &'a [Definition],
    /// The objects that each step needs, or why the step cannot run, cached by the step's type and
    /// text. The cache matters for an undefined step: the search for a similar step to suggest is
    /// slow, and the same typo is often copied to many scenarios.
    needs_by_step: HashMap<(StepType, String), NeededObjects>,
    /// Learns passwords from the manifests and the steps, and hides them in the messages.
    redactor: Redactor,
    /// The message of each mistake.
    mistakes: BTreeMap<MistakeKey, String>,
    /// The names of the workloads that a run would start.
    started_workloads: BTreeMap<WorkloadChoice, Vec<String>>,
}

/// Identifies a mistake. A wrong step in a definition is one mistake, however often it is used.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MistakeKey {
    place: Place,
    /// The first line of the message. The later lines say where the step is used.
    first_line: String,
}

/// Everything that decides which workloads a case starts. Cases that agree in these fields start
/// the same workloads, so those are looked up only once.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WorkloadChoice {
    variant: String,
    tests_one_redis: bool,
    runs_applications: bool,
    /// Whether the scenario tests a built-in event, such as a deleted pod.
    has_event: bool,
}

impl DryRun<'_> {
    fn add_mistake(&mut self, place: Place, message: String) {
        self.redactor.learn_from_output(message.as_bytes());
        let first_line = message.lines().next().unwrap_or_default().to_owned();
        self.mistakes.entry(MistakeKey { place, first_line }).or_insert(message);
    }

    /// Records a mistake in a step. `lines` starts with the line in the scenario. If that line uses
    /// a definition, the lines inside the definition follow, and the last is the step itself.
    fn add_step_mistake(&mut self, lines: &[StepLine], problem: &str) {
        for line in lines {
            self.redactor.learn_from_step(&line.text);
        }
        let place = lines.last().map_or_default(|line| line.place.clone());
        self.add_mistake(place, format_problem(lines, problem));
    }

    /// Loads the manifests and registers the subject's secrets with the redactor. If loading fails,
    /// records the error and returns `None`.
    async fn load_manifests(&mut self) -> Option<Arc<ManifestSet>> {
        let manifests = match self.subject.manifests().await {
            Ok(set) => Some(set),
            Err(error) => {
                self.add_mistake(error.place(), format!("{:#}", anyhow::Error::new(error)));
                None
            }
        };

        self.subject.register_secrets(&self.redactor);
        if let Some(set) = &manifests {
            set.register_secrets(&self.redactor);
        }
        manifests
    }

    async fn record_started_workloads(&mut self, case: &Case, variant: &str, set: &ManifestSet) {
        let choice = WorkloadChoice {
            variant: variant.to_owned(),
            tests_one_redis: case.tests_one_redis(),
            runs_applications: case.runs_applications(),
            has_event: case.tagged_event().is_some(),
        };
        if let Entry::Vacant(entry) = self.started_workloads.entry(choice) {
            entry.insert(case.started_workloads(set).await);
        }
    }

    fn remark_on_started_workloads(&self) {
        let names: BTreeSet<&str> =
            self.started_workloads.values().flatten().map(String::as_str).collect();
        if names.is_empty() {
            return;
        }

        let system = &self.subject.system.name;
        let names = Vec::from_iter(names).join(", ");
        self.subject.remark(format!("a run of {system} starts: {names}"));
    }

    /// Checks that each name under `start` in the config file is a workload of the manifests or of
    /// a variant.
    async fn check_start_key(&mut self, manifests: &Arc<ManifestSet>) {
        let system = &self.subject.system.name;
        let Some(names) = self.subject.config.systems.start.get(system) else { return };

        let mut sets = vec![Arc::clone(manifests)];
        for variant in self.subject.variant_names() {
            if let Variant::Overlay(_, Ok(set)) = self.subject.variant(&variant).await {
                sets.push(set);
            }
        }

        for name in names {
            let mut objects = sets.iter().flat_map(|set| &set.objects);
            let is_workload = objects.any(|object| object.is_called(name) && object.starts_pods());
            if !is_workload {
                let problem = format!(
                    "systems.{system}.start in the config file: the manifests have no workload \
                     {name}; correct or remove it"
                );
                self.add_mistake(Place::default(), problem);
            }
        }
    }

    /// Checks the steps of a scenario in order, and tracks which manifests they refer to. While
    /// those manifests are unknown, no object counts as missing.
    async fn check_scenario(&mut self, case: &Case, manifests: Option<&Arc<ManifestSet>>) {
        let mut current_set = manifests.cloned();
        // A step such as a shell command may create objects or files that we cannot foresee. After
        // such a step, nothing is reported as missing.
        let mut reports_missing = true;

        for (index, step) in case.scenario.steps.iter().enumerate() {
            let lines = case.scenario.source_lines(index);
            // A step such as `Given Redis runs` goes back from a variant to the manifests.
            if Property::TakesManifestsAsWritten.applies_to(step) {
                current_set = manifests.cloned();
            }

            let needed = self.check_step(step, &lines);
            for (kind, name) in needed {
                if kind == "variant" {
                    current_set = self.check_variant(case, &name, manifests, &lines).await;
                } else if kind == "file" {
                    if reports_missing {
                        self.check_file(&name, &lines);
                    }
                } else if let Some(set) = &current_set {
                    // Any other kind, such as "Service" or "Job", is an object of the manifests.
                    if reports_missing && let Err(missing) = resolve(set, kind, &name) {
                        self.add_step_mistake(&lines, &missing.to_string());
                    } else if let Some(workload) = workload_not_started(case, set, kind, &name) {
                        self.add_step_mistake(&lines, &not_started_message(&workload));
                    }
                }
            }

            if Property::MayAddObjects.applies_to(step) {
                reports_missing = false;
            }
        }

        // This comes last, because it reads what `check_step` has cached for each step.
        self.check_refusals(case);
    }

    /// Records a mistake if the step cannot run, for example because it is undefined. Otherwise
    /// returns the kind and name of each object that the step needs.
    fn check_step(&mut self, step: &Step, lines: &[StepLine]) -> Vec<(&'static str, String)> {
        let needs = self
            .needs_by_step
            .entry((step.ty, step.value.clone()))
            .or_insert_with(|| {
                needed_objects(step, self.subject.config.built_ins, self.definitions)
            })
            .clone();

        match needs {
            Ok(objects) => objects,
            Err(problem) => {
                self.add_step_mistake(lines, &problem);
                Vec::new()
            }
        }
    }

    fn check_file(&mut self, name: &str, lines: &[StepLine]) {
        let root = self.subject.config.repository_root();
        if !root.join(name).exists() {
            let problem =
                format!("there is no file {name}; write its path from {}", root.display());
            self.add_step_mistake(lines, &problem);
        }
    }

    /// Checks that a variant exists and loads. Returns its manifests if they are known.
    async fn check_variant(
        &mut self,
        case: &Case,
        name: &str,
        manifests: Option<&Arc<ManifestSet>>,
        lines: &[StepLine],
    ) -> Option<Arc<ManifestSet>> {
        match self.load_variant(name, manifests).await {
            Ok(Some(set)) => {
                self.record_started_workloads(case, name, &set).await;
                Some(set)
            }
            Ok(None) => None,
            Err(problem) => {
                self.add_step_mistake(lines, &problem);
                None
            }
        }
    }

    /// Returns the manifests of a variant, or the message of the mistake if it does not exist or
    /// load.
    ///
    /// `Ok(None)` means that its objects are unknown. That is so for a derived variant, because the
    /// run's edit may add objects to the manifests.
    async fn load_variant(
        &self,
        name: &str,
        manifests: Option<&Arc<ManifestSet>>,
    ) -> Result<Option<Arc<ManifestSet>>, String> {
        if name == UNCHANGED_MANIFESTS {
            return Ok(manifests.cloned());
        }

        match self.subject.variant(name).await {
            Variant::Overlay(_, Ok(set)) => {
                set.register_secrets(&self.redactor);
                Ok(Some(set))
            }
            Variant::Overlay(_, Err(error)) => Err(format!("{:#}", anyhow::Error::new(error))),
            // `Derived` only means that there is no overlay of this name. It may still be a typo.
            Variant::Derived if derivable().any(|derived| derived == name) => Ok(None),
            Variant::Derived => {
                let variant_names: Vec<String> = self
                    .subject
                    .variant_names()
                    .into_iter()
                    .chain(derivable().map(str::to_owned))
                    .collect();
                Err(format!("there is no variant {name}; there are: {}", variant_names.join(", ")))
            }
        }
    }

    /// Records the steps that a run would refuse, such as a shell block with a `kubectl` command
    /// that is not supported. Stops at the first undefined step, because the steps after it cannot
    /// be judged.
    fn check_refusals(&mut self, case: &Case) {
        for (index, step) in case.scenario.steps.iter().enumerate() {
            let needs = self.needs_by_step.get(&(step.ty, step.value.clone()));
            let can_run = needs.is_some_and(Result::is_ok);
            if !can_run {
                return;
            }

            for problem in refusals(case, index) {
                self.add_step_mistake(&case.scenario.source_lines(index), &problem);
            }
        }
    }

    /// Checks the steps inside the team's definitions, even if no scenario uses them. Skips the
    /// steps that depend on an argument or use another definition.
    fn check_steps_of_definitions(&mut self) {
        let definitions = self.definitions;
        for definition in definitions {
            for step in normalize_steps(definition.steps.clone(), definitions) {
                if !Definition::is_constant(&step) {
                    continue;
                }

                let uses_definition = definitions.iter().any(|other| other.matches(&step));
                if !uses_definition {
                    // Only the recorded mistake matters here, and not the objects.
                    self.check_step(&step, &[StepLine::new(&step, &definition.place.file)]);
                }
            }
        }
    }

    /// Records each definition that matches the text of a built-in step, and would thus replace it.
    fn check_shadowing_definitions(&mut self) -> Result<(), SpecError> {
        let subject = self.subject;
        for error in shadowing_definition_errors(&subject.system, subject.options.root())? {
            let place = match &error {
                SpecError::Form { place, .. } => place.clone(),
                _ => Place::default(),
            };
            self.add_mistake(place, error.to_string());
        }
        Ok(())
    }

    /// Records where a guarantee of these cases does not match the document that it cites.
    fn check_citations(&mut self, cases: &[Case], coverage: &Coverage) -> Result<(), SpecError> {
        let subject = self.subject;
        for (id, mismatches) in &coverage.mismatches {
            let Some(case) = cases.iter().find(|case| case.guarantee == *id) else { continue };

            for document in &subject.system.documents {
                if document.path != case.scenario.place.file {
                    continue;
                }

                let place = Place { column: 0, ..document.place_of(id, BaseFolder::CURRENT)? };
                for mismatch in mismatches {
                    let message = format!("{place}: {} {}", mismatch.text, mismatch.fix);
                    self.add_mistake(place.clone(), message);
                }
            }
        }
        Ok(())
    }
}

/// Returns the workload that a step needs for this object, if the key `start` in the config file
/// keeps that workload from starting.
fn workload_not_started(case: &Case, set: &ManifestSet, kind: &str, name: &str) -> Option<String> {
    // A Service may be named with its port, as in `redis:6379`.
    let name = name.split(':').next()?;
    let left_out = case.excluded_workloads(set);

    let workload = set
        .workloads()
        .filter(|workload| left_out.contains(&workload.object.key()))
        .find(|workload| provides(set, workload, kind, name))?;
    Some(workload.object.report_name())
}

/// Whether the workload is the named object, or runs the pods behind the named Service.
fn provides<'s>(set: &'s ManifestSet, workload: &Workload<'s>, kind: &str, name: &str) -> bool {
    match kind {
        "Service" => {
            let keeps_running = workload.lasts();
            keeps_running && services(set, workload).any(|service| service.is_called(name))
        }
        "workload" | "Job" => workload.object.is_called(name),
        _ => false,
    }
}
