//! The text of the first feature: for the use of a Redis, or for the promises of documents.

use super::{
    draft::{Body, Rule, rules},
    usual::{Topology, Usual},
};
use crate::{
    base::redact::Redactor, config_file::Use, manifest::applications::Usage, plan::spec::Markdown,
};
use std::fmt::Write as _;

const HEAD: &str = "Feature: What our Redis guarantees\n  `redis-conformance steps` lists what a \
                    scenario can say.\n";
const OF_DRAFTS: &str = "  The name of a Rule with a scenario says what that tries. Compare it \
                         with its sections.
  A draft is not tested. Give it a scenario and a name that fits, and remove its tag `@draft`; or \
                         delete it.\n";
/// Of a statement that a draft quotes.
const MOST_LETTERS: usize = 120;

/// `start` is the step that starts Redis.
pub(super) fn of_use(start: &str, usage: &Usage) -> String {
    let start = format!("      {start}\n");
    let survives = |data: &str, fault: &str| {
        format!(
            "    Scenario: Redis is {fault}\n{start}      And clients have written {data}\n      \
             When Redis is {fault}\n      Then no acknowledged writes are lost\n"
        )
    };
    let recovers = format!(
        "    Scenario: Redis is killed\n{start}      When Redis is killed\n      Then Redis \
         recovers within 2 minutes\n"
    );
    let mut rules = vec![("Redis comes back by itself", recovers.clone())];
    match usage.kind() {
        Some(Use::Queue) => {
            rules.push((
                "Jobs survive a kill and a restart",
                survives("streams", "killed") + "\n" + &survives("streams", "deleted"),
            ));
        }
        Some(Use::Store) => {
            rules.push((
                "Data survives a kill and a restart",
                survives("keys", "killed") + "\n" + &survives("keys", "deleted"),
            ));
        }
        _ => {}
    }
    if usage.connections.iter().any(|one| one.dial.is_some())
        && usage.connections.iter().all(|one| one.unknown.is_none())
    {
        rules.push((
            "The applications reach Redis after a restart",
            recovers + "      And every application reaches Redis\n",
        ));
    }
    let rules = rules.into_iter().zip(1..).map(|((rule, scenarios), number)| {
        format!("\n  @REDIS-{number}\n  Rule: {rule}\n\n{scenarios}")
    });
    format!("{HEAD}{}", rules.collect::<String>())
}

/// The feature, unless the documents promise nothing, and what the user must know of it.
pub(super) fn of_documents(
    documents: &[Markdown],
    start: &str,
    topology: Topology,
    redactor: &Redactor,
) -> (Option<String>, String) {
    let (mut text, mut summary, mut number) = (format!("{HEAD}{OF_DRAFTS}"), String::new(), 0);
    for document in documents {
        let (rules, path) = (rules(document, topology), document.path.display());
        let drafts = rules.iter().filter(|rule| matches!(rule.body, Body::Draft(_))).count();
        let _ = match rules.len() {
            0 => {
                writeln!(summary, "{path}: no promise about Redis was found. Only English is read.")
            }
            all => writeln!(
                summary,
                "{path}: Rules with a scenario: {}; drafts, which are not tested: {drafts}.",
                all - drafts
            ),
        };
        let mut repeated: Vec<&String> = rules
            .iter()
            .flat_map(|rule| &rule.sections)
            .filter(|cited| document.find(cited).len() > 1)
            .collect();
        repeated.dedup();
        for heading in repeated {
            let _ = writeln!(
                summary,
                "{path} repeats the heading \"{heading}\". Rename one, so that a Rule can cite it."
            );
        }
        for rule in &rules {
            number += 1;
            text.push_str(&written(rule, number, &title(document, documents), start, redactor));
        }
    }
    ((number > 0).then_some(text), summary)
}

/// Its path, unless that could mean another document too.
fn title(document: &Markdown, all: &[Markdown]) -> String {
    let path = document.path.display().to_string();
    let is_shared = all.iter().any(|other| other.path != document.path && other.has_title(&path));
    let title =
        document.sections.first().filter(|_| is_shared).map_or(&path, |first| &first.heading);
    title.replace(['"', '“', '”'], "'").replace(char::is_control, " ")
}

fn written(
    Rule { sections, sources, body }: &Rule,
    number: usize,
    title: &str,
    start: &str,
    redactor: &Redactor,
) -> String {
    let citation = match sections.len() {
        0 => format!("The beginning of the document \"{title}\"."),
        count => format!(
            "Section{} \"{}\" of the document \"{title}\".",
            if count == 1 { "" } else { "s" },
            sections.join("\", \"")
        ),
    };
    // A line of a description could be taken for a keyword or a citation, and a comment cannot.
    let quoted = |statement: &String| clipped(&redactor.text(statement));
    let comments = |label: &str, all: &[String]| {
        all.iter()
            .map(|one| format!("    # {label}: {}\n", quoted(one)))
            .collect::<Vec<_>>()
            .concat()
    };
    match body {
        Body::Tried(Usual { rule, scenario, steps }) => {
            let (steps, sources) = (steps.replace('\n', "\n      "), comments("From", sources));
            format!(
                "\n  @REDIS-{number}\n  Rule: {rule}\n    {citation}\n{sources}\n    Scenario: \
                 {scenario}\n      {start}\n      {steps}\n"
            )
        }
        Body::Draft(statements) => {
            format!(
                "\n  @REDIS-{number} @draft\n  Rule: {}\n    {citation}\n{}",
                quoted(&statements[0]),
                comments("Also", &statements[1..])
            )
        }
    }
}

fn clipped(statement: &str) -> String {
    match statement.char_indices().nth(MOST_LETTERS) {
        Some((end, _)) => format!("{}…", &statement[..end]),
        None => statement
            .strip_suffix(':')
            .map_or_else(|| statement.trim_end_matches('.').to_owned(), |lead| format!("{lead} …")),
    }
}
