//! The parts of a run that differ for a Redis that a Kubernetes operator manages. The operator
//! links the servers, moves the master's label, and replaces the pods.
//!
//! It creates the workload of a server for a custom resource.

use super::{SurvivalPlan, SurvivalRun};
use crate::{Result, deployment::LiveDeployment};
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::{
    ObjectKey,
    applications::is_for_readers,
    json,
    roles::{Server, ServicePort},
    selector,
};
use redis_conformance_observation::{
    observation::EventObservation,
    view::{HealthProblem, HealthView, ProblemKind},
};

/// How long an operator is assumed to need to notice a failed master. No server reports this time.
pub(super) const DETECTION_MS: u64 = 15_000;

impl SurvivalPlan {
    /// Returns the operator's custom resource for the Redis under test, or `None` if no operator
    /// manages it.
    pub(crate) fn operator_resource(&self) -> Option<ObjectKey> {
        self.resource_of(&self.redis.server)
    }

    /// Returns how long the config file lets the operator take to fail over, if it sets a time.
    pub(super) fn operator_failover_ms(&self) -> Option<u64> {
        // The setting is looked up by the path of the manifests, and by the file of the resource.
        let file = &self.set.get(&self.operator_resource()?)?.place.file;
        let timeout = self.config.operator_failover(&[&self.path, file])?;
        Some(u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).into())
    }

    /// Returns the custom resource for which the server's workload was made.
    fn resource_of(&self, server: &Server) -> Option<ObjectKey> {
        self.set.get(&server.id.workload)?.owning_custom_resource()
    }

    /// Returns the servers of the custom resource, and the Sentinels of another resource that names
    /// it, as pairs `(server, is_sentinel)`. Returns `None` if no operator manages the Redis under
    /// test.
    pub(super) fn operated_servers(&self) -> Option<Vec<(&Server, bool)>> {
        let resource = self.operator_resource()?;

        // List all servers, the Redis under test first, and then keep those of the resource.
        let mut servers = vec![(&self.redis.server, false)];
        for redis in &self.roles.redis {
            if redis.server.id != self.redis.server.id {
                servers.push((&redis.server, false));
            }
        }
        servers.extend(self.roles.sentinels.iter().map(|sentinel| (&sentinel.server, true)));

        servers.retain(|&(server, is_sentinel)| self.belongs_to(&resource, server, is_sentinel));
        Some(servers)
    }

    /// Whether the server was made for the resource, or is a Sentinel whose own resource names it.
    fn belongs_to(&self, resource: &ObjectKey, server: &Server, is_sentinel: bool) -> bool {
        let Some(owner) = self.resource_of(server).and_then(|key| self.set.get(&key)) else {
            return false;
        };
        if owner.key() == *resource {
            return true;
        }

        // Sentinels may have a custom resource of their own, whose `spec` names the resource that
        // they monitor. The field differs between operators, so every string in `spec` counts.
        let mut spec_strings = Vec::new();
        json::every_text(&owner.json["spec"], &mut spec_strings);
        is_sentinel
            && owner.namespace() == resource.namespace
            && spec_strings.contains(&resource.name.as_str())
    }
}

/// Sets `is_selected` for each Redis in the view: whether the live Service selects its pod.
pub(super) async fn mark_selected(
    deployment: &LiveDeployment,
    service: &ObjectKey,
    view: &mut HealthView,
) -> Result {
    let live = deployment.target.get(service).await?.unwrap_or_default();
    for member in view.members.iter_mut().filter(|member| !member.is_sentinel) {
        let pod = deployment.pod(member);
        let labels = json::labels(&pod.json);
        member.is_selected = Some(selector::selects(&live["spec"]["selector"], labels));
    }
    Ok(())
}

/// Returns the Service that selects the master alone, or `None` if there is no such Service.
///
/// A Service that selects no pod may be the right one, before the operator has labelled the
/// master. So this waits while there is such a Service. If it still selects no pod at the
/// timeout, it is returned, so that the test's clients fail as real clients would. That
/// excludes a Service whose name says that it is for reading, such as `redis-replicas`.
pub(super) async fn await_master_service(
    run: &SurvivalRun,
    services: Vec<ServicePort>,
) -> Result<Option<ServicePort>> {
    let until_ms = run.deployment.now_ms() + run.timeouts.margin_ms;

    run.watch(async |view| {
        let mut view = view.clone();
        let mut services_without_pods = Vec::new();
        for service in services.iter().filter(|service| !service.headless) {
            mark_selected(&run.deployment, &service.key, &mut view).await?;
            let selects_only_master = view.wrongly_selected_member().is_none();
            if selects_only_master {
                return Ok(Poll::Ready(Some(service.clone())));
            }
            if view.redis().all(|(member, _)| member.is_selected == Some(false)) {
                services_without_pods.push(service);
            }
        }

        if !services_without_pods.is_empty() && view.at_ms < until_ms {
            return Ok(run.keep_waiting("the operator to label the master", until_ms));
        }

        let for_writers =
            services_without_pods.into_iter().find(|service| !is_for_readers(&service.key.name));
        Ok(Poll::Ready(for_writers.cloned()))
    })
    .await
}

/// Returns a problem if the master's Service selects a replica or leaves out the master. The
/// writes alone do not show this, because a client keeps the connection that it has.
pub(super) fn selection_problem(
    observation: &EventObservation,
    view: &HealthView,
) -> Option<HealthProblem> {
    let member = view.wrongly_selected_member()?;
    let route = observation.route.clone();
    let text = format!("{route} {}", member.describe_misselection());
    Some(HealthProblem::new(ProblemKind::ClientsFail, member, text))
}
