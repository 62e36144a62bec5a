//! One container of a pod: started, watched, ended, started again.

mod docker;
mod hooks;

use super::{
    super::{
        super::runtime::{Exit, Running, StartError},
        clock,
        events::Level,
        json::{number, text},
        random,
    },
    backoff::Backoff,
    pod::{Role, Stop, Worker},
    start,
    status::{Container, Ended, State},
};
use crate::{
    base::wait::pause,
    targets::{
        ContainerRef, Order,
        status::{LEFT_STOPPED, RETRIED},
    },
};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The shortest time that a container gets to end after SIGTERM, as the kubelet's
/// `minimumGracePeriodInSeconds`.
const LEAST_GRACE: Duration = Duration::from_secs(2);

const MEMORY_POLL: Duration = Duration::from_millis(50);
/// So long after its start a container is polled more often, because an init container may end
/// within one interval.
const YOUNG: Duration = Duration::from_millis(500);

impl Worker {
    /// Runs a container until its end, or its pod's, by the pod's restart policy.
    pub(super) async fn container(&self, spec: &Value, role: Role, mut stop: Stop) {
        let name = text(spec, "/name");
        if let Some(Err(unsupported)) = self.images.get(name) {
            let image = text(spec, "/image");
            let words = format!("Failed to pull image {image:?}: no program stands for it here");
            self.record_event_once(Level::Warning, "Failed", &words);
            self.change(name, |status| {
                status.state = State::Waiting {
                    reason: "ErrImagePull".into(),
                    message: unsupported.to_string(),
                }
            });
            // Only the end of the pod ends this.
            drop(stop.wait_for(Option::is_some).await);
            return;
        }
        let mut backoff = Backoff::default();
        let mut restarts = self.status_of(name, |status| status.restarts).unwrap_or(0);
        let mut ended_at = None;
        if self.status_of(name, |status| status.last.is_some()).unwrap_or(false) {
            // It ran before its node lost power.
            restarts += 1;
        }
        if role == Role::Main && !self.await_first_start(name, &mut stop).await {
            return;
        }
        let mut is_left_stopped = false;
        while stop.borrow().is_none() {
            if let Some(ended) = ended_at {
                let restarts_again = if is_left_stopped {
                    self.await_order_to_start(name, &mut stop).await
                } else {
                    self.await_restart(name, &mut backoff, ended, &mut stop).await
                };
                if !restarts_again {
                    return;
                }
                restarts += 1;
            }
            let Some(mut ended) = self.once(spec, role, restarts, &mut stop).await else { return };
            ended_at = Some(Instant::now());
            let code = ended.code;
            let is_by_itself = self.order_for(name).is_none() && stop.borrow().is_none();
            is_left_stopped =
                role == Role::Main && is_by_itself && self.policy_leaves_stopped(code);
            if is_left_stopped {
                ended.message = LEFT_STOPPED.to_owned();
            } else if role == Role::Main
                && is_by_itself
                && ended.message.is_empty()
                && self.docker_leaves_stopped(code)
            {
                ended.message = RETRIED.to_owned();
            }
            self.change(name, |status| {
                status.state = State::Terminated(ended);
                (status.ready, status.started) = (role == Role::Init && code == 0, false);
            });
            let again = match (role, text(&self.pod, "/spec/restartPolicy")) {
                (Role::Sidecar, _) => true,
                (Role::Init | Role::Main, "Never") => false,
                (Role::Init, _) | (Role::Main, "OnFailure") => code != 0,
                (Role::Main, _) => true,
            };
            if !again {
                return;
            }
        }
    }

    /// Waits for the services that it depends on. A stop outlasts a reboot. `false` if the pod is
    /// stopped meanwhile.
    async fn await_first_start(&self, name: &str, stop: &mut Stop) -> bool {
        tokio::select! {
            biased;
            () = self.await_dependencies() => {}
            _ = stop.wait_for(Option::is_some) => return false,
        }
        self.order_for(name).is_none() || self.await_order_to_start(name, stop).await
    }

    /// Waits for the end of the back-off, unless there is an order for the container; `false` if
    /// the pod is stopped meanwhile.
    async fn await_restart(
        &self,
        name: &str,
        backoff: &mut Backoff,
        ended: Instant,
        stop: &mut Stop,
    ) -> bool {
        let container = self.reference(name);
        let mut orders = self.cluster.orders.subscribe();
        tokio::select! {
            biased;
            _ = orders.wait_for(|all| all.contains_key(&container)) => {}
            goes_on = self.back_off(name, backoff, ended, stop) => {
                backoff.restarted(ended);
                return goes_on;
            }
        }
        self.await_order_to_start(name, stop).await
    }

