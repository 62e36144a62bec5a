//! Steps that carry out a runbook's own words.

mod procedure;
mod restore;

use crate::{
    base::{
        assumption::{Assumption, Effect, Kind, Topic},
        redact::Redactor,
        root::Under as _,
    },
    manifest::{Object, ObjectKey, Place, Roles},
    plan::{mutants::Change, spec::declare},
    scenario::{
        runbook::{Block, Document, KubectlCall, MarkdownError, Runbook},
        steps::{
            Failure, Step, World,
            backup::{self, SlowSnapshots},
            blame, data,
            faults::{self, watch},
            redis::await_info,
            stage::{Stage, obstacles::missing_image},
            survival::unless_stalled,
        },
    },
    survival::run::{Run, tracker},
    targets::{Applied, ContainerRef, Target, WithoutProgram},
};
use cucumber::{gherkin, given, when};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The block that makes the certificates.
pub(crate) const CERTIFICATE_PROCEDURE: &str = "tls-certificates";
/// The longest that one block may take: the time-outs that its own commands name stay below it.
const LIMIT: Duration = Duration::from_secs(300);
/// So much of its last line of output is in the message of a block that fails.
const SHOWN_CHARACTERS: usize = 300;

declare!(the_runbook_is_carried_out: MayAddPods, MayAddObjects, RunsRunbook);
/// Runs the block of commands in the manifests' `README.md` whose first line is `# runbook: ` and
/// this name.
#[given(expr = "the runbook's {string} procedure has been run")]
#[when(expr = "the runbook's {string} procedure is run")]
pub(super) async fn the_runbook_is_carried_out(world: &mut World, id: String) -> Step {
    if !world.stands() {
        world.stage.only_namespaces_are_there().await?;
    }
    let (path, text) = world.stage.tree_file("README.md").await?;
    let document = Document::parse(&text, &path);
    let block = document.block(&id).map_err(|error| match &error {
        MarkdownError::NoBlock { .. } => Failure::absent(error.to_string()),
        _ => Failure::violated(error.to_string())
            .titled(&format!("the runbook's {id} cannot be read")),
    });
    let mut block = block?.clone();
    world.stage.trust().admit_script(&block.text).map_err(Failure::skipped)?;
    if let Some(mutant) = world.stage.case.mutant
        && let Change::Runbook { block: changed, without } = mutant.change
        && changed == id
    {
        block = block
            .skip_line(without, |line| line.contains(without))
            .map_err(|error| Failure::broken(error.to_string()))?;
        world.stage.mutated = true;
    }
    // Files that the runbook makes stay with the evidence of this scenario and out of the user's
    // tree.
    let backup = world.stage.evidence().folder().join("redis-backup.rdb").display().to_string();
    // Keys are no evidence: they go at once, and what is needed of them is in the cluster.
    let keys = tempfile::tempdir()
        .map_err(|error| Failure::broken(format!("no folder for keys: {error}")))?;
    let certificates = keys.path().join("redis-tls").display().to_string();
    let environment = [("BACKUP", backup.as_str()), ("CERTIFICATES", &certificates)];
    let name = format!("the runbook's {id}");
    run_block(world, &name, &block, &runbook_root(&path), &environment).await?;
    blame::record_procedure(world, name, block.place);
    Ok(())
}

declare!(the_runbook_is_carried_out_in_a_copy: MayAddPods, MayAddObjects, RunsRunbook);
/// Runs these commands of the `README.md` in a copy of the manifests, because they change files.
#[when(expr = "the runbook's {string} procedure is run in a copy of the manifests")]
async fn the_runbook_is_carried_out_in_a_copy(world: &mut World, id: String) -> Step {
    world.stage.copy_the_tree()?;
    the_runbook_is_carried_out(world, id).await
}

