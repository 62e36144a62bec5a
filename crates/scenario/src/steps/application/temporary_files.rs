//! Adds a caveat to a passing scenario if a killed application keeps files that a new pod would not
//! have.
//!
//! The step that kills a workload calls this before the kill.

use crate::steps::{StepResult, World, caveat};
use cucumber::gherkin;
use redis_conformance_manifest::{Workload, json::text};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{ContainerRef, Target, TargetError};
use serde_json::Value;

/// Lists the files in the folders given as arguments, except for those that hold no data.
const FIND_DATA_FILES: &str = r#"find "$@" -type f ! -name '*.pid' ! -name '*.log'"#;

/// Adds the caveat if the container has files in an `emptyDir`, and a later step sends a request to
/// an application. An `emptyDir` survives the kill of a container, so the answer may come from the
/// application's files and not from Redis.
pub(super) async fn add_caveat_for_kept_files(
    world: &mut World,
    workload: &Workload<'_>,
    container: &ContainerRef,
) -> StepResult {
    let mut later_steps = world.stage.case.scenario.steps.iter().skip(world.step_index + 1);
    let is_read_back = world.stage.case.scenario.steps.any_has(Property::ReadsRequestsBack);
    if !is_read_back && !later_steps.any(sends_request_to_application) {
        return Ok(());
    }

    let target = world.stage.target().await?;
    if let Some(path) = find_surviving_file(target.as_ref(), workload, container).await? {
        let reason = format!(
            "a kill keeps {path}, and a new pod would not have it; also test: When the workload \
             \"…\" is restarted"
        );
        let summary =
            format!("with the temporary files of {} kept", workload.object.written_name());
        caveat::add(world, summary, reason);
    }
    Ok(())
}

fn sends_request_to_application(step: &gherkin::Step) -> bool {
    Property::SendsRequest.applies_to(step) && !Property::SendsRedisCommand.applies_to(step)
}

fn is_writable_empty_dir(workload: &Workload<'_>, mount: &Value) -> bool {
    let Some((_, volume)) = workload.volume(text(mount, "/name")) else { return false };
    volume["emptyDir"].is_object() && mount["readOnly"] != true
}

/// Returns the path of a file in a writable `emptyDir` of the container, or the path of the first
/// such folder if it cannot be searched. Returns `None` if there is no file.
async fn find_surviving_file(
    target: &dyn Target,
    workload: &Workload<'_>,
    container: &ContainerRef,
) -> Result<Option<String>, TargetError> {
    let folders: Vec<&str> = workload
        .containers()
        .filter(|candidate| candidate.name() == container.container)
        .flat_map(|killed| killed.items("volumeMounts"))
        .filter(|(_, mount)| is_writable_empty_dir(workload, mount))
        .map(|(_, mount)| text(mount, "/mountPath"))
        .collect();
    let Some(first_folder) = folders.first() else { return Ok(None) };

    let command = [&["sh", "-c", FIND_DATA_FILES, "sh"], &folders[..]].concat();
    match target.exec(container, &command, b"").await {
        // `find` exits with 1 if the user may not read one of the folders.
        Ok(output) if output.code <= 1 => {
            Ok(String::from_utf8_lossy(&output.stdout).lines().min().map(str::to_owned))
        }
        Ok(_) | Err(TargetError::Missing(_) | TargetError::Unsupported(_)) => {
            Ok(Some((*first_folder).to_owned()))
        }
        Err(error) => Err(error),
    }
}
