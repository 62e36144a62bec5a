//! Phrases about data: what clients write, and what is still there.

use crate::{
    evidence::Evidence,
    manifest::json,
    steps::{Failure, Step, World, access::admission::admit_clients, redis::told_by, stage::live::is_ending},
    target::Target,
    traffic::{Answer, Client, Comparison, Endpoint, Kind, Ledger, Limits, Outage, Place, Progress, Reply, Workload, Writing},
    wait::{Look, Until},
};
use cucumber::{given, then, when};
use serde_json::Value;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tempfile::TempPath;
use tokio::sync::watch;

/// Acknowledged writes after which writers are under way: two rounds of four writers over three databases.
const UNDER_WAY: u64 = 24;
/// Writes a second of clients that keep writing: so many that an outage is measured to some milliseconds, and so few that a minute of
/// them leaves the cores to Redis.
const PACE: f64 = 200.0;

/// Two servers behind one address are both met by so many connections, but for one case in half a million.
const CONNECTIONS: usize = 20;

/// What clients of this scenario have written.
#[derive(Debug, Default)]
pub(super) struct Data {
    client: Option<Arc<Client>>,
    writing: Option<Writing>,
    ledger: Ledger,
    /// What the last comparison found.
    compared: Option<Comparison>,
    /// An address that an earlier step named.
    pub(super) address: Option<String>,
    /// Servers whose keys were written, with their databases.
    pub(super) servers: Vec<(String, u64)>,
    /// Jobs and eviction: what an earlier step began.
    pub(super) job: Option<crate::steps::servers::bus::Job>,
    pub(super) pressure: Option<crate::steps::redis::memory::Pressure>,
    /// Files that go with the scenario.
    pub(super) passing: Vec<TempPath>,
    /// What clients of a cache were asked to do.
    pub(super) cache: crate::steps::servers::cache::Use,
    /// Tenants of MCP servers.
    pub(super) tenants: crate::steps::servers::tenants::Register,
}

impl Data {
    /// The client pod of this scenario, if it was made already.
    pub(super) fn known_client(&self) -> Option<Arc<Client>> {
        self.client.clone()
    }

    pub(super) fn keep_client(&mut self, client: Arc<Client>) {
        self.client = Some(client);
    }

    /// The client that is there, or a new one: apart from the world, so that something else can go on meanwhile.
    pub(super) async fn client_or_new(known: Option<Arc<Client>>, target: Arc<dyn Target>, namespace: &str) -> Step<Arc<Client>> {
        match known {
            // One whose pod or way was cut off is attached anew.
            Some(client) if !client.has_ended() => Ok(client),
            _ => Ok(Arc::new(Client::attach(target, namespace).await?)),
        }
    }

    /// Ends writers that a failed step left behind; what they wrote is evidence, too.
    pub(super) async fn stop_writing(&mut self, evidence: &Evidence) {
        let Some(writing) = self.writing.take() else { return };
        match writing.stop().await {
            Ok(ledger) => {
                self.ledger.extend(ledger);
                evidence.file("ledger.jsonl", self.ledger.to_json_lines());
            }
            Err(error) => tracing::debug!(%error, "writers of a scenario that is over"),
        }
    }

    /// How clients fare that go on writing, as long as they do.
    pub(super) fn fares(&self) -> Option<watch::Receiver<Progress>> {
        self.writing.as_ref().map(Writing::progress)
    }

    /// Whether clients have made more than this many acknowledged writes, or are still writing.
    pub(super) fn has_more_than(&self, writes: usize) -> bool {
        self.writing.is_some() || self.ledger.acknowledged() > writes
    }

    /// Adds writes that the survival engine made.
    pub(super) fn record(&mut self, ledger: Ledger, evidence: &Evidence) {
        self.ledger.extend(ledger);
        evidence.file("ledger.jsonl", self.ledger.to_json_lines());
    }

    /// Somebody has looked what is still there.
    pub(super) fn was_compared(&mut self, comparison: &Comparison) {
        self.compared = Some(comparison.clone());
    }

    /// Everything that was written, and what was lost of it as far as somebody looked.
    pub(super) fn written(&self) -> (&Ledger, Option<&Comparison>) {
        (&self.ledger, self.compared.as_ref())
    }
}

/// How long clients may take until they have found a Redis that answers: some connections that time out.
const SETTLED: Duration = Duration::from_secs(20);

