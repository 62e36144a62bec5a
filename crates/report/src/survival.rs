//! Renders the table that shows, for each Redis, whether its writes survived each event, such as a
//! deleted pod or a lost node. The rows refer to numbered findings (errors and warnings).
//!
//! The results come in three sizes:
//! - A `Survival` is one repetition of the test of one event.
//! - An `Outcome` sums up all repetitions of that event. Its field `worst` is the worst `Survival`.
//! - `Survivals` has the `Outcome` of each event for one Redis.

use super::{
    RunReport, Style,
    diagnostic::references_to,
    shared::FindingNumbers,
    style::{Paint, plural, seconds, strip_control_chars, wrap_to_width},
};
use redis_conformance_verdicts::{
    Guarantee, Reported, Standing,
    survival::{Event, Failover, Fate, Outcome, Survival, Survivals},
};
use std::{collections::BTreeSet, fmt::Write as _, time::Duration};

/// The width of the table if the terminal's is unknown.
const DEFAULT_WIDTH: usize = 80;
/// A longer event name gets its own line.
const MAX_EVENT_WIDTH: usize = 28;

/// Whether this table and the findings say everything about a guarantee, so that the report need
/// not list it again. That is so if all its scenarios test events, unless a test itself failed:
/// then the report must also show its evidence.
pub(super) fn has_event_table(guarantee: &Guarantee<'_>) -> bool {
    guarantee.scenarios.iter().all(|scenario| scenario.survival.is_some())
        && guarantee.standing != Standing::Broken
}

/// Returns the name of a Redis as the table shows it.
pub(super) fn redis_name(redis: &Survivals<'_>) -> String {
    with_written_names(redis, if redis.redis.is_empty() { "Redis" } else { redis.redis })
}

/// Returns `text` with the names that the user has written for the objects in it.
fn with_written_names(redis: &Survivals<'_>, text: &str) -> String {
    let mut wordings = redis.results.values().map(|result| &result.details.wording);
    match wordings.find(|wording| wording.of_compose) {
        Some(wording) => wording.without_pods(&wording.with_written_names(text)),
        None => text.to_owned(),
    }
}

/// Returns the name of the deployment that a Redis belongs to. If that is a path that does not
/// contain the Redis, the file that defines it is named too.
fn origin(redis: &Survivals<'_>) -> String {
    match redis.results.values().find_map(|result| result.details.defined_in.as_deref()) {
        Some(file) => format!("{file}, deployed with {}", redis.system),
        None => redis.system.to_owned(),
    }
}

/// One row of the table.
pub(super) struct EventRow {
    pub event: String,
    pub paint: Paint,
    /// The result, such as `keeps all 100 writes`.
    pub words: String,
    /// How long clients could not write.
    pub down: Option<String>,
    /// Indices of its findings.
    pub findings: Vec<usize>,
    /// Lines below the row.
    pub details: Vec<String>,
}

/// Returns one row for each event of a Redis. If no test got as far as a write, and all for the
/// same reason, there is only one row, named `every event`.
pub(super) fn rows(redis: &Survivals<'_>, findings: &[Reported]) -> Vec<EventRow> {
    let mut rows: Vec<EventRow> = redis
        .results
        .iter()
        .map(|(event, result)| event_row(redis, *event, result, findings))
        .collect();

    let never_wrote = redis.results.values().all(|result| {
        matches!(result.fate, Fate::NeverStarts | Fate::NotTried) && result.worst.acknowledged == 0
    });
    if never_wrote && rows.len() > 1 && rows.iter().all(|row| has_same_result(row, &rows[0])) {
        rows.truncate(1);
        rows[0].event = "every event".into();
    }
    rows
}

fn has_same_result(row: &EventRow, other: &EventRow) -> bool {
    row.words == other.words && row.findings == other.findings && row.details == other.details
}

