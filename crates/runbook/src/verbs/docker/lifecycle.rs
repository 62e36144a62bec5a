//! Implements the Docker commands `stop`, `kill`, `start`, `restart` and `up` for the shell
//! commands of a scenario (a runbook). A stopped container keeps its files and its volumes.
//!
//! The scenario runs each Compose service as a Deployment, and each container as a pod. Where that
//! behaves differently from Docker, the call records the difference as an [`Assumption`] in
//! `applied.assumed`, so that the verdict can allow for it.
//!
//! Most commands have two forms, which `name_kind` distinguishes. Plain `docker` acts on the
//! containers that it names. `docker compose` acts on services, in the order of their `depends_on`.

use super::{
    super::{CallError, ToolCall, flags::Args},
    containers::{self, ComposeContainer, DockerNameKind},
    dependencies::{also_restarts, depends_on, startup_groups, with_related_services},
    variables,
};
use futures::future::try_join_all;
use redis_conformance_base::{
    assumption::{Assumption, VerdictEffect},
    wait::{Look, Until},
};
use redis_conformance_manifest::{
    Object, Roles,
    compose::{DependencyCondition, files_lost_on_cluster},
};
use redis_conformance_survival::fault::{
    FaultError, await_container, grace_period, start_container, stop_container, terminate_container,
};
use redis_conformance_target::{Order, TargetError, status::ContainerStatus};
use serde_json::json;
use std::time::Duration;

/// How long a container may take to be created, to start or to be removed.
pub(super) const CONTAINER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a service may take to become healthy or to complete.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server that has started may take to open its port.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How a container is stopped.
#[derive(Clone, Copy)]
pub(super) enum StopMethod {
    /// SIGKILL at once.
    Kill,
    /// SIGTERM, then SIGKILL after this timeout. `None` means the service's `stop_grace_period`.
    Graceful(Option<Duration>),
}

impl StopMethod {
    /// Returns a graceful stop with the timeout of `--timeout` or `--time`.
    pub(super) fn from_args(args: &Args) -> Result<Self, CallError> {
        let Some(seconds) = args.number("timeout")?.or(args.number("time")?) else {
            return Ok(Self::Graceful(None));
        };

        // With a negative timeout, Docker waits without a limit. The conversion then fails, and the
        // timeout becomes the longest possible one.
        let seconds = u32::try_from(seconds).unwrap_or(u32::MAX);
        Ok(Self::Graceful(Some(Duration::from_secs(seconds.into()))))
    }

    /// Returns the time between SIGTERM and SIGKILL, or `None` if no SIGTERM is sent.
    fn grace(self, container: &ComposeContainer) -> Option<Duration> {
        match self {
            Self::Kill => None,
            Self::Graceful(timeout) => {
                Some(timeout.unwrap_or_else(|| grace_period(&container.pod)))
            }
        }
    }
}

/// Runs `docker stop` or `docker compose stop`.
pub(super) async fn stop(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let method = StopMethod::from_args(args)?;
    if name_kind == DockerNameKind::ComposeServices {
        let services = select_services(call, args).await?;
        return stop_services(call, services, method).await;
    }

    let containers = containers::from_args(call, name_kind, args).await?;
    stop_containers(call, &containers, method).await?;
    print_names(call, &containers).await
}

/// Runs `docker kill` or `docker compose kill`. As in Docker, a killed container is not restarted,
/// whatever its restart policy.
pub(super) async fn kill(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    if let Some(signal) = args.value("signal")
        && !["KILL", "SIGKILL", "9"].contains(&signal.to_uppercase().as_str())
    {
        return Err(CallError::refused(
            format!("kill --signal {signal}"),
            "only SIGKILL is supported; for SIGTERM use `stop`",
        ));
    }

    if name_kind == DockerNameKind::ComposeServices {
        let services = select_services(call, args).await?;
        let containers = containers::for_services(call, &services).await?;
        return stop_containers(call, &containers, StopMethod::Kill).await;
    }

    let containers = containers::from_args(call, name_kind, args).await?;
    if let Some(stopped) = containers.iter().find(|container| !container.status().is_running()) {
        return Err(CallError::error(format!(
            "cannot kill container {}: it is not running",
            stopped.name
        )));
    }
    stop_containers(call, &containers, StopMethod::Kill).await?;
    print_names(call, &containers).await
}

