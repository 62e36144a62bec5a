//! The live Redis of a scenario: its pods, its container, whether it is ready, and what stands in
//! its way.

use crate::{
    manifest::{
        ManifestSet, Object, ObjectKey, Roles, Workload, json::holds, roles, roles::Volume,
    },
    scenario::steps::{
        Failure, Step,
        stage::{
            Stage,
            live::{container_in, is_terminating, pods_of, start_time},
        },
    },
    survival::run::peers,
    targets::ContainerRef,
};
use serde_json::Value;
use std::time::Duration;

/// Redis as its manifests have it.
#[derive(Clone, Debug)]
pub(crate) struct Redis {
    /// Its role, as it was found.
    pub(crate) role: roles::Redis,
    /// The Deployment, StatefulSet or Pod.
    pub(crate) workload: ObjectKey,
    /// The container's name.
    pub(crate) container: String,
    /// The pointer to the pod template; empty for a Pod.
    pub(in crate::scenario::steps) template: String,
    /// It is a service of a Docker Compose file.
    pub(in crate::scenario::steps) of_compose: bool,
    /// In Docker its data is in the container itself.
    pub(in crate::scenario::steps) data_in_container: bool,
}

/// The Redis of a scenario that names none. Steps reach only its peers.
fn first_master(roles: &Roles) -> &roles::Redis {
    roles.redis.iter().find(|redis| !redis.replicates).unwrap_or(&roles.redis[0])
}

/// Whether the Redis of a set are one master with its replicas, or the nodes of one cluster.
fn is_one_deployment(roles: &Roles) -> bool {
    let masters =
        roles.redis.iter().filter(|redis| !redis.replicates && !redis.is_cluster()).count();
    let parts =
        peers(roles, first_master(roles)).iter().filter(|(_, is_sentinel)| !is_sentinel).count();
    parts == roles.redis.len()
        && masters + usize::from(roles.redis.iter().any(roles::Redis::is_cluster)) <= 1
}

impl Redis {
    /// The only one, or the one of that number.
    ///
    /// # Errors
    /// Nothing to be tried where there is none, or several.
    pub(in crate::scenario::steps) fn in_set(
        set: &ManifestSet,
        index: Option<usize>,
    ) -> Step<Self> {
        Self::among(&Roles::of(set), set, index)
    }

    /// The same, where the roles of the set are known already.
    fn among(roles: &Roles, set: &ManifestSet, index: Option<usize>) -> Step<Self> {
        let role = match (index, &roles.redis[..]) {
            (Some(index), all) => all
                .get(index)
                .ok_or_else(|| Failure::broken("the set has fewer Redis than when it was read"))?,
            (None, [only]) => only,
            (None, []) => return Err(Failure::absent("no container runs Redis")),
            (None, _) if is_one_deployment(roles) => first_master(roles),
            (None, several) => {
                let names: Vec<String> = several
                    .iter()
                    .map(|redis| {
                        format!("{} at {}", redis.server.id.workload, redis.server.id.place)
                    })
                    .collect();
                // Which of them the document means is not known: none of them was tried.
                return Err(Failure::skipped(format!(
                    "{} containers run Redis, and the scenario speaks of one: {}; choose it with \
                     `Given Redis \"NAME\" runs`",
                    several.len(),
                    names.join(", ")
                )));
            }
        };
        let object = set.get(&role.server.id.workload).ok_or_else(|| {
            Failure::broken(format!("{} is not in its set", role.server.id.workload))
        })?;
        let workload = Workload::of(object).ok_or_else(|| {
            Failure::broken(format!("{} has no pod template", role.server.id.workload))
        })?;
        Ok(Self {
            role: role.clone(),
            workload: role.server.id.workload.clone(),
            container: role.server.id.name.clone(),
            template: workload.template.to_owned(),
            of_compose: object.is_of_compose(),
            data_in_container: object.has_data_in_container(),
        })
    }

    /// The pointer to its container in the workload.
    pub(in crate::scenario::steps) fn container_pointer(&self) -> &str {
        &self.role.server.id.pointer
    }

