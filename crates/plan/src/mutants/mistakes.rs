//! The "general mistakes" that the `mutate` command can make in a user's own manifests, such as
//! turning persistence off.
//!
//! They apply to any manifests, because they find objects by their role and not by name. They name
//! no guarantee and no expected failure, so every guarantee of a system gets the chance to detect
//! them.

use super::{
    Change, Killer, Mutant,
    change::{
        NO_PERSISTENCE, NO_REPLICAS_REQUIRED, RedisSettings, configure, move_data_to_empty_dir,
        set_variable,
    },
    sentinels::raise_quorum,
};
use redis_conformance_base::redact::names::{SecretKind, names_secret_of_kind};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload, compose, json,
    roles::{ContainerId, Password, Redis, Volume},
};
use serde_json::json;

/// The first three nodes of a Redis Cluster are masters.
const CLUSTER_MASTERS: u64 = 3;

/// One mistake that a team can make with any Redis.
pub struct GeneralMistake {
    pub mutant: Mutant,
    /// The explanation for the report if the manifests have nothing that this mistake could change.
    pub not_applicable_reason: &'static str,
    /// Returns the settings that the mistake changes in one Redis of the unchanged manifests. They
    /// are read back from the running Redis, so none may be a secret.
    pub settings: fn(&Roles, &Redis) -> RedisSettings,
    /// Returns why this Redis behaves as before in spite of the change, or `None` if the change
    /// matters.
    pub harmless_reason: fn(&Redis) -> Option<&'static str>,
    /// Whether the mistake lets other workloads or machines reach Redis.
    pub exposes_redis: bool,
    /// Whether the mistake makes Redis come back from a fault without its data.
    pub loses_data: bool,
}

impl GeneralMistake {
    const fn new(
        name: &'static str,
        description: &'static str,
        absent_reason: &'static str,
        change: fn(&mut ManifestSet) -> bool,
    ) -> Self {
        let mutant = Mutant {
            name,
            guarantee: "",
            what: description,
            change: Change::Objects(change),
            // No particular failure is expected.
            killer: Killer { step: "", message: "" },
        };
        Self {
            mutant,
            not_applicable_reason: absent_reason,
            settings: |_, _| &[],
            harmless_reason: |_| None,
            exposes_redis: false,
            loses_data: false,
        }
    }

    /// Returns a copy of the manifests with this mistake, or `None` if it does not apply.
    pub fn applied_to(&self, set: &ManifestSet) -> Option<ManifestSet> {
        let Change::Objects(change) = self.mutant.change else { return None };
        let mut changed = set.clone();
        change(&mut changed).then_some(changed)
    }
}

impl Mutant {
    /// Whether this is a general mistake, which is made in a user's manifests and names no
    /// guarantee.
    pub fn is_general(&self) -> bool {
        self.guarantee.is_empty()
    }
}

/// Every general mistake that `mutate` can make.
pub const MISTAKES: &[GeneralMistake] = &[
    GeneralMistake {
        harmless_reason: |redis| (!may_persist(redis)).then_some("Redis writes no files"),
        loses_data: true,
        ..GeneralMistake::new(
            "claim-gone",
            "the data is on a volume that goes with the pod",
            "no volume keeps the data of Redis",
            remove_claims,
        )
    },
    GeneralMistake {
        settings: without_persistence,
        loses_data: true,
        ..GeneralMistake::new(
            "persistence-off",
            "no snapshots and no append-only file",
            "persistence is off already",
            |set| configure_each(set, without_persistence),
        )
    },
    GeneralMistake {
        settings: other_eviction_policy,
        harmless_reason: |redis| {
            // The outer `None` would mean that the setting is unknown.
            let has_no_maxmemory = redis.maxmemory() == Some(None);
            has_no_maxmemory.then_some("without maxmemory Redis evicts nothing")
        },
        ..GeneralMistake::new(
            "other-eviction-policy",
            "allkeys-lru for noeviction, or noeviction for any other",
            "no container runs Redis",
            |set| configure_each(set, other_eviction_policy),
        )
    },
    GeneralMistake::new(
        "one-replica",
        "only one Redis pod is left",
        "Redis has no further pods to remove",
        keep_one_pod,
    ),
    GeneralMistake::new(
        "wrong-quorum",
        "the quorum is above the number of Sentinels",
        "the manifests show no Sentinel's quorum",
        raise_quorum,
    ),
    GeneralMistake {
        settings: without_failover,
        ..GeneralMistake::new(
            "no-failover",
            "no replica may become master",
            "there is no automatic failover",
            |set| configure_each(set, without_failover),
        )
    },
    GeneralMistake::new(
        "no-disruption-budget",
        "the PodDisruptionBudget is deleted",
        "no PodDisruptionBudget selects Redis",
        |set| delete(set, |redis| &redis.budgets),
    ),
    GeneralMistake {
        exposes_redis: true,
        ..GeneralMistake::new(
            "no-password",
            "Redis asks for no password",
            "Redis has no requirepass that an option can remove",
            remove_passwords,
        )
    },
    GeneralMistake {
        exposes_redis: true,
        ..GeneralMistake::new(
            "no-network-policy",
            "the NetworkPolicy is deleted",
            "no NetworkPolicy selects Redis",
            |set| delete(set, |redis| &redis.policies),
        )
    },
    GeneralMistake {
        exposes_redis: true,
        ..GeneralMistake::new(
            "open-port",
            "the port of Redis is open to other machines",
            "Redis has no closed port to open",
            open_ports,
        )
    },
];

