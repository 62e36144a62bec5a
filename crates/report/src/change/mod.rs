//! Renders the result of `gate`, which compares two versions of the manifests: as text for the
//! terminal, and as a Markdown comment on a merge request.
//!
//! [`Changes`] is the whole comparison. A [`Change`] is one row of it: the result of an event or of
//! a guarantee in both versions. Its [`Turn`] says whether the result got better or worse.

mod left_out;
mod overview;
mod tables;

use super::{
    Style, diagnostic,
    problem_list::{Detail, FULL_REPORT_FILE},
    rule_edits,
    shared::{self, FindingGroup, FindingNumbers},
    style::{Paint, plural, strip_control_chars},
};
use left_out::findings_at;
use redis_conformance_verdicts::{
    Ending, Exit, Reported,
    change::{Change, Changes, Turn},
    finding::{Finding, Severity},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    path::PathBuf,
};
pub(super) use tables::describe_change;
use tables::{ChangeRow, ChangeTable, breaks_many_guarantees, is_unchanged, is_untested};

/// Marks the comment, so that the next run can find and replace it.
const COMMENT_MARKER: &str = "<!-- redis-conformance gate -->";

const CHANGES_HEADING: &str = "What changed for Redis";

const RULES_HEADING: &str = "What changed in the Rules";

const ACCEPT_INTRODUCTION: &str =
    "If this is intended, add to the config file (redis-conformance.yaml) in the same change:";

/// GitHub refuses a comment of more than 65,536 characters.
const MAX_COMMENT_BYTES: usize = 60_000;
/// The extra space for the `accept` entries in a truncated comment.
const MAX_ACCEPT_BYTES: usize = 3000;
/// The maximum length of a comment's heading, in characters.
const MAX_HEADING_CHARS: usize = 300;

/// The maximum width of the column of events. A longer list gets its own line.
const MAX_LABEL_WIDTH: usize = 40;
/// With more entries of `accept` than this, each is written on one line, as `{finding: …}`.
const MAX_BLOCK_STYLE_ENTRIES: usize = 2;
/// The most entries of `accept` that are shown in full. More would hide the result.
const MAX_ACCEPT_ENTRIES: usize = 8;
/// The most rule ids to name for the findings that the base has too.
const MAX_LISTED_IDS: usize = 3;

/// The result of comparing two versions, and the command that repeats the comparison.
#[derive(Clone, Debug, Default)]
pub struct Compared {
    /// The name and commit of the version before the change.
    pub base: String,
    /// The name and commit of the version with the change.
    pub head: String,
    /// The command line.
    pub command: String,
    /// Whether every bad result fails the gate, even if it is not new.
    pub strict: bool,
    /// The folder from which paths are given, relative to the top of the repository.
    pub folder: PathBuf,
    /// The differences between the two versions.
    pub changes: Changes,
}

fn paint_of_turn(turn: Turn) -> Paint {
    match turn {
        Turn::Worse => Paint::Bad,
        Turn::Unknown | Turn::Gone | Turn::NewAndBad | Turn::AsBad | Turn::Accepted => {
            Paint::Warning
        }
        Turn::Better | Turn::New => Paint::Good,
        Turn::Same => Paint::Quiet,
    }
}

/// Returns the indices of the findings that human-readable reports show. A finding that no table
/// cites and that is not accepted is left out if it only repeats one that is shown.
fn shown_findings(compared: &Compared) -> Vec<usize> {
    let changes = &compared.changes;
    let in_tables: BTreeSet<usize> =
        changes.changes.iter().flat_map(|change| change.findings.iter().copied()).collect();

    let mut shown: Vec<usize> = Vec::new();
    for index in changes.findings_to_show(compared.strict) {
        let reported = &changes.findings[index];
        let must_be_shown = in_tables.contains(&index) || reported.finding.accepted.is_some();
        if must_be_shown || !repeats_a_cause(changes, reported, &shown) {
            shown.push(index);
        }
    }
    shown
}

