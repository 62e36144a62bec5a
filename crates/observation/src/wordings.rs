//! Recognises the log messages of Redis, Valkey and Sentinel.
//!
//! A message is worded differently in different versions. The table below gives each meaning a
//! variant of [`Logged`], and lists all its known wordings. The rules that explain a failure read
//! logs only for facts that `INFO` and the roles do not show.

use super::observation::ContainerLog;

/// Defines [`Logged`] from rows of the form `Variant: [texts], [situations];`.
///
/// The texts are the wordings of the message in all versions. The situations name logs that the
/// script `ci/record-logs` has recorded, and in which every version logs one of these texts. Only
/// tests use the situations.
macro_rules! wordings {
    ($($meaning:ident: $texts:expr, $situations:expr;)+) => {
        /// The meaning of a log line.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Logged {
            $($meaning,)+
        }

        impl Logged {
            #[cfg(test)]
            const RECORDED: &[(Self, &[&str])] = &[$((Self::$meaning, &$situations),)+];

            fn texts(self) -> &'static [&'static str] {
                match self {
                    $(Self::$meaning => &$texts,)+
                }
            }
        }
    };
}

wordings! {
    Started: ["just started"], ["first-start", "handover"];
    Initialized: ["Server initialized"], ["first-start"];
    Ready: ["Ready to accept", "ready to accept"], ["first-start"];
    DataLoaded: ["DB loaded from"], ["start-with-snapshot", "start-with-append-only"];
    SnapshotLoaded: ["DB loaded from disk"], ["start-with-snapshot"];
    NoKeysLoaded: ["keys loaded: 0,"], ["full-sync"];
    AppendOnlyCreated: ["Creating AOF base file"], ["first-start-append-only"];
    // Redis denies a command while it replays its append-only file. Only some versions have this
    // bug, so no situation is listed.
    ReplayDenied: ["AOF-loading-client: '-NOPERM"], [];
    UnreadableFormat:
        [
            "Can't handle RDB format version",
            "Wrong signature trying to load",
            "Unknown RDB encoding type",
            "Unknown RDB string encoding",
        ],
        ["newer-format"];

    ConfigError: ["*** FATAL"], ["unresolved-master"];
    UnknownSetting: ["Bad directive", "Unresolved Configuration"], ["unknown-setting"];
    RefusedLine: [REFUSED_LINE], ["unknown-setting", "unresolved-master"];
    ModuleNotOpened: [" failed to load: "], ["missing-module"];
    // Only some builds lack defragmentation, so no situation is listed.
    NotInBuild: ["defragmentation cannot be enabled"], [];
    // Redis 5 does not say why it cannot open a file. "Is a directory" is listed because mounting a
    // single file that is missing creates a directory.
    MissingFile: ["No such file", "no such file", "can't open config file", "Is a directory"], [];
    // Only Redis 8.12 and later refuse that, so no situation is listed.
    UnprotectedBus: ["leaves the cluster bus port"], [];
    ModuleAborts: ["Can't load module from"], ["missing-module"];

    Sigterm: ["Received SIGTERM"], ["shutdown"];
    ShutdownBegins: ["User requested shutdown"], ["shutdown"];
    FinalSave: ["Saving the final RDB"], ["shutdown"];
    Saved: ["DB saved on disk"], ["shutdown"];
    Exits: ["ready to exit"], ["shutdown"];
    FinalSaveFailed: ["Error trying to save"], ["full-volume"];
    ChildKilled: ["terminated by signal 9"], ["child-killed"];
    NoSpace: ["No space left", "Short write"], ["full-volume"];
    NotPermitted: ["Permission denied", "Read-only file system"], ["read-only-volume"];
    DataFile:
        [
            "RDB",
            ".rdb",
            "AOF",
            "append-only",
            "append only",
            "appendonly",
            "acquire a lock",
            "chdir",
        ],
        ["read-only-volume"];

    FullResync: ["Full resync from", "PSYNC is not possible"], ["full-sync"];
    InSync: ["Finished with success", "Successful partial"], ["full-sync", "partial-sync"];
    MasterUnreachable:
        [
            "Unable to connect to",
            "Error condition on socket",
            "Timeout connecting",
            "Error reply to PING",
        ],
        ["master-down"];
    LoginRefused: ["NOAUTH", "Unable to AUTH"], ["no-password", "wrong-password"];
    PasswordRefused: ["Unable to AUTH"], ["wrong-password"];

    SentinelId: ["Sentinel ID is"], ["handover"];
    UnresolvedMaster: ["Can't resolve"], ["unresolved-master"];
    ConfigNotWritable: ["is not writable"], ["read-only-sentinel"];
    FailoverRequested: ["user requested FAILOVER"], ["handover"];
    NotElected: ["-failover-abort-not-elected"], ["sentinel-outvoted"];
    NoGoodReplica: ["-failover-abort-no-good"], ["sentinel-alone"];
}

