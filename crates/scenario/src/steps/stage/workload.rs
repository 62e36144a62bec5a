//! Selects the Redis that a scenario tests, and finds its workload, its pods and its container.
//!
//! [`Roles`] says which containers of a set of manifests run Redis or Sentinel. The *peers* of a
//! Redis are the Redis itself, and each Redis and Sentinel that may belong to it.

use crate::steps::{
    Failure, StepResult,
    stage::{
        ScenarioStage,
        live::{allowed_start_duration, container_in, is_terminating, pods_of},
    },
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Platform, Roles, Workload, compose, json::holds, roles,
    roles::Volume,
};
use redis_conformance_survival::run::peers;
use redis_conformance_target::ContainerRef;
use serde_json::Value;
use std::time::Duration;

/// Kubernetes' default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_SECONDS: u64 = 30;

/// The Redis that a scenario tests, as the manifests define it.
#[derive(Clone, Debug)]
pub struct RedisUnderTest {
    /// Its configuration, data and Services, as read from the manifests.
    pub role: roles::Redis,
    /// The Deployment, StatefulSet or Pod.
    pub workload: ObjectKey,
    /// The container's name.
    pub(crate) container: String,
    /// The JSON pointer to the pod template; empty for a Pod.
    pub(in crate::steps) template_pointer: String,
    pub(in crate::steps) platform: &'static Platform,
    /// Whether Docker would keep its data in the container itself, without a volume.
    pub(in crate::steps) data_in_container: bool,
}

/// Returns the Redis for a scenario that names none: the first one that is not a replica, or else
/// the very first. Steps can reach only the peers of this Redis. `roles` must have a Redis.
fn first_master(roles: &Roles) -> &roles::Redis {
    roles.redis.iter().find(|redis| !redis.replicates).unwrap_or(&roles.redis[0])
}

/// Whether all Redis containers of a set are one master with its replicas, or the nodes of one
/// cluster.
fn is_one_deployment(roles: &Roles) -> bool {
    let standalone_masters =
        roles.redis.iter().filter(|redis| !redis.replicates && !redis.is_cluster()).count();
    // All cluster nodes together count as one deployment, and so does each master outside a
    // cluster.
    let cluster_count = usize::from(roles.redis.iter().any(roles::Redis::is_cluster));
    let reachable_redis =
        peers(roles, first_master(roles)).iter().filter(|(_, is_sentinel)| !is_sentinel).count();
    let deployment_count = standalone_masters + cluster_count;
    reachable_redis == roles.redis.len() && deployment_count <= 1
}

/// Returns the Redis with this index. Without an index, returns the only Redis, or the first master
/// of the only deployment.
fn select_role(roles: &Roles, index: Option<usize>) -> StepResult<&roles::Redis> {
    if let Some(index) = index {
        return roles
            .redis
            .get(index)
            .ok_or_else(|| Failure::broken("the set has fewer Redis than when it was read"));
    }

    match &roles.redis[..] {
        [] => Err(Failure::absent("no container runs Redis")),
        [only] => Ok(only),
        _ if is_one_deployment(roles) => Ok(first_master(roles)),
        several => Err(ambiguous_redis(several)),
    }
}

/// Skips the scenario, because it is unknown which of several Redis its steps mean.
fn ambiguous_redis(candidates: &[roles::Redis]) -> Failure {
    let names: Vec<String> = candidates
        .iter()
        .map(|redis| format!("{} at {}", redis.server.id.workload, redis.server.id.place))
        .collect();
    Failure::skipped(format!(
        "{} containers run Redis, and the scenario speaks of one: {}; choose it with `Given Redis \
         \"NAME\" runs`",
        candidates.len(),
        names.join(", ")
    ))
}

impl RedisUnderTest {
    /// Returns the only Redis of the set, or the one with this index.
    ///
    /// # Errors
    /// Fails if the set has no Redis, or several unrelated ones and no index is given.
    pub fn in_set(set: &ManifestSet, index: Option<usize>) -> StepResult<Self> {
        Self::from_roles(&Roles::of(set), set, index)
    }

    /// Returns the only Redis of the set, or the first master of its only deployment.
    ///
    /// # Errors
    /// Fails if the set has no Redis, or several unrelated ones.
    pub(in crate::steps) fn only_in(set: &ManifestSet) -> StepResult<Self> {
        let index = None;
        Self::in_set(set, index)
    }

