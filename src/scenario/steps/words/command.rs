//! A Redis command of a step, and what neither its reply nor `COMMAND` tells about it.

use super::{
    command_line::split,
    meaning::{Meaning, Nothing, is_among, row_of},
};
use crate::base::products::mentions_redis_with;
use std::{fmt, str::FromStr};

/// What a command belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Scope {
    /// It prepares later commands of its connection.
    Prelude,
    /// Its effect ends with its connection. A step can only ask whether Redis accepts it.
    Connection,
    /// It counts from the last write of its connection.
    LastWrite,
    /// `the master` of several shards means each.
    Server,
    /// Each shard has an answer of its own.
    Shard,
    /// Any shard will do.
    Anywhere,
}

/// The first row that names a command counts.
const SCOPES: &[(&str, Scope)] = &[
    ("AUTH HELLO MULTI SELECT WATCH", Scope::Prelude),
    (
        "ASKING DISCARD EXEC MONITOR PSUBSCRIBE PUNSUBSCRIBE READONLY READWRITE RESET SSUBSCRIBE \
         SUBSCRIBE SUNSUBSCRIBE UNSUBSCRIBE UNWATCH CLIENT|CACHING CLIENT|NO-EVICT \
         CLIENT|NO-TOUCH CLIENT|REPLY CLIENT|SETINFO CLIENT|SETNAME CLIENT|TRACKING",
        Scope::Connection,
    ),
    ("WAIT WAITAOF", Scope::LastWrite),
    (
        "ACL BGREWRITEAOF BGSAVE CLIENT CLUSTER CONFIG FLUSHALL FLUSHDB FUNCTION INFO LASTSAVE \
         LATENCY MODULE PING ROLE SAVE SCRIPT SLOWLOG MEMORY|DOCTOR MEMORY|PURGE MEMORY|STATS",
        Scope::Server,
    ),
    ("DBSIZE KEYS PUBSUB RANDOMKEY SCAN", Scope::Shard),
    ("COMMAND ECHO PUBLISH SPUBLISH TIME", Scope::Anywhere),
];

/// How a reply is built, where RESP 3 does not tell, or has other JSON pointers than RESP 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Layout {
    /// Names and values in turn.
    Pairs,
    Unordered,
    /// It holds entries of a stream: an id, then names and values.
    Entries,
    /// The item at this position is the answer; the others describe it.
    Record(usize),
}

const LAYOUTS: &[(&str, Layout)] = &[
    (
        "CONFIG|GET HGETALL HSCAN PUBSUB|NUMSUB PUBSUB|SHARDNUMSUB ZPOPMAX ZPOPMIN ZSCAN",
        Layout::Pairs,
    ),
    ("ACL|USERS HKEYS HVALS KEYS PUBSUB|CHANNELS SCAN SSCAN", Layout::Unordered),
    ("XAUTOCLAIM XCLAIM XRANGE XREAD XREADGROUP XREVRANGE", Layout::Entries),
    ("ROLE", Layout::Record(0)),
    ("BLPOP BRPOP BZPOPMAX BZPOPMIN", Layout::Record(1)),
];

/// The position of the cursor among the words.
const CURSORS: &[(&str, usize)] = &[("SCAN", 1), ("HSCAN SSCAN ZSCAN", 2)];
const FLAT_LISTS: &str = "ACL|LIST ACL|USERS HGETALL HKEYS HMGET HPTTL HTTL HVALS KEYS LRANGE \
                          MGET ROLE SDIFF SINTER SMEMBERS SMISMEMBER SUNION ZRANGE ZRANGEBYSCORE \
                          ZREVRANGE";
/// With 0 they say that they did nothing.
const CONDITIONAL: &str =
    "COPY EXPIRE EXPIREAT HSETNX LPUSHX MOVE MSETNX PEXPIRE PEXPIREAT RENAMENX RPUSHX SETNX SMOVE";
/// Redis names the fields of their replies; an application names those of any other.
const REPORTS: &str = "ACL CLIENT CLUSTER CONFIG INFO MEMORY SENTINEL XINFO";
/// The commands of Redis 8.2 and its Sentinel. A server says "unknown command" to a disabled one as
/// to a mistyped one.
const NAMES: &str = include_str!("command_names.txt");

