//! The numbered problems in a terminal: the first ones whole, and each other one in a line.

use super::{
    Run, Style,
    causes::{Reason, ids, reason_of, sign, step_and_message},
    command_line, diagnostic, nearby,
    problems::{Problem, SHOWN_WHOLE, Source},
    shell_words,
    style::{Paint, harmless},
    violation,
};
use crate::{
    manifest::Place,
    verdicts::{Guarantee, ScenarioResult, Standing},
};
use std::{collections::BTreeSet, fmt::Write as _, path::PathBuf};

/// The file in the evidence folder that has the report as `-v` prints it.
pub(super) const WHOLE_REPORT: &str = "report.txt";
/// The column at which the text of a named row begins.
const ROW: usize = 14;
/// The most lines of one kind of evidence in an abridged report.
const EVIDENCE_LINES: usize = 3;

/// How much a report says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// Only what a repair needs, because much is wrong.
    Abridged,
    Usual,
    Verbose,
}

/// All problems under their headings, the most urgent first.
pub(super) fn text(
    run: &Run,
    problems: &[Problem<'_, '_>],
    detail: Detail,
    style: &Style,
) -> String {
    let mut out = String::new();
    let shown_whole = if detail == Detail::Verbose { problems.len() } else { SHOWN_WHOLE };
    let of_each = if detail == Detail::Abridged && problems.len() <= SHOWN_WHOLE {
        Detail::Usual
    } else {
        detail
    };
    for section in problems.chunk_by(|one, next| one.urgency.heading() == next.urgency.heading()) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, section[0].urgency.heading()));
        for (position, problem) in section.iter().enumerate() {
            if position > 0 && problem.number <= shown_whole + 1 {
                out.push('\n');
            }
            if problem.number <= shown_whole {
                whole(&mut out, run, problem, of_each, style);
            } else {
                out.push_str(&diagnostic::one_line(
                    &heading(problem, style),
                    problem.source.place(),
                    style,
                ));
            }
        }
    }
    if detail == Detail::Abridged || problems.len() > shown_whole {
        let folder = run
            .verdict
            .scenarios
            .iter()
            .find_map(|scenario| scenario.evidence.as_deref()?.parent());
        let line = match folder {
            Some(folder) => {
                format!("All details are in {}", harmless(&nearby(&folder.join(WHOLE_REPORT))))
            }
            None => "-v shows all details.".to_owned(),
        };
        let _ = writeln!(out, "\n{}", style.wrap(&style.paint(Paint::Quiet, line), 0, 2));
    }
    out
}

/// `[1] ✗ HA-2  Sentinel does not start`.
fn heading(problem: &Problem<'_, '_>, style: &Style) -> String {
    let (standing, ids) = match &problem.source {
        Source::Finding(fault) => return diagnostic::heading(problem.number, fault, style),
        Source::Failure(reason) if !reason.scenario.is_blocked() => {
            (reason.standing, format!("{}  ", reason.ids()))
        }
        Source::Failure(_) | Source::Crash(_) => (Standing::Violated, String::new()),
    };
    let (sign, paint) = sign(standing);
    format!(
        "[{}] {} {}{}",
        problem.number,
        style.paint(paint, sign),
        style.paint(Paint::Strong, ids),
        problem.source.title()
    )
}

fn whole(out: &mut String, run: &Run, problem: &Problem<'_, '_>, detail: Detail, style: &Style) {
    let _ = writeln!(out, "{}", style.wrap(&heading(problem, style), 0, 4));
    details(out, run, &problem.source, detail, style);
    for source in &problem.repeats {
        repeat(out, run, problem, source, detail, style);
    }
    let mut named: Vec<&str> = match &problem.source {
        Source::Finding(fault) => vec![fault.first.finding.id.as_str()],
        _ => Vec::new(),
    };
    let mut blocked: Vec<&Guarantee<'_>> = Vec::new();
    for source in problem.sources() {
        let Source::Failure(reason) = source else { continue };
        blocked.extend(
            reason
                .blocked
                .iter()
                .copied()
                .filter(|guarantee| !named.contains(&guarantee.id.as_str())),
        );
        named.extend(
            reason.guarantees.iter().chain(&reason.blocked).map(|guarantee| guarantee.id.as_str()),
        );
    }
    let others: Vec<_> = problem
        .affected
        .iter()
        .copied()
        .filter(|guarantee| !named.contains(&guarantee.id.as_str()))
        .collect();
    for (name, guarantees) in [("blocks", blocked), ("affects", others)] {
        if !guarantees.is_empty() {
            row(out, name, &ids(&guarantees), style);
        }
    }
}

