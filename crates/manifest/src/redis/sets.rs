//! Groups Redis containers into replication sets, whose members replicate or shard with each other,
//! and finds the members of such a set that are configured alike.
//!
//! A [`ScriptCommand`] is one command that a container runs, as read from its `command`, `args` and
//! mounted scripts.

use super::roles::{Redis, Script, ScriptCommand, Server, Variable, Volume, possible_hosts};
use crate::{Container, Object, ObjectIndex, Roles, Workload, compose, pointer};
use redis_conformance_base::products;
use serde_json::{Value, json};
use std::mem::discriminant;

/// A Cluster needs three masters, so a smaller workload is one part of a Cluster of several
/// workloads.
const SMALLEST_CLUSTER: u64 = 3;

/// Settings that give each server its own address and files.
const PER_SERVER_SETTINGS: [&str; 8] = [
    "appendfilename",
    "cluster-port",
    "dbfilename",
    "dir",
    "logfile",
    "pidfile",
    "port",
    "tls-port",
];

/// Settings that a replica has and its master may lack.
const REPLICA_SETTINGS: [&str; 5] =
    ["masterauth", "masteruser", "replica-priority", "replica-read-only", "replicaof"];

/// Parts of the names of the variables by which an image gives a server its role.
const ROLE_VARIABLES: [&str; 5] =
    ["_ANNOUNCE_", "_CLUSTER_CREATOR", "_CLUSTER_REPLICAS", "_MASTER_", "_REPLICATION_MODE"];

impl ScriptCommand {
    pub fn creates_cluster(&self) -> bool {
        self.contains_words("cluster create")
    }

    /// Whether the command certainly creates a Cluster without replicas, provided that
    /// [`Self::adds_replicas`] is false. A written `--cluster-replicas 1` is not looked for here.
    pub fn creates_only_masters(&self) -> bool {
        if self.contains_words("cluster-replicas 0") {
            return true;
        }

        // In `--cluster create $NODES`, the variable may hold `--cluster-replicas 1` too.
        self.creates_cluster() && self.variables.is_empty()
    }

    /// Whether the command gives a Cluster replicas, at its creation or later.
    pub fn adds_replicas(&self) -> bool {
        let at_creation =
            self.contains_words("cluster-replicas") && !self.contains_words("cluster-replicas 0");
        at_creation
            || ["cluster-slave", "cluster-replica", "cluster replicate"]
                .iter()
                .any(|words| self.contains_words(words))
    }

    /// Returns the host of each word that has the form `HOST:PORT`.
    pub fn node_hosts(&self) -> Vec<&str> {
        let mut hosts = Vec::new();
        for word in self.words.iter().flat_map(|word| word.split_whitespace()) {
            if let Some((host, port)) = word.rsplit_once(':')
                && port.parse::<u16>().is_ok()
            {
                hosts.push(host);
            }
        }
        hosts
    }
}

impl ObjectIndex<'_> {
    /// Returns the commands of all containers of a workload.
    pub fn commands(&self, workload: &Workload<'_>) -> Vec<ScriptCommand> {
        workload.containers().flat_map(|container| Script::all_commands(self, &container)).collect()
    }
}

impl Roles {
    /// Returns each set as a list of positions in `self.redis`, with a master before its replicas.
    /// A Redis is a set of its own unless the manifests show its peers.
    pub fn replication_sets(&self, index: &ObjectIndex<'_>) -> Vec<Vec<usize>> {
        let mut create_commands = Vec::new();
        if self.redis.iter().any(Redis::is_cluster) {
            for workload in index.manifests.workloads() {
                let commands = index.commands(&workload);
                create_commands.extend(commands.into_iter().filter(ScriptCommand::creates_cluster));
            }
        }

        // `sets[n]` is the set led by the Redis at position `n`: its top master, or its first
        // Cluster node.
        let mut sets = vec![Vec::new(); self.redis.len()];
        for (position, redis) in self.redis.iter().enumerate() {
            let leader = if redis.is_cluster() {
                self.first_cluster_node(redis, &create_commands)
            } else {
                self.top_master(position)
            };
            match leader {
                Some(leader) if leader != position && has_pods(redis) => {
                    sets[leader].push(position);
                }
                // This Redis leads a set, and goes before the members that were added earlier. One
                // without pods or without known peers stays alone in it.
                _ => sets[position].insert(0, position),
            }
        }

        sets.retain(|set| !set.is_empty());
        sets
    }

