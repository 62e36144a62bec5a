//! Reads steps as their author meant them, and finds those that Gherkin took for a description.

use super::{
    Property,
    definitions::{Definition, built_in},
    properties::has_function,
    syntax::{STEP_KEYWORDS, nearest_keyword},
};
use cucumber::gherkin::{Feature, Step, StepType};

/// `*` continues the step before it, a request between two checks is a `When`, and pasted quotes
/// and spaces are plain ones.
pub(crate) fn as_meant(steps: impl IntoIterator<Item = Step>, own: &[Definition]) -> Vec<Step> {
    let mut steps: Vec<Step> = steps.into_iter().collect();
    let count = steps.len();
    let mut current = None;
    for (index, step) in steps.iter_mut().enumerate() {
        let parsed = step.ty;
        let continued = current.filter(|_| ["*", "And", "But"].contains(&step.keyword.trim()));
        step.ty = *current.insert(continued.unwrap_or(parsed));
        let tidy = tidied(&step.value);
        if tidy != step.value && !is_any_step(&step.value, own) && is_any_step(&tidy, own) {
            step.value = tidy;
        }
        // As the last step, a request may be meant as a check. So may a fault anywhere.
        let action = Step { ty: StepType::When, ..step.clone() };
        let is_request =
            || Property::SendsRequest.is_of(&action) || Property::OnlyWaits.is_of(&action);
        if step.ty == StepType::Then && index + 1 < count && is_request() {
            step.ty = StepType::When;
        } else if step.ty != parsed
            && !is_defined(step, own)
            && is_defined(&Step { ty: parsed, ..step.clone() }, own)
        {
            step.ty = parsed;
        }
    }
    steps
}

fn is_defined(step: &Step, own: &[Definition]) -> bool {
    own.iter().chain(built_in()).any(|definition| definition.matches(step)) || has_function(step)
}

fn is_any_step(text: &str, own: &[Definition]) -> bool {
    let step = |ty| Step::builder().keyword(String::new()).ty(ty).value(text.into()).build();
    [StepType::Given, StepType::When, StepType::Then]
        .into_iter()
        .any(|ty| is_defined(&step(ty), own))
}

/// With straight quotes and single spaces. What stands between double quotes stays, except for
/// no-break spaces between curly ones.
fn tidied(text: &str) -> String {
    let mut tidy = String::new();
    let mut open = None;
    for letter in text.chars() {
        let is_quote =
            letter == '"' && !tidy.ends_with('\\') || "“”„".contains(letter) && open != Some('"');
        match letter {
            _ if is_quote => {
                open = open.xor(Some(letter));
                tidy.push('"');
            }
            '\u{a0}' if open.is_some_and(|quote| quote != '"') => tidy.push(' '),
            _ if open.is_some() => tidy.push(letter),
            '‘' | '’' => tidy.push('\''),
            '\u{200b}' => {}
            _ if letter.is_whitespace() => tidy.extend((!tidy.ends_with(' ')).then_some(' ')),
            _ => tidy.push(letter),
        }
    }
    tidy
}

/// A line of a description that was meant to run.
pub(super) struct LostLine<'f> {
    pub(super) text: &'f str,
    /// The line of the heading above it.
    pub(super) below: usize,
    pub(super) problem: &'static str,
}

pub(super) fn lost_line<'f>(feature: &'f Feature, own: &[Definition]) -> Option<LostLine<'f>> {
    let rules = feature.rules.iter();
    let backgrounds = rules.clone().flat_map(|rule| &rule.background).chain(&feature.background);
    let scenarios = rules.clone().flat_map(|rule| &rule.scenarios).chain(&feature.scenarios);
    let mut all = vec![(feature.position.line, &feature.description, false)];
    all.extend(rules.map(|rule| (rule.position.line, &rule.description, false)));
    all.extend(
        backgrounds.map(|background| (background.position.line, &background.description, true)),
    );
    all.extend(scenarios.map(|scenario| (scenario.position.line, &scenario.description, true)));
    all.sort();
    for (below, description, has_steps) in all {
        let mut begins_sentence = true;
        for text in description.iter().flat_map(|description| description.lines()).map(str::trim) {
            let problem = if has_steps {
                above_steps(text, begins_sentence, own)
            } else {
                above_scenarios(text, own)
            };
            if let Some(problem) = problem {
                return Some(LostLine { text, below, problem });
            }
            begins_sentence = text.ends_with(['.', ':', '!', '?']);
        }
    }
    None
}

fn above_steps(line: &str, begins_sentence: bool, own: &[Definition]) -> Option<&'static str> {
    let line = tidied(line);
    let (first, rest) = line.split_once(' ')?;
    let is_keyword = STEP_KEYWORDS
        .iter()
        .any(|keyword| keyword.eq_ignore_ascii_case(first.trim_end_matches(':')));
    let is_step = match rest.strip_suffix('.') {
        Some(step) => begins_sentence && nearest_keyword(first).is_some() && is_any_step(step, own),
        None if is_keyword && begins_sentence => true,
        // Its keyword may be missing, mistyped, or after the mark of a list.
        None => {
            is_any_step(&line, &[])
                || is_any_step(rest, own)
                || after_keyword(rest).is_some_and(|step| is_any_step(step, own))
        }
    };
    is_step.then_some(
        "looks like a step, but is read as a description and would not run; begin it with Given, \
         When or Then, or with # if it is a comment",
    )
}

fn after_keyword(line: &str) -> Option<&str> {
    line.split_once(' ').filter(|(first, _)| nearest_keyword(first).is_some()).map(|(_, step)| step)
}

fn above_scenarios(line: &str, own: &[Definition]) -> Option<&'static str> {
    let line = tidied(line);
    let step = after_keyword(&line).filter(|step| !step.ends_with('.'));
    step.is_some_and(|step| is_any_step(step, own)).then_some(
        "is a step outside a scenario and would not run; put `Scenario:` or `Background:` above \
         it, or # before it",
    )
}
