//! Writes data as applications have it, beside the strings: one key of each usual type, and one
//! that expires.

use super::Run;
use crate::survival::{
    Result,
    traffic::{Answer, Endpoint, Limits, Reply},
    view::Member,
};
use std::collections::BTreeSet;

/// More databases would leave each too few of the writes.
const MAX_DATABASES: usize = 16;

const TTL: &str = "TTL KEY";

/// The name of a key, the commands that write it, and one that reads it. `KEY` stands for the key.
const TYPES: [(&str, &[&str], &str); 7] = [
    ("hash", &["HSET KEY field value"], "HGET KEY field"),
    ("list", &["RPUSH KEY one two"], "LRANGE KEY 0 -1"),
    ("set", &["SADD KEY member"], "SMEMBERS KEY"),
    ("sorted-set", &["ZADD KEY 1.5 member"], "ZSCORE KEY member"),
    ("hyperloglog", &["PFADD KEY one two"], "PFCOUNT KEY"),
    // SETEX would reach the append-only file as SET, which Redis cannot replay where SET is
    // renamed.
    ("expiring", &["SET KEY value", "EXPIRE KEY 86400"], TTL),
    // XREADGROUP would reach the append-only file as a transaction, which an ACL may refuse to
    // replay.
    (
        "pending-stream-entry",
        &[
            "XADD KEY 1-1 job one",
            "XGROUP CREATE KEY workers $",
            "XCLAIM KEY workers worker 0 1-1 FORCE JUSTID",
        ],
        "XPENDING KEY workers",
    ),
];

/// A key that was written, with the answer to the command that reads it.
#[derive(Clone)]
pub(super) struct Sample {
    name: &'static str,
    read: &'static str,
    answer: Answer,
}

impl Run {
    /// Sends commands for one key of a shard.
    async fn on_key(
        &self,
        index: usize,
        endpoint: &Endpoint,
        name: &str,
        commands: &[&str],
    ) -> Result<Vec<Reply>> {
        let key = format!("{}{name}", self.shards.borrow()[index].prefix);
        let words: Vec<Vec<&str>> = commands
            .iter()
            .map(|command| {
                command.split(' ').map(|word| if word == "KEY" { &key } else { word }).collect()
            })
            .collect();
        Ok(self
            .deployment
            .client
            .commands(
                endpoint,
                &words.iter().map(Vec::as_slice).collect::<Vec<_>>(),
                Limits::PATIENT,
            )
            .await?)
    }

    /// Writes each type that the ACL and the version allow, unless the shard has them. Returns how
    /// many it wrote.
    pub(super) async fn write_samples(&self, index: usize, endpoint: &Endpoint) -> Result<usize> {
        if !self.shards.borrow()[index].samples.is_empty() {
            return Ok(0);
        }
        for (name, writes, read) in TYPES {
            let mut answers =
                self.on_key(index, endpoint, name, &[writes, &[read]].concat()).await?;
            if answers.iter().all(|reply| matches!(reply.answer, Answer::Value(_))) {
                self.shards.borrow_mut()[index].samples.extend(answers.pop().map(|reply| Sample {
                    name,
                    read,
                    answer: reply.answer,
                }));
            }
        }
        Ok(self.shards.borrow()[index].samples.len())
    }

    /// The same for every master, in addition to its other writes.
    pub(in crate::survival) async fn add_samples(&self) -> Result {
        for (index, master) in self
            .masters(&self.view())
            .into_iter()
            .enumerate()
            .filter_map(|(index, master)| Some((index, master?)))
        {
            let count = self.write_samples(index, &self.deployment.endpoint(&master)?).await?;
            self.observation.borrow_mut().shards[index].acknowledged += count;
        }
        Ok(())
    }

    /// The names of the samples that this master no longer has.
    pub(super) async fn missing_samples(
        &self,
        index: usize,
        master: &Member,
    ) -> Result<Vec<&'static str>> {
        let (samples, mut missing) = (self.shards.borrow()[index].samples.clone(), Vec::new());
        for Sample { name, read, answer } in samples {
            let is_kept = |reply: &Reply| {
                if read == TTL { reply.number() > Some(0) } else { reply.answer == answer }
            };
            if !self
                .on_key(index, &self.deployment.endpoint(master)?, name, &[read])
                .await?
                .iter()
                .any(is_kept)
            {
                missing.push(name);
            }
        }
        Ok(missing)
    }

    /// The databases other than 0 that applications name and that the test may select.
    pub(super) async fn other_databases(&self, endpoint: &Endpoint) -> Result<Vec<u32>> {
        let named: BTreeSet<u32> = self
            .plan
            .usage
            .connections
            .iter()
            .filter_map(|connection| Some(connection.dial.as_ref()?.database))
            .collect();
        let mut databases = Vec::new();
        for database in named.into_iter().filter(|database| *database > 0).take(MAX_DATABASES) {
            let reply = self
                .deployment
                .client
                .command(endpoint, &["SELECT", &database.to_string()])
                .await?;
            databases.extend(matches!(reply.answer, Answer::Value(_)).then_some(database));
        }
        Ok(databases)
    }
}
