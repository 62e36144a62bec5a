//! Finds written keys that have got a time to live. The clients give them none.

use super::Run;
use crate::survival::{Result, traffic::Limits};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// About so many keys of each database are asked for, spread over all.
const SAMPLE: usize = 500;

impl Run {
    /// The key that expires first, with the time that it has left.
    pub(crate) async fn first_to_expire(&self) -> Result<Option<(String, Duration)>> {
        let mut expiring = Vec::new();
        for (index, master) in self.shard_masters().iter().enumerate() {
            for (database, keys) in self.written_keys(index) {
                let commands: Vec<[&str; 2]> = keys
                    .iter()
                    .step_by(keys.len().div_ceil(SAMPLE))
                    .map(|key| ["PTTL", key.as_str()])
                    .collect();
                let commands: Vec<&[&str]> = commands.iter().map(|command| &command[..]).collect();
                let endpoint = self.deployment.endpoint(master)?.database(database);
                let replies =
                    self.deployment.client.commands(&endpoint, &commands, Limits::PATIENT).await?;
                for (command, reply) in commands.iter().zip(replies) {
                    let left = reply.number().and_then(|ms| u64::try_from(ms).ok());
                    expiring
                        .extend(left.map(|ms| (command[1].to_owned(), Duration::from_millis(ms))));
                }
            }
        }
        Ok(expiring.into_iter().min_by_key(|(_, left)| *left))
    }

    /// Those of a shard, by their database.
    fn written_keys(&self, index: usize) -> BTreeMap<u32, BTreeSet<String>> {
        let shard = &self.shards.borrow()[index];
        let mut keys = BTreeMap::<u32, BTreeSet<String>>::new();
        for write in shard
            .before
            .writes
            .iter()
            .chain(&shard.during.writes)
            .filter(|write| write.is_acknowledged())
        {
            keys.entry(write.db).or_default().insert(write.key.clone());
        }
        keys
    }
}