declare!(the_document_s_commands_are_carried_out: MayAddPods, MayAddObjects, RunsDocString);
/// Runs the shell commands below the step. In them, `kubectl` and `docker` act on this scenario,
/// and `$REPOSITORY_ROOT` is set.
#[when("the document's commands are run")]
async fn the_document_s_commands_are_carried_out(world: &mut World, step: &gherkin::Step) -> Step {
    let (block, line) = (quoted_block(world, step)?, step.position.line);
    let password = match &world.engine.run {
        Some(run) => run
            .deployment
            .endpoint(&run.master())?
            .password
            .map(|password| password.expose().to_owned()),
        None => world.stage.redis()?.role.password.and_then(|password| password.value),
    };
    let password = password.as_deref().unwrap_or_default();
    world.stage.evidence().secret(password);
    let folder = world.stage.evidence().folder().to_owned();
    run_block(
        world,
        &format!("the document's command of line {line}"),
        &block,
        &folder,
        &[("REDIS_PASSWORD", password)],
    )
    .await
}

impl Stage {
    /// Fails if a command names a workload that the config file does not let start. Its failure
    /// then says nothing about the runbook.
    fn starts_what_is_named(&self, command: &[String]) -> Step {
        let not_started = self.not_started_by_config();
        for pair in command
            .windows(2)
            .take_while(|pair| pair[1] != "--")
            .filter(|pair| pair[0] != "-n" && pair[0] != "--namespace")
        {
            let name = pair[1].rsplit(['/', '=']).next().unwrap_or_default();
            not_started
                .iter()
                .filter(|key| key.name == name)
                .try_for_each(|key| self.may_start(key))?;
        }
        Ok(())
    }

    /// Speaks from now on of what was applied, if Redis is in it: a runbook may apply a pod of its
    /// own as well.
    async fn runs_from(&mut self, folder: &Path) -> Step {
        let Ok(redis) = self.redis() else { return Ok(()) };
        let set = self.set_of(folder).await?;
        if set.get(&redis.workload).is_some() {
            self.adopt_set(set).await?;
        }
        Ok(())
    }
}

/// The commands below a step.
fn quoted_block(world: &World, step: &gherkin::Step) -> Step<Block> {
    let text =
        step.docstring.clone().ok_or_else(|| Failure::broken("the feature quotes no commands"))?;
    world.stage.trust().admit_script(&text).map_err(Failure::skipped)?;
    let line = u64::try_from(step.position.line).unwrap_or_default();
    let place = Place { line: line + 1, column: 0, ..world.stage.case.scenario.place.clone() };
    Ok(Block { place, heading: String::new(), id: None, text, edits: Vec::new() })
}

/// Waits, before the first fault, until the master is done with the snapshot for its replicas. It
/// notices the end of that later than they do, and refuses `BGSAVE` meanwhile.
async fn first_sync_is_over(world: &mut World) -> Step {
    let run = world.steady_run().await?;
    if run.has_faults() || run.view().replicas().next().is_none() {
        return Ok(());
    }
    await_info(
        world,
        world.stage.default_timeout(),
        "the snapshot for the replicas",
        "rdb_bgsave_in_progress",
        |saves| saves == 0,
    )
    .await
}

