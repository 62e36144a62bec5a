//! What a change does to what a Redis keeps: for the terminal, as a comment on a merge request, and for programs.

use super::{
    Style,
    diagnostic::{self, references_to},
    json::{SCHEMA, exit, tool},
    rule_edits,
    style::{Paint, harmless, inert, plural},
};
use crate::verdicts::{
    Ending, Exit, Reported, Standing,
    change::{Change, Changes, Found, Turn},
    survival::{Event, Fate},
};
use serde_json::json;
use std::{collections::BTreeSet, fmt::Write as _, path::PathBuf};

/// By this line a comment is found again, so that the next run replaces it.
const MARK: &str = "<!-- redis-conformance gate -->";

const CHANGED: &str = "What changed for Redis";

const RULES: &str = "What changed in the Rules";

const TO_ACCEPT: &str = "If this is intended, add to the config file (redis-conformance.yaml) in the same change:";

/// GitHub refuses a comment of more than 65,536 characters.
const LONGEST_COMMENT: usize = 60_000;
/// What is left for the lines that accept a change, in a comment that is cut short.
const LONGEST_ACCEPT: usize = 3000;
/// Characters of a comment's heading.
const LONGEST_HEADING: usize = 300;

/// So many columns are for events; a longer list has a line of its own.
const WIDEST: usize = 40;
/// So many rules are named of the findings that the base has too.
const MOST_IDS: usize = 3;
/// So many unchanged results are named.
const MOST_NAMES: usize = 8;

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

/// `keeps all writes → LOSES writes`, or what it is beside its base.
pub(super) fn turned(all: &Changes, change: &Change) -> String {
    let is_failover = Event::from_words(&change.what).is_some_and(|event| event.traits().master.is_some());
    let label = |found: Option<Found>| match found {
        Some(Found::Fate(Fate::Waits)) if is_failover => "waits for its master, then keeps all writes".into(),
        Some(found) => found.to_string(),
        None => String::new(),
    };
    let (before, after) = (label(change.before), if all.is_blocked(change) { "BLOCKED".into() } else { label(change.after) });
    match change.turn {
        Turn::Unknown if change.is_loss() => "UNDECIDED".into(),
        Turn::Accepted if change.is_loss() => "ACCEPTED".into(),
        Turn::Gone if change.is_of_guarantee() => "NO LONGER TESTED".into(),
        Turn::Accepted if change.is_of_guarantee() && change.after.is_none() => "ACCEPTED; no longer tested".into(),
        Turn::Worse if change.is_of_guarantee() && change.before.is_none() => format!("{after} (new)"),
        Turn::Worse if change.is_of_guarantee() && !change.fate_got_worse() => format!("{after} in a new way"),
        Turn::Worse if change.after.is_none() => "no replica can take over any more".into(),
        Turn::Worse if change.after == Some(Found::Fate(Fate::NotTried)) => "NEW ERROR".into(),
        Turn::Accepted if change.after.is_none() => "ACCEPTED; no longer in the manifests".into(),
        Turn::AsBad if change.fate_got_worse() => format!("{after}, depending on timing"),
        Turn::Accepted => format!("ACCEPTED; {after}"),
        Turn::Unknown if change.after == Some(Found::Fate(Fate::NeverStarts)) => "not tested: NEVER STARTS".into(),
        Turn::Unknown if before == after && change.after != Some(Found::Fate(Fate::NotTried)) && !change.findings.is_empty() => {
            "not tested".into()
        }
        Turn::Worse if !change.fate_got_worse() => format!("NEW ERROR; {after}"),
        Turn::AsBad if !change.after.is_some_and(Found::is_bad) => "FAILS, as before".into(),
        Turn::NewAndBad if !change.after.is_some_and(Found::is_bad) => "FAILS (new)".into(),
        Turn::Gone => "no longer in the manifests; is its data still needed?".into(),
        Turn::New | Turn::NewAndBad => format!("{after} (new)"),
        Turn::AsBad => format!("{after}, as before"),
        Turn::Unknown if change.before.is_none() => format!("{after} (new)"),
        Turn::Same if !is_unchanged(all, change) => format!("{after}, as edited"),
        Turn::Same => after,
        Turn::Worse | Turn::Better | Turn::Unknown if before == after => after,
        Turn::Worse | Turn::Better | Turn::Unknown => format!("{before} → {after}"),
    }
}

/// A line of the report: events that one reason treats alike share it.
struct Row {
    what: String,
    words: String,
    why: String,
    turn: Turn,
    /// Positions among the findings that are shown. Empty if `why` says more.
    findings: Vec<usize>,
}

