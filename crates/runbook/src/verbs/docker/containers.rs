//! Resolves the service and container names in a Docker command to the pods that stand for them.
//!
//! A scenario runs each Compose service as a Deployment, and each of its containers as a pod. The
//! `written_name` of a service is its name in the Compose file, such as `redis_cache`. The
//! Deployment may have another name, because Kubernetes does not allow all such names.
//!
//! A command can end in two ways besides success. It *fails* (`CallError::error`) where the real
//! Docker would fail too. It is *refused* where the scenario cannot do what Docker would, and that
//! does not count against the script.

use super::super::{CallError, ToolCall, fields, flags::Args};
use redis_conformance_manifest::Object;
use redis_conformance_survival::fault::key_of;
use redis_conformance_target::{
    ContainerRef, TargetError, pod_belongs_to, status::ContainerStatus,
};
use serde_json::Value;

/// Whether the names in a command refer to containers or to services. That also says which program
/// was called: plain `docker` or `docker compose`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DockerNameKind {
    /// Plain `docker` takes container names, such as `shop-redis-1`.
    DockerContainers,
    /// `docker compose` takes service names, such as `redis`.
    ComposeServices,
}

/// One container of a Compose service.
pub(super) struct ComposeContainer {
    /// The name that Docker would give the container.
    pub(super) name: String,
    /// The container's number within its service, starting at 1.
    number: i64,
    /// The Deployment that stands for the service.
    pub(super) service: Object,
    /// The pod as it was when the container was looked up.
    pub(super) pod: Value,
    pub(super) reference: ContainerRef,
}

impl ComposeContainer {
    /// Returns the status at the time when the container was looked up.
    pub(super) fn status(&self) -> ContainerStatus<'_> {
        ContainerStatus::for_container(&self.pod, &self.reference.container)
    }

    /// Fetches the pod again. Returns null if it no longer exists.
    pub(super) async fn fetch_current_pod(&self, call: &ToolCall) -> Result<Value, TargetError> {
        Ok(call.target.get(&key_of(&self.pod)).await?.unwrap_or_default())
    }

    /// Returns the numeric `user` of the service, or 0 (root) if it has none.
    pub(super) fn user_id(&self) -> i64 {
        fields::number(&self.pod, "/spec/securityContext/runAsUser")
    }

    fn name_in_command(&self, name_kind: DockerNameKind) -> &str {
        match name_kind {
            DockerNameKind::DockerContainers => &self.name,
            DockerNameKind::ComposeServices => self.service.written_name(),
        }
    }
}