/// Whether a finding adds nothing to those already `shown`. That is so if an equal one is shown, or
/// if it reports one of many broken guarantees and a shown error, such as a crash, may explain them
/// all. In a system without guarantees, no finding counts as a repeat.
fn repeats_a_cause(changes: &Changes, reported: &Reported, shown: &[usize]) -> bool {
    let Reported { finding, system, .. } = reported;
    let guarantees: Vec<&Change> = changes
        .changes
        .iter()
        .filter(|change| change.system == *system && change.is_of_guarantee())
        .collect();
    if guarantees.is_empty() {
        return false;
    }

    let mut earlier = shown.iter().map(|index| &changes.findings[*index].finding);
    let is_broken_guarantee = guarantees.iter().any(|change| change.subject == finding.id);
    if is_broken_guarantee {
        breaks_many_guarantees(changes, system)
            && earlier.any(|other| other.severity == Severity::Error)
    } else {
        earlier.any(|other| is_same_finding(other, finding))
    }
}

fn is_same_finding(one: &Finding, other: &Finding) -> bool {
    let location =
        |finding: &Finding| finding.place.as_ref().map(|place| (place.file.clone(), place.line));
    one.id == other.id && one.subject == other.subject && location(one) == location(other)
}

/// The findings that have a number in the terminal, in their order.
pub(super) fn numbered_findings(compared: &Compared) -> Vec<Reported> {
    findings_at(&compared.changes, &shown_findings(compared))
}

/// The line that counts the findings which the base has too; `None` if all are shown.
fn old_findings_line(Compared { changes, strict, .. }: &Compared) -> Option<String> {
    let shown = changes.findings_to_show(*strict);
    let mut count: usize = 0;
    let mut ids = BTreeSet::new();
    for (index, reported) in changes.findings.iter().enumerate() {
        if shown.binary_search(&index).is_err() {
            count += 1;
            ids.insert(reported.finding.id.as_str());
        }
    }
    if count == 0 {
        return None;
    }

    let mut listed_ids: Vec<&str> = ids.iter().copied().take(MAX_LISTED_IDS).collect();
    if ids.len() > MAX_LISTED_IDS {
        listed_ids.push("…");
    }
    Some(format!(
        "As before the change: {} ({}). The JSON report has the details.",
        plural(count, "finding"),
        listed_ids.join(", ")
    ))
}

/// Returns the entries to add under `accept:` in the config file, so that the change passes.
fn accept_entries(compared: &Compared) -> Vec<String> {
    let to_accept = compared.changes.suggested_accept_entries(compared.strict);
    let mut entries = Vec::new();
    for (id, path) in &to_accept {
        let mut fields = vec![format!("finding: {}", yaml_scalar(id))];
        if let Some(path) = path {
            fields.push(format!("path: {}", yaml_scalar(path)));
        }
        fields.push("reason: say why this is safe".into());

        entries.push(if to_accept.len() > MAX_BLOCK_STYLE_ENTRIES {
            format!("{{{}}}", fields.join(", "))
        } else {
            fields.join("\n    ")
        });
    }
    entries
}

/// Quotes `text` for YAML, unless it is a simple name or path.
fn yaml_scalar(text: &str) -> String {
    let is_plain = text.starts_with(char::is_alphabetic)
        && text.chars().all(|letter| letter.is_alphanumeric() || "-_./".contains(letter));
    if is_plain { text.to_owned() } else { escape_for_fence(&serde_json::json!(text).to_string()) }
}

fn accept_block(entries: &[String]) -> String {
    format!("accept:\n  - {}\n", entries.join("\n  - "))
}

fn accept_text(compared: &Compared, detail: Detail) -> String {
    match accept_entries(compared) {
        entries if entries.is_empty() => String::new(),
        entries if entries.len() > MAX_ACCEPT_ENTRIES && detail != Detail::Verbose => {
            format!(
                "\nIf this is intended, it takes {} entries under `accept:` in the config file. \
                 {FULL_REPORT_FILE} in the evidence folder lists them.\n",
                entries.len()
            )
        }
        entries => format!("\n{ACCEPT_INTRODUCTION}\n{}", accept_block(&entries)),
    }
}

