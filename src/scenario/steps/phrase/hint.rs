//! Finds the step that a mistyped one was meant to be.

use super::phrases;
use crate::{plan::built_in::BuiltIns, scenario::steps::words::PARAMETERS};
use cucumber::gherkin::Step;

/// A step's text with its quoted texts and its numbers emptied.
fn shape(text: &str) -> String {
    let parts: Vec<&str> = text.split('"').step_by(2).collect();
    let mut shape: Vec<char> = parts.join("\"\"").chars().map(|letter| if letter.is_ascii_digit() { '1' } else { letter }).collect();
    shape.dedup_by(|one, other| (*one, *other) == ('1', '1'));
    shape.into_iter().collect::<String>().to_lowercase()
}

/// The expression with each choice of its typed parameters.
fn spellings(expression: &str) -> Vec<String> {
    let mut all = vec![expression.to_owned()];
    for (name, pattern) in PARAMETERS.into_iter().filter(|(name, _)| *name != "duration") {
        let name = format!("{{{name}}}");
        if expression.contains(&name) {
            all = all.iter().flat_map(|text| pattern.split('|').map(|choice| text.replace(&name, choice))).collect();
        }
    }
    all
}

/// The nearest step with its keyword: `When the master is killed`.
pub(crate) fn nearest(step: &Step, built_ins: BuiltIns) -> String {
    let (written, keyword) = (shape(&step.value), format!("{:?}", step.ty));
    let candidates =
        phrases(built_ins).into_iter().flat_map(|phrase| spellings(&phrase.expression).into_iter().map(move |text| (phrase.keyword, text)));
    let distance = |(its_keyword, text): &(&str, String)| {
        let example = text.replace("{string}", "\"\"").replace("{int}", "1").replace("{duration}", "1 seconds");
        (strsim::osa_distance(&written, &shape(&example)), *its_keyword != keyword)
    };
    candidates.min_by_key(distance).map(|(keyword, text)| format!("{keyword} {text}")).unwrap_or_default()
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
    #[case(Then, "there is no findings \"a-very-long-name-of-a-rule\"", "Then there is no finding {string}")]
    #[case::under_another_keyword(Given, "Redis is killed", "When Redis is killed")]
    fn a_mistyped_step_gets_the_nearest_one(#[case] ty: StepType, #[case] text: &str, #[case] expected: &str) {
        assert_eq!(nearest(&Step::builder().keyword(String::new()).ty(ty).value(text.into()).build(), BUILT_INS), expected);
    }
}
