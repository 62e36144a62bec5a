//! Parses the Redis command of a Gherkin step, and holds the facts about it that neither its reply
//! nor Redis's `COMMAND` gives.
//!
//! The tables list command names, separated by spaces. A subcommand is written as `CONFIG|GET`.

use super::meaning::{AbsenceMarker, ValueMeaning, is_among, look_up_row};
use redis_conformance_base::products::mentions_redis_with_suffix;
use redis_conformance_shell::{
    Operator, RedisCliCall, WrittenCommand, redis_words, written_commands,
};
use std::{fmt, str::FromStr};

/// The thing that a command acts on, for commands that do not act on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum CommandScope {
    /// The command prepares later commands of its connection, as `SELECT` does.
    Prelude,
    /// The effect of the command ends with its connection. A step can only ask whether Redis
    /// accepts it.
    Connection,
    /// The command refers to the last write of its connection, as `WAIT` does.
    LastWrite,
    /// The command acts on one server. With several shards, `the master` in a step means each of
    /// their masters.
    Server,
    /// Each shard has an answer of its own.
    Shard,
    /// The command can be sent to any shard.
    Anywhere,
}

/// The scope of each command. The first row that names a command counts.
const SCOPES: &[(&str, CommandScope)] = &[
    ("AUTH HELLO MULTI SELECT WATCH", CommandScope::Prelude),
    (
        "ASKING DISCARD EXEC MONITOR PSUBSCRIBE PUNSUBSCRIBE READONLY READWRITE RESET SSUBSCRIBE \
         SUBSCRIBE SUNSUBSCRIBE UNSUBSCRIBE UNWATCH CLIENT|CACHING CLIENT|NO-EVICT \
         CLIENT|NO-TOUCH CLIENT|REPLY CLIENT|SETINFO CLIENT|SETNAME CLIENT|TRACKING",
        CommandScope::Connection,
    ),
    ("WAIT WAITAOF", CommandScope::LastWrite),
    (
        "ACL BGREWRITEAOF BGSAVE CLIENT CLUSTER CONFIG FLUSHALL FLUSHDB FUNCTION INFO LASTSAVE \
         LATENCY MODULE PING ROLE SAVE SCRIPT SLOWLOG MEMORY|DOCTOR MEMORY|PURGE MEMORY|STATS",
        CommandScope::Server,
    ),
    ("DBSIZE KEYS PUBSUB RANDOMKEY SCAN", CommandScope::Shard),
    ("COMMAND ECHO PUBLISH SPUBLISH TIME", CommandScope::Anywhere),
];

/// The structure of a command's reply.
///
/// Version 3 of the Redis protocol (RESP 3) has maps and sets, and so shows the structure of most
/// replies. A command has a layout here if its RESP 3 reply does not show the structure, or if a
/// JSON pointer would find other values in it than in the RESP 2 reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum ReplyLayout {
    /// Names and values alternate.
    Pairs,
    /// A list in no particular order.
    Unordered,
    /// Entries of a stream, each with an id and then names and values.
    Entries,
    /// The item at this position is the answer, and the others describe it. For example, `BLPOP`
    /// replies with the key and then the value.
    Record(usize),
}

const LAYOUTS: &[(&str, ReplyLayout)] = &[
    (
        "CONFIG|GET HGETALL HSCAN PUBSUB|NUMSUB PUBSUB|SHARDNUMSUB ZPOPMAX ZPOPMIN ZSCAN",
        ReplyLayout::Pairs,
    ),
    ("ACL|USERS HKEYS HVALS KEYS PUBSUB|CHANNELS SCAN SSCAN", ReplyLayout::Unordered),
    ("XAUTOCLAIM XCLAIM XRANGE XREAD XREADGROUP XREVRANGE", ReplyLayout::Entries),
    ("ROLE", ReplyLayout::Record(0)),
    ("BLPOP BRPOP BZPOPMAX BZPOPMIN", ReplyLayout::Record(1)),
];

