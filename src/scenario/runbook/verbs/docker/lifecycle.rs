//! `stop`, `kill`, `start`, `restart` and `up`. A stopped container keeps its files and its
//! volumes.

use super::{
    super::{Call, Halt, flags::Args},
    containers::{self, Container, Naming},
    dependencies::{extended, in_order, needs, restarts_with},
    variables,
};
use crate::{
    base::{
        assumption::{Assumption, Effect},
        wait::{Look, Until},
    },
    manifest::{Object, Roles, compose::Condition},
    survival::fault::{
        FaultError, await_container, grace_period, start_container, stop_container,
        terminate_container,
    },
    targets::{Order, TargetError, status::ContainerStatus},
};
use futures::future::try_join_all;
use serde_json::json;
use std::time::Duration;

/// How long a container may take to be created, to start or to be removed.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a service may take to become healthy or to complete.
const TO_MEET_CONDITION: Duration = Duration::from_secs(120);
/// How long a server that has started may take to open its port.
const TO_LISTEN: Duration = Duration::from_secs(5);

/// How a container is ended.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    Kill,
    /// SIGTERM, then SIGKILL after this time or else after its `stop_grace_period`.
    Stop(Option<Duration>),
}

impl Ending {
    pub(super) fn of(args: &Args) -> Result<Self, Halt> {
        let seconds = args.number("timeout")?.or(args.number("time")?);
        // Below zero, Docker waits without a limit.
        Ok(Self::Stop(
            seconds.map(|seconds| {
                Duration::from_secs(u32::try_from(seconds).unwrap_or(u32::MAX).into())
            }),
        ))
    }

    fn grace(self, container: &Container) -> Option<Duration> {
        match self {
            Self::Kill => None,
            Self::Stop(timeout) => Some(timeout.unwrap_or_else(|| grace_period(&container.pod))),
        }
    }
}

pub(super) async fn stop(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let ending = Ending::of(args)?;
    if naming == Naming::Services {
        let services = selected(call, args).await?;
        return stop_services(call, services, ending).await;
    }
    let containers = containers::chosen(call, naming, args).await?;
    stop_all(call, &containers, ending).await?;
    print_names(call, &containers).await
}

/// A container that Docker kills is not restarted, whatever its policy.
pub(super) async fn kill(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    if let Some(signal) = args
        .one("signal")
        .filter(|signal| !["KILL", "SIGKILL", "9"].contains(&signal.to_uppercase().as_str()))
    {
        return Err(Halt::refused(
            format!("kill --signal {signal}"),
            "only SIGKILL is supported; for SIGTERM use `stop`",
        ));
    }
    if naming == Naming::Services {
        let services = selected(call, args).await?;
        let containers = containers::of(call, &services).await?;
        return stop_all(call, &containers, Ending::Kill).await;
    }
    let containers = containers::chosen(call, naming, args).await?;
    if let Some(stopped) = containers.iter().find(|container| !container.status().is_running()) {
        return Err(Halt::error(format!(
            "cannot kill container {}: it is not running",
            stopped.name
        )));
    }
    stop_all(call, &containers, Ending::Kill).await?;
    print_names(call, &containers).await
}

pub(super) async fn start(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    if naming == Naming::Containers {
        let containers = containers::chosen(call, naming, args).await?;
        start_all(call, &containers, Order::Start).await?;
        return print_names(call, &containers).await;
    }

    let services = extended(selected(call, args).await?, &containers::services(call).await?, needs);
    if containers::of(call, &services).await?.is_empty() {
        return Err(Halt::error(
            "the service has no container to start; `docker compose up -d` creates one",
        ));
    }
    for group in in_order(services) {
        await_conditions(call, &group).await?;
        let containers = containers::of(call, &group).await?;
        start_all(call, &containers, Order::Start).await?;
    }
    Ok(())
}

pub(super) async fn restart(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let ending = Ending::of(args)?;
    if naming == Naming::Containers {
        let containers = containers::chosen(call, naming, args).await?;
        restart_all(call, &containers, ending).await?;
        return print_names(call, &containers).await;
    }

    let mut services = selected(call, args).await?;
    if !args.is("no-deps", false)? {
        services = extended(services, &containers::services(call).await?, |service, other| {
            restarts_with(other, service)
        });
    }
    for group in in_order(services) {
        let containers = containers::of(call, &group).await?;
        restart_all(call, &containers, ending).await?;
    }
    Ok(())
}

