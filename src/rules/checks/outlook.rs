//! Says in one line what a Redis keeps and who reaches it. What the manifests leave to a run is
//! unknown.

use crate::{
    base::assumption::{Claim, Topic, hold},
    manifest::{
        Object, Source,
        applications::{Connection, FaultKind},
        roles::{Parent, Script, ServicePort, Volume},
    },
    rules::{
        Category, Facts, Rule,
        data_files::{DataFiles, Effect},
        explanation::Explanation,
        severity::Impact,
    },
    survival::Event,
    verdicts::outlook::{Kept, Outlook},
};
use serde_json::Value;
use std::collections::BTreeSet;

/// A restart, a kill and a rollout.
const EVENTS: [Event; 3] = [Event::ContainerTerminated, Event::ContainerKilled, Event::Rollout];
const MOST_CLIENTS: usize = 2;

/// What is kept at each of [`EVENTS`].
struct Keeps {
    kept: [Kept; 3],
    /// What it writes, and where: `snapshots on an emptyDir`.
    files: String,
    /// Why the first of the unknown ones is unknown.
    doubt: Option<String>,
}

impl Keeps {
    /// Takes back that data is kept at these events.
    fn doubt(&mut self, events: &[Event], why: impl Fn() -> String) {
        let doubted = self
            .kept
            .iter_mut()
            .zip(EVENTS)
            .filter(|(kept, event)| **kept != Kept::Nothing && events.contains(event));
        for (kept, _) in doubted {
            *kept = Kept::Unknown;
            self.doubt.get_or_insert_with(&why);
        }
    }

    /// Takes back what an ignored field can decide, and names those that it may rest on.
    fn hold_against_records(&mut self, object: &Object) {
        let records = object.ignored_fields();
        let needs_last_save = self.kept[1] != Kept::All;
        let mut ignored = BTreeSet::new();
        for event in EVENTS {
            let topics: &[Topic] = match (event.spec().graceful, needs_last_save) {
                (false, _) => &[Topic::Start],
                (true, false) => &[Topic::Start, Topic::Stop],
                (true, true) => &[Topic::Start, Topic::Stop, Topic::LastSave],
            };
            match hold(Claim::Pass, topics, &records) {
                Ok(named) => {
                    ignored.extend(named.into_iter().map(|record| record.subject.as_str()));
                }
                Err(record) => {
                    self.doubt(&[event], || format!("{} may change that", record.subject));
                }
            }
        }
        if !ignored.is_empty() {
            self.files =
                format!("{}, ignoring {}", self.files, enumeration(&Vec::from_iter(ignored)));
        }
    }

    /// `keeps all at a restart and a kill, nothing at a rollout (append-only file on an emptyDir)`.
    fn text(&self, names: [&str; 3]) -> String {
        let events = |wanted: Kept| {
            let named: Vec<&str> = names
                .into_iter()
                .zip(self.kept)
                .filter(|(_, kept)| *kept == wanted)
                .map(|(name, _)| name)
                .collect();
            (!named.is_empty()).then(|| enumeration(&named))
        };
        let amounts = [
            (Kept::All, "all"),
            (Kept::LastSnapshot, "its last snapshot"),
            (Kept::Nothing, "nothing"),
        ];
        let known: Vec<String> = amounts
            .into_iter()
            .filter_map(|(kept, amount)| Some(format!("{amount} at {}", events(kept)?)))
            .collect();
        let why = self.doubt.as_deref().unwrap_or_default();
        if known.is_empty() {
            return format!("what it keeps is unknown ({why})");
        }
        let unknown = events(Kept::Unknown).map(|events| format!(", unknown at {events} ({why})"));
        format!("keeps {} ({}){}", known.join(", "), self.files, unknown.unwrap_or_default())
    }
}

/// `a, b and c`.
fn enumeration(items: &[&str]) -> String {
    match items {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => items.concat(),
    }
}

