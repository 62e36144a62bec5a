//! Forgives harmless slips in how steps are written, and finds steps that would not run because
//! Gherkin took them for a description.
//!
//! A step is "defined" if a step function in Rust or a [`Definition`] matches it.

use super::{
    Property,
    definitions::Definition,
    properties::has_step_function,
    syntax::{STEP_KEYWORDS, nearest_keyword},
};
use cucumber::gherkin::{Feature, Step, StepType};

const NO_BREAK_SPACE: char = '\u{a0}';
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// Returns the steps as their author meant them:
///
/// - `*` continues the step before it, as `And` does.
/// - A step that sends a request or waits is an action, so it becomes a `When` even if it is
///   written as an `And` between two checks.
/// - Typographic quotes and spaces in pasted text become plain ones.
pub fn normalize_steps(
    steps: impl IntoIterator<Item = Step>,
    definitions: &[Definition],
) -> Vec<Step> {
    let mut steps: Vec<Step> = steps.into_iter().collect();
    let count = steps.len();
    let mut previous_type = None;

    for (index, step) in steps.iter_mut().enumerate() {
        // The parser takes every `*` for a `Given`, and also an `And` or `But` that follows it.
        let parsed_type = step.ty;
        if let Some(previous_type) = previous_type
            && ["*", "And", "But"].contains(&step.keyword.trim())
        {
            step.ty = previous_type;
        }
        previous_type = Some(step.ty);

        let tidy = tidied(&step.value);
        let is_untidy = tidy != step.value;
        if is_untidy
            && !is_defined_step_text(&step.value, definitions)
            && is_defined_step_text(&tidy, definitions)
        {
            step.value = tidy;
        }

        // A request or wait under `Then` becomes a `When`. The last step is left alone, because it
        // may be meant as a check. For the same reason, a step that injects a fault never changes.
        let is_last = index + 1 == count;
        if step.ty == StepType::Then && !is_last && is_request_or_wait(step) {
            step.ty = StepType::When;
        } else if step.ty != parsed_type && is_defined_only_as(parsed_type, step, definitions) {
            // The type of the previous step does not fit. For example, `* Redis runs` exists only
            // as a `Given`, and would be undefined if it continued a `When`.
            step.ty = parsed_type;
        }
    }
    steps
}

fn is_request_or_wait(step: &Step) -> bool {
    let action = Step { ty: StepType::When, ..step.clone() };
    Property::SendsRequest.applies_to(&action) || Property::OnlyWaits.applies_to(&action)
}

/// Whether the step is undefined with its present keyword, but defined with `step_type`.
fn is_defined_only_as(step_type: StepType, step: &Step, definitions: &[Definition]) -> bool {
    !is_defined(step, definitions)
        && is_defined(&Step { ty: step_type, ..step.clone() }, definitions)
}

fn is_defined(step: &Step, definitions: &[Definition]) -> bool {
    definitions.iter().any(|definition| definition.matches(step)) || has_step_function(step)
}

/// Whether the text is a defined step with any keyword.
fn is_defined_step_text(text: &str, definitions: &[Definition]) -> bool {
    let step = |ty| Step::builder().keyword(String::new()).ty(ty).value(text.into()).build();
    [StepType::Given, StepType::When, StepType::Then]
        .into_iter()
        .any(|ty| is_defined(&step(ty), definitions))
}

/// Returns the text with straight quotes and single spaces: `the  key “a”` becomes `the key "a"`.
///
/// Text in double quotes is a value, and is not changed. The exception is a value in curly quotes,
/// whose no-break spaces become plain ones.
fn tidied(text: &str) -> String {
    let mut tidy = String::new();
    // The quote that opened the current value, or `None` outside of a value.
    let mut open_quote = None;
    for letter in text.chars() {
        let is_straight_quote = letter == '"' && !tidy.ends_with('\\');
        let is_curly_quote = "“”„".contains(letter) && open_quote != Some('"');
        match letter {
            _ if is_straight_quote || is_curly_quote => {
                open_quote = if open_quote.is_some() { None } else { Some(letter) };
                tidy.push('"');
            }
            NO_BREAK_SPACE if open_quote.is_some_and(|quote| quote != '"') => tidy.push(' '),
            _ if open_quote.is_some() => tidy.push(letter),
            '‘' | '’' => tidy.push('\''),
            ZERO_WIDTH_SPACE => {}
            _ if letter.is_whitespace() => {
                if !tidy.ends_with(' ') {
                    tidy.push(' ');
                }
            }
            _ => tidy.push(letter),
        }
    }
    tidy
}

