//! What a change does to what a Redis keeps: for the terminal, as a comment on a merge request, and
//! for programs.

mod left_out;
mod overview;
mod tables;

use super::{
    Style, diagnostic,
    json::{SCHEMA, exit, tool},
    problem_list::{Detail, WHOLE_REPORT},
    rule_edits,
    shared::{self, Numbers, Shared},
    style::{Paint, harmless, inert, plural},
};
use crate::verdicts::{
    Ending, Exit, Reported, Standing,
    change::{Change, Changes, Found, Turn},
    finding::{Finding, Severity},
};
use left_out::findings_at;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    path::PathBuf,
};
pub(super) use tables::turned;
use tables::{Row, Table, breaks_many, is_unchanged, is_untested};

/// By this line a comment is found again, so that the next run replaces it.
const MARK: &str = "<!-- redis-conformance gate -->";

const CHANGED: &str = "What changed for Redis";

const RULES: &str = "What changed in the Rules";

const TO_ACCEPT: &str =
    "If this is intended, add to the config file (redis-conformance.yaml) in the same change:";

/// GitHub refuses a comment of more than 65,536 characters.
const LONGEST_COMMENT: usize = 60_000;
/// What is left for the lines that accept a change, in a comment that is cut short.
const LONGEST_ACCEPT: usize = 3000;
/// Characters of a comment's heading.
const LONGEST_HEADING: usize = 300;

/// So many columns are for events; a longer list has a line of its own.
const WIDEST: usize = 40;
/// More entries of `accept` than this take one line each.
const MOST_BLOCKS: usize = 2;
/// A longer list of them would hide the result.
const MOST_ENTRIES: usize = 8;
/// So many rules are named of the findings that the base has too.
const MOST_IDS: usize = 3;

/// The two versions, and how a reader compares them again.
#[derive(Clone, Debug, Default)]
pub struct Compared {
    /// Name and commit of what is there.
    pub base: String,
    /// The same of what is to come.
    pub head: String,
    /// The command line.
    pub command: String,
    /// Nothing bad may pass.
    pub strict: bool,
    /// The folder from which paths are given, relative to the top of the repository.
    pub folder: PathBuf,
    /// What came out.
    pub changes: Changes,
}

/// An edited Rule, a new one that is violated, and what neither side could test pass the gate
/// without a green heading.
pub(super) fn is_green(changes: &Changes) -> bool {
    let needs_a_look = |change: &Change| match change.after {
        Some(Found::Standing(Standing::Violated)) => change.turn != Turn::AsBad,
        Some(Found::Standing(standing)) => standing != Standing::Holds,
        _ => false,
    };
    !changes.is_partial
        && changes.edited_rules().is_empty()
        && !changes.changes.iter().any(needs_a_look)
}

fn paint(turn: Turn) -> Paint {
    match turn {
        Turn::Worse => Paint::Bad,
        Turn::Unknown | Turn::Gone | Turn::NewAndBad | Turn::AsBad | Turn::Accepted => Paint::Odd,
        Turn::Better | Turn::New => Paint::Good,
        Turn::Same => Paint::Quiet,
    }
}

/// The indices of the findings that reports for people show. Those of scenarios are left out where
/// they repeat a cause.
fn shown_findings(compared: &Compared) -> Vec<usize> {
    let changes = &compared.changes;
    let in_tables: BTreeSet<usize> =
        changes.changes.iter().flat_map(|change| change.findings.iter().copied()).collect();
    let line =
        |finding: &Finding| finding.place.as_ref().map(|place| (place.file.clone(), place.line));

    let mut shown: Vec<usize> = Vec::new();
    for index in changes.findings_to_show(compared.strict) {
        let Reported { finding, system, .. } = &changes.findings[index];
        let mut guarantees = changes
            .changes
            .iter()
            .filter(|change| change.system == *system && change.is_of_guarantee())
            .peekable();
        let is_of_scenario = guarantees.peek().is_some()
            && !in_tables.contains(&index)
            && finding.accepted.is_none();
        let mut earlier = shown.iter().map(|index| &changes.findings[*index].finding);
        let is_repeated = if guarantees.any(|change| change.subject == finding.id) {
            breaks_many(changes, system) && earlier.any(|other| other.severity == Severity::Error)
        } else {
            earlier.any(|other| {
                other.id == finding.id
                    && other.subject == finding.subject
                    && line(other) == line(finding)
            })
        };
        if !(is_of_scenario && is_repeated) {
            shown.push(index);
        }
    }
    shown
}