fn event_row(
    redis: &Survivals<'_>,
    event: Event,
    result: &Outcome<'_>,
    findings: &[Reported],
) -> EventRow {
    let name = event.words_in(result.details.wording.words());
    // A user of Compose knows the event by another name, such as `down, up`. Show both.
    let label = match result.worst.compose.as_deref() {
        Some(compose_name) if compose_name != name => {
            format!("{} ({name})", strip_control_chars(compose_name))
        }
        _ => name,
    };

    let mut lines = Vec::new();
    if let Some(reason) = result.worst.reason.as_deref() {
        let is_in_a_finding =
            result.findings.iter().any(|&index| findings[index].finding.text.contains(reason));
        if !is_in_a_finding {
            lines.push(reason.to_owned());
        }
    }
    // Describe the worst repetition, but with the failovers and workers of all of them.
    let survival = Survival { details: result.details.clone(), ..result.worst.clone() };
    lines.extend(detail_lines(&survival));

    EventRow {
        event: label,
        paint: paint(result.worst, result.standing),
        words: result_text(result.worst, result.standing),
        down: result.down_ms.map(downtime_text),
        findings: result.relevant_finding_indices(findings),
        details: lines.iter().map(|line| with_written_names(redis, line)).collect(),
    }
}

fn downtime_text(milliseconds: u64) -> String {
    format!("down {}", seconds(Duration::from_millis(milliseconds)))
}

/// Describes the result of an event for its row. Bad results are in capitals.
fn result_text(survival: &Survival, standing: Standing) -> String {
    if standing == Standing::Broken {
        return "no verdict".into();
    }

    let lost = survival.lost;
    let acknowledged = survival.acknowledged;
    // Writes in flight are those made during the event. A line below the row reports their loss.
    let keeps = if survival.lost_in_flight().is_some() {
        format!("keeps {acknowledged} earlier writes")
    } else {
        format!("keeps all {acknowledged} writes")
    };

    let is_failover_test = survival.event.traits().master_fault.is_some();
    let fate_text = match survival.fate {
        Fate::NeverStarts if acknowledged > 0 => return "NEVER STARTS again".into(),
        Fate::NeverStarts => return "NEVER STARTS".into(),
        Fate::NotTried if survival.details.only_workers => return workers_result(survival).into(),
        Fate::NotTried if standing == Standing::Violated => return "FAILS before the event".into(),
        Fate::NotTried => return "not tested".into(),
        Fate::Keeps if survival.doubt().is_some() => format!("{keeps} in this run"),
        Fate::Keeps => keeps,
        Fate::Waits if is_failover_test => format!("waits for its master, then {keeps}"),
        Fate::Waits => {
            format!("waits for its {}, then {keeps}", survival.details.wording.words().node)
        }
        Fate::Loses if lost == acknowledged => format!("LOSES all {acknowledged} writes"),
        Fate::Loses => format!("LOSES {lost} of {acknowledged} writes"),
    };

    if survival.stays_down() {
        format!("DOES NOT RECOVER; {fate_text}")
    } else if standing == Standing::Violated && survival.fate != Fate::Loses {
        // The writes were kept, so the row would otherwise look like a pass.
        format!("FAILS; {fate_text}")
    } else {
        fate_text
    }
}

/// Describes an event that tested only workers: the application's processes that take jobs from
/// Redis.
fn workers_result(survival: &Survival) -> &'static str {
    let workers = survival.details.workers.iter();
    // `false` sorts first, so one stuck worker decides. It is `None` if no worker has a verdict.
    let all_listen_again = workers.filter_map(|result| result.listens.is_listening_again()).min();
    match all_listen_again {
        Some(true) => "the tested workers listen again",
        Some(false) => "a worker is STUCK",
        None => "workers not tested",
    }
}

