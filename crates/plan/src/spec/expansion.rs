//! Replaces each use of a step definition by its steps, and remembers the lines that a step comes
//! from.
//!
//! Definitions may use other definitions, so their depth and size are limited.

use super::{
    Property, Scenario, SpecError,
    definitions::{Definition, FixLine},
    intent::normalize_steps,
    place_in,
};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_manifest::Place;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    ops::{Deref, Range},
    path::PathBuf,
    slice,
    sync::Arc,
};

// Limits on how much the definitions may add to one scenario.
const MAX_STEPS: usize = 500;
const MAX_BYTES: usize = 1 << 20;
const MAX_DEPTH: usize = 20;

/// A step as it stands in a file, with the values of its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepLine {
    pub keyword: String,
    pub text: String,
    pub place: Place,
}

impl StepLine {
    pub fn new(step: &Step, file: &Arc<PathBuf>) -> Self {
        Self {
            keyword: step.keyword.trim().to_owned(),
            text: step.value.clone(),
            place: place_in(file, step.position),
        }
    }

    /// Returns the keyword and the text, such as `Given Redis runs`.
    pub fn with_keyword(&self) -> String {
        format!("{} {}", self.keyword, self.text)
    }
}

impl fmt::Display for StepLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.place.file.display(), self.place.line, self.with_keyword())
    }
}

/// Where a step of a definition comes from, and what it inherits from there.
#[derive(Clone, Debug)]
struct StepOrigin {
    /// The line of the scenario, then one line for each definition on the way to the step.
    lines: Vec<StepLine>,
    /// Whether the step is a precondition, an action or a check of the scenario. See
    /// [`StepList::role`].
    role: StepType,
    /// The advice to show if the step fails: the `Fix:` lines of the outermost definition that has
    /// any.
    fixes: Vec<FixLine>,
}

/// The steps of a scenario, with each use of a definition replaced by its steps. It reads like a
/// `Vec` of them.
#[derive(Clone, Debug, Default)]
pub struct StepList {
    steps: Vec<Step>,
    /// The origin of each step. It is `None` if the step is written in the scenario itself.
    origins: Vec<Option<StepOrigin>>,
}

impl StepList {
    /// Returns the purpose of a step in its scenario, which may differ from its own keyword. If a
    /// definition is used as a `Given`, all its steps are preconditions. If it is used as a `When`,
    /// none of them is a check of the guarantee.
    pub fn role(&self, index: usize) -> StepType {
        self.origins[index].as_ref().map_or(self.steps[index].ty, |origin| origin.role)
    }

    /// Returns the advice to show if the step fails, from the `Fix:` lines of the definition that
    /// it comes from. Only a `Then` has any.
    pub fn fixes(&self, index: usize) -> &[FixLine] {
        match self.origins.get(index) {
            Some(Some(origin)) if self.steps[index].ty == StepType::Then => &origin.fixes,
            _ => &[],
        }
    }

    /// Each step with its [`Self::role`].
    pub fn with_roles(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&Step, StepType)> + ExactSizeIterator {
        self.steps.iter().enumerate().map(|(index, step)| (step, self.role(index)))
    }

    /// Whether any step has the property.
    pub fn any_has(&self, property: Property) -> bool {
        self.steps.iter().any(|step| property.applies_to(step))
    }

    /// The first argument of each step that has the property.
    pub fn arguments(&self, property: Property) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(move |step| property.first_argument(step))
    }

    pub fn insert(&mut self, index: usize, other: Self) {
        self.steps.splice(index..index, other.steps);
        self.origins.splice(index..index, other.origins);
    }

    pub fn remove(&mut self, range: Range<usize>) {
        self.steps.drain(range.clone());
        self.origins.drain(range);
    }
}

impl From<Vec<Step>> for StepList {
    fn from(steps: Vec<Step>) -> Self {
        Self { origins: vec![None; steps.len()], steps }
    }
}

impl FromIterator<Step> for StepList {
    fn from_iter<I: IntoIterator<Item = Step>>(steps: I) -> Self {
        Vec::from_iter(steps).into()
    }
}

impl Deref for StepList {
    type Target = Vec<Step>;

    fn deref(&self) -> &Vec<Step> {
        &self.steps
    }
}

impl<'s> IntoIterator for &'s StepList {
    type IntoIter = slice::Iter<'s, Step>;
    type Item = &'s Step;

    fn into_iter(self) -> Self::IntoIter {
        self.steps.iter()
    }
}

impl Scenario {
    /// Returns the source lines that lead to the step with this index: the line of the scenario,
    /// then one for each definition on the way.
    pub fn source_lines(&self, index: usize) -> Vec<StepLine> {
        match &self.steps.origins[index] {
            Some(origin) => origin.lines.clone(),
            None => vec![StepLine::new(&self.steps[index], &self.place.file)],
        }
    }

    /// The step with this index as the scenario has it, with its keyword.
    pub fn step_as_written(&self, index: usize) -> String {
        self.source_lines(index)[0].with_keyword()
    }

    /// Whether this step and the one before it were expanded from the same line of the scenario. If
    /// a line expands to three steps, this is true for the second and the third.
    pub fn continues_previous_step(&self, index: usize) -> bool {
        let is_from_definition = self.steps.origins[index].is_some();
        match &self.steps[..=index] {
            [.., previous, step] => is_from_definition && step.position == previous.position,
            _ => false,
        }
    }
}

