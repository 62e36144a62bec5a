//! Describes the effects of the faults that a scenario injected, such as a failover, an outage or
//! lost writes. The HTML report and the terminal output of `demo` use these texts.
//!
//! The input is the scenario's [`History`]: a timeline of its faults, of what the servers did, and
//! of the test clients' writes.

use super::style::{plural, seconds};
use redis_conformance_verdicts::{
    Outcome, ScenarioResult,
    history::{Application, Contents, EventKind, History, Outage},
};
use std::{collections::BTreeMap, time::Duration};

/// With more faults than this, only the first is named and the rest are counted.
const MAX_NAMED_FAULTS: usize = 3;

/// Formats a duration briefly: `250 ms`, `3 s`, `14.2 s`.
pub(super) fn brief_duration(time: Duration) -> String {
    match time.as_millis() {
        millis if millis < 1000 => format!("{millis} ms"),
        millis if millis % 1000 == 0 && millis < 100_000 => format!("{} s", millis / 1000),
        _ => seconds(time),
    }
}

/// Formats a time relative to the first fault. Earlier times get a minus sign.
pub(super) fn since_fault(history: &History, at: Duration) -> String {
    match at.checked_sub(history.fault()) {
        Some(Duration::ZERO) => "0".into(),
        Some(after) => brief_duration(after),
        None => format!("\u{2212}{}", brief_duration(history.fault().saturating_sub(at))),
    }
}

/// Describes the faults and their effects in one sentence.
pub(super) fn summary(history: &History) -> String {
    let mut parts = Vec::from_iter(faults(history));
    parts.extend(all(history));
    parts.join("; ")
}

/// Returns one clause for each effect: failover, outage, lost writes, two masters, each
/// application, and changed contents.
pub(super) fn all(history: &History) -> Vec<String> {
    let mut effects = Vec::from_iter(failover(history));
    effects.extend(outage(history));
    effects.extend(loss(history));
    if let Some(two_masters) = &history.two_masters {
        effects.push(format!(
            "two masters: {} and {} both take writes for {}",
            two_masters.servers[0],
            two_masters.servers[1],
            brief_duration(two_masters.span.time())
        ));
    }
    effects.extend(history.applications.iter().map(application));
    effects.extend(history.contents.iter().map(before_and_after));
    effects
}

/// Says how long an application did not take requests, and how many acknowledged ones are lost.
pub(super) fn application(Application { name, writes, outage, limit }: &Application) -> String {
    let down = match outage {
        Some(outage) if outage.recovered => {
            format!("is down for {}", brief_duration(outage.span.time()))
        }
        Some(_) => "was still down when clients stopped".to_owned(),
        None => "is never down".to_owned(),
    };
    let limit = limit.map_or_default(|limit| format!(" (limit: {})", brief_duration(limit)));
    let loss = match writes.lost_count() {
        _ if !writes.compared => "was not read back".to_owned(),
        0 => "loses no acknowledged request".to_owned(),
        lost => format!("loses {}", plural(lost as usize, "acknowledged request")),
    };
    format!("the Service {name} {down}{limit}, and {loss}")
}

/// Returns the longest outages that these scenarios measured: `down 6.40 s`, or with requests to an
/// application `Redis down 6.40 s, orders down 21.0 s`.
pub(super) fn longest_outages(scenarios: &[&ScenarioResult]) -> Option<String> {
    let histories = || scenarios.iter().filter_map(|scenario| scenario.history.as_deref());
    let mut of_applications: BTreeMap<&str, Vec<&Outage>> = BTreeMap::new();
    for application in histories().flat_map(|history| &history.applications) {
        of_applications.entry(&application.name).or_default().extend(&application.outage);
    }

    let of_redis = longest_outage(histories().filter_map(|history| history.outage.as_ref()));
    if of_applications.is_empty() {
        return of_redis;
    }
    let mut parts = Vec::from_iter(of_redis.map(|down| format!("Redis {down}")));
    for (name, outages) in of_applications {
        let down = longest_outage(outages.into_iter());
        parts.push(format!("{name} {}", down.as_deref().unwrap_or("never down")));
    }
    Some(parts.join(", "))
}

