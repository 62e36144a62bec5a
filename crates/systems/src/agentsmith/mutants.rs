//! The mutants for the guarantees of `agentsmith/message-bus`.
//!
//! `what` describes the mistake for the report. `killer` is the failure that must detect it: a part
//! of the step's text, and a part of its message.
//!
//! `Change::Objects` edits the manifests with a function, which returns `false` if it finds nothing
//! to change. `Change::Instead` applies another overlay.

use redis_conformance_manifest::ManifestSet;
use redis_conformance_plan::mutants::{
    Change, Killer, Mutant,
    change::{
        add_object, object, redis_workload, remove_in_redis, remove_object, replace_option, set,
        set_in_redis,
    },
};
use serde_json::{Value, json};

/// A dispatcher that never replaces its first connection to Redis. Two mutants use it, because a
/// restart of Redis and a network partition each reveal it in a different step.
const NEVER_RECONNECTS: Change =
    Change::Objects(|manifests| configure_dispatcher(manifests, "/data/RECONNECT", "false"));

/// A dispatcher that reconnects and stays ready, but no longer waits for jobs.
const LISTENS_ONCE: Change =
    Change::Objects(|manifests| configure_dispatcher(manifests, "/data/LISTEN_AGAIN", "false"));

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "store-of-half-the-size",
        guarantee: "BUS-1",
        what: "--maxmemory 128mb",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--maxmemory", &["--maxmemory", "128mb"])
        }),
        killer: Killer { step: "the setting \"maxmemory\"", message: "134217728" },
    },
    Mutant {
        name: "two-replicas",
        guarantee: "BUS-1",
        what: "replicas: 2",
        change: Change::Objects(|manifests| {
            set(redis_workload(manifests), "/spec/replicas", json!(2))
        }),
        killer: Killer { step: "Redis has 1 replica", message: "it has 2 replicas" },
    },
    Mutant {
        name: "replicas-by-load",
        guarantee: "BUS-1",
        what: "an autoscaler among the objects",
        change: Change::Objects(add_autoscaler),
        killer: Killer {
            step: "Redis has 1 replica",
            message: "changes the number of its replicas",
        },
    },
    Mutant {
        name: "directory-of-the-node",
        guarantee: "BUS-2",
        what: "the data directory is a hostPath",
        change: Change::Objects(mount_host_path),
        killer: Killer {
            step: "no object is a PersistentVolume or a claim",
            message: "the node's directory",
        },
    },
    Mutant {
        name: "claim-added",
        guarantee: "BUS-2",
        what: "a claim among the objects",
        change: Change::Objects(add_unused_claim),
        killer: Killer {
            step: "no object is a PersistentVolume or a claim",
            message: "redis-data",
        },
    },
    Mutant {
        name: "snapshots-by-default",
        guarantee: "BUS-3",
        what: "--save \"\" is dropped",
        change: Change::Objects(|manifests| replace_option(manifests, "--save", &[])),
        killer: Killer { step: "the data directory is empty", message: "dump.rdb" },
    },
    Mutant {
        name: "bus-that-persists",
        guarantee: "BUS-4",
        what: "the overlay with persistence in place of dev",
        change: Change::Instead("persistence"),
        killer: Killer { step: "all acknowledged writes are lost", message: "still there" },
    },
    Mutant {
        name: "dispatcher-never-reconnects",
        guarantee: "BUS-5",
        what: "RECONNECT is false",
        change: NEVER_RECONNECTS,
        killer: Killer {
            step: "the job in flight is reported lost",
            message: "the job is unknown: the dispatcher does not answer",
        },
    },
    Mutant {
        name: "dispatcher-gives-up-on-silence",
        guarantee: "BUS-5",
        what: "RECONNECT is false, and nothing was restarted",
        change: NEVER_RECONNECTS,
        killer: Killer { step: "a new job completes", message: "for a new job to be taken" },
    },
    Mutant {
        name: "dispatcher-listens-once",
        guarantee: "BUS-5",
        what: "LISTEN_AGAIN is false",
        change: LISTENS_ONCE,
        killer: Killer { step: "listens again within", message: "never listens again" },
    },
    Mutant {
        name: "worker-listens-once",
        guarantee: "GEN-21",
        what: "LISTEN_AGAIN is false",
        change: LISTENS_ONCE,
        killer: Killer { step: "every worker listens again", message: "never listens again" },
    },
    Mutant {
        name: "limit-of-256mi",
        guarantee: "BUS-6",
        what: "the memory limit is 256Mi",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/resources/limits/memory", json!("256Mi"))
        }),
        killer: Killer { step: "Redis is limited to", message: "256Mi" },
    },
    Mutant {
        name: "store-as-large-as-its-limit",
        guarantee: "BUS-6",
        what: "the memory limit is 256Mi, and the store is filled",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/resources/limits/memory", json!("256Mi"))
        }),
        killer: Killer { step: "Redis was not OOM-killed", message: "OOMKilled" },
    },
    Mutant {
        name: "no-liveness-probe",
        guarantee: "BUS-7",
        what: "the liveness probe is removed",
        change: Change::Objects(|manifests| remove_in_redis(manifests, "/livenessProbe")),
        killer: Killer {
            step: "the container is restarted within",
            message: "there is no liveness probe",
        },
    },
    Mutant {
        name: "liveness-always-holds",
        guarantee: "BUS-7",
        what: "liveness is redis-cli ping || true",
        change: Change::Objects(ignore_liveness_failures),
        killer: Killer { step: "the liveness probe runs", message: "|| true" },
    },
    Mutant {
        name: "readiness-by-tcp",
        guarantee: "BUS-7",
        what: "readiness asks whether the port is open",
        change: Change::Objects(probe_readiness_by_tcp),
        killer: Killer { step: "the pod leaves the Service", message: "still" },
    },
    Mutant {
        name: "another-user",
        guarantee: "BUS-8",
        what: "runAsUser: 1000",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/securityContext/runAsUser", json!(1000))
        }),
        killer: Killer { step: "runs as user 999", message: "1000" },
    },
    Mutant {
        name: "privileges-may-grow",
        guarantee: "BUS-8",
        what: "allowPrivilegeEscalation: true",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/securityContext/allowPrivilegeEscalation", json!(true))
        }),
        killer: Killer { step: "it cannot gain privileges", message: "NoNewPrivs" },
    },
    Mutant {
        name: "node-port",
        guarantee: "BUS-9",
        what: "the Service is a NodePort",
        change: Change::Objects(|manifests| {
            set(object(manifests, "Service", "redis"), "/spec/type", json!("NodePort"))
        }),
        killer: Killer { step: "no object exposes Redis", message: "NodePort" },
    },
    Mutant {
        name: "published-by-the-ingress",
        guarantee: "BUS-9",
        what: "ingress-nginx publishes port 6379 by its ConfigMap",
        change: Change::Objects(expose_through_ingress_nginx),
        killer: Killer {
            step: "no object exposes Redis",
            message: "ingress-nginx/tcp-services leads to Service",
        },
    },
    Mutant {
        name: "service-renamed",
        guarantee: "BUS-10",
        what: "the Service is called redis-bus",
        change: Change::Objects(|manifests| {
            set(object(manifests, "Service", "redis"), "/metadata/name", json!("redis-bus"))
        }),
        killer: Killer {
            step: "PING from a client pod to \"redis\"",
            message: "cannot connect to redis:6379",
        },
    },
    Mutant {
        name: "nothing-is-evicted",
        guarantee: "BUS-11",
        what: "--maxmemory-policy noeviction",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--maxmemory-policy", &["--maxmemory-policy", "noeviction"])
        }),
        killer: Killer { step: "no write was refused", message: "OOM" },
    },
    Mutant {
        name: "any-key-is-evicted",
        guarantee: "BUS-11",
        what: "--maxmemory-policy allkeys-random",
        change: Change::Objects(|manifests| {
            replace_option(
                manifests,
                "--maxmemory-policy",
                &["--maxmemory-policy", "allkeys-random"],
            )
        }),
        killer: Killer { step: "of the evicted keys had been idle", message: "percent of" },
    },
    Mutant {
        name: "streams-live-for-ever",
        guarantee: "BUS-12",
        what: "STREAM_TTL_SECONDS is 0: EXPIRE is left out",
        change: Change::Objects(|manifests| {
            configure_dispatcher(manifests, "/data/STREAM_TTL_SECONDS", "0")
        }),
        killer: Killer { step: "its stream has a time to live", message: "no time to live" },
    },
    Mutant {
        name: "streams-live-two-minutes",
        guarantee: "BUS-12",
        what: "STREAM_TTL_SECONDS is 120",
        change: Change::Objects(|manifests| {
            configure_dispatcher(manifests, "/data/STREAM_TTL_SECONDS", "120")
        }),
        killer: Killer { step: "its stream was given at least", message: "and not after 7200 s" },
    },
    Mutant {
        name: "account-left-out",
        guarantee: "BUS-13",
        what: "the ServiceAccount is not among the resources",
        change: Change::Objects(|manifests| {
            remove_object(manifests, "ServiceAccount", "dispatcher")
        }),
        killer: Killer {
            step: "every pod has its ServiceAccount",
            message: "serviceaccount \"dispatcher\" not found",
        },
    },
    Mutant {
        name: "configuration-left-out",
        guarantee: "BUS-13",
        what: "the ConfigMap is not among the resources",
        change: Change::Objects(|manifests| {
            remove_object(manifests, "ConfigMap", "agentsmith-config")
        }),
        killer: Killer {
            step: "every pod has its ServiceAccount",
            message: "configmap \"agentsmith-config\" not found",
        },
    },
    Mutant {
        name: "claim-without-append-only-file",
        guarantee: "BUS-14",
        what: "the variant's --appendonly yes is dropped",
        change: Change::Objects(|manifests| replace_option(manifests, "--appendonly", &[])),
        killer: Killer {
            step: "no acknowledged writes are lost",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "second-bus-behind-the-service",
        guarantee: "BUS-15",
        what: "replicas: 2",
        change: Change::Objects(|manifests| {
            set(redis_workload(manifests), "/spec/replicas", json!(2))
        }),
        killer: Killer {
            step: "only one Redis answered at any time",
            message: "several Redis answered",
        },
    },
];