/// Replaces each use of a definition by its steps. Each resulting step has the position of the
/// step that it replaces. `definitions` are those in the feature files of the system.
pub fn expand<'s>(
    steps: impl IntoIterator<Item = &'s Step>,
    file: &Arc<PathBuf>,
    definitions: &[Definition],
) -> Result<StepList, SpecError> {
    let mut expander = StepExpander {
        definitions,
        expanded: StepList::default(),
        call_stack: Vec::new(),
        added_steps: 0,
        added_bytes: 0,
    };

    for step in &normalize_steps(steps.into_iter().cloned(), definitions) {
        let first_new = expander.expanded.len();
        let origin =
            StepOrigin { lines: vec![StepLine::new(step, file)], role: step.ty, fixes: Vec::new() };
        expander.add(step.clone(), origin)?;
        for new_step in &mut expander.expanded.steps[first_new..] {
            new_step.position = step.position;
        }
    }
    Ok(expander.expanded)
}

struct StepExpander<'d> {
    definitions: &'d [Definition],
    expanded: StepList,
    /// The definitions that are being expanded, the outermost first.
    call_stack: Vec<&'d Definition>,
    added_steps: usize,
    added_bytes: usize,
}

impl<'d> StepExpander<'d> {
    /// Adds a step to the result. If it uses a definition, adds the steps of that instead.
    fn add(&mut self, step: Step, origin: StepOrigin) -> Result<(), SpecError> {
        let scenario_line = &origin.lines[0];
        let own_line = &origin.lines[origin.lines.len() - 1];

        let Some(definition) = self.find_definition(&step, &own_line.place)? else {
            let is_inside_definition = !self.call_stack.is_empty();
            self.expanded.steps.push(step);
            self.expanded.origins.push(is_inside_definition.then_some(origin));
            return Ok(());
        };
        self.require_no_recursion(definition, &own_line.place)?;

        self.call_stack.push(definition);
        for inner_step in normalize_steps(definition.steps_for(&step.value), self.definitions) {
            self.count_against_limits(&inner_step, scenario_line)?;

            let mut inner_origin = origin.clone();
            // If a definition is used as a `Then`, each of its steps has the role of its own
            // keyword. Otherwise its steps inherit the role of the use: a `Then` inside a
            // definition that is used as a `When` counts as a `When`. A `Given` always stays one.
            if inner_origin.role == StepType::Then || inner_step.ty == StepType::Given {
                inner_origin.role = inner_step.ty;
            }
            if inner_origin.fixes.is_empty() {
                inner_origin.fixes = definition.fixes_for(&step.value);
            }
            inner_origin.lines.push(StepLine::new(&inner_step, &definition.place.file));
            self.add(inner_step, inner_origin)?;
        }
        self.call_stack.pop();
        Ok(())
    }

    /// Returns the definition that matches the step, if there is one. Two are an error.
    fn find_definition(
        &self,
        step: &Step,
        used_at: &Place,
    ) -> Result<Option<&'d Definition>, SpecError> {
        let matching: Vec<&'d Definition> =
            self.definitions.iter().filter(|definition| definition.matches(step)).collect();

        match matching[..] {
            [first, second, ..] => {
                let Definition { name, place, .. } = first;
                let text = &step.value;
                let problem = format!(
                    "the step `{}` hides `{name}` of {place}: both match `{text}`; rename one",
                    second.name
                );
                Err(SpecError::Form { place: second.place.clone(), problem })
            }
            [only] if step.docstring.is_some() || step.table.is_some() => {
                let problem = format!(
                    "the step `{}` takes no doc string and no table; pass a parameter instead",
                    only.name
                );
                Err(SpecError::Form { place: used_at.clone(), problem })
            }
            [only] => Ok(Some(only)),
            [] => Ok(None),
        }
    }

    fn require_no_recursion(
        &self,
        definition: &Definition,
        used_at: &Place,
    ) -> Result<(), SpecError> {
        let earlier_call =
            self.call_stack.iter().position(|caller| std::ptr::eq(*caller, definition));
        let Some(earlier_call) = earlier_call else { return Ok(()) };

        let through: String = self.call_stack[earlier_call + 1..]
            .iter()
            .map(|caller| format!(" through `{}`", caller.name))
            .collect();
        let problem = format!(
            "the step `{}` calls itself{through}; change this line, or rename the step",
            definition.name
        );
        Err(SpecError::Form { place: used_at.clone(), problem })
    }

    /// Counts a step that a definition adds. If a limit is exceeded, the error points to
    /// `scenario_line`, where the expansion began.
    fn count_against_limits(
        &mut self,
        step: &Step,
        scenario_line: &StepLine,
    ) -> Result<(), SpecError> {
        let cells = step.table.iter().flat_map(|table| table.rows.iter().flatten());
        let texts = cells.chain(&step.docstring).chain([&step.value]);
        self.added_bytes += texts.map(String::len).sum::<usize>();
        self.added_steps += 1;

        let is_too_large = self.added_steps > MAX_STEPS || self.added_bytes > MAX_BYTES;
        let is_too_deep = self.call_stack.len() > MAX_DEPTH;
        if is_too_large || is_too_deep {
            let limits =
                format!("{MAX_STEPS} steps, {} MiB or {MAX_DEPTH} levels", MAX_BYTES >> 20);
            let problem = format!(
                "`{}` expands to more than {limits}; use fewer definitions",
                scenario_line.text
            );
            return Err(SpecError::Form { place: scenario_line.place.clone(), problem });
        }
        Ok(())
    }
}