    /// Like [`Self::in_set`], for a set whose roles are known already.
    fn from_roles(roles: &Roles, set: &ManifestSet, index: Option<usize>) -> StepResult<Self> {
        let role = select_role(roles, index)?;
        let id = &role.server.id;
        let object = set
            .get(&id.workload)
            .ok_or_else(|| Failure::broken(format!("{} is not in its set", id.workload)))?;
        let workload = Workload::of(object)
            .ok_or_else(|| Failure::broken(format!("{} has no pod template", id.workload)))?;

        Ok(Self {
            role: role.clone(),
            workload: id.workload.clone(),
            container: id.name.clone(),
            template_pointer: workload.template.to_owned(),
            platform: object.platform(),
            data_in_container: compose::has_data_in_container(object),
        })
    }

    /// Returns the JSON pointer to its container in the workload.
    pub(in crate::steps) fn container_pointer(&self) -> &str {
        &self.role.server.id.pointer
    }

    /// Returns the name of the claim that holds its data directory, if a claim does.
    pub(in crate::steps) fn claim(&self) -> Option<&str> {
        match &self.role.data.volume {
            Volume::Claim { name, .. } => Some(name),
            _ => None,
        }
    }
}

impl ScenarioStage {
    /// Returns the only Redis of the set, or the one of several that the case selects.
    pub fn redis(&self) -> StepResult<RedisUnderTest> {
        RedisUnderTest::from_roles(self.roles()?.as_ref(), self.set()?.as_ref(), self.case.redis)
    }

    /// Returns the workload object of Redis.
    pub(in crate::steps) fn redis_object(&self) -> StepResult<Object> {
        let workload = self.redis()?.workload;
        self.set()?
            .get(&workload)
            .cloned()
            .ok_or_else(|| Failure::broken(format!("{workload} is not in its set")))
    }

    /// Returns the passwords of all containers in this container's pod, because an init container
    /// may write the configuration.
    pub(in crate::steps) fn passwords_in_pod(
        &self,
        id: &roles::ContainerId,
    ) -> StepResult<Vec<roles::Password>> {
        let set = self.set()?;
        let Some(workload) = set.get(&id.workload).and_then(Workload::of) else {
            return Ok(Vec::new());
        };

        let mut passwords = Vec::new();
        for container in workload.containers() {
            let container_id = roles::ContainerId { pointer: container.pointer, ..id.clone() };
            passwords.extend(set.passwords_of(&container_id));
        }
        Ok(passwords)
    }

    /// Returns the pods of Redis that are not terminating.
    pub(in crate::steps) async fn redis_pods(&mut self) -> StepResult<Vec<Value>> {
        let pods = pods_of(self.target().await?.as_ref(), &self.redis()?.workload).await?;
        Ok(pods.into_iter().filter(|pod| !is_terminating(pod)).collect())
    }

    /// Returns a pod of Redis that is not terminating, and a ready one if there is any.
    pub(in crate::steps) async fn redis_pod(&mut self) -> StepResult<Value> {
        self.redis_pods()
            .await?
            .into_iter()
            // `false` sorts before `true`, so the first ready pod wins.
            .min_by_key(|pod| !holds(pod, "Ready"))
            .ok_or_else(|| Failure::skipped("there is no pod of Redis"))
    }

    /// Returns the Redis container of [`Self::redis_pod`].
    pub(in crate::steps) async fn redis_container(&mut self) -> StepResult<ContainerRef> {
        Ok(container_in(&self.redis_pod().await?, &self.redis()?.container))
    }

    /// Returns the timeout for Redis to become ready: the time that its manifests allow, plus the
    /// default timeout.
    pub(in crate::steps) fn start_timeout(&self) -> StepResult<Duration> {
        let object = self.redis_object()?;
        let allowed = Workload::of(&object).as_ref().map_or_default(allowed_start_duration);
        Ok(allowed + self.default_timeout())
    }

    /// Returns the termination grace period of Redis' pod.
    pub fn redis_grace_period(&self) -> StepResult<Duration> {
        let object = self.redis_object()?;
        let redis = self.redis()?;
        let pointer = format!("{}/spec/terminationGracePeriodSeconds", redis.template_pointer);
        let seconds = object.json.pointer(&pointer).and_then(Value::as_u64);
        Ok(Duration::from_secs(seconds.unwrap_or(DEFAULT_GRACE_SECONDS)))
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
