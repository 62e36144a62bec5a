//! The results of *workers*: applications that wait for jobs or messages, and must listen to Redis
//! again after a fault.
//!
//! The scenarios about workers add lines and findings to the result of an event. They do not change
//! whether its writes count as survived.

use super::{Outcome, Verdict, rule_ids::WORKER_NOT_TESTED};
use redis_conformance_observation::check::listening::ListeningResult;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The effect of one fault on one workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WorkerResult {
    /// The workload, such as `Deployment shop/worker`.
    pub workload: String,
    /// The fault, such as `Redis comes back empty`.
    pub fault: String,
    /// Whether the workload listens again.
    pub listens: ListeningResult,
}

impl fmt::Display for WorkerResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.workload.rsplit('/').next().unwrap_or_default();
        write!(f, "{name}  {} ({})", self.listens, self.fault)
    }
}

/// A workload that was tested as a worker of one Redis.
struct TestedWorker {
    system: String,
    redis: String,
    workload: String,
}

impl Verdict {
    /// Drops the "not tested" finding about an application that is no worker, such as a web server,
    /// if another application of its deployment was tested as a worker.
    ///
    /// If the user has named the applications to run, the finding is dropped only if that very
    /// application was tested with another Redis.
    pub fn excuse_other_applications(&mut self, are_named_by_user: bool) {
        let tested = self.tested_workers();
        for scenario in &mut self.scenarios {
            let Some(survival) = scenario.survival.as_deref_mut() else { continue };
            let workers_of_system: Vec<&TestedWorker> =
                tested.iter().filter(|worker| worker.system == scenario.system).collect();

            for result in &survival.details.workers {
                if !matches!(result.listens, ListeningResult::NoWorker { .. }) {
                    continue;
                }
                if is_excused(
                    &result.workload,
                    &survival.redis,
                    &workers_of_system,
                    are_named_by_user,
                ) {
                    survival.details.findings.retain(|finding| finding.subject != result.workload);
                }

                let is_skipped = matches!(scenario.outcome, Outcome::Skipped { .. });
                let has_untested_worker =
                    survival.details.findings.iter().any(|finding| finding.id == WORKER_NOT_TESTED);
                if is_skipped && !has_untested_worker {
                    scenario.outcome = Outcome::Passed;
                }
            }
        }
    }

    fn tested_workers(&self) -> Vec<TestedWorker> {
        let mut tested = Vec::new();
        for (scenario, survival) in self.event_and_worker_results() {
            for result in &survival.details.workers {
                let was_tested = result.listens.is_listening_again().is_some();
                if was_tested {
                    tested.push(TestedWorker {
                        system: scenario.system.clone(),
                        redis: survival.redis.clone(),
                        workload: result.workload.clone(),
                    });
                }
            }
        }
        tested
    }
}

/// Whether a workload that did not listen to `redis` needs no finding. `tested` holds the tested
/// workers of the same manifests.
fn is_excused(
    workload: &str,
    redis: &str,
    tested: &[&TestedWorker],
    are_named_by_user: bool,
) -> bool {
    // It is a worker after all if it listened to this Redis before another fault.
    if tested.iter().any(|worker| worker.redis == redis && worker.workload == workload) {
        return false;
    }

    if are_named_by_user {
        tested.iter().any(|worker| worker.workload == workload)
    } else {
        !tested.is_empty()
    }
}
