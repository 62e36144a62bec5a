//! Asks Redis what became of the commands of a job. Its script may discard what `redis-cli` prints.

use crate::{
    manifest::{
        Index, ObjectKey, Workload,
        roles::{Command, Script, Server},
    },
    scenario::steps::{Step, World, caveat, later_loss::is_for_another_redis, words},
    survival::run::CommandStats,
};
use std::collections::BTreeSet;

/// Scripts repeat these until Redis is up, the run sends them too, or Redis does not count them.
const UNCOUNTED: [&str; 8] =
    ["auth", "cluster", "hello", "info", "ping", "role", "select", "sentinel"];

/// The Redis commands in the scripts of a job, and their counts before it ran.
pub(super) struct JobCommands {
    job: ObjectKey,
    names: BTreeSet<String>,
    /// `None` if Redis could not be asked.
    before: Option<CommandStats>,
}

impl JobCommands {
    /// `None` if the job has no such commands, or sends them to another Redis.
    pub(super) async fn watch(world: &World, job: &ObjectKey) -> Step<Option<Self>> {
        let set = world.stage.set()?;
        let (Some(workload), Some(run)) =
            (set.get(job).and_then(Workload::of), world.engine.run.clone())
        else {
            return Ok(None);
        };
        let index = Index::of(&set);
        let roles = world.stage.roles()?;
        let own: Vec<&Server> = run.deployment.servers.iter().map(|server| &server.role).collect();

        let containers = workload
            .containers()
            .filter(|container| !is_for_another_redis(&index, container, &own, &roles));
        let commands: Vec<Command> =
            containers.flat_map(|container| Script::all_commands(&index, &container)).collect();
        let names: BTreeSet<String> =
            commands.iter().filter(|command| command.is_redis_cli()).filter_map(name_in).collect();
        if names.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self { job: job.clone(), names, before: run.command_stats().await? }))
    }

    /// For a job that succeeded and logged no error.
    pub(super) async fn qualify_success(self, world: &mut World) -> Step {
        let Self { job, names, before } = self;
        let Some(run) = world.engine.run.clone() else { return Ok(()) };
        let both = before.zip(run.command_stats().await?);
        let count_of = |name: &String| {
            let (before, after) = both.as_ref()?;
            Some((name.to_uppercase(), after.since(before, name)?))
        };
        let Some(counts) = names.iter().map(count_of).collect::<Option<Vec<_>>>() else {
            let reason = format!(
                "{job} exits with 0, and Redis could not be asked whether it ran its commands"
            );
            caveat::add(world, format!("perhaps without the commands of {}", job.name), reason);
            return Ok(());
        };

        if let Some((name, _)) =
            counts.iter().find(|(_, count)| count.failed > 0 && count.succeeded == 0)
        {
            let reason = format!(
                "{job} exits with 0, and Redis answered each {name} with an error meanwhile; call \
                 `redis-cli -e`"
            );
            caveat::add(world, format!("although Redis refused {name}"), reason);
        } else if counts.iter().all(|(_, count)| count.succeeded == 0) {
            let names: Vec<&str> = counts.iter().map(|(name, _)| name.as_str()).collect();
            let reason =
                format!("{job} exits with 0, and Redis ran no {} meanwhile", names.join(" or "));
            caveat::add(world, format!("although Redis ran no command of {}", job.name), reason);
        }
        Ok(())
    }
}

/// The Redis command that a call of `redis-cli` sends, in lower case.
fn name_in(call: &Command) -> Option<String> {
    const WITH_VALUE: [&str; 8] = ["-a", "-h", "-n", "-p", "-u", "--pass", "--pattern", "--user"];
    let mut arguments = call.arguments().iter();
    while let Some(word) = arguments.next() {
        let name = match word.as_str() {
            "--scan" => "scan".to_owned(),
            "--rdb" => "sync".to_owned(),
            "--eval" => "eval".to_owned(),
            option if WITH_VALUE.contains(&option) => {
                arguments.next();
                continue;
            }
            name if words::Command::is_name(name) => name.to_lowercase(),
            _ => continue,
        };
        return (!UNCOUNTED.contains(&name.as_str())).then_some(name);
    }
    None
}
