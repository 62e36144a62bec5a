//! Summarises the ledger of a client for the observation, which computes outages and losses from it.

use redis_conformance_observation::{
    observation::{WriteOutcome, WriteStreak},
    outage::SLOW_WRITE_MS,
};
use redis_conformance_traffic::{Fate, Write};
use std::{collections::BTreeSet, mem, ops::Range};

/// Groups consecutive writes that have the same outcome and the same server into streaks.
///
/// `lost` holds the answer times of the acknowledged writes that were missing at the end.
///
/// A working Redis may refuse a request about a stream, for example with NOGROUP. Such a *normal
/// refusal* is neither a write nor a failure, but the wait for it counts. If a request is sent at
/// 20 ms and refused at 900 ms, and the next write is acknowledged at 902 ms, the client has waited
/// from 20 ms to 902 ms.
pub fn summarise(
    writes: &[Write],
    lost: &BTreeSet<u64>,
    to_ms: impl Fn(u64) -> u64,
) -> Vec<WriteStreak> {
    let mut writes: Vec<&Write> = writes.iter().collect();
    // With several connections, answers come in another order than the writes were sent. A write
    // that failed because Redis was unavailable is placed where it was sent, and any other where it
    // was answered.
    writes.sort_by_key(|write| {
        if write.failed_due_to_outage() { write.sent_unix_ns } else { write.answered_unix_ns }
    });

    // Requests to an application overlap, so a new one may be answered before those that waited.
    // This has for each write the earliest sending among it and those acknowledged after it.
    let mut oldest_sent_ns: Vec<u64> = Vec::new();
    let mut oldest_acknowledged_ns = u64::MAX;
    for write in writes.iter().rev() {
        if write.is_acknowledged() {
            oldest_acknowledged_ns = oldest_acknowledged_ns.min(write.sent_unix_ns);
        }
        oldest_sent_ns.push(oldest_acknowledged_ns.min(write.sent_unix_ns));
    }
    oldest_sent_ns.reverse();

    let mut streaks: Vec<WriteStreak> = Vec::new();
    let mut last_acknowledged_ms: u64 = 0;
    // If the latest requests got normal refusals, this is when the first of them was sent.
    let mut refused_since_ms: Option<u64> = None;
    for (write, sent_ns) in writes.into_iter().zip(oldest_sent_ns) {
        let sent_ms = to_ms(sent_ns);
        let first_sent_ms = match refused_since_ms.take() {
            Some(earlier_ms) => sent_ms.min(earlier_ms),
            None => sent_ms,
        };
        let is_normal_refusal = !write.is_acknowledged() && !write.failed_due_to_outage();
        if is_normal_refusal {
            refused_since_ms = Some(first_sent_ms);
            continue;
        }

        let answered_ms = to_ms(write.answered_unix_ns);

        // Record the time for which the client waited, if the answer was slow. The wait begins no
        // earlier than the last acknowledgement, which may have come on another connection.
        let mut waits = Vec::new();
        if write.is_acknowledged() {
            let waiting_since_ms = last_acknowledged_ms.max(first_sent_ms);
            if waiting_since_ms + SLOW_WRITE_MS <= answered_ms {
                waits.push(waiting_since_ms..answered_ms);
            }
            last_acknowledged_ms = answered_ms;
        }

        let single = streak_of_one(write, answered_ms, waits, lost);
        append_or_merge(&mut streaks, single);
    }
    streaks
}

fn streak_of_one(
    write: &Write,
    answered_ms: u64,
    waits: Vec<Range<u64>>,
    lost: &BTreeSet<u64>,
) -> WriteStreak {
    let outcome = match &write.fate {
        Fate::Acknowledged if lost.contains(&write.answered_unix_ns) => WriteOutcome::Lost,
        Fate::Acknowledged => WriteOutcome::Acknowledged,
        Fate::Refused { reason } | Fate::Unknown { reason } => WriteOutcome::Failed(reason.clone()),
    };
    let server =
        if write.is_acknowledged() { write.run_id.as_deref().map(str::to_owned) } else { None };
    WriteStreak { from_ms: answered_ms, until_ms: answered_ms, count: 1, outcome, server, waits }
}

/// Merges `next` into the last streak if both have the same server and the same kind of outcome.
/// Otherwise `next` starts a new streak.
fn append_or_merge(streaks: &mut Vec<WriteStreak>, next: WriteStreak) {
    if let Some(last) = streaks.last_mut()
        && last.server == next.server
        && mem::discriminant(&last.outcome) == mem::discriminant(&next.outcome)
    {
        last.until_ms = last.until_ms.max(next.until_ms);
        last.count += next.count;
        // A streak of failed writes keeps the last error.
        last.outcome = next.outcome;
        last.waits.extend(next.waits);
    } else {
        streaks.push(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_traffic::WriteKind;

    fn write(fate: Fate, sent_unix_ns: u64, answered_unix_ns: u64) -> Write {
        let kind = WriteKind::Group { group: "workers".into() };
        Write {
            seed: 1,
            number: sent_unix_ns,
            writer: 0,
            db: 0,
            key: "jobs".into(),
            kind,
            fate,
            sent_unix_ns,
            answered_unix_ns,
            run_id: None,
        }
    }

    #[test]
    fn a_pause_counts_if_the_request_that_waited_gets_nogroup() {
        let nogroup = write(Fate::Refused { reason: "NOGROUP No such key".into() }, 20, 900);
        let writes = [
            write(Fate::Acknowledged, 0, 1),
            nogroup,
            write(Fate::Acknowledged, 901, 902),
            write(Fate::Acknowledged, 2000, 2001),
        ];
        let waits = summarise(&writes, &BTreeSet::new(), |time| time)
            .into_iter()
            .flat_map(|group| group.waits);
        assert_eq!(waits.map(|wait| (wait.start, wait.end)).collect::<Vec<_>>(), [(20, 902)]);
    }

    #[test]
    fn a_pause_counts_if_a_new_request_overtakes_the_one_that_waited() {
        let writes = [(0, 1), (50, 6020), (6000, 6001)]
            .map(|(sent, answered)| write(Fate::Acknowledged, sent, answered));
        let streaks = summarise(&writes, &BTreeSet::new(), |time| time);
        let waits = streaks.iter().flat_map(|streak| &streak.waits);
        assert_eq!(waits.map(|wait| (wait.start, wait.end)).collect::<Vec<_>>(), [(50, 6001)]);
    }

    #[rstest::rstest]
    #[case("NOGROUP No such key", false)]
    #[case("BUSYGROUP Consumer Group name already exists", false)]
    #[case("READONLY You can't write against a read only replica.", true)]
    #[case("LOADING Redis is loading the dataset in memory", true)]
    fn an_answer_about_a_consumer_group_is_no_outage(
        #[case] reason: &str,
        #[case] is_outage: bool,
    ) {
        let writes =
            [write(Fate::Acknowledged, 1, 1), write(Fate::Refused { reason: reason.into() }, 2, 2)];
        let last = summarise(&writes, &BTreeSet::new(), |time| time).pop().expect("a group");
        assert_eq!(matches!(last.outcome, WriteOutcome::Failed(_)), is_outage);
    }
}
