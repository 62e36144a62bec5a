//! Mutants of `mcp/tenant-store`, `mcp/tenant-reload` and what `mcp/persistence-setup` promises of
//! servers.

use crate::{
    manifest::{ManifestSet, Object},
    plan::mutants::{
        Change, Killer, Mutant,
        change::{
            CONTAINER, add_variable, claim_becomes_empty_dir, object, option, redis_workload, set,
            text,
        },
    },
};
use serde_json::json;

/// All of them.
pub(in crate::systems::mcp) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "server-that-forgets",
        guarantee: "MCP-P7",
        what: "the server loads nothing from Redis",
        change: Change::Objects(|all| mistake(all, "minio", "forgets")),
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
        change: Change::Objects(|all| mistake(all, "minio", "other-prefix")),
        killer: Killer {
            step: "in its own database",
            message: "there is no mcp:minio:tenant:acme",
        },
    },
    Mutant {
        name: "database-of-nobody",
        guarantee: "MCP-S1",
        what: "the minio server is set to use database 7",
        change: Change::Objects(|all| {
            set(object(all, "ConfigMap", "mcp-minio-server-config"), "/data/REDIS_DB", json!("7"))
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
        change: Change::Objects(|all| mistake(all, "minio", "drops-a-parameter")),
        killer: Killer { step: "as JSON with all its parameters", message: "is missing" },
    },
    Mutant {
        name: "another-port-by-default",
        guarantee: "MCP-S3",
        what: "without REDIS_PORT the server takes 6380",
        change: Change::Objects(|all| mistake(all, "minio", "other-port")),
        killer: Killer {
            step: "in its own database",
            message: "there is no mcp:minio:tenant:acme",
        },
    },
    Mutant {
        name: "environment-loses",
        guarantee: "MCP-S4",
        what: "what is in Redis wins over the environment",
        change: Change::Objects(|all| mistake(all, "minio", "environment-loses")),
        killer: Killer { step: "answers for the tenant \"acme\"", message: "from-redis" },
    },
    Mutant {
        name: "database-not-asked",
        guarantee: "MCP-S5",
        what: "a tenant is stored before its database has answered",
        change: Change::Objects(|all| mistake(all, "postgres", "asks-no-database")),
        killer: Killer {
            step: "or refused and not stored",
            message: "although its registration failed",
        },
    },
    Mutant {
        name: "acknowledged-before-written",
        guarantee: "MCP-S5",
        what: "a tenant counts as stored whatever Redis answers",
        change: Change::Objects(|all| mistake(all, "minio", "believes-in-redis")),
        killer: Killer { step: "the caller learns", message: "reports success" },
    },
    Mutant {
        name: "redis-not-asked-for-a-tenant",
        guarantee: "MCP-S6",
        what: "the server looks for a tenant in memory and in the environment",
        change: Change::Objects(|all| mistake(all, "minio", "looks-no-further")),
        killer: Killer { step: "answers for the tenant \"new\"", message: "there is no tenant" },
    },
    Mutant {
        name: "environment-not-asked-for-a-tenant",
        guarantee: "MCP-S6",
        what: "the server looks for a tenant in memory and in Redis",
        change: Change::Objects(|all| mistake(all, "minio", "ignores-environment")),
        killer: Killer { step: "answers for the tenant \"own\"", message: "there is no tenant" },
    },
    Mutant {
        name: "connection-never-made-again",
        guarantee: "MCP-S7",
        what: "the server never reconnects to Redis",
        change: Change::Objects(|all| mistake(all, "minio", "gives-up")),
        killer: Killer { step: "stores new tenants again", message: "is not in Redis" },
    },
    Mutant {
        name: "lost-tenant-gets-another-pool",
        guarantee: "MCP-S7",
        what: "the server hides the loss of a tenant, and answers with the data of another one",
        change: Change::Objects(|all| mistake(all, "minio", "falls-back")),
        killer: Killer { step: "knows no tenant \"meanwhile\"", message: "still works for" },
    },
    Mutant {
        name: "service-that-forgets",
        guarantee: "MCP-S8",
        what: "the restarted service loads nothing from Redis",
        change: Change::Objects(|all| {
            add_variable(all, "mcp-postgres-server-new", "MISTAKE", "forgets")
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
        change: Change::Objects(|all| {
            all.objects.iter().any(Object::is_of_compose) && claim_becomes_empty_dir(all)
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
        change: Change::Objects(|all| {
            text(
                redis_workload(all),
                &format!("{CONTAINER}/command/2"),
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
        change: Change::Objects(|all| option(all, "--port", &["--port", "6380"])),
        killer: Killer { step: "answers without TLS", message: "answers without TLS on port 6380" },
    },
    Mutant {
        name: "policy-for-the-whole-namespace",
        guarantee: "MCP-S9",
        what: "the policy lets every pod of the namespace in",
        change: Change::Objects(|all| {
            set(
                object(all, "NetworkPolicy", "redis"),
                "/spec/ingress/0/from/0/podSelector",
                json!({}),
            )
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
        change: Change::Objects(|all| mistake(all, "postgres", "other-prefix")),
        killer: Killer {
            step: "database 0 holds the tenant",
            message: "there is no mcp:postgres:tenant:fedfina",
        },
    },
    Mutant {
        name: "restart-without-tenants",
        guarantee: "MCP-R3",
        what: "the server loads nothing from Redis",
        change: Change::Objects(|all| mistake(all, "postgres", "forgets")),
        killer: Killer {
            step: "works for the tenant \"fedfina\" as before",
            message: "does not know",
        },
    },
    Mutant {
        name: "one-bad-entry-stops-the-rest",
        guarantee: "MCP-R2",
        what: "loading ends at the first key that is not a tenant",
        change: Change::Objects(|all| mistake(all, "minio", "stops-at-a-bad-entry")),
        killer: Killer { step: "has these", message: "did not load" },
    },
    Mutant {
        name: "tenants-loaded-on-demand",
        guarantee: "MCP-R2",
        what: "the server loads a tenant at its first call, not at the start",
        change: Change::Objects(|all| mistake(all, "postgres", "loads-lazily")),
        killer: Killer { step: "has these", message: "did not load" },
    },
    Mutant {
        name: "keys-of-others",
        guarantee: "MCP-R2",
        what: "every key in the database is taken for a tenant",
        change: Change::Objects(|all| mistake(all, "minio", "takes-all-keys")),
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

/// Lets the fixture that stands for the server make a mistake.
fn mistake(all: &mut ManifestSet, server: &str, name: &str) -> bool {
    set(
        object(all, "ConfigMap", &format!("mcp-{server}-server-config")),
        "/data/MISTAKE",
        json!(name),
    )
}
