//! What a deployment has, in the terms by which a step's `Fix` lines state their conditions.
//!
//! A term is one of [`Traits::has`], a setting such as `` `maxmemory` `` or `` `appendonly yes` ``, or a field of the Redis container
//! or of its pod, such as `` `/livenessProbe` ``. A setting without a value counts only if it is not 0.

use crate::{
    manifest::{Index, ManifestSet, Roles, applications::Usage, roles::Sentinel},
    rules::Facts,
    scenario::steps::stage::workload::Redis,
};
use serde_json::Value;

pub(super) struct Traits<'a> {
    pub(super) set: &'a ManifestSet,
    pub(super) roles: &'a Roles,
    pub(super) redis: &'a Redis,
    /// A fault has not been healed.
    pub(super) has_lasting_fault: bool,
}

impl Traits<'_> {
    /// Whether a condition such as `without probes` holds. `None` if it is not one.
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
            return Some(if code.starts_with('/') { self.field(code).is_some() } else { self.has_setting(code) });
        }
        if let Some(claim) = term.strip_prefix("the claim ") {
            return Some(self.redis.claim() == Some(claim));
        }
        Some(match term {
            "Sentinels" => !sentinels.is_empty(),
            "a cluster" => role.is_cluster(),
            "failover" => !sentinels.is_empty() || role.is_cluster(),
            "replicas" => role.server.replicas.is_some_and(|pods| pods > 1) || self.roles.redis.iter().any(|redis| redis.replicates),
            "a majority quorum" => has_majority_quorum(sentinels),
            // The healthcheck of a Compose service delays nothing.
            "probes" => {
                !self.redis.of_compose
                    && ["/startupProbe", "/readinessProbe", "/livenessProbe"].iter().any(|probe| self.field(probe).is_some())
            }
            "a start script" => self.field("/command/0").and_then(Value::as_str).is_some_and(|program| program.ends_with("sh")),
            "a script that asks the Sentinels" => self.asks_the_sentinels(),
            "a rolling update" => {
                self.redis.workload.kind == "Deployment" && self.at("/spec/strategy/type").is_none_or(|kind| kind != "Recreate")
            }
            "a budget" => !role.budgets.is_empty(),
            "a policy" => !role.policies.is_empty(),
            "a password" => role.password.is_some(),
            "a persistent volume" => role.data.volume.outlives_the_pod(),
            "snapshots" => !role.server.config.saves().is_empty(),
            "eviction of any key" => role.server.config.value("maxmemory-policy").is_some_and(|policy| policy.starts_with("allkeys-")),
            "a lasting fault" => self.has_lasting_fault,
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
            Some((name, wanted)) => config.value(name).is_some_and(|value| value.eq_ignore_ascii_case(wanted)),
            None => config.value(setting).is_some_and(|value| value != "0"),
        }
    }

    fn asks_the_sentinels(&self) -> bool {
        let facts = Facts { set: &Index::of(self.set), roles: self.roles, redis: &self.redis.role, usage: &Usage::default() };
        facts.lines(&self.redis.role.server).iter().any(|(line, _)| line.to_lowercase().contains("get-master-addr-by-name"))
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