fn accept_markdown(compared: &Compared) -> String {
    let entries = accept_entries(compared);
    let block = format!("```yaml\n{}```", accept_block(&entries));
    match entries.len() {
        0 => String::new(),
        1..=MAX_ACCEPT_ENTRIES => format!("\n{ACCEPT_INTRODUCTION}\n\n{block}\n"),
        _ => format!(
            "\n<details><summary>{ACCEPT_INTRODUCTION}</summary>\n\n{block}\n\n</details>\n"
        ),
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

/// Renders the differences for the terminal, with the verdict as the last line.
pub(super) fn text(compared: &Compared, style: &Style) -> String {
    render_text(compared, Detail::Usual, style)
}

/// Renders the text report with every reason, finding and entry of `accept`.
pub(super) fn whole_text(compared: &Compared) -> String {
    render_text(compared, Detail::Verbose, &Style::PLAIN)
}

fn render_text(compared: &Compared, detail: Detail, style: &Style) -> String {
    let changes = &compared.changes;
    let shown = shown_findings(compared);
    let findings = findings_at(changes, &shown);
    let numbers = shared::numbers(&findings);

    let mut out = String::new();
    write_edits(&mut out, changes, style);
    for table in ChangeTable::build_all(changes, &shown, &numbers, detail) {
        write_table(&mut out, &table, style);
    }

    out.push_str(&diagnostic::render_all(&without_repeated_excerpts(findings), style));
    if detail == Detail::Verbose {
        out.push_str(&left_out::text(changes, &shown, style));
    } else if let Some(line) = old_findings_line(compared) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Quiet, strip_control_chars(&line)));
    }

    write_notes(&mut out, changes, style);
    out.push_str(&accept_text(compared, detail));
    write_verdict(&mut out, compared, style);
    out
}

/// Writes the edits to the manifests and to the Rules.
fn write_edits(out: &mut String, changes: &Changes, style: &Style) {
    if !changes.manifest_differences.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, CHANGES_HEADING));
    }
    for line in &changes.manifest_differences {
        let _ = writeln!(out, "  {}", strip_control_chars(line));
    }

    if !changes.rule_edits.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, RULES_HEADING));
    }
    for (heading, diff) in rule_edits::headings_and_diffs(&changes.rule_edits) {
        let _ = writeln!(out, "  {}", strip_control_chars(&heading));
        for line in &diff {
            let _ = writeln!(out, "    {}", strip_control_chars(line));
        }
    }
}

fn write_table(out: &mut String, table: &ChangeTable, style: &Style) {
    let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, strip_control_chars(&table.title())));

    let width = table
        .rows
        .iter()
        .map(|row| row.label.chars().count())
        .filter(|width| *width <= MAX_LABEL_WIDTH)
        .max()
        .unwrap_or(0);
    for row in &table.rows {
        let reason_suffix = match row.why.as_str() {
            "" => String::new(),
            reason if row.findings.is_empty() => format!(": {reason}"),
            finding_numbers => format!(" {finding_numbers}"),
        };
        let result_text =
            strip_control_chars(&format!("{}{reason_suffix}", row.result)).replace('\n', "\n    ");
        let result = style.paint(paint_of_turn(row.turn), result_text);
        // A long label gets its own line.
        let gap = if row.label.chars().count() > width { "\n    " } else { "  " };
        let _ = writeln!(out, "  {:width$}{gap}{result}", strip_control_chars(&row.label));
    }

    for line in &table.unchanged {
        let _ = writeln!(out, "  {}", style.paint(Paint::Quiet, strip_control_chars(line)));
    }
}

/// Writes what did not run, what could not be tested, and the remarks.
fn write_notes(out: &mut String, changes: &Changes, style: &Style) {
    for line in overview::coverage(changes) {
        let _ = writeln!(out, "\n{}", strip_control_chars(&line));
    }

    for reason in &changes.undecided {
        let is_reported_as_finding =
            changes.findings.iter().any(|reported| reason.ends_with(&reported.finding.text));
        if !is_reported_as_finding {
            let label = style.paint(Paint::Warning, "not tested:");
            let _ = writeln!(out, "\n{label} {}", strip_control_chars(reason));
        }
    }

    if !changes.remarks.is_empty() {
        let _ = writeln!(out, "\nRemarks");
        for remark in &changes.remarks {
            let _ = writeln!(out, "  {}", strip_control_chars(remark).replace('\n', "\n    "));
        }
    }
}

fn write_verdict(out: &mut String, compared: &Compared, style: &Style) {
    let _ = writeln!(
        out,
        "\n{} compared with {}",
        strip_control_chars(&compared.head),
        strip_control_chars(&compared.base)
    );

    let ending = compared.changes.exit(compared.strict);
    let paint = super::terminal::verdict_paint(ending.exit, !compared.changes.needs_review());
    let ending = Ending { reason: strip_control_chars(&ending.reason), ..ending };
    let _ = writeln!(out, "{}", ending.summary_line(|words| style.paint(paint, words)));
}

