//! One container of a pod: started, watched, ended, started again.
//!
//! In this module `spec` is the container's entry in the pod's manifest, and `running` is the
//! handle of its main process. `stop` receives a deadline once the pod is being stopped.
//!
//! Beside the restart policy, an [`Order`] from a scenario can keep a container stopped, start it
//! or recreate it.

mod docker;
mod hooks;

use super::{
    super::{
        super::runtime::{ContainerSpec, Exit, Running, Sandbox, StartError},
        clock,
        events::EventType,
        json::{number, text},
        kubelet_clock::{Entry, Wait},
        random,
    },
    backoff::Backoff,
    pod::{PodWorker, RoleInPod, StopReceiver},
    probe_loops::{FailedProbe, Probed},
    start,
    status::{ReportedContainer, ReportedState, ReportedTermination},
};
use nix::sys::signal::Signal;
use redis_conformance_base::wait::pause;
use redis_conformance_target::{
    ContainerRef, Order, Unsupported,
    status::{LEFT_STOPPED, RETRIED_CRASH},
};
use serde_json::Value;
use std::{
    future::pending,
    io,
    sync::{Arc, atomic::Ordering},
    time::{Duration, SystemTime},
};
use tokio::{sync::Notify, time::Instant};

/// The shortest time that a container gets to exit after SIGTERM. This is the kubelet's
/// `minimumGracePeriodInSeconds`.
const MIN_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// The exit code of a container whose process could not be started.
const START_ERROR_EXIT_CODE: i32 = 128;

const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// For this long after its start, a container's memory is polled more often, because an init
/// container may exit within one interval.
const FAST_POLLING_PERIOD: Duration = Duration::from_millis(500);
/// A container is killed after this many polls in a row above its memory limit. One is not enough,
/// because a fork can distort a reading.
const POLLS_ABOVE_LIMIT: u32 = 2;

impl PodWorker {
    /// Runs a container, and restarts it according to the restart policy, until it is finished or
    /// its pod is stopped.
    pub(super) async fn run_container(
        &self,
        spec: &Value,
        role: RoleInPod,
        mut stop: StopReceiver,
    ) {
        let name = text(spec, "/name");
        if let Some(Err(unsupported)) = self.images.get(name) {
            self.report_pull_error(spec, unsupported);
            // The container stays in this state until the pod is stopped.
            drop(stop.wait_for(Option::is_some).await);
            return;
        }

        // After a power loss, the status has the restart count and an exit from before. This start
        // then counts as one more restart.
        let mut restarts = self.read_status(name, |status| status.restarts).unwrap_or(0);
        let ran_before_power_loss =
            self.read_status(name, |status| status.last_termination.is_some()).unwrap_or(false);
        if ran_before_power_loss {
            restarts += 1;
        }
        if role == RoleInPod::Main && !self.await_first_start(name, &mut stop).await {
            return;
        }

        let mut backoff = Backoff::default();
        let mut last_exit_time = None;
        let mut is_left_stopped = false;
        while stop.borrow().is_none() {
            // Every start but the first has to wait: for the back-off, or for an order such as
            // `docker start` if the container's Compose restart policy leaves it stopped.
            if let Some(exited_at) = last_exit_time {
                let may_restart = if is_left_stopped {
                    self.await_order_to_start(name, &mut stop).await
                } else {
                    self.await_restart(name, &mut backoff, exited_at, &mut stop).await
                };
                if !may_restart {
                    return;
                }
                restarts += 1;
            }

            let Some(termination) = self.run_once(spec, role, restarts, &mut stop).await else {
                return;
            };
            last_exit_time = Some(self.cluster.clock.now());
            let exit_code = termination.code;
            is_left_stopped = self.report_exit(spec, role, termination, &stop);
            if !self.should_restart(role, exit_code) {
                return;
            }
        }
    }

    fn report_pull_error(&self, spec: &Value, unsupported: &Unsupported) {
        let image = text(spec, "/image");
        let message = format!("Failed to pull image {image:?}: no program stands for it here");
        self.record_event_once(EventType::Warning, "Failed", &message);

        let state = ReportedState::Waiting {
            reason: "ErrImagePull".into(),
            message: unsupported.to_string(),
        };
        self.update_status(text(spec, "/name"), |status| status.state = state);
    }

