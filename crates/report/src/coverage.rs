//! Reports which sections of the user's Markdown documents are covered by a guarantee.

use super::style::plural;
use redis_conformance_plan::spec::{Coverage, Markdown};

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
