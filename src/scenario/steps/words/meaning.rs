//! Tables that say how to interpret the value of a command, a setting or a field.
//!
//! A number alone is not enough for a check. `TTL` counts seconds, replies -2 for a missing key,
//! and -1 for a key that never expires. In each table, a row begins with the names that it applies
//! to, separated by spaces.

use super::amount::Unit;

/// The value that stands for "absent". Nil and an empty list always do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Nothing {
    /// It is not known: perhaps 0, perhaps a negative number.
    Unknown,
    /// Only nil and an empty list.
    Nil,
    /// Nil means "not done", and is an answer like any other.
    Declined,
    /// The value counts things, and a count below this number means that some are absent.
    Below(usize),
    /// This value says that there is no such key.
    NoKey(&'static str),
    /// This value says that a setting is not set.
    Unset(&'static str),
    /// There is always a value.
    Never,
}

/// How to interpret the values of one command, setting or field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::scenario::steps) struct Meaning {
    pub(in crate::scenario::steps) unit: Unit,
    pub(in crate::scenario::steps) nothing: Nothing,
    /// Numbers that are not amounts, each with its explanation.
    pub(in crate::scenario::steps) specials: &'static [(&'static str, &'static str)],
    /// The possible values of a flag, separated by spaces.
    pub(in crate::scenario::steps) choices: &'static str,
}

pub(in crate::scenario::steps) const NO_SUCH_KEY: &str = "there is no such key";

const SECONDS: Unit = Unit::Time(1.0);
const MILLISECONDS: Unit = Unit::Time(1e-3);
const MICROSECONDS: Unit = Unit::Time(1e-6);
const BYTES: Unit = Unit::Size(1.0);

// The base meanings from which the rows of the tables are built.
const VALUE: Meaning = Meaning { nothing: Nothing::Nil, ..Meaning::UNKNOWN };
const COUNT: Meaning = Meaning { unit: Unit::Plain, nothing: Nothing::Below(1), ..VALUE };
const EXPIRY: Meaning = Meaning {
    nothing: Nothing::NoKey("-2"),
    specials: &[("-1", "the key never expires"), ("-2", NO_SUCH_KEY)],
    ..VALUE
};
const SETTING: Meaning = Meaning { nothing: Nothing::Never, choices: "yes no", ..VALUE };
const LIMIT: Meaning = Meaning {
    nothing: Nothing::Unset("0"),
    specials: &[("0", "there is no limit"), ("0B", "there is no limit")],
    ..VALUE
};
const SWITCH: Meaning = Meaning { specials: &[("0", "it is off")], ..LIMIT };
const ROLES: &str = "master slave sentinel";
const POLICIES: &str = "noeviction allkeys-lru allkeys-lfu allkeys-lrm allkeys-random \
                        volatile-lru volatile-lfu volatile-lrm volatile-random volatile-ttl";

/// The replies of commands. A subcommand is written as `MEMORY|USAGE`.
const COMMANDS: &[(&str, Meaning)] = &[
    (
        "EXISTS HEXISTS SISMEMBER SMISMEMBER SCRIPT|EXISTS BF.EXISTS",
        Meaning { choices: "0 1", ..COUNT },
    ),
    ("DBSIZE HLEN LLEN PFCOUNT SCARD TOUCH XLEN ZCARD ZCOUNT ZLEXCOUNT SLOWLOG|LEN", COUNT),
    ("STRLEN HSTRLEN", Meaning { unit: BYTES, ..COUNT }),
    ("TTL HTTL", Meaning { unit: SECONDS, ..EXPIRY }),
    ("PTTL HPTTL", Meaning { unit: MILLISECONDS, ..EXPIRY }),
    ("EXPIRETIME PEXPIRETIME HEXPIRETIME HPEXPIRETIME", Meaning { unit: Unit::Plain, ..EXPIRY }),
    (
        "TYPE",
        Meaning {
            nothing: Nothing::NoKey("none"),
            choices: "none string list set zset hash stream vectorset ReJSON-RL",
            ..VALUE
        },
    ),
    ("ROLE", Meaning { choices: ROLES, ..Meaning::UNKNOWN }),
    ("MEMORY|USAGE", Meaning { unit: BYTES, ..VALUE }),
    ("OBJECT|IDLETIME", Meaning { unit: SECONDS, ..VALUE }),
    ("GET HGET HMGET LPOS MGET OBJECT ZMSCORE ZRANK ZREVRANK ZSCORE", VALUE),
    ("SET", Meaning { nothing: Nothing::Declined, ..VALUE }),
    ("INCR INCRBY DECR DECRBY HINCRBY", Meaning { nothing: Nothing::Never, ..VALUE }),
    ("LASTSAVE", Meaning { unit: Unit::Plain, nothing: Nothing::Never, ..VALUE }),
];

