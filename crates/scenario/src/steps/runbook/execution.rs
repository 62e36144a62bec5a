//! Runs one *block* of a runbook, which is a piece of shell script, against the deployment of a
//! scenario.
//!
//! A block may do anything, so it is treated as a fault: Redis is watched while the block runs.
//! Afterwards the scenario learns what the calls of `kubectl` and `docker` have applied or stopped.
//! If the block fails, this file decides whether the runbook is to blame.

use super::restore;
use crate::steps::{
    Failure, StepResult, World,
    backup::SlowSnapshots,
    blame, faults,
    faults::watch,
    redis::await_info,
    stage::{ScenarioStage, assumed, obstacles::missing_image},
    survival::unless_stalled,
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    redact::Redactor,
    root::Under as _,
};
use redis_conformance_manifest::{Object, ObjectKey, Place, Roles, register_script_inputs};
use redis_conformance_observation::log::Fact;
use redis_conformance_runbook::{
    Block, KubectlCall, NamedPath, READ_ONLY_ERROR, Runbook, RunbookOutput, Scratch,
    ScratchObstacle, ToolScope, WRITE_REMEDY,
};
use redis_conformance_shell::KeyDeletion;
use redis_conformance_survival::run::{SurvivalRun, compose, scenario, stop, tracker};
use redis_conformance_target::{Applied, Target, WithoutProgram};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

/// The longest that one block may take. It is longer than the timeouts that the block's own
/// commands name.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(300);
/// The message about a failed block quotes at most this many characters of the last line of output.
const SHOWN_CHARACTERS: usize = 300;

/// Runs a block, which must succeed. Where Sentinels watch the master, the block may cause a
/// failover. Messages call the block `name`, such as "the runbook's backup". `directory` is in the
/// scenario's scratch folder.
pub(in crate::steps) async fn run_block(
    world: &mut World,
    name: &str,
    block: &Block,
    directory: &Path,
    variables: &[(&str, &str)],
) -> StepResult {
    // A Compose file may bind-mount the data of the user's own Redis. No block may touch it.
    let user_data_folders = world.stage.scope_of_runbooks().manifests.bound_data_folders();
    if let Some(folder) = user_data_folders.iter().find(|folder| names_folder(&block.text, folder))
    {
        return Err(refuse_user_data(name, folder));
    }
    let scratch = world.stage.scratch().await?;
    let environment = block_environment(world, variables).await?;
    let paths = scratch.paths_in(block, directory, &environment);
    copy_written_files(&scratch, &paths).await?;
    let repository = world.stage.case.subject.config.repository_root();
    register_script_inputs(world.evidence().redactor(), &block.text, &repository);
    // The commands are kept to explain a failed restore later.
    restore::record_procedure(world, &block.text);
    let slow_snapshots = begin_fault(world, name, &block.text).await?;

    let target = world.stage.target_of_runbooks().await?;
    let block = &with_target_hosts(block, target.as_ref());
    let scope =
        ToolScope { scratch: Some(Arc::clone(&scratch)), ..world.stage.scope_of_runbooks() };
    let runbook = Runbook::new(scratch.temp_dir(), scope)
        .map_err(|error| Failure::broken(error.to_string()))?;
    let execution = async {
        let result = runbook.run(block, target, directory, &environment, BLOCK_TIMEOUT).await;
        result.map_err(|error| Failure::broken(format!("{:#}", anyhow::Error::from(error))))
    };

    let was_redis_stopped = is_redis_stopped(world).await?;
    let files_before = project_files(world, &scratch);
    let started_at = Instant::now();
    let watched_execution = watch::RedisPoller::new(world).during(Box::pin(execution));
    let output = unless_known_fault_returns(world, block, Box::pin(watched_execution)).await?;
    slow_snapshots.end(world).await?;

    record_changed_files(world, name, &files_before);
    save_transcript(world, name, block, &output);
    let location = failure_location(world, block, &output);
    let at_path = scratch.obstacle_for(&paths, last_line_run(block, &output));
    if let Some(obstacle) = obstacle_from_scratch(&output, at_path, &scratch, &user_data_folders) {
        return Err(not_tested(name, &obstacle, location));
    }
    require_unhindered_by_test(world, name, &output, &location)?;
    record_effects(world, &output.calls).await;
    // A block reaches the deployment only through `kubectl` and `docker`.
    if !output.calls.is_empty() {
        assumed::record_own_commands(&mut world.stage);
    }
    if !output.succeeded() {
        let failure = explain_failure(world, name, &output, location).await?;
        return Err(failure);
    }

    adopt_applied_folders(&mut world.stage, &output.calls, &scratch).await?;
    if was_redis_stopped && !is_redis_stopped(world).await? {
        faults::restart_recovery_clock(world, started_at);
    }
    Ok(())
}

