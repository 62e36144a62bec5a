//! Finds the outage in a *ledger*, the list of all writes that the test clients sent, from the
//! writes that failed. All times come from the clock of the agent.
//!
//! The times in reports do not come from here but from `observation::outage`. That module also counts
//! slow writes, and adds the waits for Kubernetes probes that a run skipped to save time.

use super::{Write, agent::wire::Fate};
use serde::Serialize;
use std::{fmt, time::Duration};

/// A period in which Redis was unavailable to clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Outage {
    /// When the first failed write was sent, in nanoseconds since the epoch by the agent's clock.
    pub began_unix_ns: u64,
    /// When a write was first acknowledged after the *first* failure. Some client could write again
    /// from then on, but others may still have failed.
    pub first_acknowledged_unix_ns: Option<u64>,
    /// When a write was first acknowledged after the *last* failure. This is the end of the outage
    /// for all clients. `None` if it has not ended.
    pub settled_unix_ns: Option<u64>,
    /// Whether a write was acknowledged after the last failure.
    pub recovered: bool,
    /// The number of refused writes since the outage began.
    pub refused: usize,
    /// The number of writes without an answer since the outage began.
    pub unknown: usize,
    /// The error message of the first failed write.
    pub reason: String,
}

impl Outage {
    /// Returns the outage from the first failure among these writes to the last failure, or `None`
    /// if no write failed.
    #[must_use]
    pub fn of<'w>(writes: impl IntoIterator<Item = &'w Write>) -> Option<Self> {
        let mut writes: Vec<&Write> = writes.into_iter().collect();
        writes.sort_by_key(|write| write.sent_unix_ns);
        let failed: Vec<&Write> =
            writes.iter().copied().filter(|write| write.failed_due_to_outage()).collect();
        let first_failed = failed.first()?;
        let last_failed = failed.last()?;

        let settled_unix_ns = first_acknowledged_after(&writes, last_failed);
        Some(Self {
            began_unix_ns: first_failed.sent_unix_ns,
            first_acknowledged_unix_ns: first_acknowledged_after(&writes, first_failed),
            settled_unix_ns,
            recovered: settled_unix_ns.is_some(),
            refused: failed
                .iter()
                .filter(|write| matches!(write.fate, Fate::Refused { .. }))
                .count(),
            unknown: failed.iter().filter(|write| write.is_unknown()).count(),
            reason: first_failed.failure_reason().unwrap_or_default().to_owned(),
        })
    }

    /// Returns the time from the first failure until writes were acknowledged again without further
    /// failures. Messages call it the RTO (recovery time objective). Returns `None` if the outage
    /// has not ended.
    #[must_use]
    pub fn recovery_time(&self) -> Option<Duration> {
        self.settled_unix_ns.map(|ended_unix_ns| {
            Duration::from_nanos(ended_unix_ns.saturating_sub(self.began_unix_ns))
        })
    }
}

