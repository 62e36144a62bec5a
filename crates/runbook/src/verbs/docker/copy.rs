//! Implements `docker cp`. Docker copies as root, even if the container is stopped. Where the
//! service's own container cannot do that, a helper pod with the same volume does the copying.
//!
//! A scenario runs each container of a Compose service as a pod, and each named volume as a
//! PersistentVolumeClaim, a "claim" for short.

use super::{
    super::{
        CallError, ToolCall,
        cp::{
            copy_from_container, copy_to_container, exec_script_on_path, exec_shell_script,
            name_at_destination,
        },
        fields::{list, text},
        flags::Args,
    },
    containers::{self, ComposeContainer, DockerNameKind},
    helper::IdlePod,
};
use crate::scratch::resolve_links;
use redis_conformance_manifest::guard::canonical_path;
use redis_conformance_target::ContainerRef;
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum CopyDirection {
    /// From this machine into the container.
    Upload,
    /// From the container to this machine.
    Download,
}

/// The source and the destination of one `docker cp`.
struct FileTransfer {
    local: PathBuf,
    /// An absolute path in the container.
    remote: String,
    direction: CopyDirection,
}

/// Runs `docker cp` or `docker compose cp`.
pub(super) async fn run(
    call: &ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let [from, to] = args.positional.as_slice() else {
        return Err(CallError::error("cp needs a source and a destination"));
    };
    if from == "-" || to == "-" {
        return Err(CallError::refused(
            "cp -",
            "archives are not supported; name a file or a folder",
        ));
    }

    let (name, transfer) = match (split_container_path(from), split_container_path(to)) {
        (Some((name, remote)), None) => {
            (name, FileTransfer::new(call.local_path(to), remote, CopyDirection::Download))
        }
        (None, Some((name, remote))) => {
            (name, FileTransfer::new(call.local_path(from), remote, CopyDirection::Upload))
        }
        _ => {
            return Err(CallError::error(
                "exactly one of source and destination must be in a container",
            ));
        }
    };

    // An upload goes to all containers of a service. A download comes from the first.
    let mut containers = containers::named(call, name_kind, name, args).await?;
    if transfer.direction == CopyDirection::Download {
        containers.truncate(1);
    }
    for container in &containers {
        transfer.run(call, container).await?;
    }
    Ok(())
}

/// Splits `NAME:PATH`. Returns `None` for a path on this machine.
fn split_container_path(argument: &str) -> Option<(&str, &str)> {
    if argument.starts_with(['/', '.']) {
        return None;
    }
    argument.split_once(':')
}

impl FileTransfer {
    fn new(local: PathBuf, remote: &str, direction: CopyDirection) -> Self {
        Self { local, remote: format!("/{}", remote.trim_start_matches('/')), direction }
    }

    /// Copies in the container itself if that is possible, and otherwise in a helper pod.
    async fn run(&self, call: &ToolCall, container: &ComposeContainer) -> Result<(), CallError> {
        // A command in the container runs as the service's `user`. That will do for a download, but
        // an uploaded file must be written by root.
        let runs_as_root = container.user_id() == 0;
        let has_permission = runs_as_root || self.direction == CopyDirection::Download;
        if has_permission && container.status().is_running() {
            return self.run_in(call, &container.reference).await;
        }

        let Some(pod_spec) = pod_with_volume(container, Path::new(&self.remote)) else {
            let why = format!(
                "{} is stopped or has a `user`, so only its named volumes can be reached; put the \
                 path on one",
                container.name
            );
            return Err(CallError::refused(format!("cp {}", self.remote), why));
        };

        // The helper is removed even if the copy fails.
        let helper = IdlePod::start(call, &container.reference.namespace, pod_spec).await?;
        let result = self.run_in(call, &helper.container).await;
        helper.remove(call).await?;
        result
    }

    async fn run_in(&self, call: &ToolCall, container: &ContainerRef) -> Result<(), CallError> {
        match self.direction {
            CopyDirection::Upload => self.upload(call, container).await,
            CopyDirection::Download => self.download(call, container).await,
        }
    }

