//! The error message of kustomize or Helm, with what this program can add to it.

use crate::Place;
use std::fmt;

/// A message without secrets, and the objects in it that are defined twice.
#[derive(Clone, Debug)]
pub struct ToolMessage {
    pub(crate) text: String,
    pub(crate) duplicates: Vec<DuplicateObject>,
}

#[derive(Clone, Debug)]
pub(crate) struct DuplicateObject {
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) places: [Place; 2],
    /// Whether a repair was found. It has its own advice.
    pub(crate) has_repair: bool,
}

impl ToolMessage {
    /// Returns the message for a caller that has found a repair for this duplicate.
    pub(crate) fn with_repair_for(&self, kind: &str, name: &str) -> Self {
        let mut message = self.clone();
        for duplicate in &mut message.duplicates {
            duplicate.has_repair |= duplicate.kind == kind && duplicate.name == name;
        }
        message
    }
}

impl From<String> for ToolMessage {
    fn from(text: String) -> Self {
        Self { text, duplicates: Vec::new() }
    }
}

impl fmt::Display for ToolMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        for DuplicateObject { kind, name, places: [first, second], has_repair } in &self.duplicates
        {
            let advice = if *has_repair { "" } else { ": remove one of them" };
            write!(f, "; {kind} {name} is defined at {first} and at {second}{advice}")?;
        }
        Ok(())
    }
}
