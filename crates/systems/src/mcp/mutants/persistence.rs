//! The mutants for the guarantees of the feature `mcp/persistence-setup`.
//!
//! In a `Mutant`:
//!
//! * `what` describes the mistake for the report.
//! * `change` makes the mistake. `Objects` edits the manifests, and `File` replaces a text in a
//!   file. `Runbook` leaves the lines with a text out of a block of shell commands in the README.
//!   `Instead(".")` applies the main manifests in place of the overlay that a step asks for.
//! * `killer` is the failure that must detect the mistake: a part of the step's text, and a part of
//!   its message.
//!
//! A function that changes the manifests returns `false` if it finds nothing to change. `set` sets
//! the field at a JSON pointer, and `push` appends to the list there.

use redis_conformance_manifest::ManifestSet;
use redis_conformance_plan::mutants::{
    Change, Killer, Mutant,
    change::{
        FIRST_CONTAINER, add_object, append_options, claim_becomes_empty_dir, object, push,
        redis_workload, remove_object, replace_option, set, set_in_redis,
    },
};
use serde_json::{Value, json};

const CLAIM_NAME: &str = "redis-data-pvc";

pub(in crate::mcp) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "claim-of-1gi",
        guarantee: "MCP-P1",
        what: "the claim asks for 1Gi",
        change: Change::Objects(|manifests| {
            set(data_claim(manifests), "/spec/resources/requests/storage", json!("1Gi"))
        }),
        killer: Killer { step: "asks for \"10Gi\"", message: "has 1Gi at" },
    },
    Mutant {
        name: "claim-for-many-writers",
        guarantee: "MCP-P1",
        what: "the claim is ReadWriteMany",
        change: Change::Objects(|manifests| {
            set(data_claim(manifests), "/spec/accessModes", json!(["ReadWriteMany"]))
        }),
        killer: Killer { step: "has the only access mode", message: "ReadWriteMany" },
    },
    Mutant {
        name: "claim-names-a-class",
        guarantee: "MCP-P1",
        what: "the claim names the class gp2",
        change: Change::Objects(|manifests| {
            set(data_claim(manifests), "/spec/storageClassName", json!("gp2"))
        }),
        killer: Killer { step: "names no storage class", message: "gp2" },
    },
    Mutant {
        name: "claim-mounted-elsewhere",
        guarantee: "MCP-P2",
        what: "the claim is mounted at /elsewhere",
        change: Change::Objects(mount_claim_elsewhere),
        killer: Killer {
            step: "Redis mounts the claim",
            message: "the data directory /data is on no volume",
        },
    },
    Mutant {
        name: "files-beside-the-claim",
        guarantee: "MCP-P2",
        what: "an emptyDir is mounted at /data/appendonlydir, below the claim",
        change: Change::Objects(mount_empty_dir_below_claim),
        killer: Killer { step: "Redis mounts the claim", message: "/data/appendonlydir" },
    },
    Mutant {
        name: "append-only-file-off",
        guarantee: "MCP-P3",
        what: "--appendonly no",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--appendonly", &["--appendonly", "no"])
        }),
        killer: Killer { step: "the setting \"appendonly\"", message: "is \"no\"" },
    },
    Mutant {
        name: "data-directory-elsewhere",
        guarantee: "MCP-P3",
        what: "--dir /tmp",
        change: Change::Objects(|manifests| append_options(manifests, &["--dir", "/tmp"])),
        killer: Killer { step: "the append-only files are on the claim", message: "/tmp" },
    },
    Mutant {
        name: "claim-left-out",
        guarantee: "MCP-P4",
        what: "the claim is not among the resources",
        change: Change::Objects(|manifests| {
            remove_object(manifests, "PersistentVolumeClaim", CLAIM_NAME)
        }),
        killer: Killer {
            step: "is bound within",
            message: "there is no PersistentVolumeClaim mcp/redis-data-pvc",
        },
    },
    Mutant {
        name: "protected-mode-on",
        guarantee: "MCP-P4",
        what: "--protected-mode yes, without a password",
        change: Change::Objects(|manifests| {
            append_options(manifests, &["--protected-mode", "yes"])
        }),
        killer: Killer { step: "Redis is ready within", message: "is in protected mode" },
    },
    Mutant {
        name: "service-leads-past-redis",
        guarantee: "MCP-P4",
        what: "the Service's targetPort is 6380",
        change: Change::Objects(|manifests| {
            set(object(manifests, "Service", "redis"), "/spec/ports/0/targetPort", json!(6380))
        }),
        killer: Killer {
            step: "clients reach Redis through a Service",
            message: "no Service leads to port 6379",
        },
    },
    Mutant {
        name: "pod-keeps-its-data-in-an-emptydir",
        guarantee: "MCP-P5",
        what: "the claim becomes an emptyDir",
        change: Change::Objects(claim_becomes_empty_dir),
        killer: Killer {
            step: "no acknowledged writes are lost",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "neither-file-nor-snapshot",
        guarantee: "MCP-P5",
        what: "--save \"\" in place of --appendonly yes",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--appendonly", &["--save", ""])
        }),
        killer: Killer {
            step: "no acknowledged writes are lost",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "rollout-overlaps",
        guarantee: "MCP-P5",
        what: "strategy RollingUpdate on the one claim, and the first serves on for two seconds \
               in place of the second's wait",
        change: Change::Objects(overlap_old_and_new_pod),
        killer: Killer {
            step: "no two Redis served at the same time",
            message: "two Redis served at once",
        },
    },
    Mutant {
        name: "before-was-a-claim-already",
        guarantee: "MCP-P6",
        what: "the overlay's patch is left out: the claim stays",
        change: Change::Instead("."),
        killer: Killer { step: "all acknowledged writes are lost", message: "still there" },
    },
    Mutant {
        name: "cluster-restart-meets-an-emptydir",
        guarantee: "MCP-P8",
        what: "the claim becomes an emptyDir",
        change: Change::Objects(claim_becomes_empty_dir),
        killer: Killer {
            step: "no acknowledged writes are lost",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "two-servers-configured-alike",
        guarantee: "MCP-P9",
        what: "minio's REDIS_DB is 0",
        change: Change::Objects(|manifests| {
            set(server_config(manifests, "1"), "/data/REDIS_DB", json!("0"))
        }),
        killer: Killer {
            step: "the servers use these databases",
            message: "on port 8002 uses database 0",
        },
    },
    Mutant {
        name: "server-listens-elsewhere",
        guarantee: "MCP-P9",
        what: "minio's MCP_PORT is 8012, where its Service does not lead",
        change: Change::Objects(|manifests| {
            set(server_config(manifests, "1"), "/data/MCP_PORT", json!("8012"))
        }),
        killer: Killer { step: "the servers use these databases", message: "MCP_PORT is 8012" },
    },
    Mutant {
        name: "table-is-stale",
        guarantee: "MCP-P9",
        what: "the table says that minio is on port 8012",
        change: Change::File { name: "REDIS_DATABASE_PATTERN.md", from: "8002", to: "8012" },
        killer: Killer { step: "the table in", message: "says 8012 under Port for minio" },
    },
    Mutant {
        name: "servers-share-a-database",
        guarantee: "MCP-P10",
        what: "pdf-generator's REDIS_DB is 1",
        change: Change::Objects(|manifests| {
            set(server_config(manifests, "2"), "/data/REDIS_DB", json!("1"))
        }),
        killer: Killer { step: "no server sees the keys of another", message: "in database 1" },
    },
    Mutant {
        name: "class-misspelt",
        guarantee: "MCP-P12",
        what: "the variant names the class fast-sdd",
        change: Change::Objects(misspell_storage_class),
        killer: Killer { step: "changes only the storage class", message: "fast-sdd" },
    },
    Mutant {
        name: "class-is-given",
        guarantee: "MCP-P13",
        what: "the claim names the class standard and needs no default",
        change: Change::Objects(|manifests| {
            set(data_claim(manifests), "/spec/storageClassName", json!("standard"))
        }),
        killer: Killer {
            step: "is Pending, and the event names \"no storage class is set\"",
            message: "Bound",
        },
    },
    Mutant {
        name: "restore-without-rewrite",
        guarantee: "MCP-P14",
        what: "the runbook's CONFIG SET appendonly yes is left out",
        change: Change::Runbook { block: "restore", without: "CONFIG SET appendonly yes" },
        killer: Killer {
            step: "no acknowledged writes are lost",
            message: "first: lost in database",
        },
    },
    Mutant {
        name: "dump-is-read",
        guarantee: "MCP-P14",
        what: "--appendonly yes is dropped: a killed Redis starts from the dump",
        change: Change::Objects(|manifests| replace_option(manifests, "--appendonly", &[])),
        killer: Killer { step: "all acknowledged writes are lost", message: "still there" },
    },
    Mutant {
        name: "class-that-only-says-it-grows",
        guarantee: "MCP-P15",
        what: "the default class allows expansion, but nothing resizes the volume",
        change: Change::Objects(add_class_that_cannot_resize),
        killer: Killer {
            step: "the volume has grown, or the patch was refused",
            message: "accepted",
        },
    },
];

