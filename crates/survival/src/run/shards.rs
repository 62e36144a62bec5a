//! Finds the shards of a deployment, records the settings of their masters, and follows each master
//! through failovers and replacements.

use super::{SurvivalPlan, SurvivalRun, operator};
use crate::{Result, SurvivalError, deployment::LiveDeployment, replies};
use redis_conformance_base::redact::names::{CREDENTIALS, names_secret_of_kind};
use redis_conformance_manifest::{Object, ObjectKey};
use redis_conformance_observation::{
    observation::ShardRecord,
    persistence::PersistenceSetup,
    view::{HealthView, Member, RedisStatus},
};
use redis_conformance_traffic::slot_of;
use std::{cell::RefCell, collections::BTreeMap};

/// The settings that decide how long a run waits and what loss it allows.
const TIMING_SETTINGS: [&str; 5] = [
    "appendfsync",
    "cluster-node-timeout",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "repl-timeout",
];
const DEFAULT_CLUSTER_NODE_TIMEOUT_MS: u64 = 15_000;
const DEFAULT_REPL_TIMEOUT_SECONDS: u64 = 60;
/// The number of hash tags that are tried to find a key in the slots of a master.
const MAX_HASH_TAGS: u32 = 1_000_000;

/// The state of one shard while the run lasts.
#[derive(Clone)]
pub(super) struct LiveShard {
    /// The last known master.
    pub(super) master: Member,
    /// The name under which Sentinels monitor the shard.
    pub(super) sentinel_master_name: Option<String>,
    /// In a cluster, the slot of all keys that the run writes to the shard.
    pub(super) slot: Option<u16>,
    /// The prefix of all keys that the run writes to the shard.
    pub(super) prefix: String,
    /// Whether an ACL or the slots of a cluster allow only keys with that prefix.
    pub(super) is_restricted: bool,
}

/// The shards of a deployment. A shard is one master with the data that the run writes to it.
#[derive(Default)]
pub struct Shards(RefCell<Vec<LiveShard>>);

impl Shards {
    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    pub(super) fn get(&self, index: usize) -> LiveShard {
        self.0.borrow()[index].clone()
    }

    pub(super) fn all(&self) -> Vec<LiveShard> {
        self.0.borrow().clone()
    }

    /// Returns the last known master of each shard.
    pub fn masters(&self) -> Vec<Member> {
        self.0.borrow().iter().map(|shard| shard.master.clone()).collect()
    }

    /// Returns the current master of each shard, or `None` for a shard without one. Also stores
    /// each master that it finds in its shard, as the last known one. `before` is the view from
    /// before the event.
    pub(super) fn refresh(
        &self,
        deployment: &LiveDeployment,
        before: &HealthView,
        view: &HealthView,
    ) -> Vec<Option<Member>> {
        let mut shards = self.0.borrow_mut();
        // A pod that existed before the event, or that is another shard's master, cannot be the
        // replacement of a master that is gone.
        let mut known_pods: Vec<String> =
            before.members.iter().map(|member| member.pod.clone()).collect();
        known_pods.extend(shards.iter().map(|shard| shard.master.pod.clone()));

        let mut masters = Vec::new();
        for shard in &mut *shards {
            let master = find_shard_master(deployment, view, shard, &known_pods);
            if let Some(master) = master {
                known_pods.push(master.pod.clone());
                shard.master = master.clone();
            }
            masters.push(master.cloned());
        }
        masters
    }

    /// Replaces these shards with those from before an upgrade, which know the keys of the earlier
    /// writes.
    ///
    /// An upgrade may change the name under which Sentinels monitor the master. A shard whose name
    /// no longer exists gets that of the first of these shards.
    pub(super) fn inherit(&mut self, previous: &Self) {
        let found = self.0.replace(previous.0.take());
        for shard in self.0.get_mut() {
            if found.iter().all(|new| new.sentinel_master_name != shard.sentinel_master_name) {
                shard.sentinel_master_name =
                    found.first().and_then(|new| new.sentinel_master_name.clone());
            }
        }
    }
}

