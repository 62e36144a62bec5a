//! Which sections of the user's documents have a guarantee, in words and as JSON.

use super::style::plural;
use crate::plan::spec::{Coverage, Markdown, Section};
use serde_json::{Value, json};

/// `12 sections, 3 without a guarantee`.
pub(super) fn summary(document: &Markdown) -> String {
    let uncovered =
        (0..document.sections.len()).filter(|index| document.is_uncovered(*index)).count();
    format!("{}, {uncovered} without a guarantee", plural(document.sections.len(), "section"))
}

/// One line for each document.
pub(super) fn remarks(all: &[Coverage]) -> impl Iterator<Item = String> {
    all.iter()
        .flat_map(|coverage| &coverage.documents)
        .map(|document| format!("{}: {}", document.path.display(), summary(document)))
}

pub(super) fn json(all: &[Coverage]) -> Value {
    let of_document = |system: &str, document: &Markdown| {
        let section = |(index, Section { heading, place, guarantees, .. }): (usize, &Section)| json!({"heading": heading, "line": place.line, "guarantees": guarantees, "uncovered": document.is_uncovered(index)});
        let sections: Value = document.sections.iter().enumerate().map(section).collect();
        json!({"system": system, "file": document.path.to_string_lossy(), "sections": sections})
    };
    all.iter()
        .flat_map(|coverage| {
            coverage.documents.iter().map(|document| of_document(&coverage.system, document))
        })
        .collect()
}