/// The findings that have a number in the terminal, in their order.
pub(super) fn numbered_findings(compared: &Compared) -> Vec<Reported> {
    findings_at(&compared.changes, &shown_findings(compared))
}

/// The line that counts the findings which the base has too; `None` if all are shown.
fn old_findings(Compared { changes, strict, .. }: &Compared) -> Option<String> {
    let shown = changes.findings_to_show(*strict);
    let old = changes
        .findings
        .iter()
        .enumerate()
        .filter(|(index, _)| shown.binary_search(index).is_err());
    let ids: Vec<&str> = old.map(|(_, reported)| reported.finding.id.as_str()).collect();
    let (count, ids) = (ids.len(), ids.into_iter().collect::<BTreeSet<_>>());
    let named: Vec<&str> =
        ids.iter().copied().take(MOST_IDS).chain((ids.len() > MOST_IDS).then_some("…")).collect();
    (count > 0).then(|| {
        format!(
            "As before the change: {} ({}). The JSON report has the details.",
            plural(count, "finding"),
            named.join(", ")
        )
    })
}

/// The entries of `accept` that let the change pass.
fn accept_entries(compared: &Compared) -> Vec<String> {
    let scalar = |text: &str| {
        let is_plain = text.starts_with(char::is_alphabetic)
            && text.chars().all(|letter| letter.is_alphanumeric() || "-_./".contains(letter));
        if is_plain { text.to_owned() } else { fenced(&json!(text).to_string()) }
    };

    let all = compared.changes.to_accept(compared.strict);
    let mut entries = Vec::new();
    for (id, path) in &all {
        let mut fields = vec![format!("finding: {}", scalar(id))];
        fields.extend(path.map(|path| format!("path: {}", scalar(path))));
        fields.push("reason: say why this is safe".into());
        entries.push(if all.len() > MOST_BLOCKS {
            format!("{{{}}}", fields.join(", "))
        } else {
            fields.join("\n    ")
        });
    }
    entries
}

fn accept_block(entries: &[String]) -> String {
    format!("accept:\n  - {}\n", entries.join("\n  - "))
}

fn accept_text(compared: &Compared, detail: Detail) -> String {
    match accept_entries(compared) {
        entries if entries.is_empty() => String::new(),
        entries if entries.len() > MOST_ENTRIES && detail != Detail::Verbose => {
            format!(
                "\nIf this is intended, it takes {} entries under `accept:` in the config file. \
                 {WHOLE_REPORT} in the evidence folder lists them.\n",
                entries.len()
            )
        }
        entries => format!("\n{TO_ACCEPT}\n{}", accept_block(&entries)),
    }
}

fn accept_markdown(compared: &Compared) -> String {
    let entries = accept_entries(compared);
    let block = format!("```yaml\n{}```", accept_block(&entries));
    match entries.len() {
        0 => String::new(),
        1..=MOST_ENTRIES => format!("\n{TO_ACCEPT}\n\n{block}\n"),
        _ => format!("\n<details><summary>{TO_ACCEPT}</summary>\n\n{block}\n\n</details>\n"),
    }
}

/// The title of each finding, behind its number if the terminal shows it.
pub(super) fn headlines(compared: &Compared) -> Vec<String> {
    let findings = &compared.changes.findings;
    let shown = shown_findings(compared);
    let numbers = shared::numbers(&findings_at(&compared.changes, &shown));
    let number =
        |index: usize| shown.binary_search(&index).ok().and_then(|position| numbers.get(&position));
    findings
        .iter()
        .enumerate()
        .map(|(index, reported)| shared::headline(reported, number(index)))
        .collect()
}

