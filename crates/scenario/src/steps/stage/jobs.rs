//! Runs a Job, a CronJob or a one-shot Compose service once, and reads its exit code and its log.
//!
//! Steps use this to run a job of the user's manifests on the [`Target`]. In this file a *run* is
//! one such execution.

use super::late_policies;
use crate::steps::{
    Failure, StepResult, World,
    stage::{
        ScenarioStage,
        live::{container_in, describe_pods, pods_of},
        names,
    },
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Place, Workload, compose::Restart, json::holds, pointer,
};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{
    Applied, Obstacle, RESTARTS, Target,
    status::{ContainerKind, ContainerStatus, container_spec},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// How long a run may take, unless its `activeDeadlineSeconds` is shorter.
const TIME_LIMIT: Duration = Duration::from_mins(3);
/// The exit code of a shell that does not find a program.
const COMMAND_NOT_FOUND: i32 = 127;
/// How many characters of the job's name begin the name of a run, which must fit in a label.
const NAME_PREFIX_LENGTH: usize = 40;

/// A job of the manifests that is ready to be run.
#[derive(Clone, Debug)]
pub(in crate::steps) struct RunnableJob {
    /// The Job, the CronJob or the Compose service.
    pub(in crate::steps) key: ObjectKey,
    /// The job's location in the manifests.
    pub(in crate::steps) place: Place,
    /// The Job that each run applies under a new name.
    template: Object,
    /// The job's `activeDeadlineSeconds`, if that is within [`TIME_LIMIT`].
    deadline: Option<Duration>,
    /// The job's images that are replaced by a stand-in, which may lack some of their tools.
    stand_ins: BTreeSet<String>,
}

/// How the wait for a run ended.
enum JobRunEnd {
    /// All of these pods have succeeded, or one of their containers has failed.
    Finished(Vec<Value>),
    CannotStart(Obstacle),
}

/// Returns the Job, CronJob or Compose service of this name.
pub(in crate::steps) fn find<'s>(set: &'s ManifestSet, name: &str) -> StepResult<&'s Object> {
    let jobs: Vec<&Object> =
        set.workloads().filter(can_run_as_job).map(|workload| workload.object).collect();
    names::find_unique("Job or CronJob", name, &jobs)
}

/// Whether the workload may run to completion. A service that Docker always restarts never does.
fn can_run_as_job(workload: &Workload<'_>) -> bool {
    let object = workload.object;
    let is_long_running = workload.lasts();
    !is_long_running || (!object.platform().has_jobs && Restart::of(object) != Restart::Always)
}

/// Finds the job, and checks that the target can run it. The objects that the job refers to were
/// applied with the manifests.
pub(in crate::steps) async fn prepare(world: &mut World, name: &str) -> StepResult<RunnableJob> {
    let stage = &mut world.stage;
    let set = stage.set()?;
    // Look the name up in the user's own manifests, because the applied set may lack the job.
    let key = find(stage.written_manifests()?.as_ref(), name)?.key();
    if stage.roles()?.servers().any(|server| server.id.workload == key) {
        return Err(Failure::broken(format!("{name} runs Redis and does not end; name a job")));
    }
    // This fails unless an earlier step has applied the manifests.
    stage.applied()?;
    stage.require_may_start(&key)?;

    let mut job = match set.get(&key).and_then(Workload::of) {
        Some(workload) if stage.is_applied(&key) => RunnableJob::new(&workload),
        _ => {
            let reason = format!("{key} is not among the objects that were applied");
            return Err(Failure::skipped(reason));
        }
    };

    // Find out, without starting a pod, whether a program exists for each image of the job.
    let target = stage.target().await?;
    let applied = job.apply_suspended(target.as_ref()).await?;
    stage.record_also_applied(&applied);
    stage.require_program(&key, &key.name)?;
    job.stand_ins = applied.stand_ins;

    // Some clusters admit a new pod under their network policies only after some seconds, and a
    // quick job would fail to connect. There it gets an init container that waits until it can
    // reach a master. That must be a master that the scenario has not cut off or stopped.
    let has_late_policies =
        target.has_late_policies() && set.of_kind("NetworkPolicy").next().is_some();
    if has_late_policies
        && let Some(survival_run) = &world.engine.run
        && let Some((master, _)) =
            survival_run.view().masters().find(|(master, _)| !survival_run.lasting.affects(master))
    {
        late_policies::add_init_container(
            &mut job.template,
            &survival_run.deployment.endpoint(master)?,
        );
    }
    Ok(job)
}

