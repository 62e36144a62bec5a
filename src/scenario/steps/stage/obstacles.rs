//! What stands in the way of any set's Redis, read from its manifests before anything is waited
//! for; each with its place.

use crate::{
    base::assumption::{Assumption, Kind, Topic},
    manifest::{
        Container, ManifestSet, ObjectKey, Roles, Workload, compose::BuiltImage, roles::ContainerId,
    },
    scenario::steps::{
        Failure, Step,
        stage::{Stage, workload::Redis},
    },
    survival::run::peers,
    targets::{Capability, WithoutProgram},
};
use std::collections::BTreeSet;

/// Why nothing can be tried where no container runs Redis: what the set holds instead.
pub(in crate::scenario::steps) fn without_redis(set: &ManifestSet) -> String {
    let roles = Roles::of(set);
    if let Some(reason) = roles.redis.iter().find_map(|redis| missing_start(set, &redis.server.id))
    {
        return reason;
    }
    if let [first, ..] = roles.sentinels.as_slice() {
        return format!(
            "these manifests hold only Sentinels ({}, {}): add those of their Redis",
            first.server.id.workload, first.server.id.place
        );
    }
    let some: Vec<String> = set
        .objects
        .iter()
        .take(6)
        .map(|object| format!("{} ({})", object.key(), object.place))
        .collect();
    let more = set.objects.len().saturating_sub(some.len());
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!("no container of these manifests runs Redis; they hold {}{more}", some.join(", "))
}

/// Names the first file in the container's command whose ConfigMap or Secret the set lacks. With an
/// empty stand-in, no Redis starts.
fn missing_start(set: &ManifestSet, id: &ContainerId) -> Option<String> {
    let object = set.get(&id.workload)?;
    let container =
        Workload::of(object)?.containers().find(|container| container.name() == id.name)?;
    let mut words = container.items("command").chain(container.items("args"));
    words.find_map(|(at, word)| {
        let mut paths = word.as_str()?.split_whitespace().filter(|path| path.starts_with('/'));
        let path = paths.find(|path| {
            container.source_of_file(path).is_some_and(|(source, _)| set.get(&source).is_none())
        })?;
        Some(format!(
            "{path} ({}) is in a ConfigMap or Secret that no file holds: supply it by --with FILE",
            object.place_of(&at)
        ))
    })
}

impl Stage {
    /// Fails if a container without which the pod cannot serve has no program for its image.
    pub(in crate::scenario::steps) fn has_images_for_redis(&self) -> Step {
        let (set, redis, applied) = (self.set()?, self.redis()?, self.applied()?);
        for needed in needed(&set, self.roles()?.as_ref(), &redis) {
            let Some(WithoutProgram { container, image, reason, .. }) =
                applied.left_out(&redis.workload, needed.name())
            else {
                continue;
            };
            let place = needed.workload.object.place_of(&format!("{}/image", needed.pointer));
            let advice = format!(
                "name one in redis-conformance.yaml:  images: {{ \"{image}\": /path/to/program }}"
            );
            let text = format!(
                "container {container} at {place} cannot start without this image; {}",
                reason.as_ref().unwrap_or(&advice)
            );
            let record = Assumption::hindering(
                Kind::StandIn,
                image,
                format!("no program stands in for {image}"),
            );
            return Err(Failure::unsupported(Capability::Program(image.clone()), text)
                .standing_at([place])
                .held_against(Some(record)));
        }

        // Without one of its replicas or Sentinels, the set would only seem broken.
        let roles = self.roles()?;
        for (peer, _) in peers(&roles, &redis.role) {
            if let Some(without) = applied.left_out(&peer.id.workload, &peer.id.name) {
                return Err(missing_image(without, "program").standing_at([peer.id.place.clone()]));
            }
        }
        Ok(())
    }

    /// The container of the workload that was not started and would answer at this port.
    pub(in crate::scenario::steps) fn left_out_at(
        &self,
        workload: &ObjectKey,
        port: u16,
    ) -> Step<Option<WithoutProgram>> {
        let (set, roles, applied) = (self.set()?, self.roles()?, self.applied()?);
        let declared = set
            .get(workload)
            .and_then(Workload::of)
            .into_iter()
            .flat_map(|workload| workload.containers());
        let declared = declared
            .filter(|container| container.ports().contains(&port))
            .map(|container| container.name().to_owned());
        let exporters = roles
            .exporters
            .iter()
            .filter(|exporter| exporter.id.workload == *workload && exporter.port == port);
        let mut names = declared.chain(exporters.map(|exporter| exporter.id.name.clone()));
        Ok(names.find_map(|name| applied.left_out(workload, &name)).cloned())
    }

    /// A program must stand for the images of what was applied; where it is a fixture of ours, the
    /// verdict says so. `program` is what the user's own would be called.
    pub(crate) fn has_a_program(&mut self, workload: &ObjectKey, program: &str) -> Step {
        self.may_start(workload)?;
        let applied = self.applied()?;
        if let Some(without) =
            applied.without_program.iter().find(|without| without.owner == *workload)
        {
            // The message about an image without a name of its own has that command already.
            let set = self.set()?;
            let built = set
                .get(workload)
                .filter(|service| service.is_built() && BuiltImage::of(&without.image).is_none());
            return Err(match built {
                Some(service) => missing_image(without, program)
                    .within(&format!("run `docker compose build {}`", service.written_name())),
                None => missing_image(without, program),
            });
        }
        let fixtures = applied.fixtures.iter().filter(|fixture| fixture.owner == *workload);
        let programs: BTreeSet<_> =
            fixtures.map(|fixture| fixture.program.clone()).chain(self.fixtures.clone()).collect();
        self.fixtures = programs.into_iter().collect();
        self.assumed.touch(Topic::Applications);
        self.needs_real_settings(workload)
    }
}

/// The containers without which the pod of Redis cannot serve.
pub(super) fn needed<'s>(set: &'s ManifestSet, roles: &Roles, redis: &Redis) -> Vec<Container<'s>> {
    let containers = set
        .get(&redis.workload)
        .and_then(Workload::of)
        .into_iter()
        .flat_map(|workload| workload.containers());
    containers
        .filter(|container| {
            roles.is_awaited(container) || container.pointer == redis.container_pointer()
        })
        .collect()
}

/// The failure of a role for whose image there is no program here; `program` is what it would be
/// called.
pub(in crate::scenario::steps) fn missing_image(
    without: &WithoutProgram,
    program: &str,
) -> Failure {
    let WithoutProgram { image, reason, .. } = without;
    let reason = reason.clone().unwrap_or_else(|| {
        format!(
            "no program here stands for it; name one in redis-conformance.yaml:  images: {{ \
             \"{image}\": /path/to/{program} }}"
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
        let text = without_redis(&set("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: c\n"));
        assert!(text.contains("ConfigMap default/c (redis.yaml:1:1)"), "{text}");
    }

    #[test]
    fn a_start_script_in_no_file_is_named() {
        let text = without_redis(&set("{apiVersion: v1, kind: Pod, metadata: {name: r}, spec: \
                                       {volumes: [{name: c, configMap: {name: c}}],
  containers: [{name: r, image: 'redis:7', command: [/c/start.sh, redis-server], volumeMounts: \
                                       [{name: c, mountPath: /c}]}]}}"));
        assert!(
            text.starts_with("/c/start.sh (redis.yaml:2:") && text.ends_with("--with FILE"),
            "{text}"
        );
    }
}
