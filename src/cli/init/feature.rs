//! Writes the text of the Gherkin feature file that `init` creates.
//!
//! The Rules come from the user's documents. Without documents, they come from the
//! manifests.

use super::{
    draft::{DraftedRule, RuleBody, rules},
    guarantees::{FirstGuarantees, FirstRule, FirstScenario},
    needs::{self, Need},
    recognize::{ExampleTopology, RecognizedRule},
};
use redis_conformance_base::redact::Redactor;
use redis_conformance_plan::spec::Markdown;
use std::fmt::Write as _;

const FEATURE_HEADER: &str = "Feature: What our Redis guarantees\n  `redis-conformance steps` lists what a \
                    scenario can say.\n";
const DRAFT_INSTRUCTIONS: &str =
    "  The name of a Rule with a scenario says what that tries. Compare it \
                         with its sections.
  A draft is not tested. Give it a scenario and a name that fits, and remove its tag `@draft`; or \
                         delete it.\n";
/// The maximum length of a quoted statement, in characters.
const MAX_QUOTE_LENGTH: usize = 120;

/// Returns the feature for the guarantees that fit the manifests, and a summary for the user.
/// `start_step` is the step that starts Redis.
pub(super) fn for_manifests(
    guarantees: &FirstGuarantees,
    start_step: &str,
    image_need: Option<Need>,
) -> (String, String) {
    let mut text = FEATURE_HEADER.to_owned();
    let mut summary = String::new();
    let mut rule_needs = Vec::new();
    for (number, FirstRule { name, scenarios, need }) in (1..).zip(&guarantees.rules) {
        rule_needs.push((format!("REDIS-{number}"), image_need.or(*need)));
        let _ = writeln!(summary, "  REDIS-{number}  {name}");
        let _ = write!(text, "\n  @REDIS-{number}\n  Rule: {name}\n");
        for FirstScenario { name, steps } in scenarios {
            let steps = steps.replace('\n', "\n      ");
            let _ = write!(text, "\n    Scenario: {name}\n      {start_step}\n      {steps}\n");
        }
    }

    let _ = writeln!(summary, "{}", needs::summary(&rule_needs));

    if !guarantees.omissions.is_empty() {
        text.push('\n');
    }
    for omission in &guarantees.omissions {
        let _ = writeln!(summary, "{omission}");
        let _ = writeln!(text, "  # {omission}");
    }
    (text, summary)
}

/// Returns the feature for the documents, and a summary for the user. The feature is `None` if the
/// documents guarantee nothing.
///
/// `topology` says how the Redis is set up, and `redactor` removes secrets from the quoted
/// statements.
pub(super) fn for_documents(
    documents: &[Markdown],
    start_step: &str,
    topology: ExampleTopology,
    image_need: Option<Need>,
    redactor: &Redactor,
) -> (Option<String>, String) {
    let mut text = format!("{FEATURE_HEADER}{DRAFT_INSTRUCTIONS}");
    let mut summary = String::new();
    let mut rule_number = 0;
    let mut rule_needs = Vec::new();
    for document in documents {
        let rules = rules(document, topology);
        summarize(document, &rules, &mut summary);
        for rule in &rules {
            rule_number += 1;
            let is_draft = matches!(rule.body, RuleBody::Draft(_));
            let need = if is_draft { Some(Need::Scenario) } else { image_need };
            rule_needs.push((format!("REDIS-{rule_number}"), need));
            text.push_str(&render_rule(
                rule,
                rule_number,
                &cited_name(document, documents),
                start_step,
                redactor,
            ));
        }
    }

    if rule_needs.is_empty() {
        return (None, summary);
    }
    let _ = writeln!(summary, "{}", needs::summary(&rule_needs));
    (Some(text), summary)
}

/// Appends the number of Rules to `summary`, and the headings that are too ambiguous to cite.
fn summarize(document: &Markdown, rules: &[DraftedRule], summary: &mut String) {
    let path = document.path.display();
    if rules.is_empty() {
        let _ =
            writeln!(summary, "{path}: no promise about Redis was found. Only English is read.");
        return;
    }

    let drafts = rules.iter().filter(|rule| matches!(rule.body, RuleBody::Draft(_))).count();
    let _ = writeln!(
        summary,
        "{path}: Rules with a scenario: {}; drafts, which are not tested: {drafts}.",
        rules.len() - drafts
    );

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
}

/// Returns the name by which Rules cite a document. That is its path, unless the path also matches
/// another document, as `redis.md` matches `docs/redis.md`. Then it is the first heading.
fn cited_name(document: &Markdown, documents: &[Markdown]) -> String {
    let path = document.path.display().to_string();
    let is_ambiguous =
        documents.iter().any(|other| other.path != document.path && other.is_known_as(&path));
    let title = match document.sections.first() {
        Some(first) if is_ambiguous => &first.heading,
        _ => &path,
    };
    title.replace(['"', '“', '”'], "'").replace(char::is_control, " ")
}

/// Formats a Rule with the tag `@REDIS-{number}`. `title` is the name by which it cites its
/// document.
fn render_rule(
    DraftedRule { sections, sources, body }: &DraftedRule,
    number: usize,
    title: &str,
    start_step: &str,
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
    match body {
        RuleBody::Tested(RecognizedRule { rule, scenario, steps }) => {
            let steps = steps.replace('\n', "\n      ");
            let sources = comments("From", sources, redactor);
            format!(
                "\n  @REDIS-{number}\n  Rule: {rule}\n    {citation}\n{sources}\n    Scenario: \
                 {scenario}\n      {start_step}\n      {steps}\n"
            )
        }
        RuleBody::Draft(statements) => {
            format!(
                "\n  @REDIS-{number} @draft\n  Rule: {}\n    {citation}\n{}",
                shorten(&redactor.text(&statements[0])),
                comments("Also", &statements[1..], redactor)
            )
        }
    }
}

/// Quotes statements as Gherkin comments. They are not put into the description of the Rule, where
/// a line could be mistaken for a keyword or a citation.
fn comments(label: &str, statements: &[String], redactor: &Redactor) -> String {
    let mut text = String::new();
    for statement in statements {
        let _ = writeln!(text, "    # {label}: {}", shorten(&redactor.text(statement)));
    }
    text
}

/// Cuts a long statement. A short one loses its final full stop, and a final colon becomes ` …`.
fn shorten(statement: &str) -> String {
    if let Some((end, _)) = statement.char_indices().nth(MAX_QUOTE_LENGTH) {
        return format!("{}…", &statement[..end]);
    }
    match statement.strip_suffix(':') {
        Some(lead) => format!("{lead} …"),
        None => statement.trim_end_matches('.').to_owned(),
    }
}
