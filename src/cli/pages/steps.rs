//! A test that generates the reference page of the general Gherkin steps, and checks that it is
//! current. The page names only the topics of the other steps.

use super::assert_current;
use crate::cli::steps::{self, ListedStep};
use redis_conformance_systems::BUILT_INS;
use std::fmt::Write as _;

const INTRO: &str = "# Steps

These steps work on a single Redis, replicas, Sentinels, a Cluster and a Compose file, or say why \
                     they cannot. The [recipes](../guarantees/recipes.md) show them in use. The \
                     program lists [more steps](#more-steps).

A word in braces is a [parameter](#parameters). `And` repeats the keyword before it. A text below \
                     a step stands between two lines with `\"\"\"`.
";

const MORE_STEPS_INTRO: &str = "
## More steps

`redis-conformance steps WORD` searches the text and the topic of every step, as in `steps \
                                runbook`. `steps --all` lists every step, including the steps of \
                                the [built-in systems](../guarantees/built-in-systems.md). Your \
                                features can also use the steps of these topics:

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
fn the_page_of_steps_is_current() {
    let (general, special): (Vec<ListedStep>, Vec<ListedStep>) =
        steps::built_in().into_iter().partition(|step| step.is_general);
    let page = [INTRO, &sections(&general), &parameters(&general), &more_steps(&special)].concat();
    assert_current("steps", "the steps and their comments", &page);
}

fn suits_any_system(topic: &str) -> bool {
    let mut system_topics = BUILT_INS.systems().flat_map(|system| system.topics);
    system_topics.all(|(title, _)| *title != topic)
}

fn by_topic(steps: &[ListedStep]) -> impl Iterator<Item = &[ListedStep]> {
    steps.chunk_by(|one, other| one.topic == other.topic)
}

fn more_steps(steps: &[ListedStep]) -> String {
    let mut text = String::from(MORE_STEPS_INTRO);
    let topics = by_topic(steps).map(|steps| steps[0].topic);
    for topic in topics.filter(|topic| suits_any_system(topic)) {
        let _ = writeln!(text, "* {topic}");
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
