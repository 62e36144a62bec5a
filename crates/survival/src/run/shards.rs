//! Finds the shards of a deployment, writes test data to them, and reads the data back.
//!
//! For each shard, the run records the settings and data files of the master, the writes before the
//! event, and how many of them are left afterwards.
//!
//! A [`Workload`] here is what a client writes, a [`Place`] is a database with a key pattern, and a
//! [`Ledger`] lists each write with its outcome. Samples are a few extra keys of other types than
//! strings.

use super::{SurvivalRun, operator, samples::SampleKey, writer::ShardWriter};
use crate::{Result, SurvivalError, replies};
use redis_conformance_base::{
    redact::names::{CREDENTIALS, names_secret_of_kind},
    wait::Poll,
};
use redis_conformance_manifest::{Object, ObjectKey};
use redis_conformance_observation::{
    observation::{ReadBack, ShardRecord},
    persistence::PersistenceSetup,
    view::{HealthProblem, HealthView, Member, ProblemKind, RedisStatus},
};
use redis_conformance_traffic::{
    Comparison, Endpoint, Fate, Ledger, Limits, Place, Workload, WorkloadKind, Write, slot_of,
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of writes that each master acknowledges before the event.
pub const WRITES_BEFORE_EVENT: u64 = 300;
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
const MAX_LISTED_FILES: usize = 100;

/// The type and the keys of the data that clients write.
#[derive(Clone, Copy, Debug)]
pub struct ClientData {
    pub kind: WorkloadKind,
    /// Pairs of database and key prefix. If there are none, the run chooses keys in database 0.
    pub keys: &'static [(u32, &'static str)],
}

impl ClientData {
    /// Plain strings, under keys that the run chooses.
    pub const STRINGS: Self = Self { kind: WorkloadKind::Strings, keys: &[] };
    /// Strings and streams in turn, under keys that the run chooses.
    pub const MIXED: Self = Self { kind: WorkloadKind::Mixed, keys: &[] };

    /// Returns a workload that writes this data to the shard. `infix` keeps the keys of several
    /// clients apart.
    ///
    /// A key consists of the shard's prefix, the prefix from `keys`, `infix` and a number. Prefixes
    /// from `keys` go without the shard's prefix, unless the shard allows only keys that have it.
    pub(super) fn workload(self, shard: &LiveShard, infix: &str) -> Workload {
        let needs_shard_prefix = shard.is_restricted || self.keys.is_empty();
        let prefix = if needs_shard_prefix { shard.prefix.as_str() } else { "" };
        let keys = if self.keys.is_empty() { &[(0, "")] } else { self.keys };
        // Each pattern ends with `{}`, which the client replaces with a number.
        let places = keys
            .iter()
            .map(|(database, key_start)| {
                Place::new(*database, format!("{prefix}{key_start}{infix}{{}}"))
            })
            .collect();
        Workload { places, kind: self.kind, ..Workload::default() }
    }
}

/// The state of one shard while the run lasts.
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
    /// The writes made before the event.
    pub(super) writes_before: Ledger,
    /// The writes made during the event, by the clients that have stopped.
    pub(super) writes_during: Ledger,
    /// The acknowledgement times of the writes in `writes_during` that the last read-back did not
    /// find.
    pub(super) lost_unix_ns: BTreeSet<u64>,
    pub(super) samples: Vec<SampleKey>,
    /// The clients that write to the shard.
    pub(super) writer: ShardWriter,
}