/// Passes each Redis the options that `settings` returns for it. Returns whether anything changed.
fn configure_each(set: &mut ManifestSet, settings: fn(&Roles, &Redis) -> RedisSettings) -> bool {
    let roles = Roles::of(set);
    let mut changed = false;
    for redis in &roles.redis {
        changed |= configure(set, &redis.server.id, settings(&roles, redis));
    }
    changed
}

fn may_persist(redis: &Redis) -> bool {
    let config = &redis.server.config;
    let is_unknown =
        redis.unknown_settings().iter().any(|(name, _)| ["appendonly", "save"].contains(name));
    is_unknown || config.is_on("appendonly", false) || !config.saves().is_empty()
}

fn without_persistence(_: &Roles, redis: &Redis) -> RedisSettings {
    if may_persist(redis) { NO_PERSISTENCE } else { &[] }
}

fn other_eviction_policy(_: &Roles, redis: &Redis) -> RedisSettings {
    let evicts = redis
        .server
        .config
        .value("maxmemory-policy")
        .is_some_and(|policy| !policy.eq_ignore_ascii_case("noeviction"));
    if evicts {
        &[("maxmemory-policy", "noeviction")]
    } else {
        &[("maxmemory-policy", "allkeys-lru")]
    }
}

fn without_failover(roles: &Roles, redis: &Redis) -> RedisSettings {
    let cluster_node_count: u64 = roles
        .redis
        .iter()
        .filter(|node| node.is_cluster())
        .map(|node| node.server.replicas.unwrap_or(1))
        .sum();
    if redis.is_cluster() && cluster_node_count > CLUSTER_MASTERS {
        return &[("cluster-replica-no-failover", "yes")];
    }
    if redis.replicates && !roles.sentinels.is_empty() { &[("replica-priority", "0")] } else { &[] }
}

/// Deletes the objects that `selecting` lists for any Redis, such as its NetworkPolicies. Returns
/// whether there were any.
fn delete(set: &mut ManifestSet, selecting: fn(&Redis) -> &Vec<ObjectKey>) -> bool {
    let roles = Roles::of(set);
    let keys: Vec<&ObjectKey> = roles.redis.iter().flat_map(selecting).collect();
    set.objects.retain(|object| !keys.contains(&&object.key()));
    !keys.is_empty()
}

fn remove_claims(set: &mut ManifestSet) -> bool {
    let mut changed = false;
    for redis in Roles::of(set).redis.iter().filter(|redis| redis.data.volume.outlives_the_pod()) {
        changed |= move_data_to_empty_dir(set, redis);
        if let Volume::Claim { object: Some(claim), .. } = &redis.data.volume
            && !set.workloads().any(|workload| mounts(&workload, claim))
        {
            set.objects.retain(|object| object.key() != *claim);
        }
    }
    changed
}

fn mounts(workload: &Workload<'_>, claim: &ObjectKey) -> bool {
    let volumes = json::list(&workload.object.json, &format!("{}/volumes", workload.pod_spec()));
    workload.object.namespace() == claim.namespace
        && volumes.iter().any(|volume| volume["persistentVolumeClaim"]["claimName"] == *claim.name)
}

/// Scales each Redis to one pod, and deletes the workloads that only hold replicas of another.
fn keep_one_pod(set: &mut ManifestSet) -> bool {
    let roles = Roles::of(set);
    let mut changed = false;
    for server in roles.redis.iter().map(|redis| &redis.server) {
        let mut masters = roles.redis.iter().filter(|other| !other.replicates);
        let has_master_elsewhere = masters.any(|master| {
            master.server.id.workload != server.id.workload
                && server.names_as_master(&master.server)
        });
        if has_master_elsewhere {
            set.objects.retain(|object| object.key() != server.id.workload);
            changed = true;
        } else if server.replicas > Some(1)
            && let Some(replicas) = set.field_mut(&server.id, "/spec/replicas")
        {
            *replicas = json!(1);
            changed = true;
        }
    }

    if !changed {
        return false;
    }

    // A master that waits for replicas would only refuse to start.
    for redis in &roles.redis {
        if redis.server.config.setting("min-replicas-to-write").is_some() {
            configure(set, &redis.server.id, NO_REPLICAS_REQUIRED);
        }
    }
    true
}