/// A server logs this before it quotes a config line that it refuses.
const REFUSED_LINE: &str = ">>> '";
/// How many lines at the end of a log cover a replica's latest attempt to sync. An attempt takes
/// about ten.
const SYNC_ATTEMPT_LINES: usize = 12;

impl Logged {
    /// Whether the log line contains any wording of this meaning.
    pub fn is_in(self, line: &str) -> bool {
        self.texts().iter().any(|text| line.contains(text))
    }
}

/// Returns one piece of the log for each config line that the server refused. A piece starts with
/// the quoted line, and continues up to the next refused line.
pub fn refused_lines(log: &str) -> impl Iterator<Item = &str> {
    log.split(REFUSED_LINE).skip(1)
}

impl ContainerLog {
    /// Returns the last line with this meaning.
    pub fn find(&self, meaning: Logged) -> Option<&str> {
        self.lines.iter().map(String::as_str).rfind(|line| meaning.is_in(line))
    }

    pub fn has(&self, meaning: Logged) -> bool {
        self.find(meaning).is_some()
    }

    /// Whether the master refused this replica's login at its latest attempt to sync.
    pub fn ends_with_refused_login(&self) -> bool {
        for line in self.lines.iter().rev().take(SYNC_ATTEMPT_LINES) {
            if Logged::FullResync.is_in(line) || Logged::InSync.is_in(line) {
                return false;
            }
            if Logged::LoginRefused.is_in(line) {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::Logged;

    /// What a similar situation must not be taken for.
    const ABSENT: &[(Logged, &str)] = &[
        (Logged::DataLoaded, "first-start"),
        (Logged::DataLoaded, "first-start-append-only"),
        (Logged::SnapshotLoaded, "start-with-append-only"),
        (Logged::AppendOnlyCreated, "start-with-append-only"),
        (Logged::Ready, "newer-format"),
        (Logged::Saved, "full-volume"),
        (Logged::Exits, "full-volume"),
        (Logged::FullResync, "partial-sync"),
        (Logged::FullResync, "no-password"),
        (Logged::PasswordRefused, "no-password"),
        (Logged::FailoverRequested, "sentinel-alone"),
    ];

    #[rstest::rstest]
    fn each_meaning_is_recognised_in_the_logs_of(
        #[values("redis-7.0.15", "redis-8.2.3", "redis-8.8.0", "valkey-9.1.0")] server: &str,
    ) {
        let recording = redis_conformance_testing::read(format!("fixtures/logs/{server}.txt"));
        let log = |situation: &str| {
            recording
                .split("== ")
                .find_map(|part| part.strip_prefix(situation)?.strip_prefix('\n'))
                .expect(situation)
        };
        for (meaning, situations) in Logged::RECORDED {
            for situation in *situations {
                assert!(meaning.is_in(log(situation)), "{meaning:?} is not in {situation}");
            }
        }
        for (meaning, situation) in ABSENT {
            assert!(!meaning.is_in(log(situation)), "{meaning:?} is in {situation}");
        }
    }
}
