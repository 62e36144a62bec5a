//! Finds the pods that stand for the services and containers which a command of Docker names.

use super::super::{Call, Halt, access, flags::Args};
use crate::{
    manifest::Object,
    survival::fault::key_of,
    targets::{ContainerRef, TargetError, is_of, status::ContainerStatus},
};
use serde_json::Value;

/// What the names in a command mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    Containers,
    Services,
}

/// One container of a Compose service.
pub(super) struct Container {
    /// As Docker calls it.
    pub(super) name: String,
    /// Within its service, from 1.
    number: i64,
    pub(super) service: Object,
    pub(super) pod: Value,
    pub(super) reference: ContainerRef,
}

impl Container {
    /// As it was when the container was found.
    pub(super) fn status(&self) -> ContainerStatus<'_> {
        ContainerStatus::of(&self.pod, &self.reference.container)
    }

    pub(super) async fn current_pod(&self, call: &Call) -> Result<Value, TargetError> {
        Ok(call.target.get(&key_of(&self.pod)).await?.unwrap_or_default())
    }

    /// The `user` of its service, or 0.
    pub(super) fn user(&self) -> i64 {
        access::number(&self.pod, "/spec/securityContext/runAsUser")
    }

    fn name_by(&self, naming: Naming) -> &str {
        match naming {
            Naming::Containers => &self.name,
            Naming::Services => self.service.written_name(),
        }
    }
}

/// The containers that the arguments name. Without a name, Compose means all.
pub(super) async fn chosen(
    call: &Call,
    naming: Naming,
    args: &Args,
) -> Result<Vec<Container>, Halt> {
    if args.words.is_empty() {
        return if naming == Naming::Services {
            all(call).await
        } else {
            Err(Halt::error("name at least one container"))
        };
    }
    let mut chosen = Vec::new();
    for name in &args.words {
        chosen.extend(named(call, naming, name, args).await?);
    }
    Ok(chosen)
}

/// The containers with this name; at least one.
pub(super) async fn named(
    call: &Call,
    naming: Naming,
    name: &str,
    args: &Args,
) -> Result<Vec<Container>, Halt> {
    if let Some(service) = call
        .scope
        .set
        .objects
        .iter()
        .find(|object| object.is_of_compose() && object.written_name() == name)
    {
        call.may_start(std::slice::from_ref(service))?;
    }
    let mut containers = all(call).await?;
    let known =
        containers.iter().map(|container| container.name_by(naming)).collect::<Vec<_>>().join(", ");
    let index = args.number("index")?;
    containers.retain(|container| {
        container.name_by(naming) == name && index.is_none_or(|index| index == container.number)
    });
    if !containers.is_empty() {
        return Ok(containers);
    }

    for service in services(call).await? {
        let own_name = if naming == Naming::Services {
            service.written_name().to_owned()
        } else {
            service.container_name(1)
        };
        if own_name == name
            && service.json["spec"]["replicas"] != 0
            && pods_of(call, &service).await?.is_empty()
        {
            return Err(Halt::error(format!("no such container: {name}")));
        }
    }
    Err(no_container(name, &known))
}

fn no_container(name: &str, known: &str) -> Halt {
    Halt::Refused(format!(
        "the scenario has no container for {name}, or no image for it; name one of these: {known}"
    ))
}

/// The services that are deployed, with or without containers; at least one.
pub(super) async fn services(call: &Call) -> Result<Vec<Object>, Halt> {
    let mut services = Vec::new();
    for service in call.scope.set.objects.iter().filter(|object| object.is_of_compose()) {
        if !call.scope.not_started.contains(&service.key())
            && call.target.get(&service.key()).await?.is_some()
        {
            services.push(service.clone());
        }
    }
    if services.is_empty() {
        return Err(Halt::Refused(
            "the scenario has no containers yet; begin it with: Given Redis runs".into(),
        ));
    }
    Ok(services)
}

/// The services with these names. Without a name, Compose means all.
pub(super) async fn services_named(call: &Call, names: &[String]) -> Result<Vec<Object>, Halt> {
    let all = services(call).await?;
    if names.is_empty() {
        return Ok(all);
    }

    let mut chosen = Vec::new();
    for name in names {
        let written = call
            .scope
            .set
            .objects
            .iter()
            .find(|object| object.is_of_compose() && object.written_name() == name);
        call.may_start(written.map(std::slice::from_ref).unwrap_or_default())?;
        let known = all.iter().map(Object::written_name).collect::<Vec<_>>().join(", ");
        let service = all.iter().find(|service| {
            service.written_name() == name && service.json["spec"]["replicas"] != 0
        });
        let service = service.ok_or_else(|| no_container(name, &known))?;
        if pods_of(call, service).await?.iter().any(|pod| ContainerStatus::only(pod).lacks_image())
        {
            return Err(Halt::Refused(format!(
                "the scenario has no image for {name}; name a program or an archive for it under \
                 `images:`"
            )));
        }
        chosen.push(service.clone());
    }
    Ok(chosen)
}

/// The containers that have an image to run.
pub(super) async fn all(call: &Call) -> Result<Vec<Container>, Halt> {
    of(call, &services(call).await?).await
}

/// Those of these services.
pub(super) async fn of(call: &Call, services: &[Object]) -> Result<Vec<Container>, Halt> {
    let mut containers = Vec::new();
    for service in services {
        for (pod, number) in pods_of(call, service).await?.into_iter().zip(1..) {
            let reference = ContainerRef {
                namespace: service.namespace().into(),
                pod: access::name(&pod).into(),
                container: service.name().into(),
            };
            containers.push(Container {
                name: service.container_name(number),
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

/// Sorted by name.
pub(super) async fn pods_of(call: &Call, service: &Object) -> Result<Vec<Value>, TargetError> {
    let mut pods = call.target.list("Pod", Some(service.namespace())).await?;
    pods.retain(|pod| pod["metadata"]["deletionTimestamp"].is_null() && is_of(pod, &service.key()));
    pods.sort_by(|one, other| access::name(one).cmp(access::name(other)));
    Ok(pods)
}
