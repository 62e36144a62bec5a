//! Explains why a restore brought nothing back.
//!
//! The commands of all procedures are recorded. If the data is missing afterwards, they and the
//! settings of Redis may show why Redis did not load the copied snapshot.

use crate::steps::{Failure, World};
use redis_conformance_shell::{WrittenCommand, written_commands};

const NOTHING_RESTORED: &str = "the procedure restores nothing: every acknowledged write is lost";
/// A procedure that contains one of these texts may keep Redis from saving over the copied file.
const SAVE_AVOIDING_TEXTS: [&str; 6] = ["nosave", "set save", "scale", "stop", " down", "kill"];

/// Scenario state: the commands of all procedures so far, in lower case.
#[derive(Default)]
struct Procedures(String);

/// Why Redis did not load a snapshot that was copied into its data directory.
#[derive(Debug, PartialEq, Eq)]
enum RestoreObstacle {
    AppendOnlyFile,
    SaveAtShutdown,
}

impl RestoreObstacle {
    fn cause(&self) -> &'static str {
        match self {
            Self::AppendOnlyFile => "Redis loads its append-only file and ignores the snapshot",
            Self::SaveAtShutdown => "Redis overwrites the snapshot when it stops",
        }
    }

    fn fix(&self) -> &'static str {
        match self {
            Self::AppendOnlyFile => {
                "Stop Redis and its replicas, copy the snapshot, and start Redis with `appendonly \
                 no`. Then run `CONFIG SET appendonly yes`, and let the rewrite finish before the \
                 next restart."
            }
            Self::SaveAtShutdown => {
                "Stop Redis and its replicas before you copy the snapshot, so that nothing \
                 overwrites it."
            }
        }
    }
}

/// Remembers the commands of a procedure, to explain a failed restore later.
pub(super) fn record_procedure(world: &mut World, commands: &str) {
    let Procedures(recorded) = world.state.get_mut::<Procedures>();
    recorded.push_str(&commands.to_lowercase());
    recorded.push('\n');
}

/// Returns the violation for a restore that brought nothing back, with its cause and its fix if
/// they are known.
pub(super) async fn nothing_restored_failure(world: &mut World) -> Failure {
    // The violation stands even if the settings cannot be read.
    let is_append_only =
        world.first_master_setting("appendonly").await.is_ok_and(|value| value == "yes");
    let has_save_points =
        world.first_master_setting("save").await.is_ok_and(|value| !value.is_empty());
    let directory = world.first_master_setting("dir").await.unwrap_or_default();
    let file = world.first_master_setting("dbfilename").await.unwrap_or_default();
    let snapshot_path = format!("{directory}/{file}").to_lowercase();

    let commands = &world.state.get::<Procedures>().0;
    let Some(obstacle) = find_obstacle(commands, &snapshot_path, is_append_only, has_save_points)
    else {
        return Failure::violated(NOTHING_RESTORED);
    };
    let cause = obstacle.cause();
    Failure::violated(format!("{NOTHING_RESTORED}; {cause}"))
        .titled(&format!("the restore brings nothing back: {cause}"))
        .fixed_by(obstacle.fix())
}

/// Whether a command seems to copy an `.rdb` file to the path from which Redis loads its snapshot.
/// A built-in procedure calls that path `$DUMP`.
fn copies_to(command: &WrittenCommand, snapshot_path: &str) -> bool {
    let words =
        command.words.iter().chain(&command.output_file).flat_map(|it| it.split_whitespace());
    let mut after_source = words.skip_while(|word| !word.contains(".rdb")).skip(1);
    after_source
        .any(|word| word.trim_matches('"').ends_with(snapshot_path) || word.ends_with(":$dump"))
}

/// Returns why Redis has not loaded the copied snapshot. Returns `None` if the commands copy
/// nothing to `snapshot_path`, or if they may already avoid the obstacle.
fn find_obstacle(
    commands: &str,
    snapshot_path: &str,
    is_append_only: bool,
    has_save_points: bool,
) -> Option<RestoreObstacle> {
    let replaces_snapshot =
        written_commands(commands).iter().any(|command| copies_to(command, snapshot_path));
    let may_handle_append_only = commands.contains("appendonly") || commands.contains("aof");
    if !replaces_snapshot || may_handle_append_only {
        return None;
    }
    if is_append_only {
        return Some(RestoreObstacle::AppendOnlyFile);
    }

    let restarts = commands.contains("restart") || commands.contains("delete pod");
    let avoids_save = SAVE_AVOIDING_TEXTS.iter().any(|words| commands.contains(words));
    (has_save_points && restarts && !avoids_save).then_some(RestoreObstacle::SaveAtShutdown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(
        "cp a.rdb r:/data/dump.rdb; rollout restart",
        true,
        Some(RestoreObstacle::AppendOnlyFile)
    )]
    #[case(
        "cp a.rdb r:/data/dump.rdb; rollout restart",
        false,
        Some(RestoreObstacle::SaveAtShutdown)
    )]
    #[case("cp a.rdb r:/data/dump.rdb; config set appendonly no; rollout restart", true, None)]
    #[case("cp a.rdb r:/data/dump.rdb; shutdown nosave; rollout restart", false, None)]
    #[case("cp a.rdb r:/data/dump.rdb", false, None)]
    #[case("cp r:/data/dump.rdb a.rdb; cp a.rdb r:/tmp/dump.rdb; rollout restart", true, None)]
    #[case("redis-cli --pipe < keys; rollout restart", true, None)]
    fn a_procedure_is_blamed_only_for_what_it_does_not_deal_with(
        #[case] commands: &str,
        #[case] is_append_only: bool,
        #[case] expected: Option<RestoreObstacle>,
    ) {
        assert_eq!(find_obstacle(commands, "/data/dump.rdb", is_append_only, true), expected);
    }
}
