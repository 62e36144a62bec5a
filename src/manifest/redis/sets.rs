//! Finds the Redis that replicate or shard with each other, and those of them that are configured
//! alike.

use super::roles::{Command, Redis, Script, Server, Volume};
use crate::{
    base::products,
    manifest::{Index, Object, Roles, Workload, pointer},
};
use serde_json::{Value, json};
use std::mem::discriminant;

/// A Cluster needs three masters, so a smaller workload is one part of a Cluster of several
/// workloads.
const SMALLEST_CLUSTER: u64 = 3;
/// Settings that give each server its own address and files.
const OWN_SETTINGS: [&str; 8] = [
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
/// Parts of the variables by which an image gives a server its role.
const ROLE_VARIABLES: [&str; 5] =
    ["_ANNOUNCE_", "_CLUSTER_CREATOR", "_CLUSTER_REPLICAS", "_MASTER_", "_REPLICATION_MODE"];

impl Command {
    pub(crate) fn creates_cluster(&self) -> bool {
        self.is_given("cluster create")
    }

    /// A variable may hold further options.
    pub(crate) fn creates_only_masters(&self) -> bool {
        self.is_given("cluster-replicas 0") || self.creates_cluster() && self.variables.is_empty()
    }

    pub(crate) fn adds_replicas(&self) -> bool {
        let at_creation = self.is_given("cluster-replicas") && !self.is_given("cluster-replicas 0");
        at_creation
            || ["cluster-slave", "cluster-replica", "cluster replicate"]
                .iter()
                .any(|words| self.is_given(words))
    }

    /// The hosts among its words that have the form `HOST:PORT`.
    pub(crate) fn node_hosts(&self) -> Vec<&str> {
        let pairs = self
            .words
            .iter()
            .flat_map(|word| word.split_whitespace())
            .filter_map(|word| word.rsplit_once(':'));
        pairs.filter(|(_, port)| port.parse::<u16>().is_ok()).map(|(host, _)| host).collect()
    }
}

impl Index<'_> {
    /// The commands of all containers of a workload.
    pub(crate) fn commands(&self, workload: &Workload<'_>) -> Vec<Command> {
        workload.containers().flat_map(|container| Script::all_commands(self, &container)).collect()
    }
}

impl Roles {
    /// The indices of the Redis of each set, a master before its replicas. A Redis is alone unless
    /// the manifests show its peers.
    pub(crate) fn sets(&self, index: &Index<'_>) -> Vec<Vec<usize>> {
        let mut creations = Vec::new();
        if self.redis.iter().any(Redis::is_cluster) {
            creations.extend(
                index
                    .all
                    .workloads()
                    .flat_map(|workload| index.commands(&workload))
                    .filter(Command::creates_cluster),
            );
        }

        let mut sets = vec![Vec::new(); self.redis.len()];
        for (own, redis) in self.redis.iter().enumerate() {
            let first = if redis.is_cluster() {
                self.first_node(redis, &creations)
            } else {
                self.top_master(own)
            };
            match first {
                Some(first) if first != own && redis.server.replicas != Some(0) => {
                    sets[first].push(own);
                }
                _ => sets[own].insert(0, own),
            }
        }
        sets.retain(|set| !set.is_empty());
        sets
    }

    /// The Redis that run in the namespace of this one, with their indices.
    fn neighbours<'r>(&'r self, redis: &'r Redis) -> impl Iterator<Item = (usize, &'r Redis)> {
        let running =
            self.redis.iter().enumerate().filter(|(_, other)| other.server.replicas != Some(0));
        running.filter(|(_, other)| {
            other.server.id.workload.namespace == redis.server.id.workload.namespace
        })
    }

    /// The workloads whose fixed `replicaof` names a workload that has one too, each with that
    /// workload.
    pub(crate) fn chained_replicas(&self) -> Vec<(String, String)> {
        let chain = |redis: &Redis| {
            let followed = self.fixed_master(redis)?;
            self.fixed_master(followed)?;
            Some((redis.server.id.workload.to_string(), followed.server.id.workload.to_string()))
        };
        self.redis.iter().filter_map(chain).collect()
    }

    /// The only Redis that its `replicaof` names, if that is of another workload.
    fn fixed_master<'r>(&'r self, redis: &'r Redis) -> Option<&'r Redis> {
        let host = redis.server.config.value("replicaof")?;
        let mut masters = self.neighbours(redis).filter(|(_, other)| other.server.is_behind(host));
        let (_, master) = masters.next()?;
        (masters.next().is_none() && master.server.id.workload != redis.server.id.workload)
            .then_some(master)
    }

    /// The end of the chain of `replicaof`; `None` if a host leads to several Redis, or the chain
    /// is a circle.
    fn top_master(&self, mut own: usize) -> Option<usize> {
        for _ in 0..self.redis.len() {
            let redis = &self.redis[own];
            let mut masters = self
                .neighbours(redis)
                .filter(|(_, other)| redis.server.names_as_master(&other.server));
            match (masters.next(), masters.next()) {
                (_, Some(_)) => return None,
                (Some((master, _)), None) if master != own => own = master,
                _ => return Some(own),
            }
        }
        None
    }

    /// The first node of the same Cluster.
    fn first_node(&self, redis: &Redis, creations: &[Command]) -> Option<usize> {
        let nodes: Vec<(usize, &Redis)> =
            self.neighbours(redis).filter(|(_, other)| other.is_cluster()).collect();
        let first_in = |command: &Command| {
            nodes
                .iter()
                .find(|(_, node)| names_node(command, &node.server))
                .map(|(index, _)| *index)
        };
        if creations.len() > 1 || creations.iter().any(|command| first_in(command).is_some()) {
            return first_in(creations.iter().find(|command| names_node(command, &redis.server))?);
        }

        let is_part =
            |node: &Redis| node.server.replicas.is_some_and(|pods| pods < SMALLEST_CLUSTER);
        if !is_part(redis) {
            return None;
        }
        nodes.iter().find(|(_, node)| is_part(node)).map(|(index, _)| *index)
    }
}

