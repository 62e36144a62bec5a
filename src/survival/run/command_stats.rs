//! Reads how often Redis has run and refused each command.

use super::Run;
use crate::survival::Result;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallCount {
    pub(crate) succeeded: u64,
    /// Always 0 before Redis 6.2.
    pub(crate) failed: u64,
}

/// The sums of all Redis, by the name of the command in lower case.
#[derive(Debug, Default)]
pub(crate) struct CommandStats {
    run_ids: Vec<Option<String>>,
    counts: BTreeMap<String, CallCount>,
}

impl CommandStats {
    fn add(&mut self, info: &str) {
        for (name, fields) in
            info.lines().filter_map(|line| line.strip_prefix("cmdstat_")?.split_once(':'))
        {
            let field = |name: &str| {
                fields
                    .split(',')
                    .find_map(|field| field.strip_prefix(name)?.parse::<u64>().ok())
                    .unwrap_or(0)
            };
            let count =
                self.counts.entry(name.split('|').next().unwrap_or(name).to_owned()).or_default();
            count.succeeded += field("calls=").saturating_sub(field("failed_calls="));
            count.failed += field("failed_calls=") + field("rejected_calls=");
        }
    }

    /// The calls of one command since an earlier reading; `None` if a restart or a reset has taken
    /// its counts.
    pub(crate) fn since(&self, earlier: &Self, command: &str) -> Option<CallCount> {
        let [old, new] =
            [earlier, self].map(|stats| stats.counts.get(command).copied().unwrap_or_default());
        let count = CallCount {
            succeeded: new.succeeded.checked_sub(old.succeeded)?,
            failed: new.failed.checked_sub(old.failed)?,
        };
        (self.run_ids == earlier.run_ids).then_some(count)
    }
}

impl Run {
    /// `None` if a Redis is held by a fault, or does not answer `INFO`.
    pub(crate) async fn command_stats(&self) -> Result<Option<CommandStats>> {
        let view = self.poll().await?;
        if self.has_lasting_fault() || view.redis().count() < self.expected_pods(false) {
            return Ok(None);
        }
        let Ok(info) = self.ask_all(&["INFO", "commandstats"]).await? else { return Ok(None) };

        let mut stats = CommandStats {
            run_ids: view.redis().map(|(member, _)| member.run_id.clone()).collect(),
            ..CommandStats::default()
        };
        stats.add(&info);
        Ok(Some(stats))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(64))]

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
