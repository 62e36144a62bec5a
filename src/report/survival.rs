//! The table of what each Redis survives. Its rows refer to numbered findings.

use super::{
    Run, Style,
    diagnostic::references_to,
    shared::Numbers,
    style::{Paint, harmless, plural, seconds, wrapped},
};
use crate::{
    manifest::compose::in_compose_words,
    verdicts::{
        Guarantee, Reported, Standing,
        survival::{Event, Failover, Fate, Outcome, Survival, Survivals},
    },
};
use std::{collections::BTreeSet, fmt::Write as _, time::Duration};

/// Columns of the table.
const WIDTH: usize = 80;
/// A longer event name gets its own line.
const EVENT: usize = 28;

/// Whether the table and the findings say everything about a guarantee. A broken test needs its
/// evidence too.
pub(super) fn has_event_table(guarantee: &Guarantee<'_>) -> bool {
    guarantee.scenarios.iter().all(|scenario| scenario.survival.is_some())
        && guarantee.standing != Standing::Broken
}

/// What the table calls a Redis.
pub(super) fn name(redis: &Survivals<'_>) -> String {
    in_its_words(redis, if redis.redis.is_empty() { "Redis" } else { redis.redis })
}

fn in_its_words(redis: &Survivals<'_>, text: &str) -> String {
    let details =
        redis.results.values().map(|result| &result.details).find(|details| details.of_compose);
    let Some(details) = details else { return text.to_owned() };
    let names = &details.compose_names;
    names.without_pods(&in_compose_words(&names.restore(text)), &details.scaled_services)
}

/// Where a Redis is defined. Its deployment may be named after another file.
fn origin(redis: &Survivals<'_>) -> String {
    let file = redis.results.values().find_map(|result| result.details.defined_in.as_deref());
    file.map_or_else(
        || redis.system.to_owned(),
        |file| format!("{file}, deployed with {}", redis.system),
    )
}

pub(super) fn worded(of_compose: bool, text: &str) -> String {
    if of_compose { in_compose_words(text) } else { text.to_owned() }
}

/// One row of the table.
pub(super) struct Row {
    pub event: String,
    pub paint: Paint,
    pub words: String,
    /// How long clients could not write.
    pub down: Option<String>,
    /// Indices of its findings.
    pub findings: Vec<usize>,
    /// Lines below the row.
    pub details: Vec<String>,
}

/// The rows of one Redis. If no event got as far as a write, and all for one reason, they share a
/// row.
pub(super) fn rows(redis: &Survivals<'_>, findings: &[Reported]) -> Vec<Row> {
    let row = |(event, result): (&Event, &Outcome<'_>)| {
        let is_quoted = |reason: &str| {
            result.findings.iter().any(|&index| findings[index].finding.text.contains(reason))
        };
        let reason = result.reason.filter(|reason| !is_quoted(reason)).map(str::to_owned);
        let name = in_its_words(redis, &event.words());
        Row {
            event: result.compose.filter(|commands| *commands != name).map_or_else(
                || name.clone(),
                |commands| format!("{} ({name})", harmless(commands)),
            ),
            paint: paint(result.worst, result.standing),
            words: in_its_words(redis, &words(result.worst, result.standing)),
            down: result.down_ms.map(down),
            findings: result.explained_by(findings),
            details: reason
                .into_iter()
                .chain(details(&Survival {
                    details: result.details.clone(),
                    ..result.worst.clone()
                }))
                .map(|line| in_its_words(redis, &line))
                .collect(),
        }
    };
    let mut rows: Vec<Row> = redis.results.iter().map(row).collect();
    let unstarted = redis.results.values().all(|result| {
        matches!(result.fate, Fate::NeverStarts | Fate::NotTried) && result.acknowledged == 0
    });
    let is_like_first = |row: &Row| {
        (&row.words, &row.findings, &row.details)
            == (&rows[0].words, &rows[0].findings, &rows[0].details)
    };
    if unstarted && rows.len() > 1 && rows.iter().all(is_like_first) {
        rows.truncate(1);
        rows[0].event = "every event".into();
    }
    rows
}

fn down(milliseconds: u64) -> String {
    format!("down {}", seconds(Duration::from_millis(milliseconds)))
}