fn names_node(command: &Command, node: &Server) -> bool {
    command.node_hosts().into_iter().any(|host| node.is_behind(host))
}

impl Redis {
    /// Whether it differs from another Redis of its set only in its name, its address and its role.
    pub(crate) fn is_configured_like(&self, other: &Self, index: &Index<'_>) -> bool {
        let (Some(own), Some(theirs)) = (self.configuration(index), other.configuration(index))
        else {
            return false;
        };
        let names: Vec<String> = [self, other]
            .iter()
            .flat_map(|redis| {
                [redis.server.id.workload.name.clone(), redis.server.port.to_string()]
            })
            .collect();

        let has_like_volume = match &self.data.volume {
            Volume::Claim { .. } | Volume::HostPath { .. } => {
                discriminant(&self.data.volume) == discriminant(&other.data.volume)
            }
            volume => *volume == other.data.volume,
        };
        has_like_volume && words_without(&own, &names) == words_without(&theirs, &names)
    }

    /// All that decides what it keeps, and whether it starts again.
    fn configuration(&self, index: &Index<'_>) -> Option<String> {
        let id = &self.server.id;
        let object = index.get(&id.workload)?;
        let container =
            Workload::of(object)?.containers().find(|container| container.pointer == id.pointer)?;

        let scripts = Script::up_to(index, &container);
        let parent = scripts.last().and_then(Script::parent_of_redis);
        let commands = scripts.iter().flat_map(Script::at_start);
        let commands = commands.filter(|command| {
            !command.is_followed && !products::is_redis_with(command.program(), "-server")
        });
        let commands: Vec<&[String]> = commands.map(|command| command.words.as_slice()).collect();

        // Otherwise the settings show all that the variables do.
        let mut variables = if self.unknown_settings().is_empty() {
            Vec::new()
        } else {
            index.environment(&container)
        };
        variables
            .retain(|variable| !ROLE_VARIABLES.iter().any(|part| variable.name.contains(part)));
        let variables: Vec<_> =
            variables.iter().map(|variable| (&variable.name, &variable.value)).collect();

        let claim = match &self.data.volume {
            Volume::Claim { object: Some(key), .. } => {
                index.get(key).and_then(|claim| claim.at("/spec"))
            }
            _ => None,
        };
        let is_read_only =
            object.at(&self.data.mount).is_some_and(|mount| mount["readOnly"] == true);
        let restart = (object.restart(), object.has_data_in_container());
        let mut all = json!([
            object.kind(),
            self.common_spec(object),
            self.common_settings(),
            commands,
            variables,
            claim,
            is_read_only,
            restart
        ]);
        all.sort_all_objects();
        Some(format!("{all} {parent:?}"))
    }

    fn common_settings(&self) -> Vec<(&str, &[String])> {
        let config = &self.server.config;
        let mut settings = Vec::new();
        for name in config.names() {
            let is_own = OWN_SETTINGS.contains(&name) || name.contains("-announce-");
            let is_of_role = REPLICA_SETTINGS.contains(&name) && !self.is_cluster();
            // A file without a folder is in the data directory.
            let is_file_name = name == "cluster-config-file"
                && config.value(name).is_some_and(|file| !file.contains('/'));
            if !is_own && !is_of_role && !is_file_name {
                settings.extend(
                    config.settings(name).iter().map(|setting| (name, setting.values.as_slice())),
                );
            }
        }
        settings
    }

    /// The `spec` of its workload without names, and without the fields that the settings and the
    /// volume stand for.
    fn common_spec(&self, object: &Object) -> Value {
        let mut json = object.json.clone();
        for field in ["args", "command", "env", "envFrom", "name", "ports", "volumeMounts"] {
            pointer::remove(&mut json, &format!("{}/{field}", self.server.id.pointer));
        }
        // Docker leads clients to a container whatever its health.
        if object.is_of_compose() {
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

fn words_without<'t>(text: &'t str, names: &[String]) -> Vec<&'t str> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
    words.filter(|word| !names.iter().any(|name| name == word)).collect()
}

#[cfg(test)]
mod tests {
    use crate::manifest::{Index, ManifestSet, Roles};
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
        assert_eq!(format!("{:?}", Roles::of(&set).sets(&Index::of(&set))), expected);
    }

    #[rstest]
    #[case::its_role("exec redis-server --port 7000 --replicaof r0 6379 --masterauth a", true)]
    #[case::persistence("exec redis-server --appendonly yes", false)]
    #[case::a_command("rm -f dump.rdb; exec redis-server", false)]
    #[case::a_shell_in_front("redis-server; echo ended", false)]
    fn only_name_address_and_role_may_differ(#[case] script: &str, #[case] is_alike: bool) {
        let set = pods(&["exec redis-server", script]);
        let roles = Roles::of(&set);
        assert_eq!(roles.redis[1].is_configured_like(&roles.redis[0], &Index::of(&set)), is_alike);
    }

    proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn each_redis_is_in_one_set(masters in prop::collection::vec(0..7usize, 1..6)) {
            let scripts: Vec<String> = masters.iter().map(|master| format!("redis-server --replicaof r{master} 6379")).collect();
            let set = pods(&scripts);
            let mut members = Roles::of(&set).sets(&Index::of(&set)).concat();
            members.sort_unstable();
            prop_assert_eq!(members, Vec::from_iter(0..masters.len()));
        }
    }
}
