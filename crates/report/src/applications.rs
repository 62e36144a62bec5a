//! Describes the applications that use a Redis: what they use it for, and whether their connections
//! work.
//!
//! The report has a table for each Redis, with a row for each tested event, such as a deleted pod.
//! These lines appear below that table.

use redis_conformance_observation::observation::{ConnectionAttempt, ConnectionOutcome};
use redis_conformance_verdicts::{
    finding::{Basis, Severity},
    survival::Survivals,
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of lines that remain of a shortened list.
const MAX_LINES: usize = 5;

/// Replaces the end of a long list with a count, unless `show_all` is set.
pub(super) fn shorten_list(mut lines: Vec<String>, show_all: bool) -> Vec<String> {
    if !show_all && lines.len() > MAX_LINES + 1 {
        let omitted = lines.split_off(MAX_LINES).len();
        lines.push(format!("{omitted} more; the JSON report lists them"));
    }
    lines
}

/// Returns why writes are lost and how to keep them, for losses that are not allowed and that only
/// a hint explains. A hint is a minor finding that the report shows in full only with
/// `--all-findings`.
pub(super) fn causes_in_hints(redis: &Survivals<'_>) -> Vec<String> {
    let mut causes = BTreeSet::new();
    let mut advice = BTreeSet::new();
    for result in redis.results.values() {
        let worst_repetition = result.worst;
        if worst_repetition.details.may_lose_data || worst_repetition.causes.is_empty() {
            continue;
        }
        let findings = &worst_repetition.details.findings;
        let hint =
            findings.iter().find(|finding| finding.is_hint && finding.basis == Basis::Observed);
        let Some(hint) = hint else { continue };

        // The causes of an error, such as a crash, are in the same list.
        let has_error = findings.iter().any(|finding| finding.severity == Severity::Error);
        for cause in &worst_repetition.causes {
            if !has_error || cause.place == hint.place {
                causes.insert(format!("Writes are lost because {cause}."));
            }
        }
        if let Some(fix) = &hint.fix {
            advice.insert(format!("Advice: {}", fix.text));
        }
    }
    causes.into_iter().chain(advice).collect()
}

/// Returns the lines below the table of a Redis: causes of losses, its use, and its connections.
pub(super) fn lines(redis: &Survivals<'_>) -> Vec<String> {
    let mut lines = causes_in_hints(redis);

    let purpose = redis.results.values().find_map(|result| result.details.purpose.as_ref());
    if let Some(purpose) = purpose {
        lines.push(format!("It is used as {purpose}."));
    }

    let mut by_connection: BTreeMap<usize, Vec<&ConnectionAttempt>> = BTreeMap::new();
    for attempt in redis.results.values().flat_map(|result| &result.details.connections) {
        // A job that only forms the Cluster is not an application.
        if !attempt.is_of_setup || attempt.result == ConnectionOutcome::External {
            by_connection.entry(attempt.connection).or_default().push(attempt);
        }
    }
    let connections =
        by_connection.values().filter_map(|attempts| describe_connection(attempts)).collect();
    let show_all = false;
    lines.extend(shorten_list(connections, show_all));
    lines
}

/// Describes a connection by the most significant of its attempts. Returns `None` if it has no
/// client, or if it fails: then it has a finding instead.
fn describe_connection(attempts: &[&ConnectionAttempt]) -> Option<String> {
    // A failure counts most, then a success. Among equals, an attempt after the event wins.
    let attempt = attempts.iter().max_by_key(|attempt| {
        (attempt.result.fails(), attempt.result == ConnectionOutcome::Works, attempt.after_event)
    })?;
    let ConnectionAttempt { clients, setting, address, .. } = attempt;

    let more =
        if clients.len() > 1 { format!(" and {} more", clients.len() - 1) } else { String::new() };
    let name = format!("{setting} of {}{more}", clients.first()?);
    let reason = match &attempt.reason {
        Some(reason) => format!(": {reason}"),
        None => String::new(),
    };

    match attempt.result {
        ConnectionOutcome::Works if attempt.reason.is_some() => {
            Some(format!("{name} reaches {address}, with a part unknown{reason}."))
        }
        ConnectionOutcome::Works => Some(format!("{name} reaches {address}.")),
        ConnectionOutcome::External => {
            Some(format!("{name} is external and was not tested: {address}."))
        }
        ConnectionOutcome::NotTried => {
            Some(format!("{name} is unknown and was not tested{reason}."))
        }
        _ => None,
    }
}
