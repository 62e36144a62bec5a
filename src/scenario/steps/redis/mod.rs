//! Steps about Redis itself: that it runs, what it answers, under which user.

pub(crate) mod memory;
pub(super) mod sentinels;
pub(super) mod settings;

use crate::{
    base::{
        products,
        wait::{Look, Until},
    },
    manifest::{Object, json, roles::Data},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World, caveat,
        stage::{
            live::{restarts, volume_at},
            names,
        },
    },
    survival::{replies, traffic::Endpoint, wordings::Logged},
    targets::Target,
    verdicts::REFUTED,
};
use cucumber::{given, then, when};
use serde_json::Value;
use std::time::Duration;

impl World {
    /// One setting of the first master. Other masters count as not asked.
    pub(crate) async fn setting(&mut self, name: &str) -> Step<String> {
        let master = self.first_master().await?;
        self.setting_of(&master, name).await?.ok_or_else(|| no_setting(name))
    }
}

/// Waits until a number in the master's `INFO` fits.
pub(crate) async fn await_info(
    world: &mut World,
    limit: Duration,
    what: &str,
    name: &str,
    fits: impl Fn(u64) -> bool,
) -> Step {
    let (endpoint, client) = (world.endpoint(0).await?, world.client().await?);
    let poll = || async {
        let reply = client.command(&endpoint, &["INFO"]).await?;
        let info = reply
            .text()
            .ok_or_else(|| Failure::broken(format!("INFO is answered with {reply}")))?;
        let number = replies::field(&info, name).and_then(|number| number.parse().ok());
        let number = number.ok_or_else(|| match replies::field(&info, "aof_enabled") {
            Some("0") if name.starts_with("aof_") => Failure::absent("the append-only file is off"),
            _ => Failure::broken(format!("INFO has no {name}")),
        })?;
        Ok(if fits(number) { Look::Ready(()) } else { Look::NotYet(format!("{name} is {number}")) })
    };
    Until::within(limit).met(what, poll).await
}

/// Fails with every master whose setting does not fit.
async fn each_master_has(world: &mut World, name: &str, fits: impl Fn(&str) -> bool) -> Step {
    let (masters, mut seen, mut places) = (world.every_master().await?, Vec::new(), Vec::new());
    for master in &masters {
        let value = world.setting_of(master, name).await?.ok_or_else(|| no_setting(name))?;
        if !fits(&value) {
            seen.push(format!("{value:?}{}", master.among(&masters)));
            places.push(master.place_of_setting(name));
        }
    }
    if seen.is_empty() {
        return Ok(());
    }
    Err(Failure::violated(format!("{name} is {}", seen.join(", ")))
        .pointing_to(places.first().cloned())
        .standing_at(places))
}

fn no_setting(name: &str) -> Failure {
    Failure::violated(format!("Redis knows no setting {name}"))
}

declare!(redis_runs: StartsRedis, TakesManifestsAsWritten);
/// Applies the manifests, waits until Redis is ready, and logs in. Works for a single Redis,
/// replicas, Sentinels, a Cluster and Compose.
#[given("Redis runs")]
pub(super) async fn redis_runs(world: &mut World) -> Step {
    let set = world.stage.take_set(".").await?;
    world.stage.apply(&set.objects).await?;
    world.redis_becomes_ready(None).await
}

declare!(this_redis_runs: StartsRedis, TakesManifestsAsWritten, Names(1, "Redis"));
/// The same for manifests with several Redis. Later steps speak of this workload or Compose
/// service.
#[given(expr = "Redis {string} runs")]
async fn this_redis_runs(world: &mut World, name: String) -> Step {
    let (set, roles) = (world.stage.take_set(".").await?, world.stage.roles()?);
    let chosen = names::redis(&set, &roles, &name)?.key();
    world.stage.case.redis =
        roles.redis.iter().position(|redis| redis.server.id.workload == chosen);
    world.stage.apply(&set.objects).await?;
    world.redis_becomes_ready(None).await
}

