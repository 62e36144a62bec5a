//! The final report for people: every guarantee in one line, what is wrong in full, and the verdict last.

use super::{
    Extras, Run, Style,
    causes::{Reason, ids, reasons, step_and_message, word},
    caveats, diagnostic, remarks,
    style::{Paint, harmless, plural, seconds},
    survival, violation,
};
use crate::verdicts::{Exit, Guarantee, Outcome, REFUTED, ScenarioResult, Standing, finding::Severity};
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
/// The sign of what is blocked by another fault, and its colour.
pub(super) const BLOCKED: (&str, Paint) = ("⊘", Paint::Odd);
/// The sign of what holds with a warning, and its colour.
pub(super) const WARNING: (&str, Paint) = ("⚠", Paint::Odd);

/// Writes the whole report; `verbose` adds what was measured.
pub(super) fn render(run: &Run, style: &Style, Extras { verbose, coverage, .. }: Extras<'_>) -> String {
    let mut out = String::new();
    if run.verdict.scenarios.is_empty() && run.unmeasured.is_some() && !verbose {
        ending(&mut out, run, style);
        return out;
    }
    let mut guarantees = run.verdict.guarantees();
    guarantees.retain(|guarantee| !survival::has_event_table(guarantee));
    let title = format!("redis-conformance {} · target {}", run.version, run.target);
    let _ = writeln!(out, "{}", style.paint(Paint::Quiet, title));
    let has_events = run.verdict.rows().next().is_some();
    if has_events {
        out.push_str(&survival::text(run, style, verbose));
    }
    let columns = Columns::of(&guarantees, style);
    let common = if verbose { common_notes(&guarantees) } else { BTreeSet::new() };
    let reasons = reasons(&guarantees);
    for document in documents(&guarantees) {
        let (system, feature) = (document[0].system, document[0].feature);
        let _ = writeln!(out, "\n{} · {}", style.paint(Paint::Strong, system), style.paint(Paint::Strong, feature));
        let (blocked, others): (Vec<_>, Vec<_>) = document.iter().partition(|guarantee| guarantee.is_blocked());
        for guarantee in others {
            line(&mut out, guarantee, &columns, style);
            let shown = guarantee.scenarios.iter().copied().filter(|scenario| verbose || scenario.outcome.standing() > Standing::Undecided);
            for note in packed(notes(shown, &common, if verbose { usize::MAX } else { NOTES }), columns.room) {
                let _ = writeln!(out, "{:before$}{}", "", style.paint(Paint::Quiet, note), before = columns.before);
            }
        }
        if !blocked.is_empty() {
            let ids: Vec<&str> = blocked.iter().map(|guarantee| guarantee.id.as_str()).collect();
            let _ = writeln!(out, "  {} blocked by a fault below: {}", style.paint(BLOCKED.1, BLOCKED.0), ids.join(", "));
        }
    }
    if !has_events {
        // An error is shown with its guarantee.
        let mut warnings = run.verdict.findings();
        warnings.retain(|reported| reported.finding.severity != Severity::Error || reported.finding.repaired_in_copy);
        out.push_str(&diagnostic::all(&warnings, style));
    }
    // What an interrupted run did not get to needs no explanation.
    let is_wrong = |reason: &&Reason<'_, '_>| match reason.standing {
        Standing::Undecided => !run.verdict.interrupted && !reason.scenario.is_absent() && reason.snippet().is_none(),
        standing => standing > Standing::Undecided,
    };
    for reason in reasons.iter().filter(is_wrong) {
        details(&mut out, run, reason, style);
    }
    if let Some((scenario, cause)) = run.verdict.bypassed_fault() {
        let (sign, paint) = sign(Standing::Violated);
        let _ = writeln!(out, "\n{} {}", style.paint(paint, sign), harmless(&cause.text));
        for (name, text) in rows(run, scenario).iter().filter(|(name, _)| matches!(*name, "log" | "manifest")) {
            row(&mut out, name, text, style);
        }
    }
    let absent: Vec<_> = reasons.iter().filter(|reason| reason.scenario.is_absent()).collect();
    untried(&mut out, "Not tested: the manifests do not contain it", &absent, style);
    let unproven: Vec<_> = reasons.iter().filter(|reason| reason.standing == Standing::NotProven).collect();
    untried(&mut out, "Not tested: something is missing here", &unproven, style);
    let open: Vec<_> = reasons.iter().filter(|reason| reason.snippet().is_some() && !reason.scenario.is_absent()).collect();
    untried(&mut out, "Not tested: more information is needed", &open, style);
    for (title, lines) in caveats::sections(&run.verdict.guarantees()) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
        for (guarantees, text) in lines {
            let ids: Vec<&str> = guarantees.iter().map(|guarantee| guarantee.id.as_str()).collect();
            let _ = writeln!(out, "  {}: {}", style.paint(Paint::Strong, ids.join(", ")), one_line(text));
        }
    }
    let remarks: Vec<String> = run
        .verdict
        .remarks
        .iter()
        .map(|remark| in_its_words(run, &harmless(remark)))
        .chain(common)
        .chain(super::coverage::remarks(coverage))
        .collect();
    let remarks = remarks::short(&remarks, verbose || !guarantees.is_empty());
    if !remarks.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Remarks"));
        for remark in remarks {
            let _ = writeln!(out, "  {}", indented(&remark, 2));
        }
    }
    match survival::counts(run).filter(|_| guarantees.is_empty()) {
        Some(counts) => drop(writeln!(out, "\n{counts}")),
        None => counted(&mut out, run, style),
    }
    ending(&mut out, run, style);
    out
}

