//! `docker run` and `docker compose run`, for one command that ends. Its container is removed
//! afterwards.

use super::{
    super::{
        Call, Halt,
        access::{list, text},
        flags::Args,
    },
    binds::Bind,
    containers::{self, Naming},
    dependencies::{extended, needs},
    exec::{execute, show},
    helper::Helper,
    lifecycle::{await_conditions, bring_up},
};
use crate::{
    base::{
        assumption::{Assumption, Kind, Topic},
        products,
    },
    manifest::{ImageRef, ManifestSet, Object, compose::HOST_GATEWAY, expand, pointer},
    targets::{ExecOutput, image::shell::is_shell},
};
use serde_json::{Value, json};
use std::net::Ipv4Addr;

/// The exit code of a shell that does not find a program.
const NOT_FOUND: i32 = 127;

pub(super) async fn run(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let (name, arguments) =
        args.words.split_first().ok_or_else(|| Halt::error("run needs an image or a service"))?;
    let set = std::sync::Arc::clone(&call.scope.set);
    let mut spec = match naming {
        Naming::Containers => pod_of_image(&set, name, args)?,
        Naming::Services => Box::pin(pod_of_service(call, name, args)).await?,
    };
    let command = command_line(&spec["containers"][0], arguments, args)?;
    set_user(&mut spec, args)?;
    let mut binds = mount_volumes(call, &mut spec, naming, args).await?;

    let namespace = set
        .objects
        .iter()
        .find(|object| object.is_of_compose())
        .map_or("default", Object::namespace);
    let helper = Helper::start(call, namespace, spec).await?;
    let output = run_in(call, &helper, &mut binds, naming, args, &command).await;
    helper.remove(call).await?;

    let output = output?;
    if let Some(image) = helper.applied.stand_ins.first().filter(|_| output.code == NOT_FOUND) {
        return Err(Halt::Here(format!(
            "the stand-in for {image} may lack a program: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    show(call, output).await
}

async fn run_in(
    call: &mut Call,
    helper: &Helper,
    binds: &mut [Bind],
    naming: Naming,
    args: &Args,
    command: &[String],
) -> Result<ExecOutput, Halt> {
    for bind in binds.iter_mut() {
        bind.copy_in(call, &helper.container).await?;
    }
    let output = execute(call, naming, args, &helper.container, command).await?;
    for bind in binds.iter() {
        bind.copy_out(call, &helper.container).await?;
    }
    Ok(output)
}

fn pod_of_image(set: &ManifestSet, image: &str, args: &Args) -> Result<Value, Halt> {
    let networks = network_names(set);
    // Docker's default network has no names of services. No name server answers a pod with this
    // policy.
    let dns_policy = match args.one("network") {
        None | Some("bridge" | "none") => {
            refuse_addresses(args, &networks)?;
            "Default"
        }
        Some(network) if networks.iter().any(|name| name == network) => "ClusterFirst",
        Some(other) => {
            return Err(Halt::refused(
                format!("run --network {other}"),
                format!("name one of these: {}", networks.join(", ")),
            ));
        }
    };
    Ok(
        json!({ "dnsPolicy": dns_policy, "enableServiceLinks": false, "volumes": [], "containers": [{ "image": image, "volumeMounts": [] }] }),
    )
}

/// Docker keeps a container outside the networks of the project from their addresses. A pod would
/// reach them.
fn refuse_addresses(args: &Args, networks: &[String]) -> Result<(), Halt> {
    let words = args.words.iter().skip(1).map(String::as_str).chain(args.all("env"));
    for part in words.flat_map(|word| {
        word.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.')
    }) {
        let Ok(address) = part.parse::<Ipv4Addr>() else { continue };
        if !address.is_loopback() && !address.is_unspecified() && address != HOST_GATEWAY {
            let why = format!(
                "outside the project's networks it cannot reach {address}; give `--network` one \
                 of: {}",
                networks.join(", ")
            );
            return Err(Halt::refused("run", why));
        }
    }
    Ok(())
}

/// What Docker calls the networks of the project.
fn network_names(set: &ManifestSet) -> Vec<String> {
    let mut names = Vec::new();
    for service in &set.objects {
        for (key, name) in service.life().into_iter().flat_map(|life| life.wiring.networks) {
            names.push(name.unwrap_or_else(|| {
                format!("{}_{key}", service.project_name().unwrap_or_default())
            }));
        }
    }
    names.sort();
    names.dedup();
    names
}

/// Also starts the services that this one depends on, as Compose does.
async fn pod_of_service(call: &mut Call, name: &str, args: &Args) -> Result<Value, Halt> {
    let services = containers::services_named(call, &[name.to_owned()]).await?;
    if !args.is("no-deps", false)? {
        let dependencies =
            extended(services.clone(), &containers::services(call).await?, needs).split_off(1);
        bring_up(call, dependencies, &[], true).await?;
        await_conditions(call, &services).await?;
    }

    call.lifecycle.entered.push(services[0].key());
    let mut spec = services[0].json["spec"]["template"]["spec"].clone();
    pointer::remove(&mut spec, "/containers/0/readinessProbe");
    if services[0].has_bind_mounts() {
        let subject = services[0].subject();
        let text = format!(
            "the folders that {subject} binds are copies here, and its files do not reach this \
             machine; bind one with `run -v`"
        );
        call.applied
            .assumed
            .push(Assumption::hindering(Kind::Ignored, subject, text).about(Topic::MissingFile));
    }
    Ok(spec)
}

/// The entry point and its arguments. Only an image's entry point that passes any command on can be
/// left out.
fn command_line(container: &Value, arguments: &[String], args: &Args) -> Result<Vec<String>, Halt> {
    let written = |field| -> Vec<String> {
        list(container, field)
            .iter()
            .filter_map(Value::as_str)
            .map(|word| expand(word, &|_| None))
            .collect()
    };
    let given = args.one("entrypoint");
    if let Some(entrypoint) = given.filter(|entrypoint| entrypoint.contains(['"', '\''])) {
        return Err(Halt::refused(
            format!("run --entrypoint {entrypoint}"),
            "give only the program there, and its arguments at the end",
        ));
    }

    let mut words: Vec<String> = given.map_or_else(
        || written("/command"),
        |given| given.split_whitespace().map(str::to_owned).collect(),
    );
    let image = text(container, "/image");
    let reference = ImageRef::parse(image);
    if words.is_empty() && given.is_none() && !reference.is_official() && !is_shell(&reference) {
        return Err(Halt::refused(
            format!("run {image}"),
            "the entry point of its image is unknown; add `--entrypoint`",
        ));
    }
    words.extend(if arguments.is_empty() && given.is_none() {
        written("/args")
    } else {
        arguments.to_vec()
    });

    let program = words.first().map_or("-", String::as_str);
    if program.starts_with('-')
        || program.ends_with(".conf")
        || products::is_redis_with(program, "-server")
    {
        return Err(Halt::refused(
            format!("run {image}"),
            "it would not end; give it a command, or start a service with `docker compose up -d`",
        ));
    }
    Ok(words)
}

fn set_user(spec: &mut Value, args: &Args) -> Result<(), Halt> {
    let Some(user) = args.one("user") else { return Ok(()) };
    let numbers = user.replace("root", "0");
    let (uid, gid) = numbers.split_once(':').unwrap_or((&numbers, "0"));
    let (Ok(uid), Ok(gid)) = (uid.parse::<u32>(), gid.parse::<u32>()) else {
        return Err(Halt::refused(
            format!("run --user {user}"),
            "only its image knows this name; give the number",
        ));
    };
    spec["securityContext"]["runAsUser"] = uid.into();
    spec["securityContext"]["runAsGroup"] = gid.into();
    Ok(())
}

/// Adds the mounts of `--volumes-from` and `--volume`. Returns the bound folders among them.
async fn mount_volumes(
    call: &Call,
    spec: &mut Value,
    naming: Naming,
    args: &Args,
) -> Result<Vec<Bind>, Halt> {
    for name in args.all("volumes-from") {
        let container = containers::named(call, Naming::Containers, name, args).await?.remove(0);
        mount_volumes_of(spec, &container.service)?;
    }

    let mut binds = Vec::new();
    for volume in args.all("volume") {
        let parts: Vec<&str> = volume.split(':').collect();
        let (source, target, options) = match parts[..] {
            [source, target] => (source, target, ""),
            [source, target, options] => (source, target, options),
            _ => return Err(Halt::refused(format!("run -v {volume}"), "write SOURCE:TARGET")),
        };
        let is_read_only = options.split(',').any(|option| option == "ro");
        if source.starts_with(['/', '.']) {
            binds.push(Bind::new(call, source, target, is_read_only)?);
            mount(spec, json!({ "emptyDir": {} }), json!({ "mountPath": target }));
        } else {
            let claim = json!({ "persistentVolumeClaim": { "claimName": claim_named(&call.scope.set, source, naming)? } });
            mount(spec, claim, json!({ "mountPath": target, "readOnly": is_read_only }));
        }
    }
    Ok(binds)
}

fn mount_volumes_of(spec: &mut Value, service: &Object) -> Result<(), Halt> {
    let pod = &service.json["spec"]["template"]["spec"];
    for own in list(pod, "/containers/0/volumeMounts") {
        let Some(volume) =
            list(pod, "/volumes").iter().find(|volume| volume["name"] == own["name"])
        else {
            continue;
        };
        if volume["emptyDir"].is_object() && own["subPath"].is_null() {
            let why = format!(
                "{} of {} is on no named volume; give it one",
                text(own, "/mountPath"),
                service.subject()
            );
            return Err(Halt::refused("run --volumes-from", why));
        }
        mount(spec, volume.clone(), own.clone());
    }
    Ok(())
}

/// Docker would create an empty volume for a name that it does not know, which no procedure means.
fn claim_named<'s>(set: &'s ManifestSet, name: &str, naming: Naming) -> Result<&'s str, Halt> {
    let project = set.objects.iter().find_map(Object::project_name).unwrap_or_default();
    let with_project = format!("{project}_{name}");
    let is_it =
        |volume: &str| volume == name || naming == Naming::Services && volume == with_project;
    if let Some(claim) = set.objects.iter().find(|claim| claim.docker_volume().is_some_and(is_it)) {
        return Ok(claim.name());
    }
    let known: Vec<&str> = set.objects.iter().filter_map(Object::docker_volume).collect();
    Err(Halt::refused(
        format!("run -v {name}"),
        format!("the project has no such volume; name one of these: {}", known.join(", ")),
    ))
}

/// A later mount replaces an earlier one at the same path.
fn mount(spec: &mut Value, mut volume: Value, mut mount: Value) {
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