declare!(the_manifests_are_applied: AppliesManifests, TakesManifestsAsWritten);
/// Applies the manifests without waiting for Redis. Use it where Redis may start late or not at
/// all.
#[when("the manifests are applied")]
async fn the_manifests_are_applied(world: &mut World) -> Step {
    let set = world.stage.take_set(".").await?;
    world.stage.apply(&set.objects).await
}

/// The manifests must have a Service for Redis, and a client must get an answer through it within
/// 10 seconds.
#[then("clients reach Redis through a Service")]
async fn clients_reach_redis_through_a_service(world: &mut World) -> Step {
    let run = world.run().await?;
    let Some(service) = run.service().await? else {
        let (port, workload) =
            (run.deployment.endpoint(&run.master())?.port, &run.plan.redis.server.id.workload);
        let seen = format!(
            "no Service leads to port {port} of {workload}: its selector or its target port leads \
             elsewhere"
        );
        let service = crate::manifest::ObjectKey { kind: "Service".into(), ..workload.clone() };
        return Err(Failure::violated(seen)
            .titled(&format!("no Service leads to port {port} of {workload}"))
            .standing_at(
                world.stage.place_around(|_| vec![service.clone()], "/spec/ports/0/targetPort"),
            )
            .fixed_by(format!(
                "Give Redis a Service whose `selector` matches its pods and whose `targetPort` is \
                 {port}."
            )));
    };
    world.service_answers(&run, Duration::from_secs(10)).await?;
    world.stage.note(format!("clients reach Redis at {}:{}", service.host, service.port));
    Ok(())
}

declare!(the_directory_lies_on_the_claim: Names(1, "claim"));
/// Reads the setting `dir` from the running Redis. The pod must mount this PersistentVolumeClaim
/// there.
#[then(expr = "the data directory of the running Redis is on the claim {string}")]
async fn the_directory_lies_on_the_claim(world: &mut World, claim: String) -> Step {
    let directory = world.setting("dir").await?;
    on_claim(world, &directory, &claim).await
}

/// Whether a path of the running Redis container lies on the claim, by the live pod's own mounts.
async fn on_claim(world: &mut World, directory: &str, claim: &str) -> Step {
    let (pod, redis) = (world.stage.redis_pod().await?, world.stage.redis()?);
    let set = world.stage.set()?;
    // A volume of Compose has another name as a claim.
    let name = set
        .of_kind("PersistentVolumeClaim")
        .find(|object| object.is_called(claim))
        .map_or(claim, Object::name);
    let of_template = format!("{claim}-{}", json::text(&pod, "/metadata/name"));
    let seen = match volume_at(&pod, &redis.container, directory) {
        Some(volume) if volume["persistentVolumeClaim"]["claimName"] == of_template => {
            return Ok(());
        }
        Some(volume) if volume["persistentVolumeClaim"]["claimName"] == name => return Ok(()),
        Some(volume) => {
            format!("Redis saves in {directory}, on the volume {}", json::text(volume, "/name"))
        }
        None => format!("Redis saves in {directory}, where no volume is mounted"),
    };
    let failure = Failure::violated(seen)
        .titled(&format!("the directory in which Redis saves is not on the claim {claim}"));
    let is_unmounted =
        redis.role.data.mount.is_empty() && redis.role.server.config.setting("dir").is_some();
    let failure = failure.pointing_to(if is_unmounted {
        world.stage.place_of_setting(&["dir"])
    } else {
        world.stage.place_of_data()
    });
    if redis.role.data.volume.outlives_the_pod() {
        return Err(failure);
    }
    Err(failure.unsafely_fixed_by(format!(
        "Use one path for `dir` and for the mount of the claim {claim}."
    )))
}