/// Copies the large files that a block writes to, on another thread.
async fn copy_written_files(scratch: &Arc<Scratch>, paths: &[NamedPath]) -> StepResult {
    let (scratch, paths) = (Arc::clone(scratch), paths.to_vec());
    let copying = tokio::task::spawn_blocking(move || scratch.copy_written_files(&paths)).await;
    copying.map_err(io::Error::other).flatten().map_err(|error| {
        Failure::broken(format!("a large file cannot be copied for the runbook: {error}"))
    })
}

/// Returns a line after which nothing of the block has run.
fn last_line_run(block: &Block, output: &RunbookOutput) -> u64 {
    let stops_at_failure = !has_word(&block.text, &["+e", "+eu", "+o"]);
    output.failed_line.filter(|_| stops_at_failure).unwrap_or(u64::MAX)
}

/// Whether a script has a path that may lead into this folder of the machine. An absolute path
/// outside the folder, and a path after `SERVICE:`, are taken for paths in a container.
fn names_folder(script: &str, folder: &Path) -> bool {
    let script = script.replace(['"', '\''], "");
    let commands = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = commands.flat_map(|line| line.split([' ', '\t', ';', '=', '>', '<']));
    let mut paths = words.filter(|word| word.contains('/') && !word.contains(':')).map(Path::new);
    paths.any(|path| may_lead_into(path, folder))
}

fn may_lead_into(path: &Path, folder: &Path) -> bool {
    let has_folder_name = path.iter().any(|part| Some(part) == folder.file_name());
    path.starts_with(folder) || (path.is_relative() && has_folder_name)
}

fn refuse_user_data(name: &str, folder: &Path) -> Failure {
    Failure::broken(format!("{name} was refused: {}", user_data_message(folder)))
}

fn user_data_message(folder: &Path) -> String {
    let remedy = "reach the scenario's data with `docker compose cp` or `docker compose exec`";
    format!("{} holds the data of your own Redis; {remedy}", folder.display())
}

/// Records that a fault begins with this script, and starts to watch Redis if it is running. If the
/// script may take a backup, snapshots are slowed down until the caller ends the returned value.
async fn begin_fault(world: &mut World, name: &str, script: &str) -> StepResult<SlowSnapshots> {
    // `engine.run` tracks the running Redis. Without it there is nothing to watch, as when the
    // block creates certificates before Redis starts.
    if world.engine.run.is_none() {
        let are_manifests_applied = world.stage.applied().is_ok();
        if are_manifests_applied {
            faults::record_fault_start(world, name);
        }
        return Ok(SlowSnapshots::default());
    }

    world.premises.commands_may_flush |= KeyDeletion::in_requests(script) == Some(KeyDeletion::All);
    world.premises.allows_loss |= may_delete_data(script);
    await_first_sync(world).await?;
    // This prepares for a fault as usual, but injects nothing: the block itself is the fault.
    let similar_event = None;
    world.inject_with(similar_event, async |_| Ok(())).await?;
    let slow_snapshots = SlowSnapshots::start_if_backup(world, script).await?;
    // An operation is an action whose effect on Redis only polling can show. Mark the step as one
    // first, because `begin_watched_action` reads that mark.
    world.fault_timeline.add(Fact::Operation);
    watch::begin_watched_action(world, name);

    // A block may lose data without ending a process, so the whole run is judged as after a fault.
    let run = world.get_or_start_run().await?;
    tracker::count_as_fault(&run);
    world.record_faults(&run);
    Ok(slow_snapshots)
}