impl RunnableJob {
    fn new(workload: &Workload<'_>) -> Self {
        let mut template = workload.as_job(workload.object.name());
        let spec = &mut template.json["spec"];

        // One attempt gives one exit code, and its pod must stay until its log is read.
        spec["backoffLimit"] = json!(0);
        spec["template"]["spec"]["restartPolicy"] = json!("Never");
        for field in ["/suspend", "/ttlSecondsAfterFinished"] {
            pointer::remove(spec, field);
        }
        // The deadline is taken out of the Job, and the wait for its end enforces it instead.
        let deadline = pointer::remove(spec, "/activeDeadlineSeconds")
            .and_then(|seconds| seconds.as_u64())
            .map(Duration::from_secs)
            .filter(|deadline| *deadline <= TIME_LIMIT);

        Self {
            key: workload.object.key(),
            place: workload.object.place.clone(),
            template,
            deadline,
            stand_ins: BTreeSet::new(),
        }
    }

    /// Returns a copy of the template with a name that no other run has.
    fn with_unique_name(&self) -> Object {
        static NEXT_RUN: AtomicU64 = AtomicU64::new(1);

        let prefix: String = self.key.name.chars().take(NAME_PREFIX_LENGTH).collect();
        let number = NEXT_RUN.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}-run-{number}", prefix.trim_end_matches(['-', '.']));

        let mut job = self.template.clone();
        job.json["metadata"]["name"] = json!(name);
        job
    }

    /// Applies and deletes a suspended copy of the job. It starts no pod, but the target's report
    /// shows which programs are missing for it.
    async fn apply_suspended(&self, target: &dyn Target) -> StepResult<Applied> {
        let mut suspended_copy = self.with_unique_name();
        suspended_copy.json["spec"]["suspend"] = json!(true);
        let mut applied = target.apply(std::slice::from_ref(&suspended_copy)).await?;
        let default_grace_period = None;
        target.delete(&suspended_copy.key(), default_grace_period).await?;

        // The target's report names the copy, but later checks look for the name of the job.
        for left_out in &mut applied.without_program {
            left_out.owner.clone_from(&self.key);
        }
        for fixture in &mut applied.fixtures {
            fixture.owner.clone_from(&self.key);
        }
        Ok(applied)
    }

    /// Runs the job once, without retries. Returns the exit code and the log of the container that
    /// failed, or else 0 and the logs of all main containers.
    pub(in crate::steps) async fn run(&self, target: &dyn Target) -> StepResult<(i32, String)> {
        let job = self.with_unique_name();
        target.apply(std::slice::from_ref(&job)).await?;
        late_policies::wait(target, &job).await?;
        let pods = self.await_end(target, &job.key()).await?;

        let failed = pods.iter().find_map(|pod| Some((pod, failed_container(pod)?)));
        let Some((pod, status)) = failed else {
            return Ok((0, main_container_logs(target, &pods).await?));
        };
        let log = container_log(target, pod, status).await?;
        // A failed container always has an exit, so the `else` is only a fallback.
        let Some(exit) = status.exit() else { return Ok((0, log)) };

        let image = container_spec(pod, status.name)
            .and_then(|container| container["image"].as_str())
            .unwrap_or_default();
        let lacks_program = exit.code == COMMAND_NOT_FOUND || exit.reason == "StartError";
        if lacks_program && self.stand_ins.contains(image) {
            let reason = format!(
                "{} calls a program that the stand-in for {image} lacks: {}",
                self.key,
                log.trim()
            );
            return Err(Failure::unsupported(Capability::Program(image.to_owned()), reason));
        }
        Ok((exit.code, log))
    }

    /// Returns the pods of a run, once all have succeeded or one container has failed.
    async fn await_end(&self, target: &dyn Target, run: &ObjectKey) -> StepResult<Vec<Value>> {
        // Polls at each change in the cluster until the run has ended.
        let end = Until::within(self.deadline.unwrap_or(TIME_LIMIT))
            .on(target.changes())
            .met(format!("{} to end", self.key), || poll_run(target, run))
            .await;
        match end {
            Ok(JobRunEnd::Finished(pods)) => Ok(pods),
            Ok(JobRunEnd::CannotStart(obstacle)) => Err(self.start_failure(&obstacle)),
            Err(failure) => Err(self.wait_failure(failure)),
        }
    }

    /// Adds the job's location to the failure of a wait. A timeout is a violation only if the
    /// deadline is the job's own, and not [`TIME_LIMIT`].
    fn wait_failure(&self, failure: Failure) -> Failure {
        let failure = failure.pointing_to(Some(self.place.clone()));
        if self.deadline.is_some() {
            return failure;
        }
        let our_limit = format!("a job may run for {} minutes", TIME_LIMIT.as_secs() / 60);
        failure.undecided_if(Some(our_limit))
    }

    fn start_failure(&self, obstacle: &Obstacle) -> Failure {
        let message = format!("{} does not start: {}", self.key, obstacle.words);
        let missing_object = Assumption::hindering(
            AssumptionKind::Invented,
            self.key.to_string(),
            "it needs something that the manifests do not have",
        );
        // An object that the manifests lack may exist in production, so that is no violation.
        Failure::violated_at(self.place.clone(), message)
            .titled(&format!("{} does not start", self.key))
            .skipped_if_explained_by(obstacle.missing.then_some(missing_object))
    }
}

