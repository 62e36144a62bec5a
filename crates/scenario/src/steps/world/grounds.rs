//! Tracks the premises of a scenario's checks.
//!
//! A check can hold without proving anything: no write is lost in a failover that never happened.
//! So steps state their premises here, and the runner lets a scenario pass only if all of them were
//! met.
//!
//! A scenario checks a guarantee, and may end with steps that are only recommendations. An unmet
//! premise of a recommendation only adds a note.

use super::World;
use crate::steps::{StepResult, faults::QuickRestart};
use redis_conformance_base::assumption::Assumption;
use redis_conformance_manifest::ObjectKey;
use redis_conformance_survival::run::peers;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Something that must have happened for a check to prove anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Premise {
    /// Another Redis became master.
    Failover,
    /// The master stayed away until it was missed. It holds the restart that came too early.
    MasterMissed(QuickRestart),
    /// The data was gone before it came back.
    DataGone,
    /// A fault or another `When` step came before the check.
    Change,
    /// Redis was seen to be disturbed.
    Fault,
    /// The last `When` step did not fail.
    ActionSucceeded,
    /// There was at least one of these to check, such as `acknowledged write`.
    AtLeastOne(&'static str),
    /// The user's own code, a shell command or a step written in Rust, used the deployment and not
    /// some other Redis.
    OwnCodeConnected,
}

impl Premise {
    /// Explains why a scenario counts as not tested if this premise is not met.
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Failover => format!(
                "no other Redis became master, so no failover was tried; {}",
                QuickRestart::REMEDY
            ),
            Self::MasterMissed(restart) => {
                format!("{restart}, so no failover was tried; {}", QuickRestart::REMEDY)
            }
            Self::DataGone => "the data was never gone, so its presence proves no restore; delete \
                               it between backup and restore"
                .into(),
            Self::Change => "nothing happened to Redis before the check; add a step such as: When \
                             Redis is killed"
                .into(),
            Self::Fault => "Redis had nothing to recover from: no Redis ended or changed its \
                            role; check that the step before hits its pods"
                .into(),
            Self::ActionSucceeded => "the last When step failed, so it may have done nothing; run \
                                      one that succeeds before the check"
                .into(),
            Self::AtLeastOne(item) => format!("there was no {item} to check"),
            Self::OwnCodeConnected => {
                "your own code never reached the deployment; connect to REDIS_URL in \
                              a command, or to deployment.redis() in Rust"
                    .into()
            }
        }
    }
}

/// The unmet premises of a scenario, and the facts from which later steps derive theirs.
#[derive(Debug, Default)]
pub(crate) struct PremiseState {
    /// The premises that were not met.
    pub(crate) unmet: Vec<Premise>,
    /// A step has deleted the data on purpose.
    pub(in crate::steps) data_was_deleted: bool,
    /// The files in which Redis had saved that data are deleted or replaced too.
    pub(in crate::steps) files_were_deleted: bool,
    /// A block of commands has `FLUSHALL` or `FLUSHDB`, which Redis may have refused.
    pub(in crate::steps) commands_may_flush: bool,
    /// A block of commands was to delete pods, and its selector matched none.
    pub(in crate::steps) has_missed_pods: bool,
    /// A step allows a loss of writes, or may have caused one on purpose.
    pub(in crate::steps) allows_loss: bool,
    /// Whether the user's own code has opened a connection or called `kubectl`; `None` if the
    /// scenario has run no such code. The flag is shared with the tasks that serve that code.
    pub(in crate::steps) own_code_connected: Option<Arc<AtomicBool>>,
    /// A step written in Rust has run another step or read an answer.
    pub(in crate::steps) rust_step_used_scenario: bool,
    /// A command has run on this machine.
    pub(in crate::steps) has_run_local_command: bool,
}

impl World {
    /// States the premise that the user's own code has reached the deployment. Call it once all of
    /// that code has run.
    pub(crate) fn require_own_code_connected(&mut self) {
        let premises = &self.premises;
        // A scenario without any code of the user's meets the premise.
        let has_connected_if_any = premises
            .own_code_connected
            .as_ref()
            .is_none_or(|has_connected| has_connected.load(Ordering::Relaxed));

        // Rust code that runs steps has used the deployment, even without a connection of its own.
        // That proves nothing if a shell command ran too, which may have connected elsewhere.
        let has_used_only_steps =
            premises.rust_step_used_scenario && !premises.has_run_local_command;
        self.require_premise(
            Premise::OwnCodeConnected,
            has_connected_if_any || has_used_only_steps,
        );
    }

    /// States a premise of a check. If it is not met, the scenario goes on and may still fail, but
    /// it cannot pass.
    pub fn require_premise(&mut self, premise: Premise, is_met: bool) {
        if !is_met {
            self.record_unmet_premise(premise);
        }
    }

    pub(in crate::steps) fn record_unmet_premise(&mut self, premise: Premise) {
        if self.recommendations.is_beyond_the_guarantee() {
            self.stage.note(format!("a recommendation was not tested: {}", premise.reason()));
        } else {
            self.premises.unmet.push(premise);
        }
    }

    /// States the premise that a fault or a successful `When` step came before the check.
    pub(in crate::steps) fn require_earlier_change(&mut self) {
        self.require_premise(
            Premise::Change,
            self.fault_timeline.has_when_or_fault_before(self.step_index),
        );
        self.require_premise(
            Premise::ActionSucceeded,
            !self.fault_timeline.has_failed_before(self.step_index),
        );
    }

    /// States that a check left out one of the items that it covers, such as `alert RedisDown`.
    /// `reason` completes a sentence that begins with the item.
    pub fn record_not_checked(&mut self, item: String, reason: &str) {
        if self.recommendations.is_beyond_the_guarantee() {
            self.stage.note(format!("a recommendation was tested in part: {item} {reason}"));
        } else {
            self.stage.assumptions.add(Assumption::left_out(item, reason));
        }
    }

    /// Returns the other workloads of the deployment that run Redis, such as a separate StatefulSet
    /// of replicas. There are none if the scenario is about one chosen workload.
    pub(in crate::steps) fn other_redis(&self) -> StepResult<Vec<ObjectKey>> {
        if self.stage.case.redis.is_some() {
            return Ok(Vec::new());
        }

        let roles = self.stage.roles()?;
        let redis = self.stage.redis()?;
        let mut others: Vec<ObjectKey> = peers(&roles, &redis.role)
            .into_iter()
            .filter(|(_, is_sentinel)| !is_sentinel)
            .map(|(server, _)| server.id.workload.clone())
            .collect();
        others.retain(|other| *other != redis.workload);
        others.dedup();
        Ok(others)
    }

    /// States that a check covers only one Redis workload, and leaves out the others.
    pub(in crate::steps) fn record_other_workloads_unchecked(&mut self) -> StepResult {
        let checked = self.stage.redis()?.workload.name;
        for other in self.other_redis()? {
            let reason = format!(
                "was not checked, only {checked}; give each a scenario that names it, as in: \
                 Given Redis \"{}\" runs",
                other.name
            );
            self.record_not_checked(format!("Redis {}", other.name), &reason);
        }
        Ok(())
    }
}