/// Returns the PersistentVolumeClaim that holds the data of Redis.
fn data_claim(manifests: &mut ManifestSet) -> Option<&mut Value> {
    object(manifests, "PersistentVolumeClaim", CLAIM_NAME)
}

/// Returns the ConfigMap of the server that uses this database number.
fn server_config<'set>(manifests: &'set mut ManifestSet, number: &str) -> Option<&'set mut Value> {
    manifests
        .objects
        .iter_mut()
        .map(|object| &mut object.json)
        .find(|json| json["kind"] == "ConfigMap" && json["data"]["REDIS_DB"] == number)
}

fn mount_claim_elsewhere(manifests: &mut ManifestSet) -> bool {
    let mount_path = "/spec/template/spec/containers/0/volumeMounts/0/mountPath";
    set(redis_workload(manifests), mount_path, json!("/elsewhere"))
}

fn mount_empty_dir_below_claim(manifests: &mut ManifestSet) -> bool {
    let mount = json!({ "name": "files", "mountPath": "/data/appendonlydir" });
    let volume = json!({ "name": "files", "emptyDir": {} });
    push(redis_workload(manifests), &format!("{FIRST_CONTAINER}/volumeMounts"), mount)
        && push(redis_workload(manifests), "/spec/template/spec/volumes", volume)
}

