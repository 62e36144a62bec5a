//! Finds the mistakes in features that show without running anything.

use super::{
    binding::{Needs, described, hiding_definitions, needed_objects},
    refusals::refusals,
};
use crate::{
    base::{redact::Redactor, root::Root},
    config_file::not_under_start,
    manifest::{ManifestSet, Place, Workload},
    plan::spec::{
        Coverage, Line, Property, SpecError, as_meant,
        definitions::{self, Definition},
    },
    scenario::{
        case::{Case, Subject, Variant},
        steps::{
            resolve,
            stage::{services::services, variants::derivable},
        },
    },
};
use cucumber::gherkin::{Step, StepType};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, btree_map::Entry},
    sync::Arc,
};

/// The mistakes in these cases of one subject, in the order of their lines. Each message begins
/// with its file and line. The subject gets a remark with the workloads that a run would start.
///
/// # Errors
/// The features cannot be read again.
pub(crate) async fn dry_run(
    subject: &Subject,
    cases: &[Case],
    coverage: &Coverage,
) -> Result<Vec<String>, SpecError> {
    let own = definitions::of(&subject.system.documents, Root::CURRENT)?;
    let mut run = DryRun {
        subject,
        own: &own,
        known: HashMap::new(),
        redactor: Redactor::default(),
        found: BTreeMap::new(),
        started: BTreeMap::new(),
    };
    let set = match subject.manifests().await {
        Ok(set) => Some(set),
        Err(error) => {
            run.add(error.place(), format!("{:#}", anyhow::Error::new(error)));
            None
        }
    };
    subject.teach_secrets(&run.redactor);
    set.iter().for_each(|set| set.teach_secrets(&run.redactor));
    if let Some(set) = &set {
        for case in cases {
            run.record_start(case, ".", set).await;
        }
        run.check_start(set).await;
    }
    // An operator makes the objects of its Redis only when it runs.
    let set = set.filter(|_| subject.untested().is_empty());
    for case in cases {
        run.scenario(case, set.as_ref()).await;
    }
    run.remark_on_start();
    for definition in &own {
        let steps = as_meant(definition.steps.clone(), &own);
        for step in steps.iter().filter(|step| {
            Definition::is_constant(step) && !own.iter().any(|other| other.matches(step))
        }) {
            run.objects_of(step, &[Line::of(step, &definition.place.file)]);
        }
    }
    for error in hiding_definitions(&subject.system, subject.options.root())? {
        let place = if let SpecError::Form { place, .. } = &error {
            place.clone()
        } else {
            Place::default()
        };
        run.add(place, error.to_string());
    }
    for (id, mismatches) in &coverage.mismatches {
        let Some(case) = cases.iter().find(|case| case.guarantee == *id) else { continue };
        for document in subject
            .system
            .documents
            .iter()
            .filter(|document| document.path == case.scenario.place.file)
        {
            let place = Place { column: 0, ..document.place_of(id, Root::CURRENT)? };
            mismatches.iter().for_each(|mismatch| {
                run.add(place.clone(), format!("{place}: {} {}", mismatch.text, mismatch.fix));
            });
        }
    }
    Ok(run.found.values().map(|message| run.redactor.text(message)).collect())
}

/// The workload that a step needs for this name and that the key `start` leaves out.
fn not_started(case: &Case, set: &ManifestSet, kind: &str, name: &str) -> Option<String> {
    let name = name.split(':').next()?;
    let is_needed = |workload: &Workload<'_>| match kind {
        "Service" => {
            workload.lasts() && services(set, workload).any(|service| service.is_called(name))
        }
        _ => matches!(kind, "workload" | "Job") && workload.object.is_called(name),
    };
    let left_out = case.not_started(set);
    set.workloads()
        .filter(|workload| left_out.contains(&workload.object.key()))
        .find(is_needed)
        .map(|workload| workload.object.subject())
}

struct DryRun<'a> {
    subject: &'a Subject,
    own: &'a [Definition],
    /// The search for the nearest step is slow, and a mistake is often copied.
    known: HashMap<(StepType, String), Needs>,
    redactor: Redactor,
    /// By its place and its first line: a wrong step of a definition is one mistake, however often
    /// it is used.
    found: BTreeMap<(Place, String), String>,
    /// The workloads that start: by the variant, and by the properties of a case that decide them.
    started: BTreeMap<(String, [bool; 3]), Vec<String>>,
}