/// At least one word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) struct Command(Vec<Vec<u8>>);

impl FromStr for Command {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let command =
            Self(split(line).map_err(|remedy| format!("{line:?} is not a command; {remedy}"))?);
        if command.0.is_empty() {
            return Err("the command is empty; write one such as \"PING\"".into());
        }
        if command.scope() == Some(Scope::Prelude) {
            Err(command.does_not_last())
        } else {
            Ok(command)
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words().join(" "))
    }
}

/// The script without its redirections of standard error, and with one word for each `$(…)`.
fn simplified(script: &str) -> String {
    let mut script =
        script.replace("2>/dev/null", "").replace("2> /dev/null", "").replace("2>&1", "");
    while let Some(start) = script.rfind("$(") {
        let Some(length) = script[start..].find(')') else { break };
        script.replace_range(start..=start + length, "…");
    }
    script
}

impl Command {
    /// The command of a script that is one call of `redis-cli`.
    pub(in crate::scenario::steps) fn of_script(script: &str) -> Option<Self> {
        if ["--no-raw", "--csv", "--json", "--scan"].iter().any(|flag| script.contains(flag)) {
            return None;
        }
        let script = simplified(script);
        let words =
            shlex::split(&script).filter(|_| !script.contains(['|', ';', '&', '>', '(']))?;
        let words = words
            .into_iter()
            .skip_while(|word| !Self::has_cli(word))
            .skip_while(|word| !Self::is_name(word));
        Some(Self(words.map(String::into_bytes).collect())).filter(|command| !command.0.is_empty())
    }

    /// The same for the last command of a script.
    pub(in crate::scenario::steps) fn last_of_script(script: &str) -> Option<Self> {
        Self::of_script(simplified(script).rsplit([';', '&']).next()?)
    }

    /// Whether the script names `redis-cli` or the like.
    pub(in crate::scenario::steps) fn has_cli(script: &str) -> bool {
        mentions_redis_with(script, "-cli")
    }

    /// Whether Redis has a command of this name.
    pub(in crate::scenario::steps) fn is_name(name: &str) -> bool {
        is_among(NAMES, &name.to_uppercase())
    }

    pub(in crate::scenario::steps) fn bytes(&self) -> &[Vec<u8>] {
        &self.0
    }

    pub(in crate::scenario::steps) fn words(&self) -> Vec<String> {
        self.0.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect()
    }

    /// In capitals; empty beyond the last word.
    fn word(&self, index: usize) -> String {
        self.0
            .get(index)
            .map(|word| String::from_utf8_lossy(word).to_uppercase())
            .unwrap_or_default()
    }

    pub(in crate::scenario::steps) fn name(&self) -> String {
        self.word(0)
    }

    /// `CONFIG|GET`.
    fn with_subcommand(&self) -> String {
        format!("{}|{}", self.word(0), self.word(1))
    }

    /// Whether it is one of these commands or subcommands, which have spaces between them.
    pub(in crate::scenario::steps) fn is(&self, names: &str) -> bool {
        is_among(names, &self.name()) || is_among(names, &self.with_subcommand())
    }

    pub(in crate::scenario::steps) fn has_option(&self, options: &str) -> bool {
        (3..self.0.len()).any(|index| is_among(options, &self.word(index)))
    }

    fn row<T: Copy>(&self, table: &[(&str, T)]) -> Option<T> {
        row_of(table, &self.with_subcommand()).or_else(|| row_of(table, &self.name()))
    }

    pub(in crate::scenario::steps) fn replacing(&self, placeholder: &str, text: &str) -> Self {
        let replaced = |word: &Vec<u8>| {
            str::from_utf8(word)
                .map_or_else(|_| word.clone(), |word| word.replace(placeholder, text).into())
        };
        Self(self.0.iter().map(replaced).collect())
    }

    pub(in crate::scenario::steps) fn scope(&self) -> Option<Scope> {
        self.row(SCOPES)
    }

    /// Why a command that changes its connection is refused.
    pub(in crate::scenario::steps) fn does_not_last(&self) -> String {
        format!(
            "{} would not last until the next step; write `in database 1` or `with the password \
             \"…\"` after the addressee, or use: When the command \"…\" is run in the workload \
             \"…\"",
            self.name()
        )
    }

