//! Steps that run the commands of a runbook exactly as they are written.
//!
//! The commands are a code block in the manifests' `README.md` (the *runbook*), or the doc string
//! of a step, which quotes the *document* that the feature file tests. `execution.rs` runs such a
//! block. This file also has the steps that delete the data, so that a restore can be tested.

mod execution;
mod procedure;
mod restore;

use crate::steps::{Failure, StepResult, World, backup, blame, data, stage::BACKUP_FILE};
use cucumber::{gherkin, given, when};
pub(super) use execution::run_block;
use redis_conformance_manifest::Place;
use redis_conformance_plan::{mutants::Change, spec::declare};
use redis_conformance_runbook::{Block, Document, MarkdownError};
use redis_conformance_target::ContainerRef;

/// The name of the runbook's block that creates the TLS certificates.
pub const CERTIFICATE_PROCEDURE: &str = "tls-certificates";

declare!(the_runbook_is_carried_out: MayAddPods, MayAddObjects, RunsRunbook);
/// Runs the block of commands in the manifests' `README.md` whose first line is `# runbook: ` and
/// this name.
#[given(expr = "the runbook's {string} procedure has been run")]
#[when(expr = "the runbook's {string} procedure is run")]
pub(super) async fn the_runbook_is_carried_out(world: &mut World, id: String) -> StepResult {
    let has_deployment_begun = world.stands();
    if !has_deployment_begun {
        world.stage.apply_only_namespaces().await?;
    }

    let (path, text) = world.stage.read_system_file("README.md").await?;
    let block = find_block(&Document::parse(&text, &path), &id)?;
    // A run that tests an untrusted change may not execute every script.
    world.stage.trust().check_script(&block.text).map_err(Failure::skipped)?;
    let block = apply_mutant(world, &id, block)?;

    let scratch = world.stage.scratch().await?;
    let backup_path = world.stage.folder_of_blocks().await?.join(BACKUP_FILE).display().to_string();
    // Each procedure gets a new path for its keys, so that it can create that folder.
    let keys_folder = tempfile::tempdir_in(scratch.temp_dir())
        .map_err(|error| Failure::broken(format!("no folder for keys: {error}")))?;
    let certificates_path = keys_folder.path().join("redis-tls").display().to_string();
    let variables = [("BACKUP", backup_path.as_str()), ("CERTIFICATES", &certificates_path)];

    let name = format!("the runbook's {id}");
    let folder = scratch.copy_of(&world.stage.case.subject.root_of_runbook());
    run_block(world, &name, &block, &folder, &variables).await?;
    // If the next check fails, it points at this block.
    blame::record_procedure(world, name, block.place);
    Ok(())
}

/// Returns the block with this name. If there is none, the check is skipped. A malformed block is a
/// violation.
fn find_block(document: &Document, id: &str) -> StepResult<Block> {
    match document.block(id) {
        Ok(block) => Ok(block.clone()),
        Err(error @ MarkdownError::NoBlock { .. }) => Err(Failure::absent(error.to_string())),
        Err(error) => Err(Failure::violated(error.to_string())
            .titled(&format!("the runbook's {id} cannot be read"))),
    }
}

/// If the scenario's mutant removes a line from this block, returns the block without that line. A
/// *mutant* is a deliberate mistake, which shows whether a scenario can fail.
fn apply_mutant(world: &mut World, id: &str, block: Block) -> StepResult<Block> {
    if let Some(mutant) = world.stage.case.mutant
        && let Change::Runbook { block: mutated_id, without: removed_text } = mutant.change
        && mutated_id == id
    {
        let mutated_block = block
            .skip_line(removed_text, |line| line.contains(removed_text))
            .map_err(|error| Failure::broken(error.to_string()))?;
        world.stage.is_mutated = true;
        return Ok(mutated_block);
    }
    Ok(block)
}

declare!(the_runbook_is_carried_out_in_a_copy: MayAddPods, MayAddObjects, RunsRunbook);
/// Runs these commands of the `README.md`. Later steps read the files of the manifests as the
/// commands have left them.
#[when(expr = "the runbook's {string} procedure is run in a copy of the manifests")]
async fn the_runbook_is_carried_out_in_a_copy(world: &mut World, id: String) -> StepResult {
    world.stage.use_copy_of_tree().await?;
    the_runbook_is_carried_out(world, id).await
}

declare!(the_document_s_commands_are_carried_out: MayAddPods, MayAddObjects, RunsDocString);
/// Runs the shell commands below the step, in a copy of the repository. In them, `kubectl` and
/// `docker` act on this scenario.
#[when("the document's commands are run")]
async fn the_document_s_commands_are_carried_out(
    world: &mut World,
    step: &gherkin::Step,
) -> StepResult {
    let block = quoted_block(world, step)?;
    let password = master_password(world)?.unwrap_or_default();
    // Register the password, so that it is redacted in the evidence.
    world.stage.evidence().secret(&password);

    let name = format!("the document's command of line {}", step.position.line);
    let folder = world.stage.folder_of_blocks().await?;
    run_block(world, &name, &block, &folder, &[("REDIS_PASSWORD", password.as_str())]).await
}