/// Sets a field in the ConfigMap that holds the dispatcher's environment.
fn configure_dispatcher(manifests: &mut ManifestSet, pointer: &str, value: &str) -> bool {
    set(object(manifests, "ConfigMap", "agentsmith-config"), pointer, json!(value))
}

fn add_autoscaler(manifests: &mut ManifestSet) -> bool {
    let autoscaler = json!({
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": { "name": "redis", "namespace": "agentsmith" },
        "spec": {
            "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": "redis" },
            "maxReplicas": 3,
        },
    });
    add_object(manifests, autoscaler)
}

fn mount_host_path(manifests: &mut ManifestSet) -> bool {
    let mounts = json!([{ "name": "data", "mountPath": "/data" }]);
    let volumes = json!([{ "name": "data", "hostPath": { "path": "/var/lib/redis" } }]);
    set_in_redis(manifests, "/volumeMounts", mounts)
        && set(redis_workload(manifests), "/spec/template/spec/volumes", volumes)
}

fn add_unused_claim(manifests: &mut ManifestSet) -> bool {
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": "redis-data", "namespace": "agentsmith" },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": "1Gi" } },
        },
    });
    add_object(manifests, claim)
}

fn ignore_liveness_failures(manifests: &mut ManifestSet) -> bool {
    let command = json!(["sh", "-c", "redis-cli ping || true"]);
    set_in_redis(manifests, "/livenessProbe/exec/command", command)
}

/// Replaces the command of the readiness probe with a TCP check, and keeps its other fields.
fn probe_readiness_by_tcp(manifests: &mut ManifestSet) -> bool {
    let Some(workload) = redis_workload(manifests) else { return false };
    let old_probe = workload.pointer("/spec/template/spec/containers/0/readinessProbe");
    let Some(Value::Object(mut probe)) = old_probe.cloned() else { return false };

    probe.shift_remove("exec");
    probe.insert("tcpSocket".into(), json!({ "port": 6379 }));
    set_in_redis(manifests, "/readinessProbe", probe.into())
}

fn expose_through_ingress_nginx(manifests: &mut ManifestSet) -> bool {
    let tcp_services = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": "tcp-services", "namespace": "ingress-nginx" },
        "data": { "6379": "agentsmith/redis:6379" },
    });
    add_object(manifests, tcp_services)
}
