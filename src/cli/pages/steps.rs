//! A test that generates the reference pages of the built-in Gherkin steps, and checks that they
//! are current. One page has the general steps, and the other has the further steps that suit any
//! deployment. The steps of built-in systems and the aliases are only in `steps --all`.

use super::assert_current;
use crate::cli::steps::{self, ListedStep};
use redis_conformance_systems::BUILT_INS;
use std::fmt::Write as _;

const SOURCE: &str = "the steps and their comments";

const GENERAL_PAGE_INTRO: &str = "# Steps

These steps work on a single Redis, replicas, Sentinels, a Cluster and a Compose file, or say why \
                       they cannot. The [recipes](../guarantees/recipes.md) show them in use. \
                       [More steps](more-steps.md) has those for runbooks, backups, TLS, network \
                       policies, claims, nodes and Sentinels, and `redis-conformance steps WORD` \
                       searches all.

A word in braces is a [parameter](#parameters). `And` repeats the keyword before it. A text below \
                       a step stands between two lines with `\"\"\"`.
";

const SPECIAL_PAGE_INTRO: &str = "# More steps

Your features can use each of these beside the [general steps](steps.md), with the same \
                       [parameters](steps.md#parameters). Many need a certain deployment, such as \
                       one with Sentinels. `redis-conformance steps --all` also lists the steps \
                       that need the applications of a [built-in \
                       system](../guarantees/built-in-systems.md): MCP servers, job queues and \
                       caches.

";

/// The table rows for the parameters that take free text or numbers, and not one of a list of
/// wordings.
const FREE_PARAMETERS: &str = "\
| `{value}` | a text in quotes, or a number such as `3`, `8gb`, `500m`, `2 minutes` or `7.2.4` |
| `{duration}` | `500 ms`, `1.5 s`, `30 seconds`, `2 minutes`, `1 hour` |
| `{string}`, `{word}` | a text in double quotes, in which `\\\"` is a quote; a word without \
                               quotes |
| `{int}`, `{float}` | a whole number; any number |
";

#[test]
fn the_pages_of_steps_are_current() {
    let mut built_in_steps = steps::built_in();
    built_in_steps.retain(|step| is_in_manual(step.topic));
    let (general, special): (Vec<ListedStep>, Vec<ListedStep>) =
        built_in_steps.iter().cloned().partition(|step| step.is_general);
    assert_current(
        "steps",
        SOURCE,
        &format!("{GENERAL_PAGE_INTRO}{}{}", sections(&general), parameters(&built_in_steps)),
    );
    assert_current(
        "more-steps",
        SOURCE,
        &format!("{SPECIAL_PAGE_INTRO}{}{}", contents(&special), sections(&special)),
    );
}

fn is_in_manual(topic: &str) -> bool {
    let mut system_topics = BUILT_INS.systems().flat_map(|system| system.topics);
    topic != "Aliases" && system_topics.all(|(title, _)| *title != topic)
}

fn by_topic(steps: &[ListedStep]) -> impl Iterator<Item = &[ListedStep]> {
    steps.chunk_by(|one, other| one.topic == other.topic)
}

/// Formats the table of contents, with a link for each topic.
fn contents(steps: &[ListedStep]) -> String {
    let mut text = String::new();
    for topic in by_topic(steps).map(|steps| steps[0].topic) {
        let anchor = topic.to_lowercase().replace([',', ':', '`'], "").replace(' ', "-");
        let _ = writeln!(text, "- [{topic}](#{anchor})");
    }
    text
}

fn sections(steps: &[ListedStep]) -> String {
    let mut text = String::new();
    for topic_steps in by_topic(steps) {
        let _ = write!(text, "\n## {}\n\n", topic_steps[0].topic);
        for step in topic_steps {
            let _ = writeln!(
                text,
                "* `{} {}`<br>{}",
                step.keywords.join("/"),
                step.expression,
                step.explanation
            );
        }
    }
    text
}

fn parameters(steps: &[ListedStep]) -> String {
    let mut text = String::from("\n## Parameters\n\n| parameter | write |\n|---|---|\n");
    for kind in steps::parameters(steps) {
        let _ = writeln!(
            text,
            "| `{{{}}}` | {} |",
            kind.name,
            steps::forms(kind, |form| format!("`{form}`")).join(", ")
        );
    }
    text + FREE_PARAMETERS
}