/// A line that was meant as a step, but that Gherkin reads as part of a description, so that it
/// would never run.
pub(super) struct LostLine<'f> {
    pub(super) text: &'f str,
    /// The line of the heading above it.
    pub(super) heading_line: usize,
    /// The rest of the error message, after the quoted line.
    pub(super) problem: &'static str,
}

/// The free text below a heading of a feature.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DescriptionBlock<'f> {
    heading_line: usize,
    text: Option<&'f str>,
    /// Whether steps follow, as below a Scenario or Background. Below a Feature or Rule, scenarios
    /// follow instead.
    precedes_steps: bool,
}

/// Returns the descriptions of a feature in the order of the file.
fn descriptions(feature: &Feature) -> Vec<DescriptionBlock<'_>> {
    let rules = feature.rules.iter();
    let backgrounds = rules.clone().flat_map(|rule| &rule.background).chain(&feature.background);
    let scenarios = rules.clone().flat_map(|rule| &rule.scenarios).chain(&feature.scenarios);

    let above_scenarios =
        |heading_line, text| DescriptionBlock { heading_line, text, precedes_steps: false };
    let above_steps =
        |heading_line, text| DescriptionBlock { heading_line, text, precedes_steps: true };

    let mut blocks = vec![above_scenarios(feature.position.line, feature.description.as_deref())];
    for rule in rules {
        blocks.push(above_scenarios(rule.position.line, rule.description.as_deref()));
    }
    for background in backgrounds {
        blocks.push(above_steps(background.position.line, background.description.as_deref()));
    }
    for scenario in scenarios {
        blocks.push(above_steps(scenario.position.line, scenario.description.as_deref()));
    }
    blocks.sort();
    blocks
}

/// Returns the first line of a description that looks like a step.
pub(super) fn find_lost_step<'f>(
    feature: &'f Feature,
    definitions: &[Definition],
) -> Option<LostLine<'f>> {
    for block in descriptions(feature) {
        let mut begins_sentence = true;
        for text in block.text.unwrap_or_default().lines().map(str::trim) {
            let problem = if block.precedes_steps {
                problem_above_steps(text, begins_sentence, definitions)
            } else {
                problem_above_scenarios(text, definitions)
            };
            if let Some(problem) = problem {
                return Some(LostLine { text, heading_line: block.heading_line, problem });
            }
            begins_sentence = text.ends_with(['.', ':', '!', '?']);
        }
    }
    None
}

/// Checks a line in the description of a Scenario or Background. Returns the problem if the line
/// looks like a step. `begins_sentence` is false if it continues a sentence of the line before.
fn problem_above_steps(
    line: &str,
    begins_sentence: bool,
    definitions: &[Definition],
) -> Option<&'static str> {
    let line = tidied(line);
    let (first_word, rest) = line.split_once(' ')?;
    let is_keyword = STEP_KEYWORDS
        .iter()
        .any(|keyword| keyword.eq_ignore_ascii_case(first_word.trim_end_matches(':')));

    let is_step = match rest.strip_suffix('.') {
        // A line with a full stop is prose, unless it is exactly a known step.
        Some(step) => {
            begins_sentence
                && nearest_keyword(first_word).is_some()
                && is_defined_step_text(step, definitions)
        }
        None if is_keyword && begins_sentence => true,
        // These are, in this order: `Redis runs` without a keyword, `Gvien Redis runs` with a
        // mistyped one, and `- Given Redis runs` as the item of a list.
        None => {
            is_defined_step_text(&line, &[])
                || is_defined_step_text(rest, definitions)
                || after_keyword(rest).is_some_and(|step| is_defined_step_text(step, definitions))
        }
    };
    is_step.then_some(
        "looks like a step, but is read as a description and would not run; begin it with Given, \
         When or Then, or with # if it is a comment",
    )
}

/// Returns the rest of a line that begins with a step keyword, even a mistyped one.
fn after_keyword(line: &str) -> Option<&str> {
    let (first, rest) = line.split_once(' ')?;
    nearest_keyword(first).is_some().then_some(rest)
}

/// Checks a line in the description of a Feature or Rule. Returns the problem if the line is a
/// step.
fn problem_above_scenarios(line: &str, definitions: &[Definition]) -> Option<&'static str> {
    let line = tidied(line);
    let step = after_keyword(&line).filter(|step| !step.ends_with('.'));
    step.is_some_and(|step| is_defined_step_text(step, definitions)).then_some(
        "is a step outside a scenario and would not run; put `Scenario:` or `Background:` above \
         it, or # before it",
    )
}
