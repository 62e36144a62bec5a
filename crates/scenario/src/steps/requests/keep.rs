//! The Gherkin steps that keep a part of an answer under a name, such as the id in an HTTP
//! response.
//!
//! The module `placeholders` puts the kept value into later steps, in place of `${name}`.

use super::{
    Exchange, RequestState,
    answer::RequestAnswer,
    check::current_exchange,
    cookies,
    message::unexpected_error,
    part::select,
    placeholders::{KeptValues, require_name},
    typed::Shape,
};
use crate::steps::{
    Failure, StepResult, World,
    words::{AnswerPart, AnswerSelection, CheckComparison, unescaped},
};
use cucumber::{given, then, when};
use redis_conformance_base::redact::Redactor;
use redis_conformance_plan::spec::declare;

declare!(the_answer_is_kept: KeepsAnswer);
/// Later paths, headers, bodies, commands and checks of the scenario can use it: `${order}` for the
/// name `order`.
#[given(expr = "{part}the answer is kept as {string}")]
#[when(expr = "{part}the answer is kept as {string}")]
#[then(expr = "{part}the answer is kept as {string}")]
async fn the_answer_is_kept(world: &mut World, part: AnswerPart, name: String) -> StepResult {
    keep(world, &part, name, |text| Some(text))
}

declare!(an_excerpt_is_kept: KeepsAnswer);
/// The same for the first text between two others, such as the token in a form.
#[given(expr = "the text between {string} and {string} in {part}the answer is kept as {string}")]
#[when(expr = "the text between {string} and {string} in {part}the answer is kept as {string}")]
#[then(expr = "the text between {string} and {string} in {part}the answer is kept as {string}")]
async fn an_excerpt_is_kept(
    world: &mut World,
    before: String,
    after: String,
    part: AnswerPart,
    name: String,
) -> StepResult {
    keep(world, &part, name, |text| between(text, &unescaped(&before), &unescaped(&after)))
}

/// Returns the first text between `before` and `after`. An empty `after` is the end of the text.
fn between<'t>(text: &'t str, before: &str, after: &str) -> Option<&'t str> {
    let (_, rest) = text.split_once(before)?;
    if after.is_empty() { Some(rest) } else { rest.split_once(after).map(|(inner, _)| inner) }
}

/// Keeps a part of the last answer under this name. `excerpt` picks the text to keep from the part.
fn keep(
    world: &mut World,
    part: &AnswerPart,
    name: String,
    excerpt: impl Fn(&str) -> Option<&str>,
) -> StepResult {
    require_name(&name)?;
    let exchange = current_exchange(world, AnswerSelection::Each)?;
    let [answer] = &exchange.answers[..] else {
        return Err(Failure::broken(format!(
            "there are {} answers; to keep a part, send the request once",
            exchange.answers.len()
        )));
    };

    let redactor = world.evidence().redactor();
    let texts = texts_of(answer, part, redactor)
        .map_err(|failure| cookies::downgrade_failure(world, failure))?;
    let mut values: Vec<&str> =
        texts.iter().filter_map(|text| excerpt(text)).filter(|value| !value.is_empty()).collect();
    values.dedup();

    let value = match values[..] {
        [value] => value.to_owned(),
        [] => {
            let description = answer.describe(redactor);
            let message = format!("there is nothing to keep as {name}; {description}");
            return Err(Failure::broken(message));
        }
        _ => {
            let count = values.len();
            let message = format!("{count} values could be kept as {name}; name one of them");
            return Err(Failure::broken(message));
        }
    };

    world.state.get_mut::<KeptValues>().insert(name, value);
    // Later checks can still use the same answers.
    world.state.get_mut::<RequestState>().last =
        Some(Exchange { step: world.step_index, ..exchange });
    Ok(())
}

/// Returns the texts of this part of the answer. The list is empty if the part is absent.
fn texts_of(
    answer: &RequestAnswer,
    part: &AnswerPart,
    redactor: &Redactor,
) -> StepResult<Vec<String>> {
    if !answer.status.is_success() && !answer.is_expected_error {
        return Err(unexpected_error(answer, redactor));
    }
    // The headers are complete even if the body is not.
    if let Some(reason) = &answer.incomplete_reason
        && !matches!(part, AnswerPart::Header(_))
    {
        return Err(Failure::broken(reason));
    }

    let selected = select(answer, part, &CheckComparison::Present).unwrap_or_default();
    Ok(selected
        .into_iter()
        .filter(|selected_value| !matches!(selected_value.value.shape, Shape::Nothing))
        .map(|selected_value| selected_value.value.text)
        .collect())
}
