//! Emulates `docker run` and `docker compose run` for the shell commands of a runbook, the document
//! of procedures that a scenario executes.
//!
//! The Compose project under test has been translated into Kubernetes objects. So the command runs
//! in a helper pod, which is removed afterwards. Only a command that terminates is supported.

use super::{
    super::{
        CallError, ToolCall,
        fields::{list, text},
        flags::Args,
    },
    binds::BoundFolder,
    containers::{self, DockerNameKind},
    dependencies::{depends_on, with_related_services},
    exec::{execute, forward_output},
    helper::IdlePod,
    lifecycle::{await_dependencies, bring_up},
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictTopic},
    image::ImageRef,
    products,
};
use redis_conformance_images::shell::is_shell;
use redis_conformance_manifest::{
    ManifestSet, Object,
    compose::{HOST_GATEWAY, docker_volume},
    expand, pointer,
};
use redis_conformance_target::ExecOutput;
use serde_json::{Value, json};
use std::{net::Ipv4Addr, sync::Arc};

/// The exit code of a shell that does not find a program.
const COMMAND_NOT_FOUND: i32 = 127;

/// Runs the command in a new container of an image or a service, and forwards its output.
pub(super) async fn run(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let Some((image_or_service, container_arguments)) = args.positional.split_first() else {
        return Err(CallError::error("run needs an image or a service"));
    };

    let manifests = Arc::clone(&call.scope.manifests);
    let mut spec = match name_kind {
        DockerNameKind::DockerContainers => pod_spec_for_image(&manifests, image_or_service, args)?,
        DockerNameKind::ComposeServices => {
            Box::pin(prepare_service_run(call, image_or_service, args)).await?
        }
    };
    let command = command_line(&spec["containers"][0], container_arguments, args)?;
    set_user(&mut spec, args)?;
    let mut binds = mount_volumes(call, &mut spec, name_kind, args).await?;

    // The helper runs in the namespace of the project, and is removed even if the command fails.
    let first_service = manifests.objects.iter().find(|object| object.is_of_compose());
    let namespace = first_service.map_or("default", Object::namespace);
    let helper = IdlePod::start(call, namespace, spec).await?;
    let result = run_with_binds(call, &helper, &mut binds, name_kind, args, &command).await;
    helper.remove(call).await?;

    let output = result?;

    // If an image is not available, a program of this machine runs in its place, as its "stand-in".
    // That lacks the image's other tools, so "command not found" is then not the runbook's fault.
    if output.code == COMMAND_NOT_FOUND
        && let Some(image) = helper.applied.stand_ins.first()
    {
        return Err(CallError::HostProblem(format!(
            "the stand-in for {image} may lack a program: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    forward_output(call, output).await
}

/// Copies the bound folders into the helper pod, runs the command, and copies the changes back.
async fn run_with_binds(
    call: &mut ToolCall,
    helper: &IdlePod,
    binds: &mut [BoundFolder],
    name_kind: DockerNameKind,
    args: &Args,
    command: &[String],
) -> Result<ExecOutput, CallError> {
    for bind in binds.iter_mut() {
        bind.copy_in(call, &helper.container).await?;
    }
    let output = execute(call, name_kind, args, &helper.container, command).await?;
    for bind in binds.iter() {
        if output.code != 0 {
            bind.require_complete()?;
        }
        bind.copy_out(call, &helper.container).await?;
    }
    Ok(output)
}

/// Returns the pod `spec` for `docker run IMAGE`.
fn pod_spec_for_image(
    manifests: &ManifestSet,
    image: &str,
    args: &Args,
) -> Result<Value, CallError> {
    let networks = network_names(manifests);
    let dns_policy = match args.value("network") {
        // On Docker's default network, a name such as `redis` does not resolve. The DNS policy
        // `Default` has the same effect, because the pod then does not use the cluster's name
        // server.
        None | Some("bridge" | "none") => {
            refuse_ip_addresses(args, &networks)?;
            "Default"
        }
        // On a network of the project, the names of the services resolve.
        Some(network) if networks.iter().any(|name| name == network) => "ClusterFirst",
        Some(other) => {
            return Err(CallError::refused(
                format!("run --network {other}"),
                format!("name one of these: {}", networks.join(", ")),
            ));
        }
    };

    Ok(json!({
        "dnsPolicy": dns_policy,
        "enableServiceLinks": false,
        "volumes": [],
        "containers": [{ "image": image, "volumeMounts": [] }],
    }))
}

/// Refuses IP addresses in the command and its variables. In Docker, a container outside the
/// project's networks cannot reach their addresses, but a pod could.
fn refuse_ip_addresses(args: &Args, networks: &[String]) -> Result<(), CallError> {
    let command = args.positional.iter().skip(1).map(String::as_str);
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '.';

    for word in command.chain(args.values("env")) {
        for part in word.split(is_separator) {
            let Ok(address) = part.parse::<Ipv4Addr>() else { continue };
            let is_allowed =
                address.is_loopback() || address.is_unspecified() || address == HOST_GATEWAY;
            if !is_allowed {
                let why = format!(
                    "outside the project's networks it cannot reach {address}; give `--network` \
                     one of: {}",
                    networks.join(", ")
                );
                return Err(CallError::refused("run", why));
            }
        }
    }
    Ok(())
}

/// Returns the names that Docker gives the project's networks, sorted.
fn network_names(manifests: &ManifestSet) -> Vec<String> {
    let mut names = Vec::new();
    for service in manifests.objects.iter().filter_map(Object::compose) {
        let project = service.project.as_deref().unwrap_or_default();
        for (key, explicit_name) in &service.lifecycle.wiring.networks {
            names.push(explicit_name.clone().unwrap_or_else(|| format!("{project}_{key}")));
        }
    }

    names.sort();
    names.dedup();
    names
}

/// Returns the pod `spec` for `docker compose run SERVICE`. Like Compose, it first starts the
/// services that this one depends on.
async fn prepare_service_run(
    call: &mut ToolCall,
    name: &str,
    args: &Args,
) -> Result<Value, CallError> {
    let service = containers::services_named(call, &[name.to_owned()]).await?.remove(0);

    if !args.switch_or("no-deps", false)? {
        let deployed = containers::deployed_services(call).await?;
        // The first entry is the service itself.
        let dependencies =
            with_related_services(vec![service.clone()], &deployed, depends_on).split_off(1);
        let awaits_conditions = true;
        bring_up(call, dependencies, &[], awaits_conditions).await?;
        await_dependencies(call, std::slice::from_ref(&service)).await?;
    }

    // Record that a command ran in a container of this service.
    call.container_effects.entered.push(service.key());
    if service.compose().is_some_and(|it| !it.mounts.binds.is_empty()) {
        let subject = service.report_name();
        let message = format!(
            "the folders that {subject} binds are copies here, and its files do not reach this \
             machine; bind one with `run -v`"
        );
        // Record this difference from real Compose, because it can explain a missing file.
        let assumption = Assumption::hindering(AssumptionKind::Ignored, subject, message);
        call.applied.assumed.push(assumption.about(VerdictTopic::MissingFile));
    }

    // The helper does not run the service's own program, so the health check does not apply.
    let mut spec = service.json["spec"]["template"]["spec"].clone();
    pointer::remove(&mut spec, "/containers/0/readinessProbe");
    Ok(spec)
}

/// Returns the entry point followed by its arguments.
fn command_line(
    container: &Value,
    container_arguments: &[String],
    args: &Args,
) -> Result<Vec<String>, CallError> {
    let entrypoint_flag = args.value("entrypoint");
    let mut words = match entrypoint_flag {
        Some(entrypoint) => split_entrypoint(entrypoint)?,
        None => declared_entrypoint(container)?,
    };

    // As in Docker, the service's own arguments are dropped if the command line has arguments or
    // `--entrypoint`.
    if container_arguments.is_empty() && entrypoint_flag.is_none() {
        words.extend(declared_words(container, "/args"));
    } else {
        words.extend_from_slice(container_arguments);
    }

    if starts_server(&words) {
        return Err(CallError::refused(
            format!("run {}", text(container, "/image")),
            "it would not end; give it a command, or start a service with `docker compose up -d`",
        ));
    }
    Ok(words)
}

/// Splits the value of `--entrypoint` into words. Quoting is not supported.
fn split_entrypoint(entrypoint: &str) -> Result<Vec<String>, CallError> {
    if entrypoint.contains(['"', '\'']) {
        return Err(CallError::refused(
            format!("run --entrypoint {entrypoint}"),
            "give only the program there, and its arguments at the end",
        ));
    }
    Ok(entrypoint.split_whitespace().map(str::to_owned).collect())
}

/// Returns the entry point that the container declares.
///
/// If it declares none, Docker would use the image's entry point, which is not known here. That
/// does no harm for the official Redis image or for a plain shell image, because they just run the
/// command that they get. Any other image is refused.
fn declared_entrypoint(container: &Value) -> Result<Vec<String>, CallError> {
    let words = declared_words(container, "/command");

    let image = text(container, "/image");
    let reference = ImageRef::parse(image);
    let passes_commands_on = reference.is_official() || is_shell(&reference);
    if words.is_empty() && !passes_commands_on {
        return Err(CallError::refused(
            format!("run {image}"),
            "the entry point of its image is unknown; add `--entrypoint`",
        ));
    }
    Ok(words)
}

/// Returns the container's `command` or `args`. Kubernetes writes a `$` in them as `$$`. Expanding
/// them without any variables undoes only that.
fn declared_words(container: &Value, field: &str) -> Vec<String> {
    list(container, field)
        .iter()
        .filter_map(Value::as_str)
        .map(|word| expand(word, &|_| None))
        .collect()
}

/// Whether the command would start a server. The Redis image does that if the command is empty, or
/// begins with a flag or a config file.
fn starts_server(command: &[String]) -> bool {
    let Some(program) = command.first() else { return true };
    program.starts_with('-')
        || program.ends_with(".conf")
        || products::is_redis_with_suffix(program, "-server")
}

/// Applies `--user UID[:GID]` to the pod.
fn set_user(spec: &mut Value, args: &Args) -> Result<(), CallError> {
    let Some(user) = args.value("user") else { return Ok(()) };

    let numeric_user = user.replace("root", "0");
    let (uid, gid) = numeric_user.split_once(':').unwrap_or((&numeric_user, "0"));
    let (Ok(uid), Ok(gid)) = (uid.parse::<u32>(), gid.parse::<u32>()) else {
        return Err(CallError::refused(
            format!("run --user {user}"),
            "only its image knows this name; give the number",
        ));
    };

    spec["securityContext"]["runAsUser"] = uid.into();
    spec["securityContext"]["runAsGroup"] = gid.into();
    Ok(())
}

/// Adds the mounts of `--volumes-from` and `--volume` to the pod.
///
/// A pod cannot mount a folder of this machine, so it gets an empty volume instead. These folders
/// are returned, for the caller to copy in and out.
async fn mount_volumes(
    call: &ToolCall,
    spec: &mut Value,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<Vec<BoundFolder>, CallError> {
    for name in args.values("volumes-from") {
        let container =
            containers::named(call, DockerNameKind::DockerContainers, name, args).await?.remove(0);
        mount_service_volumes(spec, &container.service)?;
    }

    let mut binds = Vec::new();
    for volume in args.values("volume") {
        let parts: Vec<&str> = volume.split(':').collect();
        let (source, target, options) = match parts[..] {
            [source, target] => (source, target, ""),
            [source, target, options] => (source, target, options),
            _ => return Err(CallError::refused(format!("run -v {volume}"), "write SOURCE:TARGET")),
        };
        let is_read_only = options.split(',').any(|option| option == "ro");

        let is_folder = source.starts_with(['/', '.']);
        if is_folder {
            binds.push(BoundFolder::new(call, source, target, is_read_only)?);
            add_mount(spec, json!({ "emptyDir": {} }), json!({ "mountPath": target }));
        } else {
            let claim_name = claim_for_volume(&call.scope.manifests, source, name_kind)?;
            let claim = json!({ "persistentVolumeClaim": { "claimName": claim_name } });
            add_mount(spec, claim, json!({ "mountPath": target, "readOnly": is_read_only }));
        }
    }
    Ok(binds)
}

/// Adds all mounts of a service, for `--volumes-from`.
fn mount_service_volumes(spec: &mut Value, service: &Object) -> Result<(), CallError> {
    let service_spec = &service.json["spec"]["template"]["spec"];
    let volumes = list(service_spec, "/volumes");

    for mount in list(service_spec, "/containers/0/volumeMounts") {
        let Some(volume) = volumes.iter().find(|volume| volume["name"] == mount["name"]) else {
            continue;
        };
        // An `emptyDir` belongs to one pod, so the helper would get an empty folder in place of the
        // service's data. One with a `subPath` is accepted: it holds only a copy of a bound file,
        // such as the config of a Sentinel.
        let is_private_folder = volume["emptyDir"].is_object() && mount["subPath"].is_null();
        if is_private_folder {
            let why = format!(
                "{} of {} is on no named volume; give it one",
                text(mount, "/mountPath"),
                service.report_name()
            );
            return Err(CallError::refused("run --volumes-from", why));
        }
        add_mount(spec, volume.clone(), mount.clone());
    }
    Ok(())
}

/// Returns the name of the PersistentVolumeClaim that stands for a named volume. Refuses an unknown
/// name: Docker would create an empty volume for it, which no procedure of a runbook intends.
fn claim_for_volume<'s>(
    manifests: &'s ManifestSet,
    name: &str,
    name_kind: DockerNameKind,
) -> Result<&'s str, CallError> {
    let project = manifests.objects.iter().find_map(|object| object.compose()?.project.as_deref());
    let prefixed_name = format!("{}_{name}", project.unwrap_or_default());
    let may_omit_prefix = name_kind == DockerNameKind::ComposeServices;

    for claim in &manifests.objects {
        let Some(volume) = docker_volume(claim) else { continue };
        let matches_with_prefix = may_omit_prefix && volume == prefixed_name;
        if volume == name || matches_with_prefix {
            return Ok(claim.name());
        }
    }

    let known: Vec<&str> = manifests.objects.iter().filter_map(docker_volume).collect();
    Err(CallError::refused(
        format!("run -v {name}"),
        format!("the project has no such volume; name one of these: {}", known.join(", ")),
    ))
}

/// Adds a volume to the pod and mounts it. The mount replaces an earlier one at the same path.
fn add_mount(spec: &mut Value, mut volume: Value, mut mount: Value) {
    let mut volumes = list(spec, "/volumes").to_vec();
    volume["name"] = format!("run-{}", volumes.len()).into();
    mount["name"] = volume["name"].clone();
    volumes.push(volume);
    spec["volumes"] = volumes.into();

    let mut mounts = list(spec, "/containers/0/volumeMounts").to_vec();
    mounts.retain(|other| other["mountPath"] != mount["mountPath"]);
    mounts.push(mount);
    spec["containers"][0]["volumeMounts"] = mounts.into();
}
