//! The static description of each event: its names, its help text, which deployments it applies to
//! and what it destroys.
//!
//! [`EventSpec`] and [`EventTraits`] document all fields. These are the less obvious ones:
//!
//! - `compose_name` is the name that users of Docker Compose see. Without one, the event does not
//!   run by default for a Compose file.
//! - `needs` is what the event requires. `Request` means that it runs only on request.
//! - `destroys` is the most that is lost. From least to most: `Nothing`, the `Container` with its
//!   own files, also the volumes in the node's `Memory`, or the whole `Pod` with its `emptyDir`
//!   volumes.
//! - `disrupts_nodes` gives the event exclusive use of the cluster, because it stops or cordons
//!   nodes. `hits_node` makes the cluster keep its spare nodes.
//! - `hits_one_service` means that the event affects only one service of a Compose file.
//! - `deciding_settings` returns the settings on which the event's result depends. The command
//!   `gate` compares them before and after a change of the manifests. If they differ, it runs the
//!   event even without a request.

use super::{
    Destroys, EventNeeds, EventSpec, EventTraits, FilledResource, MasterFault, PodReplacement,
};
use redis_conformance_manifest::{ManifestSet, ObjectIndex, Workload, roles::Redis};
use serde_json::{Value, json};

pub(super) const CONTAINER_KILLED: EventSpec = EventSpec {
    name: "container-killed",
    help: "The container gets SIGKILL and restarts in its pod.",
    compose_name: Some("kill, up"),
    traits: EventTraits { kills_or_freezes: true, hits_one_service: true, ..EventTraits::NONE },
    needs: EventNeeds::Any,
    destroys: Destroys::Container,
    graceful: false,
    disrupts_nodes: false,
};

