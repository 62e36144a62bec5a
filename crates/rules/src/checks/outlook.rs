//! Builds the outlook of a Redis: one line that says which data it keeps and which clients reach
//! it. The command `check` prints that line.
//!
//! The outlook comes from the manifests alone. Anything that only a run can show is reported as
//! unknown, with the reason. `facts` describes the manifests from the view of the one Redis.

use crate::{
    Category, CauseRule, ManifestFacts,
    data_files::{DataFileEffect, DataFiles},
    explanation::Explanation,
    severity::FindingImpact,
};
use redis_conformance_base::assumption::{
    ProposedVerdict, VerdictTopic, check_against_assumptions,
};
use redis_conformance_manifest::{
    FactSource, Object,
    applications::{AppConnection, ConnectionFaultKind},
    compose,
    roles::{ParentProcess, Script, ServicePort, Volume},
};
use redis_conformance_observation::events::Event;
use redis_conformance_verdicts::outlook::{KeptWrites, Outlook};
use serde_json::Value;
use std::collections::BTreeSet;

/// The events that an outlook covers: a restart, a kill and a rollout.
const EVENTS: [Event; 3] = [Event::ContainerTerminated, Event::ContainerKilled, Event::Rollout];
/// The events at which Redis stops gracefully.
const GRACEFUL_STOPS: &[Event] = &[Event::ContainerTerminated, Event::Rollout];
/// The events that replace the pod.
const POD_REPLACEMENTS: &[Event] = &[Event::Rollout];

/// A long list of clients is cut to this many names.
const MAX_NAMED_CLIENTS: usize = 2;

/// Returns the outlook of the Redis that runs in `workload`. `predicted` holds each problem that a
/// rule predicts for this Redis.
pub(super) fn predict_outlook(
    facts: &ManifestFacts<'_>,
    workload: &Object,
    predicted: &[(&CauseRule, Explanation)],
) -> Outlook {
    let retention = predict_retention(facts, workload, predicted);
    // Compose has no rollout, so `down` takes its place. Data in the container itself survives a
    // restart, so in that case the line names the recreate, which loses it.
    let event_names = if workload.platform().has_rollouts {
        ["a container restart", "a kill", "a rollout"]
    } else if compose::has_data_in_container(workload) {
        ["a recreate", "a kill", "`down`"]
    } else {
        ["a restart", "a kill", "`down`"]
    };

    let clients = ClientGroups::new(facts);
    let is_exposed = predicted.iter().any(|(rule, _)| rule.category == Category::OpenPort);
    let reach = describe_reach(facts, workload, &clients, is_exposed);

    let redis_name = workload.report_name();
    Outlook {
        text: format!("{redis_name}: {}; {reach}", retention.describe(event_names)),
        redis: redis_name,
        restart: retention.restart,
        kill: retention.kill,
        rollout: retention.rollout,
        clients: clients.reaching.into_iter().map(str::to_owned).collect(),
    }
}

/// How much data a Redis keeps at each of [`EVENTS`].
struct DataRetention {
    restart: KeptWrites,
    kill: KeptWrites,
    rollout: KeptWrites,
    /// Which files Redis writes, and where: `snapshots on an emptyDir`.
    storage: String,
    /// The first reason why the result of an event is unknown.
    why_unknown: Option<String>,
}

impl DataRetention {
    /// Returns the retention of a Redis that loses all its data at every event.
    fn nothing(storage: &str) -> Self {
        Self {
            restart: KeptWrites::Nothing,
            kill: KeptWrites::Nothing,
            rollout: KeptWrites::Nothing,
            storage: storage.into(),
            why_unknown: None,
        }
    }

    fn unknown(why: String) -> Self {
        Self {
            restart: KeptWrites::Unknown,
            kill: KeptWrites::Unknown,
            rollout: KeptWrites::Unknown,
            storage: String::new(),
            why_unknown: Some(why),
        }
    }

