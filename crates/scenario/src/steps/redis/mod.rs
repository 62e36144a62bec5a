//! Steps about Redis itself: that it runs, what it answers, under which user.
//!
//! The steps that inspect its data directory and the log of its shutdown are here too.

pub mod memory;
pub(super) mod sentinels;
pub(super) mod settings;

use crate::steps::{
    Failure, StepResult, World, caveat,
    stage::{
        live::{restarts, volume_at},
        names,
    },
};
use cucumber::{given, then, when};
use redis_conformance_base::{
    products,
    wait::{Look, Until},
};
use redis_conformance_manifest::{Object, ObjectKey, json, roles::Data};
use redis_conformance_observation::wordings::Logged;
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::{replies, run::route};
use redis_conformance_target::{ContainerRef, Target};
use redis_conformance_traffic::{Client, Endpoint};
use serde_json::Value;
use std::time::Duration;

/// How long a client may wait for an answer through the Service.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the log of a container that has exited.
const PREVIOUS_LOG_TIMEOUT: Duration = Duration::from_secs(30);

/// The name that loads the manifests as they are. Any other name loads a variant of them, such as
/// an overlay.
const BASE_MANIFESTS: &str = ".";
const DEFAULT_DATABASE: u64 = 0;
/// Makes a wait for Redis last as long as the timeouts in the manifests allow.
const TIMEOUT_FROM_MANIFESTS: Option<Duration> = None;

impl World {
    /// Returns a setting of the first master. If there are other masters, the result of the
    /// scenario says that they were not checked.
    pub async fn first_master_setting(&mut self, name: &str) -> StepResult<String> {
        let master = self.first_master().await?;
        self.setting_of(&master, name).await?.ok_or_else(|| unknown_setting(name))
    }
}

/// Waits until `accepts` is true for the numeric field `name` of the master's `INFO`.
pub async fn await_info(
    world: &mut World,
    timeout: Duration,
    description: &str,
    name: &str,
    accepts: impl Fn(u64) -> bool,
) -> StepResult {
    let endpoint = world.endpoint(DEFAULT_DATABASE).await?;
    let client = world.get_or_start_client().await?;

    let poll = || async {
        let number = read_info_number(&client, &endpoint, name).await?;
        if accepts(number) {
            Ok(Look::Ready(()))
        } else {
            Ok(Look::NotYet(format!("{name} is {number}")))
        }
    };
    Until::within(timeout).met(description, poll).await
}

async fn read_info_number(client: &Client, endpoint: &Endpoint, name: &str) -> StepResult<u64> {
    let reply = client.command(endpoint, &["INFO"]).await?;
    let Some(info) = reply.text() else {
        return Err(Failure::broken(format!("INFO is answered with {reply}")));
    };

    if let Some(number) = replies::field(&info, name).and_then(|text| text.parse().ok()) {
        return Ok(number);
    }
    // `INFO` lists fields such as `aof_current_size` only while the append-only file is on.
    if name.starts_with("aof_") && replies::field(&info, "aof_enabled") == Some("0") {
        return Err(Failure::absent("the append-only file is off"));
    }
    Err(Failure::broken(format!("INFO has no {name}")))
}

/// Checks a setting on every master. The failure lists each value that `accepts` rejects.
async fn check_setting_of_masters(
    world: &mut World,
    name: &str,
    accepts: impl Fn(&str) -> bool,
) -> StepResult {
    let masters = world.every_master().await?;
    let mut wrong_values = Vec::new();
    let mut places = Vec::new();
    for master in &masters {
        let value = world.setting_of(master, name).await?.ok_or_else(|| unknown_setting(name))?;
        if !accepts(&value) {
            wrong_values.push(format!("{value:?}{}", master.message_suffix(&masters)));
            places.push(master.place_of_setting(name));
        }
    }

    if wrong_values.is_empty() {
        return Ok(());
    }
    // `pointing_to` appends the first location to the message. `standing_at` gives the report all
    // locations, and leaves the message as it is.
    Err(Failure::violated(format!("{name} is {}", wrong_values.join(", ")))
        .pointing_to(places.first().cloned())
        .standing_at(places))
}

