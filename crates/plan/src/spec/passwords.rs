//! Finds the passwords in the steps of a feature file before any step runs, so that no report or
//! error message shows them.

use super::{Document, SpecError};
use cucumber::gherkin;
use redis_conformance_base::redact::Redactor;

impl Document {
    /// Makes the passwords in the feature's steps known to a redactor. It also registers the names
    /// in the file's path, which the redactor must leave readable.
    pub fn register_secrets(&self, redactor: &Redactor) {
        redactor.learn_names(self.path.iter().filter_map(|part| part.to_str()));
        for scenario in self.guarantees.iter().flat_map(|guarantee| &guarantee.scenarios) {
            for step in &scenario.steps {
                register_step_secrets(step, redactor);
            }
        }
    }
}

fn register_step_secrets(step: &gherkin::Step, redactor: &Redactor) {
    redactor.learn_from_step(&step.value);
    let rows = step.table.iter().flat_map(|table| &table.rows).map(|row| row.join(": "));
    for text in rows.chain(step.docstring.clone()) {
        redactor.learn_from_output(text.as_bytes());
    }
}

/// Redacts the passwords of a feature's steps in an error, which may quote a step or the name of an
/// example.
pub(super) fn hide_in_error(error: SpecError, feature: &gherkin::Feature) -> SpecError {
    let SpecError::Form { place, problem } = error else { return error };

    let redactor = Redactor::default();
    let scenarios = feature.rules.iter().flat_map(|rule| &rule.scenarios).chain(&feature.scenarios);
    for step in scenarios.flat_map(|scenario| &scenario.steps) {
        register_step_secrets(step, &redactor);
    }
    SpecError::Form { place, problem: redactor.text(&problem) }
}