    /// Makes the result of these events unknown, except where Redis keeps nothing anyway.
    fn mark_unknown(&mut self, events: &[Event], why: &str) {
        let results = [&mut self.restart, &mut self.kill, &mut self.rollout];
        for (kept, event) in results.into_iter().zip(EVENTS) {
            if *kept != KeptWrites::Nothing && events.contains(&event) {
                *kept = KeptWrites::Unknown;
                self.why_unknown.get_or_insert_with(|| why.to_owned());
            }
        }
    }

    /// Makes each loss of older writes unknown, because a replica may have the data.
    fn mark_losses_unknown(&mut self) {
        for kept in [&mut self.restart, &mut self.kill, &mut self.rollout] {
            if !keeps_older_writes(*kept) {
                *kept = KeptWrites::Unknown;
                self.why_unknown = Some(format!("{}, and a replica may take over", self.storage));
            }
        }
    }

    /// Takes into account the fields of a Compose service that the translation to Kubernetes
    /// ignores. A result that such a field can decide becomes unknown. The ignored fields that the
    /// other results may depend on are named in `storage`.
    fn apply_ignored_compose_fields(&mut self, workload: &Object) {
        let ignored_fields =
            workload.compose().map_or_default(compose::ComposeService::ignored_fields);
        // If a kill may lose older writes, a graceful stop keeps them only by its last save.
        let needs_last_save = !keeps_older_writes(self.kill);
        let mut field_names = BTreeSet::new();
        for event in EVENTS {
            // The topics are the parts of Redis's behaviour on which the result depends.
            let topics: &[VerdictTopic] = match (event.spec().graceful, needs_last_save) {
                (false, _) => &[VerdictTopic::Start],
                (true, false) => &[VerdictTopic::Start, VerdictTopic::Stop],
                (true, true) => &[VerdictTopic::Start, VerdictTopic::Stop, VerdictTopic::LastSave],
            };

            // `Ok` has the fields that the line must only mention. `Err` has a field that can
            // decide whether Redis keeps its data.
            match check_against_assumptions(ProposedVerdict::Pass, topics, &ignored_fields) {
                Ok(relevant) => {
                    field_names.extend(relevant.into_iter().map(|field| field.subject.as_str()));
                }
                Err(field) => {
                    self.mark_unknown(&[event], &format!("{} may change that", field.subject));
                }
            }
        }

        if !field_names.is_empty() {
            let fields = join_with_and(&Vec::from_iter(field_names));
            self.storage = format!("{}, ignoring {}", self.storage, fields);
        }
    }

    /// Returns a text such as
    /// `keeps all at a restart and a kill, nothing at a rollout (append-only file on an emptyDir)`.
    /// `event_names` has the order of [`EVENTS`].
    fn describe(&self, event_names: [&str; 3]) -> String {
        let amounts = [
            (KeptWrites::All, "all"),
            (KeptWrites::AllButLast, "all but the last writes"),
            (KeptWrites::LastSnapshot, "its last snapshot"),
            (KeptWrites::Nothing, "nothing"),
        ];
        let mut known = Vec::new();
        for (kept, amount) in amounts {
            if let Some(events) = self.events_with(kept, event_names) {
                known.push(format!("{amount} at {events}"));
            }
        }

        let why = self.why_unknown.as_deref().unwrap_or_default();
        if known.is_empty() {
            return format!("what it keeps is unknown ({why})");
        }
        let unknown = match self.events_with(KeptWrites::Unknown, event_names) {
            Some(events) => format!(", unknown at {events} ({why})"),
            None => String::new(),
        };
        format!("keeps {} ({}){}", known.join(", "), self.storage, unknown)
    }

    /// Lists the events that have this result. `None` if there are none.
    fn events_with(&self, result: KeptWrites, event_names: [&str; 3]) -> Option<String> {
        let names: Vec<&str> = event_names
            .into_iter()
            .zip([self.restart, self.kill, self.rollout])
            .filter(|(_, kept)| *kept == result)
            .map(|(name, _)| name)
            .collect();
        if names.is_empty() { None } else { Some(join_with_and(&names)) }
    }
}

