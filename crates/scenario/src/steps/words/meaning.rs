//! Tables that tell the checking steps how to interpret the reply to a Redis command, or the value
//! of a setting or a field.
//!
//! A number alone is not enough for a check. `TTL` counts seconds, replies -2 for a missing key,
//! and -1 for a key that never expires. In each table, a row begins with the names that it applies
//! to, separated by spaces.

use super::amount::ImplicitUnit;

/// How a reply says that something is absent, for checks such as `the answer is absent`. Nil and an
/// empty list usually say so, and some commands and settings have a further value for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum AbsenceMarker {
    /// It is not known whether another value stands for "absent". Perhaps 0 or a negative number
    /// does.
    Unknown,
    /// Only nil and an empty list stand for "absent".
    Nil,
    /// Nil means "not done", and is an answer like any other. `SET … NX` replies so if the key
    /// exists.
    Declined,
    /// The value counts things, and a count below this number means that some are absent. For
    /// `EXISTS a b`, the number is 2.
    Below(usize),
    /// This value says that there is no such key, as -2 does for `TTL`.
    NoKey(&'static str),
    /// This value says that a setting is not set, as 0 does for `maxmemory`.
    Unset(&'static str),
    /// There is always a value.
    Never,
}

/// How to interpret the values of one command, setting or field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::steps) struct ValueMeaning {
    pub(in crate::steps) unit: ImplicitUnit,
    pub(in crate::steps) absence_marker: AbsenceMarker,
    /// Numbers that are not amounts, each with its explanation.
    pub(in crate::steps) special_numbers: &'static [(&'static str, &'static str)],
    /// The possible values of a setting or field that has only a few, separated by spaces.
    pub(in crate::steps) choices: &'static str,
}

pub(in crate::steps) const NO_SUCH_KEY: &str = "there is no such key";

const SECONDS: ImplicitUnit = ImplicitUnit::Time(1.0);
const MILLISECONDS: ImplicitUnit = ImplicitUnit::Time(1e-3);
const MICROSECONDS: ImplicitUnit = ImplicitUnit::Time(1e-6);
const BYTES: ImplicitUnit = ImplicitUnit::Size(1.0);

// The base meanings from which the rows of the tables are built.

/// A value without a known unit, which is absent only if it is nil or an empty list.
const VALUE: ValueMeaning =
    ValueMeaning { absence_marker: AbsenceMarker::Nil, ..ValueMeaning::UNKNOWN };
/// A number of things, which are absent if it is 0.
const COUNT: ValueMeaning =
    ValueMeaning { unit: ImplicitUnit::Plain, absence_marker: AbsenceMarker::Below(1), ..VALUE };
/// The time to live of a key, or the time at which it expires.
const EXPIRY: ValueMeaning = ValueMeaning {
    absence_marker: AbsenceMarker::NoKey("-2"),
    special_numbers: &[("-1", "the key never expires"), ("-2", NO_SUCH_KEY)],
    ..VALUE
};
/// A setting or field that always has a value. Unless a row says otherwise, its `choices` are `yes`
/// and `no`, as for most settings whose value is a word.
const SETTING: ValueMeaning =
    ValueMeaning { absence_marker: AbsenceMarker::Never, choices: "yes no", ..VALUE };
/// A limit for which 0 means that there is none.
const LIMIT: ValueMeaning = ValueMeaning {
    absence_marker: AbsenceMarker::Unset("0"),
    special_numbers: &[("0", "there is no limit"), ("0B", "there is no limit")],
    ..VALUE
};
/// A threshold for which 0 turns the feature off.
const SWITCH: ValueMeaning = ValueMeaning { special_numbers: &[("0", "it is off")], ..LIMIT };
const ROLES: &str = "master slave sentinel";
const POLICIES: &str = "noeviction allkeys-lru allkeys-lfu allkeys-lrm allkeys-random \
                        volatile-lru volatile-lfu volatile-lrm volatile-random volatile-ttl";