/// The rows of a Redis or a document; `is_all` if it has no other rows.
fn rows(all: &Changes, shown: &[usize], changes: &[&Change], is_all: bool) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for change in changes {
        let words = turned(all, change);
        let mut findings: Vec<usize> = change.findings.iter().filter_map(|index| shown.binary_search(index).ok()).collect();
        let why = match change.turn {
            Turn::Gone | Turn::Better => String::new(),
            Turn::AsBad if findings.is_empty() && !change.findings.is_empty() => String::new(),
            _ => all.worded(&change.system, &change.why.join("; ")),
        };
        findings.retain(|_| change.turn != Turn::Unknown || change.is_loss());
        match rows.last_mut().filter(|row| (&row.words, &row.why, &row.findings) == (&words, &why, &findings)) {
            Some(row) => row.what = format!("{}, {}", row.what, what(all, change)),
            None => rows.push(Row { what: what(all, change), words, why, turn: change.turn, findings }),
        }
    }
    if let ([row], [first, _, ..], true) = (rows.as_mut_slice(), changes, is_all)
        && matches!(first.after.or(first.before), Some(Found::Fate(_)))
    {
        row.what = "every event".into();
    }
    rows
}

/// An edited Rule, a new one that is violated, and what neither side could test pass the gate without a green heading.
fn is_green(changes: &Changes) -> bool {
    let needs_a_look = |change: &Change| match change.after {
        Some(Found::Standing(Standing::Violated)) => change.turn != Turn::AsBad,
        Some(Found::Standing(standing)) => standing != Standing::Holds,
        _ => false,
    };
    !changes.is_partial && changes.edited_rules().is_empty() && !changes.changes.iter().any(needs_a_look)
}

/// The lines for the results that did not change. Long lists are counted.
fn unchanged(changes: &Changes, same: &[&Change]) -> Vec<String> {
    let (untested, good): (Vec<&Change>, Vec<&Change>) = same.iter().copied().partition(|change| is_untested(change));
    let mut lines = Vec::new();
    for (label, all) in [("as good as before", good), ("not tested, as before", untested)] {
        let Some(first) = all.first() else { continue };
        let noun = if first.is_of_guarantee() { "guarantee" } else { "event" };
        let names: Vec<String> = all.iter().map(|change| what(changes, change)).collect();
        lines.push(format!("{label}: {}", if names.len() > MOST_NAMES { plural(names.len(), noun) } else { names.join(", ") }));
    }
    lines
}

/// Whether a result needs no row of its own. An edited Rule that holds may promise less than before.
fn is_unchanged(changes: &Changes, change: &Change) -> bool {
    change.turn == Turn::Same && !changes.edited_rules().contains(&change.subject.as_str())
}

fn is_untested(change: &Change) -> bool {
    matches!(change.after, Some(Found::Standing(Standing::NotProven | Standing::Undecided | Standing::Broken)))
}

fn paint(turn: Turn) -> Paint {
    match turn {
        Turn::Worse => Paint::Bad,
        Turn::Unknown | Turn::Gone | Turn::NewAndBad | Turn::AsBad | Turn::Accepted => Paint::Odd,
        Turn::Better | Turn::New => Paint::Good,
        Turn::Same => Paint::Quiet,
    }
}

/// The changes of each Redis and each document's promises, in order.
fn subjects(changes: &Changes) -> Vec<(String, Vec<&Change>)> {
    let mut all: Vec<(String, Vec<&Change>)> = Vec::new();
    for change in &changes.changes {
        // A promise has a line of its own beside the others of its document.
        let name = match change.after.or(change.before) {
            Some(Found::Standing(_)) => change.system.clone(),
            _ if change.subject.is_empty() => format!("Redis in {}", change.system),
            _ => format!("{} in {}", changes.worded(&change.system, &change.subject), change.system),
        };
        match all.iter_mut().find(|(known, _)| *known == name) {
            Some((_, changes)) => changes.push(change),
            None => all.push((name, vec![change])),
        }
    }
    all
}

fn what(all: &Changes, change: &Change) -> String {
    match change.after.or(change.before) {
        Some(Found::Standing(_)) => format!("{} {}", change.subject, change.what),
        _ => all.worded(&change.system, &change.what),
    }
}

/// The line that counts the findings which the base has too; `None` if all are shown.
fn old_findings(changes: &Changes, shown: &[usize]) -> Option<String> {
    let old = changes.findings.iter().enumerate().filter(|(index, _)| shown.binary_search(index).is_err());
    let ids: Vec<&str> = old.map(|(_, reported)| reported.finding.id.as_str()).collect();
    let (count, ids) = (ids.len(), ids.into_iter().collect::<BTreeSet<_>>());
    let named: Vec<&str> = ids.iter().copied().take(MOST_IDS).chain((ids.len() > MOST_IDS).then_some("…")).collect();
    (count > 0)
        .then(|| format!("As before the change: {} ({}). The JSON report has the details.", plural(count, "finding"), named.join(", ")))
}