/// Returns the lines below a row: one for each further measurement.
pub(super) fn detail_lines(survival: &Survival) -> Vec<String> {
    let details = &survival.details;
    let mut lines = Vec::new();

    for workload in &details.restarted {
        lines.push(format!("the change does not restart {workload}; the test restarted it"));
    }
    if survival.needed_forced_deletion() {
        let note = "the test force-deleted the pod: a StatefulSet gets no new one until the pod or \
                    its node is removed";
        lines.push(note.to_owned());
    }
    lines.extend(in_flight_loss_line(survival));
    if let Some(doubt) = survival.doubt() {
        lines.push(format!("not proven: {doubt}"));
    }
    if let Some(capacity) = &details.capacity {
        lines.extend(super::capacity::lines(survival.event, capacity, details.wording.words()));
    }

    for failover in &details.failovers {
        lines.push(failover_line(failover, survival.stays_down()));
    }
    lines.extend(details.faults_left_out.iter().map(|faults| format!("not tested: {faults}")));
    lines.extend(rollback_line(survival));
    lines.extend(differing_pods_line(survival));
    lines.extend(details.workers.iter().map(ToString::to_string));
    if let Some(stall) = &details.stalled {
        lines.push(format!("times are unreliable: {stall}"));
    }
    lines
}

/// Describes the loss of the last writes before the fault, if there was one.
fn in_flight_loss_line(survival: &Survival) -> Option<String> {
    let writes = survival.lost_in_flight()?;
    // If earlier writes are lost too, the row already shows the larger loss.
    if survival.loses_earlier_writes() {
        return None;
    }

    let time = if writes.lost_ms < 1000 {
        format!("{} ms", writes.lost_ms)
    } else {
        seconds(Duration::from_millis(writes.lost_ms))
    };
    let lost = plural(writes.lost, "write");
    Some(match &writes.allowed_by {
        Some(setting) => format!("loses the last {lost} ({time}), as {setting} allows"),
        None => format!("LOSES the last {lost} ({time}), more than its settings allow"),
    })
}

fn rollback_line(survival: &Survival) -> Option<String> {
    let rollback = survival.details.rollback.as_ref()?;
    Some(match (&rollback.failure, rollback.lost) {
        (Some(failure), _) => format!("rollback: FAILS: {failure}"),
        (None, 0) => format!("rollback: all {} writes are kept", survival.acknowledged),
        (None, lost) => format!("rollback: {lost} of {} writes are LOST", survival.acknowledged),
    })
}

/// Lists the pods whose result differs from the row's, if there are any.
fn differing_pods_line(survival: &Survival) -> Option<String> {
    survival
        .pods
        .iter()
        .filter(|(_, fate)| **fate != survival.fate)
        .map(|(pod, fate)| format!("{pod} {}", pod_result(*fate)))
        .reduce(|line, pod| format!("{line}, {pod}"))
}

fn pod_result(fate: Fate) -> &'static str {
    match fate {
        Fate::Keeps => "keeps its writes",
        Fate::Waits => "waits, then keeps its writes",
        Fate::NotTried => "was not tested",
        Fate::Loses => "loses writes",
        Fate::NeverStarts => "never starts",
    }
}

fn failover_line(failover: &Failover, stays_down: bool) -> String {
    let Failover { fault, old_master, new_master, .. } = failover;
    let rejoined = if failover.rejoined {
        "rejoined"
    } else if stays_down {
        "DID NOT REJOIN"
    } else {
        // The old master became master again, or the next fault came before it could rejoin.
        "came back later"
    };

    let successor = new_master.as_deref().unwrap_or("no replica");
    let downtime = match failover.down_ms {
        Some(milliseconds) => downtime_text(milliseconds),
        None => "clients stayed down".to_owned(),
    };
    let masters =
        if failover.two_masters { "TWO MASTERS were writable" } else { "never two masters" };

    let mut parts = vec![
        format!("{successor} took over"),
        downtime,
        format!("{} lost", plural(failover.lost, "write")),
        masters.to_owned(),
    ];
    if new_master.is_some() {
        parts.push(format!("{old_master} {rejoined}"));
    }
    format!("{fault}: {}", parts.join(", "))
}