declare!(the_append_only_files_lie_on_the_claim: Names(1, "claim"));
/// Checks where the running Redis writes its append-only files, and that they are not empty.
#[then(expr = "the append-only files are on the claim {string} and are not empty")]
async fn the_append_only_files_lie_on_the_claim(world: &mut World, claim: String) -> Step {
    let directory = world.setting("dir").await?;
    let folder = world.setting("appenddirname").await?;
    let files = format!("{directory}/{folder}");
    on_claim(world, &files, &claim).await?;
    let container = world.stage.redis_container().await?;
    let listed =
        world.stage.ask(&container, &["sh", "-c", &format!("cat {files}/*.aof | wc -c")]).await?;
    let bytes: u64 =
        listed.trim().parse().map_err(|_| Failure::broken(format!("wc answers {listed:?}")))?;
    if bytes == 0 {
        let failure = Failure::violated(format!(
            "the files in {files} are empty although clients have written"
        ))
        .titled("the append-only files are empty although clients have written");
        return Err(failure
            .pointing_to(world.stage.place_of_setting(&["appendonly"]))
            .needing_setting("appendonly", "yes"));
    }
    world.stage.note(format!("{files} holds {bytes} bytes"));
    Ok(())
}

/// What the data directory of one master holds.
struct Listing {
    path: String,
    /// The path, and the master if there are several.
    label: String,
    names: Vec<String>,
}

async fn data_directories(world: &mut World) -> Step<Vec<Listing>> {
    let (masters, mut listings) = (world.every_master().await?, Vec::new());
    for master in &masters {
        let path = world.setting_of(master, "dir").await?.ok_or_else(|| no_setting("dir"))?;
        let names = world
            .stage
            .ask(&master.container, &["ls", "-A", &path])
            .await?
            .lines()
            .map(ToOwned::to_owned)
            .collect();
        listings.push(Listing { label: format!("{path}{}", master.among(&masters)), path, names });
    }
    Ok(listings)
}

/// States that a master may still write a snapshot, under this name or any, unless it is known to
/// have no save rule.
async fn a_snapshot_may_follow(world: &mut World, name: Option<&str>) -> Step {
    for master in world.every_master().await? {
        let never_saves =
            matches!(world.setting_of(&master, "save").await, Ok(Some(rules)) if rules.is_empty());
        let file = world
            .setting_of(&master, "dbfilename")
            .await
            .unwrap_or_default()
            .unwrap_or_else(|| "dump.rdb".into());
        if !never_saves && name.is_none_or(|name| name == file) {
            world.not_asked(
                "a later snapshot".into(),
                "may still be written: the setting `save` is not \"\"",
            );
        }
    }
    Ok(())
}

/// A file or folder with this name must exist where the running Redis stores its data, such as
/// `dump.rdb`.
#[then(expr = "the data directory holds {string}")]
async fn the_data_directory_holds(world: &mut World, name: String) -> Step {
    let listings = data_directories(world).await?;
    let Some(Listing { label, names, .. }) =
        listings.iter().find(|listing| !listing.names.contains(&name))
    else {
        return Ok(());
    };
    Err(Failure::violated(format!("{label} holds {names:?} and no {name}"))
        .titled("the data directory lacks an expected file")
        .titled(&format!("the data directory has no {name}"))
        .pointing_to(world.stage.place_of_setting(&["appendonly"])))
}

/// No file or folder with this name may exist where the running Redis stores its data.
#[then(expr = "the data directory does not hold {string}")]
async fn the_data_directory_does_not_hold(world: &mut World, name: String) -> Step {
    let listings = data_directories(world).await?;
    let similar = listings
        .iter()
        .flat_map(|listing| &listing.names)
        .find(|other| **other != name && is_same_kind_of_file(&name, other));
    // A built-in document is about the name itself, which changed with Redis 7.
    if let Some(other) = similar.filter(|_| !world.stage.case.is_built_in()) {
        caveat::add(
            world,
            format!("although it holds {other}"),
            format!("the data directory has such a file under the name {other}"),
        );
    }

    match listings.iter().find(|listing| listing.names.contains(&name)) {
        Some(Listing { label, names, .. }) => {
            Err(Failure::violated(format!("{label} holds {}", names.join(", ")))
                .titled(&format!("the data directory holds {}", names.join(", "))))
        }
        None => a_snapshot_may_follow(world, Some(&name)).await,
    }
}

