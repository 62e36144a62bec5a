//! The data of each master: its settings and files, the writes before the event, and what is left
//! afterwards.

use super::{Run, samples::Sample, writer::Writer};
use crate::{
    base::{
        redact::names::{CREDENTIALS, holds},
        wait::Poll,
    },
    manifest::{Object, ObjectKey},
    survival::{
        Error, Result,
        observation::{ReadBack, Shard},
        persistence::Persistence,
        replies,
        traffic::{Comparison, Fate, Kind, Ledger, Limits, Place, Workload, Write, slot_of},
        view::{Member, Problem, ProblemKind, View},
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// The writes that each master acknowledges before the event.
pub(crate) const WRITES: u64 = 300;
/// The settings that decide how long a run waits and what loss it allows.
const TIMING: [&str; 5] = [
    "appendfsync",
    "cluster-node-timeout",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "repl-timeout",
];

/// What clients write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Data {
    pub(crate) kind: Kind,
    /// Databases, each with the start of its keys. Without any, the run chooses keys in database 0.
    pub(crate) keys: &'static [(u32, &'static str)],
}

impl Data {
    pub(crate) const KEYS: Self = Self { kind: Kind::Strings, keys: &[] };
    pub(crate) const MIXED: Self = Self { kind: Kind::Mixed, keys: &[] };

    /// `infix` keeps the keys of several clients apart.
    pub(super) fn workload(self, shard: &LiveShard, infix: &str) -> Workload {
        let prefix =
            if shard.is_restricted || self.keys.is_empty() { shard.prefix.as_str() } else { "" };
        let keys = if self.keys.is_empty() { &[(0, "")] } else { self.keys };
        let places = keys
            .iter()
            .map(|(database, start)| Place::new(*database, format!("{prefix}{start}{infix}{{}}")))
            .collect();
        Workload { places, kind: self.kind, ..Workload::default() }
    }
}

pub(super) struct LiveShard {
    /// Its master when one was last seen.
    pub(super) master: Member,
    /// The name under which Sentinels monitor it.
    pub(super) monitor: Option<String>,
    /// In a cluster, the slot of all its keys.
    pub(super) slot: Option<u16>,
    /// The start of all its keys.
    pub(super) prefix: String,
    /// An ACL or the slots of a cluster allow no other keys.
    pub(super) is_restricted: bool,
    pub(super) before: Ledger,
    /// The writes of the clients that have stopped.
    pub(super) during: Ledger,
    /// When those of them were acknowledged that the last read-back missed.
    pub(super) lost: BTreeSet<u64>,
    pub(super) samples: Vec<Sample>,
    pub(super) writer: Writer,
}

impl Run {
    /// Makes a shard of each ready and writable master.
    pub(super) async fn find_shards(&mut self, view: &View) -> Result {
        let mut masters: Vec<_> = view
            .masters()
            .filter(|(member, redis)| member.ready && redis.refuses.is_none())
            .collect();
        // Faults of the master hit the first shard, so that is one of the Redis under test.
        let own = &self.deployment.servers[0];
        masters.sort_by_key(|(master, _)| {
            !own.runs(master) && !view.replicas_of(master).any(|(replica, _)| own.runs(replica))
        });

        for (master, redis) in masters {
            let allowed = self.deployment.server(master)?.access.key_prefix();
            let mut prefix = format!("{allowed}redis-conformance:");
            let mut slot = None;
            if !redis.cluster.is_empty() {
                let tagged = (0..1_000_000)
                    .map(|tag| format!("{prefix}{{{tag}}}:"))
                    .find(|key| redis.owns(slot_of(key)));
                prefix = tagged.ok_or_else(|| {
                    Error::Untested(format!("the ACL allows no key in the slots of {}", master.pod))
                })?;
                slot = Some(slot_of(&prefix));
            }
            let shard = self.describe(master).await?;
            let number = |name: &str, default| {
                shard.config.get(name).and_then(|value| value.parse().ok()).unwrap_or(default)
            };
            let of_operator = self
                .plan
                .resource()
                .and(view.replicas().next())
                .map_or(0, |_| super::operator::DETECTION_MS);
            let down_after = view
                .monitors()
                .map(|(_, monitor)| monitor.down_after_ms)
                .max()
                .unwrap_or(of_operator);
            let detection =
                if slot.is_some() { number("cluster-node-timeout", 15_000) } else { down_after };
            (self.timeouts.detection, self.timeouts.replication) =
                (detection, number("repl-timeout", 60) * 1000);
            let monitor = view
                .monitors()
                .find(|(_, monitor)| monitor.names(master))
                .map(|(_, monitor)| monitor.name.clone());
            let (master, is_restricted) = (master.clone(), slot.is_some() || !allowed.is_empty());
            let (before, during, samples, writer) = Default::default();
            self.shards.get_mut().push(LiveShard {
                master,
                monitor,
                slot,
                prefix,
                is_restricted,
                before,
                during,
                lost: BTreeSet::new(),
                samples,
                writer,
            });
            self.observation.get_mut().shards.push(shard);
        }
        Ok(())
    }

