//! Writes test data to each shard before a fault, and reads it back afterwards.
//!
//! A [`Workload`] here is what a client writes, a [`Place`] is a database with a key pattern, and a
//! [`Ledger`] lists each write with its outcome. Samples are a few extra keys of other types than
//! strings.

use super::{SurvivalRun, fill, samples, samples::SampleKey, shards::LiveShard};
use crate::{
    Result, SurvivalError, deployment::LiveDeployment, fault::lasting::LastingFaults, replies,
};
use redis_conformance_observation::{
    observation::{EventObservation, ReadBack},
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

/// Makes `count` writes to each master, and waits until its replicas and its append-only file
/// have them.
///
/// With `like_applications`, some of the writes have other types, a time to live, or another
/// database that an application names.
pub async fn write_to_masters(
    run: &SurvivalRun,
    data: ClientData,
    count: u64,
    like_applications: bool,
) -> Result {
    let masters = run.refresh_masters(&run.poll().await?);
    for (shard_index, master) in masters.into_iter().enumerate() {
        let master = master.unwrap_or_else(|| run.shards.get(shard_index).master);
        let endpoint = run.deployment.endpoint(&master)?;

        let mut workload = workload_with_unused_keys(run, shard_index, data);
        let mut sample_count = 0;
        if like_applications {
            sample_count = write_samples(run, shard_index, &endpoint).await?;
            let first_place = workload.places[0].clone();
            for db in samples::other_databases(&run.plan, &run.deployment, &endpoint).await? {
                workload.places.push(Place { db, ..first_place.clone() });
            }
        }

        // The samples count towards the number of writes.
        let workload = workload.count(count - sample_count as u64);
        let writing = run.deployment.client.write(&endpoint, workload).await?;
        let new_writes = writing.finished().await?;
        if let Some(outage) = new_writes.outage() {
            let failed = outage.refused + outage.unknown;
            return Err(SurvivalError::Untested(format!(
                "{failed} of {count} writes failed before anything was broken: {}",
                outage.reason
            )));
        }
        await_writes_stored(run, &master, &endpoint).await?;

        let files =
            list_data_files(&run.deployment, &run.observation(), shard_index, &master).await;
        let record = &mut run.recorder.edit().shards[shard_index];
        record.acknowledged += sample_count + new_writes.acknowledged();
        record.files_before = files;
        run.data.shard(shard_index).ledger.extend(new_writes);
    }
    Ok(())
}

/// Returns a workload that leaves the keys of earlier writes alone. Writes to the same keys
/// would hide the loss of the earlier ones.
fn workload_with_unused_keys(run: &SurvivalRun, shard_index: usize, data: ClientData) -> Workload {
    let earlier_write_count = run.observation().shards[shard_index].acknowledged;
    let shard = &run.shards.get(shard_index);
    let earlier = run.data.shard(shard_index);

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
async fn await_writes_stored(run: &SurvivalRun, master: &Member, endpoint: &Endpoint) -> Result {
    // The replicas must reach the offset that the master has at the first poll. Later offsets
    // are ignored, so that the goal does not move.
    let mut written_offset = None;
    let awaited = "the writes to reach the replicas and the append-only file";

    let storing = run.await_within(2 * run.timeouts.margin_ms, awaited, async |view| {
        let reply = run.deployment.client.command(endpoint, &["INFO", "persistence"]).await?;
        let info = reply.text().unwrap_or_default();
        let is_flushed =
            replies::field(&info, "aof_buffer_length").is_none_or(|bytes| bytes == "0");

        let polled_master = view.masters().find(|(member, _)| member.uid == master.uid);
        let Some((member, redis)) = polled_master else { return Ok(false) };
        let offset = *written_offset.get_or_insert(redis.offset);
        Ok(is_flushed && replicas_have_offset(&run.lasting, view, member, offset))
    });
    if storing.await? {
        return Ok(());
    }
    Err(SurvivalError::Undecided(format!(
        "{} did not pass the writes on to its disk and replicas: {}",
        master.pod,
        run.view()
    )))
}

/// Whether each replica of the master has reached the offset or is under a lasting fault.
fn replicas_have_offset(
    lasting: &LastingFaults,
    view: &HealthView,
    master: &Member,
    offset: u64,
) -> bool {
    view.replicas_of(master)
        .all(|(member, replica)| replica.offset >= offset || lasting.affects(member))
}

/// Compares the ledger with the data of this master.
pub(super) async fn compare_on(
    run: &SurvivalRun,
    master: &Member,
    mut ledger: Ledger,
) -> Result<Comparison> {
    if ledger.acknowledged() == 0 {
        return Ok(Comparison::default());
    }

    // The ledger's workloads make a comparison scan all keys, to find writes that no client
    // made. Some events fill Redis with keys; clearing the workloads then skips that scan.
    if run.filling.keys() > 0 {
        ledger.workloads.clear();
    }
    let endpoint = run.deployment.endpoint(master)?;
    Ok(run.deployment.client.compare(&ledger, &endpoint).await?)
}

/// Reads back from this master the writes that were made to a shard before the event.
///
/// The comparison covers only the ledger. The [`ReadBack`] also counts the samples and the keys
/// that filled Redis.
pub(super) async fn read_back_earlier_writes(
    run: &SurvivalRun,
    shard_index: usize,
    master: &Member,
) -> Result<(ReadBack, Comparison)> {
    let comparison = compare_on(run, master, run.data.ledger(shard_index)).await?;

    let written = run.data.shard(shard_index).samples.clone();
    let missing_samples = samples::missing(&run.deployment, master, &written).await?;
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
        add_lost_fill_keys(run, master, &mut read_back).await?;
    }
    Ok((read_back, comparison))
}

/// Adds the keys that filled Redis and are now missing to the loss in `read_back`.
async fn add_lost_fill_keys(
    run: &SurvivalRun,
    master: &Member,
    read_back: &mut ReadBack,
) -> Result {
    let missing = fill::missing_keys(run, master).await?;
    if missing == 0 {
        return Ok(());
    }

    let loss = format!("{missing} of the {} keys that filled Redis are lost", run.filling.keys());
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
    deployment: &LiveDeployment,
    observation: &EventObservation,
    shard_index: usize,
    member: &Member,
) -> Option<Vec<String>> {
    let directory = observation.shards[shard_index].persistence.directory.clone();
    let script = r#"cd "$0" || exit; for f in * */*.aof* */*.rdb; do if [ -f "$f" ]; then echo "$f"; fi; done"#;
    let container = deployment.container(member);
    let output = deployment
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
async fn write_samples(
    run: &SurvivalRun,
    shard_index: usize,
    endpoint: &Endpoint,
) -> Result<usize> {
    if !run.data.shard(shard_index).samples.is_empty() {
        return Ok(0);
    }

    let prefix = run.shards.get(shard_index).prefix;
    let written = samples::write(&run.deployment.client, endpoint, &prefix).await?;
    let count = written.len();
    run.data.shard(shard_index).samples = written;
    Ok(count)
}

/// Writes the sample keys to every master, and adds them to its acknowledged writes.
pub(crate) async fn add_sample_keys(run: &SurvivalRun) -> Result {
    let view = run.view();
    for (shard_index, master) in run.refresh_masters(&view).into_iter().enumerate() {
        let Some(master) = master else { continue };
        let endpoint = run.deployment.endpoint(&master)?;
        let written = write_samples(run, shard_index, &endpoint).await?;
        run.recorder.edit().shards[shard_index].acknowledged += written;
    }
    Ok(())
}