/// `predicted` is what the rules have found for this Redis.
pub(super) fn of(
    facts: &Facts<'_>,
    object: &Object,
    predicted: &[(&Rule, Explanation)],
) -> Outlook {
    let keeps = keeps(facts, object, predicted).unwrap_or_else(|why| Keeps {
        kept: [Kept::Unknown; 3],
        files: String::new(),
        doubt: Some(why),
    });
    let names = match object.is_of_compose() {
        true if object.has_data_in_container() => ["a recreate", "a kill", "`down`"],
        true => ["a restart", "a kill", "`down`"],
        false => ["a container restart", "a kill", "a rollout"],
    };
    let (clients, reach) =
        reach(facts, object, predicted.iter().any(|(rule, _)| rule.category == Category::OpenPort));
    let (redis, [restart, kill, rollout]) = (object.subject(), keeps.kept);
    Outlook {
        text: format!("{redis}: {}; {reach}", keeps.text(names)),
        redis,
        restart,
        kill,
        rollout,
        clients,
    }
}

/// The error says why nothing is known.
fn keeps(
    facts: &Facts<'_>,
    object: &Object,
    predicted: &[(&Rule, Explanation)],
) -> Result<Keeps, String> {
    let (redis, server) = (facts.redis, &facts.redis.server);
    let is_fatal = |(rule, found): &&(&Rule, Explanation)| {
        found.impact == Impact::Failure
            && !rule.category.is_loss()
            && found.subject == server.id.workload.to_string()
    };
    let is_elsewhere = |host: &String| !host.contains('$') && !server.is_behind(host);
    match predicted.iter().find(is_fatal) {
        Some((rule, _)) => return Err(format!("see {}", rule.id)),
        None if server.replicas == Some(0) => return Err("it has 0 replicas".into()),
        None if object.is_of_compose() && object.obstacle().is_some() => {
            return Err("it was not tested".into());
        }
        None if redis.is_cluster() => return Err("its cluster must form again".into()),
        None if redis.replicates
            && (facts.pods() == 1 || server.configured_masters().any(is_elsewhere)) =>
        {
            return Err("it copies its master".into());
        }
        None => {}
    }
    let mut keeps =
        of_files(facts, object).ok_or("the files do not show its settings or its volume")?;
    if redis.replicates
        || facts.is_watched()
        || facts.pods() > 1 && facts.known("replicaof", "").is_none()
    {
        for kept in keeps.kept.iter_mut().filter(|kept| **kept != Kept::All) {
            *kept = Kept::Unknown;
            keeps.doubt = Some(format!("{}, and a replica may take over", keeps.files));
        }
    }
    for (rule, _) in predicted {
        keeps.doubt(rule.doubts, || format!("see {}", rule.id));
    }
    keeps.hold_against_records(object);
    for (events, why) in doubts(facts, object, keeps.kept[1] == Kept::LastSnapshot) {
        keeps.doubt(events, || why.to_owned());
    }
    Ok(keeps)
}

/// What no rule reports, and still leaves these events to a run.
fn doubts(
    facts: &Facts<'_>,
    object: &Object,
    needs_last_save: bool,
) -> impl Iterator<Item = (&'static [Event], &'static str)> + use<> {
    const ALL: &[Event] = &EVENTS;
    const STOPS: &[Event] = &[Event::ContainerTerminated, Event::Rollout];
    const NEW_POD: &[Event] = &[Event::Rollout];
    let (server, data) = (&facts.redis.server, &facts.redis.data);
    let mount = object.at(&data.mount).unwrap_or(&Value::Null);
    let has_own_names = ["dbfilename", "appendfilename", "appenddirname"]
        .iter()
        .any(|name| server.config.unknown(name).is_some());
    let scripts = facts.scripts(server);
    let has_init = !object.is_of_compose()
        && scripts.iter().any(|script| script.is_init && may_change_data(facts, script));
    // The scripts of other images call programs of those images.
    let own = scripts.last().filter(|_| server.id.image.is_official());
    let may_skip_last_save = || {
        facts.start_source() != Source::Written
            || own.and_then(Script::parent_of_redis) != Some(Parent::None)
            || ["lifecycle/preStop", "lifecycle/stopSignal"]
                .iter()
                .any(|field| facts.value(field).is_some())
            || facts.value("terminationGracePeriodSeconds").is_some_and(|seconds| *seconds == 0)
    };
    let is_shared =
        facts.pods() > 1 && matches!(data.volume, Volume::Claim { .. } | Volume::HostPath { .. });
    let all = [
        (is_shared, ALL, "several servers may write the same files"),
        (facts.value("lifecycle/postStart").is_some(), ALL, "a hook runs at its start"),
        (
            own.is_some_and(|script| may_change_data(facts, script)),
            ALL,
            "its start script may change its data",
        ),
        (needs_last_save && may_skip_last_save(), STOPS, "it may not save when it stops"),
        (may_be_on_host_path(facts), NEW_POD, "it may move to another node"),
        (facts.usage.restore.is_some(), NEW_POD, "a backup may replace its data"),
        (has_init, NEW_POD, "an init container mounts its data"),
        (
            has_own_names || !mount["subPathExpr"].is_null(),
            NEW_POD,
            "the next pod may read other files",
        ),
    ];
    all.into_iter().filter(|(holds, ..)| *holds).map(|(_, events, why)| (events, why))
}