/// The guarantees of each document, in the order of the run.
pub(super) fn documents<'g, 'v>(guarantees: &'g [Guarantee<'v>]) -> impl Iterator<Item = &'g [Guarantee<'v>]> {
    guarantees.chunk_by(|one, other| (one.system, one.feature) == (other.system, other.feature))
}

/// Where the columns of the list stand.
struct Columns {
    id: usize,
    /// What stands before the guarantee.
    before: usize,
    promise: usize,
    /// For notes, which stand below the guarantee.
    room: usize,
}

impl Columns {
    fn of(guarantees: &[Guarantee<'_>], style: &Style) -> Self {
        let longest = |width: fn(&Guarantee<'_>) -> usize| guarantees.iter().map(width).max().unwrap_or(0);
        let id = longest(|guarantee| guarantee.id.chars().count());
        let promise = longest(|guarantee| Style::columns(guarantee.promise));
        let words = longest(|guarantee| words(guarantee).chars().count());
        let width = style.width.unwrap_or(WIDE);
        let before = 4 + id + 2;
        // Cut only where the terminal would break the line; a file has room.
        let fits = width.saturating_sub(before + 2 + TIME + 2 + words).max(24);
        let promise = promise.min(if style.width.is_some() { fits } else { PROMISE });
        Self { id, before, promise, room: width.saturating_sub(before) }
    }
}

/// Notes that most guarantees of a system share speak of the run, and are reported once.
pub(super) fn common_notes(guarantees: &[Guarantee<'_>]) -> BTreeSet<String> {
    let mut systems: BTreeMap<&str, usize> = BTreeMap::new();
    let mut seen: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for guarantee in guarantees {
        *systems.entry(guarantee.system).or_default() += 1;
        let own: BTreeSet<String> = guarantee.scenarios.iter().flat_map(|scenario| &scenario.notes).map(|note| one_line(note)).collect();
        for note in own {
            *seen.entry((guarantee.system, note)).or_default() += 1;
        }
    }
    let shared = |system: &str, times: usize| times >= 3 && times * 2 >= systems.get(system).copied().unwrap_or(0);
    seen.into_iter().filter(|((system, _), times)| shared(system, *times)).map(|((_, note), _)| note).collect()
}

fn one_line(text: &str) -> String {
    harmless(text).replace('\n', " ")
}

/// The sign of a standing, and the colour of the sign.
pub(super) fn sign(standing: Standing) -> (&'static str, Paint) {
    match standing {
        Standing::Holds => ("✓", Paint::Good),
        Standing::HoldsInPart => ("◐", Paint::Odd),
        Standing::NotProven => ("–", Paint::Odd),
        Standing::Undecided => ("?", Paint::Odd),
        Standing::Broken => ("!", Paint::Bad),
        Standing::Violated => ("✗", Paint::Bad),
    }
}

/// One guarantee in one line: sign, id, promise, the time of its longest scenario, and what there is to say.
fn line(out: &mut String, guarantee: &Guarantee<'_>, columns: &Columns, style: &Style) {
    let (sign, paint) = if guarantee.warns() { WARNING } else { sign(guarantee.standing) };
    let promise = harmless(guarantee.promise);
    // A file has room for all of it.
    let room = if style.width.is_some() { columns.promise } else { columns.promise.max(Style::columns(&promise)) };
    let took = match guarantee.standing {
        // Nothing was tried that took time.
        Standing::NotProven | Standing::Undecided => String::new(),
        _ => seconds(guarantee.scenarios.iter().map(|scenario| scenario.took).max().unwrap_or_default()),
    };
    let words_paint = if guarantee.standing == Standing::Holds { Paint::Quiet } else { paint };
    let line = format!(
        "  {} {}  {}  {}  {}",
        style.paint(paint, sign),
        style.paint(Paint::Strong, format!("{:id$}", guarantee.id, id = columns.id)),
        Style::fit(&promise, room),
        style.paint(Paint::Quiet, format!("{took:>TIME$}")),
        style.paint(words_paint, words(guarantee)),
    );
    let _ = writeln!(out, "{}", line.trim_end());
}

/// What there is to say of a guarantee beside its sign.
pub(super) fn words(guarantee: &Guarantee<'_>) -> String {
    let scenarios = match guarantee.scenarios.len() {
        1 => None,
        scenarios => Some(plural(scenarios, "scenario")),
    };
    let word = if guarantee.is_blocked() { "blocked" } else { word(guarantee.standing) };
    let word = (guarantee.standing != Standing::Holds).then(|| word.to_owned());
    // A build error is no warning of this guarantee.
    let is_only_repaired = guarantee.scenarios.iter().flat_map(|scenario| &scenario.findings).all(|finding| finding.repaired_in_copy);
    let caveat = if is_only_repaired { "holds in a repaired copy" } else { "warning" };
    scenarios.into_iter().chain(word).chain(guarantee.warns().then(|| caveat.to_owned())).collect::<Vec<_>>().join(", ")
}

/// At most so many notes of these scenarios, without those that the report has elsewhere.
pub(super) fn notes<'s>(scenarios: impl Iterator<Item = &'s ScenarioResult>, common: &BTreeSet<String>, most: usize) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for note in scenarios.flat_map(|scenario| &scenario.notes) {
        let note = one_line(note);
        if !all.contains(&note) && !common.contains(&note) && !note.starts_with(REFUTED) {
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

/// Everything that a reader needs about what did not hold for one reason.
fn details(out: &mut String, run: &Run, reason: &Reason<'_, '_>, style: &Style) {
    let (scenario, guarantee) = (reason.scenario, reason.guarantees[0]);
    let is_alone = reason.guarantees.len() == 1 && !scenario.is_blocked();
    let (sign, paint) = sign(reason.standing);
    let title = if is_alone {
        format!("{}  {}", style.paint(Paint::Strong, reason.ids()), harmless(guarantee.promise))
    } else {
        indented(&reason.headline(), 4)
    };
    let _ = writeln!(out, "\n{} {title}", style.paint(paint, sign));
    let mut row = |name: &str, text: &str| row(out, name, text, style);
    if is_alone {
        row("scenario", &format!("{}{}", scenario.scenario, repeated(guarantee, scenario)));
        row("", &scenario.place.to_string());
    } else {
        for guarantee in &reason.guarantees {
            if let Some(citation) = guarantee.scenarios.iter().find_map(|scenario| scenario.citation()) {
                row("document", &format!("{}: {citation}", guarantee.id));
            }
        }
    }
    // What several have in common stands in the title.
    for (name, text) in
        rows(run, scenario).iter().filter(|(name, _)| is_alone || !matches!(*name, "document" | "seen" | "step" | "because"))
    {
        row(name, text);
    }
    if !reason.blocked.is_empty() {
        row("blocks", &ids(&reason.blocked));
    }
}

fn row(out: &mut String, name: &str, text: &str, style: &Style) {
    let _ = writeln!(out, "    {}  {}", style.paint(Paint::Quiet, format!("{name:8}")), indented(&harmless(text), 14));
}

/// What there is to know of a scenario that did not hold, each with its name.
pub(super) fn rows(run: &Run, scenario: &ScenarioResult) -> Vec<(&'static str, String)> {
    let mut rows = violation::rows(scenario);
    rows.extend(scenario.evidence.iter().map(|evidence| ("evidence", nearby(evidence))));
    rows.push(("again", again(run, scenario)));
    rows
}

/// The command line that tries it again.
fn again(run: &Run, scenario: &ScenarioResult) -> String {
    let chosen = run.chosen_by.iter().map(String::as_str);
    command_line(["verify", &scenario.system].into_iter().chain(chosen).chain(["--guarantee", &scenario.guarantee]))
}

/// This program with these arguments, quoted for a shell.
pub(crate) fn command_line<'a>(arguments: impl Iterator<Item = &'a str>) -> String {
    format!("redis-conformance {}", shell_words(arguments))
}

/// The words, quoted for a shell.
pub(crate) fn shell_words<'a>(arguments: impl Iterator<Item = &'a str>) -> String {
    // Only a word with a NUL byte cannot be quoted, and no command line has one.
    let quoted: Vec<_> = arguments.map(|word| shlex::try_quote(word).unwrap_or(word.into())).collect();
    quoted.join(" ")
}

/// How many of a scenario's repetitions ended in the same way, where there are several.
pub(super) fn repeated(guarantee: &Guarantee<'_>, scenario: &ScenarioResult) -> String {
    let all = || guarantee.scenarios.iter().filter(|other| other.scenario == scenario.scenario);
    let (repetitions, step) = (all().count(), step_and_message(&scenario.outcome).0);
    if repetitions < 2 {
        return String::new();
    }
    let standing = scenario.outcome.standing();
    let same = all().filter(|other| other.outcome.standing() == standing && step_and_message(&other.outcome).0 == step).count();
    format!(" ({same} of {repetitions} repetitions)")
}

/// What could not be tried, each reason once: what the target cannot do and how to get it, or what the manifests do not contain.
fn untried(out: &mut String, title: &str, reasons: &[&Reason<'_, '_>], style: &Style) {
    if reasons.is_empty() {
        return;
    }
    let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
    let width = reasons.iter().map(|reason| reason.ids().chars().count()).max().unwrap_or(0);
    for reason in reasons {
        let is_a_part = reason.guarantees.len() == 1 && reason.guarantees[0].standing == Standing::HoldsInPart;
        let part = if is_a_part { format!("{}: ", reason.scenario.scenario) } else { String::new() };
        let lacks = match &reason.scenario.outcome {
            Outcome::Unsupported { capability, .. } => format!("{}: ", style.paint(Paint::Odd, harmless(&capability.to_string()))),
            _ => String::new(),
        };
        let ids = style.paint(Paint::Strong, format!("{:width$}", reason.ids()));
        let _ = match reason.snippet() {
            // Not indented, so that it can be pasted into a YAML file.
            Some((first, snippet)) => writeln!(out, "  {ids}  {}\n\n{}\n", harmless(first), harmless(snippet)),
            None => writeln!(out, "  {ids}  {lacks}{}", indented(&format!("{}{}", harmless(&part), reason.text()), 2 + width + 2)),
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
    let _ = writeln!(
        out,
        "\n{}{parts} · {} in {}",
        plural(counts.guarantees, "guarantee"),
        plural(counts.scenarios, "scenario"),
        seconds(run.took)
    );
}

fn ending(out: &mut String, run: &Run, style: &Style) {
    let ending = run.exit();
    let line = ending.line(|words| style.paint(paint_of(ending.exit, run.verdict.is_fully_tested()), words));
    let _ = writeln!(out, "{}", in_its_words(run, &line));
}

/// In the words of Docker Compose, if every Redis of the run is a service.
fn in_its_words(run: &Run, text: &str) -> String {
    let is_of_compose = |scenario: &ScenarioResult| scenario.survival.as_ref().is_some_and(|survival| survival.details.of_compose);
    let results = run.verdict.scenarios.iter().filter_map(|scenario| scenario.survival.as_ref());
    let text = results.fold(text.to_owned(), |text, result| result.details.compose_names.restore(&text));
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

/// Further lines of a text below its first.
fn indented(text: &str, by: usize) -> String {
    text.trim_end().replace('\n', &format!("\n{:by$}", ""))
}

/// A path as one would type it from here.
#[must_use]
pub fn nearby(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}
