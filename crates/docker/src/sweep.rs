//! Removes the Docker containers that killed runs of this program left behind.
//!
//! A container normally ends with the run that started it, because the run holds an exec session
//! open in it (see `container.rs`). It stays only if the run was killed before it had started that
//! session.

use super::{CONTAINER_LABEL, DockerError, SHORT_ID_LENGTH, connect, runtime};
use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use testcontainers::bollard::{
    Docker,
    query_parameters::{ListContainersOptionsBuilder, RemoveContainerOptionsBuilder},
};

/// Only containers of at least this age are removed. A younger one may belong to a run that is just
/// starting.
const MINIMUM_AGE: Duration = Duration::from_secs(10);

/// Removes the containers that killed runs left behind, and returns their short ids. The list is
/// empty if Docker does not answer.
///
/// # Errors
/// [`DockerError`] if Docker fails to remove a container.
pub fn sweep() -> Result<Vec<String>, DockerError> {
    runtime()?.block_on(async {
        match connect().await {
            Ok(docker) => remove_abandoned_containers(&docker).await,
            Err(error) => {
                tracing::debug!(%error, "no Docker, so nothing of ours is in it");
                Ok(Vec::new())
            }
        }
    })
}

async fn remove_abandoned_containers(docker: &Docker) -> Result<Vec<String>, DockerError> {
    let refused = |error| DockerError::from_request("to clean up", error);
    let filters = HashMap::from([("label", vec![CONTAINER_LABEL])]);
    let list_options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();

    let mut removed = Vec::new();
    for container in docker.list_containers(Some(list_options)).await.map_err(refused)? {
        let Some(id) = container.id else { continue };
        let Some(created) = container.created else { continue };

        // A live run keeps an exec session open in its container.
        let details = docker.inspect_container(&id, None).await.map_err(refused)?;
        let is_in_use = details.exec_ids.is_some_and(|sessions| !sessions.is_empty());
        let created_at = Duration::from_secs(created.unsigned_abs());
        if is_in_use || now < created_at + MINIMUM_AGE {
            continue;
        }

        // `v` also removes the container's anonymous volumes.
        let remove_options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
        docker.remove_container(&id, Some(remove_options)).await.map_err(refused)?;
        removed.push(id.chars().take(SHORT_ID_LENGTH).collect());
    }
    Ok(removed)
}
