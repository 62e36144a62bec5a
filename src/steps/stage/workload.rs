//! The live Redis of a scenario: its pods, its container, whether it is ready, and what stands in its way.

use crate::{
    fault::key_of,
    manifest::{
        ManifestSet, Object, ObjectKey, Roles, Workload,
        json::holds,
        roles,
        roles::{ServicePort, Volume},
    },
    steps::{
        Failure, Step,
        stage::{
            Stage,
            address::{in_full, in_pod},
            live::{is_ending, is_of},
        },
    },
    target::{ContainerRef, Target, TargetError},
    traffic::Endpoint,
};
use serde_json::Value;
use std::time::Duration;

/// Redis as its manifests have it.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Redis {
    /// Its role, as it was found.
    pub(in crate::steps) role: roles::Redis,
    /// The Deployment, StatefulSet or Pod.
    pub(in crate::steps) workload: ObjectKey,
    /// The container's name.
    pub(in crate::steps) container: String,
    /// The pointer to the pod template; empty for a Pod.
    pub(in crate::steps) template: String,
    /// It is a service of a Docker Compose file.
    pub(in crate::steps) of_compose: bool,
    /// In Docker its data is in the container itself.
    pub(in crate::steps) data_in_container: bool,
    /// The pod template's labels.
    labels: Vec<(String, String)>,
}

impl Redis {
    /// The only one, or the one of that number.
    ///
    /// # Errors
    /// Nothing to be tried where there is none, or several.
    pub(in crate::steps) fn in_set(set: &ManifestSet, index: Option<usize>) -> Step<Self> {
        Self::among(&Roles::of(set), set, index)
    }

    /// The same, where the roles of the set are known already.
    fn among(roles: &Roles, set: &ManifestSet, index: Option<usize>) -> Step<Self> {
        let role = match (index, &roles.redis[..]) {
            (Some(index), all) => all.get(index).ok_or_else(|| Failure::broken("the set has fewer Redis than when it was read"))?,
            (None, [only]) => only,
            (None, []) => return Err(Failure::absent("no container runs Redis")),
            (None, several) => {
                let names: Vec<String> =
                    several.iter().map(|redis| format!("{} at {}", redis.server.id.workload, redis.server.id.place)).collect();
                // Which of them the document means is not known: none of them was tried.
                return Err(Failure::skipped(format!(
                    "{} containers run Redis, and the document speaks of one: {}",
                    several.len(),
                    names.join(", ")
                )));
            }
        };
        let object =
            set.get(&role.server.id.workload).ok_or_else(|| Failure::broken(format!("{} is not in its set", role.server.id.workload)))?;
        let workload = Workload::of(object).ok_or_else(|| Failure::broken(format!("{} has no pod template", role.server.id.workload)))?;
        Ok(Self {
            role: role.clone(),
            workload: role.server.id.workload.clone(),
            container: role.server.id.name.clone(),
            template: workload.template.to_owned(),
            of_compose: object.is_of_compose(),
            data_in_container: object.has_data_in_container(),
            labels: workload.labels().iter().filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect(),
        })
    }

    /// The pointer to its container in the workload.
    pub(in crate::steps) fn container_pointer(&self) -> &str {
        &self.role.server.id.pointer
    }

    /// The claim under its data directory.
    pub(in crate::steps) fn claim(&self) -> Option<&str> {
        match &self.role.data.volume {
            Volume::Claim { name, .. } => Some(name),
            _ => None,
        }
    }

    /// Why clients may look for it in the wrong place or with the wrong password; `None` where the manifests tell both.
    pub(in crate::steps) fn unknown_address(&self) -> Option<String> {
        let unknown = ["port", "requirepass"].iter().find_map(|name| self.role.server.config.unknown(name));
        let roles::Unknown { why, place } = unknown.or_else(|| self.role.hidden_start.clone())?;
        Some(format!("it did not answer, and the manifests do not tell where and to whom it does: {why} ({place})"))
    }

    /// The Services that lead to it.
    pub(in crate::steps) fn services(&self) -> impl Iterator<Item = &ObjectKey> {
        self.role.server.services.iter().map(|service| &service.key)
    }

    /// Whether the live pod is one of its workload.
    pub(in crate::steps) fn owns(&self, pod: &Value) -> bool {
        if self.workload.kind == "Pod" {
            return pod["metadata"]["name"] == self.workload.name.as_str();
        }
        let labelled = !self.labels.is_empty() && self.labels.iter().all(|(name, value)| pod["metadata"]["labels"][name] == value.as_str());
        labelled && is_of(pod, &self.workload)
    }

