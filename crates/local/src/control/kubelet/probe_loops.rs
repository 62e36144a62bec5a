//! Runs the startup, liveness and readiness probes of a running container periodically, for the
//! kubelet of the local target. `Running` is the handle of the container's main process.
//!
//! To save time, the module `early_readiness` may mark a container as ready before the initial
//! delays of its probes have passed. The token `ready_early` is then cancelled, and the delays
//! count as passed.

use super::{
    super::{
        super::runtime::{Exit, Running},
        events::EventType,
        json::text,
    },
    pod::PodWorker,
    probe::{self, ProbeOutcome, ProbeStreak, ProbeTiming},
};
use redis_conformance_base::wait::pause;
use serde_json::Value;
use std::{future::pending, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A kubelet reports a container as running within this time of its start.
pub(super) const FIRST_STATUS_DELAY: Duration = Duration::from_secs(1);
/// The interval between the first two attempts of a probe without a delay. It doubles each time.
const FIRST_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The longest time for which a success of the readiness probe may replace its next runs.
const MAX_SUCCESS_REUSE: Duration = Duration::from_secs(3);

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
    pub(super) async fn until_unhealthy<'a>(
        &self,
        container: &'a Value,
        process: &Running,
        started_at: Instant,
        ready_early: &CancellationToken,
    ) -> FailedProbe<'a> {
        if let Some(startup) = configured_probe(container, "startupProbe") {
            let probing = self.passes_startup_probe(container, startup, process, started_at);
            // The probing is abandoned, without a result, if the container becomes ready early.
            if let Some(has_passed) = ready_early.run_until_cancelled(probing).await
                && !has_passed
            {
                return FailedProbe { kind: "startup", spec: startup };
            }
        }

        let has_readiness_probe = configured_probe(container, "readinessProbe").is_some();
        self.update_status(text(container, "/name"), |status| {
            status.started = true;
            status.ready = !has_readiness_probe || ready_early.is_cancelled();
        });

        let Some(liveness) = configured_probe(container, "livenessProbe") else {
            return pending().await;
        };
        let timing = ProbeTiming::from_probe(liveness);
        let mut streak = ProbeStreak::default();
        let mut next_run = started_at + age_at_first_run(timing);
        loop {
            wait_for_next_run(next_run, timing, ready_early).await;
            next_run = Instant::now() + timing.period;

            let result =
                self.probe_and_record("Liveness", container, liveness, timing, process).await;
            // The streak gives a verdict only once the success or failure threshold is reached.
            let verdict = result.and_then(|success| streak.record_and_judge(success, timing));
            if let Some(is_alive) = verdict
                && !is_alive
            {
                return FailedProbe { kind: "liveness", spec: liveness };
            }
        }
    }

    /// Tries a probe without an initial delay several times in the container's first second.
    /// Returns whether it succeeded. Failures in this time do not count towards the threshold.
    ///
    /// A real kubelet first runs the probe at some time within that second. A single attempt at the
    /// very start would miss a Redis that needs 15 ms, and the next would come a whole period
    /// later.
    async fn succeeds_early(
        &self,
        container: &Value,
        probe: &Value,
        timing: ProbeTiming,
        process: &Running,
    ) -> bool {
        if !timing.initial_delay.is_zero() {
            return false;
        }

        let began = Instant::now();
        let mut interval = FIRST_RETRY_INTERVAL;
        while began.elapsed() < FIRST_STATUS_DELAY.min(timing.period) {
            if self.probe_once(container, probe, timing, process).await == ProbeOutcome::Success {
                return true;
            }
            pause(interval).await;
            interval *= 2;
        }
        false
    }

    /// Whether the startup probe succeeds before it reaches its failure threshold.
    async fn passes_startup_probe(
        &self,
        container: &Value,
        startup: &Value,
        process: &Running,
        started_at: Instant,
    ) -> bool {
        let timing = ProbeTiming::from_probe(startup);
        if self.succeeds_early(container, startup, timing, process).await {
            return true;
        }

        let mut streak = ProbeStreak::default();
        let mut next_run = started_at + age_at_first_run(timing);
        loop {
            pause(next_run.saturating_duration_since(Instant::now())).await;
            next_run = Instant::now() + timing.period;

            let result =
                self.probe_and_record("Startup", container, startup, timing, process).await;
            if let Some(success) = result
                && let Some(has_passed) = streak.record_and_judge(success, timing)
            {
                return has_passed;
            }
        }
    }

    /// Keeps the container's readiness in step with its readiness probe. It never resolves; the
    /// return type only lets it share a `select!` with the wait for the container's exit.
    pub(super) async fn track_readiness(
        &self,
        container: &Value,
        process: &Running,
        started_at: Instant,
        ready_early: &CancellationToken,
    ) -> Exit {
        let name = text(container, "/name");
        let Some(readiness) = configured_probe(container, "readinessProbe") else {
            return pending().await;
        };
        let timing = ProbeTiming::from_probe(readiness);

        // The store announces a change when the container is reported as started.
        let mut changes = self.cluster.store.state_changes();
        while !self.read_status(name, |status| status.started).unwrap_or(false) {
            if changes.changed().await.is_err() {
                return pending().await;
            }
        }

        // One early success makes the container ready if the success threshold is 1.
        let mut streak = ProbeStreak::default();
        let has_succeeded = self.succeeds_early(container, readiness, timing, process).await;
        if has_succeeded && let Some(is_ready) = streak.record_and_judge(has_succeeded, timing) {
            self.update_status(name, |status| status.ready = is_ready);
        }

        let first_wait =
            if timing.initial_delay.is_zero() { timing.period } else { timing.initial_delay };
        let mut next_run = started_at + first_wait;
        // Until this time the last success may replace a run. `None` if there is none to reuse.
        let mut success_valid_until: Option<Instant> = None;
        loop {
            wait_for_next_run(next_run, timing, ready_early).await;
            let began = Instant::now();
            next_run = began + timing.period;

            // To save work, a recent success may replace this run, unless the process is frozen.
            let has_recent_success = success_valid_until.is_some_and(|until| began < until);
            let may_reuse_success =
                has_recent_success && self.cluster.waits_to_skip().repeated_probes;
            if may_reuse_success && !process.frozen() {
                continue;
            }

            let result =
                self.probe_and_record("Readiness", container, readiness, timing, process).await;
            let verdict = result.and_then(|success| streak.record_and_judge(success, timing));
            if let Some(is_ready) = verdict {
                self.update_status(name, |status| status.ready = is_ready);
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

    /// Runs a probe once, without recording an event.
    pub(super) async fn probe_once(
        &self,
        container: &Value,
        probe: &Value,
        timing: ProbeTiming,
        process: &Running,
    ) -> ProbeOutcome {
        let Some(sandbox) = self.sandbox.get() else {
            return ProbeOutcome::Unknown("the pod has no sandbox".into());
        };
        let network = &self.cluster.network;
        probe::run_probe(probe, container, network, sandbox.address(), process, timing.timeout)
            .await
    }

    /// Runs a probe once, and records an event if it does not succeed. Returns whether it
    /// succeeded, or `None` if the run counts as neither success nor failure.
    async fn probe_and_record(
        &self,
        kind: &str,
        container: &Value,
        probe: &Value,
        timing: ProbeTiming,
        process: &Running,
    ) -> Option<bool> {
        match self.probe_once(container, probe, timing, process).await {
            ProbeOutcome::Success => Some(true),
            // A probe of a container that has exited does not count.
            ProbeOutcome::Failure(_) | ProbeOutcome::Unknown(_) if process.exit().is_some() => None,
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

/// Waits until `next_run`. Once the container has become ready early, waits at most one period.
async fn wait_for_next_run(
    next_run: Instant,
    timing: ProbeTiming,
    ready_early: &CancellationToken,
) {
    let remaining = || next_run.saturating_duration_since(Instant::now());
    // Normally the first pause lasts until `next_run`, and the second takes no time. If
    // `ready_early` cuts the first one short, the second waits for the rest, up to one period.
    ready_early.run_until_cancelled(pause(remaining())).await;
    pause(remaining().min(timing.period)).await;
}

/// Returns the probe in a field such as `livenessProbe`, or `None` if the container has none.
pub(super) fn configured_probe<'a>(container: &'a Value, field: &str) -> Option<&'a Value> {
    container.get(field).filter(|probe| !probe.is_null())
}

/// Returns the container's age at the first counted run of a probe. The kubelet probes at whole
/// periods, and not before the initial delay. For example, a delay of 15 s with a period of 10 s
/// gives 20 s.
pub(super) fn age_at_first_run(timing: ProbeTiming) -> Duration {
    let period_seconds = timing.period.as_secs().max(1);
    let periods = timing.initial_delay.as_secs().div_ceil(period_seconds).max(1);
    timing.period * u32::try_from(periods).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(0, 10, 10)]
    #[case(10, 15, 15)]
    #[case(15, 10, 20)]
    #[case(20, 10, 20)]
    fn the_first_counted_look_is_at_a_whole_period(
        #[case] delay: u64,
        #[case] period: u64,
        #[case] first: u64,
    ) {
        let rhythm = ProbeTiming::from_probe(
            &json!({ "initialDelaySeconds": delay, "periodSeconds": period }),
        );
        assert_eq!(age_at_first_run(rhythm), Duration::from_secs(first));
    }
}