fn keeps_older_writes(kept: KeptWrites) -> bool {
    matches!(kept, KeptWrites::All | KeptWrites::AllButLast)
}

/// Returns `a, b and c`.
fn join_with_and(items: &[&str]) -> String {
    match items {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => items.concat(),
    }
}

fn predict_retention(
    facts: &ManifestFacts<'_>,
    workload: &Object,
    predicted: &[(&CauseRule, Explanation)],
) -> DataRetention {
    if let Some(why) = why_unpredictable(facts, workload, predicted) {
        return DataRetention::unknown(why);
    }
    let Some(mut retention) = retention_by_settings(facts, workload) else {
        return DataRetention::unknown("the files do not show its settings or its volume".into());
    };

    if may_have_replicas(facts) {
        retention.mark_losses_unknown();
    }

    // A rule lists the events at which its cause may lose data, so that only a run can tell.
    for (rule, _) in predicted {
        retention.mark_unknown(rule.doubtful_events, &format!("see {}", rule.id));
    }
    retention.apply_ignored_compose_fields(workload);
    mark_unreported_unknowns(facts, workload, &mut retention);
    retention
}

/// Returns the reason why nothing can be said about the data of this Redis, if there is one.
fn why_unpredictable(
    facts: &ManifestFacts<'_>,
    workload: &Object,
    predicted: &[(&CauseRule, Explanation)],
) -> Option<String> {
    let redis = facts.redis;
    let server = &redis.server;
    for (rule, explanation) in predicted {
        // A failure such as a Redis that would not start makes the outlook pointless. A certain
        // loss of data does not, because that is what the outlook describes.
        let is_fatal = explanation.impact == FindingImpact::Failure && !rule.category.is_loss();
        if is_fatal && explanation.subject == server.id.workload.to_string() {
            return Some(format!("see {}", rule.id));
        }
    }

    // A host with `$` is only known at run time, and may be a pod of this workload.
    let is_other_workload = |host: &String| !host.contains('$') && !server.is_reached_by(host);
    if server.replicas == Some(0) {
        Some("it has 0 replicas".into())
    } else if workload.is_of_compose() && workload.obstacle().is_some() {
        // The obstacle is the reason why no run can test this service.
        Some("it was not tested".into())
    } else if redis.is_cluster() {
        Some("its cluster must form again".into())
    } else if redis.replicates
        && (facts.pod_count() == 1 || server.configured_masters().any(is_other_workload))
    {
        // The workload has only replicas, so its data comes from a master elsewhere.
        Some("it copies its master".into())
    } else {
        None
    }
}

fn may_have_replicas(facts: &ManifestFacts<'_>) -> bool {
    if facts.redis.replicates || facts.is_watched_by_sentinels() {
        return true;
    }

    // Several pods may replicate each other if only the running container knows `replicaof`.
    facts.pod_count() > 1 && facts.known_setting_or("replicaof", "").is_none()
}