/// Runs `docker start` or `docker compose start`. Compose also starts the services' dependencies.
pub(super) async fn start(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    if name_kind == DockerNameKind::DockerContainers {
        let containers = containers::from_args(call, name_kind, args).await?;
        start_containers(call, &containers, Order::Start).await?;
        return print_names(call, &containers).await;
    }

    let requested = select_services(call, args).await?;
    let deployed = containers::deployed_services(call).await?;
    let services = with_related_services(requested, &deployed, depends_on);
    if containers::for_services(call, &services).await?.is_empty() {
        return Err(CallError::error(
            "the service has no container to start; `docker compose up -d` creates one",
        ));
    }

    for group in startup_groups(services) {
        await_dependencies(call, &group).await?;
        let containers = containers::for_services(call, &group).await?;
        start_containers(call, &containers, Order::Start).await?;
    }
    Ok(())
}

/// Runs `docker restart` or `docker compose restart`.
pub(super) async fn restart(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let method = StopMethod::from_args(args)?;
    if name_kind == DockerNameKind::DockerContainers {
        let containers = containers::from_args(call, name_kind, args).await?;
        restart_containers(call, &containers, method).await?;
        return print_names(call, &containers).await;
    }

    let mut services = select_services(call, args).await?;
    if !args.switch_or("no-deps", false)? {
        let deployed = containers::deployed_services(call).await?;
        services = with_related_services(services, &deployed, also_restarts);
    }

    for group in startup_groups(services) {
        let containers = containers::for_services(call, &group).await?;
        restart_containers(call, &containers, method).await?;
    }
    Ok(())
}

/// Runs `docker compose up`.
pub(super) async fn up(call: &mut ToolCall, args: &Args) -> Result<(), CallError> {
    let requested = select_services(call, args).await?;

    let recreated = if args.switch_or("force-recreate", false)? {
        stop_services(call, requested.clone(), StopMethod::from_args(args)?).await?;
        requested.clone()
    } else {
        Vec::new()
    };

    // A script that runs `up` on running services probably expects it to apply a change, as in
    // `TAG=8 docker compose up -d`. Here that does nothing, so record the difference once, for the
    // first service.
    if are_already_up(call, &requested).await?
        && let Some(service) = requested.first()
    {
        let why = "was not recreated: `up` does not read changes of variables here; for a new \
                   container, add `--force-recreate`";
        call.applied.assumed.push(Assumption::left_out(service.report_name(), why));
    }

    let follows_dependencies = !args.switch_or("no-deps", false)?;
    let services = if follows_dependencies {
        let deployed = containers::deployed_services(call).await?;
        with_related_services(requested, &deployed, depends_on)
    } else {
        requested
    };

    // The Compose files are not read again, so variables that the script has set have no effect.
    let ignored_variables = variables::assumptions_for_ignored(call, &services);
    call.applied.assumed.extend(ignored_variables);
    bring_up(call, services.clone(), &recreated, follows_dependencies).await?;

    if args.switch_or("wait", false)? {
        for container in containers::for_services(call, &services).await? {
            await_condition(call, &container, DependencyCondition::Healthy).await?;
        }
    }
    Ok(())
}

