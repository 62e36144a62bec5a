//! Watches containers while they start, and turns the diagnosis of one that does not into the
//! failure of a step.
//!
//! A failure that a stand-in or another [`Assumption`] may explain does not count against the
//! manifests.

use crate::steps::{
    Failure, StepResult,
    stage::{
        ScenarioStage,
        live::{container_in, is_terminating, pods_of},
    },
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    capability::Capability,
    wait::{Look, Until, watched},
};
use redis_conformance_manifest::{ManifestSet, Object, ObjectKey, Place, Roles, Workload};
use redis_conformance_observation::wordings::Logged;
use redis_conformance_rules::{
    CRLF_ADVICE, ImageStandIn, StandInGap,
    crash::{CrashDiagnosis, FailedPod, image_of, log_excerpt, operator_key_assumption},
};
use redis_conformance_survival::fault::key_of;
use redis_conformance_target::{
    Applied, ContainerRef, Obstacle, RESTARTS, Target, permanent_obstacle,
    status::{ContainerKind, ContainerStatus},
};
use serde_json::Value;
use std::{cell::RefCell, collections::BTreeSet, future::Future, sync::Arc, time::Duration};

/// The timeout of a watch. It is longer than any wait that the watch accompanies.
const WATCH_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// If a container reports the same missing tool this often, it is taken to wait for the tool in a
/// loop.
const REPEATS_UNTIL_LOOP: usize = 5;

impl ScenarioStage {
    /// Awaits `wait`, but fails as soon as a container of these workloads cannot start.
    pub async fn await_unless_start_fails<T>(
        &mut self,
        workloads: &[ObjectKey],
        wait: impl Future<Output = StepResult<T>>,
    ) -> StepResult<T> {
        let target = self.target().await?;
        let set = self.set()?;
        let roles = self.roles()?;

        let wait_for_missing_tool =
            self.watch_for_missing_tool(workloads.iter().cloned().collect()).await?;
        let poll = || find_blocked_pod(target.as_ref(), &set, &roles, workloads);
        let wait_for_blocked_pod = Until::within(WATCH_TIMEOUT)
            .on(target.changes())
            .every(Duration::from_secs(1))
            .met("a program that does not start", poll);

        // The progress display should show only the caller's `wait`. `watched` sends the progress
        // of a wait to a callback, and `drop` as the callback discards it.
        let blocked = tokio::select! {
            biased;
            result = wait => return result,
            failure = wait_for_missing_tool => return Err(failure?),
            blocked = watched(drop, wait_for_blocked_pod) => blocked?,
        };
        Err(self.diagnose_failed_start(blocked.workload, &blocked.name, &blocked.obstacle).await)
    }

    /// Returns a future that ends when a start script of these workloads keeps calling a tool that
    /// the stand-in for its image lacks. A loop such as `until nslookup redis; do sleep 1; done`
    /// would otherwise wait until the timeout, without ever crashing.
    pub(in crate::steps) async fn watch_for_missing_tool(
        &mut self,
        workloads: BTreeSet<ObjectKey>,
    ) -> StepResult<impl Future<Output = StepResult<Failure>> + use<>> {
        let watch = MissingToolWatch {
            target: self.target().await?,
            set: self.set()?,
            roles: self.roles()?,
            applied: self.applied().cloned().unwrap_or_default(),
            workloads,
            started_containers: RefCell::default(),
        };
        // `drop` discards the progress of this wait, so that the display shows the caller's own.
        Ok(watched(drop, watch.run()))
    }

    /// Returns the failure for the first of these pods in which the container cannot start. `None`
    /// if there is no such pod.
    pub(super) async fn container_start_failure(
        &mut self,
        workload: &Object,
        pods: &[Value],
        container: &str,
    ) -> Option<Failure> {
        // A missing image is not counted as an obstacle here.
        let needs_image = false;
        for pod in pods {
            let status = ContainerStatus::for_container(pod, container);
            if let Some(obstacle) = status.obstacle(needs_image, RESTARTS) {
                return Some(
                    self.diagnose_failed_start(workload, &key_of(pod).name, &obstacle).await,
                );
            }
        }
        None
    }

    /// Diagnoses why a container of the workload `object` does not start, and returns the failure.
    pub(in crate::steps) async fn diagnose_failed_start(
        &mut self,
        object: &Object,
        pod: &str,
        obstacle: &Obstacle,
    ) -> Failure {
        let (manifests, roles) = match (self.set(), self.roles()) {
            (Ok(manifests), Ok(roles)) => (manifests, roles),
            (Err(failure), _) | (_, Err(failure)) => return failure,
        };
        // `None` if the kubelet could not even create the container.
        let crashing_container = &obstacle.ending;
        let container = ContainerRef {
            namespace: object.namespace().to_owned(),
            pod: pod.to_owned(),
            container: crashing_container.clone().unwrap_or_default(),
        };
        let log =
            if crashing_container.is_some() { self.log_tail(&container).await } else { Vec::new() };

        let applied = self.applied().cloned().unwrap_or_default();
        let failed = FailedPod {
            manifests: &manifests,
            workload: object,
            roles: &roles,
            applied: &applied,
            obstacle,
            log,
        };
        self.failure_for_pod(&failed, &container.container).await
    }