/// Whether both are names of an append-only file, or both of a snapshot.
fn is_same_kind_of_file(name: &str, other: &str) -> bool {
    let is_log = |name: &str| name.starts_with("appendonly") || name.contains("aof");
    let are_snapshots = name.ends_with(".rdb") && other.ends_with(".rdb");
    are_snapshots || is_log(name) && is_log(other)
}

/// Redis must not have written any file there. Files from ConfigMaps and Secrets are ignored.
/// Unsafe fix with snapshots: Set `save ""`.
/// Unsafe fix with `appendonly yes`: Set `appendonly no`.
#[then("the data directory is empty")]
async fn the_data_directory_is_empty(world: &mut World) -> Step {
    let redis = world.stage.redis()?;
    for Listing { path, label, mut names } in data_directories(world).await? {
        names.retain(|name| {
            !is_shown(&redis.role.data, &format!("{}/{name}", path.trim_end_matches('/')))
        });
        if !names.is_empty() {
            // The names show which setting wrote them.
            let setting = if names.iter().any(|name| name.starts_with("appendonly")) {
                "appendonly"
            } else {
                "save"
            };
            return Err(Failure::violated(format!("{label} holds {}", names.join(", ")))
                .titled(&format!("the data directory holds {}", names.join(", ")))
                .pointing_to(world.stage.place_of_setting(&[setting])));
        }
    }
    a_snapshot_may_follow(world, None).await
}

/// Whether a path below the data directory is a file that a ConfigMap or Secret brings, or leads to
/// one: nothing that Redis wrote.
fn is_shown(data: &Data, path: &str) -> bool {
    data.below.iter().any(|(mount, volume)| {
        volume.is_read_only() && std::path::Path::new(mount).starts_with(path)
    })
}

/// Checks the settings and the log of the previous container: Redis must have shut down without
/// writing a snapshot. Unsafe fix with snapshots: Set `save ""`. Unsafe fix with
/// `shutdown-on-sigterm`: Remove `shutdown-on-sigterm`.
#[then("the log shows that Redis saved nothing at shutdown")]
async fn the_log_tells_that_it_saved_nothing(world: &mut World) -> Step {
    // The directory is gone with the container, so only the log can show a snapshot.
    world.redis_becomes_ready(None).await?;
    let save = world.setting("save").await?;
    if !save.is_empty() {
        return Err(Failure::violated(format!(
            "save is {save:?}: at its end such a Redis saves what has changed"
        ))
        .titled("`save` is on, so Redis saves a snapshot when it stops"));
    }
    // From version 7 on, this setting forces a snapshot at shutdown.
    let master = world.first_master().await?;
    let at_the_end = world.setting_of(&master, "shutdown-on-sigterm").await?.unwrap_or_default();
    if at_the_end.split_whitespace().any(|word| word == "save") {
        let failure = Failure::violated(format!(
            "shutdown-on-sigterm is {at_the_end:?}: such a Redis saves at its end whatever save \
             says"
        ))
        .titled("`shutdown-on-sigterm` makes Redis save a snapshot when it stops");
        return Err(failure.pointing_to(world.stage.place_of_setting(&["shutdown-on-sigterm"])));
    }
    if world.run().await?.update_fault(|fault| fault.outlived_grace) {
        world.stage.note(
            "SIGTERM never reached it and it was killed, so that it saved nothing at its end",
        );
        return Ok(());
    }
    let (level, file) = (world.setting("loglevel").await?, world.setting("logfile").await?);
    if !matches!(level.as_str(), "notice" | "verbose" | "debug") || !file.is_empty() {
        let by =
            if file.is_empty() { format!("loglevel {level}") } else { format!("logfile {file}") };
        world.not_asked(
            "the log".into(),
            &format!(
                "has no shutdown message ({by}), so only the settings show that Redis saves \
                 nothing"
            ),
        );
        return Ok(());
    }
    let container = world.stage.redis_container().await?;
    let pod = world.stage.redis_pod().await?;
    let run = world.run().await?;
    let is_new_pod = run
        .observation
        .borrow()
        .before
        .view
        .members
        .iter()
        .all(|member| member.uid != json::text(&pod, "/metadata/uid"));
    if is_new_pod && restarts(&pod, &container.container) == 0 {
        return Err(Failure::skipped(
            "the log of the shutdown is gone with the old pod; to keep the pod, write: When Redis \
             is terminated",
        ));
    }
    let poll = async |target: &dyn Target| {
        Ok(target
            .logs(&container, true)
            .await
            .map_or_else(|error| Look::NotYet(error.to_string()), Look::Ready))
    };
    let log = world
        .stage
        .watch(Duration::from_secs(30), "the log of the ended Redis".into(), poll)
        .await?;
    let log = String::from_utf8_lossy(&log);
    let line = shutdown_line(&log)
        .map_err(|failure| failure.pointing_to(world.stage.place_of_setting(&["save"])))?;
    world.stage.note(format!("its log ends with: {line}"));
    Ok(())
}