/// The position of the cursor among the words of a command, whose name has position 0.
const CURSOR_POSITIONS: &[(&str, usize)] = &[("SCAN", 1), ("HSCAN SSCAN ZSCAN", 2)];
/// Commands whose reply `redis-cli` prints as one item per line.
const FLAT_LIST_COMMANDS: &str = "ACL|LIST ACL|USERS HGETALL HKEYS HMGET HPTTL HTTL HVALS KEYS LRANGE \
                          MGET ROLE SDIFF SINTER SMEMBERS SMISMEMBER SUNION ZRANGE ZRANGEBYSCORE \
                          ZREVRANGE";
/// Commands that reply 0 if they did nothing.
const CONDITIONAL_COMMANDS: &str =
    "COPY EXPIRE EXPIREAT HSETNX LPUSHX MOVE MSETNX PEXPIRE PEXPIREAT RENAMENX RPUSHX SETNX SMOVE";
/// Commands whose reply has fields that Redis itself names, such as `used_memory` in `INFO`. In any
/// other reply, such as that of `HGETALL`, an application has chosen the names.
const REPORT_COMMANDS: &str = "ACL CLIENT CLUSTER CONFIG INFO MEMORY SENTINEL XINFO";
/// The commands of Redis 8.2 and its Sentinel. The list is needed because a server replies "unknown
/// command" to both a disabled command and a mistyped one.
const COMMAND_NAMES: &str = include_str!("command_names.txt");

/// A Redis command with its arguments. It has at least one word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::steps) struct StepCommand(Vec<Vec<u8>>);

impl FromStr for StepCommand {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let words =
            redis_words(line).map_err(|remedy| format!("{line:?} is not a command; {remedy}"))?;
        if words.is_empty() {
            return Err("the command is empty; write one such as \"PING\"".into());
        }

        let command = Self(words);
        if command.scope() == Some(CommandScope::Prelude) {
            return Err(command.connection_state_error());
        }
        Ok(command)
    }
}

impl fmt::Display for StepCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words().join(" "))
    }
}

impl StepCommand {
    /// Returns the command of a script that is a single call of `redis-cli` with its default
    /// output. `None` for any other script.
    pub(in crate::steps) fn from_script(script: &str) -> Option<Self> {
        let mut commands = written_commands(script);
        commands.retain(|command| !command.is_substituted);
        if commands.len() == 1 { Self::from_last_in_script(script) } else { None }
    }

    /// Like [`Self::from_script`], for the last shell command of a script.
    pub(in crate::steps) fn from_last_in_script(script: &str) -> Option<Self> {
        let mut commands = written_commands(script);
        commands.retain(|command| !command.is_substituted);
        let last = commands.pop()?;
        let follows_other =
            |it: &WrittenCommand| matches!(it.followed_by, Operator::Pipe | Operator::Or);
        let prints_reply = last.output_file.is_none() && last.followed_by == Operator::End;
        // In `if a; then redis-cli …; fi`, the reply may be that of another command.
        let ends_script = script.trim_end_matches([' ', ';', '\n']).len() <= last.span.end;
        if !prints_reply || !ends_script || commands.last().is_some_and(follows_other) {
            return None;
        }

        let call = RedisCliCall::find(&last.words)?;
        if ["--no-raw", "--csv", "--json", "--scan"].iter().any(|flag| call.has_option(flag)) {
            return None;
        }
        let request = call.request.iter().skip_while(|word| !Self::is_known_name(word));
        let words: Vec<Vec<u8>> = request.map(|word| word.clone().into_bytes()).collect();
        if words.is_empty() { None } else { Some(Self(words)) }
    }

    /// Whether the script names `redis-cli` or the like.
    pub(in crate::steps) fn calls_redis_cli(script: &str) -> bool {
        mentions_redis_with_suffix(script, "-cli")
    }

    /// Whether Redis has a command of this name.
    pub(in crate::steps) fn is_known_name(name: &str) -> bool {
        is_among(COMMAND_NAMES, &name.to_uppercase())
    }

    pub(in crate::steps) fn bytes(&self) -> &[Vec<u8>] {
        &self.0
    }

    pub(in crate::steps) fn words(&self) -> Vec<String> {
        self.0.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect()
    }

    /// Returns the word at this index in upper case; empty beyond the last word.
    fn upper_case_word(&self, index: usize) -> String {
        self.0.get(index).map_or_default(|word| String::from_utf8_lossy(word).to_uppercase())
    }