    /// Turns the diagnosis of a failed pod into the failure of a step.
    async fn failure_for_pod(&self, failed: &FailedPod<'_>, container: &str) -> Failure {
        let object = failed.workload;
        let obstacle = failed.obstacle;
        let obstacle_message = &obstacle.words;
        let crashing_container = &obstacle.ending;
        let title = match crashing_container {
            Some(name) => format!("container {name} of {} does not start", object.key()),
            None => format!("a container of {} cannot be created", object.key()),
        };

        match failed.diagnose() {
            CrashDiagnosis::Runtime(text) => Failure::broken(text),
            CrashDiagnosis::LineEnds { cause, place } => {
                Failure::violated(format!("{}, at {place}; {}", cause.text, quote_log(&failed.log)))
                    .titled(&title)
                    .standing_at([place])
                    .caused_by(cause)
                    .fixed_by(CRLF_ADVICE)
            }
            CrashDiagnosis::StandIn { lack, place } => needs_image_failure(lack, &place),
            CrashDiagnosis::NoTools { image, place } => needs_tools_failure(&image, &place),
            // The container refers to something that the manifests lack, such as a Secret. It may
            // exist in production, so the scenario is skipped. With `has_only_needed_objects`, the
            // run has already generated all such objects, and the next arm reports a violation.
            CrashDiagnosis::NotCreated { cause, place }
                if obstacle.missing && !self.has_only_needed_objects =>
            {
                let text = format!(
                    "{}, at {place}; add what is missing to the {}",
                    cause.text,
                    object.platform().words.manifests
                );
                Failure::skipped(text).standing_at([place]).caused_by(cause)
            }
            CrashDiagnosis::NotCreated { cause, place } => {
                let user_manifests = self.case.subject.manifests().await.ok();
                // The missing key may be one that an operator writes into a Secret in production.
                let assumption = user_manifests.and_then(|user_manifests| {
                    operator_key_assumption(&user_manifests, object, obstacle_message)
                });
                Failure::violated(format!("{}, at {place}", cause.text))
                    .titled(&title)
                    .standing_at([place])
                    .caused_by(cause)
                    .skipped_if_explained_by(assumption)
            }
            CrashDiagnosis::Exits { cause, place } => {
                // Search the kubelet's error too, because it names a program that is missing.
                let mut output = failed.log.clone();
                output.push(obstacle_message.clone());
                let file_assumption =
                    self.assumption_for_logged_file(object, container, &output).await;

                let log = quote_log(&failed.log);
                let failure = Failure::violated(format!("{}, at {place}; {log}", cause.text))
                    .titled(&title)
                    .standing_at([place])
                    .caused_by(cause);
                match self.assumption_for_crash(&object.key()) {
                    Ok(crash_assumption) => {
                        failure.skipped_if_explained_by(crash_assumption.or(file_assumption))
                    }
                    Err(error) => error,
                }
            }
        }
    }

    /// Returns the last lines of a container's log, without timestamps. Falls back to the log of
    /// its previous run, and is empty if neither has any.
    async fn log_tail(&mut self, container: &ContainerRef) -> Vec<String> {
        let Ok(target) = self.target().await else { return Vec::new() };
        for previous_run in [false, true] {
            let Ok(log) = target.logs(container, previous_run).await else { continue };
            let lines = log_excerpt(&String::from_utf8_lossy(&log));
            if !lines.is_empty() {
                return lines;
            }
        }
        Vec::new()
    }
}

/// A pod with a container that cannot start.
struct BlockedPod<'s> {
    workload: &'s Object,
    name: String,
    obstacle: Obstacle,
}

/// Polls once for a pod of these workloads that cannot start.
async fn find_blocked_pod<'s>(
    target: &dyn Target,
    set: &'s ManifestSet,
    roles: &Roles,
    workloads: &[ObjectKey],
) -> StepResult<Look<BlockedPod<'s>>> {
    for key in workloads {
        let Some(workload) = set.get(key).and_then(Workload::of) else { continue };
        let pods = pods_of(target, &workload.object.key()).await?;
        for pod in pods.iter().filter(|pod| !is_terminating(pod)) {
            if let Some(obstacle) = start_obstacle(pod, &workload, roles) {
                let name = key_of(pod).name;
                return Ok(Look::Ready(BlockedPod { workload: workload.object, name, obstacle }));
            }
        }
    }
    Ok(Look::NotYet("all start".into()))
}