fn words(survival: &Survival, standing: Standing) -> String {
    let (lost, all) = (survival.lost, survival.acknowledged);
    let keeps = if survival.lost_in_flight().is_some() {
        format!("keeps {all} earlier writes")
    } else {
        format!("keeps all {all} writes")
    };
    let fate = match survival.fate {
        _ if standing == Standing::Broken => return "no verdict".into(),
        Fate::NeverStarts if all > 0 => return "NEVER STARTS again".into(),
        Fate::NeverStarts => return "NEVER STARTS".into(),
        Fate::NotTried if survival.details.only_workers => return of_workers(survival).into(),
        Fate::NotTried if standing == Standing::Violated => return "FAILS before the event".into(),
        Fate::NotTried => return "not tested".into(),
        Fate::Keeps if survival.doubt().is_some() => format!("{keeps} in this run"),
        Fate::Keeps => keeps,
        Fate::Waits if survival.event.traits().master.is_some() => {
            format!("waits for its master, then {keeps}")
        }
        Fate::Waits => format!("waits for its node, then {keeps}"),
        Fate::Loses if lost == all => format!("LOSES all {all} writes"),
        Fate::Loses => format!("LOSES {lost} of {all} writes"),
    };
    match standing {
        _ if survival.stays_down() => format!("DOES NOT RECOVER; {fate}"),
        Standing::Violated if survival.fate != Fate::Loses => format!("FAILS; {fate}"),
        _ => fate,
    }
}

fn of_workers(survival: &Survival) -> &'static str {
    match survival.details.workers.iter().filter_map(|result| result.listens.verdict()).min() {
        Some(true) => "the tested workers listen again",
        Some(false) => "a worker is STUCK",
        None => "workers not tested",
    }
}

/// What else was measured, one line each.
pub(super) fn details(survival: &Survival) -> Vec<String> {
    // Where earlier writes are lost, the row already shows the larger loss.
    let in_flight =
        survival.lost_in_flight().filter(|_| !survival.loses_earlier_writes()).map(|writes| {
            let time = if writes.lost_ms < 1000 {
                format!("{} ms", writes.lost_ms)
            } else {
                seconds(Duration::from_millis(writes.lost_ms))
            };
            let lost = plural(writes.lost, "write");
            match &writes.allowed_by {
                Some(setting) => format!("loses the last {lost} ({time}), as {setting} allows"),
                None => format!("LOSES the last {lost} ({time}), more than its settings allow"),
            }
        });
    let others = survival.pods.iter().filter(|(_, fate)| **fate != survival.fate);
    let others = others
        .map(|(pod, fate)| format!("{pod} {}", of_one_pod(*fate)))
        .reduce(|all, pod| format!("{all}, {pod}"));
    let stalled =
        survival.details.stalled.iter().map(|stall| format!("times are unreliable: {stall}"));
    let restarted =
        survival.details.restarted.iter().map(|workload| {
            format!("the change does not restart {workload}; the test restarted it")
        });
    let rollback =
        survival.details.rollback.iter().map(|rollback| match (&rollback.failure, rollback.lost) {
            (Some(failure), _) => format!("rollback: FAILS: {failure}"),
            (None, 0) => format!("rollback: all {} writes are kept", survival.acknowledged),
            (None, lost) => {
                format!("rollback: {lost} of {} writes are LOST", survival.acknowledged)
            }
        });
    let workers = survival.details.workers.iter().map(ToString::to_string);
    let forced = "the test force-deleted the pod: a StatefulSet gets no new one until the pod or \
                  its node is removed";
    let forced = survival.needed_forced_deletion().then(|| forced.to_owned());
    let left_out =
        survival.details.faults_left_out.iter().map(|faults| format!("not tested: {faults}"));
    let failovers = survival
        .details
        .failovers
        .iter()
        .map(|one| failover(one, survival.stays_down()))
        .chain(left_out);
    let capacity = survival
        .details
        .capacity
        .iter()
        .flat_map(|capacity| super::capacity::lines(survival.event, capacity));
    restarted
        .chain(forced)
        .chain(in_flight)
        .chain(survival.doubt().map(|doubt| format!("not proven: {doubt}")))
        .chain(capacity)
        .chain(failovers)
        .chain(rollback)
        .chain(others)
        .chain(workers)
        .chain(stalled)
        .collect()
}

fn of_one_pod(fate: Fate) -> &'static str {
    match fate {
        Fate::Keeps => "keeps its writes",
        Fate::Waits => "waits, then keeps its writes",
        Fate::NotTried => "was not tested",
        Fate::Loses => "loses writes",
        Fate::NeverStarts => "never starts",
    }
}