/// The shutdown message of a Redis that saved nothing. A log without one proves nothing.
fn shutdown_line(log: &str) -> Step<&str> {
    let asked =
        log.lines().rfind(|line| Logged::Sigterm.is_in(line) || Logged::ShutdownBegins.is_in(line));
    let Some(asked) = asked else {
        let last = log.lines().last().unwrap_or("it is empty");
        return Err(Failure::broken(format!(
            "the log of the ended Redis does not speak of its end: {last}"
        )));
    };
    match log.lines().find(|line| Logged::FinalSave.is_in(line) || Logged::Saved.is_in(line)) {
        Some(line) => Err(Failure::violated(format!("at its end Redis saved: {line}"))
            .titled("Redis saved a snapshot when it stopped")),
        None => Ok(asked),
    }
}

/// Reads the user id of each running Redis process, such as 999.
/// Fix: Set `runAsUser: {1}`. Existing data files must be writable for that user.
#[then(expr = "the process of Redis runs as user {int}")]
async fn the_process_runs_as(world: &mut World, user: u64) -> Step {
    for (name, status) in process_statuses(world).await? {
        let users: Vec<&str> = field(&status, "Uid:").split_whitespace().collect();
        if users.is_empty() || users.iter().any(|found| *found != user.to_string()) {
            return Err(Failure::violated(format!(
                "{name} runs with the user ids {} (real, effective, saved, file system)",
                users.join(", ")
            ))
            .titled(&format!(
                "Redis runs as user {}, expected {user}",
                users.first().copied().unwrap_or_default()
            ))
            .pointing_to(world.stage.place_of_field("/securityContext/runAsUser")));
        }
    }
    Ok(())
}

/// Each running Redis process must have the flag `NoNewPrivs`, which
/// `allowPrivilegeEscalation: false` sets. Fix: Set `allowPrivilegeEscalation: false`.
#[then("it cannot gain privileges")]
async fn it_cannot_gain_privileges(world: &mut World) -> Step {
    for (name, status) in process_statuses(world).await? {
        let found = field(&status, "NoNewPrivs:");
        if found != "1" {
            return Err(Failure::violated(format!("NoNewPrivs is {found} in {name}"))
                .titled(&format!("Redis can gain privileges in {name}"))
                .pointing_to(
                    world.stage.place_of_field("/securityContext/allowPrivilegeEscalation"),
                ));
        }
    }
    Ok(())
}

