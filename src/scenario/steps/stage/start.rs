//! Shares what the first start of a scenario came to with the others: a certain failure is awaited
//! once, and its repair is tried next.

use crate::{
    base::{wait, wait::Poll},
    manifest::{Workload, roles::ContainerId},
    rules,
    scenario::{
        case::{FailedStart, StartKey},
        steps::{
            Failure, Step, World,
            stage::{Stage, assumed, live::pods_of},
        },
    },
    survival::fault::key_of,
    targets::{RESTARTS, status::ContainerStatus},
    verdicts::step_and_message,
};
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The kubelet waits 10 s before the second restart of a container, and 20 s before the third.
const BACK_OFFS: Duration = Duration::from_secs(35);
/// A container that fails on its configuration exits sooner.
const STAYS_UP: Duration = Duration::from_secs(3);

impl World {
    /// Runs the scenario's first start, unless another scenario shows before it ends that it must
    /// fail, or finds a repair.
    pub(in crate::scenario::steps) async fn first_start_by(
        &mut self,
        start: impl AsyncFnOnce(&mut Self) -> Step,
    ) -> Step {
        let (subject, key) = (Arc::clone(&self.stage.case.subject), self.stage.start_key());
        let known = async {
            match &key {
                Some(key) => subject.starts.certain_failure(key).await,
                None => std::future::pending().await,
            }
        };
        let may_be_repaired = self.stage.case.mutant.is_none();
        let started = tokio::select! {
            biased;
            failed = known => Err(failed),
            () = subject.starts.new_repair(), if may_be_repaired => return Err(self.stage.leave_to_repaired_copy()),
            own = start(self) => Ok(own),
        };
        let failure = match started {
            Ok(Ok(())) => {
                key.into_iter().for_each(|key| subject.starts.record_success(key));
                return Ok(());
            }
            Ok(Err(failure)) if !failure.is_violation() => return Err(failure),
            Ok(Err(failure)) => {
                Box::pin(self.stage.share_failure(&failure, key)).await?;
                failure
            }
            Err(FailedStart { guarantee, title, message, cause, places, findings, .. }) => {
                self.stage.note(format!(
                    "the same manifests did not start for {guarantee}, whose evidence has the logs"
                ));
                let failure = Failure::violated(message)
                    .titled(&title)
                    .standing_at(places)
                    .with_findings(findings);
                cause.into_iter().fold(failure, Failure::caused_by)
            }
        };
        self.stage.has_failed_to_start = true;
        Err(failure)
    }

    /// Whether its start failed, and the next round has a repaired copy.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.stage.has_failed_to_start && self.stage.case.subject.starts.has_new_repairs()
    }

    /// Whether nothing runs that a later step could ask.
    pub(crate) fn has_only_files(&self) -> bool {
        self.stage.has_failed_to_start && self.engine.run.is_none()
    }

    /// While this is on, a step that needs the target gives no verdict.
    pub(crate) fn read_only_files(&mut self, is_on: bool) {
        self.stage.reads_only_files = is_on;
    }
}

impl Stage {
    /// Ends an attempt whose manifests have a fault that another scenario has confirmed. It runs
    /// again in the next round.
    pub(in crate::scenario::steps) fn leave_to_repaired_copy(&mut self) -> Failure {
        self.has_failed_to_start = true;
        Failure::skipped("the manifests did not start for another scenario")
    }

    /// `None` if more than the manifests decides how this start ends, such as a step before it.
    fn start_key(&self) -> Option<StartKey> {
        let (set, applied) = (self.set.as_ref()?, self.applied.as_ref()?);
        let key = || StartKey {
            hashes: set.hashes(),
            left_out: applied.without_program.clone(),
            redis: self.case.redis,
        };
        (self.case.mutant.is_none() && self.case.begins_with_start()).then(key)
    }

