//! Renders the numbered problems of a run for a terminal: the first ones in full, and each later
//! one in a single line.
//!
//! A problem is one thing to fix; `problems.rs` builds them. Its sources are the failed scenarios
//! and the findings that have this one cause. It is shown as a heading and rows with a label, such
//! as `seen`, `log`, or `again` for the command that repeats the test.

use super::{
    RunReport, Style,
    causes::{Reason, cause_text, ids, sign, step_and_message},
    command_line, diagnostic, nearby,
    problems::{MAX_SHOWN_IN_FULL, ProblemSource, ReportedProblem},
    shell_words,
    style::{Paint, strip_control_chars},
    violation,
};
use redis_conformance_base::argument;
use redis_conformance_manifest::Place;
use redis_conformance_verdicts::{Guarantee, ScenarioResult, Standing};
use std::{collections::BTreeSet, fmt::Write as _, path::PathBuf};

/// The file in the evidence folder that has the report as `-v` prints it.
pub(super) const FULL_REPORT_FILE: &str = "report.txt";
/// The column at which the text of a named row begins.
const ROW_TEXT_COLUMN: usize = 14;
/// The most lines of one kind of evidence in an abridged report.
const EVIDENCE_LINES: usize = 3;
/// The columns that ` \` takes at the end of a continued shell command.
const CONTINUATION_WIDTH: usize = 2;

/// How much a report says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// Only what is needed for the fixes. It is used when there are many problems or guarantees.
    Abridged,
    Usual,
    Verbose,
}

/// Renders all problems under their headings, the most urgent first.
pub(super) fn text(
    run: &RunReport,
    problems: &[ReportedProblem<'_, '_>],
    detail: Detail,
    style: &Style,
) -> String {
    let mut out = String::new();
    let full_count = if detail == Detail::Verbose { problems.len() } else { MAX_SHOWN_IN_FULL };
    // A report with many guarantees is abridged even if it has few problems. Those few problems are
    // still shown with the usual detail.
    let problem_detail = if detail == Detail::Abridged && problems.len() <= MAX_SHOWN_IN_FULL {
        Detail::Usual
    } else {
        detail
    };

    let sections =
        problems.chunk_by(|left, right| left.urgency.heading() == right.urgency.heading());
    for section in sections {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, section[0].urgency.heading()));
        for (position, problem) in section.iter().enumerate() {
            // A blank line follows each problem that is shown in full. Numbers count from 1.
            let previous_is_in_full = position > 0 && problem.number <= full_count + 1;
            if previous_is_in_full {
                out.push('\n');
            }
            if problem.number <= full_count {
                write_problem(&mut out, run, problem, problem_detail, style);
            } else {
                let place = problem.source.place();
                out.push_str(&diagnostic::one_line(&heading(problem, style), place, style));
            }
        }
    }

    if detail == Detail::Abridged || problems.len() > full_count {
        let hint = style.paint(Paint::Quiet, details_hint(run));
        let _ = writeln!(out, "\n{}", style.wrap(&hint, 0, 2));
    }
    out
}

/// Returns the line that says where to find the details that a short report omits.
fn details_hint(run: &RunReport) -> String {
    let scenarios = &run.verdict.scenarios;
    let folder = scenarios.iter().find_map(|scenario| scenario.evidence.as_deref()?.parent());
    match folder {
        Some(folder) => {
            format!(
                "All details are in {}",
                strip_control_chars(&nearby(&folder.join(FULL_REPORT_FILE)))
            )
        }
        None => "-v shows all details.".to_owned(),
    }
}

