//! Shows a comparison: as a page for people who want to know what the targets agree on, and in
//! lines for who has just compared them.

use crate::{
    compare::{Comparison, Judgement, ONLY_THERE_AT_MOST, Pair},
    reasons::Reason,
    report::{Outcome, Part, Report},
};
use std::{collections::BTreeSet, fmt::Write as _};

/// The text of a section of the page.
pub(crate) fn page(comparison: &Comparison<'_>, docker: &Comparison<'_>) -> String {
    let mut page = String::from("\n### Counts\n\n");
    page += &counts(comparison, docker);
    page += "\n### Differences\n\n";
    page += &table(
        "| guarantee | scenario or mutant | outcome here | outcome there | reason |\n|---|---|---|---|---|\n",
        comparison
            .differing()
            .map(|differing| (differing, ""))
            .chain(docker.differing().map(|differing| (differing, " in Docker")))
            .map(|((pair, reason), place)| difference(pair, reason, place)),
    );
    let _ = write!(
        page,
        "\n### Only there\n\nWhat kind shows and local cannot; at most {ONLY_THERE_AT_MOST} rows.\n\n"
    );
    page += &table(
        "| guarantee | scenario or mutant | outcome there | what local lacks |\n|---|---|---|---|\n",
        comparison.only_there().map(|(pair, lacking)| one_sided(pair, pair.outcomes()[1], lacking)),
    );
    page += "\n### Only here\n\nWhat local shows and another target cannot.\n\n";
    page += &table(
        "| guarantee | scenario or mutant | outcome here | what kind lacks |\n|---|---|---|---|\n",
        comparison.only_here().map(|(pair, lacking)| one_sided(pair, pair.outcomes()[0], lacking)),
    );
    if docker.only_here().next().is_some() {
        page += &table(
            "\n| guarantee | scenario | outcome here | what Docker lacks |\n|---|---|---|---|\n",
            docker.only_here().map(|(pair, lacking)| one_sided(pair, pair.outcomes()[0], lacking)),
        );
    }
    let killers: Vec<String> = comparison.same().filter_map(other_killer).collect();
    if !killers.is_empty() {
        page += "\n### Killed by another step\n\n";
        page += &table(
            "| guarantee | mutant | step here | step there |\n|---|---|---|---|\n",
            killers.into_iter(),
        );
    }
    page
}

/// The section on deployments: how many results are the same, and the differences.
pub(crate) fn deployments(comparison: &Comparison<'_>) -> String {
    let names: BTreeSet<&str> = comparison.pairs.iter().map(Pair::guarantee).collect();
    let rows = comparison.differing().map(|(pair, reason)| difference(pair, reason, ""));
    let differences =
        table("| deployment | verdict | here | there | reason |\n|---|---|---|---|---|\n", rows);
    format!(
        "\nOn {} public deployments, {} of {} results are the same. A result is the exit code, the \
         outcome of an event, or a finding with its severity.\n\n### Differences\n\n{differences}",
        names.len(),
        comparison.same().count(),
        comparison.pairs.len(),
    )
}

fn difference(pair: &Pair<'_>, reason: Option<&Reason>, place: &str) -> String {
    let [here, there] = pair.outcomes();
    let reason =
        reason.map_or("**unexplained**".to_owned(), |reason| reason.words.replace('|', "\\|"));
    format!("| {} | {} | {here} | {there}{place} | {reason} |", pair.guarantee(), subject(pair))
}

/// Rows under their head, or that there are none.
fn table(head: &str, rows: impl Iterator<Item = String>) -> String {
    let rows: Vec<String> = rows.collect();
    if rows.is_empty() { "None.\n".into() } else { format!("{head}{}\n", rows.join("\n")) }
}

fn one_sided(pair: &Pair<'_>, outcome: Outcome, lacking: &str) -> String {
    format!("| {} | {} | {outcome} | {} |", pair.guarantee(), subject(pair), plain(lacking))
}

