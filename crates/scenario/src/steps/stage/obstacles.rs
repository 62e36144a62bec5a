//! Finds the reasons that Redis or an application cannot run here, before any wait begins.
//!
//! Either the manifests hold no Redis, or a needed container was *left out*: its image is not
//! available, and no program on this machine can run in its place. The failures name the line in
//! the manifests if they can.

use crate::steps::{
    Failure, StepResult,
    stage::{ScenarioStage, workload::RedisUnderTest},
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictTopic},
    capability::Capability,
};
use redis_conformance_manifest::{
    Container, ManifestSet, ObjectKey, Roles, Workload,
    compose::{BuiltImage, ComposeService},
    roles::ContainerId,
};
use redis_conformance_survival::run::peers;
use redis_conformance_target::WithoutProgram;
use std::collections::BTreeSet;

/// How many objects the message about a set without Redis lists at most.
const MAX_LISTED: usize = 6;

/// Returns the message for a set in which no container runs Redis. It says what the set holds
/// instead.
pub(in crate::steps) fn no_redis_message(set: &ManifestSet) -> String {
    let roles = Roles::of(set);
    // This set may still define a Redis, which cannot run because a file that it starts with, such
    // as its `redis.conf`, is in no manifest. Then the message is about that file.
    for redis in &roles.redis {
        if let Some(reason) = missing_start_file(set, &redis.server.id) {
            return reason;
        }
    }
    let manifests = set.words().manifests;
    if let Some(sentinel) = roles.sentinels.first() {
        return format!(
            "these {manifests} hold only Sentinels ({}, {}): add those of their Redis",
            sentinel.server.id.workload, sentinel.server.id.place
        );
    }

    let listed: Vec<String> = set
        .objects
        .iter()
        .take(MAX_LISTED)
        .map(|object| format!("{} ({})", object.key(), object.place))
        .collect();
    let unlisted_count = set.objects.len().saturating_sub(listed.len());
    let more =
        if unlisted_count > 0 { format!(" and {unlisted_count} more") } else { String::new() };
    format!("no container of these {manifests} runs Redis; they hold {}{more}", listed.join(", "))
}

/// Returns a message about the first file in the container's command whose ConfigMap or Secret the
/// set lacks. The run would generate an empty file, and Redis would not start with that.
fn missing_start_file(set: &ManifestSet, id: &ContainerId) -> Option<String> {
    let object = set.get(&id.workload)?;
    let container =
        Workload::of(object)?.containers().find(|container| container.name() == id.name)?;

    for (pointer, argument) in container.items("command").chain(container.items("args")) {
        let Some(argument) = argument.as_str() else { continue };
        for path in argument.split_whitespace().filter(|word| word.starts_with('/')) {
            let Some((source, _)) = container.source_of_file(path) else { continue };
            if set.get(&source).is_none() {
                return Some(format!(
                    "{path} ({}) is in a ConfigMap or Secret that no file holds: supply it by \
                     --with FILE",
                    object.place_of(&pointer)
                ));
            }
        }
    }
    None
}

impl ScenarioStage {
    /// Fails if a container that Redis needs, or one of its replicas or Sentinels, has no program
    /// for its image.
    pub(in crate::steps) fn require_redis_images(&self) -> StepResult {
        let set = self.set()?;
        let redis = self.redis()?;
        let applied = self.applied()?;
        let roles = self.roles()?;

        for container in containers_redis_needs(&set, &roles, &redis) {
            if let Some(left_out) = applied.left_out(&redis.workload, container.name()) {
                return Err(needed_container_failure(&container, left_out));
            }
        }

        // If one of its replicas or Sentinels were left out, Redis would seem broken although the
        // manifests are not at fault.
        for (peer, _is_sentinel) in peers(&roles, &redis.role) {
            if let Some(left_out) = applied.left_out(&peer.id.workload, &peer.id.name) {
                return Err(missing_image(left_out, "program").standing_at([peer.id.place.clone()]));
            }
        }
        Ok(())
    }

    /// Returns the container of the workload that would listen on this port, if it was left out.
    pub(in crate::steps) fn unstarted_container_at(
        &self,
        workload: &ObjectKey,
        port: u16,
    ) -> StepResult<Option<WithoutProgram>> {
        let set = self.set()?;
        let roles = self.roles()?;
        let applied = self.applied()?;

        // A container listens on the port if it declares it, or if it is an exporter with that
        // port.
        let mut listeners: Vec<&str> = Vec::new();
        if let Some(owner) = set.get(workload).and_then(Workload::of) {
            let declared = owner.containers().filter(|container| container.ports().contains(&port));
            listeners.extend(declared.map(|container| container.name()));
        }
        for exporter in &roles.exporters {
            if exporter.id.workload == *workload && exporter.port == port {
                listeners.push(exporter.id.name.as_str());
            }
        }
        Ok(listeners.into_iter().find_map(|name| applied.left_out(workload, name)).cloned())
    }

