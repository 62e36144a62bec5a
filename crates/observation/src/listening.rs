//! Records whether each application listened to Redis before and after a fault.
//!
//! An application listens if it has a connection that is blocked waiting for a job, or that is
//! subscribed to a channel. A *pop* is any command that takes a job from a list, a sorted set or a
//! stream. The samples come from `CLIENT LIST`. They are plain data, and are saved as part of the
//! observation.

use redis_conformance_manifest::{ObjectKey, compose::Restart};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The commands that wait for a job.
pub const BLOCKING_POPS: [&str; 8] =
    ["blmove", "blmpop", "blpop", "brpop", "brpoplpush", "bzmpop", "bzpopmax", "bzpopmin"];
/// The other commands that take a job. The stream commands among them may block too.
const OTHER_POPS: [&str; 10] = [
    "lmove",
    "lmpop",
    "lpop",
    "rpop",
    "rpoplpush",
    "xread",
    "xreadgroup",
    "zmpop",
    "zpopmax",
    "zpopmin",
];

/// The record of all watched workloads.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListeningRecord {
    /// Whether the results are described in the words of Docker Compose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub of_compose: bool,
    pub workloads: Vec<ListeningWorkload>,
    /// The address of a client that listened before the fault, but belongs to no watched pod. It
    /// may be that of a proxy, which hides the addresses of the pods.
    pub other_address: Option<String>,
    /// Whether Redis had ever run a blocking pop before the fault, according to
    /// `INFO commandstats`. This reveals a worker that no sample has caught.
    pub served_pops: bool,
    /// How often Redis has replied each error to applications, by the error's first word, such as
    /// `NOGROUP`.
    pub errors: BTreeMap<String, u64>,
    /// Whether the run deleted the data files of Redis.
    pub was_emptied: bool,
}

impl ListeningRecord {
    /// Returns the errors that this workload may have received. Redis does not count errors by
    /// client.
    pub fn errors_of(&self, workload: &ListeningWorkload) -> BTreeMap<String, u64> {
        let mut errors = self.errors.clone();

        // `NOGROUP` says that a stream's consumer group is missing. If a worker reads such a group
        // and a web server does not, the error is the worker's.
        let only_others_read_groups = !workload.reads_consumer_group()
            && self.workloads.iter().any(ListeningWorkload::reads_consumer_group);
        if only_others_read_groups {
            errors.remove("NOGROUP");
        }
        errors
    }
}

/// The record of one watched workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListeningWorkload {
    /// Kind, namespace and name.
    pub workload: [String; 3],
    /// The restart policy, in the terms of Compose.
    pub restart: Restart,
    /// How long the startup probe lets the workload take to start.
    pub startup_ms: u64,
    /// How long the liveness probe takes to restart the workload.
    pub liveness_ms: u64,
    /// Why the workload cannot be watched at all; `None` if it can.
    pub obstacle: Option<String>,
    /// The samples before the fault. Times count from the start of the workload.
    pub before: Vec<ListeningSample>,
    /// The samples after the fault. Times count from the recovery of Redis.
    pub after: Vec<ListeningSample>,
    /// The databases in which the workload asked for jobs before the fault.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub databases: BTreeSet<u64>,
    /// A database in which the workload has asked for jobs since the fault, and which is not in
    /// `databases`. A worker that used database 2 and reconnects to database 0 finds no jobs there,
    /// so that does not count as listening.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wrong_database: Option<u64>,
    /// The latest reason why one of its containers did not run. Unlike `obstacle`, this does not
    /// keep the workload from being watched.
    pub trouble: Option<String>,
    /// The code with which one of its containers last exited, if any has.
    pub last_exit: Option<i32>,
    /// The latest command of each connection.
    pub commands: Vec<String>,
    /// The last lines of the log, without passwords.
    pub log: Vec<String>,
}

impl ListeningWorkload {
    pub fn key(&self) -> ObjectKey {
        let [kind, namespace, name] = self.workload.clone();
        ObjectKey { kind, namespace, name }
    }

    fn reads_consumer_group(&self) -> bool {
        self.commands.iter().any(|command| command == "XREADGROUP")
    }
}

/// All pods of a workload at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListeningSample {
    pub at_ms: u64,
    #[serde(flatten)]
    pub level: ListeningLevel,
    pub connections: usize,
    /// Seconds since a connection last asked for a job. This covers only connections that are not
    /// blocked and whose last command was a pop, such as those of a worker that polls with `LPOP`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub popped_s: Option<u64>,
    pub restarts: u64,
    pub pods: SlowestPodState,
}