/// The lines of the config file that let the change pass; `None` if it passes.
fn accept_lines(compared: &Compared) -> Option<String> {
    let scalar = |text: &str| {
        let is_plain =
            text.starts_with(char::is_alphabetic) && text.chars().all(|letter| letter.is_alphanumeric() || "-_./".contains(letter));
        if is_plain { text.to_owned() } else { fenced(&json!(text).to_string()) }
    };
    let entry = |(id, path): (&str, Option<&str>)| {
        let path = path.map(|path| format!("    path: {}\n", scalar(path))).unwrap_or_default();
        format!("  - finding: {}\n{path}    reason: say why this is safe\n", scalar(id))
    };
    let entries: String = compared.changes.to_accept(compared.strict).into_iter().map(entry).collect();
    (!entries.is_empty()).then(|| format!("accept:\n{entries}"))
}

/// The title of each finding, behind its number if the terminal shows it.
pub(super) fn headlines(compared: &Compared) -> Vec<String> {
    let findings = &compared.changes.findings;
    let shown = compared.changes.findings_to_show(compared.strict);
    let numbers = super::shared::numbers(&shown.iter().map(|index| findings[*index].clone()).collect::<Vec<_>>());
    let number = |index: usize| shown.binary_search(&index).ok().and_then(|position| numbers.get(&position));
    findings.iter().enumerate().map(|(index, reported)| super::shared::headline(reported, number(index))).collect()
}

