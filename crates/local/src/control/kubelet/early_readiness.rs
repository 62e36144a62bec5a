//! Lets the kubelet of the local target mark a container as ready before the initial delays of its
//! probes have passed.
//!
//! This saves a test run the wait. The time at which a real kubelet would have found the container
//! ready is computed and recorded instead. A container's "age" is the time since its start, and
//! `Running` is the handle of its main process.

use super::{
    super::{super::runtime::Running, json::text},
    pod::PodWorker,
    probe::{ProbeOutcome, ProbeTiming},
    probe_loops::{FIRST_STATUS_DELAY, age_at_first_run, configured_probe},
};
use redis_conformance_base::wait::pause;
use serde_json::Value;
use std::{sync::PoisonError, time::Duration};
use tokio::time::Instant;

const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

impl PodWorker {
    /// Polls the container's probes, and marks it ready as soon as they all pass. Returns `false`
    /// if it became ready in the normal way, or if probe delays may not be skipped.
    pub(super) async fn becomes_ready_early(
        &self,
        container: &Value,
        process: &Running,
        started_at: Instant,
    ) -> bool {
        let name = text(container, "/name");
        let startup = configured_probe(container, "startupProbe").map(ProbeTiming::from_probe);
        let readiness = configured_probe(container, "readinessProbe").map(ProbeTiming::from_probe);

        // Probes without a delay run at once anyway, so the first poll here can wait.
        let has_no_delay = age_when_ready(startup, readiness, Duration::ZERO).is_zero();
        let mut interval = if has_no_delay { FIRST_STATUS_DELAY } else { FIRST_POLL_INTERVAL };

        loop {
            pause(interval).await;
            interval = MAX_POLL_INTERVAL.min(interval * 3 / 2);
            if !self.may_become_ready_early(name) {
                return false;
            }

            let age = started_at.elapsed();
            if self.passes_all_probes(container, process).await && self.may_become_ready_early(name)
            {
                self.mark_ready_early(name, started_at + age_when_ready(startup, readiness, age));
                return true;
            }
        }
    }

    fn may_become_ready_early(&self, name: &str) -> bool {
        self.cluster.waits_to_skip().probe_delays
            && self.read_status(name, |status| !status.ready).unwrap_or(false)
    }

    /// Runs each probe once. All must pass, so that skipping the delays does not hide a probe that
    /// would kill the container.
    async fn passes_all_probes(&self, container: &Value, process: &Running) -> bool {
        for field in ["startupProbe", "readinessProbe", "livenessProbe"] {
            let Some(probe) = configured_probe(container, field) else { continue };
            let timing = ProbeTiming::from_probe(probe);
            if self.probe_once(container, probe, timing, process).await != ProbeOutcome::Success {
                return false;
            }
        }
        true
    }

    /// Marks the container as ready, and records that a real kubelet would do so only at
    /// `real_ready_time`. The record is kept for the pod, so the latest time of its containers
    /// counts.
    fn mark_ready_early(&self, name: &str, real_ready_time: Instant) {
        let real_ready_time = real_ready_time.into_std();
        let mut skipped_until =
            self.cluster.skipped_until.lock().unwrap_or_else(PoisonError::into_inner);
        let latest_ready_time = skipped_until.entry(self.key.clone()).or_insert(real_ready_time);
        *latest_ready_time = real_ready_time.max(*latest_ready_time);

        self.update_status(name, |status| {
            status.started = true;
            status.ready = true;
        });
    }
}

/// Returns the age at which a real kubelet finds a container ready, if the container's probes pass
/// from the age `passes_from` on.
fn age_when_ready(
    startup: Option<ProbeTiming>,
    readiness: Option<ProbeTiming>,
    passes_from: Duration,
) -> Duration {
    let age_when_started = match startup {
        Some(timing) => {
            age_at_first_success(timing, Duration::ZERO, age_at_first_run(timing), passes_from)
        }
        None => Duration::ZERO,
    };
    let Some(timing) = readiness else { return age_when_started };

    let first_run = timing.initial_delay.max(age_when_started);
    let further_successes = timing.success_threshold - 1;
    age_at_first_success(timing, age_when_started, first_run, passes_from)
        + timing.period * further_successes
}

/// Returns the container's age when a probe first succeeds. The probe is enabled at `enabled_at`,
/// has its first periodic run at `first_run`, and would pass from `passes_from` on.
fn age_at_first_success(
    timing: ProbeTiming,
    enabled_at: Duration,
    first_run: Duration,
    passes_from: Duration,
) -> Duration {
    // A probe without a delay first runs when the kubelet first reports the container as running.
    if timing.initial_delay.is_zero() && passes_from < enabled_at + FIRST_STATUS_DELAY {
        return passes_from.max(enabled_at);
    }

    let failing_for = passes_from.saturating_sub(first_run);
    let failed_runs = failing_for.as_millis().div_ceil(timing.period.as_millis());
    first_run + timing.period * u32::try_from(failed_runs).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Delay, period and successes.
    type Probe = Option<[u64; 3]>;

    #[rstest::rstest]
    #[case::the_delay(None, Some([20, 10, 1]), 100, 20_000)]
    #[case::a_period_after_a_failure(None, Some([5, 10, 1]), 6000, 15_000)]
    #[case::no_delay(None, Some([0, 10, 1]), 100, 100)]
    #[case::no_delay_and_a_slow_start(None, Some([0, 10, 1]), 1500, 10_000)]
    #[case::several_successes(None, Some([5, 10, 3]), 100, 25_000)]
    #[case::the_startup_probe_first(Some([15, 10, 1]), Some([5, 10, 1]), 100, 20_000)]
    #[case::the_longer_delay(Some([5, 5, 1]), Some([30, 10, 1]), 100, 30_000)]
    fn a_kubelet_waits_for(
        #[case] startup: Probe,
        #[case] readiness: Probe,
        #[case] age_ms: u64,
        #[case] ready_ms: u128,
    ) {
        let rhythm = |[delay, period, successes]: [u64; 3]| {
            ProbeTiming::from_probe(
                &json!({ "initialDelaySeconds": delay, "periodSeconds": period, "successThreshold": successes }),
            )
        };
        assert_eq!(
            age_when_ready(
                startup.map(rhythm),
                readiness.map(rhythm),
                Duration::from_millis(age_ms)
            )
            .as_millis(),
            ready_ms
        );
    }
}