/// Keeps the quoted source line only in the first finding of each location.
fn without_repeated_excerpts(mut findings: Vec<Reported>) -> Vec<Reported> {
    let mut quoted_places = BTreeSet::new();
    for reported in findings.iter_mut().filter(|reported| reported.excerpt.is_some()) {
        if !quoted_places.insert(reported.finding.place.as_ref().map(ToString::to_string)) {
            reported.excerpt = None;
        }
    }
    findings
}

/// Renders a comment for a merge request, with one table of the differences.
pub(super) fn markdown(compared: &Compared, _: &Style) -> String {
    let changes = &compared.changes;
    let ending = changes.exit(compared.strict);
    let sign = match ending.exit {
        Exit::Conformant if changes.needs_review() => "⚠️",
        Exit::Conformant => "✅",
        _ => "❌",
    };
    let heading = Style::cut(&overview::heading(changes, &ending), MAX_HEADING_CHARS);
    let mut out = format!("{COMMENT_MARKER}\n### {sign} Redis: {}\n", escape_markdown(&heading));

    write_markdown_edits(&mut out, changes);
    if changes.error.is_some() {
        let extent = if changes.changes.is_empty() { "not tested" } else { "tested only in part" };
        let _ = writeln!(out, "\nThe change was {extent}: {}", escape_markdown(&ending.reason));
    }
    write_markdown_accepted(&mut out, changes);
    write_markdown_results(&mut out, compared);
    write_markdown_unchanged(&mut out, changes);
    write_markdown_notes(&mut out, changes);
    truncate_comment(&mut out);

    let accept = accept_markdown(compared);
    if out.len() + accept.len() < MAX_COMMENT_BYTES + MAX_ACCEPT_BYTES {
        out.push_str(&accept);
    }
    let _ = writeln!(
        out,
        "\n{} compared with {}. Try it yourself:\n\n```sh\n{}\n```",
        escape_markdown(&compared.head),
        escape_markdown(&compared.base),
        escape_for_fence(&compared.command)
    );
    out
}

/// Writes the edits to the manifests and to the Rules.
fn write_markdown_edits(out: &mut String, changes: &Changes) {
    if !changes.manifest_differences.is_empty() {
        let _ = writeln!(out, "\n**{CHANGES_HEADING}**\n");
    }
    for line in &changes.manifest_differences {
        let _ = writeln!(out, "* {}", escape_markdown(line));
    }

    if !changes.rule_edits.is_empty() {
        let _ = writeln!(out, "\n**{RULES_HEADING}**\n");
    }
    for (heading, diff) in rule_edits::headings_and_diffs(&changes.rule_edits) {
        let _ = writeln!(out, "* {}", escape_markdown(&heading));
        if !diff.is_empty() {
            let lines: Vec<String> = diff.iter().map(|line| escape_for_fence(line)).collect();
            let _ = writeln!(out, "  ```diff\n  {}\n  ```", lines.join("\n  "));
        }
    }
}

fn write_markdown_accepted(out: &mut String, changes: &Changes) {
    for Reported { finding, .. } in &changes.findings {
        if let Some(reason) = &finding.accepted {
            let _ = writeln!(
                out,
                "\n**Accepted** for {}: {}, because: {}",
                escape_markdown(&finding.subject),
                escape_markdown(&finding.id),
                escape_markdown(reason)
            );
        }
    }
}

/// Writes the table of differences and the findings that explain them.
fn write_markdown_results(out: &mut String, compared: &Compared) {
    let shown = shown_findings(compared);
    let findings = findings_at(&compared.changes, &shown);
    let numbers = shared::numbers(&findings);
    let tables = ChangeTable::build_all(&compared.changes, &shown, &numbers, Detail::Usual);
    out.push_str(&markdown_table(&tables, &findings, &numbers));

    if !shown.is_empty() {
        out.push_str("\n<details><summary>Findings and fixes</summary>\n\n");
        for (group, number) in shared::group(&findings).iter().zip(1..) {
            out.push_str(&markdown_finding(group, number));
        }
        out.push_str("\n</details>\n");
    }
    if let Some(line) = old_findings_line(compared) {
        let _ = writeln!(out, "\n{}", escape_markdown(&line));
    }
}

