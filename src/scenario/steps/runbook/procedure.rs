//! Steps that run a document's own procedures on any manifests, and check the backups that they
//! make.

use crate::{
    base::wait::{Look, Until},
    manifest::roles::Server,
    plan::spec::{Property, declare},
    scenario::steps::{
        Failure, Premise, Step, World, backup, blame, later_loss,
        manifests::pods::lone_pod,
        redis::sentinels,
        runbook::{quoted_block, restore, run_block},
        world::runtime::Instance,
    },
    survival::{
        observation::{WriteOutcome, Writes},
        run::Run,
        traffic::Endpoint,
    },
    targets::{Capability, ContainerRef},
};
use cucumber::{gherkin, then, when};
use serde_json::json;

/// The flags with which `redis-cli` reaches a server from its own container.
pub(super) fn cli_flags(server: &Server, port: u16) -> String {
    let tls = server.entrance().1;
    let authority = tls
        .and(server.config.value("tls-ca-cert-file"))
        .and_then(|path| shlex::try_quote(path).ok());
    let authority = authority.map(|path| format!(" --tls --cacert {path}"));
    format!("-p {port}{}", authority.unwrap_or_default())
}

declare!(the_procedure_is_carried_out: MayAddPods, MayAddObjects, RunsDocString);
/// Runs the commands below with variables for the names in these manifests, such as `$NAMESPACE`
/// and `$REDIS_POD`.
#[when("the document's procedure is run")]
async fn the_procedure_is_carried_out(world: &mut World, step: &gherkin::Step) -> Step {
    let mut block = quoted_block(world, step)?;
    let (redis, run) = (world.stage.redis()?, world.steady_run().await?);
    run.poll().await?;
    let master = Instance::of(&run, &run.master())?;
    drop(run);
    let password = |endpoint: &Endpoint| {
        endpoint.password.as_ref().map(|password| password.expose().to_owned()).unwrap_or_default()
    };
    let dump = format!(
        "{}/{}",
        redis.role.data.dir,
        redis.role.server.config.value("dbfilename").unwrap_or("dump.rdb")
    );
    let mut variables = vec![
        ("NAMESPACE", redis.workload.namespace.clone()),
        ("WORKLOAD", format!("{}/{}", redis.workload.kind.to_lowercase(), redis.workload.name)),
        ("REDIS_POD", master.name.clone()),
        ("REDIS_CONTAINER", redis.container.clone()),
        ("REDIS_PASSWORD", password(&master.endpoint)),
        ("DUMP", dump),
    ];
    let cli = |server: &Server, port, variable: &str| {
        format!("redis-cli {} ${{{variable}:+-a \"${variable}\"}}", cli_flags(server, port))
    };
    block.text = block
        .text
        .replace("$REDIS_CLI", &cli(&redis.role.server, master.endpoint.port, "REDIS_PASSWORD"));
    if block.text.contains("$SENTINEL_") {
        variables.push(("SENTINEL_MASTER", sentinels::monitor(world).await?.name));
        let (roles, sentinels) = (world.stage.roles()?, world.every_sentinel().await?);
        let (member, sentinel) = sentinels
            .first()
            .zip(roles.sentinels.first())
            .ok_or_else(|| Failure::broken("no Sentinel runs"))?;
        variables.push(("SENTINEL_POD", member.name.clone()));
        variables.push(("SENTINEL_CONTAINER", member.container.container.clone()));
        variables.push(("SENTINEL_PASSWORD", password(&member.endpoint)));
        block.text = block.text.replace(
            "$SENTINEL_CLI",
            &cli(&sentinel.server, member.endpoint.port, "SENTINEL_PASSWORD"),
        );
    }
    world.stage.note(
        "the procedure is the document's, with the pod names and password of these manifests",
    );
    let variables: Vec<(&str, &str)> =
        variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let folder = world.stage.evidence().folder().to_owned();
    run_block(
        world,
        &format!("the document's procedure of line {}", step.position.line),
        &block,
        &folder,
        &variables,
    )
    .await
}

