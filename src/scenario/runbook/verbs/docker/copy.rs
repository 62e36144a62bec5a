//! `docker cp`. Docker copies as root, also for a stopped container; here a pod with the same
//! volumes does that.

use super::{
    super::{
        Call, Halt,
        access::{list, text},
        cp::{down, last_part, shell, up},
        exec::ended,
        flags::Args,
    },
    containers::{self, Container, Naming},
    helper::Helper,
};
use crate::{manifest::guard::real, targets::ContainerRef};
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

struct Transfer {
    local: PathBuf,
    /// From the root of the container.
    remote: String,
    is_upload: bool,
}

pub(super) async fn run(call: &Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let [from, to] = args.words.as_slice() else {
        return Err(Halt::error("cp needs a source and a destination"));
    };
    if from == "-" || to == "-" {
        return Err(Halt::refused("cp -", "archives are not supported; name a file or a folder"));
    }
    let ((name, path), local, is_upload) = match (in_container(from), in_container(to)) {
        (Some(remote), None) => (remote, to, false),
        (None, Some(remote)) => (remote, from, true),
        _ => {
            return Err(Halt::error(
                "exactly one of source and destination must be in a container",
            ));
        }
    };
    let transfer = Transfer {
        local: call.cwd.join(local),
        remote: format!("/{}", path.trim_start_matches('/')),
        is_upload,
    };
    let mut containers = containers::named(call, naming, name, args).await?;
    if !is_upload {
        containers.truncate(1);
    }
    for container in &containers {
        transfer.with(call, container).await?;
    }
    Ok(())
}

fn in_container(word: &str) -> Option<(&str, &str)> {
    word.split_once(':').filter(|_| !word.starts_with(['/', '.']))
}

impl Transfer {
    async fn with(&self, call: &Call, container: &Container) -> Result<(), Halt> {
        let path = Path::new(&self.remote);
        let has_rights = container.user() == 0 || !self.is_upload;
        if has_rights && container.status().is_running() {
            return self.through(call, &container.reference).await;
        }
        let why = format!(
            "{} is stopped or has a `user`, so only its named volumes can be reached; put the \
             path on one",
            container.name
        );
        let pod = pod_with_volume(container, path)
            .ok_or_else(|| Halt::refused(format!("cp {}", self.remote), why))?;
        let helper = Helper::start(call, &container.reference.namespace, pod).await?;
        let copied = self.through(call, &helper.container).await;
        helper.remove(call).await?;
        copied
    }

    async fn through(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        if self.is_upload {
            self.upload(call, container).await
        } else {
            self.download(call, container).await
        }
    }

    async fn upload(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        let source = self.local.to_string_lossy();
        let kind = tokio::fs::metadata(&self.local)
            .await
            .map_err(|error| Halt::error(format!("{source}: {error}")))?;
        if kind.is_file() {
            // Docker replaces a file, so that it belongs to root afterwards.
            let remove = r#"if [ -d "$1" ]; then rm -f "$1/$2"; else rm -f "$1"; fi"#;
            let removed =
                shell(call, container, remove, [&self.remote, last_part(&source)], b"").await?;
            ended(removed.code)
                .map_err(|_| Halt::error(String::from_utf8_lossy(&removed.stderr).trim()))?;
        }
        up(call, container, &self.local, &kind, &self.remote).await
    }

    async fn download(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        if let Some(folder) = self.local.parent().filter(|folder| !folder.is_dir()) {
            return Err(Halt::error(format!("the directory {} does not exist", folder.display())));
        }
        let local = if self.local.is_dir() {
            self.local.join(last_part(&self.remote))
        } else {
            self.local.clone()
        };
        if is_own_data(call, &local) {
            return Err(Halt::refused(
                "cp",
                "it would write to the data of your own Redis; copy to another folder",
            ));
        }
        down(call, container, &self.remote, &local).await?;

        // Docker keeps the time of a file, by which a script may tell a stale backup.
        let stat =
            shell(call, container, r#"[ -f "$1" ] && stat -c %Y "$1""#, [&self.remote, ""], b"")
                .await?;
        let Ok(seconds) = String::from_utf8_lossy(&stat.stdout).trim().parse() else {
            return Ok(());
        };
        let dated = fs::File::open(&local).and_then(|file| {
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
        });
        dated.map_err(|error| Halt::error(format!("{}: {error}", local.display())))
    }
}

/// Whether a path of this machine is in a folder that holds the data of the user's own Redis.
pub(super) fn is_own_data(call: &Call, path: &Path) -> bool {
    let path = resolved(path);
    call.scope.set.bound_data_folders().iter().any(|folder| path.starts_with(real(folder)))
}

/// The path without links, also if its last parts do not exist.
pub(super) fn resolved(path: &Path) -> PathBuf {
    let existing = path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(path);
    real(existing).join(path.strip_prefix(existing).unwrap_or(path)).components().collect()
}

fn mount_of<'c>(container: &'c Container, path: &Path) -> Option<&'c Value> {
    let mounts =
        list(&container.service.json, "/spec/template/spec/containers/0/volumeMounts").iter();
    mounts
        .filter(|mount| path.starts_with(text(mount, "/mountPath")))
        .max_by_key(|mount| text(mount, "/mountPath").len())
}

/// The `spec` of a pod that mounts the claim which holds this path; `None` if no claim does.
fn pod_with_volume(container: &Container, path: &Path) -> Option<Value> {
    let spec = &container.service.json["spec"]["template"]["spec"];
    let mount = mount_of(container, path)?;
    let volume = list(spec, "/volumes").iter().find(|volume| {
        volume["name"] == mount["name"] && volume["persistentVolumeClaim"].is_object()
    })?;
    Some(json!({
        "nodeName": container.pod["spec"]["nodeName"], "securityContext": { "runAsUser": 0 }, "volumes": [volume],
        "containers": [{ "image": spec["containers"][0]["image"], "volumeMounts": [mount] }],
    }))
}