/// Runs a block, which must succeed. Where Sentinels watch a master it may give its place to
/// another.
pub(super) async fn run_block(
    world: &mut World,
    what: &str,
    block: &Block,
    directory: &Path,
    environment: &[(&str, &str)],
) -> Step {
    let own_data = world.stage.scope_of_runbooks().set.bound_data_folders();
    if let Some(folder) = own_data.iter().find(|folder| names_folder(&block.text, folder)) {
        return Err(uses_own_data(what, folder));
    }
    restore::record_procedure(world, &block.text);
    let mut slow_snapshots = SlowSnapshots::default();
    if world.engine.run.is_some() {
        let has = |wanted: &[&str]| {
            block
                .text
                .split_whitespace()
                .any(|word| wanted.iter().any(|one| word.eq_ignore_ascii_case(one)))
        };
        world.grounds.block_flushes |= has(&["flushall", "flushdb"]);
        // These commands may delete data on purpose.
        let names_claims = has(&["-k", "-f", "--kustomize", "--filename", "ns", "namespace"])
            || ["pvc", "persistentvolume"].iter().any(|kind| block.text.contains(kind));
        world.grounds.allows_loss |= has(&["flushall", "flushdb", "del", "unlink", "rm", "mv"])
            || has(&["delete"]) && names_claims;
        world.grounds.allows_loss |= has(&["down"]) && has(&["-v", "--volumes"]);
        first_sync_is_over(world).await?;
        world.inject_with(None, async |_| Ok(())).await?;
        slow_snapshots = SlowSnapshots::before(world, &block.text).await?;
        watch::mark_operation(world);
        watch::watch_redis(world, what);
        let run = world.run().await?;
        // It may lose data without ending a process, so the whole run is judged as after a fault.
        tracker::count_as_fault(&run);
        world.record_faults(&run);
    } else if world.stage.applied().is_ok() {
        faults::a_fault_begins(world, what);
    }
    let target = world.stage.target_of_runbooks().await?;
    let block = &with_target_hosts(block, target.as_ref());
    let runbook = Runbook::within(std::env::temp_dir(), world.stage.scope_of_runbooks())
        .map_err(|error| Failure::broken(error.to_string()))?;
    let root = (
        "REPOSITORY_ROOT".to_owned(),
        world.stage.case.subject.config.root().display().to_string(),
    );
    let environment = environment
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .chain([root])
        .collect();
    let running = async {
        runbook
            .run(block, target, directory, &environment, LIMIT)
            .await
            .map_err(|error| Failure::broken(error.to_string()))
    };
    let was_kept_away = is_kept_away(world).await?;
    let project_before = project_files(world);
    let began = Instant::now();
    let running = watch::RedisPoller::of(world).during(Box::pin(running));
    let output = unless_known_fault_returns(world, block, Box::pin(running)).await?;
    slow_snapshots.end(world).await?;
    for file in project_before.iter().filter(|file| content_of(&file.path) != file.content) {
        let text = format!(
            "{what} changed the files of the Compose project, which the run does not read again; \
             apply a variant instead"
        );
        world.stage.assumed.add(
            Assumption::new(Kind::Ignored, Effect::Decides, "a change of the Compose file", text)
                .about(file.topic),
        );
    }
    world.stage.evidence().file(
        &format!("{}.txt", what.replace([' ', '\''], "-")),
        format!("{}\n{}", block.text, output.transcript()),
    );
    let line = output.failed_line.map_or_else(
        || block.place.clone(),
        |line| crate::manifest::Place { line, column: 0, ..block.place.clone() },
    );
    let line = world.stage.original_place(line);
    if let Some(folder) =
        own_data.first().filter(|_| output.stderr.contains("Read-only file system"))
    {
        return Err(uses_own_data(what, folder));
    }
    if let Some(trouble) = output.trouble() {
        return Err(
            Failure::broken(format!("{what} could not be tested: {trouble}")).standing_at([line])
        );
    }
    for call in output.calls.iter().filter(|call| call.code != Some(0)) {
        world.stage.starts_what_is_named(&call.argv)?;
    }
    output.calls.iter().for_each(|call| world.stage.also_applied(&call.applied));
    if output.calls.iter().any(|call| !call.lifecycle.stopped.is_empty()) {
        world.stage.assumed.touch(Topic::Stop);
    }
    if output.calls.iter().any(|call| enters_application(&world.stage, call)) {
        world.stage.assumed.touch(Topic::Applications);
    }
    watch::poll_redis(world).await;
    if let Some(run) = &world.engine.run {
        output.calls.iter().for_each(|call| record_stops(run, call));
        world.stage.assumed.extend(run.lookup_of_stopped_name());
    }
    if output.succeeded() {
        let applied = output
            .calls
            .iter()
            .filter_map(|call| applied_from(&call.argv))
            .map(|path| directory.join(path));
        for folder in applied.filter(|path| path.is_dir()) {
            world.stage.runs_from(&folder).await?;
        }
        if was_kept_away && !is_kept_away(world).await? {
            faults::record_healing_of_redis(world, began);
        }
        return Ok(());
    }
    if let (Some(call), Ok(redis), Ok(applied)) =
        (output.calls.last(), world.stage.redis(), world.stage.applied())
        && let Some(without) = left_out_of(&call.argv, applied, &redis.workload)
    {
        return Err(missing_image(without, &without.container));
    }
    // What earlier commands printed would hide the error.
    let of_last_call = output.calls.last().map(|call| call.stderr.trim());
    let error = of_last_call
        .filter(|text| !text.is_empty() && output.stderr.trim().ends_with(text))
        .unwrap_or(output.stderr.trim());
    // redis-cli and many scripts print their errors on standard output.
    let error = if error.is_empty() {
        last_output(&output.stdout, world.evidence().redactor())
    } else {
        error.to_owned()
    };
    let failed = Failure::violated(format!("{what} fails at {line} ({}): {error}", output.ended));
    let mut failed = failed.titled(&format!("{what} fails ({})", output.ended)).standing_at([line]);
    if let Some(reason) = blame::known_reason(&error) {
        failed = failed.titled(&format!("{what} fails: {reason}"));
    }
    let Some(run) = world.engine.run.clone() else { return Err(failed) };
    if output
        .calls
        .last()
        .is_some_and(|call| !call.stderr.contains(run.plan.redis.data.dir.as_str()))
    {
        world.stage.assumed.touch(Topic::MissingFile);
    }
    run.poll().await?;
    Err(if run.saw_tilt() { unless_stalled(&run, failed) } else { failed })
}

