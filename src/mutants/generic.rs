//! Mutants of the generic features, tried on the manifests of `mcp`; those of failover on `aikernel`.

use super::{
    Change, Killer, Mutant,
    change::{CONTAINER, file, more_options, redis_workload, remove, set},
};
use serde_json::json;

/// All of them.
pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "claim-beside-the-data",
        guarantee: "GEN-1",
        what: "--dir /tmp: the claim holds nothing",
        change: Change::Objects(|all| more_options(all, &["--dir", "/tmp"])),
        killer: Killer { step: "is kept as far as the manifests promise", message: "first: lost in database" },
    },
    Mutant {
        name: "data-beside-the-claim",
        guarantee: "GEN-2",
        what: "the claim is mounted at /elsewhere",
        change: Change::Objects(|all| set(redis_workload(all), &format!("{CONTAINER}/volumeMounts/0/mountPath"), json!("/elsewhere"))),
        killer: Killer { step: "is kept as far as the manifests promise", message: "first: lost in database" },
    },
    Mutant {
        name: "claim-under-the-data",
        guarantee: "GEN-3",
        what: "the claim is mounted at /data/claim, a folder below the data directory",
        change: Change::Objects(|all| set(redis_workload(all), &format!("{CONTAINER}/volumeMounts/0/mountPath"), json!("/data/claim"))),
        killer: Killer { step: "is kept as far as the manifests promise", message: "first: lost in database" },
    },
    Mutant {
        name: "data-of-the-container",
        guarantee: "GEN-4",
        what: "--dir /var/tmp: each new pod begins with an empty folder",
        change: Change::Objects(|all| more_options(all, &["--dir", "/var/tmp"])),
        killer: Killer { step: "is kept as far as the manifests promise", message: "first: lost in database" },
    },
    Mutant {
        name: "claim-of-another-folder",
        guarantee: "GEN-5",
        what: "the claim is mounted at /srv",
        change: Change::Objects(|all| set(redis_workload(all), &format!("{CONTAINER}/volumeMounts/0/mountPath"), json!("/srv"))),
        killer: Killer { step: "is kept as far as the manifests promise", message: "first: lost in database" },
    },
    Mutant {
        name: "quorum-above-the-sentinels",
        guarantee: "GEN-6",
        what: "a quorum of 4 among three Sentinels, and no probe that notices",
        change: Change::Objects(|all| {
            set(redis_workload(all), "/spec/template/spec/containers/1/env", json!([{ "name": "QUORUM", "value": "4" }]))
                && remove(redis_workload(all), "/spec/template/spec/containers/1/startupProbe")
        }),
        killer: Killer { step: "is kept as far as the manifests promise", message: "the quorum is 4" },
    },
    Mutant {
        name: "no-promotable-replica",
        guarantee: "GEN-7",
        what: "replica-priority 0: no replica may take over",
        change: Change::Objects(|all| file(all, "redis-config", "redis.conf", "dir /data", "dir /data\nreplica-priority 0")),
        killer: Killer { step: "is kept as far as the manifests promise", message: "replica-priority" },
    },
    Mutant {
        name: "data-only-in-replicas",
        guarantee: "GEN-8",
        what: "the start script deletes the data files: the data lives only as long as one pod does",
        // The pause lets the old master end before it can hand over to a new pod.
        change: Change::Objects(|all| {
            file(all, "redis-scripts", "start-redis", "umask 077", "rm -rf /data/appendonlydir /data/dump.rdb; sleep 6; umask 077")
        }),
        killer: Killer { step: "is kept as far as the manifests promise", message: "first: lost in database" },
    },
    Mutant {
        name: "new-folder-on-the-claim",
        guarantee: "GEN-9",
        what: "the claim gets a subPath: every restart keeps the data, and this change does not",
        change: Change::Objects(|all| set(redis_workload(all), &format!("{CONTAINER}/volumeMounts/0/subPath"), json!("redis"))),
        killer: Killer { step: "is kept as far as the manifests promise", message: "looks for its data in /redis" },
    },
];