/// Returns the first line of a problem, such as `[1] ✗ HA-2  Sentinel does not start`.
fn heading(problem: &ReportedProblem<'_, '_>, style: &Style) -> String {
    // The heading names the guarantees that failed. A blocked scenario or a crashed container says
    // nothing about a guarantee, so it gets the sign of a violation without any id.
    let (standing, guarantee_ids) = match &problem.source {
        ProblemSource::Finding(fault) => return diagnostic::heading(problem.number, fault, style),
        ProblemSource::Failure(reason) if !reason.scenario.is_blocked() => {
            (reason.standing, format!("{}  ", reason.ids()))
        }
        ProblemSource::Failure(_) | ProblemSource::Crash(_) => (Standing::Violated, String::new()),
    };
    let (sign, paint) = sign(standing);
    format!(
        "[{}] {} {}{}",
        problem.number,
        style.paint(paint, sign),
        style.paint(Paint::Strong, guarantee_ids),
        problem.source.title()
    )
}

/// Writes a problem in full: its heading, its details and the guarantees that it concerns.
fn write_problem(
    out: &mut String,
    run: &RunReport,
    problem: &ReportedProblem<'_, '_>,
    detail: Detail,
    style: &Style,
) {
    let _ = writeln!(out, "{}", style.wrap(&heading(problem, style), 0, 4));
    write_source_rows(out, run, &problem.source, detail, style);
    for source in &problem.further_sources {
        write_further_source(out, run, problem, source, detail, style);
    }
    write_other_guarantees(out, problem, style);
}

/// Writes the guarantees that the problem blocks or affects, except for those that are named above.
fn write_other_guarantees(out: &mut String, problem: &ReportedProblem<'_, '_>, style: &Style) {
    let mut already_named: Vec<&str> = Vec::new();
    // The finding of a step has the id of its guarantee, such as `HA-4`, which the heading shows.
    if let ProblemSource::Finding(fault) = &problem.source {
        already_named.push(fault.first.finding.id.as_str());
    }

    let mut blocked: Vec<&Guarantee<'_>> = Vec::new();
    for source in problem.sources() {
        let ProblemSource::Failure(reason) = source else { continue };
        for &guarantee in &reason.blocked {
            if !already_named.contains(&guarantee.id.as_str()) {
                blocked.push(guarantee);
            }
        }
        for guarantee in reason.guarantees.iter().chain(&reason.blocked) {
            already_named.push(guarantee.id.as_str());
        }
    }
    if !blocked.is_empty() {
        write_row(out, "blocks", &ids(&blocked), style);
    }

    let mut affected = problem.affected.clone();
    affected.retain(|guarantee| !already_named.contains(&guarantee.id.as_str()));
    if !affected.is_empty() {
        write_row(out, "affects", &ids(&affected), style);
    }
}

/// Writes a further failure or finding that has the same cause as the problem.
fn write_further_source(
    out: &mut String,
    run: &RunReport,
    problem: &ReportedProblem<'_, '_>,
    source: &ProblemSource<'_, '_>,
    detail: Detail,
    style: &Style,
) {
    let title = source.title();
    // A finding with the problem's own title is usually left out: it comes from a diagnostic rule,
    // and the problem already shows it as its cause. That is not so if a step of a scenario
    // reported it, so a verbose report shows such a finding with its details.
    let is_reported_by_step = source.findings().iter().all(|(_, finding)| !finding.is_from_rule());
    let shows_step_details = is_reported_by_step && detail == Detail::Verbose;
    let adds_information = shows_step_details || title != problem.source.title();

    match source {
        ProblemSource::Failure(reason) if !reason.scenario.is_blocked() => {
            let headline = reason.headline();
            let first_line = headline.lines().next().unwrap_or_default();
            write_row(out, "violates", &violation::shortened(first_line), style);
        }
        ProblemSource::Finding(fault) if adds_information => {
            write_row(out, "also", &format!("{}: {title}", fault.first.finding.label()), style);
        }
        // This includes blocked scenarios, whose guarantees are listed in the row `blocks`.
        _ => return,
    }
    if detail == Detail::Verbose {
        write_source_rows(out, run, source, detail, style);
    }
}