    /// Reports the container as terminated. Returns whether its Compose restart policy leaves it
    /// stopped.
    fn report_exit(
        &self,
        spec: &Value,
        role: RoleInPod,
        mut termination: ReportedTermination,
        stop: &StopReceiver,
    ) -> bool {
        let name = text(spec, "/name");
        let exit_code = termination.code;
        // The restart policy of a Compose service applies only if neither an order nor the end of
        // the pod has stopped the container.
        let exited_by_itself = self.order_for(name).is_none() && stop.borrow().is_none();
        let compose_policy_applies = role == RoleInPod::Main && exited_by_itself;
        let is_left_stopped = compose_policy_applies && self.run_leaves_stopped(exit_code);
        let was_killed_by_fault =
            self.runtime.container(name).is_some_and(|instance| instance.was_killed);
        let has_ended_without_fault = compose_policy_applies && !was_killed_by_fault;

        if is_left_stopped {
            termination.message = LEFT_STOPPED.to_owned();
        } else if has_ended_without_fault && self.docker_leaves_stopped(exit_code) {
            // For example, a service with `restart: "no"` exits with 1. Docker would leave it
            // stopped. Here it is restarted, so that a test can tell a crash loop from a race at
            // startup. The event records that difference.
            let message = format!("exited with code {exit_code}");
            self.record_container_event(spec, EventType::Normal, RETRIED_CRASH, &message);
        }

        self.update_status(name, |status| {
            status.state = ReportedState::Terminated(termination);
            // Kubernetes reports an init container as ready once it has succeeded.
            status.ready = role == RoleInPod::Init && exit_code == 0;
            status.started = false;
        });
        is_left_stopped
    }

    /// Whether the pod's `restartPolicy` restarts a container after this exit.
    fn should_restart(&self, role: RoleInPod, exit_code: i32) -> bool {
        match (role, text(&self.pod, "/spec/restartPolicy")) {
            (RoleInPod::Sidecar, _) => true,
            (RoleInPod::Init | RoleInPod::Main, "Never") => false,
            (RoleInPod::Init, _) | (RoleInPod::Main, "OnFailure") => exit_code != 0,
            (RoleInPod::Main, _) => true,
        }
    }

    /// Waits for the Compose services that the container depends on. A container that was ordered
    /// to stop before its node rebooted stays stopped, so it also waits for the order to start.
    /// Returns `false` if the pod is stopped meanwhile.
    async fn await_first_start(&self, name: &str, stop: &mut StopReceiver) -> bool {
        tokio::select! {
            biased;
            () = self.await_dependencies() => {}
            _ = stop.wait_for(Option::is_some) => return false,
        }

        if self.order_for(name).is_none() {
            return true;
        }
        self.await_order_to_start(name, stop).await
    }

    /// Waits for the end of the back-off, or follows an order for the container if one arrives
    /// first. Returns `false` if the pod is stopped meanwhile.
    async fn await_restart(
        &self,
        name: &str,
        backoff: &mut Backoff,
        exited_at: Instant,
        stop: &mut StopReceiver,
    ) -> bool {
        let container = self.container_ref(name);
        let mut orders = self.cluster.orders.subscribe();
        tokio::select! {
            biased;
            _ = orders.wait_for(|orders| orders.contains_key(&container)) => {}
            may_restart = self.wait_out_back_off(name, backoff, exited_at, stop) => {
                backoff.record_restart(exited_at, self.cluster.clock.now());
                return may_restart;
            }
        }
        self.await_order_to_start(name, stop).await
    }