impl DryRun<'_> {
    fn add(&mut self, place: Place, message: String) {
        self.redactor.learn_from_output(message.as_bytes());
        self.found
            .entry((place, message.lines().next().unwrap_or_default().to_owned()))
            .or_insert(message);
    }

    fn add_step(&mut self, lines: &[Line], problem: &str) {
        lines.iter().for_each(|line| self.redactor.learn_from_step(&line.text));
        self.add(
            lines.last().map(|line| line.place.clone()).unwrap_or_default(),
            described(lines, problem),
        );
    }

    async fn record_start(&mut self, case: &Case, variant: &str, set: &ManifestSet) {
        let properties =
            [case.tests_one_redis(), case.runs_applications(), case.tagged_event().is_some()];
        if let Entry::Vacant(entry) = self.started.entry((variant.to_owned(), properties)) {
            entry.insert(case.started(set).await);
        }
    }

    fn remark_on_start(&self) {
        let names: BTreeSet<&str> = self.started.values().flatten().map(String::as_str).collect();
        if !names.is_empty() {
            self.subject.remark(format!(
                "a run of {} starts: {}",
                self.subject.system.name,
                Vec::from_iter(names).join(", ")
            ));
        }
    }

    /// Records each name under `start` that is no workload of the manifests or of a variant.
    async fn check_start(&mut self, own_set: &Arc<ManifestSet>) {
        let system = &self.subject.system.name;
        let Some(names) = self.subject.config.systems.start.get(system) else { return };
        let mut sets = vec![Arc::clone(own_set)];
        for variant in self.subject.variant_names() {
            if let Variant::Overlay(_, Ok(set)) = self.subject.variant(&variant).await {
                sets.push(set);
            }
        }
        for name in names {
            if !sets
                .iter()
                .flat_map(|set| &set.objects)
                .any(|object| object.is_called(name) && object.starts_pods())
            {
                let problem = format!(
                    "systems.{system}.start in the config file: the manifests have no workload \
                     {name}; correct or remove it"
                );
                self.add(Place::default(), problem);
            }
        }
    }

    /// Follows the manifests that the steps speak of. Where they are not known, no object counts as
    /// missing.
    async fn scenario(&mut self, case: &Case, own_set: Option<&Arc<ManifestSet>>) {
        let (mut set, mut has_more) = (own_set.cloned(), false);
        for (index, step) in case.scenario.steps.iter().enumerate() {
            let lines = case.scenario.lines(index);
            if Property::TakesManifestsAsWritten.is_of(step) {
                set = own_set.cloned();
            }
            for (kind, name) in self.objects_of(step, &lines) {
                if kind == "variant" {
                    set = self
                        .variant(&name, own_set)
                        .await
                        .inspect_err(|problem| self.add_step(&lines, problem))
                        .unwrap_or_default();
                    if let Some(set) = &set {
                        self.record_start(case, &name, set).await;
                    }
                } else if kind == "file" {
                    let root = self.subject.config.root();
                    if !has_more && !root.join(&name).exists() {
                        self.add_step(
                            &lines,
                            &format!(
                                "there is no file {name}; write its path from {}",
                                root.display()
                            ),
                        );
                    }
                } else if let Some(Err(missing)) =
                    set.as_ref().filter(|_| !has_more).map(|set| resolve(set, kind, &name))
                {
                    self.add_step(&lines, &missing.to_string());
                } else if let Some(workload) =
                    set.as_ref().and_then(|set| not_started(case, set, kind, &name))
                {
                    self.add_step(&lines, &not_under_start(&workload));
                }
            }
            has_more |= Property::MayAddObjects.is_of(step);
        }
        self.add_refusals(case);
    }

    /// What follows an undefined step cannot be judged.
    fn add_refusals(&mut self, case: &Case) {
        let is_valid = |step: &&Step| {
            self.known.get(&(step.ty, step.value.clone())).is_some_and(Result::is_ok)
        };
        let valid = case.scenario.steps.iter().take_while(is_valid).count();
        for index in 0..valid {
            for problem in refusals(case, index) {
                self.add_step(&case.scenario.lines(index), &problem);
            }
        }
    }

    /// The kind and name of each object that a step needs. A step that cannot run is recorded, and
    /// needs none.
    fn objects_of(&mut self, step: &Step, lines: &[Line]) -> Vec<(&'static str, String)> {
        let find = || needed_objects(step, self.subject.config.built_ins, self.own);
        let objects = self.known.entry((step.ty, step.value.clone())).or_insert_with(find).clone();
        objects.inspect_err(|problem| self.add_step(lines, problem)).unwrap_or_default()
    }

    /// The objects of a variant. A derived one may have more than the manifests, so they are not
    /// known.
    async fn variant(
        &self,
        name: &str,
        own_set: Option<&Arc<ManifestSet>>,
    ) -> Result<Option<Arc<ManifestSet>>, String> {
        if name == "." {
            return Ok(own_set.cloned());
        }
        match self.subject.variant(name).await {
            Variant::Overlay(_, Ok(set)) => {
                set.teach_secrets(&self.redactor);
                Ok(Some(set))
            }
            Variant::Overlay(_, Err(error)) => Err(format!("{:#}", anyhow::Error::new(error))),
            Variant::Derived if derivable().any(|known| known == name) => Ok(None),
            Variant::Derived => {
                let known: Vec<String> = self
                    .subject
                    .variant_names()
                    .into_iter()
                    .chain(derivable().map(str::to_owned))
                    .collect();
                Err(format!("there is no variant {name}; there are: {}", known.join(", ")))
            }
        }
    }
}