declare!(a_new_redis_has_every_write: ChecksBackup);
/// Starts a separate Redis of the same image from this backup file, and reads back all acknowledged
/// writes there.
#[then(expr = "a new Redis that loads {string} has every acknowledged write")]
async fn a_new_redis_has_every_write(world: &mut World, file: String) -> Step {
    if world.stage.trust().is_confined() && file.contains('/') {
        return Err(Failure::skipped(world.stage.trust().refuse_path(file.as_ref())));
    }
    let backup = tokio::fs::read(world.stage.evidence().folder().join(&file)).await;
    let backup = backup.map_err(|error| {
        Failure::violated(format!("the backup {file} cannot be read: {error}"))
            .titled("the procedure leaves no backup that can be read")
    })?;
    let (redis, object, target) =
        (world.stage.redis()?, world.stage.redis_object()?, world.stage.target().await?);
    let start = "until [ -f /backup/dump.rdb ]; do sleep 0.1; done; exec redis-server --dir \
                 /backup --protected-mode no";
    let container = json!({
        "name": "redis", "image": object.at(&format!("{}/image", redis.container_pointer())), "command": ["sh", "-c", start],
        "volumeMounts": [{ "name": "backup", "mountPath": "/backup" }],
    });
    let mut pod =
        lone_pod(&redis.workload.namespace, "restored-backup", &json!({}), 65534, container);
    pod.json["spec"]["volumes"] = json!([{ "name": "backup", "emptyDir": {} }]);
    target.apply(std::slice::from_ref(&pod)).await?;
    let untried =
        |failure: Failure| failure.undecided_if(Some("the backup could not be tested".into()));
    let endpoint = Endpoint::new(world.stage.address_of(&pod.key()).await.map_err(untried)?, 6379);
    let container = ContainerRef {
        namespace: redis.workload.namespace,
        pod: pod.name().into(),
        container: "redis".into(),
    };
    let copy =
        format!("head -c {} > /backup/part && mv /backup/part /backup/dump.rdb", backup.len());
    let copied = target.exec(&container, &["sh", "-c", &copy], &backup).await?;
    if copied.code != 0 {
        return Err(Failure::broken(format!(
            "{file} cannot be copied to {container}: {}",
            String::from_utf8_lossy(&copied.stderr)
        )));
    }
    let (client, ledger) = (world.client().await?, world.ledger().await?);
    let loaded = Until::within(world.stage.default_timeout()).met::<_, Failure, _>(
        format!("a new Redis to load {file}"),
        || async {
            let reply = client.command(&endpoint, &["PING"]).await?;
            Ok(if reply.is_pong() { Look::Ready(()) } else { Look::NotYet(reply.to_string()) })
        },
    );
    loaded.await.map_err(untried)?;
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

declare!(the_restore_works: ChecksRestore);
/// Reads back all acknowledged writes after a restore. If the data was neither deleted nor
/// replaced, the scenario is not tested.
#[then("the restore brings back every acknowledged write")]
async fn the_restore_works(world: &mut World) -> Step {
    check_restore(world, None).await
}

declare!(the_restore_works_or_is_ignored: ChecksRestore);
/// For a document that gives no restore. If no write is back, the scenario is not tested; if only
/// some are, it fails.
#[then("the restore brings back every acknowledged write, or Redis ignores the file")]
async fn the_restore_works_or_is_ignored(world: &mut World) -> Step {
    let reason = format!(
        "{IGNORED}; add your own procedures to README.md as the blocks `# runbook: backup` and `# \
         runbook: restore`"
    );
    check_restore(world, Some(Failure::unsupported(Capability::Field("restore".into()), reason)))
        .await
}

const IGNORED: &str = "copying dump.rdb into the pod and restarting it restores nothing: Redis \
                       overwrites the file when it stops, and prefers its append-only file or its \
                       master's data when it starts";

impl World {
    /// Starts clients if the next check is that of a restore, and no step has deleted the data.
    /// Their writes are newer than the backup, so a restore that replaces the data loses them.
    pub(in crate::scenario::steps) async fn write_past_the_backup(&self, run: &Run) -> Step {
        let later = self.stage.case.scenario.steps.with_roles().skip(self.step + 1);
        let mut checks = later.take_while(|(_, role)| *role != gherkin::StepType::When);
        if !self.grounds.data_was_deleted
            && checks.any(|(step, _)| Property::ChecksRestore.is_of(step))
        {
            run.start_clients().await?;
        }
        Ok(())
    }
}

/// `if_ignored` replaces the violation if no write is back.
async fn check_restore(world: &mut World, if_ignored: Option<Failure>) -> Step {
    let (_, comparison) = world.comparison().await?;
    if comparison.is_whole() {
        let run = world.run().await?;
        let is_lost = |writes: &Writes| writes.outcome == WriteOutcome::Lost;
        // A failover alone loses the last writes. Only a restore loses the first.
        let is_replaced = |writes: &[Writes]| {
            let first =
                writes.iter().find(|writes| !matches!(writes.outcome, WriteOutcome::Failed(_)));
            first.is_some_and(is_lost) || world.grounds.block_flushes && writes.iter().any(is_lost)
        };
        let lost_later_writes =
            run.observation.borrow().shards.iter().all(|shard| is_replaced(&shard.writes));
        world.premise(Premise::DataGone, world.grounds.data_was_deleted || lost_later_writes);
        backup::qualify_restore(world);
        world.grounds.allows_loss = true;
        drop(run);
        return Box::pin(later_loss::qualify_kept_writes(world)).await;
    }
    let failure = match if_ignored {
        _ if !comparison.is_lost() => {
            Failure::violated(format!("the restore is incomplete: {comparison}"))
                .titled(&format!("after the restore, {}", comparison.summary()))
        }
        Some(failure) => failure,
        None => restore::nothing_restored(world).await,
    };
    let procedure = blame::last_procedure(world).map(|procedure| procedure.place.clone());
    Err(failure.pointing_to(procedure.or_else(|| world.stage.place_of_setting(&["appendonly"]))))
}
