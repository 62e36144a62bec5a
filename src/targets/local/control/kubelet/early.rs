//! Lets a container be ready before the delays of its probes have passed, and computes when a
//! kubelet would have found it ready.

use super::{
    super::{super::runtime::Running, json::text},
    pod::Worker,
    probe::{Found, Rhythm},
    watching::{FIRST_REPORT, first_tick, given},
};
use crate::base::wait::pause;
use serde_json::Value;
use std::{sync::PoisonError, time::Duration};
use tokio::time::Instant;

const FIRST_TRY: Duration = Duration::from_millis(100);
const RAREST: Duration = Duration::from_secs(2);

impl Worker {
    /// Whether the container was made ready ahead of time. All its probes must pass, so that none
    /// is hidden which would kill it.
    pub(super) async fn becomes_ready_early(
        &self,
        spec: &Value,
        running: &Running,
        started: Instant,
    ) -> bool {
        let name = text(spec, "/name");
        let probes =
            ["startupProbe", "readinessProbe", "livenessProbe"].map(|kind| given(spec, kind));
        let [startup, readiness, _] = probes.map(|probe| probe.map(Rhythm::of));
        // Probes without a delay run at once anyway.
        let mut nap = if ready_after(startup, readiness, Duration::ZERO).is_zero() {
            FIRST_REPORT
        } else {
            FIRST_TRY
        };
        let is_open = || {
            self.cluster.skips_waits().probe_delays
                && self.status_of(name, |status| !status.ready).unwrap_or(false)
        };
        loop {
            pause(nap).await;
            nap = RAREST.min(nap * 3 / 2);
            if !is_open() {
                return false;
            }
            let (age, mut passes) = (started.elapsed(), true);
            for probe in probes.into_iter().flatten() {
                passes = passes
                    && self.found(spec, probe, Rhythm::of(probe), running).await == Found::Success;
            }
            if passes && is_open() {
                let due = (started + ready_after(startup, readiness, age)).into_std();
                let mut latest =
                    self.cluster.skipped_until.lock().unwrap_or_else(PoisonError::into_inner);
                latest
                    .entry(self.key.clone())
                    .and_modify(|known| *known = due.max(*known))
                    .or_insert(due);
                self.change(name, |status| (status.started, status.ready) = (true, true));
                return true;
            }
        }
    }
}

/// When a container is ready whose probes pass from this age on.
fn ready_after(startup: Option<Rhythm>, readiness: Option<Rhythm>, age: Duration) -> Duration {
    let passed = |rhythm: Rhythm, begins: Duration, first: Duration| {
        if rhythm.delay.is_zero() && age < begins + FIRST_REPORT {
            return age.max(begins);
        }
        let failures = age.saturating_sub(first).as_millis().div_ceil(rhythm.period.as_millis());
        first + rhythm.period * u32::try_from(failures).unwrap_or(0)
    };
    let started =
        startup.map_or(Duration::ZERO, |rhythm| passed(rhythm, Duration::ZERO, first_tick(rhythm)));
    readiness.map_or(started, |rhythm| {
        passed(rhythm, started, rhythm.delay.max(started)) + rhythm.period * (rhythm.successes - 1)
    })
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
            Rhythm::of(
                &json!({ "initialDelaySeconds": delay, "periodSeconds": period, "successThreshold": successes }),
            )
        };
        assert_eq!(
            ready_after(startup.map(rhythm), readiness.map(rhythm), Duration::from_millis(age_ms))
                .as_millis(),
            ready_ms
        );
    }
}
