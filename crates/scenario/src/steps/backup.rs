//! Keeps a backup or a restore from passing only because the test is small.
//!
//! With few keys, a snapshot finishes at once, so snapshots are slowed down while a backup runs.
//! And a restarted Redis may load its own old snapshot instead of the backup, so that snapshot is
//! replaced after the scenario deletes the data.

use crate::steps::{
    StepResult, World,
    faults::{fault_caveats, save_snapshot},
};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::ContainerRef;
use redis_conformance_traffic::{Answer, Endpoint, Limits};
use serde_json::json;

/// How long a background snapshot takes once it is slowed down.
const SNAPSHOT_MICROSECONDS: u64 = 1_000_000;
/// The Redis setting that makes a snapshot wait after each key, in microseconds.
const DELAY_SETTING: &str = "rdb-key-save-delay";

/// Whether a later step of the scenario has one of these properties.
fn is_followed_by(world: &World, properties: &[Property]) -> bool {
    let mut later_steps = world.stage.case.scenario.steps.iter().skip(world.step_index + 1);
    later_steps.any(|step| properties.iter().any(|property| property.applies_to(step)))
}

/// Whether later steps check a restore, or run the user's commands or Job and check the writes.
fn may_restore_later(world: &World) -> bool {
    let runs_procedure =
        is_followed_by(world, &[Property::RunsDocString, Property::RunsRunbook, Property::RunsJob]);
    is_followed_by(world, &[Property::ChecksRestore])
        || (runs_procedure && is_followed_by(world, &[Property::ChecksWrites]))
}

/// Whether writes of the current step may be newer than a backup that a later step checks. Any
/// earlier operation, such as a shell procedure, may have taken that backup.
pub(super) fn is_after_checked_backup(world: &World) -> bool {
    world.fault_timeline.has_operation_before(world.step_index)
        && is_followed_by(world, &[Property::ChecksBackup, Property::ChecksRestore])
}

/// Whether the current step may take a backup that a later step checks. `has_bgsave` says whether
/// its `commands` contain `BGSAVE`.
fn may_take_backup(world: &World, commands: &str, has_bgsave: bool) -> bool {
    // `BGSAVE` is a clear sign of a backup, so any later step that may restore it is enough.
    if has_bgsave {
        return is_followed_by(world, &[Property::ChecksBackup]) || may_restore_later(world);
    }

    // A Job or a script such as `backup.sh` may hide its `BGSAVE`. That is only a guess, so a later
    // step must check a backup or a restore explicitly.
    let current_step = world.stage.case.scenario.steps.get(world.step_index);
    let runs_job = current_step.is_some_and(|step| Property::RunsJob.applies_to(step));
    let runs_script = commands.contains(".sh");
    (runs_job || runs_script)
        && is_followed_by(world, &[Property::ChecksBackup, Property::ChecksRestore])
}

/// The Redis servers whose snapshots were slowed down.
#[derive(Default)]
pub(super) struct SlowSnapshots(Vec<Endpoint>);

impl SlowSnapshots {
    /// Slows down the snapshots of every Redis if `commands` may take a backup.
    ///
    /// A few hundred keys are saved at once. Without the delay, a backup that does not wait for its
    /// `BGSAVE` would still be complete.
    pub(super) async fn start_if_backup(world: &mut World, commands: &str) -> StepResult<Self> {
        let has_bgsave = commands.to_uppercase().contains("BGSAVE");
        // Once a step has deleted the data, the commands are the restore and not the backup.
        if !may_take_backup(world, commands, has_bgsave) || world.premises.data_was_deleted {
            return Ok(Self::default());
        }
        let Some(run) = world.engine.run.clone() else { return Ok(Self::default()) };

        let client = &run.deployment.client;
        let mut slowed_servers = Vec::new();
        for (member, _state) in run.poll().await?.redis() {
            let endpoint = run.deployment.endpoint(member)?;
            let keyspace = client.command(&endpoint, &["INFO", "keyspace"]).await?;
            let key_count = count_keys(&keyspace.text().unwrap_or_default());
            let setting = client.command(&endpoint, &["CONFIG", "GET", DELAY_SETTING]).await?;
            // Leave a delay that is already set, because `end` would reset it to 0.
            if has_delay(&setting.answer) || key_count == 0 {
                continue;
            }

            let delay = (SNAPSHOT_MICROSECONDS / key_count).to_string();
            let reply =
                client.command(&endpoint, &["CONFIG", "SET", DELAY_SETTING, &delay]).await?;
            if matches!(reply.answer, Answer::Value(_)) {
                world.stage.note("snapshots were slowed down to one second, as with more data");
                slowed_servers.push(endpoint);
            } else if has_bgsave {
                fault_caveats::add_caveat(
                    world,
                    "with an instant snapshot",
                    "CONFIG is refused, so BGSAVE could not be slowed down as by more data",
                );
            }
        }
        Ok(Self(slowed_servers))
    }