/// Writes the rows that explain a failure or finding. An abridged report cuts long evidence.
fn write_source_rows(
    out: &mut String,
    run: &RunReport,
    source: &ProblemSource<'_, '_>,
    detail: Detail,
    style: &Style,
) {
    let max_lines = if detail == Detail::Abridged { EVIDENCE_LINES } else { usize::MAX };
    let rows = match source {
        ProblemSource::Finding(fault) => {
            let scenarios = &run.verdict.scenarios;
            let has_several_systems =
                scenarios.iter().any(|scenario| scenario.system != scenarios[0].system);
            out.push_str(&diagnostic::body(fault, has_several_systems, max_lines, style));
            return;
        }
        ProblemSource::Crash(scenario) => rows_of_crash(scenario),
        ProblemSource::Failure(reason) => rows_of_failure(run, reason, detail),
    };

    for (name, text) in rows {
        let lines: Vec<&str> = text.lines().collect();
        let shown = match name {
            // The end of a log is kept, because it has the reason.
            "log" if lines.len() > max_lines => {
                format!("… {}", lines[lines.len() - max_lines..].join("\n"))
            }
            "seen" if lines.len() > max_lines => format!("{} …", lines[..max_lines].join("\n")),
            _ => lines.join("\n"),
        };
        write_row(out, name, &shown, style);
    }
}