fn failover(failover: &Failover, stays_down: bool) -> String {
    let Failover { fault, old_master, new_master, .. } = failover;
    let rejoined = match (failover.rejoined, stays_down) {
        (true, _) => "rejoined",
        // It became master again, or the next fault came first.
        (false, false) => "came back later",
        (false, true) => "DID NOT REJOIN",
    };
    let parts = [
        Some(format!("{} took over", new_master.as_deref().unwrap_or("no replica"))),
        Some(failover.down_ms.map_or_else(|| "clients stayed down".into(), down)),
        Some(format!("{} lost", plural(failover.lost, "write"))),
        Some(
            if failover.two_masters { "TWO MASTERS were writable" } else { "never two masters" }
                .into(),
        ),
        new_master.as_ref().map(|_| format!("{old_master} {rejoined}")),
    ];
    format!("{fault}: {}", parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

/// What one event did, while the run goes on.
pub(super) fn so_far(survival: &Survival, standing: Standing, style: &Style) -> String {
    let reason = survival
        .reason
        .as_ref()
        .map(|reason| format!(": {}", harmless(reason)))
        .unwrap_or_default();
    let [event, words] = [survival.event.words(), words(survival, standing) + &reason]
        .map(|text| worded(survival.details.of_compose, &text));
    format!("{event}  {}", style.paint(paint(survival, standing), words))
}

pub(super) fn paint(survival: &Survival, standing: Standing) -> Paint {
    match survival.fate {
        _ if standing >= Standing::Broken || survival.loses() || survival.stays_down() => {
            Paint::Bad
        }
        _ if survival.doubt().is_some() => Paint::Odd,
        Fate::Keeps if standing == Standing::Holds && survival.lost_in_flight().is_none() => {
            Paint::Good
        }
        _ => Paint::Odd,
    }
}

/// How clients and applications connected to this Redis.
pub(super) fn clients(redis: &Survivals<'_>) -> Vec<String> {
    let ways: BTreeSet<&str> =
        redis.results.values().filter_map(|result| result.details.clients.as_deref()).collect();
    let own = (!ways.is_empty())
        .then(|| format!("Clients connected through {}.", Vec::from_iter(ways).join(" or ")));
    own.into_iter()
        .chain(super::applications::lines(redis))
        .map(|line| in_its_words(redis, &harmless(&line)))
        .collect()
}

/// Names the events that a default run leaves out.
pub(super) fn not_run(run: &Run) -> Option<String> {
    let names: Vec<&str> = run.not_run().iter().map(|event| event.name()).collect();
    (!names.is_empty()).then(|| format!("Not run: {}. Add --event all.", names.join(", ")))
}

/// One line for all that happened to a Redis.
fn summary(
    redis: &Survivals<'_>,
    findings: &[Reported],
    numbers: &Numbers,
    style: &Style,
) -> String {
    let mut groups: Vec<(String, Paint, Vec<String>)> = Vec::new();
    for (event, result) in &redis.results {
        let (words, paint) = (outcome(result).1, paint(result.worst, result.standing));
        match groups.iter_mut().find(|(known, ..)| known == words) {
            Some((.., events)) => events.push(event.words()),
            None => groups.push((words.to_owned(), paint, vec![event.words()])),
        }
    }
    let describe = |(words, paint, events): &(String, Paint, Vec<String>)| {
        let is_counted = events.len() > 1 && (*paint == Paint::Good || groups.len() == 1);
        let events = if is_counted {
            plural(events.len(), "event")
        } else {
            in_its_words(redis, &events.join(", "))
        };
        let words = if words == "kept" {
            "keeps all writes"
        } else if words == "lost" {
            "LOSES writes"
        } else {
            words
        };
        style.paint(*paint, format!("{words} at {events}"))
    };
    let indices: Vec<usize> =
        redis.results.values().flat_map(|result| result.explained_by(findings)).collect();
    let line = format!(
        "{} {}",
        groups.iter().map(describe).collect::<Vec<_>>().join("; "),
        references_to(&indices, numbers)
    );
    let workers = redis.results.values().flat_map(|result| &result.details.workers);
    let worst = workers
        .filter(|result| result.listens.verdict().is_some())
        .max_by_key(|result| &result.listens);
    let worst = worst
        .map(|result| format!("; {}", in_its_words(redis, &harmless(&result.to_string()))))
        .unwrap_or_default();
    format!("{} {}{worst}", harmless(&name(redis)), line.trim_end())
}

/// The table of each Redis; empty where no survival was tried. Several deployments get one line
/// each, unless `verbose`.
pub(super) fn text(run: &Run, numbers: &Numbers, style: &Style, verbose: bool) -> String {
    let (findings, room, all) =
        (run.verdict.findings(), style.width.unwrap_or(WIDTH), run.verdict.survivals());
    let is_short = !verbose && all.iter().any(|redis| redis.system != all[0].system);
    let mut out = String::from(if is_short { "\n" } else { "" });
    let systems: BTreeSet<&str> =
        all.iter().filter(|_| is_short).map(|redis| redis.system).collect();
    for system in systems {
        let lines: Vec<String> = all
            .iter()
            .filter(|redis| redis.system == system)
            .map(|redis| summary(redis, &findings, numbers, style))
            .collect();
        let _ = writeln!(
            out,
            "{}: {}",
            style.paint(Paint::Strong, harmless(system)),
            lines.join(" · ")
        );
    }
    for redis in all.into_iter().filter(|_| !is_short) {
        let _ = writeln!(
            out,
            "\n{} in {}",
            style.paint(Paint::Strong, harmless(&name(&redis))),
            harmless(&origin(&redis))
        );
        let rows = rows(&redis, &findings);
        let width = rows
            .iter()
            .map(|row| row.event.len())
            .filter(|width| *width <= EVENT)
            .max()
            .unwrap_or(EVENT);
        let next_line = format!("\n{:1$}", "", width + 4);
        for row in rows {
            let aside = row.down.iter().map(|down| format!("· {down} ")).collect::<String>()
                + &references_to(&row.findings, numbers);
            let aside = aside.trim_end();
            let gap = if row.event.len() > width { next_line.as_str() } else { "  " };
            let fits = width + 5 + row.words.len() + Style::columns(aside) <= room;
            let words = style.paint(row.paint, wrapped(&row.words, width + 4, room));
            let line = format!(
                "  {:width$}{gap}{words}{}{aside}",
                row.event,
                if fits { " " } else { &next_line }
            );
            let _ = writeln!(out, "{}", line.trim_end());
            for line in row.details {
                let _ = writeln!(out, "    - {}", wrapped(&line, 6, room));
            }
        }
        for clients in clients(&redis) {
            let _ = writeln!(out, "  {}", style.paint(Paint::Quiet, wrapped(&clients, 2, room)));
        }
    }
    out.extend(
        not_run(run)
            .map(|line| format!("\n{}\n", style.paint(Paint::Quiet, wrapped(&line, 0, room)))),
    );
    out
}

/// How an event ended, with its rank from good to bad.
fn outcome(result: &Outcome<'_>) -> (u8, &'static str) {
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

/// How many events of all Redis ended how, in one line.
pub(super) fn counts(run: &Run) -> Option<String> {
    let mut words: Vec<_> = run
        .verdict
        .survivals()
        .iter()
        .flat_map(|redis| redis.results.values())
        .map(outcome)
        .collect();
    words.sort_unstable();
    let parts: Vec<String> =
        words.chunk_by(PartialEq::eq).map(|same| format!("{} {}", same.len(), same[0].1)).collect();
    (!words.is_empty()).then(|| {
        format!("{} in {}: {}", plural(words.len(), "event"), seconds(run.took), parts.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        report::FORMATS,
        verdicts::{Verdict, finding::Severity},
    };

    fn run() -> Run {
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
        Run { verdict: Verdict::of_events([old, split, failover]), ..Run::sample() }
    }

    #[test]
    fn a_pod_with_another_result_than_its_set_gets_a_sentence() {
        let mut survival = Survival::sample(Event::PodDeleted, Fate::Loses, None);
        survival.pods = [("redis-0".into(), Fate::Keeps), ("redis-1".into(), Fate::Loses)]
            .into_iter()
            .collect();

        assert_eq!(details(&survival), ["redis-0 keeps its writes"]);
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
        assert!(text.lines().all(|line| Style::columns(line) <= WIDTH), "{text}");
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
        survival.details.of_compose = true;
        survival.details.findings[0].evidence = vec![format!("{old_master} is master")];
        survival.details.failovers = vec![Failover {
            fault: format!("{old_master} crashes"),
            old_master,
            new_master,
            ..Failover::default()
        }];
        let run = Run { verdict: Verdict::of_events([survival]), ..Run::sample() };

        let text = (FORMATS[0].render)(&run, &Style::PLAIN);
        assert!(
            text.contains("- a crashes: b took over") && text.contains("evidence  a is master"),
            "{text}"
        );
        assert!(
            serde_json::json!(run.verdict.survivals())
                .to_string()
                .contains("a-v5fpmg6fdf-4cq84 crashes")
        );
    }

    #[test]
    fn a_redis_that_never_starts_has_one_row() {
        let dead = |&event| Survival {
            acknowledged: 0,
            down_ms: None,
            ..Survival::sample(event, Fate::NeverStarts, Some("no such option"))
        };
        let run = Run { verdict: Verdict::of_events(Event::ALL.iter().map(dead)), ..Run::sample() };
        assert!(
            (FORMATS[0].render)(&run, &Style::PLAIN)
                .contains("\n  every event  NEVER STARTS [1]\n\n")
        );
    }
}
