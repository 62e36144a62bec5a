//! Renders the final report of `verify` for a terminal: the counts, what to fix first, the
//! guarantees, and the verdict last. `render` lists the sections in order.
//!
//! The report has three kinds of side information: a *note* is a message from one scenario, a
//! *remark* is about the whole run, and a *caveat* limits what a verdict proves.

use super::{
    Extras, RunReport, Style,
    causes::{Reason, reasons, sign, word},
    caveats, diagnostic, effects,
    mark::OutcomeMark,
    problem_list::{self, Detail},
    problems::{self, MAX_SHOWN_IN_FULL, ProblemInputs, ReportedProblem},
    remarks,
    style::{Paint, plural, seconds, strip_control_chars},
    survival,
};
use redis_conformance_manifest::Remark;
use redis_conformance_plan::spec::Coverage;
use redis_conformance_verdicts::{
    Exit, Guarantee, NoteKind, Outcome, ScenarioResult, Standing, sorted_ids,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    path::Path,
};

/// Most notes shown below a guarantee without `--verbose`; all of them are in the JSON report.
pub(super) const MAX_NOTES: usize = 4;
/// The line width if the terminal sets none.
const DEFAULT_WIDTH: usize = 100;
/// The width of a guarantee's text if the terminal sets none. A longer text shifts the columns
/// after it.
const MAX_TEXT_WIDTH: usize = 76;
/// Columns for a time: `12 min 05 s`.
const TIME_WIDTH: usize = 10;
/// The columns that ` · ` takes between two parts of a line.
const SEPARATOR_WIDTH: usize = 3;
/// Most lines under one heading of caveats in an abridged report.
const MAX_CAVEAT_LINES: usize = 2;
/// A report with errors is abridged if it has more guarantees than this.
const MANY_GUARANTEES: usize = 12;
/// The sign and colour of a guarantee that another fault blocks.
pub(super) const BLOCKED: (&str, Paint) = OutcomeMark::Blocked.symbol();
/// The sign and colour of a guarantee that holds with a warning.
pub(super) const WARNING: (&str, Paint) = OutcomeMark::Warning.symbol();

/// Writes the whole report; `verbose` adds what was measured.
pub(super) fn render(
    run: &RunReport,
    style: &Style,
    Extras { verbose, coverage, .. }: Extras<'_>,
) -> String {
    let mut out = String::new();
    if has_only_exit_reason(run) && !verbose {
        write_verdict(&mut out, run, style);
        return out;
    }
    let inputs = ProblemInputs::new(&run.verdict);
    let guarantees = &inputs.guarantees;
    let problems = inputs.problems();
    let detail = choose_detail(verbose, guarantees, &problems);
    let has_events = run.verdict.event_and_worker_results().next().is_some();
    // A verbose report has the notes of all scenarios, so it lists the common ones only once.
    let notes_as_remarks = if verbose { common_notes(guarantees) } else { BTreeSet::new() };

    write_totals(&mut out, run, guarantees, style);
    write_header(&mut out, run, style);
    if has_events {
        out.push_str(&survival::text(
            run,
            &problems::numbers_by_finding(&problems),
            style,
            verbose,
        ));
    }
    out.push_str(&problem_list::text(run, &problems, detail, style));
    if has_events && let Some(line) = diagnostic::hints_line(&run.verdict.hints()) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Quiet, line));
    }
    write_guarantees(&mut out, guarantees, &problems, &notes_as_remarks, detail, style);
    write_not_tested(&mut out, guarantees, style);
    out.push_str(&super::exemptions::suggestion(run, style));
    out.push_str(&super::exemptions::text(&run.verdict.exemptions, style));
    write_caveats(&mut out, run, detail, style);
    let every_remark = all_remarks(run, notes_as_remarks, coverage);
    write_remarks(&mut out, &every_remark, detail, guarantees, style);

    out.push('\n');
    write_verdict(&mut out, run, style);
    out
}

