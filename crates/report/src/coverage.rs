//! Reports which sections of the user's Markdown documents are covered by a guarantee, in words and
//! as JSON.

use super::style::plural;
use redis_conformance_plan::spec::{Coverage, Markdown, Section};
use serde_json::{Value, json};

/// Counts the sections of a document, such as `12 sections, 3 without a guarantee`.
pub(super) fn summary(document: &Markdown) -> String {
    let uncovered =
        (0..document.sections.len()).filter(|index| document.is_uncovered(*index)).count();
    format!("{}, {uncovered} without a guarantee", plural(document.sections.len(), "section"))
}

/// Returns a summary line for each document.
pub(super) fn remarks(coverages: &[Coverage]) -> impl Iterator<Item = String> {
    coverages
        .iter()
        .flat_map(|coverage| &coverage.documents)
        .map(|document| format!("{}: {}", document.path.display(), summary(document)))
}

/// Returns an array with an entry for each document of each system.
pub(super) fn json(coverages: &[Coverage]) -> Value {
    let mut documents = Vec::new();
    for coverage in coverages {
        for document in &coverage.documents {
            documents.push(document_json(&coverage.system, document));
        }
    }
    Value::Array(documents)
}

fn document_json(system: &str, document: &Markdown) -> Value {
    let mut sections = Vec::new();
    for (index, Section { heading, place, guarantees, .. }) in document.sections.iter().enumerate()
    {
        sections.push(json!({
            "heading": heading,
            "line": place.line,
            "guarantees": guarantees,
            "uncovered": document.is_uncovered(index),
        }));
    }
    json!({"system": system, "file": document.path.to_string_lossy(), "sections": sections})
}