    /// Keeps the container stopped and off the network until it is ordered to start. Returns
    /// `false` if the pod is stopped meanwhile.
    async fn await_order_to_start(&self, name: &str, stop: &mut StopReceiver) -> bool {
        let container = self.container_ref(name);
        let is_start = |order: &Order| *order != Order::Stop;
        let has_order_to_start = self.order_for(name).as_ref().is_some_and(is_start);
        if !has_order_to_start {
            // `false` takes the pod off the network, and `true` puts it back.
            self.set_reachable(false).await;
            let mut orders = self.cluster.orders.subscribe();
            tokio::select! {
                _ = orders.wait_for(|orders| orders.get(&container).is_some_and(is_start)) => {}
                _ = stop.wait_for(Option::is_some) => return false,
            }
            self.set_reachable(true).await;
        }

        let is_recreated = self.order_for(name) == Some(Order::Recreate);
        // The order is completed, so remove it.
        self.cluster.orders.send_if_modified(|orders| orders.remove(&container).is_some());
        // An error is stored in `failed_order`, which tells the scenario that it proves nothing.
        if is_recreated && let Err(error) = self.remove_container_files().await {
            self.cluster
                .failed_order
                .get_or_init(|| format!("the files of {} were not removed: {error}", self.key));
        }
        true
    }

    /// Puts the pod on the network or takes it off. An error is stored in the cluster's
    /// `failed_order`.
    async fn set_reachable(&self, is_reachable: bool) {
        let Some(sandbox) = self.sandbox.get() else { return };
        if let Err(error) = sandbox.set_reachable(is_reachable).await {
            self.cluster
                .failed_order
                .get_or_init(|| format!("the route to {} was not changed: {error}", self.key));
        }
    }

    fn order_for(&self, name: &str) -> Option<Order> {
        self.cluster.orders.borrow().get(&self.container_ref(name)).copied()
    }

    fn container_ref(&self, name: &str) -> ContainerRef {
        ContainerRef {
            namespace: self.key.namespace.clone(),
            pod: self.key.name.clone(),
            container: name.to_owned(),
        }
    }

    /// Waits out the back-off of a crash-looping container. Returns `false` if the pod is stopped
    /// meanwhile.
    async fn wait_out_back_off(
        &self,
        name: &str,
        backoff: &Backoff,
        exited_at: Instant,
        stop: &mut StopReceiver,
    ) -> bool {
        let restart_at = backoff.ready_at(exited_at);
        let clock = &self.cluster.clock;
        let now = clock.now();
        if restart_at <= now {
            return true;
        }
        self.report_crash_loop(name, backoff.current_wait());

        let wait = async {
            // The first quarter of the wait is never skipped, because the container may crash only
            // until Redis has done something in its own time.
            let hold = clock.hold();
            pause((restart_at - now) / 4).await;
            drop(hold);
            clock.skip_until(restart_at, Wait::BackOff).await;
        };
        tokio::select! {
            () = wait => true,
            _ = stop.wait_for(Option::is_some) => false,
        }
    }

    fn report_crash_loop(&self, name: &str, wait: Duration) {
        let pod_name = self.name_in_messages();
        let seconds = wait.as_secs();
        let wait_text = if seconds >= 60 {
            format!("{}m{}s", seconds / 60, seconds % 60)
        } else {
            format!("{seconds}s")
        };

        let message =
            format!("back-off {wait_text} restarting failed container={name} pod={pod_name}");
        let state = ReportedState::Waiting { reason: "CrashLoopBackOff".into(), message };
        self.update_status(name, |status| status.enter(state));

        let event = format!("Back-off restarting failed container {name} in pod {pod_name}");
        self.record_event(EventType::Warning, "BackOff", &event);
    }

    /// Starts the container once and waits for its exit. Returns `None` if the pod was stopped
    /// before the container could start.
    async fn run_once(
        &self,
        spec: &Value,
        role: RoleInPod,
        restarts: u32,
        stop: &mut StopReceiver,
    ) -> Option<ReportedTermination> {
        let hold = self.cluster.clock.hold();
        let name = text(spec, "/name");
        let id = format!("local://{}", random::uid().replace('-', ""));
        let running = match self.start_when_configured(spec, role, restarts, stop).await? {
            Ok(running) => running,
            Err(error) => return Some(self.report_start_error(name, restarts, id, &error)),
        };

        let started_at = clock::at(running.started());
        let mark_running = |status: &mut ReportedContainer| {
            status.enter(ReportedState::Running { started_at: started_at.clone() });
            status.restarts = restarts;
            status.id = id.clone();
            status.ready = false;
            status.started = false;
        };
        let exit = tokio::select! {
            exit = self.supervise(spec, role, &running, stop, hold, mark_running) => exit,
            () = self.until_above_memory_limit(&running) => {
                self.signal(&running, Signal::SIGKILL);
                Exit { out_of_memory: true, ..running.wait().await }
            }
        };

        // The next container of the pod may start at once, or this one again.
        let _hold = self.cluster.clock.hold();
        self.runtime.forget_process(name);
        if let Err(error) = running.remove().await {
            tracing::warn!(%error, container = name, "a container was not removed");
        }

        let reason = match exit {
            Exit { out_of_memory: true, .. } => "OOMKilled",
            Exit { code: 0, .. } => "Completed",
            _ => "Error",
        };
        Some(ReportedTermination {
            code: exit.code,
            reason: reason.into(),
            started_at,
            finished_at: clock::now(),
            id,
            message: String::new(),
            runtime_fault: None,
        })
    }

