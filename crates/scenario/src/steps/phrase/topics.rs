//! Groups the built-in steps into topics, in the order in which the author of a feature needs them.
//! The topics are the headings in the list of steps that the command line and the manual show.

use redis_conformance_plan::built_in::{BuiltIns, StepTopic};
use std::path::Path;

/// The topics that belong to no particular example deployment. Each is a pair of its title and its
/// parts. There are two kinds of part:
///
/// * The expression of one step, such as `Redis runs`.
/// * A path below the folder `steps`, such as `data.rs` or `survival/`. It stands for all steps
///   there, except those that a topic lists by their expression.
static GENERAL_TOPICS: &[StepTopic] = &[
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
            "all Redis pods are deleted",
            "the Sentinels are cut off from each other",
            "the node of {victim} is drained",
            "the node of {victim} is lost",
            "Redis refuses connections for {duration}",
            "the fault lasts for {duration}",
            "the fault is healed",
            "the network partition is healed",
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
            "another Redis is master within the time that the Sentinel settings allow",
            "the master stays the same for {duration}",
            "the same Redis stays master for twice as long as a failover takes",
        ],
    ),
    (
        "Your application",
        &[
            "every application reaches Redis",
            "Redis is used as a {use}",
            "requests/series.rs",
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

/// Returns all topics in order: the general ones, then those of the built-in systems (the example
/// deployments that ship with this tool).
pub(super) fn all(built_ins: BuiltIns) -> impl Iterator<Item = StepTopic> {
    GENERAL_TOPICS.iter().chain(built_ins.systems().flat_map(|system| system.topics)).copied()
}

/// The manual teaches the steps of this many topics at the start of [`GENERAL_TOPICS`], from
/// "Start" to "Alerts".
pub(super) const MANUAL_TOPIC_COUNT: usize = 8;

/// The place of a step in the list of topics.
pub(super) struct TopicPosition {
    /// The index in [`all`]. For a step without a topic, it is one past the last index.
    pub(super) topic: usize,
    /// The index among the parts of the topic.
    pub(super) part: usize,
}

/// Finds the topic of a step by its expression, or else by the file of its function.
pub(super) fn position(built_ins: BuiltIns, expression: &str, file: &Path) -> TopicPosition {
    if let Some(position) = find_part(built_ins, |part| part == expression) {
        return position;
    }

    // The step functions of an example deployment are in the crate `systems`, so the paths in its topics
    // start at its `src`. A file that is not below a folder gets an empty path, which matches no part.
    let file = file.to_string_lossy();
    let path_in_steps = path_below(&file, "/steps/");
    let path_in_systems = path_below(&file, "/src/");
    find_part(built_ins, |part| {
        path_in_steps.starts_with(part) || path_in_systems.starts_with(part)
    })
    .unwrap_or_else(|| TopicPosition { topic: all(built_ins).count(), part: 0 })
}

/// Returns the position of the first matching part in any topic.
fn find_part(built_ins: BuiltIns, is_match: impl Fn(&str) -> bool) -> Option<TopicPosition> {
    for (topic, (_, parts)) in all(built_ins).enumerate() {
        if let Some(part) = parts.iter().position(|part| is_match(part)) {
            return Some(TopicPosition { topic, part });
        }
    }
    None
}

/// Returns the rest of the path after the last `folder` in it, or an empty text.
fn path_below<'p>(path: &'p str, folder: &str) -> &'p str {
    path.rsplit_once(folder).map_or("", |(_, rest)| rest)
}