async fn poll_run(target: &dyn Target, run: &ObjectKey) -> StepResult<Look<JobRunEnd>> {
    let is_complete = target.get(run).await?.is_some_and(|job| holds(&job, "Complete"));
    let pods = pods_of(target, run).await?;

    let all_succeeded =
        !pods.is_empty() && pods.iter().all(|pod| pod["status"]["phase"] == "Succeeded");
    let any_failed = pods.iter().any(|pod| failed_container(pod).is_some());
    if (is_complete && all_succeeded) || any_failed {
        return Ok(Look::Ready(JobRunEnd::Finished(pods)));
    }

    // A missing image keeps the job from starting, whichever container needs it.
    let needs_image = true;
    for status in pods.iter().flat_map(ContainerStatus::all) {
        if let Some(obstacle) = status.obstacle(needs_image, RESTARTS) {
            return Ok(Look::Ready(JobRunEnd::CannotStart(obstacle)));
        }
    }

    let events = target.list("Event", Some(&run.namespace)).await?;
    Ok(Look::NotYet(describe_pods(&pods, &events, run)))
}

/// Returns the first container that exited with an error. Sidecars do not count, because the
/// kubelet stops them at the end.
fn failed_container(pod: &Value) -> Option<ContainerStatus<'_>> {
    ContainerStatus::all(pod).find(|status| {
        status.kind != ContainerKind::Sidecar && status.exit().is_some_and(|exit| exit.code != 0)
    })
}

/// Returns the logs of the main containers of these pods, one after another.
async fn main_container_logs(target: &dyn Target, pods: &[Value]) -> StepResult<String> {
    let mut logs = String::new();
    for pod in pods {
        for status in ContainerStatus::all(pod) {
            if status.kind == ContainerKind::Main {
                logs.push_str(&container_log(target, pod, status).await?);
            }
        }
    }
    Ok(logs)
}

/// Returns a container's log, or the kubelet's error if its program could not be started.
async fn container_log(
    target: &dyn Target,
    pod: &Value,
    status: ContainerStatus<'_>,
) -> StepResult<String> {
    if let Some(exit) = status.exit()
        && exit.reason == "StartError"
    {
        return Ok(exit.message.to_owned());
    }
    let previous_instance = false;
    let log = target.logs(&container_in(pod, status.name), previous_instance).await?;
    Ok(String::from_utf8_lossy(&log).into_owned())
}

impl ScenarioStage {
    /// Returns the Compose services that a step of the scenario runs as a job. If they were started
    /// with the other services, they would run before their step.
    pub(super) fn services_run_as_jobs(&self) -> StepResult<Vec<ObjectKey>> {
        let set = self.set()?;
        let roles = self.roles()?;

        let mut services = Vec::new();
        for name in self.case.scenario.steps.arguments(Property::RunsJob) {
            // The step itself reports an unknown name.
            let Ok(object) = find(&set, name) else { continue };
            let key = object.key();
            if !object.platform().has_jobs
                && roles.servers().all(|server| server.id.workload != key)
            {
                services.push(key);
            }
        }
        Ok(services)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &str = "
apiVersion: batch/v1
kind: CronJob
metadata: {name: a-name-of-fifty-two-letters-is-the-most-for-a-cronjob}
spec:
  schedule: '@daily'
  jobTemplate:
    spec:
      activeDeadlineSeconds: 20
      ttlSecondsAfterFinished: 0
      template: {spec: {restartPolicy: OnFailure, containers: [{name: a, image: b}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: a, image: b}]}}";

    #[test]
    fn each_run_is_a_valid_job_of_its_own_that_is_tried_once_and_stays() {
        let set = ManifestSet::parse(SET, "a.yaml").expect("manifests");
        let job = RunnableJob::new(&set.workloads().next().expect("a CronJob"));
        let (first, second) = (job.with_unique_name(), job.with_unique_name());
        assert!(
            first.key() != second.key() && first.refusals().is_empty(),
            "{:?}",
            first.refusals()
        );
        let pod = json!({ "spec": { "restartPolicy": "Never", "containers": [{ "name": "a", "image": "b" }] } });
        assert_eq!(first.json["spec"], json!({ "backoffLimit": 0, "template": pod }));
        assert_eq!(
            (job.deadline, first.place_of("/spec/template").line),
            (Some(Duration::from_secs(20)), 11)
        );
    }

    #[test]
    fn a_workload_that_keeps_running_is_no_job() {
        let found = format!(
            "{:?}",
            find(&ManifestSet::parse(SET, "a.yaml").expect("manifests"), "web").map(Object::key)
        );
        assert!(
            found.contains("no Job or CronJob web; they have: CronJob default/a-name"),
            "{found}"
        );
    }
}
