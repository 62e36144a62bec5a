//! Writes test data to each shard before a fault, and reads it back afterwards.
//!
//! A [`Workload`] here is what a client writes, a [`Place`] is a database with a key pattern, and a
//! [`Ledger`] lists each write with its outcome. Samples are a few extra keys of other types than
//! strings.

use super::{
    SurvivalRun,
    samples::{self, SampleKey},
    shards::LiveShard,
};
use crate::{Result, SurvivalError, replies};
use redis_conformance_base::wait::Poll;
use redis_conformance_observation::{
    observation::ReadBack,
    view::{HealthView, Member},
};
use redis_conformance_traffic::{
    Comparison, Endpoint, Ledger, Limits, Place, Workload, WorkloadKind,
};
use std::{
    cell::{RefCell, RefMut},
    collections::BTreeMap,
};

/// The number of writes that each master acknowledges before the event.
pub const WRITES_BEFORE_EVENT: u64 = 300;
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

/// The data that the run has written before its faults, by the index of the shard.
#[derive(Default)]
pub(super) struct WrittenData(RefCell<BTreeMap<usize, ShardData>>);

#[derive(Default)]
struct ShardData {
    ledger: Ledger,
    samples: Vec<SampleKey>,
}

impl WrittenData {
    fn shard(&self, index: usize) -> RefMut<'_, ShardData> {
        RefMut::map(self.0.borrow_mut(), |shards| shards.entry(index).or_default())
    }

    pub(super) fn ledger(&self, shard_index: usize) -> Ledger {
        self.shard(shard_index).ledger.clone()
    }

    /// Moves the data into a new value, and leaves this one empty.
    pub(super) fn take(&self) -> Self {
        Self(self.0.take().into())
    }
}

impl SurvivalRun {
    /// Makes `count` writes to each master, and waits until its replicas and its append-only file
    /// have them.
    ///
    /// With `like_applications`, some of the writes have other types, a time to live, or another
    /// database that an application names.
    pub async fn write(&self, data: ClientData, count: u64, like_applications: bool) -> Result {
        let masters = self.refresh_masters(&self.poll().await?);
        for (shard_index, master) in masters.into_iter().enumerate() {
            let master = master.unwrap_or_else(|| self.shards.get(shard_index).master);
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
            let record = &mut self.recorder.edit().shards[shard_index];
            record.acknowledged += sample_count + new_writes.acknowledged();
            record.files_before = files;
            self.data.shard(shard_index).ledger.extend(new_writes);
        }
        Ok(())
    }

    /// Returns a workload that leaves the keys of earlier writes alone. Writes to the same keys
    /// would hide the loss of the earlier ones.
    fn workload_with_unused_keys(&self, shard_index: usize, data: ClientData) -> Workload {
        let earlier_write_count = self.observation().shards[shard_index].acknowledged;
        let shard = &self.shards.get(shard_index);
        let earlier = self.data.shard(shard_index);

        let mut workload = data.workload(shard, "");
        let is_used =
            |place: &Place| earlier.ledger.writes.iter().any(|write| place.matches_key(&write.key));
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
        view.replicas_of(master)
            .all(|(member, replica)| replica.offset >= offset || self.lasting.affects(member))
    }

    /// Compares the ledger with the data of this master.
    pub(super) async fn compare_on(
        &self,
        master: &Member,
        mut ledger: Ledger,
    ) -> Result<Comparison> {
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
        let comparison = self.compare_on(master, self.data.ledger(shard_index)).await?;

        let written = self.data.shard(shard_index).samples.clone();
        let missing_samples = samples::missing(&self.deployment, master, &written).await?;
        let sample_count = written.len();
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

    /// Lists the files in a shard's data directory. Returns `None` if the container has no shell.
    pub(super) async fn list_data_files(
        &self,
        shard_index: usize,
        member: &Member,
    ) -> Option<Vec<String>> {
        let directory = self.observation().shards[shard_index].persistence.directory.clone();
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

    /// Writes the sample keys, unless the shard already has them. Returns how many were written.
    async fn write_samples(&self, shard_index: usize, endpoint: &Endpoint) -> Result<usize> {
        if !self.data.shard(shard_index).samples.is_empty() {
            return Ok(0);
        }

        let prefix = self.shards.get(shard_index).prefix;
        let written = samples::write(&self.deployment.client, endpoint, &prefix).await?;
        let count = written.len();
        self.data.shard(shard_index).samples = written;
        Ok(count)
    }

    /// Writes the sample keys to every master, and adds them to its acknowledged writes.
    pub(crate) async fn add_sample_keys(&self) -> Result {
        let view = self.view();
        for (shard_index, master) in self.refresh_masters(&view).into_iter().enumerate() {
            let Some(master) = master else { continue };
            let endpoint = self.deployment.endpoint(&master)?;
            let written = self.write_samples(shard_index, &endpoint).await?;
            self.recorder.edit().shards[shard_index].acknowledged += written;
        }
        Ok(())
    }
}
