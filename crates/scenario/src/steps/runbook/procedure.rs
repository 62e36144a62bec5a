//! Steps that run a document's own procedures on any manifests, and check the backups that they
//! make.
//!
//! A *procedure* here is a shell script from the document, quoted below a step. A document cannot
//! know the pod names and passwords of the user's manifests, so its procedures use variables such
//! as `$REDIS_POD`, which are set here.
//!
//! To check a backup, the *ledger* of all writes by the test's clients is compared with the data
//! that Redis holds.

use crate::steps::{
    Failure, Premise, StepResult, World, backup, blame, later_loss,
    manifests::pods::standalone_pod,
    redis::sentinels,
    runbook::{quoted_block, restore, run_block},
    world::runtime::ServerInstance,
};
use cucumber::{gherkin, then, when};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::roles::Server;
use redis_conformance_observation::observation::{WriteOutcome, WriteStreak};
use redis_conformance_plan::spec::{Property, declare};
use redis_conformance_runbook::Block;
use redis_conformance_survival::run::SurvivalRun;
use redis_conformance_target::ContainerRef;
use redis_conformance_traffic::Endpoint;
use serde_json::json;

/// The user ID of the separate Redis that is started to load a backup.
const UNPRIVILEGED_USER: u32 = 65534;
/// The default port of Redis, on which the separate Redis listens.
const DEFAULT_PORT: u16 = 6379;
/// Why the usual restore procedure does not work.
const WHY_DUMP_IS_IGNORED: &str = "copying dump.rdb into the pod and restarting it restores \
                                   nothing: Redis overwrites the file when it stops, and prefers \
                                   its append-only file or its master's data when it starts";

/// Returns the flags with which `redis-cli` reaches a server from its own container.
pub(super) fn cli_flags(server: &Server, port: u16) -> String {
    let (_client_port, tls) = server.entrance();
    let mut flags = format!("-p {port}");
    if tls.is_some()
        && let Some(ca_certificate) = server.config.value("tls-ca-cert-file")
        && let Ok(path) = shlex::try_quote(ca_certificate)
    {
        flags.push_str(&format!(" --tls --cacert {path}"));
    }
    flags
}

declare!(the_procedure_is_carried_out: MayAddPods, MayAddObjects, RunsDocString);
/// Runs the commands below with variables for the names in these manifests, such as `$NAMESPACE`
/// and `$REDIS_POD`.
#[when("the document's procedure is run")]
async fn the_procedure_is_carried_out(world: &mut World, step: &gherkin::Step) -> StepResult {
    let mut block = quoted_block(world, step)?;
    let redis = world.stage.redis()?;
    // Poll first, so that the variables name the current master.
    let run = world.await_steady_run().await?;
    run.poll().await?;
    let master = ServerInstance::from_member(&run, &run.master())?;
    // `World` can reload the run only while nothing else holds it.
    drop(run);

    let dump_file = redis.role.server.config.value("dbfilename").unwrap_or("dump.rdb");
    let mut variables = vec![
        ("NAMESPACE", redis.workload.namespace.clone()),
        ("WORKLOAD", format!("{}/{}", redis.workload.kind.to_lowercase(), redis.workload.name)),
        ("REDIS_POD", master.name.clone()),
        ("REDIS_CONTAINER", redis.container.clone()),
        ("REDIS_PASSWORD", password_or_empty(&master.endpoint)),
        ("DUMP", format!("{}/{dump_file}", redis.role.data.dir)),
    ];
    let redis_cli = cli_command(&redis.role.server, master.endpoint.port, "REDIS_PASSWORD");
    block.text = block.text.replace("$REDIS_CLI", &redis_cli);
    if block.text.contains("$SENTINEL_") {
        add_sentinel_variables(world, &mut block, &mut variables).await?;
    }

    world.stage.note(
        "the procedure is the document's, with the pod names and password of these manifests",
    );
    let variables: Vec<(&str, &str)> =
        variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let folder = world.stage.folder_of_blocks().await?;
    let name = format!("the document's procedure of line {}", step.position.line);
    run_block(world, &name, &block, &folder, &variables).await
}