/// Whether the script has a command that may delete data on purpose.
fn may_delete_data(script: &str) -> bool {
    let deletes_keys_or_files = KeyDeletion::in_requests(script) >= Some(KeyDeletion::Named)
        || has_word(script, &["rm", "mv"]);
    // `kubectl delete -k`, `-f` or `namespace` may delete volume claims without naming them.
    let may_name_claims =
        has_word(script, &["-k", "-f", "--kustomize", "--filename", "ns", "namespace"])
            || ["pvc", "persistentvolume"].iter().any(|kind| script.contains(kind));
    let deletes_claims = has_word(script, &["delete"]) && may_name_claims;
    let deletes_volumes = has_word(script, &["down"]) && has_word(script, &["-v", "--volumes"]);
    deletes_keys_or_files || deletes_claims || deletes_volumes
}

/// Whether the script has one of these words, in any case.
fn has_word(script: &str, candidates: &[&str]) -> bool {
    script
        .split_whitespace()
        .any(|word| candidates.iter().any(|candidate| word.eq_ignore_ascii_case(candidate)))
}

/// Waits, before the first fault, until the master has finished the snapshot for its replicas. The
/// master notices the end of the snapshot later than the replicas do, and refuses `BGSAVE` until
/// then.
async fn await_first_sync(world: &mut World) -> StepResult {
    let run = world.await_steady_run().await?;
    if run.has_faults() || run.view().replicas().next().is_none() {
        return Ok(());
    }
    await_info(
        world,
        world.stage.default_timeout(),
        "the snapshot for the replicas",
        "rdb_bgsave_in_progress",
        |saves_in_progress| saves_in_progress == 0,
    )
    .await
}

/// Returns the block with the host names that are valid in the target. A namespace may have another
/// name there, and a certificate must have the real name. The arguments of `kubectl` keep the names
/// of the manifests.
fn with_target_hosts(block: &Block, target: &dyn Target) -> Block {
    let mut renamed = block.clone();
    for namespace in namespaces_in_hosts(&block.text) {
        // The target translates whole host names, so it is given one with a dummy first label.
        let written_host = format!("any.{namespace}.svc");
        let actual_host = target.host(&written_host);
        if let Some(written_domain) = written_host.strip_prefix("any")
            && let Some(actual_domain) = actual_host.strip_prefix("any")
            && written_domain != actual_domain
            && let Ok(changed) = renamed.replace(written_domain, actual_domain)
        {
            renamed = changed;
        }
    }
    renamed
}

/// Returns the namespace of each host name in the text: `aikernel` for `redis.aikernel.svc`.
fn namespaces_in_hosts(text: &str) -> BTreeSet<&str> {
    let ends_label = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
    let mut namespaces = BTreeSet::new();
    for (end, _) in text.match_indices(".svc") {
        let label = text[..end].rsplit(ends_label).next().unwrap_or_default();
        if !label.is_empty() {
            namespaces.insert(label);
        }
    }
    namespaces
}

/// Returns the step's variables, and `REPOSITORY_ROOT`.
async fn block_environment(
    world: &mut World,
    variables: &[(&str, &str)],
) -> StepResult<BTreeMap<String, String>> {
    let mut environment = BTreeMap::new();
    for &(name, value) in variables {
        environment.insert(name.to_owned(), value.to_owned());
    }
    let root = world.stage.folder_of_blocks().await?;
    environment.insert("REPOSITORY_ROOT".to_owned(), root.display().to_string());
    Ok(environment)
}

/// Whether Redis is stopped, deleted or scaled to zero. A block that starts such a Redis again
/// heals a fault.
async fn is_redis_stopped(world: &mut World) -> StepResult<bool> {
    if world.engine.run.is_none() {
        return Ok(false);
    }
    let run = world.get_or_start_run().await?;
    let workload = run.target().get(&run.plan.redis.server.id.workload).await?;
    Ok(run.lasting.has_stopped_pods()
        || workload.is_none_or(|workload| workload["spec"]["replicas"] == 0))
}

/// A file of a Compose project, as it is before a block runs. The run reads these files only once,
/// so a change to them has no effect.
struct ProjectFile {
    path: PathBuf,
    /// `None` if the path is not a regular file that can be read.
    content: Option<Vec<u8>>,
    /// Says which verdicts depend on the file: all, or only those about applications.
    topic: VerdictTopic,
}