pub(super) async fn up(call: &mut Call, args: &Args) -> Result<(), Halt> {
    let named = selected(call, args).await?;
    let mut recreated = Vec::new();
    if args.is("force-recreate", false)? {
        stop_services(call, named.clone(), Ending::of(args)?).await?;
        recreated.clone_from(&named);
    }

    let containers = containers::of(call, &named).await?;
    let does_nothing = !containers.is_empty()
        && containers.iter().all(|container| container.status().is_running());
    if does_nothing && !has_removed_service(call, &named).await? {
        let why = "was not recreated: `up` does not read changes of variables here; for a new \
                   container, add `--force-recreate`";
        call.applied
            .assumed
            .extend(named.first().map(|service| Assumption::not_asked(service.subject(), why)));
    }

    let has_dependencies = !args.is("no-deps", false)?;
    let services = if has_dependencies {
        extended(named, &containers::services(call).await?, needs)
    } else {
        named
    };
    let unread = variables::unread(call, &services);
    call.applied.assumed.extend(unread);
    bring_up(call, services.clone(), &recreated, has_dependencies).await?;

    if args.is("wait", false)? {
        for container in containers::of(call, &services).await? {
            await_condition(call, &container, Condition::Healthy).await?;
        }
    }
    Ok(())
}

async fn has_removed_service(call: &Call, services: &[Object]) -> Result<bool, Halt> {
    for service in services.iter().filter(|service| service.json["spec"]["replicas"] != 0) {
        if containers::pods_of(call, service).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Starts the services in order, and creates the containers that they lack.
pub(super) async fn bring_up(
    call: &mut Call,
    services: Vec<Object>,
    recreated: &[Object],
    awaits_conditions: bool,
) -> Result<(), Halt> {
    for group in in_order(services) {
        if awaits_conditions {
            await_conditions(call, &group).await?;
        }
        for service in &group {
            let containers = containers::of(call, std::slice::from_ref(service)).await?;
            let is_recreated = recreated.iter().any(|other| other.key() == service.key());
            if containers.is_empty() {
                create(call, service).await?;
            } else {
                start_all(
                    call,
                    &containers,
                    if is_recreated { Order::Recreate } else { Order::Start },
                )
                .await?;
            }
        }
    }
    Ok(())
}

/// The services that the arguments name, or else all. It records those that the config file keeps
/// out of all.
pub(super) async fn selected(call: &mut Call, args: &Args) -> Result<Vec<Object>, Halt> {
    for service in call
        .scope
        .not_started
        .iter()
        .filter(|_| args.words.is_empty())
        .filter_map(|key| call.scope.set.get(key))
    {
        let why = "was not stopped or restarted with the others; add it to `start` in the config \
                   file, or name the services";
        call.applied.assumed.push(Assumption::not_asked(service.subject(), why));
    }
    containers::services_named(call, &args.words).await
}

/// Stops each service before those that it depends on.
pub(super) async fn stop_services(
    call: &mut Call,
    services: Vec<Object>,
    ending: Ending,
) -> Result<(), Halt> {
    for group in in_order(services).into_iter().rev() {
        let containers = containers::of(call, &group).await?;
        stop_all(call, &containers, ending).await?;
    }
    Ok(())
}

pub(super) async fn stop_all(
    call: &mut Call,
    containers: &[Container],
    ending: Ending,
) -> Result<(), Halt> {
    call.lifecycle.stopped.extend(containers.iter().map(|container| container.reference.clone()));
    let target = call.target.as_ref();
    try_join_all(
        containers
            .iter()
            .map(|container| stop_container(target, &container.reference, ending.grace(container))),
    )
    .await?;
    Ok(())
}

async fn start_all(call: &mut Call, containers: &[Container], order: Order) -> Result<(), Halt> {
    call.lifecycle.started.extend(containers.iter().map(|container| container.reference.clone()));
    let call = &*call;
    try_join_all(
        containers
            .iter()
            .map(|container| start_container(call.target.as_ref(), &container.reference, order)),
    )
    .await?;
    try_join_all(containers.iter().map(|container| await_port(call, container))).await.map(drop)
}

async fn restart_all(
    call: &mut Call,
    containers: &[Container],
    ending: Ending,
) -> Result<(), Halt> {
    match stop_all(call, containers, ending).await {
        Err(Halt::Target(TargetError::Unsupported(_))) => {
            for container in containers {
                call.applied.assumed.extend(container.service.files_lost_on_cluster(Effect::Helps));
                restart_on_cluster(call, container, ending).await?;
            }
        }
        stopped => stopped?,
    }
    start_all(call, containers, Order::Start).await
}

/// The kubelet of a cluster starts the container again by itself.
async fn restart_on_cluster(
    call: &Call,
    container: &Container,
    ending: Ending,
) -> Result<(), Halt> {
    let target = call.target.as_ref();
    match terminate_container(
        target,
        &container.reference,
        ending.grace(container).unwrap_or_default(),
    )
    .await
    {
        Ok(_) | Err(FaultError::Target(TargetError::Missing(_))) => {}
        Err(error) => return Err(error.into()),
    }
    let before = container.status().id;
    Ok(await_container(target, &container.reference, "start", TIMEOUT, |status| {
        status.id != before
    })
    .await?)
}

async fn create(call: &Call, service: &Object) -> Result<(), Halt> {
    let replicas = &service.json["spec"]["replicas"];
    call.target.patch(&service.key(), &json!({ "spec": { "replicas": replicas } })).await?;

    let is_created =
        |status: ContainerStatus<'_>| !status.id.is_empty() || status.obstacle(true, 0).is_some();
    let poll = || async {
        let pods = containers::pods_of(call, service).await?;
        let count = pods.iter().filter(|pod| is_created(ContainerStatus::only(pod))).count();
        Ok(if *replicas == count {
            Look::Ready(())
        } else {
            Look::NotYet(format!("it has {count} of {replicas}"))
        })
    };
    let created = Until::within(TIMEOUT)
        .on(call.target.changes())
        .met::<_, FaultError, _>(format!("the containers of {}", service.subject()), poll);
    created.await?;

    for container in containers::of(call, std::slice::from_ref(service)).await? {
        await_port(call, &container).await?;
    }
    Ok(())
}

/// Waits for what these services ask of those that they depend on.
pub(super) async fn await_conditions(call: &Call, services: &[Object]) -> Result<(), Halt> {
    let all = containers::all(call).await?;
    for (name, dependency) in
        services.iter().filter_map(Object::life).flat_map(|life| life.depends_on)
    {
        for container in all.iter().filter(|container| container.service.written_name() == name) {
            let has_exited = await_condition(call, container, dependency.condition).await?;
            if has_exited && dependency.condition == Condition::Healthy {
                return Err(Halt::error(format!("container {} exited (0)", container.name)));
            }
        }
    }
    Ok(())
}

/// Returns whether the container has exited with 0.
async fn await_condition(
    call: &Call,
    container: &Container,
    condition: Condition,
) -> Result<bool, Halt> {
    let has_ended = |status: &ContainerStatus<'_>| !status.is_running();
    let is_decided = |status: &ContainerStatus<'_>| match condition {
        Condition::Started => true,
        Condition::Healthy => status.ready || has_ended(status),
        Condition::Completed => has_ended(status),
    };
    match await_container(
        call.target.as_ref(),
        &container.reference,
        "meet its condition",
        TO_MEET_CONDITION,
        is_decided,
    )
    .await
    {
        Err(FaultError::Unproved(_)) if condition == Condition::Healthy => {
            return Err(Halt::error(format!("container {} is unhealthy", container.name)));
        }
        decided => decided?,
    }

    let pod = container.current_pod(call).await?;
    let status = ContainerStatus::of(&pod, &container.reference.container);
    match status
        .exit()
        .or(status.last_exit)
        .filter(|_| condition != Condition::Started && has_ended(&status))
    {
        Some(exit) if exit.code != 0 => {
            Err(Halt::error(format!("container {} exited ({})", container.name, exit.code)))
        }
        exit => Ok(exit.is_some()),
    }
}

/// Docker is slow enough for Redis to listen before the next command of a runbook comes.
async fn await_port(call: &Call, container: &Container) -> Result<(), Halt> {
    let roles = Roles::of(&call.scope.set);
    let port = roles
        .servers()
        .find(|server| server.id.workload == container.service.key())
        .map(|server| server.port);
    let Some(port) = port else { return Ok(()) };
    match Until::within(TO_LISTEN)
        .met(format!("{} to listen", container.name), || poll_port(call, container, port))
        .await
    {
        // Docker's command succeeds even if the server then fails.
        Ok(()) | Err(TargetError::TimedOut(_) | TargetError::Missing(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn poll_port(call: &Call, container: &Container, port: u16) -> Result<Look<()>, TargetError> {
    let sockets = call
        .target
        .exec(&container.reference, &["cat", "/proc/net/tcp", "/proc/net/tcp6"], b"")
        .await?
        .stdout;
    // `0A` is the state of a socket that listens.
    let listens = String::from_utf8_lossy(&sockets)
        .lines()
        .any(|line| line.contains(&format!(":{port:04X} ")) && line.contains(" 0A "));
    Ok(if listens { Look::Ready(()) } else { Look::NotYet(format!("port {port} is closed")) })
}

pub(super) async fn print_names(call: &Call, containers: &[Container]) -> Result<(), Halt> {
    for container in containers {
        call.line(&container.name).await?;
    }
    Ok(())
}