    /// Keeps the container stopped and off the network until it is told to start; `false` if the
    /// pod is stopped meanwhile.
    async fn await_order_to_start(&self, name: &str, stop: &mut Stop) -> bool {
        let container = self.reference(name);
        let is_start = |order: &Order| *order != Order::Stop;
        if !self.order_for(name).as_ref().is_some_and(is_start) {
            self.set_reachable(false).await;
            let mut orders = self.cluster.orders.subscribe();
            tokio::select! {
                _ = orders.wait_for(|all| all.get(&container).is_some_and(is_start)) => {}
                _ = stop.wait_for(Option::is_some) => return false,
            }
            self.set_reachable(true).await;
        }

        let is_recreated = self.order_for(name) == Some(Order::Recreate);
        self.cluster.orders.send_if_modified(|all| all.remove(&container).is_some());
        if is_recreated && let Err(error) = self.remove_own_files().await {
            self.cluster
                .failed_order
                .get_or_init(|| format!("the files of {} were not removed: {error}", self.key));
        }
        true
    }

    async fn set_reachable(&self, is_reachable: bool) {
        let Some(sandbox) = self.sandbox.get() else { return };
        if let Err(error) = sandbox.set_reachable(is_reachable).await {
            self.cluster
                .failed_order
                .get_or_init(|| format!("the route to {} was not changed: {error}", self.key));
        }
    }

    fn order_for(&self, name: &str) -> Option<Order> {
        self.cluster.orders.borrow().get(&self.reference(name)).copied()
    }

    fn reference(&self, name: &str) -> ContainerRef {
        ContainerRef {
            namespace: self.key.namespace.clone(),
            pod: self.key.name.clone(),
            container: name.to_owned(),
        }
    }

    /// Waits as long as a container that keeps ending must; `false` where its pod is stopped
    /// meanwhile.
    async fn back_off(
        &self,
        name: &str,
        backoff: &Backoff,
        ended: Instant,
        stop: &mut Stop,
    ) -> bool {
        let ready = backoff.ready_at(ended);
        let now = Instant::now();
        if ready <= now {
            return true;
        }
        let (wait, long) = (backoff.wait().as_secs(), self.long_name());
        let wait =
            if wait >= 60 { format!("{}m{}s", wait / 60, wait % 60) } else { format!("{wait}s") };
        self.change(name, |status| {
            let message = format!("back-off {wait} restarting failed container={name} pod={long}");
            status.enter(State::Waiting { reason: "CrashLoopBackOff".into(), message });
        });
        self.record_event(
            Level::Warning,
            "BackOff",
            &format!("Back-off restarting failed container {name} in pod {long}"),
        );
        let wait = async {
            // A part remains, because the container may be waiting for another pod.
            pause((ready - now) / 4).await;
            if !self.cluster.skips_waits().back_offs {
                pause(ready.saturating_duration_since(Instant::now())).await;
            }
        };
        tokio::select! {
            () = wait => true,
            _ = stop.wait_for(Option::is_some) => false,
        }
    }

    /// How one start of a container ended; `None` where the pod was stopped before it could run.
    async fn once(
        &self,
        spec: &Value,
        role: Role,
        restarts: u32,
        stop: &mut Stop,
    ) -> Option<Ended> {
        let name = text(spec, "/name");
        let id = format!("local://{}", random::uid().replace('-', ""));
        let running = match self.start(spec, role, restarts, stop).await? {
            Ok(running) => running,
            Err(error) => {
                let message = format!(
                    "failed to create containerd task: failed to create shim task: OCI runtime \
                     create failed: runc create failed: unable to start container process: \
                     {error}: unknown"
                );
                self.record_event(Level::Warning, "Failed", &format!("Error: {message}"));
                self.change(name, |status| (status.restarts, status.id) = (restarts, id.clone()));
                let (started_at, finished_at) = (clock::at(SystemTime::UNIX_EPOCH), clock::now());
                return Some(Ended {
                    code: 128,
                    reason: "StartError".into(),
                    started_at,
                    finished_at,
                    id,
                    message,
                });
            }
        };
        let started_at = clock::at(running.started());
        let reported = |status: &mut Container| {
            status.enter(State::Running { started_at: started_at.clone() });
            (status.restarts, status.id) = (restarts, id.clone());
            (status.ready, status.started) = (false, false);
        };
        let exit = tokio::select! {
            exit = self.accompany(spec, role, &running, stop, reported) => exit,
            () = self.exceeds_memory_limit(&running) => {
                self.signal(&running, Signal::SIGKILL);
                Exit { out_of_memory: true, ..running.wait().await }
            }
        };
        self.runtime.ended(name);
        if let Err(error) = running.remove().await {
            tracing::warn!(%error, container = name, "a container was not removed");
        }
        let reason = match exit {
            Exit { out_of_memory: true, .. } => "OOMKilled",
            Exit { code: 0, .. } => "Completed",
            _ => "Error",
        };
        let finished_at = clock::now();
        Some(Ended {
            code: exit.code,
            reason: reason.into(),
            started_at,
            finished_at,
            id,
            message: String::new(),
        })
    }