fn may_be_on_host_path(facts: &Facts<'_>) -> bool {
    facts
        .workload(&facts.redis.server)
        .is_some_and(|workload| facts.redis.data.may_be_on_host_path(facts.set, &workload))
}

/// Whether a container sees the data, and runs anything that is not known to leave it alone.
fn may_change_data(facts: &Facts<'_>, script: &Script) -> bool {
    let Some(files) = DataFiles::all(facts, script) else { return false };
    script.start.is_empty()
        || script.start.iter().any(|command| files.effect_of(command) != Effect::None)
}

/// What its settings and its volume alone keep; `None` if one of them is unknown.
fn of_files(facts: &Facts<'_>, object: &Object) -> Option<Keeps> {
    let (data, is_compose) = (&facts.redis.data, object.is_of_compose());
    let nothing =
        |files: &str| Some(Keeps { kept: [Kept::Nothing; 3], files: files.into(), doubt: None });
    if !is_compose && facts.value("volumeMounts").is_none() {
        return nothing("no volume");
    }
    let (append_only, saves) = facts.persistence()?;
    if !append_only && !saves && !facts.has_shutdown_flag("save") {
        // A hook may save.
        facts.value("lifecycle/preStop").is_none().then_some(())?;
        return nothing("persistence is off");
    }
    let is_read_only = data.volume.is_read_only()
        || object.at(&data.mount).is_some_and(|mount| mount["readOnly"] == true);
    // The append-only file has a folder of its own, which may be on another volume.
    if facts.redis.unknown_dir.is_some()
        || is_read_only
        || append_only && data.below.iter().any(|(path, _)| path.contains("appendonly"))
    {
        return None;
    }
    let volume = match &data.volume {
        Volume::Unknown { .. } => return None,
        Volume::Container => return nothing(&format!("{} is on no volume", data.dir)),
        Volume::EmptyDir { memory: true } if is_compose => return nothing("tmpfs"),
        Volume::EmptyDir { .. } if object.has_data_in_container() => "no volume".to_owned(),
        Volume::EmptyDir { .. } if is_compose => "an anonymous volume".to_owned(),
        Volume::EmptyDir { .. } => "an emptyDir".to_owned(),
        _ if is_compose => "a volume".to_owned(),
        Volume::Claim { name, object: None } if facts.set.all.lacks_by_stand_in(name) => {
            "a claim".to_owned()
        }
        Volume::Claim { name, .. } | Volume::Template { name } if may_be_on_host_path(facts) => {
            format!("a hostPath behind claim {name}")
        }
        Volume::Claim { name, .. } | Volume::Template { name } => format!("claim {name}"),
        Volume::HostPath { .. } => "a hostPath".to_owned(),
        Volume::Other { kind } => format!("a volume of kind {kind}"),
    };
    let at_a_kill = if append_only { Kept::All } else { Kept::LastSnapshot };
    let at_a_stop = if facts.has_shutdown_flag("nosave") { at_a_kill } else { Kept::All };
    let unless = |is_lost: bool| if is_lost { Kept::Nothing } else { at_a_stop };
    Some(Keeps {
        kept: [
            unless(object.has_data_in_container()),
            at_a_kill,
            unless(!data.volume.outlives_the_pod()),
        ],
        files: format!(
            "{} on {volume}",
            if append_only { "append-only file" } else { "snapshots" }
        ),
        doubt: None,
    })
}