/// Secrets are taken out first, because the cut could split one.
fn last_output(output: &str, redactor: &Redactor) -> String {
    redactor.learn_from_output(output.as_bytes());
    let output = redactor.text(output);
    let Some(line) = output.lines().rfind(|line| !line.trim().is_empty()) else {
        return "it printed nothing".to_owned();
    };
    let shown: String = line.chars().take(SHOWN_CHARACTERS).collect();
    format!("its last output: {shown}")
}

/// Whether the call has run a command in a Compose service that is no Redis or Sentinel.
fn enters_application(stage: &Stage, call: &KubectlCall) -> bool {
    let is_server = |key: &ObjectKey| {
        stage.roles().is_ok_and(|roles| roles.servers().any(|server| server.id.workload == *key))
    };
    !call.lifecycle.entered.iter().all(is_server)
}

/// A file that the run has read once, as it is before a block.
struct ProjectFile {
    path: PathBuf,
    content: Option<Vec<u8>>,
    /// The verdicts that depend on it.
    topic: Topic,
}

/// The Compose files, their env files, and the files that a service mounts.
fn project_files(world: &World) -> Vec<ProjectFile> {
    let set = world.stage.scope_of_runbooks().set;
    let services: Vec<&Object> =
        set.objects.iter().filter(|object| object.is_of_compose()).collect();
    if services.is_empty() {
        return Vec::new();
    }

    let mut of_redis = BTreeSet::new();
    for service in &services {
        of_redis
            .extend([service.place.file.to_path_buf(), service.place.file.with_file_name(".env")]);
    }
    let of_servers = set.relevant(&Roles::of(&set)).set;
    for object in of_servers.objects.iter().chain(services) {
        of_redis.extend(object.places.values().map(|place| place.file.to_path_buf()));
    }
    let places = set.objects.iter().flat_map(|object| object.places.values());
    let of_all: BTreeSet<PathBuf> = places.map(|place| place.file.to_path_buf()).collect();

    let trust = world.stage.trust();
    let mut files = Vec::new();
    for file in of_all.union(&of_redis).filter(|file| trust.admits_path(file)) {
        let path = file.under(trust.root());
        let topic = if of_redis.contains(file) { Topic::Any } else { Topic::Applications };
        files.push(ProjectFile { content: content_of(&path), path, topic });
    }
    files
}

/// `None` for anything but a regular file: a path of the project may be a device.
fn content_of(path: &Path) -> Option<Vec<u8>> {
    if path.is_file() { std::fs::read(path).ok() } else { None }
}

/// Whether Redis is stopped or scaled to zero. A procedure that ends this is a healing.
async fn is_kept_away(world: &mut World) -> Step<bool> {
    if world.engine.run.is_none() {
        return Ok(false);
    }
    let run = world.run().await?;
    let workload = run.target().get(&run.plan.redis.server.id.workload).await?;
    Ok(run.has_stopped_pods() || workload.is_none_or(|workload| workload["spec"]["replicas"] == 0))
}