/// Returns the progress line for an event that has just finished.
pub(super) fn progress_line(survival: &Survival, standing: Standing, style: &Style) -> String {
    let reason = survival
        .reason
        .as_ref()
        .map_or_default(|reason| format!(": {}", strip_control_chars(reason)));
    let wording = &survival.details.wording;
    let event = survival.event.words_in(wording.words());
    let words = wording.with_written_names(&(result_text(survival, standing) + &reason));
    format!("{event}  {}", style.paint(paint(survival, standing), words))
}

/// Returns the colour of an event's result. It is green only if all writes were kept beyond doubt.
pub(super) fn paint(survival: &Survival, standing: Standing) -> Paint {
    let scenario_failed = matches!(standing, Standing::Broken | Standing::Violated);
    if scenario_failed || survival.fails_requirement() || survival.stays_down() {
        return Paint::Bad;
    }

    let keeps_all_writes = survival.fate == Fate::Keeps && survival.lost_in_flight().is_none();
    let is_proven = standing == Standing::Holds && survival.doubt().is_none();
    if keeps_all_writes && is_proven { Paint::Good } else { Paint::Warning }
}

/// Returns the lines that say how clients and applications connected to this Redis.
pub(super) fn client_lines(redis: &Survivals<'_>) -> Vec<String> {
    let routes: BTreeSet<&str> =
        redis.results.values().filter_map(|result| result.details.clients.as_deref()).collect();

    let mut lines = Vec::new();
    if !routes.is_empty() {
        lines.push(format!("Clients connected through {}.", Vec::from_iter(routes).join(" or ")));
    }
    lines.extend(super::applications::lines(redis));
    lines.iter().map(|line| with_written_names(redis, &strip_control_chars(line))).collect()
}

/// Names the events that a default run leaves out.
pub(super) fn not_run_line(run: &RunReport) -> Option<String> {
    let names: Vec<&str> = run.events_not_run().iter().map(|event| event.name()).collect();
    (!names.is_empty()).then(|| format!("Not run: {}. Add --event all.", names.join(", ")))
}

/// The events of one Redis that ended the same way.
struct OutcomeGroup {
    outcome: &'static str,
    paint: Paint,
    events: Vec<String>,
}

fn group_by_outcome(redis: &Survivals<'_>) -> Vec<OutcomeGroup> {
    let mut groups: Vec<OutcomeGroup> = Vec::new();
    for (event, result) in &redis.results {
        let (_rank, outcome) = ranked_outcome(result);
        let paint = paint(result.worst, result.standing);
        let event = event.words_in(result.details.wording.words());
        match groups.iter_mut().find(|group| group.outcome == outcome) {
            Some(group) => group.events.push(event),
            None => groups.push(OutcomeGroup { outcome, paint, events: vec![event] }),
        }
    }
    groups
}

/// Sums up all events of a Redis in one line.
fn summary(
    redis: &Survivals<'_>,
    findings: &[Reported],
    numbers: &FindingNumbers,
    style: &Style,
) -> String {
    let groups = group_by_outcome(redis);
    let mut parts = Vec::new();
    for group in &groups {
        // Events are named where it helps to see which of them went wrong.
        let count_is_enough = group.paint == Paint::Good || groups.len() == 1;
        let events = if count_is_enough && group.events.len() > 1 {
            plural(group.events.len(), "event")
        } else {
            group.events.join(", ")
        };
        let words = match group.outcome {
            "kept" => "keeps all writes",
            "lost" => "LOSES writes",
            other => other,
        };
        parts.push(style.paint(group.paint, format!("{words} at {events}")));
    }

    let indices: Vec<usize> = redis
        .results
        .values()
        .flat_map(|result| result.relevant_finding_indices(findings))
        .collect();
    let line = format!("{} {}", parts.join("; "), references_to(&indices, numbers));

    let workers = redis.results.values().flat_map(|result| &result.details.workers);
    // `listens` is ordered from best to worst. The filter drops the workers without a verdict.
    let worst_worker = workers
        .filter(|worker| worker.listens.is_listening_again().is_some())
        .max_by_key(|worker| &worker.listens);
    let worker_note = match worst_worker {
        Some(worker) => {
            format!("; {}", with_written_names(redis, &strip_control_chars(&worker.to_string())))
        }
        None => String::new(),
    };
    format!("{} {}{worker_note}", strip_control_chars(&redis_name(redis)), line.trim_end())
}

