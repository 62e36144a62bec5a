//! Writes sample keys beside the plain strings of the run's clients: one key of each type that
//! applications commonly use, and one key that expires. After the event, checks that they are still
//! there.
//!
//! Each shard gets its own sample keys.

use super::SurvivalRun;
use crate::Result;
use redis_conformance_observation::view::Member;
use redis_conformance_traffic::{Answer, Endpoint, Limits, Reply};
use std::collections::BTreeSet;

/// The most databases besides 0 that the clients write to. With more, each would get too few of the
/// writes.
const MAX_DATABASES: usize = 16;

/// The command that reads the sample key with a time to live.
const READ_TTL: &str = "TTL KEY";

/// The commands for one sample key. In each, `KEY` stands for the key.
struct SampleRecipe {
    /// The name of the key, without the shard's prefix.
    name: &'static str,
    /// The commands that create the key.
    writes: &'static [&'static str],
    /// The command whose answer shows whether the key is intact.
    read: &'static str,
}

const RECIPES: [SampleRecipe; 7] = [
    SampleRecipe { name: "hash", writes: &["HSET KEY field value"], read: "HGET KEY field" },
    SampleRecipe { name: "list", writes: &["RPUSH KEY one two"], read: "LRANGE KEY 0 -1" },
    SampleRecipe { name: "set", writes: &["SADD KEY member"], read: "SMEMBERS KEY" },
    SampleRecipe {
        name: "sorted-set",
        writes: &["ZADD KEY 1.5 member"],
        read: "ZSCORE KEY member",
    },
    SampleRecipe { name: "hyperloglog", writes: &["PFADD KEY one two"], read: "PFCOUNT KEY" },
    // This avoids SETEX. Redis logs that command in the append-only file as SET, and if the config
    // renames SET, it cannot replay the file at the next start.
    SampleRecipe {
        name: "expiring",
        writes: &["SET KEY value", "EXPIRE KEY 86400"],
        read: READ_TTL,
    },
    // This makes the entry pending with XCLAIM, and avoids XREADGROUP. Redis logs that command in
    // the append-only file as a transaction, which an ACL may refuse to replay.
    SampleRecipe {
        name: "pending-stream-entry",
        writes: &[
            "XADD KEY 1-1 job one",
            "XGROUP CREATE KEY workers $",
            "XCLAIM KEY workers worker 0 1-1 FORCE JUSTID",
        ],
        read: "XPENDING KEY workers",
    },
];

/// A sample key that was written.
#[derive(Clone)]
pub(super) struct SampleKey {
    /// The name of the key, without the shard's prefix.
    name: &'static str,
    /// The command that reads the key.
    read: &'static str,
    /// The answer to that command right after the key was written.
    answer: Answer,
}

impl SampleKey {
    /// Whether a later reply to the read command shows that the key is intact.
    fn is_confirmed_by(&self, reply: &Reply) -> bool {
        if self.read == READ_TTL {
            // A time to live counts down, so it only has to be positive.
            reply.number().is_some_and(|seconds| seconds > 0)
        } else {
            reply.answer == self.answer
        }
    }
}

/// Splits a command of a recipe into its words, and puts the key in the place of `KEY`.
fn command_words<'a>(command: &'a str, key: &'a str) -> Vec<&'a str> {
    command.split(' ').map(|word| if word == "KEY" { key } else { word }).collect()
}

impl SurvivalRun {
    /// Sends commands for one sample key of a shard.
    async fn send_sample_commands(
        &self,
        shard_index: usize,
        endpoint: &Endpoint,
        name: &str,
        commands: &[&str],
    ) -> Result<Vec<Reply>> {
        let key = format!("{}{name}", self.shards.borrow()[shard_index].prefix);
        let words: Vec<Vec<&str>> =
            commands.iter().map(|command| command_words(command, &key)).collect();
        let commands: Vec<&[&str]> = words.iter().map(Vec::as_slice).collect();
        Ok(self.deployment.client.commands(endpoint, &commands, Limits::PATIENT).await?)
    }

    /// Writes each sample key that the ACL and the version allow, unless the shard already has its
    /// samples. Returns how many keys were written.
    pub(super) async fn write_samples(
        &self,
        shard_index: usize,
        endpoint: &Endpoint,
    ) -> Result<usize> {
        if !self.shards.borrow()[shard_index].samples.is_empty() {
            return Ok(0);
        }

        for SampleRecipe { name, writes, read } in RECIPES {
            // The read comes last, and its answer is what the key must still give after the event.
            let commands = [writes, &[read]].concat();
            let mut replies =
                self.send_sample_commands(shard_index, endpoint, name, &commands).await?;

            let all_succeeded =
                replies.iter().all(|reply| matches!(reply.answer, Answer::Value(_)));
            if all_succeeded && let Some(read_reply) = replies.pop() {
                let sample = SampleKey { name, read, answer: read_reply.answer };
                self.shards.borrow_mut()[shard_index].samples.push(sample);
            }
        }
        Ok(self.shards.borrow()[shard_index].samples.len())
    }

    /// Writes the sample keys to every master, and adds them to its acknowledged writes.
    pub(crate) async fn add_sample_keys(&self) -> Result {
        let view = self.view();
        for (shard_index, master) in self.refresh_masters(&view).into_iter().enumerate() {
            let Some(master) = master else { continue };
            let endpoint = self.deployment.endpoint(&master)?;
            let written = self.write_samples(shard_index, &endpoint).await?;
            self.observation.borrow_mut().shards[shard_index].acknowledged += written;
        }
        Ok(())
    }

    /// Returns the names of the samples that this master no longer has.
    pub(super) async fn missing_samples(
        &self,
        shard_index: usize,
        master: &Member,
    ) -> Result<Vec<&'static str>> {
        let samples = self.shards.borrow()[shard_index].samples.clone();

        let mut missing = Vec::new();
        for sample in samples {
            let endpoint = self.deployment.endpoint(master)?;
            let replies = self
                .send_sample_commands(shard_index, &endpoint, sample.name, &[sample.read])
                .await?;
            if !replies.iter().any(|reply| sample.is_confirmed_by(reply)) {
                missing.push(sample.name);
            }
        }
        Ok(missing)
    }

    /// Returns the databases other than 0 that the applications of the manifests use. Each is tried
    /// with `SELECT`, and is left out if Redis refuses that.
    pub(super) async fn other_databases(&self, endpoint: &Endpoint) -> Result<Vec<u32>> {
        // `dial` holds the details of an application's connection, if a test can try it.
        let connections = self.plan.usage.connections.iter();
        let named_databases: BTreeSet<u32> =
            connections.filter_map(|connection| Some(connection.dial.as_ref()?.database)).collect();

        let mut databases = Vec::new();
        for database in
            named_databases.into_iter().filter(|database| *database > 0).take(MAX_DATABASES)
        {
            let number = database.to_string();
            let reply = self.deployment.client.command(endpoint, &["SELECT", &number]).await?;
            if matches!(reply.answer, Answer::Value(_)) {
                databases.push(database);
            }
        }
        Ok(databases)
    }
}