/// The replies of commands. A subcommand is written as `MEMORY|USAGE`.
const COMMANDS: &[(&str, ValueMeaning)] = &[
    (
        "EXISTS HEXISTS SISMEMBER SMISMEMBER SCRIPT|EXISTS BF.EXISTS",
        ValueMeaning { choices: "0 1", ..COUNT },
    ),
    ("DBSIZE HLEN LLEN PFCOUNT SCARD TOUCH XLEN ZCARD ZCOUNT ZLEXCOUNT SLOWLOG|LEN", COUNT),
    ("STRLEN HSTRLEN", ValueMeaning { unit: BYTES, ..COUNT }),
    ("TTL HTTL", ValueMeaning { unit: SECONDS, ..EXPIRY }),
    ("PTTL HPTTL", ValueMeaning { unit: MILLISECONDS, ..EXPIRY }),
    (
        "EXPIRETIME PEXPIRETIME HEXPIRETIME HPEXPIRETIME",
        ValueMeaning { unit: ImplicitUnit::Plain, ..EXPIRY },
    ),
    (
        "TYPE",
        ValueMeaning {
            absence_marker: AbsenceMarker::NoKey("none"),
            choices: "none string list set zset hash stream vectorset ReJSON-RL",
            ..VALUE
        },
    ),
    ("ROLE", ValueMeaning { choices: ROLES, ..ValueMeaning::UNKNOWN }),
    ("MEMORY|USAGE", ValueMeaning { unit: BYTES, ..VALUE }),
    ("OBJECT|IDLETIME", ValueMeaning { unit: SECONDS, ..VALUE }),
    ("GET HGET HMGET LPOS MGET OBJECT ZMSCORE ZRANK ZREVRANK ZSCORE", VALUE),
    ("SET", ValueMeaning { absence_marker: AbsenceMarker::Declined, ..VALUE }),
    (
        "INCR INCRBY DECR DECRBY HINCRBY",
        ValueMeaning { absence_marker: AbsenceMarker::Never, ..VALUE },
    ),
    (
        "LASTSAVE",
        ValueMeaning { unit: ImplicitUnit::Plain, absence_marker: AbsenceMarker::Never, ..VALUE },
    ),
];

/// Settings, and the fields of `INFO`, `SENTINEL`, `XINFO` and `CLIENT`. Names are looked up in
/// kebab case, so `avg-ttl` also stands for `avg_ttl`.
const SETTINGS_AND_FIELDS: &[(&str, ValueMeaning)] = &[
    (
        "aclfile bind cluster-announce-hostname cluster-announce-ip logfile masterauth masteruser \
         notify-keyspace-events pidfile primaryauth primaryuser replica-announce-ip replicaof \
         requirepass save slave-announce-ip slaveof tls-ca-cert-dir tls-ca-cert-file \
         tls-cert-file tls-ciphers tls-ciphersuites tls-client-cert-file tls-client-key-file \
         tls-key-file tls-protocols unixsocket announce-ip sentinel-pass sentinel-user",
        ValueMeaning { absence_marker: AbsenceMarker::Unset(""), ..VALUE },
    ),
    (
        "port tls-port min-replicas-to-write min-slaves-to-write",
        ValueMeaning { absence_marker: AbsenceMarker::Unset("0"), ..VALUE },
    ),
    (
        "maxmemory maxmemory-clients maxmemory-human redis-memory-max-bytes redis-config-maxmemory",
        ValueMeaning { unit: BYTES, ..LIMIT },
    ),
    ("timeout repl-backlog-ttl", ValueMeaning { unit: SECONDS, ..LIMIT }),
    (
        "tcp-keepalive min-replicas-max-lag min-slaves-max-lag",
        ValueMeaning { unit: SECONDS, ..SWITCH },
    ),
    (
        "latency-monitor-threshold busy-reply-threshold lua-time-limit",
        ValueMeaning { unit: MILLISECONDS, ..SWITCH },
    ),
    ("auto-aof-rewrite-percentage", ValueMeaning { unit: ImplicitUnit::Percent, ..SWITCH }),
    (
        "slowlog-log-slower-than",
        ValueMeaning {
            unit: MICROSECONDS,
            absence_marker: AbsenceMarker::Unset("-1"),
            special_numbers: &[("-1", "it is off")],
            ..VALUE
        },
    ),
    (
        "master-last-io-seconds-ago",
        ValueMeaning { unit: SECONDS, special_numbers: &[("-1", "the link is down")], ..SETTING },
    ),
    (
        "avg-ttl",
        ValueMeaning {
            unit: MILLISECONDS,
            special_numbers: &[("0", "no key expires, or Redis has sampled none yet")],
            ..SETTING
        },
    ),
    (
        "cluster-node-timeout failover-timeout inactive info-refresh last-hello-message \
         last-ok-ping-reply last-ping-reply last-ping-sent master-link-down-time \
         role-reported-time",
        ValueMeaning { unit: MILLISECONDS, ..SETTING },
    ),
    (
        "age idle lag repl-diskless-sync-delay repl-ping-replica-period repl-ping-slave-period \
         repl-timeout shutdown-timeout tls-session-cache-timeout used-cpu-sys used-cpu-user",
        ValueMeaning { unit: SECONDS, ..SETTING },
    ),
    ("rdb-last-save-time", ValueMeaning { unit: ImplicitUnit::Plain, ..SETTING }),
    ("lfu-decay-time", ValueMeaning { unit: ImplicitUnit::Time(60.0), ..SWITCH }),
    (
        "aof-base-size aof-buffer-length aof-current-size aof-last-cow-size \
         auto-aof-rewrite-min-size client-query-buffer-limit client-recent-max-input-buffer \
         client-recent-max-output-buffer hash-max-listpack-value omem proto-max-bulk-len qbuf \
         rdb-last-cow-size repl-backlog-histlen repl-backlog-size peak.allocated total.allocated \
         overhead.total",
        ValueMeaning { unit: BYTES, ..SETTING },
    ),
    ("maxmemory-policy", ValueMeaning { choices: POLICIES, ..SETTING }),
    ("appendfsync", ValueMeaning { choices: "always everysec no", ..SETTING }),
    ("loglevel", ValueMeaning { choices: "debug verbose notice warning nothing", ..SETTING }),
    ("tls-auth-clients", ValueMeaning { choices: "yes no optional", ..SETTING }),
    (
        "enable-debug-command enable-module-command enable-protected-configs",
        ValueMeaning { choices: "yes no local", ..SETTING },
    ),
    ("oom-score-adj sanitize-dump-payload supervised", ValueMeaning { choices: "", ..SETTING }),
    ("role role-reported", ValueMeaning { choices: ROLES, ..SETTING }),
    ("master-link-status", ValueMeaning { choices: "up down", ..SETTING }),
    ("cluster-state", ValueMeaning { choices: "ok fail", ..SETTING }),
    (
        "aof-last-bgrewrite-status aof-last-write-status rdb-last-bgsave-status",
        ValueMeaning { choices: "ok err", ..SETTING },
    ),
];