    async fn upload(&self, call: &ToolCall, container: &ContainerRef) -> Result<(), CallError> {
        let source = self.local.to_string_lossy();
        let metadata = tokio::fs::metadata(&self.local)
            .await
            .map_err(|error| CallError::error(format!("{source}: {error}")))?;

        if metadata.is_file() {
            // Docker replaces an existing file, so that it belongs to root afterwards. Writing into
            // the file would keep its owner, so it is removed first. `$1` is the destination, which
            // may be a folder, and `$2` is the name of the source.
            let script = r#"if [ -d "$1" ]; then rm -f "$1/$2"; else rm -f "$1"; fi"#;
            let removal = exec_shell_script(
                call,
                container,
                script,
                [&self.remote, name_at_destination(&source)],
                b"",
            )
            .await?;
            if removal.code != 0 {
                return Err(CallError::error(String::from_utf8_lossy(&removal.stderr).trim()));
            }
        }

        copy_to_container(call, container, &self.local, &metadata, &self.remote).await
    }

    async fn download(&self, call: &ToolCall, container: &ContainerRef) -> Result<(), CallError> {
        if let Some(folder) = self.local.parent()
            && !folder.is_dir()
        {
            return Err(CallError::error(format!(
                "the directory {} does not exist",
                folder.display()
            )));
        }

        let destination = if self.local.is_dir() {
            self.local.join(name_at_destination(&self.remote))
        } else {
            self.local.clone()
        };
        if is_inside_users_redis_data(call, &destination) {
            return Err(CallError::refused(
                "cp",
                "it would write to the data of your own Redis; copy to another folder",
            ));
        }

        copy_from_container(call, container, &self.remote, &destination).await?;
        self.copy_modification_time(call, container, &destination).await
    }

    /// Gives the downloaded file the modification time of the original, as Docker does. A script
    /// may use that time to detect a stale backup. Does nothing for a folder.
    async fn copy_modification_time(
        &self,
        call: &ToolCall,
        container: &ContainerRef,
        destination: &Path,
    ) -> Result<(), CallError> {
        let script = r#"[ -f "$1" ] && stat -c %Y "$1""#;
        let stat = exec_script_on_path(call, container, script, &self.remote).await?;
        // For a folder, the script prints nothing.
        let Ok(seconds) = String::from_utf8_lossy(&stat.stdout).trim().parse() else {
            return Ok(());
        };

        let io_error =
            |error: std::io::Error| CallError::error(format!("{}: {error}", destination.display()));
        let file = fs::File::open(destination).map_err(io_error)?;
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).map_err(io_error)
    }
}

/// Whether a path on this machine is in a folder that the user's Compose file binds as the data
/// folder of Redis. That folder may hold real data, so a scenario must not write to it.
pub(super) fn is_inside_users_redis_data(call: &ToolCall, path: &Path) -> bool {
    let path = resolve_links(path);
    call.scope.user_data_folders().iter().any(|folder| path.starts_with(canonical_path(folder)))
}

/// Returns the innermost volume mount of the container that contains this path.
fn mount_containing<'c>(container: &'c ComposeContainer, path: &Path) -> Option<&'c Value> {
    list(&container.service.json, "/spec/template/spec/containers/0/volumeMounts")
        .iter()
        .filter(|mount| path.starts_with(text(mount, "/mountPath")))
        .max_by_key(|mount| text(mount, "/mountPath").len())
}

/// Returns the `spec` of a pod that runs as root and mounts the claim that holds this path. Returns
/// `None` if the path is not on a claim.
fn pod_with_volume(container: &ComposeContainer, path: &Path) -> Option<Value> {
    let spec = &container.service.json["spec"]["template"]["spec"];
    let mount = mount_containing(container, path)?;
    let volume = list(spec, "/volumes").iter().find(|volume| {
        volume["name"] == mount["name"] && volume["persistentVolumeClaim"].is_object()
    })?;

    Some(json!({
        "nodeName": container.pod["spec"]["nodeName"],
        "securityContext": { "runAsUser": 0 },
        "volumes": [volume],
        "containers": [{ "image": spec["containers"][0]["image"], "volumeMounts": [mount] }],
    }))
}
