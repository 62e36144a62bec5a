//! Shares the result of a scenario's first start of the manifests with the other scenarios.
//!
//! If the manifests are certain not to start, only one scenario waits for that failure, and the
//! others adopt it. A rule may explain the failure with a [`Finding`], and know edits that repair
//! it. The scenarios then run again, in a further *round*, on a repaired copy of the manifests.
//!
//! The shared state is in the case's `subject`.

use crate::{
    case::{FailedStart, StartKey},
    steps::{
        Failure, StepResult, World,
        stage::{ScenarioStage, assumed, live::pods_of},
    },
};
use redis_conformance_base::{wait, wait::Poll};
use redis_conformance_manifest::{ManifestSet, Workload, roles::ContainerId};
use redis_conformance_rules as rules;
use redis_conformance_target::{RESTARTS, status::ContainerStatus};
use redis_conformance_verdicts::{finding::Finding, step_and_message};
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// How long to wait for the restarts of a sidecar. The kubelet waits 10 s before the second restart
/// of a container, and 20 s before the third.
const RESTART_TIMEOUT: Duration = Duration::from_secs(35);
/// A container counts as staying up once it has run this long. One that fails on its configuration
/// exits sooner.
const MIN_UPTIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl World {
    /// Runs `start`, the scenario's first start. Ends early if another scenario shows that the same
    /// start must fail, or finds a repair for the manifests.
    pub(in crate::steps) async fn run_first_start(
        &mut self,
        start: impl AsyncFnOnce(&mut Self) -> StepResult,
    ) -> StepResult {
        let subject = Arc::clone(&self.stage.case.subject);
        let key = self.stage.start_key();
        let failure_elsewhere = async {
            match &key {
                Some(key) => subject.start_history.wait_for_certain_failure(key).await,
                // Without a key no other scenario has the same start, so this never completes.
                None => std::future::pending().await,
            }
        };
        let may_be_repaired = self.stage.case.mutant.is_none();

        let result = tokio::select! {
            biased;
            failed = failure_elsewhere => return Err(self.stage.adopt_failed_start(failed)),
            () = subject.start_history.wait_for_new_repair(), if may_be_repaired => {
                return Err(self.stage.skip_until_next_round());
            }
            result = start(self) => result,
        };

        match result {
            Ok(()) => {
                if let Some(key) = key {
                    subject.start_history.record_success(key);
                }
                Ok(())
            }
            Err(failure) if failure.is_violation() => {
                Box::pin(self.stage.share_failure(&failure, key)).await?;
                self.stage.has_failed_to_start = true;
                Err(failure)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Whether the scenario's start failed, and the next round has a repaired copy of the
    /// manifests.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.stage.has_failed_to_start && self.stage.case.subject.start_history.has_new_repairs()
    }

    /// Whether the start failed and no Redis runs, so that later steps can only read the manifests.
    pub(crate) fn start_failed_without_redis(&self) -> bool {
        self.stage.has_failed_to_start && self.engine.run.is_none()
    }

    /// Turns on or off the mode in which steps may only read the manifests. In that mode, a step
    /// that needs a running deployment gives no verdict.
    pub(crate) fn set_files_only_mode(&mut self, is_on: bool) {
        self.stage.reads_only_files = is_on;
    }
}

impl ScenarioStage {
    /// Ends this scenario's attempt, because another scenario has confirmed a fault in the same
    /// manifests and found a repair. The scenario runs again in the next round, on the repaired
    /// copy.
    pub(in crate::steps) fn skip_until_next_round(&mut self) -> Failure {
        self.has_failed_to_start = true;
        Failure::skipped("the manifests did not start for another scenario")
    }

    /// Returns the failure of another scenario's start as this scenario's own.
    fn adopt_failed_start(&mut self, failed: FailedStart) -> Failure {
        let FailedStart { guarantee, title, message, cause, places, findings, .. } = failed;
        self.note(format!(
            "the same manifests did not start for {guarantee}, whose evidence has the logs"
        ));
        self.has_failed_to_start = true;

        let failure =
            Failure::violated(message).titled(&title).standing_at(places).with_findings(findings);
        match cause {
            Some(cause) => failure.caused_by(cause),
            None => failure,
        }
    }

    /// Returns the key under which the result of this start is shared. `None` if the result depends
    /// on more than the manifests, such as a mutant or an earlier step.
    fn start_key(&self) -> Option<StartKey> {
        let set = self.set.as_ref()?;
        let applied = self.applied.as_ref()?;
        if self.case.mutant.is_some() || !self.case.begins_with_start() {
            return None;
        }
        Some(StartKey {
            hashes: set.hashes(),
            left_out: applied.without_program.clone(),
            redis: self.case.redis,
        })
    }

    /// Publishes a failed start to the other scenarios, and proposes repairs for its findings.
    /// `key` is `None` if the start depends on more than the manifests, so that no other scenario
    /// may adopt it.
    async fn share_failure(&mut self, failure: &Failure, key: Option<StartKey>) -> StepResult {
        // The failure is not shared if its cause may be a mutant, a difference between this run and
        // production, or a limit of this machine.
        if self.case.mutant.is_some()
            || assumed::can_explain_failed_start(self)
            || self.limit_hit().await.is_some()
            || assumed::is_start_blocked(self).await?
        {
            return Ok(());
        }
        let subject = Arc::clone(&self.case.subject);
        let Ok(original_manifests) = subject.manifests().await else { return Ok(()) };
        let started_manifests = self.written_manifests()?;

        // Suppose that a scenario adds a password to the manifests, and the start fails. That
        // change may be the fault, and it is what the scenario tests, so it must not be repaired
        // away. So after a change, a fault is repaired only if the rules also predict it for the
        // original manifests. The repairs of earlier rounds do not count as a change.
        let is_unchanged = key.is_some()
            && started_manifests.hashes()
                == subject.start_history.repaired(Arc::clone(&original_manifests)).hashes();
        let predictions = subject.predictions().await;
        for finding in failure.findings() {
            if is_unchanged || is_predicted(finding, predictions) {
                subject.start_history.propose_repair(&original_manifests, finding);
            }
        }

        if is_unchanged {
            self.record_crashing_sidecars().await?;
        }
        // This call records the exporters that crash. The scenarios that adopt this failure must
        // know which exporter to leave out next time.
        self.record_crashing_exporters().await?;

        // Get the message as a report would show it. The name of the step is not needed.
        let no_step = String::new();
        let outcome = failure.clone().at(no_step);
        let (_, message) = step_and_message(&outcome);
        let failed = FailedStart {
            guarantee: self.case.guarantee.clone(),
            message: message.to_owned(),
            title: failure.title().unwrap_or_default().to_owned(),
            cause: failure.cause().cloned(),
            places: failure.places().to_vec(),
            findings: failure.findings().to_vec(),
            is_visible_in_files: is_fault_in_manifests(failure, predictions, &started_manifests),
        };
        // No start has the default key, so no scenario adopts a failure that is recorded under it.
        // Such a record only links the crash to its findings.
        subject.start_history.record_failure(key.unwrap_or_default(), failed);
        Ok(())
    }

    /// Records an error for each sidecar that crash-loops beside a running Redis. If Redis does not
    /// run, the sidecar's crash may be only a consequence.
    async fn record_crashing_sidecars(&mut self) -> StepResult {
        let set = self.set()?;
        let roles = self.roles()?;

        for id in roles.redis.iter().map(|redis| &redis.server.id) {
            let Some(workload) = set.get(&id.workload).and_then(Workload::of) else { continue };
            let mut sidecars: Vec<String> =
                workload.containers().map(|container| container.name().to_owned()).collect();
            sidecars.retain(|name| rules::crash::is_sidecar(&roles, workload.object, name));

            let pods = self.pods_after_restarts(id, &sidecars).await?;
            for name in &sidecars {
                let failure = self.container_start_failure(workload.object, &pods, name).await;
                if let Some(failure) = failure
                    && failure.is_violation()
                    && let Some(cause) = failure.cause()
                {
                    let place = failure.places().first().cloned();
                    let mut error =
                        rules::crash_loop_finding(id.workload.to_string(), cause, place);
                    error.fix = failure.fix().cloned().or(error.fix);
                    self.case.subject.start_history.record_error(error, Some(cause.clone()));
                }
            }
        }
        Ok(())
    }

    /// Returns the pods in which this Redis runs, once each sidecar that has exited either
    /// crash-loops or stays up. Waits at most [`RESTART_TIMEOUT`].
    async fn pods_after_restarts(
        &mut self,
        redis: &ContainerId,
        sidecars: &[String],
    ) -> StepResult<Vec<Value>> {
        let target = self.target().await?;
        let deadline = Instant::now() + RESTART_TIMEOUT;

        wait::poll(POLL_INTERVAL, async || {
            let mut pods = pods_of(target.as_ref(), &redis.workload).await?;
            pods.retain(|pod| ContainerStatus::for_container(pod, &redis.name).is_running());

            let time_left = deadline.saturating_duration_since(Instant::now());
            let is_waiting = sidecars.iter().any(|name| is_undecided_in_all(&pods, name));
            if is_waiting && !time_left.is_zero() {
                return Ok(Poll::Pending("a sidecar to restart".into(), time_left));
            }
            Ok(Poll::Ready(pods))
        })
        .await
    }
}

/// Whether the rules have predicted the cause of this finding from the manifests alone.
fn is_predicted(finding: &Finding, predictions: &[Finding]) -> bool {
    predictions.iter().any(|prediction| prediction.has_cause_of(finding))
}

/// Whether the manifests show the cause of the failure: the rules predicted it, or the container
/// refuses one of their lines.
fn is_fault_in_manifests(
    failure: &Failure,
    predictions: &[Finding],
    written: &ManifestSet,
) -> bool {
    failure.findings().iter().any(|finding| is_predicted(finding, predictions))
        || failure.cause().is_some_and(|cause| rules::crash::refuses_a_line_of(written, cause))
}

/// Whether there are pods, and the sidecar is undecided in each of them. One pod in which it
/// crash-loops or stays up is enough to stop waiting.
fn is_undecided_in_all(pods: &[Value], sidecar: &str) -> bool {
    !pods.is_empty()
        && pods.iter().all(|pod| is_undecided(ContainerStatus::for_container(pod, sidecar)))
}

/// Whether a sidecar has exited, and so far neither crash-loops nor stays up.
fn is_undecided(sidecar: ContainerStatus<'_>) -> bool {
    let uptime = sidecar.running_since().and_then(|since| since.elapsed().ok());
    let stays_up = uptime.is_some_and(|uptime| uptime >= MIN_UPTIME);
    // An obstacle is what keeps a container from running, such as a crash loop. A missing image
    // does not count as one here.
    let needs_image = false;
    let has_exited = sidecar.last_exit.is_some();
    has_exited && !stays_up && sidecar.obstacle(needs_image, RESTARTS).is_none()
}