impl Data {
    /// Waits until clients that go on writing are acknowledged by another Redis than those of these run ids.
    pub(super) async fn clients_leave(&mut self, old: &BTreeSet<String>) -> Step {
        let Some(writing) = &self.writing else { return Ok(()) };
        let is_of_another = |run_id: &str| !old.contains(run_id);
        Until::within(SETTLED)
            .every(Duration::from_millis(200))
            .met("a write that another Redis than the old master acknowledges", || async {
                let ledger = writing.so_far();
                let mut acknowledged = ledger.writes.iter().rev().filter(|write| write.is_acknowledged());
                let moved = acknowledged.any(|write| write.run_id.as_deref().is_some_and(is_of_another));
                Ok(if moved { Look::Ready(()) } else { Look::NotYet(writing.progress().borrow().to_string()) })
            })
            .await
    }

    /// Ends the writers and gives everything that was written, which must be something.
    pub(super) async fn ledger(&mut self, evidence: &Evidence) -> Step<Ledger> {
        if let Some(writing) = self.writing.take() {
            // A client that still waits for its connection is without Redis: stopped now it would leave an outage without an end. Where
            // writes do not come through again, the ledger says so.
            if !writing.settled(SETTLED).await {
                tracing::debug!(?writing, "writes do not come through again");
            }
            let ledger = writing.stop().await?;
            self.ledger.extend(ledger);
        }
        let ledger = self.ledger.clone();
        evidence.file("ledger.jsonl", ledger.to_json_lines());
        if ledger.acknowledged() == 0 {
            return Err(Failure::broken("no write was acknowledged, so that nothing is proved"));
        }
        Ok(ledger)
    }
}

impl World {
    /// The client pod of this scenario, made at the first call, which policies let through.
    pub(super) async fn client(&mut self) -> Step<Arc<Client>> {
        let (namespace, target) = (self.stage.redis()?.workload.namespace, self.stage.target().await?);
        if admit_clients(target.as_ref(), &namespace).await? {
            self.stage.note("clients are let in by network policies of their own, beside those of the manifests");
        }
        let client = Data::client_or_new(self.data.known_client(), target, &namespace).await?;
        self.data.keep_client(Arc::clone(&client));
        Ok(client)
    }

    /// The Redis that came after a lost master, else whom clients find.
    pub(super) async fn present_master(&mut self) -> Step<Endpoint> {
        match self.fault.successor.clone() {
            Some(successor) => Ok(successor),
            None => self.stage.endpoint(0).await,
        }
    }

    /// What comes of one command, which is sent again as long as it meets no server: a busy cluster may not find a name for a moment.
    pub(super) async fn reply(&mut self, endpoint: &Endpoint, words: &[&str]) -> Step<Reply> {
        let client = self.client().await?;
        Until::within(self.stage.patience())
            .met::<_, Failure, _>(format!("clients to reach {endpoint}"), || async {
                let reply = client.command(endpoint, words).await?;
                Ok(if reply.met_nobody() { Look::NotYet(reply.to_string()) } else { Look::Ready(reply) })
            })
            .await
    }

    /// One command to Redis, which must answer; errors of Redis itself come back as an object with `error`.
    pub(super) async fn command(&mut self, endpoint: &Endpoint, words: &[&str]) -> Step<Value> {
        match self.reply(endpoint, words).await?.answer {
            Answer::Value(value) => Ok(value.to_json()),
            Answer::Refused(reason) => Err(Failure::violated(format!("{} is refused: {reason}", words.join(" ")))),
            Answer::Unknown(reason) => Err(Failure::violated(format!("{} gets no answer: {reason}", words.join(" ")))),
        }
    }

    /// Lets clients write so many writes, all of which are then in the ledger.
    async fn write(&mut self, workload: Workload) -> Step {
        self.master_takes_writes().await?;
        let endpoint = self.stage.endpoint(0).await?;
        self.written(&endpoint, workload).await.map(drop)
    }

    /// The same at this very Redis; what was written there is also given back.
    pub(super) async fn written(&mut self, endpoint: &Endpoint, workload: Workload) -> Step<Ledger> {
        let client = self.client().await?;
        // Nothing is measured here, and whoever gives a busy machine too little time would blame Redis for it.
        let workload = Workload { limits: Limits::PATIENT, ..workload };
        let ledger = client.write(endpoint, workload).await?.finished().await?;
        if ledger.workloads.iter().any(|planned| !planned.complete) {
            return Err(Failure::broken("the clients ended before they had written everything"));
        }
        // Nothing is broken yet: a Redis that takes only some of the writes would be held to those alone.
        let failed = |outage: &Outage| {
            let (number, of) = (outage.refused + outage.unknown, ledger.writes.len());
            format!("{number} of {of} writes failed before anything was broken: {}", outage.reason)
        };
        if let Some(by_redis) = Outage::of(ledger.writes.iter().filter(|write| !write.met_nobody())) {
            return Err(Failure::violated(failed(&by_redis)));
        }
        if let Some(on_the_way) = ledger.outage() {
            return Err(Failure::broken(failed(&on_the_way)));
        }
        self.data.record(ledger.clone(), self.stage.evidence());
        self.nothing_is_held_back(endpoint).await?;
        Ok(ledger)
    }

