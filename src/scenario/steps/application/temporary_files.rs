//! Says on the tick if a killed application still has files that a new pod would lack.

use crate::{
    manifest::{Workload, json::text},
    plan::spec::Property,
    scenario::steps::{Step, World, caveat},
    targets::{ContainerRef, Target, TargetError},
};
use cucumber::gherkin;
use serde_json::Value;

/// The files in some folders, without those that hold no data.
const FIND_WRITTEN: &str = r#"find "$@" -type f ! -name '*.pid' ! -name '*.log'"#;

/// A kill keeps an `emptyDir`, so a later answer of the application may come from its files and not
/// from Redis.
pub(super) async fn qualify_kill(
    world: &mut World,
    workload: &Workload<'_>,
    container: &ContainerRef,
) -> Step {
    let is_for_application = |step: &gherkin::Step| {
        Property::SendsRequest.is_of(step) && !Property::SendsRedisCommand.is_of(step)
    };
    if !world.stage.case.scenario.steps.iter().skip(world.step + 1).any(is_for_application) {
        return Ok(());
    }

    let target = world.stage.target().await?;
    if let Some(path) = kept_at_kill(target.as_ref(), workload, container).await? {
        let reason = format!(
            "a kill keeps {path}, and a new pod would not have it; also test: When the workload \
             \"…\" is restarted"
        );
        caveat::add(
            world,
            format!("with the temporary files of {} kept", workload.object.written_name()),
            reason,
        );
    }
    Ok(())
}

/// A file in a writable `emptyDir` of a container, or the folder if it cannot be searched.
async fn kept_at_kill(
    target: &dyn Target,
    workload: &Workload<'_>,
    container: &ContainerRef,
) -> Result<Option<String>, TargetError> {
    let is_temporary = |mount: &Value| {
        workload
            .volume(text(mount, "/name"))
            .is_some_and(|(_, volume)| volume["emptyDir"].is_object())
    };
    let mounts = workload
        .containers()
        .filter(|own| own.name() == container.container)
        .flat_map(|own| own.items("volumeMounts"));
    let writable = mounts.filter(|(_, mount)| is_temporary(mount) && mount["readOnly"] != true);
    let folders: Vec<&str> = writable.map(|(_, mount)| text(mount, "/mountPath")).collect();
    let Some(first) = folders.first() else { return Ok(None) };

    let command = [&["sh", "-c", FIND_WRITTEN, "sh"], &folders[..]].concat();
    match target.exec(container, &command, b"").await {
        // `find` exits with 1 if a folder is closed to the user.
        Ok(output) if output.code <= 1 => {
            Ok(String::from_utf8_lossy(&output.stdout).lines().min().map(str::to_owned))
        }
        Ok(_) | Err(TargetError::Missing(_) | TargetError::Unsupported(_)) => {
            Ok(Some((*first).to_owned()))
        }
        Err(error) => Err(error),
    }
}