    /// Returns every Redis that has pods in the namespace of `redis`, with its position.
    fn redis_in_same_namespace<'r>(
        &'r self,
        redis: &'r Redis,
    ) -> impl Iterator<Item = (usize, &'r Redis)> {
        let namespace = &redis.server.id.workload.namespace;
        self.redis.iter().enumerate().filter(move |(_, other)| {
            has_pods(other) && other.server.id.workload.namespace == *namespace
        })
    }

    /// Finds the replicas whose fixed `replicaof` names a workload that has a fixed `replicaof`
    /// too. Returns the workload of each such replica, and the workload that it follows.
    pub fn chained_replicas(&self) -> Vec<(String, String)> {
        let mut chains = Vec::new();
        for replica in &self.redis {
            if let Some(followed) = self.fixed_master(replica)
                && self.fixed_master(followed).is_some()
            {
                chains.push((
                    replica.server.id.workload.to_string(),
                    followed.server.id.workload.to_string(),
                ));
            }
        }
        chains
    }

    /// Returns the Redis that the `replicaof` of `redis` names. `None` unless there is exactly one,
    /// and it is in another workload.
    fn fixed_master<'r>(&'r self, redis: &'r Redis) -> Option<&'r Redis> {
        let host = redis.server.config.value("replicaof")?;
        let mut masters = self
            .redis_in_same_namespace(redis)
            .filter(|(_, other)| other.server.is_reached_by(host));
        let (_, master) = masters.next()?;

        let is_ambiguous = masters.next().is_some();
        if is_ambiguous || master.server.id.workload == redis.server.id.workload {
            return None;
        }
        Some(master)
    }

    /// Follows the chain of `replicaof` from the Redis at `position`, and returns the position of
    /// its end. `None` if a host leads to several Redis, or if the chain is a cycle.
    fn top_master(&self, mut position: usize) -> Option<usize> {
        for _ in 0..self.redis.len() {
            let redis = &self.redis[position];
            let mut masters = self
                .redis_in_same_namespace(redis)
                .filter(|(_, other)| redis.server.names_as_master(&other.server));

            let Some((master, _)) = masters.next() else { return Some(position) };
            if masters.next().is_some() {
                return None;
            }
            // A StatefulSet whose pods follow its own `redis-0` names itself as master.
            if master == position {
                return Some(position);
            }
            position = master;
        }
        None
    }

    /// Returns the position of the first node of the Cluster that `redis` belongs to. `None` if the
    /// manifests show no peers.
    fn first_cluster_node(
        &self,
        redis: &Redis,
        create_commands: &[ScriptCommand],
    ) -> Option<usize> {
        let nodes: Vec<(usize, &Redis)> =
            self.redis_in_same_namespace(redis).filter(|(_, other)| other.is_cluster()).collect();

        // Nodes that one `--cluster create` command names belong together. If there are several
        // such commands, there may be several Clusters, so nothing is guessed.
        let commands_show_membership = create_commands.len() > 1
            || create_commands.iter().any(|command| first_named_node(command, &nodes).is_some());
        if commands_show_membership {
            let command =
                create_commands.iter().find(|command| command.names_node(&redis.server))?;
            return first_named_node(command, &nodes);
        }

        // Otherwise guess: a workload with three pods is a Cluster of its own, and all smaller ones
        // in the namespace form one Cluster together.
        if !is_too_small_for_cluster(redis) {
            return None;
        }
        nodes.iter().find(|(_, node)| is_too_small_for_cluster(node)).map(|(position, _)| *position)
    }
}

fn has_pods(redis: &Redis) -> bool {
    redis.server.replicas != Some(0)
}

fn is_too_small_for_cluster(node: &Redis) -> bool {
    node.server.replicas.is_some_and(|pods| pods < SMALLEST_CLUSTER)
}

impl ScriptCommand {
    /// Whether the command gives the node as `HOST:PORT`, or looks its address up, as in
    /// `$(dig +short HOST):PORT`.
    pub fn names_node(&self, node: &Server) -> bool {
        let lookups = self.words.iter().filter_map(|word| word.rsplit_once("):"));
        let looked_up_hosts = lookups.flat_map(|(lookup, _port)| possible_hosts(lookup));
        self.node_hosts().into_iter().chain(looked_up_hosts).any(|host| node.is_reached_by(host))
    }
}

/// Returns the position of the first of `nodes` that the command names.
fn first_named_node(command: &ScriptCommand, nodes: &[(usize, &Redis)]) -> Option<usize> {
    let (position, _) = nodes.iter().find(|(_, node)| command.names_node(&node.server))?;
    Some(*position)
}