    /// A setting as the manifests have it, for a Redis that does not offer `CONFIG`.
    fn declared(&self, member: &Member, name: &str) -> Option<String> {
        let id = &self.deployment.server(member).ok()?.role.id;
        let redis = self.plan.roles.redis.iter().find(|redis| redis.server.id == *id)?;
        match name {
            "dir" => Some(redis.data.dir.clone()),
            "save" => redis
                .server
                .config
                .saves()
                .first()
                .map(|(seconds, changes)| format!("{seconds} {changes}")),
            _ => redis.server.config.value(name).map(str::to_lowercase),
        }
    }

    async fn describe(&self, master: &Member) -> Result<Shard> {
        let (client, endpoint) = (&self.deployment.client, self.deployment.endpoint(master)?);
        let mut config: BTreeMap<String, String> = replies::pairs(replies::items(
            &client.command(&endpoint, &["CONFIG", "GET", "*"]).await?,
        ));
        for (_, value) in
            config.iter_mut().filter(|(name, value)| holds(name, CREDENTIALS) && !value.is_empty())
        {
            self.plan.redactor.secret(value.as_bytes());
            *value = "set".into();
        }
        if config.is_empty() {
            config.extend(
                TIMING
                    .iter()
                    .filter_map(|name| Some(((*name).to_owned(), self.declared(master, name)?))),
            );
        }
        let setting = |name: &str| {
            config.get(name).cloned().or_else(|| self.declared(master, name)).unwrap_or_default()
        };
        let pod = self.deployment.pod(master).typed.spec.clone().unwrap_or_default();
        let mut persistence = Persistence::of(&pod, &master.container, setting);
        if let Some(claim) = persistence.claim().map(str::to_owned) {
            persistence.host_volume = Box::pin(self.host_volume(master, claim)).await?;
        }
        let info = client.command(&endpoint, &["INFO", "server"]).await?.text();
        let field = |name| replies::field(info.as_ref()?, name).map(str::to_owned);
        let version = field("valkey_version").map(|version| format!("Valkey {version}"));
        let version =
            version.or_else(|| field("redis_version").map(|version| format!("Redis {version}")));
        Ok(Shard {
            pod: master.pod.clone(),
            persistence,
            config,
            config_file: field("config_file"),
            version,
            ..Shard::default()
        })
    }

    /// The volume that a claim of the member has bound, if the manifests make it a hostPath without
    /// node affinity.
    async fn host_volume(&self, member: &Member, claim: String) -> Result<Option<String>> {
        let volumes: Vec<&str> = self
            .plan
            .set
            .objects
            .iter()
            .filter(|object| object.is_unpinned_host_path())
            .map(Object::name)
            .collect();
        if volumes.is_empty() {
            return Ok(None);
        }

        let key = ObjectKey {
            kind: "PersistentVolumeClaim".to_owned(),
            namespace: self.deployment.container(member).namespace,
            name: claim,
        };
        let live = self.deployment.target.get(&key).await?.unwrap_or_default();
        Ok(live["spec"]["volumeName"]
            .as_str()
            .filter(|name| volumes.contains(name))
            .map(str::to_owned))
    }

    /// The data directory of any Redis, if a volume holds it.
    pub(in crate::survival) async fn directory_on_volume(
        &self,
        member: &Member,
    ) -> Result<Option<String>> {
        let persistence = self.describe(member).await?.persistence;
        Ok(persistence.volume.map(|_| persistence.directory))
    }

    /// The files in a shard's data directory; `None` if the container has no shell.
    async fn files(&self, index: usize, member: &Member) -> Option<Vec<String>> {
        let directory = self.observation.borrow().shards[index].persistence.directory.clone();
        let script = r#"cd "$0" || exit; for f in * */*.aof* */*.rdb; do if [ -f "$f" ]; then echo "$f"; fi; done"#;
        let listed = self
            .deployment
            .target
            .exec(&self.deployment.container(member), &["sh", "-c", script, &directory], b"")
            .await;
        let output = listed
            .inspect_err(|error| tracing::debug!(%error, "the data files cannot be listed"))
            .ok()?;
        (output.code == 0).then(|| {
            String::from_utf8_lossy(&output.stdout).lines().take(100).map(Into::into).collect()
        })
    }

