//! Separates the workloads that make up a Redis from the other workloads in the same manifests.

use super::roles::clients::may_name_outside_host;
use crate::{
    Container, ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload,
    compose::Restart,
    is_built_in,
    roles::{Redis, Script},
};
use redis_conformance_base::products;
use std::collections::BTreeSet;

/// The `redis-cli` commands that join nodes into a Redis Cluster.
const CLUSTER_JOIN_COMMANDS: [&str; 3] = ["cluster create", "cluster add-node", "cluster meet"];

impl ManifestSet {
    /// Returns the objects that start pods, other than Redis and its Sentinels, proxies and
    /// exporters.
    #[doc(hidden)]
    pub fn non_redis_workloads(&self, roles: &Roles) -> Vec<&Object> {
        let mut redis_workloads: BTreeSet<ObjectKey> =
            roles.servers().map(|server| server.id.workload.clone()).collect();
        for proxy in roles.proxies(&ObjectIndex::new(self)) {
            redis_workloads.insert(proxy.id.workload.clone());
        }
        for workload in self.workloads() {
            if runs_only_exporters(&workload, roles) {
                redis_workloads.insert(workload.object.key());
            }
        }

        self.objects
            .iter()
            .filter(|object| object.starts_pods() && !redis_workloads.contains(&object.key()))
            .collect()
    }

    /// Returns those of [`Self::non_redis_workloads`] that only set Redis up.
    #[doc(hidden)]
    pub fn redis_setup_jobs(&self, roles: &Roles) -> Vec<&Object> {
        let index = ObjectIndex::new(self);
        self.non_redis_workloads(roles)
            .into_iter()
            .filter_map(Workload::of)
            .filter(|workload| is_setup_job(workload, &index, roles))
            .map(|workload| workload.object)
            .collect()
    }
}

/// Whether the workload runs once with the tools of Redis, and either connects to this Redis or may
/// form its Cluster. It must not name a host outside the manifests.
fn is_setup_job(workload: &Workload<'_>, index: &ObjectIndex<'_>, roles: &Roles) -> bool {
    let object = workload.object;
    let runs_once = object.kind() == "Job" || Restart::of(object) != Restart::Always;
    // Only the known images of Redis and its forks have a `family`.
    let has_redis_tools = workload
        .containers()
        .all(|container| container.init || container.image().family().is_some());

    let forms_cluster = roles.redis.iter().any(Redis::is_cluster)
        && workload.containers().any(|container| joins_cluster_nodes(index, &container));
    let is_for_this_redis =
        forms_cluster || roles.clients.iter().any(|client| client.id.workload == object.key());

    let sets_redis_up = runs_once && has_redis_tools && is_for_this_redis;
    sets_redis_up
        && !workload.containers().any(|container| may_name_outside_host(index, &container))
}

fn joins_cluster_nodes(index: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let commands = Script::all_commands(index, container);
    commands
        .iter()
        .any(|command| CLUSTER_JOIN_COMMANDS.iter().any(|join| command.contains_words(join)))
}

/// Whether all containers of the workload, apart from init containers, are exporters.
fn runs_only_exporters(workload: &Workload<'_>, roles: &Roles) -> bool {
    workload.containers().all(|container| container.init || is_exporter(&container, roles))
}

fn is_exporter(container: &Container<'_>, roles: &Roles) -> bool {
    let workload = container.workload.object.key();
    roles.exporters.iter().any(|exporter| {
        exporter.id.workload == workload && exporter.id.pointer == container.pointer
    })
}

impl Object {
    /// Whether the object is a workload, or a custom resource with an image or a chart, from which
    /// a controller may create pods.
    #[doc(hidden)]
    pub fn starts_pods(&self) -> bool {
        if is_built_in(self.api_version()) || products::mentions_any_server(self.kind()) {
            return Workload::of(self).is_some();
        }

        // This finds a key such as `image` or `chartRef` at any depth.
        let spec = self.json["spec"].to_string();
        ["\"image", "\"chart"].iter().any(|key_start| spec.contains(key_start))
    }
}
