//! The stage of a scenario: which manifests, on which target, and what applying them came to.

pub(crate) mod admission;
pub(crate) mod assumed;
pub(super) mod crash;
pub(crate) mod example_api;
pub(crate) mod invented;
pub(super) mod jobs;
mod late_policies;
pub(crate) mod live;
pub(super) mod names;
pub(super) mod obstacles;
pub(crate) mod services;
pub(crate) mod variants;
pub(super) mod workload;

mod allowed;
mod apply;
mod changes;
mod exporters;
mod places;
mod sets;
mod stand_ins;
mod start;
mod tools;

use crate::{
    base::wait::{Look, Until},
    manifest::{
        ManifestSet, ObjectKey, Roles,
        applications::{Applications, Usage, Use},
        roles::Redis,
    },
    plan::built_in::BuiltIns,
    report::evidence::{Evidence, Recorded, diagnose},
    scenario::{
        case::{Case, Places},
        runbook::Scope,
        steps::{Failure, Step},
    },
    targets::{Applied, ContainerRef, Target},
};
use serde_json::Value;
pub(crate) use sets::file_near;
use std::{cell::OnceCell, collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};
use tempfile::TempDir;

/// What a scenario runs on.
pub(crate) struct Stage {
    pub(crate) case: Case,
    evidence: Evidence,
    /// What the report says beside the outcome.
    pub(in crate::scenario::steps) notes: Vec<String>,
    /// The example programs that ran in the place of images.
    pub(crate) fixtures: Vec<String>,
    pub(crate) assumed: assumed::Assumed,
    pub(in crate::scenario::steps) places: Arc<Places>,
    target: Option<Arc<dyn Target>>,
    /// The same target, without the recording of its calls.
    unrecorded: Option<Arc<dyn Target>>,
    set: Option<Arc<ManifestSet>>,
    stand_ins: stand_ins::StandIns,
    /// The set with its stand-ins, before any step changed it.
    as_read: Option<Arc<ManifestSet>>,
    /// The name of the user's variant that the set is from.
    pub(in crate::scenario::steps) overlay: Option<String>,
    /// The roles of its containers, found at the first use.
    roles: OnceCell<Arc<Roles>>,
    /// Those of the whole manifests, if the set holds only what Redis needs.
    pub(in crate::scenario::steps) applications: Option<Arc<Applications>>,
    /// The use that a step has stated.
    pub(in crate::scenario::steps) stated_use: Option<Use>,
    applied: Option<Applied>,
    /// The case's mutant has changed something.
    pub(in crate::scenario::steps) mutated: bool,
    /// The set holds only what Redis needs, and has a stand-in for all that is in no file.
    is_complete: bool,
    has_failed_to_start: bool,
    /// Redis did not start, and the remaining checks have only the manifests.
    pub(in crate::scenario::steps) reads_only_files: bool,
    /// The objects that were left out because the API server refuses them.
    pub(super) refused: Vec<crate::targets::Refusal>,
    /// A storage class that this scenario must not have.
    pub(in crate::scenario::steps) absent_class: Option<String>,
    /// The tree as this scenario may change it, and the folder that goes with the scenario.
    copy: Option<(PathBuf, TempDir)>,
}

impl Stage {
    pub(in crate::scenario::steps) fn new(
        case: Case,
        places: Arc<Places>,
        evidence: Evidence,
    ) -> Self {
        Self {
            case,
            evidence,
            notes: Vec::new(),
            fixtures: Vec::new(),
            assumed: assumed::Assumed::default(),
            places,
            target: None,
            unrecorded: None,
            set: None,
            stand_ins: stand_ins::StandIns::default(),
            as_read: None,
            overlay: None,
            roles: OnceCell::new(),
            applications: None,
            stated_use: None,
            applied: None,
            mutated: false,
            is_complete: false,
            has_failed_to_start: false,
            reads_only_files: false,
            refused: Vec::new(),
            absent_class: None,
            copy: None,
        }
    }

    /// Where this scenario's evidence goes.
    pub(crate) fn evidence(&self) -> &Evidence {
        &self.evidence
    }