fn unknown_setting(name: &str) -> Failure {
    Failure::violated(format!("Redis knows no setting {name}"))
}

declare!(redis_runs: StartsRedis, TakesManifestsAsWritten);
/// Applies the manifests, waits until Redis is ready, and logs in. Works for a single Redis,
/// replicas, Sentinels, a Cluster and Compose.
#[given("Redis runs")]
pub(super) async fn redis_runs(world: &mut World) -> StepResult {
    let manifests = world.stage.load_set(BASE_MANIFESTS).await?;
    world.stage.apply(&manifests.objects).await?;
    world.await_redis_ready(TIMEOUT_FROM_MANIFESTS).await
}

declare!(this_redis_runs: StartsRedis, TakesManifestsAsWritten, Names(1, "Redis"));
/// The same for manifests with several Redis. Later steps speak of this workload or Compose
/// service.
#[given(expr = "Redis {string} runs")]
async fn this_redis_runs(world: &mut World, name: String) -> StepResult {
    let manifests = world.stage.load_set(BASE_MANIFESTS).await?;
    let roles = world.stage.roles()?;
    let chosen_workload = names::redis(&manifests, &roles, &name)?.key();
    // Later steps find the chosen Redis by its index among all Redis of the manifests.
    world.stage.case.redis =
        roles.redis.iter().position(|redis| redis.server.id.workload == chosen_workload);

    world.stage.apply(&manifests.objects).await?;
    world.await_redis_ready(TIMEOUT_FROM_MANIFESTS).await
}

declare!(the_manifests_are_applied: AppliesManifests, TakesManifestsAsWritten);
/// Applies the manifests without waiting for Redis. Use it where Redis may start late or not at
/// all.
#[when("the manifests are applied")]
async fn the_manifests_are_applied(world: &mut World) -> StepResult {
    let manifests = world.stage.load_set(BASE_MANIFESTS).await?;
    world.stage.apply(&manifests.objects).await
}

/// The manifests must have a Service for Redis, and a client must get an answer through it within
/// 10 seconds.
#[then("clients reach Redis through a Service")]
async fn clients_reach_redis_through_a_service(world: &mut World) -> StepResult {
    let run = world.get_or_start_run().await?;
    let Some(service) = route::service_endpoint(&run).await? else {
        let port = run.deployment.endpoint(&run.master())?.port;
        return Err(missing_service(world, &run.plan.redis.server.id.workload, port));
    };

    world.await_service_answer(&run, SERVICE_TIMEOUT).await?;
    world.stage.note(format!("clients reach Redis at {}:{}", service.host, service.port));
    Ok(())
}

/// Builds the violation for a Redis workload to whose port no Service leads.
fn missing_service(world: &World, workload: &ObjectKey, port: u16) -> Failure {
    let message = format!(
        "no Service leads to port {port} of {workload}: its selector or its target port leads \
         elsewhere"
    );
    // A Service that is named like the workload is probably the one that was meant to lead to it.
    let namesake_service = ObjectKey { kind: "Service".into(), ..workload.clone() };
    let place = world
        .stage
        .place_in_related_object(|_| vec![namesake_service.clone()], "/spec/ports/0/targetPort");

    Failure::violated(message)
        .titled(&format!("no Service leads to port {port} of {workload}"))
        .standing_at(place)
        .fixed_by(format!(
            "Give Redis a Service whose `selector` matches its pods and whose `targetPort` is \
             {port}."
        ))
}

declare!(the_directory_lies_on_the_claim: Names(1, "claim"));
/// Reads the setting `dir` from the running Redis. The pod must mount this PersistentVolumeClaim
/// there.
#[then(expr = "the data directory of the running Redis is on the claim {string}")]
async fn the_directory_lies_on_the_claim(world: &mut World, claim: String) -> StepResult {
    let directory = world.first_master_setting("dir").await?;
    require_on_claim(world, &directory, &claim).await
}