impl SurvivalRun {
    /// Adds a shard for each ready and writable master, and takes the run's timeouts from the
    /// masters' settings.
    pub(super) async fn add_shards(&mut self, view: &HealthView) -> Result {
        let mut masters: Vec<_> = view
            .masters()
            .filter(|(member, redis)| member.ready && redis.refuses.is_none())
            .collect();
        // Faults of the master hit the first shard, so a shard of the Redis under test comes first
        // (`false` sorts before `true`).
        masters.sort_by_key(|(master, _)| !self.is_shard_under_test(view, master));

        for (master, redis) in masters {
            let live_shard = self.new_live_shard(view, master, redis)?;
            let record = self.read_shard_settings(master).await?;

            // The run has one set of timeouts, so the last shard's settings are the ones that stay.
            let is_in_cluster = live_shard.slot.is_some();
            self.timeouts.failure_detection_ms = if is_in_cluster {
                numeric_setting(&record, "cluster-node-timeout")
                    .unwrap_or(DEFAULT_CLUSTER_NODE_TIMEOUT_MS)
            } else {
                self.master_down_after_ms(view)
            };
            let repl_timeout = numeric_setting(&record, "repl-timeout");
            self.timeouts.repl_timeout_ms =
                repl_timeout.unwrap_or(DEFAULT_REPL_TIMEOUT_SECONDS) * 1000;

            self.shards.get_mut().push(live_shard);
            self.observation.get_mut().shards.push(record);
        }
        Ok(())
    }

    /// Whether the master or one of its replicas is a pod of the Redis under test.
    fn is_shard_under_test(&self, view: &HealthView, master: &Member) -> bool {
        // The Redis under test is always the first server.
        let tested_server = &self.deployment.servers[0];
        tested_server.runs(master)
            || view.replicas_of(master).any(|(replica, _)| tested_server.runs(replica))
    }

