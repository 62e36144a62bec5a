//! Finds the known step that is nearest to an undefined one, for a "did you mean" hint.
//!
//! Texts are compared by their shape, which is the text without the values of its parameters.
//!
//! Some parameter types have several forms. For example, `{victim}` may be written `the master` or
//! `a Sentinel`. The hint shows the form that is closest to the undefined step.

use super::documented_steps;
use crate::steps::{own::rust_steps, words::GRAMMAR};
use cucumber::gherkin::Step;
use redis_conformance_plan::{
    built_in::BuiltIns,
    spec::{definitions, definitions::Definition},
};

/// What a step adds to its similarity if it has the keyword of the undefined step.
const SAME_KEYWORD_BONUS: f64 = 0.1;

/// A known step that may be the one that was meant.
struct HintCandidate {
    keyword: &'static str,
    expression: String,
}

/// Returns the nearest step with its keyword, such as `When the master is killed`. It may be a
/// built-in step, or one that the user has written in Gherkin (`definitions`) or in Rust.
pub fn nearest_step(step: &Step, built_ins: BuiltIns, definitions: &[Definition]) -> String {
    let written_shape = shape(&step.value);
    let keyword = definitions::keyword(step.ty);

    let score = |candidate: &HintCandidate| {
        let bonus = if candidate.keyword == keyword { SAME_KEYWORD_BONUS } else { 0.0 };
        similarity(&written_shape, &candidate.expression) + bonus
    };
    // `max_by` returns the last of equal elements, so reversing lets the user's own step win a tie.
    let best = candidates(&written_shape, keyword, built_ins, definitions)
        .into_iter()
        .rev()
        .max_by(|left, right| score(left).total_cmp(&score(right)));
    best.map_or_default(|best| format!("{} {}", best.keyword, best.expression))
}

/// Returns all known steps, the user's own first. A step from `definitions` is offered with
/// `keyword`, the keyword of the undefined step.
fn candidates(
    written_shape: &str,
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
        let expression = with_nearest_forms(written_shape, &step.expression);
        candidates.push(HintCandidate { keyword: step.keyword, expression });
    }
    candidates
}

/// Returns the text of a step without the values of its parameters, and in lower case. For example,
/// `"PING" is sent to every Sentinel 30 times` becomes `"" is sent to each sentinel 1 times`.
/// `every` becomes `each` because the two are easily confused.
fn shape(text: &str) -> String {
    // Of the parts between `"` characters, every second one is a quoted text.
    let outside_quotes: Vec<&str> = text.split('"').step_by(2).collect();

    // A run of digits becomes a single `1`.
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

/// Compares the shape of the undefined step with an expression. The result is from 0 for nothing in
/// common to 1 for equal shapes.
fn similarity(written_shape: &str, expression: &str) -> f64 {
    strsim::sorensen_dice(written_shape, &shape_of_expression(expression))
}

/// Replaces each parameter that has several forms, such as `{victim}`, by the form that is most
/// similar to the written step.
fn with_nearest_forms(written_shape: &str, expression: &str) -> String {
    let forms_by_parameter = GRAMMAR.choices(expression);
    if forms_by_parameter.is_empty() {
        return expression.to_owned();
    }

    // `chosen_forms` holds the index of one form for each parameter, at first 0. The parameters are
    // improved one at a time. In `{victim} is {fault}`, the victim is thus chosen while the fault
    // is still arbitrary, so a second round chooses again.
    let mut chosen_forms = vec![0; forms_by_parameter.len()];
    for _round in 0..2 {
        for (parameter, forms) in forms_by_parameter.iter().enumerate() {
            chosen_forms[parameter] =
                best_form(written_shape, expression, &chosen_forms, parameter, forms.len());
        }
    }

    // A form may have parameters of its own.
    with_nearest_forms(written_shape, &with_forms(expression, &chosen_forms))
}

/// Tries each form of one parameter, and returns the index of the form that makes the expression
/// most similar to the written step. The first form wins a tie. The other parameters keep their
/// `chosen_forms`.
fn best_form(
    written_shape: &str,
    expression: &str,
    chosen_forms: &[usize],
    parameter_index: usize,
    form_count: usize,
) -> usize {
    let mut trial_forms = chosen_forms.to_vec();
    let mut best_index = 0;
    let mut best_score = f64::NEG_INFINITY;
    for form_index in 0..form_count {
        trial_forms[parameter_index] = form_index;
        let score = similarity(written_shape, &with_forms(expression, &trial_forms));
        if score > best_score {
            best_index = form_index;
            best_score = score;
        }
    }
    best_index
}

/// Replaces each parameter that has forms by one of them. `chosen_forms` has the index of that form
/// for each such parameter.
fn with_forms(expression: &str, chosen_forms: &[usize]) -> String {
    GRAMMAR.expand_forms(expression, |parameter, forms| forms[chosen_forms[parameter]])
}