fn choose_detail(
    verbose: bool,
    guarantees: &[Guarantee<'_>],
    problems: &[ReportedProblem<'_, '_>],
) -> Detail {
    let has_errors = problems.iter().any(|problem| problem.urgency.is_error());
    let is_long = guarantees.len() > MANY_GUARANTEES || problems.len() > MAX_SHOWN_IN_FULL;
    if verbose {
        Detail::Verbose
    } else if has_errors && is_long {
        Detail::Abridged
    } else {
        Detail::Usual
    }
}

/// Whether nothing ran, and the last line says why: a required limit could not be checked on any
/// Redis, or the tests are split into shards and this shard got none.
fn has_only_exit_reason(run: &RunReport) -> bool {
    run.verdict.scenarios.is_empty() && (run.unmeasured.is_some() || run.verdict.shard.is_some())
}

fn write_header(out: &mut String, run: &RunReport, style: &Style) {
    let header = format!("redis-conformance {} · target {}", run.version, run.target);
    let _ = writeln!(out, "{}", style.paint(Paint::Quiet, header));
}

/// Returns a line for each check that passed, with its step and the value that it saw.
fn passed_checks(scenario: &ScenarioResult) -> impl Iterator<Item = String> {
    scenario.checks.iter().filter_map(|check| {
        Some(one_line(&format!("{}: saw {}", scenario.steps.get(check.step)?.text, check.saw)))
    })
}

/// Writes each document with its guarantees and their notes, except for the `common_notes`, which
/// are shown once as remarks.
fn write_guarantees(
    out: &mut String,
    guarantees: &[Guarantee<'_>],
    problems: &[ReportedProblem<'_, '_>],
    common_notes: &BTreeSet<String>,
    detail: Detail,
    style: &Style,
) {
    let folds_holding = detail == Detail::Abridged && guarantees.len() > MANY_GUARANTEES;
    let columns = Columns::measure(guarantees, problems, style);

    for document in documents(guarantees) {
        let system = style.paint(Paint::Strong, document[0].system);
        let feature = style.paint(Paint::Strong, document[0].feature);
        let _ = writeln!(out, "\n{}", style.hanging("", &format!("{system} · {feature}")));

        let mut blocked = Vec::new();
        let mut folded = Vec::new();
        for guarantee in document {
            if guarantee.is_blocked() {
                blocked.push(guarantee);
            } else if folds_holding && guarantee.standing == Standing::Holds {
                folded.push(guarantee);
            } else {
                write_guarantee(out, guarantee, problems, &columns, style);
                write_notes(out, guarantee, common_notes, detail, &columns, style);
            }
        }
        write_holding_grouped(out, &folded, problems, style);
        write_blocked(out, &blocked, problems, style);
    }
}

/// Writes the notes below a guarantee. A verbose report adds the checks that passed.
fn write_notes(
    out: &mut String,
    guarantee: &Guarantee<'_>,
    common_notes: &BTreeSet<String>,
    detail: Detail,
    columns: &Columns,
    style: &Style,
) {
    if detail == Detail::Abridged {
        return;
    }

    let verbose = detail == Detail::Verbose;
    let scenarios = guarantee.scenarios.iter().copied();
    let has_failed = |scenario: &ScenarioResult| {
        matches!(scenario.outcome.standing(), Standing::Broken | Standing::Violated)
    };
    let shown = scenarios.clone().filter(|scenario| verbose || has_failed(scenario));
    let max_notes = if verbose { usize::MAX } else { MAX_NOTES };
    let mut lines = pack_into_lines(notes(shown, common_notes, max_notes), columns.notes_width);
    if verbose {
        let first_runs = scenarios.filter(|scenario| scenario.repetition == 1);
        lines.extend(first_runs.flat_map(passed_checks));
    }

    let indent = " ".repeat(columns.indent);
    for line in lines {
        let _ = writeln!(out, "{}", style.hanging(&indent, &style.paint(Paint::Quiet, line)));
    }
}

/// Writes one line for all blocked guarantees, with the problems that block them. A guarantee is
/// blocked if it failed only because of a fault that it is not about.
fn write_blocked(
    out: &mut String,
    blocked: &[&Guarantee<'_>],
    problems: &[ReportedProblem<'_, '_>],
    style: &Style,
) {
    if blocked.is_empty() {
        return;
    }

    let ids = sorted_ids(blocked);
    let numbers = blocked
        .iter()
        .flat_map(|guarantee| &guarantee.scenarios)
        .filter(|scenario| scenario.is_blocked())
        .filter_map(|scenario| problems::find_for_scenario(problems, scenario))
        .map(|problem| problem.number);
    let text = format!("blocked by {}: {}", diagnostic::references(numbers), ids.join(", "));

    let (sign, paint) = BLOCKED;
    let prefix = format!("  {} ", style.paint(paint, sign));
    let _ = writeln!(out, "{}", style.hanging(&prefix, &text));
}

/// Writes guarantees that hold. Those with the same limits and references share a line.
fn write_holding_grouped(
    out: &mut String,
    holding: &[&Guarantee<'_>],
    problems: &[ReportedProblem<'_, '_>],
    style: &Style,
) {
    let mut lines: Vec<(String, Vec<&Guarantee<'_>>)> = Vec::new();
    for &guarantee in holding {
        let status =
            format!("{} {}", limits(guarantee).join(", "), references(guarantee, problems));
        match lines.iter_mut().find(|(known_status, _)| *known_status == status) {
            Some((_, alike)) => alike.push(guarantee),
            None => lines.push((status, vec![guarantee])),
        }
    }

    for (status, alike) in lines {
        let (sign, paint) = if alike.iter().any(|guarantee| guarantee.holds_with_warning()) {
            WARNING
        } else {
            sign(Standing::Holds)
        };
        let verb = if alike.len() == 1 { "holds" } else { "hold" };
        let status_suffix = if status.trim().is_empty() {
            String::new()
        } else {
            format!(": {}", strip_control_chars(status.trim()))
        };
        let text = format!(
            "{} {verb}{status_suffix}",
            style.paint(Paint::Strong, sorted_ids(&alike).join(", "))
        );
        let _ =
            writeln!(out, "{}", style.hanging(&format!("  {} ", style.paint(paint, sign)), &text));
    }
}

/// Writes the three sections that explain why scenarios were not tested.
fn write_not_tested(out: &mut String, guarantees: &[Guarantee<'_>], style: &Style) {
    let reasons = reasons(guarantees);

    let not_in_manifests: Vec<_> =
        reasons.iter().filter(|reason| reason.scenario.is_absent()).collect();
    write_untested_section(
        out,
        "Not tested: the manifests do not contain it",
        &not_in_manifests,
        style,
    );

    let unsupported_here: Vec<_> =
        reasons.iter().filter(|reason| reason.standing == Standing::NotProven).collect();
    write_untested_section(out, "Not tested: something is missing here", &unsupported_here, style);

    let need_input: Vec<_> = reasons
        .iter()
        .filter(|reason| reason.config_suggestion().is_some() && !reason.scenario.is_absent())
        .collect();
    write_untested_section(out, "Not tested: more information is needed", &need_input, style);
}

/// Writes the sections that limit what the verdicts prove. An abridged report shortens each one.
fn write_caveats(out: &mut String, run: &RunReport, detail: Detail, style: &Style) {
    let guarantees = run.verdict.guarantees();
    let mut sections: Vec<_> = caveats::sections(&guarantees).collect();
    if detail == Detail::Verbose {
        sections.extend(caveats::other_assumptions(&guarantees, &run.verdict.remarks));
    }

    for (title, mut lines) in sections {
        if detail == Detail::Abridged && lines.len() > MAX_CAVEAT_LINES {
            // The last line stands for all that do not fit, and lists their guarantees.
            let others = lines
                .split_off(MAX_CAVEAT_LINES - 1)
                .into_iter()
                .flat_map(|(guarantees, _)| guarantees)
                .collect();
            lines.push((others, "-v has the details"));
        }
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
        for (guarantees, text) in lines {
            let mut ids = sorted_ids(&guarantees);
            ids.dedup();
            let line =
                format!("{}: {}", style.paint(Paint::Strong, ids.join(", ")), one_line(text));
            let _ = writeln!(out, "  {}", style.wrap(&line, 2, 4));
        }
    }
}

fn all_remarks(
    run: &RunReport,
    common_notes: BTreeSet<String>,
    coverage: &[Coverage],
) -> Vec<Remark> {
    let wording = run.verdict.wording();
    let reword = |text: &str| wording.with_written_names(&strip_control_chars(text));
    let of_run = run.verdict.remarks.iter().map(|remark| remark.map_text(reword));
    let notes = common_notes.into_iter().chain(super::coverage::remarks(coverage));
    of_run.chain(notes.map(Remark::from)).collect()
}

fn write_remarks(
    out: &mut String,
    every_remark: &[Remark],
    detail: Detail,
    guarantees: &[Guarantee<'_>],
    style: &Style,
) {
    let remarks = match detail {
        Detail::Verbose => remarks::short(every_remark, /* verbose */ true),
        Detail::Usual if !guarantees.is_empty() => remarks::condensed(every_remark),
        // Show only the important remarks, and count the others.
        Detail::Usual | Detail::Abridged => remarks::short(every_remark, /* verbose */ false),
    };
    if !remarks.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Remarks"));
        for remark in remarks {
            let _ =
                writeln!(out, "  {}", style.wrap(&remark.trim_end().replace('\n', "\n  "), 2, 4));
        }
    }
}

/// Writes the first line: the counts of guarantees, or those of events if there are no guarantees.
fn write_totals(out: &mut String, run: &RunReport, guarantees: &[Guarantee<'_>], style: &Style) {
    if guarantees.is_empty()
        && let Some(counts) = survival::counts(run)
    {
        let _ = writeln!(out, "{}", style.wrap(&counts, 0, 2));
    } else {
        write_guarantee_counts(out, run, style);
    }
}

/// Splits the guarantees into one slice for each feature of each system, in the order of the run.
pub(super) fn documents<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
) -> impl Iterator<Item = &'g [Guarantee<'v>]> {
    guarantees.chunk_by(|one, other| (one.system, one.feature) == (other.system, other.feature))
}

/// The numbers of the problems that affect a guarantee: `[1] [3]`.
fn references(guarantee: &Guarantee<'_>, problems: &[ReportedProblem<'_, '_>]) -> String {
    diagnostic::references(
        problems.iter().filter(|problem| problem.affects(guarantee)).map(|problem| problem.number),
    )
}

/// The column widths of the list of guarantees.
struct Columns {
    id_width: usize,
    /// The width of the sign and the id, with the spaces around them.
    indent: usize,
    /// The width of a guarantee's text. `None` if the terminal is too narrow for columns after it.
    text_width: Option<usize>,
    /// The width of the notes below a guarantee.
    notes_width: usize,
}

impl Columns {
    fn measure(
        guarantees: &[Guarantee<'_>],
        problems: &[ReportedProblem<'_, '_>],
        style: &Style,
    ) -> Self {
        let mut id_width = 0;
        let mut longest_text = 0;
        let mut longest_status = 0;
        for guarantee in guarantees {
            id_width = guarantee.id.chars().count().max(id_width);
            longest_text = Style::columns(guarantee.promise).max(longest_text);
            let status = status_with_references(guarantee, problems);
            longest_status = Style::columns(&status).max(longest_status);
        }

        // The indent and the sign take four columns. Two blanks separate the other columns.
        let indent = 4 + id_width + 2;
        let needed_width = indent + longest_text + 2 + TIME_WIDTH + 2 + longest_status;
        let text_width = match style.width {
            Some(width) if needed_width <= width => Some(longest_text),
            Some(_) => None,
            None => Some(longest_text.min(MAX_TEXT_WIDTH)),
        };
        let notes_width = style.width.unwrap_or(DEFAULT_WIDTH).saturating_sub(indent);
        Self { id_width, indent, text_width, notes_width }
    }
}

/// Returns the notes that at least half of a system's guarantees share. Such a note is about the
/// run as a whole, so it is reported once.
pub(super) fn common_notes(guarantees: &[Guarantee<'_>]) -> BTreeSet<String> {
    const MIN_OCCURRENCES: usize = 3;

    let mut guarantees_per_system: BTreeMap<&str, usize> = BTreeMap::new();
    let mut occurrences: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for guarantee in guarantees {
        *guarantees_per_system.entry(guarantee.system).or_default() += 1;
        let distinct_notes: BTreeSet<String> = guarantee
            .scenarios
            .iter()
            .flat_map(|scenario| &scenario.notes)
            .map(|note| one_line(&caveats::labelled_note(note)))
            .collect();
        for note in distinct_notes {
            *occurrences.entry((guarantee.system, note)).or_default() += 1;
        }
    }

    let mut common = BTreeSet::new();
    for ((system, note), count) in occurrences {
        let total = guarantees_per_system.get(system).copied().unwrap_or(0);
        if count >= MIN_OCCURRENCES && count * 2 >= total {
            common.insert(note);
        }
    }
    common
}

fn one_line(text: &str) -> String {
    strip_control_chars(text).replace('\n', " ")
}

/// Writes the line of a guarantee: sign, id, text, the time of its longest scenario, and status.
fn write_guarantee(
    out: &mut String,
    guarantee: &Guarantee<'_>,
    problems: &[ReportedProblem<'_, '_>],
    columns: &Columns,
    style: &Style,
) {
    let (sign, paint) =
        OutcomeMark::for_scenarios(guarantee.standing, &guarantee.scenarios).symbol();
    let id = style.paint(Paint::Strong, format!("{:id$}", guarantee.id, id = columns.id_width));
    let prefix = format!("  {} {id}  ", style.paint(paint, sign));
    let text = strip_control_chars(guarantee.promise);
    let took = longest_time(guarantee);
    let status =
        style.paint(status_paint(guarantee, paint), status_with_references(guarantee, problems));

    if let Some(width) = columns.text_width {
        // Pad a short text, but never cut a long one.
        let text = Style::fit(&text, width.max(Style::columns(&text)));
        let took = style.paint(Paint::Quiet, format!("{took:>TIME_WIDTH$}"));
        let line = format!("{prefix}{text}  {took}  {status}");
        let _ = writeln!(out, "{}", line.trim_end());
        return;
    }

    // Without columns, the time and the status follow the text, on the next line if need be.
    let mut parts = vec![style.paint(Paint::Quiet, took), status];
    parts.retain(|part| !part.is_empty());
    let suffix = parts.join(" · ");
    let line = style.hanging(&prefix, &text);
    let used_width = line.lines().last().map_or(0, Style::columns);
    let line_width = columns.indent + columns.notes_width;
    if used_width + SEPARATOR_WIDTH + Style::columns(&suffix) <= line_width {
        let _ = writeln!(out, "{line} · {suffix}");
    } else {
        let _ = writeln!(out, "{line}\n{}", style.hanging(&" ".repeat(columns.indent), &suffix));
    }
}

/// Formats the time of the longest scenario. It is empty if the guarantee was not tested.
fn longest_time(guarantee: &Guarantee<'_>) -> String {
    if matches!(guarantee.standing, Standing::NotProven | Standing::Undecided) {
        return String::new();
    }
    seconds(guarantee.scenarios.iter().map(|scenario| scenario.took).max().unwrap_or_default())
}

/// Returns the colour of a guarantee's status. It is that of the sign, but never green: the status
/// of a guarantee that holds is dim, or yellow if something limits the verdict.
fn status_paint(guarantee: &Guarantee<'_>, sign_paint: Paint) -> Paint {
    let holds_without_limits = guarantee.standing == Standing::Holds
        && !guarantee.holds_with_warning()
        && guarantee.qualifier_descriptions().is_empty();
    if holds_without_limits {
        return Paint::Quiet;
    }
    if sign_paint == Paint::Good { Paint::Warning } else { sign_paint }
}

fn status_with_references(
    guarantee: &Guarantee<'_>,
    problems: &[ReportedProblem<'_, '_>],
) -> String {
    format!("{} {}", strip_control_chars(&status_text(guarantee)), references(guarantee, problems))
        .trim()
        .to_owned()
}

/// Returns the status of a guarantee: its number of scenarios, its verdict or the outage that a
/// pass measured, and the verdict's limits.
pub(super) fn status_text(guarantee: &Guarantee<'_>) -> String {
    let mut parts = Vec::new();
    if guarantee.scenarios.len() != 1 {
        parts.push(plural(guarantee.scenarios.len(), "scenario"));
    }
    if guarantee.standing == Standing::Holds {
        parts.extend(effects::longest_outages(&guarantee.scenarios));
    } else {
        let verdict = if guarantee.is_blocked() { "blocked" } else { word(guarantee.standing) };
        parts.push(verdict.to_owned());
    }
    parts.extend(limits(guarantee));
    parts.join(", ")
}

/// Returns the phrases that limit a guarantee's verdict: its qualifiers, such as
/// `without the container stats`, and the word `warning` if it has one.
fn limits(guarantee: &Guarantee<'_>) -> Vec<String> {
    // An error that was fixed in a copy of the manifests does not count as a warning here, because
    // a qualifier already says that the copy was tested.
    let is_only_repaired = guarantee
        .scenarios
        .iter()
        .flat_map(|scenario| &scenario.findings)
        .all(|finding| finding.repaired_in_copy);

    let mut limits = guarantee.qualifier_descriptions();
    if guarantee.holds_with_warning() && !is_only_repaired {
        limits.push("warning".to_owned());
    }
    limits
}

/// Returns up to `max_notes` notes of these scenarios, except those that the report shows
/// elsewhere.
pub(super) fn notes<'s>(
    scenarios: impl Iterator<Item = &'s ScenarioResult>,
    common_notes: &BTreeSet<String>,
    max_notes: usize,
) -> Vec<String> {
    let mut notes: Vec<String> = Vec::new();
    // Notes of the other kinds are caveats.
    for note in scenarios.flat_map(|scenario| scenario.notes_of(NoteKind::Observation)) {
        let note = one_line(note);
        if !common_notes.contains(&note) && !notes.contains(&note) {
            notes.push(note);
        }
    }

    if notes.len() > max_notes {
        let more = notes.len() - max_notes;
        notes.truncate(max_notes);
        notes.push(format!("{more} more in the evidence"));
    }
    notes
}

/// Joins notes into as few lines as possible.
fn pack_into_lines(all_notes: Vec<String>, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for note in all_notes {
        match lines.last_mut() {
            Some(last)
                if last.chars().count() + note.chars().count() + SEPARATOR_WIDTH <= width =>
            {
                last.push_str(" · ");
                last.push_str(&note);
            }
            _ => lines.push(note),
        }
    }
    lines
}

/// Returns the command that runs this program with these arguments, quoted for a shell.
pub fn command_line<'a>(arguments: impl Iterator<Item = &'a str>) -> String {
    format!("redis-conformance {}", shell_words(arguments))
}

/// Quotes the arguments for a shell and joins them with blanks.
pub fn shell_words<'a>(arguments: impl Iterator<Item = &'a str>) -> String {
    // Only a word with a NUL byte cannot be quoted, and no command line has one.
    let quoted: Vec<_> =
        arguments.map(|word| shlex::try_quote(word).unwrap_or(word.into())).collect();
    quoted.join(" ")
}

/// Writes a section with each reason once: a capability that the target lacks and how to get it, or
/// something that the manifests do not contain.
fn write_untested_section(
    out: &mut String,
    title: &str,
    reasons: &[&Reason<'_, '_>],
    style: &Style,
) {
    if reasons.is_empty() {
        return;
    }
    let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
    let width = reasons.iter().map(|reason| reason.ids().chars().count()).max().unwrap_or(0);
    for reason in reasons {
        let ids = style.paint(Paint::Strong, format!("{:width$}", reason.ids()));
        let prefix = format!("  {ids}  ");
        if let Some((intro, snippet)) = reason.config_suggestion() {
            let intro = style.hanging(&prefix, &strip_control_chars(intro));
            // The snippet is not indented, so that it can be pasted into a YAML file.
            let _ = writeln!(out, "{intro}\n\n{}\n", strip_control_chars(snippet));
        } else {
            let _ =
                writeln!(out, "{}", style.hanging(&prefix, &untested_explanation(reason, style)));
        }
    }

    // A snippet ends with a blank line, and the next section begins with its own.
    if out.ends_with("\n\n") {
        out.pop();
    }
}

/// Explains why a scenario was not tested. The text begins with the missing capability, if there is
/// one, and with the scenario's name if the rest of its guarantee holds.
fn untested_explanation(reason: &Reason<'_, '_>, style: &Style) -> String {
    let capability = match &reason.scenario.outcome {
        Outcome::Unsupported { capability, .. } => {
            format!(
                "{}: ",
                style.paint(Paint::Warning, strip_control_chars(&capability.to_string()))
            )
        }
        _ => String::new(),
    };
    let rest_holds =
        reason.guarantees.len() == 1 && reason.guarantees[0].standing == Standing::HoldsInPart;
    let scenario =
        if rest_holds { format!("{}: ", reason.scenario.scenario) } else { String::new() };
    format!("{capability}{}{}", strip_control_chars(&scenario), reason.text())
}

fn write_guarantee_counts(out: &mut String, run: &RunReport, style: &Style) {
    let counts = run.verdict.counts();
    let fully_holding = counts.holds - counts.in_part;
    let blocked = run.verdict.blocked_count();
    let categories = [
        (fully_holding, if fully_holding == 1 { "holds" } else { "hold" }, Paint::Good),
        (counts.in_part, word(Standing::HoldsInPart), Paint::Warning),
        (counts.violated - blocked, word(Standing::Violated), Paint::Bad),
        (blocked, "blocked", Paint::Warning),
        (counts.broken, "with no verdict", Paint::Bad),
        (counts.undecided + counts.not_proven, word(Standing::NotProven), Paint::Warning),
    ];

    let mut parts: Vec<String> = Vec::new();
    for (number, label, paint) in categories {
        if number > 0 {
            parts.push(style.paint(paint, format!("{number} {label}")));
        }
    }

    let parts = if parts.is_empty() { String::new() } else { format!(": {}", parts.join(", ")) };
    let line = format!(
        "{}{parts} · {} in {}",
        plural(counts.guarantees, "guarantee"),
        plural(counts.scenarios, "scenario"),
        seconds(run.took)
    );
    let _ = writeln!(out, "{}", style.wrap(&line, 0, 2));
}

fn write_verdict(out: &mut String, run: &RunReport, style: &Style) {
    let ending = run.exit();
    let paint = verdict_paint(ending.exit, run.verdict.is_fully_tested());
    let line = ending.summary_line(|words| style.paint(paint, words));
    let _ = writeln!(out, "{}", style.wrap(&run.verdict.wording().with_written_names(&line), 0, 2));
}

/// Returns the colour of the verdict line.
pub(super) fn verdict_paint(exit: Exit, is_fully_tested: bool) -> Paint {
    match exit {
        Exit::Conformant if is_fully_tested => Paint::Good,
        Exit::Violated | Exit::Unusable => Paint::Bad,
        _ => Paint::Warning,
    }
}

/// Formats a path relative to the current directory, if it is inside that directory.
#[must_use]
pub fn nearby(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_base::assumption::{Assumption, AssumptionKind};
    use redis_conformance_manifest::Place;
    use redis_conformance_verdicts::{Verdict, finding::Finding};

    fn report(width: Option<usize>) -> String {
        let long = "the Service leads to a replica, which refuses writes; ".repeat(3);
        let warning = Finding {
            is_of_guarantee: true,
            ..Finding::warning("A-1", "a recommendation".into(), long.clone(), None)
        };
        let failed = Outcome::Failed { step: "Then it holds".into(), message: long };
        let promise = "Every client reaches the master through one Service, before a failover and \
                       after it"
            .to_owned();
        let scenarios = vec![
            ScenarioResult {
                findings: vec![warning],
                ..ScenarioResult::sample("A-1", Outcome::Passed)
            },
            ScenarioResult { promise, ..ScenarioResult::sample("A-2", failed) },
            ScenarioResult {
                qualifiers: vec![Assumption::harmless(AssumptionKind::Added, "password", "")],
                ..ScenarioResult::sample("A-3", Outcome::Passed)
            },
        ];
        let chosen_by = vec!["--manifests".into(), "deploy/my shop/overlays/production".into()];
        let run = RunReport {
            chosen_by,
            verdict: Verdict { scenarios, ..Verdict::default() },
            ..RunReport::sample()
        };
        render(&run, &Style { width, ..Style::PLAIN }, Extras::default())
    }

    #[test]
    fn errors_come_before_warnings_and_both_before_the_guarantees_that_refer_to_them() {
        let report = report(None);
        let parts = [
            "[1] ✗ A-2",
            "[2] warning[A-1]",
            "  ⚠ A-1",
            "warning [2]\n",
            "violated [1]\n",
            "with the password that the run added",
        ];
        let positions: Vec<usize> = parts
            .iter()
            .map(|part| report.find(part).unwrap_or_else(|| panic!("no {part:?} in {report}")))
            .collect();
        assert!(positions.is_sorted(), "{report}");
    }

    /// Seven violations at as many lines, eight ticks and a test that failed itself, in the reverse
    /// order of their ids.
    fn long_run() -> RunReport {
        let mut scenarios = vec![ScenarioResult::sample(
            "A-16",
            Outcome::Broken { step: String::new(), message: "no port is free".into() },
        )];
        scenarios.extend(
            (8..=15).rev().map(|id| ScenarioResult::sample(&format!("A-{id}"), Outcome::Passed)),
        );
        for line in (1..=7).rev() {
            let failed = Outcome::Failed {
                step: "Then it holds".into(),
                message: format!("probe {line} fails: detail {line}"),
            };
            let manifests = vec![Place { line, ..Place::of_file("a.yaml") }];
            let stated_title = Some(format!("probe {line} fails"));
            scenarios.push(ScenarioResult {
                manifests,
                stated_title,
                ..ScenarioResult::sample(&format!("A-{line}"), failed)
            });
        }
        RunReport { verdict: Verdict { scenarios, ..Verdict::default() }, ..RunReport::sample() }
    }

    #[test]
    fn a_long_report_begins_with_its_counts_and_has_five_problems_whole() {
        let report = render(&long_run(), &Style::PLAIN, Extras::default());
        assert!(
            report.starts_with("16 guarantees: 8 hold, 7 violated, 1 with no verdict"),
            "{report}"
        );
        for part in [
            "detail 5",
            "\n[6] ✗ A-6  probe 6 fails · a.yaml:6\n[7]",
            "What could not be tested\n[8] !",
            "✓ A-8, A-9, A-10, ",
        ] {
            assert!(report.contains(part), "no {part:?} in {report}");
        }
        assert!(!report.contains("detail 6"), "{report}");
        assert!(
            render(&long_run(), &Style::PLAIN, Extras { verbose: true, ..Extras::default() })
                .contains("detail 7")
        );
    }

    #[rstest::rstest]
    #[case("junit", "message=\"[6] probe 6 fails\"")]
    #[case("github", "line=6,title=[6] probe 6 fails (A-6)::")]
    #[case("gitlab", "[6] probe 6 fails")]
    #[case("sarif", "[6] probe 6 fails")]
    #[case("html", ">6</span>\n<h3>probe 6 fails</h3>")]
    fn each_format_has_the_number_and_the_title_of_the_terminal(
        #[case] format: &str,
        #[case] expected: &str,
    ) {
        let report =
            (crate::Format::named(format).expect("a format").render)(&long_run(), &Style::PLAIN);
        assert!(report.contains(expected), "{report}");
    }

    #[test]
    fn a_narrow_report_has_every_word_of_a_wide_one() {
        let words = |report: &str| {
            report
                .split_whitespace()
                .filter(|word| !["·", "\\"].contains(word))
                .collect::<Vec<_>>()
                .join(" ")
        };
        for width in [60, 80, 120] {
            let narrow = report(Some(width));
            assert!(narrow.lines().all(|line| Style::columns(line) <= width), "{narrow}");
            assert_eq!(words(&narrow), words(&report(None)));
        }
    }
}
