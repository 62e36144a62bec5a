//! What phrases are about, in the order in which the author of a feature needs them.

use crate::plan::built_in::{BuiltIns, Topic};
use std::path::Path;

/// Titles, and what belongs to each: a phrase, or a file or folder in a folder `steps`. A phrase
/// that is named does not follow its file.
static GENERAL: &[Topic] = &[
    (
        "Start",
        &[
            "Redis runs",
            "Redis {string} runs",
            "Redis runs with these settings",
            "Redis runs from the variant {string}",
            "the manifests",
            "the manifests of the variant {string}",
        ],
    ),
    ("Requests", &["requests/mod.rs", "requests/cookies.rs", "requests/keep.rs"]),
    ("Checks", &["requests/check.rs", "there is no finding {string}", "recommendations.rs"]),
    (
        "Data",
        &[
            "clients have written {data}",
            "clients keep writing {data}",
            "{amount} acknowledged writes are lost",
            "at most {duration} of acknowledged writes are lost",
            "the outage lasts at most {duration}",
        ],
    ),
    (
        "Faults",
        &[
            "{victim} is {fault}",
            "the node of {victim} is drained",
            "the node of {victim} is lost",
            "Redis refuses connections for {duration}",
            "the fault lasts for {duration}",
            "the fault is healed",
            "Redis is rolled out",
            "{string} happens to it",
            "{duration} have passed",
            "{duration} has passed",
        ],
    ),
    (
        "Recovery",
        &[
            "Redis recovers within {duration}",
            "Redis is ready within {duration}",
            "another Redis is master within {duration}",
            "the master stays the same for {duration}",
        ],
    ),
    (
        "Your application",
        &[
            "every application reaches Redis",
            "Redis is used as a {use}",
            "application/workloads.rs",
            "faults/workload.rs",
            "the workload {string} listens again within {duration}",
        ],
    ),
    (
        "Alerts",
        &[
            "the metric {string} is {float}",
            "the metric {string} rises by {float} every {duration}",
            "the alert {string} fires within {duration}",
            "the alert {string} does not fire within {duration}",
            "no alert fires",
        ],
    ),
    ("More about your application", &["Redis comes back empty", "survival/workers.rs"]),
    (
        "More ways to start Redis",
        &[
            "Redis runs from the variant {string} with these settings",
            "the manifests are applied",
            "the variant {string} is applied",
            "the manifests are applied with these settings",
            "clients reach Redis through a Service",
        ],
    ),
    ("More about data", &["data.rs"]),
    ("Events as `verify PATH` judges them", &["survival/"]),
    (
        "Rollouts, nodes and evictions",
        &["faults/rollout.rs", "faults/node.rs", "faults/eviction.rs", "faults/placement.rs"],
    ),
    (
        "Probes and outages",
        &[
            "Redis is scaled to zero",
            "Redis is scaled up again",
            "Redis takes no more writes",
            "faults/probes.rs",
            "every Redis is frozen",
        ],
    ),
    ("Master, replicas and Sentinels", &["redis/sentinels.rs"]),
    ("Failover", &["faults/failover.rs"]),
    ("Network faults between Redis and Sentinels", &["faults/partition.rs"]),
    (
        "The running Redis: settings, files and process",
        &["runAsUser is enforced", "checks.rs", "redis/mod.rs"],
    ),
    (
        "Memory and configuration",
        &["memory limits are enforced", "redis/memory.rs", "redis/settings.rs"],
    ),
    (
        "Volume claims and storage classes",
        &[
            "manifests/cluster.rs",
            "manifests/claims.rs",
            "the Redis pod waits for its claim",
            "each Redis has a claim of its own for {string} in the class {string}",
            "each Redis has the same claim as before",
        ],
    ),
    (
        "Contents of the manifests",
        &[
            "manifests/mod.rs",
            "manifests/pods.rs",
            "manifests/exposure.rs",
            "manifests/secrets.rs",
            "manifests/kustomization.rs",
        ],
    ),
    (
        "Passwords, TLS and network policies",
        &["access/passwords.rs", "access/tls.rs", "access/visitors.rs", "access/peers.rs"],
    ),
    ("Runbooks and documented commands", &["runbook/mod.rs", "runbook/"]),
    ("Metrics, alerts and dashboards", &["monitoring.rs"]),
];

pub(super) const ALIASES: Topic = ("Aliases", &["aliases.rs"]);

/// The general topics, those of the built-in systems, and the aliases.
pub(super) fn all(built_ins: BuiltIns) -> impl Iterator<Item = Topic> {
    GENERAL
        .iter()
        .chain(built_ins.systems().flat_map(|system| system.topics))
        .copied()
        .chain([ALIASES])
}

/// The first topics are the vocabulary.
pub(super) const VOCABULARY: usize = 8;

/// Which topic a phrase has, and which of the topic's parts it belongs to; the number of topics
/// where it has none.
pub(super) fn position(built_ins: BuiltIns, expression: &str, file: &Path) -> (usize, usize) {
    let file = file.to_string_lossy();
    let names = ["/steps/", "/systems/"]
        .map(|folder| file.rsplit_once(folder).map_or("", |(_, name)| name));
    let parts = || {
        all(built_ins).enumerate().flat_map(|(topic, (_, parts))| {
            parts.iter().enumerate().map(move |(at, part)| (topic, at, *part))
        })
    };
    let named = parts().find(|(.., part)| *part == expression);
    named
        .or_else(|| parts().find(|(.., part)| names.iter().any(|name| name.starts_with(part))))
        .map_or((all(built_ins).count(), 0), |(topic, at, _)| (topic, at))
}