    /// Returns the shard of this master, with a key prefix that its ACL and its slots allow.
    fn new_live_shard(
        &self,
        view: &HealthView,
        master: &Member,
        redis: &RedisStatus,
    ) -> Result<LiveShard> {
        let acl_prefix = self.deployment.server(master)?.access.key_prefix();
        let mut prefix = format!("{acl_prefix}redis-conformance:");
        let mut slot = None;
        let is_cluster_node = !redis.cluster.is_empty();
        if is_cluster_node {
            prefix = with_owned_hash_tag(&prefix, redis).ok_or_else(|| {
                SurvivalError::Untested(format!(
                    "the ACL allows no key in the slots of {}",
                    master.pod
                ))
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
            writes_before: Ledger::default(),
            writes_during: Ledger::default(),
            lost_unix_ns: BTreeSet::new(),
            samples: Vec::new(),
            writer: ShardWriter::default(),
        })
    }

    /// Returns how long Sentinels or an operator take to notice that a master is down, or 0 if
    /// nothing would replace the master.
    fn master_down_after_ms(&self, view: &HealthView) -> u64 {
        let longest_down_after_ms = view.monitors().map(|(_, monitor)| monitor.down_after_ms).max();
        if let Some(down_after_ms) = longest_down_after_ms {
            return down_after_ms;
        }

        let has_operator = self.plan.operator_resource().is_some();
        let has_replica = view.replicas().next().is_some();
        if has_operator && has_replica { operator::DETECTION_MS } else { 0 }
    }

    /// Returns a setting as the manifests declare it, for a Redis that does not offer `CONFIG`.
    fn declared_setting(&self, member: &Member, name: &str) -> Option<String> {
        let id = &self.deployment.server(member).ok()?.role.id;
        let redis = self.plan.roles.redis.iter().find(|redis| redis.server.id == *id)?;
        let config = &redis.server.config;
        match name {
            "dir" => Some(redis.data.dir.clone()),
            "save" => {
                config.saves().first().map(|(seconds, changes)| format!("{seconds} {changes}"))
            }
            _ => config.value(name).map(str::to_lowercase),
        }
    }

    /// Reads the settings, the persistence and the version of a master.
    async fn read_shard_settings(&self, master: &Member) -> Result<ShardRecord> {
        let endpoint = self.deployment.endpoint(master)?;
        let config = self.read_redacted_config(master, &endpoint).await?;

        let setting = |name: &str| match config.get(name) {
            Some(value) => value.clone(),
            None => self.declared_setting(master, name).unwrap_or_default(),
        };
        let pod_spec = self.deployment.pod(master).typed.spec.clone().unwrap_or_default();
        let mut persistence = PersistenceSetup::from_pod(&pod_spec, &master.container, setting);
        if let Some(claim) = persistence.claim.clone() {
            persistence.host_volume = Box::pin(self.host_volume(master, claim)).await?;
        }

        let reply = self.deployment.client.command(&endpoint, &["INFO", "server"]).await?;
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
        &self,
        master: &Member,
        endpoint: &Endpoint,
    ) -> Result<BTreeMap<String, String>> {
        let reply = self.deployment.client.command(endpoint, &["CONFIG", "GET", "*"]).await?;
        let mut config = replies::pairs(replies::items(&reply));
        for (name, value) in &mut config {
            let is_credential = names_secret_of_kind(name, CREDENTIALS);
            if is_credential && !value.is_empty() {
                // Register the value, so that it is also hidden wherever else it appears.
                self.plan.redactor.secret(value.as_bytes());
                *value = "set".into();
            }
        }

        if config.is_empty() {
            for name in TIMING_SETTINGS {
                if let Some(value) = self.declared_setting(master, name) {
                    config.insert(name.to_owned(), value);
                }
            }
        }
        Ok(config)
    }

    /// Returns the name of the volume that is bound to the member's claim, if the manifests declare
    /// that volume as a hostPath without node affinity.
    async fn host_volume(&self, member: &Member, claim: String) -> Result<Option<String>> {
        let objects = self.plan.set.objects.iter();
        let host_volumes: Vec<&str> =
            objects.filter(|object| object.is_unpinned_host_path()).map(Object::name).collect();
        if host_volumes.is_empty() {
            return Ok(None);
        }

        let key = ObjectKey {
            kind: "PersistentVolumeClaim".to_owned(),
            namespace: self.deployment.container(member).namespace,
            name: claim,
        };
        let live_claim = self.deployment.target.get(&key).await?.unwrap_or_default();
        let bound_volume = live_claim["spec"]["volumeName"].as_str();
        Ok(bound_volume.filter(|name| host_volumes.contains(name)).map(str::to_owned))
    }

    /// Returns the data directory of a master or replica, or `None` if it is not on a volume.
    pub(crate) async fn directory_on_volume(&self, member: &Member) -> Result<Option<String>> {
        let persistence = self.read_shard_settings(member).await?.persistence;
        if persistence.volume.is_none() {
            return Ok(None);
        }
        Ok(Some(persistence.directory))
    }

    /// Lists the files in a shard's data directory. Returns `None` if the container has no shell.
    async fn list_data_files(&self, shard_index: usize, member: &Member) -> Option<Vec<String>> {
        let directory = self.observation.borrow().shards[shard_index].persistence.directory.clone();
        let script = r#"cd "$0" || exit; for f in * */*.aof* */*.rdb; do if [ -f "$f" ]; then echo "$f"; fi; done"#;
        let container = self.deployment.container(member);
        let output = self
            .deployment
            .target
            .exec(&container, &["sh", "-c", script, &directory], b"")
            .await
            .inspect_err(|error| tracing::debug!(%error, "the data files cannot be listed"))
            .ok()?;
        if output.code != 0 {
            return None;
        }

        let listing = String::from_utf8_lossy(&output.stdout);
        Some(listing.lines().take(MAX_LISTED_FILES).map(Into::into).collect())
    }

    /// Returns the current master of each shard, or `None` for a shard without one. Also stores
    /// each master that it finds in its shard, as the last known one.
    pub(super) fn refresh_masters(&self, view: &HealthView) -> Vec<Option<Member>> {
        let mut shards = self.shards.borrow_mut();
        let observation = self.observation.borrow();
        // A pod that existed before the event, or that is another shard's master, cannot be the
        // replacement of a master that is gone.
        let mut known_pods: Vec<String> =
            observation.before.view.members.iter().map(|member| member.pod.clone()).collect();
        known_pods.extend(shards.iter().map(|shard| shard.master.pod.clone()));

        let mut masters = Vec::new();
        for shard in &mut *shards {
            let master = self.find_shard_master(view, shard, &known_pods);
            if let Some(master) = master {
                known_pods.push(master.pod.clone());
                shard.master = master.clone();
            }
            masters.push(master.cloned());
        }
        masters
    }

    /// Finds the current master of one shard. If the pod of its last master is gone, the master is
    /// a pod that has replaced it. None of the `known_pods` counts as such a replacement.
    fn find_shard_master<'v>(
        &self,
        view: &'v HealthView,
        shard: &LiveShard,
        known_pods: &[String],
    ) -> Option<&'v Member> {
        // In a Cluster the slot identifies the master, and a single master needs no identifying.
        if shard.slot.is_some() || self.expected.masters == Some(1) {
            return view.master(shard.slot);
        }

