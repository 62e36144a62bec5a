//! `rm` and `down`. A removed container keeps only its named volumes and bound folders.

use super::{
    super::{
        Call, Halt,
        access::{list, text},
        flags::Args,
    },
    containers::{self, Naming},
    lifecycle::{Ending, TIMEOUT, print_names, selected, stop_all, stop_services},
};
use crate::{
    base::{
        assumption::{Assumption, Effect, Kind},
        wait::{Look, Until},
    },
    manifest::{ManifestSet, Object},
    survival::fault::{FaultError, is_gone},
};
use serde_json::json;

pub(super) async fn down(call: &mut Call, args: &Args) -> Result<(), Halt> {
    let removes_volumes = args.is("volumes", false)?;
    if removes_volumes && !args.words.is_empty() {
        return Err(Halt::refused(
            "docker compose down --volumes",
            "it works only for the whole project; name no service",
        ));
    }

    let services = selected(call, args).await?;
    stop_services(call, services.clone(), Ending::of(args)?).await?;
    remove(call, &services).await?;

    if removes_volumes {
        for claim in own_volumes(&call.scope.set) {
            empty(call, claim).await?;
        }
    }
    Ok(())
}

pub(super) async fn rm(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let (mut containers, ends_them, ending) = match naming {
        Naming::Containers => {
            (containers::chosen(call, naming, args).await?, args.is("force", false)?, Ending::Kill)
        }
        Naming::Services => {
            let services = selected(call, args).await?;
            (containers::of(call, &services).await?, args.is("stop", false)?, Ending::Stop(None))
        }
    };
    if !ends_them {
        let running = containers.iter().find(|container| container.status().is_running());
        if let Some(running) = running.filter(|_| naming == Naming::Containers) {
            return Err(Halt::error(format!(
                "cannot remove container {}: it is running; stop it first",
                running.name
            )));
        }
        containers.retain(|container| !container.status().is_running());
    }

    let mut services: Vec<Object> =
        containers.iter().map(|container| container.service.clone()).collect();
    services.dedup_by_key(|service| service.key());
    if containers::of(call, &services).await?.len() > containers.len() {
        return Err(Halt::refused(
            "rm",
            "it would leave a part of a service's containers; remove all or none",
        ));
    }

    stop_all(call, &containers, ending).await?;
    remove(call, &services).await?;
    if naming == Naming::Containers { print_names(call, &containers).await } else { Ok(()) }
}

async fn remove(call: &mut Call, services: &[Object]) -> Result<(), Halt> {
    // A container that is gone is no longer a stopped one.
    let containers = containers::of(call, services).await?;
    call.lifecycle.started.extend(containers.into_iter().map(|container| container.reference));

    for service in services {
        for file in service.copied_files() {
            let text = format!(
                "Docker keeps what {} writes into the bound file {file}; here a new container \
                 lacks it",
                service.subject()
            );
            call.applied.assumed.push(Assumption::new(Kind::LostFiles, Effect::Helps, file, text));
        }
        let pods = containers::pods_of(call, service).await?;
        call.target.patch(&service.key(), &json!({ "spec": { "replicas": 0 } })).await?;
        for pod in &pods {
            is_gone(call.target.as_ref(), pod).await?;
        }
    }
    Ok(())
}

/// The claims of the named volumes whose data `down --volumes` deletes.
fn own_volumes(set: &ManifestSet) -> Vec<&Object> {
    let mut external = Vec::new();
    for service in &set.objects {
        let Some(life) = service.life() else { continue };
        let pod = &service.json["spec"]["template"]["spec"];
        for mount in list(pod, "/containers/0/volumeMounts") {
            if life.external_volumes.iter().any(|target| target == text(mount, "/mountPath")) {
                let volumes =
                    list(pod, "/volumes").iter().filter(|volume| volume["name"] == mount["name"]);
                external
                    .extend(volumes.map(|volume| text(volume, "/persistentVolumeClaim/claimName")));
            }
        }
    }
    set.objects
        .iter()
        .filter(|claim| claim.docker_volume().is_some() && !external.contains(&claim.name()))
        .collect()
}

/// Replaces the claim by a new one, as the next `up` would create the volume.
async fn empty(call: &Call, claim: &Object) -> Result<(), Halt> {
    let key = claim.key();
    if call.target.get(&key).await?.is_none() {
        return Ok(());
    }
    call.target.delete(&key, None).await?;

    let poll = || async {
        Ok(if call.target.get(&key).await?.is_none() {
            Look::Ready(())
        } else {
            Look::NotYet("it is in use".into())
        })
    };
    Until::within(TIMEOUT)
        .on(call.target.changes())
        .met::<_, FaultError, _>(format!("{key} to be deleted"), poll)
        .await?;
    call.target.apply(std::slice::from_ref(claim)).await?;
    Ok(())
}