/// Settings, and the fields of `INFO`, `SENTINEL`, `XINFO` and `CLIENT`. A `-` also stands for `_`.
const SETTINGS_AND_FIELDS: &[(&str, Meaning)] = &[
    (
        "aclfile bind cluster-announce-hostname cluster-announce-ip logfile masterauth masteruser \
         notify-keyspace-events pidfile primaryauth primaryuser replica-announce-ip replicaof \
         requirepass save slave-announce-ip slaveof tls-ca-cert-dir tls-ca-cert-file \
         tls-cert-file tls-ciphers tls-ciphersuites tls-client-cert-file tls-client-key-file \
         tls-key-file tls-protocols unixsocket announce-ip sentinel-pass sentinel-user",
        Meaning { nothing: Nothing::Unset(""), ..VALUE },
    ),
    (
        "port tls-port min-replicas-to-write min-slaves-to-write",
        Meaning { nothing: Nothing::Unset("0"), ..VALUE },
    ),
    (
        "maxmemory maxmemory-clients maxmemory-human redis-memory-max-bytes redis-config-maxmemory",
        Meaning { unit: BYTES, ..LIMIT },
    ),
    ("timeout repl-backlog-ttl", Meaning { unit: SECONDS, ..LIMIT }),
    ("tcp-keepalive min-replicas-max-lag min-slaves-max-lag", Meaning { unit: SECONDS, ..SWITCH }),
    (
        "latency-monitor-threshold busy-reply-threshold lua-time-limit",
        Meaning { unit: MILLISECONDS, ..SWITCH },
    ),
    ("auto-aof-rewrite-percentage", Meaning { unit: Unit::Percent, ..SWITCH }),
    (
        "slowlog-log-slower-than",
        Meaning {
            unit: MICROSECONDS,
            nothing: Nothing::Unset("-1"),
            specials: &[("-1", "it is off")],
            ..VALUE
        },
    ),
    (
        "master-last-io-seconds-ago",
        Meaning { unit: SECONDS, specials: &[("-1", "the link is down")], ..SETTING },
    ),
    (
        "avg-ttl",
        Meaning {
            unit: MILLISECONDS,
            specials: &[("0", "no key expires, or Redis has sampled none yet")],
            ..SETTING
        },
    ),
    (
        "cluster-node-timeout failover-timeout inactive info-refresh last-hello-message \
         last-ok-ping-reply last-ping-reply last-ping-sent master-link-down-time \
         role-reported-time",
        Meaning { unit: MILLISECONDS, ..SETTING },
    ),
    (
        "age idle lag repl-diskless-sync-delay repl-ping-replica-period repl-ping-slave-period \
         repl-timeout shutdown-timeout tls-session-cache-timeout used-cpu-sys used-cpu-user",
        Meaning { unit: SECONDS, ..SETTING },
    ),
    ("rdb-last-save-time", Meaning { unit: Unit::Plain, ..SETTING }),
    ("lfu-decay-time", Meaning { unit: Unit::Time(60.0), ..SWITCH }),
    (
        "aof-base-size aof-buffer-length aof-current-size aof-last-cow-size \
         auto-aof-rewrite-min-size client-query-buffer-limit client-recent-max-input-buffer \
         client-recent-max-output-buffer hash-max-listpack-value omem proto-max-bulk-len qbuf \
         rdb-last-cow-size repl-backlog-histlen repl-backlog-size peak.allocated total.allocated \
         overhead.total",
        Meaning { unit: BYTES, ..SETTING },
    ),
    ("maxmemory-policy", Meaning { choices: POLICIES, ..SETTING }),
    ("appendfsync", Meaning { choices: "always everysec no", ..SETTING }),
    ("loglevel", Meaning { choices: "debug verbose notice warning nothing", ..SETTING }),
    ("tls-auth-clients", Meaning { choices: "yes no optional", ..SETTING }),
    (
        "enable-debug-command enable-module-command enable-protected-configs",
        Meaning { choices: "yes no local", ..SETTING },
    ),
    ("oom-score-adj sanitize-dump-payload supervised", Meaning { choices: "", ..SETTING }),
    ("role role-reported", Meaning { choices: ROLES, ..SETTING }),
    ("master-link-status", Meaning { choices: "up down", ..SETTING }),
    ("cluster-state", Meaning { choices: "ok fail", ..SETTING }),
    (
        "aof-last-bgrewrite-status aof-last-write-status rdb-last-bgsave-status",
        Meaning { choices: "ok err", ..SETTING },
    ),
];

