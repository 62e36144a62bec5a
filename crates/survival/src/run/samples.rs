//! Writes sample keys beside the plain strings of the run's clients: one key of each type that
//! applications commonly use, and one key that expires. After the event, checks that they are still
//! there.
//!
//! Each shard gets its own sample keys.

use super::SurvivalPlan;
use crate::{Result, deployment::LiveDeployment};
use redis_conformance_observation::view::Member;
use redis_conformance_traffic::{Answer, Client, Endpoint, Limits, Reply};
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
    key: String,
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

/// Sends the commands of a recipe for one key.
async fn send(
    client: &Client,
    endpoint: &Endpoint,
    key: &str,
    commands: &[&str],
) -> Result<Vec<Reply>> {
    let words: Vec<Vec<&str>> =
        commands.iter().map(|command| command_words(command, key)).collect();
    let commands: Vec<&[&str]> = words.iter().map(Vec::as_slice).collect();
    Ok(client.commands(endpoint, &commands, Limits::PATIENT).await?)
}

/// Writes each sample key that the ACL and the version allow, under the `prefix` of a shard.
pub(super) async fn write(
    client: &Client,
    endpoint: &Endpoint,
    prefix: &str,
) -> Result<Vec<SampleKey>> {
    let mut written = Vec::new();
    for SampleRecipe { name, writes, read } in RECIPES {
        let key = format!("{prefix}{name}");
        // The read comes last, and its answer is what the key must still give after the event.
        let mut replies = send(client, endpoint, &key, &[writes, &[read]].concat()).await?;

        let all_succeeded = replies.iter().all(|reply| matches!(reply.answer, Answer::Value(_)));
        if all_succeeded && let Some(read_reply) = replies.pop() {
            written.push(SampleKey { name, key, read, answer: read_reply.answer });
        }
    }
    Ok(written)
}

/// Returns the names of the samples that this master no longer has.
pub(super) async fn missing(
    deployment: &LiveDeployment,
    master: &Member,
    samples: &[SampleKey],
) -> Result<Vec<&'static str>> {
    let mut missing = Vec::new();
    for sample in samples {
        let endpoint = deployment.endpoint(master)?;
        let replies = send(&deployment.client, &endpoint, &sample.key, &[sample.read]).await?;
        if !replies.iter().any(|reply| sample.is_confirmed_by(reply)) {
            missing.push(sample.name);
        }
    }
    Ok(missing)
}

/// Returns the databases other than 0 that the applications of the manifests use. Each is tried
/// with `SELECT`, and is left out if Redis refuses that.
pub(super) async fn other_databases(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    endpoint: &Endpoint,
) -> Result<Vec<u32>> {
    // `dial` holds the details of an application's connection, if a test can try it.
    let connections = plan.usage.connections.iter();
    let named_databases: BTreeSet<u32> =
        connections.filter_map(|connection| Some(connection.dial.as_ref()?.database)).collect();

    let mut databases = Vec::new();
    for database in named_databases.into_iter().filter(|database| *database > 0).take(MAX_DATABASES)
    {
        let number = database.to_string();
        let reply = deployment.client.command(endpoint, &["SELECT", &number]).await?;
        if matches!(reply.answer, Answer::Value(_)) {
            databases.push(database);
        }
    }
    Ok(databases)
}
