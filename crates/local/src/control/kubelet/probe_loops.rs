//! Runs the startup, liveness and readiness probes of a running container periodically, for the
//! kubelet of the local target. `Running` is the handle of the container's main process.
//!
//! The times are those of the kubelets' clock, which may jump to the next run of a probe that can
//! make a container ready.
//!
//! A kubelet runs each probe on the ticks of its period, and drops the ticks within the initial
//! delay. Only the readiness probe gets a run between them, when the container is reported as
//! started. Its ticks count from that run.

use super::{
    super::{super::runtime::Running, events::EventType, json::text, kubelet_clock::Wait},
    pod::PodWorker,
    probe::{self, ProbeOutcome, ProbeStreak, ProbeTiming},
};
use redis_conformance_base::wait::pause;
use serde_json::Value;
use std::{future::pending, sync::PoisonError, time::Duration};
use tokio::{sync::Notify, time::Instant};

/// A kubelet reports a container as running within this time of its start.
const FIRST_STATUS_DELAY: Duration = Duration::from_secs(1);
/// The interval between the first two attempts of an early readiness probe. It doubles each time.
const FIRST_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The longest time for which a success of the readiness probe may replace its next runs.
const MAX_SUCCESS_REUSE: Duration = Duration::from_secs(3);

/// A running container whose probes are run.
pub(super) struct Probed<'a> {
    /// Its entry in the pod's manifest.
    pub(super) container: &'a Value,
    pub(super) process: &'a Running,
    pub(super) started_at: Instant,
    /// How far the clock was ahead of the real time then.
    pub(super) ahead_at_start: Duration,
    /// Is notified when a counted run of a probe does not succeed.
    pub(super) failure: Notify,
}

/// A probe that has reached its failure threshold, so that its container must be restarted.
pub(super) struct FailedProbe<'a> {
    /// `startup` or `liveness`.
    pub(super) kind: &'static str,
    /// The probe as it is written in the pod's manifest.
    pub(super) spec: &'a Value,
}