    /// Waits until Redis has handed every write to the system: under `everysec` it may answer up to two seconds earlier while its disk is
    /// busy, and a kill in that time loses what nobody promised to keep.
    async fn nothing_is_held_back(&mut self, endpoint: &Endpoint) -> Step {
        let client = self.client().await?;
        Until::within(Duration::from_secs(20))
            .met::<_, Failure, _>("Redis to write what it holds back of its append-only file", || async {
                // Without INFO (renamed, forbidden) there is nothing to ask.
                let Some(info) = client.command(endpoint, &["INFO", "persistence"]).await?.text() else { return Ok(Look::Ready(())) };
                let held: u64 = told_by(&info, "aof_buffer_length").and_then(|length| length.parse().ok()).unwrap_or(0);
                Ok(if held == 0 { Look::Ready(()) } else { Look::NotYet(format!("{held} bytes are held back")) })
            })
            .await
    }

    /// Lets clients write until the ledger is asked for.
    async fn keep_writing(&mut self, workload: Workload) -> Step {
        self.master_takes_writes().await?;
        let endpoint = self.stage.endpoint(0).await?;
        let client = self.client().await?;
        let writing = client.write(&endpoint, workload).await?;
        // Every writer has been through every database by then.
        writing.acknowledged(UNDER_WAY, Duration::from_secs(20)).await?;
        self.data.writing = Some(writing);
        Ok(())
    }

    /// Holds the ledger against what Redis has now.
    pub(super) async fn comparison(&mut self) -> Step<(Ledger, Comparison)> {
        let ledger = self.data.ledger(self.stage.evidence()).await?;
        let comparison = match self.trial.recovered().await? {
            Some(run) => run.compare(&ledger).await?,
            None => {
                let endpoint = self.present_master().await?;
                self.client().await?.compare(&ledger, &endpoint).await?
            }
        };
        self.stage.evidence().timeline("comparison", serde_json::to_value(&comparison)?);
        let outages = Outage::each(&ledger.writes, &self.faults_unix_ns(), Some(&comparison));
        let worst = [Outage::longest(&outages), outages.iter().max_by_key(|outage| outage.recovery_point())];
        let told: BTreeSet<String> = worst.into_iter().flatten().map(ToString::to_string).collect();
        told.into_iter().for_each(|outage| self.stage.note(outage));
        self.data.was_compared(&comparison);
        Ok((ledger, comparison))
    }
}

/// Tenants: small documents under many keys, in the databases of the servers.
fn tenants() -> Workload {
    Workload {
        places: vec![
            Place::new(0, "mcp:postgres:tenant:{}"),
            Place::new(1, "mcp:minio:tenant:{}"),
            Place::new(2, "mcp:pdf-generator:tenant:{}"),
        ],
        kind: Kind::Strings,
        ..Workload::default()
    }
}

/// What a cache holds: values under keys of their own.
fn cache() -> Workload {
    Workload { places: vec![Place::new(0, "aikernel_{}")], kind: Kind::Strings, ..Workload::default() }
}

/// Streams with a group and entries that were delivered and never acknowledged.
fn streams() -> Workload {
    Workload { places: vec![Place::new(0, "stream:{}")], kind: Kind::Streams, ..Workload::default() }
}

/// Writes 300 keys as MCP servers do and records them, so that a later phrase can check what is left.
#[given("clients have written tenants to databases 0, 1 and 2")]
async fn clients_have_written_tenants(world: &mut World) -> Step {
    world.write(tenants().count(300)).await
}

/// Writes 300 keys to database 0 and records them, so that a later phrase can check what is left.
#[given("clients have written to the cache")]
async fn clients_have_written_to_the_cache(world: &mut World) -> Step {
    world.write(cache().count(300)).await
}

/// Writes 300 entries to streams with consumer groups and records them. Some entries are delivered but not acknowledged.
#[given("clients have written streams with groups and pending entries")]
async fn clients_have_written_streams(world: &mut World) -> Step {
    world.write(streams().count(300)).await
}

/// Writes 200 keys per second as MCP servers do, in the background, so that later phrases can measure an outage.
#[given("tenants keep registering")]
async fn tenants_keep_registering(world: &mut World) -> Step {
    world.keep_writing(tenants().per_second(PACE)).await
}

/// Writes 200 keys per second to database 0 in the background, so that later phrases can measure an outage.
#[given("clients keep writing to the cache")]
async fn clients_keep_writing_to_the_cache(world: &mut World) -> Step {
    world.keep_writing(cache().per_second(PACE)).await
}