/// Returns the earliest acknowledgement of a write that was sent after this failure was known. A
/// write that was in flight together with the failed one says nothing about recovery.
fn first_acknowledged_after(writes: &[&Write], failed: &Write) -> Option<u64> {
    writes
        .iter()
        .filter(|write| write.is_acknowledged() && write.sent_unix_ns >= failed.answered_unix_ns)
        .map(|write| write.answered_unix_ns)
        .min()
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.recovery_time() {
            Some(time) => write!(f, "RTO {} ms", time.as_millis())?,
            None => f.write_str("writes never came through again")?,
        }
        write!(f, " ({} refused, {} unknown; first: {})", self.refused, self.unknown, self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Content, Ledger, WriteKind};
    use rstest::rstest;

    fn refused(reason: &str) -> Fate {
        Fate::Refused { reason: reason.into() }
    }

    /// Sent and answered in milliseconds, and by whom.
    fn ledger(writes: &[(u64, u64, Fate, Option<&str>)]) -> Ledger {
        let write =
            |(number, (sent, answered, fate, run_id)): (usize, &(u64, u64, Fate, Option<&str>))| {
                Write {
                    seed: 1,
                    number: number as u64,
                    writer: 0,
                    db: 0,
                    key: format!("k:{number}"),
                    kind: WriteKind::Set { content: Content::of(number.to_string().as_bytes()) },
                    fate: fate.clone(),
                    sent_unix_ns: sent * 1_000_000,
                    answered_unix_ns: answered * 1_000_000,
                    run_id: run_id.map(Into::into),
                }
            };
        Ledger { writes: writes.iter().enumerate().map(write).collect(), workloads: Vec::new() }
    }

    #[test]
    fn it_is_settled_when_every_writer_has_come_through() {
        let mut writes = ledger(&[
            (0, 1, Fate::Acknowledged, None),
            (2, 3, refused("gone"), None),
            (2, 4, refused("gone"), None),
            (5, 6, Fate::Acknowledged, None),
            (7, 8, Fate::Acknowledged, None),
        ]);
        assert!(writes.is_settled_since(0));
        writes.writes[2].writer = 1;
        assert!(!writes.is_settled_since(0), "the second writer still waits");
        writes.writes[4].writer = 1;
        assert!(writes.is_settled_since(0));
        assert!(
            !writes.is_settled_since(writes.writes.len()),
            "what is under way now is not known yet"
        );
    }

    #[test]
    fn it_lasts_from_the_first_failure_sent_to_the_first_success_sent_after_the_last() {
        let unknown = Fate::Unknown { reason: "no answer".into() };
        let ledger = ledger(&[
            (0, 1, Fate::Acknowledged, None),
            (10, 110, unknown, None),
            // On its way together with the one that failed: no recovery.
            (11, 12, Fate::Acknowledged, None),
            (120, 130, Fate::Acknowledged, None),
            (140, 150, refused("connection refused"), None),
            (160, 170, Fate::Acknowledged, None),
        ]);
        let outage = ledger.outage().expect("an outage");
        assert_eq!(outage.recovery_time(), Some(Duration::from_millis(160)));
        assert_eq!(outage.first_acknowledged_unix_ns, Some(130_000_000));
        assert_eq!(
            (outage.refused, outage.unknown, outage.recovered, outage.reason.as_str()),
            (1, 1, true, "no answer")
        );
    }

    #[test]
    fn without_a_later_success_it_has_no_end() {
        let outage = ledger(&[(0, 1, Fate::Acknowledged, None), (2, 3, refused("LOADING"), None)])
            .outage()
            .expect("an outage");
        assert!(!outage.recovered && outage.recovery_time().is_none());
    }

    #[rstest]
    #[case("NOGROUP No such key")]
    #[case("BUSYGROUP Consumer Group name already exists")]
    #[case("0 of 2 entries were pending")]
    fn what_a_redis_at_work_says_of_a_group_is_no_outage(#[case] reason: &str) {
        assert_eq!(
            ledger(&[(0, 1, Fate::Acknowledged, None), (2, 3, refused(reason), None)]).outage(),
            None
        );
    }

    #[rstest]
    #[case::one_after_the_other(&[(0, "a"), (10, "a"), (20, "b"), (30, "b")], &[])]
    #[case::in_turns(&[(0, "a"), (10, "b"), (20, "a"), (30, "b")], &["a", "b"])]
    #[case::a_third_apart(&[(0, "a"), (10, "b"), (20, "a"), (30, "c")], &["a", "b"])]
    fn servers_that_acknowledge_in_turns_are_reported(
        #[case] writes: &[(u64, &str)],
        #[case] expected: &[&str],
    ) {
        let writes: Vec<_> =
            writes.iter().map(|(at, by)| (*at, at + 1, Fate::Acknowledged, Some(*by))).collect();
        assert_eq!(ledger(&writes).servers_at_once(), expected);
    }
}
