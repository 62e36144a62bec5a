//! What phrases are about, in the order in which the author of a feature needs them.

use std::path::Path;

/// Titles, and what belongs to each: a phrase, or a file or folder below `src/steps/`. A phrase that is named does not follow its file.
pub(super) static TOPICS: &[(&str, &[&str])] = &[
    (
        "Starting Redis",
        &[
            "Redis runs from the manifests",
            "Redis runs from the variant {string}",
            "Redis runs with these settings",
            "Redis runs from the variant {string} with these settings",
            "the manifests",
            "the manifests are applied",
            "the variant {string} is applied",
            "the manifests are applied with these settings",
            "Redis is ready within {int} seconds",
            "clients reach Redis through a Service",
        ],
    ),
    ("Writing data and checking what is left", &["data.rs"]),
    ("What Redis keeps at an event", &["survival/"]),
    ("Restarting Redis", &["faults/ending.rs", "faults/rollout.rs"]),
    ("Your own application: requests, answers and restarts", &["application/"]),
    ("Stopping and draining nodes", &["faults/node.rs", "faults/eviction.rs", "manifests/budget.rs", "faults/placement.rs"]),
    (
        "Making Redis unavailable",
        &[
            "Redis is away",
            "Redis is there again",
            "Redis takes no more writes",
            "faults/freezing.rs",
            "every Redis is frozen",
            "faults/links.rs",
        ],
    ),
    ("Master, replicas and Sentinels", &["redis/sentinels.rs"]),
    ("Failover", &["faults/failover.rs"]),
    ("Network faults between Redis and Sentinels", &["faults/quorum.rs", "faults/partition.rs"]),
    ("The running Redis: settings, files and process", &["users are kept apart", "redis.rs"]),
    ("Memory and configuration", &["memory limits are enforced", "redis/memory.rs", "redis/settings.rs"]),
    (
        "Volume claims and storage classes",
        &[
            "manifests/cluster.rs",
            "manifests/claims.rs",
            "the Redis pod waits for its claim",
            "each Redis has a claim of its own for {string} in the class {string}",
            "each Redis has the claim that it had",
        ],
    ),
    (
        "Contents of the manifests",
        &["manifests.rs", "manifests/pods.rs", "manifests/exposure.rs", "manifests/secrets.rs", "manifests/kustomization.rs"],
    ),
    ("Passwords, TLS and network policies", &["access/passwords.rs", "access/tls.rs", "access/visitors.rs", "access/peers.rs"]),
    ("Recommendations and rules", &["recommendations.rs"]),
    ("Runbooks and documented commands", &["runbook.rs", "runbook/"]),
    ("Metrics, alerts and dashboards", &["monitoring.rs"]),
    ("Applications that cache in Redis", &["servers/cache/"]),
    ("Job queues", &["servers/bus.rs"]),
    ("MCP servers and their databases", &["servers.rs", "servers/tables.rs", "servers/template.rs"]),
    ("Tenants of MCP servers", &["servers/tenants/"]),
];

/// Which topic a phrase has, and which of the topic's parts it belongs to; the number of topics where it has none.
pub(super) fn position(expression: &str, file: &Path) -> (usize, usize) {
    let file = file.to_string_lossy();
    let file = file.rsplit_once("src/steps/").map_or("", |(_, name)| name);
    let parts =
        || TOPICS.iter().enumerate().flat_map(|(topic, (_, parts))| parts.iter().enumerate().map(move |(at, part)| (topic, at, *part)));
    let named = parts().find(|(.., part)| *part == expression);
    named.or_else(|| parts().find(|(.., part)| file.starts_with(part))).map_or((TOPICS.len(), 0), |(topic, at, _)| (topic, at))
}
