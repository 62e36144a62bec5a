//! Finds the pods that stand for the services and containers which a command of Docker names.

use super::super::{Call, Halt, access, flags::Args};
use crate::{
    manifest::Object,
    targets::{ContainerRef, is_of, status::ContainerStatus},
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
pub(super) async fn chosen(call: &Call, naming: Naming, args: &Args) -> Result<Vec<Container>, Halt> {
    if args.words.is_empty() {
        return if naming == Naming::Services { all(call).await } else { Err(Halt::error("name at least one container")) };
    }
    let mut chosen = Vec::new();
    for name in &args.words {
        chosen.extend(named(call, naming, name, args).await?);
    }
    Ok(chosen)
}

/// The containers with this name; at least one.
pub(super) async fn named(call: &Call, naming: Naming, name: &str, args: &Args) -> Result<Vec<Container>, Halt> {
    if let Some(service) = call.scope.set.objects.iter().find(|object| object.is_of_compose() && object.written_name() == name) {
        call.may_start(std::slice::from_ref(service))?;
    }
    let mut containers = all(call).await?;
    let known = containers.iter().map(|container| container.name_by(naming)).collect::<Vec<_>>().join(", ");
    let index = args.number("index")?;
    containers.retain(|container| container.name_by(naming) == name && index.is_none_or(|index| index == container.number));
    if containers.is_empty() {
        return Err(Halt::Refused(format!("the scenario has no container for {name}, or no image for it; name one of these: {known}")));
    }
    Ok(containers)
}

/// The containers that have an image to run; at least one.
async fn all(call: &Call) -> Result<Vec<Container>, Halt> {
    let mut pods = call.target.list("Pod", None).await?;
    pods.retain(|pod| pod["metadata"]["deletionTimestamp"].is_null());
    pods.sort_by(|one, other| access::name(one).cmp(access::name(other)));
    let mut containers = Vec::new();
    for service in call.scope.set.objects.iter().filter(|object| object.is_of_compose()) {
        for (pod, number) in pods.iter().filter(|pod| is_of(pod, &service.key())).zip(1..) {
            let reference =
                ContainerRef { namespace: service.namespace().into(), pod: access::name(pod).into(), container: service.name().into() };
            containers.push(Container {
                name: service.container_name(number),
                number,
                service: service.clone(),
                pod: pod.clone(),
                reference,
            });
        }
    }
    containers.retain(|container| !container.status().lacks_image());
    if containers.is_empty() {
        return Err(Halt::Refused("the scenario has no containers yet; begin it with: Given Redis runs".into()));
    }
    Ok(containers)
}
