//! Evaluates the conditions of a step's `Fix` lines, such as `with Sentinels` or
//! `without a budget`.
//!
//! A `Fix` line is advice at the end of a step function's doc comment, such as "Fix without a
//! budget: Give the Redis pods a `PodDisruptionBudget`". When the step fails, `advice.rs` reports
//! the lines whose conditions hold. A "trait" here is a characteristic of the deployment, and not a
//! Rust trait.
//!
//! A condition is `with` or `without` and a term. There are three kinds of terms:
//!
//! * A name from the list in [`DeploymentTraits::has_named_trait`].
//! * A Redis setting in backticks, such as `maxmemory` or `appendonly yes`. A setting without a
//!   value holds only if it is set and not 0.
//! * A field of the Redis container or of its pod in backticks, such as `/livenessProbe`.

use crate::steps::{stage::workload::RedisUnderTest, words};
use redis_conformance_manifest::{ManifestSet, Roles, roles::Sentinel};
use redis_conformance_observation::{
    observation::{EventObservation, InjectedFault},
    view::HealthView,
};
use redis_conformance_survival::run::SurvivalRun;
use serde_json::Value;

/// The deployment that conditions are evaluated against.
pub struct DeploymentTraits<'a> {
    pub manifests: &'a ManifestSet,
    pub roles: &'a Roles,
    pub redis: &'a RedisUnderTest,
    pub observed: RunTraits,
}

/// The facts that only the run can show, which injects the faults and polls Redis. The default
/// stands for a scenario without a run.
#[derive(Default)]
pub struct RunTraits {
    /// A fault has not been healed.
    has_lasting_fault: bool,
    /// The last fault hit the master.
    has_hit_master: bool,
    /// The last fault hit other pods or their links, and the master's process still runs. An
    /// example is a Sentinel that is cut off.
    has_running_master: bool,
    /// The last fault hit only the master and is over, and the master's process still runs. An
    /// example is a short freeze.
    has_interrupted_master: bool,
    /// The shortest `down-after-milliseconds` of the Sentinels, or 0 without Sentinels.
    down_after_ms: u64,
}

impl RunTraits {
    pub(super) fn from_run(run: &SurvivalRun) -> Self {
        let view = run.view();
        let down_after_ms =
            view.monitors().map(|(_, monitor)| monitor.down_after_ms).min().unwrap_or(0);
        let has_lasting_fault = run.lasting.any();

        let observation = run.observation();
        let Some(fault) = observation.faults.last() else {
            return Self { has_lasting_fault, down_after_ms, ..Self::default() };
        };

        let has_hit_master = fault.pods.contains(&fault.master);
        let has_hit_others = fault.pods.iter().any(|pod| *pod != fault.master);
        let has_hit_only_master = has_hit_master && !has_hit_others;
        let master_still_runs = master_outlived(fault, &observation, &view);
        Self {
            has_lasting_fault,
            has_hit_master,
            has_running_master: master_still_runs && has_hit_others,
            has_interrupted_master: master_still_runs && has_hit_only_master && !has_lasting_fault,
            down_after_ms,
        }
    }
}

/// Whether the Redis process that was the master before the fault still runs in the `current` view.
fn master_outlived(
    fault: &InjectedFault,
    observation: &EventObservation,
    current: &HealthView,
) -> bool {
    let Some(view_before) = observation.view_before(fault) else { return false };
    let master = view_before.members.iter().find(|member| {
        !member.is_sentinel && member.pod == fault.master && member.run_id.is_some()
    });
    let Some(master) = master else { return false };

    // A restarted Redis has a new run id.
    current.members.iter().any(|member| member.run_id == master.run_id)
}

