//! The final report for people: the counts, what to fix first, the guarantees, and the verdict
//! last.

use super::{
    Extras, Run, Style,
    causes::{Reason, reasons, sign, word},
    caveats, diagnostic,
    mark::Mark,
    problem_list::{self, Detail},
    problems::{self, Problem, Results, SHOWN_WHOLE},
    remarks,
    style::{Paint, harmless, plural, seconds},
    survival,
};
use crate::{
    plan::spec::Coverage,
    verdicts::{DEPARTS, Exit, Guarantee, Outcome, REFUTED, ScenarioResult, Standing, sorted_ids},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    path::Path,
};

/// Most notes shown below a guarantee without `--verbose`; all of them are in the JSON report.
pub(super) const NOTES: usize = 4;
/// Columns for text where nothing limits the line.
const WIDE: usize = 100;
/// Columns for a promise where nothing limits the line; a longer one moves what follows it.
const PROMISE: usize = 76;
/// Columns for a time: `12 min 05 s`.
const TIME: usize = 10;
/// Most lines under one heading of caveats in an abridged report.
const CAVEATS: usize = 2;
/// A red report of more guarantees than this is abridged.
const MANY_GUARANTEES: usize = 12;
/// The sign of what is blocked by another fault, and its colour.
pub(super) const BLOCKED: (&str, Paint) = Mark::Blocked.symbol();
/// The sign of what holds with a warning, and its colour.
pub(super) const WARNING: (&str, Paint) = Mark::Warning.symbol();

/// Writes the whole report; `verbose` adds what was measured.
pub(super) fn render(
    run: &Run,
    style: &Style,
    Extras { verbose, coverage, .. }: Extras<'_>,
) -> String {
    let mut out = String::new();
    if has_only_an_ending(run) && !verbose {
        ending(&mut out, run, style);
        return out;
    }
    let results = Results::of(&run.verdict);
    let guarantees = &results.guarantees;
    let problems = results.problems();
    let detail = detail(verbose, guarantees, &problems);
    let has_events = run.verdict.rows().next().is_some();
    let common = if verbose { common_notes(guarantees) } else { BTreeSet::new() };

    totals(&mut out, run, guarantees, style);
    header(&mut out, run, style);
    if has_events {
        out.push_str(&survival::text(run, &problems::numbers(&problems), style, verbose));
    }
    out.push_str(&problem_list::text(run, &problems, detail, style));
    if has_events {
        out.extend(
            diagnostic::hints(&run.verdict.hints())
                .map(|line| format!("\n{}\n", style.paint(Paint::Quiet, line))),
        );
    }
    list_of_guarantees(&mut out, guarantees, &problems, &common, detail, style);
    not_tested(&mut out, guarantees, style);
    out.push_str(&super::exemptions::text(&run.verdict.exemptions, style));
    list_of_caveats(&mut out, run, detail, style);
    list_of_remarks(&mut out, all_remarks(run, common, coverage), detail, guarantees, style);
    out.push('\n');
    ending(&mut out, run, style);
    out
}