/// The name of a row, and its text.
type NamedRow = (&'static str, String);

fn rows_of_crash(scenario: &ScenarioResult) -> Vec<NamedRow> {
    let mut rows = violation::rows(scenario);
    rows.retain(|(name, _)| matches!(*name, "log" | "manifest"));
    rows.insert(0, ("seen", cause_text(scenario).to_owned()));
    rows
}

/// Returns the rows that describe the scenarios that did not pass for one reason.
fn rows_of_failure(run: &RunReport, reason: &Reason<'_, '_>, detail: Detail) -> Vec<NamedRow> {
    let scenario = reason.scenario;
    let mut violation_rows = violation::rows(scenario);

    // If one guarantee failed on its own account, the rows begin with its scenario. Otherwise
    // `scenario` is only an example, so its step and its citation are dropped, and the rows begin
    // with the citation of each guarantee.
    let mut rows = if let [guarantee] = &reason.guarantees[..]
        && !scenario.is_blocked()
    {
        scenario_rows(reason, guarantee)
    } else {
        violation_rows.retain(|(name, _)| !matches!(*name, "document" | "step"));
        citation_rows(reason, detail)
    };

    rows.extend(violation_rows);
    if let Some(evidence) = &scenario.evidence {
        rows.push(("evidence", nearby(evidence)));
    }
    rows.push(("again", rerun_command(run, scenario)));

    if detail == Detail::Abridged {
        // The row without a label is the location of the scenario.
        rows.retain(|(name, _)| !matches!(*name, "scenario" | "" | "also" | "evidence"));
    }
    rows
}

/// Returns the name and location of the failed scenario, and the names of the guarantee's other
/// scenarios that ended for the same reason.
fn scenario_rows(reason: &Reason<'_, '_>, guarantee: &Guarantee<'_>) -> Vec<NamedRow> {
    let scenario = reason.scenario;
    let title = format!("{}{}", scenario.scenario, repetition_note(guarantee, scenario));
    let file = PathBuf::from(nearby(&scenario.place.file));
    let location = Place { file: file.into(), ..scenario.place.clone() };
    let mut rows = vec![("scenario", title), ("", location.to_string())];

    let other_names: BTreeSet<&str> = guarantee
        .scenarios
        .iter()
        .filter(|other| other.scenario != scenario.scenario && reason.is_cause_of(other))
        .map(|other| other.scenario.as_str())
        .collect();
    rows.extend(other_names.into_iter().map(|name| ("also", name.to_owned())));
    rows
}

/// Returns a row for each guarantee that cites a specification document, with the cited section.
///
/// An abridged report has only the first citation, and those for which the feature file demands
/// more than the document does, if that added step is the one that failed.
fn citation_rows(reason: &Reason<'_, '_>, detail: Detail) -> Vec<NamedRow> {
    let mut rows = Vec::new();
    for guarantee in &reason.guarantees {
        let citation = guarantee
            .scenarios
            .iter()
            .filter(|scenario| reason.is_cause_of(scenario))
            .find_map(|scenario| scenario.citation());
        let Some(citation) = citation else { continue };
        let is_essential = rows.is_empty() || citation.added_by_us;
        if is_essential || detail != Detail::Abridged {
            rows.push(("document", format!("{}: {citation}", guarantee.id)));
        }
    }
    rows
}

fn write_row(out: &mut String, name: &str, text: &str, style: &Style) {
    let label = format!("    {}  ", style.paint(Paint::Quiet, format!("{name:8}")));
    let text = strip_control_chars(text);
    let line = match (name, style.width) {
        // This row has Helm values to paste. `Style::PLAIN` has no width, so it never wraps them.
        ("values", _) => Style::PLAIN.hanging(&label, &text),
        // A command may only be broken in a way that a shell understands.
        ("again", Some(width)) => Style::PLAIN
            .hanging(&label, &wrap_command(&text, width.saturating_sub(ROW_TEXT_COLUMN))),
        _ => style.hanging(&label, &text),
    };
    let _ = writeln!(out, "{line}");
}

/// Breaks a command into lines of at most `width` columns, which a shell joins again.
fn wrap_command(command: &str, width: usize) -> String {
    if Style::columns(command) <= width {
        return command.to_owned();
    }
    let Some(words) = shlex::split(command) else {
        return command.to_owned();
    };

    let mut lines: Vec<String> = Vec::new();
    for group in words.chunk_by(|flag, value| stay_together(flag, value, width)) {
        let group = shell_words(group.iter().map(String::as_str));
        let added_width = 1 + Style::columns(&group) + CONTINUATION_WIDTH;
        match lines.last_mut() {
            Some(last) if Style::columns(last) + added_width <= width => {
                last.extend([" ", group.as_str()]);
            }
            _ => lines.push(group),
        }
    }
    lines.join(" \\\n")
}

/// Whether two words are a flag and its value, and fit on one line.
fn stay_together(flag: &str, value: &str, width: usize) -> bool {
    if !flag.starts_with("--") || value.starts_with("--") {
        return false;
    }
    Style::columns(&shell_words([flag, value].into_iter())) + CONTINUATION_WIDTH <= width
}

/// Returns the command line that runs the scenario's guarantee again.
fn rerun_command(run: &RunReport, scenario: &ScenarioResult) -> String {
    let system = argument::from_path(&scenario.system);
    let mut arguments = vec!["verify", system.as_str()];
    arguments.extend(run.chosen_by.iter().map(String::as_str));
    arguments.extend(["--guarantee", scenario.guarantee.as_str()]);
    command_line(arguments.into_iter())
}

/// Says how many of a scenario's repetitions ended in the same way. Empty if it ran only once.
fn repetition_note(guarantee: &Guarantee<'_>, scenario: &ScenarioResult) -> String {
    let mut runs = guarantee.scenarios.clone();
    runs.retain(|other| other.scenario == scenario.scenario);
    let repetitions = runs.len();
    if repetitions < 2 {
        return String::new();
    }

    let standing = scenario.outcome.standing();
    let (step, _) = step_and_message(&scenario.outcome);
    let mut same_outcome_count: usize = 0;
    for other in runs {
        let (other_step, _) = step_and_message(&other.outcome);
        if other.outcome.standing() == standing && other_step == step {
            same_outcome_count += 1;
        }
    }
    format!(" ({same_outcome_count} of {repetitions} repetitions)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_continued_command_as_the_whole_one() {
        let command = "redis-conformance verify shop --manifests 'my shop/k8s' --guarantee A-1";
        let lines = wrap_command(command, 40);
        assert_eq!(
            lines,
            "redis-conformance verify shop \\\n--manifests 'my shop/k8s' \\\n--guarantee A-1"
        );
        assert_eq!(shlex::split(&lines), shlex::split(command));
    }
}