/// Finds the current master of one shard. If the pod of its last master is gone, the master is
/// a pod that has replaced it. None of the `known_pods` counts as such a replacement.
fn find_shard_master<'v>(
    deployment: &LiveDeployment,
    view: &'v HealthView,
    shard: &LiveShard,
    known_pods: &[String],
) -> Option<&'v Member> {
    // In a Cluster the slot identifies the master, and a single master needs no identifying.
    if shard.slot.is_some() || deployment.expected.masters == Some(1) {
        return view.master(shard.slot);
    }

    let has_several_sentinel_masters = deployment.monitored_names.len() > 1;
    if has_several_sentinel_masters
        && let Some(name) = &shard.sentinel_master_name
        && let Some(master) = master_named_by_sentinels(view, name)
    {
        return Some(master);
    }

    let old_master = &shard.master;
    let mut masters = view.masters().map(|(member, _)| member);
    if view.members.iter().any(|member| member.pod == old_master.pod) {
        return masters.find(|member| member.pod == old_master.pod);
    }

    // The pod is gone: a Deployment, for example, replaces its pods under new names. Look for a
    // new pod of the same workload, or of any workload if an upgrade has renamed that one.
    let is_workload_renamed =
        view.members.iter().all(|member| member.workload != old_master.workload);
    masters
        .filter(|member| is_workload_renamed || member.workload == old_master.workload)
        .find(|member| !known_pods.contains(&member.pod))
}

/// Adds a shard for each ready and writable master, and takes the run's timeouts from the
/// masters' settings.
pub(super) async fn add(run: &mut SurvivalRun, view: &HealthView) -> Result {
    let mut masters: Vec<_> =
        view.masters().filter(|(member, redis)| member.ready && redis.refuses.is_none()).collect();
    // Faults of the master hit the first shard, so a shard of the Redis under test comes first
    // (`false` sorts before `true`).
    masters.sort_by_key(|(master, _)| !is_shard_under_test(&run.deployment, view, master));

    for (master, redis) in masters {
        let live_shard = new_live_shard(&run.deployment, view, master, redis)?;
        let record = read_shard_settings(&run.plan, &run.deployment, master).await?;

        // The run has one set of timeouts, so the last shard's settings are the ones that stay.
        let is_in_cluster = live_shard.slot.is_some();
        run.timeouts.failure_detection_ms = if is_in_cluster {
            numeric_setting(&record, "cluster-node-timeout")
                .unwrap_or(DEFAULT_CLUSTER_NODE_TIMEOUT_MS)
        } else {
            master_down_after_ms(&run.plan, view)
        };
        let repl_timeout = numeric_setting(&record, "repl-timeout");
        run.timeouts.repl_timeout_ms = repl_timeout.unwrap_or(DEFAULT_REPL_TIMEOUT_SECONDS) * 1000;

        run.shards.0.get_mut().push(live_shard);
        run.recorder.edit().shards.push(record);
    }
    Ok(())
}

/// Whether the master or one of its replicas is a pod of the Redis under test.
fn is_shard_under_test(deployment: &LiveDeployment, view: &HealthView, master: &Member) -> bool {
    let tested_server = deployment.server_under_test();
    tested_server.runs(master)
        || view.replicas_of(master).any(|(replica, _)| tested_server.runs(replica))
}

/// Returns the shard of this master, with a key prefix that its ACL and its slots allow.
fn new_live_shard(
    deployment: &LiveDeployment,
    view: &HealthView,
    master: &Member,
    redis: &RedisStatus,
) -> Result<LiveShard> {
    let acl_prefix = deployment.server(master)?.access.key_prefix();
    let mut prefix = format!("{acl_prefix}redis-conformance:");
    let mut slot = None;
    let is_cluster_node = !redis.cluster.is_empty();
    if is_cluster_node {
        prefix = with_owned_hash_tag(&prefix, redis).ok_or_else(|| {
            SurvivalError::Untested(format!("the ACL allows no key in the slots of {}", master.pod))
        })?;
        slot = Some(slot_of(&prefix));
    }

    let sentinel_master_name = view
        .monitors()
        .find(|(_, monitor)| monitor.points_to(master))
        .map(|(_, monitor)| monitor.name.clone());
    Ok(LiveShard {
        master: master.clone(),
        sentinel_master_name,
        slot,
        prefix,
        is_restricted: slot.is_some() || !acl_prefix.is_empty(),
    })
}

/// Returns how long Sentinels or an operator take to notice that a master is down, or 0 if
/// nothing would replace the master.
fn master_down_after_ms(plan: &SurvivalPlan, view: &HealthView) -> u64 {
    let longest_down_after_ms = view.monitors().map(|(_, monitor)| monitor.down_after_ms).max();
    if let Some(down_after_ms) = longest_down_after_ms {
        return down_after_ms;
    }

    let has_operator = plan.operator_resource().is_some();
    let has_replica = view.replicas().next().is_some();
    if has_operator && has_replica { operator::DETECTION_MS } else { 0 }
}

/// Returns a setting as the manifests declare it, for a Redis that does not offer `CONFIG`.
fn declared_setting(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
    name: &str,
) -> Option<String> {
    let id = &deployment.server(member).ok()?.role.id;
    let redis = plan.roles.redis.iter().find(|redis| redis.server.id == *id)?;
    let config = &redis.server.config;
    match name {
        "dir" => Some(redis.data.dir.clone()),
        "save" => config.saves().first().map(|(seconds, changes)| format!("{seconds} {changes}")),
        _ => config.value(name).map(str::to_lowercase),
    }
}