        let has_several_sentinel_masters = self.deployment.monitored_names.len() > 1;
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

    /// Makes `count` writes to each master, and waits until its replicas and its append-only file
    /// have them.
    ///
    /// With `like_applications`, some of the writes have other types, a time to live, or another
    /// database that an application names.
    pub async fn write(&self, data: ClientData, count: u64, like_applications: bool) -> Result {
        let masters = self.refresh_masters(&self.poll().await?);
        for (shard_index, master) in masters.into_iter().enumerate() {
            let master = master.unwrap_or_else(|| self.shards.borrow()[shard_index].master.clone());
            let endpoint = self.deployment.endpoint(&master)?;

            let mut workload = self.workload_with_unused_keys(shard_index, data);
            let mut sample_count = 0;
            if like_applications {
                sample_count = self.write_samples(shard_index, &endpoint).await?;
                let first_place = workload.places[0].clone();
                for db in self.other_databases(&endpoint).await? {
                    workload.places.push(Place { db, ..first_place.clone() });
                }
            }

            // The samples count towards the number of writes.
            let workload = workload.count(count - sample_count as u64);
            let writing = self.deployment.client.write(&endpoint, workload).await?;
            let new_writes = writing.finished().await?;
            if let Some(outage) = new_writes.outage() {
                let failed = outage.refused + outage.unknown;
                return Err(SurvivalError::Untested(format!(
                    "{failed} of {count} writes failed before anything was broken: {}",
                    outage.reason
                )));
            }
            self.await_writes_stored(&master, &endpoint).await?;

            let files = self.list_data_files(shard_index, &master).await;
            let record = &mut self.observation.borrow_mut().shards[shard_index];
            record.acknowledged += sample_count + new_writes.acknowledged();
            record.files_before = files;
            self.shards.borrow_mut()[shard_index].writes_before.extend(new_writes);
        }
        Ok(())
    }

    /// Returns a workload that leaves the keys of earlier writes alone. Writes to the same keys
    /// would hide the loss of the earlier ones.
    fn workload_with_unused_keys(&self, shard_index: usize, data: ClientData) -> Workload {
        let earlier_write_count = self.observation.borrow().shards[shard_index].acknowledged;
        let shards = self.shards.borrow();
        let shard = &shards[shard_index];

        let mut workload = data.workload(shard, "");
        let is_used = |place: &Place| {
            shard.writes_before.writes.iter().any(|write| place.matches_key(&write.key))
        };
        // The count differs from call to call, so an infix such as `300+` gives fresh keys.
        if earlier_write_count > 0 && workload.places.iter().any(is_used) {
            workload = data.workload(shard, &format!("{earlier_write_count}+"));
        }
        Workload { limits: Limits::PATIENT, ..workload }
    }