impl DeploymentTraits<'_> {
    /// Whether a condition such as `without a budget` holds. `None` if it is not a known condition.
    pub fn meets(&self, condition: &str) -> Option<bool> {
        match condition.split_once(' ')? {
            ("with", term) => self.has(term),
            ("without", term) => self.has(term).map(|has| !has),
            _ => None,
        }
    }

    /// Whether the deployment has what the term names. `None` if the term is unknown.
    fn has(&self, term: &str) -> Option<bool> {
        if let Some(quoted) = term.strip_prefix('`').and_then(|rest| rest.strip_suffix('`')) {
            if quoted.starts_with('/') {
                return Some(self.has_container_or_pod_field(quoted));
            }
            return Some(self.has_setting(quoted));
        }
        if let Some(time) = term.strip_prefix("Sentinels that wait ") {
            return Some(self.sentinels_wait_at_least(time));
        }
        self.has_named_trait(term)
    }

    /// Whether the deployment has what a fixed name stands for. `None` if the name is unknown. A
    /// budget is a PodDisruptionBudget, and a policy is a NetworkPolicy.
    fn has_named_trait(&self, term: &str) -> Option<bool> {
        let role = &self.redis.role;
        let sentinels = &self.roles.sentinels;
        let has_several_pods = role.server.replicas.is_some_and(|pods| pods > 1);

        let has_trait = match term {
            "Sentinels" => !sentinels.is_empty(),
            "a cluster" => role.is_cluster(),
            "failover" => !sentinels.is_empty() || role.is_cluster(),
            "replicas" => has_several_pods || self.roles.redis.iter().any(|redis| redis.replicates),
            "a majority quorum" => has_majority_quorum(sentinels),
            "several pods" => has_several_pods,
            "a rolling update" => {
                let strategy = self.workload_field("/spec/strategy/type");
                self.redis.workload.kind == "Deployment"
                    && strategy.is_none_or(|strategy| strategy != "Recreate")
            }
            "a budget" => !role.budgets.is_empty(),
            // Such a budget needs advice of its own. An overlay may set `minAvailable` too, so the
            // advice to use `maxUnavailable` could give a budget with both, which Kubernetes
            // refuses.
            "a budget of minAvailable" => role
                .budgets
                .iter()
                .filter_map(|key| self.manifests.get(key))
                .any(|budget| budget.at("/spec/minAvailable").is_some()),
            "a policy" => !role.policies.is_empty(),
            "a password" => role.password.is_some(),
            "snapshots" => !role.server.config.saves().is_empty(),
            "ACL users" => self.has_setting("aclfile") || self.has_setting("user"),
            "a lasting fault" => self.observed.has_lasting_fault,
            "a fault of the master" => self.observed.has_hit_master,
            "a running master" => self.observed.has_running_master,
            "an interrupted master" => self.observed.has_interrupted_master,
            _ => return None,
        };
        Some(has_trait)
    }

    /// Whether every Sentinel waits at least this long before it considers a master down. A `time`
    /// that is not a duration gives `false`.
    fn sentinels_wait_at_least(&self, time: &str) -> bool {
        let Ok(words::Duration(time)) = time.parse::<words::Duration>() else { return false };
        u128::from(self.observed.down_after_ms) >= time.as_millis()
    }

    /// Returns the value at a JSON pointer in the workload of Redis.
    fn workload_field(&self, pointer: &str) -> Option<&Value> {
        self.manifests.get(&self.redis.workload)?.at(pointer)
    }

    /// Whether the Redis container or its pod spec has this field, given as a JSON pointer.
    fn has_container_or_pod_field(&self, field: &str) -> bool {
        let in_container = format!("{}{field}", self.redis.container_pointer());
        let in_pod = format!("{}/spec{field}", self.redis.template_pointer);
        self.workload_field(&in_container).is_some() || self.workload_field(&in_pod).is_some()
    }

    /// Whether the Redis config has this setting. `setting` is a name with the wanted value, or
    /// only a name, which must then be set and not 0.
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

/// Whether each quorum that is known is more than half of the Sentinel pods.
fn has_majority_quorum(sentinels: &[Sentinel]) -> bool {
    let pod_count: u64 =
        sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(1)).sum();
    sentinels
        .iter()
        .flat_map(|sentinel| &sentinel.monitors)
        .filter_map(|monitor| monitor.quorum)
        .all(|quorum| u64::from(quorum) > pod_count / 2)
}
