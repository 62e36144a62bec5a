//! Runs a Job, a CronJob or a one-shot Compose service once, and reads its exit code and its log.

use super::late_policies;
use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait::{Look, Until},
    },
    manifest::{
        ManifestSet, Object, ObjectKey, Place, Workload, compose::Restart, json::holds, pointer,
    },
    plan::spec::Property,
    scenario::steps::{
        Failure, Step, World,
        stage::{
            Stage,
            live::{container_in, describe, pods_of},
            names,
        },
    },
    targets::{
        Capability, RESTARTS, Target,
        status::{ContainerKind, ContainerStatus, container_spec},
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// How long a run may take, unless its `activeDeadlineSeconds` is shorter.
const LIMIT: Duration = Duration::from_mins(3);
/// The exit code of a shell that does not find a program.
const NOT_FOUND: i32 = 127;

/// A job of the manifests that is ready to be run.
#[derive(Clone, Debug)]
pub(in crate::scenario::steps) struct Job {
    /// The Job, the CronJob or the Compose service.
    pub(in crate::scenario::steps) key: ObjectKey,
    pub(in crate::scenario::steps) place: Place,
    /// The Job that each run applies under a name of its own.
    template: Object,
    /// Its `activeDeadlineSeconds`, if that is within the limit.
    deadline: Option<Duration>,
    /// Images for which a program of this machine runs, without their other tools.
    stand_ins: BTreeSet<String>,
}

/// The Job, CronJob or Compose service of this name. A service that Docker always restarts is no
/// job.
pub(in crate::scenario::steps) fn find<'s>(set: &'s ManifestSet, name: &str) -> Step<&'s Object> {
    let ends = |workload: &Workload<'_>| {
        !workload.lasts()
            || workload.object.is_of_compose() && workload.object.restart() != Restart::Always
    };
    names::only(
        "Job or CronJob",
        name,
        &set.workloads().filter(ends).map(|workload| workload.object).collect::<Vec<_>>(),
    )
}

/// Finds the job, and checks that the target can run it. What it refers to was applied with the
/// manifests.
pub(in crate::scenario::steps) async fn prepare(world: &mut World, name: &str) -> Step<Job> {
    let stage = &mut world.stage;
    let (set, key) = (stage.set()?, find(stage.written()?.as_ref(), name)?.key());
    if stage.roles()?.servers().any(|server| server.id.workload == key) {
        return Err(Failure::broken(format!("{name} runs Redis and does not end; name a job")));
    }
    stage.applied()?;
    stage.may_start(&key)?;
    let workload = set.get(&key).filter(|_| stage.is_applied(&key)).and_then(Workload::of);
    let workload = workload.ok_or_else(|| {
        Failure::skipped(format!("{key} is not among the objects that were applied"))
    })?;
    let mut job = Job::of(&workload);
    // A suspended Job starts no pod, and the target says what it lacks for it.
    let (target, mut trial) = (stage.target().await?, job.instance());
    trial.json["spec"]["suspend"] = json!(true);
    let mut applied = target.apply(std::slice::from_ref(&trial)).await?;
    target.delete(&trial.key(), None).await?;
    let owners = applied.without_program.iter_mut().map(|without| &mut without.owner);
    owners
        .chain(applied.fixtures.iter_mut().map(|fixture| &mut fixture.owner))
        .for_each(|owner| owner.clone_from(&key));
    stage.also_applied(&applied);
    stage.has_a_program(&key, &key.name)?;
    job.stand_ins = applied.stand_ins;
    let has_late_policies =
        target.has_late_policies() && set.of_kind("NetworkPolicy").next().is_some();
    if has_late_policies
        && let Some(run) = &world.engine.run
        && let Some((master, _)) = run.view().masters().find(|(master, _)| !run.is_held(master))
    {
        late_policies::add(&mut job.template, &run.deployment.endpoint(master)?);
    }
    Ok(job)
}

impl Job {
    fn of(workload: &Workload<'_>) -> Self {
        let mut template = workload.as_job(workload.object.name());
        let spec = &mut template.json["spec"];
        // One attempt gives one exit code, and its pod must stay until its log is read.
        spec["backoffLimit"] = json!(0);
        spec["template"]["spec"]["restartPolicy"] = json!("Never");
        for field in ["/suspend", "/ttlSecondsAfterFinished"] {
            pointer::remove(spec, field);
        }
        let deadline = pointer::remove(spec, "/activeDeadlineSeconds")
            .and_then(|seconds| seconds.as_u64())
            .map(Duration::from_secs);
        let deadline = deadline.filter(|deadline| *deadline <= LIMIT);
        Self {
            key: workload.object.key(),
            place: workload.object.place.clone(),
            template,
            deadline,
            stand_ins: BTreeSet::new(),
        }
    }

    /// The template under a name that no other run has. It fits in a label.
    fn instance(&self) -> Object {
        static RUNS: AtomicU64 = AtomicU64::new(1);
        let (mut job, start) =
            (self.template.clone(), self.key.name.chars().take(40).collect::<String>());
        let name = format!(
            "{}-run-{}",
            start.trim_end_matches(['-', '.']),
            RUNS.fetch_add(1, Ordering::Relaxed)
        );
        job.json["metadata"]["name"] = json!(name);
        job
    }