/// Writes how many results are the same as before.
fn write_markdown_unchanged(out: &mut String, changes: &Changes) {
    let unchanged = changes.changes.iter().filter(|change| is_unchanged(changes, change));
    let untested = unchanged.clone().filter(|change| is_untested(change)).count();
    if untested > 0 {
        let _ = writeln!(out, "\nNot tested, as before: {}.", plural(untested, "guarantee"));
    }

    let same = unchanged.count() - untested;
    if same > 0 {
        let noun = if same == 1 { "other result" } else { "other results" };
        let _ = writeln!(out, "\nAs good as before: {same} {noun}.");
    }
}

/// Writes what did not run, what could not be decided, and the remarks.
fn write_markdown_notes(out: &mut String, changes: &Changes) {
    for line in overview::coverage(changes) {
        let _ = writeln!(out, "\n{}", escape_markdown(&line));
    }
    for reason in &changes.undecided {
        let _ = writeln!(out, "\nNot decided: {}", escape_markdown(reason));
    }

    if !changes.remarks.is_empty() {
        out.push_str("\n<details><summary>Remarks</summary>\n\n");
        for remark in &changes.remarks {
            let _ = writeln!(out, "* {}", escape_markdown(remark));
        }
        out.push_str("\n</details>\n");
    }
}

/// Cuts an overlong comment at the end of a line, and closes an open `<details>` element.
fn truncate_comment(out: &mut String) {
    if out.len() <= MAX_COMMENT_BYTES {
        return;
    }

    let limit = out.floor_char_boundary(MAX_COMMENT_BYTES);
    let last_line_end = out[..limit].rfind('\n').unwrap_or(0);
    out.truncate(last_line_end);

    let is_open = out.matches("\n<details>").count() > out.matches("\n</details>").count();
    out.push_str(if is_open { "\n\n</details>\n" } else { "\n" });
    out.push_str("\nThis comment is cut short. The log of the job has the whole report.\n");
}

fn markdown_table(
    tables: &[ChangeTable],
    findings: &[Reported],
    numbers: &FindingNumbers,
) -> String {
    let mut out = String::new();
    let mut already_titled = BTreeSet::new();
    for table in tables {
        for (index, row) in table.rows.iter().enumerate() {
            let name = if index == 0 { escape_markdown(&table.title()) } else { String::new() };
            let result_text = escape_markdown(&row.result);
            let result_text =
                if row.turn == Turn::Worse { format!("**{result_text}**") } else { result_text };
            let why = reason_with_titles(row, findings, numbers, &mut already_titled);
            let _ = writeln!(
                out,
                "| {name} | {} | {result_text} | {} |",
                escape_markdown(&row.label),
                escape_markdown(&why)
            );
        }
    }
    if out.is_empty() {
        out
    } else {
        format!("\n| Redis or document | | before → after | why |\n|---|---|---|---|\n{out}")
    }
}

/// Returns the text of a row's last column. A finding gets its title and location in the first row
/// that cites it, and only its number in later rows. This adds each number to `already_titled`.
fn reason_with_titles(
    row: &ChangeRow,
    findings: &[Reported],
    numbers: &FindingNumbers,
    already_titled: &mut BTreeSet<usize>,
) -> String {
    let by_number: BTreeMap<usize, &Reported> =
        row.findings.iter().map(|position| (numbers[position], &findings[*position])).collect();
    let mut parts = Vec::new();
    for (number, reported) in by_number {
        if already_titled.insert(number) {
            let place =
                reported.finding.place.as_ref().map_or_default(|place| format!(" ({place})"));
            parts.push(shared::headline(reported, Some(&number)) + &place);
        } else {
            parts.push(diagnostic::references([number]));
        }
    }
    if parts.is_empty() { row.why.clone() } else { parts.join(" ") }
}

fn markdown_finding(group: &FindingGroup<'_>, number: usize) -> String {
    let mut finding = group.first.finding.clone();
    let yaml_values = finding.fix.as_mut().and_then(|fix| fix.values.take());
    let mut out = format!(
        "* **{}**<br>{}",
        escape_markdown(&shared::headline(group.first, Some(&number))),
        escape_markdown(&finding.to_string())
    );

    let others = group.other_locations();
    if !others.is_empty() {
        let _ = write!(out, "<br>Also {}", escape_markdown(&others.join(", ")));
    }
    // The YAML of the fix was taken out above, because `escape_markdown` would join its lines.
    if let Some(yaml_values) = yaml_values {
        let lines: Vec<String> = yaml_values.lines().map(escape_for_fence).collect();
        let _ = write!(out, "\n  ```yaml\n  {}\n  ```", lines.join("\n  "));
    }
    out + "\n"
}