/// Reads the Compose files, their env files, and the files that a service mounts.
fn project_files(world: &World, scratch: &Scratch) -> Vec<ProjectFile> {
    let manifests = world.stage.scope_of_runbooks().manifests;
    let services: Vec<&Object> =
        manifests.objects.iter().filter(|object| object.is_of_compose()).collect();
    if services.is_empty() {
        return Vec::new();
    }

    let mut files_for_redis = BTreeSet::new();
    for service in &services {
        files_for_redis.insert(service.place.file.to_path_buf());
        files_for_redis.insert(service.place.file.with_file_name(".env"));
    }
    let manifests_for_redis = manifests.relevant(&Roles::of(&manifests)).set;
    for object in manifests_for_redis.objects.iter().chain(services) {
        files_for_redis.extend(object.all_places().map(|place| place.file.to_path_buf()));
    }
    let places = manifests.objects.iter().flat_map(Object::all_places);
    let all_files: BTreeSet<PathBuf> = places.map(|place| place.file.to_path_buf()).collect();

    // A run that tests an untrusted change may not read every path.
    let trust = world.stage.trust();
    let mut files = Vec::new();
    for file in all_files.union(&files_for_redis).filter(|file| trust.admits_path(file)) {
        let original = file.under(trust.root());
        let path = scratch.find_copy(&original).unwrap_or(original);
        let topic = if files_for_redis.contains(file) {
            VerdictTopic::Any
        } else {
            VerdictTopic::Applications
        };
        files.push(ProjectFile { content: read_regular_file(&path), path, topic });
    }
    files
}

/// Returns `None` for anything but a regular file: a path of the project may be a device.
fn read_regular_file(path: &Path) -> Option<Vec<u8>> {
    if path.is_file() { std::fs::read(path).ok() } else { None }
}

/// Awaits a running block, but fails early if the block brings back a known mistake of the
/// manifests.
///
/// If the manifests cannot start, for example because of a wrong flag, the run goes on with a
/// repaired copy, or without a crashing exporter. A block with `kubectl apply` applies the user's
/// own files again and undoes that. The failure then has the original mistake as its cause.
async fn unless_known_fault_returns<T>(
    world: &mut World,
    block: &Block,
    running: impl Future<Output = StepResult<T>>,
) -> StepResult<T> {
    let stage = &mut world.stage;
    let has_known_fault = !stage.case.subject.start_history.repaired_faults().is_empty()
        || !stage.left_out_exporters().is_empty();
    // A block that applies no files cannot bring the mistake back, and may let Redis crash for a
    // while on purpose. With a mutant, which is a deliberate mistake of the run, a crash need not
    // come from the user's files either.
    let applies_files = block.text.split_whitespace().any(|word| word == "apply");
    if !applies_files || stage.case.mutant.is_some() {
        return running.await;
    }

    if let Ok(redis) = stage.redis()
        && has_known_fault
    {
        let result = stage.await_unless_start_fails(&[redis.workload], running).await;
        return result.map_err(|failure| {
            let start_history = &stage.case.subject.start_history;
            let faults = failure.cause().map(|crash| start_history.repaired_faults_causing(crash));
            failure.with_findings(faults.unwrap_or_default())
        });
    }

    // Another scenario may find and repair a fault while the block runs. This scenario then ends,
    // and runs again on the repaired copy.
    let subject = Arc::clone(&stage.case.subject);
    tokio::select! {
        result = running => result,
        () = subject.start_history.wait_for_new_repair() => Err(stage.skip_until_next_round()),
    }
}

/// Records an assumption for each file of the Compose project that the block has changed.
fn record_changed_files(world: &mut World, name: &str, files_before: &[ProjectFile]) {
    for file in files_before.iter().filter(|file| read_regular_file(&file.path) != file.content) {
        let text = format!(
            "{name} changed the files of the Compose project, which the run does not read again; \
             apply a variant instead"
        );
        // `Decides` means that neither a pass nor a failure counts.
        let assumption = Assumption::new(
            AssumptionKind::Ignored,
            VerdictEffect::Decides,
            "a change of the Compose file",
            text,
        );
        world.stage.assumptions.add(assumption.about(file.topic));
    }
}

