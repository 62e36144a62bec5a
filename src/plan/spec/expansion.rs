//! Replaces each use of a definition by its steps, and remembers the lines that a step comes from.

use super::{
    Scenario, SpecError,
    definitions::{Definition, built_in},
    place_in,
};
use crate::manifest::Place;
use cucumber::gherkin::{Span, Step, StepType};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, PoisonError, RwLock},
};

/// What the definitions of one scenario may add to it.
const MOST_STEPS: usize = 500;
const MOST_BYTES: usize = 1 << 20;
const DEEPEST: usize = 20;

/// `Step` and `Scenario` have a released shape. So the span of an expanded step is an index into this table, and ends at [`EXPANDED`].
static ORIGINS: RwLock<Vec<Origin>> = RwLock::new(Vec::new());
const EXPANDED: usize = usize::MAX;

/// A step as it stands in a file, with the values of its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) keyword: String,
    pub(crate) text: String,
    pub(crate) place: Place,
}

impl Line {
    pub(crate) fn of(step: &Step, file: &Arc<PathBuf>) -> Self {
        Self { keyword: step.keyword.trim().to_owned(), text: step.value.clone(), place: place_in(file, step.position) }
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

#[derive(Clone)]
struct Origin {
    lines: Vec<Line>,
    role: StepType,
}

fn origin(step: &Step) -> Option<Origin> {
    ORIGINS.read().unwrap_or_else(PoisonError::into_inner).get(step.span.start).filter(|_| step.span.end == EXPANDED).cloned()
}

/// What a step is for in its scenario. All steps below a `Given` are preconditions, and none below a `When` is a check of the guarantee.
pub(crate) fn role(step: &Step) -> StepType {
    origin(step).map_or(step.ty, |origin| origin.role)
}

impl Scenario {
    /// The line of the scenario, then that of each definition down to the step. Built-in definitions add none.
    pub(crate) fn lines(&self, step: &Step) -> Vec<Line> {
        origin(step).map_or_else(|| vec![Line::of(step, &self.place.file)], |origin| origin.lines)
    }

    /// The step as the scenario has it, with its keyword.
    pub(crate) fn written(&self, step: &Step) -> String {
        self.lines(step)[0].step()
    }

    /// Whether the step with this index comes from the same line of the scenario as the one before it.
    pub(crate) fn continues(&self, index: usize) -> bool {
        matches!(&self.steps[..=index], [.., previous, step] if step.span.end == EXPANDED && step.position == previous.position)
    }
}

/// The plain steps that these steps of a file stand for. Each has the position of the step that it replaces.
pub(crate) fn expand<'s>(
    steps: impl IntoIterator<Item = &'s Step>,
    file: &Arc<PathBuf>,
    own: &[Definition],
) -> Result<Vec<Step>, SpecError> {
    let mut expansion = Expansion { own, plain: Vec::new(), open: Vec::new(), steps: 0, bytes: 0 };
    for step in steps {
        let first = expansion.plain.len();
        expansion.add(step.clone(), Origin { lines: vec![Line::of(step, file)], role: step.ty }, false)?;
        expansion.plain[first..].iter_mut().for_each(|plain| plain.position = step.position);
    }
    Ok(expansion.plain)
}

struct Expansion<'d> {
    own: &'d [Definition],
    plain: Vec<Step>,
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
        let own: Vec<&Definition> = self.own.iter().filter(|definition| !is_built_in && definition.matches(&step)).collect();
        let definition = match own[..] {
            [first, second, ..] => {
                let (text, name, place) = (&step.value, &first.name, &first.place);
                return wrong(
                    &second.place,
                    format!("the step `{}` hides `{name}` of {place}: both match `{text}`; rename one", second.name),
                );
            }
            [only] if step.docstring.is_some() || step.table.is_some() => {
                return wrong(&line.place, format!("the step `{}` takes no doc string and no table; pass a parameter instead", only.name));
            }
            [only] => Some(only),
            [] => built_in().iter().find(|definition| definition.matches(&step)),
        };
        let Some(definition) = definition else {
            let span = if self.open.is_empty() { step.span } else { record(origin) };
            self.plain.push(Step { span, ..step });
            return Ok(());
        };
        if let Some(first) = self.open.iter().position(|open| std::ptr::eq(*open, definition)) {
            let through: String = self.open[first + 1..].iter().map(|open| format!(" through `{}`", open.name)).collect();
            return wrong(
                &line.place,
                format!("the step `{}` calls itself{through}; change this line, or rename the step", definition.name),
            );
        }
        self.open.push(definition);
        for mut inner in definition.steps_for(&step.value) {
            // A built-in definition hands the text or table below its use to its steps.
            if own.is_empty() {
                (inner.docstring, inner.table) = (step.docstring.clone(), step.table.clone());
            }
            let cells = inner.table.iter().flat_map(|table| table.rows.iter().flatten());
            self.bytes += cells.chain(&inner.docstring).chain([&inner.value]).map(String::len).sum::<usize>();
            self.steps += 1;
            if self.steps > MOST_STEPS || self.bytes > MOST_BYTES || self.open.len() > DEEPEST {
                let limits = format!("{MOST_STEPS} steps, {} MiB or {DEEPEST} levels", MOST_BYTES >> 20);
                return wrong(&outermost.place, format!("`{}` expands to more than {limits}; use fewer definitions", outermost.text));
            }
            let mut below = origin.clone();
            if below.role == StepType::Then || inner.ty == StepType::Given {
                below.role = inner.ty;
            }
            below.lines.extend((!own.is_empty()).then(|| Line::of(&inner, &definition.place.file)));
            self.add(inner, below, own.is_empty())?;
        }
        self.open.pop();
        Ok(())
    }
}

fn record(origin: Origin) -> Span {
    let mut origins = ORIGINS.write().unwrap_or_else(PoisonError::into_inner);
    origins.push(origin);
    Span { start: origins.len() - 1, end: EXPANDED }
}
