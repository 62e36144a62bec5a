//! The results of workers: applications that must listen to Redis again after a fault.
//!
//! Their scenarios add lines and findings to the result of an event, but do not change its fate.

use super::{Outcome, Verdict, rule_ids::WORKER_NOT_TESTED};
use crate::survival::check::listening::ListeningResult;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The effect of one fault on one workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct WorkerResult {
    /// `Deployment shop/worker`.
    pub(crate) workload: String,
    /// `Redis comes back empty`.
    pub(crate) fault: String,
    #[serde(flatten)]
    pub(crate) listens: ListeningResult,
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
    /// Drops the finding about an application that is no worker, such as a web server, if its
    /// deployment has a tested one. If the user has named the workloads, each must itself be tested
    /// with some Redis.
    pub(crate) fn excuse_other_applications(&mut self, are_named: bool) {
        let tested = self.tested_workers();
        for scenario in &mut self.scenarios {
            let Some(row) = scenario.survival.as_deref_mut() else { continue };
            let in_system: Vec<&TestedWorker> =
                tested.iter().filter(|worker| worker.system == scenario.system).collect();

            for result in &row.details.workers {
                if !matches!(result.listens, ListeningResult::NoWorker { .. }) {
                    continue;
                }
                if is_excused(&result.workload, &row.redis, &in_system, are_named) {
                    row.details.findings.retain(|finding| finding.subject != result.workload);
                }

                let is_skipped = matches!(scenario.outcome, Outcome::Skipped { .. });
                let has_untested_worker =
                    row.details.findings.iter().any(|finding| finding.id == WORKER_NOT_TESTED);
                if is_skipped && !has_untested_worker {
                    scenario.outcome = Outcome::Passed;
                }
            }
        }
    }

    fn tested_workers(&self) -> Vec<TestedWorker> {
        let mut tested = Vec::new();
        for (scenario, row) in self.rows() {
            for result in &row.details.workers {
                if result.listens.verdict().is_some() {
                    tested.push(TestedWorker {
                        system: scenario.system.clone(),
                        redis: row.redis.clone(),
                        workload: result.workload.clone(),
                    });
                }
            }
        }
        tested
    }
}

/// Whether a workload that did not listen to `redis` needs no finding. `tested` holds the tested
/// workers of its system.
fn is_excused(workload: &str, redis: &str, tested: &[&TestedWorker], are_named: bool) -> bool {
    // It is a worker after all if it listened to this Redis before another fault.
    if tested.iter().any(|worker| worker.redis == redis && worker.workload == workload) {
        return false;
    }

    if are_named {
        tested.iter().any(|worker| worker.workload == workload)
    } else {
        !tested.is_empty()
    }
}