fn subject(pair: &Pair<'_>) -> String {
    match pair.part {
        Part::Scenarios | Part::Deployments => plain(pair.name()),
        Part::Mutants => format!("mutant `{}`", pair.name().replace('|', "\\|")),
    }
}

fn counts(comparison: &Comparison<'_>, docker: &Comparison<'_>) -> String {
    type Counted = fn(&Judgement<'_>) -> bool;
    let standings: [(&str, Counted); 6] = [
        ("the same", |judgement| matches!(judgement, Judgement::Same)),
        ("different, explained", |judgement| matches!(judgement, Judgement::Differs(Some(_)))),
        ("different, **unexplained**", |judgement| matches!(judgement, Judgement::Differs(None))),
        ("only there", |judgement| matches!(judgement, Judgement::OnlyThere { .. })),
        ("only here", |judgement| matches!(judgement, Judgement::OnlyHere { .. })),
        ("compared", |_| true),
    ];
    let mut text = String::from("| |");
    let columns = || {
        comparison
            .parts
            .iter()
            .map(|part| (comparison, part, ""))
            .chain(docker.parts.iter().map(|part| (docker, part, " in Docker")))
    };
    for (_, part, place) in columns() {
        let _ = write!(text, " {part}{place} |");
    }
    text += "\n|---|";
    text += &"---:|".repeat(columns().count());
    for (standing, is_counted) in standings {
        let _ = write!(text, "\n| {standing} |");
        for (comparison, part, _) in columns() {
            let count = comparison
                .pairs
                .iter()
                .filter(|pair| pair.part == *part && is_counted(&pair.judgement))
                .count();
            let _ = write!(text, " {count} |");
        }
    }
    text.push('\n');
    text
}

/// A row for a mutant that both targets killed, but at different steps.
fn other_killer(pair: &Pair<'_>) -> Option<String> {
    let [here, there] = pair.killers()?.map(plain);
    Some(format!("| {} | {} | {here} | {there} |", pair.guarantee(), subject(pair)))
}

/// Text that is no Markdown, as a cell.
fn plain(text: &str) -> String {
    let mut cell = String::new();
    for letter in text.chars() {
        match letter {
            '\n' | '\r' => cell.push(' '),
            '|' | '*' | '`' | '<' | '\\' | '[' => cell.extend(['\\', letter]),
            letter => cell.push(letter),
        }
    }
    cell
}

/// What is different, what is only on one side, what is wrong with that, how long each run took,
/// and the sum.
pub(crate) fn lines(comparison: &Comparison<'_>, reports: &[[Report; 2]]) -> String {
    let mut text = String::new();
    for (pair, reason) in comparison.differing() {
        let [here, there] = pair.outcomes();
        let reason = reason.map_or("unexplained", |reason| &reason.words);
        let _ = writeln!(text, "{}: {here} here, {there} there: {reason}", named(pair));
        for (place, entry) in [("here", pair.local), ("there", pair.kind)] {
            let Some(entry) = entry else { continue };
            let told: Vec<&str> = [entry.step.as_str(), entry.words.as_str()]
                .into_iter()
                .filter(|words| !words.is_empty())
                .collect();
            if !told.is_empty() {
                let _ =
                    writeln!(text, "    {place}: {}", told.join(": ").replace('\n', "\n      "));
            }
            if let Some(evidence) = &entry.evidence {
                let _ = writeln!(text, "    evidence {place}: {evidence}");
            }
        }
    }
    for (pair, lacking) in comparison.only_there() {
        let _ = writeln!(
            text,
            "{}: {} only there; local lacks {lacking}",
            named(pair),
            pair.outcomes()[1]
        );
    }
    let other = reports.first().map_or_default(|[_, other]| other.target.to_string());
    for (pair, lacking) in comparison.only_here() {
        let _ = writeln!(
            text,
            "{}: {} only here; {other} lacks {lacking}",
            named(pair),
            pair.outcomes()[0]
        );
    }
    for reason in &comparison.stale {
        let [here, there] = reason.outcomes;
        let now = match comparison.now(reason) {
            Some([here, there]) => format!("it is {here} here, {there} there now"),
            None => "neither report has it".into(),
        };
        let _ = writeln!(
            text,
            "stale: line {} of the reasons explains {} {} “{}”, {here} here, {there} there: {now}",
            reason.line,
            reason.part.word(),
            reason.guarantee,
            reason.name
        );
    }
    let only_there = comparison.only_there().count();
    if only_there > ONLY_THERE_AT_MOST {
        let _ = writeln!(
            text,
            "too many: {only_there} are only there, and {ONLY_THERE_AT_MOST} may be"
        );
    }
    for report in reports.iter().flatten() {
        let _ = writeln!(
            text,
            "wall time: {} on {}: {:.1} s",
            report.part,
            report.target,
            report.took.as_secs_f64()
        );
    }
    let _ = writeln!(
        text,
        "parity: {} the same, {} different ({} unexplained), {only_there} only there, {} only here, {} stale",
        comparison.same().count(),
        comparison.differing().count(),
        comparison.unexplained(),
        comparison.only_here().count(),
        comparison.stale.len(),
    );
    text
}

fn named(pair: &Pair<'_>) -> String {
    format!("{} {} “{}”", pair.part.word(), pair.guarantee(), pair.name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        reasons,
        report::{
            Target,
            tests::{failed, killed, mutated, passed, undecided, unsupported, verified},
        },
    };
    use serde_json::Value;

    fn report(value: &Value, part: Part, target: Target) -> Report {
        Report::of(value, part, target).expect("a report")
    }

    fn example() -> [[Report; 2]; 2] {
        let local = [
            ("a", passed()),
            ("b | <c>", passed()),
            ("d", unsupported("power-loss")),
            ("e", passed()),
            ("f", failed()),
        ];
        let kind = [
            ("a", passed()),
            ("b | <c>", failed()),
            ("d", passed()),
            ("e", unsupported("root-owned-volumes")),
            ("f", failed()),
        ];
        let mutants_local = [("m", killed("Then x")), ("n", killed("Then x")), ("o", undecided())];
        let mutants_kind = [("m", killed("And y")), ("n", killed("Then x"))];
        [
            [
                report(&verified("local", &local), Part::Scenarios, Target::Local),
                report(&verified("kind", &kind), Part::Scenarios, Target::Kind),
            ],
            [
                report(&mutated("local", &mutants_local), Part::Mutants, Target::Local),
                report(&mutated("kind", &mutants_kind), Part::Mutants, Target::Kind),
            ],
        ]
    }

    fn docker() -> [Report; 2] {
        let [local, docker] =
            [("local", Target::Local, passed()), ("docker", Target::Docker, failed())].map(
                |(name, target, outcome)| {
                    report(
                        &verified(name, &[("a", passed()), ("e", outcome)]),
                        Part::Scenarios,
                        target,
                    )
                },
            );
        [local, docker]
    }

    const REASONS: &str = "mutant\tA-1\to\tundecided\tmissing\tkind has `no` such mutant\nscenario\tA-1\tz\tpassed\tfailed\tgone";

    #[test]
    fn the_page_tells_counts_first_and_then_what_is_not_the_same() {
        let (reports, reasons) = (example(), reasons::parse(REASONS).expect("reasons"));
        let docker = [docker()];
        let page = page(
            &Comparison::of(&reports, &reasons).expect("a comparison"),
            &Comparison::of(&docker, &[]).expect("a comparison"),
        );
        assert_eq!(page, EXPECTED);
    }

    const EXPECTED: &str = "
### Counts

| | scenarios | mutants | scenarios in Docker |
|---|---:|---:|---:|
| the same | 2 | 2 | 1 |
| different, explained | 0 | 1 | 0 |
| different, **unexplained** | 1 | 0 | 1 |
| only there | 1 | 0 | 0 |
| only here | 1 | 0 | 0 |
| compared | 5 | 3 | 2 |

### Differences

| guarantee | scenario or mutant | outcome here | outcome there | reason |
|---|---|---|---|---|
| A-1 | b \\| \\<c> | passed | failed | **unexplained** |
| A-1 | mutant `o` | undecided | missing | kind has `no` such mutant |
| A-1 | e | passed | failed in Docker | **unexplained** |

### Only there

What kind shows and local cannot; at most 10 rows.

| guarantee | scenario or mutant | outcome there | what local lacks |
|---|---|---|---|
| A-1 | d | passed | power-loss |

### Only here

What local shows and another target cannot.

| guarantee | scenario or mutant | outcome here | what kind lacks |
|---|---|---|---|
| A-1 | e | passed | root-owned-volumes |

### Killed by another step

| guarantee | mutant | step here | step there |
|---|---|---|---|
| A-1 | mutant `m` | Then x | And y |
";

    #[test]
    fn what_docker_lacks_is_named() {
        let reports = [[
            ("local", Target::Local, passed()),
            ("docker", Target::Docker, unsupported("memory-limit")),
        ]
        .map(|(name, target, outcome)| {
            report(&verified(name, &[("a", outcome)]), Part::Scenarios, target)
        })];
        let docker = Comparison::of(&reports, &[]).expect("a comparison");
        let page = page(&Comparison::of(&[], &[]).expect("none"), &docker);
        assert!(
            page.contains(
                "what Docker lacks |\n|---|---|---|---|\n| A-1 | a | passed | memory-limit |"
            ),
            "{page}"
        );
        assert!(lines(&docker, &reports).contains("docker lacks memory-limit"));
    }

    #[test]
    fn of_one_half_nothing_is_said_of_the_other() {
        let [_, mutants] = example();
        let page = page(
            &Comparison::of(&[mutants], &[]).expect("a comparison"),
            &Comparison::of(&[], &[]).expect("none"),
        );
        assert!(page.contains("| | mutants |\n|---|---:|\n| the same | 2 |\n"), "{page}");
        assert!(!page.contains("| scenarios"), "{page}");
    }

    #[test]
    fn the_lines_tell_each_difference_with_what_was_said_of_it() {
        let (reports, reasons) = (example(), reasons::parse(REASONS).expect("reasons"));
        let lines = lines(&Comparison::of(&reports, &reasons).expect("a comparison"), &reports);
        let expected = "\
scenario A-1 “b | <c>”: passed here, failed there: unexplained
    evidence here: /evidence/local
    there: Then all is kept: 3 lost
      of 300
    evidence there: /evidence/kind
mutant A-1 “o”: undecided here, missing there: kind has `no` such mutant
    here: power-loss: no such disk
scenario A-1 “d”: passed only there; local lacks power-loss
scenario A-1 “e”: passed only here; kind lacks root-owned-volumes
stale: line 2 of the reasons explains scenario A-1 “z”, passed here, failed there: neither report has it
wall time: scenarios on local: 84.2 s
wall time: scenarios on kind: 84.2 s
wall time: mutants on local: 190.0 s
wall time: mutants on kind: 190.0 s
parity: 4 the same, 2 different (1 unexplained), 1 only there, 1 only here, 1 stale
";
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_stale_reason_is_told_with_what_is_there_now() {
        let [scenarios, _] = example();
        let reasons = reasons::parse("scenario\tA-1\ta\tpassed\tfailed\tmended").expect("reasons");
        let reports = [scenarios];
        let lines = lines(&Comparison::of(&reports, &reasons).expect("a comparison"), &reports);
        assert!(
            lines.contains("“a”, passed here, failed there: it is passed here, passed there now\n"),
            "{lines}"
        );
    }
}