    /// Runs it once, without retries. Returns the exit code and the log of the container that
    /// failed, or else 0 and all logs.
    pub(in crate::scenario::steps) async fn run(&self, target: &dyn Target) -> Step<(i32, String)> {
        let job = self.instance();
        target.apply(std::slice::from_ref(&job)).await?;
        late_policies::wait(target, &job).await?;
        let (pods, mut log) = (self.await_end(target, &job.key()).await?, String::new());
        let failed = pods.iter().find_map(|pod| Some((pod, failed_container(pod)?)));
        let main =
            pods.iter().flat_map(|pod| ContainerStatus::all(pod).map(move |status| (pod, status)));
        let main = main.filter(|(_, status)| status.kind == ContainerKind::Main);
        let shown: Vec<_> = failed.map_or_else(|| main.collect(), |failed| vec![failed]);
        for (pod, status) in shown {
            match status.exit().filter(|exit| exit.reason == "StartError") {
                Some(exit) => log.push_str(exit.message),
                None => log.push_str(&String::from_utf8_lossy(
                    &target.logs(&container_in(pod, status.name), false).await?,
                )),
            }
        }
        let Some((pod, status, exit)) =
            failed.and_then(|(pod, status)| Some((pod, status, status.exit()?)))
        else {
            return Ok((0, log));
        };
        let image = container_spec(pod, status.name)
            .and_then(|container| container["image"].as_str())
            .unwrap_or_default();
        if (exit.code == NOT_FOUND || exit.reason == "StartError") && self.stand_ins.contains(image)
        {
            let reason = format!(
                "{} calls a program that the stand-in for {image} lacks: {}",
                self.key,
                log.trim()
            );
            return Err(Failure::unsupported(Capability::Program(image.to_owned()), reason));
        }
        Ok((exit.code, log))
    }

    /// The pods of a run, once all have succeeded or one container has failed.
    async fn await_end(&self, target: &dyn Target, run: &ObjectKey) -> Step<Vec<Value>> {
        let poll = || async {
            let is_complete = target.get(run).await?.is_some_and(|job| holds(&job, "Complete"));
            let pods = pods_of(target, run).await?;
            let have_succeeded =
                !pods.is_empty() && pods.iter().all(|pod| pod["status"]["phase"] == "Succeeded");
            if is_complete && have_succeeded
                || pods.iter().any(|pod| failed_container(pod).is_some())
            {
                return Ok(Look::Ready(Ok(pods)));
            }
            if let Some(obstacle) = pods
                .iter()
                .flat_map(ContainerStatus::all)
                .find_map(|status| status.obstacle(true, RESTARTS))
            {
                return Ok(Look::Ready(Err(obstacle)));
            }
            Ok(Look::NotYet(describe(
                &pods,
                &target.list("Event", Some(&run.namespace)).await?,
                run,
            )))
        };
        let wait = Until::within(self.deadline.unwrap_or(LIMIT)).on(target.changes());
        let ended = wait.met::<_, Failure, _>(format!("{} to end", self.key), poll).await;
        let is_our_limit = self
            .deadline
            .is_none()
            .then(|| format!("a job may run for {} minutes", LIMIT.as_secs() / 60));
        let missing = Assumption::hindering(
            Kind::Invented,
            self.key.to_string(),
            "it needs something that the manifests do not have",
        );
        ended
            .map_err(|late| late.pointing_to(Some(self.place.clone())).undecided_if(is_our_limit))?
            .map_err(|obstacle| {
                Failure::violated_at(
                    self.place.clone(),
                    format!("{} does not start: {}", self.key, obstacle.words),
                )
                .titled(&format!("{} does not start", self.key))
                .held_against(obstacle.missing.then_some(missing))
            })
    }
}

/// Sidecars do not count: the kubelet stops them at the end.
fn failed_container(pod: &Value) -> Option<ContainerStatus<'_>> {
    ContainerStatus::all(pod).find(|status| {
        status.kind != ContainerKind::Sidecar && status.exit().is_some_and(|exit| exit.code != 0)
    })
}

impl Stage {
    /// The Compose services that a step of the scenario runs as a job. Started with the others,
    /// they would run before their step.
    pub(super) fn services_run_as_jobs(&self) -> Step<Vec<ObjectKey>> {
        let (set, roles) = (self.set()?, self.roles()?);
        let names = self.case.scenario.steps.arguments(Property::RunsJob);
        // The step itself reports a name that means nothing.
        let services = names
            .flat_map(|name| find(&set, name))
            .filter(|object| object.is_of_compose())
            .map(Object::key);
        Ok(services
            .filter(|key| roles.servers().all(|server| server.id.workload != *key))
            .collect())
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
        let job = Job::of(&set.workloads().next().expect("a CronJob"));
        let (first, second) = (job.instance(), job.instance());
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
