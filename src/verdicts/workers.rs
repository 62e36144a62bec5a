//! What became of the workers. Their scenarios add lines and findings to the result of an event,
//! and leave its fate alone.

use super::{Outcome, Verdict, rule_ids::WORKER_NOT_TESTED};
use crate::survival::check::listening::Listens;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt};

/// What one fault did to one workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct WorkerResult {
    /// `Deployment shop/worker`.
    pub(crate) workload: String,
    /// `Redis comes back empty`.
    pub(crate) fault: String,
    #[serde(flatten)]
    pub(crate) listens: Listens,
}

impl fmt::Display for WorkerResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}  {} ({})",
            self.workload.rsplit('/').next().unwrap_or_default(),
            self.listens,
            self.fault
        )
    }
}

impl Verdict {
    /// Drops the finding about an application that is no worker, such as a web server, if its
    /// deployment has a tested one. If the user has named the workloads, each must itself be tested
    /// with some Redis.
    pub(crate) fn excuse_other_applications(&mut self, are_named: bool) {
        let mut tested = BTreeSet::new();
        for (scenario, row) in self.rows() {
            let results =
                row.details.workers.iter().filter(|result| result.listens.verdict().is_some());
            tested.extend(results.map(|result| {
                (scenario.system.clone(), row.redis.clone(), result.workload.clone())
            }));
        }
        for scenario in &mut self.scenarios {
            let Some(row) = scenario.survival.as_deref_mut() else { continue };
            for result in row
                .details
                .workers
                .iter()
                .filter(|result| matches!(result.listens, Listens::NoWorker { .. }))
            {
                // It is a worker after all if it listened to this Redis before another fault.
                let is_excused = !tested.contains(&(
                    scenario.system.clone(),
                    row.redis.clone(),
                    result.workload.clone(),
                )) && tested.iter().any(|(system, _, other)| {
                    *system == scenario.system && (!are_named || *other == result.workload)
                });
                row.details
                    .findings
                    .retain(|finding| !is_excused || finding.subject != result.workload);
                if matches!(scenario.outcome, Outcome::Skipped { .. })
                    && row.details.findings.iter().all(|found| found.id != WORKER_NOT_TESTED)
                {
                    scenario.outcome = Outcome::Passed;
                }
            }
        }
    }
}