/// Adds the variables that name the first Sentinel, and expands `$SENTINEL_CLI` in the block.
async fn add_sentinel_variables(
    world: &mut World,
    block: &mut Block,
    variables: &mut Vec<(&'static str, String)>,
) -> StepResult {
    variables.push(("SENTINEL_MASTER", sentinels::require_monitored_master(world).await?.name));

    let roles = world.stage.roles()?;
    let instances = world.every_sentinel().await?;
    let (instance, role) = instances
        .first()
        .zip(roles.sentinels.first())
        .ok_or_else(|| Failure::broken("no Sentinel runs"))?;
    variables.push(("SENTINEL_POD", instance.name.clone()));
    variables.push(("SENTINEL_CONTAINER", instance.container.container.clone()));
    variables.push(("SENTINEL_PASSWORD", password_or_empty(&instance.endpoint)));

    let sentinel_cli = cli_command(&role.server, instance.endpoint.port, "SENTINEL_PASSWORD");
    block.text = block.text.replace("$SENTINEL_CLI", &sentinel_cli);
    Ok(())
}

fn password_or_empty(endpoint: &Endpoint) -> String {
    endpoint.password.as_ref().map_or_default(|password| password.expose().to_owned())
}

/// Returns a call of `redis-cli` that logs in with the password in this shell variable, unless the
/// variable is empty. The result looks like `redis-cli -p 6379 ${PASSWORD:+-a "$PASSWORD"}`.
fn cli_command(server: &Server, port: u16, variable: &str) -> String {
    format!("redis-cli {} ${{{variable}:+-a \"${variable}\"}}", cli_flags(server, port))
}

declare!(a_new_redis_has_every_write: ChecksBackup);
/// Starts a separate Redis of the same image from this backup file, and reads back all acknowledged
/// writes there.
#[then(expr = "a new Redis that loads {string} has every acknowledged write")]
async fn a_new_redis_has_every_write(world: &mut World, file: String) -> StepResult {
    // An untrusted change may name only a file in the scenario's own folder.
    if world.stage.trust().is_confined() && file.contains('/') {
        return Err(Failure::skipped(world.stage.trust().refuse_path(file.as_ref())));
    }

    let path = world.stage.folder_of_blocks().await?.join(&file);
    let backup = tokio::fs::read(world.stage.scratch().await?.locate(&path)).await;
    let backup = backup.map_err(|error| {
        Failure::violated(format!("the backup {file} cannot be read: {error}"))
            .titled("the procedure leaves no backup that can be read")
    })?;

    let endpoint = start_redis_from_backup(world, &file, &backup).await?;
    let client = world.get_or_start_client().await?;
    let ledger = world.stop_clients_and_get_ledger().await?;
    let wait_until_loaded = Until::within(world.stage.default_timeout()).met::<_, Failure, _>(
        format!("a new Redis to load {file}"),
        || async {
            let reply = client.command(&endpoint, &["PING"]).await?;
            Ok(if reply.is_pong() { Look::Ready(()) } else { Look::NotYet(reply.to_string()) })
        },
    );
    wait_until_loaded.await.map_err(backup_not_tested)?;

    let comparison = client.compare(&ledger, &endpoint).await?;
    if !comparison.is_whole() {
        return Err(Failure::violated(format!("the backup {file} is incomplete: {comparison}"))
            .titled(&format!("in the backup, {}", comparison.summary())));
    }
    world.stage.note(format!(
        "a separate Redis loaded all {} acknowledged writes from the backup",
        ledger.acknowledged()
    ));
    Ok(())
}

/// Starts a pod with the image of Redis and copies the backup into it. Returns the address at which
/// that Redis will answer once it has loaded the backup.
async fn start_redis_from_backup(
    world: &mut World,
    file: &str,
    backup: &[u8],
) -> StepResult<Endpoint> {
    let redis = world.stage.redis()?;
    let redis_object = world.stage.redis_object()?;
    let target = world.stage.target().await?;

    let start_script = "until [ -f /backup/dump.rdb ]; do sleep 0.1; done; exec redis-server \
                        --dir /backup --protected-mode no";
    let container_spec = json!({
        "name": "redis",
        "image": redis_object.at(&format!("{}/image", redis.container_pointer())),
        "command": ["sh", "-c", start_script],
        "volumeMounts": [{ "name": "backup", "mountPath": "/backup" }],
    });
    let namespace = redis.workload.namespace;
    let labels = json!({});
    let mut pod =
        standalone_pod(&namespace, "restored-backup", &labels, UNPRIVILEGED_USER, container_spec);
    pod.json["spec"]["volumes"] = json!([{ "name": "backup", "emptyDir": {} }]);
    target.apply(std::slice::from_ref(&pod)).await?;
    let address = world.stage.await_pod_address(&pod.key()).await.map_err(backup_not_tested)?;

    // The backup arrives on standard input. It gets its final name only when it is complete,
    // because the start script waits for that name.
    let copy_script =
        format!("head -c {} > /backup/part && mv /backup/part /backup/dump.rdb", backup.len());
    let container = ContainerRef { namespace, pod: pod.name().into(), container: "redis".into() };
    let output = target.exec(&container, &["sh", "-c", &copy_script], backup).await?;
    if output.code != 0 {
        return Err(Failure::broken(format!(
            "{file} cannot be copied to {container}: {}",
            String::from_utf8_lossy(&output.stderr)
        )));
    }
    Ok(Endpoint::new(address, DEFAULT_PORT))
}

/// Makes the failure inconclusive, because a separate Redis that does not start says nothing about
/// the backup.
fn backup_not_tested(failure: Failure) -> Failure {
    failure.undecided_if(Some("the backup could not be tested".into()))
}

declare!(the_restore_works: ChecksRestore);
/// Reads back all acknowledged writes after a restore. If the data was neither deleted nor
/// replaced, the scenario is not tested.
#[then("the restore brings back every acknowledged write")]
async fn the_restore_works(world: &mut World) -> StepResult {
    let failure_if_ignored = None;
    check_restore(world, failure_if_ignored).await
}

declare!(the_restore_works_or_is_ignored: ChecksRestore);
/// For a document that gives no restore. If no write is back, the scenario is not tested; if only
/// some are, it fails.
#[then("the restore brings back every acknowledged write, or Redis ignores the file")]
async fn the_restore_works_or_is_ignored(world: &mut World) -> StepResult {
    let reason = format!(
        "{WHY_DUMP_IS_IGNORED}; add your own procedures to README.md as the blocks `# runbook: \
         backup` and `# runbook: restore`"
    );
    let failure_if_ignored = Failure::lacks_input("restore", reason);
    check_restore(world, Some(failure_if_ignored)).await
}

impl World {
    /// Starts clients if the next check is that of a restore, and no step has deleted the data.
    /// Their writes are newer than the backup, so a restore that replaces the data loses them. That
    /// loss shows that the restore has taken place.
    pub(in crate::steps) async fn start_clients_before_restore(
        &self,
        run: &SurvivalRun,
    ) -> StepResult {
        // A step's role is `Given`, `When` or `Then`, also if the step begins with `And`.
        let later_steps = self.stage.case.scenario.steps.with_roles().skip(self.step_index + 1);
        let mut next_checks = later_steps.take_while(|(_, role)| *role != gherkin::StepType::When);
        let checks_restore = next_checks.any(|(step, _)| Property::ChecksRestore.applies_to(step));
        if checks_restore && !self.premises.data_was_deleted {
            run.start_clients().await?;
        }
        Ok(())
    }
}

/// Fails unless all acknowledged writes are back. If no write at all is back, `failure_if_ignored`
/// is returned instead of the violation.
async fn check_restore(world: &mut World, failure_if_ignored: Option<Failure>) -> StepResult {
    let (_ledger, comparison) = world.await_recovery_and_compare().await?;
    if comparison.is_whole() {
        return qualify_complete_restore(world).await;
    }

    let is_partly_restored = !comparison.is_lost();
    let failure = if is_partly_restored {
        Failure::violated(format!("the restore is incomplete: {comparison}"))
            .titled(&format!("after the restore, {}", comparison.summary()))
    } else if let Some(failure) = failure_if_ignored {
        failure
    } else {
        restore::nothing_restored_failure(world).await
    };
    let location = match blame::last_procedure(world) {
        Some(procedure) => Some(procedure.place.clone()),
        // Redis prefers its append-only file to a dump, so that setting is the likely cause.
        None => world.stage.place_of_setting(&["appendonly"]),
    };
    Err(failure.pointing_to(location))
}

/// Records how much it proves that all writes are there after a restore. A restore that does
/// nothing gives the same result, so the scenario may pass only if the data was deleted or replaced
/// before.
async fn qualify_complete_restore(world: &mut World) -> StepResult {
    let run = world.get_or_start_run().await?;
    let has_flushed = world.premises.commands_may_flush;
    let lost_later_writes = run
        .observation()
        .shards
        .iter()
        .all(|shard| shows_replaced_data(&shard.writes, has_flushed));
    world.require_premise(Premise::DataGone, world.premises.data_was_deleted || lost_later_writes);
    backup::add_caveat_for_old_snapshot(world);
    // A restore is meant to lose the writes that came after the backup.
    world.premises.allows_loss = true;
    // `World` can reload the run only while nothing else holds it.
    drop(run);

    Box::pin(later_loss::qualify_kept_writes(world)).await
}

/// Whether the outcomes of the writes after the backup show that the data of a shard was replaced.
/// A streak is a series of writes with the same outcome. `has_flushed` says that one of the
/// procedures has `FLUSHALL` or `FLUSHDB`; then any lost write is enough.
fn shows_replaced_data(writes: &[WriteStreak], has_flushed: bool) -> bool {
    let is_lost = |streak: &WriteStreak| streak.outcome == WriteOutcome::Lost;
    // A failover alone loses the latest writes. Only a restore loses the earliest ones.
    let first_streak =
        writes.iter().find(|streak| !matches!(streak.outcome, WriteOutcome::Failed(_)));
    first_streak.is_some_and(is_lost) || (has_flushed && writes.iter().any(is_lost))
}