/// Words that give a unit to the name that contains them. The first matching row counts.
const UNIT_WORDS: &[(&str, ImplicitUnit)] = &[
    ("ratio timestamp unixtime epoch at", ImplicitUnit::Plain),
    ("perc percent percentage", ImplicitUnit::Percent),
    ("ns nanos nanoseconds", ImplicitUnit::Time(1e-9)),
    ("us usec micros microseconds", MICROSECONDS),
    ("ms msec millis milliseconds pttl", MILLISECONDS),
    ("s sec secs seconds", SECONDS),
    ("mins minutes", ImplicitUnit::Time(60.0)),
    ("hours", ImplicitUnit::Time(3600.0)),
    ("days", ImplicitUnit::Time(86_400.0)),
    ("kb kib kilobytes", ImplicitUnit::Size(1024.0)),
    ("mb mib megabytes", ImplicitUnit::Size(1_048_576.0)),
    ("gb gib gigabytes", ImplicitUnit::Size(1_073_741_824.0)),
    ("bytes", BYTES),
];

/// Whole names that have a unit by a standard or by custom.
const UNIT_NAMES: &[(&str, ImplicitUnit)] =
    &[("expires-in ratelimit-reset access-control-max-age", SECONDS), ("content-length", BYTES)];

/// Words in a name that suggest a time, but do not give its unit.
const TIME_WORDS: &str =
    "after age delay duration expiry interval keepalive lag lifetime period time timeout ttl";

/// Whether `name` is in the space-separated list `names`.
pub(super) fn is_among(names: &str, name: &str) -> bool {
    names.split_ascii_whitespace().any(|listed| listed == name)
}

/// Returns the value of the first row that lists this name.
pub(super) fn look_up_row<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    table.iter().find(|(names, _)| is_among(names, name)).map(|(_, row)| *row)
}

impl ValueMeaning {
    /// The meaning of a name that is in no table.
    pub(in crate::steps) const UNKNOWN: Self = Self {
        unit: ImplicitUnit::Unknown,
        absence_marker: AbsenceMarker::Unknown,
        special_numbers: &[],
        choices: "",
    };

    /// Looks up the reply of a command by its upper-case name.
    pub(super) fn for_command(name: &str) -> Option<Self> {
        look_up_row(COMMANDS, name)
    }