/// Escapes text for Markdown, also inside a table, so that it creates no link, markup or `@name`
/// mention.
fn escape_markdown(text: &str) -> String {
    let mut safe = String::new();
    for letter in strip_control_chars(text).chars() {
        match letter {
            '\n' | '\t' => safe.push(' '),
            '|' | '*' | '_' | '`' | '<' | '>' | '\\' | '[' | ']' | '~' | '&' | '!' => {
                safe.extend(['\\', letter]);
            }
            // The invisible word joiner U+2060 keeps `@name` and `#12` from becoming links.
            '@' | '#' => safe.extend([letter, '\u{2060}']),
            letter => safe.push(letter),
        }
    }

    // A word joiner also keeps `www.` and `://` from starting a link.
    let mut unlinked = String::new();
    for (offset, letter) in safe.char_indices() {
        let preceding = safe.get(offset.saturating_sub(3)..offset);
        if letter == '.' && preceding.is_some_and(|text| text.eq_ignore_ascii_case("www")) {
            unlinked.push('\u{2060}');
        }
        unlinked.push(letter);
    }
    unlinked.replace("://", ":\u{2060}//")
}

/// Makes text safe inside a code fence: it becomes one line that cannot close the fence.
fn escape_for_fence(text: &str) -> String {
    strip_control_chars(text).replace('\n', " ").replace("```", "'''")
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{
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
        assert!(crate::json::gate::render(&compared, &Style::PLAIN).contains("It has no volume."));
        compared.strict = true;
        assert!(text(&compared, &Style::PLAIN).contains("It has no volume."));
    }

    #[rstest::rstest]
    #[case::an_old_loss(Fate::Loses, None, "✅ Redis: nothing got worse\n")]
    #[case::a_new_warning(
        Fate::Loses,
        Some("no-limit"),
        "⚠️ Redis: nothing got worse; new warning: "
    )]
    #[case::no_result(Fate::NotTried, None, "❌ Redis: not tested")]
    fn the_heading_has_three_states(
        #[case] fate: Fate,
        #[case] warning: Option<&str>,
        #[case] heading: &str,
    ) {
        let result = |fate| {
            let result = Survival::sample(Event::PodDeleted, fate, None);
            result.with("no-volume", Severity::Warning, "It has no volume.")
        };
        let mut after = result(fate);
        if let Some(id) = warning {
            after = after.with(id, Severity::Warning, "It has no limit.");
        }

        let mut compared = Compared::default();
        let before = Verdict::of_events([result(Fate::Loses)]);
        compared.changes.add("k8s", &before, &Verdict::of_events([after]));
        let comment = markdown(&compared, &Style::PLAIN);
        assert!(comment.contains(&format!("### {heading}")), "{comment}");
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
        let text = crate::junit::change(&compared(), &Style::PLAIN);
        assert!(text.contains(r#"tests="3" skipped="0" errors="0" failures="2""#), "{text}");
        assert!(
            text.contains(
                r#"<testcase name="StatefulSet shop/redis: pod deleted" classname="k8s">"#
            ),
            "{text}"
        );
        assert!(
            text.contains(r#"<failure message="keeps all writes → LOSES writes" type="worse">"#),
            "{text}"
        );
    }

    #[test]
    fn junit_counts_errors() {
        let mut compared = compared();
        assert_eq!(
            crate::junit::change(&compared, &Style::PLAIN).matches(r#" errors="0""#).count(),
            2
        );
        compared.changes.error = Some(redis_conformance_verdicts::Ending {
            exit: Exit::Unusable,
            reason: "no such commit".into(),
        });
        let text = crate::junit::change(&compared, &Style::PLAIN);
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
    fn in_a_comment_a_name_is_neither_a_link_nor_a_command_of_the_runner() {
        let mut compared = compared();
        compared.changes.remarks = vec!["::warning::www.example.org ##[error]x".into()];
        let comment = markdown(&compared, &Style::PLAIN);
        assert!(!comment.contains("www.") && !comment.contains("##["), "{comment}");
    }

    #[test]
    fn in_a_comment_what_users_wrote_stays_text() {
        let text = markdown(&compared(), &Style::PLAIN);
        assert!(
            text.starts_with(&format!(
                "{COMMENT_MARKER}\n### ❌ Redis: worse than before: StatefulSet shop/redis loses writes \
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