/// For the terminal: what differs, and the verdict as the last line.
pub(super) fn text(compared: &Compared, style: &Style) -> String {
    text_with(compared, Detail::Usual, style)
}

/// The same with every reason, finding and entry of `accept`.
pub(super) fn whole_text(compared: &Compared) -> String {
    text_with(compared, Detail::Verbose, &Style::PLAIN)
}

fn text_with(compared: &Compared, detail: Detail, style: &Style) -> String {
    let mut out = String::new();
    let changes = &compared.changes;
    let Changes { changed, remarks, .. } = changes;
    let shown = shown_findings(compared);
    let findings = findings_at(changes, &shown);
    let numbers = shared::numbers(&findings);
    out.extend(changed.first().map(|_| format!("\n{}\n", style.paint(Paint::Strong, CHANGED))));
    out.extend(changed.iter().map(|line| format!("  {}\n", harmless(line))));
    out.extend(changes.rules.first().map(|_| format!("\n{}\n", style.paint(Paint::Strong, RULES))));
    for (heading, diff) in rule_edits::listed(&changes.rules) {
        let _ = writeln!(out, "  {}", harmless(&heading));
        out.extend(diff.iter().map(|line| format!("    {}\n", harmless(line))));
    }
    for table in Table::all(changes, &shown, &numbers, detail) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, harmless(&table.title())));
        let width = table
            .rows
            .iter()
            .map(|row| row.what.chars().count())
            .filter(|width| *width <= WIDEST)
            .max()
            .unwrap_or(0);
        for row in table.rows {
            let why = match row.why.as_str() {
                "" => String::new(),
                why if row.findings.is_empty() => format!(": {why}"),
                references => format!(" {references}"),
            };
            let words = harmless(&format!("{}{why}", row.words)).replace('\n', "\n    ");
            // What is long has a line of its own.
            let gap = if row.what.chars().count() > width { "\n    " } else { "  " };
            let _ = writeln!(
                out,
                "  {:width$}{gap}{}",
                harmless(&row.what),
                style.paint(paint(row.turn), words)
            );
        }
        for line in table.unchanged {
            let _ = writeln!(out, "  {}", style.paint(Paint::Quiet, harmless(&line)));
        }
    }
    out.push_str(&diagnostic::all(&without_repeated_excerpts(findings), style));
    if detail == Detail::Verbose {
        out.push_str(&left_out::text(changes, &shown, style));
    } else {
        out.extend(
            old_findings(compared)
                .map(|line| format!("\n{}\n", style.paint(Paint::Quiet, harmless(&line)))),
        );
    }
    out.extend(overview::coverage(changes).iter().map(|line| format!("\n{}\n", harmless(line))));
    let has_finding = |reason: &String| {
        changes.findings.iter().any(|reported| reason.ends_with(&reported.finding.text))
    };
    for reason in changes.undecided.iter().filter(|reason| !has_finding(reason)) {
        let _ = writeln!(out, "\n{} {}", style.paint(Paint::Odd, "not tested:"), harmless(reason));
    }
    if !remarks.is_empty() {
        let _ = writeln!(out, "\nRemarks");
        for remark in remarks {
            let _ = writeln!(out, "  {}", harmless(remark).replace('\n', "\n    "));
        }
    }
    out.push_str(&accept_text(compared, detail));
    let ending = changes.exit(compared.strict);
    let paint = super::terminal::paint_of(ending.exit, is_green(changes));
    let _ =
        writeln!(out, "\n{} compared with {}", harmless(&compared.head), harmless(&compared.base));
    let _ = writeln!(
        out,
        "{}",
        Ending { reason: harmless(&ending.reason), ..ending }
            .line(|words| style.paint(paint, words))
    );
    inert(&out)
}

fn without_repeated_excerpts(mut findings: Vec<Reported>) -> Vec<Reported> {
    let mut quoted = BTreeSet::new();
    for reported in findings.iter_mut().filter(|reported| reported.excerpt.is_some()) {
        if !quoted.insert(reported.finding.place.as_ref().map(ToString::to_string)) {
            reported.excerpt = None;
        }
    }
    findings
}

