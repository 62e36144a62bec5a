//! The mutants for the guarantees about MCP servers in the features `mcp/tenant-store`,
//! `mcp/tenant-reload` and `mcp/persistence-setup`.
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
//! Most mutants here call `set_mistake`, which switches on a bug in the example server that plays
//! an MCP server. `servers/mistake.rs` describes each bug.

use redis_conformance_manifest::ManifestSet;
use redis_conformance_plan::mutants::{
    Change, Killer, Mutant,
    change::{
        FIRST_CONTAINER, add_variable, claim_becomes_empty_dir, object, redis_workload,
        replace_option, replace_text, set,
    },
};
use serde_json::json;

pub(in crate::mcp) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "server-that-forgets",
        guarantee: "MCP-P7",
        what: "the server loads nothing from Redis",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "forgets")),
        killer: Killer {
            step: "works for the tenant \"acme\" as before",
            message: "does not know",
        },
    },
    Mutant {
        name: "resource-line-left-out",
        guarantee: "MCP-P11",
        what: "the new file is not added to the kustomization, as in the document's own steps",
        change: Change::Runbook { block: "add-server", without: "base/kustomization.yaml" },
        killer: Killer { step: "\"add-server\" procedure is run", message: "not found" },
    },
    Mutant {
        name: "placeholder-left",
        guarantee: "MCP-P11",
        what: "the template has a placeholder that is never filled in",
        change: Change::File {
            name: "template/k8s/deployment.yaml",
            from: "name: mcp-<server-name>-server-config",
            to: "name: mcp-<name>-server-config",
        },
        killer: Killer {
            step: "\"add-server\" procedure is run",
            message: "mcp-<name>-server-config",
        },
    },
    Mutant {
        name: "number-given-away-unsaid",
        guarantee: "MCP-P11",
        what: "the new server is not added to the table",
        change: Change::Runbook { block: "add-server", without: "sed -i" },
        killer: Killer { step: "matches the manifests of each server", message: "has no row" },
    },
    Mutant {
        name: "prefix-of-buckets",
        guarantee: "MCP-S1",
        what: "keys begin with minio:tenant:",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "other-prefix")),
        killer: Killer {
            step: "in its own database",
            message: "there is no mcp:minio:tenant:acme",
        },
    },
    Mutant {
        name: "database-of-nobody",
        guarantee: "MCP-S1",
        what: "the minio server is set to use database 7",
        change: Change::Objects(|manifests| {
            let config_map = object(manifests, "ConfigMap", "mcp-minio-server-config");
            set(config_map, "/data/REDIS_DB", json!("7"))
        }),
        killer: Killer {
            step: "in its own database",
            message: "there is no mcp:minio:tenant:acme",
        },
    },
    Mutant {
        name: "parameter-dropped",
        guarantee: "MCP-S2",
        what: "the server keeps one parameter less",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "drops-a-parameter")),
        killer: Killer { step: "as JSON with all its parameters", message: "is missing" },
    },
    Mutant {
        name: "another-port-by-default",
        guarantee: "MCP-S3",
        what: "without REDIS_PORT the server takes 6380",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "other-port")),
        killer: Killer {
            step: "in its own database",
            message: "there is no mcp:minio:tenant:acme",
        },
    },
    Mutant {
        name: "environment-loses",
        guarantee: "MCP-S4",
        what: "what is in Redis wins over the environment",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "environment-loses")),
        killer: Killer { step: "answers for the tenant \"acme\"", message: "from-redis" },
    },
    Mutant {
        name: "database-not-asked",
        guarantee: "MCP-S5",
        what: "a tenant is stored before its database has answered",
        change: Change::Objects(|manifests| set_mistake(manifests, "postgres", "asks-no-database")),
        killer: Killer {
            step: "or refused and not stored",
            message: "although its registration failed",
        },
    },
    Mutant {
        name: "acknowledged-before-written",
        guarantee: "MCP-S5",
        what: "a tenant counts as stored whatever Redis answers",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "believes-in-redis")),
        killer: Killer { step: "the caller learns", message: "reports success" },
    },
    Mutant {
        name: "confirmed-without-redis",
        guarantee: "MCP-S5",
        what: "a tenant counts as stored while Redis is away",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "swallows-outage")),
        killer: Killer { step: "no acknowledged writes are lost", message: "while Redis was away" },
    },
    Mutant {
        name: "redis-not-asked-for-a-tenant",
        guarantee: "MCP-S6",
        what: "the server looks for a tenant in memory and in the environment",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "looks-no-further")),
        killer: Killer { step: "answers for the tenant \"new\"", message: "there is no tenant" },
    },
    Mutant {
        name: "environment-not-asked-for-a-tenant",
        guarantee: "MCP-S6",
        what: "the server looks for a tenant in memory and in Redis",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "ignores-environment")),
        killer: Killer { step: "answers for the tenant \"own\"", message: "there is no tenant" },
    },
    Mutant {
        name: "connection-never-made-again",
        guarantee: "MCP-S7",
        what: "the server never reconnects to Redis",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "gives-up")),
        killer: Killer { step: "stores new tenants again", message: "is not in Redis" },
    },
    Mutant {
        name: "lost-tenant-gets-another-pool",
        guarantee: "MCP-S7",
        what: "the server hides the loss of a tenant, and answers with the data of another one",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "falls-back")),
        killer: Killer { step: "knows no tenant \"meanwhile\"", message: "still works for" },
    },
    Mutant {
        name: "service-that-forgets",
        guarantee: "MCP-S8",
        what: "the restarted service loads nothing from Redis",
        change: Change::Objects(|manifests| {
            add_variable(manifests, "mcp-postgres-server-new", "MISTAKE", "forgets")
        }),
        killer: Killer {
            step: "works for the tenant \"acme\" as before",
            message: "does not know",
        },
    },
    Mutant {
        name: "service-without-its-volume",
        guarantee: "MCP-S8",
        what: "the volume redis-data is left out of the Compose file",
        change: Change::Objects(|manifests| {
            !manifests.platform().has_claims && claim_becomes_empty_dir(manifests)
        }),
        killer: Killer {
            step: "works for the tenant \"fedfina\" as before",
            message: "does not know",
        },
    },
    Mutant {
        name: "password-for-nobody",
        guarantee: "MCP-S9",
        what: "Redis requires no password",
        change: Change::Objects(|manifests| {
            replace_text(
                redis_workload(manifests),
                &format!("{FIRST_CONTAINER}/command/2"),
                "requirepass",
                "# requirepass",
            )
        }),
        killer: Killer {
            step: "refuses clients without the password",
            message: "without a password",
        },
    },
    Mutant {
        name: "plain-port-open",
        guarantee: "MCP-S9",
        what: "beside TLS Redis listens on a port without it",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--port", &["--port", "6380"])
        }),
        killer: Killer { step: "answers without TLS", message: "answers without TLS on port 6380" },
    },
    Mutant {
        name: "policy-for-the-whole-namespace",
        guarantee: "MCP-S9",
        what: "the policy lets every pod of the namespace in",
        change: Change::Objects(|manifests| {
            let policy = object(manifests, "NetworkPolicy", "redis");
            set(policy, "/spec/ingress/0/from/0/podSelector", json!({}))
        }),
        killer: Killer {
            step: "only the workloads that use Redis",
            message: "app: unrelated reaches port 6379",
        },
    },
    Mutant {
        name: "another-prefix",
        guarantee: "MCP-R1",
        what: "keys begin with postgres:tenant:",
        change: Change::Objects(|manifests| set_mistake(manifests, "postgres", "other-prefix")),
        killer: Killer {
            step: "database 0 holds the tenant",
            message: "there is no mcp:postgres:tenant:fedfina",
        },
    },
    Mutant {
        name: "restart-without-tenants",
        guarantee: "MCP-R3",
        what: "the server loads nothing from Redis",
        change: Change::Objects(|manifests| set_mistake(manifests, "postgres", "forgets")),
        killer: Killer {
            step: "works for the tenant \"fedfina\" as before",
            message: "does not know",
        },
    },
    Mutant {
        name: "one-bad-entry-stops-the-rest",
        guarantee: "MCP-R2",
        what: "loading ends at the first key that is not a tenant",
        change: Change::Objects(|manifests| {
            set_mistake(manifests, "minio", "stops-at-a-bad-entry")
        }),
        killer: Killer { step: "has these", message: "did not load" },
    },
    Mutant {
        name: "tenants-loaded-on-demand",
        guarantee: "MCP-R2",
        what: "the server loads a tenant at its first call, not at the start",
        change: Change::Objects(|manifests| set_mistake(manifests, "postgres", "loads-lazily")),
        killer: Killer { step: "has these", message: "did not load" },
    },
    Mutant {
        name: "keys-of-others",
        guarantee: "MCP-R2",
        what: "every key in the database is taken for a tenant",
        change: Change::Objects(|manifests| set_mistake(manifests, "minio", "takes-all-keys")),
        killer: Killer { step: "has these", message: "a tenant of another server" },
    },
    Mutant {
        name: "nothing-lost-with-the-pod",
        guarantee: "MCP-R4",
        what: "the overlay's patch is left out: the claim stays",
        change: Change::Instead("."),
        killer: Killer { step: "knows no tenant", message: "still works" },
    },
    Mutant {
        name: "tenants-on-an-emptydir",
        guarantee: "MCP-R5",
        what: "the claim becomes an emptyDir",
        change: Change::Objects(claim_becomes_empty_dir),
        killer: Killer {
            step: "works for the tenant \"fedfina\" as before",
            message: "does not know",
        },
    },
];

/// Switches on a bug in the example server with this name, by setting `MISTAKE` in its ConfigMap.
/// Returns whether the manifests were changed.
fn set_mistake(manifests: &mut ManifestSet, server: &str, bug_name: &str) -> bool {
    let config_map = object(manifests, "ConfigMap", &format!("mcp-{server}-server-config"));
    set(config_map, "/data/MISTAKE", json!(bug_name))
}
