//! Finds keys that the test clients have written and that have a time to live, although those
//! clients set none. It checks a sample of the keys on the master of each shard.

use super::SurvivalRun;
use crate::{Result, deployment::LiveDeployment};
use redis_conformance_traffic::{Endpoint, Limits, Write};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The most keys that are checked in each database. They are spread evenly over all its keys.
const SAMPLE_SIZE: usize = 500;

/// Returns the sampled key that expires first, with its time to live. `None` if none expires.
pub async fn first_to_expire(run: &SurvivalRun) -> Result<Option<(String, Duration)>> {
    let mut expiring = Vec::new();
    for (shard_index, master) in run.shards.masters().iter().enumerate() {
        for (database, keys) in written_keys(run, shard_index) {
            let endpoint = run.deployment.endpoint(master)?.database(database);
            expiring.extend(sample_ttls(&run.deployment, &endpoint, &keys).await?);
        }
    }
    Ok(expiring.into_iter().min_by_key(|(_, ttl)| *ttl))
}

/// Checks a sample of the keys, and returns those that expire, each with its time to live.
async fn sample_ttls(
    deployment: &LiveDeployment,
    endpoint: &Endpoint,
    keys: &BTreeSet<String>,
) -> Result<Vec<(String, Duration)>> {
    let step = keys.len().div_ceil(SAMPLE_SIZE);
    let sample: Vec<&str> = keys.iter().step_by(step).map(String::as_str).collect();

    let commands: Vec<[&str; 2]> = sample.iter().map(|&key| ["PTTL", key]).collect();
    let commands: Vec<&[&str]> = commands.iter().map(|command| &command[..]).collect();
    let replies = deployment.client.commands(endpoint, &commands, Limits::PATIENT).await?;

    let mut expiring = Vec::new();
    for (key, reply) in sample.into_iter().zip(replies) {
        // `PTTL` is negative for a key that is missing or does not expire.
        if let Some(ttl_ms) = reply.number().and_then(|ms| u64::try_from(ms).ok()) {
            expiring.push((key.to_owned(), Duration::from_millis(ttl_ms)));
        }
    }
    Ok(expiring)
}

/// Returns the keys of a shard's acknowledged writes, by database.
fn written_keys(run: &SurvivalRun, shard_index: usize) -> BTreeMap<u32, BTreeSet<String>> {
    let mut ledger = run.data.ledger(shard_index);
    ledger.extend(run.clients.redis.ledger(shard_index));

    let mut keys = BTreeMap::<u32, BTreeSet<String>>::new();
    for write in ledger.writes.into_iter().filter(Write::is_acknowledged) {
        keys.entry(write.db).or_default().insert(write.key);
    }
    keys
}