/// Makes results unknown for reasons that no rule reports. The first reason that applies is shown.
fn mark_unreported_unknowns(
    facts: &ManifestFacts<'_>,
    workload: &Object,
    retention: &mut DataRetention,
) {
    let server = &facts.redis.server;
    let data = &facts.redis.data;
    let needs_last_save = retention.kill == KeptWrites::LastSnapshot;
    let scripts = facts.scripts(server);
    // The last script is that of the Redis container. It can be judged only in the official image,
    // because in another one it calls programs that only that image has.
    let own_script = if server.id.image.is_official() { scripts.last() } else { None };

    let is_shareable = matches!(data.volume, Volume::Claim { .. } | Volume::HostPath { .. });
    if facts.pod_count() > 1 && is_shareable {
        retention.mark_unknown(&EVENTS, "several servers may write the same files");
    }
    if facts.field_value("lifecycle/postStart").is_some() {
        retention.mark_unknown(&EVENTS, "a hook runs at its start");
    }
    if own_script.is_some_and(|script| may_change_data(facts, script)) {
        retention.mark_unknown(&EVENTS, "its start script may change its data");
    }

    if needs_last_save && may_skip_last_save(facts, own_script) {
        retention.mark_unknown(GRACEFUL_STOPS, "it may not save when it stops");
    }

    if may_be_on_host_path(facts) {
        retention.mark_unknown(POD_REPLACEMENTS, "it may move to another node");
    }
    if facts.usage.restore.is_some() {
        retention.mark_unknown(POD_REPLACEMENTS, "a backup may replace its data");
    }
    if workload.platform().has_init_containers
        && scripts.iter().any(|script| script.is_init && may_change_data(facts, script))
    {
        retention.mark_unknown(POD_REPLACEMENTS, "an init container mounts its data");
    }

    let has_unknown_file_names = ["dbfilename", "appendfilename", "appenddirname"]
        .iter()
        .any(|name| server.config.unknown(name).is_some());
    // With `subPathExpr: $(POD_NAME)`, for example, a pod with a new name gets an empty folder.
    let mount = workload.at(&data.mount).unwrap_or(&Value::Null);
    if has_unknown_file_names || !mount["subPathExpr"].is_null() {
        retention.mark_unknown(
            POD_REPLACEMENTS,
            &facts.words().fill("the next {pod} may read other files"),
        );
    }
}

/// Whether Redis may stop without saving, although the stop is graceful.
fn may_skip_last_save(facts: &ManifestFacts<'_>, own_script: Option<&Script>) -> bool {
    let are_settings_certain = facts.settings_source() == FactSource::Written;
    if !are_settings_certain {
        return true;
    }

    // Redis gets SIGTERM if no shell stands between it and the container's signals.
    let gets_sigterm = own_script.and_then(Script::parent_of_redis) == Some(ParentProcess::None);
    let has_custom_stop = ["lifecycle/preStop", "lifecycle/stopSignal"]
        .iter()
        .any(|field| facts.field_value(field).is_some());
    let has_no_grace_period =
        facts.field_value("terminationGracePeriodSeconds").is_some_and(|seconds| *seconds == 0);
    !gets_sigterm || has_custom_stop || has_no_grace_period
}

fn may_be_on_host_path(facts: &ManifestFacts<'_>) -> bool {
    facts
        .workload(&facts.redis.server)
        .is_some_and(|workload| facts.redis.data.may_be_on_host_path(facts.objects, &workload))
}

/// Whether the container of the script mounts the data files of Redis, and runs anything that is
/// not known to leave them alone.
fn may_change_data(facts: &ManifestFacts<'_>, script: &Script) -> bool {
    let Some(files) = DataFiles::locate_all(facts, script) else { return false };
    // Without a command the container runs its image's entry point, which may do anything.
    script.start.is_empty()
        || script.start.iter().any(|command| files.effect_of(command) != DataFileEffect::None)
}

/// Returns how much Redis keeps, judging only by its settings and its volume. `None` if one of
/// them is unknown.
fn retention_by_settings(facts: &ManifestFacts<'_>, workload: &Object) -> Option<DataRetention> {
    if !workload.platform().keeps_image_volumes && facts.field_value("volumeMounts").is_none() {
        return Some(DataRetention::nothing("no volume"));
    }

    let (append_only, saves_snapshots) = facts.persistence()?;
    if !append_only && !saves_snapshots && !facts.has_shutdown_flag("save") {
        // A `preStop` hook may still save the data, for example with `redis-cli save`.
        if facts.field_value("lifecycle/preStop").is_some() {
            return None;
        }
        return Some(DataRetention::nothing("persistence is off"));
    }

    let data = &facts.redis.data;
    let is_read_only = data.volume.is_read_only()
        || workload.at(&data.mount).is_some_and(|mount| mount["readOnly"] == true);
    // The append-only file has a folder of its own, which may be on another volume. `below` lists
    // the mounts inside the data directory.
    let has_separate_volume =
        append_only && data.below.iter().any(|(path, _)| path.contains("appendonly"));
    if facts.redis.unknown_dir.is_some() || is_read_only || has_separate_volume {
        return None;
    }

    retention_on_volume(facts, workload, append_only)
}