    /// The claim under its data directory.
    pub(in crate::scenario::steps) fn claim(&self) -> Option<&str> {
        match &self.role.data.volume {
            Volume::Claim { name, .. } => Some(name),
            _ => None,
        }
    }
}

impl Stage {
    /// The only Redis of the set, or the one of several that a generic case speaks of.
    pub(crate) fn redis(&self) -> Step<Redis> {
        Redis::among(self.roles()?.as_ref(), self.set()?.as_ref(), self.case.redis)
    }

    /// The object that Redis runs from.
    pub(in crate::scenario::steps) fn redis_object(&self) -> Step<Object> {
        let workload = self.redis()?.workload;
        self.set()?
            .get(&workload)
            .cloned()
            .ok_or_else(|| Failure::broken(format!("{workload} is not in its set")))
    }

    /// The passwords that any container of this one's pod is given: an init container may write the
    /// configuration.
    pub(in crate::scenario::steps) fn passwords_in_pod(
        &self,
        id: &roles::ContainerId,
    ) -> Step<Vec<roles::Password>> {
        let set = self.set()?;
        let containers = set
            .get(&id.workload)
            .and_then(Workload::of)
            .into_iter()
            .flat_map(|workload| workload.containers());
        Ok(containers
            .flat_map(|container| {
                set.passwords_of(&roles::ContainerId { pointer: container.pointer, ..id.clone() })
            })
            .collect())
    }

    /// The pods of Redis that are not terminating.
    pub(in crate::scenario::steps) async fn redis_pods(&mut self) -> Step<Vec<Value>> {
        let pods = pods_of(self.target().await?.as_ref(), &self.redis()?.workload).await?;
        Ok(pods.into_iter().filter(|pod| !is_terminating(pod)).collect())
    }

    /// The one pod of Redis that is not ending.
    pub(in crate::scenario::steps) async fn redis_pod(&mut self) -> Step<Value> {
        self.redis_pods()
            .await?
            .into_iter()
            .min_by_key(|pod| !holds(pod, "Ready"))
            .ok_or_else(|| Failure::skipped("there is no pod of Redis"))
    }

    /// The container of that pod in which Redis runs.
    pub(in crate::scenario::steps) async fn redis_container(&mut self) -> Step<ContainerRef> {
        Ok(container_in(&self.redis_pod().await?, &self.redis()?.container))
    }

    /// How long the manifests let Redis take from the start of its container until it is ready.
    pub(in crate::scenario::steps) fn start_limit(&self) -> Step<Duration> {
        Ok(Workload::of(&self.redis_object()?).as_ref().map(start_time).unwrap_or_default()
            + self.default_timeout())
    }

    /// The grace period of Redis' pod.
    pub(crate) fn grace(&self) -> Step<Duration> {
        let (object, redis) = (self.redis_object()?, self.redis()?);
        let pointer = format!("{}/spec/terminationGracePeriodSeconds", redis.template);
        Ok(Duration::from_secs(object.json.pointer(&pointer).and_then(Value::as_u64).unwrap_or(30)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_steps_cannot_reach_is_not_part_of_the_deployment() {
        let pods = [
            ("far", "b", "--replicaof a.near 6379"),
            ("far", "c", "--replicaof b 6379"),
            ("near", "a", ""),
        ];
        let mut pods = pods.map(|(namespace, name, options)| {
            format!(
                "---
apiVersion: v1
kind: Service
metadata: {{name: {name}, namespace: {namespace}}}
spec: {{selector: {{app: {name}}}, ports: [{{port: 6379}}]}}
---
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {namespace}, labels: {{app: {name}}}}}
spec: {{containers: [{{name: redis, image: 'redis:7.0', command: [sh, -c, 'exec redis-server \
                 {options}']}}]}}
"
            )
        });
        let is_one = |pods: &[String]| {
            is_one_deployment(&Roles::of(
                &ManifestSet::parse(&pods.concat(), "all.yaml").expect("manifests"),
            ))
        };
        assert!(!is_one(&pods));
        pods[1].clear();
        assert!(is_one(&pods));
    }
}
