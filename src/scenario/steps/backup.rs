//! Keeps a small test from being kinder to a backup and its restore than production is.

use crate::{
    plan::spec::Property,
    scenario::steps::{
        Step, World,
        faults::{milder, save_snapshot},
    },
    survival::traffic::{Answer, Endpoint, Limits},
    targets::ContainerRef,
};
use serde_json::json;

/// How long a background snapshot takes before a check of the backup.
const SNAPSHOT_MICROSECONDS: u64 = 1_000_000;
const DELAY: &str = "rdb-key-save-delay";

fn is_followed_by(world: &World, properties: &[Property]) -> bool {
    let mut later = world.stage.case.scenario.steps.iter().skip(world.step + 1);
    later.any(|step| properties.iter().any(|property| property.is_of(step)))
}

fn may_restore_later(world: &World) -> bool {
    let has_procedure =
        is_followed_by(world, &[Property::RunsDocString, Property::RunsRunbook, Property::RunsJob]);
    is_followed_by(world, &[Property::ChecksRestore])
        || has_procedure && is_followed_by(world, &[Property::ChecksWrites])
}

/// Whether writes of the present step may be newer than a backup that a later step checks.
pub(super) fn is_past_the_backup(world: &World) -> bool {
    world.fault.has_operation_before(world.step)
        && is_followed_by(world, &[Property::ChecksBackup, Property::ChecksRestore])
}

/// The servers whose snapshots were slowed down.
#[derive(Default)]
pub(super) struct SlowSnapshots(Vec<Endpoint>);

impl SlowSnapshots {
    /// A few hundred keys are saved at once, so a backup that does not wait for its `BGSAVE` would
    /// be complete.
    pub(super) async fn before(world: &mut World, commands: &str) -> Step<Self> {
        let mut slowed = Self::default();
        let has_bgsave = commands.to_uppercase().contains("BGSAVE");
        let is_job = world
            .stage
            .case
            .scenario
            .steps
            .get(world.step)
            .is_some_and(|step| Property::RunsJob.is_of(step));
        let is_backup = if has_bgsave {
            is_followed_by(world, &[Property::ChecksBackup]) || may_restore_later(world)
        } else {
            (is_job || commands.contains(".sh"))
                && is_followed_by(world, &[Property::ChecksBackup, Property::ChecksRestore])
        };
        if !is_backup || world.grounds.data_was_deleted {
            return Ok(slowed);
        }
        let Some(run) = world.engine.run.clone() else { return Ok(slowed) };

        let client = &run.deployment.client;
        for (member, _) in run.poll().await?.redis() {
            let endpoint = run.deployment.endpoint(member)?;
            let keys = count_keys(
                &client.command(&endpoint, &["INFO", "keyspace"]).await?.text().unwrap_or_default(),
            );
            let delay = client.command(&endpoint, &["CONFIG", "GET", DELAY]).await?.answer;
            if matches!(delay, Answer::Value(pair) if pair.to_json()[1] != "0") || keys == 0 {
                continue;
            }

            let reply = client
                .command(
                    &endpoint,
                    &["CONFIG", "SET", DELAY, &(SNAPSHOT_MICROSECONDS / keys).to_string()],
                )
                .await?;
            if matches!(reply.answer, Answer::Value(_)) {
                world.stage.note("snapshots were slowed down to one second, as with more data");
                slowed.0.push(endpoint);
            } else if has_bgsave {
                milder::qualify(
                    world,
                    "with an instant snapshot",
                    "CONFIG is refused, so BGSAVE could not be slowed down as by more data",
                );
            }
        }
        Ok(slowed)
    }

    /// A snapshot that has begun stays slow. A Redis that has restarted meanwhile needs no reset,
    /// and may not answer.
    pub(super) async fn end(self, world: &mut World) -> Step {
        for endpoint in self.0 {
            let reply = world
                .client()
                .await?
                .command_within(&endpoint, &["CONFIG", "SET", DELAY, "0"], Limits::default())
                .await?;
            world.evidence().timeline("snapshot-delay", json!({ "reset": reply.to_string() }));
        }
        Ok(())
    }
}

/// The keys of all databases in `INFO keyspace`.
fn count_keys(info: &str) -> u64 {
    info.split([':', ','])
        .filter_map(|field| field.strip_prefix("keys=")?.parse::<u64>().ok())
        .sum()
}

/// After a step has deleted the data between a backup and its restore, replaces the snapshots that
/// still have it.
pub(super) async fn save_deletion(world: &mut World) -> Step {
    if !world.grounds.data_was_deleted || !may_restore_later(world) {
        return Ok(());
    }

    let mut is_saved = true;
    for master in world.every_master().await? {
        if may_have_snapshot(world, &master.container).await? {
            // Unless a step may have copied it, the snapshot itself is the backup.
            is_saved &= world.fault.may_have_copied_files()
                && save_snapshot(world, &master.endpoint).await?;
        }
    }
    world.grounds.files_were_deleted = is_saved;
    Ok(())
}

async fn may_have_snapshot(world: &mut World, container: &ContainerRef) -> Step<bool> {
    let run = world.run().await?;
    let path = run.observation.borrow().shards[0].snapshot_path();
    // Any other exit code means that the container could not tell.
    Ok(run.target().exec(container, &["sh", "-c", "test -e \"$0\"", &path], b"").await?.code != 1)
}

/// For a restore that has brought everything back.
pub(super) fn qualify_restore(world: &mut World) {
    if !world.grounds.files_were_deleted && world.fault.has_hit_redis_since(0) {
        let remedy =
            "between the steps of backup and restore, add: When everything is deleted by FLUSHALL";
        milder::qualify(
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
