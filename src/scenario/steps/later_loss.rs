//! Says on the tick what may still take away the writes that a check has just read back.

use crate::{
    manifest::{
        Index, Roles, Workload,
        roles::{Call, Command, Script, Server},
    },
    scenario::steps::{Step, World, faults::milder::qualify},
    survival::run::peers,
};

pub(super) async fn qualify_kept_writes(world: &mut World) -> Step {
    if let Some(reason) = deleting_script(world).await? {
        qualify(world, "unless a script deletes them later", reason);
    }

    let run = world.run().await?;
    if let Some((key, left)) = Box::pin(run.first_to_expire()).await? {
        qualify(world, "until they expire", format!("{key} was written without a time to live, and expires in {} s", left.as_secs()));
    }
    Ok(())
}

/// Names the first command of the manifests that deletes keys of this Redis in bulk.
async fn deleting_script(world: &mut World) -> Step<Option<String>> {
    let set = world.stage.whole_set().await?;
    let redis = world.stage.redis()?.role;
    let index = Index::of(&set);
    let roles = Roles::of_index(&index);
    let own: Vec<&Server> = peers(&roles, &redis).into_iter().map(|(server, _)| server).collect();

    let running = set.workloads().filter(|workload| workload.object.json["spec"]["suspend"] != true && workload.replicas() != Some(0));
    for workload in running {
        for container in workload.containers() {
            let commands = Script::all_commands(&index, &container);
            let Some(command) = bulk_deletion(&commands) else { continue };
            if !is_for_another_redis(&workload, &Call::all_of(&index, &container), &own, &roles) {
                return Ok(Some(format!("the command at {} deletes or expires keys", command.place)));
            }
        }
    }
    Ok(None)
}

/// Whether a container runs beside another Redis or names one, and does neither for ours.
fn is_for_another_redis(workload: &Workload<'_>, calls: &[Call], own: &[&Server], roles: &Roles) -> bool {
    let key = workload.object.key();
    let is_named = |server: &Server| server.services.iter().any(|service| calls.iter().any(|call| call.names(service)));
    let is_meant = |server: &Server| server.id.workload == key || is_named(server);
    !own.iter().copied().any(is_meant) && roles.redis.iter().any(|redis| is_meant(&redis.server))
}

/// A command that empties a database, or removes keys that the script has listed.
fn bulk_deletion(commands: &[Command]) -> Option<&Command> {
    let requests = || commands.iter().filter(|command| command.is_redis_cli());
    if let Some(flush) = requests().find(|command| names_any(command, &["flushall", "flushdb"]) && !command.has_argument("acl")) {
        return Some(flush);
    }
    if !requests().any(|command| names_any(command, &["keys", "scan"])) {
        return None;
    }
    commands.iter().find(|command| names_any(command, &["del", "unlink", "expire", "pexpire"]))
}

fn names_any(command: &Command, words: &[&str]) -> bool {
    words.iter().any(|word| command.is_given(word))
}
