//! Replaces each use of a definition by its steps, and remembers the lines that a step comes from.

use super::{
    Property, Scenario, SpecError,
    definitions::{Definition, FixLine, built_in},
    intent::as_meant,
    place_in,
};
use crate::manifest::Place;
use cucumber::gherkin::{Step, StepType};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    ops::{Deref, Range},
    path::PathBuf,
    slice,
    sync::Arc,
};

/// What the definitions of one scenario may add to it.
const MOST_STEPS: usize = 500;
const MOST_BYTES: usize = 1 << 20;
const DEEPEST: usize = 20;

/// A step as it stands in a file, with the values of its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) keyword: String,
    pub(crate) text: String,
    pub(crate) place: Place,
}

impl Line {
    pub(crate) fn of(step: &Step, file: &Arc<PathBuf>) -> Self {
        Self {
            keyword: step.keyword.trim().to_owned(),
            text: step.value.clone(),
            place: place_in(file, step.position),
        }
    }

    /// `Given Redis runs`.
    pub(crate) fn step(&self) -> String {
        format!("{} {}", self.keyword, self.text)
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.place.file.display(), self.place.line, self.step())
    }
}

/// Where a step of a definition comes from.
#[derive(Clone, Debug)]
struct Origin {
    lines: Vec<Line>,
    role: StepType,
    /// Those of the outermost definition that has any.
    fixes: Vec<FixLine>,
}

/// The steps of a scenario, with each use of a definition replaced by its steps. It reads like a
/// `Vec` of them.
#[derive(Clone, Debug, Default)]
pub struct StepList {
    steps: Vec<Step>,
    /// One for each step; `None` if the scenario itself has the step.
    origins: Vec<Option<Origin>>,
}

impl StepList {
    /// What a step is for in its scenario. All steps below a `Given` are preconditions, and none
    /// below a `When` is a check of the guarantee.
    pub(crate) fn role(&self, index: usize) -> StepType {
        self.origins[index].as_ref().map_or(self.steps[index].ty, |origin| origin.role)
    }

    /// What the definitions of a step advise. A step that only prepares a check gets none of it.
    pub(crate) fn fixes(&self, index: usize) -> &[FixLine] {
        match self.origins.get(index) {
            Some(Some(origin)) if self.steps[index].ty == StepType::Then => &origin.fixes,
            _ => &[],
        }
    }

    /// Each step with its [`Self::role`].
    pub(crate) fn with_roles(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&Step, StepType)> + ExactSizeIterator {
        self.steps.iter().enumerate().map(|(index, step)| (step, self.role(index)))
    }

    /// Whether any step has the property.
    pub(crate) fn have(&self, property: Property) -> bool {
        self.steps.iter().any(|step| property.is_of(step))
    }

    /// The first argument of each step that has the property.
    pub(crate) fn arguments(&self, property: Property) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(move |step| property.first_argument(step))
    }

    pub(crate) fn insert(&mut self, index: usize, other: Self) {
        self.steps.splice(index..index, other.steps);
        self.origins.splice(index..index, other.origins);
    }

    pub(crate) fn remove(&mut self, range: Range<usize>) {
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
    /// The line of the scenario, then that of each definition down to the step with this index.
    /// Built-in definitions add none.
    pub(crate) fn lines(&self, index: usize) -> Vec<Line> {
        match &self.steps.origins[index] {
            Some(origin) => origin.lines.clone(),
            None => vec![Line::of(&self.steps[index], &self.place.file)],
        }
    }

    /// The step with this index as the scenario has it, with its keyword.
    pub(crate) fn written(&self, index: usize) -> String {
        self.lines(index)[0].step()
    }

    /// Whether the step with this index comes from the same line of the scenario as the one before
    /// it.
    pub(crate) fn continues(&self, index: usize) -> bool {
        self.steps.origins[index].is_some()
            && matches!(&self.steps[..=index], [.., previous, step] if step.position == previous.position)
    }
}