/// Whether `up` has nothing to do: the services have containers, all of them run, and no service
/// has had its containers removed.
async fn are_already_up(call: &ToolCall, services: &[Object]) -> Result<bool, CallError> {
    let containers = containers::for_services(call, services).await?;
    let all_run = containers.iter().all(|container| container.status().is_running());
    if containers.is_empty() || !all_run {
        return Ok(false);
    }

    for service in services {
        if containers::has_lost_its_containers(call, service).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Starts the services in dependency order, and creates the containers that they lack. The services
/// in `recreated` get new containers.
///
/// With `awaits_conditions`, a service first waits for the conditions in its `depends_on`, such as
/// `service_healthy`.
pub(super) async fn bring_up(
    call: &mut ToolCall,
    services: Vec<Object>,
    recreated: &[Object],
    awaits_conditions: bool,
) -> Result<(), CallError> {
    for group in startup_groups(services) {
        if awaits_conditions {
            await_dependencies(call, &group).await?;
        }

        for service in &group {
            let containers = containers::for_services(call, std::slice::from_ref(service)).await?;
            if containers.is_empty() {
                create_containers(call, service).await?;
            } else {
                let is_recreated = recreated.iter().any(|other| other.key() == service.key());
                let order = if is_recreated { Order::Recreate } else { Order::Start };
                start_containers(call, &containers, order).await?;
            }
        }
    }
    Ok(())
}

/// Returns the services that the arguments name, or all services if they name none.
///
/// In the second case, Docker would also act on the services that the key `start` of the config
/// file leaves out of the scenario. So this function records an assumption for each of them.
pub(super) async fn select_services(
    call: &mut ToolCall,
    args: &Args,
) -> Result<Vec<Object>, CallError> {
    if args.positional.is_empty() {
        let why = "was not stopped or restarted with the others; add it to `start` in the config \
                   file, or name the services";
        for service in call.scope.not_started.iter().filter_map(|key| call.scope.manifests.get(key))
        {
            call.applied.assumed.push(Assumption::left_out(service.report_name(), why));
        }
    }
    containers::services_named(call, &args.positional).await
}

/// Stops each service before the services that it depends on.
pub(super) async fn stop_services(
    call: &mut ToolCall,
    services: Vec<Object>,
    method: StopMethod,
) -> Result<(), CallError> {
    for group in startup_groups(services).into_iter().rev() {
        let containers = containers::for_services(call, &group).await?;
        stop_containers(call, &containers, method).await?;
    }
    Ok(())
}

/// Stops the containers concurrently.
pub(super) async fn stop_containers(
    call: &mut ToolCall,
    containers: &[ComposeContainer],
    method: StopMethod,
) -> Result<(), CallError> {
    call.container_effects
        .stopped
        .extend(containers.iter().map(|container| container.reference.clone()));

    let target = call.target.as_ref();
    let stops = containers
        .iter()
        .map(|container| stop_container(target, &container.reference, method.grace(container)));
    try_join_all(stops).await?;
    Ok(())
}

/// Starts the containers concurrently, and waits for the Redis servers among them to listen.
async fn start_containers(
    call: &mut ToolCall,
    containers: &[ComposeContainer],
    order: Order,
) -> Result<(), CallError> {
    call.container_effects
        .started
        .extend(containers.iter().map(|container| container.reference.clone()));

    // The concurrent starts share the call, so it is borrowed immutably from here on.
    let call = &*call;
    let starts = containers
        .iter()
        .map(|container| start_container(call.target.as_ref(), &container.reference, order));
    try_join_all(starts).await?;

    try_join_all(containers.iter().map(|container| await_port(call, container))).await?;
    Ok(())
}

async fn restart_containers(
    call: &mut ToolCall,
    containers: &[ComposeContainer],
    method: StopMethod,
) -> Result<(), CallError> {
    match stop_containers(call, containers, method).await {
        Ok(()) => {}
        // A real Kubernetes cluster cannot keep a container stopped, because its kubelet starts the
        // container again. There, a restart only terminates the container.
        Err(CallError::Target(TargetError::Unsupported(_))) => {
            for container in containers {
                // The restart loses the container's files, which Docker would keep. `Helps` makes
                // the report say that a pass may depend on this.
                call.applied
                    .assumed
                    .extend(files_lost_on_cluster(&container.service, VerdictEffect::Helps));
                restart_on_cluster(call, container, method).await?;
            }
        }
        Err(error) => return Err(error),
    }
    start_containers(call, containers, Order::Start).await
}

/// Terminates the container, and waits until the kubelet has started it again.
async fn restart_on_cluster(
    call: &ToolCall,
    container: &ComposeContainer,
    method: StopMethod,
) -> Result<(), CallError> {
    let target = call.target.as_ref();
    let grace = method.grace(container).unwrap_or_default();
    match terminate_container(target, &container.reference, grace).await {
        // A container that has already gone needs no termination.
        Ok(_) | Err(FaultError::Target(TargetError::Missing(_))) => {}
        Err(error) => return Err(error.into()),
    }

    // `container` still has the status from before the termination. Each start gets a new id.
    let old_id = container.status().id;
    await_container(target, &container.reference, "start", CONTAINER_TIMEOUT, |status| {
        status.id != old_id
    })
    .await?;
    Ok(())
}

/// Scales the service up to its declared number of replicas, and waits for the new containers.
async fn create_containers(call: &ToolCall, service: &Object) -> Result<(), CallError> {
    let replicas = &service.json["spec"]["replicas"];
    call.target.patch(&service.key(), &json!({ "spec": { "replicas": replicas } })).await?;

    let description = format!("the containers of {}", service.report_name());
    // Polls whenever the cluster changes, until the result is `Look::Ready` or the time is up.
    Until::within(CONTAINER_TIMEOUT)
        .on(call.target.changes())
        .met(description, || poll_created(call, service))
        .await?;

    for container in containers::for_services(call, std::slice::from_ref(service)).await? {
        await_port(call, &container).await?;
    }
    Ok(())
}

/// Checks whether each replica of the service has a container, or a reason why it cannot start.
async fn poll_created(call: &ToolCall, service: &Object) -> Result<Look<()>, FaultError> {
    let pods = containers::pods_of(call, service).await?;
    let count = pods.iter().map(ContainerStatus::first_main).filter(is_created_or_blocked).count();

    let replicas = &service.json["spec"]["replicas"];
    if *replicas == count {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet(format!("it has {count} of {replicas}")))
    }
}

/// Whether the container exists, or has an obstacle such as a missing image. In both cases, there
/// is nothing more to wait for.
fn is_created_or_blocked(status: &ContainerStatus<'_>) -> bool {
    let needs_image = true;
    let tolerated_restarts = 0;
    !status.id.is_empty() || status.obstacle(needs_image, tolerated_restarts).is_some()
}

/// Waits until the dependencies of these services meet their conditions in `depends_on`.
pub(super) async fn await_dependencies(
    call: &ToolCall,
    services: &[Object],
) -> Result<(), CallError> {
    let containers = containers::all(call).await?;
    let dependencies = services
        .iter()
        .filter_map(Object::compose_lifecycle)
        .flat_map(|lifecycle| lifecycle.depends_on.clone());

    for (name, dependency) in dependencies {
        for container in &containers {
            if container.service.written_name() != name {
                continue;
            }
            // Exiting with 0 meets `service_completed_successfully`, but such a container can never
            // become healthy.
            let has_exited_with_zero =
                await_condition(call, container, dependency.condition).await?;
            if has_exited_with_zero && dependency.condition == DependencyCondition::Healthy {
                return Err(CallError::error(format!("container {} exited (0)", container.name)));
            }
        }
    }
    Ok(())
}

/// Waits until the container meets the condition or exits. Returns whether it has exited with 0,
/// and fails for any other exit code. An exit is ignored for [`DependencyCondition::Started`].
async fn await_condition(
    call: &ToolCall,
    container: &ComposeContainer,
    condition: DependencyCondition,
) -> Result<bool, CallError> {
    let wait_result = await_container(
        call.target.as_ref(),
        &container.reference,
        "meet its condition",
        CONDITION_TIMEOUT,
        |status| is_decided(condition, status),
    )
    .await;
    match wait_result {
        Ok(()) => {}
        // The wait has timed out.
        Err(FaultError::Unproved(_)) if condition == DependencyCondition::Healthy => {
            return Err(CallError::error(format!("container {} is unhealthy", container.name)));
        }
        Err(error) => return Err(error.into()),
    }

    // The wait also ends if the container has stopped. Find out whether it has, and how.
    let pod = container.fetch_current_pod(call).await?;
    let status = ContainerStatus::for_container(&pod, &container.reference.container);
    if condition == DependencyCondition::Started || status.is_running() {
        return Ok(false);
    }

    match status.exit().or(status.last_exit) {
        None => Ok(false),
        Some(exit) if exit.code == 0 => Ok(true),
        Some(exit) => {
            Err(CallError::error(format!("container {} exited ({})", container.name, exit.code)))
        }
    }
}

/// Whether the container meets the condition, or has stopped so that waiting cannot help.
fn is_decided(condition: DependencyCondition, status: &ContainerStatus<'_>) -> bool {
    match condition {
        DependencyCondition::Started => true,
        DependencyCondition::Healthy => status.ready || !status.is_running(),
        DependencyCondition::Completed => !status.is_running(),
    }
}

/// If the container runs Redis, waits briefly until it listens.
///
/// A runbook often calls `redis-cli` right after `docker start`. That works with the real Docker,
/// which is slow enough for Redis to listen by then, and so it must work here too.
async fn await_port(call: &ToolCall, container: &ComposeContainer) -> Result<(), CallError> {
    let roles = Roles::of(&call.scope.manifests);
    let port = roles
        .servers()
        .find(|server| server.id.workload == container.service.key())
        .map(|server| server.port);
    let Some(port) = port else { return Ok(()) };

    let wait_result = Until::within(LISTEN_TIMEOUT)
        .met(format!("{} to listen", container.name), || poll_port(call, container, port))
        .await;
    match wait_result {
        // Docker's command succeeds even if the server then fails.
        Ok(()) | Err(TargetError::TimedOut(_) | TargetError::Missing(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn poll_port(
    call: &ToolCall,
    container: &ComposeContainer,
    port: u16,
) -> Result<Look<()>, TargetError> {
    let command = ["cat", "/proc/net/tcp", "/proc/net/tcp6"];
    let sockets = call.target.exec(&container.reference, &command, b"").await?.stdout;

    // Each line describes a socket in hexadecimal: port 6379 is `:18EB`, and the state `0A` means
    // that it listens.
    let listens = String::from_utf8_lossy(&sockets)
        .lines()
        .any(|line| line.contains(&format!(":{port:04X} ")) && line.contains(" 0A "));
    Ok(if listens { Look::Ready(()) } else { Look::NotYet(format!("port {port} is closed")) })
}

/// Prints the name of each container, as plain `docker` does after it has acted on it.
pub(super) async fn print_names(
    call: &ToolCall,
    containers: &[ComposeContainer],
) -> Result<(), CallError> {
    for container in containers {
        call.print_line(&container.name).await?;
    }
    Ok(())
}