    pub(in crate::steps) fn name(&self) -> String {
        self.upper_case_word(0)
    }

    /// Returns the first two words as the tables write them, such as `CONFIG|GET`.
    fn with_subcommand(&self) -> String {
        format!("{}|{}", self.upper_case_word(0), self.upper_case_word(1))
    }

    /// Whether the command is in this space-separated list of commands and subcommands.
    pub(in crate::steps) fn is_one_of(&self, names: &str) -> bool {
        is_among(names, &self.name()) || is_among(names, &self.with_subcommand())
    }

    /// Whether the command has one of these space-separated options. The first two arguments are
    /// skipped, because they are a key and a value or the like: `SET key GET` has no option `GET`.
    pub(in crate::steps) fn has_option(&self, options: &str) -> bool {
        (3..self.0.len()).any(|index| is_among(options, &self.upper_case_word(index)))
    }

    /// Looks the command up in a table, first with its subcommand and then without.
    fn look_up<T: Copy>(&self, table: &[(&str, T)]) -> Option<T> {
        look_up_row(table, &self.with_subcommand()).or_else(|| look_up_row(table, &self.name()))
    }

    /// Returns a copy in which `text` replaces the placeholder, except in words that are not UTF-8.
    pub(in crate::steps) fn replacing(&self, placeholder: &str, text: &str) -> Self {
        let words = self.0.iter().map(|bytes| match str::from_utf8(bytes) {
            Ok(word) => word.replace(placeholder, text).into_bytes(),
            Err(_) => bytes.clone(),
        });
        Self(words.collect())
    }

    pub(in crate::steps) fn scope(&self) -> Option<CommandScope> {
        self.look_up(SCOPES)
    }

    /// Returns the error message for a command that changes only its own connection, such as
    /// `SELECT`. The addressee that the message mentions is the part of a step that names the
    /// recipient, such as `the master`.
    pub(in crate::steps) fn connection_state_error(&self) -> String {
        format!(
            "{} would not last until the next step; write `in database 1` or `with the password \
             \"…\"` after the addressee, or use: When the command \"…\" is run in the workload \
             \"…\"",
            self.name()
        )
    }

    pub(in crate::steps) fn layout(&self) -> Option<ReplyLayout> {
        if self.has_option("WITHSCORES WITHVALUES") && !self.is_module_command() {
            Some(ReplyLayout::Pairs)
        } else if self.has_option("NOVALUES NOSCORES") {
            Some(ReplyLayout::Unordered)
        } else {
            self.look_up(LAYOUTS)
        }
    }

    /// Whether the command belongs to a Redis module, as `JSON.GET` does.
    pub(in crate::steps) fn is_module_command(&self) -> bool {
        self.name().contains('.')
    }

    /// Whether to send the command with RESP 3, which shows the types in the reply. Commands with a
    /// [`ReplyLayout`] and those of modules use RESP 2, because RESP 3 may change more than the
    /// types.
    pub(in crate::steps) fn wants_types(&self) -> bool {
        self.layout().is_none() && !self.is_module_command()
    }

    /// Returns the position of the cursor among the words; `None` unless the reply is paged.
    pub(in crate::steps) fn cursor_position(&self) -> Option<usize> {
        self.look_up(CURSOR_POSITIONS)
    }

    /// Whether the command is a `SCAN` or the like with the cursor 0.
    pub(in crate::steps) fn begins_at_first_page(&self) -> bool {
        self.cursor_position().is_some_and(|cursor| self.upper_case_word(cursor) == "0")
    }

    /// Whether Redis itself names the fields of the reply.
    pub(in crate::steps) fn has_fields_named_by_redis(&self) -> bool {
        self.is_one_of(REPORT_COMMANDS)
    }

    /// Whether `redis-cli` prints its reply as one item on each line.
    pub(in crate::steps) fn has_flat_list(&self) -> bool {
        self.is_one_of(FLAT_LIST_COMMANDS)
    }