/// Fails unless the running Redis pod mounts the PersistentVolumeClaim at `directory` or above it.
async fn require_on_claim(world: &mut World, directory: &str, claim: &str) -> StepResult {
    let pod = world.stage.redis_pod().await?;
    let redis = world.stage.redis()?;
    let manifests = world.stage.set()?;

    // The pod may know the claim by another name than the step does. A Compose volume is renamed
    // when it is converted to a claim.
    let name_in_manifests = manifests
        .of_kind("PersistentVolumeClaim")
        .find(|object| object.is_called(claim))
        .map_or(claim, Object::name);
    // A StatefulSet names each claim after its template and its pod, such as `data-redis-0`.
    let name_from_template = format!("{claim}-{}", json::text(&pod, "/metadata/name"));

    let message = match volume_at(&pod, &redis.container, directory) {
        Some(volume) => {
            let mounted_claim = &volume["persistentVolumeClaim"]["claimName"];
            if *mounted_claim == name_from_template || *mounted_claim == name_in_manifests {
                return Ok(());
            }
            format!("Redis saves in {directory}, on the volume {}", json::text(volume, "/name"))
        }
        None => format!("Redis saves in {directory}, where no volume is mounted"),
    };

    // If the manifests set `dir` to a path that no volume covers, that setting is the line to show.
    let has_no_mount = redis.role.data.mount.is_empty();
    let place = if has_no_mount && redis.role.server.config.setting("dir").is_some() {
        world.stage.place_of_setting(&["dir"])
    } else {
        world.stage.place_of_data()
    };
    let failure = Failure::violated(message)
        .titled(&format!("the directory in which Redis saves is not on the claim {claim}"))
        .pointing_to(place);

    // If Redis saves on another persistent volume, such as a second claim, no fix is suggested.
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
async fn the_append_only_files_lie_on_the_claim(world: &mut World, claim: String) -> StepResult {
    let directory = world.first_master_setting("dir").await?;
    let aof_folder_name = world.first_master_setting("appenddirname").await?;
    let aof_directory = format!("{directory}/{aof_folder_name}");
    require_on_claim(world, &aof_directory, &claim).await?;

    let container = world.stage.redis_container().await?;
    let script = format!("cat {aof_directory}/*.aof | wc -c");
    let output = world.stage.exec_stdout(&container, &["sh", "-c", &script]).await?;
    let bytes: u64 =
        output.trim().parse().map_err(|_| Failure::broken(format!("wc answers {output:?}")))?;

    if bytes == 0 {
        let message =
            format!("the files in {aof_directory} are empty although clients have written");
        return Err(Failure::violated(message)
            .titled("the append-only files are empty although clients have written")
            .pointing_to(world.stage.place_of_setting(&["appendonly"]))
            .needing_setting("appendonly", "yes"));
    }
    world.stage.note(format!("{aof_directory} holds {bytes} bytes"));
    Ok(())
}

/// The contents of one master's data directory.
struct DataDirectory {
    path: String,
    /// The path for messages, with the master's name if there are several masters.
    label: String,
    /// The names of the files and folders in it.
    names: Vec<String>,
}

impl DataDirectory {
    /// Builds the violation for a directory that holds files which it should not hold.
    fn unexpected_files(&self) -> Failure {
        let names = self.names.join(", ");
        Failure::violated(format!("{} holds {names}", self.label))
            .titled(&format!("the data directory holds {names}"))
    }
}

/// Lists the data directory of each master.
async fn data_directories(world: &mut World) -> StepResult<Vec<DataDirectory>> {
    let masters = world.every_master().await?;
    let mut directories = Vec::new();
    for master in &masters {
        let path = world.setting_of(master, "dir").await?.ok_or_else(|| unknown_setting("dir"))?;
        let listing = world.stage.exec_stdout(&master.container, &["ls", "-A", &path]).await?;
        let names = listing.lines().map(ToOwned::to_owned).collect();
        let label = format!("{path}{}", master.message_suffix(&masters));
        directories.push(DataDirectory { path, label, names });
    }
    Ok(directories)
}

/// Limits the pass of a step that found no snapshot file. If a master has a `save` rule, it may
/// write that file later, so the report lists a later snapshot as not checked. The same goes for a
/// master whose rules cannot be read.
///
/// `forbidden_file` is the one file that the step forbids, or `None` if it forbids every file.
async fn note_possible_snapshot(world: &mut World, forbidden_file: Option<&str>) -> StepResult {
    for master in world.every_master().await? {
        let save_rules = world.setting_of(&master, "save").await;
        let never_saves = matches!(save_rules, Ok(Some(rules)) if rules.is_empty());
        let snapshot_file = match world.setting_of(&master, "dbfilename").await {
            Ok(Some(file)) => file,
            Ok(None) | Err(_) => "dump.rdb".to_owned(),
        };

        let may_save = !never_saves;
        let forbids_snapshot = forbidden_file.is_none_or(|file| file == snapshot_file);
        if may_save && forbids_snapshot {
            world.record_not_checked(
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
async fn the_data_directory_holds(world: &mut World, name: String) -> StepResult {
    for DataDirectory { label, names, .. } in data_directories(world).await? {
        if !names.contains(&name) {
            // `titled` ignores a title that is too long, so the first is a fallback for the second.
            return Err(Failure::violated(format!("{label} holds {names:?} and no {name}"))
                .titled("the data directory lacks an expected file")
                .titled(&format!("the data directory has no {name}"))
                .pointing_to(world.stage.place_of_setting(&["appendonly"])));
        }
    }
    Ok(())
}

/// No file or folder with this name may exist where the running Redis stores its data.
#[then(expr = "the data directory does not hold {string}")]
async fn the_data_directory_does_not_hold(world: &mut World, name: String) -> StepResult {
    let directories = data_directories(world).await?;

    let similar_file = directories
        .iter()
        .flat_map(|directory| &directory.names)
        .find(|other| **other != name && is_same_kind_of_file(&name, other));
    // A user who forbids `appendonly.aof` may not know that Redis 7 writes `appendonlydir` instead,
    // so the report shows a caveat beside the pass. A feature that ships with this tool gets none,
    // because it is about that very change of name.
    if let Some(other) = similar_file
        && !world.stage.case.is_built_in()
    {
        caveat::add(
            world,
            format!("although it holds {other}"),
            format!("the data directory has such a file under the name {other}"),
        );
    }

    match directories.iter().find(|directory| directory.names.contains(&name)) {
        Some(directory) => Err(directory.unexpected_files()),
        None => note_possible_snapshot(world, Some(&name)).await,
    }
}

/// Whether both are names of an append-only file, or both of a snapshot.
fn is_same_kind_of_file(name: &str, other: &str) -> bool {
    let is_aof = |name: &str| name.starts_with("appendonly") || name.contains("aof");
    let are_snapshots = name.ends_with(".rdb") && other.ends_with(".rdb");
    are_snapshots || (is_aof(name) && is_aof(other))
}

/// Redis must not have written any file there. Files from ConfigMaps and Secrets are ignored.
/// Unsafe fix with snapshots: Set `save ""`.
/// Unsafe fix with `appendonly yes`: Set `appendonly no`.
#[then("the data directory is empty")]
async fn the_data_directory_is_empty(world: &mut World) -> StepResult {
    let redis = world.stage.redis()?;
    for mut directory in data_directories(world).await? {
        let parent = directory.path.trim_end_matches('/');
        directory
            .names
            .retain(|name| !is_read_only_mount(&redis.role.data, &format!("{parent}/{name}")));
        if directory.names.is_empty() {
            continue;
        }

        // The file names show which setting made Redis write them.
        let has_aof = directory.names.iter().any(|name| name.starts_with("appendonly"));
        let setting = if has_aof { "appendonly" } else { "save" };
        let place = world.stage.place_of_setting(&[setting]);
        return Err(directory.unexpected_files().pointing_to(place));
    }
    note_possible_snapshot(world, None).await
}

/// Whether a path in the data directory is a file from a ConfigMap or Secret, or a parent of such a
/// file. Redis did not write those. `data` describes the volumes of the directory.
fn is_read_only_mount(data: &Data, path: &str) -> bool {
    data.below.iter().any(|(mount, volume)| {
        volume.is_read_only() && std::path::Path::new(mount).starts_with(path)
    })
}

/// Checks the settings and the log of the previous container: Redis must have shut down without
/// writing a snapshot. Unsafe fix with snapshots: Set `save ""`. Unsafe fix with
/// `shutdown-on-sigterm`: Remove `shutdown-on-sigterm`.
#[then("the log shows that Redis saved nothing at shutdown")]
async fn the_log_tells_that_it_saved_nothing(world: &mut World) -> StepResult {
    // The data directory is gone with the container, so only the log can show a snapshot.
    world.await_redis_ready(TIMEOUT_FROM_MANIFESTS).await?;
    require_no_snapshot_on_shutdown(world).await?;

    // Redis was killed if SIGTERM did not stop it within the grace period. Despite its name,
    let was_killed = world.get_or_start_run().await?.latest_fault().outlived_grace;
    if was_killed {
        world.stage.note(
            "SIGTERM never reached it and it was killed, so that it saved nothing at its end",
        );
        return Ok(());
    }

    if let Some(setting) = setting_that_hides_shutdown(world).await? {
        let reason = format!(
            "has no shutdown message ({setting}), so only the settings show that Redis saves \
             nothing"
        );
        world.record_not_checked("the log".into(), &reason);
        return Ok(());
    }

    let log = previous_log(world).await?;
    let line = require_shutdown_without_save(&log)
        .map_err(|failure| failure.pointing_to(world.stage.place_of_setting(&["save"])))?;
    world.stage.note(format!("its log ends with: {line}"));
    Ok(())
}

/// Fails if a setting makes Redis save a snapshot when it stops.
async fn require_no_snapshot_on_shutdown(world: &mut World) -> StepResult {
    let save = world.first_master_setting("save").await?;
    if !save.is_empty() {
        let message = format!("save is {save:?}: at its end such a Redis saves what has changed");
        return Err(Failure::violated(message)
            .titled("`save` is on, so Redis saves a snapshot when it stops"));
    }

    // From version 7 on, this setting forces a snapshot at shutdown.
    let master = world.first_master().await?;
    let on_sigterm = world.setting_of(&master, "shutdown-on-sigterm").await?.unwrap_or_default();
    if on_sigterm.split_whitespace().any(|word| word == "save") {
        let message = format!(
            "shutdown-on-sigterm is {on_sigterm:?}: such a Redis saves at its end whatever save \
             says"
        );
        return Err(Failure::violated(message)
            .titled("`shutdown-on-sigterm` makes Redis save a snapshot when it stops")
            .pointing_to(world.stage.place_of_setting(&["shutdown-on-sigterm"])));
    }
    Ok(())
}

/// Returns the setting, with its value, that keeps the shutdown message out of the container's log.
/// `None` if the log has that message.
async fn setting_that_hides_shutdown(world: &mut World) -> StepResult<Option<String>> {
    let level = world.first_master_setting("loglevel").await?;
    let file = world.first_master_setting("logfile").await?;

    if !file.is_empty() {
        return Ok(Some(format!("logfile {file}")));
    }
    if !matches!(level.as_str(), "notice" | "verbose" | "debug") {
        return Ok(Some(format!("loglevel {level}")));
    }
    Ok(None)
}

/// Returns the log of the previous Redis container. Skips the scenario if that log was deleted with
/// its pod.
async fn previous_log(world: &mut World) -> StepResult<String> {
    let container = world.stage.redis_container().await?;
    let pod = world.stage.redis_pod().await?;
    let run = world.get_or_start_run().await?;

    let uid = json::text(&pod, "/metadata/uid");
    // If a fault has replaced the pod, the log of the old one is gone. A pod has a previous log
    // only after its container has restarted.
    let is_new_pod =
        run.observation().before.view.members.iter().all(|original| original.uid != uid);
    if is_new_pod && restarts(&pod, &container.container) == 0 {
        return Err(Failure::skipped(
            "the log of the shutdown is gone with the old pod; to keep the pod, write: When Redis \
             is terminated",
        ));
    }

    let poll = async |target: &dyn Target| Ok(poll_previous_log(target, &container).await);
    world.stage.watch(PREVIOUS_LOG_TIMEOUT, "the log of the ended Redis".into(), poll).await
}

async fn poll_previous_log(target: &dyn Target, container: &ContainerRef) -> Look<String> {
    let of_previous_container = true;
    match target.logs(container, of_previous_container).await {
        Ok(log) => Look::Ready(String::from_utf8_lossy(&log).into_owned()),
        Err(error) => Look::NotYet(error.to_string()),
    }
}

/// Returns the shutdown message of a Redis that saved nothing, and fails if Redis saved. A log
/// without a shutdown message is inconclusive.
fn require_shutdown_without_save(log: &str) -> StepResult<&str> {
    let shutdown =
        log.lines().rfind(|line| Logged::Sigterm.is_in(line) || Logged::ShutdownBegins.is_in(line));
    let Some(shutdown) = shutdown else {
        let last_line = log.lines().last().unwrap_or("it is empty");
        return Err(Failure::broken(format!(
            "the log of the ended Redis does not speak of its end: {last_line}"
        )));
    };

    match log.lines().find(|line| Logged::FinalSave.is_in(line) || Logged::Saved.is_in(line)) {
        Some(line) => Err(Failure::violated(format!("at its end Redis saved: {line}"))
            .titled("Redis saved a snapshot when it stopped")),
        None => Ok(shutdown),
    }
}

/// Reads the user id of each running Redis process, such as 999.
/// Fix: Set `runAsUser: {1}`. Existing data files must be writable for that user.
#[then(expr = "the process of Redis runs as user {int}")]
async fn the_process_runs_as(world: &mut World, user: u64) -> StepResult {
    let expected_id = user.to_string();
    for RedisProcess { pod, status } in redis_processes(world).await? {
        let ids: Vec<&str> = status_field(&status, "Uid:").split_whitespace().collect();
        if ids.is_empty() || ids.iter().any(|id| *id != expected_id) {
            let message = format!(
                "{pod} runs with the user ids {} (real, effective, saved, file system)",
                ids.join(", ")
            );
            let real_id = ids.first().copied().unwrap_or_default();
            return Err(Failure::violated(message)
                .titled(&format!("Redis runs as user {real_id}, expected {user}"))
                .pointing_to(world.stage.place_of_field("/securityContext/runAsUser")));
        }
    }
    Ok(())
}

/// Each running Redis process must have the flag `NoNewPrivs`, which
/// `allowPrivilegeEscalation: false` sets. Fix: Set `allowPrivilegeEscalation: false`.
#[then("it cannot gain privileges")]
async fn it_cannot_gain_privileges(world: &mut World) -> StepResult {
    for RedisProcess { pod, status } in redis_processes(world).await? {
        let flag = status_field(&status, "NoNewPrivs:");
        if flag != "1" {
            let place = world.stage.place_of_field("/securityContext/allowPrivilegeEscalation");
            return Err(Failure::violated(format!("NoNewPrivs is {flag} in {pod}"))
                .titled(&format!("Redis can gain privileges in {pod}"))
                .pointing_to(place));
        }
    }
    Ok(())
}

/// The server process of one running Redis.
struct RedisProcess {
    pod: String,
    /// The text of `/proc/<pid>/status`.
    status: String,
}

/// Finds the server process of each Redis. It is either the first process of its container, or one
/// that a start script has started.
async fn redis_processes(world: &mut World) -> StepResult<Vec<RedisProcess>> {
    // A process may exit before its status is read.
    const PRINT_STATUSES: &str = "cat /proc/[0-9]*/status 2>/dev/null || true";

    let mut processes = Vec::new();
    for redis in world.every_redis().await? {
        let container = &redis.container;
        let statuses = world.stage.exec_stdout(container, &["sh", "-c", PRINT_STATUSES]).await?;
        let status = find_server_status(&statuses)
            .map_err(|reason| Failure::broken(format!("{reason} in {container}")))?;
        processes.push(RedisProcess { pod: redis.name, status });
    }
    Ok(processes)
}

/// Picks the status of the Redis server from the concatenated statuses of all processes.
fn find_server_status(statuses: &str) -> Result<String, String> {
    let mut other_names = Vec::new();
    for status in statuses.split("Name:\t").skip(1) {
        let name = status.lines().next().unwrap_or_default();
        // While it saves, Redis has a child with the same name. The first one is the server.
        if products::is_redis_with_suffix(name, "-server") {
            return Ok(status.to_owned());
        }
        other_names.push(name);
    }
    Err(format!("no process is a Redis server, there are {}", other_names.join(", ")))
}

/// Returns the value of a field of a process status, or an empty text if there is no such field.
fn status_field<'text>(status: &'text str, name: &str) -> &'text str {
    status.lines().find_map(|line| line.strip_prefix(name)).map_or("", str::trim)
}

/// Connects from another pod to this host name and port, such as a Service with or without its
/// namespace.
#[then(expr = "PING from a client pod to {string} port {int} is answered with PONG")]
async fn ping_is_answered(world: &mut World, host: String, port: u16) -> StepResult {
    let endpoint = world.endpoint(DEFAULT_DATABASE).await?.at(host, port);
    ping(world, &endpoint).await
}

/// Connects from another pod to the address that an earlier step read from a Secret.
#[then("PING from a client pod to that address is answered with PONG")]
async fn ping_to_that_address_is_answered(world: &mut World) -> StepResult {
    let Some(address) = &world.data.address else {
        return Err(Failure::broken("no earlier step named an address"));
    };
    let endpoint: Endpoint = address.parse().map_err(|error| {
        Failure::violated(format!("the address is none: {error}"))
            .titled("the address of Redis is not valid")
    })?;
    ping(world, &endpoint).await
}

/// Sends `PING` from a client pod, and fails unless the reply is `PONG`.
async fn ping(world: &mut World, endpoint: &Endpoint) -> StepResult {
    let client = world.get_or_start_client().await?;
    let reply = client.command(endpoint, &["PING"]).await?;
    if reply.is_pong() {
        return Ok(());
    }

    let Endpoint { host, port, .. } = endpoint;
    let place = world.stage.place_in_related_object(
        |redis| redis.role.server.services.iter().map(|service| service.key.clone()).collect(),
        "/metadata/name",
    );
    let failure = Failure::violated(format!("PING to {host}:{port} is answered with {reply}"))
        .titled(&format!("PING to {host}:{port} gets no PONG"))
        .pointing_to(place);

    // A host such as `redis`, which is neither a qualified name nor an IP address, is taken for the
    // name of a Service.
    let is_bare_name = !host.contains(['.', ':']);
    let is_unknown_service = is_bare_name
        && world
            .stage
            .written_manifests()?
            .of_kind("Service")
            .all(|service| !service.is_called(host));
    if is_unknown_service {
        return Err(failure
            .titled(&format!("PING gets no PONG: no Service is named {host}"))
            .fixed_by(format!("Give Redis a Service named {host}.")));
    }
    Err(failure)
}

/// Redis must fail with `Permission denied`. If the manifests set `fsGroup` or run it as root, it
/// must start instead.
#[then("Redis does not start for lack of permission, unless it runs as root or has an fsGroup")]
async fn redis_may_not_write(world: &mut World) -> StepResult {
    if can_write_to_root_owned_volume(world)? {
        world.await_redis_ready(TIMEOUT_FROM_MANIFESTS).await?;
        world.stage.note(
            "the document's change alone is enough here: root or a group of the pod may write to \
             a fresh volume",
        );
        return Ok(());
    }

    // With a `logfile`, Redis prints no reason to the container's log. Any exit counts then,
    // because every log contains the empty text.
    let redis = world.stage.redis()?;
    let has_log_file =
        redis.role.server.config.value("logfile").is_some_and(|file| !file.is_empty());
    let expected_text = if has_log_file { "" } else { "Permission denied" };
    settings::await_exit_with_log(world, expected_text).await?;

    world.stage.refute("persistence takes more than one change; without fsGroup Redis cannot write to a new volume");
    Ok(())
}

/// Ends a scenario that shows a claim of the document to be wrong. The report lists this text in a
/// section of its own.
#[then(expr = "this refutes the document: {string}")]
async fn this_refutes_the_document(world: &mut World, refutation: String) -> StepResult {
    world.stage.refute(refutation);
    Ok(())
}

/// Whether Redis can write to a volume that belongs to root, because it runs as root or because its
/// pod has an `fsGroup`.
fn can_write_to_root_owned_volume(world: &World) -> StepResult<bool> {
    let object = world.stage.redis_object()?;
    let redis = world.stage.redis()?;
    let number_at = |pointer: &str| object.json.pointer(pointer).and_then(Value::as_u64);

    let pod_context = format!("{}/spec/securityContext", redis.template_pointer);
    let fs_group = number_at(&format!("{pod_context}/fsGroup"));
    let pod_user = number_at(&format!("{pod_context}/runAsUser"));
    let container_user =
        number_at(&format!("{}/securityContext/runAsUser", redis.container_pointer()));

    // The container's `runAsUser` overrides the pod's. Without either, Redis is taken to be root.
    let runs_as_root = container_user.or(pod_user).is_none_or(|user| user == 0);
    Ok(fs_group.is_some() || runs_as_root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::Outcome;

    const SHELL: &str = "Name:\tsh\nUid:\t0\t0\t0\t0\n";
    const SERVER: &str = "Name:\tredis-server\nUid:\t999\t999\t999\t999\nNoNewPrivs:\t1\n";

    #[test]
    fn redis_is_found_beside_the_shell_that_started_it() {
        let found = find_server_status(&format!("{SHELL}{SERVER}")).expect("there is one");
        assert_eq!(
            (status_field(&found, "Uid:"), status_field(&found, "NoNewPrivs:")),
            ("999\t999\t999\t999", "1")
        );
        let without = find_server_status(SHELL).expect_err("there is none");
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
        let found =
            match require_shutdown_without_save(log).map_err(|failure| failure.at(String::new())) {
                Ok(_) => Some(true),
                Err(Outcome::Failed { .. }) => Some(false),
                Err(_) => None,
            };
        assert_eq!(found, saved_nothing);
    }

    #[test]
    fn a_file_of_a_config_map_is_nothing_that_redis_wrote() {
        let set = redis_conformance_manifest::ManifestSet::parse(CONFIGURED, "a.yaml")
            .expect("manifests");
        let data = redis_conformance_manifest::Roles::of(&set).redis.remove(0).data;
        assert!(
            is_read_only_mount(&data, "/data/redis.conf") && is_read_only_mount(&data, "/data/sub")
        );
        assert!(
            !is_read_only_mount(&data, "/data/dump.rdb")
                && !is_read_only_mount(&data, "/data/redis.con")
        );
        assert!(!is_read_only_mount(&data, "/data/own"), "an emptyDir can be written to");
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
