//! Reads from the manifests how a Redis Cluster is formed. Rules ask these questions to predict
//! problems without running anything.
//!
//! [`ManifestFacts`] describes the manifests from the view of the Redis under test, which the docs
//! call "this Redis".

use crate::ManifestFacts;
use redis_conformance_manifest::{
    Container,
    roles::{Script, ScriptCommand},
};

/// `redis-cli --cluster create` needs three masters, so a cluster with fewer nodes than this gets
/// no replicas.
const MIN_NODES_FOR_REPLICAS: u64 = 6;

impl<'a> ManifestFacts<'a> {
    /// Returns the containers in the namespace of this Redis that may run `redis-cli --cluster` or
    /// `CLUSTER REPLICATE`. Returns none if this Redis is not a cluster node.
    pub(crate) fn cluster_setup_containers(&self) -> Vec<Container<'a>> {
        if !self.redis.is_cluster() {
            return Vec::new();
        }

        let namespace = &self.redis.server.id.workload.namespace;
        self.objects
            .manifests
            .workloads()
            .filter(|workload| workload.object.namespace() == *namespace)
            .flat_map(|workload| workload.containers())
            .filter(|container| self.has_script_line(container, may_form_cluster))
            .collect()
    }

    /// Whether the command or a mounted file of the container has a line that `is_wanted` accepts.
    pub(crate) fn has_script_line(
        &self,
        container: &Container<'_>,
        is_wanted: impl Fn(&str) -> bool,
    ) -> bool {
        let words = ["command", "args"]
            .into_iter()
            .flat_map(|field| container.items(field))
            .filter_map(|(_, word)| word.as_str());
        let files = self.objects.mounted_files(container);
        words.flat_map(str::lines).any(&is_wanted)
            || files.iter().flat_map(|file| file.content.lines()).any(&is_wanted)
    }

    /// Whether this Redis belongs to a cluster in which every node is a master.
    pub(crate) fn is_cluster_without_replicas(&self) -> bool {
        if !self.redis.is_cluster() {
            return false;
        }

        let commands: Vec<ScriptCommand> = self
            .cluster_setup_containers()
            .iter()
            .flat_map(|setup| Script::all_commands(self.objects, setup))
            .collect();
        if commands.iter().any(ScriptCommand::adds_replicas) {
            return false;
        }

        let namespace = &self.redis.server.id.workload.namespace;
        // The count is `None` if a workload has no fixed number of pods.
        let node_count: Option<u64> = self
            .roles
            .redis
            .iter()
            .filter(|redis| redis.is_cluster() && redis.server.id.workload.namespace == *namespace)
            .map(|redis| redis.server.replicas)
            .sum();
        commands.iter().any(ScriptCommand::creates_only_masters)
            || node_count.is_some_and(|count| count < MIN_NODES_FOR_REPLICAS)
    }
}

fn may_form_cluster(line: &str) -> bool {
    line.split_whitespace()
        .any(|word| word == "--cluster" || word.eq_ignore_ascii_case("replicate"))
}
