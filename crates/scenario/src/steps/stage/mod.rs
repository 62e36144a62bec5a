//! The stage of a scenario: its manifests, the target that runs them, and the result of applying
//! them.
//!
//! Each scenario's `World` has one [`ScenarioStage`]. The first steps load a set of manifests and
//! apply it, and later steps reach both through the stage. The child modules add methods for one
//! topic each.

pub mod admission;
pub(crate) mod assumed;
pub(super) mod crash;
pub mod example_api;
pub mod invented;
pub(super) mod jobs;
mod late_policies;
pub mod live;
pub(super) mod names;
pub(super) mod obstacles;
pub mod services;
pub mod variants;
pub mod workload;

mod allowed;
mod apply;
mod changes;
mod exporters;
mod places;
mod release;
mod scratch;
mod sets;
mod stand_ins;
mod start;
mod tools;

use crate::{
    case::{Case, Environments},
    steps::{Failure, StepResult},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_evidence::{Evidence, Recorded, diagnose};
use redis_conformance_manifest::{
    ManifestSet, ObjectKey, Roles,
    applications::{ApplicationAnalysis, RedisUsage, Use},
    roles::Redis,
};
use redis_conformance_observation::events::FilledResource;
use redis_conformance_plan::built_in::BuiltIns;
use redis_conformance_runbook::{Scratch, ToolScope};
use redis_conformance_target::{Applied, ContainerRef, RefusedObject, Target, TargetError};
use redis_conformance_verdicts::{Note, NoteKind};
pub(super) use scratch::BACKUP_FILE;
use serde_json::Value;
pub(crate) use sets::file_near;
use std::{cell::OnceCell, collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

/// The manifests and the target of one scenario, with the notes and assumptions for its report.
pub struct ScenarioStage {
    pub case: Case,
    pub evidence: Evidence,
    /// Sentences that the report shows beside the outcome.
    pub(in crate::steps) notes: Vec<Note>,
    /// The example programs that ran in place of images.
    pub(crate) example_programs: Vec<String>,
    /// The ways in which this run differs from production.
    pub(crate) assumptions: assumed::ScenarioAssumptions,
    /// The pool of environments from which the scenario takes its target.
    pub(in crate::steps) environments: Arc<Environments>,

    /// The target, wrapped so that its calls are recorded as evidence. `None` until its first use.
    pub target: Option<Arc<dyn Target>>,
    /// The same target, without the recording of its calls.
    unrecorded_target: Option<Arc<dyn Target>>,

    /// The current manifests. `None` until a step loads them.
    pub set: Option<Arc<ManifestSet>>,
    /// Which objects of the set were generated, or changed to fit the cluster.
    stand_ins: stand_ins::SetStandIns,
    /// The set with its stand-ins, before any step changed it.
    set_as_loaded: Option<Arc<ManifestSet>>,
    /// The name of the variant of the manifests that the set is from, if the user wrote that
    /// variant.
    pub(in crate::steps) overlay: Option<String>,
    /// The roles of the set's containers, computed at the first use.
    pub roles: OnceCell<Arc<Roles>>,
    /// The applications of the whole manifests, if the set holds only the objects that Redis needs.
    pub(in crate::steps) applications: Option<Arc<ApplicationAnalysis>>,
    /// The use of Redis, such as a cache, if a step has stated one.
    pub(in crate::steps) stated_use: Option<Use>,

    /// The target's report on the applied objects. `None` until a step applies them.
    pub applied: Option<Applied>,
    /// Whether the case's mutant has changed something. A mutant is a deliberate change to the
    /// manifests, which the scenario must detect.
    pub(in crate::steps) is_mutated: bool,
    /// Whether the set holds only the objects that Redis needs, with a stand-in for each one that
    /// is in no file.
    has_only_needed_objects: bool,
    /// Whether the manifests did not start, in this scenario or in another with the same ones.
    has_failed_to_start: bool,
    /// Whether the remaining checks have only the manifests, because Redis did not start.
    pub(in crate::steps) reads_only_files: bool,
    /// The objects that were left out because the API server refuses them.
    pub(super) refused_objects: Vec<RefusedObject>,
    /// A storage class that must not be created, because the scenario tests its absence.
    pub(in crate::steps) absent_class: Option<String>,
    /// The pods whose processes the steps may kill or freeze.
    pub(in crate::steps) signalled: Option<redis_conformance_target::Signalled>,
    /// The folder in which blocks run. `None` until a step needs it.
    scratch: Option<Arc<Scratch>>,
    /// The copy of the manifests in that folder, if steps read it in place of the user's files.
    tree_copy: Option<PathBuf>,
}

impl ScenarioStage {
    pub(in crate::steps) fn new(
        case: Case,
        environments: Arc<Environments>,
        evidence: Evidence,
    ) -> Self {
        Self {
            case,
            evidence,
            notes: Vec::new(),
            example_programs: Vec::new(),
            assumptions: assumed::ScenarioAssumptions::default(),
            environments,
            target: None,
            unrecorded_target: None,
            set: None,
            stand_ins: stand_ins::SetStandIns::default(),
            set_as_loaded: None,
            overlay: None,
            roles: OnceCell::new(),
            applications: None,
            stated_use: None,
            applied: None,
            is_mutated: false,
            has_only_needed_objects: false,
            has_failed_to_start: false,
            reads_only_files: false,
            refused_objects: Vec::new(),
            absent_class: None,
            signalled: None,
            scratch: None,
            tree_copy: None,
        }
    }

    /// Returns the writer of this scenario's evidence folder.
    pub fn evidence(&self) -> &Evidence {
        &self.evidence
    }

    /// Adds a sentence to the report, such as a measured figure or a stated loss.
    pub fn note(&mut self, note: impl Into<String>) {
        self.add_note(NoteKind::Observation.note(note));
    }

    /// Reports that a claim of the system's design document is wrong.
    pub(in crate::steps) fn refute(&mut self, refutation: impl Into<String>) {
        self.add_note(NoteKind::Refutation.note(refutation));
    }

    fn add_note(&mut self, note: Note) {
        self.evidence.timeline("note", serde_json::json!({ "note": note }));
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Returns a failure if a container ran into a limit of this machine.
    pub(in crate::steps) async fn limit_hit(&self) -> Option<Failure> {
        self.unrecorded_target.as_ref()?.limit_hit().await.map(Failure::from)
    }

    /// Saves the target's diagnostics as evidence.
    pub(in crate::steps) async fn gather_diagnostics(&self) {
        if let Some(target) = &self.target {
            diagnose(target.as_ref(), &self.evidence).await;
        }
    }

    /// Releases the environment and the scratch folder. That shuts the target down unless other
    /// scenarios still share it.
    pub(in crate::steps) async fn release_target(&mut self) -> StepResult {
        self.unrecorded_target = None;
        self.environments.give_back(&self.case, self.target.take()).await?;
        self.remove_scratch().await
    }

    /// Returns the target without creating one. `None` if there is none yet, or if only the
    /// manifests are being checked.
    pub(in crate::steps) fn existing_target(&self) -> Option<&Arc<dyn Target>> {
        if self.reads_only_files { None } else { self.target.as_ref() }
    }

    /// Returns the timeout for waits for which neither the manifests nor the feature give one.
    pub fn default_timeout(&self) -> Duration {
        self.environments.patience()
    }

    /// Returns the current manifests. Fails if no step has loaded any.
    pub fn set(&self) -> StepResult<Arc<ManifestSet>> {
        self.set.clone().ok_or_else(|| {
            Failure::broken("no manifests were named by a Given; begin with: Given Redis runs")
        })
    }

    /// Returns the role of each container in the manifests: Redis, Sentinel, exporter or client.
    pub fn roles(&self) -> StepResult<Arc<Roles>> {
        let set = self.set()?;
        Ok(Arc::clone(self.roles.get_or_init(|| Arc::new(Roles::of(&set)))))
    }

    /// Returns what the manifests say about the applications that use Redis. Their passwords are
    /// also registered as secrets, so that the evidence redacts them.
    pub(in crate::steps) fn applications(&self) -> StepResult<Arc<ApplicationAnalysis>> {
        let applications = match &self.applications {
            Some(applications) => Arc::clone(applications),
            None => Arc::new(ApplicationAnalysis::from_set(self.written_manifests()?.as_ref())),
        };
        applications.register_secrets(self.evidence.redactor());
        Ok(applications)
    }

    /// Returns how the applications use a Redis, for example as a cache or a queue.
    ///
    /// The use that a step of the scenario has stated overrides that of the config file.
    pub(in crate::steps) fn usage(
        &self,
        applications: &ApplicationAnalysis,
        redis: &Redis,
    ) -> RedisUsage {
        if self.case.tagged_event().is_some() {
            let subject = &self.case.subject;
            let mut usage = subject.config.usage(applications, redis);
            usage.is_production_broker &= !subject.parts.is_development_overlay;
            return usage;
        }

        let is_under_test = self.redis().is_ok_and(|own| own.role.server.id == redis.server.id);
        let stated_by_step = if is_under_test { self.stated_use } else { None };
        let stated_use = stated_by_step
            .or_else(|| self.case.subject.config.stated_use(&redis.server.id.workload));
        // Report every finding in full, also one that does not matter for this use.
        let hides_findings = false;
        applications.usage(redis, stated_use, hides_findings)
    }

    /// Returns the target. The first call takes an environment from the pool.
    pub async fn target(&mut self) -> StepResult<Arc<dyn Target>> {
        if self.reads_only_files {
            return Err(Failure::broken("Redis did not start"));
        }
        if let Some(target) = &self.target {
            return Ok(Arc::clone(target));
        }

        let target = self.environments.take(&self.case).await?;
        if let Some(signalled) = self.signalled {
            target.prepare_for_signals(signalled);
        }
        self.unrecorded_target = Some(Arc::clone(&target));
        let target: Arc<dyn Target> =
            Arc::new(Recorded::new(target, self.evidence().clone(), self.case.manner()));
        self.target = Some(Arc::clone(&target));

        // An event that fills a volume needs volumes whose size can be changed.
        let fills_volume = self
            .case
            .injected_events()
            .any(|event| event.traits().fills == Some(FilledResource::Volume));
        if fills_volume {
            match target.make_volumes_resizable().await {
                // The step that injects the event reports missing support later, once it knows
                // which Redis it is about.
                Ok(()) | Err(TargetError::Unsupported(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(target)
    }

    /// Returns the target for the `kubectl` of a runbook. The objects that it applies are changed
    /// to fit the cluster, as the manifests were.
    pub(in crate::steps) async fn target_of_runbooks(&mut self) -> StepResult<Arc<dyn Target>> {
        let target = self.target().await?;
        // Before the manifests are applied, there are no changes to repeat.
        if self.applied.is_none() {
            return Ok(target);
        }
        let Some(unrecorded) = &self.unrecorded_target else { return Ok(target) };

        let stand_ins = self.stand_ins.clone();
        let written = self.written_manifests()?;
        let crashing_exporters: Vec<_> =
            self.left_out_exporters().into_iter().map(|crash| crash.exporter).collect();
        // Wrap the bare target again, with a function that edits the objects before each apply.
        let recorded =
            Recorded::new(Arc::clone(unrecorded), self.evidence.clone(), self.case.manner());
        Ok(Arc::new(recorded.with_object_editor(move |objects| {
            exporters::remove_from(
                stand_ins.fit_runbook_objects(&written.objects, objects),
                &crashing_exporters,
            )
        })))
    }

    /// Returns the context in which the tools of a runbook run.
    pub(in crate::steps) fn scope_of_runbooks(&self) -> ToolScope {
        ToolScope {
            options: self.case.subject.options.clone(),
            manifests: self.set.clone().unwrap_or_default(),
            not_started: self.not_started_by_config(),
            is_on_this_machine: false,
            variables: BTreeMap::new(),
            scratch: None,
        }
    }

    /// Adds the target's report on objects that were applied after the last `apply`, for example by
    /// a runbook or as a job.
    pub fn record_also_applied(&mut self, others: &Applied) {
        self.assumptions.extend(others.assumed.iter().cloned());
        if let Some(applied) = &mut self.applied {
            applied.without_program.extend_from_slice(&others.without_program);
            applied.fixtures.extend_from_slice(&others.fixtures);
            applied.assumed.extend_from_slice(&others.assumed);
            applied.stand_ins.extend(others.stand_ins.iter().cloned());
            applied.newer_stand_ins.extend(others.newer_stand_ins.iter().cloned());
            applied.pulled.extend(others.pulled.iter().cloned());
        }
    }

    /// Makes `set` the current manifests.
    pub fn replace_set(&mut self, set: Arc<ManifestSet>) {
        self.set = Some(set);
        self.roles = OnceCell::new();
    }

    /// Returns the target's report on the applied objects. Fails if no step has applied any.
    pub fn applied(&self) -> StepResult<&Applied> {
        self.applied.as_ref().ok_or_else(|| {
            Failure::broken("nothing was applied by an earlier step; begin with: Given Redis runs")
        })
    }

    /// Fetches an object from the cluster. `None` if it does not exist.
    pub(in crate::steps) async fn live_object(
        &mut self,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> StepResult<Option<Value>> {
        let key = ObjectKey { kind: kind.into(), namespace: namespace.into(), name: name.into() };
        Ok(self.target().await?.get(&key).await?)
    }

    /// Polls the target at each of its changes until `poll` is ready. Fails after `limit`, with a
    /// message that names the `goal`.
    pub async fn watch<T>(
        &self,
        limit: Duration,
        goal: String,
        poll: impl AsyncFn(&dyn Target) -> StepResult<Look<T>>,
    ) -> StepResult<T> {
        let target = self.existing_target().ok_or_else(|| {
            Failure::broken("nothing was applied by an earlier step; begin with: Given Redis runs")
        })?;
        Until::within(limit).on(target.changes()).met(goal, || poll(target.as_ref())).await
    }

    /// Runs a command in a container and returns its stdout. Fails unless it exits with 0.
    pub(crate) async fn exec_stdout(
        &mut self,
        container: &ContainerRef,
        command: &[&str],
    ) -> StepResult<String> {
        let stdin = b"";
        let output = self.target().await?.exec(container, command, stdin).await?;
        let stdout = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
        if output.code != 0 {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(Failure::broken(format!(
                "{} exits {} in {container}: {stdout} {}",
                command.join(" "),
                output.code,
                stderr.trim()
            )));
        }
        Ok(stdout)
    }

    /// Returns the systems that come with the program.
    pub(in crate::steps) fn built_ins(&self) -> BuiltIns {
        self.case.subject.config.built_ins
    }
}