/// The clients that reach it, and the same in words with the ways in.
fn reach(facts: &Facts<'_>, object: &Object, is_exposed: bool) -> (Vec<String>, String) {
    let server = &facts.redis.server;
    let [mut reaching, mut possible, mut failing, mut switched_off] =
        [const { BTreeSet::new() }; 4];
    let connections = facts
        .usage
        .connections
        .iter()
        .filter(|connection| !connection.is_external && !connection.is_assumed);
    for Connection { clients, doubtful, workload, dial, fault, .. } in connections {
        // An env file that other programs have too does not show which of them connects.
        let (perhaps, clients): (Vec<&String>, Vec<_>) =
            clients.iter().partition(|client| fault.is_none() && doubtful.contains(*client));
        possible.extend(perhaps.into_iter().map(String::as_str));
        let group = match fault {
            Some(fault) if fault.kind == FaultKind::SwitchedOff => &mut switched_off,
            Some(fault) if !fault.kind.needs_event() => &mut failing,
            _ if dial.is_some() || *workload == server.id.workload => &mut reaching,
            _ => &mut possible,
        };
        group.extend(clients.into_iter().map(String::as_str));
    }
    let named = |clients: &BTreeSet<&str>| {
        let more = format!("{} more", clients.len().saturating_sub(MOST_CLIENTS));
        let shown = if clients.len() > MOST_CLIENTS + 1 { MOST_CLIENTS } else { clients.len() };
        let names = clients
            .iter()
            .copied()
            .take(shown)
            .chain((shown < clients.len()).then_some(more.as_str()));
        (!clients.is_empty()).then(|| enumeration(&names.collect::<Vec<_>>()))
    };
    let mut parts = Vec::from_iter(named(&reaching).map(|clients| format!("reached by {clients}")));
    parts.extend(
        named(&possible)
            .filter(|_| reaching.is_empty())
            .map(|clients| format!("perhaps reached by {clients}")),
    );
    parts.extend(named(&failing).map(|clients| format!("{clients} may fail to reach it")));
    parts.extend(named(&switched_off).map(|clients| format!("switched off in {clients}")));
    if parts.is_empty() {
        parts.push(match ServicePort::of_clients(&server.services) {
            _ if object.is_of_compose() => "no file gives another service its address".into(),
            Some(service) => {
                format!("no client in these files names its Service {}", service.key.name)
            }
            None if server.pod_services(facts.set).is_empty() => "no Service leads to it".into(),
            None => "no client in these files names it".into(),
        });
    }
    let of_pods = server.pod_services(facts.set);
    let services = server.services.iter().chain(of_pods.iter().map(|(_, service)| service));
    let mut services = services.filter_map(|service| facts.set.get(&service.key));
    let is_published = services
        .any(|service| matches!(service.str_at("/spec/type"), Some("LoadBalancer" | "NodePort")));
    let is_on_host = (object.is_on_host()
        || facts.value("hostNetwork") == Some(&Value::Bool(true)))
        && facts.known("bind", "") == Some("");
    parts.extend(
        (is_exposed || is_published || is_on_host || object.open_port().is_some())
            .then(|| "open to other machines".to_owned()),
    );
    let needs_certificate =
        server.tls.is_some() && server.port == 0 && server.config.is_on("tls-auth-clients", true);
    parts.extend((!facts.has_login() && !needs_certificate).then(|| "no password".to_owned()));
    (reaching.into_iter().map(str::to_owned).collect(), parts.join("; "))
}