/// The pod of each Redis, and the status of its process: the first one in its container, or one
/// that a script has started.
async fn process_statuses(world: &mut World) -> Step<Vec<(String, String)>> {
    let mut statuses = Vec::new();
    for (name, container) in
        world.every_redis().await?.into_iter().map(|redis| (redis.name, redis.container))
    {
        // A process may exit before its status is read.
        let all = world
            .stage
            .ask(&container, &["sh", "-c", "cat /proc/[0-9]*/status 2>/dev/null || true"])
            .await?;
        statuses.push((
            name,
            only_redis(&all).map_err(|why| Failure::broken(format!("{why} in {container}")))?,
        ));
    }
    Ok(statuses)
}

/// The one status of a Redis server among those of all processes.
fn only_redis(all: &str) -> Result<String, String> {
    let statuses = || {
        all.split("Name:\t")
            .skip(1)
            .map(|status| (status.lines().next().unwrap_or_default(), status))
    };
    // While it saves, Redis has a child with the same name. The first one is the server.
    let server = statuses().find(|(name, _)| products::is_redis_with(name, "-server"));
    let names = || statuses().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
    server
        .map(|(_, status)| status.to_owned())
        .ok_or_else(|| format!("no process is a Redis server, there are {}", names()))
}

fn field<'text>(status: &'text str, name: &str) -> &'text str {
    status.lines().find_map(|line| line.strip_prefix(name)).map_or("", str::trim)
}

/// Connects from another pod to this host name and port, such as a Service with or without its
/// namespace.
#[then(expr = "PING from a client pod to {string} port {int} is answered with PONG")]
async fn ping_is_answered(world: &mut World, host: String, port: u16) -> Step {
    let endpoint = world.endpoint(0).await?.at(host, port);
    ping(world, &endpoint).await
}

/// Connects from another pod to the address that an earlier step read from a Secret.
#[then("PING from a client pod to that address is answered with PONG")]
async fn ping_to_that_address_is_answered(world: &mut World) -> Step {
    let address = world
        .data
        .address
        .clone()
        .ok_or_else(|| Failure::broken("no earlier step named an address"))?;
    let endpoint: Endpoint = address.parse().map_err(|error| {
        Failure::violated(format!("the address is none: {error}"))
            .titled("the address of Redis is not valid")
    })?;
    ping(world, &endpoint).await
}

async fn ping(world: &mut World, endpoint: &Endpoint) -> Step {
    let client = world.client().await?;
    let reply = client.command(endpoint, &["PING"]).await?;
    let place = world.stage.place_around(
        |redis| redis.role.server.services.iter().map(|port| port.key.clone()).collect(),
        "/metadata/name",
    );
    let failure = Failure::violated(format!(
        "PING to {}:{} is answered with {reply}",
        endpoint.host, endpoint.port
    ))
    .titled(&format!("PING to {}:{} gets no PONG", endpoint.host, endpoint.port));
    if reply.is_pong() {
        return Ok(());
    }
    let failure = failure.pointing_to(place);
    let host = &endpoint.host;
    let is_unknown = !host.contains(['.', ':'])
        && world.stage.written()?.of_kind("Service").all(|service| !service.is_called(host));
    if !is_unknown {
        return Err(failure);
    }
    Err(failure
        .titled(&format!("PING gets no PONG: no Service is named {host}"))
        .fixed_by(format!("Give Redis a Service named {host}.")))
}

/// Redis must fail with `Permission denied`. If the manifests set `fsGroup` or run it as root, it
/// must start instead.
#[then("Redis does not start for lack of permission, unless it runs as root or has an fsGroup")]
async fn redis_may_not_write(world: &mut World) -> Step {
    if may_write_to_a_volume_of_roots(world)? {
        world.redis_becomes_ready(None).await?;
        world.stage.note(
            "the document's change alone is enough here: root or a group of the pod may write to \
             a fresh volume",
        );
        return Ok(());
    }
    // A Redis with a log file of its own shows no reason.
    let has_log_file = world
        .stage
        .redis()?
        .role
        .server
        .config
        .value("logfile")
        .is_some_and(|file| !file.is_empty());
    settings::redis_ends_with(world, if has_log_file { "" } else { "Permission denied" }).await?;
    world.stage.note(format!(
        "{REFUTED}persistence takes more than one change; without fsGroup Redis cannot write to a \
         new volume"
    ));
    Ok(())
}