/// Reads the settings, the persistence and the version of a master.
async fn read_shard_settings(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    master: &Member,
) -> Result<ShardRecord> {
    let config = read_redacted_config(plan, deployment, master).await?;

    let setting = |name: &str| match config.get(name) {
        Some(value) => value.clone(),
        None => declared_setting(plan, deployment, master, name).unwrap_or_default(),
    };
    let pod_spec = deployment.pod(master).typed.spec.clone().unwrap_or_default();
    let mut persistence = PersistenceSetup::from_pod(&pod_spec, &master.container, setting);
    if let Some(claim) = persistence.claim.clone() {
        persistence.host_volume = Box::pin(host_volume(plan, deployment, master, claim)).await?;
    }

    let reply = deployment.command(master, &["INFO", "server"]).await?;
    let info = reply.text().unwrap_or_default();
    Ok(ShardRecord {
        pod: master.pod.clone(),
        persistence,
        config,
        config_file: replies::field(&info, "config_file").map(str::to_owned),
        version: product_and_version(&info),
        ..ShardRecord::default()
    })
}

/// Returns the result of `CONFIG GET *` without credentials. If `CONFIG` is not available,
/// returns the timing settings of the manifests.
async fn read_redacted_config(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    master: &Member,
) -> Result<BTreeMap<String, String>> {
    let reply = deployment.command(master, &["CONFIG", "GET", "*"]).await?;
    let mut config = replies::pairs(replies::items(&reply));
    for (name, value) in &mut config {
        let is_credential = names_secret_of_kind(name, CREDENTIALS);
        if is_credential && !value.is_empty() {
            // Register the value, so that it is also hidden wherever else it appears.
            plan.redactor.secret(value.as_bytes());
            *value = "set".into();
        }
    }

    if config.is_empty() {
        for name in TIMING_SETTINGS {
            if let Some(value) = declared_setting(plan, deployment, master, name) {
                config.insert(name.to_owned(), value);
            }
        }
    }
    Ok(config)
}

/// Returns the name of the volume that is bound to the member's claim, if the manifests declare
/// that volume as a hostPath without node affinity.
async fn host_volume(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
    claim: String,
) -> Result<Option<String>> {
    let objects = plan.set.objects.iter();
    let host_volumes: Vec<&str> =
        objects.filter(|object| object.is_unpinned_host_path()).map(Object::name).collect();
    if host_volumes.is_empty() {
        return Ok(None);
    }

    let key = ObjectKey {
        kind: "PersistentVolumeClaim".to_owned(),
        namespace: deployment.container(member).namespace,
        name: claim,
    };
    let live_claim = deployment.target.get(&key).await?.unwrap_or_default();
    let bound_volume = live_claim["spec"]["volumeName"].as_str();
    Ok(bound_volume.filter(|name| host_volumes.contains(name)).map(str::to_owned))
}

/// Returns the data directory of a master or replica, or `None` if it is not on a volume.
pub(crate) async fn directory_on_volume(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
) -> Result<Option<String>> {
    let persistence = read_shard_settings(plan, deployment, member).await?.persistence;
    if persistence.volume.is_none() {
        return Ok(None);
    }
    Ok(Some(persistence.directory))
}

/// Appends a hash tag to the prefix, so that its keys fall into a slot of this cluster node.
/// Returns `None` if no tag does that.
fn with_owned_hash_tag(prefix: &str, node: &RedisStatus) -> Option<String> {
    (0..MAX_HASH_TAGS).map(|tag| format!("{prefix}{{{tag}}}:")).find(|key| node.owns(slot_of(key)))
}

fn numeric_setting(shard: &ShardRecord, name: &str) -> Option<u64> {
    shard.config.get(name)?.parse().ok()
}

/// Returns `Valkey 8.1.0` or `Redis 7.0.15` from the reply to `INFO server`.
fn product_and_version(info: &str) -> Option<String> {
    if let Some(version) = replies::field(info, "valkey_version") {
        return Some(format!("Valkey {version}"));
    }
    let version = replies::field(info, "redis_version")?;
    Some(format!("Redis {version}"))
}

/// Returns the master that Sentinels report under this name. If they disagree, it is the master
/// with the most votes.
fn master_named_by_sentinels<'v>(view: &'v HealthView, name: &str) -> Option<&'v Member> {
    let is_named = |member: &&Member| {
        view.monitors().any(|(_, monitor)| monitor.name == name && monitor.points_to(member))
    };
    view.masters()
        .map(|(member, _)| member)
        .filter(is_named)
        .max_by_key(|member| view.votes(member))
}