    /// Resolves when a container without a control group is above its limit in two polls, since a
    /// fork can distort one.
    async fn exceeds_memory_limit(&self, running: &Running) {
        let Some(limit) = running.unenforced_memory_limit() else {
            return std::future::pending().await;
        };
        let began = Instant::now();
        let mut above = 0;
        while above < 2 {
            let is_urgent = above > 0 || began.elapsed() < YOUNG;
            pause(if is_urgent { MEMORY_POLL / 10 } else { MEMORY_POLL }).await;
            let running = running.clone();
            let exceeds = tokio::task::spawn_blocking(move || running.exceeds(limit)).await;
            above = if matches!(exceeds, Ok(true)) { above + 1 } else { 0 };
        }
    }

    /// Makes the specification and the process; `None` where the pod is stopped before.
    async fn start(
        &self,
        spec: &Value,
        role: Role,
        restarts: u32,
        stop: &mut Stop,
    ) -> Option<Result<Running, StartError>> {
        let name = text(spec, "/name");
        let mut changes = self.cluster.store.state_changes();
        let (Some(Ok(image)), Some(sandbox), Some(volumes)) =
            (self.images.get(name), self.sandbox.get(), self.volumes.get())
        else {
            return None;
        };
        let log = super::logs(&self.cluster.options.name)
            .join(self.uid.as_str().unwrap_or_default())
            .join(format!("{name}.{restarts}.log"));
        loop {
            changes.mark_unchanged();
            let pod = self.live_pod()?;
            match start::specification(
                &self.cluster.store,
                &self.cluster.options.name,
                &pod,
                spec,
                image,
                volumes,
                log.clone(),
            ) {
                Ok(mut specification) => {
                    if let Err(error) =
                        super::alpine::adapt(&mut specification, &self.cluster.store, &pod, spec)
                    {
                        return Some(Err(std::io::Error::other(format!(
                            "copying BusyBox: {error}"
                        ))
                        .into()));
                    }
                    if role == Role::Main
                        && let Err(error) = self.keep_files(&mut specification, restarts)
                    {
                        return Some(Err(std::io::Error::other(format!(
                            "keeping the container's files: {error}"
                        ))
                        .into()));
                    }
                    specification.memory.take_if(|_| {
                        self.cluster.resizable_volumes.load(std::sync::atomic::Ordering::Relaxed)
                    });
                    self.record_event(
                        Level::Normal,
                        "Pulled",
                        &format!(
                            "Container image {:?} already present on machine",
                            text(spec, "/image")
                        ),
                    );
                    let started =
                        self.runtime.start(sandbox.clone(), name, restarts, specification).await;
                    if started.is_ok() {
                        self.record_event(
                            Level::Normal,
                            "Created",
                            &format!("Created container: {name}"),
                        );
                        self.record_event(
                            Level::Normal,
                            "Started",
                            &format!("Started container {name}"),
                        );
                    }
                    return Some(started);
                }
                Err(why) => {
                    self.record_event_once(Level::Warning, "Failed", &format!("Error: {why}"));
                    self.change(name, |status| {
                        status.enter(State::Waiting {
                            reason: "CreateContainerConfigError".into(),
                            message: why,
                        });
                    });
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                _ = stop.wait_for(Option::is_some) => return None,
            }
        }
    }

    /// Stays with a process until it has ended: by itself, because a probe gave it up, or because
    /// its pod is stopped.
    async fn accompany(
        &self,
        spec: &Value,
        role: Role,
        running: &Running,
        stop: &mut Stop,
        report: impl FnOnce(&mut Container),
    ) -> Exit {
        let name = text(spec, "/name");
        let started = Instant::now();
        if let Some(why) = self.post_start(spec, running).await {
            self.warn_of_container(spec, "FailedPostStartHook", &why);
            self.change(name, report);
            self.record_event(Level::Normal, "Killing", "FailedPostStartHook");
            return self
                .end(spec, running, Instant::now() + self.grace().max(LEAST_GRACE), None)
                .await;
        }
        self.change(name, report);
        if role == Role::Init {
            return tokio::select! {
                exit = running.wait() => exit,
                deadline = stopped(stop) => self.end(spec, running, deadline, Some(stop)).await,
            };
        }
        let early = CancellationToken::new();
        let skip = async {
            if self.becomes_ready_early(spec, running, started).await {
                early.cancel();
            }
            std::future::pending().await
        };
        let life = async {
            tokio::select! {
                exit = running.wait() => exit,
                (kind, probe) = self.until_unhealthy(spec, running, started, &early) => {
                    self.record_event(Level::Normal, "Killing", &format!("Container {name} failed {kind} probe, will be restarted"));
                    let own = number(probe, "/terminationGracePeriodSeconds").and_then(|seconds| u64::try_from(seconds).ok()).map(Duration::from_secs);
                    let grace = own.unwrap_or_else(|| self.grace()).max(LEAST_GRACE);
                    self.end(spec, running, Instant::now() + grace, Some(stop)).await
                }
                deadline = stopped(stop) => {
                    self.record_event(Level::Normal, "Killing", &format!("Stopping container {name}"));
                    self.end(spec, running, deadline, Some(stop)).await
                }
            }
        };
        tokio::select! {
            exit = life => exit,
            exit = skip => exit,
            exit = self.keep_readiness(spec, running, started, &early) => exit,
        }
    }

    /// Hook, SIGTERM, and SIGKILL at the deadline, which may come nearer meanwhile.
    async fn end(
        &self,
        spec: &Value,
        running: &Running,
        deadline: Instant,
        mut stop: Option<&mut Stop>,
    ) -> Exit {
        // See `Target::delete`: this is how a pod crashes.
        if self.live_pod().is_none() && running.frozen() {
            self.signal(running, Signal::SIGKILL);
            return running.wait().await;
        }
        tokio::select! {
            biased;
            exit = running.wait() => return exit,
            () = self.pre_stop(spec, running, deadline) => {}
        }
        self.signal(running, self.stop_signal(text(spec, "/name")));
        // A hook that took all of the time leaves this much to the process.
        let least = Instant::now() + LEAST_GRACE;
        let mut deadline = deadline.max(least);
        loop {
            let nearer = async {
                match &mut stop {
                    Some(stop) => match stop.changed().await {
                        Ok(()) => stop.borrow().unwrap_or(deadline),
                        Err(_) => std::future::pending().await,
                    },
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                exit = running.wait() => return exit,
                () = pause(deadline.saturating_duration_since(Instant::now())) => break,
                nearer = nearer => deadline = deadline.min(nearer).max(least),
            }
        }
        self.signal(running, Signal::SIGKILL);
        running.wait().await
    }

    /// What asks the container to end: its image may want another signal than SIGTERM.
    fn stop_signal(&self, name: &str) -> Signal {
        let unpacked =
            self.images.get(name).and_then(|image| image.as_ref().ok()?.unpacked.as_ref());
        unpacked
            .and_then(|unpacked| signal_named(unpacked.config().stop_signal.as_deref()?))
            .unwrap_or(Signal::SIGTERM)
    }

    fn signal(&self, running: &Running, signal: Signal) {
        if let Err(error) = running.signal(signal) {
            tracing::warn!(%error, pod = %self.key, %signal, "signal not sent");
        }
    }
}

/// `SIGINT`, `INT` or `2`.
fn signal_named(text: &str) -> Option<Signal> {
    let number = text.parse::<i32>().ok().and_then(|number| Signal::try_from(number).ok());
    let name = text.to_uppercase();
    number.or_else(|| {
        if name.starts_with("SIG") { name.parse() } else { format!("SIG{name}").parse() }.ok()
    })
}

/// Resolves when the pod is stopped, to its deadline.
async fn stopped(stop: &mut Stop) -> Instant {
    match stop.wait_for(Option::is_some).await {
        Ok(deadline) => deadline.unwrap_or_else(Instant::now),
        Err(_) => Instant::now(),
    }
}
