//! How long clients are without a master when it is lost, and what that costs them.

use crate::{
    report::{Report, Scenario},
    row,
};
use anyhow::Result;
use redis_conformance_verdicts::history::{EventKind, History};
use std::{collections::BTreeMap, path::Path, time::Duration};

/// Down-after of `k8s/aikernel` and two seconds for the vote: nineteen of twenty should take no
/// longer.
const USUAL: Duration = Duration::from_secs(7);

/// A table for each way to lose the master, then every failover that took longer than usual, with
/// what the Sentinels said.
pub(crate) fn tables(reports: &Path) -> Result<String> {
    let report = Report::read(&reports.join("failover.json"))?;
    let mut ways: BTreeMap<&str, Vec<&Scenario>> = BTreeMap::new();
    for scenario in &report.scenarios {
        ways.entry(&scenario.name).or_default().push(scenario);
    }
    let mut text = format!(
        "{} failovers in {:.0} s ({})\n",
        report.scenarios.len(),
        report.took.as_secs_f64(),
        report.reason
    );
    for (way, scenarios) in &ways {
        text += &of_one_way(way, scenarios);
    }
    let slow: Vec<&History> =
        histories(&report.scenarios).filter(|history| rto(history) > USUAL).collect();
    text += &format!("longer than {} s: {}\n", USUAL.as_secs(), slow.len());
    for history in slow {
        text += &told(history);
    }
    Ok(text)
}

/// Those in which one master was lost, clients wrote again afterwards, and somebody looked what was
/// still there.
fn histories<'s>(
    scenarios: impl IntoIterator<Item = &'s Scenario>,
) -> impl Iterator<Item = &'s History> {
    let is_whole = |history: &&History| {
        let faults = history.events.iter().filter(|event| event.kind == EventKind::Fault).count();
        let has_ended = history.outage.as_ref().is_none_or(|outage| outage.recovered);
        faults == 1 && has_ended && history.writes.as_ref().is_some_and(|writes| writes.compared)
    };
    scenarios.into_iter().filter_map(|scenario| scenario.history.as_ref()).filter(is_whole)
}

/// The time without Redis; none where no write failed.
fn rto(history: &History) -> Duration {
    history.outage.as_ref().map_or(Duration::ZERO, |outage| outage.span.time())
}

fn of_one_way(way: &str, scenarios: &[&Scenario]) -> String {
    let passed = scenarios.iter().filter(|scenario| scenario.outcome == "passed").count();
    let seen: Vec<&History> = histories(scenarios.iter().copied()).collect();
    let lost: Vec<usize> = seen
        .iter()
        .filter_map(|history| history.loss.as_ref())
        .map(|loss| loss.writes)
        .filter(|lost| *lost > 0)
        .collect();
    let rpo = seen
        .iter()
        .map(|history| history.loss.as_ref().map_or(Duration::ZERO, |loss| loss.span.time()));
    let mut text =
        format!("{way}: {passed} of {} passed, {} measured\n", scenarios.len(), seen.len());
    if seen.is_empty() {
        return text;
    }
    text += &row("RTO", seen.iter().map(|history| rto(history)).collect());
    text += &row("RPO", rpo.collect());
    text + &format!(
        "  acknowledged writes were lost in {} of {}, {} at most\n",
        lost.len(),
        seen.len(),
        lost.iter().max().unwrap_or(&0)
    )
}

/// What the Sentinels said and when, since the fault.
fn told(history: &History) -> String {
    let Some(fault) = history.events.iter().find(|event| event.kind == EventKind::Fault) else {
        return String::new();
    };
    let events = history.events.iter().map(|event| {
        format!("{:.1} s {}", event.at.saturating_sub(fault.at).as_secs_f64(), event.what)
    });
    format!("  {:.1} s: {}\n", rto(history).as_secs_f64(), events.collect::<Vec<_>>().join("; "))
}