    /// Every live pod of its workload, those that are ending included.
    pub(in crate::steps) async fn pods(&self, target: &dyn Target) -> Result<Vec<Value>, TargetError> {
        let mut pods = target.list("Pod", Some(&self.workload.namespace)).await?;
        pods.retain(|pod| self.owns(pod));
        Ok(pods)
    }

    /// Its container in a live pod.
    pub(in crate::steps) fn container_in(&self, pod: &Value) -> ContainerRef {
        let key = key_of(pod);
        ContainerRef { namespace: key.namespace, pod: key.name, container: self.container.clone() }
    }

    /// Host and port of the Service by which clients of its own namespace reach it, with the name that certificates have where it needs one.
    pub(in crate::steps) fn service_address(&self) -> Option<(String, u16)> {
        let service = ServicePort::of_clients(&self.role.server.services)?;
        let name = service.key.name.clone();
        Some((if service.tls { in_full(&name, &service.key.namespace) } else { name }, service.port))
    }

    /// It in this very pod, with the same credentials; `None` where the pod has no address.
    pub(in crate::steps) fn in_pod(&self, endpoint: &Endpoint, pod: &Value) -> Option<Endpoint> {
        in_pod(endpoint, pod, self.role.server.entrance().0)
    }
}

impl Stage {
    /// The only Redis of the set, or the one of several that a generic case speaks of.
    pub(in crate::steps) fn redis(&self) -> Step<Redis> {
        Redis::among(self.roles()?.as_ref(), self.set()?.as_ref(), self.case.redis)
    }

    /// The object that Redis runs from.
    pub(in crate::steps) fn redis_object(&self) -> Step<Object> {
        let redis = self.redis()?;
        let set = self.set()?;
        set.objects
            .iter()
            .find(|object| object.key() == redis.workload)
            .cloned()
            .ok_or_else(|| Failure::broken(format!("{} is not in its set", redis.workload)))
    }

    /// Every live pod of Redis, those that are ending included.
    pub(in crate::steps) async fn redis_pods(&mut self) -> Step<Vec<Value>> {
        let redis = self.redis()?;
        Ok(redis.pods(self.target().await?.as_ref()).await?)
    }

    /// The one pod of Redis that is not ending.
    pub(in crate::steps) async fn redis_pod(&mut self) -> Step<Value> {
        let mut pods: Vec<Value> = self.redis_pods().await?.into_iter().filter(|pod| !is_ending(pod)).collect();
        if let Some(name) = &self.spoken_of {
            pods.retain(|pod| pod["metadata"]["name"] == name.as_str());
        }
        pods.sort_by_key(|pod| std::cmp::Reverse(holds(pod, "Ready")));
        pods.into_iter().next().ok_or_else(|| Failure::violated("there is no pod of Redis"))
    }

    /// The container of that pod in which Redis runs.
    pub(in crate::steps) async fn redis_container(&mut self) -> Step<ContainerRef> {
        let redis = self.redis()?;
        Ok(redis.container_in(&self.redis_pod().await?))
    }

    /// How long the manifests let Redis take from the start of its container until it is ready.
    pub(in crate::steps) fn start_limit(&self) -> Step<Duration> {
        let (object, redis) = (self.redis_object()?, self.redis()?);
        let seconds = |probe: &str, field: &str, default: u64| {
            object.json.pointer(&format!("{}/{probe}/{field}", redis.container_pointer())).and_then(Value::as_u64).unwrap_or(default)
        };
        let probed = |probe: &str| object.json.pointer(&format!("{}/{probe}", redis.container_pointer())).is_some();
        let mut total = 0;
        if probed("startupProbe") {
            total += seconds("startupProbe", "initialDelaySeconds", 0)
                + seconds("startupProbe", "periodSeconds", 10) * seconds("startupProbe", "failureThreshold", 3);
        }
        if probed("readinessProbe") {
            total += seconds("readinessProbe", "initialDelaySeconds", 0)
                + seconds("readinessProbe", "periodSeconds", 10) * seconds("readinessProbe", "successThreshold", 1);
        }
        total += object.json.pointer("/spec/minReadySeconds").and_then(Value::as_u64).unwrap_or(0);
        if object.kind() == "StatefulSet" && object.str_at("/spec/podManagementPolicy") != Some("Parallel") {
            // Each pod waits for the one before it.
            total *= redis.role.server.replicas.unwrap_or(1).max(1);
        }
        Ok(Duration::from_secs(total) + self.patience())
    }

    /// The grace period of Redis' pod.
    pub(in crate::steps) fn grace(&self) -> Step<Duration> {
        let (object, redis) = (self.redis_object()?, self.redis()?);
        let pointer = format!("{}/spec/terminationGracePeriodSeconds", redis.template);
        Ok(Duration::from_secs(object.json.pointer(&pointer).and_then(Value::as_u64).unwrap_or(30)))
    }
}