/// Writes the commands and their output to the scenario's evidence.
fn save_transcript(world: &World, name: &str, block: &Block, output: &RunbookOutput) {
    let file_name = format!("{}.txt", name.replace([' ', '\''], "-"));
    world.stage.evidence().file(&file_name, format!("{}\n{}", block.text, output.transcript()));
}

/// Returns the line that has failed in the user's own file, or else the start of the block.
fn failure_location(world: &World, block: &Block, output: &RunbookOutput) -> Place {
    let location = match output.failed_line {
        Some(line) => Place { line, column: 0, ..block.place.clone() },
        None => block.place.clone(),
    };
    world.stage.original_place(location)
}

fn not_tested(name: &str, reason: &str, location: Place) -> Failure {
    Failure::broken(format!("{name} could not be tested: {reason}")).standing_at([location])
}

/// Returns how the scratch folder has kept the block from working, if it has. `at_path` is what
/// the block's text shows. `user_data_folders` hold the data of the user's own Redis, and their
/// copies are read-only too.
fn obstacle_from_scratch(
    output: &RunbookOutput,
    at_path: Option<ScratchObstacle>,
    scratch: &Scratch,
    user_data_folders: &[PathBuf],
) -> Option<String> {
    // A script that fails may have sent its errors to standard output.
    let stdout = if output.succeeded() { "" } else { &output.stdout };
    // The same error from a command in a container is a fault of the runbook or the manifests.
    let is_from_container = |line: &str| output.calls.iter().any(|call| call.stderr.contains(line));
    let mut lines = output.stderr.lines().chain(stdout.lines());
    if let Some(error) = lines.find(|it| it.contains(READ_ONLY_ERROR) && !is_from_container(it)) {
        if let Some(obstacle @ ScratchObstacle::TooLarge(_)) = at_path {
            return Some(obstacle.to_string());
        }
        let data = user_data_folders.first().map(|folder| user_data_message(folder));
        let data_hint = data.map_or_default(|message| format!("; {message}"));
        return Some(format!("{}; {WRITE_REMEDY}{data_hint}", error.trim()));
    }

    if output.succeeded() {
        return None;
    }
    if let Some(obstacle) = at_path {
        return Some(obstacle.to_string());
    }
    let path = scratch.left_out_path_in(&output.stderr)?.display();
    Some(format!(
        "{path} is too large for the copy of the repository, and this machine allows no mounts; \
         use --target local, or run the command on this machine"
    ))
}

/// Fails if a limit of the test, and not the runbook, has kept the block from working.
fn require_unhindered_by_test(
    world: &World,
    name: &str,
    output: &RunbookOutput,
    location: &Place,
) -> StepResult {
    if let Some(problem) = output.trouble() {
        return Err(not_tested(name, &problem.to_string(), location.clone()));
    }
    for call in output.calls.iter().filter(|call| call.code != Some(0)) {
        require_named_workloads_may_start(&world.stage, &call.argv)?;
    }
    Ok(())
}

/// Fails if a command names a workload that the config file does not let start. The failure of that
/// command then says nothing about the runbook.
fn require_named_workloads_may_start(stage: &ScenarioStage, command: &[String]) -> StepResult {
    let not_started = stage.not_started_by_config();
    for (previous, word) in command.iter().zip(command.iter().skip(1)) {
        // The words after `--` are a command within a container, and name no workload.
        if word == "--" {
            break;
        }
        let is_namespace = previous == "-n" || previous == "--namespace";
        if is_namespace {
            continue;
        }

        // Both `deployment/shop` and `app=shop` name `shop`.
        let name = word.rsplit(['/', '=']).next().unwrap_or_default();
        for workload in not_started.iter().filter(|workload| workload.name == name) {
            stage.require_may_start(workload)?;
        }
    }
    Ok(())
}

