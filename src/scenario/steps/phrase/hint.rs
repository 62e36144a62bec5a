//! Finds the step that a mistyped one was meant to be.

use super::phrases;
use crate::{
    plan::{built_in::BuiltIns, spec::definitions::Definition},
    scenario::steps::{own::rust_steps, words::GRAMMAR},
};
use cucumber::gherkin::Step;

/// How many of the roughly similar steps are compared exactly.
const COMPARED: usize = 12;

/// A step's text with its quoted texts and its numbers emptied.
fn shape(text: &str) -> String {
    let parts: Vec<&str> = text.split('"').step_by(2).collect();
    let mut shape: Vec<char> = parts
        .join("\"\"")
        .chars()
        .map(|letter| if letter.is_ascii_digit() { '1' } else { letter })
        .collect();
    shape.dedup_by(|one, other| (*one, *other) == ('1', '1'));
    shape.into_iter().collect::<String>().to_lowercase().replace("every ", "each ")
}

/// The shape of a step of this expression.
fn example(expression: &str) -> String {
    let numbers = ["{int}", "{float}", "{value}"]
        .iter()
        .fold(expression.to_owned(), |text, name| text.replace(name, "1"));
    shape(&numbers.replace("{string}", "\"\"").replace("{duration}", "1 seconds"))
}

/// The expression with the most similar form of each parameter, chosen one after the other.
fn spelled_like(written: &str, expression: &str) -> String {
    let choices = GRAMMAR.choices(expression);
    if choices.is_empty() {
        return expression.to_owned();
    }
    let spelled =
        |chosen: &[usize]| GRAMMAR.spelled(expression, |number, forms| forms[chosen[number]]);
    let mut chosen = vec![0; choices.len()];
    for (number, forms) in choices.iter().enumerate().chain(choices.iter().enumerate()) {
        let similarities = (0..forms.len()).rev().map(|form| {
            let tried = [&chosen[..number], &[form], &chosen[number + 1..]].concat();
            (strsim::sorensen_dice(written, &example(&spelled(&tried))), form)
        });
        chosen[number] =
            similarities.max_by(|one, other| one.0.total_cmp(&other.0)).map_or(0, |(_, form)| form);
    }
    spelled_like(written, &spelled(&chosen))
}

/// The nearest step with its keyword: `When the master is killed`. It may be one of the team's
/// `own`.
pub(crate) fn nearest(step: &Step, built_ins: BuiltIns, own: &[Definition]) -> String {
    let (written, keyword) = (shape(&step.value), format!("{:?}", step.ty));
    let built_in = phrases(built_ins)
        .into_iter()
        .map(|phrase| (phrase.keyword, spelled_like(&written, &phrase.expression)));
    let own = own.iter().map(|definition| (keyword.as_str(), definition.expression.clone()));
    let own =
        own.chain(rust_steps().iter().map(|step| (step.keyword_name(), step.expression.clone())));
    let mut candidates: Vec<_> = own
        .chain(built_in)
        .map(|(keyword, text)| (strsim::sorensen_dice(&written, &example(&text)), keyword, text))
        .collect();
    candidates.sort_by(|one, other| other.0.total_cmp(&one.0));
    let distance = |(_, its_keyword, text): &(f64, &str, String)| {
        (strsim::osa_distance(&written, &example(text)), *its_keyword != keyword)
    };
    candidates
        .into_iter()
        .take(COMPARED)
        .min_by_key(distance)
        .map(|(_, keyword, text)| format!("{keyword} {text}"))
        .unwrap_or_default()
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
            nearest(
                &Step::builder().keyword(String::new()).ty(ty).value(text.into()).build(),
                BUILT_INS,
                &[]
            ),
            expected
        );
    }
}