/// Returns how much a Redis that writes data files keeps. `None` if its volume is unknown.
fn retention_on_volume(
    facts: &ManifestFacts<'_>,
    workload: &Object,
    append_only: bool,
) -> Option<DataRetention> {
    let data = &facts.redis.data;
    let platform = workload.platform();
    let volume_text = match &data.volume {
        Volume::Unknown { .. } => return None,
        Volume::Container => {
            return Some(DataRetention::nothing(&format!("{} is on no volume", data.dir)));
        }
        Volume::EmptyDir { memory: true } if workload.is_of_compose() => {
            return Some(DataRetention::nothing("tmpfs"));
        }
        Volume::EmptyDir { .. } if compose::has_data_in_container(workload) => {
            "no volume".to_owned()
        }
        Volume::EmptyDir { .. } => platform.words.temporary_volume.to_owned(),
        _ if !platform.has_claims => "a volume".to_owned(),
        // Rendering makes up a value that the files lack, and the claim's name may come from such
        // a value. The line does not show that name.
        Volume::Claim { name, object: None }
            if facts.objects.manifests.may_lack_due_to_stand_in(name) =>
        {
            "a claim".to_owned()
        }
        Volume::Claim { name, .. } | Volume::Template { name } if may_be_on_host_path(facts) => {
            format!("a hostPath behind claim {name}")
        }
        Volume::Claim { name, .. } | Volume::Template { name } => format!("claim {name}"),
        Volume::HostPath { .. } => "a hostPath".to_owned(),
        Volume::Other { kind } => format!("a volume of kind {kind}"),
    };

    let files = if append_only { "append-only file" } else { "snapshots" };
    let at_kill = if append_only { append_only_at_kill(facts) } else { KeptWrites::LastSnapshot };
    let at_graceful_stop = if !append_only && facts.has_shutdown_flag("nosave") {
        KeptWrites::LastSnapshot
    } else {
        KeptWrites::All
    };
    Some(DataRetention {
        restart: if compose::has_data_in_container(workload) {
            KeptWrites::Nothing
        } else {
            at_graceful_stop
        },
        kill: at_kill,
        rollout: if data.volume.outlives_the_pod() {
            at_graceful_stop
        } else {
            KeptWrites::Nothing
        },
        storage: format!("{files} on {volume_text}"),
        why_unknown: None,
    })
}

/// Returns what an append-only file keeps at a kill. Only with `appendfsync always` is each write
/// in the file before its reply, and a replica that Sentinels promote may lack it even then.
fn append_only_at_kill(facts: &ManifestFacts<'_>) -> KeptWrites {
    let syncs_each_write = facts
        .known_setting_or("appendfsync", "everysec")
        .is_some_and(|policy| policy.eq_ignore_ascii_case("always"));
    if syncs_each_write && !facts.is_watched_by_sentinels() {
        KeptWrites::All
    } else {
        KeptWrites::AllButLast
    }
}

/// The names of the clients of a Redis, grouped by whether they reach it.
#[derive(Default)]
struct ClientGroups<'a> {
    reaching: BTreeSet<&'a str>,
    /// The manifests do not show whether these clients reach the Redis.
    possible: BTreeSet<&'a str>,
    failing: BTreeSet<&'a str>,
    /// A setting of these clients keeps them from connecting.
    switched_off: BTreeSet<&'a str>,
}