fn longest_outage<'o>(outages: impl Iterator<Item = &'o Outage>) -> Option<String> {
    let outages = Vec::from_iter(outages);
    let longest = outages.iter().map(|outage| outage.span.time()).max()?;
    let at_least = if outages.iter().all(|outage| outage.recovered) { "" } else { "at least " };
    Some(format!("down {at_least}{}", seconds(longest)))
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

/// Lists the injected faults in order, or returns `None` if there are none.
fn faults(history: &History) -> Option<String> {
    let faults: Vec<&str> = history
        .events
        .iter()
        .filter(|event| event.kind == EventKind::Fault)
        .map(|event| event.what.as_str())
        .collect();
    if faults.len() > MAX_NAMED_FAULTS {
        let others = plural(faults.len() - 1, "more fault");
        return Some(format!("{}, and {others} follow", faults[0]));
    }

    let text = faults.join(", then ");
    if text.is_empty() { None } else { Some(text) }
}

/// Says how long the first failover took, or returns `None` if no failover followed a fault. If the
/// fault was healed first, the text says that the failover waited for that.
fn failover(history: &History) -> Option<String> {
    let master_switch =
        history.events.iter().find(|event| event.kind == EventKind::SwitchMaster)?;
    let earlier: Vec<_> =
        history.events.iter().filter(|event| event.at <= master_switch.at).collect();
    let fault = earlier.iter().rfind(|event| event.kind == EventKind::Fault)?;
    let healed =
        earlier.iter().rfind(|event| event.kind == EventKind::Healed && event.at > fault.at);

    let Some(healed) = healed else {
        let delay = brief_duration(master_switch.at.saturating_sub(fault.at));
        return Some(format!("the Sentinels fail over after {delay}"));
    };
    let waited = brief_duration(healed.at.saturating_sub(fault.at));
    let delay = brief_duration(master_switch.at.saturating_sub(healed.at));
    Some(format!(
        "there is no failover for {waited}, until {}; it follows {delay} later",
        healed.what
    ))
}

/// Says how long clients could not write. Returns `None` if there was neither an outage nor a write
/// after the fault.
fn outage(history: &History) -> Option<String> {
    let Some(outage) = &history.outage else {
        let writes = history.writes.as_ref()?;
        let wrote_after_fault = writes.went_on.iter().any(|span| span.until > history.fault());
        if wrote_after_fault {
            return Some("clients are never without Redis".into());
        }
        return None;
    };
    if !outage.recovered {
        return Some("writes had not come through again when clients stopped".into());
    }

    let limit = match &history.limit {
        Some(limit) => {
            format!(" (limit: {}, from {})", brief_duration(limit.span.time()), limit.by)
        }
        None => String::new(),
    };
    Some(format!("clients are without Redis for {}{limit}", brief_duration(outage.span.time())))
}

/// Says how many acknowledged writes were lost, or returns `None` if no client wrote.
fn loss(history: &History) -> Option<String> {
    let was_read_back = history.writes.as_ref()?.compared;
    if !was_read_back {
        return Some("the data was not read back".into());
    }
    let Some(loss) = history.loss.as_ref().filter(|loss| loss.writes > 0) else {
        return Some("no acknowledged write is lost".into());
    };

    let writes = plural(loss.writes, "acknowledged write");
    if loss.total {
        Some(format!("total loss: all data from before the fault is gone ({writes})"))
    } else {
        Some(format!("{writes} lost"))
    }
}

/// Compares the number of items before and after the fault.
pub(super) fn before_and_after(contents: &Contents) -> String {
    let before = plural(contents.before.len(), &contents.item);
    let after = if contents.after.is_empty() {
        "none".to_owned()
    } else {
        contents.after.len().to_string()
    };
    format!("{} has {before} before and {after} after", contents.holder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::history::{Event, Loss, Span, Writes};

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

    #[rstest::rstest]
    #[case(Some(true), true, "is down for 21 s (limit: 20 s), and loses 14 acknowledged requests")]
    #[case(
        Some(false),
        false,
        "was still down when clients stopped (limit: 20 s), and was not read back"
    )]
    #[case(None, false, "is never down (limit: 20 s), and was not read back")]
    fn an_application_has_its_own_outage_and_loss(
        #[case] recovered: Option<bool>,
        #[case] compared: bool,
        #[case] expected: &str,
    ) {
        let span = Span { from: Duration::from_secs(2), until: Duration::from_secs(23) };
        let orders = Application {
            name: "orders".into(),
            writes: Writes { lost: vec![0, 10], lost_before: 4, compared, ..Writes::default() },
            outage: recovered.map(|recovered| Outage { span, recovered }),
            limit: Some(Duration::from_secs(20)),
        };
        let history = History { applications: vec![orders], ..History::default() };
        assert_eq!(all(&history), [format!("the Service orders {expected}")]);
    }

    #[test]
    fn a_short_outage_without_an_end_does_not_hide_a_longer_one() {
        let outages = [(3, true), (9, true), (2, false)].map(|(time, recovered)| Outage {
            span: Span { from: Duration::ZERO, until: Duration::from_secs(time) },
            recovered,
        });
        assert_eq!(longest_outage(outages[..2].iter()).as_deref(), Some("down 9.00 s"));
        assert_eq!(longest_outage(outages.iter()).as_deref(), Some("down at least 9.00 s"));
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