/// Records what the calls of `kubectl` and `docker` have applied, stopped, started or entered.
async fn record_effects(world: &mut World, calls: &[KubectlCall]) {
    for call in calls {
        world.stage.record_also_applied(&call.applied);
        world.premises.has_missed_pods |= call.container_effects.has_missed_pods;
    }
    if calls.iter().any(|call| !call.container_effects.stopped.is_empty()) {
        world.stage.assumptions.mark_topic(VerdictTopic::Stop);
    }
    if calls.iter().any(|call| enters_application(&world.stage, call)) {
        world.stage.assumptions.mark_topic(VerdictTopic::Applications);
    }

    watch::poll_redis(world).await;
    if let Some(run) = &world.engine.run {
        for call in calls {
            record_stops(run, call);
        }
        world.stage.assumptions.extend(compose::dns_lookup_assumption(run));
    }
}

/// Whether the call has run a command in a Compose service that is no Redis or Sentinel.
fn enters_application(stage: &ScenarioStage, call: &KubectlCall) -> bool {
    call.container_effects.entered.iter().any(|workload| !runs_server(stage, workload))
}

fn runs_server(stage: &ScenarioStage, workload: &ObjectKey) -> bool {
    stage.roles().is_ok_and(|roles| roles.servers().any(|server| server.id.workload == *workload))
}

/// Records the containers that the call has stopped or started.
fn record_stops(run: &SurvivalRun, call: &KubectlCall) {
    for container in &call.container_effects.stopped {
        let is_stopped = true;
        stop::record_stop(run, container, is_stopped);
    }
    for container in &call.container_effects.started {
        let is_stopped = false;
        stop::record_stop(run, container, is_stopped);
    }
}

/// If the block has applied a folder that contains Redis, makes that folder the scenario's
/// manifests. A runbook may also apply a pod of its own, which does not count.
async fn adopt_applied_folders(
    stage: &mut ScenarioStage,
    calls: &[KubectlCall],
    scratch: &Scratch,
) -> StepResult {
    for call in calls {
        let Some(path) = applied_path(&call.argv) else { continue };
        let folder = scratch.locate(&call.cwd.join(path));
        if folder.is_dir()
            && let Ok(redis) = stage.redis()
        {
            let manifests = stage.render_folder(&folder).await?;
            if manifests.get(&redis.workload).is_some() {
                stage.adopt_set(manifests).await?;
            }
        }
    }
    Ok(())
}

/// Returns the path of `apply -k FOLDER` or `apply -f PATH`.
fn applied_path(words: &[String]) -> Option<&str> {
    let flag_position = words
        .iter()
        .position(|word| matches!(word.as_str(), "-k" | "--kustomize" | "-f" | "--filename"))?;
    let is_apply = words[..flag_position].iter().any(|word| word == "apply");
    if !is_apply {
        return None;
    }
    words.get(flag_position + 1).map(String::as_str)
}

/// Returns the failure for a block that did not succeed. It is a violation, unless an image is
/// missing or the machine has stalled.
async fn explain_failure(
    world: &mut World,
    name: &str,
    output: &RunbookOutput,
    location: Place,
) -> StepResult<Failure> {
    let last_call = output.calls.last();
    if let Ok(redis) = world.stage.redis()
        && let Ok(applied) = world.stage.applied()
        && let Some(call) = last_call
        && let Some(left_out) = left_out_container(&call.argv, applied, &redis.workload)
    {
        return Ok(missing_image(left_out, &left_out.container));
    }

    let error = error_message(output, world.evidence().redactor());
    let mut failure =
        Failure::violated(format!("{name} fails at {location} ({}): {error}", output.ended))
            .titled(&format!("{name} fails ({})", output.ended))
            .standing_at([location]);
    if let Some(reason) = blame::known_reason(&error) {
        failure = failure.titled(&format!("{name} fails: {reason}"));
    }

    let Some(run) = world.engine.run.clone() else {
        return Ok(failure);
    };
    let data_directory = run.plan.redis.data.dir.as_str();
    // The call may have failed for lack of a file that only the real image has. An error about the
    // data directory of Redis has no such excuse.
    if last_call.is_some_and(|call| !call.stderr.contains(data_directory)) {
        world.stage.assumptions.mark_topic(VerdictTopic::MissingFile);
    }
    // A Sentinel enters TILT mode after a pause, and then takes no part in a failover. Poll once
    // more to see that. If this machine has stalled too, the failure is inconclusive.
    run.poll().await?;
    Ok(if scenario::saw_tilt(&run.observation()) { unless_stalled(&run, failure) } else { failure })
}