/// Words that give a unit to the name that contains them. The first matching row counts.
const UNIT_WORDS: &[(&str, Unit)] = &[
    ("ratio timestamp unixtime epoch at", Unit::Plain),
    ("perc percent percentage", Unit::Percent),
    ("ns nanos nanoseconds", Unit::Time(1e-9)),
    ("us usec micros microseconds", MICROSECONDS),
    ("ms msec millis milliseconds pttl", MILLISECONDS),
    ("s sec secs seconds", SECONDS),
    ("mins minutes", Unit::Time(60.0)),
    ("hours", Unit::Time(3600.0)),
    ("days", Unit::Time(86_400.0)),
    ("kb kib kilobytes", Unit::Size(1024.0)),
    ("mb mib megabytes", Unit::Size(1_048_576.0)),
    ("gb gib gigabytes", Unit::Size(1_073_741_824.0)),
    ("bytes", BYTES),
];

/// Whole names that have a unit by a standard or by custom.
const UNIT_NAMES: &[(&str, Unit)] =
    &[("expires-in ratelimit-reset access-control-max-age", SECONDS), ("content-length", BYTES)];

/// Words in a name that suggest a time, but do not give its unit.
const TIME_WORDS: &str =
    "after age delay duration expiry interval keepalive lag lifetime period time timeout ttl";

/// Whether `name` is in the space-separated list `names`.
pub(super) fn is_among(names: &str, name: &str) -> bool {
    names.split_ascii_whitespace().any(|listed| listed == name)
}

/// Returns the value of the first row that lists this name.
pub(super) fn row_of<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    table.iter().find(|(names, _)| is_among(names, name)).map(|(_, row)| *row)
}

impl Meaning {
    /// The meaning of a name that is in no table.
    pub(in crate::scenario::steps) const UNKNOWN: Self =
        Self { unit: Unit::Unknown, nothing: Nothing::Unknown, specials: &[], choices: "" };

    /// Looks up the reply of a command by its upper-case name.
    pub(super) fn of_command(name: &str) -> Option<Self> {
        row_of(COMMANDS, name)
    }

    /// Looks up a Redis setting. A name with dots is also looked up by its last part.
    pub(in crate::scenario::steps) fn of_setting(name: &str) -> Self {
        let name = kebab_case(name);
        let last_part = name.rsplit('.').next().unwrap_or_default();
        row_of(SETTINGS_AND_FIELDS, &name)
            .or_else(|| row_of(SETTINGS_AND_FIELDS, last_part))
            .unwrap_or_else(|| Self { unit: Self::of_resource(&name).unit, ..SETTING })
    }