    /// One sentence for the report: a measured figure, a stated loss.
    pub(crate) fn note(&mut self, note: impl Into<String>) {
        let note = note.into();
        self.evidence.timeline("note", serde_json::json!({ "note": note }));
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// The limit of this machine that a container ran into.
    pub(in crate::scenario::steps) async fn limit_hit(&self) -> Option<Failure> {
        self.unrecorded.as_ref()?.limit_hit().await.map(Failure::from)
    }

    /// Gathers what the target knows.
    pub(in crate::scenario::steps) async fn gather(&self) {
        if let Some(target) = &self.target {
            diagnose(target.as_ref(), &self.evidence).await;
        }
    }

    /// Gives the place back, which takes the target down unless others are still looking at it.
    pub(in crate::scenario::steps) async fn down(&mut self) -> Step {
        self.unrecorded = None;
        Ok(self.places.give_back(&self.case, self.target.take()).await?)
    }

    /// Where the scenario runs, once it runs anywhere.
    pub(in crate::scenario::steps) fn standing(&self) -> Option<&Arc<dyn Target>> {
        self.target.as_ref().filter(|_| !self.reads_only_files)
    }

    /// The timeout for what neither the manifests nor the document limit.
    pub(crate) fn default_timeout(&self) -> Duration {
        self.places.patience()
    }

    /// The set that this scenario speaks of.
    pub(crate) fn set(&self) -> Step<Arc<ManifestSet>> {
        self.set.clone().ok_or_else(|| {
            Failure::broken("no manifests were named by a Given; begin with: Given Redis runs")
        })
    }

    /// Who is who in that set.
    pub(crate) fn roles(&self) -> Step<Arc<Roles>> {
        let set = self.set()?;
        Ok(Arc::clone(self.roles.get_or_init(|| Arc::new(Roles::of(&set)))))
    }

    pub(in crate::scenario::steps) fn applications(&self) -> Step<Arc<Applications>> {
        let applications = match &self.applications {
            Some(applications) => Arc::clone(applications),
            None => Arc::new(Applications::of_set(self.written()?.as_ref())),
        };
        applications.teach_secrets(self.evidence.redactor());
        Ok(applications)
    }

    /// What the applications do with a Redis. A feature says itself what matters, so only a step
    /// states a use for it.
    pub(in crate::scenario::steps) fn usage(
        &self,
        applications: &Applications,
        redis: &Redis,
    ) -> Usage {
        if self.case.tagged_event().is_some() {
            return self.case.subject.config.usage(applications, redis);
        }
        let is_under_test = self.redis().is_ok_and(|own| own.role.server.id == redis.server.id);
        applications.usage(redis, self.stated_use.filter(|_| is_under_test), false)
    }

    /// Where it runs, made at the first call.
    pub(crate) async fn target(&mut self) -> Step<Arc<dyn Target>> {
        if self.reads_only_files {
            return Err(Failure::broken("Redis did not start"));
        }
        if let Some(target) = &self.target {
            return Ok(Arc::clone(target));
        }
        let target = self.places.take(&self.case).await?;
        self.unrecorded = Some(Arc::clone(&target));
        let target: Arc<dyn Target> =
            Arc::new(Recorded::new(target, self.evidence().clone(), self.case.manner()));
        self.target = Some(Arc::clone(&target));
        if self
            .case
            .injected()
            .any(|event| event.traits().fills == Some(crate::survival::events::Fills::Volume))
        {
            match target.make_volumes_resizable().await {
                // The event reports that, once it knows its Redis.
                Ok(()) | Err(crate::targets::TargetError::Unsupported(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(target)
    }

    /// The target for the `kubectl` of a runbook. What it applies is changed to fit the cluster, as
    /// the manifests were.
    pub(in crate::scenario::steps) async fn target_of_runbooks(&mut self) -> Step<Arc<dyn Target>> {
        let target = self.target().await?;
        let (Some(unrecorded), Some(_)) = (&self.unrecorded, &self.applied) else {
            return Ok(target);
        };
        let (stand_ins, written) = (self.stand_ins.clone(), self.written()?);
        let crashing: Vec<_> =
            self.left_out_exporters().into_iter().map(|crash| crash.exporter).collect();
        let recorded =
            Recorded::new(Arc::clone(unrecorded), self.evidence.clone(), self.case.manner());
        Ok(Arc::new(recorded.preparing(move |objects| {
            exporters::without(stand_ins.fit(&written.objects, objects), &crashing)
        })))
    }

    /// What the tools of a runbook know of this scenario.
    pub(in crate::scenario::steps) fn scope_of_runbooks(&self) -> Scope {
        Scope {
            options: self.case.subject.options.clone(),
            set: self.set.clone().unwrap_or_default(),
            not_started: self.not_started_by_config(),
            is_on_this_machine: false,
            variables: BTreeMap::new(),
        }
    }

    /// Other objects were applied than those of the last `apply`.
    pub(crate) fn also_applied(&mut self, others: &Applied) {
        self.assumed.extend(others.assumed.iter().cloned());
        if let Some(applied) = &mut self.applied {
            applied.without_program.extend_from_slice(&others.without_program);
            applied.fixtures.extend_from_slice(&others.fixtures);
            applied.assumed.extend_from_slice(&others.assumed);
            applied.stand_ins.extend(others.stand_ins.iter().cloned());
            applied.pulled.extend(others.pulled.iter().cloned());
        }
    }

    /// Speaks of this set from now on.
    pub(crate) fn keep_set(&mut self, set: Arc<ManifestSet>) {
        self.set = Some(set);
        self.roles = OnceCell::new();
    }

    /// What applying came to.
    pub(crate) fn applied(&self) -> Step<&Applied> {
        self.applied.as_ref().ok_or_else(|| {
            Failure::broken("nothing was applied by an earlier step; begin with: Given Redis runs")
        })
    }

    /// A live object, which must be there.
    pub(in crate::scenario::steps) async fn live(
        &mut self,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> Step<Option<Value>> {
        let key = ObjectKey { kind: kind.into(), namespace: namespace.into(), name: name.into() };
        Ok(self.target().await?.get(&key).await?)
    }

    /// Polls the target at each of its changes until `poll` is ready.
    pub(crate) async fn watch<T>(
        &self,
        limit: Duration,
        what: String,
        poll: impl AsyncFn(&dyn Target) -> Step<Look<T>>,
    ) -> Step<T> {
        let target = self.standing().ok_or_else(|| {
            Failure::broken("nothing was applied by an earlier step; begin with: Given Redis runs")
        })?;
        Until::within(limit).on(target.changes()).met(what, || poll(target.as_ref())).await
    }

    /// A command in a container, which must succeed.
    pub(crate) async fn ask(&mut self, container: &ContainerRef, command: &[&str]) -> Step<String> {
        let output = self.target().await?.exec(container, command, b"").await?;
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

    pub(in crate::scenario::steps) fn built_ins(&self) -> BuiltIns {
        self.case.subject.config.built_ins
    }
}