/// Writes 200 stream entries per second in the background, so that later phrases can measure an outage.
#[given("clients keep writing streams")]
async fn clients_keep_writing_streams(world: &mut World) -> Step {
    world.keep_writing(streams().per_second(PACE)).await
}

/// Reads back every write that Redis acknowledged. Fails if one is missing or has changed.
#[then("every acknowledged write is still there")]
async fn every_write_is_still_there(world: &mut World) -> Step {
    let (_, comparison) = world.comparison().await?;
    if comparison.is_whole() {
        world.stage.note(format!("{comparison}"));
        return Ok(());
    }
    Err(Failure::violated(comparison.to_string()).pointing_to(world.stage.place_of_data()))
}

/// Reads back every write that Redis acknowledged. Fails if any is left. Use it to document a known loss.
#[then("every acknowledged write is lost")]
async fn every_write_is_lost(world: &mut World) -> Step {
    let (_, comparison) = world.comparison().await?;
    if comparison.is_lost() {
        world.stage.note(format!("{comparison}"));
        return Ok(());
    }
    let left = comparison.acknowledged - comparison.lost;
    let failure = Failure::violated(format!("{left} acknowledged writes are still there: {comparison}"));
    Err(failure.pointing_to(world.stage.place_of_data()))
}

/// Checks that background writes failed for a while and then succeeded again, or that the new pod took over without a gap.
#[then("clients were without Redis until the new pod was ready")]
async fn clients_were_without_redis(world: &mut World) -> Step {
    let ledger = world.data.ledger(world.stage.evidence()).await?;
    match ledger.outage() {
        Some(outage) if outage.recovered => {
            world.stage.note(outage.to_string());
            Ok(())
        }
        Some(outage) => Err(Failure::violated(format!("writes never came through again: {outage}"))),
        // Redis starts within the time between two writes, where nothing holds it up.
        None if ledger.servers() > 1 => {
            world.stage.note("no write fell into the time without Redis: the next one was answered by the new pod");
            Ok(())
        }
        None => Err(Failure::violated("no client missed Redis at all while its pod was away")),
    }
}

/// Fails if clients reached more than one Redis at the same time, for example two pods behind one Service.
#[then("one single Redis answered at any time")]
async fn one_single_redis_answered(world: &mut World) -> Step {
    let ledger = world.data.ledger(world.stage.evidence()).await?;
    if ledger.servers() == 0 {
        return Err(Failure::broken("no Redis reports its run id, so a restart cannot be detected"));
    }
    let together = ledger.servers_at_once();
    if together.len() > 1 {
        return Err(Failure::violated(format!("{} Redis answered in turns, run ids {}", together.len(), together.join(", "))));
    }
    // A few long-lived connections may all have met the same of two by chance: so many new ones do not.
    let (endpoint, client) = (world.stage.endpoint(0).await?, world.client().await?);
    let mut ids = BTreeSet::new();
    for _ in 0..CONNECTIONS {
        ids.extend(client.command(&endpoint, &["PING"]).await?.run_id);
    }
    if ids.len() > 1 {
        let ids: Vec<String> = ids.into_iter().collect();
        return Err(Failure::violated(format!("{} Redis answer behind one address, run ids {}", ids.len(), ids.join(", "))));
    }
    // The Service may lead to a new one a moment later only.
    let mut pods = world.stage.redis_pods().await?;
    pods.retain(|pod| !is_ending(pod));
    if pods.len() > 1 {
        let names: Vec<&str> = pods.iter().map(|pod| json::text(pod, "/metadata/name")).collect();
        return Err(Failure::violated(format!("{} Redis are there for one address, in pods {}", names.len(), names.join(", "))));
    }
    Ok(())
}

/// Writes this many small keys to database 0, for example enough to trigger a save rule.
#[when(expr = "{int} keys are written")]
async fn keys_are_written(world: &mut World, count: u64) -> Step {
    let endpoint = world.stage.endpoint(0).await?;
    let client = world.client().await?;
    let tally = client.load(&endpoint, crate::traffic::Load::set("bulk:{}", 0..count, 64)).await?;
    if tally.acknowledged < count {
        return Err(Failure::broken(format!("only {} of {count} writes were acknowledged", tally.acknowledged)));
    }
    Ok(())
}

/// Waits this long and 5 seconds more, so that a snapshot that is due at the end is complete.
#[when(expr = "the {int} seconds of the default save rule have passed")]
async fn the_seconds_have_passed(_world: &mut World, seconds: u64) -> Step {
    // The promise is about this very time: a snapshot that comes at its end must be seen, and Redis looks ten times a second.
    crate::wait::pause(Duration::from_secs(seconds + 5)).await;
    Ok(())
}
