//! What a deployment has, in the terms by which a step's `Fix` lines state their conditions.
//!
//! A term is one of [`Traits::has`], a setting such as `` `maxmemory` `` or `` `appendonly
//! yes` ``, or a field of the Redis container or of its pod, such as `` `/livenessProbe` ``. A
//! setting without a value counts only if it is not 0.

use crate::{
    manifest::{ManifestSet, Roles, roles::Sentinel},
    scenario::steps::{stage::workload::Redis, words},
    survival::run::Run,
};
use serde_json::Value;

pub(super) struct Traits<'a> {
    pub(super) set: &'a ManifestSet,
    pub(super) roles: &'a Roles,
    pub(super) redis: &'a Redis,
    pub(super) seen: Seen,
}

/// What the run has shown.
#[derive(Default)]
pub(super) struct Seen {
    /// A fault has not been healed.
    has_lasting_fault: bool,
    /// The last fault hit the master.
    has_hit_master: bool,
    /// It hit other pods or their links, and the master's process still runs.
    has_running_master: bool,
    /// It hit only the master and is over, and that process still runs.
    has_interrupted_master: bool,
    down_after_ms: u64,
}

impl Seen {
    pub(super) fn of(run: &Run) -> Self {
        let view = run.view();
        let down_after_ms =
            view.monitors().map(|(_, monitor)| monitor.down_after_ms).min().unwrap_or(0);
        let mut seen =
            Self { has_lasting_fault: run.has_lasting_fault(), down_after_ms, ..Self::default() };
        let observation = run.observation.borrow();
        if let Some(fault) = observation.faults.last() {
            let mut before =
                observation.view_before(fault).into_iter().flat_map(|before| &before.members);
            let master = before.find(|member| {
                !member.is_sentinel && member.pod == fault.master && member.run_id.is_some()
            });
            let still_runs = master.is_some_and(|master| {
                view.members.iter().any(|member| member.run_id == master.run_id)
            });
            let is_alone = fault.pods.iter().all(|pod| *pod == fault.master);
            seen.has_hit_master = fault.pods.contains(&fault.master);
            seen.has_running_master = still_runs && !is_alone;
            seen.has_interrupted_master =
                still_runs && is_alone && seen.has_hit_master && !seen.has_lasting_fault;
        }
        seen
    }
}

impl Traits<'_> {
    /// Whether a condition such as `without a budget` holds. `None` if it is not one.
    pub(super) fn meets(&self, condition: &str) -> Option<bool> {
        match condition.split_once(' ')? {
            ("with", term) => self.has(term),
            ("without", term) => self.has(term).map(|has| !has),
            _ => None,
        }
    }

    fn has(&self, term: &str) -> Option<bool> {
        let (role, sentinels) = (&self.redis.role, &self.roles.sentinels);
        if let Some(code) = term.strip_prefix('`').and_then(|rest| rest.strip_suffix('`')) {
            return Some(if code.starts_with('/') {
                self.field(code).is_some()
            } else {
                self.has_setting(code)
            });
        }
        if let Some(time) = term.strip_prefix("Sentinels that wait ") {
            return Some(
                time.parse::<words::Duration>()
                    .is_ok_and(|time| u128::from(self.seen.down_after_ms) >= time.0.as_millis()),
            );
        }
        Some(match term {
            "Sentinels" => !sentinels.is_empty(),
            "a cluster" => role.is_cluster(),
            "failover" => !sentinels.is_empty() || role.is_cluster(),
            "replicas" => {
                role.server.replicas.is_some_and(|pods| pods > 1)
                    || self.roles.redis.iter().any(|redis| redis.replicates)
            }
            "a majority quorum" => has_majority_quorum(sentinels),
            "several pods" => role.server.replicas > Some(1),
            "a rolling update" => {
                self.redis.workload.kind == "Deployment"
                    && self.at("/spec/strategy/type").is_none_or(|kind| kind != "Recreate")
            }
            "a budget" => !role.budgets.is_empty(),
            // An overlay may set that field too, and a budget with both kinds of limit is refused.
            "a budget of minAvailable" => role
                .budgets
                .iter()
                .filter_map(|key| self.set.get(key))
                .any(|budget| budget.at("/spec/minAvailable").is_some()),
            "a policy" => !role.policies.is_empty(),
            "a password" => role.password.is_some(),
            "snapshots" => !role.server.config.saves().is_empty(),
            "ACL users" => self.has_setting("aclfile") || self.has_setting("user"),
            "a lasting fault" => self.seen.has_lasting_fault,
            "a fault of the master" => self.seen.has_hit_master,
            "a running master" => self.seen.has_running_master,
            "an interrupted master" => self.seen.has_interrupted_master,
            _ => return None,
        })
    }

    fn at(&self, pointer: &str) -> Option<&Value> {
        self.set.get(&self.redis.workload)?.at(pointer)
    }

    fn field(&self, field: &str) -> Option<&Value> {
        let of_container = self.at(&format!("{}{field}", self.redis.container_pointer()));
        of_container.or_else(|| self.at(&format!("{}/spec{field}", self.redis.template)))
    }

    fn has_setting(&self, setting: &str) -> bool {
        let config = &self.redis.role.server.config;
        match setting.split_once(' ') {
            Some((name, wanted)) => {
                config.value(name).is_some_and(|value| value.eq_ignore_ascii_case(wanted))
            }
            None => config.value(setting).is_some_and(|value| value != "0"),
        }
    }
}

fn has_majority_quorum(sentinels: &[Sentinel]) -> bool {
    let count: u64 = sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(1)).sum();
    sentinels
        .iter()
        .flat_map(|sentinel| &sentinel.monitors)
        .filter_map(|monitor| monitor.quorum)
        .all(|quorum| u64::from(quorum) > count / 2)
}