    async fn share_failure(&mut self, failure: &Failure, key: Option<StartKey>) -> Step {
        // A stand-in or this machine may be the cause.
        if self.case.mutant.is_some()
            || assumed::can_explain_failed_start(self)
            || self.limit_hit().await.is_some()
        {
            return Ok(());
        }
        let subject = Arc::clone(&self.case.subject);
        let Ok(manifests) = subject.manifests().await else { return Ok(()) };
        let written = self.written()?;
        // Otherwise the fault may be that of a variant or a step, which the guarantee is about.
        let is_unchanged = key.is_some()
            && written.hashes() == subject.starts.repaired(Arc::clone(&manifests)).hashes();
        let predictions = subject.predictions().await;
        let is_predicted =
            |finding| predictions.iter().any(|predicted| predicted.has_cause_of(finding));
        for finding in
            failure.findings().iter().filter(|finding| is_unchanged || is_predicted(*finding))
        {
            subject.starts.propose_repair(&manifests, finding);
        }
        if is_unchanged {
            self.record_crashing_sidecars().await?;
        }
        // Those who take this failure over must know which exporter to leave out next time.
        self.find_crashing_exporters().await?;
        let failed = FailedStart {
            guarantee: self.case.guarantee.clone(),
            message: step_and_message(&failure.clone().at(String::new())).1.to_owned(),
            title: failure.title().unwrap_or_default().to_owned(),
            cause: failure.cause().cloned(),
            places: failure.places().to_vec(),
            findings: failure.findings().to_vec(),
            is_written: failure.findings().iter().any(is_predicted)
                || failure
                    .cause()
                    .is_some_and(|cause| rules::crash::refuses_a_line_of(&written, cause)),
        };
        // No start has the default key. Such a record only links the crash to its findings.
        subject.starts.record_failure(key.unwrap_or_default(), failed);
        Ok(())
    }

    /// Records an error for each container that crash-loops beside a Redis which runs. Without
    /// Redis, its crash may be a consequence.
    async fn record_crashing_sidecars(&mut self) -> Step {
        let (set, roles) = (self.set()?, self.roles()?);
        for id in roles.redis.iter().map(|redis| &redis.server.id) {
            let Some(workload) = set.get(&id.workload).and_then(Workload::of) else { continue };
            let mut sidecars: Vec<String> =
                workload.containers().map(|container| container.name().to_owned()).collect();
            sidecars.retain(|name| rules::crash::is_sidecar(&roles, workload.object, name));
            let pods = self.pods_after_restarts(id, &sidecars).await?;
            for name in &sidecars {
                let crash = |pod: &Value| {
                    Some((
                        key_of(pod).name,
                        ContainerStatus::of(pod, name).obstacle(false, RESTARTS)?,
                    ))
                };
                let Some((pod, obstacle)) = pods.iter().find_map(crash) else { continue };
                let failure = self.not_started(workload.object, &pod, &obstacle).await;
                if let Some(cause) = failure.cause().filter(|_| failure.is_violation()) {
                    let error = rules::crashed(
                        id.workload.to_string(),
                        cause,
                        failure.places().first().cloned(),
                    );
                    self.case.subject.starts.record_error(error, Some(cause.clone()));
                }
            }
        }
        Ok(())
    }

    /// The pods in which this Redis runs, once each sidecar that has exited either crash-loops or
    /// stays up.
    async fn pods_after_restarts(
        &mut self,
        redis: &ContainerId,
        sidecars: &[String],
    ) -> Step<Vec<Value>> {
        let (target, until) = (self.target().await?, Instant::now() + BACK_OFFS);
        let is_open = |sidecar: ContainerStatus<'_>| {
            let stays_up = sidecar
                .running_since()
                .and_then(|since| since.elapsed().ok())
                .is_some_and(|time| time >= STAYS_UP);
            sidecar.last_exit.is_some() && !stays_up && sidecar.obstacle(false, RESTARTS).is_none()
        };
        wait::poll(Duration::from_millis(200), async || {
            let mut pods = pods_of(target.as_ref(), &redis.workload).await?;
            pods.retain(|pod| ContainerStatus::of(pod, &redis.name).is_running());
            let left = until.saturating_duration_since(Instant::now());
            let is_waiting = sidecars.iter().any(|name| {
                !pods.is_empty() && pods.iter().all(|pod| is_open(ContainerStatus::of(pod, name)))
            });
            Ok(if is_waiting && !left.is_zero() {
                Poll::Pending("a sidecar to restart".into(), left)
            } else {
                Poll::Ready(pods)
            })
        })
        .await
    }
}
