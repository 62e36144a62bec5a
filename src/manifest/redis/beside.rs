//! Tells the workloads that make up a Redis from those that run beside it.

use super::roles::clients::may_name_outside_host;
use crate::{
    base::products,
    manifest::{
        Container, Index, ManifestSet, Object, Roles, Workload,
        compose::Restart,
        is_built_in,
        roles::{Redis, Script},
    },
};
use std::collections::BTreeSet;

impl ManifestSet {
    /// The objects that start pods, other than Redis, its Sentinels, its proxies and its exporters.
    pub(crate) fn beside_redis(&self, roles: &Roles) -> Vec<&Object> {
        let proxies = roles.proxies(&Index::of(self));
        let parts =
            roles.servers().map(|server| &server.id).chain(proxies.iter().map(|proxy| &proxy.id));
        let mut parts: BTreeSet<_> = parts.map(|id| id.workload.clone()).collect();
        for workload in self.workloads() {
            if workload
                .containers()
                .all(|container| container.init || is_exporter(&container, roles))
            {
                parts.insert(workload.object.key());
            }
        }
        self.objects
            .iter()
            .filter(|object| object.starts_pods() && !parts.contains(&object.key()))
            .collect()
    }

    /// Those of them that run once with the tools of Redis, and name this Redis or may form its
    /// Cluster. They name no outside host.
    pub(crate) fn setting_redis_up(&self, roles: &Roles) -> Vec<&Object> {
        let is_cluster = roles.redis.iter().any(Redis::is_cluster);
        let index = Index::of(self);
        let mut jobs = Vec::new();
        for workload in self.beside_redis(roles).into_iter().filter_map(Workload::of) {
            let object = workload.object;
            let runs_once = object.kind() == "Job" || object.restart() != Restart::Always;
            let has_tools = workload
                .containers()
                .all(|container| container.init || container.image().family().is_some());
            let forms_cluster = is_cluster
                && workload.containers().any(|container| joins_nodes(&index, &container));
            let is_for_it = forms_cluster
                || roles.clients.iter().any(|client| client.id.workload == object.key());
            let sets_it_up = runs_once && has_tools && is_for_it;
            if sets_it_up
                && !workload.containers().any(|container| may_name_outside_host(&index, &container))
            {
                jobs.push(object);
            }
        }
        jobs
    }
}

fn joins_nodes(set: &Index<'_>, container: &Container<'_>) -> bool {
    let phrases = ["cluster create", "cluster add-node", "cluster meet"];
    Script::all_commands(set, container)
        .iter()
        .any(|command| phrases.iter().any(|phrase| command.is_given(phrase)))
}

fn is_exporter(container: &Container<'_>, roles: &Roles) -> bool {
    let workload = container.workload.object.key();
    roles.exporters.iter().any(|exporter| {
        exporter.id.workload == workload && exporter.id.pointer == container.pointer
    })
}

impl Object {
    /// Whether it is a workload, or a custom resource with an image or a chart, of which a
    /// controller may make pods.
    pub(crate) fn starts_pods(&self) -> bool {
        if is_built_in(self.api_version()) || products::mentions_any_server(self.kind()) {
            return Workload::of(self).is_some();
        }
        let spec = self.json["spec"].to_string();
        ["\"image", "\"chart"].iter().any(|field| spec.contains(field))
    }
}