    /// Waits until the master has passed its writes on to its append-only file and its replicas.
    async fn await_writes_stored(&self, master: &Member, endpoint: &Endpoint) -> Result {
        let until_ms = self.deployment.now_ms() + 2 * self.timeouts.margin_ms;
        // The replicas must reach the offset that the master has at the first poll. Later offsets
        // are ignored, so that the goal does not move.
        let mut written_offset = None;

        self.watch(async |view| {
            let reply = self.deployment.client.command(endpoint, &["INFO", "persistence"]).await?;
            let info = reply.text().unwrap_or_default();
            let is_flushed =
                replies::field(&info, "aof_buffer_length").is_none_or(|bytes| bytes == "0");

            let polled_master = view.masters().find(|(member, _)| member.uid == master.uid);
            if let Some((member, redis)) = polled_master {
                let offset = *written_offset.get_or_insert(redis.offset);
                if is_flushed && self.replicas_have_offset(view, member, offset) {
                    return Ok(Poll::Ready(()));
                }
            }

            if view.at_ms >= until_ms {
                return Err(SurvivalError::Undecided(format!(
                    "{} did not pass the writes on to its disk and replicas: {view}",
                    master.pod
                )));
            }
            Ok(self.keep_waiting(
                "the writes to reach the replicas and the append-only file",
                until_ms,
            ))
        })
        .await
    }

    /// Whether each replica of the master has reached the offset or is under a lasting fault.
    fn replicas_have_offset(&self, view: &HealthView, master: &Member, offset: u64) -> bool {
        view.replicas_of(master).all(|(member, replica)| {
            replica.offset >= offset || self.is_under_lasting_fault(member)
        })
    }

    /// Compares the ledger with the data of this master.
    async fn compare_on(&self, master: &Member, mut ledger: Ledger) -> Result<Comparison> {
        if ledger.acknowledged() == 0 {
            return Ok(Comparison::default());
        }

        // The ledger's workloads make a comparison scan all keys, to find writes that no client
        // made. Some events fill Redis with keys; clearing the workloads then skips that scan.
        if self.filled_keys() > 0 {
            ledger.workloads.clear();
        }
        let endpoint = self.deployment.endpoint(master)?;
        Ok(self.deployment.client.compare(&ledger, &endpoint).await?)
    }

    /// Reads back from this master the writes that were made to a shard before the event.
    ///
    /// The comparison covers only the ledger. The [`ReadBack`] also counts the samples and the keys
    /// that filled Redis.
    pub(super) async fn read_back_earlier_writes(
        &self,
        shard_index: usize,
        master: &Member,
    ) -> Result<(ReadBack, Comparison)> {
        let ledger = self.shards.borrow()[shard_index].writes_before.clone();
        let comparison = self.compare_on(master, ledger).await?;

        let missing_samples = self.missing_samples(shard_index, master).await?;
        let sample_count = self.shards.borrow()[shard_index].samples.len();
        let mut total = Comparison {
            acknowledged: sample_count,
            kept: sample_count - missing_samples.len(),
            lost: missing_samples.len(),
            ..Comparison::default()
        };
        total.add(&comparison);

        let mut summary = total.to_string();
        if !missing_samples.is_empty() {
            summary = format!("{summary}; also lost: {}", missing_samples.join(", "));
        }
        let mut read_back =
            ReadBack { pod: master.pod.clone(), lost: total.lost + total.changed, summary };

        // Only the first shard is ever filled.
        if shard_index == 0 {
            self.add_lost_fill_keys(master, &mut read_back).await?;
        }
        Ok((read_back, comparison))
    }

    /// Adds the keys that filled Redis and are now missing to the loss in `read_back`.
    async fn add_lost_fill_keys(&self, master: &Member, read_back: &mut ReadBack) -> Result {
        let missing = self.missing_keys(master).await?;
        if missing == 0 {
            return Ok(());
        }

        let loss =
            format!("{missing} of the {} keys that filled Redis are lost", self.filled_keys());
        read_back.summary = if read_back.lost == 0 {
            loss
        } else {
            format!("{loss}; of the earlier writes: {}", read_back.summary)
        };
        read_back.lost += usize::try_from(missing).unwrap_or(usize::MAX);
        Ok(())
    }