    /// Looks up a Redis setting. A name with dots is also looked up by its last part.
    pub(in crate::steps) fn for_setting(name: &str) -> Self {
        let name = kebab_case(name);
        let last_part = name.rsplit('.').next().unwrap_or_default();
        look_up_row(SETTINGS_AND_FIELDS, &name)
            .or_else(|| look_up_row(SETTINGS_AND_FIELDS, last_part))
            .unwrap_or_else(|| Self { unit: Self::for_resource(&name).unit, ..SETTING })
    }

    /// Looks up a field that Redis itself names in its reply to this command.
    pub(in crate::steps) fn for_report_field(command: &str, name: &str) -> Self {
        match (command, name) {
            ("CONFIG", _) => Self::for_setting(name),
            // These two differ from the table, where `idle` and `lag` count seconds, as they do in
            // `CLIENT LIST` and `INFO`.
            ("XINFO", "idle") => Self { unit: MILLISECONDS, ..VALUE },
            ("XINFO", "lag") => Self { unit: ImplicitUnit::Plain, ..VALUE },
            // Unlike a setting, a field may be missing from the reply.
            _ => Self { absence_marker: AbsenceMarker::Nil, ..Self::for_setting(name) },
        }
    }

    /// Derives the meaning from the name of a field of Redis, Kubernetes or Compose. They all count
    /// memory in bytes, so a name such as `used_memory` or `shm_size` needs no word for its unit.
    pub(in crate::steps) fn for_resource(name: &str) -> Self {
        let is_size =
            kebab_case(name).split('-').any(|word| is_among("mem memory storage shm", word));
        let default_unit = if is_size { BYTES } else { ImplicitUnit::Unknown };
        Self { unit: unit_in(name).unwrap_or(default_unit), ..VALUE }
    }

    /// Derives the meaning from the name of an HTTP header.
    pub(in crate::steps) fn for_header(name: &str) -> Self {
        if is_among("age retry-after ttl", &name.to_lowercase()) {
            Self { unit: SECONDS, ..VALUE }
        } else {
            Self::for_field(name)
        }
    }

    /// Derives the meaning from the name that an application has given to a field.
    pub(in crate::steps) fn for_field(name: &str) -> Self {
        let unit = unit_in(name).unwrap_or(ImplicitUnit::Unknown);
        Self { unit, ..VALUE }
    }

    /// Explains a special number, such as a `TTL` of -1, which lies in no range. `None` for an
    /// ordinary value.
    pub(in crate::steps) fn explain_special(self, actual: &str) -> Option<&'static str> {
        if let Some(&(_, explanation)) =
            self.special_numbers.iter().find(|(number, _)| *number == actual)
        {
            return Some(explanation);
        }

        let is_negative_time =
            matches!(self.unit, ImplicitUnit::Time(_)) && actual.starts_with('-');
        is_negative_time.then_some("a negative time stands for never")
    }

    /// Whether the text is one of the possible values. Case is ignored.
    pub(in crate::steps) fn is_choice(self, text: &str) -> bool {
        self.choices.split_ascii_whitespace().any(|choice| choice.eq_ignore_ascii_case(text))
    }
}

/// Returns the unit that a name suggests, such as milliseconds for `TTL_MS`.
fn unit_in(name: &str) -> Option<ImplicitUnit> {
    let name = kebab_case(name);
    // The words from `per` on are ignored, or `ops_per_sec` would be a time.
    let words: Vec<&str> = name.split(['-', '.']).take_while(|word| *word != "per").collect();

    // A short first word is a prefix and not a unit. Otherwise `US_SESSION_TTL` would count
    // microseconds, and `MS_GRAPH_TTL` milliseconds.
    let has_prefix = words.len() > 1 && words[0].len() <= 2;
    let candidate_words = if has_prefix { &words[1..] } else { &words[..] };
    for &(unit_words, unit) in UNIT_WORDS {
        if candidate_words.iter().any(|word| is_among(unit_words, word)) {
            return Some(unit);
        }
    }

    if let Some(unit) = look_up_row(UNIT_NAMES, &name) {
        return Some(unit);
    }

    let is_time = words.iter().any(|word| is_among(TIME_WORDS, word));
    is_time.then_some(ImplicitUnit::UnknownTime)
}

/// Converts a name to kebab case: `ttlMs` and `TTL_MS` become `ttl-ms`. The labels of a metric,
/// such as `{db="0"}`, are left out.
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
