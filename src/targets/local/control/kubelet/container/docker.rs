//! Where the container of a Compose service differs from that of a pod: its files, its restart
//! policy and the order of its start.

use super::super::{
    super::{
        super::runtime::{ContainerSpec, Mount, storage},
        json::{labels, text},
    },
    pod::Worker,
};
use crate::{
    base::wait::{Look, TimedOut, Until},
    manifest::compose::{CONTAINER_LAYER, SERVICE},
    targets::status::ContainerStatus,
};
use serde_json::Value;
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
    time::Duration,
};

/// After this time a service starts without the one that it depends on.
const DEPENDENCIES: Duration = Duration::from_secs(20);
/// After this time a service starts although removed containers still run.
const REMOVAL: Duration = Duration::from_mins(10);

impl Worker {
    /// Whether the restart policy leaves the container stopped after this exit.
    ///
    /// A failure is retried under any policy. Only so can a run tell a crash loop from a race at
    /// the start, and read the data afterwards.
    pub(super) fn policy_leaves_stopped(&self, exit_code: i32) -> bool {
        exit_code == 0 && self.docker_leaves_stopped(exit_code)
    }

    pub(super) fn docker_leaves_stopped(&self, exit_code: i32) -> bool {
        self.life.as_ref().is_some_and(|life| !life.restart.follows(exit_code))
    }

    /// Waits until each service of `depends_on` that is deployed has started, or cannot.
    pub(super) async fn await_dependencies(&self) {
        let Some(life) = &self.life else { return };
        self.await_removals().await;

        let poll = || async {
            let awaited = life.depends_on.keys().find(|service| !self.has_started(service));
            Ok::<_, TimedOut>(awaited.map_or(Look::Ready(()), |service| {
                Look::NotYet(format!("{service} has not started"))
            }))
        };
        if let Err(late) =
            Until::within(DEPENDENCIES).met(format!("the dependencies of {}", self.key), poll).await
        {
            tracing::warn!(%late, "a service starts without its dependencies");
        }
    }

    /// Waits as `up` does for the end of `down`.
    async fn await_removals(&self) {
        let poll = || async {
            let left = self
                .cluster
                .removals
                .pods()
                .into_iter()
                .find(|pod| *pod != self.key && self.cluster.store.get(pod).is_some());
            Ok::<_, TimedOut>(
                left.map_or(Look::Ready(()), |pod| Look::NotYet(format!("{pod} is still there"))),
            )
        };
        if let Err(late) = Until::within(REMOVAL)
            .met(format!("the removed containers to go before {}", self.key), poll)
            .await
        {
            tracing::warn!(%late, "a service starts beside removed containers");
        }
    }

    fn has_started(&self, service: &str) -> bool {
        let is_of_service =
            |object: &Value| labels(object).get(SERVICE).is_some_and(|name| name == service);
        let all = |kind| self.cluster.store.list(kind, Some(&self.key.namespace));
        if !all("Deployment")
            .iter()
            .any(|deployment| is_of_service(deployment) && deployment["spec"]["replicas"] != 0)
        {
            return true;
        }
        all("Pod").iter().any(|pod| is_of_service(pod) && self.is_past_its_start(pod))
    }

    fn is_past_its_start(&self, pod: &Value) -> bool {
        let status = ContainerStatus::only(pod);
        if status.is_running() {
            return text(pod, "/status/podIP")
                .parse()
                .is_ok_and(|address| self.cluster.network.has_service_name(address));
        }
        !status.id.is_empty()
            || ContainerStatus::all(pod).any(|status| status.obstacle(true, 0).is_some())
    }

    /// Lets a container keep its files from start to start, but for those on a tmpfs.
    pub(super) fn keep_files(&self, spec: &mut ContainerSpec, restarts: u32) -> io::Result<()> {
        let Some(life) = &self.life else { return Ok(()) };
        spec.root.kept = Some(storage::directory(&self.own_files(), 0o755)?);

        for (number, target) in life.tmpfs.iter().map(Path::new).enumerate() {
            let source = storage::directory(
                &format!("{}/.tmpfs/{restarts}-{number}", self.directory()),
                0o1777,
            )?;
            spec.mounts.retain(|mount| mount.target != target);
            spec.mounts.push(Mount { source, target: target.to_owned(), read_only: false });
        }
        spec.mounts.sort_by_key(|mount| mount.target.components().count());

        for mount in spec.mounts.iter().filter(|mount| {
            life.root_folders.iter().any(|target| mount.target == Path::new(target))
        }) {
            close_if_new(&mount.source)?;
        }
        Ok(())
    }

    /// Removes what a new container would lack. Its volumes stay, the anonymous ones too.
    pub(super) async fn remove_own_files(&self) -> io::Result<()> {
        let files = self.own_files();
        let layer = self
            .volumes
            .get()
            .and_then(|volumes| volumes.get(CONTAINER_LAYER))
            .map(|volume| volume.path.clone());
        let removed = tokio::task::spawn_blocking(move || {
            storage::remove(&files)?;
            layer.map_or(Ok(()), |layer| empty(&layer))
        });
        removed.await.map_err(io::Error::other)?
    }

    /// No volume has a name that starts with a dot.
    fn own_files(&self) -> String {
        format!("{}/.files", self.directory())
    }
}

/// A new volume is open to all users here, and a folder that Docker creates only to root.
fn close_if_new(folder: &Path) -> io::Result<()> {
    let metadata = fs::metadata(folder)?;
    let is_new = metadata.is_dir() && metadata.uid() == 0 && fs::read_dir(folder)?.next().is_none();
    if is_new { fs::set_permissions(folder, Permissions::from_mode(0o755)) } else { Ok(()) }
}

fn empty(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