/// For the terminal: what differs, and the verdict as the last line.
pub(super) fn text(compared: &Compared, style: &Style) -> String {
    let mut out = String::new();
    let changes = &compared.changes;
    let Changes { changed, remarks, .. } = changes;
    let shown = changes.findings_to_show(compared.strict);
    let findings: Vec<Reported> = shown.iter().map(|index| changes.findings[*index].clone()).collect();
    let numbers = super::shared::numbers(&findings);
    out.extend(changed.first().map(|_| format!("\n{}\n", style.paint(Paint::Strong, CHANGED))));
    out.extend(changed.iter().map(|line| format!("  {}\n", harmless(line))));
    out.extend(changes.rules.first().map(|_| format!("\n{}\n", style.paint(Paint::Strong, RULES))));
    for rule in &changes.rules {
        let _ = writeln!(out, "  {}", harmless(&rule_edits::heading(rule)));
        out.extend(rule_edits::diff(rule).iter().map(|line| format!("    {}\n", harmless(line))));
    }
    for (name, all) in subjects(changes) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, harmless(&name)));
        let (same, differs): (Vec<&Change>, Vec<&Change>) = all.into_iter().partition(|change| is_unchanged(changes, change));
        let rows = rows(changes, &shown, &differs, same.is_empty());
        let width = rows.iter().map(|row| row.what.chars().count()).filter(|width| *width <= WIDEST).max().unwrap_or(0);
        for row in rows {
            let why = match row.why.as_str() {
                _ if !row.findings.is_empty() => format!(" {}", references_to(&row.findings, &numbers)),
                "" => String::new(),
                why => format!(": {why}"),
            };
            let words = harmless(&format!("{}{why}", row.words)).replace('\n', "\n    ");
            // What is long has a line of its own.
            let gap = if row.what.chars().count() > width { "\n    " } else { "  " };
            let _ = writeln!(out, "  {:width$}{gap}{}", harmless(&row.what), style.paint(paint(row.turn), words));
        }
        for line in unchanged(changes, &same) {
            let _ = writeln!(out, "  {}", style.paint(Paint::Quiet, harmless(&line)));
        }
    }
    out.push_str(&diagnostic::all(&findings, style));
    out.extend(old_findings(changes, &shown).map(|line| format!("\n{}\n", style.paint(Paint::Quiet, harmless(&line)))));
    let has_finding = |reason: &String| changes.findings.iter().any(|reported| reason.ends_with(&reported.finding.text));
    for reason in changes.undecided.iter().filter(|reason| !has_finding(reason)) {
        let _ = writeln!(out, "\n{} {}", style.paint(Paint::Odd, "not tested:"), harmless(reason));
    }
    if !remarks.is_empty() {
        let _ = writeln!(out, "\nRemarks");
        for remark in remarks {
            let _ = writeln!(out, "  {}", harmless(remark).replace('\n', "\n    "));
        }
    }
    out.extend(accept_lines(compared).map(|lines| format!("\n{TO_ACCEPT}\n{lines}")));
    let ending = changes.exit(compared.strict);
    let paint = super::terminal::paint_of(ending.exit, is_green(changes));
    let _ = writeln!(out, "\n{} compared with {}", harmless(&compared.head), harmless(&compared.base));
    let _ = writeln!(out, "{}", Ending { reason: harmless(&ending.reason), ..ending }.line(|words| style.paint(paint, words)));
    inert(&out)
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
    let heading = Style::cut(ending.reason.lines().next().unwrap_or_default(), LONGEST_HEADING);
    let mut out = format!("{MARK}\n### {sign} Redis: {}\n", plain(&heading));
    let Changes { changed, remarks, .. } = changes;
    out.extend(changed.first().map(|_| format!("\n**{CHANGED}**\n\n")));
    out.extend(changed.iter().map(|line| format!("* {}\n", plain(line))));
    out.extend(changes.rules.first().map(|_| format!("\n**{RULES}**\n\n")));
    for rule in &changes.rules {
        let _ = writeln!(out, "* {}", plain(&rule_edits::heading(rule)));
        let diff: Vec<String> = rule_edits::diff(rule).iter().map(|line| fenced(line)).collect();
        out.extend(diff.first().map(|_| format!("  ```diff\n  {}\n  ```\n", diff.join("\n  "))));
    }
    if changes.error.is_some() {
        let _ = writeln!(out, "\nThe change was not tested: {}", plain(&ending.reason));
    }
    for Reported { finding, .. } in &changes.findings {
        if let Some(reason) = &finding.accepted {
            let _ = writeln!(out, "\n**Accepted** for {}: {}, because: {}", plain(&finding.subject), plain(&finding.id), plain(reason));
        }
    }
    let shown = changes.findings_to_show(compared.strict);
    let differs: Vec<&Change> = changes.changes.iter().filter(|change| !is_unchanged(changes, change)).collect();
    if !differs.is_empty() {
        out.push_str("\n| Redis or document | | before → after | why |\n|---|---|---|---|\n");
    }
    for (name, all) in subjects(changes) {
        let (same, differs): (Vec<&Change>, Vec<&Change>) = all.into_iter().partition(|change| is_unchanged(changes, change));
        for (index, row) in rows(changes, &shown, &differs, same.is_empty()).into_iter().enumerate() {
            let name = if index == 0 { plain(&name) } else { String::new() };
            let words = plain(&row.words);
            let words = if row.turn == Turn::Worse { format!("**{words}**") } else { words };
            let _ = writeln!(out, "| {name} | {} | {words} | {} |", plain(&row.what), plain(&row.why));
        }
    }
    if !shown.is_empty() {
        out.push_str("\n<details><summary>Findings and fixes</summary>\n\n");
        let headlines = headlines(compared);
        for &index in &shown {
            let _ = writeln!(out, "* **{}**<br>{}", plain(&headlines[index]), plain(&changes.findings[index].finding.to_string()));
        }
        out.push_str("\n</details>\n");
    }
    out.extend(old_findings(changes, &shown).map(|line| format!("\n{}\n", plain(&line))));
    let all_same = changes.changes.iter().filter(|change| is_unchanged(changes, change));
    let untested = all_same.clone().filter(|change| is_untested(change)).count();
    if untested > 0 {
        let _ = writeln!(out, "\nNot tested, as before: {}.", plural(untested, "guarantee"));
    }
    let same = all_same.count() - untested;
    if same > 0 {
        let _ = writeln!(out, "\nAs good as before: {same} {}.", if same == 1 { "other result" } else { "other results" });
    }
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
    let lines = accept_lines(compared).filter(|lines| out.len() + lines.len() < LONGEST_COMMENT + LONGEST_ACCEPT);
    out.extend(lines.map(|lines| format!("\n{TO_ACCEPT}\n\n```yaml\n{lines}```\n")));
    let _ = writeln!(
        out,
        "\n{} compared with {}. Try it yourself:\n\n```sh\n{}\n```",
        plain(&compared.head),
        plain(&compared.base),
        fenced(&compared.command)
    );
    out
}

/// For programs.
pub(super) fn json(compared: &Compared, _: &Style) -> String {
    let changes = &compared.changes;
    let Changes { changed, remarks, .. } = changes;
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
    });
    format!("{report:#}\n")
}