/// Renders the table of each Redis. Several deployments get one line each, unless `verbose` is
/// set. The text is empty if no event was tested.
pub(super) fn text(
    run: &RunReport,
    numbers: &FindingNumbers,
    style: &Style,
    verbose: bool,
) -> String {
    let findings = run.verdict.findings();
    let survivals = run.verdict.survivals();
    let line_width = style.width.unwrap_or(DEFAULT_WIDTH);
    let has_several_systems = survivals.iter().any(|redis| redis.system != survivals[0].system);

    let mut out = String::new();
    if has_several_systems && !verbose {
        out.push('\n');
        write_summaries(&mut out, &survivals, &findings, numbers, style);
    } else {
        for redis in &survivals {
            write_table(&mut out, redis, &findings, numbers, style);
        }
    }

    if let Some(line) = not_run_line(run) {
        let _ =
            writeln!(out, "\n{}", style.paint(Paint::Quiet, wrap_to_width(&line, 0, line_width)));
    }
    out
}

/// Writes one line for each deployment.
fn write_summaries(
    out: &mut String,
    survivals: &[Survivals<'_>],
    findings: &[Reported],
    numbers: &FindingNumbers,
    style: &Style,
) {
    let systems: BTreeSet<&str> = survivals.iter().map(|redis| redis.system).collect();
    for system in systems {
        let summaries: Vec<String> = survivals
            .iter()
            .filter(|redis| redis.system == system)
            .map(|redis| summary(redis, findings, numbers, style))
            .collect();
        let title = style.paint(Paint::Strong, strip_control_chars(system));
        let _ = writeln!(out, "{title}: {}", summaries.join(" · "));
    }

    // A cause that several deployments share is told once.
    let line_width = style.width.unwrap_or(DEFAULT_WIDTH);
    let mut told = BTreeSet::new();
    for redis in survivals {
        for cause in super::applications::causes_in_hints(redis) {
            let line = with_written_names(redis, &strip_control_chars(&cause));
            if told.insert(line.clone()) {
                let _ = writeln!(
                    out,
                    "  {}",
                    style.paint(Paint::Quiet, wrap_to_width(&line, 2, line_width))
                );
            }
        }
    }
}

fn write_table(
    out: &mut String,
    redis: &Survivals<'_>,
    findings: &[Reported],
    numbers: &FindingNumbers,
    style: &Style,
) {
    let line_width = style.width.unwrap_or(DEFAULT_WIDTH);
    let title = style.paint(Paint::Strong, strip_control_chars(&redis_name(redis)));
    let _ = writeln!(out, "\n{title} in {}", strip_control_chars(&origin(redis)));

    let rows = rows(redis, findings);
    let event_width = rows
        .iter()
        .map(|row| row.event.len())
        .filter(|width| *width <= MAX_EVENT_WIDTH)
        .max()
        .unwrap_or(MAX_EVENT_WIDTH);
    for row in &rows {
        write_row(out, row, event_width, numbers, style);
    }

    for line in client_lines(redis) {
        let _ =
            writeln!(out, "  {}", style.paint(Paint::Quiet, wrap_to_width(&line, 2, line_width)));
    }
}

fn write_row(
    out: &mut String,
    row: &EventRow,
    event_width: usize,
    numbers: &FindingNumbers,
    style: &Style,
) {
    let line_width = style.width.unwrap_or(DEFAULT_WIDTH);
    // The result starts after the event's column, which has two blanks on each side.
    let indent = event_width + 4;
    let next_line = format!("\n{:indent$}", "");

    let mut suffix = match &row.down {
        Some(down) => format!("· {down} "),
        None => String::new(),
    };
    suffix.push_str(&references_to(&row.findings, numbers));
    let suffix = suffix.trim_end();
    let suffix_fits = indent + row.words.len() + 1 + Style::columns(suffix) <= line_width;

    let before_result = if row.event.len() > event_width { next_line.as_str() } else { "  " };
    let words = style.paint(row.paint, wrap_to_width(&row.words, indent, line_width));
    let before_suffix = if suffix_fits { " " } else { next_line.as_str() };
    let line = format!("  {:event_width$}{before_result}{words}{before_suffix}{suffix}", row.event);
    let _ = writeln!(out, "{}", line.trim_end());

    for detail in &row.details {
        let _ = writeln!(out, "    - {}", wrap_to_width(detail, 6, line_width));
    }
}

/// Returns a sort key and the words for an event's outcome. The key orders the line that counts the
/// outcomes, with the good ones first.
///
/// The first arm that applies decides the words, so the arms are not in the order of their keys.
fn ranked_outcome(result: &Outcome<'_>) -> (u8, &'static str) {
    match result.fate {
        _ if result.standing == Standing::Broken => (7, "with no verdict"),
        Fate::Loses => (3, "lost"),
        Fate::NeverStarts => (4, "not started"),
        _ if result.worst.stays_down() => (5, "not recovered"),
        _ if result.standing == Standing::Violated => (6, "failed"),
        Fate::NotTried if result.details.only_workers => (9, "with only its workers"),
        Fate::NotTried => (8, "not tested"),
        _ if result.worst.lost_in_flight().is_some() => (2, "lost the last writes"),
        _ if result.worst.doubt().is_some() => (1, "kept in this run"),
        Fate::Waits => (1, "kept after waiting"),
        Fate::Keeps => (0, "kept"),
    }
}

/// Counts the events of every Redis by outcome, in one line. Returns `None` if no event ran.
pub(super) fn counts(run: &RunReport) -> Option<String> {
    let survivals = run.verdict.survivals();
    let mut outcomes: Vec<_> =
        survivals.iter().flat_map(|redis| redis.results.values()).map(ranked_outcome).collect();
    if outcomes.is_empty() {
        return None;
    }
    outcomes.sort_unstable();

    let mut parts = Vec::new();
    for group in outcomes.chunk_by(PartialEq::eq) {
        let (_rank, outcome) = group[0];
        parts.push(format!("{} {outcome}", group.len()));
    }
    let events = plural(outcomes.len(), "event");
    Some(format!("{events} in {}: {}", seconds(run.took), parts.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FORMATS;
    use redis_conformance_verdicts::{Verdict, finding::Severity};

    fn run() -> RunReport {
        let mut failover = Survival::sample(Event::Failover, Fate::Keeps, None)
            .losing_in_flight(Some("asynchronous replication"));
        let (fault, old_master, new_master) =
            ("redis-0 is frozen".into(), "redis-0".into(), Some("redis-1".into()));
        failover.details.failovers = vec![Failover {
            fault,
            old_master,
            new_master,
            down_ms: Some(412),
            lost: 3,
            two_masters: false,
            rejoined: true,
        }];
        failover.details.clients = Some("the Sentinels".into());
        let mut split = Survival::sample(Event::PodDeleted, Fate::Keeps, None).with(
            "split-brain",
            Severity::Error,
            "Two masters stay.",
        );
        split.details.recovered = Some(false);
        split
            .details
            .excerpts
            .insert("redis.yaml:23:9".into(), "        command: [démarrer]".into());
        let old = Survival::sample(Event::NodeLost, Fate::Loses, Some("/data is an emptyDir"));
        RunReport { verdict: Verdict::of_events([old, split, failover]), ..RunReport::sample() }
    }

    #[test]
    fn a_pod_with_another_result_than_its_set_gets_a_sentence() {
        let mut survival = Survival::sample(Event::PodDeleted, Fate::Loses, None);
        survival.pods = [("redis-0".into(), Fate::Keeps), ("redis-1".into(), Fate::Loses)]
            .into_iter()
            .collect();

        assert_eq!(detail_lines(&survival), ["redis-0 keeps its writes"]);
    }

    #[test]
    fn rows_are_narrow_and_refer_to_numbered_findings() {
        let text = (FORMATS[0].render)(&run(), &Style::PLAIN);
        for expected in [
            "  pod deleted  DOES NOT RECOVER; keeps all 300 writes · down 0.41 s [1]\n",
            "  node lost    LOSES all 300 writes · down 0.41 s [2]\n",
            "    - loses the last 3 writes (12 ms), as asynchronous replication allows\n",
            "redis-0 is frozen: redis-1 took over, down 0.41 s, 3 writes lost",
            "Clients connected through the Sentinels.",
            "[1] error[split-brain]: Two masters stay\n    StatefulSet shop/redis: Two masters \
             stay.\n",
            "23 |         command: [démarrer]\n",
            "    StatefulSet shop/redis: /data is an emptyDir\n      --> redis.yaml:23:9\n",
        ] {
            assert!(text.contains(expected), "{expected}{text}");
        }
        assert!(text.lines().all(|line| Style::columns(line) <= DEFAULT_WIDTH), "{text}");
        assert_eq!(
            counts(&run()).as_deref(),
            Some("3 events in 0.00 s: 1 lost the last writes, 1 lost, 1 not recovered")
        );
    }

    #[test]
    fn every_format_has_the_findings_and_a_retry_stays_visible() {
        let mut run = run();
        run.verdict.scenarios[2].retried = Some("the disk stalled".into());
        for format in FORMATS {
            let report = (format.render)(&run, &Style::PLAIN);
            assert!(
                ["split-brain", "Two masters stay.", "is an emptyDir"]
                    .iter()
                    .all(|text| report.contains(text)),
                "{report}"
            );
            assert!(
                report.contains("the disk stalled")
                    || ["github", "gitlab", "sarif"].contains(&format.name),
                "{report}"
            );
        }
    }

    #[test]
    fn a_compose_report_names_services_and_its_json_pods() {
        let mut survival = Survival::sample(Event::Failover, Fate::Keeps, None).with(
            "split-brain",
            Severity::Error,
            "Two masters stay.",
        );
        let (old_master, new_master) =
            ("a-v5fpmg6fdf-4cq84".to_owned(), Some("b-rdh644dfdh-j6hw4".into()));
        survival.details.wording.of_compose = true;
        survival.details.findings[0].evidence = vec![format!("{old_master} is master")];
        survival.details.failovers = vec![Failover {
            fault: format!("{old_master} crashes"),
            old_master,
            new_master,
            ..Failover::default()
        }];
        let run = RunReport { verdict: Verdict::of_events([survival]), ..RunReport::sample() };

        let text = (FORMATS[0].render)(&run, &Style::PLAIN);
        assert!(
            text.contains("- a crashes: b took over") && text.contains("evidence  a is master"),
            "{text}"
        );
        assert!(crate::json::verify::render(&run, &[]).contains("a-v5fpmg6fdf-4cq84 crashes"));
    }

    #[test]
    fn a_redis_that_never_starts_has_one_row() {
        let dead = |&event| Survival {
            acknowledged: 0,
            down_ms: None,
            ..Survival::sample(event, Fate::NeverStarts, Some("no such option"))
        };
        let run = RunReport {
            verdict: Verdict::of_events(Event::ALL.iter().map(dead)),
            ..RunReport::sample()
        };
        assert!(
            (FORMATS[0].render)(&run, &Style::PLAIN)
                .contains("\n  every event  NEVER STARTS [1]\n\n")
        );
    }
}