/// Ends a scenario that shows a claim of the document to be wrong. The report lists this text in a
/// section of its own.
#[then(expr = "this refutes the document: {string}")]
async fn this_refutes_the_document(world: &mut World, finding: String) -> Step {
    world.stage.note(format!("{REFUTED}{finding}"));
    Ok(())
}

/// Whether a volume whose directory belongs to root can be written: by root itself, or by the pod's
/// group for volumes.
fn may_write_to_a_volume_of_roots(world: &World) -> Step<bool> {
    let (object, redis) = (world.stage.redis_object()?, world.stage.redis()?);
    let pod = format!("{}/spec/securityContext", redis.template);
    let of_pod =
        |field: &str| object.json.pointer(&format!("{pod}/{field}")).and_then(Value::as_u64);
    let own = object
        .json
        .pointer(&format!("{}/securityContext/runAsUser", redis.container_pointer()))
        .and_then(Value::as_u64);
    let user = own.or_else(|| of_pod("runAsUser"));
    Ok(of_pod("fsGroup").is_some() || user.is_none_or(|user| user == 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::Outcome;

    const SHELL: &str = "Name:\tsh\nUid:\t0\t0\t0\t0\n";
    const SERVER: &str = "Name:\tredis-server\nUid:\t999\t999\t999\t999\nNoNewPrivs:\t1\n";

    #[test]
    fn redis_is_found_beside_the_shell_that_started_it() {
        let found = only_redis(&format!("{SHELL}{SERVER}")).expect("there is one");
        assert_eq!(
            (field(&found, "Uid:"), field(&found, "NoNewPrivs:")),
            ("999\t999\t999\t999", "1")
        );
        let without = only_redis(SHELL).expect_err("there is none");
        assert!(without.contains("sh"), "{without}");
    }

    #[rstest::rstest]
    #[case::nothing(
        "1:M * Received SIGTERM scheduling shutdown...\n1:M # Redis is now ready to exit, bye \
         bye...\n",
        Some(true)
    )]
    #[case::saved(
        "1:M * Received SIGTERM scheduling shutdown...\n1:M * Saving the final RDB snapshot \
         before exiting.\n",
        Some(false)
    )]
    #[case::killed("1:M * Ready to accept connections\n", None)]
    #[case::silent("", None)]
    fn a_log_that_does_not_speak_of_the_end_proves_nothing(
        #[case] log: &str,
        #[case] saved_nothing: Option<bool>,
    ) {
        let found = match shutdown_line(log).map_err(|failure| failure.at(String::new())) {
            Ok(_) => Some(true),
            Err(Outcome::Failed { .. }) => Some(false),
            Err(_) => None,
        };
        assert_eq!(found, saved_nothing);
    }

    #[test]
    fn a_file_of_a_config_map_is_nothing_that_redis_wrote() {
        let set = crate::manifest::ManifestSet::parse(CONFIGURED, "a.yaml").expect("manifests");
        let data = crate::manifest::Roles::of(&set).redis.remove(0).data;
        assert!(is_shown(&data, "/data/redis.conf") && is_shown(&data, "/data/sub"));
        assert!(!is_shown(&data, "/data/dump.rdb") && !is_shown(&data, "/data/redis.con"));
        assert!(!is_shown(&data, "/data/own"), "an emptyDir can be written to");
    }

    const CONFIGURED: &str = "apiVersion: v1
kind: Pod
metadata: { name: redis }
spec:
  containers:
  - name: redis
    image: redis:7
    volumeMounts:
    - { name: conf, mountPath: /data/redis.conf, subPath: redis.conf }
    - { name: conf, mountPath: /data/sub/users.acl, subPath: users.acl }
    - { name: own, mountPath: /data/own }
  volumes: [{ name: conf, configMap: { name: c } }, { name: own, emptyDir: {} }]
";
}