/// Text that stays text in Markdown, in a table too: it makes no link, no markup, and calls nobody by `@name`.
fn plain(text: &str) -> String {
    let mut safe = String::new();
    for letter in harmless(text).chars() {
        match letter {
            '\n' | '\t' => safe.push(' '),
            '|' | '*' | '_' | '`' | '<' | '>' | '\\' | '[' | ']' | '~' | '&' | '!' => safe.extend(['\\', letter]),
            // A word joiner: nothing is seen of it.
            '@' | '#' => safe.extend([letter, '\u{2060}']),
            letter => safe.push(letter),
        }
    }
    let is_link = |at: usize| safe.get(at.saturating_sub(3)..at).is_some_and(|before| before.eq_ignore_ascii_case("www"));
    let broken =
        safe.char_indices().flat_map(|(at, letter)| (letter == '.' && is_link(at)).then_some('\u{2060}').into_iter().chain([letter]));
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
        finding::Severity,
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
  pod deleted  keeps all writes → LOSES writes [1]
  node lost    waits for its node, then keeps all writes → LOSES writes [1]
  as good as before: container killed

[1] warning[survival]: Redis does not survive an event
    StatefulSet shop/redis: the data directory /data is an emptyDir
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
            let lost = Survival::sample(Event::PodDeleted, Fate::Loses, None).with("no-volume", Severity::Warning, "It has no volume.");
            Verdict::of_events([more.into_iter().fold(lost, |survival, id| survival.with(id, Severity::Warning, "It has no limit."))])
        };
        let mut compared = Compared::default();
        compared.changes.add("k8s", &verdict(None), &verdict(Some("no-limit")));
        for report in [text, markdown].map(|format| format(&compared, &Style::PLAIN)) {
            assert!(report.contains("As before the change: 1 finding (no-volume).") && report.contains("It has no limit."), "{report}");
        }
        let report = text(&compared, &Style::PLAIN);
        assert!(!report.contains("It has no volume.") && report.contains("[1] warning[no-limit]") && !report.contains("[2]"), "{report}");
        assert!(json(&compared, &Style::PLAIN).contains("It has no volume."));
        compared.strict = true;
        assert!(text(&compared, &Style::PLAIN).contains("It has no volume."));
    }

    #[test]
    fn systems_that_list_tests_see_a_failure_for_each_event_that_got_worse() {
        let text = crate::report::junit::change(&compared(), &Style::PLAIN);
        assert!(text.contains(r#"tests="3" skipped="0" errors="0" failures="2""#), "{text}");
        assert!(text.contains(r#"<testcase classname="k8s" name="StatefulSet shop/redis: pod deleted">"#), "{text}");
        assert!(text.contains(r#"<failure type="worse" message="keeps all writes → LOSES writes">"#), "{text}");
    }

    #[test]
    fn junit_counts_errors() {
        let mut compared = compared();
        assert_eq!(crate::report::junit::change(&compared, &Style::PLAIN).matches(r#" errors="0""#).count(), 2);
        compared.changes.error = Some(crate::verdicts::Ending { exit: Exit::Unusable, reason: "no such commit".into() });
        let text = crate::report::junit::change(&compared, &Style::PLAIN);
        assert!(text.contains(r#" errors="1""#) && text.contains(r#"<error message="no such commit"/>"#), "{text}");
    }

    #[test]
    fn a_comment_fits_the_limit_of_github() {
        let mut compared = compared();
        compared.changes.undecided = (0..300).map(|chart| format!("chart-{chart} cannot be read: {}", "é".repeat(300))).collect();
        let text = markdown(&compared, &Style::PLAIN);
        assert!(text.len() < 65_536 && text.contains("cut short") && text.ends_with("gate --base main\n```\n"), "{}", text.len());
    }

    #[test]
    fn a_name_is_neither_a_link_nor_a_command_of_the_runner() {
        let mut compared = compared();
        compared.changes.remarks = vec!["::warning::www.example.org ##[error]x".into()];
        let (log, comment) = (text(&compared, &Style::PLAIN), markdown(&compared, &Style::PLAIN));
        assert!(!log.contains("##[") && !log.lines().any(|line| line.trim_start().starts_with("::")), "{log}");
        assert!(!comment.contains("www."), "{comment}");
    }

    #[test]
    fn in_a_comment_what_users_wrote_stays_text() {
        let text = markdown(&compared(), &Style::PLAIN);
        assert!(text.starts_with(&format!("{MARK}\n### ❌ Redis: worse than before: StatefulSet shop/redis\n")), "{text}");
        assert!(text.contains("| StatefulSet shop/redis in k8s | pod deleted | **keeps all writes → LOSES writes** |"), "{text}");
        assert!(text.contains("* \\<b\\>@\u{2060}all\\</b\\> \\| \\[x\\](http:\u{2060}//a)\n"), "{text}");
    }
}