/// Returns the container that a command names and that was not started because its image is not
/// available. In the pod of Redis a container is named directly (`-c exporter`), elsewhere by its
/// workload (`deployment/shop`, `app=shop`).
fn left_out_container<'a>(
    command: &[String],
    applied: &'a Applied,
    redis: &ObjectKey,
) -> Option<&'a WithoutProgram> {
    let names: Vec<&str> =
        command.iter().filter_map(|word| word.rsplit(['/', '=']).next()).collect();
    applied.without_program.iter().find(|left_out| {
        let is_beside_redis = left_out.owner == *redis;
        let name = if is_beside_redis { &left_out.container } else { &left_out.owner.name };
        names.contains(&name.as_str())
    })
}

/// Returns the part of a failed block's output that most likely explains the failure.
fn error_message(output: &RunbookOutput, redactor: &Redactor) -> String {
    let stderr = output.stderr.trim();
    // redis-cli and many scripts print their errors on standard output.
    if stderr.is_empty() {
        return describe_last_output(&output.stdout, redactor);
    }

    // The output of earlier commands would hide the error of the last call.
    let last_call_stderr = output.calls.last().map_or("", |call| call.stderr.trim());
    if !last_call_stderr.is_empty() && stderr.ends_with(last_call_stderr) {
        last_call_stderr.to_owned()
    } else {
        stderr.to_owned()
    }
}

/// Quotes the start of the last line of output. Secrets are redacted first, because the cut could
/// split one.
fn describe_last_output(output: &str, redactor: &Redactor) -> String {
    redactor.learn_from_output(output.as_bytes());
    let output = redactor.text(output);
    let Some(line) = output.lines().rfind(|line| !line.trim().is_empty()) else {
        return "it printed nothing".to_owned();
    };
    let shown: String = line.chars().take(SHOWN_CHARACTERS).collect();
    format!("its last output: {shown}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_namespaces_of_hosts_are_found() {
        let text = "N='DNS:*.redis-headless.ai-kernel.svc.cluster.local,DNS:redis.ai-kernel.svc,\
                    DNS:localhost'\nkubectl apply -f a.svc.yaml -n mcp\nx.b.svc";
        assert_eq!(
            namespaces_in_hosts(text).into_iter().collect::<Vec<_>>(),
            ["a", "ai-kernel", "b"]
        );
    }

    #[rstest::rstest]
    #[case::beside_redis("exec redis-0 -c exporter -- true", Some("exporter"))]
    #[case::redis_itself("exec redis-0 -c redis -- true", None)]
    #[case::the_workload_of_redis("rollout status statefulset/redis", None)]
    #[case::another_workload("wait pod -l app=shop --for=condition=Ready", Some("web"))]
    fn a_command_may_speak_of_a_container_that_was_not_started(
        #[case] command: &str,
        #[case] expected: Option<&str>,
    ) {
        let key = |kind: &str, name: &str| ObjectKey {
            kind: kind.into(),
            namespace: "n".into(),
            name: name.into(),
        };
        let without = |owner, container: &str| WithoutProgram {
            owner,
            container: container.into(),
            image: "any:1".into(),
            reason: None,
        };
        let redis = key("StatefulSet", "redis");
        let without_program =
            vec![without(redis.clone(), "exporter"), without(key("Deployment", "shop"), "web")];
        let applied = Applied { without_program, ..Applied::default() };
        let command: Vec<String> = command.split(' ').map(ToOwned::to_owned).collect();
        assert_eq!(
            left_out_container(&command, &applied, &redis)
                .map(|without| without.container.as_str()),
            expected
        );
    }

    #[test]
    fn what_is_applied_is_known() {
        let words = |line: &str| line.split(' ').map(ToOwned::to_owned).collect::<Vec<_>>();
        assert_eq!(
            applied_path(&words("apply -k k8s/aikernel/overlays/tls")),
            Some("k8s/aikernel/overlays/tls")
        );
        assert_eq!(applied_path(&words("apply -f a.yaml")), Some("a.yaml"));
        assert_eq!(applied_path(&words("delete -k k8s/aikernel")), None);
    }
}
