//! `docker cp`. Docker copies as root, also for a stopped container; here a pod with the same volumes does that.

use super::{
    super::{
        Call, Halt,
        access::{list, text},
        cp::{down, last_part, shell, up},
        exec::ended,
        flags::Args,
    },
    containers::{self, Container, Naming},
};
use crate::{
    base::wait::{Look, Until},
    manifest::{Object, Place, guard::real},
    targets::{ContainerRef, TargetError},
};
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

const TO_START: Duration = Duration::from_secs(60);

struct Transfer {
    local: PathBuf,
    /// From the root of the container.
    remote: String,
    is_upload: bool,
}

pub(super) async fn run(call: &Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let [from, to] = args.words.as_slice() else { return Err(Halt::error("cp needs a source and a destination")) };
    if from == "-" || to == "-" {
        return Err(Halt::refused("cp -", "archives are not supported; name a file or a folder"));
    }
    let ((name, path), local, is_upload) = match (in_container(from), in_container(to)) {
        (Some(remote), None) => (remote, to, false),
        (None, Some(remote)) => (remote, from, true),
        _ => return Err(Halt::error("exactly one of source and destination must be in a container")),
    };
    let transfer = Transfer { local: call.cwd.join(local), remote: format!("/{}", path.trim_start_matches('/')), is_upload };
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
        // Docker would keep it. A config file that vanished here could make a wrong procedure pass.
        if self.is_upload && !path.starts_with("/tmp") && mount_of(container, path).is_none() {
            return Err(Halt::refused(format!("cp {}", self.remote), "a restart would lose the file here; copy it to a volume or to /tmp"));
        }
        let has_rights = container.user() == 0 || !self.is_upload;
        if has_rights && container.status().is_running() {
            return self.through(call, &container.reference).await;
        }
        let why = format!("{} is stopped or has a `user`, so only its named volumes can be reached; put the path on one", container.name);
        let pod = pod_with_volume(container, path).ok_or_else(|| Halt::refused(format!("cp {}", self.remote), why))?;
        call.target.apply(std::slice::from_ref(&pod)).await?;
        let helper = ContainerRef { namespace: pod.namespace().into(), pod: pod.name().into(), container: "copy".into() };
        let started = Until::within(TO_START).on(call.target.changes()).met("a pod for the copy", || poll_process(call, &helper)).await;
        started.map_err(|error| Halt::Here(error.to_string()))?;
        let copied = self.through(call, &helper).await;
        call.target.delete(&pod.key(), Some(Duration::ZERO)).await?;
        copied
    }

    async fn through(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        if self.is_upload { self.upload(call, container).await } else { self.download(call, container).await }
    }

    async fn upload(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        let source = self.local.to_string_lossy();
        let kind = tokio::fs::metadata(&self.local).await.map_err(|error| Halt::error(format!("{source}: {error}")))?;
        if kind.is_file() {
            // Docker replaces a file, so that it belongs to root afterwards.
            let remove = r#"if [ -d "$1" ]; then rm -f "$1/$2"; else rm -f "$1"; fi"#;
            let removed = shell(call, container, remove, [&self.remote, last_part(&source)], b"").await?;
            ended(removed.code).map_err(|_| Halt::error(String::from_utf8_lossy(&removed.stderr).trim()))?;
        }
        up(call, container, &self.local, &kind, &self.remote).await
    }

    async fn download(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        if let Some(folder) = self.local.parent().filter(|folder| !folder.is_dir()) {
            return Err(Halt::error(format!("the directory {} does not exist", folder.display())));
        }
        let local = if self.local.is_dir() { self.local.join(last_part(&self.remote)) } else { self.local.clone() };
        let parent = real(local.parent().unwrap_or(&local));
        if call.scope.set.bound_data_folders().iter().any(|folder| parent.starts_with(real(folder)) || real(&local) == real(folder)) {
            return Err(Halt::refused("cp", "it would write to the data of your own Redis; copy to another folder"));
        }
        down(call, container, &self.remote, &local).await
    }
}

pub(super) fn mount_of<'c>(container: &'c Container, path: &Path) -> Option<&'c Value> {
    let mounts = list(&container.service.json, "/spec/template/spec/containers/0/volumeMounts").iter();
    mounts.filter(|mount| path.starts_with(text(mount, "/mountPath"))).max_by_key(|mount| text(mount, "/mountPath").len())
}

/// An idle pod that mounts the claim which holds this path; `None` if no claim does.
fn pod_with_volume(container: &Container, path: &Path) -> Option<Object> {
    static COPIES: AtomicU64 = AtomicU64::new(1);
    let spec = &container.service.json["spec"]["template"]["spec"];
    let mount = mount_of(container, path)?;
    let volume =
        list(spec, "/volumes").iter().find(|volume| volume["name"] == mount["name"] && volume["persistentVolumeClaim"].is_object())?;
    let name = format!("docker-cp-{}", COPIES.fetch_add(1, Ordering::Relaxed));
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "namespace": container.reference.namespace },
        "spec": {
            "nodeName": container.pod["spec"]["nodeName"], "securityContext": { "runAsUser": 0 }, "volumes": [volume],
            "containers": [{ "name": "copy", "image": spec["containers"][0]["image"], "command": ["sleep", "300"], "volumeMounts": [mount] }],
        },
    });
    Some(Object::made(pod, Place::default()))
}

async fn poll_process(call: &Call, container: &ContainerRef) -> Result<Look<()>, TargetError> {
    match call.target.process(container).await {
        Err(missing @ TargetError::Missing(_)) => Ok(Look::NotYet(missing.to_string())),
        process => process.map(|_| Look::Ready(())),
    }
}