fn detail(verbose: bool, guarantees: &[Guarantee<'_>], problems: &[Problem<'_, '_>]) -> Detail {
    let is_red = problems.iter().any(|problem| problem.urgency.is_error());
    let is_long = guarantees.len() > MANY_GUARANTEES || problems.len() > SHOWN_WHOLE;
    if verbose {
        Detail::Verbose
    } else if is_red && is_long {
        Detail::Abridged
    } else {
        Detail::Usual
    }
}

/// Whether nothing ran, and the last line says why.
fn has_only_an_ending(run: &Run) -> bool {
    run.verdict.scenarios.is_empty() && (run.unmeasured.is_some() || run.verdict.shard.is_some())
}

fn header(out: &mut String, run: &Run, style: &Style) {
    let _ = writeln!(
        out,
        "{}",
        style.paint(
            Paint::Quiet,
            format!("redis-conformance {} · target {}", run.version, run.target)
        )
    );
}

/// Each check that passed, with what it saw.
fn passed_checks(scenario: &ScenarioResult) -> impl Iterator<Item = String> {
    scenario.checks.iter().filter_map(|check| {
        Some(one_line(&format!("{}: saw {}", scenario.steps.get(check.step)?.text, check.saw)))
    })
}

/// Each document with its guarantees and their notes, without the `common` ones.
fn list_of_guarantees(
    out: &mut String,
    guarantees: &[Guarantee<'_>],
    problems: &[Problem<'_, '_>],
    common: &BTreeSet<String>,
    detail: Detail,
    style: &Style,
) {
    let verbose = detail == Detail::Verbose;
    let is_folded = |guarantee: &&Guarantee<'_>| {
        detail == Detail::Abridged
            && guarantees.len() > MANY_GUARANTEES
            && guarantee.standing == Standing::Holds
    };
    let columns = Columns::of(guarantees, problems, style);
    for document in documents(guarantees) {
        let title = format!(
            "{} · {}",
            style.paint(Paint::Strong, document[0].system),
            style.paint(Paint::Strong, document[0].feature)
        );
        let _ = writeln!(out, "\n{}", style.hanging("", &title));
        let (blocked, others): (Vec<_>, Vec<_>) =
            document.iter().partition(|guarantee| guarantee.is_blocked());
        let (folded, others): (Vec<_>, Vec<_>) = others.into_iter().partition(is_folded);
        for guarantee in others {
            line(out, guarantee, problems, &columns, style);
            if detail == Detail::Abridged {
                continue;
            }
            let shown =
                guarantee.scenarios.iter().copied().filter(|scenario| {
                    verbose || scenario.outcome.standing() > Standing::Undecided
                });
            let notes = packed(
                notes(shown, common, if verbose { usize::MAX } else { NOTES }),
                columns.room,
            );
            let first_runs = guarantee
                .scenarios
                .iter()
                .copied()
                .filter(|scenario| verbose && scenario.repetition == 1);
            for note in notes.into_iter().chain(first_runs.flat_map(passed_checks)) {
                let _ = writeln!(
                    out,
                    "{}",
                    style.hanging(&" ".repeat(columns.before), &style.paint(Paint::Quiet, note))
                );
            }
        }
        shared_lines(out, &folded, problems, style);
        if !blocked.is_empty() {
            let ids = sorted_ids(&blocked);
            let stopped = blocked
                .iter()
                .flat_map(|guarantee| &guarantee.scenarios)
                .filter(|scenario| scenario.is_blocked());
            let numbers = stopped
                .filter_map(|scenario| problems::of_scenario(problems, scenario))
                .map(|problem| problem.number);
            let text =
                format!("blocked by {}: {}", diagnostic::references(numbers), ids.join(", "));
            let _ = writeln!(
                out,
                "{}",
                style.hanging(&format!("  {} ", style.paint(BLOCKED.1, BLOCKED.0)), &text)
            );
        }
    }
}

/// Guarantees that hold share a line if the same is to be said of them.
fn shared_lines(
    out: &mut String,
    holding: &[&Guarantee<'_>],
    problems: &[Problem<'_, '_>],
    style: &Style,
) {
    let mut lines: Vec<(String, Vec<&Guarantee<'_>>)> = Vec::new();
    for &guarantee in holding {
        let words = format!("{} {}", limits(guarantee).join(", "), references(guarantee, problems));
        match lines.iter_mut().find(|(known, _)| *known == words) {
            Some((_, alike)) => alike.push(guarantee),
            None => lines.push((words, vec![guarantee])),
        }
    }
    for (words, alike) in lines {
        let (sign, paint) = if alike.iter().any(|guarantee| guarantee.warns()) {
            WARNING
        } else {
            sign(Standing::Holds)
        };
        let verb = if alike.len() == 1 { "holds" } else { "hold" };
        let limits = if words.trim().is_empty() {
            String::new()
        } else {
            format!(": {}", harmless(words.trim()))
        };
        let text =
            format!("{} {verb}{limits}", style.paint(Paint::Strong, sorted_ids(&alike).join(", ")));
        let _ =
            writeln!(out, "{}", style.hanging(&format!("  {} ", style.paint(paint, sign)), &text));
    }
}

fn not_tested(out: &mut String, guarantees: &[Guarantee<'_>], style: &Style) {
    let reasons = reasons(guarantees);
    let absent: Vec<_> = reasons.iter().filter(|reason| reason.scenario.is_absent()).collect();
    untried(out, "Not tested: the manifests do not contain it", &absent, style);
    let unproven: Vec<_> =
        reasons.iter().filter(|reason| reason.standing == Standing::NotProven).collect();
    untried(out, "Not tested: something is missing here", &unproven, style);
    let open: Vec<_> = reasons
        .iter()
        .filter(|reason| reason.snippet().is_some() && !reason.scenario.is_absent())
        .collect();
    untried(out, "Not tested: more information is needed", &open, style);
}

fn list_of_caveats(out: &mut String, run: &Run, detail: Detail, style: &Style) {
    let all = run.verdict.guarantees();
    let records =
        caveats::other_records(&all, &run.verdict.remarks).filter(|_| detail == Detail::Verbose);
    for (title, mut lines) in caveats::sections(&all).chain(records) {
        if detail == Detail::Abridged && lines.len() > CAVEATS {
            let others = lines
                .split_off(CAVEATS - 1)
                .into_iter()
                .flat_map(|(guarantees, _)| guarantees)
                .collect();
            lines.push((others, "-v has the details"));
        }
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
        for (guarantees, text) in lines {
            let mut ids = sorted_ids(&guarantees);
            ids.dedup();
            let _ = writeln!(
                out,
                "  {}",
                style.wrap(
                    &format!("{}: {}", style.paint(Paint::Strong, ids.join(", ")), one_line(text)),
                    2,
                    4
                )
            );
        }
    }
}

fn all_remarks(run: &Run, common_notes: BTreeSet<String>, coverage: &[Coverage]) -> Vec<String> {
    let of_run = run.verdict.remarks.iter().map(|remark| in_its_words(run, &harmless(remark)));
    of_run.chain(common_notes).chain(super::coverage::remarks(coverage)).collect()
}

fn list_of_remarks(
    out: &mut String,
    all: Vec<String>,
    detail: Detail,
    guarantees: &[Guarantee<'_>],
    style: &Style,
) {
    let remarks = match detail {
        Detail::Verbose => all,
        Detail::Usual if !guarantees.is_empty() => remarks::condensed(all),
        Detail::Usual | Detail::Abridged => remarks::short(&all, false),
    };
    if !remarks.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Remarks"));
        for remark in remarks {
            let _ =
                writeln!(out, "  {}", style.wrap(&remark.trim_end().replace('\n', "\n  "), 2, 4));
        }
    }
}

fn totals(out: &mut String, run: &Run, guarantees: &[Guarantee<'_>], style: &Style) {
    match survival::counts(run).filter(|_| guarantees.is_empty()) {
        Some(counts) => drop(writeln!(out, "{}", style.wrap(&counts, 0, 2))),
        None => counted(out, run, style),
    }
}

/// The guarantees of each document, in the order of the run.
pub(super) fn documents<'g, 'v>(
    guarantees: &'g [Guarantee<'v>],
) -> impl Iterator<Item = &'g [Guarantee<'v>]> {
    guarantees.chunk_by(|one, other| (one.system, one.feature) == (other.system, other.feature))
}

/// The numbers of the problems that affect a guarantee: `[1] [3]`.
fn references(guarantee: &Guarantee<'_>, problems: &[Problem<'_, '_>]) -> String {
    diagnostic::references(
        problems.iter().filter(|problem| problem.affects(guarantee)).map(|problem| problem.number),
    )
}

/// Where the columns of the list stand.
struct Columns {
    id: usize,
    /// What stands before the guarantee.
    before: usize,
    /// `None` if the terminal is too narrow for columns behind the promises.
    promise: Option<usize>,
    /// For notes, which stand below the guarantee.
    room: usize,
}

impl Columns {
    fn of(guarantees: &[Guarantee<'_>], problems: &[Problem<'_, '_>], style: &Style) -> Self {
        let id = guarantees.iter().map(|guarantee| guarantee.id.chars().count()).max().unwrap_or(0);
        let promise =
            guarantees.iter().map(|guarantee| Style::columns(guarantee.promise)).max().unwrap_or(0);
        let words = guarantees
            .iter()
            .map(|guarantee| Style::columns(&words_and_references(guarantee, problems)))
            .max()
            .unwrap_or(0);
        let before = 4 + id + 2;
        let promise = match style.width {
            Some(width) => (before + promise + 2 + TIME + 2 + words <= width).then_some(promise),
            None => Some(promise.min(PROMISE)),
        };
        Self { id, before, promise, room: style.width.unwrap_or(WIDE).saturating_sub(before) }
    }
}

/// Notes that most guarantees of a system share speak of the run, and are reported once.
pub(super) fn common_notes(guarantees: &[Guarantee<'_>]) -> BTreeSet<String> {
    let mut systems: BTreeMap<&str, usize> = BTreeMap::new();
    let mut seen: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for guarantee in guarantees {
        *systems.entry(guarantee.system).or_default() += 1;
        let own: BTreeSet<String> = guarantee
            .scenarios
            .iter()
            .flat_map(|scenario| &scenario.notes)
            .map(|note| one_line(note))
            .collect();
        for note in own {
            *seen.entry((guarantee.system, note)).or_default() += 1;
        }
    }
    let shared = |system: &str, times: usize| {
        times >= 3 && times * 2 >= systems.get(system).copied().unwrap_or(0)
    };
    seen.into_iter()
        .filter(|((system, _), times)| shared(system, *times))
        .map(|((_, note), _)| note)
        .collect()
}

fn one_line(text: &str) -> String {
    harmless(text).replace('\n', " ")
}

/// One guarantee in one line: sign, id, promise, the time of its longest scenario, and what there
/// is to say.
fn line(
    out: &mut String,
    guarantee: &Guarantee<'_>,
    problems: &[Problem<'_, '_>],
    columns: &Columns,
    style: &Style,
) {
    let (sign, paint) = Mark::of(guarantee.standing, &guarantee.scenarios).symbol();
    let id = style.paint(Paint::Strong, format!("{:id$}", guarantee.id, id = columns.id));
    let (start, promise) =
        (format!("  {} {id}  ", style.paint(paint, sign)), harmless(guarantee.promise));
    let took = match guarantee.standing {
        // Nothing was tried that took time.
        Standing::NotProven | Standing::Undecided => String::new(),
        _ => seconds(
            guarantee.scenarios.iter().map(|scenario| scenario.took).max().unwrap_or_default(),
        ),
    };
    let is_plain = guarantee.standing == Standing::Holds
        && !guarantee.warns()
        && guarantee.qualifiers().is_empty();
    let words_paint = match paint {
        _ if is_plain => Paint::Quiet,
        Paint::Good => Paint::Odd,
        other => other,
    };
    let words = style.paint(words_paint, words_and_references(guarantee, problems));
    if let Some(room) = columns.promise {
        let promise = Style::fit(&promise, room.max(Style::columns(&promise)));
        let line = format!(
            "{start}{promise}  {}  {words}",
            style.paint(Paint::Quiet, format!("{took:>TIME$}"))
        );
        let _ = writeln!(out, "{}", line.trim_end());
        return;
    }
    let aside: Vec<String> = [style.paint(Paint::Quiet, took), words]
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect();
    let (line, aside) = (style.hanging(&start, &promise), aside.join(" · "));
    let used = line.lines().last().map_or(0, Style::columns);
    let _ = if used + 3 + Style::columns(&aside) <= columns.before + columns.room {
        writeln!(out, "{line} · {aside}")
    } else {
        writeln!(out, "{line}\n{}", style.hanging(&" ".repeat(columns.before), &aside))
    };
}

fn words_and_references(guarantee: &Guarantee<'_>, problems: &[Problem<'_, '_>]) -> String {
    format!("{} {}", harmless(&words(guarantee)), references(guarantee, problems)).trim().to_owned()
}

/// What there is to say of a guarantee beside its sign.
pub(super) fn words(guarantee: &Guarantee<'_>) -> String {
    let scenarios = match guarantee.scenarios.len() {
        1 => None,
        scenarios => Some(plural(scenarios, "scenario")),
    };
    let word = if guarantee.is_blocked() { "blocked" } else { word(guarantee.standing) };
    let word = (guarantee.standing != Standing::Holds).then(|| word.to_owned());
    scenarios.into_iter().chain(word).chain(limits(guarantee)).collect::<Vec<_>>().join(", ")
}

/// What limits the tick of a guarantee.
fn limits(guarantee: &Guarantee<'_>) -> Vec<String> {
    // A repaired error is no warning of this guarantee: a qualifier names the copy.
    let is_only_repaired = guarantee
        .scenarios
        .iter()
        .flat_map(|scenario| &scenario.findings)
        .all(|finding| finding.repaired_in_copy);
    let caveat = (guarantee.warns() && !is_only_repaired).then(|| "warning".to_owned());
    guarantee.qualifiers().into_iter().chain(caveat).collect()
}

/// At most so many notes of these scenarios, without those that the report has elsewhere.
pub(super) fn notes<'s>(
    scenarios: impl Iterator<Item = &'s ScenarioResult>,
    common: &BTreeSet<String>,
    most: usize,
) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for note in scenarios.flat_map(|scenario| &scenario.notes) {
        let note = one_line(note);
        if !all.contains(&note)
            && !common.contains(&note)
            && !note.starts_with(REFUTED)
            && !note.starts_with(DEPARTS)
        {
            all.push(note);
        }
    }
    if all.len() > most {
        let more = all.len() - most;
        all.truncate(most);
        all.push(format!("{more} more in the evidence"));
    }
    all
}

/// Sentences in as few lines as they need.
fn packed(all: Vec<String>, room: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for note in all {
        match lines.last_mut() {
            Some(last) if last.chars().count() + note.chars().count() + 3 <= room => {
                last.push_str(" · ");
                last.push_str(&note);
            }
            _ => lines.push(note),
        }
    }
    lines
}

/// This program with these arguments, quoted for a shell.
pub(crate) fn command_line<'a>(arguments: impl Iterator<Item = &'a str>) -> String {
    format!("redis-conformance {}", shell_words(arguments))
}

/// The words, quoted for a shell.
pub(crate) fn shell_words<'a>(arguments: impl Iterator<Item = &'a str>) -> String {
    // Only a word with a NUL byte cannot be quoted, and no command line has one.
    let quoted: Vec<_> =
        arguments.map(|word| shlex::try_quote(word).unwrap_or(word.into())).collect();
    quoted.join(" ")
}

/// What could not be tried, each reason once: what the target cannot do and how to get it, or what
/// the manifests do not contain.
fn untried(out: &mut String, title: &str, reasons: &[&Reason<'_, '_>], style: &Style) {
    if reasons.is_empty() {
        return;
    }
    let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
    let width = reasons.iter().map(|reason| reason.ids().chars().count()).max().unwrap_or(0);
    for reason in reasons {
        let is_a_part =
            reason.guarantees.len() == 1 && reason.guarantees[0].standing == Standing::HoldsInPart;
        let part =
            if is_a_part { format!("{}: ", reason.scenario.scenario) } else { String::new() };
        let lacks = match &reason.scenario.outcome {
            Outcome::Unsupported { capability, .. } => {
                format!("{}: ", style.paint(Paint::Odd, harmless(&capability.to_string())))
            }
            _ => String::new(),
        };
        let ids = style.paint(Paint::Strong, format!("{:width$}", reason.ids()));
        let start = format!("  {ids}  ");
        let _ = match reason.snippet() {
            // Not indented, so that it can be pasted into a YAML file.
            Some((first, snippet)) => writeln!(
                out,
                "{}\n\n{}\n",
                style.hanging(&start, &harmless(first)),
                harmless(snippet)
            ),
            None => writeln!(
                out,
                "{}",
                style.hanging(&start, &format!("{lacks}{}{}", harmless(&part), reason.text()))
            ),
        };
    }
    if out.ends_with("\n\n") {
        out.pop();
    }
}

fn counted(out: &mut String, run: &Run, style: &Style) {
    let counts = run.verdict.counts();
    let mut parts: Vec<String> = Vec::new();
    let mut part = |number: usize, word: &str, paint: Paint| {
        if number > 0 {
            parts.push(style.paint(paint, format!("{number} {word}")));
        }
    };
    let whole = counts.holds - counts.in_part;
    part(whole, if whole == 1 { "holds" } else { "hold" }, Paint::Good);
    part(counts.in_part, word(Standing::HoldsInPart), Paint::Odd);
    let blocked = run.verdict.blocked();
    part(counts.violated - blocked, word(Standing::Violated), Paint::Bad);
    part(blocked, "blocked", Paint::Odd);
    part(counts.broken, "with no verdict", Paint::Bad);
    part(counts.undecided + counts.not_proven, word(Standing::NotProven), Paint::Odd);
    let parts = if parts.is_empty() { String::new() } else { format!(": {}", parts.join(", ")) };
    let line = format!(
        "{}{parts} · {} in {}",
        plural(counts.guarantees, "guarantee"),
        plural(counts.scenarios, "scenario"),
        seconds(run.took)
    );
    let _ = writeln!(out, "{}", style.wrap(&line, 0, 2));
}

fn ending(out: &mut String, run: &Run, style: &Style) {
    let ending = run.exit();
    let line = ending
        .line(|words| style.paint(paint_of(ending.exit, run.verdict.is_fully_tested()), words));
    let _ = writeln!(out, "{}", style.wrap(&in_its_words(run, &line), 0, 2));
}

/// In the words of Docker Compose, if every Redis of the run is a service.
fn in_its_words(run: &Run, text: &str) -> String {
    let is_of_compose = |scenario: &ScenarioResult| {
        scenario.survival.as_ref().is_some_and(|survival| survival.details.of_compose)
    };
    let results = run.verdict.scenarios.iter().filter_map(|scenario| scenario.survival.as_ref());
    let text =
        results.fold(text.to_owned(), |text, result| result.details.compose_names.restore(&text));
    survival::worded(run.verdict.scenarios.iter().all(is_of_compose), &text)
}

/// The colour of how a run ended.
pub(super) fn paint_of(exit: Exit, is_fully_tested: bool) -> Paint {
    match exit {
        Exit::Conformant if is_fully_tested => Paint::Good,
        Exit::Violated | Exit::Unusable => Paint::Bad,
        _ => Paint::Odd,
    }
}

/// A path as one would type it from here.
#[must_use]
pub fn nearby(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        manifest::Place,
        verdicts::{Qualifier, Verdict, finding::Finding},
    };

    fn report(width: Option<usize>) -> String {
        let long = "the Service leads to a replica, which refuses writes; ".repeat(3);
        let warning = Finding::warning("A-1", "a recommendation".into(), long.clone(), None);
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
                qualifiers: vec![Qualifier::Added { what: "password".into() }],
                ..ScenarioResult::sample("A-3", Outcome::Passed)
            },
        ];
        let chosen_by = vec!["--manifests".into(), "deploy/my shop/overlays/production".into()];
        let run = Run {
            chosen_by,
            verdict: Verdict { scenarios, ..Verdict::default() },
            ..Run::sample()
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
    fn long_run() -> Run {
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
        Run { verdict: Verdict { scenarios, ..Verdict::default() }, ..Run::sample() }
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
        let report = (crate::report::Format::named(format).expect("a format").render)(
            &long_run(),
            &Style::PLAIN,
        );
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