    /// Reports a process that could not be started, in the words of containerd. Returns the
    /// termination that stands for the failed start.
    fn report_start_error(
        &self,
        name: &str,
        restarts: u32,
        id: String,
        error: &StartError,
    ) -> ReportedTermination {
        let message = format!(
            "failed to create containerd task: failed to create shim task: OCI runtime create \
             failed: runc create failed: unable to start container process: {error}: unknown"
        );
        self.record_event(EventType::Warning, "Failed", &format!("Error: {message}"));
        self.update_status(name, |status| {
            status.restarts = restarts;
            status.id = id.clone();
        });

        ReportedTermination {
            code: START_ERROR_EXIT_CODE,
            reason: "StartError".into(),
            // The process has no start time, for which containerd reports the Unix epoch.
            started_at: clock::at(SystemTime::UNIX_EPOCH),
            finished_at: clock::now(),
            id,
            message,
            runtime_fault: error.runtime_fault(),
        }
    }

    /// Polls the container's memory, and resolves when it exceeds its limit. Never resolves if
    /// there is no limit, or if a cgroup enforces it.
    async fn until_above_memory_limit(&self, running: &Running) {
        let Some(limit) = running.unenforced_memory_limit() else {
            return pending().await;
        };

        let began = Instant::now();
        let mut polls_above = 0;
        while polls_above < POLLS_ABOVE_LIMIT {
            let is_urgent = polls_above > 0 || began.elapsed() < FAST_POLLING_PERIOD;
            pause(if is_urgent { MEMORY_POLL_INTERVAL / 10 } else { MEMORY_POLL_INTERVAL }).await;

            let running = running.clone();
            let exceeds_limit =
                tokio::task::spawn_blocking(move || running.exceeds_memory(limit)).await;
            polls_above = if matches!(exceeds_limit, Ok(true)) { polls_above + 1 } else { 0 };
        }
    }

    /// Starts the container's process. After a configuration error, such as a missing Secret, tries
    /// again whenever an object of the cluster changes.
    ///
    /// Returns `None` if the pod is stopped or deleted first, and `Some(Err(_))` if the process
    /// cannot be started.
    async fn start_when_configured(
        &self,
        spec: &Value,
        role: RoleInPod,
        restarts: u32,
        stop: &mut StopReceiver,
    ) -> Option<Result<Running, StartError>> {
        let name = text(spec, "/name");
        let store = &self.cluster.store;
        let cluster_name = &self.cluster.options.name;
        let mut changes = store.state_changes();
        let image = self.images.get(name)?.as_ref().ok()?;
        let sandbox = self.sandbox.get()?;
        let volumes = self.volumes.get()?;
        let log_file = super::log_directory(cluster_name)
            .join(self.uid.as_str().unwrap_or_default())
            .join(format!("{name}.{restarts}.log"));

        loop {
            changes.mark_unchanged();
            let pod = self.live_pod()?;
            let log = log_file.clone();
            match start::specification(store, cluster_name, &pod, spec, image, volumes, log) {
                Ok(mut process_spec) => {
                    let adapted = self.adapt_process(&mut process_spec, &pod, spec, role, restarts);
                    if let Err(error) = adapted {
                        return Some(Err(error.into()));
                    }
                    return Some(self.launch(sandbox.clone(), spec, restarts, process_spec).await);
                }
                Err(message) => self.report_config_error(name, message),
            }

            tokio::select! {
                _ = changes.changed() => {}
                _ = stop.wait_for(Option::is_some) => return None,
            }
        }
    }