    pub(in crate::scenario::steps) fn layout(&self) -> Option<Layout> {
        if self.has_option("WITHSCORES WITHVALUES") && !self.is_of_module() {
            Some(Layout::Pairs)
        } else if self.has_option("NOVALUES NOSCORES") {
            Some(Layout::Unordered)
        } else {
            self.row(LAYOUTS)
        }
    }

    pub(in crate::scenario::steps) fn is_of_module(&self) -> bool {
        self.name().contains('.')
    }

    /// Whether RESP 3 adds types to its reply and changes nothing else.
    pub(in crate::scenario::steps) fn wants_types(&self) -> bool {
        self.layout().is_none() && !self.is_of_module()
    }

    /// The position of its cursor, if its reply is a page.
    pub(in crate::scenario::steps) fn cursor(&self) -> Option<usize> {
        self.row(CURSORS)
    }

    pub(in crate::scenario::steps) fn begins_at_first_page(&self) -> bool {
        self.cursor().is_some_and(|cursor| self.word(cursor) == "0")
    }

    pub(in crate::scenario::steps) fn is_report(&self) -> bool {
        self.is(REPORTS)
    }

    /// Whether `redis-cli` prints its reply as one item on each line.
    pub(in crate::scenario::steps) fn has_flat_list(&self) -> bool {
        self.is(FLAT_LISTS)
    }

    /// The key, if the reply is empty only when the key holds nothing.
    pub(in crate::scenario::steps) fn listed_key(&self) -> Option<String> {
        let is_listing = self
            .is("HSCAN LRANGE SMEMBERS SSCAN XRANGE XREVRANGE ZRANGE ZREVRANGE ZSCAN")
            && !self.has_option("BYLEX BYSCORE MATCH");
        let is_from_start = ["", "0", "-", "+"].contains(&self.word(2).as_str());
        let has_all_scores = self.is("ZRANGE ZRANGEBYSCORE")
            && is_among("-INF 0", &self.word(2))
            && is_among("+INF INF", &self.word(3));
        self.words().into_iter().nth(1).filter(|_| is_listing && is_from_start || has_all_scores)
    }

    /// Whether the length of its reply is the same for any number of entries.
    pub(in crate::scenario::steps) fn has_envelope(&self) -> bool {
        self.is("XAUTOCLAIM XREAD XREADGROUP") || self.is("XPENDING") && self.0.len() == 3
    }

    /// Whether this reply is no error, and yet says that the command did not get what it asked for.
    pub(in crate::scenario::steps) fn is_declined_by(&self, reply: &str) -> bool {
        if self.scope() == Some(Scope::LastWrite) {
            return reply
                .split_whitespace()
                .zip(1..)
                .any(|(got, index)| got.parse::<u64>().ok() < self.word(index).parse().ok());
        }
        if self.is("SET ACL|DRYRUN") {
            return reply != "OK" && !(self.is("SET") && self.has_option("GET"));
        }
        self.is(CONDITIONAL) && reply == "0"
    }

    /// The setting, if it is a `CONFIG GET` for exactly one.
    pub(in crate::scenario::steps) fn setting(&self) -> Option<String> {
        let is_for_one = self.is("CONFIG|GET") && self.0.len() == 3;
        is_for_one
            .then(|| self.word(2).to_lowercase())
            .filter(|name| !name.contains(['*', '?', '[']))
    }

    /// Of its reply, or of each item of it.
    pub(in crate::scenario::steps) fn meaning(&self) -> Meaning {
        if let Some(setting) = self.setting() {
            return Meaning::of_setting(&setting);
        }
        if self.is("EXISTS TOUCH") && self.0.len() > 2 {
            return Meaning { nothing: Nothing::Below(self.0.len() - 1), ..Meaning::UNKNOWN };
        }
        if let ("HGET", [_, _, field]) = (self.name().as_str(), &self.words()[..]) {
            return Meaning::of_field(field);
        }
        Meaning::of_command(&self.with_subcommand())
            .or_else(|| Meaning::of_command(&self.name()))
            .unwrap_or(Meaning::UNKNOWN)
    }
}