/// A block applies the user's own files, with the faults that the run has repaired or left out. It
/// then ends with that fault as its cause.
async fn unless_known_fault_returns<T>(
    world: &mut World,
    block: &Block,
    running: impl Future<Output = Step<T>>,
) -> Step<T> {
    let stage = &mut world.stage;
    let has_known_fault = !stage.case.subject.starts.repaired_faults().is_empty()
        || !stage.left_out_exporters().is_empty();
    // Other procedures may let Redis crash for a while.
    let applies_files = block.text.split_whitespace().any(|word| word == "apply");
    if !applies_files || stage.case.mutant.is_some() {
        return running.await;
    }
    let Some(redis) = stage.redis().ok().filter(|_| has_known_fault) else {
        let subject = std::sync::Arc::clone(&stage.case.subject);
        return tokio::select! {
            ended = running => ended,
            () = subject.starts.new_repair() => Err(stage.leave_to_repaired_copy()),
        };
    };
    let ended = stage.while_these_start(&[redis.workload], running).await;
    ended.map_err(|failure| {
        let faults =
            failure.cause().map(|crash| stage.case.subject.starts.repaired_faults_behind(crash));
        failure.with_findings(faults.unwrap_or_default())
    })
}

/// Whether a script has a path in this folder of the machine. Other absolute paths, and those after
/// `SERVICE:`, are a container's.
fn names_folder(script: &str, folder: &Path) -> bool {
    let script = script.replace(['"', '\''], "");
    let commands = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = commands.flat_map(|line| line.split([' ', '\t', ';', '=', '>', '<']));
    let mut paths = words.filter(|word| word.contains('/') && !word.contains(':')).map(Path::new);
    paths.any(|path| {
        path.starts_with(folder)
            || path.is_relative() && path.iter().any(|part| Some(part) == folder.file_name())
    })
}

fn uses_own_data(what: &str, folder: &Path) -> Failure {
    let remedy = "reach the scenario's data with `docker compose cp` or `docker compose exec`";
    Failure::broken(format!(
        "{what} was refused: {} holds the data of your own Redis; {remedy}",
        folder.display()
    ))
}

fn record_stops(run: &Run, call: &KubectlCall) {
    call.lifecycle.stopped.iter().for_each(|container| run.record_stop(container, true));
    call.lifecycle.started.iter().for_each(|container| run.record_stop(container, false));
}

/// The container that was not started and that a command speaks of: beside Redis by its own name
/// (`-c exporter`), elsewhere by its workload's (`deployment/shop`, `app=shop`).
fn left_out_of<'a>(
    command: &[String],
    applied: &'a Applied,
    redis: &ObjectKey,
) -> Option<&'a WithoutProgram> {
    let names: Vec<&str> =
        command.iter().filter_map(|word| word.rsplit(['/', '=']).next()).collect();
    let name = |without: &'a WithoutProgram| {
        if without.owner == *redis { &without.container } else { &without.owner.name }
    };
    applied.without_program.iter().find(|without| names.contains(&name(without).as_str()))
}

/// The block with its hosts as they are called where it runs: a namespace may have another name
/// there, and a certificate must have the true one. In commands `kubectl` takes the names that the
/// manifests have.
fn with_target_hosts(block: &Block, target: &dyn Target) -> Block {
    let mut named = block.clone();
    for namespace in namespaces_in_hosts(&block.text) {
        let written = format!("any.{namespace}.svc");
        let here = target.host(&written);
        if let (Some(written), Some(here)) = (written.strip_prefix("any"), here.strip_prefix("any"))
            && written != here
            && let Ok(changed) = named.replace(written, here)
        {
            named = changed;
        }
    }
    named
}

/// Each `aikernel` of a `redis.aikernel.svc`.
fn namespaces_in_hosts(text: &str) -> BTreeSet<&str> {
    let is_of_label = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    let label = |(end, _): (usize, &str)| {
        text[..end].rsplit(|letter| !is_of_label(letter)).next().filter(|label| !label.is_empty())
    };
    text.match_indices(".svc").filter_map(label).collect()
}

/// The path of `apply -k FOLDER` or `apply -f PATH`.
fn applied_from(words: &[String]) -> Option<&str> {
    let at = words
        .iter()
        .position(|word| matches!(word.as_str(), "-k" | "--kustomize" | "-f" | "--filename"))?;
    words.get(at + 1).filter(|_| words[..at].iter().any(|word| word == "apply")).map(String::as_str)
}