    /// Adjusts the specification of a process for Alpine images, Compose services and volumes that
    /// are kept in memory.
    fn adapt_process(
        &self,
        process_spec: &mut ContainerSpec,
        pod: &Value,
        spec: &Value,
        role: RoleInPod,
        restarts: u32,
    ) -> io::Result<()> {
        super::alpine::adapt_to_busybox(process_spec, &self.cluster.store, pod, spec)
            .map_err(|error| io::Error::other(format!("copying BusyBox: {error}")))?;

        // Docker keeps a container's own files across restarts, unlike Kubernetes.
        if role == RoleInPod::Main
            && let Err(error) = self.keep_files(process_spec, restarts)
        {
            return Err(io::Error::other(format!("keeping the container's files: {error}")));
        }

        // Resizable volumes are in memory, and their data would count against the memory limit.
        if self.cluster.resizable_volumes.load(Ordering::Relaxed) {
            process_spec.memory = None;
        }
        Ok(())
    }

    /// Starts the process, and records the events that a kubelet records for a start.
    async fn launch(
        &self,
        sandbox: Arc<Sandbox>,
        spec: &Value,
        restarts: u32,
        process_spec: ContainerSpec,
    ) -> Result<Running, StartError> {
        let name = text(spec, "/name");
        let image = text(spec, "/image");
        let pulled = format!("Container image {image:?} already present on machine");
        self.record_event(EventType::Normal, "Pulled", &pulled);

        let running = self.runtime.start(sandbox, name, restarts, process_spec).await?;
        self.record_event(EventType::Normal, "Created", &format!("Created container: {name}"));
        self.record_event(EventType::Normal, "Started", &format!("Started container {name}"));
        Ok(running)
    }

    fn report_config_error(&self, name: &str, message: String) {
        self.record_event_once(EventType::Warning, "Failed", &format!("Error: {message}"));
        let state = ReportedState::Waiting { reason: "CreateContainerConfigError".into(), message };
        self.update_status(name, |status| status.enter(state));
    }

    /// Runs the `postStart` hook and the probes of a started container, until it exits.
    /// `mark_running` is applied to the container's status once the hook has finished. `hold` lasts
    /// until the container is at rest.
    async fn supervise(
        &self,
        spec: &Value,
        role: RoleInPod,
        running: &Running,
        stop: &mut StopReceiver,
        hold: Entry,
        mark_running: impl FnOnce(&mut ReportedContainer),
    ) -> Exit {
        let name = text(spec, "/name");
        let (started_at, ahead_at_start) = (self.cluster.clock.now(), self.cluster.clock.ahead());
        if let Some(error) = self.post_start(spec, running).await {
            self.record_container_event(spec, EventType::Warning, "FailedPostStartHook", &error);
            self.update_status(name, mark_running);
            self.record_event(EventType::Normal, "Killing", "FailedPostStartHook");
            let deadline = Instant::now() + self.grace_period().max(MIN_GRACE_PERIOD);
            return self.terminate(spec, running, deadline, None).await;
        }
        self.update_status(name, mark_running);

        // Init containers have no probes.
        if role == RoleInPod::Init {
            return tokio::select! {
                exit = running.wait() => exit,
                deadline = until_stopped(stop) => {
                    self.terminate(spec, running, deadline, Some(stop)).await
                }
            };
        }

        let probed = Probed {
            container: spec,
            process: running,
            started_at,
            ahead_at_start,
            failure: Notify::new(),
        };
        tokio::select! {
            exit = self.await_exit(&probed, stop) => exit,
            never = self.hold_clock_unless_at_rest(&probed, hold) => match never {},
            never = self.track_readiness(&probed) => match never {},
        }
    }

    /// Waits for the container to exit. Terminates it if its startup or liveness probe fails, or if
    /// its pod is stopped.
    async fn await_exit(&self, probed: &Probed<'_>, stop: &mut StopReceiver) -> Exit {
        let (spec, running) = (probed.container, probed.process);
        let name = text(spec, "/name");
        let deadline = tokio::select! {
            exit = running.wait() => return exit,
            probe = self.until_unhealthy(probed) => {
                let kind = probe.kind;
                let message = format!("Container {name} failed {kind} probe, will be restarted");
                self.record_event(EventType::Normal, "Killing", &message);
                Instant::now() + self.grace_period_after(&probe)
            }
            deadline = until_stopped(stop) => {
                self.record_event(EventType::Normal, "Killing", &format!("Stopping container {name}"));
                deadline
            }
        };
        let _hold = self.cluster.clock.hold();
        self.terminate(spec, running, deadline, Some(stop)).await
    }

