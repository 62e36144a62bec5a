//! The lines about the applications of a Redis: its use, and what became of their connections.

use crate::{
    survival::observation::{Attempt, Reach},
    verdicts::{
        finding::{Basis, Severity},
        survival::Survivals,
    },
};
use std::collections::{BTreeMap, BTreeSet};

const MOST_LINES: usize = 5;

/// A long list is cut, unless `all` are wanted.
pub(super) fn first_lines(mut lines: Vec<String>, all: bool) -> Vec<String> {
    if !all && lines.len() > MOST_LINES + 1 {
        let more = lines.split_off(MOST_LINES).len();
        lines.push(format!("{more} more; the JSON report lists them"));
    }
    lines
}

/// Why writes are lost and how to keep them, where only a hint explains it and nothing says that
/// they may be.
fn causes_in_hints(redis: &Survivals<'_>) -> Vec<String> {
    let (mut causes, mut advice) = (BTreeSet::new(), BTreeSet::new());
    for worst in redis
        .results
        .values()
        .map(|result| result.worst)
        .filter(|worst| !worst.details.may_lose_data && !worst.causes.is_empty())
    {
        let Some(hint) = worst
            .details
            .findings
            .iter()
            .find(|finding| finding.is_hint && finding.basis == Basis::Observed)
        else {
            continue;
        };
        // The causes of an error, such as a crash, are in the same list.
        let has_error =
            worst.details.findings.iter().any(|finding| finding.severity == Severity::Error);
        let of_hint = worst.causes.iter().filter(|cause| !has_error || cause.place == hint.place);
        causes.extend(of_hint.map(|cause| format!("Writes are lost because {cause}.")));
        advice.extend(hint.fix.as_ref().map(|fix| format!("Advice: {}", fix.text)));
    }
    causes.into_iter().chain(advice).collect()
}

/// Connections that fail have findings instead. A job that only forms the Cluster is no
/// application.
pub(super) fn lines(redis: &Survivals<'_>) -> Vec<String> {
    let details = || redis.results.values().map(|result| &result.details);
    let mut by_connection: BTreeMap<usize, Vec<&Attempt>> = BTreeMap::new();
    details()
        .flat_map(|details| &details.connections)
        .filter(|attempt| !attempt.is_of_setup || attempt.result == Reach::External)
        .for_each(|attempt| by_connection.entry(attempt.connection).or_default().push(attempt));
    let line = |attempts: Vec<&Attempt>| {
        let attempt = attempts.iter().max_by_key(|attempt| {
            (attempt.result.fails(), attempt.result == Reach::Works, attempt.after_event)
        })?;
        let Attempt { clients, setting, address, .. } = attempt;
        let more = if clients.len() > 1 {
            format!(" and {} more", clients.len() - 1)
        } else {
            String::new()
        };
        let (named, reason) = (
            format!("{setting} of {}{more}", clients.first()?),
            attempt.reason.as_ref().map(|reason| format!(": {reason}")),
        );
        match attempt.result {
            Reach::Works if reason.is_some() => Some(format!(
                "{named} reaches {address}, with a part unknown{}.",
                reason.unwrap_or_default()
            )),
            Reach::Works => Some(format!("{named} reaches {address}.")),
            Reach::External => Some(format!("{named} is external and was not tested: {address}.")),
            Reach::NotTried => Some(format!(
                "{named} is unknown and was not tested{}.",
                reason.unwrap_or_default()
            )),
            _ => None,
        }
    };
    let purpose = details()
        .find_map(|details| details.purpose.as_ref())
        .map(|purpose| format!("It is used as {purpose}."));
    causes_in_hints(redis)
        .into_iter()
        .chain(purpose)
        .chain(first_lines(by_connection.into_values().filter_map(line).collect(), false))
        .collect()
}