impl PodWorker {
    /// Runs the startup probe and then the liveness probe. Resolves only when one of them reaches
    /// its failure threshold.
    pub(super) async fn until_unhealthy<'a>(&self, probed: &Probed<'a>) -> FailedProbe<'a> {
        let Probed { container, started_at, .. } = *probed;
        if let Some(startup) = configured_probe(container, "startupProbe")
            && !self.passes_startup_probe(probed, startup).await
        {
            return FailedProbe { kind: "startup", spec: startup };
        }

        let has_readiness_probe = configured_probe(container, "readinessProbe").is_some();
        self.report_readiness(probed, !has_readiness_probe);

        let Some(liveness) = configured_probe(container, "livenessProbe") else { pending().await };
        let timing = ProbeTiming::from_probe(liveness);
        let mut streak = ProbeStreak::default();
        let mut next_run = started_at + first_tick(timing.initial_delay, timing.period);
        loop {
            self.cluster.clock.wait_until(next_run).await;
            next_run = self.cluster.clock.now() + timing.period;

            let result = self.probe_and_record("Liveness", probed, liveness, timing).await;
            // The streak gives a verdict only once the success or failure threshold is reached.
            let verdict = result.and_then(|success| streak.record_and_judge(success, timing));
            if let Some(is_alive) = verdict
                && !is_alive
            {
                return FailedProbe { kind: "liveness", spec: liveness };
            }
        }
    }

    /// Tries the readiness probe several times in the first second of a started container.
    /// Returns whether it succeeded. Failures in this time do not count towards the threshold.
    ///
    /// A real kubelet first runs the probe at some time within that second. A single attempt at the
    /// very start would miss a Redis that needs 15 ms, and the next would come a whole period
    /// later.
    async fn succeeds_early(
        &self,
        probed: &Probed<'_>,
        probe: &Value,
        timing: ProbeTiming,
    ) -> bool {
        let began = Instant::now();
        let mut interval = FIRST_RETRY_INTERVAL;
        while began.elapsed() < FIRST_STATUS_DELAY.min(timing.period) {
            if self.probe_once(probed, probe, timing).await == ProbeOutcome::Success {
                return true;
            }
            pause(interval).await;
            interval *= 2;
        }
        false
    }

    /// Whether the startup probe succeeds before it reaches its failure threshold.
    async fn passes_startup_probe(&self, probed: &Probed<'_>, startup: &Value) -> bool {
        let timing = ProbeTiming::from_probe(startup);
        let mut streak = ProbeStreak::default();
        let mut next_run = probed.started_at + first_tick(timing.initial_delay, timing.period);
        loop {
            self.cluster.clock.skip_until(next_run, Wait::Probe).await;
            next_run = self.cluster.clock.now() + timing.period;

            let result = self.probe_and_record("Startup", probed, startup, timing).await;
            if let Some(success) = result
                && let Some(has_passed) = streak.record_and_judge(success, timing)
            {
                return has_passed;
            }
        }
    }

    /// Keeps the container's readiness in step with its readiness probe.
    pub(super) async fn track_readiness(&self, probed: &Probed<'_>) -> ! {
        let Probed { container, process, started_at, .. } = *probed;
        let clock = &self.cluster.clock;
        let name = text(container, "/name");
        let Some(readiness) = configured_probe(container, "readinessProbe") else {
            pending().await
        };
        let timing = ProbeTiming::from_probe(readiness);

        // The store announces a change when the container is reported as started.
        let mut changes = self.cluster.store.state_changes();
        while !self.read_status(name, |status| status.started).unwrap_or(false) {
            if changes.changed().await.is_err() {
                pending::<()>().await;
            }
        }

        let reported_at = clock.now();
        let delay_left = (started_at + timing.initial_delay).saturating_duration_since(reported_at);

        // One early success makes the container ready if the success threshold is 1.
        let mut streak = ProbeStreak::default();
        let has_succeeded =
            delay_left.is_zero() && self.succeeds_early(probed, readiness, timing).await;
        if has_succeeded && let Some(is_ready) = streak.record_and_judge(has_succeeded, timing) {
            self.report_readiness(probed, is_ready);
        }

        let mut next_run = reported_at + first_tick(delay_left, timing.period);
        // Until this time the last success may replace a run. `None` if there is none to reuse.
        let mut success_valid_until: Option<Instant> = None;
        loop {
            if self.is_ready(name) {
                clock.wait_until(next_run).await;
            } else {
                clock.skip_until(next_run, Wait::Probe).await;
            }
            let began = clock.now();
            next_run = began + timing.period;

            // To save work, a recent success may replace this run, unless the process is frozen.
            let has_recent_success = success_valid_until.is_some_and(|until| began < until);
            let may_reuse_success = has_recent_success && clock.skip().repeated_probes;
            if may_reuse_success && !process.frozen() {
                continue;
            }

            let result = self.probe_and_record("Readiness", probed, readiness, timing).await;
            let verdict = result.and_then(|success| streak.record_and_judge(success, timing));
            if let Some(is_ready) = verdict {
                self.report_readiness(probed, is_ready);
            }
            // A success is reused for no longer than the probe would need to reach its failure
            // threshold.
            success_valid_until = match verdict {
                Some(true) => {
                    Some(began + MAX_SUCCESS_REUSE.min(timing.period * timing.failure_threshold))
                }
                Some(false) | None => None,
            };
        }
    }

    fn is_ready(&self, name: &str) -> bool {
        self.read_status(name, |status| status.ready).unwrap_or(false)
    }

    /// Reports the container as started, and as ready or not. If the clock has jumped since its
    /// start, records for its pod when it would really have become ready.
    fn report_readiness(&self, probed: &Probed<'_>, is_ready: bool) {
        let name = text(probed.container, "/name");
        let skipped = self.cluster.clock.ahead().saturating_sub(probed.ahead_at_start);
        if is_ready && !skipped.is_zero() && !self.is_ready(name) {
            let mut skipped_until =
                self.cluster.skipped_until.lock().unwrap_or_else(PoisonError::into_inner);
            skipped_until.insert(self.key.clone(), std::time::Instant::now() + skipped);
        }
        self.update_status(name, |status| {
            status.started = true;
            status.ready = is_ready;
        });
    }

    /// Runs a probe once, without recording an event.
    pub(super) async fn probe_once(
        &self,
        probed: &Probed<'_>,
        probe: &Value,
        timing: ProbeTiming,
    ) -> ProbeOutcome {
        let Some(sandbox) = self.sandbox.get() else {
            return ProbeOutcome::Unknown("the pod has no sandbox".into());
        };
        let Probed { container, process, .. } = *probed;
        let network = &self.cluster.network;
        let _hold = self.cluster.clock.hold();
        probe::run_probe(probe, container, network, sandbox.address(), process, timing.timeout)
            .await
    }

    /// Runs a probe once, and records an event if it does not succeed. Returns whether it
    /// succeeded, or `None` if the run counts as neither success nor failure.
    async fn probe_and_record(
        &self,
        kind: &str,
        probed: &Probed<'_>,
        probe: &Value,
        timing: ProbeTiming,
    ) -> Option<bool> {
        let outcome = self.probe_once(probed, probe, timing).await;
        if outcome != ProbeOutcome::Success {
            probed.failure.notify_one();
        }
        match outcome {
            ProbeOutcome::Success => Some(true),
            // A probe of a container that has exited does not count.
            ProbeOutcome::Failure(_) | ProbeOutcome::Unknown(_)
                if probed.process.exit().is_some() =>
            {
                None
            }
            ProbeOutcome::Failure(output) => {
                let message = format!("{kind} probe failed: {output}");
                self.record_event(EventType::Warning, "Unhealthy", &message);
                Some(false)
            }
            ProbeOutcome::Unknown(reason) => {
                let message =
                    format!("{kind} probe errored and resulted in unknown state: {reason}");
                self.record_event(EventType::Warning, "Unhealthy", &message);
                None
            }
        }
    }
}

/// Returns the probe in a field such as `livenessProbe`, or `None` if the container has none.
pub(super) fn configured_probe<'a>(container: &'a Value, field: &str) -> Option<&'a Value> {
    container.get(field).filter(|probe| !probe.is_null())
}

/// Returns the time until the first tick that is not within `delay`. For example, a delay of 15 s
/// with a period of 10 s gives 20 s. The tick at 0 s comes before the container runs.
fn first_tick(delay: Duration, period: Duration) -> Duration {
    let periods = delay.as_nanos().div_ceil(period.as_nanos()).max(1);
    period * u32::try_from(periods).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(0, 10, 10)]
    #[case(4_990, 30, 30)]
    #[case(10_000, 15, 15)]
    #[case(10_500, 10, 20)]
    #[case(15_000, 10, 20)]
    #[case(20_000, 10, 20)]
    fn the_first_counted_look_is_at_a_whole_period(
        #[case] delay_ms: u64,
        #[case] period: u64,
        #[case] first: u64,
    ) {
        let tick = first_tick(Duration::from_millis(delay_ms), Duration::from_secs(period));
        assert_eq!(tick, Duration::from_secs(first));
    }
}