    /// Returns the grace period of the failed probe, or else that of the pod.
    fn grace_period_after(&self, probe: &FailedProbe<'_>) -> Duration {
        let probe_grace = number(probe.spec, "/terminationGracePeriodSeconds")
            .and_then(|seconds| u64::try_from(seconds).ok())
            .map(Duration::from_secs);
        probe_grace.unwrap_or_else(|| self.grace_period()).max(MIN_GRACE_PERIOD)
    }

    /// Stops a container: runs its `preStop` hook, sends the stop signal, and sends SIGKILL at the
    /// deadline. `stop` may bring the deadline forward meanwhile.
    async fn terminate(
        &self,
        spec: &Value,
        running: &Running,
        deadline: Instant,
        mut stop: Option<&mut StopReceiver>,
    ) -> Exit {
        // A test simulates a crash by freezing a pod and then deleting it by force. A frozen
        // process cannot handle SIGTERM, so it is killed at once. Otherwise its clients would see a
        // hang.
        let is_deleted_by_force = self.live_pod().is_none();
        if is_deleted_by_force && running.frozen() {
            self.signal(running, Signal::SIGKILL);
            return running.wait().await;
        }

        tokio::select! {
            biased;
            exit = running.wait() => return exit,
            () = self.pre_stop(spec, running, deadline) => {}
        }
        let stop_signal = self.image_stop_signal(text(spec, "/name")).unwrap_or(Signal::SIGTERM);
        self.signal(running, stop_signal);

        // The process gets the minimum even if the hook used up the whole grace period.
        let earliest_kill = Instant::now() + MIN_GRACE_PERIOD;
        let mut deadline = deadline.max(earliest_kill);
        loop {
            tokio::select! {
                exit = running.wait() => return exit,
                () = pause(deadline.saturating_duration_since(Instant::now())) => break,
                new_deadline = next_deadline(&mut stop, deadline) => {
                    deadline = deadline.min(new_deadline).max(earliest_kill);
                }
            }
        }

        self.signal(running, Signal::SIGKILL);
        running.wait().await
    }

    /// Returns the `STOPSIGNAL` of the container's image, if it has one.
    fn image_stop_signal(&self, name: &str) -> Option<Signal> {
        let image = self.images.get(name)?.as_ref().ok()?;
        let unpacked = image.unpacked.as_ref()?;
        parse_signal(unpacked.config().stop_signal.as_deref()?)
    }

    fn signal(&self, running: &Running, signal: Signal) {
        if let Err(error) = running.signal(signal) {
            tracing::warn!(%error, pod = %self.key, %signal, "signal not sent");
        }
    }
}

/// Parses a signal that is written as `SIGINT`, `INT` or `2`.
fn parse_signal(text: &str) -> Option<Signal> {
    if let Ok(number) = text.parse::<i32>()
        && let Ok(signal) = Signal::try_from(number)
    {
        return Some(signal);
    }

    let name = text.to_uppercase();
    let full_name = if name.starts_with("SIG") { name } else { format!("SIG{name}") };
    full_name.parse().ok()
}

/// Waits until the pod is stopped, and returns the deadline for its containers.
async fn until_stopped(stop: &mut StopReceiver) -> Instant {
    match stop.wait_for(Option::is_some).await {
        Ok(deadline) => deadline.unwrap_or_else(Instant::now),
        Err(_) => Instant::now(),
    }
}

/// Waits until the pod's deadline changes, as after a second deletion with a shorter grace period,
/// and returns the new one. Never resolves without `stop`.
async fn next_deadline(stop: &mut Option<&mut StopReceiver>, current: Instant) -> Instant {
    let Some(stop) = stop else { return pending().await };
    if stop.changed().await.is_err() {
        return pending().await;
    }
    stop.borrow().unwrap_or(current)
}