    /// Fails unless a program runs for each image of an application. `suggested_name` stands for
    /// the user's own program in the advice of the error message, as in `/path/to/shop`.
    ///
    /// An example program that ships with this tool may run in place of an image. Such programs are
    /// recorded, so that the verdict can name them.
    pub fn require_program(&mut self, workload: &ObjectKey, suggested_name: &str) -> StepResult {
        self.require_may_start(workload)?;
        let applied = self.applied()?;

        let left_out = applied.without_program.iter().find(|left_out| left_out.owner == *workload);
        if let Some(left_out) = left_out {
            let set = self.set()?;
            let mut failure = missing_image(left_out, suggested_name);
            // A Compose service with both `build: .` and `image: shop` needs the advice to build
            // its image. With `build` alone, the image gets a generated name, and the message has
            // this advice already.
            if let Some(service) = set.get(workload)
                && service.compose().is_some_and(ComposeService::is_built)
                && BuiltImage::from_reference(&left_out.image).is_none()
            {
                let advice = format!("run `docker compose build {}`", service.written_name());
                failure = failure.prefixed_by(&advice);
            }
            return Err(failure);
        }

        // Add this workload's example programs to those of earlier steps, sorted and each only
        // once.
        let examples = applied.fixtures.iter().filter(|fixture| fixture.owner == *workload);
        let programs: BTreeSet<_> = examples
            .map(|fixture| fixture.program.clone())
            .chain(self.example_programs.clone())
            .collect();
        self.example_programs = programs.into_iter().collect();

        // From now on, the verdict depends on how the applications differ from production.
        self.assumptions.mark_topic(VerdictTopic::Applications);
        self.require_real_application_settings(workload)
    }
}

/// Returns the containers without which the pod of Redis cannot serve: Redis itself, and the init
/// containers that it waits for.
pub(super) fn containers_redis_needs<'s>(
    set: &'s ManifestSet,
    roles: &Roles,
    redis: &RedisUnderTest,
) -> Vec<Container<'s>> {
    let Some(workload) = set.get(&redis.workload).and_then(Workload::of) else { return Vec::new() };
    workload
        .containers()
        .filter(|container| {
            roles.is_awaited(container) || container.pointer == redis.container_pointer()
        })
        .collect()
}

/// Returns the failure for a container that the pod of Redis needs and that was left out.
fn needed_container_failure(needed: &Container<'_>, left_out: &WithoutProgram) -> Failure {
    let WithoutProgram { container, image, reason, .. } = left_out;
    let place = needed.workload.object.place_of(&format!("{}/image", needed.pointer));
    let advice =
        format!("name one in redis-conformance.yaml:  images: {{ \"{image}\": /path/to/program }}");
    let text = format!(
        "container {container} at {place} cannot start without this image; {}",
        reason.as_ref().unwrap_or(&advice)
    );

    let assumption = Assumption::hindering(
        AssumptionKind::StandIn,
        image,
        format!("no program stands in for {image}"),
    );
    Failure::unsupported(Capability::Program(image.clone()), text)
        .standing_at([place])
        .skipped_if_explained_by(Some(assumption))
}

/// Returns the failure for a container whose image has no program here. The advice in its message
/// shows `/path/to/<suggested_name>` in place of the user's own program.
pub(in crate::steps) fn missing_image(left_out: &WithoutProgram, suggested_name: &str) -> Failure {
    let WithoutProgram { image, reason, .. } = left_out;
    let reason = reason.clone().unwrap_or_else(|| {
        format!(
            "no program here stands for it; name one in redis-conformance.yaml:  images: {{ \
             \"{image}\": /path/to/{suggested_name} }}"
        )
    });
    Failure::unsupported(Capability::Program(image.clone()), reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> ManifestSet {
        ManifestSet::parse(text, "redis.yaml").expect("is read")
    }

    #[test]
    fn a_set_without_redis_says_what_it_holds() {
        let text =
            no_redis_message(&set("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: c\n"));
        assert!(text.contains("ConfigMap default/c (redis.yaml:1:1)"), "{text}");
    }

    #[test]
    fn a_start_script_in_no_file_is_named() {
        let text =
            no_redis_message(&set("{apiVersion: v1, kind: Pod, metadata: {name: r}, spec: \
                                       {volumes: [{name: c, configMap: {name: c}}],
  containers: [{name: r, image: 'redis:7', command: [/c/start.sh, redis-server], volumeMounts: \
                                       [{name: c, mountPath: /c}]}]}}"));
        assert!(
            text.starts_with("/c/start.sh (redis.yaml:2:") && text.ends_with("--with FILE"),
            "{text}"
        );
    }
}
