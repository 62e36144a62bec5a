//! Checks whether Redis really ran the commands in the scripts of a Job that a scenario starts.
//!
//! A script may discard what `redis-cli` prints, and succeed although Redis refused everything. So
//! this compares Redis' command statistics from before and after the job. If they raise a doubt,
//! the step still passes, but with a caveat in the report.

use crate::steps::{StepResult, World, caveat, later_loss::is_for_another_redis, words};
use redis_conformance_manifest::{
    ObjectIndex, ObjectKey, Workload,
    roles::{Script, ScriptCommand, Server},
};
use redis_conformance_survival::run::{CommandStats, command_stats};
use std::collections::BTreeSet;

/// Commands whose counts prove nothing: scripts repeat them until Redis is up, the run sends them
/// too, or Redis does not count them.
const UNCOUNTED: [&str; 8] =
    ["auth", "cluster", "hello", "info", "ping", "role", "select", "sentinel"];

/// The Redis commands in the scripts of a job, and their counts before the job ran.
pub(super) struct JobCommands {
    job: ObjectKey,
    /// The names of the commands, in lower case.
    names: BTreeSet<String>,
    /// The statistics before the job ran. `None` if Redis could not be asked.
    stats_before: Option<CommandStats>,
}

impl JobCommands {
    /// Finds the job's Redis commands and reads their current counts. Returns `None` if the job has
    /// no such commands, or sends them to another Redis.
    pub(super) async fn watch(world: &World, job: &ObjectKey) -> StepResult<Option<Self>> {
        let manifests = world.stage.set()?;
        let Some(workload) = manifests.get(job).and_then(Workload::of) else { return Ok(None) };
        // Without a running Redis there are no statistics.
        let Some(run) = world.engine.run.clone() else { return Ok(None) };

        let index = ObjectIndex::new(&manifests);
        let roles = world.stage.roles()?;
        let servers: Vec<&Server> =
            run.deployment.servers.iter().map(|server| &server.role).collect();
        let commands: Vec<ScriptCommand> = workload
            .containers()
            .filter(|container| !is_for_another_redis(&index, container, &servers, &roles))
            .flat_map(|container| Script::all_commands(&index, &container))
            .collect();

        let names: BTreeSet<String> = commands
            .iter()
            .filter(|command| command.is_redis_cli())
            .filter_map(redis_command_name)
            .collect();
        if names.is_empty() {
            return Ok(None);
        }

        let before = command_stats::read(&run).await?;
        Ok(Some(Self { job: job.clone(), names, stats_before: before }))
    }

    /// Adds a caveat if Redis refused one of the commands, ran none of them, or cannot be asked.
    /// Call this for a job that succeeded and logged no error.
    pub(super) async fn add_caveat_about_commands(self, world: &mut World) -> StepResult {
        let Self { job, names, stats_before: before } = self;
        let Some(run) = world.engine.run.clone() else { return Ok(()) };
        let after = command_stats::read(&run).await?;

        let counts: Option<Vec<_>> = match (before, after) {
            (Some(before), Some(after)) => {
                names.iter().map(|name| after.since(&before, name)).collect()
            }
            _ => None,
        };
        let Some(counts) = counts else {
            let reason = format!(
                "{job} exits with 0, and Redis could not be asked whether it ran its commands"
            );
            caveat::add(world, format!("perhaps without the commands of {}", job.name), reason);
            return Ok(());
        };

        let names: Vec<String> = names.iter().map(|name| name.to_uppercase()).collect();
        let always_refused =
            names.iter().zip(&counts).find(|(_, count)| count.failed > 0 && count.succeeded == 0);
        if let Some((name, _)) = always_refused {
            let reason = format!(
                "{job} exits with 0, and Redis answered each {name} with an error meanwhile; call \
                 `redis-cli -e`"
            );
            caveat::add(world, format!("although Redis refused {name}"), reason);
        } else if counts.iter().all(|count| count.succeeded == 0) {
            let reason =
                format!("{job} exits with 0, and Redis ran no {} meanwhile", names.join(" or "));
            caveat::add(world, format!("although Redis ran no command of {}", job.name), reason);
        }
        Ok(())
    }
}

/// Returns the Redis command that a call of `redis-cli` sends, in lower case. Returns `None` if it
/// sends none, or one of [`UNCOUNTED`].
fn redis_command_name(call: &ScriptCommand) -> Option<String> {
    let call = call.redis_cli()?;
    let modes = [("--scan", "scan"), ("--rdb", "sync"), ("--eval", "eval")];
    let name = match modes.iter().find(|(option, _)| call.has_option(option)) {
        Some((_, name)) => (*name).to_owned(),
        None => {
            call.request.iter().find(|word| words::StepCommand::is_known_name(word))?.to_lowercase()
        }
    };
    if UNCOUNTED.contains(&name.as_str()) { None } else { Some(name) }
}
