//! Implements the Docker commands `rm` and `down`. Of a removed container, only its named volumes
//! and bound folders remain.
//!
//! A scenario runs each Compose service as a Deployment and each named volume as a
//! PersistentVolumeClaim, so removing containers means scaling to zero.

use super::{
    super::{
        CallError, ToolCall,
        fields::{list, text},
        flags::Args,
    },
    containers::{self, ComposeContainer, DockerNameKind},
    lifecycle::{
        CONTAINER_TIMEOUT, StopMethod, print_names, select_services, stop_containers, stop_services,
    },
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    wait::{Look, Until},
};
use redis_conformance_manifest::{ManifestSet, Object, ObjectKey, compose::docker_volume};
use redis_conformance_survival::fault::{FaultError, await_pod_gone};
use serde_json::json;

/// Runs `docker compose down`.
pub(super) async fn down(call: &mut ToolCall, args: &Args) -> Result<(), CallError> {
    let removes_volumes = args.switch_or("volumes", false)?;
    if removes_volumes && !args.positional.is_empty() {
        return Err(CallError::refused(
            "docker compose down --volumes",
            "it works only for the whole project; name no service",
        ));
    }

    let services = select_services(call, args).await?;
    stop_services(call, services.clone(), StopMethod::from_args(args)?).await?;
    remove_containers(call, &services).await?;

    if removes_volumes {
        for claim in project_claims(&call.scope.manifests) {
            recreate_claim(call, claim).await?;
        }
    }
    Ok(())
}

/// Runs `docker rm` or `docker compose rm`.
pub(super) async fn rm(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let containers = containers_to_remove(call, name_kind, args).await?;

    let mut services: Vec<Object> =
        containers.iter().map(|container| container.service.clone()).collect();
    services.dedup_by_key(|service| service.key());
    // Scaling to zero removes all containers of a service, so a single one of several cannot be
    // removed.
    let containers_of_services = containers::for_services(call, &services).await?.len();
    if containers_of_services > containers.len() {
        return Err(CallError::refused(
            "rm",
            "it would leave a part of a service's containers; remove all or none",
        ));
    }

    // `docker rm --force` kills a running container. `docker compose rm --stop` stops it within the
    // grace period of its service.
    let timeout_override = None;
    let method = match name_kind {
        DockerNameKind::DockerContainers => StopMethod::Kill,
        DockerNameKind::ComposeServices => StopMethod::Graceful(timeout_override),
    };
    stop_containers(call, &containers, method).await?;
    remove_containers(call, &services).await?;

    if name_kind == DockerNameKind::DockerContainers {
        print_names(call, &containers).await?;
    }
    Ok(())
}

/// Returns the containers that `rm` acts on. Plain `docker` fails at a running container unless it
/// has `--force`. Compose skips a running container unless it has `--stop`.
async fn containers_to_remove(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<Vec<ComposeContainer>, CallError> {
    if name_kind == DockerNameKind::ComposeServices {
        let services = select_services(call, args).await?;
        let mut containers = containers::for_services(call, &services).await?;
        if !args.switch_or("stop", false)? {
            containers.retain(|container| !container.status().is_running());
        }
        return Ok(containers);
    }

    let containers = containers::from_args(call, name_kind, args).await?;
    if !args.switch_or("force", false)?
        && let Some(running) = containers.iter().find(|container| container.status().is_running())
    {
        return Err(CallError::error(format!(
            "cannot remove container {}: it is running; stop it first",
            running.name
        )));
    }
    Ok(containers)
}

/// Scales the services to zero, and waits until their pods are gone.
async fn remove_containers(call: &mut ToolCall, services: &[Object]) -> Result<(), CallError> {
    // The caller has just recorded these containers as stopped. A removed container must not stay
    // on record as stopped, and listing it under `started` is the way to clear that.
    let containers = containers::for_services(call, services).await?;
    call.container_effects
        .started
        .extend(containers.into_iter().map(|container| container.reference));

    for service in services {
        // A file that the service binds from the project, such as `redis.conf`, is only a copy
        // here. A new container gets a fresh copy, so whatever the old one wrote to it is lost.
        for file in service.compose().into_iter().flat_map(|it| it.mounts.copied_files.keys()) {
            let message = format!(
                "Docker keeps what {} writes into the bound file {file}; here a new container \
                 lacks it",
                service.report_name()
            );
            // An assumption records such a difference from Docker. `Helps` makes the report say
            // that a pass may depend on it.
            let assumption =
                Assumption::new(AssumptionKind::LostFiles, VerdictEffect::Helps, file, message);
            call.applied.assumed.push(assumption);
        }

        // List the pods before scaling, because the list leaves out pods that are being deleted.
        let pods = containers::pods_of(call, service).await?;
        call.target.patch(&service.key(), &json!({ "spec": { "replicas": 0 } })).await?;
        for pod in &pods {
            await_pod_gone(call.target.as_ref(), pod).await?;
        }
    }
    Ok(())
}

/// Returns the claims whose data `down --volumes` deletes: all named volumes but the external ones.
fn project_claims(set: &ManifestSet) -> Vec<&Object> {
    let external: Vec<&str> = set.objects.iter().flat_map(external_claim_names).collect();
    set.objects
        .iter()
        .filter(|claim| docker_volume(claim).is_some() && !external.contains(&claim.name()))
        .collect()
}

/// Returns the names of the claims that stand for the external volumes of a service.
fn external_claim_names(service: &Object) -> Vec<&str> {
    let Some(compose_settings) = service.compose_lifecycle() else { return Vec::new() };
    let pod_spec = &service.json["spec"]["template"]["spec"];

    let mut names = Vec::new();
    for mount in list(pod_spec, "/containers/0/volumeMounts") {
        let mount_path = text(mount, "/mountPath");
        let is_external = compose_settings
            .external_volumes
            .iter()
            .any(|external_path| external_path == mount_path);
        if !is_external {
            continue;
        }
        for volume in list(pod_spec, "/volumes") {
            if volume["name"] == mount["name"] {
                names.push(text(volume, "/persistentVolumeClaim/claimName"));
            }
        }
    }
    names
}

/// Replaces the claim with an empty one.
///
/// In Docker, `down --volumes` deletes the volume and the next `up` creates it again. Here `up`
/// only scales the service, so the empty claim must be created now.
async fn recreate_claim(call: &ToolCall, claim: &Object) -> Result<(), CallError> {
    let key = claim.key();
    if call.target.get(&key).await?.is_none() {
        return Ok(());
    }

    call.target.delete(&key, None).await?;
    // Polls whenever the cluster changes, until the result is `Look::Ready` or the time is up.
    Until::within(CONTAINER_TIMEOUT)
        .on(call.target.changes())
        .met(format!("{key} to be deleted"), || poll_claim_deleted(call, &key))
        .await?;

    call.target.apply(std::slice::from_ref(claim)).await?;
    Ok(())
}

async fn poll_claim_deleted(call: &ToolCall, key: &ObjectKey) -> Result<Look<()>, FaultError> {
    match call.target.get(key).await? {
        None => Ok(Look::Ready(())),
        Some(_) => Ok(Look::NotYet("it is in use".into())),
    }
}