    /// Removes the delay. A snapshot that has begun stays slow.
    ///
    /// The reply is only recorded: a Redis that has restarted meanwhile needs no reset, and may not
    /// answer.
    pub(super) async fn end(self, world: &mut World) -> StepResult {
        let reset = ["CONFIG", "SET", DELAY_SETTING, "0"];
        for endpoint in self.0 {
            let client = world.get_or_start_client().await?;
            let reply = client.command_within(&endpoint, &reset, Limits::default()).await?;
            world.evidence().timeline("snapshot-delay", json!({ "reset": reply.to_string() }));
        }
        Ok(())
    }
}

/// Whether the answer to `CONFIG GET` of [`DELAY_SETTING`] shows anything but a delay of 0.
fn has_delay(answer: &Answer) -> bool {
    // The answer is a list of the setting's name and its value.
    matches!(answer, Answer::Value(name_and_value) if name_and_value.to_json()[1] != "0")
}

/// Adds up the keys of all databases in the output of `INFO keyspace`.
fn count_keys(info: &str) -> u64 {
    info.split([':', ','])
        .filter_map(|field| field.strip_prefix("keys=")?.parse::<u64>().ok())
        .sum()
}

/// Makes each master take a new, empty snapshot after a step has deleted the data between a backup
/// and its restore. Otherwise a restarted Redis could load the old one, and a restore that does
/// nothing would pass.
///
/// Sets `files_were_deleted` to whether no old snapshot is left.
pub(super) async fn replace_snapshots_after_deletion(world: &mut World) -> StepResult {
    if !world.premises.data_was_deleted || !may_restore_later(world) {
        return Ok(());
    }

    let mut are_all_replaced = true;
    for master in world.every_master().await? {
        if !may_have_snapshot(world, &master.container).await? {
            continue;
        }
        // A backup that is only a `BGSAVE` makes no copy. The snapshot itself is then the backup,
        // and must stay.
        let may_replace = world.fault_timeline.may_have_copied_files();
        let is_replaced = may_replace && save_snapshot(world, &master.endpoint).await?;
        are_all_replaced &= is_replaced;
    }
    world.premises.files_were_deleted = are_all_replaced;
    Ok(())
}

/// Whether the container has a snapshot file. If that cannot be checked, the answer is `true`.
async fn may_have_snapshot(world: &mut World, container: &ContainerRef) -> StepResult<bool> {
    let run = world.get_or_start_run().await?;
    let path = run.observation().shards[0].snapshot_path();
    let output = run.target().exec(container, &["sh", "-c", "test -e \"$0\"", &path], b"").await?;
    // `test` exits with 1 for a missing file. Any other error means that the check did not work.
    Ok(output.code != 1)
}

/// Adds a caveat to a successful restore if Redis may have loaded its own snapshot instead of the
/// backup.
pub(super) fn add_caveat_for_old_snapshot(world: &mut World) {
    let first_step = 0;
    let may_have_old_snapshot = !world.premises.files_were_deleted;
    // Redis loads a snapshot only when it starts, so this matters only after a fault has hit it.
    if may_have_old_snapshot && world.fault_timeline.has_hit_redis_since(first_step) {
        let remedy =
            "between the steps of backup and restore, add: When everything is deleted by FLUSHALL";
        fault_caveats::add_caveat(
            world,
            "perhaps from the old snapshot",
            format!("Redis may have loaded its own snapshot and not the backup; {remedy}"),
        );
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_keys_of_all_databases_count() {
        assert_eq!(
            super::count_keys(
                "# Keyspace\r\ndb0:keys=300,expires=1,avg_ttl=0\r\ndb2:keys=7,expires=0,avg_ttl=0\
                 \r\n"
            ),
            307
        );
    }
}