/// Makes the old and the new Redis pod serve at the same time during a rollout.
fn overlap_old_and_new_pod(manifests: &mut ManifestSet) -> bool {
    // The original command makes the new pod wait for the old one. With that command, a rolling
    // update would never end, which takes minutes to detect. The new command starts Redis at once,
    // and lets it serve for two more seconds after SIGTERM.
    let command = json!(["sh", "-c", r#""$@" & trap 'sleep 2; kill $!' TERM; wait; wait"#, "sh"]);
    set_in_redis(manifests, "/command", command)
        && set(redis_workload(manifests), "/spec/strategy/type", json!("RollingUpdate"))
}

/// Misspells the storage class of the claim. It changes only the overlay whose claim names the
/// class `fast-ssd`.
fn misspell_storage_class(manifests: &mut ManifestSet) -> bool {
    let Some(claim) = data_claim(manifests) else { return false };
    if claim["spec"]["storageClassName"] != "fast-ssd" {
        return false;
    }
    set(Some(claim), "/spec/storageClassName", json!("fast-sdd"))
}

/// Adds a default StorageClass that allows expansion, although its provisioner resizes nothing.
fn add_class_that_cannot_resize(manifests: &mut ManifestSet) -> bool {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {
            "name": "standard",
            "annotations": { "storageclass.kubernetes.io/is-default-class": "true" },
        },
        "provisioner": "rancher.io/local-path",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": true,
    });
    add_object(manifests, class)
}