pub(super) const CONTAINER_TERMINATED: EventSpec = EventSpec {
    name: "container-terminated",
    help: "The container gets SIGTERM and restarts in its pod.",
    compose_name: Some("restart, up --force-recreate"),
    traits: EventTraits {
        compose_name_without_volume: Some("up --force-recreate"),
        hits_one_service: true,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Any,
    destroys: Destroys::Container,
    graceful: true,
    disrupts_nodes: false,
};

pub(super) const POD_DELETED: EventSpec = EventSpec {
    name: "pod-deleted",
    help: "The pod is deleted, as by `kubectl delete pod`.",
    compose_name: Some("down, up"),
    traits: EventTraits {
        alias: Some("container-removed"),
        hits_one_service: true,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disrupts_nodes: false,
};

pub(super) const POD_FORCE_DELETED: EventSpec = EventSpec {
    name: "pod-force-deleted",
    help: "The pod is deleted by `--grace-period=0 --force`.",
    compose_name: None,
    traits: EventTraits { replacement: Some(PodReplacement::Forced), ..EventTraits::NONE },
    needs: EventNeeds::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disrupts_nodes: false,
};

pub(super) const ROLLOUT: EventSpec = EventSpec {
    name: "rollout",
    help: "The workload is restarted, as by `kubectl rollout restart`.",
    compose_name: None,
    traits: EventTraits { replacement: Some(PodReplacement::ByStrategy), ..EventTraits::NONE },
    needs: EventNeeds::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disrupts_nodes: false,
};

pub(super) const NODE_DRAINED: EventSpec = EventSpec {
    name: "node-drained",
    help: "The node is cordoned and its pods are evicted, as for an upgrade.",
    compose_name: None,
    traits: EventTraits { needs_spare_nodes: true, ..EventTraits::NONE },
    needs: EventNeeds::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disrupts_nodes: true,
};

pub(super) const NODE_REBOOTED: EventSpec = EventSpec {
    name: "node-rebooted",
    help: "The node stops without warning and is back before its pods are evicted.",
    compose_name: Some("host reboot"),
    traits: EventTraits {
        alias: Some("host-rebooted"),
        needs_spare_nodes: true,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Any,
    destroys: Destroys::Memory,
    graceful: false,
    disrupts_nodes: true,
};

pub(super) const NODE_LOST: EventSpec = EventSpec {
    name: "node-lost",
    help: "The node stops and does not return; its pods are moved as soon as they no longer \
           tolerate that.",
    compose_name: None,
    traits: EventTraits { needs_spare_nodes: true, ..EventTraits::NONE },
    needs: EventNeeds::Any,
    destroys: Destroys::Pod,
    graceful: false,
    disrupts_nodes: true,
};

pub(super) const FAILOVER: EventSpec = EventSpec {
    name: "failover",
    help: "The master crashes and stays away until a replica takes over, twice; then a master \
           freezes and resumes. A replica may be deleted between the crashes.",
    compose_name: Some("failover"),
    traits: EventTraits {
        master_fault: Some(MasterFault::Down),
        kills_or_freezes: true,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Replicas,
    destroys: Destroys::Pod,
    graceful: false,
    disrupts_nodes: true,
};

pub(super) const MASTER_ISOLATED: EventSpec = EventSpec {
    name: "master-isolated",
    help: "The master is cut off from its replicas and Sentinels while clients still reach it.",
    compose_name: None,
    traits: EventTraits { master_fault: Some(MasterFault::Isolated), ..EventTraits::NONE },
    needs: EventNeeds::Replicas,
    destroys: Destroys::Nothing,
    graceful: false,
    disrupts_nodes: false,
};

pub(super) const ALL_PODS_DELETED: EventSpec = EventSpec {
    name: "all-pods-deleted",
    help: "All Redis and Sentinel pods are deleted at once and get new addresses.",
    compose_name: Some("down, up"),
    traits: EventTraits::NONE,
    needs: EventNeeds::SeveralPods,
    destroys: Destroys::Pod,
    graceful: true,
    disrupts_nodes: false,
};

pub(super) const UPGRADE: EventSpec = EventSpec {
    name: "upgrade",
    help: "The old manifests (`--from`) run and get data. The new ones are applied over them, \
           then rolled back.",
    compose_name: Some("up with the change"),
    traits: EventTraits::NONE,
    needs: EventNeeds::OldManifests,
    destroys: Destroys::Pod,
    graceful: true,
    disrupts_nodes: false,
};

pub(super) const POWER_CUT: EventSpec = EventSpec {
    name: "power-cut",
    help: "All nodes of Redis lose their power while clients write, and what was not synced is \
           dropped. Runs only when named.",
    compose_name: Some("power cut"),
    traits: EventTraits { deciding_settings: power_cut_settings, ..EventTraits::NONE },
    needs: EventNeeds::Request,
    destroys: Destroys::Memory,
    graceful: false,
    disrupts_nodes: true,
};

fn power_cut_settings(_manifests: &ManifestSet, redis: &Redis) -> Value {
    setting_values(redis, &["appendfsync", "no-appendfsync-on-rewrite", "aof-load-truncated"])
}

pub(super) const MEMORY_FULL: EventSpec = EventSpec {
    name: "memory-full",
    help: "Redis is filled to `maxmemory` or its memory limit, then saves at up to 1,000 writes \
           per second. Runs only when named.",
    compose_name: Some("memory full"),
    traits: EventTraits {
        fills: Some(FilledResource::Memory),
        deciding_settings: memory_full_settings,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Request,
    destroys: Destroys::Container,
    graceful: false,
    disrupts_nodes: false,
};

fn memory_full_settings(manifests: &ManifestSet, redis: &Redis) -> Value {
    // Without `maxmemory`, Redis grows until it is killed, whatever its memory limit is. A static
    // rule reports that. Returning a constant keeps `gate` from running the event for a changed
    // limit.
    //
    // `maxmemory()` is `None` if only the running container knows the value.
    let is_maxmemory_known_to_be_unset = redis.maxmemory() == Some(None);
    if is_maxmemory_known_to_be_unset {
        return Value::Null;
    }

    let settings = setting_values(redis, &["maxmemory", "maxmemory-policy"]);
    let memory_limit = redis.memory_limit(&ObjectIndex::new(manifests));
    json!([settings, memory_limit])
}

pub(super) const DISK_FULL: EventSpec = EventSpec {
    name: "disk-full",
    help: "The claim gets a full data set and its rewrite; then the volume is full for a while. \
           Runs only when named.",
    compose_name: Some("disk full"),
    traits: EventTraits {
        fills: Some(FilledResource::Volume),
        deciding_settings: disk_full_settings,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Request,
    destroys: Destroys::Container,
    graceful: false,
    disrupts_nodes: false,
};

fn disk_full_settings(manifests: &ManifestSet, redis: &Redis) -> Value {
    let names = [
        "maxmemory",
        "auto-aof-rewrite-percentage",
        "auto-aof-rewrite-min-size",
        "stop-writes-on-bgsave-error",
    ];
    let settings = setting_values(redis, &names);
    let claim_bytes = redis.claim_size(&ObjectIndex::new(manifests)).map(|(bytes, _)| bytes);
    json!([settings, claim_bytes])
}

pub(super) const RESTART_AT_CAPACITY: EventSpec = EventSpec {
    name: "restart-at-capacity",
    help: "The pod is deleted while Redis has as much data as the manifests allow, or \
           `--data-size`. Runs only when named.",
    compose_name: Some("restart at capacity"),
    traits: EventTraits {
        fills: Some(FilledResource::DataSet),
        deciding_settings: restart_at_capacity_settings,
        ..EventTraits::NONE
    },
    needs: EventNeeds::Request,
    destroys: Destroys::Pod,
    graceful: true,
    disrupts_nodes: false,
};

fn restart_at_capacity_settings(manifests: &ManifestSet, redis: &Redis) -> Value {
    let container = &redis.server.id;
    let object = manifests.get(&container.workload);
    let value_at = |pointer: String| object.and_then(|object| object.at(&pointer));

    let grace_period = match object.and_then(Workload::of) {
        Some(workload) => {
            value_at(format!("{}/terminationGracePeriodSeconds", workload.pod_spec()))
        }
        None => None,
    };
    let probes = ["startupProbe", "livenessProbe", "readinessProbe"]
        .map(|probe| value_at(format!("{}/{probe}", container.pointer)));
    json!([setting_values(redis, &["maxmemory"]), probes, grace_period])
}

pub(super) const BACKUP_RESTORED: EventSpec = EventSpec {
    name: "backup-restored",
    help: "A snapshot replaces the data files where an init container or a Job puts its backup, \
           and Redis restarts. Runs only if there is one.",
    compose_name: Some("backup restored"),
    traits: EventTraits { kills_or_freezes: true, ..EventTraits::NONE },
    needs: EventNeeds::Restore,
    destroys: Destroys::Container,
    graceful: false,
    disrupts_nodes: false,
};

/// Returns a JSON array with the values of these Redis settings, for
/// [`EventTraits::deciding_settings`]. A setting that is not set is `null`.
fn setting_values(redis: &Redis, names: &[&str]) -> Value {
    let mut values = Vec::new();
    for name in names {
        let setting = redis.server.config.setting(name);
        values.push(json!(setting.map(|setting| &setting.values)));
    }
    Value::Array(values)
}