/// For a comment on a merge request: one table of what differs.
pub(super) fn markdown(compared: &Compared, _: &Style) -> String {
    let changes = &compared.changes;
    let ending = changes.exit(compared.strict);
    let sign = match ending.exit {
        Exit::Conformant if is_green(changes) => "✅",
        Exit::Violated => "❌",
        _ => "⚠️",
    };
    let heading = Style::cut(&overview::heading(changes, &ending), LONGEST_HEADING);
    let mut out = format!("{MARK}\n### {sign} Redis: {}\n", plain(&heading));
    let Changes { changed, remarks, .. } = changes;
    out.extend(changed.first().map(|_| format!("\n**{CHANGED}**\n\n")));
    out.extend(changed.iter().map(|line| format!("* {}\n", plain(line))));
    out.extend(changes.rules.first().map(|_| format!("\n**{RULES}**\n\n")));
    for (heading, diff) in rule_edits::listed(&changes.rules) {
        let _ = writeln!(out, "* {}", plain(&heading));
        let diff: Vec<String> = diff.iter().map(|line| fenced(line)).collect();
        out.extend(diff.first().map(|_| format!("  ```diff\n  {}\n  ```\n", diff.join("\n  "))));
    }
    if changes.error.is_some() {
        let extent = if changes.changes.is_empty() { "not tested" } else { "tested only in part" };
        let _ = writeln!(out, "\nThe change was {extent}: {}", plain(&ending.reason));
    }
    for Reported { finding, .. } in &changes.findings {
        if let Some(reason) = &finding.accepted {
            let _ = writeln!(
                out,
                "\n**Accepted** for {}: {}, because: {}",
                plain(&finding.subject),
                plain(&finding.id),
                plain(reason)
            );
        }
    }
    let shown = shown_findings(compared);
    let findings = findings_at(changes, &shown);
    let numbers = shared::numbers(&findings);
    out.push_str(&markdown_table(
        &Table::all(changes, &shown, &numbers, Detail::Usual),
        &findings,
        &numbers,
    ));
    if !shown.is_empty() {
        out.push_str("\n<details><summary>Findings and fixes</summary>\n\n");
        out.extend(
            shared::group(&findings)
                .iter()
                .zip(1..)
                .map(|(fault, number)| markdown_finding(fault, number)),
        );
        out.push_str("\n</details>\n");
    }
    out.extend(old_findings(compared).map(|line| format!("\n{}\n", plain(&line))));
    let all_same = changes.changes.iter().filter(|change| is_unchanged(changes, change));
    let untested = all_same.clone().filter(|change| is_untested(change)).count();
    if untested > 0 {
        let _ = writeln!(out, "\nNot tested, as before: {}.", plural(untested, "guarantee"));
    }
    let same = all_same.count() - untested;
    if same > 0 {
        let _ = writeln!(
            out,
            "\nAs good as before: {same} {}.",
            if same == 1 { "other result" } else { "other results" }
        );
    }
    out.extend(overview::coverage(changes).iter().map(|line| format!("\n{}\n", plain(line))));
    for reason in &changes.undecided {
        let _ = writeln!(out, "\nNot decided: {}", plain(reason));
    }
    if !remarks.is_empty() {
        out.push_str("\n<details><summary>Remarks</summary>\n\n");
        remarks.iter().for_each(|remark| {
            let _ = writeln!(out, "* {}", plain(remark));
        });
        out.push_str("\n</details>\n");
    }
    if out.len() > LONGEST_COMMENT {
        out.truncate(out[..out.floor_char_boundary(LONGEST_COMMENT)].rfind('\n').unwrap_or(0));
        let is_open = out.matches("\n<details>").count() > out.matches("\n</details>").count();
        out.push_str(if is_open { "\n\n</details>\n" } else { "\n" });
        out.push_str("\nThis comment is cut short. The log of the job has the whole report.\n");
    }
    let accept = accept_markdown(compared);
    if out.len() + accept.len() < LONGEST_COMMENT + LONGEST_ACCEPT {
        out.push_str(&accept);
    }
    let _ = writeln!(
        out,
        "\n{} compared with {}. Try it yourself:\n\n```sh\n{}\n```",
        plain(&compared.head),
        plain(&compared.base),
        fenced(&compared.command)
    );
    out
}