impl<'a> ClientGroups<'a> {
    fn new(facts: &ManifestFacts<'a>) -> Self {
        let mut groups = Self::default();
        for connection in &facts.usage.connections {
            // The workload of an assumed connection may not use Redis at all.
            if connection.is_external || connection.is_assumed {
                continue;
            }
            let AppConnection { clients, doubtful, workload, dial, fault, .. } = connection;
            // `dial` is set if the manifests show enough for a test to make the same connection.
            let is_testable = dial.is_some();
            let is_in_same_workload = *workload == facts.redis.server.id.workload;
            for client in clients {
                let group = match fault {
                    // A doubtful client has the address only from an env file that it shares with
                    // other programs, which does not show which of them connects.
                    None if doubtful.contains(client) => &mut groups.possible,
                    Some(fault) if fault.kind == ConnectionFaultKind::SwitchedOff => {
                        &mut groups.switched_off
                    }
                    // A fault that strikes only at a restart or a failover is no failure for now.
                    Some(fault) if !fault.kind.needs_restart_or_failover() => &mut groups.failing,
                    _ if is_testable || is_in_same_workload => &mut groups.reaching,
                    _ => &mut groups.possible,
                };
                group.insert(client.as_str());
            }
        }
        groups
    }

    /// Returns one part of the line for each group that is worth showing.
    fn describe(&self) -> Vec<String> {
        let mut parts = Vec::new();
        if let Some(clients) = list_clients(&self.reaching) {
            parts.push(format!("reached by {clients}"));
        } else if let Some(clients) = list_clients(&self.possible) {
            parts.push(format!("perhaps reached by {clients}"));
        }
        if let Some(clients) = list_clients(&self.failing) {
            parts.push(format!("{clients} may fail to reach it"));
        }
        if let Some(clients) = list_clients(&self.switched_off) {
            parts.push(format!("switched off in {clients}"));
        }
        parts
    }
}

/// Returns `a, b and 2 more`, or `None` if there are no clients.
fn list_clients(clients: &BTreeSet<&str>) -> Option<String> {
    if clients.is_empty() {
        return None;
    }

    let names: Vec<&str> = clients.iter().copied().collect();
    // One further name is shown too, because it is as short as "1 more".
    if names.len() <= MAX_NAMED_CLIENTS + 1 {
        return Some(join_with_and(&names));
    }
    let more = format!("{} more", names.len() - MAX_NAMED_CLIENTS);
    let mut shown = names[..MAX_NAMED_CLIENTS].to_vec();
    shown.push(more.as_str());
    Some(join_with_and(&shown))
}

/// Describes which clients reach the Redis, and how open it is to others. `is_exposed` says that a
/// rule predicts an open port.
fn describe_reach(
    facts: &ManifestFacts<'_>,
    workload: &Object,
    clients: &ClientGroups<'_>,
    is_exposed: bool,
) -> String {
    let mut parts = clients.describe();
    if parts.is_empty() {
        parts.push(why_no_client(facts, workload));
    }

    if is_exposed || is_open_to_other_machines(facts, workload) {
        parts.push("open to other machines".to_owned());
    }

    if facts.allows_anonymous_access() {
        parts.push("no password".to_owned());
    }
    parts.join("; ")
}

fn why_no_client(facts: &ManifestFacts<'_>, workload: &Object) -> String {
    if !workload.platform().has_services {
        return "no file gives another service its address".into();
    }

    let server = &facts.redis.server;
    match ServicePort::of_clients(&server.services) {
        Some(service) => format!("no client in these files names its Service {}", service.key.name),
        None if server.pod_services(facts.objects).is_empty() => "no Service leads to it".into(),
        None => "no client in these files names it".into(),
    }
}

fn is_open_to_other_machines(facts: &ManifestFacts<'_>, workload: &Object) -> bool {
    let server = &facts.redis.server;
    let pod_services = server.pod_services(facts.objects);
    let is_published = server
        .services
        .iter()
        .chain(pod_services.iter().map(|(_, service)| service))
        .filter_map(|service| facts.objects.get(&service.key))
        .any(|service| matches!(service.str_at("/spec/type"), Some("LoadBalancer" | "NodePort")));

    let network = workload.compose().map(|service| &service.network);
    let uses_host_network = network.is_some_and(|it| it.on_host.is_some())
        || facts.field_value("hostNetwork") == Some(&Value::Bool(true));
    // Without a `bind` setting, Redis listens on every address.
    let listens_on_host = uses_host_network && facts.known_setting_or("bind", "") == Some("");

    is_published || listens_on_host || network.is_some_and(|it| it.published_redis_port.is_some())
}