    /// Returns the key that the command lists, provided that an empty reply proves that the key is
    /// empty.
    ///
    /// `LRANGE jobs 0 -1` gives `jobs`. `LRANGE jobs 5 -1` gives `None`, because it skips the first
    /// items, and so does a command with a filter.
    pub(in crate::steps) fn listed_key(&self) -> Option<String> {
        let is_listing = self
            .is_one_of("HSCAN LRANGE SMEMBERS SSCAN XRANGE XREVRANGE ZRANGE ZREVRANGE ZSCAN")
            && !self.has_option("BYLEX BYSCORE MATCH");
        // The word after the key is the cursor or the start of the range, if there is one.
        let is_from_start = ["", "0", "-", "+"].contains(&self.upper_case_word(2).as_str());
        let has_all_scores = self.is_one_of("ZRANGE ZRANGEBYSCORE")
            && is_among("-INF 0", &self.upper_case_word(2))
            && is_among("+INF INF", &self.upper_case_word(3));

        if (is_listing && is_from_start) || has_all_scores {
            self.words().into_iter().nth(1)
        } else {
            None
        }
    }

    /// Whether the reply wraps its entries in an outer list, whose length is the same for any
    /// number of entries. For example, `XREAD` replies with one item per stream.
    pub(in crate::steps) fn has_envelope(&self) -> bool {
        // `XPENDING key group`, without further arguments, returns a summary.
        let is_pending_summary = self.is_one_of("XPENDING") && self.0.len() == 3;
        self.is_one_of("XAUTOCLAIM XREAD XREADGROUP") || is_pending_summary
    }

    /// Whether this reply, although not an error, says that the command did not achieve its aim.
    /// For example, `SETNX` replies 0 if the key exists.
    pub(in crate::steps) fn is_declined_by(&self, reply: &str) -> bool {
        if self.scope() == Some(CommandScope::LastWrite) {
            return self.has_too_few_acknowledgements(reply);
        }
        if self.is_one_of("SET ACL|DRYRUN") {
            // These reply `OK` on success, except for `SET … GET`, which replies with the old
            // value.
            let returns_old_value = self.is_one_of("SET") && self.has_option("GET");
            return reply != "OK" && !returns_old_value;
        }
        self.is_one_of(CONDITIONAL_COMMANDS) && reply == "0"
    }

    /// Whether a count in the reply to `WAIT` or `WAITAOF` is below the argument that asked for it.
    /// The counts are in the order of the arguments: `WAIT 2 1000` asks for 2 replicas, so the
    /// reply 1 is too few.
    fn has_too_few_acknowledgements(&self, reply: &str) -> bool {
        for (index, count) in reply.split_whitespace().enumerate() {
            let reached = count.parse::<u64>().ok();
            let requested = self.upper_case_word(index + 1).parse::<u64>().ok();
            // A count that is not a number is `None`, which is less than any requested number.
            if reached < requested {
                return true;
            }
        }
        false
    }

    /// Returns the name of the setting if the command is a `CONFIG GET` for exactly one.
    pub(in crate::steps) fn setting(&self) -> Option<String> {
        if !self.is_one_of("CONFIG|GET") || self.0.len() != 3 {
            return None;
        }

        let name = self.upper_case_word(2).to_lowercase();
        let is_pattern = name.contains(['*', '?', '[']);
        if is_pattern { None } else { Some(name) }
    }

    /// Returns how to interpret the reply, or each item of it.
    pub(in crate::steps) fn meaning(&self) -> ValueMeaning {
        if let Some(setting) = self.setting() {
            return ValueMeaning::for_setting(&setting);
        }
        if self.is_one_of("EXISTS TOUCH") && self.0.len() > 2 {
            let key_count = self.0.len() - 1;
            // The reply counts the keys that exist, so a lower number means that some are absent.
            return ValueMeaning {
                absence_marker: AbsenceMarker::Below(key_count),
                ..ValueMeaning::UNKNOWN
            };
        }
        if self.name() == "HGET"
            && let [_command, _key, field] = self.words().as_slice()
        {
            return ValueMeaning::for_field(field);
        }

        ValueMeaning::for_command(&self.with_subcommand())
            .or_else(|| ValueMeaning::for_command(&self.name()))
            .unwrap_or(ValueMeaning::UNKNOWN)
    }
}