fn markdown_table(tables: &[Table], findings: &[Reported], numbers: &Numbers) -> String {
    let mut out = String::new();
    let mut named = BTreeSet::new();
    for table in tables {
        for (index, row) in table.rows.iter().enumerate() {
            let name = if index == 0 { plain(&table.title()) } else { String::new() };
            let words = plain(&row.words);
            let words = if row.turn == Turn::Worse { format!("**{words}**") } else { words };
            let why = reason_with_titles(row, findings, numbers, &mut named);
            let _ = writeln!(out, "| {name} | {} | {words} | {} |", plain(&row.what), plain(&why));
        }
    }
    if out.is_empty() {
        out
    } else {
        format!("\n| Redis or document | | before → after | why |\n|---|---|---|---|\n{out}")
    }
}

/// A finding has its title and location in its first row, and only its number once it is `named`.
fn reason_with_titles(
    row: &Row,
    findings: &[Reported],
    numbers: &Numbers,
    named: &mut BTreeSet<usize>,
) -> String {
    let by_number: BTreeMap<usize, &Reported> =
        row.findings.iter().map(|position| (numbers[position], &findings[*position])).collect();
    let mut parts = Vec::new();
    for (number, reported) in by_number {
        if named.insert(number) {
            let place = reported
                .finding
                .place
                .as_ref()
                .map(|place| format!(" ({place})"))
                .unwrap_or_default();
            parts.push(shared::headline(reported, Some(&number)) + &place);
        } else {
            parts.push(diagnostic::references([number]));
        }
    }
    if parts.is_empty() { row.why.clone() } else { parts.join(" ") }
}

fn markdown_finding(fault: &Shared<'_>, number: usize) -> String {
    let mut finding = fault.first.finding.clone();
    let values = finding.fix.as_mut().and_then(|fix| fix.values.take());
    let mut out = format!(
        "* **{}**<br>{}",
        plain(&shared::headline(fault.first, Some(&number))),
        plain(&finding.to_string())
    );

    let others = fault.other_locations();
    if !others.is_empty() {
        let _ = write!(out, "<br>Also {}", plain(&others.join(", ")));
    }
    // YAML must keep its lines.
    if let Some(values) = values {
        let lines: Vec<String> = values.lines().map(fenced).collect();
        let _ = write!(out, "\n  ```yaml\n  {}\n  ```", lines.join("\n  "));
    }
    out + "\n"
}

/// For programs.
pub(super) fn json(compared: &Compared, _: &Style) -> String {
    let changes = &compared.changes;
    let Changes { changed, remarks, .. } = changes;
    let shared_runs: Vec<_> = changes
        .shared
        .iter()
        .map(|(system, others)| json!({ "system": system, "shared_by": others }))
        .collect();
    let report = json!({
        "schema": SCHEMA,
        "tool": tool(crate::base::build::VERSION),
        "base": compared.base,
        "head": compared.head,
        "strict": compared.strict,
        "exit": exit(&changes.exit(compared.strict)),
        "changed": changed,
        "rules": changes.rules,
        "changes": changes.changes,
        "findings": changes.findings,
        "undecided": changes.undecided,
        "remarks": remarks,
        "not_run": changes.not_run,
        "shared_runs": shared_runs,
    });
    format!("{report:#}\n")
}