/// A further failure or finding with the cause of the problem.
fn repeat(
    out: &mut String,
    run: &Run,
    problem: &Problem<'_, '_>,
    source: &Source<'_, '_>,
    detail: Detail,
    style: &Style,
) {
    let title = source.title();
    // A finding of a rule with the same title is the one that the problem shows as its cause.
    let is_of_step = source.findings().iter().all(|(_, finding)| !finding.is_of_rule());
    let has_details = is_of_step && detail == Detail::Verbose;
    let is_new = has_details || title != problem.source.title();
    match source {
        Source::Failure(reason) if !reason.scenario.is_blocked() => {
            row(
                out,
                "violates",
                &violation::shortened(reason.headline().lines().next().unwrap_or_default()),
                style,
            );
        }
        Source::Finding(fault) if is_new => {
            row(out, "also", &format!("{}: {title}", fault.first.finding.label()), style);
        }
        _ => return,
    }
    if detail == Detail::Verbose {
        details(out, run, source, detail, style);
    }
}

fn details(out: &mut String, run: &Run, source: &Source<'_, '_>, detail: Detail, style: &Style) {
    let most_lines = if detail == Detail::Abridged { EVIDENCE_LINES } else { usize::MAX };
    let rows = match source {
        Source::Finding(fault) => {
            let has_several_systems = run
                .verdict
                .scenarios
                .iter()
                .any(|scenario| scenario.system != run.verdict.scenarios[0].system);
            out.push_str(&diagnostic::body(fault, has_several_systems, most_lines, style));
            return;
        }
        Source::Crash(scenario) => rows_of_crash(scenario),
        Source::Failure(reason) => rows_of_failure(run, reason, detail),
    };
    for (name, text) in rows {
        let lines: Vec<&str> = text.lines().collect();
        // A log ends with its reason.
        let shown = match name {
            "log" if lines.len() > most_lines => {
                format!("… {}", lines[lines.len() - most_lines..].join("\n"))
            }
            "seen" if lines.len() > most_lines => format!("{} …", lines[..most_lines].join("\n")),
            _ => lines.join("\n"),
        };
        row(out, name, &shown, style);
    }
}

fn rows_of_crash(scenario: &ScenarioResult) -> Vec<(&'static str, String)> {
    let mut rows = vec![("seen", reason_of(scenario).to_owned())];
    rows.extend(
        violation::rows(scenario)
            .into_iter()
            .filter(|(name, _)| matches!(*name, "log" | "manifest")),
    );
    rows
}