    /// Looks up a field that Redis itself names in its reply to this command.
    pub(in crate::scenario::steps) fn of_report(command: &str, name: &str) -> Self {
        match (command, name) {
            ("CONFIG", _) => Self::of_setting(name),
            ("XINFO", "idle") => Self { unit: MILLISECONDS, ..VALUE },
            ("XINFO", "lag") => Self { unit: Unit::Plain, ..VALUE },
            _ => Self { nothing: Nothing::Nil, ..Self::of_setting(name) },
        }
    }

    /// Derives the meaning from the name of a field of Redis, Kubernetes or Compose, which all
    /// count memory in bytes.
    pub(in crate::scenario::steps) fn of_resource(name: &str) -> Self {
        let is_size =
            kebab_case(name).split('-').any(|word| is_among("mem memory storage shm", word));
        let default_unit = if is_size { BYTES } else { Unit::Unknown };
        Self { unit: unit_in(name).unwrap_or(default_unit), ..VALUE }
    }

    /// Derives the meaning from the name of an HTTP header.
    pub(in crate::scenario::steps) fn of_header(name: &str) -> Self {
        if is_among("age retry-after ttl", &name.to_lowercase()) {
            Self { unit: SECONDS, ..VALUE }
        } else {
            Self::of_field(name)
        }
    }

    /// Derives the meaning from the name that an application has given to a field.
    pub(in crate::scenario::steps) fn of_field(name: &str) -> Self {
        let unit = unit_in(name).unwrap_or(Unit::Unknown);
        Self { unit, ..VALUE }
    }

    /// Explains a special number, such as a `TTL` of -1, which lies in no range. `None` for an
    /// ordinary value.
    pub(in crate::scenario::steps) fn special(self, actual: &str) -> Option<&'static str> {
        if let Some(&(_, explanation)) = self.specials.iter().find(|(number, _)| *number == actual)
        {
            return Some(explanation);
        }

        let is_negative_time = matches!(self.unit, Unit::Time(_)) && actual.starts_with('-');
        is_negative_time.then_some("a negative time stands for never")
    }

    pub(in crate::scenario::steps) fn is_choice(self, text: &str) -> bool {
        self.choices.split_ascii_whitespace().any(|choice| choice.eq_ignore_ascii_case(text))
    }
}

/// Returns the unit that a name suggests, such as milliseconds for `TTL_MS`.
fn unit_in(name: &str) -> Option<Unit> {
    let name = kebab_case(name);
    // `ops_per_sec` is not a time.
    let words: Vec<&str> = name.split(['-', '.']).take_while(|word| *word != "per").collect();

    // The first word of `US_SESSION_TTL` or `MS_GRAPH_TTL` is not a unit.
    let has_prefix = words.len() > 1 && words[0].len() <= 2;
    let candidates = if has_prefix { &words[1..] } else { &words[..] };
    for &(unit_words, unit) in UNIT_WORDS {
        if candidates.iter().any(|word| is_among(unit_words, word)) {
            return Some(unit);
        }
    }

    if let Some(unit) = row_of(UNIT_NAMES, &name) {
        return Some(unit);
    }

    let is_time = words.iter().any(|word| is_among(TIME_WORDS, word));
    is_time.then_some(Unit::UnknownTime)
}

/// Converts a name to kebab case: `ttlMs` and `TTL_MS` become `ttl-ms`. The labels of a metric are
/// left out.
fn kebab_case(name: &str) -> String {
    let mut converted = String::new();
    let mut previous = '-';
    for letter in name.chars().take_while(|letter| *letter != '{') {
        if letter.is_uppercase() && previous.is_lowercase() {
            converted.push('-');
        }
        converted.push(if letter == '_' { '-' } else { letter.to_ascii_lowercase() });
        previous = letter;
    }
    converted
}