    /// Reads a shard back from this master and records the result. Returns the comparisons of the
    /// writes before the event and of the writes during it.
    async fn read_back_shard(
        &self,
        shard_index: usize,
        master: &Member,
        writes_during: &Ledger,
    ) -> Result<(Comparison, Comparison)> {
        let (read_back, before_event) = self.read_back_earlier_writes(shard_index, master).await?;
        let during_event = self.compare_on(master, writes_during.clone()).await?;
        let files = self.list_data_files(shard_index, master).await;

        let record = &mut self.observation.borrow_mut().shards[shard_index];
        record.read_back = Some(read_back);
        record.files_after = files;
        Ok((before_event, during_event))
    }

    /// Whether the master was OOM-killed earlier and is now down or restarted again. A Redis may
    /// load its data just within the memory limit, and then be killed by the reads.
    async fn is_out_of_memory_again(&self, master: &Member) -> Result<bool> {
        if !self.observation.borrow().is_oom_killed() {
            return Ok(false);
        }

        // A master that does not answer is down, and one with another run id has restarted.
        let Some(info) = self.info(master).await? else { return Ok(true) };
        Ok(master.run_id.as_ref().is_some_and(|run_id| !info.has_value("run_id", run_id)))
    }

    fn record_crash_during_read(&self, master: &Member) {
        let text = format!("{} stops again while its data is read", master.pod);
        let problem = HealthProblem::new(ProblemKind::Crash, master, text);
        self.observation.borrow_mut().after.get_or_insert_default().problems.push(problem);
    }

    /// Stops the clients and reads all shards back. Returns the comparisons of the writes before
    /// the faults and of the writes during them.
    pub async fn read_back(&self) -> Result<(Comparison, Comparison)> {
        self.stop_clients().await?;

        let mut total_before = Comparison::default();
        let mut total_during = Comparison::default();
        for (shard_index, master) in self.refresh_masters(&self.view()).into_iter().enumerate() {
            let writes_during = self.shards.borrow()[shard_index].writes_during.clone();
            // Drop any earlier result, so that a shard which cannot be read now has none.
            self.observation.borrow_mut().shards[shard_index].read_back = None;

            let mut lost_unix_ns = Vec::new();
            if let Some(master) = master
                && !is_cluster_down(&master)
            {
                match self.read_back_shard(shard_index, &master, &writes_during).await {
                    Ok((before_event, during_event)) => {
                        total_during.add(&during_event);
                        total_before.add(&before_event);
                        lost_unix_ns = during_event.missed_unix_ns;
                    }
                    Err(_) if self.is_out_of_memory_again(&master).await? => {
                        self.record_crash_during_read(&master);
                    }
                    Err(error) => return Err(error),
                }
            }

            self.shards.borrow_mut()[shard_index].lost_unix_ns = lost_unix_ns.into_iter().collect();
            // Only an event that takes Redis to a limit, such as `memory-full`, has this record.
            if let Some(capacity) = &mut self.observation.borrow_mut().capacity {
                capacity.loading_replies +=
                    writes_during.writes.iter().filter(|write| got_loading_error(write)).count();
            }
        }

        self.record_writes();
        Ok((total_before, total_during))
    }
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

fn is_cluster_down(master: &Member) -> bool {
    let refusal = master.redis().and_then(|redis| redis.refuses.as_ref());
    refusal.is_some_and(|reason| reason.starts_with("CLUSTERDOWN"))
}

fn got_loading_error(write: &Write) -> bool {
    matches!(&write.fate, Fate::Refused { reason } if reason.starts_with("LOADING"))
}