    /// The current master of each shard, where it has one.
    pub(super) fn masters(&self, view: &View) -> Vec<Option<Member>> {
        let mut shards = self.shards.borrow_mut();
        let mut taken: Vec<String> = self
            .observation
            .borrow()
            .before
            .view
            .members
            .iter()
            .map(|member| member.pod.clone())
            .collect();
        taken.extend(shards.iter().map(|shard| shard.master.pod.clone()));
        let master_of = |shard: &mut LiveShard| {
            let masters = || view.masters().map(|(member, _)| member);
            let is_named = |member: &&Member| {
                view.monitors().any(|(_, monitor)| {
                    Some(&monitor.name) == shard.monitor.as_ref() && monitor.names(member)
                })
            };
            let master = if shard.slot.is_some() || self.expected.masters == Some(1) {
                view.master(shard.slot)
            } else if let Some(named) = masters()
                .filter(is_named)
                .max_by_key(|member| view.votes(member))
                .filter(|_| self.deployment.monitored.len() > 1)
            {
                Some(named)
            } else if view.members.iter().any(|member| member.pod == shard.master.pod) {
                masters().find(|member| member.pod == shard.master.pod)
            } else {
                // The pods of a Deployment are replaced under new names.
                let is_renamed =
                    view.members.iter().all(|member| member.workload != shard.master.workload);
                masters().find(|member| {
                    (is_renamed || member.workload == shard.master.workload)
                        && !taken.contains(&member.pod)
                })
            }?;
            taken.push(master.pod.clone());
            shard.master = master.clone();
            Some(master.clone())
        };
        shards.iter_mut().map(master_of).collect()
    }

    /// Writes to each master, and waits until its replicas and its append-only file have them.
    ///
    /// With `like_applications`, some of the writes have other types, a time to live, or another
    /// database that an application names.
    pub(crate) async fn write(&self, data: Data, count: u64, like_applications: bool) -> Result {
        let client = &self.deployment.client;
        for (index, master) in self.masters(&self.poll().await?).into_iter().enumerate() {
            let master = master.unwrap_or_else(|| self.shards.borrow()[index].master.clone());
            let endpoint = self.deployment.endpoint(&master)?;
            // Writes to the same keys would hide the loss of earlier ones.
            let earlier = self.observation.borrow().shards[index].acknowledged;
            let places = data.workload(&self.shards.borrow()[index], "").places;
            let is_taken = |place: &Place| {
                self.shards.borrow()[index]
                    .before
                    .writes
                    .iter()
                    .any(|write| place.makes(&write.key))
            };
            let infix = if earlier == 0 || !places.iter().any(is_taken) {
                String::new()
            } else {
                format!("{earlier}+")
            };
            let mut workload = Workload {
                limits: Limits::PATIENT,
                ..data.workload(&self.shards.borrow()[index], &infix)
            };
            let mut samples = 0;
            if like_applications {
                samples = self.write_samples(index, &endpoint).await?;
                let place = workload.places[0].clone();
                workload.places.extend(
                    self.other_databases(&endpoint)
                        .await?
                        .into_iter()
                        .map(|db| Place { db, ..place.clone() }),
                );
            }
            let ledger = client
                .write(&endpoint, workload.count(count - samples as u64))
                .await?
                .finished()
                .await?;
            if let Some(outage) = ledger.outage() {
                let failed = outage.refused + outage.unknown;
                return Err(Error::Untested(format!(
                    "{failed} of {count} writes failed before anything was broken: {}",
                    outage.reason
                )));
            }
            let (until, mut written) = (self.deployment.now_ms() + 2 * self.timeouts.slack, None);
            self.watch(async |view| {
                let info = client
                    .command(&endpoint, &["INFO", "persistence"])
                    .await?
                    .text()
                    .unwrap_or_default();
                let is_flushed =
                    replies::field(&info, "aof_buffer_length").is_none_or(|bytes| bytes == "0");
                let is_copied = view
                    .masters()
                    .find(|(member, _)| member.uid == master.uid)
                    .is_some_and(|(member, redis)| {
                        let offset = *written.get_or_insert(redis.offset);
                        view.replicas_of(member).all(|(member, replica)| {
                            replica.offset >= offset || self.is_held(member)
                        })
                    });
                match (is_flushed && is_copied, view.at_ms < until) {
                    (true, _) => Ok(Poll::Ready(())),
                    (false, true) => Ok(self.awaiting(
                        "the writes to reach the replicas and the append-only file",
                        until,
                    )),
                    (false, false) => Err(Error::Undecided(format!(
                        "{} did not pass the writes on to its disk and replicas: {view}",
                        master.pod
                    ))),
                }
            })
            .await?;
            let files = self.files(index, &master).await;
            let shard = &mut self.observation.borrow_mut().shards[index];
            (shard.acknowledged, shard.files_before) =
                (shard.acknowledged + samples + ledger.acknowledged(), files);
            self.shards.borrow_mut()[index].before.extend(ledger);
        }
        Ok(())
    }