fn remove_passwords(set: &mut ManifestSet) -> bool {
    const NO_PASSWORD: RedisSettings =
        &[("requirepass", ""), ("masterauth", ""), ("protected-mode", "no")];

    let roles = Roles::of(set);
    let mut passwords = Vec::new();
    for redis in roles.redis.iter().filter(|redis| !has_acl_for_default_user(redis)) {
        let Some(password) = &redis.password else { continue };
        configure(set, &redis.server.id, NO_PASSWORD);
        passwords.push(password);
    }

    let count_with_password =
        |roles: &Roles| roles.redis.iter().filter(|redis| redis.password.is_some()).count();
    if count_with_password(&Roles::of(set)) == count_with_password(&roles) {
        return false;
    }

    // A Redis without a password refuses clients that send one. That would be a different mistake,
    // so the clients lose their password too.
    let clients = roles.clients.iter().map(|client| &client.id);
    let exporters = roles.exporters.iter().map(|exporter| &exporter.id);
    for id in clients.chain(exporters) {
        for password in &passwords {
            forget_password(set, id, password);
        }
    }
    true
}

/// An ACL for the default user overrides `requirepass`.
fn has_acl_for_default_user(redis: &Redis) -> bool {
    let config = &redis.server.config;
    let has_line = config
        .settings("user")
        .iter()
        .any(|line| line.values.first().is_some_and(|user| user == "default"));
    has_line || config.setting("aclfile").is_some()
}

/// Takes the password out of the variables of a container, also out of URLs.
fn forget_password(set: &mut ManifestSet, id: &ContainerId, password: &Password) {
    let workload = set.get(&id.workload).and_then(Workload::of);
    let container = workload.and_then(|workload| {
        workload.containers().find(|container| container.pointer == id.pointer)
    });
    let variables =
        container.map_or_default(|container| ObjectIndex::new(set).environment(&container));

    let password_in_url = password.value.as_ref().map(|password| format!(":{password}@"));
    for variable in variables {
        let has_same_source = variable.source.is_some() && variable.source == password.source;
        let has_same_value = variable.value.is_some() && variable.value == password.value;
        // A short password may equal a host name.
        let holds_password = has_same_value
            && names_secret_of_kind(&variable.name, &[SecretKind::Password, SecretKind::Auth]);
        if has_same_source || holds_password {
            set_variable(set, id, &variable.name, "");
        } else if let Some(url) = &variable.value
            && let Some(password_in_url) = &password_in_url
            && url.contains(password_in_url)
        {
            set_variable(
                set,
                id,
                &variable.name,
                &url.replace(password_in_url, "@").replace("//@", "//"),
            );
        }
    }
}

fn open_ports(set: &mut ManifestSet) -> bool {
    let mut changed = false;
    for (index, redis) in Roles::of(set).redis.iter().enumerate() {
        let Some(workload) =
            set.objects.iter_mut().find(|object| object.key() == redis.server.id.workload)
        else {
            continue;
        };
        changed |= if !workload.platform().has_services {
            compose::publish_port(workload)
        } else {
            add_node_port(set, redis, index)
        };
    }
    changed
}

/// Makes the Service of a Redis a `NodePort`, or adds one if it has only headless Services. `index`
/// makes the name of a new Service unique.
fn add_node_port(set: &mut ManifestSet, redis: &Redis, index: usize) -> bool {
    let services = &redis.server.services;
    let key = &redis.server.id.workload;

    let is_open = |service: &Object| {
        matches!(service.str_at("/spec/type"), Some("NodePort" | "LoadBalancer"))
    };
    if services.iter().filter_map(|service| set.get(&service.key)).any(is_open) {
        return false;
    }

    let has_cluster_ip = |object: &&mut Object| {
        services.iter().any(|service| !service.headless && service.key == object.key())
    };
    if let Some(service) = set.objects.iter_mut().find(has_cluster_ip) {
        service.json["spec"]["type"] = json!("NodePort");
        return true;
    }

    let labels =
        set.get(key).and_then(Workload::of).map_or_default(|workload| workload.labels().clone());
    if labels.is_empty() {
        return false;
    }
    let name = format!("redis-conformance-open-{index}");
    let (port, _tls) = redis.server.entrance();
    set.add(json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "name": name, "namespace": key.namespace },
        "spec": { "type": "NodePort", "selector": labels, "ports": [{ "port": port }] },
    }));
    true
}