/// The plain steps that these steps of a file stand for. Each has the position of the step that it
/// replaces.
pub(crate) fn expand<'s>(
    steps: impl IntoIterator<Item = &'s Step>,
    file: &Arc<PathBuf>,
    own: &[Definition],
) -> Result<StepList, SpecError> {
    let mut expansion =
        Expansion { own, plain: StepList::default(), open: Vec::new(), steps: 0, bytes: 0 };
    for step in &as_meant(steps.into_iter().cloned(), own) {
        let first = expansion.plain.len();
        expansion.add(
            step.clone(),
            Origin { lines: vec![Line::of(step, file)], role: step.ty, fixes: Vec::new() },
            false,
        )?;
        expansion.plain.steps[first..].iter_mut().for_each(|plain| plain.position = step.position);
    }
    Ok(expansion.plain)
}

struct Expansion<'d> {
    own: &'d [Definition],
    plain: StepList,
    /// The definitions that the present step is in.
    open: Vec<&'d Definition>,
    /// What definitions have added so far.
    steps: usize,
    bytes: usize,
}

impl Expansion<'_> {
    /// A step that `is_built_in` stands in a built-in definition, which uses none of the team's.
    fn add(&mut self, step: Step, origin: Origin, is_built_in: bool) -> Result<(), SpecError> {
        let wrong = |place: &Place, problem| Err(SpecError::Form { place: place.clone(), problem });
        let (outermost, line) = (&origin.lines[0], &origin.lines[origin.lines.len() - 1]);
        let own: Vec<&Definition> = self
            .own
            .iter()
            .filter(|definition| !is_built_in && definition.matches(&step))
            .collect();
        let definition = match own[..] {
            [first, second, ..] => {
                let (text, name, place) = (&step.value, &first.name, &first.place);
                return wrong(
                    &second.place,
                    format!(
                        "the step `{}` hides `{name}` of {place}: both match `{text}`; rename one",
                        second.name
                    ),
                );
            }
            [only] if step.docstring.is_some() || step.table.is_some() => {
                return wrong(
                    &line.place,
                    format!(
                        "the step `{}` takes no doc string and no table; pass a parameter instead",
                        only.name
                    ),
                );
            }
            [only] => Some(only),
            [] => built_in().iter().find(|definition| definition.matches(&step)),
        };
        let Some(definition) = definition else {
            self.plain.steps.push(step);
            self.plain.origins.push((!self.open.is_empty()).then_some(origin));
            return Ok(());
        };
        if let Some(first) = self.open.iter().position(|open| std::ptr::eq(*open, definition)) {
            let through: String = self.open[first + 1..]
                .iter()
                .map(|open| format!(" through `{}`", open.name))
                .collect();
            return wrong(
                &line.place,
                format!(
                    "the step `{}` calls itself{through}; change this line, or rename the step",
                    definition.name
                ),
            );
        }
        self.open.push(definition);
        for mut inner in as_meant(definition.steps_for(&step.value), self.own) {
            // A built-in definition hands the text or table below its use to its steps.
            if own.is_empty() {
                (inner.docstring, inner.table) = (step.docstring.clone(), step.table.clone());
            }
            let cells = inner.table.iter().flat_map(|table| table.rows.iter().flatten());
            self.bytes +=
                cells.chain(&inner.docstring).chain([&inner.value]).map(String::len).sum::<usize>();
            self.steps += 1;
            if self.steps > MOST_STEPS || self.bytes > MOST_BYTES || self.open.len() > DEEPEST {
                let limits =
                    format!("{MOST_STEPS} steps, {} MiB or {DEEPEST} levels", MOST_BYTES >> 20);
                return wrong(
                    &outermost.place,
                    format!(
                        "`{}` expands to more than {limits}; use fewer definitions",
                        outermost.text
                    ),
                );
            }
            let mut below = origin.clone();
            if below.role == StepType::Then || inner.ty == StepType::Given {
                below.role = inner.ty;
            }
            if below.fixes.is_empty() {
                below.fixes = definition.fixes_for(&step.value);
            }
            below.lines.extend((!own.is_empty()).then(|| Line::of(&inner, &definition.place.file)));
            self.add(inner, below, own.is_empty())?;
        }
        self.open.pop();
        Ok(())
    }
}