/// Returns the obstacle that keeps a pod of the workload from starting for good, if there is one.
fn start_obstacle(pod: &Value, workload: &Workload<'_>, roles: &Roles) -> Option<Obstacle> {
    let crash = workload
        .containers()
        .find_map(|container| permanent_obstacle(pod, container.name(), RESTARTS));
    if crash.is_some() {
        return crash;
    }

    // A stopped Redis or Sentinel is no obstacle: a procedure of a runbook may shut it down and
    // start it again.
    let is_server = roles.servers().any(|server| server.id.workload == workload.object.key());
    if is_server { None } else { ContainerStatus::first_main(pod).stopped_obstacle() }
}

/// Watches the logs of starting containers for a tool that the stand-in for their image lacks.
struct MissingToolWatch {
    target: Arc<dyn Target>,
    set: Arc<ManifestSet>,
    roles: Arc<Roles>,
    applied: Applied,
    workloads: BTreeSet<ObjectKey>,
    /// The containers whose log shows that they have started. They are not read again.
    started_containers: RefCell<BTreeSet<ContainerRef>>,
}

impl MissingToolWatch {
    async fn run(self) -> StepResult<Failure> {
        Until::within(WATCH_TIMEOUT)
            .every(Duration::from_secs(2))
            .met("an init container that lacks a tool", || self.poll())
            .await
    }

    async fn poll(&self) -> StepResult<Look<Failure>> {
        for key in &self.workloads {
            let Some(object) = self.set.get(key) else { continue };
            let containers =
                starting_containers(self.target.as_ref(), &object.key(), &self.roles).await?;
            for container in containers {
                if let Some(failure) = self.check_log(object, container).await {
                    return Ok(Look::Ready(failure));
                }
            }
        }
        Ok(Look::NotYet("no tool is missing".into()))
    }

    /// Returns a failure if the container runs on a stand-in and keeps missing a tool.
    async fn check_log(&self, workload: &Object, container: ContainerRef) -> Option<Failure> {
        let (image, place) = image_of(workload, &container.container)?;
        let stand_in = ImageStandIn::for_applied_image(&self.applied, &image)?;
        if self.started_containers.borrow().contains(&container) {
            return None;
        }

        // Errors are ignored, because the container's pod may be gone by now.
        let previous_run = false;
        let log = self.target.logs(&container, previous_run).await.ok()?;
        let log = String::from_utf8_lossy(&log);
        if Logged::Started.is_in(&log) {
            self.started_containers.borrow_mut().insert(container);
            return None;
        }

        let gap = repeatedly_missing_tool(stand_in, &log)?;
        Some(needs_image_failure(gap, &place))
    }
}

fn quote_log(lines: &[String]) -> String {
    if lines.is_empty() {
        "it says nothing".to_owned()
    } else {
        format!("its log: {}", lines.join(" / "))
    }
}

/// Returns the failure for a container that needs its real image, because the stand-in lacks
/// something.
fn needs_image_failure(gap: StandInGap, place: &Place) -> Failure {
    Failure::unsupported(Capability::Program(gap.assumption.subject.clone()), gap.message_at(place))
        .skipped_if_explained_by(Some(gap.assumption))
}

/// Returns the failure for an image in which our init container cannot prepare a Compose volume.
fn needs_tools_failure(image: &str, place: &Place) -> Failure {
    let text = format!(
        "{image} lacks the shell or the tools with which a cluster prepares the volume at {place}"
    );
    let reason = format!("{text}; use the target local or docker");
    let assumption = Assumption::hindering(AssumptionKind::StandIn, image, text);
    Failure::unsupported(Capability::Program(image.to_owned()), reason)
        .skipped_if_explained_by(Some(assumption))
}

/// Returns the running containers whose script may delay a Redis or a Sentinel: that server's own
/// container, and the init containers and sidecars of a pending pod.
async fn starting_containers(
    target: &dyn Target,
    workload: &ObjectKey,
    roles: &Roles,
) -> StepResult<Vec<ContainerRef>> {
    let is_server = |name: &str| {
        roles.servers().any(|server| server.id.workload == *workload && server.id.name == name)
    };

    let mut containers = Vec::new();
    for pod in &pods_of(target, workload).await? {
        let is_pending = pod["status"]["phase"] == "Pending";
        for status in ContainerStatus::all(pod).filter(ContainerStatus::is_running) {
            let is_initializing = is_pending && status.kind != ContainerKind::Main;
            if is_server(status.name) || is_initializing {
                containers.push(container_in(pod, status.name));
            }
        }
    }
    Ok(containers)
}

/// Returns the last tool that the log reports as missing, if that line occurs at least
/// [`REPEATS_UNTIL_LOOP`] times. A [`StandInGap`] describes something that the stand-in lacks and
/// the image may have.
fn repeatedly_missing_tool(stand_in: ImageStandIn<'_>, log: &str) -> Option<StandInGap> {
    for line in log.lines().rev() {
        if let Some(gap) = stand_in.find_missing_start_command([line]) {
            let count = log.lines().filter(|other| *other == line).count();
            return if count >= REPEATS_UNTIL_LOOP { Some(gap) } else { None };
        }
    }
    None
}
