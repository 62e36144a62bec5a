//! Says in words what the faults of a scenario did, for the page and for the terminal of a demo.

use super::style::{plural, seconds};
use crate::verdicts::{
    Outcome, ScenarioResult,
    history::{Contents, EventKind, History},
};
use std::time::Duration;

/// More faults than this are counted.
const MOST_FAULTS: usize = 3;

/// A time as short as it reads well.
pub(super) fn short(time: Duration) -> String {
    match time.as_millis() {
        under if under < 1000 => format!("{under} ms"),
        whole if whole % 1000 == 0 && whole < 100_000 => format!("{} s", whole / 1000),
        _ => seconds(time),
    }
}

/// A moment, counted from the first fault.
pub(super) fn since_fault(history: &History, at: Duration) -> String {
    match at.checked_sub(history.fault()) {
        Some(Duration::ZERO) => "0".into(),
        Some(after) => short(after),
        None => format!("\u{2212}{}", short(history.fault().saturating_sub(at))),
    }
}

/// The faults and their effects in one sentence.
pub(super) fn summary(history: &History) -> String {
    let mut parts = Vec::from_iter(faults(history));
    parts.extend(all(history));
    parts.join("; ")
}

/// One clause for each effect.
pub(super) fn all(history: &History) -> Vec<String> {
    let mut effects = Vec::from_iter(failover(history));
    effects.extend(outage(history));
    effects.extend(loss(history));
    if let Some(two) = &history.two_masters {
        effects.push(format!(
            "two masters: {} and {} both take writes for {}",
            two.servers[0],
            two.servers[1],
            short(two.span.time())
        ));
    }
    effects.extend(history.contents.iter().map(before_and_after));
    effects
}

/// Whether a guarantee's scenario has lost writes or items, and has passed without a warning.
pub(super) fn has_expected_loss(result: &ScenarioResult) -> bool {
    let Some(history) = &result.history else { return false };
    let is_clean = result.outcome == Outcome::Passed
        && result.survival.is_none()
        && result.findings.is_empty();
    let has_lost_writes = history.loss.as_ref().is_some_and(|loss| loss.writes > 0);
    let has_lost_items =
        history.contents.iter().any(|contents| !contents.before.is_subset(&contents.after));
    is_clean && (has_lost_writes || has_lost_items)
}

fn faults(history: &History) -> Option<String> {
    let faults = history.events.iter().filter(|event| event.kind == EventKind::Fault);
    let faults: Vec<&str> = faults.map(|event| event.what.as_str()).collect();
    if faults.len() > MOST_FAULTS {
        return Some(format!(
            "{}, and {} follow",
            faults[0],
            plural(faults.len() - 1, "more fault")
        ));
    }
    Some(faults.join(", then ")).filter(|text| !text.is_empty())
}

/// If a fault was healed first, it says that the failover waited for that.
fn failover(history: &History) -> Option<String> {
    let switch = history.events.iter().find(|event| event.kind == EventKind::SwitchMaster)?;
    let earlier = || history.events.iter().filter(|event| event.at <= switch.at);
    let fault = earlier().rfind(|event| event.kind == EventKind::Fault)?;
    let healed = earlier().rfind(|event| event.kind == EventKind::Healed && event.at > fault.at);
    Some(match healed {
        Some(healed) => {
            let waited = short(healed.at.saturating_sub(fault.at));
            format!(
                "there is no failover for {waited}, until {}; it follows {} later",
                healed.what,
                short(switch.at.saturating_sub(healed.at))
            )
        }
        None => {
            format!("the Sentinels fail over after {}", short(switch.at.saturating_sub(fault.at)))
        }
    })
}

fn outage(history: &History) -> Option<String> {
    let Some(outage) = &history.outage else {
        let wrote = history
            .writes
            .iter()
            .flat_map(|writes| &writes.went_on)
            .any(|span| span.until > history.fault());
        return wrote.then(|| "clients are never without Redis".into());
    };
    if !outage.recovered {
        return Some("writes had not come through again when clients stopped".into());
    }
    let limit = history
        .limit
        .as_ref()
        .map(|limit| format!(" (limit: {}, from {})", short(limit.span.time()), limit.by));
    Some(format!(
        "clients are without Redis for {}{}",
        short(outage.span.time()),
        limit.unwrap_or_default()
    ))
}

fn loss(history: &History) -> Option<String> {
    if !history.writes.as_ref()?.compared {
        return Some("the data was not read back".into());
    }
    Some(match history.loss.as_ref().filter(|loss| loss.writes > 0) {
        Some(loss) if loss.total => {
            format!(
                "total loss: all data from before the fault is gone ({})",
                plural(loss.writes, "acknowledged write")
            )
        }
        Some(loss) => format!("{} lost", plural(loss.writes, "acknowledged write")),
        None => "no acknowledged write is lost".into(),
    })
}

pub(super) fn before_and_after(contents: &Contents) -> String {
    let after = if contents.after.is_empty() {
        "none".to_owned()
    } else {
        contents.after.len().to_string()
    };
    format!(
        "{} has {} before and {after} after",
        contents.holder,
        plural(contents.before.len(), &contents.item)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::history::{Event, Loss, Span, Writes};

    fn history(events: &[(u64, EventKind, &str)]) -> History {
        let event = |&(at, kind, what): &(u64, EventKind, &str)| Event {
            at: Duration::from_secs(at),
            kind,
            what: what.into(),
        };
        History { events: events.iter().map(event).collect(), ..History::default() }
    }

    #[test]
    fn a_failover_that_waits_for_the_quorum_is_said_to_wait() {
        let history = history(&[
            (2, EventKind::Fault, "the Sentinels are cut off"),
            (3, EventKind::Fault, "redis-0 is frozen"),
            (22, EventKind::Healed, "the partition is healed"),
            (24, EventKind::SwitchMaster, ""),
        ]);
        let expected = "the Sentinels are cut off, then redis-0 is frozen; there is no failover \
                        for 19 s, until the partition is healed; it follows 2 s later";
        assert_eq!(summary(&history), expected);
    }

    #[test]
    fn a_total_loss_is_called_so() {
        let mut history = history(&[(2, EventKind::Fault, "redis is deleted")]);
        history.writes = Some(Writes { compared: true, ..Writes::default() });
        history.loss = Some(Loss { span: Span::default(), writes: 300, total: true });
        assert!(
            summary(&history).starts_with("redis is deleted; total loss: "),
            "{}",
            summary(&history)
        );
    }

    #[test]
    fn items_are_counted_before_and_after() {
        let mut history = history(&[(2, EventKind::Fault, "the server is deleted")]);
        history.contents = vec![Contents {
            holder: "the server".into(),
            item: "tenant".into(),
            before: ["a".into()].into(),
            after: [].into(),
        }];
        assert_eq!(all(&history), ["the server has 1 tenant before and none after"]);
    }
}