/// Commands run from the repository's root: the tree is `k8s/<system>` below it.
pub(crate) fn runbook_root(runbook: &Path) -> PathBuf {
    let tree = runbook.parent().unwrap_or(runbook);
    let tree = std::fs::canonicalize(tree).unwrap_or_else(|_| tree.to_owned());
    tree.ancestors().nth(2).map_or_else(|| tree.clone(), Path::to_path_buf)
}

declare!(everything_is_deleted: InjectsFault);
/// Deletes all keys in all databases, so that a later step can restore them.
#[when("everything is deleted by FLUSHALL")]
async fn everything_is_deleted(world: &mut World) -> Step {
    for master in world.every_master().await? {
        let deleted = world.command(&master.endpoint, &["FLUSHALL"]).await;
        deleted.map_err(|failure| {
            failure.unless(Some("the data cannot be deleted to test a restore".into()))
        })?;
    }
    data::flushed(world, None);
    backup::save_deletion(world).await
}

declare!(the_dump_is_laid_into_the_data_directory: InjectsFault);
/// Saves the data with `redis-cli --rdb`, deletes all keys and puts the saved file where Redis
/// loads it at its next start.
#[when("the data is backed up and deleted, and the dump is copied into the data directory")]
async fn the_dump_is_laid_into_the_data_directory(world: &mut World) -> Step {
    let container: ContainerRef = world.stage.redis_container().await?;
    let directory = world.setting("dir").await?;
    let file = world.setting("dbfilename").await?;
    // The document's own command: where it fails the document's backup does, a folder that may not
    // be written to among the causes.
    let login = world.endpoint(0).await?;
    let command = format!(
        "exec redis-cli {} \"$@\" --rdb /tmp/dump.rdb",
        procedure::cli_flags(&world.stage.redis()?.role.server, login.port)
    );
    let mut words = vec!["sh", "-c", &command, "sh", "--no-auth-warning"];
    words.extend(login.username.iter().flat_map(|user| ["--user", user]));
    words.extend(login.password.iter().flat_map(|password| ["-a", password.expose()]));
    let output = world.stage.target().await?.exec(&container, &words, b"").await?;
    if output.code != 0 {
        let error =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned();
        let root = world
            .stage
            .place_of_field("/securityContext/readOnlyRootFilesystem")
            .filter(|_| error.contains("Read-only"));
        return Err(Failure::violated(format!("the document's backup fails: {error}"))
            .titled("the document's backup with `redis-cli --rdb` fails")
            .pointing_to(root));
    }
    // An empty dump would be ignored by everybody.
    let written = world.ledger().await?.acknowledged();
    let checked = world.stage.ask(&container, &["redis-check-rdb", "/tmp/dump.rdb"]).await?;
    let saved = checked.lines().find_map(|line| {
        line.split_once("] ")?.1.strip_suffix(" keys read")?.trim().parse::<usize>().ok()
    });
    if saved.is_none_or(|saved| saved < written) {
        return Err(Failure::violated(format!(
            "the dump holds {} keys of {written}",
            saved.map_or_else(|| "unknown".into(), |saved| saved.to_string())
        )));
    }
    everything_is_deleted(world).await?;
    world.stage.ask(&container, &["cp", "/tmp/dump.rdb", &format!("{directory}/{file}")]).await?;
    world.grounds.files_were_deleted = true;
    Ok(())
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
            left_out_of(&command, &applied, &redis).map(|without| without.container.as_str()),
            expected
        );
    }

    #[test]
    fn what_is_applied_is_known() {
        let words = |line: &str| line.split(' ').map(ToOwned::to_owned).collect::<Vec<_>>();
        assert_eq!(
            applied_from(&words("apply -k k8s/aikernel/overlays/tls")),
            Some("k8s/aikernel/overlays/tls")
        );
        assert_eq!(applied_from(&words("apply -f a.yaml")), Some("a.yaml"));
        assert_eq!(applied_from(&words("delete -k k8s/aikernel")), None);
    }
}
