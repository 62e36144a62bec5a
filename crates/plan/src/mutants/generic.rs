//! The mutants of the generic features, which hold the guarantees that apply to any Redis.
//!
//! The `mutate` command makes each mutant, and checks that the named `guarantee` then fails. In
//! each entry, `what` describes the mistake for the report. `killer` is the failure that must
//! "kill" the mutant, that is, detect it: a part of the text of the step that must fail, and a part
//! of that step's message.
//!
//! The mutants edit the example manifests that ship with this tool, and rely on their names and
//! layout. Most are tried on the system `mcp`. Those about failover and about eviction in a cache
//! are tried on the system `aikernel`.

use super::{
    Change, Killer, Mutant,
    change::{
        FIRST_CONTAINER, append_options, claim_becomes_empty_dir, object, redis_workload, remove,
        replace_in_config_file, replace_option, replace_text, set, set_in_redis,
    },
};
use serde_json::json;

/// One mutant for each generic guarantee, in the order of the ids.
pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "claim-beside-the-data",
        guarantee: "GEN-1",
        what: "--dir /tmp: the claim holds nothing",
        change: Change::Objects(|manifests| append_options(manifests, &["--dir", "/tmp"])),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "data-beside-the-claim",
        guarantee: "GEN-2",
        what: "the claim is mounted at /elsewhere",
        change: Change::Objects(|manifests| {
            set(
                redis_workload(manifests),
                &format!("{FIRST_CONTAINER}/volumeMounts/0/mountPath"),
                json!("/elsewhere"),
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "claim-under-the-data",
        guarantee: "GEN-3",
        what: "the claim is mounted at /data/claim, a folder below the data directory",
        change: Change::Objects(|manifests| {
            set(
                redis_workload(manifests),
                &format!("{FIRST_CONTAINER}/volumeMounts/0/mountPath"),
                json!("/data/claim"),
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "data-of-the-container",
        guarantee: "GEN-4",
        what: "--dir /var/tmp: each new pod begins with an empty folder",
        change: Change::Objects(|manifests| append_options(manifests, &["--dir", "/var/tmp"])),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "claim-of-another-folder",
        guarantee: "GEN-5",
        what: "the claim is mounted at /srv",
        change: Change::Objects(|manifests| {
            set(
                redis_workload(manifests),
                &format!("{FIRST_CONTAINER}/volumeMounts/0/mountPath"),
                json!("/srv"),
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "quorum-above-the-sentinels",
        guarantee: "GEN-6",
        what: "a quorum of 4 among three Sentinels, and no probe that notices",
        change: Change::Objects(|manifests| {
            set(
                redis_workload(manifests),
                "/spec/template/spec/containers/1/env",
                json!([{ "name": "QUORUM", "value": "4" }]),
            ) && remove(redis_workload(manifests), "/spec/template/spec/containers/1/startupProbe")
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "the quorum is 4",
        },
    },
    Mutant {
        name: "no-promotable-replica",
        guarantee: "GEN-7",
        what: "replica-priority 0: no replica may take over",
        change: Change::Objects(|manifests| {
            replace_in_config_file(
                manifests,
                "redis-config",
                "redis.conf",
                "dir /data",
                "dir /data\nreplica-priority 0",
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "replica-priority",
        },
    },
    Mutant {
        name: "data-only-in-replicas",
        guarantee: "GEN-8",
        what: "the start script deletes the data files: the data lives only as long as one pod \
               does",
        // The pause lets the old master end before it can hand over to a new pod.
        change: Change::Objects(|manifests| {
            replace_in_config_file(
                manifests,
                "redis-scripts",
                "start-redis",
                "umask 077",
                "rm -rf /data/appendonlydir /data/dump.rdb; sleep 6; umask 077",
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "new-folder-on-the-claim",
        guarantee: "GEN-9",
        what: "the claim gets a subPath: every restart keeps the data, and this change does not",
        change: Change::Objects(|manifests| {
            set(
                redis_workload(manifests),
                &format!("{FIRST_CONTAINER}/volumeMounts/0/subPath"),
                json!("redis"),
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "looks for its data in /redis",
        },
    },
    Mutant {
        name: "claim-above-no-data",
        guarantee: "GEN-10",
        what: "the claim is mounted at /mnt: what Redis syncs is on no volume",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/volumeMounts/0/mountPath", json!("/mnt"))
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "is on no volume",
        },
    },
    Mutant {
        name: "limit-below-maxmemory",
        guarantee: "GEN-11",
        what: "a memory limit of half of maxmemory",
        change: Change::Objects(|manifests| {
            // The API server refuses a request above the limit.
            set_in_redis(manifests, "/resources/requests/memory", json!("256Mi"));
            set_in_redis(manifests, "/resources/limits/memory", json!("256Mi"))
        }),
        killer: Killer { step: "is kept as far as the manifests promise", message: "OOM-killed" },
    },
    Mutant {
        name: "claim-below-maxmemory",
        guarantee: "GEN-12",
        what: "a claim of 32Mi for 512mb of data",
        change: Change::Objects(|manifests| {
            set(
                object(manifests, "PersistentVolumeClaim", "redis-data-pvc"),
                "/spec/resources/requests/storage",
                json!("32Mi"),
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "The claim of 32 MiB",
        },
    },
    Mutant {
        name: "no-time-for-the-snapshot",
        guarantee: "GEN-13",
        what: "only snapshots, and one second for the last one",
        change: Change::Objects(|manifests| {
            // Turn the append-only file off.
            replace_text(
                redis_workload(manifests),
                &format!("{FIRST_CONTAINER}/args/2"),
                "yes",
                "no",
            ) && set(
                redis_workload(manifests),
                "/spec/template/spec/terminationGracePeriodSeconds",
                json!(1),
            )
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "killed before it could save",
        },
    },
    Mutant {
        name: "restore-of-a-snapshot",
        guarantee: "GEN-14",
        what: "an init container restores dump.rdb, and the append-only file is on",
        change: Change::Objects(|manifests| {
            let script = "if [ -f /tmp/backup.rdb ]; then cp /tmp/backup.rdb /data/dump.rdb; fi";
            let mounts = redis_workload(manifests).and_then(|redis| {
                redis.pointer(&format!("{FIRST_CONTAINER}/volumeMounts")).cloned()
            });
            let restore = json!({
                "name": "restore",
                "image": "redis:7-alpine",
                "command": ["sh", "-c", script],
                "volumeMounts": mounts,
            });
            set(redis_workload(manifests), "/spec/template/spec/initContainers", json!([restore]))
        }),
        killer: Killer {
            step: "is kept as far as the manifests promise",
            message: "Redis ignores the dump.rdb",
        },
    },
    Mutant {
        name: "cache-that-refuses",
        guarantee: "GEN-15",
        what: "maxmemory-policy noeviction: a full cache refuses writes",
        change: Change::Objects(|manifests| {
            replace_in_config_file(
                manifests,
                "redis-config",
                "redis.conf",
                "allkeys-lru",
                "noeviction",
            )
        }),
        killer: Killer { step: "cache-without-eviction", message: "would refuse writes" },
    },
    Mutant {
        name: "cache-that-starts-once",
        guarantee: "GEN-16",
        what: "the start script fails on a lock file that the killed Redis left",
        change: Change::Objects(|manifests| {
            let script = "mkdir /data/lock && exec \"$@\"";
            object(manifests, "PersistentVolumeClaim", "redis-data-pvc").is_some()
                && set_in_redis(manifests, "/command", json!(["sh", "-c", script, "sh"]))
        }),
        killer: Killer { step: "Redis recovers within", message: "File exists" },
    },
    Mutant {
        name: "queue-that-evicts-locks",
        guarantee: "GEN-17",
        what: "maxmemory-policy volatile-lru",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--maxmemory-policy", &["--maxmemory-policy", "volatile-lru"])
        }),
        killer: Killer { step: "eviction-drops-data", message: "volatile-lru" },
    },
    Mutant {
        name: "queue-with-snapshots-only",
        guarantee: "GEN-18",
        what: "appendonly no: a kill loses the jobs since the last snapshot",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--appendonly", &["--appendonly", "no"])
        }),
        killer: Killer { step: "no acknowledged writes are lost", message: "lost in database" },
    },
    Mutant {
        name: "store-that-evicts",
        guarantee: "GEN-19",
        what: "maxmemory-policy allkeys-lru",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--maxmemory-policy", &["--maxmemory-policy", "allkeys-lru"])
        }),
        killer: Killer { step: "eviction-drops-data", message: "allkeys-lru" },
    },
    Mutant {
        name: "store-on-an-empty-dir",
        guarantee: "GEN-20",
        what: "an emptyDir replaces the claim",
        change: Change::Objects(|manifests| {
            object(manifests, "PersistentVolumeClaim", "redis-data-pvc").is_some()
                && claim_becomes_empty_dir(manifests)
        }),
        killer: Killer { step: "no acknowledged writes are lost", message: "lost in database" },
    },
];