/// Everything that a reader needs about what did not hold for one reason.
fn rows_of_failure(
    run: &Run,
    reason: &Reason<'_, '_>,
    detail: Detail,
) -> Vec<(&'static str, String)> {
    let scenario = reason.scenario;
    let mut rows = Vec::new();
    let mut of_violation = violation::rows(scenario);
    if let [guarantee] = &reason.guarantees[..]
        && !scenario.is_blocked()
    {
        rows.push(("scenario", format!("{}{}", scenario.scenario, repeated(guarantee, scenario))));
        rows.push((
            "",
            Place {
                file: PathBuf::from(nearby(&scenario.place.file)).into(),
                ..scenario.place.clone()
            }
            .to_string(),
        ));
        let others = guarantee
            .scenarios
            .iter()
            .filter(|other| other.scenario != scenario.scenario && reason.is_of(other));
        let names: BTreeSet<&str> = others.map(|other| other.scenario.as_str()).collect();
        rows.extend(names.into_iter().map(|name| ("also", name.to_owned())));
    } else {
        of_violation.retain(|(name, _)| !matches!(*name, "document" | "step"));
        for guarantee in &reason.guarantees {
            let citation = guarantee
                .scenarios
                .iter()
                .filter(|other| reason.is_of(other))
                .find_map(|other| other.citation());
            let is_shown = detail != Detail::Abridged || rows.is_empty();
            let citation = citation.filter(|citation| is_shown || citation.added_by_us);
            rows.extend(
                citation.map(|citation| ("document", format!("{}: {citation}", guarantee.id))),
            );
        }
    }
    rows.extend(of_violation);
    rows.extend(scenario.evidence.iter().map(|evidence| ("evidence", nearby(evidence))));
    rows.push(("again", again(run, scenario)));
    if detail == Detail::Abridged {
        rows.retain(|(name, _)| !matches!(*name, "scenario" | "" | "also" | "evidence"));
    }
    rows
}

fn row(out: &mut String, name: &str, text: &str, style: &Style) {
    let (start, text) =
        (format!("    {}  ", style.paint(Paint::Quiet, format!("{name:8}"))), harmless(text));
    let line = match (name, style.width) {
        // YAML must keep its lines.
        ("values", _) => Style::PLAIN.hanging(&start, &text),
        ("again", Some(width)) => {
            Style::PLAIN.hanging(&start, &continued(&text, width.saturating_sub(ROW)))
        }
        _ => style.hanging(&start, &text),
    };
    let _ = writeln!(out, "{line}");
}

/// A command in lines of at most `room` columns, which a shell joins again.
fn continued(command: &str, room: usize) -> String {
    let Some(words) = shlex::split(command).filter(|_| Style::columns(command) > room) else {
        return command.to_owned();
    };
    let mut lines: Vec<String> = Vec::new();
    // A flag stays with its value if both fit.
    let fits = |flag: &str, value: &str| {
        Style::columns(&shell_words([flag, value].into_iter())) + 2 <= room
    };
    for group in words.chunk_by(|flag, value| {
        flag.starts_with("--") && !value.starts_with("--") && fits(flag, value)
    }) {
        let group = shell_words(group.iter().map(String::as_str));
        match lines.last_mut() {
            Some(last) if Style::columns(last) + 1 + Style::columns(&group) + 2 <= room => {
                last.extend([" ", group.as_str()]);
            }
            _ => lines.push(group),
        }
    }
    lines.join(" \\\n")
}

/// The command line that tries it again.
fn again(run: &Run, scenario: &ScenarioResult) -> String {
    let chosen = run.chosen_by.iter().map(String::as_str);
    command_line(
        ["verify", &scenario.system]
            .into_iter()
            .chain(chosen)
            .chain(["--guarantee", &scenario.guarantee]),
    )
}

/// How many of a scenario's repetitions ended in the same way, where there are several.
fn repeated(guarantee: &Guarantee<'_>, scenario: &ScenarioResult) -> String {
    let all = || guarantee.scenarios.iter().filter(|other| other.scenario == scenario.scenario);
    let (repetitions, step) = (all().count(), step_and_message(&scenario.outcome).0);
    if repetitions < 2 {
        return String::new();
    }
    let standing = scenario.outcome.standing();
    let same = all()
        .filter(|other| {
            other.outcome.standing() == standing && step_and_message(&other.outcome).0 == step
        })
        .count();
    format!(" ({same} of {repetitions} repetitions)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_continued_command_as_the_whole_one() {
        let command = "redis-conformance verify shop --manifests 'my shop/k8s' --guarantee A-1";
        let lines = continued(command, 40);
        assert_eq!(
            lines,
            "redis-conformance verify shop \\\n--manifests 'my shop/k8s' \\\n--guarantee A-1"
        );
        assert_eq!(shlex::split(&lines), shlex::split(command));
    }
}