    async fn compare_on(&self, master: &Member, mut ledger: Ledger) -> Result<Comparison> {
        if ledger.acknowledged() == 0 {
            return Ok(Comparison::default());
        }
        // With its workloads, a comparison scans all keys for writes that no client made.
        if self.filled_keys() > 0 {
            ledger.workloads.clear();
        }
        Ok(self.deployment.client.compare(&ledger, &self.deployment.endpoint(master)?).await?)
    }

    /// What this master has left of the writes made to a shard before the event.
    pub(super) async fn read_earlier(
        &self,
        index: usize,
        master: &Member,
    ) -> Result<(ReadBack, Comparison)> {
        let ledger = self.shards.borrow()[index].before.clone();
        let comparison = self.compare_on(master, ledger).await?;
        let missing = self.missing_samples(index, master).await?;
        let samples = self.shards.borrow()[index].samples.len();
        let mut all = Comparison {
            acknowledged: samples,
            kept: samples - missing.len(),
            lost: missing.len(),
            ..Comparison::default()
        };
        all.add(&comparison);
        let mut read = ReadBack {
            pod: master.pod.clone(),
            lost: all.lost + all.changed,
            summary: all.to_string(),
        };
        if !missing.is_empty() {
            read.summary = format!("{}; also lost: {}", read.summary, missing.join(", "));
        }
        if let missing @ 1.. = if index == 0 { self.missing_keys(master).await? } else { 0 } {
            let filled =
                format!("{missing} of the {} keys that filled Redis are lost", self.filled_keys());
            read.summary = if read.lost == 0 {
                filled
            } else {
                format!("{filled}; of the earlier writes: {}", read.summary)
            };
            read.lost += usize::try_from(missing).unwrap_or(usize::MAX);
        }
        Ok((read, comparison))
    }

    /// Records what this master has left of a shard. Returns the comparisons of the writes before
    /// and during the event.
    async fn read_shard(
        &self,
        index: usize,
        master: &Member,
        during: &Ledger,
    ) -> Result<(Comparison, Comparison)> {
        let (read, earlier) = self.read_earlier(index, master).await?;
        let in_flight = self.compare_on(master, during.clone()).await?;
        let files = self.files(index, master).await;
        let shard = &mut self.observation.borrow_mut().shards[index];
        (shard.read_back, shard.files_after) = (Some(read), files);
        Ok((earlier, in_flight))
    }

    /// After an OOM kill, a Redis may load its data just within the limit, and be killed again by
    /// the reads.
    async fn is_out_of_memory_again(&self, master: &Member) -> Result<bool> {
        let was_killed = self.observation.borrow().is_oom_killed();
        Ok(was_killed
            && self
                .info(master)
                .await?
                .is_none_or(|info| master.run_id.as_ref().is_some_and(|id| !info.is("run_id", id))))
    }

    /// Stops the clients. Returns what the masters have left of the writes made before the faults,
    /// and of those made during them.
    pub(crate) async fn read_back(&self) -> Result<(Comparison, Comparison)> {
        let (mut all_earlier, mut all_in_flight) = (Comparison::default(), Comparison::default());
        self.stop_clients().await?;
        for (index, master) in self.masters(&self.view()).into_iter().enumerate() {
            let during = self.shards.borrow()[index].during.clone();
            self.observation.borrow_mut().shards[index].read_back = None;
            let is_readable = |master: &Member| {
                master
                    .redis()
                    .and_then(|redis| redis.refuses.as_ref())
                    .is_none_or(|why| !why.starts_with("CLUSTERDOWN"))
            };
            let mut missed = Vec::new();
            if let Some(master) = master.filter(is_readable) {
                match self.read_shard(index, &master, &during).await {
                    Ok((earlier, in_flight)) => {
                        all_in_flight.add(&in_flight);
                        all_earlier.add(&earlier);
                        missed = in_flight.missed_unix_ns;
                    }
                    Err(_) if self.is_out_of_memory_again(&master).await? => {
                        let problem = Problem::of(
                            ProblemKind::Crash,
                            &master,
                            format!("{} stops again while its data is read", master.pod),
                        );
                        self.observation
                            .borrow_mut()
                            .after
                            .get_or_insert_default()
                            .problems
                            .push(problem);
                    }
                    Err(error) => return Err(error),
                }
            }
            self.shards.borrow_mut()[index].lost = missed.into_iter().collect();
            if let Some(capacity) = &mut self.observation.borrow_mut().capacity {
                let is_loading = |write: &&Write| matches!(&write.fate, Fate::Refused { reason } if reason.starts_with("LOADING"));
                capacity.loading_replies += during.writes.iter().filter(is_loading).count();
            }
        }
        self.record_writes();
        Ok((all_earlier, all_in_flight))
    }
}
