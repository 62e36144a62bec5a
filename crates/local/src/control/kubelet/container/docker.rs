//! Makes the container of a Compose service behave as in Docker where that differs from a pod: its
//! restart policy, its start order and the files that it keeps across restarts.
//!
//! The local target runs each Compose service as a Deployment. The worker of such a pod has the
//! service's lifecycle settings. An ordinary pod has none, and these methods then leave it as it
//! is.

use super::super::{
    super::{
        super::runtime::{ContainerSpec, Mount, storage},
        json::{labels, text},
    },
    pod::PodWorker,
};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_manifest::{
    ObjectKey,
    compose::{CONTAINER_LAYER, SERVICE_LABEL},
};
use redis_conformance_target::status::ContainerStatus;
use serde_json::Value;
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
    time::Duration,
};

/// After this time a service starts without the services that it depends on.
const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(20);
/// After this time a service starts although removed containers still run.
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(10);

impl PodWorker {
    /// Whether this run leaves the container stopped after this exit.
    ///
    /// By default it follows Docker only after a successful exit. A container that fails is
    /// restarted under any restart policy. Otherwise a test could not distinguish a crash loop from
    /// a race at startup, nor read the data afterwards.
    pub(super) fn run_leaves_stopped(&self, exit_code: i32) -> bool {
        let is_never_retried =
            self.compose_lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.is_never_retried);
        (exit_code == 0 || is_never_retried) && self.docker_leaves_stopped(exit_code)
    }

    /// Whether Docker would leave the container stopped after this exit.
    pub(super) fn docker_leaves_stopped(&self, exit_code: i32) -> bool {
        self.compose_lifecycle
            .as_ref()
            .is_some_and(|lifecycle| !lifecycle.restart.restarts_after(exit_code))
    }

    /// Waits until each deployed service in `depends_on` has started, or cannot start.
    pub(super) async fn await_dependencies(&self) {
        let Some(lifecycle) = &self.compose_lifecycle else { return };
        self.await_removals().await;

        let poll = || async {
            match lifecycle.depends_on.keys().find(|service| !self.has_started(service)) {
                Some(service) => Ok(Look::NotYet(format!("{service} has not started"))),
                None => Ok::<_, TimedOut>(Look::Ready(())),
            }
        };
        let description = format!("the dependencies of {}", self.key);
        if let Err(timed_out) = Until::within(DEPENDENCY_TIMEOUT).met(description, poll).await {
            tracing::warn!(late = %timed_out, "a service starts without its dependencies");
        }
    }

    /// Waits until the containers that `docker compose down` removes are gone. With Docker, a later
    /// `docker compose up` would not begin before that either.
    async fn await_removals(&self) {
        let poll = || async {
            match self.pod_being_removed() {
                Some(pod) => Ok(Look::NotYet(format!("{pod} is still there"))),
                None => Ok::<_, TimedOut>(Look::Ready(())),
            }
        };
        let description = format!("the removed containers to go before {}", self.key);
        if let Err(timed_out) = Until::within(REMOVAL_TIMEOUT).met(description, poll).await {
            tracing::warn!(late = %timed_out, "a service starts beside removed containers");
        }
    }

    /// Returns another pod that is being removed and still exists.
    fn pod_being_removed(&self) -> Option<ObjectKey> {
        let removed = self.cluster.removed_pods.pods();
        removed.into_iter().find(|pod| *pod != self.key && self.cluster.store.get(pod).is_some())
    }

    /// Whether a pod of the service is past its start. A service that is not deployed counts as
    /// started.
    fn has_started(&self, service: &str) -> bool {
        let namespace = Some(self.key.namespace.as_str());
        let deployments = self.cluster.store.list("Deployment", namespace);
        let is_deployed = deployments.iter().any(|deployment| {
            belongs_to_service(deployment, service) && deployment["spec"]["replicas"] != 0
        });
        if !is_deployed {
            return true;
        }

        let pods = self.cluster.store.list("Pod", namespace);
        pods.iter().any(|pod| belongs_to_service(pod, service) && self.is_past_its_start(pod))
    }

    /// Whether the pod's container runs and is reachable by name, has run before, or cannot start.
    fn is_past_its_start(&self, pod: &Value) -> bool {
        let status = ContainerStatus::first_main(pod);
        if status.is_running() {
            return text(pod, "/status/podIP")
                .parse()
                .is_ok_and(|address| self.cluster.network.has_service_name(address));
        }

        // A container gets its id at its first start.
        let has_run = !status.id.is_empty();
        has_run || cannot_start(pod)
    }

    /// Changes `spec` so that the container keeps its files across restarts, except for those on a
    /// tmpfs. `restarts` is the number of restarts so far.
    pub(super) fn keep_files(&self, spec: &mut ContainerSpec, restarts: u32) -> io::Result<()> {
        let Some(lifecycle) = &self.compose_lifecycle else { return Ok(()) };
        spec.root.kept = Some(storage::directory(&self.container_files_directory(), 0o755)?);

        // Each start gets a new, empty directory for each tmpfs.
        for (index, mount_path) in lifecycle.tmpfs.iter().map(Path::new).enumerate() {
            let name = format!("{}/.tmpfs/{restarts}-{index}", self.directory());
            let source = storage::directory(&name, 0o1777)?;
            spec.mounts.retain(|mount| mount.target != mount_path);
            spec.mounts.push(Mount { source, target: mount_path.to_owned(), read_only: false });
        }
        // Mount a folder before any folder inside it, which it would otherwise hide.
        spec.mounts.sort_by_key(|mount| mount.target.components().count());

        // Docker creates the missing host folder of a bind mount with root as its owner.
        for mount in &spec.mounts {
            let mut mounts_of_missing_folders = lifecycle.root_folders.iter().map(Path::new);
            if mounts_of_missing_folders.any(|mount_path| mount.target == mount_path) {
                restrict_if_new(&mount.source)?;
            }
        }
        Ok(())
    }

    /// Removes the files that a recreated container would not have. Its volumes stay, including
    /// the anonymous ones.
    pub(super) async fn remove_container_files(&self) -> io::Result<()> {
        // The container's own files are in two places: in a directory, and in a volume that stands
        // for files that Docker would keep in the container itself.
        let own_files = self.container_files_directory();
        let own_volume = self
            .volumes
            .get()
            .and_then(|volumes| volumes.get(CONTAINER_LAYER))
            .map(|volume| volume.path.clone());

        let removal = tokio::task::spawn_blocking(move || {
            storage::remove(&own_files)?;
            own_volume.map_or(Ok(()), |own_volume| remove_contents(&own_volume))
        });
        removal.await.map_err(io::Error::other)?
    }

    /// Returns the storage name of the directory for files written outside of volumes. It cannot
    /// collide with a volume, because no volume's name starts with a dot.
    fn container_files_directory(&self) -> String {
        format!("{}/.files", self.directory())
    }
}

/// Whether a container of the pod has an obstacle, such as a missing image or a crash loop.
fn cannot_start(pod: &Value) -> bool {
    let missing_image_counts = true;
    // Any crash loop counts, however few restarts it has had.
    let restart_limit = 0;
    ContainerStatus::all(pod)
        .any(|status| status.obstacle(missing_image_counts, restart_limit).is_some())
}

fn belongs_to_service(object: &Value, service: &str) -> bool {
    labels(object).get(SERVICE_LABEL).is_some_and(|name| name == service)
}

/// Makes a new, empty folder writable only by root, like a folder that Docker creates. Without
/// this, all users could write to it, as to any new volume of the local target.
fn restrict_if_new(folder: &Path) -> io::Result<()> {
    let metadata = fs::metadata(folder)?;
    let is_new = metadata.is_dir() && metadata.uid() == 0 && fs::read_dir(folder)?.next().is_none();
    if is_new { fs::set_permissions(folder, Permissions::from_mode(0o755)) } else { Ok(()) }
}

fn remove_contents(folder: &Path) -> io::Result<()> {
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
