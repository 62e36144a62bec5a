//! Containers that a killed run left: those that it had no time to tie to itself.

use super::{DockerError, LABEL, connect, runtime};
use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use testcontainers::bollard::query_parameters::{
    ListContainersOptionsBuilder, RemoveContainerOptionsBuilder,
};

/// A container that is younger may belong to a run that just begins.
const YOUNG: Duration = Duration::from_secs(10);

/// Removes what killed runs left in Docker, and gives the containers' short ids; nothing where no
/// Docker answers.
///
/// # Errors
/// [`DockerError`] when Docker does not remove one.
pub fn sweep() -> Result<Vec<String>, DockerError> {
    runtime()?.block_on(async {
        let docker = match connect().await {
            Ok(docker) => docker,
            Err(error) => {
                tracing::debug!(%error, "no Docker, so nothing of ours is in it");
                return Ok(Vec::new());
            }
        };
        let refused = |error| DockerError::of("to clean up", error);
        let ours = HashMap::from([("label", vec![LABEL])]);
        let options = ListContainersOptionsBuilder::new().all(true).filters(&ours).build();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut removed = Vec::new();
        for container in docker.list_containers(Some(options)).await.map_err(refused)? {
            let (Some(id), Some(created)) = (container.id, container.created) else { continue };
            let about = docker.inspect_container(&id, None).await.map_err(refused)?;
            // One that is held by its run has a command that holds it.
            let is_held = about.exec_ids.is_some_and(|commands| !commands.is_empty());
            if is_held || now < Duration::from_secs(created.unsigned_abs()) + YOUNG {
                continue;
            }
            docker
                .remove_container(
                    &id,
                    Some(RemoveContainerOptionsBuilder::new().force(true).v(true).build()),
                )
                .await
                .map_err(refused)?;
            removed.push(id.chars().take(12).collect());
        }
        Ok(removed)
    })
}