/// Returns the containers that the arguments name. Without a name, Compose acts on all containers.
pub(super) async fn from_args(
    call: &ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<Vec<ComposeContainer>, CallError> {
    if args.positional.is_empty() {
        return match name_kind {
            DockerNameKind::ComposeServices => all(call).await,
            DockerNameKind::DockerContainers => {
                Err(CallError::error("name at least one container"))
            }
        };
    }

    let mut containers = Vec::new();
    for name in &args.positional {
        containers.extend(named(call, name_kind, name, args).await?);
    }
    Ok(containers)
}

/// Returns the containers that match this name and `--index`. Fails if there are none.
pub(super) async fn named(
    call: &ToolCall,
    name_kind: DockerNameKind,
    name: &str,
    args: &Args,
) -> Result<Vec<ComposeContainer>, CallError> {
    refuse_excluded_service(call, name)?;

    let mut containers = all(call).await?;
    let known_names = containers
        .iter()
        .map(|container| container.name_in_command(name_kind))
        .collect::<Vec<_>>()
        .join(", ");

    containers.retain(|container| container.name_in_command(name_kind) == name);
    if let Some(index) = args.number("index")? {
        containers.retain(|container| container.number == index);
    }
    if !containers.is_empty() {
        return Ok(containers);
    }

    // No container has this name. If a command such as `docker compose down` has removed it, fail
    // as Docker would. Any other name is refused: in production it may exist, for example in
    // another project, so the script need not be wrong.
    for service in deployed_services(call).await? {
        let has_name = match name_kind {
            DockerNameKind::ComposeServices => service.written_name() == name,
            DockerNameKind::DockerContainers => {
                service.compose().is_some_and(|it| it.container_name(1) == name)
            }
        };
        if has_name && has_lost_its_containers(call, &service).await? {
            return Err(CallError::error(format!("no such container: {name}")));
        }
    }
    Err(unknown_container(name, &known_names))
}

/// Whether the service is declared with containers but has no pods, as after `docker compose down`.
pub(super) async fn has_lost_its_containers(
    call: &ToolCall,
    service: &Object,
) -> Result<bool, TargetError> {
    Ok(has_replicas(service) && pods_of(call, service).await?.is_empty())
}

/// Refuses the name of a service that the key `start` of the config file leaves out.
fn refuse_excluded_service(call: &ToolCall, name: &str) -> Result<(), CallError> {
    let objects = &call.scope.manifests.objects;
    match objects.iter().find(|object| object.is_of_compose() && object.written_name() == name) {
        Some(service) => call.check_not_excluded(std::slice::from_ref(service)),
        None => Ok(()),
    }
}

/// Whether the service is declared with more than zero replicas.
fn has_replicas(service: &Object) -> bool {
    service.json["spec"]["replicas"] != 0
}

fn unknown_container(name: &str, known_names: &str) -> CallError {
    CallError::Refused(format!(
        "the scenario has no container for {name}, or no image for it; name one of these: \
         {known_names}"
    ))
}

/// Returns the deployed services, whether or not they have containers. Fails if there are none.
pub(super) async fn deployed_services(call: &ToolCall) -> Result<Vec<Object>, CallError> {
    let mut deployed = Vec::new();
    for service in call.scope.manifests.objects.iter().filter(|object| object.is_of_compose()) {
        // The key `start` of the config file may exclude a service from the scenario.
        let is_excluded = call.scope.not_started.contains(&service.key());
        if !is_excluded && call.target.get(&service.key()).await?.is_some() {
            deployed.push(service.clone());
        }
    }

    if deployed.is_empty() {
        return Err(CallError::Refused(
            "the scenario has no containers yet; begin it with: Given Redis runs".into(),
        ));
    }
    Ok(deployed)
}

/// Returns the services with these names. Without a name, Compose acts on all services.
///
/// Refuses a named service that has no replicas, or whose image is not available.
pub(super) async fn services_named(
    call: &ToolCall,
    names: &[String],
) -> Result<Vec<Object>, CallError> {
    let deployed = deployed_services(call).await?;
    if names.is_empty() {
        return Ok(deployed);
    }

    let mut requested = Vec::new();
    for name in names {
        refuse_excluded_service(call, name)?;

        let service =
            deployed.iter().find(|service| service.written_name() == name && has_replicas(service));
        let Some(service) = service else {
            let known_names: Vec<_> = deployed.iter().map(Object::written_name).collect();
            return Err(unknown_container(name, &known_names.join(", ")));
        };

        let pods = pods_of(call, service).await?;
        if pods.iter().any(|pod| ContainerStatus::first_main(pod).lacks_image()) {
            return Err(CallError::Refused(format!(
                "the scenario has no image for {name}; name a program or an archive for it under \
                 `images:`"
            )));
        }
        requested.push(service.clone());
    }
    Ok(requested)
}

/// Returns the containers of all deployed services, except those without an image.
pub(super) async fn all(call: &ToolCall) -> Result<Vec<ComposeContainer>, CallError> {
    let deployed = deployed_services(call).await?;
    for_services(call, &deployed).await
}

/// Returns the containers of these services, except those without an image.
pub(super) async fn for_services(
    call: &ToolCall,
    services: &[Object],
) -> Result<Vec<ComposeContainer>, CallError> {
    let mut containers = Vec::new();
    for service in services {
        let pods = pods_of(call, service).await?;
        for (pod, number) in pods.into_iter().zip(1..) {
            let reference = ContainerRef {
                namespace: service.namespace().into(),
                pod: fields::name(&pod).into(),
                container: service.name().into(),
            };
            containers.push(ComposeContainer {
                name: service.compose().map_or_default(|it| it.container_name(number)),
                number,
                service: service.clone(),
                pod,
                reference,
            });
        }
    }

    containers.retain(|container| !container.status().lacks_image());
    Ok(containers)
}

/// Returns the service's pods that are not being deleted, sorted by name.
pub(super) async fn pods_of(call: &ToolCall, service: &Object) -> Result<Vec<Value>, TargetError> {
    let mut pods = call.target.list("Pod", Some(service.namespace())).await?;
    pods.retain(|pod| {
        pod["metadata"]["deletionTimestamp"].is_null() && pod_belongs_to(pod, &service.key())
    });
    pods.sort_by(|a, b| fields::name(a).cmp(fields::name(b)));
    Ok(pods)
}