/// Text that stays text in Markdown, in a table too: it makes no link, no markup, and calls nobody
/// by `@name`.
fn plain(text: &str) -> String {
    let mut safe = String::new();
    for letter in harmless(text).chars() {
        match letter {
            '\n' | '\t' => safe.push(' '),
            '|' | '*' | '_' | '`' | '<' | '>' | '\\' | '[' | ']' | '~' | '&' | '!' => {
                safe.extend(['\\', letter]);
            }
            // A word joiner: nothing is seen of it.
            '@' | '#' => safe.extend([letter, '\u{2060}']),
            letter => safe.push(letter),
        }
    }
    let is_link = |at: usize| {
        safe.get(at.saturating_sub(3)..at).is_some_and(|before| before.eq_ignore_ascii_case("www"))
    };
    let broken = safe.char_indices().flat_map(|(at, letter)| {
        (letter == '.' && is_link(at)).then_some('\u{2060}').into_iter().chain([letter])
    });
    broken.collect::<String>().replace("://", ":\u{2060}//")
}

/// A command within a fence, which it cannot end.
fn fenced(command: &str) -> String {
    harmless(command).replace('\n', " ").replace("```", "'''")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::{
        Outcome, ScenarioResult, Verdict,
        survival::{Event, Fate, Survival},
    };

    fn compared() -> Compared {
        let verdict = |all: &[(Event, Fate, Option<&str>)]| {
            let scenarios = all.iter().map(|(event, fate, cause)| ScenarioResult {
                survival: Some(Box::new(Survival::sample(*event, *fate, *cause))),
                ..ScenarioResult::sample("GEN-1", Outcome::Passed)
            });
            Verdict { scenarios: scenarios.collect(), ..Verdict::default() }
        };
        let empty = Some("the data directory /data is an emptyDir");
        let mut changes = Changes::default();
        changes.add(
            "k8s",
            &verdict(&[
                (Event::ContainerKilled, Fate::Keeps, None),
                (Event::PodDeleted, Fate::Keeps, None),
                (Event::NodeLost, Fate::Waits, None),
            ]),
            &verdict(&[
                (Event::ContainerKilled, Fate::Keeps, None),
                (Event::PodDeleted, Fate::Loses, empty),
                (Event::NodeLost, Fate::Loses, empty),
            ]),
        );
        changes.remarks.push("<b>@all</b> | [x](http://a)".into());
        Compared {
            base: "main (1234567)".into(),
            head: "HEAD (89abcde)".into(),
            command: "redis-conformance gate --base main".into(),
            changes,
            ..Compared::default()
        }
    }

    #[test]
    fn the_terminal_shows_what_differs_and_why() {
        let expected = "
StatefulSet shop/redis in k8s
  pod deleted  keeps all writes → LOSES writes \
                        [1]
  node lost    waits for its node, then keeps all writes → LOSES writes \
                        [1]
  as good as before: container killed

[1] warning[survival]: Redis does not \
                        survive an event
    StatefulSet shop/redis: the data directory /data is an \
                        emptyDir
      --> redis.yaml:23:9

Remarks
  <b>@all</b> | [x](http://a)

If this is intended, add to the config file (redis-conformance.yaml) in the same change:
accept:
  - finding: survival
    path: k8s
    reason: say why this is safe

HEAD (89abcde) compared with main (1234567)
violated (exit 1): worse than before: StatefulSet shop/redis
";
        assert_eq!(text(&compared(), &Style::PLAIN), expected);
    }

    #[test]
    fn what_was_bad_before_is_counted_unless_it_fails() {
        let verdict = |more: Option<&str>| {
            let lost = Survival::sample(Event::PodDeleted, Fate::Loses, None).with(
                "no-volume",
                Severity::Warning,
                "It has no volume.",
            );
            Verdict::of_events([more.into_iter().fold(lost, |survival, id| {
                survival.with(id, Severity::Warning, "It has no limit.")
            })])
        };
        let mut compared = Compared::default();
        compared.changes.add("k8s", &verdict(None), &verdict(Some("no-limit")));
        for report in [text, markdown].map(|format| format(&compared, &Style::PLAIN)) {
            assert!(
                report.contains("As before the change: 1 finding (no-volume).")
                    && report.contains("It has no limit."),
                "{report}"
            );
        }
        let report = text(&compared, &Style::PLAIN);
        assert!(
            !report.contains("It has no volume.")
                && report.contains("[1] warning[no-limit]")
                && !report.contains("[2]"),
            "{report}"
        );
        assert!(json(&compared, &Style::PLAIN).contains("It has no volume."));
        compared.strict = true;
        assert!(text(&compared, &Style::PLAIN).contains("It has no volume."));
    }

    #[test]
    fn the_whole_report_has_the_reason_of_each_broken_guarantee() {
        let verdict = |outcome: fn(usize) -> Outcome| {
            let scenarios = (1..=5)
                .map(|number| ScenarioResult::sample(&format!("A-{number}"), outcome(number)));
            Verdict { scenarios: scenarios.collect(), ..Verdict::default() }
        };
        let after = verdict(|number| Outcome::Failed {
            step: format!("Then x{number}"),
            message: format!("cup {number} is empty"),
        });
        let mut compared = Compared::default();
        compared.changes.add("shop", &verdict(|_| Outcome::Passed), &after);

        let whole = whole_text(&compared);
        assert!(
            text(&compared, &Style::PLAIN).contains("report.txt in the evidence folder says why")
        );
        assert!(whole.contains("cup 5 is empty") && !whole.contains("report.txt"), "{whole}");
    }

    #[test]
    fn systems_that_list_tests_see_a_failure_for_each_event_that_got_worse() {
        let text = crate::report::junit::change(&compared(), &Style::PLAIN);
        assert!(text.contains(r#"tests="3" skipped="0" errors="0" failures="2""#), "{text}");
        assert!(
            text.contains(
                r#"<testcase classname="k8s" name="StatefulSet shop/redis: pod deleted">"#
            ),
            "{text}"
        );
        assert!(
            text.contains(r#"<failure type="worse" message="keeps all writes → LOSES writes">"#),
            "{text}"
        );
    }

    #[test]
    fn junit_counts_errors() {
        let mut compared = compared();
        assert_eq!(
            crate::report::junit::change(&compared, &Style::PLAIN)
                .matches(r#" errors="0""#)
                .count(),
            2
        );
        compared.changes.error =
            Some(crate::verdicts::Ending { exit: Exit::Unusable, reason: "no such commit".into() });
        let text = crate::report::junit::change(&compared, &Style::PLAIN);
        assert!(
            text.contains(r#" errors="1""#)
                && text.contains(r#"<error message="no such commit"/>"#),
            "{text}"
        );
    }

    #[test]
    fn a_comment_fits_the_limit_of_github() {
        let mut compared = compared();
        compared.changes.undecided = (0..300)
            .map(|chart| format!("chart-{chart} cannot be read: {}", "é".repeat(300)))
            .collect();
        let text = markdown(&compared, &Style::PLAIN);
        assert!(
            text.len() < 65_536
                && text.contains("cut short")
                && text.ends_with("gate --base main\n```\n"),
            "{}",
            text.len()
        );
    }

    #[test]
    fn a_name_is_neither_a_link_nor_a_command_of_the_runner() {
        let mut compared = compared();
        compared.changes.remarks = vec!["::warning::www.example.org ##[error]x".into()];
        let (log, comment) = (text(&compared, &Style::PLAIN), markdown(&compared, &Style::PLAIN));
        assert!(
            !log.contains("##[") && !log.lines().any(|line| line.trim_start().starts_with("::")),
            "{log}"
        );
        assert!(!comment.contains("www."), "{comment}");
    }

    #[test]
    fn in_a_comment_what_users_wrote_stays_text() {
        let text = markdown(&compared(), &Style::PLAIN);
        assert!(
            text.starts_with(&format!(
                "{MARK}\n### ❌ Redis: worse than before: StatefulSet shop/redis loses writes \
                 (pod deleted)\n"
            )),
            "{text}"
        );
        assert!(
            text.contains(
                "| StatefulSet shop/redis in k8s | pod deleted | **keeps all writes → LOSES \
                 writes** |"
            ),
            "{text}"
        );
        assert!(
            text.contains("* \\<b\\>@\u{2060}all\\</b\\> \\| \\[x\\](http:\u{2060}//a)\n"),
            "{text}"
        );
    }
}