impl Redis {
    /// Whether this Redis differs from another one of its set only in its name, address and role.
    pub fn is_configured_like(&self, other: &Self, index: &ObjectIndex<'_>) -> bool {
        let Some(own_summary) = self.configuration_summary(index) else { return false };
        let Some(other_summary) = other.configuration_summary(index) else { return false };

        let ignored_words = [
            self.server.id.workload.name.clone(),
            self.server.port.to_string(),
            other.server.id.workload.name.clone(),
            other.server.port.to_string(),
        ];
        // Each server has a claim or a host path of its own, so for these only the kind must be
        // equal.
        let has_similar_volume = match &self.data.volume {
            Volume::Claim { .. } | Volume::HostPath { .. } => {
                discriminant(&self.data.volume) == discriminant(&other.data.volume)
            }
            volume => *volume == other.data.volume,
        };

        has_similar_volume
            && words_without(&own_summary, &ignored_words)
                == words_without(&other_summary, &ignored_words)
    }

    /// Returns a text to compare, with everything that decides which data this Redis keeps and
    /// whether it restarts. `None` if the index does not have its container.
    fn configuration_summary(&self, index: &ObjectIndex<'_>) -> Option<String> {
        let id = &self.server.id;
        let object = index.get(&id.workload)?;
        let container =
            Workload::of(object)?.containers().find(|container| container.pointer == id.pointer)?;

        // The scripts of the init containers come first, and that of the Redis container last.
        let scripts = Script::read_up_to(index, &container);
        let parent_process = scripts.last().and_then(Script::parent_of_redis);
        let commands = commands_besides_server(&scripts);

        let variables = self.common_variables(index, &container);
        let variables: Vec<_> =
            variables.iter().map(|variable| (&variable.name, &variable.value)).collect();

        let claim_spec = match &self.data.volume {
            Volume::Claim { object: Some(key), .. } => {
                index.get(key).and_then(|claim| claim.at("/spec"))
            }
            _ => None,
        };
        let is_read_only =
            object.at(&self.data.mount).is_some_and(|mount| mount["readOnly"] == true);
        let restart = (compose::Restart::of(object), compose::has_data_in_container(object));

        let mut summary = json!([
            object.kind(),
            self.common_spec(object),
            self.common_settings(),
            commands,
            variables,
            claim_spec,
            is_read_only,
            restart
        ]);
        summary.sort_all_objects();
        Some(format!("{summary} {parent_process:?}"))
    }

    /// Returns the variables to compare, without those that give the server its role.
    fn common_variables(
        &self,
        index: &ObjectIndex<'_>,
        container: &Container<'_>,
    ) -> Vec<Variable> {
        // Variables matter only through the settings that they produce. If all settings are known,
        // comparing those is enough.
        if self.unknown_settings().is_empty() {
            return Vec::new();
        }

        let mut variables = index.environment(container);
        variables
            .retain(|variable| !ROLE_VARIABLES.iter().any(|part| variable.name.contains(part)));
        variables
    }

    /// Returns the name and values of each setting that the members of a set can have in common.
    fn common_settings(&self) -> Vec<(&str, &[String])> {
        let config = &self.server.config;
        let mut settings = Vec::new();
        for name in config.names() {
            let is_per_server = PER_SERVER_SETTINGS.contains(&name) || name.contains("-announce-");
            let depends_on_role = REPLICA_SETTINGS.contains(&name) && !self.is_cluster();
            // A plain name such as `nodes-1.conf` may differ, because the file is in the data
            // directory in any case.
            let is_file_name = name == "cluster-config-file"
                && config.value(name).is_some_and(|file| !file.contains('/'));
            if is_per_server || depends_on_role || is_file_name {
                continue;
            }

            for setting in config.settings(name) {
                settings.push((name, setting.values.as_slice()));
            }
        }
        settings
    }

    /// Returns the `spec` of the workload without names, and without the fields that are already
    /// compared through the settings and the volume.
    fn common_spec(&self, object: &Object) -> Value {
        let mut json = object.json.clone();
        for field in ["args", "command", "env", "envFrom", "name", "ports", "volumeMounts"] {
            pointer::remove(&mut json, &format!("{}/{field}", self.server.id.pointer));
        }

        // The healthcheck of a Compose service may differ, because Docker sends clients to a
        // container whatever its health.
        if !object.platform().awaits_readiness {
            pointer::remove(&mut json, &format!("{}/readinessProbe", self.server.id.pointer));
        }

        for field in [
            "replicas",
            "selector",
            "serviceName",
            "template/metadata",
            "template/spec/hostname",
            "template/spec/volumes",
        ] {
            pointer::remove(&mut json, &format!("/spec/{field}"));
        }
        json["spec"].take()
    }
}

/// Returns the words of each command that the scripts run at the start. Leaves out the server
/// itself, and calls of scripts whose own commands are listed.
fn commands_besides_server(scripts: &[Script]) -> Vec<&[String]> {
    scripts
        .iter()
        .flat_map(Script::at_start)
        .filter(|command| !command.calls_recorded_script)
        .filter(|command| !products::is_redis_with_suffix(command.program(), "-server"))
        .map(|command| command.words.as_slice())
        .collect()
}