/// The state of the workload's slowest pod, ordered from least to most advanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SlowestPodState {
    /// The pod is not in the phase `Running`.
    #[default]
    Down,
    /// A container has exited and waits for its next start.
    BackingOff,
    /// The containers run, but the pod is not ready.
    Running,
    /// The pod is ready, but has no connection to Redis.
    Ready,
    /// The pod has a connection to Redis, whether it is ready or not.
    Connected,
}

/// The number of blocked connections and subscriptions of a workload or a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListeningLevel {
    /// Connections that wait for a job.
    pub blocked: u64,
    /// Channels and patterns.
    pub subscriptions: u64,
}

impl ListeningLevel {
    /// Whether there is at least one blocked connection or subscription.
    pub fn listens(self) -> bool {
        self != Self::default()
    }

    /// Whether both counts are at least those of `other`.
    pub(super) fn reaches(self, other: Self) -> bool {
        self.blocked >= other.blocked && self.subscriptions >= other.subscriptions
    }
}

impl fmt::Display for ListeningLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let blocked = count_with_noun(self.blocked, "blocked connection");
        let subscriptions = count_with_noun(self.subscriptions, "subscription");
        write!(f, "{blocked} and {subscriptions}")
    }
}

/// Formats a count, as in `1 subscription` or `2 subscriptions`.
fn count_with_noun(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// A line of `CLIENT LIST`.
#[derive(Debug, PartialEq)]
pub struct ClientListEntry<'l> {
    pub ip: &'l str,
    pub command: &'l str,
    pub database: u64,
    pub level: ListeningLevel,
    /// Seconds since the connection asked for a job. `None` if it is blocked, or if its last
    /// command was not a pop.
    pub seconds_since_pop: Option<u64>,
}

impl<'l> ClientListEntry<'l> {
    pub fn asks_for_jobs(&self) -> bool {
        self.level.blocked > 0 || self.seconds_since_pop.is_some()
    }

    pub fn parse(line: &'l str) -> Option<Self> {
        let (host, _port) = client_field(line, "addr")?.rsplit_once(':')?;
        let ip = host.trim_matches(['[', ']']).trim_start_matches("::ffff:");
        let command = client_field(line, "cmd")?;

        // The flag `b` means that the connection is blocked. A client in `WAIT` or in a paused
        // write has it too, so it shows a wait for a job only if the command is a pop.
        let is_pop = BLOCKING_POPS.contains(&command) || OTHER_POPS.contains(&command);
        let is_blocked = is_pop && client_field(line, "flags")?.contains('b');
        let subscriptions =
            client_number(line, "sub") + client_number(line, "psub") + client_number(line, "ssub");

        Some(Self {
            ip,
            command,
            database: client_number(line, "db"),
            level: ListeningLevel { blocked: is_blocked.into(), subscriptions },
            seconds_since_pop: (is_pop && !is_blocked).then(|| client_number(line, "idle")),
        })
    }
}

/// Returns the value of `name=value` in a line of `CLIENT LIST`.
fn client_field<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    line.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Returns a numeric field of a line of `CLIENT LIST`, or 0 if it is missing or invalid.
fn client_number(line: &str, name: &str) -> u64 {
    client_field(line, name).and_then(|value| value.parse::<u32>().ok()).map_or(0, u64::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn a_connection_is_read_whatever_its_name(
            ip in "10\\.0\\.0\\.[0-9]|fd00::[0-9]", name in "(sub=7|flags=b|[!-~]{0,9})", flags in "[NbP]", command in "brpop|xreadgroup|wait",
            sub in 0..9u64, psub in 0..9u64,
        ) {
            let host = if ip.contains(':') { format!("[{ip}]") } else { ip.clone() };
            let line = format!("id=3 laddr=10.9.9.9:6379 addr={host}:4711 name={name} idle=2 db=3 flags={flags} psub={psub} sub={sub} cmd={command}");
            let (pops, is_blocked) = (command != "wait", flags == "b");
            let level = ListeningLevel { blocked: (pops && is_blocked).into(), subscriptions: sub + psub };
            prop_assert_eq!(ClientListEntry::parse(&line), Some(ClientListEntry { ip: &ip, command: &command, database: 3, level, seconds_since_pop: (pops && !is_blocked).then_some(2) }));
        }
    }
}