/// Returns the password of the running master, or else the one in the manifests.
fn master_password(world: &World) -> StepResult<Option<String>> {
    if let Some(run) = &world.engine.run {
        let endpoint = run.deployment.endpoint(&run.master())?;
        return Ok(endpoint.password.map(|password| password.expose().to_owned()));
    }
    let redis = world.stage.redis()?;
    Ok(redis.role.password.and_then(|password| password.value))
}

/// Returns the commands in the doc string below a step.
fn quoted_block(world: &World, step: &gherkin::Step) -> StepResult<Block> {
    let text =
        step.docstring.clone().ok_or_else(|| Failure::broken("the feature quotes no commands"))?;
    world.stage.trust().check_script(&text).map_err(Failure::skipped)?;

    let line_of_step = u64::try_from(step.position.line).unwrap_or_default();
    let place =
        Place { line: line_of_step + 1, column: 0, ..world.stage.case.scenario.place.clone() };
    Ok(Block { place, heading: String::new(), id: None, text, edits: Vec::new() })
}

declare!(everything_is_deleted: InjectsFault);
/// Deletes all keys in all databases, so that a later step can restore them.
#[when("everything is deleted by FLUSHALL")]
async fn everything_is_deleted(world: &mut World) -> StepResult {
    for master in world.every_master().await? {
        let reply = world.command(&master.endpoint, &["FLUSHALL"]).await;
        // A Redis that forbids `FLUSHALL` violates nothing, but the restore cannot be tested on it.
        // `unless` turns the failure into a skip with this reason.
        reply.map_err(|failure| {
            failure.unless(Some("the data cannot be deleted to test a restore".into()))
        })?;
    }
    let all_databases = None;
    data::record_flush(world, all_databases);
    backup::replace_snapshots_after_deletion(world).await
}

declare!(the_dump_is_laid_into_the_data_directory: InjectsFault);
/// Saves the data with `redis-cli --rdb`, deletes all keys and puts the saved file where Redis
/// loads it at its next start.
#[when("the data is backed up and deleted, and the dump is copied into the data directory")]
async fn the_dump_is_laid_into_the_data_directory(world: &mut World) -> StepResult {
    let container: ContainerRef = world.stage.redis_container().await?;
    let directory = world.first_master_setting("dir").await?;
    let file = world.first_master_setting("dbfilename").await?;

    save_dump(world, &container).await?;
    require_complete_dump(world, &container).await?;

    everything_is_deleted(world).await?;
    world
        .stage
        .exec_stdout(&container, &["cp", "/tmp/dump.rdb", &format!("{directory}/{file}")])
        .await?;
    // The copy has replaced the snapshot that Redis had saved itself.
    world.premises.files_were_deleted = true;
    Ok(())
}

/// Runs `redis-cli --rdb` in the container. This is the document's own command, so if it fails, for
/// example on a read-only folder, then the document's backup fails too.
async fn save_dump(world: &mut World, container: &ContainerRef) -> StepResult {
    let database = 0;
    let endpoint = world.endpoint(database).await?;
    let flags = procedure::cli_flags(&world.stage.redis()?.role.server, endpoint.port);
    // The arguments after the second `sh`, which include the login, become `"$@"` of the script.
    let script = format!("exec redis-cli {flags} \"$@\" --rdb /tmp/dump.rdb");
    let mut command = vec!["sh", "-c", &script, "sh", "--no-auth-warning"];
    if let Some(user) = &endpoint.username {
        command.extend(["--user", user.as_str()]);
    }
    if let Some(password) = &endpoint.password {
        command.extend(["-a", password.expose()]);
    }

    let output = world.stage.target().await?.exec(container, &command, b"").await?;
    if output.code == 0 {
        return Ok(());
    }

    let error = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned();
    let location = if error.contains("Read-only") {
        world.stage.place_of_field("/securityContext/readOnlyRootFilesystem")
    } else {
        None
    };
    Err(Failure::violated(format!("the document's backup fails: {error}"))
        .titled("the document's backup with `redis-cli --rdb` fails")
        .pointing_to(location))
}

/// Fails unless the dump has a key for each acknowledged write. With an empty dump, every Redis
/// would seem to ignore the file.
async fn require_complete_dump(world: &mut World, container: &ContainerRef) -> StepResult {
    // The ledger lists the writes of the test's clients.
    let acknowledged_writes = world.stop_clients_and_get_ledger().await?.acknowledged();
    let report = world.stage.exec_stdout(container, &["redis-check-rdb", "/tmp/dump.rdb"]).await?;

    let saved_keys = match report.lines().find_map(parse_key_count) {
        Some(count) if count >= acknowledged_writes => return Ok(()),
        Some(count) => count.to_string(),
        None => "unknown".to_owned(),
    };
    Err(Failure::violated(format!("the dump holds {saved_keys} keys of {acknowledged_writes}")))
}

/// Parses a line of `redis-check-rdb` such as `[info] 120 keys read`.
fn parse_key_count(line: &str) -> Option<usize> {
    let (_, message) = line.split_once("] ")?;
    message.strip_suffix(" keys read")?.trim().parse().ok()
}
