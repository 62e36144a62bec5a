//! `stop`, `start` and `restart`. As in Docker, a container keeps its address and its anonymous volumes.

use super::{
    super::{Call, Halt, flags::Args},
    containers::{self, Container, Naming},
    copy::mount_of,
};
use crate::{
    base::{
        assumption::{Assumption, Effect},
        wait::{Look, Until},
    },
    manifest::Roles,
    survival::{
        fault::{FaultError, grace_period, key_of, terminate_container},
        own_files,
    },
    targets::{ContainerRef, TargetError, status::ContainerStatus},
};
use futures::future::try_join_all;
use std::{path::Path, time::Duration};

/// How long the status of a pod may take to show a stop or a start.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a server that has started may take to open its port.
const TO_LISTEN: Duration = Duration::from_secs(5);

pub(super) async fn stop(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let containers = containers::chosen(call, naming, args).await?;
    record_stop(call, &containers, args).await?;
    try_join_all(containers.iter().map(|container| stop_one(call, container, args))).await.map(drop)
}

pub(super) async fn start(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let mut containers = containers::chosen(call, naming, args).await?;
    containers.retain(|container| !container.status().is_running());
    call.lifecycle.started = references(&containers);
    try_join_all(containers.iter().map(|container| start_one(call, container))).await.map(drop)
}

pub(super) async fn restart(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let containers = containers::chosen(call, naming, args).await?;
    record_stop(call, &containers, args).await?;
    call.lifecycle.started = references(&containers);
    try_join_all(containers.iter().map(|container| restart_one(call, container, args))).await.map(drop)
}

/// Records which containers stop, and how that differs from Docker.
async fn record_stop(call: &mut Call, containers: &[Container], args: &Args) -> Result<(), Halt> {
    call.lifecycle.stopped = references(containers);
    for container in containers.iter().filter(|container| container.status().is_running()) {
        // A procedure may have written these files for its later steps.
        let lost =
            own_files::lost_at_restart(call.target.as_ref(), &call.scope.set, &container.service, &container.reference, Effect::Narrows)
                .await?;
        call.applied.assumed.extend(lost);
    }
    // Without a name, Compose means every service.
    for service in call.scope.not_started.iter().filter(|_| args.words.is_empty()).filter_map(|key| call.scope.set.get(key)) {
        let why = "was not stopped or restarted with the others; add it to `start` in the config file, or name the services";
        call.applied.assumed.push(Assumption::not_asked(service.subject(), why));
    }
    Ok(())
}

fn references(containers: &[Container]) -> Vec<ContainerRef> {
    containers.iter().map(|container| container.reference.clone()).collect()
}

async fn stop_one(call: &Call, container: &Container, args: &Args) -> Result<(), Halt> {
    if let Some(file) = config_on_no_volume(call, container) {
        return Err(Halt::Refused(format!("{} would lose changes to {file} here, which Docker keeps; put it on a volume", container.name)));
    }
    call.target.suspend_restarts(&container.reference, true).await?;
    terminate(call, container, args).await?;
    await_status(call, container, "stop", |status| !status.is_running()).await
}

/// A file of settings that a restart would reset. A procedure that has spoilt it, as by `CONFIG REWRITE`, would then pass.
fn config_on_no_volume(call: &Call, container: &Container) -> Option<String> {
    let roles = Roles::of(&call.scope.set);
    let config = &roles.servers().find(|server| server.id.workload == container.service.key())?.config;
    let missing = config.missing.iter().map(|(file, _)| file);
    let mut files = config.files.iter().chain(missing).map(String::as_str).chain(config.value("aclfile"));
    files.find(|file| file.starts_with('/') && mount_of(container, Path::new(file)).is_none()).map(str::to_owned)
}

async fn start_one(call: &Call, container: &Container) -> Result<(), Halt> {
    call.target.suspend_restarts(&container.reference, false).await?;
    await_start(call, container).await
}

async fn restart_one(call: &Call, container: &Container, args: &Args) -> Result<(), Halt> {
    match stop_one(call, container, args).await {
        Ok(()) => start_one(call, container).await,
        // A real kubelet starts it again by itself.
        Err(Halt::Target(TargetError::Unsupported(_))) => {
            terminate(call, container, args).await?;
            await_start(call, container).await
        }
        Err(halt) => Err(halt),
    }
}

async fn terminate(call: &Call, container: &Container, args: &Args) -> Result<(), Halt> {
    let grace = match args.number("timeout")?.or(args.number("time")?) {
        // Below zero, Docker waits without a limit.
        Some(seconds) => Duration::from_secs(u32::try_from(seconds).unwrap_or(u32::MAX).into()),
        None => grace_period(&container.pod),
    };
    match terminate_container(call.target.as_ref(), &container.reference, grace).await {
        Ok(_) | Err(FaultError::Target(TargetError::Missing(_))) => Ok(()),
        Err(error) => Err(Halt::Here(format!("{} cannot be stopped: {error}", container.name))),
    }
}

async fn await_status(call: &Call, container: &Container, verb: &str, is_done: impl Fn(&ContainerStatus<'_>) -> bool) -> Result<(), Halt> {
    let until = Until::within(TIMEOUT).on(call.target.changes());
    let done = until.met(format!("{} to {verb}", container.name), || poll_status(call, container, &is_done)).await;
    done.map_err(|error| Halt::Here(error.to_string()))
}

async fn poll_status(call: &Call, container: &Container, is_done: &impl Fn(&ContainerStatus<'_>) -> bool) -> Result<Look<()>, TargetError> {
    let pod = call.target.get(&key_of(&container.pod)).await?.unwrap_or_default();
    let status = ContainerStatus::of(&pod, &container.reference.container);
    Ok(if is_done(&status) { Look::Ready(()) } else { Look::NotYet(format!("{:?}", status.state)) })
}

/// Docker is slow enough for Redis to listen before the next command of a runbook comes. So this waits for its port too.
async fn await_start(call: &Call, container: &Container) -> Result<(), Halt> {
    let before = container.status().id;
    await_status(call, container, "start", |status| status.id != before).await?;
    let roles = Roles::of(&call.scope.set);
    let port = roles.servers().find(|server| server.id.workload == container.service.key()).map(|server| server.port);
    let Some(port) = port else { return Ok(()) };
    match Until::within(TO_LISTEN).met(format!("{} to listen", container.name), || poll_port(call, container, port)).await {
        // Docker's command succeeds even if the server then fails.
        Ok(()) | Err(TargetError::TimedOut(_) | TargetError::Missing(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn poll_port(call: &Call, container: &Container, port: u16) -> Result<Look<()>, TargetError> {
    let sockets = call.target.exec(&container.reference, &["cat", "/proc/net/tcp", "/proc/net/tcp6"], b"").await?.stdout;
    // `0A` is the state of a socket that listens.
    let listens = String::from_utf8_lossy(&sockets).lines().any(|line| line.contains(&format!(":{port:04X} ")) && line.contains(" 0A "));
    Ok(if listens { Look::Ready(()) } else { Look::NotYet(format!("port {port} is closed")) })
}
