//! What Redis showed of each application before and after a fault. It is plain data, and a part of
//! the observation.

use crate::manifest::{ObjectKey, compose::Restart};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The commands that wait for a job.
pub(super) const BLOCKING_POPS: [&str; 8] =
    ["blmove", "blmpop", "blpop", "brpop", "brpoplpush", "bzmpop", "bzpopmax", "bzpopmin"];
/// The other commands that take one. Those of streams may wait too.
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

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Listening {
    pub(crate) workloads: Vec<Listener>,
    /// An address that listened before the fault and belongs to no watched pod.
    pub(crate) other_address: Option<String>,
    /// Redis had served a blocking pop before the fault.
    pub(crate) served_pops: bool,
    /// The errors that Redis has replied to applications, by their first word.
    pub(crate) errors: BTreeMap<String, u64>,
    /// The run deleted the data files.
    pub(crate) was_emptied: bool,
}

impl Listening {
    /// The errors that may be this workload's. Redis does not count them by client.
    pub(crate) fn errors_of(&self, listener: &Listener) -> BTreeMap<String, u64> {
        let reads_group =
            |one: &Listener| one.commands.iter().any(|command| command == "XREADGROUP");
        let mut errors = self.errors.clone();
        errors.retain(|code, _| {
            code != "NOGROUP" || reads_group(listener) || !self.workloads.iter().any(reads_group)
        });
        errors
    }
}

/// One workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Listener {
    /// Kind, namespace and name.
    pub(crate) workload: [String; 3],
    pub(crate) restart: Restart,
    /// How long its startup probe lets it start.
    pub(crate) startup_ms: u64,
    /// How long its liveness probe takes to restart it.
    pub(crate) liveness_ms: u64,
    /// Why it cannot be watched.
    pub(crate) obstacle: Option<String>,
    /// Times count from its start.
    pub(crate) before: Vec<Sample>,
    /// Times count from the recovery of Redis.
    pub(crate) after: Vec<Sample>,
    /// The databases in which it asked for jobs before the fault.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) databases: BTreeSet<u64>,
    /// Another one, in which it has asked since. That does not count as listening.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) wrong_database: Option<u64>,
    /// The latest reason why one of its containers did not run.
    pub(crate) trouble: Option<String>,
    pub(crate) last_exit: Option<i32>,
    /// The latest command of each connection.
    pub(crate) commands: Vec<String>,
    /// The last lines, without passwords.
    pub(crate) log: Vec<String>,
}

impl Listener {
    pub(crate) fn key(&self) -> ObjectKey {
        let [kind, namespace, name] = self.workload.clone();
        ObjectKey { kind, namespace, name }
    }
}

/// All pods of a workload at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Sample {
    pub(crate) at_ms: u64,
    #[serde(flatten)]
    pub(crate) level: Level,
    pub(crate) connections: usize,
    /// Seconds since a connection that is not blocked asked for a job, if that was its last
    /// command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) popped_s: Option<u64>,
    pub(crate) restarts: u64,
    pub(crate) pods: Pods,
}

/// How far the slowest pod is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Pods {
    #[default]
    Down,
    /// A container has exited and waits for its next start.
    BackingOff,
    Running,
    Ready,
    Connected,
}

/// How much a workload listens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Level {
    /// Connections that wait for a job.
    pub(crate) blocked: u64,
    /// Channels and patterns.
    pub(crate) subscriptions: u64,
}

impl Level {
    pub(crate) fn listens(self) -> bool {
        self != Self::default()
    }

    pub(super) fn reaches(self, other: Self) -> bool {
        self.blocked >= other.blocked && self.subscriptions >= other.subscriptions
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |count, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        write!(
            f,
            "{} and {}",
            counted(self.blocked, "blocked connection"),
            counted(self.subscriptions, "subscription")
        )
    }
}

/// A line of `CLIENT LIST`.
#[derive(Debug, PartialEq)]
pub(super) struct Connection<'l> {
    pub(super) ip: &'l str,
    pub(super) command: &'l str,
    pub(super) database: u64,
    pub(super) level: Level,
    pub(super) popped_s: Option<u64>,
}

impl<'l> Connection<'l> {
    pub(super) fn asks_for_jobs(&self) -> bool {
        self.level.blocked > 0 || self.popped_s.is_some()
    }

    pub(super) fn parse(line: &'l str) -> Option<Self> {
        let field = |name: &str| {
            line.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
        };
        let number =
            |name| field(name).and_then(|value| value.parse::<u32>().ok()).map_or(0, u64::from);
        let (ip, command) = (
            field("addr")?
                .rsplit_once(':')?
                .0
                .trim_matches(['[', ']'])
                .trim_start_matches("::ffff:"),
            field("cmd")?,
        );
        // `WAIT` and a paused write have the flag too.
        let pops = BLOCKING_POPS.contains(&command) || OTHER_POPS.contains(&command);
        let is_blocked = pops && field("flags")?.contains('b');
        let level = Level {
            blocked: is_blocked.into(),
            subscriptions: number("sub") + number("psub") + number("ssub"),
        };
        Some(Self {
            ip,
            command,
            database: number("db"),
            level,
            popped_s: (pops && !is_blocked).then(|| number("idle")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn a_connection_is_read_whatever_its_name(
            ip in "10\\.0\\.0\\.[0-9]|fd00::[0-9]", name in "(sub=7|flags=b|[!-~]{0,9})", flags in "[NbP]", command in "brpop|xreadgroup|wait",
            sub in 0..9u64, psub in 0..9u64,
        ) {
            let host = if ip.contains(':') { format!("[{ip}]") } else { ip.clone() };
            let line = format!("id=3 laddr=10.9.9.9:6379 addr={host}:4711 name={name} idle=2 db=3 flags={flags} psub={psub} sub={sub} cmd={command}");
            let (pops, is_blocked) = (command != "wait", flags == "b");
            let level = Level { blocked: (pops && is_blocked).into(), subscriptions: sub + psub };
            prop_assert_eq!(Connection::parse(&line), Some(Connection { ip: &ip, command: &command, database: 3, level, popped_s: (pops && !is_blocked).then_some(2) }));
        }
    }
}