fn words_without<'t>(text: &'t str, ignored_words: &[String]) -> Vec<&'t str> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
    words.filter(|word| !ignored_words.iter().any(|ignored| ignored == word)).collect()
}

#[cfg(test)]
mod tests {
    use crate::{ManifestSet, ObjectIndex, Roles};
    use proptest::prelude::*;
    use rstest::rstest;

    const NODE: &str = "exec redis-server --cluster-enabled yes";

    /// For each script a pod and a Service, called `r0`, `r1` and so on.
    fn pods(scripts: &[impl AsRef<str>]) -> ManifestSet {
        let mut text = String::new();
        for (number, script) in scripts.iter().map(AsRef::as_ref).enumerate() {
            let head = format!(
                "---\napiVersion: v1\nmetadata: {{name: r{number}, labels: {{app: r{number}}}}}\n"
            );
            text += &format!(
                "{head}kind: Pod\nspec: {{containers: [{{name: a, image: 'redis:7', command: [sh, \
                 -c, '{script}']}}]}}\n"
            );
            text += &format!(
                "{head}kind: Service\nspec: {{selector: {{app: r{number}}}, ports: [{{port: \
                 6379}}]}}\n"
            );
        }
        ManifestSet::parse(&text, "a.yaml").expect("manifests")
    }

    #[rstest]
    #[case::of_a_replica("redis-server --slaveof r0 6379", true)]
    #[case::of_the_first_master("redis-server", false)]
    #[case::of_one_that_names_itself("redis-server --replicaof r1 6379", false)]
    #[case::of_one_that_follows_no_one("redis-server --replicaof no one", false)]
    fn a_replica_is_chained_only_behind_a_fixed_replica(
        #[case] followed: &str,
        #[case] is_chained: bool,
    ) {
        let roles =
            Roles::of(&pods(&["redis-server", followed, "redis-server --replicaof r1 6379"]));
        let expected =
            is_chained.then(|| ("Pod default/r2".to_owned(), "Pod default/r1".to_owned()));
        assert_eq!(roles.chained_replicas(), Vec::from_iter(expected));
    }

    #[rstest]
    #[case::unrelated(&["redis-server", "redis-server"], "[[0], [1]]")]
    #[case::a_chain(&["redis-server --replicaof r2 6379", "redis-server", "redis-server --replicaof r1 6379"], "[[1, 0, 2]]")]
    #[case::a_master_in_no_file(&["redis-server", "redis-server --replicaof other 6379"], "[[0], [1]]")]
    #[case::formed_by_hand(&[NODE, "redis-server", NODE, NODE], "[[0, 2, 3], [1]]")]
    #[case::a_spare_node(&[NODE, NODE, NODE, NODE, "redis-cli --cluster create r1:6379 r2:6379 r3:6379"], "[[0], [1, 2, 3]]")]
    #[case::two_unknown_clusters(&[NODE, NODE, "redis-cli --cluster create $(a); redis-cli --cluster create $(b)"], "[[0], [1]]")]
    fn a_set_is_what_the_manifests_link(#[case] scripts: &[&str], #[case] expected: &str) {
        let set = pods(scripts);
        assert_eq!(
            format!("{:?}", Roles::of(&set).replication_sets(&ObjectIndex::new(&set))),
            expected
        );
    }

    #[rstest]
    #[case::its_role("exec redis-server --port 7000 --replicaof r0 6379 --masterauth a", true)]
    #[case::its_role_in_valkey(
        "exec redis-server --replicaof r0 6379 --primaryauth a --primaryuser b",
        true
    )]
    #[case::persistence("exec redis-server --appendonly yes", false)]
    #[case::a_command("rm -f dump.rdb; exec redis-server", false)]
    #[case::a_shell_in_front("redis-server; echo ended", false)]
    fn only_name_address_and_role_may_differ(#[case] script: &str, #[case] is_alike: bool) {
        let set = pods(&["exec redis-server", script]);
        let roles = Roles::of(&set);
        assert_eq!(
            roles.redis[1].is_configured_like(&roles.redis[0], &ObjectIndex::new(&set)),
            is_alike
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn each_redis_is_in_one_set(masters in prop::collection::vec(0..7usize, 1..6)) {
            let scripts: Vec<String> = masters.iter().map(|master| format!("redis-server --replicaof r{master} 6379")).collect();
            let set = pods(&scripts);
            let mut members = Roles::of(&set).replication_sets(&ObjectIndex::new(&set)).concat();
            members.sort_unstable();
            prop_assert_eq!(members, Vec::from_iter(0..masters.len()));
        }
    }
}
