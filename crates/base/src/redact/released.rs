//! `Redactor::result`, which released versions of the library offered. It takes a trait, because
//! the type of a result is in a higher crate.

use super::Redactor;

/// A result whose texts may hold secrets.
pub trait Redactable {
    /// Takes the secrets out of its texts.
    fn redact_with(&mut self, redactor: &Redactor);
}

impl Redactor {
    /// Takes secrets out of what a report will show of a scenario.
    pub fn result(&self, result: &mut dyn Redactable) {
        result.redact_with(self);
    }
}
