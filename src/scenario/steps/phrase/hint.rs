//! Finds the known step that is nearest to an undefined one, for a "did you mean" hint.
//!
//! Texts are compared by their shape, without the values of their parameters. A cheap similarity
//! picks a few candidates, and the edit distance decides between them.

use super::documented_steps;
use crate::{
    plan::{
        built_in::BuiltIns,
        spec::definitions::{self, Definition},
    },
    scenario::steps::{own::rust_steps, words::GRAMMAR},
};
use cucumber::gherkin::Step;

/// How many of the most similar steps are compared by edit distance.
const SHORTLIST_SIZE: usize = 12;

/// A known step that may be the one that was meant.
struct HintCandidate {
    keyword: &'static str,
    expression: String,
}

/// Returns the nearest step with its keyword, such as `When the master is killed`. It may be one of
/// the team's `definitions` or Rust steps.
pub(crate) fn nearest_step(step: &Step, built_ins: BuiltIns, definitions: &[Definition]) -> String {
    let written = shape(&step.value);
    let keyword = definitions::keyword(step.ty);

    let mut ranked: Vec<(f64, HintCandidate)> =
        candidates(&written, keyword, built_ins, definitions)
            .into_iter()
            .map(|candidate| (similarity(&written, &candidate.expression), candidate))
            .collect();
    ranked.sort_by(|(left, _), (right, _)| right.total_cmp(left));

    // Of two steps at the same distance, the one with the written keyword wins.
    let shortlist = ranked.into_iter().take(SHORTLIST_SIZE).map(|(_, candidate)| candidate);
    let best = shortlist.min_by_key(|candidate| {
        let distance = strsim::osa_distance(&written, &shape_of_expression(&candidate.expression));
        (distance, candidate.keyword != keyword)
    });
    best.map(|best| format!("{} {}", best.keyword, best.expression)).unwrap_or_default()
}

/// Returns all known steps, the team's first. Its definitions get the written `keyword`.
fn candidates(
    written: &str,
    keyword: &'static str,
    built_ins: BuiltIns,
    definitions: &[Definition],
) -> Vec<HintCandidate> {
    let mut candidates = Vec::new();
    for definition in definitions {
        candidates.push(HintCandidate { keyword, expression: definition.expression.clone() });
    }
    for step in rust_steps() {
        let expression = step.expression.clone();
        candidates.push(HintCandidate { keyword: step.keyword_name(), expression });
    }
    for step in documented_steps(built_ins) {
        let expression = spelled_like(written, &step.expression);
        candidates.push(HintCandidate { keyword: step.keyword, expression });
    }
    candidates
}

/// Returns the text of a step in lower case, with each quoted text emptied and each number as `1`.
fn shape(text: &str) -> String {
    let outside_quotes: Vec<&str> = text.split('"').step_by(2).collect();

    let mut shape = String::new();
    for character in outside_quotes.join("\"\"").chars() {
        if !character.is_ascii_digit() {
            shape.push(character);
        } else if !shape.ends_with('1') {
            shape.push('1');
        }
    }
    shape.to_lowercase().replace("every ", "each ")
}

/// Returns the shape of a step that matches this expression.
fn shape_of_expression(expression: &str) -> String {
    let mut text = expression.to_owned();
    for number in ["{int}", "{float}", "{value}"] {
        text = text.replace(number, "1");
    }
    shape(&text.replace("{string}", "\"\"").replace("{duration}", "1 seconds"))
}

/// Compares the shape of the written step with an expression. The result is from 0 to 1.
fn similarity(written: &str, expression: &str) -> f64 {
    strsim::sorensen_dice(written, &shape_of_expression(expression))
}

/// Replaces each parameter that has several forms, such as `{victim}`, by the form that is most
/// similar to the written step.
fn spelled_like(written: &str, expression: &str) -> String {
    let choices = GRAMMAR.choices(expression);
    if choices.is_empty() {
        return expression.to_owned();
    }

    // The best form of one parameter depends on the others, so each is chosen twice.
    let mut chosen = vec![0; choices.len()];
    for _ in 0..2 {
        for (parameter, forms) in choices.iter().enumerate() {
            chosen[parameter] = best_form(written, expression, &chosen, parameter, forms.len());
        }
    }

    // A form may have parameters of its own.
    spelled_like(written, &with_forms(expression, &chosen))
}

/// Returns the index of the first form of `parameter` that is most similar to the written step. The
/// other parameters keep their `chosen` forms.
fn best_form(
    written: &str,
    expression: &str,
    chosen: &[usize],
    parameter: usize,
    form_count: usize,
) -> usize {
    let mut trial = chosen.to_vec();
    let mut best = 0;
    let mut best_score = f64::NEG_INFINITY;
    for form in 0..form_count {
        trial[parameter] = form;
        let score = similarity(written, &with_forms(expression, &trial));
        if score > best_score {
            best = form;
            best_score = score;
        }
    }
    best
}

/// Replaces each parameter that has forms by the one whose index is in `chosen`.
fn with_forms(expression: &str, chosen: &[usize]) -> String {
    GRAMMAR.expand_forms(expression, |parameter, forms| forms[chosen[parameter]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::BUILT_INS;
    use cucumber::gherkin::StepType::{self, Given, Then, When};

    #[rstest::rstest]
    #[case(When, "the mastr is kiled", "When the master is killed")]
    #[case(When, "a sentinel is force deleted", "When a Sentinel is force-deleted")]
    #[case(Then, "Redis recovers in 30 seconds", "Then Redis recovers within {duration}")]
    #[case(
        Then,
        "there is no findings \"a-very-long-name-of-a-rule\"",
        "Then there is no finding {string}"
    )]
    #[case(
        Then,
        "the settings \"a\" of every Redis is at most 3",
        "Then the setting {string} of each Redis is at most {value}"
    )]
    #[case(
        When,
        "\"PING\" is send to each sentinel 3 times",
        "When {string} is sent to each Sentinel {int} times"
    )]
    #[case::under_another_keyword(Given, "Redis is killed", "When Redis is killed")]
    fn a_mistyped_step_gets_the_nearest_one(
        #[case] ty: StepType,
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(
            nearest_step(
                &Step::builder().keyword(String::new()).ty(ty).value(text.into()).build(),
                BUILT_INS,
                &[]
            ),
            expected
        );
    }
}
