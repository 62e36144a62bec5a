//! Reads how often Redis has run and refused each command, from `INFO commandstats`.

use super::{SurvivalRun, listening};
use crate::Result;
use std::collections::BTreeMap;

/// How often one command was called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallCount {
    pub succeeded: u64,
    /// The calls that failed or were rejected. Always 0 before Redis 6.2.
    pub failed: u64,
}

/// The call counts of each command, summed over all Redis of the deployment.
#[derive(Debug, Default)]
pub struct CommandStats {
    /// The `run_id` of each Redis that was asked. A restart changes the id and resets the counts.
    run_ids: Vec<Option<String>>,
    /// The keys are command names in lower case.
    counts: BTreeMap<String, CallCount>,
}

impl CommandStats {
    /// Adds the counts in the output of `INFO commandstats`. Its lines look like
    /// `cmdstat_config|get:calls=5,failed_calls=1`.
    fn add(&mut self, info: &str) {
        for line in info.lines() {
            let Some(stats) = line.strip_prefix("cmdstat_") else { continue };
            let Some((name, fields)) = stats.split_once(':') else { continue };
            let calls = field_value(fields, "calls=");
            let failed = field_value(fields, "failed_calls=");
            let rejected = field_value(fields, "rejected_calls=");

            // A subcommand counts for its command.
            let command = name.split('|').next().unwrap_or(name);
            let count = self.counts.entry(command.to_owned()).or_default();
            count.succeeded += calls.saturating_sub(failed);
            count.failed += failed + rejected;
        }
    }

    /// Returns the calls of one command since an earlier reading, or `None` if a restart or a reset
    /// has cleared its counts.
    pub fn since(&self, earlier: &Self, command: &str) -> Option<CallCount> {
        if self.run_ids != earlier.run_ids {
            return None;
        }

        let old = earlier.counts.get(command).copied().unwrap_or_default();
        let new = self.counts.get(command).copied().unwrap_or_default();
        Some(CallCount {
            succeeded: new.succeeded.checked_sub(old.succeeded)?,
            failed: new.failed.checked_sub(old.failed)?,
        })
    }
}

/// Returns the number after `prefix` in a comma-separated list of fields, or 0 if there is none.
fn field_value(fields: &str, prefix: &str) -> u64 {
    fields.split(',').find_map(|field| field.strip_prefix(prefix)?.parse::<u64>().ok()).unwrap_or(0)
}

/// Reads the current counts. Returns `None` if a fault keeps a Redis down, or if a Redis does
/// not answer `INFO`.
pub async fn read(run: &SurvivalRun) -> Result<Option<CommandStats>> {
    let view = run.poll().await?;
    let are_sentinels = false;
    if run.lasting.any() || view.redis().count() < run.deployment.expected_pods(are_sentinels) {
        return Ok(None);
    }
    let Ok(info) =
        listening::send_to_every_redis(&run.deployment, &run.lasting, &["INFO", "commandstats"])
            .await?
    else {
        return Ok(None);
    };

    let mut stats = CommandStats {
        run_ids: view.redis().map(|(member, _)| member.run_id.clone()).collect(),
        ..CommandStats::default()
    };
    stats.add(&info);
    Ok(Some(stats))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn subcommands_count_for_their_command(good in 0..99u64, failed in 0..99u64, rejected in 0..99u64, other in "[ -~]{0,20}") {
            let fields = format!("calls={},usec=7,usec_per_call=1.5,rejected_calls={rejected},failed_calls={failed}", good + failed);
            let mut stats = CommandStats::default();
            stats.add(&format!("# {other}\r\ncmdstat_config|get:{fields}\r\ncmdstat_config|set:{fields}\r\ncmdstat_get:calls=5\r\n"));
            let expected = CallCount { succeeded: 2 * good, failed: 2 * (failed + rejected) };
            prop_assert_eq!(stats.since(&CommandStats::default(), "config"), Some(expected));
        }
    }
}
